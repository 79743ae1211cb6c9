/* This file accepts client connections on a Unix socket (see unix_listener.h). */
#include "plugins/internal/common/unix_listener.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "core/server/listen.h"

/* The sleep when no file descriptor is available, or clients are delayed. The listener stays
 * readable, so the loop would otherwise spin. */
#define PAUSE_US 1000

static void on_unix_client(uv_poll_t *poll, int status, int events)
{
    struct unix_listener *own = poll->data;
    struct server *server = own->server;

    if (listeners_are_delayed(server)) {
        usleep(PAUSE_US);
        return;
    }
    /* cppcheck-suppress nullPointer ; the address is not wanted */
    int fd = accept4(own->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

    (void)status, (void)events;
    if (fd < 0 && (errno == EMFILE || errno == ENFILE)) usleep(PAUSE_US);
    if (fd < 0) return;
    METRIC_ADD(server->stats.connections_received, 1);
    if (LOAD_RELAXED(server->n_clients) <
        LOAD_RELAXED(server->limits.max_clients) + own->n_extra_clients)
        listen_pass_to(server->loops[own->n_accepted++ % MIN(own->n_loops, server->n_loops)], fd);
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

int unix_listener_open(struct unix_listener *own, struct server *server, const char *setting,
                       struct error *error)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};

    snprintf(at.sun_path, sizeof at.sun_path, "%s", own->path);
    remove_stale(&at);
    own->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    own->is_bound = own->fd >= 0 && bind(own->fd, (struct sockaddr *)&at, sizeof at) == 0 &&
                    lstat(own->path, &own->file) == 0;
    /* No client can connect before listen(), so the file mode between bind() and chmod() does not
     * matter. */
    bool listens = own->is_bound && chmod(own->path, own->mode) == 0 &&
                   listen(own->fd, (int)server->config->server.backlog) == 0;
    int rc = listens ? uv_poll_init(&server->uv, &own->poll, own->fd) : -errno;

    own->poll.data = own;
    if (rc == 0) own->server = server;
    if (rc == 0) rc = uv_poll_start(&own->poll, UV_READABLE, on_unix_client);
    if (rc == 0) return 0;
    if (!own->is_bound && own->fd >= 0) close(own->fd);
    return error_set(error, LOOM_E_IO, "cannot listen on %s = %s: %s", setting, own->path,
                     strerror(-rc));
}

void unix_listener_close(struct unix_listener *own)
{
    struct stat now;

    if (!own->is_bound) return;
    if (own->server != NULL) uv_close((uv_handle_t *)&own->poll, NULL);
    /* Another node may have taken over the path. */
    if (lstat(own->path, &now) == 0 && now.st_ino == own->file.st_ino &&
        now.st_dev == own->file.st_dev)
        unlink(own->path);
    close(own->fd);
    own->is_bound = false;
}
