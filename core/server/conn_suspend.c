/* This file suspends and resumes connections, and lets modules hold commands. */
#include "core/server/conn_suspend.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/arguments.h"
#include "core/command/normalize.h"

struct held *held_new(const struct call *call)
{
    const struct call original = normalize_original(call);
    struct arguments_size size = arguments_size(&original);
    struct held *held = mem_alloc(MEM_CONN, sizeof *held + size.bytes);

    if (held == NULL) return NULL;
    held->next = NULL;
    held->argc = call->argc;
    held->received_ns = clock_monotonic_ns() - call->executor->waited_ns;
    held->bytes = sizeof *held + size.bytes + size.blob_bytes;
    held->blobs = arguments_copy(&original, held->argv);
    return held;
}

bool held_fits(const struct call *call)
{
    uint64_t bytes = arguments_size(call).bytes;

    return bytes <= MEM_LARGE_BYTES || mem_is_available(bytes);
}

struct held *held_new_error(const char *error)
{
    size_t n = strlen(error);
    struct held *held = mem_zalloc(MEM_CONN, sizeof *held + sizeof(struct loom_slice) + n);

    if (held == NULL) return NULL;
    held->bytes = sizeof *held + sizeof(struct loom_slice) + n;
    held->argv[0] = slice_of(memcpy(held->argv + 1, error, n), n);
    return held;
}

void held_free(struct held *held)
{
    arguments_drop(held->argc, held->blobs);
    mem_free(MEM_CONN, held);
}

struct conn_requests *requests_of(struct conn *conn)
{
    struct conn_requests *t = conn->requests;

    if (t != NULL) return t;
    t = mem_zalloc(MEM_CONN, sizeof *t);
    if (t == NULL) return NULL;
    t->conn = conn;
    t->last = &t->first;
    t->held_last = &t->held_first;
    conn->requests = t;
    return t;
}

void suspend_schedule(struct conn_requests *t)
{
    if (t->ready) return;
    t->ready = true;
    LIST_INSERT_HEAD(&t->conn->loop->ready, t, ready_link);
}

void suspend_begin(struct conn_requests *t, enum suspend_reason reason)
{
    struct loop *loop = t->conn->loop;

    if (reason == SUSPEND_CONDITION) requests_expect_wake(loop);
    if (reason < SUSPEND_LISTS && !is_suspended(t, reason))
        LIST_INSERT_HEAD(&loop->suspended[reason], t, links[reason]);
    t->reasons |= (uint8_t)(1u << reason);
}

void suspend_end(struct conn_requests *t, enum suspend_reason reason)
{
    struct loop *loop = t->conn->loop;

    if (reason < SUSPEND_LISTS && is_suspended(t, reason)) LIST_REMOVE(t, links[reason]);
    t->reasons &= (uint8_t)~(1u << reason);
    if (reason < SUSPEND_KEYS) return; /* Only the later reasons are ended by suspend_wake(). */
    pthread_mutex_lock(&loop->post_lock);
    if (t->woken == 1u << reason) TAILQ_REMOVE(&loop->woken, t, woken_link);
    t->woken &= (uint8_t)~(1u << reason);
    pthread_mutex_unlock(&loop->post_lock);
}

void suspend_wake(struct conn_requests *t, enum suspend_reason reason)
{
    struct loop *loop = t->conn->loop;

    pthread_mutex_lock(&loop->post_lock);
    bool is_new = t->woken == 0;

    /* The store wakes blocked clients oldest first, but yielding connections newest first. */
    if (is_new && reason == SUSPEND_PRIORITY) TAILQ_INSERT_HEAD(&loop->woken, t, woken_link);
    else if (is_new) TAILQ_INSERT_TAIL(&loop->woken, t, woken_link);
    t->woken |= (uint8_t)(1u << reason);
    pthread_mutex_unlock(&loop->post_lock);
    if (is_new) uv_async_send(&loop->wake);
}

bool suspend_is_woken(const struct conn_requests *t, enum suspend_reason reason)
{
    pthread_mutex_lock(&t->conn->loop->post_lock);
    bool is_woken = t->woken >> reason & 1;

    pthread_mutex_unlock(&t->conn->loop->post_lock);
    return is_woken || !is_suspended(t, reason);
}

/* Each connection goes to the front of loop->ready, so the last one here is processed first. */
void suspend_collect(struct loop *loop)
{
    struct conn_requests *t;

    while ((t = LIST_FIRST(&loop->suspended[SUSPEND_CONDITION])) != NULL) {
        suspend_end(t, SUSPEND_CONDITION);
        suspend_schedule(t);
    }
    pthread_mutex_lock(&loop->post_lock);
    TAILQ_FOREACH_REVERSE(t, &loop->woken, woken_list, woken_link)
    {
        t->reasons &= (uint8_t)~t->woken;
        t->woken = 0;
        suspend_schedule(t);
    }
    TAILQ_INIT(&loop->woken);
    pthread_mutex_unlock(&loop->post_lock);
}

void suspend_remove(struct conn_requests *t)
{
    suspend_release(t);
    for (enum suspend_reason r = 0; r <= SUSPEND_PRIORITY; r++) suspend_end(t, r);
    if (t->ready) LIST_REMOVE(t, ready_link);
}

void requests_wake(struct server *server)
{
    for (uint32_t i = 0; i < LOAD_RELAXED(server->n_loops); i++)
        if (__atomic_exchange_n(&server->loops[i]->has_suspended, false, __ATOMIC_SEQ_CST))
            uv_async_send(&server->loops[i]->wake);
}

bool requests_expect_wake(struct loop *loop)
{
    return __atomic_exchange_n(&loop->has_suspended, true, __ATOMIC_SEQ_CST);
}

/* ---- commands that wait ---------------------------------------------------------------------- */

void suspend_release(struct conn_requests *t)
{
    if (t->postponed) METRIC_ADD(t->conn->loop->stats.n_blocked, UINT64_MAX);
    t->postponed = t->conn->session.filtered = false;
    t->conn->session.begun = NULL;
}

size_t requests_bytes(const struct conn *conn)
{
    return conn->requests != NULL ? conn->requests->bytes + conn->requests->reply_bytes : 0;
}

bool requests_postpone(struct call *call)
{
    if (requests_of(conn_of(call->session)) == NULL) return false;
    call->postponed = true;
    execute_hold(call);
    return true;
}
