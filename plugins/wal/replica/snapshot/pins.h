/* pins.h - snapshots that a backup or a transfer is reading, which must not be deleted meanwhile.
 *
 * A pin is a lease: it ends by itself when its owner neither prolongs nor drops it, so that a
 * backup that died cannot fill the disk.  Pruning asks pins_held() for each snapshot.
 *
 * Thread: the caller holds the lock under which snapshots are chosen and deleted.  Times are
 * milliseconds of a clock that never jumps.  A table of a few: every function walks it.
 */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_PINS_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_PINS_H

#include <stdbool.h>
#include <stdint.h>

#define PINS_MAX 8

struct pin {
    uint64_t owner; /* 0: free */
    uint64_t sequence, until_ms;
};
struct pins { /* zeroed is empty */
    struct pin all[PINS_MAX];
};

/* pins_hold - owner keeps this snapshot until until_ms, instead of what it kept before.
 * LOOM_E_LIMIT: too many owners. */
int pins_hold(struct pins *pins, uint64_t owner, uint64_t sequence, uint64_t until_ms,
              uint64_t now_ms);
/* pins_of - what owner keeps; 0: nothing, or its time is over. */
uint64_t pins_of(const struct pins *pins, uint64_t owner, uint64_t now_ms);
void pins_drop(struct pins *pins, uint64_t owner);
bool pins_held(const struct pins *pins, uint64_t sequence, uint64_t now_ms);

#endif
