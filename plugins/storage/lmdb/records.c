/* This file writes and reads the chunks of a record in LMDB. See records.h. */
#include "records.h"

#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

/* These sizes are properties of LMDB's file format. */
#define PAGE_MAX_BYTES 32768
#define PAGE_HEAD_BYTES 16u
#define NODE_BYTES 18u /* Size of a node with its key and its index entry in the page. */
#define PAGE_NUMBER_BYTES 8u

struct head {
    /* Checksum of the address, lengths and label. The core checks the value itself. */
    uint32_t check;
    uint32_t label_bytes, value_bytes;
};

size_t page_bytes(void) { return (size_t)MIN(getpagesize(), PAGE_MAX_BYTES); }

static size_t chunk_bytes(void) { return page_bytes() - PAGE_HEAD_BYTES; }

static uint64_t whole_bytes(uint32_t label_bytes, uint32_t value_bytes)
{
    return sizeof(struct head) + label_bytes + value_bytes;
}

uint64_t record_chunk_count(const struct loom_storage_io *io)
{
    return howmany(whole_bytes(io->meta_bytes, io->value_bytes), chunk_bytes());
}

uint64_t record_weight(uint32_t label_bytes, uint32_t value_bytes, uint32_t leaf_factor)
{
    uint64_t bytes = whole_bytes(label_bytes, value_bytes), rest = bytes % chunk_bytes();
    uint64_t paged = page_bytes() + leaf_factor * (NODE_BYTES + PAGE_NUMBER_BYTES);

    /* A chunk of more than half a page gets a page of its own. */
    return bytes / chunk_bytes() * paged +
           (rest > 0 ? MIN(leaf_factor * (NODE_BYTES + rest), paged) : 0);
}

static uint32_t check_of(const struct loom_storage_io *io)
{
    return (uint32_t)XXH64(io->meta, io->meta_bytes, io->location << 30 ^ io->value_bytes);
}

int record_put(MDB_cursor *cursor, const struct loom_storage_io *io, uint64_t chunk)
{
    const struct head head = {check_of(io), io->meta_bytes, io->value_bytes};
    const char *const parts[] = {(const char *)&head, io->meta, io->value};
    const size_t lengths[] = {sizeof head, io->meta_bytes, io->value_bytes};
    uint64_t key = io->location << LMDB_CHUNK_BITS | chunk, from = chunk * chunk_bytes();
    MDB_val data = {MIN(whole_bytes(io->meta_bytes, io->value_bytes) - from, chunk_bytes()), NULL};
    int rc = mdb_cursor_put(cursor, &(MDB_val){sizeof key, &key}, &data, MDB_APPEND | MDB_RESERVE);

    for (size_t i = 0, done = 0; rc == 0 && done < data.mv_size; i++) {
        size_t skip = MIN(from, lengths[i]), n = MIN(lengths[i] - skip, data.mv_size - done);

        memcpy((char *)data.mv_data + done, parts[i] + skip, n);
        from -= skip, done += n;
    }
    return rc;
}

/* copy_out() copies bytes bytes of the record at place into to, starting at the offset from. */
static int copy_out(MDB_cursor *cursor, uint64_t place, uint64_t from, void *to, size_t bytes)
{
    for (size_t done = 0, n; done < bytes; done += n, from += n) {
        uint64_t key = place << LMDB_CHUNK_BITS | from / chunk_bytes(), skip = from % chunk_bytes();
        MDB_val chunk = {0};
        int rc = mdb_cursor_get(cursor, &(MDB_val){sizeof key, &key}, &chunk, MDB_SET);

        n = MIN(bytes - done, chunk_bytes() - skip);
        if (rc != 0 && rc != MDB_NOTFOUND) return rc;
        if (rc != 0 || chunk.mv_size < skip + n) return MDB_CORRUPTED;
        memcpy((char *)to + done, (const char *)chunk.mv_data + skip, n);
    }
    return 0;
}

int record_get(MDB_cursor *cursor, const struct loom_storage_io *io)
{
    return copy_out(cursor, io->location, whole_bytes(io->meta_bytes, 0), io->value,
                    io->value_bytes);
}

int record_next(MDB_cursor *cursor, struct loom_storage_io *io, char label[LOOM_STORAGE_META_MAX])
{
    uint64_t key = (io->location + 1) << LMDB_CHUNK_BITS;
    MDB_val found = {sizeof key, &key}, chunk;
    struct head head;
    int rc = mdb_cursor_get(cursor, &found, &chunk, MDB_SET_RANGE);

    if (rc != 0) return rc;
    if (found.mv_size != sizeof key || chunk.mv_size < sizeof head) return MDB_CORRUPTED;
    memmove(&key, found.mv_data, sizeof key);
    memcpy(&head, chunk.mv_data, sizeof head);
    if (key >> LMDB_CHUNK_BITS <= io->location || key % (1u << LMDB_CHUNK_BITS) != 0 ||
        head.label_bytes > LOOM_STORAGE_META_MAX)
        return MDB_CORRUPTED;
    *io = (struct loom_storage_io){.struct_size = sizeof *io,
                                   .location = key >> LMDB_CHUNK_BITS,
                                   .meta = label,
                                   .meta_bytes = head.label_bytes,
                                   .value_bytes = head.value_bytes};
    if ((rc = copy_out(cursor, io->location, sizeof head, label, head.label_bytes)) != 0) return rc;
    return head.check == check_of(io) ? 0 : MDB_CORRUPTED;
}
