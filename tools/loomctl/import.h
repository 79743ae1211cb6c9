/* An import loads the keys of an RDB file into a node or cluster with RESTORE.
 *
 * It replaces keys of the same name and keeps other keys, so a failed import can be run again. It
 * reports unsupported records on standard error, and fails because of them unless feed->partial is
 * set. It reports and skips empty collections. */
#ifndef TOOLS_LOOMCTL_IMPORT_H
#define TOOLS_LOOMCTL_IMPORT_H

#include "tools/loomctl/args.h"
#include "tools/loomctl/feed.h"
#include "tools/loomctl/input.h"

/* import_run() implements `loomctl import FILE`. It verifies the whole file before it sends the
 * first key. */
int import_run(struct link *link, const struct ctl_args *args, struct error *error);

/* import_keys() imports one RDB file, from the input's current position to the checksum, and
 * flushes the feed. The feed must have a progress bar, whose total is all_bytes, or unknown if that
 * is 0. *ret_stream_db receives stream_db of struct rdb_file. */
int import_keys(struct input *input, uint64_t all_bytes, struct feed *feed,
                uint64_t *ret_stream_db);

#endif
