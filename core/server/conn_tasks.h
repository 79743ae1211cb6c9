/* conn_tasks.h - a connection's commands that are on their way through the log.
 *
 *   tasks  taken by the connection's lane, in the order they came; replies leave in that order
 *   held   commands that must come after them, not looked at yet
 *
 * Only nodes with a log have any of this: loop->lane is NULL elsewhere.  Thread: the loop's.
 */
#ifndef CORE_SERVER_CONN_TASKS_H
#define CORE_SERVER_CONN_TASKS_H

#include "core/replica/lane.h"
#include "core/server/conn.h"

/* tasks_open - give the loop its lane, and its executor the hooks.  [init] */
int tasks_open(struct loop *loop, struct error *error);
/* tasks_close - [the loop's thread, at its end] */
void tasks_close_handles(struct loop *loop);
void tasks_close(struct loop *loop);

static inline bool conn_has_tasks(const struct conn *conn)
{
    return conn->session.waiting != SESSION_CLEAR;
}
/* tasks_after_serve - what was answered at once goes before the tasks that came after it. */
void tasks_after_serve(struct conn *conn, bool had_tasks);
/* tasks_last_words - an error that ends the connection, after everything under way. */
void tasks_last_words(struct conn *conn, const char *error);
/* tasks_pause_if_full - stop reading from a client that has much under way, until it has less. */
void tasks_pause_if_full(struct conn *conn);
/* tasks_turn - everything gathered goes to the log; what is done is answered.  Several rounds where
 * answers let held commands go on. */
void tasks_turn(struct loop *loop);
/* tasks_tick - housekeeping: expired keys, debts; clients that were asked to wait. */
bool tasks_tick(struct loop *loop, uint32_t budget_us);
/* tasks_defer - the command that runs now is answered later: it writes no reply, what follows is
 * answered after it.  NULL: no memory.  tasks_answer - with what reply holds (moved); the
 * connection may be gone, then nobody hears it. */
struct task *tasks_defer(const struct call *call);
void tasks_answer(struct task *task, struct loop *loop, struct reply *reply);
/* tasks_drop - the connection closes: nobody waits for these any more. */
void tasks_drop(struct conn *conn);

#endif
