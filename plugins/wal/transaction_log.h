/* transaction_log.h - a transaction on its way through the log.
 *
 *   EXEC -> transaction_take() off the session -> transaction_encode() into a log entry
 *        -> (committed) -> transaction_apply() -> reply
 *
 * WATCH.  Whether an EXEC runs must come out the same wherever the log is applied.  In a cluster
 * WATCH is an entry too, which gives its keys a version (store/versions.h); EXEC's entry carries
 * it.  A node of its own has seen every answered change when EXEC comes, and compares its own
 * versions then; against changes still on their way the entry carries a print of each key, 64 bits
 * of value and expiry.  So does a cluster that has members of the release before.
 */
#ifndef PLUGINS_WAL_TRANSACTION_LOG_H
#define PLUGINS_WAL_TRANSACTION_LOG_H

#include "core/command/command.h"
#include "plugins/wal/record.h"

struct transaction;

/* transaction_partitions - of all data that the session's transaction reads, writes or watches. */
void transaction_partitions(const struct call *exec, struct partition_set *ret);
/* transaction_take - EXEC has been checked: take the transaction off the session.  ret_set: every
 * partition it touches.  NULL: a watched key has changed, or no memory; the reply has been written
 * and the session's transaction is gone.  Locks partitions for moments. */
struct transaction *transaction_take(struct call *exec, struct partition_set *ret_set);
/* transaction_bytes - about what it may make the store grow by. */
uint64_t transaction_bytes(const struct transaction *t);
/* transaction_swaps - does it exchange databases? */
bool transaction_swaps(const struct transaction *t);
void transaction_encode(const struct transaction *t, struct record_buffer *b);
/* transaction_decode - after a record of kind RECORD_EXEC was read.  LOOM_E_CORRUPT, LOOM_E_NOMEM.
 */
int transaction_decode(struct record_reader *r, const struct record *head, struct call *exec,
                       struct transaction **ret, struct error *error);
/* transaction_encode_whole, transaction_decode_whole - with the commands that only read, and what
 * those that touch no data have said already: for another node, which is to run it and to answer,
 * or for the log, so that every member can.
 * LOOM_E_UNSUPPORTED: it has been read to its end, and holds a command that this node lacks.
 */
void transaction_encode_whole(const struct transaction *t, struct record_buffer *b);
int transaction_decode_whole(struct record_reader *r, const struct record *head, struct call *exec,
                             struct transaction **ret, struct error *error);
/* transaction_is_doomed - a key that it watches has lost its version already, so it will not run.
 * Its group is locked. */
bool transaction_is_doomed(const struct store *store, const struct transaction *t);
/* transaction_apply - lock, compare the watched keys, run the queue; one reply.  exec->now_ms is
 * the stamp. */
void transaction_apply(struct call *exec, struct transaction *t);
void transaction_forget(struct transaction *t);

/* transaction_flags_of - returns the union of the flags of all its commands. */
uint32_t transaction_flags_of(const struct transaction *t);

#endif
