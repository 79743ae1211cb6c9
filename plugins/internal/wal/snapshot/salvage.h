/* A snapshot of a standalone node does not fail because the storage tier cannot read a value. The
 * previous snapshot and the WAL still contain that value, so these functions rebuild it from them.
 * They add it to the new snapshot, and give it back to its key if the key has not changed.
 *
 * A cluster member installs another member's copy instead (cluster/check/check.c).
 *
 * Thread: the snapshot thread, between capture_begin() and capture_free().
 * Cost: one salvage_write() reads the previous snapshot and the WAL after it. It reads them once
 * more for each RENAME or COPY that a value has passed through since that snapshot. */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_SALVAGE_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_SALVAGE_H

#include "core/base/index.h"
#include "plugins/internal/wal/records/checkpoint.h"

struct capture;

/* A zeroed struct is empty. */
struct salvage {
    struct wanted *wanted; /* The records that the snapshot still lacks. */
    uint64_t bytes;        /* The memory that their values will need. */
    struct index index;    /* The keys whose history is replayed, by name. */
    struct traced *traced; /* The same keys, as a list. */
    uint32_t n_rounds;
};

/* salvage_note() is the callback of checkpoint_on_unreadable(). Its argument is the capture. */
int salvage_note(void *capture, const struct checkpoint_unreadable *record);
/* salvage_is_full() returns true if salvage_write() should not wait for further records. */
bool salvage_is_full(const struct salvage *salvage);
/* salvage_write() adds the noted records to the snapshot. If it cannot, it logs their keys. */
int salvage_write(struct capture *t, struct error *error);
void salvage_clear(struct salvage *salvage);

#endif
