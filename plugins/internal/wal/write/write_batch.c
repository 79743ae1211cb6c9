/* This file executes the requests of a write batch and seals it (see group.h). */
#include "plugins/internal/wal/write/group.h"

#include "core/command/unit.h"
#include "core/store/prefetch.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "plugins/internal/wal/state/prefetch.h"
#include "plugins/internal/wal/state/request_execute.h"
#include "plugins/internal/wal/write/share.h"

#define PREFETCH_REQUESTS 32
#define BATCH_BYTES_MAX (4u << 20) /* A batch that uses more memory takes no further request. */
/* A longer reply is not logged. Its client gets an error if the leader is lost before it
 * replies. */
#define KEPT_REPLY_BYTES_MAX (16u << 20)
#define TOO_LARGE REQUEST_ROLLED_BACK "its changes cannot be recorded in one log entry"
#define SMALL_BYTES (16u << 10) /* A reply up to this size is logged even if memory is scarce. */

/* ---- undo ------------------------------------------------------------------------------------ */

void write_batch_lock(const struct write_batch *batch)
{
    const struct effects *fx = &batch->effects;

    for (uint32_t i = 0; i < fx->n_partitions; i++)
        partition_apply(store_partition(fx->store, fx->first_partition + i), batch->start_ms);
}

void write_batch_unlock(const struct write_batch *batch)
{
    const struct effects *fx = &batch->effects;

    for (uint32_t i = 0; i < fx->n_partitions; i++)
        partition_unlock(store_partition(fx->store, fx->first_partition + i));
}

/* roll_back() removes everything after a position from the open batch. If that is impossible, the
 * store holds changes that the log will never have, and the node must stop. The batch then stays
 * failed, so that none of it is logged or acknowledged. */
static void roll_back(struct group *group, const struct effects_position *to)
{
    struct effects *fx = &group->open->effects;
    struct error error;

    write_batch_lock(group->open);
    int rc = group->open->is_broken ? 0 : effects_undo(fx, to);

    /* The locks are still held, so no reader has seen the changes. */
    if (rc != 0) {
        error_set(&error, LOOM_E_NOMEM,
                  "cannot log or roll back a write: out of memory. Restart the node");
        wal_node_broken(group->wal_node, &error);
        group->open->is_broken = true;
    }
    write_batch_unlock(group->open);
    effects_truncate(fx, to);
    fx->has_failed = group->open->is_broken;
}

/* ---- the replies that the log keeps
 * ----------------------------------------------------------- */

static char *note_reply(struct write_batch *batch, const struct record_number *numbered,
                        size_t bytes)
{
    char id[8];

    le_put(id, numbered->session_id, sizeof id);
    if (batch->session_id != numbered->session_id)
        effects_add(&batch->effects, &(struct effect_record){.kind = EFFECT_SESSION,
                                                             .number = numbered->acknowledged,
                                                             .body = {id, sizeof id}});
    batch->session_id = numbered->session_id;
    return effects_add(&batch->effects, &(struct effect_record){.kind = EFFECT_REPLY,
                                                                .number = numbered->number,
                                                                .body = {NULL, bytes}});
}

/* hold_reply() makes a request wait for the batch, and logs its number. The reply is logged only
 * for another node's client. A local client's reply stays in its request. */
static void hold_reply(struct group *group, struct request *request)
{
    struct write_batch *batch = group->open;
    const struct record_number numbered = {request->session_id, request->acknowledged,
                                           .number = request->number};

    request_list_add(&batch->requests, request);
    batch->bytes += request->long_reply != NULL ? request->long_reply->bytes : 0;
    if (!request_is_numbered(request)) return;
    if (request->origin != REQUEST_OF_PEER) {
        batch->local = numbered;
        return;
    }
    const struct reply reply = request_peek_reply(request);
    size_t bytes = reply.failed ? 0 : reply_waiting(&reply);

    if (bytes > SMALL_BYTES && bytes > headroom_part(8, 0, KEPT_REPLY_BYTES_MAX)) bytes = 0;
    char *at = note_reply(batch, &numbered, bytes);

    if (at != NULL) reply_flatten(&reply, 0, at, bytes);
}

/* ---- executing ------------------------------------------------------------------------------- */

static void execute_write(struct submit_queue *queue, struct group *group, struct request *request)
{
    struct write_batch *batch = group->open;
    struct effects *fx = &batch->effects;
    const struct effects_position before = effects_position(fx);
    struct staged *upload =
        request->upload != 0 ? stage_take(&group->stage, request->upload) : NULL;

    if (upload != NULL) upload->next = batch->uploads, batch->uploads = upload;
    effects_current = fx;
    fx->command = &before;
    fx->grown_dbs = 0;
    request_execute(queue, request, upload, batch->start_ms);
    bool fits = group->open_share.limited == 0 ||
                share_enforce(group, fx->added_bytes - before.added_bytes);
    bool has_undo = fx->n_losses == before.n_losses;
    bool is_too_large = fx->has_failed || (has_undo && unit_log_is_full(fx));
    const char *error = is_too_large && fx->lacks_memory ? REQUEST_NO_MEMORY
                        : is_too_large                   ? TOO_LARGE
                        : !fits && has_undo ? call_over_limit_text(fx->store, request->db)
                                            : NULL;

    effects_current = NULL;
    fx->command = NULL;
    if (error == NULL &&
        ((request->logged && queue->reply.failed) || !request_keep_reply(request, &queue->reply)))
        error = REQUEST_NO_MEMORY;
    if (error != NULL) {
        reply_begin(&queue->reply, request->proto, 0);
        reply_error(&queue->reply, "%s", error);
        request_keep_reply(request, &queue->reply);
        fx->lacks_memory = false;
        roll_back(group, &before);
        /* The followers must drop the upload too. */
        if (upload != NULL)
            effects_add(fx, &(struct effect_record){.kind = EFFECT_UPLOAD, .number = upload->id});
    }
    if (!request->hashed && fx->redo.bytes != before.redo) batch->flags |= LOG_ENTRY_SPANS;
    hold_reply(group, request);
}

/* client_batch() returns the slot that holds the newest batch for which a request of this client
 * waits. Clients share slots. All clients of a peer share one, because only some of the forwarded
 * requests name their client. */
static uint64_t *client_batch(struct group *group, const struct request *request)
{
    uint64_t client = request->origin == REQUEST_OF_PEER ? 0 : request->client;

    return &group->client_batches[(client + request->from * 101u) % GROUP_CLIENT_SLOTS];
}

/* A read must also wait for the earlier requests of its client. If they were rolled back and
 * executed again, they would otherwise take effect after it. */
static void execute_read(struct submit_queue *queue, struct group *group, struct request *request)
{
    struct write_batch *batch = group->open;
    uint64_t *of_client = client_batch(group, request);

    request_execute(queue, request, NULL, batch->start_ms);
    request_keep_reply(request, &queue->reply);
    uint64_t awaited = request_hazard(request, &group->log);

    if (awaited != 0) __atomic_fetch_add(&group->wal_node->n_waiting_reads, 1, __ATOMIC_RELAXED);
    if (request_is_numbered(request)) awaited = batch->effects.number;
    if (request->follows && *of_client > awaited && *of_client > LOAD_RELAXED(group->log.resolved))
        awaited = *of_client;
    if (awaited > *of_client) *of_client = awaited;
    if (awaited > batch->waiting_for) batch->waiting_for = awaited;
    if (request_is_numbered(request)) hold_reply(group, request);
    else request_list_add(awaited != 0 ? &batch->waiting : &batch->reads, request);
}

/* is_write() returns true if a request must be recorded. A read-only script may publish data, so it
 * must be held like a write while there are uncommitted changes. */
static bool is_write(const struct group *group, const struct request *request)
{
    if (request->logged) return true;
    uint32_t flags = request->transaction != NULL ? transaction_flags_of(request->transaction)
                                                  : request->command->flags;

    return (flags & (COMMAND_SCRIPT | COMMAND_PUBLISHES)) && !store_log_is_quiet(&group->log);
}

static void prefetch_keys(const struct request *t)
{
    struct prefetch wanted[PREFETCH_REQUESTS];
    size_t n = 0;

    for (uint32_t i = 0; t != NULL && i < PREFETCH_REQUESTS; t = t->next, i++)
        if (t->hashed) prefetch_init(&wanted[n++], &t->key, ACCESS_WRITE);
    if (n > 0) prefetch_lookups(wanted, n);
}

static void show_request(struct worker *worker, const struct request *request)
{
    __atomic_store_n(&worker->origin_node, request_may_be_slow(request) ? request->node : 0,
                     __ATOMIC_RELEASE);
    __atomic_store_n(&worker->origin_number, request_is_numbered(request) ? request->number : 0,
                     __ATOMIC_RELEASE);
    STORE_RELAXED(worker->running.name,
                  request->command != NULL ? request->command->name : "upload");
    __atomic_store_n(&worker->n_steps, worker->n_steps + 1, __ATOMIC_RELEASE);
}

struct request *write_batch_execute(struct submit_queue *queue, struct group *group,
                                    struct request *requests)
{
    struct write_batch *batch = group->open;
    struct effects *fx = &batch->effects;
    uint64_t most_bytes =
        requests != NULL && requests->next != NULL ? group_window_bytes(group) : BATCH_BYTES_MAX;

    if (most_bytes > BATCH_BYTES_MAX) most_bytes = BATCH_BYTES_MAX;
    if (group->stage.first != NULL) stage_expire(&group->stage, batch->start_ms);
    batch->staged_bytes = group->stage.bytes;
    queue->executor->epochs = &batch->epochs;
    STORE_RELAXED(group->worker.running.executor, queue->executor);
    for (uint32_t n = 0; requests != NULL && !fx->has_failed &&
                         effects_bytes(fx) + fx->flushed_bytes + batch->bytes < most_bytes;
         n++) {
        if ((n % PREFETCH_REQUESTS == 0 || write_may_have_to_wait(&group->write_wait, requests)) &&
            write_must_wait(&group->write_wait, fx->store, requests, batch->start_ms)) {
            batch->awaits_memory = true;
            break;
        }
        if (n % PREFETCH_REQUESTS == 0 && store_has_tier(fx->store)) {
            prefetch_requests(fx->store, requests, PREFETCH_REQUESTS, batch->start_ms);
            store_has_waited = true;
        }
        if (n % PREFETCH_REQUESTS == 0 && requests->next != NULL) prefetch_keys(requests);
        struct request *request = request_pop(&requests);

        show_request(&group->worker, request);
        if (is_write(group, request)) {
            execute_write(queue, group, request);
            *client_batch(group, request) = fx->number;
        } else {
            execute_read(queue, group, request);
        }
        METRIC_ADD(group->worker.n_steps, 1);
    }
    queue->executor->epochs = &group->wal_node->epochs;
    return requests;
}

/* ---- sealing --------------------------------------------------------------------------------- */

/* refuse_batch() takes back a batch for which no payload could be built. */
static void refuse_batch(struct submit_queue *queue, struct group *group)
{
    struct write_batch *batch = group->open;

    roll_back(group, &(struct effects_position){0});
    group_refuse_all(queue, batch->requests.first);
    group_refuse_all(queue, batch->waiting.first);
    batch->requests = (struct request_list){NULL, &batch->requests.first};
    batch->waiting = (struct request_list){NULL, &batch->waiting.first};
    batch->has_entry = false;
}

/* take_growth() estimates the memory that a follower allocates for the data of the open batch. A
 * new value exists beside the value that it replaces, and an edited string may have to be copied.
 * An upload counts when it begins, and not when it is consumed. */
static uint64_t take_growth(struct group *group)
{
    struct effects *fx = &group->open->effects;
    uint64_t most = store_max_memory(fx->store), bytes = fx->added_bytes;

    if (fx->retained_bytes > fx->removed_bytes) bytes += fx->retained_bytes - fx->removed_bytes;
    if (bytes < fx->edited_bytes) bytes = fx->edited_bytes;
    if (most != 0 && bytes > most) bytes = most;
    fx->edited_bytes = 0;
    bytes += group->stage.bytes;
    return bytes > group->open->staged_bytes ? bytes - group->open->staged_bytes : 0;
}

void write_batch_seal(struct submit_queue *queue, struct group *group)
{
    struct write_batch *batch = group->open;
    struct effects *fx = &batch->effects;
    bool is_cluster = group->wal_node->cluster != NULL;
    char *at;

    batch->local.acknowledged = LOAD_RELAXED(group->released_number);
    if (batch->local.number != 0 && (at = note_reply(batch, &batch->local, 1)) != NULL)
        *at = REPLIES_AT_ORIGIN;
    /* In a cluster, only a committed entry proves that a reply comes from the current leader. */
    batch->has_entry =
        fx->redo.bytes > batch->head_bytes || (is_cluster && batch->requests.first != NULL);
    if (is_cluster) batch->flags |= log_entry_growth_flags(take_growth(group));
    if (batch->has_entry) log_entry_finish(fx, LOAD_RELAXED(group->log.clock_ms), batch->flags);
    if (fx->has_failed) refuse_batch(queue, group);
}
