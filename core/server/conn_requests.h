/* conn_requests.h - a connection's commands that are on their way through the log.
 *
 *   requests  taken by the submit queue, in the order they came; replies leave in that order
 *   held      commands that must come after them, not looked at yet
 *
 * Only nodes with a log have requests, and a loop->queue; elsewhere commands are held only behind
 * one that blocks (conn_blocked.h).  Thread: the loop's.
 */
#ifndef CORE_SERVER_CONN_REQUESTS_H
#define CORE_SERVER_CONN_REQUESTS_H

#include "core/server/conn.h"
#include "core/server/request_log.h"

/* requests_open - give the loop's executor the hooks, and with a log its submit queue.  [init] */
int requests_open(struct loop *loop, struct error *error);
/* requests_close - [the loop's thread, at its end] */
void requests_close_handles(struct loop *loop);
void requests_close(struct loop *loop);

static inline bool conn_has_requests(const struct conn *conn)
{
    return conn->session.waiting != SESSION_CLEAR;
}
size_t requests_bytes(const struct conn *conn); /* that are under way, or held */
/* requests_after_serve - what was answered at once goes before the requests that came after it. */
void requests_after_serve(struct conn *conn, bool had_requests);
/* requests_served - after commands of the connection have run.  On a node without a log, the loop's
 * reply is kept back while the store's fence holds what they changed (observer.h). */
void requests_fence(struct conn *conn);
static inline void requests_served(struct conn *conn)
{
    if (__builtin_expect(store_has_told || store_writer.client != 0, 0)) requests_fence(conn);
}
/* requests_follow - these pushes (moved) go behind the replies that are under way; if there are
 * none, into the loop's reply.  Without memory the connection is closed. */
bool requests_are_under_way(const struct conn *conn);
void requests_follow(struct conn *conn, struct reply *pushes);
/* requests_postpone - the command that runs now, outside MULTI, writes no reply and runs again
 * after requests_wake() or a tick.  false: no memory. */
bool requests_postpone(struct call *call);
/* requests_wake - the fence has been cleared further, or a module lets commands through again.
 * [any-thread]  requests_retry - the loop looks at the connections that wait for that. */
void requests_wake(struct server *server);
void requests_retry(struct loop *loop);
/* requests_expect_wake - the next requests_wake() reaches this thread.  false: one may have passed
 * it by, so look once more before a command is made to wait. */
bool requests_expect_wake(struct loop *loop);
/* requests_last_words - an error that ends the connection, after everything under way. */
void requests_last_words(struct conn *conn, const char *error);
/* requests_pause_if_full - stop reading from a client that has much under way, until it has
 * less. */
void requests_pause_if_full(struct conn *conn);
/* requests_turn - everything gathered goes to the log; what is done is answered.  Several rounds
 * where answers let held commands go on. */
void requests_turn(struct loop *loop);
/* requests_look_again - in the next requests_turn(): its blocked command may be due. */
void requests_look_again(struct conn *conn);
/* requests_tick - housekeeping: expired keys, debts; clients that were asked to wait. */
bool requests_tick(struct loop *loop, uint32_t budget_us);
/* requests_defer - the command that runs now is answered later: it writes no reply, what follows is
 * answered after it.  NULL: no memory.  requests_answer - with the reply, which it frees; the
 * connection may be gone, then the reply is dropped. */
struct promise *requests_defer(const struct call *call);
void requests_answer(struct promise *request, struct loop *loop, struct reply *reply);
/* requests_submit - a command of the node's own, with COMMAND_SCRIPT, for the log or for a leader.
 * then() borrows it when it is done, on this thread; never, if the node stops before.
 * LOOM_E_NOMEM. */
int requests_submit(struct loop *loop, uint32_t argc, const struct slice *argv,
                    void (*then)(void *arg, struct promise *request), void *arg);
/* requests_send - the same in this database, where no reply is wanted; with the next turn. */
void requests_send(struct loop *loop, uint8_t db, uint32_t argc, const struct slice *argv);
/* requests_done - the log hands a request back. */
void requests_done(struct loop *loop, struct promise *request);
/* requests_drop - the connection closes: no client waits for these any more. */
void requests_drop(struct conn *conn);

#endif
