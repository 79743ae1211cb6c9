/* This file implements the warm start, in which a store without a Raft log reloads its keys from
 * the storage backend.
 *
 * While a node runs, the backend still has values that were recently overwritten or deleted, and
 * they would reappear after a crash. A warm start therefore requires a clean shutdown. The shutdown
 * ends by writing a seal, which is a label with a checksum of all other labels. The next start
 * accepts the values if the checksum matches, and deletes the seal before it serves any client. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/plugin/bundled.h"
#include "core/store/compact.h"
#include "core/store/types.h"
#include "plugins/internal/tiering/tier_private.h"

#define SAVE_BUCKETS 16 /* Number of index buckets scanned between two write batches. */
#define PROGRESS_MS 1000u

/* Raise this version with any change to the seal or to struct label. */
#define SEAL_FORMAT 2

/* A label identifies its type by a number, which may differ with another build or other plugins. */
struct sealed_type {
    char id[TYPES_ID_MAX]; /* The result of types_id(), padded with zeros. */
    uint8_t version;
};

struct __attribute__((packed)) seal {
    uint8_t version; /* Always LABEL_SEAL. */
    uint8_t format;
    uint8_t db_map[STORE_DBS];
    struct sealed_type types[TYPES_NUMBERS];
    uint64_t sum; /* The sum of the hashes of all other labels and of the members above. */
};

static uint64_t hash_label(const char *label, uint32_t label_bytes, uint32_t value_bytes)
{
    return hash_key(label, label_bytes, 0, value_bytes);
}

static uint64_t hash_seal(const struct seal *seal)
{
    return hash_label((const char *)seal, offsetof(struct seal, sum), 0);
}

/* list_types() enters the registered types into a zeroed array, by their numbers. */
static void list_types(struct sealed_type ret[TYPES_NUMBERS])
{
    const struct loom_type *type;

    for (size_t i = 0; (type = types_at(i)) != NULL; i++) {
        memcpy(ret[types_kind(type)].id, types_id(type).data, types_id(type).len);
        ret[types_kind(type)].version = (uint8_t)type->version;
    }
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
    struct seal seal = {.version = LABEL_SEAL, .format = SEAL_FORMAT};
    char nothing = 0;
    struct loom_storage_io io = {.struct_size = sizeof io,
                                 .meta = (const char *)&seal,
                                 .meta_bytes = sizeof seal,
                                 .value = &nothing};

    for (uint8_t db = 0; db < STORE_DBS; db++) seal.db_map[db] = store_db(tier->store, db);
    list_types(seal.types);
    seal.sum = sum + hash_seal(&seal);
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
    /* The values of flushed keys must leave the backend. */
    for (struct partition *p = tier->partitions; p < tier->partitions + tier->n_partitions; p++) {
        partition_lock(p, clock_unix_ms());
        flush_drain(p);
        partition_unlock(p);
    }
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
    uint32_t used_types; /* One bit for each type number that a value has. */
    bool has_other_format, has_invalid_label, is_too_large;
    struct seal seal;
    /* Location of the seal. Its `location` is 0 if no seal was found. */
    struct loom_storage_io seal_io;
};

static uint8_t type_of_label(const struct label *label)
{
    return label->version != LABEL_VERSION ? label->version : label->kind & ENTRY_TYPE_MASK;
}

static int insert_found(const struct store_key *key, const struct loom_storage_io *io)
{
    const struct label *label = (const void *)io->meta;
    const struct locator locator = {.place = io->location,
                                    .bytes = io->value_bytes,
                                    .crc = label->crc,
                                    .raw_bytes = label->raw_bytes};
    const struct stored_value v = {.at = &locator,
                                   .bytes = sizeof locator,
                                   .type = type_of_label(label),
                                   .expires_ms = label->expires_ms};
    struct partition *p = key->partition;

    if (v.type == ENTRY_TYPE_OBJECT || key_index_find(&p->keys, &key->key) != NULL)
        return LOOM_E_CORRUPT;
    return locator_insert(key, &v) != NULL ? 0 : LOOM_E_NOMEM;
}

static int on_found(void *to, const struct loom_storage_io *io)
{
    struct warm_scan *f = to;
    struct store_key key;

    if (LOAD_RELAXED(f->tier->stopping)) return LOOM_E_CANCELLED;
    if (io->location == 0 || io->value_bytes > STORE_VALUE_MAX) return LOOM_E_CORRUPT;
    if (io->meta_bytes > 1 && (uint8_t)io->meta[0] == LABEL_SEAL && io->value_bytes == 0) {
        f->has_other_format = io->meta_bytes != sizeof f->seal || io->meta[1] != SEAL_FORMAT;
        if (f->has_other_format || f->seal_io.location != 0) return LOOM_E_CORRUPT;
        memcpy(&f->seal, io->meta, sizeof f->seal);
        f->sum += hash_seal(&f->seal);
        f->seal_io = (struct loom_storage_io){sizeof *io, .location = io->location,
                                              .meta_bytes = sizeof f->seal};
        return 0;
    }
    /* The scan continues, because only the seal can tell damage from another format. */
    f->has_invalid_label |= !label_key(f->tier->store, io, &key);
    if (f->has_invalid_label) return 0;
    f->used_types |= 1u << type_of_label((const void *)io->meta);
    f->sum += hash_label(io->meta, io->meta_bytes, io->value_bytes);
    if (++f->n_keys % 4096 == 0 && clock_boot_ms() >= f->logged_ms + PROGRESS_MS) {
        f->logged_ms = clock_boot_ms();
        LOG_INFO("storage", "warm start in progress: %" PRIu64 " keys loaded", f->n_keys);
    }
    /* The periodic evictions may fall behind the scan. */
    if (mem_available_bytes() < 0) store_make_space(f->tier->store, clock_unix_ms());
    if ((f->is_too_large = mem_available_bytes() < 0)) return LOOM_E_NOMEM;
    partition_lock(key.partition, clock_unix_ms());
    int rc = insert_found(&key, io);

    partition_unlock(key.partition);
    return rc;
}

/* backend_location() returns the backend's option "dir", or its name if it has no such option. */
static const char *backend_location(const struct tier *tier)
{
    for (size_t i = 0; i < tier->settings.n_options; i++)
        if (strcmp(tier->settings.options[i].key, "dir") == 0)
            return tier->settings.options[i].value;
    return tier->settings.backend->name;
}

static int refuse_type(const struct tier *tier, const char *id, struct error *error)
{
    char plugin[100] = "";

    BUNDLED_EACH (entry)
        if (entry->type != NULL && strncmp(entry->type, id, TYPES_ID_MAX) == 0)
            snprintf(plugin, sizeof plugin, " from the plugin %s (%s)", entry->name, entry->file);
    return error_set(
        error, LOOM_E_CONFIG,
        "warm start refused: storage %.120s has values of type %.*s%s, but that type or one "
        "before it has changed. Restore the plugins of the last run ([plugins] disable and "
        "commands), or empty the directory. No value was changed",
        backend_location(tier), (int)TYPES_ID_MAX, id, plugin);
}

/* check_readable() fails if the values are intact, but need another build or other plugins. */
static int check_readable(const struct warm_scan *f, struct error *error)
{
    struct sealed_type loaded[TYPES_NUMBERS] = {0};

    if (f->has_other_format)
        return error_set(
            error, LOOM_E_CONFIG,
            "unsupported version of the values in storage %.120s: expected version %d. "
            "Use the build that wrote them, or empty the directory",
            backend_location(f->tier), SEAL_FORMAT);
    if (f->seal_io.location == 0 || f->seal.sum != f->sum) return 0;
    list_types(loaded);
    for (uint32_t i = 0; i < TYPES_NUMBERS; i++)
        if ((f->used_types >> i & 1) && memcmp(&loaded[i], &f->seal.types[i], sizeof *loaded) != 0)
            return refuse_type(f->tier, f->seal.types[i].id, error);
    return 0;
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

static bool may_evict_all(const struct store *store)
{
    for (uint8_t db = 0; db < STORE_DBS; db++)
        if (!store_evicts_from(store, db, false)) return false;
    return true;
}

int tier_recover(struct tier *tier, struct error *error)
{
    struct warm_scan f = {.tier = tier, .logged_ms = clock_boot_ms()};
    int rc = tier->ops->recover(tier->instance->self, on_found, &f);
    const char *why = rc != 0 ? error_name(rc) : NULL;

    if (LOAD_RELAXED(tier->stopping))
        return error_set(error, LOOM_E_CANCELLED, "warm start canceled: the node is shutting down");
    if (check_readable(&f, error) != 0) return LOOM_E_CONFIG;
    if (f.is_too_large && !may_evict_all(tier->store))
        return error_set(error, LOOM_E_CONFIG,
                         "not enough memory to load the data: storage %.120s has more than %" PRIu64
                         " keys. Raise the memory of the container, or empty the directory",
                         backend_location(tier), f.n_keys);
    if (f.has_invalid_label) why = error_name(LOOM_E_CORRUPT);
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
