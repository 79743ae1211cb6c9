/* This file implements the sequencer of a standalone node. An entry gets the next index and is
 * committed once it is durable. If the sync policy does not wait for the disk, it is committed
 * once it has been passed to the kernel.
 *
 * The WAL has the format of a Raft group with one voter, so that the node can bootstrap a cluster
 * later. A read that follows a write on the same connection becomes an entry with index 0. Such an
 * entry is queued to preserve the order, but it is not logged. */
#include "plugins/wal/replica/sequencer/standalone.h"

#include "plugins/wal/replica/forwarding/batch.h"

/* ---- commands -------------------------------------------------------------------------------- */

/* groups_of() finds every group that the command may touch. It returns false if the command's keys
 * are missing or invalid. */
static bool groups_of(struct replica *r, const struct call *call, struct group_set *ret)
{
    struct key_positions keys;

    memset(ret, 0, sizeof *ret);
    if (call->command->flags & COMMAND_ALL_KEYS) {
        for (uint32_t i = 0; i < r->n_groups; i++) group_set_add(ret, i);
        return true;
    }
    if (!command_key_positions(call->command, call->argc, call->argv, &keys) || keys.n == 0)
        return false;
    for (uint32_t i = 0; i < keys.n; i++) {
        struct slice name = call->argv[key_positions_at(&keys, i)];

        if (name.bytes > STORE_KEY_MAX) return false;
        group_set_add(ret, group_of_slot(r, hash_slot(name.at, name.bytes))->index);
    }
    return true;
}

static enum execute_action standalone_propose(struct submit_queue *queue, struct call *call,
                                              const struct store_key *key, struct request **ret)
{
    struct replica *r = queue->replica;
    bool exec = call_is_exec(call), logged = exec || (call->command->flags & COMMAND_WRITE);
    struct group_set groups = {{0}};
    struct request *request;
    char why[400];

    if (call->command->flags & COMMAND_WATCHES) return EXECUTE_NOW;
    if (key != NULL) group_set_add(&groups, group_of_partition(r, key->partition->index)->index);
    else if (!exec && !groups_of(r, call, &groups)) return here_or_held(call);
    if (!logged && group_set_count(&groups) != 1) return EXECUTE_HOLD;
    const char *refusal = logged ? replica_refusal(r, why, sizeof why) : NULL;

    if (refusal != NULL) return submit_queue_refuse(queue, call, refusal, ret);
    request = exec ? submit_queue_exec(queue, call, &groups)
                   : submit_queue_request(queue, call, key, ret);
    if (request == NULL) return EXECUTE_TAKEN;
    submit_queue_count(queue, *ret = request);
    if (key != NULL || group_set_count(&groups) == 1) {
        submit_queue_add(queue, request, group_set_next(&groups, 0), call->now_ms);
        return EXECUTE_TAKEN;
    }
    /* Requests that were batched earlier must be ordered before this command. */
    for (uint32_t i = 0; i < r->n_groups; i++)
        if (group_set_has(&groups, i)) submit_queue_flush(queue, i, call->now_ms);
    multi_group_propose(queue, request, &groups, call->now_ms);
    return EXECUTE_TAKEN;
}

static void standalone_submit(struct submit_queue *queue, struct group *group,
                              struct request *requests, uint64_t now_ms)
{
    stall_lock(&group->lock);
    group_propose(queue, group, requests, now_ms);
    group_advance_and_unlock(queue, group);
}

/* ---- entries --------------------------------------------------------------------------------- */

static int standalone_append(struct group *group, struct entry *entry)
{
    struct wal *log = group->replica->log;
    struct wal_frame frame = standalone_frame(group);
    uint64_t before = wal_position(log), position = wal_append_deferred(log, &frame, 1);

    if (position == 0) return LOOM_E_IO;
    standalone_push(group, entry, before, position);
    return 0;
}

static void standalone_append_reads(struct submit_queue *queue, struct group *group,
                                    struct entry *entry)
{
    (void)queue;
    group_push(group, entry);
}

static void standalone_advance(struct submit_queue *queue, struct group *group,
                               struct group_set *more)
{
    uint64_t durable = wal_stored_position(group->replica->log);

    for (struct entry *entry; (entry = group->head) != NULL;) {
        if (entry->index > group->commit) {
            if (entry->position > durable) return;
            group->commit = entry->index;
        }
        if (entry->multi_group == NULL) group_apply(queue, group, entry);
        else if (!multi_group_apply(queue, entry, more)) return;
        if (entry->index != 0) group_applied(group, entry->index);
        group->head = entry->next;
        entry_free(entry);
    }
    group->tail = &group->head;
    __atomic_store_n(&group->waiting, 0, __ATOMIC_RELEASE);
}

/* ---- checkpoints ----------------------------------------------------------------------------- */

/* A multi-group command that has run counts as applied in all of its groups, even if its entry is
 * still in a group's queue. */
static uint64_t standalone_position(struct group *group, struct snapshot_group *ret)
{
    const struct replica *r = group->replica;
    const struct entry *e = group->head;

    *ret = (struct snapshot_group){.group = group->index,
                                   .index = group->applied,
                                   .term = group->applied_term,
                                   .config_index = 1,
                                   .config = slice_of(r->config_payload, r->config_bytes),
                                   .current_term = group->applied_term,
                                   .vote = r->self};
    for (; e != NULL && e->multi_group != NULL &&
           __atomic_load_n(&e->multi_group->done, __ATOMIC_ACQUIRE);
         e = e->next)
        ret->index = e->index;
    while (e != NULL && e->index == 0) e = e->next;
    return e != NULL ? e->before : UINT64_MAX;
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

static bool standalone_always(const struct group *group)
{
    (void)group;
    return true;
}

const struct sequencer sequencer_standalone = {.propose = standalone_propose,
                                               .submit = standalone_submit,
                                               .leads = standalone_always,
                                               .applies = standalone_always,
                                               .append = standalone_append,
                                               .append_reads = standalone_append_reads,
                                               .advance = standalone_advance,
                                               .position = standalone_position,
                                               .checkpointed = standalone_checkpointed,
                                               .wal_needed = standalone_wal_needed};
