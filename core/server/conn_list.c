/* This file lists, describes and kills connections for CLIENT LIST and CLIENT KILL. Its functions
 * may be called from any thread (see conn.h). */
#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/socket.h>

#include "core/base/socket_peer.h"
#include "core/server/conn.h"
#include "core/server/conn_memory.h"
#include "core/server/login.h"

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

bool conn_is_local(const struct conn *conn)
{
    int family = 0;
    socklen_t bytes = sizeof family;

    if (conn->relayed_peer != NULL) return false;
    return getsockopt(conn->fd, SOL_SOCKET, SO_DOMAIN, &family, &bytes) == 0 && family == AF_UNIX;
}

const char *conn_flags(const struct conn *conn, char ret[CONN_FLAGS_BYTES])
{
    const struct session *s = &conn->session;
    char *at = ret;

    if (LOAD_RELAXED(s->monitors)) *at++ = 'O';
    if (session_is_subscribed(s)) *at++ = 'P';
    if (LOAD_RELAXED(s->transaction) != NULL) *at++ = 'x';
    if (conn->blocked != NULL) *at++ = 'b';
    if (LOAD_RELAXED(s->tracks)) *at++ = 't';
    if (LOAD_RELAXED(s->no_evict)) *at++ = 'e';
    if (LOAD_RELAXED(s->no_touch)) *at++ = 'T';
    if (at == ret) *at++ = 'N';
    *at = '\0';
    return ret;
}

static const char *text_of(const char *text) { return text ? text : ""; }

/* total_memory() returns the field tot-mem. The charge lacks small buffers, and is 0 with CLIENT
 * NO-EVICT. */
static size_t total_memory(const struct conn *conn)
{
    size_t buffers = LOAD_RELAXED(conn->pending_bytes) + LOAD_RELAXED(conn->output_bytes);
    size_t charged = conn_memory_bytes(conn);

    return sizeof *conn + (charged > buffers ? charged : buffers);
}

size_t conn_describe(struct conn *conn, char *at, size_t capacity)
{
    const struct session *s = &conn->session;
    char peer[64], local[64], flags[CONN_FLAGS_BYTES];
    uint64_t now_ms = LOAD_RELAXED(conn->loop->now_ms);
    uint64_t created_ms = conn->created_ms, active_ms = LOAD_RELAXED(conn->active_ms);
    uint16_t last = LOAD_RELAXED(s->last_command);
    const struct command *command = last < command_count() ? command_at(last) : NULL;

    conn_peer(conn, peer, sizeof peer);
    conn_local(conn, local, sizeof local);
    int n = snprintf(
        at, capacity,
        "id=%" PRIu64 " addr=%s laddr=%s fd=%d name=%s age=%" PRIu64 " idle=%" PRIu64
        " flags=%s capa=%s db=%u sub=%u psub=%u ssub=%u multi=%d qbuf=%zu qbuf-free=0"
        " argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=%zu tot-mem=%zu events=r"
        " cmd=%s user=%s redir=%" PRId64 " resp=%u lib-name=%s lib-ver=%s io-thread=%u",
        s->id, peer, local, conn->fd, text_of(s->name),
        now_ms > created_ms ? (now_ms - created_ms) / 1000 : 0,
        now_ms > active_ms ? (now_ms - active_ms) / 1000 : 0, conn_flags(conn, flags),
        LOAD_RELAXED(s->accepts_redirect) ? "r" : "", LOAD_RELAXED(s->db),
        LOAD_RELAXED(s->n_subscriptions[SESSION_CHANNELS]),
        LOAD_RELAXED(s->n_subscriptions[SESSION_PATTERNS]),
        LOAD_RELAXED(s->n_subscriptions[SESSION_SHARD_CHANNELS]),
        LOAD_RELAXED(s->transaction) ? 0 : -1, LOAD_RELAXED(conn->pending_bytes),
        LOAD_RELAXED(conn->output_bytes), total_memory(conn), command ? command->name : "NULL",
        login_name(conn), LOAD_RELAXED(s->tracks) ? (int64_t)LOAD_RELAXED(s->redirect) : -1,
        LOAD_RELAXED(s->proto), text_of(s->lib_name), text_of(s->lib_version), conn->loop->index);

    return n < 0 ? 0 : (size_t)n < capacity ? (size_t)n : capacity - 1;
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
