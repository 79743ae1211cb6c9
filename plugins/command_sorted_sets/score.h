/* score.h - a score as text, digit for digit as Valkey writes it: clients compare such texts. */
#ifndef PLUGINS_COMMAND_SORTED_SETS_SCORE_H
#define PLUGINS_COMMAND_SORTED_SETS_SCORE_H

#include "plugins/common/collection/argument.h"

#define SCORE_TEXT_BYTES 32

/* score_to_text - digits that read back as the same number, which is not NaN. */
struct loom_span score_to_text(char at[SCORE_TEXT_BYTES], double score);
void score_reply(struct loom_call *call, double score);

#endif
