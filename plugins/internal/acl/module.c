/* This file defines the module "acl": its settings, its statistics, and its startup and shutdown
 * hooks. */
#include "core/server/module.h"

#include "core/base/log.h"
#include "core/base/random.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/acl/known_names.h"
#include "plugins/internal/doctor/api.h"

extern const struct module acl_module;
extern const struct doctor_check acl_checks[];

struct acl *acl_of(const struct server *server) { return module_state(server, &acl_module); }

/* ---- settings -------------------------------------------------------------------------------- */

enum user_storage { USERS_WITH_DATA, USERS_IN_CONFIG };

struct acl_config {
    const char *file, *second_password;
    uint32_t storage; /* An enum user_storage. */
    /* These settings can be changed at run time. */
    uint32_t pubsub_default, log_max, login_delay_ms;
};

static const struct acl_config *acl_config(const struct config *config)
{
    return config_values(config, acl_module.options);
}

static int acl_apply(struct server *server, struct error *error)
{
    const struct acl_config *settings = acl_config(server->config);
    struct acl *acl = acl_of(server);

    (void)error;
    STORE_RELAXED(acl->user_table.all_channels, settings->pubsub_default != 0);
    STORE_RELAXED(acl->denials.n_max, settings->log_max);
    STORE_RELAXED(acl->throttle.delay_ms, settings->login_delay_ms);
    return 0;
}

static int apply_second_password(struct server *server, struct error *error)
{
    static const char name[] = "server.second_password";

    if (error == NULL) return 0; /* A refused change has not been activated. */
    const struct config_key *key = config_find(server->config, name);

    /* A tool that restores the output of CONFIG GET sets an unused second password to "". */
    if (key->origin == CONFIG_FROM_CLIENT && (*key->text != '\0' || *key->loaded != '\0'))
        return error_set(error, LOOM_E_CONFIG, "set it in the configuration, and send SIGHUP");
    return user_table_set_password(&acl_of(server)->user_table, name, error);
}

static int acl_reloaded(struct server *server, const struct ini *sources, struct error *error)
{
    int rc = user_table_reload(&acl_of(server)->user_table, sources, error);

    update_queue_wake(acl_of(server));
    return rc;
}

/* The members of a cluster learn of each other's changes only through the data. */
static int check_acl_config(const struct config *config, struct error *error)
{
    const struct config_key *is_member = config_find(config, "cluster.enabled");

    if (acl_config(config)->storage == USERS_WITH_DATA || is_member == NULL ||
        !is_member->value.as.boolean)
        return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "acl.storage = config needs a standalone node, because a cluster replicates "
                     "its users with the data. Remove the setting");
}

static const char *const pubsub_choices[] = {"resetchannels", "allchannels", NULL};
static const char *const storage_choices[] = {"data", "config", NULL};

#define CONFIG_VALUES struct acl_config
/* clang-format off */
static const struct config_def acl_settings[] = {
    CONFIG_DEF("server", "second_password", STR, second_password, "", 0, 512,
        "Another password of the default user, for use while server.requirepass is being "
        "replaced. It has the same format. Use second_password_file to read it from a file. "
        "SIGHUP can change it, but CONFIG SET cannot.",
        .secret = true, .apply = apply_second_password, .always_applied = true),
    CONFIG_DEF("acl", "file", STR, file, "", 0, 1024,
        "The path of an ACL file in the Redis format. Empty means that no file is used. Users "
        "that exist only on this node can instead be defined in a [users] section, as name = "
        "rules.",
        .redis = "aclfile"),
    CONFIG_DEF("acl", "storage", CHOICE, storage, "data", 0, 0,
        "Where the users that commands change are stored. If it is \"data\", they are persisted "
        "and backed up with the keys. A cluster requires that value. If it is \"config\", each "
        "start takes the users from the configuration, as in Redis, and only ACL SAVE to acl.file "
        "keeps a change. Without that file, commands can change the users of [users] until the "
        "next start, and SIGHUP does not reload them.",
        .option.choices = storage_choices),
    CONFIG_DEF("acl", "pubsub_default", CHOICE, pubsub_default, "resetchannels", 0, 0,
        "The pub/sub channels that a new user may access: none (resetchannels) or all "
        "(allchannels).",
        .option.choices = pubsub_choices, .apply = acl_apply, .redis = "acl-pubsub-default",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("acl", "log_max", U32, log_max, "128", 0, 100000,
        "The maximum number of entries that ACL LOG keeps. 0 keeps no entries.",
        .apply = acl_apply, .redis = "acllog-max-len"),
    CONFIG_DEF("acl", "login_delay", MS, login_delay_ms, "100ms", 0, 10000,
        "After 16 wrong passwords for one user, a client address gets only one further attempt "
        "per this interval. 0 disables login throttling.",
        .apply = acl_apply),
    {0},
};
/* clang-format on */

/* ---- startup and shutdown -------------------------------------------------------------------- */

static int acl_prepare(struct server *server, struct error *error)
{
    struct acl *acl = acl_of(server);

    acl->server = server;
    acl->user_table.path = acl_config(server->config)->file;
    acl->user_table.is_stored_in_config = acl_config(server->config)->storage == USERS_IN_CONFIG;
    acl->state.lease_expiry_ns = ACL_NO_EXPIRY;
    random_entropy(&acl->throttle.seed, sizeof acl->throttle.seed);
    server->logins = &auth_ops;
    metadata_install(&acl->metadata, server->store);
    acl_apply(server, error);
    return user_table_open(&acl->user_table, server, error);
}

/* acl_load() runs after the WAL and the cluster have been opened and before any client is
 * accepted. */
static int acl_load(struct server *server, struct error *error)
{
    update_queue_open(acl_of(server));
    return acl_state_open(acl_of(server), error);
}

/* warn_of_default() warns if the default user is not the one that the operator probably expects. */
static void warn_of_default(struct user_table *table, const struct config *config)
{
    struct user *user = user_table_find(table, USER_DEFAULT, NULL);

    pthread_mutex_lock(&table->edit_lock);
    if (user != table->builtin && *config->server.requirepass != '\0')
        LOG_WARN("acl", "server.requirepass is ignored: the default user is defined in [users], in "
                        "the ACL file or by ACL SETUSER. Set the password there");
    bool is_overridden =
        user == table->builtin && users_find(user_table_shared(table), USER_DEFAULT) != NULL;

    if (is_overridden && user_table_has_local_password(table))
        LOG_WARN("acl", "shared default user ignored: in a cluster, server.requirepass takes "
                        "precedence over the ACL file and over ACL SETUSER default");
    else if (is_overridden)
        LOG_WARN("acl", "replicated default user ignored: it has no password and other machines "
                        "can connect to this node. This node uses server.requirepass instead");
    pthread_mutex_unlock(&table->edit_lock);
    user_drop(user);
}

/* warn_of_unknown_counterparts() finds typing errors, after which a denial would have no effect. */
static void warn_of_unknown_counterparts(void)
{
    for (size_t i = 0; i < command_stats_count(); i++) {
        const struct command *def = command_stats_at(i);
        struct loom_slice rest =
            slice_of_text(def->acl.redis_commands ? def->acl.redis_commands : "");

        while (rest.len > 0) {
            const struct loom_slice name = slice_cut(&rest, ' ');

            if (name.len > 0 && !known_command(name))
                LOG_WARN(
                    "acl",
                    "unknown Redis command in a plugin: %s names '%.*s' in "
                    ".acl.redis_commands, so no rule can deny it by that name. Tell its author",
                    def->name, CMD_SHOWN(name, 64));
        }
    }
}

static int acl_serve(struct server *server, struct error *error)
{
    struct acl *acl = acl_of(server);
    int rc = acl_state_load(acl, error);

    config_lock(server->config);
    warn_of_default(&acl->user_table, server->config);
    config_unlock(server->config);
    warn_of_unknown_counterparts();
    update_queue_wake(acl);
    return rc;
}

static void acl_detach(struct server *server) { update_queue_close(acl_of(server)); }

static void acl_close(struct server *server)
{
    struct acl *acl = acl_of(server);

    user_table_close(&acl->user_table);
    acl_state_close(&acl->state);
    denials_clear(&acl->denials);
    metadata_clear(&acl_of(server)->metadata);
}

static void acl_statistics(struct statistics_reader *f)
{
    const struct acl *acl = acl_of(f->server);
    const uint64_t *counts = acl->denials.counts;

    STATISTIC(f, "acl_access_denied_auth", LOAD_RELAXED(counts[DENIED_AUTH]),
              COUNTER("loomcache_acl_denied_logins_total",
                      "Number of logins denied because of a wrong user name or password."));
    STATISTIC(f, "acl_access_denied_cmd", LOAD_RELAXED(counts[DENIED_COMMAND]),
              COUNTER("loomcache_acl_denied_commands_total",
                      "Number of commands denied because the user may not run the command."));
    STATISTIC(f, "acl_access_denied_key", LOAD_RELAXED(counts[DENIED_KEY]),
              COUNTER("loomcache_acl_denied_keys_total",
                      "Number of commands denied because the user may not access a key."));
    STATISTIC(f, "acl_access_denied_channel", LOAD_RELAXED(counts[DENIED_CHANNEL]),
              COUNTER("loomcache_acl_denied_channels_total",
                      "Number of commands denied because the user may not access a channel."));
    STATISTIC(f, "acl_access_denied_db", LOAD_RELAXED(counts[DENIED_DB]),
              COUNTER("loomcache_acl_denied_databases_total",
                      "Number of commands denied because the user may not access a database."));
    STATISTIC(f, "acl_login_waits", LOAD_RELAXED(acl->throttle.n_waits),
              COUNTER("loomcache_acl_login_waits_total",
                      "Number of times a login was delayed because of "
                      "earlier failed logins from the same address."));
    STATISTIC(
        f, "acl_login_refusals", LOAD_RELAXED(acl->throttle.n_refusals),
        COUNTER("loomcache_acl_login_refusals_total",
                "Number of logins refused unchecked because too many logins from the same address "
                "were waiting."));
    STATISTIC(f, "acl_users_version", LOAD_RELAXED(acl->state.version),
              GAUGE("loomcache_acl_users_version",
                    "Version of the ACL users created by ACL commands, "
                    "or 0 if no command has modified users."));
    STATISTIC(f, "acl_users_confirmed", acl_state_has_lease(&acl->state, clock_monotonic_ns()),
              GAUGE("loomcache_acl_users_confirmed",
                    "1 if this node has confirmed that its ACL users are current, otherwise 0."));
}

/* A member serves no data until it has confirmed its users for the first time since it started. */
static void acl_readiness(struct statistics_reader *f)
{
    const struct server *server = f->server;

    if (f->problem == NULL || server->cluster == NULL || !LOAD_RELAXED(server->serving)) return;
    if (LOAD_RELAXED(acl_of(f->server)->state.lease_expiry_ns) == 0 &&
        server->broadcast->is_formed(server->cluster))
        statistics_problem(f, PROBLEM_WAITING,
                           "the ACL users are not confirmed yet: this node is waiting for a "
                           "majority of Raft group 0");
}

const struct module acl_module = {
    .name = "acl",
    .state_bytes = sizeof(struct acl),
    .options =
        &(const struct config_table){acl_settings, .values_bytes = sizeof(struct acl_config),
                                     .open_section = "users", .check_entry = user_table_check_entry,
                                     .check = check_acl_config, .reloaded = acl_reloaded},
    .commands = (const struct command *const[]){command_defs_acl, command_defs_loom_users, NULL},
    .statistics =
        (const struct statistics_source[]){
            {.section = STATISTICS_STATS, .report = acl_statistics},
            {.section = STATISTICS_STATS, .report = acl_readiness, .health = true},
            {0}},
    .start = {[MODULE_PREPARE] = acl_prepare, [MODULE_LOAD] = acl_load, [MODULE_SERVE] = acl_serve},
    .check_config = user_table_check_config,
    .tick = acl_state_tick,
    .services =
        (const struct service[]){{SERVICE_LOGIN, &auth_ops}, {SERVICE_CHECKS, acl_checks}, {0}},
    .stop = {[MODULE_DETACH] = acl_detach, [MODULE_CLOSE] = acl_close},
};
