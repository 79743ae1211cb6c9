/* These functions parse the options of SET, MSETEX, GETEX and INCREX. They return 0, or
 * LOOM_E_INVALID after sending Redis' error reply. */
#ifndef PLUGINS_COMMAND_STRINGS_SET_OPTIONS_H
#define PLUGINS_COMMAND_STRINGS_SET_OPTIONS_H

#include <loomcache/command.h>

/* All these commands declare this table, and each of them accepts a part of it. */
extern const struct loom_command_option set_options[];

enum {
    SET_OPTION_EX = 1 << 0,
    SET_OPTION_PX = 1 << 1,
    SET_OPTION_NX = 1 << 2,
    SET_OPTION_XX = 1 << 3,
    SET_OPTION_GET = 1 << 4,
    SET_OPTION_KEEPTTL = 1 << 5,
    SET_OPTION_PERSIST = 1 << 6,
    SET_OPTION_EXAT = 1 << 7,
    SET_OPTION_PXAT = 1 << 8,
    SET_OPTION_IFEQ = 1 << 9,
    SET_OPTION_IFNE = 1 << 10,
    SET_OPTION_IFDEQ = 1 << 11,
    SET_OPTION_IFDNE = 1 << 12,
    SET_OPTION_TIME = SET_OPTION_EX | SET_OPTION_PX | SET_OPTION_EXAT | SET_OPTION_PXAT,
    SET_OPTION_EXPIRY = SET_OPTION_TIME | SET_OPTION_KEEPTTL | SET_OPTION_PERSIST,
    SET_OPTION_COMPARE = SET_OPTION_IFEQ | SET_OPTION_IFNE | SET_OPTION_IFDEQ | SET_OPTION_IFDNE,
    SET_OPTION_IF = SET_OPTION_NX | SET_OPTION_XX | SET_OPTION_COMPARE
};

struct set_options {
    uint32_t options;
    uint32_t time_arg;     /* Index of the time argument, if a SET_OPTION_TIME bit is set. */
    uint32_t expected_arg; /* Index of the comparison value, with a SET_OPTION_COMPARE bit. */
};

/* set_options_comparison() returns the SET_OPTION_COMPARE bit that `word` names, or 0. */
uint32_t set_options_comparison(struct loom_slice word);
/* set_options_parse() parses the options from argument i on. `allowed` is a mask of SET_OPTION_*
 * bits. As in Redis, if the same time option is repeated, the last value applies. */
int set_options_parse(struct loom_call *call, uint32_t i, uint32_t allowed,
                      struct set_options *ret);
/* set_options_parse_one() adds the option at argument *i to *to, and leaves *i at the option's last
 * argument. */
int set_options_parse_one(struct loom_call *call, uint32_t *i, uint32_t allowed,
                          struct set_options *to);
/* set_options_expiry() computes the expiry in the form that loom_value_set() takes: Unix
 * milliseconds, LOOM_KEEP_TTL, or 0 for none. */
int set_options_expiry(struct loom_call *call, const struct set_options *parsed, uint64_t *ret_ms);

#endif
