/* This header is shared by the files of the cluster bus.
 *
 *   bus.c         the thread and its event loop
 *   bus_listen.c  incoming connections
 *   bus_dial.c    outgoing connections
 *   bus_conn.c    one connection: handshake, authentication, reading and writing of frames
 *   bus_tls.c     TLS negotiation, and authorization of peers by their certificates
 *
 * Thread: The bus thread, except for members that are marked otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_BUS_BUS_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_BUS_BUS_PRIVATE_H

#include <netinet/in.h>
#include <sys/queue.h>

#include "core/base/random.h"
#include "core/server/pace.h"
#include "core/server/waker.h"
#include "plugins/internal/cluster/bus/bus.h"
#include "plugins/internal/tls/api.h"

/* Limit on incoming connections that have not completed the handshake. */
#define BUS_UNAUTHENTICATED_MAX (4 * CLUSTER_NODES_MAX)
#define BUS_HELLO_MS 3000
#define BUS_HELLO_BYTES 4096
#define BUS_READ_BYTES (256u << 10)
#define BUS_WRITE_BYTES (256u << 10) /* Maximum size of one write. */
#define BUS_TLS_OVERHEAD_BYTES 8192u /* Maximum number of bytes that TLS adds to one write. */
#define BUS_WRITES_MAX 4u            /* Maximum number of pending libuv writes per peer. */
#define BUS_WRITES_KEPT 8u
#define BUS_ADDRESSES_MAX 8u /* Maximum number of addresses tried per host name. */
#define BUS_DIALS_MAX (2 * CLUSTER_NODES_MAX)
#define BUS_TICK_MS 100 /* Interval for refreshing the targets and checking timeouts. */
#define BUS_LOG_RECENT_MAX 64u
/* A log line is suppressed unless this long has passed since it last occurred. */
#define BUS_LOG_REPEAT_MS 10000
#define BUS_ADDRESS_BYTES 72

struct bus_dial;

enum bus_conn_state { BUS_CONNECTING, BUS_HANDSHAKE, BUS_LINKED, BUS_CLOSING };

struct bus_conn {
    struct bus *bus;
    LIST_ENTRY(bus_conn) link;
    uv_tcp_t tcp;
    uv_connect_t connect;
    enum bus_conn_state state;
    bool unauthenticated; /* True if the connection is counted in n_unauthenticated. */
    /* The attempt that opened the connection. NULL if the connection is incoming or the attempt has
     * ended. */
    struct bus_dial *dial;
    struct link_in *in;
    uint8_t nonce[16]; /* Nonce of the hello that this node sent. */
    char *hello;       /* The peer's hello while its proof of the secret is awaited, else NULL. */
    size_t hello_bytes;
    /* TLS session. NULL for plaintext, and for an incoming connection that has sent nothing yet. */
    struct tls_session *tls;
    uint32_t seen;   /* State of the revocation check (certificates_is_revoked()). */
    bool hello_sent; /* True once this node's hello has been sent. */
    uint32_t peer;   /* Index of the peer. Valid in state BUS_LINKED. */
    uint64_t since_ms, until_ms, last_read_ms;
    uint32_t n_writes;             /* Number of pending writes. */
    char at[BUS_ADDRESS_BYTES];    /* IP address of the peer. */
    char name[CLUSTER_NAME_BYTES]; /* Node name of an outgoing connection's target, else empty. */
};

/* The buffer of one pending write. Unused buffers are kept in a free list. */
struct bus_write {
    uv_write_t req;
    struct bus_write *next;
    struct bus_conn *conn;
    char at[BUS_WRITE_BYTES + BUS_TLS_OVERHEAD_BYTES];
};

/* The state of the connection attempts to one target. */
struct bus_dial {
    struct bus *bus;
    struct bus_dial *next;
    struct cluster_target target;
    bool listed, resolving;
    bool without_tls; /* True if the next attempt uses plaintext, where TLS is optional. */
    uint64_t next_ms; /* Time of the next attempt. */
    uint32_t backoff_ms;
    uv_getaddrinfo_t resolve;
    struct sockaddr_storage addresses[BUS_ADDRESSES_MAX];
    uint32_t n_addresses, n_tried, n_connecting;
    /* Time to try the next address, and deadline of the current attempt. */
    uint64_t next_address_ms, until_ms;
    struct bus_conn *conn;    /* The connection that succeeded, or NULL. */
    char why[BUS_WHY_BYTES];  /* The latest error of the current attempt. */
    bool is_trial;            /* True if the attempts only try whether a connection is possible. */
    uint32_t n_failed_trials; /* The number of failures since the last success. */
    char trial_error[BUS_WHY_BYTES];
};

struct bus {
    struct bus_settings settings;
    const struct bus_calls *calls;
    struct cluster *cluster;
    uv_loop_t uv;
    struct waker waker;
    uv_timer_t timer;
    pthread_t thread;
    /* True from the start of the thread until it is joined. Only the control thread uses it. */
    bool running;
    uint32_t stopping, ended, transferring, n_led, queue_woken; /* Accessed atomically. */
    uint64_t now_ms, timers_ran_ms, next_refresh_ms, next_tick_ms, next_transfer_ms, stop_until_ms;
    uint32_t n_reruns; /* See may_run_timers(). */
    bool closed_all;

    struct executor executor;
    struct pace pace;
    struct submit_queue *queue; /* Submit queue for forwarded commands, or NULL in tests. */

    struct {
        uv_tcp_t tcp;
        char at[46];
    } listeners[SERVER_LISTENERS_MAX];
    uint32_t n_listeners;
    uint16_t port;

    LIST_HEAD(bus_conns, bus_conn) conns; /* All connections that have not been freed yet. */
    struct bus_conn *links[CLUSTER_NODES_MAX];
    uint32_t n_unauthenticated;
    struct bus_dial *dials;
    uint32_t n_dials;
    struct cluster_target targets[BUS_DIALS_MAX];
    struct link_out *hello_queue; /* Temporary send queue for encoding hello messages as frames. */
    char *read_buffer;
    /* Start of the current window, and the time spent on incoming TLS handshakes in it. */
    uint64_t handshakes_since_ms, handshakes_ns;
    struct bus_write *writes; /* Free list of write buffers. */
    uint32_t n_writes;

    pthread_mutex_t lock; /* Protects the next three members. */
    struct bus_trials trials;
    /* Discovered peers not yet passed to the cluster, or NULL. */
    struct cluster_target *discovered;
    size_t n_discovered;

    struct {
        uint64_t hash, last_ms;
    } recent_logs[BUS_LOG_RECENT_MAX];
    struct random random;
    struct bus_stats stats;
};

/* bus_log() writes a log line, unless the same line occurred within the last BUS_LOG_REPEAT_MS. */
void bus_log(struct bus *bus, enum loom_log_level level, const char *format, ...) LOOM_PRINTF(3, 4);

/* ---- bus_listen.c ---------------------------------------------------------------------------- */

int bus_listen_open(struct bus *bus, struct error *error);  /* Binds the ports. */
int bus_listen_start(struct bus *bus, struct error *error); /* Starts accepting connections. */
void bus_listen_close(struct bus *bus);

/* ---- bus_conn.c ------------------------------------------------------------------------------ */

/* bus_conn_new() creates a connection for the attempt `dial`, or an incoming connection if `dial`
 * is NULL. It returns NULL if memory is exhausted. */
struct bus_conn *bus_conn_new(struct bus *bus, struct bus_dial *dial);
/* bus_conn_start_handshake() starts reading from a connected socket and begins the handshake. */
void bus_conn_start_handshake(struct bus_conn *conn);
/* bus_conn_close() closes the connection and logs `why`, unless that is NULL. */
void bus_conn_close(struct bus_conn *conn, const char *why);
void bus_conn_send(struct bus_conn *conn); /* Writes the messages queued for the peer. */
/* bus_conn_at() formats an IP address. It omits the port, which differs for each connection. */
void bus_conn_at(const struct sockaddr *address, char at[BUS_ADDRESS_BYTES]);
void bus_writes_free(struct bus *bus);

/* ---- bus_tls.c ------------------------------------------------------------------------------- */

/* tls_of() returns the TLS functions. The result is not NULL if the connection has a TLS session or
 * the mode is not TLS_OFF. */
static inline const struct tls_api *tls_of(const struct bus_conn *conn)
{
    return conn->bus->settings.tls;
}

enum tls_mode bus_tls_mode(const struct bus *bus);
/* bus_tls_open() creates a TLS session if the connection uses TLS. For an incoming connection,
 * `first` holds the first bytes received. A non-zero result of this or the next two functions means
 * that the connection must be closed. */
int bus_tls_open(struct bus_conn *conn, struct loom_slice first, struct error *error);
/* bus_tls_handshake() advances the TLS handshake as far as the received data allows. */
int bus_tls_handshake(struct bus_conn *conn, struct error *error);
/* bus_tls_authorize() checks that the hello names an authorized node and that the certificate
 * belongs to that node. */
int bus_tls_authorize(struct bus_conn *conn, struct loom_slice hello, struct error *error);
/* bus_tls_review() closes the connections that the current settings or the revocation list no
 * longer allow. It starts the trial connections after a reload of the certificates. */
void bus_tls_review(struct bus *bus);

/* ---- bus_dial.c ------------------------------------------------------------------------------ */

/* bus_dial_tick() starts and advances connection attempts. It returns the time when it must be
 * called again. */
uint64_t bus_dial_tick(struct bus *bus);
/* bus_dial_closed() is called when an outgoing connection closes. `linked_ms` is the time when its
 * handshake completed, or 0 if it never did. `why` is NULL after a successful trial. */
void bus_dial_closed(struct bus_dial *dial, struct bus_conn *conn, uint64_t linked_ms,
                     const char *why);
void bus_dial_try_soon(struct bus *bus); /* Makes all trial connections due. */
void bus_dial_stop(struct bus *bus);     /* Aborts all connection attempts. */
void bus_dial_free(struct bus *bus);     /* Call it after the event loop has ended. */

#endif
