/* This file implements the sequencer of a standalone node. A batch gets the next index and is
 * committed once it is durable. If the sync policy does not wait for the disk, it is committed
 * once it has been passed to the kernel.
 *
 * The WAL has the format of Raft groups with one voter, so that the node can bootstrap a cluster
 * later. All entries belong to group 0, whatever keys they change. */

#include "core/base/pause_point.h"
#include "core/base/stall.h"
#include "core/command/transaction.h"
#include "core/store/observer.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/state/apply.h"
#include "plugins/internal/wal/state/sequencer.h"
#include "plugins/internal/wal/write/batch.h"
#include "plugins/internal/wal/write/housekeeping.h"
#include "plugins/internal/wal/write/worker.h"

/* A batch with a payload of this size may not fit on the disk, so it keeps its undo records. */
#define UNDOABLE_BYTES_MIN (64u << 10)

/* ---- commands -------------------------------------------------------------------------------- */

static enum execute_action standalone_propose(struct submit_queue *queue, struct call *call,
                                              const struct store_key *key, struct request **ret)
{
    bool is_exec = call_is_exec(call);
    bool writes =
        (is_exec ? transaction_flags(call->session) : call->command->flags) & COMMAND_WRITE;
    struct group_set groups;
    char why[400];

    if (call->command->flags & COMMAND_WATCHES) return EXECUTE_NOW;
    const char *refusal = writes ? wal_node_refusal(queue->wal_node, why, sizeof why) : NULL;

    if (refusal != NULL) return submit_queue_refuse(queue, call, refusal, ret);
    struct request *request = is_exec ? submit_queue_exec(queue, call, &groups)
                                      : submit_queue_request(queue, call, key, ret);

    if (request == NULL) return EXECUTE_TAKEN;
    request->logged = writes;
    if (!writes && call->met_hazard && command_runs_script(call->command)) {
        request->is_attempt = true;
        request->script.history = *script_host->history_of(call);
    }
    submit_queue_count(queue, *ret = request);
    submit_queue_add(queue, request, 0, call->now_ms);
    return EXECUTE_TAKEN;
}

static void standalone_submit(struct submit_queue *queue, struct group *group,
                              struct request_list *requests)
{
    /* A worker that has been busy has an old time, which must not be used for these requests. */
    group_timestamp(group, queue->now_ms);
    stall_lock(&group->lock);
    *group->ready.last = requests->first;
    group->ready.last = requests->last;
    worker_run(queue, group);
    pthread_mutex_unlock(&group->lock);
}

/* ---- batches --------------------------------------------------------------------------------- */

/* append_batch() writes the open batch to the WAL. A failure of the WAL stops the node, and the
 * batch is then never committed. */
static void append_batch(struct group *group, struct write_batch *batch)
{
    struct wal_frame frame = {.kind = WAL_ENTRY,
                              .type = RAFT_COMMAND,
                              .group = group->index,
                              .index = batch->index = group->last_index + 1,
                              .term = group->applied_term,
                              .payload =
                                  slice_of(batch->effects.redo.at, batch->effects.redo.bytes)};

    batch->position = wal_append_deferred(group->wal_node->log, &frame, 1);
    batch->first_position = frame.position;
    if (batch->position == 0) batch->position = UINT64_MAX;
}

/* execute_open() fills the open batch. It returns the requests that did not fit in the batch. */
static struct request *execute_open(struct submit_queue *queue, struct group *group,
                                    struct request *requests, uint32_t housekeeping_us,
                                    bool follows_undoable)
{
    struct write_batch *batch = group->open;

    if (housekeeping_us != 0) housekeeping_execute(group, housekeeping_us - 1);
    requests = write_batch_execute(queue, group, requests);
    write_batch_seal(queue, group);
    if (batch->has_entry) PAUSE_POINT("pause-worker-after-batch");
    if (batch->has_entry && !follows_undoable && batch->effects.redo.bytes < UNDOABLE_BYTES_MIN) {
        effects_drop_undo(&batch->effects);
        batch->effects.n_losses++;
    }
    if (batch->has_entry) append_batch(group, batch);
    request_deliver_all(queue, batch->reads.first);
    *batch->requests.last = batch->waiting.first;
    return requests;
}

/* redo_oldest() applies the oldest batch again, which was undone for a snapshot. It returns false
 * while the batch is not durable. */
static bool redo_oldest(struct group *group)
{
    struct write_batch *batch = group->head;
    const struct loom_slice payload = slice_of(batch->effects.redo.at, batch->effects.redo.bytes);
    struct error error;

    if (batch->position > wal_stored_position(group->wal_node->log)) return false;
    pthread_mutex_unlock(&group->lock);
    store_writer.is_muted = true;
    int rc =
        batch->has_entry ? apply_log_entry(group, false, payload, &(struct applied){0}, &error) : 0;

    store_writer.is_muted = false;
    stall_lock(&group->lock);
    if (rc != 0) {
        batch->position = UINT64_MAX;
        wal_node_broken(group->wal_node, &error);
    }
    batch->is_undone = rc != 0;
    return rc == 0;
}

static bool has_undoable(const struct group *group)
{
    if (group->head == NULL) return false;
    const struct write_batch *newest =
        (const void *)((const char *)group->tail - offsetof(struct write_batch, next));

    return newest->effects.n_losses == 0;
}

static bool standalone_work(struct submit_queue *queue, struct group *group)
{
    struct request_list taken = group->ready;
    uint32_t housekeeping_us = group->housekeeping_us;

    if (group->head != NULL && group->head->is_undone) return redo_oldest(group);
    if ((taken.first == NULL && housekeeping_us == 0) || !group_has_capacity(group)) return false;
    group->ready = (struct request_list){NULL, &group->ready.first};
    group->housekeeping_us = 0;
    if (!group_open_batch(queue, group)) {
        group_refuse_all(queue, taken.first);
        STORE_RELAXED(group->awaits_memory, false);
        return false;
    }
    bool follows_undoable = group->unresolved_bytes >= UNDOABLE_BYTES_MIN && has_undoable(group);

    pthread_mutex_unlock(&group->lock);
    struct request *left =
        execute_open(queue, group, taken.first, housekeeping_us, follows_undoable);

    stall_lock(&group->lock);
    if (group->open->has_entry) group->last_index++;
    STORE_RELAXED(group->awaits_memory, group->open->awaits_memory);
    group_close_batch(group);
    if (left == NULL) return true;
    if ((*taken.last = group->ready.first) == NULL) group->ready.last = taken.last;
    group->ready.first = left;
    if (!group->awaits_memory) return true;
    /* The next attempt follows a commit, a step of a snapshot, a new request or a tick. */
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    return false;
}

static void standalone_advance(struct submit_queue *queue, struct group *group)
{
    uint64_t stored = wal_stored_position(group->wal_node->log);

    while (group->head != NULL && group->head->position <= stored) {
        if (group->head->is_undone) {
            worker_wake(group);
            return;
        }
        ASSERT(group->head->index == 0 || group->head->index == group->applied + 1);
        if (group->head->index != 0) group_applied(group, group->commit = group->head->index);
        group_release_batch(queue, group);
    }
    ASSERT(group->applied == group->commit && group->commit <= group->last_index);
    if (group->awaits_memory) return;
    if (group->head == NULL) __atomic_store_n(&group->waiting, 0, __ATOMIC_RELEASE);
    else if (group->head->is_undone) return;
    if (group->ready.first != NULL && group_has_capacity(group)) worker_wake(group);
}

/* ---- checkpoints ----------------------------------------------------------------------------- */

/* A checkpoint may include batches that are not durable yet, because the WAL is flushed before the
 * snapshot is used. On a full disk, however, that flush may need the space that only the snapshot
 * can free. The batches are then undone if possible, and applied again once they are durable. */
static bool standalone_settle(struct group *group, bool may_undo)
{
    struct error error;

    if (group->head == NULL || wal_accepts(group->wal_node->log)) return true;
    if (!may_undo) return false;
    int rc = group_undo_batches(group);

    if (rc == 0 || rc == LOOM_E_STATE) return true;
    error_set(&error, rc, "cannot roll back writes for a snapshot: %s. Restart the node",
              error_name(rc));
    wal_node_broken(group->wal_node, &error);
    return false;
}

static uint64_t standalone_position(struct group *group, struct snapshot_group *ret)
{
    const struct wal_node *w = group->wal_node;
    const struct write_batch *left_out = group->head;

    while (left_out != NULL && !(left_out->is_undone && left_out->has_entry))
        left_out = left_out->next;
    *ret =
        (struct snapshot_group){.group = group->index,
                                .index = left_out != NULL ? left_out->index - 1 : group->last_index,
                                .term = group->applied_term,
                                .config_index = 1,
                                .config = slice_of(w->config_payload, w->config_bytes),
                                .current_term = group->applied_term,
                                .vote = w->self};
    return left_out != NULL ? left_out->first_position : UINT64_MAX;
}

static int standalone_checkpointed(struct group *group, const struct snapshot_group *at,
                                   struct error *error)
{
    (void)group, (void)at, (void)error;
    return 0;
}

static uint64_t standalone_wal_needed(const struct group *group)
{
    (void)group;
    return UINT64_MAX;
}

static bool standalone_leads(const struct group *group) { return group->index == 0; }

static bool standalone_applies(const struct group *group)
{
    (void)group;
    return true;
}

const struct sequencer sequencer_standalone = {.propose = standalone_propose,
                                               .submit = standalone_submit,
                                               .leads = standalone_leads,
                                               .applies = standalone_applies,
                                               .advance = standalone_advance,
                                               .work = standalone_work,
                                               .settle = standalone_settle,
                                               .position = standalone_position,
                                               .checkpointed = standalone_checkpointed,
                                               .wal_needed = standalone_wal_needed};
