/* This file implements the basic operations on the WAL node, its groups and group sets. */
#include "plugins/internal/wal/state/node.h"

#include <stdio.h>

void wal_node_broken(struct wal_node *w, const struct error *error)
{
    pthread_mutex_lock(&w->status_lock);
    snprintf(w->status.refusal, sizeof w->status.refusal, "%.*s", (int)sizeof w->status.refusal - 1,
             error->text);
    pthread_mutex_unlock(&w->status_lock);
    __atomic_store_n(&w->stopping, 1, __ATOMIC_RELEASE);
    w->settings.fatal(w->settings.arg, error);
}

void wal_node_set_phase(struct wal_node *w, enum wal_node_phase phase)
{
    __atomic_store_n(&w->phase, phase, __ATOMIC_RELEASE);
}

bool wal_node_ready(const struct wal_node *w)
{
    return __atomic_load_n(&w->phase, __ATOMIC_ACQUIRE) == WAL_NODE_READY;
}

enum disk_fault wal_node_disk_fault(const struct wal_node *w)
{
    if (LOAD_RELAXED(w->disk_stalled)) return DISK_FAULT_STALLED;
    if (!wal_node_ready(w) || wal_accepts(w->log)) return DISK_FAULT_NONE;
    return wal_loss(w->log) != WAL_LOST_NOTHING ? DISK_FAULT_LOST : DISK_FAULT_FULL;
}

bool wal_node_is_blocked(const struct wal_node *w)
{
    if (w->cluster != NULL) return LOAD_RELAXED(w->majority_at_fault);
    return wal_node_disk_fault(w) != DISK_FAULT_NONE;
}

static __attribute__((noinline, cold)) const char *
describe_refusal(struct wal_node *w, bool is_stalled, char *buffer, size_t bytes)
{
    if (LOAD_RELAXED(w->stopping)) return "MISCONF writes are refused: this node is shutting down";
    struct error why = {0};

    if (is_stalled) error_set(&why, LOOM_E_TIMEOUT, WAL_NODE_STALLED, w->dir);
    else wal_refusal(w->log, &why);
    snprintf(buffer, bytes,
             "MISCONF cannot append to the WAL (%.*s). Writes are refused until this is resolved; "
             "reads are still served",
             (int)sizeof w->status.refusal - 1, why.text);
    return buffer;
}

const char *wal_node_refusal(struct wal_node *w, char *buffer, size_t bytes)
{
    bool is_stalled = LOAD_RELAXED(w->disk_stalled);

    if (wal_accepts(w->log) && !is_stalled && !LOAD_RELAXED(w->stopping)) return NULL;
    return describe_refusal(w, is_stalled, buffer, bytes);
}

int wal_node_write_durably(struct wal_node *w, struct wal_frame *frames, size_t n,
                           struct error *error)
{
    int rc = wal_append(w->log, frames, n) == 0 ? LOOM_E_IO : wal_flush(w->log, 60000);

    return rc == 0 ? 0 : error_set(error, rc, "cannot write the first WAL record in %s", w->dir);
}

void id_text(const uint8_t id[16], char ret[ID_TEXT_BYTES])
{
    for (int i = 0; i < 16; i++) snprintf(ret + 2 * i, 3, "%02x", id[i]);
}

bool id_parse(const char *text, uint8_t ret[16])
{
    for (int i = 0; i < 16; i++) {
        unsigned byte;

        if (sscanf(text + 2 * i, "%2x", &byte) != 1) return false;
        ret[i] = (uint8_t)byte;
    }
    return true;
}

/* ---- groups ---------------------------------------------------------------------------------- */

int wal_node_attach_logs(struct wal_node *w, struct error *error)
{
    uint32_t n = w->cluster != NULL ? w->map.n_initial : 1, each = store_n_partitions(w->store) / n;

    store_log_detach(&w->groups[0].log, w->store);
    STORE_RELEASE(w->groups[0].log.is_writable, w->cluster == NULL);
    for (uint32_t i = 0; i < n; i++)
        if (store_log_attach(&w->groups[i].log, w->store, i * each, each) != 0)
            return error_set(error, LOOM_E_NOMEM, "cannot open the WAL: out of memory");
    return 0;
}

void group_hold(struct group *group, uint32_t depth)
{
    struct group_map *map = &group->wal_node->map;
    const struct group_range range = group_map_range(map, group->index, depth);

    group_map_learn(map, group->index, depth);
    __atomic_store_n(&group->depth, depth, __ATOMIC_RELEASE);
    __atomic_store_n(&group->n_partitions, range.n, __ATOMIC_RELEASE);
    for (uint32_t i = range.first; i < range.first + range.n; i++)
        __atomic_store_n(&map->holders[i], group->index, __ATOMIC_RELEASE);
}

int group_attach(struct group *group, uint32_t n, struct error *error)
{
    struct store *store = group->wal_node->store;

    if (store_log_attach(&group->log, store, group->first_partition, n) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot open group %u: out of memory", group->index);
    for (uint32_t i = 0; i < n; i++) {
        struct partition *p = store_partition(store, group->first_partition + i);

        partition_apply(p, 0);
        p->watch_table = &group->versions.table;
        __atomic_store_n(&p->metadata, i == 0 ? &group->metadata : NULL, __ATOMIC_RELEASE);
        partition_unlock(p);
    }
    return 0;
}

/* check_ranges() checks that the groups of a snapshot have each partition exactly once. */
static int check_ranges(const struct wal_node *w, const struct snapshot_cut *cut,
                        struct error *error)
{
    bool is_held[STORE_PARTITIONS_MAX] = {false};
    uint32_t n_held = 0, n_distinct = 0;

    for (const struct snapshot_group *g = cut->groups; g < cut->groups + cut->n_groups; g++) {
        if (g->group == wal_node_membership_id(w)) continue;
        if (w->map.n_initial << g->depth > w->map.n_groups_max)
            return error_set(error, LOOM_E_CONFIG,
                             "storage.partitions is too small: it allows %u groups, but the groups "
                             "in %s have been split. Set it to at least %u",
                             w->map.n_groups_max, w->dir, w->map.n_initial << g->depth);
        if (!group_map_is_valid(&w->map, g->group, g->depth))
            return error_set(error, LOOM_E_CORRUPT,
                             "invalid snapshot in %s: group %u cannot have depth %u", w->dir,
                             g->group, g->depth);
        const struct group_range range = group_map_range(&w->map, g->group, g->depth);

        for (uint32_t i = range.first; i < range.first + range.n; i++, n_held++)
            n_distinct += !is_held[i], is_held[i] = true;
    }
    if (n_held == w->map.n_partitions && n_distinct == n_held) return 0;
    return error_set(error, LOOM_E_CORRUPT,
                     "invalid snapshot in %s: its groups overlap or leave out some slots", w->dir);
}

int wal_node_hold_groups(struct wal_node *w, const struct snapshot_cut *cut, struct error *error)
{
    int rc = cut != NULL ? check_ranges(w, cut, error) : 0;

    for (uint32_t i = 0; rc == 0 && i < wal_node_ids_max(w); i++) {
        struct group *group = &w->groups[i];

        store_log_detach(&group->log, w->store);
        STORE_RELAXED(group->depth, 0);
        STORE_RELAXED(group->n_partitions, 0);
        memset(group->splits, 0, sizeof group->splits);
        group->has_left = false;
    }
    for (uint32_t i = 0; rc == 0 && i < (cut != NULL ? cut->n_groups : w->map.n_initial); i++) {
        const struct snapshot_group first = {.group = (uint16_t)i};
        const struct snapshot_group *g = cut != NULL ? &cut->groups[i] : &first;
        struct group *group = &w->groups[g->group];

        if (g->group == wal_node_membership_id(w)) continue;
        group_hold(group, g->depth);
        memcpy(group->splits, g->splits, sizeof group->splits);
        group->has_left = g->has_left;
        rc = group_attach(group, group->n_partitions, error);
    }
    return rc;
}

int group_load_section(struct group *group, struct loom_slice section, struct error *error)
{
    switch (section.len > 0 ? section.data[0] : 0) {
    case STAGE_TAG: return stage_load(&group->stage, section, error);
    case METADATA_TAG: return metadata_load_section(&group->metadata, section, error);
    case REPLIES_TAG: return replies_load(&group->replies, section, error);
    default: return dedup_load(&group->dedup, section, error);
    }
}

void group_clear_sections(struct group *group)
{
    /* A leader may be repaired within its term, and must not give out a version twice. */
    uint64_t versions_clock = group->versions.table.clock;

    dedup_clear(&group->dedup);
    versions_clear(&group->versions);
    group->versions.table.clock = versions_clock;
    stage_clear(&group->stage);
    metadata_clear(&group->metadata);
    replies_clear(&group->replies);
}

void group_clear_partition(struct group *group, uint32_t i)
{
    struct partition *p = store_partition(group->wal_node->store, group->first_partition + i);

    partition_apply(p, 0); /* No key is looked up, so the time is irrelevant. */
    partition_clear(p, -1);
    partition_unlock(p);
}

/* No leader prevents the growth, because it evicts other keys than this member has. */
bool group_keeps_rest(struct group *group)
{
    if (group->keeps_rest && load_is_tight(0) && load_exceeds_limit(group->wal_node->store)) {
        STORE_RELAXED(group->keeps_rest, false);
        for (uint32_t i = 0; i < group->n_partitions; i++) group_clear_partition(group, i);
    }
    return group->keeps_rest;
}

void group_clear(struct group *group)
{
    for (uint32_t i = 0; i < group->n_partitions; i++) group_clear_partition(group, i);
    group_clear_sections(group);
}

uint32_t group_set_count(const struct group_set *set)
{
    uint32_t n = 0;

    for (size_t w = 0; w < GROUP_SET_WORDS; w++) n += (uint32_t)__builtin_popcountll(set->bits[w]);
    return n;
}

uint32_t group_set_next(const struct group_set *set, uint32_t i)
{
    for (uint32_t w = i / 64; w < GROUP_SET_WORDS; w++) {
        uint64_t bits = set->bits[w];

        if (w == i / 64) bits &= ~0ull << (i % 64);
        if (bits != 0) return w * 64 + (uint32_t)__builtin_ctzll(bits);
    }
    return WAL_NODE_IDS_MAX;
}
