/* This file runs the console's commands on in-process connections (see channel.h). */
#include "plugins/internal/console/channel.h"

#include <errno.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/protocol/reply_reader.h"
#include "core/server/audit.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/console/origin.h"

#define READ_BYTES 65536

struct channel {
    uv_poll_t poll; /* This member must be first, because the callbacks cast it. */
    int fd;
    struct channel **slot;
    struct sockaddr_storage peer;
    bool is_trusted;
    void (*ready)(void *arg); /* It is NULL once the channel has been released. */
    void *arg;
    enum channel_state state;
    struct text commands, replies;
    size_t sent_bytes, scanned_bytes;
    uint64_t n_missing; /* The number of values that must follow scanned_bytes. */
};

/* ---- the end on the I/O thread --------------------------------------------------------------- */

struct channel_end {
    int fd;
    struct sockaddr_storage peer;
    struct user *user;
    uint64_t fingerprint;
    bool by_certificate, is_login;
    char audited[AUDIT_MESSAGE_BYTES];
};

/* The report may wait for the disk, which the control thread must not do. */
static void channel_audit(struct conn *conn, const struct channel_end *end)
{
    static const char refusal[] = "-" AUDIT_REFUSAL "\r\n";
    const struct audit_event event = {AUDIT_COMMAND, AUDIT_ACCEPTED, &conn->session,
                                      .is_ordinary = true};

    if (audit_report(conn->loop->server, &event, "%s", end->audited)) return;
    send(end->fd, refusal, sizeof refusal - 1, MSG_NOSIGNAL);
    conn_close(conn, "the audit log refused a change of the console");
}

/* channel_open_conn() creates the connection for one end of a socket pair. It logs in like any
 * other, and is logged, throttled and listed under the peer's address. server.max_clients does not
 * limit it. On failure the function closes fd and returns NULL. */
static struct conn *channel_open_conn(struct loop *loop, int fd,
                                      const struct sockaddr_storage *peer)
{
    loop_count_client(loop, 1);
    struct conn *conn = conn_open(loop, fd);
    struct sockaddr_storage *copy = conn != NULL ? mem_alloc(MEM_CONN, sizeof *copy) : NULL;

    if (copy == NULL) {
        if (conn != NULL) conn_close(conn, "out of memory");
        return NULL;
    }
    *copy = *peer;
    pthread_mutex_lock(&loop->conns_lock);
    conn->relayed_peer = copy;
    pthread_mutex_unlock(&loop->conns_lock);
    return conn;
}

static void channel_serve_end(struct loop *loop, void *arg)
{
    struct channel_end *end = arg;
    struct conn *conn = channel_open_conn(loop, end->fd, &end->peer);

    if (conn != NULL) {
        STORE_RELAXED(conn->session.proto, 3);
        /* Looking at a key must not protect the key from eviction. */
        STORE_RELAXED(conn->session.no_touch, true);
        conn->session.needs_forwarding = true;
        pthread_mutex_lock(&loop->conns_lock);
        conn->session.lib_name = mem_strdup(MEM_CONN, "console");
        pthread_mutex_unlock(&loop->conns_lock);
        /* The audit log keeps the failures of unauthenticated connections in separate files. */
        if (end->is_login) conn->session.authenticated = false;
        if (!end->by_certificate && end->user != NULL)
            auth_resume(conn, user_hold(end->user), end->fingerprint);
        if (end->by_certificate &&
            !loop->server->logins->as(conn, user_name(end->user), "certificate"))
            conn_close(conn, "the user of the console's client certificate cannot log in");
        else if (*end->audited != '\0') channel_audit(conn, end);
    }
    user_drop(end->user);
    mem_free(MEM_OTHER, end);
}

/* channel_post_end() takes ownership of fd. */
static bool channel_post_end(struct loop *loop, int fd, const struct channel_settings *settings)
{
    struct channel_end *end = mem_alloc(MEM_OTHER, sizeof *end);

    if (end != NULL) {
        *end = (struct channel_end){fd,
                                    *settings->peer,
                                    user_hold(settings->user),
                                    settings->fingerprint,
                                    settings->by_certificate,
                                    settings->is_login,
                                    ""};
        snprintf(end->audited, sizeof end->audited, "%s", settings->audited);
        if (loop_post(loop, channel_serve_end, end) == 0) return true;
        user_drop(settings->user);
    }
    mem_free(MEM_OTHER, end);
    close(fd);
    return false;
}

/* ---- opening and closing --------------------------------------------------------------------- */

static void channel_on_closed(uv_handle_t *handle) { mem_free(MEM_OTHER, handle); }

static void channel_drop_commands(struct channel *channel)
{
    text_free(&channel->commands);
    channel->sent_bytes = 0;
}

static void channel_destroy(struct channel *channel)
{
    *channel->slot = NULL;
    channel_drop_commands(channel);
    text_free(&channel->replies);
    uv_close((uv_handle_t *)&channel->poll, channel_on_closed);
    close(channel->fd);
}

static struct channel **channel_find_slot(struct channels *channels,
                                          const struct channel_settings *settings)
{
    struct channel **slot = NULL;
    uint32_t n_untrusted = 0, n_same = 0;

    for (size_t i = 0; i < CHANNELS_MAX; i++) {
        const struct channel *other = channels->all[i];

        if (other == NULL) slot = &channels->all[i];
        if (other == NULL || other->is_trusted || settings->is_trusted) continue;
        n_untrusted++;
        n_same += origin_same_address(&other->peer, settings->peer);
    }
    return n_untrusted < CHANNELS_UNTRUSTED_MAX && n_same < CHANNELS_UNTRUSTED_PER_ADDRESS_MAX
               ? slot
               : NULL;
}

struct channel *channel_open(struct channels *channels, const struct channel_settings *settings)
{
    struct channel **slot = channel_find_slot(channels, settings);
    struct server *server = settings->server;
    int pair[2];

    if (slot == NULL || socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair))
        return NULL;
    struct loop *loop = server->loops[channels->next_loop++ % server->n_loops];
    struct channel *channel =
        channel_post_end(loop, pair[1], settings) ? mem_zalloc(MEM_OTHER, sizeof *channel) : NULL;

    if (channel == NULL || uv_poll_init(&server->uv, &channel->poll, pair[0]) != 0) {
        mem_free(MEM_OTHER, channel);
        close(pair[0]);
        return NULL;
    }
    channel->fd = pair[0];
    channel->slot = slot;
    channel->peer = *settings->peer;
    channel->is_trusted = settings->is_trusted;
    channel->ready = settings->ready;
    channel->arg = settings->arg;
    return *slot = channel;
}

void channels_close(struct channels *channels)
{
    for (size_t i = 0; i < CHANNELS_MAX; i++)
        if (channels->all[i] != NULL) channel_destroy(channels->all[i]);
}

/* ---- commands and replies -------------------------------------------------------------------- */

/* channel_receive() reads once, and returns the new state. */
static enum channel_state channel_receive(struct channel *channel)
{
    struct text *replies = &channel->replies;
    char buffer[READ_BYTES];
    ssize_t n = recv(channel->fd, buffer, sizeof buffer, 0);

    if (n < 0 && (errno == EAGAIN || errno == EINTR)) return CHANNEL_WAITING;
    if (n <= 0) return CHANNEL_BROKEN;
    if (replies->used + (size_t)n > CHANNEL_REPLIES_BYTES) return CHANNEL_TOO_LARGE;
    bool was_refusable = mem_set_refusable(true);

    text_add_bytes(replies, buffer, (size_t)n);
    mem_set_refusable(was_refusable);
    if (replies->failed) return CHANNEL_BROKEN;
    struct loom_slice rest =
        slice_of(replies->at + channel->scanned_bytes, replies->used - channel->scanned_bytes);

    channel->n_missing = reply_skip(&rest, channel->n_missing);
    channel->scanned_bytes = replies->used - rest.len;
    if (channel->n_missing == 0) return CHANNEL_READY;
    return reply_read(&rest).type == TOKEN_MALFORMED ? CHANNEL_BROKEN : CHANNEL_WAITING;
}

static void channel_on_ready(uv_poll_t *poll, int status, int events);

/* channel_send() sends as much as the socket accepts. It ignores errors, because reading reports
 * the end of the connection. */
static void channel_send(struct channel *channel)
{
    size_t left = channel->commands.used - channel->sent_bytes;
    ssize_t n = send(channel->fd, channel->commands.at + channel->sent_bytes, left, MSG_NOSIGNAL);

    if (n >= 0) channel->sent_bytes += (size_t)n;
    if (n >= 0 ? (size_t)n == left : errno != EAGAIN && errno != EINTR)
        channel_drop_commands(channel);
    uv_poll_start(&channel->poll, UV_READABLE | (channel->commands.used > 0 ? UV_WRITABLE : 0),
                  channel_on_ready);
}

static void channel_on_ready(uv_poll_t *poll, int status, int events)
{
    struct channel *channel = (struct channel *)poll;

    if (status == 0 && (events & UV_WRITABLE) && channel->commands.used > 0) channel_send(channel);
    channel->state = channel_receive(channel);
    /* libuv has stopped polling after an error. */
    if (status != 0 && channel->state == CHANNEL_WAITING) channel->state = CHANNEL_BROKEN;
    if (channel->state == CHANNEL_WAITING) return;
    uv_poll_stop(poll);
    if (channel->ready != NULL) channel->ready(channel->arg);
    else channel_destroy(channel);
}

void channel_run(struct channel *channel, struct text *commands, uint32_t n)
{
    channel_drop_commands(channel);
    channel->commands = *commands;
    *commands = (struct text){0};
    channel->replies.used = channel->scanned_bytes = 0;
    channel->n_missing = n;
    channel->state = CHANNEL_WAITING;
    channel_send(channel);
}

enum channel_state channel_state(const struct channel *channel) { return channel->state; }

struct loom_slice channel_replies(const struct channel *channel)
{
    return text_bytes(&channel->replies);
}

void channel_release(struct channel *channel)
{
    if (channel == NULL) return;
    if (channel->state != CHANNEL_WAITING) {
        channel_destroy(channel);
        return;
    }
    channel->ready = NULL;
    channel_drop_commands(channel);
    shutdown(channel->fd, SHUT_WR);
    uv_poll_start(&channel->poll, UV_READABLE, channel_on_ready);
}
