/* This header declares the commands of loomctl, grouped by file. struct ctl_command in args.h
 * describes their common signature. */
#ifndef TOOLS_LOOMCTL_COMMANDS_H
#define TOOLS_LOOMCTL_COMMANDS_H

#include "tools/loomctl/cli/args.h"
#include "tools/loomctl/cli/print.h"

/* ---- help.c, completion.c: help and shell completion ----------------------------------------- */

int help_run(struct link *link, const struct ctl_args *args, struct error *error);
int completion_run(struct link *link, const struct ctl_args *args, struct error *error);
/* completion_offer() implements `loomctl __complete`. It reads the words up to the cursor from
 * standard input, one per line. It prints each offer as a line, with a tab and a description. */
void completion_offer(void);

/* ---- shutdown.c: stopping a node ------------------------------------------------------------- */

int shutdown_run(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- status.c: the status of one node -------------------------------------------------------- */

/* status_run() implements `loomctl status`. */
int status_run(struct link *link, const struct ctl_args *args, struct error *error);
/* status_watch() implements `loomctl watch`. It prints the status repeatedly
 * until the count is reached, an error occurs or standard output is closed. */
int status_watch(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- doctor.c: the findings of the health checks --------------------------------------------- */

/* doctor_run() prints the findings of all members, and returns LOOM_E_STATE if one is bad. The next
 * two functions format one element of the reply of LOOM.DOCTOR. */
int doctor_run(struct link *link, const struct ctl_args *args, struct error *error);
json_t *doctor_finding_json(const redisReply *finding);
void doctor_print_finding(const redisReply *finding);

/* ---- advise.c, trace.c: the advisor ---------------------------------------------------------- */

/* advise_run() implements `loomctl advise`. Too little traffic is not an error. */
int advise_run(struct link *link, const struct ctl_args *args, struct error *error);
/* trace_run() implements `loomctl trace FILE`. It records on every member of a cluster.
 * FILE must not exist. A signal ends the recording early, and keeps the file. */
int trace_run(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- top.c: hot keys, big keys and prefixes -------------------------------------------------- */

/* top_run() implements `loomctl top`. It refreshes a terminal until it is interrupted.
 * Otherwise it prints once, unless --interval or --count is given. */
int top_run(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- config.c: the origins of settings, and differences between nodes ------------------------ */

int config_show(struct link *link, const struct ctl_args *args, struct error *error);
int config_show_diff(struct link *link, const struct ctl_args *args, struct error *error);
/* config_run_set() sends CONFIG SET, and says where and for how long the change applies. */
int config_run_set(struct link *link, const struct ctl_args *args, struct error *error);
int config_run_reset(struct link *link, const struct ctl_args *args, struct error *error);
/* config_describe_change() returns that static text for a setting that has just been changed. */
const char *config_describe_change(struct link *link, const char *key);

/* ---- lists.c: commands that print tables ----------------------------------------------------- */

int list_plugins(struct link *link, const struct ctl_args *args, struct error *error);
int list_config(struct link *link, const struct ctl_args *args, struct error *error);
int list_history(struct link *link, const struct ctl_args *args, struct error *error);
int list_slowlog(struct link *link, const struct ctl_args *args, struct error *error);
int list_clients(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- plugin.c: creating and swapping plugins ------------------------------------------------- */

/* plugin_run_new() creates a directory KIND_NAME from the installed example of that kind. */
int plugin_run_new(struct link *link, const struct ctl_args *args, struct error *error);
/* plugin_run_swap() swaps a plugin on every member in sequence. It continues only when the previous
 * member has finished the swap and still responds. It stops at the first member that refuses or is
 * unreachable. */
int plugin_run_swap(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- cluster.c: cluster status and administration -------------------------------------------- */

int cluster_show_status(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_show_members(struct link *link, const struct ctl_args *args, struct error *error);
/* cluster_run_add() explains how a node joins, and prints the number of nodes that are joining. */
int cluster_run_add(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_run_drain(struct link *link, const struct ctl_args *args, struct error *error);
/* cluster_run_check() prints the results of the replica comparison, and returns LOOM_E_STATE while
 * one of the node's groups has diverged. */
int cluster_run_check(struct link *link, const struct ctl_args *args, struct error *error);
int cluster_run_recover(struct link *link, const struct ctl_args *args, struct error *error);
/* cluster_run_restart_lost(), in lost_groups.c, returns when every group has a leader again. */
int cluster_run_restart_lost(struct link *link, const struct ctl_args *args, struct error *error);
/* cluster_request_change() sends LOOM.CLUSTER with a subcommand that changes the membership table.
 * It repeats the request for up to 30 s while the membership group has no leader, or loses it. */
int cluster_request_change(struct link *link, const char *subcommand, const char *value,
                           struct error *error);

/* ---- groups.c: splitting the Raft groups ----------------------------------------------------- */

/* cluster_run_groups() implements `loomctl cluster groups N`. It returns when N groups have a
 * leader, which is before they have moved to their nodes. */
int cluster_run_groups(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- replicas.c: changing the number of voters ----------------------------------------------- */

/* cluster_run_replicas() implements `loomctl cluster replicas N`. It returns when the cluster has
 * stored the number, which is before the groups have changed their members. */
int cluster_run_replicas(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- backup.c, restore.c: backup and restore ------------------------------------------------- */

/* A backup is one file that holds one snapshot: its data files and its manifest. A
 * snapshot is consistent by itself, so the WAL is not needed. Both commands verify every block
 * before they report success. */

/* backup_run() implements `loomctl backup FILE`. It makes the node, or enough members of its
 * cluster, take a snapshot, and downloads the files. FILE must not exist, and appears only after it
 * has been verified. */
int backup_run(struct link *link, const struct ctl_args *args, struct error *error);
/* backup_confirm() implements `loomctl confirm-backup`, which sets the node's metric of the last
 * backup to the current time. */
int backup_confirm(struct link *link, const struct ctl_args *args, struct error *error);
/* backup_restore() implements `loomctl restore FILE DIR`. DIR must be empty or absent. */
int backup_restore(struct link *link, const struct ctl_args *args, struct error *error);
/* backup_check_restore() rejects the options that do not apply to the given form of restore. */
int backup_check_restore(const struct ctl_args *args, struct error *error);
/* restore_spool() replaces a pipe with a temporary file, so that the backup can be verified before
 * it is used. It leaves a file as it is. */
int restore_spool(int fd, const char *file, struct error *error);
/* restore_online() is backup_restore() without a directory. fd may be a pipe. */
int restore_online(int fd, const char *file, struct link *link, const struct ctl_args *args,
                   struct error *error);

/* ---- copy.c, follow.c, export.c: moving keys between servers --------------------------------- */

/* copy_run() implements `loomctl copy HOST:PORT`. The target's password is LOOMCTL_TARGET_PASSWORD
 * if that is set, and otherwise the source's password. */
int copy_run(struct link *link, const struct ctl_args *args, struct error *error);
/* These functions implement `loomctl import --from HOST:PORT`, without and with --verify.
 * follow_connect() opens a link with the variables that begin with LOOMCTL_SOURCE. Close the link
 * even if it fails. */
int follow_run(struct link *link, const struct ctl_args *args, struct error *error);
int verify_run(struct link *link, const struct ctl_args *args, struct error *error);
int follow_connect(struct link *link, const struct link_address *address, struct error *error);
/* export_run() implements `loomctl export FILE`. FILE must not exist. */
int export_run(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- source_letters.c, source_trigger.c: sources --------------------------------------------- */

int source_list(struct link *link, const struct ctl_args *args, struct error *error);
/* source_retry() returns 0 only if every chosen write has left the backlog without a new dead
 * letter. It removes a letter only after its write is pending again. */
int source_retry(struct link *link, const struct ctl_args *args, struct error *error);
int source_discard(struct link *link, const struct ctl_args *args, struct error *error);
/* source_check_letters() checks how the two previous commands choose their letters. */
int source_check_letters(const struct ctl_args *args, struct error *error);
int source_print_trigger(struct link *link, const struct ctl_args *args, struct error *error);

/* ---- audit.c: the audit log ------------------------------------------------------------------ */

/* audit_run_verify() implements `loomctl audit verify DIR`. It prints one line for each audit log,
 * with its anchor (the last sequence number and hash). It changes nothing, so the node may be
 * running. */
int audit_run_verify(struct link *link, const struct ctl_args *args, struct error *error);

#endif
