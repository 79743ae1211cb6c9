/* This file reads and creates the file `node`, which identifies the owner of the data directory.
 * The file is written once and has these lines:
 *
 *   loomcache node 1
 *   uuid 0123...            generated with the data directory and repeated in each WAL segment
 *   groups 16
 *   name loomcache-node-0
 *   crc 89abcdef            the CRC32C of all previous lines, in hex */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/wal/journal/segment.h"
#include "plugins/wal/replica/placement/members.h"
#include "plugins/wal/replica/recovery/identity.h"
#include "plugins/wal/replica/recovery/remains.h"

#define FILE_NAME "node"
#define FILE_BYTES 1024
#define PATH_BYTES 4096

/* ---- reading --------------------------------------------------------------------------------- */

static int identity_parse(struct replica *r, const char *path, char *text, struct error *error)
{
    char uuid[33] = "", name[256] = "", *crc_line = strstr(text, "\ncrc ");
    unsigned groups = 0, version = 0, crc = 0;

    if (crc_line != NULL) sscanf(crc_line, "\ncrc %8x", &crc);
    if (crc_line == NULL || crc != crc32c(0, text, (size_t)(crc_line + 1 - text)))
        return error_set(
            error, LOOM_E_CORRUPT,
            "%s: offset 0: its CRC does not fit: the file is damaged; put back the one "
            "of a copy of this folder, or restore the folder from a backup",
            path);
    if (sscanf(text, "loomcache node %u\nuuid %32s\ngroups %u\nname %255[^\n]", &version, uuid,
               &groups, name) < 3 ||
        version != 1 || !id_parse(uuid, r->uuid) || groups == 0 || groups > REPLICA_GROUPS_MAX ||
        (groups & (groups - 1)) != 0)
        return error_set(error, LOOM_E_CORRUPT, "%s: offset 0: not a node file this program knows",
                         path);
    if (groups > store_n_partitions(r->store))
        return error_set(error, LOOM_E_CONFIG,
                         "%s: the data lie in %u groups, so storage.partitions must be at least "
                         "that; it is %u",
                         path, groups, store_n_partitions(r->store));
    /* One group is the default, so in that case the operator probably configured nothing. */
    if (groups != r->n_groups)
        LOG_AT(r->n_groups == 1 ? LOOM_LOG_INFO : LOOM_LOG_WARN, "replica",
               "the folder %s has %u groups (cluster.groups says %u): they are fixed "
               "by the first start",
               r->dir, groups, r->n_groups);
    if (strcmp(name, r->node_id) != 0)
        LOG_WARN("replica", "the folder %s was written by the node '%s'; this one is '%s'", r->dir,
                 name, r->node_id);
    r->n_groups = groups;
    return 0;
}

/* ---- writing --------------------------------------------------------------------------------- */

int identity_write(struct replica *r, uint32_t n_groups, struct error *error)
{
    char text[FILE_BYTES], uuid[ID_TEXT_BYTES];
    int n, rc;

    id_text(r->uuid, uuid);
    n = snprintf(text, sizeof text, "loomcache node 1\nuuid %s\ngroups %u\nname %.255s\n", uuid,
                 n_groups, r->node_id);
    n += snprintf(text + n, sizeof text - (size_t)n, "crc %08x\n", crc32c(0, text, (size_t)n));
    rc = disk_replace(r->disk, r->dir, FILE_NAME, text, (size_t)n, NULL);
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "%s/%s: cannot be written: %s", r->dir, FILE_NAME,
                     strerror(-rc));
}

/* ---- a data directory without a node file ---------------------------------------------------- */

static int read_registry(void *arg, uint16_t group, struct slice records, uint64_t n,
                         struct error *error)
{
    (void)group;
    return n == 1 ? members_decode(records, arg, error) : LOOM_E_CORRUPT;
}

/* is_metadata_group() returns true if the second group of a two-group snapshot is a cluster's
 * metadata group. If that group is empty, the configured number of groups decides. */
static bool is_registry(const struct replica *r, const struct snapshot_found *found)
{
    const struct snapshot_file *file = snapshot_manifest_file(found, 1);
    struct members *members;
    bool is_one;

    if (file == NULL || file->n_records == 0) return r->n_groups == 1;
    members = mem_zalloc(MEM_OTHER, sizeof *members);
    is_one = members != NULL &&
             snapshot_load(r->disk, r->dir, found, 1, read_registry, members, NULL) == 0;
    mem_free(MEM_OTHER, members);
    return is_one;
}

/* data_groups() returns the number of data groups in a snapshot. The snapshot of a cluster node has
 * one more group, the metadata group. */
static uint32_t data_groups(const struct replica *r, const struct snapshot_found *found)
{
    uint32_t n = found->cut.n_groups;

    return (n == 2 && is_registry(r, found)) || (n > 2 && (n & (n - 1)) != 0) ? n - 1 : n;
}

static int check_group_count(const struct replica *r, const struct snapshot_found *found,
                             uint32_t n, struct error *error)
{
    if (n == 0 || n > REPLICA_GROUPS_MAX || (n & (n - 1)) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "%s/%s: its data lie in %u groups, which must be a power of two, at most "
                         "%u: this snapshot cannot be used; restore another backup",
                         r->dir, found->name, n, REPLICA_GROUPS_MAX);
    if (n > store_n_partitions(r->store))
        return error_set(error, LOOM_E_CONFIG,
                         "%s/%s: the data lie in %u groups, so storage.partitions must be at least "
                         "%u; it is %u",
                         r->dir, found->name, n, n, store_n_partitions(r->store));
    return 0;
}

/* groups_of_snapshot() takes the number of groups from the newest snapshot. A data directory that
 * was restored from a backup has snapshots but no node file yet. This check runs first, so that
 * nothing is written to a directory from which the node cannot start. */
static int groups_of_snapshot(struct replica *r, struct error *error)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    struct error why = {0};
    uint32_t n_groups;
    size_t n = 0;
    int rc = snapshot_list(r->disk, r->dir, found, &n, remains_pass_over, &why, error);

    if (rc != 0) return rc;
    if (n == 0) return remains_check(r->disk, r->dir, &why, error);
    n_groups = data_groups(r, &found[0]);
    rc = check_group_count(r, &found[0], n_groups, error);
    if (rc == 0) r->n_groups = n_groups;
    if (rc == 0) r->status.restored_ms = found[0].taken_ms;
    for (size_t i = 0; i < n; i++) snapshot_forget(&found[i]);
    return rc;
}

/* check_no_wal() fails if the directory has WAL segments but no node file. The file must have been
 * lost, and under a new identity the WAL would appear to belong to another node. */
static int check_no_log(const struct replica *r, struct error *error)
{
    uint64_t *numbers = NULL;
    size_t n = 0;
    int rc = segment_list(r->disk, r->dir, &numbers, &n, error);

    mem_free(MEM_BUFFER, numbers);
    if (rc != 0 || n == 0) return rc;
    return error_set(error, LOOM_E_CORRUPT,
                     "%s/" FILE_NAME " is missing, which says whose log this is: put back the one "
                     "of a copy of this folder, or restore a backup into an empty one",
                     r->dir);
}

/* warn_if_data_in_subdir() is a directory listing callback that warns if a subdirectory contains a
 * node file. The operator may have meant persistence.dir to be that subdirectory, for example after
 * unpacking a backup at the wrong level. Without the warning, nothing would explain the missing
 * data. */
static int look_below(void *arg, const char *name)
{
    const struct replica *r = arg;
    char path[PATH_BYTES];
    int fd;

    if (snprintf(path, sizeof path, "%s/%s/" FILE_NAME, r->dir, name) >= (int)sizeof path) return 0;
    fd = r->disk->ops->open(r->disk, path, DISK_READ);
    if (fd < 0) return 0;
    r->disk->ops->close(r->disk, fd);
    LOG_WARN("replica",
             "this node begins without data, but there are some in %s/%s: is "
             "persistence.dir, now %s, meant to be that folder?",
             r->dir, name, r->dir);
    return 0;
}

int identity_open(struct replica *r, struct error *error)
{
    char path[PATH_BYTES], text[FILE_BYTES + 1];
    ssize_t bytes = disk_read_file(r->disk, r->dir, FILE_NAME, text, FILE_BYTES);
    int rc;

    snprintf(path, sizeof path, "%s/%s", r->dir, FILE_NAME);
    if (bytes == -ENOENT) {
        rc = check_no_log(r, error);
        if (rc == 0) rc = groups_of_snapshot(r, error);
        if (rc == 0) random_entropy(r->uuid, sizeof r->uuid);
        if (rc == 0) rc = identity_write(r, r->n_groups, error);
        if (rc == 0) r->disk->ops->list(r->disk, r->dir, look_below, r);
    } else if (bytes < 0) {
        rc = error_set(error, LOOM_E_IO, "%s: cannot be read: %s", path, strerror((int)-bytes));
    } else {
        text[bytes] = '\0';
        rc = identity_parse(r, path, text, error);
    }
    if (rc != 0) return rc;
    memcpy(&r->self, r->uuid, sizeof r->self);
    /* Make the id non-zero, and positive even when it is printed as a signed number. */
    r->self = (r->self >> 1) | 1;
    return 0;
}
