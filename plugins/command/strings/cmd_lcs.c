/* This file parses the options of LCS and builds its replies. The algorithm is declared in
 * lcs.h. */
#include <string.h>

#include "plugins/command/common/argument.h"
#include "plugins/command/strings/lcs.h"
#include "plugins/command/strings/strings.h"

struct lcs_options {
    bool length, positions, with_lengths;
    int64_t min_bytes;
};

static int lcs_options_parse(struct loom_call *call, struct lcs_options *ret)
{
    *ret = (struct lcs_options){0};
    for (uint32_t i = 3; i < call->argc; i++) {
        struct loom_slice word = call->argv[i];

        if (loom_slice_is(word, "len")) {
            ret->length = true;
        } else if (loom_slice_is(word, "idx")) {
            ret->positions = true;
        } else if (loom_slice_is(word, "withmatchlen")) {
            ret->with_lengths = true;
        } else if (loom_slice_is(word, "minmatchlen") && i + 1 < call->argc) {
            if (loom_parse_int(call, call->argv[++i], &ret->min_bytes) != 0) return LOOM_E_INVALID;
        } else {
            return loom_reply_syntax_error(call);
        }
    }
    if (!ret->length || !ret->positions) return 0;
    return loom_reply_error(call,
                            "ERR If you want both the length and indexes, please just use IDX.");
}

static void reply_common(struct loom_call *call, const struct lcs *lcs)
{
    struct lcs_walk walk = {lcs->a.len, lcs->b.len};
    struct lcs_match match;
    uint64_t at = lcs->length;
    char *text = loom_temp_alloc(call, lcs->length);

    if (text == NULL) return;
    while (lcs_next(lcs, &walk, &match)) {
        at -= match.bytes;
        memcpy(text + at, lcs->a.data + match.a_first, match.bytes);
    }
    loom_reply_bulk(call, text, lcs->length);
}

static void reply_range(struct loom_call *call, uint64_t first, uint64_t bytes)
{
    loom_reply_array(call, 2);
    loom_reply_int(call, (int64_t)first);
    loom_reply_int(call, (int64_t)(first + bytes - 1));
}

static void reply_positions(struct loom_call *call, const struct lcs *lcs,
                            const struct lcs_options *o)
{
    struct lcs_walk walk = {lcs->a.len, lcs->b.len};
    struct lcs_match match;
    uint64_t n = 0;

    loom_reply_map(call, 2);
    loom_reply_bulk(call, "matches", 7);
    size_t deferred = loom_reply_defer_len(call);
    while (lcs_next(lcs, &walk, &match)) {
        if ((int64_t)match.bytes < o->min_bytes) continue;
        loom_reply_array(call, o->with_lengths ? 3 : 2);
        reply_range(call, match.a_first, match.bytes);
        reply_range(call, match.b_first, match.bytes);
        if (o->with_lengths) loom_reply_int(call, (int64_t)match.bytes);
        n++;
    }
    loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, n);
    loom_reply_bulk(call, "len", 3);
    loom_reply_int(call, (int64_t)lcs->length);
}

static void *take_scratch(void *call, size_t bytes)
{
    return loom_temp_alloc((struct loom_call *)call, bytes);
}

void string_lcs(struct loom_call *call)
{
    /* Use loom_value_get(), because this value must stay valid while the second key is read. */
    struct loom_value a;
    struct loom_slice b;
    struct lcs_options o;
    struct lcs lcs;

    if (loom_value_get(call, 0, NULL, &a) != 0 ||
        loom_string_get(call, 1, LOOM_LOOKUP_READ, &b) != 0)
        return;
    if (lcs_options_parse(call, &o) != 0) return;
    int rc = lcs_open(&lcs, a.packed, b, !o.length, take_scratch, call);

    if (rc == LOOM_E_LIMIT)
        loom_reply_error(call, "ERR Insufficient memory, transient memory for LCS exceeds "
                               "proto-max-bulk-len");
    else if (rc != 0)
        loom_reply_error(call,
                         "ERR Insufficient memory, failed allocating transient memory for LCS");
    else if (o.length) loom_reply_int(call, (int64_t)lcs.length);
    else if (o.positions) reply_positions(call, &lcs, &o);
    else reply_common(call, &lcs);
}
