/* This file corrupts each byte of a node's data directory, one at a time. Startup must recover exactly the original
 * data or fail with an error message that names the file. The WAL's own tests cover single frames and snapshots,
 * whereas this file covers the whole node. It uses two directories. After a clean shutdown, no data may be lost. After
 * a kill, a corrupt last write may be mistaken for a write torn by a power loss. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/log.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/wal/wal_node_kit.h"

static void quiet(void)
{
    scratch_open();
    log_level_set(LOOM_LOG_ERROR + 1);
}

TestSuite(wal_node_damage, .init = quiet, .fini = scratch_close, .timeout = 280);

/* Behind the last frame lie zeros, thousands of them: one in so many is enough. */
#define ZEROS_STEP 61

struct data_dir {
    struct disk_sim *sim;
    uint64_t whole;       /* the capture of what it holds */
    uint64_t before_last; /* and without the last command */
};

static const char *const first[] = {
    "SET a 1",  "SET b two EX 100000", "MSET c 1 d 2 e 3 f 4 g 5", "INCR a", "SELECT 2", "SET a other",
    "SELECT 0", "APPEND b more"};
static const char *const second[] = {"DEL c", "RENAME d moved",    "MULTI", "INCR a", "SET x 1",
                                     "EXEC",  "PEXPIRE e 10000000"};
static const char *const third[] = {"SWAPDB 1 2", "SET h \"\"", "SETRANGE i 20 tail", "WATCH a", "MULTI", "INCRBY a 5",
                                    "EXEC",       "GETDEL f"};

/* Each durable before the next, as for one client of a node with sync = always. */
static void say_all(struct node *node, const char *const *lines, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        cr_assert_neq(node_say(node, lines[i])[0], '-', "%s", node->text);
        cr_assert_eq(wal_node_flush(node->wal_node, 10000, NULL), 0);
    }
}
#define SAY_ALL(node, lines) say_all(node, lines, sizeof(lines) / sizeof *(lines))

/* Two snapshots, and a log that goes on after the newer one. */
static void make_directory(struct data_dir *ret, bool killed)
{
    struct disk_sim *sim = disk_sim_new();
    struct node node;
    struct error error = {0};

    cr_assert_eq(node_start(&node, sim, &error), 0, "%s", error.text);
    SAY_ALL(&node, first);
    node_save(&node);
    SAY_ALL(&node, second);
    node_save(&node);
    SAY_ALL(&node, third);
    ret->before_last = describe_node(&node);
    node_say(&node, "SET last word");
    ret->whole = describe_node(&node);
    cr_assert_neq(ret->whole, ret->before_last);
    cr_assert_eq(wal_node_flush(node.wal_node, 10000, &error), 0);
    if (killed) ret->sim = disk_sim_clone(sim);
    node_stop(&node);
    if (!killed) ret->sim = disk_sim_clone(sim);
    disk_sim_free(sim);
}

/* What each kind of file's flips came to. */
struct outcomes {
    uint64_t exact, refused, cut;
};

static void start_spoilt(const struct data_dir *directory, struct disk_sim *spoilt, const char *path, const char *what,
                         bool may_capture, struct outcomes *ret)
{
    struct node node;
    struct error error = {0};
    int rc = node_start(&node, spoilt, &error);

    if (rc != 0) {
        const char *file = strrchr(path, '/') + 1;

        cr_assert(rc == LOOM_E_CORRUPT || rc == LOOM_E_CONFIG, "%s: %d %s", what, rc, error.text);
        cr_assert(strstr(error.text, file) != NULL, "%s: '%s' does not name it", what, error.text);
        ret->refused++;
        return;
    }
    uint64_t capture = describe_node(&node);

    if (capture == directory->whole) {
        ret->exact++;
    } else {
        cr_assert(may_capture && capture == directory->before_last, "%s: other data", what);
        ret->cut++;
    }
    cr_assert_str_eq(node_say(&node, "SET new 1"), "+OK\r\n", "%s", what);
    node_stop(&node);
}

/* frames_end - after the last byte that is not 0. */
static size_t frames_end(const char *at, size_t bytes)
{
    while (bytes > 0 && at[bytes - 1] == 0) bytes--;
    return bytes;
}

static void flip_file(const struct data_dir *directory, const char *path, bool may_capture, struct outcomes *ret)
{
    size_t bytes = 0, used;
    const char *data = disk_sim_data(directory->sim, path, &bytes);

    used = frames_end(data, bytes);
    for (size_t at = 0; at < bytes; at += at < used + 64 ? 1 : ZEROS_STEP) {
        struct disk_sim *spoilt = disk_sim_clone(directory->sim);
        char what[600];

        disk_sim_data(spoilt, path, &bytes)[at] ^= (char)(at % 3 == 0 ? 0xff : 1 << at % 8);
        snprintf(what, sizeof what, "%s, byte %zu of %zu", path, at, bytes);
        start_spoilt(directory, spoilt, path, what, may_capture, ret);
        disk_sim_free(spoilt);
    }
}

static void flip_all(const struct data_dir *directory, const char *part, bool may_capture, struct outcomes *ret)
{
    for (size_t i = 0; disk_sim_find(directory->sim, part, i) != NULL; i++) {
        char path[512];

        snprintf(path, sizeof path, "%s", disk_sim_find(directory->sim, part, i));
        flip_file(directory, path, may_capture, ret);
    }
    fprintf(stderr, "%s: %lu exact, %lu refused, %lu without the last write\n", part, (unsigned long)ret->exact,
            (unsigned long)ret->refused, (unsigned long)ret->cut);
}

/* The file that says who we are has a CRC: a spoilt one is refused. */
Test(wal_node_damage, SLOW_every_byte_of_the_node_file)
{
    struct data_dir directory;
    struct outcomes all = {0};

    make_directory(&directory, false);
    flip_all(&directory, "/node", false, &all);
    cr_expect_gt(all.refused, 60);
    disk_sim_free(directory.sim);
}

/* A spoilt snapshot is passed over, the older one and the log say the same; never is one refused. */
Test(wal_node_damage, LONG_every_byte_of_the_snapshots)
{
    struct data_dir directory;
    struct outcomes all = {0};

    make_directory(&directory, false);
    cr_assert_not_null(disk_sim_find(directory.sim, ".manifest", 1), "two generations");
    flip_all(&directory, "/snapshot-", false, &all);
    cr_expect_eq(all.refused, 0);
    cr_expect_gt(all.exact, 1000);
    disk_sim_free(directory.sim);
}

Test(wal_node_damage, LONG_every_byte_of_a_log_that_was_closed)
{
    struct data_dir directory;
    struct outcomes all = {0};

    make_directory(&directory, false);
    flip_all(&directory, ".dat", false, &all);
    cr_expect_gt(all.refused, 100);
    disk_sim_free(directory.sim);
}

/* Only the last write may go: nothing on the disk says that it was ever finished. */
Test(wal_node_damage, LONG_every_byte_of_a_log_that_was_not)
{
    struct data_dir directory;
    struct outcomes all = {0};

    make_directory(&directory, true);
    flip_all(&directory, ".dat", true, &all);
    cr_expect_gt(all.refused, 100);
    cr_expect(all.cut > 10 && all.cut < 200, "%lu", (unsigned long)all.cut);
    disk_sim_free(directory.sim);
}

/* Both snapshots spoilt: the log that still begins at its first entry says it all. */
Test(wal_node_damage, both_snapshots)
{
    struct data_dir directory;
    struct outcomes all = {0};
    const char *path;

    make_directory(&directory, false);
    for (size_t i = 0; (path = disk_sim_find(directory.sim, ".manifest", i)) != NULL; i++) {
        size_t bytes;

        disk_sim_data(directory.sim, path, &bytes)[40] ^= 1;
    }
    start_spoilt(&directory, directory.sim, "/none", "both", false, &all);
    cr_expect_eq(all.exact, 1);
    disk_sim_free(directory.sim);
}
