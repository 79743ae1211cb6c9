/* This file sends and receives heartbeats, and the grants that answer them. Both are LINK_GOSSIP
 * messages, after a byte with their type:
 *
 *   HEARTBEAT  u64 process | u64 sequence | u64 time | u64 term | u64 version of the metadata |
 *              u64 id of the settings record in use |
 *              version of the table | version of the voters | cluster id[16] | u8 flags | u8 busy |
 *              u16 n | n x (u16 wanted lease | u64 generation, or 0 if it is not held) |
 *              u64 what the sender cannot do, unless it is 0 (membership/fitness.h)
 *   GRANTS     u64 process | u64 sequence | u64 time | u64 highest granted term |
 *              u8 flags, or 0 with other voters | u8 discovery omits the receiver |
 *              u8 has drained | u16 n | n x (u16 granted lease | u64 series)
 *   version    u64 term | u64 serial
 *
 * Later releases may add fields at the end.
 *
 * Of two nodes, the one with the higher id sends its heartbeat together with its grants, instead of
 * on its own timer. Both leases are thus renewed with three packets instead of four, and TCP needs
 * half as many acknowledgments. */
#include <sys/param.h>

#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/membership/membership.h"

#define MESSAGE_BYTES (128u + 10u * CACHE_LEASES_MAX)
#define HEARTBEATS_PER_LEASE 8u
#define INTERVAL_MAX_MS 250u
/* The interval grows from this number of nodes on, and has doubled at twice as many. */
#define SMALL_NODES 10u
#define INTERVAL_ASKING_MS 40u /* This interval applies while a wanted lease is not held. */
/* A node asks again for a newer table or for newer metadata after these times. */
#define TABLE_REQUEST_MS 20u
#define METADATA_REQUEST_MS 250u

#define HEARTBEAT_FIELD(name, bytes) {offsetof(struct cache_heartbeat, name), bytes}
static const struct pack_field heartbeat_fields[] = {HEARTBEAT_FIELD(process, 8),
                                                     HEARTBEAT_FIELD(sequence, 8),
                                                     HEARTBEAT_FIELD(sent_ms, 8),
                                                     HEARTBEAT_FIELD(term, 8),
                                                     HEARTBEAT_FIELD(metadata_version, 8),
                                                     HEARTBEAT_FIELD(record_id, 8),
                                                     HEARTBEAT_FIELD(version, 16),
                                                     HEARTBEAT_FIELD(voters_version, 16),
                                                     HEARTBEAT_FIELD(cluster_id, 16),
                                                     HEARTBEAT_FIELD(flags, 1),
                                                     HEARTBEAT_FIELD(busy, 1),
                                                     {0}};
#define GRANTS_FIELD(name, bytes) {offsetof(struct cache_grants, name), bytes}
static const struct pack_field grants_fields[] = {
    GRANTS_FIELD(process, 8),      GRANTS_FIELD(sequence, 8),
    GRANTS_FIELD(sent_ms, 8),      GRANTS_FIELD(term, 8),
    GRANTS_FIELD(agreed_flags, 1), GRANTS_FIELD(omits_you, 1),
    GRANTS_FIELD(has_drained, 1),  {0}};

/* pack_leases() writes the numbers of the leases in `wants`. If that is NULL, it writes the numbers
 * that are not 0. */
static void pack_leases(const struct cache_mode *cache, struct pack *p, const bool *wants,
                        const uint64_t *numbers)
{
    char *count = p->at;
    uint16_t n = 0;

    pack_u16(p, 0);
    for (uint32_t i = 0; i <= cache->n_groups; i++) {
        if (wants != NULL ? !wants[i] : numbers[i] == 0) continue;
        pack_u16(p, (uint16_t)i);
        pack_u64(p, numbers[i]);
        n++;
    }
    le_put(count, n, 2);
}

static bool unpack_leases(const struct cache_mode *cache, struct unpack *u, bool *wants,
                          uint64_t *numbers)
{
    for (uint32_t n = unpack_u16(u); n > 0 && !u->bad; n--) {
        uint32_t i = unpack_u16(u);

        if (i > cache->n_groups) return false;
        if (wants != NULL) wants[i] = true;
        numbers[i] = unpack_u64(u);
    }
    return !u->bad;
}

/* idle_interval_ms() grows with the cluster, because every node sends to every other. */
static uint64_t idle_interval_ms(const struct cache_mode *cache)
{
    uint64_t shortest_ms = MIN(cache->lease_ms / HEARTBEATS_PER_LEASE, INTERVAL_MAX_MS);

    return shortest_ms * MIN(MAX(cache->table.n_members, SMALL_NODES), 2 * SMALL_NODES) /
           SMALL_NODES;
}

/* describe_self() fills in the next heartbeat. It returns true if this node lacks a lease that it
 * could get. */
static bool describe_self(struct cache_mode *cache, uint64_t now_ms, struct cache_heartbeat *h)
{
    const struct cache_node *self = &cache->nodes[CACHE_SELF];
    bool is_asking = false;

    *h = (struct cache_heartbeat){.process = self->process,
                                  .sequence = ++cache->sequence,
                                  .sent_ms = now_ms,
                                  .term = cache->term,
                                  .metadata_version = cache->announced_metadata,
                                  .record_id = cache->announced_record_id,
                                  .version = cache->table.version,
                                  .voters_version = cache->table.voters_version,
                                  .flags = self->flags,
                                  .busy = self->busy};
    memcpy(h->cluster_id, cache->table.cluster_id, sizeof h->cluster_id);
    for (uint32_t i = 0; i <= cache->n_groups; i++) {
        const struct cache_lease *lease = &cache->leases[i];

        h->wants[i] = lease->is_wanted;
        if (now_ms < lease->until_ms) h->generations[i] = lease->generation;
        else is_asking |= lease->is_wanted && cache->problem[0] == '\0';
    }
    return is_asking;
}

/* send_heartbeat() sends a heartbeat to the peers that are marked as due. */
static void send_heartbeat(struct cache_mode *cache, const struct cache_heartbeat *h)
{
    char at[MESSAGE_BYTES];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, CACHE_HEARTBEAT);
    pack_fields(&p, heartbeat_fields, h);
    pack_leases(cache, &p, h->wants, h->generations);
    if (fitness_encode(cache->cluster) != 0) pack_u64(&p, fitness_encode(cache->cluster));
    for (uint32_t i = 0; i < cluster_n_peers(cache->cluster); i++) {
        if (!cache->nodes[i].is_due) continue;
        cache->nodes[i].is_due = false;
        peer_send_control(&cache->cluster->transport->peers[i], LINK_GOSSIP, packed(&p));
    }
    cache->owes_heartbeat = false;
}

void cache_send_heartbeat(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_heartbeat h;
    struct cache_grants grants;
    bool is_asking = describe_self(cache, now_ms, &h);
    bool is_urgent = is_asking || cache->next_heartbeat_ms == 0;
    uint64_t interval_ms = idle_interval_ms(cache);

    for (struct cache_node *node = cache->nodes; node < cache->nodes + CACHE_SELF; node++)
        node->is_due |= is_urgent || now_ms >= node->replied_ms + interval_ms * 5 / 4;
    cache->next_heartbeat_ms =
        now_ms + (is_asking ? MIN(interval_ms, INTERVAL_ASKING_MS) : interval_ms);
    send_heartbeat(cache, &h);
    cache_grant(cache, &h, now_ms, &grants);
    cache_count_grants(cache, CACHE_SELF, &grants, now_ms);
}

void cache_send_owed_heartbeats(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_heartbeat h;

    if (!cache->owes_heartbeat) return;
    describe_self(cache, now_ms, &h);
    send_heartbeat(cache, &h);
}

/* record_sender() updates the state of a peer. The grants of its previous process no longer count,
 * because another node may have had its index. */
static void record_sender(struct cache_mode *cache, const struct peer *peer,
                          const struct cache_heartbeat *h, uint64_t now_ms)
{
    struct cache_node *node = &cache->nodes[peer->index];
    bool is_own = cache_is_own_cluster(cache, h->cluster_id);
    uint8_t flags = is_own ? h->flags : (uint8_t)(h->flags & ~CACHE_OF_CLUSTER);

    if (node->process != h->process) {
        node->agreed_until_ms = 0;
        node->omits_us = false;
        for (uint32_t i = 0; i <= cache->n_groups; i++)
            cache->leases[i].votes[peer->index] = (struct cache_vote){0};
        cache_announce_soon(cache);
    }
    const struct cache_member *member = cache_table_find(&cache->table, peer->id);

    if (node->flags != flags && !(cache->nodes[CACHE_SELF].flags & CACHE_ELIGIBLE))
        cache_announce_soon(cache); /* The reply may now admit this node. */
    if (node->flags != flags || node->metadata_version != h->metadata_version)
        cache->next_tick_ms = 0;
    node->metadata_version = h->metadata_version;
    node->id = peer->id;
    node->process = h->process;
    node->flags = flags;
    STORE_RELAXED(node->busy, h->busy);
    if (h->busy != 0) cache_wake_queues(cache);
    STORE_SEQ_CST(cache->cluster->transport->peers[peer->index].stopping,
                  (h->flags & CACHE_STOPPING) != 0);
    node->is_voter = member != NULL && member->is_voter;
    STORE_RELAXED(node->received_ms, now_ms);
    /* Without routes, a starting node holds its clients' commands until it has the settings. */
    for (uint32_t i = LOAD_RELAXED(cache->cluster->groups->record.is_awaited) ? cache->n_groups : 0;
         i <= cache->n_groups; i++)
        cache_set_route(cache, i, peer->index, is_own ? h->generations[i] : 0);
}

static void request_newer(struct peer *peer, uint8_t type, uint64_t *next_ms, uint64_t now_ms,
                          uint64_t interval_ms)
{
    if (now_ms < *next_ms) return;
    *next_ms = now_ms + interval_ms;
    peer_send_control(peer, LINK_GOSSIP, slice_of(&type, 1));
}

bool cache_receive_heartbeat(struct cache_mode *cache, struct peer *peer, struct unpack *u,
                             uint64_t now_ms)
{
    struct cache_node *node = &cache->nodes[peer->index];
    struct cache_heartbeat h = {0};
    struct cache_grants grants;
    char at[MESSAGE_BYTES];
    struct pack p = pack_into(at, sizeof at);

    unpack_fields(u, heartbeat_fields, &h);
    if (!unpack_leases(cache, u, h.wants, h.generations) || h.process == 0) return false;
    record_sender(cache, peer, &h, now_ms);
    fitness_receive(cache->cluster, peer, unpack_left(u) >= 8 ? unpack_u64(u) : 0);
    STORE_RELAXED(peer->is_exiting, (h.flags & CACHE_STOPPING) != 0);
    if (peer->id < cache->wal_node->self && now_ms >= node->replied_ms + INTERVAL_ASKING_MS) {
        node->replied_ms = now_ms;
        cache->owes_heartbeat = node->is_due = true;
    }
    if (cache_prefers_table(cache, h.cluster_id, h.version, h.flags))
        request_newer(peer, CACHE_GET_TABLE, &cache->next_table_request_ms, now_ms,
                      TABLE_REQUEST_MS);
    if (h.metadata_version > LOAD_RELAXED(cache->metadata.version)) {
        cache_await_metadata(cache, h.metadata_version);
        request_newer(peer, CACHE_GET_METADATA, &cache->next_metadata_request_ms, now_ms,
                      METADATA_REQUEST_MS);
    }
    cache_grant(cache, &h, now_ms, &grants);
    grants.omits_you =
        cache->cluster->membership->discovered != NULL &&
        !targets_include(cache->cluster, peer->id, peer->name, peer->host, peer->peer_port);
    grants.has_drained =
        (h.flags & CACHE_STOPPING) && __atomic_load_n(&node->n_batches, __ATOMIC_SEQ_CST) == 0;
    pack_u8(&p, CACHE_GRANTS);
    pack_fields(&p, grants_fields, &grants);
    pack_leases(cache, &p, NULL, grants.series);
    peer_send_control(peer, LINK_GOSSIP, packed(&p));
    return true;
}

bool cache_receive_grants(struct cache_mode *cache, struct peer *peer, struct unpack *u,
                          uint64_t now_ms)
{
    struct cache_node *node = &cache->nodes[peer->index];
    struct cache_grants grants = {0};

    unpack_fields(u, grants_fields, &grants);
    if (!unpack_leases(cache, u, NULL, grants.series)) return false;
    /* Until its first heartbeat, the peer's index may describe another node. */
    if (node->id != peer->id || grants.sent_ms > now_ms ||
        grants.process != cache->nodes[CACHE_SELF].process)
        return true;
    node->omits_us = grants.omits_you;
    node->has_drained = grants.has_drained;
    if (grants.sequence >= cache->voters_sequence) {
        node->agreed_flags = grants.agreed_flags;
        node->agreed_until_ms = grants.sent_ms + cache->lease_ms;
        if (!(cache->nodes[CACHE_SELF].flags & CACHE_ELIGIBLE)) cache->next_tick_ms = 0;
    }
    cache_count_grants(cache, peer->index, &grants, now_ms);
    return true;
}
