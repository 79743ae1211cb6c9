/* This header defines how a value is stored in LMDB. A header, the label and the value form one
 * record, which is split into chunks of at most one page. The LMDB key of a chunk is:
 *
 *   place << LMDB_CHUNK_BITS | number of the chunk
 *
 * With chunks, LMDB never needs contiguous pages, which are scarce in a file after long use. place
 * is the address that the backend assigns to the value. Addresses only increase, so every put is an
 * append. The functions that return int return LMDB's error codes. */
#ifndef PLUGINS_STORAGE_LMDB_RECORDS_H
#define PLUGINS_STORAGE_LMDB_RECORDS_H

#include <lmdb.h>
#include <loomcache/storage.h>

#define LMDB_CHUNK_BITS 18

size_t page_bytes(void);
/* record_chunk_count() returns the number of chunks in the record for io. */
uint64_t record_chunk_count(const struct loom_storage_io *io);
/* record_weight() estimates the file space of a record, assuming that leaf pages use leaf_factor
 * times the size of their contents. */
uint64_t record_weight(uint32_t label_bytes, uint32_t value_bytes, uint32_t leaf_factor);

/* record_put() writes one chunk of the record for io. */
int record_put(MDB_cursor *cursor, const struct loom_storage_io *io, uint64_t chunk);
int record_get(MDB_cursor *cursor, const struct loom_storage_io *io);
/* record_next() fills *io with the address, lengths and label of the first record after
 * io->location. It returns MDB_NOTFOUND if no such record exists. */
int record_next(MDB_cursor *cursor, struct loom_storage_io *io, char label[LOOM_STORAGE_META_MAX]);

#endif
