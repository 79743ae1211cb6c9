/* This file connects the settings record to this node's configuration. It reads the files' values,
 * and applies a record, with a safe substitute for each value that this node cannot use. */
#include <inttypes.h>
#include <string.h>

#include "core/base/log.h"
#include "core/plugin/builds.h"
#include "core/server/audit.h"
#include "plugins/internal/cluster/settings/settings_private.h"
#include "plugins/internal/common/option_default.h"
#include "plugins/internal/plugin_safety/crash_marker.h"
#include "plugins/internal/plugin_safety/preflight.h"

static bool is_policy(const struct config_key *key)
{
    return key->def.can_evict && key->def.option.type == LOOM_OPT_STR;
}

static bool is_volatile(const char *policy)
{
    return slice_begins(slice_of_text(policy), "volatile-");
}

static bool is_default_of(const struct config_key *key, const char *text)
{
    struct option_value value;

    return strcmp(text, key->def.option.default_value) == 0 ||
           (option_parse(&key->def.option, text, &value, NULL) == 0 &&
            option_is_default(&key->def.option, &value));
}

/* load_policy() returns NULL if the plugin is missing. It needs the lock of the configuration. */
static const struct plugin *load_policy(struct config *config, const char *policy,
                                        struct error *error)
{
    const struct plugin *plugin;
    struct error ignored;

    if (*policy == '\0' || config_load_plugin(config, PLUGIN_EVICTION, config_policy_plugin(policy),
                                              &plugin, error != NULL ? error : &ignored) != 0)
        return NULL;
    return plugin;
}

/* setting_of() gives a policy LoomCache's name, so that two names for it do not differ. */
static struct setting setting_of(struct config *config, const struct config_key *key,
                                 const char *text)
{
    const struct plugin *plugin = is_policy(key) ? load_policy(config, text, NULL) : NULL;
    const struct loom_eviction_ops *ops = plugin != NULL ? plugin->ops : NULL;
    uint8_t never_evicts = SETTING_NEVER_EVICTS | SETTING_FILE_NEVER_EVICTS;

    if (plugin != NULL && !is_volatile(text)) text = plugin->name;
    return (struct setting){key->name, text, text, .flags = ops && !ops->evict ? never_evicts : 0};
}

/* ---- this node's own values ------------------------------------------------------------------ */

static void notify_observer(struct settings *s)
{
    const struct settings_observer *observer = service_find(SERVICE_SETTINGS_OBSERVER);
    struct text pairs = {0};

    SETTINGS_EACH (setting, settings_fields_of(&s->protocol.record).list) {
        const struct config_pair pair = {slice_of_text(setting.name), slice_of_text(setting.value),
                                         false};

        if (strcmp(setting.value, SETTING_DEFAULT) != 0) text_add_bytes(&pairs, &pair, sizeof pair);
    }
    if (observer != NULL && !pairs.failed)
        observer->applied(s->server, s->is_incomplete, (const void *)pairs.at,
                          pairs.used / sizeof(struct config_pair));
    text_free(&pairs);
}

/* An edit stays pending until the other members use it too, because one may be the leader. */
struct text settings_read_files(struct settings *s)
{
    const struct loom_slice list = settings_fields_of(&s->protocol.record).list;
    struct config *config = s->server->config;
    struct text files = {0};
    bool has_pending_edit = false, has_changed = false;
    struct config_key *key;

    config_lock(config);
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        if (!config_needs_agreement(config, key) || *key->name == '\0' ||
            config_why_unused(config, key) != NULL)
            continue;
        const struct setting agreed = setting_find(list, key->name);
        struct setting own = {.value = SETTING_DEFAULT};

        if (key->loaded_origin != CONFIG_FROM_DEFAULT || !is_default_of(key, key->loaded)) {
            own = setting_of(config, key, key->loaded);
            setting_put(&files, &own);
        }
        bool was_pending = key->is_pending;

        key->is_pending = (s->protocol.record.used > 0 && strcmp(own.value, agreed.value) != 0 &&
                           strcmp(own.value, agreed.file_value) != 0) ||
                          (was_pending && !s->protocol.is_spread);
        has_changed |= key->is_pending != was_pending;
        has_pending_edit |= key->is_pending;
    }
    config_unlock(config);
    cluster_note_pending_edit(s->server->cluster, has_pending_edit);
    if (has_changed) notify_observer(s);
    return files;
}

/* ---- a command ------------------------------------------------------------------------------- */

static void add_staged(void *settings, const struct config_key *key, const char *text)
{
    struct settings *s = settings;
    struct config *config = s->server->config;
    struct setting change = setting_of(config, key, text);
    const struct plugin *plugin = is_policy(key) ? load_policy(config, text, NULL) : NULL;
    bool is_local = !config_needs_agreement(config, key);

    if (is_default_of(key, change.value)) change.flags |= SETTING_IS_DEFAULT;
    /* Any member may have a new build of a third-party policy. */
    s->needs_record |= is_local || (plugin != NULL && plugin->content_hash != 0);
    change.author = config->node.id;
    setting_put(is_local ? &s->local : &s->changes, &change);
}

/* check_protection() refuses a change of a protected setting that this node does not allow for the
 * client. `client` is the text of struct settings_request. */
static int check_protection(struct config *config, const char *name, const char *client,
                            struct error *error)
{
    enum client_route route = client[1] > '0' ? (enum client_route)(client[1] - '0') : ROUTE_REMOTE;

    config_lock(config);
    const struct config_key *key = config_find(config, name);
    bool is_protected = key != NULL && config_is_protected(key->plugin, &key->def.option);

    config_unlock(config);
    if (!is_protected || protection_is_lifted(config, route)) return 0;
    return error_set(error, LOOM_E_CONFIG, CONFIG_PROTECTED_ERROR, name);
}

static int try_request(struct settings *s, const struct settings_request *request, size_t *ret_at,
                       struct error *error)
{
    struct preflight checks = {0};
    int rc;

    do {
        preflight_enter(&checks);
        rc = config_set_agreed(s->server->config, request->pairs, request->n_pairs,
                               &(struct config_trial){add_staged, s}, ret_at, error);
    } while (preflight_await(&checks));
    preflight_free(&checks);
    return rc;
}

int settings_stage(struct settings *s, const struct settings_request *request, size_t *ret_at,
                   struct error *error)
{
    struct config *config = s->server->config;
    int rc = 0;

    s->needs_record = request->flags & SETTINGS_REPEATED;
    if (!(request->flags & SETTINGS_RESET)) rc = try_request(s, request, ret_at, error);
    /* A reset also takes the name of an override whose plugin has been uninstalled. */
    for (size_t i = 0; (request->flags & SETTINGS_RESET) && rc == 0 && i < request->n_pairs; i++) {
        char name[CONFIG_NAME_MAX];

        snprintf(name, sizeof name, "%.*s", CMD_SHOWN(request->pairs[i].name, sizeof name - 1));
        if (request->pairs[i].value.len == 0 &&
            setting_find(settings_fields_of(&s->protocol.record).list, name).version == 0)
            rc = error_set(error, LOOM_E_CONFIG, "unknown setting '%s'", PRINTABLE(64, name));
        setting_put(&s->changes, &(struct setting){.name = name});
    }
    SETTINGS_EACH (setting, settings_fields_of(&s->protocol.record).list)
        if (request->n_pairs == 0 && *setting.author != '\0')
            setting_put(&s->changes, &(struct setting){.name = setting.name});
    /* config_set() has not seen a reset, or the options of a plugin that was loaded since. */
    SETTINGS_EACH (change, text_bytes(&s->changes))
        if (rc == 0) rc = check_protection(config, change.name, request->client, error);
    SETTINGS_EACH (change, text_bytes(&s->local))
        if (rc == 0) rc = check_protection(config, change.name, request->client, error);
    if (rc == 0 && (s->changes.failed || s->local.failed))
        return error_set(error, LOOM_E_NOMEM, "out of memory");
    return rc;
}

/* ---- a record -------------------------------------------------------------------------------- */

/* If the setters refuse a record, it is tried again without these parts. */
enum { WITHOUT_PLUGINS = 1, WITHOUT_SOURCES = 2, FALLBACKS = 4 };

/* A plan holds the values that this node would use for a record. */
struct plan_of_values {
    unsigned fallback;
    const char *failure; /* The error of the attempt without a fallback. */
    double scale;        /* The factor for the limits of the databases. */
    struct text values, unapplied, changes;
};

/* find_key() also loads the eviction plugin whose option the name is. It needs the lock. */
static struct config_key *find_key(struct config *config, const char *name)
{
    struct loom_slice rest = slice_of_text(name);
    char policy[OPTION_KEY_MAX];

    if (config_find(config, name) == NULL && slice_take(&rest, "eviction.")) {
        snprintf(policy, sizeof policy, "%.*s", (int)strcspn(rest.data, "."), rest.data);
        load_policy(config, policy, NULL);
    }
    struct config_key *key = config_find(config, name);

    return key != NULL && config_needs_agreement(config, key) ? key : NULL;
}

static bool is_database_limit(const struct config_key *key)
{
    return key->def.can_evict && key->def.scope == CONFIG_CLUSTER_WIDE && !is_policy(key);
}

static uint64_t bytes_of(const struct config_key *key, const char *text)
{
    struct option_value value = {0};

    return option_parse(&key->def.option, text, &value, NULL) == 0 ? value.as.integer : 0;
}

/* scale_for() leaves half of the node's limit to the databases that share it. A limit that no
 * record has set is that of the sources' state. The function needs the lock. */
static double scale_for(const struct settings *s, struct loom_slice list)
{
    struct config *config = s->server->config;
    uint64_t own_bytes = config->storage.max_memory_bytes, sum = 0;
    const struct config_key *key;

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        if (!is_database_limit(key)) continue;
        uint64_t bytes = bytes_of(key, setting_find(list, key->name).value);

        if (bytes == 0 &&
            bytes_of(key, setting_find(text_bytes(&s->applied), key->name).value) == 0)
            bytes = key->value.as.integer;
        sum += bytes;
    }
    return own_bytes != 0 && sum > own_bytes ? (double)own_bytes / 2 / (double)sum : 1;
}

/* A build that has crashed may have been corrected, which the change will then load. */
static bool can_use_policy(struct config *config, const char *policy, struct error *why)
{
    const struct plugin *plugin = load_policy(config, policy, why);

    return plugin != NULL && (crash_marker_check(plugin, why) == 0 || registry_is_outdated(plugin));
}

/* substitute() returns the value that this node uses in place of next->value and sets *why, or
 * returns NULL. A substitute for a policy protects the same keys. The function needs the lock. */
static const char *substitute(struct config *config, const struct plan_of_values *plan,
                              const struct config_key *key, const struct setting *next,
                              const char *present, char buffer[24], struct error *why)
{
    bool is_default = strcmp(next->value, SETTING_DEFAULT) == 0 || *next->value == '\0';
    bool is_source = slice_begins(slice_of_text(key->name), "source.");
    bool is_refused = strcmp(next->value, present) != 0 &&
                      (plan->fallback & (is_source ? WITHOUT_SOURCES : WITHOUT_PLUGINS));

    error_set(why, LOOM_E_CONFIG, "%s", plan->failure);
    if (is_refused && (is_source || key->plugin != NULL)) return present;
    if (is_policy(key) && !is_default && (!can_use_policy(config, next->value, why) || is_refused))
        return substitute_policy(next->value, next->flags & SETTING_NEVER_EVICTS);
    if (plan->scale == 1 || !is_database_limit(key) || bytes_of(key, next->value) == 0) return NULL;
    error_set(why, LOOM_E_CONFIG,
              "the limits of the databases add up to more than its [storage] max_memory of %" PRIu64
              " bytes",
              config->storage.max_memory_bytes);
    uint64_t bytes = (uint64_t)(plan->scale * (double)bytes_of(key, next->value) + 0.5);

    /* A limit of 0 would expose the database to the node's policy. */
    return option_format(&(struct option_value){LOOM_OPT_SIZE, .as.integer = bytes + (bytes == 0)},
                         buffer, 24);
}

/* plan_setting() needs the lock. */
static void plan_setting(const struct settings *s, struct plan_of_values *plan, struct setting next)
{
    struct config *config = s->server->config;
    const struct setting present = setting_find(text_bytes(&s->applied), next.name);
    bool is_default = strcmp(next.value, SETTING_DEFAULT) == 0;
    const struct config_key *key =
        is_default ? config_find(config, next.name) : find_key(config, next.name);
    struct setting unapplied = {.name = next.name, .version = next.version != 0 ? next.version : 1};
    struct error why;
    char buffer[24];

    if (key == NULL && !is_default) {
        unapplied.value =
            "the setting is unknown there, because its section or its plugin is missing";
        setting_put(&plan->unapplied, &unapplied);
    }
    if (key == NULL || config_why_unused(config, key) != NULL) return;
    unapplied.file_value = substitute(config, plan, key, &next, present.value, buffer, &why);
    if (unapplied.file_value != NULL) {
        unapplied.value = why.text;
        setting_put(&plan->unapplied, &unapplied);
        next.value = unapplied.file_value;
    }
    setting_put(&plan->values, &next);
    /* A policy that is set again is applied again, which loads a new build. */
    if (strcmp(next.value, present.value) == 0 &&
        !(is_policy(key) && next.version > present.version))
        return;
    if (strcmp(next.value, SETTING_DEFAULT) == 0) next.value = key->def.option.default_value;
    setting_put(&plan->changes, &next);
}

/* set_values() changes all settings in one atomic step, or only tries that. */
static int set_values(struct config *config, const struct text *changes, bool is_trial,
                      struct error *error)
{
    struct text pairs = {0};
    size_t at;

    /* The options of a policy come first, so that a newly selected policy starts with them. */
    for (int is_option = 1; is_option >= 0; is_option--)
        SETTINGS_EACH (change, text_bytes(changes)) {
            const struct config_pair pair = {slice_of_text(change.name),
                                             slice_of_text(change.value), false};
            bool is_of_policy =
                slice_begins(pair.name, "eviction.") && !slice_is(pair.name, "eviction.policy");

            if (is_of_policy == is_option) text_add_bytes(&pairs, &pair, sizeof pair);
        }
    struct config_trial trial = {0};
    int rc = changes->failed || pairs.failed ? error_set(error, LOOM_E_NOMEM, "out of memory") : 0;

    if (rc == 0 && pairs.used > 0)
        rc = config_set_agreed(config, (const void *)pairs.at,
                               pairs.used / sizeof(struct config_pair), is_trial ? &trial : NULL,
                               &at, error);
    text_free(&pairs);
    return rc;
}

static void plan_free(struct plan_of_values *plan)
{
    text_free(&plan->values);
    text_free(&plan->unapplied);
    text_free(&plan->changes);
}

enum attempt { ONLY_TRY, APPLY, TRY_AND_APPLY };

static int try_plans(struct settings *s, struct loom_slice list, const struct text *local,
                     enum attempt attempt, struct plan_of_values *plan, struct error *error)
{
    struct config *config = s->server->config;
    struct error later = {0};
    int rc = LOOM_E_CONFIG;

    config_lock(config);
    *plan =
        (struct plan_of_values){.failure = "", .scale = local->used > 0 ? 1 : scale_for(s, list)};
    for (; rc != 0 && rc != LOOM_E_NOMEM && plan->fallback < FALLBACKS; plan->fallback++) {
        struct error *why = plan->fallback == 0 ? error : &later;

        plan_free(plan);
        text_add_bytes(&plan->changes, local->at, local->used);
        SETTINGS_EACH (next, list) plan_setting(s, plan, next);
        SETTINGS_EACH (present, text_bytes(&s->applied))
            if (setting_find(list, present.name).version == 0)
                plan_setting(s, plan, setting_find(list, present.name));
        plan->changes.failed |= plan->values.failed || plan->unapplied.failed;
        rc = attempt != APPLY ? set_values(config, &plan->changes, true, why) : 0;
        if (rc == 0 && attempt != ONLY_TRY) rc = set_values(config, &plan->changes, false, why);
        plan->failure = error->text;
        if (preflight_is_waiting()) break;
    }
    config_unlock(config);
    return rc != 0 ? error->code : 0;
}

/* find_plan() sets *plan to the first plan that the setters accept. The caller frees it. */
static int find_plan(struct settings *s, struct loom_slice list, const struct text *local,
                     enum attempt attempt, struct plan_of_values *plan, struct error *error)
{
    struct preflight checks = {0};
    int rc;

    *plan = (struct plan_of_values){0};
    do {
        plan_free(plan);
        preflight_enter(&checks);
        rc = try_plans(s, list, local, attempt, plan, error);
    } while (preflight_await(&checks));
    preflight_free(&checks);
    return rc;
}

/* local_for() returns the local changes that belong to a record, if this node's command made it. */
static const struct text *local_for(const struct settings *s, struct loom_slice record)
{
    static const struct text none;
    const struct settings_protocol *p = &s->protocol;

    return !p->is_edit && slice_equal(record, text_bytes(&p->next)) ? &s->local : &none;
}

/* The setting is found by its name, because this plugin does not depend on the admin plugin. */
bool settings_are_socket_only(struct config *config)
{
    config_lock(config);
    const struct config_key *key = config_find(config, "server.admin_socket_only");
    bool is_set = key != NULL && key->value.as.boolean;

    config_unlock(config);
    return is_set;
}

/* admit_change() audits a command that another node has received, and checks it against this node's
 * server.admin_socket_only and server.enable_protected_configs. */
static int admit_change(struct settings *s, const struct settings_fields *next, const char *client,
                        struct error *error)
{
    struct loom_slice user = slice_of_text(client + strnlen(client, 2));
    const struct loom_slice node = slice_cut(&user, ' '), address = slice_cut(&user, ' ');
    char from[64];
    int rc = 0;

    if (*client != '1' && settings_are_socket_only(s->server->config))
        rc = error_set(error, LOOM_E_UNSUPPORTED,
                       "server.admin_socket_only is set here, but not on %.*s",
                       CMD_SHOWN(node, 128));
    SETTINGS_EACH (change, next->list)
        if (rc == 0 && change.version == next->version)
            rc = check_protection(s->server->config, change.name, client, error);
    const struct audit_event event = {AUDIT_CONFIG, rc != 0 ? AUDIT_DENIED : AUDIT_ACCEPTED,
                                      .user = user, .from = from};

    snprintf(from, sizeof from, "%.*s", CMD_SHOWN(address, sizeof from - 1));
    SETTINGS_EACH (change, next->list)
        if (change.version == next->version &&
            !audit_report(s->server, &event, "config|set %s %s, through %.*s", change.name,
                          change.value, CMD_SHOWN(node, 128)))
            return error_set(error, LOOM_E_IO, AUDIT_REFUSAL);
    return rc;
}

/* A value that is already missing here does not block other changes, so a rollback can complete. */
int settings_validate(void *settings, struct loom_slice record, const char *client,
                      struct error *error)
{
    struct settings *s = settings;
    const struct settings_fields next = settings_record_parse(record);
    struct plan_of_values plan;
    int rc = find_plan(s, next.list, local_for(s, record), ONLY_TRY, &plan, error);

    SETTINGS_EACH (missing, text_bytes(&plan.unapplied))
        if (rc == 0 && (missing.version == next.version ||
                        (*missing.file_value != '\0' &&
                         !strcmp(setting_find(text_bytes(&s->unapplied), missing.name).value,
                                 SETTING_DEFAULT))))
            rc = error_set(error, LOOM_E_CONFIG, "%s: %s", missing.name, missing.value);
    plan_free(&plan);
    return rc == 0 && *client != '\0' ? admit_change(s, &next, client, error) : rc;
}

/* A build that lacks an option keeps its value for a return of the previous build. That value must
 * end with the setting, as it does on a member that has restarted. This needs the lock. */
static void forget_hidden_options(struct config *config, const struct plan_of_values *plan)
{
    char name[CONFIG_NAME_MAX];
    struct config_key *key;

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        if (key->plugin == NULL || *key->name != '\0' || !config_needs_agreement(config, key))
            continue;
        snprintf(name, sizeof name, "%.60s.%.47s", key->plugin->section, key->def.option.key);
        if (setting_find(text_bytes(&plan->values), name).version == 0)
            key->origin = CONFIG_FROM_DEFAULT;
    }
}

/* note_plan() logs the changes, and records their origin. */
static void note_plan(struct settings *s, const struct plan_of_values *plan)
{
    struct config *config = s->server->config;

    config_lock(config);
    forget_hidden_options(config, plan);
    SETTINGS_EACH (next, text_bytes(&plan->values)) {
        struct config_key *key = config_find(config, next.name);

        if (key != NULL)
            key->origin = *next.author != '\0'                       ? CONFIG_FROM_CLIENT
                          : strcmp(next.value, SETTING_DEFAULT) != 0 ? CONFIG_FROM_FILE
                                                                     : CONFIG_FROM_DEFAULT;
        if (strcmp(next.value, setting_find(text_bytes(&s->applied), next.name).value) != 0)
            LOG_INFO("config", "cluster-wide setting applied: %s = %.200s, from %s%s", next.name,
                     next.value, *next.author != '\0' ? "CONFIG SET at " : "the members' files",
                     next.author);
    }
    config_unlock(config);
    SETTINGS_EACH (missing, text_bytes(&plan->unapplied))
        if (strcmp(setting_find(text_bytes(&s->unapplied), missing.name).value, missing.value) != 0)
            LOG_WARN("config", "cluster-wide setting not applied: %s: %s. Run loomctl doctor",
                     missing.name, missing.value);
}

int settings_apply(void *settings, struct loom_slice record, uint64_t *ret_version,
                   struct error *error)
{
    struct settings *s = settings;
    const struct settings_fields next = settings_record_parse(record);
    const struct text *local = local_for(s, record);
    /* A failed setter is rolled back, which clients may notice, so a retry begins with a trial. */
    enum attempt attempt = next.id == s->attempted_id ? TRY_AND_APPLY : APPLY;
    struct plan_of_values plan;
    int rc = find_plan(s, next.list, local, attempt, &plan, error);

    if (rc != 0 && local->used > 0) {
        s->local_error = *error;
        plan_free(&plan);
        rc = find_plan(s, next.list, &(struct text){0}, attempt, &plan, error);
    }
    if (local->used > 0) text_free(&s->local);
    s->attempted_id = next.id;
    if (rc == 0) note_plan(s, &plan);
    if (rc == 0) settings_publish(&s->protocol, &s->applied, &plan.values);
    if (rc == 0) settings_publish(&s->protocol, &s->unapplied, &plan.unapplied);
    plan_free(&plan);
    SETTINGS_EACH (missing, text_bytes(&s->unapplied))
        if (missing.version > *ret_version) *ret_version = missing.version;
    s->is_incomplete = rc != 0 || s->unapplied.used > 0;
    notify_observer(s);
    return rc;
}
