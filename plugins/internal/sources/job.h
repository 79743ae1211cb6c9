/* A job is work for one key that clients of this node may wait for. It is either a load, which all
 * clients of that key share, or one client's wait for the outcome of a write-through or for its
 * next attempt.
 *
 * Ownership: a job is reference-counted. An unfinished job holds one reference to itself.
 * Thread: any, with sources.lock held unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_SOURCES_JOB_H
#define PLUGINS_INTERNAL_SOURCES_JOB_H

#include "plugins/internal/sources/sources.h"

#define JOB_LOADS_MAX 16384u /* The limit for the unfinished loads of one source. */

enum job_outcome {
    JOB_UNFINISHED,
    JOB_DONE,
    JOB_STALE, /* The load has failed, but the stale value may be read. */
    /* A write or `error` has kept the row out of the cache. With wants_row, it is in `value`. */
    JOB_UNCACHED,
    JOB_FAILED
};

struct job {
    struct index_node node;
    TAILQ_ENTRY(job) link;
    struct source *source;
    uint32_t n_refs;
    uint32_t n_watchers; /* These references keep the job, but not its value. */
    enum job_outcome outcome;
    bool is_load;
    uint64_t client; /* The client that has started a load, or 0 for a refresh. */
    /* By clock_boot_ms(): the start of the job, and the time at which clients stop waiting. */
    uint64_t since_ms, until_ms;
    uint64_t created_ms; /* Unlike since_ms, this time is never renewed. */
    uint64_t claimed_ns; /* The monotonic time just before the load's claim was sent. */
    uint64_t due_ms;     /* The time of the next poll for an outcome. */
    bool is_delayed;     /* True if the outcome exists, and waits for the fence with this id. */
    uint64_t fence_id;
    /* A GET sets wants_row. The loader sets offers_row once `value` may answer a GET that arrived
     * before claimed_ns, which can be before the job has finished. */
    bool wants_row, offers_row;
    struct loom_slice key;
    char *value; /* A MEM_BUFFER allocation with the row or the outcome. NULL is an absent row. */
    size_t value_bytes;
    char error[SOURCE_ERROR_BYTES];
};

/* job_load_limit_ms() returns the time for which a load may wait before it begins. That is long
 * enough for the claim of a lost node to expire. It needs no lock. */
static inline uint64_t job_load_limit_ms(const struct source *source)
{
    return source->settings.timeout_ms + 2 * (uint64_t)SOURCE_CLAIM_SLACK_MS;
}

/* job_restart_clock() lets a job that is not running wait as long as a new one. */
static inline void job_restart_clock(struct job *job)
{
    job->since_ms = clock_boot_ms();
    job->until_ms = job->since_ms + 2 * job_load_limit_ms(job->source);
}

/* job_join_load() returns a reference to the key's load, which it queues if necessary. It returns
 * NULL if there are too many loads or memory is exhausted. */
struct job *job_join_load(struct source *source, struct loom_slice key, uint64_t client);
/* job_start_background() starts a load for which no client waits yet. It takes the lock itself. */
void job_start_background(struct source *source, struct loom_slice key, uint64_t client);
/* job_confirm() queues a job that fetches the outcome with this name. With an empty name, the job
 * only lasts for pause_ms. It returns a reference, or NULL if memory is exhausted. */
struct job *job_confirm(struct source *source, struct loom_slice name, uint64_t pause_ms);

/* job_finish() ends a job that is in no queue. The caller then calls requests_wake(). */
void job_finish(struct job *job, enum job_outcome outcome, const char *error);
/* job_finish_all() fails the jobs of a queue at shutdown. */
void job_finish_all(struct job_queue *queue);
void job_release(struct job *job);
/* job_unwatch() ends a reference that is counted in n_watchers. */
void job_unwatch(struct job *job);

#endif
