/* This file runs the worker threads, their commands and their calls of the plugin (worker.h). */
#include "plugins/internal/sources/worker.h"

#include <inttypes.h>
#include <stdarg.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/protocol/reply_reader.h"
#include "core/server/conn_requests.h"

/* A value must stay cached until the waiting commands have run again. */
#define ROW_TTL_MIN_MS 100u
#define ROW_TTL_MAX_MS (UINT64_C(1) << 40)

static struct worker_thread *workers;
static bool have_loops_ended; /* sources.lock protects this flag. */

void worker_wait(pthread_cond_t *condition, uint64_t ms)
{
    uint64_t ns = clock_monotonic_ns() + ms * 1000000;
    const struct timespec until = {(time_t)(ns / 1000000000), (long)(ns % 1000000000)};

    if (!have_loops_ended)
        pthread_cond_clockwait(condition, &sources.lock, CLOCK_MONOTONIC, &until);
}

struct work_item *worker_add_item(struct worker_thread *worker, struct loom_slice key)
{
    struct work_item *item =
        worker_is_full(worker) ? NULL : mem_zalloc(MEM_BACKGROUND, sizeof *item + key.len + 1);

    if (item == NULL) return NULL;
    item->worker = worker;
    item->key = slice_of(memcpy(item + 1, key.data, key.len), key.len);
    return worker->items[worker->n_items++] = item;
}

/* ---- commands -------------------------------------------------------------------------------- */

struct loom_slice item_number(struct work_item *item, uint64_t number)
{
    return slice_of(item->number, bytes_from_u64(item->number, number));
}

void item_set_command(struct work_item *item, const char *verb, const char *token, uint64_t number,
                      struct loom_slice text)
{
    const struct loom_slice argv[] = {slice_of_text("loom.source"), item->key,
                                      slice_of_text(verb),          slice_of_text(token),
                                      item_number(item, number),    text};

    memcpy(item->argv, argv, sizeof argv);
    item->argc = sizeof argv / sizeof *argv;
}

static void count_answer(struct worker_thread *worker)
{
    pthread_mutex_lock(&sources.lock);
    if (--worker->n_unanswered == 0) pthread_cond_signal(&worker->is_answered);
    pthread_mutex_unlock(&sources.lock);
}

/* item_keep_reply() copies a simple string, an error or a bulk string. */
static void item_keep_reply(struct work_item *item, const struct reply *reply)
{
    size_t bytes = reply_waiting(reply);
    char *copy = bytes > 2 && !reply->failed ? mem_alloc(MEM_BUFFER, bytes) : NULL;

    if (copy != NULL) {
        reply_flatten(reply, 0, copy, bytes);
        const struct reply_token token = reply_read(&(struct loom_slice){copy, bytes});

        copy[bytes - 2] = '\0';
        mem_free(MEM_BUFFER, item->reply_buffer);
        item->reply_buffer = copy;
        item->reply_type = token.type;
        item->reply = token.text;
    }
    count_answer(item->worker);
}

static void on_request_done(void *item, struct pending_reply *request)
{
    const struct reply reply = pending_reply_peek(request);

    item_keep_reply(item, &reply);
}

static void item_submit(struct work_item *item, struct loop *loop)
{
    struct session session = {.db = item->worker->db, .proto = 2, .authenticated = true};
    struct pending_reply *request = NULL;
    struct reply reply = {0};
    /* met_hazard sends a read to the group's worker, which replies only with committed data. */
    struct call call = {.command = command_resolve(item->argc, item->argv),
                        .executor = &loop->executor,
                        .store = loop->server->store,
                        .session = &session,
                        .reply = &reply,
                        .argc = item->argc,
                        .argv = item->argv,
                        .now_ms = loop->now_ms,
                        .met_hazard = true,
                        .detached = true};

    reply_begin(&reply, 2, 0);
    if (call.command == NULL) call_error(&call, "the command %s is disabled", item->argv->data);
    else if (LOAD_RELAXED(sources.is_stopping)) call_error(&call, "the node is shutting down");
    else if (loop->queue == NULL ||
             loop->server->request_ops->propose(loop->queue, &call, NULL, &request) == EXECUTE_NOW)
        execute_call(&loop->executor, &call);
    if (request == NULL) {
        item_keep_reply(item, &reply);
    } else {
        request->on_done = on_request_done;
        request->owner = item;
        if (request->done) requests_done(loop, request);
    }
    reply_free(&reply);
}

static void submit_items(struct loop *loop, void *arg)
{
    struct worker_thread *worker = arg;

    loop_time(loop);
    ITEMS_EACH (item, worker)
        if (item->argc != 0) item_submit(item, loop);
    count_answer(worker);
    requests_process(loop);
}

void worker_execute(struct worker_thread *worker, uint32_t db)
{
    uint32_t n = 0;

    ITEMS_EACH (item, worker) {
        if (item->argc == 0) continue;
        item->reply_type = '-';
        item->reply = slice_of_text("ERR the node is shutting down or is out of memory");
        n++;
    }
    worker->db = (uint8_t)db;
    worker->n_unanswered = n + 1; /* The items must stay until submit_items() has seen them all. */
    pthread_mutex_lock(&sources.lock);
    if (n != 0 && !sources.is_stopping && loop_post(worker->loop, submit_items, worker) == 0)
        while (worker->n_unanswered > 0 && !have_loops_ended)
            pthread_cond_wait(&worker->is_answered, &sources.lock);
    pthread_mutex_unlock(&sources.lock);
    ITEMS_EACH (item, worker) item->argc = 0;
}

/* ---- calls of the plugin --------------------------------------------------------------------- */

void item_set_row(struct work_item *item, struct loom_slice key, size_t prefix_bytes)
{
    item->result = ITEM_CALLED;
    item->row = (struct loom_source_row){.struct_size = sizeof item->row,
                                         .id_bytes = (uint32_t)(key.len - prefix_bytes),
                                         .id = key.data + prefix_bytes};
}

void item_fail(struct work_item *item, enum item_result result, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(item->error, sizeof item->error, format, args);
    va_end(args);
    for (char *at = item->error; *at != '\0'; at++)
        if ((unsigned char)*at < ' ') *at = ' ';
    item->result = result;
}

static struct work_item *item_of_row(const struct loom_source_batch *batch, uint32_t index)
{
    return (struct work_item *)((uintptr_t)batch->rows[index] - offsetof(struct work_item, row));
}

/* An invalid index fails all open rows, because they would otherwise count as absent or stored. */
static LOOM_PRINTF(4, 5) void on_row_failed(struct loom_source_batch *batch, uint32_t index,
                                            int code, const char *format, ...)
{
    enum item_result result = code == LOOM_E_INVALID ? ITEM_INVALID : ITEM_FAILED;
    char text[SOURCE_ERROR_BYTES];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (index < batch->n_rows) {
        item_fail(item_of_row(batch, index), result, "%s", text);
        return;
    }
    if (index != LOOM_SOURCE_ALL_ROWS) result = ITEM_FAILED;
    for (uint32_t i = 0; i < batch->n_rows; i++)
        if (item_of_row(batch, i)->result == ITEM_CALLED)
            item_fail(item_of_row(batch, i), result, "%s", text);
}

static void on_row_found(struct loom_source_batch *batch, uint32_t index, const void *value,
                         size_t bytes, uint64_t ttl_ms)
{
    struct worker_thread *worker = (struct worker_thread *)batch;
    uint64_t max_bytes = worker->source->settings.value_max_bytes;

    if (index >= batch->n_rows || batch->rows[index]->version != 0) {
        on_row_failed(batch, index, LOOM_E_STATE, "the plugin has called found() incorrectly");
        return;
    }
    struct work_item *item = item_of_row(batch, index);

    if (item->result != ITEM_CALLED) return;
    bool was_refusable = mem_set_refusable(true);

    if (bytes > max_bytes) {
        item_fail(item, ITEM_INVALID, "the value has %zu bytes, but value_max is %" PRIu64, bytes,
                  max_bytes);
    } else if (worker->found_bytes > WORKER_BATCH_BYTES) {
        item->result = ITEM_DEFERRED;
    } else if ((item->value = mem_alloc(MEM_BUFFER, bytes + 1)) == NULL) {
        item_fail(item, ITEM_INVALID, "out of memory");
    } else {
        if (bytes != 0) memcpy(item->value, value, bytes);
        worker->found_bytes += item->value_bytes = bytes;
        item->ttl_ms = ttl_ms > ROW_TTL_MAX_MS ? ROW_TTL_MAX_MS : ttl_ms;
        if (ttl_ms != 0 && ttl_ms < ROW_TTL_MIN_MS) item->ttl_ms = ROW_TTL_MIN_MS;
        item->result = ITEM_FOUND;
    }
    mem_set_refusable(was_refusable);
}

uint32_t worker_call(struct worker_thread *worker,
                     void (*function)(void *self, void *state, struct loom_source_batch *batch))
{
    uint32_t n = 0;

    ITEMS_EACH (item, worker)
        if (item->result == ITEM_CALLED) worker->rows[n++] = &item->row;
    worker->found_bytes = 0;
    worker->batch = (struct loom_source_batch){.struct_size = sizeof worker->batch,
                                               .n_rows = n,
                                               .rows = worker->rows,
                                               .timeout_ms = worker->source->settings.timeout_ms,
                                               .found = on_row_found,
                                               .failed = on_row_failed};
    if (n != 0) function(worker->source->instance->self, worker->plugin_state, &worker->batch);
    return n;
}

/* ---- threads --------------------------------------------------------------------------------- */

static void *worker_main(void *arg)
{
    struct worker_thread *worker = arg;
    const struct source *source = worker->source;

    pthread_setname_np(pthread_self(), "loom-source");
    while (!LOAD_RELAXED(sources.is_stopping)) {
        worker->step(worker);
        ITEMS_EACH (item, worker) {
            mem_free(MEM_BUFFER, item->reply_buffer);
            mem_free(MEM_BUFFER, item->value);
            mem_free(MEM_BACKGROUND, item);
        }
        worker->n_items = 0;
    }
    if (source->ops->close != NULL)
        source->ops->close(source->instance->self, worker->plugin_state);
    return NULL;
}

static void worker_free(struct worker_thread *worker)
{
    mem_free(MEM_PLUGIN, worker->plugin_state);
    mem_free(MEM_BACKGROUND, worker->items);
    mem_free(MEM_BACKGROUND, worker->rows);
    mem_free(MEM_BACKGROUND, worker);
}

bool worker_spawn(struct source *source, void (*step)(struct worker_thread *worker))
{
    static uint32_t n_started;
    struct worker_thread *worker = mem_alloc(MEM_BACKGROUND, sizeof *worker);
    size_t array_bytes = source->settings.batch_max * sizeof(void *);

    if (worker == NULL) return false;
    *worker =
        (struct worker_thread){.next = workers,
                               .source = source,
                               .step = step,
                               .plugin_state = mem_zalloc(MEM_PLUGIN, source->ops->worker_size + 1),
                               .loop = sources.server->loops[n_started++ % sources.server->n_loops],
                               .items = mem_alloc(MEM_BACKGROUND, array_bytes),
                               .rows = mem_alloc(MEM_BACKGROUND, array_bytes),
                               .is_answered = PTHREAD_COND_INITIALIZER};
    if (worker->plugin_state == NULL || worker->items == NULL || worker->rows == NULL ||
        pthread_create(&worker->thread, NULL, worker_main, worker) != 0) {
        worker_free(worker);
        return false;
    }
    workers = worker;
    return true;
}

void workers_join(void)
{
    uint32_t timeout_ms = 0;

    if (workers == NULL) return;
    pthread_mutex_lock(&sources.lock);
    have_loops_ended = true;
    for (struct worker_thread *w = workers; w != NULL; w = w->next)
        pthread_cond_signal(&w->is_answered);
    SOURCES_EACH (source) {
        pthread_cond_broadcast(&source->has_loads);
        pthread_cond_broadcast(&source->has_writes);
        pthread_cond_broadcast(&source->has_confirmations);
        if (source->settings.timeout_ms > timeout_ms) timeout_ms = source->settings.timeout_ms;
    }
    pthread_mutex_unlock(&sources.lock);
    shutdown_prolong(timeout_ms);
    while (workers != NULL) {
        struct worker_thread *worker = workers;

        workers = worker->next;
        pthread_join(worker->thread, NULL);
        worker_free(worker);
    }
    shutdown_prolong(0);
}
