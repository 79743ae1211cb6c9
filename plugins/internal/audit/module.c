/* This file defines the module "audit": the [audit] settings, its statistics, and the service that
 * receives audit events. */
#include <string.h>
#include <unistd.h>

#include "core/server/module.h"
#include "plugins/internal/audit/audit_command.h"
#include "plugins/internal/audit/recorder.h"
#include "plugins/internal/doctor/api.h"

#define KEY_MIN_BYTES 16

extern const struct module audit_module;

struct audit_config {
    const char *dir, *key;
    bool required;
    uint64_t file_max_bytes;
    uint32_t keep;
};

struct auditing {
    struct recorder *recorder; /* NULL if audit.dir is empty and no audit log is written. */
    bool is_required;
};

static struct auditing *auditing_of(const struct server *server)
{
    return module_state(server, &audit_module);
}

/* ---- settings -------------------------------------------------------------------------------- */

static const char *audit_why_unused(const struct config *config, const struct config_key *key)
{
    const struct audit_config *audit_config = config_values(config, audit_module.options);

    (void)key;
    return *audit_config->dir == '\0' ? "[audit] dir is empty" : NULL;
}

static int check_audit(const struct config *config, struct error *error)
{
    const struct audit_config *audit_config = config_values(config, audit_module.options);

    if (audit_config->required && *audit_config->dir == '\0')
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid [audit] configuration: required = true needs [audit] dir to be set");
    if (*audit_config->key != '\0' && strlen(audit_config->key) < KEY_MIN_BYTES)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid [audit] key: expected at least %d bytes. Generate one with "
                         "`openssl rand -hex 32`",
                         KEY_MIN_BYTES);
    return 0;
}

/* No setting can be changed at run time, so that an audited client cannot disable auditing. */
#define CONFIG_VALUES struct audit_config
/* clang-format off */
static const struct config_def audit_settings[] = {
    CONFIG_DEF("audit", "dir", STR, dir, "", 0, 2048,
        "The directory for this node's audit log. If it is empty, audit events go only to the "
        "server log."),
    CONFIG_DEF("audit", "required", BOOL, required, "false", 0, 0,
        "If true, a login or an administrative command is refused unless its audit log entry has "
        "been written to disk.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("audit", "key", STR, key, "", 0, 512,
        "The secret HMAC key that signs audit log lines, so that they cannot be forged without "
        "it. If it is empty, a plain hash is used. Set key_file instead to read the key from a "
        "file.",
        .secret = true),
    CONFIG_DEF("audit", "file_max", SIZE, file_max_bytes, "16MiB", 4 * KIB_BYTES, TIB_BYTES,
        "The size at which an audit log file is closed and a new one is started."),
    CONFIG_DEF("audit", "keep", U32, keep, "8", 0, 100000,
        "The number of files to keep for each of the three hash chains of the audit log. 0 keeps "
        "all files."),
    {0},
};
/* clang-format on */

/* ---- events ---------------------------------------------------------------------------------- */

static enum chain chain_of(const struct audit_event *event)
{
    bool is_authenticated = event->session != NULL && event->session->authenticated;

    if (event->outcome == AUDIT_DENIED)
        return is_authenticated ? CHAIN_CLIENTS : CHAIN_UNAUTHENTICATED;
    if (event->is_ordinary) return CHAIN_CLIENTS;
    return event->kind == AUDIT_LOGIN || event->kind == AUDIT_ACCESS ? CHAIN_CLIENTS
                                                                     : CHAIN_CHANGES;
}

static bool auditing_record(struct server *server, const struct audit_event *event)
{
    const struct auditing *state = auditing_of(server);
    bool wait = state->is_required && event->outcome == AUDIT_ACCEPTED;

    if (state->recorder == NULL) return true;
    return recorder_add(state->recorder, chain_of(event), event, wait) || !wait;
}

static int auditing_open(struct server *server, struct error *error)
{
    const struct audit_config *config = config_values(server->config, audit_module.options);
    const struct chain_writer_settings settings = {config->dir, config->key, config->file_max_bytes,
                                                   config->keep};
    char message[96];

    if (*config->dir == '\0') return 0;
    auditing_of(server)->is_required = config->required;
    snprintf(message, sizeof message, "node started: loomcache " LOOM_VERSION ", pid %d, uid %u",
             (int)getpid(), (unsigned)geteuid());
    return recorder_open(&settings, server->config->node.id, config->required, message,
                         &auditing_of(server)->recorder, error);
}

static void auditing_close(struct server *server)
{
    const struct audit_event stop = {AUDIT_NODE, AUDIT_DONE, .from = "",
                                     .message = "node stopping"};
    struct recorder *recorder = auditing_of(server)->recorder;

    for (int i = 0; recorder != NULL && i < CHAINS; i++) recorder_add(recorder, i, &stop, false);
    auditing_of(server)->recorder = NULL;
    recorder_close(recorder);
}

/* ---- statistics ------------------------------------------------------------------------------ */

static void auditing_statistics(struct statistics_reader *f)
{
    const struct auditing *state = auditing_of(f->server);
    char anchor[CHAINS * CHAIN_ANCHOR_BYTES];
    struct recorder_status status = {0};

    if (state->recorder != NULL) recorder_status(state->recorder, &status);
    STATISTIC(
        f, "audit_written", status.n_written,
        COUNTER("loomcache_audit_written_total", "Number of events written to the audit log."));
    for (int i = 0; i < 2; i++)
        STATISTIC(f, i == 0 ? "audit_dropped_full" : "audit_dropped_flood",
                  i == 0 ? status.n_overflowed : status.n_rate_limited,
                  COUNTER("loomcache_audit_dropped_total",
                          "Number of events dropped from the audit log because a queue was full or "
                          "denials exceeded the rate limit."),
                  LABELS("reason", i == 0 ? "full" : "flood"));
    STATISTIC(
        f, "audit_refused", status.n_refused,
        COUNTER("loomcache_audit_refused_total",
                "Number of logins and commands refused because audit.required is set and they "
                "could not be recorded."));
    STATISTIC(
        f, "audit_failing", status.failure.code != 0,
        GAUGE("loomcache_audit_failing", "1 while the audit log cannot be written, otherwise 0."));
    if (state->recorder != NULL)
        statistics_line(f, "audit_anchor:%s", recorder_anchor(&status, anchor));
}

static void check_audit_log(struct diagnosis *d)
{
    struct recorder *recorder = auditing_of(d->server)->recorder;
    struct recorder_status status = {0};

    if (recorder != NULL) recorder_status(recorder, &status);
    if (status.failure.code != 0)
        d->report(d, FINDING_BAD, NULL,
                  "cannot write the audit log: events are delayed or lost. Check the disk of "
                  "audit.dir, and the server log");
}

static const struct doctor_check audit_checks[] = {
    {"audit_failing", check_audit_log, .is_probed = true}, {0}};

static void auditing_tick(struct server *server, uint64_t every_ms)
{
    struct recorder *recorder = auditing_of(server)->recorder;

    (void)every_ms;
    if (recorder != NULL) recorder_watch(recorder);
}

const struct module audit_module = {
    .name = "audit",
    .state_bytes = sizeof(struct auditing),
    .options =
        &(const struct config_table){audit_settings, .values_bytes = sizeof(struct audit_config),
                                     .check = check_audit, .why_unused = audit_why_unused},
    .statistics =
        (const struct statistics_source[]){{STATISTICS_LOOMCACHE, .report = auditing_statistics},
                                           {0}},
    .tick = auditing_tick,
    .start = {[MODULE_OPEN] = auditing_open},
    .stop = {[MODULE_CLOSE] = auditing_close},
    .filters = {&audit_filter},
    .services =
        (const struct service[]){{SERVICE_AUDIT, &(const struct audit_service){auditing_record}},
                                 {SERVICE_CHECKS, audit_checks},
                                 {0}},
};
