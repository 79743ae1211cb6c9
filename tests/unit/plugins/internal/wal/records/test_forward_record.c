/* This file tests the encoding of forwarded commands: round trips, truncation, corruption, size limits and allocation
 * failures. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/records/forward_record.h"

static struct record_buffer buffer;
static void close_buffer(void) { record_free(&buffer); }

TestSuite(record, .fini = close_buffer);

static struct loom_slice s(const char *text) { return slice_of(text, strlen(text)); }
static struct loom_slice payload(void) { return slice_of(buffer.at, buffer.bytes); }

/* One of everything, small. */
static void write_all(struct record_buffer *b)
{
    const struct loom_slice set[] = {s("SET"), slice_of("k\0y", 3), s("")};
    const struct loom_slice incr[] = {s("INCR"), s("n")};

    record_reset(b);
    record_chunk(b, s("chunk"));
    record_attempt(b,
                   &(struct script_history){.seed = 1, .time_us = 2, .n_commands = 3, .n_lines = 4, .is_guess = true});
    record_command(b, 2, 3, set);
    record_exec(b, 2);
    record_watched(b, 3, s("w"), UINT64_MAX);
    record_watched(b, 15, s(""), 0);
    record_commands(b, 2);
    record_inner(b, 4, 2, incr);
    record_inner(b, 5, 3, set);
    record_upload(b, 300);
    record_wait_id(b, 7);
    record_command(b, 0, 2, incr);
}

/* ---- a reader that believes nothing ------------------------------------------------------------- */

static void inside(const struct record_reader *r, struct loom_slice at)
{
    cr_assert(at.data >= r->begin && at.data + at.len <= r->end, "out of the payload");
}

static void look_at_argv(const struct record_reader *r, const struct record *record)
{
    cr_assert_geq(record->argc, 1);
    for (uint32_t i = 0; i < record->argc; i++) inside(r, record->argv[i]);
}

static int read_exec(struct record_reader *r, uint32_t n_watched, struct error *error)
{
    struct record inner;
    struct loom_slice key;
    uint64_t print;
    uint32_t n;
    uint8_t db;
    int rc;

    for (uint32_t i = 0; i < n_watched; i++) {
        rc = record_read_watched(r, &db, &key, &print, error);
        if (rc != 0) return rc;
        inside(r, key);
    }
    rc = record_read_count(r, &n, error);
    for (uint32_t i = 0; rc == 0 && i < n; i++) {
        rc = record_read_inner(r, &inner, error);
        if (rc == 0) look_at_argv(r, &inner);
    }
    return rc;
}

/* read_all - 0 or why not; *ret_n: how many records. */
static int read_all(struct loom_slice from, uint32_t *ret_n, struct error *error)
{
    struct record_reader r = {0};
    struct record record;
    int rc = 0;

    record_read_begin(&r, from);
    for (*ret_n = 0; rc == 0; ++*ret_n) {
        rc = record_read(&r, &record, error);
        if (rc <= 0) break;
        rc = 0;
        switch (record.kind) {
        case RECORD_COMMAND: look_at_argv(&r, &record); break;
        case RECORD_EXEC: rc = read_exec(&r, record.n_watched, error); break;
        case RECORD_CHUNK: inside(&r, record.chunk); break;
        case RECORD_UPLOAD: break;
        default: cr_assert_fail("kind %d", (int)record.kind);
        }
    }
    record_reader_free(&r);
    return rc;
}

/* result - of bytes that may be anything, in a block of just their size: ASan sees what is read
 * beside it.  true: well-formed. */
static bool check_result(const char *bytes, size_t n)
{
    struct error error = {0};
    char *copy = malloc(n ? n : 1);
    uint32_t n_records;

    cr_assert_not_null(copy);
    memcpy(copy, bytes, n);
    int rc = read_all(slice_of(copy, n), &n_records, &error);

    free(copy);
    cr_assert(rc == 0 || rc == LOOM_E_CORRUPT, "%d", rc);
    cr_assert_eq(rc != 0, error.text[0] != '\0');
    if (rc != 0) cr_assert(strstr(error.text, "invalid forwarded command") == error.text, "%s", error.text);
    return rc == 0;
}

/* ---- round trips --------------------------------------------------------------------------------- */

static void expect_argv(const struct record *record, uint8_t db, uint32_t argc, const char *last)
{
    cr_expect_eq(record->db, db);
    cr_assert_eq(record->argc, argc);
    cr_expect(slice_is(record->argv[argc - 1], last));
}

Test(record, everything_comes_back)
{
    struct record_reader r = {0};
    struct record record;
    struct loom_slice key;
    uint64_t print;
    uint32_t n;
    uint8_t db;

    write_all(&buffer);
    cr_assert_not(buffer.failed);
    record_read_begin(&r, payload());
    cr_assert_eq(record_read(&r, &record, NULL), 1);
    cr_expect(record.kind == RECORD_CHUNK && slice_is(record.chunk, "chunk"));
    cr_assert_eq(record_read(&r, &record, NULL), 1);
    cr_expect_eq(record.kind, RECORD_COMMAND);
    expect_argv(&record, 2, 3, "");
    cr_expect(record.argv[1].len == 3 && memcmp(record.argv[1].data, "k\0y", 3) == 0);
    cr_assert_eq(record_read(&r, &record, NULL), 1);
    cr_expect(record.kind == RECORD_EXEC && record.n_watched == 2);
    cr_assert_eq(record_read_watched(&r, &db, &key, &print, NULL), 0);
    cr_expect(db == 3 && slice_is(key, "w") && print == UINT64_MAX);
    cr_assert_eq(record_read_watched(&r, &db, &key, &print, NULL), 0);
    cr_expect(db == 15 && key.len == 0 && print == 0);
    cr_assert_eq(record_read_count(&r, &n, NULL), 0);
    cr_expect_eq(n, 2);
    cr_assert_eq(record_read_inner(&r, &record, NULL), 0);
    expect_argv(&record, 4, 2, "n");
    cr_assert_eq(record_read_inner(&r, &record, NULL), 0);
    expect_argv(&record, 5, 3, "");
    cr_assert_eq(record_read(&r, &record, NULL), 1);
    cr_expect(record.kind == RECORD_UPLOAD && record.upload == 300);
    cr_assert_eq(record_read(&r, &record, NULL), 1);
    cr_expect(record.kind == RECORD_COMMAND && record.wait_id == 7);
    cr_expect_eq(record_read(&r, &record, NULL), 0);
    record_reader_free(&r);
}

/* Nodes of other releases rely on these bytes, which forward_record.h describes. */
Test(record, bytes_are_as_drawn)
{
    static const char drawn[] = "\x10\x05"
                                "chunk"
                                "\x1d\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\x04\0\0\0\x01"
                                "\x01\x02\x03\x03SET\x03k\0y\0"
                                "\x04\x02\x03\x01w\xff\xff\xff\xff\xff\xff\xff\xff"
                                "\x0f\0\0\0\0\0\0\0\0\0"
                                "\x02\x04\x02\x04INCR\x01n\x05\x03\x03SET\x03k\0y\0"
                                "\x11\xac\x02"
                                "\x18\x07\x01\0\x02\x04INCR\x01n";

    write_all(&buffer);
    cr_assert_eq(buffer.bytes, sizeof drawn - 1);
    cr_expect_arr_eq(buffer.at, drawn, sizeof drawn - 1);
}

/* Lengths on both sides of where a varint grows. */
Test(record, sizes_of_arguments)
{
    static const size_t sizes[] = {0, 1, 127, 128, 16383, 16384, 2097151, 2097152};
    char *big = calloc(1, 2097152);

    cr_assert_not_null(big);
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        const struct loom_slice argv[] = {s("SET"), s("k"), slice_of(big, sizes[i])};
        struct record_reader r = {0};
        struct record record;

        record_reset(&buffer);
        record_command(&buffer, 0, 3, argv);
        record_read_begin(&r, payload());
        cr_assert_eq(record_read(&r, &record, NULL), 1);
        cr_expect_eq(record.argv[2].len, sizes[i]);
        cr_expect_eq(record_read(&r, &record, NULL), 0);
        record_reader_free(&r);
    }
    free(big);
}

Test(record, many_arguments_and_a_few_more)
{
    static struct loom_slice argv[RECORD_ARGS_MAX + 1];
    struct error error = {0};
    uint32_t n;

    for (size_t i = 0; i <= RECORD_ARGS_MAX; i++) argv[i] = s("x");
    record_reset(&buffer);
    record_command(&buffer, 0, RECORD_ARGS_MAX, argv);
    cr_expect_eq(read_all(payload(), &n, &error), 0, "%s", error.text);
    cr_expect_eq(n, 1);
    record_reset(&buffer);
    record_command(&buffer, 0, RECORD_ARGS_MAX + 1, argv);
    cr_expect_eq(read_all(payload(), &n, &error), LOOM_E_CORRUPT);
    cr_expect(strstr(error.text, "invalid number of arguments") != NULL, "%s", error.text);
}

/* ---- what is no entry ---------------------------------------------------------------------------- */

Test(record, sentences)
{
    static const struct {
        const char *bytes;
        size_t n;
        const char *sentence;
    } cases[] = {
#define CASE(bytes, sentence) {bytes, sizeof bytes - 1, sentence}
        CASE("\x06", "byte 0 of 1: unknown record kind"),
        CASE("\0", "byte 0 of 1: unknown record kind"),
        CASE("\x01", "a command has no database number"),
        CASE("\x01\0", "invalid number of arguments"),
        CASE("\x01\0\0", "invalid number of arguments"),
        CASE("\x01\0\x02\x01", "invalid number of arguments"),
        CASE("\x01\0\x01\x02x", "an argument is truncated"),
        CASE("\x01\0\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "an argument"),
        CASE("\x04\x01", "an invalid count"),
        CASE("\x04\x05"
             "abc",
             "an invalid count"),
        CASE("\x04\x01\0\x01k1234567", "a watched key has no fingerprint"),
        CASE("\x18\x07", "a wait id is not followed by a command"),
        CASE("\x18\x07\x02\0\x01k", "a wait id is not followed by a command"),
        CASE("\x1a\x01u", "permissions are not followed by a command"),
        CASE("\x1a\0\x01\0\x01\x01x", "permissions are not followed by a command"),
        CASE("\x04\x01\0\x02x", "a key is truncated"),
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct error error = {0};
        uint32_t n;

        cr_expect_eq(read_all(slice_of(cases[i].bytes, cases[i].n), &n, &error), LOOM_E_CORRUPT);
        cr_expect(strstr(error.text, cases[i].sentence) != NULL, "case %zu: %s", i, error.text);
    }
}

/* Cut off anywhere, it is refused, or ends where a record ended. */
Test(record, every_truncation)
{
    uint32_t n_whole = 0;

    write_all(&buffer);
    for (size_t n = 0; n < buffer.bytes; n++) n_whole += check_result(buffer.at, n);
    cr_expect_eq(n_whole, 5, "of five records, %u beginnings are whole", n_whole);
}

Test(record, every_change_of_a_byte)
{
    uint32_t n_refused = 0;

    write_all(&buffer);
    for (size_t i = 0; i < buffer.bytes; i++)
        for (unsigned change = 1; change < 256; change++) {
            buffer.at[i] = (char)(buffer.at[i] ^ (int)change);
            n_refused += !check_result(buffer.at, buffer.bytes);
            buffer.at[i] = (char)(buffer.at[i] ^ (int)change);
        }
    cr_expect_gt(n_refused, 1000);
}

/* ---- memory -------------------------------------------------------------------------------------- */

/* A buffer that failed says so until it is begun again, and never holds half a record's bytes
 * beyond its room. */
Test(record, memory_fails_while_writing)
{
    char big[10000] = "";
    const struct loom_slice argv[] = {s("SET"), s("k"), slice_of(big, sizeof big)};
    bool failed = true;

    for (uint64_t k = 1; failed; k++) {
        cr_assert_lt(k, 20);
        record_free(&buffer);
        mem_fail_at(k);
        write_all(&buffer);
        for (int i = 0; i < 3; i++) record_command(&buffer, 0, 3, argv);
        record_exec(&buffer, 1);
        record_watched(&buffer, 0, slice_of(big, sizeof big), 1);
        record_upload(&buffer, 1);
        failed = buffer.failed;
        mem_fail_at(0);
        cr_assert_leq(buffer.bytes, buffer.capacity);
        cr_assert(failed || k > 1);
        if (!failed) break;
        record_reset(&buffer);
        cr_assert_not(buffer.failed);
        cr_assert_eq(buffer.bytes, 0);
    }
}

Test(record, memory_fails_while_reading)
{
    struct error error = {0};
    uint32_t n;

    write_all(&buffer);
    for (uint64_t k = 1; k < 10; k++) {
        mem_fail_at(k);
        int rc = read_all(payload(), &n, &error);

        mem_fail_at(0);
        cr_assert(k == 1 ? rc == LOOM_E_NOMEM : rc == 0 || rc == LOOM_E_NOMEM);
        if (rc == 0) {
            cr_assert_eq(n, 5);
            return;
        }
        cr_assert(strstr(error.text, "out of memory") != NULL);
    }
    cr_assert_fail("it always failed");
}

/* A buffer that has been large once does not stay so. */
Test(record, a_large_buffer_is_let_go)
{
    char *big = calloc(1, 1 << 20);
    const struct loom_slice argv[] = {s("SET"), s("k"), slice_of(big, 1 << 20)};

    record_reset(&buffer);
    record_command(&buffer, 0, 3, argv);
    cr_assert_geq(buffer.capacity, 1u << 20);
    record_reset(&buffer);
    cr_expect_lt(buffer.capacity, 1u << 20);
    free(big);
}
