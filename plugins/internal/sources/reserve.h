/* These functions keep clients out of the state database, and keep its contents from being evicted.
 * They also work on a node without any section, which may still hold pending writes.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_SOURCES_RESERVE_H
#define PLUGINS_INTERNAL_SOURCES_RESERVE_H

#include <inttypes.h>

#include "plugins/internal/sources/sources.h"

#define RESERVE_OCCUPIED                                                                           \
    "sources keep their state in database %u, which holds keys of an application. Move or delete " \
    "these keys, or change [source] state_database"

#define RESERVE_STRANDED                                                                           \
    "pending writes are not stored: %" PRId64                                                      \
    " writes belong to a source whose section is missing "                                         \
    "or cannot write. Restore the section, or run loomctl source discard --stranded"

#define RESERVE_MISPLACED                                                                          \
    "pending writes are not stored: database %d holds the writes or dead letters of sources, but " \
    "[source] state_database is %u. Set it back until they are stored or discarded"

/* These members are relaxed atomics. */
extern struct reserve {
    /* The pending writes of all sources, and those that no section of this node can store. */
    int64_t n_pending, n_stranded;
    int64_t n_letters;   /* 1 if this node has the dead-letter stream. */
    uint32_t former_dbs; /* A mask of the other databases that hold such writes. */
    bool is_occupied;    /* True if the database holds keys of an application. */
    bool is_reserved;
} reserve;

/* reserve_open() starts observing the store, which must be empty. [init] */
void reserve_open(struct store *store);
void reserve_close(struct store *store);
/* reserve_update() recomputes the two flags. The caller holds neither a partition's lock nor
 * sources.lock. */
void reserve_update(void);
/* reserve_is_still_occupied() does not wait for reserve_update() to notice that the keys of an
 * application are gone. */
bool reserve_is_still_occupied(void);

/* reserve_find_former() protects and reports the writes that a change of state_database has left
 * behind. It looks at most once per second, at a few keys of each database. One thread at a time
 * may call it. */
void reserve_find_former(void);
/* reserve_prepare_adoption() returns true if the commands of clients are guarded, so that new state
 * is protected from its first moment. Otherwise they will be after the next reserve_update().
 * reserve_note_state() reports such state in any database. The caller of the first function holds a
 * partition's lock. */
bool reserve_prepare_adoption(void);
void reserve_note_state(struct store *store, uint8_t db);

static inline bool reserve_has_writes(void)
{
    return LOAD_RELAXED(reserve.n_pending) + LOAD_RELAXED(reserve.n_letters) > 0;
}

/* reserve_applies() does not wait for reserve_update() to notice the first pending write. */
static inline bool reserve_applies(void)
{
    return LOAD_RELAXED(reserve.is_reserved) || reserve_has_writes();
}

/* reserve_refuses() returns false if a client's command may run. Otherwise it writes the error,
 * unless `replies` is false. */
bool reserve_refuses(struct call *call, bool replies);
/* reserve_flush_others() implements FLUSHALL if a database with state must stay, or returns
 * false. */
bool reserve_flush_others(struct call *call);

#endif
