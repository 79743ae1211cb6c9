/* This file copies the WAL directory during writes, reading each file sequentially in chunks as tar does. Every copy
 * must open and contain all entries that were durable when copying began. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tests/kit/scratch.h"
#include "wal_kit.h"

TestSuite(log_copy, .init = scratch_open, .fini = scratch_close, .timeout = 200);

#define PIECE 10240 /* GNU tar's */
#define COPIES 30

static struct kit kit, copied;
static uint64_t durable_index;
static char from[512], to[512];

/* A batch more, durable. */
static void write_on(void)
{
    uint64_t position = 0;

    for (int i = 0; i < 70; i++) position = kit_append(&kit, ++durable_index, 1);
    kit_await_durable(&kit, position);
}

static void copy_file(const char *name, bool is_newest)
{
    char path[1024], piece[PIECE];
    int in, out, n_pieces = 0;
    ssize_t n;

    snprintf(path, sizeof path, "%s/%s", from, name);
    in = open(path, O_RDONLY);
    if (in < 0) return; /* prepared.tmp has got its name */
    snprintf(path, sizeof path, "%s/%s", to, name);
    out = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    cr_assert_geq(out, 0);
    while ((n = read(in, piece, sizeof piece)) > 0) {
        cr_assert_eq(write(out, piece, (size_t)n), n);
        if (is_newest && ++n_pieces % 3 == 0) write_on(); /* the log goes on meanwhile */
    }
    close(in);
    close(out);
}

struct listing {
    char names[256][32];
    size_t n;
};

static int add(void *arg, const char *name)
{
    struct listing *listing = arg;

    if (listing->n < 256) snprintf(listing->names[listing->n++], 32, "%.31s", name);
    return 0;
}

Test(log_copy, SLOW_every_copy_of_a_log_in_use_opens)
{
    struct disk *disk = disk_real();
    uint64_t n_passed_by = 0, first = 0; /* what the copy's snapshot, if it had one, would ask for */

    snprintf(from, sizeof from, "%s", scratch_path("wal"));
    disk->ops->make_dir(disk, from);
    kit_init(&kit, NULL, from);
    kit.settings.segment_bytes = 1u << 20;
    kit.settings.retain_ms = 60000;
    kit.settings.retain_bytes = 512u << 10;
    kit_start(&kit);
    for (int round = 0; round < COPIES; round++) {
        for (int i = 0; i < 1 + round * 7 % 40; i++) write_on();
        uint64_t least = durable_index;
        struct listing listing = {.n = 0};
        const char *newest = "";
        char name[16];
        snprintf(name, sizeof name, "copy%d", round);
        snprintf(to, sizeof to, "%s", scratch_path(name));
        disk->ops->make_dir(disk, to);
        first = wal_durable_position(kit.log);
        wal_release(kit.log, first);
        cr_assert_eq(disk->ops->list(disk, from, add, &listing), 0);
        for (size_t i = 0; i < listing.n; i++)
            if (strstr(listing.names[i], ".dat") && strcmp(listing.names[i], newest) > 0) newest = listing.names[i];
        for (size_t i = 0; i < listing.n; i++) copy_file(listing.names[i], strcmp(listing.names[i], newest) == 0);
        kit_init(&copied, NULL, to);
        copied.settings.segment_bytes = 1u << 20;
        cr_assert_eq(kit_open(&copied, first), 0, "round %d: %s", round, copied.error.text);
        cr_assert_eq(copied.found.wrong, 0);
        cr_assert(copied.found.n_frames == 0 || copied.found.last_index >= least, "round %d: %lu of %lu, %s", round,
                  copied.found.last_index, least, copied.report.note);
        n_passed_by += strstr(copied.report.note, "copied") != NULL;
        kit_stop(&copied);
    }
    kit_stop(&kit);
    cr_assert_gt(n_passed_by, 0, "no copy passed by the place that was written: this proved nothing");
}
