/* This header declares the file system operations that a node uses. They are called through a
 * function table, so that a test can fail, shorten or drop any call, or simulate a power failure.
 *
 * Every function returns 0, a count or a file descriptor on success, and a negative errno on
 * failure, so that the operator sees the kernel's own error. Paths are full paths, not relative to
 * a directory descriptor.
 *
 * Thread: any, but only one thread at a time may use a descriptor. */
#ifndef PLUGINS_INTERNAL_COMMON_DISK_H
#define PLUGINS_INTERNAL_COMMON_DISK_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "core/base/error.h"

enum disk_open_mode {
    DISK_READ,     /* Open an existing file for reading. */
    DISK_WRITE,    /* Open an existing file for reading and writing. */
    DISK_CREATE,   /* Create a file for reading and writing. It must not exist. */
    DISK_SCRATCH,  /* Create a file without a name in this directory (O_TMPFILE). */
    DISK_DIRECTORY /* Open a directory, for sync_dir_fd(). */
};

struct disk;
struct disk_ops {
    int (*open)(struct disk *disk, const char *path, enum disk_open_mode how);
    void (*close)(struct disk *disk, int fd);
    ssize_t (*read)(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes);
    ssize_t (*write)(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes);
    /* sync() is fdatasync(), which flushes the data and a changed file size. */
    int (*sync)(struct disk *disk, int fd);
    /* start() begins writeback of a range without waiting. It may be NULL, in which case sync()
     * does all the work. */
    void (*start)(struct disk *disk, int fd, uint64_t at, uint64_t bytes);
    int (*sync_dir)(struct disk *disk, const char *dir);
    /* sync_dir_fd() is like sync_dir(), for a directory that is already open. It works even when
     * the process has run out of descriptors. */
    int (*sync_dir_fd)(struct disk *disk, int fd);
    int64_t (*size)(struct disk *disk, int fd);
    int (*resize)(struct disk *disk, int fd, uint64_t bytes);
    int (*rename)(struct disk *disk, const char *from, const char *to);
    int (*unlink)(struct disk *disk, const char *path);
    /* make_dir() also returns 0 if the directory exists. */
    int (*make_dir)(struct disk *disk, const char *dir);
    /* list() calls each() for every name in the directory except "." and "..", in no particular
     * order. It stops when each() returns non-zero. */
    int (*list)(struct disk *disk, const char *dir, int (*each)(void *arg, const char *name),
                void *arg);
    /* free_bytes() returns the space available to an unprivileged process. */
    int64_t (*free_bytes)(struct disk *disk, const char *dir);
    /* identity() returns a number that distinguishes a file from any copy of it, derived from its
     * inode and creation time. The result is 0 if unknown. The member may be NULL, which is the
     * same as always returning 0. */
    uint64_t (*identity)(struct disk *disk, int fd);
    /* size_at() returns the size of the file at `path`, without opening it. Unless fd is negative,
     * it returns -ESTALE if the path does not name that open file. The member may be NULL, and then
     * no loss of a file is noticed. */
    int64_t (*size_at)(struct disk *disk, const char *path, int fd);
};
struct disk {
    const struct disk_ops *ops;
};

/* disk_real() returns the static instance that uses the real file system. */
struct disk *disk_real(void);

/* disk_write_all() and disk_read_all() transfer the whole range at file offset `at`, retrying after
 * short transfers and EINTR. A write that makes no progress returns -EIO. disk_read_all() returns
 * the number of bytes read, which is smaller at the end of the file. */
int disk_write_all(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes);
ssize_t disk_read_all(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes);
/* disk_read_file() reads at most `capacity` bytes of the small file dir/name. It returns the number
 * of bytes or a negative errno, which is -ENOMEM if `to` is NULL. */
ssize_t disk_read_file(struct disk *disk, const char *dir, const char *name, char *to,
                       size_t capacity);
/* disk_zero() writes zeros to the range [from, to). disk_fill() does the same and then syncs the
 * file. */
int disk_zero(struct disk *disk, int fd, uint64_t from, uint64_t to);
int disk_fill(struct disk *disk, int fd, uint64_t from, uint64_t to);

/* disk_replace() atomically and durably replaces the content of dir/name. It writes and syncs a
 * temporary file, renames it, and syncs the directory. If ret_either is not NULL, *ret_either is
 * set to true if the failure came after the rename, so that a restart may find either the old or
 * the new content. */
int disk_replace(struct disk *disk, const char *dir, const char *name, const void *at, size_t bytes,
                 bool *ret_either);

/* disk_rewrite() is like disk_replace(), for a file that the operator owns. It always uses the real
 * file system. It preserves the file's owner and mode, and a symbolic link to it stays a link.
 * After a failure, *ret_step describes the failed step, for a message of the form "cannot STEP
 * PATH". */
int disk_rewrite(const char *path, const void *at, size_t bytes, const char **ret_step);

/* disk_unsupported_version() sets the error for an intact file that another release has written,
 * and returns LOOM_E_UNSUPPORTED. */
int disk_unsupported_version(const char *name, uint64_t version, uint32_t supported,
                             struct error *error);

/* disk_identity() calls the identity() operation, or returns 0 if the disk has none. */
uint64_t disk_identity(struct disk *disk, int fd);

/* disk_lock() locks the file dir/lock, so that no second process uses the directory. It writes our
 * pid to the file for the other process's error message. It always uses the real file system.
 * Returns: a descriptor that must stay open, or a negative errno. On -EWOULDBLOCK, *ret_pid is the
 * pid of the lock holder, unless ret_pid is NULL. */
int disk_lock(const char *dir, int *ret_pid);
void disk_unlock(int fd);

#endif
