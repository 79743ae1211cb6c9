/* valid.h - what no sound disk holds and no working member says.  Each function returns why it
 * cannot be, or NULL.  What is merely late, repeated or out of order passes. */
#ifndef PLUGINS_WAL_REPLICA_RAFT_VALID_H
#define PLUGINS_WAL_REPLICA_RAFT_VALID_H

#include "plugins/wal/replica/raft/adapter.h"

struct receiver {
    uint64_t self, term, snapshot_index, snapshot_term;
};
const char *valid_boot(const struct adapter_boot *boot, uint64_t self);
const char *valid_message(const struct adapter_message *message, struct receiver to);
const char *valid_snapshot(const struct adapter_message *message, struct receiver to);

#endif
