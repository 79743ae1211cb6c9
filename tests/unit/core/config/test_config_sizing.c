/* These tests cover the defaults that are derived from the container and from storage.max_memory. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/server/sizing.h"
#include "tests/kit/scratch.h"
#include "tests/unit/core/server/config_kit.h"

#define MIB (UINT64_C(1) << 20)

static void enter_scratch(void)
{
    scratch_open();
    cr_assert(chdir(scratch_dir()) == 0);
}

TestSuite(config_sizing, .init = enter_scratch, .fini = scratch_close);

/* put() writes a file below the directory "root", and creates its parent directories. */
static void put(const char *name, const char *text)
{
    char path[256];

    snprintf(path, sizeof path, "root/%s", name);
    for (char *slash = strchr(path, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdir(path, 0700);
        *slash = '/';
    }
    FILE *file = fopen(path, "w");

    cr_assert(file != NULL && fputs(text, file) >= 0 && fclose(file) == 0);
}

static void put_v2(const char *memory_max)
{
    put("proc/self/cgroup", "0::/pod/node\n");
    put("proc/self/mountinfo", "30 20 0:26 / /c\\040g rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n");
    put("c g/pod/node/memory.max", "max\n");
    put("c g/pod/memory.max", memory_max);
    config_cgroup_root = "root";
}

Test(config_sizing, v2_takes_the_lowest_limit_of_all_ancestors)
{
    put_v2("536870912\n");
    put("c g/pod/node/cpu.max", "max 100000\n");
    cr_expect(cgroup_read("root").memory_bytes == 512 * MIB && cgroup_read("root").n_cpus == 0);
    put("c g/cpu.max", "250000 100000\n");
    put("c g/pod/node/memory.high", "268435456\n");
    cr_expect(cgroup_read("root").memory_bytes == 256 * MIB && cgroup_read("root").n_cpus == 3);
    cr_expect(cgroup_read("nowhere").memory_bytes == 0);
}

Test(config_sizing, socket_buffers_are_those_of_the_limited_cgroup)
{
    put_v2("536870912\n");
    put("c g/pod/node/memory.stat", "anon 1\nsock 4096\n");
    put("c g/pod/memory.stat", "anon 1\nsock 8192\nshmem 0\n");
    const struct cgroup_limits limits = cgroup_read("root");

    cr_expect_eq(cgroup_socket_bytes(&limits), 8192);
}

Test(config_sizing, v1_in_a_container_that_mounts_only_its_own_cgroup)
{
    put("proc/self/cgroup", "5:cpuset:/docker/a\n4:memory:/docker/a\n3:cpu,cpuacct:/docker/a\n0::/\n");
    put("proc/self/mountinfo", "31 20 0:27 /docker/a /m ro - cgroup cgroup rw,memory\n"
                               "32 20 0:28 /docker/a /c ro - cgroup cgroup rw,cpu,cpuacct\n");
    put("m/memory.limit_in_bytes", "9223372036854771712\n");
    put("c/cpu.cfs_quota_us", "-1\n");
    put("c/cpu.cfs_period_us", "100000\n");
    cr_expect(cgroup_read("root").memory_bytes == 0 && cgroup_read("root").n_cpus == 0);
    put("m/memory.stat", "cache 0\nhierarchical_memory_limit 268435456\n");
    put("c/cpu.cfs_quota_us", "50000\n");
    cr_expect(cgroup_read("root").memory_bytes == 256 * MIB && cgroup_read("root").n_cpus == 1);
}

Test(config_sizing, derived_limits_fit_and_explicit_ones_are_checked)
{
    put_v2("268435456\n");
    put("c g/pod/cpu.max", "100000 100000\n");
    struct config *c = load_good(NULL, NULL, NULL);

    cr_expect(c->storage.max_memory_bytes == 167 * MIB && c->server.process_memory_bytes == 256 * MIB);
    cr_expect(c->n_warnings == 0 && config_threads(c) == 1);
    config_free(c);
    c = load_good(NULL, NULL, "storage.max_memory=128MiB");
    cr_expect(c->server.process_memory_bytes == 256 * MIB && c->n_warnings == 0);
    config_free(c);
    c = load_good(NULL, NULL, "storage.max_memory=200MiB");
    cr_expect(c->n_warnings == 1 && strstr(c->warnings[0], "lowered from 200MiB to 167 MiB") != NULL);
    cr_expect_str_eq(get(c, "storage.max_memory"), "167MiB");
    config_free(c);
}

Test(config_sizing, a_lowered_limit_follows_the_process)
{
    config_cgroup_root = "nowhere";
    struct config *c = load_good("[storage]\nmax_memory = 200MiB\n", NULL, "server.threads=1");

    cr_expect(set(c, "server.process_memory_max", "256MiB") == 0 && c->storage.max_memory_bytes == 167 * MIB);
    cr_expect(set(c, "server.process_memory_max", "1GiB") == 0 && c->storage.max_memory_bytes == 200 * MIB);
    cr_expect(set(c, "maxmemory", "0") == 0 && c->storage.max_memory_bytes == 850 * MIB);
    cr_expect(set(c, "server.process_memory_max", "auto") == 0 && c->storage.max_memory_bytes == 0);
    config_free(c);
}

/* A value of 4,000 bytes with a short key takes 4,112 bytes. */
static double share_of_values(const char *file, uint64_t limit_mib)
{
    struct config *c = load_good(file, NULL, "server.threads=8");
    uint64_t bytes = sizing_divide(c, limit_mib * MIB).data_bytes;

    config_free(c);
    return (double)bytes * 4000 / 4112 / (double)(limit_mib * MIB);
}

Test(config_sizing, the_data_gets_the_container)
{
    cr_expect(share_of_values("", 256) > 0.6 && share_of_values("", 1024) > 0.8 && share_of_values("", 16384) > 0.85);
    cr_expect(share_of_values("[server]\npersistence_enabled = true\n", 1024) > 0.7);
}

static void expect_start(const char *memory_max, const char *setting, const char *reason)
{
    struct error error = {0};

    put_v2(memory_max);
    put("c g/pod/cpu.max", "200000 100000\n");
    struct config *c = load_good(NULL, NULL, setting);

    cr_expect_eq(sizing_check(c, &error), *reason != '\0' ? LOOM_E_CONFIG : 0);
    cr_expect(strstr(error.text, reason) != NULL, "%s", error.text);
    config_free(c);
}

Test(config_sizing, a_node_that_cannot_stay_within_its_container_does_not_start)
{
    expect_start("33554432\n", NULL, "container is too small");
    expect_start("67108864\n", NULL, "");
    expect_start("67108864\n", "server.threads=32", "needs 80 MiB");
    expect_start("67108864\n", "server.process_memory_max=1MiB", "");
    expect_start("67108864\n", "server.process_memory_max=1GiB", "does not fit in the container");
    expect_start("max\n", "server.process_memory_max=0", "");
}

Test(config_sizing, partitions_suit_the_threads_and_the_smallest_limit)
{
    static const struct {
        const char *threads, *file;
        uint32_t n_partitions;
    } cases[] = {
        {"server.threads=1", "", 16},
        {"server.threads=4", "", 16},
        {"server.threads=5", "", 32},
        {"server.threads=16", "", 64},
        {"server.threads=64", "", 128},
        {"server.threads=64", "[storage]\nmax_memory = 0\n", 256},
        {"server.threads=64", "[server]\nprocess_memory_max = 511MiB\n[storage]\nmax_memory = 0\n", 16},
        {"server.threads=64", "[server]\nprocess_memory_max = 1GiB\n[storage]\nmax_memory = 0\n", 64},
        {"server.threads=64", "[storage]\nmax_memory = 255MiB\n", 16},
        {"server.threads=64", "[storage]\nmax_items = 40000\n", 32},
        {"server.threads=64", "[database.15]\nmax_memory = 4MiB\n", 16},
        {"server.threads=64", "[database.0]\nmax_memory = 1000MiB\n", 16},
        {"server.threads=64", "[database.0]\nmax_memory = 1GiB\n", 128},
        {"server.threads=64", "[server]\npersistence_enabled = true\n", 64},
        {"server.threads=64", "[storage]\npartitions = 4\n", 4},
        {"server.threads=1", "[storage]\npartitions = 256\n", 256},
    };

    config_cgroup_root = "nowhere";
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct config *c = load_good(cases[i].file, NULL, cases[i].threads);

        cr_expect_eq(c->storage.partitions, cases[i].n_partitions, "case %zu: %u", i, c->storage.partitions);
        config_free(c);
    }
}

Test(config_sizing, a_lowered_limit_keeps_the_partitions_and_memory_for_their_pages)
{
    config_cgroup_root = "nowhere";
    struct config *c = load_good(NULL, NULL, "server.threads=16");

    cr_expect(set(c, "maxmemory", "160mb") == 0 && c->storage.partitions == 64);
    cr_expect_str_eq(get(c, "server.process_memory_max"), "489MiB");
    config_free(c);
}

Test(config_sizing, derived_settings_follow_max_memory)
{
    config_cgroup_root = "nowhere";
    struct config *c = load_good(NULL, NULL, "server.threads=2");

    cr_expect(set(c, "maxmemory", "160mb") == 0);
    cr_expect_str_eq(get(c, "server.process_memory_max"), "485MiB");
    cr_expect_str_eq(get(c, "tracking.max_memory"), "10MiB");
    cr_expect(set(c, "maxmemory-clients", "10%") == 0 && c->server.client_memory_bytes == 16 * MIB);
    cr_expect(set(c, "maxmemory", "320mb") == 0 && c->server.client_memory_bytes == 32 * MIB);
    cr_expect_str_eq(get(c, "maxmemory-clients"), "10%");
    cr_expect(set(c, "maxmemory-clients", "1m") == 0 && set(c, "maxmemory", "auto") == 0);
    cr_expect(c->server.client_memory_bytes == 1000000 && c->storage.max_memory_bytes == 1024 * MIB);
    cr_expect(set(c, "maxmemory-clients", "101%") == LOOM_E_CONFIG);
    cr_expect(set(c, "server.process_memory_max", "256MiB") == 0 && c->storage.max_memory_bytes == 167 * MIB);
    config_free(c);
}
