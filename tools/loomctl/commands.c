/* This file holds the table of loomctl's commands, and implements the simplest of them. */

#include "tools/loomctl/commands.h"
#include "tools/loomctl/args.h"
#include "tools/loomctl/files.h"
#include "tools/loomctl/import.h"
#include "tools/loomctl/link.h"
#include "tools/loomctl/print.h"

static int run_tell(struct link *link, const struct ctl_args *args, struct error *error)
{
    const struct ctl_command *command = args->command;
    const char *words[2 + CTL_WORDS_MAX + 1] = {command->tell[0], command->tell[1]};
    int n = words[1] != NULL ? 2 : 1;

    for (int i = 0; i < args->n_words; i++) words[n++] = args->words[i];
    int rc = link_tell(link, words, error);

    return rc == 0 ? print_done(args->json, command->done) : rc;
}

static int run_shutdown(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = link_shutdown(link, error);

    return rc == 0 ? print_done(args->json, "OK; the node has hung up and is stopping") : rc;
}

static int run_import(struct link *link, const struct ctl_args *args, struct error *error)
{
    if ((args->source != NULL) == (args->n_words == 1))
        return error_set(error, LOOM_E_CONFIG, "expected loomctl import %s",
                         args->command->operands);
    return args->source != NULL ? follow_run(link, args, error) : import_run(link, args, error);
}

#define ONLINE(name, operands, help, n_min, n_max, run)                                            \
    {name, operands, help, n_min, n_max, false, run, {NULL}, NULL}
#define OFFLINE(name, operands, help, n_min, n_max, run)                                           \
    {name, operands, help, n_min, n_max, true, run, {NULL}, NULL}
#define TELL(name, operands, help, n, command, subcommand, done)                                   \
    {name, operands, help, n, n, false, run_tell, {command, subcommand}, done}

const struct ctl_command ctl_commands[] = {
    ONLINE("status", "", "node, memory, hit ratio, load on one screen", 0, 0, status_run),
    ONLINE("watch", "[SECONDS]", "status every 2 seconds, or SECONDS", 0, 1, status_watch),
    TELL("ping", "", "whether the node answers", 0, "PING", NULL, "PONG"),
    ONLINE("plugins", "", "the plugins that are loaded, their settings and counters", 0, 0,
           list_plugins),
    ONLINE("plugin swap", "KIND NAME", "another policy, discovery or exporter, node after node", 2,
           2, plugin_run_swap),
    ONLINE("config get", "PATTERN", "keys that match, such as 'storage.*'; passwords are not shown",
           1, 1, list_config),
    TELL("config set", "KEY VALUE", "change a key while the node runs", 2, "CONFIG", "SET",
         "OK; until restart, unless you also say: config rewrite"),
    TELL("config rewrite", "", "write the node's configuration back to its file", 0, "CONFIG",
         "REWRITE", "OK"),
    ONLINE("slowlog", "[COUNT]", "the newest slow commands, 10 or COUNT", 0, 1, list_slowlog),
    ONLINE("clients", "", "who is connected", 0, 0, list_clients),
    ONLINE("cluster status", "", "nodes, groups, who leads what, what is under way", 0, 0,
           cluster_show_status),
    ONLINE("cluster members", "", "the nodes", 0, 0, cluster_show_members),
    ONLINE("cluster add", "", "how a node joins, and whether one is joining", 0, 0,
           cluster_run_add),
    TELL("cluster remove", "NAME", "let a member leave for good; before it is stopped", 1,
         "LOOM.CLUSTER", "REMOVE",
         "OK; its groups go to others now: loomctl cluster status shows when it may be stopped"),
    TELL("cluster transfer", "GROUP NAME", "hand a group's leadership to a member", 2,
         "LOOM.CLUSTER", "TRANSFER", "OK; it stays there for a while: loomctl cluster status"),
    ONLINE("cluster drain", "NAME [off]", "let a member lead nothing, before it is restarted", 1, 2,
           cluster_run_drain),
    TELL("cluster rebalance", "", "spread groups and leaders evenly", 0, "LOOM.CLUSTER",
         "REBALANCE", "OK; it goes on by itself: loomctl cluster status"),
    ONLINE("cluster doctor", "", "what is wrong with the cluster; exit code 1 if something is", 0,
           0, cluster_run_doctor),
    ONLINE("cluster check", "", "whether the node's data differ from others', and the evidence", 0,
           0, cluster_run_check),
    TELL("cluster scrub", "", "compare all data among the members now", 0, "LOOM.CLUSTER", "SCRUB",
         "OK; each node says what it found: loomctl cluster check"),
    TELL("cluster reinstall", "GROUP NAME", "where no majority agrees: take that member's copy", 2,
         "LOOM.CLUSTER", "REINSTALL", "OK; it goes on by itself: loomctl cluster check"),
    ONLINE("cluster recover", "--unsafe",
           "let one node go on alone when a majority is lost for good", 0, 0, cluster_run_recover),
    ONLINE("shutdown", "", "stop the node", 0, 0, run_shutdown),
    ONLINE("backup", "FILE", "everything the node holds now, into a new file", 1, 1, backup_run),
    ONLINE("copy", "HOST PORT", "every key of every database to another node or cluster", 2, 2,
           copy_run),
    ONLINE("import", "FILE | --from HOST:PORT",
           "the keys of a Redis or Valkey: from its RDB file, or live", 0, 1, run_import),
    ONLINE("export", "FILE", "every key into a new RDB file, for Redis or Valkey", 1, 1,
           export_run),
    OFFLINE("plugin new", "KIND NAME", "a folder with a plugin that builds, to begin with", 2, 2,
            plugin_run_new),
    OFFLINE("restore", "FILE DIR", "a backup into an empty folder, for a node to start with", 2, 2,
            backup_restore),
    OFFLINE("audit verify", "DIR", "whether the audit record in audit.dir has been edited", 1, 1,
            audit_run_verify),
    OFFLINE("wal verify", "[DIR | FILE]", "read and check all of a node's folder, or of a backup",
            0, 1, files_verify),
    OFFLINE("wal show", "[DIR]", "the log's frames, one per line", 0, 1, files_show),
    OFFLINE("wal repair", "DIR --truncate-at SEGMENT:OFFSET",
            "drop the log from there on; the node must be stopped", 1, 1, files_repair),
    {0},
};
