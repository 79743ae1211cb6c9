/* This file tests the deltas of effect_record.h on generated values and on malformed input. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/store/effect_record.h"

#define EDIT_BYTES 40u

enum content { RANDOM, RECORDS, MOSTLY_ZERO, TWO_LETTERS, ONE_LETTER, CONTENTS };

static struct random chance;

static size_t below(size_t n) { return random_below(&chance, n); }

static char *generate(enum content content, size_t bytes)
{
    char *at = malloc(bytes + !bytes), record[64];
    size_t first = below(100000), width = 20 + below(30);

    for (size_t i = 0; i < bytes; i++) {
        if (content == RECORDS && i % width == 0)
            snprintf(record, sizeof record, "{\"id\":%06zu,\"state\":\"active\",\"tags\":[],\"note\":null}", first++);
        at[i] = content == RECORDS       ? record[i % width]
                : content == MOSTLY_ZERO ? (char)(below(40) == 0 ? below(256) : 0)
                                         : (char)below(content == RANDOM        ? 256
                                                       : content == TWO_LETTERS ? 2
                                                                                : 1);
    }
    return at;
}

/* edit() returns a copy in which a few bytes are overwritten, inserted, removed or moved. It frees `at`. The copy has
 * no spare bytes, so that AddressSanitizer notices a read beyond its end. */
static char *edit(char *at, size_t *bytes)
{
    size_t kind = below(4), n = 1 + below(EDIT_BYTES), from = below(*bytes - n + 1);
    size_t n_removed = kind == 1 ? 0 : n, n_added = kind == 2 ? 0 : n, rest = *bytes - n_removed;
    size_t to = kind == 3 ? below(rest + 1) : from;
    char added[EDIT_BYTES], *copy = malloc(*bytes = rest + n_added);

    for (size_t i = 0; i < n; i++) added[i] = kind == 3 ? at[from + i] : (char)below(256);
    memmove(at + from, at + from + n_removed, rest - from);
    memcpy(mempcpy(mempcpy(copy, at, to), added, n_added), at + to, rest - to);
    free(at);
    return copy;
}

/* round_trip() returns the size of the delta, or that of the new value if there is no delta. */
static size_t round_trip(struct loom_slice old, struct loom_slice next)
{
    char *delta = malloc(next.len), *end = effect_delta_write(delta, old, next), *at = NULL;
    size_t bytes, delta_bytes = end != NULL ? (size_t)(end - delta) : next.len;

    if (end != NULL && (delta_bytes + VARINT_BYTES >= next.len ||
                        effect_delta_apply(slice_of(delta, delta_bytes), old, &at, &bytes) != 0 || bytes != next.len ||
                        memcmp(at, next.data, bytes) != 0))
        cr_assert_fail("wrong delta of %zu bytes from %zu to %zu bytes", delta_bytes, old.len, next.len);
    mem_free(MEM_BUFFER, at);
    free(delta);
    return delta_bytes;
}

static size_t edited_delta_bytes(enum content content, size_t old_bytes, size_t n_edits)
{
    char *old = generate(content, old_bytes), *next = memcpy(malloc(old_bytes), old, old_bytes);
    size_t bytes = old_bytes;

    while (n_edits-- > 0 && bytes > 2 * EDIT_BYTES) next = edit(next, &bytes);
    bytes = round_trip(slice_of(old, old_bytes), slice_of(next, bytes));
    free(old);
    free(next);
    return bytes;
}

Test(delta, any_two_values_make_a_round_trip)
{
    random_seed(&chance, 1);
    for (int i = 0; i < 3000; i++) {
        size_t old_bytes = below(i % 2 ? 40 : 1000), bytes = 16 + below(1000);
        char *old = generate(below(CONTENTS), old_bytes), *next = generate(below(CONTENTS), bytes);

        round_trip(slice_of(old, old_bytes), slice_of(next, bytes));
        edited_delta_bytes(below(CONTENTS), 16 + below(i % 100 ? 1000 : 50000), below(40));
        free(old);
        free(next);
    }
}

Test(delta, a_few_edits_make_a_short_delta)
{
    static const size_t sizes[] = {1000, 4000, 16000, 200000};

    random_seed(&chance, 2);
    for (enum content content = 0; content < CONTENTS; content++)
        for (size_t k = 0; k < sizeof sizes / sizeof *sizes; k++)
            for (size_t i = 0; i < 400000 / sizes[k]; i++) {
                /* The index of a large value is sparse. */
                size_t bytes = edited_delta_bytes(content, sizes[k], 3), most = MAX(300, sizes[k] / 100);

                if (bytes > most) cr_assert_fail("content %d, %zu bytes: delta of %zu", content, sizes[k], bytes);
            }
}

Test(delta, distant_edits_among_similar_records)
{
    random_seed(&chance, 4);
    for (int i = 0; i < 10; i++) cr_assert_leq(edited_delta_bytes(RECORDS, 500000, 3), 400);
}

/* A quadratic encoder would need hours for these values. */
Test(delta, large_values_with_many_short_matches, .timeout = 60)
{
    const size_t bytes = 2u << 20;

    random_seed(&chance, 3);
    for (enum content content = 0; content < CONTENTS; content++) {
        char *old = generate(content, bytes), *next = generate(content, bytes);

        for (size_t i = 0; i < bytes; i += 17 + below(16)) next[i] ^= 1;
        round_trip(slice_of(old, bytes), slice_of(next, bytes));
        free(old);
        free(next);
    }
}

#define HUGE "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01" /* UINT64_MAX */

/* apply() applies a delta with the check of "xycde" to "abcde". */
static int apply(const char *rest, size_t rest_bytes)
{
    char *delta = malloc(EFFECT_CHECK_BYTES + rest_bytes), *at = NULL;
    size_t bytes;

    memcpy(le_put(delta, effect_check(slice_of("xycde", 5)), EFFECT_CHECK_BYTES), rest, rest_bytes);
    int rc = effect_delta_apply(slice_of(delta, EFFECT_CHECK_BYTES + rest_bytes), slice_of("abcde", 5), &at, &bytes);

    mem_free(MEM_BUFFER, at);
    free(delta);
    return rc;
}
#define EXPECT_REFUSED(text, why) cr_expect_eq(apply(text, sizeof text - 1), LOOM_E_CORRUPT, why)

Test(delta, malformed_deltas_are_refused)
{
    for (size_t n = 0; n <= 6; n++) cr_expect_eq(apply("\5\2xy\3\2", n), n == 6 ? 0 : LOOM_E_CORRUPT);
    EXPECT_REFUSED("\5\2xy\3\1", "another result");
    EXPECT_REFUSED("\4\2xy\3\2", "a result that is too long");
    EXPECT_REFUSED("\6\2xy\3\2", "a result that is too short");
    EXPECT_REFUSED("\5\2xy\3\2\0", "trailing bytes");
    EXPECT_REFUSED("\5\2xy\3\3", "a copy beyond the end");
    EXPECT_REFUSED("\5\2xy\3" HUGE, "an offset that overflows");
    EXPECT_REFUSED("\1\2xy" HUGE "\2", "a copy that overflows");
    EXPECT_REFUSED("\2" HUGE "\3\2", "new bytes that overflow");
    EXPECT_REFUSED(HUGE "\2xy\3\2", "a huge result");
}
