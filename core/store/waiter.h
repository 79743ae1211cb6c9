/* waiter.h - blocked clients, as the store knows them: who is told when a key changes.
 *
 *   key -> line -> line -> ...      of each line only the first is woken; when it leaves, the next
 *           |       |
 *          next    next             in the order of arrival
 *
 * Being woken promises nothing: the client's command runs again, and may have to go on waiting.
 * Nothing here is part of the data, so replicas may differ in it.  The partition's lock is held.
 */
#ifndef CORE_STORE_WAITER_H
#define CORE_STORE_WAITER_H

#include <loomcache/type.h>

#include "core/store/store.h"

struct waiter {
    /* the caller's */
    const struct loom_type *type; /* that it waits for; a value of another is as good as none */
    uint64_t line;                /* 0: a line of its own */
    bool on_removal;
    /* [any-thread], with the partition's lock held: it must not call the store. */
    void (*wake)(struct waiter *waiter);
    void *owner;
    /* the store's */
    struct partition *partition;
    struct watch *watch;
    struct waiter *next, *previous;         /* its line: a ring */
    struct waiter *next_line, **line_place; /* of the first of a line; else line_place is NULL */
};

/* waiter_add - at the end of its line.  If the key holds what it waits for already, the first of
 * the line is woken: the change may have come since the command looked.  LOOM_E_NOMEM. */
int waiter_add(struct waiter *waiter, const struct store_key *key);
/* waiter_is_due - may the key, as it is now, be of interest to it?  One that has expired may. */
bool waiter_is_due(const struct waiter *waiter);
/* waiter_remove - the next of its line is woken if the key holds something for it. */
void waiter_remove(struct waiter *waiter);

/* waiters_expect - a command has said that it waits; its client may be another node's.
 * waiters_expected - has that ever happened?  [any-thread] */
void waiters_expect(struct store *store);
bool waiters_expected(const struct store *store);

#endif
