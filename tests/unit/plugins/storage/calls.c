/* This file implements the test helpers that calls.h declares. */
#undef _FORTIFY_SOURCE
#include "calls.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define DIRTY_MAX 4096

struct calls calls;
static ino_t dirty[DIRTY_MAX];
static size_t n_dirty;

static void mark(int fd, bool is_dirty)
{
    struct stat status;

    if (fstat(fd, &status) != 0) return;
    for (size_t i = 0; i < n_dirty; i++)
        if (dirty[i] == status.st_ino) dirty[i] = dirty[--n_dirty];
    if (is_dirty && n_dirty < DIRTY_MAX) dirty[n_dirty++] = status.st_ino;
}

bool calls_is_synced(const char *path)
{
    struct stat status;

    if (stat(path, &status) != 0) return false;
    for (size_t i = 0; i < n_dirty; i++)
        if (dirty[i] == status.st_ino) return false;
    return true;
}

static bool fails(size_t *bytes)
{
    if (++calls.n < calls.fail_from || calls.n > calls.fail_to) return false;
    if (calls.fault != CALL_IS_SHORT) errno = calls.fault;
    else if (bytes != NULL) *bytes -= *bytes / 2;
    return calls.fault != CALL_IS_SHORT;
}

static bool has_no_space(int fd, off_t end)
{
    struct stat status;

    if (!calls.is_disk_full || fstat(fd, &status) != 0 || end <= status.st_size) return false;
    errno = ENOSPC;
    return true;
}

ssize_t pread(int fd, void *to, size_t bytes, off_t at)
{
    if (fails(&bytes)) return -1;
    calls.n_reads++;
    calls.read_bytes += bytes;
    calls.n_direct_reads += (syscall(SYS_fcntl, fd, F_GETFL) & O_DIRECT) != 0;
    return syscall(SYS_pread64, fd, to, bytes, at);
}

ssize_t pwrite(int fd, const void *from, size_t bytes, off_t at)
{
    if (fails(&bytes) || has_no_space(fd, at + (off_t)bytes)) return -1;
    calls.n_writes++;
    mark(fd, true);
    return syscall(SYS_pwrite64, fd, from, bytes, at);
}

ssize_t writev(int fd, const struct iovec *parts, int n)
{
    if (fails(NULL)) return -1;
    mark(fd, true);
    return syscall(SYS_writev, fd, parts, n);
}

int fallocate(int fd, int mode, off_t at, off_t bytes)
{
    return fails(NULL) || has_no_space(fd, at + bytes) ? -1 : (int)syscall(SYS_fallocate, fd, mode, at, bytes);
}

int ftruncate(int fd, off_t bytes) { return fails(NULL) ? -1 : (int)syscall(SYS_ftruncate, fd, bytes); }

int fsync(int fd)
{
    if (fails(NULL)) return -1;
    mark(fd, false);
    return 0;
}

int sync_file_range(int fd, off64_t at, off64_t bytes, unsigned flags)
{
    (void)fd, (void)at, (void)flags;
    if (fails(NULL)) return -1;
    calls.written_back_bytes += (uint64_t)bytes;
    return 0;
}

int fdatasync(int fd) { return fsync(fd); }

int openat(int dir_fd, const char *name, int flags, ...)
{
    if (fails(NULL)) return -1;
    if (flags & O_CREAT) mark(dir_fd, true);
    return (int)syscall(SYS_openat, dir_fd, name, flags, 0600);
}

int unlinkat(int dir_fd, const char *name, int flags)
{
    if (fails(NULL)) return -1;
    int fd = (int)syscall(SYS_openat, dir_fd, name, O_PATH);

    mark(fd, false); /* the next file may get its inode */
    if (fd >= 0) syscall(SYS_close, fd);
    if (syscall(SYS_unlinkat, dir_fd, name, flags) != 0) return -1;
    mark(dir_fd, true);
    return 0;
}

int fcntl(int fd, int what, ...)
{
    va_list args;

    va_start(args, what);
    long argument = va_arg(args, long);

    va_end(args);
    if (what != F_SETFL || !(argument & O_DIRECT) || !calls.has_no_direct)
        return (int)syscall(SYS_fcntl, fd, what, argument);
    errno = EINVAL;
    return -1;
}
