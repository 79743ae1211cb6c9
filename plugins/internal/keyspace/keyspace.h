/* The keyspace plugin implements the commands that work on keys of any type.
 *
 * The command tables do not depend on core/server, so tools and tests can register them without a
 * server.
 *
 * Thread: the functions run inside a command, while the partition of its first key is locked. */
#ifndef PLUGINS_INTERNAL_KEYSPACE_KEYSPACE_H
#define PLUGINS_INTERNAL_KEYSPACE_KEYSPACE_H

#include "core/command/command.h"
#include "core/store/pool.h"

extern const struct command keyspace_key_commands[];
extern const struct command keyspace_expire_commands[];
extern const struct command keyspace_scan_commands[];
extern const struct command keyspace_dump_commands[];
extern const struct command keyspace_object_commands[];
extern const struct command keyspace_restoring_commands[];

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
enum payload_use {
    PAYLOAD_OF_DUMP,
    PAYLOAD_OF_BACKUP, /* Types with dump() are accepted too. */
    PAYLOAD_APPENDED   /* The same, and the chunks continue the key's object. */
};
int restore_plugin_value(struct call *call, struct loom_slice rdb, enum payload_use use);

#endif
