/* This file calls load() and store(), and receives the result of each row (see worker.h). */
#include <inttypes.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/common/pack.h"
#include "plugins/internal/sources/worker.h"

/* A value must stay cached until the waiting commands have run again. */
#define ROW_TTL_MIN_MS 100u
#define ROW_TTL_MAX_MS (UINT64_C(1) << 40)
#define ROW_FIELDS_MAX 4096u
#define LIMIT_TIMEOUTS 5u /* A lowered limit for batches is trusted for this many timeouts. */

void worker_format_error(char ret[SOURCE_ERROR_BYTES], const char *format, va_list args)
{
    vsnprintf(ret, SOURCE_ERROR_BYTES, format, args);
    for (char *at = ret; *at != '\0'; at++)
        if ((unsigned char)*at < ' ') *at = ' ';
}

void item_fail(struct work_item *item, enum item_result result, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    worker_format_error(item->error, format, args);
    va_end(args);
    item->result = result;
}

void worker_note_failure(struct source_failure *failure, const char *error)
{
    failure->at_ms = error != NULL ? clock_boot_ms() : 0;
    if (error != NULL) snprintf(failure->error, sizeof failure->error, "%.200s", error);
}

static struct work_item *item_of_row(const struct loom_source_batch *batch, uint32_t index)
{
    return (struct work_item *)((uintptr_t)batch->rows[index] - offsetof(struct work_item, row));
}

/* open_row() returns the item of a row that has no result yet, or else NULL. It fails a row whose
 * result does not belong to this call. */
static struct work_item *open_row(struct loom_source_batch *batch, uint32_t index, bool is_proper,
                                  const char *function)
{
    struct work_item *item = index < batch->n_rows ? item_of_row(batch, index) : NULL;

    if (item == NULL || item->result != ITEM_CALLED) return NULL;
    if (!is_proper) item_fail(item, ITEM_UNKNOWN, "the plugin must not call %s() here", function);
    return is_proper ? item : NULL;
}

static bool batch_stores(const struct loom_source_batch *batch)
{
    return ((const struct worker_thread *)batch)->is_storing;
}

/* answered_row() is open_row() for a result that the database has given. */
static struct work_item *answered_row(struct loom_source_batch *batch, uint32_t index,
                                      bool is_proper, const char *function)
{
    struct worker_thread *worker = (struct worker_thread *)batch;
    struct work_item *item = open_row(batch, index, is_proper, function);

    if (item == NULL) return NULL;
    worker->n_answered++;
    worker->answered_ms = clock_boot_ms();
    return item;
}

/* is_out_of_time() returns true if a failure means only that the batch was too large: the call is
 * at the end of its time, and the database has kept answering. An atomic batch of writes has no
 * answer before its end, so LOOM_SOURCE_ROW_BUSY is enough to show that its database works. */
static bool is_out_of_time(const struct worker_thread *worker, int reason)
{
    const struct loom_source_batch *batch = &worker->batch;

    if (reason == LOOM_SOURCE_REJECTED || batch->n_rows == 1 ||
        clock_boot_ms() + 1 < worker->called_ms + batch->timeout_ms - batch->timeout_ms / 8)
        return false;
    return (worker->n_answered > 0 &&
            worker->answered_ms >= worker->called_ms + batch->timeout_ms / 2) ||
           (worker->is_storing && reason == LOOM_SOURCE_ROW_BUSY);
}

static void cut_off(struct work_item *item)
{
    item->is_cut_off = true;
    item_fail(item, item->worker->is_storing ? item->result : ITEM_DEFERRED,
              "timed out behind other writes. Raise threads or timeout in [%s]",
              item->worker->source->section);
}

static LOOM_PRINTF(4, 5) void on_row_failed(struct loom_source_batch *batch, uint32_t index,
                                            int reason, const char *format, ...)
{
    bool is_known = reason >= LOOM_SOURCE_REJECTED && reason <= LOOM_SOURCE_UNKNOWN;
    bool is_for_all = index == LOOM_SOURCE_ALL_ROWS;
    bool is_late = is_out_of_time((struct worker_thread *)batch, reason);
    char text[SOURCE_ERROR_BYTES];
    struct work_item *item;
    va_list args;

    va_start(args, format);
    worker_format_error(text, format, args);
    va_end(args);
    for (uint32_t i = is_for_all ? 0 : index; i < batch->n_rows && i <= index; i++) {
        if ((item = open_row(batch, i, true, NULL)) == NULL) continue;
        item_fail(item,
                  is_known ? (enum item_result)(ITEM_REJECTED + reason - LOOM_SOURCE_REJECTED)
                           : ITEM_UNKNOWN,
                  "%s", text);
        if (is_late) cut_off(item);
    }
}

extern int mallctl(const char *, void *, size_t *, void *, size_t) __attribute__((weak));

/* thread_heap_bytes() returns what this thread has allocated minus what it has freed, modulo 2^64.
 * It is 0 without jemalloc. Some libraries, such as libpq, accept no allocator of their user. */
static uint64_t thread_heap_bytes(void)
{
    static thread_local const uint64_t *allocated, *freed;
    size_t bytes = sizeof freed;

    if (freed == NULL &&
        (mallctl == NULL || mallctl("thread.allocatedp", &allocated, &bytes, NULL, 0) != 0 ||
         mallctl("thread.deallocatedp", &freed, &bytes, NULL, 0) != 0))
        return 0;
    return *allocated - *freed;
}

/* charge_plugin_heap() changes the charge of the running call to `bytes`. A write is not refused,
 * because its size is limited, and storing it frees its place in the backlog. */
static bool charge_plugin_heap(struct worker_thread *worker, uint64_t bytes)
{
    bool was_refusable = mem_set_refusable(!worker->is_storing), is_charged = true;

    if (bytes > worker->charged_bytes)
        is_charged = mem_try_charge(MEM_BUFFER, bytes - worker->charged_bytes);
    else mem_charge(MEM_BUFFER, -(int64_t)(worker->charged_bytes - bytes));
    mem_set_refusable(was_refusable);
    if (is_charged) worker->charged_bytes = bytes;
    return is_charged;
}

static int64_t on_check_memory(struct loom_source_batch *batch, uint64_t more_bytes)
{
    struct worker_thread *worker = (struct worker_thread *)batch;
    int64_t bytes = (int64_t)(thread_heap_bytes() - worker->other_heap_bytes);

    if (bytes < 0) bytes = 0; /* The plugin has freed memory of an earlier call. */
    if (more_bytes > INT64_MAX) more_bytes = INT64_MAX;
    return charge_plugin_heap(worker, (uint64_t)bytes + more_bytes) ? bytes : LOOM_E_NOMEM;
}

/* allocate_value() returns the space for the row's value, or sets another result and returns
 * NULL. */
static char *allocate_value(struct work_item *item, uint64_t bytes, uint64_t ttl_ms)
{
    struct worker_thread *worker = item->worker;
    uint64_t max_bytes = worker->source->settings.value_max_bytes, before = thread_heap_bytes();
    bool was_refusable = mem_set_refusable(true);

    if (bytes > max_bytes) {
        item_fail(item, ITEM_REJECTED, "the value has %" PRIu64 " bytes, but value_max is %" PRIu64,
                  bytes, max_bytes);
    } else if (worker->found_bytes > WORKER_BATCH_BYTES) {
        item->result = ITEM_DEFERRED;
    } else if ((item->value = mem_alloc(MEM_BUFFER, bytes + 1)) == NULL) {
        item_fail(item, ITEM_REJECTED, "out of memory");
    } else {
        worker->found_bytes += item->value_bytes = bytes;
        item->ttl_ms = ttl_ms > ROW_TTL_MAX_MS ? ROW_TTL_MAX_MS : ttl_ms;
        if (ttl_ms != 0 && ttl_ms < ROW_TTL_MIN_MS) item->ttl_ms = ROW_TTL_MIN_MS;
        item->result = ITEM_FOUND;
    }
    mem_set_refusable(was_refusable);
    worker->other_heap_bytes += thread_heap_bytes() - before;
    return item->value;
}

static void on_row_found(struct loom_source_batch *batch, uint32_t index, const void *value,
                         size_t bytes, uint64_t ttl_ms)
{
    struct work_item *item =
        answered_row(batch, index, !batch_stores(batch) && !batch->wants_fields, "found");
    char *to = item != NULL ? allocate_value(item, bytes, ttl_ms) : NULL;

    if (to != NULL && bytes != 0) memcpy(to, value, bytes);
}

/* repeated_name() returns the index of a name that occurs twice, or 0. A row has few fields. */
static size_t repeated_name(const struct loom_slice *pairs, size_t n_fields)
{
    for (size_t i = 2; i < 2 * n_fields; i += 2)
        for (size_t k = 0; k < i; k += 2)
            if (slice_equal(pairs[i], pairs[k])) return i;
    return 0;
}

static void on_fields_found(struct loom_source_batch *batch, uint32_t index,
                            const struct loom_slice *pairs, size_t n_fields, uint64_t ttl_ms)
{
    struct work_item *item = answered_row(batch, index, batch->wants_fields, "found_fields");
    uint64_t bytes = 0;
    size_t repeated;
    char *to;

    if (item == NULL) return;
    for (size_t i = 0; i < 2 * n_fields; i++) bytes += 4 + pairs[i].len;
    if (n_fields == 0) {
        item->result = ITEM_ABSENT;
    } else if (n_fields > ROW_FIELDS_MAX) {
        item_fail(item, ITEM_REJECTED, "the row has more than %u fields", ROW_FIELDS_MAX);
    } else if ((repeated = repeated_name(pairs, n_fields)) != 0) {
        item_fail(item, ITEM_REJECTED, "the row has two fields named '%.*s'. Rename one",
                  CMD_SHOWN(pairs[repeated], 64));
    } else if ((to = allocate_value(item, bytes, ttl_ms)) != NULL) {
        for (size_t i = 0; i < 2 * n_fields; i++) {
            to = le_put(to, pairs[i].len, 4);
            if (pairs[i].len != 0) to = mempcpy(to, pairs[i].data, pairs[i].len);
        }
    }
}

static void on_row_absent(struct loom_source_batch *batch, uint32_t index)
{
    struct work_item *item = answered_row(batch, index, !batch_stores(batch), "absent");

    if (item != NULL) item->result = ITEM_ABSENT;
}

static void on_row_stored(struct loom_source_batch *batch, uint32_t index)
{
    struct work_item *item = answered_row(batch, index, batch_stores(batch), "stored");

    if (item != NULL) item->result = ITEM_STORED;
}

static void on_row_not_applied(struct loom_source_batch *batch, uint32_t index)
{
    struct work_item *item = answered_row(batch, index, batch_stores(batch), "not_applied");

    if (item != NULL) item->result = ITEM_NOT_APPLIED;
}

static void on_batch_flush(struct loom_source_batch *batch)
{
    struct worker_thread *worker = (struct worker_thread *)batch;
    uint64_t before = thread_heap_bytes();

    if (worker->flush != NULL) worker->flush(worker);
    worker->other_heap_bytes += thread_heap_bytes() - before;
}

/* best_item() prefers an answer to a failure, and both to a rejection, which shows nothing. */
static const struct work_item *best_item(const struct loom_source_batch *batch)
{
    const struct work_item *best = item_of_row(batch, 0);

    for (uint32_t i = 1; i < batch->n_rows; i++) {
        const struct work_item *item = item_of_row(batch, i);

        if (item->result == ITEM_REJECTED) continue;
        if (best->result == ITEM_REJECTED || item->result < best->result) best = item;
    }
    return best;
}

/* adjust_batch_max() doubles the limit if twice the time would still fit. A slow database may also
 * answer many rows as fast as one, which only a larger batch shows, so an old limit is raised
 * too. */
static void adjust_batch_max(struct worker_thread *worker)
{
    const struct loom_source_batch *batch = &worker->batch;
    uint32_t *limit = &worker->source->n_rows_in_time[worker->is_storing], n = LOAD_RELAXED(*limit);
    uint64_t *cut_off_ms = &worker->source->cut_off_ms[worker->is_storing];
    uint64_t now_ms = clock_boot_ms(), timeout_ms = batch->timeout_ms;
    bool is_cut_off = false;

    for (uint32_t i = 0; i < batch->n_rows; i++) is_cut_off |= item_of_row(batch, i)->is_cut_off;
    if (is_cut_off) {
        STORE_RELAXED(*cut_off_ms, now_ms);
        STORE_RELAXED(*limit,
                      1 + (worker->n_answered > 0 ? worker->n_answered / 2 : batch->n_rows / 8));
    } else if (n != 0 && batch->n_rows >= n && worker->n_answered > 0 &&
               (now_ms < worker->called_ms + timeout_ms * 3 / 8 ||
                now_ms > LOAD_RELAXED(*cut_off_ms) + LIMIT_TIMEOUTS * timeout_ms)) {
        STORE_RELAXED(*limit, 2 * n);
    }
}

uint32_t worker_call(struct worker_thread *worker, bool stores,
                     void (*flush)(struct worker_thread *worker))
{
    const struct source *source = worker->source;
    uint32_t n = 0;

    ITEMS_EACH (item, worker)
        if (item->result == ITEM_CALLED) worker->rows[n++] = &item->row;
    if (n == 0) return 0;
    worker->found_bytes = worker->n_answered = 0;
    worker->is_storing = stores;
    worker->flush = flush;
    worker->batch = (struct loom_source_batch){.struct_size = sizeof worker->batch,
                                               .n_rows = n,
                                               .rows = worker->rows,
                                               .timeout_ms = source->settings.timeout_ms,
                                               .wants_fields = worker->layout != NULL &&
                                                               worker->layout->type == SOURCE_HASH,
                                               .found = on_row_found,
                                               .found_fields = on_fields_found,
                                               .absent = on_row_absent,
                                               .stored = on_row_stored,
                                               .not_applied = on_row_not_applied,
                                               .failed = on_row_failed,
                                               .flush = on_batch_flush,
                                               .check_memory = on_check_memory};
    worker->other_heap_bytes = thread_heap_bytes();
    STORE_RELAXED(worker->called_ms, clock_boot_ms());
    (stores ? source->ops->store : source->ops->load)(source->instance->self, worker->plugin_state,
                                                      &worker->batch);
    charge_plugin_heap(worker, 0);
    on_row_failed(&worker->batch, LOOM_SOURCE_ALL_ROWS, LOOM_SOURCE_UNKNOWN,
                  "the plugin has reported no result");
    adjust_batch_max(worker);
    STORE_RELAXED(worker->called_ms, 0);
    prober_record(worker, best_item(&worker->batch));
    return n;
}
