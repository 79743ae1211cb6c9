/* This plugin reads the peers from the configuration file:
 *
 *   [discovery.static]
 *   nodes = a=10.0.0.1:7654, b=10.0.0.2:7654
 *
 * common/peers.h defines the syntax. The list does not change while the node runs. So init()
 * reports the peers, and no refresh() is needed. With an empty list the node runs alone. */
#include <loomcache/discovery.h>

#include "../common/peers.h"

struct fixed {
    const char *nodes;
};

static int validate_options(const void *self, const struct loom_host *host)
{
    const struct fixed *fixed = self;
    char why[PEERS_ERROR_MAX];
    struct peers peers;

    peers_init(&peers, host);
    int rc = fixed->nodes[0] != '\0' ? peers_parse(&peers, fixed->nodes, why) : 0;

    peers_free(&peers);
    return rc == 0 ? 0 : host->set_error(host, rc, "nodes", "%s", why);
}

static int init(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink)
{
    const struct fixed *fixed = self;
    char why[PEERS_ERROR_MAX];
    struct peers peers;
    int rc = 0;

    peers_init(&peers, host);
    if (fixed->nodes[0] != '\0') rc = peers_parse(&peers, fixed->nodes, why);
    if (rc != 0) host->set_error(host, rc, "nodes", "%s", why);
    else if ((rc = peers_report(&peers, sink)) != 0)
        host->set_error(host, rc, NULL, "out of memory");
    peers_free(&peers);
    return rc;
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(
        LOOM_OPTION_UNPROTECTED, STR, "nodes", struct fixed, nodes, "", 0, 0,
        "Comma-separated list of all nodes, each as name=host:port, host:port, host or "
        "[v6]:port. If it is empty, this node runs alone."),
    LOOM_OPTION_END};

static const struct loom_discovery_ops ops = {.struct_size = sizeof ops,
                                              .instance_size = sizeof(struct fixed),
                                              .options = options,
                                              .validate_options = validate_options,
                                              .init = init};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_DISCOVERY("static", "reads the peers from the configuration file", &ops))
