/* This file executes commands that span several groups on a standalone node, such as MSET, RENAME,
 * EXEC and FLUSHALL.
 *
 *   group 3:  ... | part  | ...
 *   group 7:  ... | part  | ...
 *   group 9:  ... | whole | ...
 *
 * Each group gets one entry, and the last group's entry holds the command. The entries form one
 * atomic batch in the WAL, so they are recovered together or not at all.
 *
 * A group stops applying when it reaches its entry. The thread that brings the last group to that
 * point runs the command. The other groups are stopped, so none of their writes can interleave. The
 * thread holds only its own group's lock, and it takes the partitions' locks as for any command. */

#include "core/base/mem.h"
#include "plugins/wal/replica/group/admission.h"
#include "plugins/wal/replica/sequencer/standalone.h"
#include "plugins/wal/transaction_log.h"

/* A struct parts holds the entry and the WAL frame of each group in one proposal. */
struct parts {
    uint32_t n;
    struct group *groups[REPLICA_GROUPS_MAX];
    struct entry *entries[REPLICA_GROUPS_MAX];
    struct wal_frame frames[REPLICA_GROUPS_MAX];
};

static void parts_free(struct parts *parts)
{
    for (uint32_t i = 0; i < parts->n; i++)
        if (parts->entries[i] != NULL) entry_free(parts->entries[i]);
    mem_free(MEM_CONN, parts);
}

static struct parts *parts_new(struct replica *r, const struct group_set *set,
                               struct multi_group *multi_group)
{
    struct parts *parts = mem_zalloc(MEM_CONN, sizeof *parts);

    if (parts == NULL) return NULL;
    for (uint32_t i = group_set_next(set, 0); i != REPLICA_GROUPS_MAX;
         i = group_set_next(set, i + 1)) {
        struct entry *entry = entry_new();

        if (entry == NULL) {
            parts_free(parts);
            return NULL;
        }
        entry->multi_group = multi_group;
        parts->groups[parts->n] = &r->groups[i];
        parts->entries[parts->n++] = entry;
    }
    return parts;
}

/* parts_fill() builds the payload of each group: its eviction records, followed by its part of the
 * command. It can fail with LOOM_E_NOSPACE or LOOM_E_NOMEM. */
static int parts_fill(struct submit_queue *queue, struct parts *parts,
                      struct multi_group *multi_group, uint64_t now_ms)
{
    struct admission left;
    uint16_t whole = parts->groups[parts->n - 1]->index;

    for (uint32_t i = 0; i < parts->n; i++) {
        uint64_t timestamp_ms = group_timestamp(parts->groups[i], now_ms);

        if (timestamp_ms > multi_group->timestamp_ms) multi_group->timestamp_ms = timestamp_ms;
    }
    if (admission_measure(queue, multi_group->request, multi_group->timestamp_ms, &left) != 0)
        return LOOM_E_NOSPACE;
    for (uint32_t i = 0; i < parts->n; i++) {
        struct group *group = parts->groups[i];
        struct entry *entry = parts->entries[i];
        const struct admission share = {.bytes = left.bytes / (parts->n - i),
                                        .items = left.items / (parts->n - i)};

        left.bytes -= share.bytes;
        left.items -= share.items;
        entry->timestamp_ms = group_timestamp(group, multi_group->timestamp_ms);
        record_begin(&group->buffer, multi_group->timestamp_ms);
        record_epochs(&group->buffer, epochs_newest());
        int rc = admission_reserve(&share, group, entry, &multi_group->reservation);

        if (rc != 0) return rc;
        if (!group_keep_keys(group, entry)) return LOOM_E_NOMEM;
        if (i + 1 < parts->n) {
            record_part(&group->buffer, whole);
        } else {
            multi_group->quota_bytes = quota_to_propose(queue->replica->store, epochs_newest());
            record_quota(&group->buffer, multi_group->quota_bytes);
            request_encode(multi_group->request, true, 0, &group->buffer);
        }
        if (group->buffer.failed) return LOOM_E_NOMEM;
    }
    return 0;
}

/* parts_append() appends all entries to the WAL as one atomic batch. A result of false means that
 * the WAL has failed, and the node stops. */
static bool parts_append(struct wal *log, struct parts *parts)
{
    uint64_t before = wal_position(log), position;

    for (uint32_t i = 0; i < parts->n; i++) parts->frames[i] = standalone_frame(parts->groups[i]);
    position = wal_append_deferred(log, parts->frames, parts->n);
    for (uint32_t i = 0; position != 0 && i < parts->n; i++) {
        standalone_push(parts->groups[i], parts->entries[i], before, position);
        parts->entries[i] = NULL; /* The group's queue owns the entry now. */
    }
    return position != 0;
}

void multi_group_propose(struct submit_queue *queue, struct request *request,
                         const struct group_set *groups, uint64_t now_ms)
{
    struct replica *r = queue->replica;
    struct multi_group *multi_group = mem_zalloc(MEM_CONN, sizeof *multi_group);
    struct parts *parts = multi_group != NULL ? parts_new(r, groups, multi_group) : NULL;
    int rc = LOOM_E_NOMEM;

    if (parts == NULL) {
        group_refuse(queue, request, rc);
        mem_free(MEM_CONN, multi_group);
        return;
    }
    *multi_group = (struct multi_group){
        .request = request, .groups = *groups, .n_groups = parts->n, .n_left = parts->n};
    for (uint32_t i = 0; i < parts->n; i++) stall_lock(&parts->groups[i]->lock);
    rc = parts_fill(queue, parts, multi_group, now_ms);
    if (rc == 0) {
        if (request->swaps) __atomic_fetch_add(&r->swaps_in_flight, 1, __ATOMIC_RELAXED);
        if (!parts_append(r->log, parts)) rc = LOOM_E_IO;
    }
    if (rc != 0) {
        for (uint32_t i = 0; i < parts->n; i++)
            group_restore_keys(parts->groups[i], parts->entries[i]);
        logged_settled(r->store, &multi_group->reservation);
        group_refuse(queue, request, rc);
    }
    for (uint32_t i = parts->n; i > 0; i--) pthread_mutex_unlock(&parts->groups[i - 1]->lock);
    parts_free(parts);
    if (rc == 0) group_advance(queue, *groups);
    else mem_free(MEM_CONN, multi_group);
}

bool multi_group_apply(struct submit_queue *queue, struct entry *entry, struct group_set *more)
{
    struct multi_group *multi = entry->multi_group;

    if (!entry->arrived) {
        entry->arrived = true;
        if (entry->n_keys > 0) apply_keys(queue->executor, &entry->keys, entry->timestamp_ms);
        if (__atomic_add_fetch(&multi->n_arrived, 1, __ATOMIC_ACQ_REL) == multi->n_groups) {
            queue->executor->quota = (struct build_quota){multi->quota_bytes, 0};
            apply_request(queue, multi->request, NULL, multi->timestamp_ms);
            queue->executor->quota.max_bytes = 0;
            if (multi->request->swaps)
                __atomic_fetch_sub(&queue->replica->swaps_in_flight, 1, __ATOMIC_RELAXED);
            logged_settled(queue->replica->store, &multi->reservation);
            __atomic_fetch_add(&queue->replica->applied, 1, __ATOMIC_RELAXED);
            request_deliver(queue, multi->request);
            for (size_t w = 0; w < REPLICA_GROUPS_MAX / 64; w++)
                more->bits[w] |= multi->groups.bits[w];
            __atomic_store_n(&multi->done, 1, __ATOMIC_RELEASE);
        }
    }
    if (!__atomic_load_n(&multi->done, __ATOMIC_ACQUIRE)) return false;
    entry->multi_group = NULL;
    if (__atomic_sub_fetch(&multi->n_left, 1, __ATOMIC_ACQ_REL) == 0) mem_free(MEM_CONN, multi);
    return true;
}
