/* context.h - what one side of TLS presents, and whom it believes: files, read into OpenSSL.
 *
 * A context never changes: a reload makes another one.  It is counted, and each session holds the
 * one that it began with.  TLS 1.2 and 1.3 only; no renegotiation, compression or resumption, so
 * every connection's certificate is judged by the files that are in force when it comes.
 *
 * Thread: [any-thread].
 */
#ifndef PLUGINS_TLS_CONTEXT_H
#define PLUGINS_TLS_CONTEXT_H

#include <stdbool.h>
#include <stdint.h>

#include "core/base/error.h"

/* Of TLS 1.2: forward secrecy and authenticated encryption, as all of TLS 1.3 have. */
#define TLS_CIPHERS "ECDHE+AESGCM:ECDHE+CHACHA20"
/* A stranger chooses among them, and ffdhe8192 would keep a thread a hundred times as long. */
#define TLS_GROUPS "X25519:P-256:P-384"

enum tls_version { TLS_1_2 = 1, TLS_1_3 = 2 };
enum tls_file { TLS_CERT, TLS_CA, TLS_CRL, TLS_FILES };

struct tls_settings {      /* borrowed; NULL and "" are alike.  Files are PEM */
    const char *cert_file; /* own certificate, then intermediates; none: a client without one */
    const char *key_file, *key_password;
    const char *ca_file;  /* none: the system's authorities if system_ca, else none is believed */
    const char *crl_file; /* with it, each certificate's issuer must have a current list there */
    bool system_ca;
    unsigned versions;                  /* of enum tls_version; 0: both */
    const char *ciphers, *ciphersuites; /* of 1.2 and of 1.3, as OpenSSL spells them */
    const char *groups; /* of the key exchange; none: TLS_GROUPS, and ML-KEM where OpenSSL has it */
    bool prefer_own_ciphers;
};

struct tls_context;

/* tls_context_open - LOOM_E_CONFIG, with the file and what is wrong with it; LOOM_E_NOMEM.  Reads
 * files: a millisecond or more. */
int tls_context_open(const struct tls_settings *settings, struct tls_context **ret,
                     struct error *error);
struct tls_context *tls_context_hold(struct tls_context *context); /* NULL is fine for both */
void tls_context_release(struct tls_context *context);

/* tls_context_expiry_s - when the file stops being of use (unix); 0: there is no such file.  Of
 * the own chain and of lists the first to end, of authorities the last: during a change of
 * authority the file has both. */
int64_t tls_context_expiry_s(const struct tls_context *context, enum tls_file file);
/* tls_context_is_current - its own certificate is valid now, or there is none. */
bool tls_context_is_current(const struct tls_context *context);

#endif
