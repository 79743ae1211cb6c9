/* This header describes a connection in the format of CLIENT LIST, which ACL LOG uses too. */
#ifndef PLUGINS_INTERNAL_COMMON_CONN_DESCRIBE_H
#define PLUGINS_INTERNAL_COMMON_CONN_DESCRIBE_H

#include "core/server/conn.h"

/* conn_describe() writes the connection's line for CLIENT LIST, without a newline, and returns its
 * length. Any thread may call it while holding the loop's conns_lock. */
size_t conn_describe(struct conn *conn, char *at, size_t capacity);
/* conn_flags() writes the letters of the "flags" field of CLIENT LIST, and returns ret. */
#define CONN_FLAGS_BYTES 8
const char *conn_flags(const struct conn *conn, char ret[CONN_FLAGS_BYTES]);

#endif
