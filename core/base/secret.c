/* This file reads a password or key from a file (see secret.h). */
#include "core/base/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int secret_read(const char *path, char *ret, size_t bytes, struct error *error)
{
    /* Without O_NONBLOCK, opening a FIFO would block. */
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat st = {0};
    ssize_t n = fd >= 0 && fstat(fd, &st) == 0 ? read(fd, ret, bytes) : -1;
    const char *why = n < 0 ? strerror(errno) : NULL;

    if (fd >= 0) close(fd);
    if (fd < 0 && stat(path, &st) != 0)
        return error_set(
            error, LOOM_E_CONFIG,
            "cannot read secret file: %s. Expected a path. The value is not shown, because it may "
            "be the secret itself",
            why);
    if (why == NULL && !S_ISREG(st.st_mode)) why = "not a regular file";
    if (why == NULL && (size_t)n == bytes) why = "the file is too long";
    while (why == NULL && n > 0 && (ret[n - 1] == '\n' || ret[n - 1] == '\r')) n--;
    /* An empty file is rejected, because a secret that failed to be provisioned would otherwise
     * disable authentication. */
    if (why == NULL && n == 0) why = "the file is empty";
    for (ssize_t i = 0; why == NULL && i < n; i++)
        if ((unsigned char)ret[i] < ' ') why = "expected one line of text";
    if (why != NULL) {
        explicit_bzero(ret, bytes);
        return error_set(error, LOOM_E_CONFIG, "cannot read secret file %.300s: %s", path, why);
    }
    ret[n] = '\0';
    return 0;
}
