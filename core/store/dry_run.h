/* dry_run.h - what a command would add to the store, and room for one that adds much.
 *
 * While a locked partition has a dry run attached, lookups are no accesses and nothing changes:
 * partition_put() and partition_remove() pretend, partition_edit() fails with LOOM_E_CANCELLED.
 * So a command's own code says what it needs, and no second list of its conditions is kept.
 *
 * A large write is one that its partition cannot pay for alone.  All partitions pay, before it is
 * made, and its keys are spared: for a few seconds, or until the next large write, they are no
 * victims.  So it is kept or refused, whatever the policy thinks of new entries.
 */
#ifndef CORE_STORE_DRY_RUN_H
#define CORE_STORE_DRY_RUN_H

#include "core/store/store.h"

#define DRY_RUN_KEYS 64u /* that are told apart, and spared; further ones are only added up */

struct dry_run {
    int64_t bytes, items; /* of growth */
    int64_t whole_bytes;  /* what all the keys that it touches would be charged afterwards */
    uint32_t n_changes;
    uint32_t n_keys;
    struct dry_run_key {
        uint64_t hash;
        int64_t charge; /* so far; 0: absent */
    } keys[DRY_RUN_KEYS];
};

static inline void dry_run_init(struct dry_run *dry)
{
    dry->bytes = dry->items = dry->whole_bytes = 0;
    dry->n_changes = dry->n_keys = 0;
}
/* dry_run_attach_all - with their locks held; with NULL again before they are released. */
void dry_run_attach_all(struct store *store, const struct partition_set *set, struct dry_run *dry);

/* dry_run_overflow - the command was stopped: it would store more than the limit as a whole. */
void dry_run_overflow(struct partition *p);

/* dry_run_large_bytes - a write above this is large; INT64_MAX where memory has no limit. */
int64_t dry_run_large_bytes(const struct store *store);
/* dry_run_admit - a large write: spare its keys and, unless the store is logged, evict until it
 * has room.  No lock held.  LOOM_E_NOSPACE: it could not be kept; nothing was evicted. */
int dry_run_admit(struct store *store, const struct dry_run *dry, uint64_t now_ms);

#endif
