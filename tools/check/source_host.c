/* This file hosts a source for the checks (see source_host.h). */
#include "tools/check/source_host.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/hash.h"
#include "core/plugin/host.h"

#define THREADS_MAX 8u
#define VALUE_MAX_BYTES (1u << 20)
#define SOURCE_CANARY "the end of the worker"

static const struct subject *subject;
static const struct loom_source_ops *ops;
static struct plugin_instance *instance;
static struct loom_source_env env;

/* ---- batches --------------------------------------------------------------------------------- */

struct checked_batch {
    struct loom_source_batch public;
    struct checked_row *rows;
};

static struct checked_row *reported_row(struct loom_source_batch *batch, const char *function,
                                        uint32_t index)
{
    struct checked_row *rows = ((struct checked_batch *)batch)->rows;

    if (index >= batch->n_rows)
        conformance_fault("%s() received the index %u, but n_rows is %u", function, index,
                          batch->n_rows);
    else if (rows[index].outcome != ROW_UNREPORTED)
        conformance_fault("%s() received the index %u, which was already reported", function,
                          index);
    else return &rows[index];
    return NULL;
}

static void checked_found(struct loom_source_batch *batch, uint32_t index, const void *value,
                          size_t bytes, uint64_t ttl_ms)
{
    struct checked_row *row = reported_row(batch, "found", index);

    (void)ttl_ms;
    if (row == NULL) return;
    row->outcome = bytes <= VALUE_MAX_BYTES ? ROW_FOUND : ROW_REFUSED;
    if (row->version != 0) conformance_fault("store() called found()");
    else if (value == NULL && bytes > 0) conformance_fault("found() received a NULL value");
    else if (row->outcome == ROW_FOUND) row->value_hash = hash_key(value, bytes, 0, 0);
}

static void refuse_secrets(const char *message)
{
    for (size_t i = 0; i < subject->n_settings; i++) {
        const struct option_setting *setting = &subject->settings[i];

        /* A very short value could occur in the message by coincidence. */
        if ((options_find(subject->plugin->options, setting->key)->flags & LOOM_OPTION_SECRET) &&
            strlen(setting->value) >= 6 && strstr(message, setting->value) != NULL)
            conformance_fault("a message of failed() contains the secret option %s", setting->key);
    }
}

LOOM_PRINTF(4, 5)
static void checked_failed(struct loom_source_batch *batch, uint32_t index, int code,
                           const char *format, ...)
{
    struct checked_row *rows = ((struct checked_batch *)batch)->rows;
    char message[sizeof rows->message];
    va_list args;

    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    refuse_secrets(message);
    if (code >= 0) conformance_fault("failed() received %d, expected a LOOM_E_* code", code);
    if (index != LOOM_SOURCE_ALL_ROWS && reported_row(batch, "failed", index) == NULL) return;
    for (uint32_t i = 0; i < batch->n_rows; i++) {
        if (rows[i].outcome != ROW_UNREPORTED || (i != index && index != LOOM_SOURCE_ALL_ROWS))
            continue;
        rows[i].outcome = code == LOOM_E_INVALID ? ROW_REFUSED : ROW_UNAVAILABLE;
        memcpy(rows[i].message, message, sizeof message);
    }
}

void checked_source_call(void *worker, struct checked_row *rows, uint32_t n, uint32_t timeout_ms)
{
    struct loom_source_row given[CHECKED_ROWS_MAX];
    const struct loom_source_row *pointers[CHECKED_ROWS_MAX + 1] = {NULL};
    struct checked_batch batch = {
        {sizeof batch.public, n, pointers, timeout_ms, checked_found, checked_failed}, rows};

    ASSERT(n <= CHECKED_ROWS_MAX);
    for (uint32_t i = 0; i < n; i++) {
        given[i] =
            (struct loom_source_row){sizeof *given,      (uint32_t)rows[i].id.len, rows[i].id.data,
                                     rows[i].value.data, rows[i].value.len,        rows[i].version};
        pointers[i] = &given[i];
        rows[i].outcome = ROW_UNREPORTED;
        rows[i].value_hash = 0;
    }
    conformance_progress();
    (rows->version != 0 ? ops->store : ops->load)(instance->self, worker, &batch.public);
}

/* ---- workers --------------------------------------------------------------------------------- */

static void *open_checked_worker(void)
{
    char *worker = calloc(1, ops->worker_size + sizeof SOURCE_CANARY);

    ASSERT(worker != NULL);
    memcpy(worker + ops->worker_size, SOURCE_CANARY, sizeof SOURCE_CANARY);
    return worker;
}

static void close_checked_worker(char *worker)
{
    conformance_progress();
    if (ops->close != NULL) ops->close(instance->self, worker);
    if (memcmp(worker + ops->worker_size, SOURCE_CANARY, sizeof SOURCE_CANARY) != 0)
        conformance_fault("the plugin wrote beyond the worker_size bytes of a worker");
    free(worker);
}

struct checked_thread {
    pthread_t id;
    pthread_barrier_t *start;
    void (*work)(void *worker, uint32_t index);
    uint32_t index;
};

static void *run_checked_thread(void *arg)
{
    const struct checked_thread *thread = arg;
    void *worker = open_checked_worker();

    pthread_barrier_wait(thread->start);
    thread->work(worker, thread->index);
    close_checked_worker(worker);
    return NULL;
}

void checked_source_in_parallel(uint32_t n, void (*work)(void *worker, uint32_t index))
{
    struct checked_thread threads[THREADS_MAX];
    pthread_barrier_t start;

    ASSERT(n <= THREADS_MAX);
    pthread_barrier_init(&start, NULL, n);
    for (uint32_t i = 0; i < n; i++) {
        threads[i] = (struct checked_thread){.start = &start, .work = work, .index = i};
        ASSERT(pthread_create(&threads[i].id, NULL, run_checked_thread, &threads[i]) == 0);
    }
    for (uint32_t i = 0; i < n; i++) pthread_join(threads[i].id, NULL);
    pthread_barrier_destroy(&start);
}

/* ---- the instance ---------------------------------------------------------------------------- */

static void refuse_worker_charge(void *arg, int64_t bytes)
{
    (void)arg, (void)bytes;
    conformance_fault(
        "a worker called alloc(), free() or account_memory() of the host: use malloc()");
}

static int start_checked_source(bool stores, bool deletes, int64_t *ret_bytes, struct error *error)
{
    static const uint64_t now_ms = CONFORMANCE_NOW_MS;
    const struct plugin_env quiet = {LOOM_NODE_WIDE, &now_ms, .quiet = true};
    int rc = plugin_instance_create(subject->plugin, subject->settings, subject->n_settings, &quiet,
                                    &instance, error);

    if (rc != 0) return rc;
    env = (struct loom_source_env){sizeof env, stores, deletes, "check", VALUE_MAX_BYTES};
    *ret_bytes = instance->used_bytes;
    rc = ops->init != NULL ? ops->init(instance->self, &instance->host, &env) : 0;
    return rc == 0 ? 0 : plugin_instance_failed(instance, rc, error);
}

bool checked_source_deletes(void) { return env.deletes; }

int checked_source_run(const struct subject *s, bool stores, void (*work)(void *worker),
                       struct error *error)
{
    int64_t before = 0;

    subject = s;
    ops = s->plugin->ops;
    if (stores && ops->store == NULL)
        return error_set(error, LOOM_E_STATE, "the source has no store(): omit --write");
    int rc = start_checked_source(stores, stores, &before, error);

    /* The options may allow writes but no deletions. */
    if (rc != 0 && stores) rc = start_checked_source(true, false, &before, error);
    if (rc != 0) return rc;
    void *worker = open_checked_worker();

    instance->env.charge = refuse_worker_charge;
    work(worker);
    close_checked_worker(worker);
    instance->env.charge = NULL;
    return conformance_stop(instance, before, error);
}
