/* This plugin connects a key prefix to PostgreSQL. README.md explains the design. */
#include <string.h>

#include "batch.h"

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
    const struct pg_options *own = self;

    if (!is_conninfo(own->conninfo))
        return host->set_error(
            host, LOOM_E_CONFIG, "connection",
            "expected a connection string such as 'host=db dbname=app user=cache', "
            "or a URI such as postgresql://cache@db/app. In a URI, percent-encode "
            "the password");
    for (int i = 0; i < PG_N_STATEMENTS; i++)
        if ((i == PG_LOAD || *own->sql[i] != '\0') && strstr(own->sql[i], "$1") == NULL)
            return host->set_error(host, LOOM_E_CONFIG, pg_statement_names[i],
                                   "expected an SQL statement that uses $1 as the id");
    if (*own->sql[PG_STORE] != '\0' && strstr(own->sql[PG_STORE], "$2") == NULL)
        return host->set_error(host, LOOM_E_CONFIG, "store",
                               "expected an SQL statement that uses $2 as the value");
    return 0;
}

static int require_statement(const struct pg_options *own, const struct loom_host *host,
                             const struct loom_source_env *env, enum pg_statement statement)
{
    const char *name = pg_statement_names[statement],
               *version = statement == PG_STORE ? "$3" : "$2";

    if (*own->sql[statement] == '\0')
        return host->set_error(
            host, LOOM_E_CONFIG, name,
            "the option '%s' is missing: set it to an SQL statement, or remove '%s'", name,
            statement == PG_STORE ? "write" : "delete_rows");
    if (strstr(own->sql[statement], version) == NULL)
        host->log(host, LOOM_LOG_WARN,
                  "statement ignores the version: '%s' in [source.%s] does not use %s, so a late "
                  "write can replace a newer one",
                  name, env->name, version);
    return 0;
}

static int init(void *self, const struct loom_host *host, const struct loom_source_env *env)
{
    int rc = env->stores ? require_statement(self, host, env, PG_STORE) : 0;

    return rc == 0 && env->deletes ? require_statement(self, host, env, PG_DELETE) : rc;
}

static void close_pg_worker(void *self, void *worker)
{
    struct pg_connection *connection = worker;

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
                      "SQL statement that reads the row with the id $1. The first column of its "
                      "first row is the value."),
    LOOM_OPTION(
        STR, "store", struct pg_options, sql[PG_STORE], "", 0, 0,
        "SQL statement that writes the row with the id $1, the value $2 and the version $3."),
    LOOM_OPTION(STR, "delete", struct pg_options, sql[PG_DELETE], "", 0, 0,
                "SQL statement that deletes the row with the id $1 at the version $2."),
    LOOM_OPTION_END};

static const struct loom_source_ops ops = {.struct_size = sizeof ops,
                                           .instance_size = sizeof(struct pg_options),
                                           .options = options,
                                           .validate_options = validate_options,
                                           .worker_size = sizeof(struct pg_connection),
                                           .load = pg_load,
                                           .store = pg_store,
                                           .close = close_pg_worker,
                                           .init = init};

LOOM_PLUGIN("LoomCache", "1.0.0", "Apache-2.0",
            LOOM_PROVIDES_SOURCE("postgres", "loads and stores rows in PostgreSQL", &ops))
