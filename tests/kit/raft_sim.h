/* This header declares a deterministic simulation of a Raft group of one to five members, on one thread and in virtual
 * time.
 *
 * The network delays, reorders, duplicates, drops and splits messages, and is partitioned in one or both directions.
 * Disks stall, keep an arbitrary prefix of unsynced writes, or are lost permanently. One or all nodes crash, nodes
 * pause, clocks drift, and leaders fail right after an election or a configuration change. Meanwhile, snapshots are
 * taken and installed, members join and leave, and leadership is transferred.
 *
 * The simulation continuously checks Raft's five safety properties, the rules that they depend on (raft_sim_rules.c),
 * and the guarantees of raft.h for updates. After the faults, every member must catch up. The first violation ends the
 * run. */
#ifndef TESTS_KIT_RAFT_SIM_H
#define TESTS_KIT_RAFT_SIM_H

#include "plugins/internal/cluster/raft/raft.h"

struct raft_sim_result {
    char wrong[300]; /* Description of the violation, or "". */
    uint64_t committed, elections, crashes, snapshots, installs, changes, promotions, transfers, truncated;
    uint64_t pauses, stalls, lost_disks;
    uint64_t recovery_ms; /* Time from the end of the faults until every member caught up. */
};
/* raft_sim_run() simulates ms milliseconds with faults (at most one minute), followed by the recovery. */
void raft_sim_run(uint64_t seed, uint64_t ms, struct raft_sim_result *ret);
void raft_sim_add(struct raft_sim_result *sum, const struct raft_sim_result *one);

#endif
