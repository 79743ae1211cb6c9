/* This file tests which keys a pattern selects, and when two patterns overlap. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "plugins/internal/sources/pattern.h"

static bool matches(const char *text, const char *key)
{
    const struct key_pattern pattern = pattern_parse(text);

    return pattern_matches(&pattern, slice_of_text(key));
}

Test(pattern, a_prefix_selects_any_rest)
{
    cr_assert(matches("user:", "user:1") && matches("user:", "user:1:name") && matches("user:", "user:"));
    cr_assert(!matches("user:", "user") && !matches("user:", "User:1") && !matches("user:", "a user:1"));
    cr_assert(!matches("", "") && !matches("", "user:1"));
}

Test(pattern, an_id_is_not_empty_and_has_no_colon)
{
    cr_assert(matches("user:{id}", "user:1") && matches("user:{id}:name", "user:1:name"));
    cr_assert(!matches("user:{id}", "user:") && !matches("user:{id}", "user:1:name"));
    cr_assert(!matches("user:{id}:name", "user::name") && !matches("user:{id}:name", "user:name"));
    cr_assert(!matches("user:{id}:name", "user:1:2:name") && !matches("user:{id}:name", "user:1:names"));
    cr_assert(matches("a{id}a", "aaa") && !matches("a{id}a", "aa") && !matches("a{id}a", "a"));
}

Test(pattern, faults)
{
    const char *valid[] = {"", "user:", "user:{id}", "u{id}:name", "a*b", "{tag}:"};
    const char *invalid[] = {"*", "user:*", "user:{id}*", "{id}", "{id}:name", "u{id}:{id}"};

    for (size_t i = 0; i < sizeof valid / sizeof *valid; i++) cr_assert_null(pattern_fault(valid[i]), "%s", valid[i]);
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        cr_assert_not_null(pattern_fault(invalid[i]), "%s", invalid[i]);
}

/* nth_word() enumerates the words of three letters by length. The first 13 have at most two letters. */
static const char *nth_word(uint32_t n, char *to)
{
    char *at = to;

    for (; n > 0; n = (n - 1) / 3) *at++ = "ab:"[(n - 1) % 3];
    *at = '\0';
    return to;
}

Test(pattern, overlap_agrees_with_a_search_for_a_common_key)
{
    enum { WORDS = 13, PATTERNS = WORDS + (WORDS - 1) * WORDS, KEYS = 9841 /* Up to eight letters. */ };
    static char texts[PATTERNS][16];
    static uint64_t selected[PATTERNS][KEYS / 64 + 1];
    char prefix[3], suffix[3], key[9];

    for (uint32_t i = 0; i < PATTERNS; i++) {
        if (i < WORDS) nth_word(i, texts[i]);
        else sprintf(texts[i], "%s{id}%s", nth_word(i / WORDS, prefix), nth_word(i % WORDS, suffix));
        for (uint32_t k = 0; k < KEYS; k++)
            selected[i][k / 64] |= (uint64_t)matches(texts[i], nth_word(k, key)) << k % 64;
    }
    for (uint32_t i = 0; i < PATTERNS * PATTERNS; i++) {
        const uint32_t a = i / PATTERNS, b = i % PATTERNS;
        const struct key_pattern first = pattern_parse(texts[a]), second = pattern_parse(texts[b]);
        bool has_common_key = false;

        for (uint32_t k = 0; k <= KEYS / 64; k++) has_common_key |= (selected[a][k] & selected[b][k]) != 0;
        if (patterns_overlap(&first, &second) != has_common_key) cr_assert_fail("'%s' and '%s'", texts[a], texts[b]);
    }
}

Test(pattern, the_longest_patterns_are_compared)
{
    char a[PATTERN_BYTES_MAX + 1] = "", b[PATTERN_BYTES_MAX + 1] = "";
    const struct key_pattern first = pattern_parse(memset(a, 'a', PATTERN_BYTES_MAX));
    const struct key_pattern second = pattern_parse(memset(b, 'a', PATTERN_BYTES_MAX));

    cr_assert(patterns_overlap(&first, &second));
    b[PATTERN_BYTES_MAX - 1] = 'b';
    cr_assert(!patterns_overlap(&first, &second));
}
