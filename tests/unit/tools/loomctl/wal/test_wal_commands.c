/* This file tests the loomctl commands wal verify, show and repair on directories that the WAL code wrote. */
#include <criterion/criterion.h>
#include <criterion/redirect.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "plugins/common/pack.h"
#include "plugins/internal/cluster/raft/raft.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/files/segment.h"
#include "plugins/internal/wal/files/snapshot.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "tests/kit/scratch.h"
#include "tools/loomctl/wal/wal_commands.h"

#define SEGMENT_BYTES WAL_SEGMENT_BYTES_MIN
#define N_FRAMES 300
#define PAYLOAD_BYTES 10000 /* so that there are several segments */

TestSuite(files, .init = scratch_open, .fini = scratch_close, .timeout = 120);

static uint64_t positions[N_FRAMES + 1]; /* of frame i; the last: the end */

static void durable(void *arg, uint64_t position) { (void)arg, (void)position; }
static void fatal(void *arg, const struct error *error)
{
    (void)arg;
    cr_assert_fail("%s", error->text);
}
static int take(void *arg, const struct wal_frame *frame, uint64_t position, bool last, struct error *error)
{
    (void)frame, (void)position, (void)last, (void)error;
    ++*(uint64_t *)arg;
    return 0;
}

/* Opens the directory's log from a position on as a node would; how many frames there are. */
static int open_log(const char *dir, uint64_t from, struct wal **ret, uint64_t *ret_n, struct error *error)
{
    const struct wal_settings settings = {.disk = disk_real(),
                                          .dir = dir,
                                          .sync = WAL_SYNC_NEVER,
                                          .interval_ms = 1000,
                                          .segment_bytes = SEGMENT_BYTES,
                                          .retain_ms = 3600000,
                                          .retain_bytes = 1 << 30,
                                          .node_uuid = "a node's uuid..",
                                          .durable = durable,
                                          .fatal = fatal};
    const struct wal_recovery recovery = {.from = from, .each = take, .arg = ret_n};
    struct wal_report report;

    *ret_n = 0;
    return wal_open(&settings, &recovery, ret, &report, error);
}

static const char *make_log(void)
{
    const char *dir = scratch_path("data");
    char payload[PAYLOAD_BYTES + 32], value[PAYLOAD_BYTES];
    struct error error;
    struct wal *log;
    uint64_t n;

    cr_assert_eq(mkdir(dir, 0700), 0);
    cr_assert_eq(open_log(dir, 0, &log, &n, &error), 0, "%s", error.text);
    for (uint64_t i = 0; i < N_FRAMES; i++) {
        for (size_t k = 0; k < sizeof value; k++) value[k] = (char)rand();
        struct pack p = pack_into(payload, sizeof payload);

        pack_u8(&p, LOG_ENTRY_VERSION);
        pack_u64(&p, 1000000000000 + 1000 * i);
        pack_bytes(&p, (const char[]){0, EFFECT_STRING, 0, 0}, 4);
        pack_text(&p, "secret");
        p.at = varint_put(p.at, sizeof value);
        pack_bytes(&p, value, sizeof value);
        pack_u32(&p, 0);
        positions[i] = wal_position(log);
        cr_assert_neq(
            wal_append(
                log,
                &(struct wal_frame){
                    .kind = WAL_ENTRY, .type = 1, .group = i % 3, .index = 1 + i / 3, .term = 2, .payload = packed(&p)},
                1),
            0);
        cr_assert_eq(wal_write(log), 0);
    }
    positions[N_FRAMES] = wal_position(log);
    wal_close(log);
    const char *identity = "uuid 61206e6f6465277320757569642e2e00\n"; /* This is "a node's uuid.." in hexadecimal. */

    cr_assert_eq(state_file_write(disk_real(), dir, STATE_FILE_NODE, slice_of_text(identity), NULL), 0);
    return dir;
}

/* A snapshot of one group that holds everything before position. */
static void make_snapshot(const char *dir, uint64_t sequence, uint64_t position)
{
    const struct snapshot_group group = {.group = 0, .index = 1, .term = 1, .current_term = 1};
    const struct snapshot_cut cut = {.sequence = sequence,
                                     .position = position,
                                     .timestamp_ms = 1,
                                     .node_uuid = "a node's uuid..",
                                     .n_groups = 1,
                                     .groups = &group};
    struct snapshot_writer *writer;
    struct snapshot_totals totals;
    struct error error;

    cr_assert_eq(snapshot_begin(disk_real(), dir, &cut, &writer, &error), 0, "%s", error.text);
    cr_assert_eq(snapshot_add(writer, 0, slice_of("records", 7), 1, &error), 0, "%s", error.text);
    cr_assert_eq(snapshot_commit(writer, &totals, &error), 0, "%s", error.text);
}

/* Where frame i lies: the segment whose first position is the last one not after it. */
static void place_of(const char *dir, uint64_t i, uint64_t *ret_segment, uint64_t *ret_offset)
{
    uint64_t *numbers;
    struct error error;
    size_t n;

    cr_assert_eq(segment_list(disk_real(), dir, &numbers, &n, &error), 0, "%s", error.text);
    for (size_t k = 0; k < n; k++) {
        struct segment segment;
        int fd;
        cr_assert_eq(segment_open(disk_real(), dir, numbers[k], DISK_READ, &segment, &fd, &error), 0);
        close(fd);
        if (segment.first > positions[i]) break;
        *ret_segment = numbers[k];
        *ret_offset = segment_offset(&segment, positions[i]);
    }
    free(numbers);
}

static void flip(const char *dir, uint64_t i, char ret_place[64])
{
    char path[SEGMENT_PATH_BYTES], byte;
    uint64_t segment = 0, offset = 0;
    int fd;

    place_of(dir, i, &segment, &offset);
    cr_assert_eq(segment_path(path, dir, segment, NULL, NULL), 0);
    fd = open(path, O_RDWR);
    cr_assert_eq(pread(fd, &byte, 1, (off_t)offset + 5000), 1);
    byte ^= 1;
    cr_assert_eq(pwrite(fd, &byte, 1, (off_t)offset + 5000), 1);
    close(fd);
    snprintf(ret_place, 64, "%llx:%llu", (unsigned long long)segment, (unsigned long long)offset);
}

static int verify(const char *dir, struct error *error)
{
    struct ctl_args args = {.words = {dir}, .n_words = 1};

    *error = (struct error){0};
    return wal_run_verify(NULL, &args, error);
}

static int repair(const char *dir, const char *place, bool yes, struct error *error)
{
    struct ctl_args args = {.words = {dir}, .n_words = 1, .truncate_at = place, .yes = yes};

    *error = (struct error){0};
    return wal_run_repair(NULL, &args, error);
}

/* A start: how many frames it finds from a position on. */
static uint64_t start(const char *dir, uint64_t from)
{
    struct error error = {0};
    struct wal *log;
    uint64_t n;

    cr_assert_eq(open_log(dir, from, &log, &n, &error), 0, "%s", error.text);
    wal_close(log);
    return n;
}

static char *output(void)
{
    static char text[1 << 20];
    FILE *out = cr_get_redirected_stdout();
    size_t n;

    fflush(stdout);
    n = fread(text, 1, sizeof text - 1, out);
    text[n] = '\0';
    return text;
}

/* ---- verify ---------------------------------------------------------------------------------- */

Test(files, sound, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;
    char *text;

    make_snapshot(dir, 7, positions[100]);
    cr_assert_eq(verify(dir, &error), 0, "%s", error.text);
    text = output();
    cr_assert(strstr(text, "snapshot-00000007.manifest: 1 groups, 1 records") != NULL, "%s", text);
    cr_assert(strstr(text, "0000000000000001.dat") != NULL, "%s", text);
    cr_assert(strstr(text, "0000000000000002.dat") != NULL, "%s", text);
    cr_assert(strstr(text, ": no damage found\n") != NULL, "%s", text);
    cr_assert_eq(start(dir, 0), N_FRAMES, "nothing was changed");
}

Test(files, damaged_log, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;
    char place[64], command[300];

    flip(dir, 150, place);
    cr_assert_eq(verify(dir, &error), LOOM_E_CORRUPT);
    snprintf(command, sizeof command, "loomctl wal repair %s --truncate-at %s", dir, place);
    cr_assert(strstr(error.text, command) != NULL, "%s: expected %s", error.text, command);
    cr_assert(strstr(error.text, ".dat: offset ") != NULL, "%s", error.text);
    cr_assert(strstr(output(), ": no damage found\n") == NULL);
}

/* What the newest sound snapshot holds is reported, and nothing need be cut for it. */
Test(files, damage_that_a_snapshot_covers, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;
    char place[64], line[100];
    unsigned long long segment, offset;

    flip(dir, 150, place);
    cr_assert_eq(sscanf(place, "%llx:%llu", &segment, &offset), 2);
    snprintf(line, sizeof line, "%016llx.dat: offset %llu: ", segment, offset);
    make_snapshot(dir, 7, positions[100]);
    cr_assert_eq(verify(dir, &error), LOOM_E_CORRUPT);
    cr_assert(strstr(error.text, "loomctl wal repair") != NULL, "%s", error.text);
    output();
    for (uint64_t i = 0; i < 2; i++) { /* in the segment where a start begins to read, and before */
        uint64_t from = i == 0 ? 151 : 299;
        make_snapshot(dir, 8 + i, positions[from]);
        cr_assert_eq(verify(dir, &error), LOOM_E_CORRUPT);
        cr_assert(strstr(error.text, "no data is lost. Run BGREWRITEAOF") != NULL, "%s", error.text);
        cr_assert(strstr(error.text, "repair") == NULL, "%s", error.text);
        cr_assert(strstr(output(), line) != NULL, "no %s", line);
        cr_assert_eq(start(dir, positions[from]), N_FRAMES - from);
    }
}

Test(files, damaged_snapshot, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    char path[SEGMENT_PATH_BYTES];
    struct error error;
    FILE *file;

    make_snapshot(dir, 7, positions[100]);
    snprintf(path, sizeof path, "%s/snapshot-00000007-g000.snap", dir);
    file = fopen(path, "r+");
    cr_assert(file != NULL && fseek(file, 50, SEEK_SET) == 0 && fputc('!', file) == '!');
    fclose(file);
    cr_assert_eq(verify(dir, &error), LOOM_E_CORRUPT);
    cr_assert(strstr(error.text, "snapshot-00000007") != NULL, "%s", error.text);
}

Test(files, missing_segment, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    char path[SEGMENT_PATH_BYTES];
    struct error error;

    cr_assert_eq(segment_path(path, dir, 1, NULL, NULL), 0);
    cr_assert_eq(unlink(path), 0);
    cr_assert_eq(verify(dir, &error), LOOM_E_CORRUPT);
    cr_assert(strstr(error.text, "begins at position") != NULL, "%s", error.text);
    make_snapshot(dir, 7, positions[N_FRAMES]);
    cr_assert_eq(verify(dir, &error), 0, "a snapshot makes up for it: %s", error.text);
}

Test(files, not_a_directory, .init = cr_redirect_stdout)
{
    struct error error;
    const char *empty = scratch_path("empty");

    cr_assert_eq(verify(scratch_path("absent"), &error), LOOM_E_IO);
    cr_assert(strstr(error.text, "no such file or directory") != NULL, "%s", error.text);
    cr_assert_eq(mkdir(empty, 0700), 0);
    cr_assert_eq(verify(empty, &error), LOOM_E_INVALID);
    cr_assert(strstr(error.text, "no WAL segments or snapshots") != NULL, "%s", error.text);
    cr_assert_eq(access(scratch_path("empty/lock"), F_OK), -1, "looking leaves nothing behind");
}

/* ---- repair ---------------------------------------------------------------------------------- */

Test(files, repair_cuts, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;
    char place[64], *text, quarantine[SEGMENT_PATH_BYTES];

    flip(dir, 150, place);
    cr_assert_eq(repair(dir, place, false, &error), LOOM_E_CANCELLED, "nobody to ask");
    cr_assert_eq(verify(dir, &error), LOOM_E_CORRUPT, "nothing was changed");
    output();
    cr_assert_eq(repair(dir, place, true, &error), 0, "%s", error.text);
    text = output();
    cr_assert(strstr(text, "readable frames") != NULL, "%s", text);
    cr_assert(strstr(text, "and some unreadable data") != NULL, "%s", text);
    cr_assert(strstr(text, "2001-09-09T01:5") != NULL, "the time range: %s", text);
    cr_assert_eq(verify(dir, &error), 0, "%s", error.text);
    snprintf(quarantine, sizeof quarantine, "%s/quarantine", dir);
    cr_assert_eq(access(quarantine, F_OK), 0);
    cr_assert_eq(start(dir, 0), 150);
}

/* What the newest snapshot holds is not lost, and a log that ends before it is of no use. */
Test(files, repair_behind_snapshot, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;
    char place[64], *text;

    flip(dir, 150, place);
    make_snapshot(dir, 7, positions[290]);
    cr_assert_eq(repair(dir, place, true, &error), 0, "%s", error.text);
    text = output();
    cr_assert(strstr(text, "will be lost: 10 readable frames") != NULL, "%s", text);
    cr_assert(strstr(text, "the node will start from the snapshot") != NULL, "%s", text);
    cr_assert_eq(verify(dir, &error), 0, "%s", error.text);
    cr_assert_eq(start(dir, positions[290]), 0);
}

static int undo(const char *dir, uint64_t i, struct error *error)
{
    uint64_t segment = 0, offset = 0;
    char place[64];

    place_of(dir, i, &segment, &offset);
    snprintf(place, sizeof place, "%llx:%llu", (unsigned long long)segment, (unsigned long long)offset);
    return repair(dir, place, true, error);
}

/* The snapshot contains the first entry of group 0, although its position is that of this entry. */
Test(files, undo_compares_the_indexes_of_a_snapshot, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;

    make_snapshot(dir, 7, positions[0]);
    cr_assert_eq(undo(dir, 0, &error), 0, "%s", error.text);
    cr_assert_eq(access(scratch_path("data/quarantine/snapshot-00000007.manifest"), F_OK), 0);
}

Test(files, undo_needs_the_wal_after_the_older_snapshot, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;
    char place[64];

    make_snapshot(dir, 7, positions[100]);
    make_snapshot(dir, 8, positions[290]);
    flip(dir, 150, place);
    cr_assert_eq(undo(dir, 200, &error), LOOM_E_STATE);
    cr_assert_eq(undo(dir, 140, &error), 0, "%s", error.text);
    cr_assert_eq(start(dir, positions[100]), 40);
}

Test(files, repair_refused, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct error error;
    char mine[32];
    int lock = disk_lock(dir, NULL);

    cr_assert_geq(lock, 0);
    cr_assert_eq(repair(dir, "1:4096", true, &error), LOOM_E_BUSY);
    snprintf(mine, sizeof mine, "process %d", (int)getpid());
    cr_assert(strstr(error.text, mine) != NULL, "%s", error.text);
    disk_unlock(lock);
    cr_assert_eq(repair(dir, NULL, true, &error), LOOM_E_CONFIG);
    cr_assert_eq(repair(dir, "1", true, &error), LOOM_E_CONFIG);
    cr_assert_neq(repair(dir, "99:4096", true, &error), 0, "there is no such segment");
    cr_assert_eq(repair(scratch_path("absent"), "1:64", true, &error), LOOM_E_IO);
    cr_assert_eq(start(dir, 0), N_FRAMES, "nothing was changed");
}

/* ---- show ------------------------------------------------------------------------------------ */

static size_t show(struct ctl_args *args, char **ret_text)
{
    struct error error = {0};
    size_t n = 0;

    cr_assert_eq(wal_run_show(NULL, args, &error), 0, "%s", error.text);
    *ret_text = output();
    for (const char *c = *ret_text; *c != '\0'; c++) n += *c == '\n';
    return n;
}

Test(files, show, .init = cr_redirect_stdout)
{
    const char *dir = make_log();
    struct ctl_args args = {.words = {dir}, .n_words = 1, .group = -1};
    char *text, expected[64];

    cr_assert_eq(show(&args, &text), 101, "a heading and 100 frames: %s", text);
    cr_assert(strstr(text, "write") != NULL && strstr(text, "secret") == NULL, "%s", text);
    args.limit = 1000;
    cr_assert_eq(show(&args, &text), 1 + N_FRAMES);
    args.group = 1;
    cr_assert_eq(show(&args, &text), 1 + N_FRAMES / 3);
    args.json = true;
    args.group = -1;
    args.start = positions[200];
    cr_assert_eq(show(&args, &text), N_FRAMES - 200);
    snprintf(expected, sizeof expected, "{\"position\":%llu,", (unsigned long long)positions[200]);
    cr_assert_eq(strncmp(text, expected, strlen(expected)), 0, "%s", text);
    cr_assert(strstr(text, "\"stamp_ms\":1000000200000") != NULL, "%.400s", text);
}

Test(files, show_does_not_read_a_header_in_the_middle_of_a_large_entry, .init = cr_redirect_stdout)
{
    static const char header[] = {LOG_ENTRY_VERSION, 42, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0};
    static const uint8_t types[] = {RAFT_PART, RAFT_PART, RAFT_COMMAND, RAFT_PART, RAFT_COMMAND};
    static const char *const summaries[] = {"(start of", "(continued)", "(continued)", "(start of", "(no change)"};
    struct ctl_args args = {.words = {scratch_path("data")}, .n_words = 1, .group = -1, .json = true};
    struct error error;
    struct wal *log;
    char *text, *line;
    uint64_t n;

    cr_assert_eq(mkdir(args.words[0], 0700), 0);
    cr_assert_eq(open_log(args.words[0], 0, &log, &n, &error), 0, "%s", error.text);
    /* The last entry has a new term, so it does not continue the part before it. */
    for (uint64_t i = 0; i < 5; i++) {
        struct wal_frame frame = {.kind = WAL_ENTRY, .type = types[i], .index = 1 + i, .term = 1 + i / 4};

        frame.payload = slice_of(header, sizeof header);
        cr_assert_neq(wal_append(log, &frame, 1), 0);
        cr_assert_eq(wal_write(log), 0);
    }
    wal_close(log);
    cr_assert_eq(show(&args, &text), 5);
    for (size_t i = 0; i < 5; i++) {
        line = strsep(&text, "\n");
        cr_expect(strstr(line, summaries[i]) != NULL, "%s", line);
        cr_expect(strstr(line, i == 1 || i == 2 ? "\"stamp_ms\":null" : "\"stamp_ms\":42") != NULL, "%s", line);
    }
}
