/* This header implements SCRIPT KILL, FUNCTION KILL and a part of FUNCTION STATS on top of the list
 * of slow units (core/command/unit.h).
 *
 * In a cluster, a node that runs a slow script announces that to the other nodes, and announces its
 * end. Any node can therefore answer a kill command at once, and pass it on.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_SCRIPTING_BUSY_H
#define PLUGINS_INTERNAL_SCRIPTING_BUSY_H

#include "core/server/server.h"
#include "plugins/internal/common/peer_messages.h"

/* A BROADCAST_SCRIPT message is one of these:
 *
 *   u8 SCRIPT_MESSAGE_FLUSH                                   Empty the local script cache.
 *   u8 SCRIPT_MESSAGE_RUNNING | u64 node | u64 newest unit id | u8 kinds | u8 killable kinds
 *   u8 SCRIPT_MESSAGE_KILL | u64 newest unit id | u8 kinds */

/* busy_announce() sends the state of this node's slow scripts to the other nodes. */
void busy_announce(struct server *server);
/* busy_receive() handles the last two kinds of message. It returns 0 or LOOM_E_INVALID. */
int busy_receive(struct loom_slice message);

/* busy_is_running() returns true if a slow script is running on this node. */
bool busy_is_running(void);
void busy_kill(struct call *call); /* busy_kill() implements SCRIPT KILL and FUNCTION KILL. */
/* busy_describe() writes the field running_script of FUNCTION STATS. */
void busy_describe(struct reply *reply);

#endif
