/* This library injects system faults into a node under test through LD_PRELOAD. Environment variables control it:
 *
 *   PRELOAD_SYNC_FAILS   While the file at this path exists, fdatasync() fails with EIO.
 *   PRELOAD_SYNC_SLOW    While the file at this path exists, fdatasync() takes 550 ms.
 *   PRELOAD_SYNC_HANGS   While the file at this path exists, fdatasync() and fsync() block.
 *   PRELOAD_WRITE_HANGS  While the file at this path exists, pwrite() blocks.
 *   PRELOAD_READ_HANGS   While the file at this path exists, pread() of a snapshot blocks, except on the main
 *                        thread, which reads only its header before it opens a port.
 *   PRELOAD_REPLAY_HANGS While the file at this path exists, pread() of a WAL segment blocks beyond its first MiB.
 *   PRELOAD_REPLAY_FAILS While the file at this path exists, pread() of a WAL segment fails beyond its first MiB.
 *   PRELOAD_OPEN_FAILS   While the file at this path exists, creating a file fails.
 *   PRELOAD_SNAPSHOT_HANGS  While the file at this path exists, creating a snapshot file blocks.
 *   PRELOAD_TRANSFER_FAILS  While the file at this path exists, pwrite() of a received snapshot fails beyond 1 MiB.
 *   PRELOAD_UNIX_MS      The wall clock starts at this time and advances normally.
 *   PRELOAD_CLOCK_LINK   The target of the symbolic link at this path is a clock offset in milliseconds.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static bool is_there(const char *variable)
{
    const char *path = getenv(variable);

    return path != NULL && access(path, F_OK) == 0;
}

int fdatasync(int fd)
{
    while (is_there("PRELOAD_SYNC_HANGS")) usleep(10000);
    if (is_there("PRELOAD_SYNC_SLOW")) usleep(550000);
    if (is_there("PRELOAD_SYNC_FAILS")) {
        errno = EIO;
        return -1;
    }
    return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(fd);
}

int fsync(int fd)
{
    while (is_there("PRELOAD_SYNC_HANGS")) usleep(10000);
    return ((int (*)(int))dlsym(RTLD_NEXT, "fsync"))(fd);
}

static bool name_contains(int fd, const char *part)
{
    char link[32], path[4096] = "";

    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && path[0] == '/' && strstr(strrchr(path, '/'), part) != NULL;
}

#define PWRITE(name)                                                                                                   \
    ssize_t name(int fd, const void *from, size_t bytes, off_t at)                                                     \
    {                                                                                                                  \
        while (is_there("PRELOAD_WRITE_HANGS")) usleep(10000);                                                         \
        if (at >= 1 << 20 && is_there("PRELOAD_TRANSFER_FAILS") && name_contains(fd, "transfer-")) {                   \
            errno = EIO;                                                                                               \
            return -1;                                                                                                 \
        }                                                                                                              \
        return ((ssize_t (*)(int, const void *, size_t, off_t))dlsym(RTLD_NEXT, #name))(fd, from, bytes, at);          \
    }
PWRITE(pwrite)
PWRITE(pwrite64)

static bool is_replay(const char *variable, int fd, off_t at)
{
    return at >= 1 << 20 && is_there(variable) && name_contains(fd, ".dat");
}

static bool read_hangs(int fd, off_t at)
{
    return (is_there("PRELOAD_READ_HANGS") && gettid() != getpid() && name_contains(fd, "snap")) ||
           is_replay("PRELOAD_REPLAY_HANGS", fd, at);
}

#define PREAD(name)                                                                                                    \
    ssize_t name(int fd, void *to, size_t bytes, off_t at)                                                             \
    {                                                                                                                  \
        while (read_hangs(fd, at)) usleep(10000);                                                                      \
        if (is_replay("PRELOAD_REPLAY_FAILS", fd, at)) {                                                               \
            errno = EIO;                                                                                               \
            return -1;                                                                                                 \
        }                                                                                                              \
        return ((ssize_t (*)(int, void *, size_t, off_t))dlsym(RTLD_NEXT, #name))(fd, to, bytes, at);                  \
    }
PREAD(pread)
PREAD(pread64)

static int open_or_not(const char *name, const char *path, int flags, mode_t mode)
{
    while ((flags & O_CREAT) != 0 && strstr(path, "/snapshot-") != NULL && is_there("PRELOAD_SNAPSHOT_HANGS"))
        usleep(10000);
    if ((flags & O_CREAT) != 0 && is_there("PRELOAD_OPEN_FAILS")) {
        errno = EMFILE;
        return -1;
    }
    return ((int (*)(const char *, int, ...))dlsym(RTLD_NEXT, name))(path, flags, mode);
}

#define OPEN(name)                                                                                                     \
    int name(const char *path, int flags, ...)                                                                         \
    {                                                                                                                  \
        va_list args;                                                                                                  \
        va_start(args, flags);                                                                                         \
        mode_t mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(args, mode_t) : 0;                                 \
        va_end(args);                                                                                                  \
        return open_or_not(#name, path, flags, mode);                                                                  \
    }
OPEN(open)
OPEN(open64)

static int (*real_gettime)(clockid_t which, struct timespec *ret);
static long long ahead_ms; /* of the machine's wall clock */

__attribute__((constructor)) static void begin(void)
{
    const char *at = getenv("PRELOAD_UNIX_MS");
    struct timespec now;

    real_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    if (at == NULL || real_gettime(CLOCK_REALTIME, &now) != 0) return;
    ahead_ms = atoll(at) - (now.tv_sec * 1000ll + now.tv_nsec / 1000000);
}

static long long set_by_ms(void)
{
    const char *path = getenv("PRELOAD_CLOCK_LINK");
    char digits[32] = "";

    return path != NULL && readlink(path, digits, sizeof digits - 1) > 0 ? atoll(digits) : 0;
}

int clock_gettime(clockid_t which, struct timespec *ret)
{
    int rc;

    if (real_gettime == NULL) begin(); /* somebody else's constructor was first */
    rc = real_gettime(which, ret);
    if (rc == 0 && which == CLOCK_REALTIME) {
        long long ms = ret->tv_sec * 1000ll + ret->tv_nsec / 1000000 + ahead_ms + set_by_ms();

        ret->tv_sec = ms / 1000;
        ret->tv_nsec = ms % 1000 * 1000000 + ret->tv_nsec % 1000000;
    }
    return rc;
}
