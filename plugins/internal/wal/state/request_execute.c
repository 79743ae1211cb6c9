/* This file executes requests, including LOOM.ONCE and the chunks of uploads (see
 * request_execute.h). */
#include "plugins/internal/wal/state/request_execute.h"

#include <string.h>
#include <sys/param.h>

#include "core/base/clock.h"
#include "core/base/mem_limit.h"
#include "core/base/pause_point.h"
#include "core/command/execute.h"
#include "core/command/transaction.h"
#include "core/store/observer.h"
#include "plugins/common/pack.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "plugins/internal/wal/state/delivery.h"

/* ---- LOOM.ONCE ------------------------------------------------------------------------------- */

static void dedup_reply(struct reply *reply, uint8_t proto, struct loom_slice stored)
{
    reply_begin(reply, proto, reply->limit);
    if (stored.data == NULL)
        reply_error(reply, "DUPLICATE the command was already executed with this token, but its "
                           "reply was too long to keep");
    else if (slice_equal(stored, slice_of("$-1\r\n", 5))) reply_null(reply);
    else reply_raw(reply, stored.data, stored.len);
}

static int undo_token(void *dedup, struct loom_slice token)
{
    dedup_remove_newest(dedup, token);
    return 0;
}

/* dedup_keep() stores and logs a token with its reply, which is in RESP2. */
static void dedup_keep(struct request_dedup *dedup, uint16_t slot, struct loom_slice token,
                       const struct reply *reply)
{
    char stored[DEDUP_REPLY_MAX];
    size_t bytes = reply_waiting(reply);

    if (bytes > sizeof stored || reply->failed != REPLY_NO_FAILURE) bytes = 0;
    reply_flatten(reply, 0, stored, bytes);
    dedup_add(dedup, token, slice_of(bytes != 0 ? stored : NULL, bytes));
    effects_on_undo(undo_token, dedup, token);
    effects_add(effects_current,
                &(struct effect_record){EFFECT_TOKEN, 0, slot, token, {stored, bytes}});
}

/* reserve_reply() allocates space for any reply that a token can keep. If that failed after the
 * command had run, the token would have no reply, and a retry would be answered with DUPLICATE. */
static bool reserve_reply(struct reply *reply)
{
    if (reply_reserve(reply, DEDUP_REPLY_MAX) != NULL) return true;
    reply_begin(reply, reply->proto, reply->limit);
    return false;
}

/* may_try_again() returns true if the write was refused, so that its token stays unused. */
static bool may_try_again(const struct reply *reply)
{
    const struct loom_slice text = slice_of(reply->at + reply->start, reply->bytes - reply->start);

    return slice_begins(text, "-OOM ") || slice_begins(text, "-TRYAGAIN ");
}

/* execute_once() runs the command that a LOOM.ONCE wraps only if the token is new, and otherwise
 * returns the stored reply. */
static void execute_once(struct wal_node *w, struct call *call, struct store_key *key)
{
    struct request_dedup *dedup = &group_of_slot(w, key->slot)->dedup;
    struct loom_slice token = call->argv[1], stored;
    uint8_t proto = call->session->proto;
    struct call inner;
    char why[200];

    if (dedup_inner(call, &inner, why, sizeof why) != NULL) {
        reply_error(call->reply, "%s", why);
    } else if (dedup_find(dedup, token, call->now_ms, &stored)) {
        dedup_reply(call->reply, proto, stored);
    } else if (dedup->bytes > headroom_part(4 * wal_node_n_groups(w), MEM_STEP_BYTES, UINT64_MAX)) {
        reply_error(call->reply,
                    "OOM the tokens of LOOM.ONCE do not fit in server.process_memory_max. "
                    "Try again when some have expired");
    } else if (dedup_reserve(dedup) != 0 || !reserve_reply(call->reply)) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        call->session->proto = 2;
        reply_begin(call->reply, 2, call->reply->limit);
        execute_detached(call->executor, &inner, key);
        if (!may_try_again(call->reply)) dedup_keep(dedup, key->slot, token, call->reply);
        call->session->proto = proto;
        if (proto == 3 && reply_waiting(call->reply) == 5 &&
            memcmp(call->reply->at + call->reply->start, "$-1\r\n", 5) == 0)
            dedup_reply(call->reply, proto, slice_of("$-1\r\n", 5));
    }
}

/* ---- uploaded values ------------------------------------------------------------------------- */

/* stage_succeeded() returns true if rc, the result of a stage function, is 0. Otherwise it writes
 * the error reply. */
static bool stage_succeeded(struct call *call, int rc)
{
    if (rc == LOOM_E_NOMEM) call_failed(call, rc);
    else if (rc != 0)
        reply_error(call->reply, "TRYAGAIN %s",
                    rc == LOOM_E_LIMIT ? STAGE_FULL : "the upload of a large value timed out");
    return rc == 0;
}

/* A chunk needs no undo. It has no visible effect, and storing it again changes nothing. */
static void execute_chunk(struct stage *stage, struct loom_slice chunk, struct call *call)
{
    int rc = stage_put(stage, chunk, call->now_ms);

    if (rc == 0 || rc == LOOM_E_INVALID)
        effects_add(effects_current,
                    &(struct effect_record){.kind = EFFECT_UPLOAD_CHUNK, .body = chunk});
    if (stage_succeeded(call, rc)) reply_ok(call->reply);
}

/* ---- attempts of scripts --------------------------------------------------------------------- */

/* No RESP value begins with this byte, so a script cannot forge a marker:
 *
 *   MARKER | u8 need | u16 slot | u64 time | u32 commands | u32 lines */
#define MARKER '@'
#define MARKER_BYTES 20u

static void write_marker(struct reply *reply, const struct script_scope *scope)
{
    char at[MARKER_BYTES];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, MARKER);
    pack_u8(&p, (uint8_t)scope->need);
    pack_u16(&p, scope->slot);
    pack_u64(&p, scope->history.time_us);
    pack_u32(&p, scope->history.n_commands);
    pack_u32(&p, scope->history.n_lines);
    reply_begin(reply, reply->proto, 0);
    reply_raw(reply, at, sizeof at);
}

bool request_read_marker(struct request *request, struct script_scope *ret)
{
    const struct reply reply = request_peek_reply(request);

    if (reply.failed || reply.bytes - reply.start != MARKER_BYTES ||
        reply.at[reply.start] != MARKER)
        return false;
    struct unpack u = unpack_of(slice_of(reply.at + reply.start + 1, MARKER_BYTES - 1));

    ret->need = (enum script_need)unpack_u8(&u);
    ret->slot = unpack_u16(&u) % HASH_SLOTS;
    ret->history.seed = request->script.history.seed;
    ret->history.is_guess = request->script.history.is_guess && ret->need != SCRIPT_NEEDS_SLOT;
    ret->history.time_us = unpack_u64(&u);
    ret->history.n_commands = unpack_u32(&u);
    ret->history.n_lines = unpack_u32(&u);
    return true;
}

static void execute_unhashed(struct request *request, struct call *call)
{
    if (request->transaction != NULL) transaction_execute(call, request->transaction);
    else execute_detached(call->executor, call, NULL);
}

static __attribute__((noinline)) void execute_attempt(struct request *request, struct call *call)
{
    struct script_scope own = {0}, *given = script_scope;

    if (given == NULL) script_scope = &own;
    script_scope->history = request->script.history;
    execute_unhashed(request, call);
    if (script_scope->need != SCRIPT_NEEDS_NOTHING) write_marker(call->reply, script_scope);
    script_scope = given;
}

/* ---- measuring the duration ------------------------------------------------------------------ */

/* The execute timer measures the duration of commands that run as requests.
 *
 * Thread: the thread that owns the executor. */

#define TIMED_EVERY 32u /* One in this many fast commands is timed. */
#define SHORT_NS 20000u /* A slower sample is an outlier and is not used as an estimate. */

/* Call execute_timer_start() before a command runs, and pass its result to execute_timer_ns()
 * afterward, which returns the duration. Only a sample of the fast commands is timed. The others
 * are assigned the duration of the last sample. */
static inline uint64_t execute_timer_start(struct executor *x, const struct request *request)
{
    bool timed = !(request->command->flags & COMMAND_FAST) ||
                 request->argc > EXECUTE_FAST_ARGC_MAX ||
                 LOAD_RELAXED(x->slow_ns) < EXECUTE_TIME_ALL_NS || x->apply_ns == 0 ||
                 ++x->n_untimed % TIMED_EVERY == 0;

    return timed ? clock_monotonic_ns() : 0;
}

static inline uint64_t execute_timer_ns(struct executor *x, const struct command *command,
                                        uint64_t start_ns)
{
    if (start_ns == 0) return x->apply_ns;
    uint64_t ns = clock_monotonic_ns() - start_ns;

    executor_follow_clock(x, start_ns + ns);
    if ((command->flags & COMMAND_FAST) && ns < SHORT_NS) x->apply_ns = ns;
    return ns;
}

/* ---- any request ----------------------------------------------------------------------------- */

/* mismatched_db() returns a database in which the request uses keys although the nodes would put
 * them into different groups, or -1. */
static __attribute__((noinline, cold)) int mismatched_db(const struct store *store,
                                                         const struct request *request)
{
    uint32_t dbs = request->command->first_key != 0 ? 1u << request->db : 0;

    if (request->n_partitions == store_n_partitions(store)) return -1;
    if (request->transaction != NULL)
        for (const struct queued *q = request->transaction->first; q != NULL; q = q->next)
            if (q->command->first_key != 0) dbs |= 1u << q->db;
    dbs &= store_mismatched(store);
    return dbs != 0 ? __builtin_ctz(dbs) : -1;
}

static void execute_command(struct wal_node *w, struct request *request, struct call *call)
{
    struct store_key *key = request->hashed ? &request->key : NULL;
    uint64_t start_ns = execute_timer_start(call->executor, request);

    int db = store_mismatched(w->store) != 0 ? mismatched_db(w->store, request) : -1;
    bool was_refusable = mem_set_refusable(true);

    if (db >= 0) reply_error(call->reply, REQUEST_MISMATCHED, db, db);
    else if (key != NULL && dedup_is_command(request->command)) execute_once(w, call, key);
    else if (key != NULL) execute_detached(call->executor, call, key);
    else if (request->is_attempt) execute_attempt(request, call);
    else execute_unhashed(request, call);
    mem_set_refusable(was_refusable);
    request->took_ns = execute_timer_ns(call->executor, request->command, start_ns);
}

static void execute_uploaded(struct wal_node *w, struct request *request, struct staged *upload,
                             struct call *call)
{
    struct stage *stage = &group_of_partition(w, request->first_partition)->stage;
    struct effects *fx = effects_current;
    int rc = stage_fill(stage, upload, call, request->transaction);

    effects_add(fx, &(struct effect_record){.kind = EFFECT_UPLOAD, .number = request->upload});
    if (rc == 0) rc = staged_name(upload, &fx->named, &fx->n_named);
    if (stage_succeeded(call, rc)) execute_command(w, request, call);
    fx->n_named = 0;
    stage_release(stage);
}

/* call_of_request() makes the queue's session that of the request's client, and returns the call.
 * The caller restores store_writer and clears the session's permissions afterward. */
__attribute__((always_inline)) static inline struct call
call_of_request(struct submit_queue *queue, const struct request *request, uint64_t now_ms)
{
    struct session *session = &queue->session;

    store_writer =
        (struct store_writer){request->client, request->node, .answers = true,
                              .tracks = request->tracks, .is_monitored = request->is_monitored};
    session->db = request->db;
    session->proto = request->proto;
    session->no_touch = request->no_touch;
    session->cluster_client = request->is_fanned_out;
    session->permissions = request->permissions;
    if (request->logged) pending_reply_begin_write(&queue->reply, request->proto);
    else pending_reply_begin(&queue->reply, request->proto);
    return (struct call){.command = request->command,
                         .executor = queue->executor,
                         .store = queue->wal_node->store,
                         .session = session,
                         .reply = &queue->reply,
                         .argc = request->argc,
                         .argv = request->argv,
                         .blobs = request->blobs,
                         .now_ms = now_ms,
                         .first_partition = request->first_partition,
                         .n_partitions = request->n_partitions,
                         .wait_id = request->client_wait_id,
                         .detached = true};
}

void request_execute(struct submit_queue *queue, struct request *request, struct staged *upload,
                     uint64_t now_ms)
{
    struct wal_node *w = queue->wal_node;
    const struct store_writer outer = store_writer;
    /* An earlier request of the same batch may have taken long. */
    struct call call = call_of_request(queue, request, MAX(now_ms, queue->executor->now_ms));

    request->has_written = request->logged;
    if (request->chunk_bytes != 0)
        execute_chunk(&group_of_partition(w, request->first_partition)->stage,
                      request_chunk(request), &call);
    else if (request->upload != 0) execute_uploaded(w, request, upload, &call);
    else execute_command(w, request, &call);
    queue->session.permissions = NULL;
    store_writer = outer;
}

bool request_read_if(struct submit_queue *queue, struct request *request, uint64_t now_ms,
                     struct read_condition *condition)
{
    const struct store *store = queue->wal_node->store;

    if (store_mismatched(store) != 0 && mismatched_db(store, request) >= 0) return false;
    const struct store_writer outer = store_writer;
    struct call call = call_of_request(queue, request, now_ms);
    uint64_t start_ns = execute_timer_start(call.executor, request);
    bool was_refusable = mem_set_refusable(true);

    STORE_RELAXED(queue->reads.running.name, request->command->name);
    STORE_RELAXED(queue->reads.running.executor, queue->executor);
    STORE_RELAXED(queue->reads.group, request->group);
    __atomic_store_n(&queue->reads.n_steps, queue->reads.n_steps + 1, __ATOMIC_RELEASE);
    PAUSE_POINT("pause-local-read");
    bool has_run = execute_read_if(&call, request->hashed ? &request->key : NULL, condition);

    METRIC_ADD(queue->reads.n_steps, 1);
    mem_set_refusable(was_refusable);
    queue->session.permissions = NULL;
    store_writer = outer;
    if (!has_run) return false;
    request->took_ns = execute_timer_ns(call.executor, request->command, start_ns);
    request_keep_reply(request, &queue->reply);
    return true;
}

uint64_t request_hazard(const struct request *request, const struct store_log *log)
{
    struct key_positions positions;
    struct store_key key;
    uint64_t newest = 0;

    if (store_log_is_quiet(log)) return 0;
    if (request->hashed) return hazard_of(&request->key);
    if (request->transaction != NULL || !request_may_keep_read(request->command))
        return LOAD_RELAXED(log->marked);
    command_key_positions(request->command, request->argc, request->argv, &positions);
    for (uint32_t i = 0; i < positions.n; i++) {
        struct loom_slice name = request->argv[key_positions_at(&positions, i)];

        if (name.len > STORE_KEY_MAX) continue;
        store_key_make(request->queue->wal_node->store, name, request->db, &key);
        uint64_t batch = hazard_of(&key);

        if (batch > newest) newest = batch;
    }
    return newest;
}

static bool is_plain_client_read(const struct request *request)
{
    bool must_run_once = request->logged || request->once || request->is_suspect;

    if (must_run_once || request->origin != REQUEST_OF_CLIENT) return false;
    uint32_t flags = request->transaction != NULL ? transaction_flags_of(request->transaction)
                                                  : request->command->flags;

    return !(flags & (COMMAND_SCRIPT | COMMAND_PUBLISHES));
}

struct request *request_take_independent_reads(struct request **first, struct request **ret_last)
{
    struct request_list reads = {NULL, &reads.first};
    bool is_behind[256] = {
        false}; /* True once a client has a request that stays. Clients share slots. */
    bool has_parts = false;

    *ret_last = NULL;
    for (struct request *t; (t = *first) != NULL;) {
        bool must_wait = t->follows && (has_parts || is_behind[t->client % 256]);

        if (is_plain_client_read(t) && !must_wait) {
            request_list_add(&reads, request_pop(first));
            continue;
        }
        is_behind[t->client % 256] = true;
        has_parts |= t->origin != REQUEST_OF_CLIENT;
        *ret_last = t;
        first = &t->next;
    }
    return reads.first;
}
