/* This file implements GET, SET and their variants, which read or replace the whole value of one
 * key.
 *
 * GET and SET without options are the hot path of a cache, so all option handling is kept out of
 * their code. SET looks at the old value with LOOM_LOOKUP_NOTOUCH, because the write already counts
 * as the command's one access. A command that returns the old value writes that reply first, while
 * the value still exists. If the write then fails, its error replaces the reply. */
#include "plugins/command/strings/set_options.h"
#include "plugins/command/strings/strings.h"

void string_get(struct loom_call *call) { loom_reply_value(call, 0, LOOM_LOOKUP_READ); }

/* reply_before_write() replies with the value, and returns true if the write may follow. */
static bool reply_before_write(struct loom_call *call, enum loom_lookup as)
{
    return loom_reply_value(call, 0, as) && !loom_reply_is_full(call);
}

/* ---- SET ------------------------------------------------------------------------------------- */

/* may_set() returns 1 if the condition, such as NX or IFEQ, allows the write, and 0 if it does
 * not. It returns a negative LOOM_E_* code after an error reply. */
static int may_set(struct loom_call *call, const struct set_options *parsed)
{
    /* SET NX GET does not write an existing key, so it counts as a read like GET. */
    enum loom_lookup as = parsed->options & SET_OPTION_GET ? LOOM_LOOKUP_READ : LOOM_LOOKUP_NOTOUCH;

    if (parsed->options & SET_OPTION_COMPARE)
        return string_compare(call, parsed->options, parsed->expected_arg);
    if (parsed->options & SET_OPTION_NX)
        return loom_key_stat(call, 0, as, NULL) == LOOM_KEYTYPE_NONE;
    if (parsed->options & SET_OPTION_XX)
        return loom_key_stat(call, 0, LOOM_LOOKUP_NOTOUCH, NULL) != LOOM_KEYTYPE_NONE;
    return 1;
}

/* set_with_options() is not inlined, so that a plain SET does not pay for its stack frame. */
__attribute__((noinline)) static void set_with_options(struct loom_call *call)
{
    uint32_t allowed = SET_OPTION_TIME | SET_OPTION_KEEPTTL | SET_OPTION_IF | SET_OPTION_GET;
    struct set_options parsed;
    uint64_t expires_ms;

    if (set_options_parse(call, 3, allowed, &parsed) != 0) return;
    if (set_options_expiry(call, &parsed, &expires_ms) != 0) return;
    int may = may_set(call, &parsed);

    if (may < 0) return;
    if (parsed.options & SET_OPTION_GET) {
        if (reply_before_write(call, LOOM_LOOKUP_NOTOUCH) && may)
            string_put(call, 0, 2, expires_ms);
    } else if (!may) {
        loom_reply_null(call);
    } else if (string_put(call, 0, 2, expires_ms) == 0) {
        loom_reply_ok(call);
    }
}

void string_set(struct loom_call *call)
{
    if (__builtin_expect(call->argc != 3, 0)) set_with_options(call);
    else if (string_put(call, 0, 2, 0) == 0) loom_reply_ok(call);
}

void string_setnx(struct loom_call *call)
{
    bool is_absent = loom_key_stat(call, 0, LOOM_LOOKUP_NOTOUCH, NULL) == LOOM_KEYTYPE_NONE;

    if (!is_absent || string_put(call, 0, 2, 0) == 0) loom_reply_int(call, is_absent);
}

static void set_expiring(struct loom_call *call, uint32_t unit)
{
    const struct set_options parsed = {.options = unit, .time_arg = 2};
    uint64_t expires_ms;

    if (set_options_expiry(call, &parsed, &expires_ms) == 0 &&
        string_put(call, 0, 3, expires_ms) == 0)
        loom_reply_ok(call);
}

void string_setex(struct loom_call *call) { set_expiring(call, SET_OPTION_EX); }
void string_psetex(struct loom_call *call) { set_expiring(call, SET_OPTION_PX); }

/* ---- GET with an effect ---------------------------------------------------------------------- */

void string_getset(struct loom_call *call)
{
    if (reply_before_write(call, LOOM_LOOKUP_NOTOUCH)) string_put(call, 0, 2, 0);
}

void string_getdel(struct loom_call *call)
{
    if (reply_before_write(call, LOOM_LOOKUP_READ)) loom_key_delete(call, 0);
}

void string_getex(struct loom_call *call)
{
    struct set_options parsed;
    struct loom_key_info found;
    uint64_t expires_ms = 0;

    if (set_options_parse(call, 2, SET_OPTION_TIME | SET_OPTION_PERSIST, &parsed) != 0) return;
    enum loom_keytype holds = loom_string_stat(call, 0, LOOM_LOOKUP_READ, &found);

    if (holds == LOOM_KEYTYPE_OTHER) return;
    if (holds == LOOM_KEYTYPE_STRING && set_options_expiry(call, &parsed, &expires_ms) != 0) return;
    if (!reply_before_write(call, LOOM_LOOKUP_NOTOUCH)) return;
    if (expires_ms != 0 && expires_ms <= call->now_ms) {
        loom_key_delete(call, 0);
    } else if (expires_ms != 0 ||
               ((parsed.options & SET_OPTION_PERSIST) && found.expires_ms != 0)) {
        if (loom_key_set_expiry(call, 0, expires_ms) != 0) return;
        loom_key_notify(call, 0, LOOM_EVENT_GENERIC, expires_ms != 0 ? "expire" : "persist");
    }
}
