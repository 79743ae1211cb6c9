/* This file encodes, decodes and executes the transactions that go to a group's worker. See
 * transaction_log.h. */
#include "plugins/internal/wal/records/transaction_log.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/command/admit.h"
#include "core/command/prepare.h"
#include "core/command/transaction.h"
#include "core/protocol/reply_reader.h"
#include "core/store/compact.h"
#include "core/store/object.h"
#include "core/store/types.h"
#include "plugins/internal/wal/records/versions.h"

#define FINGERPRINT_ABSENT 0u
/* Commands with one of these flags run on the group's worker. transaction_conclude() runs the
 * others. */
#define RUN_BY_WORKER (COMMAND_READ | COMMAND_WRITE | COMMAND_PUBLISHES | COMMAND_INSPECTS)
/* Commands with one of these flags may touch any key of the transaction's group. */
#define USES_WHOLE_GROUP (COMMAND_SCRIPT | COMMAND_INSPECTS)

/* fingerprint_of() returns a hash of the key's value and expiry time, or FINGERPRINT_ABSENT if the
 * key does not exist. The caller holds the partition's lock. */
static uint64_t fingerprint_of(const struct call *exec, const struct store_key *key)
{
    loom_entry *e = partition_find(key, STORE_PEEK);
    uint64_t fingerprint;

    if (e == NULL) return FINGERPRINT_ABSENT;
    if (entry_type(e) == ENTRY_TYPE_OBJECT) {
        fingerprint = object_fingerprint(object_of(e)) + entry_deadline_ms(e);
    } else if (value_hash(key->partition, e, entry_deadline_ms(e), &fingerprint) != 0) {
        exec->executor->n_nomem++;
        return FINGERPRINT_ABSENT;
    }
    return fingerprint == FINGERPRINT_ABSENT ? 1 : fingerprint;
}

/* ---- from the session ------------------------------------------------------------------------ */

static struct watched_fingerprint fingerprint_of_watch(const struct call *exec,
                                                       const struct watched *w)
{
    uint8_t physical;
    struct watched_fingerprint fingerprint = {watch_key(w->watch, &physical), w->version, w->db,
                                              w->kind != WATCHED_LOCAL};
    struct store_key key;

    if (fingerprint.by_version) return fingerprint;
    fingerprint.db = store_db_logical(exec->store, physical);
    store_key_make(exec->store, fingerprint.key, fingerprint.db, &key);
    fingerprint.fingerprint = fingerprint_of(exec, &key);
    return fingerprint;
}

/* add_fingerprint() appends a watched key to the transaction's array, which must have a free
 * element. It copies the key's name, because the transaction outlives a message. */
static int add_fingerprint(struct transaction *t, struct watched_fingerprint fingerprint)
{
    char *name = scratch_take(&t->scratch, fingerprint.key.len + 1);

    if (name == NULL) return LOOM_E_NOMEM;
    fingerprint.key.data = memcpy(name, fingerprint.key.data, fingerprint.key.len);
    t->fingerprints[t->n_fingerprints++] = fingerprint;
    return 0;
}

/* keep_fingerprints() records the fingerprint or version of every watched key in t. The caller
 * holds the locks of the watched partitions. */
static int keep_fingerprints(const struct call *exec, struct transaction *t)
{
    const struct watched_set *set = &t->watched;

    if (set->n == 0) return 0;
    t->fingerprints = scratch_take(&t->scratch, set->n * sizeof *t->fingerprints);
    if (t->fingerprints == NULL) return LOOM_E_NOMEM;
    for (uint32_t i = 0; i < set->capacity; i++) {
        if (set->slots[i].watch == NULL) continue;
        if (add_fingerprint(t, fingerprint_of_watch(exec, &set->slots[i])) != 0)
            return LOOM_E_NOMEM;
    }
    return 0;
}

/* transaction_partitions() sets *ret to the partitions that the session's transaction reads, writes
 * or watches. In a cluster, transaction_execute() adds the rest of the Raft group if necessary. */
static void transaction_partitions(const struct call *exec, struct partition_set *ret)
{
    const struct transaction *t = exec->session->transaction;

    *ret = t->partitions;
    watched_partitions(&t->watched, ret);
    if (!exec->executor->propose_reads && (t->accesses_all || (t->flags & USES_WHOLE_GROUP)))
        partition_set_all(ret, exec->store);
}

/* The worker writes this reply for a local command. Its address identifies such a command. */
static const char local_placeholder[] = "+OK\r\n";

static bool is_local_command(const struct queued *q)
{
    return q->argv[0].data == local_placeholder;
}

static void defer_local_commands(struct transaction *t, uint8_t db)
{
    for (struct queued *q = t->first; q != NULL; q = q->next) {
        q->db = db;
        if (q->has_reply || (q->command->flags & RUN_BY_WORKER)) continue;
        db = command_db_after(q->command, q->argv, db);
        q->has_reply = true;
        q->argv[0] = slice_of_text(local_placeholder);
    }
}

static struct loom_slice name_of_queued(const struct queued *q)
{
    return slice_of(q->command->name, strcspn(q->command->name, "|"));
}

bool transaction_has_local_commands(const struct transaction *t)
{
    for (const struct queued *q = t->first; q != NULL; q = q->next)
        if (is_local_command(q)) return true;
    return false;
}

/* move_tokens() moves the first token of `from` to `to`, and its elements if is_deep is true. */
static void move_tokens(struct reply *to, struct reply *from, bool is_deep)
{
    for (uint64_t n_left = 1; n_left > 0 && from->start < from->bytes; n_left--) {
        struct loom_slice rest = slice_of(from->at + from->start, from->bytes - from->start);
        const struct reply_token token = reply_read_head(&rest);
        size_t bytes =
            from->bytes - from->start - rest.len + (token.has_body ? (size_t)token.n + 2 : 0);

        if (!reply_token_is_valid(token) || bytes > reply_waiting(from)) return;
        if (is_deep) n_left += token.n_elements;
        reply_move_front(to, from, bytes);
    }
}

void transaction_conclude(const struct call *exec, struct transaction *t, struct reply *executed)
{
    move_tokens(exec->reply, executed, false);
    for (struct queued *q = t->first; q != NULL; q = q->next) {
        size_t before = exec->reply->bytes;
        struct call call = *exec;

        move_tokens(exec->reply, executed, true);
        if (!is_local_command(q)) continue;
        reply_rewind(exec->reply, before);
        q->argv[0] = name_of_queued(q);
        call.command = q->command;
        call.argc = q->argc;
        call.argv = q->argv;
        call.blobs = q->blobs;
        execute_locked(exec->executor, &call);
    }
}

struct transaction *transaction_take(struct call *exec, struct partition_set *ret_set)
{
    struct transaction *t = exec->session->transaction;
    struct partition_set watched = {{0}};
    bool changed;
    int rc = 0;

    transaction_partitions(exec, ret_set);
    watched_partitions(&t->watched, &watched);
    partition_set_lock(&watched, exec->store, exec->now_ms);
    changed = watched_changed(&t->watched, exec->now_ms);
    if (!changed) rc = keep_fingerprints(exec, t);
    partition_set_unlock(&watched, exec->store);
    STORE_RELAXED(exec->session->transaction, NULL);
    if (changed) reply_null_array(exec->reply);
    else if (rc != 0) call_failed(exec, rc);
    if (changed || rc != 0) {
        transaction_destroy(t);
        return NULL;
    }
    defer_local_commands(t, exec->session->db);
    t->in_multi = false;
    t->partitions = *ret_set;
    return t;
}

void transaction_return(struct session *session, struct transaction *t)
{
    for (struct queued *q = t->first; q != NULL; q = q->next) {
        if (!is_local_command(q)) continue;
        q->has_reply = false;
        q->argv[0] = name_of_queued(q);
    }
    t->in_multi = true;
    t->n_fingerprints = 0;
    STORE_RELAXED(session->transaction, t);
}

uint64_t transaction_bytes(const struct transaction *t)
{
    return t->scratch.held_bytes + t->blob_bytes;
}

uint32_t transaction_flags_of(const struct transaction *t) { return t->flags; }

/* ---- encoding and decoding ------------------------------------------------------------------- */

static void encode_watched(const struct transaction *t, struct record_buffer *b)
{
    record_exec(b, t->n_fingerprints);
    for (uint32_t i = 0; i < t->n_fingerprints; i++) {
        const struct watched_fingerprint *w = &t->fingerprints[i];

        record_watched(b, (uint8_t)(w->db | (w->by_version ? RECORD_BY_VERSION : 0)), w->key,
                       w->fingerprint);
    }
}

/* A command that has its reply is encoded as an empty command name followed by its reply. */
void transaction_encode(const struct transaction *t, struct record_buffer *b)
{
    encode_watched(t, b);
    record_commands(b, t->n_commands);
    for (const struct queued *q = t->first; q != NULL; q = q->next)
        if (q->has_reply)
            record_inner(b, q->db, 2, (struct loom_slice[]){slice_of("", 0), q->argv[0]});
        else record_inner(b, q->db, q->argc, q->argv);
}

static int decode_watched(struct record_reader *r, uint32_t n, struct call *exec,
                          struct transaction *t, struct error *error)
{
    if (n == 0) return 0;
    t->fingerprints = scratch_take(&t->scratch, n * sizeof *t->fingerprints);
    if (t->fingerprints == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot decode a transaction: out of memory");
    while (t->n_fingerprints < n) {
        struct watched_fingerprint fingerprint;
        int rc = record_read_watched(r, &fingerprint.db, &fingerprint.key, &fingerprint.fingerprint,
                                     error);
        struct store_key key;

        if (rc != 0) return rc;
        fingerprint.by_version = fingerprint.db & RECORD_BY_VERSION;
        fingerprint.db &= (uint8_t)~RECORD_BY_VERSION;
        if (fingerprint.db >= STORE_DBS || fingerprint.key.len > STORE_KEY_MAX)
            return error_set(error, LOOM_E_CORRUPT,
                             "invalid forwarded transaction: invalid watched key");
        if (add_fingerprint(t, fingerprint) != 0)
            return error_set(error, LOOM_E_NOMEM, "cannot decode a transaction: out of memory");
        store_key_make(exec->store, fingerprint.key, fingerprint.db, &key);
        partition_set_add(&t->partitions, key.partition->index);
    }
    return 0;
}

/* add_executed() queues the stored reply of a command that the worker does not run. */
static int add_executed(struct transaction *t, struct call *call, const struct record *inner,
                        struct error *error)
{
    /* Any command without keys will do as a placeholder, because it is never run. */
    static const struct loom_slice placeholder[] = {{"multi", 5}};

    call->command = command_find(placeholder[0]);
    call->argc = 1;
    call->argv = &inner->argv[1];
    if (inner->argc != 2 || transaction_add(t, call) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot decode a transaction: out of memory");
    t->last->has_reply = true;
    return 0;
}

static int decode_command(struct record_reader *r, struct call *exec, struct transaction *t,
                          struct error *error)
{
    struct record inner;
    int rc = record_read_inner(r, &inner, error);
    struct call call = {.store = exec->store, .session = exec->session, .reply = exec->reply};

    if (rc != 0) return rc;
    if (inner.argv[0].len == 0) return add_executed(t, &call, &inner, error);
    call.argc = inner.argc;
    call.argv = inner.argv;
    call.command = command_resolve(inner.argc, inner.argv);
    if (call.command == NULL || inner.db >= STORE_DBS || !(call.command->flags & RUN_BY_WORKER)) {
        t->aborted = true;
        error_set(error, LOOM_E_CORRUPT,
                  "a transaction contains the unknown or invalid command '%.*s'",
                  (int)(inner.argv[0].len < 64 ? inner.argv[0].len : 64), inner.argv[0].data);
        /* Keep decoding, because commands of other clients follow in the message. */
        return 0;
    }
    exec->session->db = inner.db; /* transaction_add() takes the database from the session. */
    rc = transaction_add(t, &call);
    if (rc == 0) return 0;
    return error_set(error, rc == LOOM_E_NOMEM ? rc : LOOM_E_CORRUPT,
                     "cannot queue a forwarded transaction: %s", error_name(rc));
}

int transaction_decode(struct record_reader *r, const struct record *head, struct call *exec,
                       struct transaction **ret, struct error *error)
{
    struct transaction *t = mem_zalloc(MEM_CONN, sizeof *t);
    uint32_t n;
    int rc;

    if (t == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot decode a transaction: out of memory");
    rc = decode_watched(r, head->n_watched, exec, t, error);
    if (rc == 0) rc = record_read_count(r, &n, error);
    for (uint32_t i = 0; rc == 0 && i < n; i++) rc = decode_command(r, exec, t, error);
    if (rc == 0 && t->aborted) rc = LOOM_E_UNSUPPORTED;
    if (rc != 0) {
        transaction_destroy(t);
        return rc;
    }
    *ret = t;
    return 0;
}

/* ---- executing ------------------------------------------------------------------------------- */

static bool version_is_lost(const struct store *store, const struct watched_fingerprint *w)
{
    const struct versions *versions =
        versions_of(store_partition_of_slot(store, store_slot(store, w->key, w->db))->watch_table);

    return versions == NULL || !versions_unchanged(versions, w->key, w->db, w->fingerprint);
}

static bool transaction_is_doomed(const struct store *store, const struct transaction *t)
{
    for (uint32_t i = 0; i < t->n_fingerprints; i++)
        if (t->fingerprints[i].by_version && version_is_lost(store, &t->fingerprints[i]))
            return true;
    return false;
}

static bool key_changed(const struct call *exec, const struct watched_fingerprint *watched)
{
    struct store_key key;

    store_key_make(exec->store, watched->key, watched->db, &key);
    if (!watched->by_version) return fingerprint_of(exec, &key) != watched->fingerprint;
    /* The lookup removes the key if it has expired, which changes its version. */
    partition_find(&key, STORE_PEEK);
    return version_is_lost(exec->store, watched);
}

static bool changed(const struct call *exec, const struct transaction *t)
{
    for (uint32_t i = 0; i < t->n_fingerprints; i++)
        if (key_changed(exec, &t->fingerprints[i])) return true;
    return false;
}

void transaction_execute(struct call *exec, struct transaction *t)
{
    prepare_transaction(exec->store, t);
    if (!transaction_is_doomed(exec->store, t) && !admit_transaction(exec, t)) return;
    bool uses_all = t->accesses_all || (t->flags & USES_WHOLE_GROUP);

    for (uint32_t i = call_first(exec); uses_all && i < call_end(exec); i++)
        partition_set_add(&t->partitions, i);
    execute_lock(exec, &t->partitions);
    if (changed(exec, t)) reply_null_array(exec->reply);
    else command_wrapper.transaction(exec, t);
    partition_set_unlock(&t->partitions, exec->store);
    store_finish_write(exec->store, exec->now_ms);
}
