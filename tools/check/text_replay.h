/* This header declares the replay of a text trace (text_trace.h) on the store of a node. */
#ifndef TOOLS_CHECK_TEXT_REPLAY_H
#define TOOLS_CHECK_TEXT_REPLAY_H

#include <stdio.h>

#include "tools/check/curves.h"

/* text_replay() reads the trace, prints a summary of it, and fills in the curve of each policy in
 * the list. It sets curves->limits if they are empty or percentages. It fails if the trace is
 * invalid, or if a policy crashes, returns an invalid victim or hangs for stall_s. */
int text_replay(FILE *from, const char *name, const struct candidates *list, uint32_t stall_s,
                struct curves *curves, struct error *error);

#endif
