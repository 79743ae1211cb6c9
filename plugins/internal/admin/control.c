/* This file runs changes of the configuration on the control thread (see control.h). */
#include <errno.h>
#include <strings.h>
#include <time.h>

#include "core/base/log.h"
#include "core/server/plugins.h"
#include "plugins/internal/admin/admin.h"

#define BEGIN_MAX_S 10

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
