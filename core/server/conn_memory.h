/* This component decides which client must wait or go, before the allocator has to refuse one
 * (mem_limit.h). The budget of all clients is three quarters of what the other accounts leave, and
 * at most server.client_memory_max. A client is charged for everything that the node keeps for it,
 * including the large values that its unsent replies refer to. CLIENT NO-EVICT exempts a client
 * until the process is short of memory.
 *
 * 1. Above a quarter of the budget, a client must read its replies before it runs more commands.
 * 2. A request or reply above CONN_ORDINARY_BYTES waits in a queue until it fits. A request waits
 *    in its socket, and its rest is reserved once it is admitted. A reply is discarded, and its
 *    command runs again. So does a write that was refused for lack of memory, because it has
 *    changed nothing. If no memory is in transit, the first client goes on. If it is refused then,
 *    a larger one is evicted, or else it fails. A queued command is first retried a few times.
 *    Smaller requests wait only for the WAL or a peer to catch up (conn_memory_holds_read()).
 * 3. The largest client is evicted, which means disconnected, if the budget is exceeded, or if it
 *    makes no progress while another has waited for CONN_STALL_MS. Requests and replies in
 *    transit may exceed the budget, so that any stored value can be transferred. A client is
 *    evicted for the memory of pending writes only after a shortage of half a second.
 *
 * Cost: a client that holds less than 1 KiB between two reads causes no atomic operation.
 * Thread: the connection's loop, unless stated otherwise. */
#ifndef CORE_SERVER_CONN_MEMORY_H
#define CORE_SERVER_CONN_MEMORY_H

#include "core/base/mem_limit.h"
#include "core/server/conn_requests.h"
#include "core/server/request_ops.h"

#define CONN_STALL_MS 8000
#define CONN_WAIT_MAX_MS 30000
#define CONN_ORDINARY_BYTES (64u << 10)
/* A reply grows to this size without being charged, unless memory is scarce. */
#define CONN_REPLY_STEP_BYTES (256u << 10)

/* conn_memory_budget() returns the present budget in bytes. It is never 0. [any-thread] */
uint64_t conn_memory_budget(const struct server *server);
/* conn_memory_update() measures the connection and enforces the budget. It may close this
 * connection, and the caller must hold no lock. */
void conn_memory_update(struct conn *conn);
/* conn_memory_release() returns the charge of a closed connection to the budget. */
void conn_memory_release(struct conn *conn);
/* conn_memory_add() changes the charge for memory that a module keeps for the client. The module
 * passes the old and the new size of one of its objects, which must end at 0. The caller must keep
 * the connection from being freed, and may hold any lock. [any-thread] */
void conn_memory_add(struct conn *conn, size_t old_bytes, size_t new_bytes);
/* conn_memory_enforce() sets evicted_kib in the largest clients if the budget is exceeded, and then
 * returns true. Their loops close them soon. The caller holds no conns_lock. [any-thread] */
bool conn_memory_enforce(struct server *server);
/* conn_memory_limit_growth() must follow input that has raised a client's charge. It enforces the
 * budget, and defers reads until the next event-loop iteration, which closes the victims. */
void conn_memory_limit_growth(struct loop *loop);
/* conn_memory_bytes() returns the charge of the connection. [any-thread] */
uint64_t conn_memory_bytes(const struct conn *conn);
/* conn_memory_is_scarce() returns true if the clients use enough memory for rule 1. */
bool conn_memory_is_scarce(const struct server *server);
/* conn_memory_is_backlogged() is true if, with `building` more bytes of replies, rule 1 applies. */
bool conn_memory_is_backlogged(const struct conn *conn, size_t building);
/* conn_memory_extend() is the extend() function of loop->reply (see reply.h). */
size_t conn_memory_extend(struct reply *reply, size_t waiting, size_t buffered);

/* conn_memory_admit() charges the client for a stored reply of this size, unless it must wait. */
bool conn_memory_admit(struct conn *conn, size_t bytes);
/* conn_memory_wait() is for a command that has lacked memory, at least `bytes`. It returns true if
 * the caller must hold the command, and false if waiting would not help or has taken too long.
 * With may_guess, it also waits if the cause is unseen, such as a shortage on another node. */
bool conn_memory_wait(struct conn *conn, const struct command *def, size_t bytes, bool may_guess);
/* conn_memory_holds_commands() returns true, and suspends the connection, while that wait lasts.
 * conn_memory_end_wait() gives up the position in the queue once the command has been answered. */
bool conn_memory_holds_commands(struct conn *conn);
void conn_memory_end_wait(struct conn *conn);
/* conn_memory_holds_blocking_command() returns true if a command such as BLPOP waits for memory. */
bool conn_memory_holds_blocking_command(const struct conn *conn);
/* conn_memory_holds_input() returns true, and suspends the connection, if the rest of its
 * incomplete request must wait. */
bool conn_memory_holds_input(struct conn *conn);
/* If conn_memory_holds_read() returns true before a read, the caller pauses reading instead. A
 * lowered reply_step_bytes is the loop's own copy of conn_memory_is_scarce(). */
static inline bool conn_memory_holds_read(struct conn *conn)
{
    /* The memory may have run out since the last read of an incomplete request. */
    if (conn->pending != NULL && !mem_is_available(MEM_LARGE_BYTES) && requests_suspend_input(conn))
        return true;
    return conn->loop->reply_step_bytes < CONN_REPLY_STEP_BYTES && conn->loop->queue != NULL &&
           conn->loop->server->request_ops->holds_read(conn);
}

/* conn_memory_evict() closes the connection, and logs and counts the eviction. */
void conn_memory_evict(struct conn *conn);
/* The loop calls these two periodically, for each connection and for the server. */
void conn_memory_sweep(struct conn *conn, uint64_t quiet_ms);
void conn_memory_tick(struct server *server, uint64_t now_ms);

#endif
