/* This file implements the warm start, in which a store without a Raft log reloads its keys from
 * the storage backend.
 *
 * While a node runs, the backend still has values that were recently overwritten or deleted, and
 * they would reappear after a crash. A warm start therefore requires a clean shutdown. The shutdown
 * ends by writing a seal, which is a label with a checksum of all other labels. The next start
 * accepts the values if the checksum matches, and deletes the seal before it serves any client. */
#include <inttypes.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/store/types.h"
#include "plugins/internal/tiering/tier_private.h"

#define SAVE_BUCKETS 16 /* Number of index buckets scanned between two write batches. */
#define PROGRESS_MS 1000u

struct __attribute__((packed)) seal {
    uint8_t version; /* Always LABEL_SEAL. */
    uint8_t db_map[STORE_DBS];
    uint64_t types_hash, sum;
};

static uint64_t hash_label(const char *label, uint32_t label_bytes, uint32_t value_bytes)
{
    return hash_key(label, label_bytes, 0, value_bytes);
}

/* hash_types() returns a hash of the registered data types. An entry identifies its type by a
 * number, which may differ with another build or other plugins. */
static uint64_t hash_types(void)
{
    uint64_t hash = 0;

    for (size_t i = 0; types_at(i) != NULL; i++)
        if (!types_at(i)->never_packed)
            hash = hash_key(types_id(types_at(i)).data, types_id(types_at(i)).len, 0,
                            hash + types_at(i)->version);
    return hash;
}

/* ---- stopping -------------------------------------------------------------------------------- */

struct saving {
    struct partition *p;
    uint64_t sum, n_keys;
    char label[sizeof(struct label) + STORE_KEY_MAX];
};

static void save_each(void *arg, loom_entry *e)
{
    struct partition *p = ((struct saving *)arg)->p;
    const struct locator *locator = entry_locator(e);

    if (entry_type(e) == ENTRY_TYPE_OBJECT || entry_expired(e, p->now_ms)) return;
    /* A value is written again if its expiry time has changed since it was written. */
    if (locator != NULL && locator->has_stale_label && (locator->blob || locator_load(p, e) == 0))
        locator_release(p, e);
    if (locator != NULL && (locator->place != 0 || locator->is_writing)) return;
    if (entry_is_cold(e)) cold_remove(p, e);
    else policy_remove(p, e, entry_hash(p, e), LOOM_REMOVAL_DELETED);
    cold_add(p, tier_offload(p, e));
}

static void sum_each(void *arg, loom_entry *e)
{
    struct saving *s = arg;
    const struct locator *locator = entry_locator(e);

    if (locator == NULL || locator->place == 0) return;
    if (locator->has_stale_label) {
        /* There was no time to rewrite this value, and no more commands run, so it is dropped. */
        locator_release(s->p, e);
        return;
    }
    s->sum += hash_label(s->label, label_of(e, s->label), locator->bytes);
    s->n_keys++;
}

static void write_all(struct tier *tier)
{
    do
        while (tier_write_step(tier)) continue;
    while (tier_balance(tier, clock_unix_ms()));
}

static void save_values(struct tier *tier, struct saving *s, uint64_t until_ms)
{
    for (uint32_t i = 0; i < tier->n_partitions; i++) {
        uint64_t cursor = 0;

        s->p = &tier->partitions[i];
        do {
            if (clock_boot_ms() >= until_ms || LOAD_RELAXED(tier->counts.write_failure) != 0)
                return;
            partition_lock(s->p, clock_unix_ms());
            for (int n = 0; n == 0 || (n < SAVE_BUCKETS && cursor != 0); n++)
                cursor = key_index_scan(&s->p->keys, cursor, save_each, s);
            partition_unlock(s->p);
            write_all(tier);
        } while (cursor != 0);
    }
}

/* A scan of a shrinking table may visit an entry twice, so any rehashing is completed first. */
static void sum_values(struct tier *tier, struct saving *s)
{
    for (uint32_t i = 0; i < tier->n_partitions; i++) {
        uint64_t cursor = 0;

        s->p = &tier->partitions[i];
        partition_lock(s->p, clock_unix_ms());
        key_index_step(&s->p->keys, UINT32_MAX);
        do cursor = key_index_scan(&s->p->keys, cursor, sum_each, s);
        while (cursor != 0);
        partition_unlock(s->p);
    }
}

static int put_seal(struct tier *tier, uint64_t sum)
{
    struct seal seal = {.version = LABEL_SEAL, .types_hash = hash_types(), .sum = sum};
    char nothing = 0;
    struct loom_storage_io io = {.struct_size = sizeof io,
                                 .meta = (const char *)&seal,
                                 .meta_bytes = sizeof seal,
                                 .value = &nothing};

    for (uint8_t db = 0; db < STORE_DBS; db++) seal.db_map[db] = store_db(tier->store, db);
    tier->ops->put(tier->instance->self, &(struct loom_storage_io *){&io}, 1);
    return io.result != 0 ? io.result : tier->ops->sync(tier->instance->self);
}

int tier_save(struct store *store, uint32_t within_ms, uint64_t *ret_n_keys, struct error *error)
{
    struct tier *tier = tier_of(store);

    *ret_n_keys = 0;
    if (!tier->may_save) return 0;
    struct saving *s = mem_zalloc(MEM_OTHER, sizeof *s);

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    /* Clear any earlier write failure to try once more. */
    STORE_RELAXED(tier->counts.write_failure, 0);
    write_all(tier);
    save_values(tier, s, clock_boot_ms() + within_ms);
    while (tier_write_step(tier)) continue;
    sum_values(tier, s);
    while (tier_write_step(tier)) continue;
    int rc = tier->ops->sync(tier->instance->self);

    if (rc == 0) rc = put_seal(tier, s->sum);
    if (rc == 0) *ret_n_keys = s->n_keys;
    mem_free(MEM_OTHER, s);
    if (rc == 0) return 0;
    return error_set(error, rc, "write to storage backend %s failed: %s",
                     tier->settings.backend->name, error_name(rc));
}

/* ---- starting -------------------------------------------------------------------------------- */

struct warm_scan {
    struct tier *tier;
    uint64_t sum, n_keys, logged_ms;
    /* True if a value is not a string. Strings have the same type number with any set of types. */
    bool has_typed_values;
    struct seal seal;
    /* Location of the seal. Its `place` is 0 if no seal was found. */
    struct loom_storage_io seal_io;
};

static int insert_found(const struct store_key *key, const struct loom_storage_io *io)
{
    const struct label *label = (const void *)io->meta;
    const struct locator locator = {.place = io->location,
                                    .bytes = io->value_bytes,
                                    .crc = label->crc,
                                    .raw_bytes = label->raw_bytes};
    const struct stored_value v = {
        .at = &locator,
        .bytes = sizeof locator,
        .type = label->version != LABEL_VERSION ? label->version : label->kind & ENTRY_TYPE_MASK,
        .expires_ms = label->expires_ms};
    struct partition *p = key->partition;
    loom_entry *e;

    if (v.type == ENTRY_TYPE_OBJECT || key_index_find(&p->keys, &key->key) != NULL)
        return LOOM_E_CORRUPT;
    if (partition_install(key, NULL, &v, QUOTA_BORROW, &e) != 0) return LOOM_E_NOMEM;
    e->size_flags |= ENTRY_OUTLINE;
    value_account(p, e, 1);
    if (part_of_entry(p, e) == &p->shared) {
        policy_remove(p, e, key->key.hash, LOOM_REMOVAL_DELETED);
        cold_add(p, e);
    }
    TIER_COUNT(tier_of(p->store), stored_bytes, locator_stored_bytes(p, e));
    TIER_COUNT(tier_of(p->store), counts.n_values, 1);
    return 0;
}

static int on_found(void *to, const struct loom_storage_io *io)
{
    struct warm_scan *f = to;
    struct store_key key;

    if (LOAD_RELAXED(f->tier->stopping)) return LOOM_E_CANCELLED;
    if (io->location == 0 || io->value_bytes > STORE_VALUE_MAX) return LOOM_E_CORRUPT;
    if (io->meta_bytes == sizeof f->seal && (uint8_t)io->meta[0] == LABEL_SEAL &&
        f->seal_io.location == 0) {
        memcpy(&f->seal, io->meta, sizeof f->seal);
        f->seal_io = (struct loom_storage_io){sizeof *io, .location = io->location,
                                              .meta_bytes = sizeof f->seal};
        return 0;
    }
    if (!label_key(f->tier->store, io, &key)) return LOOM_E_CORRUPT;
    f->has_typed_values |=
        (((const struct label *)io->meta)->kind & ENTRY_TYPE_MASK) >= ENTRY_TYPE_PACKED;
    f->sum += hash_label(io->meta, io->meta_bytes, io->value_bytes);
    if (++f->n_keys % 4096 == 0 && clock_boot_ms() >= f->logged_ms + PROGRESS_MS) {
        f->logged_ms = clock_boot_ms();
        LOG_INFO("storage", "warm start in progress: %" PRIu64 " keys loaded", f->n_keys);
    }
    partition_lock(key.partition, clock_unix_ms());
    int rc = insert_found(&key, io);

    partition_unlock(key.partition);
    return rc;
}

static bool needs_other_types(const struct warm_scan *f)
{
    return f->seal_io.location != 0 && f->seal.sum == f->sum && f->has_typed_values &&
           f->seal.types_hash != hash_types();
}

/* load_if_own() loads a value of a database with its own limit, so that it counts for that limit. A
 * value that cannot be loaded now is fetched when a command reads it. */
static void load_if_own(void *arg, loom_entry *e)
{
    struct partition *p = arg;
    const struct pool_part *part = part_of_entry(p, e);

    if (part != &p->shared && entry_is_offloaded(e) && pool_has_space(part->pool, 0))
        locator_load(p, e);
}

static void load_own_pools(struct tier *tier)
{
    __atomic_store_n(&tier->is_recovering, false, __ATOMIC_RELEASE);
    for (uint32_t i = 0; i < tier->n_partitions; i++) {
        struct partition *p = &tier->partitions[i];
        uint64_t cursor = 0;

        do {
            partition_lock(p, clock_unix_ms());
            cursor = key_index_scan(&p->keys, cursor, load_if_own, p);
            partition_unlock(p);
        } while (cursor != 0 && !LOAD_RELAXED(tier->stopping));
    }
}

/* accept_recovered() validates the seal, deletes it and restores the database mapping. It returns
 * NULL on success, or the reason why the values cannot be used. */
static const char *accept_recovered(struct tier *tier, struct warm_scan *f)
{
    uint32_t dbs = 0;

    for (uint32_t i = 0; i < STORE_DBS; i++) dbs |= 1u << (f->seal.db_map[i] & 31);
    if (f->seal_io.location == 0) return "the previous run did not shut down cleanly";
    if (f->seal.sum != f->sum || dbs != (1u << STORE_DBS) - 1)
        return "the stored values do not match the checksum written at the last shutdown";
    if (needs_other_types(f)) return "the previous run had different data types";
    tier->ops->remove(tier->instance->self, &(struct loom_storage_io *){&f->seal_io}, 1);
    if (tier->ops->sync(tier->instance->self) != 0) return "cannot write to the backend";
    store_set_db_map(tier->store, f->seal.db_map);
    if (store_pools(tier->store) != 1u << POOL_SHARED) load_own_pools(tier);
    return NULL;
}

static int refuse_found(void *to, const struct loom_storage_io *io)
{
    (void)to, (void)io;
    return LOOM_E_CORRUPT;
}

/* begin_empty() discards all recovered values. It first restarts the backend with is_warm false,
 * which wipes it. It then restarts it with is_warm true, so that the next shutdown can save
 * values. */
static int begin_empty(struct tier *tier, struct error *error)
{
    int rc;

    for (uint32_t i = 0; i < tier->n_partitions; i++) {
        partition_lock(&tier->partitions[i], clock_unix_ms());
        partition_clear(&tier->partitions[i], -1);
        partition_unlock(&tier->partitions[i]);
    }
    pthread_mutex_lock(&tier->lock);
    tier->released.n = 0;
    pthread_mutex_unlock(&tier->lock);
    tier_backend_close(tier);
    if ((rc = tier_backend_open(tier, false, error)) != 0) return rc;
    tier_backend_close(tier);
    if ((rc = tier_backend_open(tier, true, error)) != 0) return rc;
    if ((rc = tier->ops->recover(tier->instance->self, refuse_found, NULL)) == 0) return 0;
    return error_set(error, rc, "cannot reset storage backend %s: %s", tier->settings.backend->name,
                     error_name(rc));
}

int tier_recover(struct tier *tier, struct error *error)
{
    struct warm_scan f = {.tier = tier, .logged_ms = clock_boot_ms()};
    int rc = tier->ops->recover(tier->instance->self, on_found, &f);
    const char *why = rc != 0 ? error_name(rc) : NULL;

    if (LOAD_RELAXED(tier->stopping))
        return error_set(error, LOOM_E_CANCELLED, "warm start canceled: the node is shutting down");
    if (why == NULL && needs_other_types(&f) && tier->settings.types_changed != NULL &&
        (rc = tier->settings.types_changed(tier->settings.arg, error)) != 0)
        return rc;
    if (why == NULL && (f.n_keys > 0 || f.seal_io.location != 0)) why = accept_recovered(tier, &f);
    if (why != NULL) {
        LOG_WARN("storage", "warm start failed, discarding the values in the storage backend: %s",
                 why);
        if ((rc = begin_empty(tier, error)) != 0) return rc;
    } else {
        LOG_INFO("storage", "warm start complete: %" PRIu64 " keys loaded", f.n_keys);
    }
    tier->may_save = true;
    return 0;
}
