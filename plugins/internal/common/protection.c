/* This file decides who may change the protected settings (see protection.h). */
#include "plugins/internal/common/protection.h"

#include <netinet/in.h>

#include "core/config/config_table.h"
#include "core/server/conn.h"

const char *const protection_choices[] = {"no", "yes", "local", NULL};

static bool is_loopback_peer(const struct conn *conn)
{
    struct sockaddr_storage peer = {0};
    const struct in6_addr *six = &((const struct sockaddr_in6 *)&peer)->sin6_addr;

    conn_peer_address(conn, &peer);
    if (peer.ss_family == AF_INET)
        return ntohl(((const struct sockaddr_in *)&peer)->sin_addr.s_addr) >> 24 == 127;
    return peer.ss_family == AF_INET6 &&
           (IN6_IS_ADDR_LOOPBACK(six) || (IN6_IS_ADDR_V4MAPPED(six) && six->s6_addr[12] == 127));
}

bool protection_is_admin_socket(const struct conn *conn)
{
    int family = 0;
    socklen_t bytes = sizeof family;

    if (conn->relayed_peer != NULL || conn->protocol != NULL) return false;
    return getsockopt(conn->fd, SOL_SOCKET, SO_DOMAIN, &family, &bytes) == 0 && family == AF_UNIX;
}

enum client_route protection_route_of(const struct call *call)
{
    const struct conn *conn = conn_of(call->session);

    /* The console may be behind a reverse proxy, so its address proves nothing. */
    if (call->detached || conn->relayed_peer != NULL) return ROUTE_REMOTE;
    if (!protection_is_admin_socket(conn))
        return is_loopback_peer(conn) ? ROUTE_LOCAL : ROUTE_REMOTE;
    /* Under the launcher, the socket is Redis' unixsocket, which applications use. */
    return ini_find(config_sources(server_of(call)->config), "launcher", "save") != NULL
               ? ROUTE_LOCAL
               : ROUTE_ADMIN_SOCKET;
}

/* The setting is found by its name, because the cluster plugin does not depend on its owner. */
bool protection_is_lifted(struct config *config, enum client_route route)
{
    config_lock(config);
    const struct config_key *key = config_find(config, "server.enable_protected_configs");
    enum protection value = key != NULL ? (enum protection)key->value.as.integer : ENABLED_FOR_NONE;

    config_unlock(config);
    return route == ROUTE_ADMIN_SOCKET || protection_enables(value, route);
}
