/* These functions detect a database that only answers loads, such as a standby. No probe can show
 * that this fault has ended, so the node reports it for a pause, and then tries again. The pause
 * doubles each time.
 *
 * A zeroed struct has no failure. The owner zeroes it again when a row has been stored.
 *
 * Thread: any, but only one at a time for each struct. */
#ifndef PLUGINS_INTERNAL_SOURCES_FAILED_STORES_H
#define PLUGINS_INTERNAL_SOURCES_FAILED_STORES_H

#include <stdint.h>

#define FAILED_STORES_FAULT_MS 2500u /* Stores of several rows must fail for this long. */
#define FAILED_STORES_PAUSE_MIN_MS 60000u
#define FAILED_STORES_PAUSE_MAX_MS (30 * 60000u)
/* A pause begins when another voter does better, or else after this time. */
#define FAILED_STORES_DELAY_MAX_MS (5 * 60000u)

struct failed_stores {
    uint64_t since_ms, last_ms, first_row_hash; /* The present series of failures. */
    bool has_several_rows;
    uint64_t from_ms, until_ms; /* The node reports a fault between these times. */
    uint64_t pause_ms;
};

struct failed_store {
    uint64_t row_hash;
    bool is_first_attempt;
    bool is_in_batch; /* True if the same call had other rows. */
};

/* failed_stores_add() notes a row that the database has not stored. */
void failed_stores_add(struct failed_stores *failed, struct failed_store store, uint64_t now_ms);
/* failed_stores_tick() returns true while the node must report the fault. is_impaired is true while
 * another voter can do more than this node. Call it regularly. */
bool failed_stores_tick(struct failed_stores *failed, bool is_impaired, uint64_t now_ms);

#endif
