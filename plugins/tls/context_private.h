/* context_private.h - what sessions know of a context. */
#ifndef PLUGINS_TLS_CONTEXT_PRIVATE_H
#define PLUGINS_TLS_CONTEXT_PRIVATE_H

#include <openssl/ssl.h>

#include "plugins/tls/context.h"

struct tls_context {
    uint32_t n_holders; /* atomic */
    SSL_CTX *ssl;
    STACK_OF(X509_CRL) * crls;
    int64_t expiry_s[TLS_FILES];
};

/* tls_take_reason - the first of this thread's errors in OpenSSL, which are forgotten; static. */
const char *tls_take_reason(void);

#endif
