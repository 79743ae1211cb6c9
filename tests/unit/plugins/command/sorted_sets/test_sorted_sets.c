/* This file tests sorted sets and geospatial indexes. The differential tests against Valkey (tests/e2e/generators)
 * cover more argument combinations. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/store/types.h"
#include "plugins/command/sorted_sets/sorted_set.h"
#include "tests/unit/core/command/damage_kit.h"

static struct fixture f;

static void open_types(void) { fixture_open(&f, &(struct fixture_setup){.types = true}); }
static void close_types(void) { fixture_close(&f); }
TestSuite(sorted_sets, .init = open_types, .fini = close_types);

/* m0, m1 ... with the scores 0, 1 ...; the numbers have so many digits. */
static void fill(const char *key, int n, int digits)
{
    for (int i = 0; i < n; i++) cr_assert_str_eq(type_say(&f, "ZADD %s %d m%0*d", key, i, digits, i), ":1");
}

Test(sorted_sets, adding)
{
    TYPE_STEPS(&f, {"ZADD z XX 1 a", ":0"}, {"EXISTS z", ":0"}, {"ZADD z 1 a 2 b 2 a", ":2"},
               {"ZADD z CH GT 1 a 3 b 0 c", ":2"}, {"ZADD z NX INCR 1 a", "nil"}, {"ZINCRBY z inf a", "inf"},
               {"ZINCRBY z -inf a", "-ERR resulting score is not a number (NaN)"},
               {"ZADD z 5 d x e", "-ERR value is not a valid float"}, {"ZADD z -0 b -inf e", ":1"},
               {"ZRANGE z 0 -1 WITHSCORES", "*8 e -inf b 0 c 0 a inf"}, {"ZREVRANK z c WITHSCORE", "*2 :1 0"},
               {"ZMSCORE z a d", "*2 inf nil"}, {"TYPE z", "+zset"}, {"ZREM z a b c d e", ":4"}, {"EXISTS z", ":0"});
}

Test(sorted_sets, digits_of_scores)
{
    static const char *const texts[] = {"0.1",
                                        "-1234.5678",
                                        "35.4436",
                                        "0.000001",
                                        "1e-7",
                                        "1000000000000000",
                                        "1e+19",
                                        "5e-324",
                                        "1.7976931348623157e+308",
                                        "0.30000000000000004"};

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        cr_expect_str_eq(type_say(&f, "ZINCRBY z %s m%zu", texts[i], i), texts[i]);
    f.session.proto = 3;
    TYPE_STEPS(&f, {"ZRANGE z 0 0 WITHSCORES", "*1 *2 m1 ,-1234.5678"}, {"ZPOPMIN z", "*2 m1 ,-1234.5678"});
}

Test(sorted_sets, ranges_in_both_forms)
{
    for (int n = 10; n <= 1000; n *= 100) {
        fill("z", n, 1);
        cr_assert_str_eq(type_say(&f, "OBJECT ENCODING z"), n == 10 ? "listpack" : "skiplist");
        TYPE_STEPS(&f, {"ZRANGE z (1 3 BYSCORE", "*2 m2 m3"}, {"ZRANGE z 8 -inf BYSCORE REV LIMIT 1 2", "*2 m7 m6"},
                   {"ZRANGEBYSCORE z 0 9 LIMIT -1 1", "*0"}, {"ZCOUNT z (0 (0", ":0"}, {"ZCOUNT z -0 (9", ":9"},
                   {"ZRANGESTORE z2 z 1 2", ":2"}, {"ZREVRANGE z2 0 -1", "*2 m2 m1"}, {"ZREMRANGEBYRANK z 1 2", ":2"},
                   {"ZSCORE z m2", "nil"}, {"ZINCRBY z -9 m5", "-4"}, {"ZRANK z m5", ":0"},
                   {"ZMPOP 2 none z MIN COUNT 2", "*2 z *2 *2 m5 -4 *2 m0 0"}, {"BZPOPMIN none z 0", "*3 z m3 3"},
                   {"ZINTERSTORE z2 1 z2 WEIGHTS 0", ":2"}, {"ZRANGE z2 (m2 - BYLEX REV", "*1 m1"}, {"DEL z", ":1"});
    }
}

Test(sorted_sets, combining_with_plain_sets)
{
    fill("big", 3000, 1);
    TYPE_STEPS(&f, {"ZADD z 1 a 2 7 inf m5", ":3"}, {"SADD numbers 7 8", ":2"}, {"SADD names a 8", ":2"},
               {"ZUNION 3 z numbers names WEIGHTS 2 1 3 WITHSCORES", "*8 8 4 7 5 a 5 m5 inf"},
               {"ZUNION 2 z names WEIGHTS 2 3 AGGREGATE COUNT WITHSCORES", "*8 7 2 m5 2 8 3 a 5"},
               {"ZINTER 2 z big AGGREGATE COUNT WITHSCORES", "*2 m5 2"},
               {"ZINTER 2 numbers z AGGREGATE MAX WITHSCORES", "*2 7 2"}, {"ZDIFF 3 z names big", "*1 7"},
               {"ZINTER 2 z big WEIGHTS 0 1 WITHSCORES", "*2 m5 5"}, {"ZINTERCARD 2 big big LIMIT 2000", ":2000"},
               {"ZDIFFSTORE big 2 big z", ":2999"}, {"ZRANK big m2999", ":2998"}, {"ZDIFFSTORE z 2 z z", ":0"},
               {"EXISTS z", ":0"});
}

/* A long member whose score is its own is in the tree once. */
Test(sorted_sets, long_members)
{
    fill("z", 1000, 200);
    cr_assert_lt(atoi(type_say(&f, "MEMORY USAGE z") + 1), 1000 * 260);
    cr_assert_str_eq(type_say(&f, "ZADD z 505 a 507 m%0200d 508.5 m%0200d", 506, 508), ":1");
    for (int i = 504; i < 510; i++) {
        char score[16], found[256];

        snprintf(score, sizeof score, "%g", i == 506 ? 507 : i == 508 ? 508.5 : i);
        snprintf(found, sizeof found, "*2 0 *2 m%0200d %s", i, score);
        cr_expect_str_eq(type_say(&f, "ZSCORE z m%0200d", i), score);
        cr_expect_str_eq(type_say(&f, "ZSCAN z 0 COUNT 2000 MATCH *000%d", i), found);
    }
    cr_expect_str_eq(type_say(&f, "ZREM z m%0200d m%0200d m%0200d", 504, 505, 1000), ":2");
    TYPE_STEPS(&f, {"ZREMRANGEBYSCORE z 506 inf", ":494"}, {"ZSCAN z 0 COUNT 999 MATCH *9??", "*2 0 *0"});
}

Test(sorted_sets, places)
{
    TYPE_STEPS(
        &f, {"GEOADD g 13.361389 38.115556 Palermo 15.087269 37.502669 Catania", ":2"},
        {"ZSCORE g Palermo", "3479099956230698"}, {"GEODIST g Palermo Catania km", "166.2742"},
        {"GEOHASH g Palermo Rome", "*2 sqc8b49rny0 nil"},
        {"GEOPOS g Palermo", "*1 *2 13.36138933897018433 38.11555639549629859"},
        {"GEOSEARCH g FROMLONLAT 15 37 BYBOX 400 400 km ASC WITHDIST", "*2 *2 Catania 56.4413 *2 Palermo 190.4424"},
        {"GEORADIUS g 15 37 100 km STOREDIST store ASC", ":1"}, {"ZRANGE store 56 57 BYSCORE", "*1 Catania"},
        {"GEORADIUS g 15 37 200 km STOREDIST a STORE b", ":2"}, {"ZCARD b", ":2"}, {"EXISTS a", ":0"},
        {"GEORADIUS g 15 37 1 m STORE a STORE b",
         "-ERR syntax error, STORE and STOREDIST may each be given only once"});
}

static char *unchanged;

static char *both_sequences(const char *key)
{
    char *by_score = strdup(type_say(&f, "ZRANGE %s 0 -1 WITHSCORES", key)), *both;

    cr_assert_gt(asprintf(&both, "%s %s", by_score, type_say(&f, "ZSCAN %s 0 COUNT 9999", key)), 0);
    free(by_score);
    return both;
}

static void check_unchanged(void)
{
    char *now = both_sequences("k");

    cr_assert_str_eq(now, unchanged);
    free(now);
}

Test(sorted_sets, a_failed_allocation_changes_nothing)
{
    static const int shapes[][2] = {{COLLECTION_PACKED_ELEMENTS, 1}, {600, 1}, {200, 50}};

    for (size_t i = 0; i < sizeof shapes / sizeof *shapes; i++) {
        char line[128];

        fill("model", shapes[i][0], shapes[i][1]);
        unchanged = both_sequences("model");
        cr_assert_gt(type_fail_allocations(&f, "ZADD k 107 new", check_unchanged), 2);
        snprintf(line, sizeof line, "ZINCRBY k 20 m%0*d", shapes[i][1], 107);
        type_fail_allocations(&f, line, check_unchanged);
        snprintf(line, sizeof line, "ZREM k m%0*d", shapes[i][1], 107);
        type_fail_allocations(&f, line, check_unchanged);
        type_fail_allocations(&f, "ZPOPMIN k 5", check_unchanged);
        type_fail_allocations(&f, "ZPOPMIN k 40", check_unchanged);
        type_fail_allocations(&f, "ZRANGESTORE k k 1 130", check_unchanged);
        free(unchanged);
        fixture_say(&f, "DEL model");
    }
}

static void check_first_member(void) { TYPE_STEPS(&f, {"ZCARD k", ":8300"}, {"ZRANK k m0", ":0"}); }

Test(sorted_sets, a_failed_removal_of_a_long_range_changes_nothing)
{
    fill("model", 8300, 1);
    cr_assert_gt(type_fail_allocations(&f, "ZREMRANGEBYRANK k 0 8250", check_first_member), 50);
}

/* Each name is short or long, and each score unique or shared, so a range may end at every kind of element. */
#define MIXED 400
static int mixed_score(int i) { return i / 4 % 2 ? i : i / 4 * 4; }
static const char *mixed_say(const char *command, int i)
{
    return type_say(&f, "%s m%03d%0*d", command, i, i % 3 ? SORTED_SET_LONG_BYTES : 1, 0);
}

Test(sorted_sets, storing_and_removing_ranges_keeps_both_sequences_consistent)
{
    char command[64], score[16];

    for (int i = 0; i < MIXED; i++) {
        snprintf(command, sizeof command, "ZADD model %d", mixed_score(i));
        mixed_say(command, i);
    }
    for (int round = 0; round < 48; round++) {
        int first = round / 2, n = round % 2 ? 5 : 201;

        cr_assert_str_eq(type_say(&f, "ZRANGESTORE k model 0 -1"), ":400");
        cr_assert_eq(atoi(type_say(&f, "ZREMRANGEBYRANK k %d %d", first, first + n - 1) + 1), n);
        for (int i = 0; i < MIXED; i++) {
            snprintf(score, sizeof score, "%d", mixed_score(i));
            cr_assert_str_eq(mixed_say("ZSCORE k", i), i >= first && i < first + n ? "nil" : score, "%d %d", round, i);
        }
        /* ZSCAN reads SORTED_SET_BY_NAME, and finds the name of a nameless element by its score. */
        char *scanned = strdup(type_say(&f, "ZSCAN k 0 COUNT 9999 NOSCORES"));

        cr_assert_eq(atoi(strrchr(scanned, '*') + 1), MIXED - n, "round %d", round);
        for (int i = first + n; i < MIXED; i++) {
            snprintf(command, sizeof command, "m%03d", i);
            cr_assert_not_null(strstr(scanned, command), "%d %d", round, i);
        }
        free(scanned);
    }
}

static const char *const everything[] = {"ZRANGE k +inf -inf BYSCORE REV WITHSCORES",
                                         "ZRANGEBYLEX k [m1 (m5",
                                         "ZRANK k m3",
                                         "ZSCAN k 0 COUNT 999",
                                         "ZRANDMEMBER k 3",
                                         "DUMP k",
                                         "ZINTERSTORE other 2 k model",
                                         "ZUNION 2 k k",
                                         "GEOPOS k m1 m2",
                                         "GEOHASH k m1",
                                         "GEOSEARCH k FROMMEMBER m2 BYRADIUS 30000 km WITHHASH WITHDIST",
                                         "ZADD k 2 new 4 m1",
                                         "ZREM k m2",
                                         "ZREMRANGEBYSCORE k 3 90",
                                         "ZPOPMAX k 2",
                                         NULL};

Test(sorted_sets, damage_is_refused_or_harmless)
{
    fill("model", 6, 1);
    cr_assert_gt(type_damage_dump(&f, everything), 50);
    type_damage_elements(&f, types_find(slice_of_text("zset")), 200, everything);
    fill("long", 100, 50);
    fixture_say(&f, "ZUNIONSTORE model 2 model long");
    type_damage_elements(&f, types_find(slice_of_text("zset")), 100, everything);
}
