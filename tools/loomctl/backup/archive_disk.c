/* This file implements the read-only view of an archive that archive_disk.h describes. */
#include "tools/loomctl/backup/archive_disk.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "tools/loomctl/backup/archive_private.h"

struct archive_chunk {
    uint64_t from; /* Offset within the member. */
    uint64_t at;   /* Offset within the archive. */
    uint32_t bytes;
};
struct member {
    char name[ARCHIVE_NAME_BYTES + 1];
    uint64_t bytes;
    size_t first, n; /* Index of the member's first chunk, and the number of its chunks. */
};
struct archive_disk {
    struct disk disk; /* This must be the first member. */
    int fd;
    const char *name;
    struct member *members;
    size_t n_members;
    struct archive_chunk *chunks;
    size_t n_chunks, chunks_capacity;
};

/* ---- the index ------------------------------------------------------------------------------- */

static int bad(const struct archive_disk *a, uint64_t at, const char *reason, struct error *error)
{
    return error_set(error, LOOM_E_CORRUPT, "invalid backup %s: offset %" PRIu64 ": %s", a->name,
                     at, reason);
}

/* get() reads exactly `bytes` bytes from offset `at` of the archive. */
static int get(const struct archive_disk *a, uint64_t at, void *to, size_t bytes,
               struct error *error)
{
    ssize_t n = disk_read_all(disk_real(), a->fd, at, to, bytes);

    if (n < 0)
        return error_set(error, LOOM_E_IO, "cannot read backup %s: offset %" PRIu64 ": %s", a->name,
                         at, strerror((int)-n));
    return (size_t)n == bytes ? 0 : bad(a, at, "the file is truncated", error);
}

static int add_chunk(struct archive_disk *a, const struct archive_chunk *chunk, struct error *error)
{
    if (a->n_chunks == a->chunks_capacity) {
        size_t capacity = a->chunks_capacity * 2 + 64;
        void *grown = mem_realloc(MEM_OTHER, a->chunks, capacity * sizeof *a->chunks);
        if (grown == NULL)
            return error_set(error, LOOM_E_NOMEM, "cannot read backup %s: out of memory", a->name);
        a->chunks = grown;
        a->chunks_capacity = capacity;
    }
    a->chunks[a->n_chunks++] = *chunk;
    return 0;
}

static int index_member(struct archive_disk *a, struct member *member, uint64_t *at,
                        struct error *error)
{
    uint8_t header[ARCHIVE_MEMBER_HEADER_BYTES], chunk_header[ARCHIVE_CHUNK_HEADER_BYTES];
    uint32_t name_bytes;
    int rc = get(a, *at, header, sizeof header, error);

    if (rc != 0) return rc;
    name_bytes = le_get(header + 4, 4);
    if (le_get(header, 4) != ARCHIVE_MEMBER_MAGIC || name_bytes > ARCHIVE_NAME_BYTES)
        return bad(a, *at, "expected a member header", error);
    rc = get(a, *at + sizeof header, member->name, name_bytes, error);
    if (rc == 0 && !archive_name_is_valid(slice_of(member->name, name_bytes)))
        rc = bad(a, *at, "invalid member name", error);
    member->bytes = le_get(header + 8, 8);
    member->first = a->n_chunks;
    *at += sizeof header + name_bytes + 4;
    for (uint64_t done = 0; done < member->bytes && rc == 0;) {
        struct archive_chunk chunk = {done, *at + sizeof chunk_header, 0};
        rc = get(a, *at, chunk_header, sizeof chunk_header, error);
        if (rc != 0) return rc;
        chunk.bytes = le_get(chunk_header, 4);
        if (chunk.bytes == 0 || chunk.bytes > ARCHIVE_CHUNK_BYTES ||
            chunk.bytes > member->bytes - done)
            return bad(a, *at, "invalid chunk length", error);
        rc = add_chunk(a, &chunk, error);
        done += chunk.bytes;
        *at = chunk.at + chunk.bytes;
    }
    member->n = a->n_chunks - member->first;
    return rc;
}

static int make_index(struct archive_disk *a, struct error *error)
{
    uint8_t header[ARCHIVE_HEADER_BYTES];
    uint64_t at = sizeof header;
    size_t n;
    int rc = get(a, 0, header, sizeof header, error);

    if (rc != 0) return rc;
    n = le_get(header + 12, 4);
    if (memcmp(header, ARCHIVE_MAGIC, 8) != 0)
        return bad(a, 0, "the file is not a LoomCache backup", error);
    if (le_get(header + 8, 4) != ARCHIVE_VERSION || n > ARCHIVE_MEMBERS_MAX)
        return bad(a, 8, "unsupported version or too many members", error);
    a->members = mem_zalloc(MEM_OTHER, (n + 1) * sizeof *a->members);
    if (a->members == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot read backup %s: out of memory", a->name);
    for (; a->n_members < n && rc == 0; a->n_members++)
        rc = index_member(a, &a->members[a->n_members], &at, error);
    return rc;
}

/* ---- the disk -------------------------------------------------------------------------------- */

static struct archive_disk *of(struct disk *disk) { return (struct archive_disk *)(void *)disk; }

static int do_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    const struct archive_disk *a = of(disk);
    const char *slash = strrchr(path, '/'), *name = slash != NULL ? slash + 1 : path;

    if (how != DISK_READ) return -EROFS;
    for (size_t i = 0; i < a->n_members; i++)
        if (strcmp(a->members[i].name, name) == 0) return (int)i;
    return -ENOENT;
}

static void do_close(struct disk *disk, int fd) { (void)disk, (void)fd; }

/* chunk_at() returns the chunk that contains offset `at` of the member. */
static const struct archive_chunk *chunk_at(const struct archive_disk *a,
                                            const struct member *member, uint64_t at)
{
    const struct archive_chunk *first = &a->chunks[member->first];
    size_t low = 0, high = member->n;

    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        if (first[middle].from <= at) low = middle;
        else high = middle;
    }
    return &first[low];
}

/* do_read() reads no further than the end of one chunk. disk_read_all() handles the short
 * counts. */
static ssize_t do_read(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes)
{
    const struct archive_disk *a = of(disk);
    const struct member *member = &a->members[fd];
    const struct archive_chunk *chunk;
    ssize_t n;

    if (at >= member->bytes || bytes == 0) return 0;
    chunk = chunk_at(a, member, at);
    if (bytes > chunk->bytes - (at - chunk->from)) bytes = chunk->bytes - (at - chunk->from);
    n = pread(a->fd, to, bytes, (off_t)(chunk->at + (at - chunk->from)));
    return n >= 0 ? n : -errno;
}

static int64_t do_size(struct disk *disk, int fd) { return (int64_t)of(disk)->members[fd].bytes; }

static int do_list(struct disk *disk, const char *dir, int (*each)(void *arg, const char *name),
                   void *arg)
{
    int rc = 0;

    (void)dir;
    for (size_t i = 0; i < of(disk)->n_members && rc == 0; i++)
        rc = each(arg, of(disk)->members[i].name);
    return rc;
}

static ssize_t no_write(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes)
{
    (void)disk, (void)fd, (void)at, (void)from, (void)bytes;
    return -EROFS;
}
static int no_sync(struct disk *disk, int fd)
{
    (void)disk, (void)fd;
    return -EROFS;
}
static int no_path(struct disk *disk, const char *path)
{
    (void)disk, (void)path;
    return -EROFS;
}
static int no_resize(struct disk *disk, int fd, uint64_t bytes)
{
    (void)disk, (void)fd, (void)bytes;
    return -EROFS;
}
static int no_rename(struct disk *disk, const char *from, const char *to)
{
    (void)disk, (void)from, (void)to;
    return -EROFS;
}
static int64_t no_free_bytes(struct disk *disk, const char *dir)
{
    (void)disk, (void)dir;
    return 0;
}

static const struct disk_ops ops = {.open = do_open,
                                    .close = do_close,
                                    .read = do_read,
                                    .write = no_write,
                                    .sync = no_sync,
                                    .sync_dir = no_path,
                                    .size = do_size,
                                    .resize = no_resize,
                                    .rename = no_rename,
                                    .unlink = no_path,
                                    .make_dir = no_path,
                                    .list = do_list,
                                    .free_bytes = no_free_bytes};

int archive_disk_open(int fd, const char *name, struct archive_disk **ret, struct error *error)
{
    struct archive_disk *a = mem_zalloc(MEM_OTHER, sizeof *a);
    int rc;

    if (a == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot read backup %s: out of memory", name);
    a->disk.ops = &ops;
    a->fd = fd;
    a->name = name;
    rc = make_index(a, error);
    if (rc == 0) *ret = a;
    else archive_disk_close(a);
    return rc;
}

struct disk *archive_disk_of(struct archive_disk *archive) { return &archive->disk; }

void archive_disk_close(struct archive_disk *archive)
{
    if (archive == NULL) return;
    mem_free(MEM_OTHER, archive->chunks);
    mem_free(MEM_OTHER, archive->members);
    mem_free(MEM_OTHER, archive);
}
