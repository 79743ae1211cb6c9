/* This file receives the changes of the database, and invalidates their keys. Every node listens,
 * so that it can take over at once, but passes on only the changes in the partitions that it
 * leads. */
#include <stdarg.h>

#include "core/base/log.h"
#include "plugins/internal/sources/freshness.h"
#include "plugins/internal/sources/worker.h"

#define LISTEN_WAIT_MS 100u /* This limits the delay of a heartbeat, and of the shutdown. */
#define LISTEN_PAUSE_MAX_MS 400u

struct listen_call {
    struct loom_source_changes changes; /* This must be first: the callbacks cast it. */
    struct worker_thread *worker;
    bool has_failed;
    char error[SOURCE_ERROR_BYTES];
};

static const struct partition *partition_of_key(const struct worker_thread *worker,
                                                struct loom_slice key)
{
    const struct store *store = sources.server->store;

    return store_partition_of_slot(store, store_slot(store, key, worker->layout->db));
}

static void invalidate_items(struct worker_thread *worker)
{
    ITEMS_EACH (item, worker) item_set_command(item, "invalidate", 0, 0, slice_of("", 0));
    worker_execute(worker, worker->layout->db);
    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker)
        if (!item_replied(item, "ready"))
            freshness_note_missed(worker->source, partition_of_key(worker, item->key));
    pthread_mutex_unlock(&sources.lock);
    SOURCE_COUNT(worker->source, invalidations, worker->n_items);
    worker_free_items(worker);
}

static void on_row_changed(struct loom_source_changes *changes, const char *id, size_t id_bytes)
{
    struct worker_thread *worker = ((struct listen_call *)changes)->worker;
    const struct key_pattern *pattern = &worker->layout->pattern;
    char name[SOURCE_KEY_MAX];
    const struct partition *p = NULL;

    if (id != NULL && id_bytes > sizeof name - pattern->prefix.len - pattern->suffix.len) return;
    const struct loom_slice key = {name, pattern->prefix.len + id_bytes + pattern->suffix.len};

    if (id != NULL) {
        memcpy(mempcpy(mempcpy(name, pattern->prefix.data, pattern->prefix.len), id, id_bytes),
               pattern->suffix.data, pattern->suffix.len);
        if (!pattern_matches(pattern, key)) return;
        p = partition_of_key(worker, key);
    }
    if (worker_is_full(worker)) invalidate_items(worker);
    pthread_mutex_lock(&sources.lock);
    if (p == NULL || worker->layout != worker->source->layout ||
        !worker->source->settings.listens || !partition_is_led(p) ||
        worker_add_item(worker, key) == NULL)
        freshness_note_missed(worker->source, worker->layout == worker->source->layout ? p : NULL);
    pthread_mutex_unlock(&sources.lock);
}

static LOOM_PRINTF(2, 3) void on_listen_failed(struct loom_source_changes *changes,
                                               const char *format, ...)
{
    struct listen_call *call = (struct listen_call *)changes;
    va_list args;

    va_start(args, format);
    worker_format_error(call->error, format, args);
    va_end(args);
    call->has_failed = true;
}

/* conclude_listen() needs sources.lock. */
static void conclude_listen(const struct listen_call *call, uint64_t started_ms)
{
    struct worker_thread *worker = call->worker;
    struct source *source = worker->source;
    bool was_subscribed = source->listener.is_subscribed;

    source->listener.is_subscribed = !call->has_failed;
    if (was_subscribed == call->has_failed) freshness_note_missed(source, NULL);
    if (call->has_failed && source->listen_failure.at_ms == 0)
        LOG_WARN("source", "notifications lost: source %s: %s", source->name, call->error);
    if (!call->has_failed && !was_subscribed)
        LOG_INFO("source", "notifications started: source %s is subscribed", source->name);
    worker_note_failure(&source->listen_failure, call->has_failed ? call->error : NULL);
    if (call->has_failed) {
        uint64_t pause_ms = worker_pause_ms(worker->n_failures++);

        pthread_cond_broadcast(&source->has_news);
        worker_wait(&worker->is_answered,
                    pause_ms < LISTEN_PAUSE_MAX_MS ? pause_ms : LISTEN_PAUSE_MAX_MS);
    } else if (call->changes.is_heartbeat) {
        worker->n_failures = 0;
        source->listener.heartbeat_ms = started_ms;
        freshness_advance(source);
    }
}

/* A subscription is read even after `listen` has been switched off, because the database would
 * otherwise keep the notifications. */
void listener_step(struct worker_thread *worker)
{
    struct source *source = worker->source;
    struct listen_call call = {
        {sizeof call.changes, .changed = on_row_changed, .failed = on_listen_failed},
        worker,
        .has_failed = false};

    pthread_mutex_lock(&sources.lock);
    uint64_t now_ms = clock_boot_ms();
    uint64_t due_ms =
        source->listener.heartbeat_ms + source->settings.max_staleness_ms / FRESHNESS_HEARTBEATS;
    bool is_wanted = source->settings.listens && source_is_on(source);
    bool is_subscribed = source->listener.is_subscribed;

    if (!is_wanted && !is_subscribed) {
        worker_note_failure(&source->listen_failure, NULL);
        worker_wait(&source->has_news, WORKER_IDLE_MS);
    }
    worker->layout = source->layout;
    pthread_mutex_unlock(&sources.lock);
    if (!is_wanted && !is_subscribed) return;
    call.changes.is_heartbeat = !is_subscribed || (is_wanted && now_ms >= due_ms);
    call.changes.timeout_ms = call.changes.is_heartbeat ? source->settings.timeout_ms
                              : is_wanted && due_ms - now_ms < LISTEN_WAIT_MS
                                  ? (uint32_t)(due_ms - now_ms)
                                  : LISTEN_WAIT_MS;
    source->ops->listen(source->instance->self, worker->plugin_state, &call.changes);
    invalidate_items(worker);
    pthread_mutex_lock(&sources.lock);
    conclude_listen(&call, now_ms);
    pthread_mutex_unlock(&sources.lock);
}
