/* This file hashes passwords with SHA-256 from libcrypto. */
#include "plugins/internal/acl/password.h"

#include <openssl/sha.h>

bool password_hash(struct loom_slice password, char *ret)
{
    unsigned char digest[SHA256_DIGEST_LENGTH];

    if (SHA256((const unsigned char *)password.data, password.len, digest) == NULL) return false;
    bytes_to_hex(ret, digest, sizeof digest);
    return true;
}
