/* These functions call a data type (loomcache/type.h) for DUMP, RESTORE and OBJECT ENCODING.
 * Thread: the one that runs the call, which holds the lock of the key's partition. */
#ifndef PLUGINS_INTERNAL_KEYSPACE_TYPE_CALL_H
#define PLUGINS_INTERNAL_KEYSPACE_TYPE_CALL_H

#include "core/command/command_api.h"

/* type_call_encoding() and type_call_dump() call the type's encoding() or dump() for key 0 of
 * the call, which must hold a value of that type. dump() must not be NULL. On failure, they write
 * an error reply and return NULL or a negative code. */
const char *type_call_encoding(struct call *call, const struct loom_type *type);
int type_call_dump(struct call *call, const struct loom_type *type, struct loom_writer *to,
                   uint16_t *ret_rdb_version);
/* type_call_dump_begun() calls dump() in a call that the caller has begun, and ends that call. It
 * returns the result of dump(). */
int type_call_dump_begun(struct command_api_call *api, const struct loom_type *type,
                         struct loom_writer *to);
/* type_call_restore() stores the RDB-encoded value in key 0. It tries the restore() function of
 * each type until one recognizes the data. On failure, it writes an error reply and returns a
 * negative code. */
int type_call_restore(struct call *call, struct loom_slice rdb);

#endif
