/* access.h - when a key was last used, and how often: what OBJECT IDLETIME and FREQ tell.
 *
 * An entry has no room for either.  With storage.track_access each has four bytes beside it,
 * outside the memory limit: seconds in 24 bits (they wrap after 194 days) and a logarithmic count
 * that loses one in each idle minute, both as in Redis.  They are this node's own: not in
 * snapshots, of no concern to the eviction policy.
 *
 * The partition's lock is held, and partition.tracks is set.  Without memory nothing is noted.
 */
#ifndef CORE_STORE_ACCESS_H
#define CORE_STORE_ACCESS_H

#include "core/store/store.h"

#define ACCESS_COUNT_NEW 5

struct access {
    uint64_t idle_s;
    uint8_t count;
};

struct access access_get(struct partition *p, const loom_entry *e);
void access_set(struct partition *p, const loom_entry *e, struct access access);
/* access_note - it is used now. */
void access_note(struct partition *p, const loom_entry *e);

#endif
