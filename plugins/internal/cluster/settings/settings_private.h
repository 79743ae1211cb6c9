/* This header is shared by the files of this directory.
 *
 * Thread: the thread of the settings, unless marked otherwise. It may block, because it runs the
 * setters and waits for the disk and for the other nodes. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SETTINGS_SETTINGS_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_SETTINGS_SETTINGS_PRIVATE_H

#include <sys/queue.h>

#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/node/cluster_private.h"
#include "plugins/internal/cluster/settings/list.h"
#include "plugins/internal/cluster/settings/settings.h"

#define SETTINGS_RETRY_MS 3000u /* The pause after a change that a node could not apply. */
#define SETTINGS_REASON_BYTES 320u
#define SETTINGS_LIMITS 2u /* The local limits are storage.max_memory and storage.max_items. */

/* The state of a connected node. It is reset when the connection is lost. */
struct settings_peer {
    uint64_t id; /* 0 if this element is unused. */
    char name[CLUSTER_NAME_BYTES];
    bool is_voter;
    /* The next members are from the node's last message, if has_reported is true. */
    bool has_reported;
    uint64_t digest; /* The digest of its agreed list. */
    struct text files;
    uint64_t limits[SETTINGS_LIMITS];
    /* The next members are from its answer to the question `answered`. */
    uint64_t answered;
    bool has_stored;
    char refusal[SETTINGS_REASON_BYTES];
    /* The last of its questions that this node has answered, and the text of that answer. */
    uint64_t asked;
    char own_refusal[SETTINGS_REASON_BYTES];
};

struct settings_message {
    STAILQ_ENTRY(settings_message) link;
    size_t bytes;
    char at[];
};

/* A command that waits for the thread. The texts of the pairs of a CONFIG SET follow them. */
struct settings_request {
    STAILQ_ENTRY(settings_request) link;
    struct loop *loop;
    struct pending_reply *pending;
    uint64_t received_ms;
    /* These two are set instead of the pairs by settings_await_proposal(). */
    bool (*is_committed)(struct cluster *, const char *word);
    char word[CLUSTER_NAME_BYTES];
    bool is_config_set;
    char client[SETTINGS_REASON_BYTES]; /* The address, a space and the user, for audit logs. */
    char error[512]; /* The error reply without its '-', or "" after a success. */
    size_t n_pairs;
    struct config_pair pairs[];
};

struct settings {
    struct server *server;
    struct cluster *cluster;
    const char *dir; /* The data directory, or NULL in cache mode. */
    pthread_t thread;
    bool has_thread;
    bool is_holding; /* True while the filter holds commands. It is atomic. */

    /* The lock protects the members from here to `refusal`. Only the thread changes the last six,
     * so it reads them without the lock. No other lock is taken under it. */
    pthread_mutex_t lock;
    pthread_cond_t has_work;
    bool is_stopping, has_new_request;
    STAILQ_HEAD(settings_inbox, settings_message) inbox;
    STAILQ_HEAD(settings_requests, settings_request) requests;
    size_t inbox_bytes, n_requests;
    struct text agreed, files;
    struct text alike; /* The values of the settings with the scope CONFIG_LOCAL_ALIKE. */
    char problem[SETTINGS_REASON_BYTES];       /* Why this node has not applied `agreed`, or "". */
    char limit_problem[SETTINGS_REASON_BYTES]; /* Why a lower limit has not been applied, or "". */
    char refusal[512]; /* Why the change that this node proposes for the files waits, or "". */

    struct text applied;    /* The values in use. They are those of the files at first. */
    uint64_t stored_digest; /* The digest of the list in the data directory. */
    uint64_t failed_digest; /* The digest of the list to which `problem` refers. */
    uint64_t next_apply_ms, next_store_ms, next_report_ms, next_proposal_ms, next_replicas_ms;
    uint64_t next_limit_ms;
    /* The local limits in use. While has_restarted is true, they are those of the last process. */
    uint64_t limits[SETTINGS_LIMITS];
    bool has_restarted;
    uint64_t last_question;
    const char *client; /* The client of the running request, or NULL. */
    bool is_voter;
    size_t n_voters;
    struct settings_peer peers[CLUSTER_NODES_MAX];
};

#define SETTINGS_PEERS_EACH(peer, s)                                                               \
    for (struct settings_peer *peer = (s)->peers; peer < (s)->peers + CLUSTER_NODES_MAX; peer++)   \
        if (peer->id != 0)

/* ---- local.c --------------------------------------------------------------------------------- */

/* settings_read_files() updates s->files and s->alike from the configuration. */
void settings_read_files(struct settings *s);
/* settings_is_pending() returns true if this node's file has a value that neither a majority of the
 * files nor the cluster has. Any thread may call it under the lock. */
bool settings_is_pending(const struct settings *s, const char *name);
/* settings_load() reads s->agreed from the data directory. */
int settings_load(struct settings *s, struct error *error);
/* settings_adopt() makes *list the agreed list and takes it over, unless it has failed. */
void settings_adopt(struct settings *s, struct text *list);
/* settings_apply() changes the configuration to `list` and to the `local` settings, in one atomic
 * step. With is_trial, it only checks that it could. */
int settings_apply(struct settings *s, struct loom_slice list, struct loom_slice local,
                   bool is_trial, struct error *error);
/* settings_settle() applies and stores the agreed list. It repeats a failed attempt after a pause,
 * or at once if is_urgent is true. */
void settings_settle(struct settings *s, bool is_urgent);
bool settings_are_stored(const struct settings *s);
/* settings_admit_change() audits a command that another node has received from `client`, and checks
 * it against this node's server.admin_socket_only. */
int settings_admit_change(struct settings *s, struct loom_slice changes, struct loom_slice client,
                          bool is_from_socket, struct error *error);
/* settings_are_socket_only() returns the value of server.admin_socket_only. */
bool settings_are_socket_only(const struct settings *s);

/* ---- limits.c -------------------------------------------------------------------------------- */

/* settings_track_limits() updates s->limits. A restarted node first gets its previous limits back,
 * if its file has lower ones, and database limits or policies that the cluster has not adopted. */
int settings_track_limits(struct settings *s, struct error *error);
/* settings_release_limits() applies the lower limits that wait after a restart or a reload
 * (config_is_held()), once the cluster has adopted the rest of the file. */
void settings_release_limits(struct settings *s);
/* settings_check_capacity() refuses changes from the files that would make this node evict keys,
 * while its own file lacks them and another voter has a higher limit. The same edit has then
 * probably raised that limit. */
int settings_check_capacity(struct settings *s, struct loom_slice changes, struct error *error);

/* ---- exchange.c ------------------------------------------------------------------------------ */

/* settings_receive() queues a message for the thread. [cluster thread] */
int settings_receive(void *settings, struct loom_slice payload);
/* settings_exchange() waits up to wait_ms for a message or a request. It then handles all messages,
 * and sends this node's report if it is due. It returns false once the node stops. */
bool settings_exchange(struct settings *s, uint32_t wait_ms);
/* settings_ask() runs one round (README.md), in which the nodes try `changes`, if there are any.
 * The answers are then in s->peers.
 * Errors: LOOM_E_STATE without a majority, and LOOM_E_TIMEOUT if a connected node is silent. */
int settings_ask(struct settings *s, struct loom_slice changes, struct error *error);
/* settings_votes() collects the files of the voters that have the same agreed list as this node. It
 * returns true if this node has the lowest id among them. */
bool settings_votes(struct settings *s, struct setting_votes *ret);
/* settings_answered_votes() collects the files of all connected voters. Call it after a round, when
 * none of their reports is old. */
void settings_answered_votes(struct settings *s, struct setting_votes *ret);

/* ---- changes.c ------------------------------------------------------------------------------- */

/* settings_run_request() performs a CONFIG SET, and sets request->error if it fails. */
void settings_run_request(struct settings *s, struct settings_request *request);
/* settings_follow_files() starts the changes that the files and the agreed list call for. */
void settings_follow_files(struct settings *s);

#endif
