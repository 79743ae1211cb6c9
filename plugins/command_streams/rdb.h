/* rdb.h - a stream in Redis' RDB, as rdb_dump.c writes it and rdb_restore.c reads it.
 *
 *   stream     how many nodes, each a raw id and a listpack; length; last id;
 *              [2: first id, greatest deleted id, entries added]; how many groups
 *   group      name; last id; [2: entries read]; how many pending entries, each a raw id, a time
 *              and a count; how many consumers
 *   consumer   name; seen time; [3: active time]; how many pending entries, each a raw id
 *   listpack   live entries, deleted entries, how many names, the names, 0; then entries
 *   entry      flags; ms and seq less the node's; the values, or how many fields and their names
 *              and values; how many items these were
 *
 * Redis 8.6 and 8.8 write 4 and 5, which are only read.  4 ends with what XADD's IDMP remembers:
 * that is left out.  In 5 a group ends with the entries that XNACK took from their consumers: there
 * must be none, since here every pending entry has one.
 */
#ifndef PLUGINS_COMMAND_STREAMS_RDB_H
#define PLUGINS_COMMAND_STREAMS_RDB_H

#include "plugins/command_streams/group.h"
#include "plugins/common/collection/rdb_value.h"

enum rdb_stream_type {
    RDB_STREAM_1 = 15,
    RDB_STREAM_2 = 19,
    RDB_STREAM_3 = 21,
    RDB_STREAM_4 = 26,
    RDB_STREAM_5 = 27
};
enum { RDB_ENTRY_DELETED = 1, RDB_ENTRY_SAME_NAMES = 2 };

#endif
