/* This header declares the function that loads the records of a snapshot into the store.
 * checkpoint.h defines the records. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_LOAD_H
#define PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_LOAD_H

#include "core/store/object.h"
#include "plugins/internal/wal/records/checkpoint.h"

/* checkpoint_load() inserts n snapshot records into an empty store in bulk. It runs no commands,
 * and evicts only as load_eviction.h describes. It locks the partitions itself.
 *
 * other() receives, in order, the bytes of each record that is not a key. It may be NULL if no such
 * records are allowed. A non-zero result of other() stops the load and is returned.
 * Errors: LOOM_E_CORRUPT, with the record and the fault in error; LOOM_E_NOMEM.
 * Thread: different threads may load the records of different partitions. */
int checkpoint_load(struct store *store, struct loom_slice records, uint64_t n,
                    int (*other)(void *arg, struct loom_slice bytes, struct error *error),
                    void *arg, struct error *error);
/* checkpoint_load_group() is checkpoint_load() for the records of a Raft group, whose keys must all
 * be in the partitions [first, first + n_partitions). Otherwise it returns misplaced_error(). */
int checkpoint_load_group(struct store *store, uint32_t first, uint32_t n_partitions,
                          struct loom_slice records, uint64_t n,
                          int (*other)(void *arg, struct loom_slice bytes, struct error *error),
                          void *arg, struct error *error);

/* load_find_memory() is load_has_memory(), but first frees deleted data that wait to be freed. */
bool load_find_memory(uint64_t bytes);
/* store_can_load() returns false if the process has no memory for this much more data, and the
 * size of the data is the reason. Any other shortage passes, and must not stop a member. */
bool store_can_load(const struct store *store, uint64_t bytes);
/* object_load() passes a record to decode() or apply_edit() of an object's type. A few bytes can
 * create a large object, such as an empty Bloom filter, so it fails with LOOM_E_NOMEM as soon as
 * store_can_load() returns false. */
int object_load(const struct store *store, struct object *object,
                int (*load)(void *object, struct loom_heap *heap, struct loom_slice record),
                struct loom_slice record);

/* misplaced_error() describes data that were written with another value of the setting `sharded`
 * for their database, and returns LOOM_E_CONFIG. No file records that setting. A node instead
 * refuses every key that its own setting would move to another Raft group. */
int misplaced_error(const struct store *store, uint8_t db, struct error *error);

#endif
