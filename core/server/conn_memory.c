/* This file charges clients for their memory, and evicts clients to keep the total within the
 * budget (see conn_memory.h). */
#include "core/server/conn_memory.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/transaction.h"
#include "core/server/conn_blocked.h"
#include "core/server/conn_output.h"
#include "core/server/conn_protocol.h"
#include "core/server/conn_requests.h"

/* A client is throttled at this many unsent bytes, or at fewer if memory is very scarce. */
#define BACKLOG_BYTES (64u << 10)
#define BACKLOG_MIN_BYTES (4u << 10)
#define BUDGET_MIN_BYTES (2 << 20)
#define EVICTIONS_MAX 64 /* The most evictions in one step. The next tick continues. */

/* ---- charging -------------------------------------------------------------------------------- */

static uint64_t charged_total(const struct server *server)
{
    return LOAD_RELAXED(server->client_memory_kib) << 10;
}

uint64_t conn_memory_budget(const struct server *server)
{
    uint64_t most = LOAD_RELAXED(server->limits.client_memory_max);
    int64_t available = mem_available_bytes(), charged = (int64_t)charged_total(server);
    int64_t budget = (charged + available) / 4 * 3;

    if (budget < charged) {
        /* Writes and scripts soon return their memory, so it counts towards the free quarter. */
        uint64_t borrowed = mem_account_used(MEM_ACCOUNT_WRITES) + mem_used(MEM_SCRIPT);

        budget += (int64_t)borrowed / 4 * 3;
        if (budget > charged + available) budget = charged + available;
    }
    if (budget < BUDGET_MIN_BYTES) budget = BUDGET_MIN_BYTES;
    return most != 0 && most < (uint64_t)budget ? most : (uint64_t)budget;
}

uint64_t conn_memory_bytes(const struct conn *conn)
{
    return ((uint64_t)LOAD_RELAXED(conn->memory_kib) + LOAD_RELAXED(conn->module_kib)) << 10;
}

/* is_exempt() returns true for CLIENT NO-EVICT, unless the process is short of memory. */
static bool is_exempt(const struct conn *conn)
{
    return LOAD_RELAXED(conn->session.no_evict) && mem_is_available(0);
}

/* set_charge() sets the charge for everything except the modules' memory. It returns true if the
 * charge has grown. */
static bool set_charge(struct conn *conn, uint64_t bytes)
{
    struct server *server = conn->loop->server;
    uint32_t before = conn->memory_kib;
    uint64_t kib = is_exempt(conn) ? 0 : bytes >> 10;

    if (kib > UINT32_MAX) kib = UINT32_MAX;
    if (kib == before) return false;
    STORE_RELAXED(conn->memory_kib, (uint32_t)kib);
    __atomic_fetch_add(&server->client_memory_kib, kib - before, __ATOMIC_RELAXED);
    return kib > before;
}

/* charge_conn() measures the connection, whose reply in loop->reply occupies `building` bytes. */
static bool charge_conn(struct conn *conn, uint64_t building)
{
    const struct transaction *t = conn->session.transaction;
    uint64_t held = requests_held_bytes(conn), kept = held + blocked_bytes(conn);
    /* conn->pending_bytes would still include a command that has just become a request. */
    uint64_t moving = conn_input_bytes(conn) + requests_bytes(conn) - held + building;

    if (conn->protocol != NULL) moving += conn->protocol->note_bytes;
    if (t != NULL) {
        moving += t->blob_bytes;
        kept += t->scratch.held_bytes + t->watched.name_bytes +
                t->watched.capacity * sizeof *t->watched.slots;
    }
    /* Backpressure limits replies, but it cannot limit the messages for a subscriber. */
    if (conn->session.is_subscriber) kept += output_memory(conn);
    else moving += output_memory(conn);
    STORE_RELAXED(conn->is_transferring, kept <= moving / 8);
    return set_charge(conn, moving + kept);
}

void conn_memory_release(struct conn *conn) { set_charge(conn, 0); }

bool conn_memory_add(struct conn *conn, size_t old_bytes, size_t new_bytes)
{
    struct server *server = conn->loop->server;
    uint64_t kib = (uint64_t)(new_bytes >> 10) - (old_bytes >> 10),
             budget = conn_memory_budget(server);

    if (kib == 0) return true;
    __atomic_fetch_add(&conn->module_kib, (uint32_t)kib, __ATOMIC_RELAXED);
    __atomic_fetch_add(&server->client_memory_kib, kib, __ATOMIC_RELAXED);
    return LOAD_RELAXED(conn->session.no_evict) || charged_total(server) <= budget + budget / 4;
}

/* ---- evicting -------------------------------------------------------------------------------- */

void conn_memory_evict(struct conn *conn)
{
    struct server *server = conn->loop->server;
    uint64_t budget = conn_memory_budget(server);

    if (conn->closing == CONN_CLOSED) return;
    METRIC_ADD(conn->loop->stats.evicted_clients, 1);
    LOG_WARN("server",
             "client memory limit exceeded: disconnecting client %" PRIu64 ", which holds %" PRIu64
             " bytes. All clients hold %" PRIu64 " bytes, and may hold %" PRIu64
             ". Make the client read its replies and send smaller requests, or raise %s",
             conn->session.id, conn_memory_bytes(conn), charged_total(server), budget,
             budget == LOAD_RELAXED(server->limits.client_memory_max)
                 ? "server.client_memory_max"
                 : "server.process_memory_max");
    /* After an ordinary close, the kernel would keep the unsent bytes for minutes. */
    if (conn->output != NULL)
        setsockopt(conn->fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    conn_close(conn, "evicted because of its memory");
}

/* limit_during_transfer() returns the limit for all clients while one of them transfers this many
 * bytes. */
static uint64_t limit_during_transfer(const struct server *server, uint64_t limit,
                                      uint64_t transfer_bytes)
{
    uint64_t others = conn_memory_budget(server) / 8 + CONN_REPLY_STEP_BYTES;

    if (transfer_bytes > LOAD_RELAXED(server->limits.transfer_max) || mem_is_full()) return limit;
    return transfer_bytes + others > limit ? transfer_bytes + others : limit;
}

struct largest_client {
    uint64_t total_bytes; /* The sum over the clients that are not already being evicted. */
    uint64_t id, bytes;
    bool is_transferring;
};

static void find_largest(void *arg, struct conn *conn)
{
    struct largest_client *largest = arg;
    uint64_t bytes = conn_memory_bytes(conn);

    if (LOAD_RELAXED(conn->is_evicted) || is_exempt(conn)) return;
    largest->total_bytes += bytes;
    if (bytes <= largest->bytes) return;
    largest->id = conn->session.id;
    largest->bytes = bytes;
    largest->is_transferring = LOAD_RELAXED(conn->is_transferring);
}

static void evict_marked(struct loop *loop, void *arg)
{
    (void)arg;
    for (struct conn *conn = LIST_FIRST(&loop->conns), *next; conn != NULL; conn = next) {
        next = LIST_NEXT(conn, link);
        if (LOAD_RELAXED(conn->is_evicted)) conn_memory_evict(conn);
    }
}

/* mark_largest() chooses the largest client for eviction, and returns false if none must go. The
 * client's own loop closes it. If the post fails, the sweep of that loop does. */
static bool mark_largest(struct server *server, uint64_t budget)
{
    struct largest_client largest = {0};

    conn_each(server, find_largest, &largest);
    if (largest.is_transferring) budget = limit_during_transfer(server, budget, largest.bytes);
    if (largest.total_bytes <= budget) return false;
    struct conn *conn = conn_lock(server, largest.id);

    if (conn == NULL) return true;
    struct loop *loop = conn->loop;

    STORE_RELAXED(conn->is_evicted, true);
    pthread_mutex_unlock(&loop->conns_lock);
    loop_post(loop, evict_marked, NULL);
    return true;
}

void conn_memory_tick(struct server *server)
{
    uint64_t budget = conn_memory_budget(server);

    if (charged_total(server) <= budget) return;
    for (int i = 0; i < EVICTIONS_MAX && mark_largest(server, budget); i++) continue;
}

static size_t reply_step_for(const struct server *server, uint64_t budget)
{
    if (charged_total(server) <= budget / 4) return CONN_REPLY_STEP_BYTES;
    return charged_total(server) <= budget / 3 ? BACKLOG_BYTES : BACKLOG_MIN_BYTES;
}

void conn_memory_update(struct conn *conn)
{
    struct server *server = conn->loop->server;

    if (conn->closing == CONN_CLOSED) return;
    bool has_grown = charge_conn(conn, 0);
    uint64_t budget = conn_memory_budget(server);

    conn->loop->reply_step_bytes = reply_step_for(server, budget);
    if (has_grown && charged_total(server) > budget) {
        conn_memory_tick(server);
        if (charged_total(server) >
            limit_during_transfer(server, budget + budget / 8, conn_memory_bytes(conn)))
            conn->loop->defers_reads = true;
    }
    /* The requests of a closed client still use memory, but are no longer charged. */
    if (has_grown && !mem_is_available(0)) conn->loop->defers_reads = true;
    if (LOAD_RELAXED(conn->is_evicted)) conn_memory_evict(conn);
}

/* ---- backpressure ---------------------------------------------------------------------------- */

bool conn_memory_is_scarce(const struct server *server)
{
    return charged_total(server) > conn_memory_budget(server) / 4;
}

static bool must_read_first(const struct conn *conn, size_t building)
{
    return conn->output_bytes + building >= conn->loop->reply_step_bytes &&
           !conn->session.no_evict && conn->blocked == NULL &&
           conn_memory_is_scarce(conn->loop->server);
}

bool conn_memory_is_backlogged(const struct conn *conn)
{
    return must_read_first(conn, reply_waiting(&conn->loop->reply));
}

/* may_build() charges the client for a growing reply, and returns false if it must be evicted. The
 * blobs of the reply still belong to the store, so only the buffered bytes need new memory. */
static bool may_build(struct conn *conn, size_t waiting, size_t buffered)
{
    struct server *server = conn->loop->server;
    uint64_t budget = conn_memory_budget(server);

    if (conn->session.no_evict) return true;
    charge_conn(conn, buffered);
    if (waiting > budget && waiting > LOAD_RELAXED(server->limits.transfer_max)) return false;
    return buffered <= CONN_REPLY_STEP_BYTES ||
           charged_total(server) <= limit_during_transfer(server, budget + budget / 4, buffered);
}

size_t conn_memory_extend(struct reply *reply, size_t waiting, size_t buffered)
{
    struct loop *loop = (struct loop *)(void *)((char *)reply - offsetof(struct loop, reply));
    const struct server *server = loop->server;
    struct conn *conn = loop->reply_target;
    uint64_t most = LOAD_RELAXED(server->limits.output_buffer_max),
             budget = conn_memory_budget(server);
    uint64_t limit = waiting + CONN_REPLY_STEP_BYTES;

    if (waiting > most) return 0;
    if (conn == NULL || conn->closing == CONN_CLOSED) return most;
    if (!may_build(conn, waiting, buffered)) STORE_RELAXED(conn->is_evicted, true);
    if (LOAD_RELAXED(conn->is_evicted)) return 0;
    /* Blobs count for backpressure, because they are charged as soon as they wait for a socket. */
    if (must_read_first(conn, waiting) ||
        (waiting > budget / 4 && !conn->session.no_evict && conn->blocked == NULL))
        requests_throttle(conn);
    return limit < most ? limit : most;
}

void conn_memory_sweep(struct conn *conn, uint64_t quiet_ms)
{
    uint64_t budget = conn_memory_budget(conn->loop->server);
    uint64_t unread_ms = conn->output != NULL ? output_unread_ms(conn) : quiet_ms;

    if (conn->memory_kib != 0 || conn->output != NULL || conn->session.no_evict ||
        LOAD_RELAXED(conn->is_evicted))
        conn_memory_update(conn);
    if (conn->closing == CONN_CLOSED || conn->session.no_evict) return;
    bool is_in_the_way = requests_sweep_throttled(conn, unread_ms) &&
                         charged_total(conn->loop->server) > budget / 4 * 3;
    bool is_oversized = conn_memory_bytes(conn) > budget && !requests_are_pending(conn);

    if ((is_in_the_way || is_oversized) && unread_ms > CONN_STALL_MS && quiet_ms > CONN_STALL_MS)
        conn_memory_evict(conn);
}
