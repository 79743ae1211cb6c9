/* This header defines the parts of Raft that are stored in the WAL and in snapshots: the entry
 * types and the configuration. A standalone node writes them too, so that it can bootstrap a
 * cluster later. It needs nothing else from the Raft engine. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_RAFT_CONFIG_H
#define PLUGINS_INTERNAL_WAL_RECORDS_RAFT_CONFIG_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define RAFT_ADDRESS_BYTES 128
#define RAFT_MEMBERS_MAX 32

/* A learner is a non-voting member: it receives the Raft log but does not count towards a
 * majority. */
enum raft_role { RAFT_LEARNER, RAFT_VOTER };
/* These are the types of log entries. The values are stored in the WAL. A barrier is an entry that
 * changes no data (a no-op). The engine treats a RAFT_PART like a RAFT_COMMAND. Its payload
 * continues in the following entries. */
enum raft_entry_type { RAFT_COMMAND = 1, RAFT_BARRIER = 2, RAFT_CONFIG = 3, RAFT_PART = 4 };

struct raft_member {
    uint64_t id; /* Node id. It is never 0. */
    enum raft_role role;
    char address[RAFT_ADDRESS_BYTES]; /* A stable name, never an IP address. */
};
struct raft_config {
    uint32_t n;
    struct raft_member members[RAFT_MEMBERS_MAX];
};
/* raft_config_encode() writes the payload of a RAFT_CONFIG entry to at. It returns the length in
 * bytes, or 0 if the payload exceeds capacity. */
size_t raft_config_encode(const struct raft_config *config, void *at, size_t capacity);
/* raft_config_decode() parses a configuration and checks all bounds. It returns LOOM_E_CORRUPT if
 * the payload is invalid. */
int raft_config_decode(struct loom_slice payload, struct raft_config *ret, struct error *error);

#endif
