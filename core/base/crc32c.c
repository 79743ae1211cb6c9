/* This file implements CRC-32C (see crc32c.h). Like all of LoomCache, it requires a little-endian
 * machine. */
#include "core/base/crc32c.h"

#include <string.h>
#if defined(__aarch64__)
#include <arm_acle.h>
#include <sys/auxv.h>
#endif

#define POLYNOMIAL 0x82f63b78u /* This is the Castagnoli polynomial in reversed bit order. */

static uint32_t table[8][256];
static bool is_in_hardware;

static void table_fill(void)
{
    for (uint32_t i = 0; i < 256; i++) {
        uint32_t crc = i;
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ ((crc & 1) ? POLYNOMIAL : 0);
        table[0][i] = crc;
    }
    for (int slice = 1; slice < 8; slice++)
        for (uint32_t i = 0; i < 256; i++)
            table[slice][i] = (table[slice - 1][i] >> 8) ^ table[0][table[slice - 1][i] & 0xff];
}

uint32_t crc32c_table(uint32_t crc, const void *at, size_t bytes)
{
    const unsigned char *from = at;

    crc = ~crc;
    for (; bytes >= 8; bytes -= 8, from += 8) {
        uint64_t word;
        memcpy(&word, from, 8);
        word ^= crc;
        crc = table[7][word & 0xff] ^ table[6][(word >> 8) & 0xff] ^ table[5][(word >> 16) & 0xff] ^
              table[4][(word >> 24) & 0xff] ^ table[3][(word >> 32) & 0xff] ^
              table[2][(word >> 40) & 0xff] ^ table[1][(word >> 48) & 0xff] ^ table[0][word >> 56];
    }
    for (; bytes > 0; bytes--) crc = (crc >> 8) ^ table[0][(crc ^ *from++) & 0xff];
    return ~crc;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) static uint32_t in_hardware(uint32_t crc, const void *at,
                                                              size_t bytes)
{
    const unsigned char *from = at;
    uint64_t state = ~crc;

    for (; bytes >= 8; bytes -= 8, from += 8) {
        uint64_t word;
        memcpy(&word, from, 8);
        state = __builtin_ia32_crc32di(state, word);
    }
    for (; bytes > 0; bytes--) state = __builtin_ia32_crc32qi((uint32_t)state, *from++);
    return ~(uint32_t)state;
}

static bool has_instruction(void)
{
    __builtin_cpu_init(); /* The compiler's own constructor for this may run after ours. */
    return __builtin_cpu_supports("sse4.2");
}
#elif defined(__aarch64__)
__attribute__((target("+crc"))) static uint32_t in_hardware(uint32_t crc, const void *at,
                                                            size_t bytes)
{
    const unsigned char *from = at;

    crc = ~crc;
    for (; bytes >= 8; bytes -= 8, from += 8) {
        uint64_t word;
        memcpy(&word, from, 8);
        crc = __crc32cd(crc, word);
    }
    for (; bytes > 0; bytes--) crc = __crc32cb(crc, *from++);
    return ~crc;
}

static bool has_instruction(void) { return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0; }
#else
static uint32_t in_hardware(uint32_t crc, const void *at, size_t bytes)
{
    return crc32c_table(crc, at, bytes);
}

static bool has_instruction(void) { return false; }
#endif

__attribute__((constructor)) static void choose(void)
{
    table_fill();
    is_in_hardware = has_instruction();
}

uint32_t crc32c(uint32_t crc, const void *at, size_t bytes)
{
    return is_in_hardware ? in_hardware(crc, at, bytes) : crc32c_table(crc, at, bytes);
}

bool crc32c_in_hardware(void) { return is_in_hardware; }
