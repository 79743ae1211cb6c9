/* The backlog delivers the messages that must not keep their thread waiting.
 *
 * Keyspace events, the messages of transactions and those from other nodes are often delivered by
 * the cluster's thread, or with a Raft group's lock held. Heartbeats wait meanwhile, and no timeout
 * ends the wait. So each thread has a time budget for such work. A message beyond that goes to the
 * backlog, as do all later ones, and the I/O threads deliver them in order.
 *
 * While a large backlog grows, those threads do nothing else, so writers slow down as they would in
 * Redis. If a message has waited for server.command_timeout, the subscribers with the most costly
 * patterns are disconnected (patterns.h). If the backlog is full, messages are dropped and counted.
 *
 * Thread: any, without the broker's lock. */
#ifndef PLUGINS_INTERNAL_PUBSUB_BACKLOG_H
#define PLUGINS_INTERNAL_PUBSUB_BACKLOG_H

#include "plugins/internal/pubsub/broker.h"

#define BACKLOG_SUBSCRIBER_NS 256u /* This is charged for writing a message to one outbox. */
#define BACKLOG_BYTES_MAX (256u << 20)

/* backlog_publish() is broker_publish() for a message whose receivers need not be counted. */
void backlog_publish(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                     struct loom_slice text);
/* backlog_flush() delivers the waiting messages, so that a client's PUBLISH cannot overtake them.
 * It returns false if they take longer than server.command_timeout. */
bool backlog_flush(struct broker *b);
/* backlog_try_lock() takes the broker's lock, unless the thread's budget is spent, or would be by
 * the wait. backlog_charge() charges work that is done with that lock. */
bool backlog_try_lock(struct broker *b);
void backlog_charge(uint64_t ns);

/* backlog_set_server() names the server whose I/O threads deliver. While it is NULL, no message is
 * added to the backlog. */
void backlog_set_server(struct broker *b, struct server *server);
/* backlog_tick() retries a wakeup that failed because memory was exhausted. */
void backlog_tick(struct broker *b);
void backlog_free(struct broker *b);

#endif
