/* plugin.h - loomctl plugin: a new one's skeleton, and a swap at one node after the other. */
#ifndef CORE_CTL_PLUGIN_H
#define CORE_CTL_PLUGIN_H

#include "core/ctl/args.h"

/* plugin_run_new - a folder KIND_NAME, made of the installed example of that kind. */
int plugin_run_new(struct link *link, const struct ctl_args *args, struct error *error);
/* plugin_run_swap - at every member; the next begins when the last has moved all its entries and
 * still answers.  It stops at the first that refuses or is gone. */
int plugin_run_swap(struct link *link, const struct ctl_args *args, struct error *error);

#endif
