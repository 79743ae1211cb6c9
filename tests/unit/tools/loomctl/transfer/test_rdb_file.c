/* This file tests the RDB file reader with every record type, and with every truncation and bit flip of that file. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "plugins/common/rdb.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/transfer/rdb_file.h"

#define EIGHT "12345678"
#define ID EIGHT EIGHT
#define STREAM_HEAD "\1\1n\1p\1\1\1\1\1\0\0\1"
#define GROUP "\1g\1\1\1\1" ID EIGHT "\1\1\1c" EIGHT EIGHT "\1" ID
#define PRODUCERS "\100\144\100\144\1\1p\1\1i\1\0\1\0"

/* Keys are letters that no octal escape swallows. */
static const char redis[] =
    "REDIS0014\372\3ver\300\10\372\16repl-stream-db\300\3\376\2\373\1\0"
    "\364\1\1\0\370\5\371\7\374\1\2\0\0\0\0\0\0\0\1a\1v"
    "\375\2\0\0\0\1\301\376\377\2\1x\300\7"
    "\3\303\5\12\0z\340\0\0\2\1m\0031.5\1n\376"
    "\5\1d\1\1m" EIGHT "\22\1e\1\2\1p"
    "\17\1f\0\0\0\0\1\1g\1\1\0\1\1c" EIGHT "\0"
    "\25\1g" STREAM_HEAD "\1" GROUP "\32\1h" STREAM_HEAD "\1" GROUP PRODUCERS "\33\1i" STREAM_HEAD "\1" GROUP
    "\1" ID PRODUCERS "\30\1j" EIGHT "\1\0\1f\1v\31\1k" EIGHT "\1p"
    "\365\4code\367\11\2\2\5\1x\0\7\1l\11\1\1\3abcd\4" EIGHT "\0"
    "\34\1m\2\1\0\0\3\1x\1\1" EIGHT "\374\3\0\0\0\0\0\0\0\363\1abcd\2\1\0"
    "\0\1n\200\0\0\0\1v\376\20\0\1o\1v\377";

/* What the reader finds in these bytes, a line each; then its failure. */
static int read_all(const char *at, size_t bytes, char *output, size_t capacity)
{
    struct input input = {.fd = memfd_create("rdb", 0)};
    struct error error = {0};
    struct rdb_file file;
    struct rdb_record r;
    size_t n = 0;
    int rc;

    if (pwrite(input.fd, at, bytes, 0) != (ssize_t)bytes) abort();
    rc = rdb_file_open(&file, &input, &error);
    while (rc == 0 && (rc = rdb_file_next(&file, &r)) == 0 && r.kind != RDB_RECORD_END) {
        char key[16] = "-";

        if (r.key.data != NULL) print_plain(key, sizeof key, r.key);
        if (r.kind != RDB_RECORD_UNSUPPORTED && !rdb_verify(r.payload) && !rdb_is_newer(r.payload)) abort();
        if (n + 100 > capacity) continue;
        if (r.kind == RDB_RECORD_UNSUPPORTED) n += (size_t)sprintf(output + n, "%s: %s\n", key, r.unsupported);
        else n += (size_t)sprintf(output + n, "%s %d %lld\n", key, (uint8_t)r.payload.data[0], (long long)r.expires_ms);
    }
    if (rc == 0) snprintf(output + n, capacity - n, "stream %llu", (unsigned long long)file.stream_db);
    else snprintf(output + n, capacity - n, "%s", error.text);
    rdb_file_close(&file);
    close(input.fd);
    return rc;
}

static size_t with_checksum(char *to, const char *from, size_t bytes)
{
    uint64_t crc = rdb_crc64(0, from, bytes);

    memcpy(to, from, bytes);
    for (size_t i = 0; i < 8; i++) to[bytes + i] = (char)(crc >> (8 * i));
    return bytes + 8;
}

Test(rdb_file, every_kind_of_record)
{
    char file[sizeof redis + 8], output[2048];

    read_all(file, with_checksum(file, redis, sizeof redis - 1), output, sizeof output);
    cr_assert_str_eq(output, "a 0 513\n-2 1 2000\nzzzzzzzzzz 3 0\nd 5 0\ne 18 0\nf 15 0\ng 21 0\n"
                             "h 26 0\ni 27 0\nj 24 0\nk 25 0\n- 245 0\n"
                             "-: auxiliary data of a module\nl 7 0\n"
                             "m: an array, a type that only Redis has\n"
                             "-: module metadata for the next key\nn 0 3\n"
                             "o: a database above 15\nstream 3");
}

Test(rdb_file, versions)
{
    char output[2048];

    read_all("VALKEY080\26\1h\1\1f\1v" EIGHT "\377\0\0\0\0\0\0\0\0", 34, output, sizeof output);
    cr_assert_str_eq(output, "h 22 0\nstream 0", "a checksum of 0 is none");
    read_all("REDIS0003\0\1k\1v\377", 15, output, sizeof output);
    cr_assert_str_eq(output, "k 0 0\nstream 0");
    read_all("REDIS0009\6\1k", 12, output, sizeof output);
    cr_assert(strstr(output, "offset 9, database 0, key \"k\": unknown RDB value type 6") == output, "%s", output);
}

Test(rdb_file, a_newer_version_needs_known_records)
{
#define CASE(records, expected)                                                                                        \
    {                                                                                                                  \
        records "\377\0\0\0\0\0\0\0\0", sizeof records + 8, expected                                                   \
    }
    static const struct {
        const char *file;
        size_t bytes;
        const char *expected;
    } cases[] = {
        CASE("REDIS0015\0\1k\1v", "k 0 0\nstream 0"),
        CASE("REDIS0079\0\1k\1v", "k 0 0\nstream 0"),
        CASE("VALKEY081\26\1h\1\1f\1v" EIGHT, "h 22 0\nstream 0"),
        CASE("REDIS0016\361\0\1k\1v", "-: a protection from eviction for the next key\nk 0 0\n"),
        CASE("REDIS0015\36\1k\1v", "key \"k\": unknown RDB value type 30 in version 15 (Redis)"),
        CASE("REDIS0015\362\377\377", "offset 9: unknown RDB opcode 242 in version 15 (Redis)"),
        CASE("VALKEY081\27\1k\1v", "unknown RDB value type 23 in version 81 (Valkey)"),
        CASE("VALKEY082\31\1k" EIGHT "\1v", "unknown RDB value type 25 in version 82 (Valkey)"),
        CASE("VALKEY082\361\0\1k\1v", "unknown RDB opcode 241 in version 82 (Valkey)"),
        CASE("REDIS0080", "unsupported RDB version 80"),
        CASE("VALKEY079", "unsupported RDB version 79"),
        CASE("REDIS0000", "unsupported RDB version 0"),
    };
#undef CASE
    char output[2048];

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        read_all(cases[i].file, cases[i].bytes, output, sizeof output);
        cr_assert(strstr(output, cases[i].expected) != NULL, "case %zu: %s", i, output);
    }
}

Test(rdb_file, no_cut_and_no_flipped_bit_passes)
{
    char file[sizeof redis + 8], output[2048];
    size_t bytes = with_checksum(file, redis, sizeof redis - 1);

    for (size_t n = 0; n < bytes; n++)
        if (read_all(file, n, output, sizeof output) != LOOM_E_IO || strstr(output, "offset ") == NULL)
            cr_assert_fail("cut at %zu: %s", n, output);
    for (size_t bit = 0; bit < 8 * bytes; bit++) {
        file[bit / 8] ^= (char)(1 << bit % 8);
        int rc = read_all(file, bytes, output, sizeof output);

        /* The one that makes version 4 of 14: such files have no checksum, and loomctl finds the
         * eight bytes behind their end. */
        if (rc == 0 && memcmp(file, "REDIS0004", 9) != 0) cr_assert_fail("bit %zu: %s", bit, output);
        file[bit / 8] ^= (char)(1 << bit % 8);
    }
}
