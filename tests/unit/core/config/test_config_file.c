/* This file tests that the files in config/ match the option definitions of the core and the plugins. */
#include <criterion/criterion.h>
#include <criterion/new/assert.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/plugin/ini.h"
#include "core/server/module.h"
#include "plugins/internal/cluster/options.h"
#include "tests/kit/scratch.h"
#include "tests/unit/core/server/config_kit.h"

static struct ini ini;
static struct registry *registry;
static char *words; /* the file's text, comment marks and line ends replaced by blanks */

static const char *source(const char *name)
{
    static char path[1000];
    const char *directory = getenv("LOOM_SOURCE_DIR");

    cr_assert(directory != NULL, "LOOM_SOURCE_DIR is not set; run the tests with ctest");
    snprintf(path, sizeof path, "%s/config/%s", directory, name);
    return path;
}

/* One blank for any number of blanks, line ends and leading '#'. */
static void flatten(char *text)
{
    char *to = text;

    for (const char *from = text; *from != '\0'; from++) {
        bool mark = *from == '#' && (from == text || from[-1] == '\n');
        bool blank = mark || isspace((unsigned char)*from);
        if (!blank) *to++ = *from;
        else if (to > text && to[-1] != ' ') *to++ = ' ';
    }
    *to = '\0';
}

/* Removes the semicolon from each ";key = default" line. */
static void activate_keys(char *text)
{
    for (char *at = text; (at = strstr(at, "\n;")) != NULL;) *++at = ' ';
}

static void open_all(void)
{
    struct error error = {0};

    scratch_open();
    words = scratch_read(source("reference.ini"), NULL);
    activate_keys(words);
    cr_assert(ini_load_text("reference.ini", words, strlen(words), &ini, &error) == 0, "%s", error.text);
    cr_assert(registry_create(plugins_path(), &registry, &error) == 0, "%s", error.text);
    cr_assert(registry_load_all(registry, &error) == 0, "%s", error.text);
    cr_assert(registry_count(registry) > 0, "no plugins in %s", plugins_path());
    flatten(words);
}

static void close_all(void)
{
    registry_destroy(registry);
    ini_free(&ini);
    scratch_close();
}

TestSuite(config_file, .init = open_all, .fini = close_all);

static void expect_key(const char *section, const struct loom_option *option)
{
    const struct ini_entry *entry = ini_find(&ini, section, option->key);

    cr_expect(entry != NULL, "config/reference.ini (scripts/generate) lacks, in [%s]:\n# %s\n%s = %s\n", section,
              option->help, option->key, option->default_value);
    if (entry == NULL) return;
    cr_expect(strcmp(entry->value, option->default_value) == 0,
              "config/reference.ini:%u: [%s] %s = %s, but the default is %s", entry->line, section, option->key,
              entry->value, option->default_value);
    cr_expect(strstr(words, option->help) != NULL, "config/reference.ini:%u: above [%s] %s should stand: # %s",
              entry->line, section, option->key, option->help);
}

Test(config_file, has_every_key_of_the_core_with_default_and_help)
{
    for (size_t i = 0; def_at(i) != NULL; i++)
        if (!def_at(i)->is_hidden) expect_key(def_at(i)->section, &def_at(i)->option);
}

static void section_of(const struct plugin *plugin, char *ret, size_t bytes)
{
    snprintf(ret, bytes, "%s.%s", plugin_kind_name(plugin->kind), plugin->name);
}

Test(config_file, has_every_key_of_every_plugin_with_default_and_help)
{
    char section[100];

    for (size_t i = 0; i < registry_count(registry); i++) {
        const struct plugin *plugin = registry_at(registry, i);
        size_t n = options_count(plugin->options);
        section_of(plugin, section, sizeof section);
        for (size_t j = 0; j < n; j++) expect_key(section, &plugin->options[j]);
    }
}

static const struct config_def *def_named(const char *section, const char *key)
{
    for (size_t i = 0; def_at(i) != NULL; i++)
        if (strcmp(def_at(i)->section, section) == 0 && strcmp(def_at(i)->option.key, key) == 0) return def_at(i);
    MODULES_EACH (module) {
        if (module->options == NULL || module->options->repeated == NULL) continue;
        for (const struct config_def *def = module->options->repeated->defs; def->section != NULL; def++)
            if (strcmp(def->section, section) == 0 && strcmp(def->option.key, key) == 0) return def;
    }
    return NULL;
}

static bool is_plugin_key(const struct ini_entry *entry)
{
    char section[100];

    for (size_t i = 0; i < registry_count(registry); i++) {
        const struct plugin *plugin = registry_at(registry, i);
        section_of(plugin, section, sizeof section);
        if (strcmp(section, entry->section) == 0 && options_find(plugin->options, entry->key) != NULL) return true;
    }
    return false;
}

Test(config_file, has_no_unknown_key)
{
    for (size_t i = 0; i < ini.n; i++)
        cr_expect(def_named(ini.entries[i].section, ini.entries[i].key) != NULL || is_plugin_key(&ini.entries[i]),
                  "config/reference.ini:%u: [%s] %s is no key of the core or of a plugin in %s", ini.entries[i].line,
                  ini.entries[i].section, ini.entries[i].key, plugins_path());
}

static void load_real(const char *name, struct config **ret)
{
    struct config_args args = {0};
    struct error error = {0};
    char path[1000];

    snprintf(path, sizeof path, "plugins.path=%s", plugins_path());
    args.file = source(name);
    args.sets[args.n_sets++] = path;
    cr_assert(config_load(&args, NULL, ret, &error) == 0, "%s", error.text);
}

Test(config_file, the_general_files_load_and_mean_the_defaults)
{
    static const char *const names[] = {"reference.ini", "loomcache.ini", "minimal.ini"};

    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        struct config *config = NULL;
        load_real(names[i], &config);
        for (size_t key = 0; def_at(key) != NULL; key++) {
            const struct config_def *def = def_at(key);
            struct option_value is, preset;
            if (def->if_empty != NULL) continue; /* of the machine */
            cr_assert(config_def_parse(def, def->option.default_value, &preset, NULL) == 0);
            if (def->automatic != NULL) preset.as.integer = def->automatic(config);
            option_load(&def->option, key_of(config, def)->values, &is);
            cr_expect(option_equal(&is, &preset), "%s: %s", names[i], def->option.key);
        }
        cr_expect(config->n_warnings == 0);
        config_free(config);
    }
}

Test(config_file, the_cluster_one_loads)
{
    struct config *config = NULL;

    load_real("cluster.ini", &config);
    cr_expect(cluster_config(config)->enabled && config->server.persistence_enabled);
    cr_expect(config->n_warnings == 0, "%s", config->n_warnings ? config->warnings[0] : "");
    config_free(config);
}

/* The rules of the table itself. */
Test(config_file, defs_are_complete)
{
    for (size_t i = 0; def_at(i) != NULL; i++) {
        const struct config_def *def = def_at(i);
        struct option_value value, again;
        char at[OPTION_TEXT_MAX];
        struct error error = {0};
        cr_assert(def->section != NULL && def->option.key != NULL, "row %zu is missing", i);
        cr_expect(def_named(def->section, def->option.key) == def);
        cr_assert(config_def_parse(def, def->option.default_value, &value, &error) == 0, "%s: %s", def->option.key,
                  error.text);
        if (def->option.choices != NULL) snprintf(at, sizeof at, "%s", def->option.choices[value.as.integer]);
        else if (def->automatic != NULL) snprintf(at, sizeof at, "%s", def->option.default_value);
        else option_format(&value, at, sizeof at);
        cr_assert(config_def_parse(def, at, &again, &error) == 0);
        cr_expect(option_equal(&value, &again), "%s: %s", def->option.key, at);
        cr_expect(def->option.help[strlen(def->option.help) - 1] == '.', "%s", def->option.help);
    }
}
