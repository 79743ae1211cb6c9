/* This file starts and stops the storage tier (tier.h) together with the node. The tier
 * starts either empty or warm. A warm start reloads the keys that the previous run saved in the
 * backend. */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/server/conn_requests.h"
#include "core/server/listen.h"
#include "core/server/run.h"
#include "plugins/internal/tiering/tier.h"
#include "plugins/internal/tiering/tiering.h"

extern const struct module tiering_module;

struct tiering {
    bool is_warm;
    /* Signaled when loading has ended. loaded.data is non-NULL once it is initialized. */
    uv_async_t loaded;
    struct error failure; /* Error of the warm start, or code 0. */
};

static struct tiering *tiering_of(const struct server *server)
{
    return module_state(server, &tiering_module);
}

static void on_tier_woken(void *server) { requests_wake(server); }

static bool tiering_is_loading(void *server)
{
    return LOAD_RELAXED(((struct server *)server)->n_loading) > 0;
}

static void on_tier_loaded(void *server, const struct error *failure)
{
    if (failure != NULL) tiering_of(server)->failure = *failure;
    uv_async_send(&tiering_of(server)->loaded);
}

static void on_loaded_async(uv_async_t *loaded)
{
    const struct error *failure = &tiering_of(loaded->data)->failure;

    server_loaded(loaded->data, failure->code != 0 ? failure : NULL);
}

static int tiering_open(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    struct tiering *own = tiering_of(server);
    struct tier_settings settings = {.backend = config->storage_plugin,
                                     .max_stored_bytes = tiering_config(config)->max_stored_bytes,
                                     .n_readers = tiering_config(config)->readers,
                                     .timeout_ms = tiering_config(config)->timeout_ms,
                                     .now_ms = &server->now_ms,
                                     .woken = on_tier_woken,
                                     .loaded = on_tier_loaded,
                                     .is_loading = tiering_is_loading,
                                     .arg = server};

    if (settings.backend == NULL) return 0;
    settings.options =
        config_settings(config, PLUGIN_STORAGE, config->storage.backend, &settings.n_options);
    /* In cache mode, other nodes may have overwritten the keys that this node saved. */
    settings.is_warm = own->is_warm =
        tiering_config(config)->save_within_ms != 0 && config->node.mode == NODE_MEMORY;
    server->n_loading += own->is_warm;
    return tier_open(server->store, &settings, error);
}

/* tiering_attach() starts the tier before WAL recovery begins, because recovery may need it. */
static int tiering_attach(struct server *server, struct error *error)
{
    struct tiering *own = tiering_of(server);

    if (!store_has_tier(server->store)) return 0;
    if (uv_async_init(&server->uv, &own->loaded, on_loaded_async) != 0)
        return error_set(error, LOOM_E_IO,
                         "cannot start the storage backend: uv_async_init() failed");
    own->loaded.data = server;
    listeners_delay(server, LISTEN_SHORT_LOAD_MS);
    server_enable_filter(server, &waiting_filter, true);
    return tier_start(server->store, error);
}

static void tiering_halt(struct server *server)
{
    uint32_t within_ms = tiering_config(server->config)->save_within_ms;
    struct error error;
    uint64_t n_keys;

    if (server->store == NULL || !store_has_tier(server->store)) return;
    tier_halt(server->store);
    if (!tiering_of(server)->is_warm) return;
    shutdown_prolong(within_ms);
    if (tier_save(server->store, within_ms, &n_keys, &error) != 0)
        LOG_ERROR("storage",
                  "cannot save the keys for a warm start: %s. The next start will be empty",
                  error.text);
    else if (n_keys > 0) LOG_INFO("storage", "saved for a warm start: %" PRIu64 " keys", n_keys);
    shutdown_prolong(0);
}

static void tiering_close(struct server *server)
{
    struct tiering *own = tiering_of(server);

    if (own->loaded.data != NULL) uv_close((uv_handle_t *)&own->loaded, NULL);
}

static const struct doctor_check tiering_checks[] = {
    {"storage_failing", tiering_check, .is_probed = true}, {0}};

const struct module tiering_module = {
    .name = "tiering",
    .state_bytes = sizeof(struct tiering),
    .options = &tiering_options,
    .statistics =
        (const struct statistics_source[]){{STATISTICS_LOOMCACHE, .report = tiering_statistics},
                                           {0}},
    .services = (const struct service[]){{SERVICE_CHECKS, tiering_checks}, {0}},
    .start = {[MODULE_OPEN] = tiering_open, [MODULE_ATTACH] = tiering_attach},
    .stop = {[MODULE_HALT] = tiering_halt, [MODULE_CLOSE] = tiering_close},
    .filters = {&waiting_filter},
    .before_sleep = waiting_before_sleep,
};
