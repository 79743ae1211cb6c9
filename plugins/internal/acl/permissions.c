/* This file parses ACL rules into permissions. */
#include "plugins/internal/acl/permissions.h"

#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/acl/known_names.h"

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

static struct loom_slice slice_from(struct loom_slice s, size_t offset)
{
    return slice_of(s.data + offset, s.len - offset);
}

static bool is_blank(char c) { return c == ' ' || (c >= '\t' && c <= '\r'); }

/* is_plain_word() returns true if the word is within the length limit and would be read back as a
 * single word from a line of rules. */
static bool is_plain_word(struct loom_slice word)
{
    for (size_t i = 0; i < word.len; i++)
        if (is_blank(word.data[i]) || word.data[i] == '\0') return false;
    return word.len <= PERMISSIONS_WORD_MAX;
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
                            struct loom_slice pattern, uint8_t needs)
{
    for (uint32_t i = 0; !(edit->options & PERMISSIONS_AS_WRITTEN) && i < list->n; i++)
        if (slice_equal(list->all[i].text, pattern)) {
            list->all[i].needs |= needs;
            return 0;
        }
    return list_append(list, (struct permissions_rule){.text = pattern, .needs = needs});
}

static int edit_keys(const struct edit *edit, struct loom_slice word)
{
    uint8_t needs = word.data[0] == '~' ? KEY_BOTH : 0;
    size_t at = word.data[0] == '%';

    if (edit->selector->all_keys)
        return edit_refused(edit, "Adding a pattern after the * pattern (or the 'allkeys' flag) is "
                                  "not valid and does not have any effect. Try 'resetkeys' to "
                                  "start with an empty list of patterns");
    for (; at < word.len && word.data[at] != '~'; at++) {
        char letter = (char)(word.data[at] | 0x20);

        if (letter != 'r' && letter != 'w') return edit_refused(edit, syntax_error);
        needs |= letter == 'r' ? KEY_READ : KEY_WRITE;
    }
    if (needs == 0) return edit_refused(edit, syntax_error);
    return edit_add_pattern(edit, &edit->selector->keys, slice_from(word, at + (at < word.len)),
                            needs);
}

static int edit_channels(const struct edit *edit, struct loom_slice word)
{
    if (edit->selector->all_channels)
        return edit_refused(edit, "Adding a pattern after the * pattern (or the 'allchannels' "
                                  "flag) is not valid and does not have any effect. Try "
                                  "'resetchannels' to start with an empty list of channels");
    return edit_add_pattern(edit, &edit->selector->channels, slice_from(word, 1), 0);
}

static int edit_dbs(const struct edit *edit, struct loom_slice list)
{
    uint32_t dbs = 0;

    for (size_t from = 0, to = 0; from <= list.len; from = ++to) {
        int64_t db;

        while (to < list.len && list.data[to] != ',') to++;
        if (!bytes_to_i64(slice_of(list.data + from, to - from), &db))
            return edit_refused(edit, syntax_error);
        if (db < 0 || db >= STORE_DBS)
            return edit_refused(edit, "The provided database ID is out of range");
        dbs |= 1u << db;
    }
    edit->selector->dbs = dbs;
    return 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* rule_error() validates a name of the form "command" or "command|argument". It returns an error
 * message, or NULL if the name is valid. */
static const char *rule_error(struct loom_slice name, bool allows)
{
    const char *bar = memrchr(name.data, '|', name.len);

    if (known_command(name)) return NULL;
    if (bar == NULL || !allows) return unknown_name;
    struct loom_slice head = slice_of(name.data, (size_t)(bar - name.data));

    if (!known_command(head)) return unknown_name;
    if (memchr(head.data, '|', head.len) != NULL)
        return "Allowing first-arg of a subcommand is not supported";
    if (head.len + 1 == name.len) return syntax_error;
    /* In Valkey, DEBUG has no subcommands, so a rule may name any first argument. */
    return !known_container(head) || slice_is(head, "debug") ? NULL : unknown_name;
}

/* rule_covers() returns true if the later rule makes the earlier rule redundant. That is the case
 * if both name the same command, or if the earlier rule names a subcommand of the later one. */
static bool rule_covers(struct loom_slice later, struct loom_slice earlier)
{
    if (earlier.len > later.len && earlier.data[later.len] == '|') earlier.len = later.len;
    return slice_compare_nocase(later, earlier) == 0;
}

static int edit_commands(const struct edit *edit, struct loom_slice word)
{
    struct permissions_list *rules = &edit->selector->rules;
    struct permissions_rule rule = {slice_from(word, 1), .category = CATEGORIES,
                                    word.data[0] == '+'};
    bool checks_names = !(edit->options & (PERMISSIONS_ANY_NAME | PERMISSIONS_AS_WRITTEN));
    const char *message = NULL;
    uint32_t n = 0;

    if (rule.text.len > 0 && rule.text.data[0] == '@') {
        rule.category = (uint8_t)category_find(slice_from(rule.text, 1));
        /* The rule matches no command if this node lacks the category. */
        if (rule.category == CATEGORIES && checks_names &&
            !known_category(slice_from(rule.text, 1)))
            message = unknown_name;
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

static int edit_selector(const struct edit *edit, struct loom_slice word)
{
    struct selector *s = edit->selector;
    bool all;

    if (word.len == 0) return 0;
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
    } else if (word.len >= 3 && slice_is(slice_of(word.data, 3), "db=")) {
        return edit_dbs(edit, slice_from(word, 3));
    } else {
        char first = word.data[0];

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

static bool next_plain_word(struct loom_slice *rest, struct loom_slice *ret)
{
    size_t from = 0, to;

    while (from < rest->len && is_blank(rest->data[from])) from++;
    if (from == rest->len) return false;
    for (to = from; to < rest->len && !is_blank(rest->data[to]);) to++;
    *ret = slice_of(rest->data + from, to - from);
    *rest = slice_from(*rest, to);
    return true;
}

bool permissions_next_word(struct loom_slice *rest, struct loom_slice *ret)
{
    struct loom_slice more;

    if (!next_plain_word(rest, ret)) return false;
    while (ret->data[0] == '(' && ret->data[ret->len - 1] != ')' && next_plain_word(rest, &more))
        ret->len = (size_t)(more.data + more.len - ret->data);
    return true;
}

int permissions_apply_rule(struct permissions *permissions, struct loom_slice word,
                           unsigned options, const char **ret_reason)
{
    struct edit edit = {permissions->selectors, options, ret_reason};
    int rc = 0;

    if (slice_is(word, "clearselectors")) {
        selectors_truncate(permissions, 1);
        return 0;
    }
    if (word.len < 2 || word.data[0] != '(' || word.data[word.len - 1] != ')')
        return edit_selector(&edit, word);
    if (permissions->n_selectors > SELECTORS_MAX)
        return edit_refused(&edit, "Too many selectors: a user can have at most 256");
    edit.selector = selector_add(permissions, options);
    if (edit.selector == NULL) return LOOM_E_NOMEM;
    /* Reject a rule that ends with ')', because it would end the selector when the rules are parsed
     * again. */
    for (struct loom_slice rest = slice_of(word.data + 1, word.len - 2);
         rc == 0 && next_plain_word(&rest, &word);)
        rc = word.data[word.len - 1] == ')' ? edit_refused(&edit, syntax_error)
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

int permissions_parse(struct loom_slice text, struct permissions **ret)
{
    struct permissions *permissions = permissions_alloc(0, text.len);
    struct loom_slice rest, word;
    const char *reason;

    if (permissions == NULL) return LOOM_E_NOMEM;
    if (text.len > 0) memcpy(permissions + 1, text.data, text.len);
    rest = permissions->text = slice_of(permissions + 1, text.len);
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
