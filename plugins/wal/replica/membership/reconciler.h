/* reconciler.h - what the files that move groups between nodes share: reconciler.c, registry.c,
 * membership_change.c, operate.c.
 *
 *   LINK_RECONCILE  u8 kind, then
 *     PROPOSE    a command of members.h, for the metadata group's leader
 *     REPORT     u64 epoch | u16 n | n x (u16 group | u64 term | u8 done | u8 n | n x u64 id)
 *                | n x (u8 step | u64 id | u8 voters)     plan.h; not from older releases
 *                from a leader, of the groups that it leads, to all peers: every second, and when
 *                a plan changes
 *     ASK        u16 group | u64 when     am I still in it?
 *     GONE       u16 group | u64 when     no
 *     TRANSFER   u16 group | u64 id       hand it to this node
 *     HOLD       u16 group                keep leading it for a while
 *     DRAIN      u8 on
 *     REBALANCE
 *     LOG_ENDS   see force_new_cluster.c
 *     BARRIER, BARRIER_AT   see barrier.c
 */
#ifndef PLUGINS_WAL_REPLICA_MEMBERSHIP_RECONCILER_H
#define PLUGINS_WAL_REPLICA_MEMBERSHIP_RECONCILER_H

#include "plugins/wal/replica/membership/membership.h"
#include "plugins/wal/replica/placement/plan.h"

#define RECONCILE_HURRY_MS 10u   /* between two turns, until the cluster has opened */
#define RECONCILE_FRESH_MS 5000u /* a report so old says nothing any more */
#define RECONCILE_MEMBERS_MAX 16u

enum reconciler_kind {
    RECONCILE_PROPOSE = 1,
    RECONCILE_REPORT,
    RECONCILE_ASK,
    RECONCILE_GONE,
    RECONCILE_TRANSFER,
    RECONCILE_HOLD,
    RECONCILE_DRAIN,
    RECONCILE_REBALANCE,
    RECONCILE_LOG_ENDS,
    RECONCILE_BARRIER,
    RECONCILE_BARRIER_AT
};

/* What a group's leader said last of it. */
struct report {
    uint64_t heard_ms; /* 0: nothing */
    uint64_t term, epoch;
    bool done;            /* its members are those that the ring wants */
    uint32_t n, n_voters; /* n_voters 0: not said */
    uint64_t ids[RECONCILE_MEMBERS_MAX];
    struct plan plan;
};

/* One group, as membership_change.c treats it. */
struct membership_change {
    struct report report;   /* of the last turn; zeros: it was not led here */
    uint64_t unsteady_ms;   /* when the preferred node was last unable to lead it */
    uint64_t hold_until_ms; /* relaxed: an operator wants it where it is */
    uint64_t asked;         /* atomic: an operator wants this node to lead it; 0: none */
    uint64_t asked_ms;      /* whether we are still in it */
};

struct barrier {              /* barrier.c */
    uint64_t wanted, reached; /* atomic: numbers of rounds */
    uint64_t running;         /* the cluster's thread's; it is over when it is reached */
    struct barrier_place {
        uint64_t asked_ms, term, index; /* index 0: the leader has not answered */
        bool done;
    } places[CLUSTER_GROUPS_MAX];
};

struct reconciler {
    struct members newest, applied; /* what struct cluster points to */
    struct members incoming;        /* of the message that is being looked at */
    /* Where groups belong, by the registry of this epoch. */
    uint64_t placed_epoch;
    struct ring ring;
    struct report reports[CLUSTER_GROUPS_MAX]; /* cluster->lock */
    struct membership_change changes[CLUSTER_GROUPS_MAX];
    struct barrier barrier;
    uint32_t drained, rebalance; /* atomic */
    bool checked;                /* the file `members` was found to be of this cluster */
    uint64_t next_ms, next_report_ms, next_save_ms, next_registry_ms, next_removed_ms;
    uint64_t saved_epoch, proposed_epoch;
    uint64_t watched_ms; /* since when this node has led the registry, and no node has joined */
    uint64_t watched_n_joined;
    bool proposed;
};

/* reconciler_wants - where a group belongs, its preferred leader first; how many.  0: not known. */
uint32_t reconciler_wants(const struct cluster *c, uint32_t group, const uint64_t **ret);
/* reconcile_tell - a message about a group, with n numbers of 64 bits: at most three. */
void reconcile_tell(struct peer *peer, enum reconciler_kind kind, uint32_t group,
                    const uint64_t *numbers, size_t n);
/* report_is_current - recent, and of the newest registry known here.  c->lock is held. */
bool report_is_current(const struct cluster *c, const struct report *report);
/* report_names - is the node a member, as that report says? */
bool report_names(const struct report *report, uint64_t id);
/* cluster_is_led - by a node that can be reached, as far as is known.  Takes the group's lock. */
bool cluster_is_led(struct cluster *c, uint32_t group);

/* registry_turn - the metadata group's leader proposes what is due. */
void registry_turn(struct cluster *c, uint64_t now_ms);
/* registry_read, registry_save - the file `members`: what was known before a restart. */
void registry_read(struct cluster *c);
void registry_save(struct cluster *c, uint64_t now_ms);
/* registry_send - ours, unless it was sent a moment ago. */
void registry_send(struct cluster *c, struct peer *peer, uint64_t now_ms);

/* membership_turn - one step for each group led here.  fresh: reconciler_wants() is up to date.
 * Returns whether a plan has changed. */
bool membership_turn(struct cluster *c, bool fresh, uint64_t now_ms);
/* membership_forget - ask about groups that we seem not to be in any more.  membership_asked,
 * membership_gone - what another node asks, and what it answers. */
void membership_forget(struct cluster *c, uint64_t now_ms);
void membership_asked(struct cluster *c, struct peer *peer, uint32_t group, uint64_t when_ms);
void membership_gone(struct cluster *c, uint32_t group, uint64_t when_ms, uint64_t now_ms);

void barrier_turn(struct cluster *c, uint64_t now_ms);
/* barrier_asked - a peer wants one of a group that we lead, it thinks.  barrier_heard - its answer.
 */
void barrier_asked(struct cluster *c, struct peer *peer, uint32_t group, uint64_t number);
void barrier_heard(struct cluster *c, uint32_t group, struct unpack *u);

int reconciler_open(struct cluster *c, struct error *error);
void reconciler_close(struct cluster *c);
void reconciler_turn(struct cluster *c, uint64_t now_ms);
/* reconciler_heard - LINK_RECONCILE.  What operators ask for: [any-thread], and without a peer. */
void reconciler_heard(struct cluster *c, struct peer *peer, struct unpack *u, uint64_t now_ms);
int reconciler_members_heard(struct cluster *c, struct peer *peer, struct slice payload,
                             struct error *error); /* LINK_MEMBERS */
/* reconciler_drained - this node is to lead nothing: an operator wants it so, or its disk is
 * full. */
bool reconciler_drained(const struct cluster *c);
/* registry_command - with all that it may need of a node; NULL: of this one.  MEMBERS_DETACH, of
 * the folder's cluster, still needs its text. */
struct members_command registry_command(const struct cluster *c, enum members_kind kind,
                                        const struct peer *peer);
/* registry_propose - have it proposed by the metadata group's leader, wherever that is.  0: on its
 * way.  LOOM_E_STATE: not now; LOOM_E_INVALID: it is no command. */
int registry_propose(struct cluster *c, const struct members_command *command, struct error *error);

#endif
