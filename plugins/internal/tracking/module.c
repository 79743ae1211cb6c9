/* This file defines the module "tracking": its settings, its statistics and its hooks. */
#include "core/server/module.h"

#include "core/server/sizing.h"
#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/tracking/tracking.h"

#define TICK_MS 50u
#define TRIMS_PER_TICK 16u

extern const struct module tracking_module;

struct tracking *tracking_of(const struct server *server)
{
    return module_state(server, &tracking_module);
}

void tracking_observe(struct tracking *t)
{
    bool on = t->n_readers > 0 || t->n_outbound > 0;

    server_enable_filter(t->server, &reads_filter, t->n_readers > 0);
    if (on != t->is_observing) store_enable_changes(t->server->store, on);
    t->is_observing = on;
}

/* on_changed() sends the invalidations for a write. In a cluster, only the node that replies to the
 * writer and the leader of the Raft group do so. */
static void on_changed(void *arg, const struct partition *p, const struct loom_slice *key)
{
    struct tracking *t = arg;
    struct cluster *cluster = t->server->cluster;

    if (cluster != NULL && !store_writer.answers && !t->server->broadcast->leads(cluster, p))
        return;
    pthread_mutex_lock(&t->lock);
    table_invalidate(t, key, store_writer.node == 0 ? store_writer.client : 0);
    nodes_send_invalidation(t, key);
    /* Otherwise the wakeup follows when the writing client has been served, so that the keys of one
     * MSET are sent together. */
    if (store_writer.client == 0 || store_writer.answers) invalidations_wake(t);
    pthread_mutex_unlock(&t->lock);
}

/* ---- settings -------------------------------------------------------------------------------- */

struct tracking_config {
    uint32_t max_keys;         /* Can be changed at run time. */
    uint64_t max_memory_bytes; /* Can be changed at run time. */
    uint32_t lease_ms;
};

static int tracking_apply(struct server *server, struct error *error)
{
    const struct tracking_config *settings = config_values(server->config, tracking_module.options);
    struct tracking *t = tracking_of(server);

    (void)error;
    for (bool more = true; more;) {
        pthread_mutex_lock(&t->lock);
        /* Set the pointer only once, because other threads read it without the lock. */
        if (t->server == NULL) t->server = server;
        t->max_keys = settings->max_keys;
        t->max_bytes = settings->max_memory_bytes;
        more = table_trim(t, TRIM_BATCH);
        invalidations_wake(t);
        pthread_mutex_unlock(&t->lock);
    }
    return 0;
}

static uint64_t default_table_memory(const struct config *config)
{
    return sizing_share(config, 256u << 20);
}

#define CONFIG_VALUES struct tracking_config
/* clang-format off */
static const struct config_def tracking_settings[] = {
    CONFIG_DEF("tracking", "max_keys", U32, max_keys, "1000000", 0, UINT32_MAX,
        "The maximum number of keys tracked for client-side caching. Beyond it, the oldest keys "
        "are invalidated. 0 means no limit.",
        .apply = tracking_apply, .redis = "tracking-table-max-keys"),
    CONFIG_DEF("tracking", "max_memory", SIZE, max_memory_bytes, "auto",
        64 * KIB_BYTES, TIB_BYTES,
        "The maximum memory for the table of keys tracked for client-side caching. Beyond it, the "
        "oldest keys are invalidated. This memory does not count towards storage.max_memory. "
        "auto is 1/16 of storage.max_memory, at most 256MiB, and less in a container.",
        .automatic = default_table_memory, .accepts = "auto, or a size of at least 64KiB",
        .apply = tracking_apply),
    CONFIG_DEF("tracking", "lease", MS, lease_ms, "1000ms", 400, MINUTE_MS,
        "If a node has no contact with a leader for this long, it invalidates the caches of all "
        "its tracking clients. Writes wait up to 1.25 times this long for an unresponsive node "
        "that has tracking clients."),
    {0},
};
/* clang-format on */

/* ---- startup and shutdown -------------------------------------------------------------------- */

static void on_timer(uv_timer_t *timer)
{
    struct tracking *t = timer->data;

    if (t->server->cluster != NULL && LOAD_RELAXED(t->server->serving)) nodes_tick(t);
    for (uint32_t n = 0, more = true; more && n < TRIMS_PER_TICK; n++) {
        pthread_mutex_lock(&t->lock);
        more = table_trim(t, TRIM_BATCH);
        pthread_mutex_unlock(&t->lock);
    }
    pthread_mutex_lock(&t->lock);
    tracking_observe(t);
    invalidations_wake(t); /* Retry wakeups that failed because memory was exhausted. */
    fence_tick(t, clock_boot_ms());
    pthread_mutex_unlock(&t->lock);
}

static int tracking_attach(struct server *server, struct error *error)
{
    const struct tracking_config *settings = config_values(server->config, tracking_module.options);
    struct observers *observers = store_observers(server->store);
    struct tracking *t = tracking_of(server);

    t->fence = store_fence(server->store);
    t->lease_ms = settings->lease_ms;
    random_entropy(&t->seed, sizeof t->seed);
    observers->changed = on_changed;
    observers->changed_arg = t;
    if (server->cluster != NULL)
        server->broadcast->listen(server->cluster, BROADCAST_TRACKING, nodes_receive, t);
    uv_timer_init(&server->uv, &t->timer);
    t->timer.data = t;
    uv_timer_start(&t->timer, on_timer, TICK_MS, TICK_MS);
    return tracking_apply(server, error);
}

static void tracking_detach(struct server *server)
{
    struct tracking *t = tracking_of(server);

    if (t->timer.data != NULL) uv_close((uv_handle_t *)&t->timer, NULL);
}

static void tracking_client_statistics(struct statistics_reader *f)
{
    STATISTIC(f, "tracking_clients", LOAD_RELAXED(tracking_of(f->server)->n_readers),
              GAUGE("loomcache_tracking_clients",
                    "Number of clients that have CLIENT TRACKING enabled."));
}

static void tracking_statistics(struct statistics_reader *f)
{
    const struct tracking *t = tracking_of(f->server);

    STATISTIC(f, "tracking_total_keys", LOAD_RELAXED(t->n_keys),
              GAUGE("loomcache_tracking_keys", "Number of keys tracked for client-side caching."));
    STATISTIC(f, "tracking_total_items", LOAD_RELAXED(t->n_items));
    STATISTIC(f, "tracking_total_prefixes", LOAD_RELAXED(t->n_prefixes));
    STATISTIC(f, "tracking_used_memory", LOAD_RELAXED(t->used_bytes),
              GAUGE("loomcache_tracking_bytes",
                    "Memory used by the table of tracked keys and prefixes, in bytes."));
    STATISTIC(f, "tracking_invalidations", LOAD_RELAXED(t->n_invalidations),
              COUNTER("loomcache_tracking_invalidations_total",
                      "Number of invalidations queued for clients."));
    STATISTIC(f, "tracking_cache_drops", LOAD_RELAXED(t->n_drops),
              COUNTER("loomcache_tracking_drops_total",
                      "Number of times that all client-side caches were invalidated because of a "
                      "network partition or a leader change."));
    STATISTIC(
        f, "tracking_wait_timeouts", LOAD_RELAXED(t->n_timeouts),
        COUNTER("loomcache_tracking_timeouts_total",
                "Number of times that writes timed out waiting for a node or I/O thread to send "
                "invalidations."));
}

struct client_ops tracker_ops = {.before_reply = invalidations_send, .ended = tracker_end};

const struct module tracking_module = {
    .name = "tracking",
    .state_bytes = sizeof(struct tracking),
    .options = &(const struct config_table){tracking_settings,
                                            .values_bytes = sizeof(struct tracking_config)},
    .commands = (const struct command *const[]){command_defs_tracking, NULL},
    .statistics =
        (const struct statistics_source[]){
            {.section = STATISTICS_CLIENTS, .report = tracking_client_statistics},
            {.section = STATISTICS_STATS, .report = tracking_statistics},
            {0}},
    .start = {[MODULE_ATTACH] = tracking_attach},
    .stop = {[MODULE_DETACH] = tracking_detach},
    .client = &tracker_ops,
    .filters = {&reads_filter},
};
