/* This file divides the state of a group between the two halves of a split (see split.h). */
#include "plugins/internal/cluster/group/split.h"

#include "core/base/mem.h"
#include "plugins/internal/wal/records/checkpoint_load.h"

/* A token does not name its slot, so both halves need all tokens. */
static int copy_tokens(const struct group *from, struct group *to, struct error *error)
{
    char head[DEDUP_HEAD_BYTES];
    struct dedup_copy copy;
    struct loom_slice body;
    int rc = 0;

    dedup_copy(&from->dedup, &copy);
    while (rc == 0 && dedup_copy_next(&copy, head, &body)) {
        char *section = mem_alloc(MEM_LOG, sizeof head + body.len);

        if (section == NULL) {
            rc = error_set(error, LOOM_E_NOMEM, "cannot copy the LOOM.ONCE table: out of memory");
            break;
        }
        memcpy(mempcpy(section, head, sizeof head), body.data, body.len);
        rc = dedup_load(&to->dedup, slice_of(section, sizeof head + body.len), error);
        mem_free(MEM_LOG, section);
    }
    dedup_copy_drop(&copy);
    return rc;
}

/* copy_scripts() copies the scripts and libraries. The ACL users stay in group 0. */
static int copy_scripts(const struct group *from, struct group *to, struct error *error)
{
    struct partition *p = store_partition(from->wal_node->store, from->first_partition);
    struct metadata_copy copy;

    partition_apply(p, 0);
    int rc = metadata_copy(&from->metadata, &copy);

    partition_unlock(p);
    if (rc != 0) return error_set(error, rc, "cannot copy the scripts: out of memory");
    for (size_t i = 0; rc == 0 && i < copy.n_items; i++)
        if (copy.items[i]->kind != METADATA_USERS)
            rc = metadata_load_section(&to->metadata, metadata_copy_section(&copy, i), error);
    metadata_copy_drop(&copy);
    return rc;
}

int split_check_unsharded(const struct group *group, struct loom_slice payload, struct error *error)
{
    const struct store *store = group->wal_node->store;
    uint64_t different = le_get(payload.data + 2, 2) ^ store_unsharded(store);

    for (uint8_t db = 0; db < STORE_DBS; db++)
        for (uint32_t i = 0; (different >> db & 1) && i < group->n_partitions; i++)
            if (store_partition(store, group->first_partition + i)->db_items[store_db(store, db)] !=
                0)
                return misplaced_error(store, db, error);
    return 0;
}

int split_move_data(struct group *group, bool has_keys, struct group **ret, struct error *error)
{
    struct wal_node *w = group->wal_node;
    uint64_t versions_clock = group->versions.table.clock;
    int rc = 0;

    if (!group_map_is_valid(&w->map, group->index, group->depth + 1))
        return error_set(error, LOOM_E_CONFIG,
                         "cannot split group %u: storage.partitions allows only %u groups on this "
                         "node. Set it to at least %u and restart the node",
                         group->index, w->map.n_groups_max, 2 * w->map.n_groups_max);
    struct group *child = *ret = &w->groups[group_map_child(&w->map, group->index, group->depth)];

    ASSERT(child->n_partitions == 0); /* A node starts a child at most once. */
    if (has_keys) rc = copy_tokens(group, child, error);
    if (has_keys && rc == 0) rc = copy_scripts(group, child, error);
    /* A read may advance the parent's clock until its partition has moved. */
    group_timestamp(child, group_timestamp(group, 0));
    if (rc == 0) rc = group_attach(child, group->n_partitions / 2, error);
    group_timestamp(child, group_timestamp(group, 0));
    /* The parent would no longer notice a write to a watched key of the child. */
    versions_clear(&group->versions);
    group->versions.table.clock = versions_clock;
    return rc != 0 ? error_wrap(error, "cannot split group %u", group->index) : 0;
}

void split_history_pack(struct pack *p, uint32_t depth, const struct split_point *points)
{
    pack_u8(p, (uint8_t)depth);
    for (uint32_t d = 0; d < depth; d++) {
        pack_u64(p, points[d].index);
        pack_u64(p, points[d].term);
    }
}

void split_history_unpack(struct unpack *u, struct split_history *ret)
{
    *ret = (struct split_history){.depth = unpack_u8(u)};
    if (ret->depth > SNAPSHOT_DEPTH_MAX) u->bad = true, ret->depth = 0;
    for (uint32_t d = 0; d < ret->depth; d++) {
        ret->points[d].index = unpack_u64(u);
        ret->points[d].term = unpack_u64(u);
    }
}
