/* protocol.c - see protocol.h. */
#include "core/replica/membership/protocol.h"

#include "core/base/log.h"
#include "core/replica/membership/roster.h"

#define RETRY_MS 5000u /* after the file `cluster` could not be written */

bool protocol_in_force(const struct cluster *c, enum protocol version)
{
    return __atomic_load_n(&c->protocol, __ATOMIC_ACQUIRE) >= version;
}

/* A member that is not linked may come back as any release. */
static bool member_speaks_newest(struct cluster *c, uint64_t id)
{
    const struct peer *peer = peer_of_id(c, id);

    if (id == c->replica->self || members_state(c->members, id) == MEMBER_REMOVED) return true;
    return peer != NULL && peer->linked && peer->version == PROTOCOL_NEWEST &&
           (c->members->epoch == 0 || peer->members_epoch <= c->members->epoch);
}

enum protocol protocol_agreed(struct cluster *c)
{
    const struct roster *roster = &bootstrap_folder(c)->roster;
    bool all = true;

    if (protocol_in_force(c, PROTOCOL_NEWEST)) return PROTOCOL_NEWEST;
    for (uint32_t i = 0; i < c->n_peers; i++)
        if (c->peers[i].linked && c->peers[i].upgraded &&
            memcmp(c->peers[i].cluster_id, roster->id, sizeof roster->id) == 0)
            return PROTOCOL_NEWEST;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->members->n; i++)
        all = all && member_speaks_newest(c, c->members->all[i].id);
    for (uint32_t i = 0; i < roster->n; i++) /* the registry of a new cluster lacks some */
        all = all && member_speaks_newest(c, roster->all[i].id);
    pthread_mutex_unlock(&c->lock);
    return all ? PROTOCOL_NEWEST : PROTOCOL_OLDEST;
}

void protocol_turn(struct cluster *c, uint64_t now_ms)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED || now_ms < c->next_protocol_ms ||
        protocol_in_force(c, protocol_agreed(c)))
        return;
    c->next_protocol_ms = now_ms + RETRY_MS;
    if (bootstrap_change(c, bootstrap_folder(c)->state))
        LOG_INFO("cluster",
                 "all members speak version %u of the peer protocol: it is in force, and older "
                 "releases are turned away from now on",
                 c->protocol);
}
