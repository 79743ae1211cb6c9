/* This file charges clients for their memory, and makes them wait or go (see conn_memory.h). */
#include "core/server/conn_memory.h"

#include <inttypes.h>
#include <sys/param.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/call.h"
#include "core/command/transaction.h"
#include "core/server/conn_blocked.h"
#include "core/server/conn_output.h"
#include "core/server/conn_protocol.h"
#include "core/server/conn_suspend.h"

#define SCARCE_STEP_BYTES (4u << 10) /* This replaces CONN_REPLY_STEP_BYTES. */
#define BUDGET_MIN_BYTES (2 << 20)
#define QUIET_MS 500     /* A client that has neither read nor written for this long is stalled. */
#define LOGGED_COPIES 3  /* A write is copied this often on its way to the WAL or to a peer. */
#define COMING_FACTOR 32 /* A client is trusted to send this multiple of what it has sent. */
#define COMING_MS 1000   /* A slow client cannot keep others out for longer than this. */
#define RETRY_MS 50      /* A command whose need is unknown runs again after at least this time. */
#define GUESSES_MAX 6    /* The waits without a visible cause, which add up to about 2 seconds. */

/* ---- charging -------------------------------------------------------------------------------- */

static uint64_t charged_total(const struct server *server)
{
    return LOAD_RELAXED(server->client_memory_kib) << 10;
}

/* budget_of() counts the memory of writes, scripts and stored replies as free, because it soon
 * returns. With is_strict, the result is at most what the clients could hold right now. */
static uint64_t budget_of(const struct server *server, bool is_strict)
{
    uint64_t most = LOAD_RELAXED(server->limits.client_memory_max);
    int64_t available = mem_available_bytes(), charged = (int64_t)charged_total(server);
    int64_t budget = (charged + available) / 4 * 3;

    if (budget < charged) {
        uint64_t work = mem_account_used(MEM_ACCOUNT_WRITES) + mem_used(MEM_SCRIPT) +
                        MAX(mem_used(MEM_BUFFER), (uint64_t)charged) + mem_limit_get().wanted_bytes;

        budget = ((int64_t)work + available) / 4 * 3;
        if (is_strict) budget = MIN(budget, charged + available);
    }
    if (budget < BUDGET_MIN_BYTES) budget = BUDGET_MIN_BYTES;
    return most != 0 && most < (uint64_t)budget ? most : (uint64_t)budget;
}

uint64_t conn_memory_budget(const struct server *server) { return budget_of(server, true); }

uint64_t conn_memory_bytes(const struct conn *conn)
{
    return ((uint64_t)LOAD_RELAXED(conn->memory_kib) + LOAD_RELAXED(conn->module_kib)) << 10;
}

/* is_exempt() returns true for CLIENT NO-EVICT, unless the process is short of memory. */
static bool is_exempt(const struct conn *conn)
{
    return LOAD_RELAXED(conn->session.no_evict) && mem_is_available(0);
}

static const struct conn_wait *wait_of(const struct conn *conn)
{
    static const struct conn_wait none;

    return conn->requests != NULL ? &conn->requests->memory : &none;
}

/* set_amount() sets one of a client's amounts, and corrects the sum over all clients. */
static void set_amount(uint32_t *own_kib, uint64_t *sum_kib, uint64_t bytes)
{
    uint64_t kib = MIN(bytes >> 10, UINT32_MAX);

    if (kib == *own_kib) return;
    __atomic_fetch_add(sum_kib, kib - *own_kib, __ATOMIC_RELAXED);
    STORE_RELAXED(*own_kib, (uint32_t)kib);
}

/* reserve_rest() keeps other large requests and replies out of the memory that this one needs. */
static void reserve_rest(struct conn *conn, uint64_t bytes)
{
    set_amount(&conn->coming_kib, &conn->loop->server->client_coming_kib,
               conn->loop->now_ms < conn->admitted_ms + COMING_MS ? bytes : 0);
}

/* set_charge() sets the charge for everything except the modules' memory. The replies are in
 * transit, and so are the requests unless they wait. It returns true if the charge has grown. */
static bool set_charge(struct conn *conn, uint64_t kept, uint64_t requests, uint64_t replies)
{
    struct server *server = conn->loop->server;
    uint32_t before = conn->memory_kib;
    bool waits = wait_of(conn)->holds_commands || wait_of(conn)->holds_input;

    if (is_exempt(conn)) kept = requests = replies = 0;
    if (requests >> 10 < MAX(conn->requests_kib, 1)) conn->admitted_ms = 0; /* It has ended. */
    if (conn->coming_kib != 0) reserve_rest(conn, (uint64_t)conn->coming_kib << 10);
    set_amount(&conn->memory_kib, &server->client_memory_kib, kept + requests + replies);
    set_amount(&conn->transit_kib, &server->client_transit_kib, (waits ? 0 : requests) + replies);
    set_amount(&conn->requests_kib, &server->client_requests_kib, requests);
    if (conn->memory_kib < before / 2 && LOAD_RELAXED(server->memory_queue.first) != NULL)
        requests_wake(server);
    return conn->memory_kib > before;
}

/* charge_conn() adds `building` bytes of loop->reply. A command that runs soon is in transit. */
static bool charge_conn(struct conn *conn, uint64_t building)
{
    const struct transaction *t = conn->session.transaction;
    const struct conn_requests *r = conn->requests;
    /* conn->pending_bytes would still include a command that has just become a request. */
    uint64_t kept = blocked_bytes(conn), requests = conn_input_bytes(conn), replies = building;
    bool runs_soon = conn->loop->now_ms < wait_of(conn)->retry_ms || conn->session.fetching.waits;

    if (r != NULL) {
        *(runs_soon ? &replies : &kept) += r->held_bytes;
        requests += r->bytes - r->held_bytes;
        replies += r->reply_bytes;
    }
    if (conn->protocol != NULL) requests += conn->protocol->note_bytes;
    if (t != NULL) {
        requests += t->blob_bytes;
        kept += t->scratch.held_bytes + t->watched.name_bytes +
                t->watched.capacity * sizeof *t->watched.slots;
    }
    /* Backpressure limits replies, but it cannot limit the messages for a subscriber. */
    *(conn->session.is_subscriber ? &kept : &replies) += output_memory(conn);
    return set_charge(conn, kept, requests, replies);
}

void conn_memory_release(struct conn *conn) { set_charge(conn, 0, 0, 0); }

void conn_memory_add(struct conn *conn, size_t old_bytes, size_t new_bytes)
{
    uint64_t kib = (uint64_t)(new_bytes >> 10) - (old_bytes >> 10);

    if (kib == 0) return;
    __atomic_fetch_add(&conn->module_kib, (uint32_t)kib, __ATOMIC_RELAXED);
    __atomic_fetch_add(&conn->loop->server->client_memory_kib, kib, __ATOMIC_RELAXED);
}

/* ---- evicting -------------------------------------------------------------------------------- */

void conn_memory_evict(struct conn *conn)
{
    struct server *server = conn->loop->server;
    uint64_t budget = conn_memory_budget(server);
    uint64_t bytes = MAX(conn_memory_bytes(conn), (uint64_t)LOAD_RELAXED(conn->evicted_kib) << 10);

    if (conn->closing == CONN_CLOSED) return;
    METRIC_ADD(conn->loop->stats.evicted_clients, 1);
    LOG_WARN("server",
             "client memory limit exceeded: disconnecting client %" PRIu64 ", which held %" PRIu64
             " bytes. All clients hold %" PRIu64 " bytes, and may hold %" PRIu64
             ", or less while others wait. Make it read its replies and send smaller requests, "
             "or %s",
             conn->session.id, bytes, charged_total(server), budget,
             budget == LOAD_RELAXED(server->limits.client_memory_max)
                 ? "raise server.client_memory_max"
                 : "enlarge the container or server.process_memory_max");
    /* After an ordinary close, the kernel would keep the unsent bytes for minutes. */
    if (conn->output != NULL)
        setsockopt(conn->fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    conn_close(conn, "evicted because of its memory");
}

/* The first three members select the victims, and the others are the results of a search. */
struct victims {
    uint64_t goal_bytes;
    uint64_t least_bytes; /* A victim holds more. If this is 0, transfers may exceed the goal. */
    bool only_stalled;    /* If true, a victim's own loop has seen no progress for QUIET_MS. */
    uint64_t total_bytes; /* The sum over the clients that are not already being evicted. */
    uint64_t highest_rank, largest_transit_bytes;
    bool has_victim;
};

static uint64_t evictable_bytes(const struct conn *conn)
{
    return LOAD_RELAXED(conn->evicted_kib) != 0 || is_exempt(conn) ? 0 : conn_memory_bytes(conn);
}

/* Of two clients with about the same size, the one that would keep its memory goes first. */
static uint64_t rank_of(const struct conn *conn)
{
    uint64_t bytes = evictable_bytes(conn);

    return bytes - MIN(bytes, (uint64_t)LOAD_RELAXED(conn->transit_kib) << 8);
}

static void find_largest(void *arg, struct conn *conn)
{
    struct victims *v = arg;

    v->total_bytes += evictable_bytes(conn);
    v->has_victim |= LOAD_RELAXED(conn->evicted_kib) != 0;
    if (rank_of(conn) <= v->highest_rank) return;
    v->highest_rank = rank_of(conn);
    v->largest_transit_bytes = (uint64_t)LOAD_RELAXED(conn->transit_kib) << 10;
}

/* Thousands of clients may have about the same size, so one pass takes all that are needed. */
static void mark_if_largest(void *arg, struct conn *conn)
{
    struct victims *v = arg;
    uint64_t bytes = evictable_bytes(conn);
    uint64_t seen_ms = MAX(LOAD_RELAXED(conn->active_ms), LOAD_RELAXED(conn->read_ms));
    bool is_stalled = LOAD_RELAXED(conn->swept_ms) >= seen_ms + QUIET_MS;

    if (v->total_bytes <= v->goal_bytes || rank_of(conn) <= v->highest_rank / 8 * 7 ||
        bytes <= v->least_bytes || (v->only_stalled && !is_stalled))
        return;
    v->total_bytes -= MIN(bytes, v->total_bytes);
    STORE_RELAXED(conn->evicted_kib, (uint32_t)MIN(bytes >> 10, UINT32_MAX));
}

/* A transfer may have ended since its client was chosen. A subscriber has lost messages by then. */
static void evict_if_marked(struct conn *conn)
{
    if (LOAD_RELAXED(conn->evicted_kib) == 0) return;
    if (conn_memory_bytes(conn) != 0 || conn->session.is_subscriber) conn_memory_evict(conn);
    else STORE_RELAXED(conn->evicted_kib, 0);
}

static void evict_marked(struct loop *loop, void *arg)
{
    (void)arg;
    for (struct conn *conn = LIST_FIRST(&loop->conns), *next; conn != NULL; conn = next) {
        next = LIST_NEXT(conn, link);
        evict_if_marked(conn);
    }
}

/* limit_with_transit() returns the limit for all clients. Memory in transit returns by itself, so
 * it may exceed the budget by a quarter, and one transfer may take all that the allocator has.
 * Under server.client_memory_max, it may take only what the largest value needs. */
static uint64_t limit_with_transit(const struct server *server, uint64_t budget, uint64_t largest)
{
    uint64_t value_bytes = store_max_memory(server->store);

    if (mem_is_full() || (budget == LOAD_RELAXED(server->limits.client_memory_max) &&
                          value_bytes != 0 && largest / 9 * 8 > value_bytes))
        return budget;
    return MAX(budget + MIN(LOAD_RELAXED(server->client_transit_kib) << 10, budget / 4),
               largest + budget / 8 + CONN_REPLY_STEP_BYTES);
}

/* evict_largest() returns true if a client is being evicted. If a post fails, a sweep closes it. */
static bool evict_largest(struct server *server, const struct victims wanted)
{
    for (;;) {
        struct victims v = wanted;

        conn_each(server, find_largest, &v);
        const uint64_t total = v.total_bytes;

        if (v.least_bytes == 0)
            v.goal_bytes = limit_with_transit(server, v.goal_bytes, v.largest_transit_bytes);
        if (total > v.goal_bytes) conn_each(server, mark_if_largest, &v);
        if (v.total_bytes < total) continue;
        if (v.has_victim) loop_post_all(server, evict_marked, NULL);
        return v.has_victim;
    }
}

/* A search visits every client, so it is repeated only after further growth, or at a tick. */
bool conn_memory_enforce(struct server *server)
{
    uint64_t total = charged_total(server);
    uint64_t budget = budget_of(server, LOAD_RELAXED(server->shortage_ms) > QUIET_MS);
    uint64_t searched = LOAD_RELAXED(server->memory_searched_bytes);
    bool is_due = total > budget && total > searched + budget / 16;

    if (is_due || total < searched) STORE_RELAXED(server->memory_searched_bytes, total);
    return is_due && evict_largest(server, (struct victims){.goal_bytes = budget});
}

void conn_memory_limit_growth(struct loop *loop)
{
    if (conn_memory_enforce(loop->server) || !mem_is_available(0)) loop->defers_reads = true;
}

void conn_memory_tick(struct server *server, uint64_t now_ms)
{
    struct memory_queue *queue = &server->memory_queue;
    uint64_t half = conn_memory_budget(server) / 2;

    if (mem_available_bytes() >= 0) server->memory_available_ms = now_ms;
    STORE_RELAXED(server->shortage_ms, now_ms - MIN(now_ms, server->memory_available_ms));
    STORE_RELAXED(server->memory_searched_bytes, 0);
    conn_memory_enforce(server);
    pthread_mutex_lock(&queue->lock);
    const struct conn_wait oldest = queue->first != NULL ? *queue->first : (struct conn_wait){0};

    pthread_mutex_unlock(&queue->lock);
    if (oldest.since_ms != 0 && now_ms >= oldest.since_ms + CONN_STALL_MS)
        evict_largest(server,
                      (struct victims){.goal_bytes = MAX(half - MIN(half, oldest.bytes), half / 4),
                                       .least_bytes = CONN_ORDINARY_BYTES,
                                       .only_stalled = true});
}

void conn_memory_update(struct conn *conn)
{
    struct server *server = conn->loop->server;

    if (conn->closing == CONN_CLOSED) return;
    bool has_grown = charge_conn(conn, 0);
    uint64_t total = charged_total(server), budget = conn_memory_budget(server);

    conn->loop->reply_step_bytes = total <= budget / 4   ? CONN_REPLY_STEP_BYTES
                                   : total <= budget / 3 ? CONN_ORDINARY_BYTES
                                                         : SCARCE_STEP_BYTES;
    if (has_grown) conn_memory_limit_growth(conn->loop);
    evict_if_marked(conn);
}

void conn_memory_sweep(struct conn *conn, uint64_t quiet_ms)
{
    uint64_t budget = conn_memory_budget(conn->loop->server);
    uint64_t unread_ms = conn->loop->now_ms - MIN(conn->read_ms, conn->loop->now_ms);

    if (conn->memory_kib != 0 || conn->output != NULL || conn->session.no_evict ||
        LOAD_RELAXED(conn->evicted_kib) != 0)
        conn_memory_update(conn);
    if (conn->output == NULL && (requests_are_pending(conn) || wait_of(conn)->since_ms != 0))
        STORE_RELAXED(conn->read_ms, conn->loop->now_ms); /* It is the node that makes it wait. */
    STORE_RELAXED(conn->swept_ms, conn->loop->now_ms);
    if (conn->closing == CONN_CLOSED || conn->session.no_evict) return;
    bool is_in_the_way = requests_sweep_throttled(conn, unread_ms) &&
                         charged_total(conn->loop->server) > budget / 4 * 3;
    bool is_oversized = conn_memory_bytes(conn) > budget && !requests_are_pending(conn);

    if ((is_in_the_way || is_oversized) && unread_ms > CONN_STALL_MS && quiet_ms > CONN_STALL_MS)
        conn_memory_evict(conn);
}

/* ---- waiting --------------------------------------------------------------------------------- */

static uint64_t wait_age_ms(const struct conn *conn)
{
    uint64_t since_ms = wait_of(conn)->since_ms;
    return since_ms != 0 && conn->loop->now_ms > since_ms ? conn->loop->now_ms - since_ms : 0;
}

static bool has_begun_request(const struct conn *conn)
{
    uint64_t held = conn->requests != NULL ? conn->requests->held_bytes : 0;

    return conn->admitted_ms != 0 || conn_input_bytes(conn) + held > 2 * CONN_ORDINARY_BYTES;
}

static uint64_t others_coming_kib(const struct conn *conn)
{
    return LOAD_RELAXED(conn->loop->server->client_coming_kib) - conn->coming_kib;
}

/* A client does not wait for subscriptions, for open transactions, or for others that wait. */
static bool others_return_memory(const struct conn *conn, uint64_t budget)
{
    return LOAD_RELAXED(conn->loop->server->client_transit_kib) + others_coming_kib(conn) >
           conn->transit_kib + (budget >> 13);
}

/* may_take() returns true if the client need not wait for `bytes` beyond its charge. A request or
 * reply that is small beside the free budget overtakes the queue. So does a request that has begun,
 * because only its end frees its memory. Both may use an eighth that the queue does not get. */
static bool may_take(const struct conn *conn, uint64_t bytes)
{
    const struct server *server = conn->loop->server;
    const struct conn_wait *first = LOAD_RELAXED(server->memory_queue.first);
    uint64_t total = charged_total(server) + (others_coming_kib(conn) << 10) + bytes;
    uint64_t budget = conn_memory_budget(server), own = conn_memory_bytes(conn) + bytes;
    bool has_begun = has_begun_request(conn);

    if (own <= CONN_ORDINARY_BYTES || total + 7 * own <= budget / 8 * 7 || is_exempt(conn) ||
        wait_age_ms(conn) >= CONN_WAIT_MAX_MS)
        return true;
    if (!has_begun && first != NULL && first != wait_of(conn)) return false;
    return total <= budget / 8 * (has_begun ? 7 : 6) || !others_return_memory(conn, budget);
}

/* begin_wait() keeps the position of a client that is in the queue, or that has had its turn. */
static bool begin_wait(struct conn *conn, uint64_t bytes)
{
    struct memory_queue *queue = &conn->loop->server->memory_queue;
    struct conn_requests *t = requests_of(conn);

    if (t == NULL || wait_age_ms(conn) >= CONN_WAIT_MAX_MS) return false;
    pthread_mutex_lock(&queue->lock);
    t->memory.bytes = bytes;
    if (t->memory.since_ms == 0) {
        t->memory.since_ms = conn->loop->now_ms;
        if (conn->admitted_ms != 0) TAILQ_INSERT_HEAD(&queue->all, &t->memory, link);
        else TAILQ_INSERT_TAIL(&queue->all, &t->memory, link);
        STORE_RELAXED(queue->first, TAILQ_FIRST(&queue->all));
    }
    pthread_mutex_unlock(&queue->lock);
    /* It is the node that makes the client wait, so the client is neither idle nor stalled. */
    if (conn->output == NULL) STORE_RELAXED(conn->active_ms, conn->loop->now_ms);
    suspend_begin(t, SUSPEND_CONDITION);
    return true;
}

void conn_memory_end_wait(struct conn *conn)
{
    struct memory_queue *queue = &conn->loop->server->memory_queue;
    struct conn_wait *wait = &conn->requests->memory;

    if (wait->since_ms == 0 || wait->holds_commands || wait->holds_input) return;
    pthread_mutex_lock(&queue->lock);
    TAILQ_REMOVE(&queue->all, wait, link);
    STORE_RELAXED(queue->first, TAILQ_FIRST(&queue->all));
    pthread_mutex_unlock(&queue->lock);
    *wait = (struct conn_wait){0};
    requests_wake(conn->loop->server);
}

static bool is_short_for_now(void) { return mem_is_short() && !mem_is_full(); }

/* waiting_helps() is for a client whose allocation was refused. Uncommitted writes may be the
 * cause, so a larger client is evicted for it only after some time. */
static bool waiting_helps(const struct conn *conn)
{
    struct server *server = conn->loop->server;
    uint64_t budget = conn_memory_budget(server), total = charged_total(server);
    uint64_t least = MAX(conn_memory_bytes(conn), budget / 8);

    if (is_short_for_now() || others_return_memory(conn, budget)) return true;
    return total > conn_memory_bytes(conn) + least &&
           (wait_age_ms(conn) < CONN_STALL_MS ||
            evict_largest(server,
                          (struct victims){.goal_bytes = total - least, .least_bytes = least}));
}

bool conn_memory_wait(struct conn *conn, const struct command *def, size_t bytes, bool may_guess)
{
    uint32_t pause_ms = bytes == 0 ? RETRY_MS * (1 + 2 * wait_of(conn)->n_guesses) : 0;
    /* The need is known only up to the point of failure, so each attempt asks for more. */
    uint64_t known = MAX(MAX(bytes, wait_of(conn)->bytes), CONN_ORDINARY_BYTES);
    uint64_t wanted = is_short_for_now() ? bytes : known * (bytes == 0 ? 4 : 2);

    if (LOAD_RELAXED(conn->evicted_kib) != 0) return false;
    bool is_guess = bytes == 0 && !waiting_helps(conn);

    if (is_guess && (!may_guess || wait_of(conn)->n_guesses == GUESSES_MAX)) return false;
    conn_memory_enforce(conn->loop->server);
    if (!begin_wait(conn, MIN(wanted, conn_memory_budget(conn->loop->server)))) return false;
    conn->requests->memory.is_pop = (def->flags & COMMAND_BLOCKS) && (def->flags & COMMAND_WRITE);
    conn->requests->memory.n_guesses += is_guess;
    conn->requests->memory.retry_ms = conn->loop->now_ms + pause_ms;
    return conn->requests->memory.holds_commands = true;
}

bool conn_memory_holds_commands(struct conn *conn)
{
    struct conn_wait *wait = &conn->requests->memory;

    /* One attempt for each wake-up lets the loop serve its other clients. */
    if (!wait->holds_commands || is_suspended(conn->requests, SUSPEND_CONDITION))
        return wait->holds_commands;
    charge_conn(conn, 0);
    bool must_wait =
        conn->loop->now_ms < wait->retry_ms || is_short_for_now() || !may_take(conn, wait->bytes);

    return wait->holds_commands = must_wait && begin_wait(conn, wait->bytes);
}

bool conn_memory_holds_blocking_command(const struct conn *conn)
{
    return wait_of(conn)->holds_commands && wait_of(conn)->is_pop && !requests_are_pending(conn);
}

/* input_need() returns the memory for the missing `bytes` of a request, or 0 if it is ordinary. */
static uint64_t input_need(const struct conn *conn, uint64_t held, uint64_t bytes)
{
    const struct server *server = conn->loop->server;
    /* The requests that are already on their way to other nodes will be copied too. */
    uint64_t earlier = server->routes_reads && !has_begun_request(conn)
                           ? LOAD_RELAXED(server->client_requests_kib) << 10
                           : 0;
    uint64_t copies = conn->loop->queue != NULL ? LOGGED_COPIES * (held + bytes + earlier) : 0;

    if (bytes == 0 || held + bytes <= CONN_ORDINARY_BYTES) return 0;
    /* The memory beyond the budget serves the copies first. */
    return bytes + copies - MIN(copies, conn_memory_budget(server) / 8);
}

/* The rest of an admitted request is reserved. Requests would otherwise grow side by side, until
 * they leave no memory in which one of them could run. A protocol may not tell the size. */
bool conn_memory_holds_input(struct conn *conn)
{
    const struct server *server = conn->loop->server;
    uint64_t held = conn_input_bytes(conn);
    uint64_t missing = conn->pending == NULL ? held : resp_missing_bytes(conn->pending);
    uint64_t bytes = input_need(conn, held, missing);
    uint64_t budget = bytes != 0 ? conn_memory_budget(server) : 0;
    bool was_held = wait_of(conn)->holds_input;
    uint64_t waited_ms = conn->input_waited_ms + (was_held ? wait_age_ms(conn) : 0);

    if (bytes != 0 && wait_of(conn)->since_ms != 0 && !was_held) return true; /* A command waits. */
    bool is_reserved = conn->coming_kib != 0 && missing >> 10 <= conn->coming_kib &&
                       charged_total(server) + missing <= budget;
    /* Input that has been read cannot wait, so the request stops before the allocator refuses. */
    bool is_tight = !mem_is_available(MEM_LARGE_BYTES) && others_return_memory(conn, budget);
    bool holds = bytes != 0 && waited_ms < CONN_WAIT_MAX_MS &&
                 (is_tight || !(is_reserved || may_take(conn, bytes)) ||
                  (!resp_reserve(conn->pending) && waiting_helps(conn))) &&
                 begin_wait(conn, bytes);

    if (!holds) conn->input_waited_ms = (uint32_t)MIN(waited_ms, CONN_WAIT_MAX_MS);
    if (holds != was_held) conn->requests->memory.holds_input = holds;
    if (bytes != 0) charge_conn(conn, 0);
    if (holds || bytes == 0) conn->admitted_ms = 0;
    else if (conn->admitted_ms == 0) conn->admitted_ms = conn->loop->now_ms;
    reserve_rest(conn, MIN(missing, COMING_FACTOR * held));
    if (was_held) conn_memory_end_wait(conn);
    return holds;
}

bool conn_memory_admit(struct conn *conn, size_t bytes)
{
    charge_conn(conn, 0);
    if (!may_take(conn, bytes)) return false;
    charge_conn(conn, bytes);
    return true;
}

/* ---- growing replies ------------------------------------------------------------------------- */

bool conn_memory_is_scarce(const struct server *server)
{
    return charged_total(server) > conn_memory_budget(server) / 4;
}

bool conn_memory_is_backlogged(const struct conn *conn, size_t building)
{
    return conn->output_bytes + building >= conn->loop->reply_step_bytes &&
           !conn->session.no_evict && conn->blocked == NULL &&
           conn_memory_is_scarce(conn->loop->server);
}

/* must_wait() returns true if the running command must give up its reply. The earlier replies of a
 * pipeline share the buffer, so it first gets CONN_ORDINARY_BYTES while later commands are held. */
static bool must_wait(struct conn *conn, size_t waiting, size_t buffered)
{
    const struct call *call = conn->loop->executor.running;

    if (call == NULL || !call_may_run_again(call) || may_take(conn, waiting - buffered))
        return false;
    bool is_large = waiting - reply_waiting(&conn->loop->reply) > CONN_ORDINARY_BYTES ||
                    conn->blocked != NULL ||
                    (conn->requests != NULL && is_suspended(conn->requests, SUSPEND_OUTPUT));

    if (!is_large) requests_throttle(conn);
    return is_large;
}

size_t conn_memory_extend(struct reply *reply, size_t waiting, size_t buffered)
{
    struct loop *loop = (struct loop *)(void *)((char *)reply - offsetof(struct loop, reply));
    const struct server *server = loop->server;
    struct conn *conn = loop->reply_target;
    uint64_t most = LOAD_RELAXED(server->limits.output_buffer_max),
             budget = conn_memory_budget(server);

    if (waiting > most) return 0;
    if (conn == NULL || conn->closing == CONN_CLOSED) return most;
    /* The blobs of the reply still belong to the store, so only the buffer needs new memory. */
    charge_conn(conn, buffered);
    if (must_wait(conn, waiting, buffered)) {
        loop->refused_reply_bytes = waiting;
        return 0;
    }
    if (LOAD_RELAXED(conn->evicted_kib) != 0) return 0;
    /* Blobs count for backpressure, because they are charged as soon as they wait for a socket. */
    if (conn_memory_is_backlogged(conn, waiting) ||
        (waiting > budget / 4 && !conn->session.no_evict && conn->blocked == NULL))
        requests_throttle(conn);
    return MIN(most, waiting + MAX(loop->reply_step_bytes, CONN_ORDINARY_BYTES));
}
