/* cluster.h - loomctl cluster: how the cluster is, and what operators ask of it. */
#ifndef CORE_CTL_CLUSTER_H
#define CORE_CTL_CLUSTER_H

#include "core/ctl/args.h"

int cluster_show_status(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_show_members(struct link *link, const struct ctl_args *args, struct error *error);
/* cluster_run_add - nodes come by themselves: says how, and who is coming. */
int cluster_run_add(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_run_drain(struct link *link, const struct ctl_args *args, struct error *error);
/* cluster_run_doctor - LOOM_E_STATE when something is bad: the exit code says so, too. */
int cluster_run_doctor(struct link *link, const struct ctl_args *args, struct error *error);
/* cluster_run_check - likewise, while a group of the node differs. */
int cluster_run_check(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_run_recover(struct link *link, const struct ctl_args *args, struct error *error);

#endif
