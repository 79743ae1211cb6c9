/* relay.h - TLS for code that knows only a socket: it gets one end of a pair, and a thread carries
 * plaintext from the other end through a session to the real socket, and back.
 *
 * For tools (hiredis before 1.0 has no TLS) and MIGRATE: it costs a thread and two copies.
 * The pair ends when the connection does, and the connection when the pair does.
 */
#ifndef PLUGINS_TLS_RELAY_H
#define PLUGINS_TLS_RELAY_H

#include "plugins/tls/session.h"

struct tls_relay;

/* tls_relay_open - dials TLS on a connected socket, which is the relay's from here on, also after a
 * failure.  host: what the certificate must be for; NULL: it is not looked at.  Waits for the
 * handshake, limit_ms at most.  *ret_fd is the caller's, and blocks.  LOOM_E_IO, LOOM_E_NOMEM. */
int tls_relay_open(struct tls_context *context, int fd, const char *host, int limit_ms,
                   struct tls_relay **ret, int *ret_fd, struct error *error);
/* tls_relay_failure - why TLS has ended the connection; NULL: it has not.  [any-thread] */
const char *tls_relay_failure(const struct tls_relay *relay);
/* tls_relay_close - what has not been carried yet is lost.  NULL is fine. */
void tls_relay_close(struct tls_relay *relay);

#endif
