/* This file determines the address of this node, and provides the extension LOOM_EXT_NODE.
 *
 * The host name that a node announces is the first of these that applies:
 * 1. The value of cluster.host.
 * 2. The host that discovery lists for its node.id.
 * 3. "localhost", if the node listens only on the loopback interface.
 * 4. The host name of the machine. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/options.h"

/* discovered_host() returns the host that discovery lists for node `id`, or NULL if there is
 * none. */
static const char *discovered_host(const struct peers *peers, const char *id)
{
    size_t n = strlen(id);

    for (size_t i = 0; i < peers->n; i++)
        if (strcmp(peers->all[i].name, id) == 0) return peers->all[i].host;
    /* A numeric id such as "10" must not match the address 10.0.0.1. */
    if (strspn(id, "0123456789.") == n) return NULL;
    /* A pod named cache-0 is listed as cache-0.service, and only that name resolves on other
     * nodes. */
    for (size_t i = 0; i < peers->n; i++) {
        const char *host = peers->all[i].host;

        if (strncmp(host, id, n) == 0 && (host[n] == '\0' || host[n] == '.')) return host;
    }
    return NULL;
}

static void own_host(struct server *server, char *ret, size_t capacity)
{
    const struct config *config = server->config;
    const char *host = cluster_config(config)->host;

    if (*host == '\0') host = discovered_host(&clustering_of(server)->peers, config->node.id);
    if (host != NULL) snprintf(ret, capacity, "%s", host);
    else if (!config_is_remote(config_cluster_bind(config))) snprintf(ret, capacity, "localhost");
    else if (gethostname(ret, capacity) != 0 || ret[0] == '\0')
        snprintf(ret, capacity, "%s", config->node.id);
    ret[capacity - 1] = '\0';
}

const char *identity_announce(struct server *server)
{
    struct identity *own = &clustering_of(server)->identity;

    own_host(server, own->host, sizeof own->host);
    own->is_announced = true;
    return own->host;
}

static struct server *server_of_host(const struct loom_host *host)
{
    return ((const struct host_services *)plugin_host_arg(host))->server;
}

static const struct loom_peer *identity_self(const struct loom_host *host)
{
    struct server *server = server_of_host(host);
    struct clustering *c = clustering_of(server);
    struct identity *own = &c->identity;
    const struct config *config = server->config;

    /* This needs no lock: of these settings only the zone changes, and on this thread. */
    if (!own->is_announced) own_host(server, own->host, sizeof own->host);
    snprintf(own->zone, sizeof own->zone, "%s", cluster_config(config)->zone);
    snprintf(own->machine, sizeof own->machine, "%s", cluster_config(config)->machine);
    own->self = (struct loom_peer){.struct_size = sizeof own->self,
                                   .port = (uint16_t)config_client_port(config),
                                   .cluster_port = c->bus != NULL ? bus_port(c->bus) : 0,
                                   .name = config->node.id,
                                   .host = own->host,
                                   .zone = own->zone,
                                   .machine = own->machine};
    return &own->self;
}

static bool identity_is_stopping(const struct loom_host *host)
{
    const struct server *server = server_of_host(host);

    /* A node whose start has failed closes its plugins without a shutdown. */
    return LOAD_RELAXED(server->stopping) || clustering_of(server)->discovery.is_closed;
}

const struct loom_node identity_extension = {.struct_size = sizeof identity_extension,
                                             .self = identity_self,
                                             .is_stopping = identity_is_stopping};
