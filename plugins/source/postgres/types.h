/* These are the types of PostgreSQL that need special treatment.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_SOURCE_POSTGRES_TYPES_H
#define PLUGINS_SOURCE_POSTGRES_TYPES_H

#include <libpq-fe.h>

/* The ids of built-in types never change, but libpq's headers do not define them. */
enum {
    OID_INFERRED = 0,
    OID_BOOLEAN = 16,
    OID_BYTEA = 17,
    OID_BIGINT = 20,
    OID_SMALLINT = 21,
    OID_INTEGER = 23,
    OID_CHARACTER = 1042,
    OID_NUMERIC = 1700,
    OID_VOID = 2278,
    OID_UUID = 2950,
    OID_FIRST_USER_DEFINED = 16384
};

/* pg_why_misspelled() returns NULL if PostgreSQL prints this id as it is, and otherwise a message.
 * Another spelling would be a second key for the row, which no write or notification reaches. */
const char *pg_why_misspelled(Oid type, const char *id);

#endif
