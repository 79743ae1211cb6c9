/* This file parses the options of SET, MSETEX, GETEX and INCREX. */
#include "plugins/command/strings/set_options.h"

#include "plugins/command/common/argument.h"

/* Element i has the bit 1 << i of SET_OPTION_*. The most common options come first. */
const struct loom_command_option set_options[] = {
    {"ex", 1, LOOM_ARG_SETS_EXPIRY},
    {"px", 1, LOOM_ARG_SETS_EXPIRY},
    {"nx", 0, LOOM_ARG_TESTS_KEY},
    {"xx", 0, LOOM_ARG_TESTS_KEY},
    {"get", 0, LOOM_ARG_READS_VALUE | LOOM_ARG_NEEDS_READ_WRITE},
    {"keepttl", 0, 0},
    {"persist", 0, 0},
    {"exat", 1, LOOM_ARG_SETS_EXPIRY | LOOM_ARG_UNIXTIME_S},
    {"pxat", 1, LOOM_ARG_SETS_EXPIRY | LOOM_ARG_UNIXTIME_MS},
    {"ifeq", 1, LOOM_ARG_READS_VALUE},
    {"ifne", 1, LOOM_ARG_READS_VALUE},
    {"ifdeq", 1, LOOM_ARG_READS_VALUE},
    {"ifdne", 1, LOOM_ARG_READS_VALUE},
    {0},
};

/* position_of() returns the position of the zeroed element for an unknown word. */
static uint32_t position_of(struct loom_slice word)
{
    uint32_t i = 0;

    while (set_options[i].name != NULL && !loom_slice_is(word, set_options[i].name)) i++;
    return i;
}

uint32_t set_options_comparison(struct loom_slice word)
{
    return 1u << position_of(word) & SET_OPTION_COMPARE;
}

/* excluded_by() returns the options that must not precede one. Only IFEQ cannot be repeated. */
static uint32_t excluded_by(uint32_t bit)
{
    if (bit & SET_OPTION_EXPIRY) return SET_OPTION_EXPIRY & ~bit;
    return bit & SET_OPTION_IF ? (SET_OPTION_IF & ~bit) | (bit & SET_OPTION_IFEQ) : 0;
}

int set_options_parse_one(struct loom_call *call, uint32_t *i, uint32_t allowed,
                          struct set_options *to)
{
    const uint32_t position = position_of(call->argv[*i]), bit = 1u << position;
    const bool takes_value = set_options[position].n_values != 0;

    if (!(bit & allowed) || (excluded_by(bit) & to->options) ||
        (takes_value && *i + 1 == call->argc))
        return loom_reply_syntax_error(call);
    to->options |= bit;
    if (!takes_value) return 0;
    if (bit & SET_OPTION_COMPARE) to->expected_arg = ++*i;
    else to->time_arg = ++*i;
    return 0;
}

int set_options_parse(struct loom_call *call, uint32_t i, uint32_t allowed, struct set_options *ret)
{
    *ret = (struct set_options){0, 0, 0};
    for (; i < call->argc; i++)
        if (set_options_parse_one(call, &i, allowed, ret) != 0) return LOOM_E_INVALID;
    return 0;
}

int set_options_expiry(struct loom_call *call, const struct set_options *parsed, uint64_t *ret_ms)
{
    int64_t unit_ms = parsed->options & (SET_OPTION_EX | SET_OPTION_EXAT) ? 1000 : 1, at;
    bool is_relative = parsed->options & (SET_OPTION_EX | SET_OPTION_PX);

    *ret_ms = parsed->options & SET_OPTION_KEEPTTL ? LOOM_KEEP_TTL : 0;
    if (!(parsed->options & SET_OPTION_TIME)) return 0;
    if (loom_parse_int(call, call->argv[parsed->time_arg], &at) != 0) return LOOM_E_INVALID;
    if (at <= 0 || __builtin_mul_overflow(at, unit_ms, &at) ||
        (is_relative && __builtin_add_overflow(at, (int64_t)call->now_ms, &at)))
        return loom_reply_error(call, "ERR invalid expire time in '%s' command", call->name);
    *ret_ms = (uint64_t)at;
    return 0;
}
