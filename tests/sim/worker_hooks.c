/* This file intercepts the steps of a group's worker and the local reads, with the linker's --wrap option
 * (tests/CMakeLists.txt).
 *
 * The worker runs these steps without the group's lock, so in a real node anything can happen between them. To pause
 * the worker, a hook runs the simulation's event loop inside itself. The node's cluster thread and its other I/O thread
 * go on meanwhile. At most one thread of the whole cluster is paused at a time. */
#include "core/base/mem.h"
#include "core/store/observer.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/snapshot/capture.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/state/apply.h"
#include "plugins/internal/wal/state/request_execute.h"
#include "tests/sim/sim_private.h"

#define SHORT_PAUSE_US 20000
#define LONG_PAUSE_US 1000000
#define SNAPSHOT_PAUSE_US 250000
#define KILL_US 10000     /* A leader that cannot finish a batch is killed within this time. */
#define ALLOCATIONS_MAX 4 /* One of this many first allocations of a command fails. */

#define WRAPPED(name) typeof(name) __real_##name, __wrap_##name
WRAPPED(member_execute);
WRAPPED(request_execute);
WRAPPED(request_read_if);
WRAPPED(write_batch_seal);
WRAPPED(member_submit);
WRAPPED(write_batch_lock);
WRAPPED(group_undo_batches);
WRAPPED(group_release_batch);
WRAPPED(apply_log_entry);
WRAPPED(split_move_data);
WRAPPED(split_must_apply);
WRAPPED(capture_write_sections);

static struct sim_node *node_of(const struct wal_node *w) { return w->settings.arg; }

/* ---- pauses ---------------------------------------------------------------------------------- */

static void expect_unlocked(struct sim_node *node)
{
    SIM_GROUPS_EACH (i, node->sim)
        if (pthread_mutex_trylock(&node->wal_node->groups[i].lock) == 0)
            pthread_mutex_unlock(&node->wal_node->groups[i].lock);
        else sim_wrong(node->sim, "%s works on its data while it holds the lock of group %u", node->name, i);
}

/* pause_at() pauses the running I/O thread if a pause is due at this step. group may be NULL. */
static void pause_at(struct sim_node *node, const struct group *group, enum sim_step step)
{
    struct sim *sim = node->sim;
    struct sim_thread *thread = sim->running;

    if (thread == NULL || sim->paused != NULL || sim->calm || !(sim->due_pauses >> step & 1)) return;
    struct effects *effects = effects_current;
    const struct store_writer writer = store_writer;
    uint64_t dice = sim_below(sim, 16);

    sim->due_pauses &= ~(1u << step);
    expect_unlocked(node);
    if (step == STEP_LOCAL_READ || (dice < 4 && group != NULL)) sim_hand_over(sim, group->index);
    sim->paused = thread;
    sim->running = NULL;
    effects_current = NULL;
    store_writer = (struct store_writer){0};
    sim_run_for(sim, 1 + sim_below(sim, dice == 0 ? LONG_PAUSE_US : SHORT_PAUSE_US));
    store_writer = writer;
    effects_current = effects;
    sim->running = thread;
    sim->paused = NULL;
    sim->result->counts[COUNT_PAUSED_WORKERS]++;
    sim->result->counts[COUNT_DEPOSED_WORKERS] += group != NULL && group->open != NULL && group->open->is_abandoned;
    node_turn_soon(node, 1);
}

/* ---- executing ------------------------------------------------------------------------------- */

void __wrap_member_execute(struct submit_queue *queue, struct group *group, struct request *requests)
{
    replicas_compare_group(node_of(group->wal_node), group);
    __real_member_execute(queue, group, requests);
    replicas_compare_group(node_of(group->wal_node), group);
}

void __wrap_request_execute(struct submit_queue *queue, struct request *request, struct staged *upload, uint64_t now_ms)
{
    struct sim_node *node = node_of(queue->wal_node);
    struct sim *sim = node->sim;
    const struct group *group = group_of_partition(queue->wal_node, request->first_partition);
    uint64_t k = 0;

    if (group->open != NULL) probe_check_start(node, request, now_ms);
    pause_at(node, group, request->logged ? STEP_WRITE : STEP_READ);
    if (request->logged && sim->setup.faults.no_memory != 0 && sim_below(sim, 10000) < sim->setup.faults.no_memory)
        mem_fail_at(k = 1 + sim_below(sim, ALLOCATIONS_MAX));
    __real_request_execute(queue, request, upload, now_ms);
    /* The node will probably have to undo the flush. */
    if (request->logged && sim->setup.faults.no_memory != 0 && effects_current->flushed != NULL &&
        sim_below(sim, 8) == 0) {
        sim->result->counts[COUNT_ISOLATED_FLUSHES]++;
        sim_isolate(node);
    }
    if (k == 0) return;
    sim->result->counts[COUNT_FAILED_ALLOCATIONS] += mem_count() >= k;
    mem_fail_at(0);
}

/* The read's ticket is granted. During the pause, its node can gain or lose the leadership, execute, apply and undo
 * writes, or split the group. */
bool __wrap_request_read_if(struct submit_queue *queue, struct request *request, uint64_t now_ms,
                            struct read_condition *condition)
{
    struct sim_node *node = node_of(queue->wal_node);
    const struct group *group = &queue->wal_node->groups[request->group];

    pause_at(node, group, STEP_LOCAL_READ);
    bool has_run = __real_request_read_if(queue, request, now_ms, condition);

    node->sim->result->counts[!has_run              ? COUNT_REFUSED_READS
                              : member_leads(group) ? COUNT_LEADER_READS
                                                    : COUNT_FOLLOWER_READS]++;
    return has_run;
}

void __wrap_write_batch_seal(struct submit_queue *queue, struct group *group)
{
    __real_write_batch_seal(queue, group);
    if (group->open->has_entry) pause_at(node_of(group->wal_node), group, STEP_PROPOSE);
}

/* Raft sometimes refuses the entry after a part, as it does if too many entries are in flight. The leader is then
 * killed, so that the next leader finds a batch without its end. */
int __wrap_member_submit(struct group *group, enum raft_entry_type type, struct loom_slice payload)
{
    struct sim_node *node = node_of(group->wal_node);
    struct sim *sim = node->sim;

    if (sim->now_us < node->busy_until_us) return LOOM_E_BUSY;
    int rc = __real_member_submit(group, type, payload);

    if (rc != 0 || type != RAFT_PART || sim->setup.faults.worker == 0 || sim_below(sim, 1000) != 0) return rc;
    node->busy_until_us = sim->now_us + KILL_US;
    sim_at(sim, sim_below(sim, KILL_US),
           (struct sim_event){.kind = EVENT_KILL, .node = node->index, .life = node->life});
    sim->result->counts[COUNT_UNFINISHED_BATCHES]++;
    return 0;
}

/* ---- committing and rolling back ------------------------------------------------------------- */

void __wrap_group_release_batch(struct submit_queue *queue, struct group *group)
{
    const struct write_batch *batch = group->head;
    struct sim_node *node = node_of(group->wal_node);
    struct log_entry entry;

    ASSERT(log_entry_parse(slice_of(batch->effects.redo.at, batch->effects.redo.bytes), &entry, NULL) == 0);
    if (!batch->is_undone) replicas_check_time(node, group, batch->start_ms, entry.timestamp_ms);
    node->sim->result->counts[COUNT_SURVIVING_BATCHES] += batch->is_abandoned;
    node->sim->result->counts[COUNT_BATCHES_IN_PARTS] += batch->first_index != batch->index;
    __real_group_release_batch(queue, group);
}

void __wrap_write_batch_lock(const struct write_batch *batch)
{
    struct sim_thread *thread = sim_current->running;

    if (thread != NULL) pause_at(thread->node, NULL, STEP_UNDO);
    __real_write_batch_lock(batch);
}

int __wrap_group_undo_batches(struct group *group)
{
    struct sim_node *node = node_of(group->wal_node);
    bool has_changes = group_has_changes(group), is_abandoned = has_changes && group->head->is_abandoned;
    int rc = __real_group_undo_batches(group);

    if (rc != 0 || !has_changes) return rc;
    node->sim->result->counts[is_abandoned ? COUNT_ROLLBACKS : COUNT_SNAPSHOT_ROLLBACKS]++;
    replicas_compare_group(node, group);
    return 0;
}

int __wrap_apply_log_entry(struct group *group, bool group_only, struct loom_slice payload, struct applied *ret,
                           struct error *error)
{
    struct sim_thread *thread = sim_current->running;

    if (thread == NULL)
        return __real_apply_log_entry(group, group_only, payload, ret, error); /* The node is recovering. */
    pause_at(thread->node, NULL, STEP_APPLY);
    int rc = __real_apply_log_entry(group, group_only, payload, ret, error);

    if (rc == 0) replicas_check_time(thread->node, group, ret->timestamp_ms, ret->timestamp_ms);
    /* The follower can become the leader during this pause, and then executes requests that arrived meanwhile. */
    pause_at(thread->node, group, STEP_APPLIED);
    return rc;
}

/* ---- splits ---------------------------------------------------------------------------------- */

int __wrap_split_move_data(struct group *group, bool has_keys, struct group **ret, struct error *error)
{
    struct sim_node *node = node_of(group->wal_node);
    uint64_t *counts = node->sim->result->counts;

    if (!node->up) counts[COUNT_REPLAYED_SPLITS] += has_keys;
    else if (!has_keys) counts[member_installing(group->member) ? COUNT_MISSED_SPLITS : COUNT_EMPTY_SPLITS]++;
    else splits_applying(node, group, group_map_child(&group->wal_node->map, group->index, group->depth));
    if (!node->up) return __real_split_move_data(group, has_keys, ret, error);
    counts[COUNT_CHECKPOINT_SPLITS] += node_has_paused_worker(node) && !snapshotter_idle(node->wal_node);
    pause_at(node, group, STEP_SPLIT);
    return __real_split_move_data(group, has_keys, ret, error);
}

bool __wrap_split_must_apply(struct group *group, const struct split_history *history)
{
    bool must_apply = __real_split_must_apply(group, history);

    sim_current->result->counts[COUNT_OWED_SPLITS] += must_apply;
    return must_apply;
}

/* A snapshot is otherwise written within one turn. While groups are being split, the node goes on after the
 * checkpoint has begun. Its last I/O thread stands for the snapshot thread. */
int __wrap_capture_write_sections(struct capture *t, struct error *error)
{
    struct sim_node *node = node_of(t->wal_node);
    struct sim *sim = node->sim;

    if (sim->paused == NULL && !sim->calm && sim->n_splits > 0 &&
        sim->n_splits < sim_max_groups(sim) - sim->setup.n_groups) {
        sim->paused = &node->threads[SIM_THREADS - 1];
        node_turn_soon(node, 1);
        sim_run_for(sim, 1 + sim_below(sim, SNAPSHOT_PAUSE_US));
        sim->paused = NULL;
    }
    return __real_capture_write_sections(t, error);
}
