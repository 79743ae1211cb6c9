/* This file delays the reply to CLIENT KILL until the killed connections have been freed, so that
 * INFO and PUBSUB no longer count them (see admin.h).
 *
 * Every event loop confirms that it has processed the kills. It does so one iteration after the
 * first post, because libuv frees closed connections at the end of an iteration. */
#include "core/server/conn_requests.h"
#include "plugins/internal/admin/admin.h"

#define WAITS_MAX 16u
#define WAIT_MAX_MS 1000u /* A script can block a loop for much longer. */

struct kill_wait {
    uint64_t caller_id; /* This is 0 once the caller has its reply or has left. It is atomic. */
    uint64_t since_ms, n_killed;
    uint32_t n_loops_left;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct kill_wait waits[WAITS_MAX];

static void confirm(struct loop *loop, void *arg)
{
    struct kill_wait *wait = arg;

    pthread_mutex_lock(&lock);
    bool is_last = --wait->n_loops_left == 0;

    pthread_mutex_unlock(&lock);
    if (is_last) requests_wake(loop->server);
}

static void confirm_later(struct loop *loop, void *wait)
{
    if (loop_post(loop, confirm, wait) != 0) confirm(loop, wait);
}

static bool may_wait(const struct call *call)
{
    return !call->locked && call->reply == &conn_of(call->session)->loop->reply;
}

/* The lock orders the postponement before the wake-up in confirm(). */
static enum kill_wait_state postpone_or_end(struct call *call, uint64_t *ret_n_killed)
{
    enum kill_wait_state state = KILL_WAIT_NONE;

    pthread_mutex_lock(&lock);
    for (struct kill_wait *wait = waits; wait < waits + WAITS_MAX; wait++) {
        if (wait->caller_id != call->session->id) continue;
        bool is_postponed = wait->n_loops_left > 0 && call->now_ms < wait->since_ms + WAIT_MAX_MS &&
                            requests_postpone(call);

        state = is_postponed ? KILL_WAIT_POSTPONED : KILL_WAIT_OVER;
        if (is_postponed) call->session->begun = call->command;
        else STORE_RELAXED(wait->caller_id, 0);
        *ret_n_killed = wait->n_killed;
    }
    pthread_mutex_unlock(&lock);
    return state;
}

void kill_wait_forget(uint64_t client_id)
{
    for (struct kill_wait *wait = waits; wait < waits + WAITS_MAX; wait++) {
        if (LOAD_RELAXED(wait->caller_id) != client_id) continue;
        pthread_mutex_lock(&lock);
        STORE_RELAXED(wait->caller_id, 0);
        pthread_mutex_unlock(&lock);
    }
}

bool kill_wait_begin(struct call *call, uint64_t n_killed)
{
    struct server *server = conn_of(call->session)->loop->server;
    struct kill_wait *wait = waits;

    if (!may_wait(call) || call->session->close_after_reply) return false;
    kill_wait_forget(call->session->id); /* An earlier kill may have been refused on resuming. */
    pthread_mutex_lock(&lock);
    while (wait < waits + WAITS_MAX && (wait->n_loops_left > 0 || wait->caller_id != 0)) wait++;
    bool is_waiting = wait < waits + WAITS_MAX;

    if (is_waiting) {
        STORE_RELAXED(wait->caller_id, call->session->id);
        wait->since_ms = call->now_ms;
        wait->n_killed = n_killed;
        wait->n_loops_left = server->n_loops;
    }
    pthread_mutex_unlock(&lock);
    if (!is_waiting) return false;
    for (uint32_t i = 0; i < server->n_loops; i++)
        if (loop_post(server->loops[i], confirm_later, wait) != 0) confirm(server->loops[i], wait);
    return postpone_or_end(call, &n_killed) == KILL_WAIT_POSTPONED;
}

enum kill_wait_state kill_wait_continue(struct call *call, uint64_t *ret_n_killed)
{
    return call->session->begun == call->command ? postpone_or_end(call, ret_n_killed)
                                                 : KILL_WAIT_NONE;
}
