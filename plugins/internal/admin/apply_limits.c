/* This file finds the limits that a change would lower, so that loomctl can warn of evictions. The
 * node decides that, because only it knows what "auto" means and what fits into its container. */
#include <strings.h>

#include "core/config/config_table.h"
#include "plugins/internal/admin/admin.h"

bool apply_is_limit(const struct config_key *key)
{
    return key->def.section != NULL && key->def.can_evict && key->def.option.type != LOOM_OPT_STR;
}

const struct config_key *apply_find_setting(const struct config *config, struct loom_slice name)
{
    char text[CONFIG_NAME_MAX];
    int bytes = snprintf(text, sizeof text, "%.*s", CMD_SHOWN(name, sizeof text - 1));

    return (size_t)bytes == name.len ? config_find_any(config, text) : NULL;
}

/* An invalid text counts as 0, so it lowers nothing, and the change itself reports the error. */
static bool would_lower(const struct config *config, const struct config_key *key, char *text)
{
    struct config_key changed = *key;

    changed.text = text;
    uint64_t value = config_requested(config, &changed);

    /* Without the limit of the process, an automatic limit of the data falls to its default. */
    if (strcmp(key->name, "server.process_memory_max") == 0 && !config_is_derived(key) &&
        key->value.as.integer != 0 && (config_is_derived(&changed) || value == 0))
        return config_is_derived(config_find(config, "storage.max_memory"));
    if (key->def.fit != NULL) value = key->def.fit(config, value);
    /* The subtraction turns 0, which means no limit, into the highest value. */
    return value - 1 < key->value.as.integer - 1;
}

static enum apply_result check_limit(const struct config *config, const struct config_key *key,
                                     char *text, struct text *messages)
{
    if (!would_lower(config, key, text)) return APPLY_HARMLESS;
    text_add(messages, "%s from %s to %.40s%c", key->name,
             strcmp(key->text, "0") == 0 ? "no limit" : key->text, text, '\0');
    /* A Raft group holds only as much as fits on its smallest member, even on a read replica. */
    return config->node.mode == NODE_REPLICATED || config_needs_agreement(config, key)
               ? APPLY_EVICTS_EVERYWHERE
               : APPLY_EVICTS_HERE;
}

/* A file that cannot be parsed lowers nothing, because its reload fails. */
static enum apply_result check_limits_of_file(const struct config *config, struct text *messages)
{
    enum apply_result worst = APPLY_HARMLESS;
    const struct config_key *key;
    char text[OPTION_TEXT_MAX];
    struct ini file = {0};

    if (config_file(config) == NULL ||
        ini_load(config_file(config), NULL, &file, &(struct error){0}) != 0)
        return worst;
    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        if (!apply_is_limit(key) || origins_edited_value(config, &file, key, text) == NULL ||
            strcasecmp(text, key->loaded) == 0)
            continue;
        enum apply_result result = check_limit(config, key, text, messages);

        if (result > worst) worst = result;
    }
    ini_free(&file);
    return worst;
}

enum apply_result apply_check_limits(struct config *config, const struct apply_question *question,
                                     struct text *messages)
{
    enum apply_result result = APPLY_HARMLESS;
    char text[OPTION_TEXT_MAX];
    uint64_t bytes;

    /* An I/O thread must not wait for a plugin that starts or stops. */
    if (!config_lock_briefly(config)) {
        text_add(messages, "another change of the settings is in progress. Try again%c", '\0');
        return APPLY_REFUSED;
    }
    const struct config_key *key = apply_find_setting(config, question->name);

    if (key != NULL && !apply_is_limit(key)) key = NULL;
    snprintf(text, sizeof text, "%.*s", CMD_SHOWN(question->value, sizeof text - 1));
    if (key != NULL && !slice_is(question->name, key->name) && config_redis_size(text, &bytes))
        snprintf(text, sizeof text, "%lluB", (unsigned long long)bytes);
    if (key != NULL) result = check_limit(config, key, text, messages);
    else if (question->name.len == 0) result = check_limits_of_file(config, messages);
    config_unlock(config);
    return result;
}
