/* conn_tls.h - TLS between a client's socket and its connection (conn.h).
 *
 * Such a connection reads by callbacks of its own: one read of ciphertext, all of whose whole
 * records are decrypted to where plaintext would have been read.  Replies stay plaintext, and blobs
 * uncopied, until the socket wants them: at most CONN_TLS_SEAL_BYTES are encrypted ahead.
 *
 * Handshakes are dear and any host can ask for one, so a thread
 *   - lets them wait in a queue, their bytes in the kernel; those that have begun have one of
 *     their own.  When one has waited for a second the newest go first;
 *   - rests from them for as long as they took, after each millisecond of them;
 *   - holds its share of CONN_TLS_STRANGERS_MAX sessions that have not logged in: for one more the
 *     oldest is closed, once it has had a second; before it, any with half a ClientHello;
 *   - closes a connection whose handshake takes longer than CONN_TLS_HANDSHAKE_MS.
 *
 * Thread: the connection's loop.
 */
#ifndef PLUGINS_TLS_CONN_TLS_H
#define PLUGINS_TLS_CONN_TLS_H

#include "core/server/conn_filter.h"

#define CONN_TLS_SEAL_BYTES 65536u
#define CONN_TLS_STRANGERS_MAX 1024u
#define CONN_TLS_HANDSHAKE_MS 10000u

/* Where TLS is optional, a connection loses its filter if its first byte is plaintext. */
extern const struct conn_filter_ops conn_tls_filter;

#endif
