/* This file implements the lists of settings and the rule of the majority (see list.h). */
#include "plugins/internal/cluster/settings/list.h"

#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/hash.h"
#include "core/base/pack.h"

#define VERSION_BYTES 16u
#define EARLIER_NAME_BYTES 10u /* The part of an element of earlier_files that names the member. */
#define EARLIER_BYTES (EARLIER_NAME_BYTES + 8u)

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
    ret->earlier_files = take_string(&u);
    ret->counter = unpack_u64(&u);
    ret->node = unpack_u64(&u);
    if (!u.bad) *rest = unpack_rest(&u);
    return !u.bad;
}

bool setting_list_is_valid(struct loom_slice bytes)
{
    struct setting setting;

    if (bytes.len > SETTING_LIST_BYTES_MAX) return false;
    while (setting_next(&bytes, &setting))
        if (*setting.name == '\0' || setting.counter > INT64_MAX) return false;
    return bytes.len == 0;
}

struct setting setting_find(struct loom_slice list, const char *name)
{
    SETTINGS_EACH (setting, list)
        if (strcmp(setting.name, name) == 0) return setting;
    return (struct setting){name, SETTING_DEFAULT, SETTING_DEFAULT, "", 0, 0, ""};
}

static void append_setting(struct text *list, const struct setting *s)
{
    const char *const strings[] = {s->name, s->value, s->file_value, s->author, s->earlier_files};
    char version[VERSION_BYTES];

    for (size_t i = 0; i < sizeof strings / sizeof *strings; i++) {
        const char *string = strings[i] != NULL ? strings[i] : "";

        text_add_bytes(list, string, strlen(string) + 1);
    }
    le_put(le_put(version, s->counter, 8), s->node, 8);
    text_add_bytes(list, version, sizeof version);
}

void setting_put(struct text *list, const struct setting *setting)
{
    struct text next = {.failed = list->failed};

    SETTINGS_EACH (old, text_bytes(list))
        if (strcmp(old.name, setting->name) != 0) append_setting(&next, &old);
    append_setting(&next, setting);
    if (next.failed || next.used > SETTING_LIST_BYTES_MAX) {
        text_free(&next);
        list->failed = true;
        return;
    }
    text_free(list);
    *list = next;
}

void setting_list_merge(struct text *list, struct loom_slice other)
{
    SETTINGS_EACH (theirs, other) {
        struct setting ours = setting_find(text_bytes(list), theirs.name);

        if (theirs.counter != ours.counter ? theirs.counter > ours.counter
                                           : theirs.node > ours.node)
            setting_put(list, &theirs);
    }
}

void setting_list_stamp(struct text *list, struct loom_slice changes, uint64_t least, uint64_t node)
{
    uint64_t highest = 0;

    SETTINGS_EACH (setting, text_bytes(list))
        if (setting.counter > highest) highest = setting.counter;
    SETTINGS_EACH (change, changes) {
        change.counter = highest < least ? least : highest + 1;
        change.node = node;
        setting_put(list, &change);
    }
}

uint64_t setting_list_digest(struct loom_slice list)
{
    const char *start = list.data;
    struct setting setting;
    uint64_t sum = 0;

    for (; setting_next(&list, &setting); start = list.data)
        sum += hash_key(start, (size_t)(list.data - start), 0, 0);
    return sum;
}

/* ---- the majority ---------------------------------------------------------------------------- */

static bool has_value(struct loom_slice list, const char *name, const char *value)
{
    return strcmp(setting_find(list, name).value, value) == 0;
}

/* setting_majority() returns the value that more than half of the voters have, or NULL. */
static const char *setting_majority(const struct setting_votes *votes, const char *name)
{
    for (size_t i = 0; 2 * (votes->n_files - i) > votes->n_voters; i++) {
        const char *value = setting_find(votes->files[i], name).value;
        size_t n = 0;

        for (size_t k = i; k < votes->n_files; k++) n += has_value(votes->files[k], name, value);
        if (2 * n > votes->n_voters) return value;
    }
    return NULL;
}

static void format_earlier(const struct setting_votes *votes, size_t i, const char *name,
                           char ret[EARLIER_BYTES + 1])
{
    const char *member = votes->names[i], *value = setting_find(votes->files[i], name).value;

    snprintf(ret, EARLIER_BYTES + 1, " %08x:%08x", crc32c(0, member, strlen(member)),
             crc32c(0, value, strlen(value)));
}

void setting_put_command(struct text *changes, struct setting command, struct loom_slice agreed,
                         const struct setting_votes *votes)
{
    char earlier[(CLUSTER_NODES_MAX + 1) * EARLIER_BYTES + 1];

    command.file_value = setting_majority(votes, command.name);
    if (command.file_value == NULL)
        command.file_value = setting_find(agreed, command.name).file_value;
    for (size_t i = 0; i < votes->n_files; i++) {
        format_earlier(votes, i, command.name, &earlier[i * EARLIER_BYTES]);
        if (!has_value(votes->files[i], command.name, command.file_value))
            command.earlier_files = earlier;
    }
    setting_put(changes, &command);
}

/* may_precede_command() returns true if the majority for `value` may be older than the entry's
 * CONFIG SET. Two majorities share a member, so only the members that answered it need a look. */
static bool may_precede_command(const struct setting *entry, const struct setting_votes *votes,
                                const char *value)
{
    char now[EARLIER_BYTES + 1];
    bool had_value = false;

    for (size_t i = 0; i < votes->n_files; i++) {
        if (!has_value(votes->files[i], entry->name, value)) continue;
        format_earlier(votes, i, entry->name, now);
        const char *then =
            memmem(entry->earlier_files, strlen(entry->earlier_files), now, EARLIER_NAME_BYTES);

        if (then != NULL && strncmp(then, now, EARLIER_BYTES) != 0) return false;
        had_value |= then != NULL;
    }
    return had_value;
}

static void put_file_value(struct text *list, const char *name, const char *value)
{
    setting_put(list, &(struct setting){.name = name, .value = value, .file_value = value});
}

/* list_names() puts an entry for each name in the files into *ret. */
static void list_names(const struct setting_votes *votes, struct text *ret)
{
    for (size_t i = 0; i < votes->n_files; i++)
        SETTINGS_EACH (setting, votes->files[i])
            if (has_value(text_bytes(ret), setting.name, SETTING_DEFAULT))
                setting_put(ret, &setting);
}

static struct loom_slice closest_files(const struct setting_votes *votes, struct loom_slice names)
{
    size_t best = 0, best_score = 0;

    for (size_t i = 0; i < votes->n_files; i++) {
        size_t score = 0;

        SETTINGS_EACH (setting, names) {
            const char *value = setting_majority(votes, setting.name);

            score += value != NULL && has_value(votes->files[i], setting.name, value);
        }
        if (score <= best_score) continue;
        best = i;
        best_score = score;
    }
    return votes->files[best];
}

void setting_list_due(struct loom_slice agreed, const struct setting_votes *votes, struct text *ret)
{
    struct text names = {0};

    if (2 * votes->n_files <= votes->n_voters) return;
    text_add_bytes(&names, agreed.data, agreed.len);
    list_names(votes, &names);
    if (agreed.len == 0) {
        put_file_value(ret, SETTING_REPLICAS, SETTING_DEFAULT);
        SETTINGS_EACH (setting, closest_files(votes, text_bytes(&names)))
            put_file_value(ret, setting.name, setting.value);
    } else {
        SETTINGS_EACH (setting, text_bytes(&names)) {
            const char *value = setting_majority(votes, setting.name);
            const struct setting entry = setting_find(agreed, setting.name);

            if (value != NULL && strcmp(value, entry.file_value) != 0 &&
                !may_precede_command(&entry, votes, value))
                put_file_value(ret, setting.name, value);
        }
    }
    ret->failed |= names.failed;
    text_free(&names);
}
