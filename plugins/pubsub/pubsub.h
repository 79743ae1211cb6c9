/* pubsub.h - what the commands of this module hand to module.c. */
#ifndef PLUGINS_PUBSUB_PUBSUB_H
#define PLUGINS_PUBSUB_PUBSUB_H

#include "plugins/pubsub/broker.h"

extern const struct command command_rows_subscribe[], command_rows_publish[],
    command_rows_monitor[];

/* subscriber_flush, subscriber_end - the module's events (module.h).  [the connection's thread] */
void subscriber_flush(struct conn *conn);
bool subscriber_keeps_rights(struct conn *conn);
void subscriber_end(struct conn *conn);

/* subscriber_get - the session's, made when there is none.  NULL: the reply says why. */
struct subscriber *subscriber_get(struct call *call);

/* The module's events, likewise.  monitor_end - with the broker's lock held. */
bool monitor_arrived(struct call *call, bool again);
void monitor_nested(const struct call *call);
void monitor_end(struct broker *b, struct subscriber *s);

/* publish_heard - another node's message: u8 topic_kind | u16 bytes | channel | text.  arg: the
 * broker.  LOOM_E_INVALID: it is none.  [the cluster's thread] */
int publish_heard(void *arg, struct slice payload);

#endif
