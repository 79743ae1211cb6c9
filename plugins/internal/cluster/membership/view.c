/* This file reports this node's view of the cluster, for the reconciler and for operators. */
#include <stdio.h>

#include "plugins/common/array_sort.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/membership/reconciler.h"

/* A node with a full or stalled disk counts as drained, because as a leader it would refuse the
 * writes of all clients. */
bool reconciler_drained(const struct cluster *c)
{
    return LOAD_RELAXED(c->membership->reconciler->drained) ||
           LOAD_RELAXED(c->groups->record.has_failed) ||
           wal_node_disk_fault(c->wal_node) != DISK_FAULT_NONE;
}

uint32_t reconciler_placement(const struct cluster *c, uint32_t group, const uint64_t **ret)
{
    const struct ring *ring = &c->membership->reconciler->ring;
    bool is_data = group != wal_node_membership_id(c->wal_node);
    uint32_t row = is_data ? group_map_ordinal(&c->wal_node->map, group) : ring->n_groups;

    *ret = ring->members[row];
    /* A node may learn of a new group before it receives the table that asked for it. */
    if (is_data && row >= ring->n_groups) return 0;
    return c->membership->reconciler->placed_epoch != 0 ? ring_size(ring, row) : 0;
}

bool report_is_current(const struct cluster *c, const struct report *report)
{
    return report->received_ms != 0 && report->epoch == c->members->epoch &&
           LOAD_RELAXED(c->now_ms) <= report->received_ms + RECONCILE_FRESH_MS;
}

bool report_has_member(const struct report *report, uint64_t id)
{
    for (uint32_t i = 0; i < report->n; i++)
        if (report->ids[i] == id) return true;
    return false;
}

bool cluster_is_led(struct cluster *c, uint32_t i)
{
    struct group *group = cluster_group_at(c, i);
    uint64_t id = leader_of(c, i);
    bool leads;

    if (id != c->wal_node->self) return peer_reachable(peer_of_id(c, id));
    /* The record may be stale: this node may have stepped down without a successor. */
    stall_lock(&group->lock);
    leads = group->raft != NULL && raft_state(group->raft) == RAFT_LEADER;
    pthread_mutex_unlock(&group->lock);
    return leads;
}

/* knows_only_readers() returns true if this node and all connected peers are read replicas. */
static bool knows_only_readers(struct cluster *c)
{
    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + cluster_n_peers(c); peer++)
        if (peer_is_linked(peer) && !LOAD_RELAXED(peer->is_reader)) return false;
    return c->settings.labels.is_reader;
}

void cluster_view(struct cluster *c, struct cluster_view *ret)
{
    uint32_t n = 0, first = 0;

    memset(ret, 0, sizeof *ret);
    ret->formed = bootstrap_state(c) == BOOTSTRAP_FORMED;
    ret->membership_id = wal_node_membership_id(c->wal_node);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        if (!cluster_has_group(c, i)) continue;
        ret->n_groups += i != ret->membership_id;
        if (!ret->formed) continue;
        ret->awaits_keys |= check_awaits_keys(cluster_group_at(c, i));
        bool is_led = cluster_is_led(c, i), is_data = i != ret->membership_id;

        ret->ready |= is_led && is_data && !cluster_is_removed(c);
        ret->n_unserved += !is_led && is_data;
        if (!is_led && n++ == 0) first = i;
    }
    bool is_unconfirmed = LOAD_RELAXED(c->membership->is_unconfirmed);

    ret->n_leaderless = n;
    ret->ready &= !is_unconfirmed;
    ret->quorum = ret->formed && n == 0 && !cluster_is_removed(c) && !is_unconfirmed;
    if (bootstrap_state(c) == BOOTSTRAP_NONE && knows_only_readers(c))
        snprintf(ret->why, sizeof ret->why,
                 "the cluster has not formed yet: every connected node has node.role = reader. "
                 "Start a node with node.role = voter");
    else if (!ret->formed)
        snprintf(ret->why, sizeof ret->why,
                 "the cluster has not formed yet: waiting for %u nodes to %s", c->settings.expect,
                 bootstrap_state(c) == BOOTSTRAP_NONE ? "connect to each other"
                                                      : "join the bootstrap node");
    else if (cluster_is_removed(c)) snprintf(ret->why, sizeof ret->why, "%s", CLUSTER_REMOVED);
    else if (is_unconfirmed) snprintf(ret->why, sizeof ret->why, "%s", CLUSTER_UNCONFIRMED);
    else if (n > 0)
        snprintf(ret->why, sizeof ret->why,
                 "%u of %u Raft groups have no reachable leader (the first is group %u)", n,
                 ret->n_groups + 1, first);
    ret->epoch = membership_table_epoch(c);
    ret->replicas = cluster_replicas(c);
    pthread_mutex_lock(&c->lock);
    if (ret->formed) id_text(c->id, ret->id_text);
    ret->groups_wished = members_wished_groups(c->members);
    pthread_mutex_unlock(&c->lock);
    if (ret->groups_wished < wal_node_n_groups(c->wal_node))
        ret->groups_wished = wal_node_n_groups(c->wal_node);
    ret->n_nodes = 1 + cluster_n_peers(c);
    ret->elections = LOAD_RELAXED(c->groups->n_elections);
    ret->commits = LOAD_RELAXED(c->groups->n_commits);
    ret->forwards = LOAD_RELAXED(c->forwarding->n_forwards);
    ret->transfers = LOAD_RELAXED(c->snapshots->n_transfers);
    ret->reads_index = LOAD_RELAXED(c->groups->n_reads_index);
    for (uint32_t i = 0; i < __atomic_load_n(&c->wal_node->n_queues, __ATOMIC_ACQUIRE); i++)
        ret->reads_lease += LOAD_RELAXED(c->wal_node->queues[i]->n_reads_lease);
    ret->uncertain = LOAD_RELAXED(c->forwarding->n_uncertain);
    ret->replies_repeated = LOAD_RELAXED(c->forwarding->n_replies_repeated);
    if (c->membership->view_ops != NULL) c->membership->view_ops->view(c, ret);
}

static void describe_members(const struct group *group, struct cluster_group *ret)
{
    struct raft_config config;

    raft_config_latest(group->raft, &config);
    for (int voters = 1; voters >= 0; voters--)
        for (uint32_t i = 0; i < config.n && ret->n_members < CLUSTER_GROUP_MEMBERS_MAX; i++)
            if ((config.members[i].role == RAFT_VOTER) == voters)
                ret->members[ret->n_members++] = config.members[i].id;
    for (uint32_t i = 0; i < config.n; i++) ret->n_voters += config.members[i].role == RAFT_VOTER;
}

/* describe_reported() adds the plan from the leader's latest report. If this node is not in the
 * group, it also takes the members from that report. This includes a former member, which does not
 * always learn of its removal. */
static void describe_reported(struct cluster *c, uint32_t index, struct cluster_group *ret)
{
    const struct report *report = &c->membership->reconciler->reports[index];

    pthread_mutex_lock(&c->lock);
    bool left =
        report->n > 0 && report->term >= ret->term && !report_has_member(report, c->wal_node->self);
    struct plan plan = report_is_current(c, report) ? report->plan : (struct plan){PLAN_DONE, 0};

    ret->plan = plan_text(plan.step);
    ret->plan_step = (uint8_t)plan.step;
    ret->plan_node = plan.id;
    if (!ret->leads && (!ret->member || left)) {
        ret->term = report->term;
        ret->n_members = report->n;
        memcpy(ret->members, report->ids, ret->n_members * sizeof ret->members[0]);
        ret->n_voters = report->n_voters < report->n ? report->n_voters : report->n;
    }
    pthread_mutex_unlock(&c->lock);
}

static void describe_slots(const struct group_map *map, uint32_t depth, struct cluster_group *ret)
{
    const struct group_range range = group_map_range(map, ret->group, depth);
    uint32_t each = HASH_SLOTS / map->n_partitions;

    ret->slot_first = (uint16_t)(range.first * each);
    ret->slot_last = (uint16_t)((range.first + range.n) * each - 1);
}

bool cluster_group(struct cluster *c, uint32_t index, struct cluster_group *ret)
{
    struct group_map *map = &c->wal_node->map;
    struct group *group;

    memset(ret, 0, sizeof *ret);
    if (!cluster_has_group(c, index)) return false;
    group = cluster_group_at(c, index);
    ret->group = index;
    ret->leader = leader_of(c, index);
    if (index != wal_node_membership_id(c->wal_node))
        describe_slots(map, (uint32_t)group_map_routed_depth(map, index), ret);
    stall_lock(&group->lock);
    if (group->member != NULL && group->raft != NULL) {
        ret->term = raft_term(group->raft);
        ret->commit = group->commit;
        ret->applied = group->applied;
        ret->last = group->last_index;
        ret->leads = member_leads(group);
        ret->member = group->member->voters.belongs;
        ret->installing = member_installing(group->member);
        describe_members(group, ret);
    }
    pthread_mutex_unlock(&group->lock);
    if (c->membership->view_ops != NULL) c->membership->view_ops->group(c, ret);
    else describe_reported(c, index, ret);
    return true;
}

uint32_t cluster_data_groups(struct cluster *c, struct cluster_group ret[WAL_NODE_GROUPS_MAX])
{
    struct group_map *map = &c->wal_node->map;
    struct group_route routes[STORE_PARTITIONS_MAX];
    uint32_t n = 0;

    /* The ranges come from one copy of the routes, so that a split meanwhile leaves no gap. */
    group_map_copy_routes(map, routes);
    for (uint32_t i = 0; i < map->n_partitions; i++) {
        if (i > 0 && routes[i].id == routes[i - 1].id) continue;
        cluster_group(c, routes[i].id, &ret[n]);
        describe_slots(map, routes[i].depth, &ret[n++]);
    }
    return n;
}

bool cluster_nth_group(struct cluster *c, uint32_t position, struct cluster_group *ret)
{
    struct group_map *map = &c->wal_node->map;
    struct group_route routes[STORE_PARTITIONS_MAX];

    group_map_copy_routes(map, routes);
    for (uint32_t i = 0; i < map->n_partitions; i++) {
        if ((i > 0 && routes[i].id == routes[i - 1].id) || position-- > 0) continue;
        cluster_group(c, routes[i].id, ret);
        describe_slots(map, routes[i].depth, ret);
        return true;
    }
    return false;
}

void cluster_progress(struct cluster *c, struct cluster_progress *ret)
{
    memset(ret, 0, sizeof *ret);
    if (cluster_is_cache(c)) return;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        const struct report *report = &c->membership->reconciler->reports[i];
        const uint64_t *ids;

        if (!cluster_has_group(c, i)) continue;
        if (!report_is_current(c, report)) ret->n_unknown++;
        else if (!report->done) ret->n_moving++;
        ret->n_off_preferred_leader +=
            c->transport->leaders[i].id != (reconciler_placement(c, i, &ids) > 0 ? ids[0] : 0);
    }
    for (uint32_t i = 0; i < c->members->n; i++) {
        ret->n_joining += c->members->all[i].state == MEMBER_JOINING;
        ret->n_leaving += c->members->all[i].state == MEMBER_LEAVING;
    }
    pthread_mutex_unlock(&c->lock);
}

static void describe_node(uint64_t id, const uint8_t uuid[16], const char *name, const char *host,
                          struct cluster_node *ret)
{
    ret->id = id;
    id_text(uuid, ret->id_text);
    /* Redis node ids have 40 hex digits, and the UUID has only 32. */
    strcpy(ret->id_text + ID_TEXT_BYTES - 1, "00000000");
    snprintf(ret->name, sizeof ret->name, "%s", name);
    snprintf(ret->host, sizeof ret->host, "%s", host);
}

static void describe_member(const struct members_node *node, struct cluster_node *ret)
{
    describe_node(node->id, node->uuid, node->name, "", ret);
    peer_address_split(node->client, ret->host, sizeof ret->host, &ret->client_port);
    peer_address_split(node->peer, ret->host, sizeof ret->host, &ret->peer_port);
}

/* measure_lag() raises the lag of each node in `others` to its lag in this group, if this node is
 * the leader. The caller holds no lock. */
static void measure_lag(struct group *group, struct cluster_node *others, size_t n)
{
    struct raft_config config = {0};

    if (__atomic_load_n(&group->member, __ATOMIC_ACQUIRE) == NULL || !member_leads(group)) return;
    stall_lock(&group->lock);
    if (group->raft != NULL && member_leads(group)) raft_config_latest(group->raft, &config);
    for (uint32_t k = 0; k < config.n; k++) {
        uint64_t lag = group->last_index - raft_match_index(group->raft, config.members[k].id);

        for (struct cluster_node *at = others; at < others + n; at++)
            if (at->id == config.members[k].id && lag > at->lag) at->lag = lag;
    }
    pthread_mutex_unlock(&group->lock);
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct cluster_node *)a)->name, ((const struct cluster_node *)b)->name);
}

size_t cluster_nodes(struct cluster *c, struct cluster_node *ret, size_t capacity)
{
    uint64_t now_ms = LOAD_RELAXED(c->now_ms);
    size_t n = 0;

    if (capacity == 0) return 0;
    memset(ret, 0, capacity * sizeof *ret);
    pthread_mutex_lock(&c->lock);
    describe_node(c->wal_node->self, c->wal_node->uuid, c->wal_node->node_id, c->settings.host,
                  &ret[n++]);
    ret[0].client_port = c->settings.client_port;
    ret[0].sentinel_port = c->settings.sentinel_port;
    ret[0].peer_port = c->settings.peer_port;
    ret[0].self = ret[0].linked = true;
    ret[0].disk_fault = wal_node_disk_fault(c->wal_node);
    ret[0].wants_reader = c->settings.labels.is_reader;
    ret[0].memory_limit = LOAD_RELAXED(c->membership->memory_limit);
    for (uint32_t i = 0; i < c->members->n && n < capacity; i++)
        if (c->members->all[i].id != c->wal_node->self)
            describe_member(&c->members->all[i], &ret[n++]);
    /* Sort by name, because the order of joining is arbitrary. */
    array_sort(ret + 1, n - 1, sizeof *ret, by_name);
    for (uint32_t i = 0; i < c->transport->n_peers; i++) {
        const struct peer *peer = &c->transport->peers[i];
        size_t at = 0;

        while (at < n && ret[at].id != peer->id) at++;
        bool is_left_out = at == n && (LOAD_RELAXED(peer->link) == PEER_DOWN || n == capacity);

        if (peer->id == 0 || is_left_out) continue;
        describe_node(peer->id, peer->uuid, peer->name, peer->host, &ret[at]);
        ret[at].client_port = peer->client_port;
        ret[at].sentinel_port = peer->sentinel_port;
        ret[at].peer_port = peer->peer_port;
        ret[at].linked = peer_is_linked(peer);
        ret[at].wants_reader = peer->labels.is_reader;
        ret[at].memory_limit = LOAD_RELAXED(peer->memory_limit);
        ret[at].disk_fault = peer_disk_fault(peer);
        ret[at].phi = detector_phi(&peer->detector, now_ms);
        ret[at].forwarded = LOAD_RELAXED(peer->n_forwarded);
        if (at == n) n++;
    }
    for (size_t i = 0; i < n; i++) {
        enum member_state state = members_state(c->members, ret[i].id);
        const struct members_node *member = members_find(c->members, ret[i].id);

        if (member != NULL) ret[i].labels = member->labels;
        ret[i].is_breaker_open = !ret[i].self && !peer_reachable(peer_of_id(c, ret[i].id));
        ret[i].joining = state == MEMBER_JOINING || state == MEMBER_UNKNOWN;
        ret[i].leaving = state == MEMBER_LEAVING || state == MEMBER_REMOVED;
        for (uint32_t g = 0; g < wal_node_n_ids(c->wal_node); g++)
            ret[i].n_member += report_has_member(&c->membership->reconciler->reports[g], ret[i].id);
    }
    pthread_mutex_unlock(&c->lock);
    for (uint32_t g = 0; g < wal_node_n_ids(c->wal_node); g++)
        measure_lag(cluster_group_at(c, g), ret + 1, n - 1);
    if (c->membership->view_ops != NULL) c->membership->view_ops->nodes(c, ret, n);
    return n;
}

uint32_t cluster_replicas(const struct cluster *c) { return LOAD_RELAXED(c->settings.replicas); }
