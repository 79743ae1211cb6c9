/* This component counts the recent hits, misses and writes of a node by key and by prefix.
 *
 * It is the store's access counter (core/store/counter.h). The busiest key of each bucket becomes
 * its owner, and is counted exactly. A sample of the other keys is credited with all their accesses
 * until the next sample. Counts enter the moving averages every TRAFFIC_FOLD_MS and before each
 * report, and the buckets then start again.
 *
 * Thread: the counting runs on any thread. The caller serializes the other functions, and holds no
 * partition lock. Lock order: a partition's lock, then traffic.lock. */
#ifndef PLUGINS_INTERNAL_HOTKEYS_TRAFFIC_H
#define PLUGINS_INTERNAL_HOTKEYS_TRAFFIC_H

#include "core/base/text.h"
#include "core/store/counter.h"
#include "plugins/internal/hotkeys/prefix.h"

#define TRAFFIC_FOLD_MS 5000u
#define TOP_NAME_BYTES 256u /* LOOM.TOP keeps this much of a key's name. */

struct traffic;

/* traffic_open() starts counting. It borrows the rule, and returns NULL if memory is exhausted. All
 * times named boot_ms are values of clock_boot_ms(), and now_ms is the node's Unix time. */
struct traffic *traffic_open(struct store *store, const struct prefix_rule *rule,
                             uint32_t half_life_ms, uint64_t boot_ms);
void traffic_close(struct traffic *traffic); /* traffic may be NULL. */

/* traffic_tick() updates the averages when that is due. It takes no lock on an idle node. */
void traffic_tick(struct traffic *traffic, uint64_t boot_ms, uint64_t now_ms);
/* traffic_fold() updates the averages now. It returns the number of milliseconds by which the
 * counts must be divided to get rates. */
uint32_t traffic_fold(struct traffic *traffic, uint64_t boot_ms, uint64_t now_ms);
/* traffic_pack() appends the rows (rows.h) as of the last update. */
void traffic_pack(struct traffic *traffic, struct text *answer);
/* traffic_write_mark() returns a number that differs if a key was written between two calls, each
 * of which follows an update. */
uint64_t traffic_write_mark(const struct traffic *traffic);

#endif
