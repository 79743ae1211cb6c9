/* This file defines the module "acl": its settings, its statistics, and its startup and shutdown
 * hooks. */
#include "core/server/module.h"

#include "core/base/log.h"
#include "core/base/random.h"
#include "plugins/acl/acl.h"
#include "plugins/acl/password.h"

extern const struct module acl_module;

struct acl *acl_of(const struct server *server) { return module_state(server, &acl_module); }

/* ---- settings -------------------------------------------------------------------------------- */

struct acl_config {
    const char *file;
    /* These settings can be changed at run time. */
    uint32_t pubsub_default, log_max, login_delay_ms;
};

static const struct acl_config *acl_config(const struct config *config)
{
    return config_values(config, acl_module.options);
}

static int acl_apply(struct server *server, struct error *error)
{
    const struct acl_config *own = acl_config(server->config);
    struct acl *acl = acl_of(server);

    (void)error;
    METRIC_SET(acl->directory.all_channels, own->pubsub_default != 0);
    METRIC_SET(acl->denials.n_max, own->log_max);
    METRIC_SET(acl->throttle.delay_ms, own->login_delay_ms);
    return 0;
}

static int acl_reloaded(struct server *server, const struct ini *sources, struct error *error)
{
    int rc = directory_set_own(&acl_of(server)->directory, sources, error);

    keeper_wake(acl_of(server));
    return rc != 0 ? error_wrap(error, "[users] is not applied") : 0;
}

static const char *const pubsub_choices[] = {"resetchannels", "allchannels", NULL};

#define CONFIG_VALUES struct acl_config
/* clang-format off */
static const struct config_row acl_settings[] = {
    CONFIG_ROW("acl", "file", STR, file, "", 0, 1024,
        "An ACL file, as Redis has it. Users of this node alone stand in a section [users], as "
        "name = rules.",
        .redis = "aclfile"),
    CONFIG_ROW("acl", "pubsub_default", CHOICE, pubsub_default, "resetchannels", 0, 0,
        "The channels that a new user may use: none, or all.",
        .option.choices = pubsub_choices, .apply = acl_apply, .redis = "acl-pubsub-default"),
    CONFIG_ROW("acl", "log_max", U32, log_max, "128", 0, 100000,
        "Entries of ACL LOG.", .apply = acl_apply, .redis = "acllog-max-len"),
    CONFIG_ROW("acl", "login_delay", MS, login_delay_ms, "100ms", 0, 10000,
        "After 16 wrong passwords for a user, an address gets one more try in so long. 0: at once.",
        .apply = acl_apply),
    {0},
};
/* clang-format on */

/* ---- startup and shutdown -------------------------------------------------------------------- */

static int acl_prepare(struct server *server, struct error *error)
{
    struct acl *acl = acl_of(server);

    acl->server = server;
    acl->directory.path = acl_config(server->config)->file;
    acl->ledger.sure_until_ns = FOR_EVER;
    random_entropy(&acl->throttle.seed, sizeof acl->throttle.seed);
    server->logins = &guard_ops;
    acl_apply(server, error);
    return directory_open(&acl->directory, server, error);
}

/* acl_load() runs after the WAL and the cluster have been opened and before any client is
 * accepted. */
static int acl_load(struct server *server, struct error *error)
{
    keeper_open(acl_of(server));
    return ledger_open(acl_of(server), error);
}

/* warn_of_default() warns if the default user is not the one that the operator probably expects. */
static void warn_of_default(struct directory *d, const struct config *config)
{
    struct user *user = directory_find(d, USER_DEFAULT, NULL);

    pthread_mutex_lock(&d->edit_lock);
    if (user != d->builtin && *config->server.requirepass != '\0')
        LOG_WARN("acl", "server.requirepass has no effect: the default user is defined elsewhere");
    if (user == d->builtin && users_find(directory_common(d), USER_DEFAULT) != NULL)
        LOG_WARN("acl", "the log's default user needs no password, and this node's address is "
                        "open: it goes by server.requirepass instead");
    pthread_mutex_unlock(&d->edit_lock);
    user_drop(user);
}

static int acl_serve(struct server *server, struct error *error)
{
    struct acl *acl = acl_of(server);
    int rc = ledger_load(acl, error);

    config_lock(server->config);
    warn_of_default(&acl->directory, server->config);
    config_unlock(server->config);
    keeper_wake(acl);
    return rc;
}

static void acl_detach(struct server *server) { keeper_close(acl_of(server)); }

static void acl_close(struct server *server)
{
    struct acl *acl = acl_of(server);

    directory_close(&acl->directory);
    ledger_close(&acl->ledger);
    denials_clear(&acl->denials);
}

static void acl_facts(struct facts *f)
{
    const struct acl *acl = acl_of(f->server);
    const uint64_t *counts = acl->denials.counts;

    FACT(f, "acl_access_denied_auth", METRIC_READ(counts[DENIED_AUTH]),
         COUNTER("loomcache_acl_denied_logins_total", "Logins with a wrong password or name."));
    FACT(f, "acl_access_denied_cmd", METRIC_READ(counts[DENIED_COMMAND]),
         COUNTER("loomcache_acl_denied_commands_total", "Commands that their user may not run."));
    FACT(f, "acl_access_denied_key", METRIC_READ(counts[DENIED_KEY]),
         COUNTER("loomcache_acl_denied_keys_total", "Commands refused for a key."));
    FACT(f, "acl_access_denied_channel", METRIC_READ(counts[DENIED_CHANNEL]),
         COUNTER("loomcache_acl_denied_channels_total", "Commands refused for a channel."));
    FACT(f, "acl_access_denied_db", METRIC_READ(counts[DENIED_DB]),
         COUNTER("loomcache_acl_denied_databases_total", "Commands refused for a database."));
    FACT(f, "acl_login_waits", METRIC_READ(acl->throttle.n_waits),
         COUNTER("loomcache_acl_login_waits_total",
                 "Times that a login was put off, since others from its address had failed."));
    FACT(f, "acl_login_refusals", METRIC_READ(acl->throttle.n_refusals),
         COUNTER("loomcache_acl_login_refusals_total",
                 "Logins that were not tried, since too many from their address waited."));
    FACT(f, "acl_users_version", METRIC_READ(acl->ledger.version),
         GAUGE("loomcache_acl_users_version", "Of the users that commands have made; 0: none."));
    FACT(f, "acl_users_confirmed", ledger_is_sure(&acl->ledger, clock_monotonic_ns()),
         GAUGE("loomcache_acl_users_confirmed", "1: the node knows its users to be the log's."));
}

const struct module acl_module = {
    .name = "acl",
    .state_bytes = sizeof(struct acl),
    .options =
        &(const struct config_table){acl_settings, .values_bytes = sizeof(struct acl_config),
                                     .open_section = "users", .check_entry = directory_check_entry,
                                     .reloaded = acl_reloaded},
    .commands = (const struct command *const[]){command_rows_acl, command_rows_ledger, NULL},
    .facts = (const struct fact_source[]){{.section = FACTS_STATS, .state = acl_facts}, {0}},
    .start = {[MODULE_PREPARE] = acl_prepare, [MODULE_LOAD] = acl_load, [MODULE_SERVE] = acl_serve},
    .tick = ledger_tick,
    .hash_password = password_hash,
    .stop = {[MODULE_DETACH] = acl_detach, [MODULE_CLOSE] = acl_close},
};
