/* This file implements the tier's writer thread. It writes values to the storage backend and drops
 * the locations that no entry uses any more. */
#include <string.h>
#include <sys/param.h>

#include "core/base/clock.h"
#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/tiering/tier_private.h"

#define BATCH_BYTES (4u << 20)
/* A batch is at most 1/256 of the capacity, because compaction frees space between batches. */
#define BATCH_PART 256u
#define TICK_MS 100u
#define PAUSE_MS 1000u /* Writes pause for this long after a failure. */
/* Interval between attempts to use more space after the disk was full. */
#define REGROW_MS 10000u
#define PROBE_MS 5000u /* A failed backend is probed this long after its last failed write. */
/* A smaller probe could fit into the last block of a file on a full disk. */
#define PROBE_MIN_BYTES (64u << 10)
#define PROBE_MAX_BYTES (1u << 20)

struct tier_write {
    struct tier_write *next;
    struct partition *partition;
    /* A reference to the value. It also identifies the entry when the write completes. */
    struct blob *blob;
    struct loom_storage_io io;
    char label[];
};

/* ---- queueing -------------------------------------------------------------------------------- */

/* with_locator() converts e to an entry that has a locator and its value in the locator's blob. It
 * returns the entry, or NULL if memory is exhausted. */
static loom_entry *with_locator(struct partition *p, loom_entry *e)
{
    const struct stored_value v = entry_value(e);
    struct locator locator = {.blob = v.blob, .bytes = (uint32_t)v.bytes};

    if (entry_locator(e) != NULL) return e;
    if (v.type == ENTRY_TYPE_STRING_LZ4) locator.raw_bytes = (uint32_t)value_bytes(e);
    if (v.blob == NULL && (locator.blob = blob_new(v.bytes)) == NULL) return NULL;
    if (v.blob == NULL) memcpy(blob_data(locator.blob), v.at, v.bytes);
    e = locator_rebuild(p, e, &locator, loom_entry_expires_ms(e));
    if (e == NULL && v.blob == NULL) blob_drop(locator.blob);
    return e;
}

static void count_writing(struct tier *tier, const struct tier_write *write, int64_t sign)
{
    int64_t bytes = sign * (int64_t)blob_charge(write->blob);

    METRIC_ADD(write->partition->tier.writing_bytes, bytes);
    TIER_COUNT(tier, writing_bytes, bytes);
}

loom_entry *tier_offload(struct partition *p, loom_entry *e)
{
    struct tier *tier = tier_of(p->store);
    int64_t charge = tier_charge(tier, e->key_bytes, (uint32_t)entry_value(e).bytes);
    struct tier_write *write = NULL;
    loom_entry *to = NULL;

    if (TIER_COUNT(tier, stored_bytes, charge) + charge <= LOAD_RELAXED(tier->capacity_bytes))
        write = mem_alloc(MEM_BACKGROUND, sizeof *write + sizeof(struct label) + e->key_bytes);
    if (write == NULL || (to = with_locator(p, e)) == NULL) {
        TIER_COUNT(tier, stored_bytes, -charge);
        mem_free(MEM_BACKGROUND, write);
        return e;
    }
    struct locator *locator = entry_locator(to);

    locator->is_writing = true;
    *write = (struct tier_write){.partition = p,
                                 .blob = blob_hold(locator->blob),
                                 .io = {.struct_size = sizeof write->io,
                                        .meta = write->label,
                                        .value = blob_data(locator->blob),
                                        .value_bytes = locator->bytes}};
    write->io.meta_bytes = label_of(to, write->label);
    count_writing(tier, write, 1);
    pthread_mutex_lock(&tier->lock);
    if (tier->writes == NULL) pthread_cond_signal(&tier->to_write);
    *tier->writes_last = write;
    tier->writes_last = &write->next;
    pthread_mutex_unlock(&tier->lock);
    return to;
}

/* The list of released locations is bounded by the number of values in the backend. */
void tier_release(struct tier *tier, struct drop drop)
{
    struct drops *drops = &tier->released;

    pthread_mutex_lock(&tier->lock);
    if (drops->n == drops->capacity) {
        size_t capacity = 2 * drops->capacity + TIER_BATCH;
        struct drop *all = mem_realloc(MEM_BACKGROUND, drops->all, capacity * sizeof *all);

        if (all != NULL) *drops = (struct drops){all, drops->n, capacity};
    }
    if (drops->n < drops->capacity) drops->all[drops->n++] = drop;
    else
        LOG_WARN("storage", "cannot drop a value from the storage backend: out of memory. Its "
                            "space stays in use until the next restart");
    pthread_mutex_unlock(&tier->lock);
}

/* ---- dropping -------------------------------------------------------------------------------- */

/* may_drop() returns true if there are retired locations and no reader can still use them. If none
 * is retired, it first retires the released locations and starts a new generation. */
static bool may_drop(struct tier *tier)
{
    pthread_mutex_lock(&tier->lock);
    if (tier->retired.n == 0 && tier->released.n > 0) {
        mem_free(MEM_BACKGROUND, tier->retired.all);
        tier->retired = tier->released;
        tier->released = (struct drops){0};
        tier->generation ^= 1;
    }
    bool may = tier->retired.n > 0 && tier->n_holds[tier->generation ^ 1] == 0;

    pthread_mutex_unlock(&tier->lock);
    return may;
}

/* drop_retired() drops all retired locations. This must happen before further writes, because their
 * space is already counted as free. */
static bool drop_retired(struct tier *tier)
{
    struct loom_storage_io ios[TIER_BATCH], *all[TIER_BATCH];

    if (!may_drop(tier)) return false;
    for (size_t done = 0, n; done < tier->retired.n; done += n) {
        for (n = 0; n < TIER_BATCH && done + n < tier->retired.n; n++) {
            const struct drop *drop = &tier->retired.all[done + n];

            ios[n] = (struct loom_storage_io){.struct_size = sizeof ios[n],
                                              .location = drop->location,
                                              .meta_bytes = drop->label_bytes,
                                              .value_bytes = drop->value_bytes};
            all[n] = &ios[n];
        }
        STORE_RELAXED(tier->writer_since_ms, clock_boot_ms());
        tier->ops->remove(tier->instance->self, all, n);
    }
    STORE_RELAXED(tier->writer_since_ms, 0);
    tier->retired.n = 0;
    return true;
}

/* ---- writing --------------------------------------------------------------------------------- */

/* finish_write() stores the result of a write in its entry, if the entry still has that value.
 * Otherwise it releases the location that was written. */
static void finish_write(struct tier *tier, struct tier_write *write)
{
    const struct label *label = (const void *)write->label;
    const struct loom_storage_io *io = &write->io;
    struct partition *p = write->partition;
    struct store_key key;

    label_key(tier->store, io, &key);
    stall_lock(&p->lock);
    loom_entry *e = locator_find(&key);
    struct locator *locator = e != NULL ? entry_locator(e) : NULL;
    bool is_wanted = locator != NULL && locator->is_writing && locator->blob == write->blob;

    if (is_wanted) locator->is_writing = false;
    if (is_wanted && io->result == 0) {
        locator->place = io->location;
        locator->crc = label->crc;
        locator->has_stale_label = label->expires_ms != loom_entry_expires_ms(e);
        TIER_COUNT(tier, counts.n_values, 1);
        if (entry_is_cold(e)) locator_attach(p, e, NULL);
        quota_release_all(&p->shared);
    } else {
        /* The write failed. Make the entry hot, so that it is demoted again later. */
        if (is_wanted && entry_is_cold(e)) cold_promote(p, e);
        TIER_COUNT(tier, stored_bytes, -tier_charge(tier, key.key.bytes, io->value_bytes));
        if (io->result == 0)
            tier_release(tier, (struct drop){io->location, io->meta_bytes, io->value_bytes});
    }
    count_writing(tier, write, -1);
    pthread_mutex_unlock(&p->lock);
    blob_drop(write->blob);
    mem_free(MEM_BACKGROUND, write);
}

/* check_batch() records and logs the result of a write batch. If the disk is full before the
 * configured capacity is reached, it lowers the capacity. It does not do so on the first failure,
 * or while readers prevent space from being freed. */
static void check_batch(struct tier *tier, int failure)
{
    const char *name = tier->settings.backend->name;
    uint64_t now_ms = clock_boot_ms();
    bool was_full = tier->counts.write_failure == LOOM_E_NOSPACE;

    /* Space that readers still hold will be free soon, so clients wait instead of being refused. */
    if (failure == LOOM_E_NOSPACE && tier->retired.n > 0) {
        STORE_RELAXED(tier->held_until_ms, now_ms + PAUSE_MS);
        STORE_RELAXED(tier->paused_until_ms, now_ms + TICK_MS);
        return;
    }
    if (failure != 0 && LOAD_RELAXED(tier->counts.write_failure) == 0)
        LOG_ERROR("storage", "cannot write to storage backend %s (%s): values stay in memory", name,
                  failure == LOOM_E_NOSPACE ? "the backend is full" : error_name(failure));
    if (failure == 0 && LOAD_RELAXED(tier->counts.write_failure) != 0)
        LOG_INFO("storage", "storage backend recovered: %s accepts writes again", name);
    STORE_RELAXED(tier->counts.write_failure, failure);
    if (failure == 0) return;
    STORE_RELAXED(tier->paused_until_ms, now_ms + (failure == LOOM_E_NOSPACE ? TICK_MS : PAUSE_MS));
    if (failure != LOOM_E_NOSPACE || !was_full) return;
    int64_t stored_bytes = LOAD_RELAXED(tier->stored_bytes);

    if (stored_bytes < tier->capacity_bytes) STORE_RELAXED(tier->capacity_bytes, stored_bytes);
    tier->shrunk_ms = now_ms;
}

static size_t take_writes(struct tier *tier, struct tier_write *ret[TIER_BATCH])
{
    uint64_t bytes = 0, share_bytes = tier->settings.max_stored_bytes / BATCH_PART;
    size_t n = 0;

    pthread_mutex_lock(&tier->lock);
    for (; tier->writes != NULL && n < TIER_BATCH && bytes < BATCH_BYTES && bytes < share_bytes;
         n++) {
        ret[n] = tier->writes;
        tier->writes = ret[n]->next;
        bytes += ret[n]->io.value_bytes;
    }
    if (tier->writes == NULL) tier->writes_last = &tier->writes;
    pthread_mutex_unlock(&tier->lock);
    return n;
}

/* put_values() calls the backend and counts the results. It returns 0, or the last error. */
static int put_values(struct tier *tier, struct loom_storage_io *const *all, size_t n)
{
    int failure = 0;

    STORE_RELAXED(tier->writer_since_ms, clock_boot_ms());
    tier->ops->put(tier->instance->self, all, n);
    STORE_RELAXED(tier->writer_since_ms, 0);
    for (size_t i = 0; i < n; i++) {
        if (all[i]->result > 0 || (all[i]->result == 0 && all[i]->location == 0)) {
            METRIC_ADD(tier->instance->n_faults, 1);
            all[i]->result = LOOM_E_INVALID;
        }
        if (all[i]->result != 0) {
            failure = all[i]->result;
            tier->failed_ms = clock_boot_ms();
            tier->failed_bytes = all[i]->value_bytes;
            TIER_COUNT(tier, counts.n_write_errors, 1);
        } else {
            TIER_COUNT(tier, counts.n_writes, 1);
            TIER_COUNT(tier, counts.written_bytes, all[i]->value_bytes);
        }
    }
    return failure;
}

static void put_writes(struct tier *tier, struct tier_write *const *writes, size_t n)
{
    struct loom_storage_io *all[TIER_BATCH];

    for (size_t i = 0; i < n; i++) {
        all[i] = &writes[i]->io;
        ((struct label *)(void *)writes[i]->label)->crc =
            crc32c(0, all[i]->value, all[i]->value_bytes);
    }
    int failure = put_values(tier, all, n);

    /* Pause before the failed entries become hot again, or they would be demoted again
     * immediately. */
    if (failure != 0) STORE_RELAXED(tier->paused_until_ms, clock_boot_ms() + PAUSE_MS);
    for (size_t i = 0; i < n; i++) finish_write(tier, writes[i]);
    check_batch(tier, failure);
}

/* probe_backend() writes and removes a value of zeros. Only a write can end a failure, and none is
 * due while no memory is short. A probe that fails changes nothing: if it lowered the capacity, an
 * idle node with a full disk would evict all its cold keys. */
static void probe_backend(struct tier *tier)
{
    int64_t room = (int64_t)tier->settings.max_stored_bytes - LOAD_RELAXED(tier->stored_bytes);
    uint32_t bytes = MIN(tier->failed_bytes, PROBE_MAX_BYTES);

    if (tier_charge(tier, 0, bytes) > room) return;
    if (tier_charge(tier, 0, PROBE_MIN_BYTES) <= room) bytes = MAX(bytes, PROBE_MIN_BYTES);
    char *zeros = mem_zalloc(MEM_BACKGROUND, sizeof(struct label) + bytes);
    struct loom_storage_io probe = {.struct_size = sizeof probe,
                                    .meta = zeros,
                                    .meta_bytes = sizeof(struct label),
                                    .value = zeros,
                                    .value_bytes = bytes},
                           *ios[] = {&probe};

    if (zeros != NULL && put_values(tier, ios, 1) == 0) {
        tier_release(tier, (struct drop){probe.location, probe.meta_bytes, bytes});
        check_batch(tier, 0);
    }
    mem_free(MEM_BACKGROUND, zeros);
}

bool tier_write_step(struct tier *tier)
{
    struct tier_write *writes[TIER_BATCH];
    size_t n = take_writes(tier, writes);
    bool has_dropped = drop_retired(tier);

    if (n > 0) put_writes(tier, writes, n);
    return has_dropped || n > 0;
}

void tier_writes_cancel(struct tier *tier)
{
    struct tier_write *writes[TIER_BATCH];

    for (size_t n; (n = take_writes(tier, writes)) > 0;)
        for (size_t i = 0; i < n; i++) {
            writes[i]->io.result = LOOM_E_CANCELLED;
            finish_write(tier, writes[i]);
        }
}

/* ---- compaction ------------------------------------------------------------------------------ */

int tier_moved(const struct loom_host *host, const struct loom_storage_io *from, uint64_t to)
{
    struct tier *tier = plugin_host_arg(host);
    struct store_key key;
    int rc = LOOM_E_STATE;

    if (to == 0 || from->location == 0 || !label_key(tier->store, from, &key)) return rc;
    stall_lock(&key.partition->lock);
    loom_entry *e = locator_find(&key);

    /* A flushed key may come back, and would then keep the old location in use permanently. */
    TABLES_EACH (i, key.partition->keys.flushed) {
        loom_entry *old = key_table_find(key.partition->keys.tables[i], &key.key);

        if (old != NULL && entry_locator(old) != NULL &&
            entry_locator(old)->place == from->location)
            e = old;
    }
    if (kept_move(tier, from->location, to)) {
        tier_release(tier, (struct drop){from->location, from->meta_bytes, from->value_bytes});
        rc = 0;
    } else if (e != NULL && entry_locator(e)->place == from->location) {
        tier_release(tier,
                     (struct drop){from->location, from->meta_bytes, entry_locator(e)->bytes});
        entry_locator(e)->place = to;
        rc = 0;
    }
    pthread_mutex_unlock(&key.partition->lock);
    return rc;
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* tick_backend() gradually restores a lowered capacity, probes a backend that has failed, and runs
 * the backend's periodic maintenance. It returns true if the backend has more work. */
static bool tick_backend(struct tier *tier, uint64_t now_ms)
{
    int64_t most = (int64_t)tier->settings.max_stored_bytes;

    if (tier->capacity_bytes < most && now_ms >= tier->shrunk_ms + REGROW_MS) {
        int64_t bytes = tier->capacity_bytes + tier->capacity_bytes / 16 + most / 64;

        STORE_RELAXED(tier->capacity_bytes, bytes < most ? bytes : most);
        tier->shrunk_ms = now_ms;
    }
    if (tier->counts.write_failure != 0 && now_ms >= tier->failed_ms + PROBE_MS)
        probe_backend(tier);
    if (tier->ops->tick == NULL) return false;
    STORE_RELAXED(tier->writer_since_ms, now_ms);
    bool more = tier->ops->tick(tier->instance->self);

    STORE_RELAXED(tier->writer_since_ms, 0);
    return more;
}

void *tier_writer_main(void *arg)
{
    struct tier *tier = arg;
    const struct tier_settings *s = &tier->settings;
    struct error error;
    int rc = tier->env.is_warm ? tier_recover(tier, &error) : 0;

    pthread_setname_np(pthread_self(), "storage write");
    if (rc == 0) __atomic_store_n(&tier->is_recovering, false, __ATOMIC_RELEASE);
    if (s->is_warm) s->loaded(s->arg, rc != 0 ? &error : NULL);
    for (uint64_t tick_ms = 0; rc == 0 && !LOAD_RELAXED(tier->stopping);) {
        bool more = tier_write_step(tier);
        uint64_t now_ms = clock_boot_ms();

        more |= tier_balance(tier, clock_unix_ms());
        pthread_cond_broadcast(&tier->written);
        s->woken(s->arg);
        tier_wake_reader(tier->store); /* The thread that queued a fetch may be busy for long. */
        if (now_ms >= tick_ms && tick_backend(tier, now_ms)) continue;
        if (now_ms >= tick_ms) tick_ms = now_ms + TICK_MS;
        pthread_mutex_lock(&tier->lock);
        if (!more && tier->writes == NULL && !LOAD_RELAXED(tier->stopping))
            tier_wait(tier, &tier->to_write, TICK_MS);
        pthread_mutex_unlock(&tier->lock);
    }
    return NULL;
}
