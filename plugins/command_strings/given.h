/* given.h - the options that SET, MSETEX and GETEX are given.
 *
 * Functions return 0, or LOOM_E_INVALID after an error reply in Redis' words. */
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
    uint32_t time_arg;     /* with GIVEN_TIME */
    uint32_t expected_arg; /* with GIVEN_IFEQ */
};

/* given_parse - from argument i on.  A time given twice counts as given last, as in Redis. */
int given_parse(struct loom_call *call, uint32_t i, uint32_t allowed, struct given *ret);
/* given_expiry - as loom_write() takes it: unix ms, LOOM_KEEP_TTL or 0. */
int given_expiry(struct loom_call *call, const struct given *given, uint64_t *ret_ms);

#endif
