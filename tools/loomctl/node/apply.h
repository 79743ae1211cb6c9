/* These functions change the configuration of every member through LOOM.APPLY, and warn before a
 * limit is lowered. A standalone node counts as the only member. */
#ifndef TOOLS_LOOMCTL_NODE_APPLY_H
#define TOOLS_LOOMCTL_NODE_APPLY_H

#include "tools/loomctl/cli/confirm.h"

/* apply_reload() implements `loomctl reload`. */
int apply_reload(struct link *link, const struct ctl_args *args, struct error *error);

/* apply_set() implements `loomctl config set --all`, after the confirmation. For a cluster-wide
 * setting, it changes and prints nothing, and returns APPLY_CLUSTER_WIDE. */
#define APPLY_CLUSTER_WIDE 2
int apply_set(struct link *link, const struct ctl_args *args, struct error *error);

/* apply_warn_of_limit() adds the evictions that `loomctl config set` may cause in a cluster to
 * the effects, and then requires confirmation. It returns true if it did. */
bool apply_warn_of_limit(struct link *link, const struct ctl_args *args,
                         struct confirmation *confirmation);

/* apply_names_limit() returns true for the LoomCache or Redis name of a limit. It serves only where
 * the node has not been asked, or has not answered. */
bool apply_names_limit(const char *key);

#endif
