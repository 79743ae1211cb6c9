/* These functions fetch values from tiered storage (struct tier_ops) before the worker locks
 * their partitions. They start several fetches at once, and wait only briefly. A value that is
 * still missing then is read with the partition's lock held.
 *
 * Thread: a group's worker, without the group's lock and without partition locks. The store must
 * have a tier. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_PREFETCH_H
#define PLUGINS_INTERNAL_WAL_STATE_PREFETCH_H

#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/state/request.h"

/* prefetch_requests() fetches the values for the first n requests of a list. It skips the requests
 * of local clients, whose connections have already waited for their values. */
void prefetch_requests(struct store *store, const struct request *first, uint32_t n,
                       uint64_t now_ms);

/* prefetch_entry() fetches the old values that the records of an entry need. */
void prefetch_entry(struct store *store, const struct log_entry *entry);

#endif
