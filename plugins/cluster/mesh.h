/* mesh.h - the sockets between nodes, on a thread of their own: a listener, one connection to each
 * peer, dialling.  What goes over them, and who is let in, is the cluster's (plugins/wal/replica).
 *
 *   a turn: read -> cluster_frame(), submit_queue_run(), cluster_turn(), link_take() -> write, dial
 *
 * A connection begins with one hello from each side; until the other one's has been judged nothing
 * else is read, there is a limit on how many such strangers there are, and they have three seconds.
 * Both sides dial; of two connections between the same nodes the cluster says which one stays.
 * When a link is lost the side whose connections stay has half a second to dial first: a link that
 * is replaced takes with it the commands that wait for answers on it.
 *
 * With TLS (mesh_tls.c) a handshake comes first, and the cluster sees no hello but one whose name
 * the certificate bears and that is an enrolled node's.
 *
 * Names are resolved for every attempt, as addresses change; a name's addresses are tried one after
 * the other, a quarter of a second apart, until one answers (RFC 8305, in short).  Attempts follow
 * each other after 50 ms, doubling up to 2 s (a member's: 500 ms), with jitter.
 *
 * Nodes gossip with every heartbeat.  A link on which nothing comes for silence_ms is closed, since
 * commands wait for answers on it: when packets are lost, TCP takes far longer to find out.
 */
#ifndef PLUGINS_CLUSTER_MESH_H
#define PLUGINS_CLUSTER_MESH_H

#include "core/server/server.h"
#include "plugins/wal/replica/cluster.h"
#include "plugins/wal/replica/stream/submit_queue.h"

/* What the mesh calls.  mesh_calls_cluster: the functions of cluster.h; tests bring others. */
struct mesh_calls {
    void (*start)(struct cluster *cluster, struct submit_queue *queue, uint64_t now_ms);
    size_t (*hello)(struct cluster *cluster, const uint8_t nonce[16], char *at, size_t room);
    enum cluster_meeting (*meet)(struct cluster *cluster, struct slice hello, bool dialled,
                                 uint64_t now_ms, uint32_t *ret_peer, struct error *error);
    void (*link_up)(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
    void (*link_down)(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
    struct link_out *(*out)(struct cluster *cluster, uint32_t peer);
    int (*frame)(struct cluster *cluster, uint32_t peer, uint8_t kind, uint16_t stream,
                 struct slice payload, uint64_t now_ms, struct error *error);
    void (*discovered)(struct cluster *cluster, const struct cluster_target *all, size_t n);
    size_t (*targets)(struct cluster *cluster, struct cluster_target *ret, size_t room);
    uint64_t (*turn)(struct cluster *cluster, uint64_t now_ms);
    uint32_t (*transfer_all)(struct cluster *cluster, uint64_t now_ms);
};
extern const struct mesh_calls mesh_calls_cluster;

struct mesh_settings {
    struct server
        *server;      /* its replica and store: for the submit queue.  NULL: without one (tests) */
    const char *bind; /* as config_addresses() takes it */
    uint16_t port;    /* 0: any (tests) */
    uint32_t silence_ms;               /* 0: links may be silent (tests) */
    bool has_secret;                   /* the cluster has: cluster_vet() */
    const struct tls_api *tls;         /* NULL: TLS is disabled */
    struct certificates *certificates; /* the state behind that table */
    const struct mesh_calls *calls;
};

struct mesh_stats {             /* written by the mesh's thread, read by any thread (METRIC_READ) */
    uint64_t dialled, accepted; /* attempts; connections */
    uint64_t refused;           /* by us: strangers, and too many of them */
    uint32_t n_links;           /* now */
};

struct mesh;

/* mesh_open - the ports are taken; no peer is accepted yet.  LOOM_E_IO, LOOM_E_CONFIG,
 * LOOM_E_NOMEM, with a sentence.  [init] */
int mesh_open(const struct mesh_settings *settings, struct mesh **ret, struct error *error);
uint16_t mesh_port(const struct mesh *mesh);
/* mesh_wake - for cluster_settings: a turn soon.  Good from mesh_open() to mesh_close().
 * [any-thread] */
void mesh_wake(void *mesh);
/* mesh_attach - whose sockets these are; opens the cluster's submit queue.  [init] */
int mesh_attach(struct mesh *mesh, struct cluster *cluster, struct error *error);
/* mesh_start - the data are there: the thread, cluster_start(), listening, dialling.  [control] */
int mesh_start(struct mesh *mesh, struct error *error);

/* mesh_discovered - for cluster_discovered(), on the mesh's thread.  LOOM_E_NOMEM.  [any-thread] */
int mesh_discovered(struct mesh *mesh, const struct cluster_target *all, size_t n);
/* mesh_transfer - have leadership of every group handed away; how many are still led here as of the
 * last try, UINT32_MAX before the first.  0 when the mesh does not run.  [any-thread] */
uint32_t mesh_transfer(struct mesh *mesh);
const struct mesh_stats *mesh_stats(const struct mesh *mesh);

/* mesh_stop - write what waits, as far as the sockets take it, close every connection, end the
 * thread.  Returns at once; mesh_ended() says when it has (and joins it).  [control] */
void mesh_stop(struct mesh *mesh);
bool mesh_ended(struct mesh *mesh);
/* mesh_close - stop it, if it has not been, and free it.  After cluster_close(), before
 * replica_close().  NULL is fine. */
void mesh_close(struct mesh *mesh);

#endif
