/* This file implements the disk operations on the real file system, and the helpers that work with
 * any struct disk (see disk.h). */
#include "plugins/internal/common/disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define FILE_MODE 0600 /* The files hold clients' data, so other users may not read them. */
#define DIR_MODE 0700

static int real_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    /* Without O_NONBLOCK, a FIFO in place of a file would block open() forever. */
    static const int flags[] = {[DISK_READ] = O_RDONLY | O_NONBLOCK,
                                [DISK_WRITE] = O_RDWR,
                                [DISK_CREATE] = O_RDWR | O_CREAT | O_EXCL,
                                [DISK_SCRATCH] = O_RDWR | O_TMPFILE,
                                [DISK_DIRECTORY] = O_RDONLY | O_DIRECTORY};
    int fd;

    (void)disk;
    do fd = open(path, flags[how] | O_CLOEXEC, FILE_MODE);
    while (fd < 0 && errno == EINTR);
    return fd < 0 ? -errno : fd;
}

static void real_close(struct disk *disk, int fd)
{
    (void)disk;
    close(fd);
}

static ssize_t real_read(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes)
{
    ssize_t n = pread(fd, to, bytes, (off_t)at);

    (void)disk;
    return n < 0 ? -errno : n;
}

static ssize_t real_write(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes)
{
    ssize_t n = pwrite(fd, from, bytes, (off_t)at);

    (void)disk;
    return n < 0 ? -errno : n;
}

static int real_sync(struct disk *disk, int fd)
{
    (void)disk;
    return fdatasync(fd) != 0 ? -errno : 0;
}

static void real_start(struct disk *disk, int fd, uint64_t at, uint64_t bytes)
{
    (void)disk;
    /* Any error is reported by the later sync(). */
    sync_file_range(fd, (off_t)at, (off_t)bytes, SYNC_FILE_RANGE_WRITE);
}

static int real_sync_dir_fd(struct disk *disk, int fd)
{
    (void)disk;
    return fsync(fd) != 0 ? -errno : 0;
}

static int real_sync_dir(struct disk *disk, const char *dir)
{
    int fd = real_open(disk, dir, DISK_DIRECTORY), rc = fd < 0 ? fd : real_sync_dir_fd(disk, fd);

    if (fd >= 0) close(fd);
    return rc;
}

static int64_t real_size(struct disk *disk, int fd)
{
    struct stat st;

    (void)disk;
    return fstat(fd, &st) != 0 ? -errno : (int64_t)st.st_size;
}

static int64_t real_size_at(struct disk *disk, const char *path, int fd)
{
    struct stat named, opened;

    (void)disk;
    if (stat(path, &named) != 0 || (fd >= 0 && fstat(fd, &opened) != 0)) return -errno;
    if (fd >= 0 && (named.st_ino != opened.st_ino || named.st_dev != opened.st_dev)) return -ESTALE;
    return (int64_t)named.st_size;
}

static int real_resize(struct disk *disk, int fd, uint64_t bytes)
{
    int rc;

    (void)disk;
    do rc = ftruncate(fd, (off_t)bytes);
    while (rc != 0 && errno == EINTR);
    return rc != 0 ? -errno : 0;
}

static int real_rename(struct disk *disk, const char *from, const char *to)
{
    (void)disk;
    return rename(from, to) != 0 ? -errno : 0;
}

static int real_unlink(struct disk *disk, const char *path)
{
    (void)disk;
    return unlink(path) != 0 ? -errno : 0;
}

static int real_make_dir(struct disk *disk, const char *dir)
{
    (void)disk;
    return mkdir(dir, DIR_MODE) != 0 && errno != EEXIST ? -errno : 0;
}

static int real_list(struct disk *disk, const char *dir, int (*each)(void *arg, const char *name),
                     void *arg)
{
    DIR *stream = opendir(dir);
    struct dirent *entry;
    int rc = 0;

    (void)disk;
    if (stream == NULL) return -errno;
    /* cppcheck-suppress readdirCalled ; Only one thread uses this directory stream. */
    for (errno = 0; rc == 0 && (entry = readdir(stream)) != NULL; errno = 0)
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            rc = each(arg, entry->d_name);
    if (rc == 0 && errno != 0) rc = -errno;
    closedir(stream);
    return rc;
}

static int64_t real_free_bytes(struct disk *disk, const char *dir)
{
    struct statvfs st;
    uint64_t bytes;

    (void)disk;
    if (statvfs(dir, &st) != 0) return -errno;
    bytes = (uint64_t)st.f_bavail * st.f_frsize;
    return bytes > INT64_MAX ? INT64_MAX : (int64_t)bytes;
}

/* An inode number can be reused after a file is deleted, so the creation time is included. */
static uint64_t real_identity(struct disk *disk, int fd)
{
    struct statx st;
    uint64_t identity;

    (void)disk;
    if (statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &st) != 0) return 0;
    identity = st.stx_ino * UINT64_C(0x9e3779b97f4a7c15);
    if (st.stx_mask & STATX_BTIME)
        identity ^= ((uint64_t)st.stx_btime.tv_sec << 30) ^ st.stx_btime.tv_nsec;
    return identity ? identity : 1;
}

static const struct disk_ops real_ops = {
    .open = real_open,
    .close = real_close,
    .read = real_read,
    .write = real_write,
    .sync = real_sync,
    .start = real_start,
    .sync_dir = real_sync_dir,
    .sync_dir_fd = real_sync_dir_fd,
    .size = real_size,
    .resize = real_resize,
    .rename = real_rename,
    .unlink = real_unlink,
    .make_dir = real_make_dir,
    .list = real_list,
    .free_bytes = real_free_bytes,
    .identity = real_identity,
    .size_at = real_size_at,
};

struct disk *disk_real(void)
{
    static struct disk disk = {&real_ops};

    return &disk;
}

/* ---- any disk -------------------------------------------------------------------------------- */

int disk_write_all(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes)
{
    const char *next = from;

    while (bytes > 0) {
        ssize_t n = disk->ops->write(disk, fd, at, next, bytes);
        if (n == -EINTR) continue;
        if (n < 0) return (int)n;
        if (n == 0) return -EIO;
        next += n;
        at += (uint64_t)n;
        bytes -= (size_t)n;
    }
    return 0;
}

ssize_t disk_read_all(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes)
{
    size_t done = 0;

    while (done < bytes) {
        ssize_t n = disk->ops->read(disk, fd, at + done, (char *)to + done, bytes - done);
        if (n == -EINTR) continue;
        if (n < 0) return n;
        if (n == 0) break;
        done += (size_t)n;
    }
    return (ssize_t)done;
}

ssize_t disk_read_file(struct disk *disk, const char *dir, const char *name, char *to,
                       size_t capacity)
{
    char path[4096];

    snprintf(path, sizeof path, "%s/%s", dir, name);
    int fd = disk->ops->open(disk, path, DISK_READ);

    if (fd < 0) return fd;
    ssize_t bytes = to != NULL ? disk_read_all(disk, fd, 0, to, capacity) : -ENOMEM;

    disk->ops->close(disk, fd);
    return bytes;
}

static int write_new(struct disk *disk, const char *path, const void *at, size_t bytes)
{
    int fd, rc;

    disk->ops->unlink(disk, path); /* Remove any temporary file left by a crash. */
    fd = disk->ops->open(disk, path, DISK_CREATE);
    if (fd < 0) return fd;
    rc = disk_write_all(disk, fd, 0, at, bytes);
    if (rc == 0) rc = disk->ops->sync(disk, fd);
    disk->ops->close(disk, fd);
    return rc;
}

int disk_replace(struct disk *disk, const char *dir, const char *name, const void *at, size_t bytes,
                 bool *ret_either)
{
    char path[PATH_MAX], part[PATH_MAX];
    int rc;

    if (ret_either != NULL) *ret_either = false;
    if (snprintf(path, sizeof path, "%s/%s", dir, name) >= (int)sizeof path ||
        snprintf(part, sizeof part, "%s/%s.part", dir, name) >= (int)sizeof part)
        return -ENAMETOOLONG;
    rc = write_new(disk, part, at, bytes);
    if (rc == 0) rc = disk->ops->rename(disk, part, path);
    if (rc != 0) return rc;
    rc = disk->ops->sync_dir(disk, dir);
    if (rc != 0 && ret_either != NULL) *ret_either = true;
    return rc;
}

int disk_rewrite(const char *path, const void *at, size_t bytes, const char **ret_step)
{
    char real[PATH_MAX], temp_path[PATH_MAX + 8];
    struct stat old;

    if (realpath(path, real) == NULL) snprintf(real, sizeof real, "%s", path);
    snprintf(temp_path, sizeof temp_path, "%s.XXXXXX", real);
    int fd = mkostemp(temp_path, O_CLOEXEC);
    int rc = fd < 0 ? -errno : disk_write_all(disk_real(), fd, 0, at, bytes);

    *ret_step = "write a temporary file next to";
    if (fd < 0) return rc;
    if (rc == 0 && stat(real, &old) == 0 &&
        ((fchown(fd, old.st_uid, old.st_gid) != 0 && errno != EPERM) ||
         fchmod(fd, old.st_mode & 07777) != 0))
        rc = -errno;
    if (rc == 0 && fsync(fd) != 0) rc = -errno;
    close(fd);
    if (rc == 0) *ret_step = "replace";
    if (rc == 0 && rename(temp_path, real) != 0) rc = -errno;
    if (rc != 0) {
        unlink(temp_path);
        return rc;
    }
    /* The rename is durable only after the directory is synced. */
    *ret_step = "sync the directory of";
    return real_sync_dir(disk_real(), dirname(real));
}

int disk_unsupported_version(const char *name, uint64_t version, uint32_t supported,
                             struct error *error)
{
    return error_set(error, LOOM_E_UNSUPPORTED,
                     "unsupported version: %.280s has format version %" PRIu64
                     ", but this release reads version %u. Use the %s release that wrote it, "
                     "and see the guide \"Upgrading\". Nothing was changed",
                     name, version, supported, version < supported ? "older" : "newer");
}

uint64_t disk_identity(struct disk *disk, int fd)
{
    return disk->ops->identity == NULL ? 0 : disk->ops->identity(disk, fd);
}

/* ---- the lock -------------------------------------------------------------------------------- */

static int holder_of(int fd)
{
    char text[16] = "";
    ssize_t n = pread(fd, text, sizeof text - 1, 0);

    return n > 0 ? atoi(text) : 0;
}

int disk_lock(const char *dir, int *ret_pid)
{
    char path[PATH_MAX], text[16];
    int fd, rc, n;

    if (snprintf(path, sizeof path, "%s/lock", dir) >= (int)sizeof path) return -ENAMETOOLONG;
    fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, FILE_MODE);
    if (fd < 0) return -errno;
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        rc = -errno;
        if (rc == -EWOULDBLOCK && ret_pid != NULL) *ret_pid = holder_of(fd);
        close(fd);
        return rc;
    }
    n = snprintf(text, sizeof text, "%d\n", (int)getpid());
    if (ftruncate(fd, 0) != 0 || pwrite(fd, text, (size_t)n, 0) != n) {
        rc = errno != 0 ? -errno : -EIO;
        close(fd);
        return rc;
    }
    return fd;
}

void disk_unlock(int fd)
{
    if (fd >= 0) close(fd);
}
