/* This file implements one connection of the cluster bus (bus.h): the handshake, and then the
 * reading and writing of frames. */
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "core/base/mem.h"
#include "core/server/audit.h"
#include "plugins/internal/cluster/bus/bus_private.h"

#define KEEPALIVE_S 5
/* The connection fails if sent data stays unacknowledged for this long. */
#define USER_TIMEOUT_MS 5000
/* Limit on unsent data in the kernel, so that later messages are not delayed for long. */
#define UNSENT_BYTES (512 << 10)
#define YOUNG_MS 1000 /* The loss of a connection younger than this is not logged as a warning. */
#define ROUNDS_MAX 16 /* Maximum number of writes to one peer per event-loop iteration. */

static_assert(BUS_WRITE_BYTES >= LINK_FRAME_MAX, "link_take() needs space for a whole frame");

/* ---- creating and closing -------------------------------------------------------------------- */

struct bus_conn *bus_conn_new(struct bus *bus, struct bus_dial *dial)
{
    struct bus_conn *conn = mem_zalloc(MEM_LOG, sizeof *conn);

    if (conn != NULL) conn->in = link_in_new();
    if (conn == NULL || conn->in == NULL || uv_tcp_init(&bus->uv, &conn->tcp) != 0) {
        if (conn != NULL) link_in_free(conn->in);
        mem_free(MEM_LOG, conn);
        return NULL;
    }
    conn->bus = bus;
    conn->dial = dial;
    conn->tcp.data = conn;
    LIST_INSERT_HEAD(&bus->conns, conn, link);
    conn->unauthenticated = dial == NULL;
    bus->n_unauthenticated += conn->unauthenticated;
    return conn;
}

void bus_conn_at(const struct sockaddr *address, char at[BUS_ADDRESS_BYTES])
{
    if (uv_ip_name(address, at, BUS_ADDRESS_BYTES) != 0)
        snprintf(at, BUS_ADDRESS_BYTES, "unknown address");
}

static void on_closed(uv_handle_t *handle)
{
    struct bus_conn *conn = handle->data;

    LIST_REMOVE(conn, link);
    link_in_free(conn->in);
    mem_free(MEM_LOG, conn->hello);
    if (conn->tls != NULL) tls_of(conn)->session_close(conn->tls);
    mem_free(MEM_LOG, conn);
}

/* describe_peer() formats the peer for a log line, for example "node-2 at 10.0.0.2". */
static const char *describe_peer(const struct bus_conn *conn, char *at, size_t capacity)
{
    if (conn->name[0] != '\0') snprintf(at, capacity, "%s at %s", conn->name, conn->at);
    else snprintf(at, capacity, "node at %s", conn->at);
    return at;
}

static void clear_unauthenticated(struct bus_conn *conn)
{
    conn->bus->n_unauthenticated -= conn->unauthenticated;
    conn->unauthenticated = false;
}

void bus_conn_close(struct bus_conn *conn, const char *why)
{
    struct bus *bus = conn->bus;
    bool linked = conn->state == BUS_LINKED;
    char name[CLUSTER_NAME_BYTES + BUS_ADDRESS_BYTES + 16];

    if (conn->state == BUS_CLOSING) return;
    conn->state = BUS_CLOSING;
    clear_unauthenticated(conn);
    describe_peer(conn, name, sizeof name);
    if (linked) {
        ASSERT(bus->links[conn->peer] == conn);
        bus->links[conn->peer] = NULL;
        STORE_RELAXED(bus->stats.n_links, bus->stats.n_links - 1);
        bus->calls->link_down(bus->cluster, conn->peer, bus->now_ms);
        bus->next_refresh_ms = 0;
    }
    /* If two nodes connect to each other simultaneously, one connection is soon closed, which is
     * normal. */
    if (why != NULL && linked)
        bus_log(bus, bus->now_ms - conn->since_ms < YOUNG_MS ? LOOM_LOG_INFO : LOOM_LOG_WARN,
                "peer connection lost: %s: %s", name, why);
    else if (why != NULL) /* A close after a valid hello can also be such a duplicate. */
        bus_log(bus, conn->hello != NULL ? LOOM_LOG_INFO : LOOM_LOG_WARN,
                "peer handshake failed: %s: %s", name, why);
    if (conn->dial != NULL) bus_dial_closed(conn->dial, conn, linked ? conn->since_ms : 0, why);
    conn->dial = NULL;
    uv_close((uv_handle_t *)&conn->tcp, on_closed);
}

/* ---- accepting a peer ------------------------------------------------------------------------ */

/* accept_hello() passes the peer's hello to the cluster and, if it is accepted, makes this the
 * peer's connection. A non-zero result means that the connection must be closed. */
static int accept_hello(struct bus_conn *conn, struct loom_slice hello, struct error *error)
{
    struct bus *bus = conn->bus;
    struct bus_conn *older;
    uint32_t peer = 0;
    bool outbound = conn->dial != NULL;
    char name[CLUSTER_NAME_BYTES + BUS_ADDRESS_BYTES + 16];

    switch (bus->calls->accept_hello(bus->cluster, hello, outbound, bus->now_ms, &peer, error)) {
    case CLUSTER_HELLO_REFUSED: METRIC_ADD(bus->stats.refused, 1); return LOOM_E_INVALID;
    case CLUSTER_HELLO_DUPLICATE:
        error->text[0] = '\0'; /* An empty message closes the duplicate without a log line. */
        return LOOM_E_BUSY;
    case CLUSTER_HELLO_ACCEPTED: break;
    }
    ASSERT(peer < CLUSTER_NODES_MAX);
    older = bus->links[peer];
    if (older != NULL) bus_conn_close(older, NULL);
    clear_unauthenticated(conn);
    conn->state = BUS_LINKED;
    conn->peer = peer;
    conn->since_ms = conn->last_read_ms = bus->now_ms;
    bus->links[peer] = conn;
    STORE_RELAXED(bus->stats.n_links, bus->stats.n_links + 1);
    if (bus->calls->peer_address != NULL) bus->calls->peer_address(bus->cluster, peer, conn->at);
    bus->calls->link_up(bus->cluster, peer, bus->now_ms);
    bus->next_refresh_ms = 0;
    /* The cluster logs the identity of the peer itself. */
    bus_log(bus, LOOM_LOG_DEBUG, "peer connection established: %s (%s)",
            describe_peer(conn, name, sizeof name), outbound ? "outgoing" : "incoming");
    return 0;
}

static int refuse_unauthenticated(struct bus_conn *conn, const struct error *error)
{
    struct server *server = conn->bus->settings.server;

    METRIC_ADD(conn->bus->stats.refused, 1);
    if (server != NULL)
        audit_report(server, &(struct audit_event){AUDIT_MEMBER, AUDIT_DENIED, .from = conn->at},
                     "%.300s", error->text);
    return LOOM_E_INVALID;
}

/* validate_hello() checks and stores the hello of an incoming connection. The connection stays
 * unauthenticated until the peer has proven that it has cluster.secret, and only then is the hello
 * passed to the cluster. A non-zero result means that the connection must be closed. */
static int validate_hello(struct bus_conn *conn, struct loom_slice hello, struct error *error)
{
    if (cluster_validate_hello(conn->bus->cluster, hello, error) != 0)
        return refuse_unauthenticated(conn, error);
    conn->hello = mem_alloc(MEM_LOG, hello.len);
    if (conn->hello == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot store the hello message: out of memory");
    memcpy(conn->hello, hello.data, hello.len);
    conn->hello_bytes = hello.len;
    return 0;
}

/* validate_proof() checks the frame that follows the stored hello, which must prove the secret. */
static int validate_proof(struct bus_conn *conn, uint8_t kind, struct loom_slice payload,
                          struct error *error)
{
    struct loom_slice hello = slice_of(conn->hello, conn->hello_bytes);
    int rc =
        cluster_validate_proof(conn->bus->cluster, hello, conn->nonce, kind, payload, error) == 0
            ? accept_hello(conn, hello, error)
            : refuse_unauthenticated(conn, error);

    mem_free(MEM_LOG, conn->hello);
    conn->hello = NULL;
    return rc;
}

static void put_hello(struct bus_conn *conn, uint16_t channel);

static bool is_trial(const struct bus_conn *conn)
{
    return conn->dial != NULL && conn->dial->is_trial;
}

/* take_trial_hello() handles an authorized hello of a trial connection, on either side. */
static int take_trial_hello(struct bus_conn *conn, uint16_t channel, struct error *error)
{
    if (channel != LINK_CHANNEL_TRIAL) return 0; /* The confirmation follows. */
    if (conn->dial == NULL) put_hello(conn, LINK_CHANNEL_TRIAL);
    error->text[0] = '\0'; /* An empty message closes the connection without a log line. */
    return LOOM_E_BUSY;
}

static int on_message(void *arg, uint8_t kind, uint16_t channel, struct loom_slice payload,
                      struct error *error)
{
    struct bus_conn *conn = arg;
    struct bus *bus = conn->bus;

    if (conn->hello != NULL) {
        int rc = validate_proof(conn, kind, payload, error);

        if (rc != 0) return rc;
    }
    if (conn->state == BUS_LINKED)
        return bus->calls->frame(bus->cluster, conn->peer, kind, channel, payload, bus->now_ms,
                                 error);
    if (kind != LINK_HELLO)
        return error_set(error, LOOM_E_CORRUPT, "invalid first message: expected a hello");
    if (conn->tls != NULL && bus_tls_authorize(conn, payload, error) != 0) return error->code;
    if (is_trial(conn) || channel == LINK_CHANNEL_TRIAL)
        return take_trial_hello(conn, channel, error);
    if (conn->dial != NULL && bus->calls->answered != NULL)
        bus->calls->answered(bus->cluster, &conn->dial->target, payload);
    if (conn->unauthenticated && bus->settings.has_secret)
        return validate_hello(conn, payload, error);
    return accept_hello(conn, payload, error);
}

/* feed() parses received plaintext. During the handshake it passes one byte at a time, because the
 * size limit changes after the hello. This is cheap, because a hello is short. */
static int feed(struct bus_conn *conn, struct loom_slice bytes, struct error *error)
{
    int rc = 0;

    while (rc == 0 && bytes.len > 0 && conn->state == BUS_HANDSHAKE) {
        rc = link_feed(conn->in, slice_of(bytes.data, 1), BUS_HELLO_BYTES, on_message, conn, error);
        bytes = slice_of(bytes.data + 1, bytes.len - 1);
    }
    if (rc != 0 || bytes.len == 0) return rc;
    return link_feed(conn->in, bytes, LINK_MESSAGE_MAX, on_message, conn, error);
}

/* ---- reading --------------------------------------------------------------------------------- */

static void on_alloc(uv_handle_t *handle, size_t wanted, uv_buf_t *ret)
{
    struct bus_conn *conn = handle->data;

    (void)wanted;
    *ret = uv_buf_init(conn->bus->read_buffer, BUS_READ_BYTES);
}

static void send_hello(struct bus_conn *conn);
static void flush_tls(struct bus_conn *conn);

static int feed_tls(struct bus_conn *conn, struct loom_slice bytes, struct error *error)
{
    char text[TLS_RECORD_BYTES];
    ssize_t n = TLS_MORE;

    tls_of(conn)->feed(conn->tls, bytes);
    int rc = bus_tls_handshake(conn, error);

    flush_tls(conn); /* After a failed handshake, this sends the TLS alert. */
    if (rc != 0 || !tls_of(conn)->is_established(conn->tls)) return rc;
    send_hello(conn);
    while (rc == 0 && conn->state != BUS_CLOSING &&
           (n = tls_of(conn)->read(conn->tls, text, sizeof text)) > 0)
        rc = feed(conn, slice_of(text, (size_t)n), error);
    return n < 0 ? error_set(error, LOOM_E_IO, "TLS error: %s", tls_of(conn)->failure(conn->tls))
                 : rc;
}

static int take_bytes(struct bus_conn *conn, struct loom_slice bytes, struct error *error)
{
    if (conn->tls == NULL && !conn->hello_sent) {
        if (bus_tls_open(conn, bytes, error) != 0) return error->code;
        if (conn->tls == NULL) send_hello(conn);
    }
    if (conn->state == BUS_CLOSING) return 0;
    return conn->tls != NULL ? feed_tls(conn, bytes, error) : feed(conn, bytes, error);
}

/* Discovery may list this node under another name, which is no fault. */
static void note_refusal(const struct bus_conn *conn, const struct error *error)
{
    char name[CLUSTER_NAME_BYTES + BUS_ADDRESS_BYTES + 16];

    if (conn->bus->settings.server != NULL && strcmp(error->text, CLUSTER_OWN_CONNECTION) != 0)
        cluster_note_refusal(conn->bus->cluster, describe_peer(conn, name, sizeof name), error);
}

static void on_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct bus_conn *conn = stream->data;
    struct error error = {0};

    if (n == 0 || conn->state == BUS_CLOSING) return;
    conn->bus->now_ms = clock_boot_ms();
    if (n < 0) {
        bus_conn_close(conn, n == UV_EOF ? "closed by the peer" : uv_strerror((int)n));
        return;
    }
    conn->last_read_ms = conn->bus->now_ms;
    if (take_bytes(conn, slice_of(buffer->base, (size_t)n), &error) == 0) return;
    if (error.text[0] != '\0' && !is_trial(conn)) note_refusal(conn, &error);
    bus_conn_close(conn, error.text[0] != '\0' ? error.text : NULL);
}

/* ---- writing --------------------------------------------------------------------------------- */

static struct bus_write *write_get(struct bus *bus)
{
    struct bus_write *write = bus->writes;

    if (write == NULL) return mem_alloc(MEM_LOG, sizeof *write);
    bus->writes = write->next;
    bus->n_writes--;
    return write;
}

static void write_put(struct bus *bus, struct bus_write *write)
{
    if (bus->n_writes == BUS_WRITES_KEPT) {
        mem_free(MEM_LOG, write);
        return;
    }
    write->next = bus->writes;
    bus->writes = write;
    bus->n_writes++;
}

void bus_writes_free(struct bus *bus)
{
    while (bus->writes != NULL) mem_free(MEM_LOG, write_get(bus));
}

static void on_written(uv_write_t *req, int status)
{
    struct bus_write *write = req->data;
    struct bus_conn *conn = write->conn;

    conn->n_writes--;
    write_put(conn->bus, write);
    conn->bus->now_ms = clock_boot_ms();
    if (status != 0) bus_conn_close(conn, uv_strerror(status));
}

static bool write_failed(struct bus_conn *conn, struct bus_write *write, int rc)
{
    write_put(conn->bus, write);
    bus_conn_close(conn, uv_strerror(rc));
    return false;
}

/* put() writes the `n` bytes in write->at to the socket, immediately or asynchronously. It returns
 * false if the write failed. */
static bool put(struct bus_conn *conn, struct bus_write *write, size_t n)
{
    uv_buf_t buffer = uv_buf_init(write->at, (unsigned)n);
    int taken = UV_EAGAIN, rc;

    if (conn->n_writes == 0) taken = uv_try_write((uv_stream_t *)&conn->tcp, &buffer, 1);
    if (taken == (int)n) {
        write_put(conn->bus, write);
        return true;
    }
    if (taken > 0) buffer = uv_buf_init(write->at + taken, (unsigned)n - (unsigned)taken);
    write->conn = conn;
    write->req.data = write;
    rc = taken < 0 && taken != UV_EAGAIN
             ? taken
             : uv_write(&write->req, (uv_stream_t *)&conn->tcp, &buffer, 1, on_written);
    if (rc != 0) return write_failed(conn, write, rc);
    conn->n_writes++;
    return true;
}

/* put_frames() is like put(), but encrypts the bytes first if the connection uses TLS. */
static bool put_frames(struct bus_conn *conn, struct bus_write *write, size_t n)
{
    if (conn->tls == NULL) return put(conn, write, n);
    bool ok = n == 0 || tls_of(conn)->write(conn->tls, write->at, n);
    struct loom_slice encrypted = tls_of(conn)->output(conn->tls);

    if (!ok || encrypted.len > sizeof write->at) return write_failed(conn, write, UV_EPROTO);
    memcpy(write->at, encrypted.data, encrypted.len);
    tls_of(conn)->sent(conn->tls, encrypted.len);
    return put(conn, write, encrypted.len);
}

/* flush_tls() sends the output that TLS has generated by itself, such as handshake messages. */
static void flush_tls(struct bus_conn *conn)
{
    if (tls_of(conn)->output(conn->tls).len == 0 || conn->n_writes >= BUS_WRITES_MAX) return;
    struct bus_write *write = write_get(conn->bus);

    if (write != NULL) put_frames(conn, write, 0);
    else bus_conn_close(conn, "out of memory");
}

void bus_conn_send(struct bus_conn *conn)
{
    struct bus *bus = conn->bus;
    struct link_out *out = bus->calls->out(bus->cluster, conn->peer);

    for (int i = 0; conn->n_writes < BUS_WRITES_MAX && link_waiting(out); i++) {
        struct bus_write *write = i < ROUNDS_MAX ? write_get(bus) : NULL;
        size_t n;

        /* Serve the other peers first, and continue in the next iteration. */
        if (write == NULL) {
            waker_wake(&bus->waker);
            return;
        }
        n = link_take(out, write->at, BUS_WRITE_BYTES);
        if (n == 0) {
            write_put(bus, write);
            return;
        }
        if (!put_frames(conn, write, n)) return;
    }
}

/* ---- starting the handshake ------------------------------------------------------------------ */

static void set_options(struct bus_conn *conn)
{
    static const struct {
        int level, name, value;
    } options[] = {
        {IPPROTO_TCP, TCP_NODELAY, 1},
        {SOL_SOCKET, SO_KEEPALIVE, 1},
        {IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_S},
        {IPPROTO_TCP, TCP_KEEPINTVL, 1},
        {IPPROTO_TCP, TCP_KEEPCNT, 3},
        {IPPROTO_TCP, TCP_USER_TIMEOUT, USER_TIMEOUT_MS},
        {IPPROTO_TCP, TCP_NOTSENT_LOWAT, UNSENT_BYTES},
    };
    uv_os_fd_t fd;

    if (uv_fileno((uv_handle_t *)&conn->tcp, &fd) != 0) return;
    for (size_t i = 0; i < sizeof options / sizeof *options; i++)
        setsockopt(fd, options[i].level, options[i].name, &options[i].value, sizeof(int));
}

static void put_hello(struct bus_conn *conn, uint16_t channel)
{
    struct bus *bus = conn->bus;
    char hello[BUS_HELLO_BYTES];
    struct bus_write *write = write_get(bus);

    if (write == NULL) {
        bus_conn_close(conn, "out of memory");
        return;
    }
    random_entropy(conn->nonce, sizeof conn->nonce);
    struct loom_slice part =
        slice_of(hello, bus->calls->hello(bus->cluster, conn->nonce, hello, sizeof hello));

    link_out_open(bus->hello_queue);
    link_put(bus->hello_queue, LINK_HELLO, channel, &part, 1);
    put_frames(conn, write, link_take(bus->hello_queue, write->at, BUS_WRITE_BYTES));
    link_out_close(bus->hello_queue);
}

static void send_hello(struct bus_conn *conn)
{
    if (conn->hello_sent || conn->state == BUS_CLOSING) return;
    conn->hello_sent = true;
    put_hello(conn, is_trial(conn) ? LINK_CHANNEL_TRIAL : LINK_CHANNEL_CONTROL);
}

void bus_conn_start_handshake(struct bus_conn *conn)
{
    struct error error = {0};
    int rc = uv_read_start((uv_stream_t *)&conn->tcp, on_alloc, on_read);

    if (rc != 0) {
        bus_conn_close(conn, uv_strerror(rc));
        return;
    }
    set_options(conn);
    conn->state = BUS_HANDSHAKE;
    conn->until_ms = conn->bus->now_ms + BUS_HELLO_MS;
    /* The connecting side sends first, so that the accepting side can detect TLS from the first
     * bytes. */
    if (conn->dial == NULL && bus_tls_mode(conn->bus) != TLS_OFF) return;
    if (conn->dial != NULL) rc = bus_tls_open(conn, (struct loom_slice){0}, &error);
    if (rc == 0 && conn->tls != NULL) rc = feed_tls(conn, (struct loom_slice){0}, &error);
    if (rc != 0) bus_conn_close(conn, error.text);
    else if (conn->tls == NULL) send_hello(conn);
}
