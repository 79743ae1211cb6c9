/* This header declares a disk that passes every call on to another disk and detects calls that do
 * not return.
 *
 * Each call occupies a slot while it runs. An observer looks at the slots a few times per second
 * and adds up the time for which it finds the same call there. A call therefore reads no clock, and
 * a process that was suspended does not mistake the pause for a stall. A slow disk whose calls
 * return in time is not stalled.
 *
 * Thread: Any thread may use the disk. Only one thread may call disk_watch_observe().
 * Cost: two atomic operations and one store per call. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_DISK_WATCH_H
#define PLUGINS_INTERNAL_WAL_FILES_DISK_WATCH_H

#include "plugins/internal/common/disk.h"

/* Calls beyond this number of simultaneous calls are not observed. */
#define DISK_WATCH_SLOTS 8
/* One observation counts for at most this long. */
#define DISK_WATCH_STEP_MAX_MS 500u

struct disk_watch {
    struct disk disk; /* The watched disk. This member must be first. */
    struct disk *inner;
    uint64_t n_calls;                 /* Atomic. */
    uint64_t slots[DISK_WATCH_SLOTS]; /* The number of a running call, or 0 (atomic). */
    /* These members belong to the observer. */
    uint64_t seen[DISK_WATCH_SLOTS], seen_ms[DISK_WATCH_SLOTS], observed_ms;
};

void disk_watch_init(struct disk_watch *watch, struct disk *inner);
/* disk_watch_observe() returns the time for which the oldest running call has been observed. now_ms
 * comes from a monotonic clock. */
uint64_t disk_watch_observe(struct disk_watch *watch, uint64_t now_ms);

#endif
