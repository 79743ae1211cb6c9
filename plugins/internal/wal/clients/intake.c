/* This file makes input wait in its socket while a loop's submitted requests exceed their part of
 * the clients' budget. Requests that are too small to wait for memory (conn_memory.h) would
 * otherwise pile up in front of the WAL or a peer. The clients take turns in the order in which
 * they began to wait. */
#include "plugins/internal/wal/clients/clients.h"

#include <sys/ioctl.h>

#include "core/server/conn_memory.h"
#include "plugins/internal/wal/state/delivery.h"

#define SMALL_INPUT_BYTES 4096 /* Smaller input, such as a health check, never waits. */

/* has_capacity() returns true if the queue can take more than it has already let in. While the disk
 * is full or stalled, writes are refused, and so there is nothing to wait for. */
static bool has_capacity(const struct loop *loop, uint64_t admitted_bytes)
{
    const struct server *server = loop->server;

    return (loop->queue->bytes_in_flight + admitted_bytes) * server->n_loops <
               conn_memory_budget(server) / 4 ||
           server->request_ops->wait_limit_ms(loop->queue) != 0;
}

bool intake_holds_read(struct conn *conn)
{
    struct conn_requests *t = conn->requests;
    int bytes;

    if (t != NULL && t->has_turn) {
        t->has_turn = false;
        return false;
    }
    if (conn->closing != CONN_OPEN || has_capacity(conn->loop, 0) ||
        ioctl(conn->fd, FIONREAD, &bytes) != 0 || bytes <= SMALL_INPUT_BYTES ||
        (t = requests_of(conn)) == NULL)
        return false;
    t->unread_since_ms = conn->loop->now_ms;
    suspend_begin(t, SUSPEND_INPUT);
    return true;
}

bool intake_gives_turn(struct conn_requests *t, uint64_t *admitted_bytes)
{
    const struct loop *loop = t->conn->loop;

    if (!has_capacity(loop, *admitted_bytes) &&
        loop->now_ms < t->unread_since_ms + CONN_WAIT_MAX_MS)
        return false;
    *admitted_bytes += REQUESTS_SCARCE_BYTES_MAX;
    t->unread_since_ms = 0;
    return t->has_turn = true;
}
