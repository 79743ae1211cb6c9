/* This file implements the INI parser. It passes one preprocessed line at a time to inih, so that
 * the build options of inih (line length, continuation lines, comments, line numbers) have no
 * effect. */
#include "core/plugin/ini.h"

#include <errno.h>
#include <ini.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/plugin/options.h"

/* Debian's build of inih lets a program set the maximum line length through this variable. Other
 * builds lack it and have a fixed limit of 200 bytes. */
extern int ini_max_line __attribute__((weak));

#define LINE_SLACK 2 /* The bytes that are needed for '\n' and NUL. */

struct reading {
    struct loom_slice rest; /* The text that has not been read yet. */
    uint32_t line;          /* The number of the last line that was passed to inih. */
    struct ini *ini;
    struct error *error;
    int rc; /* The LOOM_E_* code of the first error, or 0. */
};

static int fail_line(struct reading *r, const struct loom_slice *text, const char *why)
{
    char copy[64];

    snprintf(copy, sizeof copy, "%.*s", (int)text->len, text->data);
    r->rc = error_set(r->error, LOOM_E_CONFIG, "%.300s:%u: \"%s\": %s", r->ini->file, r->line,
                      PRINTABLE(64, copy), why);
    return r->rc;
}

static bool is_blank(char c) { return c == ' ' || c == '\t' || c == '\r'; }

struct loom_slice ini_strip(struct loom_slice line)
{
    while (line.len > 0 && is_blank(*line.data)) line = slice_of(line.data + 1, line.len - 1);
    if (line.len > 0 && (*line.data == ';' || *line.data == '#')) line.len = 0;
    for (size_t i = 1; i < line.len; i++)
        if (line.data[i] == ';' && is_blank(line.data[i - 1])) line.len = i;
    while (line.len > 0 && is_blank(line.data[line.len - 1])) line.len--;
    return line;
}

/* check_line() rejects malformed lines that inih would accept without an error. */
static int check_line(struct reading *r, struct loom_slice line, size_t max_bytes)
{
    const char *end;

    for (size_t i = 0; i < line.len; i++) {
        unsigned char c = (unsigned char)line.data[i];
        if ((c < 0x20 && c != '\t') || c == 0x7f)
            return fail_line(
                r, &line,
                "invalid control character in this line; the configuration must be a text file");
    }
    if (line.len > max_bytes)
        return fail_line(
            r, &line,
            "the line is too long: the limit is 4093 bytes, or less with some builds of inih");
    if (line.len == 0 || *line.data != '[') return 0;
    end = memchr(line.data, ']', line.len);
    if (end == NULL) return fail_line(r, &line, "invalid section header: the closing ] is missing");
    if (end == line.data + 1)
        return fail_line(r, &line, "invalid section header: the name is empty");
    if (end != line.data + line.len - 1)
        return fail_line(r, &line, "invalid section header: no text may follow the closing ]");
    if ((size_t)(end - line.data - 1) >= INI_NAME_MAX)
        return fail_line(r, &line, "invalid section header: the name is longer than 48 bytes");
    return 0;
}

/* next_line() replaces fgets() for inih. Each call returns one complete line of at most size - 1
 * bytes. */
static char *next_line(char *ret, int size, void *from)
{
    struct reading *r = from;
    struct loom_slice line;

    if (r->rc != 0 || r->rest.len == 0) return NULL;
    r->line++;
    line = ini_strip(slice_cut(&r->rest, '\n'));
    if (check_line(r, line, size > LINE_SLACK ? (size_t)(size - LINE_SLACK) : 0) != 0) return NULL;
    memcpy(ret, line.data, line.len);
    memcpy(ret + line.len, "\n", 2);
    return ret;
}

int ini_add(struct ini *ini, const struct ini_entry *entry, struct error *error)
{
    struct ini_entry copy = *entry, *entries;
    const char **texts[] = {&copy.section, &copy.key, &copy.value, &copy.location};
    size_t bytes = 0;
    char *at; /* The four strings share one allocation. */

    if (ini->n == 2 * (size_t)INI_ENTRIES_MAX)
        return error_set(error, LOOM_E_CONFIG, "%s: too many settings: the limit is %zu in total",
                         entry->location, ini->n);
    for (size_t i = 0; i < 4; i++) bytes += strlen(*texts[i]) + 1;
    entries = mem_realloc(MEM_CONFIG, ini->entries, (ini->n + 1) * sizeof *entries);
    if (entries != NULL) ini->entries = entries;
    if (entries == NULL || (at = mem_alloc(MEM_CONFIG, bytes)) == NULL)
        return error_set(error, LOOM_E_NOMEM, "out of memory reading the configuration");
    for (size_t i = 0; i < 4; i++, at += bytes) {
        bytes = strlen(*texts[i]) + 1;
        *texts[i] = memcpy(at, *texts[i], bytes);
    }
    entries[ini->n++] = copy;
    return 0;
}

static int take_entry(struct reading *r, const char *section, const char *key, const char *value)
{
    struct loom_slice shown = slice_of_text(key);
    const struct ini_entry *before;
    char why[80], location[400];

    if (*section == '\0')
        return fail_line(r, &shown, "invalid setting: it must follow a [section] header");
    if (*key == '\0') return fail_line(r, &shown, "invalid setting: expected \"key = value\"");
    if (shown.len >= INI_NAME_MAX)
        return fail_line(r, &shown, "invalid setting: the key is longer than 48 bytes");
    if (r->ini->n >= INI_ENTRIES_MAX)
        return fail_line(r, &shown, "too many settings: the file has more than 1024 keys");
    before = ini_find(r->ini, section, key);
    if (before != NULL) {
        snprintf(why, sizeof why,
                 "duplicate key: it is already set in line %u; remove one of the two",
                 before->line);
        return fail_line(r, &shown, why);
    }
    snprintf(location, sizeof location, "%.380s:%u", r->ini->file, r->line);
    r->rc =
        ini_add(r->ini, &(struct ini_entry){section, key, value, location, INI_RANK_FILE, r->line},
                r->error);
    return r->rc;
}

/* on_entry() is the callback that inih calls for each setting. It returns 1 on success and 0 on
 * error. */
static int on_entry(void *to, const char *section, const char *key, const char *value
#if INI_HANDLER_LINENO
                    ,
                    int line
#endif
)
{
    struct reading *r = to;

#if INI_HANDLER_LINENO
    (void)line; /* This number equals r->line. */
#endif
    /* Some builds of inih report a new section with a NULL key. */
    if (r->rc != 0 || key == NULL) return 1;
    if (value == NULL) return 0; /* The line has no '='. inih then returns its number. */
    return take_entry(r, section, key, value) == 0;
}

/* bad_line() sets the error for the line with the given number, which inih could not parse. */
static void bad_line(struct reading *r, struct loom_slice text, int number)
{
    struct loom_slice line = text;

    for (int i = 0; i < number; i++) line = ini_strip(slice_cut(&text, '\n'));
    r->line = (uint32_t)number;
    fail_line(r, &line, "invalid line: expected \"key = value\" or \"[section]\"");
}

int ini_load_text(const char *name, const void *at, size_t bytes, struct ini *ret,
                  struct error *error)
{
    struct ini ini = {0};
    struct loom_slice text = slice_of(at, bytes);
    struct reading r = {.ini = &ini, .error = error};
    int rc;

    if (bytes > INI_FILE_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid configuration file %.300s: it is larger than 1 MiB", name);
    if ((ini.file = mem_strdup(MEM_CONFIG, name)) == NULL)
        return error_set(error, LOOM_E_NOMEM, "out of memory reading %s", name);
    /* All leading byte order marks are skipped here. inih would skip one itself, and check_line()
     * must see the same text as inih. */
    while (text.len >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0)
        text = slice_of(text.data + 3, text.len - 3);
    if (&ini_max_line != NULL) ini_max_line = INI_LINE_MAX;
    r.rest = text;
    rc = ini_parse_stream(next_line, &r, on_entry, &r);
    if (r.rc == LOOM_E_NOMEM || (r.rc == 0 && rc < 0))
        r.rc = error_set(error, LOOM_E_NOMEM, "out of memory reading %.300s", name);
    else if (r.rc == 0 && rc > 0) bad_line(&r, text, rc);
    if (r.rc != 0) ini_free(&ini);
    else *ret = ini;
    return r.rc;
}

int ini_read(const char *path, char *at, size_t *ret_bytes, struct error *error)
{
    FILE *file = fopen(path, "re");
    int rc = 0;

    if (file != NULL) *ret_bytes = fread(at, 1, INI_FILE_MAX + 1, file);
    if (file == NULL || ferror(file))
        rc = error_set(error, LOOM_E_IO, "cannot read %.300s: %s", path,
                       errno == EISDIR ? "it is a directory" : strerror(errno));
    if (file != NULL) fclose(file);
    return rc;
}

int ini_load(const char *path, struct ini *ret, struct error *error)
{
    char *text = mem_alloc(MEM_CONFIG, INI_FILE_MAX + 1);
    size_t bytes = 0;
    int rc;

    if (text == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory reading %.300s", path);
    rc = ini_read(path, text, &bytes, error);
    if (rc == 0) rc = ini_load_text(path, text, bytes, ret, error);
    mem_free(MEM_CONFIG, text);
    return rc;
}

void ini_free(struct ini *ini)
{
    for (size_t i = 0; i < ini->n; i++)
        mem_free(MEM_CONFIG, (void *)(uintptr_t)ini->entries[i].section);
    mem_free(MEM_CONFIG, ini->entries);
    mem_free(MEM_CONFIG, ini->file);
    memset(ini, 0, sizeof *ini);
}

const struct ini_entry *ini_find(const struct ini *ini, const char *section, const char *key)
{
    const struct ini_entry *best = NULL;

    for (size_t i = 0; i < ini->n; i++) {
        const struct ini_entry *entry = &ini->entries[i];
        if (strcmp(entry->section, section) != 0 || strcmp(entry->key, key) != 0) continue;
        if (best == NULL || entry->rank >= best->rank) best = entry;
    }
    return best;
}
