/* The backlog delivers the messages that must not keep their thread waiting.
 *
 * Keyspace events, the messages of transactions and those from other nodes are often delivered by
 * the cluster's thread, or with a Raft group's lock held. Heartbeats wait meanwhile, and no timeout
 * ends the wait. So each thread has a time budget for such work: half of its time, in pieces of at
 * most PATTERNS_COST_MAX_NS. A message beyond that goes to the backlog, as do all later ones, and
 * an I/O thread delivers them in order. A cheap message costs no budget.
 *
 * If the backlog is half full or older than server.command_timeout, subscribers are disconnected
 * until its messages are cheap (patterns.h). If it is full, messages are dropped and counted.
 *
 * Thread: any, without the broker's lock. */
#ifndef PLUGINS_INTERNAL_PUBSUB_BACKLOG_H
#define PLUGINS_INTERNAL_PUBSUB_BACKLOG_H

#include "plugins/internal/pubsub/broker.h"

#define BACKLOG_BYTES_MAX (64u << 20)

/* backlog_publish() is broker_publish() for a message whose receivers need not be counted. */
void backlog_publish(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                     struct loom_slice text);
/* backlog_flush() delivers the waiting messages, so that a client's PUBLISH cannot overtake them. */
void backlog_flush(struct broker *b);
/* backlog_try_lock() takes the broker's lock, unless the wait would exceed the thread's
 * budget. */
bool backlog_try_lock(struct broker *b);

/* backlog_set_server() names the server whose I/O thread delivers. While it is NULL, no message is
 * added to the backlog. */
void backlog_set_server(struct broker *b, struct server *server);
/* backlog_tick() retries a wakeup that failed because memory was exhausted. */
void backlog_tick(struct broker *b);
void backlog_free(struct broker *b);

#endif
