/* This header provides helpers for checkpoint tests: reference copies of a store that do not use checkpoints, a random
 * workload, and the transfer of records from one store to another. */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_KIT_H
#define TESTS_UNIT_PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_KIT_H

#include "core/base/random.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "tests/kit/store_kit.h"

#define CHECKPOINT_KIT_PARTITIONS 8

/* What a store holds: one digest per key (of key, value, expiry, logical database, form), sorted. */
struct store_image {
    uint64_t *digests;
    size_t n, capacity;
};
void store_image_take(struct store *store, struct store_image *ret);
bool store_image_equal(const struct store_image *a, const struct store_image *b); /* says what differs */
void store_image_free(struct store_image *capture);

/* Writes of every sort; keys out of n_keys. */
struct workload {
    struct store *store;
    struct random random;
    uint64_t now_ms;
    uint32_t n_keys;
    uint64_t large; /* one in so many values is of 64 KiB to 300 KiB; 0: none */
    bool may_fail;  /* memory is made to fail */
    char *buffer;
};
void workload_open(struct workload *w, struct store *store, uint32_t n_keys, uint64_t seed);
void workload_close(struct workload *w);
void workload_step(struct workload *w);
void workload_clear(struct workload *w, int db); /* every partition */
int workload_put(struct workload *w, const char *name, struct loom_slice value, uint64_t expires_ms);

/* The records of one checkpoint, by partition. */
struct checkpoint_run {
    struct store *store;
    struct checkpoint_records of[CHECKPOINT_KIT_PARTITIONS];
    bool done[CHECKPOINT_KIT_PARTITIONS];
    uint32_t n_done;
};
void checkpoint_run_begin(struct checkpoint_run *run, struct store *store);
/* checkpoint_run_step - of a partition that is not done: what checkpoint_step() said, 0 only when all are done. */
int checkpoint_run_step(struct checkpoint_run *run, struct random *random, size_t max_bytes, uint32_t budget_us);
/* checkpoint_run_end - ends the checkpoint and frees the records; with a capture (may be NULL) they are loaded into
 * another store before, which must look like it. */
void checkpoint_run_end(struct checkpoint_run *run, const struct store_image *before);

#endif
