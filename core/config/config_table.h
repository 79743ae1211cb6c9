/* This header defines how the core and the modules declare their settings.
 *
 * To add a setting, add a field to the owner's struct of values and a definition to the owner's
 * table. Then run `scripts/generate BUILD`, which adds it to config/reference.ini and to the
 * manual.
 *
 *   #define CONFIG_VALUES struct wal_config
 *   CONFIG_DEF("persistence", "interval", MS, persistence.interval_ms, "1000ms", 1, MINUTE_MS,
 *              "The time between two syncs if sync = interval.", .apply = apply_to_wal), */
#ifndef CORE_CONFIG_CONFIG_TABLE_H
#define CORE_CONFIG_CONFIG_TABLE_H

#include "core/config/config.h"
#include "core/plugin/ini.h"

/* The buffer size for "section.key", or for the name of its environment variable. */
#define CONFIG_NAME_MAX 160
#define CONFIG_ALSO_MAX 6
/* The maximum number of keys, including plugin options and constants. */
#define CONFIG_KEYS_MAX 768

struct server;

/* The result of translating a value from Redis' format. */
struct config_translation {
    const struct config *config; /* The input: the configuration before the change. */
    char text[OPTION_TEXT_MAX];  /* The value in the format of the configuration file. */
    /* Further keys that the value also sets. Unused elements are zeroed. */
    struct config_pair also[CONFIG_ALSO_MAX];
    char also_texts[CONFIG_ALSO_MAX][24]; /* Storage that the values in also may refer to. */
    bool has_only_also;                   /* If true, text is ignored. */
};

/* The scope of a setting matters only in a cluster. */
enum config_scope {
    CONFIG_LOCAL,       /* Each node has its own value. */
    CONFIG_LOCAL_ALIKE, /* The same, but the doctor reports members with different values. */
    CONFIG_CLUSTER_WIDE /* The members agree on one value. The setting must be live. */
};

/* The definition of one setting. All members after option are optional. */
struct config_def {
    const char *section;
    struct loom_option option;
    /* verify() makes the checks that the type and range cannot express. Its error message has the
     * form "expected ...". accepts describes the valid values for --describe. */
    int (*verify)(const struct option_value *value, struct error *error);
    const char *accepts;
    /* if_empty() computes a machine-dependent default for an empty string setting. */
    void (*if_empty)(char *ret, size_t bytes);
    /* A key with automatic() also accepts "auto", and then has the value that automatic() returns.
     * A live key follows every later change of the configuration, and its setter must not fail.
     * With takes_percent, the size may also be a percentage of storage.max_memory. */
    uint64_t (*automatic)(const struct config *config);
    bool takes_percent;
    /* fit() returns the value that takes effect in place of the given one. It is repeated like
     * automatic(), and the key's text keeps the given value. */
    uint64_t (*fit)(const struct config *config, uint64_t given);
    /* encode() lets CONFIG SET accept bytes that a configuration file cannot hold. It may write a
     * text form of them to ret, and returns true if it did. */
    bool (*encode)(struct loom_slice bytes, char ret[OPTION_TEXT_MAX]);
    /* If true, a restart cannot change the value either, because the first start fixes it. */
    bool is_permanent;
    /* If true, --describe and the manual omit the key, because they describe one like it, or
     * because only tests change it. */
    bool is_hidden;
    bool secret; /* If true, the value never appears in a log line or an error message. */

    /* apply() is the setter. A key with a setter is live, which means that CONFIG SET and SIGHUP
     * can change it. It runs on any thread with the lock held, after the field has received its new
     * value. A non-zero result refuses the change, and apply() is then called again with the old
     * value. */
    int (*apply)(struct server *server, struct error *error);
    /* can_apply() replaces apply() when a cluster-wide change is only tried. It must fail if
     * apply() would, and must not change the behavior of the node. */
    int (*can_apply)(struct server *server, struct error *error);
    enum config_scope scope;
    /* If true, apply() runs even if the value is unchanged, for example to reread a file. */
    bool always_applied;
    /* If true, SIGHUP applies the key together with the adjacent keys that also have this flag. */
    bool with_section;
    /* True for the limits and the policies. A rollback cannot undo an eviction, so their setters
     * run last, and SIGHUP applies them together. */
    bool can_evict;

    /* The next members map the key to a Redis setting. get() writes the value in Redis' format to a
     * buffer of OPTION_TEXT_MAX bytes, and set() parses that format. The Redis name is read-only if
     * it has get() without set(), or if settable() returns false. */
    /* The Redis name, and an older Redis name that is still accepted. Either may be NULL. */
    const char *redis, *redis_old_name;
    void (*get)(const struct config *config, const struct config_key *key, char *ret);
    int (*set)(const char *value, struct config_translation *ret, struct error *error);
    bool (*settable)(const struct config *config);
    /* If true, CONFIG SET accepts any value for this read-only name, and logs that it ignores
     * it. */
    bool ignores_set;
};
/* CONFIG_DEF defines a setting. T is U32, SIZE, MS, BOOL, STR, US or CHOICE. A CHOICE needs
 * .option.choices, a NULL-terminated array of words, and its uint32_t field holds the index. If min
 * equals max, the range is not checked. The variable arguments are the help text, followed by
 * designated initializers. */
#define CONFIG_DEF(section_, key_, T, field, default_, min_, max_, ...)                            \
    {.section = section_,                                                                          \
     .option.key = key_,                                                                           \
     .option.type = LOOM_OPT_##T,                                                                  \
     .option.offset = offsetof(CONFIG_VALUES, field),                                              \
     .option.default_value = default_,                                                             \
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
    const struct config_def *defs; /* The definitions, terminated by {0}. */
    size_t values_bytes;           /* The size of the struct that holds the values. */
    /* Each of these hooks may be NULL. prepare() runs before any key has a value, and may call
     * config_imply(). check() validates conditions across keys, at startup and before each change.
     * warn() runs once, when the configuration is complete, and may call config_warn(). */
    int (*prepare)(struct config *config, char *const *environment, struct error *error);
    int (*check)(const struct config *config, struct error *error);
    void (*warn)(struct config *config);
    /* check_sections() validates entries that are not keys, and adds to `errors`, at startup. */
    int (*check_sections)(struct config *config, struct ini_errors *errors, struct error *error);
    /* loaded() runs once, as soon as all keys have their values. It may set config->node.mode. */
    void (*loaded)(struct config *config);
    /* why_unused() returns the reason why a key of this table has no effect on this node, or NULL.
     * Such a key causes a warning at startup and cannot be changed at run time. The hook may be
     * NULL. */
    const char *(*why_unused)(const struct config *config, const struct config_key *key);
    /* If open_section is not NULL, it names a section in which the operator chooses the keys, such
     * as [users]. Its values are treated as secrets. check_entry() validates each entry. reloaded()
     * receives all sources after a SIGHUP, under the same rules as a setter. */
    const char *open_section;
    int (*check_entry)(const struct ini_entry *entry, struct error *error);
    int (*reloaded)(struct server *server, const struct ini *sources, struct error *error);
    /* If repeated is not NULL, its definitions have a section such as "source.NAME". That table is
     * added, with values of its own, for each NAME that the configuration has at startup. */
    const struct config_table *repeated;
};

enum config_origin {
    CONFIG_FROM_DEFAULT = 0,
    CONFIG_FROM_FILE = INI_RANK_FILE,
    CONFIG_FROM_ENVIRONMENT,
    CONFIG_FROM_COMMAND_LINE,
    CONFIG_FROM_CLIENT /* The value was set by CONFIG SET. */
};

/* A setting's definition together with its current value. */
struct config_key {
    struct config_def def;
    char name[CONFIG_NAME_MAX]; /* The full name, such as "server.port". */
    void *values; /* The struct that holds the key's field, or NULL if it has no field. */
    const struct plugin *plugin; /* The plugin that has this key as an option, or NULL. */
    struct option_value value;
    /* The value in the format of the configuration file. A string field points to this text. */
    char *text;
    /* The value from the file, the environment or the command line when they were last read. */
    char *loaded;
    enum config_origin origin, loaded_origin;
    bool is_pending; /* True while `loaded` waits for the files of the other members. */
};

/* The program that loads a configuration supplies its tables in this struct. */
struct config_owner {
    /* The values of this table are stored in struct config itself. */
    const struct config_table *core_table;
    /* This function is called once the bundled plugins are loaded. It calls config_add_table() for
     * each of them. */
    int (*add_plugin_tables)(struct config *config, struct error *error);
};
/* config_open() implements config_load(), which is described in core/server/config_core.h. */
int config_open(const struct config_owner *owner, const struct config_args *args,
                char *const *environment, struct config **ret, struct error *error);
int config_add_table(struct config *config, const struct config_table *table, struct error *error);

/* config_values() returns the struct that holds the values of a module's table. */
void *config_values(const struct config *config, const struct config_table *table);
/* config_on_reload() sets the server that is passed to the tables' reloaded() hooks. If server is
 * NULL, the hooks are not called. */
void config_on_reload(struct config *config, struct server *server);
/* config_sources() returns the entries of the file, the environment and the command line as they
 * were at startup. */
const struct ini *config_sources(const struct config *config);
/* config_find() looks up a key by its case-insensitive LoomCache name. It returns NULL if there is
 * none, as for a disabled module. After startup it needs config_lock(), since plugins add keys. */
struct config_key *config_find(const struct config *config, const char *name);
/* config_find_any() also accepts a Redis name. */
struct config_key *config_find_any(const struct config *config, const char *name);
struct config_key *config_find_in(const struct config *config, const char *section,
                                  const char *key);
/* config_key_at() returns the key with this index, or NULL after the last key. */
struct config_key *config_key_at(const struct config *config, size_t index);
/* config_is_derived() returns true if the key is set to "auto" or to a percentage. */
bool config_is_derived(const struct config_key *key);
/* config_requested() returns the value that the text of a numeric key asks for, before fit(). */
uint64_t config_requested(const struct config *config, const struct config_key *key);
/* config_needs_agreement() returns true for a cluster-wide key of a member of a cluster. Such a key
 * changes only through the cluster plugin, so its `loaded` may differ from its value. */
static inline bool config_needs_agreement(const struct config *config, const struct config_key *key)
{
    return key->def.scope == CONFIG_CLUSTER_WIDE && config_is_clustered(config);
}
/* config_is_protected() returns true for an option that may hold a path, an address or a credential
 * (see LOOM_OPTION_UNPROTECTED). `plugin` is NULL for a setting of the core or a module. */
static inline bool config_is_protected(const struct plugin *plugin, const struct loom_option *o)
{
    if (plugin != NULL && plugin->kind == PLUGIN_EVICTION) return false;
    return (o->type == LOOM_OPT_STR || (o->flags & (LOOM_OPTION_SECRET | LOOM_OPTION_PROTECTED))) &&
           !(o->flags & LOOM_OPTION_UNPROTECTED);
}
/* config_why_unused() returns the result of the why_unused() hook of the key's table, or NULL. */
const char *config_why_unused(const struct config *config, const struct config_key *key);
/* config_scope_of() returns the scope of a plugin's option. */
enum config_scope config_scope_of(const struct plugin *plugin, const struct loom_option *option);
/* config_imply() changes the default of a key. location names the setting that caused the change,
 * and appears in error messages. */
int config_imply(struct config *config, const char *name, const char *value, const char *location,
                 struct error *error);
/* config_correct() replaces the value of a numeric key with the value that is really in use, so
 * that CONFIG GET shows the truth. The caller must log the reason. The key's setter does not run,
 * and CONFIG REWRITE does not save the value. The function takes the lock. */
int config_correct(struct config *config, const char *name, uint64_t value, struct error *error);
/* config_correct_text() does the same for any key. Other threads must read it under the lock. */
int config_correct_text(struct config *config, const char *name, const char *text,
                        struct error *error);
/* config_correct_locked() does the same for a caller that holds the lock, such as a setter. */
int config_correct_locked(struct config_key *key, const char *text, struct error *error);
/* config_wrap_error() prefixes the error message with the key's source location and value, such as
 * "loomcache.ini:31: [eviction] policy = siev: ". It does nothing if rc is 0, and returns rc. */
int config_wrap_error(const struct config *config, const char *name, int rc, struct error *error);
/* config_locate_error() is config_wrap_error() for a table's check(). It names the line of the file
 * that is being loaded or reloaded, and no location for CONFIG SET. */
int config_locate_error(const struct config *config, const char *name, int rc, struct error *error);
/* config_warn() records a warning, which is printed after the configuration has been loaded. */
void config_warn(struct config *config, const char *format, ...) LOOM_PRINTF(2, 3);

/* The remaining declarations are helpers for the definitions in any table. */
int config_verify_bind(const struct option_value *value, struct error *error);
#define CONFIG_ACCEPTS_BIND "localhost, * or numeric addresses, separated by commas"
int config_verify_id(const struct option_value *value, struct error *error);
int config_verify_power_of_two(const struct option_value *value, struct error *error);
#define CONFIG_ACCEPTS_POWER_OF_TWO "a power of two from 1 to 256"
#define CONFIG_ID_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
/* config_redis_size() parses a size with Redis' units, in which 1k is 1000 and 1kb is 1024. It
 * returns false if the text has another form. */
bool config_redis_size(const char *text, uint64_t *ret);
/* config_read_on_use() is a setter that does nothing. Use it for a live field that is read under
 * the lock each time it is needed. */
int config_read_on_use(struct server *server, struct error *error);
/* config_get_plain() is the default get(). It writes numbers without a unit, booleans as yes or no,
 * and strings unchanged. */
void config_get_plain(const struct config *config, const struct config_key *key, char *ret);

#endif
