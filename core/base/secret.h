/* secret.h - a password or a key that is kept in a file of its own.  [any-thread] */
#ifndef CORE_BASE_SECRET_H
#define CORE_BASE_SECRET_H

#include <stddef.h>

#include "core/base/error.h"

/* secret_read - the file's one line, without the line's end, as a C string in ret.  LOOM_E_CONFIG:
 * no regular file, unreadable, empty, too long, not text.  The sentence has nothing of its text. */
int secret_read(const char *path, char *ret, size_t bytes, struct error *error);

#endif
