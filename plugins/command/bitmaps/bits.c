/* This file implements the bit operations on byte buffers that bits.h declares. */
#include "plugins/command/bitmaps/bits.h"

#include <string.h>

static bool bit_at(const uint8_t *at, uint64_t i) { return at[i / 8] >> (7 - i % 8) & 1; }

/* count_set_bits() counts the set bits of a word by adding adjacent bit fields (SWAR). Baseline
 * x86-64 has no popcount instruction. This method needs none, and compilers can vectorize it. */
static uint64_t count_set_bits(uint64_t word)
{
    word -= word >> 1 & 0x5555555555555555ull;
    word = (word & 0x3333333333333333ull) + (word >> 2 & 0x3333333333333333ull);
    word = (word + (word >> 4)) & 0x0f0f0f0f0f0f0f0full;
    return word * 0x0101010101010101ull >> 56;
}

static uint64_t word_at(const uint8_t *at)
{
    uint64_t word;

    memcpy(&word, at, sizeof word);
    return word;
}

#if defined(__x86_64__)
__attribute__((target("popcnt"))) static uint64_t count_by_popcnt(const uint8_t *at, size_t n_words)
{
    uint64_t n = 0;

#pragma GCC unroll 4
    for (size_t i = 0; i < n_words; i++) n += (uint64_t)__builtin_popcountll(word_at(at + 8 * i));
    return n;
}
#endif

static uint64_t count_words(const uint8_t *at, size_t n_words)
{
    uint64_t n = 0;

#if defined(__x86_64__)
    if (__builtin_cpu_supports("popcnt")) return count_by_popcnt(at, n_words);
#endif
    for (size_t i = 0; i < n_words; i++) n += count_set_bits(word_at(at + 8 * i));
    return n;
}

uint64_t bits_count(const void *from, uint64_t first, uint64_t last)
{
    const uint8_t *at = from;
    uint64_t end = last + 1, i = first, n = 0;

    for (; i < end && i % 8 != 0; i++) n += bit_at(at, i);
    n += count_words(at + i / 8, (end - i) / 64);
    i += (end - i) / 64 * 64;
    for (; end - i >= 8; i += 8) n += count_set_bits(at[i / 8]);
    for (; i < end; i++) n += bit_at(at, i);
    return n;
}

int64_t bits_find(const void *from, uint64_t first, uint64_t last, bool one)
{
    const uint8_t *at = from;
    const uint64_t skip = one ? 0 : ~0ull; /* A word with this value contains no matching bit. */

    for (uint64_t i = first; i <= last; i++) {
        if (i % 8 == 0)
            while (last - i >= 64 && word_at(at + i / 8) == skip) i += 64;
        if (bit_at(at, i) == one) return (int64_t)i;
    }
    return -1;
}

void bits_combine(enum bits_operation operation, void *into, const void *from, size_t n)
{
    uint8_t *to = into;
    const uint8_t *at = from;

    switch (operation) {
    case BITS_AND:
        for (size_t i = 0; i < n; i++) to[i] &= at[i];
        break;
    case BITS_OR:
        for (size_t i = 0; i < n; i++) to[i] |= at[i];
        break;
    case BITS_XOR:
        for (size_t i = 0; i < n; i++) to[i] ^= at[i];
        break;
    case BITS_NOT:
        for (size_t i = 0; i < n; i++) to[i] = (uint8_t)~at[i];
        break;
    case BITS_ONLY_FROM:
        for (size_t i = 0; i < n; i++) to[i] = at[i] & (uint8_t)~to[i];
        break;
    case BITS_ONLY_INTO:
        for (size_t i = 0; i < n; i++) to[i] &= (uint8_t)~at[i];
        break;
    }
}

void bits_tally(void *once, void *ever, const void *from, size_t n)
{
    uint8_t *exactly_one = once, *any = ever;
    const uint8_t *at = from;

    for (size_t i = 0; i < n; i++) {
        exactly_one[i] = (uint8_t)((exactly_one[i] & ~at[i]) | (at[i] & ~any[i]));
        any[i] |= at[i];
    }
}

/* bytes_touched() returns the number of bytes that a bit field overlaps. A field of up to 64 bits
 * overlaps at most nine bytes, which the callers load into a 128-bit integer in big-endian
 * order. */
static unsigned bytes_touched(uint64_t offset, unsigned n_bits)
{
    return (unsigned)((offset % 8 + n_bits + 7) / 8);
}

static uint64_t mask_of(unsigned n_bits) { return n_bits == 64 ? ~0ull : (1ull << n_bits) - 1; }

uint64_t bits_read(const void *from, uint64_t bytes, uint64_t offset, unsigned n_bits)
{
    const uint8_t *at = from;
    unsigned n = bytes_touched(offset, n_bits);
    unsigned __int128 held = 0;

    for (unsigned i = 0; i < n; i++) {
        uint64_t byte = offset / 8 + i;
        held = held << 8 | (byte < bytes ? at[byte] : 0);
    }
    return (uint64_t)(held >> (n * 8 - offset % 8 - n_bits)) & mask_of(n_bits);
}

void bits_write(void *to, uint64_t offset, unsigned n_bits, uint64_t value)
{
    uint8_t *at = (uint8_t *)to + offset / 8;
    unsigned n = bytes_touched(offset, n_bits);
    unsigned shift = (unsigned)(n * 8 - offset % 8 - n_bits);
    unsigned __int128 held = 0;

    for (unsigned i = 0; i < n; i++) held = held << 8 | at[i];
    held &= ~((unsigned __int128)mask_of(n_bits) << shift);
    held |= (unsigned __int128)(value & mask_of(n_bits)) << shift;
    for (unsigned i = n; i-- > 0; held >>= 8) at[i] = (uint8_t)held;
}
