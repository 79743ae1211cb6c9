/* This file implements `loomctl restore FILE DIR`, which turns a backup into a data directory that
 * a node can start from.
 *
 * It writes nothing until it has verified the archive's checksums and every block of the snapshot.
 * Unpacking verifies the checksums again, in case the file has changed. The manifest is renamed
 * last (tools/loomctl/backup/archive.h), so until then a node finds no data in DIR.
 *
 * Standard input can be read only once. Its checksums are verified before the manifest is renamed,
 * and the blocks afterwards. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/recovery/regroup.h"
#include "tools/loomctl/backup/archive.h"
#include "tools/loomctl/backup/backup_check.h"
#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cli/progress_bar.h"
#include "tools/loomctl/commands.h"

static const char standard_input[] = "standard input";

static int restore_failed(const char *name, const char *failure, int errno_, struct error *error)
{
    return error_set(error, LOOM_E_IO, "%s: %s: %s", name, failure, strerror(errno_));
}

/* A newly formatted volume contains lost+found, and still counts as empty. */
static int find_any(void *arg, const char *name)
{
    if (strcmp(name, "lost+found") == 0) return 0;
    snprintf(arg, 80, "%.79s", name);
    return 1;
}

static int check_empty(const char *dir, struct error *error)
{
    struct disk *disk = disk_real();
    char name[80] = "";
    int rc = disk->ops->make_dir(disk, dir);

    if (rc != 0) return restore_failed(dir, "cannot create the directory", -rc, error);
    rc = disk->ops->list(disk, dir, find_any, name);
    if (*name != '\0')
        return error_set(error, LOOM_E_INVALID,
                         "cannot restore into %.300s: the directory is not empty (it contains %s). "
                         "Choose an empty directory",
                         dir, name);
    return rc == 0 ? 0 : restore_failed(dir, "cannot read the directory", -rc, error);
}

static int unpack(int fd, const char *file, const char *dir, struct error *error)
{
    struct archive_fd from = {.fd = fd, .name = file};
    struct archive_totals totals;
    struct progress_bar progress;
    int rc;

    if (file != standard_input && lseek(fd, 0, SEEK_SET) != 0)
        return restore_failed(file, "cannot seek to the start", errno, error);
    progress_bar_begin(&progress, "restoring");
    rc = archive_unpack(&(struct archive_source){archive_fd_get, &from}, disk_real(), dir,
                        progress_bar_callback, &progress, &totals, error);
    progress_bar_clear(&progress);
    return rc;
}

static int remove_unpacked(void *dir, const char *name)
{
    char path[4096];

    snprintf(path, sizeof path, "%s/%s", (const char *)dir, name);
    if (archive_name_is_valid(slice_of_text(name))) unlink(path);
    return 0;
}

/* write_request() writes the file that passes --groups and --evict to the node (regroup.h). */
static int write_request(const char *dir, const struct regroup_request *request,
                         struct error *error)
{
    if (request->n_groups == 0 && !request->may_evict) return 0;
    char text[96];

    snprintf(text, sizeof text, REGROUP_FORMAT, request->n_groups, request->may_evict);
    int rc = state_file_write(disk_real(), dir, STATE_FILE_RESTORE, slice_of_text(text), NULL);

    return rc == 0 ? 0 : restore_failed(dir, "cannot write the file restore", -rc, error);
}

/* unpack_locked() locks the directory while it unpacks, so that a node started meanwhile fails with
 * a clear error. */
static int unpack_locked(int fd, const char *file, const char *dir,
                         const struct regroup_request *request, struct snapshot_found *found,
                         struct error *error)
{
    int lock = disk_lock(dir, NULL), rc;
    char path[4096];

    if (lock < 0) return restore_failed(dir, "cannot lock the directory", -lock, error);
    rc = unpack(fd, file, dir, error);
    bool is_unpacked = rc == 0;

    if (rc == 0 && file == standard_input)
        rc = backup_check_snapshot(disk_real(), dir, found, error);
    if (rc == 0) rc = write_request(dir, request, error);
    if (rc != 0 && is_unpacked)
        disk_real()->ops->list(disk_real(), dir, remove_unpacked, (void *)(uintptr_t)dir);
    snprintf(path, sizeof path, "%s/lock", dir);
    unlink(path);
    disk_unlock(lock);
    return rc;
}

static void report_restore(const char *dir, const struct snapshot_found *found,
                           const struct ctl_args *args)
{
    uint32_t n_groups = args->groups != 0 ? args->groups : found->cut.n_groups;

    if (args->json) {
        print_json(JSON_OF(
            {"dir", json_of_string(dir)}, {"items", json_of_u64(found->totals.n_records)},
            {"groups", json_of_u64(n_groups)}, {"bytes", json_of_u64(found->totals.disk_bytes)},
            {"taken_ms", json_of_u64(found->taken_ms)}));
        return;
    }
    printf("backup verified and restored: %s, %" PRIu64 " records in %" PRIu32
           " groups, %s, taken at %s\nStart a node with persistence.dir = %s\n",
           dir, found->totals.n_records, n_groups, print_bytes(found->totals.disk_bytes).text,
           print_time(found->taken_ms).text, dir);
}

int backup_check_restore(const struct ctl_args *args, struct error *error)
{
    if ((args->groups & (args->groups - 1)) != 0)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid value for --groups: expected a power of two, not %u",
                         args->groups);
    if (args->groups != 0 && args->n_words == 1)
        return error_set(error, LOOM_E_CONFIG,
                         "--groups needs a directory: a running cluster keeps its groups");
    if (args->yes && args->n_words == 2)
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid option: --yes does not apply to a directory, which must be empty");
    return 0;
}

/* check_writable() returns 0 if this user may write to the directory, or create it. */
static int check_writable(const char *dir, bool exists, struct error *error)
{
    char path[4096], *nearest = path;

    snprintf(path, sizeof path, "%s", dir);
    if (!exists) nearest = dirname(path);
    if (access(nearest, W_OK | X_OK) == 0) return 0;
    return restore_failed(nearest, "cannot write to the directory", errno, error);
}

static int restore_dry_run(int fd, const char *file, const struct ctl_args *args,
                           struct error *error)
{
    const char *dir = args->words[1];
    bool exists = access(dir, F_OK) == 0;
    struct confirmation confirmation = {0};
    struct snapshot_found found = {0};
    int rc = exists ? check_empty(dir, error) : 0;

    if (rc == 0) rc = check_writable(dir, exists, error);
    if (rc == 0) rc = restore_spool(fd, file, error);
    if (rc == 0) rc = backup_check(fd, file, &found, error);
    if (rc == 0) {
        text_add(&confirmation.effects,
                 "%s will receive %" PRIu64 " records in %" PRIu32 " groups, %s, taken at %s.\n",
                 dir, found.totals.n_records, args->groups != 0 ? args->groups : found.cut.n_groups,
                 print_bytes(found.totals.disk_bytes).text, print_time(found.taken_ms).text);
        rc = confirm_effects(&confirmation, args, error);
    }
    snapshot_found_free(&found);
    return rc;
}

int backup_restore(struct link *link, const struct ctl_args *args, struct error *error)
{
    bool is_pipe = strcmp(args->words[0], "-") == 0;
    const char *file = is_pipe ? standard_input : args->words[0], *dir = args->words[1];
    struct snapshot_found found = {0};
    bool existed = link == NULL && access(dir, F_OK) == 0;
    const struct regroup_request request = {args->groups, args->evict};
    int rc, fd = is_pipe ? dup(STDIN_FILENO) : open(file, O_RDONLY | O_CLOEXEC);

    if (fd < 0) return restore_failed(file, "cannot read the file", errno, error);
    interrupt_watch();
    if (link != NULL || args->dry_run) {
        rc = link != NULL ? restore_online(fd, file, link, args, error)
                          : restore_dry_run(fd, file, args, error);
        close(fd);
        return rc;
    }
    rc = check_empty(dir, error);
    if (rc == 0 && !is_pipe) rc = backup_check(fd, file, &found, error);
    if (rc == 0) rc = unpack_locked(fd, file, dir, &request, &found, error);
    if (rc != 0 && !existed) rmdir(dir); /* check_empty() created the directory. */
    if (rc == 0) report_restore(dir, &found, args);
    snapshot_found_free(&found);
    close(fd);
    return rc;
}
