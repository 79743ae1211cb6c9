/* This file parses the options of SET, MSETEX, GETEX and INCREX. */
#include "plugins/command/strings/set_options.h"

#include "plugins/command/common/argument.h"

static const struct option {
    const char *word;
    uint16_t bit;
    uint16_t excludes;
    bool takes_value;
} options[] = {
    {"ex", SET_OPTION_EX, SET_OPTION_EXPIRY & ~SET_OPTION_EX, true},
    {"px", SET_OPTION_PX, SET_OPTION_EXPIRY & ~SET_OPTION_PX, true},
    {"nx", SET_OPTION_NX, SET_OPTION_IF & ~SET_OPTION_NX, false},
    {"xx", SET_OPTION_XX, SET_OPTION_IF & ~SET_OPTION_XX, false},
    {"get", SET_OPTION_GET, 0, false},
    {"keepttl", SET_OPTION_KEEPTTL, SET_OPTION_EXPIRY & ~SET_OPTION_KEEPTTL, false},
    {"persist", SET_OPTION_PERSIST, SET_OPTION_EXPIRY & ~SET_OPTION_PERSIST, false},
    {"exat", SET_OPTION_EXAT, SET_OPTION_EXPIRY & ~SET_OPTION_EXAT, true},
    {"pxat", SET_OPTION_PXAT, SET_OPTION_EXPIRY & ~SET_OPTION_PXAT, true},
    {"ifeq", SET_OPTION_IFEQ, SET_OPTION_IF, true},
    {"ifne", SET_OPTION_IFNE, SET_OPTION_IF & ~SET_OPTION_IFNE, true},
    {"ifdeq", SET_OPTION_IFDEQ, SET_OPTION_IF & ~SET_OPTION_IFDEQ, true},
    {"ifdne", SET_OPTION_IFDNE, SET_OPTION_IF & ~SET_OPTION_IFDNE, true},
};

static const struct option *option_of(struct loom_slice word)
{
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        if (loom_slice_is(word, options[i].word)) return &options[i];
    return NULL;
}

uint32_t set_options_comparison(struct loom_slice word)
{
    const struct option *option = option_of(word);

    return option != NULL ? option->bit & SET_OPTION_COMPARE : 0;
}

int set_options_parse_one(struct loom_call *call, uint32_t *i, uint32_t allowed,
                          struct set_options *to)
{
    const struct option *option = option_of(call->argv[*i]);

    if (option == NULL || !(option->bit & allowed) || (option->excludes & to->options) ||
        (option->takes_value && *i + 1 == call->argc))
        return loom_reply_syntax_error(call);
    to->options |= option->bit;
    if (!option->takes_value) return 0;
    if (option->bit & SET_OPTION_COMPARE) to->expected_arg = ++*i;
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
