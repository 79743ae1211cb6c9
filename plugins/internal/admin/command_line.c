/* This file implements the modes of the program that start no node, such as --check-config. */
#include <stdio.h>

#include "core/command/command_api.h"
#include "core/server/run.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/admin/describe.h"
#include "plugins/internal/admin/healthcheck.h"
#include "plugins/internal/admin/introspect.h"
#include "plugins/internal/common/stub_host.h"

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

static int check_configuration(const struct config_args *args, const struct config *config,
                               FILE *out, struct error *error)
{
    /* The commands come first, because ACL rules name them. */
    if (check_commands(config, error) != 0) return LOOM_E_CONFIG;
    MODULES_EACH (module)
        if (module->check_config != NULL && module->check_config(config, error) != 0)
            return LOOM_E_CONFIG;
    fprintf(out, "%s: valid (eviction %s, storage %s, discovery %s, %zu exporters)\n",
            args->file ? args->file : "defaults", config->eviction_plugin->name,
            config->storage.backend, config->discovery_plugin->name, config->n_exporters);
    return 0;
}

static bool config_describe_def(FILE *out, enum describe_format format,
                                const struct config_def *def)
{
    bool true_alias = def->get == NULL || (def->set != NULL && def->settable == NULL);
    const struct describe_option option = {.section = def->section,
                                           .option = &def->option,
                                           .form = def->accepts,
                                           .redis = true_alias ? def->redis : NULL,
                                           .live = def->apply != NULL};

    return def->is_hidden || describe_option(out, format, &option);
}

static int describe_all(const struct config_args *args, struct config *config, FILE *out,
                        struct error *error)
{
    enum describe_format format = args->json ? DESCRIBE_JSON : DESCRIBE_TEXT;
    size_t n_metrics;
    const struct describe_metric *metrics = describe_list_metrics(config, &n_metrics);
    int rc = metrics != NULL
                 ? registry_load_all(config->registry, error)
                 : error_set(error, LOOM_E_NOMEM, "cannot describe the metrics: out of memory");
    const struct config_key *key;
    bool ok = true;

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++)
        if (key->values != NULL) ok &= config_describe_def(out, format, &key->def);
    for (size_t i = 0; i < n_metrics; i++) ok &= describe_metric(out, format, &metrics[i]);
    if (!ok) return error_set(error, LOOM_E_NOMEM, "cannot describe the settings: out of memory");
    for (size_t i = 0; rc == 0 && i < registry_count(config->registry); i++)
        rc = describe_plugin(out, format, registry_at(config->registry, i), error);
    return rc;
}

int command_line_run(const struct config_args *args, struct config *config, FILE *out,
                     struct error *error)
{
    if (args->mode == CONFIG_CHECK) return check_configuration(args, config, out, error);
    if (args->mode == CONFIG_DESCRIBE) return describe_all(args, config, out, error);
    if (args->mode == CONFIG_HEALTHCHECK) return healthcheck_run(config, error);
    ASSERT(args->mode == CONFIG_COMMANDS);
    command_document(out);
    return 0;
}
