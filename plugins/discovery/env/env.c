/* This plugin reads the peers from one of two environment variables:
 *
 *   LOOMCACHE_NODES   all members of the cluster
 *   LOOMCACHE_SEEDS   some nodes to contact for the member list; ignored if LOOMCACHE_NODES is set
 *
 * The environment does not change while the process runs. So init() reports the peers, and no
 * refresh() is needed. If neither variable has a value, the set of peers is empty and the node runs
 * alone. */
#include <loomcache/discovery.h>

#include <stdlib.h>

#include "../common/peers.h"

struct env {
    char unused; /* A plugin instance must have a non-zero size. */
};

static bool is_set(const char *variable)
{
    const char *value = getenv(variable);

    return value != NULL && value[0] != '\0';
}

/* read_peers() parses the variable into *peers. The caller must call peers_free(), even after an
 * error. */
static int read_peers(const struct loom_host *host, struct peers *peers)
{
    const char *variable = is_set("LOOMCACHE_NODES") ? "LOOMCACHE_NODES" : "LOOMCACHE_SEEDS";
    char why[PEERS_ERROR_MAX];

    peers_init(peers, host);
    int rc = is_set(variable) ? peers_parse(peers, getenv(variable), why) : 0;

    return rc == 0 ? 0 : host->set_error(host, rc, NULL, "%s: %s", variable, why);
}

static int validate_options(const void *self, const struct loom_host *host)
{
    struct peers peers;
    int rc = read_peers(host, &peers);

    (void)self;
    peers_free(&peers);
    return rc;
}

static int init(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink)
{
    struct peers peers;
    int rc = read_peers(host, &peers);

    (void)self;
    if (is_set("LOOMCACHE_NODES") && is_set("LOOMCACHE_SEEDS"))
        host->log(host, LOOM_LOG_INFO, "ignoring LOOMCACHE_SEEDS because LOOMCACHE_NODES is set");
    if (rc == 0 && (rc = peers_report(&peers, sink)) != 0)
        host->set_error(host, rc, NULL, "out of memory");
    peers_free(&peers);
    return rc;
}

static const struct loom_discovery_ops ops = {.struct_size = sizeof ops,
                                              .instance_size = sizeof(struct env),
                                              .validate_options = validate_options,
                                              .init = init};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_DISCOVERY("env",
                                    "reads the peers from LOOMCACHE_NODES or LOOMCACHE_SEEDS",
                                    &ops))
