/* This file examines the recovered state of a Raft group before its engine is opened. */
#include "plugins/internal/cluster/raft/raft.h"

int raft_boot_config(const struct raft_boot *boot, struct raft_config *ret, struct error *error)
{
    for (uint64_t i = boot->n_entries; i > 0; i--)
        if (boot->entries[i - 1].type == RAFT_CONFIG)
            return raft_config_decode(boot->entries[i - 1].payload, ret, error);
    if (boot->snapshot_index > 0) return raft_config_decode(boot->config, ret, error);
    *ret = (struct raft_config){0};
    return 0;
}

bool raft_is_sole_voter(const struct raft_config *config, uint64_t self)
{
    bool sole_voter = false;

    for (uint32_t i = 0; i < config->n; i++) {
        if (config->members[i].role != RAFT_VOTER) continue;
        if (config->members[i].id != self) return false;
        sole_voter = true;
    }
    return sole_voter;
}
