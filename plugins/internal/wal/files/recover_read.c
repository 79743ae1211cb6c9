/* This file reads all WAL frames of a directory in order and passes them to the recovery callback.
 * See recover.h. */
#include "plugins/internal/wal/files/recover.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/buffer_poison.h"
#include "core/base/clock.h"
#include "core/base/mem.h"

#define PROGRESS_NS (50ull * 1000 * 1000)

struct reading {
    const struct wal_settings *settings;
    const struct wal_recovery *recovery;
    struct recovered *into;
    struct wal_report *report;
    struct error *error;
    uint64_t done_bytes, all_bytes, reported_ns;
};

static void progress(struct reading *reading, uint64_t bytes)
{
    uint64_t now;

    if (reading->recovery->progress == NULL) return;
    now = clock_monotonic_ns();
    if (now - reading->reported_ns < PROGRESS_NS) return;
    reading->reported_ns = now;
    reading->recovery->progress(reading->recovery->arg, reading->done_bytes + bytes,
                                reading->all_bytes);
}

/* deliver() passes the frames of a complete atomic batch to the callback, unless the batch lies
 * before the start position. The segment that contains the start position is read from its
 * beginning, which verifies that a frame begins at that position. */
static int deliver(struct reading *reading, struct reader *reader, uint64_t offset,
                   const struct atomic_batch *batch)
{
    uint64_t end = offset + batch->bytes, from = reading->recovery->from;

    if (segment_position(&reader->segment, end) <= from) return 0;
    if (segment_position(&reader->segment, offset) < from)
        return recover_damaged(reader, offset,
                               "the recovery start position is in the middle of a frame",
                               reading->error);
    while (offset < end) {
        struct wal_frame frame;
        int rc = reader_frame(reader, &offset, &frame);

        if (rc == LOOM_E_NOMEM)
            return error_set(reading->error, rc, "cannot decompress a WAL frame: out of memory");
        if (rc != 0)
            return recover_damaged(reader, offset, "a payload cannot be decompressed",
                                   reading->error);
        const struct loom_slice read = frame.payload;

        frame.payload = buffer_borrow(read);
        rc = reading->recovery->each(reading->recovery->arg, &frame,
                                     segment_position(&reader->segment, offset), offset == end,
                                     reading->error);
        buffer_return(frame.payload, read);
        if (rc != 0) return rc;
    }
    return 0;
}

/* read_segment() delivers the atomic batches of one segment from *offset on. On return, *batch
 * describes why reading stopped. */
static int read_segment(struct reading *reading, struct reader *reader, uint64_t *offset,
                        struct atomic_batch *batch)
{
    uint64_t seen = 0;
    int rc;

    for (;;) {
        rc = reader_batch(reader, *offset, batch, reading->error);
        if (rc != 0 || batch->bytes == 0) return rc;
        rc = deliver(reading, reader, *offset, batch);
        if (rc != 0) return rc;
        *offset += batch->bytes;
        reader->segment.n_frames += batch->n_frames;
        if (reader->read_bytes != seen) progress(reading, *offset);
        seen = reader->read_bytes;
    }
}

/* read_wanted() is like read_segment(), but skips corruption before the start position, which loses
 * no data. It sets *ret_stepped to true if it skipped any. */
static int read_wanted(struct reading *reading, struct reader *reader, uint64_t *offset,
                       struct atomic_batch *batch, bool *ret_stepped)
{
    int rc = read_segment(reading, reader, offset, batch);

    *ret_stepped = false;
    if (rc == 0)
        rc =
            recover_step_over(reader, reading->recovery->from, offset, ret_stepped, reading->error);
    if (rc != 0 || !*ret_stepped) return rc;
    recover_covered(reader->dir, reader->segment.number, batch->end_offset, batch->fault,
                    &reading->report->covered);
    return read_segment(reading, reader, offset, batch);
}

/* open_all() reads and checks every segment header. *ret_start receives the index of the segment
 * that contains the start position. */
static int open_all(struct reading *reading, const uint64_t *numbers, size_t n, size_t *ret_start)
{
    const struct wal_settings *settings = reading->settings;
    uint64_t from = reading->recovery->from;
    struct error *error = reading->error;
    struct recovered *into = reading->into;

    into->segments = mem_zalloc(MEM_LOG, (n ? n : 1) * sizeof *into->segments);
    if (into->segments == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot list the WAL segments: out of memory");
    *ret_start = n;
    for (size_t i = 0; i < n; i++) {
        struct segment *segment = &into->segments[i];
        int rc = segment_read_header(settings->disk, settings->dir, numbers[i], segment, error);

        if (rc != 0) return rc;
        if (memcmp(segment->node_uuid, settings->node_uuid, sizeof segment->node_uuid) != 0)
            return error_set(error, LOOM_E_CORRUPT,
                             "invalid WAL segment %s/%016" PRIx64
                             ".dat: offset 32: the segment belongs to another node. Restore the "
                             "right file 'node' if that was replaced, or else move the segment out "
                             "of this directory",
                             settings->dir, numbers[i]);
        if (i > 0 && segment->first < segment[-1].first)
            return error_set(error, LOOM_E_CORRUPT,
                             "invalid WAL segment %s/%016" PRIx64
                             ".dat: offset 24: the segment begins before the previous segment, so "
                             "it does not belong to this WAL",
                             settings->dir, numbers[i]);
        /* Empty segments share their first position with the next segment. Choose the first of such
         * a run. */
        if (segment->first <= from && (i == 0 || segment->first > segment[-1].first))
            *ret_start = i;
    }
    into->n = n;
    if (n > 0 && *ret_start == n)
        return error_set(error, LOOM_E_CORRUPT,
                         "incomplete WAL: %s/%016" PRIx64
                         ".dat: offset 24: the oldest segment begins at position %" PRIu64
                         ", but recovery must start at %" PRIu64
                         ", so an older segment is missing. Restore it or a backup",
                         settings->dir, numbers[0], into->segments[0].first, from);
    return 0;
}

/* leave_orphans() removes the segments from index first on from the WAL and lists them for
 * quarantine. */
static int leave_orphans(struct recovered *into, const uint64_t *numbers, size_t first, size_t n,
                         struct error *error)
{
    if (first == n) return 0;
    into->orphans = mem_alloc(MEM_LOG, (n - first) * sizeof *into->orphans);
    if (into->orphans == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot list the WAL segments: out of memory");
    memcpy(into->orphans, numbers + first, (n - first) * sizeof *into->orphans);
    into->n_orphans = n - first;
    into->n = first;
    return 0;
}

/* take_segment() delivers the frames of segment i and classifies its end. */
static int take_segment(struct reading *reading, const uint64_t *numbers, size_t i, size_t n)
{
    struct recovered *into = reading->into;
    struct segment *segment = &into->segments[i];
    struct recover_result *last = &into->last;
    uint64_t offset = SEGMENT_HEADER_BYTES;
    struct atomic_batch batch;
    struct reader reader;
    bool stepped;
    int rc = reader_open(&reader, reading->settings->disk, reading->settings->dir, numbers[i],
                         DISK_READ, reading->error);

    if (rc != 0) return rc;
    rc = read_wanted(reading, &reader, &offset, &batch, &stepped);
    if (rc == 0)
        rc = recover_classify_end(&reader, offset, &batch, numbers + i + 1, n - i - 1, last,
                                  reading->error);
    if (rc == 0 && last->end == END_DAMAGED)
        rc = recover_damaged(&reader, last->bad_offset, last->fault, reading->error);
    if (rc == 0) {
        *segment = reader.segment;
        segment->end = into->end = segment_position(segment, offset);
        segment->sealed = last->end == END_SEALED;
        into->begin = segment->sealed || segment->copied || stepped;
        reading->done_bytes += segment->bytes;
        reading->report->n_segments++;
    }
    reader_close(&reader);
    return rc;
}

/* begin_at() starts a new WAL at the snapshot's position when the directory has no segments. This
 * lets a node start after its whole WAL was moved away. Writes are missing unless an operator did
 * that on purpose, so the report gets a note. */
static void begin_at(struct recovered *into, uint64_t from, const char *dir,
                     struct wal_report *report)
{
    into->end = from;
    if (from > 0)
        snprintf(report->note, sizeof report->note,
                 "no WAL found in %.200s: starting a new WAL at position %" PRIu64
                 ". Writes made after the snapshot cannot be recovered",
                 dir, from);
}

int recover_read(const struct wal_settings *settings, const struct wal_recovery *recovery,
                 struct recovered *ret, struct wal_report *report, struct error *error)
{
    struct reading reading = {settings, recovery, ret, report, .error = error};
    uint64_t *numbers = NULL;
    size_t n = 0, start = 0;
    int rc = segment_list(settings->disk, settings->dir, &numbers, &n, error);

    *ret = (struct recovered){.begin = true};
    if (rc == 0) rc = open_all(&reading, numbers, n, &start);
    if (rc != 0) goto out;
    if (n == 0) begin_at(ret, recovery->from, settings->dir, report);
    for (size_t i = 0; i < n; i++) {
        if (i >= start) reading.all_bytes += ret->segments[i].bytes;
        if (i < start) ret->segments[i].end = ret->segments[i + 1].first;
        if (i < start) ret->segments[i].sealed = true;
    }
    for (size_t i = start; i < ret->n && rc == 0; i++) {
        rc = take_segment(&reading, numbers, i, n);
        if (rc == 0 && ret->last.orphans) rc = leave_orphans(ret, numbers, i + 1, n, error);
    }
    if (rc == 0 && recovery->from > ret->end)
        rc = recover_short(settings->dir, numbers[n - 1], ret->end, recovery->from, error);
out:
    mem_free(MEM_LOG, numbers);
    if (rc != 0) recover_free(ret);
    return rc;
}
