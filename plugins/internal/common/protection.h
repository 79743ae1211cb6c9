/* These functions decide whether a client may change the protected settings, which hold paths,
 * addresses and credentials (config_is_protected()). config_set() enforces the decision.
 *
 * The route of a client accompanies a cluster-wide change to the other members, and each member
 * compares it with its own server.enable_protected_configs. No bundled setting is both protected
 * and cluster-wide.
 *
 * Thread: any. protection_is_lifted() takes the lock of the configuration. */
#ifndef PLUGINS_INTERNAL_COMMON_PROTECTION_H
#define PLUGINS_INTERNAL_COMMON_PROTECTION_H

#include "core/server/conn.h"

/* These values are part of peer messages. */
enum client_route { ROUTE_REMOTE, ROUTE_LOCAL, ROUTE_ADMIN_SOCKET };

/* These are the values of Redis' directives enable-*, in the order of protection_choices. */
enum protection { ENABLED_FOR_NONE, ENABLED_FOR_ALL, ENABLED_FOR_LOCAL };
extern const char *const protection_choices[];

/* protection_is_admin_socket() returns true for a connection through a Unix socket, unless it is
 * relayed or belongs to the socket of another protocol. */
bool protection_is_admin_socket(const struct conn *conn);
/* protection_route_of() returns the route of the client that has sent a command. */
enum client_route protection_route_of(const struct call *call);
static inline bool protection_enables(enum protection value, enum client_route route)
{
    return value == ENABLED_FOR_ALL || (value == ENABLED_FOR_LOCAL && route != ROUTE_REMOTE);
}
/* protection_is_lifted() returns true if this node lets such a client change protected settings. */
bool protection_is_lifted(struct config *config, enum client_route route);

#endif
