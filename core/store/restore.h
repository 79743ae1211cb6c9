/* A restore or an import must not evict. The same keys never take exactly the same memory twice, so
 * the limits have a grace: otherwise the backup of a full node would not fit into that node.
 *
 * The state is one stamp, (a Unix time in ms) * 4 + phase, and the highest stamp wins. The nodes
 * of a cluster therefore agree by exchanging their stamps. Thread: any, with any locks. */
#ifndef CORE_STORE_RESTORE_H
#define CORE_STORE_RESTORE_H

#include "core/store/extension.h"

enum restore_phase {
    RESTORE_OFF,
    RESTORE_LOADING, /* Nothing is evicted. A write beyond the grace is refused. */
    RESTORE_LOADED   /* The grace is doubled. The first eviction ends this phase. */
};
#define RESTORE_GRACE_PARTS 32 /* The grace is 1/32 of the bytes, and 1/128 of the items. */

#define RESTORE_PHASE(stamp) ((enum restore_phase)((stamp) & 3))
#define RESTORE_TIME_MS(stamp) ((stamp) >> 2)
#define store_restore_stamp(store) LOAD_RELAXED(store_extensions(store)->restore_stamp)
#define store_restore_phase(store) RESTORE_PHASE(store_restore_stamp(store))

/* store_merge_restore() adopts a higher stamp. store_set_restore() makes one on this node. */
void store_merge_restore(struct store *store, uint64_t stamp);
void store_set_restore(struct store *store, enum restore_phase phase, uint64_t now_ms);

#endif
