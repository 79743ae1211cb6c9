/* A submit queue holds the requests that one I/O thread has in flight.
 *
 * During an event-loop iteration the queue batches requests by group. submit_queue_flush_all() then
 * makes one log entry from each group's batch. Finished requests are returned through hooks.done().
 * Requests of different groups finish in any order, so the caller must put the replies in order.
 *
 * Thread: All functions run on the thread of the queue's event loop. Other threads use only
 * submit_queue_wake() (state/delivery.h). */
#ifndef PLUGINS_INTERNAL_WAL_WRITE_SUBMIT_QUEUE_H
#define PLUGINS_INTERNAL_WAL_WRITE_SUBMIT_QUEUE_H

#include "plugins/internal/wal/state/request.h"
#include "plugins/internal/wal/wal_node.h"

struct submit_queue_hooks {
    /* wake() must cause submit_queue_run() to be called soon on the queue's own thread. Any thread
     * may call it. */
    void (*wake)(void *arg);
    /* done() receives a finished request and must free it. */
    void (*done)(void *arg, struct request *request);
    void *arg;
};

struct submit_queue;
struct submit_queue *submit_queue_open(struct wal_node *wal_node, struct executor *executor,
                                       const struct submit_queue_hooks *hooks, struct error *error);
/* submit_queue_mute() stops other threads from waking the queue. Call it before releasing anything
 * that wake() uses. Requests that are still in flight are freed when they finish. */
void submit_queue_mute(struct submit_queue *queue);
/* submit_queue_close() closes a queue that its thread no longer runs. Other queues may continue.
 * Call it before wal_node_close(). */
void submit_queue_close(struct submit_queue *queue);
/* submit_queue_free() is called only by wal_node_close(), because until then other threads may hold
 * the queue's requests. */
void submit_queue_free(struct submit_queue *queue);

/* submit_queue_propose() is the executor's hook that decides how a command is executed. If it
 * returns EXECUTE_TAKEN, *ret is the command's request, which is either batched or already complete
 * with an error. If *ret is NULL, the reply has been written directly. */
enum execute_action submit_queue_propose(struct submit_queue *queue, struct call *call,
                                         const struct store_key *key, struct request **ret);
/* submit_queue_set_time() sets the queue's Unix time, as submit_queue_flush_all() and
 * submit_queue_tick() do. It is for callers that use the queue between these calls. */
void submit_queue_set_time(struct submit_queue *queue, uint64_t now_ms);
/* submit_queue_flush_all() proposes all batched requests at the end of an event-loop iteration.
 * It never waits for the disk, and is cheap if the queue is empty. */
void submit_queue_flush_all(struct submit_queue *queue, uint64_t now_ms);
/* submit_queue_run() applies durable entries and delivers finished requests. Call it after
 * wake(). */
void submit_queue_run(struct submit_queue *queue);
/* submit_queue_tick() does periodic maintenance and should be called a few times per second. It
 * expires and evicts keys in this queue's share of the groups and starts a snapshot if one is due.
 * It returns true if work remains and it should be called again soon. */
bool submit_queue_tick(struct submit_queue *queue, uint64_t now_ms, uint32_t budget_us);
/* submit_queue_applies() returns true if the writes to partition p are applied to this node's
 * store. */
bool submit_queue_applies(const struct submit_queue *queue, const struct partition *p);
/* submit_queue_congested() returns true if too much is in flight. The caller should stop reading
 * from clients and check again after the next done(). */
bool submit_queue_congested(const struct submit_queue *queue);
/* submit_queue_wait_limit_ms() returns the time for which a client should wait for its request
 * during a disk fault, or 0 if no fault delays requests. */
uint32_t submit_queue_wait_limit_ms(const struct submit_queue *queue);
/* submit_queue_deliver() passes the requests that this thread has finished to hooks.done(). */
void submit_queue_deliver(struct submit_queue *queue);

#endif
