/* These functions store the most recent list of peers that the discovery plugin delivered.
 * Thread: [control]. */
#ifndef PLUGINS_INTERNAL_CLUSTER_PEERS_H
#define PLUGINS_INTERNAL_CLUSTER_PEERS_H

#include <loomcache/discovery.h>

#define PEERS_MAX 1024

struct peers { /* A zeroed struct is an empty list. */
    /* Copies of the peers, sorted by name and then by address. No client port is 0. */
    struct loom_peer *all;
    size_t n;
};

/* peers_set() replaces the list and logs the peers that were added, removed or moved. It drops
 * duplicates, peers beyond PEERS_MAX, and peers with a missing or overlong name or host, and logs
 * their number. If it returns LOOM_E_NOMEM, the old list is unchanged. */
int peers_set(struct peers *peers, const struct loom_peer *all, size_t n);
/* peers_copy() fills a new list in the same way, but logs nothing. It returns false if memory ran
 * out. */
bool peers_copy(struct peers *set, const struct loom_peer *all, size_t n);
void cluster_peers_free(struct peers *peers);

#endif
