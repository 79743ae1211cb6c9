/* blocking.h - the reply by which a command says "not yet" to the node that has its client.
 *
 * A blocking command is an ordinary one: logged, forwarded and applied as any other.  If it finds
 * nothing it changes nothing, and answers with a notice.  The client's node does not pass that on;
 * it waits for a change of the keys and sends the command again (server/conn_blocked.h).  So
 * replicas and snapshots know nothing of waiting, and a new leader has nothing to take over.
 *
 *   an array of bulk strings, marked as a push, which no command answers otherwise:
 *   >n | u64 timeout_ms, u64 line, u32 n_keys, u8 on_removal | the arguments to run ...
 *   with, as the last element, the command's reply for when the time is over
 *
 * In a cluster each attempt has its client's ticket with it in the log, by which every member keeps
 * that client's place in the lines (store/waiter.h).  LOOM.UNWAIT gives up the places of one that
 * has not been served.  Neither has an effect on data or replies.
 */
#ifndef CORE_COMMAND_BLOCKING_H
#define CORE_COMMAND_BLOCKING_H

#include <loomcache/command.h>

#include "core/command/command.h"

#define BLOCKING_MARK ">"
#define BLOCKING_AGAIN UINT64_C(1) /* in a call's ticket: it is not the first attempt */
#define BLOCKING_UNWAIT "loom.unwait"

/* blocking_begin - write all of the notice but its last element. */
void blocking_begin(struct call *call, const struct loom_wait *wait);
/* blocking_served - a call with a ticket has had another reply. */
void blocking_served(const struct call *call);

struct blocking_notice {
    struct loom_wait wait; /* with the arguments to run */
    struct slice timeout_reply;
    struct slice argv[];
};
/* blocking_parse - of the notice that is all of a reply from this offset on (in bytes as sent).
 * One allocation of MEM_CONN, with copies.  NULL: no memory, or it is malformed. */
struct blocking_notice *blocking_parse(const struct reply *reply, size_t offset);

#endif
