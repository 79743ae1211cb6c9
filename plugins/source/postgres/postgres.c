/* This plugin connects a key prefix to PostgreSQL. README.md explains the design. */
#include <string.h>

#include "postgres.h"

/* If a password in a URI has an unescaped "@" or "/", libpq takes a part of it for the host or the
 * port, and quotes that part in its errors. A leading "@" denotes an abstract socket. */
static bool is_misparsed(const PQconninfoOption *option)
{
    const char *value = option->val;

    if (value == NULL || *value == '\0') return false;
    if (strcmp(option->keyword, "port") == 0) return value[strspn(value, "0123456789, ")] != '\0';
    return strcmp(option->keyword, "host") == 0 && *value != '/' && strchr(value + 1, '@') != NULL;
}

static bool is_conninfo(const char *text)
{
    PQconninfoOption *parsed = PQconninfoParse(text, NULL); /* Its error may quote the password. */
    bool is_valid = parsed != NULL;

    for (size_t i = 0; is_valid && parsed[i].keyword != NULL; i++)
        is_valid = !is_misparsed(&parsed[i]);
    PQconninfoFree(parsed);
    return is_valid;
}

static int validate_options(const void *self, const struct loom_host *host)
{
    static const char version[] = "the version, so that a late write cannot replace a newer one";
    static const struct {
        enum pg_statement statement;
        const char *parameter, *meaning;
    } uses[] = {{PG_LOAD, "$1", "the id"},     {PG_STORE, "$1", "the id"},
                {PG_STORE, "$2", "the value"}, {PG_STORE, "$3", version},
                {PG_DELETE, "$1", "the id"},   {PG_DELETE, "$2", version}};
    const struct pg_options *own = self;

    if (!is_conninfo(own->conninfo))
        return host->set_error(
            host, LOOM_E_CONFIG, "connection",
            "expected a connection string such as 'host=db dbname=app user=cache', "
            "or a URI such as postgresql://cache@db/app. In a URI, percent-encode "
            "the password");
    for (size_t i = 0; i < sizeof uses / sizeof *uses; i++) {
        const char *sql = own->sql[uses[i].statement];

        if ((uses[i].statement == PG_LOAD || *sql != '\0') &&
            !pg_sql_has_token(sql, uses[i].parameter))
            return host->set_error(host, LOOM_E_CONFIG, pg_statement_names[uses[i].statement],
                                   "expected an SQL statement that uses %s as %s",
                                   uses[i].parameter, uses[i].meaning);
    }
    if (strlen(own->channel) > PG_CHANNEL_MAX_BYTES)
        return host->set_error(host, LOOM_E_CONFIG, "channel", "expected at most %d bytes",
                               PG_CHANNEL_MAX_BYTES);
    return 0;
}

static int require_statement(const struct pg_options *own, const struct loom_host *host,
                             enum pg_statement statement)
{
    const char *name = pg_statement_names[statement];

    if (*own->sql[statement] != '\0') return 0;
    return host->set_error(host, LOOM_E_CONFIG, name,
                           "the option '%s' is missing: set it to an SQL statement, or remove '%s'",
                           name, statement == PG_STORE ? "write" : "delete_rows");
}

static int init(void *self, const struct loom_host *host, const struct loom_source_env *env)
{
    struct pg_options *own = self;
    int rc = env->stores ? require_statement(own, host, PG_STORE) : 0;

    own->section_name = env->name;
    pthread_mutex_init(&own->proof_lock, NULL);
    return rc == 0 && env->deletes ? require_statement(own, host, PG_DELETE) : rc;
}

static void close_pg_worker(void *self, void *worker)
{
    struct pg_connection *connection = &((struct pg_worker *)worker)->connection;

    (void)self;
    pg_disconnect(connection);
    pg_connector_abandon(connection->connector);
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED | LOOM_OPTION_SECRET, STR, "connection",
                      struct pg_options, conninfo, "host=localhost dbname=app user=cache", 0, 0,
                      "Connection string or URI of the database, in the format of libpq."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_REQUIRED, STR, "load", struct pg_options, sql[PG_LOAD],
                      "SELECT value FROM items WHERE id = $1", 0, 0,
                      "SQL statement that reads the row with the id $1. Its only column is the "
                      "value. With type = hash, its columns are the fields."),
    LOOM_OPTION(
        STR, "store", struct pg_options, sql[PG_STORE], "", 0, 0,
        "SQL statement that writes the row with the id $1, the value $2 and the version $3."),
    LOOM_OPTION(STR, "delete", struct pg_options, sql[PG_DELETE], "", 0, 0,
                "SQL statement that deletes the row with the id $1 at the version $2."),
    LOOM_OPTION(
        STR, "channel", struct pg_options, channel, "", 0, 0,
        "Channel on which triggers report changed rows, for listen = true. If it is empty, the "
        "channel is loomcache_ followed by the name of the section."),
    LOOM_OPTION_END};

static const struct loom_source_ops ops = {.struct_size = sizeof ops,
                                           .instance_size = sizeof(struct pg_options),
                                           .options = options,
                                           .validate_options = validate_options,
                                           .worker_size = sizeof(struct pg_worker),
                                           .load = pg_load,
                                           .store = pg_store,
                                           .listen = pg_listen,
                                           .close = close_pg_worker,
                                           .init = init,
                                           .loads_fields = true};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_SOURCE("postgres", "loads and stores rows in PostgreSQL", &ops))
