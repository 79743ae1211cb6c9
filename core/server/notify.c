/* This file sends state notifications to systemd (see notify.h). */
#include "core/server/notify.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#define WAIT_S 1

/* manager_address() parses "/path", or "@name" for an abstract socket, which has an address that
 * starts with a zero byte. It returns the address length, or 0 if the text is invalid. */
static socklen_t manager_address(const char *text, struct sockaddr_un *ret)
{
    size_t n = strlen(text);

    if ((text[0] != '/' && text[0] != '@') || n >= sizeof ret->sun_path) return 0;
    *ret = (struct sockaddr_un){.sun_family = AF_UNIX};
    memcpy(ret->sun_path, text, n);
    if (text[0] == '@') ret->sun_path[0] = '\0';
    return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n);
}

int notify_send(const char *lines, struct error *error)
{
    const char *where = getenv("NOTIFY_SOCKET");
    const struct timeval wait = {.tv_sec = WAIT_S};
    struct sockaddr_un to;
    socklen_t n_to;
    ssize_t n = -1;
    int fd, code;

    if (where == NULL || *where == '\0') return 0;
    n_to = manager_address(where, &to);
    if (n_to == 0)
        return error_set(error, LOOM_E_IO,
                         "invalid NOTIFY_SOCKET %.100s: expected /path or @name of a socket",
                         where);
    fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &wait, sizeof wait);
        n = sendto(fd, lines, strlen(lines), MSG_NOSIGNAL, (struct sockaddr *)&to, n_to);
    }
    code = errno;
    if (fd >= 0) close(fd);
    if (n >= 0) return 0;
    return error_set(error, LOOM_E_IO,
                     "cannot notify the service manager at NOTIFY_SOCKET=%.100s: %s", where,
                     strerror(code));
}
