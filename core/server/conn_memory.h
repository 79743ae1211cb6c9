/* The allocator refuses memory that the process does not have (mem_limit.h). This component acts
 * earlier, and decides which client must wait or go. The budget of all clients is three quarters of
 * what the other accounts leave, and at most server.client_memory_max. A client is charged for
 * its incomplete command, its transaction, its held commands and pending requests, its unsent
 * replies with the large values that they refer to, and whatever modules keep for it. A client with
 * CLIENT NO-EVICT is charged only while the reserve is needed. The budget is defended in steps.
 *
 * 1. Backpressure starts at a quarter of the budget. The commands of a client with unsent replies
 *    are held until it has read them (requests_throttle()). The node goes on reading from such a
 *    client if necessary, because the client may write its whole pipeline before it reads.
 * 2. Above the budget, the largest client is evicted, which means disconnected. The exception is a
 *    client that transfers one large value, which may use limits.transfer_max. A client that makes
 *    no progress for CONN_STALL_MS is evicted if it relies on that exception, or if it is
 *    throttled while three quarters of the budget are in use.
 * 3. A command that is writing its reply holds locks, so it cannot evict others. Its reply fails if
 *    the total would exceed the budget by a quarter, and its own client is evicted.
 *
 * An evicted client frees its memory at the end of an event-loop iteration. While the total exceeds
 * the budget by an eighth, or the reserve is in use, a loop therefore stops reading for the rest of
 * its iteration.
 *
 * Cost: a client that holds less than 1 KiB between two reads causes no atomic operation.
 * Thread: the connection's loop, unless stated otherwise. */
#ifndef CORE_SERVER_CONN_MEMORY_H
#define CORE_SERVER_CONN_MEMORY_H

#include "core/server/conn.h"

#define CONN_STALL_MS 8000
/* A reply grows to this size without being charged, and then in steps of at least this size. */
#define CONN_REPLY_STEP_BYTES (256u << 10)

/* conn_memory_budget() returns the present budget in bytes. It is never 0. [any-thread] */
uint64_t conn_memory_budget(const struct server *server);
/* conn_memory_update() measures the connection and enforces the budget. It may close this
 * connection, and the caller must hold no lock. */
void conn_memory_update(struct conn *conn);
/* conn_memory_release() returns the charge of a closed connection to the budget. */
void conn_memory_release(struct conn *conn);
/* conn_memory_add() changes the charge for memory that a module keeps for the client. The module
 * passes the old and the new size of one of its objects, which must end at 0. The result is false
 * if the clients exceed the budget so far that the object must not grow further. The caller must
 * keep the connection from being freed, and may hold any lock. [any-thread] */
bool conn_memory_add(struct conn *conn, size_t old_bytes, size_t new_bytes);
/* conn_memory_bytes() returns the charge of the connection. [any-thread] */
uint64_t conn_memory_bytes(const struct conn *conn);
/* conn_memory_is_scarce() returns true if the clients use enough memory for backpressure. */
bool conn_memory_is_scarce(const struct server *server);
/* conn_memory_is_backlogged() returns true if the client must read before it runs more commands. */
bool conn_memory_is_backlogged(const struct conn *conn);
/* conn_memory_extend() is the extend() function of loop->reply (see reply.h). */
size_t conn_memory_extend(struct reply *reply, size_t waiting, size_t buffered);
/* conn_memory_evict() closes the connection, and logs and counts the eviction. */
void conn_memory_evict(struct conn *conn);
/* conn_memory_sweep() evicts a stalled client. conn_memory_tick() enforces the budget, for example
 * after it was lowered. The loop calls both periodically. */
void conn_memory_sweep(struct conn *conn, uint64_t quiet_ms);
void conn_memory_tick(struct server *server);

#endif
