/* raft_sim.h - a group of one to five members over adapters, in one thread and in virtual time.
 *
 * Faults: a network that delays, reorders, repeats, loses and divides messages, and is cut in both directions or
 * one; disks that stall, keep any beginning of what was not synced, or are lost for good; crashes of one node or
 * all; nodes that stand still; clocks that drift; leaders struck right after an election or a change.  Meanwhile
 * snapshots are taken and installed, members come and go, leadership is handed over.
 *
 * Checked all the time: Raft's five safety properties and the rules they rest on (raft_sim_rules.c), and what
 * raft.h promises of an update.  After the faults every member must catch up.  The first thing that is wrong ends
 * the run.
 */
#ifndef TESTS_KIT_RAFT_SIM_H
#define TESTS_KIT_RAFT_SIM_H

#include "plugins/wal/replica/raft/raft.h"

struct raft_sim_result {
    char wrong[300]; /* "": nothing */
    uint64_t committed, elections, crashes, snapshots, installs, changes, promotions, transfers, truncated;
    uint64_t pauses, stalls, lost_disks;
    uint64_t recovery_ms; /* from the end of the faults until every member had caught up */
};
/* raft_sim_run - ms with faults, a minute at most, and then the recovery. */
void raft_sim_run(uint64_t seed, uint64_t ms, struct raft_sim_result *ret);
void raft_sim_add(struct raft_sim_result *sum, const struct raft_sim_result *one);

#endif
