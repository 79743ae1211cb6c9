/* This header is shared by the files of cache mode.
 *
 * A group is one partition of the store, and has the same index. The lease with the index n_groups
 * belongs to no keys: its holder is the coordinator, which writes the table.
 *
 * Locks: cache->lock and metadata.lock are leaf locks. Times are values of clock_boot_ms(). */
#ifndef PLUGINS_INTERNAL_CLUSTER_CACHE_CACHE_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_CACHE_CACHE_PRIVATE_H

#include "core/command/unit.h"
#include "plugins/internal/cluster/cache/cache.h"
#include "plugins/internal/cluster/node/dispatch.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "plugins/internal/wal/state/delivery.h"

#define CACHE_GROUPS_MAX STORE_PARTITIONS_MAX
#define CACHE_LEASES_MAX (CACHE_GROUPS_MAX + 1)
/* cache->nodes has the indexes of cluster->transport->peers, and one more element for this node. */
#define CACHE_SELF CLUSTER_NODES_MAX
#define CACHE_NODES (CLUSTER_NODES_MAX + 1)
#define CACHE_STALLED_MS 100u /* A thread or a batch without progress for this long is stalled. */
#define CACHE_RETRY_MS 10u    /* A command that cannot be sent is tried again at this interval. */
/* Of this number of voters, one that is down or stopping is suspended (rule 11 in README.md). */
#define CACHE_SUSPEND_AT_VOTERS 4u

/* ---- the table ------------------------------------------------------------------------------- */

/* The term identifies one coordinator, and the serial counts its changes. */
struct cache_version {
    uint64_t term, serial;
};

static inline bool cache_version_is_newer(struct cache_version a, struct cache_version b)
{
    return a.term != b.term ? a.term > b.term : a.serial > b.serial;
}

struct cache_member {
    uint64_t id;
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_HOST_BYTES];
    uint16_t peer_port, client_port;
    bool is_voter;
    bool is_suspended; /* True for a former fourth voter, which is added before other nodes. */
    bool has_stopped;  /* The result of cache_member_has_stopped() at the sender of the table. */
};

/* A zeroed table means that this node knows no cluster yet. */
struct cache_table {
    struct cache_version version;
    /* The version in which the voters, the coordinator or the settings record last changed. */
    struct cache_version voters_version;
    /* This changes only with the voters. It is cache_bootstrap_id() at first, then random. */
    uint64_t voters_id;
    uint8_t cluster_id[16];
    uint32_t n_members, n_voters;
    struct cache_member members[CLUSTER_NODES_MAX];
    /* The id of the node that should ask for each lease. Safety does not depend on it. */
    uint64_t owners[CACHE_GROUPS_MAX];
    /* This is the id of `record` once a majority has it, so that every later coordinator has it. */
    uint64_t committed_id;
    struct settings_record record;
};

/* ---- leases ---------------------------------------------------------------------------------- */

/* Bits of cache_node.flags. */
enum {
    CACHE_STARTED = 1,  /* The grants of an earlier process or for another cluster have expired. */
    CACHE_ELIGIBLE = 2, /* The node is admitted and reaches a majority, so it grants leases. */
    CACHE_STOPPING = 4,
    CACHE_ADMITTED = 8,     /* The process has once had proof that its voters were current. */
    CACHE_REACHES_ALL = 16, /* The node reaches all voters, and all nodes that it has discovered. */
    CACHE_UNLISTED = 32,    /* The discovery list of another node omits the node. */
    CACHE_MISCONFIGURED = 64, /* The node cannot apply the settings, so it gets no groups. */
    CACHE_OF_CLUSTER = CACHE_ELIGIBLE | CACHE_ADMITTED /* These apply only within one cluster. */
};

/* This is the last known state of a node, from its heartbeats. */
struct cache_node {
    uint64_t id;
    uint64_t process;     /* A random number for each start of the node. */
    uint64_t received_ms; /* Time of the last heartbeat, or 0 (relaxed atomic). */
    uint64_t metadata_version;
    uint64_t agreed_until_ms;    /* Until then, a reply with the same voters counts. */
    uint8_t flags, agreed_flags; /* They are from the last heartbeat, and from that reply. */
    bool is_voter;
    bool is_due;         /* True if the node gets the next heartbeat. */
    uint64_t replied_ms; /* The last time at which the node got a heartbeat with its grants. */
    uint8_t busy;  /* 1 plus the kind of the unit that stalls a thread, or 0 (relaxed atomic). */
    bool omits_us; /* True if the node's discovery list does not name this node. */
    bool must_reconnect; /* True if a reply for the node could not be queued (relaxed atomic). */
    bool has_drained;    /* True if the node has no more commands for this stopping node. */
    uint32_t n_batches;  /* The batches that wait for a reply from the node (atomic). */
};

/* A grant is this node's vote for the holder of one lease. */
struct cache_grant {
    uint64_t process; /* The holder, or 0 after a release. */
    uint64_t sequence, until_ms;
    uint64_t series;    /* It changes whenever the holder changes. */
    uint64_t record_id; /* The settings record that the holder used at its last request. */
};

/* A lease collects the grants of all nodes for one group. */
struct cache_lease {
    bool is_wanted;
    uint64_t first_sequence; /* Grants for earlier heartbeats do not count. */
    uint64_t until_ms;
    uint64_t generation; /* It identifies the data. It is 0 if the node has none to keep. */
    uint64_t voters_id;  /* The voters that last extended the lease. */
    struct cache_vote {
        uint64_t until_ms, series;
        uint64_t held_series; /* The last series that arrived while the lease was valid. */
    } votes[CACHE_NODES];
};

/* This is the content of a heartbeat, which also asks for leases. */
struct cache_heartbeat {
    uint64_t process, sequence, sent_ms;
    uint64_t term; /* The term in which the sender wants to coordinate. */
    uint64_t metadata_version;
    uint64_t record_id; /* The settings record that the sender uses. */
    struct cache_version version, voters_version;
    uint8_t cluster_id[16];
    uint8_t flags, busy;
    bool wants[CACHE_LEASES_MAX];
    uint64_t generations[CACHE_LEASES_MAX]; /* It is 0 unless the sender holds the lease. */
};

/* This is the reply to a heartbeat. */
struct cache_grants {
    uint64_t process, sequence, sent_ms; /* These are copied from the heartbeat. */
    uint64_t term;                       /* The highest term that the sender has granted. */
    uint8_t agreed_flags; /* The sender's flags if it has the same voters, and otherwise 0. */
    uint8_t omits_you;
    uint8_t
        has_drained; /* 1 if the receiver is stopping, and has no more commands of the sender. */
    uint64_t series[CACHE_LEASES_MAX]; /* It is 0 if the lease is not granted. */
};

/* ---- the state that I/O threads use ---------------------------------------------------------- */

/* A route names the node that has announced that it holds a group's lease. */
struct cache_route {
    uint64_t generation; /* It is 0 if the group has no known owner. */
    uint32_t node;
};

/* This struct relates a group's lease to the keys in its partition. */
struct cache_group {
    uint64_t generation, until_ms; /* Copies from the lease. */
    uint64_t stored_generation;    /* The generation for which the partition was last cleared. */
    bool is_clearing;
};

/* This is the node's copy of the shared metadata (see metadata.c). */
struct cache_metadata {
    pthread_mutex_t lock;
    uint64_t version; /* Written under the lock, and read atomically. */
    struct blob *encoded;
    /* Scripts wait until the given time for a version that another node has (relaxed atomics). */
    uint64_t awaited_version, awaited_until_ms;
    /* All nodes that are alive have this version, and they are a majority (relaxed atomic). */
    uint64_t confirmed_version;
    uint64_t current_until_ms; /* Until then, the copy has every acknowledged change (atomic). */
    uint64_t needed_version;   /* The version that extends that time. [cluster thread] */
    uint64_t installed[CACHE_GROUPS_MAX]; /* The lock of each group's partition protects it. */
};

/* This is a message that passes from the cluster thread to an I/O thread, or a held reply. */
struct cache_message {
    struct cache_message *next;
    uint32_t peer;
    uint8_t kind;
    uint16_t channel;
    uint64_t connection_id; /* The connection on which the commands arrived. */
    uint64_t wait_id;       /* For a held reply: the position of the store's fence to wait for. */
    size_t bytes;
    char at[];
};

/* This is the part of a submit queue that only cache mode needs. Its thread owns it. */
struct cache_queue {
    struct cache_mode *cache;
    struct submit_queue *queue;
    /* A group has at most one batch in flight, so a refused batch cannot be overtaken. */
    struct cache_stream {
        struct request_list waiting, sent;
        uint64_t batch, connection_id, sent_ms, retry_ms, checked_ms;
        /* The likely size of the next reply if it is a write's, and the end of a wait for that. */
        uint64_t expected_reply_bytes, reply_wait_until_ms;
        uint32_t peer;
    } streams[CACHE_GROUPS_MAX];
    struct group_set waiting, sent; /* The groups whose lists are not empty. */
    struct cache_route routes[CACHE_GROUPS_MAX];
    uint64_t routes_version, last_batch;
    struct reply out; /* A buffer for building messages. */
    struct record_buffer records;
    struct cache_message *held;
    struct request *unconfirmed;  /* Metadata writes whose replies wait for the other nodes. */
    struct request *node_scripts; /* Scripts that wait to run on all groups of this node. */
    bool needs_retry; /* True if the cluster thread must wake this thread soon (relaxed atomic). */
    /* queue->inbox_lock protects the received messages. */
    struct cache_message *inbox, **inbox_end;
    uint64_t inbox_bytes; /* It is also read atomically. */
    uint64_t n_steps; /* It rises, and is odd while the thread handles messages (relaxed atomic). */
    uint64_t watched_steps, stalled_ms; /* The cluster thread owns these two members. */
};

struct cache_mode {
    struct wal_node *wal_node;
    struct cluster *cluster;
    struct sequencer sequencer;
    uint32_t n_groups, lease_ms;
    struct cache_queue *queues[WAL_NODE_QUEUES_MAX];
    struct cache_metadata metadata;
    /* For each group, the time until which its partition may be used (atomic). */
    uint64_t usable_until_ms[CACHE_GROUPS_MAX];

    pthread_mutex_t lock; /* It protects the next members. The cluster thread writes most. */
    struct cache_group groups[CACHE_GROUPS_MAX];
    struct cache_route routes[CACHE_LEASES_MAX];
    struct cache_table table;
    uint64_t routes_version; /* It is also read atomically. */
    bool needs_clearing;     /* It is also read atomically. */
    bool is_forced; /* True after cache_force_formation(). It is only accessed atomically. */
    uint32_t n_listed_voters; /* This number counts this node as listed. It is also atomic. */
    uint32_t n_voting;        /* The voters that are alive and admitted. It is only atomic. */
    char problem[256];        /* The reason why this node is not eligible, or empty. */

    /* The remaining members belong to the cluster thread. */
    struct cache_node nodes[CACHE_NODES];
    struct cache_grant grants[CACHE_LEASES_MAX];
    struct cache_lease *leases;                    /* It has n_groups + 1 elements. */
    uint64_t newest_generations[CACHE_LEASES_MAX]; /* The highest that any node has announced. */
    struct cache_table draft;                      /* Space for the next table. */
    uint64_t sequence, last_series;
    uint64_t granted_term, term;
    uint64_t voters_sequence;   /* The first heartbeat with the current voters. */
    uint32_t n_expected;        /* Lost voters are not removed below this number. */
    struct cluster_scale scale; /* A copy of cluster->membership->scale. */
    uint64_t started_ms, ran_ms, next_tick_ms, next_log_ms;
    uint64_t disagreed_ms; /* The last time at which the nodes were not ready to form a cluster. */
    uint64_t resumed_ms;   /* The last time at which this thread continued after a pause. */
    uint64_t stopped_ms;   /* The time at which this node announced its stop, or 0. */
    uint64_t majority_ms;  /* The last time at which this node was eligible. */
    uint64_t vacant_ms;    /* The time since which no coordinator is known. */
    uint64_t campaign_ms;  /* The time at which this node asked to become the coordinator. */
    uint64_t confirmed_ms; /* The time at which a majority had the current voters, or 0. */
    uint64_t next_heartbeat_ms, next_table_request_ms, next_metadata_request_ms, next_retry_ms;
    uint64_t announced_metadata, announced_record_id;
    bool owes_heartbeat;           /* True if some node is due. */
    uint64_t n_cleared, n_resumed; /* Numbers of new and of continued generations (atomic). */
};

static inline struct cache_mode *cache_of(const struct cluster *c) { return c->cache; }
static inline struct cache_queue *cache_queue_of(const struct submit_queue *queue)
{
    return queue->cache;
}
/* cache_grant_ms() returns for how long a grant excludes other holders. That is a quarter longer
 * than the lease, which covers clocks that run up to 10 % fast or slow. */
static inline uint64_t cache_grant_ms(const struct cache_mode *cache)
{
    return cache->lease_ms + cache->lease_ms / 4;
}
/* cache_may_use() returns true if commands that arrived before now_ms may use the group's keys.
 * [any-thread] */
static inline bool cache_may_use(const struct cache_mode *cache, uint32_t group, uint64_t now_ms)
{
    return now_ms < __atomic_load_n(&cache->usable_until_ms[group], __ATOMIC_ACQUIRE);
}
static inline void cache_announce_soon(struct cache_mode *cache) { cache->next_heartbeat_ms = 0; }

/* ---- nodes.c and admission.c: the cluster thread --------------------------------------------- */

/* cache_node_has() returns true if a node is alive and has announced all of the flags. */
bool cache_node_has(const struct cache_mode *cache, uint32_t node, uint8_t flags, uint64_t now_ms);
uint32_t cache_count_nodes(const struct cache_mode *cache, uint8_t flags, uint64_t now_ms);
/* cache_member_has_stopped() returns true if a member's last known heartbeat announced its stop. */
bool cache_member_has_stopped(const struct cache_mode *cache, const struct cache_member *member);
void cache_read_discovery(struct cache_mode *cache);
/* cache_update_eligibility() decides whether this node may grant leases. */
void cache_update_eligibility(struct cache_mode *cache, uint64_t now_ms);
/* cache_set_route() records a node's generation of a group, or 0 if it does not hold the lease. */
void cache_set_route(struct cache_mode *cache, uint32_t group, uint32_t node, uint64_t generation);
void cache_wake_queues(struct cache_mode *cache);

/* ---- leases.c: the cluster thread ------------------------------------------------------------ */

/* cache_grant() answers a heartbeat, which may be this node's own. */
void cache_grant(struct cache_mode *cache, const struct cache_heartbeat *h, uint64_t now_ms,
                 struct cache_grants *ret);
/* cache_secure_record() sets cluster->groups->record.secured_id. */
void cache_secure_record(struct cache_mode *cache, uint64_t now_ms);
void cache_count_grants(struct cache_mode *cache, uint32_t node, const struct cache_grants *grants,
                        uint64_t now_ms);
/* cache_want() starts to ask for a lease, or gives it up. */
void cache_want(struct cache_mode *cache, uint32_t group, bool is_wanted);
/* cache_forget_votes() stops counting the grants that were asked for so far. */
void cache_forget_votes(struct cache_mode *cache);

/* ---- heartbeat.c: the cluster thread --------------------------------------------------------- */

void cache_send_heartbeat(struct cache_mode *cache, uint64_t now_ms);
/* cache_send_owed_heartbeats() adds a heartbeat to the grants that were just queued. */
void cache_send_owed_heartbeats(struct cache_mode *cache, uint64_t now_ms);
/* These functions return false if the message is malformed. */
bool cache_receive_heartbeat(struct cache_mode *cache, struct peer *peer, struct unpack *u,
                             uint64_t now_ms);
bool cache_receive_grants(struct cache_mode *cache, struct peer *peer, struct unpack *u,
                          uint64_t now_ms);

/* ---- table.c and coordinator.c: the cluster thread ------------------------------------------- */

struct cache_member *cache_table_find(struct cache_table *table, uint64_t id);
static inline bool cache_is_own_cluster(const struct cache_mode *cache, const uint8_t id[16])
{
    return memcmp(id, cache->table.cluster_id, 16) == 0;
}
/* cache_prefers_table() returns true if this node should adopt the table of a node with `flags`. */
bool cache_prefers_table(const struct cache_mode *cache, const uint8_t cluster_id[16],
                         struct cache_version version, uint8_t flags);
/* cache_bootstrap_id() returns a digest of the processes of a table's voters that are alive. */
uint64_t cache_bootstrap_id(const struct cache_mode *cache, struct cache_table *table,
                            uint64_t now_ms);
/* cache_form() adopts the first table of a new cluster. If that is forced, only this node votes. */
void cache_form(struct cache_mode *cache, bool is_forced, uint64_t now_ms);
/* cache_adopt_draft() makes cache->draft the table. */
void cache_adopt_draft(struct cache_mode *cache);
void cache_send_table(struct cache_mode *cache, struct peer *peer);
bool cache_receive_table(struct cache_mode *cache, struct unpack *u);
/* cache_needs_own_vote() returns true if this stopping voter should stay, because an admission or a
 * change of the voters is due that lets the cluster lose more voters. It overwrites the draft. */
bool cache_needs_own_vote(struct cache_mode *cache, uint64_t now_ms);
/* cache_coordinate() asks for the coordinator's lease if it is vacant, and updates the table if
 * this node holds it. */
void cache_coordinate(struct cache_mode *cache, uint64_t now_ms);

/* ---- groups.c -------------------------------------------------------------------------------- */

/* cache_publish_lease() shows a changed lease to the I/O threads. [cluster thread] */
void cache_publish_lease(struct cache_mode *cache, uint32_t group);
/* cache_clear_groups() empties the partitions whose generation has changed. [I/O thread] */
void cache_clear_groups(struct cache_mode *cache, uint64_t unix_ms);
/* cache_has_generation() is cache_may_use() for a command that names a generation. [any-thread] */
bool cache_has_generation(struct cache_mode *cache, uint32_t group, uint64_t generation,
                          uint64_t now_ms);
/* cache_execute() runs a request in a group whose lease the caller has checked, and leaves the
 * reply in queue->reply. It returns false, and does nothing, if the request must wait for the
 * shared metadata. [I/O thread] */
bool cache_execute(struct submit_queue *queue, uint32_t group, struct request *request);

/* ---- metadata.c ------------------------------------------------------------------------------ */

/* cache_is_metadata_write() returns true for a command that runs only in group 0, and whose reply
 * waits until all nodes have its result. cache_may_change_metadata() also covers SCRIPT LOAD and
 * SCRIPT FLUSH, which run in every group. */
bool cache_is_metadata_write(const struct command *command);
bool cache_may_change_metadata(const struct command *command);
/* cache_await_metadata() records that another node has this version. [any-thread] */
void cache_await_metadata(struct cache_mode *cache, uint64_t version);
/* cache_compare_metadata() updates confirmed_version and current_until_ms. [cluster thread] */
void cache_compare_metadata(struct cache_mode *cache, uint64_t now_ms);
/* cache_install_metadata() gives a group the node's copy. It returns false if a newer version is on
 * its way, or if memory is exhausted. [I/O thread] */
bool cache_install_metadata(struct cache_mode *cache, uint32_t group, uint64_t unix_ms);
/* cache_metadata_sum() returns a checksum of the metadata of group 0. cache_publish_metadata()
 * makes them the next version. [I/O thread] */
uint64_t cache_metadata_sum(struct cache_mode *cache, uint64_t unix_ms);
int cache_publish_metadata(struct cache_mode *cache, uint64_t unix_ms);
void cache_send_metadata(struct cache_mode *cache, struct peer *peer);
bool cache_receive_metadata(struct cache_mode *cache, struct unpack *u);

/* ---- propose.c and forward.c: the queue's thread --------------------------------------------- */

extern const struct sequencer sequencer_cache;

/* cache_forward() sends the waiting requests of the given groups, which all have a route. */
void cache_forward(struct cache_queue *q, struct group_set *groups, uint64_t now_ms);
/* cache_finish() delivers a request with the reply in queue->reply. version is that of the metadata
 * at the owner, after the execution. */
void cache_finish(struct cache_queue *q, struct request *request, uint64_t version);
/* cache_confirm() delivers the metadata writes that all nodes have, or that have timed out. */
void cache_confirm(struct cache_queue *q, uint64_t now_ms);
void cache_take_replies(struct cache_queue *q, const struct cache_message *message);
/* cache_recall() takes back the requests that were sent on a connection that has closed. */
void cache_recall(struct cache_queue *q);
/* cache_serve() executes forwarded commands and sends their replies. */
void cache_serve(struct cache_queue *q, const struct cache_message *message);
void cache_send_held(struct cache_queue *q);
/* cache_refuse() replies to all forwarded commands of a message with an error. [any-thread] */
void cache_refuse(struct cache_queue *q, const struct cache_message *message, const char *error);

/* ---- node_script.c: the queue's thread ------------------------------------------------------- */

/* cache_propose_script() submits a call for which script_is_keyless() is true. `strict` is true for
 * a cluster client. */
enum execute_action cache_propose_script(struct cache_queue *q, struct call *call, uint32_t group,
                                         bool strict, struct request **ret);
/* cache_run_node_scripts() delivers the node_scripts that can run, or that have waited too long. */
void cache_run_node_scripts(struct cache_queue *q);

/* ---- slow_thread.c --------------------------------------------------------------------------- */

/* cache_await_partition() returns NULL once p is unlocked, or else a -BUSY error. [I/O thread] */
const char *cache_await_partition(struct partition *p);
/* cache_pop_message() takes the oldest message from the inbox, or returns NULL. [any-thread] */
struct cache_message *cache_pop_message(struct cache_queue *q, bool only_commands);
/* cache_watch_threads() refuses the commands that wait for a stalled thread. [cluster thread] */
void cache_watch_threads(struct cache_mode *cache, uint64_t elapsed_ms);

/* ---- cache_messages.c and status.c ----------------------------------------------------------- */

extern const struct peer_row cache_messages[];
extern const struct cluster_view_ops cache_view_ops;

#endif
