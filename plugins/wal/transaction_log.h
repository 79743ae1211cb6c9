/* These functions pass a MULTI/EXEC transaction through the Raft log:
 *
 *   EXEC -> transaction_take() from the session -> transaction_encode() into a log entry
 *        -> (committed) -> transaction_apply() -> reply
 *
 * Every node that applies the entry must make the same decision about WATCH. In a cluster, WATCH is
 * a log entry too and assigns a version to each of its keys (store/versions.h). The entry of EXEC
 * carries these versions.
 *
 * A standalone node has applied every acknowledged write when EXEC arrives, and checks its watches
 * at that point. To detect writes that are still in flight, the entry carries a fingerprint of each
 * watched key: a 64-bit hash of its value and expiry time. A cluster with members of the previous
 * release uses fingerprints too. */
#ifndef PLUGINS_WAL_TRANSACTION_LOG_H
#define PLUGINS_WAL_TRANSACTION_LOG_H

#include "core/command/command.h"
#include "plugins/wal/record.h"

struct transaction;

/* transaction_partitions() sets *ret to the partitions that the session's transaction reads, writes
 * or watches. */
void transaction_partitions(const struct call *exec, struct partition_set *ret);
/* transaction_take() detaches the transaction from the session after EXEC has been validated.
 * *ret_set receives every partition that the transaction touches. The function briefly locks the
 * partitions of the watched keys.
 * Returns: the transaction, or NULL if a watched key has changed or memory is exhausted. In that
 * case the reply has been written and the transaction has been freed. */
struct transaction *transaction_take(struct call *exec, struct partition_set *ret_set);
/* transaction_bytes() estimates by how many bytes the transaction can grow the store. */
uint64_t transaction_bytes(const struct transaction *t);
/* transaction_swaps() returns true if the transaction contains a command that swaps databases. */
bool transaction_swaps(const struct transaction *t);
/* transaction_encode() appends an EXEC record with the watched keys and the write commands to b. */
void transaction_encode(const struct transaction *t, struct record_buffer *b);
/* transaction_decode() reads the rest of a transaction after record_read() has returned head, of
 * kind RECORD_EXEC. Free *ret with transaction_destroy().
 * Errors: LOOM_E_CORRUPT, LOOM_E_NOMEM. */
int transaction_decode(struct record_reader *r, const struct record *head, struct call *exec,
                       struct transaction **ret, struct error *error);
/* transaction_encode_whole() and transaction_decode_whole() also include the read-only commands,
 * and the replies of the commands that touch no data and have already run. This form is sent to
 * another node that runs the transaction and replies, or is logged so that every member can produce
 * the reply.
 * Errors: decoding returns LOOM_E_UNSUPPORTED if the transaction has a command that this node
 * lacks. The reader is then at the end of the transaction. */
void transaction_encode_whole(const struct transaction *t, struct record_buffer *b);
int transaction_decode_whole(struct record_reader *r, const struct record *head, struct call *exec,
                             struct transaction **ret, struct error *error);
/* transaction_is_doomed() returns true if the version of a watched key has already changed, so that
 * EXEC will abort. The caller holds the locks of the transaction's Raft group. */
bool transaction_is_doomed(const struct store *store, const struct transaction *t);
/* transaction_apply() locks the partitions, checks the watched keys, runs the queued commands and
 * writes one reply. exec->now_ms must be the timestamp of the log entry. */
void transaction_apply(struct call *exec, struct transaction *t);
void transaction_destroy(struct transaction *t);

/* transaction_flags_of() returns the union of the flags of all commands in t. */
uint32_t transaction_flags_of(const struct transaction *t);

#endif
