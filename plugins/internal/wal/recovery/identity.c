/* This file reads and creates the file `node`, which identifies the owner of the data directory.
 * This state file is written once, and its body has these lines:
 *   uuid 0123...            generated with the data directory and repeated in each WAL segment
 *   groups 16
 *   name loomcache-node-0 */
#include <stdio.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/files/segment.h"
#include "plugins/internal/wal/recovery/identity.h"
#include "plugins/internal/wal/recovery/regroup.h"
#include "plugins/internal/wal/recovery/set_aside.h"
#include "plugins/internal/wal/recovery/unusable_snapshots.h"

#define BODY_BYTES 512
#define PATH_BYTES 4096

/* ---- reading --------------------------------------------------------------------------------- */

static int identity_parse(struct wal_node *w, const char *text, struct error *error)
{
    char uuid[33] = "", name[256] = "";
    unsigned groups = 0;

    if (sscanf(text, "uuid %32s\ngroups %u\nname %255[^\n]", uuid, &groups, name) < 2 ||
        !id_parse(uuid, w->uuid) || !group_count_is_valid(groups))
        return state_file_corrupt(w->dir, STATE_FILE_NODE, "a line is invalid", error);
    if (groups > w->map.n_groups_max)
        return error_set(error, LOOM_E_CONFIG,
                         "too few partitions for %s: the data has %u groups, so storage.partitions "
                         "must be set to at least that. It now allows %u groups",
                         w->dir, groups, w->map.n_groups_max);
    /* One group is the default, so in that case the operator probably configured nothing. */
    if (groups != w->map.n_initial)
        LOG_AT(w->map.n_initial == 1 ? LOOM_LOG_INFO : LOOM_LOG_WARN, "wal",
               "cluster.groups ignored: data directory %s has %u groups, not the configured %u. "
               "The setting applies only to the first start",
               w->dir, groups, w->map.n_initial);
    if (strcmp(name, w->node_id) != 0)
        LOG_WARN(
            "wal",
            "node name mismatch: data directory %s was written by node '%s', but node.id is '%s'",
            w->dir, name, w->node_id);
    w->map.n_initial = groups;
    return 0;
}

/* ---- writing --------------------------------------------------------------------------------- */

int identity_write(struct wal_node *w, uint32_t n_groups, struct error *error)
{
    char text[BODY_BYTES], uuid[ID_TEXT_BYTES];

    id_text(w->uuid, uuid);
    snprintf(text, sizeof text, "uuid %s\ngroups %u\nname %.255s\n", uuid, n_groups, w->node_id);
    int rc = state_file_write(w->disk, w->dir, STATE_FILE_NODE, slice_of_text(text), NULL);

    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot write node file %s/node: %s", w->dir, strerror(-rc));
}

/* ---- a data directory without a node file ---------------------------------------------------- */

/* check_unsplit() refuses a snapshot that was copied from a member after a split. Its groups are
 * not in slot order, unlike those of a backup. */
static int check_unsplit(const struct wal_node *w, const struct snapshot_found *found,
                         struct error *error)
{
    for (uint32_t i = 0; i < found->cut.n_groups; i++)
        if (found->cut.groups[i].depth > 0)
            return error_set(error, LOOM_E_CORRUPT,
                             "cannot start from snapshot %s/%s alone: its groups have been split. "
                             "Copy the whole data directory, or restore a backup",
                             w->dir, found->name);
    return 0;
}

static int check_group_count(const struct wal_node *w, const struct snapshot_found *found,
                             uint32_t n, struct error *error)
{
    if (!group_count_is_valid(n))
        return error_set(error, LOOM_E_CORRUPT,
                         "invalid snapshot %s/%s: it has %u groups, but the number must be a power "
                         "of two up to %u. Restore another backup",
                         w->dir, found->name, n, WAL_NODE_GROUPS_MAX);
    if (n > w->map.n_groups_max)
        return error_set(error, LOOM_E_CONFIG,
                         "too few partitions for snapshot %s/%s: the data has %u groups, so "
                         "storage.partitions must be at least %u, but it allows only %u groups. "
                         "Set it, or use loomctl restore --groups",
                         w->dir, found->name, n, n, w->map.n_groups_max);
    return 0;
}

/* groups_of_snapshot() takes the number of groups from the newest snapshot. A data directory that
 * was restored from a backup has snapshots but no node file yet. This check runs first, so that
 * nothing is written to a directory from which the node cannot start. */
static int groups_of_snapshot(struct wal_node *w, struct error *error)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    struct error why = {0};
    size_t n = 0;
    int rc = snapshot_list(w->disk, w->dir, found, &n, unusable_snapshots_skip, &why, error);

    if (rc != 0) return rc;
    if (n == 0) return unusable_snapshots_check(w->disk, w->dir, &why, error);
    uint32_t n_from = found[0].cut.n_groups - (found[0].cut.membership_id != 0);
    struct regroup_request request = {0};

    rc = check_unsplit(w, &found[0], error);
    if (rc == 0 && n_from > 0) rc = regroup_requested(w, n_from, &request, error);
    if (rc == 0) rc = check_group_count(w, &found[0], request.n_groups, error);
    if (rc == 0) rc = regroup(w, found, n, n_from, &request, error);
    if (rc == 0) w->map.n_initial = request.n_groups;
    if (rc == 0) w->status.restored_ms = found[0].taken_ms;
    for (size_t i = 0; i < n; i++) snapshot_found_free(&found[i]);
    return rc;
}

/* check_no_wal() fails if the directory has WAL segments but no node file. The file must have been
 * lost, and under a new identity the WAL would appear to belong to another node. */
static int check_no_wal(const struct wal_node *w, const struct error *missing, struct error *error)
{
    uint64_t *numbers = NULL;
    size_t n = 0;
    int rc = segment_list(w->disk, w->dir, &numbers, &n, error);

    mem_free(MEM_LOG, numbers);
    if (rc != 0 || n == 0) return rc;
    return error_set(error, missing->code, "%s", missing->text);
}

/* warn_if_data_in_subdir() is a directory listing callback that warns if a subdirectory contains a
 * node file. The operator may have meant persistence.dir to be that subdirectory, for example after
 * unpacking a backup at the wrong level. Without the warning, nothing would explain the missing
 * data. */
static int warn_if_data_in_subdir(void *arg, const char *name)
{
    const struct wal_node *w = arg;
    char path[PATH_BYTES];
    int fd;

    if (strcmp(name, SET_ASIDE_DIR) == 0) return 0;
    if (snprintf(path, sizeof path, "%s/%s/node", w->dir, name) >= (int)sizeof path) return 0;
    fd = w->disk->ops->open(w->disk, path, DISK_READ);
    if (fd < 0) return 0;
    w->disk->ops->close(w->disk, fd);
    LOG_WARN("wal",
             "starting without data, but found a data directory at %s/%s. If this node should use "
             "it, change persistence.dir (now %s)",
             w->dir, name, w->dir);
    return 0;
}

int identity_open(struct wal_node *w, struct error *error)
{
    struct text body;
    struct error why;
    int rc = state_file_read(w->disk, w->dir, STATE_FILE_NODE, &body, &why);

    if (rc == STATE_FILE_MISSING) {
        rc = check_no_wal(w, &why, error);
        if (rc == 0) rc = groups_of_snapshot(w, error);
        if (rc == 0) random_entropy(w->uuid, sizeof w->uuid);
        if (rc == 0) rc = identity_write(w, w->map.n_initial, error);
        if (rc == 0) w->disk->ops->list(w->disk, w->dir, warn_if_data_in_subdir, w);
    } else {
        rc = rc == 0 ? identity_parse(w, body.at, error) : error_set(error, rc, "%s", why.text);
    }
    text_free(&body);
    if (rc != 0) return rc;
    memcpy(&w->self, w->uuid, sizeof w->self);
    /* Make the id non-zero, and positive even when it is printed as a signed number. */
    w->self = (w->self >> 1) | 1;
    return 0;
}
