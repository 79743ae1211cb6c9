/* This file reads values from the storage backend. Reader threads fetch values for waiting
 * commands, and other threads can read a value synchronously. */
#include <string.h>

#include "core/base/clock.h"
#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/internal/tiering/tier_private.h"

#define FETCHES_MAX 4096u /* Maximum number of fetches queued for the reader threads. */
#define READS_PER_CALL 32u
/* Beyond this size, a batch gains less from saved wake-ups than from a second thread. */
#define PARALLEL_BYTES (256 << 10)
#define AT_ONCE_MAX_BYTES (64u << 10) /* Copying more would delay the caller's other clients. */
/* A Raft log entry that cannot read its old value loses the new one, and a digest that cannot read
 * a value gets the member quarantined. Both therefore try this often. */
#define READ_TRIES 3u

/* A hold keeps a location in the backend from being dropped while the hold exists. */
struct tier_hold {
    struct blob blob;
    struct tier *tier;
    uint64_t location;
    uint32_t crc, label_bytes, generation;
};

struct tier_read {
    struct tier_read *next;
    struct tier_hold *hold;
    struct blob *value;
    /* The callback of a background read, or NULL if this is a fetch for `key`. */
    void (*done)(void *arg, int rc, struct loom_slice value);
    void *arg;
    struct store_key key;
    char name[];
};

/* ---- backend calls --------------------------------------------------------------------------- */

static struct tier_hold hold_of(struct partition *p, loom_entry *e)
{
    const struct locator *locator = entry_locator(e);

    return (struct tier_hold){.blob = {.refs = 1, .bytes = locator->bytes},
                              .tier = tier_of(p->store),
                              .location = locator->place,
                              .crc = locator->crc,
                              .label_bytes = (uint32_t)sizeof(struct label) + e->key_bytes};
}

static struct loom_storage_io io_of(const struct tier_hold *hold, char *to)
{
    return (struct loom_storage_io){.struct_size = sizeof(struct loom_storage_io),
                                    .location = hold->location,
                                    .value = to,
                                    .meta_bytes = hold->label_bytes,
                                    .value_bytes = (uint32_t)hold->blob.bytes};
}

static void get_values(struct tier *tier, struct loom_storage_io *const *all, size_t n)
{
    pthread_mutex_lock(&tier->lock);
    if (tier->n_reading++ == 0) STORE_RELAXED(tier->readers_since_ms, clock_boot_ms());
    pthread_mutex_unlock(&tier->lock);
    tier->ops->get(tier->instance->self, all, n);
    store_has_waited = true;
    pthread_mutex_lock(&tier->lock);
    STORE_RELAXED(tier->readers_since_ms, --tier->n_reading > 0 ? clock_boot_ms() : 0);
    pthread_mutex_unlock(&tier->lock);
}

/* check_read() verifies the checksum of a completed read, updates the statistics and logs a
 * failure. It returns 0, LOOM_E_CORRUPT, LOOM_E_NOMEM or LOOM_E_IO. */
static int check_read(const struct tier_hold *hold, const char *value, int rc)
{
    struct tier *tier = hold->tier;

    if (rc == 0 && crc32c(0, value, hold->blob.bytes) != hold->crc) rc = LOOM_E_CORRUPT;
    TIER_COUNT(tier, counts.n_reads, 1);
    if (rc == 0) TIER_COUNT(tier, counts.read_bytes, hold->blob.bytes);
    if (rc == 0) return 0;
    if (rc != LOOM_E_CORRUPT && rc != LOOM_E_NOMEM) rc = LOOM_E_IO;
    TIER_COUNT(tier, counts.n_read_errors, 1);
    STORE_RELAXED(tier->counts.read_failure, rc);
    STORE_RELAXED(tier->read_failed_ms, clock_boot_ms());
    LOG_ERROR("storage",
              "cannot read a value from storage backend %s: %llu bytes at location %llu: %s",
              tier->settings.backend->name, (unsigned long long)hold->blob.bytes,
              (unsigned long long)hold->location, error_name(rc));
    return rc;
}

int tier_read_hold(const struct blob *blob, char *to)
{
    const struct tier_hold *hold = (const void *)blob;
    struct loom_storage_io io = io_of(hold, to);

    if (hold->location == 0) io.result = LOOM_E_CORRUPT;
    else get_values(hold->tier, &(struct loom_storage_io *){&io}, 1);
    int rc = check_read(hold, to, io.result);

    if (rc == LOOM_E_CORRUPT || rc == LOOM_E_IO) tier_report_damage(hold->tier);
    return rc;
}

static bool is_recovering(const struct tier *tier)
{
    return __atomic_load_n(&tier->is_recovering, __ATOMIC_ACQUIRE);
}

int tier_read_locked(struct partition *p, loom_entry *e, char *to)
{
    const struct tier_hold hold = hold_of(p, e);
    struct tier *tier = hold.tier;

    if (!p->applies && (is_recovering(tier) || tier_hangs(tier, &tier->readers_since_ms)))
        return LOOM_E_IO;
    TIER_COUNT(tier, counts.n_locked_reads, 1);
    int rc = tier_read_hold(&hold.blob, to);

    for (uint32_t n = 1; rc != 0 && p->applies && n < READ_TRIES; n++)
        rc = tier_read_hold(&hold.blob, to);
    stall_report_progress();
    return rc == 0 ? 0 : LOOM_E_IO;
}

/* ---- holds ----------------------------------------------------------------------------------- */

static void hold_destroy(struct blob *blob)
{
    struct tier_hold *hold = (void *)blob;

    pthread_mutex_lock(&hold->tier->lock);
    hold->tier->n_holds[hold->generation]--;
    pthread_mutex_unlock(&hold->tier->lock);
    mem_free(MEM_BACKGROUND, hold);
}

struct blob *tier_hold(struct partition *p, loom_entry *e)
{
    struct tier_hold *hold = mem_alloc(MEM_BACKGROUND, sizeof *hold);

    if (hold == NULL) return NULL;
    *hold = hold_of(p, e);
    hold->blob.destroy = hold_destroy;
    pthread_mutex_lock(&hold->tier->lock);
    hold->generation = hold->tier->generation;
    hold->tier->n_holds[hold->generation]++;
    pthread_mutex_unlock(&hold->tier->lock);
    return &hold->blob;
}

bool tier_is_hold(const struct blob *blob)
{
    return blob->destroy == hold_destroy || blob->destroy == kept_destroy;
}

struct locator tier_locate_hold(const struct blob *blob)
{
    const struct tier_hold *hold = (const void *)blob;

    return (struct locator){
        .place = hold->location, .crc = hold->crc, .bytes = (uint32_t)blob->bytes};
}

/* ---- queueing -------------------------------------------------------------------------------- */

static struct tier_read *read_new(struct partition *p, loom_entry *e, size_t name_bytes)
{
    struct tier_read *read = mem_zalloc(MEM_BACKGROUND, sizeof *read + name_bytes);

    if (read == NULL || (read->hold = (void *)tier_hold(p, e)) != NULL) return read;
    mem_free(MEM_BACKGROUND, read);
    return NULL;
}

static void read_push(struct tier *tier, struct read_queue *queue, struct tier_read *read)
{
    pthread_mutex_lock(&tier->lock);
    *queue->last = read;
    queue->last = &read->next;
    METRIC_ADD(queue->n, 1);
    pthread_mutex_unlock(&tier->lock);
}

void tier_wake_reader(struct store *store)
{
    struct tier *tier = tier_of(store);

    if (LOAD_RELAXED(tier->fetches.n) > 0 || LOAD_RELAXED(tier->background_reads.n) > 0)
        pthread_cond_signal(&tier->to_read);
}

int tier_read_later(struct partition *p, loom_entry *e,
                    void (*done)(void *arg, int rc, struct loom_slice value), void *arg)
{
    if (locator_is_lost(entry_locator(e))) return LOOM_E_CORRUPT;
    struct tier_read *read = read_new(p, e, 0);

    if (read == NULL) return LOOM_E_NOMEM;
    read->done = done;
    read->arg = arg;
    read_push(tier_of(p->store), &tier_of(p->store)->background_reads, read);
    tier_wake_reader(p->store);
    return 0;
}

int64_t tier_fetch_budget_bytes(const struct store *store)
{
    return tier_has_limit(store) ? tier_headroom_bytes(store) + 1 : INT64_MAX;
}

static void read_end(struct tier_read *read, int rc);

/* fetch_at_once() completes a fetch on this thread if the backend need not wait for the value. It
 * demotes nothing, because that could hit another value of the same command. When free memory runs
 * low, it leaves the fetch to a reader thread, which then demotes a batch of entries. It does so as
 * soon as free memory is below the headroom. If it waited longer, the batch would be large enough
 * to delay other clients for a millisecond. */
static bool fetch_at_once(struct tier *tier, struct tier_read *read)
{
    uint64_t bytes = read->hold->blob.bytes;
    int64_t headroom = tier_headroom_bytes(tier->store);

    if (tier->ops->try_get == NULL || bytes > AT_ONCE_MAX_BYTES ||
        LOAD_RELAXED(tier->pool->free_bytes) < headroom / 2 + (int64_t)bytes ||
        tier_shortfall_bytes(tier->store) > 0 || tier_hangs(tier, &tier->readers_since_ms) ||
        (read->value = blob_new(bytes)) == NULL)
        return false;
    const struct loom_storage_io io = io_of(read->hold, blob_data(read->value));

    if (!tier->ops->try_get(tier->instance->self, &io) ||
        crc32c(0, io.value, bytes) != read->hold->crc)
        return false;
    TIER_COUNT(tier, counts.n_reads, 1);
    TIER_COUNT(tier, counts.read_bytes, bytes);
    read_end(read, 0);
    return true;
}

static enum tier_value fetch_begin(const struct store_key *key, loom_entry *e,
                                   struct tier_read **ret)
{
    struct tier *tier = tier_of(key->partition->store);
    struct locator *locator = entry_locator(e);

    if (locator_is_lost(locator)) return TIER_FAILED;
    if (locator->is_fetching) return TIER_PENDING;
    if (locator->is_unreadable) {
        locator->is_unreadable = false; /* The next command tries the fetch again. */
        return TIER_FAILED;
    }
    if (LOAD_RELAXED(tier->fetches.n) >= FETCHES_MAX || tier_is_behind(tier->store) ||
        LOAD_RELAXED(tier->fetching_bytes) >= tier_fetch_budget_bytes(tier->store))
        return TIER_PENDING;
    uint64_t fetching_bytes = (uint64_t)LOAD_RELAXED(tier->fetching_bytes);
    bool fits = mem_is_available(fetching_bytes + locator->bytes);

    if (!fits && fetching_bytes != 0) return TIER_PENDING;
    struct tier_read *read = fits ? read_new(key->partition, e, key->key.bytes) : NULL;

    /* Without memory for a fetch, the command reads the value itself and gets any error. */
    if (read == NULL) return TIER_READY;
    read->key = *key;
    read->key.key.at = memcpy(read->name, key->key.at, key->key.bytes);
    TIER_COUNT(tier, fetching_bytes, (int64_t)locator->bytes);
    *ret = read;
    return TIER_FETCH_STARTED;
}

enum tier_value tier_queue_fetch(const struct store_key *key, int64_t *budget_bytes,
                                 uint64_t now_ms)
{
    struct tier *tier = tier_of(key->partition->store);
    enum tier_value value = TIER_READY;
    struct tier_read *read = NULL;

    if (*budget_bytes <= 0 || is_recovering(tier)) return value;
    store_lock(&key->partition->lock);
    loom_entry *e = locator_find(key);

    if (e != NULL && !entry_expired(e, now_ms)) {
        *budget_bytes -= entry_locator(e)->bytes;
        if (entry_is_offloaded(e)) value = fetch_begin(key, e, &read);
        else entry_locator(e)->is_awaited = false;
    }
    pthread_mutex_unlock(&key->partition->lock);
    if (read == NULL) return value;
    if (fetch_at_once(tier, read)) return TIER_READY;
    /* Other commands may wait only for a queued fetch, because only a reader thread wakes them. */
    store_lock(&key->partition->lock);
    if ((e = locator_find(key)) != NULL) entry_locator(e)->is_fetching = true;
    pthread_mutex_unlock(&key->partition->lock);
    read_push(tier, &tier->fetches, read);
    return value;
}

enum tier_value tier_fetch(const struct store_key *key, int64_t *budget_bytes, uint64_t now_ms)
{
    enum tier_value value = tier_queue_fetch(key, budget_bytes, now_ms);

    if (value != TIER_READY) tier_wake_reader(key->partition->store);
    return value;
}

/* ---- the readers ----------------------------------------------------------------------------- */

/* finish_fetch() attaches a fetched value to its entry. If compaction has moved the value in the
 * meantime, the result is discarded and the command fetches it again. */
static void finish_fetch(struct tier_read *read, int rc)
{
    struct partition *p = read->key.partition;

    store_lock(&p->lock);
    loom_entry *e = locator_find(&read->key);
    struct locator *locator = e != NULL ? entry_locator(e) : NULL;

    if (locator != NULL) locator->is_fetching = false;
    if (locator != NULL && locator->blob == NULL && locator->place == read->hold->location &&
        locator->crc == read->hold->crc) {
        bool is_lost = rc == LOOM_E_IO || rc == LOOM_E_CORRUPT;

        if (is_lost) tier_report_damage(tier_of(p->store));
        if (rc == 0 && entry_is_cold(e)) {
            /* The policy sees the fetch as a miss followed by an insert. */
            policy_miss(&read->key);
            cold_promote(p, e);
        }
        locator->is_awaited = rc == 0;
        if (rc == 0) locator_attach(p, e, blob_hold(read->value));
        else if (is_lost && p->log == NULL) partition_evict(p, e, read->key.key.hash);
        else locator->is_unreadable = true;
    }
    pthread_mutex_unlock(&p->lock);
    TIER_COUNT(tier_of(p->store), fetching_bytes, -(int64_t)read->hold->blob.bytes);
}

static void read_end(struct tier_read *read, int rc)
{
    if (read->done == NULL) finish_fetch(read, rc);
    else if (rc != 0) read->done(read->arg, rc, slice_of("", 0));
    else read->done(read->arg, 0, slice_of(blob_data(read->value), read->value->bytes));
    blob_drop(read->value);
    blob_drop(&read->hold->blob);
    mem_free(MEM_BACKGROUND, read);
}

/* take_reads() dequeues one reader's share of the pending reads, so that all readers use the disk
 * in parallel. It takes more if the backend reads a batch in parallel itself. The caller holds
 * tier.lock. */
static size_t take_reads(struct tier *tier, struct tier_read *ret[READS_PER_CALL])
{
    struct read_queue *queue = tier->fetches.n > 0 ? &tier->fetches : &tier->background_reads;
    size_t n = 0, n_most = queue->n / tier->settings.n_readers + 1;
    int64_t budget_bytes = tier_fetch_budget_bytes(tier->store) / tier->settings.n_readers + 1;
    int64_t bytes = 0;

    if (queue->first == NULL) return 0;
    size_t n_parallel =
        tier->ops->parallel_reads != NULL ? tier->ops->parallel_reads(tier->instance->self) : 1;

    for (; queue->first != NULL && n < READS_PER_CALL && bytes < budget_bytes; n++) {
        if (n >= n_most && (n >= n_parallel || bytes >= PARALLEL_BYTES)) break;
        ret[n] = queue->first;
        queue->first = ret[n]->next;
        METRIC_ADD(queue->n, UINT32_MAX);
        bytes += (int64_t)ret[n]->hold->blob.bytes;
    }
    if (queue->first == NULL) queue->last = &queue->first;
    return n;
}

static void serve_reads(struct tier *tier, struct tier_read **reads, size_t n_taken)
{
    struct loom_storage_io ios[READS_PER_CALL], *all[READS_PER_CALL];
    size_t n = 0;

    for (size_t i = 0; i < n_taken; i++) {
        struct tier_read *read = reads[i];

        if (read->value == NULL && (read->value = blob_new(read->hold->blob.bytes)) == NULL) {
            read_end(read, LOOM_E_NOMEM);
            continue;
        }
        ios[n] = io_of(read->hold, blob_data(read->value));
        all[n] = &ios[n];
        reads[n++] = read;
    }
    if (n > 0) get_values(tier, all, n);
    for (size_t i = 0; i < n; i++) {
        int rc = check_read(reads[i]->hold, blob_data(reads[i]->value), ios[i].result);

        for (uint32_t k = 1; rc == LOOM_E_IO && reads[i]->done != NULL && k < READ_TRIES; k++) {
            ios[i] = io_of(reads[i]->hold, blob_data(reads[i]->value));
            get_values(tier, &all[i], 1);
            rc = check_read(reads[i]->hold, blob_data(reads[i]->value), ios[i].result);
        }
        read_end(reads[i], rc);
    }
}

void *tier_reader_main(void *arg)
{
    struct tier *tier = arg;
    struct tier_read *reads[READS_PER_CALL];

    pthread_setname_np(pthread_self(), "storage read");
    for (size_t n = 0;; n = 0) {
        pthread_mutex_lock(&tier->lock);
        while (!LOAD_RELAXED(tier->stopping) && (n = take_reads(tier, reads)) == 0)
            pthread_cond_wait(&tier->to_read, &tier->lock);
        pthread_mutex_unlock(&tier->lock);
        if (n == 0) return NULL;
        tier_wake_reader(tier->store);
        serve_reads(tier, reads, n);
        tier_balance(tier, clock_unix_ms());
        tier->settings.woken(tier->settings.arg);
    }
}

void tier_reads_cancel(struct tier *tier)
{
    struct tier_read *reads[READS_PER_CALL];

    for (size_t n = 1; n > 0;) {
        pthread_mutex_lock(&tier->lock);
        n = take_reads(tier, reads);
        pthread_mutex_unlock(&tier->lock);
        for (size_t i = 0; i < n; i++) read_end(reads[i], LOOM_E_CANCELLED);
    }
}
