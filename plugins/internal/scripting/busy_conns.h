/* This header lets an I/O thread answer clients while a busy script blocks its event loop
 * (core/base/stall.h).
 *
 * New connections are opened, and input that the loop has already read is answered first.
 * Only connections that have no pending replies and watch no keys are served, by reading their
 * sockets directly instead of through libuv. Each complete command at the front of the socket is
 * passed to answer(), and is consumed if answer() has replied. A command that answer() declines
 * stays in the socket with all later input, and is served after the script has finished.
 *
 * Cost: one system call for each connection of the thread. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_BUSY_CONNS_H
#define PLUGINS_INTERNAL_SCRIPTING_BUSY_CONNS_H

#include "core/server/conn.h"

/* busy_conns_serve() serves all eligible connections of the loop. The call that answer() receives
 * has a command, arguments, a session and a reply, but no locked partitions. */
void busy_conns_serve(struct loop *loop, bool (*answer)(struct call *call));

#endif
