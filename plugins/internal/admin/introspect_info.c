/* This file writes one command's entry in the reply to COMMAND INFO.
 *
 * Cluster clients use the entry to find the keys for routing, and to learn whether the command only
 * reads. It is derived from the command's definition and its traits (introspect_traits.h). */
#include <string.h>

#include "plugins/internal/acl/category.h"
#include "plugins/internal/admin/introspect.h"
#include "plugins/internal/admin/introspect_traits.h"

static void reply_flags(struct reply *reply, const struct command *command)
{
    const uint32_t flags = command->flags;
    /* The order is the same as in Valkey. */
    struct {
        const char *word;
        bool is_set;
    } all[] = {
        {"write", flags & COMMAND_WRITE},
        {"readonly", flags & COMMAND_READ},
        {"denyoom", flags & COMMAND_GROWS},
        {"admin", flags & COMMAND_ADMIN},
        {"pubsub", strcmp(command->group, "pubsub") == 0},
        {"noscript", flags & COMMAND_NO_SCRIPT},
        {"blocking", flags & COMMAND_BLOCKS},
        {"loading", flags & COMMAND_LOADING},
        {"stale", flags & COMMAND_LOADING},
        {"skip_monitor", false},
        {"skip_slowlog", flags & COMMAND_NO_SLOWLOG},
        {"fast", flags & COMMAND_FAST},
        {"no_auth", flags & COMMAND_NO_AUTH},
        {"no_mandatory_keys", false},
        {"no_async_loading", false},
        {"no_multi", flags & COMMAND_NO_MULTI},
        {"movablekeys", command->key_groups != NULL},
        {"allow_busy", false},
    };
    uint64_t n = 0;

    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        all[i].is_set = traits_has_flag(command, all[i].word, all[i].is_set);
        n += all[i].is_set;
    }
    reply_set(reply, n);
    for (size_t i = 0; i < sizeof all / sizeof *all; i++)
        if (all[i].is_set) reply_simple(reply, all[i].word);
}

static void reply_categories(struct reply *reply, uint64_t bits)
{
    reply_set(reply, (uint64_t)__builtin_popcountll(bits));
    for (enum category category = 0; category < CATEGORIES; category++) {
        char name[40];

        if (!(bits >> category & 1)) continue;
        snprintf(name, sizeof name, "@%s", category_name(category));
        reply_simple(reply, name);
    }
}

size_t introspect_n_children(const struct command *command)
{
    size_t n = 0;

    while (command->children != NULL && command->children[n].name != NULL) n++;
    return n;
}

/* reply_key_range() writes the fixed key positions, which older clients use. */
static void reply_key_range(struct reply *reply, const struct command *command)
{
    struct loom_key_spec groups[LOOM_KEY_SPECS_MAX];
    const struct loom_key_spec *first = &groups[0];

    if (command->first_key > 0 && command->key_groups == NULL) {
        reply_int(reply, command->first_key);
        reply_int(reply, command->last_key);
        reply_int(reply, command->key_step);
        return;
    }
    bool fixed = introspect_key_groups(command, groups) > 0 && first->numkeys_index == 0 &&
                 first->keyword == NULL;

    reply_int(reply, fixed ? first->first : 0);
    reply_int(reply, fixed ? first->last : 0);
    reply_int(reply, fixed ? introspect_key_step(command) : 0);
}

void introspect_reply_command(struct reply *reply, const struct command *command)
{
    size_t n_children = introspect_n_children(command);

    reply_array(reply, 10);
    reply_text(reply, command->name);
    reply_int(reply, command->arity);
    reply_flags(reply, command);
    reply_key_range(reply, command);
    reply_categories(reply, category_bits(command));
    introspect_reply_words(reply, traits_tips(command), reply_text);
    introspect_reply_key_specs(reply, command);
    if (n_children > 0) reply_array(reply, n_children);
    else reply_set(reply, 0); /* Valkey uses this type if there are no subcommands. */
    for (size_t i = 0; i < n_children; i++) introspect_reply_command(reply, &command->children[i]);
}
