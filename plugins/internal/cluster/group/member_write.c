/* This file executes and proposes the write batches of a group's leader (see member.h). */
#include "plugins/internal/cluster/group/member.h"

#include "core/base/clock.h"
#include "core/base/pause_point.h"
#include "core/base/stall.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/wal/write/group.h"
#include "plugins/internal/wal/write/housekeeping.h"
#include "plugins/internal/wal/write/share.h"

/* A payload of more than twice this size is proposed in parts of this size. */
#define PART_BYTES (1u << 20)
#define PART_BYTES_MIN 32u /* The minimum if a test has set a smaller chunk size. */
#define RETRY_MS 5u

bool member_may_read(const struct group *group)
{
    const struct write_batch *oldest = group->head;

    if (oldest != NULL && (oldest->is_abandoned || oldest->is_undone)) return false;
    return member_leads(group) && group->member->handover.id == 0 && !split_is_pending(group);
}

bool member_may_execute(const struct group *group)
{
    return member_may_read(group) && group->applied >= group->member->barrier_index &&
           member_unproposed(group) == NULL && group_has_capacity(group);
}

bool member_is_yielding(const struct group *group)
{
    const struct write_batch *batch = member_unproposed(group);

    return group->member->awaits_tick && batch != NULL && batch->proposed_bytes > 0;
}

static void await_tick(struct group *group)
{
    group->member->awaits_tick = true;
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    cluster_wake(cluster_of(group));
}

bool member_propose_next(struct group *group)
{
    struct write_batch *batch = member_unproposed(group);
    size_t part_bytes = cluster_of(group)->settings.chunk_bytes != 0
                            ? cluster_of(group)->settings.chunk_bytes
                            : PART_BYTES;

    if (batch == NULL || member_is_yielding(group)) return false;
    ASSERT(batch->proposed_bytes <= batch->effects.redo.bytes);
    if (part_bytes < PART_BYTES_MIN) part_bytes = PART_BYTES_MIN;
    const struct effects_buffer *payload = &batch->effects.redo;
    size_t left = payload->bytes - batch->proposed_bytes;
    bool is_last = left <= 2 * part_bytes;
    const struct loom_slice part =
        slice_of(payload->at + batch->proposed_bytes, is_last ? left : part_bytes);

    if (wal_is_behind(group->wal_node->log) ||
        member_submit(group, is_last ? RAFT_COMMAND : RAFT_PART, part) != 0) {
        group->member->sessions.retry_ms = clock_boot_ms() + RETRY_MS;
        return false;
    }
    batch->proposed_bytes += part.len;
    /* If the WAL has failed, group->last_index is still that of an earlier entry. The commit of
     * that entry must not acknowledge this batch. */
    uint64_t index = raft_last_index(group->raft);

    if (batch->first_index == 0) batch->first_index = index;
    if (is_last && index % SHARE_SAMPLE_ENTRIES == 0) share_sample(group, index, batch->term);
    if (is_last) batch->index = index;
    else if (part.len >= PART_BYTES) await_tick(group);
    return true;
}

void member_execute(struct submit_queue *queue, struct group *group, struct request *requests)
{
    uint32_t housekeeping_us = group->housekeeping_us;

    group->housekeeping_us = 0;
    /* A worker that has been busy has an old time, which must not be used for these requests. */
    for (const struct request *t = requests; t != NULL; t = t->next)
        group_timestamp(group, t->arrived_ms);
    if (!group_open_batch(queue, group)) {
        group_refuse_all(queue, requests);
        return;
    }
    struct write_batch *batch = group->open;

    batch->term = raft_term(group->raft);
    pthread_mutex_unlock(&group->lock);
    if (housekeeping_us != 0) housekeeping_execute(group, housekeeping_us - 1);
    requests = write_batch_execute(queue, group, requests);
    write_batch_seal(queue, group);
    if (batch->has_entry) PAUSE_POINT("pause-worker-after-batch");
    stall_lock(&group->lock);
    forward_sessions_put_back(group, requests, false);
    if (batch->awaits_memory) group->member->sessions.retry_ms = clock_boot_ms() + RETRY_MS;
    if (batch->is_abandoned) {
        member_abandon(group, batch);
        forward_sessions_put_back(group, batch->reads.first, true);
        forward_sessions_put_back(group, batch->waiting.first, true);
        cluster_wake(cluster_of(group));
    } else {
        reads_add(queue, group, batch->reads.first, 0);
        reads_add(queue, group, batch->waiting.first, batch->waiting_for);
    }
    group_close_batch(group);
    member_propose_next(group);
}
