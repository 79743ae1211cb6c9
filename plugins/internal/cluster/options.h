/* This header declares the settings of the cluster module. */
#ifndef PLUGINS_INTERNAL_CLUSTER_OPTIONS_H
#define PLUGINS_INTERNAL_CLUSTER_OPTIONS_H

#include "core/config/config_table.h"

enum config_routing { CONFIG_ROUTING_FORWARD = 0, CONFIG_ROUTING_REDIRECT };
enum config_cluster_mode { CONFIG_CLUSTER_REPLICATED = 0, CONFIG_CLUSTER_CACHE };

enum config_view { CONFIG_VIEW_AUTO = 0, CONFIG_VIEW_STANDALONE, CONFIG_VIEW_RAFT };
enum config_role { CONFIG_ROLE_VOTER = 0, CONFIG_ROLE_READER };

struct cluster_config {
    bool enabled;
    uint32_t mode; /* An enum config_cluster_mode value. */
    uint32_t cache_lease_ms;
    uint32_t expect;      /* Number of nodes required to bootstrap the cluster. */
    uint32_t replicas;    /* Number of members of each group. */
    uint32_t port;        /* Peer port, or 0 for the default. Use config_cluster_port(). */
    const char *bind;     /* Listen addresses, or "" for server.bind. Use config_cluster_bind(). */
    const char *host;     /* Announced host name, or "" for the default (see clustering.h). */
    uint32_t routing;     /* An enum config_routing value. */
    uint32_t client_view; /* An enum config_view value. This setting is live. */
    uint32_t election_timeout_ms, heartbeat_ms;
    const char *sentinel_name;
    uint32_t sentinel_port; /* 0 means that there is no Sentinel port. */
    uint32_t wait_ms;
    uint32_t max_staleness_ms;
    uint32_t replace_after_ms; /* 0 disables automatic replacement. */
    uint32_t leave_timeout_ms; /* 0 means that a stopping node never leaves. */
    bool auto_rejoin;
    uint32_t scrub_interval_ms;   /* 0 disables periodic scrubs. */
    uint64_t transfer_rate_bytes; /* Bytes per second, or 0 for no limit. */
    bool lease;
    bool exec_by_group; /* This setting is live. */
    const char *secret; /* Shared secret, or "" for none. */
    const char *second_secret;
    const char *zone, *machine; /* The names in [node], or "" if unknown. */
    uint32_t role;              /* An enum config_role value. */
    uint32_t n_listed;          /* Number of nodes in LOOMCACHE_NODES. This is not a setting. */
};

extern const struct config_table cluster_options;

static inline const struct cluster_config *cluster_config(const struct config *config)
{
    return config_values(config, &cluster_options);
}

static inline bool config_is_cache(const struct config *config)
{
    return cluster_config(config)->mode == CONFIG_CLUSTER_CACHE;
}

/* config_cluster_port() returns the peer port: cluster.port if it is set, or else the client port
 * plus 10000. It returns 0 if that is not a valid port. config_cluster_bind() returns the addresses
 * on which the peer port listens. */
uint32_t config_cluster_port(const struct config *config);
const char *config_cluster_bind(const struct config *config);
/* config_cluster_is_open() returns true if other machines can reach the peer port and need no
 * authentication there. */
bool config_cluster_is_open(const struct config *config);

#endif
