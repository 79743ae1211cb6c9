/* recover.c - see recover.h: the judgement on a segment's end, and what is done about it. */
#include "plugins/wal/journal/recover.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"

int recover_sentence(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                     struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT,
                     "%.150s/%016" PRIx64 ".dat: offset %" PRIu64 ": %s; restore a backup, or see "
                     "`loomctl wal verify`; `loomctl wal repair %.150s --truncate-at %" PRIx64
                     ":%" PRIu64 "` gives up everything from there on",
                     dir, number, offset, fault, dir, number, offset);
}

int recover_short(const char *dir, uint64_t number, uint64_t end, uint64_t from,
                  struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT,
                     "%.150s: the log ends at position %" PRIu64 ", but it is needed from %" PRIu64
                     " on: its newest segment is missing; bring it back, or restore a backup; "
                     "`loomctl wal repair %.150s --truncate-at %" PRIx64
                     ":0` goes on with the snapshot alone",
                     dir, end, from, dir, number);
}

int recover_covered(const char *dir, uint64_t number, uint64_t offset, const char *fault,
                    struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT,
                     "%.150s/%016" PRIx64 ".dat: offset %" PRIu64 ": %s; the newest sound snapshot "
                     "holds what was there: a start goes on, and nothing is lost; BGSAVE after it, "
                     "since an older snapshot would need this place",
                     dir, number, offset, fault);
}

int recover_step_over(struct reader *reader, uint64_t from, uint64_t *offset, bool *ret,
                      struct error *error)
{
    struct bundle bundle;
    uint64_t wanted;
    int rc;

    *ret = false;
    if (segment_position(&reader->segment, *offset) >= from) return 0;
    wanted = segment_offset(&reader->segment, from);
    rc = reader_bundle(reader, wanted, &bundle, error);
    if (rc != 0 || (bundle.bytes == 0 && !bundle.mark)) return rc;
    *offset = wanted;
    *ret = true;
    return 0;
}

int recover_damaged(const struct reader *reader, uint64_t offset, const char *fault,
                    struct error *error)
{
    return recover_sentence(reader->dir, reader->segment.number, offset, fault, error);
}

/* How much of the log was on disk when the newest frame of a later segment was written. */
static int synced_later(struct reader *reader, uint64_t number, uint64_t *synced,
                        struct error *error)
{
    struct reader later;
    struct rest rest = {0};
    int rc = reader_open(&later, reader->disk, reader->dir, number, DISK_READ, error);

    if (rc != 0) return rc;
    rc = reader_rest(&later, SEGMENT_HEADER_BYTES, &rest, error);
    if (later.segment.synced > *synced) *synced = later.segment.synced;
    if (rest.synced > *synced) *synced = rest.synced;
    reader_close(&later);
    return rc;
}

/* Bytes are missing at offset, or bad: why? */
static int judge_hole(struct reader *reader, uint64_t offset, const struct bundle *bundle,
                      const uint64_t *numbers, size_t n, struct recover_verdict *ret,
                      struct error *error)
{
    uint64_t end = segment_position(&reader->segment, offset), synced;
    bool unwritten = false;
    struct rest rest;
    int rc = reader_rest(reader, offset, &rest, error);

    if (rc != 0) return rc;
    ret->used_end = rest.used_end;
    synced = rest.synced;
    for (size_t i = 0; i < n && rc == 0; i++) rc = synced_later(reader, numbers[i], &synced, error);
    if (rc != 0) return rc;
    ret->orphans = n > 0;
    if (synced <= end) {
        /* No frame knows of anything behind end: it was never acknowledged. */
        ret->end = n > 0 || (rest.used_end > offset && !bundle->mark) || rest.n_frames > 1
                       ? END_TORN
                       : END_OPEN;
        ret->closed = ret->end == END_OPEN && bundle->mark;
        return 0;
    }
    /* Sealed while it was being copied, it may be: then its successor is too young to be there. */
    if (reader->segment.copied && !rest.closed && (!rest.sealed || n == 0))
        rc = reader_unwritten(reader, bundle->end_offset, &unwritten, error);
    if (rc != 0) return rc;
    ret->end = unwritten ? END_COPIED : END_DAMAGED;
    return 0;
}

int recover_judge(struct reader *reader, uint64_t offset, const struct bundle *bundle,
                  const uint64_t *numbers, size_t n, struct recover_verdict *ret,
                  struct error *error)
{
    uint64_t end = segment_position(&reader->segment, offset);
    bool seal = bundle->mark && bundle->head.kind == FRAME_SEAL;
    struct segment next;
    int rc;

    *ret = (struct recover_verdict){.end = END_SEALED,
                                    .offset = offset,
                                    .used_end = offset,
                                    .bad_offset = bundle->end_offset,
                                    .fault = bundle->fault};
    if (n == 0) return seal ? 0 : judge_hole(reader, offset, bundle, numbers, n, ret, error);
    rc = segment_look(reader->disk, reader->dir, numbers[0], &next, error);
    if (rc != 0) return rc;
    if (numbers[0] != reader->segment.number + 1)
        ret->fault = "the segment that follows this one is missing";
    else if (next.first == end) return 0;
    else if (seal || next.first < end)
        ret->fault = "the segment that follows does not go on where this one ends";
    else return judge_hole(reader, offset, bundle, numbers, n, ret, error);
    ret->end = END_DAMAGED;
    ret->bad_offset = offset;
    return 0;
}

/* ---- what is done about it ------------------------------------------------------------------- */

static int quarantine_orphans(const struct log_settings *settings,
                              const struct recovered *recovered, struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    int rc = 0;

    /* The newest first: wherever this is interrupted, no number is missing in between. */
    for (size_t i = recovered->n_orphans; i-- > 0 && rc == 0;)
        rc = segment_quarantine(settings->disk, settings->dir, recovered->orphans[i], error);
    if (rc != 0) return rc;
    rc = segment_path(path, settings->dir, 0, SEGMENT_QUARANTINE, error);
    if (rc != 0) return rc;
    if ((rc = settings->disk->ops->sync_dir(settings->disk, path)) != 0 ||
        (rc = settings->disk->ops->sync_dir(settings->disk, settings->dir)) != 0)
        return error_set(error, LOOM_E_IO, "%s: cannot be synced: %s", settings->dir,
                         strerror(-rc));
    return 0;
}

static int settle_last(const struct log_settings *settings, struct recovered *recovered,
                       struct error *error)
{
    const struct recover_verdict *last = &recovered->last;
    struct segment *segment = &recovered->segments[recovered->n - 1], again;
    struct disk *disk = settings->disk;
    /* A close mark stays: no other one is written when nothing changes. */
    uint64_t from = last->offset + (last->closed ? FRAME_HEAD_BYTES : 0);
    int fd, rc = segment_open(disk, settings->dir, segment->number, DISK_WRITE, &again, &fd, error);

    if (rc != 0) return rc;
    if (last->end == END_COPIED)
        rc = segment_quarantine_copy(disk, settings->dir, segment->number, fd, last->used_end,
                                     error);
    if (rc != 0) goto out;
    rc = last->used_end > from ? disk_fill(disk, fd, from, last->used_end)
                               : disk->ops->sync(disk, fd);
    if (rc != 0)
        rc = segment_io(error, settings->dir, segment->number, "cannot be written and synced", rc);
out:
    disk->ops->close(disk, fd);
    return rc;
}

/* After a kill full segments, and names, may be in the kernel's memory alone: what is written from
 * now on says that all of it is on the disk. */
static int settle_full(const struct log_settings *settings, const struct recovered *recovered,
                       struct error *error)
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
        if (rc != 0)
            return segment_io(error, settings->dir, segment.number, "cannot be synced", rc);
    }
    rc = disk->ops->sync_dir(disk, settings->dir);
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "%s: cannot be synced: %s", settings->dir, strerror(-rc));
}

int recover_settle(const struct log_settings *settings, struct recovered *recovered,
                   struct log_report *report, struct error *error)
{
    const struct recover_verdict *last = &recovered->last;
    char name[SEGMENT_NAME_BYTES];
    int rc = 0;

    if (recovered->n == 0) return 0;
    segment_name(name, recovered->segments[recovered->n - 1].number);
    if (last->end == END_TORN) report->torn_bytes = last->used_end - last->offset;
    if (recovered->n_orphans > 0) rc = quarantine_orphans(settings, recovered, error);
    if (rc == 0) rc = settle_full(settings, recovered, error);
    if (rc == 0) rc = settle_last(settings, recovered, error);
    if (rc != 0) return rc;
    report->n_quarantined = (uint32_t)recovered->n_orphans + (last->end == END_COPIED);
    if (last->end == END_COPIED || recovered->n_orphans > 0)
        snprintf(report->note, sizeof report->note,
                 "%s: offset %" PRIu64
                 ": the log ends here, in a %s; what came later (%u files) is "
                 "in " SEGMENT_QUARANTINE "/",
                 name, last->offset,
                 last->end == END_COPIED ? "folder that was copied while in use"
                                         : "write that was interrupted before it was synced",
                 report->n_quarantined);
    else if (report->torn_bytes > 0)
        snprintf(report->note, sizeof report->note,
                 "%s: offset %" PRIu64 ": cut %" PRIu64 " bytes of a write that was interrupted; "
                 "no client was told that it was safe",
                 name, last->offset, report->torn_bytes);
    return 0;
}

void recover_free(struct recovered *recovered)
{
    mem_free(MEM_BUFFER, recovered->segments);
    mem_free(MEM_BUFFER, recovered->orphans);
    *recovered = (struct recovered){0};
}
