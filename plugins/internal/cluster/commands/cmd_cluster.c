/* This file implements the commands that Redis Cluster clients use: CLUSTER, READONLY, READWRITE
 * and ASKING, as well as ROLE and REPLICAOF. Subcommands that would change the topology are
 * refused, because the cluster manages it itself. Operators use loomctl cluster instead. */
#include "plugins/internal/cluster/clustering.h"

#include <string.h>

#include "core/base/log.h"
#include "core/command/unit.h"
#include "plugins/internal/cluster/options.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/script_scope.h"

#define BUCKET_WORK_BYTES 4096u

static void reply_lines(struct call *call, void (*form)(const struct topology *t, struct text *out))
{
    struct topology *t = topology_for_call(call);
    struct text text = {0};

    if (t == NULL) return;
    form(t, &text);
    text_reply(call, &text);
    topology_free(t);
}

/* ---- the slot map ---------------------------------------------------------------------------- */

/* Most connections of a cluster client's pool never request the slot map. They look like ordinary
 * clients, so every node answers their commands without keys for the whole cluster. */
static void suggest_redirect(struct server *server)
{
    struct cluster_view view;

    if (cluster_config(server->config)->routing == CONFIG_ROUTING_REDIRECT ||
        LOAD_RELAXED(clustering_of(server)->has_suggested_redirect))
        return;
    cluster_view(server->cluster, &view);
    if (view.n_groups > 1 && !__atomic_exchange_n(&clustering_of(server)->has_suggested_redirect,
                                                  true, __ATOMIC_RELAXED))
        LOG_INFO(
            "cluster",
            "cluster client detected: a client has requested the slot map. If it sends DBSIZE, "
            "SCAN, KEYS or FUNCTION LOAD to every node, set cluster.routing = redirect on all "
            "nodes. Otherwise each node answers for the whole cluster");
}

/* run_map() implements CLUSTER SLOTS, SHARDS and NODES. A client that requests the slot map is
 * assumed to understand MOVED from then on. */
static void run_map(struct call *call)
{
    if (!require_cluster(call) || !client_view_allows_map(call)) return;
    call->session->cluster_client = true;
    suggest_redirect(server_of(call));
    if (slice_is(call->argv[1], "slots")) reply_topology(call, topology_reply_slots);
    else if (slice_is(call->argv[1], "shards")) reply_topology(call, topology_reply_shards);
    else reply_lines(call, topology_write_nodes);
}

/* node_from_argument() returns the node with the id in argv[2]. If none exists, it replies with an
 * error and returns NULL. */
static const struct cluster_node *node_from_argument(struct call *call, const struct topology *t)
{
    const struct cluster_node *node = topology_of_id(t, call->argv[2]);

    if (node == NULL) call_error(call, "Unknown node %.*s", CMD_SHOWN(call->argv[2], 64));
    return node;
}

static void reply_replicas(struct call *call, const struct topology *t,
                           const struct cluster_node *master)
{
    size_t header = reply_later(call->reply);
    uint64_t n = 0;

    for (size_t i = 0; i < t->n_nodes; i++) {
        struct text text = {0};

        if (!topology_follows(t, &t->nodes[i], master)) continue;
        topology_write_node(t, &t->nodes[i], &text);
        reply_bulk(call->reply, text.at, text.failed ? 0 : text.used);
        text_free(&text);
        n++;
    }
    reply_array_at(call->reply, header, n);
}

static void run_replicas(struct call *call)
{
    struct topology *t = topology_for_call(call);
    const struct cluster_node *node = t != NULL ? node_from_argument(call, t) : NULL;

    if (node != NULL && topology_master(t, node) != NULL)
        call_error(call, "The specified node is not a master");
    else if (node != NULL) reply_replicas(call, t, node);
    topology_free(t);
}

/* ---- this node ------------------------------------------------------------------------------- */

static void run_info(struct call *call) { reply_lines(call, topology_write_info); }
static void run_links(struct call *call) { reply_topology(call, topology_reply_links); }

/* run_myid() implements CLUSTER MYID and MYSHARDID. The id of a shard is the id of its master. */
static void run_myid(struct call *call)
{
    struct topology *t = topology_for_call(call);
    const struct cluster_node *self = t != NULL ? topology_self(t) : NULL, *master = NULL;

    if (self != NULL && slice_is(call->argv[1], "myshardid")) master = topology_master(t, self);
    if (self != NULL) reply_text(call->reply, master != NULL ? master->id_text : self->id_text);
    else if (t != NULL) call_error(call, "cannot return the node id: this node has no id yet");
    topology_free(t);
}

static void run_failure_reports(struct call *call)
{
    struct topology *t = topology_for_call(call);

    if (t != NULL && node_from_argument(call, t) != NULL) reply_int(call->reply, 0);
    topology_free(t);
}

static void run_role(struct call *call)
{
    if (is_on_sentinel_port(call)) sentinel_reply_role(call);
    else if (server_of(call)->cluster != NULL) reply_topology(call, topology_reply_role);
    else topology_reply_role(&topology_empty, call->reply);
}

static void run_replicaof(struct call *call)
{
    if (slice_is(call->argv[1], "no") && slice_is(call->argv[2], "one")) reply_ok(call->reply);
    else if (server_of(call)->cluster != NULL)
        call_error(call, "REPLICAOF not allowed in cluster mode.");
    else call_error(call, "REPLICAOF is not supported: a standalone node is always a master");
}

/* ---- slots --------------------------------------------------------------------------------- */

static void run_keyslot(struct call *call)
{
    reply_int(call->reply, hash_slot(call->argv[2].data, call->argv[2].len));
}

/* partition_of_keys() returns the partition with those keys of database 0 that hash to a slot. */
static struct partition *partition_of_keys(const struct call *call, uint16_t slot)
{
    return store_partition_of_slot(
        call->store, store_unsharded(call->store) & 1 ? STORE_UNSHARDED_SLOT(0) : slot);
}

/* A script or a transaction has locked only the partitions of its own Raft group. */
static bool slot_is_in_reach(const struct call *call, uint16_t slot)
{
    return call_covers(call, partition_of_keys(call, slot));
}

/* For a script that covers a node, another node's slot is empty, as in Redis Cluster. */
static bool parse_slot(struct call *call, uint16_t *ret)
{
    int64_t slot;

    if (!bytes_to_i64(call->argv[2], &slot) || slot < 0 || slot >= HASH_SLOTS)
        return call_error(call, "Invalid slot");
    *ret = (uint16_t)slot;
    return script_covers_node() || slot_is_in_reach(call, *ret) ||
           call_error(call, "cannot list the slot: it is in another Raft group than the %s",
                      call->is_from_script ? "script" : "transaction");
}

/* The state of a scan for the keys of one slot. The slot's whole partition must be scanned. */
struct search {
    uint16_t slot;
    uint8_t db;
    uint64_t n, max;
    struct reply *reply; /* Reply that receives the keys, or NULL to only count them. */
};

static void search_each(void *arg, loom_entry *e)
{
    struct search *search = arg;

    if (search->n >= search->max) return;
    if (hash_slot(loom_entry_key(e), e->key_bytes) != search->slot) return;
    if (search->reply != NULL) reply_bulk(search->reply, loom_entry_key(e), e->key_bytes);
    search->n++;
}

/* search_slot() keeps its lock, so that it sees no half of a RENAME. */
static void search_slot(const struct call *call, struct search *search)
{
    struct partition *p = partition_of_keys(call, search->slot);
    uint64_t cursor = 0;

    if (!slot_is_in_reach(call, search->slot)) return;
    call_lock(call, p);
    search->db = store_db(call->store, 0);
    do cursor = partition_scan(p, search->db, cursor, search_each, search);
    while (cursor != 0 && search->n < search->max && !unit_charge(BUCKET_WORK_BYTES));
    call_unlock(call, p);
}

static void run_count_keys(struct call *call)
{
    struct search search = {.max = UINT64_MAX};

    if (!require_cluster(call) || !parse_slot(call, &search.slot)) return;
    search_slot(call, &search);
    reply_int(call->reply, (int64_t)search.n);
}

static void run_get_keys(struct call *call)
{
    struct search search = {.reply = call->reply};
    int64_t max;

    if (!require_cluster(call) || !parse_slot(call, &search.slot)) return;
    if (!bytes_to_i64(call->argv[3], &max) || max < 0) {
        call_error(call, "Invalid number of keys");
        return;
    }
    search.max = (uint64_t)max;
    size_t header = reply_later(call->reply);

    if (max > 0) search_slot(call, &search);
    reply_array_at(call->reply, header, search.n);
}

/* ---- unsupported subcommands ----------------------------------------------------------------- */

static void run_unsupported(struct call *call)
{
    const char *name = strchr(call->command->name, '|') + 1;

    if (!require_cluster(call)) return;
    call_error(call,
               "CLUSTER %s is not supported: the cluster assigns slots, members and leaders "
               "automatically. Use loomctl cluster to manage it",
               name);
}

/* ---- connections --------------------------------------------------------------------------- */

/* READONLY does not show that a client understands MOVED: redis-cli sends it before --bigkeys and
 * --memkeys. A client that ends the mode with READWRITE is assumed to be a cluster client. */
static void run_readonly(struct call *call)
{
    if (!require_cluster(call)) return;
    call->session->readonly = true;
    reply_ok(call->reply);
}

static void run_readwrite(struct call *call)
{
    if (!require_cluster(call)) return;
    call->session->cluster_client |= call->session->readonly;
    call->session->readonly = false;
    reply_ok(call->reply);
}

/* ASKING has no effect, because a slot is never partly migrated and no ASK redirection is sent. */
static void run_asking(struct call *call)
{
    if (require_cluster(call)) reply_ok(call->reply);
}

/* ---- the table ----------------------------------------------------------------------------- */

#define SUBCOMMAND(name, run, arity, since, syntax, ...)                                           \
    CMD_DEF("cluster|" name, run, arity, COMMAND_LOADING, "cluster", since, syntax, __VA_ARGS__)
#define REFUSED(name, arity, since)                                                                \
    CMD_DEF("cluster|" name, run_unsupported, arity, COMMAND_ADMIN, "cluster", since,              \
            "[argument ...]", "Not supported. Use loomctl cluster to manage the cluster.")

static const struct command cluster_subcommands[] = {
    SUBCOMMAND("info", run_info, 2, "3.0.0", "",
               "Returns the state of the cluster as name:value lines."),
    SUBCOMMAND("myid", run_myid, 2, "3.0.0", "", "Returns the id of this node."),
    SUBCOMMAND("myshardid", run_myid, 2, "7.2.0", "",
               "Returns the shard id, which is the id of this node's master."),
    SUBCOMMAND("nodes", run_map, 2, "3.0.0", "", "Lists the nodes, one per line."),
    SUBCOMMAND("slots", run_map, 2, "3.0.0", "", "Returns the mapping of slots to nodes."),
    SUBCOMMAND("shards", run_map, 2, "7.0.0", "",
               "Returns the mapping of slots to shards, one per master."),
    SUBCOMMAND("replicas", run_replicas, 3, "5.0.0", "node-id", "Lists the replicas of a node.",
               .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    SUBCOMMAND("slaves", run_replicas, 3, "3.0.0", "node-id", "An alias of CLUSTER REPLICAS.",
               .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    SUBCOMMAND("links", run_links, 2, "7.0.0", "", "Lists the connections to other nodes."),
    SUBCOMMAND("keyslot", run_keyslot, 3, "3.0.0", "key", "Returns the hash slot of a key."),
    CMD_DEF("cluster|countkeysinslot", run_count_keys, 3, COMMAND_OWN_LOCKS | COMMAND_INSPECTS,
            "cluster", "3.0.0", "slot",
            "Counts the local keys in a slot by scanning its partition."),
    CMD_DEF("cluster|getkeysinslot", run_get_keys, 4, COMMAND_OWN_LOCKS | COMMAND_INSPECTS,
            "cluster", "3.0.0", "slot count",
            "Lists the local keys in a slot by scanning its partition."),
    SUBCOMMAND("count-failure-reports", run_failure_reports, 3, "3.0.0", "node-id",
               "Always returns 0, because nodes do not exchange failure reports.",
               .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    REFUSED("addslots", -3, "3.0.0"),
    REFUSED("addslotsrange", -4, "7.0.0"),
    REFUSED("bumpepoch", 2, "3.0.0"),
    REFUSED("delslots", -3, "3.0.0"),
    REFUSED("delslotsrange", -4, "7.0.0"),
    REFUSED("failover", -2, "3.0.0"),
    REFUSED("flushslots", 2, "3.0.0"),
    REFUSED("forget", 3, "3.0.0"),
    REFUSED("meet", -4, "3.0.0"),
    REFUSED("replicate", -3, "3.0.0"),
    REFUSED("reset", -2, "3.0.0"),
    REFUSED("saveconfig", 2, "3.0.0"),
    REFUSED("set-config-epoch", 3, "3.0.0"),
    REFUSED("setslot", -4, "3.0.0"),
    SUBCOMMAND("help", cmd_help, 2, "5.0.0", "", "Lists the subcommands."),
    CMD_END,
};

#define FAST (COMMAND_FAST | COMMAND_LOADING)

const struct command command_defs_cluster[] = {
    CMD_CONTAINER("cluster", cluster_subcommands, "cluster", "3.0.0",
                  "A container for Redis Cluster commands."),
    CMD_CONTAINER("loom.cluster", loom_cluster_subcommands, "cluster", "1.0.0",
                  "A container for the administration commands that loomctl cluster uses."),
    CMD_DEF("readonly", run_readonly, 1, FAST, "cluster", "3.0.0", "",
            "Allows followers to serve this connection's reads, possibly with stale data.",
            .acl.categories = LOOM_CATEGORY_CONNECTION),
    CMD_DEF("readwrite", run_readwrite, 1, FAST, "cluster", "3.0.0", "",
            "Disables READONLY mode for this connection.",
            .acl.categories = LOOM_CATEGORY_CONNECTION),
    CMD_DEF("asking", run_asking, 1, FAST, "cluster", "3.0.0", "",
            "Has no effect, because slots are not migrated key by key.",
            .acl.categories = LOOM_CATEGORY_CONNECTION),
    CMD_DEF("role", run_role, 1, FAST, "server", "2.8.12", "",
            "Returns the replication role of this node, with its master or replicas.",
            .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_DANGEROUS),
    CMD_DEF("replicaof", run_replicaof, 3, COMMAND_ADMIN, "server", "5.0.0", "<host port | NO ONE>",
            "Accepts only NO ONE, which has no effect."),
    CMD_DEF("slaveof", run_replicaof, 3, COMMAND_ADMIN, "server", "1.0.0", "<host port | NO ONE>",
            "An alias of REPLICAOF."),
    CMD_END,
};

#undef SUBCOMMAND
