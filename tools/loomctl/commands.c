/* This file holds the table of loomctl's commands, and implements the simplest of them. */

#include "tools/loomctl/commands.h"
#include "tools/loomctl/cli/args.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/client/link.h"
#include "tools/loomctl/cluster/cluster_confirm.h"
#include "tools/loomctl/import/import.h"
#include "tools/loomctl/node/apply.h"
#include "tools/loomctl/wal/wal_commands.h"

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

static int run_cluster_remove(struct link *link, const struct ctl_args *args, struct error *error)
{
    int rc = cluster_confirm_remove(link, args, error);

    return rc != 0 ? rc : run_simple(link, args, error);
}

static int run_cluster_reinstall(struct link *link, const struct ctl_args *args,
                                 struct error *error)
{
    int rc = cluster_confirm_reinstall(link, args, error);

    return rc != 0 ? rc : run_simple(link, args, error);
}

static int check_import(const struct ctl_args *args, struct error *error)
{
    const bool has_source = *args->other.host != '\0';

    if (args->verify && !has_source)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid arguments: --verify needs --from. To verify the import of a "
                         "file, start Redis or Valkey on a copy of it");
    if ((args->verify || args->finish) && (args->partial || args->evict || args->dry_run))
        return error_set(error, LOOM_E_CONFIG,
                         "invalid arguments: --partial, --evict and --dry-run do not apply to "
                         "--verify or --finish");
    if (has_source + args->n_words + args->finish == 1) return 0;
    return error_set(error, LOOM_E_CONFIG, "invalid arguments: expected loomctl import %s",
                     args->command->operands);
}

static int run_import(struct link *link, const struct ctl_args *args, struct error *error)
{
    if (args->verify) return verify_run(link, args, error);
    if (args->finish) return replay_finish(link, args, error);
    return args->n_words == 0 ? follow_run(link, args, error) : import_run(link, args, error);
}

/* COMMAND() sets the members that every row needs. SENDS() is for a command that only forwards its
 * operands. CONFIRMED is the options of a command that uses confirm.h. */
#define COMMAND(name_, operands_, n_min_, n_max_, run_, summary_)                                  \
    .name = name_, .operands = operands_, .n_min = n_min_, .n_max = n_max_, .run = run_,           \
    .summary = summary_
#define SENDS(command, subcommand, done_) .server_command = {command, subcommand}, .done = done_
#define OPTION(name_, help_) {.name = name_, .help = help_}
#define SHARED(name_) {.name = name_}
#define CONFIRMED SHARED("--dry-run"), SHARED("--yes")
#define ABOUT_DIR                                                                                  \
    "DIR is a node's data directory (persistence.dir). The default is LOOMCACHE_PERSISTENCE_DIR, " \
    "or else ./data."

const struct ctl_command ctl_commands[] = {
    {.heading = "Inspecting a node",
     COMMAND("status", "", 0, 0, status_run, "show the node's memory, hit ratio and load"),
     .examples = {"loomctl status", "loomctl status -h cache-1:7654",
                  "loomctl status -h '[::1]:7654' --json"}},
    {COMMAND("watch", "", 0, 0, status_watch, "show the status repeatedly"),
     .options = {SHARED("--interval"), SHARED("--count")},
     .examples = {"loomctl watch", "loomctl watch --interval 10s --count 6 --json"}},
    {COMMAND("doctor", "", 0, 0, doctor_run, "diagnose the node, or all members of its cluster"),
     .details = "Each finding has the level note, warn or bad, and a remedy. The exit code is 1 if "
                "a finding is bad.",
     .examples = {"loomctl doctor", "loomctl doctor -h cache-1:7654 --json"}},
    {COMMAND("history", "", 0, 0, list_history, "show the recent events of all members"),
     .details = "The events are starts, crashes, findings of the doctor, elections, swaps and "
                "changes of settings. The newest is last.",
     .options = {SHARED("--local"), OPTION("--limit", "show at most N events (default 50)")},
     .examples = {"loomctl history", "loomctl history --local --limit 100 --json"}},
    {COMMAND("ping", "", 0, 0, run_simple, "check that the node responds"),
     SENDS("PING", NULL, "PONG"),
     .examples = {"loomctl ping -h cache-1:7654", "loomctl ping -h /run/loomcache/admin.sock"}},
    {COMMAND("top", "", 0, 0, top_run, "show the hot keys, big keys and key prefixes"),
     .details =
         "On a terminal, the tables are refreshed until you press Ctrl-C. Otherwise they are "
         "printed once, unless --interval or --count is given.",
     .options = {SHARED("--interval"), SHARED("--count"), SHARED("--local"),
                 OPTION("--limit", "show at most N rows per table, up to 100")},
     .examples = {"loomctl top", "loomctl top --local --limit 5 --interval 10s"}},
    {COMMAND("slowlog", "", 0, 0, list_slowlog, "show the most recent slow commands"),
     .options = {OPTION("--limit", "show at most N commands (default 10)")},
     .examples = {"loomctl slowlog --limit 50"}},
    {COMMAND("clients", "", 0, 0, list_clients, "list the connected clients"),
     .examples = {"loomctl clients"}},
    {COMMAND("advise", "", 0, 0, advise_run, "compare eviction policies and memory limits"),
     .details = "The node estimates the misses of other policies and limits, and recommends one.",
     .examples = {"loomctl advise"}},
    {COMMAND("trace", "FILE", 1, 1, trace_run, "record sampled key hashes for loomcache-check"),
     .details = "FILE must not exist. Ctrl-C ends the recording early, and keeps the file.",
     .options = {OPTION("--duration", "time to record for (default 1min)")},
     .examples = {"loomctl trace monday.trace --duration 10min"}},

    {.heading = "Managing a node",
     COMMAND("config", "", 0, 0, config_show,
             "show the origin of each setting, and pending changes"),
     .details = "A change is pending if the node's file has another value, which needs a reload, a "
                "restart, or the same edit on all voting members.",
     .options = {OPTION("--all", "also show the settings that have their defaults")},
     .examples = {"loomctl config", "loomctl config --all --json"}},
    {COMMAND("config diff", "", 0, 0, config_show_diff, "compare the settings of all members"),
     .details = "The exit code is 1 if a member does not answer, or if a setting differs that "
                "should be the same on all members.",
     .examples = {"loomctl config diff"}},
    {COMMAND("config get", "PATTERN", 1, 1, list_config,
             "show the matching settings, except passwords"),
     .examples = {"loomctl config get 'storage.*'"}},
    {COMMAND("config set", "KEY VALUE", 2, 2, config_run_set, "change a setting at run time"),
     .details =
         "A cluster-wide setting changes on all members, and any other on this node only. On a "
         "terminal, loomctl asks for confirmation before it sets a limit that the node exceeds. "
         "A script needs --yes to lower a limit that makes several members evict.",
     .options = {OPTION("--all", "change a local setting on every member, and show each result"),
                 OPTION("--force", NULL), CONFIRMED},
     .examples = {"loomctl config set storage.max_memory 2GiB --all",
                  "loomctl config set storage.max_memory 1GiB --dry-run"}},
    {COMMAND("config reset", "[KEY...]", 0, CTL_WORDS_MAX, config_run_reset,
             "undo config set, and return to the files' values"),
     .details =
         "Without a key, this resets all cluster-wide settings, or on a standalone node all "
         "settings except secrets. A local setting is reset on this node only. On a terminal, "
         "loomctl lists the settings and asks for confirmation.",
     .options = {OPTION("--force", NULL), CONFIRMED},
     .examples = {"loomctl config reset eviction.policy", "loomctl config reset --dry-run"}},
    {COMMAND("config rewrite", "", 0, 0, run_simple,
             "write the current settings to the node's file"),
     .details = "A member of a cluster omits the cluster-wide settings.",
     SENDS("CONFIG", "REWRITE", "OK"), .examples = {"loomctl config rewrite"}},
    {COMMAND("reload", "", 0, 0, apply_reload, "make every member read its configuration again"),
     .details = "Each member acts as on SIGHUP. The exit code is 1 unless the result of each is "
                "applied. If a file lowers a limit, loomctl asks for confirmation, and in a "
                "cluster, a script needs --yes.",
     .options = {CONFIRMED}, .examples = {"loomctl reload", "loomctl reload --yes --json"}},
    {COMMAND("plugins", "", 0, 0, list_plugins, "list the plugins with their options and counters"),
     .examples = {"loomctl plugins"}},
    {COMMAND("plugin swap", "KIND NAME [OPTION=VALUE...]", 2, CTL_WORDS_MAX, plugin_run_swap,
             "replace a plugin on all members"),
     .details = "KIND is eviction, discovery or exporter. An exporter starts beside the others. "
                "To remove one, take it out of the setting exporter.plugins.",
     .choices = "eviction discovery exporter", .has_no_json = true,
     .examples = {"loomctl plugin swap eviction sieve",
                  "loomctl plugin swap discovery dns name=cache.internal"}},
    {COMMAND("plugin new", "KIND NAME", 2, 2, plugin_run_new,
             "create a directory with the source of a new plugin"),
     .details =
         "KIND is eviction, command, discovery, exporter, storage, source or protocol. The "
         "directory also has a CMake project, and a Dockerfile for an image with the plugin.",
     .choices = "eviction command discovery exporter storage source protocol", .offline = true,
     .has_no_json = true, .examples = {"loomctl plugin new eviction mine"}},
    {COMMAND("shutdown", "", 0, 0, shutdown_run, "stop the node"),
     .details =
         "On a terminal, loomctl asks for confirmation if the node has keys and no persistence.",
     .options = {CONFIRMED},
     .examples = {"loomctl shutdown --dry-run", "loomctl shutdown -h cache-1:7654"}},

    {.heading = "Managing a cluster",
     COMMAND("cluster status", "", 0, 0, cluster_show_status,
             "show the nodes, Raft groups and changes in progress"),
     .examples = {"loomctl cluster status"}},
    {COMMAND("cluster members", "", 0, 0, cluster_show_members, "list the members of the cluster"),
     .examples = {"loomctl cluster members --json"}},
    {COMMAND("cluster doctor", "", 0, 0, doctor_run, "the same as loomctl doctor"),
     .examples = {"loomctl cluster doctor"}},
    {COMMAND("cluster add", "", 0, 0, cluster_run_add,
             "explain how to add a node, and count joining nodes"),
     .examples = {"loomctl cluster add"}},
    {COMMAND("cluster remove", "NAME", 1, 1, run_cluster_remove, "remove a member permanently"),
     SENDS("LOOM.CLUSTER", "REMOVE",
           "OK. Its Raft groups are moving to other nodes. Stop it when loomctl cluster status "
           "no longer lists it."),
     .details =
         "Run this before you stop the member. On a terminal, loomctl asks for confirmation.",
     .options = {CONFIRMED},
     .examples = {"loomctl cluster remove node-4 --dry-run", "loomctl cluster remove node-4"}},
    {COMMAND("cluster groups", "N", 1, 1, cluster_run_groups,
             "split the Raft groups into N, to use more nodes"),
     .details =
         "N is a power of two. Groups are never merged, so loomctl asks for confirmation on a "
         "terminal. A script needs --yes if the split may break requests of applications.",
     .options = {CONFIRMED},
     .examples = {"loomctl cluster groups 16 --dry-run", "loomctl cluster groups 16"}},
    {COMMAND("cluster replicas", "N", 1, 1, cluster_run_replicas,
             "change the number of voters of each Raft group"),
     .details = "On a terminal, loomctl asks for confirmation before it lowers the number.",
     .options = {CONFIRMED},
     .examples = {"loomctl cluster replicas 5", "loomctl cluster replicas 1 --dry-run"}},
    {COMMAND("cluster transfer", "GROUP NAME", 2, 2, run_simple,
             "make a member the leader of a Raft group"),
     SENDS("LOOM.CLUSTER", "TRANSFER", "OK. Check the result with: loomctl cluster status"),
     .examples = {"loomctl cluster transfer 0 node-2"}},
    {COMMAND("cluster drain", "NAME [off]", 1, 2, cluster_run_drain,
             "move all leaderships away from a member"),
     .details =
         "The member leads no group until it restarts, or until you repeat the command with off.",
     .examples = {"loomctl cluster drain node-2", "loomctl cluster drain node-2 off"}},
    {COMMAND("cluster rebalance", "", 0, 0, run_simple,
             "spread Raft groups and leaders evenly over the nodes"),
     SENDS("LOOM.CLUSTER", "REBALANCE",
           "OK. Rebalancing continues in the background. Follow it with: loomctl cluster status"),
     .examples = {"loomctl cluster rebalance"}},

    {.heading = "Repairing a cluster",
     COMMAND("cluster check", "", 0, 0, cluster_run_check,
             "show whether this node differs from other replicas"),
     .examples = {"loomctl cluster check -h cache-2:7654"}},
    {COMMAND("cluster scrub", "", 0, 0, run_simple,
             "start a comparison of all data between the replicas"),
     SENDS("LOOM.CLUSTER", "SCRUB", "OK. See each node's result with: loomctl cluster check"),
     .examples = {"loomctl cluster scrub"}},
    {COMMAND("cluster reinstall", "GROUP NAME", 2, 2, run_cluster_reinstall,
             "replace this node's copy of a group with a member's"),
     SENDS("LOOM.CLUSTER", "REINSTALL",
           "OK. The copy continues in the background. Follow it with: loomctl cluster check"),
     .details = "Use this command if the replicas differ and no majority agrees. On a terminal, "
                "loomctl asks for confirmation.",
     .options = {CONFIRMED}, .examples = {"loomctl cluster reinstall 0 node-1 -h cache-2:7654"}},
    {COMMAND("cluster recover", "--unsafe", 0, 0, cluster_run_recover,
             "continue after the permanent loss of a majority"),
     .details =
         "Run this command on a surviving node. It asks for confirmation, so a script needs --yes.",
     .options = {SHARED("--unsafe"), OPTION("--partial", "keep only the Raft groups on this node"),
                 CONFIRMED},
     .examples = {"loomctl cluster recover --dry-run", "loomctl cluster recover --unsafe"}},
    {COMMAND("cluster restart-lost", "--unsafe", 0, 0, cluster_run_restart_lost,
             "restart without keys the groups that have no replica"),
     .details = "The command asks for confirmation, so a script needs --yes.",
     .options = {SHARED("--unsafe"), CONFIRMED},
     .examples = {"loomctl cluster restart-lost --dry-run",
                  "loomctl cluster restart-lost --unsafe"}},

    {.heading = "Backing up and moving keys",
     COMMAND("backup", "FILE", 1, 1, backup_run, "back up the node or cluster to a new file"),
     .details = "If FILE is -, the backup goes to standard output.",
     .options = {OPTION("--partial", "back up only the Raft groups on this node"),
                 OPTION("--unconfirmed", "leave the metric of the last backup to confirm-backup")},
     .examples = {"loomctl backup monday.loom", "loomctl backup - | gzip >monday.loom.gz"}},
    {COMMAND("confirm-backup", "", 0, 0, backup_confirm,
             "record that an unconfirmed backup is safely stored"),
     .examples = {"loomctl confirm-backup"}},
    {COMMAND("restore", "FILE [DIR]", 1, 2, backup_restore,
             "restore a backup into a cluster or an empty directory"),
     .check = backup_check_restore, .offline_operands = 2,
     .details =
         "With DIR, loomctl creates a data directory, and uses no node. Without DIR, it replaces "
         "keys and ACL users in the running node or cluster, and asks for confirmation on a "
         "terminal. If FILE is -, the backup comes from standard input.",
     .options = {OPTION("--groups",
                        "number of Raft groups in DIR, a power of two (default: as in the backup)"),
                 SHARED("--evict"), SHARED("--dry-run"),
                 OPTION("--yes", "do not ask; a script needs this if the target has keys")},
     .examples = {"loomctl restore monday.loom --dry-run",
                  "loomctl restore monday.loom -h cache-1:7654",
                  "loomctl restore monday.loom /var/lib/loomcache/data"}},
    {COMMAND("copy", "HOST:PORT", 1, 1, copy_run, "copy all keys to another node or cluster"),
     .details =
         "Keys of the same names are replaced. On a terminal, loomctl asks for confirmation if "
         "the target has keys. LOOMCTL_TARGET_PASSWORD is the target's password, if that differs.",
     .options = {SHARED("--evict"), CONFIRMED},
     .examples = {"loomctl -h old-1:7654 copy new-1:7654 --dry-run",
                  "loomctl copy '[2001:db8::7]:7654'"}},
    {COMMAND("import", "PATH | --from HOST:PORT | --finish", 0, 1, run_import,
             "import the files of Redis or Valkey, or a running server"),
     .check = check_import,
     .details =
         "PATH is an RDB file, an append-only file, or an appendonlydir or its manifest. Keys of "
         "the same names are replaced. On a terminal, loomctl asks for confirmation if "
         "the target has keys. LOOMCTL_SOURCE_PASSWORD is the password for --from.",
     .options = {OPTION("--from", "replicate from this Redis or Valkey server until Ctrl-C"),
                 OPTION("--verify", "with --from, compare both sides and change nothing"),
                 OPTION("--finish", "let the keys of an import that was killed expire again"),
                 OPTION("--partial", "skip unsupported records and commands"), SHARED("--evict"),
                 SHARED("--dry-run"),
                 OPTION("--yes",
                        "do not ask; a script needs this to replay into a target with keys")},
     .examples = {"loomctl import dump.rdb --dry-run", "loomctl import /data/appendonlydir",
                  "loomctl import --from redis-1:6379",
                  "loomctl import --from redis-1:6379 --verify"}},
    {COMMAND("export", "FILE", 1, 1, export_run,
             "write all keys to a new RDB file for Redis or Valkey"),
     .options = {OPTION("--partial", "skip unsupported records")},
     .examples = {"loomctl export dump.rdb"}},

    {.heading = "Managing sources",
     COMMAND("source list", "[NAME]", 0, 1, source_list,
             "list the writes that a source could not store"),
     .details = "The command lists the dead letters of the source NAME, or of all sources. It "
                "warns about pending writes whose section no longer exists.",
     .examples = {"loomctl source list", "loomctl source list users --json"}},
    {COMMAND("source retry", "ID... | --all", 0, CTL_WORDS_MAX, source_retry,
             "send dead letters to their database again"),
     .check = source_check_letters,
     .details = "Give up to 8 ids. The writes keep their versions, and are sent in that order. The "
                "command waits for their outcomes, and the exit code is 1 unless all were stored.",
     .options = {OPTION("--all", "retry all dead letters"), SHARED("--source"),
                 OPTION("--duration", "time to wait for each batch of writes (default 30s)")},
     .examples = {"loomctl source retry 1798740000000-0",
                  "loomctl source retry --all --source users"}},
    {COMMAND("source discard", "ID... | --all | --stranded", 0, CTL_WORDS_MAX, source_discard,
             "remove dead letters or stranded writes"),
     .check = source_check_letters,
     .details = "Give up to 8 ids. On a terminal, loomctl asks for confirmation. A script needs "
                "--yes for --all and --stranded.",
     .options = {OPTION("--all", "remove all dead letters"), SHARED("--source"),
                 OPTION("--stranded",
                        "remove the pending writes whose section is gone or cannot write"),
                 CONFIRMED},
     .examples = {"loomctl source discard 1798740000000-0",
                  "loomctl source discard --all --source users --dry-run",
                  "loomctl source discard --stranded"}},
    {COMMAND("source trigger", "NAME TABLE ID_COLUMN", 3, 3, source_print_trigger,
             "print the SQL that makes PostgreSQL report changes"),
     .details = "NAME is a source with listen = true, and TABLE may be SCHEMA.TABLE. Write the "
                "names without quotes, in the case that the catalog has. The SQL needs PostgreSQL "
                "14 or later, and can be run repeatedly.",
     .offline = true, .has_no_json = true,
     .options = {OPTION("--channel", "the channel of the section (default loomcache_NAME)")},
     .examples = {"loomctl source trigger users public.users id | psql -v ON_ERROR_STOP=1"}},

    {.heading = "Checking and repairing files",
     COMMAND("wal verify", "[DIR | FILE]", 0, 1, wal_run_verify,
             "verify a data directory or a backup file"),
     .details = "The command reads the write-ahead log (WAL) and the snapshots. " ABOUT_DIR,
     .offline = true,
     .examples = {"loomctl wal verify /var/lib/loomcache/data", "loomctl wal verify monday.loom"}},
    {COMMAND("wal show", "[DIR]", 0, 1, wal_run_show, "print the frames of the WAL, one per line"),
     .details = ABOUT_DIR, .offline = true,
     .options = {OPTION("--start", "begin at this position of the WAL"),
                 OPTION("--group", "print only the frames of this Raft group"),
                 OPTION("--limit", "print at most N frames (default 100)")},
     .examples = {"loomctl wal show data --group 0 --start 4096 --limit 20"}},
    {COMMAND("wal repair", "DIR --truncate-at SEGMENT:OFFSET", 1, 1, wal_run_repair,
             "truncate the WAL of a stopped node"),
     .details = "loomctl wal verify prints the position of the damage. If the frame at the "
                "position is intact, the snapshots that contain it are moved away too. The "
                "command asks for confirmation, so a script needs --yes.",
     .offline = true, .options = {OPTION("--truncate-at", "the first byte to discard"), CONFIRMED},
     .examples = {"loomctl wal repair data --truncate-at 1:280 --dry-run"}},
    {COMMAND("audit verify", "DIR", 1, 1, audit_run_verify,
             "check the audit log in DIR (audit.dir) for tampering"),
     .offline = true,
     .options = {OPTION("--key-file", "file that contains the value of audit.key"),
                 OPTION("--anchor",
                        "expected last records, from audit_anchor in INFO or from an earlier run"),
                 OPTION("--partial", "allow deleted older files")},
     .examples = {"loomctl audit verify /var/lib/loomcache/audit --key-file audit.key"}},

    {.heading = "Getting help",
     COMMAND("help", "[COMMAND]", 0, 2, help_run, "show the options and examples of a command"),
     .offline = true,
     .examples = {"loomctl help cluster", "loomctl help cluster remove", "loomctl backup -h"}},
    {COMMAND("completion", "SHELL", 1, 1, completion_run,
             "print the completion script for bash or zsh"),
     .details = "make install and the Debian package install both scripts.", .choices = "bash zsh",
     .offline = true, .has_no_json = true,
     .examples = {"source <(loomctl completion bash)", "source <(loomctl completion zsh)"}},
    {0},
};
