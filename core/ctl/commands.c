/* commands.c - the table of commands, and those that say little. */
#include <stdio.h>

#include "core/ctl/args.h"
#include "core/ctl/audit.h"
#include "core/ctl/backup.h"
#include "core/ctl/cluster.h"
#include "core/ctl/copy.h"
#include "core/ctl/export.h"
#include "core/ctl/files.h"
#include "core/ctl/follow.h"
#include "core/ctl/import.h"
#include "core/ctl/link.h"
#include "core/ctl/lists.h"
#include "core/ctl/plugin.h"
#include "core/ctl/status.h"

static int print_done(const struct ctl_args *args, const char *text)
{
    if (args->json) puts("{\"ok\":true}");
    else puts(text);
    return 0;
}

static int run_ping(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *words[] = {"PING"};
    int rc = link_tell(link, 1, words, error);

    return rc == 0 ? print_done(args, "PONG") : rc;
}

static int run_config_set(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *words[] = {"CONFIG", "SET", args->words[0], args->words[1]};
    int rc = link_tell(link, 4, words, error);

    return rc == 0 ? print_done(args, "OK; until restart, unless you also say: config rewrite")
                   : rc;
}

static int run_config_rewrite(struct link *link, const struct ctl_args *args, struct error *error)
{
    const char *words[] = {"CONFIG", "REWRITE"};
    int rc = link_tell(link, 2, words, error);

    return rc == 0 ? print_done(args, "OK") : rc;
}

static int run_shutdown(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = link_shutdown(link, error);

    return rc == 0 ? print_done(args, "OK; the node has hung up and is stopping") : rc;
}

static int run_import(struct link *link, const struct ctl_args *args, struct error *error)
{
    if ((args->source != NULL) == (args->n_words == 1))
        return error_set(error, LOOM_E_CONFIG, "expected loomctl import %s",
                         args->command->operands);
    return args->source != NULL ? follow_run(link, args, error) : import_run(link, args, error);
}

#define ONLINE(name, operands, help, n_min, n_max, run)                                            \
    {name, operands, help, n_min, n_max, false, run}
#define OFFLINE(name, operands, help, n_min, n_max, run)                                           \
    {name, operands, help, n_min, n_max, true, run}

const struct ctl_command ctl_commands[] = {
    ONLINE("status", "", "node, memory, hit ratio, load on one screen", 0, 0, status_run),
    ONLINE("watch", "[SECONDS]", "status every 2 seconds, or SECONDS", 0, 1, status_watch),
    ONLINE("ping", "", "whether the node answers", 0, 0, run_ping),
    ONLINE("plugins", "", "the plugins that are loaded, their settings and counters", 0, 0,
           list_plugins),
    ONLINE("plugin swap", "KIND NAME", "another policy, discovery or exporter, node after node", 2,
           2, plugin_run_swap),
    ONLINE("config get", "PATTERN", "keys that match, such as 'storage.*'; passwords are not shown",
           1, 1, list_config),
    ONLINE("config set", "KEY VALUE", "change a key while the node runs", 2, 2, run_config_set),
    ONLINE("config rewrite", "", "write the node's configuration back to its file", 0, 0,
           run_config_rewrite),
    ONLINE("slowlog", "[COUNT]", "the newest slow commands, 10 or COUNT", 0, 1, list_slowlog),
    ONLINE("clients", "", "who is connected", 0, 0, list_clients),
    ONLINE("cluster status", "", "nodes, groups, who leads what, what is under way", 0, 0,
           cluster_show_status),
    ONLINE("cluster members", "", "the nodes", 0, 0, cluster_show_members),
    ONLINE("cluster add", "", "how a node joins, and whether one is joining", 0, 0,
           cluster_run_add),
    ONLINE("cluster remove", "NAME", "let a member leave for good; before it is stopped", 1, 1,
           cluster_run_remove),
    ONLINE("cluster transfer", "GROUP NAME", "hand a group's leadership to a member", 2, 2,
           cluster_run_transfer),
    ONLINE("cluster drain", "NAME [off]", "let a member lead nothing, before it is restarted", 1, 2,
           cluster_run_drain),
    ONLINE("cluster rebalance", "", "spread groups and leaders evenly", 0, 0,
           cluster_run_rebalance),
    ONLINE("cluster doctor", "", "what is wrong with the cluster; exit code 1 if something is", 0,
           0, cluster_run_doctor),
    ONLINE("cluster check", "", "whether the node's data differ from others', and the evidence", 0,
           0, cluster_run_check),
    ONLINE("cluster scrub", "", "compare all data among the members now", 0, 0, cluster_run_scrub),
    ONLINE("cluster reinstall", "GROUP NAME", "where no majority agrees: take that member's copy",
           2, 2, cluster_run_reinstall),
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
    {NULL, NULL, NULL, 0, 0, false, NULL},
};
