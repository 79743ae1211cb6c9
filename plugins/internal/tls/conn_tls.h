/* This header declares the connection filter that adds TLS between a client's socket and its
 * connection (conn.h).
 *
 * A TLS connection has its own libuv read callbacks. Each reads ciphertext once and decrypts all
 * complete records into the connection's normal input buffer. Replies stay in plaintext, and blobs
 * are not copied, until the socket is writable. At most CONN_TLS_ENCRYPT_BYTES are encrypted in
 * advance.
 *
 * Handshakes are expensive and any host can start one, so each I/O thread limits them:
 *
 * - Handshakes wait in a queue while their input stays in the kernel. Handshakes in progress have a
 *   separate queue. Once the oldest entry has waited for a second, the newest are served first.
 * - After each millisecond spent on handshakes, the thread pauses them for an equal time.
 * - The thread holds at most its share of CONN_TLS_UNAUTHENTICATED_MAX unauthenticated sessions. To
 *   admit another, it closes a session with an incomplete ClientHello, or else the oldest session
 *   once that is a second old.
 * - A connection is closed if its handshake takes longer than CONN_TLS_HANDSHAKE_MS.
 *
 * OpenSSL's memory counts in the account of the clients. A new session is refused when the sessions
 * hold more memory than is still available.
 *
 * Thread: the connection's I/O thread. */
#ifndef PLUGINS_INTERNAL_TLS_CONN_TLS_H
#define PLUGINS_INTERNAL_TLS_CONN_TLS_H

#include "core/server/conn_filter.h"

#define CONN_TLS_ENCRYPT_BYTES 65536u
#define CONN_TLS_UNAUTHENTICATED_MAX 1024u
#define CONN_TLS_HANDSHAKE_MS 10000u

/* On a port where TLS is optional, the filter removes itself from a connection that starts with
 * plaintext. */
extern const struct conn_filter_ops conn_tls_filter;

#endif
