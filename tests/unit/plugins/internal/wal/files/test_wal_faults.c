/* This file fails each disk call once, in every sync mode. The WAL must continue or stop with an error message. Entries
 * that it reported as durable must survive, even if power is lost right after the failure. */
#include <criterion/criterion.h>
#include <errno.h>
#include <string.h>

#include "tests/kit/disk_sim.h"
#include "wal_kit.h"

TestSuite(log_faults, .timeout = 280);

static struct kit kit;

struct fault {
    enum disk_sim_call call;
    int rc;
    bool harmless; /* it is tried again, continued, or as good as done */
};

static bool failed(void) { return __atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE) != 0; }

static void check_end(const struct fault *fault, uint64_t k)
{
    cr_assert_eq(kit.n_fatal, 1, "told once");
    cr_assert(!fault->harmless, "k %lu: %s", k, kit.why.text);
    cr_assert_eq(kit.why.code, LOOM_E_IO);
    cr_assert(strstr(kit.why.text, "/wal") != NULL && strstr(kit.why.text, strerror(-fault->rc)) != NULL, "k %lu: %s",
              k, kit.why.text);
}

/* The power goes now, if it has not gone. */
static void cut_now(struct disk_sim *sim, uint64_t seed)
{
    disk_sim_cut(sim, 1);
    disk_sim_disk(sim)->ops->sync_dir(disk_sim_disk(sim), "/wal");
    cr_assert(disk_sim_dark(sim));
    disk_sim_reboot(sim, seed);
}

/* What a start finds: everything durable, nothing that nobody appended. */
static void check_start(uint64_t durable_index, uint64_t next, const struct kit_released *released, uint64_t k)
{
    cr_assert_eq(kit_open(&kit, released->position), 0, "k %lu: %s", k, kit.error.text);
    if (kit.found.n_frames == 0) kit.found.last_index = released->index;
    cr_assert_eq(kit.found.wrong, 0, "k %lu", k);
    cr_assert_geq(kit.found.last_index, durable_index, "k %lu: %lu, not %lu %s", k, kit.found.last_index, durable_index,
                  kit.report.note);
    cr_assert_lt(kit.found.last_index, next, "k %lu", k);
    kit_stop(&kit);
}

/* A life in which the k-th such call fails, and the start after it.  false: there were not so many. */
static bool one_life(enum wal_sync sync, const struct fault *fault, uint64_t k, bool *ret_ended)
{
    struct disk_sim *sim = disk_sim_new();
    struct kit_released released = {0, 0};
    uint64_t durable_index = 0, next, before;
    bool happened;

    kit_init(&kit, disk_sim_disk(sim), "/wal");
    kit.settings.sync = sync;
    kit.settings.segment_bytes = 16u << 10;
    kit_start(&kit);
    before = disk_sim_calls(sim, fault->call);
    disk_sim_fail(sim, fault->call, k, 1, fault->rc);
    next = kit_live(&kit, 1, &durable_index, &released);
    if (wal_flush(kit.log, KIT_DEADLINE_MS) == 0) durable_index = next - 1;
    kit_until(LOAD_RELAXED(wal_stats(kit.log)->segments_deleted) > 0 || failed());
    kit_stop(&kit);
    happened = disk_sim_calls(sim, fault->call) >= before + k;
    if (failed()) check_end(fault, k);
    else cr_assert_eq(durable_index, next - 1, "k %lu: not everything is durable", k);
    *ret_ended |= failed();
    if (k % 2 == 0) cut_now(sim, k);
    else disk_sim_fail(sim, fault->call, 0, 0, 0);
    check_start(durable_index, next, &released, k);
    disk_sim_free(sim);
    return happened;
}

static void every_k(enum disk_sim_call call, int rc, bool harmless)
{
    const struct fault fault = {call, rc, harmless};

    for (enum wal_sync sync = WAL_SYNC_ALWAYS; sync <= WAL_SYNC_NEVER; sync++) {
        bool ended = false;
        uint64_t k = 1;

        while (one_life(sync, &fault, k, &ended)) k++;
        cr_assert_gt(k, 2, "it was hardly ever called: sync %d", sync);
        cr_assert_eq(ended, !harmless, "sync %d", sync);
    }
}

Test(log_faults, open) { every_k(SIM_OPEN, -EIO, false); }
Test(log_faults, open_without_descriptors) { every_k(SIM_OPEN, -EMFILE, true); }
Test(log_faults, open_without_descriptors_anywhere) { every_k(SIM_OPEN, -ENFILE, true); }
Test(log_faults, write) { every_k(SIM_WRITE, -EIO, false); }
Test(log_faults, write_interrupted) { every_k(SIM_WRITE, -EINTR, true); }
Test(log_faults, write_short) { every_k(SIM_WRITE, SIM_SHORT, true); }
Test(log_faults, sync) { every_k(SIM_SYNC, -EIO, false); }
Test(log_faults, resize) { every_k(SIM_RESIZE, -EIO, false); }
Test(log_faults, resize_without_space) { every_k(SIM_RESIZE, -ENOSPC, true); }
Test(log_faults, rename) { every_k(SIM_RENAME, -EIO, false); }
Test(log_faults, rename_without_space) { every_k(SIM_RENAME, -ENOSPC, true); }
Test(log_faults, unlink) { every_k(SIM_UNLINK, -EIO, false); }
Test(log_faults, unlink_of_what_is_gone) { every_k(SIM_UNLINK, -ENOENT, true); }
Test(log_faults, sync_dir) { every_k(SIM_SYNC_DIR, -EIO, false); }
