/* This file prints the tables of plugins, settings, events, slow commands and clients. */
#include "tools/loomctl/commands.h"

#include <string.h>

#include "tools/loomctl/cli/text_table.h"

/* --- plugins ---------------------------------------------------------------------------------- */

#define PLUGINS_MAX 256

int list_plugins(struct link *link, const struct ctl_args *args, struct error *error)
{
    static const struct text_table_column columns[] = {{"kind", COLUMN_TEXT, NULL},
                                                       {"name", COLUMN_TEXT, NULL},
                                                       {"version", COLUMN_TEXT, NULL},
                                                       {"instances", COLUMN_NUMBER, NULL},
                                                       {"memory", COLUMN_BYTES, "memory-bytes"},
                                                       {"file", COLUMN_TEXT, NULL},
                                                       {"options", COLUMN_PAIRS, NULL},
                                                       {"counters", COLUMN_PAIRS, NULL}};
    redisReply *list = NULL, *infos[PLUGINS_MAX] = {0};
    struct text_table table = TEXT_TABLE_OF(columns);
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("PLUGIN", "LIST"), &list, error);

    if (rc == 0 && list->elements > PLUGINS_MAX) rc = link_unexpected(link, "PLUGIN LIST", error);
    for (size_t i = 0; rc == 0 && i < list->elements; i++) {
        struct loom_slice kind = link_text(list->element[i], "kind"),
                          name = link_text(list->element[i], "name");
        char full[160];
        snprintf(full, sizeof full, "%.*s.%.*s", (int)kind.len, kind.data, (int)name.len,
                 name.data);
        rc = link_ask(link, WORDS("PLUGIN", "INFO", full), &infos[i], error);
        if (rc == 0) rc = text_table_add_map(&table, infos[i], error);
    }
    rc = text_table_end(&table, rc, args->json);
    for (size_t i = 0; i < PLUGINS_MAX; i++) freeReplyObject(infos[i]);
    freeReplyObject(list);
    return rc;
}

/* --- config get ------------------------------------------------------------------------------- */

/* The node returns passwords to an authenticated client, but they should not appear on a
 * terminal. */
static bool is_secret(struct loom_slice name)
{
    const char *last = memrchr(name.data, '.', name.len);
    const char *at = last != NULL ? last + 1 : name.data;
    struct loom_slice key = slice_of(at, (size_t)(name.data + name.len - at));

    return memmem(key.data, key.len, "pass", 4) != NULL ||
           memmem(key.data, key.len, "secret", 6) != NULL || slice_is(key, "masterauth");
}

int list_config(struct link *link, const struct ctl_args *args, struct error *error)
{
    static const struct text_table_column columns[] = {{"key", COLUMN_TEXT, NULL},
                                                       {"value", COLUMN_TEXT, NULL}};
    const char *const *words = WORDS("CONFIG", "GET", args->words[0]);
    struct text_table table = TEXT_TABLE_OF(columns);
    redisReply *list = NULL;
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY, words, &list, error);

    for (size_t i = 0; rc == 0 && i + 1 < list->elements; i += 2) {
        struct text_table_cell row[] = {text_table_cell_of(list->element[i]),
                                        text_table_cell_of(list->element[i + 1])};

        if (is_secret(row[0].text) && row[1].text.len > 0) row[1].text = slice_of_text("***");
        rc = text_table_add(&table, row, error);
    }
    if (rc == 0 && table.n_rows == 0)
        rc = error_set(
            error, LOOM_E_INVALID,
            "%s: no setting matches %.100s. List all settings with: loomctl config get '*'",
            link->where, args->words[0]);
    rc = text_table_end(&table, rc, args->json);
    freeReplyObject(list);
    return rc;
}

/* --- history ---------------------------------------------------------------------------------- */

int list_history(struct link *link, const struct ctl_args *args, struct error *error)
{
    static const struct text_table_column columns[] = {{"time", COLUMN_TIME, NULL},
                                                       {"level", COLUMN_TEXT, NULL},
                                                       {"kind", COLUMN_TEXT, NULL},
                                                       {"nodes", COLUMN_WORDS, NULL},
                                                       {"text", COLUMN_TEXT, NULL}};
    struct text_table table = TEXT_TABLE_OF(columns);
    redisReply *list = NULL;
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY,
                          WORDS("LOOM.HISTORY", args->local ? "LOCAL" : NULL), &list, error);
    size_t limit = args->limit != 0 ? args->limit : 50;

    for (size_t i = rc != 0                  ? 0
                    : list->elements < limit ? list->elements
                                             : limit;
         rc == 0 && i-- > 0;)
        rc = text_table_add_map(&table, list->element[i], error);
    rc = text_table_end(&table, rc, args->json);
    freeReplyObject(list);
    return rc;
}

/* --- slowlog ---------------------------------------------------------------------------------- */

static int add_slow(struct text_table *table, const struct link *link, const redisReply *entry,
                    struct error *error)
{
    if (entry->type != REDIS_REPLY_ARRAY || entry->elements < 6)
        return link_unexpected(link, "SLOWLOG GET", error);
    redisReply *const *e = entry->element;
    const struct text_table_cell row[] = {text_table_cell_of(e[0]), text_table_cell_of(e[1]),
                                          text_table_cell_of(e[2]), text_table_cell_of(e[4]),
                                          text_table_cell_of(e[5]), text_table_cell_of(e[3])};

    return text_table_add(table, row, error);
}

int list_slowlog(struct link *link, const struct ctl_args *args, struct error *error)
{
    static const struct text_table_column columns[] = {
        {"id", COLUMN_NUMBER, NULL},           {"time", COLUMN_TIME, NULL},
        {"microseconds", COLUMN_NUMBER, NULL}, {"client", COLUMN_TEXT, NULL},
        {"name", COLUMN_TEXT, NULL},           {"command", COLUMN_WORDS, NULL}};
    struct text_table table = TEXT_TABLE_OF(columns);
    redisReply *list = NULL;
    char limit[24];

    snprintf(limit, sizeof limit, "%u", args->limit != 0 ? (unsigned)args->limit : 10);
    int rc = link_ask_for(link, REDIS_REPLY_ARRAY, WORDS("SLOWLOG", "GET", limit), &list, error);

    for (size_t i = 0; rc == 0 && i < list->elements; i++)
        rc = add_slow(&table, link, list->element[i], error);
    rc = text_table_end(&table, rc, args->json);
    freeReplyObject(list);
    return rc;
}

/* --- clients ---------------------------------------------------------------------------------- */

static int add_client(struct text_table *table, struct loom_slice line, struct error *error)
{
    struct text_table_cell row[TEXT_TABLE_COLUMNS_MAX];

    for (size_t i = 0; i < table->n_columns; i++) {
        row[i] =
            (struct text_table_cell){.text = link_value_in(line, table->columns[i].name, '=', ' ')};
        bytes_to_i64(row[i].text, &row[i].number);
    }
    return text_table_add(table, row, error);
}

int list_clients(struct link *link, const struct ctl_args *args, struct error *error)
{
    /* The column names are the field names of CLIENT LIST. */
    static const struct text_table_column columns[] = {
        {"id", COLUMN_NUMBER, NULL},  {"addr", COLUMN_TEXT, NULL},   {"name", COLUMN_TEXT, NULL},
        {"age", COLUMN_NUMBER, NULL}, {"idle", COLUMN_NUMBER, NULL}, {"db", COLUMN_NUMBER, NULL},
        {"cmd", COLUMN_TEXT, NULL}};
    struct text_table table = TEXT_TABLE_OF(columns);
    redisReply *list = NULL;
    int rc = link_ask_for(link, REDIS_REPLY_STRING, WORDS("CLIENT", "LIST", "LOCAL"), &list, error);

    for (const char *at = rc == 0 ? list->str : ""; rc == 0 && *at != '\0';) {
        size_t n = strcspn(at, "\n");
        if (n > 0) rc = add_client(&table, slice_of(at, n), error);
        at += n + (at[n] == '\n');
    }
    rc = text_table_end(&table, rc, args->json);
    freeReplyObject(list);
    return rc;
}
