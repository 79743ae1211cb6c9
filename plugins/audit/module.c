/* This file defines the module "audit": the [audit] settings, its statistics, and the hook that
 * receives audit events. */
#include <string.h>
#include <unistd.h>

#include "core/server/module.h"
#include "plugins/audit/audit_command.h"
#include "plugins/audit/recorder.h"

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

static int check_audit(const struct config *config, struct error *error)
{
    const struct audit_config *own = config_values(config, audit_module.options);

    if (own->required && *own->dir == '\0')
        return error_set(error, LOOM_E_CONFIG, "[audit] required = true needs [audit] dir");
    if (*own->key != '\0' && strlen(own->key) < KEY_MIN_BYTES)
        return error_set(error, LOOM_E_CONFIG,
                         "[audit] key: expected at least %d bytes, as of `openssl rand -hex 32`",
                         KEY_MIN_BYTES);
    return 0;
}

/* No setting can be changed at run time, so that an audited client cannot disable auditing. */
#define CONFIG_VALUES struct audit_config
/* clang-format off */
static const struct config_row rows[] = {
    CONFIG_ROW("audit", "dir", STR, dir, "", 0, 2048,
        "Folder of this node's audit record; empty: events are in the log only."),
    CONFIG_ROW("audit", "required", BOOL, required, "false", 0, 0,
        "Refuse a login or an administrative command unless its line is on the disk."),
    CONFIG_ROW("audit", "key", STR, key, "", 0, 512,
        "Seals the lines, so that only who knows it can forge them; empty: a plain hash does. "
        "key_file names a file with it.",
        .secret = true),
    CONFIG_ROW("audit", "file_max", SIZE, file_max_bytes, "16MiB", 4 * KIB_BYTES, TIB_BYTES,
        "Size at which a chain goes on in a new file."),
    CONFIG_ROW("audit", "keep", U32, keep, "8", 0, 100000,
        "Files of each of the three chains that are kept; 0: all."),
    {0},
};
/* clang-format on */

/* ---- events ---------------------------------------------------------------------------------- */

static enum chain chain_of(const struct audit_event *event)
{
    bool is_known = event->session != NULL && event->session->authenticated;

    if (event->outcome == AUDIT_DENIED) return is_known ? CHAIN_CLIENTS : CHAIN_STRANGERS;
    if (event->is_ordinary) return CHAIN_CLIENTS;
    return event->kind == AUDIT_LOGIN || event->kind == AUDIT_ACCESS ? CHAIN_CLIENTS
                                                                     : CHAIN_CHANGES;
}

static bool auditing_record(struct server *server, const struct audit_event *event)
{
    const struct auditing *own = auditing_of(server);
    bool wait = own->is_required && event->outcome == AUDIT_ACCEPTED;

    if (own->recorder == NULL) return true;
    return recorder_add(own->recorder, chain_of(event), event, wait) || !wait;
}

static int auditing_open(struct server *server, struct error *error)
{
    const struct audit_config *config = config_values(server->config, audit_module.options);
    const struct trail_settings settings = {config->dir, config->key, config->file_max_bytes,
                                            config->keep};
    char sentence[96];

    if (*config->dir == '\0') return 0;
    auditing_of(server)->is_required = config->required;
    snprintf(sentence, sizeof sentence, "loomcache " LOOM_VERSION " starts: pid %d, uid %u",
             (int)getpid(), (unsigned)geteuid());
    return recorder_open(&settings, server->config->node.id, config->required, sentence,
                         &auditing_of(server)->recorder, error);
}

static void auditing_close(struct server *server)
{
    const struct audit_event stop = {AUDIT_NODE, AUDIT_DONE, .from = "", .what = "the node stops"};
    struct recorder *recorder = auditing_of(server)->recorder;

    for (int i = 0; recorder != NULL && i < CHAINS; i++) recorder_add(recorder, i, &stop, false);
    auditing_of(server)->recorder = NULL;
    recorder_close(recorder);
}

/* ---- statistics ------------------------------------------------------------------------------ */

static void auditing_facts(struct facts *f)
{
    const struct auditing *own = auditing_of(f->server);
    char anchor[CHAINS * CHAIN_ANCHOR_BYTES];
    struct recorder_status status = {0};

    if (own->recorder != NULL) recorder_status(own->recorder, &status);
    FACT(f, "audit_written", status.n_written,
         COUNTER("loomcache_audit_written_total", "Events that were written to the audit record."));
    for (int i = 0; i < 2; i++)
        FACT(f, i == 0 ? "audit_dropped_full" : "audit_dropped_flood",
             i == 0 ? status.n_overflowed : status.n_thinned,
             COUNTER("loomcache_audit_dropped_total",
                     "Events that are not in the audit record: a full queue, a flood of refusals."),
             LABELS("reason", i == 0 ? "full" : "flood"));
    FACT(f, "audit_refused", status.n_refused,
         COUNTER("loomcache_audit_refused_total",
                 "Logins and commands that audit.required has refused."));
    FACT(f, "audit_failing", status.failure.code != 0,
         GAUGE("loomcache_audit_failing", "1 while the audit record cannot be written."));
    if (own->recorder != NULL) facts_line(f, "audit_anchor:%s", recorder_anchor(&status, anchor));
    if (status.failure.code != 0)
        facts_problem(f, PROBLEM_WARNING, "the audit record cannot be written");
}

const struct module audit_module = {
    .name = "audit",
    .state_bytes = sizeof(struct auditing),
    .options = &(const struct config_table){rows, .values_bytes = sizeof(struct audit_config),
                                            .check = check_audit},
    .facts = (const struct fact_source[]){{FACTS_LOOMCACHE, auditing_facts, .health = true}, {0}},
    .start = {[MODULE_OPEN] = auditing_open},
    .stop = {[MODULE_CLOSE] = auditing_close},
    .command_admit = audit_command_admit,
    .command_failed = audit_command_failed,
    .audited = auditing_record,
};
