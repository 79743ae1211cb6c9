/* This file indexes the patterns, and disconnects subscribers whose patterns cost too much. */
#include "plugins/internal/pubsub/patterns.h"

#include "core/command/unit.h"
#include "plugins/common/glob.h"
#include "plugins/internal/pubsub/outbox.h"

bool patterns_next(const struct broker *b, struct loom_slice channel, enum pattern_list list,
                   struct pattern_cursor *at)
{
    if (at->pattern != NULL) at->pattern = LIST_NEXT(at->pattern, of_prefix);
    for (; at->pattern == NULL; at->prefix_bytes++) {
        if (at->prefix_bytes > channel.len || at->prefix_bytes > BROKER_PREFIX_MAX) return false;
        if (b->n_prefixes[at->prefix_bytes] == 0) continue;
        const struct topic *prefix =
            broker_find(b, TOPIC_PREFIX, slice_of(channel.data, at->prefix_bytes));

        if (prefix != NULL) at->pattern = LIST_FIRST(&prefix->patterns[list]);
    }
    return true;
}

int patterns_add(struct broker *b, struct topic *pattern)
{
    size_t n = 0;

    while (n < pattern->bytes && n < BROKER_PREFIX_MAX && !memchr("*?[\\", pattern->name[n], 4))
        n++;
    pattern->glob = glob_compile(topic_name(pattern), STORE_VALUE_MAX, false);
    if (pattern->glob == NULL) return LOOM_E_NOMEM;
    glob_set_charge(pattern->glob, NULL, NULL);
    pattern->prefix = broker_topic(b, TOPIC_PREFIX, slice_of(pattern->name, n));
    if (pattern->prefix == NULL) return LOOM_E_NOMEM;
    LIST_INSERT_HEAD(&pattern->prefix->patterns[PATTERNS_COUNTED], pattern, of_prefix);
    return 0;
}

void patterns_count_receiver(struct topic *pattern, int by)
{
    pattern->n_receivers += (uint32_t)by;
    enum pattern_list list = pattern->n_receivers > 0 ? PATTERNS_DELIVERED : PATTERNS_COUNTED;

    LIST_REMOVE(pattern, of_prefix);
    LIST_INSERT_HEAD(&pattern->prefix->patterns[list], pattern, of_prefix);
}

uint64_t patterns_cost_max_ns(void)
{
    uint64_t ms = LOAD_RELAXED(unit_limits.timeout_ms);

    return (ms == 0 || ms > 1000 ? 1000 : ms < 30 ? 30 : ms) * 1000000;
}

uint64_t patterns_cost_ns(const struct broker *b, struct loom_slice channel, uint64_t max_ns)
{
    uint64_t ns = 0;

    if (b->n_topics[TOPIC_PATTERN] == 0) return 0;
    for (struct pattern_cursor at = {0};
         ns <= max_ns && patterns_next(b, channel, PATTERNS_DELIVERED, &at);)
        ns += glob_cost(at.pattern->glob, channel.len);
    return ns;
}

/* charge_subscribers() returns a list of the subscribers whose patterns may match the channel. It
 * sets their cost_ns, and stores the highest one in *ret_max_ns. */
static struct subscriber *charge_subscribers(const struct broker *b, struct loom_slice channel,
                                             uint64_t *ret_max_ns)
{
    struct subscriber *first = NULL;
    const struct subscription *each;

    *ret_max_ns = 0;
    for (struct pattern_cursor at = {0}; patterns_next(b, channel, PATTERNS_DELIVERED, &at);)
        LIST_FOREACH (each, &at.pattern->subscriptions, of_topic) {
            struct subscriber *s = each->subscriber;

            if (s->is_too_costly) continue;
            if (s->cost_ns == 0) {
                s->next_charged = first;
                first = s;
            }
            s->cost_ns += glob_cost(at.pattern->glob, channel.len);
            if (s->cost_ns > *ret_max_ns) *ret_max_ns = s->cost_ns;
        }
    return first;
}

/* The subscriber's own thread closes the connection later. Its patterns cost nothing until then. */
static void disconnect_costly(struct broker *b, struct subscriber *s)
{
    const struct subscription *each;

    s->is_too_costly = true;
    outbox_fail(b, s);
    LIST_FOREACH (each, &s->subscriptions[TOPIC_PATTERN], of_subscriber)
        patterns_count_receiver(each->topic, -1);
}

uint64_t patterns_limit(struct broker *b, struct loom_slice channel, uint64_t max_ns)
{
    uint64_t ns, highest_ns;

    /* Each round halves the highest cost, so there are few rounds. */
    while ((ns = patterns_cost_ns(b, channel, max_ns)) > max_ns)
        for (struct subscriber *s = charge_subscribers(b, channel, &highest_ns); s != NULL;
             s = s->next_charged) {
            if (s->cost_ns > highest_ns / 2) disconnect_costly(b, s);
            s->cost_ns = 0;
        }
    return ns;
}
