/* This file appends records to the value log (see value_log.h). A run is a sequence of records that
 * is written to one segment in one step. A run takes effect only when both files have been written.
 * After an error the segment is unchanged. */
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "value_log.h"

/* Extra space per run, for the last block of both files and for their names. */
#define RUN_SLACK_BYTES (3 * BLOCK_BYTES)

void append_close(struct value_log *log, struct head *head)
{
    struct segment *segment = head->segment;

    if (segment == NULL) return;
    head->segment = NULL;
    close(head->labels_fd);
    segment->is_head = false;
    segment_reap(log, segment);
}

static int open_head(struct value_log *log, struct head *head)
{
    char name[NAME_BYTES];
    uint32_t slot = 1;

    while (slot < SLOTS && log->slots[slot] != NULL) slot++;
    if (slot == SLOTS) return LOOM_E_NOSPACE;
    struct segment *segment = segment_add(log, slot, log->last_id + 1);

    if (segment == NULL) return LOOM_E_NOMEM;
    int rc = value_log_segment_open(log, segment, O_RDWR | O_CREAT);

    if (rc == 0)
        rc = disk_open(log, value_log_segment_name(segment->id, LABELS, name), O_WRONLY | O_CREAT);
    if (rc < 0) {
        segment_reap(log, segment);
        return rc;
    }
    segment->is_head = true;
    head->segment = segment;
    head->labels_fd = rc;
    return 0;
}

static bool is_full(const struct value_log *log, const struct cursor *end)
{
    return end->values_at + end->labels_at >= log->segment_bytes || end->record == RECORDS_MAX;
}

/* is_large() returns true for a value that gets a segment of its own. Such a segment is never
 * compacted. */
static bool is_large(const struct value_log *log, const struct loom_storage_io *io)
{
    return record_bytes(io->meta_bytes, io->value_bytes) >= log->segment_bytes;
}

/* run_length() returns how many of the n values fit into the next run, or 0 if not even the first
 * fits. */
static size_t run_length(const struct value_log *log, const struct head *head,
                         struct loom_storage_io *const *ios, size_t n, uint64_t keep_bytes)
{
    struct cursor end = head->segment != NULL ? head->segment->end : (struct cursor){0};
    uint64_t labels_from = end.labels_at, needed = keep_bytes + RUN_SLACK_BYTES;
    size_t i = 0;

    for (; i < n && !is_full(log, &end) && (i == 0 || !is_large(log, ios[i])); i++) {
        needed += record_bytes(ios[i]->meta_bytes, ios[i]->value_bytes);
        cursor_pass(&end, ios[i]);
        if (needed > free_bytes(log) || end.labels_at - labels_from > LABELS_BUFFER_BYTES) break;
    }
    return i;
}

/* This struct describes the contents of values_out: bytes of data for the block-aligned file offset
 * at. */
struct output {
    const struct segment *segment;
    uint64_t at;
    size_t bytes;
};

/* flush_values() leaves no dirty pages. The kernel could not reclaim them at once at a container's
 * memory limit, and a burst of writeback would delay the syncs of a WAL on the same disk. */
static int flush_values(struct value_log *log, struct output *out)
{
    size_t whole = round_up(out->bytes, BLOCK_BYTES);
    char name[NAME_BYTES];

    memset(log->values_out + out->bytes, 0, whole - out->bytes);
    if (disk_write(out->segment->values_fd, log->values_out, whole, out->at) != 0 ||
        (!out->segment->is_direct && disk_write_back(out->segment->values_fd, whole, out->at) != 0))
        return value_log_disk_failed(log, "write",
                                     value_log_segment_name(out->segment->id, VALUES, name));
    loom_counter_add(log->n_written, whole);
    return 0;
}

static int gather_value(struct value_log *log, struct output *out, const struct loom_storage_io *io)
{
    for (size_t done = 0, n; done < io->value_bytes; done += n, out->bytes += n) {
        int rc = 0;

        if (out->bytes == log->values_out_bytes) {
            if ((rc = flush_values(log, out)) != 0) return rc;
            out->at += out->bytes;
            out->bytes = 0;
        }
        n = MIN(io->value_bytes - done, log->values_out_bytes - out->bytes);
        if (io->value != NULL) memcpy(log->values_out + out->bytes, io->value + done, n);
        else
            rc = segment_read(log, log->slots[place_slot(io->location)],
                              log->values_out + out->bytes, n, place_offset(io->location) + done);
        if (rc != 0) return rc;
    }
    while (out->bytes % VALUE_ALIGN != 0) log->values_out[out->bytes++] = 0;
    return 0;
}

static int write_values(struct value_log *log, struct head *head,
                        struct loom_storage_io *const *ios, size_t n)
{
    uint64_t from = head->segment->end.values_at;
    struct output out = {head->segment, from - from % BLOCK_BYTES, from % BLOCK_BYTES};
    int rc = 0;

    memcpy(log->values_out, head->tail, out.bytes);
    for (size_t i = 0; i < n && rc == 0; i++) rc = gather_value(log, &out, ios[i]);
    if (rc == 0 && out.at + out.bytes > from) rc = flush_values(log, &out);
    if (rc == 0)
        memcpy(head->tail, log->values_out + out.bytes - out.bytes % BLOCK_BYTES,
               out.bytes % BLOCK_BYTES);
    return rc;
}

static int write_labels(struct value_log *log, const struct head *head,
                        struct loom_storage_io *const *ios, size_t n)
{
    const struct segment *segment = head->segment;
    char name[NAME_BYTES];
    size_t bytes = 0;

    for (uint32_t i = 0; i < n; i++) {
        struct label_head label = {0, ios[i]->meta_bytes, ios[i]->value_bytes};
        size_t whole = sizeof label + label.label_bytes;
        char *at = log->labels_out + bytes;

        memcpy(at, &label, sizeof label);
        memcpy(at + sizeof label, ios[i]->meta, label.label_bytes);
        label.check = disk_check(at + sizeof label.check, whole - sizeof label.check,
                                 label_seed(segment, segment->end.record + i));
        memcpy(at, &label.check, sizeof label.check);
        bytes += whole;
    }
    if (disk_write(head->labels_fd, log->labels_out, bytes, segment->end.labels_at) != 0)
        return value_log_disk_failed(log, "write",
                                     value_log_segment_name(segment->id, LABELS, name));
    loom_counter_add(log->n_written, bytes);
    return 0;
}

/* undo_run() truncates both files to their size before a failed run. If that fails, it counts the
 * space as used and closes the head. */
static void undo_run(struct value_log *log, struct head *head, struct loom_storage_io *const *ios,
                     size_t n)
{
    struct segment *segment = head->segment;
    struct cursor end = segment->end;

    if (ftruncate(segment->values_fd, (off_t)round_up(end.values_at, BLOCK_BYTES)) == 0 &&
        ftruncate(head->labels_fd, (off_t)end.labels_at) == 0)
        return;
    for (size_t i = 0; i < n; i++) cursor_pass(&end, ios[i]);
    segment_account(log, segment, &end);
    append_close(log, head);
}

static int write_run(struct value_log *log, struct head *head, struct loom_storage_io *const *ios,
                     size_t n)
{
    int rc = head->segment == NULL ? open_head(log, head) : 0;
    struct segment *segment = head->segment;

    if (rc == 0) rc = segment_grow(log, segment, segment->end.record + (uint32_t)n);
    if (rc != 0) return rc;
    segment->is_dirty = true;
    /* Write the values last, because a successful write_values() changes head->tail. */
    if ((rc = write_labels(log, head, ios, n)) != 0 ||
        (rc = write_values(log, head, ios, n)) != 0) {
        undo_run(log, head, ios, n);
        return rc;
    }
    for (size_t i = 0; i < n; i++) {
        ios[i]->location = place_at(segment, &segment->end);
        segment->live[segment->end.record / 8] |= (uint8_t)(1u << segment->end.record % 8);
        segment->live_bytes += record_bytes(ios[i]->meta_bytes, ios[i]->value_bytes);
        cursor_pass(&segment->end, ios[i]);
    }
    segment_account(log, segment, &segment->end);
    if (is_full(log, &segment->end)) append_close(log, head);
    return 0;
}

void append_all(struct value_log *log, struct head *head, struct loom_storage_io *const *ios,
                size_t n, uint64_t keep_bytes)
{
    struct head own;

    own.segment = NULL;
    for (size_t i = 0; i < n;) {
        struct head *to = is_large(log, ios[i]) ? &own : head;
        size_t n_run = run_length(log, to, ios + i, to == head ? n - i : 1, keep_bytes);
        int rc = n_run == 0 ? LOOM_E_NOSPACE : write_run(log, to, ios + i, n_run);

        append_close(log, &own);
        for (size_t end = i + MAX(n_run, 1); i < end; i++) ios[i]->result = rc;
    }
}
