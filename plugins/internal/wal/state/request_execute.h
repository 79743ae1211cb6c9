/* These functions execute a request in the same way as an in-memory node executes a command.
 *
 * Thread: the group's worker (write/worker.h), without the group's lock. In cache mode, for a
 * script on a follower and for request_read_if(), it is any I/O thread. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_REQUEST_EXECUTE_H
#define PLUGINS_INTERNAL_WAL_STATE_REQUEST_EXECUTE_H

#include "core/command/read_condition.h"
#include "plugins/internal/wal/state/node.h"

/* request_execute() runs a request and leaves its reply in queue->reply. A write requires that its
 * effects are recorded. upload holds the request's large values, or is NULL if they are missing. */
void request_execute(struct submit_queue *queue, struct request *request, struct staged *upload,
                     uint64_t now_ms);

/* request_read_if() runs a read for which request_may_keep_read() is true, and stores its reply. It
 * returns false, with nothing done, in the cases of execute_read_if(). */
bool request_read_if(struct submit_queue *queue, struct request *request, uint64_t now_ms,
                     struct read_condition *condition);

/* An attempt of a script runs in the thread's script_scope, or in a new one if that is NULL. If it
 * is stopped in the wrong place, its reply is a marker. request_read_marker() returns false for any
 * other reply, and otherwise sets the need, the slot and the history in *ret. */
bool request_read_marker(struct request *request, struct script_scope *ret);

/* request_hazard() returns the newest unresolved batch of the log on which the reply of a read may
 * depend, or 0 if there is none. */
uint64_t request_hazard(const struct request *request, const struct store_log *log);

/* request_take_independent_reads() removes from a list, and returns, the reads that need no log
 * entry and overtake no request of their own client. It sets *ret_last to the last request that
 * remains, or to NULL. Cost: the length of the list. */
struct request *request_take_independent_reads(struct request **first, struct request **ret_last);

/* request_may_keep_read() returns true if the reply of a read command may be logged, so that every
 * member keeps it. Scripts and commands that scan all keys are excluded. For them it is cheaper to
 * delay the client's next write until the read has its reply. */
static inline bool request_may_keep_read(const struct command *command)
{
    return (command->flags & COMMAND_READ) && command->first_key > 0 &&
           !(command->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS | COMMAND_SUBCOMMANDS));
}

#endif
