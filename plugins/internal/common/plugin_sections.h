/* Sources and protocols have sections whose names the operator chooses, such as [source.users].
 * Such a section mixes the host's keys with the options of the plugin that its key `plugin` names.
 * The host's keys are a repeated table of the configuration. These functions handle the rest.
 *
 * Thread: during startup, or under the lock of the configuration. */
#ifndef PLUGINS_INTERNAL_COMMON_PLUGIN_SECTIONS_H
#define PLUGINS_INTERNAL_COMMON_PLUGIN_SECTIONS_H

#include "core/config/config_table.h"
#include "core/plugin/host.h"

struct section_kind {
    enum plugin_kind kind;
    const char *prefix;               /* The beginning of a section's name, such as "source.". */
    const struct config_table *table; /* The module's table, whose `repeated` has the key plugin. */
    bool plugin_defaults_to_name;
};

/* section_next() returns the key `plugin` of the next section, or NULL. *at must start at 0. */
const struct config_key *section_next(const struct section_kind *kind, const struct config *config,
                                      size_t *at);
/* section_plugin_name() returns the name of a section's plugin, or NULL if it has none. */
const char *section_plugin_name(const struct section_kind *kind, const struct config *config,
                                const char *section);
/* section_location() returns the location of a section's first entry, for messages. */
const char *section_location(const struct config *config, const char *section);

/* The next three functions implement the hooks prepare(), check_sections() and reloaded() of the
 * module's table. They refuse names that differ only in their case, invalid options of a plugin,
 * and changes that need a restart. */
int sections_check_names(const struct section_kind *kind, const struct config *config,
                         struct error *error);
int sections_check_entries(const struct section_kind *kind, struct config *config,
                           struct ini_errors *errors, struct error *error);
int sections_reloaded(const struct section_kind *kind, const struct config *config,
                      const struct ini *ini, struct error *error);

/* section_create_instance() is plugin_instance_create() with the options in a section. It reads the
 * files of secrets. The section's name and *now_ms must outlive the instance. */
int section_create_instance(const struct section_kind *kind, const struct config *config,
                            const char *section, const struct plugin *plugin,
                            const uint64_t *now_ms, struct plugin_instance **ret,
                            struct error *error);

#endif
