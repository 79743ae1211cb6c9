/* This file implements `loomctl config` and its subcommands diff, set and reset. */
#include <string.h>
#include <strings.h>

#include "core/plugin/options.h"
#include "plugins/internal/common/reply_texts.h"
#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/cli/text_table.h"
#include "tools/loomctl/client/link.h"
#include "tools/loomctl/commands.h"
#include "tools/loomctl/node/apply.h"
#include "tools/loomctl/transfer/walk.h"

#define COMPARED_NODES_MAX 256

static int ask_settings(struct link *link, bool is_local, redisReply **ret, struct error *error)
{
    int rc = link_ask(link, WORDS("LOOM.CONFIG", is_local ? "LOCAL" : NULL), ret, error);
    bool is_valid = rc == 0 && (*ret)->type == REDIS_REPLY_ARRAY && (*ret)->elements > 0;

    for (size_t i = 0; is_valid && i < (*ret)->elements; i++)
        is_valid = link_field((*ret)->element[i], "settings", REDIS_REPLY_ARRAY) != NULL;
    return rc != 0 || is_valid ? rc : link_unexpected(link, "LOOM.CONFIG", error);
}

static const redisReply *settings_of_node(const redisReply *nodes, size_t i)
{
    return link_field(nodes->element[i], "settings", REDIS_REPLY_ARRAY);
}

/* setting_named() finds a setting by its LoomCache name or its Redis name, or returns NULL. */
static const redisReply *setting_named(const redisReply *settings, struct loom_slice name)
{
    for (size_t i = 0; i < settings->elements; i++)
        if (slice_compare_nocase(link_text(settings->element[i], "name"), name) == 0 ||
            slice_compare_nocase(link_text(settings->element[i], "redis_name"), name) == 0)
            return settings->element[i];
    return NULL;
}

static bool has_origin(const redisReply *setting, const char *kind)
{
    return slice_is(link_text(setting, "origin_kind"), kind);
}

static bool has_pending_value(const redisReply *setting)
{
    return link_text(setting, "pending_until").len > 0;
}

/* ---- config ---------------------------------------------------------------------------------- */

int config_show(struct link *link, const struct ctl_args *args, struct error *error)
{
    static const struct text_table_column columns[] = {
        {"key", COLUMN_TEXT, "name"},   {"scope", COLUMN_TEXT, NULL},
        {"origin", COLUMN_TEXT, NULL},  {"value", COLUMN_TEXT, NULL},
        {"pending", COLUMN_TEXT, NULL}, {"until", COLUMN_TEXT, "pending_until"}};
    struct text_table table = TEXT_TABLE_OF(columns);
    redisReply *nodes = NULL;
    bool has_pending = args->json;
    int rc = ask_settings(link, true, &nodes, error);

    for (size_t i = 0; rc == 0 && i < settings_of_node(nodes, 0)->elements; i++)
        has_pending |= has_pending_value(settings_of_node(nodes, 0)->element[i]);
    /* Without the empty columns, a long value does not widen the other rows. */
    if (!has_pending) table.n_columns -= 2;
    for (size_t i = 0; rc == 0 && i < settings_of_node(nodes, 0)->elements; i++) {
        const redisReply *setting = settings_of_node(nodes, 0)->element[i];

        if (args->all || has_pending_value(setting) || !has_origin(setting, ORIGIN_DEFAULT))
            rc = text_table_add_map(&table, setting, error);
    }
    rc = text_table_end(&table, rc, args->json);
    if (rc == 0 && !args->all && !args->json)
        puts("All other settings have their defaults. To list them too, add --all.");
    freeReplyObject(nodes);
    return rc;
}

/* ---- config diff ----------------------------------------------------------------------------- */

struct difference_table {
    const redisReply *nodes;
    struct text_table table;
    struct text names; /* The cells of the column `nodes`. They are linked once all are written. */
    size_t n_serious;
};

/* A node lacks the options of a plugin that it has not loaded, which equals having the defaults. */
static bool is_same_setting(const redisReply *a, const redisReply *b)
{
    static const char *const fields[] = {"value", "pending", "pending_until"};

    if (a == NULL || b == NULL) return a == b || has_origin(a != NULL ? a : b, ORIGIN_DEFAULT);
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++)
        if (!slice_equal(link_text(a, fields[i]), link_text(b, fields[i]))) return false;
    return true;
}

static bool has_answered(const redisReply *nodes, size_t i)
{
    return link_text(nodes->element[i], "failure").len == 0;
}

/* add_variant() adds a row for node `first` and the later nodes that have the same setting. */
static int add_variant(struct difference_table *d, const redisReply *example, size_t first,
                       bool *is_listed, struct error *error)
{
    struct loom_slice name = link_text(example, "name");
    const redisReply *own = setting_named(settings_of_node(d->nodes, first), name);
    size_t start = d->names.used;

    for (size_t i = first; i < d->nodes->elements; i++) {
        struct loom_slice node = link_text(d->nodes->element[i], "node");

        if (is_listed[i] || !has_answered(d->nodes, i) ||
            !is_same_setting(own, setting_named(settings_of_node(d->nodes, i), name)))
            continue;
        is_listed[i] = true;
        text_add(&d->names, "%s%.*s", i > first ? ", " : "", (int)node.len, node.data);
    }
    const struct text_table_cell row[] = {
        {.text = name},
        {.text = link_text(example, "scope")},
        {.text = own != NULL ? link_text(own, "value") : slice_of_text("(absent)")},
        {.text = own != NULL ? link_text(own, "pending") : slice_of("", 0)},
        {.text = own != NULL ? link_text(own, "pending_until") : slice_of("", 0)},
        {.text.len = d->names.used - start, .number = (int64_t)start}};

    return text_table_add(&d->table, row, error);
}

static int add_difference(struct difference_table *d, const redisReply *example,
                          struct error *error)
{
    struct loom_slice name = link_text(example, "name");
    bool is_listed[COMPARED_NODES_MAX] = {false}, differs = false;
    int rc = 0;

    for (size_t i = 0; i < d->nodes->elements; i++)
        differs |= has_answered(d->nodes, i) &&
                   !is_same_setting(example, setting_named(settings_of_node(d->nodes, i), name));
    d->n_serious += differs && !slice_is(link_text(example, "scope"), "node");
    for (size_t i = 0; differs && rc == 0 && i < d->nodes->elements && i < COMPARED_NODES_MAX; i++)
        if (!is_listed[i] && has_answered(d->nodes, i))
            rc = add_variant(d, example, i, is_listed, error);
    return rc;
}

/* add_differences() visits each setting once, at the first node that has it. */
static int add_differences(struct difference_table *d, bool are_local, struct error *error)
{
    int rc = 0;

    for (size_t i = 0; i < d->nodes->elements; i++)
        for (size_t k = 0; rc == 0 && k < settings_of_node(d->nodes, i)->elements; k++) {
            const redisReply *setting = settings_of_node(d->nodes, i)->element[k];
            size_t first = 0;

            while (!setting_named(settings_of_node(d->nodes, first), link_text(setting, "name")))
                first++;
            if (first == i && slice_is(link_text(setting, "scope"), "node") == are_local)
                rc = add_difference(d, setting, error);
        }
    return rc;
}

static bool lacks_agreed_values(const redisReply *settings)
{
    for (size_t i = 0; i < settings->elements; i++)
        if (has_origin(settings->element[i], ORIGIN_UNAPPLIED)) return true;
    return false;
}

static int check_differences(const struct difference_table *d, struct error *error)
{
    for (size_t i = 0; i < d->nodes->elements; i++)
        if (!has_answered(d->nodes, i))
            return error_set(error, LOOM_E_STATE, "the comparison is incomplete: %s: %s",
                             PLAIN(140, link_text(d->nodes->element[i], "node")),
                             PLAIN(40, link_text(d->nodes->element[i], "failure")));
    for (size_t i = 0; i < d->nodes->elements; i++)
        if (lacks_agreed_values(settings_of_node(d->nodes, i)))
            return error_set(error, LOOM_E_STATE,
                             "%s has not applied the cluster-wide settings. For the reason, run: "
                             "loomctl doctor",
                             PLAIN(140, link_text(d->nodes->element[i], "node")));
    if (d->n_serious == 0) return 0;
    return error_set(
        error, LOOM_E_STATE,
        "settings differ: %zu should be the same on all members. See the rows whose "
        "scope is \"cluster\" or \"alike\". Edit the files, and reload or restart the nodes",
        d->n_serious);
}

int config_show_diff(struct link *link, const struct ctl_args *args, struct error *error)
{
    static const struct text_table_column columns[] = {
        {"key", COLUMN_TEXT, NULL},     {"scope", COLUMN_TEXT, NULL}, {"value", COLUMN_TEXT, NULL},
        {"pending", COLUMN_TEXT, NULL}, {"until", COLUMN_TEXT, NULL}, {"nodes", COLUMN_TEXT, NULL}};
    redisReply *nodes = NULL;
    int rc = ask_settings(link, false, &nodes, error);
    struct difference_table d = {.nodes = nodes, .table = TEXT_TABLE_OF(columns)};

    if (rc == 0) rc = add_differences(&d, true, error);
    if (rc == 0) rc = add_differences(&d, false, error);
    if (rc == 0 && d.names.failed) rc = error_set(error, LOOM_E_NOMEM, "out of memory");
    for (size_t i = 1; rc == 0 && i <= d.table.n_rows; i++) {
        struct text_table_cell *names =
            (struct text_table_cell *)(void *)d.table.cells.at + i * d.table.n_columns - 1;

        names->text.data = d.names.at + names->number;
    }
    rc = text_table_end(&d.table, rc, args->json);
    if (rc == 0) rc = check_differences(&d, error);
    if (rc == 0 && !args->json)
        printf("No setting differs that should be the same on the %zu node%s.\n", nodes->elements,
               nodes->elements > 1 ? "s" : "");
    text_free(&d.names);
    freeReplyObject(nodes);
    return rc;
}

/* ---- config set ------------------------------------------------------------------------------ */

static const char *describe_change(const redisReply *settings, const char *key)
{
    const redisReply *setting = setting_named(settings, slice_of_text(key));
    const redisReply *cluster = setting_named(settings, slice_of_text("cluster.enabled"));
    const redisReply *mode = setting_named(settings, slice_of_text("cluster.mode"));

    if (setting == NULL) return "OK";
    bool is_member = cluster != NULL && slice_is(link_text(cluster, "value"), "true");

    if (is_member && slice_is(link_text(setting, "scope"), "cluster"))
        return !has_origin(setting, ORIGIN_CONFIG_SET)
                   ? "OK. The change applies to all members. Their files have the same value."
               : slice_is(link_text(mode, "value"), "cache")
                   ? "OK. The change applies to all members. It lasts until all of them have "
                     "stopped, until loomctl config reset, or until the setting is edited in all "
                     "files."
                   : "OK. The change applies to all members. It lasts until loomctl config reset, "
                     "or until the setting is edited in all files.";
    if (is_member && apply_names_limit(key) && !slice_is(link_text(mode, "value"), "cache"))
        return "OK. Only this member has the new limit, but ALL members evict keys to fit the "
               "lowest limit. The change lasts until this node restarts. To change every member, "
               "add --all";
    if (is_member)
        return "OK. The setting is local, so the other members keep their values. The change "
               "lasts until this node restarts. To keep it, run: loomctl config rewrite";
    return "OK. The change lasts until a restart. To keep it, run: loomctl config rewrite";
}

const char *config_describe_change(struct link *link, const char *key)
{
    redisReply *nodes = NULL;
    /* The user may lack the right to this command, and the change has happened anyway. */
    bool is_known = ask_settings(link, true, &nodes, &(struct error){0}) == 0;
    const char *text = is_known ? describe_change(settings_of_node(nodes, 0), key) : "OK";

    freeReplyObject(nodes);
    return text;
}

/* suggest_setting() replaces Redis' error for an unknown name if a setting has a similar name. */
static void suggest_setting(struct link *link, const char *key, struct error *error)
{
    redisReply *nodes = NULL;
    char best[160] = "";

    if (ask_settings(link, true, &nodes, &(struct error){0}) == 0) {
        for (size_t i = 0; i < settings_of_node(nodes, 0)->elements; i++) {
            const redisReply *setting = settings_of_node(nodes, 0)->element[i];

            bytes_suggest(key, PLAIN(160, link_text(setting, "name")), best, sizeof best);
        }
        if (*best != '\0')
            error_set(error, error->code, "unknown setting %s%s%s%s",
                      PLAIN(160, slice_of_text(key)), DID_YOU_MEAN(best));
    }
    freeReplyObject(nodes);
}

/* exceeds_limit() returns true if the node has more than a memory or item limit would allow. */
static bool exceeds_limit(struct loom_slice info, const char *key, const char *value)
{
    static const struct loom_option size = {
        .type = LOOM_OPT_SIZE, .key = "limit", .default_value = "0", .max = 1e18};
    struct loom_slice used = link_info_field(info, "used_memory_dataset");
    struct option_value parsed;
    uint64_t limit, n;
    char name[32];

    if (strcasecmp(key, "storage.max_items") == 0) used = link_info_field(info, "items");
    else if (strcasecmp(key, "storage.max_memory") != 0 && strcasecmp(key, "maxmemory") != 0) {
        unsigned db = 0;

        for (; db < WALK_DATABASES; db++) {
            snprintf(name, sizeof name, "database.%u.max_memory", db);
            if (strcasecmp(key, name) == 0) break;
        }
        snprintf(name, sizeof name, "db%u", db);
        if (link_info_field(info, name).len == 0) return false;
        /* A database without a limit has no figure of its own, so the total stands for it. */
        snprintf(name, sizeof name, "database_%u", db);
        if (link_info_field(info, name).len > 0)
            used = link_value_in(link_info_field(info, name), "used_bytes", '=', ',');
    }
    if (!bytes_to_u64(slice_of_text(value), &limit))
        limit =
            option_parse(&size, value, &parsed, &(struct error){0}) == 0 ? parsed.as.integer : 0;
    return limit > 0 && bytes_to_u64(used, &n) && n > limit;
}

/* Another value can undo any change, but not the evictions that a lower limit causes. */
static int confirm_set(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct confirmation confirmation = {.is_harmless = true};
    const char *key = args->words[0], *value = args->words[1];
    redisReply *info = NULL;

    /* The value may be a secret. */
    text_add(&confirmation.effects, "%s will change, if the node accepts the value.\n", key);
    if (apply_warn_of_limit(link, args, &confirmation) || !confirm_is_wanted(args))
        return confirm_effects(&confirmation, args, error);
    if (link_ask_for(link, REDIS_REPLY_STRING, WORDS("INFO"), &info, error) != 0) {
        text_add(&confirmation.effects, "A lower limit may evict keys. INFO failed: %s\n",
                 error->text);
    } else if (exceeds_limit(bulk_of(info), key, value)) {
        text_add(&confirmation.effects,
                 "The node has more than %s now. Keys may be evicted, or writes refused.\n", value);
        confirmation.is_harmless = false;
    }
    freeReplyObject(info);
    return confirm_effects(&confirmation, args, error);
}

/* run_change() sends a subcommand of CONFIG with the operands. */
static int run_change(struct link *link, const char *subcommand, const struct ctl_args *args,
                      struct error *error)
{
    const char *words[CTL_WORDS_MAX + 4] = {"CONFIG", "FORCE"};
    size_t n = 1 + args->force;

    words[n++] = subcommand;
    for (int i = 0; i < args->n_words; i++) words[n++] = args->words[i];
    return link_run(link, words, error);
}

int config_run_set(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = args->dry_run || !args->yes ? confirm_set(link, args, error) : 0;

    if (rc != 0) return rc;
    if (!args->all || (rc = apply_set(link, args, error)) == APPLY_CLUSTER_WIDE) {
        rc = run_change(link, "SET", args, error);
        if (rc == 0) return print_done(args->json, config_describe_change(link, args->words[0]));
    }
    if (rc != 0 && (link->refusal & REFUSAL_UNKNOWN_SETTING))
        suggest_setting(link, args->words[0], error);
    return rc;
}

/* ---- config reset ---------------------------------------------------------------------------- */

static bool is_reset(const redisReply *settings, const redisReply *setting,
                     const struct ctl_args *args)
{
    const redisReply *cluster = setting_named(settings, slice_of_text("cluster.enabled"));
    bool is_member = cluster != NULL && slice_is(link_text(cluster, "value"), "true");
    bool is_named =
        args->n_words == 0 && (is_member ? slice_is(link_text(setting, "scope"), "cluster")
                                         : !slice_is(link_text(setting, "value"), "***"));

    for (int i = 0; i < args->n_words; i++)
        is_named |= setting_named(settings, slice_of_text(args->words[i])) == setting;
    return is_named && has_origin(setting, ORIGIN_CONFIG_SET);
}

/* A node can be above its limit while its policy protects the keys. */
static void warn_of_policy(struct link *link, struct confirmation *confirmation)
{
    redisReply *info = NULL;

    if (link_ask_for(link, REDIS_REPLY_STRING, WORDS("INFO"), &info, &(struct error){0}) == 0 &&
        exceeds_limit(bulk_of(info), "maxmemory",
                      PLAIN(32, link_info_field(bulk_of(info), "maxmemory")))) {
        strcpy(confirmation->danger, "the data exceeds the limit, so keys may be evicted: ");
        text_add(&confirmation->effects,
                 "The data exceeds the limit, so that policy may evict keys.\n");
        confirmation->needs_yes = true;
    }
    freeReplyObject(info);
}

static int confirm_reset(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct confirmation confirmation = {0};
    redisReply *nodes = NULL;
    int rc = ask_settings(link, true, &nodes, error);

    for (size_t i = 0; rc == 0 && i < settings_of_node(nodes, 0)->elements; i++) {
        const redisReply *setting = settings_of_node(nodes, 0)->element[i];

        if (!is_reset(settings_of_node(nodes, 0), setting, args)) continue;
        struct ctl_args as_set = *args;

        as_set.words[0] = PLAIN(160, link_text(setting, "name"));
        as_set.words[1] = PLAIN(160, link_text(setting, "file_value"));
        text_add(&confirmation.effects, "%s will change from '%s' to '%s'.\n", as_set.words[0],
                 PLAIN(160, link_text(setting, "value")), as_set.words[1]);
        if (apply_names_limit(as_set.words[0])) apply_warn_of_limit(link, &as_set, &confirmation);
        if (strcmp(as_set.words[0], "eviction.policy") == 0 &&
            slice_is(link_text(setting, "value"), "none"))
            warn_of_policy(link, &confirmation);
    }
    freeReplyObject(nodes);
    if (confirmation.effects.used == 0)
        text_add(&confirmation.effects, "No value that this node uses will change.\n");
    if (rc == 0) return confirm_effects(&confirmation, args, error);
    text_free(&confirmation.effects);
    return rc;
}

int config_run_reset(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = args->dry_run || !args->yes ? confirm_reset(link, args, error) : 0;

    if (rc == 0) rc = run_change(link, "RESET", args, error);
    return rc != 0 ? rc : print_done(args->json, "OK");
}
