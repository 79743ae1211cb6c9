/* This file keeps a node's writes out of a directory that has replaced its own (disk_owned.h). */
#include "plugins/internal/disk/disk_owned.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static char claimed_dir[PATH_MAX];
static _Atomic int claimed_fd = -1; /* It stays open, so that no other directory gets its inode. */
static struct disk_ops owned_ops;

int disk_owned_claim(const char *dir)
{
    ASSERT(claimed_fd < 0);
    int fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0) return -errno;
    snprintf(claimed_dir, sizeof claimed_dir, "%s", dir);
    claimed_fd = fd;
    return 0;
}

/* resolve() returns the real path of a file or, if there is none yet, that of its directory. */
static bool resolve(const char *path, char ret[PATH_MAX])
{
    char copy[PATH_MAX];

    snprintf(copy, sizeof copy, "%s", path);
    return realpath(path, ret) != NULL || realpath(dirname(copy), ret) != NULL;
}

bool disk_owned_is_foreign(const char *path)
{
    char dir[PATH_MAX], real[PATH_MAX];
    int fd = claimed_fd;

    /* If the path leads nowhere, a call fails by itself, and with the kernel's own error. */
    if (fd < 0 || disk_real()->ops->size_at(disk_real(), claimed_dir, fd) != -ESTALE ||
        realpath(claimed_dir, dir) == NULL || !resolve(path, real))
        return false;
    size_t n = strlen(dir);

    return strncmp(real, dir, n) == 0 && (real[n] == '/' || real[n] == '\0');
}

static int owned_open(struct disk *disk, const char *path, enum disk_open_mode how)
{
    bool writes = how != DISK_READ && how != DISK_DIRECTORY;

    return writes && disk_owned_is_foreign(path) ? -ENOENT
                                                 : disk_real()->ops->open(disk, path, how);
}

static int owned_rename(struct disk *disk, const char *from, const char *to)
{
    return disk_owned_is_foreign(to) ? -ENOENT : disk_real()->ops->rename(disk, from, to);
}

static int owned_unlink(struct disk *disk, const char *path)
{
    return disk_owned_is_foreign(path) ? -ENOENT : disk_real()->ops->unlink(disk, path);
}

static int owned_make_dir(struct disk *disk, const char *dir)
{
    return disk_owned_is_foreign(dir) ? -ENOENT : disk_real()->ops->make_dir(disk, dir);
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
