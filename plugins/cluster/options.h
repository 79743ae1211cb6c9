/* options.h - this module's settings. */
#ifndef PLUGINS_CLUSTER_OPTIONS_H
#define PLUGINS_CLUSTER_OPTIONS_H

#include "core/config/config_table.h"

enum config_routing { CONFIG_ROUTING_FORWARD = 0, CONFIG_ROUTING_REDIRECT };

struct cluster_config {
    bool enabled;
    uint32_t expect;   /* members of the first start */
    uint32_t replicas; /* of each group */
    uint32_t port;     /* 0: config_cluster_port() */
    const char *bind;  /* "": server.bind; config_cluster_bind() */
    const char *host;  /* "": clustering.h says what then */
    uint32_t routing;  /* enum config_routing */
    uint32_t election_timeout_ms, heartbeat_ms;
    const char *sentinel_name;
    uint32_t wait_ms;
    uint32_t max_staleness_ms;
    uint32_t replace_after_ms;    /* 0: never */
    uint32_t scrub_interval_ms;   /* 0: only when asked */
    uint64_t transfer_rate_bytes; /* a second; 0: no limit */
    bool lease;
    const char *secret; /* "": none */
    uint32_t n_listed;  /* members in LOOMCACHE_NODES; not a key */
};

extern const struct config_table cluster_options;

static inline const struct cluster_config *cluster_config(const struct config *config)
{
    return config_values(config, &cluster_options);
}

/* config_cluster_port - the peers' port: the configured one, else the clients' and 10000; 0: there
 * is no such port.  config_cluster_bind - where it listens. */
uint32_t config_cluster_port(const struct config *config);
const char *config_cluster_bind(const struct config *config);
/* config_cluster_is_open - other machines reach the peers' port, and need prove nothing there. */
bool config_cluster_is_open(const struct config *config);

#endif
