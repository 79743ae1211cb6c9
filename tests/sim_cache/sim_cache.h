/* This header is shared by the files of the simulator of cache mode. It runs the real handshake, leases, forwarding and
 * stores of several nodes in one thread. A seed determines the clocks, the network, the faults and the clients. */
#ifndef TESTS_SIM_CACHE_SIM_CACHE_H
#define TESTS_SIM_CACHE_SIM_CACHE_H

#include "core/base/random.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "tests/kit/settings_sim.h"

#define N_NODES 7u    /* This is the most that a seed draws. */
#define NODES_MAX 33u /* This is the limit of the option -n. */
#define N_GROUPS 8u
#define N_THREADS 2u
#define N_KEYS 12u
#define LEASE_MS 1500u
#define STEP_MS 5u

/* A packet is a part of the byte stream of a connection. */
struct packet {
    struct packet *next;
    uint64_t due_ms;
    size_t bytes;
    char at[];
};

/* This is one node's end of a connection. */
struct end {
    bool is_open;
    uint32_t peer;
    uint64_t read_ms;
    struct link_in *in;
    struct packet *arriving;
};

struct thread {
    struct executor executor;
    struct submit_queue *queue;
    struct session session; /* Each thread has one client. */
    uint32_t n_pending;
    bool is_woken;
};

struct node {
    char name[16];
    bool is_up, is_woken;
    uint32_t rate_percent;
    uint64_t listed; /* The bits of the nodes that discovery reports to this node. */
    uint64_t paused_until_ms, next_ms;
    struct store *store;
    struct cache_mode *cache;
    struct cluster *cluster;
    struct thread threads[N_THREADS];
    struct end ends[NODES_MAX];
    struct settings_sim_node settings;
    uint64_t record_id; /* The settings record in its table at the last step. */
};

enum count {
    COUNT_HITS,
    COUNT_GENERATIONS,
    COUNT_RESUMED,
    COUNT_UNCERTAIN,
    COUNT_VOTER_CHANGES,
    COUNT_MAJORITIES,
    COUNT_NEW_LISTS,
    COUNT_FORCED,
    COUNT_SETTINGS_OK,
    COUNT_SETTINGS_REFUSED,
    COUNT_SETTINGS_UNCERTAIN,
    COUNT_SETTINGS_EDITS,
    COUNT_BROKEN_LINKS,
    COUNT_FLAPPING_LINKS,
    COUNTS
};

/* The seed chooses how discovery behaves. */
enum lists {
    LISTS_COMPLETE,
    LISTS_SEEDS,   /* All lists name the first three nodes. */
    LISTS_STATIC,  /* Nodes are added. A node that restarts gets the longer list, or keeps its own. */
    LISTS_ERRATIC, /* Lists change at any time, often to the nodes on their side of a partition. */
    LISTS
};

extern struct simulation {
    struct random random;
    uint64_t now_ms;
    uint32_t n_nodes, n_joined;
    enum lists lists;
    bool is_idle;          /* True while the clients send nothing. */
    bool has_common_nodes; /* See change_list(). */
    struct node nodes[NODES_MAX], *current;
    uint64_t cut_until_ms[NODES_MAX][NODES_MAX]; /* No packet travels from the first node to the second until then. */
    uint64_t written_ms[N_KEYS];                 /* The start of the last acknowledged write of each key. */
    struct settings_sim settings;
    struct committed_record { /* The newest settings record that a coordinator has marked as committed. */
        uint64_t cluster;
        struct cache_version table;
        uint64_t version, id;
    } committed;
    uint64_t counts[COUNTS], digest, n_packets;
    char wrong[300];
} sim;

static inline uint32_t draw(uint32_t n) { return (uint32_t)random_below(&sim.random, n); }
void report_wrong(const char *format, ...) LOOM_PRINTF(1, 2);
void run_for(uint64_t ms);
/* await_owners() runs until each group has an owner again, after the loss of a node. */
void await_owners(void);

/* links.c */
void links_cut(void);
void links_flap(void);

/* nodes.c */
uint64_t node_clock_us(void *unused);
void node_boot(struct node *node);
/* node_discover() gives a node the current names of the listed nodes. */
void node_discover(struct node *node, uint64_t listed);
void node_end(struct node *node, bool is_graceful);
void nodes_step(void);
/* node_may_use() returns true if the node would now execute a command of the group. */
bool node_may_use(struct node *node, uint32_t group);

/* settings.c */
void settings_step(struct node *node);

/* clients.c */
void clients_reset(void);
void client_hooks(struct thread *thread);
void client_step(struct thread *thread);
void client_finish(void *thread, struct request *request);

#endif
