/* members.h - who belongs to the cluster: the state machine of the metadata group.
 *
 * Fed with log entries and nothing else, so that every node comes to the same registry; a command
 * that is refused changes nothing, and is refused everywhere with the same words.  Where a group
 * lies follows from the registry alone (ring.h).
 *
 *            ADD, REPLACE (new)   ACTIVATE           LEAVE, REPLACE (old)       REMOVE
 *   unknown ------------------> JOINING ---> ACTIVE --------------------> LEAVING ---> removed
 *                                  |------------------------------------------^           ^
 *                                  +----------------- REMOVE ----------------------------+
 *
 * JOINING and ACTIVE nodes are on the ring, LEAVING ones are not: their groups move away.  An id
 * that was removed does not come back: a node that does gets a new one.
 *
 * Commands may be proposed twice: one that finds everything as it wants it is fine, and changes
 * nothing.
 *
 * Thread: [owner], the metadata group's mutex.  Cost: a walk over 64 members; members_ring() a few
 * milliseconds, so keep its answer for as long as the epoch is the same.
 */
#ifndef PLUGINS_WAL_REPLICA_PLACEMENT_MEMBERS_H
#define PLUGINS_WAL_REPLICA_PLACEMENT_MEMBERS_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "plugins/wal/replica/placement/ring.h"

#define MEMBERS_MAX RING_NODES_MAX
#define MEMBERS_REMOVED_MAX 1024 /* ids remembered; the one removed first is forgotten first */
#define MEMBERS_AUDITS_MAX 64    /* lines kept */
#define MEMBERS_UUID_BYTES 16
#define MEMBERS_NAME_BYTES 128         /* with NUL, as a member of a group has it (adapter.h) */
#define MEMBERS_ADDRESS_BYTES 272      /* with NUL: "host:port" */
#define MEMBERS_TEXT_BYTES 256         /* with NUL: a line of the audit */
#define MEMBERS_COMMAND_BYTES 1024     /* no command is longer */
#define MEMBERS_BYTES_MAX (96u * 1024) /* nor a whole state */

enum member_state { MEMBER_UNKNOWN, MEMBER_JOINING, MEMBER_ACTIVE, MEMBER_LEAVING, MEMBER_REMOVED };

struct members_node {
    uint64_t id;
    uint64_t joined; /* 1: the first of all; in the order in which they came */
    enum member_state state;
    uint8_t uuid[MEMBERS_UUID_BYTES]; /* of its disk's incarnation; zeros: not told */
    char name[MEMBERS_NAME_BYTES];    /* stable; one LEAVING node may share it with its successor */
    char client[MEMBERS_ADDRESS_BYTES]; /* empty: no client port */
    char peer[MEMBERS_ADDRESS_BYTES];
};
struct members_audit {
    uint64_t at_ms; /* Unix time, of the node that said it */
    char text[MEMBERS_TEXT_BYTES];
};
struct members { /* zeroed: no cluster yet.  About 80 KiB: not for a stack */
    uint8_t cluster[MEMBERS_UUID_BYTES];
    uint32_t n_groups, replicas; /* data groups; the metadata group is number n_groups */
    uint64_t epoch;              /* 0: no cluster yet; rises with each change of the registry */
    uint64_t n_joined;           /* ever */
    uint32_t n;
    struct members_node all[MEMBERS_MAX]; /* by joined; JOINING, ACTIVE, LEAVING */
    uint32_t n_removed;
    uint64_t removed[MEMBERS_REMOVED_MAX]; /* ids, the last removed last */
    uint64_t n_audits;                     /* ever; line i is audits[i % MEMBERS_AUDITS_MAX] */
    struct members_audit audits[MEMBERS_AUDITS_MAX];
};

/* The numbers are those of the log. */
enum members_kind {
    MEMBERS_FOUND = 1, /* cluster, n_groups, replicas: with which earlier releases began */
    MEMBERS_ADD,       /* id, uuid, name, client, peer */
    MEMBERS_ACTIVATE,  /* id */
    MEMBERS_LEAVE,     /* id; not the last one on the ring */
    MEMBERS_REMOVE,    /* id; an ACTIVE one must leave first */
    MEMBERS_ADDRESS,   /* id, client, peer */
    MEMBERS_REPLACE, /* old, id, uuid, client, peer: takes over the name; the old one is LEAVING */
    MEMBERS_AUDIT,   /* at_ms, text */
    MEMBERS_DETACH /* cluster, n_groups, replicas, epoch, id, uuid, name, client, peer, at_ms, text:
                    * this node is a new cluster by itself; all others are removed */
};
struct members_command { /* what the kind does not list is not looked at */
    enum members_kind kind;
    uint64_t id, old, at_ms;
    uint8_t uuid[MEMBERS_UUID_BYTES];
    uint8_t cluster[MEMBERS_UUID_BYTES];
    uint32_t n_groups, replicas;
    uint64_t epoch; /* the registry's is greater afterwards */
    char name[MEMBERS_NAME_BYTES];
    char client[MEMBERS_ADDRESS_BYTES], peer[MEMBERS_ADDRESS_BYTES];
    char text[MEMBERS_TEXT_BYTES];
};

/* members_command_encode - into at, room for MEMBERS_COMMAND_BYTES; how many.  LOOM_E_INVALID with
 * a sentence: a text is missing, too long or has blanks or control bytes in it, a number is out of
 * range; nothing of that kind can get into the log. */
int members_command_encode(const struct members_command *command, void *at, struct error *error);
/* members_command_decode - with every bound checked.  LOOM_E_CORRUPT with a sentence. */
int members_command_decode(struct slice payload, struct members_command *ret, struct error *error);

/* members_apply - do a committed command.  LOOM_E_STATE, LOOM_E_LIMIT: refused; LOOM_E_CORRUPT: no
 * command; each with a sentence, and nothing has changed. */
int members_apply(struct members *members, struct slice payload, struct error *error);

/* members_encode - the whole state; bytes, or 0: more than room. */
size_t members_encode(const struct members *members, void *at, size_t room);
/* members_decode - the same bytes make the same state.  LOOM_E_CORRUPT with a sentence,
 * LOOM_E_NOMEM; then *ret is not touched. */
int members_decode(struct slice bytes, struct members *ret, struct error *error);

/* members_state - of any id, removed ones included. */
enum member_state members_state(const struct members *members, uint64_t id);
/* members_find, members_named - NULL: there is none.  Of two with one name the one that stays. Good
 * until the next command. */
const struct members_node *members_find(const struct members *members, uint64_t id);
const struct members_node *members_named(const struct members *members, const char *name);

/* members_ring - where all groups belong.  LOOM_E_STATE: no cluster yet; LOOM_E_NOMEM. */
int members_ring(const struct members *members, struct ring *ret, struct error *error);

#endif
