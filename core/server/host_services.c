/* host_services.c - see host_services.h. */
#include "core/server/host_services.h"

#include <string.h>

#include "core/server/module.h"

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
    const void *found = strcmp(id, LOOM_EXT_LOOP) == 0 ? &loop : NULL;

    (void)arg;
    MODULES_EACH (module)
        if (found == NULL && module->extension != NULL) found = module->extension(id);
    return found;
}

/* Returns the instance, which goes after its services: they may call into its memory until then. */
static struct plugin_instance *withdraw_services(struct host_services *services)
{
    struct plugin_instance *instance = services->instance;

    MODULES_TELL(plugin_closed, services->server, services);
    ext_loop_close(services->loop);
    *services = (struct host_services){0};
    return instance;
}

int host_services_open(struct host_services *services, struct server *server,
                       const struct plugin *plugin, struct error *error)
{
    uint64_t *now_ms = &server->plugin_now_ms;
    const struct plugin_env env = {
        .partition = LOOM_NODE_WIDE, .now_ms = now_ms, .extension = extension, .arg = services};
    size_t n;
    const struct option_setting *settings =
        config_settings(server->config, plugin->kind, plugin->name, &n);
    int rc;

    *services = (struct host_services){.server = server};
    *now_ms = clock_unix_ms();
    rc = ext_loop_open(&server->uv, now_ms, &services->loop, error);
    if (rc == 0) rc = plugin_instance_create(plugin, settings, n, &env, &services->instance, error);
    if (rc != 0) withdraw_services(services);
    return rc;
}

int host_services_failed(struct host_services *services, int code, struct error *error)
{
    return plugin_instance_failed(withdraw_services(services), code, error);
}

void host_services_close(struct host_services *services)
{
    if (services->instance != NULL) plugin_instance_destroy(withdraw_services(services));
}
