/* Heartbeats continue while a leader executes a slow command, so they do not prove progress. The
 * cluster thread therefore watches each group's worker, and acts on the time that it has spent:
 *
 *   100 ms in one batch     The leader announces this to all nodes, and repeats that until the
 *                           batch is resolved. No request for that leader reaches its deadline or
 *                           is sent again meanwhile.
 *   100 ms in one command   The command is not executed again if its leader is lost, because it may
 *                           have been the cause. Its client gets the kept reply or -TRYAGAIN.
 *   script_busy_after       Other requests for the group get -BUSY.
 *   command_timeout + 1 s   The command has ignored its interruption (core/command/unit.h), or has
 *                           no undo. The node hands the group over, and reports that it is stuck,
 *                           so that no group comes back (membership/fitness.h).
 *   2 x command_timeout     The node exits if it is in a third party's command. That command is not
 *                           in the log, so a restart is clean.
 *
 * A read on its client's thread (local_reads.h) can keep that thread from becoming a worker. It is
 * therefore announced like a batch, and the last two steps apply to it.
 *
 * Thread: the cluster thread, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_SLOW_COMMAND_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_SLOW_COMMAND_H

#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/cluster/group/member.h"

/* slow_command_poll() watches one group, and slow_command_poll_reads() the local reads. Each
 * returns the time at which it must be called again. */
uint64_t slow_command_poll(struct cluster *c, struct group *group, uint64_t now_ms);
uint64_t slow_command_poll_reads(struct cluster *c, uint64_t now_ms);
/* slow_command_receive() handles a BROADCAST_SLOW message. It returns 0 or LOOM_E_INVALID. */
int slow_command_receive(void *cluster, struct loom_slice message);
/* slow_command_refusal() returns the -BUSY error if the group's running command has exceeded
 * server.script_busy_after, and otherwise NULL. Any thread may call it with the group's lock
 * held. */
const char *slow_command_refusal(const struct group *group);
/* slow_command_ms() implements slow_ms() of struct broadcast_ops. Any thread may call it. */
uint64_t slow_command_ms(const struct cluster *c);

#endif
