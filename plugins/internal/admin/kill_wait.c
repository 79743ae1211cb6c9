/* This file delays the reply to CLIENT KILL until the killed connections have been freed, so that
 * INFO and PUBSUB no longer count them (see admin.h).
 *
 * Every event loop confirms that it has processed the kills. It does so one iteration after the
 * first post, because libuv frees closed connections at the end of an iteration. */
#include "core/server/conn_requests.h"
#include "plugins/internal/admin/admin.h"

#define WAITS_MAX 16u
#define WAIT_MAX_MS 1000u /* A script can block a loop for much longer. */
/* A wait is forgotten after this time, because its caller may have disconnected. */
#define FORGET_MS 5000u

struct kill_wait {
    uint64_t caller_id; /* This is 0 once the reply has been sent. */
    uint64_t since_ms, n_killed;
    uint32_t n_loops_left;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct kill_wait waits[WAITS_MAX];

static bool has_caller(const struct kill_wait *wait, uint64_t now_ms)
{
    return wait->caller_id != 0 && now_ms < wait->since_ms + FORGET_MS;
}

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

bool kill_wait_begin(struct call *call, uint64_t n_killed)
{
    struct server *server = conn_of(call->session)->loop->server;
    struct kill_wait *wait = waits;

    if (!may_wait(call) || call->session->close_after_reply) return false;
    pthread_mutex_lock(&lock);
    while (wait < waits + WAITS_MAX && (wait->n_loops_left > 0 || has_caller(wait, call->now_ms)))
        wait++;
    bool is_waiting = wait < waits + WAITS_MAX;

    if (is_waiting)
        *wait = (struct kill_wait){call->session->id, call->now_ms, n_killed, server->n_loops};
    pthread_mutex_unlock(&lock);
    if (!is_waiting) return false;
    for (uint32_t i = 0; i < server->n_loops; i++)
        if (loop_post(server->loops[i], confirm_later, wait) != 0) confirm(server->loops[i], wait);
    return kill_wait_continue(call, &n_killed) == KILL_WAIT_POSTPONED;
}

enum kill_wait_state kill_wait_continue(struct call *call, uint64_t *ret_n_killed)
{
    enum kill_wait_state state = KILL_WAIT_NONE;

    if (!may_wait(call)) return state;
    pthread_mutex_lock(&lock);
    for (struct kill_wait *wait = waits; wait < waits + WAITS_MAX; wait++) {
        if (wait->caller_id != call->session->id || !has_caller(wait, call->now_ms)) continue;
        /* The lock orders the postponement before the wake-up in confirm(). */
        bool is_postponed = wait->n_loops_left > 0 && call->now_ms < wait->since_ms + WAIT_MAX_MS &&
                            requests_postpone(call);

        state = is_postponed ? KILL_WAIT_POSTPONED : KILL_WAIT_OVER;
        if (is_postponed) call->session->begun = call->command;
        else wait->caller_id = 0;
        *ret_n_killed = wait->n_killed;
    }
    pthread_mutex_unlock(&lock);
    return state;
}
