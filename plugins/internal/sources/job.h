/* A job is work for one key that clients of this node may wait for. It is either a load, which all
 * clients of that key share, or the confirmation of one client's write-through.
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
    JOB_STALE,    /* The load has failed, but the stale value may be read. */
    JOB_UNCACHED, /* The row was loaded into `value`, but a write or `error` kept it out. */
    JOB_FAILED,
    JOB_REJECTED /* The database has rejected the write. */
};

struct job {
    struct index_node node;
    TAILQ_ENTRY(job) link;
    struct source *source;
    uint32_t n_refs;
    enum job_outcome outcome;
    bool is_load;
    uint64_t client; /* The client that has started a load, or 0 for a refresh. */
    /* By clock_boot_ms(): the start of the job, and the time at which clients stop waiting. */
    uint64_t since_ms, until_ms;
    uint64_t claimed_ns; /* The monotonic time just before the load's claim was sent. */
    uint64_t version;    /* The version that a confirmation waits for, once that is known. */
    struct loom_slice key;
    char *value; /* For JOB_UNCACHED: a MEM_BUFFER allocation, or NULL for an absent row. */
    size_t value_bytes;
    char error[SOURCE_ERROR_BYTES];
};

/* job_load_limit_ms() returns the time for which a load may wait before it begins. That is long
 * enough for the claim of a lost node to expire. It needs no lock. */
static inline uint64_t job_load_limit_ms(const struct source *source)
{
    return source->settings.timeout_ms + 2 * (uint64_t)SOURCE_CLAIM_SLACK_MS;
}

/* job_join_load() returns a reference to the key's load, which it queues if necessary. It returns
 * NULL if there are too many loads or memory is exhausted. */
struct job *job_join_load(struct source *source, struct loom_slice key, uint64_t client);
/* job_start_background() starts a load for which no client waits yet. It takes the lock itself. */
void job_start_background(struct source *source, struct loom_slice key, uint64_t client);
/* job_confirm() queues a confirmation for a write that was submitted at since_ms. `name` is the
 * name of the pending write. It returns a reference, or NULL if memory is exhausted. */
struct job *job_confirm(struct source *source, struct loom_slice name, uint64_t since_ms);

/* job_finish() ends a job that is in no queue. The caller then calls requests_wake(). */
void job_finish(struct job *job, enum job_outcome outcome, const char *error);
/* job_finish_all() fails the jobs of a queue at shutdown. */
void job_finish_all(struct job_queue *queue);
void job_release(struct job *job);

#endif
