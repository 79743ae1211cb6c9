/* This file counts the copies of acknowledged writes for WAIT and WAITAOF (copies.h). */
#include "plugins/internal/cluster/commands/copies.h"

#include "plugins/common/pack.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/transport/peer.h"
#include "plugins/internal/wal/wal_plugin.h"

static struct copies *copies_of(const struct server *server)
{
    return &clustering_of(server)->copies;
}

/* copies_node() returns the slot of node `id`. A new node replaces the least recently seen one. The
 * caller holds the lock. */
static struct copies_node *copies_node(struct copies *all, uint64_t id)
{
    struct copies_node *slot = all->nodes;

    for (size_t i = 0; i <= CLUSTER_NODES_MAX && slot->id != id; i++)
        if (all->nodes[i].id == id || all->nodes[i].last_seen_ms < slot->last_seen_ms)
            slot = &all->nodes[i];
    if (slot->id != id) *slot = (struct copies_node){.id = id};
    slot->last_seen_ms = clock_boot_ms();
    return slot;
}

/* progress_step() advances this node's work on the rounds of one querying node. It handles one
 * round at a time and then skips to the newest round requested. */
static void progress_step(struct server *server, struct copies_progress *progress, uint64_t run,
                          uint64_t round)
{
    if (progress->run != run) *progress = (struct copies_progress){.run = run};
    if (progress->running > progress->applied &&
        cluster_barrier_reached(server->cluster, progress->barrier)) {
        progress->applied = progress->running;
        progress->position = wal_node_sync_soon(server->wal_node);
    }
    if (progress->applied > progress->synced &&
        wal_node_is_synced(server->wal_node, progress->position))
        progress->synced = progress->applied;
    if (progress->running == progress->synced && round > progress->running) {
        progress->running = round;
        progress->barrier = cluster_barrier(server->cluster);
    }
}

static struct pack copies_pack(const struct server *server, char at[40], uint8_t kind, uint64_t run,
                               uint64_t round)
{
    struct pack p = pack_into(at, 40);

    pack_u8(&p, kind);
    pack_u64(&p, cluster_self(server->cluster));
    pack_u64(&p, run);
    pack_u64(&p, round);
    return p;
}

uint64_t copies_begin(struct server *server)
{
    struct copies *all = copies_of(server);

    pthread_mutex_lock(&all->lock);
    if (all->round == 0) random_entropy(&all->run, sizeof all->run);
    uint64_t round = ++all->round;

    pthread_mutex_unlock(&all->lock);
    return round;
}

void copies_poll(struct server *server)
{
    struct copies *all = copies_of(server);
    uint64_t now_ms = clock_boot_ms();
    char at[40];

    pthread_mutex_lock(&all->lock);
    /* Poll at most once per millisecond, however many clients are waiting. */
    if (now_ms > all->polled_ms) {
        struct copies_node *self = copies_node(all, cluster_self(server->cluster));
        const struct pack p = copies_pack(server, at, COPIES_QUERY, all->run, all->round);

        all->polled_ms = now_ms;
        progress_step(server, &self->progress, all->run, all->round);
        self->applied = self->progress.applied;
        self->synced = self->progress.synced;
        cluster_broadcast(server->cluster, BROADCAST_WAIT, (struct loom_slice[]){packed(&p)}, 1);
    }
    pthread_mutex_unlock(&all->lock);
}

int copies_receive(void *arg, struct loom_slice payload)
{
    struct server *server = arg;
    struct copies *all = copies_of(server);
    struct unpack u = unpack_of(payload);
    uint8_t kind = unpack_u8(&u);
    uint64_t id = unpack_u64(&u), run = unpack_u64(&u), round = unpack_u64(&u);
    uint64_t synced = kind == COPIES_REPLY ? unpack_u64(&u) : 0;
    char at[40];

    if (u.bad || id == 0) return LOOM_E_INVALID;
    pthread_mutex_lock(&all->lock);
    struct copies_node *node = copies_node(all, id);

    if (kind == COPIES_QUERY) {
        progress_step(server, &node->progress, run, round);
        struct pack p = copies_pack(server, at, COPIES_REPLY, run, node->progress.applied);

        pack_u64(&p, node->progress.synced);
        cluster_send(server->cluster, id, BROADCAST_WAIT, (struct loom_slice[]){packed(&p)}, 1);
    } else if (kind == COPIES_REPLY && run == all->run) {
        node->applied = round;
        node->synced = synced;
    }
    pthread_mutex_unlock(&all->lock);
    return 0;
}

static uint32_t voters_count(struct copies *all, const struct cluster_group *group, uint64_t round,
                             bool on_disk)
{
    uint32_t n = 0;

    pthread_mutex_lock(&all->lock);
    for (const struct copies_node *node = all->nodes; node <= all->nodes + CLUSTER_NODES_MAX;
         node++)
        for (uint32_t i = 0; i < group->n_voters; i++)
            n += node->id == group->members[i] && (on_disk ? node->synced : node->applied) >= round;
    pthread_mutex_unlock(&all->lock);
    return n;
}

uint32_t copies_count(struct server *server, uint64_t round, bool on_disk)
{
    bool majority_has = !on_disk || wal_sync_policy(server) == WAL_SYNC_ALWAYS;
    struct cluster_group group = {0};
    uint32_t fewest = UINT32_MAX;

    for (uint32_t i = 0; group.slot_last < HASH_SLOTS - 1; i++) {
        if (!cluster_nth_group(server->cluster, i, &group)) return 0;
        /* With an even number of voters, count only half, because one voter may have been added
         * after the write. */
        uint32_t n = majority_has ? (group.n_voters + 1) / 2 : 0;
        uint32_t known = round != 0 ? voters_count(copies_of(server), &group, round, on_disk) : 0;

        if (known > n) n = known;
        if (n < fewest) fewest = n;
    }
    return fewest;
}
