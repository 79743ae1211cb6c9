/* This file finds and removes the expired elements of objects (see element_expiry.h). */
#include "core/base/clock.h"
#include "core/store/effects.h"
#include "core/store/element_expiry.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

#define RESCAN_BUCKETS 1024u /* One tick scans this many index buckets for lost timers. */

static void schedule_each(void *p, loom_entry *e)
{
    if (loom_entry_type(e) == LOOM_TYPE_OBJECT) object_schedule(p, e, entry_hash(p, e));
}

/* replace_lost_timers() continues the scan for keys without a timer. A timer that is lost during
 * the scan causes another scan. */
static void replace_lost_timers(struct partition *p)
{
    struct element_timers *all = &p->timers;

    for (uint32_t i = 0; i < RESCAN_BUCKETS && (all->has_lost || all->rescan_cursor != 0); i++) {
        if (all->rescan_cursor == 0) all->has_lost = false;
        all->rescan_cursor = key_index_scan(&p->keys, all->rescan_cursor, schedule_each, p);
    }
}

/* first_due() returns the entry with the earliest timer that is due, or NULL if there is none.
 * *ret_key borrows the name from the timer. */
static loom_entry *first_due(struct partition *p, struct store_key *ret_key)
{
    struct loom_key key;

    if (!element_timer_first_due(p, &key)) return NULL;
    *ret_key =
        (struct store_key){.key = key,
                           .partition = p,
                           .slot = store_slot(p->store, slice_of(key.at, key.bytes), key.db)};
    loom_entry *e = key_index_find(&p->keys, &key);

    LOOM_ASSERT(e != NULL && loom_entry_type(e) == LOOM_TYPE_OBJECT);
    return e;
}

int element_expiry_step(const struct store_key *key, loom_entry *e)
{
    struct partition *p = key->partition;
    struct object *object = loom_entry_type(e) == LOOM_TYPE_OBJECT ? object_of(e) : NULL;
    uint64_t n_before = object != NULL ? object_count_expired(object, p->now_ms) : 0;

    if (n_before == 0) return 0;
    int rc = partition_change(key, &e, &object);

    if (rc != 0) return rc;
    SLOW_CALL(rc = object->type->remove_expired(object->data, &object->heap, p->now_ms,
                                                ELEMENT_EXPIRY_STEP));
    if (effects_are_recorded()) effects_finish_command();
    partition_settle(key, object);
    uint64_t n_left = object_count_expired(object, p->now_ms);

    if (n_left >= n_before) return rc;
    object_report_expired(p, e, n_before - n_left);
    if (effects_are_logged())
        effects_add_for(key, EFFECT_ELEMENTS_EXPIRED, n_before - n_left, slice_of("", 0));
    /* If elements remain, the key moves behind the other keys that are due, so that one large
     * object cannot delay them. */
    if (n_left > 0) object_set_timer(p, e, key->key.hash, p->now_ms);
    else object_schedule(p, e, key->key.hash);
    return rc;
}

/* timer_fire() returns true if the timer's object has work that is due. The timer is then postponed
 * in case that work fails. Otherwise the timer was too early, and is set again or freed. */
static bool timer_fire(struct partition *p, loom_entry *e, uint64_t hash)
{
    uint64_t due_ms = object_due_ms(object_of(e));
    bool is_due = due_ms != 0 && due_ms <= p->now_ms;

    object_set_timer(p, e, hash, is_due ? p->now_ms + ELEMENT_EXPIRY_RETRY_MS : due_ms);
    return is_due;
}

bool element_expiry_tick(struct partition *p, uint32_t budget_us)
{
    struct store_key key;

    replace_lost_timers(p);
    loom_entry *e = p->frozen || budget_us == 0 ? NULL : first_due(p, &key);

    if (e == NULL) return false;
    uint64_t end_ns = clock_monotonic_ns() + budget_us * UINT64_C(1000);

    do {
        if (entry_expired(e, p->now_ms)) partition_remove_expired(p, e);
        else if (timer_fire(p, e, key.key.hash)) element_expiry_step(&key, e);
    } while ((e = first_due(p, &key)) != NULL && clock_monotonic_ns() < end_ns);
    return e != NULL;
}
