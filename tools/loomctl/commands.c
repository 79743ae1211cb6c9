/* This file holds the table of loomctl's commands, and implements the simplest of them. */

#include "tools/loomctl/commands.h"
#include "tools/loomctl/args.h"
#include "tools/loomctl/files.h"
#include "tools/loomctl/import.h"
#include "tools/loomctl/link.h"
#include "tools/loomctl/print.h"

static int run_simple(struct link *link, const struct ctl_args *args, struct error *error)
{
    const struct ctl_command *command = args->command;
    const char *words[2 + CTL_WORDS_MAX + 1] = {command->server_command[0],
                                                command->server_command[1]};
    int n = words[1] != NULL ? 2 : 1;

    for (int i = 0; i < args->n_words; i++) words[n++] = args->words[i];
    int rc = link_run(link, words, error);

    return rc == 0 ? print_done(args->json, command->done) : rc;
}

static int run_shutdown(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = link_shutdown(link, error);

    return rc == 0
               ? print_done(args->json, "OK. The node closed the connection and is shutting down.")
               : rc;
}

static int run_import(struct link *link, const struct ctl_args *args, struct error *error)
{
    if ((args->source != NULL) == (args->n_words == 1))
        return error_set(error, LOOM_E_CONFIG, "invalid arguments: expected loomctl import %s",
                         args->command->operands);
    return args->source != NULL ? follow_run(link, args, error) : import_run(link, args, error);
}

#define ONLINE(name, operands, help, n_min, n_max, run)                                            \
    {name, operands, help, n_min, n_max, false, run, {NULL}, NULL}
#define OFFLINE(name, operands, help, n_min, n_max, run)                                           \
    {name, operands, help, n_min, n_max, true, run, {NULL}, NULL}
#define SIMPLE(name, operands, help, n, command, subcommand, done)                                 \
    {name, operands, help, n, n, false, run_simple, {command, subcommand}, done}

const struct ctl_command ctl_commands[] = {
    ONLINE("status", "", "show the node's memory, hit ratio and load", 0, 0, status_run),
    ONLINE("watch", "[SECONDS]", "show the status every SECONDS (default 2)", 0, 1, status_watch),
    ONLINE("advise", "", "estimate the misses of other policies and limits, and recommend one", 0,
           0, advise_run),
    ONLINE("trace", "FILE [SECONDS]",
           "record sampled key hashes for SECONDS (default 60), for loomcache-check", 1, 2,
           trace_run),
    ONLINE("top", "[SECONDS]", "show the hot keys, big keys and key prefixes; live on a terminal",
           0, 1, top_run),
    SIMPLE("ping", "", "check that the node responds", 0, "PING", NULL, "PONG"),
    ONLINE("plugins", "", "list the loaded plugins with their options and counters", 0, 0,
           list_plugins),
    ONLINE("plugin swap", "KIND NAME",
           "replace the eviction, discovery or exporter plugin on each node", 2, 2,
           plugin_run_swap),
    ONLINE("config get", "PATTERN", "show matching settings, such as 'storage.*', except passwords",
           1, 1, list_config),
    SIMPLE("config set", "KEY VALUE", "change a setting on the running node", 2, "CONFIG", "SET",
           "OK. The change lasts until a restart. To keep it, run: loomctl config rewrite"),
    SIMPLE("config rewrite", "", "write the node's current settings to its configuration file", 0,
           "CONFIG", "REWRITE", "OK"),
    ONLINE("slowlog", "[COUNT]", "show the COUNT most recent slow commands (default 10)", 0, 1,
           list_slowlog),
    ONLINE("clients", "", "list the connected clients", 0, 0, list_clients),
    ONLINE("cluster status", "", "show the nodes, Raft groups, leaders and operations in progress",
           0, 0, cluster_show_status),
    ONLINE("cluster members", "", "list the members of the cluster", 0, 0, cluster_show_members),
    ONLINE("cluster add", "", "explain how to add a node, and count the nodes that are joining", 0,
           0, cluster_run_add),
    SIMPLE("cluster remove", "NAME", "remove a member permanently; run this before you stop it", 1,
           "LOOM.CLUSTER", "REMOVE",
           "OK. Its Raft groups are moving to other nodes. Stop it when loomctl cluster status "
           "no longer lists it."),
    ONLINE("cluster groups", "N", "split the Raft groups until there are N, to use more nodes", 1,
           1, cluster_run_groups),
    SIMPLE("cluster transfer", "GROUP NAME", "transfer the leadership of a Raft group to a member",
           2, "LOOM.CLUSTER", "TRANSFER", "OK. Check the result with: loomctl cluster status"),
    ONLINE("cluster replicas", "N", "change the number of voters of each Raft group", 1, 1,
           cluster_run_replicas),
    ONLINE("cluster drain", "NAME [off]",
           "move all leaderships away from a member, for example before a restart", 1, 2,
           cluster_run_drain),
    SIMPLE("cluster rebalance", "", "spread Raft groups and leaders evenly over the nodes", 0,
           "LOOM.CLUSTER", "REBALANCE",
           "OK. Rebalancing continues in the background. Follow it with: loomctl cluster status"),
    ONLINE("cluster doctor", "", "diagnose the cluster; the exit code is 1 if there is a problem",
           0, 0, cluster_run_doctor),
    ONLINE("cluster check", "", "show whether this node's data differs from the other replicas", 0,
           0, cluster_run_check),
    SIMPLE("cluster scrub", "", "start a comparison of all data between the replicas", 0,
           "LOOM.CLUSTER", "SCRUB", "OK. See each node's result with: loomctl cluster check"),
    SIMPLE("cluster reinstall", "GROUP NAME",
           "replace a group's replicas with one member's copy, if no majority agrees", 2,
           "LOOM.CLUSTER", "REINSTALL",
           "OK. The copy continues in the background. Follow it with: loomctl cluster check"),
    ONLINE("cluster recover", "--unsafe",
           "force a new cluster after the permanent loss of a majority", 0, 0, cluster_run_recover),
    ONLINE("cluster restart-lost", "--unsafe",
           "restart without keys the Raft groups whose replicas are all lost", 0, 0,
           cluster_run_restart_lost),
    ONLINE("shutdown", "", "stop the node", 0, 0, run_shutdown),
    ONLINE("backup", "FILE", "back up the node or cluster to a new file, or to a pipe if FILE is -",
           1, 1, backup_run),
    ONLINE("confirm-backup", "", "record that a backup made with --unconfirmed is safely stored", 0,
           0, backup_confirm),
    ONLINE("copy", "HOST PORT", "copy all keys of all databases to another node or cluster", 2, 2,
           copy_run),
    ONLINE("import", "FILE | --from HOST:PORT",
           "import keys from an RDB file, or from a running Redis or Valkey server", 0, 1,
           run_import),
    ONLINE("export", "FILE", "write all keys to a new RDB file for Redis or Valkey", 1, 1,
           export_run),
    OFFLINE("plugin new", "KIND NAME", "create a directory with the source of a new plugin", 2, 2,
            plugin_run_new),
    OFFLINE("restore", "FILE [DIR]",
            "restore a backup into the running cluster, or into an empty DIR; FILE may be -", 1, 2,
            backup_restore),
    OFFLINE("audit verify", "DIR", "check the audit log in DIR (audit.dir) for tampering", 1, 1,
            audit_run_verify),
    OFFLINE("wal verify", "[DIR | FILE]",
            "verify the write-ahead log (WAL) and snapshots in DIR, or a backup file", 0, 1,
            files_verify),
    OFFLINE("wal show", "[DIR]", "print the frames of the WAL, one per line", 0, 1, files_show),
    OFFLINE("wal repair", "DIR --truncate-at SEGMENT:OFFSET",
            "truncate the WAL at that position; the node must be stopped", 1, 1, files_repair),
    {0},
};
