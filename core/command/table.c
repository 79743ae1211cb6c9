/* This file implements the command table, which finds a command by name in a few nanoseconds.
 *
 * Definitions are copied into one array in order of registration. The position in that array is the
 * command's index, so command_index() is a pointer subtraction. A separate hash table with open
 * addressing maps names to definitions:
 *
 *   name "Get" -> lowercase, packed into two words and a length -> hash -> slot -> definition
 *
 * The two words and the length contain the whole name if it has at most 16 bytes. A lookup
 * therefore compares only integers, and never loops over a string. */
#include "core/command/command.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/error.h"

/* The hash table is about a quarter full, so almost every name is found in its first slot. */
#define SLOTS 1024u
/* The few longer names have no slot, and are found by a linear search. */
#define NAME_MAX_BYTES 16u
/* The maximum number of commands that receive subcommands from other tables. */
#define EXTENDED_MAX 2u
#define EXTENDED_CHILDREN_MAX 32u

struct name {
    /* The first and the last bytes of the name (up to 8 each), in lowercase. */
    uint64_t head, tail;
    uint32_t bytes;
};

struct slot {
    struct name name;
    uint32_t index_plus_1; /* The command's index plus 1; 0 marks a free slot. */
};

static struct command defs[COMMANDS_MAX];
static size_t n_defs;
static struct slot slots[SLOTS];
static const struct command *subcommands[COMMANDS_MAX];
static size_t n_subcommands;

/* lower8() converts A-Z to a-z in all eight bytes of a word in parallel. Other bytes, including
 * bytes above 127, are unchanged. */
static inline uint64_t lower8(uint64_t word)
{
    const uint64_t ones = 0x0101010101010101ull;
    uint64_t low7 = word & (0x7f * ones);
    uint64_t over_z = low7 + (0x7f - 'Z') * ones;
    uint64_t from_a = low7 + (0x80 - 'A') * ones;
    uint64_t upper = ~word & (from_a ^ over_z) & (0x80 * ones);

    return word | upper >> 2;
}

/* name_load() packs a name into *ret, and returns false if the name is empty or too long. It uses
 * overlapping loads, so it needs no loop and never reads past the end of the name. */
static inline bool name_load(struct loom_slice text, struct name *ret)
{
    const char *at = text.data;
    size_t n = text.len;
    uint64_t head = 0, tail = 0;

    if (n == 0 || n > NAME_MAX_BYTES) return false;
    if (n >= 8) {
        memcpy(&head, at, 8);
        memcpy(&tail, at + n - 8, 8);
    } else if (n >= 4) {
        memcpy(&head, at, 4);
        memcpy(&tail, at + n - 4, 4);
    } else {
        head = (unsigned char)at[0];
        head |= (uint64_t)(unsigned char)at[n / 2] << 8;
        head |= (uint64_t)(unsigned char)at[n - 1] << 16;
    }
    *ret = (struct name){lower8(head), lower8(tail), (uint32_t)n};
    return true;
}

static inline uint32_t name_slot(const struct name *name)
{
    uint64_t mixed = (name->head ^ name->tail << 7 ^ name->bytes) * 0x9e3779b97f4a7c15ull;

    return (uint32_t)(mixed >> 54); /* The top 10 bits select one of the SLOTS slots. */
}
LOOM_STATIC_ASSERT(SLOTS == 1u << 10, "name_slot() returns 10 bits, so SLOTS must be 1024");

/* slot_of() returns the slot that holds the name, or the free slot in which it would be
 * inserted. */
static inline struct slot *slot_of(const struct name *name)
{
    uint32_t i = name_slot(name);

    for (;; i = (i + 1) % SLOTS) {
        struct slot *slot = &slots[i];
        if (slot->index_plus_1 == 0) return slot;
        if (slot->name.head == name->head && slot->name.tail == name->tail &&
            slot->name.bytes == name->bytes)
            return slot;
    }
}

static __attribute__((cold, noinline)) const struct command *find_long_name(struct loom_slice text)
{
    for (size_t i = 0; i < n_defs; i++)
        if (slice_is(text, defs[i].name)) return &defs[i];
    return NULL;
}

/* register_child() adds a subcommand to a registered command. The parent receives a longer copy of
 * its list of subcommands, sorted by name. */
static int register_child(const struct command *child, struct loom_slice parent_name)
{
    static struct command lists[EXTENDED_MAX][EXTENDED_CHILDREN_MAX + 1];
    const struct command *parent = command_find(parent_name);
    size_t i = 0, n = 0;

    if (parent == NULL || parent->children == NULL) return LOOM_E_INVALID;
    for (; parent->children[n].name != NULL; n++)
        if (strcmp(parent->children[n].name, child->name) == 0) return LOOM_E_INVALID;
    while (i < EXTENDED_MAX && lists[i] != parent->children && lists[i]->name != NULL) i++;
    if (i == EXTENDED_MAX || n >= EXTENDED_CHILDREN_MAX) return LOOM_E_LIMIT;
    struct command *list = memmove(lists[i], parent->children, n * sizeof *child);

    for (; n > 0 && strcmp(list[n - 1].name, child->name) > 0; n--) list[n] = list[n - 1];
    list[n] = *child;
    defs[parent - defs].children = list;
    return 0;
}

static int register_parent(const struct command *def)
{
    struct loom_slice text = slice_of(def->name, strlen(def->name));
    struct name name;

    if (n_defs == COMMANDS_MAX || text.len == 0) return LOOM_E_LIMIT;
    if (command_find(text) != NULL) return LOOM_E_INVALID;
    defs[n_defs++] = *def;
    if (name_load(text, &name)) *slot_of(&name) = (struct slot){name, (uint32_t)n_defs};
    return 0;
}

int command_register(const struct command *from)
{
    int rc = 0;

    for (; rc == 0 && from->name != NULL; from++) {
        const char *bar = strchr(from->name, '|');

        rc = bar != NULL ? register_child(from, slice_of(from->name, (size_t)(bar - from->name)))
                         : register_parent(from);
    }
    n_subcommands = 0; /* register_child() may have moved some. */
    for (const struct command *def = defs; def < defs + n_defs; def++)
        for (const struct command *c = def->children; c != NULL && c->name != NULL; c++)
            if (n_subcommands < COMMANDS_MAX) subcommands[n_subcommands++] = c;
    return rc;
}

const struct command *command_find(struct loom_slice text)
{
    struct name name;
    const struct slot *slot;

    if (!name_load(text, &name)) return find_long_name(text);
    slot = slot_of(&name);
    return slot->index_plus_1 != 0 ? &defs[slot->index_plus_1 - 1] : NULL;
}

const struct command *command_child(const struct command *parent, struct loom_slice name)
{
    if (parent->children == NULL) return NULL;
    for (const struct command *child = parent->children; child->name != NULL; child++) {
        const char *bar = strchr(child->name, '|');
        if (slice_is(name, bar != NULL ? bar + 1 : child->name)) return child;
    }
    return NULL;
}

const struct command *command_resolve(uint32_t argc, const struct loom_slice *argv)
{
    const struct command *command = command_find(argv[0]);

    if (command != NULL && (command->flags & COMMAND_SUBCOMMANDS) && argc > 1)
        command = command_child(command, argv[1]);
    return command != NULL && command_takes(command, argc) ? command : NULL;
}

void command_wrap_all(void)
{
    for (size_t i = 0; i < command_stats_count(); i++) {
        struct command *command = (struct command *)(uintptr_t)command_stats_at(i);

        if (!command_is_wrappable(command)) continue;
        if (command->own_run == NULL) command->own_run = command->run;
        void (*run)(struct call *call) = command->own_run;

        command_wrapper.select(command, &run);
        if (run != command->run) command->run = run; /* Commands without keys take no lock. */
    }
}

size_t command_count(void) { return n_defs; }

const struct command *command_at(size_t i)
{
    ASSERT(i < n_defs);
    return &defs[i];
}

size_t command_index(const struct command *command)
{
    if (__builtin_expect(command >= defs && command < defs + n_defs, 1))
        return (size_t)(command - defs);
    const struct command *parent =
        command_find(slice_of(command->name, strcspn(command->name, "|")));

    ASSERT(parent != NULL);
    return (size_t)(parent - defs);
}

size_t command_stats_count(void) { return n_defs + n_subcommands; }

const struct command *command_stats_at(size_t i)
{
    return i < n_defs ? &defs[i] : subcommands[i - n_defs];
}

static __attribute__((noinline)) size_t subcommand_stats_index(const struct command *command)
{
    for (size_t i = 0; i < n_subcommands; i++)
        if (subcommands[i] == command) return n_defs + i;
    return command_index(command);
}

size_t command_stats_index(const struct command *command)
{
    bool is_listed = command >= defs && command < defs + n_defs;

    return __builtin_expect(is_listed, 1) ? (size_t)(command - defs)
                                          : subcommand_stats_index(command);
}

/* find_key_group() returns the number of keys in one key group, and stores the index of the first
 * in *ret_first. It returns 0 if the arguments do not specify a valid group. */
static uint32_t find_key_group(const struct loom_key_spec *group, uint32_t step, uint32_t argc,
                               const struct loom_slice *argv, uint32_t *ret_first)
{
    int64_t base = 0, n;

    if (group->keyword != NULL) {
        base = group->search_from > 0 ? group->search_from : 1;
        while (base < argc && !slice_is(argv[base], group->keyword)) base++;
    }
    int64_t first = base + group->first;

    if (group->numkeys_index == 0) n = (group->last < 0 ? argc : base) + group->last - first + 1;
    else if (base + group->numkeys_index >= argc ||
             !bytes_to_i64(argv[base + group->numkeys_index], &n))
        return 0;
    if (n <= 0 || n > (argc - first) / (group->numkeys_index != 0 ? step : 1)) return 0;
    if (group->numkeys_index == 0) n = (n - 1) / step + 1;
    *ret_first = (uint32_t)first;
    return (uint32_t)(group->first_half ? n / 2 : n);
}

bool command_key_positions(const struct command *command, uint32_t argc,
                           const struct loom_slice *argv, struct key_positions *ret)
{
    const struct loom_key_spec *groups = command->key_groups;
    int64_t first = command->first_key, last = command->last_key, step = command->key_step;

    *ret = (struct key_positions){.step = step > 0 ? (uint32_t)step : 1};
    for (size_t i = 0; groups != NULL && i < LOOM_KEY_SPECS_MAX && groups[i].access != 0; i++) {
        ret->runs[i].n = find_key_group(&groups[i], ret->step, argc, argv, &ret->runs[i].first);
        ret->n += ret->runs[i].n;
    }
    if (groups != NULL || first <= 0) return true;
    if (last < 0) last += argc;
    if (first >= argc || last >= argc || last < first || step < 1) return false;
    ret->runs[0].first = (uint32_t)first;
    ret->n = ret->runs[0].n = (uint32_t)(last - first) / ret->step + 1;
    return true;
}

static uint32_t find_first_option(const struct command *command, uint32_t argc,
                                  const struct loom_slice *argv)
{
    uint32_t first = command->first_option ? command->first_option : (uint32_t)abs(command->arity);
    struct key_positions keys;

    if (command->key_groups == NULL && command->last_key >= 0) return first;
    command_key_positions(command, argc, argv, &keys);
    for (size_t i = 0; i < LOOM_KEY_SPECS_MAX; i++) {
        uint32_t end = keys.runs[i].first + keys.runs[i].n * keys.step;

        if (end > first && (command->key_groups == NULL || command->key_groups[i].keyword == NULL))
            first = end;
    }
    return first;
}

bool command_next_option(const struct command *command, uint32_t argc,
                         const struct loom_slice *argv, struct option_cursor *cursor)
{
    if (command->options == NULL) return false;
    if (cursor->next == 0) cursor->next = find_first_option(command, argc, argv);
    for (; cursor->next < argc; cursor->has_unknown = true) {
        const struct loom_command_option *option = command->options;
        const struct loom_slice word = argv[cursor->next++];

        while (option->name != NULL && !slice_is(word, option->name)) option++;
        if (option->name == NULL) continue;
        cursor->option = option;
        cursor->value = cursor->next;
        /* The value of an unknown option could otherwise hide an option from the ACL rules. */
        if (!cursor->has_unknown) cursor->next += option->n_values < argc ? option->n_values : argc;
        return true;
    }
    return false;
}
