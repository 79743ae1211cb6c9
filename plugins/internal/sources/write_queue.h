/* The clients of this node that write the same key through wait in a queue, so that they are served
 * in order and only the first contends with other nodes. The leader enforces one write in flight
 * per key, so correctness does not depend on these queues.
 *
 * Thread: any, without sources.lock. Cost: O(1). */
#ifndef PLUGINS_INTERNAL_SOURCES_WRITE_QUEUE_H
#define PLUGINS_INTERNAL_SOURCES_WRITE_QUEUE_H

#include "plugins/internal/sources/sources.h"

/* A zeroed struct has not joined a queue. */
struct queued_writer {
    TAILQ_ENTRY(queued_writer) link;
    struct write_queue *queue;
    bool has_joined;
};

/* write_queue_admits() joins the key's queue at the first call. It returns true if the writer is
 * the first, or if memory is exhausted. It removes a writer that has been the first for
 * stalled_ms. */
bool write_queue_admits(struct queued_writer *writer, struct loom_slice key, uint64_t stalled_ms);
/* write_queue_leave() wakes the next writer. It does nothing for a writer that is in no queue. */
void write_queue_leave(struct queued_writer *writer);

#endif
