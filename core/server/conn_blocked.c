/* This file parks, wakes and unblocks the clients of blocking commands (see conn_blocked.h). */
#include "core/server/conn_blocked.h"

#include "core/base/mem.h"
#include "core/command/blocking.h"
#include "core/command/stats.h"
#include "core/server/conn_priority.h"
#include "core/server/conn_suspend.h"
#include "core/store/waiter.h"
#include <malloc.h>

/* The interval at which a blocked client checks that this node still applies the writes to its
 * keys. */
#define MEMBERSHIP_MS 1000

enum blocked_state { BLOCKED_PARKED, BLOCKED_RUNNING };
enum blocked_ending { ENDING_NONE, ENDING_TIMEOUT, ENDING_ERROR };

struct blocked {
    struct conn *conn;
    struct blocking_marker *marker; /* The would-block marker from the first attempt. */
    const struct command *command;
    uv_timer_t timer;
    uint64_t until_ms; /* The deadline on the uv_now() clock, or 0 for no timeout. */
    /* The id in the other members' wait queues, or 0 if they do not track this client. */
    uint64_t wait_id;
    uint8_t state; /* An enum blocked_state. */
    bool silent;
    bool polling; /* True if the timer triggers the next rerun. */
    /* True if the command is rerun because its -WRONGTYPE error may have been out of date. */
    bool retrying_wrong_type;
    uint8_t ending; /* An enum blocked_ending. It is atomic. */
    uint32_t n_waiters;
    struct waiter waiters[];
};

size_t blocked_bytes(const struct conn *conn)
{
    struct blocked *b = conn->blocked;

    return b != NULL ? malloc_usable_size(b) + malloc_usable_size(b->marker) : 0;
}

/* ---- wake-ups -------------------------------------------------------------------------------- */

static void blocked_wake(struct blocked *b, enum blocked_ending ending)
{
    if (ending != ENDING_NONE) STORE_RELAXED(b->ending, (uint8_t)ending);
    suspend_wake(b->conn->requests, SUSPEND_KEYS);
}

static void on_key_changed(struct waiter *waiter) { blocked_wake(waiter->owner, ENDING_NONE); }

bool blocked_unblock(struct server *server, uint64_t client_id, bool with_error)
{
    struct conn *conn = conn_lock(server, client_id);
    bool found = conn != NULL && conn->blocked != NULL;

    if (found) blocked_wake(conn->blocked, with_error ? ENDING_ERROR : ENDING_TIMEOUT);
    if (conn != NULL) pthread_mutex_unlock(&conn->loop->conns_lock);
    return found;
}

/* ---- timeouts and polling -------------------------------------------------------------------- */

static void on_blocked_timer(uv_timer_t *timer);

static bool applies_key_writes(const struct blocked *b)
{
    const struct loop *loop = b->conn->loop;

    for (uint32_t i = 0; loop->queue != NULL && i < b->n_waiters; i++)
        if (!loop->server->request_ops->applies(loop->queue, b->waiters[i].partition)) return false;
    return true;
}

static void start_timer(struct blocked *b)
{
    struct loop *loop = b->conn->loop;
    uint64_t now_ms = uv_now(&loop->uv),
             ms = loop->server->routes_reads ? MEMBERSHIP_MS : UINT64_MAX;

    b->polling |= !applies_key_writes(b);
    if (b->polling) ms = BLOCKED_POLL_MS;
    if (b->until_ms != 0 && (b->until_ms <= now_ms || b->until_ms - now_ms < ms))
        ms = b->until_ms > now_ms ? b->until_ms - now_ms : 0;
    if (ms != UINT64_MAX) uv_timer_start(&b->timer, on_blocked_timer, ms, 0);
}

static void on_blocked_timer(uv_timer_t *timer)
{
    struct blocked *b = timer->data;
    bool over = b->until_ms != 0 && b->until_ms <= uv_now(timer->loop);

    if (over || b->polling) blocked_wake(b, over ? ENDING_TIMEOUT : ENDING_NONE);
    b->polling = false;
    if (!over) start_timer(b);
}

/* ---- wait queues of the keys ----------------------------------------------------------------- */

static void each_waiter_locked(struct blocked *b, void (*each)(struct waiter *waiter))
{
    for (uint32_t i = 0; i < b->n_waiters; i++) {
        partition_lock(b->waiters[i].partition, b->conn->loop->now_ms);
        each(&b->waiters[i]);
        partition_unlock(b->waiters[i].partition);
    }
}

/* rearm_waiters() ends the client's priority on its keys after a rerun found no data. It leaves the
 * priority in place if the client has been woken again in the meantime. */
static void rearm_waiters(struct blocked *b)
{
    for (uint32_t i = 0; i < b->n_waiters; i++) {
        partition_lock(b->waiters[i].partition, b->conn->loop->now_ms);
        if (!suspend_is_woken(b->conn->requests, SUSPEND_KEYS)) waiter_clear_signal(&b->waiters[i]);
        partition_unlock(b->waiters[i].partition);
    }
}

uint64_t blocked_wait_id(struct conn *conn)
{
    static uint32_t n_wait_ids;
    const struct server *server = conn->loop->server;

    if (conn->blocked != NULL)
        return conn->blocked->wait_id != 0 ? conn->blocked->wait_id | BLOCKING_RETRY : 0;
    if (server->cluster == NULL) return 0;
    uint64_t node = hash_key(server->run_id, sizeof server->run_id, 0, 0) >> 33 | 1;

    return node << 32 | __atomic_add_fetch(&n_wait_ids, 2, __ATOMIC_RELAXED);
}

void blocked_unwait(struct loop *loop, uint64_t wait_id, uint8_t db, uint32_t argc,
                    const struct loom_slice *argv)
{
    struct key_positions positions;
    char digits[24];

    if (LOAD_RELAXED(loop->server->stopping) ||
        !command_key_positions(command_resolve(argc, argv), argc, argv, &positions))
        return;
    struct loom_slice *words = mem_alloc(MEM_CONN, (2 + positions.n) * sizeof *words);

    if (words == NULL) return;
    words[0] = slice_of(BLOCKING_UNWAIT, sizeof BLOCKING_UNWAIT - 1);
    words[1] = slice_of(digits, bytes_from_i64(digits, (int64_t)wait_id));
    for (uint32_t i = 0; i < positions.n; i++) words[2 + i] = argv[key_positions_at(&positions, i)];
    requests_send(loop, db, 2 + positions.n, words);
    mem_free(MEM_CONN, words);
}

static int join_wait_queues(struct blocked *b, const struct key_positions *positions)
{
    struct loop *loop = b->conn->loop;
    struct store *store = loop->server->store;
    const struct loom_wait *wait = &b->marker->wait;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < positions->n; i++) {
        const struct loom_slice name = b->marker->argv[key_positions_at(positions, i)];
        struct waiter *waiter = &b->waiters[b->n_waiters];
        struct store_key key;

        *waiter = (struct waiter){.type = b->command->type,
                                  .queue_id = wait->queue_id,
                                  .wait_id = b->wait_id,
                                  .on_removal = wait->wake_on_delete,
                                  .wake = on_key_changed,
                                  .owner = b};
        /* The lock comes first, so that no SWAPDB can make the key out of date. */
        partition_lock(store_partition_of_slot(store, store_slot(store, name, b->conn->session.db)),
                       loop->now_ms);
        store_key_make(store, name, b->conn->session.db, &key);
        rc = waiter_add(waiter, &key);
        b->n_waiters += waiter->watch != NULL; /* A repeated key needs no second waiter. */
        partition_unlock(key.partition);
    }
    return rc;
}

/* ---- blocking and unblocking ----------------------------------------------------------------- */

static void set_blocked(struct conn *conn, struct blocked *b)
{
    struct loop *loop = conn->loop;

    pthread_mutex_lock(&loop->conns_lock);
    conn->blocked = b;
    pthread_mutex_unlock(&loop->conns_lock);
    METRIC_ADD(loop->stats.n_blocked, b != NULL ? 1 : UINT64_MAX);
}

static int blocked_begin(struct conn *conn, struct blocking_marker *marker, uint64_t wait_id)
{
    const struct command *command = command_resolve(marker->wait.argc, marker->argv);
    struct loop *loop = conn->loop;
    struct blocked *b = NULL;
    struct key_positions positions;

    if (command != NULL &&
        command_key_positions(command, marker->wait.argc, marker->argv, &positions)) {
        if (marker->wait.n_keys != 0 && marker->wait.n_keys < positions.n)
            positions.n = marker->wait.n_keys;
        b = mem_zalloc(MEM_CONN, sizeof *b + positions.n * sizeof *b->waiters);
    }
    if (b == NULL) {
        mem_free(MEM_CONN, marker);
        return LOOM_E_NOMEM;
    }
    b->conn = conn;
    b->marker = marker;
    b->command = command;
    b->wait_id = marker->wait.queue_id != 0 ? wait_id : 0;
    uv_update_time(&loop->uv);
    /* Add 1 ms, because the loop's clock is truncated to milliseconds and the timeout must never be
     * too short. */
    if (marker->wait.timeout_ms != 0) b->until_ms = uv_now(&loop->uv) + marker->wait.timeout_ms + 1;
    uv_timer_init(&loop->uv, &b->timer);
    b->timer.data = b;
    suspend_begin(conn->requests, SUSPEND_KEYS);
    set_blocked(conn, b);
    return join_wait_queues(b, &positions);
}

static void on_blocked_closed(uv_handle_t *timer)
{
    struct blocked *b = timer->data;

    mem_free(MEM_CONN, b->marker);
    mem_free(MEM_CONN, b);
}

void blocked_end(struct conn *conn)
{
    struct blocked *b = conn->blocked;
    struct loop *loop = conn->loop;

    if (b == NULL) return;
    /* Time spent blocked does not count toward the idle timeout. */
    STORE_RELAXED(conn->active_ms, loop->now_ms);
    if (b->wait_id != 0)
        blocked_unwait(loop, b->wait_id, conn->session.db, b->marker->wait.argc, b->marker->argv);
    each_waiter_locked(b, waiter_remove);
    set_blocked(conn, NULL); /* After this, no other thread can find or wake b. */
    suspend_end(conn->requests, SUSPEND_KEYS);
    uv_close((uv_handle_t *)&b->timer, on_blocked_closed);
}

/* ---- waiting --------------------------------------------------------------------------------- */

bool blocked_park(struct conn *conn, const struct reply *reply, size_t offset, bool silent,
                  uint64_t wait_id)
{
    int rc = 0;

    if (conn->blocked != NULL) {
        rearm_waiters(conn->blocked);
    } else {
        struct blocking_marker *marker = blocking_parse(reply, offset);

        rc = marker != NULL ? blocked_begin(conn, marker, wait_id) : LOOM_E_NOMEM;
    }
    if (rc != 0) {
        blocked_end(conn);
        return false;
    }
    conn->blocked->state = BLOCKED_PARKED;
    conn->blocked->silent = silent;
    conn->blocked->retrying_wrong_type = false;
    conn->session.waiting = SESSION_HELD;
    start_timer(conn->blocked);
    return true;
}

static bool any_key_is_due(const struct blocked *b)
{
    bool due = false;

    for (uint32_t i = 0; !due && i < b->n_waiters; i++) {
        partition_lock(b->waiters[i].partition, b->conn->loop->now_ms);
        due = waiter_is_due(&b->waiters[i]);
        partition_unlock(b->waiters[i].partition);
    }
    return due;
}

/* wrong_type_is_transient() returns true if a -WRONGTYPE error must not end the wait. That is the
 * case if the value that woke the client was replaced with another type before the command ran. A
 * node without the data cannot distinguish this from a destination key of the wrong type, so it
 * returns false. */
static bool wrong_type_is_transient(struct blocked *b)
{
    if (!applies_key_writes(b)) return false;
    if (!any_key_is_due(b)) {
        b->retrying_wrong_type = false;
        return true;
    }
    /* A value of the right type may have arrived after the command ran, so retry. Retry only once,
     * because a busy source key would wake the client forever. */
    b->retrying_wrong_type =
        !b->retrying_wrong_type && suspend_is_woken(b->conn->requests, SUSPEND_KEYS);
    return b->retrying_wrong_type;
}

bool blocked_keeps_waiting(struct conn *conn, struct loom_slice reply)
{
    struct blocked *b = conn->blocked;

    if (b == NULL) return false; /* Parking the client again failed for lack of memory. */
    if (slice_begins(reply, "-CLUSTERDOWN") || slice_begins(reply, "-TRYAGAIN") ||
        slice_begins(reply, "-BUSY ")) {
        b->polling = true;
    } else if (!slice_begins(reply, "-WRONGTYPE") || !wrong_type_is_transient(b)) {
        /* Applying the successful command has removed the client from all members' wait queues. */
        if (!slice_begins(reply, "-")) b->wait_id = 0;
        return false;
    }
    rearm_waiters(b);
    b->state = BLOCKED_PARKED;
    conn->session.waiting = SESSION_HELD;
    start_timer(b);
    return true;
}

bool blocked_is_parked(const struct conn *conn)
{
    return conn->blocked != NULL && conn->blocked->state == BLOCKED_PARKED;
}

static void reply_ending(const struct blocked *b, struct loop *loop)
{
    static const char error[] = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
    bool failed = LOAD_RELAXED(b->ending) == ENDING_ERROR;

    stats_count_calls(&loop->executor, b->command, 0, 1);
    if (failed) stats_count_error(&loop->executor, b->command, slice_of(error, sizeof error - 1));
    if (b->silent) return;
    if (failed) reply_error(&loop->reply, error);
    else reply_raw(&loop->reply, b->marker->timeout_reply.data, b->marker->timeout_reply.len);
}

/* yields_on_other_key() returns true if the client must wait for an earlier client. A client that
 * waits on several keys and is woken by one could otherwise take the data that another key holds
 * for that earlier client. */
static bool yields_on_other_key(struct blocked *b)
{
    bool yields = false;

    for (uint32_t i = 0; b->n_waiters > 1 && !yields && i < b->n_waiters; i++) {
        const struct waiter *w = &b->waiters[i];

        partition_lock(w->partition, b->conn->loop->now_ms);
        yields = waiter_is_behind(w) && priority_client_yield(b->conn, w->partition, w->watch);
        partition_unlock(w->partition);
    }
    return yields;
}

bool blocked_step(struct conn *conn)
{
    struct blocked *b = conn->blocked;
    struct session *session = &conn->session;
    struct loop *loop = conn->loop;

    if (b->state == BLOCKED_PARKED && LOAD_RELAXED(b->ending) != ENDING_NONE) {
        reply_ending(b, loop);
    } else if (b->state == BLOCKED_PARKED) {
        const struct execute_item item = {b->marker->wait.argc, b->marker->argv, NULL};
        struct reply *reply = &loop->reply;
        size_t before = reply->bytes;

        if (is_suspended(conn->requests, SUSPEND_KEYS) || yields_on_other_key(b)) return false;
        suspend_begin(conn->requests, SUSPEND_KEYS); /* A change from now on is a new wake-up. */
        each_waiter_locked(b, waiter_listen);
        b->state = BLOCKED_RUNNING;
        session->waiting = SESSION_CLEAR;
        session->reply_skip_next = b->silent && !session->reply_off;
        session->is_unblocking = true;
        execute_batch(&loop->executor, session, reply, &item, 1, loop->now_ms);
        session->is_unblocking = false;
        /* The client is parked again, or its command is pending in the WAL. A command that lacks
         * memory is held like any other, and blocks again if it then finds no data. */
        if (session->waiting != SESSION_CLEAR && !conn->requests->memory.holds_commands)
            return false;
        if (reply->bytes > before &&
            blocked_keeps_waiting(conn, slice_of(reply->at + before, reply->bytes - before))) {
            reply_rewind(reply, before);
            return false;
        }
    }
    blocked_end(conn);
    return true;
}
