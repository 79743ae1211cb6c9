/* This file implements the listeners and the routes of the HTTP server (see httpd.h). */
#include "plugins/internal/monitoring/httpd.h"

#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/listen.h"
#include "plugins/internal/monitoring/httpd_private.h"

/* The backlog is large, because a client that finds it full retries only after a second. */
#define BACKLOG 4096
#define SWEEP_MS 50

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
