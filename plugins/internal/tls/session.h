/* A session implements TLS for one connection as a filter of bytes. Its owner reads the socket and
 * waits for readiness.
 *
 *     socket -> tls_feed() -> tls_read() -> plaintext -> tls_write() -> tls_output() -> socket
 *
 * The session borrows the input of tls_feed() until tls_handshake() or tls_read() returns TLS_MORE.
 * An incomplete record is buffered in the session. One socket read can therefore supply any number
 * of records. After TLS_MORE, no more data can be read until the socket becomes readable. Every
 * call may produce output, including a failing call, which produces an alert.
 *
 * A handshake may use at most TLS_HANDSHAKE_BYTES_MAX of input. Afterwards, the peer can trigger at
 * most 4 KiB of protocol output that it does not read.
 *
 * Cost: an idle session uses about 20 KiB, and a session in its handshake at most 100 KiB. A
 * handshake costs a server about one millisecond, or several with RSA or P-384.
 * Thread: only the thread that owns the session. */
#ifndef PLUGINS_INTERNAL_TLS_SESSION_H
#define PLUGINS_INTERNAL_TLS_SESSION_H

#include <sys/types.h>

#include "core/base/bytes.h"
#include "plugins/internal/tls/context.h"

/* Maximum plaintext size of a record. tls_read() can return this much more than was just fed. */
#define TLS_RECORD_BYTES 16384u
#define TLS_HANDSHAKE_BYTES_MAX 65536u
#define TLS_IDLE_BYTES (16u << 10) /* The memory that OpenSSL holds for an idle session. */
#define TLS_NAME_BYTES 256

enum tls_role { TLS_ROLE_SERVER, TLS_ROLE_CLIENT };
/* The policy for the peer's certificate. With TLS_OPTIONAL, a certificate that is presented must be
 * valid. */
enum tls_verify { TLS_IGNORE, TLS_OPTIONAL, TLS_REQUIRE };
enum tls_result {
    TLS_DONE = 1,
    TLS_MORE = 0,   /* All input has been consumed, and more is needed. */
    TLS_ENDED = -1, /* The peer has sent close_notify. */
    TLS_FAILED = -2 /* The session has failed permanently; see tls_failure(). */
};

struct tls_session;

/* tls_is_client_hello() returns true if the first bytes of a connection could begin a ClientHello.
 * `bytes` must not be empty. */
bool tls_is_client_hello(struct loom_slice bytes);

/* tls_session_open() creates a session, or returns NULL if memory is exhausted. tls_session_close()
 * frees a session without sending close_notify, and accepts NULL. */
struct tls_session *tls_session_open(struct tls_context *context, enum tls_role role,
                                     enum tls_verify verify);
void tls_session_close(struct tls_session *session);
/* tls_expect_host() requires the server's certificate to match this host name or IP address. Call
 * it before the handshake. It returns false if the name is invalid. */
bool tls_expect_host(struct tls_session *session, const char *host);

/* tls_feed() supplies ciphertext from the socket. It replaces any earlier input. */
void tls_feed(struct tls_session *session, struct loom_slice bytes);
/* tls_handshake() advances the handshake as far as the input allows. After TLS_DONE, some input may
 * remain for tls_read(). */
enum tls_result tls_handshake(struct tls_session *session);
bool tls_is_established(const struct tls_session *session);
/* tls_memory_bytes() estimates the memory that OpenSSL holds for the session, outside the counted
 * heap. It is at least TLS_IDLE_BYTES. */
uint32_t tls_memory_bytes(const struct tls_session *session);
/* tls_read() decrypts up to `capacity` bytes. It first completes the handshake if necessary.
 * Returns: the number of bytes, or TLS_MORE, TLS_ENDED or TLS_FAILED. */
ssize_t tls_read(struct tls_session *session, char *at, size_t capacity);
/* tls_write() encrypts all the bytes into the output buffer. It returns false if the session has
 * failed. */
bool tls_write(struct tls_session *session, const void *at, size_t bytes);
/* tls_end() adds close_notify to the output. It does nothing if it was called before, or if the
 * session is not established or has failed. */
void tls_end(struct tls_session *session);

/* tls_output() returns the ciphertext that waits to be sent. It is valid until the next call on the
 * session. tls_sent() removes its first n bytes. */
struct loom_slice tls_output(const struct tls_session *session);
void tls_sent(struct tls_session *session, size_t n);
/* tls_send() makes one non-blocking send() of the output. It returns 0, even if output remains, or
 * an errno value. */
int tls_send(struct tls_session *session, int fd);
/* tls_failure() returns a static description of the failure, usually from OpenSSL, such as
 * "certificate has expired". */
const char *tls_failure(const struct tls_session *session);

/* ---- the peer's certificate ------------------------------------------------------------------ */

/* tls_has_certificate() returns true if the peer has a verified certificate. */
bool tls_has_certificate(const struct tls_session *session);
/* tls_common_name() copies the certificate's common name to `ret`. It returns false unless the
 * certificate has exactly one common name that fits and contains no NUL. Like the next three
 * functions, it also returns false if the peer has no verified certificate. */
bool tls_common_name(const struct tls_session *session, char ret[TLS_NAME_BYTES]);
/* tls_has_name() returns true if `name` matches a DNS name or the common name of the certificate. A
 * wildcard matches one whole label. tls_has_exact_name() does the same without wildcards. */
bool tls_has_name(const struct tls_session *session, const char *name);
bool tls_has_exact_name(const struct tls_session *session, const char *name);
/* tls_may_serve() returns true if the certificate is also valid for use as a server certificate. */
bool tls_may_serve(const struct tls_session *session);
/* tls_is_revoked() returns true if the certificate, or a CA in its chain, is in a revocation list
 * of `context`. That context may be newer than the session's own. */
bool tls_is_revoked(const struct tls_session *session, const struct tls_context *context);

#endif
