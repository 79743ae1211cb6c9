/* These functions format a score, or a number that a script passes to a command, with exactly the
 * same digits as Valkey, because clients compare the text. */
#ifndef PLUGINS_COMMAND_COMMON_SCORE_H
#define PLUGINS_COMMAND_COMMON_SCORE_H

#include "plugins/command/common/argument.h"

#define SCORE_TEXT_BYTES 32

/* score_to_text() returns text that parses back to the same number. score must not be NaN. */
struct loom_slice score_to_text(char at[SCORE_TEXT_BYTES], double score);
void score_reply(struct loom_call *call, double score);

#endif
