/* This file tests CRC-32C against known vectors (RFC 3720, B.4). The hardware and software implementations must agree
 * at every length and offset. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"

static void check(const void *at, size_t bytes, uint32_t expected)
{
    cr_assert_eq(crc32c(0, at, bytes), expected);
    cr_assert_eq(crc32c_table(0, at, bytes), expected);
}

Test(crc32c, known_vectors)
{
    unsigned char at[32];

    check("", 0, 0);
    check("123456789", 9, 0xe3069283u);
    memset(at, 0, sizeof at);
    check(at, sizeof at, 0x8a9136aau);
    memset(at, 0xff, sizeof at);
    check(at, sizeof at, 0x62a8ab43u);
    for (unsigned i = 0; i < sizeof at; i++) at[i] = (unsigned char)i;
    check(at, sizeof at, 0x46dd794eu);
    for (unsigned i = 0; i < sizeof at; i++) at[i] = (unsigned char)(31 - i);
    check(at, sizeof at, 0x113fdb5cu);
}

Test(crc32c, both_ways_agree_and_go_on)
{
    unsigned char at[300];
    unsigned seed = 11;

    for (size_t i = 0; i < sizeof at; i++) at[i] = (unsigned char)rand_r(&seed);
    for (size_t from = 0; from < 9; from++) {
        for (size_t bytes = 0; from + bytes <= sizeof at; bytes++) {
            uint32_t whole = crc32c(0, at + from, bytes);
            size_t cut = bytes / 3;
            cr_assert_eq(whole, crc32c_table(0, at + from, bytes));
            cr_assert_eq(whole, crc32c(crc32c(0, at + from, cut), at + from + cut, bytes - cut));
        }
    }
}

Test(crc32c, an_x86_64_of_the_last_fifteen_years_has_the_instruction)
{
#if defined(__x86_64__)
    cr_assert_eq(crc32c_in_hardware(), __builtin_cpu_supports("sse4.2") != 0);
#else
    (void)crc32c_in_hardware();
#endif
}
