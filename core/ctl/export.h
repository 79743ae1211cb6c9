/* export.h - every key of a node or cluster into an RDB file that Redis and Valkey load.
 *
 * It is not one moment's copy (walk.h).  The file has the oldest version that holds its values; it
 * is written as FILE.part, read back, synced and then named.  Memory: at most 64 bytes per key of
 * a database, since SCAN may bring a key twice, and a file that has one twice is not loaded.
 */
#ifndef CORE_CTL_EXPORT_H
#define CORE_CTL_EXPORT_H

#include "core/ctl/args.h"

/* export_run - `loomctl export FILE`, which must not exist. */
int export_run(struct link *link, const struct ctl_args *args, struct error *error);

#endif
