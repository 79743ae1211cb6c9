/* This file creates and ends jobs (see job.h). */
#include "plugins/internal/sources/job.h"

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/internal/sources/worker.h"

/* The limit while no memory is free. A load outlasts its clients, so evicting them is no help. */
#define SCARCE_LOADS_MAX 64u

static struct job *job_new(struct source *source, struct loom_slice key)
{
    struct job *job = mem_alloc(MEM_BACKGROUND, sizeof *job + key.len);

    if (job == NULL) return NULL;
    *job = (struct job){.source = source,
                        .n_refs = 2,
                        .key = slice_of(memcpy(job + 1, key.data, key.len), key.len)};
    job_restart_clock(job);
    job->created_ms = job->since_ms;
    return job;
}

struct job *job_join_load(struct source *source, struct loom_slice key, uint64_t client)
{
    uint64_t hash = sources_hash(key);
    struct job *job;

    for (struct index_node *node = index_chain(&source->loads, hash); node; node = node->next) {
        job = (struct job *)node;
        if (!slice_equal(job->key, key)) continue;
        job->n_refs++;
        return job;
    }
    if (source->loads.n >= (mem_is_available(0) ? JOB_LOADS_MAX : SCARCE_LOADS_MAX) ||
        (job = job_new(source, key)) == NULL)
        return NULL;
    job->node.hash = hash;
    if (index_add(&source->loads, &job->node) != 0) {
        mem_free(MEM_BACKGROUND, job);
        return NULL;
    }
    job->is_load = true;
    job->client = client;
    /* The thread that takes the first job wakes another for those that it leaves. */
    if (TAILQ_EMPTY(&source->queued)) workers_wake_one(&source->idle_loaders);
    TAILQ_INSERT_TAIL(&source->queued, job, link);
    return job;
}

/* Background loads leave most of the queue to the loads that clients wait for. */
void job_start_background(struct source *source, struct loom_slice key, uint64_t client)
{
    pthread_mutex_lock(&sources.lock);
    struct job *job =
        source->loads.n < JOB_LOADS_MAX / 4 ? job_join_load(source, key, client) : NULL;

    if (job != NULL) job_release(job);
    pthread_mutex_unlock(&sources.lock);
}

struct job *job_confirm(struct source *source, struct loom_slice name, uint64_t pause_ms)
{
    struct job *job = job_new(source, name);

    if (job == NULL) return NULL;
    job->due_ms = job->since_ms + pause_ms;
    TAILQ_INSERT_TAIL(&source->confirmations, job, link);
    pthread_cond_signal(&source->has_confirmations);
    return job;
}

void job_finish(struct job *job, enum job_outcome outcome, const char *error)
{
    ASSERT(job->outcome == JOB_UNFINISHED && outcome != JOB_UNFINISHED);
    if (job->is_load) index_remove(&job->source->loads, &job->node);
    job->outcome = outcome;
    snprintf(job->error, sizeof job->error, "%s", error);
    job_release(job);
}

void job_finish_all(struct job_queue *queue)
{
    for (struct job *job = TAILQ_FIRST(queue), *next; job != NULL; job = next) {
        next = TAILQ_NEXT(job, link);
        job_finish(job, JOB_FAILED, "");
    }
    TAILQ_INIT(queue);
}

void job_release(struct job *job)
{
    ASSERT(job->n_refs > 0);
    if (--job->n_refs > 0) return;
    ASSERT(job->outcome != JOB_UNFINISHED); /* An unfinished job is still in a queue. */
    mem_free(MEM_BUFFER, job->value);
    if (job->n_watchers == 0) mem_free(MEM_BACKGROUND, job);
}

void job_unwatch(struct job *job)
{
    ASSERT(job->n_watchers > 0);
    if (--job->n_watchers == 0 && job->n_refs == 0) mem_free(MEM_BACKGROUND, job);
}
