/* A Unix listener accepts clients on a Unix socket, and passes them to the I/O threads.
 * Thread: [control]. */
#ifndef PLUGINS_INTERNAL_COMMON_UNIX_LISTENER_H
#define PLUGINS_INTERNAL_COMMON_UNIX_LISTENER_H

#include <sys/stat.h>

#include "core/server/server.h"

struct unix_listener {
    /* The owner sets the first four members, and zeroes the others. */
    const char *path; /* It must stay valid until unix_listener_close(). */
    mode_t mode;
    uint32_t n_extra_clients; /* The connections that are allowed beyond server.max_clients. */
    uint32_t n_loops;         /* At most this many I/O threads take turns in serving the clients. */

    uint32_t n_accepted;
    struct server *server; /* It is not NULL while the socket is polled. */
    bool is_bound;
    struct stat file; /* The attributes of the socket when it was bound. */
    int fd;
    uv_poll_t poll;
};

/* unix_listener_open() creates the socket. `setting` names the origin of the path in an error.
 * Errors: LOOM_E_IO. Call unix_listener_close() in both cases. */
int unix_listener_open(struct unix_listener *listener, struct server *server, const char *setting,
                       struct error *error);
/* unix_listener_close() removes the socket, if there is one. The struct must stay valid until libuv
 * has closed its handle. */
void unix_listener_close(struct unix_listener *listener);

#endif
