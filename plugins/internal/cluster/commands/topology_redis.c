/* This file formats a topology in the reply formats of Redis (topology.h). */
#include <arpa/inet.h>
#include <inttypes.h>

#include "plugins/internal/cluster/commands/topology.h"
#include "plugins/internal/common/reply_helpers.h"

/* A contiguous range of slots that have the same leader and the same replicas. */
struct range {
    uint16_t first, last;
    const struct cluster_node *leader;
    const struct cluster_node *replicas[CLUSTER_NODES_MAX];
    uint32_t n_replicas;
};

static bool has_replica(const struct range *range, const struct cluster_node *node)
{
    for (uint32_t i = 0; i < range->n_replicas; i++)
        if (range->replicas[i] == node) return true;
    return false;
}

static bool same_nodes(const struct range *a, const struct range *b)
{
    if (a->leader != b->leader || a->n_replicas != b->n_replicas) return false;
    for (uint32_t i = 0; i < a->n_replicas; i++)
        if (!has_replica(b, a->replicas[i])) return false;
    return true;
}

static bool range_of(const struct topology *t, uint32_t group, struct range *ret)
{
    const struct cluster_group *g = &t->groups[group];

    *ret =
        (struct range){g->slot_first, g->slot_last, .leader = topology_node(t, t->serving[group])};
    for (uint32_t i = 0; i < g->n_members; i++) {
        const struct cluster_node *node = topology_node(t, g->members[i]);

        if (node_is_reachable(node) && topology_replicates(g, node) &&
            topology_serves(t, node) == 0)
            ret->replicas[ret->n_replicas++] = node;
    }
    return ret->leader != NULL;
}

/* range_next() returns the next slot range, starting at *group, and advances *group past it. Groups
 * are ordered by slot. It returns false if no range is left. */
static bool range_next(const struct topology *t, uint32_t *group, struct range *ret)
{
    struct range next;

    while (*group < t->n_groups && !range_of(t, *group, ret)) ++*group;
    if (*group >= t->n_groups) return false;
    while (++*group < t->n_groups && range_of(t, *group, &next) && next.first == ret->last + 1 &&
           same_nodes(ret, &next))
        ret->last = next.last;
    return true;
}

static bool is_name(const char *host)
{
    struct in6_addr address;

    return inet_pton(AF_INET, host, &address) != 1 && inet_pton(AF_INET6, host, &address) != 1;
}

static uint64_t epoch_of(const struct topology *t, const struct cluster_node *node)
{
    uint64_t epoch = 0;

    for (uint32_t i = 0; i < t->n_groups; i++)
        if ((node == NULL || t->serving[i] == node->id) && t->groups[i].term > epoch)
            epoch = t->groups[i].term;
    return epoch;
}

/* ---- CLUSTER INFO -------------------------------------------------------------------------- */

void topology_write_info(const struct topology *t, struct text *out)
{
    const struct cluster_node *self = topology_self(t);
    uint32_t assigned = 0, ok = 0, size = 0;

    for (uint32_t i = 0; i < t->n_groups; i++) {
        const struct cluster_node *leader = topology_leader(t, i);
        uint32_t n = t->groups[i].slot_last - t->groups[i].slot_first + 1u;

        assigned += n;
        if (node_is_reachable(leader)) ok += n;
    }
    for (size_t i = 0; i < t->n_nodes; i++) size += topology_leads(t, &t->nodes[i]) > 0;
    text_add(out, "cluster_state:%s\r\n", t->view.formed && t->view.quorum ? "ok" : "fail");
    text_add(out, "cluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n", assigned, ok);
    text_add(out, "cluster_slots_pfail:%u\r\ncluster_slots_fail:0\r\n", assigned - ok);
    text_add(out, "cluster_known_nodes:%zu\r\ncluster_size:%u\r\n", t->n_nodes, size);
    text_add(out, "cluster_current_epoch:%" PRIu64 "\r\n", epoch_of(t, NULL));
    text_add(out, "cluster_my_epoch:%" PRIu64 "\r\n", self != NULL ? epoch_of(t, self) : 0);
    text_add(out, "cluster_stats_messages_sent:%" PRIu64 "\r\n", t->view.forwards);
    text_add(out, "cluster_stats_messages_received:0\r\n");
    text_add(out, "total_cluster_links_buffer_limit_exceeded:0\r\n");
}

/* ---- CLUSTER NODES ------------------------------------------------------------------------- */

void topology_write_node(const struct topology *t, const struct cluster_node *node,
                         struct text *out)
{
    const struct cluster_node *master = topology_master(t, node);

    text_add(out, "%s %s:%u@%u", node->id_text, node->host, node->client_port, node->peer_port);
    text_add(out, ",%s ", is_name(node->host) ? node->host : "");
    text_add(out, "%s%s", node->self ? "myself," : "", master != NULL ? "slave" : "master");
    if (!node_is_reachable(node)) text_add(out, node->phi >= SUSPECT_PHI ? ",fail" : ",fail?");
    text_add(out, " %s 0 0 %" PRIu64 " %s", master != NULL ? master->id_text : "-",
             epoch_of(t, master != NULL ? master : node),
             node_is_reachable(node) ? "connected" : "disconnected");
    for (uint32_t i = 0; i < t->n_groups; i++) {
        int first = t->groups[i].slot_first, last = t->groups[i].slot_last;

        if (t->serving[i] != node->id) continue;
        while (i + 1 < t->n_groups && t->serving[i + 1] == node->id &&
               t->groups[i + 1].slot_first == last + 1)
            last = t->groups[++i].slot_last;
        text_add(out, first == last ? " %d" : " %d-%d", first, last);
    }
}

void topology_write_nodes(const struct topology *t, struct text *out)
{
    for (size_t i = 0; i < t->n_nodes; i++) {
        topology_write_node(t, &t->nodes[i], out);
        text_add(out, "\n");
    }
}

/* ---- CLUSTER SLOTS ------------------------------------------------------------------------- */

static void reply_address(struct reply *reply, const struct cluster_node *node)
{
    reply_array(reply, 4);
    reply_text(reply, node->host);
    reply_int(reply, node->client_port);
    reply_text(reply, node->id_text);
    reply_map(reply, 0); /* The map of additional network metadata is empty. */
}

void topology_reply_slots(const struct topology *t, struct reply *reply)
{
    size_t header = reply_later(reply);
    struct range range;
    uint32_t at = 0;
    uint64_t n = 0;

    for (; range_next(t, &at, &range); n++) {
        reply_array(reply, 3 + (uint64_t)range.n_replicas);
        reply_int(reply, range.first);
        reply_int(reply, range.last);
        reply_address(reply, range.leader);
        for (uint32_t i = 0; i < range.n_replicas; i++) reply_address(reply, range.replicas[i]);
    }
    reply_array_at(reply, header, n);
}

/* ---- CLUSTER SHARDS ------------------------------------------------------------------------ */

static void reply_shard_node(const struct topology *t, const struct cluster_node *node, bool leads,
                             struct reply *reply)
{
    bool named = is_name(node->host);

    reply_map(reply, named ? 8 : 7);
    reply_pair_text(reply, "id", node->id_text);
    reply_pair_int(reply, "port", node->client_port);
    reply_pair_text(reply, "ip", node->host);
    reply_pair_text(reply, "endpoint", node->host);
    if (named) reply_pair_text(reply, "hostname", node->host);
    reply_pair_text(reply, "role", leads ? "master" : "replica");
    reply_pair_int(reply, "replication-offset", (int64_t)topology_offset(t));
    reply_pair_text(reply, "health",
                    node->joining             ? "loading"
                    : node_is_reachable(node) ? "online"
                                              : "fail");
}

static void reply_shard_slots(const struct topology *t, const struct cluster_node *node,
                              struct reply *reply)
{
    size_t header = reply_later(reply);
    struct range range;
    uint32_t at = 0;
    uint64_t n = 0;

    while (range_next(t, &at, &range)) {
        if (range.leader != node) continue;
        reply_int(reply, range.first);
        reply_int(reply, range.last);
        n += 2;
    }
    reply_array_at(reply, header, n);
}

static void reply_shard(const struct topology *t, const struct cluster_node *node,
                        struct reply *reply)
{
    reply_map(reply, 2);
    reply_text(reply, "slots");
    reply_shard_slots(t, node, reply);
    reply_text(reply, "nodes");
    size_t header = reply_later(reply);
    uint64_t n = 1;

    reply_shard_node(t, node, true, reply);
    for (size_t i = 0; i < t->n_nodes; i++) {
        if (!topology_follows(t, &t->nodes[i], node)) continue;
        reply_shard_node(t, &t->nodes[i], false, reply);
        n++;
    }
    reply_array_at(reply, header, n);
}

/* Every master forms a shard, and so does every node that is in no group. */
void topology_reply_shards(const struct topology *t, struct reply *reply)
{
    size_t header = reply_later(reply);
    uint64_t n = 0;

    for (size_t i = 0; i < t->n_nodes; i++) {
        if (topology_master(t, &t->nodes[i]) != NULL) continue;
        reply_shard(t, &t->nodes[i], reply);
        n++;
    }
    reply_array_at(reply, header, n);
}

/* ---- CLUSTER LINKS ------------------------------------------------------------------------- */

void topology_reply_links(const struct topology *t, struct reply *reply)
{
    size_t header = reply_later(reply);
    uint64_t n = 0;

    for (size_t i = 0; i < t->n_nodes; i++) {
        if (!t->nodes[i].linked || t->nodes[i].self) continue;
        reply_map(reply, 6);
        reply_pair_text(reply, "direction", "to");
        reply_pair_text(reply, "node", t->nodes[i].id_text);
        reply_pair_int(reply, "create-time", 0);
        reply_pair_text(reply, "events", "rw");
        reply_pair_int(reply, "send-buffer-allocated", 0);
        reply_pair_int(reply, "send-buffer-used", 0);
        n++;
    }
    reply_array_at(reply, header, n);
}

/* ---- ROLE, INFO ---------------------------------------------------------------------------- */

void topology_reply_role(const struct topology *t, struct reply *reply)
{
    const struct cluster_node *self = topology_self(t);
    const struct cluster_node *master = topology_own_master(t);
    uint64_t offset = topology_offset(t), n = 0;

    if (master != NULL) {
        reply_array(reply, 5);
        reply_text(reply, "slave");
        reply_text(reply, master->host);
        reply_int(reply, master->client_port);
        reply_text(reply, node_is_reachable(master) ? "connected" : "connect");
        reply_int(reply, (int64_t)offset);
        return;
    }
    reply_array(reply, 3);
    reply_text(reply, "master");
    reply_int(reply, (int64_t)offset);
    size_t header = reply_later(reply);

    for (size_t i = 0; self != NULL && i < t->n_nodes; i++) {
        if (!topology_follows(t, &t->nodes[i], self)) continue;
        reply_array(reply, 3);
        reply_text(reply, t->nodes[i].host);
        reply_bulk_int(reply, t->nodes[i].client_port);
        reply_bulk_int(reply, (int64_t)offset);
        n++;
    }
    reply_array_at(reply, header, n);
}

static void write_replicas(const struct topology *t, const struct cluster_node *self,
                           struct text *out)
{
    uint32_t n = 0;

    for (size_t i = 0; self != NULL && i < t->n_nodes; i++)
        n += node_is_reachable(&t->nodes[i]) && topology_follows(t, &t->nodes[i], self);
    text_add(out, "connected_slaves:%u\r\n", n);
    n = 0;
    for (size_t i = 0; self != NULL && i < t->n_nodes; i++) {
        const struct cluster_node *node = &t->nodes[i];

        if (!node_is_reachable(node) || !topology_follows(t, node, self)) continue;
        text_add(out, "slave%u:ip=%s,port=%u,state=online,offset=%" PRIu64 ",lag=0\r\n", n++,
                 node->host, node->client_port,
                 topology_offset(t) - (node->lag < topology_offset(t) ? node->lag : 0));
    }
}

void topology_write_replication(const struct topology *t, bool shows_raft_role, struct text *out)
{
    const struct cluster_node *self = topology_self(t);
    const struct cluster_node *master = shows_raft_role ? topology_own_master(t) : NULL;

    text_add(out, "role:%s\r\n", master != NULL ? "slave" : "master");
    if (master != NULL) {
        text_add(out, "master_host:%s\r\nmaster_port:%u\r\nmaster_link_status:%s\r\n", master->host,
                 master->client_port, node_is_reachable(master) ? "up" : "down");
        text_add(out, "master_last_io_seconds_ago:0\r\nmaster_sync_in_progress:0\r\n");
        text_add(out, "slave_repl_offset:%" PRIu64 "\r\nslave_read_only:1\r\n", topology_offset(t));
    }
    write_replicas(t, self, out);
    text_add(out, "master_failover_state:no-failover\r\n");
}
