/* This file runs changes of the configuration on the control thread (see control.h). */
#include <errno.h>
#include <strings.h>
#include <time.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/conn_requests.h"
#include "core/server/plugins.h"
#include "plugins/internal/admin/admin.h"

#define BEGIN_MAX_S 10
#define SWAP_POLL_MS 10u

struct control_job {
    int (*change)(struct config *config, void *arg, struct error *error);
    void *arg;
    struct error *error;
    int rc;
    bool is_done;
};

static pthread_mutex_t control_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t control_changed = PTHREAD_COND_INITIALIZER;

static void on_control_wake(uv_async_t *wake)
{
    struct server *server = wake->data;
    struct control_queue *queue = &admin_of(server)->control;
    struct error unsettled;

    pthread_mutex_lock(&control_lock);
    struct control_job *job = queue->waiting;

    queue->waiting = NULL;
    pthread_mutex_unlock(&control_lock);
    if (job == NULL) return;
    job->rc = job->change(server->config, job->arg, job->error);
    if (job->rc != 0) LOG_WARN("plugin", "plugin change failed: %s", job->error->text);
    if (plugins_settle(server, &unsettled) != 0 && job->rc == 0)
        job->rc =
            error_set(job->error, LOOM_E_STATE,
                      "the change was made, but a plugin is not running: %.400s", unsettled.text);
    pthread_mutex_lock(&control_lock);
    job->is_done = true;
    pthread_cond_broadcast(&control_changed);
    pthread_mutex_unlock(&control_lock);
}

int control_open(struct server *server, struct error *error)
{
    struct control_queue *queue = &admin_of(server)->control;

    if (uv_async_init(&server->uv, &queue->wake, on_control_wake) != 0)
        return error_set(error, LOOM_E_IO, "cannot create a handle for the control thread");
    queue->wake.data = server;
    queue->is_open = true;
    return 0;
}

void control_close(struct server *server)
{
    struct control_queue *queue = &admin_of(server)->control;

    pthread_mutex_lock(&control_lock);
    if (queue->is_open) uv_close((uv_handle_t *)&queue->wake, NULL);
    queue->is_open = false;
    pthread_cond_broadcast(&control_changed);
    pthread_mutex_unlock(&control_lock);
}

int control_run(struct server *server,
                int (*change)(struct config *config, void *arg, struct error *error), void *arg,
                struct error *error)
{
    struct control_queue *queue = &admin_of(server)->control;
    struct control_job job = {change, arg, error, 0, false};
    struct timespec end;
    bool is_late = false, has_begun = false;

    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_sec += BEGIN_MAX_S;
    pthread_mutex_lock(&control_lock);
    while (queue->is_open && !is_late && !has_begun) {
        if (queue->waiting == NULL) {
            queue->waiting = &job;
            uv_async_send(&queue->wake);
        }
        bool is_posted = queue->waiting == &job;

        is_late = pthread_cond_clockwait(&control_changed, &control_lock, CLOCK_MONOTONIC, &end) ==
                  ETIMEDOUT;
        has_begun = is_posted && queue->waiting != &job;
    }
    if (queue->waiting == &job) queue->waiting = NULL;
    while (has_begun && !job.is_done) pthread_cond_wait(&control_changed, &control_lock);
    pthread_mutex_unlock(&control_lock);
    if (has_begun) return job.rc;
    if (!is_late)
        return error_set(error, LOOM_E_STATE, "nothing was changed: the node is stopping");
    return error_set(error, LOOM_E_TIMEOUT,
                     "nothing was changed: the control thread was busy for %d s. Try again",
                     BEGIN_MAX_S);
}

struct control_pairs {
    const struct config_pair *all;
    size_t n, *ret_at;
};

static int set_control_pairs(struct config *config, void *arg, struct error *error)
{
    const struct control_pairs *pairs = arg;
    int rc = config_set(config, pairs->all, pairs->n, pairs->ret_at, error);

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

int control_set(struct server *server, const struct config_pair *pairs, size_t n_pairs,
                size_t *ret_at, struct error *error)
{
    for (size_t i = 0; i < n_pairs; i++)
        if (has_prefix(pairs[i].name, "exporter.") || has_prefix(pairs[i].name, "discovery."))
            return control_run(server, set_control_pairs,
                               &(struct control_pairs){pairs, n_pairs, ret_at}, error);
    return config_set(server->config, pairs, n_pairs, ret_at, error);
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
