/* sketch.h - a HyperLogLog (Flajolet et al., 2007) in the string that Redis makes of it.
 *
 *   | "HYLL" | 0 dense, 1 sparse | 3 unused | the count, LE; its top bit: out of date | registers |
 *
 *   dense    16384 registers of 6 bits, from the low bits of a byte up
 *   sparse   runs: 00nnnnnn and 01nnnnnn nnnnnnnn are n + 1 zeros; 1vvvvvnn is n + 1 times v + 1
 *
 * Pure functions of bytes, which are a client's.  Those that return bool: false, the runs do not
 * add up to the registers.
 */
#ifndef PLUGINS_COMMAND_HYPERLOGLOG_SKETCH_H
#define PLUGINS_COMMAND_HYPERLOGLOG_SKETCH_H

#include <loomcache/type.h>

#define SKETCH_REGISTERS 16384u
#define SKETCH_HEAD_BYTES 16u
#define SKETCH_DENSE_BYTES (SKETCH_HEAD_BYTES + SKETCH_REGISTERS * 6 / 8)

/* What an element does: a register is at least this value. */
struct mark {
    uint16_t index;
    uint8_t value;
};
struct mark sketch_mark_of(struct loom_span element);

/* A sketch that is being written. */
struct sketch {
    size_t bytes;
    char at[SKETCH_DENSE_BYTES];
};

extern const struct loom_span sketch_empty;
bool sketch_is_one(struct loom_span bytes); /* by its head; all functions below want one */
bool sketch_is_dense(struct loom_span sketch);

/* sketch_add - sorts the marks.  ret->bytes is 0 if they change nothing. */
bool sketch_add(struct loom_span sketch, struct mark *marks, size_t n, struct sketch *ret);
/* sketch_merge - raises the registers to the sketch's. */
bool sketch_merge(struct loom_span sketch, uint8_t registers[SKETCH_REGISTERS]);
/* sketch_write - sparse, if that is allowed and short. */
void sketch_write(const uint8_t registers[SKETCH_REGISTERS], bool may_be_sparse,
                  struct sketch *ret);

/* sketch_count - the one that it carries, if that is up to date. */
bool sketch_count(struct loom_span sketch, uint64_t *ret);
uint64_t sketch_count_registers(const uint8_t registers[SKETCH_REGISTERS]);

#endif
