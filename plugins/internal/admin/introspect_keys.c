/* This file describes the keys of a command: the key specifications of COMMAND INFO, and the
 * replies to COMMAND GETKEYS and COMMAND GETKEYSANDFLAGS. */
#include <ctype.h>
#include <string.h>

#include "plugins/internal/acl/category.h"
#include "plugins/internal/acl/renames.h"
#include "plugins/internal/admin/introspect.h"
#include "plugins/internal/admin/introspect_traits.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/common/reply_helpers.h"

size_t introspect_key_groups(const struct command *command,
                             struct loom_key_spec ret[LOOM_KEY_SPECS_MAX])
{
    const struct loom_key_spec *groups =
        command->api_def != NULL ? command->api_def->keys : command->key_groups;
    uint8_t access = command->flags & COMMAND_WRITE ? LOOM_KEY_UPDATE : LOOM_KEY_READ;
    size_t n = 0;

    memset(ret, 0, LOOM_KEY_SPECS_MAX * sizeof *ret);
    for (; groups != NULL && n < LOOM_KEY_SPECS_MAX && groups[n].access != 0; n++)
        ret[n] = groups[n];
    if (n == 0 && command->first_key > 0) {
        ret[n++] = (struct loom_key_spec)LOOM_KEYS(access, command->first_key, command->last_key);
    } else if (command->shape == SHAPE_KEYS_OPTION) {
        ret[n++] = (struct loom_key_spec)LOOM_KEY(LOOM_KEY_UPDATE, 3);
        ret[n++] =
            (struct loom_key_spec){LOOM_KEY_UPDATE, 1, -1, .search_from = -2, .keyword = "keys"};
    } else if (n == 0 && traits_key_flags(command, 0).len > 0) {
        /* A shard channel is not a key, but clients route it like one. */
        ret[n++] =
            (struct loom_key_spec)LOOM_KEYS(access, 1, command->shape == SHAPE_CHANNEL ? 1 : -1);
    }
    /* In a command such as RENAME, one range holds keys with different flags. */
    if (n == 1 && ret[0].last != ret[0].first && traits_key_flags(command, 1).len > 0) {
        ret[n++] = ret[0];
        ret[0].last = ret[1].first++;
    }
    return n;
}

static struct loom_slice group_flags(const struct command *command,
                                     const struct loom_key_spec *groups, size_t i)
{
    struct loom_slice recorded = traits_key_flags(command, i);

    if (recorded.len > 0) return recorded;
    if (groups[i].access == LOOM_KEY_READ) return slice_of_text("RO access");
    return slice_of_text(groups[i].access == LOOM_KEY_UPDATE ? "RW access update" : "OW update");
}

/* ---- key specifications ---------------------------------------------------------------------- */

void introspect_reply_words(struct reply *reply, struct loom_slice words,
                            void (*reply_word)(struct reply *reply, const char *word))
{
    uint64_t n = words.len > 0;

    for (size_t i = 0; i < words.len; i++) n += words.data[i] == ' ';
    reply_set(reply, n);
    for (size_t start = 0, i = 1; i <= words.len; i++) {
        char word[48];

        if (i < words.len && words.data[i] != ' ') continue;
        snprintf(word, sizeof word, "%.*s", (int)(i - start), words.data + start);
        reply_word(reply, word);
        start = i + 1;
    }
}

/* reply_spec() begins a {type, spec} map. The caller writes the spec's fields. */
static void reply_spec(struct reply *reply, const char *type, uint64_t n_fields)
{
    reply_map(reply, 2);
    reply_pair_text(reply, "type", type);
    reply_text(reply, "spec");
    reply_map(reply, n_fields);
}

static void reply_begin_search(struct reply *reply, const struct loom_key_spec *group)
{
    char keyword[128] = "";

    reply_text(reply, "begin_search");
    if (group->keyword == NULL) {
        reply_spec(reply, "index", 1);
        reply_pair_int(reply, "index",
                       group->numkeys_index != 0 ? group->numkeys_index : group->first);
        return;
    }
    for (size_t i = 0; i + 1 < sizeof keyword && group->keyword[i] != '\0'; i++)
        keyword[i] = (char)toupper((unsigned char)group->keyword[i]);
    reply_spec(reply, "keyword", 2);
    reply_pair_text(reply, "keyword", keyword);
    reply_pair_int(reply, "startfrom", group->search_from != 0 ? group->search_from : 1);
}

static void reply_find_keys(struct reply *reply, const struct loom_key_spec *group, int step)
{
    reply_text(reply, "find_keys");
    if (group->numkeys_index != 0) {
        reply_spec(reply, "keynum", 3);
        reply_pair_int(reply, "keynumidx", 0);
        reply_pair_int(reply, "firstkey", group->first - group->numkeys_index);
        reply_pair_int(reply, "keystep", step);
    } else {
        reply_spec(reply, "range", 3);
        reply_pair_int(reply, "lastkey",
                       group->last < 0 ? group->last : group->last - group->first);
        reply_pair_int(reply, "keystep", step);
        reply_pair_int(reply, "limit", group->first_half ? 2 : 0);
    }
}

void introspect_reply_key_specs(struct reply *reply, const struct command *command)
{
    struct loom_key_spec groups[LOOM_KEY_SPECS_MAX];
    size_t n = introspect_key_groups(command, groups);
    /* No specification can describe the patterns and the destination of SORT. */
    bool is_sort = command->shape == SHAPE_KEY_PATTERNS;

    if (is_sort) n = command->flags & COMMAND_WRITE ? 3 : 2;
    reply_set(reply, n);
    for (size_t i = 0; i < n; i++) {
        reply_map(reply, 3);
        reply_text(reply, "flags");
        introspect_reply_words(reply, group_flags(command, groups, i), reply_simple);
        if (is_sort && i > 0) {
            reply_text(reply, "begin_search");
            reply_spec(reply, "unknown", 0);
            reply_text(reply, "find_keys");
            reply_spec(reply, "unknown", 0);
        } else {
            reply_begin_search(reply, &groups[i]);
            reply_find_keys(reply, &groups[i], introspect_key_step(command));
        }
    }
}

/* ---- GETKEYS --------------------------------------------------------------------------------- */

/* The command line that follows COMMAND GETKEYS, and its keys. */
struct key_query {
    const struct command *command;
    uint32_t argc;
    const struct loom_slice *argv;
    struct loom_key_spec groups[LOOM_KEY_SPECS_MAX];
    struct key_positions positions; /* Run i belongs to key specification i. */
};

static void query_set_run(struct key_query *q, size_t run, uint32_t first, uint32_t n)
{
    q->positions.runs[run].first = first;
    q->positions.runs[run].n = n;
    q->positions.n += n;
}

/* query_find_migrated() finds the keys of MIGRATE. With the option KEYS, the key must be empty. */
static void query_find_migrated(struct key_query *q)
{
    uint32_t first = category_keys_option(q->command, q->argc, q->argv);

    if (first == 0 || first == q->argc) query_set_run(q, 0, 3, 1);
    else if (q->argv[3].len == 0) query_set_run(q, 0, first, q->argc - first);
}

static void query_find_keys(struct key_query *q)
{
    struct command by_groups = *q->command;

    introspect_key_groups(q->command, q->groups);
    q->positions = (struct key_positions){.step = 1};
    if (q->command->shape == SHAPE_KEYS_OPTION) {
        query_find_migrated(q);
    } else if (q->command->shape == SHAPE_KEY_PATTERNS) {
        uint32_t stored = command_option_value(q->command, q->argc, q->argv, ARG_STORES_KEY);

        query_set_run(q, 0, 1, 1);
        if (stored != 0 && (q->command->flags & COMMAND_WRITE)) query_set_run(q, 2, stored, 1);
    } else {
        by_groups.key_groups = q->groups;
        command_key_positions(&by_groups, q->argc, q->argv, &q->positions);
    }
    /* An invalid number of keys also hides the other keys, such as a destination. */
    for (size_t i = 0; i < LOOM_KEY_SPECS_MAX; i++)
        if (q->groups[i].numkeys_index != 0 && q->positions.runs[i].n == 0)
            q->positions = (struct key_positions){.step = 1};
}

/* As in Valkey, a malformed BITFIELD counts as a write. */
static bool has_complete_options(const struct key_query *q)
{
    struct option_cursor at = {0};

    while (command_next_option(q->command, q->argc, q->argv, &at)) continue;
    return !at.has_unknown && at.next <= q->argc;
}

/* query_flags() returns the flags of the keys in a run. They may depend on the options. */
static struct loom_slice query_flags(const struct key_query *q, size_t run)
{
    struct loom_slice flags = group_flags(q->command, q->groups, run);

    if (command_option_flags(q->command, q->argc, q->argv) & LOOM_ARG_NEEDS_READ_WRITE)
        return slice_of_text("RW access update");
    if (memmem(flags.data, flags.len, "variable_flags", 14) == NULL) return flags;
    if (q->command->properties & LOOM_CMD_DELETES)
        return slice_of_text(q->argc > 2 ? "RW delete" : "RM delete");
    if (q->command->acl.first_key == LOOM_PERM_READ)
        return slice_of_text(has_complete_options(q) ? "RO access" : "RW access update");
    return slice_of_text("OW update");
}

/* query_begin() finds the command that begins at argument 2, and its keys. It returns false after
 * it replies with an error. */
static bool query_begin(struct call *call, struct key_query *q)
{
    const struct command *command = renames_find(call->argv[2]);

    if (command != NULL && command->children != NULL && call->argc > 3)
        command = command_child(command, call->argv[3]);
    *q = (struct key_query){.command = command, .argc = call->argc - 2, .argv = call->argv + 2};
    if (command == NULL) return call_error(call, "Invalid command specified");
    if (command->first_key <= 0 && command->shape != SHAPE_KEYS_OPTION)
        return call_error(call, "The command has no key arguments");
    if (!command_takes(command, q->argc))
        return call_error(call, "Invalid number of arguments specified for command");
    query_find_keys(q);
    if (q->positions.n > 0 || traits_has_flag(command, "no_mandatory_keys", false)) return true;
    return call_error(call, "Invalid arguments specified for command");
}

void introspect_reply_keys(struct call *call, bool with_flags)
{
    struct key_query q;

    if (!query_begin(call, &q)) return;
    reply_array(call->reply, q.positions.n);
    for (size_t run = 0; run < LOOM_KEY_SPECS_MAX; run++) {
        struct loom_slice flags = query_flags(&q, run);

        for (uint32_t i = 0; i < q.positions.runs[run].n; i++) {
            struct loom_slice key = q.argv[q.positions.runs[run].first + i * q.positions.step];

            if (with_flags) reply_array(call->reply, 2);
            reply_bulk(call->reply, key.data, key.len);
            if (with_flags) introspect_reply_words(call->reply, flags, reply_simple);
        }
    }
}
