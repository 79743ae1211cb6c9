/* This file runs the worker threads and their commands (see worker.h). */
#include "plugins/internal/sources/worker.h"

#include "core/base/mem.h"
#include "core/protocol/reply_reader.h"
#include "core/server/conn_requests.h"
#include "core/store/logged.h"
#include "plugins/internal/sources/cmd_source.h"

static struct worker_thread *workers;
static bool have_loops_ended; /* sources.lock protects this flag. */

void worker_wait(pthread_cond_t *condition, uint64_t ms)
{
    uint64_t ns = clock_monotonic_ns() + ms * 1000000;
    const struct timespec until = {(time_t)(ns / 1000000000), (long)(ns % 1000000000)};

    if (!have_loops_ended)
        pthread_cond_clockwait(condition, &sources.lock, CLOCK_MONOTONIC, &until);
}

static void end_idling(struct worker_thread *worker)
{
    if (worker->is_idle) LIST_REMOVE(worker, idle_link);
    worker->is_idle = false;
}

void worker_idle(struct worker_thread *worker, struct idle_workers *idle, uint64_t ms)
{
    LIST_INSERT_HEAD(idle, worker, idle_link);
    worker->is_idle = true;
    worker_wait(&worker->is_answered, ms);
    end_idling(worker);
}

void workers_wake_one(struct idle_workers *idle)
{
    struct worker_thread *worker = LIST_FIRST(idle);

    if (worker == NULL) return;
    end_idling(worker);
    pthread_cond_signal(&worker->is_answered);
}

/* The key is followed by space for the id, which needs a NUL after it. */
struct work_item *worker_add_item(struct worker_thread *worker, struct loom_slice key)
{
    struct work_item *item =
        worker_is_full(worker) ? NULL : mem_zalloc(MEM_BACKGROUND, sizeof *item + 2 * key.len + 1);

    if (item == NULL) return NULL;
    item->worker = worker;
    item->key = slice_of(memcpy(item + 1, key.data, key.len), key.len);
    return worker->items[worker->n_items++] = item;
}

void item_set_row(struct work_item *item, struct loom_slice id)
{
    char *copy = (char *)(item + 1) + item->key.len;

    item->result = ITEM_CALLED;
    item->row = (struct loom_source_row){.struct_size = sizeof item->row,
                                         .id_bytes = (uint32_t)id.len,
                                         .id = memcpy(copy, id.data, id.len)};
}

void worker_free_items(struct worker_thread *worker)
{
    ITEMS_EACH (item, worker) {
        mem_free(MEM_BUFFER, item->reply_buffer);
        mem_free(MEM_BUFFER, item->record);
        mem_free(MEM_BUFFER, item->value);
        mem_free(MEM_BACKGROUND, item);
    }
    worker->n_items = 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

void item_set_command(struct work_item *item, const char *verb, uint64_t token, uint64_t number,
                      struct loom_slice text)
{
    const struct loom_slice argv[SOURCE_CALL_ARGS] = {
        slice_of_text(verb_is_logged(verb) ? "loom.source" : "loom.source_ro"),
        item->key,
        slice_of_text(verb),
        slice_of(item->numbers[0], bytes_from_u64(item->numbers[0], token)),
        slice_of(item->numbers[1], bytes_from_u64(item->numbers[1], number)),
        text};

    memcpy(item->argv, argv, sizeof argv);
    item->argc = SOURCE_CALL_ARGS;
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
}

static void on_request_done(void *arg, struct pending_reply *request)
{
    const struct reply reply = pending_reply_peek(request);
    struct work_item *item = arg;

    item_keep_reply(item, &reply);
    count_answer(item->worker);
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
    if (LOAD_RELAXED(sources.is_stopping)) call_error(&call, "the node is shutting down");
    else if (loop->queue == NULL ||
             loop->server->request_ops->propose(loop->queue, &call, NULL, &request) == EXECUTE_NOW)
        execute_call(&loop->executor, &call);
    if (request == NULL) {
        item_keep_reply(item, &reply);
        count_answer(item->worker);
    } else {
        request->on_done = on_request_done;
        request->owner = item;
        if (request->done) requests_notify(loop, request);
    }
    reply_free(&reply);
}

/* item_run_here() runs a verb that only reads on the worker's own thread, which saves two wakeups.
 * It returns false if the verb needs another node, or must wait for a commit. */
static bool item_run_here(struct work_item *item, uint8_t db)
{
    struct server *server = sources.server;
    struct reply reply = {0};
    struct store_key key;
    struct call call = {.command = command_resolve(item->argc, item->argv),
                        .store = server->store,
                        .session = &(struct session){.db = db, .proto = 2},
                        .reply = &reply,
                        .argc = item->argc,
                        .argv = item->argv,
                        .n_keys = 1,
                        .keys = &key};

    if (server->cluster != NULL || (call.command->flags & COMMAND_WRITE)) return false;
    store_key_make(call.store, item->key, db, &key);
    store_writer.keeps_expired = true;
    partition_lock(key.partition,
                   clock_steady_ms(server_clock(server), clock_monotonic_ns() / 1000000));
    bool is_committed = key.partition->log == NULL || hazard_of(&key) == 0;

    reply_begin(&reply, 2, 0);
    if (is_committed) call.command->run(&call);
    partition_unlock(key.partition);
    if (is_committed) item_keep_reply(item, &reply);
    reply_free(&reply);
    return is_committed;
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
        if (item_run_here(item, (uint8_t)db)) item->argc = 0;
        else n++;
    }
    if (n == 0) return;
    worker->db = (uint8_t)db;
    worker->n_unanswered = n + 1; /* The items must stay until submit_items() has seen them all. */
    pthread_mutex_lock(&sources.lock);
    if (!sources.is_stopping && loop_post(worker->loop, submit_items, worker) == 0)
        while (worker->n_unanswered > 0 && !have_loops_ended)
            pthread_cond_wait(&worker->is_answered, &sources.lock);
    pthread_mutex_unlock(&sources.lock);
    ITEMS_EACH (item, worker) item->argc = 0;
}

/* ---- threads
 * ------------------------------------------------------------------------------------- */

static void *worker_main(void *arg)
{
    struct worker_thread *worker = arg;
    const struct source *source = worker->source;

    pthread_setname_np(pthread_self(), "loom-source");
    while (!LOAD_RELAXED(sources.is_stopping)) {
        worker->step(worker);
        worker_free_items(worker);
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

bool worker_spawn(struct source *source, void (*step)(struct worker_thread *worker),
                  uint32_t capacity)
{
    static uint32_t n_started;
    struct worker_thread *worker = mem_alloc(MEM_BACKGROUND, sizeof *worker);
    size_t array_bytes = capacity * sizeof(void *);

    if (worker == NULL) return false;
    *worker =
        (struct worker_thread){.next = workers,
                               .source = source,
                               .step = step,
                               .capacity = capacity,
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
    __atomic_store_n(&workers, worker, __ATOMIC_RELEASE);
    return true;
}

uint64_t workers_longest_call_ms(const struct source *source)
{
    uint64_t now_ms = clock_boot_ms(), oldest_ms = now_ms;

    pthread_mutex_lock(&sources.lock);
    for (const struct worker_thread *w =
             sources.is_stopping ? NULL : __atomic_load_n(&workers, __ATOMIC_ACQUIRE);
         w != NULL; w = w->next) {
        uint64_t called_ms = LOAD_RELAXED(w->called_ms);

        if (w->source == source && called_ms != 0 && called_ms < oldest_ms) oldest_ms = called_ms;
    }
    pthread_mutex_unlock(&sources.lock);
    return now_ms - oldest_ms;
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
        pthread_cond_broadcast(&source->has_confirmations);
        pthread_cond_broadcast(&source->has_news);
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
