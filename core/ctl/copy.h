/* copy.h - every key of one node or cluster to another, as a client would do it: SCAN, DUMP, PTTL,
 * RESTORE.  So the two may differ in anything, above all in their number of groups.
 *
 * It is no snapshot: what is written to the source meanwhile may be missed.  Keys of the same name
 * are replaced, so a copy that failed can be run again.
 */
#ifndef CORE_CTL_COPY_H
#define CORE_CTL_COPY_H

#include "core/ctl/args.h"

/* copy_run - `loomctl copy HOST PORT`.  The target's password is LOOMCTL_TARGET_PASSWORD, or else
 * the source's. */
int copy_run(struct link *link, const struct ctl_args *args, struct error *error);

#endif
