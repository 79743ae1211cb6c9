/* A forwarding session is the ordered sequence of commands that one node submits to one group. Each
 * group has a session for the local clients and a session for each peer.
 *
 *   at the client's node   waiting --send or execute--> in flight --reply--> done
 *                             ^                             |
 *                             '--- the leader or the link changes: all are sent again
 *
 * A command that is sent again is still executed only once, because its sequence number shows
 * whether the log already has it (state/replies.h). forwarding/route.c moves the commands.
 *
 * Thread: The caller holds the group's lock unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_FORWARD_SESSIONS_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_FORWARD_SESSIONS_H

#include "plugins/internal/cluster/group/group_layer.h"
#include "plugins/internal/wal/state/delivery.h"

/* Index of the local clients' session. A peer's session is at the peer's index plus 1. */
#define FORWARD_SESSION_LOCAL 0u
/* If a connected leader does not reply within this time or cluster.wait, whichever is longer, the
 * commands are sent again. */
#define FORWARD_REPLY_TIMEOUT_MS 10000u
/* A command or a batch that takes this long is slow (forwarding/slow_command.h). */
#define FORWARD_SLOW_MS 100u

/* This is what the cluster thread last saw of the group's worker, and for how long. */
struct slow_watch_state {
    uint64_t polled_ms, batch, batch_ms, n_steps, command_ms;
    bool has_batch; /* True if a batch was being executed or proposed. */
};

struct forward_session {
    struct request *first, *last; /* Waiting requests, sorted by request.order. */
    /* The request that was last put back. The next request to be put back usually belongs after
     * it. */
    struct request *put_back;
    /* On the leader: the last sequence number that was executed, and the number of its batch. */
    uint64_t taken, batch;
};

/* A forward_target is the destination of this node's own commands: the leader of one term, over one
 * connection. */
struct forward_target {
    uint64_t id; /* Node id of the leader, or 0 if no leader is reachable. */
    uint64_t term, connection_id;
};

/* The forwarding sessions of one group. A zeroed struct is empty. */
struct forward_sessions {
    struct forward_session of[1 + CLUSTER_NODES_MAX];
    /* Number of waiting requests in all sessions. Other threads read it atomically. */
    uint64_t n_waiting;
    uint64_t last_order;
    /* Earliest time of the next attempt, after the log or the link was full. */
    uint64_t retry_ms;
    struct forward_target target;
    /* The last time at which the target was known to be executing a slow batch. Deadlines count
     * from then. */
    uint64_t slow_ms;
    /* The time since which batches are in flight to a suspected target, or 0. */
    uint64_t suspected_ms;
    struct slow_watch_state watch;
    /* A node that has replied that it is not the leader of that term. It never will be. */
    struct forward_target refused;
    /* The batches in flight to another node, oldest first (forward.c). */
    struct forward_batch *batches, *last_batch;
    uint64_t batch_bytes; /* Size of the requests in these batches. */
    uint32_t n_batches;   /* Number of batches in flight. Other threads read it atomically. */
    /* Times at which route_poll() next checks the batches and sweeps the kept replies. Only the
     * cluster thread uses them. */
    uint64_t check_ms, sweep_ms;
};

/* forward_sessions_add() assigns a new request its position in the order and appends it to its
 * session. */
void forward_sessions_add(struct forward_sessions *all, struct request *request);
struct request *forward_sessions_pop(struct forward_sessions *all, struct forward_session *session);
/* forward_mark_repeated() notes that a request may have been executed without a reply. The first
 * call gives the request a new deadline, which is at most until_ms. */
void forward_mark_repeated(struct request *request, uint64_t until_ms);
/* forward_sessions_put_back() returns requests to their original positions in their sessions.
 * was_sent is true if they may have run or may still run. Their deadline for finding a leader then
 * restarts, but only the first time. */
void forward_sessions_put_back(struct group *group, struct request *requests, bool was_sent);

#endif
