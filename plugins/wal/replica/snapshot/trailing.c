/* This file trims the Raft log of a group after a snapshot (trailing.h). */
#include "plugins/wal/replica/snapshot/trailing.h"

#include "plugins/wal/replica/snapshot/install.h"

/* Some entries before a snapshot are kept, so that a slightly lagging member does not need the
 * whole snapshot. They must lie within the last TRAILING_BYTES of the WAL, and their number is
 * limited by TRAILING_ENTRIES. */
#define TRAILING_BYTES (64ull << 20)
#define TRAILING_ENTRIES 262144u /* This limit is divided among the groups. */
#define TRAILING_SHARES 16u      /* The limit is divided by at most this number. */
/* Maximum number of entries kept for a member that is receiving a snapshot. Their index takes 40
 * MiB. */
#define KEPT_MAX (1u << 20)
/* An idle group prevents the WAL from being released while it retains old entries for its members.
 * Its leader therefore appends a no-op entry when the WAL has grown by TRAILING_BYTES. A follower
 * stops waiting for that entry when the WAL has grown by IDLE_FACTOR times as much. */
#define IDLE_FACTOR 16

static uint64_t trailing_bytes(const struct replica *r)
{
    return r->settings.trailing_bytes != 0 ? r->settings.trailing_bytes : TRAILING_BYTES;
}

static uint64_t trailing_entries(const struct replica *r)
{
    if (r->settings.trailing_entries != 0) return r->settings.trailing_entries;
    return TRAILING_ENTRIES / (r->n_groups < TRAILING_SHARES ? r->n_groups : TRAILING_SHARES);
}

uint64_t trailing_position(struct group *group, struct snapshot_group *ret)
{
    const struct member *m = group->member;

    *ret = (struct snapshot_group){.group = group->index};
    /* This node has never been a member of the group. */
    if (m == NULL || group->raft == NULL) return UINT64_MAX;
    ret->current_term = raft_term(group->raft);
    ret->vote = m->election.vote;
    if (group->applied > 0) {
        ret->index = group->applied;
        ret->term = group->applied_term;
        ret->config_index = raft_config_committed(group->raft, ret->index, &ret->config);
    }
    if (!cache_has(&m->cache, group->applied + 1)) return UINT64_MAX;
    const struct cached_entry *next = cache_at(&m->cache, group->applied + 1);

    /* Recovery can start only at the beginning of an atomic batch. */
    return next->position - next->batch_offset;
}

/* first_kept() returns the index of the oldest entry to retain after a snapshot up to `index`. */
static uint64_t first_kept(const struct group *group, uint64_t index)
{
    const struct replica *r = group->replica;
    const struct cache *cache = &group->member->cache;
    uint64_t end = wal_position(r->log), low, high = index + 1;
    uint64_t from = end > trailing_bytes(r) ? end - trailing_bytes(r) : 0;
    uint64_t needed = install_first_needed(r->cluster, group->index);

    if (index < cache->first || index > cache->last) return index + 1;
    low = high > trailing_entries(r) ? high - trailing_entries(r) : 1;
    if (low < cache->first) low = cache->first;
    while (low < high) { /* Binary search works because WAL positions increase with the index. */
        uint64_t middle = low + (high - low) / 2;

        if (cache_at(cache, middle)->position < from) low = middle + 1;
        else high = middle;
    }
    if (needed < high) high = needed;
    if (index >= KEPT_MAX && high < index + 1 - KEPT_MAX) high = index + 1 - KEPT_MAX;
    return high < cache->first ? cache->first : high;
}

/* propose_noop() keeps an idle group from holding back the release of the WAL (see IDLE_FACTOR). */
static void propose_noop(struct group *group, uint64_t index)
{
    const struct replica *r = group->replica;
    struct cache *cache = &group->member->cache;
    uint64_t idle;

    if (cache->first > cache->last || cache->last > index) return;
    idle = wal_position(r->log) - cache_at(cache, cache->first)->position;
    if (idle < trailing_bytes(r)) return;
    if (member_leads(group)) {
        if (member_submit_barrier(group, slice_of(NULL, 0)) == 0) return;
        member_advance(NULL, group);
        wal_sync_soon(r->log);
    } else if (idle > IDLE_FACTOR * trailing_bytes(r)) {
        cache_release(cache, index + 1);
    }
}

int trailing_trim(struct group *group, const struct snapshot_group *g, struct error *error)
{
    struct member *m = group->member;
    struct raft_update update;
    int rc;

    if (m == NULL || group->raft == NULL || g->index == 0) return 0;
    if (member_installing(m)) {
        install_snapshot_done(group->replica->cluster, group, g->index);
        return 0;
    }
    /* Report the durable entries first, because the Raft engine ignores a snapshot beyond them. */
    member_advance(NULL, group);
    rc = raft_snapshot_taken(group->raft, g->index, g->term,
                             g->index + 1 - first_kept(group, g->index), g->config, g->config_index,
                             clock_boot_ms(), &update, error);
    if (rc != 0) return rc;
    member_handle_ready(group, &update);
    cache_release(&m->cache, raft_first_index(group->raft));
    propose_noop(group, g->index);
    return 0;
}

uint64_t trailing_wal_needed(const struct group *group)
{
    const struct cache *cache = group->member != NULL ? &group->member->cache : NULL;

    if (cache == NULL || cache->first > cache->last) return UINT64_MAX;
    return cache_at(cache, cache->first)->position;
}
