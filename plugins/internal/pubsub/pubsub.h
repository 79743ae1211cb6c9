/* This header declares the command tables and hooks that module.c registers with the server. */
#ifndef PLUGINS_INTERNAL_PUBSUB_PUBSUB_H
#define PLUGINS_INTERNAL_PUBSUB_PUBSUB_H

#include "plugins/internal/pubsub/broker.h"

extern const struct command command_defs_subscribe[], command_defs_publish[],
    command_defs_monitor[];

/* subscriber_get() returns the session's subscriber, and creates it if necessary. On failure it
 * writes an error reply and returns NULL. */
struct subscriber *subscriber_get(struct call *call);

/* This filter shows the commands of clients and scripts to all monitors. */
extern const struct command_filter monitor_filter;
/* monitor_receive() shows a line that another node has sent. [any-thread] */
int monitor_receive(void *broker, struct loom_slice line);
/* monitor_end() stops monitoring for a subscriber. The caller holds the broker's lock. */
void monitor_end(struct broker *b, struct subscriber *s);

/* publish_receive() delivers a message from another node to the local subscribers. `arg` is the
 * broker. The payload is: u8 topic_kind | u16 channel length | channel | text.
 * Errors: LOOM_E_INVALID if the payload is malformed.
 * Thread: the cluster thread. */
int publish_receive(void *arg, struct loom_slice payload);

#endif
