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

bool pg_error_rejects_row(const PGresult *error)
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

bool pg_error_needs_new_session(const PGresult *error)
{
    return strcmp(error_field(error, PG_DIAG_SEVERITY_NONLOCALIZED), "ERROR") != 0 ||
           pg_error_is(error, "25006") || /* The server is read-only, as after a failover. */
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
