/* founding.h - whose this folder is: the file `cluster`, and a founding as bytes.
 *
 *   loomcache cluster 1
 *   state accepted               nothing, accepted, formed, started: see form.c; alone: takeover.c
 *   single 81920                 where the log of a node of its own ended; not there: it was none
 *   id 0123...                   of the cluster; with groups, replicas and members: one founding
 *   groups 16
 *   replicas 3
 *   member <id> <uuid> <peer port> <client port> <host> <name>
 *   protocol 2                   the version in force, protocol.h; not there: 1
 *   lone 3                       of group 3 this node is to be the only member: takeover.c
 *   refused 4567...              a founding that this node has refused, for good
 *   crc 89abcdef                 CRC32C of the lines before, in hex
 *
 * Written whole, beside the old one, and renamed.  Thread: [owner].
 */
#ifndef CORE_REPLICA_FOUNDING_H
#define CORE_REPLICA_FOUNDING_H

#include "core/replica/cluster_private.h"
#include "core/replica/members.h"

#define FOUNDING_REFUSED_MAX 64u /* the oldest is forgotten */
#define FOUNDING_BYTES_MAX (64u + CLUSTER_NODES_MAX * 300u)

enum folder_state { FOLDER_NOTHING, FOLDER_ACCEPTED, FOLDER_FORMED, FOLDER_STARTED, FOLDER_ALONE };
struct folder {
    enum folder_state state;
    struct founding founding; /* but for FOLDER_NOTHING */
    uint64_t single_until;    /* a position in the log: before it, this node was one of its own */
    struct group_set lone;    /* takeover.c: to be told so at the next start */
    uint32_t protocol;        /* enum protocol; 0: the first */
    uint32_t n_refused;
    uint8_t refused[FOUNDING_REFUSED_MAX][16];
};
/* folder_read - no file: nothing.  LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM.
 * folder_write - durable when it returns 0.  *ret_either: it has failed, and a restart may find
 * what was to be written all the same. */
int folder_read(struct disk *disk, const char *dir, struct folder *ret, struct error *error);
int folder_write(struct disk *disk, const char *dir, const struct folder *folder, bool *ret_either,
                 struct error *error);

/* Of form.c: form_folder - the cluster's own.  form_change - the folder says so from now on,
 * durably; on failure (false; it has been logged) it says what it said, or the node ends.
 * form_add_self - this node, as it is. */
struct folder *form_folder(const struct cluster *c);
bool form_change(struct cluster *c, enum folder_state state);
void form_add_self(const struct cluster *c, struct founding *founding);

/* founding_why - what is wrong with it, or NULL. */
const char *founding_why(const struct founding *founding);
void founding_pack(struct pack *p, const struct founding *founding);
/* founding_unpack - true: it is one. */
bool founding_unpack(struct unpack *u, struct founding *ret);
/* founding_sort - members by name. */
void founding_sort(struct founding *founding);
/* founding_find - the place of a member, or -1. */
int founding_find(const struct founding *founding, uint64_t id);
/* founding_members - the registry that this founding begins with. */
int founding_members(const struct founding *founding, struct members *ret, struct error *error);
/* founding_start - its first configuration, for every group that is still empty and that the ring
 * gives to this node. */
int founding_start(struct cluster *c, const struct founding *founding, struct error *error);
/* founder_command - MEMBERS_ADD for it. */
void founder_command(const struct founder *founder, struct members_command *ret);

#endif
