/* This file checks whether a user's permissions allow a command. */
#include "plugins/internal/acl/permissions.h"

#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/metric.h"
#include "core/command/unit.h"
#include "plugins/common/glob.h"
#include "plugins/internal/common/command_properties.h"

static_assert(PERMISSIONS_WORD_MAX <= GLOB_ONCE_MAX, "A pattern must fit glob_match_once().");

enum { RESULT_UNKNOWN, RESULT_ALLOWED, RESULT_REFUSED };

/* The command that is being authorized. */
struct access_query {
    const struct command *def;
    uint32_t argc;
    const struct loom_slice *argv;
    uint8_t db;
    struct permissions_timer *timer;
};

static bool refuse_argument(const struct access_query *query, enum refusal_kind kind,
                            uint32_t argument, struct refusal *ret)
{
    struct loom_slice name = slice_of(query->def->name, strlen(query->def->name));

    *ret = (struct refusal){kind, argument, kind == REFUSED_COMMAND ? name : query->argv[argument]};
    return false;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* rule_names() returns true if `text` names the queried command, whose top-level name is `name`. It
 * clears *is_cacheable if that depends on the first argument. */
static bool rule_names(struct loom_slice text, const char *name, const struct access_query *query,
                       bool *is_cacheable)
{
    size_t bytes = strlen(name);

    if (text.len <= bytes || text.data[bytes] != '|') return slice_is(text, name);
    if (!slice_is(slice_of(text.data, bytes), name)) return false;
    struct loom_slice first = slice_of(text.data + bytes + 1, text.len - bytes - 1);

    *is_cacheable = false;
    return query->argc > 1 && slice_compare_nocase(first, query->argv[1]) == 0;
}

/* rule_names_counterpart() returns true if `def` does here what the command `text`, or one of its
 * subcommands, does in Redis. A rule that denies the one also denies the other, so that the users
 * of a Redis server gain no rights. */
static bool rule_names_counterpart(struct loom_slice text, const struct command *def)
{
    struct loom_slice rest =
        slice_of_text(def->acl.redis_commands != NULL ? def->acl.redis_commands : "");

    while (rest.len > 0) {
        struct loom_slice name = slice_cut(&rest, ' ');

        if (slice_compare_nocase(text, name) == 0 ||
            slice_compare_nocase(text, slice_cut(&name, '|')) == 0)
            return true;
    }
    return false;
}

static bool selector_allows_command(struct selector *s, const struct access_query *query)
{
    size_t index = command_index(query->def);
    const struct command *top = command_at(index);
    bool is_cacheable = top == query->def, allows = s->all_commands;
    uint8_t result = is_cacheable ? LOAD_RELAXED(s->command_cache[index]) : RESULT_UNKNOWN;

    if (result != RESULT_UNKNOWN) return result == RESULT_ALLOWED;
    uint64_t allowing = category_bits(query->def), denying = 0;

    for (uint32_t i = 0; i < s->rules.n; i++) {
        const struct permissions_rule *rule = &s->rules.all[i];

        if (rule->category != CATEGORIES) {
            if (!rule->allows && denying == 0) denying = category_denying_bits(query->def);
            if ((rule->allows ? allowing : denying) >> rule->category & 1) allows = rule->allows;
        } else if (rule_names(rule->text, top->name, query, &is_cacheable)) {
            allows = rule->allows;
        } else if (!rule->allows && (rule_names_counterpart(rule->text, query->def) ||
                                     rule_names_counterpart(rule->text, top))) {
            allows = false;
        }
    }
    if (is_cacheable)
        STORE_RELAXED(s->command_cache[index], allows ? RESULT_ALLOWED : RESULT_REFUSED);
    return allows;
}

/* ---- databases ------------------------------------------------------------------------------- */

/* selector_allows_db() checks the database number in the given argument. An invalid number passes,
 * so that the command itself reports the error. */
static bool selector_allows_db(const struct selector *s, const struct access_query *query,
                               uint32_t argument, struct refusal *ret)
{
    int64_t db;

    if (!bytes_to_i64(query->argv[argument], &db) || db < 0 || db >= STORE_DBS ||
        (s->dbs >> db & 1))
        return true;
    return refuse_argument(query, REFUSED_DATABASE, argument, ret);
}

static bool selector_allows_dbs(const struct selector *s, const struct access_query *query,
                                struct refusal *ret)
{
    if (s->dbs == PERMISSIONS_ALL_DBS) return true;
    switch (query->def->shape) {
    case SHAPE_CHOOSES_DB: return selector_allows_db(s, query, 1, ret);
    case SHAPE_TWO_DBS:
        return selector_allows_db(s, query, 1, ret) && selector_allows_db(s, query, 2, ret);
    case SHAPE_ALL_DBS: return refuse_argument(query, REFUSED_DATABASE, 0, ret);
    case SHAPE_TARGET_DB:
        if (!selector_allows_db(s, query, 2, ret)) return false;
        break;
    case SHAPE_DB_OPTION:
        for (struct option_cursor at = {0};
             command_next_option(query->def, query->argc, query->argv, &at);)
            if ((at.option->flags & ARG_NAMES_DB) && at.value < query->argc &&
                !selector_allows_db(s, query, at.value, ret))
                return false;
        break;
    default:
        if (query->def->first_key == 0 && !(category_bits(query->def) & CATEGORIES_OF_DATA))
            return true;
    }
    return (s->dbs >> query->db & 1) || refuse_argument(query, REFUSED_DATABASE, 0, ret);
}

/* ---- keys and channels ----------------------------------------------------------------------- */

/* The time counts from the first poll, so that an ordinary check does not read the clock. */
static bool timer_charge(void *arg, uint64_t bytes)
{
    struct permissions_timer *timer = arg;

    if ((timer->work_bytes += bytes) < UNIT_POLL_BYTES) return timer->is_over;
    uint64_t now_ms = clock_boot_ms(), timeout_ms = LOAD_RELAXED(unit_limits.timeout_ms);

    timer->work_bytes = 0;
    if (timer->since_ms == 0) timer->since_ms = now_ms;
    timer->is_over |= timeout_ms != 0 && now_ms - timer->since_ms >= timeout_ms;
    return timer->is_over;
}

struct key_check {
    const struct permissions_list *keys;
    struct permissions_timer *timer;
};

static bool selector_allows_key(const void *arg, struct loom_slice key, unsigned needs)
{
    const struct key_check *check = arg;
    const struct permissions_list *keys = check->keys;

    for (uint32_t i = 0; i < keys->n && !timer_charge(check->timer, 1); i++)
        if ((keys->all[i].needs & needs) == needs &&
            glob_match_once(keys->all[i].text, key, timer_charge, check->timer))
            return true;
    return false;
}

static bool selector_reads_all(const struct selector *s)
{
    for (uint32_t i = 0; i < s->keys.n; i++)
        if ((s->keys.all[i].needs & KEY_READ) && slice_is(s->keys.all[i].text, "*")) return true;
    return false;
}

static bool selector_allows_keys(const struct selector *s, const struct access_query *query,
                                 struct refusal *ret)
{
    if (s->all_keys) return true;
    /* The key of such a command stands for another key, which may be any. */
    if (query->def->shape == SHAPE_ALL_DBS && query->def->first_key != 0)
        return refuse_argument(query, REFUSED_KEY, (uint32_t)query->def->first_key, ret);
    uint32_t at = category_refused_key(query->def, query->argc, query->argv, selector_allows_key,
                                       &(struct key_check){&s->keys, query->timer});

    if (at != 0) return refuse_argument(query, REFUSED_KEY, at, ret);
    at = category_key_pattern(query->def, query->argc, query->argv);
    return at == 0 || selector_reads_all(s) || refuse_argument(query, REFUSED_PATTERN, at, ret);
}

/* If timer is NULL, the check runs to its end. */
static bool selector_allows_channel(const struct selector *s, struct loom_slice name,
                                    bool is_pattern, struct permissions_timer *timer)
{
    for (uint32_t i = 0; i < s->channels.n; i++) {
        struct loom_slice allowed = s->channels.all[i].text;

        if (timer != NULL && timer_charge(timer, 1 + allowed.len / 8)) return false;
        if (is_pattern ? slice_equal(allowed, name)
                       : glob_match_once(allowed, name, timer != NULL ? timer_charge : NULL, timer))
            return true;
    }
    return s->all_channels;
}

static bool selector_allows_channels(const struct selector *s, const struct access_query *query,
                                     struct refusal *ret)
{
    enum command_shape shape = query->def->shape;
    bool all = shape == SHAPE_CHANNELS || shape == SHAPE_CHANNEL_PATTERNS;
    uint32_t end = all ? query->argc : shape == SHAPE_CHANNEL ? 2 : 0;

    for (uint32_t i = 1; i < end; i++)
        if (!selector_allows_channel(s, query->argv[i], shape == SHAPE_CHANNEL_PATTERNS,
                                     query->timer))
            return refuse_argument(query, REFUSED_CHANNEL, i, ret);
    return true;
}

/* ---- complete checks ------------------------------------------------------------------------- */

static bool selector_allows(struct selector *s, const struct access_query *query,
                            struct refusal *ret)
{
    if (!selector_allows_dbs(s, query, ret)) return false;
    if (!selector_allows_command(s, query)) return refuse_argument(query, REFUSED_COMMAND, 0, ret);
    if (query->def->shape != SHAPE_WRAPPER)
        return selector_allows_keys(s, query, ret) && selector_allows_channels(s, query, ret);
    const struct access_query wrapped = {command_resolve(query->argc - 2, query->argv + 2),
                                         query->argc - 2, query->argv + 2, query->db, query->timer};

    /* An unknown wrapped command or a nested LOOM.ONCE is never executed, so it needs no check. */
    return wrapped.def == NULL || wrapped.def == query->def || selector_allows(s, &wrapped, ret);
}

bool permissions_allow(const struct permissions *permissions, const struct command *def,
                       uint32_t argc, const struct loom_slice *argv, uint8_t db,
                       struct refusal *ret)
{
    return permissions_allow_timed(permissions, def, argc, argv, db, &(struct permissions_timer){0},
                                   ret);
}

bool permissions_allow_timed(const struct permissions *permissions, const struct command *def,
                             uint32_t argc, const struct loom_slice *argv, uint8_t db,
                             struct permissions_timer *timer, struct refusal *ret)
{
    struct access_query query = {def, argc, argv, db, timer};
    struct refusal refusal;

    if (def->flags & COMMAND_NO_AUTH) return true;
    for (uint32_t i = 0; i < permissions->n_selectors; i++) {
        if (selector_allows(&permissions->selectors[i], &query, &refusal)) return true;
        if (timer->is_over) return refuse_argument(&query, REFUSED_TIMEOUT, 0, ret);
        if (i == 0 || refusal.kind > ret->kind ||
            (refusal.kind == ret->kind && refusal.argument > ret->argument))
            *ret = refusal;
    }
    return false;
}

bool permissions_allow_channel(const struct permissions *permissions, struct loom_slice name,
                               bool is_pattern)
{
    for (uint32_t i = 0; i < permissions->n_selectors; i++)
        if (selector_allows_channel(&permissions->selectors[i], name, is_pattern, NULL))
            return true;
    return false;
}

/* ends_with_star() returns true only if the last token of a pattern is a star. A pattern with an
 * escape or a character class qualifies only if the star cannot be a part of it. */
static bool ends_with_star(struct loom_slice pattern)
{
    bool is_in_class = false, is_star = false;

    for (size_t i = 0; i < pattern.len; i++) {
        char c = pattern.data[i];

        is_star = c == '*' && !is_in_class;
        if (c == '\\' || (c == '-' && is_in_class)) i++;
        else if (c == '[' || c == ']') is_in_class = c == '[';
    }
    return is_star;
}

/* A rule such as +get|NAME allows one key, so it does not count for a prefix. */
static bool selector_allows_a_reader(struct selector *s, struct loom_slice name, bool is_prefix)
{
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *def = command_at(i);
        const struct loom_slice argv[] = {slice_of_text(def->name), name};
        const struct access_query query = {def, is_prefix ? 1 : 2, argv, 0, NULL};

        if (category_reveals_value(def) && selector_allows_command(s, &query)) return true;
    }
    return false;
}

static bool selector_allows_reading(const struct selector *s, struct loom_slice name,
                                    bool is_prefix)
{
    for (uint32_t i = 0; i < s->keys.n; i++) {
        const struct permissions_rule *rule = &s->keys.all[i];

        if ((rule->needs & KEY_READ) && (!is_prefix || ends_with_star(rule->text)) &&
            glob_match_once(rule->text, name, NULL, NULL))
            return true;
    }
    return s->all_keys;
}

bool permissions_allow_reading(const struct permissions *permissions, uint8_t db,
                               struct loom_slice name, bool is_prefix)
{
    for (uint32_t i = 0; i < permissions->n_selectors; i++) {
        struct selector *s = &permissions->selectors[i];

        if ((s->dbs >> db & 1) &&
            (selector_reads_all(s) || selector_allows_reading(s, name, is_prefix)) &&
            selector_allows_a_reader(s, name, is_prefix))
            return true;
    }
    return false;
}

bool permissions_allow_all(const struct permissions *permissions)
{
    for (uint32_t i = 0; i < permissions->n_selectors; i++) {
        const struct selector *s = &permissions->selectors[i];
        bool all =
            s->all_commands && s->all_keys && s->all_channels && s->dbs == PERMISSIONS_ALL_DBS;

        for (uint32_t k = 0; all && k < s->rules.n; k++) all = s->rules.all[k].allows;
        if (all) return true;
    }
    return false;
}

const char *refusal_text(const struct refusal *refusal, const struct permissions *permissions,
                         bool is_verbose, char ret[REFUSAL_TEXT_BYTES])
{
    static const char *const forms[REFUSED_TIMEOUT + 1][3] = {
        [REFUSED_DATABASE] = {"access database ", "", "database"},
        [REFUSED_COMMAND] = {"run the '", "' command", NULL},
        [REFUSED_KEY] = {"access the '", "' key", "a key"},
        [REFUSED_CHANNEL] = {"access the '", "' channel", "a channel"}};
    const char *const *form = forms[refusal->kind];
    struct loom_slice user = permissions->name, object = refusal->object;

    if (refusal->kind == REFUSED_TIMEOUT)
        snprintf(ret, REFUSAL_TEXT_BYTES,
                 "command timed out and had no effect: checking its permissions took longer than "
                 "server.command_timeout");
    else if (refusal->kind == REFUSED_PATTERN)
        snprintf(ret, REFUSAL_TEXT_BYTES,
                 "%s option of SORT denied due to insufficient ACL permissions.",
                 slice_is(object, "by") ? "BY" : "GET");
    else if (!is_verbose && form[2] != NULL)
        snprintf(ret, REFUSAL_TEXT_BYTES, "No permissions to access %s", form[2]);
    else
        snprintf(ret, REFUSAL_TEXT_BYTES, "User %.*s has no permissions to %s%.*s%s",
                 CMD_SHOWN(user, 128), form[0], CMD_SHOWN(object, 256), form[1]);
    return ret;
}

bool permissions_are_forwarded(const struct command *def)
{
    return (def->flags & COMMAND_SCRIPT) && def->first_key > 0 &&
           (category_bits(def) & LOOM_CATEGORY_SCRIPTING);
}
