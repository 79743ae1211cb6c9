/* This header declares password hashing. The hashing is in this plugin so that the core does not
 * need libcrypto. */
#ifndef PLUGINS_INTERNAL_ACL_PASSWORD_H
#define PLUGINS_INTERNAL_ACL_PASSWORD_H

#include "core/base/bytes.h"

/* password_hash() writes the SHA-256 of the password to `ret` as LOGIN_HASH_BYTES hexadecimal
 * digits, without a terminating NUL. It returns false if memory is exhausted. Any thread may call
 * it. */
bool password_hash(struct loom_slice password, char *ret);

#endif
