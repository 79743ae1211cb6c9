/* config_private.h - inside of the configuration, for the config*.c files only. */
#ifndef CORE_CONFIG_CONFIG_PRIVATE_H
#define CORE_CONFIG_CONFIG_PRIVATE_H

#include <limits.h>
#include <pthread.h>

#include "core/config/config_table.h"

#define CONFIG_TABLES_MAX 48
#define CONFIG_ROWS_MAX 256 /* of all tables */
#define CONFIG_KEYS_MAX 768 /* with those of plugins, and constants */

/* What the configuration keeps for a plugin that is loaded. */
struct config_plugin {
    size_t first_key, n_keys;
    struct option_setting settings[]; /* config_settings() */
};

struct config_state {
    pthread_mutex_t lock;
    struct ini sources; /* file, environment and command line, as they were at the start */
    const struct config_table *tables[CONFIG_TABLES_MAX];
    void *values[CONFIG_TABLES_MAX];
    size_t n_tables;
    /* The first n_rows keys are the tables', section by section.  The others have no field: Redis'
     * names that stand for no key of ours, then the keys of each plugin that is loaded. */
    struct config_key keys[CONFIG_KEYS_MAX];
    size_t n_keys, n_rows;
    struct config_plugin *plugins[REGISTRY_PLUGINS_MAX]; /* by the place in the registry */
    bool is_loaded;
    char folder[PATH_MAX];
    int (*on_change)(void *arg, const struct config_key *key, struct error *error);
    void *arg;
    struct server *server; /* config_on_reload() */
};

/* --- config_bundled.c ------------------------------------------------------------------------- */

struct bundled_entry;

/* config_load_bundled - load the bundled plugins that the sources do not disable. */
int config_load_bundled(struct config *config, struct error *error);
/* config_disabled_owner - the disabled plugin that owns this environment variable, or NULL. */
const struct bundled_entry *config_disabled_owner(const char *variable);
/* These refuse a setting that needs a disabled plugin, with LOOM_E_CONFIG: an entry of the sources,
 * a variable that sets no key, and a value of one of the core's keys. */
int config_check_disabled_entry(const struct config *config, const struct ini_entry *entry,
                                struct error *error);
int config_check_disabled_variable(const struct config *config, const char *variable,
                                   struct error *error);
int config_check_fixed_settings(const struct config *config, struct error *error);

/* --- config_load.c ---------------------------------------------------------------------------- */

/* config_insert_key - a new one at that index; those behind it move.  NULL: there is no room. */
struct config_key *config_insert_key(struct config_state *state, size_t at,
                                     const struct config_row *row);
int config_load_key(struct config_key *key, const struct ini *sources, struct error *error);
void config_drop_key(struct config_state *state); /* the last */

/* --- config_plugins.c ------------------------------------------------------------------------- */

/* At the start: load them; and once they have keys, ask each one's check(). */
int config_choose_plugins(struct config *config, struct error *error);
int config_check_chosen(const struct config *config, struct error *error);
/* config_policy_of_redis - our name for one of Redis'; any other stays. */
const char *config_policy_of_redis(const char *name);

/* --- config_key.c ----------------------------------------------------------------------------- */

/* A key's value that is not in force: the next one, or after config_swap() the previous one. */
struct config_change {
    struct config_key *key;
    struct option_value value;
    char *text; /* owned; a STR value points here */
};

/* config_row_parse - text to a checked value; LOOM_E_CONFIG with "expected ...", no place. */
int config_row_parse(const struct config_row *row, const char *text, struct option_value *ret,
                     struct error *error);
/* config_stage - text to a change.  config_swap - put it in force; a second call takes it back. */
int config_stage(struct config_key *key, const char *text, struct config_change *ret,
                 struct error *error);
void config_swap(struct config_change *change);
/* config_is_live - may it change now?  A plugin's may while that is not in use. */
bool config_is_live(const struct config *config, const struct config_key *key);
/* config_verify - the tables' checks, as if the changes were in force. */
int config_verify(struct config *config, struct config_change *changes, size_t n,
                  struct error *error);
/* config_commit - verify, put in force and announce: all or none.  *ret_at: the change that an
 * error is about.  Lock held; the caller frees the changes' texts. */
int config_commit(struct config *config, struct config_change *changes, size_t n,
                  enum config_origin origin, size_t *ret_at, struct error *error);
int config_no_memory(struct error *error);

/* --- config_secret.c -------------------------------------------------------------------------- */

#define CONFIG_SECRET_LINE UINT32_MAX /* of an entry whose value is the text of a KEY_file */
/* config_read_secrets - add those entries; for plugins once there is a registry.  LOOM_E_CONFIG. */
int config_read_secrets(const struct config *config, struct ini *sources, struct error *error);
bool config_is_secret_file(const struct config *config, const struct ini_entry *entry);
bool config_names_secret_file(const struct plugin *plugin, const char *key);

/* --- config_sources.c ------------------------------------------------------------------------- */

/* config_read_sources - file, environment and command line, as text with a place. */
int config_read_sources(struct config *config, const struct config_args *args,
                        char *const *environment, struct error *error);
/* config_read_bundled_variables - the environment again, now that the bundled plugins have keys. */
int config_read_bundled_variables(struct config *config, char *const *environment,
                                  struct error *error);
/* config_read_plugin_variables - the rest of the environment: plugins' keys, or a warning. */
int config_read_plugin_variables(struct config *config, char *const *environment,
                                 struct error *error);
/* config_check_rows - every entry is a good value for a row, or in a plugin's section.
 * config_check_plugins - those plugins exist and accept their entries.  Loads them. */
int config_check_rows(const struct config *config, const struct ini *sources, struct error *error);
int config_check_plugins(const struct config *config, const struct ini *sources,
                         struct error *error);
/* config_source_text - what the sources say of a row, or its default. */
const char *config_source_text(const struct ini *sources, const struct config_row *row,
                               enum config_origin *ret_origin);
/* config_section_plugin - of "eviction.s3fifo" the name and the kind.  NULL: not a plugin's. */
const char *config_section_plugin(const char *section, enum plugin_kind *ret_kind);

#endif
