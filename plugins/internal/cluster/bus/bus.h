/* The cluster bus handles the sockets between nodes on its own thread. It listens for peers,
 * connects to them, and keeps one connection to each. The replication layer (plugins/internal/wal)
 * defines the messages and decides which nodes are accepted. Each event-loop iteration does this:
 *
 *   read -> cluster_frame(), submit_queue_run(), cluster_run_once(), link_take() -> write, connect
 *
 * A connection begins with one hello message from each side. No other message is processed until
 * the peer's hello has been accepted. The number of such unauthenticated connections is limited,
 * and each times out after three seconds.
 *
 * Both sides may connect, and the replication layer decides which of two duplicate connections is
 * kept. After a connection is lost, the side that would win has half a second to reconnect first.
 * This avoids replacing a connection, which would drop the commands that wait for replies on it.
 *
 * With TLS (bus_tls.c), the TLS handshake comes first. A hello is passed on only if the certificate
 * matches the node name in it and that node is authorized.
 *
 * Host names are resolved for every attempt, because addresses can change. The addresses of a name
 * are tried a quarter of a second apart until one responds, which is a simplified form of RFC 8305.
 * The delay between attempts starts at 50 ms and doubles up to 2 s (500 ms for a member), with
 * jitter.
 *
 * An established connection hides a renewed certificate, a DNS record or a firewall that would
 * prevent the next one. So the bus opens a trial connection to each connected member once a minute,
 * and when its certificates change. It sends its hello on LINK_CHANNEL_TRIAL. The peer authorizes
 * it as usual, confirms that with a second hello on that channel, and passes nothing to the
 * cluster.
 *
 * A connection is closed if it receives nothing for silence_ms, after any pause that the peer has
 * announced. Commands wait for replies on it, and TCP takes much longer to detect packet loss. */
#ifndef PLUGINS_INTERNAL_CLUSTER_BUS_BUS_H
#define PLUGINS_INTERNAL_CLUSTER_BUS_BUS_H

#include "core/server/server.h"
#include "plugins/internal/cluster/node/cluster.h"
#include "plugins/internal/wal/write/submit_queue.h"

#define BUS_WHY_BYTES 200

/* The functions that the bus calls. bus_calls_cluster holds the functions of cluster.h, and tests
 * supply their own. */
struct bus_calls {
    void (*start)(struct cluster *cluster, struct submit_queue *queue, uint64_t now_ms);
    size_t (*hello)(struct cluster *cluster, const uint8_t nonce[16], char *at, size_t capacity);
    enum cluster_hello_result (*accept_hello)(struct cluster *cluster, struct loom_slice hello,
                                              bool outbound, uint64_t now_ms, uint32_t *ret_peer,
                                              struct error *error);
    void (*peer_address)(struct cluster *cluster, uint32_t peer, const char *ip); /* Optional. */
    /* This function is optional too. */
    void (*answered)(struct cluster *cluster, const struct cluster_target *target,
                     struct loom_slice hello);
    void (*link_up)(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
    void (*link_down)(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
    struct link_out *(*out)(struct cluster *cluster, uint32_t peer);
    uint32_t (*pause_ms)(struct cluster *cluster, uint32_t peer); /* Optional. */
    int (*frame)(struct cluster *cluster, uint32_t peer, uint8_t kind, uint16_t channel,
                 struct loom_slice payload, uint64_t now_ms, struct error *error);
    void (*discovered)(struct cluster *cluster, const struct cluster_target *all, size_t n);
    size_t (*targets)(struct cluster *cluster, struct cluster_target *ret, size_t capacity);
    uint64_t (*run_once)(struct cluster *cluster, uint64_t now_ms);
    uint32_t (*transfer_all)(struct cluster *cluster, uint64_t now_ms);
};
extern const struct bus_calls bus_calls_cluster, bus_calls_cache;

struct bus_settings {
    /* Supplies the WAL node and the store for the submit queue. Tests pass NULL to run without a
     * queue. */
    struct server *server;
    const char *bind;          /* Listen addresses, in the format of config_addresses(). */
    uint16_t port;             /* Listen port. Tests pass 0 for any free port. */
    uint32_t silence_ms;       /* Idle timeout of a connection. Tests pass 0 to disable it. */
    bool has_secret;           /* True if cluster.secret is set, so peers must authenticate. */
    const struct tls_api *tls; /* NULL if TLS is disabled. */
    struct certificates *certificates; /* The state that the functions in `tls` operate on. */
    const struct bus_calls *calls;
};

/* The bus thread writes these counters. Any thread may read them with LOAD_RELAXED. */
struct bus_stats {
    /* Numbers of outgoing connection attempts and of accepted connections. */
    uint64_t connect_attempts, accepted;
    uint64_t refused; /* Number of connections refused as invalid or as exceeding a limit. */
    uint32_t n_links; /* Current number of established peer connections. */
};

struct bus;

/* bus_open() binds the listen ports but does not accept connections yet. [init]
 * Errors: LOOM_E_IO, LOOM_E_CONFIG or LOOM_E_NOMEM. */
int bus_open(const struct bus_settings *settings, struct bus **ret, struct error *error);
uint16_t bus_port(const struct bus *bus);
/* bus_wake() makes the bus thread run an iteration soon. It is the wake callback of struct
 * cluster_settings, and may be called between bus_open() and bus_close(). [any-thread] */
void bus_wake(void *bus);
/* bus_attach() connects the bus to its cluster and opens the submit queue for forwarded commands.
 * [init] */
int bus_attach(struct bus *bus, struct cluster *cluster, struct error *error);
/* bus_start() starts listening and starts the bus thread, which calls cluster_start() and connects
 * to the peers. Call it after recovery has completed. [control] */
int bus_start(struct bus *bus, struct error *error);

/* bus_discovered() copies the list of peers and passes it to cluster_discovered() on the bus
 * thread. It can fail with LOOM_E_NOMEM. [any-thread] */
int bus_discovered(struct bus *bus, const struct cluster_target *all, size_t n);
/* bus_transfer() starts transferring the leadership of all groups to other nodes. It returns the
 * number of groups that this node still led at the last attempt, or UINT32_MAX before the first
 * attempt. It returns 0 if the bus is not running. [any-thread] */
uint32_t bus_transfer(struct bus *bus);
const struct bus_stats *bus_stats(const struct bus *bus);

struct bus_trials {
    uint32_t n_failing; /* The number of connected members whose last two trials have failed. */
    char name[CLUSTER_NAME_BYTES], why[BUS_WHY_BYTES]; /* One of them, and its error. */
};
void bus_trials(struct bus *bus, struct bus_trials *ret); /* [any-thread] */

/* bus_stop() makes the bus thread flush the queued messages as far as possible, close all
 * connections and exit. It returns immediately. bus_ended() returns true once the thread has
 * exited, and joins it. [control] */
void bus_stop(struct bus *bus);
bool bus_ended(struct bus *bus);
/* bus_close() stops the bus if necessary and frees it. Call it after cluster_close() and before
 * wal_node_close(). It accepts NULL. */
void bus_close(struct bus *bus);

#endif
