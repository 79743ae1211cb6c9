/* This header declares the history of the node's main figures, a ring of HISTORY_POINTS points.
 *
 * The housekeeping of the first I/O thread adds the points, so the history needs no timer of its
 * own. Reading the counters locks no partition.
 *
 * Thread: as marked. */
#ifndef PLUGINS_INTERNAL_CONSOLE_HISTORY_H
#define PLUGINS_INTERNAL_CONSOLE_HISTORY_H

#include "plugins/internal/common/json_build.h"
#include "plugins/internal/monitoring/api.h"

#define HISTORY_POINTS 720u

struct history_ring;

/* history_ring_open() returns an empty history that covers span_ms, or NULL if memory ran out.
 * history_ring_close() accepts NULL. [control] */
struct history_ring *history_ring_open(const struct server *server,
                                       const struct monitoring_api *monitoring, uint32_t span_ms);
void history_ring_close(struct history_ring *history);
/* history_ring_tick() adds a point if one is due. [the first I/O thread] */
void history_ring_tick(struct history_ring *history);
/* history_ring_emit() adds "interval_ms", "now" and "history" to *object. The last has the
 * points after the Unix time since_ms. [any-thread] */
void history_ring_emit(struct history_ring *history, uint64_t since_ms, json_t **object);

#endif
