/* This header declares the comparison of eviction policies on a trace, which is either a recording
 * of `loomctl trace` or a text with key,size lines. */
#ifndef TOOLS_CHECK_TRACE_REPLAY_H
#define TOOLS_CHECK_TRACE_REPLAY_H

#include "tools/check/curves.h"

struct trace_request {
    const char *path;     /* "-" is the standard input. */
    const char *svg_path; /* NULL if no picture is wanted. */
    /* If there are none, a recording is replayed at 1/4 to 4 times the limit of the traced node,
     * and a text at TRACE_DEFAULT_LIMITS. */
    struct limits limits;
    uint32_t stall_s; /* See struct check_limits. */
};

/* trace_replay() adds the bundled policies to the list, and prints the miss ratio of each policy at
 * each limit. It fails if the trace is invalid or has no reads, or if a policy fails. */
int trace_replay(const struct trace_request *request, struct candidates *list, struct error *error);

#endif
