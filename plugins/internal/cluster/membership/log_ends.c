/* This file tells where the Raft logs of this node and of its peers end. Both kinds of unsafe
 * recovery depend on that (force_new_cluster.c, lost_groups.c). */
#include "plugins/internal/cluster/membership/reconciler.h"

struct log_end log_end_of(struct group *group)
{
    struct log_end log_end = {0};

    stall_lock(&group->lock);
    if (group->member != NULL && member_installing(group->member)) {
        log_end.index = LOG_END_LOADING;
    } else if (group->member != NULL && group->raft != NULL && group->last_index > 0) {
        const struct entry_cache *cache = &group->member->cache;

        log_end.index = group->last_index;
        log_end.term = entry_cache_has(cache, log_end.index)
                           ? entry_cache_at(cache, log_end.index)->term
                           : group->applied_term;
    }
    pthread_mutex_unlock(&group->lock);
    return log_end;
}

bool log_ends_are_fresh(const struct cluster *c, const struct peer *peer)
{
    return peer->log_ends_ms != 0 &&
           LOAD_RELAXED(c->now_ms) <= peer->log_ends_ms + RECONCILE_FRESH_MS;
}

bool log_ends_has_log(struct cluster *c, uint64_t id, uint32_t group, bool *ret)
{
    const struct peer *peer = peer_of_id(c, id);

    if (id == c->wal_node->self) {
        *ret = log_end_of(cluster_group_at(c, group)).index != 0;
        return true;
    }
    pthread_mutex_lock(&c->lock);
    bool reported = peer != NULL && log_ends_are_fresh(c, peer);

    *ret = reported && peer->log_ends[group].index != 0;
    pthread_mutex_unlock(&c->lock);
    return reported;
}
