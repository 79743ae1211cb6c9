/* This file defines placeholders for the commands of the cluster plugin, for a node that has
 * disabled that plugin.
 *
 * A script in the WAL runs again during recovery, perhaps after the cluster plugin was enabled or
 * disabled. The script can query whether a command exists, its arity and its ACL categories. It may
 * also call WAIT and WAITAOF, which the scripting plugin answers itself. So these properties must
 * not depend on the cluster plugin. tests/e2e/suites/plugins_data.py fails if they differ from the
 * plugin's own tables. */
#include "core/command/command.h"
#include "core/plugin/bundled.h"
#include "plugins/wal/plugin_check.h"

static void run_without_cluster(struct call *call)
{
    call_error(call, "'%s' needs plugin cluster, which is disabled", call->command->name);
}

#define PLACEHOLDER(name_, arity_, ...)                                                            \
    {.name = name_,                                                                                \
     .run = run_without_cluster,                                                                   \
     .arity = arity_,                                                                              \
     .group = "cluster",                                                                           \
     .since = "1.0.0",                                                                             \
     .syntax = "",                                                                                 \
     .summary = "Needs the cluster plugin.",                                                       \
     __VA_ARGS__}
#define SLOW .flags = 0
#define ADMIN .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS
#define BLOCKING .acl.categories = LOOM_CATEGORY_CONNECTION | LOOM_CATEGORY_BLOCKING
#define FAST_ADMIN .flags = COMMAND_FAST, ADMIN
#define FAST_CONNECTION .flags = COMMAND_FAST, .acl.categories = LOOM_CATEGORY_CONNECTION

static const struct command cluster_placeholders[] = {
    PLACEHOLDER("cluster|info", 2, SLOW),
    PLACEHOLDER("cluster|myid", 2, SLOW),
    PLACEHOLDER("cluster|myshardid", 2, SLOW),
    PLACEHOLDER("cluster|nodes", 2, SLOW),
    PLACEHOLDER("cluster|slots", 2, SLOW),
    PLACEHOLDER("cluster|shards", 2, SLOW),
    PLACEHOLDER("cluster|replicas", 3, ADMIN),
    PLACEHOLDER("cluster|slaves", 3, ADMIN),
    PLACEHOLDER("cluster|links", 2, SLOW),
    PLACEHOLDER("cluster|keyslot", 3, SLOW),
    PLACEHOLDER("cluster|countkeysinslot", 3, SLOW),
    PLACEHOLDER("cluster|getkeysinslot", 4, SLOW),
    PLACEHOLDER("cluster|count-failure-reports", 3, ADMIN),
    PLACEHOLDER("cluster|addslots", -3, ADMIN),
    PLACEHOLDER("cluster|addslotsrange", -4, ADMIN),
    PLACEHOLDER("cluster|bumpepoch", 2, ADMIN),
    PLACEHOLDER("cluster|delslots", -3, ADMIN),
    PLACEHOLDER("cluster|delslotsrange", -4, ADMIN),
    PLACEHOLDER("cluster|failover", -2, ADMIN),
    PLACEHOLDER("cluster|flushslots", 2, ADMIN),
    PLACEHOLDER("cluster|forget", 3, ADMIN),
    PLACEHOLDER("cluster|meet", -4, ADMIN),
    PLACEHOLDER("cluster|replicate", -3, ADMIN),
    PLACEHOLDER("cluster|reset", -2, ADMIN),
    PLACEHOLDER("cluster|saveconfig", 2, ADMIN),
    PLACEHOLDER("cluster|set-config-epoch", 3, ADMIN),
    PLACEHOLDER("cluster|setslot", -4, ADMIN),
    PLACEHOLDER("cluster|help", 2, SLOW),
    {0},
};

static const struct command loom_cluster_placeholders[] = {
    PLACEHOLDER("loom.cluster|status", 2, ADMIN),
    PLACEHOLDER("loom.cluster|members", 2, ADMIN),
    PLACEHOLDER("loom.cluster|doctor", 2, ADMIN),
    PLACEHOLDER("loom.cluster|check", 2, ADMIN),
    PLACEHOLDER("loom.cluster|scrub", 2, ADMIN),
    PLACEHOLDER("loom.cluster|reinstall", 4, ADMIN),
    PLACEHOLDER("loom.cluster|remove", 3, ADMIN),
    PLACEHOLDER("loom.cluster|transfer", 4, ADMIN),
    PLACEHOLDER("loom.cluster|drain", 4, ADMIN),
    PLACEHOLDER("loom.cluster|rebalance", 2, ADMIN),
    PLACEHOLDER("loom.cluster|recover", -3, ADMIN),
    PLACEHOLDER("loom.cluster|help", 2, ADMIN),
    {0},
};

static const struct command sentinel_placeholders[] = {
    PLACEHOLDER("sentinel|ckquorum", 3, SLOW),
    PLACEHOLDER("sentinel|get-master-addr-by-name", 3, SLOW),
    PLACEHOLDER("sentinel|get-primary-addr-by-name", 3, SLOW),
    PLACEHOLDER("sentinel|help", 2, SLOW),
    PLACEHOLDER("sentinel|master", 3, SLOW),
    PLACEHOLDER("sentinel|masters", 2, SLOW),
    PLACEHOLDER("sentinel|primaries", 2, SLOW),
    PLACEHOLDER("sentinel|primary", 3, SLOW),
    PLACEHOLDER("sentinel|replicas", 3, SLOW),
    PLACEHOLDER("sentinel|sentinels", 3, SLOW),
    PLACEHOLDER("sentinel|slaves", 3, SLOW),
    {0},
};

static const struct command placeholders[] = {
    PLACEHOLDER("wait", 3, BLOCKING),
    PLACEHOLDER("waitaof", 4, BLOCKING),
    PLACEHOLDER("cluster", -2, .flags = COMMAND_SUBCOMMANDS, .children = cluster_placeholders),
    PLACEHOLDER("loom.cluster", -2, .flags = COMMAND_SUBCOMMANDS,
                .children = loom_cluster_placeholders),
    PLACEHOLDER("readonly", 1, FAST_CONNECTION),
    PLACEHOLDER("readwrite", 1, FAST_CONNECTION),
    PLACEHOLDER("asking", 1, FAST_CONNECTION),
    PLACEHOLDER("role", 1, FAST_ADMIN),
    PLACEHOLDER("replicaof", 3, ADMIN),
    PLACEHOLDER("slaveof", 3, ADMIN),
    PLACEHOLDER("sentinel", -2, .flags = COMMAND_SUBCOMMANDS, .children = sentinel_placeholders),
    {0},
};

void plugin_check_install(void)
{
    if (!bundled_is_left_out(bundled_find("cluster")) ||
        bundled_is_left_out(bundled_find("scripting")))
        return;
    int rc = command_register(placeholders);

    LOOM_ASSERT(rc == 0); /* The table is still empty. */
}
