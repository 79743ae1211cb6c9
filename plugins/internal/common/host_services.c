/* This file opens, updates and closes node-wide plugin instances (see host_services.h). */
#include "plugins/internal/common/host_services.h"

#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/config/config_table.h"
#include "core/server/service.h"

static struct ext_loop *loop_of(const struct loom_host *host)
{
    return ((const struct host_services *)plugin_host_arg(host))->loop;
}

static uint64_t host_timer(const struct loom_host *host, uint32_t first_ms, uint32_t repeat_ms,
                           void (*fire)(void *arg), void *arg)
{
    return ext_loop_timer(loop_of(host), first_ms, repeat_ms, fire, arg);
}

static uint64_t host_watch(const struct loom_host *host, int fd, bool readable, bool writable,
                           void (*ready)(void *arg, int fd, bool readable, bool writable),
                           void *arg)
{
    return ext_loop_watch(loop_of(host), fd, readable, writable, ready, arg);
}

static void host_cancel(const struct loom_host *host, uint64_t id)
{
    ext_loop_cancel(loop_of(host), id);
}

static int host_post(const struct loom_host *host, void (*run)(void *arg), void *arg)
{
    return ext_loop_post(loop_of(host), run, arg);
}

static const void *extension(void *arg, const char *id)
{
    static const struct loom_loop loop = {.struct_size = sizeof loop,
                                          .timer = host_timer,
                                          .watch = host_watch,
                                          .cancel = host_cancel,
                                          .post = host_post};

    (void)arg;
    if (strcmp(id, LOOM_EXT_LOOP) == 0) return &loop;
    return slice_begins(slice_of_text(id), "loom.") ? service_find(id) : NULL;
}

/* withdraw_services() closes the services and returns the instance. The instance must be destroyed
 * afterwards, because the services may use its memory until they are closed. */
static struct plugin_instance *withdraw_services(struct host_services *services)
{
    struct plugin_instance *instance = services->instance;
    const struct http_service *http = service_find(SERVICE_HTTP);

    if (http != NULL) http->remove_routes(services->server, services);
    ext_loop_close(services->loop);
    *services = (struct host_services){0};
    return instance;
}

uint32_t host_services_digest(struct config *config, const struct plugin *plugin)
{
    const struct loom_option *options = plugin->options;
    uint32_t crc = 0;

    config_lock(config);
    for (size_t i = 0; i < options_count(options); i++) {
        if (options[i].flags & LOOM_OPTION_LIVE) continue;
        const struct config_key *key = config_find_in(config, plugin->section, options[i].key);
        const char *text = key != NULL ? key->text : ""; /* A new build may lack the option. */

        crc = crc32c(crc, text, strlen(text) + 1);
    }
    config_unlock(config);
    return crc;
}

int host_services_open_with(struct host_services *services, struct server *server,
                            const struct plugin *plugin, const struct option_setting *settings,
                            size_t n_settings, struct error *error)
{
    uint64_t *now_ms = &server->plugin_now_ms;
    const struct plugin_env env = {
        .partition = LOOM_NODE_WIDE, .now_ms = now_ms, .extension = extension, .arg = services};

    *services = (struct host_services){.server = server};
    *now_ms = clock_unix_ms();
    int rc = ext_loop_open(&server->uv, now_ms, &services->loop, error);

    if (rc == 0)
        rc = plugin_instance_create(plugin, settings, n_settings, &env, &services->instance, error);
    if (rc == 0) services->digest = host_services_digest(server->config, plugin);
    else withdraw_services(services);
    return rc;
}

int host_services_open(struct host_services *services, struct server *server,
                       const struct plugin *plugin, struct error *error)
{
    size_t n;

    config_lock(server->config);
    const struct option_setting *settings =
        config_settings(server->config, plugin->kind, plugin->name, &n);
    int rc = host_services_open_with(services, server, plugin, settings, n, error);

    config_unlock(server->config);
    return rc;
}

bool host_services_is_stale(const struct host_services *services)
{
    return services->digest !=
           host_services_digest(services->server->config, services->instance->plugin);
}

int host_services_failed(struct host_services *services, int code, struct error *error)
{
    return plugin_instance_failed(withdraw_services(services), code, error);
}

void host_services_update(struct host_services *services)
{
    struct plugin_instance *instance = services->instance;
    struct config *config = services->server->config;
    const char *section = instance->plugin->section;
    char text[OPTION_TEXT_MAX];
    struct option_value current, wanted;

    for (size_t i = 0; i < options_count(instance->plugin->options); i++) {
        const struct loom_option *option = &instance->plugin->options[i];

        if (!(option->flags & LOOM_OPTION_LIVE)) continue;
        /* The lock is released before the plugin's option_changed() runs, which may read the
         * metrics. */
        config_lock(config);
        const struct config_key *key = config_find_in(config, section, option->key);
        bool is_current_build = key != NULL && key->plugin == instance->plugin;

        if (is_current_build) snprintf(text, sizeof text, "%s", key->text);
        config_unlock(config);
        if (!is_current_build) continue;
        option_load(option, instance->self, &current);
        if (option_parse(option, text, &wanted, NULL) != 0 || option_equal(&current, &wanted))
            continue;
        if (plugin_instance_change(instance, option, &wanted) != 0)
            LOG_ERROR("plugin",
                      "cannot change plugin option %s.%s: out of memory. The previous value is "
                      "still in use",
                      section, option->key);
    }
}

void host_services_close(struct host_services *services)
{
    if (services->instance == NULL) return;
    plugin_instance_stop(services->instance);
    plugin_instance_destroy(withdraw_services(services));
}
