/* This file validates one command definition of a third-party plugin. */
#include <string.h>

#include "core/command/command_api.h"

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyz0123456789._-"
#define NAME_BYTES_MAX 31u

bool command_api_name_is_valid(const char *name)
{
    return *name != '\0' && strlen(name) <= NAME_BYTES_MAX &&
           name[strspn(name, NAME_LETTERS)] == '\0';
}

bool command_api_builds_value(const struct loom_command *def)
{
    unsigned accesses = 0;

    for (size_t i = 0; i < LOOM_KEY_SPECS_MAX && def->keys[i].access != 0; i++)
        accesses |= 1u << def->keys[i].access;
    return accesses == (1u << LOOM_KEY_READ | 1u << LOOM_KEY_OVERWRITE);
}

static const char *growth_fault(const struct loom_command *def, bool writes)
{
    bool is_measurable = (def->flags & LOOM_CMD_STRINGS) || command_api_builds_value(def);

    if (def->growth > LOOM_GROWTH_DECLARED) return ".growth must be a value of enum loom_growth";
    if (def->growth != LOOM_GROWTH_NONE && !writes)
        return ".growth requires a key that the command writes";
    if (def->growth == LOOM_GROWTH_MEASURED && (!is_measurable || (def->flags & LOOM_CMD_SCRIPT)))
        return "LOOM_GROWTH_MEASURED requires LOOM_CMD_STRINGS, or a command without "
               "LOOM_CMD_SCRIPT that reads some keys and overwrites all others";
    if (def->growth == LOOM_GROWTH_DECLARED &&
        (def->flags & (LOOM_CMD_STRINGS | LOOM_CMD_BLOCKING | LOOM_CMD_SCRIPT)))
        return "LOOM_GROWTH_DECLARED cannot be combined with LOOM_CMD_STRINGS, LOOM_CMD_BLOCKING "
               "or LOOM_CMD_SCRIPT";
    return NULL;
}

static const char *keys_fault(const struct loom_command *def)
{
    uint32_t min_argc = (uint32_t)(def->arity < 0 ? -def->arity : def->arity);
    bool writes = false;

    for (size_t i = 0; i < LOOM_KEY_SPECS_MAX && def->keys[i].access != 0; i++) {
        const struct loom_key_spec *g = &def->keys[i];
        bool is_optional_tail = i > 0 && g->last == -1 && (uint32_t)g->first == min_argc;

        writes |= g->access != LOOM_KEY_READ;
        if (g->access > LOOM_KEY_OVERWRITE)
            return "a key group has an unknown access mode: use a value of enum loom_access";
        if (g->first < 1 || g->numkeys_index < 0 ||
            (g->last >= 0 && g->last < g->first && !g->numkeys_index))
            return "a key group is not a valid range of arguments";
        if (g->keyword == NULL && g->numkeys_index == 0 && (uint32_t)g->first >= min_argc &&
            !is_optional_tail)
            return "a key position lies beyond the arguments that the arity requires";
    }
    return growth_fault(def, writes);
}

static const char *strings_fault(const struct loom_command *def)
{
    const struct loom_key_spec *g = def->keys;

    if ((def->flags & LOOM_CMD_STRINGS) && (def->flags & (LOOM_CMD_BLOCKING | LOOM_CMD_SCRIPT)))
        return "LOOM_CMD_STRINGS cannot be combined with LOOM_CMD_BLOCKING or LOOM_CMD_SCRIPT";
    if ((def->flags & LOOM_CMD_KEY_VALUE_PAIRS) &&
        (g->access == 0 || g[1].access != 0 || g->first_half || g->keyword != NULL ||
         g->numkeys_index > 1 || g->first != g->numkeys_index + 1 ||
         (def->flags & LOOM_CMD_SCRIPT)))
        return "LOOM_CMD_KEY_VALUE_PAIRS requires a single range of keys that starts at "
               "argument 1 or is counted by it, and cannot be combined with LOOM_CMD_SCRIPT";
    return keys_fault(def);
}

/* has_time_argument() returns true if the keys and the arity allow the Unix time that a
 * LOOM_CMD_UNIXTIME_* flag declares. With LOOM_CMD_UNIXTIME_OPTION, the time is optional, and it
 * may follow any number of key-value pairs. */
static bool has_time_argument(const struct loom_command *def)
{
    bool is_fixed = def->flags & (LOOM_CMD_UNIXTIME_S | LOOM_CMD_UNIXTIME_MS);
    int32_t min_argc = is_fixed ? 3 : 2;

    if (!is_fixed && (def->flags & LOOM_CMD_KEY_VALUE_PAIRS)) return true;
    return def->keys[0].first == 1 && def->keys[0].access != 0 && def->keys[0].keyword == NULL &&
           (def->arity <= -min_argc || def->arity >= 3);
}

static const char *acl_fault(const struct loom_command *def, struct loom_acl acl)
{
    if (acl.categories >= 2u * LOOM_CATEGORY_SCRIPTING)
        return ".acl.categories contains an unknown ACL category";
    if ((acl.categories & LOOM_CATEGORY_FAST) && (acl.categories & LOOM_CATEGORY_SLOW))
        return "LOOM_CATEGORY_FAST and LOOM_CATEGORY_SLOW cannot both be set";
    if (acl.first_key > LOOM_PERM_METADATA || acl.other_keys > LOOM_PERM_METADATA)
        return ".acl contains an unknown key usage: use a value of enum loom_permission";
    if (def->keys[0].access == 0 && (acl.first_key || acl.other_keys || acl.read_write_options))
        return ".acl declares a key usage, but the command has no keys";
    return NULL;
}

/* is_generated_help() returns true for a HELP subcommand that the host generates from the command
 * table. */
static bool is_generated_help(const struct loom_command *def, const char *subcommand)
{
    return strcmp(subcommand, "help") == 0 && def->run == NULL && def->subcommands == NULL &&
           def->arity == 2 && def->keys[0].access == 0;
}

const char *command_api_def_fault(const struct loom_command_ops *ops,
                                  const struct loom_command *def, const struct loom_command *parent)
{
    size_t n = parent != NULL ? strlen(parent->name) : 0;
    const char *own = def->name + (parent != NULL ? n + 1 : 0);

    if (parent != NULL && (strncmp(def->name, parent->name, n) != 0 || def->name[n] != '|'))
        return "the name of a subcommand must have the form \"command|subcommand\"";
    if (!command_api_name_is_valid(own))
        return "the name must have 1 to 31 characters from a-z, 0-9 and ._-";
    bool is_answered = def->run != NULL || (parent != NULL && is_generated_help(def, own));

    if (is_answered == (def->subcommands != NULL) || (parent != NULL && def->subcommands != NULL))
        return "set exactly one of .run and .subcommands";
    if (def->arity == 0 || def->arity > INT16_MAX || def->arity < -INT16_MAX)
        return ".arity must not be 0, and must be between -32767 and 32767";
    if (def->summary == NULL) return ".summary must not be NULL";
    if (def->flags % LOOM_CMD_SINCE(1) & ~COMMAND_API_FLAGS)
        return ".flags contains a flag that this version of LoomCache does not support";
    if (def->flags / LOOM_CMD_SINCE(1) > (ops->epoch != 0 ? ops->epoch : 1))
        return "the epoch in LOOM_CMD_SINCE() is newer than the plugin's .epoch";
    if ((def->flags & (LOOM_CMD_UNIXTIME_S | LOOM_CMD_UNIXTIME_MS | LOOM_CMD_UNIXTIME_OPTION)) &&
        (parent != NULL || !has_time_argument(def)))
        return "LOOM_CMD_UNIXTIME_S, LOOM_CMD_UNIXTIME_MS and LOOM_CMD_UNIXTIME_OPTION require a "
               "top-level command with a key as argument 1 and a further argument after it";
    if ((def->flags & LOOM_CMD_SCRIPT) &&
        (parent != NULL || def->subcommands != NULL || (def->flags & LOOM_CMD_BLOCKING) ||
         !def->keys[0].access))
        return "LOOM_CMD_SCRIPT requires a key, and cannot be combined with subcommands or "
               "LOOM_CMD_BLOCKING";
    const char *fault = acl_fault(def, def->acl);

    return fault != NULL ? fault : strings_fault(def);
}
