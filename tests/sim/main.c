/* This program runs the cluster simulation for a range of seeds, by default 1 to 100.
 *
 *   sim [FROM [TO]] [-v] [-1] [-z] [-n NODES]
 *
 * -v prints every fault, command and log line. The first seed is run twice, and both runs must be equal; -1 omits
 * that. -z skips the seeds that have neither zones nor read replicas. -n runs a cluster of up to 128 nodes, briefly and
 * with few faults, and then checks it while it is idle (idle.c).
 *
 * It prints each failure with its seed, which is enough to reproduce the failure. The last lines count the rare
 * cases, and give the simulated seconds of the seeds that passed, and "N passed, N failed".
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/command/command.h"
#include "core/command/command_api.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/scripting/language.h"
#include "plugins/internal/scripting/script.h"
#include "plugins/internal/scripting/scripting.h"
#include "plugins/internal/sort/sort.h"
#include "plugins/internal/wal/state/dedup.h"
#include "tests/kit/commands_kit.h"
#include "tests/sim/sim_private.h"

/* The one administrative command that reads a key. */
static const struct command memory_usage[] = {{.name = "memory|usage",
                                               .run = command_memory_usage,
                                               .arity = -3,
                                               .flags = COMMAND_READ,
                                               .first_key = 2,
                                               .last_key = 2,
                                               .key_step = 1},
                                              {0}};
static const struct command memory[] = {
    {.name = "memory", .arity = -2, .flags = COMMAND_SUBCOMMANDS, .children = memory_usage}, {0}};

static const char *const count_names[SIM_COUNTS] = {[COUNT_ROLLBACKS] = "rollbacks after a leader change",
                                                    [COUNT_SNAPSHOT_ROLLBACKS] = "rollbacks for a snapshot",
                                                    [COUNT_SURVIVING_BATCHES] =
                                                        "batches committed after a leader change",
                                                    [COUNT_ISOLATED_FLUSHES] = "isolated flushes",
                                                    [COUNT_BATCHES_IN_PARTS] = "batches in several parts",
                                                    [COUNT_UNFINISHED_BATCHES] = "leaders killed between two parts",
                                                    [COUNT_PAUSED_WORKERS] = "paused workers",
                                                    [COUNT_DEPOSED_WORKERS] = "leaders deposed within a batch",
                                                    [COUNT_FAILED_ALLOCATIONS] = "failed allocations",
                                                    [COUNT_KILLED_SCRIPTS] = "killed scripts",
                                                    [COUNT_RENEWED_LOCKS] = "renewed locks",
                                                    [COUNT_MESSAGES] = "messages",
                                                    [COUNT_ZONE_FAILURES] = "zone failures",
                                                    [COUNT_BROKEN_LINKS] = "permanently broken links",
                                                    [COUNT_FLAPPING_LINKS] = "flapping links",
                                                    [COUNT_READER_READS] = "reads at a read replica",
                                                    [COUNT_SPLITS] = "splits",
                                                    [COUNT_REPLAYED_SPLITS] = "splits replayed in recovery",
                                                    [COUNT_MISSED_SPLITS] = "splits learned from a snapshot",
                                                    [COUNT_EMPTY_SPLITS] = "splits without a replica",
                                                    [COUNT_LEADER_READS] = "local reads at a leader",
                                                    [COUNT_FOLLOWER_READS] = "local reads at a follower",
                                                    [COUNT_REFUSED_READS] = "local reads that failed a check",
                                                    [COUNT_OWED_SPLITS] = "splits applied before a log was discarded",
                                                    [COUNT_SETTINGS_OK] = "changed settings",
                                                    [COUNT_SETTINGS_REFUSED] = "refused changes of settings",
                                                    [COUNT_SETTINGS_UNCERTAIN] = "uncertain changes of settings",
                                                    [COUNT_SETTINGS_EDITS] = "edits of settings",
                                                    [COUNT_CHECKPOINT_SPLITS] = "splits during a snapshot"};

static void register_commands(void)
{
    static const struct command *const tables[] = {
        keyspace_key_commands,    keyspace_expire_commands, keyspace_scan_commands, keyspace_dump_commands,
        command_defs_transaction, keyspace_object_commands, command_defs_blocking,  dedup_command_defs,
    };

    script_host = &scripting_host;
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) command_register(tables[i]);
    command_register(memory);
    command_register(probe_commands);
    command_register(command_defs_eval);
    command_register(command_defs_script);
    command_register(command_defs_function);
    command_register(sort_commands);
    command_register(command_defs_loom_users);
    commands_kit_register_all();
}

static void say(uint64_t seed, const struct sim_setup *setup, const struct sim_result *r)
{
    printf("%s seed %" PRIu64 ": %u nodes, %u groups%s%s; %" PRIu64 " operations, %" PRIu64 " answered, %" PRIu64
           " unknown, %" PRIu64 " failed, %" PRIu64 " tried again; %" PRIu64 " elections, %" PRIu64 " crashes, %" PRIu64
           " kills, %" PRIu64 " pauses, %" PRIu64 " cuts, %" PRIu64 " snapshots, %" PRIu64 " moves, %" PRIu64
           " transfers, %" PRIu64 " forwards; digest %016" PRIx64 "\n",
           r->wrong[0] ? "not ok" : "ok    ", seed, setup->n_nodes, setup->n_groups, setup->lease ? ", lease" : "",
           setup->n_doublings > 0 ? ", split" : "", r->operations, r->answered, r->unknown, r->failed, r->retries,
           r->elections, r->crashes, r->kills, r->pauses, r->cuts, r->snapshots, r->moves, r->transfers, r->forwards,
           r->digest);
    if (r->wrong[0]) printf("       %s\n", r->wrong);
    fflush(stdout);
}

/* A Lua engine that an earlier seed has left behind would change which allocation fails. */
static void run_afresh(const struct sim_setup *setup, struct sim_result *ret)
{
    languages_drop_caches();
    sim_run(setup, ret);
}

int main(int argc, char **argv)
{
    static struct sim_result result, again;
    uint64_t from = 1, to = 100, n_bad = 0, numbers = 0, held_ms = 0, counts[SIM_COUNTS] = {0};
    uint32_t n_nodes = 0, n_skipped = 0;
    bool only_zones = false;
    bool verbose = false, repeats = true;

    for (int i = 1; i < argc; i++) {
        if (!strcmp(argv[i], "-v")) verbose = true;
        else if (!strcmp(argv[i], "-1")) repeats = false;
        else if (!strcmp(argv[i], "-z")) only_zones = true;
        else if (!strcmp(argv[i], "-n") && i + 1 < argc) n_nodes = (uint32_t)atoi(argv[++i]);
        else if (numbers++ == 0) from = to = strtoull(argv[i], NULL, 10);
        else to = strtoull(argv[i], NULL, 10);
    }
    if (n_nodes != 0 && (n_nodes < 3 || n_nodes > SIM_NODES_MAX)) {
        fprintf(stderr, "sim: -n expects a number from 3 to %d\n", SIM_NODES_MAX);
        return 2;
    }
    register_commands();
    for (uint64_t seed = from; seed <= to; seed++) {
        struct sim_setup setup = n_nodes != 0 ? sim_setup_large(seed, n_nodes) : sim_setup_of(seed);

        if (only_zones && setup.n_zones + setup.n_readers == 0) {
            n_skipped++;
            continue;
        }
        setup.verbose = verbose;
        run_afresh(&setup, &result);
        if (repeats && seed == from && result.wrong[0] == 0) {
            run_afresh(&setup, &again);
            if (again.digest != result.digest)
                snprintf(result.wrong, sizeof result.wrong, "the same seed went another way: digest %016" PRIx64,
                         again.digest);
        }
        say(seed, &setup, &result);
        if (n_nodes != 0)
            printf("       an idle node sends %" PRIu64
                   " packets per second; a paused leader is replaced after %" PRIu64
                   " ms on average, and suspected by all within %" PRIu64 " ms\n",
                   result.idle_packets, result.failover_ms, result.suspected_ms);
        n_bad += result.wrong[0] != 0;
        if (result.wrong[0] == 0) held_ms += result.now_ms;
        for (int i = 0; i < SIM_COUNTS; i++) counts[i] += result.counts[i];
    }
    for (int i = 0; i < SIM_COUNTS; i++) printf("count of %s: %" PRIu64 "\n", count_names[i], counts[i]);
    printf("%" PRIu64 " simulated seconds\n", held_ms / 1000);
    printf("%" PRIu64 " passed, %" PRIu64 " failed\n", to - from + 1 - n_skipped - n_bad, n_bad);
    return n_bad != 0;
}
