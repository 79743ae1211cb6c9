/* This header declares the state of one running JSON command, which bounds its time and memory.
 *
 * All work is counted in steps. A step is about the time to skip one byte of a document. A command
 * may use DOC_BASE_STEPS, and DOC_INPUT_STEPS for each byte of its arguments and documents.
 *
 * Errors: the first failure writes the error reply and sets `failed`. Every function of the plugin
 * that takes a job then returns early, with a result that is safe to use but has no meaning. A
 * caller must therefore test `failed` before it writes a reply or a key.
 * Ownership: all memory comes from loom_temp_alloc(), so nothing is freed. */
#ifndef PLUGINS_COMMAND_JSON_JOB_H
#define PLUGINS_COMMAND_JSON_JOB_H

#include <loomcache/args.h>

#define DOC_BASE_STEPS (64u << 20)
#define DOC_INPUT_STEPS 256u
#define DOC_VISIT_STEPS 24u /* The cost of visiting a value, a selector or an expression. */
#define DOC_OUTPUT_STEPS 4u /* The cost of a byte of a reply or of an intermediate text. */

/* This struct is an element that doc_sort() orders: by `number`, and then by the `number` bytes at
 * `data` unless `data` is NULL. */
struct doc_key {
    const char *data;
    uint32_t number, index;
};

struct doc_job {
    struct loom_call *call;
    uint64_t steps, max_steps, next_check_steps;
    bool failed;
    struct doc_key *sort_space;
    size_t sort_capacity;
};

/* doc_job_of() returns a job that may use the steps for the call's arguments. */
struct doc_job doc_job_of(struct loom_call *call);

/* doc_fail() replies with an error, unless the job has already failed. It returns false. */
bool doc_fail(struct doc_job *job, const char *format, ...) LOOM_PRINTF(2, 3);

/* doc_host_ok() takes the result of a host function, and returns whether the job may continue. */
bool doc_host_ok(struct doc_job *job, int rc);

/* doc_check() is the slow path of doc_spend(). */
bool doc_check(struct doc_job *job);

/* doc_spend() counts steps. It returns false if the job has failed, has used all its steps, or has
 * been interrupted. */
static inline bool doc_spend(struct doc_job *job, uint64_t steps)
{
    job->steps += steps;
    return job->steps < job->next_check_steps || doc_check(job);
}

/* doc_alloc() returns `bytes` bytes, which cost one step each, or NULL if the job has failed. */
void *doc_alloc(struct doc_job *job, size_t bytes);

/* doc_grow() returns a larger copy of a full array, and updates *capacity. It returns NULL if the
 * job has failed. */
void *doc_grow(struct doc_job *job, const void *items, size_t *capacity, size_t item_bytes);

/* doc_sort() is a stable sort in O(n log n) time. It returns false if the job has failed. */
bool doc_sort(struct doc_job *job, struct doc_key *keys, size_t n);

/* doc_search() returns the first of the n sorted keys that has the bytes of `name`, or NULL. */
struct doc_key *doc_search(struct doc_job *job, struct doc_key *keys, size_t n,
                           struct loom_slice name);

/* doc_keys_equal() returns true if two keys have the same position in the order. */
bool doc_keys_equal(const struct doc_key *a, const struct doc_key *b);

/* doc_find_repeats() looks at the n slices args[0], args[stride] and so on. It returns an array
 * with the number of the first equal slice for each of them, or NULL if the job has failed. */
uint32_t *doc_find_repeats(struct doc_job *job, const struct loom_slice *args, uint32_t n,
                           uint32_t stride);

#endif
