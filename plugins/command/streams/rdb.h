/* This header describes a stream in Redis' RDB format, which rdb_dump.c writes and rdb_restore.c
 * reads. "[2: ...]" marks fields that exist from RDB_STREAM_2 on.
 *
 *   stream     node count, nodes (each a raw ID and a listpack); length; last ID;
 *              [2: first ID, greatest deleted ID, entries added]; group count, groups
 *   group      name; last ID; [2: entries read]; pending count, pending entries (each a raw ID,
 *              delivery time and delivery count); consumer count, consumers
 *   consumer   name; seen time; [3: active time]; pending count, raw IDs
 *   listpack   live entry count, deleted entry count, name count, names, 0; entries
 *   entry      flags; ms and seq relative to the node's ID; the values, or a field count with
 *              names and values; the number of listpack items in this entry
 *
 * Redis 8.6 and 8.8 write encodings 4 and 5, which LoomCache reads but never writes. Encoding 4
 * ends with the idempotency state of XADD IDMP, which is discarded. In encoding 5, a group ends
 * with the pending entries that XNACK has detached from their consumers. That list must be empty,
 * because in LoomCache every pending entry has a consumer. */
#ifndef PLUGINS_COMMAND_STREAMS_RDB_H
#define PLUGINS_COMMAND_STREAMS_RDB_H

#include "plugins/command/common/rdb_value.h"
#include "plugins/command/streams/group.h"

enum rdb_stream_type {
    RDB_STREAM_1 = 15,
    RDB_STREAM_2 = 19,
    RDB_STREAM_3 = 21,
    RDB_STREAM_4 = 26,
    RDB_STREAM_5 = 27
};
enum { RDB_ENTRY_DELETED = 1, RDB_ENTRY_SAME_NAMES = 2 };

#endif
