/* This file connects the lists of settings to this node's configuration and data directory.
 *
 *   the file `settings`   "loomcache settings 2\n" | u64 storage.max_memory |
 *                         u64 storage.max_items | the agreed list | u32 CRC32C of all that */
#include <errno.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/pack.h"
#include "core/server/audit.h"
#include "plugins/internal/acl/disk_bounded.h"
#include "plugins/internal/cluster/settings/settings_private.h"

#define SETTINGS_FILE "settings"
#define SETTINGS_HEADER "loomcache settings 2\n"
#define LIMITS_BYTES (8 * SETTINGS_LIMITS)
#define SETTINGS_FILE_BYTES (sizeof SETTINGS_HEADER + LIMITS_BYTES + SETTING_LIST_BYTES_MAX + 4)
#define STORE_RETRY_MS 1000u

/* replace_list() takes *from over. A new list is reported to the other nodes at once. */
static void replace_list(struct settings *s, struct text *to, struct text *from)
{
    if (!from->failed && !slice_equal(text_bytes(to), text_bytes(from))) {
        struct text old = *to;

        pthread_mutex_lock(&s->lock);
        *to = *from;
        pthread_mutex_unlock(&s->lock);
        *from = old;
        s->next_report_ms = s->next_proposal_ms = s->next_replicas_ms = 0;
    }
    text_free(from);
}

void settings_adopt(struct settings *s, struct text *list) { replace_list(s, &s->agreed, list); }

/* ---- the files ------------------------------------------------------------------------------- */

static bool has_default_in_file(const struct config_key *key)
{
    const struct loom_option *option = &key->def.option;
    struct option_value value;

    return strcmp(key->loaded, option->default_value) == 0 ||
           (option_parse(option, key->loaded, &value, NULL) == 0 &&
            option_is_default(option, &value));
}

/* Files that have Redis' name and LoomCache's name for one policy do not differ. */
static const char *value_in_file(const struct config_key *key)
{
    bool is_policy = key->def.can_evict && key->def.option.type == LOOM_OPT_STR;

    if (!is_policy || slice_begins(slice_of_text(key->loaded), "volatile-")) return key->loaded;
    return config_policy_plugin(key->loaded);
}

void settings_read_files(struct settings *s)
{
    struct config *config = s->server->config;
    const struct config_key *key;
    struct text files = {0}, alike = {0};

    config_lock(config);
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        if (key->def.scope == CONFIG_LOCAL || *key->name == '\0' ||
            config_why_unused(config, key) != NULL)
            continue;
        if (key->def.scope == CONFIG_LOCAL_ALIKE)
            setting_put(&alike, &(struct setting){.name = key->name, .value = key->text});
        else if (!has_default_in_file(key))
            setting_put(&files, &(struct setting){.name = key->name, .value = value_in_file(key)});
    }
    config_unlock(config);
    replace_list(s, &s->files, &files);
    replace_list(s, &s->alike, &alike);
}

bool settings_is_pending(const struct settings *s, const char *name)
{
    struct setting agreed = setting_find(text_bytes(&s->agreed), name);
    const char *own = setting_find(text_bytes(&s->files), name).value;

    return s->agreed.used > 0 && strcmp(own, agreed.file_value) != 0 &&
           strcmp(own, agreed.value) != 0;
}

/* ---- applying -------------------------------------------------------------------------------- */

/* find_key() also loads the eviction plugin whose option the name is. It needs the lock. */
static int find_key(struct config *config, const struct setting *setting, struct config_key **ret,
                    struct error *error)
{
    struct loom_slice rest = slice_of_text(setting->name);
    char name[OPTION_KEY_MAX];
    const struct plugin *plugin;

    *ret = config_find(config, setting->name);
    if (*ret == NULL && strcmp(setting->value, SETTING_DEFAULT) == 0) return 0;
    if (*ret == NULL && slice_take(&rest, "eviction.")) {
        snprintf(name, sizeof name, "%.*s", (int)strcspn(rest.data, "."), rest.data);
        if (config_load_plugin(config, PLUGIN_EVICTION, name, &plugin, error) != 0)
            return error->code;
        *ret = config_find(config, setting->name);
    }
    if (*ret != NULL && config_needs_agreement(config, *ret)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "the cluster-wide setting %.160s is unknown, because its section or its "
                     "plugin is missing",
                     setting->name);
}

/* The arguments for config_set_agreed(). The texts belong to `changes`. */
struct change_set {
    struct text changes, pairs;
    size_t n;
};

static int add_change(struct config *config, struct change_set *set, struct setting setting,
                      struct error *error)
{
    struct config_key *key;
    int rc = find_key(config, &setting, &key, error);

    if (rc != 0 || key == NULL || config_why_unused(config, key) != NULL) return rc;
    if (strcmp(setting.value, SETTING_DEFAULT) == 0) setting.value = key->def.option.default_value;
    setting_put(&set->changes, &setting);
    return 0;
}

/* A repeated CONFIG SET is applied although its value is the same, because it loads a new build. */
static bool needs_applying(const struct setting *next, const struct setting *applied)
{
    return strcmp(next->value, applied->value) != 0 ||
           (*next->author != '\0' &&
            (next->counter != applied->counter || next->node != applied->node));
}

static int collect_changes(struct settings *s, struct loom_slice list, struct loom_slice local,
                           struct change_set *ret, struct error *error)
{
    struct config *config = s->server->config;
    int rc = 0;

    text_add_bytes(&ret->changes, local.data, local.len);
    config_lock(config);
    SETTINGS_EACH (next, list) {
        struct setting applied = setting_find(text_bytes(&s->applied), next.name);

        if (rc == 0 && needs_applying(&next, &applied)) rc = add_change(config, ret, next, error);
    }
    SETTINGS_EACH (applied, text_bytes(&s->applied)) {
        struct setting next = setting_find(list, applied.name);

        if (rc == 0 && needs_applying(&next, &applied)) rc = add_change(config, ret, next, error);
    }
    config_unlock(config);
    /* The options of a policy come first, so that a newly selected policy starts with them. */
    for (int is_option = 1; is_option >= 0; is_option--)
        SETTINGS_EACH (change, text_bytes(&ret->changes)) {
            const struct config_pair pair = {slice_of_text(change.name),
                                             slice_of_text(change.value)};
            bool is_of_policy =
                slice_begins(pair.name, "eviction.") && !slice_is(pair.name, "eviction.policy");

            if (is_of_policy == is_option) text_add_bytes(&ret->pairs, &pair, sizeof pair);
        }
    ret->n = ret->pairs.used / sizeof(struct config_pair);
    if (rc != 0 || (!ret->changes.failed && !ret->pairs.failed)) return rc;
    return error_set(error, LOOM_E_NOMEM, "out of memory");
}

/* note_applied() logs the changes. It keeps CONFIG REWRITE from copying a value of the other
 * members' files into this node's file, where it could replace an edit. */
static void note_applied(struct settings *s, struct loom_slice changes)
{
    struct config *config = s->server->config;

    config_lock(config);
    SETTINGS_EACH (change, changes) {
        struct config_key *key = config_find(config, change.name);

        if (key == NULL || !config_needs_agreement(config, key)) continue;
        if (*change.author == '\0') key->origin = CONFIG_FROM_FILE;
        LOG_INFO("config", "cluster-wide setting applied: %s = %.200s, from %s%s", change.name,
                 change.value, *change.author != '\0' ? "CONFIG SET at " : "the members' files",
                 change.author);
    }
    config_unlock(config);
}

static void ignore_staged(void *arg, const struct config_key *key, const char *text)
{
    (void)arg, (void)key, (void)text;
}

int settings_apply(struct settings *s, struct loom_slice list, struct loom_slice local,
                   bool is_trial, struct error *error)
{
    static const struct config_trial trial = {.staged = ignore_staged};
    struct change_set set = {0};
    struct text applied = {0};
    size_t at = 0;
    int rc = collect_changes(s, list, local, &set, error);
    const struct config_pair *pairs = (const void *)set.pairs.at;

    text_add_bytes(&applied, list.data, list.len);
    if (rc == 0 && applied.failed) rc = error_set(error, LOOM_E_NOMEM, "out of memory");
    if (rc == 0 && set.n > 0)
        rc = config_set_agreed(s->server->config, pairs, set.n, is_trial ? &trial : NULL, &at,
                               error);
    if (rc == 0 && !is_trial) {
        struct text old = s->applied;

        note_applied(s, text_bytes(&set.changes));
        s->applied = applied;
        applied = old;
    }
    text_free(&applied);
    text_free(&set.changes);
    text_free(&set.pairs);
    return rc;
}

static void set_problem(struct settings *s, const char *problem)
{
    if (strncmp(s->problem, problem, sizeof s->problem - 1) == 0) return;
    if (*problem != '\0')
        LOG_ERROR("config",
                  "cannot apply the cluster-wide settings: %s. This node keeps the values "
                  "that it has, and hands over its leaderships",
                  problem);
    else LOG_INFO("config", "cluster-wide settings applied: this node has caught up");
    pthread_mutex_lock(&s->lock);
    snprintf(s->problem, sizeof s->problem, "%.*s", (int)sizeof s->problem - 1, problem);
    pthread_mutex_unlock(&s->lock);
    STORE_RELAXED(s->cluster->lacks_settings, *problem != '\0');
}

static void notify_observer(struct settings *s, bool has_failed)
{
    const struct settings_observer *observer = service_find(SERVICE_SETTINGS_OBSERVER);
    struct text pairs = {0};

    SETTINGS_EACH (setting, text_bytes(&s->agreed)) {
        const struct config_pair pair = {slice_of_text(setting.name), slice_of_text(setting.value)};

        if (strcmp(setting.value, SETTING_DEFAULT) != 0) text_add_bytes(&pairs, &pair, sizeof pair);
    }
    if (observer != NULL && !pairs.failed)
        observer->applied(s->server, has_failed, (const void *)pairs.at,
                          pairs.used / sizeof(struct config_pair));
    text_free(&pairs);
}

static void apply_agreed(struct settings *s, bool is_urgent)
{
    struct loom_slice agreed = text_bytes(&s->agreed), none = slice_of("", 0);
    uint64_t digest = setting_list_digest(agreed);
    bool is_retry = *s->problem != '\0' && digest == s->failed_digest;
    struct error error = {0};

    if (is_retry && !is_urgent && clock_boot_ms() < s->next_apply_ms) return;
    int rc = settings_track_limits(s, &error);

    /* A failed setter is rolled back, which clients may notice, so a retry begins with a trial. */
    if (rc == 0 && is_retry) rc = settings_apply(s, agreed, none, true, &error);
    if (rc == 0 && digest != setting_list_digest(text_bytes(&s->applied)))
        rc = settings_apply(s, agreed, none, false, &error);
    if (rc != 0 || *s->problem != '\0') notify_observer(s, rc != 0);
    set_problem(s, rc != 0 ? error.text : "");
    s->failed_digest = digest;
    s->next_apply_ms = clock_boot_ms() + SETTINGS_RETRY_MS;
}

/* The setting is found by its name, because this plugin does not depend on the admin plugin. */
bool settings_are_socket_only(const struct settings *s)
{
    struct config *config = s->server->config;

    config_lock(config);
    const struct config_key *key = config_find(config, "server.admin_socket_only");
    bool is_set = key != NULL && key->value.as.boolean;

    config_unlock(config);
    return is_set;
}

int settings_admit_change(struct settings *s, struct loom_slice changes, struct loom_slice client,
                          bool is_from_socket, struct error *error)
{
    bool is_denied = !is_from_socket && settings_are_socket_only(s);
    struct loom_slice address = slice_cut(&client, ' ');
    char from[64];
    const struct audit_event event = {AUDIT_CONFIG, is_denied ? AUDIT_DENIED : AUDIT_ACCEPTED,
                                      .user = client, .from = from};

    snprintf(from, sizeof from, "%.*s", CMD_SHOWN(address, sizeof from - 1));
    SETTINGS_EACH (change, changes) {
        if (*change.author == '\0') continue;
        if (!audit_report(s->server, &event, "config|set %s %s, through %s", change.name,
                          change.value, change.author))
            return error_set(error, LOOM_E_IO, AUDIT_REFUSAL);
        if (is_denied)
            return error_set(error, LOOM_E_UNSUPPORTED,
                             "server.admin_socket_only is set here, but not on %s", change.author);
    }
    return 0;
}

/* ---- the data directory ---------------------------------------------------------------------- */

bool settings_are_stored(const struct settings *s)
{
    return s->dir == NULL || s->stored_digest == setting_list_digest(text_bytes(&s->agreed));
}

static void store_agreed(struct settings *s)
{
    struct text file = {0};
    char limits[LIMITS_BYTES], crc[4];

    text_add(&file, SETTINGS_HEADER);
    le_put(le_put(limits, s->limits[0], 8), s->limits[1], 8);
    text_add_bytes(&file, limits, sizeof limits);
    text_add_bytes(&file, s->agreed.at, s->agreed.used);
    le_put(crc, crc32c(0, text_bytes(&file).data, file.used), sizeof crc);
    text_add_bytes(&file, crc, sizeof crc);
    int rc = file.failed ? -ENOMEM
                         : disk_bounded_replace(s->dir, SETTINGS_FILE, file.at, file.used,
                                                DISK_BOUNDED_WAIT_MS);

    text_free(&file);
    if (rc != 0 && s->next_store_ms == 0)
        LOG_WARN("config", "cannot store the cluster-wide settings in %s/" SETTINGS_FILE ": %s",
                 s->dir, strerror(-rc));
    /* A write that has timed out may still replace the file. */
    s->stored_digest = rc == 0 ? setting_list_digest(text_bytes(&s->agreed)) : 0;
    s->next_store_ms = rc == 0 ? 0 : clock_boot_ms() + STORE_RETRY_MS;
}

void settings_settle(struct settings *s, bool is_urgent)
{
    if (s->agreed.used == 0) return;
    apply_agreed(s, is_urgent);
    if (!settings_are_stored(s) && (is_urgent || clock_boot_ms() >= s->next_store_ms))
        store_agreed(s);
}

static bool parse_settings_file(struct loom_slice file, uint64_t ret_limits[SETTINGS_LIMITS],
                                struct loom_slice *ret_list)
{
    if (file.len < 4) return false;
    file.len -= 4;
    if (le_get(file.data + file.len, 4) != crc32c(0, file.data, file.len) ||
        !slice_take(&file, SETTINGS_HEADER))
        return false;
    struct unpack u = unpack_of(file);

    for (size_t i = 0; i < SETTINGS_LIMITS; i++) ret_limits[i] = unpack_u64(&u);
    *ret_list = unpack_rest(&u);
    return !u.bad && setting_list_is_valid(*ret_list);
}

int settings_load(struct settings *s, struct error *error)
{
    char *at = mem_alloc(MEM_CONFIG, SETTINGS_FILE_BYTES);
    ssize_t bytes = disk_read_file(disk_real(), s->dir, SETTINGS_FILE, at, SETTINGS_FILE_BYTES);
    struct loom_slice list = slice_of("", 0);
    int rc = 0;

    if (bytes < 0 && bytes != -ENOENT)
        rc = error_set(error, LOOM_E_IO, "cannot read %s/" SETTINGS_FILE ": %s", s->dir,
                       strerror((int)-bytes));
    if (bytes >= 0 && !parse_settings_file(slice_of(at, (size_t)bytes), s->limits, &list))
        rc = error_set(error, LOOM_E_CORRUPT,
                       "corrupt settings file %s/" SETTINGS_FILE ": offset 0: CRC mismatch or "
                       "unknown version. Delete the file. The node then gets the cluster-wide "
                       "settings from the other members, or else from its configuration",
                       s->dir);
    if (rc == 0) text_add_bytes(&s->agreed, list.data, list.len);
    s->has_restarted = s->agreed.used > 0;
    if (s->agreed.failed) rc = error_set(error, LOOM_E_NOMEM, "out of memory for the settings");
    s->stored_digest = setting_list_digest(text_bytes(&s->agreed));
    mem_free(MEM_CONFIG, at);
    return rc;
}
