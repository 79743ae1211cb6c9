/* This file implements the client listeners (see listen.h).
 *
 * When the process runs out of file descriptors, a listening socket stays readable and the loop
 * would spin. One descriptor is therefore kept in reserve. It is released in order to accept the
 * client, send it an error and close it. */
#include "core/server/listen.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <string.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/base/pause_point.h"
#include "core/config/config_table.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_protocol.h"
#include "core/server/conn_unauth.h"
#include "core/server/loop.h"

#define ACCEPTS_PER_ITERATION 128
#define CLIENTS_ALWAYS_ACCEPTED 64 /* An operator must be able to reach a node without memory. */
/* Further clients stay in the backlog for this long, while the largest ones give memory back. */
#define SHORTAGE_WAIT_MS 2000
/* The maximum number of excess connections queued for one loop. Each uses a descriptor beyond
 * server.max_clients. */
#define EXCESS_MAX 8
#define EXCESS_ATTEMPTS 4
/* The sleep while that queue is full, memory is short or clients are delayed. Without it the loop
 * would spin, because the listener stays readable. */
#define EXCESS_WAIT_US 100

struct listener {
    uv_poll_t poll;
    struct listeners *all;
    int fd;
};

struct listeners {
    struct server *server;
    /* The listeners for server.port, the second port and the extra ports. */
    struct listener at[(2 + CONFIG_EXTRA_PORTS_MAX) * SERVER_LISTENERS_MAX];
    /* The number of open handles. The struct is freed when the last one has closed. */
    uint32_t n;
    int reserve_fd;
    uint64_t delayed_until_ns;
};

/* ---- accepting ------------------------------------------------------------------------------- */

void listen_refuse(struct server *server, int fd, const char *message)
{
    message = conn_refusal(server, fd, message);
    if (server->filter == NULL || !server->filter->is_required(server, fd))
        (void)send(fd, message, strlen(message), MSG_NOSIGNAL | MSG_DONTWAIT);
    close(fd);
    __atomic_fetch_add(&server->stats.connections_rejected, 1, __ATOMIC_RELAXED);
}

static struct loop *least_busy(struct server *server)
{
    struct loop *best = server->loops[0];

    for (uint32_t i = 1; i < server->n_loops; i++)
        if (LOAD_RELAXED(server->loops[i]->n_conns) < LOAD_RELAXED(best->n_conns))
            best = server->loops[i];
    return best;
}

static struct loop *most_unauthenticated(struct server *server)
{
    struct loop *best = server->loops[0];

    for (uint32_t i = 1; i < server->n_loops; i++)
        if (LOAD_RELAXED(server->loops[i]->unauth.n) > LOAD_RELAXED(best->unauth.n))
            best = server->loops[i];
    return best;
}

static uint32_t excess_count(const struct server *server)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < server->n_loops; i++)
        n += LOAD_RELAXED(server->loops[i]->unauth.n_excess);
    return n;
}

/* An excess connection is a socket that was accepted while server.max_clients was reached. */
struct excess_conn {
    int fd;
    uint32_t n_attempts;
};

/* excess_admit() counts an excess connection as a client, if a slot has become free or an
 * unauthenticated connection can be closed for it. It returns false otherwise. */
static bool excess_admit(struct loop *loop)
{
    struct server *server = loop->server;
    uint32_t n = LOAD_RELAXED(server->n_clients);

    while (n < LOAD_RELAXED(server->limits.max_clients))
        if (__atomic_compare_exchange_n(&server->n_clients, &n, n + 1, false, __ATOMIC_RELAXED,
                                        __ATOMIC_RELAXED))
            return true;
    /* Serve queued input first, so that a connection with a command to run is not closed as
     * unauthenticated. */
    conn_serve_reads(loop);
    if (!unauth_close_oldest(loop, LISTEN_MAX_CLIENTS_ERROR)) return false;
    __atomic_fetch_add(&server->stats.connections_rejected, 1, __ATOMIC_RELAXED);
    __atomic_fetch_add(&server->n_clients, 1, __ATOMIC_RELAXED);
    return true;
}

/* excess_handle() admits or refuses an excess connection on the loop's thread. It retries for a few
 * event-loop iterations before refusing, because slots may be held by connections that are about to
 * be read or closed. */
static void excess_handle(struct loop *loop, void *arg)
{
    struct excess_conn *excess = arg;
    const char *refusal = conn_refusal(loop->server, excess->fd, LISTEN_MAX_CLIENTS_ERROR);

    if (excess_admit(loop)) {
        __atomic_fetch_add(&loop->n_conns, 1, __ATOMIC_RELAXED);
        conn_open(loop, excess->fd);
    } else if (++excess->n_attempts < EXCESS_ATTEMPTS && !LOAD_RELAXED(loop->server->stopping) &&
               loop_post(loop, excess_handle, excess) == 0) {
        return;
    } else if (loop->server->filter != NULL &&
               loop->server->filter->refuse(loop, excess->fd, refusal)) {
        __atomic_fetch_add(&loop->server->stats.connections_rejected, 1, __ATOMIC_RELAXED);
    } else {
        listen_refuse(loop->server, excess->fd, LISTEN_MAX_CLIENTS_ERROR);
    }
    mem_free(MEM_CONN, excess);
    __atomic_fetch_sub(&loop->unauth.n_excess, 1, __ATOMIC_RELAXED);
}

static void excess_post(struct loop *loop, int fd)
{
    struct excess_conn *excess = mem_zalloc(MEM_CONN, sizeof *excess);

    if (excess != NULL) {
        excess->fd = fd;
        __atomic_fetch_add(&loop->unauth.n_excess, 1, __ATOMIC_RELAXED);
        if (loop_post(loop, excess_handle, excess) == 0) return;
        __atomic_fetch_sub(&loop->unauth.n_excess, 1, __ATOMIC_RELAXED);
    }
    mem_free(MEM_CONN, excess);
    listen_refuse(loop->server, fd, LISTEN_MAX_CLIENTS_ERROR);
}

static int accept_reserved(struct listeners *all, int listening)
{
    int fd;

    close(all->reserve_fd);
    fd = accept4(listening, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        LOG_WARN("server", "client refused: out of file descriptors. Raise the limit (ulimit -n) "
                           "or lower server.max_clients");
        listen_refuse(all->server, fd,
                      "-ERR max number of clients reached: out of file descriptors\r\n");
    }
    all->reserve_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    return fd;
}

void listeners_delay(struct server *server, uint32_t ms)
{
    if (server->listeners != NULL)
        server->listeners->delayed_until_ns = clock_monotonic_ns() + ms * 1000000ull;
}

bool listeners_are_delayed(const struct server *server)
{
    return LOAD_RELAXED(server->n_loading) > 0 && !LOAD_RELAXED(server->stopping) &&
           server->listeners != NULL && clock_monotonic_ns() < server->listeners->delayed_until_ns;
}

static void accept_some(struct listener *listener)
{
    struct listeners *all = listener->all;
    struct server *server = all->server;

    for (int i = 0; i < ACCEPTS_PER_ITERATION; i++) {
        struct loop *crowded = most_unauthenticated(server);
        bool lacks_memory =
            LOAD_RELAXED(server->n_clients) >= CLIENTS_ALWAYS_ACCEPTED && !mem_is_available(0);

        if (LOAD_RELAXED(crowded->unauth.n_excess) >= EXCESS_MAX || listeners_are_delayed(server) ||
            (lacks_memory && LOAD_RELAXED(server->shortage_ms) < SHORTAGE_WAIT_MS)) {
            usleep(EXCESS_WAIT_US);
            return;
        }
        int fd = accept4(listener->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

        if (fd < 0 && (errno == EMFILE || errno == ENFILE)) {
            if (accept_reserved(all, listener->fd) < 0) return;
            continue;
        }
        if (fd < 0 && (errno == ECONNABORTED || errno == EINTR)) continue;
        if (fd < 0) return;
        METRIC_ADD(server->stats.connections_received, 1);
        if (lacks_memory) {
            listen_refuse(server, fd, "-ERR max number of clients reached: out of memory\r\n");
            continue;
        }
        /* Queued excess connections count too, so that a new connection cannot take a freed slot
         * ahead of them. */
        if (LOAD_RELAXED(server->n_clients) + excess_count(server) >=
            LOAD_RELAXED(server->limits.max_clients))
            excess_post(crowded, fd);
        else listen_pass_to(least_busy(server), fd);
    }
}

void listeners_accept(struct listeners *all)
{
    for (uint32_t i = 0; all != NULL && i < all->n; i++) accept_some(&all->at[i]);
}

static void on_listener_ready(uv_poll_t *poll, int status, int events)
{
    (void)events;
    if (status == 0) accept_some(poll->data);
}

/* ---- opening --------------------------------------------------------------------------------- */

socklen_t listen_sockaddr(const struct config_address *address, uint32_t port,
                          struct sockaddr_storage *ret)
{
    if (address->family == AF_INET6) uv_ip6_addr(address->text, (int)port, (void *)ret);
    else uv_ip4_addr(address->text, (int)port, (void *)ret);
    return address->family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
}

static int bind_to(const struct config_address *address, uint32_t port, uint32_t backlog)
{
    struct sockaddr_storage at;
    socklen_t bytes = listen_sockaddr(address, port, &at);
    int fd = socket(address->family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), on = 1;
    int only_six = !address->dual, saved;

    if (fd < 0) return -1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (address->family == AF_INET6)
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &only_six, sizeof only_six);
    if (bind(fd, (struct sockaddr *)&at, bytes) == 0 &&
        (backlog == 0 || listen(fd, (int)backlog) == 0))
        return fd;
    saved = errno;
    close(fd);
    errno = saved;
    return -1;
}

/* is_unavailable() returns true if the errno value means that this machine lacks the address or its
 * address family. */
static bool is_unavailable(int code) { return code == EAFNOSUPPORT || code == EADDRNOTAVAIL; }

int listen_on(struct config_address *address, uint32_t port, uint32_t backlog)
{
    int fd = bind_to(address, port, backlog);

    if (fd >= 0 || !address->dual || !is_unavailable(errno)) return fd;
    *address = (struct config_address){.text = "0.0.0.0", .family = AF_INET};
    return bind_to(address, port, backlog);
}

static int open_one(struct listeners *all, struct config_address *address, uint32_t port,
                    const char *key, struct error *error)
{
    const struct config *config = all->server->config;
    bool optional = strcmp(config->server.bind, "localhost") == 0;
    int fd = listen_on(address, port, config->server.backlog);

    if (fd < 0 && is_unavailable(errno) && optional) return 0;
    if (fd < 0)
        return error_set(error, LOOM_E_IO, "cannot listen on %s port %u: %s. %s %s", address->text,
                         port, strerror(errno),
                         errno == EADDRINUSE ? "Stop the other program, or change"
                                             : "Check server.bind and",
                         key);
    struct listener *listener = &all->at[all->n];
    int rc = uv_poll_init(&all->server->uv, &listener->poll, fd);

    if (rc != 0) {
        close(fd);
        return error_set(error, LOOM_E_IO, "cannot add a listening socket to the event loop: %s",
                         uv_strerror(rc));
    }
    listener->poll.data = listener;
    listener->all = all;
    listener->fd = fd;
    all->n++;
    uv_poll_start(&listener->poll, UV_READABLE, on_listener_ready);
    return 0;
}

static int open_all(struct listeners *all, struct error *error)
{
    const struct config *config = all->server->config;
    struct config_address addresses[CONFIG_ADDRESSES_MAX];
    int n = config_addresses(config->server.bind, addresses, CONFIG_ADDRESSES_MAX, error);

    if (n < 0) return n;
    for (int i = 0; i < n && i < SERVER_LISTENERS_MAX; i++) {
        if (!addresses[i].loopback && !config->server.allow_open &&
            !server_password_required(all->server))
            return error_set(error, LOOM_E_CONFIG,
                             "refusing to accept remote clients without a password: server.bind = "
                             "%s includes %s. Set server.requirepass, or set server.allow_open = "
                             "true if the network is trusted",
                             config->server.bind, addresses[i].text);
        uint32_t port = config->server.port, second_port = config_second_port(config);
        int rc = port != 0 ? open_one(all, &addresses[i], port, "server.port", error) : 0;

        if (rc == 0 && second_port != 0)
            rc = open_one(all, &addresses[i], second_port, config->second_port->name, error);
        for (const struct config_key *const *extra = config->extra_ports; rc == 0 && *extra;
             extra++)
            rc = open_one(all, &addresses[i], (uint32_t)(*extra)->value.as.integer, (*extra)->name,
                          error);
        if (rc != 0) return rc;
    }
    return all->n > 0
               ? 0
               : error_set(
                     error, LOOM_E_IO,
                     "cannot listen: this machine has none of the addresses in server.bind = %s",
                     config->server.bind);
}

int listeners_open(struct server *server, struct listeners **ret, struct error *error)
{
    struct listeners *all = mem_zalloc(MEM_OTHER, sizeof *all);

    if (all == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for the listeners");
    all->server = server;
    all->reserve_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    *ret = all;
    if (!server->config->server.enabled || config_first_port(server->config) == 0) return 0;
    return open_all(all, error);
}

static void listeners_free(struct listeners *all)
{
    close(all->reserve_fd);
    mem_free(MEM_OTHER, all);
}

static void on_listener_closed(uv_handle_t *handle)
{
    struct listener *listener = handle->data;
    struct listeners *all = listener->all;

    /* Closing the socket would reset the connections in its backlog, so that must be empty. Once
     * the socket is bound to an interface that does not exist, the kernel refuses new ones. */
    setsockopt(listener->fd, SOL_SOCKET, SO_BINDTOIFINDEX, &(int){INT32_MAX}, sizeof(int));
    for (uint32_t n = 0; all->server->n_loops > 0 && n <= all->server->config->server.backlog;
         n += ACCEPTS_PER_ITERATION)
        accept_some(listener);
    PAUSE_POINT("pause-before-closing-listener");
    close(listener->fd);
    if (--all->n == 0) listeners_free(all);
}

void listeners_close(struct listeners *all)
{
    if (all == NULL) return;
    for (uint32_t i = 0; i < all->n; i++)
        uv_close((uv_handle_t *)&all->at[i].poll, on_listener_closed);
    if (all->n == 0) listeners_free(all);
}

static void open_accepted(struct loop *loop, void *fd) { conn_open(loop, (int)(intptr_t)fd); }

void listen_pass_to(struct loop *loop, int fd)
{
    loop_count_client(loop, 1);
    if (loop_post(loop, open_accepted, (void *)(intptr_t)fd) == 0) return;
    close(fd);
    loop_count_client(loop, -1);
}

bool listen_open_accepted(struct loop *loop) { return loop_run_posted_early(loop, open_accepted); }
