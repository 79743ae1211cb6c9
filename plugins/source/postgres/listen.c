/* This file implements listen() with LISTEN and NOTIFY. The subscription is the session: the worker
 * has a connection between two calls only if it has subscribed, has verified that every change of a
 * result of `load` causes a notification with its id, and has lost nothing since. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "../common/monotonic.h"
#include "postgres.h"
#include "trigger.h"

/* Beyond this number of notifications in one call, one report for all rows replaces the others. */
#define REPORTS_MAX 100000
/* A verification is costly and leaves dead rows in the catalog, so each refusal holds longer. */
#define REFUSAL_STEP_MS 250
#define REFUSAL_MAX_MS 5000

/* The queries of the catalog use its indexes, and are planned only once. */
static const char settings_sql[] =
    "SELECT set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true), "
    "  set_config('plan_cache_mode', 'force_generic_plan', true)";

/* PostgreSQL keeps the body of such a function as a parse tree, in which all names are resolved. */
static const char definition_sql[] =
    "SELECT format(E'CREATE FUNCTION pg_temp.loomcache_load(%s) RETURNS void "
    "BEGIN ATOMIC %s\\n; END', parameter_types[1], statement) "
    "FROM pg_prepared_statements WHERE name = 'load'";

/* The parameter is the literals of `load`. The result of each listed kind of node depends only on
 * its children, and on the relations, functions and types that faults_sql checks. */
static const char analysis_sql[] =
    "SELECT tree, ARRAY(SELECT DISTINCT m[1] "
    "  FROM regexp_matches(tree, ' :(?:funcid|opfuncid|aggfnoid|winfnoid) ([0-9]+)', 'g') m), "
    "ARRAY(SELECT DISTINCT m[1] "
    "  FROM regexp_matches(tree, ' :(?:var|const|result|funcresult)type ([0-9]+)', 'g') m), "
    /* The word 'now' can be parsed from any value by a cast through text, which is the only node
     * with these two fields in a row. As a literal, it appears in the tree only as a constant.
     * Anything but a letter ends it, as in 'today10:00'. Quotes can split it, and a backslash can
     * split it, precede it or spell one of its letters. */
    "ARRAY(SELECT m[1] FROM regexp_matches(tree, ' :resulttype ([0-9]+) :resultcollid ', 'g') m "
    "  UNION SELECT m[1] FROM regexp_matches(tree, "
    "    ' :consttype ([0-9]+) [^}]* :constisnull false ', 'g') m "
    "  WHERE $1 ~* $$\\\\[0-9xu+]$$ OR "
    "    $1 || ' ' || regexp_replace($1, $$[\"\\\\]|'(\\s|--[^\\n]*)*'$$, '', 'g') ~* format("
    "      CASE WHEN $1 ~ $$\\\\$$ THEN '%s' ELSE '(?<![a-z])(%s)(?![a-z])' END, "
    "      'now|today|tomorrow|yesterday')), "
    "CASE WHEN tree ~ ' :commandType (?!1 )' THEN 'changes rows' "
    /* A timetz (1266) that is parsed without an offset gets that of the current date. */
    "  WHEN tree ~ '[{]SQLVALUEFUNCTION :| :(const|result)type 1266 ' "
    "    THEN 'depends on the time or the session' "
    "  ELSE (SELECT 'uses the construct ' || min(m[1]) "
    "    FROM regexp_matches(tree, '[ (][{]([A-Z_]+) :', 'g') m WHERE m[1] !~ '^("
    "QUERY|RTE|RTEPERMISSIONINFO|RANGETBL(ENTRY|REF|FUNCTION)|ALIAS|FROM|JOIN|TARGETENTRY|VAR|"
    "CONST|PARAM|OP|SCALARARRAYOP|FUNC|NAMEDARG|BOOL|RELABELTYPE|COERCE(VIAIO|TODOMAIN)|CASE|WHEN|"
    "CASE(WHEN|TEST)|COALESCE|NULLIF|NULLTEST|BOOLEANTEST|DISTINCT|MINMAX|COLLATE|ARRAY|ROW|"
    "ARRAYCOERCE|FIELDSELECT|SUBSCRIPTINGREF|AGGREF|WINDOW(FUNC|CLAUSE)|SORTGROUPCLAUSE|SUBLINK|"
    "COMMONTABLE|SETOPERATIONSTMT|JSON(CONSTRUCTOR|VALUE|FORMAT|RETURNING|ISPREDICATE)"
    ")(EXPR)?$') END "
    "FROM (SELECT prosqlbody::text FROM pg_proc "
    "  WHERE proname = 'loomcache_load' AND pronamespace = pg_my_temp_schema()) body (tree)";
enum { ANALYSIS_TREE, ANALYSIS_FUNCTIONS, ANALYSIS_TYPES, ANALYSIS_PARSED, ANALYSIS_FAULT };

/* This begins the queries of the catalog. The parameters are the channel, the channel of the
 * heartbeat, the filters, functions and types of `load`, the body of the trigger function, the
 * types as which 'now' may be parsed, and the name of the source. */
#define BEGINNING_SQL "(text, text, json, oid[], oid[], text, oid[], text) AS WITH RECURSIVE "

/* Objects that are built in have ids below 16384. */
static const char objects_sql[] = BEGINNING_SQL
    "filters AS (SELECT f.*, attname, atttypid, (SELECT proname FROM pg_proc "
    "    WHERE oid = op AND op < 16384) AS op_name "
    "  FROM json_to_recordset($3) f (rel oid, attno int2, op oid, coll oid, param oid) "
    /* A trigger does not see the value of a virtual column. */
    "  LEFT JOIN LATERAL (SELECT attname, atttypid FROM pg_attribute WHERE attrelid = rel "
    "    AND attnum = attno AND attno > 0 AND attgenerated <> 'v' OFFSET 0) a ON true), "
    /* A table includes its partitions and its children. */
    "family (rel, id_column, link) AS (SELECT rel, attname, NULL::text FROM filters UNION "
    "  SELECT inhrelid, id_column, i.xmin::text FROM family, "
    "  LATERAL (SELECT xmin, inhrelid FROM pg_inherits WHERE inhparent = rel OFFSET 0) i), "
    "tables AS (SELECT * FROM family, LATERAL (SELECT xmin, relkind, relispartition, relnamespace, "
    "  relname, left(rel::regclass::text, 40) AS name FROM pg_class WHERE oid = rel OFFSET 0) c), "
    "triggers AS (SELECT rel, id_column, t.* FROM family, LATERAL (SELECT tgtype, "
    "    concat_ws(' ', t.oid, t.xmin, p.xmin) AS state "
    "  FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid WHERE tgrelid = rel AND tgenabled = 'A' "
    "  AND tgqual IS NULL AND tgattr = '' AND tgargs = convert_to($1, getdatabaseencoding()) || "
    "    decode('00', 'hex') || convert_to(id_column, getdatabaseencoding()) || "
    "    decode('00', 'hex') "
    "  AND proconfig = ARRAY['search_path=" PG_TRIGGER_SEARCH_PATH "'] AND (prosrc = $6 OR "
    "    translate(prosrc, E' \\t\\r\\n', '') = translate($6, E' \\n', '')) OFFSET 0) t), "
    /* The text of a value depends on all types of which it consists. */
    "types (id, is_suspect) AS (SELECT id, id = ANY ($7) FROM unnest($5) id "
    "  UNION SELECT unnest((SELECT ARRAY[typelem, typbasetype] || "
    "    ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) || "
    "    ARRAY(SELECT rngsubtype FROM pg_range WHERE id IN (rngtypid, rngmultitypid)) "
    "  FROM pg_type WHERE oid = id)), is_suspect FROM types), "
    /* to_json() and its relatives call a cast to json (114) or jsonb (3802) if the type has one. */
    "functions AS (SELECT oid, proname, provolatile, prokind, prolang FROM pg_proc "
    "  WHERE oid = ANY ($4 || ARRAY(SELECT castfunc FROM pg_cast WHERE casttarget IN (114, 3802) "
    "    AND castsource = ANY (ARRAY(SELECT id FROM types WHERE id >= 16384))))), ";

/* The result is the first reason for which a change could go unnoticed, or no row. */
static const char faults_sql[] =
    "faults (rank, reason) AS ("
    "  SELECT 1, format('%s is a %s, whose changes no trigger reports. Select from tables', name, "
    "    CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' "
    "    WHEN 'f' THEN 'foreign table' ELSE 'special relation' END) "
    "  FROM tables WHERE relkind NOT IN ('r', 'p') "
    "  UNION ALL SELECT 2, format('row-level security applies to the table %s. Use a role that "
    "bypasses it', name) FROM tables WHERE link IS NULL AND row_security_active(rel) "
    /* Only a function in C (12 and 13) is trusted to be as immutable as it is declared. The listed
     * functions are not immutable only because they depend on settings in the digest. Of the two
     * conversions to timetz, only that from timestamptz (1388) ignores the current date. */
    "  UNION ALL SELECT 3, format('the function %s() may depend on more than its arguments. Remove "
    "it', proname) FROM functions WHERE NOT CASE WHEN oid >= 16384 "
    "    THEN provolatile = 'i' AND prokind = 'f' AND prolang IN (12, 13) "
    "    ELSE provolatile = 'i' OR proname ~ '^((row_|array_)?to_jsonb?|"
    "jsonb?_(build_(object|array)|(object_)?agg)|concat(_ws)?|format|array_to_string|anytextcat|"
    "textanycat|to_char|extract|date_part|date_trunc|convert_(to|from)|date|time|timestamp(tz)?|"
    "(date|timestamp(tz)?|interval)_(pl|mi|eq|ne|[lg][te])_(date|timestamp(tz)?|interval)|"
    "date_(add|subtract)|to_(date|timestamp)|make_timestamptz|overlaps|generate_series)$' "
    "    OR oid = 1388 END "
    "  UNION ALL SELECT 4, 'it casts text to a date, or has a date and a literal like ''now'' or "
    "''\\x6e'', which depends on the time. Use to_date(text, format)' "
    "  FROM types WHERE is_suspect AND id IN (1082, 1083, 1114, 1184, 1266) "
    "  UNION ALL SELECT 4, format('a value of the type %s can change without its row. Remove it', "
    "    id::regtype) FROM types WHERE id < 16384 AND id::regtype::text ~ '^(reg|aclitem)' "
    /* Equal values of these types have the same text in every session, which is the only spelling
     * that pg_why_misspelled() accepts. A domain has the output function of its base type. */
    "  UNION ALL SELECT 5, format('an id of the type %s can have several spellings. Use an "
    "integer, text, uuid or bytea', left(id::regtype::text, 40)) FROM filters, "
    "    LATERAL (VALUES (atttypid), (param)) v (id) WHERE (SELECT typoutput::text FROM pg_type "
    "    WHERE oid = id) !~ '^(int[248]|text|varchar|bpchar|uuid_|bytea)out$' "
    "  UNION ALL SELECT 6, format('the collation %s gives an id several spellings. Use a "
    "deterministic one', collname) FROM filters "
    "    JOIN pg_collation ON oid = coll AND NOT collisdeterministic "
    "  UNION ALL SELECT 7, format('%s is not selected by id. Add column = $1 without a cast, to ON "
    "if the table is optional, else to WHERE', left(rel::regclass::text, 40)) FROM filters "
    "  WHERE (attname IS NOT NULL AND op_name ~ '^(int[248]+|text|bpchar|uuid_|bytea)eq$' AND "
    "    param < 16384 AND (op_name = 'bpchareq') = (param = 'bpchar'::regtype)) IS NOT TRUE "
    /* The types are AFTER INSERT OR UPDATE OR DELETE FOR EACH ROW, and AFTER TRUNCATE. A partition
     * inherits only the first, but its TRUNCATE changes the digest. */
    "  UNION ALL SELECT 8 + relispartition::int, CASE WHEN octet_length(words) < 74 THEN "
    "    format('a trigger is missing or modified. Run the SQL of ''loomctl source trigger %s''', "
    "    words) ELSE format('a trigger for %s.%s is missing or modified. Run the "
    "SQL of ''loomctl source trigger''', name, left(id_column, 19)) END FROM ("
    "    SELECT rel, id_column, tgtype FROM tables, (VALUES (29), (32)) v (tgtype) "
    "    WHERE tgtype = 29 OR NOT relispartition EXCEPT SELECT rel, id_column, tgtype FROM triggers"
    "  ) missing JOIN tables USING (rel, id_column), concat_ws(' ', $8, "
    "    (SELECT nspname FROM pg_namespace WHERE oid = relnamespace) || '.' || relname, id_column, "
    "    '--channel ' || nullif($1, 'loomcache_' || $8)) words) "
    "SELECT reason FROM faults ORDER BY rank, reason LIMIT 1";

#define DIGEST_OF(rows)                                                                            \
    "(SELECT sha256(convert_to(string_agg(state, ',' ORDER BY state), 'UTF8')) FROM " rows ")"

/* The result of `load` can depend on these settings. */
#define SESSION_SETTINGS_SQL                                                                       \
    "unnest('{search_path, TimeZone, DateStyle, IntervalStyle, timezone_abbreviations, "           \
    "  extra_float_digits, bytea_output, lc_monetary, lc_numeric, lc_time}'::text[]) name"

/* A reload of the server's configuration does not change what a session has set itself. */
static const char keep_settings_sql[] =
    "SELECT set_config(name, current_setting(name), false) FROM " SESSION_SETTINGS_SQL;

/* These states can change and return without a trace: the settings, and the objects that could join
 * a table or take over a name. Each batch of loads reads them, so they do without objects_sql. */
#define TRANSIENT_SQL                                                                              \
    "members (rel, link) AS (SELECT rel, '' FROM json_to_recordset($3) f (rel oid) UNION ALL "     \
    "  SELECT inhrelid, i.xmin::text FROM members, "                                               \
    "  LATERAL (SELECT xmin, inhrelid FROM pg_inherits WHERE inhparent = rel OFFSET 0) i), "       \
    "transient (state) AS (SELECT concat_ws(' ', rel, link, pg_table_is_visible(rel), "            \
    "    row_security_active(rel)) FROM members "                                                  \
    "  UNION ALL SELECT id::text FROM unnest($5) id WHERE pg_type_is_visible(id) "                 \
    "  UNION ALL SELECT concat_ws(' ', oid, xmin) FROM pg_proc "                                   \
    "    WHERE proname = ANY (ARRAY(SELECT proname FROM pg_proc WHERE oid = ANY ($4))) "           \
    "  UNION ALL SELECT concat_ws(' ', oid, xmin) FROM pg_operator WHERE oid >= 16384 "            \
    "  UNION ALL SELECT concat_ws(' ', oid, xmin) FROM pg_cast WHERE oid >= 16384 "                \
    "  UNION ALL SELECT name FROM unnest(current_schemas(false)) name WHERE name !~ '^pg_temp' "   \
    "  UNION ALL SELECT name || current_setting(name) FROM " SESSION_SETTINGS_SQL ") "

static const char transient_sql[] = "PREPARE transient " BEGINNING_SQL TRANSIENT_SQL
                                    "SELECT encode(" DIGEST_OF("transient") ", 'hex')";

/* The result is a digest of everything that the analysis and the faults depend on, and then the
 * result of transient_sql. Each change of a catalog row gives it a new xmin, so the first digest
 * also shows a change that was undone between two heartbeats. */
static const char heartbeat_sql[] = TRANSIENT_SQL
    ", states (state) AS (TABLE transient UNION ALL SELECT state FROM triggers "
    "  UNION ALL SELECT concat_ws(' ', rel, xmin, "
    "    (SELECT xmin FROM pg_namespace WHERE oid = relnamespace)) FROM tables "
    "  UNION ALL SELECT concat_ws(' ', attrelid, attnum, xmin) FROM pg_attribute WHERE attnum > 0 "
    "    AND attrelid = ANY (ARRAY(SELECT rel FROM filters UNION "
    "      SELECT (SELECT typrelid FROM pg_type WHERE oid = id) FROM types)) "
    "  UNION ALL SELECT concat_ws(' ', oid, xmin) FROM pg_enum "
    "    WHERE enumtypid = ANY (ARRAY(SELECT id FROM types)) "
    "  UNION ALL SELECT concat_ws(' ', oid, xmin) FROM pg_proc "
    "    WHERE proname = ANY (ARRAY(SELECT proname FROM functions)) "
    /* These settings apply to each new session, but not to this one. */
    "  UNION ALL SELECT xmin::text FROM pg_db_role_setting "
    "    WHERE setrole IN (0, (SELECT oid FROM pg_roles WHERE rolname = session_user)) AND "
    "    setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))) "
    "SELECT encode(" DIGEST_OF("states") ", 'hex'), encode(" DIGEST_OF(
        "transient") ", 'hex'), "
                     "  pg_notify($2, '')";

struct pg_listener {
    struct pg_options *options;
    struct pg_schema *schema;
    struct pg_connection *connection;
    struct loom_source_changes *changes;
    char heartbeat_channel[PG_CHANNEL_MAX_BYTES + 1];
    uint64_t n_changes;
    bool has_heartbeat; /* True if the notification of this call's heartbeat has arrived. */
    bool is_altered;    /* True if the catalog has changed, which can change any row silently. */
};

/* ---- notifications --------------------------------------------------------------------------- */

/* A payload that is not the spelling of any key could hide a change, so it stands for all rows. */
static void report_change(const struct pg_listener *listener, const char *payload)
{
    Oid id_type = listener->connection->prepared[PG_LOAD].id_type;
    const char *id = *payload == '\0' || pg_why_misspelled(id_type, payload) ? NULL : payload;
    size_t id_bytes = strlen(payload);
    unsigned char *decoded = NULL;

    if (id != NULL && id_type == OID_BYTEA) {
        decoded = PQunescapeBytea((const unsigned char *)payload, &id_bytes);
        id = (const char *)decoded;
    }
    listener->changes->changed(listener->changes, id, id != NULL ? id_bytes : 0);
    PQfreemem(decoded);
}

/* libpq queues notifications without a limit, so this function must run after every read. */
static void drain_notifications(void *arg)
{
    struct pg_listener *listener = arg;
    struct pg_connection *connection = listener->connection;
    uint64_t began_ms = monotonic_now_ms(), n_before = listener->n_changes;

    for (PGnotify *notification; (notification = PQnotifies(connection->conn)) != NULL;) {
        if (strcmp(notification->relname, listener->schema->proof.channel) != 0)
            listener->has_heartbeat |= notification->be_pid == PQbackendPID(connection->conn);
        else if (++listener->n_changes <= REPORTS_MAX) report_change(listener, notification->extra);
        PQfreemem(notification);
    }
    if (listener->n_changes > n_before && n_before < REPORTS_MAX)
        connection->deadline_ms += monotonic_now_ms() - began_ms;
}

static bool await_changes(struct pg_listener *listener)
{
    struct pg_connection *connection = listener->connection;

    if (connection->conn == NULL) return pg_fail(connection, "there is no subscription");
    do {
        if (!pg_receive(connection)) return false;
        drain_notifications(listener);
    } while (listener->n_changes == 0 && !pg_is_late(connection));
    return true;
}

/* ---- the verification ------------------------------------------------------------------------ */

static bool run_statement(struct pg_connection *connection, const char *action, const char *sql)
{
    PGresult *result = pg_query(connection, action, sql, NULL);
    bool has_succeeded = result != NULL;

    PQclear(result);
    return has_succeeded;
}

/* The host keeps 200 bytes of a message, which must include the remedy. */
static bool refuse_schema(struct pg_listener *listener, const char *reason)
{
    struct pg_schema *schema = listener->schema;

    snprintf(schema->refusal, sizeof schema->refusal,
             "cannot verify 'load': %.148s, or use ttl instead of listen", reason);
    if (schema->pause_ms < REFUSAL_MAX_MS) schema->pause_ms += REFUSAL_STEP_MS;
    schema->retry_ms = monotonic_now_ms() + schema->pause_ms;
    return pg_fail(listener->connection, "%s", schema->refusal);
}

static bool copy_oids(const PGresult *analysis, int column, char ret[PG_OIDS_BYTES])
{
    return snprintf(ret, PG_OIDS_BYTES, "%s", PQgetvalue(analysis, 0, column)) < PG_OIDS_BYTES;
}

static bool adopt_analysis(struct pg_listener *listener, const PGresult *analysis)
{
    struct pg_proof *proof = &listener->schema->proof;
    char reason[PG_MESSAGE_BYTES];

    if (!PQgetisnull(analysis, 0, ANALYSIS_FAULT)) {
        snprintf(reason, sizeof reason, "it %s. Use a plain SELECT",
                 PQgetvalue(analysis, 0, ANALYSIS_FAULT));
        return refuse_schema(listener, reason);
    }
    if (!copy_oids(analysis, ANALYSIS_FUNCTIONS, proof->functions) ||
        !copy_oids(analysis, ANALYSIS_TYPES, proof->types) ||
        !copy_oids(analysis, ANALYSIS_PARSED, proof->parsed_types))
        return refuse_schema(listener, "it uses too many functions or types. Use at most 180");
    return pg_tree_filters(PQgetvalue(analysis, 0, ANALYSIS_TREE), proof->filters) ||
           refuse_schema(listener, "it reads too many tables. Read at most 40");
}

/* analyze_load() must run in a transaction, whose rollback removes the function. */
static bool analyze_load(struct pg_listener *listener)
{
    static const char action[] = "analyze 'load'";
    struct pg_connection *connection = listener->connection;
    PGresult *definition = pg_query(connection, action, definition_sql, NULL);
    bool is_defined = definition != NULL && PQntuples(definition) == 1 &&
                      run_statement(connection, action, PQgetvalue(definition, 0, 0));
    char reason[PG_MESSAGE_BYTES];

    PQclear(definition);
    if (!is_defined && strstr(connection->message, "SQLSTATE 42501") != NULL)
        return refuse_schema(listener, "the role may not create a temporary function. Grant it "
                                       "TEMPORARY on the database");
    if (!is_defined && !connection->is_broken) {
        snprintf(reason, sizeof reason, "%.120s. Use a plain SELECT", connection->message);
        return refuse_schema(listener, reason);
    }
    if (!is_defined) return false;
    char *literals = strdup(listener->options->sql[PG_LOAD]);

    if (literals == NULL) return pg_fail(connection, "out of memory");
    pg_sql_blank_tokens(literals);
    /* With UESCAPE, any character can begin an escape. */
    const char *suspect =
        pg_sql_has_token(listener->options->sql[PG_LOAD], "UESCAPE") ? "now" : literals;
    PGresult *analysis =
        pg_query(connection, action, analysis_sql, (const char *[]){suspect, NULL});
    bool is_adopted = analysis != NULL && adopt_analysis(listener, analysis);

    free(literals);
    PQclear(analysis);
    return is_adopted;
}

static bool prepare_catalog_query(struct pg_connection *connection, const char *name,
                                  const char *ending)
{
    char sql[32 + sizeof objects_sql + sizeof faults_sql + sizeof heartbeat_sql];

    snprintf(sql, sizeof sql, "PREPARE %s %s%s", name, objects_sql, ending);
    return run_statement(connection, "read the catalog", sql);
}

bool pg_prepare_digest(struct pg_connection *connection)
{
    connection->has_digest = connection->has_digest ||
                             (run_statement(connection, "keep the settings", keep_settings_sql) &&
                              run_statement(connection, "read the catalog", transient_sql));
    return connection->has_digest;
}

static bool send_catalog_query(struct pg_connection *connection, const char *name,
                               const struct pg_proof *proof, const char *heartbeat_channel,
                               const char *source)
{
    const char *const parameters[] = {
        proof->channel, heartbeat_channel, proof->filters,      proof->functions,
        proof->types,   pg_trigger_body,   proof->parsed_types, source};

    return pg_send(connection, settings_sql, NULL) &&
           pg_send_prepared(connection, name, sizeof parameters / sizeof *parameters, parameters);
}

bool pg_send_digest(struct pg_connection *connection, const struct pg_proof *proof)
{
    return send_catalog_query(connection, "transient", proof, "", "");
}

static PGresult *query_catalog(const struct pg_listener *listener, const char *name)
{
    if (!send_catalog_query(listener->connection, name, &listener->schema->proof,
                            listener->heartbeat_channel, listener->options->section_name))
        return NULL;
    return pg_finish_queries(listener->connection, "read the catalog");
}

static bool check_faults(struct pg_listener *listener)
{
    PGresult *result = query_catalog(listener, "faults");
    bool is_sound = result != NULL &&
                    (PQntuples(result) == 0 || refuse_schema(listener, PQgetvalue(result, 0, 0)));

    PQclear(result);
    return is_sound;
}

/* check_digest() also sends the notification of a heartbeat, unless it is rolled back. */
static bool check_digest(struct pg_listener *listener)
{
    char *known = listener->schema->digest;
    PGresult *result = query_catalog(listener, "heartbeat");

    if (result == NULL) return false;
    bool is_same = *known == '\0' || strcmp(known, PQgetvalue(result, 0, 0)) == 0;

    snprintf(known, PG_DIGEST_BYTES, "%s", PQgetvalue(result, 0, 0));
    snprintf(listener->schema->proof.digest, PG_DIGEST_BYTES, "%s", PQgetvalue(result, 0, 1));
    PQclear(result);
    listener->is_altered |= !is_same;
    return is_same || pg_fail(listener->connection, "the schema keeps changing, so a change may "
                                                    "have had no notification");
}

/* The transaction keeps the tables locked from the analysis until the first digest. The check of
 * the faults lies between that digest and the next, so it holds for as long as they are equal. */
static bool verify_schema(struct pg_listener *listener)
{
    static const char action[] = "verify 'load'";
    struct pg_connection *connection = listener->connection;

    listener->schema->digest[0] = '\0';
    return prepare_catalog_query(connection, "heartbeat", heartbeat_sql) &&
           prepare_catalog_query(connection, "faults", faults_sql) &&
           run_statement(connection, action, "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE") &&
           analyze_load(listener) && check_digest(listener) && check_faults(listener) &&
           run_statement(connection, action, "ROLLBACK");
}

/* ---- the heartbeat --------------------------------------------------------------------------- */

static bool listen_on_channel(struct pg_connection *connection, const char *channel)
{
    char *name = PQescapeIdentifier(connection->conn, channel, strlen(channel));
    char sql[2 * PG_CHANNEL_MAX_BYTES + 16];

    if (name == NULL)
        return pg_fail(connection, "invalid channel: %s", PQerrorMessage(connection->conn));
    snprintf(sql, sizeof sql, "LISTEN %s", name);
    PQfreemem(name);
    return run_statement(connection, "listen", sql);
}

static bool check_server(struct pg_connection *connection)
{
    if (PQserverVersion(connection->conn) < 140000)
        return pg_fail(connection, "cannot listen before PostgreSQL 14. Upgrade it, or use ttl "
                                   "instead of listen");
    if (pg_is_standby(connection))
        return pg_fail(connection, "cannot listen on a standby of PostgreSQL. Connect to the "
                                   "primary, for example with target_session_attrs=read-write, or "
                                   "use ttl instead of listen");
    PGresult *result = pg_query(connection, "listen", "SELECT pg_backend_pid()", NULL);

    if (result == NULL) return false;
    /* A pooler invents the process id of a session. In transaction mode, it may deliver the
     * heartbeat and yet drop the notifications that arrive between two transactions. */
    bool is_direct = strtol(PQgetvalue(result, 0, 0), NULL, 10) == PQbackendPID(connection->conn);

    PQclear(result);
    return is_direct || pg_fail(connection, "cannot listen through a connection pooler, which may "
                                            "drop notifications. Connect directly to PostgreSQL, "
                                            "or use ttl instead of listen");
}

static bool subscribe(struct pg_listener *listener)
{
    struct pg_connection *connection = listener->connection;

    /* The statement `load` is never run here. It reveals the type of the id. */
    if (!check_server(connection) ||
        !pg_set_statement_timeout(connection, listener->changes->timeout_ms) ||
        !pg_prepare(connection, PG_LOAD, listener->options->sql[PG_LOAD]) ||
        !verify_schema(listener) || !listen_on_channel(connection, listener->heartbeat_channel) ||
        !listen_on_channel(connection, listener->schema->proof.channel))
        return false;
    listener->schema->pause_ms = 0;
    pthread_mutex_lock(&listener->options->proof_lock);
    listener->options->proof = listener->schema->proof;
    pthread_mutex_unlock(&listener->options->proof_lock);
    listener->options->is_subscribed = true;
    listener->options->n_subscriptions++;
    return true;
}

/* PostgreSQL delivers the notifications of all channels in the order of their commits. The one that
 * this session sends to itself therefore follows those of all earlier changes. */
static bool run_heartbeat(struct pg_listener *listener)
{
    struct pg_connection *connection = listener->connection;
    bool is_subscribed = connection->conn != NULL;

    if (monotonic_now_ms() < listener->schema->retry_ms)
        return pg_fail(connection, "%s", listener->schema->refusal);
    if (!pg_connect(connection, listener->options->conninfo)) return false;
    snprintf(listener->heartbeat_channel, sizeof listener->heartbeat_channel,
             "loomcache heartbeat %d", PQbackendPID(connection->conn));
    listener->has_heartbeat = false;
    bool is_valid = (is_subscribed || subscribe(listener)) && check_digest(listener);

    while (is_valid) {
        drain_notifications(listener);
        if (listener->has_heartbeat) return true;
        is_valid = pg_check_deadline(connection) && pg_receive(connection);
    }
    return false;
}

/* Until now, this node may have loaded rows by the former schema for the other nodes, which may
 * have noticed the change earlier. So they must drop their rows again. */
static bool notify_all_rows(struct pg_listener *listener)
{
    PGresult *result = pg_query(listener->connection, "notify", "SELECT pg_notify($1, '')",
                                (const char *[]){listener->schema->proof.channel, NULL});

    bool has_succeeded = result != NULL;

    PQclear(result);
    return has_succeeded;
}

void pg_listen(void *self, void *worker, struct loom_source_changes *changes)
{
    struct pg_options *options = self;
    struct pg_connection *connection = &((struct pg_worker *)worker)->connection;
    struct pg_listener listener = {.options = options,
                                   .schema = &((struct pg_worker *)worker)->schema,
                                   .connection = connection,
                                   .changes = changes};
    bool is_default = *options->channel == '\0';

    if (snprintf(listener.schema->proof.channel, PG_CHANNEL_MAX_BYTES + 1, "%s%s",
                 is_default ? "loomcache_" : "",
                 is_default ? options->section_name : options->channel) > PG_CHANNEL_MAX_BYTES) {
        changes->failed(changes, "the name of the section is too long for a channel of PostgreSQL. "
                                 "Set the option 'channel'");
        return;
    }
    connection->deadline_ms = monotonic_now_ms() + changes->timeout_ms;
    connection->on_wait = drain_notifications;
    connection->on_wait_arg = &listener;
    listener.is_altered =
        changes->is_heartbeat && atomic_exchange(&options->has_unproven_rows, false);
    bool has_succeeded = listener.is_altered || (changes->is_heartbeat ? run_heartbeat(&listener)
                                                                       : await_changes(&listener));

    /* A migration is a failure only if a new session cannot verify its result. */
    if (listener.is_altered) {
        options->n_subscriptions++; /* A prepared `load` would ignore a new cast. */
        pg_disconnect(connection);
        has_succeeded = run_heartbeat(&listener) && notify_all_rows(&listener);
    }
    if (!has_succeeded) {
        /* The other workers must not keep their settings while nothing compares them. */
        if (atomic_exchange(&options->is_subscribed, false)) options->n_subscriptions++;
        pg_disconnect(connection);
        changes->failed(changes, "%s", connection->message);
    } else if (listener.is_altered || listener.n_changes > REPORTS_MAX) {
        changes->changed(changes, NULL, 0);
    }
    connection->on_wait = NULL;
    connection->on_wait_arg = NULL;
}
