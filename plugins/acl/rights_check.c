/* This file checks whether a user's permissions allow a command. */
#include "plugins/acl/rights.h"

#include <stdio.h>
#include <string.h>

#include "core/base/glob.h"
#include "core/base/metric.h"

enum { VERDICT_UNKNOWN, VERDICT_ALLOWED, VERDICT_REFUSED };

/* The command that is being authorized. */
struct question {
    const struct command *row;
    uint32_t argc;
    const struct slice *argv;
    uint8_t db;
};

static bool refuse_argument(const struct question *q, enum refusal_kind kind, uint32_t argument,
                            struct refusal *ret)
{
    struct slice name = slice_of(q->row->name, strlen(q->row->name));

    *ret = (struct refusal){kind, argument, kind == REFUSED_COMMAND ? name : q->argv[argument]};
    return false;
}

/* ---- commands -------------------------------------------------------------------------------- */

static bool selector_allows_command(struct selector *s, const struct question *q)
{
    size_t index = command_index(q->row);
    bool is_lasting = command_at(index) == q->row, allows = s->all_commands;
    uint8_t verdict = is_lasting ? METRIC_READ(s->verdicts[index]) : VERDICT_UNKNOWN;

    if (verdict != VERDICT_UNKNOWN) return verdict == VERDICT_ALLOWED;
    const char *name = command_at(index)->name;
    uint32_t categories = category_bits(q->row);
    size_t bytes = strlen(name);

    for (uint32_t i = 0; i < s->rules.n; i++) {
        const struct rights_word *rule = &s->rules.all[i];
        struct slice text = rule->text;

        if (rule->category != CATEGORIES) {
            if (categories >> rule->category & 1) allows = rule->allows;
        } else if (slice_is(text, name)) {
            allows = rule->allows;
        } else if (text.bytes > bytes && text.at[bytes] == '|' &&
                   slice_is(slice_of(text.at, bytes), name)) {
            struct slice first = slice_of(text.at + bytes + 1, text.bytes - bytes - 1);

            is_lasting = false;
            if (q->argc > 1 && slice_compare_nocase(first, q->argv[1]) == 0) allows = rule->allows;
        }
    }
    if (is_lasting) METRIC_SET(s->verdicts[index], allows ? VERDICT_ALLOWED : VERDICT_REFUSED);
    return allows;
}

/* ---- databases ------------------------------------------------------------------------------- */

/* selector_allows_db() checks the database number in the given argument. An invalid number passes,
 * so that the command itself reports the error. */
static bool selector_allows_db(const struct selector *s, const struct question *q,
                               uint32_t argument, struct refusal *ret)
{
    int64_t db;

    if (!bytes_to_i64(q->argv[argument], &db) || db < 0 || db >= STORE_DBS || (s->dbs >> db & 1))
        return true;
    return refuse_argument(q, REFUSED_DATABASE, argument, ret);
}

static bool selector_allows_dbs(const struct selector *s, const struct question *q,
                                struct refusal *ret)
{
    const uint32_t of_data = LOOM_CATEGORY_KEYSPACE | LOOM_CATEGORY_READ | LOOM_CATEGORY_WRITE;

    if (s->dbs == RIGHTS_ALL_DBS) return true;
    switch (q->row->shape) {
    case SHAPE_CHOOSES_DB: return selector_allows_db(s, q, 1, ret);
    case SHAPE_TWO_DBS: return selector_allows_db(s, q, 1, ret) && selector_allows_db(s, q, 2, ret);
    case SHAPE_ALL_DBS: return refuse_argument(q, REFUSED_DATABASE, 0, ret);
    case SHAPE_TARGET_DB:
        if (!selector_allows_db(s, q, 2, ret)) return false;
        break;
    case SHAPE_DB_OPTION:
        for (uint32_t i = 3; i + 1 < q->argc; i++)
            if (slice_is(q->argv[i], "db") && !selector_allows_db(s, q, i + 1, ret)) return false;
        break;
    default:
        if (q->row->first_key == 0 && !(category_bits(q->row) & of_data)) return true;
    }
    return (s->dbs >> q->db & 1) || refuse_argument(q, REFUSED_DATABASE, 0, ret);
}

/* ---- keys and channels ----------------------------------------------------------------------- */

static bool selector_allows_key(const void *selector, struct slice key, unsigned needs)
{
    const struct rights_list *keys = &((const struct selector *)selector)->keys;

    for (uint32_t i = 0; i < keys->n; i++)
        if ((keys->all[i].needs & needs) == needs && glob_match_once(keys->all[i].text, key))
            return true;
    return false;
}

static bool selector_reads_all(const struct selector *s)
{
    for (uint32_t i = 0; i < s->keys.n; i++)
        if ((s->keys.all[i].needs & KEY_READ) && slice_is(s->keys.all[i].text, "*")) return true;
    return false;
}

static bool selector_allows_keys(const struct selector *s, const struct question *q,
                                 struct refusal *ret)
{
    if (s->all_keys) return true;
    uint32_t at = category_refused_key(q->row, q->argc, q->argv, selector_allows_key, s);

    if (at != 0) return refuse_argument(q, REFUSED_KEY, at, ret);
    at = category_key_pattern(q->row, q->argc, q->argv);
    return at == 0 || selector_reads_all(s) || refuse_argument(q, REFUSED_PATTERN, at, ret);
}

static bool selector_allows_channel(const struct selector *s, struct slice name, bool is_pattern)
{
    for (uint32_t i = 0; i < s->channels.n; i++) {
        struct slice own = s->channels.all[i].text;

        if (is_pattern ? slice_equal(own, name) : glob_match_once(own, name)) return true;
    }
    return s->all_channels;
}

static bool selector_allows_channels(const struct selector *s, const struct question *q,
                                     struct refusal *ret)
{
    enum command_shape shape = q->row->shape;
    bool all = shape == SHAPE_CHANNELS || shape == SHAPE_CHANNEL_PATTERNS;
    uint32_t end = all ? q->argc : shape == SHAPE_CHANNEL ? 2 : 0;

    for (uint32_t i = 1; i < end; i++)
        if (!selector_allows_channel(s, q->argv[i], shape == SHAPE_CHANNEL_PATTERNS))
            return refuse_argument(q, REFUSED_CHANNEL, i, ret);
    return true;
}

/* ---- complete checks ------------------------------------------------------------------------- */

static bool selector_allows(struct selector *s, const struct question *q, struct refusal *ret)
{
    if (!selector_allows_dbs(s, q, ret)) return false;
    if (!selector_allows_command(s, q)) return refuse_argument(q, REFUSED_COMMAND, 0, ret);
    if (q->row->shape != SHAPE_WRAPPER)
        return selector_allows_keys(s, q, ret) && selector_allows_channels(s, q, ret);
    const struct question carried = {command_resolve(q->argc - 2, q->argv + 2), q->argc - 2,
                                     q->argv + 2, q->db};

    /* An unknown wrapped command or a nested LOOM.ONCE is never executed, so it needs no check. */
    return carried.row == NULL || carried.row == q->row || selector_allows(s, &carried, ret);
}

bool rights_allow(const struct rights *rights, const struct command *row, uint32_t argc,
                  const struct slice *argv, uint8_t db, struct refusal *ret)
{
    struct question q = {row, argc, argv, db};
    struct refusal refusal;

    if (row->flags & COMMAND_NO_AUTH) return true;
    if (row->authorized_as != NULL)
        q.row = command_find(slice_of(row->authorized_as, strlen(row->authorized_as)));
    for (uint32_t i = 0; i < rights->n_selectors; i++) {
        if (selector_allows(&rights->selectors[i], &q, &refusal)) return true;
        if (i == 0 || refusal.kind > ret->kind ||
            (refusal.kind == ret->kind && refusal.argument > ret->argument))
            *ret = refusal;
    }
    return false;
}

bool rights_allow_channel(const struct rights *rights, struct slice name, bool is_pattern)
{
    for (uint32_t i = 0; i < rights->n_selectors; i++)
        if (selector_allows_channel(&rights->selectors[i], name, is_pattern)) return true;
    return false;
}

bool rights_allow_all(const struct rights *rights)
{
    for (uint32_t i = 0; i < rights->n_selectors; i++) {
        const struct selector *s = &rights->selectors[i];
        bool all = s->all_commands && s->all_keys && s->all_channels && s->dbs == RIGHTS_ALL_DBS;

        for (uint32_t k = 0; all && k < s->rules.n; k++) all = s->rules.all[k].allows;
        if (all) return true;
    }
    return false;
}

const char *refusal_text(const struct refusal *refusal, const struct rights *rights, bool names_it,
                         char ret[REFUSAL_TEXT_BYTES])
{
    static const char *const forms[][3] = {
        [REFUSED_DATABASE] = {"access database ", "", "database"},
        [REFUSED_COMMAND] = {"run the '", "' command", NULL},
        [REFUSED_KEY] = {"access the '", "' key", "a key"},
        [REFUSED_CHANNEL] = {"access the '", "' channel", "a channel"}};
    const char *const *form = forms[refusal->kind];
    struct slice user = rights->name, object = refusal->object;

    if (refusal->kind == REFUSED_PATTERN)
        snprintf(ret, REFUSAL_TEXT_BYTES,
                 "%s option of SORT denied due to insufficient ACL permissions.",
                 slice_is(object, "by") ? "BY" : "GET");
    else if (!names_it && form[2] != NULL)
        snprintf(ret, REFUSAL_TEXT_BYTES, "No permissions to access %s", form[2]);
    else
        snprintf(ret, REFUSAL_TEXT_BYTES, "User %.*s has no permissions to %s%.*s%s",
                 CMD_SHOWN(user, 128), form[0], CMD_SHOWN(object, 256), form[1]);
    return ret;
}

bool rights_travel(const struct command *row)
{
    return (row->flags & COMMAND_SCRIPT) && row->first_key > 0 &&
           (category_bits(row) & LOOM_CATEGORY_SCRIPTING);
}
