/* These functions decide when the periodic messages of replicated mode are sent. Every node sends
 * them to every other, so they would dominate the cost of a large idle cluster.
 *
 * - All timers of a node expire at its *beat*, which recurs with cluster.heartbeat. The thread thus
 *   wakes once, and the messages for one peer share a packet.
 * - A message that has changed is sent at the next beat at the latest, and then at every beat for a
 *   second, because its receiver may not have been ready for it.
 * - Otherwise it is repeated at the *idle interval*, which grows with the cluster up to a second.
 * - A peer is *active* while it exchanges Raft messages or commands with this node. It gets gossip
 *   about once per heartbeat, in the packets of these messages.
 *
 * Gossip announces the *pause* by which the next one will be later than a heartbeat. The receiver's
 * failure detector and its timeout for the connection both begin to count after that pause.
 *
 * Thread: The cluster thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_CADENCE_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_CADENCE_H

#include "core/base/bytes.h"

#define CADENCE_IDLE_MAX_MS 1000u

struct cluster;
struct peer;

/* This is the state of a message that is repeated. */
struct cadence {
    uint32_t checksum;
    uint64_t frequent_until_ms; /* Until then, the message counts as changed. */
};

struct peer_cadence {
    uint64_t sent_ms, due_ms; /* The times of the last gossip to the peer, and of the next. */
    uint64_t active_ms;       /* The time of the peer's last message that makes it active. */
    struct cadence report;    /* The checksum report for the peer. */
};

/* cadence_next_ms() is raft_next_beat_ms() for this node. */
uint64_t cadence_next_ms(const struct cluster *c, uint64_t after_ms, uint64_t interval_ms);
/* cadence_idle_ms() returns the idle interval. Cost: O(peers). */
uint64_t cadence_idle_ms(const struct cluster *c);
/* cadence_note() records the current content of a message. It returns true if the message has
 * changed recently. cadence_restart() treats the message as changed. */
bool cadence_note(struct cadence *cadence, const struct loom_slice *parts, size_t n_parts,
                  uint64_t now_ms);
void cadence_restart(struct cadence *cadence, uint64_t now_ms);
bool cadence_is_active(const struct peer *peer, uint64_t now_ms);
/* cadence_is_due() returns true if the peer must get gossip now, even if nothing has changed. */
bool cadence_is_due(const struct cluster *c, const struct peer *peer, uint64_t now_ms);
/* cadence_plan() records that the peer gets gossip now, and returns the pause to announce. */
uint32_t cadence_plan(const struct cluster *c, struct peer *peer, bool has_changed,
                      uint64_t now_ms);

#endif
