/* This header holds the internals of the cluster simulation. */
#ifndef TESTS_SIM_SIM_PRIVATE_H
#define TESTS_SIM_SIM_PRIVATE_H

#include "core/base/random.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "tests/kit/disk_sim.h"
#include "tests/kit/lin.h"
#include "tests/kit/settings_sim.h"
#include "tests/sim/sim.h"

#define SIM_UNIX_MS UINT64_C(1700000000000)
#define SIM_START_US UINT64_C(1000000000)
#define SIM_THREADS 2 /* Number of I/O threads of a node. */
#define SIM_MESSAGES_MAX 4096
#define SIM_IDS_MAX 17 /* At most 16 data groups, and the membership group. */

enum sim_event_kind {
    EVENT_SYNC,    /* A node's disk completes a sync. */
    EVENT_BYTES,   /* Bytes arrive at a node. */
    EVENT_BACKLOG, /* Bytes that could not be delivered earlier arrive. */
    EVENT_FRAME,   /* A delayed or duplicated message arrives. */
    EVENT_DIAL,    /* All nodes connect to their disconnected peers. */
    EVENT_CLIENT,  /* A client sends a command or times out. */
    EVENT_MIXER,   /* A node's mixer sends a command. */
    EVENT_PROBE,   /* A probe sends a command. */
    EVENT_FAULT,
    EVENT_HEAL,
    EVENT_HANDOVER,
    EVENT_KILL,  /* A node that cannot finish a batch is killed (worker_hooks.c). */
    EVENT_START, /* A node restarts. */
    EVENT_CALM,
    EVENT_SPLIT, /* The operator asks for more groups (splits.c). */
    EVENT_MOVE   /* A node replacement advances (moves.c). */
};

/* A thread can be paused before each of these steps (worker_hooks.c). */
enum sim_step {
    STEP_WRITE,
    STEP_READ,
    STEP_LOCAL_READ,
    STEP_PROPOSE,
    STEP_UNDO,
    STEP_APPLY,
    STEP_APPLIED,
    STEP_SPLIT,
    SIM_STEPS
};

struct sim_event {
    uint64_t at_us, order;
    enum sim_event_kind kind;
    uint32_t node, other;
    uint64_t life; /* Incarnation of the node or the connection. */
    void *data;
    size_t bytes;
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
    struct mixer_step {
        const char *command, *key; /* As for example_expand(). */
        const struct example *example;
        uint32_t n_repeats, index;
        uint8_t key_numbers[4]; /* The keys that stand for @data, @data2, @new and @new2. */
    } plan[64];
    uint32_t next, n;
    char tag;          /* Hash tag of the plan's keys. */
    bool counts;       /* True if the plan increments the counter. */
    int seen;          /* Last value read from the counter. */
    uint32_t own_key;  /* Key that the plan watches, or 0. */
    uint64_t own_term; /* Term of the newest leader of that key when the plan was made. */
    char dump[320];
    size_t dump_bytes;
};

struct sim_lock { /* The lock that the probes share (probe.c). */
    uint32_t number;
    char key[16];
    uint64_t ttl_us;
    uint64_t until_us;  /* The lock lasts at least until this time. It is 0 until the lock is taken. */
    uint64_t missed_us; /* Time of the first reply that did not find the lock, or 0. */
    uint64_t next_us;   /* Earliest time for the next lock. */
};

struct sim_probe {             /* A client that tests locks and messages (probe.c). */
    struct sim_thread *thread; /* NULL while the node is down. */
    struct session session;
    struct request *request; /* Pending request. */
    uint64_t number;         /* Number of the expected event. Other events are stale. */
    char line[200];
    /* The time at which the line was sent, and what the probes knew then. */
    uint64_t asked_us, until_us, announced;
    uint32_t lock;
    bool was_missed;
};

struct sim_thread { /* An I/O thread. */
    struct sim_node *node;
    struct executor executor;
    struct submit_queue *queue;
    bool is_woken;
    uint64_t next_tick_us;
    struct sim_probe probe;
};

struct sim_member { /* The state in which replicas.c last saw a member of a group. */
    uint64_t index, term, n_undone;
    uint64_t timed_index, time_ms; /* The applied index when an entry was last committed, and that entry's time. */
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
    struct wal_node *wal_node;
    struct cluster *cluster;
    struct sim_thread threads[SIM_THREADS];
    struct executor bus_executor;
    struct submit_queue *bus_queue;
    uint64_t clock_offset_ms;
    struct reply reply;
    bool bus_woken, turn_due, sync_due, broken;
    uint64_t turn_at_us, next_tick_us;
    uint64_t stalled_until_us;
    uint64_t busy_until_us; /* Raft accepts no entry from this node before this time. */
    struct sim_mixer mixer;
    struct sim_member members[WAL_NODE_GROUPS_MAX];
    /* For each group, the depth of the newest committed split that the disk of this node id has had (splits.c). */
    struct {
        uint64_t node_id;
        uint32_t depth;
    } owed[SIM_IDS_MAX];
    uint64_t stranded[SIM_IDS_MAX]; /* For each group, the latest split for which a partition was considered. */
    uint64_t no_snapshot_until_us;
    bool is_cut_due; /* True if the power fails at one of the disk's next writes. */
    struct settings_sim_node settings;
    uint64_t n_entries; /* The entries of all data groups after the last turn (settings.c). */
};

/* This struct is a connection between the nodes a and b, with a < b. Bytes in flight are events. */
struct sim_conn {
    bool open;
    uint64_t life;
    struct link_in *in[2]; /* Decoders of a and b. */
    uint32_t peer[2];      /* Peer index of b on a, and of a on b. */
    uint64_t free_us[2];   /* Arrival times of the latest bytes at a and b. They keep the bytes in order. */
    struct backlog *backlog[2], **backlog_last[2]; /* The bytes that wait until a and b receive again. */
};

struct sim {
    uint32_t n_scaled_away; /* The number of nodes that a scale-down is removing (moves.c). */
    struct sim_setup setup;
    struct sim_result *result;
    struct random random, entropy;
    uint64_t now_us, order, end_us, calm_us;
    uint64_t full_until_us; /* Time at which every disk has free space again. */
    bool calm, may_lack_memory;
    struct sim_event *heap;
    size_t n_heap, heap_capacity;
    struct sim_node nodes[SIM_NODES_MAX];
    struct sim_conn conns[SIM_NODES_MAX][SIM_NODES_MAX];
    bool deaf[SIM_NODES_MAX][SIM_NODES_MAX]; /* deaf[a][b] is true if a receives nothing from b. */
    struct sim_thread *running, *paused;     /* The I/O thread that has its turn, and the one that is paused. */
    uint32_t due_pauses;                     /* Bit set of the steps at which the next worker is paused. */
    uint64_t terms[WAL_NODE_GROUPS_MAX];     /* Term of each group's newest leader. */
    /* The splits that any node has applied: their number, their entries by group and depth, and the new depths. */
    uint32_t n_splits, depths[SIM_IDS_MAX];
    struct split_point splits[SIM_IDS_MAX][SNAPSHOT_DEPTH_MAX];
    struct sim_client *clients;
    struct lin *history;
    uint64_t next_value;
    /* Until reads_until_us, the clients only read, and they read hot_key unless it is "". */
    uint64_t reads_until_us;
    char hot_key[16];
    uint32_t n_own_keys;      /* Number of keys that the mixers have used only for WATCH. */
    bool counted[8192];       /* True if an EXEC incremented the counter from this value (mixer.c). */
    struct sim_state *states; /* States that replicas.c compares. */
    /* These members belong to settings.c. */
    struct settings_sim settings;
    uint32_t n_removed_at_ok;
    uint64_t removed_at_ok[MEMBERS_REMOVED_MAX];
    /* The following members belong to probe.c. */
    struct sim_lock lock;
    uint64_t n_probe_events;
    uint32_t n_messages;
    uint64_t announced; /* The highest value of the counter that a message has carried. */
    bool heard[2][SIM_MESSAGES_MAX];
};

extern struct sim *sim_current; /* The simulation that sim_run() is running, or NULL. */

static inline uint64_t sim_below(struct sim *sim, uint64_t n) { return random_below(&sim->random, n); }
/* sim_max_groups() returns the number of data groups after all doublings. SIM_GROUPS_EACH() loops over their ids. */
static inline uint32_t sim_max_groups(const struct sim *sim) { return sim->setup.n_groups << sim->setup.n_doublings; }
#define SIM_GROUPS_EACH(i, sim)                                                                                        \
    for (uint32_t i = 0; i <= sim_max_groups(sim); i += 1 + (i + 1 == (sim)->setup.n_groups))
void sim_wrong(struct sim *sim, const char *format, ...) LOOM_PRINTF(2, 3);
void sim_at(struct sim *sim, uint64_t delay_us, struct sim_event event);
void sim_note(struct sim *sim, uint64_t a, uint64_t b); /* sim_note() adds a and b to the digest of the run. */

/* sim_run_for() processes the events of the next duration_us, from within another event. */
void sim_run_for(struct sim *sim, uint64_t duration_us);
/* sim_hand_over() makes the leader of a group transfer the leadership right after this event. The target is a
 * follower whose worker is paused, or else a random node. */
void sim_hand_over(struct sim *sim, uint32_t group);
/* sim_isolate() partitions a node from all others for up to a few election timeouts. */
void sim_isolate(struct sim_node *node);
void sim_isolate_for(struct sim_node *node, uint64_t us);

static inline uint64_t node_unix_ms(const struct sim_node *node)
{
    return SIM_UNIX_MS + node->sim->now_us / 1000 + node->clock_offset_ms;
}

/* node_has_paused_worker() returns true while an event runs within a step of this node, which cannot stop then. */
static inline bool node_has_paused_worker(const struct sim_node *node)
{
    return node->sim->paused != NULL && node->sim->paused->node == node;
}

static inline bool thread_can_run(const struct sim_thread *thread)
{
    const struct sim_node *node = thread->node;

    return node->up && !node->broken && !node->paused && node->sim->paused != thread;
}

/* These functions are in node.c. */
uint32_t node_group_of(const struct sim_node *node, const char *key);
void node_init(struct sim *sim, uint32_t index);
void node_forget(struct sim_node *node);
void node_start(struct sim_node *node);
void node_turn(struct sim_node *node);
void node_turn_soon(struct sim_node *node, uint64_t delay_us);
void node_sync(struct sim_node *node);
/* node_host_stop() simulates a power loss if power is true, and otherwise a killed process. */
void node_host_stop(struct sim_node *node, bool power);

/* These functions are in net.c. */
void net_dial(struct sim *sim);
void net_send(struct sim_node *node); /* net_send() sends all data queued in the node's links. */
void net_arrive(struct sim *sim, const struct sim_event *event);
void net_backlog(struct sim *sim, const struct sim_event *event);
void net_frame(struct sim *sim, const struct sim_event *event);
void net_lose(struct sim *sim, uint32_t a, uint32_t b);
void net_lose_all(struct sim_node *node);
bool net_hears(const struct sim *sim, uint32_t a, uint32_t b);

/* These functions are in moves.c. */
void moves_init(struct sim *sim);
void moves_event(struct sim *sim);
void moves_check(struct sim *sim);

/* These functions are in splits.c. splits_has_group() and splits_group_of() know all splits that any node has applied.
 * splits_applying() is called when a running node applies a split. */
void splits_draw(struct sim_setup *setup);
void splits_init(struct sim *sim);
void splits_event(struct sim *sim);
bool splits_has_group(const struct sim *sim, uint32_t id);
uint32_t splits_group_of(const struct sim_node *node, const char *key);
void splits_applying(struct sim_node *node, const struct group *g, uint32_t child);
void splits_check(struct sim_node *node);
void splits_check_end(struct sim *sim);

/* These functions are in settings.c. settings_unsettled() returns a node whose record differs from that of the others
 * or from the files, or NULL. */
void settings_init(struct sim *sim);
void settings_lose_file(struct sim_node *node);
void settings_start_node(struct sim_node *node);
void settings_turn(struct sim_node *node);
const struct sim_node *settings_unsettled(const struct sim *sim);

/* This function is in idle.c. */
void idle_check(struct sim *sim);

/* These functions are in zones.c. */
struct node_labels zones_labels(const struct sim_node *node);
void zones_check(struct sim_node *node);
void zones_lose_one(struct sim *sim);

/* These functions are in links.c. links_cut() runs for links_cut_us(), and leaves its link broken. */
uint64_t links_cut_us(const struct sim_setup *setup);
void links_cut(struct sim *sim);
void links_flap(struct sim *sim);

/* These functions are in mixer.c. */
void mixer_start(struct sim_node *node);
void mixer_stop(struct sim_node *node);
void mixer_event(struct sim_node *node);
void mixer_done(struct sim_node *node); /* mixer_done() handles the completion of the mixer's request. */

/* These declarations belong to probe.c. */
extern const struct command probe_commands[];
void probe_start(struct sim_thread *thread);
void probe_stop(struct sim_probe *p);
void probe_soon(struct sim_probe *p); /* probe_soon() schedules the next command, unless one is pending. */
void probe_event(struct sim_probe *p);
void probe_done(struct sim_probe *p);
/* probe_check_start() checks that a leader does not run a request of its own probes at a time before it was sent. */
void probe_check_start(struct sim_node *node, const struct request *request, uint64_t start_ms);

/* These functions are in replicas.c. replicas_compare_group() requires that the group's data are not being changed.
 * replicas_check_time() checks a committed entry whose commands ran between two times. */
void replicas_compare_group(struct sim_node *node, const struct group *g);
void replicas_check_time(struct sim_node *node, const struct group *g, uint64_t from_ms, uint64_t until_ms);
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
