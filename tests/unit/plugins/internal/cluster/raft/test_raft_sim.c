/* This file simulates several hundred Raft groups with random faults. No committed entry may be lost or changed, and
 * progress must resume after the faults. tests/tools/sim_engine.c runs more seeds. */
#include "tests/kit/raft_sim.h"
#include "tests/unit/plugins/internal/cluster/raft/single_engine.h"

#define SEEDS 240
#define PARTS 4 /* so that they run side by side */

static void run(uint64_t part)
{
    struct raft_sim_result sum = {0}, one;

    for (uint64_t seed = 1 + part; seed <= SEEDS; seed += PARTS) {
        raft_sim_run(seed, 20000, &one);
        cr_assert_str_empty(one.wrong, "seed %llu: %s", (unsigned long long)seed, one.wrong);
        raft_sim_add(&sum, &one);
    }
    /* It proves nothing if nothing happened. */
    cr_assert(sum.elections && sum.crashes && sum.snapshots && sum.installs && sum.changes && sum.promotions &&
              sum.transfers && sum.truncated && sum.pauses && sum.stalls && sum.lost_disks);
}

Test(raft_sim, first_quarter) { run(0); }
Test(raft_sim, second_quarter) { run(1); }
Test(raft_sim, third_quarter) { run(2); }
Test(raft_sim, fourth_quarter) { run(3); }
