/* This header tracks the commands of a connection that cannot be answered immediately. A connection
 * has two queues of them.
 *
 * - Requests are commands that were passed to the loop's submit queue, which sends them through the
 *   write-ahead log (WAL). Their replies are sent in the order of the commands.
 * - Held commands must run after the requests, and have not been examined yet.
 *
 * Only a node with a WAL has a submit queue (loop->queue). On other nodes, commands are held only
 * while an earlier command waits, for example in a blocking command (conn_blocked.h).
 *
 * Thread: the connection's loop. */
#ifndef CORE_SERVER_CONN_REQUESTS_H
#define CORE_SERVER_CONN_REQUESTS_H

#include "core/server/conn.h"
#include "core/server/request_ops.h"

/* requests_open() installs the hooks in the loop's executor. On a node with a WAL, it also opens
 * the loop's submit queue. [init] */
int requests_open(struct loop *loop, struct error *error);
/* requests_close_handles() closes the libuv handles of the submit queue. The loop's thread calls it
 * when it stops. */
void requests_close_handles(struct loop *loop);
/* requests_close() frees the submit queue after the loop's thread has ended. */
void requests_close(struct loop *loop);

static inline bool conn_has_requests(const struct conn *conn)
{
    return conn->session.waiting != SESSION_CLEAR;
}
/* requests_bytes() returns the memory that the pending requests and held commands use. */
size_t requests_bytes(const struct conn *conn);
/* requests_throttle() holds the client's next commands until it has read its replies. It takes no
 * lock, and may be called while a command runs. requests_unthrottle() lets the commands run again
 * if no output is left. */
void requests_throttle(struct conn *conn);
void requests_unthrottle(struct conn *conn);
/* requests_sweep_throttled() is called periodically, with the time since the client last read. It
 * ends throttling if memory is no longer scarce, and resumes reading from a client that may be
 * blocked in a write. It returns true if commands wait for the client to read. */
bool requests_sweep_throttled(struct conn *conn, uint64_t unread_ms);
/* requests_after_serve() queues the replies in loop->reply in the correct order relative to the
 * connection's requests. had_requests is true if requests were pending before the input was served.
 * The replies then go after the requests, and otherwise before them. */
void requests_after_serve(struct conn *conn, bool had_requests);
/* requests_served() must be called after commands of the connection have run. On a node without a
 * WAL, it delays loop->reply until the invalidations for the commands' writes have been delivered
 * (see the fence in observer.h). requests_fence() is its slow path. */
void requests_fence(struct conn *conn);
static inline void requests_served(struct conn *conn)
{
    if (__builtin_expect(store_change_notified || store_writer.client != 0, 0))
        requests_fence(conn);
}
/* requests_are_pending() returns true if the connection has requests with unsent replies. */
bool requests_are_pending(const struct conn *conn);
/* requests_postpone() holds the running command, which must not be inside MULTI and must not write
 * a reply. The command runs again after requests_wake() or at the next tick. It returns false if
 * memory ran out. */
bool requests_postpone(struct call *call);
/* requests_wake() wakes the loops that have suspended connections. Call it when the store's fence
 * has advanced, or when a module stops holding commands. [any-thread] */
void requests_wake(struct server *server);
/* requests_expect_wake() makes the next requests_wake() wake this loop. If it returns false, an
 * earlier requests_wake() may have skipped the loop. The caller must then check its condition again
 * before it holds a command. */
bool requests_expect_wake(struct loop *loop);
/* requests_queue_fatal_error() queues an error after all pending replies. The connection closes
 * when the error has been sent. */
void requests_queue_fatal_error(struct conn *conn, const char *error);
/* requests_suspend_input() returns true if the caller must pause reading: the client has too many
 * pending requests, its request must wait for memory, or the submit queue is congested. */
bool requests_suspend_input(struct conn *conn);
/* requests_process() submits the collected requests to the WAL and sends the replies of the
 * completed requests. It repeats both steps while replies allow held commands to run. */
void requests_process(struct loop *loop);
/* requests_tick() runs the periodic housekeeping of the submit queue, such as expiry and deferred
 * eviction, and then calls requests_process(). It returns true if work remains after budget_us. */
bool requests_tick(struct loop *loop, uint32_t budget_us);
/* requests_defer() reserves a position in the reply order for the running command, which must not
 * write a reply now. Later commands are answered after it. It returns NULL if memory ran out. */
struct pending_reply *requests_defer(const struct call *call);
/* requests_defer_write() is requests_defer() for a command that waits for writes of its own, and
 * that holds the commands after it. If a disk fault lasts, the client gets -UNCERTAIN, and
 * requests_answer() later drops the true reply. */
struct pending_reply *requests_defer_write(const struct call *call);
/* requests_answer() completes a request from requests_defer(), and frees reply. If the connection
 * has closed in the meantime, the reply is dropped. */
void requests_answer(struct pending_reply *request, struct loop *loop, struct reply *reply);
/* requests_submit() submits an internal command, which must have COMMAND_SCRIPT, to the WAL or to a
 * leader. then() is called on this thread when the request completes, and borrows the request. It
 * is never called if the node stops first.
 * Errors: LOOM_E_NOMEM. */
int requests_submit(struct loop *loop, uint32_t argc, const struct loom_slice *argv,
                    void (*then)(void *arg, struct pending_reply *request), void *arg);
/* requests_send() submits an internal command for database db and discards its reply. The command
 * is sent by the next requests_process(). */
void requests_send(struct loop *loop, uint8_t db, uint32_t argc, const struct loom_slice *argv);
/* requests_notify() passes a completed request that has no client to on_done(), and frees it. */
void requests_notify(struct loop *loop, struct pending_reply *request);
/* requests_drop() detaches the requests of a closing connection, and frees its held commands.
 * Requests in progress complete without a client. */
void requests_drop(struct conn *conn);

#endif
