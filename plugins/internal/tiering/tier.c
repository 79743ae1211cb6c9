/* This file starts and stops the storage backend and the tier's threads, and reports their status
 * (see tier.h). */
#include <time.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/tiering/fetch.h"
#include "plugins/internal/tiering/tier_private.h"

#define READ_FAILURE_MS 60000u /* A failed read is reported in the status for this long. */

/* ---- the backend ----------------------------------------------------------------------------- */

int tier_backend_open(struct tier *tier, bool is_warm, struct error *error)
{
    const struct plugin_env env = {
        .partition = LOOM_NODE_WIDE, .now_ms = tier->settings.now_ms, .arg = tier};
    const struct tier_settings *s = &tier->settings;
    struct plugin_instance *instance;
    int rc = plugin_instance_create(s->backend, s->options, s->n_options, &env, &instance, error);

    if (rc != 0) return rc;
    tier->env = (struct loom_storage_env){.struct_size = sizeof tier->env,
                                          .is_warm = is_warm,
                                          .capacity_bytes = s->max_stored_bytes,
                                          .moved = tier_moved};
    rc = tier->ops->init(instance->self, &instance->host, &tier->env);
    if (rc != 0) return plugin_instance_failed(instance, rc, error);
    tier->instance = instance;
    return 0;
}

void tier_backend_close(struct tier *tier)
{
    if (tier->instance == NULL) return;
    plugin_instance_stop(tier->instance);
    plugin_instance_destroy(tier->instance);
    tier->instance = NULL;
}

int64_t tier_charge(const struct tier *tier, uint32_t key_bytes, uint32_t value_bytes)
{
    uint32_t label_bytes = (uint32_t)sizeof(struct label) + key_bytes;

    if (tier->ops->stored_size == NULL) return (int64_t)label_bytes + value_bytes;
    return (int64_t)tier->ops->stored_size(tier->instance->self, label_bytes, value_bytes);
}

bool tier_hangs(const struct tier *tier, const uint64_t *since_ms)
{
    uint64_t ms = LOAD_RELAXED(*since_ms);

    return ms != 0 && clock_boot_ms() > ms + tier->settings.timeout_ms;
}

void tier_wait(struct tier *tier, pthread_cond_t *condition, uint32_t ms)
{
    const struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, ms);

    pthread_cond_clockwait(condition, &tier->lock, CLOCK_MONOTONIC, &until);
}

/* ---- start and stop -------------------------------------------------------------------------- */

int tier_start(struct store *store, struct error *error)
{
    struct tier *tier = tier_of(store);

    for (uint32_t i = 0; i <= tier->settings.n_readers; i++, tier->n_threads++)
        if (pthread_create(&tier->threads[i], NULL, i == 0 ? tier_writer_main : tier_reader_main,
                           tier) != 0)
            return error_set(error, LOOM_E_IO,
                             "cannot start the threads of the storage backend: check the thread "
                             "limit (ulimit -u)");
    return 0;
}

void tier_halt(struct store *store)
{
    struct tier *tier = tier_of(store);

    pthread_mutex_lock(&tier->lock);
    STORE_RELAXED(tier->stopping, true);
    pthread_cond_broadcast(&tier->to_write);
    pthread_cond_broadcast(&tier->to_read);
    pthread_mutex_unlock(&tier->lock);
    while (tier->n_threads > 0) pthread_join(tier->threads[--tier->n_threads], NULL);
    tier_reads_cancel(tier);
}

static void tier_close(struct store *store)
{
    struct tier *tier = tier_of(store);

    tier_writes_cancel(tier);
    tier_backend_close(tier);
    /* Entries that are freed from now on leave their values in the backend. */
    store_extensions(store)->tier = NULL;
    store_extensions(store)->tier_state = NULL;
    mem_free(MEM_BACKGROUND, tier->released.all);
    mem_free(MEM_BACKGROUND, tier->retired.all);
    pthread_cond_destroy(&tier->to_write);
    pthread_cond_destroy(&tier->to_read);
    pthread_cond_destroy(&tier->written);
    pthread_mutex_destroy(&tier->lock);
    mem_free(MEM_OTHER, tier);
}

/* ---- status ---------------------------------------------------------------------------------- */

bool tier_is_behind(const struct store *store)
{
    return tier_handles_limit(store) && LOAD_RELAXED(tier_of(store)->pool->free_bytes) < 0 &&
           tier_has_limit(store) && !tier_hangs(tier_of(store), &tier_of(store)->writer_since_ms);
}

void tier_status(const struct store *store, struct tier_status *ret)
{
    const struct tier *tier = tier_of(store);
    const struct tier_status *counts = &tier->counts;
    bool has_failed = clock_boot_ms() < LOAD_RELAXED(tier->read_failed_ms) + READ_FAILURE_MS;

    *ret = (struct tier_status){.n_values = LOAD_RELAXED(counts->n_values),
                                .stored_bytes = (uint64_t)LOAD_RELAXED(tier->stored_bytes),
                                .capacity_bytes = (uint64_t)LOAD_RELAXED(tier->capacity_bytes),
                                .n_writes = LOAD_RELAXED(counts->n_writes),
                                .written_bytes = LOAD_RELAXED(counts->written_bytes),
                                .n_write_errors = LOAD_RELAXED(counts->n_write_errors),
                                .n_reads = LOAD_RELAXED(counts->n_reads),
                                .read_bytes = LOAD_RELAXED(counts->read_bytes),
                                .n_read_errors = LOAD_RELAXED(counts->n_read_errors),
                                .n_locked_reads = LOAD_RELAXED(counts->n_locked_reads),
                                .write_failure = LOAD_RELAXED(counts->write_failure),
                                .read_failure = has_failed ? LOAD_RELAXED(counts->read_failure) : 0,
                                .hangs = tier_hangs(tier, &tier->writer_since_ms) ||
                                         tier_hangs(tier, &tier->readers_since_ms)};
    for (uint32_t i = 0; i < tier->n_partitions; i++) {
        ret->n_cold += (uint64_t)LOAD_RELAXED(tier->partitions[i].tier.n_cold);
        ret->cold_bytes += (uint64_t)LOAD_RELAXED(tier->partitions[i].tier.cold_bytes);
    }
}

static bool tier_is_congested(const struct store *store)
{
    const struct tier *tier = tier_of(store);

    return tier_hangs(tier, &tier->writer_since_ms) || tier_hangs(tier, &tier->readers_since_ms) ||
           tier_is_behind(store);
}

static uint64_t tier_stored_bytes(const struct store *store)
{
    return (uint64_t)LOAD_RELAXED(tier_of(store)->stored_bytes);
}

/* ---- attaching to the store ------------------------------------------------------------------ */

static int64_t tier_spare_bytes(const struct store *store)
{
    const struct tier *tier = tier_of(store);

    return LOAD_RELAXED(tier->capacity_bytes) - LOAD_RELAXED(tier->stored_bytes);
}

static const struct tier_ops tier_table = {
    .remove_cold = cold_remove,
    .promote = cold_promote,
    .cold_victim = cold_victim,
    .next_victim = tier_next_victim,
    .demote_stored = cold_demote_stored,
    .release = locator_release,
    .read = tier_read_locked,
    .hold = tier_hold,
    .is_hold = tier_is_hold,
    .read_hold = tier_read_hold,
    .locate = tier_locate_hold,
    .repair = cold_repair,
    .keep = kept_new,
    .restore = kept_restore,
    .lose = locator_lose,
    .read_later = tier_read_later,
    .fetch = tier_fetch,
    .fetch_budget_bytes = tier_fetch_budget_bytes,
    .fetch_ahead = fetch_ahead,
    .is_congested = tier_is_congested,
    .rebalance = tier_rebalance,
    .surplus_items = tier_surplus_items,
    .stored_bytes = tier_stored_bytes,
    .spare_bytes = tier_spare_bytes,
    .halt = tier_halt,
    .close = tier_close,
};

int tier_open(struct store *store, const struct tier_settings *settings, struct error *error)
{
    struct tier *tier = mem_zalloc(MEM_OTHER, sizeof *tier);

    ASSERT(settings->n_readers > 0 && settings->n_readers <= TIER_READERS_MAX);
    ASSERT(!settings->is_warm || !store_logged(store));
    if (tier == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open the storage backend: out of memory");
    tier->store = store;
    tier->pool = store_pool_at(store, POOL_SHARED);
    tier->partitions = store_partition(store, 0);
    tier->n_partitions = store_n_partitions(store);
    tier->settings = *settings;
    tier->ops = settings->backend->ops;
    tier->is_recovering = settings->is_warm;
    tier->capacity_bytes = (int64_t)settings->max_stored_bytes;
    tier->writes_last = &tier->writes;
    tier->fetches.last = &tier->fetches.first;
    tier->background_reads.last = &tier->background_reads.first;
    pthread_mutex_init(&tier->lock, NULL);
    pthread_cond_init(&tier->to_write, NULL);
    pthread_cond_init(&tier->to_read, NULL);
    pthread_cond_init(&tier->written, NULL);
    store_extensions(store)->tier_state = tier;
    store_extensions(store)->tier = &tier_table;
    for (uint32_t i = 0; i < tier->n_partitions; i++) partition_quiet(&tier->partitions[i], false);
    return tier_backend_open(tier, settings->is_warm && tier->ops->recover != NULL, error);
}
