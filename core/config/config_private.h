/* This header has the internals of the configuration. Only the config*.c files may include it. */
#ifndef CORE_CONFIG_CONFIG_PRIVATE_H
#define CORE_CONFIG_CONFIG_PRIVATE_H

#include <limits.h>
#include <pthread.h>

#include "core/config/config_table.h"

#define CONFIG_TABLES_MAX 48
#define CONFIG_DEFS_MAX 512 /* The maximum number of definitions in all tables together. */

/* The keys of one loaded plugin. */
/* This is Redis' text, to which nothing may be added. */
#define CONFIG_PERCENT_ERROR "percentage argument must be less or equal to 100"

struct config_plugin {
    size_t n_keys;
    struct option_setting settings[OPTIONS_MAX]; /* Storage for the result of config_settings(). */
};

struct config_state {
    pthread_mutex_t lock;
    /* The entries of the file, the environment and the command line at startup. */
    struct ini sources;
    const struct config_table *tables[CONFIG_TABLES_MAX];
    void *values[CONFIG_TABLES_MAX];
    size_t n_tables;
    /* The first n_defs keys come from the tables, grouped by section. The remaining keys have no
     * field in a struct of values. They are the Redis names without a LoomCache equivalent,
     * followed by the options of each loaded plugin. */
    struct config_key keys[CONFIG_KEYS_MAX];
    size_t n_keys, n_defs;
    /* The index is the plugin's index in the registry. */
    struct config_plugin *plugins[REGISTRY_PLUGINS_MAX];
    /* The builds that the change in progress has replaced (config_builds.h), by the same index. */
    const struct plugin *replaced[REGISTRY_PLUGINS_MAX];
    bool selects_renewed
        [CONFIG_KEYS_MAX]; /* True for the keys that select plugins of their kinds. */
    bool is_loaded;
    bool is_agreed, is_trial;    /* These flags describe the config_set_agreed() in progress. */
    const struct ini *reloading; /* The sources of the reload in progress, or NULL. */
    struct ini_errors *errors;   /* The errors of the sources that are being checked, or NULL. */
    char working_dir[PATH_MAX];
    int (*on_change)(void *arg, const struct config_key *key, struct error *error);
    void *arg;
    struct server *server; /* The node that was passed to config_on_reload(). */
};

/* config_collect() lets the check of the sources continue after an error (see ini_errors_add()). */
static inline int config_collect(const struct config *config, int rc, struct error *error)
{
    return ini_errors_add(config->state->errors, rc, error);
}

/* --- config_bundled.c ------------------------------------------------------------------------- */

struct bundled_entry;

/* config_load_bundled() loads the bundled plugins that the sources do not disable. */
int config_load_bundled(struct config *config, struct error *error);
/* config_disabled_owner() returns the disabled plugin that owns this environment variable, or
 * NULL. */
const struct bundled_entry *config_disabled_owner(const char *variable);
/* The next three functions return LOOM_E_CONFIG for a setting that needs a disabled plugin. The
 * first checks an entry of the sources. The second checks an environment variable that matches no
 * key. The third checks the values of the core's keys. */
int config_check_disabled_entry(const struct config *config, const struct ini_entry *entry,
                                struct error *error);
int config_check_disabled_variable(const struct config *config, const char *variable,
                                   struct error *error);
int config_check_fixed_settings(const struct config *config, struct error *error);

/* --- config_load.c ---------------------------------------------------------------------------- */

/* config_insert_key() inserts a new key at this index, and moves the later keys up. It returns NULL
 * if the array is full. */
struct config_key *config_insert_key(struct config_state *state, size_t at,
                                     const struct config_def *def);
/* config_load_key() gives a key its initial value, from the sources or from its default. */
int config_load_key(struct config_key *key, const struct config_state *state, struct error *error);
/* config_drop_key() removes and frees the last key. */
void config_drop_key(struct config_state *state);

/* --- config_plugins.c ------------------------------------------------------------------------- */

/* These two functions run at startup. config_choose_plugins() loads the selected plugins.
 * config_check_chosen() calls the validate_options() of each, once their keys exist. */
int config_choose_plugins(struct config *config, struct error *error);
int config_check_chosen(const struct config *config, struct error *error);
/* config_policy_of_redis() converts the Redis name of an eviction policy to LoomCache's name. It
 * returns any other name unchanged. */
const char *config_policy_of_redis(const char *name);

/* --- config_key.c ----------------------------------------------------------------------------- */

/* A value that is not active for its key. It is the new value before config_swap(), and the
 * previous value afterwards. */
struct config_change {
    struct config_key *key;
    struct option_value value;
    char *text; /* The value as text, which this struct owns. A string value points into it. */
};

/* config_def_parse() parses and validates a value. On failure it returns LOOM_E_CONFIG with a
 * message of the form "expected ...". The caller adds the source location. */
int config_def_parse(const struct config_def *def, const char *text, struct option_value *ret,
                     struct error *error);
/* config_stage() parses text into a change without applying it. The caller frees ret->text. */
int config_stage(struct config_key *key, const char *text, struct config_change *ret,
                 struct error *error);
/* config_swap() exchanges the key's value with the value in the change. A second call undoes the
 * first. */
void config_swap(struct config_change *change);
/* config_is_live() returns true if the key may change now. Every option of a plugin may change
 * while the plugin is not in use. */
bool config_is_live(const struct config *config, const struct config_key *key);
/* config_verify() runs the check() of every table as if the changes had been applied. */
int config_verify(struct config *config, struct config_change *changes, size_t n,
                  struct error *error);
/* config_commit() validates the changes, applies them and calls their setters. If any step fails,
 * it rolls all changes back and sets *ret_at to the index of the offending change. The lock must be
 * held. The caller frees the text of each change. */
int config_commit(struct config *config, struct config_change *changes, size_t n,
                  enum config_origin origin, size_t *ret_at, struct error *error);
int config_no_memory(struct error *error);

/* --- derived settings (config_key.c) ---------------------------------------------------------- */

/* config_derived_form() returns the canonical form of a text that asks for a derived value, or NULL
 * for any other text. */
const char *config_derived_form(const struct config_def *def, const char *text);
/* config_resolve() computes the value of a change whose text asks for a derived value. */
void config_resolve(const struct config *config, struct config_change *change);
/* config_derive() computes all derived keys again, and calls the setters of those that change. */
void config_derive(struct config *config);

/* --- config_secret.c -------------------------------------------------------------------------- */

/* This line number marks an entry that got its value from a KEY_file. */
#define CONFIG_SECRET_LINE UINT32_MAX
/* config_read_secrets() reads the file of each KEY_file entry, and adds an entry for KEY with its
 * contents. It covers plugin options only once the registry exists. It returns 0 or
 * LOOM_E_CONFIG. */
int config_read_secrets(const struct config *config, struct ini *sources, struct error *error);
/* config_is_secret_file() returns true if the entry is the KEY_file of a secret setting. */
bool config_is_secret_file(const struct config *config, const struct ini_entry *entry);

/* --- config_sources.c ------------------------------------------------------------------------- */

/* config_read_sources() reads the file, the environment and the command line. It stores each value
 * as text with its source location. */
int config_read_sources(struct config *config, const struct config_args *args,
                        char *const *environment, struct error *error);
/* config_read_bundled_variables() reads the environment again, after the bundled plugins have added
 * their keys. */
int config_read_bundled_variables(struct config *config, char *const *environment,
                                  struct error *error);
/* config_read_plugin_variables() processes the remaining LOOMCACHE_ variables. Each one either sets
 * a plugin's option or causes a warning. */
int config_read_plugin_variables(struct config *config, char *const *environment,
                                 struct error *error);
/* config_check_entries() verifies that every entry outside a plugin's section is a valid value of a
 * known setting. */
int config_check_entries(const struct config *config, const struct ini *sources,
                         struct error *error);
/* config_check_plugins() loads each plugin that has a section in the sources, and validates the
 * entries of that section. */
int config_check_plugins(const struct config *config, const struct ini *sources,
                         struct error *error);
/* config_source_text() returns the value of a setting in the sources, or its default. */
const char *config_source_text(const struct ini *sources, const struct config_def *def,
                               enum config_origin *ret_origin);
/* config_section_plugin() splits a section name such as "eviction.s3fifo". It returns the plugin's
 * name and stores its kind. It returns NULL if the section does not belong to a plugin. */
const char *config_section_plugin(const char *section, enum plugin_kind *ret_kind);

#endif
