/* This header declares how to read a password or key from a file. Any thread may do so. */
#ifndef CORE_BASE_SECRET_H
#define CORE_BASE_SECRET_H

#include <stddef.h>

#include "core/base/error.h"

/* secret_read() reads a one-line file into ret as a C string, without the line ending. `bytes` is
 * the size of ret. It returns LOOM_E_CONFIG if the file is not a regular file, or is unreadable,
 * empty, too long or not text. The error message never contains the file's content. */
int secret_read(const char *path, char *ret, size_t bytes, struct error *error);

#endif
