/* This file implements the limits, the memory and the sorting that job.h declares. */
#include "job.h"

#define POLL_STEPS (1u << 20)
#define COMPARE_STEPS 8u

struct doc_job doc_job_of(struct loom_call *call)
{
    struct doc_job job = {
        .call = call, .max_steps = DOC_BASE_STEPS, .next_check_steps = POLL_STEPS};

    for (uint32_t i = 1; i < call->argc; i++)
        job.max_steps += (call->argv[i].len + 1) * (uint64_t)DOC_INPUT_STEPS;
    return job;
}

bool doc_host_ok(struct doc_job *job, int rc)
{
    if (rc != 0) {
        job->failed = true;
        job->next_check_steps = 0;
    }
    return !job->failed;
}

bool doc_fail(struct doc_job *job, const char *format, ...)
{
    char text[512];
    va_list args;

    if (job->failed) return false;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    return doc_host_ok(job, loom_reply_error(job->call, "%s", text));
}

bool doc_check(struct doc_job *job)
{
    if (job->failed) return false;
    if (job->steps > job->max_steps)
        return doc_fail(job, "ERR JSON command too expensive: its work or its reply is out of "
                             "proportion to the document. Use a simpler path or fewer paths");
    job->next_check_steps = job->steps + POLL_STEPS;
    return doc_host_ok(job, loom_interrupted(job->call));
}

void *doc_alloc(struct doc_job *job, size_t bytes)
{
    void *memory = doc_spend(job, bytes) ? loom_temp_alloc(job->call, bytes + (bytes == 0)) : NULL;

    doc_host_ok(job, memory == NULL);
    return memory;
}

void *doc_grow(struct doc_job *job, const void *items, size_t *capacity, size_t item_bytes)
{
    size_t larger = *capacity == 0 ? 2 : 2 * *capacity;
    void *copy = doc_alloc(job, larger * item_bytes);

    if (copy == NULL) return NULL;
    if (*capacity > 0) memcpy(copy, items, *capacity * item_bytes);
    *capacity = larger;
    return copy;
}

/* ---- sorting --------------------------------------------------------------------------------- */

static int doc_keys_compare(const struct doc_key *a, const struct doc_key *b)
{
    if (a->number != b->number) return a->number < b->number ? -1 : 1;
    return a->data == NULL ? 0 : memcmp(a->data, b->data, a->number);
}

bool doc_keys_equal(const struct doc_key *a, const struct doc_key *b)
{
    return doc_keys_compare(a, b) == 0;
}

static bool doc_spend_on_key(struct doc_job *job, const struct doc_key *key)
{
    return doc_spend(job, COMPARE_STEPS + (key->data != NULL ? key->number / 8 : 0));
}

/* qsort() is not used, because it allocates outside the node's accounts and cannot be stopped. */
static bool doc_merge_sort(struct doc_job *job, struct doc_key *keys, size_t n)
{
    size_t half = n / 2, left = 0, right = half;
    struct doc_key *saved = job->sort_space;

    if (n < 2) return true;
    if (!doc_merge_sort(job, keys, half) || !doc_merge_sort(job, keys + half, n - half))
        return false;
    if (doc_keys_compare(&keys[half - 1], &keys[half]) <= 0) return true;
    memcpy(saved, keys, half * sizeof *keys);
    for (size_t to = 0; left < half; to++) {
        bool takes_right = right < n && doc_keys_compare(&keys[right], &saved[left]) < 0;

        keys[to] = takes_right ? keys[right++] : saved[left++];
        if (!doc_spend_on_key(job, &keys[to])) return false;
    }
    return true;
}

bool doc_sort(struct doc_job *job, struct doc_key *keys, size_t n)
{
    if (n / 2 > job->sort_capacity) {
        job->sort_capacity = n / 2 + job->sort_capacity + 16;
        job->sort_space = doc_alloc(job, job->sort_capacity * sizeof *keys);
    }
    return !job->failed && doc_merge_sort(job, keys, n);
}

struct doc_key *doc_search(struct doc_job *job, struct doc_key *keys, size_t n,
                           struct loom_slice name)
{
    const struct doc_key wanted = {name.data, (uint32_t)name.len, 0};
    size_t low = 0, high = n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        doc_spend_on_key(job, &wanted);
        if (doc_keys_compare(&keys[middle], &wanted) < 0) low = middle + 1;
        else high = middle;
    }
    return low < n && doc_keys_equal(&keys[low], &wanted) ? &keys[low] : NULL;
}

uint32_t *doc_find_repeats(struct doc_job *job, const struct loom_slice *args, uint32_t n,
                           uint32_t stride)
{
    struct doc_key *keys = doc_alloc(job, n * sizeof *keys);
    uint32_t *first = doc_alloc(job, n * sizeof *first);

    if (job->failed) return NULL;
    for (uint32_t i = 0; i < n; i++, args += stride)
        keys[i] = (struct doc_key){args->len > 0 ? args->data : "", (uint32_t)args->len, i};
    if (!doc_sort(job, keys, n)) return NULL;
    for (uint32_t i = 0, run = 0; i < n; i++) {
        if (!doc_keys_equal(&keys[run], &keys[i])) run = i;
        first[keys[i].index] = keys[run].index;
    }
    return first;
}
