/* This file opens and closes cache mode, and runs its timers. */
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/membership/addresses.h"
#include "plugins/internal/cluster/membership/membership.h"

#define TICK_MS 100u
/* A node that leaves gives up after this many leases without a majority. */
#define LEAVE_LEASES 4u

int cache_mode_open(struct store *store, const char *name, struct cache_mode **ret,
                    struct error *error)
{
    struct cache_mode *cache = mem_zalloc(MEM_OTHER, sizeof *cache);
    uint32_t n = store_n_partitions(store);
    const struct wal_node_settings settings = {.node_id = name, .n_groups = n};

    if (cache != NULL) cache->leases = mem_zalloc(MEM_OTHER, (n + 1) * sizeof *cache->leases);
    if (cache == NULL || cache->leases == NULL) {
        mem_free(MEM_OTHER, cache);
        return error_set(error, LOOM_E_NOMEM, "cannot open cache mode: out of memory");
    }
    cache->n_groups = n;
    cache->metadata.needed_version = UINT64_MAX;
    pthread_mutex_init(&cache->lock, NULL);
    pthread_mutex_init(&cache->metadata.lock, NULL);
    strcpy(cache->problem, "this node has not started yet");
    int rc = wal_node_open_in_memory(&settings, store, &cache->wal_node, error);

    if (rc != 0) {
        cache_mode_close(cache);
        return rc;
    }
    *ret = cache;
    return 0;
}

int cache_attach(struct cache_mode *cache, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error)
{
    struct cache_node *self = &cache->nodes[CACHE_SELF];
    int rc = cluster_open(cache->wal_node, settings, &cache->cluster, error);

    if (rc != 0) return rc;
    cache->sequencer = sequencer_cache;
    cache->sequencer.part_done = sequencer_replicated.part_done;
    cache->wal_node->sequencer = &cache->sequencer;
    cache->cluster->cache = cache;
    cache->cluster->membership->view_ops = &cache_view_ops;
    cache->lease_ms = settings->cache_lease_ms;
    self->id = cache->wal_node->self;
    while (self->process == 0) random_entropy(&self->process, sizeof self->process);
    random_entropy(&cache->last_series, sizeof cache->last_series);
    cache->last_series >>= 1;
    *ret = cache->cluster;
    return 0;
}

void cache_mode_close(struct cache_mode *cache)
{
    if (cache == NULL) return;
    cluster_close(cache->cluster);
    wal_node_close(cache->wal_node);
    for (uint32_t i = 0; i < WAL_NODE_QUEUES_MAX; i++) mem_free(MEM_OTHER, cache->queues[i]);
    blob_drop(cache->metadata.encoded);
    pthread_mutex_destroy(&cache->metadata.lock);
    pthread_mutex_destroy(&cache->lock);
    mem_free(MEM_OTHER, cache->leases);
    mem_free(MEM_OTHER, cache);
}

/* ---- timers ---------------------------------------------------------------------------------- */

void cache_start(struct cluster *c, struct submit_queue *unused, uint64_t now_ms)
{
    struct cache_mode *cache = cache_of(c);

    (void)unused;
    cache->started_ms = cache->ran_ms = cache->majority_ms = now_ms;
    STORE_RELAXED(c->now_ms, now_ms);
    __atomic_store_n(&c->started, true, __ATOMIC_RELEASE);
    cluster_wake(c);
}

/* update_leases() asks for the groups that the table assigns to this node, and forgets the routes
 * to owners whose leases must have expired. */
static void update_leases(struct cache_mode *cache, uint64_t now_ms)
{
    const struct cache_node *self = &cache->nodes[CACHE_SELF];

    for (uint32_t i = 0; i < cache->n_groups; i++)
        cache_want(cache, i, cache->table.owners[i] == self->id && !(self->flags & CACHE_STOPPING));
    for (uint32_t i = 0; i <= cache->n_groups; i++) {
        uint32_t node = cache->routes[i].node;

        if (cache->routes[i].generation == 0) continue;
        if (node == CACHE_SELF ? now_ms < cache->leases[i].until_ms
                               : cache_node_has(cache, node, 0, now_ms))
            continue;
        cache_set_route(cache, i, node, 0);
        if (node == CACHE_SELF) cache_announce_soon(cache);
    }
}

static void suspect_silent_peers(struct cache_mode *cache, uint64_t now_ms)
{
    for (uint32_t i = 0; i < cluster_n_peers(cache->cluster); i++)
        STORE_RELAXED(cache->cluster->transport->peers[i].suspected,
                      now_ms >= cache->nodes[i].received_ms + cache->lease_ms / 2);
}

static void run_cache_timers(struct cache_mode *cache, uint64_t now_ms)
{
    if (now_ms > cache->ran_ms + cache->lease_ms / 2) cache->resumed_ms = now_ms;
    uint8_t busy = cache->nodes[CACHE_SELF].busy;

    /* A longer gap means that the whole process was paused. */
    cache_watch_threads(cache, now_ms - cache->ran_ms < TICK_MS ? now_ms - cache->ran_ms : TICK_MS);
    if (busy != cache->nodes[CACHE_SELF].busy) cache_announce_soon(cache);
    cache->ran_ms = now_ms;
    cache->next_tick_ms = now_ms + TICK_MS;
    addresses_tick(cache->cluster, now_ms);
    cache_read_discovery(cache);
    cache_update_eligibility(cache, now_ms);
    cache_compare_metadata(cache, now_ms);
    cache_coordinate(cache, now_ms);
    update_leases(cache, now_ms);
    suspect_silent_peers(cache, now_ms);
    if (fitness_tick(cache->cluster, now_ms)) cache_announce_soon(cache);
    if (now_ms >= cache->next_heartbeat_ms) cache_send_heartbeat(cache, now_ms);
    cache_secure_record(cache, now_ms);
}

static bool any_queue_retries(const struct cache_mode *cache)
{
    for (uint32_t i = 0; i < cache->wal_node->n_queues; i++)
        if (LOAD_RELAXED(cache->queues[i]->needs_retry)) return true;
    return false;
}

uint64_t cache_run_once(struct cluster *c, uint64_t now_ms)
{
    struct cache_mode *cache = cache_of(c);
    uint64_t version = LOAD_RELAXED(cache->metadata.version);

    STORE_RELAXED(c->now_ms, now_ms);
    if (version != cache->announced_metadata) cache_announce_soon(cache);
    cache->announced_metadata = version;
    uint64_t record_id = LOAD_ACQUIRE(c->groups->record.applied_id);

    if (record_id != cache->announced_record_id) cache_announce_soon(cache);
    cache->announced_record_id = record_id;
    if (cache->table.n_voters > 0 && record_id == settings_record_id(&cache->table.record))
        STORE_RELEASE(c->groups->record.is_awaited, false);
    if (now_ms >= cache->next_tick_ms ||
        (now_ms >= cache->next_heartbeat_ms && now_ms > cache->ran_ms))
        run_cache_timers(cache, now_ms);
    cache_send_owed_heartbeats(cache, now_ms);
    bool retries = any_queue_retries(cache) || LOAD_RELAXED(cache->needs_clearing);
    uint64_t next_ms = cache->next_tick_ms;

    if (__atomic_exchange_n(&c->forwarding->fenced, false, __ATOMIC_SEQ_CST) ||
        (retries && now_ms >= cache->next_retry_ms)) {
        cache->next_retry_ms = now_ms + CACHE_RETRY_MS;
        cache_wake_queues(cache);
    }
    if (retries && cache->next_retry_ms < next_ms) next_ms = cache->next_retry_ms;
    if (cache->next_heartbeat_ms < next_ms) next_ms = cache->next_heartbeat_ms;
    return next_ms > now_ms ? next_ms : now_ms + 1;
}

/* A write that is on its way to this node when it ends would fail as uncertain. */
static bool awaits_commands(const struct cache_mode *cache, uint64_t now_ms)
{
    for (uint32_t i = 0; i < cluster_n_peers(cache->cluster); i++)
        if (peer_is_linked(&cache->cluster->transport->peers[i]) &&
            cache_node_has(cache, i, 0, now_ms) && !cache->nodes[i].has_drained)
            return now_ms < cache->stopped_ms + cache->lease_ms;
    return false;
}

uint32_t cache_release_all(struct cluster *c, uint64_t now_ms)
{
    struct cache_mode *cache = cache_of(c);

    cache->nodes[CACHE_SELF].flags |= CACHE_STOPPING;
    if (cache->stopped_ms == 0) cache->stopped_ms = now_ms;
    cache_announce_soon(cache);
    run_cache_timers(cache, now_ms);
    if (awaits_commands(cache, now_ms)) return 1;
    /* The node keeps granting leases until the others no longer need its vote. */
    return cache->nodes[CACHE_SELF].is_voter &&
           (cluster_is_scaled_away(c) || cache_needs_own_vote(cache, now_ms)) &&
           now_ms < cache->majority_ms + LEAVE_LEASES * cache->lease_ms;
}

void cache_link_down(struct cluster *c, uint32_t peer, uint64_t now_ms)
{
    cluster_link_down(c, peer, now_ms);
    STORE_RELAXED(cache_of(c)->nodes[peer].must_reconnect, false);
    cache_wake_queues(cache_of(c));
}
