/* This file formats the fields of CLIENT LIST (see conn_describe.h). */
#include "plugins/internal/common/conn_describe.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/server/conn_memory.h"
#include "core/server/login.h"

/* queued_count() returns the number of queued commands, or -1 outside MULTI. */
static int32_t queued_count(const struct session *s)
{
    return LOAD_RELAXED(s->transaction) != NULL ? LOAD_RELAXED(s->n_queued) : -1;
}

const char *conn_flags(const struct conn *conn, char ret[CONN_FLAGS_BYTES])
{
    const struct session *s = &conn->session;
    char *at = ret;

    if (LOAD_RELAXED(s->monitors)) *at++ = 'O';
    if (session_is_subscribed(s)) *at++ = 'P';
    if (queued_count(s) >= 0) *at++ = 'x';
    if (conn->blocked != NULL) *at++ = 'b';
    if (LOAD_RELAXED(s->tracks)) *at++ = 't';
    if (LOAD_RELAXED(s->no_evict)) *at++ = 'e';
    if (LOAD_RELAXED(s->no_touch)) *at++ = 'T';
    if (at == ret) *at++ = 'N';
    *at = '\0';
    return ret;
}

static const char *text_of(const char *text) { return text ? text : ""; }

/* total_memory() returns the field tot-mem. The charge lacks small buffers, and is 0 with CLIENT
 * NO-EVICT. */
static size_t total_memory(const struct conn *conn)
{
    size_t buffers = LOAD_RELAXED(conn->pending_bytes) + LOAD_RELAXED(conn->output_bytes);
    size_t charged = conn_memory_bytes(conn);

    return sizeof *conn + (charged > buffers ? charged : buffers);
}

size_t conn_describe(struct conn *conn, char *at, size_t capacity)
{
    const struct session *s = &conn->session;
    char peer[64], local[64], flags[CONN_FLAGS_BYTES];
    uint64_t now_ms = LOAD_RELAXED(conn->loop->now_ms);
    uint64_t created_ms = conn->created_ms, active_ms = LOAD_RELAXED(conn->active_ms);
    const struct command *command = LOAD_RELAXED(s->last_command);
    /* A command that is blocked has not been executed yet. */
    uint64_t n_commands = LOAD_RELAXED(s->n_commands) - (conn->blocked != NULL);

    conn_peer(conn, peer, sizeof peer);
    conn_local(conn, local, sizeof local);
    int n = snprintf(at, capacity,
                     "id=%" PRIu64 " addr=%s laddr=%s fd=%d name=%s age=%" PRIu64 " idle=%" PRIu64
                     " flags=%s db=%u sub=%u psub=%u ssub=%u multi=%d watch=%d qbuf=%zu qbuf-free=0"
                     " argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=%zu tot-mem=%zu events=r"
                     " cmd=%s user=%s redir=%" PRId64
                     " resp=%u lib-name=%s lib-ver=%s tot-net-in=%" PRIu64 " tot-net-out=%" PRIu64
                     " tot-cmds=%" PRIu64 " capa=%s io-thread=%u",
                     s->id, peer, local, conn->fd, text_of(s->name),
                     now_ms > created_ms ? (now_ms - created_ms) / 1000 : 0,
                     now_ms > active_ms ? (now_ms - active_ms) / 1000 : 0, conn_flags(conn, flags),
                     LOAD_RELAXED(s->db), LOAD_RELAXED(s->n_subscriptions[SESSION_CHANNELS]),
                     LOAD_RELAXED(s->n_subscriptions[SESSION_PATTERNS]),
                     LOAD_RELAXED(s->n_subscriptions[SESSION_SHARD_CHANNELS]), queued_count(s),
                     LOAD_RELAXED(s->transaction) ? LOAD_RELAXED(s->n_watched) : 0,
                     LOAD_RELAXED(conn->pending_bytes), LOAD_RELAXED(conn->output_bytes),
                     total_memory(conn), command ? command->name : "NULL", login_name(conn),
                     LOAD_RELAXED(s->tracks) ? (int64_t)LOAD_RELAXED(s->redirect) : -1,
                     LOAD_RELAXED(s->proto), text_of(s->lib_name), text_of(s->lib_version),
                     LOAD_RELAXED(conn->received_bytes), LOAD_RELAXED(conn->replied_bytes),
                     n_commands, LOAD_RELAXED(s->accepts_redirect) ? "r" : "", conn->loop->index);

    return n < 0 ? 0 : (size_t)n < capacity ? (size_t)n : capacity - 1;
}
