/* These functions prefetch the values that a command will read from tiered storage (tier.h),
 * before the command runs. The key positions in the command's definition determine the values. If a
 * command reads other values, as a script may, it waits for the disk while it holds its locks.
 *
 * Thread: any. The caller must not hold a partition lock. */
#ifndef PLUGINS_INTERNAL_TIERING_FETCH_H
#define PLUGINS_INTERNAL_TIERING_FETCH_H

#include "core/command/command.h"
#include "plugins/internal/tiering/tier.h"

/* This struct summarizes a prefetch. n_missing is the number of values that are not in memory
 * yet. */
struct fetched {
    enum tier_value worst; /* The highest result of tier_fetch() among the keys. */
    uint32_t n_missing;
};
/* fetch_call() queues fetches for the values of a call with valid arity, or for EXEC, of all queued
 * commands. If values are missing, the caller must call tier_wake_reader() soon. */
struct fetched fetch_call(const struct call *call);
/* fetch_ahead() implements the member of struct tier_ops with that name. */
enum tier_value fetch_ahead(struct store *store, const struct command *command, uint32_t argc,
                            const struct loom_slice *argv, uint8_t db, uint64_t now_ms);

#endif
