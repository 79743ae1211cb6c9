/* roster.h - whose this folder is: the file `cluster`, and a roster as bytes.
 *
 *   loomcache cluster 1
 *   state accepted               nothing, accepted, formed, started: see bootstrap.c;
 *                                alone: force_new_cluster.c
 *   single 81920                 where the log of a standalone node ended; not there: it was none
 *   id 0123...                   of the cluster; with groups, replicas and members: one roster
 *   groups 16
 *   replicas 3
 *   member <id> <uuid> <peer port> <client port> <host> <name>
 *   protocol 2                   the version in force, protocol.h; not there: 1
 *   lone 3                       of group 3 this node is to be the only member: force_new_cluster.c
 *   refused 4567...              a roster that this node has refused, for good
 *   crc 89abcdef                 CRC32C of the lines before, in hex
 *
 * Written whole, beside the old one, and renamed.  Thread: [owner].
 */
#ifndef CORE_REPLICA_MEMBERSHIP_ROSTER_H
#define CORE_REPLICA_MEMBERSHIP_ROSTER_H

#include "core/replica/cluster_private.h"
#include "core/replica/placement/members.h"

#define ROSTER_REFUSED_MAX 64u /* the oldest is forgotten */
#define ROSTER_BYTES_MAX (64u + CLUSTER_NODES_MAX * 300u)

/* The nodes that were there when this node's cluster was founded, or when it joined it. */
struct founder {
    uint64_t id;
    uint8_t uuid[16];
    uint16_t peer_port, client_port;
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_NAME_BYTES];
};
struct roster {
    uint8_t id[16]; /* the cluster's */
    uint32_t n_groups, replicas, n;
    struct founder all[CLUSTER_NODES_MAX]; /* by name */
};

enum folder_state {
    FOLDER_NOTHING,
    FOLDER_ACCEPTED,
    FOLDER_FORMED,
    FOLDER_STARTED,
    FOLDER_DETACHED
};
struct folder {
    enum folder_state state;
    struct roster roster;    /* but for FOLDER_NOTHING */
    uint64_t single_until;   /* a position in the log: before it, this node was one of its own */
    struct group_set forced; /* force_new_cluster.c: to be told so at the next start */
    uint32_t protocol;       /* enum protocol; 0: the first */
    struct epochs epochs;    /* in force, of the command plugins that this node has */
    uint32_t n_refused;
    uint8_t refused[ROSTER_REFUSED_MAX][16];
};
/* folder_read - no file: nothing.  LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM.
 * folder_write - durable when it returns 0.  *ret_either: it has failed, and a restart may find
 * what was to be written all the same. */
int folder_read(struct disk *disk, const char *dir, struct folder *ret, struct error *error);
int folder_write(struct disk *disk, const char *dir, const struct folder *folder, bool *ret_either,
                 struct error *error);

/* folder_change - c->folder says so from now on, durably; on failure (false; it has been logged) it
 * says what it said, or the node ends.  folder_publish - other threads see what it says. */
bool folder_change(struct cluster *c, enum folder_state state);
void folder_publish(struct cluster *c);
/* bootstrap_roster - NULL: there is none. */
const struct roster *bootstrap_roster(const struct cluster *c);
/* protocol_turn - put a newer version of protocol.h in force, once all members speak it. */
void protocol_turn(struct cluster *c, uint64_t now_ms);

struct founder founder_of_self(const struct cluster *c);
struct founder founder_of_peer(const struct peer *peer);
struct founder founder_of_member(const struct members_node *node);
void founder_pack(struct pack *p, const struct founder *a);
void founder_unpack(struct unpack *u, struct founder *ret);
/* roster_init - without an id, and with this node as its only member. */
void roster_init(const struct cluster *c, struct roster *ret);

/* roster_why - what is wrong with it, or NULL. */
const char *roster_why(const struct roster *roster);
void roster_pack(struct pack *p, const struct roster *roster);
/* roster_unpack - true: it is one. */
bool roster_unpack(struct unpack *u, struct roster *ret);
/* roster_sort - members by name. */
void roster_sort(struct roster *roster);
/* roster_find - the place of a member, or -1. */
int roster_find(const struct roster *roster, uint64_t id);
/* roster_start - its first configuration, for every group that is still empty and that the ring
 * gives to this node. */
int roster_start(struct cluster *c, const struct roster *roster, struct error *error);
/* founder_command - MEMBERS_ADD for it. */
void founder_command(const struct founder *founder, struct members_command *ret);

#endif
