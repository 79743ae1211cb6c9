/* This file creates, reads and deletes the segments of the value log. See value_log.h. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "value_log.h"

#define NAMES_BYTES 256u /* Space for a segment's entries in the directory and in the manifest. */
#define BOUNCE_STACK_BYTES (72u << 10) /* Enough for 64 KiB at any alignment. */
#define BOUNCE_HEAP_BYTES (2u << 20)
#define LABELS_READ_BYTES (32u << 10)

const char *value_log_segment_name(uint64_t id, enum part part, char ret[NAME_BYTES])
{
    snprintf(ret, NAME_BYTES, "loom-%016" PRIx64 ".%s", id, part == VALUES ? "values" : "labels");
    return ret;
}

struct segment *segment_add(struct value_log *log, uint32_t slot, uint64_t id)
{
    struct segment *segment = log->host->alloc(log->host, sizeof *segment);

    if (segment == NULL) return NULL;
    *segment = (struct segment){.id = id, .slot = slot, .values_fd = -1};
    log->slots[slot] = segment;
    log->slots_end = MAX(log->slots_end, slot + 1);
    log->last_id = MAX(log->last_id, id);
    loom_gauge_set(log->segments_gauge, ++log->n_segments);
    return segment;
}

int value_log_segment_open(struct value_log *log, struct segment *segment, int flags)
{
    char name[NAME_BYTES];
    int fd = disk_open(log, value_log_segment_name(segment->id, VALUES, name), flags);

    if (fd < 0) return fd;
    segment->values_fd = fd;
    posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM); /* Neighboring values are unrelated. */
    segment->is_direct = log->is_direct && fcntl(fd, F_SETFL, O_DIRECT) == 0;
    if (segment->is_direct == log->is_direct) return 0;
    log->is_direct = false;
    log->host->log(
        log->host, LOOM_LOG_INFO,
        "O_DIRECT is not supported by the file system of %s: values go through the page cache",
        log->dir);
    return 0;
}

int segment_grow(struct value_log *log, struct segment *segment, uint32_t n_records)
{
    size_t capacity = round_up(n_records, 8) / 8;

    if (capacity <= segment->live_capacity) return 0;
    capacity = round_up(MAX(capacity, 2 * segment->live_capacity), 16);
    uint8_t *live = log->host->alloc(log->host, capacity);

    if (live == NULL) return LOOM_E_NOMEM;
    if (segment->live != NULL) {
        memcpy(live, segment->live, segment->live_capacity);
        log->host->free(log->host, segment->live, segment->live_capacity);
    }
    segment->live = live;
    segment->live_capacity = capacity;
    return 0;
}

void segment_account(struct value_log *log, struct segment *segment, const struct cursor *end)
{
    log->disk_bytes -= segment->disk_bytes;
    segment->disk_bytes = round_up(end->values_at, BLOCK_BYTES) +
                          round_up(end->labels_at, BLOCK_BYTES) + end->record / 8 + NAMES_BYTES;
    log->disk_bytes += segment->disk_bytes;
    loom_gauge_set(log->disk_gauge, log->disk_bytes);
}

void segment_forget(struct value_log *log, struct segment *segment)
{
    if (log->victim == segment) log->victim = NULL;
    log->slots[segment->slot] = NULL;
    log->disk_bytes -= segment->disk_bytes;
    loom_gauge_set(log->disk_gauge, log->disk_bytes);
    loom_gauge_set(log->segments_gauge, --log->n_segments);
    if (segment->values_fd >= 0) close(segment->values_fd);
    if (segment->live != NULL) log->host->free(log->host, segment->live, segment->live_capacity);
    log->host->free(log->host, segment, sizeof *segment);
}

void segment_reap(struct value_log *log, struct segment *segment)
{
    char name[NAME_BYTES];

    if (segment->live_bytes == 0 && !segment->is_head &&
        disk_remove(log, value_log_segment_name(segment->id, VALUES, name)) == 0 &&
        disk_remove(log, value_log_segment_name(segment->id, LABELS, name)) == 0)
        segment_forget(log, segment);
}

void segment_drop(struct value_log *log, const struct loom_storage_io *io)
{
    struct segment *segment = log->slots[place_slot(io->location)];
    uint32_t record = place_record(io->location);

    segment->live[record / 8] &= (uint8_t)~(1u << record % 8);
    segment->live_bytes -= record_bytes(io->meta_bytes, io->value_bytes);
    segment_reap(log, segment);
}

/* read_blocks() reads through an aligned bounce buffer, because O_DIRECT can read only whole blocks
 * into aligned memory. A values file always ends with a whole block. */
static int read_blocks(int fd, char *to, size_t bytes, uint64_t at)
{
    _Alignas(BLOCK_BYTES) char stack[BOUNCE_STACK_BYTES];
    size_t capacity = MIN(round_up(at % BLOCK_BYTES + bytes, BLOCK_BYTES), BOUNCE_HEAP_BYTES);
    char *heap = capacity > sizeof stack ? aligned_alloc(BLOCK_BYTES, capacity) : NULL;
    char *bounce = heap != NULL ? heap : stack;
    int rc = 0;

    if (heap == NULL) capacity = sizeof stack;
    while (bytes > 0 && rc == 0) {
        size_t skip = at % BLOCK_BYTES, n = MIN(bytes, capacity - skip);

        rc = disk_read(fd, bounce, round_up(skip + n, BLOCK_BYTES), at - skip);
        if (rc == 0) memcpy(to, bounce + skip, n);
        to += n, at += n, bytes -= n;
    }
    free(heap);
    return rc;
}

int segment_read(const struct value_log *log, const struct segment *segment, char *to, size_t bytes,
                 uint64_t at)
{
    char name[NAME_BYTES];
    int rc = segment->is_direct ? read_blocks(segment->values_fd, to, bytes, at)
                                : disk_read(segment->values_fd, to, bytes, at);

    return rc == 0 ? 0
                   : value_log_disk_failed(log, "read",
                                           value_log_segment_name(segment->id, VALUES, name));
}

/* parse_labels() parses the complete records in the first bytes bytes of labels_in. It returns
 * their number, which is 0 if the first record is incomplete or corrupt. */
static int parse_labels(const struct value_log *log, const struct segment *segment,
                        struct cursor from, size_t bytes,
                        struct loom_storage_io ret[RECORDS_AT_ONCE])
{
    const char *at = log->labels_in, *end = at + bytes;
    struct label_head head;
    uint32_t n = 0;

    for (; n < RECORDS_AT_ONCE && (size_t)(end - at) >= sizeof head; n++) {
        memcpy(&head, at, sizeof head);
        size_t whole = sizeof head + head.label_bytes;

        if (whole > (size_t)(end - at) || from.record == segment->end.record ||
            head.check != disk_check(at + sizeof head.check, whole - sizeof head.check,
                                     label_seed(segment, from.record)))
            break;
        ret[n] = (struct loom_storage_io){.struct_size = sizeof *ret,
                                          .location = place_at(segment, &from),
                                          .meta = at + sizeof head,
                                          .meta_bytes = head.label_bytes,
                                          .value_bytes = head.value_bytes};
        cursor_pass(&from, &ret[n]);
        at += whole;
    }
    return (int)n;
}

int segment_labels(struct value_log *log, const struct segment *segment, int labels_fd,
                   struct cursor from, struct loom_storage_io ret[RECORDS_AT_ONCE])
{
    static const size_t tries[] = {LABELS_READ_BYTES, LABELS_BUFFER_BYTES};
    char name[NAME_BYTES];

    value_log_segment_name(segment->id, LABELS, name);
    for (size_t i = 0; i < sizeof tries / sizeof *tries; i++) {
        size_t bytes = MIN(tries[i], segment->end.labels_at - from.labels_at);

        if (disk_read(labels_fd, log->labels_in, bytes, from.labels_at) != 0)
            return value_log_disk_failed(log, "read", name);
        int n = parse_labels(log, segment, from, bytes, ret);

        if (n > 0) return n;
    }
    return disk_damaged(log, name, "the checksum of a label does not match");
}
