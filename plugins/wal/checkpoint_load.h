/* checkpoint_load.h - loads the records of a snapshot; see core/store/checkpoint.h. */
#ifndef PLUGINS_WAL_CHECKPOINT_LOAD_H
#define PLUGINS_WAL_CHECKPOINT_LOAD_H

#include "core/store/checkpoint.h"

/* checkpoint_load - put records of a snapshot into an empty store, in bulk: no command, no victim;
 * the limit is left to a rebalance afterwards.  Takes locks.  Different threads may load
 * records of different partitions.  LOOM_E_CORRUPT (which record, what is wrong), LOOM_E_NOMEM.
 * other: is given the bytes of those that are not of entries, in their order; NULL: there may be
 * none.  What it returns, if not 0, ends it. */
int checkpoint_load(struct store *store, struct slice records, uint64_t n,
                    int (*other)(void *arg, struct slice bytes, struct error *error), void *arg,
                    struct error *error);

#endif
