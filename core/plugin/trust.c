/* This file checks the owner and the permissions of a plugin file (see trust.h). */
#include "core/plugin/trust.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* check_inode() checks the owner and the mode of one path. For a symbolic link, it checks only the
 * owner, because the mode has no meaning. */
static int check_inode(const char *path, struct error *error)
{
    struct stat st;

    if (lstat(path, &st) != 0)
        return error_set(error, LOOM_E_CONFIG, "the file cannot be opened: %s", strerror(errno));
    bool is_own_group = st.st_gid == 0 || st.st_gid == getegid();
    bool is_exempt = S_ISLNK(st.st_mode) || (S_ISDIR(st.st_mode) && (st.st_mode & S_ISVTX));

    if (st.st_uid != 0 && st.st_uid != geteuid())
        return error_set(error, LOOM_E_CONFIG,
                         "the file is not trusted: %.150s belongs to user %u, expected root or the "
                         "user of this process (%u). Fix it with chown",
                         path, (unsigned)st.st_uid, (unsigned)geteuid());
    if (!is_exempt && (st.st_mode & (is_own_group ? S_IWOTH : S_IWOTH | S_IWGRP)))
        return error_set(error, LOOM_E_CONFIG,
                         "the file is not trusted: other users can write %.150s (mode %04o). Fix "
                         "it with chmod go-w",
                         path, (unsigned)(st.st_mode & 07777));
    return 0;
}

static int check_with_directory(const char *path, struct error *error)
{
    char dir[PATH_MAX + 1];
    int rc = check_inode(path, error);

    /* The trailing slash makes lstat() follow a symbolic link to the directory. */
    snprintf(dir, sizeof dir, "%.*s", (int)(strrchr(path, '/') + 1 - path), path);
    return rc != 0 ? rc : check_inode(dir, error);
}

int trust_check(const char *path, char ret[PATH_MAX], struct error *error)
{
    if (realpath(path, ret) == NULL)
        return error_set(error, LOOM_E_CONFIG, "the file cannot be opened: %s", strerror(errno));
    int rc = check_with_directory(path, error);

    return rc != 0 ? rc : check_with_directory(ret, error);
}
