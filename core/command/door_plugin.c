/* door_plugin.c - commands out of a shared object: their tables are checked before they become
 * rows, and what they ask while they run before it is done.  The project's own modules pay for
 * neither. */
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/command/door.h"
#include "core/command/script_host.h"
#include "core/plugin/bundled.h"
#include "core/plugin/slow.h"

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyz0123456789._-"
#define NAME_BYTES_MAX 31u
#define ROWS_MAX 256u
/* Those that replicas must agree on: a script pays for a command by the last two. */
#define SHAPE_FLAGS                                                                                \
    (LOOM_CMD_BLOCKS | LOOM_CMD_CALLS | LOOM_CMD_PAIRS | LOOM_CMD_STRINGS | LOOM_CMD_EXPANDS)

static struct plugin_instance *instances[EPOCH_SETS_MAX];

void *door_plugin_self(uint8_t set) { return instances[set]->self; }

uint8_t door_set_of_type(const struct loom_type *type)
{
    for (uint8_t set = EPOCH_OWN_SET + 1; set < EPOCH_SETS_MAX && instances[set] != NULL; set++)
        if (((const struct loom_command_ops *)instances[set]->plugin->ops)->type == type)
            return set;
    return EPOCH_OWN_SET;
}

/* ---- tables ---------------------------------------------------------------------------------- */

static const char *keys_fault(const struct loom_command *row)
{
    uint32_t least = (uint32_t)(row->arity < 0 ? -row->arity : row->arity);
    bool writes = false;

    for (size_t i = 0; i < LOOM_KEY_GROUPS && row->keys[i].access != 0; i++) {
        const struct loom_keys *g = &row->keys[i];
        bool is_optional_tail = i > 0 && g->last == -1 && (uint32_t)g->first == least;

        writes |= g->access != LOOM_KEY_READ;
        if (g->access > LOOM_KEY_OVERWRITE) return "an access that this host does not know";
        if (g->first < 1 || g->count_at < 0 || (g->last >= 0 && g->last < g->first && !g->count_at))
            return "keys that are no range of its arguments";
        if (g->after == NULL && g->count_at == 0 && (uint32_t)g->first >= least &&
            !is_optional_tail)
            return "a key beyond the arguments that its arity demands";
    }
    return !writes && (row->flags & LOOM_CMD_GROWS) ? "LOOM_CMD_GROWS, but no key to write" : NULL;
}

static const char *strings_fault(const struct loom_command *row)
{
    const uint32_t expanding = LOOM_CMD_STRINGS | LOOM_CMD_GROWS;
    const struct loom_keys *g = row->keys;

    if ((row->flags & LOOM_CMD_STRINGS) && (row->flags & (LOOM_CMD_BLOCKS | LOOM_CMD_CALLS)))
        return "LOOM_CMD_STRINGS, but LOOM_CMD_BLOCKS or LOOM_CMD_CALLS";
    if ((row->flags & LOOM_CMD_EXPANDS) && (row->flags & expanding) != expanding)
        return "LOOM_CMD_EXPANDS, but not LOOM_CMD_STRINGS and LOOM_CMD_GROWS";
    if ((row->flags & LOOM_CMD_PAIRS) &&
        (g->access == 0 || g[1].access != 0 || g->half || g->after != NULL || g->count_at > 1 ||
         g->first != g->count_at + 1 || (row->flags & LOOM_CMD_CALLS)))
        return "LOOM_CMD_PAIRS, but not one range of keys, from argument 1 on or counted by it";
    return keys_fault(row);
}

/* has_place_for_time - an option need not be there, and follows pairs wherever they end. */
static bool has_place_for_time(const struct loom_command *row)
{
    bool is_fixed = row->flags & (LOOM_CMD_AT_S | LOOM_CMD_AT_MS);
    int32_t least = is_fixed ? 3 : 2;

    if (!is_fixed && (row->flags & LOOM_CMD_PAIRS)) return true;
    return row->keys[0].first == 1 && row->keys[0].access != 0 && row->keys[0].after == NULL &&
           (row->arity <= -least || row->arity >= 3);
}

static const char *acl_fault(const struct loom_command *row, struct loom_acl acl)
{
    if (acl.categories >= 2u * LOOM_CATEGORY_SCRIPTING) return "an unknown ACL category";
    if ((acl.categories & LOOM_CATEGORY_FAST) && (acl.categories & LOOM_CATEGORY_SLOW))
        return "both LOOM_CATEGORY_FAST and LOOM_CATEGORY_SLOW";
    if (acl.first_key > LOOM_USE_METADATA || acl.other_keys > LOOM_USE_METADATA)
        return "an unknown key usage: expected a value of enum loom_key_use";
    if (row->keys[0].access == 0 && (acl.first_key || acl.other_keys || acl.read_write_options))
        return "a key usage, but no keys";
    return NULL;
}

/* is_generated_help - true for a HELP subcommand that the host answers from the table. */
static bool is_generated_help(const struct loom_command *row, const char *subcommand)
{
    return strcmp(subcommand, "help") == 0 && row->run == NULL && row->children == NULL &&
           row->arity == 2 && row->keys[0].access == 0;
}

/* row_fault - NULL: it is sound.  parent: of a subcommand. */
static const char *row_fault(const struct loom_command_ops *ops, const struct loom_command *row,
                             const struct loom_command *parent)
{
    size_t n = parent != NULL ? strlen(parent->name) : 0;
    const char *own = row->name + (parent != NULL ? n + 1 : 0);

    if (parent != NULL && (strncmp(row->name, parent->name, n) != 0 || row->name[n] != '|'))
        return "a name that is not \"command|subcommand\"";
    if (*own == '\0' || strlen(own) > NAME_BYTES_MAX || own[strspn(own, NAME_LETTERS)] != '\0')
        return "a name that is not 1 to 31 characters out of a-z, 0-9 and ._-";
    if (parent == NULL && command_find(slice_of(own, strlen(own))) != NULL)
        return "the name of a command that is there already";
    bool is_answered = row->run != NULL || (parent != NULL && is_generated_help(row, own));

    if (is_answered == (row->children != NULL) || (parent != NULL && row->children != NULL))
        return "not exactly one of a function and subcommands";
    if (row->arity == 0 || row->arity > INT16_MAX || row->arity < -INT16_MAX) return "no arity";
    if (row->summary == NULL) return "no summary";
    if (row->flags % LOOM_CMD_SINCE(1) & ~DOOR_FLAGS) return "a flag that this host does not know";
    if (row->flags / LOOM_CMD_SINCE(1) > (ops->epoch != 0 ? ops->epoch : 1))
        return "an epoch that the plugin does not have";
    if ((row->flags & (LOOM_CMD_AT_S | LOOM_CMD_AT_MS | LOOM_CMD_AT_OPTION)) &&
        (parent != NULL || !has_place_for_time(row)))
        return "a time, but no key as argument 1 with an argument behind it";
    if ((row->flags & LOOM_CMD_CALLS) && (parent != NULL || row->children != NULL ||
                                          (row->flags & LOOM_CMD_BLOCKS) || !row->keys[0].access))
        return "LOOM_CMD_CALLS, but no keys, or subcommands, or LOOM_CMD_BLOCKS";
    const char *fault = acl_fault(row, door_row_acl(ops, row));

    return fault != NULL ? fault : strings_fault(row);
}

/* digest_acl - the defaults add nothing, so a plugin built before ABI 1.3 keeps its digest. */
static uint32_t digest_acl(uint32_t crc, struct loom_acl acl)
{
    const uint32_t values[] = {acl.categories, acl.first_key, acl.other_keys};
    const char *options = acl.read_write_options;

    if (acl.categories || acl.first_key || acl.other_keys) crc = crc32c(crc, values, sizeof values);
    return options != NULL ? crc32c(crc, options, strlen(options) + 1) : crc;
}

/* digest_row - into the digest of each epoch that has it. */
static void digest_row(const struct loom_command *row, const struct loom_command *parent,
                       struct loom_acl acl, struct epoch_set *set)
{
    for (uint32_t epoch = set->least; epoch <= set->newest; epoch++) {
        uint32_t *crc = &set->digests[epoch - set->least];
        const int32_t shape[] = {row->arity, (int32_t)(row->flags & SHAPE_FLAGS)};

        if (epoch < row->flags / LOOM_CMD_SINCE(1)) continue;
        if (parent != NULL && epoch < parent->flags / LOOM_CMD_SINCE(1)) continue;
        *crc = crc32c(crc32c(*crc, row->name, strlen(row->name)), shape, sizeof shape);
        for (size_t i = 0; i < LOOM_KEY_GROUPS; i++) {
            const struct loom_keys *g = &row->keys[i];
            const int32_t place[] = {g->access,   g->first, g->last,
                                     g->count_at, g->half,  g->search_from};

            *crc = crc32c(*crc, place, sizeof place);
            if (g->after != NULL) *crc = crc32c(*crc, g->after, strlen(g->after));
        }
        *crc = digest_acl(*crc, acl);
    }
}

static int check_rows(const struct loom_command_ops *ops, const struct loom_command *row,
                      const struct loom_command *parent, struct epoch_set *set, struct error *error)
{
    for (uint32_t n = 0; row->name != NULL; row = door_next_row(ops, row)) {
        const char *fault = ++n > ROWS_MAX ? "no end behind it" : row_fault(ops, row, parent);

        if (fault != NULL)
            return error_set(error, LOOM_E_CONFIG, "the row of %.64s has %s", row->name, fault);
        digest_row(row, parent, door_row_acl(ops, row), set);
        if (row->children != NULL && check_rows(ops, row->children, row, set, error) != 0)
            return LOOM_E_CONFIG;
    }
    return 0;
}

static int check_table(const struct loom_command_ops *ops, struct epoch_set *set,
                       struct error *error)
{
    const struct loom_type *type = ops->type;
    const char *language = LOOM_HAS(ops, language) ? ops->language->name : NULL;
    uint32_t newest = ops->epoch != 0 ? ops->epoch : 1;
    uint32_t least = ops->epoch_least != 0 ? ops->epoch_least : 1;

    if (newest > UINT8_MAX || least > newest || newest - least >= EPOCH_SPAN_MAX)
        return error_set(error, LOOM_E_CONFIG,
                         "it knows epochs %u to %u: expected at most %u of them, up to 255", least,
                         newest, EPOCH_SPAN_MAX);
    if (ops->commands == NULL ? language == NULL
                              : ops->row_size < DOOR_ROW_BYTES_1_0 || ops->row_size % 8 != 0)
        return error_set(error, LOOM_E_CONFIG, "it has no commands: use LOOM_COMMANDS()");
    if (type != NULL && (type->struct_size < DOOR_TYPE_BYTES_1_0 || type->name == NULL))
        return error_set(error, LOOM_E_CONFIG, "its type has no struct_size or no name");
    set->least = (uint8_t)least;
    set->newest = (uint8_t)newest;
    for (size_t i = 0; type != NULL && i < EPOCH_SPAN_MAX; i++)
        set->digests[i] = crc32c(0, type->name, strlen(type->name));
    for (size_t i = 0; language != NULL && i < EPOCH_SPAN_MAX; i++)
        set->digests[i] = crc32c(set->digests[i], language, strlen(language) + 1);
    for (const struct loom_command *const *table = ops->commands; table && *table; table++)
        if (check_rows(ops, *table, NULL, set, error) != 0) return LOOM_E_CONFIG;
    return 0;
}

static uint32_t digest_options(const struct plugin_instance *instance)
{
    const struct loom_option *table = instance->plugin->options;
    char text[OPTION_TEXT_MAX];
    struct option_value value;
    uint32_t crc = 0;

    for (size_t i = 0; i < options_count(table); i++) {
        if (!(table[i].flags & LOOM_CLUSTER)) continue;
        option_load(&table[i], instance->self, &value);
        option_format(&value, text, sizeof text);
        /* At its preset it counts as nothing: a later build may bring a new one. */
        if (option_is_preset(&table[i], &value)) continue;
        crc = crc32c(crc32c(crc, table[i].key, strlen(table[i].key)), text, strlen(text) + 1);
    }
    return crc;
}

int door_register_bundled(void)
{
    int rc = 0;

    BUNDLED_EACH (entry)
        if (rc == 0 && (entry->flags & BUNDLED_COMMANDS) && bundled_plugin(entry) != NULL)
            rc = door_register(bundled_plugin(entry)->ops, EPOCH_OWN_SET);
    return rc;
}

int door_register_plugin(struct plugin_instance *instance, struct error *error)
{
    const struct plugin *plugin = instance->plugin;
    struct epoch_set set = {.name = plugin->name, .options_digest = digest_options(instance)};
    int rc = check_table(plugin->ops, &set, error), number = rc == 0 ? epoch_set_add(&set) : 0;

    if (rc == 0 && number > 0) instances[number] = instance;
    int refusal = rc != 0      ? 0
                  : number < 0 ? LOOM_E_LIMIT
                               : door_register(plugin->ops, (uint8_t)number);

    if (refusal == LOOM_E_UNSUPPORTED) rc = error_set(error, LOOM_E_CONFIG, SCRIPT_HOST_MISSING);
    else if (refusal != 0)
        rc = error_set(error, LOOM_E_CONFIG,
                       "a name is there twice, its type or language is not sound, or the node has "
                       "no room for more commands and types");
    if (rc != 0) error_wrap(error, "command plugin %s (%.200s)", plugin->name, plugin->file);
    return rc;
}

/* ---- a call ---------------------------------------------------------------------------------- */

/* In the place of the host's table: those that it has are checked, and passed on. */
struct guard {
    struct loom_call_host host; /* first */
    const struct loom_call_host *real;
    struct door_call *door;
    int64_t n_owed; /* replies and elements */
    const char *fault;
    /* While loom_build() runs it: */
    int (*fill)(struct loom_call *, char *at, uint64_t bytes, void *arg);
};

static struct guard *guard_of(struct loom_call *c) { return (struct guard *)(uintptr_t)c->host; }

static const struct loom_call_host *count_reply(struct loom_call *c, int64_t n_more)
{
    guard_of(c)->n_owed += n_more - 1;
    return guard_of(c)->real;
}

static int refuse_call(struct loom_call *c, const char *fault)
{
    if (guard_of(c)->fault == NULL) guard_of(c)->fault = fault;
    return LOOM_E_INVALID;
}

static void guard_bytes(struct loom_call *c, enum loom_reply kind, const void *at, size_t bytes)
{
    bool is_line = kind != LOOM_BULK && !(kind == LOOM_VERBATIM && bytes >= strlen("txt:"));

    if (is_line && bytes > 0 && (memchr(at, '\r', bytes) || memchr(at, '\n', bytes)))
        refuse_call(c, "answered a status of several lines");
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
    count_reply(c, (int64_t)(uint32_t)n * (kind == LOOM_MAP ? 2 : 1))->reply_begin(c, kind, n);
}
static void guard_end(struct loom_call *c, size_t place, enum loom_reply kind, uint64_t n)
{
    count_reply(c, (int64_t)(uint32_t)n * (kind == LOOM_MAP ? 2 : 1))->reply_end(c, place, kind, n);
}

/* may_touch - a write of a key that is declared as read would not be in the log. */
static bool may_touch(struct loom_call *c, uint32_t key, bool writes)
{
    if (key >= c->n_keys) refuse_call(c, "named a key that its row does not declare");
    else if (writes && !(guard_of(c)->door->call->command->flags & COMMAND_WRITE))
        refuse_call(c, "changed a key that its row declares as read");
    else if (writes && guard_of(c)->fill != NULL)
        refuse_call(c, "changed a key while it built one");
    return guard_of(c)->fault == NULL;
}

static bool may_be(struct loom_call *c, const struct loom_type *type, bool as_object)
{
    if (type != NULL && door_set_of_type(type) != guard_of(c)->door->call->command->set)
        refuse_call(c, "used a type that its table does not name");
    else if (as_object && (type == NULL || type->object_size == 0))
        refuse_call(c, "made an object of a type that has none");
    else if (as_object && guard_of(c)->door->evicts)
        refuse_call(c, "used an object with LOOM_CMD_STRINGS");
    return guard_of(c)->fault == NULL;
}

static int guard_look(struct loom_call *c, uint32_t key, const struct loom_type *type,
                      struct loom_held *ret)
{
    return may_touch(c, key, false) ? guard_of(c)->real->look(c, key, type, ret) : LOOM_E_INVALID;
}
static bool guard_has(struct loom_call *c, uint32_t key, const struct loom_type *type)
{
    return may_touch(c, key, false) && guard_of(c)->real->has(c, key, type);
}
static int guard_write(struct loom_call *c, uint32_t key, const struct loom_type *type,
                       struct loom_span packed, uint64_t expires_ms)
{
    if (!may_touch(c, key, true) || !may_be(c, type, false)) return LOOM_E_INVALID;
    return guard_of(c)->real->write(c, key, type, packed, expires_ms);
}
static bool may_change_object(struct loom_call *c, uint32_t key)
{
    if (!may_touch(c, key, true)) return false;
    if (guard_of(c)->door->evicts) refuse_call(c, "used an object with LOOM_CMD_STRINGS");
    else if (!door_holds_object(guard_of(c)->door, key)) refuse_call(c, "changed no object");
    return guard_of(c)->fault == NULL;
}
static int guard_change(struct loom_call *c, uint32_t key, struct loom_object *ret)
{
    return may_change_object(c, key) ? guard_of(c)->real->change(c, key, ret) : LOOM_E_INVALID;
}
static int guard_create(struct loom_call *c, const struct loom_type *type, struct loom_object *ret)
{
    return may_be(c, type, true) ? guard_of(c)->real->create(c, type, ret) : LOOM_E_INVALID;
}
static int guard_adopt(struct loom_call *c, uint32_t key, struct loom_object object, uint64_t ms)
{
    return may_touch(c, key, true) ? guard_of(c)->real->adopt(c, key, object, ms) : LOOM_E_INVALID;
}
static int guard_end_at(struct loom_call *c, uint32_t key, uint64_t ends_ms)
{
    return may_change_object(c, key) ? guard_of(c)->real->end_at(c, key, ends_ms) : LOOM_E_INVALID;
}
static bool guard_remove(struct loom_call *c, uint32_t key)
{
    return may_touch(c, key, true) && guard_of(c)->real->remove(c, key);
}
static void guard_notify(struct loom_call *c, uint32_t key, enum loom_event kind, const char *name)
{
    if (may_touch(c, key, false)) guard_of(c)->real->notify(c, key, kind, name);
}
static bool guard_block(struct loom_call *c, const struct loom_wait *wait)
{
    if (!(guard_of(c)->door->call->command->flags & COMMAND_BLOCKS))
        refuse_call(c, "waited without LOOM_CMD_BLOCKS");
    return guard_of(c)->fault == NULL && guard_of(c)->real->block(c, wait);
}

static bool may_look(struct loom_call *c, uint32_t key, enum loom_as as)
{
    if ((uint32_t)as > LOOM_AS_PEEK) refuse_call(c, "looked in a way that this host does not know");
    return may_touch(c, key, false);
}
static bool may_store(struct loom_call *c, uint32_t key, uint32_t arg, bool in_place)
{
    if (arg >= c->argc) refuse_call(c, "named an argument that it does not have");
    if (in_place && !guard_of(c)->door->evicts) refuse_call(c, "edited without LOOM_CMD_STRINGS");
    return may_touch(c, key, true);
}

static enum loom_holds guard_find(struct loom_call *c, uint32_t key, enum loom_as as,
                                  struct loom_found *ret)
{
    if (ret != NULL) *ret = (struct loom_found){0};
    return may_look(c, key, as) ? guard_of(c)->real->find(c, key, as, ret) : LOOM_HOLDS_NOTHING;
}
static int guard_expire(struct loom_call *c, uint32_t key, uint64_t expires_ms)
{
    return may_touch(c, key, true) ? guard_of(c)->real->expire(c, key, expires_ms) : LOOM_E_INVALID;
}
static int guard_read(struct loom_call *c, uint32_t key, enum loom_as as, struct loom_span *ret)
{
    return may_look(c, key, as) ? guard_of(c)->real->read(c, key, as, ret) : LOOM_E_INVALID;
}
static bool guard_string(struct loom_call *c, uint32_t key, enum loom_as as)
{
    return may_look(c, key, as) && count_reply(c, 0)->reply_string(c, key, as);
}
static bool guard_part(struct loom_call *c, uint32_t key, uint64_t from, uint64_t bytes)
{
    return may_touch(c, key, false) && count_reply(c, 0)->reply_part(c, key, from, bytes);
}
static int guard_write_argument(struct loom_call *c, uint32_t key, uint32_t arg, uint64_t ms)
{
    if (!may_store(c, key, arg, false)) return LOOM_E_INVALID;
    return guard_of(c)->real->write_argument(c, key, arg, ms);
}
/* guard_fill - what it leaves unwritten must be the same on every replica, and no other's data. */
static int guard_fill(struct loom_call *c, char *at, uint64_t bytes, void *arg)
{
    int rc = guard_of(c)->fill(c, memset(at, 0, bytes), bytes, arg);

    return guard_of(c)->fault != NULL ? LOOM_E_INVALID : rc;
}
static int guard_build(struct loom_call *c, uint32_t key, uint64_t bytes, uint64_t expires_ms,
                       int (*fill)(struct loom_call *, char *, uint64_t, void *), void *arg)
{
    if (!may_touch(c, key, true)) return LOOM_E_INVALID;
    guard_of(c)->fill = fill;
    int rc = guard_of(c)->real->build(c, key, bytes, expires_ms, guard_fill, arg);

    guard_of(c)->fill = NULL;
    return rc;
}
static int guard_edit(struct loom_call *c, uint32_t key, uint64_t bytes, char **ret_at)
{
    if (!may_store(c, key, 0, true)) return LOOM_E_INVALID;
    return guard_of(c)->real->edit(c, key, bytes, ret_at);
}
static int guard_edit_argument(struct loom_call *c, uint32_t key, uint64_t offset, uint32_t arg)
{
    if (!may_store(c, key, arg, true)) return LOOM_E_INVALID;
    return guard_of(c)->real->edit_argument(c, key, offset, arg);
}

static void guard_open(struct guard *guard, struct door_call *door, bool owes_reply)
{
    struct loom_call_host *host = &guard->host;

    *guard = (struct guard){*door->public.host, door->public.host, door, owes_reply, NULL, NULL};
    host->reply_bytes = guard_bytes;
    host->reply_int = guard_int;
    host->reply_bool = guard_bool;
    host->reply_double = guard_double;
    host->reply_null = guard_null;
    host->reply_begin = guard_begin;
    host->reply_end = guard_end;
    host->look = guard_look;
    host->has = guard_has;
    host->write = guard_write;
    host->change = guard_change;
    host->create = guard_create;
    host->adopt = guard_adopt;
    host->end_at = guard_end_at;
    host->remove = guard_remove;
    host->block = guard_block;
    host->notify = guard_notify;
    host->find = guard_find;
    host->expire = guard_expire;
    host->read = guard_read;
    host->reply_string = guard_string;
    host->reply_part = guard_part;
    host->write_argument = guard_write_argument;
    host->build = guard_build;
    host->edit = guard_edit;
    host->edit_argument = guard_edit_argument;
    door->public.host = host;
}

void door_plugin_guard(struct door_call *door, uint8_t set, bool owes_reply,
                       void (*enter)(struct loom_call *call, void *arg), void *arg)
{
    const struct command *command = door->call->command;
    struct plugin_instance *instance = instances[set];
    const struct reply *reply = door->call->reply;
    struct guard guard;

    guard_open(&guard, door, owes_reply);
    SLOW_CALL(enter(&door->public, arg));
    blame_n_returns++;
    door->public.host = guard.real;
    if (door->failed && !reply->failed) { /* the error is one line: what came after it goes */
        const char *end =
            memchr(reply->at + door->reply_start, '\n', reply->bytes - door->reply_start);

        reply_rewind(door->call->reply, (size_t)(end + 1 - reply->at));
    } else if (guard.n_owed != 0 && (owes_reply ? !reply->failed : !door->failed) &&
               guard.fault == NULL) {
        guard.fault = guard.n_owed > 0 ? "left its reply unfinished" : "wrote more than one reply";
    }
    if (guard.fault == NULL) return;
    __atomic_fetch_add(&instance->n_faults, 1, __ATOMIC_RELAXED);
    LOG_ERROR("plugin", "command plugin %s: %s %s", instance->plugin->name, command->name,
              guard.fault);
    loom_reply_error(&door->public, "ERR command plugin %s: %s %s", instance->plugin->name,
                     command->name, guard.fault);
}

static void enter_row(struct loom_call *call, void *door)
{
    ((struct door_call *)door)->call->command->door->run(call);
}

void door_plugin_run(struct door_call *door)
{
    const struct command *command = door->call->command;

    if (command_in_force(command, door_epochs(door->call)))
        door_plugin_guard(door, command->set, true, enter_row, door);
    else loom_reply_error(&door->public, COMMAND_TOO_NEW);
}
