/* This file implements the operations on keys. The caller holds the partition's lock (see
 * store.h). */
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem_limit.h"
#include "core/store/access.h"
#include "core/store/effects_private.h"
#include "core/store/element_expiry.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

/* This bit of touch_kind enables access tracking. Storing it there saves a branch on each hit. */
#define TOUCH_TRACKED 0x80u
#define TOUCH_TIERED 0x20u   /* This bit of touch_kind is set if the store has a storage tier. */
#define TOUCH_OBSERVED 0x10u /* This bit of touch_kind is set if reads are observed. */

/* notify_policy() is not inlined, so that an ordinary hit saves no registers. */
static __attribute__((noinline)) void notify_policy(struct partition *p, loom_entry *e,
                                                    uint64_t hash)
{
    uint8_t kind = p->touch_kind & ~(TOUCH_TRACKED | TOUCH_TIERED | TOUCH_OBSERVED);

    if (p->touch_kind & TOUCH_OBSERVED) observer_notify_hit(p, e);
    if (p->touch_kind & TOUCH_TRACKED) access_record(p, e);
    if (entry_is_cold(e)) store_tier(p->store)->promote(p, e);
    else if (kind == LOOM_TOUCH_TIMESTAMP) e->policy.mark.last_access = p->clock;
    else if (kind == TOUCH_EACH) policy_touch(p, e, hash);
}

void partition_touch(struct partition *p, loom_entry *e, uint64_t hash)
{
    p->clock++;
    if ((e->touch & LOOM_TOUCH_COUNT_MASK) < p->touch_max) e->touch++;
    if (p->touch_kind > LOOM_TOUCH_COUNT) notify_policy(p, e, hash);
}

void partition_quiet(struct partition *p, bool quiet)
{
    const struct loom_eviction_ops *ops = &p->shared.policy->ops;
    bool by_entry =
        p->shared.former != NULL || p->store->own_pools != 0 || ops->touch.kind == LOOM_TOUCH_CALL;

    p->touch_kind = quiet ? LOOM_TOUCH_NONE : by_entry ? TOUCH_EACH : ops->touch.kind;
    /* Hits are counted under every policy, for OBJECT FREQ. */
    if (p->touch_kind == LOOM_TOUCH_COUNT) p->touch_max = ops->touch.max;
    else p->touch_max = quiet || by_entry ? 0 : LOOM_TOUCH_COUNT_MASK;
    if (p->tracks_access && !quiet) p->touch_kind |= TOUCH_TRACKED;
    if (store_has_tier(p->store) && !quiet) p->touch_kind |= TOUCH_TIERED;
    if (p->notifies_reads && !quiet) p->touch_kind |= TOUCH_OBSERVED;
}

static void missed(const struct store_key *key, enum store_lookup_mode look)
{
    struct partition *p = key->partition;

    if (look != STORE_READ) return;
    observer_missed(key);
    METRIC_ADD(p->stats.misses, 1);
    policy_miss(key);
    counter_count(key, ACCESS_MISS);
    if (sample_is_due(p, key->key.hash)) sample_deliver(p, &key->key, NULL, SAMPLE_MISS, false);
    if (__builtin_expect(p->notifies_reads, 0)) observer_notify_read(p, &key->key, true);
}

/* The rare cases of partition_find() are not inlined, because they would give it a large stack
 * frame and a stack protector. */
__attribute__((noinline)) static loom_entry *found_in_dry_run(const struct store_key *key,
                                                              loom_entry *e)
{
    return dry_run_found(key, e);
}

__attribute__((noinline)) static loom_entry *
found_expired(const struct store_key *key, loom_entry *e, enum store_lookup_mode look)
{
    if (!key->partition->frozen && !store_writer.keeps_expired)
        partition_remove_expired(key->partition, e);
    missed(key, look);
    return NULL;
}

loom_entry *partition_find(const struct store_key *key, enum store_lookup_mode look)
{
    struct partition *p = key->partition;
    loom_entry *e = key_index_find(&p->keys, &key->key);

    if (__builtin_expect(p->dry_run != NULL, 0)) return found_in_dry_run(key, e);
    if (e == NULL) {
        missed(key, look);
        return NULL;
    }
    /* An object, which can end without a TTL, is always stored outside its entry. */
    if ((e->size_flags & (ENTRY_EXPIRES | ENTRY_OUTLINE)) && entry_expired(e, p->now_ms))
        return found_expired(key, e, look);
    if (look == STORE_PEEK) return e;
    if (look == STORE_READ) {
        METRIC_ADD(p->stats.hits, 1);
        counter_count(key, ACCESS_HIT);
        if (sample_is_due(p, key->key.hash)) sample_deliver(p, &key->key, e, SAMPLE_HIT, false);
    } else if (look == STORE_SET_TTL && !(e->size_flags & ENTRY_EXPIRES)) {
        if (p->touch_kind & TOUCH_TRACKED) access_record(p, e);
        return e;
    }
    partition_touch(p, e, key->key.hash);
    return e;
}

/* ---- removal --------------------------------------------------------------------------------- */

static void count_items(struct partition *p, const loom_entry *e, int sign)
{
    partition_count_keys(p, loom_entry_db(e), sign, e->size_flags & ENTRY_EXPIRES ? sign : 0);
}

static void use_entry(struct partition *p, uint8_t db, int64_t bytes, int64_t items)
{
    p->entry_bytes += bytes;
    p->db_bytes[db] += bytes;
    compact_count_churn(p, bytes);
    quota_account(p->part_of[db], bytes, items);
}

void partition_recharge(struct partition *p, uint8_t db, int64_t bytes)
{
    if (bytes > 0) quota_acquire(p->part_of[db], bytes, 0, QUOTA_BORROW);
    use_entry(p, db, bytes, 0);
}

static void remove_hashed(struct partition *p, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    uint8_t db = loom_entry_db(e);
    int64_t charged = (int64_t)entry_charge(e);

    entry_before_change(p, e);
    if (e == p->pinned) p->pinned = NULL;
    if (e == p->refused) STORE_RELAXED(p->refused, NULL);
    ASSERT(!p->frozen);
    key_table_remove(p->keys.of[db], e, hash);
    if ((e->size_flags & ENTRY_CLAIMED) && why != LOOM_REMOVAL_EVICTED) partition_unclaim(p, e);
    if (__builtin_expect(entry_is_cold(e), 0)) store_tier(p->store)->remove_cold(p, e);
    else policy_remove(p, e, hash, why);
    /* The caller notifies the observer once, with observer_changed_all(). */
    if (why == LOOM_REMOVAL_CLEARED) watch_notify(p, e, hash, true);
    else watch_changed(p, e, hash, true);
    if (entry_type(e) == ENTRY_TYPE_OBJECT) object_set_timer(p, e, hash, 0);
    value_account(p, e, -1);
    count_items(p, e, -1);
    observer_entry(p, e, -1);
    entry_release(p, e);
    use_entry(p, db, -charged, -1);
}

void partition_remove(const struct store_key *key, loom_entry *e)
{
    if (key->partition->dry_run != NULL) {
        key->partition->dry_run->n_changes++;
        return;
    }
    if (effects_are_recorded()) effects_removing(key->partition, e, key->key.hash, EFFECT_DELETED);
    counter_count(key, ACCESS_WRITE);
    sample_removal(key->partition, e, key->key.hash, SAMPLE_DELETE);
    remove_hashed(key->partition, e, key->key.hash, LOOM_REMOVAL_DELETED);
    METRIC_ADD(key->partition->stats.deletes, 1);
}

void partition_remove_flushed(void *p, loom_entry *e)
{
    const struct index_key key = entry_key(p, e);

    if (effects_are_recorded()) {
        uint64_t before = effects_bytes(effects_current);

        undo_add_value(effects_current, p, &key, e);
        effects_current->removed_bytes += effects_bytes(effects_current) - before;
    }
    remove_hashed(p, e, key.hash, LOOM_REMOVAL_CLEARED);
}

/* remove_lapsed() removes an expired or evicted entry. The removal is not attributed to the current
 * client. No event is published if event_class is 0. */
static void remove_lapsed(struct partition *p, loom_entry *e, uint64_t hash, enum loom_removal why,
                          uint32_t event_class)
{
    uint64_t client = store_writer.client;

    if (observer_is_enabled(p, event_class)) {
        const struct index_key key = {loom_entry_key(e), hash, e->key_bytes, loom_entry_db(e)};

        observer_notify_event(p, &key, event_class,
                              why == LOOM_REMOVAL_EXPIRED ? "expired" : "evicted");
    }
    if (effects_are_recorded())
        effects_removing(p, e, hash, why == LOOM_REMOVAL_EXPIRED ? EFFECT_EXPIRED : EFFECT_EVICTED);
    sample_removal(p, e, hash, why == LOOM_REMOVAL_EXPIRED ? SAMPLE_EXPIRE : SAMPLE_EVICT);
    store_writer.client = 0;
    remove_hashed(p, e, hash, why);
    store_writer.client = client;
}

void partition_evict(struct partition *p, loom_entry *e, uint64_t hash)
{
    bool from_policy = (e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED)) == ENTRY_CLAIMED;

    if (store_writer.before_eviction != NULL) store_writer.before_eviction(e);
    METRIC_ADD(part_of_entry(p, e)->evictions, 1);
    remove_lapsed(p, e, hash, from_policy ? LOOM_REMOVAL_EVICTED : LOOM_REMOVAL_DELETED,
                  EVENT_EVICTED);
    METRIC_ADD(p->stats.evictions, 1);
    if (store_restore_phase(p->store) == RESTORE_LOADED && !store_writer.replays)
        store_set_restore(p->store, RESTORE_OFF, 0);
    /* An index that is left to the ticks would take the place of all keys under a lowered limit. */
    if (p->stats.evictions % 16 == 0) key_index_step(&p->keys, 2 * INDEX_TICK_BUCKETS);
}

void partition_remove_expired(void *arg, loom_entry *e)
{
    struct partition *p = arg;
    bool has_ended = object_report_end(p, e);

    remove_lapsed(p, e, entry_hash(p, e), LOOM_REMOVAL_EXPIRED, has_ended ? 0 : EVENT_EXPIRED);
    if (!has_ended) METRIC_ADD(p->stats.expired, 1);
    partition_note_expiry(p);
}

/* ---- insertion and update -------------------------------------------------------------------- */

static int insert(const struct store_key *key, const struct stored_value *v, int64_t charge,
                  loom_entry **ret)
{
    struct partition *p = key->partition;
    loom_entry *e = entry_create(p, &key->key, v);

    if (e == NULL) return LOOM_E_NOMEM;
    if (key_index_insert(&p->keys, e, &key->key) != 0) {
        entry_release(p, e);
        return LOOM_E_NOMEM;
    }
    e->size_flags |= p->marks;
    p->clock++;
    if (__builtin_expect(p->tracks_access, 0))
        access_set(p, e, (struct access){0, ACCESS_COUNT_NEW});
    policy_insert(p, e, key->key.hash);
    METRIC_ADD(p->stats.inserts, 1);
    count_items(p, e, 1);
    use_entry(p, key->key.db, charge, 1);
    observer_entry(p, e, 1);
    if (v->type == ENTRY_TYPE_OBJECT) object_schedule(p, e, key->key.hash);
    *ret = e;
    return 0;
}

static int replace(const struct store_key *key, loom_entry *old, const struct stored_value *v,
                   int64_t grown, loom_entry **ret)
{
    struct partition *p = key->partition;
    loom_entry *e = entry_create(p, &key->key, v);

    if (e == NULL) return LOOM_E_NOMEM;
    entry_before_change(p, old);
    bool reinsert = policy_needs_reinsert(p, old, v->expires_ms);

    if (reinsert) policy_remove(p, old, key->key.hash, LOOM_REMOVAL_DELETED);
    if (old == p->refused) STORE_RELAXED(p->refused, e);
    e->policy = old->policy;
    e->touch = old->touch;
    if (__builtin_expect(p->tracks_access, 0)) access_set(p, e, access_get(p, old));
    e->size_flags |= p->marks | (old->size_flags & ENTRY_SIDE);
    key_table_replace(p->keys.of[key->key.db], old, e, key->key.hash);
    if (reinsert) policy_insert(p, e, key->key.hash);
    else policy_move(p, old, e);
    if (v->type == ENTRY_TYPE_OBJECT || entry_type(old) == ENTRY_TYPE_OBJECT)
        object_schedule(p, e, key->key.hash);
    value_account(p, old, -1);
    count_items(p, old, -1);
    /* A blob of the same size does not necessarily reuse the memory of the old blob. */
    if (old->size_flags & ENTRY_OUTLINE) compact_count_churn(p, (int64_t)entry_charge(old));
    entry_release(p, old);
    count_items(p, e, 1);
    use_entry(p, key->key.db, grown, 0);
    observer_entry(p, e, 0);
    if (!reinsert) policy_reweigh(p, e, grown);
    *ret = e;
    return 0;
}

int partition_install(const struct store_key *key, loom_entry *old, const struct stored_value *v,
                      enum quota_mode mode, loom_entry **ret)
{
    struct partition *p = key->partition;
    struct pool_part *part = p->part_of[key->key.db];
    int64_t charge = (int64_t)entry_charge_of(key->key.bytes, v);
    int rc;

    if (old != NULL) {
        int64_t grown = charge - (int64_t)entry_charge(old);

        /* Fail before evicting anything for a value that can never fit. */
        if (grown > 0 && !quota_can_fit(part, charge, mode))
            return quota_acquire(part, charge, 0, mode);
        p->pinned = old;
        rc = grown > 0 ? quota_acquire(part, grown, 0, mode) : 0;
        bool still = p->pinned == old;

        p->pinned = NULL;
        if (rc != 0) return rc;
        if (still) return replace(key, old, v, grown, ret);
    } /* Otherwise the old entry itself was evicted, and the write becomes an insert. */
    struct loom_evict_request request = {.struct_size = sizeof request,
                                         .may_reject =
                                             !part->policy->only_expiring || v->expires_ms != 0,
                                         .new_hash = key->key.hash,
                                         .new_bytes = (uint64_t)charge};

    rc = quota_acquire_for(part, charge, 1, mode, &request);
    if (rc == 0) rc = insert(key, v, charge, ret);
    if (rc == 0 && request.reject) STORE_RELAXED(p->refused, *ret);
    return rc;
}

/* overwrite() stores the new value in the existing entry if the size class stays the same. It
 * returns false if it cannot. */
static bool overwrite(struct partition *p, loom_entry *e, const struct stored_value *v)
{
    bool expires = v->expires_ms != 0;

    /* Both value parts must consist of the value's bytes alone. */
    if (v->blob != NULL || v->type >= ENTRY_TYPE_EXTENDED || (e->size_flags & ENTRY_OUTLINE))
        return false;
    if (expires != ((e->size_flags & ENTRY_EXPIRES) != 0)) return false;
    if (expires && policy_needs_reinsert(p, e, v->expires_ms)) return false;
    uint32_t bytes = loom_entry_bytes(e);
    uint32_t bytes_now = bytes - loom_entry_value_bytes(e) + (uint32_t)v->bytes;

    if (bytes != bytes_now && arena_charge(bytes) != arena_charge(bytes_now)) return false;
    entry_before_change(p, e);
    value_account(p, e, -1);
    e->size_flags = (e->size_flags & ~LOOM_ENTRY_VALUE_MASK) | (uint32_t)v->bytes;
    e->kind = (uint8_t)((e->kind & ~ENTRY_TYPE_MASK) | v->type);
    if (expires) memcpy(e + 1, &v->expires_ms, sizeof v->expires_ms);
    if (v->bytes != 0) memcpy(entry_value_part(e), v->at, v->bytes);
    return true;
}

int partition_put_plain(const struct store_key *key, const struct store_put *put, loom_entry **ret)
{
    struct partition *p = key->partition;
    loom_entry *e = put->old;
    struct stored_value v;
    struct blob *made;
    uint64_t expires_ms = put->keep_expiry && e ? loom_entry_expires_ms(e) : put->expires_ms;

    if (__builtin_expect(p->dry_run != NULL, 0)) {
        bool object = put->kind == ENTRY_TYPE_OBJECT;

        dry_run_put(key, e, object ? value_blob_charge(put->blob) : put->value.len, put->kind,
                    expires_ms != 0);
        return 0;
    }
    int rc = value_pack(p->store, put, &v, &made);

    if (rc != 0) return rc;
    if (e != NULL) partition_revive(p, e);
    v.expires_ms = expires_ms;
    if (e == NULL || !overwrite(p, e, &v))
        rc = partition_install(key, e, &v, put->borrow ? QUOTA_BORROW : QUOTA_EVICT, &e);
    if (rc == 0) {
        value_account(p, e, 1);
        if (put->old != NULL) {
            METRIC_ADD(p->stats.overwrites, 1);
            if (put->kind == ENTRY_TYPE_STRING)
                /* For other types, the command's lookup already counted the access. */
                partition_touch(p, e, key->key.hash);
        } else {
            observer_event(key, EVENT_NEW, "new");
        }
        watch_changed(p, e, key->key.hash, false);
        sample_write(key, e, SAMPLE_WRITE);
        if (ret != NULL) *ret = e;
    }
    blob_drop(made);
    return rc;
}

int partition_put(const struct store_key *key, const struct store_put *put, loom_entry **ret)
{
    if (effects_are_recorded() && key->partition->dry_run == NULL)
        return effects_put(key, put, ret);
    return partition_put_plain(key, put, ret);
}

int partition_reserve(const struct store_key *key, uint64_t bytes)
{
    struct partition *p = key->partition;

    if (p->dry_run != NULL) {
        dry_run_grow(key, partition_find(key, STORE_PEEK), bytes);
        return 0;
    }
    struct pool_part *part = p->part_of[key->key.db];

    if ((p->ignores_limit | p->borrows | dry_run_owed_pools) & part->pool->bit) return 0;
    /* The quota that the partition already has is usually enough. */
    if (part->pool->max_items == 0 && part->bytes.used + (int64_t)bytes <= part->bytes.granted)
        return 0;
    bool is_new = part->pool->max_items != 0 && partition_find(key, STORE_PEEK) == NULL;

    return quota_acquire(part, (int64_t)bytes, is_new, QUOTA_EVICT);
}

static int expire_in_place(const struct store_key *key, loom_entry *e, uint64_t expires_ms)
{
    struct partition *p = key->partition;
    bool reinsert = policy_needs_reinsert(p, e, expires_ms);
    bool has = (e->size_flags & ENTRY_EXPIRES) != 0, needs_expiry = expires_ms != 0;
    uint32_t bytes = loom_entry_bytes(e);
    uint32_t bytes_now = bytes + (needs_expiry ? 8 : 0) - (has ? 8 : 0);

    if (arena_charge(bytes) != arena_charge(bytes_now)) return LOOM_E_UNSUPPORTED;
    entry_before_change(p, e);
    count_items(p, e, -1);
    if (reinsert) policy_remove(p, e, key->key.hash, LOOM_REMOVAL_DELETED);
    if (has != needs_expiry) {
        const char *from = loom_entry_key(e);
        uint32_t rest = e->key_bytes + loom_entry_value_bytes(e);

        memmove((char *)e + sizeof *e + (needs_expiry ? 8 : 0), from, rest);
        e->size_flags ^= ENTRY_EXPIRES;
    }
    if (needs_expiry) memcpy(e + 1, &expires_ms, sizeof expires_ms);
    if (reinsert) policy_insert(p, e, key->key.hash);
    count_items(p, e, 1);
    return 0;
}

/* The rebuild is invisible to clients, checkpoints and digests, because the new entry keeps the
 * marks of the old entry. */
loom_entry *locator_rebuild(struct partition *p, loom_entry *e, const struct locator *locator,
                            uint64_t expires_ms)
{
    const struct index_key key = entry_key(p, e);
    const struct stored_value v = {.at = locator,
                                   .bytes = sizeof *locator,
                                   .type = entry_type_number(e),
                                   .expires_ms = expires_ms};
    int64_t was = (int64_t)entry_charge(e);
    loom_entry *to = entry_create(p, &key, &v);

    if (to == NULL) return NULL;
    to->size_flags |= ENTRY_OUTLINE | (e->size_flags & (ENTRY_MARKS | ENTRY_SIDE));
    to->policy = e->policy;
    to->touch = e->touch;
    if (p->tracks_access) access_set(p, to, access_get(p, e));
    if (e == p->refused) STORE_RELAXED(p->refused, to);
    key_table_replace(p->keys.of[key.db], e, to, key.hash);
    /* The locator has taken over the old entry's blob, if it had one. */
    arena_free(&p->arena, e, loom_entry_bytes(e));
    partition_recharge(p, key.db, (int64_t)entry_charge(to) - was);
    return to;
}

/* expire_rebuilding() changes the expiry time of an entry that has a locator by reallocating the
 * entry. The value itself does not move. */
static int expire_rebuilding(const struct store_key *key, loom_entry **e, uint64_t expires_ms)
{
    struct partition *p = key->partition;

    entry_before_change(p, *e);
    count_items(p, *e, -1);
    policy_remove(p, *e, key->key.hash, LOOM_REMOVAL_DELETED);
    loom_entry *to = locator_rebuild(p, *e, entry_locator(*e), expires_ms);

    if (to != NULL) *e = to;
    policy_insert(p, *e, key->key.hash);
    count_items(p, *e, 1);
    return to != NULL ? 0 : LOOM_E_NOMEM;
}

int entry_expire(const struct store_key *key, loom_entry **e, uint64_t expires_ms)
{
    struct partition *p = key->partition;

    partition_revive(p, *e);
    ASSERT(p->dry_run == NULL);
    int rc = expire_in_place(key, *e, expires_ms);

    if (entry_locator(*e) != NULL) {
        if (rc != 0 && (rc = expire_rebuilding(key, e, expires_ms)) != 0) return rc;
        entry_locator(*e)->has_stale_label = true;
    } else if (rc != 0) {
        struct stored_value v = entry_value(*e);

        v.expires_ms = expires_ms;
        rc = partition_install(key, *e, &v, QUOTA_BORROW, e);
        if (rc == 0) value_account(p, *e, 1);
    }
    return rc;
}

int partition_expire_plain(const struct store_key *key, loom_entry *e, uint64_t expires_ms,
                           loom_entry **ret)
{
    struct partition *p = key->partition;
    bool ends = entry_type(e) == ENTRY_TYPE_OBJECT && object_of(e)->ends_ms != 0;
    int rc = ends ? object_expire(key, &e, expires_ms) : entry_expire(key, &e, expires_ms);

    if (rc != 0) return rc;
    if (ret != NULL) *ret = e;
    sample_write(key, e, SAMPLE_SET_TTL);
    watch_changed(p, e, key->key.hash, false);
    return 0;
}

int partition_expire(const struct store_key *key, loom_entry *e, uint64_t expires_ms,
                     loom_entry **ret)
{
    /* Gaining or losing an expiry time moves the entry, and the arenas never refuse memory. */
    if (mem_is_full() && mem_is_refusable && !expires_ms != !loom_entry_expires_ms(e))
        return LOOM_E_NOMEM;
    return (effects_are_recorded() ? effects_expire : partition_expire_plain)(key, e, expires_ms,
                                                                              ret);
}

/* ---- visiting the unexpired entries ---------------------------------------------------------- */

struct visit {
    struct partition *p;
    void (*each)(void *arg, loom_entry *e);
    void *arg;
};

static void visit_live(void *arg, loom_entry *e)
{
    const struct visit *visit = arg;

    if (!entry_expired(e, visit->p->now_ms)) visit->each(visit->arg, e);
}

uint64_t partition_scan(struct partition *p, int db, uint64_t cursor,
                        void (*each)(void *arg, loom_entry *e), void *arg)
{
    struct visit visit = {p, each, arg};

    if (db >= 0) return key_table_scan(p->keys.of[db], cursor, visit_live, &visit);
    return key_index_scan(&p->keys, cursor, visit_live, &visit);
}

/* ---- periodic maintenance -------------------------------------------------------------------- */

struct expiry_scan {
    struct partition *p;
    uint64_t n_seen, n_expiring, n_expired;
};

static void expire_each(void *arg, loom_entry *e)
{
    struct expiry_scan *c = arg;

    c->n_seen++;
    if (!(e->size_flags & ENTRY_EXPIRES)) return;
    c->n_expiring++;
    if (!entry_expired(e, c->p->now_ms)) return;
    c->n_expired++;
    partition_remove_expired(c->p, e);
}

uint64_t partition_expired(struct partition *p, uint32_t budget_us)
{
    struct expiry_scan c = {.p = p};
    uint64_t end_ns = clock_monotonic_ns() + budget_us * 1000ull, tables = 0;

    for (uint32_t db = 0; db < STORE_DBS; db++)
        if (p->db_expiring[db] > 0) tables |= 1ull << p->keys.of[db]->number;
    for (uint64_t steps = 1; budget_us > 0 && p->stats.n_expiring > 0; steps++) {
        p->expire_cursor =
            key_index_scan_tables(&p->keys, tables, p->expire_cursor, expire_each, &c);
        if (p->expire_cursor == 0 || (steps % 16 == 0 && clock_monotonic_ns() > end_ns)) break;
    }
    /* Active expiry is behind if more than a tenth of the keys with a TTL have expired (the
     * threshold of Redis), and they are over 1 % of all keys scanned. It is never behind at the end
     * of a full scan, because another scan would find nothing new. */
    STORE_RELAXED(p->expire_behind, p->expire_cursor != 0 && c.n_expired * 10 > c.n_expiring &&
                                        c.n_expired * 100 > c.n_seen);
    return c.n_expired;
}
