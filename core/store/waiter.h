/* waiter.h - blocked clients, as the store knows them: who is told when a key changes.
 *
 *   key -> line -> line -> ...      of each line only the first is called; when it leaves, the next
 *           |       |
 *          next    next             in the order of arrival
 *
 * Being called promises nothing: the client's command runs again, and may have to go on waiting.
 *
 * A turn lasts while a waiter of the key is called and has not had its answer, or while a change
 * that may call one is announced.  Other clients' commands on the key yield meanwhile.
 *
 * A proxy keeps the place of another node's client.  Every member of a group applies that client's
 * attempts, with their ticket, so all of them have the same lines.
 *
 * Nothing here is part of the data: replicas may differ in it, and no command's effect depends on
 * it.  The partition's lock is held.  What looks for a ticket is O(its key's waiters).
 */
#ifndef CORE_STORE_WAITER_H
#define CORE_STORE_WAITER_H

#include <loomcache/type.h>

#include "core/store/store.h"

#define PROXY_LIFE_MS 3600000 /* at most: its node may have died */
#define PROXIES_MAX 65536u    /* of a store */

struct waiter {
    /* the caller's */
    const struct loom_type *type; /* that it waits for; a value of another is as good as none */
    uint64_t line;                /* 0: a line of its own */
    uint64_t ticket;              /* its node in the upper half; 0: other nodes do not know it */
    bool on_removal;
    bool placed; /* no attempt of its ticket is still to be applied */
    /* [any-thread], with the partition's lock held: it must not call the store.  NULL: a proxy. */
    void (*wake)(struct waiter *waiter);
    void *owner;
    /* the store's */
    bool called;
    uint64_t until_ms, overdue_ms; /* of a proxy */
    struct partition *partition;
    struct watch *watch;
    struct waiter *next, *previous;         /* its line: a ring */
    struct waiter *next_line, **line_place; /* of the first of a line; else line_place is NULL */
};

/* waiter_add - in the place of its ticket's proxy, or at the end of its line.  If it is the first
 * and the key holds what it waits for, it is called: the change may have come since the command
 * looked.  LOOM_E_NOMEM. */
int waiter_add(struct waiter *waiter, const struct store_key *key);
/* waiter_is_due - may the key, as it is now, be of interest to it?  One that has expired may. */
bool waiter_is_due(const struct waiter *waiter);
/* waiter_is_behind - is another client the first of its line, and called? */
bool waiter_is_behind(const struct waiter *waiter);
/* waiter_rest - its command has run, and found nothing. */
void waiter_rest(struct waiter *waiter);
/* waiter_remove - the next of its line is called if the key holds something for it. */
void waiter_remove(struct waiter *waiter);

/* waiters_expect - a command has said that it waits; its client may be another node's.
 * waiters_expected - has that ever happened?  [any-thread] */
void waiters_expect(struct store *store);
bool waiters_expected(const struct store *store);
/* waiters_count_keys - that clients of this node wait for.  [any-thread] */
uint64_t waiters_count_keys(const struct store *store, bool on_removal);

/* ---- turns (waiter_turn.c) ------------------------------------------------------------------- */

/* turn_announce - a change of this key is on its way through the log.  NULL: it has no waiters.
 * turn_arrived - that change has been applied, or never will be. */
struct watch *turn_announce(const struct store_key *key);
void turn_arrived(struct partition *p, struct watch *watch);
/* turn_find - the key's watch while it has a turn, else NULL.  announced: do announcements
 * count? */
struct watch *turn_find(const struct store_key *key, bool announced);
/* turn_yield - wake this waiter when the turn has gone on.  Returns how long that may take: a turn
 * holds others up for max_ms in all.  0: that is over, and nothing was done.
 * turn_leave - after it was woken, or sooner. */
uint64_t turn_yield(struct waiter *waiter, struct partition *p, struct watch *watch,
                    uint64_t max_ms);
void turn_leave(struct waiter *waiter);

/* ---- proxies (waiter_proxy.c); without memory or room a client only loses its place ---------- */

/* proxies_set_grace - how long a proxy's client may take to answer a call; then its node loses its
 * places in that line.  [any-thread] */
void proxies_set_grace(struct store *store, uint32_t ms);
/* proxy_add - a first attempt has found nothing; like gives type, line, ticket and on_removal. */
void proxy_add(const struct waiter *like, const struct store_key *key, uint64_t timeout_ms);
/* proxy_rest - a later one has found nothing. */
void proxy_rest(const struct store_key *key, uint64_t ticket);
void proxy_remove(const struct store_key *key, uint64_t ticket);

#endif
