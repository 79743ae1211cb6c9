/* This header lets another internal plugin publish a message without naming this plugin in
 * NEEDS. */
#ifndef PLUGINS_INTERNAL_PUBSUB_API_H
#define PLUGINS_INTERNAL_PUBSUB_API_H

#include "core/server/service.h"

#define SERVICE_PUBSUB "pubsub"
struct pubsub_api {
    /* publish() sends the text to the subscribers on this node. Call it on an I/O thread. */
    void (*publish)(struct server *server, const char *channel, const char *text);
};

#endif
