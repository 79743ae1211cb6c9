/* This file wraps the file system calls of the value log and logs their errors. See value_log.h. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "../common/storage_dir.h"
#include "value_log.h"

static void report_error(const struct value_log *log, const char *verb, const char *name,
                         const char *why)
{
    if (log->n_errors != NULL) __atomic_fetch_add(log->n_errors, 1, __ATOMIC_RELAXED);
    log->host->log(log->host, LOOM_LOG_WARN, "cannot %s %s/%s: %s", verb, log->dir, name, why);
}

int value_log_disk_failed(const struct value_log *log, const char *verb, const char *name)
{
    int number = errno;

    if (number == ENODATA) return disk_damaged(log, name, "the file is truncated");
    report_error(log, verb, name, strerror(number));
    return storage_errno_to_code(number);
}

int disk_damaged(const struct value_log *log, const char *name, const char *how)
{
    report_error(log, "use", name, how);
    return LOOM_E_CORRUPT;
}

int disk_open(const struct value_log *log, const char *name, int flags)
{
    int fd = openat(log->dir_fd, name,
                    flags | O_CLOEXEC | O_NOFOLLOW | (flags & O_CREAT ? O_EXCL : 0), 0600);

    if (fd < 0) return value_log_disk_failed(log, "open", name);
    return fd;
}

int disk_read(int fd, void *to, size_t bytes, uint64_t at)
{
    for (size_t done = 0; done < bytes;) {
        ssize_t n = pread(fd, (char *)to + done, bytes - done, (off_t)(at + done));

        if (n == 0) errno = ENODATA;
        if (n > 0) done += (size_t)n;
        else if (errno != EINTR) return -1;
    }
    return 0;
}

int disk_write(int fd, const void *from, size_t bytes, uint64_t at)
{
    for (size_t done = 0; done < bytes;) {
        ssize_t n = pwrite(fd, (const char *)from + done, bytes - done, (off_t)(at + done));

        if (n == 0) errno = ENOSPC;
        if (n > 0) done += (size_t)n;
        else if (errno != EINTR) return -1;
    }
    return 0;
}

int disk_write_back(int fd, size_t bytes, uint64_t at)
{
    const unsigned flags =
        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;

    /* Some sandboxes lack the call. The kernel then writes the pages back later. */
    if (sync_file_range(fd, (off_t)at, (off_t)bytes, flags) == 0) return 0;
    return errno == ENOSYS || errno == EPERM ? 0 : -1;
}

int disk_remove(const struct value_log *log, const char *name)
{
    if (unlinkat(log->dir_fd, name, 0) == 0 || errno == ENOENT) return 0;
    return value_log_disk_failed(log, "remove", name);
}

static bool is_stray(const struct value_log *log, const char *name)
{
    char own[NAME_BYTES];

    if (strncmp(name, "loom-", 5) != 0) return false;
    uint64_t id = strtoull(name + 5, NULL, 16);

    for (uint32_t slot = 1; slot < log->slots_end; slot++)
        if (log->slots[slot] != NULL && log->slots[slot]->id == id) return false;
    return strcmp(name, value_log_segment_name(id, VALUES, own)) == 0 ||
           strcmp(name, value_log_segment_name(id, LABELS, own)) == 0;
}

int disk_sweep(const struct value_log *log)
{
    int fd = disk_open(log, ".", O_RDONLY | O_DIRECTORY), rc = 0;

    if (fd < 0) return fd;
    DIR *listing = fdopendir(fd);

    if (listing == NULL) {
        rc = value_log_disk_failed(log, "list", ".");
        close(fd);
        return rc;
    }
    while (rc == 0) {
        errno = 0;
        /* cppcheck-suppress readdirCalled ; No other thread uses this directory stream. */
        const struct dirent *file = readdir(listing);

        if (file == NULL && errno == 0) break;
        if (file == NULL) rc = value_log_disk_failed(log, "list", ".");
        else if (is_stray(log, file->d_name)) rc = disk_remove(log, file->d_name);
    }
    closedir(listing);
    return rc;
}

uint32_t disk_check(const void *at, size_t bytes, uint64_t seed)
{
    return (uint32_t)XXH64(at, bytes, seed);
}
