/* This file collects the settings of the node, and writes them as an INI file (see launcher.h). */
#include "core/plugin/ini.h"
#include "tools/launcher/launcher.h"

static struct setting {
    const char *name, *value, *origin;
    unsigned long line; /* The line in the rendered file, or 0. */
} settings[INI_ENTRIES_MAX];
static size_t n_settings;

static struct setting *find_setting(const char *name)
{
    for (size_t i = 0; i < n_settings; i++)
        if (strcmp(settings[i].name, name) == 0) return &settings[i];
    return NULL;
}

/* An INI file has no escapes. quote_of() returns the quote that the value needs, which may be "",
 * or NULL if no quote suits it. */
static const char *quote_of(const char *value)
{
    for (const char *c = value; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || *c == '\x7f') return NULL;
    if (*value == '\0' || (strchr(" ;#='\"", *value) == NULL && value[strlen(value) - 1] != ' ' &&
                           strstr(value, " ;") == NULL && strstr(value, " #") == NULL))
        return "";
    return strchr(value, '"') == NULL ? "\"" : strchr(value, '\'') == NULL ? "'" : NULL;
}

bool settings_can_hold(const char *value) { return quote_of(value) != NULL; }

void settings_put(const char *name, const char *value, const char *origin)
{
    struct setting *setting = find_setting(name);

    if (!settings_can_hold(value))
        launcher_fail("%s: unsupported value: it has a control character, or both kinds of quotes",
                      origin);
    if (setting == NULL && n_settings == INI_ENTRIES_MAX)
        launcher_fail("%s: too many settings: the limit is %d", origin, INI_ENTRIES_MAX);
    if (setting == NULL) setting = &settings[n_settings++];
    *setting = (struct setting){name, value, origin, 0};
}

const char *settings_get(const char *name)
{
    const struct setting *setting = find_setting(name);

    return setting != NULL ? setting->value : NULL;
}

void settings_drop(const char *prefix)
{
    size_t n_kept = 0;

    for (size_t i = 0; i < n_settings; i++)
        if (strncmp(settings[i].name, prefix, strlen(prefix)) != 0)
            settings[n_kept++] = settings[i];
    n_settings = n_kept;
}

char *settings_render(void)
{
    struct text ini = {0};
    unsigned long line = 0;

    for (size_t i = 0; i < n_settings; i++) settings[i].line = 0;
    for (size_t first = 0; first < n_settings; first++) {
        const char *name = settings[first].name;
        size_t section_bytes = strcspn(name, ".");

        if (settings[first].line != 0) continue;
        /* The name of such a section has a dot. In [users], a key may have one. */
        if (slice_begins(slice_of_text(name), "protocol."))
            section_bytes = (size_t)(strrchr(name, '.') - name);
        text_add(&ini, "\n[%.*s]\n", (int)section_bytes, name);
        line += 2;
        for (struct setting *it = &settings[first]; it < &settings[n_settings]; it++) {
            if (strncmp(it->name, name, section_bytes + 1) != 0) continue;
            text_add(&ini, "%s =%s%s%s%s\n", it->name + section_bytes + 1, *it->value ? " " : "",
                     quote_of(it->value), it->value, quote_of(it->value));
            it->line = ++line;
        }
    }
    return launcher_string(&ini);
}

const char *settings_origin(unsigned long line)
{
    for (size_t i = 0; i < n_settings; i++)
        if (settings[i].line == line) return settings[i].origin;
    return NULL;
}
