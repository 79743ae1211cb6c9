/* password.h - hashing of passwords.  It is here so that the core does not need libcrypto. */
#ifndef PLUGINS_ACL_PASSWORD_H
#define PLUGINS_ACL_PASSWORD_H

#include "core/base/bytes.h"

/* password_hash - writes the SHA-256 as LOGIN_HASH_BYTES hexadecimal digits, without a terminator.
 * false: no memory.  [any-thread] */
bool password_hash(struct slice password, char *ret);

#endif
