/* This component finds the biggest keys, and the keys and bytes of each prefix, by scanning the
 * store in bounded steps. A pass starts only after the data has changed.
 *
 * Each figure is kept twice: for all keys that the node holds, and for the partitions that it
 * leads. The second figures of all nodes add up to the cluster without counting a replica. A big
 * key is remembered by its hash and looked up for each report, so its size is current and a deleted
 * key is never reported.
 *
 * Thread: the caller serializes the calls, and holds no partition lock. */
#ifndef PLUGINS_INTERNAL_HOTKEYS_SIZES_H
#define PLUGINS_INTERNAL_HOTKEYS_SIZES_H

#include "core/base/text.h"
#include "core/store/store.h"
#include "plugins/internal/hotkeys/prefix.h"

#define SIZES_PAUSE_MS 10000u    /* The time between two passes in the background. */
#define SIZES_KEYS_PER_MS 20u    /* The speed of a pass in the background. */
#define SIZES_REPORT_KEYS 10000u /* A report advances the pass by this many keys. */

enum size_scope { SCOPE_HELD, SCOPE_LED, SCOPES };

struct sizes;

/* The state of the node at the time of a call. */
struct sizes_input {
    struct partition_set led;
    uint64_t write_mark; /* A number that changes when an object is written. */
    uint64_t boot_ms, now_ms;
};

struct sizes_status {
    bool is_complete;  /* True if the figures come from a whole pass. */
    uint32_t age_ms;   /* The time since that pass began, or 0 if nothing has changed since. */
    uint16_t permille; /* The progress of the current pass, or 1000 if there is none. */
};

/* sizes_open() borrows the rule, and returns NULL if memory is exhausted. */
struct sizes *sizes_open(struct store *store, const struct prefix_rule *rule, uint64_t boot_ms);
void sizes_close(struct sizes *sizes); /* sizes may be NULL. */

/* sizes_is_due() returns false during the pause after a pass, when sizes_tick() is not needed. */
bool sizes_is_due(const struct sizes *sizes, uint64_t boot_ms);
/* sizes_tick() does the background work for an interval of every_ms. */
void sizes_tick(struct sizes *sizes, const struct sizes_input *input, uint64_t every_ms);
/* sizes_refresh() does the work for a report. The figures of a small store are then current. */
struct sizes_status sizes_refresh(struct sizes *sizes, const struct sizes_input *input);
/* sizes_pack() appends the rows (rows.h) of the last whole pass, or else of the current pass. */
void sizes_pack(struct sizes *sizes, enum size_scope scope, uint64_t now_ms, struct text *answer);

#endif
