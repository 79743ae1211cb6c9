/* This header runs scripts on a node without threads, for table-driven tests. */
#ifndef TESTS_UNIT_CORE_SERVER_SCRIPT_KIT_H
#define TESTS_UNIT_CORE_SERVER_SCRIPT_KIT_H

#include <criterion/criterion.h>

#include "plugins/internal/scripting/scripting.h"
#include "tests/unit/core/server/cmd_kit.h"

extern struct cmd_kit kit;

void script_kit_open(void);
void script_kit_close(void);
/* script_say - EVAL without keys; the reply, good until the next. */
const char *script_say(const char *script);
/* script_steps - each line is a script, whose reply must contain the step's. */
void script_steps(const struct cmd_step *steps, size_t n);
#define SCRIPT_STEPS(...)                                                                                              \
    do {                                                                                                               \
        static const struct cmd_step steps_[] = {__VA_ARGS__};                                                         \
        script_steps(steps_, sizeof steps_ / sizeof steps_[0]);                                                        \
    } while (0)

#endif
