/* This file tests the validation of the names, hosts and peer lists that discovery reports. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "plugins/internal/cluster/transport/peer_check.h"

TestSuite(peer_check);

static char long_text[400];

static const char *letters(size_t n)
{
    memset(long_text, 'a', n);
    long_text[n] = '\0';
    return long_text;
}

/* Labels of 49 letters and a dot, n bytes in all. */
static const char *labels(size_t n)
{
    for (size_t i = 0; i < n; i++) long_text[i] = i % 50 == 49 ? '.' : 'a';
    long_text[n] = '\0';
    return long_text;
}

Test(peer_check, names)
{
    static const char *const good[] = {"a",
                                       "1",
                                       "loomcache-0",
                                       "node_1",
                                       "a.b.c",
                                       "10.0.0.1",
                                       "fd00::1",
                                       "cache-a:7700",
                                       "[fd00::3]:7700",
                                       "[::1]",
                                       "10.0.0.1:7654",
                                       "x--y.Z9"};
    static const char *const bad[] = {"",       "-a",  "a-",      "a..b",     ".a",   "a.",       "a b",
                                      "a/b",    "a:0", "a:65536", "a:b",      "a:",   "[fd00::3", "[a]:1",
                                      "[::1]x", ":1",  "a\n",     "\xc3\xa4", "a.-b", "[]",       "fd00::g"};

    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) cr_assert_null(peer_check_name(good[i]), "'%s'", good[i]);
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) cr_assert_not_null(peer_check_name(bad[i]), "'%s'", bad[i]);
    cr_assert_not_null(peer_check_name(NULL));
    cr_assert_null(peer_check_name(letters(63)));
    cr_assert_str_eq(peer_check_name(letters(64)), "has a label longer than 63 bytes");
    cr_assert_null(peer_check_name(labels(253)));
    cr_assert_str_eq(peer_check_name(labels(254)), "is longer than 253 bytes");
    cr_assert_str_eq(peer_check_name(labels(399)), "is longer than 253 bytes");
}

Test(peer_check, hosts)
{
    static const char *const good[] = {"localhost", "a.b.",    "node_1",          "1a",      "10.0.0.1",
                                       "::",        "fd00::1", "::ffff:10.0.0.1", "x-1.y-2", "4you.example"};
    static const char *const bad[] = {"",      ".",   "a..",          "10.0.0.256", "10.0.0", "1",   "1.2.3.4.",
                                      "[::1]", "a:1", "fd00::1%eth0", "a.b.7",      "*",      "a b", "-"};

    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) cr_assert_null(peer_check_host(good[i]), "'%s'", good[i]);
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) cr_assert_not_null(peer_check_host(bad[i]), "'%s'", bad[i]);
    cr_assert_not_null(peer_check_host(NULL));
    cr_assert_null(peer_check_host(labels(253)));
    cr_assert_not_null(peer_check_host(labels(254)));
    cr_assert_not_null(peer_check_host(labels(399)));
}

Test(peer_check, a_good_list)
{
    struct peer_check_input peers[] = {{"a", "10.0.0.1", 7654}, {"b", "cache-b", 7654}, {"c", "cache-b", 7655}};
    struct peer_check_result ret[3];

    cr_assert_eq(peer_check_all(peers, 3, "b", ret), 3);
    cr_assert(ret[0].status == PEER_CHECK_OK && ret[0].text[0] == '\0');
    cr_assert(ret[1].status == PEER_CHECK_SELF && ret[1].text[0] == '\0');
    cr_assert(ret[2].status == PEER_CHECK_OK);
    cr_assert(!peer_check_is_usable(ret[1].status) && peer_check_is_usable(ret[2].status));
    cr_assert_eq(peer_check_all(peers, 3, NULL, ret), 3);
    cr_assert_eq(ret[1].status, PEER_CHECK_OK);
    cr_assert_eq(peer_check_all(peers, 0, "b", ret), 0);
}

Test(peer_check, a_sentence_for_each_problem)
{
    struct peer_check_input peers[] = {
        {"a", "host", 7654}, {"a\033[2J", "host", 1}, {"b", "10.0.0.300", 7654}, {"c", "host", 0},
        {"d", "HOST", 7654}, {"a", "host", 7654},     {NULL, NULL, 0},
    };
    static const struct {
        enum peer_check_status check_result;
        const char *text;
    } expected[] = {
        {PEER_CHECK_OK, ""},
        {PEER_CHECK_BAD_NAME,
         "invalid peer 'a?[2J' at 'host': its name contains characters other than letters, digits, "
         "'-', '_' and '.'"},
        {PEER_CHECK_BAD_HOST, "invalid peer 'b': its host '10.0.0.300' is not a valid IP address, and a host name "
                              "cannot end in a numeric label"},
        {PEER_CHECK_BAD_PORT, "invalid peer 'c' at 'host': its port is 0"},
        {PEER_CHECK_SAME_ADDRESS, "duplicate peer address: 'd' is at HOST port 7654, which is also the address of 'a'"},
        {PEER_CHECK_REPEATED, "duplicate peer: 'a' is listed twice"},
        {PEER_CHECK_BAD_NAME, "invalid peer '' at '': its name is empty"},
    };
    struct peer_check_result ret[7];

    cr_assert_eq(peer_check_all(peers, 7, "z", ret), 1);
    for (int i = 0; i < 7; i++) {
        cr_assert_eq(ret[i].status, expected[i].check_result, "%d", i);
        cr_assert_str_eq(ret[i].text, expected[i].text);
    }
}

/* A headless service: one name, many addresses. */
Test(peer_check, one_name_at_several_addresses)
{
    struct peer_check_input peers[] = {{"svc", "10.0.0.1", 7654},
                                       {"svc", "10.0.0.2", 7654},
                                       {"svc", "10.0.0.3", 7654},
                                       {"svc", "10.0.0.2", 7654},
                                       {"x", "10.0.0.4", 7654}};
    struct peer_check_result ret[5];

    cr_assert_eq(peer_check_all(peers, 5, "self", ret), 4);
    for (int i = 0; i < 3; i++) {
        cr_assert_eq(ret[i].status, PEER_CHECK_SHARED_NAME);
        cr_assert(peer_check_is_usable(ret[i].status));
    }
    cr_assert_str_eq(ret[0].text, "ambiguous peer name: 'svc' has several addresses, including 10.0.0.1 port 7654, "
                                  "so it cannot identify one node");
    cr_assert_eq(ret[3].status, PEER_CHECK_REPEATED);
    cr_assert_eq(ret[4].status, PEER_CHECK_OK);
}

Test(peer_check, a_bad_one_takes_no_place_from_a_good_one)
{
    struct peer_check_input peers[] = {
        {"a b", "host", 7654}, {"a", "host", 7654}, {"b", "HOST", 7654}, {"a", "host", 7654}};
    struct peer_check_result ret[4];

    cr_assert_eq(peer_check_all(peers, 4, "b", ret), 1);
    cr_assert_eq(ret[1].status, PEER_CHECK_SAME_ADDRESS);
    cr_assert_eq(ret[2].status, PEER_CHECK_SELF, "of two names at one address our own");
    cr_assert_eq(peer_check_all(peers, 4, NULL, ret), 1);
    cr_assert_eq(ret[1].status, PEER_CHECK_OK);
    cr_assert_eq(ret[2].status, PEER_CHECK_SAME_ADDRESS);
    cr_assert_eq(ret[3].status, PEER_CHECK_REPEATED);
}

Test(peer_check, bounded)
{
    static struct peer_check_input peers[PEER_CHECK_MAX + 2];
    static struct peer_check_result ret[PEER_CHECK_MAX + 2];
    static char names[PEER_CHECK_MAX + 2][16];

    for (int i = 0; i < PEER_CHECK_MAX + 2; i++) {
        snprintf(names[i], sizeof names[i], "node-%d", i);
        peers[i] = (struct peer_check_input){names[i], names[i], 7654};
    }
    cr_assert_eq(peer_check_all(peers, PEER_CHECK_MAX + 2, NULL, ret), PEER_CHECK_MAX);
    cr_assert_eq(ret[PEER_CHECK_MAX - 1].status, PEER_CHECK_OK);
    cr_assert_eq(ret[PEER_CHECK_MAX].status, PEER_CHECK_TOO_MANY);
}
