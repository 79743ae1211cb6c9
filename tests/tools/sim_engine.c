/* This program simulates the Raft engine alone (tests/kit/raft_sim.h), with one minute of faults per seed.
 *
 *   sim_engine FROM [TO]
 *
 * Its output has the format of tests/sim, so tests/sim/seeds can run it. The reported seconds include only the fault
 * phase of the seeds that passed.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/kit/raft_sim.h"

#define SECONDS 60

int main(int argc, char **argv)
{
    struct raft_sim_result sum = {0}, one;
    uint64_t n_passed = 0, n_failed = 0;

    if (argc < 2 || argc > 3) {
        fputs("expected: sim_engine FROM [TO]\n", stderr);
        return 2;
    }
    for (uint64_t seed = strtoull(argv[1], NULL, 10); seed <= strtoull(argv[argc - 1], NULL, 10); seed++) {
        raft_sim_run(seed, SECONDS * 1000, &one);
        raft_sim_add(&sum, &one);
        if (one.wrong[0] == 0) printf("ok     seed %" PRIu64 "\n", seed), n_passed++;
        else printf("not ok seed %" PRIu64 "\n       %s\n", seed, one.wrong), n_failed++;
        fflush(stdout);
    }
    printf("%" PRIu64 " committed, %" PRIu64 " elections, %" PRIu64 " truncations, %" PRIu64 " installs, %" PRIu64
           " changes, %" PRIu64 " transfers; %" PRIu64 " crashes, %" PRIu64 " pauses, %" PRIu64 " stalls, %" PRIu64
           " lost disks; recovered in %" PRIu64 " ms on average\n",
           sum.committed, sum.elections, sum.truncated, sum.installs, sum.changes, sum.transfers, sum.crashes,
           sum.pauses, sum.stalls, sum.lost_disks, sum.recovery_ms / (n_passed ? n_passed : 1));
    printf("%" PRIu64 " simulated seconds\n%" PRIu64 " passed, %" PRIu64 " failed\n", n_passed * SECONDS, n_passed,
           n_failed);
    return n_failed != 0 || n_passed == 0;
}
