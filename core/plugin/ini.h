/* These functions parse an INI file into a bounded list of settings, each with its source location.
 * Settings from the environment or the command line can be added to the list with a higher rank, so
 * that they override the file.
 *
 * The library inih splits the lines. This code handles everything that depends on the build options
 * of inih, so that a file has the same meaning on every system. Whitespace before a key is ignored,
 * and there are no continuation lines. A line that begins with ';' or '#' is a comment, and " ;"
 * starts a comment at the end of a line. A byte order mark is skipped.
 *
 * The following are errors, which are reported with the file and line: a line that is too long, a
 * key outside any [section], text after the ']' of a section, a duplicate key in a section, control
 * characters (as in a binary file), and more than INI_FILE_MAX bytes or INI_ENTRIES_MAX keys.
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
/* This line limit is requested from inih. A build of inih with a fixed limit refuses shorter
 * lines. */
#define INI_LINE_MAX 4096

#define INI_RANK_FILE 1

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

/* ini_load() reads and parses a file into *ret. On success, the caller must release *ret with
 * ini_free().
 * Errors: LOOM_E_IO if the file cannot be read, LOOM_E_CONFIG if it is invalid, or LOOM_E_NOMEM. */
int ini_load(const char *path, struct ini *ret, struct error *error);
/* ini_load_text() is like ini_load() for text in memory. Messages use `name` as the file name. */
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
