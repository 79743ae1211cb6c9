/* audit.h - the command of loomctl about a node's audit record; see args.h for its shape. */
#ifndef CORE_CTL_AUDIT_H
#define CORE_CTL_AUDIT_H

#include "core/ctl/args.h"

/* audit_run_verify - `loomctl audit verify DIR [--key-file FILE] [--anchor LIST] [--partial]`: a
 * line for each chain, with its anchor.  It changes nothing, and the node may run. */
int audit_run_verify(struct link *link, const struct ctl_args *args, struct error *error);

#endif
