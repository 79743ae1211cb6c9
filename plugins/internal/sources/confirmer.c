/* This file fetches the outcomes of write-throughs for the clients of this node, and times their
 * pauses. Each source has one thread for this. */
#include <stdlib.h>

#include "core/server/conn_requests.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/worker.h"

/* take_confirmations() needs sources.lock. It returns the time until the next job is due. */
static uint64_t take_confirmations(struct worker_thread *worker, bool *ret_has_ended)
{
    struct source *source = worker->source;
    uint64_t now_ms = clock_boot_ms(), wait_ms = WORKER_IDLE_MS;
    struct work_item *item;

    for (struct job *job = TAILQ_FIRST(&source->confirmations), *next; job != NULL; job = next) {
        next = TAILQ_NEXT(job, link);
        if (job->due_ms > now_ms && !source->has_outcomes) {
            if (job->due_ms - now_ms < wait_ms) wait_ms = job->due_ms - now_ms;
        } else if (job->key.len == 0) {
            TAILQ_REMOVE(&source->confirmations, job, link);
            job_finish(job, JOB_DONE, "");
            *ret_has_ended = true;
        } else if ((item = worker_add_item(worker, job->key)) != NULL) {
            TAILQ_REMOVE(&source->confirmations, job, link);
            item->job = job;
            item_set_command(item, "read", job->is_delayed, job->fence_id,
                             slice_of_text(now_ms > job->since_ms + source->settings.timeout_ms
                                               ? source->name
                                               : ""));
        } else {
            wait_ms = 1;
        }
    }
    source->has_outcomes = false;
    return wait_ms;
}

/* end_confirmation() needs sources.lock. sent_ms is the time before the outcome was read. */
static void end_confirmation(struct work_item *item, uint64_t sent_ms)
{
    struct job *job = item->job;
    struct source *source = job->source;

    if (item->reply_type == '$' && item->reply.len > 0) {
        job->value_bytes = item->reply.len;
        job->value = memmove(item->reply_buffer, item->reply.data, item->reply.len);
        item->reply_buffer = NULL;
        job_finish(job, JOB_DONE, "");
    } else if (item_replied(item, "delayed ") && job->n_refs > 1) {
        /* The fence has its own time limit, and the outcome is no longer uncertain. */
        job->is_delayed = true;
        job->fence_id = strtoull(item->reply.data + strlen("delayed "), NULL, 10);
        job->until_ms = clock_boot_ms() + job_load_limit_ms(source);
        job->due_ms = job->fence_id == 0 ? 0 : sent_ms + worker_poll_ms(sent_ms - job->since_ms);
        TAILQ_INSERT_TAIL(&source->confirmations, job, link);
    } else if (item_replied(item, "queued") && job->n_refs > 1 &&
               sent_ms < job->since_ms + source_queue_limit_ms(source)) {
        /* The time behind other writes is no sign that the database has failed. */
        job->until_ms = clock_boot_ms() + job_load_limit_ms(source);
        job->due_ms = clock_boot_ms() + worker_poll_ms(sent_ms - job->since_ms);
        TAILQ_INSERT_TAIL(&source->confirmations, job, link);
    } else if (sent_ms > job->since_ms + source->settings.timeout_ms || job->n_refs == 1) {
        job_finish(job, JOB_FAILED, item->reply_type == '-' ? item->reply.data : "timed out");
    } else {
        job->due_ms = clock_boot_ms() + worker_poll_ms(clock_boot_ms() - job->since_ms);
        TAILQ_INSERT_TAIL(&source->confirmations, job, link);
    }
}

void confirmer_step(struct worker_thread *worker)
{
    bool has_ended = false;

    pthread_mutex_lock(&sources.lock);
    uint64_t sent_ms = clock_boot_ms(), wait_ms = take_confirmations(worker, &has_ended);

    if (has_ended) requests_wake(sources.server);
    if (worker->n_items == 0) worker_wait(&worker->source->has_confirmations, wait_ms);
    pthread_mutex_unlock(&sources.lock);
    if (worker->n_items == 0) return;
    worker_execute(worker, sources.state_db);
    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker) end_confirmation(item, sent_ms);
    pthread_mutex_unlock(&sources.lock);
    requests_wake(sources.server);
}
