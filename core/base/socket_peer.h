/* This header provides the address of a socket's peer, also after the connection has been reset.
 *
 * Requests that arrived before a reset are still executed, but getpeername() fails for such a
 * socket. A client could then hide its address from the audit log and the login throttle.
 *
 * Thread: any.
 * Cost: one system call, or up to three after a reset. */
#ifndef CORE_BASE_SOCKET_PEER_H
#define CORE_BASE_SOCKET_PEER_H

#include <sys/socket.h>

/* socket_peer_address() stores the peer's address in *ret. It returns false, and leaves *ret
 * unchanged, if fd is not a socket that has ever been connected. */
bool socket_peer_address(int fd, struct sockaddr_storage *ret);

#endif
