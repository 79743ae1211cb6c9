/* This file tests the format of state files. tests/e2e/persistence/test_state_files.py damages the real ones. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>

#include "core/base/crc32c.h"
#include "plugins/internal/common/state_file.h"
#include "tests/kit/disk_sim.h"

static struct disk_sim *sim;
static struct disk *disk;
static struct error error;

static void open_disk(void)
{
    disk = disk_sim_disk(sim = disk_sim_new());
    cr_assert_eq(disk->ops->make_dir(disk, "/dir"), 0);
}

static void close_disk(void) { disk_sim_free(sim); }

TestSuite(state_file, .init = open_disk, .fini = close_disk);

/* read_as_clock() stores a text with a valid checksum as the file `clock`, and reads it. */
static int read_as_clock(const char *text)
{
    char all[200];
    int bytes = snprintf(all, sizeof all, "%scrc %08x\n", text, crc32c(0, text, strlen(text)));

    disk_sim_put(sim, "/dir/clock", all, (size_t)bytes);
    return state_file_read(disk, "/dir", STATE_FILE_CLOCK, NULL, &error);
}

Test(state_file, any_body_is_read_back)
{
    const struct loom_slice bodies[] = {{"", 0}, {"line\n", 5}, {"no end", 6}, {"\0\ncrc 00000000\n\xff", 16}};
    struct text body;

    for (enum state_file file = 0; file < STATE_FILE_COUNT; file++) {
        for (size_t i = 0; i < sizeof bodies / sizeof *bodies; i++) {
            cr_assert_eq(state_file_write(disk, "/dir", file, bodies[i], NULL), 0);
            cr_assert_eq(state_file_read(disk, "/dir", file, &body, &error), 0, "%s", error.text);
            cr_assert(slice_equal(text_bytes(&body), bodies[i]) && body.at[body.used] == '\0');
            text_free(&body);
        }
    }
}

Test(state_file, each_failure_has_its_own_result)
{
    cr_assert_eq(state_file_read(disk, "/dir", STATE_FILE_CLOCK, NULL, &error), STATE_FILE_MISSING);
    cr_assert_not_null(strstr(error.text, "missing state file /dir/clock. Restore"), "%s", error.text);
    cr_assert_eq(read_as_clock("loomcache clock 3\n"), LOOM_E_UNSUPPORTED);
    cr_assert_not_null(strstr(error.text, "/dir/clock has format version 3"), "%s", error.text);
    cr_assert_eq(read_as_clock("loomcache restore 2\n"), LOOM_E_CORRUPT);
    cr_assert_eq(read_as_clock("loomcache clocks 2\n"), LOOM_E_CORRUPT);
    cr_assert_eq(read_as_clock(""), LOOM_E_CORRUPT);
    cr_assert_eq(read_as_clock("loomcache clock 2\n"), 0);
    disk_sim_fail(sim, SIM_READ, 1, 1, -EIO);
    cr_assert_eq(state_file_read(disk, "/dir", STATE_FILE_CLOCK, NULL, &error), LOOM_E_IO);
}

Test(state_file, a_node_without_a_directory_does_not_read_the_root)
{
    disk_sim_put(sim, "/members", "foreign", 7);
    cr_assert_eq(state_file_read(disk, "", STATE_FILE_MEMBERS, NULL, &error), STATE_FILE_MISSING);
}

Test(state_file, a_long_path_does_not_displace_the_remedy)
{
    char dir[1000] = "";

    memset(dir, 'd', sizeof dir - 1);
    for (enum state_file file = 0; file < STATE_FILE_COUNT; file++) {
        state_file_corrupt(dir, file, dir, &error);
        cr_assert_lt(strlen(error.text), sizeof error.text - 1, "%s", error.text);
    }
}

Test(state_file, a_power_failure_leaves_the_old_or_the_new_body)
{
    struct text body;
    int rc = -EIO;

    for (uint64_t k = 1; rc != 0; k++) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
            cr_assert_eq(state_file_write(disk, "/dir", STATE_FILE_CLOCK, slice_of_text("old"), NULL), 0);
            disk_sim_cut(sim, k);
            rc = state_file_write(disk, "/dir", STATE_FILE_CLOCK, slice_of_text("newer"), NULL);
            disk_sim_reboot(sim, seed);
            cr_assert_eq(state_file_read(disk, "/dir", STATE_FILE_CLOCK, &body, &error), 0, "%s", error.text);
            cr_assert(strcmp(body.at, "newer") == 0 || (rc != 0 && strcmp(body.at, "old") == 0), "%s", body.at);
            text_free(&body);
        }
    }
}
