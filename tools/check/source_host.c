/* This file hosts a source for the checks (see source_host.h). */
#include "tools/check/source_host.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "core/plugin/host.h"

#define THREADS_MAX 8u
#define VALUE_MAX_BYTES (1u << 20)
#define OVERRUN_MS 500u
#define SOURCE_CANARY "the end of the worker"

static const struct subject *subject;
static const struct loom_source_ops *ops;
static struct plugin_instance *instance;
static struct loom_source_env env;
static bool wants_fields;

static uint64_t checked_now_ms(void) { return clock_monotonic_ns() / 1000000; }

/* ---- workers --------------------------------------------------------------------------------- */

enum source_role { ROLE_LOAD, ROLE_STORE, ROLE_LISTEN, ROLES };

struct checked_worker {
    char *states[ROLES];
    uint32_t n_overruns[ROLES];
};

static void open_checked_worker(struct checked_worker *worker)
{
    *worker = (struct checked_worker){0};
    for (int i = 0; i < ROLES; i++) {
        worker->states[i] = calloc(1, ops->worker_size + sizeof SOURCE_CANARY);
        ASSERT(worker->states[i] != NULL);
        memcpy(worker->states[i] + ops->worker_size, SOURCE_CANARY, sizeof SOURCE_CANARY);
    }
}

static void close_checked_worker(struct checked_worker *worker)
{
    for (int i = 0; i < ROLES; i++) {
        conformance_progress();
        if (ops->close != NULL) ops->close(instance->self, worker->states[i]);
        if (memcmp(worker->states[i] + ops->worker_size, SOURCE_CANARY, sizeof SOURCE_CANARY) != 0)
            conformance_fault("the plugin wrote beyond the worker_size bytes of a worker");
        free(worker->states[i]);
    }
}

struct checked_thread {
    pthread_t id;
    pthread_barrier_t *start;
    void (*work)(struct checked_worker *worker, uint32_t index);
    uint32_t index;
};

static void *run_checked_thread(void *arg)
{
    const struct checked_thread *thread = arg;
    struct checked_worker worker;

    open_checked_worker(&worker);
    pthread_barrier_wait(thread->start);
    thread->work(&worker, thread->index);
    close_checked_worker(&worker);
    return NULL;
}

void checked_source_in_parallel(uint32_t n,
                                void (*work)(struct checked_worker *worker, uint32_t index))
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

/* ---- rules for all calls --------------------------------------------------------------------- */

static void check_duration(struct checked_worker *worker, enum source_role role, uint64_t began_ms,
                           uint32_t timeout_ms)
{
    static const char *const names[ROLES] = {"load", "store", "listen"};
    uint64_t took_ms = checked_now_ms() - began_ms;

    if (took_ms <= timeout_ms + OVERRUN_MS) worker->n_overruns[role] = 0;
    else if (++worker->n_overruns[role] == CHECKED_ATTEMPTS)
        conformance_fault("%s() took %" PRIu64 " ms, but timeout_ms was %u for the whole call",
                          names[role], took_ms, timeout_ms);
}

static void check_calling_thread(pthread_t expected, const char *function)
{
    if (!pthread_equal(expected, pthread_self()))
        conformance_fault("%s() was called on a thread of the plugin", function);
}

LOOM_PRINTF(2, 0)
static void format_failure(char ret[CHECKED_MESSAGE_BYTES], const char *format, va_list args)
{
    vsnprintf(ret, CHECKED_MESSAGE_BYTES, format, args);
    for (size_t i = 0; i < subject->n_settings; i++) {
        const struct option_setting *setting = &subject->settings[i];

        /* A very short value could occur in the message by coincidence. */
        if ((options_find(subject->plugin->options, setting->key)->flags & LOOM_OPTION_SECRET) &&
            strlen(setting->value) >= 6 && strstr(ret, setting->value) != NULL)
            conformance_fault("a message of failed() contains the secret option %s", setting->key);
    }
}

/* ---- batches --------------------------------------------------------------------------------- */

struct checked_batch {
    struct loom_source_batch public;
    struct checked_row *rows;
    pthread_t thread, reader;
    uint64_t unflushed_since_ms, withheld_ms;
    const struct checked_row *stored, *flushed; /* `reader` loads the row `flushed`. */
    bool is_reading;
};

bool checked_row_has(const struct checked_row *row, struct loom_slice value)
{
    if (value.data == NULL) return row->outcome == ROW_ABSENT;
    return row->outcome == ROW_FOUND && row->value_hash == hash_key(value.data, value.len, 0, 0);
}

/* report_row() records the result of a row. It returns the row, or NULL after a fault. */
static struct checked_row *report_row(struct loom_source_batch *public, const char *function,
                                      uint32_t index, enum row_outcome outcome)
{
    struct checked_batch *batch = (struct checked_batch *)public;
    bool is_store = batch->rows->version != 0;

    check_calling_thread(batch->thread, function);
    if (index >= public->n_rows)
        conformance_fault("%s() received the index %u, but n_rows is %u", function, index,
                          public->n_rows);
    else if (batch->rows[index].outcome != ROW_UNREPORTED)
        conformance_fault("%s() received the index %u, which was already reported", function,
                          index);
    else if (outcome < ROW_REJECTED && is_store != (outcome >= ROW_STORED))
        conformance_fault("%s() called %s()", is_store ? "store" : "load", function);
    else {
        if (batch->unflushed_since_ms == 0) batch->unflushed_since_ms = checked_now_ms();
        if (outcome == ROW_STORED) batch->stored = &batch->rows[index];
        batch->rows[index].outcome = outcome;
        return &batch->rows[index];
    }
    return NULL;
}

static void checked_found(struct loom_source_batch *batch, uint32_t index, const void *value,
                          size_t bytes, uint64_t ttl_ms)
{
    struct checked_row *row = report_row(batch, "found", index, ROW_FOUND);

    (void)ttl_ms;
    if (row == NULL) return;
    if (wants_fields) conformance_fault("load() called found(), but wants_fields was true");
    else if (value == NULL && bytes > 0) conformance_fault("found() received a NULL value");
    else if (bytes > VALUE_MAX_BYTES) row->outcome = ROW_REJECTED;
    else row->value_hash = hash_key(value, bytes, 0, 0);
}

static void checked_found_fields(struct loom_source_batch *batch, uint32_t index,
                                 const struct loom_slice *pairs, size_t n_fields, uint64_t ttl_ms)
{
    struct checked_row *row =
        report_row(batch, "found_fields", index, n_fields > 0 ? ROW_FOUND : ROW_ABSENT);

    (void)ttl_ms;
    if (!wants_fields)
        conformance_fault("load() called found_fields(), but wants_fields was false");
    for (size_t i = 0; row != NULL && i < 2 * n_fields; i += 2) {
        row->value_hash += hash_key(pairs[i + 1].data, pairs[i + 1].len, 0,
                                    hash_key(pairs[i].data, pairs[i].len, 0, 0));
        for (size_t k = 0; k < i; k += 2)
            if (slice_equal(pairs[k], pairs[i]))
                conformance_fault("found_fields() received the field %.*s twice", (int)pairs[i].len,
                                  pairs[i].data);
    }
}

static void checked_absent(struct loom_source_batch *batch, uint32_t index)
{
    report_row(batch, "absent", index, ROW_ABSENT);
}

static void checked_stored(struct loom_source_batch *batch, uint32_t index)
{
    report_row(batch, "stored", index, ROW_STORED);
}

static void checked_not_applied(struct loom_source_batch *batch, uint32_t index)
{
    report_row(batch, "not_applied", index, ROW_NOT_APPLIED);
}

LOOM_PRINTF(4, 5)
static void checked_failed(struct loom_source_batch *batch, uint32_t index, int reason,
                           const char *format, ...)
{
    struct checked_row *rows = ((struct checked_batch *)batch)->rows;
    char message[CHECKED_MESSAGE_BYTES];
    va_list args;

    va_start(args, format);
    format_failure(message, format, args);
    va_end(args);
    if (reason < LOOM_SOURCE_REJECTED || reason > LOOM_SOURCE_UNKNOWN) {
        conformance_fault("failed() received %d, expected a value of enum loom_source_failure",
                          reason);
        reason = LOOM_SOURCE_UNKNOWN;
    }
    const enum row_outcome outcome = ROW_REJECTED + (unsigned)(reason - LOOM_SOURCE_REJECTED);

    if (index != LOOM_SOURCE_ALL_ROWS && report_row(batch, "failed", index, outcome) != NULL)
        memcpy(rows[index].message, message, sizeof message);
    for (uint32_t i = 0; index == LOOM_SOURCE_ALL_ROWS && i < batch->n_rows; i++)
        if (rows[i].outcome == ROW_UNREPORTED && report_row(batch, "failed", i, outcome) != NULL)
            memcpy(rows[i].message, message, sizeof message);
}

static void release_results(struct checked_batch *batch)
{
    uint64_t ms = batch->unflushed_since_ms != 0 ? checked_now_ms() - batch->unflushed_since_ms : 0;

    if (ms > batch->withheld_ms) batch->withheld_ms = ms;
    batch->unflushed_since_ms = 0;
}

static void *load_flushed_row(void *arg)
{
    const struct checked_row *stored = ((struct checked_batch *)arg)->flushed;
    struct checked_row row = {.id = stored->id};
    struct checked_worker worker;

    open_checked_worker(&worker);
    checked_source_call(&worker, &row, 1, CHECKED_TIMEOUT_MS);
    close_checked_worker(&worker);
    if (row.outcome < ROW_REJECTED && !checked_row_has(&row, stored->value))
        conformance_fault("load() did not see a write after its stored() and flush(): call "
                          "stored() only after the commit");
    return NULL;
}

/* After a flush, a node acknowledges the stored rows, so another worker must see them. The wait for
 * that worker is limited, because store() may hold a lock that load() needs. Batches of one row are
 * left out, because the checks store them concurrently. */
static int64_t checked_check_memory(struct loom_source_batch *public, uint64_t more_bytes)
{
    (void)more_bytes;
    check_calling_thread(((struct checked_batch *)public)->thread, "check_memory");
    return 0;
}

static void checked_flush(struct loom_source_batch *public)
{
    struct checked_batch *batch = (struct checked_batch *)public;
    uint64_t until_us = clock_unix_us() + OVERRUN_MS * 1000;
    const struct timespec until = {(time_t)(until_us / 1000000), (long)(until_us % 1000000 * 1000)};

    check_calling_thread(batch->thread, "flush");
    release_results(batch);
    if (batch->stored == NULL || batch->flushed != NULL || public->n_rows == 1) return;
    batch->flushed = batch->stored;
    ASSERT(pthread_create(&batch->reader, NULL, load_flushed_row, batch) == 0);
    batch->is_reading = pthread_timedjoin_np(batch->reader, NULL, &until) != 0;
}

uint64_t checked_source_call(struct checked_worker *worker, struct checked_row *rows, uint32_t n,
                             uint32_t timeout_ms)
{
    struct loom_source_row *given = calloc(n, sizeof *given);
    const struct loom_source_row **pointers = calloc(n + 1, sizeof *pointers);
    const enum source_role role = rows->version != 0 ? ROLE_STORE : ROLE_LOAD;
    struct checked_batch batch = {{sizeof batch.public, n, pointers, timeout_ms, wants_fields,
                                   checked_found, checked_found_fields, checked_absent,
                                   checked_stored, checked_not_applied, checked_failed,
                                   checked_flush, checked_check_memory},
                                  rows,
                                  .thread = pthread_self()};

    ASSERT(given != NULL && pointers != NULL);
    for (uint32_t i = 0; i < n; i++) {
        given[i] =
            (struct loom_source_row){sizeof *given,      (uint32_t)rows[i].id.len, rows[i].id.data,
                                     rows[i].value.data, rows[i].value.len,        rows[i].version};
        pointers[i] = &given[i];
        rows[i] = (struct checked_row){rows[i].id, rows[i].value, .version = rows[i].version};
    }
    conformance_progress();
    uint64_t began_ms = checked_now_ms();

    (role == ROLE_STORE ? ops->store : ops->load)(instance->self, worker->states[role],
                                                  &batch.public);
    check_duration(worker, role, began_ms, timeout_ms);
    release_results(&batch);
    if (batch.is_reading) pthread_join(batch.reader, NULL);
    for (uint32_t i = 0; i < n; i++)
        if (rows[i].outcome == ROW_UNREPORTED) {
            conformance_fault("%s() reported no result for the index %u of %u rows",
                              role == ROLE_STORE ? "store" : "load", i, n);
            rows[i].outcome = ROW_UNKNOWN;
        }
    free(pointers);
    free(given);
    return batch.withheld_ms;
}

/* ---- changes --------------------------------------------------------------------------------- */

struct checked_listen {
    struct loom_source_changes public;
    struct checked_changes result;
    pthread_t thread;
};

static void checked_changed(struct loom_source_changes *changes, const char *id, size_t id_bytes)
{
    struct checked_listen *call = (struct checked_listen *)changes;

    check_calling_thread(call->thread, "changed");
    call->result.is_reported |= id == NULL || slice_equal(slice_of(id, id_bytes), call->result.id);
}

LOOM_PRINTF(2, 3)
static void checked_listen_failed(struct loom_source_changes *changes, const char *format, ...)
{
    struct checked_listen *call = (struct checked_listen *)changes;
    va_list args;

    check_calling_thread(call->thread, "failed");
    call->result.has_failed = true;
    va_start(args, format);
    format_failure(call->result.message, format, args);
    va_end(args);
}

struct checked_changes checked_source_listen(struct checked_worker *worker, struct loom_slice id,
                                             bool is_heartbeat, uint32_t timeout_ms)
{
    struct checked_listen call = {
        {sizeof call.public, timeout_ms, is_heartbeat, checked_changed, checked_listen_failed},
        {.id = id},
        pthread_self()};
    uint64_t began_ms = checked_now_ms();

    conformance_progress();
    if (ops->listen == NULL) checked_listen_failed(&call.public, "the source has no listen()");
    else ops->listen(instance->self, worker->states[ROLE_LISTEN], &call.public);
    check_duration(worker, ROLE_LISTEN, began_ms, timeout_ms);
    return call.result;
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

int checked_source_run(const struct subject *s, enum checked_mode mode,
                       void (*work)(struct checked_worker *worker), struct error *error)
{
    const bool stores = mode == CHECKED_STORES;
    struct checked_worker worker;
    int64_t before = 0;

    subject = s;
    ops = s->plugin->ops;
    wants_fields = mode == CHECKED_FIELDS;
    if (stores && ops->store == NULL)
        return error_set(error, LOOM_E_STATE, "the source has no store(): omit --write");
    int rc = start_checked_source(stores, stores, &before, error);

    /* The options may allow writes but no deletions. */
    if (rc != 0 && stores) rc = start_checked_source(true, false, &before, error);
    if (rc != 0) return rc;
    open_checked_worker(&worker);
    instance->env.charge = refuse_worker_charge;
    work(&worker);
    close_checked_worker(&worker);
    instance->env.charge = NULL;
    return conformance_stop(instance, before, error);
}
