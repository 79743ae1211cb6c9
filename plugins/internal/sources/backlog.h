/* The backlog lists the pending writes that this node holds, as a leader or as a follower. It
 * follows the store's index, so it is also correct after recovery, a rollback or a snapshot.
 *
 * Thread: any. Cost: O(1) per pending write. */
#ifndef PLUGINS_INTERNAL_SOURCES_BACKLOG_H
#define PLUGINS_INTERNAL_SOURCES_BACKLOG_H

#include "plugins/internal/sources/worker.h"

#define SOURCE_STRANDED                                                                            \
    "pending writes are not stored: the database lacks earlier writes of [%s], and the leader's "  \
    "section is missing or cannot write. Restore the section until the backlog is empty"

/* backlog_open() starts observing the store, which must be empty. [init] */
void backlog_open(struct store *store);
void backlog_close(struct store *store);

/* backlog_has_any() returns true if partitions [first, end) have a pending write. */
bool backlog_has_any(uint32_t first, uint32_t end);
/* backlog_note_stored() restarts the age of a pending write whose earlier version was stored. */
void backlog_note_stored(struct source *source, struct loom_slice name);

/* The caller of the remaining functions holds sources.lock. */
/* backlog_take() adds an item for each of the next pending writes that this node must store. The
 * writes move to the end of the backlog, so that one that keeps failing does not block others. */
void backlog_take(struct worker_thread *worker);
/* backlog_age_ms() returns the age of the oldest pending write that this node must store. */
uint64_t backlog_age_ms(const struct source *source);
/* backlog_is_stalled() returns true if a pending write has made no progress for a second. */
bool backlog_is_stalled(const struct source *source);
/* backlog_is_moving() returns false if a write has waited for 100 ms in which none was stored. */
bool backlog_is_moving(const struct source *source);
/* backlog_count_former() updates backlog.n_former after a change of the layout. It costs O(1) per
 * pending write. */
void backlog_count_former(struct source *source);

#endif
