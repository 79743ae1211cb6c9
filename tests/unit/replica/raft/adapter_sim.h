/* adapter_sim.h - a group of up to five nodes over adapters, in one thread and in virtual time: a network
 * that delays, reorders, repeats, loses and cuts, disks that stall and lose what was not synced,
 * crashes, snapshots, members that come and go, leadership that is handed over.
 *
 * Checked all the time: what one node has applied at an index no node applies differently; nobody's
 * commit index goes back; two never lead in one term; no committed entry is voided; the engine asks
 * for no entry that the adapter said could go.  The first thing that is wrong ends the run.
 */
#ifndef TESTS_UNIT_REPLICA_ADAPTER_SIM_H
#define TESTS_UNIT_REPLICA_ADAPTER_SIM_H

#include "core/replica/raft/adapter.h"

struct adapter_sim_result {
    char wrong[300]; /* "": nothing */
    uint64_t committed, elections, crashes, snapshots, installs, changes, promotions, transfers, truncated;
    struct adapter_counts counts; /* of all adapters */
};
void adapter_sim_run(uint64_t seed, uint64_t ms, struct adapter_sim_result *ret);

#endif
