/* This file compares the unsharded databases of this node with those of its peers.
 *
 * The setting is read at startup, so nodes differ while a rolling restart changes it. With one
 * group, every key stays in that group, and the database remains usable. With several groups, the
 * database must be empty, and it accepts no keys until all nodes agree. If a check misses a case,
 * the node stops at the first key that it would put into another group (misplaced_error()). */
#include "plugins/internal/cluster/membership/membership.h"

static bool has_keys_in(const struct store *store, uint8_t db)
{
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        if (LOAD_RELAXED(store_partition(store, i)->db_items[store_db(store, db)]) != 0)
            return true;
    return false;
}

int unsharded_check(const struct cluster *c, const char *peer_name, uint32_t dbs,
                    struct error *error)
{
    const struct store *store = c->wal_node->store;
    uint32_t own = store_unsharded(store);

    for (uint8_t db = 0; db < STORE_DBS && wal_node_n_groups(c->wal_node) > 1; db++)
        if (((own ^ dbs) >> db & 1) && has_keys_in(store, db))
            return error_set(
                error, LOOM_E_INVALID,
                "database sharding mismatch: peer '%s' has [database.%u] sharded = %s, but this "
                "node has %s and holds keys of that database. Use the same value on all nodes",
                peer_name, db, own >> db & 1 ? "true" : "false", own >> db & 1 ? "false" : "true");
    return 0;
}

void unsharded_update(struct cluster *c)
{
    struct store *store = c->wal_node->store;
    const struct peer *different = NULL;
    uint32_t dbs = 0, before = store_mismatched(store);

    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + c->transport->n_peers; peer++) {
        if (peer->mismatched_dbs == 0) continue;
        pthread_mutex_lock(&c->lock);
        bool is_member = members_find(c->members, peer->id) != NULL;

        pthread_mutex_unlock(&c->lock);
        /* A member that is down would return with the same setting. */
        if (!is_member && !peer_is_linked(peer)) continue;
        if (peer->mismatched_dbs & ~before) different = peer;
        dbs |= peer->mismatched_dbs;
    }
    if (dbs == before) return;
    store_set_mismatched(store, dbs);
    if (different != NULL)
        LOG_WARN(
            "cluster",
            "database sharding mismatch: peer '%s' has another value of [database.%d] sharded. "
            "Until all nodes agree, %s",
            different->name, __builtin_ctz(different->mismatched_dbs & ~before),
            wal_node_n_groups(c->wal_node) > 1 ? "that database is unavailable"
                                               : "the group cannot be split");
    else if (dbs == 0)
        LOG_INFO("cluster", "database sharding mismatch resolved: all nodes agree again");
}
