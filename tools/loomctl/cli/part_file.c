/* This file implements the atomic creation of files that part_file.h describes. */
#include "tools/loomctl/cli/part_file.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "plugins/internal/common/disk.h"

static int io_failed(const char *name, const char *failure, int errno_, struct error *error)
{
    return error_set(error, errno_ == ENOSPC ? LOOM_E_NOSPACE : LOOM_E_IO, "%s: %s: %s", name,
                     failure, strerror(errno_));
}

int part_file_open(struct part_file *file, struct error *error)
{
    int n = snprintf(file->part, sizeof file->part, "%s.part", file->name);

    if (n < 0 || (size_t)n >= sizeof file->part)
        return error_set(error, LOOM_E_CONFIG, "invalid file name: it is too long");
    if (access(file->name, F_OK) == 0)
        return error_set(error, LOOM_E_INVALID,
                         "cannot create %s: the file exists, and loomctl never replaces a file. "
                         "Choose another name",
                         file->name);
    file->fd = disk_real()->ops->open(disk_real(), file->part, DISK_CREATE);
    if (file->fd == -EEXIST)
        return error_set(error, LOOM_E_INVALID,
                         "cannot create %s: the file exists. Another loomctl is writing it, or was "
                         "killed; in that case, remove it",
                         file->part);
    return file->fd >= 0 ? 0 : io_failed(file->part, "cannot create the file", -file->fd, error);
}

int part_file_commit(struct part_file *file, struct error *error)
{
    char dir[PART_FILE_PATH_BYTES];

    if (fsync(file->fd) != 0) return io_failed(file->part, "cannot sync the file", errno, error);
    /* Unlike rename(), link() does not replace a file that was created in the meantime. */
    if (link(file->part, file->name) != 0 &&
        (errno == EEXIST || rename(file->part, file->name) != 0))
        return io_failed(file->name, "cannot rename the finished file", errno, error);
    unlink(file->part);
    file->part[0] = '\0';
    snprintf(dir, sizeof dir, "%s", file->name);
    const char *parent = dirname(dir);
    int rc = disk_real()->ops->sync_dir(disk_real(), parent);

    return rc == 0 ? 0 : io_failed(parent, "cannot sync the directory", -rc, error);
}

void part_file_close(struct part_file *file)
{
    if (file->fd < 0) return;
    disk_real()->ops->close(disk_real(), file->fd);
    if (file->part[0] != '\0') unlink(file->part);
    file->fd = -1;
}
