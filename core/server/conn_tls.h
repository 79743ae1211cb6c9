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
#ifndef CORE_SERVER_CONN_TLS_H
#define CORE_SERVER_CONN_TLS_H

#include "core/server/conn.h"

#define CONN_TLS_SEAL_BYTES 65536u
#define CONN_TLS_STRANGERS_MAX 1024u
#define CONN_TLS_HANDSHAKE_MS 10000u

/* conn_tls_open - gives a new connection its ->tls, if its port may speak it; that goes again if
 * the first byte is plaintext, and may be.  false: close it. */
bool conn_tls_open(struct conn *conn);
/* conn_tls_refuse - a socket that finds no place is to be told so after its handshake, by a
 * connection beyond the limit; there are few such.  false: not this one, it is still the caller's.
 * conn_tls_may_come - plaintext would be nonsense to the client of this socket.  [any-thread] */
bool conn_tls_refuse(struct loop *loop, int fd, const char *last_words);
bool conn_tls_may_come(const struct server *server, int fd);
/* conn_tls_close - with the connection.  conn_tls_free - when libuv has let go of that. */
void conn_tls_close(struct conn *conn);
void conn_tls_free(struct conn *conn);
/* conn_tls_stop - the loop ends, and its connections are closed. */
void conn_tls_stop(struct loop *loop);
/* conn_tls_sweep - closes it if its handshake is late, or its certificate has been revoked. */
void conn_tls_sweep(struct conn *conn, uint64_t quiet_ms);

/* conn_tls_start_reading - as uv_read_start(). */
int conn_tls_start_reading(struct conn *conn);
/* conn_tls_write - as much of the reply as the socket takes; the rest goes to the connection's
 * output.  May close the connection.  conn_tls_is_behind - ciphertext is left. */
void conn_tls_write(struct conn *conn, struct reply *reply);
bool conn_tls_is_behind(const struct conn *conn);
/* conn_tls_seal - the next ciphertext to send: what is left, else the front of plain, which is cut.
 * false: there is no memory, or the session has failed. */
bool conn_tls_seal(struct conn *conn, struct reply *plain, struct reply *sealed);
/* conn_tls_say - these bytes, as far as the socket takes them now; nothing before the handshake's
 * end.  false: not all are sent.  conn_tls_end - likewise, that nothing follows. */
bool conn_tls_say(struct conn *conn, struct slice bytes);
void conn_tls_end(struct conn *conn);

/* For a thread that is away from its loop (conn_stalled.h).  conn_tls_peek - the plaintext that has
 * come; good until the next call.  conn_tls_consume - its first bytes have been dealt with: the
 * loop will read the rest.  false: the connection is broken. */
struct slice conn_tls_peek(struct conn *conn);
bool conn_tls_consume(struct conn *conn, size_t bytes);
/* conn_tls_log_in - as its certificate's name, if the node takes that for a login.  A name that is
 * no user's leaves the connection as it is: it may still send AUTH. */
void conn_tls_log_in(struct conn *conn);

#endif
