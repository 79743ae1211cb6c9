/* This file delivers key events and change notifications to the store's observers (see
 * observer.h). */
#include "core/store/observer.h"

#include "core/store/store_private.h"

_Thread_local struct store_writer store_writer;
_Thread_local bool store_change_notified;

struct observers *store_observers(struct store *store) { return &store->observers; }
struct fence *store_fence(struct store *store) { return &store->fence; }

void store_enable_events(struct store *store, uint32_t classes)
{
    for (uint32_t i = 0; i < store->n_partitions; i++)
        __atomic_store_n(&store->partitions[i].events, classes, __ATOMIC_SEQ_CST);
}

void store_enable_changes(struct store *store, bool on)
{
    for (uint32_t i = 0; i < store->n_partitions; i++)
        __atomic_store_n(&store->partitions[i].notifies_changes, on, __ATOMIC_SEQ_CST);
}

void observer_notify_event(const struct partition *p, const struct loom_key *key,
                           uint32_t event_class, const char *name)
{
    const struct observers *to = &p->store->observers;
    const struct key_event event = {p, event_class, name, slice_of(key->at, key->bytes),
                                    store_db_logical(p->store, key->db)};

    /* The acquire load makes the callbacks visible, which were set before events were enabled. */
    if (p->dry_run == NULL && __atomic_load_n(&p->events, __ATOMIC_ACQUIRE) != 0)
        to->event(to->event_arg, &event);
}

void observer_notify_change(const struct partition *p, const struct slice *key)
{
    const struct observers *to = &p->store->observers;

    if (!__atomic_load_n(&p->notifies_changes, __ATOMIC_ACQUIRE)) return;
    store_change_notified = true;
    to->changed(to->changed_arg, p, key);
}
