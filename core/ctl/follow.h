/* follow.h - a running Redis or Valkey, followed as its replica until control-C.
 *
 *   PSYNC ? -1  ->  +FULLRESYNC id offset, an RDB file ($length, or $EOF:mark ... mark), commands
 *
 * An offset is acknowledged when the target has done all before it, so WAIT at the source waits for
 * the target.  Control-C ends it once the target has what the source had then.  A lost connection
 * or a command that the target refuses ends it with a failure: it cannot be resumed.
 */
#ifndef CORE_CTL_FOLLOW_H
#define CORE_CTL_FOLLOW_H

#include "core/ctl/args.h"

/* follow_run - `loomctl import --from HOST:PORT`.  The source's password is
 * LOOMCTL_SOURCE_PASSWORD. */
int follow_run(struct link *link, const struct ctl_args *args, struct error *error);

#endif
