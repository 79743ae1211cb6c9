/* These functions parse, validate and format the values of configuration options.
 *
 * A table of struct loom_option defines the options of a plugin or of the core. This code handles
 * units and ranges. Configuration files, environment variables and their precedence are handled
 * elsewhere. The accepted formats are:
 *
 *   U32    16                        SIZE   512B, 64KiB, 512Mi, 1.5GiB, 64mb, 1g, 1048576
 *   BOOL   true false yes no on off  MS     0, 250ms, 1.5s, 5m, 5min, 1h, 7d
 *          1 0                       FLOAT  0.9, 1e-3
 *   STR    any text without control characters, at most OPTION_TEXT_MAX - 1 bytes
 *
 * Thread: any. The functions use no global state. */
#ifndef CORE_PLUGIN_OPTIONS_H
#define CORE_PLUGIN_OPTIONS_H

#include <loomcache/plugin.h>

#include "core/base/error.h"

#define OPTION_TEXT_MAX 4096 /* The maximum size of a value as text, including the NUL. */
#define OPTIONS_MAX 64       /* The maximum number of options of one plugin. */
#define OPTION_CHOICES_MAX 64
#define OPTION_KEY_MAX 48 /* The maximum size of a key or plugin name, including the NUL. */

/* OPTION_US is an option type that only the core uses. Its field is an int64_t in microseconds,
 * written as "500us", "10ms" or "2s". The word "off" is stored as -1. */
#define OPTION_US 100u

/* This struct holds one configured key and value. Its source location is a text such as
 * "loomcache.ini:42" or "environment LOOMCACHE_LOG_LEVEL". */
struct option_setting {
    const char *key, *value, *location;
};

struct option_value {
    uint32_t type; /* A value of enum loom_option_type, or OPTION_US. */
    union {
        uint64_t integer; /* For U32, SIZE, MS and CHOICE. */
        int64_t us;       /* For OPTION_US. */
        bool boolean;
        double real;
        const char *text; /* For STR. It points into the text that was parsed. */
    } as;
    const char *choice; /* For CHOICE: the selected word. */
};

/* option_parse() parses `text` into *ret and checks its range. On failure, it returns LOOM_E_CONFIG
 * with a message such as "expected a size from 1KiB to 4GiB, such as 64MiB". The caller adds the
 * source location with option_wrap(). */
int option_parse(const struct loom_option *option, const char *text, struct option_value *ret,
                 struct error *error);
/* option_wrap() prefixes the error message with "location: [section] key = value: ", and returns
 * the error's code. If the key is unknown, the value might be a secret, so pass NULL to omit it. */
int option_wrap(struct error *error, const char *location, const char *section, const char *key,
                const char *value);

/* option_shown() returns `value`, or "***" if the option is secret and the value is not empty.
 * `option` may be NULL. */
static inline const char *option_shown(const struct loom_option *option, const char *value)
{
    return option != NULL && (option->flags & LOOM_OPTION_SECRET) && *value != '\0' ? "***" : value;
}
/* option_mask() replaces the credentials and the query of a URL in `text` with stars, and returns
 * `text`. MASKED() does the same with a temporary copy of a value. */
char *option_mask(char *text);
#define MASKED(value) option_mask(PRINTABLE(OPTION_TEXT_MAX, value))
/* option_setting_find() returns the last setting with this key, or NULL if there is none. */
const struct option_setting *option_setting_find(const struct option_setting *settings, size_t n,
                                                 const char *key);

/* option_printable() copies untrusted text to the buffer `at` for use in a message, and returns
 * `at`. It replaces control characters with '?', and truncates the text with "..." to fit into
 * `bytes` bytes, which must be at least 4. PRINTABLE() does the same with a temporary buffer that
 * is valid until the end of the enclosing block. */
char *option_printable(const char *text, char *at, size_t bytes);
#define PRINTABLE(bytes, text) option_printable(text, (char[bytes]){0}, bytes)

/* option_next_word() copies the next word of the comma-separated list *rest to ret[], and advances
 * *rest. It trims spaces and skips empty words. It returns false at the end of the list. */
bool option_next_word(const char **rest, char *ret, size_t bytes);
/* option_lists_word() returns true if the comma-separated list contains `word`. */
bool option_lists_word(const char *list, const char *word);

/* option_env_name() writes the name of the option's environment variable,
 * LOOMCACHE_<SECTION>_<KEY>, to `at` and returns `at`. Dots become underscores. */
char *option_env_name(const char *section, const char *key, char *at, size_t bytes);

/* option_store() writes a value to the option's field in `instance`, and option_load() reads it.
 * For a string, they copy only the pointer. */
void option_store(const struct loom_option *option, void *instance,
                  const struct option_value *value);
void option_load(const struct loom_option *option, const void *instance, struct option_value *ret);
bool option_equal(const struct option_value *a, const struct option_value *b);

/* option_format() formats a value as a user would write it ("64MiB", "250ms"), so that it parses
 * back to the same value. It returns `at`. The text is always NUL-terminated, and is truncated if
 * necessary. */
char *option_format(const struct option_value *value, char *at, size_t bytes);
/* option_accepts() writes a description of the valid values to `at` and returns `at`. An example is
 * "a size from 1KiB to 4GiB, such as 64MiB". */
char *option_accepts(const struct loom_option *option, char *at, size_t bytes);

/* options_count() returns the number of options in a table. options_find() returns the option with
 * the given key, or NULL. A NULL table counts as empty. */
size_t options_count(const struct loom_option *table);
const struct loom_option *options_find(const struct loom_option *table, const char *key);
/* options_unknown() sets the error for an unknown key and returns LOOM_E_CONFIG. The message
 * suggests a similar key, or lists the valid keys. */
int options_unknown(const struct loom_option *table, const char *key, struct error *error);

/* options_verify() validates a plugin's table of options. It checks the types, the key names, the
 * default values, and that each field is aligned and lies inside the instance. It also rejects
 * duplicate keys. It returns 0 or LOOM_E_CONFIG. */
int options_verify(const struct loom_option *table, size_t instance_bytes, struct error *error);

/* options_apply() stores the default values and then the settings in a zeroed instance. If
 * `instance` is NULL, it only validates the settings, and required options may be missing. It
 * returns 0 or LOOM_E_CONFIG.
 * Ownership: string fields point to the defaults or to the values of the settings, which must
 * outlive the instance. plugin_instance_create() copies them for that reason. */
int options_apply(const struct loom_option *table, const char *section,
                  const struct option_setting *settings, size_t n_settings, void *instance,
                  struct error *error);

#endif
