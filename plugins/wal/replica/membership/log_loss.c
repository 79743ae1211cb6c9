/* log_loss.c - a disk that has less than it had: an older copy of a folder was put back, or writes
 * that were said to be on disk were not.
 *
 *   LINK_BOOTSTRAP  u8 BOOTSTRAP_SAYS_HAVE | u16 n | n x (u64 term | u64 last)    of every group
 *                   u8 BOOTSTRAP_SAYS_LOG_LOST | u16 group | u64 index      you had so much: stop
 *
 * What a leader has counted, to commit, must stay where it was counted: a node that came back
 * without it could elect, with others like it, a leader that does not have it either.  So each
 * leader keeps what it knew of a peer when their connection began.  Everything before that was
 * acknowledged on an earlier one, hence durable then; if the peer, asked nothing yet on the new
 * one, says that it holds less, and no later term has replaced it, its disk has lost it.  It then
 * takes no part any more, and comes back as a new member, with a new id.  A leader elected since
 * then knows nothing, and finds nothing: this is a guard against mistakes, the proof of Raft does
 * not need it.
 *
 * Where sync is interval or never, nodes acknowledge what is not on disk, and the operator has
 * agreed to that.  The engine of a leader would wait for ever for what it thinks the peer has; so
 * it hands over, and the next leader begins anew with the peer.
 */

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/wal/replica/membership/membership.h"

#define HAVE_BYTES (3 + CLUSTER_GROUPS_MAX * 16)

/* ---- what we knew ---------------------------------------------------------------------------- */

void log_loss_remember(struct cluster *c, struct peer *peer)
{
    if (peer->acked == NULL) peer->acked = mem_alloc(MEM_OTHER, c->n_all * sizeof *peer->acked);
    if (peer->acked == NULL) return; /* then nothing is found out */
    for (uint32_t i = 0; i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);

        peer->acked[i] = (struct acked){.said = UINT64_MAX};
        if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) continue;
        stall_lock(&group->lock);
        if (group->adapter != NULL && adapter_state(group->adapter) == ADAPTER_LEADER)
            peer->acked[i] = (struct acked){adapter_term(group->adapter),
                                            adapter_match(group->adapter, peer->id), UINT64_MAX};
        pthread_mutex_unlock(&group->lock);
    }
}

/* ---- what they say --------------------------------------------------------------------------- */

void log_loss_say(struct cluster *c, struct peer *peer)
{
    char at[HAVE_BYTES];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, BOOTSTRAP_SAYS_HAVE);
    pack_u16(&p, (uint16_t)c->n_all);
    for (uint32_t i = 0; i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);
        uint64_t term = UINT64_MAX, last = 0; /* says nothing */

        stall_lock(&group->lock);
        if (group->member != NULL && group->adapter != NULL && !member_installing(group->member)) {
            term = adapter_term(group->adapter);
            last = adapter_persisted_index(group->adapter);
        }
        pthread_mutex_unlock(&group->lock);
        pack_u64(&p, term);
        pack_u64(&p, last);
        if (peer->acked != NULL) peer->acked[i].said = term == UINT64_MAX ? term : last;
    }
    peer_tell(peer, LINK_BOOTSTRAP, packed(&p));
}

static void log_loss_accuse(struct peer *peer, uint32_t group, uint64_t last, uint64_t index)
{
    char at[16];
    struct pack p = pack_into(at, sizeof at);

    LOG_ERROR("cluster",
              "'%s' has lost a part of its disk: in group %u it ends at entry %" PRIu64
              ", and had acknowledged entry %" PRIu64,
              peer->name, group, last, index);
    pack_u8(&p, BOOTSTRAP_SAYS_LOG_LOST);
    pack_u16(&p, (uint16_t)group);
    pack_u64(&p, index);
    peer_tell(peer, LINK_BOOTSTRAP, packed(&p));
}

/* another_voter - than the peer and ourselves, that is there; 0: none. */
static uint64_t another_voter(struct cluster *c, struct group *group, uint64_t id)
{
    struct adapter_config config;

    stall_lock(&group->lock);
    adapter_config_now(group->adapter, &config);
    pthread_mutex_unlock(&group->lock);
    for (uint32_t i = 0; i < config.n; i++) {
        const struct peer *peer = peer_of_id(c, config.members[i].id);

        if (config.members[i].role == ADAPTER_VOTER && peer != NULL && peer->id != id &&
            peer_is_linked(peer))
            return peer->id;
    }
    return 0;
}

/* begin_anew - another leader does not believe what we do; where there is none, the peer leaves the
 * group, and membership_change.c brings it back. */
static void begin_anew(struct cluster *c, const struct peer *peer, uint32_t i)
{
    struct group *group = cluster_group_at(c, i);
    const struct adapter_member member = {.id = peer->id};
    uint64_t now_ms = METRIC_READ(c->now_ms), to = another_voter(c, group, peer->id);
    struct error error;
    int rc = to != 0 ? member_transfer(c->queue, group, to, now_ms, &error)
                     : member_change(c->queue, group, ADAPTER_REMOVE, &member, now_ms, &error);

    if (rc != 0) LOG_WARN("cluster", "%s", error.text);
}

static void log_loss_found(struct cluster *c, struct peer *peer, uint32_t i, uint64_t last)
{
    struct group *group = cluster_group_at(c, i);
    uint64_t index = peer->acked[i].index;

    stall_lock(&group->lock);
    bool leads_still = group->adapter != NULL && adapter_state(group->adapter) == ADAPTER_LEADER &&
                       adapter_term(group->adapter) == peer->acked[i].term;
    pthread_mutex_unlock(&group->lock);
    if (!leads_still) return;
    if (METRIC_READ(c->replica->sync) == LOG_SYNC_ALWAYS) {
        log_loss_accuse(peer, i, last, index);
        return;
    }
    LOG_WARN("cluster",
             "group %u: '%s' comes back without entries %" PRIu64 " to %" PRIu64
             ", which persistence.sync did not wait for",
             i, peer->name, last + 1, index);
    begin_anew(c, peer, i);
}

int log_loss_heard(struct cluster *c, struct peer *peer, struct unpack *u, struct error *error)
{
    uint32_t n = unpack_u16(u);

    if (!cluster_belongs(c) || peer->acked == NULL) return 0;
    if (n != c->n_all || unpack_left(u) < n * 16)
        return error_set(error, LOOM_E_INVALID, "'%s' speaks of %u groups, there are %u",
                         peer->name, n, c->n_all);
    for (uint32_t i = 0; i < n; i++) {
        uint64_t term = unpack_u64(u), last = unpack_u64(u);
        struct acked *acked = &peer->acked[i];

        if (acked->index > 0 && term <= acked->term && last < acked->index)
            log_loss_found(c, peer, i, last);
        acked->index = 0; /* from here on the connection's own words count */
    }
    return 0;
}

/* Without it: any peer that garbles its numbers ends this node.  A leader that accuses us answers
 * what we said when the connection began. */
static bool is_slander(const struct cluster *c, const struct peer *peer, uint32_t group,
                       uint64_t index)
{
    return group >= c->n_all || (peer->acked != NULL && index <= peer->acked[group].said);
}

int log_loss_accused(struct cluster *c, const struct peer *peer, struct unpack *u,
                     struct error *error)
{
    uint32_t group = unpack_u16(u);
    uint64_t index = unpack_u64(u);
    struct error why;

    if (!cluster_belongs(c)) return 0;
    if (u->bad || is_slander(c, peer, group, index))
        return error_set(error, LOOM_E_INVALID,
                         "'%s' says that this node has lost entry %" PRIu64
                         " of group %u, which cannot follow from what it was told",
                         peer->name, index, group);
    error_set(&why, LOOM_E_CORRUPT,
              "%s: group %u: this node has acknowledged entry %" PRIu64
              " to '%s', and does not have it any more: an older copy of the folder was put back, "
              "or the disk has lost what it said it had; move the folder away, and the node joins "
              "as a new one",
              c->replica->dir, group, index, peer->name);
    replica_broken(c->replica, &why);
    return 0;
}
