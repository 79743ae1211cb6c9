/* This file writes one command's entry in the reply to COMMAND INFO.
 *
 * Cluster clients use the entry to find the keys for routing, and to learn whether the command only
 * reads. All of it is derived from the command's definition. */
#include <string.h>

#include "plugins/acl/category.h"
#include "plugins/admin/introspect.h"

#define INTROSPECT_WORDS_MAX 16

static size_t introspect_flags(const struct command *command, const char *ret[INTROSPECT_WORDS_MAX])
{
    static const struct {
        uint32_t flag;
        const char *word;
    } all[] = {
        {COMMAND_WRITE, "write"},
        {COMMAND_READ, "readonly"},
        {COMMAND_GROWS, "denyoom"},
        {COMMAND_ADMIN, "admin"},
        {COMMAND_NO_SCRIPT, "noscript"},
        {COMMAND_BLOCKS, "blocking"},
        {COMMAND_LOADING, "loading"},
        {COMMAND_LOADING, "stale"},
        {COMMAND_NO_SLOWLOG, "skip_slowlog"},
        {COMMAND_FAST, "fast"},
        {COMMAND_NO_AUTH, "no_auth"},
        {COMMAND_NO_MULTI, "no_multi"},
    };
    size_t n = 0;

    for (size_t i = 0; i < sizeof all / sizeof *all; i++)
        if (command->flags & all[i].flag) ret[n++] = all[i].word;
    if (command->key_groups != NULL) ret[n++] = "movablekeys";
    if (strcmp(command->group, "pubsub") == 0) ret[n++] = "pubsub";
    return n;
}

static void reply_categories(struct reply *reply, uint32_t bits)
{
    reply_set(reply, (uint64_t)__builtin_popcount(bits));
    for (enum category category = 0; category < CATEGORIES; category++)
        if (bits >> category & 1) reply_simple(reply, category_name(category));
}

size_t introspect_n_children(const struct command *command)
{
    size_t n = 0;

    while (command->children != NULL && command->children[n].name != NULL) n++;
    return n;
}

static void reply_words(struct reply *reply, const char *const *words, size_t n)
{
    reply_set(reply, n);
    for (size_t i = 0; i < n; i++) reply_simple(reply, words[i]);
}

void introspect_reply_access(struct reply *reply, const struct command *command)
{
    static const char *const reads[] = {"RO", "access"};
    static const char *const writes[] = {"RW", "access", "update"};

    if (command->flags & COMMAND_WRITE) reply_words(reply, writes, 3);
    else reply_words(reply, reads, 2);
}

/* reply_spec() begins a {type, spec} map. The caller writes the spec's fields. */
static void reply_spec(struct reply *reply, const char *type, uint64_t n_fields)
{
    reply_map(reply, 2);
    reply_pair_text(reply, "type", type);
    reply_text(reply, "spec");
    reply_map(reply, n_fields);
}

/* reply_key_spec() describes one group of keys. The group begins at an index or a keyword, and its
 * size is a range or is given by an argument. */
static void reply_key_spec(struct reply *reply, const struct command *command,
                           const struct loom_keys *group)
{
    reply_map(reply, 3);
    reply_text(reply, "flags");
    introspect_reply_access(reply, command);
    reply_text(reply, "begin_search");
    if (group->after != NULL) {
        reply_spec(reply, "keyword", 2);
        reply_pair_text(reply, "keyword", group->after);
        reply_pair_int(reply, "startfrom", group->search_from > 0 ? group->search_from : 1);
    } else {
        reply_spec(reply, "index", 1);
        reply_pair_int(reply, "index", group->count_at != 0 ? group->count_at : group->first);
    }
    reply_text(reply, "find_keys");
    if (group->count_at != 0) {
        reply_spec(reply, "keynum", 3);
        reply_pair_int(reply, "keynumidx", 0);
        reply_pair_int(reply, "firstkey", group->first - group->count_at);
        reply_pair_int(reply, "keystep", command->key_step);
    } else {
        reply_spec(reply, "range", 3);
        reply_pair_int(reply, "lastkey",
                       group->last < 0 ? group->last : group->last - group->first);
        reply_pair_int(reply, "keystep", command->key_step);
        reply_pair_int(reply, "limit", group->half ? 2 : 0);
    }
}

static void reply_key_specs(struct reply *reply, const struct command *command)
{
    const struct loom_keys plain = LOOM_KEYS(LOOM_KEY_READ, command->first_key, command->last_key);
    const struct loom_keys *groups = command->key_groups;
    size_t n = command->first_key > 0;

    while (groups != NULL && n < LOOM_KEY_GROUPS && groups[n].access != 0) n++;
    reply_array(reply, n);
    for (size_t i = 0; i < n; i++) reply_key_spec(reply, command, groups ? &groups[i] : &plain);
}

/* reply_key_range() writes the fixed key positions, which older clients use. */
static void reply_key_range(struct reply *reply, const struct command *command)
{
    const struct loom_keys *group = command->key_groups;
    bool fixed = group == NULL || (group->count_at == 0 && group->after == NULL);

    reply_int(reply, !fixed ? 0 : group != NULL ? group->first : command->first_key);
    reply_int(reply, !fixed ? 0 : group != NULL ? group->last : command->last_key);
    reply_int(reply, !fixed ? 0 : command->key_step);
}

void introspect_reply_command(struct reply *reply, const struct command *command)
{
    size_t n_children = introspect_n_children(command);
    const char *words[INTROSPECT_WORDS_MAX];

    reply_array(reply, 10);
    reply_text(reply, command->name);
    reply_int(reply, command->arity);
    reply_words(reply, words, introspect_flags(command, words));
    reply_key_range(reply, command);
    reply_categories(reply, category_bits(command));
    reply_array(reply, 0); /* The list of tips is empty. */
    reply_key_specs(reply, command);
    reply_array(reply, n_children);
    for (size_t i = 0; i < n_children; i++) introspect_reply_command(reply, &command->children[i]);
}
