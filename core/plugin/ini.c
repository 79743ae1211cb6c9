/* This file reads INI files with inih (see ini.h). It checks each line first and removes its
 * comment, so that the build options of inih have no effect, and no error ends the parsing. */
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

#define INI_LINE_BYTES (OPTION_TEXT_MAX + 256)
/* inih would take a ';' in quotes for a comment. A valid line has no control character. */
#define MASKED_SEMICOLON '\1'
#define INVALID_LINE "invalid line: expected \"key = value\" or \"[section]\""

struct reading {
    struct ini ini;
    struct loom_slice rest;  /* The text that has not been read yet. */
    uint32_t line;           /* The number of the last line that was passed to inih. */
    bool is_section_invalid; /* If true, the keys are skipped, because the header had the error. */
    struct ini_errors *errors;
    struct error *error;
    int rc; /* The code of the error that ends the parsing, or 0. */
};

int ini_errors_add(struct ini_errors *errors, int rc, struct error *error)
{
    if (errors == NULL || rc != LOOM_E_CONFIG) return rc;
    if (errors->n == INI_ERRORS_MAX)
        return error_set(error, rc, "too many errors: only the first %d are shown", INI_ERRORS_MAX);
    if (errors->n++ > 0) errors->report(errors->arg, LOOM_LOG_ERROR, errors->last.text);
    errors->last = *error;
    return 0;
}

int ini_errors_end(struct ini_errors *errors, int rc, struct error *error)
{
    if (errors == NULL || errors->n == 0) return rc;
    if (rc == 0) return error_set(error, LOOM_E_CONFIG, "%s", errors->last.text);
    errors->report(errors->arg, LOOM_LOG_ERROR, errors->last.text);
    return rc;
}

static bool is_blank(char c) { return c == ' ' || c == '\t' || c == '\r'; }
static bool is_comment_mark(char c) { return c == ';' || c == '#'; }
static bool is_quote(char c) { return c == '"' || c == '\''; }

static struct loom_slice trim_blanks(struct loom_slice text)
{
    while (text.len > 0 && is_blank(*text.data)) text = slice_of(text.data + 1, text.len - 1);
    while (text.len > 0 && is_blank(text.data[text.len - 1])) text.len--;
    return text;
}

/* value_of_line() returns the text after the first '=' or ':', and stores the text before it. The
 * result's address is NULL if the line has neither. */
static struct loom_slice value_of_line(struct loom_slice line, struct loom_slice *ret_key)
{
    size_t n = 0;

    while (n < line.len && line.data[n] != '=' && line.data[n] != ':') n++;
    *ret_key = trim_blanks(slice_of(line.data, n));
    if (n == line.len) return (struct loom_slice){0};
    return trim_blanks(slice_of(line.data + n + 1, line.len - n - 1));
}

/* closing_quote() returns the end of the quoted text with which the value begins, or NULL. */
static const char *closing_quote(struct loom_slice value)
{
    if (value.len == 0 || !is_quote(*value.data)) return NULL;
    return memchr(value.data + 1, *value.data, value.len - 1);
}

struct loom_slice ini_strip(struct loom_slice line)
{
    while (slice_take(&line, "\xef\xbb\xbf")) continue;
    line = trim_blanks(line);
    if (line.len > 0 && is_comment_mark(*line.data)) line.len = 0;
    const char *quote = closing_quote(value_of_line(line, &(struct loom_slice){0}));

    for (size_t i = quote != NULL ? (size_t)(quote - line.data) : 1; i < line.len; i++)
        if (is_comment_mark(line.data[i]) && is_blank(line.data[i - 1]) &&
            (i + 1 == line.len || is_blank(line.data[i + 1]) || *line.data == '['))
            line.len = i;
    return trim_blanks(line);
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

/* The next three functions return NULL, or the reason why their text is invalid. */
static const char *check_section_header(struct loom_slice line)
{
    const char *end = memchr(line.data, ']', line.len);

    if (end == NULL) return "invalid section header: the closing ] is missing";
    if (end != line.data + line.len - 1)
        return "invalid section header: no text may follow the closing ]";
    if (line.len == 2 || line.len - 2 >= INI_NAME_MAX)
        return "invalid section header: expected a name of 1 to 48 bytes";
    return NULL;
}

static const char *check_line(struct reading *r, struct loom_slice whole, size_t max_bytes)
{
    struct loom_slice line = ini_strip(whole), key;
    const char *why = NULL;

    if (slice_begins(line, "[")) r->is_section_invalid = (why = check_section_header(line)) != NULL;
    else if (line.len > 0 && !r->is_section_invalid && value_of_line(line, &key).data == NULL)
        why = INVALID_LINE;
    if (line.len > max_bytes) why = "invalid line: it is too long for a setting";
    for (const char *c = whole.data; c < whole.data + whole.len; c++)
        if (((unsigned char)*c < 0x20 && *c != '\t') || *c == 0x7f)
            why = "invalid control character: expected UTF-8 text whose lines end with LF or CRLF";
    return why;
}

/* check_setting() also removes the quotes from the value. */
static const char *check_setting(const char *section, const char *key, char *value)
{
    size_t n = strlen(value);

    if (*key == '\0' || *value == '=' || strpbrk(key, " \t") != NULL) return INVALID_LINE;
    if (*section == '\0') return "invalid setting: it must follow a [section] header";
    if (strlen(key) >= INI_NAME_MAX) return "invalid setting: the key is longer than 48 bytes";
    if (n >= OPTION_TEXT_MAX + (is_quote(*value) ? 2u : 0u))
        return "invalid setting: the value is longer than 4095 bytes";
    if (is_quote(*value)) {
        if (closing_quote(slice_of(value, n)) != value + n - 1)
            return "invalid quotes: a value that begins with a quote must end at the next one";
        memmove(value, value + 1, n - 2);
        value[n - 2] = '\0';
        return NULL;
    }
    /* In the rules of a user, '#' begins the hash of a password. */
    for (const char *c = value; *c != '\0'; c++)
        if ((c == value || is_blank(c[-1])) &&
            (*c == ';' || (*c == '#' && strcmp(section, "users") != 0)))
            return "ambiguous ; or # after a space: put a space after it to begin a comment, or "
                   "put the whole value in quotes";
    return NULL;
}

static int line_error(struct reading *r, const char *why)
{
    return error_set(r->error, LOOM_E_CONFIG, "%.380s:%u: %s", r->ini.file, r->line, why);
}

/* next_line() replaces fgets() for inih. It passes an invalid line on as an empty one. */
static char *next_line(char *ret, int size, void *arg)
{
    struct reading *r = arg;

    if (r->rc != 0 || r->rest.len == 0) return NULL;
    struct loom_slice whole = trim_blanks(slice_cut(&r->rest, '\n')), line = ini_strip(whole);
    const char *why = check_line(r, whole, (size_t)size - sizeof "\n");

    r->line++;
    if (why != NULL) r->rc = ini_errors_add(r->errors, line_error(r, why), r->error);
    if (why != NULL || r->is_section_invalid) line.len = 0;
    snprintf(ret, (size_t)size, "%.*s\n", (int)line.len, line.data);
    for (char *c = ret + strcspn(ret, "=:"); *ret != '[' && *c != '\0'; c++)
        if (*c == ';') *c = MASKED_SEMICOLON;
    return ret;
}

static int add_entry(struct reading *r, const char *section, const char *key, const char *masked)
{
    char location[400], value[INI_LINE_BYTES];

    snprintf(value, sizeof value, "%s", masked);
    for (char *c = value; (c = strchr(c, MASKED_SEMICOLON)) != NULL;) *c = ';';
    const char *why = check_setting(section, key, value);
    const struct ini_entry *before = ini_find(&r->ini, section, key);
    const struct ini_entry entry = {section, key, value, location, INI_RANK_FILE, r->line};

    if (why != NULL) return line_error(r, why);
    if (r->ini.n == INI_ENTRIES_MAX) return line_error(r, "too many settings: the limit is 1024");
    snprintf(location, sizeof location, "%.380s:%u", r->ini.file, r->line);
    if (before == NULL) return ini_add(&r->ini, &entry, r->error);
    error_set(r->error, LOOM_E_CONFIG, "duplicate key: remove it or the one in line %u",
              before->line);
    return option_wrap(r->error, location, section, key, NULL);
}

/* on_entry() is the callback that inih calls for each setting. Some builds of inih pass the number
 * of the line, or report a new section with a NULL key. */
static int on_entry(void *arg, const char *section, const char *key, const char *value
#if INI_HANDLER_LINENO
                    ,
                    __attribute__((unused)) int line
#endif
)
{
    struct reading *r = arg;

    if (key != NULL) r->rc = ini_errors_add(r->errors, add_entry(r, section, key, value), r->error);
    return 1;
}

/* is_redis_conf() returns true if the first line after the comments has the form "name value". It
 * stores the number of that line. */
static bool is_redis_conf(struct loom_slice text, uint32_t *ret_line)
{
    struct loom_slice line = {0};

    for (*ret_line = 0; line.len == 0 && text.len > 0; ++*ret_line)
        line = ini_strip(slice_cut(&text, '\n'));
    size_t n = 0;

    while (n < line.len && !is_blank(line.data[n]) && strchr("[=:", line.data[n]) == NULL) n++;
    return n < line.len && is_blank(line.data[n]) &&
           !slice_begins(trim_blanks(slice_of(line.data + n, line.len - n)), "=");
}

static int read_text(const char *name, struct loom_slice text, struct ini_errors *errors,
                     struct ini *ret, struct error *error)
{
    struct reading r = {.rest = text, .errors = errors, .error = error};
    uint32_t first_line;

    if (text.len > INI_FILE_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid configuration file %.300s: it is larger than 1 MiB", name);
    if (is_redis_conf(text, &first_line))
        return error_set(error, LOOM_E_CONFIG,
                         "%.300s:%u: invalid configuration file: expected INI, which begins with a "
                         "[section]. " INI_LAUNCHER_HINT,
                         name, first_line);
    if (&ini_max_line != NULL) ini_max_line = INI_LINE_BYTES;
    r.ini.file = mem_strdup(MEM_CONFIG, name);
    int result = r.ini.file != NULL ? ini_parse_stream(next_line, &r, on_entry, &r) : -1;

    if (result < 0) r.rc = error_set(error, LOOM_E_NOMEM, "out of memory reading %s", name);
    if (result > 0 && r.rc == 0) {
        r.line = (uint32_t)result;
        r.rc = ini_errors_add(errors, line_error(&r, INVALID_LINE), error);
    }
    if (r.rc != 0) ini_free(&r.ini);
    else *ret = r.ini;
    return r.rc;
}

int ini_load_text(const char *name, const void *at, size_t bytes, struct ini *ret,
                  struct error *error)
{
    return read_text(name, slice_of(at, bytes), NULL, ret, error);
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

int ini_load(const char *path, struct ini_errors *errors, struct ini *ret, struct error *error)
{
    char *text = mem_alloc(MEM_CONFIG, INI_FILE_MAX + 1);
    size_t bytes = 0;
    int rc;

    if (text == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory reading %.300s", path);
    rc = ini_read(path, text, &bytes, error);
    if (rc == 0) rc = read_text(path, slice_of(text, bytes), errors, ret, error);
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
