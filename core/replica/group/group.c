/* group.c - one Raft group: entries proposed, made durable, committed, applied; in that order.
 *
 *   queue:  [applied and gone] head -> ... -> committed -> ... -> durable -> ... -> proposed (tail)
 *
 * Reads that follow a write of their own connection are entries of index 0: they take their place
 * in the queue and nothing else.  A command over several groups has an entry in each; the thread
 * that makes the last of them next in its queue runs it (multi_group.c draws it).
 */

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/command/transaction_log.h"
#include "core/replica/group/admission.h"
#include "core/replica/group/member.h"

/* ---- into the log ---------------------------------------------------------------------------- */

void group_commit(struct group *group, uint64_t index)
{
    struct adapter_update update;
    struct error error;

    if (adapter_persisted(group->adapter, index, clock_boot_ms(), &update, &error) != 0)
        replica_broken(group->replica, &error);
    else group->commit = update.commit;
}

void group_commit_at_once(struct group *group, uint64_t index)
{
    if (METRIC_READ(group->replica->sync) != LOG_SYNC_ALWAYS) group_commit(group, index);
}

int group_submit(struct group *group, struct log_frame *ret)
{
    const struct slice payload = slice_of(group->buffer.at, group->buffer.bytes);
    const struct adapter_entry proposed = {.type = ADAPTER_COMMAND, .payload = payload};
    struct adapter_update update;
    struct error error;
    int rc = adapter_submit(group->adapter, &proposed, 1, clock_boot_ms(), &update, &error);

    if (rc != 0) {
        replica_broken(group->replica, &error);
        return rc;
    }
    *ret = (struct log_frame){.kind = LOG_ENTRY,
                              .type = ADAPTER_COMMAND,
                              .group = group->index,
                              .index = update.entries[0].index,
                              .term = update.entries[0].term,
                              .payload = payload};
    group->last_index = ret->index;
    return 0;
}

/* group_append - the entry into the log, and the queue.  LOOM_E_BUSY, LOOM_E_STATE: not now, or not
 * here; in a cluster only. */
static int group_append(struct group *group, struct entry *entry)
{
    struct replica *r = group->replica;
    struct log_frame frame;

    if (r->cluster != NULL)
        return member_submit(group, slice_of(group->buffer.at, group->buffer.bytes), entry);
    if (group_submit(group, &frame) != 0) return LOOM_E_IO;
    entry->index = frame.index;
    entry->before = log_position(r->log);
    entry->position = log_gather(r->log, &frame, 1);
    if (entry->position == 0) return LOOM_E_IO;
    group_push(group, entry);
    group_commit_at_once(group, entry->index);
    return 0;
}

/* ---- the limit ------------------------------------------------------------------------------- */

void group_refuse(struct submit_queue *queue, struct request *request, int rc)
{
    request_fail(queue, request,
                 rc == LOOM_E_NOSPACE ? REQUEST_OVER_LIMIT
                                      : "OOM no memory to write this change to the log");
}

/* upload_abort - a chunk without an owner that makes every member drop what it has staged for a
 * request.  NULL: there is nothing, or no memory: then it expires. */
static struct request *upload_abort(struct submit_queue *queue, const struct request *request)
{
    char head[STAGE_HEADS_BYTES] = {0};
    struct pack p = pack_into(head, sizeof head);
    struct request *chunk;

    if (request->upload == 0) return NULL;
    pack_u64(&p, request->upload);
    pack_u64(&p, 0);
    pack_u64(&p, UINT64_MAX); /* an offset that leaves a gap ends an upload */
    chunk = request_new_chunk(queue, slice_of(head, sizeof head));
    if (chunk == NULL) return NULL;
    request_in_group(chunk, group_of_partition(queue->replica, request->first_partition));
    submit_queue_count(queue, chunk);
    return chunk;
}

/* reserve_all - victims come first in the payload; requests that find no room leave the list. */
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

/* may_build - a command with one key has nothing to build from (allowance.h). */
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

    if (may_build(entry->requests))
        entry->allowance_bytes = allowance_to_propose(r->store, &entry->epochs);
    record_allowance(b, entry->allowance_bytes);
    for (const struct request *t = entry->requests; t != NULL; t = t->next) {
        if (!t->logged) continue;
        any = true;
        request_encode(t, false, b);
        entry->n_swaps += t->swaps;
    }
    if (entry->n_swaps > 0)
        __atomic_fetch_add(&r->swaps_under_way, entry->n_swaps, __ATOMIC_RELAXED);
    return any;
}

static void refuse_all(struct submit_queue *queue, struct request *requests)
{
    while (requests != NULL) group_refuse(queue, request_pop(&requests), LOOM_E_NOMEM);
}

struct request *group_propose_locked(struct submit_queue *queue, struct group *group,
                                     struct request *requests, uint64_t now_ms)
{
    struct entry *entry = entry_new();

    if (entry == NULL) {
        refuse_all(queue, requests);
        return NULL;
    }
    entry->stamp_ms = group_stamp(group, now_ms);
    entry->epochs = epochs_load(&group->replica->epochs);
    record_begin(&group->buffer, entry->stamp_ms);
    record_epochs(&group->buffer, &entry->epochs);
    reserve_all(queue, group, entry, requests, entry->stamp_ms);
    bool kept = group_keep_keys(group, entry), any = encode_requests(group, entry);

    if (!kept || group->buffer.failed) {
        refuse_all(queue, group_put_back(group, entry));
    } else if (any || entry->n_keys > 0) {
        int rc = group_append(group, entry);

        if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return group_put_back(group, entry);
        if (rc != 0) refuse_all(queue, group_put_back(group, entry));
    } else if (entry->requests != NULL && group->member == NULL) {
        group_push(group, entry);
    } else { /* in a cluster: reads are left where every change was refused */
        if (entry->requests != NULL) reads_add(queue, group, entry->requests, true);
        entry_free(entry);
    }
    return NULL;
}

void group_propose(struct submit_queue *queue, struct group *group, struct request *requests,
                   uint64_t now_ms)
{
    stall_lock(&group->lock);
    requests = group_propose_locked(queue, group, requests, now_ms);
    LOOM_ASSERT(requests == NULL); /* in a cluster they come by route() */
    group_advance_and_unlock(queue, group);
}

void group_propose_keys(struct group *group, struct entry *entry)
{
    uint64_t stamp_ms = entry->stamp_ms;

    if (!group_keep_keys(group, entry) || group->buffer.failed || group_append(group, entry) != 0)
        group_put_back(group, entry);
    else group_stamp(group, stamp_ms); /* only a stamp that is in the log binds this node's clock */
}

/* ---- applying -------------------------------------------------------------------------------- */

/* commit_durable - tell the engine what the disk holds by now. */
static void commit_durable(struct group *group)
{
    uint64_t durable = log_durable_position(group->replica->log), last = 0;

    for (const struct entry *e = group->head; e != NULL; e = e->next) {
        if (e->index == 0 || e->index <= group->commit) continue;
        if (e->position > durable) break;
        last = e->index;
    }
    if (last != 0) group_commit(group, last);
}

/* group_advance_locked - group locked.  more: groups that something here let go on. */
static void group_advance_locked(struct submit_queue *queue, struct group *group,
                                 struct group_set *more)
{
    if (group->member != NULL) {
        member_advance(queue, group);
        return;
    }
    if (group->head == NULL) return;
    if (group->last_index > group->commit) commit_durable(group);
    while (group->head != NULL && group->head->index <= group->commit) {
        struct entry *entry = group->head;

        if (entry->multi_group != NULL) {
            if (!multi_group_apply(queue, entry, more)) return;
        } else {
            group_apply(queue, group, entry);
        }
        if (entry->index != 0) {
            METRIC_SET(group->applied, entry->index);
            group->applied_term = adapter_term(group->adapter);
            METRIC_ADD(group->n_entries, 1);
            __atomic_fetch_add(&group->replica->entries_since_snapshot, 1, __ATOMIC_RELAXED);
        }
        group->head = entry->next;
        entry_free(entry);
        if (group->head == NULL) {
            group->tail = &group->head;
            __atomic_store_n(&group->waiting, 0, __ATOMIC_RELEASE);
        }
    }
}

void group_advance(struct submit_queue *queue, struct group_set set)
{
    struct replica *r = queue->replica;

    for (uint32_t i = group_set_next(&set, 0); i != REPLICA_GROUPS_MAX;
         i = group_set_next(&set, 0)) {
        struct group *group = &r->groups[i];

        group_set_remove(&set, i);
        if (!__atomic_load_n(&group->waiting, __ATOMIC_ACQUIRE)) continue;
        stall_lock(&group->lock);
        group_advance_locked(queue, group, &set);
        pthread_mutex_unlock(&group->lock);
    }
}

/* ---- sets ------------------------------------------------------------------------------------ */

void group_advance_and_unlock(struct submit_queue *queue, struct group *group)
{
    struct group_set more = {{0}};

    group_advance_locked(queue, group, &more);
    pthread_mutex_unlock(&group->lock);
    if (group_set_next(&more, 0) != REPLICA_GROUPS_MAX) group_advance(queue, more);
}
