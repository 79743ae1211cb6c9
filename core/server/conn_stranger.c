/* This file enforces the limits on unauthenticated connections (see conn_unauth.h). */
#include "core/server/conn_stranger.h"

#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "core/server/conn_filter.h"
#include "core/server/conn_requests.h"

/* Input is counted by size too, because empty lines cause work without being commands. */
#define BYTES_PER_COMMAND 4096u

void stranger_add(struct conn *conn)
{
    struct loop_strangers *all = &conn->loop->strangers;

    conn->stranger = (struct conn_stranger){.listed = true};
    TAILQ_INSERT_TAIL(&all->list, conn, stranger.link);
    METRIC_ADD(all->n, 1);
}

void stranger_remove(struct conn *conn)
{
    struct loop_strangers *all = &conn->loop->strangers;
    struct conn_stranger *it = &conn->stranger;

    if (!it->listed) return;
    TAILQ_REMOVE(&all->list, conn, stranger.link);
    all->held_bytes -= it->held_bytes;
    METRIC_SET(all->n, all->n - 1);
    it->listed = false;
}

void stranger_ran(struct conn *conn)
{
    if (conn->session.authenticated) stranger_remove(conn);
    else if (++conn->stranger.n_commands >= STRANGER_COMMANDS_MAX)
        conn->session.close_after_reply = true;
}

void stranger_weigh(struct conn *conn, size_t input_bytes)
{
    struct loop_strangers *all = &conn->loop->strangers;
    size_t share_bytes = STRANGER_BYTES_MAX / METRIC_READ(conn->loop->server->n_loops);

    conn->stranger.served = true;
    /* No password is required, so the ordinary client limits apply. */
    if (conn->session.authenticated) return;
    conn->stranger.n_commands += (uint16_t)(input_bytes / BYTES_PER_COMMAND);
    if (conn->closing == CONN_OPEN && conn->stranger.n_commands >= STRANGER_COMMANDS_MAX) {
        conn_close(conn, "too much input before authentication");
        return;
    }
    all->held_bytes -= conn->stranger.held_bytes;
    conn->stranger.held_bytes =
        (uint32_t)(conn->pending_bytes + conn->output_bytes + requests_bytes(conn));
    all->held_bytes += conn->stranger.held_bytes;
    if (all->held_bytes <= share_bytes) return;
    /* Close connections until half of the quota is free, so that this scan is rare. */
    for (struct conn *next = TAILQ_FIRST(&all->list); all->held_bytes > share_bytes / 2;) {
        struct conn *old = next;

        next = TAILQ_NEXT(old, stranger.link);
        if (old->stranger.held_bytes > 0)
            conn_close(old, "unauthenticated connections exceeded their memory limit");
    }
}

void stranger_sweep(struct conn *conn)
{
    uint64_t timeout_ms = METRIC_READ(conn->loop->server->limits.login_timeout_ms);

    if (!conn->session.authenticated && timeout_ms != 0 &&
        conn->loop->now_ms > conn->created_ms + timeout_ms)
        conn_close(conn, "not authenticated within server.login_timeout");
}

static bool has_unread_first_input(const struct conn *conn)
{
    int n = 0;

    return !conn->stranger.served && ioctl(conn->fd, FIONREAD, &n) == 0 && n > 0;
}

bool stranger_displace(struct loop *loop, const char *message)
{
    struct conn *conn = TAILQ_FIRST(&loop->strangers.list);

    while (conn != NULL && has_unread_first_input(conn)) conn = TAILQ_NEXT(conn, stranger.link);
    if (conn == NULL) return false;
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
    stranger_remove(conn);
}
