/* This file maintains the queue of a group's unresolved write batches (see group.h). */
#include "plugins/internal/wal/write/group.h"
#include "plugins/internal/wal/write/share.h"

#include "core/base/mem.h"
#include "core/base/stall.h"
#include "core/store/flush.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/state/apply.h"

#define WINDOW_BYTES_MIN (64u << 10)
#define WINDOW_BYTES_MAX (64u << 20)
/* In a cluster, only the worker frees a batch that uses more memory than this. */
#define GARBAGE_BYTES_MIN (1u << 20)
#define SPARES_MAX 4u /* The number of empty batches that are kept for their buffers. */

void group_refuse_all(struct submit_queue *queue, struct request *requests)
{
    while (requests != NULL) request_fail(queue, request_pop(&requests), REQUEST_NO_MEMORY);
}

/* The WAL, the log cache and the links make further copies, so the batches get only an eighth. */
uint64_t group_window_bytes(const struct group *group)
{
    const struct wal_node *w = group->wal_node;

    return headroom_part(8 * (w->cluster != NULL ? wal_node_n_groups(w) : 1), WINDOW_BYTES_MIN,
                         WINDOW_BYTES_MAX);
}

bool group_has_capacity(const struct group *group)
{
    return group->unresolved_bytes <= WINDOW_BYTES_MIN ||
           group->unresolved_bytes <= group_window_bytes(group);
}

/* copy_share() copies the group's share for a batch that is being opened. It returns the mask of
 * the pools in which the share replaces the node's limit. */
static uint32_t copy_share(struct group *group)
{
    const struct group_share *share = &group->share;
    uint32_t replaced = 0;

    group->open_share.limited = share->limited;
    group->open_share.pools = share->pools;
    group->open_share.is_one_of_many = share->is_one_of_many;
    POOLS_EACH (i, share->limited) group->open_share.of[i] = share->of[i];
    if (!share->is_one_of_many) return 0;
    POOLS_EACH (i, share->limited) {
        struct pool_usage usage = pool_usage(store_pool_at(group->wal_node->store, i),
                                             group->first_partition, group->n_partitions);

        group->open_share.of[i].opened_bytes = usage.bytes;
        group->open_share.of[i].opened_items = usage.items;
    }
    POOLS_EACH (i, share_current_pools(group, share) & (share->limited | 1u << POOL_SHARED))
        if (pool_evicts(store_pool_at(group->wal_node->store, i))) replaced |= 1u << i;
    return replaced;
}

bool group_open_batch(struct submit_queue *queue, struct group *group)
{
    struct wal_node *w = group->wal_node;
    struct write_batch *batch =
        group->spares != NULL ? group->spares : mem_zalloc(MEM_LOG, sizeof *batch);

    ASSERT(group->worker.is_active && group->open == NULL);
    if (batch == NULL) return false;
    if (batch == group->spares) group->spares = batch->next, group->n_spares--;
    queue->now_ms = executor_read_clock(queue->executor, queue->now_ms);
    *batch = (struct write_batch){.effects = batch->effects,
                                  .epochs = epochs_load(&w->epochs),
                                  .requests.last = &batch->requests.first,
                                  .reads.last = &batch->reads.first,
                                  .waiting.last = &batch->waiting.first,
                                  .start_ms = group_timestamp(group, queue->now_ms)};
    struct effects *fx = &batch->effects;

    fx->store = w->store;
    fx->log = &group->log;
    fx->number = ++group->last_batch;
    fx->first_partition = group->first_partition;
    fx->n_partitions = w->cluster != NULL ? group->n_partitions : store_n_partitions(w->store);
    fx->logs_events = w->cluster != NULL;
    fx->ignores_limit = w->cluster != NULL ? copy_share(group) : 0;
    log_entry_begin(fx, &batch->epochs);
    batch->head_bytes = fx->redo.bytes;
    group->open = batch;
    if (!fx->has_failed) return true;
    group_close_batch(group);
    return false;
}

static void batch_free(struct write_batch *batch)
{
    staged_free_all(batch->uploads);
    effects_free(&batch->effects);
    mem_free(MEM_LOG, batch);
}

/* batch_end() disposes of a batch that is not queued, and publishes that it is resolved. */
static void batch_end(struct group *group, struct write_batch *batch)
{
    const struct write_batch *oldest = group->head != NULL ? group->head : group->open;

    __atomic_store_n(&group->log.resolved,
                     oldest != NULL ? oldest->effects.number - 1 : group->last_batch,
                     __ATOMIC_RELEASE);
    if (group->member != NULL &&
        (batch->uploads != NULL || effects_bytes(&batch->effects) > GARBAGE_BYTES_MIN)) {
        batch->next = group->garbage;
        group->garbage = batch;
        return;
    }
    staged_free_all(batch->uploads);
    batch->uploads = NULL;
    if (group->n_spares == SPARES_MAX || (batch->bytes > WINDOW_BYTES_MIN / SPARES_MAX &&
                                          batch->bytes > group_window_bytes(group) / SPARES_MAX)) {
        batch_free(batch);
        return;
    }
    effects_reset(&batch->effects);
    batch->next = group->spares;
    group->spares = batch;
    group->n_spares++;
}

static void free_list(struct write_batch *first)
{
    for (struct write_batch *batch; (batch = first) != NULL; batch_free(batch)) first = batch->next;
}

bool group_free_garbage(struct group *group)
{
    struct write_batch *garbage = group->garbage;

    if (garbage == NULL) return false;
    group->garbage = NULL;
    pthread_mutex_unlock(&group->lock);
    free_list(garbage);
    stall_lock(&group->lock);
    return true;
}

struct write_batch *group_close_batch(struct group *group)
{
    struct write_batch *batch = group->open;

    group->open = NULL;
    if (!batch->has_entry && batch->requests.first == NULL) {
        batch_end(group, batch);
        return NULL;
    }
    batch->bytes += effects_bytes(&batch->effects) + batch->effects.flushed_bytes;
    group->unresolved_bytes += batch->bytes;
    ASSERT(*group->tail == NULL && batch->effects.number == group->last_batch);
    *group->tail = batch;
    group->tail = &batch->next;
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    return batch;
}

static void remove_oldest(struct group *group)
{
    struct write_batch *batch = group->head;

    /* Batches are resolved in the order of their execution. */
    ASSERT(batch->next == NULL || batch->effects.number < batch->next->effects.number);
    if ((group->head = batch->next) == NULL) group->tail = &group->head;
    group->unresolved_bytes -= batch->bytes;
    ASSERT(group->head != NULL || group->unresolved_bytes == 0);
    batch_end(group, batch);
}

void group_drop_batch(struct group *group)
{
    __atomic_fetch_add(&group->log.n_rollbacks, 1, __ATOMIC_SEQ_CST);
    remove_oldest(group);
}

void group_release_batch(struct submit_queue *queue, struct group *group)
{
    struct write_batch *batch = group->head;
    struct request *requests = batch->requests.first;

    apply_notes(group, slice_of(batch->effects.notes.at, batch->effects.notes.bytes), false);
    if (batch->local.number != 0) STORE_RELAXED(group->released_number, batch->local.number);
    effects_send_held(&batch->effects);
    if (batch->effects.flushed != NULL) flush_release(&batch->effects, 0);
    remove_oldest(group);
    __atomic_fetch_add(&group->wal_node->applied, request_count(requests), __ATOMIC_RELAXED);
    request_deliver_all(queue, requests);
}

bool group_has_changes(const struct group *group)
{
    for (const struct write_batch *batch = group->head; batch != NULL; batch = batch->next)
        if (!batch->is_undone) return true;
    return false;
}

/* undo_from() undoes the batches of a list, which is ordered from the newest. */
static int undo_from(struct group *group, struct write_batch *newest)
{
    int rc = 0;

    write_batch_lock(newest);
    for (struct write_batch *batch = newest; rc == 0 && batch != NULL; batch = batch->older) {
        rc = effects_undo(&batch->effects, &(struct effects_position){0});
        stage_put_back(&group->stage, batch->uploads);
        batch->uploads = NULL;
    }
    write_batch_unlock(newest);
    return rc;
}

int group_undo_batches(struct group *group)
{
    struct write_batch *newest = NULL;

    ASSERT(group->worker.is_active && group->open == NULL);
    for (const struct write_batch *batch = group->head; batch != NULL; batch = batch->next)
        if (!batch->is_undone && batch->effects.n_losses > 0) return LOOM_E_STATE;
    /* Other threads do not release a batch that is marked as undone. */
    for (struct write_batch *batch = group->head; batch != NULL; batch = batch->next) {
        if (batch->is_undone) continue;
        batch->is_undone = true;
        batch->older = newest;
        newest = batch;
        __atomic_fetch_add(&group->wal_node->n_undone, 1, __ATOMIC_RELAXED);
    }
    if (newest == NULL) return 0;
    pthread_mutex_unlock(&group->lock);
    int rc = undo_from(group, newest);

    stall_lock(&group->lock);
    return rc;
}

void group_free_batches(struct group *group)
{
    while (group->head != NULL) {
        request_free_all(group->head->requests.first);
        group_drop_batch(group);
    }
    request_free_all(group->ready.first);
    free_list(group->spares);
    free_list(group->garbage);
}
