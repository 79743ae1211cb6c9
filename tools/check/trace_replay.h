/* This header declares the replay of a trace that `loomctl trace` has recorded. The replay uses the
 * advisor's simulation, with the limits of the traced node. */
#ifndef TOOLS_CHECK_TRACE_REPLAY_H
#define TOOLS_CHECK_TRACE_REPLAY_H

#include "plugins/internal/advisor/candidates.h"

/* trace_replay() adds the bundled policies to the list, and prints the miss ratio of each policy at
 * 1/4 to 4 times the limit. It fails if the trace is invalid or has no reads, or if a policy of the
 * original list fails. */
int trace_replay(const char *path, struct candidates *list, struct error *error);

#endif
