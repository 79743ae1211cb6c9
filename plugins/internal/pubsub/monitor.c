/* This file implements MONITOR. A monitor is a subscriber that receives one line for each command
 * of this node's clients, when the command arrives. The leader that runs a forwarded script sends
 * back the lines for the script's commands. A monitor's outbox has the same size limit as that of
 * any other subscriber. */
#include <inttypes.h>
#include <stdio.h>

#include "core/server/cmd_defs.h"
#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/pubsub/backlog.h"
#include "plugins/internal/pubsub/outbox.h"
#include "plugins/internal/pubsub/pubsub.h"

/* Limit on the total size of the arguments shown for one command. The remaining bytes are only
 * counted. */
#define SHOWN_BYTES 16384u

/* is_secret() returns true if argument i must be redacted. Commands with COMMAND_NO_SLOWLOG, such
 * as AUTH, show only their name. HELLO hides only the two arguments after AUTH. */
static bool is_secret(const struct call *call, uint32_t i)
{
    if (i == 0 || !(call->command->flags & COMMAND_NO_SLOWLOG)) return false;
    if (strcmp(call->command->name, "hello") != 0) return true;
    return slice_is(call->argv[i - 1], "auth") || (i > 1 && slice_is(call->argv[i - 2], "auth"));
}

static void line_quote(struct reply *line, struct loom_slice word)
{
    static const char plain[] = "\\\"\n\r\t\a\b", escaped[] = "\\\"nrtab";
    char *at = reply_reserve(line, 4 * word.len + 4);

    if (at == NULL) return;
    at = stpcpy(at, " \"");
    for (size_t i = 0; i < word.len; i++) {
        const char *special = memchr(plain, word.data[i], sizeof plain - 1);

        if (special != NULL) at += sprintf(at, "\\%c", escaped[special - plain]);
        else if (word.data[i] >= ' ' && word.data[i] <= '~') *at++ = word.data[i];
        else at += sprintf(at, "\\x%02x", (unsigned char)word.data[i]);
    }
    *at++ = '"';
    reply_commit(line, at);
}

static void line_write(struct reply *line, const struct call *call, const char *origin)
{
    uint64_t now_us = clock_unix_us(), remaining = SHOWN_BYTES, hidden_bytes = 0;
    char text[128] = "";

    reply_raw(line, text,
              (size_t)snprintf(text, sizeof text, "+%" PRIu64 ".%06" PRIu64 " [%u %s]",
                               now_us / 1000000, now_us % 1000000, call->session->db, origin));
    for (uint32_t i = 0; i < call->argc; i++) {
        struct loom_slice word = is_secret(call, i) ? slice_of("(redacted)", 10) : call->argv[i];
        size_t bytes = word.len < remaining ? word.len : remaining;

        if (remaining > 0) line_quote(line, slice_of(word.data, bytes));
        hidden_bytes += word.len - bytes;
        remaining -= bytes < remaining ? bytes + 1 : remaining;
    }
    if (hidden_bytes > 0)
        reply_raw(
            line, text,
            (size_t)snprintf(text, sizeof text, " \"... (%" PRIu64 " more bytes)\"", hidden_bytes));
    reply_raw(line, "\r\n", 2);
}

/* line.data is NULL if the line could not be built. The function releases the broker's lock. */
static void monitors_deliver(struct broker *b, struct loom_slice line)
{
    struct subscriber *s = NULL;

    LIST_FOREACH (s, &b->monitors, of_monitors) {
        struct reply *out = outbox_open(b, s);

        if (line.data != NULL) reply_raw(out, line.data, line.len);
        else reply_simple(out, "(cannot show a command: out of memory)");
        outbox_charge(b, s, 1);
    }
    pthread_mutex_unlock(&b->lock);
}

static void monitors_show(const struct call *call, const char *origin)
{
    struct reply line = {0};

    line_write(&line, call, origin);
    pthread_mutex_lock(&broker_of(server_of(call))->lock);
    monitors_deliver(broker_of(server_of(call)),
                     slice_of(line.failed ? NULL : line.at, line.bytes));
    reply_free(&line);
}

/* monitors_send() sends a script's command to the node that has forwarded the script. */
static void monitors_send(const struct call *call)
{
    const struct server *server = server_of(call);
    struct reply line = {0};

    line_write(&line, call, "lua");
    if (line.failed == REPLY_NO_FAILURE)
        server->broadcast->to_one(server->cluster, store_writer.node, BROADCAST_MONITOR,
                                  (struct loom_slice[]){slice_of(line.at, line.bytes)}, 1);
    reply_free(&line);
}

int monitor_receive(void *broker, struct loom_slice line)
{
    if (line.len < 3 || *line.data != '+' ||
        memchr(line.data, '\n', line.len) != line.data + line.len - 1 ||
        line.data[line.len - 2] != '\r')
        return LOOM_E_INVALID;
    struct broker *b = broker;

    if (backlog_try_lock(b)) {
        backlog_charge(b->n_monitors * (BACKLOG_SUBSCRIBER_NS + line.len / 4));
        monitors_deliver(b, line);
    } else {
        __atomic_fetch_add(&b->n_dropped, 1, __ATOMIC_RELAXED);
    }
    return 0;
}

static bool is_watched(const struct call *call)
{
    return filter_is_enabled(call, &monitor_filter) && !(call->command->flags & COMMAND_ADMIN);
}

static bool monitor_arrived(struct call *call, bool is_retry)
{
    char peer[64];

    if (is_retry || !is_watched(call)) return true;
    conn_peer(conn_of(call->session), peer, sizeof peer);
    monitors_show(call, peer);
    return true;
}

static void monitor_nested(const struct call *call)
{
    if (!call->is_from_script || call->suppress_events || (call->command->flags & COMMAND_ADMIN))
        return;
    if (is_watched(call)) monitors_show(call, "lua");
    if (store_writer.is_monitored && store_writer.node != 0) monitors_send(call);
}

static void monitor_count(struct broker *b, struct conn *conn, bool on)
{
    STORE_RELAXED(conn->session.monitors, on);
    METRIC_ADD(b->n_monitors, on ? 1 : UINT64_MAX);
    server_enable_filter(conn->loop->server, &monitor_filter, b->n_monitors > 0);
}

void monitor_end(struct broker *b, struct subscriber *s)
{
    if (!s->conn->session.monitors) return;
    LIST_REMOVE(s, of_monitors);
    monitor_count(b, s->conn, false);
}

/* As in Redis, a repeated MONITOR gets no reply. */
static void run_monitor(struct call *call)
{
    struct broker *b = broker_of(server_of(call));
    struct subscriber *s = subscriber_get(call);

    if (s == NULL || call->session->monitors) return;
    pthread_mutex_lock(&b->lock);
    LIST_INSERT_HEAD(&b->monitors, s, of_monitors);
    monitor_count(b, s->conn, true);
    pthread_mutex_unlock(&b->lock);
    reply_ok(call->reply);
}

const struct command command_defs_monitor[] = {
    CMD_DEF("monitor", run_monitor, 1, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_MULTI, "server",
            "1.0.0", "",
            "Streams the commands that this node's clients send, with passwords redacted."),
    CMD_END,
};

const struct command_filter monitor_filter = {
    .follows_scripts = true, .before = monitor_arrived, .nested = monitor_nested};
