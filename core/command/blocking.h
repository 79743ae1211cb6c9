/* A blocking command, such as BLPOP, replies with a "would-block marker" when it has no data to
 * return. This header defines that internal reply.
 *
 * A blocking command is queued, forwarded and executed like any other command. If it finds no data,
 * it changes nothing and replies with the marker. The client's node does not send the marker to the
 * client. It waits until one of the keys is written, and then submits the command again
 * (server/conn_blocked.h). Replicas and snapshots therefore contain no state about blocked clients,
 * and a new leader has none to take over.
 *
 * The marker is an array of bulk strings with the RESP3 push type, which no other command reply
 * has. Its last element is the reply that the client receives on timeout:
 *
 *   >n | u64 timeout_ms, u64 line, u32 n_keys, u8 on_removal | arguments for the retry... | reply
 *
 * In a cluster, each attempt logs the wait id of its client. Every member uses that id to
 * keep the client's position in the wait queues of the keys (store/waiter.h). LOOM.UNWAIT removes a
 * client that was not served from these queues. Neither the id nor LOOM.UNWAIT affects data or
 * replies. */
#ifndef CORE_COMMAND_BLOCKING_H
#define CORE_COMMAND_BLOCKING_H

#include <loomcache/command.h>

#include "core/command/command.h"

#define BLOCKING_MARK ">"
/* This bit in call.wait_id is set if the call is not the first attempt. */
#define BLOCKING_RETRY UINT64_C(1)
#define BLOCKING_UNWAIT "loom.unwait"

/* blocking_begin() writes the would-block marker to the call's reply, except for its last element.
 * The command must write its timeout reply next. */
void blocking_begin(struct call *call, const struct loom_wait *wait);
/* blocking_served() follows a call with BLOCKING_RETRY. It removes the client from the wait queues,
 * unless the reply is a marker. That may free a watch, so no savepoint may be open. */
void blocking_served(const struct call *call, size_t reply_start);

/* This struct holds a parsed would-block marker. */
struct blocking_marker {
    /* wait.argc is the length of argv below, which holds the arguments for the retry. */
    struct loom_wait wait;
    struct loom_slice timeout_reply;
    struct loom_slice argv[];
};
/* blocking_parse() parses the would-block marker that extends from `offset` to the end of the
 * reply. The offset counts bytes as they would be sent.
 * Ownership: the result is a single MEM_CONN allocation with copies of all data. The caller frees
 * it.
 * Returns: NULL if memory is exhausted or the marker is malformed. */
struct blocking_marker *blocking_parse(const struct reply *reply, size_t offset);

#endif
