/* This file tests glob matching, and that no pattern takes exponential time. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/common/glob.h"

static struct loom_slice text(const char *at) { return slice_of(at, strlen(at)); }

static bool matches(struct loom_slice pattern, struct loom_slice name, bool nocase)
{
    struct glob *glob = glob_compile(pattern, name.len, nocase);
    bool match = glob_match(glob, name);

    glob_free(glob);
    return match;
}

Test(glob, globs)
{
    static const struct {
        const char *pattern, *text;
        bool match;
    } cases[] = {
        {"", "", true},
        {"", "a", false},
        {"*", "", true},
        {"*", "anything", true},
        {"**", "", true},
        {"?", "", false},
        {"?", "a", true},
        {"??", "a", false},
        {"h?llo", "hello", true},
        {"h*llo", "heeeello", true},
        {"h*llo", "hllo", true},
        {"h*llo", "hllox", false},
        {"h[ae]llo", "hello", true},
        {"h[ae]llo", "hillo", false},
        {"h[^e]llo", "hallo", true},
        {"h[^e]llo", "hello", false},
        {"h[a-c]llo", "hbllo", true},
        {"h[a-c]llo", "hdllo", false},
        {"h[c-a]llo", "hbllo", true},
        {"\\*", "*", true},
        {"\\*", "a", false},
        {"a\\", "a\\", true},
        {"a\\?", "a?", true},
        {"a\\?", "ab", false},
        {"[\\]]", "]", true},
        {"[\\^]", "^", true},
        {"[]", "]", false},
        {"[]", "a", false},
        {"[^]", "a", true},
        {"[abc", "b", true},
        {"[abc", "d", false},
        {"[^abc", "d", true},
        {"[", "[", false},
        {"[a-]", "-", false},
        {"[a-]", "^", true},
        {"[-a]", "-", true},
        {"a*b*c", "axxbyyc", true},
        {"a*b*c", "axxbyy", false},
        {"*c", "abcabc", true},
        {"*abc*", "xxabxabcx", true},
        {"*[0-9]", "key:7", true},
        {"*[0-9]", "key:", false},
        {"a*", "ba", false},
        {"*a", "", false},
        {"a**", "a", true},
        {"abc", "ABC", false},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        cr_assert_eq(matches(text(cases[i].pattern), text(cases[i].text), false), cases[i].match, "%s on %s",
                     cases[i].pattern, cases[i].text);
    cr_assert(matches(text("aB[X-Z]\\q"), text("AbyQ"), true));
    cr_assert_not(matches(text("aB[^X-Z]"), text("Aby"), true));
    cr_assert(matches(slice_of("*\0?", 3), slice_of("xy\0z", 4), false));
    cr_assert(matches(slice_of("\xff*", 2), slice_of("\xff\xfe", 2), false));
}

/* The plain recursive meaning of a glob, exponential and obviously right. */
static bool reference(const char *p, const char *t)
{
    if (*p == '\0') return *t == '\0';
    if (*p == '*') return reference(p + 1, t) || (*t != '\0' && reference(p, t + 1));
    return *t != '\0' && (*p == '?' || *p == *t) && reference(p + 1, t + 1);
}

Test(glob, globs_agree_with_a_reference)
{
    unsigned seed = 1, n_matched = 0;

    for (int i = 0; i < 200000; i++) {
        char p[9] = {0}, t[11] = {0};
        int n_p = rand_r(&seed) % 9, n_t = rand_r(&seed) % 11;
        for (int j = 0; j < n_p; j++) p[j] = "ab*?"[rand_r(&seed) % 4];
        for (int j = 0; j < n_t; j++) t[j] = "ab"[rand_r(&seed) % 2];
        bool want = reference(p, t);
        n_matched += want;
        cr_assert_eq(matches(text(p), text(t), false), want, "%s on %s", p, t);
    }
    cr_assert_gt(n_matched, 1000);
}

Test(glob, no_glob_is_exponential, .timeout = 20)
{
    char pattern[2002], key[4096];

    for (int i = 0; i < 1000; i++) memcpy(pattern + 2 * i, "a*", 2);
    pattern[2000] = 'b';
    memset(key, 'a', sizeof key);
    /* Recursion without care would outlive the universe, and its stack the process. */
    cr_assert_not(matches(slice_of(pattern, 2001), slice_of(key, sizeof key), false));
    key[sizeof key - 1] = 'b';
    cr_assert(matches(slice_of(pattern, 2001), slice_of(key, sizeof key), false));
}

Test(glob, pieces_longer_than_a_word_agree_with_the_reference)
{
    unsigned seed = 1, n_matched = 0;

    for (int i = 0; i < 2000; i++) {
        char p[301] = {0}, t[301] = {0};

        for (int j = 0; j < 300; j++) t[j] = "ab"[rand_r(&seed) % 2];
        for (int j = 0; j < 300; j++) p[j] = rand_r(&seed) % 8 ? t[j] : (char)'?';
        for (int j = 0; j < 3; j++) p[rand_r(&seed) % 300] = '*';
        t[rand_r(&seed) % 300] = 'a';
        n_matched += reference(p, t);
        cr_assert_eq(matches(text(p), text(t), false), reference(p, t), "%s on %s", p, t);
    }
    cr_assert(n_matched > 200 && n_matched < 1800);
}

/* Read again at each position, each of these takes 10^11 steps. */
Test(glob, no_glob_is_quadratic, .timeout = 60)
{
    static const char *const around[][2] = {{"*[^", "]"}, {"*[^", "]*"}, {"*", "b"}, {"*", "b*"}, {"*?", "b"}};
    static char pattern[250008], name[1000000];

    memset(name, 'a', sizeof name);
    for (size_t i = 0; i < sizeof around / sizeof *around; i++) {
        memset(pattern, 'a', sizeof pattern);
        memcpy(pattern, around[i][0], strlen(around[i][0]));
        memcpy(pattern + 250000, around[i][1], strlen(around[i][1]) + 1);
        for (char last = 'a'; last <= 'b'; last++) {
            name[sizeof name - 1] = last;
            cr_assert_eq(matches(text(pattern), slice_of(name, sizeof name), false), last == 'b', "%zu", i);
        }
    }
}

Test(glob, a_single_match_has_the_same_result_after_it_stops_backtracking)
{
    static const char *const around[][2] = {{"*[^", "]"}, {"*[^", "]*"}, {"*", "b"}, {"*", "b*"}, {"*?", "b*"}};
    static char pattern[GLOB_ONCE_MAX], name[100000];

    memset(name, 'a', sizeof name);
    for (size_t i = 0; i < sizeof around / sizeof *around; i++) {
        memset(pattern, 'a', sizeof pattern);
        memcpy(pattern, around[i][0], strlen(around[i][0]));
        memcpy(pattern + sizeof pattern - strlen(around[i][1]), around[i][1], strlen(around[i][1]));
        for (char last = 'a'; last <= 'b'; last++) {
            name[sizeof name - 1] = last;
            for (size_t n = sizeof pattern; n <= sizeof name; n *= 3)
                cr_assert_eq(
                    glob_match_once(slice_of(pattern, sizeof pattern), slice_of(name + sizeof name - n, n), NULL, NULL),
                    last == 'b', "%zu", i);
        }
    }
}
