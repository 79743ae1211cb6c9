/* listen.h - the client listeners, on the control thread: accept, refuse politely, hand over. */
#ifndef CORE_SERVER_LISTEN_H
#define CORE_SERVER_LISTEN_H

#include "core/server/server.h"

struct listeners;

/* listeners_open - one per address of server.bind.  Refuses an address beyond loopback while there
 * is no password, unless server.allow_open.  Errors: LOOM_E_CONFIG, LOOM_E_IO, with a sentence.
 * Close them after a failure too.  Nothing is accepted before the control thread's loop runs. */
int listeners_open(struct server *server, struct listeners **ret, struct error *error);
/* listeners_close - accept no more; handles close in the loop's next turns.  NULL is fine. */
void listeners_close(struct listeners *listeners);

/* listen_refuse - tell an accepted socket why, close it, count it.  [any-thread] */
#define LISTEN_NO_PLACE "-ERR max number of clients reached\r\n"
void listen_refuse(struct server *server, int fd, const char *sentence);

/* listen_sockaddr - as bind() and connect() take it; returns its length. */
socklen_t listen_sockaddr(const struct config_address *address, uint32_t port,
                          struct sockaddr_storage *ret);
/* listen_on - a socket bound to the address, or -1 with errno; backlog 0: not listening yet.  Where
 * there is no IPv6, "*" is IPv4's, and *address says so. */
int listen_on(struct config_address *address, uint32_t port, uint32_t backlog);
/* listen_set_options - of an accepted socket: no delay, keep-alive.  [any-thread] */
void listen_set_options(const struct server *server, int fd);

#endif
