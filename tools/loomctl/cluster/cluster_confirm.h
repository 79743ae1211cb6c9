/* These functions are the confirmations (confirm.h) of the cluster commands. The node validates
 * each request with the CHECK form of LOOM.CLUSTER, so the operator is never asked in vain. Each
 * function returns 0 if the command may proceed. */
#ifndef TOOLS_LOOMCTL_CLUSTER_CLUSTER_CONFIRM_H
#define TOOLS_LOOMCTL_CLUSTER_CLUSTER_CONFIRM_H

#include "tools/loomctl/cli/args.h"

int cluster_confirm_remove(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_confirm_replicas(struct link *link, const struct ctl_args *args, uint64_t n,
                             struct error *error);
int cluster_confirm_reinstall(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_confirm_recover(struct link *link, const struct ctl_args *args, struct error *error);
/* `groups` is the reply to RESTART-LOST CHECK. */
int cluster_confirm_restart(struct link *link, const struct ctl_args *args,
                            const redisReply *groups, struct error *error);

#endif
