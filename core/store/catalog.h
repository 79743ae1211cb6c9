/* catalog.h - code that is kept beside the keys: scripts by their SHA-1, libraries, functions.
 *
 *   EVAL      [oldest use] ... [newest]          at most CATALOG_EVALS_MAX; they make room first
 *   LOAD      [oldest use] ... [newest]          with those, at most CATALOG_BYTES_MAX
 *   LIBRARY   library, its functions, library    CATALOG_BYTES_MAX of their own; never evicted
 *   USERS     one text, which plugins/acl writes and reads; in the first Raft group only
 *
 * A store has one; with a log each Raft group has, and then what it holds, and in which order,
 * depends on the log alone.  Snapshots carry it, and replicas compare it (digest.h).  No command on
 * keys sees it, and the memory limit does not count it.  It knows no language.
 *
 * Thread: the holder of all locks of its partitions; counts by METRIC_READ().  Zeroed is empty.
 * Cost: O(1) and a copy, where nothing else is said.
 */
#ifndef CORE_STORE_CATALOG_H
#define CORE_STORE_CATALOG_H

#include "core/base/bytes.h"
#include "core/base/error.h"

/* Part of what a log means. */
#define CATALOG_BYTES_MAX (16u << 20)
#define CATALOG_ITEM_BYTES 256u /* charged beside name and body; it bounds their number */
#define CATALOG_EVALS_MAX 500u  /* as Valkey */
#define CATALOG_NAME_MAX 65535u

#define CATALOG_CHAINS 1024u

/* EVAL and LOAD share their names. */
enum catalog_kind { CATALOG_EVAL, CATALOG_LOAD, CATALOG_LIBRARY, CATALOG_FUNCTION, CATALOG_KINDS };
#define CATALOG_USERS (CATALOG_KINDS + 1) /* of an item that is in no queue and no chain */

struct catalog_item {
    struct catalog_item *chain, *older, *newer;
    struct catalog_item *library; /* of a function */
    struct slice name, body;
    uint64_t hash; /* of the body */
    uint32_t refs; /* atomic: the catalog's, and those of copies */
    uint8_t kind;
    char section[]; /* u8 CATALOG_TAG | u8 kind | u16 bytes of the name | name | body */
};

struct catalog {
    struct catalog_queue {
        struct catalog_item *oldest, *newest;
    } queues[CATALOG_FUNCTION];
    uint64_t n[CATALOG_KINDS], script_bytes, library_bytes;
    uint64_t sum; /* of a hash of each item */
    /* The stamp, in microseconds, by which what scripts have added to the data counts as seen by
     * the memory limit. */
    uint64_t settled_us;
    struct catalog_item *users; /* NULL: none; its name is its version */
    uint64_t n_evicted;         /* this node's count: no part of the state */
    struct catalog_item *chains[CATALOG_CHAINS];
};

/* catalog_find - good until the catalog changes; NULL: unknown. */
struct catalog_item *catalog_find(const struct catalog *c, enum catalog_kind kind,
                                  struct slice name);
/* catalog_add - a copy.  A script that is known is touched; other names must be new, and a function
 * belongs to the newest library.  LOOM_E_LIMIT: it cannot fit; LOOM_E_NOMEM.  Nothing has changed
 * then. */
int catalog_add(struct catalog *c, enum catalog_kind kind, struct slice name, struct slice body);
void catalog_touch(struct catalog *c, struct catalog_item *script); /* it is the newest */
/* catalog_remove - a script, or a library with its functions. */
void catalog_remove(struct catalog *c, struct catalog_item *item);
/* catalog_set_users - copies.  LOOM_E_NOMEM: nothing has changed. */
int catalog_set_users(struct catalog *c, struct slice version, struct slice text);
void catalog_clear_scripts(struct catalog *c);
void catalog_clear_libraries(struct catalog *c);
void catalog_clear(struct catalog *c); /* as if nothing had been applied */

/* catalog_next_function - after a library or one of its functions; NULL: it has no more. */
static inline struct catalog_item *catalog_next_function(const struct catalog_item *item)
{
    return item->newer != NULL && item->newer->kind == CATALOG_FUNCTION ? item->newer : NULL;
}
uint64_t catalog_library_bytes(const struct catalog_item *library); /* with its functions */
/* catalog_move_libraries - all, whose names are new there, and for which there is room. */
void catalog_move_libraries(struct catalog *to, struct catalog *from);
uint64_t catalog_digest(const struct catalog *c); /* 0 for one that nothing was applied to */

/* ---- for snapshots: a section for each item, in the order of the queues ---------------------- */

#define CATALOG_TAG 'C'
#define CATALOG_SETTLED_BYTES 10u /* and one of: u8 CATALOG_TAG | u8 CATALOG_KINDS | u64 */

struct catalog_copy { /* zeroed holds nothing; it may be read and dropped by any one thread */
    struct catalog_item **items;
    size_t n_items, n_sections;
    char settled[CATALOG_SETTLED_BYTES];
};
int catalog_copy(const struct catalog *c, struct catalog_copy *ret); /* O(items); LOOM_E_NOMEM */
struct slice catalog_copy_section(const struct catalog_copy *copy, size_t i);
void catalog_copy_drop(struct catalog_copy *copy);
/* catalog_load - the next section.  LOOM_E_CORRUPT, LOOM_E_NOMEM. */
int catalog_load(struct catalog *c, struct slice section, struct error *error);

#endif
