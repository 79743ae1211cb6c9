/* cross.c - commands over several groups of one node: MSET, RENAME, EXEC, FLUSHALL, ...
 *
 *   group 3:  ... | part  | ...      one entry in each group, one bundle in the log: recovered
 *   group 7:  ... | part  | ...      together or not at all; the last group's holds the command
 *   group 9:  ... | whole | ...
 *
 * A group whose next entry is a part waits.  Whoever brings the last group there runs the command:
 * the others cannot go on, so nothing of them comes in between; it holds its own group's lock and
 * takes the partitions' as any command does.
 */
#include <string.h>

#include "core/base/mem.h"
#include "core/command/transaction_log.h"
#include "core/replica/admission.h"
#include "core/replica/group.h"

/* What one proposal needs for each of its groups. */
struct parts {
    uint32_t n;
    struct group *groups[REPLICA_GROUPS_MAX];
    struct entry *entries[REPLICA_GROUPS_MAX];
    struct log_frame frames[REPLICA_GROUPS_MAX];
};

static void lock_all(struct parts *parts)
{
    for (uint32_t i = 0; i < parts->n; i++) pthread_mutex_lock(&parts->groups[i]->lock);
}

static void unlock_all(struct parts *parts)
{
    for (uint32_t i = parts->n; i > 0; i--) pthread_mutex_unlock(&parts->groups[i - 1]->lock);
}

static void parts_free(struct parts *parts)
{
    for (uint32_t i = 0; i < parts->n; i++)
        if (parts->entries[i] != NULL) entry_free(parts->entries[i]);
    mem_free(MEM_CONN, parts);
}

static struct parts *parts_new(struct replica *r, const struct group_set *set, struct cross *cross)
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
        entry->cross = cross;
        parts->groups[parts->n] = &r->groups[i];
        parts->entries[parts->n++] = entry;
        if (i == REPLICA_GROUPS_MAX - 1) break;
    }
    return parts;
}

/* fill - every group's payload: its victims, then its part.  LOOM_E_NOSPACE, LOOM_E_NOMEM. */
static int fill(struct lane *lane, struct parts *parts, struct cross *cross, uint64_t now_ms)
{
    struct admission left;
    uint16_t whole = parts->groups[parts->n - 1]->index;

    for (uint32_t i = 0; i < parts->n; i++) {
        uint64_t stamp_ms = group_stamp(parts->groups[i], now_ms);

        if (stamp_ms > cross->stamp_ms) cross->stamp_ms = stamp_ms;
    }
    if (admission_measure(lane, cross->task, cross->stamp_ms, &left) != 0) return LOOM_E_NOSPACE;
    for (uint32_t i = 0; i < parts->n; i++) {
        struct group *group = parts->groups[i];
        struct entry *entry = parts->entries[i];
        const struct admission share = {.bytes = left.bytes / (parts->n - i),
                                        .items = left.items / (parts->n - i)};

        left.bytes -= share.bytes;
        left.items -= share.items;
        entry->stamp_ms = group_stamp(group, cross->stamp_ms);
        record_begin(&group->buffer, cross->stamp_ms);
        int rc = admission_reserve(&share, group, entry, &cross->debt);

        if (rc != 0) return rc;
        if (!group_keep_keys(group, entry)) return LOOM_E_NOMEM;
        if (i + 1 < parts->n) record_part(&group->buffer, whole);
        else if (cross->task->transaction != NULL)
            transaction_encode(cross->task->transaction, &group->buffer);
        else record_command(&group->buffer, cross->task->db, cross->task->argc, cross->task->argv);
        if (group->buffer.failed) return LOOM_E_NOMEM;
    }
    return 0;
}

/* append - one bundle.  After a failure here the node stops: the engine has entries that the log
 * does not. */
static bool append(struct lane *lane, struct parts *parts)
{
    struct replica *r = lane->replica;
    uint64_t before = log_position(r->log), position;

    for (uint32_t i = 0; i < parts->n; i++) {
        struct group *group = parts->groups[i];

        if (group_submit(group, slice_of(group->buffer.at, group->buffer.bytes),
                         &parts->frames[i]) != 0)
            return false;
    }
    position = log_gather(r->log, parts->frames, parts->n);
    if (position == 0) return false;
    for (uint32_t i = 0; i < parts->n; i++) {
        struct group *group = parts->groups[i];
        struct entry *entry = parts->entries[i];

        entry->index = parts->frames[i].index;
        entry->before = before;
        entry->position = position;
        parts->entries[i] = NULL; /* the queue's */
        group_push(group, entry);
        group_commit_at_once(group, entry->index);
    }
    return true;
}

static void refuse(struct lane *lane, struct parts *parts, struct cross *cross, int rc)
{
    for (uint32_t i = 0; parts != NULL && i < parts->n; i++)
        if (parts->entries[i] != NULL) group_restore_keys(parts->groups[i], parts->entries[i]);
    logged_settled(lane->replica->store, &cross->debt);
    group_refuse(lane, cross->task, rc);
}

void cross_propose(struct lane *lane, struct task *task, const struct group_set *groups,
                   uint64_t now_ms)
{
    struct replica *r = lane->replica;
    struct cross *cross = mem_zalloc(MEM_CONN, sizeof *cross), none = {.task = task};
    struct parts *parts = cross != NULL ? parts_new(r, groups, cross) : NULL;
    int rc = LOOM_E_NOMEM;

    if (parts == NULL) {
        refuse(lane, NULL, &none, rc);
        mem_free(MEM_CONN, cross);
        return;
    }
    *cross =
        (struct cross){.task = task, .groups = *groups, .n_groups = parts->n, .n_left = parts->n};
    lock_all(parts);
    rc = fill(lane, parts, cross, now_ms);
    if (rc == 0) {
        if (task->swaps) __atomic_fetch_add(&r->swaps_under_way, 1, __ATOMIC_RELAXED);
        if (!append(lane, parts)) rc = LOOM_E_IO;
    }
    if (rc != 0) refuse(lane, parts, cross, rc);
    unlock_all(parts);
    parts_free(parts);
    if (rc == 0) group_advance(lane, *groups);
    else mem_free(MEM_CONN, cross);
}

static void run(struct lane *lane, struct cross *cross)
{
    struct replica *r = lane->replica;

    apply_task(lane, cross->task, NULL, cross->stamp_ms);
    if (cross->task->swaps) __atomic_fetch_sub(&r->swaps_under_way, 1, __ATOMIC_RELAXED);
    logged_settled(r->store, &cross->debt);
    __atomic_fetch_add(&r->applied, 1, __ATOMIC_RELAXED);
    lane_deliver(lane, cross->task);
}

bool cross_apply(struct lane *lane, struct entry *entry, struct group_set *more)
{
    struct cross *cross = entry->cross;

    if (!entry->arrived) {
        entry->arrived = true;
        if (entry->n_keys > 0) apply_keys(lane->replica, &entry->keys, entry->stamp_ms);
        if (__atomic_add_fetch(&cross->n_arrived, 1, __ATOMIC_ACQ_REL) == cross->n_groups) {
            run(lane, cross);
            for (size_t w = 0; w < REPLICA_GROUPS_MAX / 64; w++)
                more->bits[w] |= cross->groups.bits[w];
            __atomic_store_n(&cross->done, 1, __ATOMIC_RELEASE);
        }
    }
    if (!__atomic_load_n(&cross->done, __ATOMIC_ACQUIRE)) return false;
    entry->cross = NULL;
    if (__atomic_sub_fetch(&cross->n_left, 1, __ATOMIC_ACQ_REL) == 0) mem_free(MEM_CONN, cross);
    return true;
}
