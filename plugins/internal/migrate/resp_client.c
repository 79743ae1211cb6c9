/* This file implements the blocking RESP2 client that resp_client.h describes. */
#include "plugins/internal/migrate/resp_client.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/metric.h"

#define HANDSHAKE_MS 3000 /* The TLS handshake cannot be cancelled. */
#define SOCKET_POLL_MS 20 /* Interval for checking the timeout and cancel. */

static bool await_socket(const struct resp_client *d, short events)
{
    uint64_t start_ms = clock_boot_ms();
    struct pollfd wanted = {.fd = d->fd, .events = events};

    while (!LOAD_RELAXED(*d->cancel)) {
        if (poll(&wanted, 1, SOCKET_POLL_MS) > 0) return true;
        if (d->timeout_ms != 0 && clock_boot_ms() - start_ms >= d->timeout_ms) break;
    }
    return false;
}

static bool connect_to(struct resp_client *d, const struct addrinfo *address)
{
    int error = 0, on = 1;
    socklen_t bytes = sizeof error;

    d->fd = socket(address->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (d->fd < 0) return false;
    setsockopt(d->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if ((connect(d->fd, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS) &&
        await_socket(d, POLLOUT) && getsockopt(d->fd, SOL_SOCKET, SO_ERROR, &error, &bytes) == 0 &&
        error == 0)
        return true;
    resp_client_close(d);
    return false;
}

static void begin_tls(struct resp_client *d, const char *host, struct error *error)
{
    int fd = d->fd;

    d->fd = -1;
    if (d->tls_api->relay_open(d->tls, fd, host, HANDSHAKE_MS, &d->relay, &d->fd, error) == 0)
        fcntl(d->fd, F_SETFL, O_NONBLOCK);
}

bool resp_client_connect(struct resp_client *d, const char *host, const char *port,
                         struct error *error)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *all;

    if (getaddrinfo(host, port, &hints, &all) == 0) {
        for (const struct addrinfo *at = all; at != NULL && !connect_to(d, at); at = at->ai_next)
            continue;
        freeaddrinfo(all);
    }
    if (d->fd >= 0 && d->tls != NULL) begin_tls(d, host, error);
    if (d->fd < 0) d->failed = "connecting";
    return d->fd >= 0;
}

void resp_client_close(struct resp_client *d)
{
    if (d->fd >= 0) close(d->fd);
    mem_free(MEM_BUFFER, d->bulk);
    if (d->relay != NULL) d->tls_api->relay_close(d->relay);
    d->relay = NULL;
    d->fd = -1;
    d->bulk = NULL;
}

/* ---- sending --------------------------------------------------------------------------------- */

static void send_all(struct resp_client *d, const char *at, size_t bytes, int flags)
{
    while (bytes > 0 && d->failed == NULL) {
        ssize_t n = send(d->fd, at, bytes, flags | MSG_NOSIGNAL);

        if (n >= 0) {
            at += n;
            bytes -= (size_t)n;
        } else if ((errno != EAGAIN && errno != EINTR) || !await_socket(d, POLLOUT)) {
            d->failed = "writing";
        }
    }
}

void resp_client_send(struct resp_client *d, uint32_t argc, const struct loom_slice *argv)
{
    char head[32];

    send_all(d, head, (size_t)snprintf(head, sizeof head, "*%u", argc), MSG_MORE);
    for (uint32_t i = 0; i < argc; i++) {
        send_all(d, head, (size_t)snprintf(head, sizeof head, "\r\n$%zu\r\n", argv[i].len),
                 MSG_MORE);
        send_all(d, argv[i].data, argv[i].len, MSG_MORE);
    }
    send_all(d, "\r\n", 2, 0);
}

/* ---- receiving ------------------------------------------------------------------------------- */

/* receive_some() returns the number of bytes received, or 0 on failure. */
static size_t receive_some(struct resp_client *d, char *to, size_t capacity)
{
    while (d->failed == NULL) {
        ssize_t n = capacity > 0 ? recv(d->fd, to, capacity, 0) : 0;

        if (n > 0) return (size_t)n;
        if (n == 0 || (errno != EAGAIN && errno != EINTR) || !await_socket(d, POLLIN))
            d->failed = "reading";
    }
    return 0;
}

static void take_buffered(struct resp_client *d, char *to, size_t bytes)
{
    memcpy(to, d->buffer, bytes);
    memmove(d->buffer, d->buffer + bytes, d->n_buffered -= bytes);
}

static bool receive_bulk(struct resp_client *d, struct resp_client_reply *ret)
{
    size_t bytes = (size_t)ret->number + 2, n = d->n_buffered < bytes ? d->n_buffered : bytes;

    mem_free(MEM_BUFFER, d->bulk);
    d->bulk = (uint64_t)ret->number <= d->bulk_max_bytes ? mem_alloc(MEM_BUFFER, bytes) : NULL;
    if (d->bulk == NULL) return false;
    take_buffered(d, d->bulk, n);
    while (n < bytes && d->failed == NULL) n += receive_some(d, d->bulk + n, bytes - n);
    ret->bulk = slice_of(d->bulk, bytes - 2);
    return d->failed == NULL;
}

static bool receive_line(struct resp_client *d, struct resp_client_reply *ret)
{
    const char *end = NULL;

    while (d->failed == NULL && (end = memmem(d->buffer, d->n_buffered, "\r\n", 2)) == NULL)
        d->n_buffered +=
            receive_some(d, d->buffer + d->n_buffered, sizeof d->buffer - d->n_buffered);
    if (end == NULL || end == d->buffer) return false;
    size_t bytes = (size_t)(end - d->buffer) - 1;

    take_buffered(d, &ret->kind, 1);
    take_buffered(d, ret->line, bytes + 2);
    ret->line[bytes] = '\0';
    if (ret->kind == '+' || ret->kind == '-') return true;
    return (ret->kind == ':' || ret->kind == '$' || ret->kind == '*') &&
           bytes_to_i64(slice_of(ret->line, bytes), &ret->number);
}

char resp_client_receive(struct resp_client *d, struct resp_client_reply *ret)
{
    if (receive_line(d, ret) && (ret->kind != '$' || ret->number < 0 || receive_bulk(d, ret)))
        return ret->kind;
    if (d->failed == NULL) d->failed = "reading";
    return ret->kind = '\0';
}
