/* A relay provides TLS to code that can only use a plain socket. The caller gets one end of a
 * socket pair. A thread copies data in both directions between the other end and the real socket,
 * through a TLS session.
 *
 * The tools use relays because hiredis before 1.0 has no TLS, and MIGRATE uses them too. A relay
 * costs one thread and two copies of the data. Closing either the socket pair or the connection
 * closes the other. */
#ifndef PLUGINS_INTERNAL_TLS_RELAY_H
#define PLUGINS_INTERNAL_TLS_RELAY_H

#include "plugins/internal/tls/session.h"

struct tls_relay;

/* tls_relay_open() performs a client handshake on the connected socket `fd`, waiting for at most
 * limit_ms. The relay owns fd afterwards, even on failure. The server's certificate must match
 * `host`; if host is NULL, the certificate is not verified. *ret_fd receives a blocking plaintext
 * socket, which the caller must close.
 * Errors: LOOM_E_IO or LOOM_E_NOMEM. */
int tls_relay_open(struct tls_context *context, int fd, const char *host, int limit_ms,
                   struct tls_relay **ret, int *ret_fd, struct error *error);
/* tls_relay_failure() returns the TLS error that ended the connection, or NULL if none has
 * occurred. Any thread may call it. */
const char *tls_relay_failure(const struct tls_relay *relay);
/* tls_relay_close() stops and frees the relay. Data that has not been forwarded yet is lost. It
 * accepts NULL. */
void tls_relay_close(struct tls_relay *relay);

#endif
