/* This file trims the Raft log of a group after a snapshot (trailing.h). */
#include "plugins/internal/cluster/snapshot/trailing.h"

#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/snapshot/install.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/snapshot/bound.h"

/* Some entries before a snapshot are kept, so that a slightly lagging member does not need the
 * whole snapshot. They must lie within the last TRAILING_BYTES and the last interval (bound.h) of
 * the WAL, and their number is limited by TRAILING_ENTRIES. */
#define TRAILING_BYTES (64ull << 20)
#define TRAILING_ENTRIES 262144u /* This limit is divided among the groups. */
#define TRAILING_SHARES 16u      /* The limit is divided by at most this number. */
/* Maximum number of entries kept for a member that is receiving a snapshot. Their index takes 40
 * MiB. They must also lie within the last BOUND_INTERVALS intervals of the WAL. */
#define KEPT_MAX (1u << 20)
/* An idle group prevents the WAL from being released while it retains old entries for its members.
 * Its leader therefore appends a no-op entry when the WAL has grown by TRAILING_BYTES. A follower
 * stops waiting for that entry when the WAL has grown by IDLE_FACTOR times as much. */
#define IDLE_FACTOR 16
#define MOVED_BYTES_MAX (256u << 20) /* Size limit of the entries that move_uncommitted() copies. */

static uint64_t trailing_bytes(const struct wal_node *w)
{
    uint64_t interval = LOAD_RELAXED(w->limits.interval_bytes);

    if (w->settings.trailing_bytes != 0) return w->settings.trailing_bytes;
    return interval != 0 && interval < TRAILING_BYTES ? interval : TRAILING_BYTES;
}

static uint64_t trailing_entries(const struct wal_node *w)
{
    if (w->settings.trailing_entries != 0) return w->settings.trailing_entries;
    return TRAILING_ENTRIES /
           (wal_node_n_groups(w) < TRAILING_SHARES ? wal_node_n_groups(w) : TRAILING_SHARES);
}

uint64_t trailing_position(struct group *group, struct snapshot_group *ret)
{
    const struct member *m = group->member;

    *ret = (struct snapshot_group){
        .group = group->index, .depth = group->depth, .has_left = group->has_left};
    memcpy(ret->splits, group->splits, sizeof ret->splits);
    /* This node has never been a member of the group. */
    if (m == NULL || group->raft == NULL) return UINT64_MAX;
    ret->current_term = raft_term(group->raft);
    ret->vote = m->election.vote;
    if (group->applied > 0) {
        ret->index = group->applied;
        ret->term = group->applied_term;
        ret->config_index = raft_config_committed(group->raft, ret->index, &ret->config);
    }
    if (!entry_cache_has(&m->cache, group->applied + 1)) return UINT64_MAX;
    const struct cached_entry *next = entry_cache_at(&m->cache, group->applied + 1);

    /* Recovery can start only at the beginning of an atomic batch. */
    return next->position - next->batch_offset;
}

/* first_within() returns the first index in [low, high) whose entry lies within the last `bytes` of
 * the WAL, or high if there is none. WAL positions increase with the index. */
static uint64_t first_within(const struct group *group, uint64_t low, uint64_t high, uint64_t bytes)
{
    const struct entry_cache *cache = &group->member->cache;
    uint64_t end = wal_position(group->wal_node->log), from = end > bytes ? end - bytes : 0;

    if (low < cache->first) low = cache->first;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;

        if (entry_cache_at(cache, middle)->position < from) low = middle + 1;
        else high = middle;
    }
    return high;
}

/* first_kept() returns the index of the oldest entry to retain after a snapshot up to `index`. */
static uint64_t first_kept(const struct group *group, uint64_t index)
{
    const struct wal_node *w = group->wal_node;
    const struct entry_cache *cache = &group->member->cache;
    uint64_t interval = LOAD_RELAXED(w->limits.interval_bytes), low, high = index + 1;
    uint64_t needed = install_first_needed(w->cluster, group->index);

    if (index < cache->first || index > cache->last) return index + 1;
    low = high > trailing_entries(w) ? high - trailing_entries(w) : 1;
    high = first_within(group, low, high, trailing_bytes(w));
    if (needed < high)
        high = first_within(group, needed, high,
                            interval != 0 ? BOUND_INTERVALS * interval : UINT64_MAX);
    if (index >= KEPT_MAX && high < index + 1 - KEPT_MAX) high = index + 1 - KEPT_MAX;
    return high < cache->first ? cache->first : high;
}

/* propose_noop() keeps an idle group from holding back the release of the WAL (see IDLE_FACTOR). */
static void propose_noop(struct group *group, uint64_t index)
{
    const struct wal_node *w = group->wal_node;
    struct entry_cache *cache = &group->member->cache;
    uint64_t idle;

    if (cache->first > cache->last || cache->last > index) return;
    idle = wal_position(w->log) - entry_cache_at(cache, cache->first)->position;
    if (idle < trailing_bytes(w)) return;
    if (member_leads(group)) {
        if (member_request_barrier(group, slice_of(NULL, 0)) == 0) return;
        member_advance(NULL, group);
        wal_sync_soon(w->log);
    } else if (idle > IDLE_FACTOR * trailing_bytes(w)) {
        entry_cache_release(cache, index + 1);
    }
}

/* append_again() writes the n cached entries from index `first` on to the WAL again, and records
 * their new positions. frames has space for n frames, followed by their payloads. */
static void append_again(struct group *group, uint64_t first, size_t n, struct wal_frame *frames)
{
    struct entry_cache *cache = &group->member->cache;
    struct wal *log = group->wal_node->log;
    char *copy = (char *)(frames + n);
    struct error error;

    for (size_t i = 0; i < n; i++) {
        const struct cached_entry *at = entry_cache_at(cache, first + i);
        struct loom_slice payload;

        if (entry_cache_payload(cache, log, group->index, first + i, &payload, &error) != 0) return;
        if (payload.len > 0) memcpy(copy, payload.data, payload.len);
        frames[i] = (struct wal_frame){.kind = WAL_ENTRY,
                                       .type = at->type,
                                       .group = group->index,
                                       .index = first + i,
                                       .term = at->term,
                                       .payload = slice_of(copy, payload.len)};
        copy += payload.len;
    }
    /* The first frame replaces all of these entries, so they must form one atomic batch. */
    if (wal_append_deferred(log, frames, n) == 0) return;
    for (size_t i = 0; i < n; i++) {
        entry_cache_at(cache, first + i)->position = frames[i].position;
        entry_cache_at(cache, first + i)->batch_offset =
            (uint32_t)(frames[i].position - frames[0].position);
    }
    wal_sync_soon(log);
}

/* move_uncommitted() moves old entries that are still not committed to the end of the WAL. No
 * snapshot can cover them while their group has no quorum, so they would keep everything that the
 * other groups write after them. After a failure, the next snapshot tries again. */
static void move_uncommitted(struct group *group)
{
    const struct wal_node *w = group->wal_node;
    const struct entry_cache *cache = &group->member->cache;
    uint64_t interval = LOAD_RELAXED(w->limits.interval_bytes), first = group->applied + 1;
    uint64_t bytes = 0;
    bool has_uncommitted =
        group->commit < first && group->member->hinted < first && entry_cache_has(cache, first);

    if (interval == 0 || !has_uncommitted || !wal_accepts(w->log)) return;
    uint64_t age = wal_position(w->log) - entry_cache_at(cache, first)->position;
    size_t n = cache->last + 1 - first;

    for (size_t i = 0; i < n; i++)
        bytes += sizeof(struct wal_frame) + entry_cache_at(cache, first + i)->bytes;
    /* Moves must make up only a small part of the WAL, even if all groups need them. */
    if (age < interval || age / (2 * wal_node_n_groups(w)) < bytes ||
        bytes > headroom_part(3, MEM_LARGE_BYTES, MOVED_BYTES_MAX))
        return;
    struct wal_frame *frames = mem_alloc(MEM_LOG, bytes);

    if (frames != NULL) append_again(group, first, n, frames);
    mem_free(MEM_LOG, frames);
}

int trailing_trim(struct group *group, const struct snapshot_group *g, struct error *error)
{
    struct member *m = group->member;
    struct raft_update update;
    int rc;

    if (m != NULL) STORE_RELAXED(m->split.is_unsaved, false);
    if (m == NULL || group->raft == NULL || g->index == 0) return 0;
    if (member_installing(m)) {
        install_snapshot_done(group->wal_node->cluster, group, g->index);
        return 0;
    }
    /* Report the durable entries first, because the Raft engine ignores a snapshot beyond them. */
    member_advance(NULL, group);
    rc = raft_snapshot_taken(group->raft, g->index, g->term,
                             g->index + 1 - first_kept(group, g->index), g->config, g->config_index,
                             clock_boot_ms(), &update, error);
    if (rc != 0) return rc;
    member_handle_ready(group, &update);
    entry_cache_release(&m->cache, raft_first_index(group->raft));
    propose_noop(group, g->index);
    move_uncommitted(group);
    return 0;
}

uint64_t trailing_wal_needed(const struct group *group)
{
    const struct entry_cache *cache = group->member != NULL ? &group->member->cache : NULL;

    if (cache == NULL || cache->first > cache->last) return UINT64_MAX;
    return entry_cache_at(cache, cache->first)->position;
}
