/* This file delivers key events, changes and reads to the store's observers (see observer.h),
 * and describes the operations that are sampled. */
#include "core/store/observer.h"

#include <string.h>

#include "core/store/effects.h"
#include "core/store/store_private.h"

thread_local struct store_writer store_writer;
thread_local bool store_change_notified;

struct observers *store_observers(struct store *store) { return &store->observers; }
struct fence *store_fence(struct store *store) { return &store->fence; }

void store_enable_events(struct store *store, uint32_t classes)
{
    for (uint32_t i = 0; i < store->n_partitions; i++)
        STORE_SEQ_CST(store->partitions[i].events, classes);
}

void store_enable_changes(struct store *store, bool on)
{
    for (uint32_t i = 0; i < store->n_partitions; i++)
        STORE_SEQ_CST(store->partitions[i].notifies_changes, on);
}

void observer_deliver_event(const struct key_event *event)
{
    const struct observers *to = &event->partition->store->observers;

    /* The acquire load makes the callbacks visible, which were set before events were enabled. */
    if (__atomic_load_n(&event->partition->events, __ATOMIC_ACQUIRE) & event->event_class)
        to->event(to->event_arg, event);
}

/* The payload is the event, followed by its key and its NUL-terminated name. */
static void send_held_event(void *arg, struct loom_slice payload)
{
    struct key_event event;

    (void)arg;
    memcpy(&event, payload.data, sizeof event);
    event.key.data = payload.data + sizeof event;
    event.name = event.key.data + event.key.len;
    observer_deliver_event(&event);
}

void observer_notify_event(const struct partition *p, const struct index_key *key,
                           uint32_t event_class, const char *name)
{
    const struct key_event event = {p, event_class, name, slice_of(key->at, key->bytes),
                                    store_db_logical(p->store, key->db)};
    const struct loom_slice parts[] = {slice_of(&event, sizeof event), event.key,
                                       slice_of(name, strlen(name) + 1)};
    struct effects *fx = effects_current;

    if (p->dry_run != NULL || store_writer.is_muted || store_writer.replays) return;
    if (fx != NULL && fx->logs_events && event_class != EVENT_MISS)
        effects_add(
            fx, &(struct effect_record){EFFECT_EVENT, event.db, event_class, event.key, parts[2]});
    if (!effects_hold(send_held_event, NULL, parts, 3)) observer_deliver_event(&event);
}

static void deliver_change(const struct partition *p, const struct loom_slice *key)
{
    const struct observers *to = &p->store->observers;

    if (!__atomic_load_n(&p->notifies_changes, __ATOMIC_ACQUIRE)) return;
    store_change_notified = true;
    to->changed(to->changed_arg, p, key);
}

static void send_held_change(void *p, struct loom_slice key) { deliver_change(p, &key); }

static void send_held_change_of_all(void *p, struct loom_slice nothing)
{
    (void)nothing;
    deliver_change(p, NULL);
}

void observer_notify_change(const struct partition *p, const struct loom_slice *key)
{
    if (store_writer.is_muted) return;
    if (!effects_hold(key != NULL ? send_held_change : send_held_change_of_all,
                      (void *)(uintptr_t)p, key, key != NULL))
        deliver_change(p, key);
}

void observer_notify_entry_change(const struct partition *p, const loom_entry *e)
{
    const struct observers *o = &p->store->observers;

    if (loom_entry_db(e) != store_db(p->store, o->entry_db) || o->is_private == NULL ||
        !o->is_private(e))
        observer_notify_change(p, &(struct loom_slice){loom_entry_key(e), e->key_bytes});
}

/* ---- reads ----------------------------------------------------------------------------------- */

void store_enable_reads(struct store *store, bool on, uint64_t now_ms)
{
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        partition_lock(p, now_ms);
        p->notifies_reads = on;
        partition_quiet(p, false);
        partition_unlock(p);
    }
}

void observer_notify_read(const struct partition *p, const struct index_key *key, bool is_miss)
{
    const struct observers *to = &p->store->observers;

    if (!p->frozen || store_writer.replays) return;
    to->read(to->read_arg, p, slice_of(key->at, key->bytes), store_db_logical(p->store, key->db),
             is_miss);
}

void observer_notify_hit(const struct partition *p, const loom_entry *e)
{
    const struct index_key key = {loom_entry_key(e), 0, e->key_bytes, loom_entry_db(e)};

    observer_notify_read(p, &key, false);
}

void partition_record_read(const struct store_key *key, bool is_miss)
{
    struct partition *p = key->partition;
    loom_entry *e = partition_find(key, STORE_PEEK);
    bool is_linked = e != NULL && !(e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED));
    const struct policy *policy = is_linked ? policy_of(p, e) : NULL;
    bool is_hit = e != NULL && !is_miss;

    if (is_hit) METRIC_ADD(p->sampling.n_reported_hits, 1);
    else METRIC_ADD(p->sampling.n_reported_misses, 1);
    if (sample_is_due(p, key->key.hash))
        sample_deliver(p, &key->key, e, is_hit ? SAMPLE_HIT : SAMPLE_MISS, true);
    if (is_hit) partition_touch(p, e, key->key.hash);
    else if (policy != NULL && policy->ops.missed_late != NULL)
        SLOW_POLICY_CALL(policy->ops.missed_late(policy->self, e, key->key.hash));
    else policy_miss(key);
}

/* ---- samples (sample.h) ---------------------------------------------------------------------- */

void sample_deliver(struct partition *p, const struct index_key *key, const loom_entry *e,
                    enum sample_kind kind, bool is_reported)
{
    const struct sample sample = {.partition = p,
                                  .key = slice_of(key->at, key->bytes),
                                  .hash = key->hash,
                                  .entry = e,
                                  .charged_bytes = e != NULL ? entry_charge(e) : 0,
                                  .expires_ms = e != NULL ? loom_entry_expires_ms(e) : 0,
                                  .kind = kind,
                                  .db = store_db_logical(p->store, key->db),
                                  .is_reported = is_reported};

    sample_dispatch(p, &sample);
}

void sample_removal(struct partition *p, const loom_entry *e, uint64_t hash, enum sample_kind kind)
{
    if (kind == SAMPLE_DELETE ? !sample_is_due(p, hash) : hash >= p->sample_below) return;
    const struct index_key key = {loom_entry_key(e), hash, e->key_bytes, loom_entry_db(e)};

    sample_deliver(p, &key, e, kind, false);
}

/* The hash 0 is below every threshold. */
void sample_clear(struct partition *p, int db)
{
    uint8_t logical = db < 0 ? SAMPLE_ALL_DBS : store_db_logical(p->store, (uint8_t)db);

    sample_dispatch(p, &(struct sample){.partition = p, .kind = SAMPLE_CLEAR, .db = logical});
}
