/* Some hundred groups, each with its own bad luck: nothing committed is ever lost or different, and
 * once the faults are over, there is progress again.  LOOM_ADAPTER_SEEDS=n runs more of them. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "tests/unit/replica/raft/adapter_sim.h"

#define PARTS 4 /* so that they run side by side */

static void run(uint64_t part)
{
    const char *wish = getenv("LOOM_GATE_SEEDS");
    uint64_t n = wish != NULL ? strtoull(wish, NULL, 10) : 400;
    struct adapter_sim_result sum = {0}, one;

    for (uint64_t seed = 1 + part; seed <= n; seed += PARTS) {
        adapter_sim_run(seed, 12000, &one);
        cr_assert_str_empty(one.wrong, "seed %llu: %s", (unsigned long long)seed, one.wrong);
        sum.committed += one.committed, sum.elections += one.elections, sum.crashes += one.crashes;
        sum.snapshots += one.snapshots, sum.installs += one.installs, sum.changes += one.changes;
        sum.promotions += one.promotions, sum.transfers += one.transfers, sum.truncated += one.truncated;
        sum.counts.dropped += one.counts.dropped, sum.counts.trimmed += one.counts.trimmed;
        sum.counts.split += one.counts.split, sum.counts.patched += one.counts.patched;
        sum.counts.clamped += one.counts.clamped, sum.counts.soothed += one.counts.soothed;
    }
    cr_log_info(
        "committed %llu elections %llu crashes %llu snapshots %llu installs %llu changes %llu promotions %llu "
        "transfers %llu truncated %llu; dropped %llu trimmed %llu split %llu patched %llu clamped %llu soothed %llu",
        (unsigned long long)sum.committed, (unsigned long long)sum.elections, (unsigned long long)sum.crashes,
        (unsigned long long)sum.snapshots, (unsigned long long)sum.installs, (unsigned long long)sum.changes,
        (unsigned long long)sum.promotions, (unsigned long long)sum.transfers, (unsigned long long)sum.truncated,
        (unsigned long long)sum.counts.dropped, (unsigned long long)sum.counts.trimmed,
        (unsigned long long)sum.counts.split, (unsigned long long)sum.counts.patched,
        (unsigned long long)sum.counts.clamped, (unsigned long long)sum.counts.soothed);
    if (n < 200) return;
    /* It proves nothing if nothing happened. */
    cr_assert(sum.elections && sum.crashes && sum.snapshots && sum.installs && sum.changes && sum.promotions &&
              sum.transfers && sum.truncated);
    cr_assert(sum.counts.dropped && sum.counts.trimmed && sum.counts.patched && sum.counts.clamped);
}

Test(adapter_sim, first_quarter) { run(0); }
Test(adapter_sim, second_quarter) { run(1); }
Test(adapter_sim, third_quarter) { run(2); }
Test(adapter_sim, fourth_quarter) { run(3); }
