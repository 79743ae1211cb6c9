/* This file turns the requests of one group into an entry that respects the memory limit. The
 * sequencer then assigns the entry's position in the log.
 *
 *   queue:  head -> ... -> committed -> ... -> durable -> ... -> proposed (tail)
 *
 * Applied entries have been removed from the queue. */
#include "plugins/wal/replica/group/group.h"

#include "core/base/pack.h"
#include "plugins/wal/replica/group/admission.h"

/* ---- the limit ------------------------------------------------------------------------------- */

void group_refuse(struct submit_queue *queue, struct request *request, int rc)
{
    request_fail(queue, request,
                 rc == LOOM_E_NOSPACE ? REQUEST_OVER_LIMIT
                                      : "OOM cannot append this write to the WAL: out of memory");
}

/* upload_abort() builds a chunk that makes every member drop the values staged for a request. No
 * client waits for this chunk. The function returns NULL if nothing is staged or memory is
 * exhausted. In the latter case the staged values expire later. */
static struct request *upload_abort(struct submit_queue *queue, const struct request *request)
{
    char head[STAGE_HEADS_BYTES] = {0};
    struct pack p = pack_into(head, sizeof head);
    struct request *chunk;

    if (request->upload == 0) return NULL;
    pack_u64(&p, request->upload);
    pack_u64(&p, 0);
    pack_u64(&p, UINT64_MAX); /* An offset that leaves a gap aborts the upload. */
    chunk = request_new_chunk(queue, slice_of(head, sizeof head));
    if (chunk == NULL) return NULL;
    request_in_group(chunk, group_of_partition(queue->replica, request->first_partition));
    submit_queue_count(queue, chunk);
    return chunk;
}

/* reserve_all() reserves memory for each request and adds the request to the entry. The eviction
 * records come first in the payload. A request that does not fit is refused. */
static void reserve_all(struct submit_queue *queue, struct group *group, struct entry *entry,
                        struct request *requests, uint64_t now_ms)
{
    struct request **last = &entry->requests;

    while (requests != NULL) {
        struct request *request = request_pop(&requests);
        struct admission admission;

        if (admission_measure(queue, request, now_ms, &admission) != 0 ||
            admission_reserve(&admission, group, entry, &entry->reservation) != 0) {
            struct request *refused = request;

            request = upload_abort(queue, refused);
            group_refuse(queue, refused, LOOM_E_NOSPACE);
            if (request == NULL) continue;
        }
        *last = request;
        last = &request->next;
    }
}

/* ---- proposing ------------------------------------------------------------------------------- */

/* may_build() returns true if a write among the requests needs a memory quota (build_quota.h). A
 * command with a single key does not, because it has no source keys from which to build a large
 * value. */
static bool may_build(const struct request *requests)
{
    while (requests != NULL && (!requests->logged || requests->hashed)) requests = requests->next;
    return requests != NULL;
}

static bool encode_requests(struct group *group, struct entry *entry)
{
    struct replica *r = group->replica;
    struct record_buffer *b = &group->buffer;
    bool any = false;

    if (may_build(entry->requests)) entry->quota_bytes = quota_to_propose(r->store, &entry->epochs);
    record_quota(b, entry->quota_bytes);
    for (const struct request *t = entry->requests; t != NULL; t = t->next) {
        if (!t->logged && !request_is_numbered(t)) continue;
        const struct kept_session *kept = replies_of(&group->replies, t->session_id);

        any = true;
        request_encode(t, true, kept != NULL ? kept->forgotten : 0, b);
        entry->n_swaps += t->swaps;
    }
    if (entry->n_swaps > 0)
        __atomic_fetch_add(&r->swaps_in_flight, entry->n_swaps, __ATOMIC_RELAXED);
    return any;
}

static void refuse_all(struct submit_queue *queue, struct request *requests)
{
    while (requests != NULL) group_refuse(queue, request_pop(&requests), LOOM_E_NOMEM);
}

struct request *group_propose(struct submit_queue *queue, struct group *group,
                              struct request *requests, uint64_t now_ms)
{
    const struct sequencer *sequencer = group->replica->sequencer;
    struct entry *entry = entry_new();

    if (entry == NULL) {
        refuse_all(queue, requests);
        return NULL;
    }
    entry->timestamp_ms = group_timestamp(group, now_ms);
    entry->epochs = epochs_load(&group->replica->epochs);
    record_begin(&group->buffer, entry->timestamp_ms);
    record_epochs(&group->buffer, &entry->epochs);
    reserve_all(queue, group, entry, requests, entry->timestamp_ms);
    bool kept = group_keep_keys(group, entry), any = encode_requests(group, entry);

    if (!kept || group->buffer.failed) {
        refuse_all(queue, group_put_back(group, entry));
    } else if (any || entry->n_keys > 0) {
        int rc = sequencer->append(group, entry);

        if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return group_put_back(group, entry);
        if (rc != 0) refuse_all(queue, group_put_back(group, entry));
    } else if (entry->requests != NULL) {
        sequencer->append_reads(queue, group, entry);
    } else {
        entry_free(entry);
    }
    return NULL;
}

void group_propose_keys(struct group *group, struct entry *entry)
{
    uint64_t timestamp_ms = entry->timestamp_ms;

    if (!group_keep_keys(group, entry) || group->buffer.failed ||
        group->replica->sequencer->append(group, entry) != 0)
        group_put_back(group, entry);
    /* The group's clock advances only for a timestamp that is in the log. */
    else group_timestamp(group, timestamp_ms);
}

/* ---- applying -------------------------------------------------------------------------------- */

void group_advance(struct submit_queue *queue, struct group_set set)
{
    struct replica *r = queue->replica;

    for (uint32_t i = group_set_next(&set, 0); i != REPLICA_GROUPS_MAX;
         i = group_set_next(&set, 0)) {
        struct group *group = &r->groups[i];

        group_set_remove(&set, i);
        if (!__atomic_load_n(&group->waiting, __ATOMIC_ACQUIRE)) continue;
        stall_lock(&group->lock);
        r->sequencer->advance(queue, group, &set);
        pthread_mutex_unlock(&group->lock);
    }
}

void group_advance_and_unlock(struct submit_queue *queue, struct group *group)
{
    struct group_set more = {{0}};

    group->replica->sequencer->advance(queue, group, &more);
    pthread_mutex_unlock(&group->lock);
    if (group_set_next(&more, 0) != REPLICA_GROUPS_MAX) group_advance(queue, more);
}
