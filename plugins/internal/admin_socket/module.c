/* The admin_socket module accepts client connections on the Unix socket server.admin_socket. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "core/server/listen.h"
#include "core/server/loop.h"
#include "core/server/module.h"

#define BACKLOG 64
/* This many connections are allowed beyond server.max_clients, so that a full node can still be
 * administered. */
#define EXTRA_CLIENTS 16u
/* The sleep when no file descriptor is available. The listener stays readable, so the loop would
 * otherwise spin. */
#define PAUSE_US 1000

extern const struct module admin_socket_module;

struct admin_socket {
    bool is_bound;
    int fd;
    uv_poll_t poll; /* poll.data points to the server while the socket is polled. */
};

static struct admin_socket *admin_socket_of(const struct server *server)
{
    return module_state(server, &admin_socket_module);
}

static void on_client(uv_poll_t *poll, int status, int events)
{
    struct server *server = poll->data;
    /* cppcheck-suppress nullPointer ; the address is not wanted */
    int fd = accept4(admin_socket_of(server)->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

    (void)status, (void)events;
    if (fd < 0 && (errno == EMFILE || errno == ENFILE)) usleep(PAUSE_US);
    if (fd < 0) return;
    METRIC_ADD(server->stats.connections_received, 1);
    if (METRIC_READ(server->n_clients) < METRIC_READ(server->limits.max_clients) + EXTRA_CLIENTS)
        listen_pass_to(server->loops[0], fd);
    else listen_refuse(server, fd, LISTEN_MAX_CLIENTS_ERROR);
}

/* remove_stale() deletes a socket that a killed node left at this path. It never deletes a regular
 * file, or the socket of a running node. */
static void remove_stale(const struct sockaddr_un *at)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    struct stat st;

    if (fd < 0) return;
    if (lstat(at->sun_path, &st) == 0 && S_ISSOCK(st.st_mode) &&
        connect(fd, (const struct sockaddr *)at, sizeof *at) != 0 && errno == ECONNREFUSED)
        unlink(at->sun_path);
    close(fd);
}

static int admin_socket_open(struct server *server, struct error *error)
{
    struct admin_socket *own = admin_socket_of(server);
    const char *path = server->config->server.admin_socket;
    mode_t mode = server->config->server.admin_socket_access == CONFIG_ACCESS_GROUP ? 0660 : 0600;
    struct sockaddr_un at = {.sun_family = AF_UNIX};

    if (*path == '\0') return 0;
    snprintf(at.sun_path, sizeof at.sun_path, "%s", path);
    remove_stale(&at);
    own->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    own->is_bound = own->fd >= 0 && bind(own->fd, (struct sockaddr *)&at, sizeof at) == 0;
    /* No client can connect before listen(), so the file mode between bind() and chmod() does not
     * matter. */
    bool listens = own->is_bound && chmod(path, mode) == 0 && listen(own->fd, BACKLOG) == 0;
    int rc = listens ? uv_poll_init(&server->uv, &own->poll, own->fd) : -errno;

    if (rc == 0) own->poll.data = server;
    if (rc == 0) rc = uv_poll_start(&own->poll, UV_READABLE, on_client);
    if (rc == 0) return 0;
    if (!own->is_bound && own->fd >= 0) close(own->fd);
    return error_set(error, LOOM_E_IO, "cannot listen on server.admin_socket = %s: %s", path,
                     strerror(-rc));
}

static void admin_socket_close(struct server *server)
{
    struct admin_socket *own = admin_socket_of(server);

    if (!own->is_bound) return;
    if (own->poll.data != NULL) uv_close((uv_handle_t *)&own->poll, NULL);
    unlink(server->config->server.admin_socket);
    close(own->fd);
    own->is_bound = false;
}

const struct module admin_socket_module = {
    .name = "admin_socket",
    .state_bytes = sizeof(struct admin_socket),
    .start = {[MODULE_OPEN] = admin_socket_open},
    .stop = {[MODULE_CANCEL] = admin_socket_close, [MODULE_DETACH] = admin_socket_close},
};
