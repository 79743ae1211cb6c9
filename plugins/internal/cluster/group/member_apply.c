/* This file applies the committed entries of a group (see member.h).
 *
 * The store already holds the changes of this node's own batches, so they are only released.
 * Entries that change no data need no work either, and any thread passes them. Only the group's
 * worker applies the other entries. */
#include "plugins/internal/cluster/group/member.h"

#include <inttypes.h>
#include <sched.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/stall.h"
#include "core/store/observer.h"
#include "plugins/internal/cluster/group/membership_table.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/records/load_eviction.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/state/apply.h"
#include "plugins/internal/wal/write/group.h"
#include "plugins/internal/wal/write/share.h"

/* A stall of the disk is noticed only after seconds, and only if the group is not kept locked. */
#define READ_WAIT_MS 500u
#define STEP_ENTRIES_MAX 64u /* Maximum number of entries in one step of the worker. */
#define MEMORY_RETRY_MS 5u
#define SHORTAGE_PARTS 4 /* See may_skip_wait(), which may use this part of the reserve. */

bool member_is_paused(const struct group *group)
{
    return member_installing(group->member) || (group->member->jobs & JOB_CLEAR) ||
           (hooks_of(group)->awaits_snapshot(group) &&
            group->applied >= group->member->split.needed_index);
}

static const struct cached_entry *next_committed(const struct group *group)
{
    const struct entry_cache *cache = &group->member->cache;

    if (group->applied >= group->commit || member_is_paused(group)) return NULL;
    return entry_cache_has(cache, group->applied + 1) ? entry_cache_at(cache, group->applied + 1)
                                                      : NULL;
}

/* applied_through() records that all entries up to `index` are applied. */
static void applied_through(struct group *group, uint64_t index, uint32_t mismatches)
{
    ASSERT(group->applied <= index && index <= group->commit);
    for (uint64_t i = group->applied + 1; i <= index; i++) {
        hooks_of(group)->applied(group, i, i == index ? mismatches : 0);
        group->applied_term = entry_cache_at(&group->member->cache, i)->term;
        group_applied(group, i);
    }
}

/* batch_is_next() returns true if the oldest batch is committed and is next in the log. */
static bool batch_is_next(const struct group *group)
{
    const struct write_batch *batch = group->head;

    return batch != NULL && batch->first_index == group->applied + 1 && batch->index != 0 &&
           batch->index <= group->commit &&
           entry_cache_at(&group->member->cache, batch->index)->term == batch->term;
}

static void release_oldest(struct submit_queue *queue, struct group *group)
{
    /* No reply is sent before its entry is committed and applied. */
    ASSERT(group->head->index == group->applied);
    reads_release_through(queue, group, group->head->effects.number);
    group_release_batch(queue, group);
}

/* ---- any thread ------------------------------------------------------------------------------ */

static bool apply_membership(struct group *group)
{
    struct loom_slice payload;
    struct error error;
    uint64_t index = group->applied + 1;

    if (entry_cache_payload(&group->member->cache, group->wal_node->log, group->index, index,
                            &payload, &error) == 0 &&
        membership_table_apply(cluster_of(group), index, payload, &error) == 0)
        return true;
    wal_node_broken(group->wal_node, &error);
    return false;
}

/* has_doubtful_batch() returns true if a batch may have to be undone before the next entry. A
 * leader that has just been deposed has not abandoned its batches yet. */
static bool has_doubtful_batch(const struct group *group)
{
    const struct write_batch *oldest = group->head != NULL ? group->head : group->open;

    return oldest != NULL && (oldest->is_abandoned || !raft_ready(group->raft));
}

void member_pass_committed(struct submit_queue *queue, struct group *group)
{
    for (const struct cached_entry *next; (next = next_committed(group)) != NULL;) {
        bool is_empty =
            next->type == RAFT_CONFIG || (next->type == RAFT_BARRIER && next->bytes == 0);

        if (batch_is_next(group) && !group->head->is_undone) {
            applied_through(group, group->head->index, 0);
            release_oldest(queue, group);
        } else if (group->member->is_membership_group) {
            if (next->type == RAFT_COMMAND && !apply_membership(group)) return;
            applied_through(group, group->applied + 1, 0);
        } else if (is_empty && !group->member->is_applying && !has_doubtful_batch(group)) {
            applied_through(group, group->applied + 1, 0);
        } else {
            return;
        }
    }
}

/* end_after() returns the last index of the committed payload that follows index `after`, or 0 if
 * it is incomplete. It sets *ret_has_payload to false if the entries up to that index must be
 * skipped instead. That is the case for the parts of a batch that its leader never finished. */
static uint64_t end_after(const struct group *group, uint64_t after, bool *ret_has_payload)
{
    const struct cached_entry *first = entry_cache_at(&group->member->cache, after + 1);

    *ret_has_payload = first->type == RAFT_COMMAND;
    if (first->type != RAFT_PART) return after + 1;
    for (uint64_t i = after + 2; i <= group->commit; i++) {
        const struct cached_entry *entry = entry_cache_at(&group->member->cache, i);

        if (entry->term != first->term || entry->type == RAFT_BARRIER) return i - 1;
        if (entry->type == RAFT_COMMAND) return *ret_has_payload = true, i;
    }
    return 0;
}

static uint64_t next_end(const struct group *group, bool *ret_has_payload)
{
    return next_committed(group) != NULL ? end_after(group, group->applied, ret_has_payload) : 0;
}

bool member_has_entries(const struct group *group)
{
    return !group->member->is_membership_group && next_end(group, &(bool){false}) != 0;
}

/* ---- the worker ------------------------------------------------------------------------------ */

/* take_payload() returns the payload in the entries from `first` to `end`. It stays valid without
 * the group's lock. *ret_copy is the allocation to free, or NULL. */
static int take_payload(struct group *group, uint64_t first, uint64_t end, struct loom_slice *ret,
                        char **ret_copy, struct error *error)
{
    struct entry_cache *cache = &group->member->cache;
    size_t bytes = 0;
    int rc = 0;

    *ret = slice_of(entry_cache_at(cache, end)->payload, entry_cache_at(cache, end)->bytes);
    if (first == end && ret->data != NULL) return 0;
    for (uint64_t i = first; i <= end; i++) bytes += entry_cache_at(cache, i)->bytes;
    if ((*ret_copy = mem_alloc(MEM_LOG, bytes + 1)) == NULL)
        return error_set(error, LOOM_E_NOMEM, "out of memory while applying a log entry");
    *ret = slice_of(*ret_copy, 0);
    for (uint64_t i = first; rc == 0 && i <= end; i++) {
        bool is_stable = entry_cache_at(cache, i)->payload != NULL;
        struct loom_slice part;

        if (entry_cache_at(cache, i)->type == RAFT_CONFIG) continue;
        rc = entry_cache_try_payload(cache, group->wal_node->log, group->index, i, READ_WAIT_MS,
                                     &part, error);
        if (rc != 0 || part.len == 0) continue;
        if (!is_stable) memcpy(*ret_copy + ret->len, part.data, part.len);
        pthread_mutex_unlock(&group->lock);
        if (is_stable) memcpy(*ret_copy + ret->len, part.data, part.len);
        else if (i < end) sched_yield(); /* The cluster thread may be waiting for the lock. */
        ret->len += part.len;
        stall_lock(&group->lock);
        entry_cache_trim(cache, i + 1); /* A large payload must not be in memory twice. */
    }
    return rc;
}

/* apply_entries() applies the payload in the entries from `first` to `end`. If is_repeated is true,
 * this node has executed or applied it before, so its messages and notes are left out. */
static int apply_entries(struct group *group, uint64_t first, uint64_t end, bool is_repeated,
                         struct applied *ret, struct error *error)
{
    struct loom_slice payload;
    char *copy = NULL;
    int rc = take_payload(group, first, end, &payload, &copy, error);

    pthread_mutex_unlock(&group->lock);
    store_writer.is_muted = is_repeated;
    /* LOOM_E_BUSY tells the caller that nothing has changed, which is now too late to say. */
    if (rc == 0 && (rc = apply_log_entry(group, true, payload, ret, error)) == LOOM_E_BUSY)
        rc = LOOM_E_STATE;
    store_writer.is_muted = false;
    stall_lock(&group->lock);
    if (rc == 0 && !is_repeated) apply_notes(group, ret->notes, true);
    if (copy == NULL) return rc;
    pthread_mutex_unlock(&group->lock);
    mem_free(MEM_LOG, copy);
    stall_lock(&group->lock);
    return rc;
}

int member_undo(struct group *group, struct error *error)
{
    int rc = group_undo_batches(group);

    if (rc == 0) return 0;
    return error_set(error, rc,
                     "cannot roll back the uncommitted writes of group %u: %s. Restart the node",
                     group->index, error_name(rc == LOOM_E_STATE ? LOOM_E_NOMEM : rc));
}

/* apply_payload() applies the payload that ends at index `end`. If it belongs to an undone batch of
 * this node, the batch has the messages and the notes. */
static int apply_payload(struct submit_queue *queue, struct group *group, uint64_t end,
                         struct error *error)
{
    bool is_own = batch_is_next(group);
    struct applied applied;

    /* The member drops its keys or stops before the kernel kills it, if waiting has not helped. */
    if (group->member->memory_wait.has_timed_out && !store_can_load(group->wal_node->store, 0))
        return hooks_of(group)->drops_keys(group) ? LOOM_E_BUSY : load_memory_error(0, 0, 0, error);
    int rc = apply_entries(group, group->applied + 1, end, is_own, &applied, error);

    if (rc != 0) return rc;
    applied_through(group, end, applied.mismatches);
    if (end % SHARE_SAMPLE_ENTRIES == 0) share_sample(group, end, group->applied_term);
    if (is_own) release_oldest(queue, group);
    else __atomic_fetch_add(&group->wal_node->applied, applied.n_records, __ATOMIC_RELAXED);
    return 0;
}

/* drop_lost_batches() drops the undone batches that the log will never contain. */
static void drop_lost_batches(struct group *group)
{
    for (const struct write_batch *batch;
         (batch = group->head) != NULL && batch->is_abandoned && batch->is_undone &&
         (batch->index <= group->applied || batch->term < group->applied_term);)
        group_drop_batch(group);
}

static int apply_next(struct submit_queue *queue, struct group *group, uint64_t end,
                      bool has_payload, struct error *error)
{
    int rc = member_undo(group, error);

    if (rc != 0) return rc;
    if (has_payload) rc = apply_payload(queue, group, end, error);
    else if ((rc = split_apply(group, end, error)) == 0) applied_through(group, end, 0);
    drop_lost_batches(group);
    return rc;
}

static void retry_later(struct group *group)
{
    group->member->memory_wait.retry_ms = clock_boot_ms() + MEMORY_RETRY_MS;
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    cluster_wake(cluster_of(group));
}

/* may_skip_wait() returns true if the coming entries may end a shortage, and the data have hardly
 * grown since it began. Data above their limit, as after it was lowered, need the evictions
 * among those entries. A staged value, which is allocated in full with its first chunk, needs its
 * other chunks and its command. An entry that begins a new upload has growth, so it must wait. */
static bool may_skip_wait(const struct group *group, uint64_t *start_bytes, uint64_t bytes,
                          bool has_growth)
{
    const struct store *store = group->wal_node->store;
    bool continues_upload = group->stage.n > 0 && !has_growth;

    if (member_installing(group->member) || !(continues_upload || load_could_evict(store)))
        return false;
    uint64_t used_bytes = store_used_bytes(store), least_bytes = LOAD_RELAXED(*start_bytes);

    if (least_bytes == 0 || used_bytes < least_bytes)
        STORE_RELAXED(*start_bytes, least_bytes = used_bytes);
    return used_bytes + bytes <= least_bytes + mem_limit_get().reserve_bytes / SHORTAGE_PARTS;
}

/* discount_unstaged() keeps may_skip_wait() from counting the values that have left the stage as
 * growth. Their memory was allocated before. */
static void discount_unstaged(struct group *group, uint64_t staged_bytes)
{
    uint64_t *start_bytes = &cluster_of(group)->groups->shortage_start_bytes;

    if (group->stage.bytes >= staged_bytes) return;
    uint64_t least_bytes = LOAD_RELAXED(*start_bytes);

    if (least_bytes != 0)
        STORE_RELAXED(*start_bytes, least_bytes + staged_bytes - group->stage.bytes);
}

bool member_prepay(struct group *group, uint64_t input_bytes, uint64_t growth_bytes)
{
    uint64_t bytes = input_bytes + growth_bytes;
    struct memory_wait *wait = &group->member->memory_wait;
    uint64_t *start_bytes = &cluster_of(group)->groups->shortage_start_bytes;
    bool is_available = mem_is_available(bytes);

    if (is_available && LOAD_RELAXED(*start_bytes) != 0) STORE_RELAXED(*start_bytes, 0);
    bool may_go_on = is_available ? bytes <= MEM_STEP_BYTES
                                  : may_skip_wait(group, start_bytes, bytes, growth_bytes > 0);

    if (may_go_on || mem_prepay(bytes, 0)) {
        wait->until_ms = 0;
        wait->has_timed_out = false;
        return true;
    }
    uint64_t now_ms = clock_boot_ms();

    if (wait->until_ms == 0) wait->until_ms = now_ms + HEADROOM_WAIT_MS;
    if (now_ms < wait->until_ms) {
        retry_later(group);
        return false;
    }
    /* Waiting forever would also hold up the entries that remove data. */
    if (!wait->has_timed_out)
        LOG_WARN("cluster",
                 "not enough memory for replicated data: group %u needs %" PRIu64
                 " bytes, and may now exceed server.process_memory_max. Give this node "
                 "as much memory as the other members",
                 group->index, bytes);
    return wait->has_timed_out = true;
}

/* prepay_payload() calls member_prepay() for the payload that ends at index `end`. */
static bool prepay_payload(struct group *group, uint64_t end)
{
    struct entry_cache *cache = &group->member->cache;
    struct loom_slice start = {0};
    struct error error;
    uint64_t bytes = 0;

    if (group->member->memory_wait.retry_ms != 0) return false;
    if (write_awaits_preimages(&group->write_wait, group->wal_node->store)) {
        retry_later(group);
        return false;
    }
    for (uint64_t i = group->applied + 1; i <= end; i++) {
        bytes += entry_cache_at(cache, i)->bytes;
        if (entry_cache_at(cache, i)->payload != NULL ||
            !LOAD_RELAXED(group->wal_node->disk_stalled))
            continue;
        retry_later(group); /* The read would block with the group's lock held. */
        return false;
    }
    /* take_payload() reports any other failure. */
    if (entry_cache_try_payload(cache, group->wal_node->log, group->index, group->applied + 1,
                                READ_WAIT_MS, &start, &error) == LOOM_E_BUSY) {
        retry_later(group);
        return false;
    }
    return member_prepay(group, bytes, log_entry_growth_bytes(start));
}

bool member_apply(struct submit_queue *queue, struct group *group)
{
    struct member *m = group->member;
    struct error error;
    uint32_t n = 0;
    bool has_payload;

    for (uint64_t end; n < STEP_ENTRIES_MAX && (end = next_end(group, &has_payload)) != 0; n++) {
        ASSERT(group->worker.is_active && !m->is_applying);
        if (has_payload && !prepay_payload(group, end)) break;
        m->is_applying = true;
        uint64_t staged_bytes = group->stage.bytes;
        int rc = apply_next(queue, group, end, has_payload, &error);

        m->is_applying = false;
        mem_prepay_end();
        discount_unstaged(group, staged_bytes);
        if (rc == LOOM_E_BUSY && has_payload) { /* Nothing has been applied. */
            retry_later(group);
            break;
        }
        if (rc != 0) {
            error_wrap(&error, "cannot apply Raft log entry: group %u, entry %" PRIu64,
                       group->index, end);
            wal_node_broken(group->wal_node, &error);
            return false;
        }
        member_pass_committed(queue, group);
    }
    return n > 0;
}
