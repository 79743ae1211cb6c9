/* This file tests the MC.* commands: their replies, the stored format, CAS numbers, strings and the memory limit. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem_limit.h"
#include "plugins/command/memcached/item.h"
#include "tests/unit/core/command/fixture.h"

static struct fixture f;
static void open_node(void) { fixture_open(&f, &(struct fixture_setup){.types = true, .max_memory = 1 << 20}); }
static void close_node(void) { fixture_close(&f); }

TestSuite(memcached, .init = open_node, .fini = close_node);

#define WORD(text) "+" text "\r\n"
#define ITEM(data, flags) ARRAY("2") data INT(flags)
#define FULL(data, flags, cas, ttl, state) ARRAY("5") data INT(flags) BULK("1", cas) INT(ttl) WORD(state)
#define WRONGTYPE ERROR(LOOM_WRONGTYPE)
#define NOT_NUMERIC ERROR("NOTNUMERIC the value is not an unsigned 64-bit decimal number")

/* cas_after() runs a command, and then returns the CAS number of the key k. */
static unsigned long long cas_after(const char *line)
{
    cr_assert_neq(*fixture_say(&f, line), '-', "%s: %s", line, f.text);
    const char *header = strrchr(fixture_say(&f, "MC.GET k WITHCAS"), '$');

    return strtoull(strchr(header, '\n'), NULL, 10);
}

static const char *store_if(unsigned long long cas)
{
    char line[80];

    snprintf(line, sizeof line, "MC.STORE k new 0 0 CAS %llu", cas);
    return fixture_say(&f, line);
}

Test(memcached, storing)
{
    FIXTURE_STEPS(&f, {"MC.GET k", NIL}, {"MC.SET k \"\" 0 0", OK}, {"MC.GET k", ITEM(BULK("0", ""), "0")},
                  {"TYPE k", WORD("memcached")}, {"GET k", WRONGTYPE}, {"MC.STORE k a 0 0 ADD", WORD("NOT_STORED")},
                  {"MC.STORE k b 256 9 REPLACE NEWCAS 5", FULL(INT("1"), "256", "5", "9", "")},
                  {"MC.STORE k c 1 1 APPEND NEWCAS 6", FULL(INT("2"), "256", "6", "9", "")},
                  {"MC.STORE k a 1 1 PREPEND CAS 5", WORD("EXISTS")},
                  {"MC.STORE k a 1 1 PREPEND MAXLEN 2", WORD("NOT_STORED")},
                  {"MC.STORE k a 1 1 PREPEND CAS 6 MAXLEN 3 NEWCAS 7", FULL(INT("3"), "256", "7", "9", "")},
                  {"MC.GET k FULL", FULL(BULK("3", "abc"), "256", "7", "9", "")}, {"MC.SET k v 4294967295 0", OK},
                  {"MC.GET k", ITEM(BULK("1", "v"), "4294967295")}, {"TTL k", INT("-1")}, {"MC.SET k v 0 -1", OK},
                  {"DBSIZE", INT("0")}, {"MC.STORE k v 0 0 CAS 1", WORD("NOT_FOUND")},
                  {"MC.STORE k v 0 0 REPLACE", WORD("NOT_STORED")}, {"MC.STORE k v 0 0 APPEND", WORD("NOT_STORED")},
                  {"MC.STORE k v 3 1 APPEND CREATE 8 NEWCAS 1", FULL(INT("1"), "3", "1", "8", "")},
                  {"MC.INVALIDATE k CAS 2", WORD("EXISTS")}, {"MC.INVALIDATE k EMPTY NEWCAS 2", OK},
                  {"MC.GET k NOVALUE", FULL(INT("0"), "0", "2", "8", "")}, {"MC.INVALIDATE k CAS 2", OK},
                  {"MC.DELETE k", WORD("NOT_FOUND")});
}

Test(memcached, bad_arguments_change_nothing)
{
    FIXTURE_STEPS(&f, {"MC.SET k v 4294967296 0", NOT_INTEGER}, {"MC.SET k v \"\" 0", NOT_INTEGER},
                  {"MC.SET k v 0 -", NOT_INTEGER}, {"MC.SET k v 0 9999999999999999", NOT_INTEGER},
                  {"MC.SET k v 0 0 ADD", SYNTAX}, {"MC.STORE k v 0 0 ADD REPLACE", SYNTAX},
                  {"MC.STORE k v 0 0 CREATE 1", SYNTAX}, {"MC.STORE k v 0 0 CAS", SYNTAX},
                  {"MC.STORE k v 0 0 NEWCAS 0", ERROR("ERR NEWCAS must not be 0")},
                  {"MC.ARITH k 18446744073709551616 CREATE 0", NOT_INTEGER}, {"MC.TOUCH k CREATE 1 CREATE 1", SYNTAX},
                  {"DBSIZE", INT("0")});
}

Test(memcached, counters)
{
    FIXTURE_STEPS(&f, {"MC.ARITH k 1", WORD("NOT_FOUND")},
                  {"MC.ARITH k 1 CREATE 9 INITIAL 10 NEWCAS 1", FULL(BULK("2", "10"), "0", "1", "9", "N")},
                  {"MC.ARITH k 1 CAS 2", WORD("EXISTS")},
                  {"MC.ARITH k 11 DECR SHOWTTL TTL 5 NEWCAS 2", FULL(BULK("1", "0"), "0", "2", "9", "")},
                  {"TTL k", INT("5")}, {"MC.SET k \" +18446744073709551615 \" 7 0", OK},
                  {"MC.ARITH k 2 NEWCAS 3", FULL(BULK("1", "1"), "7", "3", "-1", "")}, {"MC.SET k -1 0 0", OK},
                  {"MC.ARITH k 1", NOT_NUMERIC}, {"MC.SET k 1x 0 0", OK}, {"MC.ARITH k 1", NOT_NUMERIC},
                  {"MC.SET k 18446744073709551616 0 0", OK}, {"MC.ARITH k 1", NOT_NUMERIC});
}

Test(memcached, one_client_wins_each_lease)
{
    FIXTURE_STEPS(&f, {"MC.TOUCH k LEASE", NIL},
                  {"MC.TOUCH k CREATE 30 NEWCAS 2", FULL(BULK("0", ""), "0", "2", "30", "W")},
                  {"MC.TOUCH k CREATE 99 NOVALUE", FULL(INT("0"), "0", "2", "30", "Z")},
                  {"MC.STORE k v 0 30 CAS 2 NEWCAS 3", FULL(INT("1"), "0", "3", "30", "")},
                  {"MC.TOUCH k RECACHE 30 NOVALUE", FULL(INT("1"), "0", "3", "30", "")},
                  {"MC.TOUCH k RECACHE 31 TTL 90 NOVALUE", FULL(INT("1"), "0", "3", "90", "W")},
                  {"MC.INVALIDATE k STALE TTL 20 NEWCAS 4", OK},
                  {"MC.TOUCH k TTL 10 NOVALUE", FULL(INT("1"), "0", "4", "10", "X")},
                  {"MC.TOUCH k LEASE NOVALUE", FULL(INT("1"), "0", "4", "10", "XW")},
                  {"MC.STORE k old 0 99 CAS 5 STALE", WORD("EXISTS")},
                  {"MC.STORE k old 0 99 CAS 3 STALE NEWCAS 5", FULL(INT("3"), "0", "5", "10", "ZX")},
                  {"MC.TOUCH k LEASE TTL -1", FULL(BULK("3", "old"), "0", "5", "0", "ZX")}, {"DBSIZE", INT("0")});
}

Test(memcached, cas_numbers_rise_whatever_the_clock_does)
{
    static const char *const writes[] = {"MC.SET k 1 0 0", "MC.ARITH k 0", "MC.STORE k \"\" 0 0 APPEND",
                                         "MC.INVALIDATE k STALE"};
    unsigned long long last = 0, cas;

    for (int i = 0; i < 20000; i++, last = cas) { /* This exceeds the counts of one millisecond. */
        if (i % 4 == 0) fixture_say(&f, "MC.DELETE k");
        if (i == 19000) f.now_ms -= 3600000;
        if ((cas = cas_after(writes[i % 4])) <= last) cr_assert_fail("write %d", i);
    }
    cr_assert_eq(cas_after("MC.TOUCH k TTL 5 LEASE"), last);
    /* A leader whose clock was ahead wrote the first number. A client chose the second. */
    unsigned long long ahead = cas_after("MC.STORE k 1 0 0 NEWCAS 27852900000000000");

    cr_assert_gt(ahead, last);
    cr_assert_eq(cas_after("MC.ARITH k 1"), ahead + 1);
    cr_assert_eq(cas_after("MC.STORE k 1 0 0 NEWCAS 18446744073709551615"), UINT64_MAX);
    cr_assert_eq(cas_after("MC.ARITH k 1"), ahead + 2);
}

Test(memcached, strings_and_other_types)
{
    unsigned long long first = cas_after("SET k 10 EX 9");

    cr_assert(first != 0 && first != cas_after("SET k \"10\\x00\"") && first == cas_after("SET k 10 EX 9"));
    cr_assert_neq(cas_after("MC.ARITH k 5"), first);
    cr_assert_str_eq(store_if(first), WORD("EXISTS"));
    unsigned long long replied =
        strtoull(strchr(strchr(fixture_say(&f, "MC.STORE k 0 5 5 APPEND"), '$'), '\n'), NULL, 10);

    cr_assert_eq(cas_after("MC.TOUCH k TTL 7"), replied);
    FIXTURE_STEPS(&f, {"GET k", BULK("3", "150")}, {"TTL k", INT("7")}, {"MC.GET k", ITEM(BULK("3", "150"), "0")});
    cr_assert_eq(cas_after("MC.TOUCH k RECACHE 60"), replied);
    cr_assert_eq(*store_if(replied), '*');
    FIXTURE_STEPS(&f, {"RPUSH l a", INT("1")}, {"MC.GET l", WRONGTYPE}, {"MC.STORE l v 0 0 ADD", WRONGTYPE},
                  {"MC.ARITH l 1 CREATE 0", WRONGTYPE}, {"MC.TOUCH l TTL -1", WRONGTYPE},
                  {"MC.INVALIDATE l", WRONGTYPE}, {"MC.DELETE l", OK}, {"RPUSH l a", INT("1")}, {"MC.SET l v 0 0", OK},
                  {"TYPE l", WORD("memcached")});
}

Test(memcached, the_stored_format)
{
    static const struct {
        const char *bytes;
        size_t len;
        bool is_valid;
    } values[] = {{"\x00\1\0\0\0\0\0\0", 8, true},       {"\x00\1\0\0\0\0\0", 7, false},
                  {"\x00\0\0\0\0\0\0\0", 8, false},      {"\x20\1\0\0\0\0\0\0", 8, false},
                  {"\x04\1\0\0\0\0\0\0", 8, false},      {"\x1f\1\0\0\0\0\0\0\0abc", 12, false},
                  {"\x1f\1\0\0\0\0\0\0\0abcd", 13, true}};

    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++)
        cr_expect_eq(mc_item_type.validate(loom_slice_of(values[i].bytes, values[i].len)), values[i].is_valid, "%zu",
                     i);
    /* DUMP has the length of the packed value. With a generated number and no flags, the header has 8 bytes. */
    FIXTURE_STEPS(&f, {"MC.SET k data 0 0", OK});
    cr_assert(strstr(fixture_say(&f, "DUMP k"), "\x0c\\0"), "%s", f.text);
}

Test(memcached, an_item_grows_only_within_the_memory_limit)
{
    static char data[200000];
    const struct loom_slice append[] = {{"MC.STORE", 8}, {"k", 1}, {data, sizeof data},
                                        {"0", 1},        {"0", 1}, {"PREPEND", 7}};
    char line[32];
    int n = 0;

    FIXTURE_STEPS(&f, {"MC.STORE k \"\" 0 0 NEWCAS 1", FULL(INT("0"), "0", "1", "-1", "")});
    while (*fixture_run(&f, 6, append, NULL) == '*') cr_assert_leq(++n, 5);
    cr_assert(n >= 2 && strncmp(f.text, "-OOM", 4) == 0, "%d: %s", n, f.text);
    snprintf(line, sizeof line, "*5\r\n:%d00000\r\n", 2 * n);
    cr_assert_eq(strncmp(fixture_say(&f, "MC.GET k NOVALUE"), line, strlen(line)), 0, "%s", f.text);
}

Test(memcached, a_set_that_is_refused_for_memory_deletes_the_old_item)
{
    static char data[2 << 20];
    const struct loom_slice set[] = {{"MC.SET", 6}, {"k", 1}, {data, sizeof data}, {"0", 1}, {"0", 1}};

    FIXTURE_STEPS(&f, {"MC.SET k old 0 0", OK});
    cr_assert_eq(strncmp(fixture_run(&f, 5, set, NULL), "-OOM", 4), 0, "%s", f.text);
    FIXTURE_STEPS(&f, {"MC.GET k", NIL}, {"MC.SET k old 0 0", OK});
    mem_limit_set(1, 0);
    cr_assert_eq(strncmp(fixture_say(&f, "MC.SET k new 0 0"), "-OOM", 4), 0, "%s", f.text);
    mem_limit_set(0, 0);
    /* A transaction that is refused as a whole changes nothing. */
    FIXTURE_STEPS(&f, {"MC.GET k", NIL}, {"MC.SET k old 0 0", OK}, {"MULTI", OK});
    fixture_run(&f, 5, set, NULL);
    cr_assert_eq(strncmp(fixture_say(&f, "EXEC"), "-OOM", 4), 0, "%s", f.text);
    FIXTURE_STEPS(&f, {"MC.GET k", ITEM(BULK("3", "old"), "0")});
}

/* is_adopted() stores an item from a blob with a gap, and returns true if the store has kept that blob. */
static bool is_adopted(const char *command, uint16_t gap_bytes, bool is_shared)
{
    struct blob *blob = blob_new(gap_bytes + 40000u), *blobs[5] = {NULL, NULL, blob};

    blob->gap_bytes = gap_bytes;
    blob->bytes = 40000;
    if (is_shared) blob_hold(blob);
    char *data = blob_data(blob);
    const struct loom_slice argv[] = {slice_of_text(command), {"k", 1}, {data, 40000}, {"70000", 5}, {"0", 1}};

    for (size_t i = 0; i < 40000; i++) data[i] = (char)('a' + (i + gap_bytes) % 26);
    cr_assert_neq(*fixture_run(&f, 5, argv, blobs), '-');
    const char *reply = fixture_say(&f, "MC.GET k") + strlen(ARRAY("2") "$40000\r\n");

    cr_assert_eq(memcmp(reply, data, 40000), 0);
    cr_assert_str_eq(reply + 40000, "\r\n" INT("70000"));
    cr_assert_str_eq(fixture_say(&f, "MC.GET other"), NIL); /* The reply no longer refers to the value. */
    if (is_shared) blob_drop(blob);
    bool is_kept = blob->refs == 2;

    blob_drop(blob);
    return is_kept;
}

Test(memcached, the_blob_of_an_argument_becomes_the_item_if_the_header_fits_before_it)
{
    cr_assert(is_adopted("MC.SET", 12, false) && is_adopted("MC.STORE", 300, false));
    cr_assert_not(is_adopted("MC.SET", 11, false) || is_adopted("MC.SET", 300, true));
}
