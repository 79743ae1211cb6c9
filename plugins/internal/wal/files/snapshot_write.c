/* This file writes a snapshot: one file for each Raft group, and then the manifest.
 *
 * Added records wait in one buffer per group, which grows up to the size of a block. All buffers
 * together hold at most BUFFERS_BYTES. When that limit would be exceeded, the largest buffer is
 * written early.
 *
 * A file is synced when it has PUSH_BYTES of unsynced data. When all files together have
 * PUSH_ALL_BYTES, the file with the most is synced. This keeps the WAL's fdatasync from waiting for
 * much snapshot data. */
#include <inttypes.h>
#include <lz4.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/snapshot_private.h"

#define OUTPUT_BYTES_MIN (4u << 10)
#define BUFFERS_BYTES (16u << 20)
#define PUSH_BYTES (1u << 20)
#define PUSH_ALL_BYTES (8u << 20)
#define SNAPSHOT_LZ4_ACCELERATION                                                                  \
    8 /* LZ4 acceleration factor. It makes compression nearly as fast as copying. */
#define OUT_BYTES (SNAPSHOT_BLOCK_HEAD_BYTES + SNAPSHOT_BLOCK_BYTES)

enum part_stage { PART_NONE, PART_OPEN, PART_WRITTEN, PART_RENAMED };

/* This struct is the state of one group's file while it is being written. */
struct part {
    enum part_stage stage;
    int fd;       /* File descriptor, or -1 unless the stage is PART_OPEN. */
    char *buffer; /* Complete records that have not been written yet. */
    uint32_t bytes, capacity;
    uint64_t n_buffered; /* Number of records in buffer. */
    uint64_t unsynced_bytes;
    /* Totals of the data written so far. sum.file_bytes is the next write offset. */
    struct snapshot_footer sum;
    struct snapshot_file file;
};

struct snapshot_writer {
    struct disk *disk;
    char *dir;
    struct snapshot_cut cut; /* The writer owns this copy, with its groups and configurations. */
    struct part *parts;      /* Array of cut.n_groups elements. */
    void *lz4;               /* State of the LZ4 compressor. */
    uint8_t *out; /* Buffer of OUT_BYTES for the header and the stored bytes of one block. */
    uint64_t buffers_bytes, unsynced_bytes, written_bytes;
    uint64_t reserve_bytes; /* Disk space to leave free. 0 disables the check. */
    /* True if this writer may have created the temporary or the final manifest. */
    bool manifest_part, manifest;
    struct error failed; /* First error, or code 0. After an error every operation fails. */
};

static int fail(struct snapshot_writer *w, struct error *error)
{
    ASSERT(w->failed.code != 0);
    if (error != NULL) *error = w->failed;
    return w->failed.code;
}

static void writer_path(const struct snapshot_writer *w, enum snapshot_name kind, uint16_t group,
                        char ret[SNAPSHOT_PATH_BYTES])
{
    snapshot_path(w->dir, kind, w->cut.sequence, group, ret);
}

/* disk_failed() records an I/O error at the current end of part's file as the writer's permanent
 * error. */
static int disk_failed(struct snapshot_writer *w, const struct part *part, const char *action,
                       int rc)
{
    char path[SNAPSHOT_PATH_BYTES];

    writer_path(w, SNAPSHOT_NAME_PART, part->file.group, path);
    return snapshot_disk_failed(&w->failed, path, part->sum.file_bytes, action, rc);
}

static int writer_no_memory(struct snapshot_writer *w, uint64_t bytes)
{
    return error_set(&w->failed, LOOM_E_NOMEM,
                     "cannot write snapshot %" PRIu64 ": out of memory allocating %" PRIu64
                     " bytes",
                     w->cut.sequence, bytes);
}

/* ---- begin and end --------------------------------------------------------------------------- */

static int cut_copy(const struct snapshot_cut *from, struct snapshot_cut *ret)
{
    size_t bytes = from->n_groups * sizeof *from->groups;
    struct snapshot_group *groups;
    char *config;

    for (uint32_t i = 0; i < from->n_groups; i++) bytes += from->groups[i].config.len;
    groups = mem_alloc(MEM_BACKGROUND, bytes);
    if (groups == NULL) return LOOM_E_NOMEM;
    config = (char *)(groups + from->n_groups);
    for (uint32_t i = 0; i < from->n_groups; i++) {
        struct loom_slice source = from->groups[i].config;

        ASSERT(i == 0 || from->groups[i - 1].group < from->groups[i].group);
        ASSERT(source.len <= SNAPSHOT_CONFIG_MAX);
        groups[i] = from->groups[i];
        groups[i].config = slice_of(config, source.len);
        if (source.len != 0) memcpy(config, source.data, source.len);
        config += source.len;
    }
    *ret = *from;
    ret->groups = groups;
    return 0;
}

static void writer_free(struct snapshot_writer *w)
{
    for (uint32_t i = 0; w->parts != NULL && i < w->cut.n_groups; i++) {
        if (w->parts[i].fd >= 0) w->disk->ops->close(w->disk, w->parts[i].fd);
        mem_free(MEM_BACKGROUND, w->parts[i].buffer);
    }
    mem_free(MEM_BACKGROUND, w->parts);
    mem_free(MEM_BACKGROUND, (void *)w->cut.groups);
    mem_free(MEM_BACKGROUND, w->dir);
    mem_free(MEM_BACKGROUND, w->lz4);
    mem_free(MEM_BACKGROUND, w->out);
    mem_free(MEM_BACKGROUND, w);
}

static int writer_make(struct disk *disk, const char *dir, const struct snapshot_cut *cut,
                       struct snapshot_writer **ret)
{
    struct snapshot_writer *w = mem_zalloc(MEM_BACKGROUND, sizeof *w);

    if (w == NULL) return LOOM_E_NOMEM;
    w->disk = disk;
    if (cut_copy(cut, &w->cut) != 0) goto out;
    w->parts = mem_zalloc(MEM_BACKGROUND, cut->n_groups * sizeof *w->parts);
    if (w->parts == NULL) goto out;
    for (uint32_t i = 0; i < cut->n_groups; i++) {
        struct snapshot_file *file = &w->parts[i].file;

        w->parts[i].fd = -1;
        file->group = cut->groups[i].group;
        file->sequence = cut->sequence;
        memcpy(file->node_uuid, cut->node_uuid, sizeof file->node_uuid);
    }
    w->dir = mem_strdup(MEM_BACKGROUND, dir);
    w->lz4 = mem_alloc(MEM_BACKGROUND, (size_t)LZ4_sizeofState());
    w->out = mem_alloc(MEM_BACKGROUND, OUT_BYTES);
    if (w->dir == NULL || w->lz4 == NULL || w->out == NULL) goto out;
    *ret = w;
    return 0;
out:
    writer_free(w);
    return LOOM_E_NOMEM;
}

int snapshot_begin(struct disk *disk, const char *dir, const struct snapshot_cut *cut,
                   struct snapshot_writer **ret, struct error *error)
{
    int rc;

    ASSERT(cut->n_groups > 0 && cut->n_groups <= WAL_GROUPS_MAX);
    rc = snapshot_clear(disk, dir, cut->sequence, error);
    if (rc != 0) return rc;
    if (writer_make(disk, dir, cut, ret) == 0) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot start snapshot %" PRIu64 ": out of memory",
                     cut->sequence);
}

/* remove_files() deletes all files that the writer may have created. snapshot_sweep() later removes
 * any that cannot be deleted now. */
static void remove_files(struct snapshot_writer *w)
{
    const struct disk_ops *ops = w->disk->ops;
    char path[SNAPSHOT_PATH_BYTES];

    if (w->manifest) { /* Delete the manifest first, so that it never outlives its files. */
        writer_path(w, SNAPSHOT_NAME_MANIFEST, 0, path);
        (void)ops->unlink(w->disk, path);
        (void)ops->sync_dir(w->disk, w->dir);
    }
    if (w->manifest_part) {
        writer_path(w, SNAPSHOT_NAME_MANIFEST_PART, 0, path);
        (void)ops->unlink(w->disk, path);
    }
    for (uint32_t i = 0; i < w->cut.n_groups; i++) {
        if (w->parts[i].stage == PART_NONE) continue;
        writer_path(w, w->parts[i].stage == PART_RENAMED ? SNAPSHOT_NAME_SNAP : SNAPSHOT_NAME_PART,
                    w->parts[i].file.group, path);
        (void)ops->unlink(w->disk, path);
    }
}

void snapshot_abort(struct snapshot_writer *w)
{
    remove_files(w);
    writer_free(w);
}

void snapshot_set_reserve(struct snapshot_writer *w, uint64_t bytes) { w->reserve_bytes = bytes; }

uint64_t snapshot_written(const struct snapshot_writer *w) { return w->written_bytes; }

/* ---- blocks ---------------------------------------------------------------------------------- */

static int part_sync(struct snapshot_writer *w, struct part *part)
{
    int rc = w->disk->ops->sync(w->disk, part->fd);

    if (rc != 0) return disk_failed(w, part, "sync", rc);
    w->unsynced_bytes -= part->unsynced_bytes;
    part->unsynced_bytes = 0;
    return 0;
}

/* push() syncs a file if it, or all files together, have too much unsynced data. */
static int push(struct snapshot_writer *w, struct part *part)
{
    struct part *most = part;

    if (part->unsynced_bytes >= PUSH_BYTES) return part_sync(w, part);
    if (w->unsynced_bytes < PUSH_ALL_BYTES) return 0;
    for (uint32_t i = 0; i < w->cut.n_groups; i++)
        if (w->parts[i].unsynced_bytes > most->unsynced_bytes) most = &w->parts[i];
    return part_sync(w, most);
}

/* check_free_space() fails if writing bytes would leave too little free disk space. It runs for
 * every block, because the check takes microseconds and writing a block takes hundreds of them. */
static int check_free_space(struct snapshot_writer *w, size_t bytes)
{
    int64_t n_free = w->reserve_bytes != 0 ? w->disk->ops->free_bytes(w->disk, w->dir) : -1;

    if (n_free < 0 || (uint64_t)n_free >= w->reserve_bytes + bytes) return 0;
    return error_set(&w->failed, LOOM_E_NOSPACE,
                     "not enough disk space in %s: %" PRIi64
                     " bytes are free, too few for snapshot %" PRIu64
                     ", because the WAL may need %" PRIu64
                     " bytes (persistence.reserve plus one segment). Free some space",
                     w->dir, n_free, w->cut.sequence, w->reserve_bytes);
}

static int part_write(struct snapshot_writer *w, struct part *part, const void *from, size_t bytes)
{
    int rc = check_free_space(w, bytes);

    if (rc != 0) return rc;
    rc = disk_write_all(w->disk, part->fd, part->sum.file_bytes, from, bytes);
    if (rc != 0) return disk_failed(w, part, "write", rc);
    part->sum.file_bytes += bytes;
    part->unsynced_bytes += bytes;
    w->unsynced_bytes += bytes;
    w->written_bytes += bytes;
    return push(w, part);
}

static int part_open(struct snapshot_writer *w, struct part *part)
{
    uint8_t head[SNAPSHOT_HEAD_BYTES];
    char path[SNAPSHOT_PATH_BYTES];
    int fd;

    if (part->stage == PART_OPEN) return 0;
    writer_path(w, SNAPSHOT_NAME_PART, part->file.group, path);
    fd = w->disk->ops->open(w->disk, path, DISK_CREATE);
    if (fd < 0) return disk_failed(w, part, "create", fd);
    part->fd = fd;
    part->stage = PART_OPEN;
    part->sum.crc = snapshot_head_encode(&part->file, head);
    return part_write(w, part, head, sizeof head);
}

static int write_block(struct snapshot_writer *w, struct part *part, struct loom_slice raw,
                       uint64_t rest_bytes, uint64_t n_records)
{
    uint8_t *stored = w->out + SNAPSHOT_BLOCK_HEAD_BYTES;
    struct snapshot_block block = {
        .raw_bytes = (uint32_t)raw.len,
        .rest_bytes = rest_bytes,
        .n_records = (uint32_t)n_records,
    };
    int rc = part_open(w, part);
    int n;

    if (rc != 0) return rc;
    /* The output limit is one byte less than the input, so compression fails unless the data
     * shrinks. */
    n = LZ4_compress_fast_extState(w->lz4, raw.data, (char *)stored, (int)raw.len, (int)raw.len - 1,
                                   SNAPSHOT_LZ4_ACCELERATION);
    if (n <= 0) memcpy(stored, raw.data, raw.len);
    block.coding = n > 0 ? SNAPSHOT_LZ4 : SNAPSHOT_RAW;
    block.stored_bytes = n > 0 ? (uint32_t)n : block.raw_bytes;
    snapshot_block_encode(&block, part->sum.crc, stored, w->out);
    rc = part_write(w, part, w->out, SNAPSHOT_BLOCK_HEAD_BYTES + block.stored_bytes);
    if (rc != 0) return rc;
    part->sum.crc = block.crc;
    part->sum.n_blocks++;
    part->sum.n_records += n_records;
    part->sum.raw_bytes += raw.len;
    return 0;
}

/* write_records() writes records that belong together into as many blocks as necessary, all of
 * about the same size. */
static int write_records(struct snapshot_writer *w, struct part *part, struct loom_slice records,
                         uint64_t n_records)
{
    size_t n_blocks = (records.len + SNAPSHOT_BLOCK_BYTES - 1) / SNAPSHOT_BLOCK_BYTES;
    size_t each = (records.len + n_blocks - 1) / n_blocks;
    int rc = 0;

    while (records.len > 0 && rc == 0) {
        size_t bytes = records.len < each ? records.len : each;
        uint64_t rest = records.len - bytes;

        rc = write_block(w, part, slice_of(records.data, bytes), rest, rest == 0 ? n_records : 0);
        records = slice_of(records.data + bytes, rest);
    }
    return rc;
}

static int flush(struct snapshot_writer *w, struct part *part)
{
    struct loom_slice records = {part->buffer, part->bytes};
    uint64_t n = part->n_buffered;

    part->bytes = 0;
    part->n_buffered = 0;
    return records.len != 0 ? write_records(w, part, records, n) : 0;
}

static void buffer_free(struct snapshot_writer *w, struct part *part)
{
    w->buffers_bytes -= part->capacity;
    mem_free(MEM_BACKGROUND, part->buffer);
    part->buffer = NULL;
    part->capacity = 0;
}

/* buffer_grow() makes part's buffer hold bytes, which is at most a block. It flushes and frees the
 * buffers of other groups if the total would exceed BUFFERS_BYTES. */
static int buffer_grow(struct snapshot_writer *w, struct part *part, uint32_t bytes)
{
    uint32_t capacity = part->capacity ? part->capacity : OUTPUT_BYTES_MIN;
    char *buffer;
    int rc;

    while (capacity < bytes) capacity *= 2;
    while (w->buffers_bytes - part->capacity + capacity > BUFFERS_BYTES) {
        struct part *largest = NULL;

        for (uint32_t i = 0; i < w->cut.n_groups; i++)
            if (&w->parts[i] != part &&
                (largest == NULL || w->parts[i].capacity > largest->capacity))
                largest = &w->parts[i];
        /* One buffer alone is far below the limit. */
        ASSERT(largest != NULL && largest->capacity > 0);
        rc = flush(w, largest);
        if (rc != 0) return rc;
        buffer_free(w, largest);
    }
    buffer = mem_realloc(MEM_BACKGROUND, part->buffer, capacity);
    if (buffer == NULL) return writer_no_memory(w, capacity);
    w->buffers_bytes += capacity - part->capacity;
    part->buffer = buffer;
    part->capacity = capacity;
    return 0;
}

static int add_records(struct snapshot_writer *w, struct part *part, struct loom_slice records,
                       uint64_t n)
{
    int rc = 0;

    if (part->bytes + records.len > SNAPSHOT_BLOCK_BYTES) rc = flush(w, part);
    if (rc != 0) return rc;
    /* Write half a block or more directly, without copying it into the buffer. */
    if (part->bytes == 0 && records.len >= SNAPSHOT_BLOCK_BYTES / 2)
        return write_records(w, part, records, n);
    if (part->bytes + records.len > part->capacity)
        rc = buffer_grow(w, part, part->bytes + (uint32_t)records.len);
    if (rc != 0) return rc;
    memcpy(part->buffer + part->bytes, records.data, records.len);
    part->bytes += (uint32_t)records.len;
    part->n_buffered += n;
    return 0;
}

static struct part *part_of(struct snapshot_writer *w, uint16_t group)
{
    struct part *part = NULL;

    for (uint32_t i = 0; i < w->cut.n_groups && part == NULL; i++)
        if (w->parts[i].file.group == group) part = &w->parts[i];
    ASSERT(part != NULL);
    return part;
}

int snapshot_add(struct snapshot_writer *w, uint16_t group, struct loom_slice records, uint64_t n,
                 struct error *error)
{
    struct part *part = part_of(w, group);

    ASSERT(n <= records.len && (n != 0) == (records.len != 0));
    if (w->failed.code != 0) return fail(w, error);
    if (records.len > SNAPSHOT_GATHERED_MAX || n > UINT32_MAX)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot write snapshot %" PRIu64
                         ": %zu bytes of records in one call exceed the limit of %llu",
                         w->cut.sequence, records.len, SNAPSHOT_GATHERED_MAX);
    if (n == 0 || add_records(w, part, records, n) == 0) return 0;
    return fail(w, error);
}

int snapshot_add_large(struct snapshot_writer *w, uint16_t group, struct loom_slice head,
                       struct loom_slice rest, uint64_t n, struct error *error)
{
    struct part *part = part_of(w, group);

    ASSERT(head.len > 0 && head.len <= SNAPSHOT_BLOCK_BYTES && n > 0);
    ASSERT(rest.len > 0 && head.len + rest.len <= SNAPSHOT_GATHERED_MAX);
    if (w->failed.code != 0 || flush(w, part) != 0 ||
        write_block(w, part, head, rest.len, 0) != 0 || write_records(w, part, rest, n) != 0)
        return fail(w, error);
    return 0;
}

/* ---- commit ---------------------------------------------------------------------------------- */

/* part_finish() writes the buffered records and the footer, and then syncs and closes the file. */
static int part_finish(struct snapshot_writer *w, struct part *part)
{
    uint8_t footer[SNAPSHOT_FOOTER_BYTES];
    uint32_t seed;
    int rc = part_open(w, part);

    if (rc == 0) rc = flush(w, part);
    if (rc != 0) return rc;
    buffer_free(w, part);
    seed = part->sum.crc;
    part->sum.file_bytes += sizeof footer; /* The size in the footer includes the footer. */
    snapshot_footer_encode(&part->sum, seed, footer);
    part->sum.file_bytes -= sizeof footer;
    rc = part_write(w, part, footer, sizeof footer);
    if (rc == 0) rc = part_sync(w, part);
    if (rc != 0) return rc;
    w->disk->ops->close(w->disk, part->fd);
    part->fd = -1;
    part->stage = PART_WRITTEN;
    part->file.n_records = part->sum.n_records;
    part->file.raw_bytes = part->sum.raw_bytes;
    part->file.file_bytes = part->sum.file_bytes;
    part->file.crc = part->sum.crc;
    return 0;
}

static int part_verify(struct snapshot_writer *w, const struct part *part)
{
    static const struct snapshot_visitor verify_only = {0};
    char path[SNAPSHOT_PATH_BYTES];

    writer_path(w, SNAPSHOT_NAME_PART, part->file.group, path);
    return snapshot_file_read(w->disk, path, &part->file, &verify_only, &w->failed);
}

static int part_rename(struct snapshot_writer *w, struct part *part)
{
    char from[SNAPSHOT_PATH_BYTES], to[SNAPSHOT_PATH_BYTES];
    int rc;

    writer_path(w, SNAPSHOT_NAME_PART, part->file.group, from);
    writer_path(w, SNAPSHOT_NAME_SNAP, part->file.group, to);
    rc = w->disk->ops->rename(w->disk, from, to);
    if (rc != 0) return disk_failed(w, part, "rename", rc);
    part->stage = PART_RENAMED;
    return 0;
}

static int dir_sync(struct snapshot_writer *w)
{
    int rc = w->disk->ops->sync_dir(w->disk, w->dir);

    return rc == 0 ? 0 : snapshot_disk_failed(&w->failed, w->dir, 0, "sync the directory", rc);
}

/* manifest_write() writes the manifest to its temporary file and syncs it. It then reads the file
 * back and parses it as a check. */
static int manifest_write(struct snapshot_writer *w, const char *path, struct loom_slice text)
{
    struct snapshot_found found;
    char *again = mem_alloc(MEM_BACKGROUND, text.len);
    int fd = -1, rc;
    ssize_t n;

    if (again == NULL) return writer_no_memory(w, text.len);
    fd = w->disk->ops->open(w->disk, path, DISK_CREATE);
    if (fd < 0) {
        rc = snapshot_disk_failed(&w->failed, path, 0, "create", fd);
        goto out;
    }
    w->manifest_part = true;
    rc = disk_write_all(w->disk, fd, 0, text.data, text.len);
    if (rc == 0) rc = w->disk->ops->sync(w->disk, fd);
    if (rc != 0) {
        rc = snapshot_disk_failed(&w->failed, path, 0, "write and sync", rc);
        goto out;
    }
    n = disk_read_all(w->disk, fd, 0, again, text.len);
    if (n < 0) {
        rc = snapshot_disk_failed(&w->failed, path, 0, "read", (int)n);
        goto out;
    }
    rc = snapshot_manifest_decode(slice_of(again, (size_t)n), path, w->cut.sequence, &found,
                                  &w->failed);
    if (rc == 0) snapshot_found_free(&found);
out:
    if (fd >= 0) w->disk->ops->close(w->disk, fd);
    mem_free(MEM_BACKGROUND, again);
    return rc;
}

static int manifest_publish(struct snapshot_writer *w)
{
    struct snapshot_file *files = mem_alloc(MEM_BACKGROUND, w->cut.n_groups * sizeof *files);
    char from[SNAPSHOT_PATH_BYTES], to[SNAPSHOT_PATH_BYTES];
    struct loom_slice text = {0};
    int rc;

    if (files == NULL) return writer_no_memory(w, w->cut.n_groups * sizeof *files);
    for (uint32_t i = 0; i < w->cut.n_groups; i++) files[i] = w->parts[i].file;
    rc = snapshot_manifest_encode(&w->cut, files, clock_unix_ms(), &text);
    mem_free(MEM_BACKGROUND, files);
    if (rc != 0) return writer_no_memory(w, SNAPSHOT_NAME_BYTES);
    writer_path(w, SNAPSHOT_NAME_MANIFEST_PART, 0, from);
    writer_path(w, SNAPSHOT_NAME_MANIFEST, 0, to);
    rc = manifest_write(w, from, text);
    if (rc == 0) {
        rc = w->disk->ops->rename(w->disk, from, to);
        if (rc == 0) w->manifest = true;
        else snapshot_disk_failed(&w->failed, to, 0, "rename the temporary manifest", rc);
    }
    if (rc == 0) rc = dir_sync(w);
    mem_free(MEM_BACKGROUND, (void *)text.data);
    return rc;
}

static int commit(struct snapshot_writer *w)
{
    uint32_t n = w->cut.n_groups;
    int rc = 0;

    for (uint32_t i = 0; i < n && rc == 0; i++) rc = part_finish(w, &w->parts[i]);
    for (uint32_t i = 0; i < n && rc == 0; i++) rc = part_verify(w, &w->parts[i]);
    for (uint32_t i = 0; i < n && rc == 0; i++) rc = part_rename(w, &w->parts[i]);
    if (rc == 0) rc = dir_sync(w);
    return rc != 0 ? rc : manifest_publish(w);
}

int snapshot_commit(struct snapshot_writer *w, struct snapshot_totals *ret, struct error *error)
{
    struct snapshot_totals totals = {0};
    int rc = w->failed.code;

    if (rc == 0) rc = commit(w);
    if (rc != 0) {
        rc = fail(w, error);
        snapshot_abort(w);
        return rc;
    }
    for (uint32_t i = 0; i < w->cut.n_groups; i++) {
        totals.n_records += w->parts[i].file.n_records;
        totals.raw_bytes += w->parts[i].file.raw_bytes;
        totals.disk_bytes += w->parts[i].file.file_bytes;
    }
    *ret = totals;
    writer_free(w);
    return 0;
}
