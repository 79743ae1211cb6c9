/* Observers receive notifications about keys from the store. There are three kinds:
 *
 *   events    the operation, by its Redis name ("lpush", "expired"), for keyspace notifications
 *   changes   the key that was modified, for client-side caching
 *   reads     the key that a read hit or missed, for the eviction policy of another node
 *
 * They are delivered on the thread that performs the operation, with the key's partition locked.
 * While effects are recorded, events and changes are held messages instead (effects.h). An
 * observer must not call the store. Notifications are not part of the data, and a dry run sends
 * none. While notifications are disabled, each call site costs one load and one branch. */
#ifndef CORE_STORE_OBSERVER_H
#define CORE_STORE_OBSERVER_H

#include <loomcache/command.h>

#include "core/store/store.h"

/* These event classes extend enum loom_event. */
enum { EVENT_EXPIRED = 1 << 8, EVENT_EVICTED = 1 << 9, EVENT_MISS = 1 << 10, EVENT_NEW = 1 << 11 };

struct key_event {
    const struct partition *partition;
    uint32_t event_class;
    const char *name;
    struct loom_slice key;
    uint8_t db; /* Logical database number. */
};

struct observers {
    void (*event)(void *arg, const struct key_event *event);
    void *event_arg;
    /* If key is NULL, any key may have changed. */
    void (*changed)(void *arg, const struct partition *p, const struct loom_slice *key);
    void *changed_arg;
    /* This callback reports only reads of a logged store that run outside the log. db is the
     * logical database. */
    void (*read)(void *arg, const struct partition *p, struct loom_slice key, uint8_t db,
                 bool is_miss);
    void *read_arg;
    /* These two callbacks follow the contents of the index at once, also while changes are applied
     * or undone. entry() reports an entry of the logical database entry_db that was added (1),
     * reallocated (0) or removed (-1). cleared() reports that any physical database was emptied. */
    void (*entry)(const struct partition *p, const loom_entry *e, int change);
    void (*cleared)(const struct partition *p, uint8_t db);
    /* If this callback returns true for an entry of entry_db, changed() is not called for it. */
    bool (*is_private)(const loom_entry *e);
    uint8_t entry_db;
};
/* store_observers() returns the store's callbacks. Fill them in during initialization, before
 * enabling any notification. */
struct observers *store_observers(struct store *store);
/* store_enable_events() sets the event classes that are reported. store_enable_changes() turns
 * change notifications on or off. Any thread may call them. */
void store_enable_events(struct store *store, uint32_t classes);
void store_enable_changes(struct store *store, bool on);
/* store_enable_reads() turns read notifications on or off. It locks each partition in turn. */
void store_enable_reads(struct store *store, bool on, uint64_t now_ms);
/* partition_record_read() passes a read that another node serves to the eviction policy. It changes
 * no statistics. is_miss is true if the read is known to have missed there. The caller holds the
 * partition's lock. */
void partition_record_read(const struct store_key *key, bool is_miss);

/* This struct identifies the client on behalf of which the current thread writes to the store. It
 * is zeroed if there is no client. */
struct store_writer {
    uint64_t client;   /* Client id, or 0 if unknown. */
    uint64_t node;     /* Cluster node that the client is connected to, or 0 for this node. */
    bool answers;      /* True while executing a request that this node replies to. */
    bool tracks;       /* True if that request's client uses client-side caching. */
    bool is_monitored; /* True if that request comes from a node that has a MONITOR. */
    bool is_muted;     /* True if no changes are reported, as during a rollback. */
    /* True while log records are applied. Their events are in the log, so none are generated. */
    bool replays;
    bool keeps_expired; /* True if the thread only reads, and must not remove expired keys. */
    void (*before_eviction)(const loom_entry *e); /* If set, it sees each evicted entry. */
};
extern thread_local struct store_writer store_writer;

/* The fence delays the reply to a write until all earlier invalidations have been delivered. The
 * observer increments `raised` for a change and advances `cleared` as changes are delivered. Both
 * counters are atomic. */
struct fence {
    uint64_t raised, cleared;
};
struct fence *store_fence(struct store *store);
/* fence_wait_id() returns the fence value that a reply created now must wait for, or 0 if it need
 * not wait. */
static inline uint64_t fence_wait_id(const struct fence *fence)
{
    uint64_t raised = __atomic_load_n(&fence->raised, __ATOMIC_SEQ_CST);

    return raised > __atomic_load_n(&fence->cleared, __ATOMIC_SEQ_CST) ? raised : 0;
}
/* fence_holds() returns true while a reply with this wait id must still be delayed. */
static inline bool fence_holds(const struct fence *fence, uint64_t wait_id)
{
    return wait_id != 0 && wait_id > __atomic_load_n(&fence->cleared, __ATOMIC_SEQ_CST);
}
/* This flag is true if the current thread has reported a change since the flag was last cleared. */
extern thread_local bool store_change_notified;

void observer_notify_event(const struct partition *p, const struct index_key *key,
                           uint32_t event_class, const char *name);
/* observer_deliver_event() passes an event to the observer at once, if its class is enabled. */
void observer_deliver_event(const struct key_event *event);
void observer_notify_change(const struct partition *p, const struct loom_slice *key);
void observer_notify_entry_change(const struct partition *p, const loom_entry *e);
void observer_notify_read(const struct partition *p, const struct index_key *key, bool is_miss);
void observer_notify_hit(const struct partition *p, const loom_entry *e);

static inline bool observer_is_enabled(const struct partition *p, uint32_t event_class)
{
    return __builtin_expect((LOAD_RELAXED(p->events) & event_class) != 0, 0);
}
/* observer_event() reports an event after it has happened to the key, if its class is enabled. */
static inline void observer_event(const struct store_key *key, uint32_t event_class,
                                  const char *name)
{
    if (observer_is_enabled(key->partition, event_class))
        observer_notify_event(key->partition, &key->key, event_class, name);
}
/* observer_missed() reports that a read did not find the key. */
static inline void observer_missed(const struct store_key *key)
{
    observer_event(key, EVENT_MISS, "keymiss");
}
/* observer_changed_all() reports that any key may have changed. A command that changes whole
 * databases calls it once, with any partition that it has locked. */
static inline void observer_changed_all(const struct partition *p)
{
    if (LOAD_RELAXED(p->notifies_changes)) observer_notify_change(p, NULL);
}

#endif
