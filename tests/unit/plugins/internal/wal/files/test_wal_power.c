/* This file simulates a power loss at every modifying disk call, in every sync mode. Entries that were reported as
 * durable must survive, and the recovered WAL must be a prefix of the appended entries. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "tests/kit/disk_sim.h"
#include "wal_kit.h"

TestSuite(log_power, .timeout = 280);

static struct kit kit;

/* One life of a disk: written to, cut, read, written to, cut, read.  killed: the first time it is only
 * the process that dies, and the power goes soon after the next start: what that start has found is on
 * the disk as well. */
static bool one_life(enum wal_sync sync, uint64_t k, uint64_t seed, bool killed)
{
    struct disk_sim *sim = disk_sim_new();
    uint64_t next = 1, durable_index = 0;
    struct kit_released released = {0, 0};
    bool was_cut = false;

    kit_init(&kit, disk_sim_disk(sim), "/wal");
    kit.settings.sync = sync;
    kit.settings.segment_bytes = 16u << 10;
    for (int life = 0; life < 3; life++) {
        uint64_t again = killed ? 1 + seed % 40 : k + 7;

        disk_sim_cut(sim, life == 0 ? k : life == 1 ? again : 0);
        int rc = kit_open(&kit, released.position);
        if (rc == 0) {
            cr_assert_eq(kit.found.wrong, 0, "k %lu seed %lu", k, seed);
            if (kit.found.n_frames == 0) kit.found.last_index = released.index;
            cr_assert_geq(kit.found.last_index, durable_index, "k %lu seed %lu life %d sync %d: %lu, not %lu %s", k,
                          seed, life, sync, kit.found.last_index, durable_index, kit.report.note);
            cr_assert_leq(kit.found.last_index, next, "k %lu seed %lu", k, seed);
            cr_assert_eq(kit.report.n_quarantined > 0 && sync == WAL_SYNC_ALWAYS, 0);
            next = kit.found.last_index + 1;
            durable_index = kit.found.last_index;
            next = kit_live(&kit, next, &durable_index, &released);
            kit_stop(&kit);
        } else {
            cr_assert(disk_sim_dark(sim), "k %lu seed %lu life %d sync %d: %s", k, seed, life, sync, kit.error.text);
        }
        was_cut |= disk_sim_dark(sim);
        if (!disk_sim_dark(sim)) break;
        kit.n_fatal = 0;
        if (killed && life == 0) disk_sim_restart(sim);
        else disk_sim_reboot(sim, seed * 31 + (uint64_t)life);
    }
    disk_sim_free(sim);
    return was_cut;
}

static void every_k(enum wal_sync sync, uint64_t n_seeds, bool killed)
{
    uint64_t k = 1;

    for (bool was_cut = true; was_cut; k++) {
        was_cut = false;
        for (uint64_t seed = 0; seed < n_seeds; seed++) was_cut |= one_life(sync, k, seed * 1000 + k, killed);
    }
    cr_assert_gt(k, 50);
}

Test(log_power, SLOW_always) { every_k(WAL_SYNC_ALWAYS, 6, false); }
Test(log_power, SLOW_interval) { every_k(WAL_SYNC_INTERVAL, 6, false); }
Test(log_power, SLOW_never) { every_k(WAL_SYNC_NEVER, 6, false); }
Test(log_power, LONG_always_after_a_kill) { every_k(WAL_SYNC_ALWAYS, 6, true); }
Test(log_power, LONG_interval_after_a_kill) { every_k(WAL_SYNC_INTERVAL, 6, true); }
Test(log_power, LONG_never_after_a_kill) { every_k(WAL_SYNC_NEVER, 6, true); }
