/* This header defines the state that the Raft groups of a node share. member.h has the state of a
 * single group. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_GROUP_LAYER_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_GROUP_LAYER_H

#include "plugins/internal/cluster/transport/transport_layer.h"

/* This struct connects the tables to the protocol of the settings (settings/protocol.h). The lock
 * of the cluster protects the members that are not atomic. */
struct record_state {
    /* The record that this node uses. Until it has a table, that is a record made from its files. A
     * new cluster begins with this record. */
    struct settings_record applied;
    uint64_t applied_id; /* The id of `applied`. Atomic. */
    /* The id of a record that will not be lost, and that no older one can take the place of on this
     * node. With Raft, it is in the file `members`. For cache mode, see cache/leases.c. Atomic. */
    uint64_t secured_id;
    /* The leader of the membership group makes this the next record, if it can before the time. */
    struct settings_record proposed;
    uint64_t proposed_until_ms;
    /* True from a start without the file `members` until the node has applied a current record. It
     * serves no client and takes part in no data group meanwhile. Atomic. */
    bool is_awaited;
    bool has_failed;       /* True if the newest record cannot be applied. Atomic. */
    bool has_pending_edit; /* See cluster_note_pending_edit(). Relaxed atomic. */
    /* wake() is called after a change of the table or of secured_id. It may be NULL. */
    void (*wake)(void *arg);
    void *arg;
};

/* The groups and the checks reach the higher layers only through this table, which node/ fills in.
 * Each member is documented at its function. */
struct member_hooks {
    /* These are the functions of check/check.h with the prefix check_. */
    bool (*is_quarantined)(const struct group *group);
    bool (*awaits_snapshot)(const struct group *group);
    bool (*drops_keys)(struct group *group);
    void (*applied)(struct group *group, uint64_t index, uint32_t mismatches);
    void (*replaced)(struct group *group);
    void (*split)(struct group *parent, struct group *child, bool has_keys);
    /* This is install_request_send() of snapshot/install.h. */
    void (*send_snapshot)(struct cluster *c, struct group *group,
                          const struct raft_message *message);
};
/* A snapshot with this term repairs a quarantined member, and bypasses both Raft engines. */
#define INSTALL_TERM_REPAIR 0u

struct group_layer {
    const struct member_hooks *hooks;
    struct message_in in; /* The Raft message being parsed. Only the cluster thread uses it. */
    /* The membership table as applied from the membership group's Raft log. Protected by
     * cluster->lock. */
    struct members *applied_members;
    bool removed; /* True if the membership table lists this node as removed (atomic). */
    struct record_state record;
    bool split_is_unsaved; /* True until a snapshot is requested after a split (atomic). */
    struct rounds *rounds; /* ReadIndex rounds (reads.c). */
    struct read_report *read_report; /* READONLY reads to report to leaders (read_report.c). */
    /* The smallest size of the data since memory ran out, or 0 (relaxed atomic). */
    uint64_t shortage_start_bytes;
    /* Until this time, a command of this node counts as stuck (forwarding/slow_command.h). Only the
     * cluster thread uses it. */
    uint64_t stuck_until_ms;
    uint64_t n_elections, n_commits, n_reads_index; /* Statistics counters (atomic). */
};

/* cluster_may_join_group() returns false while this node must stay out of a Raft group. */
static inline bool cluster_may_join_group(const struct cluster *c, uint32_t i)
{
    return !LOAD_ACQUIRE(c->groups->record.is_awaited) || i == wal_node_membership_id(c->wal_node);
}
/* cluster_proposed_record() returns the record that should replace `present`, or an empty slice.
 * The caller holds c->lock. */
static inline struct loom_slice cluster_proposed_record(const struct cluster *c,
                                                        const struct settings_record *present,
                                                        uint64_t now_ms)
{
    const struct loom_slice next = settings_record_bytes(&c->groups->record.proposed);
    bool is_due =
        now_ms < c->groups->record.proposed_until_ms && settings_record_follows(next, present);

    return is_due ? next : slice_of("", 0);
}
/* cluster_wake_settings() needs c->lock. */
static inline void cluster_wake_settings(const struct cluster *c)
{
    if (c->groups->record.wake != NULL) c->groups->record.wake(c->groups->record.arg);
}

/* cluster_is_removed() returns true once this node has learned that it was removed from the
 * cluster. A removed node takes no further part in it. Any thread may call this function. */
bool cluster_is_removed(const struct cluster *c);

#define CLUSTER_REMOVED                                                                            \
    "this node was removed from the cluster; empty its data directory to join again"

#endif
