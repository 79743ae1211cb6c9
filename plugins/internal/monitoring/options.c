/* This file defines the [health] settings, and the settings of the slow log and the latency
 * monitor. */
#include "plugins/internal/monitoring/options.h"

#include <inttypes.h>
#include <string.h>

#include "core/server/server.h"
#include "plugins/internal/monitoring/monitoring.h"

int monitoring_apply_thresholds(struct server *server, struct error *error)
{
    const struct observe_config *own = monitoring_config(server->config);
    uint64_t ns = events_configure(&monitoring_of(server)->events, own->slowlog_threshold_us,
                                   own->slowlog_len, own->latency_threshold_ms);

    (void)error;
    for (uint32_t i = 0; i < server->n_loops; i++)
        STORE_RELAXED(server->loops[i]->executor.slow_ns, ns);
    return 0;
}

static int check_health_port(const struct config *config, struct error *error)
{
    struct config_address mine[CONFIG_ADDRESSES_MAX], other[CONFIG_ADDRESSES_MAX];
    uint32_t port = monitoring_config(config)->health.port;
    int n, m;

    if (!config->server.enabled || port == 0 || port != config->server.port) return 0;
    n = config_addresses(config->server.bind, mine, CONFIG_ADDRESSES_MAX, error);
    m = config_addresses(monitoring_config(config)->health.bind, other, CONFIG_ADDRESSES_MAX,
                         error);
    for (int i = 0; i < n; i++)
        for (int j = 0; j < m; j++)
            if (mine[i].dual || other[j].dual || strcmp(mine[i].text, other[j].text) == 0)
                return error_set(error, LOOM_E_CONFIG,
                                 "port conflict: [server] port and [health] port are both %u on "
                                 "%s. Change one of them, or set the health port to 0 (the client "
                                 "port also answers GET /health)",
                                 config->server.port, mine[i].text);
    return 0;
}

static int set_microseconds(const char *value, struct config_translation *ret, struct error *error)
{
    uint64_t n;

    if (*value == '-') strcpy(ret->text, "off");
    else if (bytes_to_u64(slice_of_text(value), &n))
        snprintf(ret->text, sizeof ret->text, "%" PRIu64 "us", n);
    else
        return error_set(error, LOOM_E_CONFIG,
                         "expected a whole number of microseconds, or -1 to disable the slow log");
    return 0;
}

#define CONFIG_VALUES struct observe_config
/* clang-format off */
static const struct config_def defs[] = {
    CONFIG_DEF("server", "slowlog_threshold", US, slowlog_threshold_us, "10ms", 0, 0,
        "Commands that take at least this long are recorded in the slow log (SLOWLOG). 0 "
        "records all commands, and off records none.",
        .apply = monitoring_apply_thresholds, .redis = "slowlog-log-slower-than",
        .set = set_microseconds),
    CONFIG_DEF("server", "slowlog_len", U32, slowlog_len, "128", 0, 100000,
        "The maximum number of entries in the slow log.",
        .apply = monitoring_apply_thresholds, .redis = "slowlog-max-len"),
    CONFIG_DEF("server", "latency_threshold", MS, latency_threshold_ms, "0", 0, DAY_MS,
        "Events that take at least this long are recorded by the latency monitor (LATENCY). 0 "
        "disables the monitor.",
        .apply = monitoring_apply_thresholds, .redis = "latency-monitor-threshold"),

    CONFIG_DEF("health", "port", U32, health.port, "8080", 0, 65535,
        "The HTTP port for /health, /livez, /readyz and the web console. 0 disables this port."),
    CONFIG_DEF("health", "bind", STR, health.bind, "localhost", 0, 1024,
        "The addresses on which the health port listens, in the same format as [server] bind.",
        .verify = config_verify_bind, .accepts = CONFIG_ACCEPTS_BIND),
    {0},
};
/* clang-format on */

const struct config_table monitoring_options = {
    .defs = defs, .values_bytes = sizeof(struct observe_config), .check = check_health_port};
