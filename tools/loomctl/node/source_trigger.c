/* This file implements `loomctl source trigger`, which prints the SQL that makes a PostgreSQL table
 * report its changed rows to the source postgres. */
#include <inttypes.h>

#include "core/base/hash.h"
#include "plugins/source/postgres/trigger.h"
#include "tools/loomctl/commands.h"

#define SQL_NAME_MAX 63 /* PostgreSQL truncates a longer name, and pg_notify() refuses it. */

struct sql_name {
    char text[2 * SQL_NAME_MAX + 4]; /* The name in quotes. There is space for a dot after it. */
};

static int sql_quote(const char *kind, struct loom_slice name, struct sql_name *ret,
                     struct error *error)
{
    char *at = ret->text;

    if (name.len == 0 || name.len > SQL_NAME_MAX)
        return error_set(error, LOOM_E_CONFIG, "invalid %s \"%s\": expected 1 to %d bytes", kind,
                         PLAIN(100, name), SQL_NAME_MAX);
    *at++ = '"';
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] == '"') *at++ = '"';
        *at++ = name.data[i];
    }
    memcpy(at, "\"", 2);
    return 0;
}

/* trigger_name() depends on the channel and the column, so that one table can serve several sources
 * and have several id columns. An underscore between the two would often be ambiguous. */
static struct sql_name trigger_name(const char *channel, const char *column, const char *suffix)
{
    char name[SQL_NAME_MAX + 1];
    struct sql_name quoted = {""};

    if (snprintf(name, sizeof name, "%s$%s_%s", channel, column, suffix) > SQL_NAME_MAX)
        snprintf(name, sizeof name, "loomcache_%016" PRIx64 "_%s",
                 hash_key(channel, strlen(channel), 0, hash_key(column, strlen(column), 0, 0)),
                 suffix);
    sql_quote("trigger", slice_of_text(name), &quoted, NULL);
    return quoted;
}

int source_print_trigger(struct link *link, const struct ctl_args *args, struct error *error)
{
    static const char *const triggers[][3] = {{"row", "INSERT OR UPDATE OR DELETE", "ROW"},
                                              {"truncate", "TRUNCATE", "STATEMENT"}};
    struct loom_slice table_name = slice_of_text(args->words[1]);
    struct sql_name schema = {""}, table = {""}, column = {""}, channel = {""};
    char preset[2 * SQL_NAME_MAX];
    const char *channel_name = args->channel != NULL ? args->channel : preset;

    (void)link;
    snprintf(preset, sizeof preset, "loomcache_%s", args->words[0]);
    if (sql_quote("channel", slice_of_text(channel_name), &channel, error) != 0)
        return error_wrap(error, "choose another channel with --channel, and in the section");
    if (strchr(args->words[1], '.') != NULL) {
        if (sql_quote("schema", slice_cut(&table_name, '.'), &schema, error) != 0)
            return error->code;
        strcat(schema.text, ".");
    }
    if (sql_quote("table", table_name, &table, error) != 0 ||
        sql_quote("column", slice_of_text(args->words[2]), &column, error) != 0)
        return error->code;
    printf("BEGIN;\n"
           "-- This query fails if the column does not exist, so that no trigger is installed.\n"
           "SELECT t.%s FROM %s%s AS t LIMIT 0;\n"
           "CREATE OR REPLACE FUNCTION %sloomcache_notify() RETURNS trigger LANGUAGE plpgsql\n"
           "SET search_path = " PG_TRIGGER_SEARCH_PATH " AS $$%s$$;\n",
           column.text, schema.text, table.text, schema.text, pg_trigger_body);
    for (size_t i = 0; i < sizeof triggers / sizeof *triggers; i++) {
        const struct sql_name name = trigger_name(channel_name, args->words[2], triggers[i][0]);

        printf("CREATE OR REPLACE TRIGGER %s AFTER %s ON %s%s\n"
               "    FOR EACH %s EXECUTE FUNCTION %sloomcache_notify(%s, %s);\n"
               "ALTER TABLE %s%s ENABLE ALWAYS TRIGGER %s;\n",
               name.text, triggers[i][1], schema.text, table.text, triggers[i][2], schema.text,
               channel.text, column.text, schema.text, table.text, name.text);
    }
    puts("COMMIT;");
    return 0;
}
