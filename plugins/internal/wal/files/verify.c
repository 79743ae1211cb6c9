/* This file implements wal_verify() and wal_truncate(), which check and shorten a WAL while no node
 * uses it. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/recover.h"

#define LINE_BYTES 400

struct verifying {
    struct disk *disk;
    const char *dir;
    const uint64_t *numbers;
    size_t n;
    uint64_t from; /* A snapshot holds everything before this position. */
    /* Index of the segment that contains from. Recovery does not read earlier segments. */
    size_t start;
    void (*each)(void *arg, const char *line);
    void (*progress)(void *arg, uint64_t done, uint64_t all);
    void *arg;
    uint64_t done_bytes, all_bytes, reported_bytes;
    uint64_t n_faults, n_covered, previous_first;
    uint64_t end; /* Position after the last valid frame. */
    /* The first fault that blocks recovery, and the first that a snapshot covers. */
    struct error first, covered;
    bool has_uuid;
    uint8_t uuid[16];
};

static void report_line(struct verifying *v, uint64_t number, const char *format, ...)
    LOOM_PRINTF(3, 4);
static void report_line(struct verifying *v, uint64_t number, const char *format, ...)
{
    char line[LINE_BYTES];
    size_t used;
    va_list args;

    segment_name(line, number);
    used = strlen(line);
    used += (size_t)snprintf(line + used, sizeof line - used, ": ");
    va_start(args, format);
    vsnprintf(line + used, sizeof line - used, format, args);
    va_end(args);
    if (v->each != NULL) v->each(v->arg, line);
}

/* fault() reports and counts corruption that blocks recovery. n_after is the number of valid frames
 * after it. */
static void fault(struct verifying *v, uint64_t number, uint64_t offset, const char *reason,
                  uint64_t n_after)
{
    if (n_after > 0)
        report_line(v, number, "offset %" PRIu64 ": %s; %" PRIu64 " valid frames follow", offset,
                    reason, n_after);
    else report_line(v, number, "offset %" PRIu64 ": %s", offset, reason);
    if (v->n_faults++ == 0) recover_corrupt_segment(v->dir, number, offset, reason, &v->first);
}

/* covered() reports and counts corruption that a snapshot covers, which recovery skips or never
 * reads. */
static void covered(struct verifying *v, uint64_t number, uint64_t offset, const char *reason)
{
    report_line(v, number, "offset %" PRIu64 ": %s; the newest valid snapshot covers this range",
                offset, reason);
    if (v->n_covered++ == 0) recover_covered(v->dir, number, offset, reason, &v->covered);
}

static void report_progress(struct verifying *v, uint64_t bytes)
{
    if (v->progress == NULL || bytes - v->reported_bytes < (1u << 20)) return;
    v->reported_bytes = bytes;
    v->progress(v->arg, bytes, v->all_bytes);
}

static int walk(struct verifying *v, struct reader *reader, uint64_t *offset,
                struct atomic_batch *batch, struct error *error)
{
    for (;;) {
        uint64_t at = *offset; /* If decompression fails, at stays at the failing frame. */
        struct wal_frame frame;
        int rc = reader_batch(reader, at, batch, error);

        if (rc != 0 || batch->bytes == 0) return rc;
        while (rc == 0 && at < batch->end_offset) rc = reader_frame(reader, &at, &frame);
        if (rc == LOOM_E_NOMEM)
            return error_set(error, rc, "cannot decompress a WAL frame: out of memory");
        *offset += batch->bytes;
        if (rc != 0 && segment_position(&reader->segment, *offset) <= v->from)
            covered(v, reader->segment.number, at, "a payload cannot be decompressed");
        else if (rc != 0)
            fault(v, reader->segment.number, at, "a payload cannot be decompressed", 0);
        reader->segment.n_frames += batch->n_frames;
        report_progress(v, v->done_bytes + *offset);
    }
}

/* walk_all() checks all frames of a segment that recovery would read. Like recovery, it skips
 * corruption that the snapshot covers. */
static int walk_all(struct verifying *v, size_t i, struct reader *reader, uint64_t *offset,
                    struct atomic_batch *batch, struct error *error)
{
    int rc = walk(v, reader, offset, batch, error);
    bool stepped = false;

    if (rc == 0 && i >= v->start) rc = recover_step_over(reader, v->from, offset, &stepped, error);
    if (rc != 0 || !stepped) return rc;
    covered(v, reader->segment.number, batch->end_offset, batch->fault);
    return walk(v, reader, offset, batch, error);
}

static int conclude(struct verifying *v, struct reader *reader, const struct recover_result *result,
                    struct error *error)
{
    uint64_t number = reader->segment.number, n = reader->segment.n_frames;
    struct segment_tail tail;
    int rc;

    switch (result->end) {
    case END_SEALED: report_line(v, number, "%" PRIu64 " frames, sealed", n); return 0;
    case END_OPEN:
        report_line(v, number, "%" PRIu64 " frames, %s", n,
                    result->closed ? "closed cleanly" : "open");
        return 0;
    case END_TORN:
        report_line(v, number,
                    "%" PRIu64 " frames, then %" PRIu64
                    " bytes of an interrupted write at offset %" PRIu64
                    ": the next start removes them",
                    n, result->used_end - result->offset, result->offset);
        return 0;
    case END_COPIED:
        report_line(
            v, number,
            "%" PRIu64 " frames up to offset %" PRIu64
            ", where the directory was copied while in use: the next start continues from there",
            n, result->offset);
        return 0;
    case END_DAMAGED: break;
    }
    rc = reader_scan_tail(reader, result->bad_offset, &tail, error);
    if (rc == 0) fault(v, number, result->bad_offset, result->fault, tail.n_frames);
    return rc;
}

static int verify_one(struct verifying *v, size_t i, bool *orphans, struct error *error)
{
    uint64_t offset = SEGMENT_HEADER_BYTES;
    struct recover_result result = {0};
    struct reader reader;
    struct atomic_batch batch;
    struct error why = {0};
    int rc = reader_open(&reader, v->disk, v->dir, v->numbers[i], DISK_READ, &why);

    if (rc == LOOM_E_CORRUPT) {
        fault(v, v->numbers[i], 0, "invalid segment header", 0);
        return 0;
    }
    if (rc != 0) goto out;
    if (reader.segment.first < v->previous_first)
        fault(v, v->numbers[i], 24, "the segment begins before the previous segment", 0);
    v->previous_first = reader.segment.first;
    if (!v->has_uuid) memcpy(v->uuid, reader.segment.node_uuid, sizeof v->uuid);
    v->has_uuid = true;
    if (memcmp(v->uuid, reader.segment.node_uuid, sizeof v->uuid) != 0)
        fault(v, v->numbers[i], 32, "the segment belongs to another node", 0);
    rc = walk_all(v, i, &reader, &offset, &batch, &why);
    v->end = segment_position(&reader.segment, offset);
    if (rc == 0)
        rc = recover_classify_end(&reader, offset, &batch, v->numbers + i + 1, v->n - i - 1,
                                  &result, &why);
    /* The node itself leaves a gap after the segments that it keeps for a copy. */
    bool precedes_gap = rc == 0 && i < v->start && v->numbers[i + 1] != v->numbers[i] + 1;

    if (precedes_gap && batch.mark && batch.head.kind == FRAME_SEAL) result.end = END_SEALED;
    if (rc == 0 && i < v->start && result.end != END_SEALED) {
        covered(v, v->numbers[i], result.bad_offset, result.fault);
    } else if (rc == 0) {
        rc = conclude(v, &reader, &result, &why);
        *orphans = result.orphans && result.end != END_DAMAGED;
    } else if (rc == LOOM_E_CORRUPT) {
        /* A later segment has an invalid header. It is reported when that segment is checked. */
        report_line(v, v->numbers[i], "%" PRIu64 " frames", reader.segment.n_frames);
        rc = 0;
    }
    v->done_bytes += reader.segment.bytes;
    reader_close(&reader);
out:
    if (rc != 0 && error != NULL) *error = why;
    return rc;
}

/* look_ahead() adds up the sizes of all segments and finds the segment in which recovery would
 * begin. */
static void look_ahead(struct verifying *v)
{
    uint64_t first = 0;

    for (size_t i = 0; i < v->n; i++) {
        struct segment segment;

        if (segment_read_header(v->disk, v->dir, v->numbers[i], &segment, NULL) != 0) continue;
        v->all_bytes += segment.bytes;
        if (segment.first <= v->from && segment.first > first) v->start = i;
        first = segment.first;
    }
}

static int verify_all(struct verifying *v, struct error *error)
{
    bool orphans = false;
    int rc = 0;

    look_ahead(v);
    for (size_t i = 0; i < v->n && rc == 0; i++) {
        if (orphans)
            report_line(v, v->numbers[i],
                        "no longer part of the WAL: the next start moves it to " SEGMENT_QUARANTINE
                        "/");
        else rc = verify_one(v, i, &orphans, error);
    }
    if (rc == 0 && v->progress != NULL) v->progress(v->arg, v->all_bytes, v->all_bytes);
    return rc;
}

int wal_verify(struct disk *disk, const char *dir, uint64_t from,
               void (*each)(void *arg, const char *line),
               void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
               uint64_t *ret_end, struct error *error)
{
    struct verifying v = {
        .disk = disk, .dir = dir, .from = from, .each = each, .progress = progress, .arg = arg};
    uint64_t *numbers = NULL;
    int rc = segment_list(disk, dir, &numbers, &v.n, error);

    if (rc != 0) return rc;
    v.numbers = numbers;
    rc = verify_all(&v, error);
    mem_free(MEM_LOG, numbers);
    if (rc == 0 && v.n_faults == 0 && ret_end != NULL) *ret_end = v.end;
    if (rc != 0 || v.n_faults + v.n_covered == 0) return rc;
    if (error != NULL) *error = v.n_faults > 0 ? v.first : v.covered;
    return LOOM_E_CORRUPT;
}

/* ---- wal_truncate ---------------------------------------------------------------------------- */

static int truncate_segment(struct disk *disk, const char *dir, uint64_t number, uint64_t offset,
                            struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    int64_t size;
    int fd, rc = segment_path(path, dir, number, NULL, error);

    if (rc != 0) return rc;
    fd = disk->ops->open(disk, path, DISK_WRITE);
    if (fd < 0) return segment_io_error(error, dir, number, "open", fd);
    size = disk->ops->size(disk, fd);
    if (size < 0) {
        rc = segment_io_error(error, dir, number, "get the size of", (int)size);
    } else if (offset % 8 != 0 || offset > (uint64_t)size) {
        rc = error_set(error, LOOM_E_INVALID,
                       "cannot truncate WAL segment %s: invalid offset %" PRIu64
                       ". It must be a multiple of 8 and at most %" PRId64,
                       path, offset, size);
    } else {
        rc = segment_quarantine_copy(disk, dir, number, fd, (uint64_t)size, error);
        if (rc == 0 && (rc = disk_fill(disk, fd, offset, (uint64_t)size)) != 0)
            rc = segment_io_error(error, dir, number, "truncate", rc);
    }
    disk->ops->close(disk, fd);
    return rc;
}

static int sync_directory(struct disk *disk, const char *dir, struct error *error)
{
    int rc = disk->ops->sync_dir(disk, dir);

    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot sync directory %s: %s", dir, strerror(-rc));
}

int wal_truncate(struct disk *disk, const char *dir, uint64_t segment, uint64_t offset,
                 struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    uint64_t *numbers = NULL;
    size_t n = 0, at = 0;
    int rc = segment_list(disk, dir, &numbers, &n, error);

    if (rc != 0) return rc;
    while (at < n && numbers[at] != segment) at++;
    if (at == n) {
        rc = error_set(error, LOOM_E_INVALID,
                       "cannot truncate the WAL in %s: segment %016" PRIx64 " does not exist", dir,
                       segment);
        goto out;
    }
    /* Process the newest segment first, so that an interruption cannot leave a gap in the segment
     * numbers. If offset is inside the header, the whole segment is moved to quarantine. */
    for (size_t i = n; i-- > at && rc == 0;) {
        if (i > at || offset < SEGMENT_HEADER_BYTES)
            rc = segment_quarantine(disk, dir, numbers[i], error);
        else rc = truncate_segment(disk, dir, segment, offset, error);
    }
    if (rc == 0) rc = segment_path(path, dir, 0, SEGMENT_QUARANTINE, error);
    if (rc == 0) rc = sync_directory(disk, path, error);
    if (rc == 0) rc = sync_directory(disk, dir, error);
out:
    mem_free(MEM_LOG, numbers);
    return rc;
}
