/* This file implements login throttling with a set-associative table of failure counters. */
#include "plugins/internal/acl/throttle.h"

#include <netinet/in.h>

#include "core/base/hash.h"
#include "core/base/metric.h"

/* Interval in which waiting attempts are counted. It is shorter than the retry interval, so no
 * attempt is counted twice. */
#define COUNTED_MS 50u

uint64_t throttle_key(const struct throttle *t, const struct sockaddr_storage *from,
                      struct loom_slice user)
{
    const struct in6_addr *six = &((const struct sockaddr_in6 *)(const void *)from)->sin6_addr;
    struct loom_slice address = slice_of("", 0);

    if (from->ss_family == AF_INET)
        address = slice_of(&((const struct sockaddr_in *)(const void *)from)->sin_addr, 4);
    else if (from->ss_family == AF_INET6)
        address = IN6_IS_ADDR_V4MAPPED(six) ? slice_of(six->s6_addr + 12, 4) : slice_of(six, 8);
    return hash_key(user.data, user.len, 0, hash_key(address.data, address.len, 0, t->seed));
}

/* throttle_find_entry() returns the entry for the key or, if none exists, the entry to replace. */
static struct throttle_entry *throttle_find_entry(struct throttle *t, uint64_t key)
{
    struct throttle_entry *set = t->entries[key % THROTTLE_SETS], *least = set;

    for (struct throttle_entry *at = set; at < set + THROTTLE_WAYS; at++) {
        if (at->key == key) return at;
        if (at->expires_ms < least->expires_ms) least = at;
    }
    return least;
}

enum throttle_answer throttle_check(struct throttle *t, uint64_t key, uint64_t now_ms)
{
    uint64_t delay_ms = LOAD_RELAXED(t->delay_ms);
    enum throttle_answer answer = THROTTLE_TRY;

    pthread_mutex_lock(&t->lock);
    struct throttle_entry *entry = throttle_find_entry(t, key);

    if (delay_ms != 0 && entry->key == key &&
        entry->expires_ms > now_ms + (THROTTLE_BURST - 1) * delay_ms) {
        if (now_ms >= entry->counted_ms + COUNTED_MS) entry->n_waiting = 0;
        if (entry->n_waiting == 0) entry->counted_ms = now_ms;
        answer = entry->n_waiting++ < THROTTLE_WAITING_MAX ? THROTTLE_WAIT : THROTTLE_REFUSE;
        METRIC_ADD(t->n_waits, answer == THROTTLE_WAIT);
        METRIC_ADD(t->n_refusals, answer == THROTTLE_REFUSE);
    }
    pthread_mutex_unlock(&t->lock);
    return answer;
}

void throttle_count_failure(struct throttle *t, uint64_t key, uint64_t now_ms)
{
    pthread_mutex_lock(&t->lock);
    struct throttle_entry *entry = throttle_find_entry(t, key);

    if (entry->key != key || entry->expires_ms < now_ms)
        *entry = (struct throttle_entry){.key = key, .expires_ms = now_ms};
    entry->expires_ms += LOAD_RELAXED(t->delay_ms);
    pthread_mutex_unlock(&t->lock);
}
