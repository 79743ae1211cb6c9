/* These functions parse the options of SET, MSETEX and GETEX. They return 0, or LOOM_E_INVALID
 * after sending Redis' error reply. */
#ifndef PLUGINS_COMMAND_STRINGS_GIVEN_H
#define PLUGINS_COMMAND_STRINGS_GIVEN_H

#include <loomcache/command.h>

enum {
    GIVEN_EX = 1 << 0,
    GIVEN_PX = 1 << 1,
    GIVEN_EXAT = 1 << 2,
    GIVEN_PXAT = 1 << 3,
    GIVEN_TIME = GIVEN_EX | GIVEN_PX | GIVEN_EXAT | GIVEN_PXAT,
    GIVEN_KEEPTTL = 1 << 4,
    GIVEN_PERSIST = 1 << 5,
    GIVEN_EXPIRY = GIVEN_TIME | GIVEN_KEEPTTL | GIVEN_PERSIST,
    GIVEN_NX = 1 << 6,
    GIVEN_XX = 1 << 7,
    GIVEN_IFEQ = 1 << 8,
    GIVEN_IF = GIVEN_NX | GIVEN_XX | GIVEN_IFEQ,
    GIVEN_GET = 1 << 9
};

struct given {
    uint32_t options;
    uint32_t time_arg;     /* Index of the time argument, if a SET_OPTION_TIME bit is set. */
    uint32_t expected_arg; /* Index of the comparison value, if SET_OPTION_IFEQ is set. */
};

/* set_options_parse() parses the options from argument i on. `allowed` is a mask of SET_OPTION_*
 * bits. As in Redis, if the same time option is repeated, the last value applies. */
int given_parse(struct loom_call *call, uint32_t i, uint32_t allowed, struct given *ret);
/* set_options_expiry() computes the expiry in the form that loom_write() takes: Unix milliseconds,
 * LOOM_KEEP_TTL, or 0 for none. */
int given_expiry(struct loom_call *call, const struct given *parsed, uint64_t *ret_ms);

#endif
