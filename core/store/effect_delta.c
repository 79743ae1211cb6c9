/* This file computes and applies the differences between two values (see effect_record.h). */
#include "core/store/effect_record.h"

#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/store/store.h"

/* A run ends at this many unchanged bytes. effect_delta_bound() depends on the value. */
#define GAP_BYTES 32u

uint32_t effect_check(struct loom_slice value)
{
    return (uint32_t)hash_key(value.data, value.len, 0, 0);
}

/* ---- runs ------------------------------------------------------------------------------------ */

static char old_byte(struct loom_slice old, size_t i) { return i < old.len ? old.data[i] : '\0'; }

/* next_difference() returns the first position from i on at which the values differ, or
 * next.len. */
static size_t next_difference(struct loom_slice old, struct loom_slice next, size_t i)
{
    size_t common = old.len < next.len ? old.len : next.len;

    while (i + GAP_BYTES <= common && memcmp(old.data + i, next.data + i, GAP_BYTES) == 0)
        i += GAP_BYTES;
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

bool effect_runs_apply(struct loom_slice runs, char *at, size_t bytes)
{
    const char *from = runs.data, *end = runs.data + runs.len;

    for (uint64_t i = 0, skip, n; from < end; from += n, i += n) {
        if (!varint_take(&from, end, &skip) || !varint_take(&from, end, &n) ||
            n > (size_t)(end - from) || skip > bytes - i || n > bytes - i - skip)
            return false;
        i += skip;
        if (at != NULL) memcpy(at + i, from, n);
    }
    return true;
}

/* ---- deltas ---------------------------------------------------------------------------------- */

static size_t common_suffix(struct loom_slice a, struct loom_slice b)
{
    const char *a_end = a.data + a.len, *b_end = b.data + b.len;
    size_t n = 0, most = a.len < b.len ? a.len : b.len;

    while (n + GAP_BYTES <= most &&
           memcmp(a_end - n - GAP_BYTES, b_end - n - GAP_BYTES, GAP_BYTES) == 0)
        n += GAP_BYTES;
    while (n < most && *(a_end - n - 1) == *(b_end - n - 1)) n++;
    return n;
}

char *effect_delta_write(char *to, struct loom_slice old, struct loom_slice next)
{
    size_t suffix = common_suffix(old, next);

    to = le_put(to, effect_check(next), EFFECT_CHECK_BYTES);
    to = varint_put(varint_put(to, next.len), suffix);
    return effect_runs_write(to, 0, slice_of(old.data, old.len - suffix),
                             slice_of(next.data, next.len - suffix));
}

int effect_delta_apply(struct loom_slice delta, struct loom_slice old, char **ret_at,
                       size_t *ret_bytes)
{
    struct unpack u = unpack_of(delta);
    uint32_t check = unpack_u32(&u);
    uint64_t bytes, suffix;

    if (u.bad || !varint_take(&u.at, u.end, &bytes) || !varint_take(&u.at, u.end, &suffix) ||
        bytes > STORE_VALUE_MAX || suffix > bytes || suffix > old.len)
        return LOOM_E_CORRUPT;
    size_t front = bytes - suffix, kept = old.len - suffix < front ? old.len - suffix : front;
    char *at = mem_alloc(MEM_BUFFER, bytes + 1);

    if (at == NULL) return LOOM_E_NOMEM;
    memset(mempcpy(at, old.data, kept), 0, front - kept);
    memcpy(at + front, old.data + old.len - suffix, suffix);
    if (!effect_runs_apply(unpack_rest(&u), at, front) ||
        effect_check(slice_of(at, bytes)) != check) {
        mem_free(MEM_BUFFER, at);
        return LOOM_E_CORRUPT;
    }
    *ret_at = at;
    *ret_bytes = bytes;
    return 0;
}
