/* This file implements the clients, listeners and routes of the HTTP server (see httpd.h).
 *
 * libuv only polls the sockets, so no operation is in progress when a socket is closed. Each object
 * has its libuv handle as its first member, and is freed when that handle has closed. */
#include "plugins/internal/monitoring/httpd.h"

#include <netinet/tcp.h>
#include <string.h>
#include <sys/queue.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/base/socket_peer.h"
#include "core/config/config.h"
#include "core/plugin/slow.h"
#include "core/protocol/reply.h"
#include "core/server/listen.h"
#include "plugins/internal/monitoring/reply_writer.h"
#include "plugins/internal/tls/api.h"

/* A client goes through these states, of which HANDLING occurs only on a route with a handler:
 *
 *   READING --request, or 408--> HANDLING --> WRITING --all sent--> LINGERING --> closed
 *
 * Each state has a fixed deadline, which partial progress does not extend. After the response the
 * server half-closes the connection and discards further input. Closing a socket with unread input
 * would reset the connection, and the client could lose the response. */
enum client_state { CLIENT_READING, CLIENT_HANDLING, CLIENT_WRITING, CLIENT_LINGERING };

struct httpd_client {
    uv_poll_t poll;
    int fd;
    struct httpd_listener *listener;
    uint32_t slot; /* The index in listener->clients. */
    enum client_state state;
    uint64_t since_ns; /* The time at which the client entered its state. */
    size_t in_bytes, sent_bytes;
    /* The TLS session, or NULL for plaintext and before the first bytes arrive. */
    struct tls_session *tls;
    bool is_hello_answered; /* True once the server has responded to the TLS ClientHello. */
    /* True while the ClientHello waits for the handshake budget of the next sweep. */
    bool is_paused;
    bool
        /* True while the next chunk of out is encrypted but not completely sent. */
        has_encrypted_chunk;
    struct reply out;
    /* The next four members are valid in CLIENT_HANDLING. */
    struct httpd_exchange exchange;
    const struct httpd_page *page;
    TAILQ_ENTRY(httpd_client) in_queue;
    bool is_queued;
    /* The extra byte makes it possible to detect an oversized request. */
    char in[HTTP_REQUEST_BYTES + 1];
};

struct httpd_listener {
    uv_poll_t poll;
    int fd;
    struct httpd *httpd;
    uint32_t bit; /* The value 1 << i, where i is the index in httpd->listeners. */
    struct config_address address;
    /* True if the listener was opened for "*". Without IPv6 its address is then 0.0.0.0. */
    bool any;
    uint32_t port, n_clients;
    /* The number of clients accepted in this event-loop iteration, including clients that have
     * already closed. */
    uint32_t n_burst;
    struct httpd_client *clients[HTTPD_CLIENTS_MAX];
};

struct httpd_page {
    struct httpd_page *next;
    /* A copy of the route. Its bind and path pointers must not be used after httpd_serve(). */
    struct httpd_route route;
    char path[HTTPD_PATH_MAX];
    uint32_t listeners; /* A mask with the bit of each listener that serves this page. */
    struct reply body;  /* The last rendered body. It is cached only while the listener is busy. */
    int status;
    uint64_t cached_until_ns;
};

struct httpd {
    /* This timer runs while there are clients, or while a listener is paused. */
    uv_timer_t sweep;
    /* The clients whose handler is due, and the handle that is active while there are any. */
    TAILQ_HEAD(httpd_queue, httpd_client) queue;
    uv_idle_t idle;
    struct httpd_settings settings;
    struct httpd_listener *listeners[HTTPD_LISTENERS_MAX]; /* A NULL element is a free slot. */
    struct httpd_page *pages;
    struct httpd_stats stats;
    uint64_t handshakes_ns; /* The time spent on TLS handshakes since the last sweep. */
};

/* The backlog is large, because a client that finds it full retries only after a second. */
#define BACKLOG 4096
#define SWEEP_MS 50

/* The maximum input per connection, including discarded bytes. */
#define INPUT_MAX_BYTES (256u << 10)
#define TLS_CHUNK_BYTES 65536u
/* The time budget for TLS handshakes between two sweeps. It is limited because this thread also
 * accepts the cache's clients. */
#define HANDSHAKES_NS UINT64_C(20000000)
#define BUSY_CLIENTS 8
#define ROUND_TRIP_NS UINT64_C(1000000000)
#define CACHE_NS UINT64_C(100000000)

static void httpd_free_handle(uv_handle_t *handle) { mem_free(MEM_OTHER, handle); }

/* httpd_adopt() allocates a zeroed object of this size that begins with a poll handle for fd. On
 * failure it closes fd and returns NULL. */
static void *httpd_adopt(const struct httpd *httpd, int fd, size_t bytes)
{
    uv_poll_t *poll = mem_zalloc(MEM_OTHER, bytes);

    if (poll != NULL && uv_poll_init(httpd->settings.uv, poll, fd) == 0) return poll;
    mem_free(MEM_OTHER, poll);
    close(fd);
    return NULL;
}

/* ---- pages ----------------------------------------------------------------------------------- */

static struct httpd_page *httpd_page_find(const struct httpd_listener *listener,
                                          struct loom_slice path)
{
    for (struct httpd_page *page = listener->httpd->pages; page != NULL; page = page->next) {
        struct loom_slice rest = path;

        if (!(page->listeners & listener->bit) || !slice_take(&rest, page->path)) continue;
        if (rest.len == 0 || (page->route.handle != NULL && *rest.data == '/')) return page;
    }
    return NULL;
}

static bool listener_has_handler(const struct httpd_listener *listener)
{
    for (const struct httpd_page *page = listener->httpd->pages; page != NULL; page = page->next)
        if ((page->listeners & listener->bit) && page->route.handle != NULL) return true;
    return false;
}

/* page_render() renders the page into page->body, and returns false if that fails. While the
 * listener has many clients, the body is cached briefly. Rendering the metrics takes milliseconds,
 * and this thread must also accept clients and answer health probes. */
static bool page_render(struct httpd_page *page, const struct httpd_listener *listener)
{
    if (uv_hrtime() >= page->cached_until_ns) {
        bool is_busy = listener->n_clients >= BUSY_CLIENTS || listener->n_burst >= BUSY_CLIENTS;
        struct reply_writer out = reply_writer_of(&page->body);

        reply_begin(&page->body, 2, (size_t)listener->httpd->settings.body_max_bytes);
        SLOW_CALLBACK(page->status = page->route.body(page->route.arg, &out.writer));
        page->cached_until_ns = is_busy ? uv_hrtime() + CACHE_NS : 0;
    }
    if (page->status >= 200 && page->status <= 599 && !page->body.failed) return true;
    LOG_WARN("httpd", "cannot render HTTP page %s: %s", page->path,
             page->body.failed ? "the body exceeded the size limit or the available memory"
                               : "the exporter returned an error");
    return false;
}

/* ---- clients --------------------------------------------------------------------------------- */

static const struct tls_api *tls_of(const struct httpd_client *client)
{
    return client->listener->httpd->settings.tls;
}

static void client_leave_queue(struct httpd_client *client)
{
    if (client->is_queued) TAILQ_REMOVE(&client->listener->httpd->queue, client, in_queue);
    client->is_queued = false;
}

static void httpd_client_close(struct httpd_client *client)
{
    struct httpd_listener *listener = client->listener;

    client_leave_queue(client);
    if (client->state == CLIENT_HANDLING) client->page->route.abandon(&client->exchange);
    listener->clients[client->slot] = listener->clients[--listener->n_clients];
    listener->clients[client->slot]->slot = client->slot;
    listener->httpd->stats.n_clients--;
    reply_free(&client->out);
    if (client->tls != NULL) tls_of(client)->session_close(client->tls);
    uv_close((uv_handle_t *)&client->poll, httpd_free_handle);
    close(client->fd);
}

static void client_on_ready(uv_poll_t *poll, int status, int events);

static void client_enter(struct httpd_client *client, enum client_state state)
{
    client->state = state;
    client->since_ns = uv_hrtime();
    if (state == CLIENT_HANDLING) uv_poll_stop(&client->poll);
    else
        uv_poll_start(&client->poll, state == CLIENT_WRITING ? UV_WRITABLE : UV_READABLE,
                      client_on_ready);
}

/* client_send() sends part of the remaining response, and has the same result as send(). With TLS,
 * a chunk is counted only when all of it has been sent. */
static ssize_t client_send(struct httpd_client *client)
{
    const char *at = client->out.at + client->sent_bytes;
    size_t left = client->out.bytes - client->sent_bytes,
           n = left < TLS_CHUNK_BYTES ? left : TLS_CHUNK_BYTES;

    if (client->tls == NULL) return send(client->fd, at, left, MSG_NOSIGNAL);
    if (!client->has_encrypted_chunk && tls_of(client)->write(client->tls, at, n)) {
        if (n == left) tls_of(client)->end(client->tls);
        client->has_encrypted_chunk = true;
    }
    errno = client->has_encrypted_chunk ? tls_of(client)->send(client->tls, client->fd) : EPROTO;
    client->has_encrypted_chunk = tls_of(client)->output(client->tls).len > 0;
    return errno != 0 ? -1 : client->has_encrypted_chunk ? 0 : (ssize_t)n;
}

/* client_write() and the following functions that return bool return false if the client must be
 * closed. */
static bool client_write(struct httpd_client *client)
{
    ssize_t n = client_send(client);

    if (n < 0) return errno == EAGAIN || errno == EINTR;
    client->sent_bytes += (size_t)n;
    if (client->sent_bytes < client->out.bytes) return true;
    reply_free(&client->out);
    client_enter(client, CLIENT_LINGERING);
    return shutdown(client->fd, SHUT_WR) == 0;
}

/* client_answer() starts sending the response. If status is HTTP_OK, the body is the requested
 * page. Otherwise the body is the status code and its reason phrase. */
static bool client_answer(struct httpd_client *client, int status, struct http_request request)
{
    struct httpd_page *page =
        status == HTTP_OK ? httpd_page_find(client->listener, request.path) : NULL;
    const char *type = "text/plain; charset=utf-8";
    char head[HTTP_HEAD_BYTES], name[64];
    struct loom_slice body;

    if (page != NULL && page_render(page, client->listener)) {
        status = page->status;
        type = page->route.content_type;
        body = slice_of(page->body.at, page->body.bytes);
    } else {
        if (status == HTTP_OK) status = page != NULL ? 500 : 404;
        snprintf(name, sizeof name, "%d %s\n", status, http_reason(status));
        body = slice_of_text(name);
    }
    size_t head_bytes = http_head(head, status, type, body.len);

    reply_raw(&client->out, head, head_bytes);
    if (!request.head && body.len > 0) reply_raw(&client->out, body.data, body.len);
    if (page != NULL && page->cached_until_ns == 0) reply_free(&page->body);
    client->listener->httpd->stats.requests++;
    client_enter(client, CLIENT_WRITING);
    return !client->out.failed && client_write(client);
}

/* ---- handlers -------------------------------------------------------------------------------- */

static struct httpd_client *client_of_exchange(struct httpd_exchange *exchange)
{
    return (struct httpd_client *)(void *)((char *)exchange -
                                           offsetof(struct httpd_client, exchange));
}

static void httpd_on_idle(uv_idle_t *idle)
{
    struct httpd *httpd = idle->data;
    struct httpd_client *client = TAILQ_FIRST(&httpd->queue);

    if (client != NULL) {
        bool was_refusable = mem_set_refusable(true); /* Many large responses may be unread. */

        client_leave_queue(client);
        client->page->route.handle(client->page->route.arg, &client->exchange);
        mem_set_refusable(was_refusable);
    }
    if (TAILQ_EMPTY(&httpd->queue)) uv_idle_stop(idle);
}

void httpd_resume(struct httpd_exchange *exchange)
{
    struct httpd_client *client = client_of_exchange(exchange);
    struct httpd *httpd = client->listener->httpd;

    if (!client->is_queued) TAILQ_INSERT_TAIL(&httpd->queue, client, in_queue);
    client->is_queued = true;
    uv_idle_start(&httpd->idle, httpd_on_idle);
}

void httpd_respond(struct httpd_exchange *exchange, int status, const char *content_type,
                   const char *headers, struct loom_slice body)
{
    struct httpd_client *client = client_of_exchange(exchange);
    char head[HTTP_HEAD_BYTES];
    size_t head_bytes = http_head(head, status, content_type, body.len);

    /* The further headers precede the blank line. */
    reply_raw(&client->out, head, head_bytes - 2);
    reply_raw(&client->out, headers, strlen(headers));
    reply_raw(&client->out, "\r\n", 2);
    if (!exchange->request.head && body.len > 0) reply_raw(&client->out, body.data, body.len);
    client->listener->httpd->stats.requests++;
    client_leave_queue(client);
    client_enter(client, CLIENT_WRITING);
    if (client->out.failed || !client_write(client)) httpd_client_close(client);
}

/* client_parse() parses the input, and answers or queues the request if it is complete. */
static bool client_parse(struct httpd_client *client)
{
    struct loom_slice input = slice_of(client->in, client->in_bytes);
    struct http_request request = {0};
    int status = http_parse(input, &request);
    bool may_be_post = status == 405 && listener_has_handler(client->listener);

    if (may_be_post) status = http_parse_with_post(input, &request);
    if (status == HTTP_MORE) return true;
    client->page = status == HTTP_OK ? httpd_page_find(client->listener, request.path) : NULL;
    if (client->page == NULL || client->page->route.handle == NULL)
        return client_answer(client, request.post ? 405 : status, request);
    client->exchange = (struct httpd_exchange){.request = request, .tls = client->tls};
    if (!socket_peer_address(client->fd, &client->exchange.peer)) return false;
    client_enter(client, CLIENT_HANDLING);
    httpd_resume(&client->exchange);
    return true;
}

/* ---- reading --------------------------------------------------------------------------------- */

static bool client_refuse(const struct httpd_client *client, const char *reason)
{
    struct sockaddr_storage from = {0};
    char text[64] = "";

    if (socket_peer_address(client->fd, &from))
        uv_ip_name((struct sockaddr *)&from, text, sizeof text);
    tls_of(client)->refused(client->listener->httpd->settings.certificates, TLS_FOR_HTTP, text,
                            reason);
    return false;
}

static bool client_read_tls(struct httpd_client *client)
{
    char input[TLS_RECORD_BYTES];
    struct httpd *httpd = client->listener->httpd;
    bool was_established = tls_of(client)->is_established(client->tls);
    uint64_t began_ns = uv_hrtime();

    client->is_paused = !client->is_hello_answered && httpd->handshakes_ns >= HANDSHAKES_NS;
    if (client->is_paused) return uv_poll_stop(&client->poll) == 0;
    ssize_t n = recv(client->fd, input, sizeof input, 0);

    if (n <= 0) return n < 0 && (errno == EAGAIN || errno == EINTR);
    tls_of(client)->feed(client->tls, slice_of(input, (size_t)n));
    n = tls_of(client)->read(client->tls, client->in + client->in_bytes,
                             sizeof client->in - client->in_bytes);
    /* Discard any remaining input, because it exceeds the maximum request size. */
    tls_of(client)->feed(client->tls, (struct loom_slice){0});
    if (!was_established) httpd->handshakes_ns += uv_hrtime() - began_ns;
    client->is_hello_answered |= tls_of(client)->output(client->tls).len > 0;
    if (tls_of(client)->send(client->tls, client->fd) != 0) return false;
    if (!tls_of(client)->is_established(client->tls) && n != TLS_MORE)
        return client_refuse(client, tls_of(client)->failure(client->tls));
    if (!was_established && tls_of(client)->is_established(client->tls))
        tls_of(client)->accepted(httpd->settings.certificates, TLS_FOR_HTTP);
    /* The handshake messages fit in the buffer of a new socket, so unsent output is treated as a
     * failure. */
    if (n <= 0) return n == TLS_MORE && tls_of(client)->output(client->tls).len == 0;
    client->in_bytes += (size_t)n;
    return client_parse(client);
}

static bool client_read_plain(struct httpd_client *client)
{
    size_t kept = client->state == CLIENT_READING ? client->in_bytes : 0;
    ssize_t n = recv(client->fd, client->in + kept, sizeof client->in - kept, 0);

    if (n <= 0) return n < 0 && (errno == EAGAIN || errno == EINTR);
    client->in_bytes += (size_t)n;
    if (client->state == CLIENT_LINGERING) return client->in_bytes <= INPUT_MAX_BYTES;
    return client_parse(client);
}

static bool client_read(struct httpd_client *client)
{
    struct certificates *certificates = client->listener->httpd->settings.certificates;
    enum tls_mode mode =
        tls_of(client) != NULL ? tls_of(client)->mode(certificates, TLS_FOR_HTTP) : TLS_OFF;
    char first[3];

    /* The input is discarded. */
    if (client->state != CLIENT_READING) return client_read_plain(client);
    if (client->tls != NULL) return client_read_tls(client);
    bool has_handler = listener_has_handler(client->listener);

    /* A handler may require TLS as the client ports do, while the probes stay in plaintext. */
    if (mode == TLS_OFF && has_handler && tls_of(client) != NULL &&
        tls_of(client)->client_mode(certificates) != TLS_OFF)
        mode = TLS_EITHER;
    if (mode == TLS_OFF || client->in_bytes > 0) return client_read_plain(client);
    ssize_t n = recv(client->fd, first, sizeof first, MSG_PEEK);

    if (n <= 0) return n < 0 && (errno == EAGAIN || errno == EINTR);
    if (tls_of(client)->is_client_hello(slice_of(first, (size_t)n))) {
        client->tls = has_handler
                          ? tls_of(client)->client_session(certificates)
                          : tls_of(client)->session(certificates, TLS_FOR_HTTP, TLS_ROLE_SERVER);
        return client->tls != NULL && client_read_tls(client);
    }
    if (mode == TLS_EITHER) return client_read_plain(client);
    return client_refuse(client, "the client did not use TLS, which this port requires");
}

static void client_on_ready(uv_poll_t *poll, int status, int events)
{
    struct httpd_client *client = (struct httpd_client *)poll;

    (void)events;
    if (status != 0 ||
        !(client->state == CLIENT_WRITING ? client_write(client) : client_read(client)))
        httpd_client_close(client);
}

static void httpd_client_check_deadline(struct httpd_client *client, struct httpd *httpd)
{
    const uint32_t limits_ms[] = {[CLIENT_READING] = httpd->settings.request_ms,
                                  [CLIENT_HANDLING] = httpd->settings.handle_ms,
                                  [CLIENT_WRITING] = httpd->settings.write_ms,
                                  [CLIENT_LINGERING] = httpd->settings.linger_ms};
    bool half_open = client->state == CLIENT_READING && client->in_bytes > 0;

    if (client->is_paused) uv_poll_start(&client->poll, UV_READABLE, client_on_ready);
    if ((uv_hrtime() - client->since_ns) / 1000000 < limits_ms[client->state]) return;
    if (client->state == CLIENT_HANDLING) {
        client->exchange.is_late = true;
        httpd_resume(&client->exchange);
        return;
    }
    if (half_open || client->state == CLIENT_WRITING) httpd->stats.timeouts++;
    if (!half_open || !client_answer(client, 408, (struct http_request){0}))
        httpd_client_close(client);
}

/* client_rank_ns() ranks clients for closing at the client limit, lowest first. A client in a TLS
 * handshake gets extra time. It needs a second round trip, and must survive a flood of clients that
 * only connect. */
static uint64_t client_rank_ns(const struct httpd_client *client)
{
    return client->since_ns +
           (client->state == CLIENT_READING && client->is_hello_answered ? ROUND_TRIP_NS : 0);
}

/* httpd_client_open() adds an accepted client. If the listener is full, it first closes the
 * client that has been in its state for the longest time. */
static void httpd_client_open(struct httpd_listener *listener, int fd)
{
    struct httpd *httpd = listener->httpd;
    struct httpd_client *client = httpd_adopt(httpd, fd, sizeof *client);

    if (client == NULL) return;
    if (listener->n_clients == httpd->settings.clients_max) {
        struct httpd_client *slowest = listener->clients[0];
        for (uint32_t i = 1; i < listener->n_clients; i++)
            if (client_rank_ns(listener->clients[i]) < client_rank_ns(slowest))
                slowest = listener->clients[i];
        httpd->stats.displaced++;
        httpd_client_close(slowest);
    }
    client->fd = fd;
    client->listener = listener;
    client->slot = listener->n_clients++;
    listener->clients[client->slot] = client;
    httpd->stats.n_clients++;
    client_enter(client, CLIENT_READING);
    /* Read immediately, because further accepted clients could displace this one before the loop
     * polls it. */
    if (!client_read(client)) httpd_client_close(client);
}

/* ---- listeners ------------------------------------------------------------------------------- */

static void httpd_sweep(uv_timer_t *timer);

static void listener_on_ready(uv_poll_t *poll, int status, int events)
{
    struct httpd_listener *listener = (struct httpd_listener *)poll;
    uv_timer_t *sweep = &listener->httpd->sweep;
    int fd = 0;

    (void)status, (void)events;
    while (fd >= 0 && listener->n_burst++ < HTTPD_CLIENTS_MAX) {
        /* cppcheck-suppress nullPointer ; accept4() takes NULL for "no address wanted" */
        fd = accept4(listener->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) httpd_client_open(listener, fd);
    }
    listener->n_burst = 0;
    /* If descriptors or memory ran out, stop polling. New connections wait in the kernel until the
     * next sweep. */
    if (fd < 0 && errno != EAGAIN && errno != ECONNABORTED) uv_poll_stop(poll);
    if (!uv_is_active((uv_handle_t *)sweep)) uv_timer_start(sweep, httpd_sweep, SWEEP_MS, SWEEP_MS);
}

static void httpd_sweep(uv_timer_t *timer)
{
    struct httpd *httpd = (struct httpd *)timer;

    httpd->handshakes_ns = 0;
    for (size_t i = 0; i < HTTPD_LISTENERS_MAX; i++) {
        struct httpd_listener *listener = httpd->listeners[i];
        if (listener == NULL) continue;
        for (uint32_t j = listener->n_clients; j-- > 0;)
            httpd_client_check_deadline(listener->clients[j], httpd);
        uv_poll_start(&listener->poll, UV_READABLE, listener_on_ready);
    }
    if (httpd->stats.n_clients == 0) uv_timer_stop(timer);
}

/* listener_get() finds or opens the listener for an address. If this machine lacks the loopback
 * address, it returns 0 and leaves *ret unchanged. The caller fails only if no address of its list
 * is available. */
static int listener_get(struct httpd *httpd, const struct config_address *address, uint32_t port,
                        struct httpd_listener **ret, struct error *error)
{
    struct config_address bound = *address;
    struct httpd_listener *listener;
    int fd, slot = -1, seconds = 1;

    for (int i = 0; i < HTTPD_LISTENERS_MAX; i++) {
        listener = httpd->listeners[i];
        if (listener == NULL) {
            slot = i;
        } else if (listener->port == port && (strcmp(listener->address.text, address->text) == 0 ||
                                              (address->dual && listener->any))) {
            *ret = listener;
            return 0;
        }
    }
    if (slot < 0)
        return error_set(error, LOOM_E_LIMIT, "too many HTTP listeners: the limit is %d",
                         HTTPD_LISTENERS_MAX);
    fd = listen_on(&bound, port, BACKLOG);
    if (fd < 0 && address->loopback && (errno == EADDRNOTAVAIL || errno == EAFNOSUPPORT)) return 0;
    if (fd < 0)
        return error_set(
            error, LOOM_E_IO, "cannot listen on %s port %u: %s%s", bound.text, port,
            uv_strerror(-errno),
            errno == EADDRINUSE
                ? ". Stop the other program, or choose another port (0 disables the listener)"
                : "");
    /* TCP_DEFER_ACCEPT makes the kernel hold a connection for up to a second, until its first bytes
     * arrive. A health probe therefore cannot be displaced between connecting and sending its
     * request, however many other clients connect. */
    setsockopt(fd, IPPROTO_TCP, TCP_DEFER_ACCEPT, &seconds, sizeof seconds);
    listener = httpd_adopt(httpd, fd, sizeof *listener);
    if (listener == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for an HTTP listener");
    listener->fd = fd;
    listener->httpd = httpd;
    listener->bit = 1u << slot;
    listener->address = bound;
    listener->any = address->dual;
    listener->port = port;
    uv_poll_start(&listener->poll, UV_READABLE, listener_on_ready);
    httpd->stats.n_listeners++;
    *ret = httpd->listeners[slot] = listener;
    return 0;
}

static void httpd_close_unused(struct httpd *httpd)
{
    uint32_t used = 0;

    for (const struct httpd_page *page = httpd->pages; page; page = page->next)
        used |= page->listeners;
    for (size_t i = 0; i < HTTPD_LISTENERS_MAX; i++) {
        struct httpd_listener *listener = httpd->listeners[i];
        if (listener == NULL || (used & listener->bit)) continue;
        while (listener->n_clients > 0) httpd_client_close(listener->clients[0]);
        uv_close((uv_handle_t *)&listener->poll, httpd_free_handle);
        close(listener->fd);
        httpd->listeners[i] = NULL;
        httpd->stats.n_listeners--;
    }
}

/* ---- routes ---------------------------------------------------------------------------------- */

static int check_route(const struct httpd *httpd, const struct httpd_route *route,
                       struct error *error)
{
    size_t n_path = strlen(route->path);

    if (route->path[0] != '/' || n_path >= HTTPD_PATH_MAX || strpbrk(route->path, " ?#\r\n\t"))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid HTTP path \"%.40s\": expected / followed by at most %d "
                         "characters, without whitespace, ? or #",
                         route->path, HTTPD_PATH_MAX - 2);
    if (strlen(route->content_type) > 128 || strpbrk(route->content_type, "\r\n"))
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid content type for HTTP path %s: expected one line of at most 128 bytes",
            route->path);
    if (route->port > 65535)
        return error_set(error, LOOM_E_CONFIG, "invalid HTTP port %u: the maximum is 65535",
                         route->port);
    if (!httpd->settings.allow_open && config_is_remote(route->bind))
        return error_set(error, LOOM_E_CONFIG,
                         "refusing to serve HTTP to other machines without a password: bind = "
                         "%.100s exposes %s on port %u. Set server.requirepass, or set "
                         "server.allow_open = true if that network is trusted",
                         route->bind, route->path, route->port);
    return 0;
}

static int page_attach(struct httpd_page *page, const struct httpd_listener *listener,
                       struct error *error)
{
    uint32_t n = 0;

    if (httpd_page_find(listener, slice_of_text(page->path)) != NULL)
        return error_set(
            error, LOOM_E_CONFIG,
            "duplicate HTTP path: %s on %s port %u is already served. Choose another port or path",
            page->path, listener->address.text, listener->port);
    for (const struct httpd_page *other = listener->httpd->pages; other; other = other->next)
        n += (other->listeners & listener->bit) != 0;
    if (n == HTTPD_ROUTES_MAX)
        return error_set(error, LOOM_E_LIMIT, "too many HTTP paths: the limit is %u on %s port %u",
                         n, listener->address.text, listener->port);
    page->listeners |= listener->bit;
    return 0;
}

int httpd_serve(struct httpd *httpd, const struct httpd_route *route, struct error *error)
{
    struct config_address all[CONFIG_ADDRESSES_MAX];
    struct httpd_page *page;
    int n, rc;

    if (route->port == 0) return 0;
    n = config_addresses(route->bind, all, CONFIG_ADDRESSES_MAX, error);
    if (n < 0) return error_wrap(error, "bind = %.100s", route->bind);
    page = mem_alloc(MEM_OTHER, sizeof *page);
    if (page == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate memory to serve HTTP path %s",
                         route->path);
    *page = (struct httpd_page){.next = httpd->pages, .route = *route};
    snprintf(page->path, sizeof page->path, "%s", route->path);
    rc = check_route(httpd, route, error);
    for (int i = 0; i < n && rc == 0; i++) {
        struct httpd_listener *listener = NULL;
        rc = listener_get(httpd, &all[i], route->port, &listener, error);
        if (listener != NULL) rc = page_attach(page, listener, error);
    }
    if (rc == 0 && page->listeners == 0)
        rc = error_set(error, LOOM_E_IO,
                       "cannot listen: this machine has none of the addresses in bind = %.100s",
                       route->bind);
    if (rc != 0) {
        mem_free(MEM_OTHER, page);
        httpd_close_unused(httpd);
        return rc;
    }
    httpd->pages = page;
    LOG_INFO("httpd", "serving %s on %s port %u", route->path, route->bind, route->port);
    return 0;
}

static void close_handled_clients(struct httpd *httpd, const struct httpd_page *page)
{
    for (size_t i = 0; i < HTTPD_LISTENERS_MAX; i++) {
        struct httpd_listener *listener = httpd->listeners[i];

        for (uint32_t j = listener != NULL ? listener->n_clients : 0; j-- > 0;) {
            struct httpd_client *client = listener->clients[j];

            if (client->state == CLIENT_HANDLING && client->page == page)
                httpd_client_close(client);
        }
    }
}

void httpd_remove_routes(struct httpd *httpd, const void *owner)
{
    for (struct httpd_page **at = &httpd->pages, *page; (page = *at) != NULL;) {
        if (page->route.owner != owner) {
            at = &page->next;
            continue;
        }
        *at = page->next;
        close_handled_clients(httpd, page);
        reply_free(&page->body);
        mem_free(MEM_OTHER, page);
    }
    httpd_close_unused(httpd);
}

int httpd_open(const struct httpd_settings *settings, struct httpd **ret, struct error *error)
{
    struct httpd *httpd = mem_zalloc(MEM_OTHER, sizeof *httpd);

    ASSERT(settings->clients_max > 0 && settings->clients_max <= HTTPD_CLIENTS_MAX);
    if (httpd == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot allocate memory for the HTTP server");
    httpd->settings = *settings;
    uv_timer_init(settings->uv, &httpd->sweep);
    TAILQ_INIT(&httpd->queue);
    uv_idle_init(settings->uv, &httpd->idle);
    httpd->idle.data = httpd;
    *ret = httpd;
    return 0;
}

static void httpd_on_idle_closed(uv_handle_t *idle)
{
    struct httpd *httpd = idle->data;

    uv_close((uv_handle_t *)&httpd->sweep, httpd_free_handle);
}

void httpd_close(struct httpd *httpd)
{
    if (httpd == NULL) return;
    while (httpd->pages != NULL) httpd_remove_routes(httpd, httpd->pages->route.owner);
    uv_timer_stop(&httpd->sweep);
    uv_close((uv_handle_t *)&httpd->idle, httpd_on_idle_closed);
}

void httpd_stats(const struct httpd *httpd, struct httpd_stats *ret) { *ret = httpd->stats; }
