/* A source that writes or listens uses its cached rows only while this node knows them to be
 * current. It keeps that knowledge for each partition, in memory (struct freshness).
 *
 * - After a start, the rows are unverified, because the data may be an old copy. Switching on the
 *   source, its writes or its notifications has the same effect.
 * - A sweep removes all rows of a partition. The leader runs one if they are unverified, or if it
 *   may have missed a notification. Any other node asks the leader instead.
 * - Each heartbeat extends the knowledge, in the partitions in which nothing was missed.
 *
 * A node that has been running and knows the rows to be current can thus lead without a sweep.
 *
 * Thread: any, with sources.lock held unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_SOURCES_FRESHNESS_H
#define PLUGINS_INTERNAL_SOURCES_FRESHNESS_H

#include "plugins/internal/sources/sources.h"

#define FRESHNESS_UNVERIFIED UINT64_MAX
#define FRESHNESS_HEARTBEATS 5u /* The number of heartbeats per max_staleness. */

/* freshness_overdue_ms() returns 0 if the partition's rows are current, the time since that was
 * last certain, or FRESHNESS_UNVERIFIED. It needs either that partition's lock or sources.lock. */
static inline uint64_t freshness_overdue_ms(const struct source *source, const struct partition *p)
{
    if (!source->settings.listens && !source_writes(source)) return 0;
    uint64_t until_ms =
        __atomic_load_n(&source->freshness[p->index].fresh_until_ms, __ATOMIC_ACQUIRE);
    uint64_t now_ms = source->settings.listens ? clock_boot_ms() : 0;

    return until_ms == 0 ? FRESHNESS_UNVERIFIED : now_ms < until_ms ? 0 : now_ms - until_ms + 1;
}

/* freshness_has_unverified() returns true if the source is on, and the rows of any partition are
 * unverified. */
bool freshness_has_unverified(const struct source *source);

/* partition_is_led() returns true if this node executes the partition's writes. */
bool partition_is_led(const struct partition *p);

/* freshness_reset() makes all rows unverified. All partitions must be locked too. */
void freshness_reset(struct source *source);
/* freshness_limit() applies a lower max_staleness to the present knowledge. */
void freshness_limit(struct source *source);
/* freshness_note_missed() notes a change that this node has not passed on. p is NULL if any row may
 * have changed. */
void freshness_note_missed(struct source *source, const struct partition *p);
/* freshness_advance() applies source->listener.heartbeat_ms. */
void freshness_advance(struct source *source);

#endif
