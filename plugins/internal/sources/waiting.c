/* This file makes clients wait on their own node. A command that was refused with CALL_RETRY is
 * held until its keys are loaded. The reply of a write-through is held until the database has the
 * write. A waiting client holds no lock and blocks no thread. */
#include "core/base/mem.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/state.h"

/* A command whose keys keep disappearing gets at least this many loads, however long they take. */
#define ROUNDS_MIN 3u

struct awaited_key {
    struct source_key key; /* key.name is valid only until the job exists. */
    struct job *job;
};

/* This is the state of the oldest unanswered command of one client. */
struct client_wait {
    struct index_node node; /* The hash is the client's id. */
    uint64_t command_hash, since_ns;
    uint32_t n_rounds;
    bool is_confirming;
    bool is_watching;                /* True for an EXEC that follows WATCH. */
    struct transaction *transaction; /* A copy of the commands of an EXEC. */
    struct awaited_key *keys;
    uint32_t n_keys, capacity, n_checked;
    bool is_incomplete; /* True if memory ran out while the keys were collected. */
};

static _Thread_local struct index waits;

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

    if (w != NULL || (w = mem_zalloc(MEM_CONN, sizeof *w)) == NULL) return w;
    w->node.hash = call->session->id;
    w->command_hash = hash_command(call);
    w->since_ns = clock_monotonic_ns();
    if (index_add(&waits, &w->node) == 0) return w;
    mem_free(MEM_CONN, w);
    return NULL;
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

static void wait_free(struct client_wait *w)
{
    if (w == NULL) return;
    wait_release_jobs(w);
    if (w->transaction != NULL) transaction_destroy(w->transaction);
    index_remove(&waits, &w->node);
    mem_free(MEM_CONN, w->keys);
    mem_free(MEM_CONN, w);
}

void sources_client_closed(struct server *server, uint64_t client_id)
{
    (void)server;
    wait_free(wait_find(client_id));
}

static void wait_add_key(struct client_wait *w, const struct source_key *key)
{
    if (w->n_keys == w->capacity) {
        void *keys = mem_realloc(MEM_CONN, w->keys, (2 * w->capacity + 1) * sizeof *w->keys);

        w->is_incomplete |= keys == NULL;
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
            if (w->n_checked > 0 && !w->is_confirming) continue;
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

static bool is_executing_multi(const struct call *call)
{
    return session_in_multi(call->session) && slice_is(call->argv[0], "exec");
}

/* seems_missing() looks at this node's copy, which may be behind the leader's or may not exist. */
static bool seems_missing(const struct source_key *declared)
{
    const struct source *source = declared->source;
    struct store_key key;

    if (!(declared->uses & KEY_LOADS)) return false;
    store_key_make(sources.server->store, declared->name, declared->db, &key);
    partition_lock(key.partition, clock_steady_ms(server_clock(sources.server), clock_boot_ms()));
    bool is_missing =
        cached_age(source, &key) >= CACHED_STALE && mark_get(source, &key).kind != MARK_ABSENT;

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

/* must_not_miss() returns true if a later miss would harm a command in a cluster. A load after
 * WATCH aborts the transaction, and one divided among Raft groups would run only in part. */
static bool must_not_miss(const struct call *call, const struct transaction *t)
{
    int n_partitions = 0;

    if (t == NULL) return call->command->flags & COMMAND_WATCHES;
    for (size_t i = 0; i < STORE_PARTITIONS_MAX / 64; i++)
        n_partitions += __builtin_popcountll(t->partitions.bits[i]);
    return !transaction_can_repeat(t) || ((n_partitions > 1 || t->locks_all) &&
                                          LOAD_RELAXED(sources.exec_by_group->value.as.boolean));
}

/* start_loads() queues all loads of a command under one lock, so that they form one batch. */
static void start_loads(const struct call *call, struct client_wait *w, bool has_missed)
{
    const struct transaction *t = is_executing_multi(call) ? call->session->transaction : NULL;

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
    pthread_mutex_unlock(&sources.lock);
}

/* reply_load_error() ends a command that has not run. */
static void reply_load_error(struct call *call, const struct source *source, const char *error)
{
    bool is_exec = is_executing_multi(call);

    if (is_exec) transaction_free(call->session);
    reply_error(call->reply, "%sIOERR source %s cannot load a key: %s",
                is_exec ? "EXECABORT Transaction discarded because of: " : "", source->name, error);
}

/* end_loads() writes a reply if the command must not run again.
 *
 * A row that was claimed after a GET arrived was current at some time during that GET. The GET may
 * thus return it even if it could not be cached. A key that is invalidated more often than it can
 * be loaded would otherwise be unreadable. A client-side cache would keep that value, however. */
static void end_loads(struct call *call, const struct client_wait *w, const struct job *failed)
{
    bool takes_row =
        failed->outcome == JOB_UNCACHED && slice_is(call->argv[0], "get") && !call->session->tracks;

    /* The command after WATCH reports the error. */
    if (failed->outcome == JOB_DONE || (call->command->flags & COMMAND_WATCHES)) return;
    if (takes_row && failed->claimed_ns > w->since_ns &&
        (*failed->error != '\0' || w->n_rounds > 1)) {
        if (failed->value != NULL) reply_bulk(call->reply, failed->value, failed->value_bytes);
        else reply_null(call->reply);
    } else if (failed->outcome != JOB_UNCACHED || (*failed->error != '\0' && !takes_row)) {
        reply_load_error(call, failed->source, failed->error);
    }
}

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

/* retry_command() starts the next round of loads. It returns false after writing a reply. */
static bool retry_command(struct call *call, struct client_wait *w)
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
    start_loads(call, w, true);
    if (w->n_keys == 0) {
        if (is_executing_multi(call)) transaction_free(call->session);
        reply_error(call->reply, CALL_RETRY);
        return false;
    }
    const struct source *source = w->keys->key.source;

    if (w->n_rounds <= ROUNDS_MIN ||
        (clock_monotonic_ns() - w->since_ns) / 1000000 < job_load_limit_ms(source))
        return true;
    reply_load_error(call, source, "keys were evicted or deleted faster than they were loaded");
    return false;
}

/* ---- write-through --------------------------------------------------------------------------- */

static bool writes_through(const struct source_key *key)
{
    return LOAD_RELAXED(key->source->settings.write) == SOURCE_WRITE_THROUGH &&
           ((key->uses & KEY_STORES) ||
            ((key->uses & KEY_DELETES) && LOAD_RELAXED(key->source->settings.deletes_rows)));
}

static void add_if_written(void *w, const struct source_key *key)
{
    if (writes_through(key)) wait_add_key(w, key);
}

static void start_confirmations(const struct call *call, struct client_wait *w, uint64_t since_ms)
{
    struct state_key state;
    struct store_key key;

    w->is_confirming = true;
    source_keys_each(call, w->transaction, add_if_written, w);
    pthread_mutex_lock(&sources.lock);
    for (struct awaited_key *k = w->keys; k < w->keys + w->n_keys; k++) {
        store_key_make(call->store, k->key.name, k->key.db, &key);
        state_key_make(k->key.source, &key, STATE_PENDING, &state);
        k->job = job_confirm(k->key.source, name_of_key(&state.key), since_ms);
    }
    pthread_mutex_unlock(&sources.lock);
}

static enum review_result confirm_writes(struct call *call, struct client_wait *w,
                                         uint64_t since_ms)
{
    struct job failed;

    if (w != NULL && !w->is_confirming) start_confirmations(call, w, since_ms);
    if (w == NULL || w->is_incomplete) {
        reply_error(call->reply, "UNCERTAIN out of memory while waiting for the database");
        return REVIEW_REPLACED;
    }
    if (!wait_poll(call, w, &failed)) return REVIEW_DELAY;
    if (failed.outcome == JOB_DONE) return REVIEW_SEND;
    if (failed.outcome == JOB_REJECTED)
        reply_error(call->reply, "IOERR source %s has rejected the write: %s", failed.source->name,
                    failed.error);
    else
        reply_error(call->reply,
                    "UNCERTAIN source %s has not confirmed the write: %s. The cache has the write, "
                    "and keeps trying to store it",
                    failed.source->name, failed.error);
    return REVIEW_REPLACED;
}

/* ---- hooks ----------------------------------------------------------------------------------- */

static void note_review(void *review, const struct source_key *key)
{
    if (key->uses & KEY_LOADS) *(uint8_t *)review |= REVIEW_MAY_RETRY;
    if (writes_through(key)) *(uint8_t *)review |= REVIEW_MAY_DELAY;
}

static enum review_result sources_reply_reviewed(struct call *call, enum reviewed_reply reply,
                                                 uint64_t since_ms)
{
    struct client_wait *w = wait_find(call->session->id);
    enum review_result result = REVIEW_SEND;
    uint8_t review = w != NULL && w->is_confirming ? REVIEW_MAY_DELAY : 0;

    if (reply == REVIEWED_SUCCESS && review == 0 && !(call->command->flags & COMMAND_READ))
        source_keys_each(call, w != NULL ? w->transaction : NULL, note_review, &review);
    if (reply == REVIEWED_RETRY)
        result = retry_command(call, w = wait_get(call)) ? REVIEW_RETRY : REVIEW_REPLACED;
    else if (review & REVIEW_MAY_DELAY) result = confirm_writes(call, w = wait_get(call), since_ms);
    if (result == REVIEW_SEND || result == REVIEW_REPLACED) wait_free(w);
    return result;
}

static bool is_internal_command(const struct call *call)
{
    const struct command *c =
        call->command->shape == SHAPE_WRAPPER ? command_find(call->argv[2]) : call->command;

    return c != NULL && (c->run == sources_commands[0].run || c->run == sources_commands[1].run);
}

/* admit_command() is for a client's oldest command. It returns false if that waits or has ended. */
static bool admit_command(struct call *call, struct client_wait *w)
{
    size_t before = call->reply->bytes;
    struct job failed;

    if (w->n_keys > 0) {
        if (!wait_poll(call, w, &failed)) return false;
        end_loads(call, w, &failed);
        wait_release_jobs(w);
    }
    if (is_executing_multi(call) && w->transaction == NULL) {
        w->is_watching = session_watched(call->session) > 0;
        if ((w->transaction = transaction_copy(call)) == NULL)
            transaction_mark_aborted(call->session);
    }
    if (call->reply->bytes == before) return true;
    wait_free(w);
    return false;
}

static bool sources_command_arrived(struct call *call, bool again)
{
    struct session *session = call->session;

    (void)again;
    if (sources.n == 0) return true;
    if (is_internal_command(call))
        return session->waiting == SESSION_CLEAR &&
               call_error(call, "this command is internal, and clients cannot call it");
    bool is_exec = is_executing_multi(call);

    if (is_exec ? !session->transaction->aborted : !session_in_multi(session))
        source_keys_each(call, is_exec ? session->transaction : NULL, note_review, &call->review);
    if (session->waiting != SESSION_CLEAR) return true;
    struct client_wait *w = wait_find(session->id);

    /* The earlier command was refused before its reply could be reviewed. */
    if (w != NULL && (call->review == 0 || w->command_hash != hash_command(call))) {
        wait_free(w);
        w = NULL;
    }
    /* EXEC and WATCH load ahead, because the one cannot always run again, and the other would take
     * a later load for a change. */
    if (w == NULL && call->review != 0 && (is_exec || (call->command->flags & COMMAND_WATCHES))) {
        if ((w = wait_get(call)) == NULL) transaction_mark_aborted(session);
        else if (!LOAD_RELAXED(call->executor->loading)) start_loads(call, w, false);
    }
    return w == NULL || admit_command(call, w);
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

    if (w != NULL && !w->is_confirming &&
        (call->session->permissions == NULL || call->review != 0) && call->command != NULL &&
        command_takes(call->command, call->argc))
        source_keys_each(call, NULL, load_ahead, call->session);
}

const struct command_filter sources_filter = {.before = sources_command_arrived,
                                              .held = sources_command_held,
                                              .review = sources_reply_reviewed};
