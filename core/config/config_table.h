/* config_table.h - how the core and each module declare their settings.
 *
 * A new setting is a field in the owner's struct of values and a row in the owner's table; then
 * `scripts/generate BUILD` writes it into config/loomcache.ini and the manual.
 *
 *   #define CONFIG_VALUES struct durable_config
 *   CONFIG_ROW("persistence", "interval", MS, persistence.interval_ms, "1000ms", 1, MINUTE_MS,
 *              "With sync = interval: how often.", .apply = durable_apply),
 */
#ifndef CORE_CONFIG_CONFIG_TABLE_H
#define CORE_CONFIG_CONFIG_TABLE_H

#include "core/config/config.h"
#include "core/plugin/ini.h"

#define CONFIG_NAME_MAX 160 /* bytes of "section.key" or of its environment variable */

struct server;

/* What a value in Redis' spelling means here. */
struct config_translation {
    const struct config *config; /* given: as it is before the change */
    char text[OPTION_TEXT_MAX];  /* the value as the file would have it */
    struct config_pair also;     /* a second key that it sets; zeroed: none */
};

/* One setting.  All below .option may be left out. */
struct config_row {
    const char *section;
    struct loom_option option;
    /* What type and range cannot say, as "expected ..."; and the accepted form, for --describe. */
    int (*verify)(const struct option_value *value, struct error *error);
    const char *accepts;
    void (*if_empty)(char *ret, size_t bytes); /* STR: a default that depends on the machine */
    /* CONFIG SET: may write a text for bytes that no file could hold, and says whether it has. */
    bool (*spell)(struct slice bytes, char ret[OPTION_TEXT_MAX]);
    bool secret; /* never in a log or an error */

    /* The setter; it makes the key live: CONFIG SET and SIGHUP may change it.  [any-thread], lock
     * held, the field has its new value.  Not 0: refused; it is called again with the old value. */
    int (*apply)(struct server *server, struct error *error);
    bool always_applied; /* also when it is set to the value that it has: a file is read again */
    bool with_section;   /* SIGHUP changes it together with its neighbours that say so too */

    /* Redis' name of the key.  get() spells the value as Redis does, into OPTION_TEXT_MAX bytes;
     * set() reads that spelling.  A name with get() and no set() is read-only, and so is one whose
     * settable() says no. */
    const char *redis, *redis_before; /* the latter: NULL, or an older name that it still takes */
    void (*get)(const struct config *config, const struct config_key *key, char *ret);
    int (*set)(const char *value, struct config_translation *ret, struct error *error);
    bool (*settable)(const struct config *config);
    bool advice; /* read-only, but any value is taken and has no effect */
};
/* T: U32 SIZE MS BOOL STR US, or CHOICE with .option.choices: words, NULL at the end; a U32 field
 * holds the index.  min == max: any value.  Then the help, then members by name. */
#define CONFIG_ROW(section_, key_, T, field, preset_, min_, max_, ...)                             \
    {.section = section_,                                                                          \
     .option.key = key_,                                                                           \
     .option.type = LOOM_OPT_##T,                                                                  \
     .option.offset = offsetof(CONFIG_VALUES, field),                                              \
     .option.preset = preset_,                                                                     \
     .option.min = min_,                                                                           \
     .option.max = max_,                                                                           \
     .option.help = __VA_ARGS__}
#define LOOM_OPT_US OPTION_US
#define KIB_BYTES 1024.0
#define MIB_BYTES (1024 * KIB_BYTES)
#define GIB_BYTES (1024 * MIB_BYTES)
#define TIB_BYTES (1024 * GIB_BYTES)
#define MINUTE_MS 60000.0
#define DAY_MS (24 * 60 * MINUTE_MS)

struct config_table {
    const struct config_row *rows; /* {0} at the end */
    size_t values_bytes;           /* of the struct that the rows point into */
    /* Each may be NULL.  prepare: before any key has a value; may call config_imply().  check:
     * conditions across keys, at the start and before each change.  warn: config_warn(), once. */
    int (*prepare)(struct config *config, char *const *environment, struct error *error);
    int (*check)(const struct config *config, struct error *error);
    void (*warn)(struct config *config);
    /* Not NULL: a section whose keys the operator names; its values are secrets.  check_entry() is
     * for each of them; reloaded() gets all sources anew after a SIGHUP, as a setter does. */
    const char *open_section;
    int (*check_entry)(const struct ini_entry *entry, struct error *error);
    int (*reloaded)(struct server *server, const struct ini *sources, struct error *error);
};

enum config_origin {
    CONFIG_FROM_DEFAULT = 0,
    CONFIG_FROM_FILE = INI_RANK_FILE,
    CONFIG_FROM_ENVIRONMENT,
    CONFIG_FROM_COMMAND_LINE,
    CONFIG_FROM_CLIENT /* CONFIG SET */
};

/* A row with its present value. */
struct config_key {
    struct config_row row;
    char name[CONFIG_NAME_MAX];  /* "server.port" */
    void *values;                /* the struct that holds its field; NULL: it has none */
    const struct plugin *plugin; /* not NULL: it is an option of this one */
    struct option_value value;
    char *text;   /* the value as the file would have it; a STR field points here */
    char *loaded; /* the text that file, environment and command line gave when last read */
    enum config_origin origin;
};

/* The program that loads a configuration supplies its tables. */
struct config_owner {
    const struct config_table *core_table; /* Its values are the struct config itself. */
    /* Called once the bundled plugins are loaded.  It calls config_add_table() for each. */
    int (*add_plugin_tables)(struct config *config, struct error *error);
};
/* config_open - the implementation of config_load(), which see. */
int config_open(const struct config_owner *owner, const struct config_args *args,
                char *const *environment, struct config **ret, struct error *error);
int config_add_table(struct config *config, const struct config_table *table, struct error *error);

/* config_values - the struct of values of a module's table. */
void *config_values(const struct config *config, const struct config_table *table);
/* config_on_reload - for which node the tables' reloaded() is called; NULL: it is not. */
void config_on_reload(struct config *config, struct server *server);
/* config_sources - file, environment and command line, as they were at the start. */
const struct ini *config_sources(const struct config *config);
/* config_find - by our name, in any case; NULL: none, as when its module is left out. */
struct config_key *config_find(const struct config *config, const char *name);
struct config_key *config_find_in(const struct config *config, const char *section,
                                  const char *key);
/* config_imply - another default for a key, with the place that gave the reason. */
int config_imply(struct config *config, const char *name, const char *value, const char *place,
                 struct error *error);
/* config_blame - "loomcache.ini:31: [eviction] policy = siev: " before the sentence, unless rc is
 * 0.  Returns rc. */
int config_blame(const struct config *config, const char *name, int rc, struct error *error);
void config_warn(struct config *config, const char *format, ...) LOOM_PRINTF(2, 3);

/* Members for the rows of any table. */
int config_verify_bind(const struct option_value *value, struct error *error);
#define CONFIG_ACCEPTS_BIND "localhost, * or numeric addresses, separated by commas"
int config_verify_power_of_two(const struct option_value *value, struct error *error);
#define CONFIG_ACCEPTS_POWER_OF_TWO "a power of two from 1 to 256"
#define CONFIG_ID_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
/* config_read_on_use - the setter of a field that is read, under the lock, at each use. */
int config_read_on_use(struct server *server, struct error *error);
/* config_get_plain - the default get(): numbers without their unit, yes and no, text as it is. */
void config_get_plain(const struct config *config, const struct config_key *key, char *ret);

#endif
