/* This file keeps a node's writes out of a directory that has replaced its own (disk_owned.h). */
#include "plugins/internal/disk/disk_owned.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

struct claim {
    char dir[PATH_MAX]; /* It is empty if there is no claim. */
    struct stat status;
};

static pthread_mutex_t claim_lock = PTHREAD_MUTEX_INITIALIZER;
static struct claim present_claim;
static struct disk_ops owned_ops;

int disk_owned_claim(const char *dir)
{
    struct claim claim = {0};

    if (dir != NULL && stat(dir, &claim.status) != 0) return -errno;
    if (dir != NULL) snprintf(claim.dir, sizeof claim.dir, "%s", dir);
    pthread_mutex_lock(&claim_lock);
    present_claim = claim;
    pthread_mutex_unlock(&claim_lock);
    return 0;
}

static bool is_foreign(const char *path)
{
    pthread_mutex_lock(&claim_lock);
    const struct claim claim = present_claim;

    pthread_mutex_unlock(&claim_lock);
    size_t n = strlen(claim.dir);
    struct stat now;

    if (n == 0 || strncmp(path, claim.dir, n) != 0 || (path[n] != '/' && path[n] != '\0'))
        return false;
    /* If the path leads nowhere, the call fails by itself, and with the kernel's own error. */
    return stat(claim.dir, &now) == 0 &&
           (now.st_ino != claim.status.st_ino || now.st_dev != claim.status.st_dev);
}

static int owned_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    bool writes = how != DISK_READ && how != DISK_DIRECTORY;

    return writes && is_foreign(path) ? -ENOENT : disk_real()->ops->open(disk, path, how);
}

static int owned_rename(struct disk *disk, const char *from, const char *to)
{
    return is_foreign(to) ? -ENOENT : disk_real()->ops->rename(disk, from, to);
}

static int owned_unlink(struct disk *disk, const char *path)
{
    return is_foreign(path) ? -ENOENT : disk_real()->ops->unlink(disk, path);
}

static int owned_make_dir(struct disk *disk, const char *dir)
{
    return is_foreign(dir) ? -ENOENT : disk_real()->ops->make_dir(disk, dir);
}

static void owned_init(void)
{
    owned_ops = *disk_real()->ops;
    owned_ops.open = owned_open;
    owned_ops.rename = owned_rename;
    owned_ops.unlink = owned_unlink;
    owned_ops.make_dir = owned_make_dir;
}

struct disk *disk_owned(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    static struct disk owned = {&owned_ops};

    pthread_once(&once, owned_init);
    return &owned;
}
