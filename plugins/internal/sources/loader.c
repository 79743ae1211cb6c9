/* This file loads keys. One step claims a batch of keys, calls load() and caches the results. */
#include <stdlib.h>

#include "core/base/log.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/worker.h"

/* Clients wait this much longer than the timeout, so that they get the plugin's own error. */
#define OVERRUN_MS 1000u
/* A row that has arrived within this time answers a GET at once, while it is still being cached. A
 * slower one may have been invalidated long ago, which only the attempt to cache it shows. */
#define QUICK_LOAD_NS 25000000u
#define RENEW_EVERY_MS 250u

/* ---- the circuit breaker, with sources.lock held --------------------------------------------- */

/* An open breaker limits the loads to a quarter of the threads, and fails the others at once. It
 * never stops all loads, because the failures may have been those of a few rows. */
static bool breaker_admits(const struct source *source)
{
    return source->n_unanswered < SOURCE_BREAKER_FAILURES ||
           source->n_loading < (source->settings.n_threads + 3) / 4;
}

/* A plugin may reject an id without a query, which shows nothing about the database. */
static void breaker_record(struct worker_thread *worker)
{
    struct source *source = worker->source;
    const char *error = NULL;
    bool has_answer = false;

    ITEMS_EACH (item, worker) {
        if (item->result > ITEM_REJECTED) error = item->error;
        has_answer |= item->result > ITEM_CALLED && item->result <= ITEM_ROW_BUSY &&
                      item->result != ITEM_REJECTED;
    }
    if (has_answer || error != NULL) worker_note_failure(&source->load_failure, error);
    if (error != NULL) LOG_WARN("source", "load failed: source %s: %s", source->name, error);
    if (has_answer && source->n_unanswered >= SOURCE_BREAKER_FAILURES)
        LOG_INFO("source", "circuit breaker closed: source %s loads again", source->name);
    if (has_answer) source->n_unanswered = 0;
    else if (error != NULL && ++source->n_unanswered == SOURCE_BREAKER_FAILURES)
        LOG_WARN("source", "circuit breaker opened: source %s loads with fewer threads: %s",
                 source->name, error);
}

/* ---- claiming -------------------------------------------------------------------------------- */

/* take_loads() waits for jobs. A batch is as slow as its slowest row, so the loads of different
 * clients share one only if no other thread is free. */
static void take_loads(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t now_ms = clock_boot_ms();
    struct work_item *item;

    pthread_mutex_lock(&sources.lock);
    if (now_ms >= source->claimed_due_ms) TAILQ_CONCAT(&source->queued, &source->claimed, link);
    if (TAILQ_EMPTY(&source->queued))
        worker_idle(worker, &source->idle_loaders,
                    TAILQ_EMPTY(&source->claimed) ? WORKER_IDLE_MS
                                                  : source->claimed_due_ms - now_ms);
    for (struct job *job; (job = TAILQ_FIRST(&source->queued)) != NULL;) {
        if (worker->n_items > 0 && job->client != worker->items[0]->job->client &&
            !LIST_EMPTY(&source->idle_loaders))
            break;
        if (worker->n_items * source->row_bytes > WORKER_BATCH_BYTES ||
            worker->n_items >= worker_batch_max(worker, false) ||
            (item = worker_add_item(worker, job->key)) == NULL)
            break;
        TAILQ_REMOVE(&source->queued, job, link);
        job->claimed_ns = clock_monotonic_ns();
        item->job = job;
    }
    /* Another thread must take over the remaining jobs, and the timer of the claimed ones. */
    if (worker->n_items > 0 && !(TAILQ_EMPTY(&source->queued) && TAILQ_EMPTY(&source->claimed)))
        workers_wake_one(&source->idle_loaders);
    pthread_mutex_unlock(&sources.lock);
}

/* poll_later() repeats a claim that has met the claim of another node. */
static void poll_later(struct job *job, uint64_t now_ms)
{
    struct source *source = job->source;
    uint64_t due_ms = now_ms + worker_poll_ms(now_ms - job->since_ms);

    if (TAILQ_EMPTY(&source->claimed) || due_ms < source->claimed_due_ms) {
        source->claimed_due_ms = due_ms;
        workers_wake_one(&source->idle_loaders);
    }
    TAILQ_INSERT_TAIL(&source->claimed, job, link);
}

static void end_unclaimed(struct work_item *item, bool is_late, uint64_t now_ms)
{
    bool is_busy = item_replied(item, "busy ");

    if (item_replied(item, "ready")) {
        job_finish(item->job, JOB_DONE, "");
    } else if (item_replied(item, "stale ")) {
        job_finish(item->job, JOB_STALE, item->reply.data + strlen("stale "));
    } else if (!is_late && (is_busy || slice_begins(item->reply, "TRYAGAIN ") ||
                            slice_begins(item->reply, "UNCERTAIN "))) {
        poll_later(item->job, now_ms);
    } else {
        item_fail(item, ITEM_SKIPPED, "%s%s", is_busy ? "timed out waiting for" : "",
                  item->reply.data + (is_busy ? strlen("busy") : 0));
        job_finish(item->job, JOB_FAILED, item->error);
    }
    item->job = NULL;
}

/* claim_keys() also caches the keys that have a pending write, which is newer than the row. */
static void claim_keys(struct worker_thread *worker)
{
    ITEMS_EACH (item, worker)
        item_set_command(item, item->job->client != 0 ? "claim" : "refresh", sources.seed, 0,
                         slice_of_text(worker->layout->id));
    worker_execute(worker, worker->layout->db);
    ITEMS_EACH (item, worker)
        if (item_replied(item, "pending")) item_set_command(item, "restore", 0, 0, slice_of("", 0));
    worker_execute(worker, worker->layout->db);
}

/* select_claimed() selects the rows to load, and lets go of the jobs that need no load here. It
 * returns true if it has counted a call. */
static bool select_claimed(struct worker_thread *worker)
{
    struct source *source = worker->source;
    const struct key_pattern *pattern = &worker->layout->pattern;
    uint64_t now_ms = clock_boot_ms();
    bool has_ended = false, is_loading = false;

    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker) {
        bool is_late = now_ms > item->job->since_ms + job_load_limit_ms(source);

        if (!item_replied(item, "granted ")) {
            has_ended |= is_late || !item_replied(item, "busy ");
            end_unclaimed(item, is_late, now_ms);
            continue;
        }
        item->token = strtoull(item->reply.data + strlen("granted "), NULL, 10);
        if (!pattern_matches(pattern, item->key)) {
            item->result = ITEM_DEFERRED;
        } else if (is_late) {
            item_fail(item, ITEM_REJECTED, "timed out waiting for a free thread");
        } else if (!breaker_admits(source)) {
            item_fail(item, ITEM_REJECTED, "the circuit breaker is open: %s",
                      source->load_failure.error);
        } else {
            item->job->until_ms = now_ms + source->settings.timeout_ms + OVERRUN_MS;
            SOURCE_COUNT(source, refreshes, item->job->client == 0);
            item_set_row(item, slice_of(item->key.data + pattern->prefix.len,
                                        item->key.len - pattern->prefix.len - pattern->suffix.len));
            is_loading = true;
        }
    }
    source->n_loading += is_loading;
    pthread_mutex_unlock(&sources.lock);
    if (has_ended) requests_wake(sources.server);
    return is_loading;
}

/* ---- caching the results --------------------------------------------------------------------- */

static void set_result_command(struct work_item *item)
{
    struct source *source = item->worker->source;

    if (item->result == ITEM_FOUND) {
        SOURCE_COUNT(source, loaded_rows, 1);
        item_set_command(item, item->worker->layout->type == SOURCE_HASH ? "hash" : "string",
                         item->token, item->ttl_ms, slice_of(item->value, item->value_bytes));
    } else if (item->result == ITEM_ABSENT) {
        SOURCE_COUNT(source, absent_rows, 1);
        item_set_command(item, "absent", item->token, 0, slice_of("", 0));
    } else if (item->result == ITEM_DEFERRED) {
        item_set_command(item, "release", item->token, 0, slice_of("", 0));
    } else {
        SOURCE_COUNT(source, load_errors, 1);
        item_set_command(item, "fail", item->token, 0, slice_of_text(item->error));
    }
}

/* pass_row() moves the row to its job if a GET waits for it, and returns true in that case. */
static bool pass_row(struct work_item *item)
{
    if (!item->job->wants_row || item->worker->layout->type != SOURCE_STRING ||
        (item->result != ITEM_FOUND && item->result != ITEM_ABSENT))
        return false;
    if (item->value == NULL) return true;
    item->job->value = item->value;
    item->job->value_bytes = item->value_bytes;
    item->value = NULL;
    return true;
}

/* load_again() gives a row for which its batch had no time to the next free thread. */
static void load_again(struct job *job)
{
    job_restart_clock(job);
    TAILQ_INSERT_TAIL(&job->source->queued, job, link);
    workers_wake_one(&job->source->idle_loaders);
}

static void end_claimed(struct work_item *item)
{
    struct job *job = item->job;
    bool is_cached = item_replied(item, "ready");

    item->is_ended = true;
    if (item->is_cut_off && job->n_refs > 1) {
        load_again(job);
        return;
    }
    job->wants_row = pass_row(item);
    job->offers_row |= job->wants_row && (is_cached || item->reply_type == '-');
    if (item_has_failed(item))
        job_finish(job, item_replied(item, "stale ") ? JOB_STALE : JOB_FAILED, item->error);
    else if (item->result == ITEM_DEFERRED || is_cached) job_finish(job, JOB_DONE, "");
    else job_finish(job, JOB_UNCACHED, item->reply_type == '-' ? item->reply.data : "");
}

static void cache_results(struct worker_thread *worker)
{
    uint64_t now_ns = clock_monotonic_ns();
    bool has_results = false, has_offered = false;

    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker) {
        if (!item_is_due(item)) continue;
        has_results = true;
        set_result_command(item);
        item->job->until_ms += job_load_limit_ms(worker->source);
        if (now_ns - item->job->claimed_ns < QUICK_LOAD_NS && pass_row(item))
            has_offered = item->job->offers_row = true;
    }
    pthread_mutex_unlock(&sources.lock);
    if (has_offered) requests_wake(sources.server);
    if (!has_results) return;
    worker_execute(worker, worker->layout->db);
    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker)
        if (item_is_due(item)) end_claimed(item);
    pthread_mutex_unlock(&sources.lock);
    requests_wake(sources.server);
}

/* renew_queued() lets clients wait while the database keeps answering. Only the client whose own
 * loads are succeeding may wait without a limit. */
static void renew_queued(struct worker_thread *worker, uint64_t client)
{
    uint64_t now_ms = clock_boot_ms(), limit_ms = source_queue_limit_ms(worker->source);
    struct job *job;

    if (worker->n_answered == 0 || now_ms < worker->due_ms) return;
    worker->due_ms = now_ms + RENEW_EVERY_MS;
    TAILQ_FOREACH(job, &worker->source->queued, link)
    if ((client != 0 && job->client == client) ||
        ((job->client != 0 || job->n_refs > 1) && now_ms < job->created_ms + limit_ms))
        job_restart_clock(job);
}

static void call_load(struct worker_thread *worker, uint64_t client)
{
    struct source *source = worker->source;
    uint64_t start_ns = clock_monotonic_ns();
    uint32_t n_found = 0;

    worker_call(worker, false, cache_results);
    SOURCE_COUNT(source, load_calls, 1);
    SOURCE_COUNT(source, load_ns, clock_monotonic_ns() - start_ns);
    ITEMS_EACH (item, worker) n_found += item->result == ITEM_FOUND;
    pthread_mutex_lock(&sources.lock);
    ASSERT(source->n_loading > 0);
    source->n_loading--;
    if (n_found != 0) source->row_bytes = worker->found_bytes / n_found;
    breaker_record(worker);
    renew_queued(worker, client);
    pthread_mutex_unlock(&sources.lock);
}

void loader_step(struct worker_thread *worker)
{
    take_loads(worker);
    if (worker->n_items == 0) return;
    const uint64_t client = worker->items[worker->n_items - 1]->job->client;

    worker->layout = source_layout(worker->source);
    claim_keys(worker);
    if (select_claimed(worker)) call_load(worker, client);
    cache_results(worker);
}
