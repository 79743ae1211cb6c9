/* This file computes and applies the differences between two values (see effect_record.h). */
#include "core/store/effect_record.h"

#include <byteswap.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/store/store.h"

/* A run ends at this many unchanged bytes. effect_runs_bound() depends on the value. */
#define GAP_BYTES 32u

uint32_t effect_check(struct loom_slice value)
{
    return (uint32_t)hash_key(value.data, value.len, 0, 0);
}

/* count_equal() counts the equal bytes after or before a and b, up to `most`. */
static inline size_t count_equal(const char *a, const char *b, size_t most, bool is_backward)
{
    size_t n = 0;

#pragma GCC unroll 4
    for (size_t step = 512; step > 0; step /= 8)
        while (n + step <= most && (is_backward ? memcmp(a - n - step, b - n - step, step)
                                                : memcmp(a + n, b + n, step)) == 0)
            n += step;
    return n;
}

/* ---- runs ------------------------------------------------------------------------------------ */

static char old_byte(struct loom_slice old, size_t i) { return i < old.len ? old.data[i] : '\0'; }

/* next_difference() returns the first position from i on at which the values differ, or
 * next.len. */
static size_t next_difference(struct loom_slice old, struct loom_slice next, size_t i)
{
    size_t common = old.len < next.len ? old.len : next.len;

    if (i < common) i += count_equal(old.data + i, next.data + i, common - i, false);
    while (i < next.len && old_byte(old, i) == next.data[i]) i++;
    return i;
}

/* is_gap() returns true if the GAP_BYTES at position i are unchanged. */
static bool is_gap(struct loom_slice old, struct loom_slice next, size_t i)
{
    static const char zeros[GAP_BYTES];

    if (i >= old.len) return memcmp(zeros, next.data + i, GAP_BYTES) == 0;
    return i + GAP_BYTES <= old.len && memcmp(old.data + i, next.data + i, GAP_BYTES) == 0;
}

/* run_end() returns the end of the run that begins with the difference at position i. */
static size_t run_end(struct loom_slice old, struct loom_slice next, size_t i)
{
    while (i + GAP_BYTES <= next.len && !is_gap(old, next, i)) i += GAP_BYTES;
    if (i + GAP_BYTES > next.len) i = next.len;
    while (old_byte(old, i - 1) == next.data[i - 1]) i--;
    return i;
}

char *effect_runs_write(char *to, uint64_t offset, struct loom_slice old, struct loom_slice next)
{
    for (size_t end = 0, i; (i = next_difference(old, next, end)) < next.len; offset = 0) {
        to = varint_put(to, offset + i - end);
        end = run_end(old, next, i);
        to = mempcpy(varint_put(to, end - i), next.data + i, end - i);
    }
    return to;
}

/* ---- deltas ---------------------------------------------------------------------------------- */

/* The encoder is greedy, and first assumes that bytes were only overwritten. If that fails, it
 * looks the new bytes up in an index of blocks of the old value (Bentley and McIlroy, 1999). */
#define DELTA_BLOCK_BYTES 16u
#define DELTA_BLOCKS_MAX 1024u /* The indexed blocks of a longer value lie further apart. */
#define DELTA_SHORT_BYTES 80u  /* Saving this many bytes is not worth a search. */
#define DELTA_NEAR_BYTES 4096u
#define DELTA_PROBE_BYTES 256u

struct delta_copy {
    size_t at, from, n; /* The n bytes at `at` in the new value are at `from` in the old value. */
};

struct delta_encoder {
    struct loom_slice old, next; /* Both lack their common suffix. */
    size_t stride, n_slots;      /* n_slots is 0 until the index is built. */
    uint16_t *slots;             /* Offsets in the old value, in strides. */
};

static inline uint16_t *delta_slot(const struct delta_encoder *e, const char *block)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15);
    uint64_t words[2];

    memcpy(words, block, sizeof words);
    return e->slots + (((bswap_64(words[0] * odd) + words[1]) * odd >> 32) * e->n_slots >> 32);
}

/* delta_index() prefers the first of several equal blocks, which begins the longest copy. */
static void delta_index(struct delta_encoder *e, size_t from)
{
    while (e->old.len / e->stride > DELTA_BLOCKS_MAX) e->stride *= 2;
    size_t first = from / e->stride, i = e->old.len / e->stride;

    e->n_slots = 4 * (i - first) + 1;
    memset(e->slots, 0, e->n_slots * sizeof *e->slots);
    while (i-- > first) *delta_slot(e, e->old.data + i * e->stride) = (uint16_t)i;
}

/* delta_try() compares the block at `at` with the old block at `from`. It extends a match in both
 * directions, but not below `done`, and keeps the longest copy in *best. */
static inline void delta_try(const struct delta_encoder *e, size_t done, size_t at, size_t from,
                             struct delta_copy *best)
{
    if (from + DELTA_BLOCK_BYTES > e->old.len ||
        memcmp(e->old.data + from, e->next.data + at, DELTA_BLOCK_BYTES) != 0 ||
        (best->n != 0 && from - at == best->from - best->at))
        return;
    if (at < done) from += done - at, at = done;
    const char *a = e->old.data + from, *b = e->next.data + at;
    size_t back = count_equal(a, b, MIN(from, at - done), true);
    size_t n = back + count_equal(a, b, MIN(e->old.len - from, e->next.len - at), false);

    if (n > MAX(best->n, DELTA_BLOCK_BYTES / 2))
        *best = (struct delta_copy){at - back, from - back, n};
}

/* delta_find() returns the copy after `last`, or an empty one. `spent` bytes have been written. */
static struct delta_copy delta_find(struct delta_encoder *e, struct delta_copy last, size_t spent)
{
    size_t done = last.at + last.n, from = last.from + last.n,
           end = e->next.len - DELTA_BLOCK_BYTES;
    size_t probe = done + DELTA_SHORT_BYTES;
    struct delta_copy best = {0};

    if (e->next.len - done <= DELTA_SHORT_BYTES) return best;
    for (size_t i = done; e->n_slots == 0; i += 8) {
        delta_try(e, done, i, last.from + (i - last.at), &best);
        if (best.n != 0) return best;
        if (i + 8 > end || spent + i - done > DELTA_SHORT_BYTES) delta_index(e, from);
    }
    /* A sparse index misleads among similar elements, so first look for a small shift. */
    if (e->stride > DELTA_BLOCK_BYTES && spent < DELTA_NEAR_BYTES / 4 &&
        probe + DELTA_PROBE_BYTES <= end) {
        const char *near = memmem(e->old.data + from, MIN(e->old.len - from, DELTA_NEAR_BYTES),
                                  e->next.data + probe, DELTA_PROBE_BYTES);

        if (near != NULL) delta_try(e, done, probe, (size_t)(near - e->old.data), &best);
        if (best.n != 0) return best;
    }
    /* The search begins before `done`, because only the differing byte tells similar elements
     * apart. Its step grows, so that new bytes cost little, and is odd, to meet indexed blocks. */
    for (size_t i = done - MIN(done, DELTA_BLOCK_BYTES - 1), step = 1; i <= end; step += 2)
        for (size_t n = step == 1 ? 2 * e->stride : e->stride; n > 0 && i <= end; n--, i += step) {
            /* A few tries suffice to find bytes that have stayed in their place. */
            if (n % 8 == 0 && i >= done) delta_try(e, done, i, last.from + (i - last.at), &best);
            delta_try(e, done, i, *delta_slot(e, e->next.data + i) * e->stride, &best);
            if (best.n >= DELTA_SHORT_BYTES) return best;
            if (best.n != 0) end = MIN(end, i + DELTA_BLOCK_BYTES); /* A longer copy may follow. */
        }
    return best;
}

char *effect_delta_write(char *to, struct loom_slice old, struct loom_slice next)
{
    uint16_t slots[4 * DELTA_BLOCKS_MAX + 1];
    size_t tail =
        count_equal(old.data + old.len, next.data + next.len, MIN(old.len, next.len), true);
    struct delta_encoder e = {
        {old.data, old.len - tail}, {next.data, next.len - tail}, DELTA_BLOCK_BYTES, 0, slots};
    struct delta_copy copy = {0};
    char *at = varint_put(le_put(to, effect_check(next), EFFECT_CHECK_BYTES), next.len);

    for (size_t done = 0; done < next.len; done = copy.at + copy.n) {
        copy = delta_find(&e, copy, (size_t)(at - to));
        if (copy.n == 0) copy = (struct delta_copy){e.next.len, e.old.len, tail};
        if ((size_t)(at - to) + copy.at - done + 3 * VARINT_BYTES > next.len) return NULL;
        at = mempcpy(varint_put(at, copy.at - done), next.data + done, copy.at - done);
        at = varint_put(varint_put(at, copy.n), copy.from);
    }
    return at;
}

int effect_delta_apply(struct loom_slice delta, struct loom_slice old, char **ret_at,
                       size_t *ret_bytes)
{
    if (delta.len < 4) return LOOM_E_CORRUPT;
    const char *next = delta.data + 4, *end = delta.data + delta.len;
    uint64_t bytes, done = 0, n_added, n, from;
    bool is_valid = true;

    if (!varint_take(&next, end, &bytes) || bytes > STORE_VALUE_MAX) return LOOM_E_CORRUPT;
    char *at = mem_alloc(MEM_BUFFER, bytes + 1);

    if (at == NULL) return LOOM_E_NOMEM;
    while (is_valid && next < end) {
        if (!(is_valid = varint_take(&next, end, &n_added) && n_added <= (size_t)(end - next)))
            break;
        const char *added = next;

        next += n_added;
        is_valid = varint_take(&next, end, &n) && varint_take(&next, end, &from) &&
                   from <= old.len && n <= old.len - from && n_added + n <= bytes - done;
        if (is_valid) memcpy(mempcpy(at + done, added, n_added), old.data + from, n);
        done += is_valid ? n_added + n : 0;
    }
    if (!is_valid || done != bytes || effect_check(slice_of(at, bytes)) != le_get(delta.data, 4)) {
        mem_free(MEM_BUFFER, at);
        return LOOM_E_CORRUPT;
    }
    *ret_at = at;
    *ret_bytes = bytes;
    return 0;
}
