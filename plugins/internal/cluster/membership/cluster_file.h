/* The state file `cluster` records which cluster this node belongs to. The lines of its body are:
 *
 *   state started       nothing, accepted, formed, joined or started (bootstrap.c), or alone
 *                       (force_new_cluster.c)
 *   id 0123...          the cluster id
 *   groups 16
 *   replicas 3
 *   protocol 10         the active peer protocol version (protocol.h), once it is known
 *   commands json 2     the active epoch of a command plugin (agreement.c)
 *   single 81920        the WAL position up to which the node was standalone; absent if never
 *   lone 3              the node must become the only member of group 3 (force_new_cluster.c)
 *
 * Thread: [locked]. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_CLUSTER_FILE_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_CLUSTER_FILE_H

#include "plugins/common/pack.h"
#include "plugins/internal/cluster/membership/membership_layer.h"

enum cluster_file_state {
    CLUSTER_FILE_NOTHING,
    CLUSTER_FILE_ACCEPTED,
    CLUSTER_FILE_FORMED,
    CLUSTER_FILE_JOINED,
    CLUSTER_FILE_STARTED,
    CLUSTER_FILE_DETACHED
};
/* The contents of the file `cluster`. */
struct cluster_file {
    enum cluster_file_state state;
    /* Cluster id. It and the next two members are not valid in CLUSTER_FILE_NOTHING. */
    uint8_t id[16];
    uint32_t n_groups, replicas;
    uint64_t single_until; /* WAL position up to which this node ran standalone. */
    /* Groups in which this node becomes the only member at the next start (force_new_cluster.c). */
    struct group_set forced;
    uint32_t protocol;    /* Active enum protocol, or 0 if it is not known yet. */
    struct epochs epochs; /* Active epochs of the command plugins that this node has loaded. */
    /* True if the file on disk has further epochs, which must not return with their plugin. */
    bool has_stale_epochs;
};

/* cluster_file_check_protocol() returns LOOM_E_CONFIG if the file in `dir` records a peer protocol
 * that is too new. It only reads, and leaves all other faults to cluster_file_open(). */
int cluster_file_check_protocol(const char *dir, struct error *error);
/* cluster_file_open() reads the file into c->membership->identity_file. A missing file yields
 * CLUSTER_FILE_NOTHING.
 * Errors: LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM, or LOOM_E_CONFIG for an invalid node.id. */
int cluster_file_open(struct cluster *c, struct error *error);
void cluster_file_close(struct cluster *c);
/* cluster_file_with_new_id() returns a copy of the current contents with a new random cluster id
 * and this node's number of groups. It does not write the file. */
struct cluster_file cluster_file_with_new_id(const struct cluster *c);
/* cluster_file_update() durably replaces the contents with `next` and sets their state to `state`.
 * If `next` is NULL, only the state changes. On failure it logs the error and returns false. The
 * old contents then remain, or the node shuts down if it is unknown which version is on disk. */
bool cluster_file_update(struct cluster *c, enum cluster_file_state state,
                         const struct cluster_file *next);
void cluster_file_publish(struct cluster *c); /* Makes the contents visible to other threads. */
/* cluster_file_adopt_replicas() records a number of replicas that an operator has changed. */
void cluster_file_adopt_replicas(struct cluster *c, uint64_t now_ms);
/* protocol_tick() activates a newer peer protocol version (protocol.h) or plugin epoch once all
 * members support it. */
void protocol_tick(struct cluster *c, uint64_t now_ms);

/* bootstrap_node_of() returns the id of the bootstrap node. If a cluster was bootstrapped by
 * voting, that id is the first eight bytes of the cluster id. */
static inline uint64_t bootstrap_node_of(const uint8_t id[16]) { return le_get(id, 8); }

#endif
