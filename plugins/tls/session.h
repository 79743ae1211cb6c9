/* session.h - TLS on one connection, as a filter of bytes: its owner reads the socket and waits.
 *
 *     socket -> tls_feed() -> tls_read() -> plaintext -> tls_write() -> tls_output() -> socket
 *
 * What is fed is borrowed until tls_handshake() or tls_read() returns TLS_MORE; the part of a
 * record that has come stays in the session.  So one read of the socket serves any number of
 * records, and once TLS_MORE is said nothing is left that the socket's readiness would not tell.
 * Every call may leave output, also one that fails (the alert).
 *
 * Bounds: a handshake takes TLS_HANDSHAKE_BYTES_MAX; afterwards the other side can cause 4 KiB of
 * output that it does not read.  An idle session is about 20 KiB, one in its handshake 100 KiB at
 * most.  A handshake costs a server about a millisecond, several with RSA or P-384.
 *
 * Thread: [owner].
 */
#ifndef PLUGINS_TLS_SESSION_H
#define PLUGINS_TLS_SESSION_H

#include <sys/types.h>

#include "core/base/bytes.h"
#include "plugins/tls/context.h"

#define TLS_RECORD_BYTES 16384u /* of plaintext: so much more can be read than has just been fed */
#define TLS_HANDSHAKE_BYTES_MAX 65536u
#define TLS_NAME_BYTES 256

enum tls_role { TLS_ACCEPTS, TLS_DIALS };
/* The other side's certificate.  One that is shown must be good, unless it is ignored. */
enum tls_verify { TLS_IGNORE, TLS_OPTIONAL, TLS_REQUIRE };
enum tls_result {
    TLS_DONE = 1,
    TLS_MORE = 0,   /* all that was fed is used up */
    TLS_ENDED = -1, /* the other side has said that nothing follows */
    TLS_FAILED = -2 /* for good: tls_failure() */
};

struct tls_session;

/* tls_is_opening - could these first bytes of a connection, at least one, be a ClientHello? */
bool tls_is_opening(struct slice bytes);

/* tls_session_open - NULL: no memory.  tls_session_close - NULL is fine; says nothing. */
struct tls_session *tls_session_open(struct tls_context *context, enum tls_role role,
                                     enum tls_verify verify);
void tls_session_close(struct tls_session *session);
/* tls_expect_host - before dialling: the certificate must be for this name or address. */
bool tls_expect_host(struct tls_session *session, const char *host);

void tls_feed(struct tls_session *session, struct slice bytes);
/* tls_handshake - as far as it goes.  After TLS_DONE some of what was fed may be left to read. */
enum tls_result tls_handshake(struct tls_session *session);
bool tls_is_established(const struct tls_session *session);
/* tls_read - how many bytes, as many as fit; or TLS_MORE, TLS_ENDED, TLS_FAILED.  It does the
 * handshake first, if that is not done. */
ssize_t tls_read(struct tls_session *session, char *at, size_t room);
/* tls_write - all of it goes to the output.  false: the session has failed. */
bool tls_write(struct tls_session *session, const void *at, size_t bytes);
/* tls_end - say that nothing follows; once, and only on a session that is well. */
void tls_end(struct tls_session *session);

/* tls_output - what waits to be sent; good until the next call.  tls_sent - its first n bytes. */
struct slice tls_output(const struct tls_session *session);
void tls_sent(struct tls_session *session, size_t n);
/* tls_send - one send() of the output that does not wait.  0, also if some is left; or an errno. */
int tls_send(struct tls_session *session, int fd);
/* tls_failure - why it failed, in OpenSSL's words: "certificate has expired"; static. */
const char *tls_failure(const struct tls_session *session);

/* ---- the other side's certificate, once it has been verified; without one all say false ------ */

/* tls_common_name - its only one, if that is text that fits. */
bool tls_common_name(const struct tls_session *session, char ret[TLS_NAME_BYTES]);
/* tls_has_name - as a DNS name or its common name; a wildcard stands for one whole label.
 * tls_has_own_name - not by a wildcard. */
bool tls_has_name(const struct tls_session *session, const char *name);
bool tls_has_own_name(const struct tls_session *session, const char *name);
/* tls_may_serve - it is good for a server, too. */
bool tls_may_serve(const struct tls_session *session);
/* tls_is_revoked - it, or an authority above it, is in a list of this (newer) context. */
bool tls_is_revoked(const struct tls_session *session, const struct tls_context *context);

#endif
