/* This file implements the diagnostic WAL scan that scan.h describes. */
#include "tools/loomctl/wal/scan.h"

#include "core/base/mem.h"
#include "plugins/internal/wal/files/reader.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/records/raft_config.h"

/* A scan may begin inside a payload, and the membership group has another format. A header with a
 * later time, which is in the year 2527, is therefore not a header. */
#define TIMESTAMP_MAX_MS (UINT64_C(1) << 44)

struct scan {
    struct disk *disk;
    const char *dir;
    const struct scan_visitor *visitor;
    struct reader reader;
    uint64_t done, all;
    /* For each group, the entry that would continue an unfinished payload. */
    struct {
        uint64_t index, term;
    } next_part[WAL_GROUPS_MAX];
};

/* describe_entry() sets the members of *found that depend on the payload. */
static void describe_entry(struct scan *scan, struct scan_frame *found)
{
    const struct wal_frame *frame = &found->frame;
    uint64_t timestamp_ms;
    struct loom_slice rest;

    if (frame->kind != WAL_ENTRY || frame->group >= WAL_GROUPS_MAX) return;
    found->continues = scan->next_part[frame->group].index == frame->index &&
                       scan->next_part[frame->group].term == frame->term;
    bool is_open = frame->type == RAFT_PART || (frame->type == RAFT_CONFIG && found->continues);

    scan->next_part[frame->group].index = is_open ? frame->index + 1 : 0;
    scan->next_part[frame->group].term = frame->term;
    if (found->continues || (frame->type != RAFT_COMMAND && frame->type != RAFT_PART)) return;
    if (!log_entry_peek(frame->payload, &timestamp_ms, &rest) || timestamp_ms > TIMESTAMP_MAX_MS)
        return;
    found->has_header = true;
    found->timestamp_ms = timestamp_ms;
}

static int scan_frame(struct scan *scan, uint64_t *offset, uint64_t end, struct error *error)
{
    struct scan_frame found = {.segment = scan->reader.segment.number, .offset = *offset};
    int rc = reader_frame(&scan->reader, offset, &found.frame);

    if (rc != 0)
        return error_set(error, rc,
                         rc == LOOM_E_NOMEM ? "cannot read a WAL frame: out of memory"
                                            : "cannot decompress the payload of a WAL frame");
    found.position = found.frame.position;
    found.bytes = *offset - found.offset;
    found.last = *offset == end;
    describe_entry(scan, &found);
    return scan->visitor->each(scan->visitor->arg, &found, error);
}

static bool is_batch_missing(const struct atomic_batch *batch)
{
    return batch->bytes == 0 && !batch->mark;
}

/* step_over() skips damage that begins at *offset, and finds the next valid atomic batch before
 * end. */
static int step_over(struct scan *scan, uint64_t end, uint64_t *offset, struct atomic_batch *batch,
                     struct error *error)
{
    int rc = 0;

    while (rc == 0 && is_batch_missing(batch) && *offset + 8 < end)
        rc = reader_batch(&scan->reader, *offset += 8, batch, error);
    return rc;
}

/* end_of() examines the bytes after the last valid frame, which are an end marker, zeros or damage.
 * If valid frames follow the damage, it stores their batch in *batch and its offset in *offset. */
static int end_of(struct scan *scan, uint64_t *offset, struct atomic_batch *batch,
                  struct error *error)
{
    const struct scan_visitor *visitor = scan->visitor;
    struct segment_tail rest = {.used_end = *offset};
    int rc = 0;

    if (!batch->mark) rc = reader_scan_tail(&scan->reader, *offset, &rest, error);
    if (rc != 0) return rc;
    if (visitor->end != NULL)
        visitor->end(visitor->arg, scan->reader.segment.number, *offset,
                     rest.used_end > *offset ? batch->fault : NULL);
    return rest.n_frames > 0 ? step_over(scan, rest.used_end, offset, batch, error) : 0;
}

static int scan_segment(struct scan *scan, uint64_t offset, struct error *error)
{
    const struct scan_visitor *visitor = scan->visitor;
    int rc = 0;

    for (;;) {
        struct atomic_batch batch;
        rc = reader_batch(&scan->reader, offset, &batch, error);
        if (rc == 0 && batch.bytes == 0) rc = end_of(scan, &offset, &batch, error);
        if (rc != 0 || batch.bytes == 0) return rc;
        for (uint64_t end = offset + batch.bytes; offset < end && rc == 0;)
            rc = scan_frame(scan, &offset, end, error);
        if (rc != 0) return rc;
        if (visitor->progress != NULL)
            visitor->progress(visitor->arg, scan->done + offset, scan->all);
    }
}

/* is_before() returns true if segment i ends before the requested range. A segment ends where the
 * next one begins. */
static bool is_before(struct scan *scan, const uint64_t *numbers, size_t n, size_t i)
{
    uint64_t next;

    return scan->visitor->from > 0 && i + 1 < n &&
           scan_position(scan->disk, scan->dir, numbers[i + 1], &next, NULL) == 0 &&
           next <= scan->visitor->from;
}

static int scan_numbers(struct scan *scan, const uint64_t *numbers, size_t n, uint64_t segment,
                        uint64_t offset, struct error *error)
{
    int rc = 0;

    for (size_t i = 0; i < n && rc == 0; i++) {
        struct error why = {0};
        uint64_t from = numbers[i] == segment ? offset : SEGMENT_HEADER_BYTES;
        if (numbers[i] < segment || is_before(scan, numbers, n, i)) continue;
        rc = reader_open(&scan->reader, scan->disk, scan->dir, numbers[i], DISK_READ, &why);
        /* The segment's header is damaged, so its frames cannot be read. */
        if (rc == LOOM_E_CORRUPT) {
            if (scan->visitor->end != NULL)
                scan->visitor->end(scan->visitor->arg, numbers[i], 0, why.text);
            rc = 0;
            continue;
        }
        if (rc != 0) return error_set(error, rc, "%s", why.text);
        scan->all = (n - i) * scan->reader.segment.bytes + scan->done;
        if (from < SEGMENT_HEADER_BYTES) from = SEGMENT_HEADER_BYTES;
        rc = scan_segment(scan, from, error);
        scan->done += scan->reader.segment.bytes;
        reader_close(&scan->reader);
    }
    return rc;
}

int scan_wal(struct disk *disk, const char *dir, uint64_t segment, uint64_t offset,
             const struct scan_visitor *visitor, struct error *error)
{
    struct scan scan = {.disk = disk, .dir = dir, .visitor = visitor};
    uint64_t *numbers = NULL;
    size_t n = 0;
    int rc = segment_list(disk, dir, &numbers, &n, error);

    if (rc == 0) rc = scan_numbers(&scan, numbers, n, segment, offset, error);
    mem_free(MEM_LOG, numbers);
    return rc;
}

int scan_position(struct disk *disk, const char *dir, uint64_t segment, uint64_t *ret,
                  struct error *error)
{
    struct reader reader;
    int rc = reader_open(&reader, disk, dir, segment, DISK_READ, error);

    if (rc != 0) return rc;
    *ret = reader.segment.first;
    reader_close(&reader);
    return 0;
}
