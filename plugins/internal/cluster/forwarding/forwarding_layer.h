/* This header defines the state of forwarding that belongs to the whole node. The sessions of each
 * group are in group/forward_sessions.h. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_FORWARDING_LAYER_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_FORWARDING_LAYER_H

#include "plugins/internal/cluster/group/group_layer.h"

struct forwarding_layer {
    /* When the leader of group 0, or this node, was first and last seen to be slow (atomic). */
    uint64_t slow_first_ms, slow_last_ms;
    /* When the local reads were last watched, and whether one was running (slow_command.h). */
    uint64_t reads_polled_ms;
    bool has_running_read;
    /* Counter from which the ids of forwarded batches are derived (atomic). */
    uint64_t next_batch;
    /* Id of this node's forwarding sessions. It is random for each start and never 0. */
    uint64_t forward_session_id;
    /* Batches from other nodes with replies that are not sent yet (forward_in.c). */
    struct forwarded_batch *pending_replies;
    bool fenced; /* True if some of these replies wait for the store's fence (atomic). */
    uint64_t n_forwards, n_uncertain; /* Statistics counters (atomic). */
    /* Number of kept replies returned for resent commands (atomic). */
    uint64_t n_replies_repeated;
};

#endif
