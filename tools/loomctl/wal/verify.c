/* This file implements `loomctl wal verify`, and the helpers that the `loomctl wal` commands
 * share. */
#include "tools/loomctl/wal/wal_commands.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/bytes.h"
#include "core/base/mem.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/files/recover.h"
#include "plugins/internal/wal/files/segment.h"
#include "plugins/internal/wal/files/snapshot.h"
#include "plugins/internal/wal/state/node.h"
#include "tools/loomctl/backup/backup_check.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cli/progress_bar.h"
#include "tools/loomctl/wal/scan.h"

/* ---- shared helpers -------------------------------------------------------------------------- */

const char *wal_dir_of_args(const struct ctl_args *args)
{
    const char *dir = args->n_words > 0 ? args->words[0] : getenv("LOOMCACHE_PERSISTENCE_DIR");

    return dir != NULL && *dir != '\0' ? dir : "./data";
}

/* take_segment() parses a segment number, which is hexadecimal as in the segment's file name. */
static bool take_segment(const char *text, size_t bytes, uint64_t *ret)
{
    if (bytes > 4 && memcmp(text + bytes - 4, ".dat", 4) == 0) bytes -= 4;
    if (bytes == 0 || bytes > 16 || strspn(text, "0123456789abcdef") != bytes) return false;
    *ret = strtoull(text, NULL, 16);
    return true;
}

int wal_parse_position(const char *text, uint64_t *ret_segment, uint64_t *ret_offset,
                       struct error *error)
{
    const char *colon = strchr(text, ':');
    uint64_t segment, offset;

    if (colon == NULL || !take_segment(text, (size_t)(colon - text), &segment) ||
        !bytes_to_u64(slice_of_text(colon + 1), &offset))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid WAL position: expected SEGMENT:OFFSET, such as "
                         "0000000000000004.dat:8192 or 4:8192, not %.60s",
                         text);
    *ret_segment = segment;
    *ret_offset = offset;
    return 0;
}

int wal_lock_dir(const char *dir, struct error *error)
{
    int pid = 0, fd;

    if (access(dir, F_OK) != 0)
        return error_set(error, LOOM_E_IO, "cannot open %.300s: no such directory", dir);
    fd = disk_lock(dir, &pid);
    if (fd == -EWOULDBLOCK)
        return error_set(error, LOOM_E_BUSY,
                         "cannot lock %.300s: it is in use by process %d. Stop that node first",
                         dir, pid);
    if (fd < 0) return error_set(error, LOOM_E_IO, "cannot lock %.300s: %s", dir, strerror(-fd));
    return fd;
}

/* ---- verify ---------------------------------------------------------------------------------- */

/* The final error message reports the first fault of the highest severity. */
enum damage_severity {
    SEVERITY_NONE,
    SEVERITY_SKIPPED /* Recovery skips this damage. */,
    SEVERITY_SNAPSHOT,
    SEVERITY_WAL
};

struct file_check {
    struct progress_bar progress; /* progress_bar_callback() needs this to be the first member. */
    struct disk *disk;
    const char *dir;
    bool json;
    enum damage_severity severity;
    struct error worst;
    uint32_t n_lines;
    uint64_t snapshot_position; /* WAL position of the newest valid snapshot. */
    uint64_t wal_end_position;  /* WAL position of the end, or 0 if unknown. */
    uint64_t *segments;         /* Segment numbers in ascending order. */
    size_t n_segments;
    bool has_snapshot;
};

/* print_file_line() prints a line of the form "file: text", as it is or as JSON. */
static void print_file_line(struct file_check *verify, const char *line)
{
    const char *colon = strstr(line, ": ");

    progress_bar_clear(&verify->progress);
    verify->n_lines++;
    if (!verify->json) {
        puts(line);
        return;
    }
    struct loom_slice file = slice_of(line, colon != NULL ? (size_t)(colon - line) : 0);

    print_json(JSON_OF({"file", json_of_text(file)},
                       {"text", json_of_string(colon != NULL ? colon + 2 : line)}));
}

static void damaged(struct file_check *verify, enum damage_severity severity,
                    const struct error *error)
{
    if (severity <= verify->severity) return;
    verify->worst = *error;
    verify->severity = severity;
}

/* report_fault() prints a fault in a snapshot or in the directory, and records it for the final
 * error. */
static void report_fault(struct file_check *verify, const struct error *why)
{
    print_file_line(verify, why->text);
    damaged(verify, SEVERITY_SNAPSHOT, why);
}

static void on_line(void *arg, const char *line) { print_file_line(arg, line); }

static void on_bad_manifest(void *arg, const char *message)
{
    struct error error = {0};

    error_set(&error, LOOM_E_CORRUPT, "%s; recovery will use an older snapshot", message);
    print_file_line(arg, message);
    damaged(arg, SEVERITY_SNAPSHOT, &error);
}

static int verify_snapshot(struct file_check *verify, const struct snapshot_found *found,
                           struct error *error)
{
    char line[640];
    struct error why = {0};
    int rc = snapshot_verify(verify->disk, verify->dir, found, progress_bar_callback, verify, &why);

    if (rc != 0 && rc != LOOM_E_CORRUPT && rc != LOOM_E_IO)
        return error_set(error, rc, "%s", why.text);
    if (rc != 0) {
        error_wrap(&why, "%s", found->name);
        report_fault(verify, &why);
        return 0;
    }
    snprintf(line, sizeof line,
             "%s: %" PRIu32 " groups, %" PRIu64 " records, %s, taken %s, position %" PRIu64,
             found->name, found->cut.n_groups, found->totals.n_records,
             print_bytes(found->totals.disk_bytes).text, print_time(found->taken_ms).text,
             found->cut.position);
    if (!verify->has_snapshot) verify->snapshot_position = found->cut.position;
    verify->has_snapshot = true;
    print_file_line(verify, line);
    return 0;
}

static int verify_snapshots(struct file_check *verify, struct error *error)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    size_t n = 0;
    int rc = snapshot_list(verify->disk, verify->dir, found, &n, on_bad_manifest, verify, error);

    for (size_t i = 0; i < n; i++) {
        if (rc == 0) rc = verify_snapshot(verify, &found[i], error);
        snapshot_found_free(&found[i]);
    }
    return rc;
}

static int verify_wal(struct file_check *verify, struct error *error)
{
    struct error why = {0};
    int rc = wal_verify(verify->disk, verify->dir, verify->snapshot_position, on_line,
                        progress_bar_callback, verify, &verify->wal_end_position, &why);

    if (rc == LOOM_E_CORRUPT) {
        damaged(verify, verify->wal_end_position != 0 ? SEVERITY_SKIPPED : SEVERITY_WAL, &why);
        return 0;
    }
    return rc == 0 ? 0 : error_set(error, rc, "%s", why.text);
}

/* verify_begin() checks that the WAL begins at or before the position of the newest snapshot. */
static void verify_begin(struct file_check *verify)
{
    struct error why = {0};
    uint64_t first = 0;
    bool has_first =
        verify->n_segments > 0 &&
        scan_position(verify->disk, verify->dir, verify->segments[0], &first, NULL) == 0;

    if (!has_first || first <= verify->snapshot_position) return;
    error_set(&why, LOOM_E_CORRUPT,
              "%016" PRIx64
              ".dat: WAL segment or snapshot missing: the WAL begins at position %" PRIu64
              ", but recovery needs it from position %" PRIu64
              ". Put the missing file back, or restore a backup",
              verify->segments[0], first, verify->snapshot_position);
    report_fault(verify, &why);
}

/* verify_end() checks that the WAL reaches the position of the newest snapshot. */
static void verify_end(struct file_check *verify)
{
    struct error why = {0};

    if (verify->n_segments == 0 || verify->wal_end_position == 0 ||
        verify->wal_end_position >= verify->snapshot_position)
        return;
    recover_short(verify->dir, verify->segments[verify->n_segments - 1], verify->wal_end_position,
                  verify->snapshot_position, &why);
    report_fault(verify, &why);
}

/* verify_identity() checks that the body of the file `node` has the UUID of the WAL. */
static void verify_identity(struct file_check *verify, struct loom_slice body)
{
    struct segment first;
    struct error why;
    char uuid[ID_TEXT_BYTES];

    if (verify->n_segments == 0 ||
        segment_read_header(verify->disk, verify->dir, verify->segments[0], &first, &why) != 0)
        return;
    id_text(first.node_uuid, uuid);
    if (slice_take(&body, "uuid ") && slice_take(&body, uuid)) return;
    error_set(&why, LOOM_E_CORRUPT,
              "node: the file belongs to another data directory than the segment %016" PRIx64
              ".dat. Restore the file that has the line 'uuid %s'",
              verify->segments[0], uuid);
    report_fault(verify, &why);
}

/* verify_state_files() checks the small files. A directory with a WAL must have the file `node`. */
static void verify_state_files(struct file_check *verify)
{
    struct error why;

    for (enum state_file file = 0; file < STATE_FILE_COUNT; file++) {
        /* A running node or a power failure can leave it half written, which harms no data. */
        if (file == STATE_FILE_HISTORY) continue;
        struct text body;
        int rc = state_file_read(verify->disk, verify->dir, file, &body, &why);
        bool is_needed = file == STATE_FILE_NODE && verify->wal_end_position != 0;

        if (rc == 0 && file == STATE_FILE_NODE) verify_identity(verify, text_bytes(&body));
        text_free(&body);
        if (rc == 0 || (rc == STATE_FILE_MISSING && !is_needed)) continue;
        error_wrap(&why, "%s", state_file_name(file));
        report_fault(verify, &why);
    }
}

/* warn_if_used() warns and returns true if a node is using the directory, because concurrent writes
 * can look like damage. */
static bool warn_if_used(const char *dir)
{
    char path[SEGMENT_PATH_BYTES];
    int pid = 0, fd;

    if (snprintf(path, sizeof path, "%s/lock", dir) >= (int)sizeof path || access(path, F_OK) != 0)
        return false;
    fd = disk_lock(dir, &pid);
    if (fd >= 0) disk_unlock(fd);
    if (fd == -EWOULDBLOCK)
        fprintf(stderr,
                "warning: process %d is using this data directory, so concurrent writes may be "
                "reported as damage\n",
                pid);
    return fd == -EWOULDBLOCK;
}

static int report_result(struct file_check *verify, struct error *error)
{
    if (verify->severity != SEVERITY_NONE)
        return error_set(error, LOOM_E_CORRUPT, "verification failed: %s", verify->worst.text);
    if (verify->n_lines == 0)
        return error_set(error, LOOM_E_INVALID,
                         "no WAL segments or snapshots found in %.300s. Check that it is a node's "
                         "persistence.dir",
                         verify->dir);
    if (!verify->json) printf("%s: no damage found\n", verify->dir);
    return 0;
}

/* verify_backup() runs the same checks as a restore, but writes nothing. */
static int verify_backup(struct file_check *verify, struct error *error)
{
    char line[640];
    struct snapshot_found found;
    int fd = open(verify->dir, O_RDONLY | O_CLOEXEC), rc;

    if (fd < 0)
        return error_set(error, LOOM_E_IO, "cannot read %.300s: %s", verify->dir, strerror(errno));
    rc = backup_check(fd, verify->dir, &found, error);
    close(fd);
    if (rc != 0) return rc;
    snprintf(line, sizeof line,
             "%.300s: a backup of %" PRIu64 " records in %" PRIu32 " groups, %s, taken at %s",
             verify->dir, found.totals.n_records, found.cut.n_groups,
             print_bytes(found.totals.disk_bytes).text, print_time(found.taken_ms).text);
    snapshot_found_free(&found);
    print_file_line(verify, line);
    return report_result(verify, error);
}

int wal_run_verify(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct file_check verify = {
        .disk = disk_real(), .dir = wal_dir_of_args(args), .json = args->json};
    struct stat about;
    bool used;
    int rc = 0;

    (void)link;
    if (stat(verify.dir, &about) != 0)
        return error_set(error, LOOM_E_IO, "cannot open %.300s: no such file or directory",
                         verify.dir);
    if (S_ISREG(about.st_mode)) return verify_backup(&verify, error);
    rc = format_check_directory(verify.disk, verify.dir, error);
    if (rc != 0) return rc;
    used = warn_if_used(verify.dir);
    /* Snapshots come first, because damage in the WAL before a valid snapshot is harmless. */
    progress_bar_begin(&verify.progress, "verifying snapshots");
    rc = verify_snapshots(&verify, error);
    progress_bar_clear(&verify.progress);
    if (rc == 0)
        rc = segment_list(verify.disk, verify.dir, &verify.segments, &verify.n_segments, error);
    if (rc == 0) verify_begin(&verify);
    progress_bar_begin(&verify.progress, "verifying the WAL");
    if (rc == 0) rc = verify_wal(&verify, error);
    progress_bar_clear(&verify.progress);
    if (used)
        verify.wal_end_position = 0; /* The end moves while the node runs, so it is not checked. */
    if (rc == 0) verify_end(&verify);
    if (rc == 0) verify_state_files(&verify);
    mem_free(MEM_LOG, verify.segments);
    return rc != 0 ? rc : report_result(&verify, error);
}
