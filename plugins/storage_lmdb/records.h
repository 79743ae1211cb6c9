/* records.h - a value in LMDB.  Head, label and value are one record, cut into pieces:
 *
 *   key  place << PIECE_BITS | number of the piece       data  what fits one page
 *
 * so that LMDB never needs pages side by side, which a file in long use does not have.  Places
 * ascend, and every put is an append.  Functions return LMDB's codes.
 */
#ifndef PLUGINS_STORAGE_LMDB_RECORDS_H
#define PLUGINS_STORAGE_LMDB_RECORDS_H

#include <lmdb.h>
#include <loomcache/storage.h>

#define PIECE_BITS 18

size_t page_bytes(void);
uint64_t record_pieces(const struct loom_io *io);
/* record_weight - of the file, if leaves take so many times what they hold. */
uint64_t record_weight(uint32_t label_bytes, uint32_t value_bytes, uint32_t leaf_factor);

int record_put(MDB_cursor *cursor, const struct loom_io *io, uint64_t piece);
int record_get(MDB_cursor *cursor, const struct loom_io *io);
/* record_next - place, lengths and label of the first record after io->place; MDB_NOTFOUND: there
 * is none. */
int record_next(MDB_cursor *cursor, struct loom_io *io, char label[LOOM_LABEL_MAX]);

#endif
