/* submit_queue.h - what one I/O thread has under way: its requests of this turn, gathered by group.
 *
 * During a turn of its loop a submit queue gathers; submit_queue_turn() makes one log entry per
 * group of what it has.  Requests come back through hooks.done(), in any order between groups;
 * their owner puts the replies in order.  Thread: its loop's, except submit_queue_wake()
 * inside.
 */
#ifndef PLUGINS_WAL_REPLICA_STREAM_SUBMIT_QUEUE_H
#define PLUGINS_WAL_REPLICA_STREAM_SUBMIT_QUEUE_H

#include "plugins/wal/replica/replica.h"
#include "plugins/wal/replica/state/request.h"

struct submit_queue_hooks {
    /* [any thread] Call submit_queue_run() soon, on the submit queue's own thread. */
    void (*wake)(void *arg);
    void (*done)(void *arg, struct request *request); /* the owner's again: to be freed */
    /* Does no other client wait for this thread?  Then it may sync by itself.  NULL: never. */
    bool (*idle_thread)(void *arg);
    uint64_t reply_max; /* bytes of one reply; 0: no limit */
    void *arg;
};

struct submit_queue;
struct submit_queue *submit_queue_open(struct replica *replica, struct executor *executor,
                                       const struct submit_queue_hooks *hooks, struct error *error);
/* submit_queue_mute - no thread wakes it any more: call it before what wake() needs goes away.
 * What is still under way is dropped as it is done. */
void submit_queue_mute(struct submit_queue *queue);
/* submit_queue_close - its thread does not run it any more; others may go on.  Before the replica's
 * end. */
void submit_queue_close(struct submit_queue *queue);
/* submit_queue_free - by replica_close(): until then other threads may hold its requests. */
void submit_queue_free(struct submit_queue *queue);

/* submit_queue_propose - the executor's hook: what becomes of this command.  EXECUTE_TAKEN: *ret is
 * its request, gathered or (refused) done already; NULL: the reply has been written instead. */
enum execute_way submit_queue_propose(struct submit_queue *queue, struct call *call,
                                      const struct store_key *key, struct request **ret);
/* submit_queue_time - what submit_queue_turn() and submit_queue_tick() are told, for a caller that
 * does something in between. */
void submit_queue_time(struct submit_queue *queue, uint64_t now_ms);
/* submit_queue_turn - propose everything gathered; with sync = interval or never it is also applied
 * and done.  Cheap when there is nothing. */
void submit_queue_turn(struct submit_queue *queue, uint64_t now_ms);
/* submit_queue_run - after wake(): apply what is durable, deliver what is done. */
void submit_queue_run(struct submit_queue *queue);
/* submit_queue_tick - a few times a second: expired keys, debts, the engine's time; a submit queue
 * has its share of the groups.  true: work is left, call again soon. */
bool submit_queue_tick(struct submit_queue *queue, uint64_t now_ms, uint32_t budget_us);
/* submit_queue_applies - do the changes of this partition reach this node's store? */
bool submit_queue_applies(const struct submit_queue *queue, const struct partition *p);
/* submit_queue_congested - too much is under way: stop reading from clients; ask again after
 * done(). */
bool submit_queue_congested(const struct submit_queue *queue);

#endif
