/* These functions index the patterns of the broker, and bound the time to match one message.
 *
 * A message cannot be interrupted like a command, because every node delivers it. So its cost is
 * estimated first (glob_cost()). If that is too high, the subscribers with the most costly patterns
 * are disconnected, like subscribers that read too slowly.
 *
 * Thread: any, with the broker's lock held. */
#ifndef PLUGINS_INTERNAL_PUBSUB_PATTERNS_H
#define PLUGINS_INTERNAL_PUBSUB_PATTERNS_H

#include "plugins/internal/pubsub/broker.h"

/* A zeroed cursor is before the first pattern. */
struct pattern_cursor {
    struct topic *pattern;
    size_t prefix_bytes;
};
/* patterns_next() moves to the next pattern in one of the two lists that may match the channel. */
bool patterns_next(const struct broker *b, struct loom_slice channel, enum pattern_list list,
                   struct pattern_cursor *at);

/* patterns_add() compiles a new pattern, and indexes it by its literal prefix. It returns 0 or
 * LOOM_E_NOMEM. */
int patterns_add(struct broker *b, struct topic *pattern);
/* patterns_count_receiver() changes the number of local subscribers that get the messages of a
 * pattern. */
void patterns_count_receiver(struct topic *pattern, int by);

/* patterns_cost_max_ns() returns the limit for one message. It is server.command_timeout, but from
 * 30 ms to a second, because the broker's lock is held meanwhile. It needs no lock. */
uint64_t patterns_cost_max_ns(void);
/* patterns_cost_ns() estimates the time to match a channel for this node's subscribers. It stops
 * counting above max_ns. */
uint64_t patterns_cost_ns(const struct broker *b, struct loom_slice channel, uint64_t max_ns);
/* patterns_limit() disconnects subscribers until that time is at most max_ns, and returns it. */
uint64_t patterns_limit(struct broker *b, struct loom_slice channel, uint64_t max_ns);

#endif
