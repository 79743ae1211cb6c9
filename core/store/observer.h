/* observer.h - what the store tells the rooms above about its keys, while they ask for it.
 *
 *   events    what was done, by Redis' names ("lpush", "expired"): for keyspace notifications
 *   changes   which key is not as it was: for clients that keep copies
 *
 * Both are told with the key's partition locked, on the thread that makes them; an observer must
 * not call the store.  Neither is part of the data, and a dry run tells nothing.  While none is
 * asked for, each place that would tell costs one load and one branch.
 */
#ifndef CORE_STORE_OBSERVER_H
#define CORE_STORE_OBSERVER_H

#include <loomcache/command.h>

#include "core/store/store.h"

/* Classes of events beside enum loom_event. */
enum { EVENT_EXPIRED = 1 << 8, EVENT_EVICTED = 1 << 9, EVENT_MISS = 1 << 10, EVENT_NEW = 1 << 11 };

struct key_event {
    const struct partition *partition;
    uint32_t event_class;
    const char *name;
    struct slice key;
    uint8_t db; /* logical */
};

struct observers {
    void (*event)(void *arg, const struct key_event *event);
    void *event_arg;
    /* key NULL: any key may have changed. */
    void (*changed)(void *arg, const struct partition *p, const struct slice *key);
    void *changed_arg;
};
/* store_observers - to be filled in before anything is asked for.  [init] */
struct observers *store_observers(struct store *store);
/* store_ask_events - of these classes from now on; store_ask_changes likewise.  [any-thread] */
void store_ask_events(struct store *store, uint32_t classes);
void store_ask_changes(struct store *store, bool on);

/* For whom this thread works on the store.  Zeroed: for no client. */
struct store_writer {
    uint64_t client; /* its id; 0: not known */
    uint64_t node;   /* of a cluster, that the client is connected to; 0: this one */
    bool answers;    /* a request is applied: the reply comes from here */
    bool replays;    /* an entry is applied that another node answers for, or none */
};
extern _Thread_local struct store_writer store_writer;

/* Replies to writes wait until the changes before them have been told to all who must hear them.
 * The observer raises the fence by one for a change, and clears it up to a number.  Atomic. */
struct fence {
    uint64_t raised, cleared;
};
struct fence *store_fence(struct store *store);
/* fence_ticket - what a reply that is made now waits for; 0: nothing. */
static inline uint64_t fence_ticket(const struct fence *fence)
{
    uint64_t raised = __atomic_load_n(&fence->raised, __ATOMIC_SEQ_CST);

    return raised > __atomic_load_n(&fence->cleared, __ATOMIC_SEQ_CST) ? raised : 0;
}
static inline bool fence_holds(const struct fence *fence, uint64_t ticket)
{
    return ticket != 0 && ticket > __atomic_load_n(&fence->cleared, __ATOMIC_SEQ_CST);
}
/* This thread has told a change since the flag was last taken down. */
extern _Thread_local bool store_has_told;

void observer_tell_event(const struct partition *p, const struct loom_key *key,
                         uint32_t event_class, const char *name);
void observer_tell_change(const struct partition *p, const struct slice *key);

static inline bool observer_wants(const struct partition *p, uint32_t event_class)
{
    return __builtin_expect((METRIC_READ(p->events) & event_class) != 0, 0);
}
/* observer_event - after it has happened to the key. */
static inline void observer_event(const struct store_key *key, uint32_t event_class,
                                  const char *name)
{
    if (observer_wants(key->partition, event_class))
        observer_tell_event(key->partition, &key->key, event_class, name);
}
/* observer_missed - a read has not found the key. */
static inline void observer_missed(const struct store_key *key)
{
    observer_event(key, EVENT_MISS, "keymiss");
}
/* observer_changed_all - once for a command that changes whole databases; p is one that it has. */
static inline void observer_changed_all(const struct partition *p)
{
    if (METRIC_READ(p->tells_changes)) observer_tell_change(p, NULL);
}

#endif
