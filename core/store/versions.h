/* versions.h - versions of watched keys that come from a log: the same on every member of a group.
 *
 *   WATCH k is applied    k is noted, unless it is; the client is told the table's clock
 *   k changes             k is forgotten
 *   EXEC is applied       it runs if k is noted, and was when the clock said that
 *
 * So only watched keys cost memory, no client has to say UNWATCH, and a key that was changed and
 * changed back has been forgotten in between.  Forgetting is always safe: it makes an EXEC refuse.
 * That bounds the table: it has two generations, and the old one goes when the young one is full.
 * A key is known by 60 bits of a hash without a seed; two that share them change together.
 *
 * What the table holds depends on the log alone, and snapshots carry it.
 * Thread: the one that applies the group's entries.  Cost: O(1), and nothing while the table is
 * empty; 32 to 64 bytes per key, 8 MiB at most.
 */
#ifndef CORE_STORE_VERSIONS_H
#define CORE_STORE_VERSIONS_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define VERSIONS_GENERATION_KEYS 131072u /* at least so many others are noted before one is lost */
#define VERSIONS_NEVER 0u                /* a version that no key has */

struct versions_slot;
struct versions_generation {
    struct versions_slot *slots; /* linear probing, at most half full */
    uint32_t n, room;
    uint64_t multiplier; /* this node's own: it says where a key lies, not whether */
};
struct versions { /* zeroed is empty */
    struct versions_generation young, old;
    uint64_t clock; /* keys noted, ever */
};
void versions_clear(struct versions *v); /* as if nothing had been applied; frees everything */
static inline bool versions_any(const struct versions *v) { return v->young.n + v->old.n > 0; }

/* Databases are logical here.  versions_note - a key is watched.  LOOM_E_NOMEM. */
int versions_note(struct versions *v, struct slice name, uint8_t db, bool exists);
/* versions_unchanged - since v->clock was this, just after the key was noted? */
bool versions_unchanged(const struct versions *v, struct slice name, uint8_t db, uint64_t version);
void versions_forget(struct versions *v, struct slice name, uint8_t db);
/* versions_forget_db - the keys of a database (db < 0: of all) that exist; absent_too: and the
 * others.  O(table). */
void versions_forget_db(struct versions *v, int db, bool absent_too);

/* For snapshots:  u8 VERSIONS_TAG | u64 clock | u32 n young | (u64 key | u64 since) ...
 * versions_save - *ret_at is the caller's (MEM_BUFFER); NULL: nothing was ever noted.  O(table).
 * versions_load - in place of what it holds.  LOOM_E_CORRUPT; both: LOOM_E_NOMEM. */
#define VERSIONS_TAG 'V'
int versions_save(const struct versions *v, char **ret_at, size_t *ret_bytes);
int versions_load(struct versions *v, struct slice saved, struct error *error);
/* versions_digest - equal for tables that hold the same.  O(table). */
uint64_t versions_digest(const struct versions *v);

#endif
