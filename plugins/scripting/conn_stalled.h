/* conn_stalled.h - answering clients from within a stall of their thread (base/stall.h).
 *
 * Only a connection that is owed nothing and watches no key is looked at, past libuv:
 * whole commands at the front of its socket are shown to answer(), and taken if it has replied.
 * What it declines stays in the socket, with all that follows, and is served after the stall.
 * Cost: a system call for each connection of the thread.
 */
#ifndef PLUGINS_SCRIPTING_CONN_STALLED_H
#define PLUGINS_SCRIPTING_CONN_STALLED_H

#include "core/server/conn.h"

/* stalled_serve - the call has a command, arguments, session and reply; nothing is locked. */
void stalled_serve(struct loop *loop, bool (*answer)(struct call *call));

#endif
