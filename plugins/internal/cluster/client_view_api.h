/* A client view is the mode and the role that INFO and HELLO report to one connection. Libraries
 * act on both: they refuse commands in the mode "cluster", and send no writes to a replica.
 * Decision 56 lists what each library needs. This service lets INFO and HELLO work without the
 * cluster plugin.
 *
 * Thread: the thread that runs the call. */
#ifndef PLUGINS_INTERNAL_CLUSTER_CLIENT_VIEW_API_H
#define PLUGINS_INTERNAL_CLUSTER_CLIENT_VIEW_API_H

#include "core/command/command.h"
#include "core/server/service.h"

enum client_mode { CLIENT_MODE_STANDALONE, CLIENT_MODE_CLUSTER, CLIENT_MODE_SENTINEL };

#define SERVICE_CLIENT_VIEW "client_view"
struct client_view_service {
    enum client_mode (*mode)(const struct call *call);
    /* is_replica() may copy the topology. It returns false if memory is exhausted. */
    bool (*is_replica)(const struct call *call);
    /* is_redirected() returns true for a cluster client, which gets MOVED and visits each node. */
    bool (*is_redirected)(const struct call *call);
};

static inline enum client_mode client_view_mode(const struct call *call)
{
    const struct client_view_service *service = service_find(SERVICE_CLIENT_VIEW);

    return service != NULL ? service->mode(call) : CLIENT_MODE_STANDALONE;
}

static inline bool client_view_is_replica(const struct call *call)
{
    const struct client_view_service *service = service_find(SERVICE_CLIENT_VIEW);

    return service != NULL && service->is_replica(call);
}

static inline bool client_view_is_redirected(const struct call *call)
{
    const struct client_view_service *service = service_find(SERVICE_CLIENT_VIEW);

    return service != NULL && service->is_redirected(call);
}

static inline const char *client_mode_name(enum client_mode mode)
{
    return (const char *[]){"standalone", "cluster", "sentinel"}[mode];
}

#endif
