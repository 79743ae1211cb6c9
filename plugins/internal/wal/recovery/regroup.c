/* This file rewrites a restored snapshot for this node's groups (regroup.h). */
#include "plugins/internal/wal/recovery/regroup.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "core/base/log.h"
#include "core/store/extension.h"
#include "plugins/internal/common/state_file.h"
#include "plugins/internal/wal/records/checkpoint_record.h"
#include "plugins/internal/wal/records/missing_type.h"
#include "plugins/internal/wal/state/node.h"

struct regrouping {
    const struct wal_node *wal_node;
    const char *name; /* Name of the manifest, for error messages. */
    struct snapshot_writer *writer;
    uint32_t n_to;
    /* The new groups from `first` to `end` - 1 inherit the sections of the file being read. */
    uint32_t first, end;
};

int regroup_requested(const struct wal_node *w, uint32_t n_from, struct regroup_request *ret,
                      struct error *error)
{
    struct text body;
    struct error why;
    unsigned n = 0, evicts = 0;
    int rc = state_file_read(w->disk, w->dir, STATE_FILE_RESTORE, &body, &why);

    if (rc == 0 &&
        (sscanf(body.at, REGROUP_FORMAT, &n, &evicts) != 2 || (n != 0 && !group_count_is_valid(n))))
        rc = state_file_corrupt(w->dir, STATE_FILE_RESTORE, "a line is invalid", &why);
    text_free(&body);
    *ret = (struct regroup_request){.n_groups = n_from};
    if (rc < 0) return error_set(error, rc, "%s", why.text);
    if (n != 0) ret->n_groups = n;
    ret->may_evict = evicts != 0;
    return 0;
}

/* regroup_section() copies scripts, functions and LOOM.ONCE tokens to every inheriting group. ACL
 * users belong to the first group. Uploads and saved replies are dropped, because they belong to
 * nodes of the old cluster. */
static int regroup_section(struct regrouping *g, struct loom_slice record,
                           struct loom_slice section, struct error *error)
{
    char tag = section.len > 0 ? section.data[0] : '\0';
    bool is_users = tag == METADATA_TAG && section.len > 1 && section.data[1] == METADATA_USERS;
    int rc = 0;

    if (tag == STAGE_TAG || tag == REPLIES_TAG) return 0;
    for (uint32_t i = g->first; rc == 0 && i < g->end; i++)
        if (!is_users || i == 0) rc = snapshot_add(g->writer, (uint16_t)i, record, 1, error);
    return rc;
}

static int regroup_block(void *arg, uint16_t group, struct loom_slice records, uint64_t n,
                         struct error *error)
{
    struct regrouping *g = arg;
    struct unpack u = unpack_of(records);
    int rc = 0;

    for (; rc == 0 && (n > 0 || unpack_left(&u) > 0); n--) {
        const char *at = u.at;
        bool is_section = unpack_left(&u) > 0 && (uint8_t)*at == CHECKPOINT_OTHER;
        struct checkpoint_record record = {0};
        struct loom_slice section = {0};
        struct store_key key;
        const char *why = n == 0       ? "unexpected data after the last record"
                          : is_section ? checkpoint_other_parse(&u, &section)
                                       : checkpoint_record_parse(&u, &record);

        if (record.missing_type.len != 0) {
            missing_type_error(record.missing_type, record.missing_version, error);
            return error_wrap(error, "cannot load snapshot %.120s/%s", g->wal_node->dir, g->name);
        }
        if (why != NULL)
            return error_set(error, LOOM_E_CORRUPT, "invalid snapshot record in %s, group %u: %s",
                             g->name, group, why);
        struct loom_slice whole = slice_of(at, (size_t)(u.at - at));

        if (is_section) {
            rc = regroup_section(g, whole, section, error);
            continue;
        }
        store_key_make(g->wal_node->store, record.key, record.db, &key);
        rc =
            snapshot_add(g->writer, (uint16_t)(key.slot / (HASH_SLOTS / g->n_to)), whole, 1, error);
    }
    return rc;
}

static bool has_records(const struct snapshot_found *found, uint32_t i)
{
    return snapshot_manifest_file(found, found->cut.groups[i].group)->n_records > 0;
}

/* regroup_files() reads all files. A new group inherits the sections of the old group that held its
 * first slot. An empty file passes that role to its neighbor, because it may stand for a range that
 * had not split yet, or that a partial backup lacks. */
static int regroup_files(struct regrouping *g, const struct snapshot_found *found, uint32_t n_from,
                         struct error *error)
{
    int rc = 0;

    for (uint32_t i = 0, next; rc == 0 && i < n_from; i = next) {
        for (next = i + 1; next < n_from && !has_records(found, next);) next++;
        g->first = g->end;
        if (has_records(found, i)) g->end = (next * g->n_to + n_from - 1) / n_from;
        for (uint32_t k = i; rc == 0 && k < next; k++)
            rc = snapshot_load(g->wal_node->disk, g->wal_node->dir, found,
                               found->cut.groups[k].group, regroup_block, g, error);
    }
    return rc;
}

static int regroup_write(const struct wal_node *w, const struct snapshot_found *found,
                         uint32_t n_from, const struct regroup_request *request,
                         struct error *error)
{
    const uint32_t n_to = request->n_groups;
    struct regrouping g = {.wal_node = w, .name = found->name, .n_to = n_to};
    struct snapshot_group groups[WAL_NODE_GROUPS_MAX];
    const struct snapshot_group *model = found->cut.groups;
    struct snapshot_cut cut = {.sequence = found->cut.sequence + 1,
                               .position = found->cut.position,
                               .timestamp_ms = found->cut.timestamp_ms,
                               .n_groups = n_to,
                               .groups = groups};
    struct snapshot_totals totals;

    /* The logs start again from any valid position, since no member of the old cluster can join. */
    while (model->index == 0 && model < found->cut.groups + n_from - 1) model++;
    for (uint32_t i = 0; i < n_to; i++)
        groups[i] = (struct snapshot_group){.group = (uint16_t)i,
                                            .index = model->index,
                                            .term = model->term,
                                            .config_index = model->config_index,
                                            .config = model->config,
                                            .current_term = model->current_term};
    memcpy(cut.node_uuid, found->cut.node_uuid, sizeof cut.node_uuid);
    int rc = snapshot_begin(w->disk, w->dir, &cut, &g.writer, error);

    if (rc != 0) return rc;
    rc = regroup_files(&g, found, n_from, error);
    if (rc == 0) return snapshot_commit(g.writer, &totals, error);
    snapshot_abort(g.writer);
    return rc;
}

int regroup(const struct wal_node *w, const struct snapshot_found *found, size_t n_found,
            uint32_t n_from, const struct regroup_request *request, struct error *error)
{
    int rc = 0;

    if (n_from > 1 || request->n_groups > 1) {
        LOG_INFO("wal",
                 "rewriting the restored snapshot: %" PRIu64 " records, from %u to %u groups",
                 found->totals.n_records, n_from, request->n_groups);
        rc = regroup_write(w, found, n_from, request, error);
        if (rc == LOOM_E_CONFIG) return rc;
        if (rc == LOOM_E_CORRUPT)
            return error_wrap(error, "damaged data directory, restore a backup into an empty one");
        if (rc != 0) return error_wrap(error, "cannot rewrite the restored snapshot");
        for (size_t i = 0; rc == 0 && i < n_found; i++)
            rc = snapshot_delete(w->disk, w->dir, &found[i]);
    }
    if (rc != 0)
        return error_set(error, rc, "cannot delete the restored snapshot in %s: %s", w->dir,
                         error_name(rc));
    return 0;
}

void regroup_forget(const struct wal_node *w)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s/%s", w->dir, state_file_name(STATE_FILE_RESTORE));
    (void)w->disk->ops->unlink(w->disk, path);
}
