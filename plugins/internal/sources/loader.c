/* This file loads keys. One step claims a batch of keys, calls load() and caches the results. */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/worker.h"

#define TOKEN_BYTES 40
/* Clients wait this much longer than the timeout, so that they get the plugin's own error. */
#define OVERRUN_MS 1000u

/* ---- the circuit breaker, with sources.lock held --------------------------------------------- */

/* One key that always fails must not make the others fail. */
static bool breaker_admits(const struct job *job, uint64_t now_ms)
{
    struct source *source = job->source;

    if (source->breaker.n_failures < SOURCE_BREAKER_FAILURES ||
        (source->breaker.only_key != 0 && source->breaker.only_key != job->node.hash))
        return true;
    if (now_ms < source->breaker.probe_ms) return false;
    source->breaker.probe_ms = now_ms + source->settings.timeout_ms;
    return true;
}

/* breaker_record() takes the result of a call. error is NULL if the database has answered. */
static void breaker_record(struct source *source, const char *error)
{
    uint32_t *n = &source->breaker.n_failures;

    if (error == NULL) {
        if (*n >= SOURCE_BREAKER_FAILURES)
            LOG_INFO("source", "circuit breaker closed: source %s loads again", source->name);
        *n = 0;
        return;
    }
    snprintf(source->breaker.error, sizeof source->breaker.error, "%s", error);
    if (++*n == SOURCE_BREAKER_FAILURES)
        LOG_WARN("source", "circuit breaker opened: misses of source %s fail at once: %s",
                 source->name, error);
    if (*n >= SOURCE_BREAKER_FAILURES)
        source->breaker.probe_ms = clock_boot_ms() + worker_pause_ms(*n - SOURCE_BREAKER_FAILURES);
}

/* ---- one step -------------------------------------------------------------------------------- */

/* take_loads() waits for jobs. A batch is as slow as its slowest row, so the loads of different
 * clients share one only if no other thread is free. */
static void take_loads(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t now_ms = clock_boot_ms();
    struct work_item *item;

    pthread_mutex_lock(&sources.lock);
    if (now_ms >= source->claimed_due_ms) TAILQ_CONCAT(&source->queued, &source->claimed, link);
    if (TAILQ_EMPTY(&source->queued)) {
        source->n_idle_loaders++;
        worker_wait(&source->has_loads, TAILQ_EMPTY(&source->claimed)
                                            ? WORKER_IDLE_MS
                                            : source->claimed_due_ms - now_ms);
        source->n_idle_loaders--;
    }
    for (struct job *job; (job = TAILQ_FIRST(&source->queued)) != NULL;) {
        if (worker->n_items > 0 && job->client != worker->items[0]->job->client &&
            source->n_idle_loaders > 0)
            break;
        if (worker->n_items * source->row_bytes > WORKER_BATCH_BYTES ||
            (item = worker_add_item(worker, job->key)) == NULL)
            break;
        TAILQ_REMOVE(&source->queued, job, link);
        job->claimed_ns = clock_monotonic_ns();
        item->job = job;
    }
    /* Another thread must take over the remaining jobs, and the timer of the claimed ones. */
    if (worker->n_items > 0 && !(TAILQ_EMPTY(&source->queued) && TAILQ_EMPTY(&source->claimed)))
        pthread_cond_signal(&source->has_loads);
    pthread_mutex_unlock(&sources.lock);
}

/* poll_later() repeats a claim that has met the claim of another node. */
static void poll_later(struct job *job, uint64_t now_ms)
{
    struct source *source = job->source;
    uint64_t due_ms = now_ms + worker_poll_ms(now_ms - job->since_ms);

    if (TAILQ_EMPTY(&source->claimed) || due_ms < source->claimed_due_ms) {
        source->claimed_due_ms = due_ms;
        pthread_cond_signal(&source->has_loads);
    }
    TAILQ_INSERT_TAIL(&source->claimed, job, link);
}

static void end_unclaimed(const struct work_item *item, bool is_late, uint64_t now_ms)
{
    bool is_busy = item_replied(item, "busy");

    if (item_replied(item, "ready")) job_finish(item->job, JOB_DONE, "");
    else if (item_replied(item, "stale "))
        job_finish(item->job, JOB_STALE, item->reply.data + strlen("stale "));
    else if (!is_late && (is_busy || slice_begins(item->reply, "TRYAGAIN ") ||
                          slice_begins(item->reply, "UNCERTAIN ")))
        poll_later(item->job, now_ms);
    else
        job_finish(item->job, JOB_FAILED,
                   is_busy ? "timed out waiting for the load of another node" : item->reply.data);
}

/* select_claimed() selects the rows to load, and lets go of the jobs that need no load here. */
static void select_claimed(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t now_ms = clock_boot_ms();
    bool is_admitted = false, has_ended = false;

    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker) {
        bool is_late = now_ms > item->job->since_ms + job_load_limit_ms(source);

        if (!item_replied(item, "granted")) {
            end_unclaimed(item, is_late, now_ms);
            has_ended |= is_late || !item_replied(item, "busy");
            item->job = NULL;
        } else if (is_late) {
            item_fail(item, ITEM_INVALID, "timed out waiting for a free thread");
        } else if (!is_admitted && !(is_admitted = breaker_admits(item->job, now_ms))) {
            item_fail(item, ITEM_INVALID, "the circuit breaker is open: %s", source->breaker.error);
        } else {
            item->job->until_ms = now_ms + source->settings.timeout_ms + OVERRUN_MS;
            SOURCE_COUNT(source, refreshes, item->job->client == 0);
            item_set_row(item, item->key, worker->layout->prefix.len);
        }
    }
    pthread_mutex_unlock(&sources.lock);
    if (has_ended) requests_wake(sources.server);
}

static void call_load(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t start_ns = clock_monotonic_ns();
    const char *error = NULL;
    bool has_answer = false;
    uint32_t n_found = 0;

    if (worker_call(worker, source->ops->load) == 0) return;
    SOURCE_COUNT(source, load_calls, 1);
    SOURCE_COUNT(source, load_ns, clock_monotonic_ns() - start_ns);
    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker) {
        if (item->job != NULL) item->job->until_ms += job_load_limit_ms(source);
        if (item->result == ITEM_FAILED) {
            uint64_t hash = sources_hash(item->key), *only_key = &source->breaker.only_key;
            bool is_first = error == NULL && source->breaker.n_failures == 0;

            *only_key = is_first || *only_key == hash ? hash : 0;
            error = item->error;
        }
        n_found += item->result == ITEM_FOUND;
        has_answer |= item->result == ITEM_FOUND || item->result == ITEM_CALLED;
    }
    if (n_found != 0) source->row_bytes = worker->found_bytes / n_found;
    /* A plugin may refuse an invalid id without a query, which shows nothing about the database. */
    if (has_answer || error != NULL) breaker_record(source, has_answer ? NULL : error);
    pthread_mutex_unlock(&sources.lock);
    if (error != NULL) LOG_WARN("source", "load failed: source %s: %s", source->name, error);
}

static void set_result_command(struct work_item *item, const char *token)
{
    struct source *source = item->worker->source;

    if (item->result == ITEM_FOUND) {
        SOURCE_COUNT(source, loaded_rows, 1);
        item_set_command(item, "fill", token, item->ttl_ms,
                         slice_of(item->value, item->value_bytes));
    } else if (item->result == ITEM_CALLED) {
        SOURCE_COUNT(source, absent_rows, 1);
        item_set_command(item, "absent", token, 0, slice_of("", 0));
    } else if (item->result == ITEM_DEFERRED) {
        item_set_command(item, "release", token, 0, slice_of("", 0));
    } else {
        SOURCE_COUNT(source, load_errors, 1);
        item_set_command(item, "fail", token, 0, slice_of_text(item->error));
    }
}

static void end_claimed(struct work_item *item)
{
    struct job *job = item->job;

    if (item->result == ITEM_FAILED || item->result == ITEM_INVALID) {
        job_finish(job, item_replied(item, "stale ") ? JOB_STALE : JOB_FAILED, item->error);
    } else if (item->result == ITEM_DEFERRED || item_replied(item, "ready")) {
        job_finish(job, JOB_DONE, "");
    } else {
        job->value = item->value;
        job->value_bytes = item->value_bytes;
        item->value = NULL;
        job_finish(job, JOB_UNCACHED, item->reply_type == '-' ? item->reply.data : "");
    }
}

void loader_step(struct worker_thread *worker)
{
    static uint64_t n_tokens;
    char token[TOKEN_BYTES];

    take_loads(worker);
    if (worker->n_items == 0) return;
    worker->layout = source_layout(worker->source);
    uint32_t db = worker->layout->db;

    snprintf(token, sizeof token, "%" PRIx64 "-%" PRIx64, sources.seed,
             __atomic_add_fetch(&n_tokens, 1, __ATOMIC_RELAXED));
    ITEMS_EACH (item, worker)
        item_set_command(item, item->job->client != 0 ? "claim" : "refresh", token, 0,
                         slice_of_text(worker->layout->id));
    worker_execute(worker, db);
    select_claimed(worker);
    call_load(worker);
    ITEMS_EACH (item, worker)
        if (item->job != NULL) set_result_command(item, token);
    worker_execute(worker, db);
    /* A fill that the leader has rolled back, for example for lack of memory, keeps its claim. */
    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker) {
        if (item->job == NULL) continue;
        end_claimed(item);
        if (item->reply_type == '-') item_set_command(item, "release", token, 0, slice_of("", 0));
    }
    pthread_mutex_unlock(&sources.lock);
    requests_wake(sources.server);
    worker_execute(worker, db);
}
