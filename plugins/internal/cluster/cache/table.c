/* This file exchanges the table of members, voters and owners. A node asks for the table when a
 * heartbeat names a newer version, and receives this LINK_GOSSIP message:
 *
 *   TABLE  version | version of the voters | u64 id of the voters | cluster id[16] | u16 n |
 *          u64 id of the committed settings record |
 *          n x (u64 id | u8 state | u16 peer port | u16 client port | name | host) |
 *          for each group: u64 id of the owner | u8 flags of the sender | the settings record */
#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/cache/cache_private.h"

LOOM_STATIC_ASSERT(MEMBERS_MAX >= CLUSTER_NODES_MAX, "show_members() copies every member");

/* The state of a member has these bits. */
enum { TABLE_VOTER = 1, TABLE_SUSPENDED = 2, TABLE_STOPPED = 4 };

#define TABLE_FIELD(name, bytes) {offsetof(struct cache_table, name), bytes}
static const struct pack_field table_fields[] = {TABLE_FIELD(version, 16),
                                                 TABLE_FIELD(voters_version, 16),
                                                 TABLE_FIELD(voters_id, 8),
                                                 TABLE_FIELD(cluster_id, 16),
                                                 TABLE_FIELD(n_members, 2),
                                                 TABLE_FIELD(committed_id, 8),
                                                 {0}};

struct cache_member *cache_table_find(struct cache_table *table, uint64_t id)
{
    for (uint32_t i = 0; i < table->n_members; i++)
        if (table->members[i].id == id) return &table->members[i];
    return NULL;
}

/* show_members() copies the members to the membership table of the cluster, from which the cluster
 * bus takes its targets, and the status its nodes. */
static void show_members(struct cache_mode *cache)
{
    struct cluster *c = cache->cluster;

    pthread_mutex_lock(&c->lock);
    c->members->n = cache->table.n_members;
    for (uint32_t i = 0; i < cache->table.n_members; i++) {
        const struct cache_member *from = &cache->table.members[i];
        struct members_node *to = &c->members->all[i];

        *to = (struct members_node){.id = from->id, .state = MEMBER_ACTIVE};
        le_put(to->uuid, from->id, 8);
        snprintf(to->name, sizeof to->name, "%s", from->name);
        peer_address(from->host, from->peer_port, to->peer, sizeof to->peer);
        peer_address(from->host, from->client_port, to->client, sizeof to->client);
    }
    settings_record_store(&c->members->record, settings_record_bytes(&cache->table.record));
    cluster_wake_settings(c);
    pthread_mutex_unlock(&c->lock);
    __atomic_store_n(&c->formed, BOOTSTRAP_FORMED, __ATOMIC_RELEASE);
}

static void log_changes(struct cache_mode *cache)
{
    const struct cluster_settings *settings = &cache->cluster->settings;
    uint32_t n_before = 0, n_after = 0;
    char text[100];

    for (uint32_t i = 0; i < cache->n_groups; i++) {
        n_before += cache->table.owners[i] == cache->wal_node->self;
        n_after += cache->draft.owners[i] == cache->wal_node->self;
    }
    if (n_before != n_after)
        LOG_INFO("cluster", "groups reassigned: this node has %u of the %u groups", n_after,
                 cache->n_groups);
    if (cache->draft.voters_id == cache->table.voters_id) return;
    snprintf(text, sizeof text, "the cache cluster has %u nodes, of which %u vote",
             cache->draft.n_members, cache->draft.n_voters);
    LOG_INFO("cluster", "voters changed: %s", text);
    if (settings->members_changed != NULL) settings->members_changed(settings->owner, text);
}

bool cache_prefers_table(const struct cache_mode *cache, const uint8_t cluster_id[16],
                         struct cache_version version, uint8_t flags)
{
    int order = memcmp(cluster_id, cache->table.cluster_id, 16);

    /* A cluster that works is not given up for one that does not. */
    if (order != 0 && ((flags ^ cache->nodes[CACHE_SELF].flags) & CACHE_ELIGIBLE))
        return flags & CACHE_ELIGIBLE;
    return cache_version_is_newer(version, cache->table.version) ||
           (order > 0 && !cache_version_is_newer(cache->table.version, version));
}

/* leave_cluster() gives up the keys and the admission, as a restart would. */
static void leave_cluster(struct cache_mode *cache)
{
    for (uint32_t i = 0; i <= cache->n_groups; i++) {
        cache_want(cache, i, false);
        cache_set_route(cache, i, cache->routes[i].node, 0);
    }
    for (uint32_t i = 0; i < CACHE_NODES; i++) cache->nodes[i].flags &= (uint8_t)~CACHE_OF_CLUSTER;
    cache->nodes[CACHE_SELF].flags &= (uint8_t)~CACHE_STARTED;
    cache_forget_votes(cache);
}

void cache_adopt_draft(struct cache_mode *cache)
{
    bool is_other_cluster = !cache_is_own_cluster(cache, cache->draft.cluster_id);

    if (is_other_cluster) leave_cluster(cache);
    /* Rule 9: neither the admission nor a key is carried into another cluster. */
    for (uint32_t i = 0; is_other_cluster && i < cache->n_groups; i++)
        ASSERT(!(cache->nodes[CACHE_SELF].flags & CACHE_ADMITTED) &&
               cache->leases[i].generation == 0 && !cache_may_use(cache, i, 0));
    if (cache_version_is_newer(cache->draft.voters_version, cache->table.voters_version) ||
        cache_version_is_newer(cache->table.voters_version, cache->draft.voters_version))
        cache_forget_votes(cache);
    log_changes(cache);
    pthread_mutex_lock(&cache->lock);
    cache->table = cache->draft;
    pthread_mutex_unlock(&cache->lock);
    for (struct cache_node *node = cache->nodes; node < cache->nodes + CACHE_NODES; node++) {
        const struct cache_member *member = cache_table_find(&cache->table, node->id);

        node->is_voter = member != NULL && member->is_voter;
    }
    show_members(cache);
    cache->next_table_request_ms = 0;
    cache_announce_soon(cache);
}

void cache_send_table(struct cache_mode *cache, struct peer *peer)
{
    const struct cache_table *table = &cache->table;
    char *at = mem_alloc(MEM_LOG, sizeof *table);

    if (at == NULL) return; /* The peer asks again. */
    struct pack p = pack_into(at, sizeof *table);

    pack_u8(&p, CACHE_TABLE);
    pack_fields(&p, table_fields, table);
    for (const struct cache_member *m = table->members; m < table->members + table->n_members;
         m++) {
        pack_u64(&p, m->id);
        pack_u8(&p, (uint8_t)((m->is_voter ? TABLE_VOTER : 0) |
                              (m->is_suspended ? TABLE_SUSPENDED : 0) |
                              (cache_member_has_stopped(cache, m) ? TABLE_STOPPED : 0)));
        pack_u16(&p, m->peer_port);
        pack_u16(&p, m->client_port);
        pack_text(&p, m->name);
        pack_text(&p, m->host);
    }
    for (uint32_t i = 0; i < cache->n_groups; i++) pack_u64(&p, table->owners[i]);
    pack_u8(&p, cache->nodes[CACHE_SELF].flags);
    pack_bytes(&p, table->record.at, table->record.bytes);
    peer_send_control(peer, LINK_GOSSIP, packed(&p));
    mem_free(MEM_LOG, at);
}

bool cache_receive_table(struct cache_mode *cache, struct unpack *u)
{
    struct cache_table *table = &cache->draft;

    memset(table, 0, sizeof *table);
    unpack_fields(u, table_fields, table);
    if (table->n_members > CLUSTER_NODES_MAX) return false;
    for (struct cache_member *m = table->members; m < table->members + table->n_members; m++) {
        m->id = unpack_u64(u);
        uint8_t state = unpack_u8(u);

        m->is_voter = state & TABLE_VOTER;
        m->is_suspended = !m->is_voter && (state & TABLE_SUSPENDED);
        m->has_stopped = state & TABLE_STOPPED;
        m->peer_port = unpack_u16(u);
        m->client_port = unpack_u16(u);
        unpack_text(u, m->name, sizeof m->name);
        unpack_text(u, m->host, sizeof m->host);
        table->n_voters += m->is_voter;
        if (m->id == 0 || cache_table_find(table, m->id) != m) return false;
    }
    for (uint32_t i = 0; i < cache->n_groups; i++) table->owners[i] = unpack_u64(u);
    uint8_t flags = unpack_u8(u);
    struct loom_slice record = unpack_rest(u);

    if (u->bad || table->n_voters == 0 || !settings_record_is_valid(record)) return false;
    settings_record_store(&table->record, record);
    if (!cache_prefers_table(cache, table->cluster_id, table->version, flags)) return true;
    if (!cache_is_own_cluster(cache, table->cluster_id) &&
        (cache->nodes[CACHE_SELF].flags & CACHE_ELIGIBLE))
        LOG_WARN("cluster", "second cluster found: this node discards its keys and "
                            "joins the newer cluster. Reads may have returned "
                            "overwritten values. Make discovery list all nodes");
    cache_adopt_draft(cache);
    return true;
}
