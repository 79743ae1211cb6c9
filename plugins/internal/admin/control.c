/* This file runs changes of the configuration on the control thread (see control.h). */
#include <strings.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/conn_requests.h"
#include "core/server/listen.h"
#include "core/server/plugins.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/may_defer.h"

#define CHANGES_MAX 256u
#define SWAP_POLL_MS 10u

static pthread_mutex_t control_lock = PTHREAD_MUTEX_INITIALIZER;

/* ---- the queue ------------------------------------------------------------------------------- */

static struct control_job *first_job(struct control_queue *queue)
{
    pthread_mutex_lock(&control_lock);
    struct control_job *job = STAILQ_FIRST(&queue->jobs);

    pthread_mutex_unlock(&control_lock);
    return job;
}

static void end_job(struct server *server, struct control_job *job)
{
    struct control_queue *queue = &admin_of(server)->control;

    preflight_free(&queue->checks);
    pthread_mutex_lock(&control_lock);
    STAILQ_REMOVE_HEAD(&queue->jobs, link);
    pthread_mutex_unlock(&control_lock);
    job->done(server, job);
}

static void set_running(struct control_queue *queue, bool is_running)
{
    pthread_mutex_lock(&control_lock);
    queue->is_running = is_running;
    pthread_mutex_unlock(&control_lock);
}

/* The lock keeps the control thread, which owns the listeners, inside its job meanwhile. */
void control_tick(struct server *server)
{
    pthread_mutex_lock(&control_lock);
    if (admin_of(server)->control.is_running) listeners_accept(server->listeners);
    pthread_mutex_unlock(&control_lock);
}

/* Only one attempt runs in each iteration of the loop, because the thread also serves probes. */
static void on_control_timer(uv_timer_t *timer)
{
    struct server *server = timer->data;
    struct control_queue *queue = &admin_of(server)->control;
    struct control_job *job = first_job(queue);

    if (job == NULL) return;
    uv_timer_start(timer, on_control_timer, PREFLIGHT_POLL_MS, 0);
    if (!preflight_poll(&queue->checks)) return;
    server_enable_filter(server, &control_filter, true);
    preflight_enter(&queue->checks);
    set_running(queue, true);
    job->run(server, job);
    set_running(queue, false);
    job->is_repeated = preflight_is_waiting();
    preflight_enter(NULL);
    server_enable_filter(server, &control_filter, false);
    if (!job->is_repeated) end_job(server, job);
    requests_wake(server);
}

static void on_control_wake(uv_async_t *wake)
{
    on_control_timer(&admin_of(wake->data)->control.timer);
}

int control_open(struct server *server, struct error *error)
{
    struct control_queue *queue = &admin_of(server)->control;

    if (uv_async_init(&server->uv, &queue->wake, on_control_wake) != 0)
        return error_set(error, LOOM_E_IO, "cannot create a handle for the control thread");
    uv_timer_init(&server->uv, &queue->timer);
    queue->wake.data = queue->timer.data = server;
    STAILQ_INIT(&queue->jobs);
    queue->is_open = true;
    return 0;
}

void control_close(struct server *server)
{
    struct control_queue *queue = &admin_of(server)->control;

    if (!queue->is_open) return;
    pthread_mutex_lock(&control_lock);
    queue->is_open = false;
    pthread_mutex_unlock(&control_lock);
    uv_close((uv_handle_t *)&queue->wake, NULL);
    uv_close((uv_handle_t *)&queue->timer, NULL);
    for (struct control_job *job; (job = first_job(queue)) != NULL;) end_job(server, job);
}

/* submit_locked() needs control_lock. */
static bool submit_locked(struct control_queue *queue, struct control_job *job)
{
    if (!queue->is_open) return false;
    STAILQ_INSERT_TAIL(&queue->jobs, job, link);
    uv_async_send(&queue->wake);
    return true;
}

bool control_submit(struct server *server, struct control_job *job)
{
    pthread_mutex_lock(&control_lock);
    bool is_queued = submit_locked(&admin_of(server)->control, job);

    pthread_mutex_unlock(&control_lock);
    return is_queued;
}

/* LOOM.APPLY RESULT is let through, because it waits for the lock only briefly. */
static bool control_admits(struct call *call, bool again)
{
    const struct loom_slice name = slice_of_text(call->command->name);

    (void)again;
    return !filter_is_enabled(call, &control_filter) || slice_is(name, "loom.apply|result") ||
           !(slice_begins(name, "config|") || slice_begins(name, "plugin|") ||
             slice_begins(name, "loom.apply|") || slice_is(name, "loom.config"));
}

const struct command_filter control_filter = {.before = control_admits};

/* ---- the changes of commands ----------------------------------------------------------------- */

/* The change of a postponed command. The texts of its pairs follow them. */
struct client_change {
    struct control_job job; /* This member must be first, because the functions cast it. */
    LIST_ENTRY(client_change) link;
    uint64_t client_id; /* It is 0 once the result is no longer wanted. */
    bool is_done;
    struct control_change change;
    struct control_result result;
    struct config_pair pairs[];
};

static void attempt_change(struct server *server, const struct control_change *change,
                           struct control_result *ret)
{
    *ret = (struct control_result){.n_earlier_swaps = control_swaps(server)};
    ret->rc = change->apply(server->config, change->pairs, change->n_pairs, &ret->at, &ret->error);
}

static void refuse_for_stop(struct control_result *ret)
{
    ret->rc = error_set(&ret->error, LOOM_E_STATE, "nothing was changed: the node is stopping");
}

static void run_client_change(struct server *server, struct control_job *job)
{
    struct control_result *result = &((struct client_change *)job)->result;
    struct error unsettled;

    attempt_change(server, &((struct client_change *)job)->change, result);
    if (preflight_is_waiting()) {
        refuse_for_stop(result); /* The next attempt replaces this result. */
        return;
    }
    if (result->rc != 0 && result->rc != CONFIG_E_AGREEMENT)
        LOG_WARN("plugin", "plugin change failed: %s", result->error.text);
    if (plugins_settle(server, &unsettled) != 0 && result->rc == 0)
        result->rc =
            error_set(&result->error, LOOM_E_STATE,
                      "the change was made, but a plugin is not running: %.400s", unsettled.text);
}

/* release_change() frees the change once its job has ended and no client waits for it. It needs
 * control_lock. */
static void release_change(struct control_queue *queue, struct client_change *c)
{
    if (!c->is_done || c->client_id != 0) return;
    LIST_REMOVE(c, link);
    STORE_RELAXED(queue->n_changes, queue->n_changes - 1);
    mem_free(MEM_CONFIG, c);
}

static void end_client_change(struct server *server, struct control_job *job)
{
    pthread_mutex_lock(&control_lock);
    ((struct client_change *)job)->is_done = true;
    release_change(&admin_of(server)->control, (struct client_change *)job);
    pthread_mutex_unlock(&control_lock);
}

/* find_change() needs control_lock. */
static struct client_change *find_change(struct control_queue *queue, uint64_t client_id)
{
    struct client_change *c = LIST_FIRST(&queue->changes);

    while (c != NULL && c->client_id != client_id) c = LIST_NEXT(c, link);
    return c;
}

void control_client_closed(struct server *server, uint64_t client_id)
{
    struct control_queue *queue = &admin_of(server)->control;

    if (LOAD_RELAXED(queue->n_changes) == 0) return;
    pthread_mutex_lock(&control_lock);
    struct client_change *c = find_change(queue, client_id);

    if (c != NULL) c->client_id = 0;
    if (c != NULL) release_change(queue, c);
    pthread_mutex_unlock(&control_lock);
}

/* A postponed command may be refused when it runs again, for example during shutdown. A later
 * command must not get its result. */
static bool forget_earlier_change(struct call *call, bool again)
{
    if (!again) control_client_closed(server_of(call), call->session->id);
    return true;
}

const struct command_filter control_new_commands = {FILTER_ADMINISTRATIVE,
                                                    .before = forget_earlier_change};

enum progress { NOT_BEGUN, RUNNING, ENDED };

static enum progress take_result(struct call *call, struct control_result *ret)
{
    struct control_queue *queue = &admin_of(server_of(call))->control;
    enum progress progress = NOT_BEGUN;

    pthread_mutex_lock(&control_lock);
    struct client_change *c = find_change(queue, call->session->id);

    if (c != NULL) progress = c->is_done ? ENDED : RUNNING;
    if (progress == ENDED) *ret = c->result;
    /* The lock orders the postponement before the wake-up. */
    if (progress == RUNNING && !requests_postpone(call)) progress = NOT_BEGUN;
    if (c != NULL && progress != RUNNING) {
        c->client_id = 0;
        release_change(queue, c);
    }
    pthread_mutex_unlock(&control_lock);
    return progress;
}

static struct client_change *copy_change(const struct control_change *change)
{
    const struct config_pair *pairs = change->pairs;
    size_t n = change->n_pairs, bytes = sizeof(struct client_change) + n * sizeof *pairs;

    for (size_t i = 0; i < n; i++) bytes += pairs[i].name.len + pairs[i].value.len + 2;
    struct client_change *c = mem_zalloc(MEM_CONFIG, bytes);

    if (c == NULL) return NULL;
    char *at = (char *)&c->pairs[n];

    for (size_t i = 0; i < n; i++) {
        c->pairs[i] = pairs[i];
        c->pairs[i].name.data = memcpy(at, pairs[i].name.data, pairs[i].name.len);
        at += pairs[i].name.len + 1;
        c->pairs[i].value.data = memcpy(at, pairs[i].value.data, pairs[i].value.len);
        at += pairs[i].value.len + 1;
    }
    c->job = (struct control_job){.run = run_client_change, .done = end_client_change};
    c->change = *change;
    c->change.pairs = c->pairs;
    refuse_for_stop(&c->result);
    return c;
}

/* postpone_change() sets *ret if it returns false. */
static bool postpone_change(struct call *call, const struct control_change *change,
                            struct control_result *ret)
{
    struct control_queue *queue = &admin_of(server_of(call))->control;
    struct client_change *c = copy_change(change);

    *ret = (struct control_result){0};
    pthread_mutex_lock(&control_lock);
    if (!queue->is_open) refuse_for_stop(ret);
    else if (queue->n_changes == CHANGES_MAX)
        ret->rc = error_set(&ret->error, LOOM_E_LIMIT, "too many changes are waiting. Try again");
    else if (c == NULL || !requests_postpone(call))
        ret->rc = error_set(&ret->error, LOOM_E_NOMEM, "out of memory");
    if (ret->rc == 0) {
        c->client_id = call->session->id;
        call->session->begun = call->command;
        LIST_INSERT_HEAD(&queue->changes, c, link);
        STORE_RELAXED(queue->n_changes, queue->n_changes + 1);
        submit_locked(queue, &c->job);
    }
    pthread_mutex_unlock(&control_lock);
    if (ret->rc != 0) mem_free(MEM_CONFIG, c);
    return ret->rc == 0;
}

bool control_run(struct call *call, const struct control_change *change, struct control_result *ret)
{
    enum progress progress = requests_may_defer(call) ? take_result(call, ret) : NOT_BEGUN;

    if (progress != NOT_BEGUN) return progress == ENDED;
    if (!change->is_node_wide) {
        struct preflight checks = {0};

        preflight_enter(&checks);
        attempt_change(server_of(call), change, ret);
        bool is_waiting = preflight_is_waiting();

        preflight_free(&checks);
        if (!is_waiting) return true;
    }
    if (requests_may_defer(call)) return !postpone_change(call, change, ret);
    *ret = (struct control_result){0};
    ret->rc = error_set(&ret->error, LOOM_E_STATE,
                        "cannot change this plugin inside a transaction: send the command outside "
                        "MULTI");
    return true;
}

static int set_node_wide_pairs(struct config *config, const struct config_pair *pairs,
                               size_t n_pairs, size_t *ret_at, struct error *error)
{
    int rc = config_set(config, pairs, n_pairs, ret_at, error);

    /* The members could not take back their agreement if the plugin then failed to start. */
    if (rc != CONFIG_E_AGREEMENT) return rc;
    return error_set(error, LOOM_E_CONFIG,
                     "a cluster-wide setting cannot change together with an exporter or "
                     "the discovery plugin. Use two commands");
}

static bool has_prefix(struct loom_slice name, const char *prefix)
{
    return name.len > strlen(prefix) && strncasecmp(name.data, prefix, strlen(prefix)) == 0;
}

bool control_set(struct call *call, const struct config_pair *pairs, size_t n_pairs,
                 struct control_result *ret)
{
    struct control_change change = {config_set, pairs, n_pairs, false};

    for (size_t i = 0; i < n_pairs; i++)
        if (has_prefix(pairs[i].name, "exporter.") || has_prefix(pairs[i].name, "discovery."))
            change = (struct control_change){set_node_wide_pairs, pairs, n_pairs, true};
    return control_run(call, &change, ret);
}

/* ---- waiting for a new discovery plugin ------------------------------------------------------ */

struct swap_wait {
    uv_timer_t timer;
    struct loop *loop;
    struct pending_reply *request;
    uint64_t number;
};

bool control_sets_discovery(const struct config_pair *pairs, size_t n_pairs)
{
    for (size_t i = 0; i < n_pairs; i++)
        if (has_prefix(pairs[i].name, "discovery.")) return true;
    return false;
}

struct discovery_swap_status control_last_swap(const struct server *server)
{
    const struct discovery_service *discovery = service_find(SERVICE_DISCOVERY);
    struct discovery_swap_status status = {0};

    if (discovery != NULL) discovery->last_swap(server, &status);
    return status;
}

uint64_t control_swaps(const struct server *server) { return control_last_swap(server).number; }

static void on_swap_wait_closed(uv_handle_t *timer) { mem_free(MEM_CONN, timer->data); }

static void on_swap_poll(uv_timer_t *timer)
{
    struct swap_wait *wait = timer->data;
    struct discovery_swap_status status = control_last_swap(wait->loop->server);
    bool is_stopping = LOAD_RELAXED(wait->loop->server->stopping);
    struct reply reply = {0};

    if (status.number == wait->number && status.state == DISCOVERY_SWAPPING && !is_stopping) return;
    reply_begin(&reply, 2, 0);
    if (status.number == wait->number && status.state == DISCOVERY_SWAPPED) reply_ok(&reply);
    else
        reply_error(&reply, "ERR discovery swap failed: %s",
                    status.number != wait->number        ? "another change has replaced it"
                    : status.state == DISCOVERY_SWAPPING ? "the node is stopping"
                                                         : status.failure);
    requests_answer(wait->request, wait->loop, &reply);
    uv_close((uv_handle_t *)timer, on_swap_wait_closed);
}

void control_reply(struct call *call, uint64_t n_earlier_swaps)
{
    struct discovery_swap_status status = control_last_swap(server_of(call));

    if (status.number == n_earlier_swaps && status.state != DISCOVERY_SWAPPING) {
        reply_ok(call->reply);
        return;
    }
    struct swap_wait *wait = mem_alloc(MEM_CONN, sizeof *wait);

    if (wait == NULL || (wait->request = requests_defer(call)) == NULL) {
        mem_free(MEM_CONN, wait);
        reply_error(call->reply, "UNCERTAIN out of memory: the log has the outcome of the swap");
        return;
    }
    call->session->waiting = SESSION_HELD;
    wait->loop = conn_of(call->session)->loop;
    wait->number = status.number;
    uv_timer_init(&wait->loop->uv, &wait->timer);
    wait->timer.data = wait;
    uv_timer_start(&wait->timer, on_swap_poll, 0, SWAP_POLL_MS);
}
