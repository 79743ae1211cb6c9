/* This file implements --check-config and --describe. Both load the configuration without starting
 * a node. */
#include <stdio.h>

#include "core/command/command_api.h"
#include "core/config/config_private.h"
#include "core/plugin/stub_host.h"
#include "core/server/config_core.h"
#include "core/server/module.h"
#include "core/server/run.h"
#include "core/server/statistics.h"

/* config_refused() prints the error, frees the configuration and returns the exit code. */
static int config_refused(struct config *config, const struct error *error, FILE *err)
{
    fprintf(err, "loomcache: %s\n", error->text);
    config_free(config);
    return EXIT_CONFIG;
}

/* config_load_and_report() loads the configuration and prints its warnings to err. If the
 * configuration is invalid, it prints the error and returns NULL. */
static struct config *config_load_and_report(const struct config_args *args,
                                             char *const *environment, FILE *err)
{
    struct config *config = NULL;
    struct error error = {0};

    if (config_load(args, environment, &config, &error) != 0) config_refused(NULL, &error, err);
    for (size_t i = 0; config != NULL && i < config->n_warnings; i++)
        fprintf(err, "loomcache: warning: %s\n", config->warnings[i]);
    return config;
}

/* check_commands() verifies that the commands of the configured command plugins can be registered
 * together with each other and with the built-in commands. */
static int check_commands(const struct config *config, struct error *error)
{
    struct plugin_instance *instances[CONFIG_COMMANDS_MAX] = {NULL};
    int rc = server_register_commands(error);

    for (size_t i = 0, n; rc == 0 && i < config->n_commands; i++) {
        const struct plugin *plugin = config->command_plugins[i];
        const struct option_setting *settings =
            config_settings(config, PLUGIN_COMMAND, plugin->name, &n);

        rc = stub_host_open(plugin, settings, n, &instances[i], error);
        if (rc == 0) rc = command_api_register_plugin(instances[i], error);
    }
    for (size_t i = 0; i < config->n_commands; i++) plugin_instance_destroy(instances[i]);
    return rc;
}

int config_check(const struct config_args *args, char *const *environment, FILE *out, FILE *err)
{
    struct error error = {0};
    struct config *config = config_load_and_report(args, environment, err);

    if (config == NULL) return EXIT_CONFIG;
    /* The commands come first, because ACL rules name them. */
    if (check_commands(config, &error) != 0) return config_refused(config, &error, err);
    MODULES_EACH (module)
        if (module->check_config != NULL && module->check_config(config, &error) != 0)
            return config_refused(config, &error, err);
    fprintf(out, "%s: valid (eviction %s, storage %s, discovery %s, %zu exporters)\n",
            args->file ? args->file : "defaults", config->eviction_plugin->name,
            config->storage.backend, config->discovery_plugin->name, config->n_exporters);
    config_free(config);
    return 0;
}

static void config_describe_def(FILE *out, enum describe_format format,
                                const struct config_def *def)
{
    bool true_alias = def->get == NULL || (def->set != NULL && def->settable == NULL);
    const struct describe_option option = {.section = def->section,
                                           .option = &def->option,
                                           .former_key = def->former_key,
                                           .form = def->accepts,
                                           .redis = true_alias ? def->redis : NULL,
                                           .live = def->apply != NULL};

    if (!def->is_hidden) describe_option(out, format, &option);
}

int config_describe(const struct config_args *args, char *const *environment, FILE *out, FILE *err)
{
    enum describe_format format = args->json ? DESCRIBE_JSON : DESCRIBE_TEXT;
    struct error error = {0};
    struct config *config = config_load_and_report(args, environment, err);
    int rc;

    if (config == NULL) return EXIT_CONFIG;
    size_t n_metrics;
    const struct describe_metric *metrics = statistics_describe(config, &n_metrics);

    rc = metrics != NULL ? registry_load_all(config->registry, &error) : config_no_memory(&error);
    for (size_t i = 0; i < config->state->n_defs; i++)
        config_describe_def(out, format, &config->state->keys[i].def);
    for (size_t i = 0; i < n_metrics; i++) describe_metric(out, format, &metrics[i]);
    for (size_t i = 0; rc == 0 && i < registry_count(config->registry); i++)
        rc = describe_plugin(out, format, registry_at(config->registry, i), &error);
    if (rc != 0) return config_refused(config, &error, err);
    config_free(config);
    return 0;
}
