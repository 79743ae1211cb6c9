/* The backlog lists the pending writes that this node holds, as a leader or as a follower. It
 * follows the store's index, so it is also correct after recovery, a rollback or a snapshot.
 *
 * A write that has failed moves to a list of its own, which pauses after failures and uses at most
 * half of the threads. A row that keeps failing therefore does not delay new writes.
 *
 * Thread: any. Cost: O(1) per pending write. */
#ifndef PLUGINS_INTERNAL_SOURCES_BACKLOG_H
#define PLUGINS_INTERNAL_SOURCES_BACKLOG_H

#include "plugins/internal/sources/worker.h"

/* backlog_open() initializes the empty lists. [init] */
void backlog_open(struct source *source);

/* ---- with the partition's lock, and without sources.lock ------------------------------------- */

/* These two functions receive the store's reports about pending writes. */
void backlog_note_entry(const struct partition *p, const loom_entry *e, bool is_removed);
void backlog_note_cleared(const struct partition *p);
/* backlog_note_written() notes that this node has created a version of a pending write. It alone
 * may make the first attempt of that version. backlog_is_own() tests for such a version. */
void backlog_note_written(struct source *source, const struct store_key *state, uint64_t version);
bool backlog_is_own(const struct source *source, const struct store_key *state, uint64_t version);
/* backlog_has_space() is always true for an empty backlog. */
bool backlog_has_space(const struct source *source, size_t bytes);

/* ---- with sources.lock ----------------------------------------------------------------------- */

/* backlog_take() adds an item for each of the next pending writes that this node must store. If
 * there is none, it returns the time after which to look again. backlog_release() returns them. */
uint64_t backlog_take(struct worker_thread *worker);
void backlog_release(struct worker_thread *worker);
/* backlog_begin_attempt() sets item->is_first_attempt for item->write. It returns false if the
 * write has left the store since it was taken, so that another thread may have taken it again. */
bool backlog_begin_attempt(struct work_item *item);

/* backlog_oldest_ms() returns the time since which the oldest pending write that this node must
 * store has waited, or 0 if there is none. */
uint64_t backlog_oldest_ms(const struct source *source);
/* backlog_is_stalled() returns true if a pending write has made no progress for a second. */
bool backlog_is_stalled(const struct source *source);
/* backlog_is_moving() returns false if a write has waited for 100 ms in which none was stored. */
bool backlog_is_moving(const struct source *source);
/* backlog_count_former() updates backlog.n_former after a change of the layout. It costs O(1) per
 * pending write. */
void backlog_count_former(struct source *source);

/* backlog_has_long_queue() returns true if writes keep ending, while a write of this locked
 * partition has been waiting for long without a failure. It takes sources.lock itself. */
bool backlog_has_long_queue(const struct source *source, const struct partition *p);

#endif
