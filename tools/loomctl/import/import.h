/* An import loads an RDB file or an append-only file (AOF) into a node or cluster.
 *
 * The keys of an RDB file replace keys of the same name, so a failed import can be run again. The
 * commands of an AOF are replayed (replay.h), which needs an empty target. Unsupported records and
 * commands are reported on standard error, and fail the import unless feed->partial is set. Empty
 * collections are reported and skipped. */
#ifndef TOOLS_LOOMCTL_IMPORT_IMPORT_H
#define TOOLS_LOOMCTL_IMPORT_IMPORT_H

#include "tools/loomctl/import/replay.h"

/* import_run() implements `loomctl import PATH` (see aof.h). It checks all files before it sends
 * the first key. */
int import_run(struct link *link, const struct ctl_args *args, struct error *error);

/* import_keys() imports one RDB file, from the input's current position to the checksum, and
 * flushes the feed. The feed must have a progress bar, whose total is all_bytes, or unknown if that
 * is 0. hold is NULL if no commands follow. *ret_stream_db receives stream_db of struct
 * rdb_file. */
int import_keys(struct input *input, uint64_t all_bytes, struct feed *feed, struct hold *hold,
                uint64_t *ret_stream_db);

#endif
