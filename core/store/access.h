/* Access tracking records when and how often a key was used, for OBJECT IDLETIME and OBJECT FREQ.
 *
 * An entry has no space for this data. With storage.track_access, each entry gets four extra bytes
 * that do not count against the memory limit. As in Redis, they hold a 24-bit time in seconds (it
 * wraps after 194 days) and a logarithmic counter that drops by one per idle minute. The data is
 * local to this node. Snapshots do not contain it, and the eviction policy does not use it.
 *
 * The caller holds the partition's lock, and partition.tracks_access must be set. If the extra
 * bytes cannot be allocated, the access is not recorded. */
#ifndef CORE_STORE_ACCESS_H
#define CORE_STORE_ACCESS_H

#include "core/store/store.h"

#define ACCESS_COUNT_NEW 5

struct access {
    uint64_t idle_s;
    uint8_t count;
};

/* access_get() returns the idle time and the decayed counter of e, or zeros if memory is
 * exhausted. */
struct access access_get(struct partition *p, const loom_entry *e);
void access_set(struct partition *p, const loom_entry *e, struct access access);
/* access_record() records an access to e at the partition's current time. */
void access_record(struct partition *p, const loom_entry *e);

#endif
