/* This file finds the address of a socket's peer (see socket_peer.h). */
#include "core/base/socket_peer.h"

#include <netinet/in.h>

/* Linux answers SO_PEERNAME in every state of a connection. It refuses a buffer that is longer than
 * the address and truncates to a shorter one, so the longer address family is tried first. */
bool socket_peer_address(int fd, struct sockaddr_storage *ret)
{
    socklen_t any = sizeof *ret, v6 = sizeof(struct sockaddr_in6), v4 = sizeof(struct sockaddr_in);

    return getpeername(fd, (struct sockaddr *)ret, &any) == 0 ||
           getsockopt(fd, SOL_SOCKET, SO_PEERNAME, ret, &v6) == 0 ||
           getsockopt(fd, SOL_SOCKET, SO_PEERNAME, ret, &v4) == 0;
}
