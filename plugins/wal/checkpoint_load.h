/* This header declares the function that loads the records of a snapshot into the store.
 * core/store/checkpoint.h defines the records. */
#ifndef PLUGINS_WAL_CHECKPOINT_LOAD_H
#define PLUGINS_WAL_CHECKPOINT_LOAD_H

#include "core/store/checkpoint.h"

/* checkpoint_load() inserts n snapshot records into an empty store in bulk. It runs no commands and
 * evicts nothing; a later rebalance enforces the memory limit. It locks the partitions itself.
 *
 * other() receives, in order, the bytes of each record that is not a key. It may be NULL if no such
 * records are allowed. A non-zero result of other() stops the load and is returned.
 * Errors: LOOM_E_CORRUPT, with the record and the fault in error; LOOM_E_NOMEM.
 * Thread: different threads may load the records of different partitions. */
int checkpoint_load(struct store *store, struct slice records, uint64_t n,
                    int (*other)(void *arg, struct slice bytes, struct error *error), void *arg,
                    struct error *error);

#endif
