/* import.h - the keys of an RDB file into a node or cluster, by RESTORE.
 *
 * Keys of the same name are replaced and others stay, so an import that failed can be run again.
 * What LoomCache cannot hold is named on standard error, and is a failure unless feed->partial.
 */
#ifndef TOOLS_LOOMCTL_IMPORT_H
#define TOOLS_LOOMCTL_IMPORT_H

#include "tools/loomctl/args.h"
#include "tools/loomctl/feed.h"
#include "tools/loomctl/input.h"

/* import_run - `loomctl import FILE`.  The whole file is checked before the first key is sent. */
int import_run(struct link *link, const struct ctl_args *args, struct error *error);

/* import_keys - one RDB file from where input stands, to its checksum; flushed.  The feed has a
 * meter; all_bytes is for that, 0: not known.  *ret_stream_db: as in struct rdb_file. */
int import_keys(struct input *input, uint64_t all_bytes, struct feed *feed,
                uint64_t *ret_stream_db);

#endif
