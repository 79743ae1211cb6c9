/* This file parses ACL rules into permissions. */
#include "plugins/internal/acl/permissions.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/plugin/bundled.h"

#define SELECTORS_MAX 256u

static const char syntax_error[] = "Syntax error";
static const char unknown_name[] = "Unknown command or category name in ACL";

/* The context for applying one rule to one selector. */
struct edit {
    struct selector *selector;
    unsigned options;
    const char **reason;
};

static int edit_refused(const struct edit *edit, const char *reason)
{
    *edit->reason = reason;
    return LOOM_E_INVALID;
}

static struct slice slice_from(struct slice s, size_t offset)
{
    return slice_of(s.at + offset, s.bytes - offset);
}

static bool is_blank(char c) { return c == ' ' || (c >= '\t' && c <= '\r'); }

/* is_plain_word() returns true if the word is within the length limit and would be read back as a
 * single word from a line of rules. */
static bool is_plain_word(struct slice word)
{
    for (size_t i = 0; i < word.bytes; i++)
        if (is_blank(word.at[i]) || word.at[i] == '\0') return false;
    return word.bytes <= PERMISSIONS_WORD_MAX;
}

static int list_append(struct permissions_list *list, struct permissions_rule word)
{
    if (list->n == list->capacity) {
        uint32_t capacity = list->capacity != 0 ? 2 * list->capacity : 4;
        void *to = mem_realloc(MEM_OTHER, list->all, capacity * sizeof *list->all);

        if (to == NULL) return LOOM_E_NOMEM;
        list->all = to;
        list->capacity = capacity;
    }
    list->all[list->n++] = word;
    return 0;
}

/* ---- keys, channels, databases --------------------------------------------------------------- */

static int edit_add_pattern(const struct edit *edit, struct permissions_list *list,
                            struct slice pattern, uint8_t needs)
{
    for (uint32_t i = 0; !(edit->options & PERMISSIONS_AS_WRITTEN) && i < list->n; i++)
        if (slice_equal(list->all[i].text, pattern)) {
            list->all[i].needs |= needs;
            return 0;
        }
    return list_append(list, (struct permissions_rule){.text = pattern, .needs = needs});
}

static int edit_keys(const struct edit *edit, struct slice word)
{
    uint8_t needs = word.at[0] == '~' ? KEY_BOTH : 0;
    size_t at = word.at[0] == '%';

    if (edit->selector->all_keys)
        return edit_refused(edit, "Adding a pattern after the * pattern (or the 'allkeys' flag) is "
                                  "not valid and does not have any effect. Try 'resetkeys' to "
                                  "start with an empty list of patterns");
    for (; at < word.bytes && word.at[at] != '~'; at++) {
        char letter = (char)(word.at[at] | 0x20);

        if (letter != 'r' && letter != 'w') return edit_refused(edit, syntax_error);
        needs |= letter == 'r' ? KEY_READ : KEY_WRITE;
    }
    if (needs == 0) return edit_refused(edit, syntax_error);
    return edit_add_pattern(edit, &edit->selector->keys, slice_from(word, at + (at < word.bytes)),
                            needs);
}

static int edit_channels(const struct edit *edit, struct slice word)
{
    if (edit->selector->all_channels)
        return edit_refused(edit, "Adding a pattern after the * pattern (or the 'allchannels' "
                                  "flag) is not valid and does not have any effect. Try "
                                  "'resetchannels' to start with an empty list of channels");
    return edit_add_pattern(edit, &edit->selector->channels, slice_from(word, 1), 0);
}

static int edit_dbs(const struct edit *edit, struct slice list)
{
    uint32_t dbs = 0;

    for (size_t from = 0, to = 0; from <= list.bytes; from = ++to) {
        int64_t db;

        while (to < list.bytes && list.at[to] != ',') to++;
        if (!bytes_to_i64(slice_of(list.at + from, to - from), &db))
            return edit_refused(edit, syntax_error);
        if (db < 0 || db >= STORE_DBS)
            return edit_refused(edit, "The provided database ID is out of range");
        dbs |= 1u << db;
    }
    edit->selector->dbs = dbs;
    return 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

static const char *unknown_command_error(void)
{
    BUNDLED_EACH (entry)
        if (bundled_is_left_out(entry))
            return "Unknown command or category name in ACL. If the rule names a command of a "
                   "disabled plugin, remove the rule, or remove the plugin from [plugins] disable";
    return unknown_name;
}

/* rule_error() validates a name of the form "command" or "command|argument". It returns an error
 * message, or NULL if the name is valid. */
static const char *rule_error(struct slice name, bool allows)
{
    const char *bar = memrchr(name.at, '|', name.bytes);
    struct slice head = slice_of(name.at, bar != NULL ? (size_t)(bar - name.at) : name.bytes);
    const char *first_bar = memchr(head.at, '|', head.bytes);
    const struct command *def =
        command_find(first_bar != NULL ? slice_of(head.at, (size_t)(first_bar - head.at)) : head);

    if (def == NULL) return unknown_command_error();
    if (bar == NULL) return NULL;
    if (first_bar != NULL)
        return allows && command_child(def, slice_from(head, (size_t)(first_bar - head.at) + 1))
                   ? "Allowing first-arg of a subcommand is not supported"
                   : unknown_name;
    struct slice tail = slice_from(name, head.bytes + 1);

    if (command_child(def, tail) != NULL) return NULL;
    if (!allows) return unknown_name;
    if (tail.bytes == 0) return syntax_error;
    /* In Valkey, DEBUG has no subcommands, so a rule may name any first argument. */
    return def->children == NULL || strcmp(def->name, "debug") == 0 ? NULL : unknown_name;
}

/* rule_covers() returns true if the later rule makes the earlier rule redundant. That is the case
 * if both name the same command, or if the earlier rule names a subcommand of the later one. */
static bool rule_covers(struct slice later, struct slice earlier)
{
    if (earlier.bytes > later.bytes && earlier.at[later.bytes] == '|') earlier.bytes = later.bytes;
    return slice_compare_nocase(later, earlier) == 0;
}

static int edit_commands(const struct edit *edit, struct slice word)
{
    struct permissions_list *rules = &edit->selector->rules;
    struct permissions_rule rule = {slice_from(word, 1), .category = CATEGORIES, word.at[0] == '+'};
    bool checks_names = !(edit->options & (PERMISSIONS_ANY_NAME | PERMISSIONS_AS_WRITTEN));
    const char *message = NULL;
    uint32_t n = 0;

    if (rule.text.bytes > 0 && rule.text.at[0] == '@') {
        rule.category = (uint8_t)category_find(slice_from(rule.text, 1));
        /* A stored rule may outlive the plugin of its category. It then matches no command. */
        if (rule.category == CATEGORIES) message = checks_names ? unknown_name : NULL;
    } else if (checks_names) {
        message = rule_error(rule.text, rule.allows);
    }
    if (message != NULL) return edit_refused(edit, message);
    if (edit->options & PERMISSIONS_AS_WRITTEN) return list_append(rules, rule);
    for (uint32_t i = 0; i < rules->n; i++)
        if (!rule_covers(rule.text, rules->all[i].text)) rules->all[n++] = rules->all[i];
    rules->n = n;
    return list_append(rules, rule);
}

/* ---- selectors ------------------------------------------------------------------------------- */

static int edit_selector(const struct edit *edit, struct slice word)
{
    struct selector *s = edit->selector;
    bool all;

    if (word.bytes == 0) return 0;
    if (!is_plain_word(word)) return edit_refused(edit, syntax_error);
    if ((all = slice_is(word, "allkeys") || slice_is(word, "~*")) || slice_is(word, "resetkeys")) {
        s->all_keys = all;
        s->keys.n = 0;
    } else if ((all = slice_is(word, "allchannels") || slice_is(word, "&*")) ||
               slice_is(word, "resetchannels")) {
        s->all_channels = all;
        s->channels.n = 0;
    } else if ((all = slice_is(word, "allcommands") || slice_is(word, "+@all")) ||
               slice_is(word, "nocommands") || slice_is(word, "-@all")) {
        s->all_commands = all;
        s->rules.n = 0;
    } else if ((all = slice_is(word, "alldbs")) || slice_is(word, "resetdbs")) {
        s->dbs = all ? PERMISSIONS_ALL_DBS : 0;
    } else if (word.bytes >= 3 && slice_is(slice_of(word.at, 3), "db=")) {
        return edit_dbs(edit, slice_from(word, 3));
    } else {
        char first = word.at[0];

        if (first == '~' || first == '%') return edit_keys(edit, word);
        if (first == '&') return edit_channels(edit, word);
        if (first == '+' || first == '-') return edit_commands(edit, word);
        return edit_refused(edit, syntax_error);
    }
    return 0;
}

static struct selector *selector_add(struct permissions *permissions, unsigned options)
{
    struct selector *all = mem_realloc(MEM_OTHER, permissions->selectors,
                                       (permissions->n_selectors + 1) * sizeof *all);

    if (all == NULL) return NULL;
    permissions->selectors = all;
    all[permissions->n_selectors] = (struct selector){
        .all_channels = options & PERMISSIONS_ALL_CHANNELS, .dbs = PERMISSIONS_ALL_DBS};
    return &all[permissions->n_selectors++];
}

static void selectors_truncate(struct permissions *permissions, uint32_t n)
{
    while (permissions->n_selectors > n) {
        struct selector *s = &permissions->selectors[--permissions->n_selectors];

        mem_free(MEM_OTHER, s->rules.all);
        mem_free(MEM_OTHER, s->keys.all);
        mem_free(MEM_OTHER, s->channels.all);
    }
}

static bool next_plain_word(struct slice *rest, struct slice *ret)
{
    size_t from = 0, to;

    while (from < rest->bytes && is_blank(rest->at[from])) from++;
    if (from == rest->bytes) return false;
    for (to = from; to < rest->bytes && !is_blank(rest->at[to]);) to++;
    *ret = slice_of(rest->at + from, to - from);
    *rest = slice_from(*rest, to);
    return true;
}

bool permissions_next_word(struct slice *rest, struct slice *ret)
{
    struct slice more;

    if (!next_plain_word(rest, ret)) return false;
    while (ret->at[0] == '(' && ret->at[ret->bytes - 1] != ')' && next_plain_word(rest, &more))
        ret->bytes = (size_t)(more.at + more.bytes - ret->at);
    return true;
}

int permissions_apply_rule(struct permissions *permissions, struct slice word, unsigned options,
                           const char **ret_reason)
{
    struct edit edit = {permissions->selectors, options, ret_reason};
    int rc = 0;

    if (slice_is(word, "clearselectors")) {
        selectors_truncate(permissions, 1);
        return 0;
    }
    if (word.bytes < 2 || word.at[0] != '(' || word.at[word.bytes - 1] != ')')
        return edit_selector(&edit, word);
    if (permissions->n_selectors > SELECTORS_MAX)
        return edit_refused(&edit, "Too many selectors: a user can have at most 256");
    edit.selector = selector_add(permissions, options);
    if (edit.selector == NULL) return LOOM_E_NOMEM;
    /* Reject a rule that ends with ')', because it would end the selector when the rules are parsed
     * again. */
    for (struct slice rest = slice_of(word.at + 1, word.bytes - 2);
         rc == 0 && next_plain_word(&rest, &word);)
        rc = word.at[word.bytes - 1] == ')' ? edit_refused(&edit, syntax_error)
                                            : edit_selector(&edit, word);
    return rc;
}

/* ---- allocation and parsing ------------------------------------------------------------------ */

static struct permissions *permissions_alloc(unsigned options, size_t text_bytes)
{
    struct permissions *permissions = mem_zalloc(MEM_OTHER, sizeof *permissions + text_bytes);

    if (permissions == NULL) return NULL;
    permissions->refs = 1;
    if (selector_add(permissions, options) != NULL) return permissions;
    mem_free(MEM_OTHER, permissions);
    return NULL;
}

struct permissions *permissions_new(unsigned options) { return permissions_alloc(options, 0); }

int permissions_parse(struct slice text, struct permissions **ret)
{
    struct permissions *permissions = permissions_alloc(0, text.bytes);
    struct slice rest, word;
    const char *reason;

    if (permissions == NULL) return LOOM_E_NOMEM;
    if (text.bytes > 0) memcpy(permissions + 1, text.at, text.bytes);
    rest = permissions->text = slice_of(permissions + 1, text.bytes);
    int rc = next_plain_word(&rest, &permissions->name) ? 0 : LOOM_E_INVALID;

    while (rc == 0 && permissions_next_word(&rest, &word))
        rc = permissions_apply_rule(permissions, word, PERMISSIONS_AS_WRITTEN, &reason);
    if (rc == 0) *ret = permissions;
    else permissions_drop(permissions);
    return rc;
}

struct permissions *permissions_hold(struct permissions *permissions)
{
    if (permissions != NULL) __atomic_fetch_add(&permissions->refs, 1, __ATOMIC_RELAXED);
    return permissions;
}

void permissions_drop(struct permissions *permissions)
{
    if (permissions == NULL || __atomic_sub_fetch(&permissions->refs, 1, __ATOMIC_ACQ_REL) > 0)
        return;
    selectors_truncate(permissions, 0);
    mem_free(MEM_OTHER, permissions->selectors);
    mem_free(MEM_OTHER, permissions);
}
