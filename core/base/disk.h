/* disk.h - the few things that a node asks of a file system, through a table, so that a test can
 * stand in for it: fail, shorten or forget the k-th call, or cut the power.
 *
 * Every function returns 0 (or a count, or a descriptor) or a negative errno: what went wrong must
 * reach the operator as the kernel said it.  Paths are whole.  Thread: [any-thread]; one
 * descriptor is used by one thread at a time.
 */
#ifndef CORE_BASE_DISK_H
#define CORE_BASE_DISK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum disk_how {
    DISK_READ,   /* it must exist */
    DISK_WRITE,  /* it must exist: read and write */
    DISK_CREATE, /* it must not exist: read and write */
    DISK_FOLDER  /* a folder, for sync_names() */
};

struct disk;
struct disk_ops {
    int (*open)(struct disk *disk, const char *path, enum disk_how how);
    void (*close)(struct disk *disk, int fd);
    ssize_t (*read)(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes);
    ssize_t (*write)(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes);
    int (*sync)(struct disk *disk, int fd); /* fdatasync: data, and the size if it grew */
    /* Begin to write that much to the disk, without waiting.  May be NULL: sync() does it all. */
    void (*start)(struct disk *disk, int fd, uint64_t at, uint64_t bytes);
    int (*sync_dir)(struct disk *disk, const char *dir);
    /* The same, of a folder that is open: it needs no descriptor when there may be none left. */
    int (*sync_names)(struct disk *disk, int fd);
    int64_t (*size)(struct disk *disk, int fd);
    int (*resize)(struct disk *disk, int fd, uint64_t bytes);
    int (*rename)(struct disk *disk, const char *from, const char *to);
    int (*unlink)(struct disk *disk, const char *path);
    int (*make_dir)(struct disk *disk, const char *dir); /* 0 when it exists */
    /* Every name in the folder but . and .., in no order; each() returning non-zero ends it. */
    int (*list)(struct disk *disk, const char *dir, int (*each)(void *arg, const char *name),
                void *arg);
    int64_t (*free_bytes)(struct disk *disk, const char *dir); /* for an unprivileged process */
    /* What tells a file from every copy of it (inode and time of birth); 0: unknown.  May be
     * NULL: always 0. */
    uint64_t (*identity)(struct disk *disk, int fd);
};
struct disk {
    const struct disk_ops *ops;
};

/* disk_real - the machine's own.  One static instance. */
struct disk *disk_real(void);

/* disk_write_all, disk_read_all - the whole range, continuing after short counts and EINTR; a
 * count of 0 before the end is -EIO (write) or fewer bytes (read: returns how many). */
int disk_write_all(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes);
ssize_t disk_read_all(struct disk *disk, int fd, uint64_t at, void *to, size_t bytes);
/* disk_read_file - a small one, up to room: its bytes, or -errno (-ENOMEM if to is NULL). */
ssize_t disk_read_file(struct disk *disk, const char *dir, const char *name, char *to, size_t room);
/* disk_zero - write zeros over [from, to).  disk_fill - and sync. */
int disk_zero(struct disk *disk, int fd, uint64_t from, uint64_t to);
int disk_fill(struct disk *disk, int fd, uint64_t from, uint64_t to);

/* disk_replace - from now on dir/name has these bytes, durably: written beside it, synced, renamed,
 * and the folder synced.  *ret_either (may be NULL): it has failed so late that a restart may find
 * the new ones as well as the old. */
int disk_replace(struct disk *disk, const char *dir, const char *name, const void *at, size_t bytes,
                 bool *ret_either);

/* disk_rewrite - the same for an operator's file, always on the real disk: it keeps its owner and
 * mode, and a link stays one.  *ret_step, after a failure: what cannot be done ("write beside"). */
int disk_rewrite(const char *path, const void *at, size_t bytes, const char **ret_step);

/* disk_identity - the function above, or 0 when the table has none. */
uint64_t disk_identity(struct disk *disk, int fd);

/* disk_lock - keep a second process out of a folder: locks dir/lock, and writes our pid into it for
 * the sentence the other one prints.  Always the real disk.  Returns a descriptor to keep open, or
 * a negative errno; *ret_pid (may be NULL) is the holder's when it is -EWOULDBLOCK. */
int disk_lock(const char *dir, int *ret_pid);
void disk_unlock(int fd);

#endif
