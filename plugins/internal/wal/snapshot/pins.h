/* A pin prevents a snapshot from being deleted while a backup or a transfer reads it.
 *
 * A pin is a lease. It expires unless its owner renews it, so a crashed backup cannot fill the
 * disk. Pruning calls pins_held() for each snapshot.
 *
 * Times are milliseconds of a monotonic clock.
 * Thread: The caller holds the lock under which snapshots are chosen and deleted.
 * Cost: Every function scans the table of PINS_MAX entries. */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_PINS_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_PINS_H

#include <stdint.h>

#define PINS_MAX 8

struct pin {
    uint64_t owner; /* Id of the owner, or 0 if the entry is free. */
    uint64_t sequence, until_ms;
};
struct pins { /* A zeroed table is empty. */
    struct pin all[PINS_MAX];
};

/* pins_hold() pins snapshot `sequence` for `owner` until `until_ms`, and replaces that owner's
 * previous pin. It returns LOOM_E_LIMIT if the table is full. */
int pins_hold(struct pins *pins, uint64_t owner, uint64_t sequence, uint64_t until_ms,
              uint64_t now_ms);
/* pins_of() returns the sequence number that `owner` has pinned, or 0 if it has no unexpired
 * pin. */
uint64_t pins_of(const struct pins *pins, uint64_t owner, uint64_t now_ms);
void pins_drop(struct pins *pins, uint64_t owner);
/* pins_held() returns true if any owner has an unexpired pin on the snapshot. */
bool pins_held(const struct pins *pins, uint64_t sequence, uint64_t now_ms);

#endif
