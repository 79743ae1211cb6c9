/* This file makes clients wait on their own node. A command that was refused with CALL_RETRY is
 * held until its keys are loaded, or free for a write. The reply of a write-through is replaced by
 * its outcome. A waiting client holds no lock and blocks no thread. */
#include "core/base/mem.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/sources/cached.h"
#include "plugins/internal/sources/cmd_source.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/guard.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/worker.h"
#include "plugins/internal/sources/write_queue.h"

/* A command whose keys keep disappearing gets at least this many loads, however long they take. */
#define ROUNDS_MIN 3u
#define BUSY_PAUSE_MAX_MS 10u

struct awaited_key {
    struct source_key key; /* key.name is valid only until the job exists. */
    struct job *job;
};

/* This is the state of the oldest unanswered command of one client. */
struct client_wait {
    struct index_node node; /* The hash is the client's id. */
    /* A load whose row the client has received before it was cached. Other commands than GET wait
     * for it, because they would not find the key. This member outlasts the command. */
    struct job *uncached;
    uint64_t command_hash, since_ns; /* since_ns is 0 if no command is waiting. */
    uint64_t busy_since_ms;
    uint32_t n_rounds;
    bool is_confirming;
    bool is_watching;                /* True for an EXEC that follows WATCH. */
    struct transaction *transaction; /* A copy of the commands of an EXEC. */
    struct queued_writer writer;
    struct awaited_key *keys;
    uint32_t n_keys, capacity, n_checked;
};

static thread_local struct index waits;

/* ---- the state of a client ------------------------------------------------------------------- */

static struct client_wait *wait_find(uint64_t client)
{
    struct index_node *node = index_chain(&waits, client);

    while (node != NULL && node->hash != client) node = node->next;
    return (struct client_wait *)node;
}

static uint64_t hash_command(const struct call *call)
{
    return command_index(call->command) + (call->argc > 1 ? sources_hash(call->argv[1]) : 0);
}

static struct client_wait *wait_get(const struct call *call)
{
    struct client_wait *w = wait_find(call->session->id);

    if (w == NULL) {
        if ((w = mem_zalloc(MEM_CONN, sizeof *w)) == NULL) return NULL;
        w->node.hash = call->session->id;
        if (index_add(&waits, &w->node) != 0) {
            mem_free(MEM_CONN, w);
            return NULL;
        }
    }
    if (w->since_ns != 0) return w;
    w->command_hash = hash_command(call);
    w->since_ns = clock_monotonic_ns();
    return w;
}

static bool wait_is_late(const struct client_wait *w, const struct source *source)
{
    return (clock_monotonic_ns() - w->since_ns) / 1000000 >= job_load_limit_ms(source);
}

static void wait_release_jobs(struct client_wait *w)
{
    if (w->n_keys == 0) return;
    pthread_mutex_lock(&sources.lock);
    for (uint32_t i = 0; i < w->n_keys; i++)
        if (w->keys[i].job != NULL) job_release(w->keys[i].job);
    pthread_mutex_unlock(&sources.lock);
    w->n_keys = w->n_checked = 0;
}

/* wait_end() forgets the client's command. */
static void wait_end(struct client_wait *w)
{
    if (w == NULL) return;
    wait_release_jobs(w);
    write_queue_leave(&w->writer);
    if (w->transaction != NULL) transaction_destroy(w->transaction);
    mem_free(MEM_CONN, w->keys);
    *w = (struct client_wait){w->node, w->uncached, .since_ns = 0};
    if (w->uncached != NULL) return;
    index_remove(&waits, &w->node);
    mem_free(MEM_CONN, w);
}

/* wait_release_uncached() returns false if the load is still running, unless `always` is true. */
static bool wait_release_uncached(struct client_wait *w, bool always)
{
    if (w->uncached == NULL) return true;
    pthread_mutex_lock(&sources.lock);
    if (always || w->uncached->outcome != JOB_UNFINISHED ||
        clock_boot_ms() > w->uncached->until_ms) {
        job_unwatch(w->uncached);
        w->uncached = NULL;
    }
    pthread_mutex_unlock(&sources.lock);
    return w->uncached == NULL;
}

void sources_client_closed(struct server *server, uint64_t client_id)
{
    struct client_wait *w = wait_find(client_id);

    (void)server;
    if (w != NULL) wait_release_uncached(w, true);
    wait_end(w);
}

static void wait_add_key(struct client_wait *w, const struct source_key *key)
{
    if (w->n_keys == w->capacity) {
        void *keys = mem_realloc(MEM_CONN, w->keys, (2 * w->capacity + 1) * sizeof *w->keys);

        if (keys == NULL) return;
        w->keys = keys;
        w->capacity = 2 * w->capacity + 1;
    }
    w->keys[w->n_keys++] = (struct awaited_key){*key, NULL};
}

/* wait_poll() returns false while a job is running. Otherwise *ret_failed is a copy of the first
 * job that has failed for this command, or has the outcome JOB_DONE. */
static bool wait_poll(const struct call *call, struct client_wait *w, struct job *ret_failed)
{
    ret_failed->outcome = JOB_DONE;
    requests_expect_wake(conn_of(call->session)->loop);
    pthread_mutex_lock(&sources.lock);
    for (; w->n_checked < w->n_keys && ret_failed->outcome == JOB_DONE; w->n_checked++) {
        const struct source_key *key = &w->keys[w->n_checked].key;
        const struct job *job = w->keys[w->n_checked].job;

        if (job == NULL) {
            /* A large command loads its remaining keys in the next round. */
            if (w->n_checked > 0) continue;
            *ret_failed = (struct job){
                .source = key->source, .outcome = JOB_FAILED, .error = "the queue is full"};
        } else if (job->outcome == JOB_UNFINISHED) {
            if (clock_boot_ms() <= job->until_ms) break;
            *ret_failed =
                (struct job){.source = key->source, .outcome = JOB_FAILED, .error = "timed out"};
        } else if (job->outcome == JOB_STALE      ? (key->uses & KEY_WRITES) != 0
                   : job->outcome == JOB_UNCACHED ? *job->error != '\0' || w->n_keys == 1
                                                  : job->outcome != JOB_DONE) {
            *ret_failed = *job;
        }
    }
    pthread_mutex_unlock(&sources.lock);
    return ret_failed->outcome != JOB_DONE || w->n_checked == w->n_keys;
}

/* ---- loads ----------------------------------------------------------------------------------- */

/* seems_missing() looks at this node's copy, which may be behind the leader's or may not exist. */
static bool seems_missing(const struct source_key *declared)
{
    const struct source *source = declared->source;
    struct store_key key;

    if (!(declared->uses & KEY_LOADS)) return false;
    store_key_make(sources.server->store, declared->name, declared->db, &key);
    partition_lock(key.partition,
                   clock_steady_ms(server_clock(sources.server), clock_monotonic_ns() / 1000000));
    bool is_missing = cached_age(source, &key, partition_find(&key, STORE_PEEK)) >= CACHED_STALE;

    partition_unlock(key.partition);
    return is_missing;
}

static void add_if_missing(void *w, const struct source_key *key)
{
    if (seems_missing(key)) wait_add_key(w, key);
}

static void add_if_needed(void *w, const struct source_key *key)
{
    if (key->uses & KEY_LOADS) wait_add_key(w, key);
}

/* transaction_can_repeat() returns false if a command such as CONFIG may have run already. It
 * does not run together with the commands that access data. */
static bool transaction_can_repeat(const struct transaction *t)
{
    for (const struct queued *q = t->first; q != NULL; q = q->next)
        if (!(q->command->flags & (COMMAND_ROUTED | COMMAND_PUBLISHES))) return false;
    return true;
}

static bool may_be_divided(const struct transaction *t)
{
    int n_partitions = 0;

    for (size_t i = 0; i < STORE_PARTITIONS_MAX / 64; i++)
        n_partitions += __builtin_popcountll(t->partitions.bits[i]);
    return sources.server->cluster != NULL && (n_partitions > 1 || t->locks_all) &&
           LOAD_RELAXED(sources.exec_by_group->value.as.boolean);
}

/* must_not_miss() returns true if a later miss would harm a command in a cluster. A load after
 * WATCH aborts the transaction, and one divided among Raft groups would run only in part. */
static bool must_not_miss(const struct call *call, const struct transaction *t)
{
    if (t == NULL) return call->command->flags & COMMAND_WATCHES;
    return !transaction_can_repeat(t) || may_be_divided(t);
}

/* A client-side cache would keep a row that the node has never cached. */
static bool takes_row(const struct call *call)
{
    return (call->command->properties & LOOM_CMD_LIKE_GET) && !call->session->tracks;
}

/* start_loads() queues all loads of a command under one lock, so that they form one batch. */
static void start_loads(const struct call *call, struct client_wait *w, bool has_missed)
{
    const struct transaction *t = call_ends_multi(call) ? call->session->transaction : NULL;

    wait_release_jobs(w);
    w->n_rounds++;
    /* This node's copy may still have a key that the leader has removed. */
    bool asks_leader = sources.server->cluster != NULL && must_not_miss(call, t);

    source_keys_each(call, t, asks_leader ? add_if_needed : add_if_missing, w);
    if (w->n_keys == 0 && has_missed) source_keys_each(call, t, add_if_needed, w);
    if (w->n_keys == 0) return;
    requests_expect_wake(conn_of(call->session)->loop);
    pthread_mutex_lock(&sources.lock);
    for (struct awaited_key *k = w->keys; k < w->keys + w->n_keys; k++)
        k->job = job_join_load(k->key.source, k->key.name, call->session->id);
    if (w->keys->job != NULL && takes_row(call)) w->keys->job->wants_row = true;
    pthread_mutex_unlock(&sources.lock);
}

/* abort_prefix() ends the transaction of an EXEC that has not run, and returns the beginning of the
 * error. For any other command it returns "". */
static const char *abort_prefix(struct call *call)
{
    if (!call_ends_multi(call)) return "";
    transaction_free(call->session);
    return "EXECABORT Transaction discarded because of: ";
}

static void reply_load_error(struct call *call, const struct source *source, const char *error)
{
    reply_error(call->reply, "%sIOERR source %s cannot load a key: %s", abort_prefix(call),
                source->name, error);
}

/* reply_with_row() answers a GET from its load, and returns false if it cannot.
 *
 * A row that was claimed after the GET arrived was current at some time during that GET, which may
 * thus return it even if it is not cached. That saves the commit and a second read. A key that is
 * invalidated more often than it can be loaded would otherwise be unreadable, too. */
static bool reply_with_row(struct call *call, struct client_wait *w)
{
    struct job *job = w->keys->job;

    if (job == NULL || !takes_row(call)) return false;
    requests_expect_wake(conn_of(call->session)->loop);
    pthread_mutex_lock(&sources.lock);
    bool has_row =
        job->claimed_ns > w->since_ns &&
        (job->offers_row || (job->outcome == JOB_UNCACHED && job->wants_row && w->n_rounds > 1));

    if (has_row && job->outcome == JOB_UNFINISHED) {
        if (w->uncached != NULL) job_unwatch(w->uncached);
        w->uncached = job;
        job->n_watchers++;
    }
    pthread_mutex_unlock(&sources.lock);
    if (has_row && job->value != NULL) reply_bulk(call->reply, job->value, job->value_bytes);
    else if (has_row) reply_null(call->reply);
    return has_row;
}

/* end_loads() returns false while the loads are running. It writes a reply if the command must not
 * run again. */
static bool end_loads(struct call *call, struct client_wait *w)
{
    struct job failed;

    if (reply_with_row(call, w)) return true;
    if (!wait_poll(call, w, &failed)) return false;
    /* The command after WATCH reports the error. */
    if (failed.outcome == JOB_DONE || (call->command->flags & COMMAND_WATCHES) ||
        reply_with_row(call, w))
        return true;
    if (failed.outcome != JOB_UNCACHED || (*failed.error != '\0' && !takes_row(call)))
        reply_load_error(call, failed.source, failed.error);
    return true;
}

/* ---- running again --------------------------------------------------------------------------- */

static struct transaction *transaction_copy(const struct call *exec)
{
    const struct transaction *from = exec->session->transaction;
    struct transaction *t = mem_zalloc(MEM_CONN, sizeof *t);
    struct call call = *exec;

    if (t == NULL) return NULL;
    t->in_multi = true;
    t->selected = from->selected;
    for (const struct queued *q = from->first; q != NULL; q = q->next) {
        call.command = q->command;
        call.argc = q->argc;
        call.argv = q->argv;
        call.blobs = q->blobs;
        if (transaction_add(t, &call) != 0) {
            transaction_destroy(t);
            return NULL;
        }
        t->last->has_reply = q->has_reply;
    }
    return t;
}

/* start_confirmation() makes the client wait for a job of job_confirm(). */
static void start_confirmation(struct client_wait *w, struct source *source, struct loom_slice name,
                               uint64_t pause_ms)
{
    wait_release_jobs(w);
    wait_add_key(w, &(struct source_key){.source = source});
    if (w->n_keys == 0) return;
    pthread_mutex_lock(&sources.lock);
    w->keys->job = job_confirm(source, name, pause_ms);
    pthread_mutex_unlock(&sources.lock);
}

static void note_writing_source(void *ret, const struct source_key *key)
{
    if ((key->uses & KEY_WRITES) && key->source->env.stores) *(struct source **)ret = key->source;
}

/* pause_command() is for a write whose key has another write in flight. */
static bool pause_command(struct call *call, struct client_wait *w)
{
    struct source *source = NULL;

    source_keys_each(call, call_ends_multi(call) ? call->session->transaction : NULL,
                     note_writing_source, &source);
    if (source == NULL || wait_is_late(w, source)) {
        reply_error(call->reply, "%s" GUARD_BUSY, abort_prefix(call));
        return false;
    }
    if (w->busy_since_ms == 0) w->busy_since_ms = clock_boot_ms();
    uint64_t pause_ms = worker_poll_ms(clock_boot_ms() - w->busy_since_ms);

    start_confirmation(w, source, slice_of("", 0),
                       pause_ms < BUSY_PAUSE_MAX_MS ? pause_ms : BUSY_PAUSE_MAX_MS);
    return true;
}

/* retry_command() starts the next round of waiting. It returns false after writing a reply. */
static bool retry_command(struct call *call, struct client_wait *w, bool is_busy)
{
    if (w != NULL && w->is_watching) {
        reply_null_array(call->reply); /* The client repeats an aborted transaction. */
        return false;
    }
    if (w == NULL || (w->transaction != NULL && !transaction_can_repeat(w->transaction))) {
        reply_error(call->reply, CALL_RETRY);
        return false;
    }
    if (w->transaction != NULL) STORE_RELAXED(call->session->transaction, w->transaction);
    w->transaction = NULL;
    if (is_busy) return pause_command(call, w);
    start_loads(call, w, true);
    if (w->n_keys == 0) {
        if (call_ends_multi(call)) transaction_free(call->session);
        reply_error(call->reply, CALL_RETRY);
        return false;
    }
    const struct source *source = w->keys->key.source;

    if (w->n_rounds <= ROUNDS_MIN || !wait_is_late(w, source)) return true;
    reply_load_error(call, source, "keys were evicted or deleted faster than they were loaded");
    return false;
}

/* ---- the outcome of a write-through ---------------------------------------------------------- */

/* unconfirmed_source() returns the source of a GUARD_UNCONFIRMED error, or NULL for any other. */
static struct source *unconfirmed_source(struct loom_slice error, struct loom_slice *ret_outcome)
{
    if (!slice_take(&error, "UNCERTAIN source ")) return NULL;
    const struct loom_slice name = slice_cut(&error, ' ');

    if (!slice_take(&error, "has not confirmed the write ") ||
        state_kind_of(error) != STATE_OUTCOME)
        return NULL;
    *ret_outcome = error;
    SOURCES_EACH (source)
        if (source->env.stores && slice_equal_text(name, source->name)) return source;
    return NULL;
}

static enum review_result confirm_write(struct call *call, struct client_wait *w,
                                        struct source *source, struct loom_slice name)
{
    struct job failed;

    if (w != NULL && !w->is_confirming) start_confirmation(w, source, name, 1);
    if (w == NULL || w->n_keys == 0) return REVIEW_SEND;
    w->is_confirming = true;
    if (!wait_poll(call, w, &failed)) return REVIEW_DELAY;
    if (failed.outcome != JOB_DONE) {
        reply_error(call->reply,
                    "UNCERTAIN source %s has not confirmed the write: %s. It may still be stored",
                    source->name, failed.error);
        return REVIEW_REPLACED;
    }
    const struct job *job = w->keys->job;
    const struct loom_slice rest = slice_of(job->value + 1, job->value_bytes - 1);

    /* LOOM.ONCE runs its command in RESP2. */
    if (*job->value != OUTCOME_REPLY) reply_error(call->reply, "%.*s", (int)rest.len, rest.data);
    else if (slice_equal_text(rest, "$-1\r\n")) reply_null(call->reply);
    else reply_raw(call->reply, rest.data, rest.len);
    return REVIEW_REPLACED;
}

static enum review_result sources_reply_reviewed(struct call *call, struct loom_slice error)
{
    enum review_result result = REVIEW_SEND;
    struct loom_slice outcome;
    struct source *source = unconfirmed_source(error, &outcome);

    if (source != NULL) result = confirm_write(call, wait_get(call), source, outcome);
    else if ((call->review & REVIEW_MAY_RETRY) && slice_begins(error, CALL_RETRY))
        result = retry_command(call, wait_get(call), slice_begins(error, GUARD_BUSY))
                     ? REVIEW_RETRY
                     : REVIEW_REPLACED;
    if (result == REVIEW_SEND || result == REVIEW_REPLACED) wait_end(wait_find(call->session->id));
    return result;
}

/* ---- arriving commands ----------------------------------------------------------------------- */

/* This is what a command or a transaction does with the declared keys of sources. */
struct declared_uses {
    uint8_t review;
    struct source_key through; /* The first key that it may write through, if `source` is set. */
};

static void note_declared_use(void *arg, const struct source_key *key)
{
    struct declared_uses *all = arg;

    if (key->uses & KEY_LOADS) all->review |= REVIEW_MAY_RETRY;
    if (all->through.source != NULL || !source_writes_through(key->source)) return;
    if ((key->uses & KEY_STORES) ||
        ((key->uses & KEY_DELETES) && LOAD_RELAXED(key->source->settings.deletes_rows))) {
        all->through = *key;
        all->review |= REVIEW_MAY_RETRY | REVIEW_MAY_DELAY;
    }
}

static struct declared_uses find_declared_uses(const struct call *call, const struct transaction *t)
{
    struct declared_uses all = {0};

    if (t != NULL ? t->aborted : session_in_multi(call->session)) return all;
    source_keys_each(call, t, note_declared_use, &all);
    /* A script may also write keys that it has not declared. */
    if ((t != NULL ? t->flags : call->command->flags) & COMMAND_SCRIPT)
        SOURCES_EACH (source)
            if (source_writes_through(source)) all.review |= REVIEW_MAY_DELAY;
    return all;
}

static bool may_be_split(const struct call *call)
{
    const struct command *c = call->command;

    return ((c->properties & LOOM_CMD_SPLITS) || c->split.by == SPLIT_BY_KEYS) &&
           command_keys(c, call->argc, call->argv, NULL, 0) > 1;
}

/* refuse_at_once() is for what the guard cannot see. A cluster divides some commands and
 * transactions among its Raft groups. */
static bool refuse_at_once(struct call *call, const struct transaction *t,
                           const struct declared_uses *uses)
{
    const struct command *c =
        call->command->shape == SHAPE_WRAPPER ? command_find(call->argv[2]) : call->command;
    const struct source *through = uses->through.source;
    bool is_internal = c != NULL && c->run == sources_internal_commands->run;
    bool is_divided = through != NULL && (t != NULL ? may_be_divided(t) : may_be_split(call));

    if (call->session->waiting != SESSION_CLEAR) return is_internal || is_divided;
    if (is_internal) call_error(call, "this command is internal, and clients cannot call it");
    else if (is_divided)
        reply_error(call->reply, "%s" GUARD_ONE_ROW, abort_prefix(call), through->name);
    return is_internal || is_divided;
}

/* is_first_writer() returns false while other clients of this node write the key. It writes an
 * error if that takes too long. */
static bool is_first_writer(struct call *call, struct client_wait *w, const struct source_key *key)
{
    requests_expect_wake(conn_of(call->session)->loop);
    if (write_queue_admits(&w->writer, key->name, key->source->settings.timeout_ms)) return true;
    if (wait_is_late(w, key->source)) reply_error(call->reply, "%s" GUARD_BUSY, abort_prefix(call));
    return false;
}

/* admit_command() is for a client's oldest command. It returns false if that waits or has ended. */
static bool admit_command(struct call *call, struct client_wait *w,
                          const struct source_key *through)
{
    size_t before = call->reply->bytes;
    bool may_run = (through->source == NULL || is_first_writer(call, w, through)) &&
                   (w->n_keys == 0 || end_loads(call, w));

    if (call->reply->bytes != before) {
        wait_end(w);
        return false;
    }
    if (!may_run) return false;
    wait_release_jobs(w);
    if (call_ends_multi(call) && w->transaction == NULL) {
        w->is_watching = session_watched(call->session) > 0;
        if ((w->transaction = transaction_copy(call)) == NULL)
            transaction_mark_aborted(call->session);
    }
    return true;
}

/* awaits_uncached_row() returns true if the command must wait for w->uncached. */
static bool awaits_uncached_row(const struct call *call)
{
    struct client_wait *w = wait_find(call->session->id);

    if (w == NULL || w->uncached == NULL) return false;
    requests_expect_wake(conn_of(call->session)->loop);
    if (!wait_release_uncached(w, false)) return !takes_row(call);
    if (w->since_ns == 0) wait_end(w);
    return false;
}

static bool sources_command_arrived(struct call *call, bool again)
{
    struct session *session = call->session;

    (void)again;
    if (sources.n == 0) return true;
    const struct transaction *t = call_ends_multi(call) ? session->transaction : NULL;
    const struct declared_uses uses = find_declared_uses(call, t);

    call->review |= uses.review;
    if (awaits_uncached_row(call) || refuse_at_once(call, t, &uses)) return false;
    if (session->waiting != SESSION_CLEAR) return uses.through.source == NULL;
    struct client_wait *w = wait_find(session->id);

    /* The earlier command has ended without a review of its reply. */
    if (w != NULL &&
        (w->since_ns == 0 || call->review == 0 || w->command_hash != hash_command(call))) {
        wait_end(w);
        w = NULL;
    }
    /* EXEC and WATCH load ahead, because the one cannot always run again, and the other would take
     * a later load for a change. */
    if (w == NULL && call->review != 0 && (t != NULL || (call->command->flags & COMMAND_WATCHES))) {
        if ((w = wait_get(call)) == NULL) transaction_mark_aborted(session);
        else if (!LOAD_RELAXED(call->executor->loading)) start_loads(call, w, false);
    }
    if (w == NULL && uses.through.source != NULL) w = wait_get(call);
    return w == NULL || admit_command(call, w, &uses.through);
}

static void load_ahead(void *session, const struct source_key *key)
{
    if (seems_missing(key))
        job_start_background(key->source, key->name, ((struct session *)session)->id);
}

/* The misses of a pipeline are loaded together. A held command has been authorized only if it
 * is marked for review. */
static void sources_command_held(const struct call *call)
{
    const struct client_wait *w = wait_find(call->session->id);

    if (w != NULL && w->n_rounds > 0 && !w->is_confirming &&
        (call->session->permissions == NULL || call->review != 0) && call->command != NULL &&
        command_takes(call->command, call->argc))
        source_keys_each(call, NULL, load_ahead, call->session);
}

const struct command_filter sources_filter = {.before = sources_command_arrived,
                                              .held = sources_command_held,
                                              .review = sources_reply_reviewed};
