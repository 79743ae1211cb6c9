/* These functions parse an INI file into a bounded list of settings, each with its source location.
 * Settings from the environment or the command line can be added to the list with a higher rank, so
 * that they override the file.
 *
 * A line is "[section]" or "key = value", and there are no continuation lines. A line that begins
 * with ';' or '#' is a comment. After a value, these characters begin a comment if they stand
 * between whitespace. A value may be enclosed in single or double quotes, which have no escapes.
 * Whitespace around a line and a byte order mark are skipped.
 *
 * Anything that could be read in two ways is an error, such as a duplicate key or "a ;b". Errors
 * name the file and the line, but never quote the line, because it may contain a secret.
 *
 * Thread: only one at a time, because the settings of inih are global. */
#ifndef CORE_PLUGIN_INI_H
#define CORE_PLUGIN_INI_H

#include <stddef.h>
#include <stdint.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

#define INI_FILE_MAX (1u << 20)
#define INI_ENTRIES_MAX 1024
#define INI_NAME_MAX 49 /* The maximum size of a section name or key, including the NUL. */
#define INI_ERRORS_MAX 50

#define INI_RANK_FILE 1

#define INI_LAUNCHER_HINT "For Redis' options or a redis.conf, run: loomcache-launcher redis-server"

struct ini_entry {
    const char *section, *key, *value; /* The struct ini owns these strings. */
    /* The source location for messages, such as "loomcache.ini:42". The struct ini owns it. */
    const char *location;
    uint32_t rank;
    uint32_t line; /* The line number, or 0 if the entry is not from the file. */
};
struct ini {
    char *file;                /* The file name as it was given, for messages. */
    struct ini_entry *entries; /* The entries in the order of the file. */
    size_t n;
};

/* This struct lets a reader continue after an error, so that the operator sees all errors at once.
 * report() receives each error except the last, which ini_errors_end() returns. */
struct ini_errors {
    void (*report)(void *arg, enum loom_log_level level, const char *message);
    void *arg;
    size_t n;
    struct error last;
};
/* ini_errors_add() takes the result of a check. It records LOOM_E_CONFIG and returns 0, unless
 * `errors` is NULL or has INI_ERRORS_MAX errors. It returns any other result unchanged. */
int ini_errors_add(struct ini_errors *errors, int rc, struct error *error);
/* ini_errors_end() returns rc if it is not 0, and otherwise the last recorded error, or 0. */
int ini_errors_end(struct ini_errors *errors, int rc, struct error *error);

/* ini_load() reads and parses a file into *ret. It adds invalid lines to `errors`, and skips them.
 * On success, the caller must release *ret with ini_free().
 * Errors: LOOM_E_IO if the file cannot be read, LOOM_E_CONFIG if it is invalid, or LOOM_E_NOMEM. */
int ini_load(const char *path, struct ini_errors *errors, struct ini *ret, struct error *error);
/* ini_load_text() parses text in memory up to the first error. `name` appears in messages. */
int ini_load_text(const char *name, const void *at, size_t bytes, struct ini *ret,
                  struct error *error);
void ini_free(struct ini *ini); /* ini_free() frees the entries. It accepts a zeroed struct. */
/* ini_add() appends a copy of the entry. It returns LOOM_E_NOMEM if memory is exhausted, or
 * LOOM_E_CONFIG if the list already has 2 * INI_ENTRIES_MAX entries. */
int ini_add(struct ini *ini, const struct ini_entry *entry, struct error *error);
/* ini_find() returns the entry with the highest rank for a key, or NULL if there is none. Among
 * entries of equal rank, it returns the last. */
const struct ini_entry *ini_find(const struct ini *ini, const char *section, const char *key);

/* ini_read() reads up to INI_FILE_MAX + 1 bytes of the file into the buffer `at`, and stores their
 * number in *ret_bytes. It returns 0 or LOOM_E_IO. */
int ini_read(const char *path, char *at, size_t *ret_bytes, struct error *error);
/* ini_strip() returns the line without its comment and without surrounding whitespace. */
struct loom_slice ini_strip(struct loom_slice line);

#endif
