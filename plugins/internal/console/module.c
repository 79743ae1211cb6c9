/* This file defines the console module and its settings. */
#include "core/server/module.h"

#include <sys/utsname.h>

#include "core/base/log.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/console/console.h"
#include "plugins/internal/console/figures.h"

static int verify_hosts(const struct option_value *value, struct error *error)
{
    const char *text = value->as.text;

    if (text[strspn(text, CONFIG_ID_LETTERS ", ")] == '\0') return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "expected DNS names separated by commas, without ports or wildcards");
}

#define CONFIG_VALUES struct console_config
/* clang-format off */
static const struct config_def console_defs[] = {
    CONFIG_DEF("console", "allow_open", BOOL, allow_open, "false", 0, 0,
        "If true, the web console gives full access without a password to requests that do not "
        "come from loopback. If false, they get only figures: no key names, values, clients, "
        "settings or changes."),
    CONFIG_DEF("console", "hosts", STR, hosts, "", 0, 1024,
        "The DNS names under which the web console may be opened, besides localhost and the name "
        "of the machine. IP addresses are always accepted. Other names are refused, which prevents "
        "DNS rebinding.",
        .verify = verify_hosts, .accepts = "DNS names, separated by commas"),
    CONFIG_DEF("console", "history", MS, history_ms, "1h", 72000, 7 * DAY_MS,
        "The period that the charts of the web console cover. The node keeps 720 points."),
    CONFIG_DEF("console", "session_timeout", MS, session_timeout_ms, "30min", 1, 7 * DAY_MS,
        "The time without a request after which a login to the web console ends."),
    {0},
};
/* clang-format on */

static const struct config_table console_options = {.defs = console_defs,
                                                    .values_bytes = sizeof(struct console_config)};

static int add_routes(struct server *server, struct console *console, struct error *error)
{
    struct httpd_route route = {.path = "/ui",
                                .content_type = "",
                                .handle = console_handle,
                                .abandon = console_abandon,
                                .arg = console,
                                .owner = console};
    int rc = console->monitoring->serve(server, &route, error);

    route.path = "/";
    return rc > 0 ? console->monitoring->serve(server, &route, error) : rc;
}

/* Without a health port, a cluster member still keeps a history for the consoles of the others. */
static int console_attach(struct server *server, struct error *error)
{
    struct console *console = console_of(server);
    struct utsname machine = {0};

    console->monitoring = service_find(SERVICE_MONITORING);
    if (console->monitoring == NULL) return 0;
    int rc = add_routes(server, console, error);

    if (rc < 0) return error_wrap(error, "[console]");
    console->is_served = rc > 0;
    if (!console->is_served && server->cluster == NULL) return 0;
    console->server = server;
    console->logins.users = &acl_of(server)->user_table;
    console->config = config_values(server->config, &console_options);
    uname(&machine);
    text_add(&console->hosts, "%s,%s", console->config->hosts, machine.nodename);
    if (console->is_served) console_find_policies(console);
    __atomic_store_n(&console->history,
                     history_ring_open(server, console->monitoring, console->config->history_ms),
                     __ATOMIC_RELEASE);
    if (console->history != NULL && !console->hosts.failed) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for the console");
}

/* The address is logged last, so that it appears beside the address of the client port. */
static int console_log_url(struct server *server, struct error *error)
{
    const struct monitoring_api *monitoring = console_of(server)->monitoring;
    struct text url = {0};

    (void)error;
    if (!console_of(server)->is_served) return 0;
    monitoring->add_url(server, &url);
    if (!url.failed) LOG_INFO("console", "the web console is at %.*s/ui", (int)url.used, url.at);
    text_free(&url);
    return 0;
}

static void console_detach(struct server *server)
{
    struct console *console = console_of(server);

    if (console->monitoring != NULL) console->monitoring->remove_routes(server, console);
    history_ring_stop(console->history);
    channels_close(&console->channels);
    logins_free(&console->logins);
}

static void console_close(struct server *server)
{
    struct console *console = console_of(server);

    history_ring_close(console->history);
    text_free(&console->hosts);
    text_free(&console->policies);
}

const struct module console_module = {
    .name = "console",
    .options = &console_options,
    .state_bytes = sizeof(struct console),
    .commands = (const struct command *const[]){figures_commands, NULL},
    .start = {[MODULE_ATTACH] = console_attach, [MODULE_SERVE] = console_log_url},
    .stop = {[MODULE_DETACH] = console_detach, [MODULE_CLOSE] = console_close},
    .surveyed = figures_surveyed,
};
