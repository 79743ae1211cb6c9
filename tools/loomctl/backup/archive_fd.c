/* This file reads and writes an archive through a file descriptor. */
#include <errno.h>
#include <unistd.h>

#include "tools/loomctl/backup/archive_private.h"
#include "tools/loomctl/cli/interrupt.h"

static int failed(const struct archive_fd *fd, const char *operation, struct error *error)
{
    int code = errno == ENOSPC || errno == EDQUOT ? LOOM_E_NOSPACE : LOOM_E_IO;

    return error_set(error, code, "%s: cannot %s: %s", fd->name, operation, strerror(errno));
}

int archive_fd_put(void *arg, const void *at, size_t bytes, struct error *error)
{
    const struct archive_fd *fd = arg;
    const char *from = at;

    while (bytes > 0) {
        if (interrupt_check(error) != 0) return LOOM_E_CANCELLED;
        ssize_t n = write(fd->fd, from, bytes);

        if (n < 0 && errno == EINTR) continue;
        if (n < 0) return failed(fd, "write", error);
        from += n;
        bytes -= (size_t)n;
    }
    return 0;
}

ssize_t archive_fd_get(void *arg, void *to, size_t bytes, struct error *error)
{
    const struct archive_fd *fd = arg;

    for (;;) {
        if (interrupt_check(error) != 0) return LOOM_E_CANCELLED;
        ssize_t n = read(fd->fd, to, bytes);

        if (n >= 0) return n;
        if (errno != EINTR) return failed(fd, "read", error);
    }
}
