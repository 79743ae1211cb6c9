/* This file implements CONFIG REWRITE. It writes the values that clients have changed to the
 * configuration file, and changes nothing else in the file.
 *
 * If a key already has a line, its value is replaced, and the indentation and the comment are kept.
 * Otherwise the key is added below its commented-out line (";key = default"), or else at the end of
 * its section, or else in a new section at the end of the file. The new text is parsed again before
 * it replaces the file, so a value that an INI file cannot represent is refused instead of
 * corrupted. */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/disk/disk_bounded.h"

/* The maximum number of bytes that one key adds, including a new section header. */
#define LINE_MAX_BYTES (OPTION_TEXT_MAX + 256)

struct draft {
    char *at; /* A buffer that is large enough for the largest file plus one line per key. */
    size_t bytes;
};

/* draft_replace() replaces old, which is a slice of the draft, with text. */
static void draft_replace(struct draft *draft, struct loom_slice old, const char *text)
{
    size_t offset = (size_t)(old.data - draft->at), n = strlen(text);

    memmove(draft->at + offset + n, old.data + old.len, draft->bytes - offset - old.len);
    memcpy(draft->at + offset, text, n);
    draft->bytes = draft->bytes - old.len + n;
}

static bool line_sets_key(struct loom_slice line, const char *name)
{
    size_t n = 0;

    while (n < line.len && line.data[n] != '=' && line.data[n] != ':') n++;
    return slice_equal_text(ini_strip(slice_of(line.data, n)), name);
}

/* quote_for() returns the quote that a value needs in the file, or "" if it needs none. */
static const char *quote_for(const char *value)
{
    if (*value == '\0' || (strchr(" ;#='\"", *value) == NULL && value[strlen(value) - 1] != ' ' &&
                           strstr(value, " ;") == NULL && strstr(value, " #") == NULL))
        return "";
    return strchr(value, '"') != NULL ? "'" : "\"";
}

static int draft_set(struct draft *draft, const struct config_key *key, struct error *error)
{
    const char *name = key->def.option.key, *section_end = NULL, *comment_end = NULL, *at;
    char header[2 * OPTION_KEY_MAX], setting[OPTION_TEXT_MAX + 64], added[LINE_MAX_BYTES];
    struct loom_slice rest = slice_of(draft->at, draft->bytes);
    bool in_section = false;

    if (*quote_for(key->text) == '\'' && strchr(key->text, '\'') != NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "cannot write the value of [%s] %s to an INI file: it needs quotes, but "
                         "contains both kinds of quotes",
                         key->def.section, name);
    snprintf(header, sizeof header, "[%s]", key->def.section);
    snprintf(setting, sizeof setting, "%s =%s%s%s%s", name, *key->text ? " " : "",
             quote_for(key->text), key->text, quote_for(key->text));
    while (rest.len > 0) {
        struct loom_slice whole = slice_cut(&rest, '\n'), line = ini_strip(whole);
        if (line.len > 0 && *line.data == '[') in_section = slice_equal_text(line, header);
        /* Skip blank lines, so that a new key goes after the section's last comment but before its
         * trailing blank lines. */
        if (!in_section || line.data == whole.data + whole.len) continue;
        section_end = rest.data;
        if (*whole.data == ';' && line_sets_key(slice_of(whole.data + 1, whole.len - 1), name))
            comment_end = rest.data;
        if (!line_sets_key(line, name)) continue;
        draft_replace(draft, line, setting);
        return 0;
    }
    at = comment_end ? comment_end : section_end ? section_end : rest.data;
    const char *line_end = at > draft->at && at[-1] != '\n' ? "\n" : "";
    const char *gap = at > draft->at ? "\n" : "";

    if (section_end != NULL) snprintf(added, sizeof added, "%s%s\n", line_end, setting);
    else snprintf(added, sizeof added, "%s%s%s\n%s\n", line_end, gap, header, setting);
    draft_replace(draft, slice_of(at, 0), added);
    return 0;
}

/* A cluster-wide setting in one member's file would be an edit that the other members lack. */
static bool is_rewritten(const struct config *config, const struct config_key *key)
{
    return key->origin == CONFIG_FROM_CLIENT && key->def.section != NULL &&
           !config_needs_agreement(config, key);
}

/* draft_read_back() parses the new text, and verifies that it yields every changed value. */
static int draft_read_back(const struct draft *draft, const struct config *config,
                           struct error *error)
{
    const struct config_key *key;
    struct ini ini = {0};
    int rc = ini_load_text(config_sources(config)->file, draft->at, draft->bytes, &ini, error);

    for (size_t i = 0; rc == 0 && (key = config_key_at(config, i)) != NULL; i++) {
        if (!is_rewritten(config, key)) continue;
        const struct ini_entry *entry = ini_find(&ini, key->def.section, key->def.option.key);
        if (entry != NULL && strcmp(entry->value, key->text) == 0) continue;
        rc = error_set(error, LOOM_E_CONFIG, "cannot write the value of [%s] %s to an INI file",
                       key->def.section, key->def.option.key);
    }
    ini_free(&ini);
    return rc;
}

static int draft_install(const struct draft *draft, const char *path, struct error *error)
{
    const char *step;
    int rc = disk_bounded_rewrite(path, draft->at, draft->bytes, &step, DISK_BOUNDED_WAIT_MS);

    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot %s %.300s: %s", step, path, strerror(-rc));
}

/* overriding_entry() returns the entry of the environment or the command line that gives the key
 * another value at the next start, or NULL. */
static const struct ini_entry *overriding_entry(const struct config *config,
                                                const struct config_key *key)
{
    const struct ini_entry *entry =
        ini_find(config_sources(config), key->def.section, key->def.option.key);
    struct option_value value;

    if (entry == NULL || entry->rank <= CONFIG_FROM_FILE || strcmp(entry->value, key->text) == 0)
        return NULL;
    bool is_equal = option_parse(&key->def.option, entry->value, &value, NULL) == 0 &&
                    option_equal(&value, &key->value);

    return is_equal ? NULL : entry;
}

/* rewrite_adopt() marks a rewritten value as coming from the file. The next reload then sees no
 * change. */
static int rewrite_adopt(struct config_key *key, struct error *error)
{
    char *copy = mem_strdup(MEM_CONFIG, key->text);

    if (copy == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    mem_free(MEM_CONFIG, key->loaded);
    key->loaded = copy;
    key->origin = key->loaded_origin = CONFIG_FROM_FILE;
    return 0;
}

/* rewrite_finish() adopts the written values, and fails if a restart would lose one of them. Such a
 * key remains a client's change, so that the next rewrite reports it again. The reply is an error,
 * because client libraries either compare a status with "OK" or discard it. */
static int rewrite_finish(struct config *config, struct error *error)
{
    struct config_key *key, *unsaved = NULL;
    char list[340] = "";
    size_t n = 0, used = 0;

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++) {
        /* Only a replicated cluster keeps an override across a full stop. */
        if (key->origin == CONFIG_FROM_CLIENT && config->node.mode == NODE_CACHE &&
            config_needs_agreement(config, key))
            unsaved = key;
        if (!is_rewritten(config, key)) continue;
        const struct ini_entry *entry = overriding_entry(config, key);

        if (entry == NULL && rewrite_adopt(key, error) != 0) return LOOM_E_NOMEM;
        if (entry == NULL) continue;
        if (used < sizeof list)
            used += (size_t)snprintf(list + used, sizeof list - used, "%s%s (%s)",
                                     n > 0 ? ", " : "", key->name, entry->location);
        n++;
    }
    if (n == 0 && unsaved != NULL)
        return error_set(error, LOOM_E_CONFIG,
                         "the file was written without the cluster-wide setting %s, which is lost "
                         "when all members have stopped. Put it into every member's file",
                         unsaved->name);
    if (n == 0) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "the file was written, but a restart will override %zu of its values: %s%s. "
                     "Change or remove these overrides",
                     n, list, used < sizeof list ? "" : "...");
}

int config_rewrite(struct config *config, struct error *error)
{
    struct config_key *key;
    const char *file = config_file(config);
    struct draft draft = {0};
    char path[PATH_MAX];
    int rc;

    if (file == NULL)
        return error_set(error, LOOM_E_UNSUPPORTED,
                         "the node was started without a configuration file");
    if (launcher_is_used(config))
        return error_set(error, LOOM_E_UNSUPPORTED,
                         "LoomCache does not write redis.conf. Edit the file or the command line");
    if (realpath(file, path) == NULL)
        return error_set(error, LOOM_E_IO, "cannot find %.300s: %s", file, strerror(errno));
    draft.at = mem_alloc(MEM_CONFIG, INI_FILE_MAX + 1 + CONFIG_KEYS_MAX * LINE_MAX_BYTES);
    if (draft.at == NULL) return error_set(error, LOOM_E_NOMEM, "out of memory");
    config_lock(config);
    rc = ini_read(path, draft.at, &draft.bytes, error);
    for (size_t i = 0; rc == 0 && (key = config_key_at(config, i)) != NULL; i++)
        if (is_rewritten(config, key)) rc = draft_set(&draft, key, error);
    if (rc == 0) rc = draft_read_back(&draft, config, error);
    if (rc == 0) rc = draft_install(&draft, path, error);
    if (rc == 0) rc = rewrite_finish(config, error);
    config_unlock(config);
    mem_free(MEM_CONFIG, draft.at);
    return rc;
}
