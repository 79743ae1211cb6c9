/* This file defines the rdb plugin's struct module: its start, its stop and its health checks. */
#include <inttypes.h>
#include <sys/param.h>
#include <sys/socket.h>

#include "core/base/log.h"
#include "plugins/internal/admin/launcher.h"
#include "plugins/internal/doctor/api.h"
#include "plugins/internal/rdb/rdb.h"

#define PROGRESS_MS 5000u
#define STUCK_MS 70000u /* This exceeds the time limit for syncing the WAL. */
#define FINAL_MAX_MS (24 * 3600 * 1000u)

static const char *text_setting(const struct server *server, const char *name)
{
    return config_find(server->config, name)->value.as.text;
}

/* ---- stopping -------------------------------------------------------------------------------- */

static bool saves_at_stop(struct server *server)
{
    int32_t save = LOAD_RELAXED(server->stop_save);

    if (save != 0) return save > 0;
    config_lock(server->config);
    const char *mode = config_find(server->config, "launcher.save_at_signal")->value.choice;

    config_unlock(server->config);
    return strcmp(mode, "default") == 0 ? saver_has_rules(rdb_of(server))
                                        : strcmp(mode, "save") == 0;
}

static uint32_t begin_final_dump(struct shutdown *s)
{
    struct rdb *rdb = rdb_of(s->server);

    shutdown_set_outcome(s, "skipped");
    if (!rdb->is_serving || !saves_at_stop(s->server)) return 0;
    rdb->final = saver_request(rdb, RDB_PUBLISH | RDB_FINAL);
    rdb->reported_ms = clock_boot_ms();
    s->phase_failed = rdb->final == NULL;
    return FINAL_MAX_MS;
}

static bool final_dump_is_over(struct shutdown *s, bool late)
{
    static const char error[] = "-" RDB_SHUTDOWN_FAILED "\r\n";
    struct rdb *rdb = rdb_of(s->server);
    const struct rdb_job *job = rdb->final;

    if (job == NULL) return true;
    bool is_done = saver_is_done(job);

    if (!is_done && !late && clock_boot_ms() < LOAD_RELAXED(job->active_ms) + STUCK_MS) {
        if (clock_boot_ms() < rdb->reported_ms + PROGRESS_MS) return false;
        rdb->reported_ms = clock_boot_ms();
        LOG_INFO("rdb", "dump in progress: %u %%", LOAD_RELAXED(job->percent));
        return false;
    }
    s->phase_failed = !is_done || job->error.code != 0;
    if (!s->phase_failed) shutdown_set_outcome(s, "%s is current", rdb->names.dbfilename);
    else shutdown_set_outcome(s, "failed: %s", is_done ? job->error.text : "the disk is stalled");
    if (s->phase_failed && LOAD_RELAXED(rdb->stopper_fd) >= 0)
        send(LOAD_RELAXED(rdb->stopper_fd), error, sizeof error - 1, MSG_NOSIGNAL | MSG_DONTWAIT);
    return true;
}

static struct shutdown_phase rdb_phases[2];

static void rdb_cancel(struct server *server)
{
    if (rdb_of(server)->is_serving) saver_cancel(rdb_of(server));
}

static void rdb_detach(struct server *server)
{
    if (rdb_of(server)->is_serving) saver_stop(rdb_of(server));
}

static void rdb_close(struct server *server)
{
    saver_release(rdb_of(server)->final);
    saver_release(rdb_of(server)->next);
}

/* ---- starting -------------------------------------------------------------------------------- */

static int rdb_prepare(struct server *server, struct error *error)
{
    struct rdb *rdb = rdb_of(server);

    (void)error;
    pthread_mutex_init(&rdb->lock, NULL);
    pthread_cond_init(&rdb->changed, NULL);
    rdb->server = server;
    rdb->stopper_fd = -1;
    rdb->checkpoints = service_find(SERVICE_CHECKPOINT);
    /* The launcher sets no file names when it stands in for memcached. */
    rdb->is_used = launcher_is_used(server->config) && rdb->checkpoints != NULL &&
                   *text_setting(server, "launcher.appendfilename") != '\0';
    if (!rdb->is_used) return 0;
    rdb->names = (struct redis_names){text_setting(server, "launcher.dbfilename"),
                                      text_setting(server, "launcher.appendfilename"),
                                      text_setting(server, "launcher.appenddirname")};
    rdb->format = config_find(server->config, "launcher.format")->value.choice;
    rdb->status = (struct dump_status){.saved_ms = clock_unix_ms(), .took_s = -1};
    /* By then the WAL is synced, the clients are gone, and no snapshot is running. */
    rdb_phases[0] = (struct shutdown_phase){SHUTDOWN_CLOSE_CLIENTS + 15, "write the RDB file",
                                            begin_final_dump, final_dump_is_over};
    return 0;
}

static int rdb_open(struct server *server, struct error *error)
{
    struct rdb *rdb = rdb_of(server);

    if (!rdb->is_used) return 0;
    publish_clean(rdb);
    return rdb->checkpoints->open(server, error);
}

static int rdb_serve(struct server *server, struct error *error)
{
    struct rdb *rdb = rdb_of(server);
    int had_marker = 0;

    /* The marker must not outlive a write, even if the directory is used without the launcher. */
    if (server->wal_node != NULL) {
        config_lock(server->config);
        const char *dir = text_setting(server, "persistence.dir");

        config_unlock(server->config);
        had_marker = redis_files_unmark(dir, error);
    }
    if (had_marker < 0 || !rdb->is_used) return MIN(had_marker, 0);
    publish_stamp(rdb, true); /* The launcher has accepted the files as they are now. */
    int rc = saver_start(rdb, had_marker ? 0 : rdb->checkpoints->count_recovered(server), error);

    STORE_RELAXED(rdb->is_serving, rc == 0);
    return rc;
}

/* ---- the module ------------------------------------------------------------------------------ */

static void check_failure(struct diagnosis *d)
{
    struct rdb *rdb = rdb_of(d->server);

    pthread_mutex_lock(&rdb->lock);
    if (rdb->failure.code != 0)
        d->report(d, FINDING_WARN, NULL, "dump failed: %s is out of date: %s",
                  rdb->names.dbfilename, rdb->failure.text);
    pthread_mutex_unlock(&rdb->lock);
}

static void check_own_values(struct diagnosis *d)
{
    struct rdb *rdb = rdb_of(d->server);

    pthread_mutex_lock(&rdb->lock);
    if (rdb->own_values.n > 0)
        d->report(d, FINDING_WARN, NULL, RDB_OWN_VALUES, rdb->own_values.n, rdb->own_values.first);
    if (rdb->module_values.n > 0)
        d->report(d, FINDING_NOTE, NULL, RDB_MODULE_VALUES, rdb->module_values.n,
                  rdb->module_values.first);
    pthread_mutex_unlock(&rdb->lock);
}

static const struct doctor_check rdb_checks[] = {
    {"dump_failing", .run = check_failure}, {"dump_not_portable", .run = check_own_values}, {0}};

static bool rdb_is_used(const struct server *server) { return rdb_of(server)->is_used; }

static const struct dump_service rdb_dumps = {rdb_is_used, rdb_run_save, saver_status,
                                              rdb_run_shutdown};

const struct module rdb_module = {
    .name = "rdb",
    .state_bytes = sizeof(struct rdb),
    .commands = (const struct command *const[]){rdb_commands, NULL},
    .services =
        (const struct service[]){{SERVICE_DUMP, &rdb_dumps}, {SERVICE_CHECKS, rdb_checks}, {0}},
    .phases = rdb_phases,
    .start = {[MODULE_PREPARE] = rdb_prepare, [MODULE_OPEN] = rdb_open, [MODULE_SERVE] = rdb_serve},
    .stop = {[MODULE_CANCEL] = rdb_cancel,
             [MODULE_DETACH] = rdb_detach,
             [MODULE_CLOSE] = rdb_close},
};
