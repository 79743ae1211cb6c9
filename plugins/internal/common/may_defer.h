/* This header is for commands that reply later, with requests_defer().
 *
 * Thread: the I/O thread that runs the call. */
#ifndef PLUGINS_INTERNAL_COMMON_MAY_DEFER_H
#define PLUGINS_INTERNAL_COMMON_MAY_DEFER_H

#include "core/server/conn_requests.h"

/* requests_may_defer() returns false inside a transaction or a script, whose reply is whole. */
static inline bool requests_may_defer(const struct call *call)
{
    return !call->locked && !call->is_queued && call->reply == &conn_of(call->session)->loop->reply;
}

#endif
