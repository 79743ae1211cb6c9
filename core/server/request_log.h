/* request_log.h - all that the server knows of commands that go through a log: one table.
 *
 * A module hands it over in MODULE_OPEN (server->log).  Each I/O thread then has a submit queue, to
 * which it proposes commands; they come back through requests_done(), in any order.  A node without
 * a log has no table and no queues.  Thread: the queue's loop.
 */
#ifndef CORE_SERVER_REQUEST_LOG_H
#define CORE_SERVER_REQUEST_LOG_H

#include "core/command/promise.h"

struct loop;

struct request_log {
    /* open - [control] before the thread starts.  The queue asks for run() by loop->queue_waker,
     * until mute().  close - [control] after the thread has ended. */
    struct submit_queue *(*open)(struct loop *loop, struct error *error);
    void (*mute)(struct submit_queue *queue);
    void (*close)(struct submit_queue *queue);
    /* propose - what becomes of this command.  EXECUTE_TAKEN: *ret is its request, gathered or
     * (refused) done already; NULL: the reply has been written instead. */
    enum execute_way (*propose)(struct submit_queue *queue, struct call *call,
                                const struct store_key *key, struct promise **ret);
    /* turn - what is gathered goes to the log; cheap when there is nothing.  run - what is done
     * comes back.  tick - housekeeping; true: work is left. */
    void (*turn)(struct submit_queue *queue, uint64_t now_ms);
    void (*run)(struct submit_queue *queue, uint64_t now_ms);
    bool (*tick)(struct submit_queue *queue, uint64_t now_ms, uint32_t budget_us);
    /* applies - do the changes of this partition reach this node's store?  congested - too much is
     * under way: stop reading from clients. */
    bool (*applies)(const struct submit_queue *queue, const struct partition *p);
    bool (*congested)(const struct submit_queue *queue);
    /* Of a request that is done.  conclude - before its reply: what it means for the session. */
    void (*conclude)(struct promise *request, struct session *session);
    void (*free)(struct promise *request);
};

#endif
