/* This file computes the checksum at the end of a DUMP payload: CRC-64 with Jones' polynomial.
 *
 * Large values are checked while their partition is locked, so a bytewise loop would delay other
 * clients. The portable code processes eight bytes at a time with eight tables (Kounavis and Berry,
 * 2005). If the processor has carry-less multiplication, sixteen bytes are folded at a time (Gopal
 * et al., 2009). */
#include <pthread.h>
#if defined(__x86_64__)
#include <wmmintrin.h>
#endif

#include "plugins/common/pack.h"
#include "plugins/common/rdb.h"

#define POLYNOMIAL_REFLECTED 0x95ac9329ac4bc9b5ull

static uint64_t tables[8][256];
static pthread_once_t tables_made = PTHREAD_ONCE_INIT;

static void make_tables(void)
{
    for (unsigned i = 0; i < 256; i++) {
        uint64_t crc = i;
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ ((crc & 1) ? POLYNOMIAL_REFLECTED : 0);
        tables[0][i] = crc;
    }
    for (unsigned i = 0; i < 256; i++)
        for (int k = 1; k < 8; k++)
            tables[k][i] = tables[0][tables[k - 1][i] & 0xff] ^ (tables[k - 1][i] >> 8);
}

static uint64_t crc_by_tables(uint64_t crc, const void *from, size_t bytes)
{
    const unsigned char *at = from;

    pthread_once(&tables_made, make_tables);
    for (; bytes >= 8; bytes -= 8, at += 8) {
        crc ^= le_get(at, 8);
        crc = tables[7][crc & 0xff] ^ tables[6][(crc >> 8) & 0xff] ^ tables[5][(crc >> 16) & 0xff] ^
              tables[4][(crc >> 24) & 0xff] ^ tables[3][(crc >> 32) & 0xff] ^
              tables[2][(crc >> 40) & 0xff] ^ tables[1][(crc >> 48) & 0xff] ^ tables[0][crc >> 56];
    }
    for (; bytes > 0; bytes--, at++) crc = tables[0][(crc ^ *at) & 0xff] ^ (crc >> 8);
    return crc;
}

#if defined(__x86_64__)
#define FOLD_MIN_BYTES 4096u

/* power_of_x() returns x^n modulo the CRC polynomial, in reflected bit order. */
static long long power_of_x(unsigned n)
{
    uint64_t power = 1ull << 63;

    for (; n > 0; n--) power = (power >> 1) ^ ((power & 1) ? POLYNOMIAL_REFLECTED : 0);
    return (long long)power;
}

/* crc_by_folding() folds each 16-byte block into the next. The halves of a block lie 192 and 128
 * bits before the end of the next block. The exponents are one less, because a product of reflected
 * numbers is already shifted by one bit. */
__attribute__((target("pclmul"))) static uint64_t crc_by_folding(uint64_t crc, const char *at,
                                                                 size_t bytes)
{
    const __m128i powers = _mm_set_epi64x(power_of_x(127), power_of_x(191));
    __m128i sum = _mm_loadu_si128((const void *)at) ^ _mm_set_epi64x(0, (long long)crc);

    for (at += 16, bytes -= 16; bytes >= 16; at += 16, bytes -= 16)
        sum = _mm_clmulepi64_si128(sum, powers, 0x00) ^ _mm_clmulepi64_si128(sum, powers, 0x11) ^
              _mm_loadu_si128((const void *)at);
    const __m128i last = sum;

    return crc_by_tables(crc_by_tables(0, &last, sizeof last), at, bytes);
}
#endif

uint64_t rdb_crc64(uint64_t crc, const void *from, size_t bytes)
{
#if defined(__x86_64__)
    if (bytes >= FOLD_MIN_BYTES && __builtin_cpu_supports("pclmul"))
        return crc_by_folding(crc, from, bytes);
#endif
    return crc_by_tables(crc, from, bytes);
}

/* multiply_polynomials() works modulo the CRC polynomial, in reflected bit order. */
static uint64_t multiply_polynomials(uint64_t a, uint64_t b)
{
    uint64_t product = 0;

    for (; a != 0; a <<= 1, b = (b >> 1) ^ ((b & 1) ? POLYNOMIAL_REFLECTED : 0))
        if (a >> 63) product ^= b;
    return product;
}

/* The checksum is linear, and each byte that follows multiplies it by x^8. */
uint64_t rdb_crc64_join(uint64_t first, uint64_t second, uint64_t second_bytes)
{
    for (uint64_t power = 1ull << (63 - 8); second_bytes > 0; second_bytes >>= 1) {
        if (second_bytes & 1) first = multiply_polynomials(first, power);
        power = multiply_polynomials(power, power);
    }
    return first ^ second;
}
