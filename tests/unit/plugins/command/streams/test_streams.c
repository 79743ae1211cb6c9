/* This file tests stream behavior that the differential tests against Valkey (tests/e2e/generators) cannot cover:
 * times, approximate trimming, blocking and corrupt data. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "core/base/mem.h"
#include "core/command/blocking.h"
#include "core/store/types.h"
#include "plugins/command/streams/stream.h"
#include "tests/unit/core/command/damage_kit.h"

static struct fixture f;

static void open_types(void) { fixture_open(&f, &(struct fixture_setup){.types = true}); }
static void close_types(void) { fixture_close(&f); }
TestSuite(streams, .init = open_types, .fini = close_types);

/* The ids 1-0 to n-0. */
static void fill(const char *key, int n)
{
    for (int i = 1; i <= n; i++) cr_assert_neq(*type_say(&f, "XADD %s %d f v%d", key, i, i), '-');
}

Test(streams, ids_and_fields)
{
    TYPE_STEPS(&f, {"XADD x NOMKSTREAM * a 1", "nil"}, {"XADD x 5-* a 1", "5-0"},
               {"XADD x * a 2 b 3", "1700000000000-0"}, {"XADD x * a 4", "1700000000000-1"},
               {"XADD x 1800000000000-18446744073709551615 a 5", "1800000000000-18446744073709551615"},
               {"XADD x * a 6", "1800000000001-0"}, {"XDEL x 5 5", ":1"},
               {"XREVRANGE x 1700000000000 -", "*2 *2 1700000000000-1 *2 a 4 *2 1700000000000-0 *4 a 2 b 3"},
               {"XREAD STREAMS x +", "*1 *2 x *1 *2 1800000000001-0 *2 a 6"}, {"XTRIM x MAXLEN 0", ":4"},
               {"TYPE x", "+stream"}, {"XADD x * a 7", "1800000000001-1"}, {"XLEN x", ":1"});
}

Test(streams, trimming)
{
    fill("x", 1000);
    cr_assert_lt(atoi(type_say(&f, "MEMORY USAGE x") + 1), 1000 * 10);
    TYPE_STEPS(&f, {"XTRIM x MAXLEN ~ 901", ":0"}, {"XTRIM x MAXLEN 950", ":50"}, {"XTRIM x MAXLEN ~ 801", ":50"},
               {"XTRIM x MINID ~ 300", ":100"}, {"XTRIM x MINID ~ 301", ":100"},
               {"XTRIM x MAXLEN ~ 0 LIMIT 199", ":100"}, {"XTRIM x MINID 600", ":199"},
               {"XRANGE x - 601", "*2 *2 600-0 *2 f v600 *2 601-0 *2 f v601"},
               {"XREVRANGE x 601 0", "*2 *2 601-0 *2 f v601 *2 600-0 *2 f v600"}, {"XTRIM x MAXLEN ~ 0", ":401"});
}

Test(streams, times_of_consumers)
{
    fill("x", 3);
    TYPE_STEPS(&f, {"XGROUP CREATE x g 0", "+OK"}, {"XGROUP CREATECONSUMER x g bob", ":1"},
               {"XREADGROUP GROUP g ann COUNT 2 STREAMS x >", "*1 *2 x *2 *2 1-0 *2 f v1 *2 2-0 *2 f v2"});
    f.now_ms += 100;
    TYPE_STEPS(
        &f, {"XREADGROUP GROUP g ann STREAMS x 1", "*1 *2 x *1 *2 2-0 *2 f v2"},
        {"XPENDING x g - + 9", "*2 *4 1-0 ann :100 :1 *4 2-0 ann :0 :2"},
        {"XINFO CONSUMERS x g",
         "*2 *8 name ann pending :2 idle :0 inactive :100 *8 name bob pending :0 idle :100 inactive :-1"},
        {"XCLAIM x g bob 101 1 2", "*0"}, {"XAUTOCLAIM x g bob 100 - JUSTID", "*3 0-0 *1 1-0 *0"},
        {"XCLAIM x g bob 0 3 FORCE IDLE 7 RETRYCOUNT 5 JUSTID", "*1 3-0"},
        {"XPENDING x g IDLE 7 - + 9 bob", "*1 *4 3-0 bob :7 :5"}, {"XGROUP DELCONSUMER x g bob", ":2"},
        {"XINFO GROUPS x", "*1 *12 name g consumers :1 pending :1 last-delivered-id 2-0 entries-read :2 lag :1"});
}

/* As Valkey 9 counts; the comparison leaves it out with an older one. */
Test(streams, lag_behind_deleted_entries)
{
    fill("x", 5);
    TYPE_STEPS(
        &f, {"XGROUP CREATE x g 0", "+OK"},
        {"XINFO GROUPS x", "*1 *12 name g consumers :0 pending :0 last-delivered-id 0-0 entries-read nil lag :5"},
        {"XDEL x 3", ":1"},
        {"XINFO GROUPS x", "*1 *12 name g consumers :0 pending :0 last-delivered-id 0-0 entries-read nil lag nil"},
        {"XREADGROUP GROUP g c NOACK COUNT 1 STREAMS x >", "*1 *2 x *1 *2 1-0 *2 f v1"},
        {"XINFO GROUPS x", "*1 *12 name g consumers :1 pending :0 last-delivered-id 1-0 entries-read nil lag nil"},
        {"XTRIM x MINID 4", ":2"},
        {"XINFO GROUPS x", "*1 *12 name g consumers :1 pending :0 last-delivered-id 1-0 entries-read nil lag nil"},
        {"XREADGROUP GROUP g c NOACK COUNT 1 STREAMS x >", "*1 *2 x *1 *2 4-0 *2 f v4"},
        {"XINFO GROUPS x", "*1 *12 name g consumers :1 pending :0 last-delivered-id 4-0 entries-read :4 lag :1"});
}

static struct blocking_marker *notice;

static bool on_block(void *arg, struct call *call, size_t offset)
{
    (void)arg;
    notice = blocking_parse(call->reply, offset);
    return notice != NULL;
}

static struct blocking_marker *notice_of(const char *line)
{
    f.executor.hooks.block = on_block;
    notice = NULL;
    cr_assert_not(fixture_refused(&f, line));
    cr_assert_not_null(notice, "%s", line);
    return notice;
}

Test(streams, waiting)
{
    fill("x", 2);
    TYPE_STEPS(&f, {"XGROUP CREATE x streams $", "+OK"}, {"XREADGROUP GROUP streams streams STREAMS x >", "*-1"},
               {"XREADGROUP NOACK GROUP g streams STREAMS x >",
                "-ERR syntax error, GROUP must be the first option if the group or the consumer is named 'streams'"});
    struct blocking_marker *reader = notice_of("XREAD BLOCK 5 STREAMS x none $ +");
    cr_assert(reader->wait.timeout_ms == 5 && reader->wait.queue_id == 0 && !reader->wait.wake_on_delete);
    cr_assert(memcmp(reader->argv[6].data, "2-0", 3) == 0 && memcmp(reader->argv[7].data, "0-0", 3) == 0);
    mem_free(MEM_CONN, reader);

    f.now_ms += 999; /* a change would wake the others that wait, and theirs would wake this one */
    struct blocking_marker *member = notice_of("XREADGROUP GROUP streams streams BLOCK 0 STREAMS x >");
    cr_assert(member->wait.queue_id != 0 && member->wait.wake_on_delete);
    mem_free(MEM_CONN, member);
    cr_assert_not_null(strstr(type_say(&f, "XINFO CONSUMERS x streams"), "idle :999"));
}

static char *unchanged;

static void check_unchanged(void) { cr_assert_str_eq(type_say(&f, "XINFO STREAM k FULL COUNT 0"), unchanged); }

/* No entry is lost to the group: it is new still, or pending for the consumer that has asked. */
static void check_deliverable(void)
{
    cr_assert_neq(*type_say(&f, "XREADGROUP GROUP g ann STREAMS k >"), '-');
    cr_assert_str_eq(type_say(&f, "XPENDING k g"), "*4 :700 1-0 700-0 *1 *2 ann 700");
}

Test(streams, a_failed_allocation_loses_nothing)
{
    fill("model", 700);
    fixture_say(&f, "XGROUP CREATE model g 0");
    fixture_say(&f, "XREADGROUP GROUP g ann COUNT 500 STREAMS model >");
    unchanged = strdup(type_say(&f, "XINFO STREAM model FULL COUNT 0"));
    static const char *const lines[] = {"XADD k * f v", "XDEL k 50", "XTRIM k MAXLEN 650", "XTRIM k MAXLEN ~ 350",
                                        "XACK k g 7"};
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++)
        cr_assert_gt(type_fail_allocations(&f, lines[i], check_unchanged), 1, "%s", lines[i]);
    cr_assert_gt(type_fail_allocations(&f, "XREADGROUP GROUP g ann COUNT 50 STREAMS k >", check_deliverable), 2);
    free(unchanged);
}

static const char *const everything[] = {"XRANGE k - +",
                                         "XREVRANGE k + -",
                                         "XINFO STREAM k FULL",
                                         "XINFO STREAM k",
                                         "XINFO GROUPS k",
                                         "XINFO CONSUMERS k g",
                                         "XPENDING k g",
                                         "XPENDING k g - + 9 ann",
                                         "DUMP k",
                                         "XREADGROUP GROUP g ann STREAMS k 0",
                                         "XREADGROUP GROUP g bob STREAMS k >",
                                         "XAUTOCLAIM k g bob 0 -",
                                         "XCLAIM k g ann 0 1 2 FORCE",
                                         "XACK k g 1",
                                         "XADD k * f v",
                                         "XDEL k 3",
                                         "XTRIM k MINID 2",
                                         "XTRIM k MAXLEN 1",
                                         "XGROUP DELCONSUMER k g bob",
                                         "XGROUP DESTROY k g",
                                         NULL};

Test(streams, damage_is_refused_or_harmless)
{
    fill("model", 4);
    fixture_say(&f, "XADD model 5-5 other names too 1");
    fixture_say(&f, "XGROUP CREATE model g 0");
    fixture_say(&f, "XREADGROUP GROUP g ann COUNT 3 STREAMS model >");
    fixture_say(&f, "XGROUP CREATECONSUMER model g bob");
    fixture_say(&f, "XDEL model 2");
    cr_assert_gt(type_damage_dump(&f, everything), 500);
    type_damage_elements(&f, types_find(slice_of_text("stream")), 1500, everything);
}

/* As Redis 8.8 answers. */
Test(streams, deleting_with_regard_to_groups)
{
    for (int i = 1; i <= 5; i++) type_say(&f, "XADD d %d-1 f v", i);
    TYPE_STEPS(&f, {"XDELEX d ACKED IDS 2 5-1 9-1", "*2 :1 :-1"}, {"XGROUP CREATE d g 0", "+OK"},
               {"XGROUP CREATE d h 0", "+OK"});
    type_say(&f, "XREADGROUP GROUP g c COUNT 3 STREAMS d >");
    type_say(&f, "XREADGROUP GROUP h c COUNT 2 STREAMS d >");
    TYPE_STEPS(&f, {"XDELEX d ACKED IDS 3 1-1 3-1 9-1", "*3 :2 :2 :2"}, {"XDELEX absent IDS 1 x", "*1 :-1"},
               {"XDELEX d IDS 2 1-1 x", "-ERR Invalid stream ID specified as stream command argument"},
               {"XDELEX d IDS 0 1", "-ERR Number of IDs must be a positive integer"},
               {"XDELEX d IDS 2 1", "-ERR The `numids` parameter must match the number of arguments"},
               {"XDELEX d ACKED DELREF IDS 1 9", "-ERR syntax error"}, {"XACKDEL d absent IDS 1 1-1", "*1 :-1"},
               {"XACKDEL d g ACKED IDS 3 1-1 3-1 4-1", "*3 :2 :2 :-1"}, {"XACKDEL d h ACKED IDS 1 1-1", "*1 :1"},
               {"XLEN d", ":3"}, {"XDELEX d IDS 1 2-1 DELREF", "*1 :1"}, {"XACK d g 2-1", ":0"},
               {"XACK d h 2-1", ":0"});
}

/* The replies are those of Redis 8.8. Four entries fill a chunk, and deleted entries still count. */
Test(streams, chunk_that_is_the_last_again_stays_full)
{
    for (int i = 1; i <= 5; i++) type_say(&f, "XADD t %d-1 f v%0900d", i, 0);
    TYPE_STEPS(&f, {"XDEL t 2-1 3-1 5-1", ":3"});
    type_say(&f, "XADD t 6-1 f v%0900d", 0);
    TYPE_STEPS(&f, {"XTRIM t MAXLEN ~ 1", ":2"});
}

/* The replies are those of Redis 8.8. The stream has chunks of 100, 100 and 50 entries. */
Test(streams, trimming_with_regard_to_groups)
{
    for (int i = 1; i <= 250; i++) type_say(&f, "XADD t %d-1 f v", i);
    TYPE_STEPS(&f, {"XGROUP CREATE t g 0", "+OK"}, {"XTRIM t MAXLEN 0 ACKED", ":0"});
    type_say(&f, "XREADGROUP GROUP g c COUNT 220 STREAMS t >");
    TYPE_STEPS(&f, {"XACK t g 2-1 3-1 5-1 100-1 101-1 210-1", ":6"}, {"XTRIM t ACKED MINID ~ 230", ":6"},
               {"XTRIM t MINID 5 KEEPREF", ":2"}, {"XACK t g 1-1", ":1"}, {"XTRIM t DELREF MAXLEN ~ 100", ":142"},
               {"XACK t g 6-1 149-1 150-1", ":1"}, {"XADD t DELREF MAXLEN 10 300-1 f v", "300-1"}, {"XLEN t", ":10"},
               {"XACK t g 151-1 220-1", ":0"}, {"XTRIM t ACKED DELREF MAXLEN 0", "-ERR syntax error"});
}
