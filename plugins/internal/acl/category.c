/* This file derives the ACL categories and key permissions of a command from its definition. */
#include "plugins/internal/acl/category.h"

#include <string.h>

#include "core/base/metric.h"
#include "plugins/internal/common/command_properties.h"

#define BIT(name) LOOM_CATEGORY_##name
#define COUNT(table) (sizeof(table) / sizeof *(table))

static const char *const names[CATEGORIES_BUILT_IN] = {
    "keyspace", "read",   "write",       "set",       "sortedset",  "list",        "hash",
    "string",   "bitmap", "hyperloglog", "geo",       "stream",     "pubsub",      "admin",
    "fast",     "slow",   "blocking",    "dangerous", "connection", "transaction", "scripting"};

static const char *declared_category(const struct command *def)
{
    return def->api_ops != NULL ? def->api_ops->category : NULL;
}

static size_t category_position(const char *const *all, size_t n, struct loom_slice name)
{
    size_t i = 0;

    while (i < n && !slice_is(name, all[i])) i++;
    return i;
}

/* list_categories() stores the names of all categories in ret, and returns their number. */
static size_t list_categories(const char *ret[CATEGORIES])
{
    const char *previous = NULL;
    size_t n = CATEGORIES_BUILT_IN;

    memcpy(ret, names, sizeof names);
    for (size_t i = 0; i < command_count() && n < CATEGORIES; i++) {
        const char *name = declared_category(command_at(i));

        if (name != NULL && name != previous && category_position(ret, n, slice_of_text(name)) == n)
            ret[n++] = name;
        previous = name;
    }
    return n;
}

const char *category_name(enum category category)
{
    const char *all[CATEGORIES];

    if (category < CATEGORIES_BUILT_IN) return names[category];
    return category < list_categories(all) ? all[category] : NULL;
}

enum category category_find(struct loom_slice name)
{
    const char *all[CATEGORIES];
    size_t i = category_position(names, CATEGORIES_BUILT_IN, name);

    if (i < CATEGORIES_BUILT_IN) return (enum category)i;
    size_t n = list_categories(all);

    i = category_position(all, n, name);
    return i < n ? (enum category)i : CATEGORIES;
}

/* ---- categories ------------------------------------------------------------------------------ */

static uint32_t bits_of_group(const struct command *def)
{
    static const struct {
        const char *group;
        uint32_t bit;
    } groups[] = {{"generic", BIT(KEYSPACE)},
                  {"string", BIT(STRING)},
                  {"bitmap", BIT(BITMAP)},
                  {"hash", BIT(HASH)},
                  {"list", BIT(LIST)},
                  {"set", BIT(SET)},
                  {"sorted-set", BIT(SORTEDSET)},
                  {"sorted_set", BIT(SORTEDSET)},
                  {"stream", BIT(STREAM)},
                  {"geo", BIT(GEO)},
                  {"hyperloglog", BIT(HYPERLOGLOG)},
                  {"pubsub", BIT(PUBSUB)},
                  {"scripting", BIT(SCRIPTING)},
                  {"connection", BIT(CONNECTION)},
                  {"transactions", BIT(TRANSACTION)}};

    for (size_t i = 0; i < COUNT(groups); i++)
        if (strcmp(def->group, groups[i].group) == 0) return groups[i].bit;
    if (declared_category(def) != NULL) return 0;
    return def->flags & (COMMAND_READ | COMMAND_WRITE) ? BIT(KEYSPACE) : 0;
}

static uint32_t bits_of_definition(const struct command *def)
{
    uint32_t bits = bits_of_group(def) | (def->flags & COMMAND_FAST ? BIT(FAST) : BIT(SLOW));

    if (def->flags & COMMAND_READ) bits |= BIT(READ);
    if (def->flags & COMMAND_WRITE) bits |= BIT(WRITE);
    if (def->flags & (COMMAND_ADMIN | COMMAND_INTERNAL)) bits |= BIT(ADMIN) | BIT(DANGEROUS);
    if (def->flags & COMMAND_INTERNAL) bits = (bits & ~(uint32_t)BIT(FAST)) | BIT(SLOW);
    if (def->flags & COMMAND_BLOCKS) bits |= BIT(BLOCKING);
    if (def->api_def != NULL && (def->flags & COMMAND_SCRIPT)) bits |= BIT(SCRIPTING);
    if (def->children != NULL) bits = BIT(SLOW); /* Each subcommand has its own categories. */
    if (def->acl.categories & (BIT(FAST) | BIT(SLOW))) bits &= ~(uint32_t)(BIT(FAST) | BIT(SLOW));
    return (bits | def->acl.categories) & ~def->excluded_categories;
}

uint64_t category_bits(const struct command *def)
{
    /* Cached results. Zero means not computed yet, because every command is in @fast or @slow. */
    static uint64_t cache[COMMANDS_MAX];
    size_t i = command_index(def);
    bool is_cacheable = command_at(i) == def;
    uint64_t bits = is_cacheable ? LOAD_RELAXED(cache[i]) : 0;

    if (bits != 0) return bits;
    const char *declared = declared_category(def);

    bits = bits_of_definition(def);
    /* A rule that gives access to the data must not make its user an operator. */
    if (bits & BIT(ADMIN)) bits = (bits | BIT(DANGEROUS)) & ~(uint64_t)CATEGORIES_OF_DATA;
    if (declared != NULL && def->children == NULL)
        bits |= 1ull << category_find(slice_of_text(declared));
    if (is_cacheable) STORE_RELAXED(cache[i], bits);
    return bits;
}

/* Redis has these commands or some of their subcommands for operators, and LoomCache lacks them. */
static uint64_t bits_of_absent_command(struct loom_slice name)
{
    static const char *const absent[] = {"failover", "module", "psync"};

    for (size_t i = 0; i < sizeof absent / sizeof *absent; i++)
        if (slice_is(name, absent[i])) return BIT(ADMIN) | BIT(DANGEROUS);
    return 0;
}

static uint64_t bits_of_equivalents(const struct command *def)
{
    const char *listed = def->acl.redis_commands;
    uint64_t bits = 0;

    for (struct loom_slice rest = slice_of_text(listed != NULL ? listed : ""); rest.len > 0;) {
        struct loom_slice child = slice_cut(&rest, ' ');
        const struct loom_slice name = slice_cut(&child, '|');
        const struct command *other = command_find(name);

        if (other != NULL && other->children != NULL && child.len > 0)
            other = command_child(other, child);
        bits |= other != NULL ? category_bits(other) : bits_of_absent_command(name);
    }
    return bits;
}

uint64_t category_denying_bits(const struct command *def)
{
    return category_bits(def) | bits_of_definition(def) | bits_of_equivalents(def) |
           bits_of_equivalents(command_at(command_index(def)));
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* key_needs() returns the permissions that the command's key number i needs. `access` is the access
 * mode of the key group that contains the key. */
static unsigned key_needs(const struct command *def, uint32_t i, uint8_t access)
{
    switch ((enum loom_permission)(i == 0 ? def->acl.first_key : def->acl.other_keys)) {
    case LOOM_PERM_METADATA: return 0;
    case LOOM_PERM_READ: return KEY_READ;
    case LOOM_PERM_WRITE: return KEY_WRITE;
    case LOOM_PERM_READ_WRITE: return KEY_BOTH;
    case LOOM_PERM_DEFAULT: break;
    }
    return access == LOOM_KEY_READ ? KEY_READ : access == LOOM_KEY_UPDATE ? KEY_BOTH : KEY_WRITE;
}

bool category_reveals_value(const struct command *def)
{
    const uint32_t flags = def->flags & (COMMAND_READ | COMMAND_ADMIN | COMMAND_INTERNAL);

    return flags == COMMAND_READ && def->first_key != 0 && !command_runs_script(def) &&
           !(def->properties & LOOM_CMD_NO_VALUE_READ) && !(category_bits(def) & BIT(ADMIN)) &&
           (key_needs(def, 0, LOOM_KEY_READ) & KEY_READ);
}

uint32_t category_key_pattern(const struct command *def, uint32_t argc,
                              const struct loom_slice *argv)
{
    if (def->shape != SHAPE_KEY_PATTERNS) return 0;
    for (struct option_cursor at = {0}; command_next_option(def, argc, argv, &at);) {
        if (!(at.option->flags & ARG_READS_PATTERN) || at.value == argc) continue;
        const struct loom_slice value = argv[at.value];

        if (!(at.option->flags & ARG_NEEDS_STAR) ||
            (value.len > 0 && memchr(value.data, '*', value.len) != NULL))
            return at.value - 1;
    }
    return 0;
}

uint32_t category_keys_option(const struct command *def, uint32_t argc,
                              const struct loom_slice *argv)
{
    for (struct option_cursor at = {0}; command_next_option(def, argc, argv, &at);)
        if (at.option->flags & ARG_KEYS_FOLLOW) return at.value;
    return 0;
}

uint32_t
category_refused_key(const struct command *def, uint32_t argc, const struct loom_slice *argv,
                     bool (*allows)(const void *arg, struct loom_slice key, unsigned needs),
                     const void *arg)
{
    const struct loom_key_spec *groups =
        def->api_def != NULL ? def->api_def->keys : def->key_groups;
    /* Always use the key groups of a plugin API command: a single range of keys may combine several
     * access modes. */
    struct command by_groups = *def;
    struct key_positions positions;

    if (def->shape == SHAPE_KEYS_OPTION) {
        uint32_t first = argv[3].len == 0 ? category_keys_option(def, argc, argv) : 0;

        if (first == 0) return allows(arg, argv[3], KEY_BOTH) ? 0 : 3;
        for (uint32_t i = first; i < argc; i++)
            if (!allows(arg, argv[i], KEY_BOTH)) return i;
        return 0;
    }
    if (def->shape == SHAPE_KEY_PATTERNS) {
        if (!allows(arg, argv[1], KEY_READ)) return 1;
        for (struct option_cursor at = {0}; command_next_option(def, argc, argv, &at);)
            if ((at.option->flags & ARG_STORES_KEY) && at.value < argc &&
                !allows(arg, argv[at.value], KEY_WRITE))
                return at.value;
        return 0;
    }
    bool needs_both = command_option_flags(def, argc, argv) & LOOM_ARG_NEEDS_READ_WRITE;

    by_groups.key_groups = groups;
    command_key_positions(&by_groups, argc, argv, &positions);
    for (uint32_t run = 0, i = 0; run < LOOM_KEY_SPECS_MAX; run++) {
        uint8_t plain = def->flags & COMMAND_WRITE ? LOOM_KEY_UPDATE : LOOM_KEY_READ;
        uint8_t access = groups != NULL ? groups[run].access : plain;

        for (uint32_t k = 0; k < positions.runs[run].n; k++, i++) {
            uint32_t at = positions.runs[run].first + k * positions.step;

            if (!allows(arg, argv[at], needs_both ? KEY_BOTH : key_needs(def, i, access)))
                return at;
        }
    }
    return 0;
}
