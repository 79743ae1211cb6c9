/* This file registers the admin plugin's commands and hooks with the server. */
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/admin/introspect.h"

static int admin_open(struct server *server, struct error *error)
{
    machine_limits_log(server->config);
    return admin_socket_open(server, error);
}

static int admin_attach(struct server *server, struct error *error)
{
    int rc = control_open(server, error);

    return rc != 0 ? rc : reload_watch_signal(server, error);
}

static void admin_close(struct server *server)
{
    admin_socket_close(server);
    control_close(server);
    apply_jobs_close(server);
}

/* SIGHUP is handled until the shutdown phases have ended, because it would kill the process. */
static void admin_detach(struct server *server)
{
    admin_close(server);
    reload_close_signal(server);
}

static void admin_tick(struct server *server, uint64_t every_ms)
{
    pause_tick(server, every_ms);
    control_tick(server);
}

/* Each function ignores a question in the format of another. */
static void admin_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    origins_surveyed(server, question, answer);
    clients_surveyed(server, question, answer);
    apply_surveyed(server, question, answer);
}

static void admin_client_closed(struct server *server, uint64_t client_id)
{
    control_client_closed(server, client_id);
    kill_wait_forget(client_id);
}

static const struct doctor_check admin_checks[] = {{"reload_failed", .run = reload_diagnose}, {0}};

const struct module admin_module = {
    .name = "admin",
    .commands = (const struct command *const[]){connection_commands, server_commands,
                                                introspect_commands, NULL},
    .state_bytes = sizeof(struct admin),
    .options = &admin_socket_options,
    .start = {[MODULE_PREPARE] = launcher_load_renames,
              [MODULE_OPEN] = admin_open,
              [MODULE_ATTACH] = admin_attach,
              [MODULE_LOAD] = launcher_write_pid,
              [MODULE_SERVE] = launcher_detach},
    .stop = {[MODULE_CANCEL] = admin_close,
             [MODULE_DETACH] = admin_detach,
             [MODULE_CLOSE] = launcher_remove_pid},
    .check_config = launcher_check_renames,
    .reload = unused_settings_log,
    .tick = admin_tick,
    .client_closed = admin_client_closed,
    .filters = {&pause_filter, &admin_socket_filter, &control_filter, &control_new_commands},
    .surveyed = admin_surveyed,
    .statistics =
        (const struct statistics_source[]){{STATISTICS_MODULES, .report = admin_report_modules},
                                           {0}},
    .services = (const struct service[]){{SERVICE_COMMAND_LINE,
                                          &(const struct command_line_service){command_line_run}},
                                         {SERVICE_CHECKS, admin_checks},
                                         {0}},
};
