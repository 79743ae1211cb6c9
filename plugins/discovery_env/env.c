/* env.c - peers from two environment variables, read once.
 *
 *   LOOMCACHE_NODES   the members, all of them
 *   LOOMCACHE_SEEDS   some places where members may be asked; not used when NODES is set
 *
 * An environment does not change while a process runs: the answer is given in init(), and
 * refresh() has nothing to add.  Neither set, or both empty: the empty set, a node alone.
 */
#include <loomcache/discovery.h>

#include <stdlib.h>

#include "../common/peers.h"

struct env {
    char unused; /* an instance has a size */
};

static bool is_set(const char *variable)
{
    const char *value = getenv(variable);

    return value != NULL && value[0] != '\0';
}

/* read_peers - peers_free() follows, whatever it returns. */
static int read_peers(const struct loom_host *host, struct peers *peers)
{
    const char *variable = is_set("LOOMCACHE_NODES") ? "LOOMCACHE_NODES" : "LOOMCACHE_SEEDS";
    char why[PEERS_WHY_MAX];

    peers_init(peers, host);
    int rc = is_set(variable) ? peers_parse(peers, getenv(variable), why) : 0;

    return rc == 0 ? 0 : host->fail(host, rc, NULL, "%s: %s", variable, why);
}

static int check(const void *self, const struct loom_host *host)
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
        host->log(host, LOOM_LOG_INFO, "LOOMCACHE_NODES is set, so LOOMCACHE_SEEDS is not used");
    if (rc == 0 && (rc = peers_tell(&peers, sink)) != 0)
        host->fail(host, rc, NULL, "out of memory");
    peers_free(&peers);
    return rc;
}

static void fini(void *self) { (void)self; }

static const struct loom_discovery_ops ops = {.struct_size = sizeof ops,
                                              .instance_size = sizeof(struct env),
                                              .check = check,
                                              .init = init,
                                              .fini = fini};

LOOM_PLUGIN("LoomCache", "1.0.0", "Apache-2.0",
            LOOM_OFFER_DISCOVERY("env", "peers from LOOMCACHE_NODES or LOOMCACHE_SEEDS", &ops))
