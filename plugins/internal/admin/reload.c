/* This file reloads the configuration, and handles SIGHUP (see reload.h). */
#include <signal.h>

#include "core/base/log.h"
#include "core/server/audit.h"
#include "core/server/plugins.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/setting_error.h"

static pthread_mutex_t reload_error_lock = PTHREAD_MUTEX_INITIALIZER;

struct reload_attempt {
    const struct reload_listener *listener; /* It may be NULL. */
    char first_error[sizeof((struct admin *)NULL)->reload_error];
};

static void notify_listener(struct reload_attempt *attempt, enum loom_log_level level,
                            const char *message)
{
    if (attempt->listener != NULL)
        attempt->listener->report(attempt->listener->arg, level, message);
    if (level == LOOM_LOG_ERROR && *attempt->first_error == '\0')
        setting_error_redact(message, attempt->first_error, sizeof attempt->first_error);
}

static void log_reload(void *attempt, enum loom_log_level level, const char *message)
{
    if (preflight_is_waiting()) return; /* The next attempt has the true messages. */
    LOG_AT(level, "config", "%s", message);
    notify_listener(attempt, level, message);
}

void reload_run(struct server *server, const struct control_job *job, const char *cause,
                const struct audit_event *client, struct reload_listener *listener)
{
    struct audit_event event = client != NULL ? *client : (struct audit_event){0};
    struct reload_attempt attempt = {.listener = listener};
    struct error error;
    char message[sizeof error.text + 64];

    event.kind = AUDIT_CONFIG;
    event.outcome = AUDIT_ACCEPTED;
    /* Reopen the log file, because it may have been rotated. */
    config_lock(server->config);
    if (server_apply_log(server, &error) != 0) log_reload(&attempt, LOOM_LOG_ERROR, error.text);
    config_unlock(server->config);
    if (!job->is_repeated &&
        !audit_report(server, &event, "%s: reloading the configuration", cause)) {
        log_reload(&attempt, LOOM_LOG_ERROR,
                   "configuration reload refused: " AUDIT_REFUSAL ". Nothing was changed");
    } else if (config_reload(server->config, log_reload, &attempt, &error) != 0) {
        if (preflight_is_waiting()) return;
        if (*attempt.first_error == '\0')
            setting_error_redact(error.text, attempt.first_error, sizeof attempt.first_error);
        snprintf(message, sizeof message, "configuration reload failed: %s. Nothing was changed",
                 error.text);
        log_reload(&attempt, LOOM_LOG_ERROR, message);
        /* The audit event omits the error message, which might contain a misplaced secret. */
        event.outcome = AUDIT_FAILED;
        audit_report(server, &event, "%s: the configuration is invalid", cause);
    }
    /* These functions log their own failures. */
    if (plugins_settle(server, &error) != 0) notify_listener(&attempt, LOOM_LOG_ERROR, error.text);
    MODULES_EACH (module)
        if (module->reload != NULL && module->reload(server, &error) != 0)
            notify_listener(&attempt, LOOM_LOG_ERROR, error.text);
    if (preflight_is_waiting()) return;
    pthread_mutex_lock(&reload_error_lock);
    strcpy(admin_of(server)->reload_error, attempt.first_error);
    pthread_mutex_unlock(&reload_error_lock);
}

void reload_diagnose(struct diagnosis *d)
{
    pthread_mutex_lock(&reload_error_lock);
    const char *error = admin_of(d->server)->reload_error;

    if (*error != '\0')
        d->report(d, FINDING_WARN, NULL,
                  "the last reload has failed: %s The node still uses earlier settings. Remove "
                  "the cause and run loomctl reload, or restart the node if the files are valid",
                  error);
    pthread_mutex_unlock(&reload_error_lock);
}

static void run_hangup_job(struct server *server, struct control_job *job)
{
    reload_run(server, job, "SIGHUP", NULL, NULL);
}

static void end_hangup_job(struct server *server, struct control_job *job)
{
    (void)server;
    job->run = NULL;
}

/* A reload that is still queued reads the file later, so it also serves this signal. */
static void on_hangup(uv_signal_t *handle, int number)
{
    struct control_job *job = &admin_of(handle->data)->hangup_job;

    (void)number;
    if (job->run != NULL) return;
    *job = (struct control_job){.run = run_hangup_job, .done = end_hangup_job};
    control_submit(handle->data, job);
}

int reload_watch_signal(struct server *server, struct error *error)
{
    uv_signal_t *hangup = &admin_of(server)->hangup;

    if (uv_signal_init(&server->uv, hangup) != 0)
        return error_set(error, LOOM_E_IO, "cannot create a handle for SIGHUP");
    hangup->data = server;
    uv_signal_start(hangup, on_hangup, SIGHUP);
    return 0;
}

void reload_close_signal(struct server *server)
{
    uv_signal_t *hangup = &admin_of(server)->hangup;

    if (hangup->data != NULL) uv_close((uv_handle_t *)hangup, NULL);
    hangup->data = NULL;
}
