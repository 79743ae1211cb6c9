/* These functions write and read integers in the two encodings that the log and the network use:
 * little-endian with a fixed width, and LEB128. They have no global state. */
#ifndef CORE_BASE_INT_ENCODING_H
#define CORE_BASE_INT_ENCODING_H

#include "core/base/bytes.h"

/* le_put() and le_get() write and read a little-endian number of the given width. The caller checks
 * the bounds. */
static inline char *le_put(void *to, uint64_t value, size_t bytes)
{
    char *at = to;

    for (size_t i = 0; i < bytes; i++) at[i] = (char)(value >> (8 * i));
    return at + bytes;
}

static inline uint64_t le_get(const void *from, size_t bytes)
{
    const uint8_t *at = from;
    uint64_t value = 0;

    for (size_t i = 0; i < bytes; i++) value |= (uint64_t)at[i] << (8 * i);
    return value;
}

/* varint_put() writes value as LEB128 and returns the end of the output. `at` must have space for
 * VARINT_BYTES. */
#define VARINT_BYTES 10u
static inline char *varint_put(char *at, uint64_t value)
{
    for (; value >= 0x80; value >>= 7) *at++ = (char)(value | 0x80);
    *at++ = (char)value;
    return at;
}

/* varint_take() reads a LEB128 number and advances *at. It returns false if the number is truncated
 * or too long. */
static inline bool varint_take(const char **at, const char *end, uint64_t *ret)
{
    *ret = 0;
    for (unsigned shift = 0; shift < 64 && *at < end; shift += 7) {
        uint8_t byte = (uint8_t)*(*at)++;

        *ret |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) return true;
    }
    return false;
}

#endif
