/* multi_group.c - commands over several groups of one node: MSET, RENAME, EXEC, FLUSHALL, ...
 *
 *   group 3:  ... | part  | ...      one entry in each group, one bundle in the log: recovered
 *   group 7:  ... | part  | ...      together or not at all; the last group's holds the command
 *   group 9:  ... | whole | ...
 *
 * A group whose next entry is a part waits.  The thread that brings the last group there runs the
 * command: the others cannot go on, so nothing of them comes in between; it holds its own group's
 * lock and takes the partitions' as any command does.
 */

#include "core/base/mem.h"
#include "plugins/wal/replica/group/admission.h"
#include "plugins/wal/replica/sequencer/standalone.h"
#include "plugins/wal/transaction_log.h"

/* What one proposal needs for each of its groups. */
struct parts {
    uint32_t n;
    struct group *groups[REPLICA_GROUPS_MAX];
    struct entry *entries[REPLICA_GROUPS_MAX];
    struct log_frame frames[REPLICA_GROUPS_MAX];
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

/* parts_fill - every group's payload: its victims, then its part.  LOOM_E_NOSPACE, LOOM_E_NOMEM. */
static int parts_fill(struct submit_queue *queue, struct parts *parts,
                      struct multi_group *multi_group, uint64_t now_ms)
{
    struct admission left;
    uint16_t whole = parts->groups[parts->n - 1]->index;

    for (uint32_t i = 0; i < parts->n; i++) {
        uint64_t stamp_ms = group_stamp(parts->groups[i], now_ms);

        if (stamp_ms > multi_group->stamp_ms) multi_group->stamp_ms = stamp_ms;
    }
    if (admission_measure(queue, multi_group->request, multi_group->stamp_ms, &left) != 0)
        return LOOM_E_NOSPACE;
    for (uint32_t i = 0; i < parts->n; i++) {
        struct group *group = parts->groups[i];
        struct entry *entry = parts->entries[i];
        const struct admission share = {.bytes = left.bytes / (parts->n - i),
                                        .items = left.items / (parts->n - i)};

        left.bytes -= share.bytes;
        left.items -= share.items;
        entry->stamp_ms = group_stamp(group, multi_group->stamp_ms);
        record_begin(&group->buffer, multi_group->stamp_ms);
        record_epochs(&group->buffer, epochs_newest());
        int rc = admission_reserve(&share, group, entry, &multi_group->reservation);

        if (rc != 0) return rc;
        if (!group_keep_keys(group, entry)) return LOOM_E_NOMEM;
        if (i + 1 < parts->n) {
            record_part(&group->buffer, whole);
        } else {
            multi_group->allowance_bytes =
                allowance_to_propose(queue->replica->store, epochs_newest());
            record_allowance(&group->buffer, multi_group->allowance_bytes);
            request_encode(multi_group->request, true, 0, &group->buffer);
        }
        if (group->buffer.failed) return LOOM_E_NOMEM;
    }
    return 0;
}

/* parts_append - one bundle.  After a failure here the node stops, as its log has. */
static bool parts_append(struct log *log, struct parts *parts)
{
    uint64_t before = log_position(log), position;

    for (uint32_t i = 0; i < parts->n; i++) parts->frames[i] = standalone_frame(parts->groups[i]);
    position = log_gather(log, parts->frames, parts->n);
    for (uint32_t i = 0; position != 0 && i < parts->n; i++) {
        standalone_push(parts->groups[i], parts->entries[i], before, position);
        parts->entries[i] = NULL; /* the queue's */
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
        if (request->swaps) __atomic_fetch_add(&r->swaps_under_way, 1, __ATOMIC_RELAXED);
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
        if (entry->n_keys > 0) apply_keys(queue->replica, &entry->keys, entry->stamp_ms);
        if (__atomic_add_fetch(&multi->n_arrived, 1, __ATOMIC_ACQ_REL) == multi->n_groups) {
            queue->executor->allowance = (struct allowance){multi->allowance_bytes, 0};
            apply_request(queue, multi->request, NULL, multi->stamp_ms);
            queue->executor->allowance.max_bytes = 0;
            if (multi->request->swaps)
                __atomic_fetch_sub(&queue->replica->swaps_under_way, 1, __ATOMIC_RELAXED);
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
