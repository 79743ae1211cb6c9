/* This header declares the client listeners. They run on the control thread, accept connections,
 * and either pass each to an I/O thread or refuse it with an error message. */
#ifndef CORE_SERVER_LISTEN_H
#define CORE_SERVER_LISTEN_H

#include "core/server/server.h"

#define LISTEN_SHORT_LOAD_MS 200 /* The delay for a load that may turn out to be long. */

struct listeners;

/* listeners_open() opens a listener on each address of server.bind. It refuses a non-loopback
 * address if no password is required, unless server.allow_open is set. No connection is accepted
 * until the control thread's loop runs.
 * Ownership: the caller must call listeners_close(), even after a failure.
 * Errors: LOOM_E_CONFIG, LOOM_E_IO or LOOM_E_NOMEM, with a message. */
int listeners_open(struct server *server, struct listeners **ret, struct error *error);
/* listeners_close() stops accepting connections. The handles close in a later event-loop iteration.
 * listeners may be NULL. */
void listeners_close(struct listeners *listeners);
/* listeners_delay() leaves new clients in the backlog until the data are loaded, but for at most
 * `ms` from now, so that a short load is not answered with -LOADING. It replaces an earlier
 * delay. listeners_are_delayed() returns true meanwhile. */
void listeners_delay(struct server *server, uint32_t ms);
bool listeners_are_delayed(const struct server *server);
/* listeners_accept() accepts clients on another thread, while the control thread cannot. */
void listeners_accept(struct listeners *listeners);

/* listen_pass_to() passes an accepted socket to a loop. On failure it closes fd. [any-thread] */
void listen_pass_to(struct loop *loop, int fd);
/* listen_open_accepted() opens one connection that is queued for the loop, ahead of other posted
 * calls. It returns false if there is none. The loop's thread may call it during a stall
 * (stall.h). */
bool listen_open_accepted(struct loop *loop);

/* This is the reply to a connection that exceeds server.max_clients. */
#define LISTEN_MAX_CLIENTS_ERROR "-ERR max number of clients reached\r\n"
/* listen_refuse() sends an error message to an accepted socket, closes the socket and counts it as
 * rejected. [any-thread] */
void listen_refuse(struct server *server, int fd, const char *message);

/* listen_sockaddr() converts an address and a port to the form that bind() and connect() take. It
 * returns the length of the result. */
socklen_t listen_sockaddr(const struct config_address *address, uint32_t port,
                          struct sockaddr_storage *ret);
/* listen_on() returns a socket bound to the address, or -1 with errno set. If backlog is 0, it does
 * not call listen(). On a machine without IPv6, "*" falls back to 0.0.0.0, and *address is
 * updated. */
int listen_on(struct config_address *address, uint32_t port, uint32_t backlog);

#endif
