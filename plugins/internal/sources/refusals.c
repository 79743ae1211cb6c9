/* This file refuses the keys of a source whose cluster-wide settings this node cannot apply, for
 * example because it lacks the section. The node would otherwise reply nil for an existing row, and
 * acknowledge writes that never reach the database. It refuses both its own clients and, while it
 * is still a leader, the commands that other nodes forward. */
#include <stdlib.h>

#include "core/command/call.h"
#include "plugins/internal/cluster/settings/api.h"
#include "plugins/internal/common/option_default.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/reserve.h"

/* A source may have an agreed prefix and another one on this node. */
#define REFUSALS_MAX (2 * SOURCES_MAX)

struct refusals {
    uint32_t n;
    struct refusal {
        char section[INI_NAME_MAX], prefix[PATTERN_BYTES_MAX + 1];
        uint8_t db;
    } all[REFUSALS_MAX];
};

static struct refusals refusals; /* sources.lock protects this list. */

struct agreed_values {
    const struct config_pair *pairs;
    size_t n;
};

/* agreed_value() returns NULL if the key has its default. */
static const char *agreed_value(struct agreed_values agreed, const char *section, const char *key)
{
    char name[CONFIG_NAME_MAX];

    snprintf(name, sizeof name, "%s.%s", section, key);
    for (size_t i = 0; i < agreed.n; i++)
        if (slice_is(agreed.pairs[i].name, name)) return agreed.pairs[i].value.data;
    return NULL;
}

static bool has_agreed_values(const struct config *config, struct agreed_values agreed,
                              const char *section)
{
    for (const struct config_def *def = sources_options.repeated->defs; def->section; def++) {
        const struct config_key *key = config_find_in(config, section, def->option.key);
        const char *text = agreed_value(agreed, section, def->option.key);

        if (def->scope != CONFIG_CLUSTER_WIDE) continue;
        if (key == NULL || !(text != NULL ? strcmp(key->text, text) == 0
                                          : option_is_default(&def->option, &key->value)))
            return false;
    }
    return true;
}

static void add_refusal(struct refusals *list, const char *section, const char *prefix, uint8_t db)
{
    if (*prefix == '\0' || list->n == REFUSALS_MAX) return;
    struct refusal *refusal = &list->all[list->n++];

    snprintf(refusal->section, sizeof refusal->section, "%s", section);
    snprintf(refusal->prefix, sizeof refusal->prefix, "%s", prefix);
    refusal->db = db;
}

static void find_refusals(const struct config *config, struct agreed_values agreed,
                          struct refusals *ret)
{
    char section[INI_NAME_MAX];

    for (const struct config_pair *pair = agreed.pairs; pair < agreed.pairs + agreed.n; pair++) {
        const char *dot = strrchr(pair->name.data, '.');

        if (!slice_begins(pair->name, SOURCE_SECTION) || strcmp(dot, ".prefix") != 0) continue;
        snprintf(section, sizeof section, "%.*s", (int)(dot - pair->name.data), pair->name.data);
        const char *db = agreed_value(agreed, section, "database");

        if (!has_agreed_values(config, agreed, section))
            add_refusal(ret, section, pair->value.data,
                        db != NULL ? (uint8_t)strtoul(db, NULL, 10) : 0);
    }
    SOURCES_EACH (source)
        if (!has_agreed_values(config, agreed, source->section))
            add_refusal(ret, source->section, source->layout->text, source->layout->db);
}

/* note_unadopted() needs both locks. */
static void note_unadopted(const struct config *config, struct source *source)
{
    const struct config_key *prefix = config_find_in(config, source->section, "prefix");
    const struct config_key *db = config_find_in(config, source->section, "database");
    const struct config_key *write = config_find_in(config, source->section, "write");

    snprintf(source->unadopted.text, sizeof source->unadopted.text, "%s", prefix->loaded);
    source->unadopted.db = (uint8_t)strtoul(db->loaded, NULL, 10);
    STORE_RELAXED(source->unadopted.exists,
                  (prefix->is_pending || db->is_pending || write->is_pending) &&
                      strcasecmp(write->loaded, "none") != 0);
}

void refusals_update(struct server *server, bool is_incomplete, const struct config_pair *pairs,
                     size_t n_pairs)
{
    struct refusals next = {0};

    config_lock(server->config);
    if (is_incomplete) find_refusals(server->config, (struct agreed_values){pairs, n_pairs}, &next);
    pthread_mutex_lock(&sources.lock);
    refusals = next;
    SOURCES_EACH (source) note_unadopted(server->config, source);
    pthread_mutex_unlock(&sources.lock);
    config_unlock(server->config);
    STORE_RELAXED(sources.has_refusals, next.n != 0);
    reserve_update();
}

uint32_t refusals_count(void)
{
    pthread_mutex_lock(&sources.lock);
    uint32_t n = refusals.n;

    pthread_mutex_unlock(&sources.lock);
    return n;
}

static bool text_matches(const char *text, struct loom_slice key)
{
    const struct key_pattern pattern = pattern_parse(text);

    return pattern_matches(&pattern, key);
}

/* refusing_section() copies the section of the call's first refused key, or returns false. SELECT
 * may be queued in a transaction, so the database of a queued command does not count. */
static bool refusing_section(const struct call *call, bool is_queued, char ret[INI_NAME_MAX])
{
    struct key_positions positions;

    *ret = '\0';
    if (call->command->first_key == 0 || (call->command->flags & COMMAND_PUBLISHES) ||
        !command_key_positions(call->command, call->argc, call->argv, &positions))
        return false;
    pthread_mutex_lock(&sources.lock);
    for (uint32_t i = 0; i < positions.n && *ret == '\0'; i++)
        for (const struct refusal *r = refusals.all; r < refusals.all + refusals.n; r++)
            if ((is_queued || r->db == call->session->db) &&
                text_matches(r->prefix, call->argv[key_positions_at(&positions, i)]))
                memcpy(ret, r->section, sizeof r->section);
    pthread_mutex_unlock(&sources.lock);
    return *ret != '\0';
}

static bool reply_refusal(struct call *call, const char *section)
{
    reply_error(call->reply,
                "TRYAGAIN this node cannot serve the keys of [%s], because it cannot apply the "
                "cluster's settings. Use another node, and run loomctl doctor",
                section);
    return false;
}

bool refusals_admit(struct call *call)
{
    char section[INI_NAME_MAX];

    return !refusing_section(call, false, section) || reply_refusal(call, section);
}

/* ---- settings that the cluster has not adopted yet ------------------------------------------- */

/* writes_unadopted_key() returns true for a write that this node's file sends to the database, but
 * the cluster's settings do not. Its client would take the OK for that promise. */
static bool writes_unadopted_key(const struct call *call, const struct source *source)
{
    bool is_queued = session_in_multi(call->session), is_unadopted = false;
    struct key_positions positions;

    if (!LOAD_RELAXED(source->unadopted.exists) || call->command->first_key == 0 ||
        !(key_uses_of(call->command, call->argc, call->argv) & KEY_STORES) ||
        !command_key_positions(call->command, call->argc, call->argv, &positions))
        return false;
    pthread_mutex_lock(&sources.lock);
    for (uint32_t i = 0; i < positions.n; i++) {
        const struct loom_slice key = call->argv[key_positions_at(&positions, i)];
        uint8_t db = source->unadopted.db;

        is_unadopted |= (is_queued || db == call->session->db) &&
                        text_matches(source->unadopted.text, key) &&
                        !(source_writes(source) && layout_has_key(source->layout, key, db));
    }
    pthread_mutex_unlock(&sources.lock);
    return is_unadopted;
}

/* ---- the filter ------------------------------------------------------------------------------ */

static bool admit_client_command(struct call *call, bool again)
{
    bool may_reply = call->session->waiting == SESSION_CLEAR;
    char section[INI_NAME_MAX];

    (void)again;
    if (reserve_refuses(call, may_reply)) return false;
    if (LOAD_RELAXED(sources.has_refusals) &&
        refusing_section(call, session_in_multi(call->session), section))
        return may_reply && reply_refusal(call, section);
    SOURCES_EACH (source) {
        if (!writes_unadopted_key(call, source)) continue;
        if (may_reply)
            reply_error(call->reply,
                        "TRYAGAIN this write would not reach the database, because the cluster has "
                        "not adopted this node's [%s] yet. Give all nodes the same section",
                        source->section);
        return false;
    }
    return true;
}

const struct command_filter refusals_filter = {.before = admit_client_command};
