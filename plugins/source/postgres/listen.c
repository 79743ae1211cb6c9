/* This file implements listen() with LISTEN and NOTIFY. The subscription is the session: the worker
 * has a connection between two calls only if it has subscribed and has lost nothing since. */
#include <stdlib.h>
#include <string.h>

#include "../common/monotonic.h"
#include "postgres.h"

/* Beyond this number of notifications in one call, one report for all rows replaces the others. */
#define REPORTS_MAX 100000
#define TRIGGER_REMEDY "Run the SQL that 'loomctl source trigger' prints"

/* The parameters are the channel, the channel of the heartbeat, and the table of `load` or 0.
 *
 * The bits 60 of tgtype are INSERT, DELETE, UPDATE and TRUNCATE. A partition inherits only the row
 * triggers of its table. Each change of a catalog row gives it a new xmin, so the digest also shows
 * a change that was undone between two heartbeats. */
static const char heartbeat_sql[] =
    "WITH triggers AS (SELECT t.oid, tgrelid, tgtype, tgparentid, "
    "  tgenabled IN ('O', 'A') AS is_on, "
    "  concat_ws(' ', t.oid, t.xmin, c.xmin, p.xmin) AS state "
    "  FROM pg_catalog.pg_trigger t JOIN pg_catalog.pg_class c ON c.oid = tgrelid "
    "  JOIN pg_catalog.pg_proc p ON p.oid = tgfoid WHERE tgnargs > 0 AND "
    "  position(convert_to($1, getdatabaseencoding()) || decode('00', 'hex') IN tgargs) = 1) "
    "SELECT pg_backend_pid(), count(*), "
    "  (SELECT min(faulty::regclass::text) FROM ("
    "    SELECT tgrelid FROM triggers GROUP BY tgrelid "
    "    HAVING NOT bool_and(is_on) OR (bool_and(tgparentid = 0) AND bit_or(tgtype) & 60 <> 60) "
    "    UNION ALL SELECT oid FROM pg_catalog.pg_class WHERE oid = $3 AND relkind IN ('r', 'p') "
    "    AND oid NOT IN (SELECT tgrelid FROM triggers)) tables (faulty)), "
    "  encode(sha256(convert_to(string_agg(state, ',' ORDER BY oid), 'UTF8')), 'hex'), "
    "  pg_notify($2, '') FROM triggers";
enum { COLUMN_PID, COLUMN_N_TRIGGERS, COLUMN_FAULTY_TABLE, COLUMN_DIGEST };

struct pg_listener {
    const struct pg_options *options;
    struct pg_worker *worker;
    struct pg_connection *connection;
    struct loom_source_changes *changes;
    char channel[PG_CHANNEL_MAX_BYTES + 1], heartbeat_channel[PG_CHANNEL_MAX_BYTES + 1];
    uint64_t n_changes;
    bool has_heartbeat; /* True if the notification of this call's heartbeat has arrived. */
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
        if (strcmp(notification->relname, listener->channel) != 0)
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

/* ---- the heartbeat --------------------------------------------------------------------------- */

static bool listen_on_channel(struct pg_connection *connection, const char *channel)
{
    char *name = PQescapeIdentifier(connection->conn, channel, strlen(channel));
    char sql[2 * PG_CHANNEL_MAX_BYTES + 16];

    if (name == NULL)
        return pg_fail(connection, "invalid channel: %s", PQerrorMessage(connection->conn));
    snprintf(sql, sizeof sql, "LISTEN %s", name);
    PQfreemem(name);
    PGresult *result = pg_query(connection, "listen", sql, NULL);
    bool is_listening = result != NULL;

    PQclear(result);
    return is_listening;
}

static bool subscribe(struct pg_listener *listener)
{
    struct pg_connection *connection = listener->connection;
    const char *is_standby = PQparameterStatus(connection->conn, "in_hot_standby");

    if (is_standby != NULL && strcmp(is_standby, "on") == 0)
        return pg_fail(connection, "cannot listen on a standby of PostgreSQL. Connect to the "
                                   "primary, for example with target_session_attrs=read-write");
    listener->worker->triggers_digest[0] = '\0';
    /* The statement `load` is never run here. It reveals the table and the type of the id. */
    return pg_set_statement_timeout(connection, listener->changes->timeout_ms) &&
           pg_prepare(connection, PG_LOAD, listener->options->sql[PG_LOAD]) &&
           listen_on_channel(connection, listener->heartbeat_channel) &&
           listen_on_channel(connection, listener->channel);
}

static bool check_heartbeat(struct pg_listener *listener, const PGresult *result)
{
    struct pg_connection *connection = listener->connection;
    char *known_digest = listener->worker->triggers_digest;
    const char *digest = PQgetvalue(result, 0, COLUMN_DIGEST);

    /* A pooler invents the process id of a session. In transaction mode, it may deliver the
     * heartbeat and yet drop the notifications that arrive between two transactions. */
    if (strtol(PQgetvalue(result, 0, COLUMN_PID), NULL, 10) != PQbackendPID(connection->conn))
        return pg_fail(connection, "cannot listen through a connection pooler, which may drop "
                                   "notifications. Connect directly to PostgreSQL");
    if (strcmp(PQgetvalue(result, 0, COLUMN_N_TRIGGERS), "0") == 0)
        return pg_fail(connection, "no trigger notifies the channel %s. " TRIGGER_REMEDY,
                       listener->channel);
    if (!PQgetisnull(result, 0, COLUMN_FAULTY_TABLE))
        return pg_fail(connection,
                       "a trigger is missing or disabled on the table %.80s. " TRIGGER_REMEDY,
                       PQgetvalue(result, 0, COLUMN_FAULTY_TABLE));
    if (*known_digest != '\0' && strcmp(known_digest, digest) != 0)
        return pg_fail(connection, "a trigger or its table was altered, so a change may have had "
                                   "no notification");
    snprintf(known_digest, sizeof listener->worker->triggers_digest, "%s", digest);
    return true;
}

/* PostgreSQL delivers the notifications of all channels in the order of their commits. The one that
 * this session sends to itself therefore follows those of all earlier changes. */
static bool run_heartbeat(struct pg_listener *listener)
{
    struct pg_connection *connection = listener->connection;
    bool is_subscribed = connection->conn != NULL;
    char table[16];

    if (!pg_connect(connection, listener->options->conninfo)) return false;
    snprintf(listener->heartbeat_channel, sizeof listener->heartbeat_channel,
             "loomcache heartbeat %d", PQbackendPID(connection->conn));
    if (!is_subscribed && !subscribe(listener)) return false;
    snprintf(table, sizeof table, "%u", connection->prepared[PG_LOAD].table);
    PGresult *result =
        pg_query(connection, "send the heartbeat", heartbeat_sql,
                 (const char *[]){listener->channel, listener->heartbeat_channel, table, NULL});
    bool is_valid = result != NULL && check_heartbeat(listener, result);

    PQclear(result);
    while (is_valid) {
        drain_notifications(listener);
        if (listener->has_heartbeat) return true;
        is_valid = pg_check_deadline(connection) && pg_receive(connection);
    }
    return false;
}

void pg_listen(void *self, void *worker, struct loom_source_changes *changes)
{
    const struct pg_options *options = self;
    struct pg_connection *connection = &((struct pg_worker *)worker)->connection;
    struct pg_listener listener = {
        .options = options, .worker = worker, .connection = connection, .changes = changes};
    bool is_default = *options->channel == '\0';

    if (snprintf(listener.channel, sizeof listener.channel, "%s%s", is_default ? "loomcache_" : "",
                 is_default ? options->section_name : options->channel) > PG_CHANNEL_MAX_BYTES) {
        changes->failed(changes, "the name of the section is too long for a channel of PostgreSQL. "
                                 "Set the option 'channel'");
        return;
    }
    connection->deadline_ms = monotonic_now_ms() + changes->timeout_ms;
    connection->on_wait = drain_notifications;
    connection->on_wait_arg = &listener;
    if (!(changes->is_heartbeat ? run_heartbeat(&listener) : await_changes(&listener))) {
        pg_disconnect(connection);
        changes->failed(changes, "%s", connection->message);
    } else if (listener.n_changes > REPORTS_MAX) {
        changes->changed(changes, NULL, 0);
    }
    connection->on_wait = NULL;
    connection->on_wait_arg = NULL;
}
