/* folder.h - whose this folder is: the file `cluster`.
 *
 *   loomcache cluster 1
 *   state started                nothing, accepted, formed, joined, started: see bootstrap.c;
 *                                alone: force_new_cluster.c
 *   id 0123...                   of the cluster
 *   groups 16
 *   replicas 3
 *   member <id> <uuid> <peer port> <client port> <host> <name>     earlier releases need one
 *   protocol 2                   the version in force, protocol.h; not there: 1
 *   commands json 2              the epoch in force of a command plugin: agreement.c
 *   single 81920                 where the log of a standalone node ended; not there: it was none
 *   lone 3                       of group 3 this node is to be the only member: force_new_cluster.c
 *   crc 89abcdef                 CRC32C of the lines before, in hex
 *
 * Written whole, beside the old one, and renamed.  Thread: [owner].
 */
#ifndef PLUGINS_WAL_REPLICA_MEMBERSHIP_FOLDER_H
#define PLUGINS_WAL_REPLICA_MEMBERSHIP_FOLDER_H

#include "core/base/pack.h"
#include "plugins/wal/replica/cluster_private.h"

enum folder_state {
    FOLDER_NOTHING,
    FOLDER_ACCEPTED,
    FOLDER_FORMED,
    FOLDER_JOINED,
    FOLDER_STARTED,
    FOLDER_DETACHED
};
struct folder {
    enum folder_state state;
    uint8_t id[16]; /* this and the next two: but for FOLDER_NOTHING */
    uint32_t n_groups, replicas;
    uint64_t single_until;   /* a position in the log: before it, this node was one of its own */
    struct group_set forced; /* force_new_cluster.c: to be told so at the next start */
    uint32_t protocol;       /* enum protocol; 0: the first */
    struct epochs epochs;    /* in force, of the command plugins that this node has */
};

/* folder_open - c->folder.  No file: nothing.  LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM. */
int folder_open(struct cluster *c, struct error *error);
void folder_close(struct cluster *c);
/* folder_anew - what the folder says, but of a cluster with a new id, as this node is set up. */
struct folder folder_anew(const struct cluster *c);
/* folder_change - c->folder is next (NULL: what it was) in this state from now on, durably.  On
 * failure (false; it has been logged) it says what it said, or the node ends. */
bool folder_change(struct cluster *c, enum folder_state state, const struct folder *next);
void folder_publish(struct cluster *c); /* other threads see what it says */
/* protocol_turn - put a newer version of protocol.h in force, once all members speak it. */
void protocol_turn(struct cluster *c, uint64_t now_ms);

/* founder_of - a cluster's id begins with its founder's, if it was founded by votes. */
static inline uint64_t founder_of(const uint8_t id[16]) { return le_get(id, 8); }

#endif
