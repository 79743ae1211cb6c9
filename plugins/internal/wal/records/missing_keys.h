/* This is the list of the keys that a member's recovery has evicted (load_eviction.h). The Raft log
 * still has these keys, so it agrees with the store again once it has their evictions too.
 *
 * The names may not fit in memory either, so they are in an unlinked file in the data directory.
 * The list may repeat a name, and may name a key that a later record has stored again.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_MISSING_KEYS_H
#define PLUGINS_INTERNAL_WAL_RECORDS_MISSING_KEYS_H

#include <stdio.h>

#include "core/store/effects.h"

/* A zeroed struct with `dir` set is an empty list. */
struct missing_keys {
    const char *dir;
    FILE *file; /* NULL until the first name is added. */
};

/* missing_keys_add() appends a key of a physical database, which SWAPDB does not change. It returns
 * false if the disk has failed. missing_keys_close() deletes the file. */
bool missing_keys_add(struct missing_keys *list, uint8_t db, struct loom_slice name);
void missing_keys_close(struct missing_keys *list);

/* missing_keys_log() reads a part of the list from *offset on, and advances that offset. It appends
 * an eviction to fx->redo for each key that is in the partitions of fx and is still missing. It
 * locks these partitions, one at a time.
 * Returns: 1, or 0 if *offset was at the end of the list. Errors: LOOM_E_IO, LOOM_E_NOMEM. */
int missing_keys_log(struct missing_keys *list, uint64_t *offset, struct effects *fx);

#endif
