/* The membership table lists the nodes of the cluster. It is the state machine of the membership
 * group, the Raft group that holds no keys.
 *
 * Only Raft log entries change the table, so every node arrives at the same table. A refused
 * command changes nothing, and every node refuses it with the same message. The placement of each
 * Raft group is computed from this table alone (ring.h). The commands move a node through these
 * states:
 *
 *            ADD, REPLACE (new)   ACTIVATE           LEAVE, REPLACE (old)       REMOVE
 *   unknown ------------------> JOINING ---> ACTIVE --------------------> LEAVING ---> removed
 *                                  |------------------------------------------^           ^
 *                                  +----------------- REMOVE ----------------------------+
 *
 * JOINING and ACTIVE nodes are on the hash ring, unless they are read replicas. LEAVING nodes are
 * not, so their groups move to other nodes. A removed id cannot be used again: a node that rejoins
 * gets a new id.
 *
 * A command may be proposed twice. If its effect is already in the table, it succeeds and changes
 * nothing.
 *
 * Thread: [locked]. The caller holds the mutex of the membership group.
 * Cost: Each function scans up to 128 members. members_ring() takes a few milliseconds, and up
 * to 100 ms with 128 nodes in unequal zones, so cache its result until the epoch changes. */
#ifndef PLUGINS_INTERNAL_CLUSTER_PLACEMENT_MEMBERS_H
#define PLUGINS_INTERNAL_CLUSTER_PLACEMENT_MEMBERS_H

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "plugins/internal/cluster/placement/ring.h"
#include "plugins/internal/cluster/placement/settings_record.h"

#define MEMBERS_MAX RING_NODES_MAX
/* Number of removed ids that are kept. The oldest is dropped first. */
#define MEMBERS_REMOVED_MAX 1024
#define MEMBERS_READERS_MAX 16 /* With its voters, a Raft group has at most 32 members. */
#define MEMBERS_AUDITS_MAX 64  /* Number of audit lines that are kept. */
#define MEMBERS_UUID_BYTES 16
/* Size of a node name with its NUL, as in a Raft configuration (raft.h). */
#define MEMBERS_NAME_BYTES 128
#define MEMBERS_ADDRESS_BYTES 272 /* Size of "host:port" with its NUL. */
#define MEMBERS_TEXT_BYTES 256    /* Size of an audit line with its NUL. */
/* Maximum sizes of an encoded command and of an encoded table. */
#define MEMBERS_COMMAND_BYTES (1024 + SETTINGS_RECORD_BYTES_MAX)
#define MEMBERS_BYTES_MAX (192u * 1024 + SETTINGS_RECORD_BYTES_MAX)

enum member_state { MEMBER_UNKNOWN, MEMBER_JOINING, MEMBER_ACTIVE, MEMBER_LEAVING, MEMBER_REMOVED };

#define MEMBERS_LABEL_BYTES 64 /* Size of the name of a zone or machine with its NUL. */
/* The labels of a node are its settings that affect the placement. A name is empty if unknown. */
struct node_labels {
    char zone[MEMBERS_LABEL_BYTES], machine[MEMBERS_LABEL_BYTES];
    bool is_reader;
};

/* These are the cluster-wide numbers in the table. Each is 0 until MEMBERS_SET changes it. The
 * values of this enum are stored in the Raft log. */
enum members_setting {
    MEMBERS_WISHED_GROUPS, /* The number of data groups that an operator has requested. */
    MEMBERS_SETTINGS = 16
};

struct members_node {
    uint64_t id;
    uint64_t joined; /* Position in the order of joining. The first node ever has 1. */
    enum member_state state;
    /* UUID of the node's data directory, or zeros if unknown. */
    uint8_t uuid[MEMBERS_UUID_BYTES];
    /* Stable node name. A LEAVING node may share it with its replacement. */
    char name[MEMBERS_NAME_BYTES];
    /* Address for clients, or empty if the node has no client port. */
    char client[MEMBERS_ADDRESS_BYTES];
    char peer[MEMBERS_ADDRESS_BYTES];
    struct node_labels labels;
};
struct members_audit {
    uint64_t at_ms; /* Unix time on the node that proposed the line. */
    char text[MEMBERS_TEXT_BYTES];
};
/* A zeroed table means that no cluster exists yet. The struct takes about 160 KiB, so do not put it
 * on the stack. */
struct members {
    uint8_t cluster[MEMBERS_UUID_BYTES];
    /* Number of data groups, and of members per group. The membership group has index n_groups. */
    uint32_t n_groups, replicas;
    uint64_t epoch; /* Version of the table, increased by each change. 0 means no cluster. */
    uint32_t settings[MEMBERS_SETTINGS];
    uint64_t n_joined; /* Number of nodes that have ever joined. */
    uint32_t n;
    /* The JOINING, ACTIVE and LEAVING nodes, in the order of joining. */
    struct members_node all[MEMBERS_MAX];
    uint32_t n_removed;
    uint64_t removed[MEMBERS_REMOVED_MAX]; /* Ids of removed nodes, oldest first. */
    /* Number of audit lines ever added. Line i is audits[i % MEMBERS_AUDITS_MAX]. */
    uint64_t n_audits;
    struct members_audit audits[MEMBERS_AUDITS_MAX];
    struct settings_record record;
};

/* These are the commands that change the table. Their numbers are stored in the Raft log. Each
 * comment lists the fields of struct members_command that the command uses. */
enum members_kind {
    MEMBERS_ADD = 1,  /* Uses id, uuid, name, client, peer and labels. */
    MEMBERS_ACTIVATE, /* Uses id. */
    MEMBERS_LEAVE,    /* Uses id. The last node on the ring cannot leave. */
    MEMBERS_REMOVE,   /* Uses id. An ACTIVE node must leave first. */
    MEMBERS_ADDRESS,  /* Uses id, client and peer. */
    /* Uses old, id, uuid, client, peer and labels. The new node takes over the name of the old
     * node, which becomes LEAVING. */
    MEMBERS_REPLACE,
    MEMBERS_AUDIT, /* Uses at_ms and text. */
    /* Uses cluster, n_groups, replicas, epoch, id, uuid, name, client, peer, at_ms, text and
     * record. The node becomes a new single-node cluster, and all other nodes are removed. Every
     * cluster begins with this command. */
    MEMBERS_DETACH,
    MEMBERS_SET,       /* Uses setting and value. */
    MEMBERS_LABELS,    /* Uses id and labels. */
    MEMBERS_CONFIGURE, /* Uses record, which must follow the present record. */
};
struct members_command { /* A decoded command. Fields that its kind does not use are ignored. */
    enum members_kind kind;
    uint64_t id, old, at_ms;
    uint8_t uuid[MEMBERS_UUID_BYTES];
    uint8_t cluster[MEMBERS_UUID_BYTES];
    uint32_t n_groups, replicas;
    uint64_t epoch; /* After the command, the epoch of the table is greater than this value. */
    char name[MEMBERS_NAME_BYTES];
    char client[MEMBERS_ADDRESS_BYTES], peer[MEMBERS_ADDRESS_BYTES];
    char text[MEMBERS_TEXT_BYTES];
    struct node_labels labels;
    uint32_t setting, value;  /* `setting` is an enum members_setting. */
    struct loom_slice record; /* A settings record. The decoder borrows it from the payload. */
};

bool node_labels_equal(const struct node_labels *a, const struct node_labels *b);

/* members_command_encode() writes the command to `at`, which must hold MEMBERS_COMMAND_BYTES, and
 * returns the number of bytes written.
 * Errors: LOOM_E_INVALID if a number is out of range, or if a string is missing, is too long, or
 * contains spaces or control bytes. Such a command therefore never reaches the Raft log. */
int members_command_encode(const struct members_command *command, void *at, struct error *error);
/* members_command_decode() parses a command and checks every bound. It returns LOOM_E_CORRUPT if
 * the payload is invalid. */
int members_command_decode(struct loom_slice payload, struct members_command *ret,
                           struct error *error);

/* members_apply() applies a committed command to the table.
 * Errors: LOOM_E_STATE or LOOM_E_LIMIT if the command is refused, and LOOM_E_CORRUPT if the payload
 * is not a command. After an error the table is unchanged. */
int members_apply(struct members *members, struct loom_slice payload, struct error *error);

/* members_encode() serializes the whole table. It returns the number of bytes written, or 0 if they
 * exceed `capacity`. */
size_t members_encode(const struct members *members, void *at, size_t capacity);
/* members_decode() rebuilds a table from the output of members_encode(). On failure it returns
 * LOOM_E_CORRUPT or LOOM_E_NOMEM and leaves *ret unchanged. */
int members_decode(struct loom_slice bytes, struct members *ret, struct error *error);

/* members_state() returns the state of any node id, including removed and unknown ids. */
enum member_state members_state(const struct members *members, uint64_t id);
/* members_find() and members_named() look up a member by id or by name, and return NULL if none
 * matches. If a LEAVING node and its replacement share the name, the replacement is returned. The
 * pointer is valid until the next command is applied. */
const struct members_node *members_find(const struct members *members, uint64_t id);
const struct members_node *members_named(const struct members *members, const char *name);

/* members_n_voting() counts the nodes on the hash ring, except for node `except`.
 * members_readers() lists the read replicas that are not leaving, and returns their number. */
uint32_t members_n_voting(const struct members *members, uint64_t except);
uint32_t members_readers(const struct members *members, uint64_t ret[MEMBERS_READERS_MAX]);
/* members_check_role() returns LOOM_E_STATE or LOOM_E_LIMIT if node `id`, which may be new, cannot
 * become a read replica although its labels say so. */
int members_check_role(const struct members *members, uint64_t id, const struct node_labels *labels,
                       struct error *error);
/* members_domains() stores the failure domain (ring.h) of members->all[i] in ret[i]. */
void members_domains(const struct members *members, uint8_t ret[MEMBERS_MAX]);
/* members_wished_groups() returns the number of data groups once all splits are complete. */
static inline uint32_t members_wished_groups(const struct members *members)
{
    uint32_t wished = members->settings[MEMBERS_WISHED_GROUPS];

    return wished > members->n_groups ? wished : members->n_groups;
}

/* members_ring() computes the placement of all groups. It returns LOOM_E_STATE if no cluster exists
 * yet, or LOOM_E_NOMEM. */
int members_ring(const struct members *members, struct ring *ret, struct error *error);

#endif
