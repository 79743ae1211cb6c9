/* This file rebuilds the Raft logs of a cluster node from the WAL (history.h). */
#include "plugins/internal/cluster/node/history.h"

#include <inttypes.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/cluster/membership/membership.h"

/* The state of one group, as far as the WAL has been read. */
struct past {
    /* These are 0 if there is no snapshot. */
    uint64_t snapshot_index, snapshot_term, config_index;
    char *config;
    size_t config_bytes;
    bool left; /* True if the node appears to have left the group (see past_reset()). */
    /* Index of an entry that lacks its predecessors, or 0. Later frames must resolve the gap. */
    uint64_t gap;
    uint64_t current_term, vote;
    uint64_t applied, applied_term;
    /* The entries after the snapshot. The payloads of applied entries are freed and remain only on
     * disk. */
    struct raft_entry *entries;
    uint64_t *positions, *batch_positions;
    uint64_t n, capacity;
};

struct history {
    struct wal_node *wal_node;
    uint64_t batch_position; /* WAL position at which the current atomic batch begins. */
    uint64_t single_until;   /* The WAL before this position was written by a standalone node. */
    bool in_batch;
    bool standalone;            /* True if a standalone node wrote the current frame. */
    bool from_other_node;       /* True if another node took the snapshot. */
    bool has_standalone_writes; /* True if writes of a standalone node have been applied. */
    struct past past[CLUSTER_GROUPS_MAX];
};

struct history *history_open(struct wal_node *w, struct error *error)
{
    struct history *h = mem_zalloc(MEM_OTHER, sizeof *h);

    if (h == NULL) {
        error_set(error, LOOM_E_NOMEM, "recovery failed: out of memory");
        return NULL;
    }
    h->wal_node = w;
    h->single_until = w->cluster->membership->identity_file->state == CLUSTER_FILE_NOTHING
                          ? UINT64_MAX
                          : w->cluster->membership->identity_file->single_until;
    return h;
}

static void drop_payload(struct raft_entry *entry)
{
    mem_free(MEM_LOG, (void *)(uintptr_t)entry->payload.data);
    entry->payload.data = NULL;
}

static void past_truncate(struct past *past, uint64_t n)
{
    while (past->n > n) drop_payload(&past->entries[--past->n]);
}

static void past_free(struct past *past)
{
    past_truncate(past, 0);
    mem_free(MEM_LOG, past->entries);
    mem_free(MEM_LOG, past->positions);
    mem_free(MEM_LOG, past->batch_positions);
    mem_free(MEM_LOG, past->config);
    memset(past, 0, sizeof *past);
}

void history_close(struct history *h)
{
    if (h == NULL) return;
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++) past_free(&h->past[i]);
    mem_free(MEM_OTHER, h);
}

static char *copy_payload(struct loom_slice bytes)
{
    char *at = mem_alloc(MEM_LOG, bytes.len + 1);

    if (at != NULL && bytes.len > 0) memcpy(at, bytes.data, bytes.len);
    return at;
}

int history_begin(struct history *h, const struct snapshot_group *group, bool from_other_node,
                  struct error *error)
{
    struct past *past = &h->past[group->group];

    h->from_other_node = from_other_node;
    past_free(past);
    past->snapshot_index = past->applied = group->index;
    past->snapshot_term = past->applied_term = group->term;
    past->config_index = group->config_index;
    past->current_term = group->current_term;
    past->vote = group->vote;
    past->config = copy_payload(group->config);
    past->config_bytes = group->config.len;
    return past->config != NULL ? 0
                                : error_set(error, LOOM_E_NOMEM, "recovery failed: out of memory");
}

/* ---- entries --------------------------------------------------------------------------------- */

static bool past_grow(struct past *past)
{
    uint64_t capacity = past->capacity ? past->capacity * 2 : 64;
    void *entries, *positions, *batch_positions;

    if (past->n < past->capacity) return true;
    entries = mem_realloc(MEM_LOG, past->entries, capacity * sizeof *past->entries);
    if (entries != NULL) past->entries = entries;
    positions = mem_realloc(MEM_LOG, past->positions, capacity * sizeof *past->positions);
    if (positions != NULL) past->positions = positions;
    batch_positions =
        mem_realloc(MEM_LOG, past->batch_positions, capacity * sizeof *past->batch_positions);
    if (batch_positions != NULL) past->batch_positions = batch_positions;
    if (entries == NULL || positions == NULL || batch_positions == NULL) return false;
    past->capacity = capacity;
    return true;
}

/* join_parts() returns the payload that consists of n entries. If n > 1, it is a copy that the
 * caller frees through *ret_copy. Without memory, it sets error, and the result's data is NULL. */
static struct loom_slice join_parts(const struct raft_entry *entries, size_t n, char **ret_copy,
                                    struct error *error)
{
    size_t bytes = 0;

    *ret_copy = NULL;
    if (n == 1) return entries->payload;
    for (size_t i = 0; i < n; i++)
        if (entries[i].type != RAFT_CONFIG) bytes += entries[i].payload.len;
    char *end = *ret_copy = mem_alloc(MEM_LOG, bytes + 1);

    if (end == NULL)
        error_set(error, LOOM_E_NOMEM, "cannot replay a log entry of %zu bytes: out of memory",
                  bytes);
    for (size_t i = 0; i < n && end != NULL; i++)
        if (entries[i].type != RAFT_CONFIG)
            end = mempcpy(end, entries[i].payload.data, entries[i].payload.len);
    return slice_of(*ret_copy, bytes);
}

/* check_types() fails if the group's last entry completes a payload that needs a missing data type.
 * The entry may be committed only after recovery, when it is too late to refuse the start. */
static int check_types(const struct history *h, uint16_t group, struct error *error)
{
    const struct past *past = &h->past[group];
    const struct raft_entry *last = &past->entries[past->n - 1], *first = last;
    char *copy;

    if (last->type != RAFT_COMMAND || group == wal_node_membership_id(h->wal_node)) return 0;
    while (first->index > past->applied + 1 && first[-1].term == last->term &&
           (first[-1].type == RAFT_PART || first[-1].type == RAFT_CONFIG))
        first--;
    struct loom_slice payload = join_parts(first, (size_t)(last - first) + 1, &copy, error);

    if (payload.data == NULL) return LOOM_E_NOMEM;
    int rc = apply_check(payload, error);

    mem_free(MEM_LOG, copy);
    if (rc != LOOM_E_CONFIG) return 0;
    return error_wrap(error, "cannot replay group %u, entry %" PRIu64, group, last->index);
}

static int add_entry(struct history *h, const struct wal_frame *frame, struct error *error)
{
    struct past *past = &h->past[frame->group];
    uint64_t last = past->snapshot_index + past->n;
    char *payload;

    /* The snapshot covers this entry, which overwrote the unapplied entries read so far. */
    if (frame->index <= past->snapshot_index) {
        past_truncate(past, past->applied - past->snapshot_index);
        past->gap = 0;
        return 0;
    }
    /* Reading starts at the oldest position that any group needs. For this group, that part of the
     * WAL may hold the tail of entries that were discarded before the snapshot. Either a later
     * leader overwrote them, and its entries come next, or they belong to an earlier membership
     * that a WAL_RESET ended. */
    /* The start of a log from before a split belongs to an earlier membership too. */
    bool precedes_split = frame->index == 1 && h->wal_node->groups[frame->group].depth > 0 &&
                          frame->term < past->current_term;

    if (frame->index > last + 1 || precedes_split) {
        if (past->gap == 0) past->gap = frame->index;
        return 0;
    }
    past->gap = 0;
    if (frame->index <= past->applied)
        return error_set(error, LOOM_E_CORRUPT,
                         "corrupt Raft log: group %u overwrites entry %" PRIu64
                         ", which was already committed",
                         frame->group, frame->index);
    past_truncate(past, frame->index - past->snapshot_index - 1);
    payload = copy_payload(frame->payload);
    if (payload == NULL || !past_grow(past)) {
        mem_free(MEM_LOG, payload);
        return error_set(error, LOOM_E_NOMEM, "recovery failed: out of memory");
    }
    past->entries[past->n] =
        (struct raft_entry){frame->index, frame->term, (enum raft_entry_type)frame->type,
                            slice_of(payload, frame->payload.len)};
    past->positions[past->n] = frame->position;
    past->batch_positions[past->n++] = h->batch_position;
    return check_types(h, frame->group, error);
}

static int apply_payload(struct history *h, uint16_t group, uint64_t index,
                         struct loom_slice payload, uint64_t *ret_stamp_ms, struct error *error)
{
    struct group *g = &h->wal_node->groups[group];
    struct applied applied = {0};
    int rc;

    if (group == wal_node_membership_id(h->wal_node))
        rc = membership_table_apply(h->wal_node->cluster, index, payload, error);
    else rc = apply_log_entry(g, !h->standalone, payload, &applied, error);
    if (rc != 0) return error_wrap(error, "cannot replay group %u, entry %" PRIu64, group, index);
    if (applied.mismatches != 0)
        LOG_WARN("cluster",
                 "log entry does not match the data: group %u, entry %" PRIu64
                 ". The next scrub compares this copy with the other members",
                 group, index);
    apply_notes(g, applied.notes, false);
    h->has_standalone_writes |= h->standalone;
    if (applied.timestamp_ms > *ret_stamp_ms) *ret_stamp_ms = applied.timestamp_ms;
    METRIC_ADD(h->wal_node->replayed, applied.n_records);
    return 0;
}

/* apply_entries() applies the payload that consists of n entries, unless it is unfinished. */
static int apply_entries(struct history *h, uint16_t group, const struct raft_entry *entries,
                         size_t n, uint64_t *ret_stamp_ms, struct error *error)
{
    char *copy;

    if (entries[n - 1].type != RAFT_COMMAND) return 0;
    struct loom_slice payload = join_parts(entries, n, &copy, error);

    if (payload.data == NULL) return LOOM_E_NOMEM;
    int rc = apply_payload(h, group, entries[n - 1].index, payload, ret_stamp_ms, error);

    mem_free(MEM_LOG, copy);
    return rc;
}

/* payload_length() returns the number of entries that form the first payload, or 0 if it continues
 * after the first n entries. The rules are those of group/member_apply.c. */
static size_t payload_length(const struct raft_entry *entries, size_t n)
{
    if (entries[0].type != RAFT_PART) return 1;
    for (size_t i = 1; i < n; i++) {
        if (entries[i].term != entries[0].term || entries[i].type == RAFT_BARRIER) return i;
        if (entries[i].type == RAFT_COMMAND) return i + 1;
    }
    return 0;
}

/* begin_child() starts the child's history at the split, which is the parent's next entry. */
static int begin_child(struct history *h, const struct past *parent, const struct group *child,
                       struct split_point point, struct error *error)
{
    const struct past *before = &h->past[child->index];
    struct snapshot_group start = {.group = child->index,
                                   .index = point.index,
                                   .term = point.term,
                                   .config_index = parent->config_index,
                                   .config = slice_of(parent->config, parent->config_bytes),
                                   .current_term = before->current_term,
                                   .vote = before->vote};

    for (const struct raft_entry *e = parent->entries; e->index < point.index; e++)
        if (e->type == RAFT_CONFIG) start.config_index = e->index, start.config = e->payload;
    return history_begin(h, &start, h->from_other_node, error);
}

/* replay_split() halves the group if the entry is a split. */
static int replay_split(struct history *h, uint16_t id, const struct raft_entry *entry,
                        struct error *error)
{
    const struct split_point point = {entry->index, entry->term};
    struct group *group = &h->wal_node->groups[id], *child;

    if (entry->type != RAFT_BARRIER || split_depth_of(entry->payload) != group->depth + 1) return 0;
    int rc = split_check_unsharded(group, entry->payload, error);

    if (rc == 0) rc = split_move_data(group, true, &child, error);
    if (rc == 0) rc = begin_child(h, &h->past[id], child, point, error);
    if (rc == 0) split_hold(group, child, &point);
    return rc;
}

/* history_commit() applies the group's entries up to `index`. The payloads of configuration entries
 * stay in memory, because the Raft engine needs them. */
static int history_commit(struct history *h, uint16_t group, uint64_t index, uint64_t *ret_stamp_ms,
                          struct error *error)
{
    struct past *past = &h->past[group];

    if (index > past->snapshot_index + past->n) index = past->snapshot_index + past->n;
    while (past->applied < index) {
        struct raft_entry *entry = &past->entries[past->applied - past->snapshot_index];
        size_t n = payload_length(entry, index - past->applied);
        int rc = n != 0 ? apply_entries(h, group, entry, n, ret_stamp_ms, error) : 0;

        if (n == 1 && rc == 0) rc = replay_split(h, group, entry, error);
        if (n == 0 || rc != 0) return rc;
        for (; n > 0; n--, entry++) {
            if (entry->type != RAFT_CONFIG) drop_payload(entry);
            past->applied = entry->index;
            past->applied_term = entry->term;
            h->wal_node->groups[group].n_entries++;
            METRIC_ADD(h->wal_node->entries_since_snapshot, 1);
        }
    }
    return 0;
}

/* past_fold() treats the applied entries as part of the snapshot, so that the Raft log begins after
 * them. This is required for entries of a standalone node, because they change the keys of all
 * groups and so cannot be replicated to other nodes. */
static void past_fold(struct past *past)
{
    for (uint64_t i = 0; i < past->n && past->entries[i].index <= past->applied; i++) {
        struct raft_entry *entry = &past->entries[i];

        if (entry->type != RAFT_CONFIG) continue;
        mem_free(MEM_LOG, past->config);
        past->config = (char *)(uintptr_t)entry->payload.data;
        past->config_bytes = entry->payload.len;
        past->config_index = entry->index;
        entry->payload.data = NULL;
    }
    past->snapshot_index = past->applied;
    past->snapshot_term = past->applied_term;
    past_truncate(past, 0);
}

/* past_reset() handles a WAL_RESET frame, which has two meanings.
 *
 * With index 0, the node left the group (member_forget()), and frame->term holds the last index of
 * its log at that time. The loaded snapshot may date from before the node left, or from after it
 * rejoined. If the snapshot is beyond that last index, it is from after. Otherwise the following
 * frames decide, because rejoining starts with an installed snapshot or with entry 1.
 *
 * With any other index, the node began to install a snapshot. If the installation completed, the
 * loaded snapshot covers that index. An earlier snapshot that covers it is equally valid, because
 * committed entries never differ. If the installation did not complete, the frame is ignored. */
static void past_reset(struct past *past, const struct wal_frame *frame)
{
    if (frame->index > 0) {
        if (frame->index > past->snapshot_index) return;
        past_truncate(past, 0);
        past->left = false;
        past->gap = 0;
    } else if (past->snapshot_index <= frame->term) {
        past_fold(past);
        past->left = true;
        past->gap = 0;
    }
}

/* history_leave() discards the group's data if the node left the group and did not rejoin with a
 * snapshot. */
static void history_leave(struct history *h, uint16_t group)
{
    struct past *past = &h->past[group];
    uint64_t term = past->current_term, vote = past->vote;

    if (!past->left) return;
    group_clear(&h->wal_node->groups[group]);
    if (group == wal_node_membership_id(h->wal_node))
        membership_table_load(h->wal_node->cluster, slice_of("", 0), NULL);
    past_free(past);
    past->current_term = term;
    past->vote = vote;
}

/* replay_empty_split() halves a group of which this node had no replica. If the group has entries
 * here, the snapshot that the node installed later was lost, or was never complete. */
static int replay_empty_split(struct history *h, const struct wal_frame *frame, struct error *error)
{
    struct group *group = &h->wal_node->groups[frame->group], *child;
    const struct past *past = &h->past[frame->group];

    if (group->n_partitions == 0 || frame->term != group->depth + 1) return 0;
    history_leave(h, frame->group);
    if (past->snapshot_index + past->n > 0) return 0;
    int rc = split_move_data(group, false, &child, error);

    if (rc == 0) split_hold(group, child, NULL);
    return rc;
}

int history_frame(struct history *h, const struct wal_frame *frame, bool last,
                  uint64_t *ret_stamp_ms, struct error *error)
{
    struct past *past = &h->past[frame->group];
    int rc = 0;

    if (!h->in_batch) h->batch_position = frame->position;
    h->in_batch = !last;
    h->standalone = frame->position < h->single_until;
    switch (frame->kind) {
    case WAL_ENTRY:
        history_leave(h, frame->group);
        rc = add_entry(h, frame, error);
        if (rc != 0 || !h->standalone || past->n == 0) break;
        rc = history_commit(h, frame->group, frame->index, ret_stamp_ms, error);
        if (rc == 0) past_fold(past);
        break;
    case WAL_META:
        if (frame->term >= past->current_term) {
            past->current_term = frame->term;
            past->vote = frame->index;
        }
        break;
    case WAL_RESET:
        h->wal_node->groups[frame->group].has_left |= frame->index == 0;
        past_reset(past, frame);
        break;
    case WAL_COMMIT:
        rc = frame->term != 0 ? replay_empty_split(h, frame, error)
                              : history_commit(h, frame->group, frame->index, ret_stamp_ms, error);
        break;
    default: break;
    }
    return rc;
}

/* ---- starting -------------------------------------------------------------------------------- */

static struct raft_boot boot_of(struct past *past)
{
    uint64_t last_term = past->n > 0 ? past->entries[past->n - 1].term : past->snapshot_term;

    if (past->current_term < last_term) past->current_term = last_term;
    return (struct raft_boot){.current_term = past->current_term,
                              .vote = past->vote,
                              .snapshot_index = past->snapshot_index,
                              .snapshot_term = past->snapshot_term,
                              .config = slice_of(past->config, past->config_bytes),
                              .config_index = past->config_index,
                              .n_entries = past->n,
                              .entries = past->entries};
}

static int start_member(struct history *h, uint32_t i, struct error *error)
{
    struct past *past = &h->past[i];
    struct raft_config config;
    struct member_boot boot = {.boot = boot_of(past),
                               .applied = past->applied,
                               .applied_term = past->applied_term,
                               .positions = past->positions,
                               .batch_positions = past->batch_positions};
    int rc = raft_boot_config(&boot.boot, &config, error);

    if (rc == 0 && h->wal_node->groups[i].lacks_keys && past->applied == 0)
        STORE_RELEASE(h->wal_node->groups[i].lacks_keys, false);
    /* A sole voter must start a new term. Otherwise it would lead again in the term from before the
     * crash, and could write new entries with the same index and term as entries that a learner
     * already has. */
    if (rc == 0 && raft_is_sole_voter(&config, h->wal_node->self)) {
        struct wal_frame meta = {.kind = WAL_META, .group = (uint16_t)i};

        meta.term = ++boot.boot.current_term;
        meta.index = boot.boot.vote = h->wal_node->self;
        rc = wal_node_write_durably(h->wal_node, &meta, 1, error);
    }
    if (rc == 0) rc = member_open(&h->wal_node->groups[i], &boot, error);
    if (rc == 0 && h->wal_node->groups[i].lacks_keys) check_await_keys(&h->wal_node->groups[i]);
    past_free(past);
    return rc;
}

/* outdate_snapshots() must run when a standalone node becomes a member. That node has logged all
 * writes in group 0, so a snapshot may have the last index of another group and still lack its
 * latest writes. One more entry in each group ensures that such a snapshot is never sent to a
 * member. */
static int outdate_snapshots(struct history *h, bool is_from_backup, uint64_t *ret_stamp_ms,
                             struct error *error)
{
    struct wal_node *w = h->wal_node;
    struct wal_frame *frames = mem_zalloc(MEM_OTHER, 2 * w->map.n_initial * sizeof *frames);
    size_t n = 0;
    int rc = 0;

    if (frames == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot start the Raft groups: out of memory");
    for (uint16_t i = 1; rc == 0 && i < w->map.n_initial; i++) {
        struct raft_boot boot = boot_of(&h->past[i]);
        struct raft_config config;

        rc = raft_boot_config(&boot, &config, error);
        /* bootstrap.c reports a member that has only lost the file `cluster`. */
        if (rc != 0 || !(is_from_backup || raft_is_sole_voter(&config, w->self))) continue;
        frames[n++] = (struct wal_frame){
            .kind = WAL_META, .group = i, .index = w->self, .term = boot.current_term + 1};
        frames[n++] = (struct wal_frame){.kind = WAL_ENTRY,
                                         .type = RAFT_BARRIER,
                                         .group = i,
                                         .index = boot.snapshot_index + boot.n_entries + 1,
                                         .term = boot.current_term + 1};
    }
    if (rc == 0 && n > 0) rc = wal_node_write_durably(w, frames, n, error);
    for (size_t i = 0; rc == 0 && i < n; i++)
        rc = history_frame(h, &frames[i], i == n - 1, ret_stamp_ms, error);
    mem_free(MEM_OTHER, frames);
    return rc;
}

/* ---- unsafe recovery: force_new_cluster.c ---------------------------------------------------- */

/* is_restored() sets *ret to true if the data directory holds a backup of another node and no group
 * lists this node as a member. */
static int is_restored(struct history *h, bool *ret, struct error *error)
{
    struct raft_config config;

    *ret = h->from_other_node &&
           h->wal_node->cluster->membership->identity_file->state == CLUSTER_FILE_NOTHING;
    for (uint32_t i = 0; *ret && i < wal_node_n_ids(h->wal_node); i++) {
        struct raft_boot boot = boot_of(&h->past[i]);
        int rc = raft_boot_config(&boot, &config, error);

        if (rc != 0) return rc;
        for (uint32_t k = 0; k < config.n; k++) *ret &= config.members[k].id != h->wal_node->self;
    }
    return 0;
}

/* build_detach_frames() builds the WAL frames that make this node the only member of group i, in a
 * new term. It returns the number of frames. */
static size_t build_detach_frames(struct history *h, uint32_t i, struct wal_frame *frames)
{
    struct wal_node *w = h->wal_node;
    struct past *past = &h->past[i];
    uint64_t last = past->snapshot_index + past->n;

    boot_of(past); /* This raises current_term to at least the term of the last entry. */
    past->current_term++;
    past->vote = w->self;
    frames[0] = (struct wal_frame){
        .kind = WAL_META, .group = (uint16_t)i, .index = past->vote, .term = past->current_term};
    frames[1] = (struct wal_frame){.kind = WAL_ENTRY,
                                   .type = RAFT_CONFIG,
                                   .group = (uint16_t)i,
                                   .index = last + 1,
                                   .term = past->current_term,
                                   .payload = slice_of(w->config_payload, w->config_bytes)};
    return 2;
}

/* append_detach_command() appends the entry that removes all other nodes from the membership table.
 * The last frame in `frames` must be the configuration entry of the membership group. */
static int append_detach_command(struct history *h, struct wal_frame *frames, size_t *n,
                                 char *command, struct error *error)
{
    int bytes = force_command(h->wal_node->cluster, command, error);

    if (bytes < 0) return bytes;
    frames[*n] = frames[*n - 1];
    frames[*n].type = RAFT_COMMAND;
    frames[*n].index++;
    frames[(*n)++].payload = slice_of(command, (size_t)bytes);
    return 0;
}

/* commit_forced() applies all entries of the groups in which this node becomes the sole voter. The
 * whole log of a sole voter is committed. */
static int commit_forced(struct history *h, uint64_t *ret_stamp_ms, struct error *error)
{
    int rc = 0;

    h->standalone = false;
    for (uint32_t i = 0; rc == 0 && i < wal_node_n_ids(h->wal_node); i++)
        if (force_is_sole_voter(h->wal_node->cluster, i))
            rc = history_commit(h, (uint16_t)i, UINT64_MAX, ret_stamp_ms, error);
    return rc;
}

static int history_detach(struct history *h, uint64_t *ret_stamp_ms, struct error *error)
{
    struct wal_node *w = h->wal_node;
    char command[MEMBERS_COMMAND_BYTES];
    struct wal_frame *frames =
        mem_zalloc(MEM_OTHER, (2 * wal_node_ids_max(w) + 1) * sizeof *frames);
    int rc = frames != NULL
                 ? commit_forced(h, ret_stamp_ms, error)
                 : error_set(error, LOOM_E_NOMEM, "cannot start the Raft groups: out of memory");
    size_t n = 0;

    for (uint32_t i = 0; rc == 0 && i < wal_node_n_ids(w); i++)
        if (force_is_sole_voter(w->cluster, i) &&
            (i == wal_node_membership_id(w) || w->groups[i].n_partitions > 0))
            n += build_detach_frames(h, i, frames + n);
    if (rc == 0 && force_is_new_cluster(w->cluster))
        rc = append_detach_command(h, frames, &n, command, error);
    if (rc == 0 && n > 0) {
        rc = wal_node_write_durably(w, frames, n, error);
        /* Process the written frames as if they had been read from the WAL. */
        h->batch_position = frames[0].position;
        for (size_t i = 0; rc == 0 && i < n; i++)
            if (frames[i].kind == WAL_ENTRY) rc = add_entry(h, &frames[i], error);
        if (rc == 0) rc = commit_forced(h, ret_stamp_ms, error);
        if (rc == 0) rc = force_done(w->cluster, error);
    }
    mem_free(MEM_OTHER, frames);
    return rc;
}

bool history_is_sole_copy(const struct history *h)
{
    for (uint32_t i = 0; i < wal_node_n_ids(h->wal_node); i++)
        if (force_is_sole_voter(h->wal_node->cluster, i)) return true;
    return h->single_until == UINT64_MAX;
}

int history_start(struct history *h, uint64_t *ret_stamp_ms, struct error *error)
{
    bool restored;
    int rc;

    for (uint32_t i = 0; i < wal_node_ids_max(h->wal_node); i++) {
        history_leave(h, (uint16_t)i);
        if (h->past[i].gap > 0)
            return error_set(
                error, LOOM_E_CORRUPT,
                "corrupt Raft log: entries are missing in group %u, where entry %" PRIu64
                " follows entry %" PRIu64,
                i, h->past[i].gap, h->past[i].snapshot_index + h->past[i].n);
    }
    for (uint32_t i = 1; h->has_standalone_writes && i < h->wal_node->map.n_initial; i++)
        group_timestamp(&h->wal_node->groups[i], group_timestamp(&h->wal_node->groups[0], 0));
    rc = is_restored(h, &restored, error);
    if (rc == 0 && h->has_standalone_writes && h->single_until == UINT64_MAX)
        rc = outdate_snapshots(h, restored, ret_stamp_ms, error);
    h->wal_node->cluster->membership->recovered = wal_position(h->wal_node->log);
    if (rc == 0 && restored) rc = force_new_cluster(h->wal_node->cluster, error);
    if (rc == 0) rc = history_detach(h, ret_stamp_ms, error);
    for (uint32_t i = 0; rc == 0 && i < wal_node_ids_max(h->wal_node); i++) {
        stall_lock(&h->wal_node->groups[i].lock);
        rc = start_member(h, i, error);
        pthread_mutex_unlock(&h->wal_node->groups[i].lock);
    }
    return rc;
}
