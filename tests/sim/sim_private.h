/* This header holds the internals of the cluster simulation. */
#ifndef TESTS_SIM_SIM_PRIVATE_H
#define TESTS_SIM_SIM_PRIVATE_H

#include "core/base/random.h"
#include "plugins/wal/replica/cluster_private.h"
#include "tests/kit/disk_sim.h"
#include "tests/kit/lin.h"
#include "tests/sim/sim.h"

#define SIM_UNIX_MS UINT64_C(1700000000000)
#define SIM_START_US UINT64_C(1000000000)

enum sim_event_kind {
    EVENT_TURN,   /* A node runs an event-loop iteration. */
    EVENT_SYNC,   /* A node's disk completes a sync. */
    EVENT_BYTES,  /* Bytes arrive at a node. */
    EVENT_FRAME,  /* A delayed or duplicated message arrives. */
    EVENT_DIAL,   /* All nodes connect to their disconnected peers. */
    EVENT_CLIENT, /* A client sends a command or times out. */
    EVENT_MIXER,  /* A node's mixer sends a command. */
    EVENT_FAULT,
    EVENT_HEAL,
    EVENT_START, /* A node restarts. */
    EVENT_CALM,
    EVENT_MOVE /* A node replacement advances (moves.c). */
};

struct sim_event {
    uint64_t at_us, order;
    enum sim_event_kind kind;
    uint32_t node, other;
    uint64_t life; /* Incarnation of the node or the connection. */
    void *data;
    size_t bytes;
    uint64_t number; /* Sequence number of the data in its connection and direction. */
    uint8_t frame_kind;
    uint16_t stream;
};

struct sim;
struct asked;
struct sim_client { /* A simulated client (client.c). */
    struct sim *sim;
    uint32_t index, node;
    struct session session;
    uint32_t connection; /* Number of connections that the client has opened. */
    uint64_t number;     /* Number of the expected event. Other events are stale. */
    bool pipelines;
    uint32_t n_burst;            /* Number of further commands to send without waiting. */
    uint64_t since_us;           /* Time at which the wait for the oldest outstanding reply began. */
    struct asked *first, **last; /* Commands without a reply, or with a reply that is out of order. */
    struct asked *again;         /* Command to retry. */
};

struct sim_mixer { /* A client that sends every kind of command (mixer.c). */
    struct session session;
    struct request *request; /* Pending request. */
    const char *plan[8];
    uint32_t next, n;
    char tag;          /* Hash tag of the plan's keys. */
    bool counts;       /* True if the plan increments the counter. */
    int seen;          /* Last value read from the counter. */
    uint32_t own_key;  /* Key that the plan watches, or 0. */
    bool has_versions; /* True if the active protocol supported versions of watched keys when the plan was made. */
    char dump[320];
    size_t dump_bytes;
};

struct sim_node {
    struct sim *sim;
    uint32_t index;
    bool up, paused;
    uint64_t life; /* Number of starts. */
    uint64_t id;   /* Node id on its disk, or 0 before the first start with that disk. */
    bool leaving;
    char name[16], dir[300];
    struct disk_sim *disk;
    struct store *store;
    struct replica *replica;
    struct cluster *cluster;
    struct executor executor, bus_executor;
    struct submit_queue *queue, *bus_queue;
    struct reply reply;
    bool queue_woken, bus_woken, turn_due, sync_due, broken;
    uint64_t turn_at_us, next_tick_us;
    uint64_t stalled_until_us;
    struct sim_mixer mixer;
    uint64_t compared[REPLICA_GROUPS_MAX]; /* Applied index at which replicas.c last compared each group. */
};

/* This struct is a connection between the nodes a and b, with a < b. Bytes in flight are events. */
struct sim_conn {
    bool open;
    uint64_t life;
    struct link_in *in[2];     /* Decoders of a and b. */
    uint32_t peer[2];          /* Peer index of b on a, and of a on b. */
    uint64_t free_us[2];       /* Arrival times of the latest bytes at a and b. They keep the bytes in order. */
    uint64_t sent[2], come[2]; /* Sequence numbers of the data sent to and received by a and b. */
};

struct sim {
    struct sim_setup setup;
    struct sim_result *result;
    struct random random, entropy;
    uint64_t now_us, order, end_us, calm_us;
    uint64_t full_until_us; /* Time at which every disk has free space again. */
    bool calm;
    struct sim_event *heap;
    size_t n_heap, heap_capacity;
    struct sim_node nodes[SIM_NODES_MAX];
    struct sim_conn conns[SIM_NODES_MAX][SIM_NODES_MAX];
    bool deaf[SIM_NODES_MAX][SIM_NODES_MAX]; /* deaf[a][b] is true if a receives nothing from b. */
    struct sim_node *current;                /* Node that the running hooks belong to. */
    struct sim_client *clients;
    struct lin *history;
    uint64_t next_value;
    uint32_t n_own_keys;      /* Number of keys that the mixers have used only for WATCH. */
    bool counted[8192];       /* True if an EXEC incremented the counter from this value (mixer.c). */
    struct sim_state *states; /* States that replicas.c compares. */
};

static inline uint64_t sim_below(struct sim *sim, uint64_t n) { return random_below(&sim->random, n); }
void sim_wrong(struct sim *sim, const char *format, ...) LOOM_PRINTF(2, 3);
void sim_at(struct sim *sim, uint64_t delay_us, struct sim_event event);
void sim_note(struct sim *sim, uint64_t a, uint64_t b); /* sim_note() adds a and b to the digest of the run. */

/* These functions are in node.c. */
void node_init(struct sim *sim, uint32_t index);
void node_forget(struct sim_node *node);
void node_start(struct sim_node *node);
void node_turn(struct sim_node *node);
void node_turn_soon(struct sim_node *node, uint64_t delay_us);
void node_sync(struct sim_node *node);
/* node_stop() simulates a power loss if power is true, and otherwise a killed process. */
void node_stop(struct sim_node *node, bool power);

/* These functions are in net.c. */
void net_dial(struct sim *sim);
void net_send(struct sim_node *node); /* net_send() sends all data queued in the node's links. */
void net_arrive(struct sim *sim, const struct sim_event *event);
void net_frame(struct sim *sim, const struct sim_event *event);
void net_lose(struct sim *sim, uint32_t a, uint32_t b);
void net_lose_all(struct sim_node *node);
bool net_hears(const struct sim *sim, uint32_t a, uint32_t b);

/* These functions are in moves.c. */
void moves_init(struct sim *sim);
void moves_event(struct sim *sim);
void moves_check(struct sim *sim);

/* These functions are in mixer.c. */
void mixer_start(struct sim_node *node);
void mixer_stop(struct sim_node *node);
void mixer_event(struct sim_node *node);
void mixer_done(struct sim_node *node); /* mixer_done() handles the completion of the mixer's request. */

/* These functions are in replicas.c. */
void replicas_compare(struct sim_node *node);
uint64_t replicas_digest(const struct sim_node *node, uint32_t group);

/* These functions are in client.c. */
void clients_init(struct sim *sim);
void clients_free(struct sim *sim);
void client_event(struct sim *sim, const struct sim_event *event);
void client_done(struct sim_node *node, struct request *request);
void clients_lost(struct sim_node *node); /* clients_lost() notifies the clients that their node has stopped. */
void clients_check(struct sim *sim);
uint64_t clients_open(const struct sim *sim);

#endif
