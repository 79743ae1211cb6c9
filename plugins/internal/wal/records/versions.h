/* The version table implements WATCH in a cluster. It exists only in the memory of a Raft group's
 * leader.
 *
 *   WATCH k is executed   k is added unless present, and the client gets the table's clock
 *   k is written          k is removed from the table
 *   EXEC is executed      it runs if k is present and was added no later than the client's clock
 *
 * Only watched keys use memory, and clients need not send UNWATCH. A key that was changed and
 * changed back is detected, because it was removed in between. Removing a key is always safe,
 * because it can only make an EXEC abort. This bounds the table: it has two generations, and the
 * old generation is discarded when the young generation is full. A key is identified by 60 bits of
 * an unseeded hash. If two keys collide, a write to either counts for both.
 *
 * Thread: the thread that changes the group's data.
 * Cost: O(1) per key, O(size of the table) to forget a database, and nothing while the table is
 * empty. It uses 32 to 64 bytes per key and at most 8 MiB. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_VERSIONS_H
#define PLUGINS_INTERNAL_WAL_RECORDS_VERSIONS_H

#include "core/store/extension.h"

/* A watched key is discarded only after at least this many other keys were added. Fewer suffice
 * once the tables of all groups use an eighth of the process's limit: about 2,000 in 256 MiB. */
#define VERSIONS_GENERATION_KEYS 131072u

struct versions_slot;
struct versions_generation {
    struct versions_slot *slots; /* Hash table with linear probing, at most half full. */
    uint32_t n, capacity;
    /* Random per node. It affects only the position of a key in the table. */
    uint64_t multiplier;
};
struct versions {
    /* This member must be first. Its clock rises with every key that is added. */
    struct watch_table table;
    struct versions_generation young, old;
};
static inline struct versions *versions_of(struct watch_table *table)
{
    return (struct versions *)table;
}

/* versions_init() creates an empty table. It allocates nothing. */
void versions_init(struct versions *v);
/* versions_clear() frees all memory and restores the initial state, as if no log entry had been
 * applied. */
void versions_clear(struct versions *v);

/* versions_unchanged() returns true if the key has not been written since it was watched. `version`
 * is the value of table.clock just after table.add(), and db is a logical database. */
bool versions_unchanged(const struct versions *v, struct loom_slice name, uint8_t db,
                        uint64_t version);

/* versions_restart() empties the table for a new leader. The versions of one term have that term in
 * the bits from VERSIONS_TERM_SHIFT on, so a version from another leader never matches. */
#define VERSIONS_TERM_SHIFT 36
void versions_restart(struct versions *v, uint64_t term);

#endif
