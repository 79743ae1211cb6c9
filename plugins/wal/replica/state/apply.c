/* This file applies log entries to the store, either from requests for which a client waits or from
 * encoded payloads. */
#include <stdio.h>
#include <string.h>

#include "core/base/buffer_poison.h"
#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/command/fetch.h"
#include "core/store/element_expiry.h"
#include "core/store/types.h"
#include "plugins/acl/permissions.h"
#include "plugins/wal/execute_timer.h"
#include "plugins/wal/replica/state/apply.h"
#include "plugins/wal/transaction_log.h"

#define DISCARD_MAX 4096 /* Size limit of a reply that no client will read. */
/* Size limit of a kept reply. It is about the largest message that one node can send to another. */
#define KEEP_MAX (1u << 30)

/* kept_reply_max() lowers KEEP_MAX to the size that replies_add() would keep. */
static size_t kept_reply_max(void)
{
    uint64_t most = pending_reply_limit() / 3;

    return most != 0 && most < KEEP_MAX ? most : KEEP_MAX;
}

/* ---- LOOM.ONCE ------------------------------------------------------------------------------- */

static void dedup_reply(struct reply *reply, uint8_t proto, struct slice stored)
{
    reply_begin(reply, proto, reply->limit);
    if (stored.at == NULL)
        reply_error(reply, "DUPLICATE the command was already executed with this token, but its "
                           "reply was too long to keep");
    else if (slice_equal(stored, slice_of("$-1\r\n", 5))) reply_null(reply);
    else reply_raw(reply, stored.at, stored.bytes);
}

/* dedup_keep() stores the reply under the token. The reply is in RESP2, so that every member stores
 * the same bytes. */
static void dedup_keep(struct request_dedup *dedup, struct slice idempotency_key,
                       const struct reply *reply, struct executor *x)
{
    char stored[DEDUP_REPLY_MAX];
    size_t bytes = reply_waiting(reply);
    bool fits = bytes > 0 && bytes <= sizeof stored && reply->failed == REPLY_NO_FAILURE;

    if (fits) reply_flatten(reply, 0, stored, bytes);
    /* Other members store the full reply, so this node would diverge. */
    if (reply->failed == REPLY_NOMEM) x->n_nomem++;
    dedup_add(dedup, idempotency_key, fits ? slice_of(stored, bytes) : slice_of(NULL, 0));
}

/* apply_deduplicated() applies a LOOM.ONCE call that was validated before it was proposed. It runs
 * the wrapped command only if the token is new, and otherwise returns the stored reply. */
static void apply_deduplicated(struct request_dedup *dedup, struct call *call,
                               struct store_key *key)
{
    struct slice idempotency_key = call->argv[1], stored;
    uint8_t proto = call->session->proto;
    size_t limit = call->reply->limit;
    struct call inner;
    char why[200];

    if (dedup_inner(call, &inner, why, sizeof why) != NULL) {
        reply_error(call->reply, "%s", why);
        return;
    }
    if (dedup_find(dedup, idempotency_key, call->now_ms, &stored)) {
        dedup_reply(call->reply, proto, stored);
        return;
    }
    if (dedup_reserve(dedup) != 0) {
        call->executor->n_nomem++;
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    call->session->proto = 2;
    reply_begin(call->reply, 2, limit != 0 && limit < DISCARD_MAX ? DISCARD_MAX : limit);
    execute_apply(call->executor, &inner, key);
    dedup_keep(dedup, idempotency_key, call->reply, call->executor);
    call->session->proto = proto;
    if (proto == 3 && reply_waiting(call->reply) == 5 &&
        memcmp(call->reply->at + call->reply->start, "$-1\r\n", 5) == 0)
        dedup_reply(call->reply, proto, slice_of("$-1\r\n", 5));
}

/* ---- uploaded values ------------------------------------------------------------------------- */

/* stage_succeeded() returns true if rc, the result of a stage function, is 0. Otherwise it writes
 * the error reply. */
static bool stage_succeeded(struct call *call, int rc)
{
    if (rc == LOOM_E_NOMEM) {
        call->executor->n_nomem++;
        call_failed(call, rc);
    } else if (rc != 0) {
        reply_error(call->reply, "TRYAGAIN %s",
                    rc == LOOM_E_LIMIT ? "too many large values are being written at the same time"
                                       : "the upload of a large value timed out");
    }
    return rc == 0;
}

static void apply_chunk(struct stage *stage, struct slice chunk, struct call *call)
{
    if (stage_succeeded(call, stage_put(stage, chunk, call->now_ms))) reply_ok(call->reply);
}

/* has_values() inserts the staged values of an upload into the call or transaction. An upload id of
 * 0 means that none are needed. On failure it writes the error reply and returns false. The caller
 * calls stage_release() afterwards. */
static bool has_values(struct stage *stage, uint64_t upload, struct call *call,
                       struct transaction *t)
{
    return upload == 0 || stage_succeeded(call, stage_fill(stage, upload, call, t));
}

/* ---- a client's command ---------------------------------------------------------------------- */

static void apply_command(struct request *request, struct request_dedup *dedup, struct call *call)
{
    struct store_key *key = request->hashed ? &request->key : NULL;
    uint64_t start_ns = execute_timer_start(call->executor, request->command);

    if (request->transaction != NULL) transaction_apply(call, request->transaction);
    else if (dedup != NULL && dedup_is_command(request->command))
        apply_deduplicated(dedup, call, key);
    else execute_apply(call->executor, call, key);
    request->took_ns = execute_timer_ns(call->executor, request->command, start_ns);
}

void apply_request(struct submit_queue *queue, struct request *request, struct request_dedup *dedup,
                   uint64_t timestamp_ms)
{
    struct session *session = &queue->session;
    struct stage *stage = &group_of_partition(queue->replica, request->first_partition)->stage;
    struct call call = {.command = request->command,
                        .executor = queue->executor,
                        .store = queue->replica->store,
                        .session = session,
                        .reply = &queue->reply,
                        .argc = request->argc,
                        .argv = request->argv,
                        .blobs = request->blobs,
                        .now_ms = timestamp_ms,
                        .first_partition = request->first_partition,
                        .n_partitions = request->n_partitions,
                        .wait_id = request->client_wait_id,
                        .applying = request->logged,
                        .detached = true};
    const struct store_writer outer = store_writer;

    store_writer = (struct store_writer){request->client, request->node, .answers = true};
    session->db = request->db;
    session->proto = request->proto;
    session->no_touch = request->no_touch;
    session->permissions = request->permissions;
    pending_reply_begin(&queue->reply, request->proto);
    if (request->chunk_bytes != 0) apply_chunk(stage, request_chunk(request), &call);
    else if (has_values(stage, request->upload, &call, request->transaction))
        apply_command(request, dedup, &call);
    if (request->upload != 0) stage_release(stage);
    session->permissions = NULL;
    request_keep_reply(request, &queue->reply);
    store_writer = outer;
}

/* ---- evicted and expired keys ---------------------------------------------------------------- */

/* expire_elements() removes some expired elements from the key's object, if every member that
 * supports these epochs can do so. It returns 0 or LOOM_E_NOMEM. */
static int expire_elements(const struct store_key *key, const struct epochs *epochs)
{
    loom_entry *e = partition_find(key, STORE_PEEK);
    const struct loom_type *type = e != NULL ? value_type(e) : NULL;

    if (type == NULL || (LOOM_HAS(type, expiry_epoch) &&
                         epochs->of[command_api_set_of_type(type)] < type->expiry_epoch))
        return 0;
    return element_expiry_step(key, e);
}

/* has_deadline() returns true if the key has a TTL, or an object with an end time. */
static bool has_deadline(const struct store_key *key)
{
    const loom_entry *e = partition_find(key, STORE_PEEK);

    return e != NULL && entry_deadline_ms(e) != 0;
}

/* apply_key() applies an EVICT or EXPIRE record, with the epochs of the executor. */
static void apply_key(struct executor *x, const struct record *record, uint64_t timestamp_ms)
{
    bool has_elements = x->epochs->of[EPOCH_OWN_SET] + 1 >= RECORD_VERSION_ELEMENTS;
    struct store_key key;

    store_key_make(x->store, record->key, record->db, &key);
    partition_apply(key.partition, timestamp_ms);
    if (record->if_expiring && (has_elements || !has_deadline(&key))) logged_evict_expiring(&key);
    else if (record->kind == RECORD_EVICT) logged_evict(&key);
    else if (!logged_expire(&key) && has_elements && expire_elements(&key, x->epochs) != 0)
        x->n_nomem++;
    partition_unlock(key.partition);
}

void apply_keys(struct executor *x, const struct record_buffer *keys, uint64_t timestamp_ms)
{
    const struct epochs *outer = x->epochs;
    struct record_reader reader = {0};
    struct record record;
    struct epochs epochs;
    int rc = record_read_begin(&reader, slice_of(keys->at, keys->bytes), NULL);

    if (rc == 0) rc = record_read_epochs(&reader, &epochs, NULL);
    x->epochs = &epochs;
    while (rc == 0 && record_read(&reader, &record, NULL) == 1) apply_key(x, &record, timestamp_ms);
    x->epochs = outer;
    record_reader_free(&reader);
}

/* ---- recovery -------------------------------------------------------------------------------- */

struct applier {
    struct store *store;
    struct executor executor;
    struct session session;
    struct reply reply;
    struct record_reader reader;
    struct epochs epochs;         /* Epochs of the entry being applied. */
    struct epochs *active_epochs; /* The node's active epochs, or NULL until a group is set. */
    uint32_t first_partition, n_partitions;
    struct request_dedup *dedup;
    struct replies *replies;
    struct stage *stage, own_stage; /* stage points to own_stage until a group is set. */
    uint64_t upload; /* Id of the upload that supplies the next command's values, or 0. */
};

struct applier *applier_open(struct store *store, struct error *error)
{
    struct applier *a = mem_zalloc(MEM_OTHER, sizeof *a);

    if (a == NULL) {
        error_set(error, LOOM_E_NOMEM, "cannot prepare to apply log entries: out of memory");
        return NULL;
    }
    a->store = store;
    a->stage = &a->own_stage;
    session_init(&a->session, 0);
    a->session.authenticated = true;
    if (executor_open(&a->executor, store, error) != 0) {
        mem_free(MEM_OTHER, a);
        return NULL;
    }
    a->executor.epochs = &a->epochs;
    return a;
}

void applier_close(struct applier *a)
{
    if (a == NULL) return;
    stage_clear(&a->own_stage);
    record_reader_free(&a->reader);
    executor_close(&a->executor);
    reply_free(&a->reply);
    mem_free(MEM_OTHER, a);
}

void applier_set_group(struct applier *a, struct group *group, bool group_only)
{
    a->first_partition = group_only ? group->first_partition : 0;
    a->n_partitions = group_only ? group->n_partitions : 0;
    a->dedup = &group->dedup;
    a->replies = &group->replies;
    a->active_epochs = &group->replica->epochs;
    a->stage = &group->stage;
}

static int unknown_command(const struct record *record, struct error *error)
{
    struct slice name = record->argv[0];

    return error_set(error, LOOM_E_CORRUPT,
                     "invalid log entry: unknown or invalid command '%.*s'. It may have been "
                     "written by a newer LoomCache release",
                     (int)(name.bytes < 64 ? name.bytes : 64), name.at);
}

/* check_memory() fails if a command ran out of memory. A write that was acknowledged to a client
 * must never be skipped. */
static int check_memory(const struct applier *a, struct error *error)
{
    if (a->executor.n_nomem == 0) return 0;
    return error_set(error, LOOM_E_NOMEM, "out of memory while applying a log entry");
}

/* run_deduplicated() applies a LOOM.ONCE record. It validates the wrapped command, because bytes
 * from the log have not passed the checks on client input. */
static int run_deduplicated(struct applier *a, const struct record *record, struct call *call,
                            struct error *error)
{
    struct call inner;
    char why[200];

    if (a->dedup == NULL || dedup_inner(call, &inner, why, sizeof why) != NULL)
        return unknown_command(record, error);
    apply_deduplicated(a->dedup, call, NULL);
    return check_memory(a, error);
}

static struct call call_of(struct applier *a, const struct record *record)
{
    return (struct call){.executor = &a->executor,
                         .store = a->store,
                         .session = &a->session,
                         .reply = &a->reply,
                         .argc = record->argc,
                         .argv = record->argv,
                         .now_ms = a->reader.timestamp_ms,
                         .first_partition = a->first_partition,
                         .n_partitions = a->n_partitions,
                         .wait_id = record->wait_id,
                         .applying = true,
                         .detached = true};
}

/* decode_exec() decodes a transaction. A transaction with a sequence number is logged with its
 * reads, so that its complete reply can be kept. */
static int decode_exec(struct applier *a, const struct record *record, struct call *call,
                       struct transaction **ret, struct error *error)
{
    if (record->numbered.session_id == 0)
        return transaction_decode(&a->reader, record, call, ret, error);
    int rc = transaction_decode_whole(&a->reader, record, call, ret, error);

    return rc == LOOM_E_UNSUPPORTED ? LOOM_E_CORRUPT : rc;
}

/* may_be_logged() returns true if the record is a command that may appear in the log. The executor
 * has not validated bytes that come from the log. */
static bool may_be_logged(const struct record *record, const struct command *command)
{
    return command != NULL && record->db < STORE_DBS &&
           (command_logged(command, record->argc) ||
            (record->numbered.session_id != 0 && apply_takes_read(command)));
}

static int run_record(struct applier *a, const struct record *record, struct error *error)
{
    struct call call = call_of(a, record);
    struct transaction *t;
    int rc;

    a->session.proto = record->numbered.proto3 ? 3 : 2;
    reply_begin(&a->reply, a->session.proto,
                record->numbered.session_id != 0 ? kept_reply_max() : DISCARD_MAX);
    a->executor.n_nomem = 0;
    a->executor.quota.max_bytes = a->reader.quota_bytes;
    a->session.one_db = a->n_partitions > 0 && a->reader.version < RECORD_VERSION_DBS;
    if (record->kind == RECORD_CHUNK) {
        apply_chunk(a->stage, record->chunk, &call);
        return check_memory(a, error);
    }
    if (record->kind == RECORD_EXEC) {
        rc = decode_exec(a, record, &call, &t, error);
        if (rc != 0) return rc;
        if (has_values(a->stage, a->upload, &call, t)) transaction_apply(&call, t);
        transaction_destroy(t);
        return check_memory(a, error);
    }
    call.command = command_resolve(record->argc, record->argv);
    if (!may_be_logged(record, call.command)) return unknown_command(record, error);
    call.applying = call.command->flags & COMMAND_LOGGED;
    a->session.db = record->db;
    if (!has_values(a->stage, a->upload, &call, NULL)) return check_memory(a, error);
    if (dedup_is_command(call.command)) return run_deduplicated(a, record, &call, error);
    execute_apply(&a->executor, &call, NULL);
    return call.applying ? check_memory(a, error) : 0;
}

static int parse_permissions(const struct record *record, struct permissions **ret,
                             struct error *error)
{
    int rc = record->permissions.bytes != 0 ? permissions_parse(record->permissions, ret) : 0;

    if (rc == LOOM_E_NOMEM)
        return error_set(error, rc, "cannot load the ACL permissions of a script: out of memory");
    return rc == 0
               ? 0
               : error_set(error, LOOM_E_CORRUPT, "invalid log entry: malformed ACL permissions");
}

static int run_with_permissions(struct applier *a, const struct record *record, struct error *error)
{
    int rc = parse_permissions(record, &a->session.permissions, error);

    if (rc == 0) rc = run_record(a, record, error);
    permissions_drop(a->session.permissions);
    a->session.permissions = NULL;
    if (rc == 0 && record->numbered.session_id != 0 && a->replies != NULL)
        replies_add(a->replies, &record->numbered, &a->reply);
    return rc;
}

static int check_removal(const struct record *record, struct error *error)
{
    if (record->db < STORE_DBS && record->key.bytes <= STORE_KEY_MAX) return 0;
    return error_set(
        error, LOOM_E_CORRUPT,
        "invalid log entry: key length or database out of range (%zu bytes, database %u)",
        record->key.bytes, record->db);
}

static int run_removal(struct applier *a, const struct record *record, struct error *error)
{
    int rc = check_removal(record, error);

    if (rc != 0) return rc;
    a->executor.n_nomem = 0;
    apply_key(&a->executor, record, a->reader.timestamp_ms);
    return check_memory(a, error);
}

/* begin_entry() starts to read an entry and raises the node's epochs to the entry's epochs. If this
 * node becomes leader later, it must not propose with older epochs than it has applied. */
static int begin_entry(struct applier *a, struct slice payload, struct error *error)
{
    int rc = record_read_begin(&a->reader, payload, error);

    if (rc == 0) rc = record_read_epochs(&a->reader, &a->epochs, error);
    if (rc != 0) return rc;
    for (uint32_t i = EPOCH_OWN_SET + 1; a->active_epochs != NULL && epoch_set_at(i) != NULL; i++)
        epochs_raise(a->active_epochs, i, a->epochs.of[i]);
    stage_expire(a->stage, a->reader.timestamp_ms);
    return 0;
}

int applier_run(struct applier *a, struct slice payload, uint64_t *ret_timestamp_ms,
                uint64_t *ret_n, struct error *error)
{
    struct record record;
    struct slice borrowed = buffer_borrow(payload);
    uint64_t n = 0;
    int rc = begin_entry(a, borrowed, error);

    a->upload = 0;
    a->executor.quota.spent_bytes = 0;
    store_writer.replays = true;
    while (rc == 0 && (rc = record_read(&a->reader, &record, error)) == 1) {
        rc = 0;
        if (record.kind == RECORD_UPLOAD) {
            a->upload = record.upload;
            continue;
        }
        n++;
        if (record.kind == RECORD_EVICT || record.kind == RECORD_EXPIRE) {
            rc = run_removal(a, &record, error);
        } else if (record.kind != RECORD_PART) {
            rc = run_with_permissions(a, &record, error);
        }
        if (a->upload != 0) stage_release(a->stage);
        a->upload = 0;
    }
    store_writer.replays = false;
    /* This releases the last reply, which may reference a large value. */
    reply_begin(&a->reply, 2, 0);
    buffer_return(borrowed, payload);
    if (rc != 0) return rc;
    *ret_timestamp_ms = a->reader.timestamp_ms;
    *ret_n += n;
    return 0;
}

/* ---- validating and describing entries ------------------------------------------------------- */

static int check_record(struct applier *a, const struct record *record, struct error *error)
{
    struct call call = call_of(a, record), inner;
    struct transaction *t;
    struct permissions *permissions = NULL;
    char why[200];
    int rc = parse_permissions(record, &permissions, error);

    permissions_drop(permissions);
    if (rc != 0) return rc;
    switch (record->kind) {
    case RECORD_EVICT:
    case RECORD_EXPIRE: return check_removal(record, error);
    /* Every member refuses an invalid chunk in the same way, so it needs no check here. */
    case RECORD_CHUNK:
    case RECORD_UPLOAD:
    case RECORD_PART: return 0;
    case RECORD_EXEC:
        rc = decode_exec(a, record, &call, &t, error);
        if (rc == 0) transaction_destroy(t);
        return rc;
    case RECORD_COMMAND: break;
    }
    call.command = command_resolve(record->argc, record->argv);
    if (!may_be_logged(record, call.command) ||
        (dedup_is_command(call.command) && dedup_inner(&call, &inner, why, sizeof why) != NULL))
        return unknown_command(record, error);
    fetch_ahead(a->store, call.command, record->argc, record->argv, record->db, call.now_ms);
    return 0;
}

int applier_check(struct applier *a, struct slice payload, struct error *error)
{
    struct record record;
    struct epochs epochs;
    int rc = record_read_begin(&a->reader, payload, error);

    if (rc == 0) rc = record_read_epochs(&a->reader, &epochs, error);
    while (rc == 0 && (rc = record_read(&a->reader, &record, error)) == 1)
        rc = check_record(a, &record, error);
    return rc;
}

/* describe_record() returns a name for the record and stores its key or first argument in
 * *ret_key. */
static const char *describe_record(const struct record *record, struct slice *ret_key)
{
    *ret_key = slice_of("", 0);
    if (record->kind == RECORD_EVICT || record->kind == RECORD_EXPIRE) {
        *ret_key = record->key;
        return record->kind == RECORD_EVICT ? "eviction of" : "expiry of";
    }
    if (record->kind == RECORD_CHUNK || record->kind == RECORD_UPLOAD) return "a large value";
    if (record->kind != RECORD_COMMAND) return "a transaction";
    if (record->argc > 1) *ret_key = record->argv[1];
    return command_find(record->argv[0])->name;
}

void applier_describe(struct applier *a, struct slice payload, char *ret, size_t capacity)
{
    const char *names[8];
    size_t n_names = 0, n_more = 0, bytes = 0;
    struct record record;
    struct error error;

    ret[0] = '\0';
    if (record_read_begin(&a->reader, payload, &error) != 0) return;
    while (bytes < capacity && record_read(&a->reader, &record, &error) == 1 &&
           check_record(a, &record, &error) == 0) {
        struct slice key;
        const char *name = describe_record(&record, &key);
        bool skip = n_names == sizeof names / sizeof names[0];

        for (size_t i = 0; i < n_names; i++) skip |= names[i] == name;
        n_more += skip;
        if (skip) continue;
        names[n_names++] = name;
        bytes += (size_t)snprintf(ret + bytes, capacity - bytes, "%s%s%s%.*s",
                                  bytes > 0 ? ", " : "", name, key.bytes > 0 ? " " : "",
                                  (int)(key.bytes < 48 ? key.bytes : 48), key.at);
    }
    if (n_more > 0 && bytes < capacity)
        snprintf(ret + bytes, capacity - bytes, " and %zu more", n_more);
}
