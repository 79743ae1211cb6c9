/* A TLS context holds the certificate that one endpoint presents and the certificate authorities
 * (CAs) that it trusts, loaded from files into OpenSSL.
 *
 * A context is immutable, and a reload creates a new one. It is reference-counted, and each session
 * holds the context with which it started. Only TLS 1.2 and 1.3 are supported. Renegotiation,
 * compression and session resumption are disabled, so every connection's certificate is verified
 * against the files that are active when it connects.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_TLS_CONTEXT_H
#define PLUGINS_INTERNAL_TLS_CONTEXT_H

#include <stdint.h>

#include "core/base/error.h"

/* The default TLS 1.2 ciphers. Like all TLS 1.3 suites, they provide forward secrecy and
 * authenticated encryption. */
#define TLS_CIPHERS "ECDHE+AESGCM:ECDHE+CHACHA20"
/* The default key exchange groups. Slow groups are excluded because an unauthenticated client
 * chooses the group, and ffdhe8192 would occupy a thread a hundred times longer. */
#define TLS_GROUPS "X25519:P-256:P-384"

enum tls_version { TLS_1_2 = 1, TLS_1_3 = 2 };
enum tls_file { TLS_CERT, TLS_CA, TLS_CRL, TLS_FILES };

/* The strings are borrowed, and NULL is equivalent to "". All files are in PEM format. */
struct tls_settings {
    /* This endpoint's certificate, followed by its intermediates. A client may have none. */
    const char *cert_file;
    const char *key_file, *key_password;
    /* The trusted CAs. If it is empty, the system's CAs are trusted if system_ca is set, and
     * otherwise none. */
    const char *ca_file;
    /* Revocation lists. If it is set, the issuer of each peer certificate must have a current list
     * in it. */
    const char *crl_file;
    bool system_ca;
    unsigned versions; /* Mask of enum tls_version; 0 allows both. */
    /* Ciphers for TLS 1.2 and for TLS 1.3, in OpenSSL's syntax. */
    const char *ciphers, *ciphersuites;
    /* Key exchange groups. If it is empty, TLS_GROUPS is used, plus ML-KEM if OpenSSL supports
     * it. */
    const char *groups;
    bool prefer_own_ciphers;
};

struct tls_context;

/* tls_context_open() creates a context and returns a new reference in *ret.
 * Errors: LOOM_E_CONFIG with a message that names the file and its problem, or LOOM_E_NOMEM.
 * Cost: it reads files, which takes a millisecond or more. */
int tls_context_open(const struct tls_settings *settings, struct tls_context **ret,
                     struct error *error);
/* tls_context_hold() adds a reference and tls_context_release() releases one. Both accept NULL. */
struct tls_context *tls_context_hold(struct tls_context *context);
void tls_context_release(struct tls_context *context);

/* tls_context_expiry_s() returns the Unix time at which a file expires, or 0 if the file is not
 * configured. For the certificate chain and the revocation lists, that is the earliest expiry in
 * the file. For the CA file it is the latest, because the file contains both the old and the new CA
 * during a rotation. */
int64_t tls_context_expiry_s(const struct tls_context *context, enum tls_file file);
/* tls_context_lifetime_s() returns the length of the period of validity that ends at that time. */
int64_t tls_context_lifetime_s(const struct tls_context *context, enum tls_file file);
/* tls_context_is_current() returns true if the context's own certificate is valid now, or if it has
 * none. */
bool tls_context_is_current(const struct tls_context *context);

#endif
