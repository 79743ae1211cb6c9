/* This file finds, lists and kills connections, and tells their addresses. Its functions may be
 * called from any thread (see conn.h). */
#include <arpa/inet.h>
#include <stdio.h>
#include <sys/socket.h>

#include "core/base/socket_peer.h"
#include "core/server/conn.h"

void conn_peer_address(const struct conn *conn, struct sockaddr_storage *ret)
{
    if (conn->relayed_peer != NULL) *ret = *conn->relayed_peer;
    else socket_peer_address(conn->fd, ret);
}

/* address() formats the address of one end of the socket. It queries the kernel each time, because
 * a stored address would cost memory for every idle client. For a Unix socket it writes nothing and
 * returns false. */
static bool address(const struct conn *conn, bool of_peer, char *at, size_t capacity)
{
    /* The port has the same offset in sockaddr_in, so this struct also serves for IPv4. */
    union {
        struct sockaddr_storage any;
        struct sockaddr_in6 ip;
    } from = {.ip.sin6_family = AF_INET};
    char text[INET6_ADDRSTRLEN] = "?";

    if (of_peer) conn_peer_address(conn, &from.any);
    else getsockname(conn->fd, (struct sockaddr *)&from, &(socklen_t){sizeof from});
    if (from.ip.sin6_family == AF_UNIX) return false;
    uv_ip_name((const struct sockaddr *)&from, text, sizeof text);
    snprintf(at, capacity, from.ip.sin6_family == AF_INET6 ? "[%s]:%u" : "%s:%u", text,
             ntohs(from.ip.sin6_port));
    return true;
}

void conn_peer(struct conn *conn, char *at, size_t capacity)
{
    struct ucred credentials = {0, (uid_t)-1, (gid_t)-1};

    if (address(conn, true, at, capacity)) return;
    getsockopt(conn->fd, SOL_SOCKET, SO_PEERCRED, &credentials, &(socklen_t){sizeof credentials});
    snprintf(at, capacity, "unix/uid=%u/pid=%d:0", (unsigned)credentials.uid, (int)credentials.pid);
}

void conn_local(struct conn *conn, char *at, size_t capacity)
{
    if (!address(conn, false, at, capacity)) snprintf(at, capacity, "unix:0");
}

void conn_each(struct server *server, void (*each)(void *arg, struct conn *conn), void *arg)
{
    struct conn *conn;

    for (uint32_t i = 0; i < server->n_loops; i++) {
        struct loop *loop = server->loops[i];

        pthread_mutex_lock(&loop->conns_lock);
        LIST_FOREACH (conn, &loop->conns, link)
            if (!conn->killed) each(arg, conn);
        pthread_mutex_unlock(&loop->conns_lock);
    }
}

static struct conn *conn_in(const struct loop *loop, uint64_t id)
{
    struct conn *conn = LIST_FIRST(&loop->conns);

    while (conn != NULL && conn->session.id != id) conn = LIST_NEXT(conn, link);
    return conn;
}

struct conn *conn_lock(struct server *server, uint64_t id)
{
    for (uint32_t i = 0; i < server->n_loops; i++) {
        pthread_mutex_lock(&server->loops[i]->conns_lock);
        struct conn *conn = conn_in(server->loops[i], id);

        if (conn != NULL) return conn;
        pthread_mutex_unlock(&server->loops[i]->conns_lock);
    }
    return NULL;
}

static void kill_here(struct loop *loop, void *id)
{
    struct conn *conn = conn_in(loop, (uintptr_t)id);

    if (conn != NULL) conn_close(conn, "killed by CLIENT KILL");
}

bool conn_kill(struct server *server, uint64_t id)
{
    struct conn *conn = conn_lock(server, id);

    if (conn == NULL) return false;
    struct loop *loop = conn->loop;

    /* Shut the socket down immediately, so that nothing that the client sends after the reply to
     * CLIENT KILL is served. The connection's own loop frees it. */
    shutdown(conn->fd, SHUT_RDWR);
    conn->killed = true;
    pthread_mutex_unlock(&loop->conns_lock);
    return loop_post(loop, kill_here, (void *)(uintptr_t)id) == 0;
}
