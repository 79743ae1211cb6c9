/* This file parses the options of SET, MSETEX and GETEX. */
#include "plugins/command_strings/given.h"

#include "plugins/common/collection/argument.h"

static const struct option {
    const char *word;
    uint16_t bit;
    uint16_t excludes;
    bool takes_value;
} options[] = {
    {"ex", GIVEN_EX, GIVEN_EXPIRY & ~GIVEN_EX, true},
    {"px", GIVEN_PX, GIVEN_EXPIRY & ~GIVEN_PX, true},
    {"nx", GIVEN_NX, GIVEN_IF & ~GIVEN_NX, false},
    {"xx", GIVEN_XX, GIVEN_IF & ~GIVEN_XX, false},
    {"get", GIVEN_GET, 0, false},
    {"keepttl", GIVEN_KEEPTTL, GIVEN_EXPIRY & ~GIVEN_KEEPTTL, false},
    {"persist", GIVEN_PERSIST, GIVEN_EXPIRY & ~GIVEN_PERSIST, false},
    {"exat", GIVEN_EXAT, GIVEN_EXPIRY & ~GIVEN_EXAT, true},
    {"pxat", GIVEN_PXAT, GIVEN_EXPIRY & ~GIVEN_PXAT, true},
    {"ifeq", GIVEN_IFEQ, GIVEN_IF, true},
};

static const struct option *option_of(struct loom_span word)
{
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        if (span_is(word, options[i].word)) return &options[i];
    return NULL;
}

int given_parse(struct loom_call *call, uint32_t i, uint32_t allowed, struct given *ret)
{
    *ret = (struct given){0, 0, 0};
    for (; i < call->argc; i++) {
        const struct option *option = option_of(call->argv[i]);

        if (option == NULL || !(option->bit & allowed) || (option->excludes & ret->options) ||
            (option->takes_value && i + 1 == call->argc))
            return argument_syntax_error(call);
        ret->options |= option->bit;
        if (!option->takes_value) continue;
        i++;
        if (option->bit == GIVEN_IFEQ) ret->expected_arg = i;
        else ret->time_arg = i;
    }
    return 0;
}

int given_expiry(struct loom_call *call, const struct given *parsed, uint64_t *ret_ms)
{
    int64_t unit_ms = parsed->options & (GIVEN_EX | GIVEN_EXAT) ? 1000 : 1, at;
    bool is_relative = parsed->options & (GIVEN_EX | GIVEN_PX);

    *ret_ms = parsed->options & GIVEN_KEEPTTL ? LOOM_KEEP_TTL : 0;
    if (!(parsed->options & GIVEN_TIME)) return 0;
    if (argument_int(call, parsed->time_arg, &at) != 0) return LOOM_E_INVALID;
    if (at <= 0 || __builtin_mul_overflow(at, unit_ms, &at) ||
        (is_relative && __builtin_add_overflow(at, (int64_t)call->now_ms, &at)))
        return loom_reply_error(call, "ERR invalid expire time in '%s' command", call->name);
    *ret_ms = (uint64_t)at;
    return 0;
}
