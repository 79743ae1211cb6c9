/* mesh_private.h - what the files of the mesh share.
 *
 *   mesh.c         the thread and its turn
 *   mesh_listen.c  peers that come
 *   mesh_dial.c    peers that are sought
 *   mesh_conn.c    a connection: hello, proof of the secret, frames in, frames out
 *   mesh_tls.c     whether it has TLS, and whom a certificate lets in
 *
 * Thread: all of this is the mesh's own, but for what is marked atomic.
 */
#ifndef PLUGINS_CLUSTER_MESH_PRIVATE_H
#define PLUGINS_CLUSTER_MESH_PRIVATE_H

#include <netinet/in.h>
#include <sys/queue.h>

#include "core/base/log.h"
#include "core/base/random.h"
#include "core/server/facts.h"
#include "core/server/pace.h"
#include "core/server/waker.h"
#include "plugins/cluster/mesh.h"
#include "plugins/tls/api.h"

#define MESH_STRANGERS_MAX (4 * CLUSTER_NODES_MAX) /* connections without a hello yet */
#define MESH_HELLO_MS 3000
#define MESH_HELLO_BYTES 4096
#define MESH_READ_BYTES (256u << 10)
#define MESH_WRITE_BYTES (256u << 10) /* of one write */
#define MESH_SEALS_BYTES 8192u        /* what TLS adds to that, at most */
#define MESH_WRITES_MAX 4u            /* of one peer, handed over and not taken yet */
#define MESH_WRITES_KEPT 8u
#define MESH_ADDRESSES_MAX 8u /* of one name */
#define MESH_DIALS_MAX (2 * CLUSTER_NODES_MAX)
#define MESH_LOOK_MS 100 /* at targets, and at strangers' time */
#define MESH_SAID_MAX 64u
#define MESH_SAID_MS 10000 /* a sentence is not said again before it was not meant so long */
#define MESH_AT_BYTES 72

struct mesh_dial;

enum mesh_conn_state { MESH_CONNECTING, MESH_GREETING, MESH_LINKED, MESH_CLOSING };

struct mesh_conn {
    struct mesh *mesh;
    LIST_ENTRY(mesh_conn) link;
    uv_tcp_t tcp;
    uv_connect_t connect;
    enum mesh_conn_state state;
    bool stranger;          /* counts in n_strangers */
    struct mesh_dial *dial; /* whose attempt it is; NULL: accepted, or that is over */
    struct link_in *in;
    uint8_t nonce[16]; /* of our hello */
    char *hello;       /* the other's, while its proof is awaited; else NULL */
    size_t hello_bytes;
    struct tls_session *tls; /* NULL: plaintext, or accepted and not heard yet */
    uint32_t seen;           /* certificates_revoke() */
    bool has_greeted;        /* our hello is on its way */
    uint32_t peer;           /* once linked */
    uint64_t since_ms, until_ms, heard_ms;
    uint32_t n_writes;             /* under way */
    int write_error;               /* not 0: one has failed during a stall */
    char at[MESH_AT_BYTES];        /* the other side: its address */
    char name[CLUSTER_NAME_BYTES]; /* what it was dialled as; "" */
};

/* One write under way, or kept for the next. */
struct mesh_write {
    uv_write_t req;
    struct mesh_write *next;
    struct mesh_conn *conn;
    char at[MESH_WRITE_BYTES + MESH_SEALS_BYTES];
};

struct mesh_dial {
    struct mesh *mesh;
    struct mesh_dial *next;
    struct cluster_target target;
    bool listed, resolving;
    bool without_tls; /* the next attempt, where TLS is optional */
    uint64_t next_ms; /* of the next attempt */
    uint32_t backoff_ms;
    uv_getaddrinfo_t resolve;
    struct sockaddr_storage addresses[MESH_ADDRESSES_MAX];
    uint32_t n_addresses, n_tried, n_connecting;
    uint64_t next_address_ms, until_ms; /* of this attempt */
    struct mesh_conn *conn;             /* the one that answered */
    char why[200];                      /* the attempt fails, so far */
};

struct mesh {
    struct mesh_settings settings;
    const struct mesh_calls *calls;
    struct cluster *cluster;
    uv_loop_t uv;
    struct waker waker;
    uv_timer_t timer;
    pthread_t thread;
    bool running; /* the control thread's: started and not joined */
    uint32_t stopping, ended, transferring, n_led, queue_woken; /* atomic */
    uint64_t now_ms, turned_ms, next_look_ms, next_tick_ms, next_transfer_ms, stop_until_ms;
    bool closed_all;
    bool is_stalled; /* it writes from within other work: no connection may be closed now */

    struct executor executor;
    struct pace pace;
    struct submit_queue *queue; /* NULL: none */

    struct {
        uv_tcp_t tcp;
        char at[46];
    } listeners[SERVER_LISTENERS_MAX];
    uint32_t n_listeners;
    uint16_t port;

    LIST_HEAD(mesh_conns, mesh_conn) conns; /* all that are not yet freed */
    struct mesh_conn *links[CLUSTER_NODES_MAX];
    uint32_t n_strangers;
    struct mesh_dial *dials;
    uint32_t n_dials;
    struct cluster_target targets[MESH_DIALS_MAX];
    struct link_out *greeter; /* frames hellos */
    char *read_buffer;
    uint64_t handshakes_since_ms, handshakes_ns; /* what strangers have cost since then */
    struct mesh_write *writes;                   /* kept */
    uint32_t n_writes;

    pthread_mutex_t lock;              /* of what follows */
    struct cluster_target *discovered; /* not handed over yet; NULL: none */
    size_t n_discovered;

    struct {
        uint64_t hash, last_ms;
    } said[MESH_SAID_MAX];
    struct random random;
    struct mesh_stats stats;
};

/* mesh_say - into the log, unless the same was said a moment ago. */
void mesh_say(struct mesh *mesh, enum loom_log_level level, const char *format, ...)
    LOOM_PRINTF(3, 4);

/* ---- mesh_listen.c --------------------------------------------------------------------------- */

int mesh_listen_open(struct mesh *mesh, struct error *error);  /* bind */
int mesh_listen_start(struct mesh *mesh, struct error *error); /* listen */
void mesh_listen_close(struct mesh *mesh);

/* ---- mesh_conn.c ----------------------------------------------------------------------------- */

/* mesh_conn_new - NULL: no memory. */
struct mesh_conn *mesh_conn_new(struct mesh *mesh, struct mesh_dial *dial);
/* mesh_conn_greet - it is connected: say hello, wait for the other one's. */
void mesh_conn_greet(struct mesh_conn *conn);
/* mesh_conn_close - why: for the log; NULL: nothing to say. */
void mesh_conn_close(struct mesh_conn *conn, const char *why);
void mesh_conn_send(struct mesh_conn *conn); /* what waits for its peer */
/* mesh_conn_at - the address as text, without its port: that changes. */
void mesh_conn_at(const struct sockaddr *address, char at[MESH_AT_BYTES]);
void mesh_writes_free(struct mesh *mesh);

/* ---- mesh_tls.c ------------------------------------------------------------------------------ */

/* tls_of - is not NULL if the connection has a session, or if the mode is not TLS_OFF. */
static inline const struct tls_api *tls_of(const struct mesh_conn *conn)
{
    return conn->mesh->settings.tls;
}

enum tls_mode mesh_tls_mode(const struct mesh *mesh);
/* mesh_tls_open - gives it its session, if it is to have one.  first: the first bytes of an
 * accepted one.  Not 0, here and below: close it. */
int mesh_tls_open(struct mesh_conn *conn, struct slice first, struct error *error);
/* mesh_tls_shake - as far as what was fed goes. */
int mesh_tls_shake(struct mesh_conn *conn, struct error *error);
/* mesh_tls_admit - is the hello one of an enrolled node, and the certificate that node's? */
int mesh_tls_admit(struct mesh_conn *conn, struct slice hello, struct error *error);
/* mesh_tls_review - closes what the settings or a revocation list allow no more. */
void mesh_tls_review(struct mesh *mesh);

/* ---- mesh_dial.c ----------------------------------------------------------------------------- */

/* mesh_dial_turn - whatever is due; when to come again. */
uint64_t mesh_dial_turn(struct mesh *mesh);
/* mesh_dial_over - an attempt's connection is closed: linked since linked_ms, 0: it never was. */
void mesh_dial_over(struct mesh_dial *dial, struct mesh_conn *conn, uint64_t linked_ms);
void mesh_dial_stop(struct mesh *mesh); /* no more attempts */
void mesh_dial_free(struct mesh *mesh); /* the loop has ended */

#endif
