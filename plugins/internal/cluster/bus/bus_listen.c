/* This file accepts the incoming connections of the cluster bus. The port is bound early, so that a
 * port conflict is reported immediately. Listening starts only after recovery. Until then the
 * kernel refuses connections, and the peers retry. */
#include <arpa/inet.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "core/base/socket_peer.h"
#include "core/server/listen.h"
#include "plugins/internal/cluster/bus/bus_private.h"

#define BACKLOG 1024

static uint16_t port_of(int fd)
{
    /* The port has the same offset in sockaddr_in and sockaddr_in6. */
    struct sockaddr_in6 at = {0};

    getsockname(fd, (struct sockaddr *)&at, &(socklen_t){sizeof at});
    return ntohs(at.sin6_port);
}

static int open_one(struct bus *bus, struct config_address *address, bool optional,
                    struct error *error)
{
    /* With port 0, the first address gets a free port, and the others use the same one. */
    int fd = listen_on(address, bus->port, 0);
    bool is_unavailable = fd < 0 && (errno == EAFNOSUPPORT || errno == EADDRNOTAVAIL);

    if (is_unavailable && optional) return 0;
    if (fd < 0)
        return error_set(error, LOOM_E_IO, "cannot listen for peers on %s port %u: %s%s",
                         address->text, bus->port, strerror(errno),
                         errno == EADDRINUSE
                             ? "; stop the other program, or choose another cluster.port"
                             : "; check cluster.bind and cluster.port");
    if (bus->port == 0) bus->port = port_of(fd);
    uv_tcp_t *tcp = &bus->listeners[bus->n_listeners].tcp;

    memcpy(bus->listeners[bus->n_listeners++].at, address->text, sizeof bus->listeners->at);
    uv_tcp_init(&bus->uv, tcp);
    tcp->data = bus;
    int rc = uv_tcp_open(tcp, fd);

    if (rc == 0) return 0;
    close(fd);
    return error_set(error, LOOM_E_IO, "cannot add the peer listener to the event loop: %s",
                     uv_strerror(rc));
}

int bus_listen_open(struct bus *bus, struct error *error)
{
    struct config_address all[CONFIG_ADDRESSES_MAX];
    bool optional = strcmp(bus->settings.bind, "localhost") == 0;
    int n = config_addresses(bus->settings.bind, all, CONFIG_ADDRESSES_MAX, error), rc = 0;

    if (n < 0) return n;
    bus->port = bus->settings.port;
    for (int i = 0; rc == 0 && i < n && i < SERVER_LISTENERS_MAX; i++)
        rc = open_one(bus, &all[i], optional, error);
    if (rc == 0 && bus->n_listeners == 0)
        return error_set(error, LOOM_E_IO,
                         "cannot listen for peers: no address in cluster.bind = %s is available",
                         bus->settings.bind);
    return rc;
}

/* oldest_unauthenticated() returns the connection to close when there are too many. A real peer
 * sends its hello immediately, so the oldest connection is the least likely to be one. */
static struct bus_conn *oldest_unauthenticated(const struct bus *bus)
{
    struct bus_conn *oldest = NULL;

    for (struct bus_conn *conn = LIST_FIRST(&bus->conns); conn != NULL;
         conn = LIST_NEXT(conn, link))
        if (conn->unauthenticated) oldest = conn;
    return oldest;
}

static void on_connection(uv_stream_t *listener, int status)
{
    struct bus *bus = listener->data;
    struct bus_conn *conn;
    struct sockaddr_storage from;
    uv_os_fd_t fd;

    bus->now_ms = clock_boot_ms();
    conn = status == 0 ? bus_conn_new(bus, NULL) : NULL;
    if (conn == NULL) return;
    METRIC_ADD(bus->stats.accepted, 1);
    if (uv_accept(listener, (uv_stream_t *)&conn->tcp) != 0) {
        bus_conn_close(conn, NULL);
        return;
    }
    if (uv_fileno((uv_handle_t *)&conn->tcp, &fd) == 0 && socket_peer_address(fd, &from))
        bus_conn_at((struct sockaddr *)&from, conn->at);
    if (bus->n_unauthenticated > BUS_UNAUTHENTICATED_MAX) {
        METRIC_ADD(bus->stats.refused, 1);
        bus_conn_close(oldest_unauthenticated(bus), "too many unauthenticated connections");
    }
    bus_conn_start_handshake(conn);
}

int bus_listen_start(struct bus *bus, struct error *error)
{
    for (uint32_t i = 0; i < bus->n_listeners; i++) {
        int rc = uv_listen((uv_stream_t *)&bus->listeners[i].tcp, BACKLOG, on_connection);

        if (rc != 0)
            return error_set(error, LOOM_E_IO, "cannot listen for peers on %s port %u: %s",
                             bus->listeners[i].at, bus->port, uv_strerror(rc));
    }
    return 0;
}

void bus_listen_close(struct bus *bus)
{
    while (bus->n_listeners > 0)
        uv_close((uv_handle_t *)&bus->listeners[--bus->n_listeners].tcp, NULL);
}
