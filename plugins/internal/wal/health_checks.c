/* This file has the health checks of the disk, the data directory and snapshots. A full or stalled
 * disk and a lost WAL change the status of the health probes, so statistics.c reports them. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "plugins/internal/common/file_stamp.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/state/node.h"
#include "plugins/internal/wal/wal_plugin.h"

#define SYNC_SLOW_NS 100000000ull
#define SNAPSHOT_STALL_MS 10000u
/* Progress is known only in percent, and a snapshot writes at least this fast. */
#define SNAPSHOT_BYTES_PER_MS 5000u
#define SCRUB_STEP_BYTES (2u << 20)
#define SCRUB_REQUESTED_STEP_BYTES (32u << 20)
#define SCRUB_EVERY_MS 3600000u
#define FILES_MAX 4096u /* The permissions of further files are not checked. */
#define SPARE_INODES 8u /* A segment and the small files need these, besides a snapshot. */

static void check_sync_time(struct diagnosis *d)
{
    const struct wal_node *wal_node = d->server->wal_node;
    const struct wal_stats *wal = wal_node != NULL ? wal_node_log_stats(wal_node) : NULL;
    struct histogram ns = {0};

    if (wal == NULL) return;
    histogram_merge(&ns, &wal->sync_ns);
    uint64_t n = histogram_up_to(&ns, UINT64_MAX), n_fast = histogram_up_to(&ns, SYNC_SLOW_NS);
    struct trend all = d->trend(d, n, "all");
    struct trend slow = d->trend(d, n - n_fast, "slow");

    if (slow.n_seconds >= 3 && slow.growth * 20 >= all.growth)
        d->report(d, FINDING_WARN, NULL,
                  "disk slow: %" PRIu64 " of the %" PRIu64
                  " syncs of the WAL in the last %u s took over %llu ms. Check the disk of "
                  "persistence.dir and its other users",
                  slow.growth, all.growth, TREND_SECONDS, SYNC_SLOW_NS / 1000000);
}

static void check_snapshots(struct diagnosis *d)
{
    struct wal_node_status s;

    if (d->server->wal_node == NULL) return;
    wal_node_status(d->server->wal_node, &s);
    if (s.snapshot_failures > 0 && !s.snapshot_last_ok)
        d->report(d, FINDING_BAD, NULL,
                  "snapshot failed: the WAL grows until a snapshot succeeds. See the log for the "
                  "cause, and then run BGREWRITEAOF");
    if (!s.snapshot_running || s.snapshot_awaits_dump) return;
    uint64_t progress = (s.snapshots + s.snapshot_failures) * 100 + s.snapshot_percent;
    uint64_t bytes = store_used_bytes(d->server->store);
    uint64_t ms = d->trend(d, progress, "percent").unchanged_ms;

    if (s.snapshot_last_bytes > bytes) bytes = s.snapshot_last_bytes;
    if (ms >= SNAPSHOT_STALL_MS + bytes / 100 / SNAPSHOT_BYTES_PER_MS)
        d->report(d, FINDING_BAD, NULL,
                  "snapshot stalled: it has stood at %u %% for %" PRIu64
                  " s. Check the disk of persistence.dir, and the log",
                  s.snapshot_percent, ms / 1000);
}

/* ---- the files that a restart needs ---------------------------------------------------------- */

/* checked_node() returns NULL without a WAL, and while a fault of the disk is reported anyway. */
static struct wal_node *checked_node(const struct diagnosis *d)
{
    struct wal_node *w = d->server->wal_node;

    return w != NULL && wal_node_disk_fault(w) == DISK_FAULT_NONE ? w : NULL;
}

/* These are the state files whose damage stops a start. */
static void check_state_files(struct diagnosis *d, const struct wal_node *w)
{
    static const enum state_file files[] = {STATE_FILE_NODE, STATE_FILE_CLUSTER, STATE_FILE_CLOCK,
                                            STATE_FILE_DIVERGENCE};
    uint32_t *seen = &wal_plugin_of(d->server)->seen_state_files;
    struct error error;

    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        int rc = state_file_read(w->disk, w->dir, files[i], NULL, &error);
        bool is_needed = files[i] == STATE_FILE_NODE ||
                         (files[i] != STATE_FILE_DIVERGENCE && (*seen & 1u << files[i]));

        if (rc == 0) *seen |= 1u << files[i];
        if (rc == STATE_FILE_MISSING ? is_needed : rc == LOOM_E_CORRUPT || rc == LOOM_E_UNSUPPORTED)
            d->report(d, FINDING_BAD, NULL,
                      "restart would fail: %s. Until the node stops, loomctl export FILE "
                      "can save its keys",
                      error.text);
    }
}

/* read_manifest() returns false if the directory cannot be read now. */
static bool read_manifest(const struct wal_node *w, struct checked_snapshot *c, uint64_t sequence)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    size_t n = 0;

    if (snapshot_list(w->disk, w->dir, found, &n, NULL, NULL, NULL) != 0) return false;
    snapshot_found_free(&c->found);
    *c = (struct checked_snapshot){.sequence = sequence};
    for (size_t i = 0; i < n; i++)
        if (found[i].cut.position == LOAD_RELAXED(w->recovery_from) && c->found.memory == NULL)
            c->found = found[i];
        else snapshot_found_free(&found[i]);
    return true;
}

/* stamp_snapshot() returns a hash of the attributes of all files, or 0 if one is incomplete. */
static uint64_t stamp_snapshot(const char *dir, const struct snapshot_found *found)
{
    char path[PATH_MAX], name[SNAPSHOT_FILE_NAME_BYTES];
    struct stat st;

    snprintf(path, sizeof path, "%s/%s", dir, found->name);
    if (stat(path, &st) != 0) return 0;
    uint64_t stamp = file_content_stamp(&st);

    for (uint16_t group = 0; group < WAL_GROUPS_MAX; group++) {
        const struct snapshot_file *file = snapshot_manifest_file(found, group);

        if (file == NULL) continue;
        snapshot_file_name(file, name);
        snprintf(path, sizeof path, "%s/%s", dir, name);
        if (stat(path, &st) != 0 || (uint64_t)st.st_size != file->file_bytes) return 0;
        stamp += file_content_stamp(&st);
    }
    return stamp;
}

/* A snapshot's files never change, so their attributes show damage without a read of the data. */
static void check_newest_snapshot(struct diagnosis *d, struct wal_node *w)
{
    struct checked_snapshot *c = &wal_plugin_of(d->server)->checked_snapshot;
    uint64_t sequence = LOAD_RELAXED(w->sequence), position = LOAD_RELAXED(w->recovery_from);

    if (position == 0) return;
    bool is_known =
        c->found.memory != NULL && c->sequence == sequence && c->found.cut.position == position;

    if (!is_known && !read_manifest(w, c, sequence)) return;
    uint64_t stamp = c->found.memory != NULL ? stamp_snapshot(w->dir, &c->found) : 0;

    if (c->stamp == 0) c->stamp = stamp;
    if (stamp != 0 && stamp == c->stamp) return;
    if (sequence != LOAD_RELAXED(w->sequence) || position != LOAD_RELAXED(w->recovery_from)) return;
    d->report(d, stamp == 0 ? FINDING_BAD : FINDING_WARN, NULL,
              "restart may lose data: a file of the newest snapshot in %s %s. Run BGREWRITEAOF to "
              "write a new snapshot",
              w->dir, stamp == 0 ? "is missing or damaged" : "was changed by another program");
}

static int scrub_step(struct scrub_round *round, const struct wal_node *w, struct error *error)
{
    uint64_t from = round->position = MAX(round->position, LOAD_RELAXED(w->recovery_from));
    uint64_t until = MIN(
        round->end, from + (round->is_requested ? SCRUB_REQUESTED_STEP_BYTES : SCRUB_STEP_BYTES));
    int rc = wal_scrub(w->log, &round->position, until, error);

    if (rc == 0 && round->position < until) round->end = 0; /* The rest is not written yet. */
    round->has_failed = rc != 0 && round->position >= LOAD_RELAXED(w->recovery_from);
    round->is_requested &= !round->has_failed && round->position < round->end;
    return rc;
}

/* A round reads the part of the WAL that recovery would read: at full speed for LOOM.DOCTOR, and
 * otherwise slowly, once an hour. It stays at a bad frame until that is repaired, or a snapshot has
 * made it obsolete. A request during a requested round gets the next round, because damage may lie
 * behind the present position, and a round that began again at each request might never end. */
static void scrub_wal(struct diagnosis *d, const struct wal_node *w)
{
    struct scrub_round *round = &wal_plugin_of(d->server)->scrub;
    uint64_t now_ms = clock_boot_ms();
    struct error error;
    int rc = round->has_failed ? scrub_step(round, w, &error) : 0;

    round->is_wanted |= d->is_requested;
    if (!round->has_failed) {
        if (round->is_wanted ? !round->is_requested
                             : round->position >= round->end && now_ms >= round->next_ms)
            *round = (struct scrub_round){.end = wal_position(w->log),
                                          .next_ms = now_ms + SCRUB_EVERY_MS,
                                          .is_requested = round->is_wanted};
        rc = scrub_step(round, w, &error);
    }
    d->is_unfinished |= !round->has_failed && (round->is_requested || round->is_wanted);
    if (round->has_failed && (rc == LOOM_E_CORRUPT || rc == LOOM_E_IO))
        d->report(d, FINDING_BAD, NULL,
                  "restart would fail: %s. Run BGREWRITEAOF before the node stops, and check the "
                  "disk of persistence.dir",
                  error.text);
    else if (round->has_failed)
        d->report(d, FINDING_WARN, NULL, "WAL not checked: %s. The check continues by itself",
                  error.text);
}

struct permission_check {
    const char *dir;
    char path[PATH_MAX]; /* The path that was tried last. */
    int cause;           /* Its errno, or 0. */
    size_t n_files;
};

static int try_file(void *arg, const char *name)
{
    struct permission_check *c = arg;
    const char *ending = strrchr(name, '.');
    bool is_written = strcmp(name, "lock") == 0 || (ending != NULL && strcmp(ending, ".dat") == 0);

    if (!is_written && strcmp(name, "node") != 0 && strcmp(name, "cluster") != 0 &&
        strncmp(name, "snapshot-", strlen("snapshot-")) != 0)
        return 0;
    snprintf(c->path, sizeof c->path, "%s/%s", c->dir, name);
    if (faccessat(AT_FDCWD, c->path, R_OK | (is_written ? W_OK : 0), AT_EACCESS) != 0 &&
        errno != ENOENT)
        c->cause = errno;
    return c->cause != 0 || ++c->n_files == FILES_MAX;
}

/* The node keeps its files open, so it does not notice a chown or a chmod. */
static bool check_permissions(struct diagnosis *d, const struct wal_node *w)
{
    struct permission_check c = {.dir = w->dir};

    snprintf(c.path, sizeof c.path, "%s", w->dir);
    if (faccessat(AT_FDCWD, c.path, R_OK | W_OK | X_OK, AT_EACCESS) != 0) c.cause = errno;
    else w->disk->ops->list(w->disk, w->dir, try_file, &c);
    if (c.cause != 0)
        d->report(d, FINDING_BAD, NULL,
                  "restart would fail: cannot use %s (persistence.dir): %s. Restore its owner, its "
                  "mode or its mount",
                  c.path, strerror(c.cause));
    return c.cause == 0;
}

static void check_data_files(struct diagnosis *d)
{
    struct wal_node *w = checked_node(d);

    if (w == NULL || !check_permissions(d, w)) return;
    check_state_files(d, w);
    check_newest_snapshot(d, w);
    scrub_wal(d, w);
}

/* The WAL shrinks only after another snapshot has fit beside it, or in place of its old
 * segments. */
static void check_disk_space(struct diagnosis *d)
{
    const struct wal_node *w = checked_node(d);
    struct wal_node_status s;
    struct statvfs volume;

    if (w == NULL || statvfs(w->dir, &volume) != 0) return;
    wal_node_status(w, &s);
    if (s.snapshot_running) return; /* Its unfinished files would count twice. */
    uint64_t free_bytes = (uint64_t)volume.f_bavail * volume.f_frsize;
    uint64_t obsolete_bytes = wal_released(w->log) - MIN(wal_oldest(w->log), wal_released(w->log));
    uint64_t snapshot_bytes = s.snapshot_last_bytes > 0
                                  ? s.snapshot_last_bytes
                                  : MIN(wal_position(w->log), store_used_bytes(w->store));
    uint64_t needed_bytes = w->settings.reserve_bytes + w->settings.segment_bytes + snapshot_bytes;

    if (free_bytes + obsolete_bytes < needed_bytes)
        d->report(d, FINDING_WARN, NULL,
                  "disk nearly full: persistence.dir has %" PRIu64 " MiB free, but its reserve, "
                  "the next segment and the next snapshot need about %" PRIu64
                  " MiB. Free some space, or enlarge the volume",
                  free_bytes >> 20, (needed_bytes >> 20) + 1);
    else if (volume.f_files > 0 && volume.f_favail < SPARE_INODES + s.n_groups)
        d->report(d, FINDING_WARN, NULL,
                  "disk nearly full: persistence.dir has only %" PRIu64
                  " free inodes. Delete other files on its volume",
                  (uint64_t)volume.f_favail);
}

const struct doctor_check wal_checks[] = {
    {"data_files", .run = check_data_files, .uses_disk = true},
    {"disk_nearly_full", .run = check_disk_space, .uses_disk = true},
    {"disk_slow", .run = check_sync_time},
    {"snapshot_failing", .run = check_snapshots},
    {0},
};
