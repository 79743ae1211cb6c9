/* This header is shared by the files of the cluster module.
 *
 * Discovery returns the address at which clients reach a node, such as node-1=host:7654. The node's
 * peer port is assumed to be 10000 higher (CLUSTER_PORT_OFFSET). A node with a different
 * cluster.port announces that port in its handshake, and the members store it. Such a node must
 * therefore open the first connection itself.
 *
 * Thread: [control]. */
#ifndef PLUGINS_INTERNAL_CLUSTER_CLUSTERING_H
#define PLUGINS_INTERNAL_CLUSTER_CLUSTERING_H

#include "core/server/cmd_defs.h"
#include "core/server/module.h"
#include "core/server/request_ops.h"
#include "core/server/server.h"
#include "plugins/internal/cluster/bus/bus.h"
#include "plugins/internal/cluster/client_view_api.h"
#include "plugins/internal/cluster/commands/copies.h"
#include "plugins/internal/cluster/commands/topology.h"
#include "plugins/internal/cluster/discovery_api.h"
#include "plugins/internal/cluster/peers.h"
#include "plugins/internal/cluster/scaling.h"
#include "plugins/internal/cluster/surveys.h"
#include "plugins/internal/common/host_services.h"
#include "plugins/internal/doctor/api.h"

/* This struct describes an instance that has been stopped, so that it can be started again. */
struct discovery_fallback {
    const struct plugin *plugin; /* NULL if the struct is empty. */
    uint32_t digest;             /* See host_services_digest(). */
    char *values[OPTIONS_MAX];   /* The owned texts of the options, by index. */
};

/* This is the state of the node's one instance of a discovery plugin. */
struct discovery {
    struct host_services services;   /* It is empty while no instance runs. */
    struct loom_discovery_sink sink; /* The plugin borrows this until its fini() is called. */
    bool is_open;                    /* True between discovery_open() and discovery_close(). */
    bool is_closed;                  /* True once discovery_close() has begun. */
    bool is_stopping;                /* True during fini(), whose reports are ignored. */
    bool is_new;    /* True until the instance has delivered its first list of peers. */
    bool has_scale; /* True once the instance has reported a scale. */
    /* A list that init() delivers waits in `early` until init() has succeeded. */
    bool is_starting, has_early;
    struct peers early;
    /* The plugin of the swap in progress, or NULL, and the digest of its options. */
    const struct plugin *candidate;
    uint32_t candidate_digest;
    char failure[300]; /* The error that the candidate has reported before its first list, or "". */
    struct discovery_fallback fallback;
    /* The plugin that a standalone node has not started, or NULL, and the digest of its options. */
    const struct plugin *skipped;
    uint32_t skipped_digest;
    uint64_t due_ms; /* The time limit of the swap, or the time of a retry, or 0. It is atomic. */
};

/* This struct holds the result of the function self() of LOOM_EXT_NODE. */
struct identity {
    struct loom_peer self;
    char host[CLUSTER_HOST_BYTES], zone[MEMBERS_LABEL_BYTES], machine[MEMBERS_LABEL_BYTES];
    bool is_announced; /* True once `host` can no longer change. */
};

#define RESTARTS_MAX 3

struct observations { /* The state in which the checks find changes (history_checks.c). */
    uint64_t led_terms[WAL_NODE_IDS_MAX]; /* The last term in which this node has led a group. */
    struct observed_member {
        uint64_t id, incarnation;
        uint64_t restarts_ms[RESTARTS_MAX]; /* The newest is first. */
    } members[CLUSTER_NODES_MAX];
};

struct clustering {           /* The state of the cluster module. */
    struct bus *bus;          /* The cluster bus, or NULL on a standalone node. */
    struct cache_mode *cache; /* NULL except in cache mode. */
    struct request_ops cache_ops;
    struct discovery discovery;
    struct identity identity;
    struct peers peers;
    /* Hash of the warnings logged for the last list of peers, used to suppress repeats. */
    uint64_t warnings_hash;
    bool shows_discovered_zone;   /* True once discovery has replaced the value of node.zone. */
    pthread_mutex_t failure_lock; /* This lock protects the next two members. */
    struct discovery_swap_status swap;
    char discovery_failure[300]; /* The error of discovery since its last list, or "". */
    struct topology *diagnosed;  /* The topology that the checks of one run share, or NULL. */
    uint64_t diagnosed_run;
    struct observations observations;
    uint64_t next_faults_ms; /* The next run of faults_tick(). */
    struct scaling scaling;
    struct copies copies;
    struct surveys surveys;
    struct settings *settings; /* The cluster-wide settings, or NULL on a standalone node. */
    uint32_t client_view;      /* An atomic copy of cluster.client_view. */
    /* A hash of the leaders when a session first had sees_replica set, or 0. Atomic. */
    uint64_t seen_leaders;
    uint64_t n_maps_refused;     /* Slot maps refused to clients that detect the mode. Atomic. */
    bool has_suggested_redirect; /* Atomic. */
    bool has_sentinel_clients;   /* True once a client has sent a SENTINEL command. Atomic. */
    /* Id of the last announced Sentinel master. Only the first I/O thread uses it. */
    uint64_t master_id;
    char master_address[CLUSTER_HOST_BYTES + 8];
};

extern const struct module cluster_module;
extern const struct broadcast_ops clustering_broadcast;
extern const struct statistics_source cluster_statistics[];
extern const struct command command_defs_cluster[], command_defs_sentinel[], command_defs_wait[];

static inline struct clustering *clustering_of(const struct server *server)
{
    return module_state(server, &cluster_module);
}

/* cache_make_queue_ops() fills in the functions that take the place of the WAL in cache mode. */
void cache_make_queue_ops(struct request_ops *ret);
/* is_replicated() returns true in a cluster that is not in cache mode. */
static inline bool is_replicated(const struct server *server)
{
    return server->cluster != NULL && server->wal_node != NULL;
}

/* discovery_open() starts the discovery plugin, if one is configured. The peers that it finds are
 * passed to the cluster bus. */
int discovery_open(struct server *server, struct error *error);
/* A standalone node calls discovery_skip() instead. discovery_swap() then refuses any change. */
void discovery_skip(struct server *server);
/* discovery_swap() applies a change of the discovery plugin or its settings. It stops the running
 * instance and starts another. After an error no instance runs until the next call. */
int discovery_swap(struct server *server, struct error *error);
/* discovery_tick() makes the control thread call discovery_swap() when that is due. [any-thread] */
void discovery_tick(struct server *server);
extern const struct discovery_service discovery_service;
void discovery_close(struct server *server);

/* identity_announce() returns the host name that this node announces, which is then fixed. */
const char *identity_announce(struct server *server);
extern const struct loom_node identity_extension;

/* sentinel_tick() publishes +switch-master to this node's subscribers when the leader of the first
 * group changes. */
void sentinel_tick(struct server *server);
/* These functions write the replies of ROLE and INFO sentinel. [the call's thread] */
void sentinel_reply_role(struct call *call);
void sentinel_statistics(struct statistics_reader *f);

/* ---- the view of a connection (client_view_api.h), on the thread of the call ----------------- */

extern const struct client_view_service client_view_service;
/* client_view_apply() makes cluster.client_view take effect. It cannot fail. [control] */
int client_view_apply(struct server *server, struct error *error);
/* is_on_sentinel_port() costs a system call if cluster.sentinel_port is set. */
bool is_on_sentinel_port(const struct call *call);
/* client_view_report_replica() returns true if the call must describe this node as a replica, and
 * records that for client_view_tick(). */
bool client_view_report_replica(const struct call *call, const struct topology *t);
/* client_view_tick() disconnects the clients that have seen a replica, and would not notice
 * that a leader has changed. [the first I/O thread] */
void client_view_tick(struct server *server);
/* client_view_start() starts the node's client IDs at a random number, which makes them unique in
 * the cluster. Call it before the node accepts clients. */
void client_view_start(struct server *server);
/* client_view_allows_map() replies with an error and returns false if the slot map would make the
 * client ignore the mode that it has seen. */
bool client_view_allows_map(struct call *call);

/* ---- shared by CLUSTER, LOOM.CLUSTER and SENTINEL -------------------------------------------- */

extern const struct command loom_cluster_subcommands[];

/* These functions implement LOOM.CLUSTER CROSSSLOT, and answer its survey on each node. */
void cross_slot_run(struct call *call);
void cross_slot_surveyed(struct server *server, struct loom_slice question, struct text *answer);

/* require_cluster() returns true in a cluster. On a standalone node it replies with an error and
 * returns false. */
bool require_cluster(struct call *call);
/* require_replication() is require_cluster() for a command that cache mode does not have. */
bool require_replication(struct call *call);
/* topology_for_call() returns a new topology, which the caller frees. On a standalone node, or if
 * memory is exhausted, it replies with an error and returns NULL. */
struct topology *topology_for_call(struct call *call);
/* reply_topology() replies with the topology as formatted by `form`, or with an error as in
 * topology_for_call(). */
void reply_topology(struct call *call, void (*form)(const struct topology *t, struct reply *reply));

/* reply_outcome() replies +OK if rc is 0, and otherwise with the error. */
void reply_outcome(struct call *call, int rc, const struct error *error);
void cmd_cluster_check(struct call *call);

/* ---- health checks --------------------------------------------------------------------------- */

extern const struct doctor_check cluster_checks[];
/* diagnosed_topology() returns the topology of this run of the checks, which the module owns. It
 * returns NULL on a standalone node, or if memory is exhausted. */
const struct topology *diagnosed_topology(struct diagnosis *d);
/* faults_tick() collects the faults of this node from the other plugins. [the first I/O thread] */
void faults_tick(struct server *server);
void faults_statistics(struct statistics_reader *f);
/* These functions are checks (faults.c, progress_checks.c and discovery.c). */
void diagnose_impairment(struct diagnosis *d);
void diagnose_transfers(struct diagnosis *d);
void diagnose_moves(struct diagnosis *d);
void diagnose_small_nodes(struct diagnosis *d);
void diagnose_balance(struct diagnosis *d);
void diagnose_trials(struct diagnosis *d);
void diagnose_restarts(struct diagnosis *d);
void record_elections(struct diagnosis *d);
void discovery_diagnose(struct diagnosis *d);

#endif
