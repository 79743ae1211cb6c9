/* This header defines the internals of a TLS context, which context.c shares with session.c. */
#ifndef PLUGINS_INTERNAL_TLS_CONTEXT_PRIVATE_H
#define PLUGINS_INTERNAL_TLS_CONTEXT_PRIVATE_H

#include <openssl/ssl.h>

#include "plugins/internal/tls/context.h"

struct tls_context {
    uint32_t refs; /* Atomic reference count. */
    SSL_CTX *ssl;
    STACK_OF(X509_CRL) * crls;
    int64_t expiry_s[TLS_FILES], lifetime_s[TLS_FILES];
};

/* tls_take_reason() returns a static string that describes the oldest error in this thread's
 * OpenSSL error queue. It clears the queue. */
const char *tls_take_reason(void);

#endif
