/* This file implements LOOM.CONFIG, which lists the settings of every node with their origins.
 *
 * The question of the survey is the byte ORIGINS_FORMAT. The answer is that byte, followed by
 * ORIGIN_COLUMNS strings for each setting, each of which ends with a NUL. */
#include <string.h>

#include "core/server/cmd_defs.h"
#include "core/server/survey.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/admin/describe.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/common/reply_texts.h"

#define ORIGINS_BUSY "a change of its settings is in progress"
#define ORIGINS_FORMAT "\4" /* It must differ from CLIENTS_FORMAT and APPLY_FORMAT. */
#define ORIGIN_COLUMNS 9u

static const char *const origin_columns[ORIGIN_COLUMNS] = {
    "name",          "value",      "scope",      "origin",     "pending",
    "pending_until", "redis_name", "file_value", "origin_kind"};
static const char *const origin_names[] = {ORIGIN_DEFAULT, ORIGIN_FILE, "environment",
                                           "command line", ORIGIN_CONFIG_SET};

struct origin_row {
    char origin[192], pending[OPTION_TEXT_MAX];
    const char *agreed_kind; /* The kind of origin in the cluster, or NULL. */
    const char *until;       /* The event that applies the pending value, or "" if there is none. */
};

const char *origins_edited_value(const struct config *config, const struct ini *file,
                                 const struct config_key *key, char ret[OPTION_TEXT_MAX])
{
    const struct loom_option *option = &key->def.option;
    const struct ini_entry *edited = ini_find(file, key->def.section, option->key);
    const struct ini_entry *first = ini_find(config_sources(config), key->def.section, option->key);
    struct option_value value;

    if (file->file == NULL || key->def.secret || (first != NULL && first->rank > INI_RANK_FILE))
        return NULL;
    if (edited == NULL && first != NULL && first->rank < INI_RANK_FILE) edited = first;
    const char *text = edited != NULL ? edited->value : option->default_value;

    if (option_parse(option, text, &value, NULL) == 0)
        return option_format(&value, ret, OPTION_TEXT_MAX);
    snprintf(ret, OPTION_TEXT_MAX, "%s", text);
    return ret;
}

static void add_origin_row(struct server *server, const struct ini *file,
                           const struct config_key *key, struct text *answer)
{
    struct origin_row row = {.until = ""};
    char buffer[OPTION_TEXT_MAX];
    const char *edited = origins_edited_value(server->config, file, key, buffer);
    bool is_live = key->plugin == NULL ? key->def.apply != NULL
                                       : key->def.scope == CONFIG_CLUSTER_WIDE ||
                                             (key->def.option.flags & LOOM_OPTION_LIVE);

    strcpy(row.origin, origin_names[key->origin]);
    if (config_needs_agreement(server->config, key))
        row.agreed_kind =
            admin_settings()->origin(server, key->name, row.origin, sizeof row.origin);
    if (key->is_pending) {
        snprintf(row.pending, sizeof row.pending, "%s", key->loaded);
        row.until = "all files have it";
    }
    if (edited != NULL && strcasecmp(edited, key->loaded) != 0) {
        snprintf(row.pending, sizeof row.pending, "%s", edited);
        row.until = is_live ? "a reload" : "a restart";
    }
    const char *value = key->def.secret && *key->text != '\0' ? "***" : key->text;
    const char *const cells[ORIGIN_COLUMNS] = {
        key->name,
        value,
        describe_scope(key->def.scope),
        row.origin,
        row.pending,
        row.until,
        key->def.redis != NULL ? key->def.redis : "",
        key->def.secret && *key->loaded != '\0' ? "***" : key->loaded,
        row.agreed_kind != NULL ? row.agreed_kind : origin_names[key->origin]};

    for (size_t i = 0; i < ORIGIN_COLUMNS; i++)
        text_add_bytes(answer, cells[i], strlen(cells[i]) + 1);
}

void origins_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    struct config *config = server->config;
    const struct config_key *key;
    struct ini file = {0};
    struct error ignored;

    if (!slice_equal_text(question, ORIGINS_FORMAT)) return;
    if (!config_lock_briefly(config)) {
        text_add(answer, ORIGINS_BUSY);
        return;
    }
    text_add(answer, ORIGINS_FORMAT);
    /* A file that cannot be parsed has no pending values. A reload reports its error. */
    if (config_file(config) != NULL && ini_load(config_file(config), NULL, &file, &ignored) != 0)
        file = (struct ini){0};
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++)
        if (key->def.section != NULL) add_origin_row(server, &file, key, answer);
    config_unlock(config);
    ini_free(&file);
}

static void reply_origin_rows(struct reply *reply, struct loom_slice rows)
{
    size_t header_at = reply_later(reply), n = 0;

    for (; rows.len > 0; n++) {
        reply_map(reply, ORIGIN_COLUMNS);
        for (size_t i = 0; i < ORIGIN_COLUMNS; i++) {
            struct loom_slice cell = slice_cut(&rows, '\0');

            reply_text(reply, origin_columns[i]);
            reply_bulk(reply, cell.data, cell.len);
        }
    }
    reply_array_at(reply, header_at, n);
}

static void reply_origins(struct call *call, const struct survey *survey)
{
    reply_array(call->reply, survey->n_answers);
    for (const struct survey_answer *a = survey->answers; a < survey->answers + survey->n_answers;
         a++) {
        struct loom_slice rows = a->bytes;
        const char *failure = a->failure;

        if (failure == NULL && slice_equal_text(rows, ORIGINS_BUSY)) failure = ORIGINS_BUSY;
        if (failure == NULL && !slice_take(&rows, ORIGINS_FORMAT)) failure = "unsupported";
        reply_map(call->reply, 3);
        reply_pair_text(call->reply, "node",
                        *a->node != '\0' ? a->node : server_of(call)->config->node.id);
        reply_pair_text(call->reply, "failure", failure != NULL ? failure : "");
        reply_text(call->reply, "settings");
        reply_origin_rows(call->reply, failure != NULL ? slice_of("", 0) : rows);
    }
}

void origins_run(struct call *call)
{
    if (call->argc > 2 || (call->argc == 2 && !slice_is(call->argv[1], "local")))
        call_syntax_error(call);
    else
        survey_run(call, &admin_module, slice_of_text(ORIGINS_FORMAT), call->argc == 2,
                   reply_origins);
}
