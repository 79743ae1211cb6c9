/* This file validates third-party command plugins. It checks their command tables before
 * registration, and checks every host call that a running command makes. Bundled plugins skip both
 * checks. */
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/command/command_api.h"
#include "core/command/script_host.h"
#include "core/plugin/bundled.h"
#include "core/plugin/slow.h"
#include "core/store/types.h"

#define DEFS_MAX 256u
/* All replicas must agree on these flags, so they are part of the plugin's digest. */
#define SHAPE_FLAGS (LOOM_CMD_BLOCKING | LOOM_CMD_SCRIPT | LOOM_CMD_STRINGS | LOOM_CMD_SPLITS)

static struct plugin_instance *instances[EPOCH_SETS_MAX];

void *command_api_plugin_self(uint8_t set) { return plugin_instance_newest(instances[set]); }

uint8_t command_api_set_of_type(const struct loom_type *type)
{
    for (uint8_t set = EPOCH_OWN_SET + 1; set < EPOCH_SETS_MAX && instances[set] != NULL; set++)
        if (((const struct loom_command_ops *)instances[set]->plugin->ops)->type == type)
            return set;
    return EPOCH_OWN_SET;
}

/* ---- validating one command definition ------------------------------------------------------- */

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyz0123456789._-"
#define MIXED_LETTERS NAME_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define NAME_BYTES_MAX 31u

static bool command_api_name_is_valid(const char *name, const char *letters)
{
    return *name != '\0' && strlen(name) <= NAME_BYTES_MAX && name[strspn(name, letters)] == '\0';
}

bool command_api_builds_value(const struct loom_command *def)
{
    unsigned accesses = 0;

    for (size_t i = 0; i < LOOM_KEY_SPECS_MAX && def->keys[i].access != 0; i++)
        accesses |= 1u << def->keys[i].access;
    return accesses == (1u << LOOM_KEY_READ | 1u << LOOM_KEY_OVERWRITE);
}

bool command_api_has_time(const struct loom_command *def)
{
    for (const struct loom_command_option *o = def->options; o != NULL && o->name != NULL; o++)
        if (o->flags & (LOOM_ARG_UNIXTIME_S | LOOM_ARG_UNIXTIME_MS)) return true;
    return def->flags & (LOOM_CMD_UNIXTIME_S | LOOM_CMD_UNIXTIME_MS);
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
        if (g->first < 1 || g->numkeys_index < 0 || g->step < 0 || (i > 0 && g->step > 1) ||
            (g->last >= 0 && g->last < g->first && !g->numkeys_index))
            return "a key group is not a valid range of arguments";
        if (g->keyword == NULL && g->numkeys_index == 0 && !is_optional_tail &&
            (uint32_t)(g->last < 0 ? g->first - g->last - 1 : g->last) >= min_argc)
            return "a key position lies beyond the arguments that the arity requires";
    }
    uint32_t kind = def->flags & (LOOM_CMD_DELETES | LOOM_CMD_EXPIRY_ONLY | LOOM_CMD_SETS_EXPIRY);

    if (kind != 0 && (!writes || (kind & (kind - 1)) != 0))
        return "LOOM_CMD_DELETES, LOOM_CMD_EXPIRY_ONLY and LOOM_CMD_SETS_EXPIRY exclude each "
               "other, and require a key that the command writes";
    if ((def->flags & LOOM_CMD_LIKE_GET) && (writes || def->arity != 2 || !def->keys[0].access))
        return "LOOM_CMD_LIKE_GET requires a read whose only argument is its key";
    return growth_fault(def, writes);
}

static const char *flags_fault(const struct loom_command *def)
{
    const struct loom_key_spec *g = def->keys;
    bool is_single = g->access != 0 && g[1].access == 0 && !g->first_half && g->keyword == NULL &&
                     !(def->flags & LOOM_CMD_SCRIPT);
    bool is_open_range = is_single && g->last < 0 && g->numkeys_index == 0;

    if (g->step > 1 && (!is_single || (g->numkeys_index == 0 && g->last != -1)))
        return ".step requires a single group of keys that is counted or extends to the last "
               "argument, and cannot be combined with LOOM_CMD_SCRIPT";
    if ((def->flags & LOOM_CMD_SPLITS) && (!is_open_range || (def->flags & LOOM_CMD_BLOCKING) ||
                                           (g->step > 1 && g->access == LOOM_KEY_READ)))
        return "LOOM_CMD_SPLITS requires a single range of keys with a negative .last, no .step "
               "in a read, and neither LOOM_CMD_BLOCKING nor LOOM_CMD_SCRIPT";
    if ((def->flags & LOOM_CMD_POPS_IN_ORDER) &&
        (!(def->flags & LOOM_CMD_BLOCKING) || !is_open_range || g->first != 1 || g->last != -2))
        return "LOOM_CMD_POPS_IN_ORDER requires LOOM_CMD_BLOCKING, and keys from 1 to -2";
    if ((def->flags & LOOM_CMD_STRINGS) && (def->flags & (LOOM_CMD_BLOCKING | LOOM_CMD_SCRIPT)))
        return "LOOM_CMD_STRINGS cannot be combined with LOOM_CMD_BLOCKING or LOOM_CMD_SCRIPT";
    if ((def->flags & (LOOM_CMD_UNIXTIME_S | LOOM_CMD_UNIXTIME_MS)) &&
        (g->first != 1 || g->keyword != NULL || (def->arity > -3 && def->arity < 3)))
        return "LOOM_CMD_UNIXTIME_S and LOOM_CMD_UNIXTIME_MS require a key as argument 1 and a "
               "further argument after it";
    return keys_fault(def);
}

static const char *options_fault(const struct loom_command *def)
{
    for (const struct loom_command_option *o = def->options; o != NULL && o->name != NULL; o++) {
        if (def->keys[0].access == 0) return ".options requires a command with a key";
        if (!command_api_name_is_valid(o->name, NAME_LETTERS))
            return "the name of an option must have 1 to 31 characters from a-z, 0-9 and ._-";
        if ((o->flags & (LOOM_ARG_UNIXTIME_S | LOOM_ARG_UNIXTIME_MS)) &&
            (def->flags & (LOOM_CMD_UNIXTIME_S | LOOM_CMD_UNIXTIME_MS)))
            return "a Unix time cannot be both argument 2 and an option";
        if (o->flags >= 2u * LOOM_ARG_UNIXTIME_MS)
            return "an option has a flag that this version of LoomCache does not support";
    }
    return flags_fault(def);
}

static const char *acl_fault(const struct loom_command *def, struct loom_acl acl)
{
    if (acl.categories >= 2u * LOOM_CATEGORY_SCRIPTING)
        return ".acl.categories contains an unknown ACL category";
    if ((acl.categories & LOOM_CATEGORY_FAST) && (acl.categories & LOOM_CATEGORY_SLOW))
        return "LOOM_CATEGORY_FAST and LOOM_CATEGORY_SLOW cannot both be set";
    if (acl.first_key > LOOM_PERM_METADATA || acl.other_keys > LOOM_PERM_METADATA)
        return ".acl contains an unknown key usage: use a value of enum loom_permission";
    if (def->keys[0].access == 0 && (acl.first_key || acl.other_keys))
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

/* command_api_def_fault() returns the reason why a command definition is invalid, or NULL if it is
 * valid. `parent` is NULL unless the definition is a subcommand. */
static const char *command_api_def_fault(const struct loom_command_ops *ops,
                                         const struct loom_command *def,
                                         const struct loom_command *parent)
{
    size_t n = parent != NULL ? strlen(parent->name) : 0;
    const char *own = def->name + (parent != NULL ? n + 1 : 0);

    if (parent != NULL && (strncmp(def->name, parent->name, n) != 0 || def->name[n] != '|'))
        return "the name of a subcommand must have the form \"command|subcommand\"";
    if (!command_api_name_is_valid(own, NAME_LETTERS))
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
    if (parent != NULL && command_api_has_time(def))
        return "a subcommand cannot declare a Unix time";
    if ((def->flags & LOOM_CMD_SCRIPT) &&
        (parent != NULL || def->subcommands != NULL || (def->flags & LOOM_CMD_BLOCKING) ||
         !def->keys[0].access))
        return "LOOM_CMD_SCRIPT requires a key, and cannot be combined with subcommands or "
               "LOOM_CMD_BLOCKING";
    const char *fault = acl_fault(def, def->acl);

    return fault != NULL ? fault : options_fault(def);
}

/* ---- tables ---------------------------------------------------------------------------------- */

static uint32_t digest_acl(uint32_t crc, const struct loom_command *def)
{
    const uint32_t values[] = {def->acl.categories, def->acl.first_key, def->acl.other_keys};
    const char *names = def->acl.redis_commands;

    crc = crc32c(crc, values, sizeof values);
    for (const struct loom_command_option *o = def->options; o != NULL && o->name != NULL; o++)
        if (o->flags & LOOM_ARG_NEEDS_READ_WRITE) crc = crc32c(crc, o->name, strlen(o->name) + 1);
    return names != NULL ? crc32c(crc, names, strlen(names)) : crc;
}

/* digest_def() adds a command definition to the digest of every epoch in which the command
 * exists. */
static void digest_def(const struct loom_command *def, const struct loom_command *parent,
                       struct epoch_set *set)
{
    for (uint32_t epoch = set->oldest; epoch <= set->newest; epoch++) {
        uint32_t *crc = &set->digests[epoch - set->oldest];
        const int32_t shape[] = {def->arity, (int32_t)(def->flags & SHAPE_FLAGS),
                                 def->growth == LOOM_GROWTH_MEASURED};

        if (epoch < def->flags / LOOM_CMD_SINCE(1)) continue;
        if (parent != NULL && epoch < parent->flags / LOOM_CMD_SINCE(1)) continue;
        *crc = crc32c(crc32c(*crc, def->name, strlen(def->name)), shape, sizeof shape);
        for (size_t i = 0; i < LOOM_KEY_SPECS_MAX; i++) {
            const struct loom_key_spec *g = &def->keys[i];
            const int32_t position[] = {g->access,     g->first,       g->last, g->numkeys_index,
                                        g->first_half, g->search_from, g->step};

            *crc = crc32c(*crc, position, sizeof position);
            if (g->keyword != NULL) *crc = crc32c(*crc, g->keyword, strlen(g->keyword));
        }
        *crc = digest_acl(*crc, def);
    }
}

/* refuse_name() reports that a name is taken. `owner` is the bundled plugin that has it, or
 * NULL. */
static int refuse_name(const char *noun, const char *name, const struct bundled_entry *owner,
                       struct error *error)
{
    if (owner != NULL && !(owner->flags & BUNDLED_REQUIRED))
        error_set(error, LOOM_E_CONFIG,
                  "it belongs to the bundled plugin %s. Add %s to [plugins] disable", owner->name,
                  owner->name);
    else error_set(error, LOOM_E_CONFIG, "rename it, or remove a plugin from [plugins] commands");
    return error_wrap(error, "invalid %s '%.64s': another %s with this name already exists", noun,
                      name, noun);
}

/* check_other_names() checks that the names of a plugin's type and language are free. */
static int check_other_names(const struct loom_type *type, const char *language,
                             struct error *error)
{
    const struct loom_type *taken = type != NULL ? types_find(slice_of_text(type->name)) : NULL;

    if (taken != NULL) return refuse_name("data type", type->name, bundled_owner(taken), error);
    BUNDLED_EACH (entry) {
        if (!(entry->flags & BUNDLED_COMMANDS) || bundled_plugin(entry) == NULL) continue;
        const struct loom_command_ops *ops = bundled_plugin(entry)->ops;

        if (language != NULL && ops->language != NULL && strcmp(ops->language->name, language) == 0)
            return refuse_name("script language", language, entry, error);
    }
    return 0;
}

static int check_defs(const struct loom_command_ops *ops, const struct loom_command *def,
                      const struct loom_command *parent, struct epoch_set *set, struct error *error)
{
    for (uint32_t n = 0; def->name != NULL; def = command_api_next_def(ops, def)) {
        const char *fault =
            ++n > DEFS_MAX
                ? "its table has more than 256 commands, or does not end with a zeroed element"
                : command_api_def_fault(ops, def, parent);

        if (fault != NULL)
            return error_set(error, LOOM_E_CONFIG, "invalid command '%.64s': %s", def->name, fault);
        const struct command *taken =
            parent == NULL ? command_find(slice_of_text(def->name)) : NULL;

        if (taken != NULL)
            return refuse_name("command", def->name, bundled_owner(taken->name), error);
        digest_def(def, parent, set);
        if (def->subcommands != NULL && check_defs(ops, def->subcommands, def, set, error) != 0)
            return LOOM_E_CONFIG;
    }
    return 0;
}

/* is_free_name() accepts NULL, and a valid name that differs from two reserved names. */
static bool is_free_name(const char *name, const char *letters, const char *a, const char *b)
{
    return name == NULL || (command_api_name_is_valid(name, letters) && strcasecmp(name, a) != 0 &&
                            strcasecmp(name, b) != 0);
}

static int check_table(const struct loom_command_ops *ops, struct epoch_set *set,
                       struct error *error)
{
    const struct loom_type *type = ops->type;
    const char *language = ops->language != NULL ? ops->language->name : NULL;
    const char *category = ops->category;
    uint32_t newest = ops->epoch != 0 ? ops->epoch : 1;
    uint32_t oldest = ops->min_epoch != 0 ? ops->min_epoch : 1;

    if (newest > UINT8_MAX || oldest > newest || newest - oldest >= EPOCH_SPAN_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid epoch range %u to %u: a plugin may support at most %u epochs, "
                         "numbered from 1 to 255",
                         oldest, newest, EPOCH_SPAN_MAX);
    set->has_stored_data = type != NULL || language != NULL;
    if (ops->commands == NULL
            ? language == NULL
            : ops->command_size < COMMAND_API_DEF_BYTES_1_0 || ops->command_size % 8 != 0)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid command table: set it with LOOM_COMMANDS()");
    if (type != NULL && (type->struct_size < COMMAND_API_TYPE_BYTES_1_0 || type->name == NULL))
        return error_set(error, LOOM_E_CONFIG, "invalid data type: set its .struct_size and .name");
    if (type != NULL && strlen(type->name) + 1 + strlen(set->vendor) > TYPES_ID_MAX)
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid data type '%.40s@%.80s': expected at most %u bytes. Shorten the vendor",
            type->name, set->vendor, TYPES_ID_MAX);
    if (!is_free_name(category, NAME_LETTERS, "all", "") ||
        !is_free_name(ops->module_name, MIXED_LETTERS, "", "") ||
        (type != NULL && !is_free_name(type->name, MIXED_LETTERS, "string", "none")))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid .category, .module_name or name of the data type: expected 1 to "
                         "31 characters from a-z, 0-9 and ._-, or also A-Z except in a category. "
                         "The category \"all\" and the types \"string\" and \"none\" are reserved");
    set->oldest = (uint8_t)oldest;
    set->newest = (uint8_t)newest;
    for (size_t i = 0; i < EPOCH_SPAN_MAX; i++)
        set->digests[i] = crc32c(0, set->vendor, strlen(set->vendor));
    for (size_t i = 0; type != NULL && i < EPOCH_SPAN_MAX; i++)
        set->digests[i] = crc32c(set->digests[i], type->name, strlen(type->name));
    for (size_t i = 0; language != NULL && i < EPOCH_SPAN_MAX; i++)
        set->digests[i] = crc32c(set->digests[i], language, strlen(language) + 1);
    for (size_t i = 0; category != NULL && i < EPOCH_SPAN_MAX; i++)
        set->digests[i] = crc32c(set->digests[i], category, strlen(category) + 1);
    for (const struct loom_command *const *table = ops->commands; table && *table; table++)
        if (check_defs(ops, *table, NULL, set, error) != 0) return LOOM_E_CONFIG;
    return check_other_names(type, language, error);
}

int command_api_register_bundled(void)
{
    int rc = 0;

    BUNDLED_EACH (entry) {
        if (rc != 0 || !(entry->flags & BUNDLED_COMMANDS) || bundled_plugin(entry) == NULL)
            continue;
        const struct loom_command_ops *ops = bundled_plugin(entry)->ops;

        /* The plugin's CMakeLists.txt must declare its TYPE. */
        ASSERT(ops->type == NULL || (entry->type && strcmp(entry->type, ops->type->name) == 0));
        rc = command_api_register(ops, EPOCH_OWN_SET);
    }
    return rc;
}

/* explain_refusal() sets the message for the code `refusal` from registering a plugin. n_commands
 * is the value of command_count() before that attempt. The type is registered first, then the
 * language and then the commands, so the parts that are present show which step failed. */
static int explain_refusal(const struct loom_command_ops *ops, int refusal, size_t n_commands,
                           struct error *error)
{
    const struct loom_type *type = ops->type;

    if (refusal == LOOM_E_UNSUPPORTED) return error_set(error, LOOM_E_CONFIG, SCRIPT_HOST_MISSING);
    if (refusal == LOOM_E_LIMIT)
        return error_set(error, LOOM_E_CONFIG,
                         "too many commands, data types or command plugins: load fewer plugins");
    if (type != NULL && types_find(slice_of(type->name, strlen(type->name))) != type)
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid data type '%.64s': it needs "
            "a version up to 255, and for objects encode(), decode() and release(). Set all "
            "or none of the members for expiring elements",
            type->name);
    if (command_count() == n_commands)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid script language: it needs a struct_size, run(), compile() and a "
                         "unique name of 1 to 31 characters from a-z, 0-9 and _");
    return error_set(error, LOOM_E_CONFIG, "duplicate command name in the plugin's tables");
}

int command_api_register_plugin(struct plugin_instance *instance, struct error *error)
{
    const struct plugin *plugin = instance->plugin;
    struct epoch_set set = {.name = plugin->name, .vendor = plugin->vendor};
    size_t n_commands = command_count();
    int rc = check_table(plugin->ops, &set, error), number = rc == 0 ? epoch_set_add(&set) : 0;

    if (rc == 0 && number > 0) instances[number] = instance;
    int refusal = rc != 0      ? 0
                  : number < 0 ? LOOM_E_LIMIT
                               : command_api_register(plugin->ops, (uint8_t)number);

    if (refusal != 0) rc = explain_refusal(plugin->ops, refusal, n_commands, error);
    if (rc != 0)
        error_wrap(error, "cannot load command plugin %s (%.200s)", plugin->name, plugin->file);
    return rc;
}

/* ---- validation of a running command -------------------------------------------------------- */

/* A guard replaces the host's function table while a third-party command runs. Its functions
 * validate each call and then forward it to the real table. */
struct guard {
    struct loom_call_host host; /* This member must be first: guard_of() casts its address. */
    const struct loom_call_host *real;
    struct command_api_call *api;
    /* The number of reply values, including nested elements, that the command must still write. */
    int64_t n_missing;
    const char *fault;
    /* This is the plugin's fill() callback while loom_string_build() is running, and NULL
     * otherwise. */
    int (*fill)(struct loom_call *, char *at, uint64_t bytes, void *arg);
};

static struct guard *guard_of(struct loom_call *c) { return (struct guard *)(uintptr_t)c->host; }

/* is_interrupted() charges one call of the API. The plugin's own work between two calls is unknown,
 * so every eighth call polls. */
static bool is_interrupted(struct loom_call *c) { return loom_charge(c, UNIT_POLL_BYTES / 8 + 1); }

static const struct loom_call_host *charge_call(struct loom_call *c)
{
    is_interrupted(c);
    return guard_of(c)->real;
}

static bool guard_reply_is_full(struct loom_call *c) { return charge_call(c)->reply_is_full(c); }
static uint64_t guard_random(struct loom_call *c) { return charge_call(c)->random(c); }
static void *guard_temp_alloc(struct loom_call *c, size_t bytes)
{
    return is_interrupted(c) ? NULL : guard_of(c)->real->temp_alloc(c, bytes);
}
static int guard_parse_int(struct loom_call *c, struct loom_slice text, int64_t *ret)
{
    return is_interrupted(c) ? LOOM_E_CANCELLED : guard_of(c)->real->parse_int(c, text, ret);
}

static const struct loom_call_host *count_reply(struct loom_call *c, int64_t n_more)
{
    guard_of(c)->n_missing += n_more - 1;
    return charge_call(c);
}

static int refuse_call(struct loom_call *c, const char *fault)
{
    if (guard_of(c)->fault == NULL) guard_of(c)->fault = fault;
    return LOOM_E_INVALID;
}

static void guard_bytes(struct loom_call *c, enum loom_reply kind, const void *at, size_t bytes)
{
    bool is_line =
        kind != LOOM_REPLY_BULK && !(kind == LOOM_REPLY_VERBATIM && bytes >= strlen("txt:"));

    if (is_line && bytes > 0 && (memchr(at, '\r', bytes) || memchr(at, '\n', bytes)))
        refuse_call(c, "wrote a single-line reply that contains CR or LF");
    count_reply(c, 0)->reply_bytes(c, kind, at, bytes);
}
static void guard_int(struct loom_call *c, int64_t n) { count_reply(c, 0)->reply_int(c, n); }
static void guard_bool(struct loom_call *c, bool is) { count_reply(c, 0)->reply_bool(c, is); }
static void guard_double(struct loom_call *c, double x) { count_reply(c, 0)->reply_double(c, x); }
static void guard_null(struct loom_call *c, enum loom_reply kind)
{
    count_reply(c, 0)->reply_null(c, kind);
}
static void guard_begin(struct loom_call *c, enum loom_reply kind, uint64_t n)
{
    count_reply(c, (int64_t)(uint32_t)n * (kind == LOOM_REPLY_MAP ? 2 : 1))
        ->reply_begin(c, kind, n);
}
static void guard_reply_set_len(struct loom_call *c, size_t position, enum loom_reply kind,
                                uint64_t n)
{
    count_reply(c, (int64_t)(uint32_t)n * (kind == LOOM_REPLY_MAP ? 2 : 1))
        ->reply_set_len(c, position, kind, n);
}

/* may_touch() returns true if the command may access the key, and records a fault otherwise. A
 * read-only command must not write, because its write would be missing from the WAL. */
static bool may_touch(struct loom_call *c, uint32_t key, bool writes)
{
    if (key >= c->n_keys) refuse_call(c, "accessed a key that its definition does not declare");
    else if (writes && !(guard_of(c)->api->call->command->flags & COMMAND_WRITE))
        refuse_call(c, "wrote a key that its definition declares as read-only");
    else if (writes && guard_of(c)->fill != NULL)
        refuse_call(c, "wrote a key inside the fill() callback of loom_string_build()");
    return !is_interrupted(c) && guard_of(c)->fault == NULL;
}

/* may_read() keeps a write that has declined to load its row from acting on a missing key. */
static bool may_read(struct loom_call *c, uint32_t key)
{
    const struct command *def = guard_of(c)->api->call->command;
    bool is_blind =
        (def->flags & COMMAND_WRITE) &&
        (def->properties & (LOOM_CMD_NO_LOAD | LOOM_CMD_EXPIRY_ONLY)) == LOOM_CMD_NO_LOAD;

    for (struct option_cursor at = {0};
         is_blind && command_next_option(def, c->argc, c->argv, &at);)
        is_blind = !(at.option->flags & (LOOM_ARG_READS_VALUE | LOOM_ARG_TESTS_KEY));
    if (is_blind) refuse_call(c, "read a key although it has LOOM_CMD_NO_LOAD");
    return may_touch(c, key, false);
}

static bool may_be(struct loom_call *c, const struct loom_type *type, bool as_object)
{
    if (type != NULL && command_api_set_of_type(type) != guard_of(c)->api->call->command->set)
        refuse_call(c, "used a data type that its plugin does not define");
    else if (as_object && (type == NULL || type->object_size == 0))
        refuse_call(c, "created an object of a type that has no object_size");
    else if (!as_object && type != NULL && type->never_packed)
        refuse_call(c, "wrote a packed value of a type that has never_packed");
    else if (as_object && guard_of(c)->api->evicts)
        refuse_call(c, "used an object although it has LOOM_CMD_STRINGS");
    return !is_interrupted(c) && guard_of(c)->fault == NULL;
}

static int guard_value_get(struct loom_call *c, uint32_t key, const struct loom_type *type,
                           struct loom_value *ret)
{
    return may_read(c, key) ? guard_of(c)->real->value_get(c, key, type, ret) : LOOM_E_INVALID;
}
static bool guard_key_has_type(struct loom_call *c, uint32_t key, const struct loom_type *type)
{
    return may_read(c, key) && guard_of(c)->real->key_has_type(c, key, type);
}
static int guard_value_set(struct loom_call *c, uint32_t key, const struct loom_type *type,
                           struct loom_slice packed, uint64_t expires_ms)
{
    if (!may_touch(c, key, true) || !may_be(c, type, false)) return LOOM_E_INVALID;
    return guard_of(c)->real->value_set(c, key, type, packed, expires_ms);
}
static int guard_value_set_parts(struct loom_call *c, uint32_t key, const struct loom_type *type,
                                 const struct loom_slice *parts, uint32_t n, uint64_t expires_ms)
{
    if (!may_touch(c, key, true) || !may_be(c, type, false)) return LOOM_E_INVALID;
    return guard_of(c)->real->value_set_parts(c, key, type, parts, n, expires_ms);
}
static bool may_change_object(struct loom_call *c, uint32_t key)
{
    if (!may_touch(c, key, true)) return false;
    if (guard_of(c)->api->evicts) refuse_call(c, "used an object although it has LOOM_CMD_STRINGS");
    else if (!command_api_holds_object(guard_of(c)->api, key))
        refuse_call(c, "tried to modify the object of a key that holds no object");
    return guard_of(c)->fault == NULL;
}
static int guard_object_modify(struct loom_call *c, uint32_t key, struct loom_object *ret)
{
    return may_change_object(c, key) ? guard_of(c)->real->object_modify(c, key, ret)
                                     : LOOM_E_INVALID;
}
static int guard_object_new(struct loom_call *c, const struct loom_type *type,
                            struct loom_object *ret)
{
    return may_be(c, type, true) ? guard_of(c)->real->object_new(c, type, ret) : LOOM_E_INVALID;
}
static int guard_object_store(struct loom_call *c, uint32_t key, struct loom_object object,
                              uint64_t ms)
{
    return may_touch(c, key, true) ? guard_of(c)->real->object_store(c, key, object, ms)
                                   : LOOM_E_INVALID;
}
static int guard_key_reserve(struct loom_call *c, uint32_t key, uint64_t bytes)
{
    const struct loom_command *def = guard_of(c)->api->call->command->api_def;

    if (def == NULL || def->growth != LOOM_GROWTH_DECLARED)
        refuse_call(c, "called loom_key_reserve() without LOOM_GROWTH_DECLARED");
    return may_touch(c, key, true) ? guard_of(c)->real->key_reserve(c, key, bytes) : LOOM_E_INVALID;
}
static int guard_object_set_last_expiry(struct loom_call *c, uint32_t key, uint64_t ends_ms)
{
    return may_change_object(c, key) ? guard_of(c)->real->object_set_last_expiry(c, key, ends_ms)
                                     : LOOM_E_INVALID;
}
static void guard_object_report_expired(struct loom_call *c, uint32_t key, uint64_t n)
{
    if (may_touch(c, key, true)) guard_of(c)->real->object_report_expired(c, key, n);
}
static bool guard_key_delete(struct loom_call *c, uint32_t key)
{
    return may_touch(c, key, true) && guard_of(c)->real->key_delete(c, key);
}
static void guard_key_notify(struct loom_call *c, uint32_t key, enum loom_event kind,
                             const char *name)
{
    if (may_touch(c, key, false)) guard_of(c)->real->key_notify(c, key, kind, name);
}
static bool guard_block(struct loom_call *c, const struct loom_wait *wait)
{
    if (!(guard_of(c)->api->call->command->flags & COMMAND_BLOCKS))
        refuse_call(c, "called loom_block() without LOOM_CMD_BLOCKING");
    return !is_interrupted(c) && guard_of(c)->fault == NULL && guard_of(c)->real->block(c, wait);
}

static bool may_look(struct loom_call *c, uint32_t key, enum loom_lookup as)
{
    if ((uint32_t)as > LOOM_LOOKUP_NOTOUCH)
        refuse_call(c, "passed an unknown value of enum loom_lookup");
    return may_read(c, key);
}
static bool may_store(struct loom_call *c, uint32_t key, uint32_t arg, bool in_place)
{
    if (arg >= c->argc) refuse_call(c, "passed an argument index that is out of range");
    if (in_place && !guard_of(c)->api->evicts)
        refuse_call(c, "edited a string in place without LOOM_CMD_STRINGS");
    return (!in_place || may_read(c, key)) && may_touch(c, key, true);
}

static enum loom_keytype guard_key_stat(struct loom_call *c, uint32_t key, enum loom_lookup as,
                                        struct loom_key_info *ret)
{
    if (ret != NULL) *ret = (struct loom_key_info){0};
    return may_look(c, key, as) ? guard_of(c)->real->key_stat(c, key, as, ret) : LOOM_KEYTYPE_NONE;
}
static int guard_key_set_expiry(struct loom_call *c, uint32_t key, uint64_t expires_ms)
{
    return may_touch(c, key, true) ? guard_of(c)->real->key_set_expiry(c, key, expires_ms)
                                   : LOOM_E_INVALID;
}
static int guard_string_get(struct loom_call *c, uint32_t key, enum loom_lookup as,
                            struct loom_slice *ret)
{
    return may_look(c, key, as) ? guard_of(c)->real->string_get(c, key, as, ret) : LOOM_E_INVALID;
}
static bool guard_reply_value(struct loom_call *c, uint32_t key, enum loom_lookup as)
{
    return may_look(c, key, as) && count_reply(c, 0)->reply_value(c, key, as);
}
static bool guard_reply_value_range(struct loom_call *c, uint32_t key, uint64_t from,
                                    uint64_t bytes)
{
    return may_read(c, key) && count_reply(c, 0)->reply_value_range(c, key, from, bytes);
}
static int guard_string_set_arg(struct loom_call *c, uint32_t key, uint32_t arg, uint64_t ms)
{
    if (!may_store(c, key, arg, false)) return LOOM_E_INVALID;
    return guard_of(c)->real->string_set_arg(c, key, arg, ms);
}
/* guard_fill() zeroes the buffer before it calls the plugin's fill(). Bytes that the plugin leaves
 * unwritten then cannot leak other data. */
static int guard_fill(struct loom_call *c, char *at, uint64_t bytes, void *arg)
{
    int rc = guard_of(c)->fill(c, memset(at, 0, bytes), bytes, arg);

    return guard_of(c)->fault != NULL || is_interrupted(c) ? LOOM_E_INVALID : rc;
}
static int guard_string_build(struct loom_call *c, uint32_t key, uint64_t bytes,
                              uint64_t expires_ms,
                              int (*fill)(struct loom_call *, char *, uint64_t, void *), void *arg)
{
    if (!may_touch(c, key, true)) return LOOM_E_INVALID;
    guard_of(c)->fill = fill;
    int rc = guard_of(c)->real->string_build(c, key, bytes, expires_ms, guard_fill, arg);

    guard_of(c)->fill = NULL;
    return rc;
}
static int guard_string_edit(struct loom_call *c, uint32_t key, uint64_t bytes, uint64_t from,
                             uint64_t n, char **ret_at)
{
    if (!may_store(c, key, 0, true)) return LOOM_E_INVALID;
    return guard_of(c)->real->string_edit(c, key, bytes, from, n, ret_at);
}
static int guard_string_setrange_arg(struct loom_call *c, uint32_t key, uint64_t offset,
                                     uint32_t arg)
{
    if (!may_store(c, key, arg, true)) return LOOM_E_INVALID;
    return guard_of(c)->real->string_setrange_arg(c, key, offset, arg);
}

static void guard_open(struct guard *guard, struct command_api_call *api, bool needs_reply)
{
    struct loom_call_host *host = &guard->host;

    *guard = (struct guard){*api->public.host, api->public.host, api, needs_reply, NULL, NULL};
    host->reply_bytes = guard_bytes;
    host->reply_int = guard_int;
    host->reply_bool = guard_bool;
    host->reply_double = guard_double;
    host->reply_null = guard_null;
    host->reply_begin = guard_begin;
    host->reply_set_len = guard_reply_set_len;
    host->reply_is_full = guard_reply_is_full;
    host->random = guard_random;
    host->temp_alloc = guard_temp_alloc;
    host->parse_int = guard_parse_int;
    host->value_get = guard_value_get;
    host->key_has_type = guard_key_has_type;
    host->value_set = guard_value_set;
    host->value_set_parts = guard_value_set_parts;
    host->object_modify = guard_object_modify;
    host->object_new = guard_object_new;
    host->object_store = guard_object_store;
    host->key_reserve = guard_key_reserve;
    host->object_set_last_expiry = guard_object_set_last_expiry;
    host->object_report_expired = guard_object_report_expired;
    host->key_delete = guard_key_delete;
    host->block = guard_block;
    host->key_notify = guard_key_notify;
    host->key_stat = guard_key_stat;
    host->key_set_expiry = guard_key_set_expiry;
    host->string_get = guard_string_get;
    host->reply_value = guard_reply_value;
    host->reply_value_range = guard_reply_value_range;
    host->string_set_arg = guard_string_set_arg;
    host->string_build = guard_string_build;
    host->string_edit = guard_string_edit;
    host->string_setrange_arg = guard_string_setrange_arg;
    api->public.host = host;
}

void command_api_plugin_guard(struct command_api_call *api, uint8_t set, bool needs_reply,
                              void (*enter)(struct loom_call *call, void *arg), void *arg)
{
    const struct command *command = api->call->command;
    struct plugin_instance *instance = instances[set];
    const struct reply *reply = api->call->reply;
    struct executor *x = api->call->executor;
    struct guard guard;
    bool has_returned;

    guard_open(&guard, api, needs_reply);
    if (x != NULL) METRIC_ADD(x->n_in_plugin, 1);
    SLOW_CALL(has_returned = command_api_call_run(api, set, enter, arg));
    if (x != NULL) METRIC_ADD(x->n_in_plugin, -1u);
    if (!has_returned) guard.fault = "ignored its interruption, and was left with longjmp()";
    attribution_n_returns++;
    api->public.host = guard.real;
    /* The error is the first line of the reply. Any output after it is discarded. */
    if (api->failed && !reply->failed) {
        const char *end =
            memchr(reply->at + api->reply_start, '\n', reply->bytes - api->reply_start);

        reply_rewind(api->call->reply, (size_t)(end + 1 - reply->at));
    } else if (guard.n_missing != 0 && (needs_reply ? !reply->failed : !api->failed) &&
               guard.fault == NULL) {
        guard.fault =
            guard.n_missing > 0 ? "did not complete its reply" : "wrote more than one reply";
    }
    if (guard.fault == NULL) return;
    __atomic_fetch_add(&instance->n_faults, 1, __ATOMIC_RELAXED);
    LOG_ERROR("plugin", "invalid API use in command plugin %s: %s %s", instance->plugin->name,
              command->name, guard.fault);
    loom_reply_error(&api->public, "ERR invalid API use in command plugin %s: %s %s",
                     instance->plugin->name, command->name, guard.fault);
}

void command_api_plugin_run(struct command_api_call *api)
{
    const struct command *command = api->call->command;

    if (command_is_active(command, command_api_epochs(api->call)))
        command_api_plugin_guard(api, command->set, true, command_api_run_def, NULL);
    else loom_reply_error(&api->public, COMMAND_TOO_NEW);
}
