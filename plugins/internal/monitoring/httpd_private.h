/* This header defines the state that httpd.c and httpd_client.c share.
 *
 * libuv only polls the sockets, so no operation is in progress when a socket is closed. Each object
 * has its libuv handle as its first member, and is freed when that handle has closed. */
#ifndef PLUGINS_INTERNAL_MONITORING_HTTPD_PRIVATE_H
#define PLUGINS_INTERNAL_MONITORING_HTTPD_PRIVATE_H

#include <sys/queue.h>

#include "core/config/config.h"
#include "core/protocol/reply.h"
#include "plugins/internal/monitoring/httpd.h"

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

void httpd_free_handle(uv_handle_t *handle);
void *httpd_adopt(const struct httpd *httpd, int fd, size_t bytes);
struct httpd_page *httpd_page_find(const struct httpd_listener *listener, struct loom_slice path);
void httpd_client_open(struct httpd_listener *listener, int fd);
void httpd_client_close(struct httpd_client *client);
void httpd_client_check_deadline(struct httpd_client *client, struct httpd *httpd);

#endif
