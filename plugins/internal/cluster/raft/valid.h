/* These functions validate the Raft engine's input. They reject state that an undamaged disk cannot
 * hold and messages that a correct member cannot send. Each returns the reason, or NULL if the
 * input is valid. Messages that are only late, duplicated or reordered are valid. */
#ifndef PLUGINS_INTERNAL_CLUSTER_RAFT_VALID_H
#define PLUGINS_INTERNAL_CLUSTER_RAFT_VALID_H

#include "plugins/internal/cluster/raft/raft.h"

/* A struct receiver is the state of this node against which a message is validated. */
struct receiver {
    uint64_t self, term, snapshot_index, snapshot_term;
};
const char *valid_boot(const struct raft_boot *boot, uint64_t self);
const char *valid_message(const struct raft_message *message, struct receiver to);
const char *valid_snapshot(const struct raft_message *message, struct receiver to);

#endif
