/* This file removes expired keys, expired elements and eviction victims (see housekeeping.h). */
#include "plugins/internal/wal/write/housekeeping.h"

#include "core/base/stall.h"
#include "core/store/compact.h"
#include "plugins/internal/wal/write/share.h"
#include "plugins/internal/wal/write/worker.h"

#define KEYS_PER_US 2u /* Approximate number of keys that can be removed per microsecond. */
#define TRIM_BUDGET_US 500u
#define BATCH_BYTES_MAX (4u << 20)

bool housekeeping_request(struct submit_queue *queue, struct group *group, uint32_t budget_us)
{
    stall_lock(&group->lock);
    group->housekeeping_us = budget_us + 1;
    worker_run(queue, group);
    pthread_mutex_unlock(&group->lock);
    return LOAD_RELAXED(group->housekeeping_is_behind) || LOAD_RELAXED(group->awaits_memory);
}

void housekeeping_trim(struct submit_queue *queue, struct group *group)
{
    if (wal_node_ready(group->wal_node) && wal_node_disk_fault(group->wal_node) == DISK_FAULT_NONE)
        housekeeping_request(queue, group, TRIM_BUDGET_US);
}

void housekeeping_execute(struct group *group, uint32_t budget_us)
{
    struct write_batch *batch = group->open;
    struct effects *fx = &batch->effects;
    uint32_t each_us = (budget_us + fx->n_partitions - 1) / fx->n_partitions, n = 0;
    bool is_behind = false;

    effects_current = fx;
    /* The first partition rotates, so that none is left out if the batch is always full. */
    for (; n < fx->n_partitions && effects_bytes(fx) < BATCH_BYTES_MAX; n++) {
        uint32_t i = fx->first_partition + group->housekeeping_partition++ % fx->n_partitions;

        store_expire(fx->store, i, batch->start_ms, each_us);
        is_behind |= LOAD_RELAXED(store_partition(fx->store, i)->expire_behind);
    }
    size_t before = fx->redo.bytes;

    if (group->open_share.limited != 0) share_trim(group, 1 + budget_us * KEYS_PER_US);
    store_finish_write(fx->store, batch->start_ms);
    effects_current = NULL;
    STORE_RELAXED(group->housekeeping_is_behind,
                  is_behind || n < fx->n_partitions || fx->redo.bytes != before);
}
