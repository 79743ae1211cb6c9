/* This file turns samples of the store into a queue of events (see feed.h). */
#include "plugins/internal/advisor/feed.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/store/logged.h"
#include "core/store/pool.h"

#define COUNT_ONE_IN 64u /* The rate of the random sample that counts reads. */
/* A listing visits at most this many keys and buckets, and unlocks the partition in between. */
#define LISTING_VISITS_MAX 65536u
#define LISTING_LOCKED_VISITS 256u

struct feed {
    struct store *store;
    struct sampler sampler;
    void (*on_backlog)(void *arg);
    void *arg;
    uint64_t hash_below;
    uint32_t excluded_dbs; /* Relaxed atomic. */
    pthread_mutex_t lock;  /* A leaf lock that protects `filling`. */
    struct feed_batch filling;
    struct advisor_event *queue, *spare;
    struct {
        uint64_t n_hits, n_misses;
    } counted[STORE_PARTITIONS_MAX]; /* The partitions' counters at the last feed_take(). */
};

static bool is_led(const struct partition *p)
{
    const struct store_log *log = LOAD_ACQUIRE(p->log); /* A split replaces it. */

    return log == NULL || LOAD_ACQUIRE(log->is_writable);
}

struct advisor_scope advisor_scope_of(const struct store *store)
{
    const struct pool *pool = store_pool_at(store, POOL_SHARED);
    struct advisor_scope scope = {.max_bytes = (uint64_t)LOAD_RELAXED(pool->max_bytes),
                                  .max_items = (uint64_t)LOAD_RELAXED(pool->max_items),
                                  .excluded_dbs = store_pools(store) >> 1};
    uint64_t n_led_items = 0;
    uint32_t n = store_n_partitions(store), n_led = 0;

    POOLS_EACH (i, scope.excluded_dbs << 1)
        scope.reserved_bytes += (uint64_t)LOAD_RELAXED(store_pool_at(store, i)->max_bytes);
    for (uint32_t i = 0; i < n; i++) {
        struct pool_usage usage = pool_usage(pool, i, 1);
        bool leads = is_led(store_partition(store, i));

        scope.used_bytes += (uint64_t)usage.bytes;
        scope.n_items += (uint64_t)usage.items;
        n_led_items += leads ? (uint64_t)usage.items : 0;
        n_led += leads;
    }
    scope.led_share =
        scope.n_items > 0 ? (double)n_led_items / (double)scope.n_items : (double)n_led / n;
    return scope;
}

double advisor_scope_fill(const struct advisor_scope *scope)
{
    double by_bytes = scope->max_bytes ? (double)scope->used_bytes / (double)scope->max_bytes : 0;
    double by_items = scope->max_items ? (double)scope->n_items / (double)scope->max_items : 0;

    return scope->n_items == 0 ? 0 : by_bytes > by_items ? by_bytes : by_items;
}

/* kind_of_sample() returns ADVISOR_EVENT_KINDS for an expiry or an eviction, because each miniature
 * decides those itself. */
static uint8_t kind_of_sample(const struct sample *sample)
{
    switch (sample->kind) {
    case SAMPLE_HIT: return ADVISOR_HIT;
    case SAMPLE_MISS: return sample->entry != NULL ? ADVISOR_LATE_MISS : ADVISOR_MISS;
    case SAMPLE_WRITE: return ADVISOR_WRITE;
    case SAMPLE_SET_TTL: return ADVISOR_SET_TTL;
    case SAMPLE_RESIZE: return sample->entry != NULL ? ADVISOR_RESIZE : ADVISOR_EVENT_KINDS;
    case SAMPLE_DELETE: return ADVISOR_DELETE;
    case SAMPLE_CLEAR: return ADVISOR_CLEAR;
    default: return ADVISOR_EVENT_KINDS;
    }
}

static struct advisor_event event_of_sample(const struct sample *sample)
{
    struct advisor_event event = {
        .hash = sample->hash,
        .time_ms = sample->partition->now_ms,
        .expires_ms = sample->expires_ms,
        .charged_bytes =
            sample->charged_bytes < UINT32_MAX ? (uint32_t)sample->charged_bytes : UINT32_MAX,
        .kind = kind_of_sample(sample),
        .db = sample->db == SAMPLE_ALL_DBS ? ADVISOR_ALL_DBS : sample->db,
        .key_bytes =
            sample->key.len < ADVISOR_KEY_BYTES ? (uint8_t)sample->key.len : ADVISOR_KEY_BYTES};

    if (event.key_bytes > 0) memcpy(event.key, sample->key.data, event.key_bytes);
    return event;
}

static void queue_sample(struct feed *feed, const struct sample *sample)
{
    const struct advisor_event event = event_of_sample(sample);

    if (event.kind == ADVISOR_EVENT_KINDS) return;
    pthread_mutex_lock(&feed->lock);
    if (feed->filling.n_events < FEED_EVENTS_MAX) feed->queue[feed->filling.n_events++] = event;
    else feed->filling.n_dropped++;
    bool has_backlog = feed->filling.n_events == FEED_EVENTS_MAX / 4;

    pthread_mutex_unlock(&feed->lock);
    if (has_backlog && feed->on_backlog != NULL) feed->on_backlog(feed->arg);
}

static void on_store_sample(void *arg, const struct sample *sample, bool is_random)
{
    struct feed *feed = arg;

    if (!is_led(sample->partition) ||
        (sample->db < STORE_DBS && (LOAD_RELAXED(feed->excluded_dbs) >> sample->db & 1)))
        return;
    if (!is_random) {
        queue_sample(feed, sample);
    } else if (sample->kind == SAMPLE_HIT || sample->kind == SAMPLE_MISS) {
        pthread_mutex_lock(&feed->lock);
        if (sample->kind == SAMPLE_HIT) feed->filling.n_hits += COUNT_ONE_IN;
        else feed->filling.n_misses += COUNT_ONE_IN;
        pthread_mutex_unlock(&feed->lock);
    }
}

/* growth_of() returns the increase of a counter, or 0 if CONFIG RESETSTAT has lowered it. */
static uint64_t growth_of(uint64_t *last, uint64_t now)
{
    uint64_t growth = now > *last ? now - *last : 0;

    *last = now;
    return growth;
}

static void count_reads(struct feed *feed, struct feed_batch *batch)
{
    for (uint32_t i = 0; i < store_n_partitions(feed->store); i++) {
        const struct partition *p = store_partition(feed->store, i);
        uint64_t n_hits =
            growth_of(&feed->counted[i].n_hits,
                      LOAD_RELAXED(p->stats.hits) + LOAD_RELAXED(p->sampling.n_reported_hits));
        uint64_t n_misses =
            growth_of(&feed->counted[i].n_misses,
                      LOAD_RELAXED(p->stats.misses) + LOAD_RELAXED(p->sampling.n_reported_misses));

        if (!is_led(p) || feed->excluded_dbs != 0) continue;
        batch->n_hits += n_hits;
        batch->n_misses += n_misses;
    }
}

struct feed *feed_new(struct store *store, void (*on_backlog)(void *arg), void *arg)
{
    struct feed *feed = mem_zalloc(MEM_BACKGROUND, sizeof *feed);

    if (feed == NULL) return NULL;
    feed->store = store;
    feed->sampler = (struct sampler){on_store_sample, feed};
    feed->on_backlog = on_backlog;
    feed->arg = arg;
    pthread_mutex_init(&feed->lock, NULL);
    feed->queue = mem_alloc(MEM_BACKGROUND, FEED_BYTES / 2);
    feed->spare = mem_alloc(MEM_BACKGROUND, FEED_BYTES / 2);
    if (feed->queue != NULL && feed->spare != NULL) return feed;
    feed_free(feed);
    return NULL;
}

void feed_free(struct feed *feed)
{
    if (feed == NULL) return;
    feed_select(feed, 0, 0);
    pthread_mutex_destroy(&feed->lock);
    mem_free(MEM_BACKGROUND, feed->queue);
    mem_free(MEM_BACKGROUND, feed->spare);
    mem_free(MEM_BACKGROUND, feed);
}

void feed_select(struct feed *feed, uint64_t hash_below, uint32_t excluded_dbs)
{
    if (hash_below == feed->hash_below && excluded_dbs == feed->excluded_dbs) return;
    feed->hash_below = hash_below;
    STORE_RELAXED(feed->excluded_dbs, excluded_dbs);
    store_set_sampler(feed->store, &feed->sampler, hash_below, excluded_dbs ? COUNT_ONE_IN : 0);
}

struct feed_batch feed_take(struct feed *feed)
{
    pthread_mutex_lock(&feed->lock);
    struct feed_batch batch = feed->filling;
    struct advisor_event *taken = feed->queue;

    feed->queue = feed->spare;
    feed->spare = taken;
    feed->filling = (struct feed_batch){0};
    pthread_mutex_unlock(&feed->lock);
    batch.events = taken;
    count_reads(feed, &batch);
    return batch;
}

struct persistent_listing {
    struct feed *feed;
    struct partition *partition;
    uint32_t n_visits, n_events;
};

static void list_if_persistent(void *arg, loom_entry *e)
{
    struct persistent_listing *listing = arg;
    const struct feed *feed = listing->feed;
    const struct index_key key = entry_key(listing->partition, e);
    uint8_t db = store_db_logical(feed->store, key.db);

    listing->n_visits++;
    bool is_sampled = key.hash < feed->hash_below && !(feed->excluded_dbs >> db & 1);

    if (!is_sampled || loom_entry_expires_ms(e) != 0 || listing->n_events == FEED_EVENTS_MAX)
        return;
    feed->spare[listing->n_events++] =
        event_of_sample(&(struct sample){.partition = listing->partition,
                                         .key = slice_of(key.at, key.bytes),
                                         .hash = key.hash,
                                         .charged_bytes = entry_charge(e),
                                         .kind = SAMPLE_WRITE,
                                         .db = db});
}

/* The index is in the order of the hashes, so the selected keys are at the start of a scan. */
static void list_partition(struct persistent_listing *listing)
{
    struct partition *p = listing->partition;
    uint64_t cursor = 0;
    uint8_t db = 0;

    while (db < STORE_DBS && listing->n_visits < LISTING_VISITS_MAX) {
        uint32_t until = listing->n_visits + LISTING_LOCKED_VISITS;

        stall_lock(&p->lock); /* The partition keeps its time. */
        do {
            cursor = partition_scan(p, db, cursor, list_if_persistent, listing);
            if (cursor == 0 || cursor << 32 >= listing->feed->hash_below) cursor = 0, db++;
        } while (db < STORE_DBS && ++listing->n_visits < until);
        partition_unlock(p);
    }
}

bool feed_list_persistent(struct feed *feed, struct feed_batch *ret)
{
    struct persistent_listing listing = {.feed = feed};

    for (uint32_t i = 0; i < store_n_partitions(feed->store); i++)
        if (is_led(listing.partition = store_partition(feed->store, i))) list_partition(&listing);
    *ret = (struct feed_batch){.events = feed->spare, .n_events = listing.n_events};
    return listing.n_visits < LISTING_VISITS_MAX;
}
