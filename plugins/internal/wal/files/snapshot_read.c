/* This file reads a snapshot's group file and validates all of it. It is used to verify a snapshot,
 * to load it, and to read back a file that has just been written. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "core/base/buffer_poison.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/files/snapshot_private.h"

#define READ_BYTES (1u << 20) /* Size of the read-ahead buffer. */
#define LZ4_RATIO_MAX 255u    /* An LZ4 block expands by this factor at most. */

struct snapshot_reader {
    struct disk *disk;
    struct snapshot_file file;
    struct snapshot_visitor visitor;
    struct error *error;
    int fd;
    /* Read-ahead buffer. It holds filled bytes from the file offset offset on, and the first used
     * of them have been processed. */
    uint8_t *buffer;
    size_t capacity, filled, used;
    uint64_t offset;
    uint8_t *unpacked; /* Decompression buffer of SNAPSHOT_BLOCK_BYTES, allocated on first use. */
    uint8_t *gathered; /* Buffer that reassembles records that span several blocks. */
    uint64_t gathered_bytes, gathered_capacity, rest_bytes;
    uint32_t crc; /* CRC of the previous block or the header. It seeds the next CRC. */
    struct snapshot_footer sum; /* Totals of the blocks read so far. */
    char path[];
};

static uint64_t at(const struct snapshot_reader *r) { return r->offset + r->used; }

static int snapshot_corrupt(struct snapshot_reader *r, const char *why)
{
    return error_set(r->error, LOOM_E_CORRUPT,
                     "corrupt snapshot file %s: offset %" PRIu64
                     ": %s; this snapshot cannot be used",
                     r->path, at(r), why);
}

static int reader_no_memory(struct snapshot_reader *r, uint64_t bytes)
{
    return error_set(r->error, LOOM_E_NOMEM,
                     "cannot read snapshot file %s: offset %" PRIu64
                     ": out of memory allocating %" PRIu64 " bytes",
                     r->path, at(r), bytes);
}

/* need_snapshot_bytes() makes the next bytes of the file available contiguously at buffer + used.
 * bytes is at most the size of a block with its header. */
static int need_snapshot_bytes(struct snapshot_reader *r, size_t bytes)
{
    uint64_t left = r->file.file_bytes - at(r);
    size_t want;
    ssize_t n;

    if (r->filled - r->used >= bytes) return 0;
    if (left < bytes) return snapshot_corrupt(r, "a block extends beyond the end of the file");
    memmove(r->buffer, r->buffer + r->used, r->filled - r->used);
    r->offset += r->used;
    r->filled -= r->used;
    r->used = 0;
    want = r->capacity - r->filled;
    if (want > left - r->filled) want = (size_t)(left - r->filled);
    n = disk_read_all(r->disk, r->fd, r->offset + r->filled, r->buffer + r->filled, want);
    if (n < 0)
        return snapshot_disk_failed(r->error, r->path, r->offset + r->filled, "read", (int)n);
    r->filled += (size_t)n;
    if (r->visitor.progress != NULL) r->visitor.progress(r->visitor.arg, (uint64_t)n);
    return (size_t)n == want ? 0 : snapshot_corrupt(r, "unexpected end of file");
}

static int open_group_file(struct snapshot_reader *r)
{
    int64_t size;

    r->fd = r->disk->ops->open(r->disk, r->path, DISK_READ);
    if (r->fd == -ENOENT)
        return error_set(r->error, LOOM_E_CORRUPT,
                         "cannot read snapshot file %s: offset 0: the file is missing; this "
                         "snapshot cannot be used",
                         r->path);
    if (r->fd < 0) return snapshot_disk_failed(r->error, r->path, 0, "open", r->fd);
    size = r->disk->ops->size(r->disk, r->fd);
    if (size < 0) return snapshot_disk_failed(r->error, r->path, 0, "get the file size", (int)size);
    if ((uint64_t)size != r->file.file_bytes)
        return error_set(r->error, LOOM_E_CORRUPT,
                         "corrupt snapshot file %s: offset %" PRIi64
                         ": the file ends here, but should have %" PRIu64
                         " bytes; this snapshot cannot be used",
                         r->path, size, r->file.file_bytes);
    r->capacity = r->file.file_bytes < READ_BYTES ? (size_t)r->file.file_bytes : READ_BYTES;
    r->buffer = mem_alloc(MEM_BACKGROUND, r->capacity);
    return r->buffer != NULL ? 0 : reader_no_memory(r, r->capacity);
}

static int deliver_records(struct snapshot_reader *r, const void *records, uint64_t bytes,
                           uint32_t n)
{
    if (r->visitor.each == NULL) return 0;
    struct loom_slice borrowed = buffer_borrow(slice_of(records, bytes));
    int rc = r->visitor.each(r->visitor.arg, r->file.group, borrowed, n, r->error);

    buffer_return(borrowed, slice_of(records, bytes));
    return rc;
}

/* gather_begin() allocates the buffer for records that span this block and the following blocks. It
 * accepts the length in the block's header only if the rest of the file could decompress to that
 * much. */
static int gather_begin(struct snapshot_reader *r, const struct snapshot_block *block)
{
    uint64_t bytes = block->raw_bytes + block->rest_bytes;

    if (bytes / LZ4_RATIO_MAX > r->file.file_bytes - at(r))
        return snapshot_corrupt(r,
                                "the continuation length of a block exceeds the rest of the file");
    r->gathered_bytes = 0;
    if (r->visitor.each == NULL || bytes <= r->gathered_capacity) return 0;
    mem_free(MEM_BACKGROUND, r->gathered);
    r->gathered_capacity = 0;
    r->gathered = bytes <= LOAD_SMALL_BYTES || load_has_memory(bytes)
                      ? mem_alloc(MEM_BACKGROUND, bytes)
                      : NULL;
    if (r->gathered == NULL) return reader_no_memory(r, bytes);
    r->gathered_capacity = bytes;
    return 0;
}

/* gather() appends one block of a multi-block run to r->gathered. After the last block it delivers
 * the reassembled records. */
static int gather(struct snapshot_reader *r, const struct snapshot_block *block, const void *stored)
{
    uint8_t *to = r->unpacked;
    int rc;

    if (r->rest_bytes == 0) {
        rc = gather_begin(r, block);
        if (rc != 0) return rc;
    } else if (block->raw_bytes + block->rest_bytes != r->rest_bytes) {
        return snapshot_corrupt(r, "a block does not continue the previous block");
    }
    if (r->visitor.each != NULL) to = r->gathered + r->gathered_bytes;
    if (!snapshot_block_unpack(block, stored, to))
        return snapshot_corrupt(r, "a block cannot be decompressed (LZ4)");
    r->gathered_bytes += block->raw_bytes;
    r->rest_bytes = block->rest_bytes;
    if (r->rest_bytes != 0) return 0;
    rc = deliver_records(r, r->gathered, r->gathered_bytes, block->n_records);
    /* Large records are rare, so do not keep a large buffer. */
    if (r->gathered_capacity > READ_BYTES) {
        mem_free(MEM_BACKGROUND, r->gathered);
        r->gathered = NULL;
        r->gathered_capacity = 0;
    }
    return rc;
}

static int block_take(struct snapshot_reader *r, const struct snapshot_block *block,
                      const void *stored)
{
    if (r->unpacked == NULL) {
        r->unpacked = mem_alloc(MEM_BACKGROUND, SNAPSHOT_BLOCK_BYTES);
        if (r->unpacked == NULL) return reader_no_memory(r, SNAPSHOT_BLOCK_BYTES);
    }
    if (r->rest_bytes != 0 || block->rest_bytes != 0) return gather(r, block, stored);
    if (block->coding == SNAPSHOT_RAW)
        return deliver_records(r, stored, block->raw_bytes, block->n_records);
    if (!snapshot_block_unpack(block, stored, r->unpacked))
        return snapshot_corrupt(r, "a block cannot be decompressed (LZ4)");
    return deliver_records(r, r->unpacked, block->raw_bytes, block->n_records);
}

static int head_take(struct snapshot_reader *r)
{
    const char *why;
    int rc = need_snapshot_bytes(r, SNAPSHOT_HEAD_BYTES);

    if (rc != 0) return rc;
    rc = snapshot_head_decode(r->buffer + r->used, &r->file, &r->crc, &why);
    if (rc != 0) return snapshot_corrupt(r, why);
    r->used += SNAPSHOT_HEAD_BYTES;
    return 0;
}

static int block_next(struct snapshot_reader *r)
{
    struct snapshot_block block;
    const uint8_t *head;
    const char *why;
    int rc = need_snapshot_bytes(r, SNAPSHOT_BLOCK_HEAD_BYTES);

    if (rc != 0) return rc;
    rc = snapshot_block_decode(r->buffer + r->used, &block, &why);
    if (rc != 0) return snapshot_corrupt(r, why);
    rc = need_snapshot_bytes(r, SNAPSHOT_BLOCK_HEAD_BYTES + block.stored_bytes);
    if (rc != 0) return rc;
    head = r->buffer + r->used;
    if (!snapshot_block_check(&block, r->crc, head))
        return snapshot_corrupt(r, "the CRC of a block does not match");
    rc = block_take(r, &block, head + SNAPSHOT_BLOCK_HEAD_BYTES);
    if (rc != 0) return rc;
    r->crc = block.crc;
    r->sum.n_blocks++;
    r->sum.n_records += block.n_records;
    r->sum.raw_bytes += block.raw_bytes;
    r->used += SNAPSHOT_BLOCK_HEAD_BYTES + block.stored_bytes;
    return 0;
}

static int footer_take(struct snapshot_reader *r)
{
    const struct snapshot_file *file = &r->file;
    struct snapshot_footer footer;
    const char *why;
    int rc = need_snapshot_bytes(r, SNAPSHOT_FOOTER_BYTES);

    if (rc != 0) return rc;
    if (r->rest_bytes != 0) return snapshot_corrupt(r, "expected the rest of a large record");
    rc = snapshot_footer_decode(r->buffer + r->used, r->crc, &footer, &why);
    if (rc != 0) return snapshot_corrupt(r, why);
    bool has_other_sums = footer.n_blocks != r->sum.n_blocks ||
                          footer.n_records != r->sum.n_records ||
                          footer.raw_bytes != r->sum.raw_bytes;

    if (has_other_sums || footer.file_bytes != file->file_bytes)
        return snapshot_corrupt(r, "the totals in the footer do not match the blocks");
    if (footer.n_records != file->n_records || footer.raw_bytes != file->raw_bytes ||
        footer.crc != file->crc)
        return snapshot_corrupt(r, "the file does not match the manifest");
    r->used += SNAPSHOT_FOOTER_BYTES;
    return 0;
}

/* ---- reading a file in steps or in one call -------------------------------------------------- */

int snapshot_reader_open(struct disk *disk, const char *path, const struct snapshot_file *file,
                         int (*each)(void *arg, uint16_t group, struct loom_slice records,
                                     uint64_t n, struct error *error),
                         void *arg, struct snapshot_reader **ret, struct error *error)
{
    struct snapshot_reader *r = mem_alloc(MEM_BACKGROUND, sizeof *r + strlen(path) + 1);
    int rc;

    if (r == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot read snapshot file %s: out of memory", path);
    *r = (struct snapshot_reader){disk, *file, {.each = each, .arg = arg}, error, .fd = -1};
    strcpy(r->path, path);
    rc = open_group_file(r);
    if (rc == 0 && file->file_bytes < SNAPSHOT_HEAD_BYTES + SNAPSHOT_FOOTER_BYTES)
        rc = snapshot_corrupt(r, "the file is too short for a header and a footer");
    if (rc != 0) snapshot_reader_close(r);
    else *ret = r;
    return rc;
}

/* One step processes the header, one block or the footer. *ret_more is false after the footer. */
int snapshot_reader_step(struct snapshot_reader *r, bool *ret_more, struct error *error)
{
    *ret_more = true;
    r->error = error;
    if (at(r) == 0) return head_take(r);
    if (r->file.file_bytes - at(r) > SNAPSHOT_FOOTER_BYTES) return block_next(r);
    *ret_more = false;
    return footer_take(r);
}

uint64_t snapshot_reader_at(const struct snapshot_reader *r) { return at(r); }

uint64_t snapshot_reader_pending_bytes(const struct snapshot_reader *r)
{
    return r->rest_bytes != 0 && r->rest_bytes <= SNAPSHOT_BLOCK_BYTES ? r->gathered_capacity : 0;
}

void snapshot_reader_close(struct snapshot_reader *r)
{
    if (r == NULL) return;
    if (r->fd >= 0) r->disk->ops->close(r->disk, r->fd);
    mem_free(MEM_BACKGROUND, r->gathered);
    mem_free(MEM_BACKGROUND, r->unpacked);
    mem_free(MEM_BACKGROUND, r->buffer);
    mem_free(MEM_BACKGROUND, r);
}

int snapshot_file_read(struct disk *disk, const char *path, const struct snapshot_file *file,
                       const struct snapshot_visitor *visitor, struct error *error)
{
    struct snapshot_reader *r = NULL;
    bool more = true;
    int rc = snapshot_reader_open(disk, path, file, visitor->each, visitor->arg, &r, error);

    if (rc == 0) r->visitor.progress = visitor->progress;
    while (rc == 0 && more) rc = snapshot_reader_step(r, &more, error);
    snapshot_reader_close(r);
    return rc;
}

/* ---- loading and verifying a listed snapshot ------------------------------------------------- */

int snapshot_load(struct disk *disk, const char *dir, const struct snapshot_found *found,
                  uint16_t group,
                  int (*each)(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                              struct error *error),
                  void *arg, struct error *error)
{
    const struct snapshot_file *file = snapshot_manifest_file(found, group);
    struct snapshot_visitor visitor = {.each = each, .arg = arg};
    char path[SNAPSHOT_PATH_BYTES];

    if (file == NULL)
        return error_set(error, LOOM_E_INVALID, "cannot load snapshot %s/%s: it has no group %u",
                         dir, found->name, group);
    snapshot_path(dir, SNAPSHOT_NAME_SNAP, file->sequence, group, path);
    return snapshot_file_read(disk, path, file, &visitor, error);
}

struct verification {
    void (*progress)(void *arg, uint64_t done, uint64_t all);
    void *arg;
    uint64_t done, all;
};

static void verified(void *arg, uint64_t bytes)
{
    struct verification *v = arg;

    v->done += bytes;
    if (v->progress != NULL) v->progress(v->arg, v->done, v->all);
}

int snapshot_verify(struct disk *disk, const char *dir, const struct snapshot_found *found,
                    void (*progress)(void *arg, uint64_t done, uint64_t all), void *arg,
                    struct error *error)
{
    struct verification v = {progress, arg, 0, found->totals.disk_bytes};
    struct snapshot_visitor visitor = {.progress = verified, .arg = &v};
    int rc = 0;

    for (uint32_t i = 0; i < found->cut.n_groups && rc == 0; i++) {
        uint16_t group = found->cut.groups[i].group;
        char path[SNAPSHOT_PATH_BYTES];

        snapshot_path(dir, SNAPSHOT_NAME_SNAP, found->cut.sequence, group, path);
        rc = snapshot_file_read(disk, path, snapshot_manifest_file(found, group), &visitor, error);
    }
    return rc;
}
