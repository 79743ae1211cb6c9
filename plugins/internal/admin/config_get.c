/* This file matches the names of the settings against a pattern (see config_get.h). */
#include "plugins/internal/admin/config_get.h"

#include <string.h>

#include "core/config/config_table.h"
#include "plugins/common/glob.h"

static bool config_name_matches(struct glob *glob, const char *name)
{
    return name != NULL && *name != '\0' && glob_match(glob, slice_of_text(name));
}

#define HIDDEN "******"

/* is_hidden() returns true if CONFIG GET must mask the value. All secrets are masked except
 * requirepass, which Redis shows too. */
static bool is_hidden(const struct config_key *key)
{
    return key->def.secret && *key->text != '\0' && strcmp(key->name, "server.requirepass") != 0;
}

int config_get(struct config *config, struct loom_slice glob,
               void (*each)(void *arg, const char *name, const char *value), void *arg)
{
    const struct config_key *key;
    struct glob *wanted = glob_compile(glob, CONFIG_NAME_MAX, true);
    char value[OPTION_TEXT_MAX];

    if (wanted == NULL) return LOOM_E_NOMEM;
    glob_set_charge(wanted, NULL, NULL); /* The names are short, and no poll may hold the lock. */
    config_lock(config);
    for (size_t k = 0; (key = config_key_at(config, k)) != NULL; k++) {
        const char *text = config_is_derived(key) || key->def.fit != NULL
                               ? option_format(&key->value, value, sizeof value)
                           : is_hidden(key) ? HIDDEN
                                            : key->text;

        if (config_name_matches(wanted, key->name)) each(arg, key->name, text);
    }
    for (size_t k = 0; (key = config_key_at(config, k)) != NULL; k++) {
        const char *const names[] = {key->def.redis, key->def.redis_old_name};

        for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
            if (!config_name_matches(wanted, names[i])) continue;
            (key->def.get ? key->def.get : config_get_plain)(config, key, value);
            each(arg, names[i], is_hidden(key) ? HIDDEN : value);
        }
    }
    config_unlock(config);
    glob_free(wanted);
    return 0;
}
