/* This header declares the history of the node's main figures, a ring of HISTORY_POINTS points.
 *
 * A timer adds a point whenever the Unix time is a multiple of the interval, so that the points of
 * all nodes describe the same periods. Reading the counters locks no partition.
 *
 * Thread: as marked. */
#ifndef PLUGINS_INTERNAL_CONSOLE_HISTORY_H
#define PLUGINS_INTERNAL_CONSOLE_HISTORY_H

#include "core/base/text.h"
#include "plugins/internal/monitoring/api.h"

#define HISTORY_POINTS 720u

/* Counters are recorded as rates per second. A change of this list changes FIGURES_FORMAT. */
enum history_column {
    COLUMN_REQUESTS,
    COLUMN_ERRORS,
    COLUMN_HITS,
    COLUMN_MISSES,
    COLUMN_P50,
    COLUMN_P99,
    COLUMN_MEMORY,
    COLUMN_MAX_MEMORY,
    COLUMN_EVICTIONS,
    COLUMN_EXPIRATIONS,
    COLUMN_KEYS,
    COLUMN_CLIENTS,
    COLUMN_CPU,
    COLUMN_DISK_WRITES,
    COLUMN_FSYNC_P99,
    COLUMN_DISK_BYTES,
    COLUMN_LAG,
    /* Replicas hold the keys of the leader and repeat its removals. These columns count only the
     * partitions that the node leads, so that they can be added up. The last is the share of these
     * partitions. */
    COLUMN_LED_EVICTIONS,
    COLUMN_LED_EXPIRATIONS,
    COLUMN_LED_KEYS,
    COLUMN_LED_SHARE,
    COLUMNS
};

struct history_point {
    uint64_t time_ms;
    float values[COLUMNS]; /* A value is NaN if it is unknown or does not apply. */
};

struct history_ring;

/* history_ring_open() starts a history that covers span_ms. It returns NULL if memory ran out.
 * history_ring_stop() closes the timer, and must precede history_ring_close(). Both accept NULL.
 * [control] */
struct history_ring *history_ring_open(struct server *server,
                                       const struct monitoring_api *monitoring, uint32_t span_ms);
void history_ring_stop(struct history_ring *history);
void history_ring_close(struct history_ring *history);

/* The remaining functions may run on any thread. */
uint32_t history_ring_interval_ms(const struct history_ring *history);
/* history_ring_copy() appends the newest points to *ret as struct history_point, the oldest first.
 * It copies at most n_max points, and none that is older than age_max_ms. The time_ms of a copy is
 * the age of the point. */
void history_ring_copy(struct history_ring *history, uint64_t age_max_ms, uint32_t n_max,
                       struct text *ret);
/* history_is_led() returns true if this node is standalone, or is the last known leader of a
 * partition. */
static inline bool history_is_led(const struct server *server, const struct partition *p)
{
    return server->cluster == NULL ||
           (LOAD_RELAXED(server->serving) && server->broadcast->leads(server->cluster, p));
}

#endif
