/* commands.h - the commands of loomctl, file by file; see args.h for their shape. */
#ifndef TOOLS_LOOMCTL_COMMANDS_H
#define TOOLS_LOOMCTL_COMMANDS_H

#include "tools/loomctl/args.h"

/* ---- status.c: what one node is and does right now, on one screen ---------------------------- */

/* status_run - `loomctl status`. */
int status_run(struct link *link, const struct ctl_args *args, struct error *error);
/* status_watch - `loomctl watch [SECONDS] [--count N]`: the same again and again; ends with the
 * count, with an error, or when standard output is closed. */
int status_watch(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- lists.c: those that print tables -------------------------------------------------------- */

int list_plugins(struct link *link, const struct ctl_args *args, struct error *error);
int list_config(struct link *link, const struct ctl_args *args, struct error *error);
int list_slowlog(struct link *link, const struct ctl_args *args, struct error *error);
int list_clients(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- plugin.c: a new one's skeleton, and a swap at one node after the other ------------------ */

/* plugin_run_new - a folder KIND_NAME, made of the installed example of that kind. */
int plugin_run_new(struct link *link, const struct ctl_args *args, struct error *error);
/* plugin_run_swap - at every member; the next begins when the last has moved all its entries and
 * still answers.  It stops at the first that refuses or is gone. */
int plugin_run_swap(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- cluster.c: how the cluster is, and what operators ask of it ----------------------------- */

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

/* ---- backup.c, restore.c: a node's data, carried away and brought back ----------------------- */

/* A backup is the newest snapshot of a node, files and manifest, in one file: the cut is consistent
 * by itself, the log is not needed.  Both commands check every block before they say that it is
 * done. */

/* backup_run - `loomctl backup FILE`: has the node take a snapshot and fetches it.  FILE must not
 * exist; it appears when it is whole and has been read back. */
int backup_run(struct link *link, const struct ctl_args *args, struct error *error);
/* backup_restore - `loomctl restore FILE DIR`: DIR must be empty or absent. */
int backup_restore(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- copy.c, follow.c, export.c: keys on their way in and out -------------------------------- */

/* copy_run - `loomctl copy HOST PORT`.  The target's password is LOOMCTL_TARGET_PASSWORD, or else
 * the source's. */
int copy_run(struct link *link, const struct ctl_args *args, struct error *error);
/* follow_run - `loomctl import --from HOST:PORT`.  The source's password is
 * LOOMCTL_SOURCE_PASSWORD. */
int follow_run(struct link *link, const struct ctl_args *args, struct error *error);
/* export_run - `loomctl export FILE`, which must not exist. */
int export_run(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- audit.c: a node's audit record ---------------------------------------------------------- */

/* audit_run_verify - `loomctl audit verify DIR [--key-file FILE] [--anchor LIST] [--partial]`: a
 * line for each chain, with its anchor.  It changes nothing, and the node may run. */
int audit_run_verify(struct link *link, const struct ctl_args *args, struct error *error);

#endif
