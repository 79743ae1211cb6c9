/* The reach of a queued command is the set of slots that it needs. divide.c uses it to assign the
 * commands of a transaction to Raft groups. The commands must have their databases, which
 * divide_classify() assigns.
 *
 * Thread: the thread that owns the transaction. Cost: Each key is hashed. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_REACH_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_REACH_H

#include "core/command/transaction.h"
#include "plugins/internal/cluster/forwarding/scatter.h"

#define REACH_NO_GROUP UINT32_MAX

enum reach {
    REACH_ANY,  /* The command can run in any group. */
    REACH_SLOT, /* The command has no keys, but needs the group of one slot. */
    REACH_KEYS,
    REACH_ALL /* The command needs every group. */
};

struct command_reach {
    enum reach kind;
    uint16_t slot;             /* For REACH_SLOT. */
    struct key_positions keys; /* For REACH_KEYS. */
};

struct command_reach reach_of(const struct wal_node *w, const struct queued *q);
/* reach_slot() returns the slot of the command's i-th key. */
uint16_t reach_slot(const struct wal_node *w, const struct queued *q,
                    const struct command_reach *reach, uint32_t i);
/* reach_first_group() returns the group of the transaction's first slot, or REACH_NO_GROUP. */
uint32_t reach_first_group(const struct submit_queue *queue, const struct transaction *t);
/* reach_again() is like divide_classify(), for an EXEC request that was routed before a split. */
enum scatter_where reach_again(const struct submit_queue *queue, const struct request *exec,
                               uint32_t *ret_group);

/* cluster_set_exec_by_group() changes cluster.exec_by_group. Any thread may call it. */
void cluster_set_exec_by_group(struct cluster *cluster, bool is_on);

#endif
