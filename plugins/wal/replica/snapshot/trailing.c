/* trailing.c - see trailing.h. */
#include "plugins/wal/replica/snapshot/trailing.h"

#include "plugins/wal/replica/snapshot/install.h"

/* Entries before a snapshot that are kept for members that are a little behind, so that they need
 * not be sent all of it: as many as lie in so much of the log, and at most so many. */
#define TRAILING_BYTES (64ull << 20)
#define TRAILING_ENTRIES 262144u /* shared by the groups */
#define TRAILING_SHARES 16u      /* at most: with more groups no share is smaller */
#define KEPT_MAX (1u << 20)      /* for a member that is sent a snapshot; 40 MiB of places */
/* An idle group keeps the log from being released while it retains old entries for its members.
 * Its leader adds an entry when the log has grown by TRAILING_BYTES; the others stop waiting for
 * that entry when the log has grown by this many times as much. */
#define IDLE_TIMES 16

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
    if (m == NULL || group->adapter == NULL) return UINT64_MAX; /* it has never been a member */
    ret->current_term = adapter_term(group->adapter);
    ret->vote = m->election.vote;
    if (group->applied > 0) {
        ret->index = group->applied;
        ret->term = group->applied_term;
        ret->config_index = adapter_config_committed(group->adapter, ret->index, &ret->config);
    }
    if (!cache_has(&m->cache, group->applied + 1)) return UINT64_MAX;
    const struct cached *next = cache_at(&m->cache, group->applied + 1);

    return next->position - next->back; /* only where a bundle begins may a recovery */
}

/* first_kept - of the group's entries up to index, the oldest that stays at hand. */
static uint64_t first_kept(const struct group *group, uint64_t index)
{
    const struct replica *r = group->replica;
    const struct cache *cache = &group->member->cache;
    uint64_t end = log_position(r->log), low, high = index + 1;
    uint64_t from = end > trailing_bytes(r) ? end - trailing_bytes(r) : 0;
    uint64_t needed = install_keeps(r->cluster, group->index);

    if (index < cache->first || index > cache->last) return index + 1;
    low = high > trailing_entries(r) ? high - trailing_entries(r) : 1;
    if (low < cache->first) low = cache->first;
    while (low < high) { /* positions rise with the index */
        uint64_t middle = low + (high - low) / 2;

        if (cache_at(cache, middle)->position < from) low = middle + 1;
        else high = middle;
    }
    if (needed < high) high = needed;
    if (index >= KEPT_MAX && high < index + 1 - KEPT_MAX) high = index + 1 - KEPT_MAX;
    return high < cache->first ? cache->first : high;
}

/* propose_noop - in an idle group: see IDLE_TIMES. */
static void propose_noop(struct group *group, uint64_t index)
{
    const struct replica *r = group->replica;
    struct cache *cache = &group->member->cache;
    uint64_t idle;

    if (cache->first > cache->last || cache->last > index) return;
    idle = log_position(r->log) - cache_at(cache, cache->first)->position;
    if (idle < trailing_bytes(r)) return;
    if (member_leads(group)) {
        if (member_submit_barrier(group, slice_of(NULL, 0)) == 0) return;
        member_advance(NULL, group);
        log_sync_soon(r->log);
    } else if (idle > IDLE_TIMES * trailing_bytes(r)) {
        cache_release(cache, index + 1);
    }
}

int trailing_trim(struct group *group, const struct snapshot_group *g, struct error *error)
{
    struct member *m = group->member;
    struct adapter_update update;
    int rc;

    if (m == NULL || group->adapter == NULL || g->index == 0) return 0;
    if (member_installing(m)) {
        install_snapshot_done(group->replica->cluster, group, g->index);
        return 0;
    }
    member_advance(NULL, group); /* what is durable: a snapshot beyond that is none to the engine */
    rc = adapter_snapshot_taken(group->adapter, g->index, g->term,
                                g->index + 1 - first_kept(group, g->index), g->config,
                                g->config_index, clock_boot_ms(), &update, error);
    if (rc != 0) return rc;
    member_handle_ready(group, &update);
    cache_release(&m->cache, adapter_first_index(group->adapter));
    propose_noop(group, g->index);
    return 0;
}

uint64_t trailing_log_needed(const struct group *group)
{
    const struct cache *cache = group->member != NULL ? &group->member->cache : NULL;

    if (cache == NULL || cache->first > cache->last) return UINT64_MAX;
    return cache_at(cache, cache->first)->position;
}
