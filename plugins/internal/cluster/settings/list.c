/* This file implements the lists of settings (see list.h). */
#include "plugins/internal/cluster/settings/list.h"

#include <string.h>

#include "core/base/hash.h"
#include "plugins/common/pack.h"

static const char *take_string(struct unpack *u)
{
    const char *at = u->at, *end = u->bad ? NULL : memchr(at, '\0', unpack_left(u));

    if (end != NULL) u->at = end + 1;
    else u->bad = true;
    return at;
}

bool setting_next(struct loom_slice *rest, struct setting *ret)
{
    struct unpack u = unpack_of(*rest);

    ret->name = take_string(&u);
    ret->value = take_string(&u);
    ret->file_value = take_string(&u);
    ret->author = take_string(&u);
    ret->version = unpack_u64(&u);
    ret->flags = unpack_u8(&u);
    if (!u.bad) *rest = unpack_rest(&u);
    return !u.bad;
}

struct setting setting_find(struct loom_slice list, const char *name)
{
    SETTINGS_EACH (setting, list)
        if (strcmp(setting.name, name) == 0) return setting;
    return (struct setting){name, SETTING_DEFAULT, SETTING_DEFAULT, "", 0, 0};
}

static void append_setting(struct text *list, const struct setting *s)
{
    const char *const strings[] = {s->name, s->value, s->file_value, s->author};
    char numbers[9];

    for (size_t i = 0; i < sizeof strings / sizeof *strings; i++) {
        const char *string = strings[i] != NULL ? strings[i] : "";

        text_add_bytes(list, string, strlen(string) + 1);
    }
    le_put(le_put(numbers, s->version, 8), s->flags, 1);
    text_add_bytes(list, numbers, sizeof numbers);
}

void setting_put(struct text *list, const struct setting *setting)
{
    struct text next = {.failed = list->failed};

    SETTINGS_EACH (old, text_bytes(list))
        if (strcmp(old.name, setting->name) != 0) append_setting(&next, &old);
    append_setting(&next, setting);
    text_free(list);
    *list = next;
}

/* put_file_value() puts the entry without its override. */
static void put_file_value(struct text *list, struct setting entry, uint64_t version)
{
    entry.value = entry.file_value;
    entry.author = "";
    entry.version = version;
    entry.flags &= SETTING_FILE_NEVER_EVICTS;
    if (entry.flags != 0) entry.flags |= SETTING_NEVER_EVICTS;
    setting_put(list, &entry);
}

void setting_list_edit(struct text *list, struct loom_slice files, uint64_t version)
{
    struct text next = {.failed = list->failed};

    SETTINGS_EACH (old, text_bytes(list)) {
        const struct setting file = setting_find(files, old.name);

        if (strcmp(file.file_value, old.file_value) != 0) put_file_value(&next, file, version);
        else if (strcmp(old.value, SETTING_DEFAULT) != 0) setting_put(&next, &old);
    }
    SETTINGS_EACH (file, files)
        if (setting_find(text_bytes(&next), file.name).version == 0)
            put_file_value(&next, file, version);
    text_free(list);
    *list = next;
}

bool setting_list_override(struct text *list, struct loom_slice changes, uint64_t version)
{
    bool has_changed = false;

    SETTINGS_EACH (change, changes) {
        const struct setting old = setting_find(text_bytes(list), change.name);
        bool is_reset =
            *change.author == '\0' || strcmp(change.value, old.file_value) == 0 ||
            ((change.flags & SETTING_IS_DEFAULT) && strcmp(old.file_value, SETTING_DEFAULT) == 0);

        has_changed |= strcmp(old.value, is_reset ? old.file_value : change.value) != 0;
        change.file_value = old.file_value;
        change.version = version;
        change.flags =
            (change.flags & SETTING_NEVER_EVICTS) | (old.flags & SETTING_FILE_NEVER_EVICTS);
        if (is_reset) put_file_value(list, change, version);
        else setting_put(list, &change);
    }
    return has_changed;
}

uint64_t setting_list_files_digest_without(struct loom_slice list, const char *name)
{
    uint64_t sum = 1; /* The digest 0 stands for a node that has not answered. */

    SETTINGS_EACH (setting, list)
        if (strcmp(setting.file_value, SETTING_DEFAULT) != 0 && strcmp(setting.name, name) != 0)
            sum += hash_key(setting.file_value, strlen(setting.file_value), 0,
                            hash_key(setting.name, strlen(setting.name), 0, 0));
    return sum;
}

uint64_t setting_list_files_digest(struct loom_slice list)
{
    return setting_list_files_digest_without(list, "");
}
