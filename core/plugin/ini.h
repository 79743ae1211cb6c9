/* ini.h - an INI file as a bounded list of settings, each with its place.  Settings from
 * elsewhere (the environment, the command line) can be added to the list and outrank the file's.
 *
 * Splitting lines is inih's work.  What depends on how inih was built is settled here, so that a
 * file means the same everywhere: blanks before a key mean nothing (no continuation lines), " ;"
 * starts a comment at the end of a line, ';' and '#' at its start, a byte order mark is skipped.
 *
 * Refused, each with file and line: a line that is too long, a key outside any [section], text
 * after a section's ']', a key given twice in a section, control characters (a binary file), more
 * than INI_FILE_MAX bytes or INI_ENTRIES_MAX keys.
 *
 * Thread: one at a time (inih's settings are global).
 */
#ifndef CORE_PLUGIN_INI_H
#define CORE_PLUGIN_INI_H

#include <stddef.h>
#include <stdint.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

#define INI_FILE_MAX (1u << 20)
#define INI_ENTRIES_MAX 1024
#define INI_NAME_MAX 49   /* bytes of a section's name or of a key, NUL included */
#define INI_LINE_MAX 4096 /* asked of inih; a build of inih with a fixed limit refuses earlier */

#define INI_RANK_FILE 1

struct ini_entry {
    const char *section, *key, *value; /* owned by the struct ini */
    const char *place;                 /* the same; for messages: "loomcache.ini:42" */
    uint32_t rank;
    uint32_t line; /* 0: not from the file */
};
struct ini {
    char *file;                /* name as given, for messages */
    struct ini_entry *entries; /* in the file's order */
    size_t n;
};

/* ini_load - read a file.  LOOM_E_IO: cannot be read; LOOM_E_CONFIG: not acceptable; LOOM_E_NOMEM.
 * On success the caller ends with ini_free(). */
int ini_load(const char *path, struct ini *ret, struct error *error);
/* ini_load_text - the same from memory; name stands in for the file's. */
int ini_load_text(const char *name, const void *at, size_t bytes, struct ini *ret,
                  struct error *error);
void ini_free(struct ini *ini); /* a zeroed one is fine */
/* ini_add - a copy of the entry.  LOOM_E_NOMEM; LOOM_E_CONFIG beyond 2 * INI_ENTRIES_MAX. */
int ini_add(struct ini *ini, const struct ini_entry *entry, struct error *error);
/* ini_find - the entry of the highest rank, and of several the last; NULL: none. */
const struct ini_entry *ini_find(const struct ini *ini, const char *section, const char *key);

/* ini_read - the file's first INI_FILE_MAX + 1 bytes into at.  LOOM_E_IO. */
int ini_read(const char *path, char *at, size_t *ret_bytes, struct error *error);
/* ini_take_line - the next line off the front of rest, without its '\n'. */
struct slice ini_take_line(struct slice *rest);
/* ini_strip - a line without its comment and the blanks around it. */
struct slice ini_strip(struct slice line);

#endif
