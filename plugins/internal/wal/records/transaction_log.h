/* These functions pass a MULTI/EXEC transaction to the thread that executes the writes of its
 * group:
 *
 *   EXEC -> transaction_take() -> transaction_execute() -> commit -> transaction_conclude()
 *
 * If another node is the leader, transaction_encode() and transaction_decode() come in between.
 *
 * A local command touches no data, and needs the client's session or node. Examples are SELECT,
 * CONFIG and SUBSCRIBE. It cannot be undone, so it runs only after the commit.
 *
 * In a cluster, the leader answers WATCH with a version of its keys (versions.h), and the
 * transaction carries these versions. A standalone node checks its watches when EXEC arrives. To
 * detect the writes between then and the execution, the transaction carries a fingerprint of each
 * watched key: a 64-bit hash of its value and expiry time. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_TRANSACTION_LOG_H
#define PLUGINS_INTERNAL_WAL_RECORDS_TRANSACTION_LOG_H

#include "core/command/command.h"
#include "plugins/internal/wal/records/forward_record.h"

struct transaction;

/* transaction_take() detaches the transaction from the session after EXEC has been validated.
 * *ret_set receives every partition that the transaction touches. The function briefly locks the
 * partitions of the watched keys, which stay watched until transaction_destroy().
 * Returns: the transaction, or NULL if a watched key has changed or memory is exhausted. In that
 * case the reply has been written and the transaction has been freed. */
struct transaction *transaction_take(struct call *exec, struct partition_set *ret_set);
/* transaction_return() undoes transaction_take(), so that the session can run EXEC again. */
void transaction_return(struct session *session, struct transaction *t);
/* transaction_bytes() estimates by how many bytes the transaction can grow the store. */
uint64_t transaction_bytes(const struct transaction *t);
/* transaction_encode() appends an EXEC record for another node to b. It holds the watched keys, the
 * commands, and a placeholder for the reply of each local command. */
void transaction_encode(const struct transaction *t, struct record_buffer *b);
/* transaction_decode() reads the rest of a transaction after record_read() has returned head, of
 * kind RECORD_EXEC. Free *ret with transaction_destroy(). Errors: LOOM_E_CORRUPT, LOOM_E_NOMEM.
 * LOOM_E_UNSUPPORTED if the transaction has a command that this node lacks. The reader is then at
 * the end of the transaction. */
int transaction_decode(struct record_reader *r, const struct record *head, struct call *exec,
                       struct transaction **ret, struct error *error);
/* transaction_execute() locks the partitions, checks the watched keys, runs the queued commands and
 * writes one reply. */
void transaction_execute(struct call *exec, struct transaction *t);
bool transaction_has_local_commands(const struct transaction *t);
/* transaction_conclude() runs the local commands in the client's session. It moves the array of
 * replies from `executed` to exec->reply, with their replies in place of the placeholders. */
void transaction_conclude(const struct call *exec, struct transaction *t, struct reply *executed);
void transaction_destroy(struct transaction *t);

/* transaction_flags_of() returns the union of the flags of all commands in t. */
uint32_t transaction_flags_of(const struct transaction *t);

#endif
