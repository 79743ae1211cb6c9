/* This file handles the names and headers of WAL segment files. See segment.h. */
#include "plugins/internal/wal/files/segment.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "plugins/common/array_sort.h"

#define QUARANTINE_NAMES 1000
#define COPY_BYTES (1u << 20)

static const char magic[8] = {'L', 'O', 'O', 'M', '-', 'W', 'A', 'L'};

/* This is the on-disk layout of a segment header. */
struct raw {
    char magic[8];
    uint32_t version;
    uint32_t unsynced_bytes; /* The difference first - synced, capped at 2^32 - 1. */
    uint64_t number, first;
    uint8_t node_uuid[16];
    uint64_t identity;
    uint32_t zero;
    uint32_t crc;
};
static_assert(sizeof(struct raw) == SEGMENT_HEADER_BYTES,
              "the segment header must have no padding");

void segment_name(char at[SEGMENT_NAME_BYTES], uint64_t number)
{
    snprintf(at, SEGMENT_NAME_BYTES, "%016" PRIx64 ".dat", number);
}

int segment_path(char at[SEGMENT_PATH_BYTES], const char *dir, uint64_t number, const char *name,
                 struct error *error)
{
    char own[SEGMENT_NAME_BYTES];

    segment_name(own, number);
    if (snprintf(at, SEGMENT_PATH_BYTES, "%s/%s", dir, name ? name : own) >=
        (int)SEGMENT_PATH_BYTES)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot build a WAL file name: the path is too long: %.200s...", dir);
    return 0;
}

int segment_io_error(struct error *error, const char *dir, uint64_t number, const char *action,
                     int rc)
{
    return error_set(error, LOOM_E_IO, "cannot %s WAL segment %s/%016" PRIx64 ".dat: %s", action,
                     dir, number, strerror(-rc));
}

static uint32_t seed_of(const struct segment *segment)
{
    uint32_t seed = crc32c(0, segment->node_uuid, sizeof segment->node_uuid);

    return crc32c(seed, &segment->number, sizeof segment->number);
}

int segment_begin(struct disk *disk, int fd, struct segment *segment)
{
    uint64_t unsynced = segment->first - segment->synced;
    struct raw raw = {.version = SEGMENT_VERSION,
                      .unsynced_bytes = unsynced > UINT32_MAX ? UINT32_MAX : (uint32_t)unsynced,
                      .number = segment->number,
                      .first = segment->first,
                      .identity = disk_identity(disk, fd)};

    memcpy(raw.magic, magic, sizeof magic);
    memcpy(raw.node_uuid, segment->node_uuid, sizeof raw.node_uuid);
    raw.crc = crc32c(0, &raw, sizeof raw - sizeof raw.crc);
    segment->seed = seed_of(segment);
    segment->end = segment->first;
    return disk_write_all(disk, fd, 0, &raw, sizeof raw);
}

/* fault_of() returns the reason why raw is not a valid header for segment number, or NULL if it is
 * valid. */
static const char *fault_of(const struct raw *raw, ssize_t bytes, uint64_t number)
{
    if (bytes < (ssize_t)sizeof *raw) return "the file is shorter than a header";
    if (memcmp(raw->magic, magic, sizeof magic) != 0) return "the file is not a WAL segment";
    if (raw->crc != crc32c(0, raw, sizeof *raw - sizeof raw->crc))
        return "the header's checksum does not match";
    if (raw->number != number)
        return "the header has a different segment number, so the file was renamed";
    return NULL;
}

int segment_open(struct disk *disk, const char *dir, uint64_t number, enum disk_open_mode how,
                 struct segment *ret, int *ret_fd, struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    const char *fault;
    struct raw raw;
    uint64_t identity;
    int64_t size;
    ssize_t n;
    int fd, rc = segment_path(path, dir, number, NULL, error);

    if (rc != 0) return rc;
    fd = disk->ops->open(disk, path, how);
    if (fd < 0) return segment_io_error(error, dir, number, "open", fd);
    size = disk->ops->size(disk, fd);
    n = size < 0 ? (ssize_t)size : disk_read_all(disk, fd, 0, &raw, sizeof raw);
    if (n < 0) {
        rc = segment_io_error(error, dir, number, "read the header (offset 0) of", (int)n);
    } else if ((fault = fault_of(&raw, n, number)) != NULL) {
        rc = error_set(error, LOOM_E_CORRUPT,
                       "invalid WAL segment %s: offset 0: %s. Check all segments with `loomctl wal "
                       "verify`, and restore this file from a backup",
                       path, fault);
    } else if (raw.version != SEGMENT_VERSION) {
        rc = disk_unsupported_version(path, raw.version, SEGMENT_VERSION, error);
    }
    if (rc != 0) {
        disk->ops->close(disk, fd);
        return rc;
    }
    identity = disk_identity(disk, fd);
    *ret = (struct segment){.number = number,
                            .first = raw.first,
                            .bytes = (uint64_t)size,
                            .end = raw.first,
                            .copied = identity == 0 || identity != raw.identity};
    ret->synced = raw.first - (raw.unsynced_bytes < raw.first ? raw.unsynced_bytes : raw.first);
    memcpy(ret->node_uuid, raw.node_uuid, sizeof ret->node_uuid);
    ret->seed = seed_of(ret);
    *ret_fd = fd;
    return 0;
}

int segment_read_header(struct disk *disk, const char *dir, uint64_t number, struct segment *ret,
                        struct error *error)
{
    int fd, rc = segment_open(disk, dir, number, DISK_READ, ret, &fd, error);

    if (rc == 0) disk->ops->close(disk, fd);
    return rc;
}

/* ---- listing and quarantine ------------------------------------------------------------------ */

struct listing {
    uint64_t *numbers;
    size_t n, capacity;
};

/* number_of() returns the segment number in a file name, or 0 if the file is not a segment. */
static uint64_t number_of(const char *name)
{
    uint64_t number = strtoull(name, NULL, 16);
    char again[SEGMENT_NAME_BYTES];

    segment_name(again, number);
    return strcmp(again, name) == 0 ? number : 0;
}

static int list_one(void *arg, const char *name)
{
    struct listing *listing = arg;
    uint64_t number = number_of(name);

    if (number == 0) return 0;
    if (listing->n == listing->capacity) {
        size_t capacity = listing->capacity ? listing->capacity * 2 : 64;
        uint64_t *grown = mem_realloc(MEM_LOG, listing->numbers, capacity * sizeof *grown);
        if (grown == NULL) return -ENOMEM;
        listing->numbers = grown;
        listing->capacity = capacity;
    }
    listing->numbers[listing->n++] = number;
    return 0;
}

int segment_list(struct disk *disk, const char *dir, uint64_t **ret_numbers, size_t *ret_n,
                 struct error *error)
{
    struct listing listing = {0};
    int rc = disk->ops->list(disk, dir, list_one, &listing);

    if (rc != 0) {
        mem_free(MEM_LOG, listing.numbers);
        return error_set(error, rc == -ENOMEM ? LOOM_E_NOMEM : LOOM_E_IO,
                         "cannot list data directory %s: %s", dir, strerror(-rc));
    }
    if (listing.n > 0)
        array_sort(listing.numbers, listing.n, sizeof *listing.numbers, array_compare_u64);
    *ret_numbers = listing.numbers;
    *ret_n = listing.n;
    return 0;
}

/* quarantine_create() creates an empty file with an unused name in quarantine/. It returns the name
 * in path and the descriptor in *ret_fd. */
static int quarantine_create(struct disk *disk, const char *dir, uint64_t number,
                             char path[SEGMENT_PATH_BYTES], int *ret_fd, struct error *error)
{
    char name[SEGMENT_NAME_BYTES + 32];
    int rc;

    rc = segment_path(path, dir, 0, SEGMENT_QUARANTINE, error);
    if (rc != 0) return rc;
    rc = disk->ops->make_dir(disk, path);
    if (rc != 0)
        return error_set(error, LOOM_E_IO, "cannot create quarantine directory %s: %s", path,
                         strerror(-rc));
    for (int i = 0; i < QUARANTINE_NAMES; i++) {
        snprintf(name, sizeof name, SEGMENT_QUARANTINE "/%016" PRIx64 ".dat", number);
        if (i > 0) snprintf(name + strlen(name), 8, ".%d", i);
        if ((rc = segment_path(path, dir, 0, name, error)) != 0) return rc;
        rc = disk->ops->open(disk, path, DISK_CREATE);
        if (rc != -EEXIST) break;
    }
    if (rc < 0)
        return error_set(error, LOOM_E_IO, "cannot create quarantine file %s: %s", path,
                         strerror(-rc));
    *ret_fd = rc;
    return 0;
}

int segment_quarantine(struct disk *disk, const char *dir, uint64_t number, struct error *error)
{
    char from[SEGMENT_PATH_BYTES], to[SEGMENT_PATH_BYTES];
    int fd, rc = quarantine_create(disk, dir, number, to, &fd, error);

    if (rc != 0) return rc;
    disk->ops->close(disk, fd);
    if ((rc = segment_path(from, dir, number, NULL, error)) != 0) return rc;
    rc = disk->ops->rename(disk, from, to);
    return rc == 0 ? 0 : segment_io_error(error, dir, number, "quarantine", rc);
}

int segment_quarantine_copy(struct disk *disk, const char *dir, uint64_t number, int fd,
                            uint64_t bytes, struct error *error)
{
    char path[SEGMENT_PATH_BYTES], *chunk = mem_alloc(MEM_LOG, COPY_BYTES);
    uint64_t at = 0;
    ssize_t n = 0;
    int to, rc;

    if (chunk == NULL)
        return error_set(error, LOOM_E_NOMEM,
                         "cannot copy a WAL segment to quarantine: out of memory");
    rc = quarantine_create(disk, dir, number, path, &to, error);
    if (rc != 0) goto out;
    for (; at < bytes && n >= 0; at += (uint64_t)n) {
        n = disk_read_all(disk, fd, at, chunk, bytes - at < COPY_BYTES ? bytes - at : COPY_BYTES);
        if (n == 0) break;
        if (n > 0 && (rc = disk_write_all(disk, to, at, chunk, (size_t)n)) != 0) n = rc;
    }
    rc = n < 0 ? (int)n : disk->ops->sync(disk, to);
    disk->ops->close(disk, to);
    if (rc != 0) {
        error_set(error, LOOM_E_IO, "cannot write quarantine file %s: %s", path, strerror(-rc));
        disk->ops->unlink(disk, path);
        rc = LOOM_E_IO;
    }
out:
    mem_free(MEM_LOG, chunk);
    return rc;
}
