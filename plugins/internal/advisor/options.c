/* This file defines the [advisor] settings, and loads the policies that they select. */
#include "plugins/internal/advisor/options.h"

#include <string.h>

#include "core/base/log.h"
#include "core/plugin/builds.h"
#include "core/plugin/safety.h"
#include "core/server/server.h"

/* A word of advisor.policies fits here, or is too long to be the name of a plugin. */
#define WORD_BYTES (OPTION_KEY_MAX + 16)

struct names {
    uint32_t n;
    char of[CANDIDATES_MAX][WORD_BYTES];
};

/* list_names() stores the bundled policies and then the listed ones. It returns false if too many
 * are listed. */
static bool list_names(const struct config *config, struct names *ret)
{
    const char *rest = advisor_config(config)->policies;
    char word[WORD_BYTES];

    for (ret->n = 0; ret->n < CANDIDATES_BUNDLED; ret->n++)
        strcpy(ret->of[ret->n], candidates_bundled[ret->n]);
    while (option_next_word(&rest, word, sizeof word)) {
        uint32_t i = 0;

        while (i < ret->n && strcmp(ret->of[i], word) != 0) i++;
        if (i == CANDIDATES_MAX) return false;
        if (i == ret->n) strcpy(ret->of[ret->n++], word);
    }
    return true;
}

static int check_one_listed(struct config *config, const char *name, struct error *error)
{
    const struct plugin *plugin;
    int rc = config_load_plugin(config, PLUGIN_EVICTION, name, &plugin, error);

    if (rc != 0) return rc;
    if (((const struct loom_eviction_ops *)plugin->ops)->evict == NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "cannot simulate policy %s: it never evicts. Remove it from the list",
                         name);
    /* A policy that has crashed is only left out, so that it cannot keep the node from starting. */
    return SAFETY_CALL(check_marker, plugin, NULL) != 0
               ? 0
               : SAFETY_CALL(check_plugin, config, plugin, error);
}

int advisor_check_listed(struct server *server, struct error *error)
{
    struct names names;
    int rc = 0;

    list_names(server->config, &names);
    for (uint32_t i = CANDIDATES_BUNDLED; rc == 0 && i < names.n; i++)
        rc = check_one_listed(server->config, names.of[i], error);
    return rc;
}

static const struct plugin *loaded_policy(const struct config *config, const char *name)
{
    for (size_t i = 0; i < registry_count(config->registry); i++) {
        const struct plugin *loaded = registry_at(config->registry, i);

        if (loaded->kind == PLUGIN_EVICTION && strcmp(loaded->name, name) == 0) return loaded;
    }
    return NULL;
}

int advisor_load_candidates(struct config *config, struct candidates *ret, struct error *error)
{
    struct names names;
    int rc = candidates_open(ret, config->plugins.path, error);

    list_names(config, &names);
    for (uint32_t i = 0; rc == 0 && i < names.n; i++) {
        const char *name = names.of[i];
        const struct plugin *loaded = loaded_policy(config, name);
        size_t n;
        const struct option_setting *settings = config_settings(config, PLUGIN_EVICTION, name, &n);

        /* The file may hold a newer build by now, which has not been checked. */
        if (SAFETY_CALL(check_marker, loaded, error) != 0 ||
            (loaded != NULL && registry_share(ret->registry, loaded, error) != 0) ||
            candidates_add(ret, name, settings, n, error) != 0)
            LOG_INFO("advisor", "policy not simulated: %s", error->text);
    }
    return rc;
}

static uint64_t digest_text(uint64_t digest, const char *text)
{
    return hash_key(text, strlen(text), 0, digest);
}

uint64_t advisor_candidates_digest(const struct config *config)
{
    struct names names;
    uint64_t digest = 0;

    list_names(config, &names);
    for (uint32_t i = 0; i < names.n; i++) {
        size_t n;
        const struct option_setting *settings =
            config_settings(config, PLUGIN_EVICTION, names.of[i], &n);
        const struct plugin *loaded = loaded_policy(config, names.of[i]);

        if (loaded != NULL && SAFETY_CALL(check_marker, loaded, NULL) == 0)
            digest += loaded->content_hash;
        digest = digest_text(digest, names.of[i]);
        for (size_t k = 0; k < n; k++)
            digest = digest_text(digest_text(digest, settings[k].key), settings[k].value);
    }
    return digest;
}

int advisor_apply_enabled(struct server *server, struct error *error)
{
    struct advisor_config *own = config_values(server->config, &advisor_options);

    (void)error;
    STORE_RELAXED(own->is_enabled, own->enabled);
    return 0;
}

static int check_advisor(const struct config *config, struct error *error)
{
    struct names names;

    if (!list_names(config, &names))
        return error_set(error, LOOM_E_CONFIG,
                         "too many policies in [advisor] policies: expected at most %u besides the "
                         "bundled ones",
                         CANDIDATES_LISTED_MAX);
    return 0;
}

#define CONFIG_VALUES struct advisor_config
/* clang-format off */
static const struct config_def defs[] = {
    CONFIG_DEF("advisor", "enabled", BOOL, enabled, "true", 0, 0,
        "If true, the node simulates other eviction policies and memory limits on a sample of its "
        "keys, once an eighth of the limit is in use. loomctl advise shows the results.",
        .apply = advisor_apply_enabled),
    CONFIG_DEF("advisor", "policies", STR, policies, "", 0, 1024,
        "Up to five eviction plugins that are simulated in addition to the bundled ones, "
        "separated by commas. They run inside the node.",
        .apply = advisor_check_listed,
        .option.flags = LOOM_OPTION_UNPROTECTED),
    CONFIG_DEF("advisor", "cpu_percent", U32, cpu_percent, "1", 1, 100,
        "The CPU time that the simulations may use, as a percentage of one core. If that is too "
        "little, they sample fewer keys and then pause.",
        .apply = config_read_on_use),
    {0},
};
/* clang-format on */

const struct config_table advisor_options = {
    .defs = defs, .values_bytes = sizeof(struct advisor_config), .check = check_advisor};
