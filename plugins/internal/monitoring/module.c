/* This file defines the monitoring module. It connects the slow log, the health endpoints and the
 * exporter plugins to the server. */
#include <stdio.h>
#include <string.h>

#include "core/plugin/slow.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn.h"
#include "plugins/internal/monitoring/api.h"
#include "plugins/internal/monitoring/health.h"
#include "plugins/internal/monitoring/info.h"
#include "plugins/internal/monitoring/monitoring.h"
#include "plugins/internal/monitoring/options.h"
#include "plugins/internal/tls/api.h"

/* ---- slow log and latency monitor ------------------------------------------------------------ */

static void on_slow_command(const struct call *call, const struct command_outcome *outcome)
{
    uint64_t ns = outcome->took_ns;
    struct events *events = &monitoring_of(server_of(call))->events;
    char peer[64] = "";

    events_add_spike(events, "command", ns, clock_unix_ms());
    if (call->command == NULL) return;
    if (!call->detached) conn_peer(conn_of(call->session), peer, sizeof peer);
    events_add_command(events, call, ns, peer, call->detached ? NULL : call->session->name);
}

static const struct command_filter slowlog_filter = {.selects = FILTER_SLOW,
                                                     .after = on_slow_command};

static void record_latency(struct server *server, const char *event, uint64_t ns)
{
    events_add_spike(&monitoring_of(server)->events, event, ns, clock_unix_ms());
}

/* ---- HTTP: health, and the pages of plugins -------------------------------------------------- */

static int health_body(void *arg, struct loom_writer *out)
{
    const struct health_page *page = arg;

    return health_render(page->server, slice_of_text(page->path), out);
}

static int open_health(struct server *server, struct error *error)
{
    static const char *const health_paths[HEALTH_PATHS] = {"/health", "/livez", "/readyz"};
    struct monitoring *state = monitoring_of(server);
    const struct config *config = server->config;
    int rc = 0;

    for (size_t i = 0; i < HEALTH_PATHS && rc == 0; i++) {
        state->pages[i] = (struct health_page){server, health_paths[i]};
        rc = httpd_serve(state->httpd,
                         &(struct httpd_route){.bind = monitoring_config(config)->health.bind,
                                               .port = monitoring_config(config)->health.port,
                                               .path = health_paths[i],
                                               .content_type = HEALTH_CONTENT_TYPE,
                                               .body = health_body,
                                               .arg = &state->pages[i],
                                               .owner = state},
                         error);
    }
    return rc == 0 ? 0 : error_wrap(error, "[health]");
}

static int host_serve(const struct loom_host *host, const char *bind, uint32_t port,
                      const char *path, const char *content_type,
                      int (*body)(void *arg, struct loom_writer *out), void *arg)
{
    const struct host_services *services = plugin_host_arg(host);
    const struct httpd_route route = {.bind = bind,
                                      .port = port,
                                      .path = path,
                                      .content_type = content_type,
                                      .body = body,
                                      .arg = arg,
                                      .owner = services};
    struct error error;
    int rc = httpd_serve(monitoring_of(services->server)->httpd, &route, &error);

    return rc == 0 ? 0 : host->set_error(host, rc, NULL, "%s", error.text);
}

static const struct loom_http http_extension = {.struct_size = sizeof http_extension,
                                                .serve = host_serve};

static void remove_routes(struct server *server, const void *owner)
{
    httpd_remove_routes(monitoring_of(server)->httpd, owner);
}

static int serve_on_health_port(struct server *server, const struct httpd_route *route,
                                struct error *error)
{
    struct httpd_route placed = *route;

    placed.bind = monitoring_config(server->config)->health.bind;
    placed.port = monitoring_config(server->config)->health.port;
    int rc = httpd_serve(monitoring_of(server)->httpd, &placed, error);

    return rc != 0 ? rc : placed.port != 0;
}

static void add_health_url(const struct server *server, struct text *url)
{
    const struct observe_config *config = monitoring_config(server->config);
    const struct tls_api *tls = tls_find();
    bool is_https = tls != NULL && (tls->mode(server->certificates, TLS_FOR_HTTP) == TLS_ON ||
                                    tls->client_mode(server->certificates) == TLS_ON);
    struct config_address all[CONFIG_ADDRESSES_MAX];
    int n = config_addresses(config->health.bind, all, CONFIG_ADDRESSES_MAX, &(struct error){0});

    text_add(url, "%s://", is_https ? "https" : "http");
    if (n <= 0 || option_lists_word("127.0.0.1,0.0.0.0,::", all[0].text))
        text_add(url, "localhost");
    else text_add(url, all[0].family == AF_INET6 ? "[%s]" : "%s", all[0].text);
    text_add(url, ":%u", (unsigned)config->health.port);
}

static const struct monitoring_api monitoring_functions = {
    .serve = serve_on_health_port,
    .remove_routes = remove_routes,
    .add_url = add_health_url,
    .resume = httpd_resume,
    .respond = httpd_respond,
    .totals = info_totals,
    .command = info_command,
};

/* ---- exporters ------------------------------------------------------------------------------- */

static const struct loom_metric *const *sample_for_exporter(void *server, size_t *ret_n)
{
    return metrics_sample(&monitoring_of(server)->metrics, server, ret_n);
}

#define EXPORTER_SLOTS (2 * CONFIG_EXPORTERS_MAX)

/* find_exporter() returns the slot of the running exporter with this name, or NULL.
 * For the name "", it returns a free slot. */
static struct host_services *find_exporter(struct server *server, const char *name)
{
    struct host_services *all = monitoring_of(server)->exporters;

    for (size_t i = 0; i < EXPORTER_SLOTS; i++)
        if (strcmp(all[i].instance != NULL ? all[i].instance->plugin->name : "", name) == 0)
            return &all[i];
    return NULL;
}

static int open_exporter(struct server *server, const struct plugin *plugin, struct error *error)
{
    struct host_services *exporter = find_exporter(server, "");
    const struct loom_exporter_ops *ops = plugin->ops;
    int rc = host_services_open(exporter, server, plugin, error);

    if (rc != 0) return rc;
    struct plugin_instance *instance = exporter->instance;

    SLOW_CALL(rc = ops->init(instance->self, &instance->host, &monitoring_of(server)->source));
    return rc == 0 ? 0 : host_services_failed(exporter, rc, error);
}

/* keep_exporters() stops all exporters except the n plugins in kept, and updates the options of
 * these plugins. */
static void keep_exporters(struct server *server, const struct plugin *const *kept, size_t n)
{
    for (size_t i = EXPORTER_SLOTS, k; i-- > 0;) {
        struct host_services *exporter = &monitoring_of(server)->exporters[i];

        if (exporter->instance == NULL) continue;
        for (k = 0; k < n && kept[k] != exporter->instance->plugin;) k++;
        if (k < n) host_services_update(exporter);
        else host_services_close(exporter);
    }
}

static void close_exporters(struct server *server) { keep_exporters(server, NULL, 0); }

/* swap_exporters() starts the newly configured exporters before it stops those that are no longer
 * configured. An exporter with a new build or new options may need the port of its old instance, so
 * that instance stops first. After a failure, the next call restarts it. */
static int swap_exporters(struct server *server, struct error *error)
{
    const struct plugin *const *wanted = server->config->exporter_plugins;
    const size_t n = server->config->n_exporters;
    struct host_services *started[CONFIG_EXPORTERS_MAX];
    size_t n_started = 0;
    int rc = 0;

    /* The first pass starts the additional exporters, whose failure then disturbs no other. */
    for (int replaces = 0; replaces < 2; replaces++)
        for (size_t i = 0; rc == 0 && i < n; i++) {
            struct host_services *old = find_exporter(server, wanted[i]->name);

            if ((old != NULL) != replaces) continue;
            if (old != NULL && old->instance->plugin == wanted[i] && !host_services_is_stale(old))
                continue;
            if (old != NULL) host_services_close(old);
            rc = open_exporter(server, wanted[i], error);
            if (rc == 0) started[n_started++] = find_exporter(server, wanted[i]->name);
        }
    if (rc == 0) keep_exporters(server, wanted, n);
    while (rc != 0 && n_started > 0) host_services_close(started[--n_started]);
    return rc;
}

/* ---- the module ------------------------------------------------------------------------------ */

static int monitoring_open(struct server *server, struct error *error)
{
    struct monitoring *state = monitoring_of(server);
    struct httpd_settings settings = HTTPD_SETTINGS;

    state->events = (struct events)EVENTS_OFF;
    state->source = (struct loom_metrics){sizeof state->source, sample_for_exporter, server};
    settings.uv = &server->uv;
    settings.tls = tls_find();
    settings.certificates = server->certificates;
    settings.allow_open = server->config->server.allow_open || server_password_required(server);
    return httpd_open(&settings, &state->httpd, error);
}

static int monitoring_attach(struct server *server, struct error *error)
{
    int rc = open_health(server, error);

    if (rc == 0) rc = monitoring_apply_thresholds(server, error);
    for (size_t i = 0; rc == 0 && i < server->config->n_exporters; i++)
        rc = open_exporter(server, server->config->exporter_plugins[i], error);
    return rc;
}

static void monitoring_close(struct server *server)
{
    httpd_close(monitoring_of(server)->httpd);
    metrics_free(&monitoring_of(server)->metrics);
    events_free(&monitoring_of(server)->events);
}

static const struct command monitoring_commands[] = {
    CMD_DEF("info", info_run, -1, COMMAND_LOADING | COMMAND_REPORTS, "server", "1.0.0",
            "[section [section ...]]",
            "Returns information and statistics about the node, as name:value lines grouped in "
            "sections.",
            .acl.categories = LOOM_CATEGORY_DANGEROUS),
    CMD_CONTAINER("latency", cmd_defs_latency, "server", "2.8.13",
                  "A container for the latency monitoring commands."),
    CMD_CONTAINER("memory", cmd_defs_memory, "server", "4.0.0",
                  "A container for the memory diagnostics commands."),
    CMD_CONTAINER("slowlog", cmd_defs_slowlog, "server", "2.2.12",
                  "A container for the slow log commands."),
    CMD_END,
};

const struct module monitoring_module = {
    .name = "monitoring",
    .options = &monitoring_options,
    .state_bytes = sizeof(struct monitoring),
    .commands = (const struct command *const[]){monitoring_commands, NULL},
    .statistics = monitoring_statistics,
    .services =
        (const struct service[]){
            {SERVICE_MONITORING, &monitoring_functions},
            {SERVICE_LATENCY, &(const struct latency_service){record_latency}},
            {SERVICE_HTTP, &(const struct http_service){health_respond, remove_routes}},
            {LOOM_EXT_HTTP, &http_extension},
            {0}},
    .start = {[MODULE_OPEN] = monitoring_open, [MODULE_ATTACH] = monitoring_attach},
    .stop = {[MODULE_DETACH] = close_exporters, [MODULE_CLOSE] = monitoring_close},
    .tick = info_tick,
    .filters = {&slowlog_filter},
    .reset_stats = info_reset,
    .plugins_changed = swap_exporters,
};
