/* This header defines the state of the ACL plugin and declares the functions that its files share.
 * README.md describes the design. Functions run on the control thread unless a comment names
 * another thread. */
#ifndef PLUGINS_INTERNAL_ACL_ACL_H
#define PLUGINS_INTERNAL_ACL_ACL_H

#include "core/server/login.h"
#include "plugins/internal/acl/denials.h"
#include "plugins/internal/acl/throttle.h"
#include "plugins/internal/acl/user_table.h"
#include "plugins/internal/common/metadata.h"

/* The replicated ACL state (the users stored in the WAL or Raft log) has a version. Version 0 means
 * that the log stores no users and that nodes do not need to poll for them. */
/* The log stores no users yet, but from this version on every node must poll for them. */
#define VERSION_ANNOUNCED 1u
/* The first version that contains users. */
#define VERSION_FIRST 2u
#define ACL_NO_EXPIRY UINT64_MAX
#define USERS_UNCONFIRMED "CLUSTERDOWN cannot confirm the ACL users with a majority of the cluster"

/* All times in this header come from clock_monotonic_ns(). */

/* In cache mode, the users are replicated in memory. Each start of a node is then like the first
 * start of a new member, and there are no marker files. */
static inline bool acl_is_in_cache_cluster(const struct server *server)
{
    return server->cluster != NULL && !server->config->server.persistence_enabled;
}

/* ---- update.c: ACL updates ------------------------------------------------------------------- */

enum acl_update_kind { ACL_UPDATE_SETUSER, ACL_UPDATE_DELUSER, ACL_UPDATE_LOAD, ACL_UPDATE_SAVE };

/* An ACL update is one ACL SETUSER, DELUSER, LOAD or SAVE command, from its arrival to its
 * reply. */
struct acl_update {
    struct acl_update *next;
    enum acl_update_kind kind;
    struct loop *loop;
    struct pending_reply *request; /* The client's pending reply, which belongs to `loop`. */
    /* Name and address of the client, for the audit log. */
    char user[USER_NAME_MAX + 1], from[64];
    uint64_t began_ns;      /* Time when processing began; 0 while the update is queued. */
    uint64_t version;       /* Version of the ACL state that includes this update, once known. */
    uint64_t propagated_ns; /* After this time, no node can still be using an older version. */
    int64_t n_deleted;
    struct error error; /* The error reply, including its prefix; code 0 means success. */
    /* Size of this allocation in bytes, including the copied arguments. */
    size_t bytes;
    uint32_t n_args;
    struct loom_slice args[]; /* Copies of the arguments that follow the subcommand. */
};

/* acl_update_new() creates an update from the arguments of the call. It returns NULL if memory is
 * exhausted.
 * Thread: the client's I/O thread. */
struct acl_update *acl_update_new(const struct call *call, enum acl_update_kind kind);
/* acl_update_free() erases the update, which may contain passwords, and frees it. It accepts
 * NULL. */
void acl_update_free(struct acl_update *update);
/* acl_update_compute() computes the shared users (user_table.h) that result from the update, and
 * serializes them into *ret in the format of the replicated ACL state. *ret_differs is true if they
 * differ from the current shared users. New users get `created_version`. LOAD reads the ACL file,
 * and SAVE writes it.
 * Returns: false on failure, with update->error set.
 * Thread: the control thread, with edit_lock held. */
bool acl_update_compute(struct acl_update *update, struct user_table *table,
                        uint64_t created_version, struct text *ret, bool *ret_differs);
/* acl_update_finish() passes the update to the client's I/O thread, which sends the reply and frees
 * the update. It returns false if memory is exhausted; the caller must then retry later. */
bool acl_update_finish(struct acl_update *update);

/* ---- acl_state.c and cmd_loom_users.c: the replicated ACL state ------------------------------ */

struct acl;

/* An internal LOOM.USERS request of this node. The first I/O thread submits it. */
struct acl_request {
    struct acl *acl;
    enum {
        ACL_REQUEST_IDLE,
        ACL_REQUEST_SENT,
        ACL_REQUEST_DONE
    } state; /* Atomic. While the state is SENT, the first I/O thread owns the whole request. */
    /* Time when the request was sent, and the fingerprint of the ACL state at that time. */
    uint64_t sent_ns, fingerprint;
    uint32_t argc;
    struct loom_slice argv[6];
    /* Storage for the numeric arguments in argv. */
    char numbers[3][24];
    /* The reply, encoded as RESP. It is empty if memory was exhausted. */
    struct text reply;
};

/* This node's copy of the replicated ACL state. The node may use the copy only while it holds a
 * lease, which each successful read from the cluster renews. Only the control thread accesses the
 * members that are not marked otherwise. */
struct acl_state {
    /* Version and fingerprint of the copy. Other threads read the version with LOAD_RELAXED(). */
    uint64_t version, fingerprint;
    /* The users, serialized by users_write(). */
    struct text text;
    struct text proposed; /* The serialized users that the write in progress will store. */
    uint64_t proposed_version;
    struct acl_request read, write;
    const char *data_dir; /* The data directory, or NULL if the node has no WAL. */
    /* True if the marker file `users` exists in the data directory, which records that the log
     * stores users. */
    bool has_users_marker;
    /* The fingerprint of the ACL state that a member has stored in that file. */
    uint64_t marker_fingerprint;
    /* True if that file is damaged, or if a change of it has timed out and may happen later. */
    bool is_marker_uncertain;
    /* True if the marker file `users-asked` exists, which records that this node once read from the
     * cluster that the log stored no users. */
    bool has_asked_marker;
    /* If not 0, the copy may be stale until a read sent after this time succeeds. */
    uint64_t refresh_after_ns;
    uint64_t lease_ns, wait_ns; /* The settings cluster.election_timeout and cluster.wait. */
    /* Atomic. End of the lease. No newer version is acknowledged to a client before this time. */
    uint64_t lease_expiry_ns;
    /* Atomic. Time spent without a valid lease since the last successful read; see
     * acl_state_tick(). */
    uint64_t unconfirmed_ns;
    /* Atomic. True if the node has never confirmed the ACL state and uses the users from its own
     * files in the meantime. */
    bool is_provisional;
    /* Atomic. True if the copy is the last one that this node has confirmed, or a newer one. */
    bool is_last_known;
};

/* acl_state_open() reads the settings and the marker files before clients are accepted.
 * acl_state_load() loads the users from the store after recovery is complete. */
int acl_state_open(struct acl *acl, struct error *error);
int acl_state_load(struct acl *acl, struct error *error);
void acl_state_close(struct acl_state *state);
/* acl_state_step() processes the reply to a finished read and sends the next read if one is due. It
 * returns true if a read has renewed the lease. */
bool acl_state_step(struct acl *acl, uint64_t now_ns);
/* acl_state_tick() adds every_ms to unconfirmed_ns while the lease is expired. It thereby counts
 * only time in which the node could have sent a read. A node that was paused, or busy with scripts,
 * does not refuse clients because of that time.
 * Thread: the first I/O thread. */
void acl_state_tick(struct server *server, uint64_t every_ms);
/* acl_state_propose() proposes `text` as the next version and takes ownership of its contents. The
 * caller must hold edit_lock. */
void acl_state_propose(struct acl *acl, struct text *text, uint64_t now_ns);
/* acl_state_take_result() returns the result of the last proposal. A final result is returned only
 * once.
 * Returns: 0 if the proposal was committed as *ret_version, LOOM_E_BUSY if the result is not known
 * yet, or LOOM_E_CANCELLED if another update was committed first. For any other code, `error` holds
 * the reply for the client. */
int acl_state_take_result(struct acl *acl, uint64_t *ret_version, struct error *error);
/* acl_state_has_lease() returns true if the lease is valid at now_ns. Any thread may call it. */
static inline bool acl_state_has_lease(const struct acl_state *state, uint64_t now_ns)
{
    return now_ns < __atomic_load_n(&state->lease_expiry_ns, __ATOMIC_ACQUIRE);
}

/* The table of LOOM.USERS, with which nodes read and write the replicated ACL state. */
extern const struct command command_defs_loom_users[];
/* acl_state_fingerprint() returns a hash of a version and its serialized users, or 0 for version
 * 0. */
uint64_t acl_state_fingerprint(uint64_t version, struct loom_slice text);
/* acl_state_reply() writes the reply of LOOM.USERS GET. For the metadata of the store, the caller
 * must hold the lock of partition 0. */
void acl_state_reply(const struct metadata *metadata, uint64_t fingerprint, struct reply *reply);

/* ---- update_queue.c: the ACL update queue ---------------------------------------------------- */

/* The update queue processes ACL updates one at a time. It replies to each update when the update
 * is active on every node. */
struct update_queue {
    /* A leaf lock. It protects the following members, up to and including `wake`. */
    pthread_mutex_t lock;
    bool is_open;
    /* Updates that wait to be processed, in order of arrival. */
    struct acl_update *arrived, **arrived_end;
    /* Number of updates that have not been answered yet. */
    uint32_t n_updates;
    /* The latest version that each other node has announced, and when it was received. */
    struct node_version {
        uint64_t id, version, received_ns;
    } nodes[CLUSTER_NODES_MAX];
    uv_async_t wake;
    uv_timer_t timer;
    /* The update being processed, and the list of updates that wait until all nodes have them. */
    struct acl_update *current, *propagating;
    bool is_writing; /* True while the write for the current update is in progress. */
    /* A sweep rechecks the connections of one I/O thread; see auth_sweep(). These members hold
     * generations of the user table: the requested generation (atomic) and, for each I/O thread,
     * the last posted and the last completed (atomic) sweep. */
    uint32_t sweep_for, posted[SERVER_LOOPS_MAX], swept[SERVER_LOOPS_MAX];
    uint64_t announced_version; /* The version that this node last broadcast to the other nodes. */
    bool is_outdated; /* Atomic. True if a newer version exists and this node cannot fetch it. */
};

void update_queue_open(struct acl *acl);
/* update_queue_close() answers all unfinished updates with an error. */
void update_queue_close(struct acl *acl);
/* update_queue_wake() makes the control thread process the queue. Any thread may call it. */
void update_queue_wake(struct acl *acl);
/* update_queue_submit() queues the call as an update, whose reply is sent later. It runs on the
 * client's I/O thread. */
void update_queue_submit(struct call *call, enum acl_update_kind kind);

/* ---- auth.c: authentication and authorization ------------------------------------------------ */

extern const struct login_ops auth_ops;
/* auth_resume() continues, on a new connection, a login that was checked and audited earlier. It
 * takes over the caller's reference. `fingerprint` is that of the login (user.h). The next command
 * checks the login against the current users.
 * Thread: the connection's I/O thread. */
void auth_resume(struct conn *conn, struct user *user, uint64_t fingerprint);
/* auth_sweep() rechecks every connection of the loop against the current users. It closes
 * connections whose user was deleted and subscribers that lost a permission in use.
 * Thread: the I/O thread of that loop. */
void auth_sweep(struct acl *acl, struct loop *loop);

/* ---- module.c -------------------------------------------------------------------------------- */

struct acl {
    struct server *server;
    struct user_table user_table;
    struct acl_state state;
    struct update_queue updates;
    struct denials denials;
    struct throttle throttle;
    struct metadata metadata; /* The users, scripts and functions of an in-memory node. */
};
/* acl_of() returns the plugin's state. Any thread may call it. */
struct acl *acl_of(const struct server *server);
extern const struct command command_defs_acl[];

#endif
