/* This file runs the jobs of LOOM.APPLY on this node, and answers its surveys (see apply.h). */
#include "core/config/config_table.h"
#include "core/server/audit.h"
#include "core/server/plugins.h"
#include "plugins/internal/admin/admin.h"

#define MESSAGES_BYTES_MAX (32u << 10)
#define RELOAD_PREFIX "configuration reload: " /* Only the log needs it. */

/* This lock protects struct apply_jobs. It is not held while a job runs. */
static pthread_mutex_t jobs_lock = PTHREAD_MUTEX_INITIALIZER;

/* ---- cluster-wide edits ---------------------------------------------------------------------- */

/* check_edits() adds a message for each value of the file that still waits for the cluster. */
static enum apply_result check_edits(struct server *server, struct text *messages)
{
    enum apply_result result = APPLY_APPLIED;
    const struct config_key *key;

    if (!config_lock_briefly(server->config)) return APPLY_RUNNING;
    for (size_t i = 0; (key = config_key_at(server->config, i)) != NULL; i++) {
        if (!key->is_pending) continue;
        text_add(messages,
                 "the cluster does not use the file's value of %s yet. For the reason, run: "
                 "loomctl doctor%c",
                 key->name, '\0');
        result = APPLY_WAITING;
    }
    config_unlock(server->config);
    return result;
}

/* ---- running a job --------------------------------------------------------------------------- */

static void outcome_add(struct apply_outcome *outcome, enum apply_result result,
                        const char *message)
{
    if (result > outcome->result) outcome->result = result;
    if (outcome->messages.used >= MESSAGES_BYTES_MAX) return;
    text_add_bytes(&outcome->messages, message, strlen(message) + 1);
    if (outcome->messages.used >= MESSAGES_BYTES_MAX)
        text_add(&outcome->messages, "any further messages are in the member's log%c", '\0');
}

static void job_free(struct apply_job *job)
{
    text_free(&job->question);
    text_free(&job->outcome.messages);
    *job = (struct apply_job){0};
}

static void on_reload_message(void *outcome, enum loom_log_level level, const char *message)
{
    static const char restart[] = " a restart";
    size_t bytes = strlen(message);
    bool needs_restart = level == LOOM_LOG_WARN && bytes >= strlen(restart) &&
                         strcmp(message + bytes - strlen(restart), restart) == 0;

    if (strncmp(message, RELOAD_PREFIX, strlen(RELOAD_PREFIX)) == 0)
        message += strlen(RELOAD_PREFIX);
    outcome_add(outcome,
                level == LOOM_LOG_INFO ? APPLY_APPLIED
                : needs_restart        ? APPLY_NEEDS_RESTART
                                       : APPLY_REFUSED,
                message);
}

static void run_set_job(struct server *server, const char *cause, const struct audit_event *client,
                        const struct config_pair *pair, struct apply_outcome *ret)
{
    struct error error;
    size_t at;

    /* The setter's own record has the name and the value. */
    if (!audit_report(server, client, "%s", cause)) outcome_add(ret, APPLY_REFUSED, AUDIT_REFUSAL);
    else if (config_set(server->config, pair, 1, &at, &error) != 0)
        outcome_add(ret, APPLY_REFUSED, error.text);
    if (plugins_settle(server, &error) != 0) outcome_add(ret, APPLY_REFUSED, error.text);
}

static void run_job(struct server *server, const struct apply_question *q, enum client_route route,
                    struct apply_outcome *ret)
{
    struct audit_event client = {AUDIT_CONFIG, AUDIT_ACCEPTED, .user = q->user,
                                 .from = q->address.data};
    uint64_t n_earlier_swaps = control_swaps(server);
    char cause[256];

    snprintf(cause, sizeof cause, "loom.apply|%s, through %.128s",
             q->action == APPLY_RELOAD ? "reload" : "set", q->sender.data);
    if (!q->is_socket_only && admin_socket_is_exclusive(server->config)) {
        client.outcome = AUDIT_DENIED;
        audit_report(server, &client, "%s", cause);
        snprintf(cause, sizeof cause, "server.admin_socket_only is set here, but not on %.128s",
                 q->sender.data);
        outcome_add(ret, APPLY_REFUSED, cause);
    } else if (q->action == APPLY_RELOAD) {
        reload_run(server, cause, &client, &(struct reload_listener){on_reload_message, ret});
    } else {
        run_set_job(
            server, cause, &client,
            &(struct config_pair){q->name, q->value, protection_is_lifted(server->config, route)},
            ret);
    }
    if (control_swaps(server) != n_earlier_swaps) ret->discovery_swap = control_swaps(server);
}

/* Only one job runs in each iteration of the loop, because the thread also serves the probes. */
static void on_jobs_wake(uv_async_t *wake)
{
    struct server *server = wake->data;
    struct apply_jobs *jobs = &admin_of(server)->jobs;
    struct apply_job *job = &jobs->all[jobs->n_done % APPLY_JOBS_MAX];
    struct apply_outcome outcome = {0};
    struct apply_question question;

    pthread_mutex_lock(&jobs_lock);
    bool has_job = jobs->n_done < jobs->n_queued;

    pthread_mutex_unlock(&jobs_lock);
    if (!has_job || !apply_question_parse(text_bytes(&job->question), &question)) return;
    run_job(server, &question, job->route, &outcome);
    pthread_mutex_lock(&jobs_lock);
    job->outcome = outcome;
    jobs->n_done++;
    pthread_mutex_unlock(&jobs_lock);
    uv_async_send(wake);
}

int apply_jobs_open(struct server *server, struct error *error)
{
    struct apply_jobs *jobs = &admin_of(server)->jobs;

    if (uv_async_init(&server->uv, &jobs->wake, on_jobs_wake) != 0)
        return error_set(error, LOOM_E_IO, "cannot create a handle for the control thread");
    jobs->wake.data = server;
    jobs->is_open = true;
    return 0;
}

void apply_jobs_close(struct server *server)
{
    struct apply_jobs *jobs = &admin_of(server)->jobs;

    pthread_mutex_lock(&jobs_lock);
    if (jobs->is_open) uv_close((uv_handle_t *)&jobs->wake, NULL);
    jobs->is_open = false;
    for (size_t i = 0; i < APPLY_JOBS_MAX; i++) job_free(&jobs->all[i]);
    pthread_mutex_unlock(&jobs_lock);
}

/* ---- answering ------------------------------------------------------------------------------- */

/* queue_job() returns NULL, or the reason why the job cannot be queued. */
static const char *queue_job(struct apply_jobs *jobs, const struct apply_question *q,
                             struct loom_slice question)
{
    struct apply_job *job = &jobs->all[jobs->n_queued % APPLY_JOBS_MAX];
    struct text copy = {0};

    if (!jobs->is_open) return "the member is stopping";
    if (jobs->n_queued - jobs->n_done == APPLY_JOBS_MAX)
        return "too many earlier changes are still running. Try again";
    text_add_bytes(&copy, question.data, question.len);
    if (copy.failed) return "out of memory";
    job_free(job);
    *job = (struct apply_job){
        q->id, apply_asking_route, q->action == APPLY_RELOAD, copy, {.result = APPLY_RUNNING}};
    jobs->n_queued++;
    uv_async_send(&jobs->wake);
    return NULL;
}

/* check_discovery() waits for a new discovery plugin, which takes over with its first list. */
static enum apply_result check_discovery(const struct server *server, uint64_t number,
                                         struct text *messages)
{
    struct discovery_swap_status status = control_last_swap(server);

    if (status.number == number && status.state == DISCOVERY_SWAPPING) return APPLY_RUNNING;
    if (status.number == number && status.state == DISCOVERY_SWAPPED) return APPLY_APPLIED;
    text_add(messages, "discovery swap failed: %s%c",
             status.number != number ? "another change has replaced it" : status.failure, '\0');
    return APPLY_REFUSED;
}

static enum apply_result report_job(struct server *server, const struct apply_jobs *jobs,
                                    uint64_t id, struct text *messages)
{
    const struct apply_job *job = jobs->all;

    while (job < jobs->all + APPLY_JOBS_MAX && job->id != id) job++;
    if (id == 0 || job == jobs->all + APPLY_JOBS_MAX) return APPLY_UNKNOWN;
    const struct apply_outcome *outcome = &job->outcome;
    enum apply_result result = outcome->result, later = APPLY_APPLIED;

    if (outcome->messages.used > 0)
        text_add_bytes(messages, outcome->messages.at, outcome->messages.used);
    if (outcome->discovery_swap != 0)
        later = check_discovery(server, outcome->discovery_swap, messages);
    if (later > result) result = later;
    if (job->is_reload && result < APPLY_REFUSED) later = check_edits(server, messages);
    return later > result ? later : result;
}

void apply_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    struct apply_jobs *jobs = &admin_of(server)->jobs;
    enum apply_result result = APPLY_RUNNING;
    struct apply_question q;
    const char *refusal = NULL;

    if (!apply_question_parse(question, &q)) return;
    text_add(answer, APPLY_FORMAT "?");
    if (q.action == APPLY_LIMITS) {
        result = apply_check_limits(server->config, &q, answer);
    } else {
        pthread_mutex_lock(&jobs_lock);
        if (q.action == APPLY_RESULT) result = report_job(server, jobs, q.id, answer);
        else refusal = queue_job(jobs, &q, question);
        pthread_mutex_unlock(&jobs_lock);
    }
    if (refusal != NULL) text_add_bytes(answer, refusal, strlen(refusal) + 1);
    if (!answer->failed)
        answer->at[strlen(APPLY_FORMAT)] = (char)(refusal != NULL ? APPLY_REFUSED : result);
}
