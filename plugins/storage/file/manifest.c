/* This file writes and reads the manifest, which lists the segments and their live records for a
 * warm start (see value_log.h).
 *
 *   loom.manifest-2  struct manifest_head, then for each segment, oldest first:
 *                    struct manifest_entry, and one bit per record
 *
 * Integers are in native byte order, so a manifest in the other byte order fails the version check.
 * The manifest is written after all its segments have been synced. A partly written manifest fails
 * its checksums. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "value_log.h"

#define MAGIC "loomfile"
#define VERSION 2u /* It covers the segment files too, and is also the end of MANIFEST. */

struct manifest_head {
    char magic[8];
    uint32_t version, n_segments;
};

struct manifest_entry {
    uint64_t id, labels_bytes, values_bytes;
    uint32_t slot, n_records, live_check;
    /* Checksum of the fields above, seeded with the entry's index and the entry count. */
    uint32_t check;
};

static uint32_t entry_check(const struct manifest_entry *entry, uint32_t i, uint32_t n_segments)
{
    return disk_check(entry, offsetof(struct manifest_entry, check),
                      (uint64_t)n_segments << 32 | i);
}

static size_t bitmap_bytes(uint32_t n_records) { return round_up(n_records, 8) / 8; }

/* next_in_use() returns the oldest segment that has live records and an id above id, or NULL. */
static struct segment *next_in_use(const struct value_log *log, uint64_t id)
{
    struct segment *next = NULL;

    for (uint32_t slot = 1; slot < log->slots_end; slot++) {
        struct segment *s = log->slots[slot];

        if (s != NULL && s->live_bytes > 0 && s->id > id && (next == NULL || s->id < next->id))
            next = s;
    }
    return next;
}

void manifest_retire(struct value_log *log)
{
    if (log->has_manifest) disk_remove(log, MANIFEST);
    log->has_manifest = false;
}

/* ---- sync() ---------------------------------------------------------------------------------- */

static int sync_segment(struct value_log *log, struct segment *segment)
{
    char values[NAME_BYTES], labels[NAME_BYTES];
    int rc = 0;

    value_log_segment_name(segment->id, VALUES, values);
    if (segment->is_unsafe) return disk_damaged(log, values, "an earlier sync failed");
    if (!segment->is_dirty) return 0;
    int fd = disk_open(log, value_log_segment_name(segment->id, LABELS, labels), O_WRONLY);

    if (fd < 0) return fd;
    if (fdatasync(fd) != 0) rc = value_log_disk_failed(log, "sync", labels);
    else if (fdatasync(segment->values_fd) != 0) rc = value_log_disk_failed(log, "sync", values);
    close(fd);
    segment->is_dirty = false;
    segment->is_unsafe = rc != 0;
    return rc;
}

static int write_entries(const struct value_log *log, int fd, uint32_t n_segments)
{
    struct manifest_head head = {.version = VERSION, .n_segments = n_segments};
    uint64_t at = sizeof head;
    uint32_t i = 0;

    for (const struct segment *s = next_in_use(log, 0); s != NULL; s = next_in_use(log, s->id)) {
        size_t bytes = bitmap_bytes(s->end.record);
        struct manifest_entry entry = {.id = s->id,
                                       .labels_bytes = s->end.labels_at,
                                       .values_bytes = s->end.values_at,
                                       .slot = s->slot,
                                       .n_records = s->end.record,
                                       .live_check = disk_check(s->live, bytes, s->id)};

        entry.check = entry_check(&entry, i++, n_segments);
        if (disk_write(fd, &entry, sizeof entry, at) != 0 ||
            disk_write(fd, s->live, bytes, at + sizeof entry) != 0)
            return -1;
        at += sizeof entry + bytes;
    }
    memcpy(head.magic, MAGIC, sizeof head.magic);
    return disk_write(fd, &head, sizeof head, 0);
}

int value_log_manifest_write(struct value_log *log)
{
    uint32_t n_segments = 0;
    int rc, fd;

    log->has_manifest = false;
    if ((rc = disk_remove(log, MANIFEST)) != 0) return rc;
    for (struct segment *s = next_in_use(log, 0); s != NULL; s = next_in_use(log, s->id)) {
        if ((rc = sync_segment(log, s)) != 0) return rc;
        n_segments++;
    }
    if ((fd = disk_open(log, MANIFEST, O_WRONLY | O_CREAT)) < 0) return fd;
    if (write_entries(log, fd, n_segments) != 0 || fdatasync(fd) != 0 || fsync(log->dir_fd) != 0) {
        rc = value_log_disk_failed(log, "write", MANIFEST);
        disk_remove(log, MANIFEST);
    }
    close(fd);
    log->has_manifest = rc == 0;
    return rc;
}

/* ---- recover() ------------------------------------------------------------------------------- */

static bool is_plausible(const struct value_log *log, const struct manifest_entry *entry)
{
    return entry->slot > 0 && entry->slot < SLOTS && log->slots[entry->slot] == NULL &&
           entry->id > log->last_id && entry->n_records > 0 && entry->n_records <= RECORDS_MAX;
}

/* read_segment() reads entry i of the manifest at the offset *at, opens its segment and advances
 * *at. */
static int read_segment(struct value_log *log, int fd, uint64_t *at, uint32_t i,
                        uint32_t n_segments, struct segment **ret)
{
    struct manifest_entry entry;
    struct stat status;
    char name[NAME_BYTES];
    int rc;

    if (disk_read(fd, &entry, sizeof entry, *at) != 0)
        return value_log_disk_failed(log, "read", MANIFEST);
    if (entry.check != entry_check(&entry, i, n_segments) || !is_plausible(log, &entry))
        return disk_damaged(log, MANIFEST, "a segment entry is corrupt");
    struct segment *segment = *ret = segment_add(log, entry.slot, entry.id);
    size_t bytes = bitmap_bytes(entry.n_records);

    if (segment == NULL || segment_grow(log, segment, entry.n_records) != 0) return LOOM_E_NOMEM;
    if (disk_read(fd, segment->live, bytes, *at + sizeof entry) != 0)
        return value_log_disk_failed(log, "read", MANIFEST);
    if (entry.live_check != disk_check(segment->live, bytes, entry.id))
        return disk_damaged(log, MANIFEST, "the checksum of a bitmap does not match");
    *at += sizeof entry + bytes;
    segment->end = (struct cursor){entry.labels_bytes, entry.values_bytes, entry.n_records};
    segment_account(log, segment, &segment->end);
    if ((rc = value_log_segment_open(log, segment, O_RDONLY)) != 0) return rc;
    value_log_segment_name(entry.id, VALUES, name);
    if (fstat(segment->values_fd, &status) != 0) return value_log_disk_failed(log, "read", name);
    if ((uint64_t)status.st_size < round_up(entry.values_bytes, BLOCK_BYTES))
        return disk_damaged(log, name, "the file is truncated");
    return 0;
}

static int report_records(struct value_log *log, struct segment *segment,
                          int (*found)(void *to, const struct loom_storage_io *io), void *to)
{
    struct loom_storage_io records[RECORDS_AT_ONCE];
    struct cursor cursor = {0};
    char name[NAME_BYTES];
    int fd = disk_open(log, value_log_segment_name(segment->id, LABELS, name), O_RDONLY), rc = 0;

    if (fd < 0) return fd;
    while (rc == 0 && cursor.record < segment->end.record) {
        int n = segment_labels(log, segment, fd, cursor, records);

        if (n < 0) rc = n;
        for (int i = 0; i < n && rc == 0; cursor_pass(&cursor, &records[i++])) {
            if (!is_live(segment, cursor.record)) continue;
            segment->live_bytes += record_bytes(records[i].meta_bytes, records[i].value_bytes);
            rc = found(to, &records[i]);
        }
    }
    close(fd);
    return rc;
}

static int read_entries(struct value_log *log, int fd,
                        int (*found)(void *to, const struct loom_storage_io *io), void *to)
{
    struct manifest_head head;
    struct stat status;
    uint64_t at = sizeof head;

    if (fstat(fd, &status) != 0 || disk_read(fd, &head, sizeof head, 0) != 0)
        return value_log_disk_failed(log, "read", MANIFEST);
    if (memcmp(head.magic, MAGIC, sizeof head.magic) != 0)
        return disk_damaged(log, MANIFEST, "the file is not a manifest");
    if (head.version != VERSION)
        return disk_damaged(log, MANIFEST, "the version differs from the file name");
    for (uint32_t i = 0; i < head.n_segments; i++) {
        struct segment *segment = NULL;
        int rc = read_segment(log, fd, &at, i, head.n_segments, &segment);

        if (rc != 0 || (rc = report_records(log, segment, found, to)) != 0) return rc;
    }
    return at == (uint64_t)status.st_size
               ? 0
               : disk_damaged(log, MANIFEST, "unexpected data after the last entry");
}

int value_log_manifest_read(struct value_log *log,
                            int (*found)(void *to, const struct loom_storage_io *io), void *to)
{
    int fd = openat(log->dir_fd, MANIFEST, O_RDONLY | O_CLOEXEC | O_NOFOLLOW), rc = 0;

    if (fd < 0 && errno != ENOENT) return value_log_disk_failed(log, "open", MANIFEST);
    if (fd >= 0) {
        rc = read_entries(log, fd, found, to);
        close(fd);
    }
    return rc != 0 ? rc : disk_sweep(log);
}
