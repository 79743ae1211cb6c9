/* This file classifies PostgreSQL's errors (sqlstate.h). */
#include "sqlstate.h"

#include <string.h>

static const char *error_field(const PGresult *error, int field)
{
    const char *text = PQresultErrorField(error, field);

    return text != NULL ? text : "";
}

bool pg_error_is(const PGresult *error, const char *prefix)
{
    return strncmp(error_field(error, PG_DIAG_SQLSTATE), prefix, strlen(prefix)) == 0;
}

static bool rejects_row(const PGresult *error)
{
    /* This state reports a row that is too long for an index. However, it also reports that the
     * database refuses all writes because it has run out of transaction ids. */
    if (pg_error_is(error, "54000"))
        return *error_field(error, PG_DIAG_CONSTRAINT_NAME) != '\0' ||
               strcmp(error_field(error, PG_DIAG_SOURCE_FILE), "indextuple.c") == 0;
    if (pg_error_is(error, "2200H")) return false; /* A sequence is exhausted. */
    return pg_error_is(error, "22") ||             /* The data are invalid. */
           pg_error_is(error, "23") ||             /* A constraint is violated. */
           pg_error_is(error, "44");               /* A view's CHECK OPTION is violated. */
}

static bool may_concern_one_row(const PGresult *error)
{
    const char *function = error_field(error, PG_DIAG_SOURCE_FUNCTION);

    return pg_error_is(error, "55P03") || /* A lock is not available. */
           pg_error_is(error, "57014") || /* The statement has timed out. */
           pg_error_is(error, "40") ||    /* This is a deadlock or a serialization failure. */
           pg_error_is(error, "21") ||    /* A subquery has returned several rows. */
           pg_error_is(error, "27") ||    /* A trigger has changed the same row. */
           pg_error_is(error, "54001") || /* A recursion is too deep. */
           /* A function has raised the error. RAISE can choose any state. */
           pg_error_is(error, "P0") || pg_error_is(error, "2F") || pg_error_is(error, "38") ||
           pg_error_is(error, "39") || strcmp(function, "exec_stmt_raise") == 0 ||
           /* Row-level security shares its state with a missing permission for the table. */
           strcmp(function, "ExecWithCheckOptions") == 0;
}

enum loom_source_failure pg_error_reason(const PGresult *error)
{
    if (rejects_row(error)) return LOOM_SOURCE_REJECTED;
    return may_concern_one_row(error) ? LOOM_SOURCE_ROW_BUSY : LOOM_SOURCE_UNAVAILABLE;
}

/* The errors that libpq creates have no severity. */
bool pg_error_ends_session(const PGresult *error)
{
    return strcmp(error_field(error, PG_DIAG_SEVERITY_NONLOCALIZED), "ERROR") != 0;
}

bool pg_error_proves_rollback(const PGresult *error)
{
    /* A proxy or a foreign table reports a lost connection or an unknown result in these ways. */
    return !pg_error_ends_session(error) && !pg_error_is(error, "08") &&
           !pg_error_is(error, "40003") && !pg_error_is(error, "XX");
}

bool pg_error_needs_new_session(const PGresult *error)
{
    return pg_error_is(error, "25006") || /* The server is read-only, as after a failover. */
           pg_error_is(error, "26000") || /* The prepared statement no longer exists. */
           /* A column's type has changed since the statement was prepared. */
           pg_error_is(error, "0A000") || pg_error_is(error, "42804") ||
           pg_error_is(error, "42883");
}

void pg_error_describe(const PGresult *error, char ret[PG_MESSAGE_BYTES])
{
    const char *state = error_field(error, PG_DIAG_SQLSTATE);

    if (*state == '\0') snprintf(ret, PG_MESSAGE_BYTES, "%s", PQresultErrorMessage(error));
    else
        snprintf(ret, PG_MESSAGE_BYTES, "SQLSTATE %s: %s", state,
                 error_field(error, PG_DIAG_MESSAGE_PRIMARY));
}
