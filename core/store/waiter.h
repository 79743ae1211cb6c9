/* A waiter represents a blocked client (BLPOP, XREAD) in the store, so that a write to the key can
 * wake it.
 *
 *   key -> queue -> queue -> ...    only the first waiter of each queue is signaled;
 *            |        |             when it leaves, the next waiter is signaled
 *           next     next           waiters are in order of arrival
 *
 * A signal guarantees nothing. The client's command runs again and may have to keep waiting.
 *
 * The waiters of a key have priority while one of them is signaled and has not had its reply, or
 * while a write that may signal one is announced. Commands of other clients on that key yield in
 * the meantime.
 *
 * A proxy holds the queue position of a client of another node. Every member of a Raft group
 * applies that client's attempts to run its command, identified by a wait id, so all members have
 * the same queues.
 *
 * Waiters are not part of the data. They may differ between replicas, and no command's effect
 * depends on them.
 *
 * Thread: the caller holds the partition's lock.
 * Cost: a lookup by wait id is O(1), and joining a queue is O(queues of the key). */
#ifndef CORE_STORE_WAITER_H
#define CORE_STORE_WAITER_H

#include <loomcache/type.h>

#include "core/store/store.h"

#define PROXY_LIFE_MS 3600000 /* Maximum lifetime of a proxy, in case its node has died. */
#define PROXIES_MAX 65536u    /* Maximum number of proxies per store, or per 16 partitions. */

struct waiter {
    struct index_node node; /* The store sets this member, which must be first. */
    /* The caller sets the following members. */
    /* The type to wait for. A value of another type counts as absent. */
    const struct loom_type *type;
    uint64_t queue_id; /* Queue to join, or 0 for a queue of its own. */
    /* Cluster-wide id with the node in the upper 32 bits, or 0 if the waiter is unknown to other
     * nodes. */
    uint64_t wait_id;
    bool on_removal;
    /* True if the queue position is final, because no attempt with this wait id remains to be
     * applied. */
    bool has_position;
    /* wake() runs on any thread with the partition's lock held, and must not call the store. It is
     * NULL for a proxy. */
    void (*wake)(struct waiter *waiter);
    void *owner;
    /* The store sets the following members. */
    bool signaled;
    /* For a proxy, the end of its lifetime and the deadline for responding to a signal. */
    uint64_t until_ms, overdue_ms;
    struct partition *partition;
    struct watch *watch;
    struct waiter *next, *previous; /* Links in the queue, which is a circular list. */
    /* Links between the queues of a key. queue_link is NULL unless this waiter is the first of its
     * queue. */
    struct waiter *next_queue, **queue_link;
};

/* waiter_add() puts the waiter in the position of the proxy with its wait id, or else at the end of
 * its queue. If it is first and the key already has a value of its type, it is signaled, because
 * the write may have happened since the command checked. It returns 0 or LOOM_E_NOMEM. If the
 * owner already waits for the key, nothing is added and waiter->watch stays NULL. */
int waiter_add(struct waiter *waiter, const struct store_key *key);
/* waiter_is_due() returns true if the current state of the key may let the waiter's command
 * complete. An expired entry counts as present. */
bool waiter_is_due(const struct waiter *waiter);
/* waiter_is_behind() returns true if another client is first in the waiter's queue and has been
 * signaled. */
bool waiter_is_behind(const struct waiter *waiter);
/* waiter_listen() must be called before a waiter's command runs again. Until then, a waiter that
 * has been woken may not be woken by further writes, so that they need not walk the queues. */
void waiter_listen(struct waiter *waiter);
/* waiter_clear_signal() clears the signal after the waiter's command has run again and found
 * nothing. */
void waiter_clear_signal(struct waiter *waiter);
/* waiter_remove() removes the waiter. The next waiter in its queue is signaled if the key has a
 * value for it. */
void waiter_remove(struct waiter *waiter);

/* waiters_expect() records that a command has blocked, possibly for a client of another node.
 * waiters_expected() returns true if that has ever happened. Any thread may call them. */
void waiters_expect(struct store *store);
bool waiters_expected(const struct store *store);

/* ---- priority of blocked clients ------------------------------------------------------------- */

/* waiter_priority_announce() announces that a write to this key has been proposed to the Raft log.
 * It returns a reference to the key's watch, or NULL if the key has no waiters. Pass the watch to
 * waiter_priority_arrived() when the write has been applied or has failed. */
struct watch *waiter_priority_announce(const struct store_key *key);
void waiter_priority_arrived(struct partition *p, struct watch *watch);
/* waiter_priority_find() returns the key's watch if its waiters currently have priority, and
 * otherwise NULL. Announced writes count only if `announced` is true. */
struct watch *waiter_priority_find(const struct store_key *key, bool announced);
/* waiter_priority_yield() registers a client that yields to the key's waiters. The client is woken
 * when no waiter is signaled any more. Priority delays other clients for at most max_ms in total.
 * The function returns the remaining time in milliseconds, or 0 if the time is over and nothing was
 * registered. waiter_priority_leave() unregisters the client, whether or not it was woken. */
uint64_t waiter_priority_yield(struct waiter *waiter, struct partition *p, struct watch *watch,
                               uint64_t max_ms);
void waiter_priority_leave(struct waiter *waiter);

/* ---- proxies --------------------------------------------------------------------------------- */

/* proxies_set_grace() sets how long the client of a proxy may take to respond to a signal. After
 * that, all clients of its node lose their positions in that queue. Any thread may call it. */
void proxies_set_grace(struct store *store, uint32_t ms);
/* proxy_add() creates a proxy after a client's first attempt found nothing. It copies type,
 * queue_id, wait_id and on_removal from `like`. If memory is exhausted or PROXIES_MAX is reached,
 * the client only loses its queue position. */
void proxy_add(const struct waiter *like, const struct store_key *key, uint64_t timeout_ms);
/* proxy_clear_signal() clears the signal of a proxy after a later attempt of its client found
 * nothing. */
void proxy_clear_signal(const struct store_key *key, uint64_t wait_id);
void proxy_remove(const struct store_key *key, uint64_t wait_id);

#endif
