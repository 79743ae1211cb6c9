/* A sketch is a HyperLogLog (Flajolet et al., 2007) that is stored as a string in Redis' format.
 *
 *   | "HYLL" | 0 dense, 1 sparse | 3 unused bytes | cached count, 8 bytes, LE | registers |
 *
 *   dense    16384 registers of 6 bits each, starting at the low bits of a byte
 *   sparse   run-length codes: 00nnnnnn and 01nnnnnn nnnnnnnn are n + 1 zero registers, and
 *            1vvvvvnn is n + 1 registers with the value v + 1
 *
 * The top bit of the cached count is set if that count is stale.
 *
 * These functions work on byte buffers only, and treat them as untrusted. Functions that read the
 * registers return false if the runs of a sparse sketch do not cover exactly 16384 registers. */
#ifndef PLUGINS_COMMAND_HYPERLOGLOG_SKETCH_H
#define PLUGINS_COMMAND_HYPERLOGLOG_SKETCH_H

#include <loomcache/type.h>

#define SKETCH_REGISTERS 16384u
#define SKETCH_HEAD_BYTES 16u
#define SKETCH_DENSE_BYTES (SKETCH_HEAD_BYTES + SKETCH_REGISTERS * 6 / 8)

/* The effect of adding one element: register number `index` is raised to at least `value`. */
struct register_update {
    uint16_t index;
    uint8_t value;
};
struct register_update sketch_update_for(struct loom_slice element);

/* An output buffer for a sketch. */
struct sketch {
    size_t bytes;
    char at[SKETCH_DENSE_BYTES];
};

extern const struct loom_slice sketch_empty;
/* sketch_has_valid_header() checks the header and the size of a string. Every sketch that is passed
 * to the functions below must have passed this check. */
bool sketch_has_valid_header(struct loom_slice bytes);
bool sketch_is_dense(struct loom_slice sketch);

/* sketch_add() applies n register updates to a sketch, and writes the result to *ret. It may
 * reorder the updates. ret->len is 0 if no register changes. */
bool sketch_add(struct loom_slice sketch, struct register_update *updates, size_t n,
                struct sketch *ret);
/* sketch_merge() raises each of the registers to at least its value in the sketch. */
bool sketch_merge(struct loom_slice sketch, uint8_t registers[SKETCH_REGISTERS]);
/* sketch_write() encodes registers as a sketch. It uses the sparse encoding if may_be_sparse is
 * true and the result is small enough. */
void sketch_write(const uint8_t registers[SKETCH_REGISTERS], bool may_be_sparse,
                  struct sketch *ret);

/* hll_count() stores the estimated cardinality in *ret. It uses the sketch's cached count unless
 * that is stale. */
bool hll_count(struct loom_slice sketch, uint64_t *ret);
uint64_t sketch_count_registers(const uint8_t registers[SKETCH_REGISTERS]);

#endif
