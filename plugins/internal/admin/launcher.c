/* This file implements the section [launcher] (see launcher.h). */
#include "plugins/internal/admin/launcher.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/server/conn_protocol.h"
#include "core/server/loop.h"
#include "plugins/internal/acl/renames.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/disk.h"

struct launcher_config {
    const char *save, *pid_file, *renames, *dbfilename, *appendfilename, *appenddirname;
    uint32_t format, save_at_signal;
    bool appendonly, daemonize;
    bool lacks_databases;
    uint32_t debug, module; /* Each is an enum protection. */
};

/* ---- settings -------------------------------------------------------------------------------- */

static int verify_save(const struct option_value *value, struct error *error)
{
    size_t n = 0;
    bool is_valid = true;

    for (struct loom_slice rest = slice_of_text(value->as.text); rest.len > 0; n++)
        is_valid &= bytes_to_u64(slice_cut(&rest, ' '), &(uint64_t){0});
    if (is_valid && n % 2 == 0) return 0;
    return error_set(error, LOOM_E_CONFIG, "expected pairs of \"<seconds> <changes>\", or \"\"");
}

static int check_launcher_config(const struct config *config, struct error *error);

#define CONFIG_VALUES struct launcher_config
/* The plugin rdb reads the settings that concern the files of Redis. */
static const struct config_def launcher_settings[] = {
    CONFIG_DEF("launcher", "save", STR, save, "", 0, 1024, "Redis' save.", .verify = verify_save,
               .apply = config_read_on_use, .redis = "save",
               .option.flags = LOOM_OPTION_UNPROTECTED),
    CONFIG_DEF("launcher", "appendonly", BOOL, appendonly, "false", 0, 0, "Redis' appendonly.",
               .apply = config_read_on_use, .redis = "appendonly"),
    CONFIG_DEF("launcher", "dbfilename", STR, dbfilename, "", 0, 200, "Redis' dbfilename.",
               .redis = "dbfilename"),
    CONFIG_DEF("launcher", "appendfilename", STR, appendfilename, "", 0, 200,
               "Redis' appendfilename.", .redis = "appendfilename"),
    CONFIG_DEF("launcher", "appenddirname", STR, appenddirname, "", 0, 200, "Redis' appenddirname.",
               .redis = "appenddirname"),
    CONFIG_DEF("launcher", "format", CHOICE, format, "redis", 0, 0, "The server that was replaced.",
               .option.choices = (const char *const[]){"redis", "valkey", NULL}),
    CONFIG_DEF("launcher", "save_at_signal", CHOICE, save_at_signal, "default", 0, 0,
               "Redis' shutdown-on-sigterm.",
               .option.choices = (const char *const[]){"default", "save", "nosave", NULL}),
    CONFIG_DEF("launcher", "pid_file", STR, pid_file, "", 0, 2048, "Redis' pidfile.",
               .redis = "pidfile"),
    CONFIG_DEF("launcher", "daemonize", BOOL, daemonize, "false", 0, 0, "Redis' daemonize."),
    CONFIG_DEF("launcher", "debug", CHOICE, debug, "no", 0, 0, "Redis' enable-debug-command.",
               .option.choices = protection_choices, .redis = "enable-debug-command"),
    CONFIG_DEF("launcher", "module", CHOICE, module, "no", 0, 0, "Redis' enable-module-command.",
               .option.choices = protection_choices, .redis = "enable-module-command"),
    CONFIG_DEF("launcher", "renames", STR, renames, "", 0, OPTION_TEXT_MAX - 1,
               "Redis' rename-command, as in acl/renames.h.", .secret = true),
    CONFIG_DEF("launcher", "lacks_databases", BOOL, lacks_databases, "false", 0, 0,
               "True if Redis' databases is above 16."),
    {0},
};
#undef CONFIG_VALUES

static const struct config_table launcher_table = {.defs = launcher_settings,
                                                   .values_bytes = sizeof(struct launcher_config),
                                                   .check = check_launcher_config};

bool launcher_is_used(const struct config *config)
{
    return ini_find(config_sources(config), "launcher", "save") != NULL;
}

static const struct launcher_config *launcher_config_of(const struct config *config)
{
    static const struct launcher_config unused = {
        .pid_file = "", .renames = "", .debug = ENABLED_FOR_ALL, .module = ENABLED_FOR_ALL};

    return launcher_is_used(config) ? config_values(config, &launcher_table) : &unused;
}

static int check_launcher_config(const struct config *config, struct error *error)
{
    const struct launcher_config *own = launcher_config_of(config);

    if (config->server.persistence_enabled || !own->appendonly) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "persistence cannot be turned on at run time. Restart with this directive");
}

static void get_working_dir(const struct config *config, const struct config_key *key, char *ret)
{
    (void)key;
    snprintf(ret, OPTION_TEXT_MAX, "%.4000s", config_working_dir(config));
}

int launcher_add_settings(struct config *config, char *const *environment, struct error *error)
{
    struct config_key *key;

    (void)environment;
    if (!launcher_is_used(config)) return 0;
    config_find(config, "server.persistence_enabled")->def.redis = NULL;
    config_find(config, "log.file")->def.apply = NULL; /* Redis lets no client choose that file. */
    if ((key = config_find(config, "snapshot.entries")) != NULL) key->def.redis = NULL;
    if ((key = config_find(config, "persistence.dir")) != NULL) key->def.get = get_working_dir;
    return config_add_table(config, &launcher_table, error);
}

/* ---- DEBUG and PLUGIN LOAD ------------------------------------------------------------------- */

bool launcher_permits(struct call *call)
{
    const struct launcher_config *own = launcher_config_of(server_of(call)->config);
    bool is_debug = slice_begins(slice_of_text(call->command->name), "debug|");

    if (!is_debug && strcmp(call->command->name, "plugin|load") != 0) return true;
    if (protection_enables(is_debug ? own->debug : own->module, protection_route_of(call)))
        return true;
    return call_error(call,
                      "%s command not allowed. Restart the server with enable-%s-command yes, or "
                      "with local for local clients",
                      is_debug ? "DEBUG" : "PLUGIN LOAD", is_debug ? "debug" : "module");
}

/* ---- rename-command -------------------------------------------------------------------------- */

int launcher_check_renames(const struct config *config, struct error *error)
{
    return renames_check(launcher_config_of(config)->renames, error);
}

/* The node is itself the client of a trusted connection, so it uses the original names. */
static size_t execute_renamed(struct executor *x, struct session *session, struct reply *reply,
                              const struct execute_item *items, size_t n, uint64_t now_ms)
{
    struct conn *conn = conn_of(session);

    for (size_t i = 0; i < n && !conn->login.is_trusted; i++)
        renames_translate(items[i].argc, (struct loom_slice *)(uintptr_t)items[i].argv,
                          &conn->loop->batch.scratch);
    return execute_batch(x, session, reply, items, n, now_ms);
}

int launcher_load_renames(struct server *server, struct error *error)
{
    int rc = renames_load(launcher_config_of(server->config)->renames, error);

    conn_execute_batch = renames_exist ? execute_renamed : execute_batch;
    return rc;
}

/* ---- the process ----------------------------------------------------------------------------- */

int launcher_write_pid(struct server *server, struct error *error)
{
    const char *path = launcher_config_of(server->config)->pid_file;
    struct stat old;

    (void)error;
    if (*path == '\0') return 0;
    /* A new inode tells a node that is still running that the file is no longer its own. */
    if (lstat(path, &old) == 0 && S_ISREG(old.st_mode)) unlink(path);
    FILE *file = admin_of(server)->pid_file = fopen(path, "we");

    if (file == NULL || fprintf(file, "%d\n", (int)getpid()) < 0 || fflush(file) != 0)
        LOG_WARN("server", "cannot write the pid file %s: %s", path, strerror(errno));
    return 0;
}

void launcher_remove_pid(struct server *server)
{
    const char *path = launcher_config_of(server->config)->pid_file;
    FILE *file = admin_of(server)->pid_file;

    if (file == NULL) return;
    if (disk_real()->ops->size_at(disk_real(), path, fileno(file)) >= 0) unlink(path);
    fclose(file);
}

int launcher_detach(struct server *server, struct error *error)
{
    if (!launcher_config_of(server->config)->daemonize) return 0;
    int launcher = dup(STDERR_FILENO);

    if (launcher < 0) return error_set(error, LOOM_E_IO, "cannot detach: %s", strerror(errno));
    dup2(STDOUT_FILENO, STDERR_FILENO);
    if (write(launcher, "", 1) != 1) LOG_WARN("server", "the launcher has already exited");
    close(launcher);
    return 0;
}
