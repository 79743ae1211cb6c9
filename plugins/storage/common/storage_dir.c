/* This file checks, creates and locks the directory of a storage backend. */
#include "storage_dir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

/* Bytes of a path that are reserved for the name of a file in the directory. */
#define FILE_NAME_BYTES 64

int storage_dir_check(const struct loom_host *host, const char *dir)
{
    char path[PATH_MAX - FILE_NAME_BYTES];
    struct stat status;

    if (*dir == '\0' || (size_t)snprintf(path, sizeof path, "%s", dir) >= sizeof path)
        return host->set_error(host, LOOM_E_CONFIG, "dir",
                               "invalid directory path: it is empty or too long");
    while (stat(path, &status) != 0) {
        char *slash = strrchr(path, '/');

        if (errno != ENOENT)
            return host->set_error(host, LOOM_E_CONFIG, "dir", "cannot access %s: %s", path,
                                   strerror(errno));
        /* The working directory is not checked, because --describe runs this check with the default
         * value and may be started from any directory. */
        if (slash == NULL) return 0;
        slash[slash == path] = '\0';
    }
    if (!S_ISDIR(status.st_mode))
        return host->set_error(host, LOOM_E_CONFIG, "dir", "cannot use %s: it is not a directory",
                               path);
    if (faccessat(AT_FDCWD, path, W_OK | X_OK, AT_EACCESS) != 0)
        return host->set_error(host, LOOM_E_CONFIG, "dir", "cannot write to %s: %s", path,
                               strerror(errno));
    return 0;
}

int storage_dir_open(const struct loom_host *host, const char *dir)
{
    char path[PATH_MAX];
    int fd;

    snprintf(path, sizeof path, "%s/", dir);
    for (char *slash = path; (slash = strchr(slash + 1, '/')) != NULL; *slash = '/') {
        *slash = '\0';
        if (mkdir(path, 0700) != 0 && errno != EEXIST)
            return host->set_error(host, LOOM_E_IO, "dir", "cannot create directory %s: %s", path,
                                   strerror(errno));
    }
    if ((fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0)
        return host->set_error(host, LOOM_E_IO, "dir", "cannot open the directory: %s",
                               strerror(errno));
    if (flock(fd, LOCK_EX | LOCK_NB) == 0) return fd;
    int number = errno;

    close(fd);
    if (number == EWOULDBLOCK)
        return host->set_error(
            host, LOOM_E_BUSY, "dir",
            "cannot lock the directory: it is in use. Give each node its own directory");
    return host->set_error(host, LOOM_E_IO, "dir", "cannot lock the directory: %s",
                           strerror(number));
}

static bool is_other_version(const char *found, const char *name)
{
    size_t stem_bytes = (size_t)(strrchr(name, '-') - name);

    if (strncmp(found, name, stem_bytes) != 0 || strcmp(found, name) == 0) return false;
    return found[stem_bytes + strspn(found + stem_bytes, "-0123456789")] == '\0';
}

int storage_dir_check_version(const struct loom_host *host, const char *dir, const char *name)
{
    DIR *listing = opendir(dir);
    int rc = 0;

    if (listing == NULL) return 0; /* storage_dir_open() creates it, or reports the error. */
    /* cppcheck-suppress readdirCalled ; No other thread uses this directory stream. */
    for (const struct dirent *entry; rc == 0 && (entry = readdir(listing)) != NULL;)
        if (is_other_version(entry->d_name, name))
            rc = host->set_error(
                host, LOOM_E_CONFIG, "dir",
                "unsupported version: the directory has %s, but this release reads %s. "
                "Use the release that wrote it, or empty the directory. Nothing was "
                "changed",
                entry->d_name, name);
    closedir(listing);
    return rc;
}

int storage_errno_to_code(int number)
{
    if (number == ENOSPC || number == EDQUOT) return LOOM_E_NOSPACE;
    return number == ENOMEM ? LOOM_E_NOMEM : LOOM_E_IO;
}
