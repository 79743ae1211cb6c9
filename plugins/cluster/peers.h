/* peers.h - the last good answer of discovery.  Thread: [control]. */
#ifndef PLUGINS_CLUSTER_PEERS_H
#define PLUGINS_CLUSTER_PEERS_H

#include <loomcache/discovery.h>

#define PEERS_MAX 1024

struct peers {             /* zeroed is empty */
    struct loom_peer *all; /* copies, sorted by name, then place; no port is 0 */
    size_t n;
};

/* peers_set - a whole new set; says in the log who came and who went.  What is no peer (no name, no
 * host, too long), comes twice, or is beyond PEERS_MAX is left out, which the log says.
 * LOOM_E_NOMEM: the old set stays. */
int peers_set(struct peers *peers, const struct loom_peer *all, size_t n);
void peers_free(struct peers *peers);

#endif
