/* This file implements the verification of backups that backup_check.h describes. */
#include "tools/loomctl/backup/backup_check.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "tools/loomctl/backup/archive.h"
#include "tools/loomctl/backup/archive_disk.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/progress_bar.h"

static int check_archive(int fd, const char *name, struct error *error)
{
    struct archive_fd from = {.fd = fd, .name = name};
    struct progress_bar progress;
    const struct archive_visitor visitor = {.progress = progress_bar_callback, .arg = &progress};
    struct archive_totals totals;
    int rc;

    if (lseek(fd, 0, SEEK_SET) != 0)
        return error_set(error, LOOM_E_IO, "cannot seek to the start of %s: %s", name,
                         strerror(errno));
    progress_bar_begin(&progress, "verifying checksums");
    rc = archive_read(&(struct archive_source){archive_fd_get, &from}, &visitor, &totals, error);
    progress_bar_clear(&progress);
    return rc == 0 ? 0 : error_wrap(error, "%s", name);
}

static void on_bad(void *bad, const char *message)
{
    error_set(bad, LOOM_E_CORRUPT, "%s", message);
}

int backup_check_snapshot(struct disk *disk, const char *name, struct snapshot_found *ret,
                          struct error *error)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    struct error bad = {0}; /* The reason why a manifest is invalid. */
    struct progress_bar progress;
    size_t n = 0;
    int rc = snapshot_list(disk, name, found, &n, on_bad, &bad, error);

    if (rc == 0 && n != 1)
        rc = error_set(error, LOOM_E_CORRUPT,
                       "invalid backup %.160s: it contains %zu snapshots, expected 1%s%.200s", name,
                       n, *bad.text ? ": " : "", bad.text);
    progress_bar_begin(&progress, "checking");
    if (rc == 0)
        rc = snapshot_verify(disk, name, &found[0], progress_bar_callback, &progress, error);
    progress_bar_clear(&progress);
    if (rc == 0) rc = interrupt_check(error);
    for (size_t i = rc == 0 ? 1 : 0; i < n; i++) snapshot_found_free(&found[i]);
    if (rc == 0) *ret = found[0];
    return rc;
}

int backup_check(int fd, const char *name, struct snapshot_found *ret, struct error *error)
{
    struct archive_disk *archive = NULL;
    int rc = check_archive(fd, name, error);

    if (rc == 0) rc = archive_disk_open(fd, name, &archive, error);
    if (rc == 0) rc = backup_check_snapshot(archive_disk_of(archive), name, ret, error);
    archive_disk_close(archive);
    return rc;
}
