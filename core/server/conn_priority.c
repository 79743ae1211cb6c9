/* This file makes a connection's commands yield to blocked clients (see conn_priority.h). */
#include "core/server/conn_priority.h"

#include "core/base/mem.h"
#include "core/command/blocked_priority.h"
#include "core/server/conn_suspend.h"
#include "core/store/waiter.h"

struct announcement {
    struct announcement *next;
    /* The request of the write, or NULL while it is being proposed. */
    const struct pending_reply *request;
    struct partition *partition;
    struct watch *watch;
};

struct priority_client {
    struct conn *conn;
    struct waiter waiter;
    uv_timer_t timer;
    bool yields; /* True while the waiter is registered with a key. */
    struct announcement *first, **last;
    /* The first announcement that has no request yet, or NULL if all have one. */
    struct announcement **fresh;
};

static struct priority_client *priority_client_of(struct conn *conn)
{
    struct priority_client *c = conn->priority;

    if (c != NULL || (c = mem_zalloc(MEM_CONN, sizeof *c)) == NULL) return c;
    c->conn = conn;
    c->last = &c->first;
    uv_timer_init(&conn->loop->uv, &c->timer);
    c->timer.data = c;
    return conn->priority = c;
}

/* ---- yielding -------------------------------------------------------------------------------- */

static void on_priority_progress(struct waiter *waiter)
{
    struct priority_client *c = waiter->owner;

    suspend_wake(c->conn->requests, SUSPEND_PRIORITY);
}

static void on_priority_timeout(uv_timer_t *timer)
{
    struct priority_client *c = timer->data;

    on_priority_progress(&c->waiter);
}

static void stop_yielding(struct priority_client *c)
{
    struct partition *p = c->waiter.partition;

    if (!c->yields) return;
    partition_lock(p, c->conn->loop->now_ms);
    waiter_priority_leave(&c->waiter);
    partition_unlock(p);
    uv_timer_stop(&c->timer);
    suspend_end(c->conn->requests, SUSPEND_PRIORITY);
    c->yields = false;
}

bool priority_client_yield(struct conn *conn, struct partition *p, struct watch *watch)
{
    struct loop *loop = conn->loop;
    struct priority_client *c = priority_client_of(conn);

    if (c == NULL) return false;
    /* A reply caused the command to be retried before the connection was woken. */
    if (c->yields) return true;
    c->waiter = (struct waiter){.wake = on_priority_progress, .owner = c};
    uint64_t ms = waiter_priority_yield(&c->waiter, p, watch,
                                        LOAD_RELAXED(loop->server->limits.blocked_priority_max_ms));

    if (ms == 0) return false;
    uv_timer_start(&c->timer, on_priority_timeout, ms, 0);
    suspend_begin(conn->requests, SUSPEND_PRIORITY);
    c->yields = true;
    return true;
}

void priority_client_resume(struct conn *conn)
{
    if (!is_suspended(conn->requests, SUSPEND_PRIORITY)) stop_yielding(conn->priority);
}

/* ---- announcing ------------------------------------------------------------------------------ */

static void announce_key(void *conn, const struct store_key *key)
{
    struct watch *watch = waiter_priority_announce(key);
    struct priority_client *c = watch != NULL ? priority_client_of(conn) : NULL;
    struct announcement *a = c != NULL ? mem_alloc(MEM_CONN, sizeof *a) : NULL;

    if (a == NULL) {
        if (watch != NULL) waiter_priority_arrived(key->partition, watch);
        return;
    }
    *a = (struct announcement){.partition = key->partition, .watch = watch};
    if (c->fresh == NULL) c->fresh = c->last;
    *c->last = a;
    c->last = &a->next;
}

static void withdraw(struct priority_client *c, struct announcement **at)
{
    struct announcement *a = *at;

    partition_lock(a->partition, c->conn->loop->now_ms);
    waiter_priority_arrived(a->partition, a->watch);
    partition_unlock(a->partition);
    *at = a->next;
    if (*at == NULL) c->last = at;
    mem_free(MEM_CONN, a);
}

void priority_client_announce(struct conn *conn, const struct call *call,
                              const struct store_key *key)
{
    priority_each_supplied_key(call, key, announce_key, conn);
}

void priority_client_proposed(struct conn *conn, const struct pending_reply *request)
{
    struct priority_client *c = conn->priority;

    if (c == NULL || c->fresh == NULL) return;
    while (request == NULL && *c->fresh != NULL) withdraw(c, c->fresh);
    for (struct announcement *a = *c->fresh; a != NULL; a = a->next) a->request = request;
    c->fresh = NULL;
}

void priority_client_answered(struct conn *conn, const struct pending_reply *request)
{
    struct priority_client *c = conn->priority;

    while (c->first != NULL && c->first->request == request) withdraw(c, &c->first);
}

/* ---- closing --------------------------------------------------------------------------------- */

static void on_priority_client_closed(uv_handle_t *timer) { mem_free(MEM_CONN, timer->data); }

void priority_client_end(struct conn *conn)
{
    struct priority_client *c = conn->priority;

    if (c == NULL) return;
    stop_yielding(c);
    while (c->first != NULL) withdraw(c, &c->first);
    conn->priority = NULL;
    uv_close((uv_handle_t *)&c->timer, on_priority_client_closed);
}
