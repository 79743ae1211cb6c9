/* This file implements MGET, MSET, MSETNX and MSETEX. The partitions of all their keys are locked
 * together, so each command is atomic. */
#include "plugins/command/common/argument.h"
#include "plugins/command/strings/set_options.h"
#include "plugins/command/strings/strings.h"

void string_mget(struct loom_call *call)
{
    loom_reply_array(call, call->n_keys);
    for (uint32_t i = 0; i < call->n_keys; i++) {
        if (loom_key_stat(call, i, LOOM_LOOKUP_READ, NULL) != LOOM_KEYTYPE_STRING)
            loom_reply_null(call);
        else if (!loom_reply_value(call, i, LOOM_LOOKUP_NOTOUCH) && loom_reply_is_full(call))
            return;
    }
}

/* put_pairs() stores argument first + 2 * i under key i. It returns false after an error reply. */
static bool put_pairs(struct loom_call *call, uint32_t first, uint64_t expires_ms)
{
    for (uint32_t i = 0; i < call->n_keys; i++)
        if (string_put(call, i, first + 2 * i, expires_ms) != 0) return false;
    return true;
}

/* are_all() returns true if all keys exist (`present` is true), or if all keys are missing
 * (`present` is false). */
static bool are_all(struct loom_call *call, bool present)
{
    for (uint32_t i = 0; i < call->n_keys; i++)
        if ((loom_key_stat(call, i, LOOM_LOOKUP_NOTOUCH, NULL) != LOOM_KEYTYPE_NONE) != present)
            return false;
    return true;
}

void string_mset(struct loom_call *call)
{
    if (put_pairs(call, 2, 0)) loom_reply_ok(call);
}

void string_msetnx(struct loom_call *call)
{
    if (!are_all(call, false)) loom_reply_int(call, 0);
    else if (put_pairs(call, 2, 0)) loom_reply_int(call, 1);
}

void string_msetex(struct loom_call *call)
{
    const uint32_t allowed = SET_OPTION_TIME | SET_OPTION_KEEPTTL | SET_OPTION_NX | SET_OPTION_XX;
    struct set_options parsed;
    uint64_t expires_ms;
    int64_t n;

    if (loom_parse_range(call, call->argv[1], 1, INT32_MAX, "invalid numkeys value or out of range",
                         &n) != 0)
        return;
    if (call->n_keys == 0) {
        loom_reply_syntax_error(call);
        return;
    }
    if (set_options_parse(call, 2 + 2 * call->n_keys, allowed, &parsed) != 0) return;
    if (set_options_expiry(call, &parsed, &expires_ms) != 0) return;
    if ((parsed.options & SET_OPTION_IF) && !are_all(call, parsed.options & SET_OPTION_XX))
        loom_reply_int(call, 0);
    else if (put_pairs(call, 3, expires_ms)) loom_reply_int(call, 1);
}
