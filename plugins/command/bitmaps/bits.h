/* These functions count, search and combine the bits of a byte buffer, and read and write integers
 * at any bit offset.
 *
 * As in Redis, bit 0 is the most significant bit of byte 0. The functions do not access keys or
 * send replies. */
#ifndef PLUGINS_COMMAND_BITMAPS_BITS_H
#define PLUGINS_COMMAND_BITMAPS_BITS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* bits_count() returns the number of set bits from bit `first` to bit `last`, inclusive. It
 * processes eight bytes at a time. */
uint64_t bits_count(const void *at, uint64_t first, uint64_t last);
/* bits_find() returns the position of the first bit that equals `one`, from bit `first` to bit
 * `last`, inclusive. It returns -1 if there is none. */
int64_t bits_find(const void *at, uint64_t first, uint64_t last, bool one);

enum bits_operation {
    BITS_AND,
    BITS_OR,
    BITS_XOR,
    BITS_NOT,
    BITS_ONLY_FROM, /* The result has the bits that only `from` has. */
    BITS_ONLY_INTO  /* The result has the bits that only `into` has. */
};
/* bits_combine() computes into[i] = into[i] op from[i] for n bytes. BITS_NOT computes into[i] =
 * ~from[i]. The two buffers must be identical or must not overlap. */
void bits_combine(enum bits_operation operation, void *into, const void *from, size_t n);
/* bits_tally() adds n bytes to a count of how often each bit was set. A bit of `once` is set if the
 * count is exactly 1, and a bit of `ever` is set if the count is not 0. */
void bits_tally(void *once, void *ever, const void *from, size_t n);

/* bits_read() returns the unsigned integer of n_bits bits (1 to 64) at a bit offset. The buffer is
 * `bytes` long, and bits past its end read as zero. */
uint64_t bits_read(const void *at, uint64_t bytes, uint64_t offset, unsigned n_bits);
/* bits_write() stores the low n_bits bits of value at a bit offset. All of these bits must lie
 * inside the buffer. */
void bits_write(void *at, uint64_t offset, unsigned n_bits, uint64_t value);

#endif
