/* The keyspace plugin implements the commands that work on keys of any type.
 *
 * The command tables do not depend on core/server, so tools and tests can register them without a
 * server.
 *
 * Thread: the functions run inside a command, while the partition of its first key is locked. */
#ifndef PLUGINS_INTERNAL_KEYSPACE_KEYSPACE_H
#define PLUGINS_INTERNAL_KEYSPACE_KEYSPACE_H

#include "core/command/command.h"
#include "core/store/object.h"
#include "core/store/pool.h"

extern const struct command keyspace_key_commands[];
extern const struct command keyspace_expire_commands[];
extern const struct command keyspace_scan_commands[];
extern const struct command keyspace_dump_commands[];
extern const struct command keyspace_object_commands[];
extern const struct command keyspace_restoring_commands[];

/* This is true if the launcher was asked for more databases than there are. Redis would then have
 * had no error, so its exact text need not be kept. It is set during startup. */
extern bool keyspace_lacks_databases;

/* restoring_tick() ends the phases of a restore. One thread calls it periodically, without locks
 * and with a struct that is initially zero. */
struct restoring {
    uint64_t stamp, age_ms;
    int64_t cluster_items; /* The size of the cluster at the end of the restore. */
    struct restored_amount {
        int64_t used, max;
    } bytes[STORE_POOLS], items[STORE_POOLS];
};
void restoring_tick(struct restoring *restoring, struct store *store, uint64_t every_ms);

/* command_memory_usage() runs MEMORY USAGE, for the plugin that registers MEMORY. */
void command_memory_usage(struct call *call);
/* command_encoding() returns the name of the encoding that Redis would have chosen for e, which is
 * key 0 of the call. The caller does not free it. NULL means that an error reply was written. */
const char *command_encoding(struct call *call, loom_entry *e);

/* These functions implement DUMP and RESTORE for key 0 if its type has no dump(). `rdb` begins with
 * RDB_PLUGIN_HEAD. On failure, they write an error reply and return a negative code. */
int dump_plugin_value(struct call *call, const struct loom_type *type, struct loom_writer *to);
/* dump_plugin_encode() is the part of dump_plugin_value() that needs no lock. `packed` counts if
 * object is NULL. It returns 0 or LOOM_E_NOMEM. */
int dump_plugin_encode(const struct loom_type *type, const struct object *object,
                       struct loom_slice packed, struct loom_writer *to);
#define DUMP_NEEDS_VALIDATE "RESTORE could not validate it. Add validate() to the type"
enum payload_use {
    PAYLOAD_OF_DUMP,
    PAYLOAD_OF_BACKUP, /* Types with dump() are accepted too. */
    PAYLOAD_APPENDED   /* The same, and the chunks continue the key's object. */
};
int restore_plugin_value(struct call *call, struct loom_slice rdb, enum payload_use use);

/* A value other than a string, of which the caller has a reference or a copy. */
struct detached_value {
    struct store *store;
    struct loom_slice name;
    const struct loom_type *type;
    const struct object *object; /* NULL if the value is in `packed`. */
    struct loom_slice packed;
    uint64_t expires_ms, now_ms; /* The node's clock is skew_ms ahead of the system's. */
    int64_t skew_ms;
    const char *server; /* The server that should be able to load it: "redis" or "valkey". */
};
/* dump_detached() writes the value as DUMP does, without the trailer. It returns the oldest RDB
 * version that has the encoding, or a negative code. Thread: any, without a lock. */
int dump_detached(const struct detached_value *value, struct loom_writer *to, struct error *error);

#endif
