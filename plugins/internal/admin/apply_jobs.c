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

static void run_set_job(struct server *server, const struct config_pair *pair,
                        struct apply_outcome *ret)
{
    struct error error;
    size_t at;

    if (config_set(server->config, pair, 1, &at, &error) != 0)
        outcome_add(ret, APPLY_REFUSED, error.text);
    if (!preflight_is_waiting() && plugins_settle(server, &error) != 0)
        outcome_add(ret, APPLY_REFUSED, error.text);
}

static void run_job(struct server *server, const struct apply_question *q, struct apply_job *job)
{
    struct apply_outcome *ret = &job->next_outcome;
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
        reload_run(server, &job->job, cause, &client,
                   &(struct reload_listener){on_reload_message, ret});
    } else if (!job->job.is_repeated && !audit_report(server, &client, "%s", cause)) {
        /* The setter's own record has the name and the value. */
        outcome_add(ret, APPLY_REFUSED, AUDIT_REFUSAL);
    } else {
        bool is_privileged = protection_is_lifted(server->config, job->route);

        run_set_job(server, &(struct config_pair){q->name, q->value, is_privileged}, ret);
    }
    if (control_swaps(server) != n_earlier_swaps) ret->discovery_swap = control_swaps(server);
}

static void attempt_apply_job(struct server *server, struct control_job *control)
{
    struct apply_job *job = (struct apply_job *)control;
    struct apply_question question;

    text_free(&job->next_outcome.messages);
    job->next_outcome = (struct apply_outcome){0};
    if (apply_question_parse(text_bytes(&job->question), &question))
        run_job(server, &question, job);
}

static void end_apply_job(struct server *server, struct control_job *control)
{
    struct apply_job *job = (struct apply_job *)control;

    if (!admin_of(server)->control.is_open)
        outcome_add(&job->next_outcome, APPLY_REFUSED, "the member is stopping");
    pthread_mutex_lock(&jobs_lock);
    job->outcome = job->next_outcome;
    admin_of(server)->jobs.n_done++;
    pthread_mutex_unlock(&jobs_lock);
}

void apply_jobs_close(struct server *server)
{
    struct apply_jobs *jobs = &admin_of(server)->jobs;

    pthread_mutex_lock(&jobs_lock);
    for (size_t i = 0; i < APPLY_JOBS_MAX; i++) job_free(&jobs->all[i]);
    pthread_mutex_unlock(&jobs_lock);
}

/* ---- answering ------------------------------------------------------------------------------- */

/* queue_job() returns NULL, or the reason why the job cannot be queued. */
static const char *queue_job(struct server *server, const struct apply_question *q,
                             struct loom_slice question)
{
    struct apply_jobs *jobs = &admin_of(server)->jobs;
    struct apply_job *job = &jobs->all[jobs->n_queued % APPLY_JOBS_MAX];
    struct text copy = {0};

    if (jobs->n_queued - jobs->n_done == APPLY_JOBS_MAX)
        return "too many earlier changes are still running. Try again";
    text_add_bytes(&copy, question.data, question.len);
    if (copy.failed) return "out of memory";
    job_free(job);
    *job = (struct apply_job){.job = {.run = attempt_apply_job, .done = end_apply_job},
                              .id = q->id,
                              .route = apply_asking_route,
                              .is_reload = q->action == APPLY_RELOAD,
                              .question = copy,
                              .outcome.result = APPLY_RUNNING};
    if (!control_submit(server, &job->job)) {
        job_free(job);
        return "the member is stopping";
    }
    jobs->n_queued++;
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
        else refusal = queue_job(server, &q, question);
        pthread_mutex_unlock(&jobs_lock);
    }
    if (refusal != NULL) text_add_bytes(answer, refusal, strlen(refusal) + 1);
    if (!answer->failed)
        answer->at[strlen(APPLY_FORMAT)] = (char)(refusal != NULL ? APPLY_REFUSED : result);
}
