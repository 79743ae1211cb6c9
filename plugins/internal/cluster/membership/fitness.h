/* Each node reports what it cannot do, and compares that with the reports of the other members. A
 * fault that affects all of them, such as a dead node, therefore changes nothing.
 *
 * - The penalty is highest if a command is stuck (forwarding/slow_command.h). It then counts the
 *   members that a node cannot reach, and then the sources that it cannot serve as a leader. A
 *   leader yields to a voter whose penalty stays lower (plan.h). The node is then on probation, and
 *   is not the preferred leader of any group.
 * - The shortfall counts the data groups that a node cannot serve, and then the databases that it
 *   cannot reach. A node withdraws from load balancers while a third of the members have a smaller
 *   shortfall. The best third thus always stays. Read replicas are compared only with each other,
 *   because they may have a load balancer of their own.
 *
 * In cache mode only the coordinator yields, because moving a group would empty it.
 *
 * Thread: The cluster thread, unless a function is marked otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_FITNESS_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_FITNESS_H

#include "core/command/broadcast.h"

#define FITNESS_YIELD_MS 5000u      /* Another penalty must be lower for this long. */
#define FITNESS_PROBATION_MS 60000u /* A probation lasts this long after its cause has ended. */
#define FITNESS_WITHDRAW_MS 10000u  /* Other shortfalls must be smaller for this long. */
#define FITNESS_FORGET_MS 20000u    /* Both waits restart after this time without a cause. */

struct peer;

/* These are the faults that other plugins know of. */
struct node_faults {
    bool is_unready;          /* True if /readyz fails for another reason than a withdrawal. */
    bool lacks_users;         /* True while the node cannot confirm its ACL users. */
    uint8_t n_leader_sources; /* The sources whose commands would fail at this leader. */
    uint8_t n_databases;      /* The sources whose database does not answer its loads. */
};

/* A healthy node has a zeroed report. */
struct fitness_report {
    uint8_t n_unreachable, n_leader_sources, n_databases;
    uint16_t n_unserved; /* UINT16_MAX if the node serves no group. */
    bool is_stuck, is_on_probation, is_withdrawn;
};

/* The cluster thread and fitness_set_faults() write this struct while they hold cluster->lock. */
struct fitness {
    struct node_faults faults;
    struct fitness_report own, peers[CLUSTER_NODES_MAX];
    /* These times rise while their condition holds, and fall more slowly otherwise. A link
     * that flaps thus counts as broken. */
    uint32_t fitter_ms[CLUSTER_NODES_MAX], outranked_ms;
    bool is_impaired; /* True if a voter's penalty is lower now, during a probation. */
    bool wants_retry; /* This member is a relaxed atomic, and needs no lock. */
    uint64_t ran_ms, probation_until_ms;
};

static inline uint32_t fitness_penalty(const struct fitness_report *report)
{
    return (uint32_t)report->is_stuck << 16 | (uint32_t)report->n_unreachable << 8 |
           report->n_leader_sources;
}

/* fitness_tick() updates this node's report. It returns true if the peers must get it soon. */
bool fitness_tick(struct cluster *c, uint64_t now_ms);
/* fitness_encode() returns this node's report as a number, which the peers pass to
 * fitness_receive(). It is 0 for a healthy node. */
uint64_t fitness_encode(const struct cluster *c);
void fitness_receive(struct cluster *c, const struct peer *peer, uint64_t encoded);
/* fitness_has_lower_penalty() compares a reachable peer with this node. fitness_is_fitter() returns
 * true once that has lasted long enough for this node to yield its groups to the peer. */
bool fitness_has_lower_penalty(const struct cluster *c, const struct peer *peer);
bool fitness_is_fitter(const struct cluster *c, const struct peer *peer);

/* fitness_set_faults() replaces the faults that other plugins know of. is_retry also ends the
 * probation, which begins again at once if a voter is still fitter. [any-thread] */
void fitness_set_faults(struct cluster *c, struct node_faults faults, bool is_retry);
/* fitness_of() returns the last report of a node, which may be this one. [any-thread] */
struct fitness_report fitness_of(struct cluster *c, uint64_t id);
/* fitness_is_impaired() returns true if this node lastingly can do less than a voter.
 * [any-thread] */
bool fitness_is_impaired(struct cluster *c);
/* fitness_request_retry() is for an operator who knows that a fault has ended. The other plugins
 * must withdraw their faults before the probation ends, so it only makes the next call of
 * fitness_take_retry() return true. [any-thread] */
void fitness_request_retry(struct cluster *c);
bool fitness_take_retry(struct cluster *c);

#endif
