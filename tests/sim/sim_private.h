/* sim_private.h - what the files of the simulator share. */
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
    EVENT_TURN,   /* of a node */
    EVENT_SYNC,   /* a node's disk has done it */
    EVENT_BYTES,  /* arrive at a node */
    EVENT_FRAME,  /* a late or repeated message */
    EVENT_DIAL,   /* everybody looks for whom they are not connected to */
    EVENT_CLIENT, /* one sends, or gives up waiting */
    EVENT_MIXER,  /* a node's sends */
    EVENT_FAULT,
    EVENT_HEAL,
    EVENT_START, /* a node comes back */
    EVENT_CALM,
    EVENT_MOVE /* see moves.c */
};

struct sim_event {
    uint64_t at_us, order;
    enum sim_event_kind kind;
    uint32_t node, other;
    uint64_t life; /* of the node, or of the connection */
    void *data;
    size_t bytes;
    uint64_t number; /* of bytes on their way, in their connection and direction */
    uint8_t frame_kind;
    uint16_t stream;
};

struct sim;
struct asked;
struct sim_client { /* client.c */
    struct sim *sim;
    uint32_t index, node;
    struct session session;
    uint32_t connection; /* so many it has had */
    uint64_t number;     /* of the event that it waits for; others are stale */
    bool pipelines;
    uint32_t n_burst;            /* commands more that it sends without waiting */
    uint64_t since_us;           /* so long it has waited for the first answer that is missing */
    struct asked *first, **last; /* not answered, or not in their order */
    struct asked *again;         /* to be asked once more */
};

struct sim_mixer { /* mixer.c */
    struct session session;
    struct request *request; /* on its way */
    const char *plan[8];
    uint32_t next, n;
    char tag;          /* of the plan's keys */
    bool counts;       /* the plan is to count up */
    int seen;          /* the counter */
    uint32_t own_key;  /* not 0: the plan is to watch this key */
    bool has_versions; /* when the plan was made, the protocol in force had those of watched keys */
    char dump[320];
    size_t dump_bytes;
};

struct sim_node {
    struct sim *sim;
    uint32_t index;
    bool up, paused;
    uint64_t life; /* counts starts */
    uint64_t id;   /* its disk's; 0: it has not been started with it */
    bool leaving;
    char name[16], dir[300];
    struct disk_sim *disk;
    struct store *store;
    struct replica *replica;
    struct cluster *cluster;
    struct executor executor, mesh_executor;
    struct submit_queue *queue, *mesh_queue;
    struct reply reply;
    bool queue_woken, mesh_woken, turn_due, sync_due, broken;
    uint64_t turn_at_us, next_tick_us;
    uint64_t stalled_until_us;
    struct sim_mixer mixer;
    uint64_t compared[REPLICA_GROUPS_MAX]; /* replicas.c: at this applied index last */
};

/* A connection between a < b; bytes in flight are events. */
struct sim_conn {
    bool open;
    uint64_t life;
    struct link_in *in[2];     /* of a, of b */
    uint32_t peer[2];          /* what b is to a, what a is to b */
    uint64_t free_us[2];       /* bytes stay in order: when the last ones arrive at a, at b */
    uint64_t sent[2], come[2]; /* numbers of bytes to a, to b */
};

struct sim {
    struct sim_setup setup;
    struct sim_result *result;
    struct random random, entropy;
    uint64_t now_us, order, end_us, calm_us;
    uint64_t full_until_us; /* by then every disk has room again */
    bool calm;
    struct sim_event *heap;
    size_t n_heap, heap_room;
    struct sim_node nodes[SIM_NODES_MAX];
    struct sim_conn conns[SIM_NODES_MAX][SIM_NODES_MAX];
    bool deaf[SIM_NODES_MAX][SIM_NODES_MAX]; /* [a][b]: a does not hear b */
    struct sim_node *current;                /* whose hooks are being called */
    struct sim_client *clients;
    struct lin *history;
    uint64_t next_value;
    uint32_t n_own_keys;      /* of the mixers */
    bool counted[8192];       /* mixer.c: an EXEC has counted up from this number */
    struct sim_state *states; /* replicas.c */
};

static inline uint64_t sim_below(struct sim *sim, uint64_t n) { return random_below(&sim->random, n); }
void sim_wrong(struct sim *sim, const char *format, ...) LOOM_PRINTF(2, 3);
void sim_at(struct sim *sim, uint64_t delay_us, struct sim_event event);
void sim_note(struct sim *sim, uint64_t a, uint64_t b); /* into the digest */

/* node.c */
void node_init(struct sim *sim, uint32_t index);
void node_forget(struct sim_node *node);
void node_start(struct sim_node *node);
void node_turn(struct sim_node *node);
void node_turn_soon(struct sim_node *node, uint64_t delay_us);
void node_sync(struct sim_node *node);
void node_stop(struct sim_node *node, bool power); /* the power goes, or the process is killed */

/* net.c */
void net_dial(struct sim *sim);
void net_send(struct sim_node *node); /* whatever waits in its links */
void net_arrive(struct sim *sim, const struct sim_event *event);
void net_frame(struct sim *sim, const struct sim_event *event);
void net_lose(struct sim *sim, uint32_t a, uint32_t b);
void net_lose_all(struct sim_node *node);
bool net_hears(const struct sim *sim, uint32_t a, uint32_t b);

/* moves.c */
void moves_init(struct sim *sim);
void moves_event(struct sim *sim);
void moves_check(struct sim *sim);

/* mixer.c */
void mixer_start(struct sim_node *node);
void mixer_stop(struct sim_node *node);
void mixer_event(struct sim_node *node);
void mixer_done(struct sim_node *node); /* its request is */

/* replicas.c */
void replicas_compare(struct sim_node *node);
uint64_t replicas_digest(const struct sim_node *node, uint32_t group);

/* client.c */
void clients_init(struct sim *sim);
void clients_free(struct sim *sim);
void client_event(struct sim *sim, const struct sim_event *event);
void client_done(struct sim_node *node, struct request *request);
void clients_lost(struct sim_node *node); /* their node has stopped */
void clients_check(struct sim *sim);
uint64_t clients_open(const struct sim *sim);

#endif
