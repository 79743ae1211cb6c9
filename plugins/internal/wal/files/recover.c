/* This file classifies the end of a WAL segment and repairs the WAL after a crash. See
 * recover.h. */
#include "plugins/internal/wal/files/recover.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"

int recover_corrupt_segment(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                            struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT,
                     "corrupt WAL segment %.150s/%016" PRIx64 ".dat: offset %" PRIu64
                     ": %s. Restore a backup, or see `loomctl wal verify`; `loomctl wal repair "
                     "%.150s --truncate-at %" PRIx64 ":%" PRIu64 "` discards all later writes",
                     dir, number, offset, fault, dir, number, offset);
}

int recover_short(const char *dir, uint64_t number, uint64_t end, uint64_t from,
                  struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT,
                     "incomplete WAL in %.150s: it ends at position %" PRIu64
                     ", before the snapshot at %" PRIu64
                     ", so the newest segment is missing. Restore it or a backup; `loomctl wal "
                     "repair %.150s --truncate-at %" PRIx64 ":0` keeps only the snapshot",
                     dir, end, from, dir, number);
}

int recover_covered(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                    struct error *error)
{
    return error_set(
        error, LOOM_E_CORRUPT,
        "corrupt WAL segment %.150s/%016" PRIx64 ".dat: offset %" PRIu64
        ": %s. The newest valid snapshot covers this range, so the node can start and no data is "
        "lost. Run BGREWRITEAOF after the start, because an older snapshot would need this range",
        dir, number, offset, fault);
}

int recover_step_over(struct reader *reader, uint64_t from, uint64_t *offset, bool *ret,
                      struct error *error)
{
    struct atomic_batch batch;
    uint64_t wanted;
    int rc;

    *ret = false;
    if (segment_position(&reader->segment, *offset) >= from) return 0;
    wanted = segment_offset(&reader->segment, from);
    rc = reader_batch(reader, wanted, &batch, error);
    if (rc != 0 || (batch.bytes == 0 && !batch.mark)) return rc;
    *offset = wanted;
    *ret = true;
    return 0;
}

int recover_damaged(const struct reader *reader, uint64_t offset, const char *fault,
                    struct error *error)
{
    return recover_corrupt_segment(reader->dir, reader->segment.number, offset, fault, error);
}

/* synced_later() raises *synced to the highest position that the header or any frame of the later
 * segment number records as synced. */
static int synced_later(struct reader *reader, uint64_t number, uint64_t *synced,
                        struct error *error)
{
    struct reader later;
    struct segment_tail tail = {0};
    int rc = reader_open(&later, reader->disk, reader->dir, number, DISK_READ, error);

    if (rc != 0) return rc;
    rc = reader_scan_tail(&later, SEGMENT_HEADER_BYTES, &tail, error);
    if (later.segment.synced > *synced) *synced = later.segment.synced;
    if (tail.synced > *synced) *synced = tail.synced;
    reader_close(&later);
    return rc;
}

/* classify_hole() determines why the bytes at offset are missing or invalid. */
static int classify_hole(struct reader *reader, uint64_t offset, const struct atomic_batch *batch,
                         const uint64_t *numbers, size_t n, struct recover_result *ret,
                         struct error *error)
{
    uint64_t end = segment_position(&reader->segment, offset), synced;
    bool unwritten = false;
    struct segment_tail tail;
    int rc = reader_scan_tail(reader, offset, &tail, error);

    if (rc != 0) return rc;
    ret->used_end = tail.used_end;
    synced = tail.synced;
    for (size_t i = 0; i < n && rc == 0; i++) rc = synced_later(reader, numbers[i], &synced, error);
    if (rc != 0) return rc;
    ret->orphans = n > 0;
    if (synced <= end) {
        /* No frame records anything after end as synced, so that data was never acknowledged as
         * durable. */
        ret->end = n > 0 || (tail.used_end > offset && !batch->mark) || tail.n_frames > 1
                       ? END_TORN
                       : END_OPEN;
        ret->closed = ret->end == END_OPEN && batch->mark;
        return 0;
    }
    /* A copied segment may have been sealed during the copy. Its successor was then created too
     * late to be copied. */
    bool may_be_last = !tail.closed && (!tail.sealed || n == 0);

    if (reader->segment.copied && may_be_last)
        rc = reader_unwritten(reader, batch->end_offset, &unwritten, error);
    if (rc != 0) return rc;
    ret->end = unwritten ? END_COPIED : END_DAMAGED;
    return 0;
}

int recover_classify_end(struct reader *reader, uint64_t offset, const struct atomic_batch *batch,
                         const uint64_t *numbers, size_t n, struct recover_result *ret,
                         struct error *error)
{
    uint64_t end = segment_position(&reader->segment, offset);
    bool seal = batch->mark && batch->head.kind == FRAME_SEAL;
    struct segment next;
    int rc;

    *ret = (struct recover_result){.end = END_SEALED,
                                   .offset = offset,
                                   .used_end = offset,
                                   .bad_offset = batch->end_offset,
                                   .fault = batch->fault};
    if (n == 0) return seal ? 0 : classify_hole(reader, offset, batch, numbers, n, ret, error);
    rc = segment_read_header(reader->disk, reader->dir, numbers[0], &next, error);
    if (rc != 0) return rc;
    if (numbers[0] != reader->segment.number + 1) ret->fault = "the next segment is missing";
    else if (next.first == end) return 0;
    else if (seal || next.first < end)
        ret->fault = "the next segment does not begin where this segment ends";
    else return classify_hole(reader, offset, batch, numbers, n, ret, error);
    ret->end = END_DAMAGED;
    ret->bad_offset = offset;
    return 0;
}

/* ---- repair ---------------------------------------------------------------------------------- */

static int quarantine_orphans(const struct wal_settings *settings,
                              const struct recovered *recovered, struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    int rc = 0;

    /* Move the newest segment first, so that a crash cannot leave a gap in the segment numbers. */
    for (size_t i = recovered->n_orphans; i-- > 0 && rc == 0;)
        rc = segment_quarantine(settings->disk, settings->dir, recovered->orphans[i], error);
    if (rc != 0) return rc;
    rc = segment_path(path, settings->dir, 0, SEGMENT_QUARANTINE, error);
    if (rc != 0) return rc;
    if ((rc = settings->disk->ops->sync_dir(settings->disk, path)) != 0 ||
        (rc = settings->disk->ops->sync_dir(settings->disk, settings->dir)) != 0)
        return error_set(error, LOOM_E_IO, "cannot sync data directory %s: %s", settings->dir,
                         strerror(-rc));
    return 0;
}

static int repair_last_segment(const struct wal_settings *settings, struct recovered *recovered,
                               struct error *error)
{
    const struct recover_result *last = &recovered->last;
    struct segment *segment = &recovered->segments[recovered->n - 1], again;
    struct disk *disk = settings->disk;
    /* Keep an existing close mark, because wal_close() writes no new mark if nothing was
     * appended. */
    uint64_t from = last->offset + (last->closed ? FRAME_HEAD_BYTES : 0);
    int fd, rc = segment_open(disk, settings->dir, segment->number, DISK_WRITE, &again, &fd, error);

    if (rc != 0) return rc;
    if (last->end == END_COPIED)
        rc = segment_quarantine_copy(disk, settings->dir, segment->number, fd, last->used_end,
                                     error);
    if (rc != 0) goto out;
    rc = last->used_end > from ? disk_fill(disk, fd, from, last->used_end)
                               : disk->ops->sync(disk, fd);
    if (rc != 0) rc = segment_io_error(error, settings->dir, segment->number, "write and sync", rc);
out:
    disk->ops->close(disk, fd);
    return rc;
}

/* sync_full_segments() syncs all segments but the last, and the directory. After a process crash
 * they may exist only in the page cache, but new frames will record them as synced. */
static int sync_full_segments(const struct wal_settings *settings,
                              const struct recovered *recovered, struct error *error)
{
    struct disk *disk = settings->disk;
    int rc;

    for (size_t i = 0; i + 1 < recovered->n; i++) {
        struct segment segment;
        int fd;

        rc = segment_open(disk, settings->dir, recovered->segments[i].number, DISK_READ, &segment,
                          &fd, error);
        if (rc != 0) return rc;
        rc = disk->ops->sync(disk, fd);
        disk->ops->close(disk, fd);
        if (rc != 0) return segment_io_error(error, settings->dir, segment.number, "sync", rc);
    }
    rc = disk->ops->sync_dir(disk, settings->dir);
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot sync data directory %s: %s", settings->dir,
                     strerror(-rc));
}

int recover_repair(const struct wal_settings *settings, struct recovered *recovered,
                   struct wal_report *report, struct error *error)
{
    const struct recover_result *last = &recovered->last;
    char name[SEGMENT_NAME_BYTES];
    int rc = 0;

    if (recovered->n == 0) return 0;
    segment_name(name, recovered->segments[recovered->n - 1].number);
    if (last->end == END_TORN) report->torn_bytes = last->used_end - last->offset;
    if (recovered->n_orphans > 0) rc = quarantine_orphans(settings, recovered, error);
    if (rc == 0) rc = sync_full_segments(settings, recovered, error);
    if (rc == 0) rc = repair_last_segment(settings, recovered, error);
    if (rc != 0) return rc;
    report->n_quarantined = (uint32_t)recovered->n_orphans + (last->end == END_COPIED);
    if (last->end == END_COPIED || recovered->n_orphans > 0)
        snprintf(report->note, sizeof report->note,
                 "WAL truncated at %s: offset %" PRIu64
                 ": %s. The later data (%u files) was moved to " SEGMENT_QUARANTINE "/",
                 name, last->offset,
                 last->end == END_COPIED ? "the directory was copied while in use"
                                         : "a write was interrupted before it was synced",
                 report->n_quarantined);
    else if (report->torn_bytes > 0)
        snprintf(report->note, sizeof report->note,
                 "WAL truncated at %s: offset %" PRIu64 ": removed %" PRIu64
                 " bytes of a torn write, which was interrupted and never acknowledged as durable",
                 name, last->offset, report->torn_bytes);
    return 0;
}

void recover_free(struct recovered *recovered)
{
    mem_free(MEM_LOG, recovered->segments);
    mem_free(MEM_LOG, recovered->orphans);
    *recovered = (struct recovered){0};
}
