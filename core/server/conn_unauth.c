/* This file enforces the limits on unauthenticated connections (see conn_unauth.h). */
#include "core/server/conn_unauth.h"

#include <string.h>
#include <sys/socket.h>

#include "core/base/mem.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_protocol.h"
#include "core/server/conn_requests.h"

/* Input is counted by size too, because empty lines cause work without being commands. */
#define BYTES_PER_COMMAND 4096u

void unauth_add(struct conn *conn)
{
    struct loop_unauth *all = &conn->loop->unauth;

    conn->unauth = (struct conn_unauth){.listed = true};
    TAILQ_INSERT_TAIL(&all->list, conn, unauth.link);
    METRIC_ADD(all->n, 1);
}

void unauth_remove(struct conn *conn)
{
    struct loop_unauth *all = &conn->loop->unauth;
    struct conn_unauth *it = &conn->unauth;

    if (!it->listed) return;
    TAILQ_REMOVE(&all->list, conn, unauth.link);
    all->held_bytes -= it->held_bytes;
    STORE_RELAXED(all->n, all->n - 1);
    it->listed = false;
}

void unauth_count_command(struct conn *conn)
{
    if (conn->session.authenticated) unauth_remove(conn);
    else if (++conn->unauth.n_commands >= UNAUTH_COMMANDS_MAX)
        conn->session.close_after_reply = true;
}

void unauth_check_limits(struct conn *conn, size_t input_bytes)
{
    struct loop_unauth *all = &conn->loop->unauth;
    size_t share_bytes = UNAUTH_BYTES_MAX / LOAD_RELAXED(conn->loop->server->n_loops);

    conn->unauth.served = true;
    /* No password is required, so the ordinary client limits apply. */
    if (conn->session.authenticated) return;
    conn->unauth.n_commands += (uint16_t)(input_bytes / BYTES_PER_COMMAND);
    if (conn->closing == CONN_OPEN && conn->unauth.n_commands >= UNAUTH_COMMANDS_MAX) {
        conn_close(conn, "too much input before authentication");
        return;
    }
    all->held_bytes -= conn->unauth.held_bytes;
    conn->unauth.held_bytes =
        (uint32_t)(conn->pending_bytes + conn->output_bytes + requests_bytes(conn));
    all->held_bytes += conn->unauth.held_bytes;
    if (all->held_bytes <= share_bytes) return;
    /* Close connections until half of the quota is free, so that this scan is rare. */
    for (struct conn *next = TAILQ_FIRST(&all->list); all->held_bytes > share_bytes / 2;) {
        struct conn *old = next;

        next = TAILQ_NEXT(old, unauth.link);
        if (old->unauth.held_bytes > 0)
            conn_close(old, "unauthenticated connections exceeded their memory limit");
    }
}

void unauth_sweep(struct conn *conn)
{
    uint64_t timeout_ms = LOAD_RELAXED(conn->loop->server->limits.login_timeout_ms);

    if (!conn->session.authenticated && timeout_ms != 0 &&
        conn->loop->now_ms > conn->created_ms + timeout_ms)
        conn_close(conn, "not authenticated within server.login_timeout");
}

bool unauth_close_oldest(struct loop *loop, const char *message)
{
    struct conn *conn = TAILQ_FIRST(&loop->unauth.list);

    while (conn != NULL && !conn->unauth.served && conn_has_unread_input(conn))
        conn = TAILQ_NEXT(conn, unauth.link);
    if (conn == NULL) return false;
    message = conn_refusal(loop->server, conn->fd, message);
    if (conn->filter != NULL) filter_of(conn)->try_send(conn, slice_of_text(message));
    else if (conn->output == NULL)
        (void)send(conn->fd, message, strlen(message), MSG_NOSIGNAL | MSG_DONTWAIT);
    conn_close(conn, "server.max_clients was reached, and it had not run an authenticated command");
    return true;
}

void conn_open_trusted(struct loop *loop, int fd)
{
    loop_count_client(loop, 1);
    struct conn *conn = conn_open(loop, fd);

    if (conn == NULL) return;
    conn->session.authenticated = conn->login.is_trusted = true;
    unauth_remove(conn);
}
