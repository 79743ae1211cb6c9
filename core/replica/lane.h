/* lane.h - what one I/O thread has under way: its tasks of this turn, gathered by group.
 *
 * During a turn of its loop a lane gathers; lane_turn() makes one log entry per group of what it
 * has.  Tasks come back through hooks.done(), in any order between groups; whoever owns them puts
 * the replies in order.  Thread: its loop's, except lane_wake() inside.
 */
#ifndef CORE_REPLICA_LANE_H
#define CORE_REPLICA_LANE_H

#include "core/replica/replica.h"
#include "core/replica/task.h"

struct lane_hooks {
    void (*wake)(void *arg); /* [any thread] call lane_run() soon, on the lane's own thread */
    void (*done)(void *arg, struct task *task); /* it is the owner's again: task_free() it */
    /* Does nobody else wait for this thread?  Then it may sync by itself.  NULL: never. */
    bool (*alone)(void *arg);
    uint64_t reply_max; /* bytes of one reply; 0: no limit */
    void *arg;
};

struct lane;
struct lane *lane_open(struct replica *replica, struct executor *executor,
                       const struct lane_hooks *hooks, struct error *error);
/* lane_mute - nobody wakes it any more: call it before what wake() needs goes away.  What is still
 * under way is dropped as it is done. */
void lane_mute(struct lane *lane);
/* lane_close - its thread does not run it any more; others may go on.  Before the replica's end. */
void lane_close(struct lane *lane);

/* lane_propose - the executor's hook: what becomes of this command.  EXECUTE_TAKEN: *ret is its
 * task, gathered or (refused) done already; NULL: the reply has been written instead. */
enum execute_way lane_propose(struct lane *lane, struct call *call, const struct store_key *key,
                              struct task **ret);
/* lane_time - what lane_turn() and lane_tick() are told, for who does something in between. */
void lane_time(struct lane *lane, uint64_t now_ms);
/* lane_turn - propose everything gathered; with sync = interval or never it is also applied and
 * done.  Cheap when there is nothing. */
void lane_turn(struct lane *lane, uint64_t now_ms);
/* lane_run - after wake(): apply what is durable, deliver what is done. */
void lane_run(struct lane *lane);
/* lane_tick - a few times a second: expired keys, debts, the engine's time; a lane has its share
 * of the groups.  true: work is left, call again soon. */
bool lane_tick(struct lane *lane, uint64_t now_ms, uint32_t budget_us);
/* lane_congested - too much is under way: stop reading from clients; ask again after done(). */
bool lane_congested(const struct lane *lane);

#endif
