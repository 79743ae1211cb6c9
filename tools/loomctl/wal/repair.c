/* This file implements `loomctl wal repair`, which truncates the WAL after it shows the data that
 * will be lost.
 *
 * The removed data is kept in quarantine/. A node cannot start from a WAL that ends before the
 * newest snapshot. If the truncation point is that early, the result depends on the frame there:
 *
 * - If it is damaged, the operator wants to keep as much as possible. The whole WAL is moved away,
 *   and the node starts from the snapshot.
 * - If it is intact, the operator wants to undo it. The snapshots that contain it are moved away,
 *   and the node starts from an older one, or from the beginning of the WAL. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/segment.h"
#include "plugins/internal/wal/files/snapshot.h"
#include "plugins/internal/wal/recovery/unusable_snapshots.h"
#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cli/progress_bar.h"
#include "tools/loomctl/wal/scan.h"
#include "tools/loomctl/wal/wal_commands.h"

#define REACHED 1 /* This result ends a scan without an error. */

struct repair {
    struct progress_bar progress; /* progress_bar_callback() needs this to be the first member. */
    struct disk *disk;
    const char *dir;
    const struct ctl_args *args;
    uint64_t segment, offset; /* The first byte to discard. */
    uint64_t position;        /* The WAL position of that byte. */
    bool names_segment;       /* True if the given offset was in the segment's header. */
    bool is_intact;           /* True if a valid frame begins at that byte. */
    /* The lowest index of a discarded entry in each group, or 0. */
    uint64_t first_index[WAL_GROUPS_MAX];
    uint32_t n_later; /* Number of snapshots that contain a discarded frame, if is_intact. */
    /* Position and number of the snapshot from which the node will start, or 0. */
    uint64_t snapshot_position, snapshot_sequence;
    bool has_snapshot, whole; /* whole is true if all segments will be moved away. */
    /* These members describe the readable data after the snapshot that will be lost. */
    uint64_t n_frames, bytes, first_ms, last_ms;
    uint32_t n_faults;
};

/* ---- analysis -------------------------------------------------------------------------------- */

static void ignore_bad(void *arg, const char *message)
{
    (void)arg;
    fprintf(stderr, "%s\n", message);
}

/* is_later() returns true if a snapshot contains a discarded frame. The position alone does not
 * show that, because a member's snapshot has the oldest position that any of its groups needs. */
static bool is_later(const struct repair *repair, const struct snapshot_cut *cut)
{
    for (const struct snapshot_group *g = cut->groups; g < cut->groups + cut->n_groups; g++) {
        uint64_t first = g->group < WAL_GROUPS_MAX ? repair->first_index[g->group] : 0;

        if (first != 0 && first <= g->index) return true;
    }
    return cut->position > repair->position;
}

/* find_snapshot() finds the snapshot that recovery would load. Once the truncation point is known
 * to be intact, it skips the later snapshots. */
static int find_snapshot(struct repair *repair, struct error *error)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    size_t n = 0;
    int rc = snapshot_list(repair->disk, repair->dir, found, &n, ignore_bad, NULL, error);

    repair->has_snapshot = false;
    repair->snapshot_position = repair->snapshot_sequence = 0;
    for (size_t i = 0; i < n; i++) {
        struct error why = {0};
        if (repair->is_intact && !repair->has_snapshot && is_later(repair, &found[i].cut)) {
            repair->n_later++;
        } else if (rc == 0 && !repair->has_snapshot &&
                   snapshot_verify(repair->disk, repair->dir, &found[i], NULL, NULL, &why) == 0) {
            repair->has_snapshot = true;
            repair->snapshot_position = found[i].cut.position;
            repair->snapshot_sequence = found[i].cut.sequence;
        }
        snapshot_found_free(&found[i]);
    }
    return rc;
}

static int find_position(struct repair *repair, struct error *error)
{
    uint64_t first = 0;
    int rc = scan_position(repair->disk, repair->dir, repair->segment, &first, error);

    /* The segment's header is damaged, so none of the segment can be kept. */
    if (rc == LOOM_E_CORRUPT) {
        repair->position = 0;
        repair->whole = repair->has_snapshot;
        return 0;
    }
    if (rc != 0) return rc;
    repair->names_segment = repair->offset < SEGMENT_HEADER_BYTES;
    if (repair->names_segment) repair->offset = SEGMENT_HEADER_BYTES;
    repair->position = first + (repair->offset - SEGMENT_HEADER_BYTES);
    repair->whole = repair->has_snapshot && repair->position < repair->snapshot_position;
    return 0;
}

static int count(void *arg, const struct scan_frame *frame, struct error *error)
{
    struct repair *repair = arg;

    (void)error;
    if (frame->segment == repair->segment && frame->offset == repair->offset)
        repair->is_intact = !repair->names_segment;
    if (frame->frame.kind == WAL_ENTRY && frame->frame.group < WAL_GROUPS_MAX) {
        uint64_t *first = &repair->first_index[frame->frame.group];

        if (*first == 0 || frame->frame.index < *first) *first = frame->frame.index;
    }
    if (!repair->is_intact && frame->position < repair->snapshot_position) return 0;
    repair->n_frames++;
    repair->bytes += frame->bytes;
    if (frame->timestamp_ms == 0) return 0;
    if (repair->first_ms == 0 || frame->timestamp_ms < repair->first_ms)
        repair->first_ms = frame->timestamp_ms;
    if (frame->timestamp_ms > repair->last_ms) repair->last_ms = frame->timestamp_ms;
    return 0;
}

static void count_fault(void *arg, uint64_t segment, uint64_t offset, const char *fault)
{
    struct repair *repair = arg;

    (void)segment, (void)offset;
    if (fault != NULL) repair->n_faults++;
}

static int count_loss(struct repair *repair, struct error *error)
{
    const struct scan_visitor visitor = {
        .each = count, .end = count_fault, .progress = progress_bar_callback, .arg = repair};
    int rc;

    progress_bar_begin(&repair->progress, "scanning the data to discard");
    rc = scan_wal(repair->disk, repair->dir, repair->segment, repair->offset, &visitor, error);
    progress_bar_clear(&repair->progress);
    return rc;
}

/* The part of the WAL that recovery needs, and that follow() has not found yet. */
struct needed {
    uint64_t from, to;
};

static int follow(void *arg, const struct scan_frame *frame, struct error *error)
{
    struct needed *needed = arg;

    (void)error;
    if (frame->position == needed->from) needed->from += frame->bytes;
    return needed->from >= needed->to ? REACHED : 0;
}

/* go_back() chooses a snapshot from before the intact frame, and checks that the WAL is complete
 * from that snapshot to the frame. */
static int go_back(struct repair *repair, struct error *error)
{
    int rc = find_snapshot(repair, error);

    repair->whole = false;
    if (rc != 0 || repair->n_later == 0) return rc;
    struct needed needed = {repair->snapshot_position, repair->position};
    const struct scan_visitor visitor = {.each = follow, .arg = &needed, .from = needed.from};

    rc = scan_wal(repair->disk, repair->dir, 0, 0, &visitor, error);
    if (rc != 0) return rc == REACHED ? 0 : rc;
    return error_set(error, LOOM_E_STATE,
                     "cannot undo the writes from %" PRIx64 ":%" PRIu64
                     " on: a snapshot already contains them, and the files from before it are "
                     "deleted or damaged. Nothing was changed. Restore a backup",
                     repair->segment, repair->offset);
}

/* ---- confirmation ---------------------------------------------------------------------------- */

static int confirm_repair(const struct repair *repair, struct error *error)
{
    struct confirmation confirmation = {.needs_yes = true};
    struct text *effects = &confirmation.effects;

    if (repair->whole)
        text_add(
            effects,
            "%s: snapshot %" PRIu64 " covers the WAL up to position %" PRIu64
            ", past the truncation point.\nThe whole WAL will be moved away, and the node will "
            "start from the snapshot.\n",
            repair->dir, repair->snapshot_sequence, repair->snapshot_position);
    else
        text_add(effects,
                 "%s: the WAL will be truncated at %016" PRIx64 ".dat, offset %" PRIu64 ".\n",
                 repair->dir, repair->segment, repair->offset);
    if (repair->n_later > 0)
        text_add(effects, "Later snapshots that will be moved away: %" PRIu32 "\n",
                 repair->n_later);
    text_add(effects, "Data that will be lost: %" PRIu64 " readable frames, %s", repair->n_frames,
             print_bytes(repair->bytes).text);
    if (repair->last_ms != 0)
        text_add(effects, ", written from %s to %s", print_time(repair->first_ms).text,
                 print_time(repair->last_ms).text);
    text_add(effects, "%s\nThe removed data is kept in %s/" SEGMENT_QUARANTINE "\n",
             repair->n_faults > 0 ? ", and some unreadable data" : "", repair->dir);
    /* The output of a script also records the loss. */
    if (!confirm_is_wanted(repair->args) && !repair->args->json && !effects->failed) {
        fwrite(effects->at, 1, effects->used, stdout);
        fflush(stdout);
    }
    return confirm_effects(&confirmation, repair->args, error);
}

/* ---- truncation ------------------------------------------------------------------------------ */

/* quarantine_all() moves the newest segment first, so that an interruption leaves no gap in the
 * segment numbers. */
static int quarantine_all(struct repair *repair, struct error *error)
{
    uint64_t *numbers = NULL;
    size_t n = 0;
    int rc = segment_list(repair->disk, repair->dir, &numbers, &n, error);

    while (rc == 0 && n-- > 0)
        rc = segment_quarantine(repair->disk, repair->dir, numbers[n], error);
    mem_free(MEM_LOG, numbers);
    if (rc != 0) return rc;
    rc = repair->disk->ops->sync_dir(repair->disk, repair->dir);
    return rc == 0
               ? 0
               : error_set(error, LOOM_E_IO, "cannot sync %.300s: %s", repair->dir, strerror(-rc));
}

/* quarantine_later() must run before the truncation, so that the node can start after an
 * interruption. */
static int quarantine_later(const struct repair *repair, struct error *error)
{
    uint64_t newest = 0;
    uint32_t n_files;

    return unusable_snapshots_quarantine(repair->disk, repair->dir, repair->snapshot_sequence,
                                         &n_files, &newest, error);
}

static void report_repair(const struct repair *repair)
{
    if (!repair->args->json) {
        printf("Repair complete. Start the node and check its data before you "
               "delete " SEGMENT_QUARANTINE "/\n");
        return;
    }
    print_json(JSON_OF(
        {"segment", json_sprintf("%" PRIx64, repair->segment)},
        {"offset", json_of_u64(repair->offset)}, {"position", json_of_u64(repair->position)},
        {"whole_log", json_boolean(repair->whole)}, {"lost_frames", json_of_u64(repair->n_frames)},
        {"lost_bytes", json_of_u64(repair->bytes)}, {"lost_from_ms", json_of_u64(repair->first_ms)},
        {"lost_to_ms", json_of_u64(repair->last_ms)}));
}

static int do_repair(struct repair *repair, struct error *error)
{
    int rc = find_snapshot(repair, error);

    if (rc == 0) rc = find_position(repair, error);
    if (rc == 0) rc = count_loss(repair, error);
    if (rc == 0 && repair->is_intact) rc = go_back(repair, error);
    if (rc == 0) rc = confirm_repair(repair, error);
    if (rc == 0 && repair->n_later > 0) rc = quarantine_later(repair, error);
    if (rc != 0) return rc;
    rc = repair->whole
             ? quarantine_all(repair, error)
             : wal_truncate(repair->disk, repair->dir, repair->segment, repair->offset, error);
    if (rc == 0) report_repair(repair);
    return rc;
}

int wal_run_repair(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct repair repair = {.disk = disk_real(), .dir = args->words[0], .args = args};
    int lock, rc;

    (void)link;
    if (args->truncate_at == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "missing option: wal repair needs --truncate-at SEGMENT:OFFSET. Run "
                         "loomctl wal verify to find the damage");
    rc = wal_parse_position(args->truncate_at, &repair.segment, &repair.offset, error);
    if (rc == 0) rc = format_check_directory(repair.disk, repair.dir, error);
    if (rc != 0) return rc;
    lock = wal_lock_dir(repair.dir, error);
    if (lock < 0) return lock;
    rc = do_repair(&repair, error);
    disk_unlock(lock);
    return rc;
}
