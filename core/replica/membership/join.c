/* join.c - how an empty node becomes a member of a cluster that is there.
 *
 *   LINK_JOIN  u64 id | uuid[16] | u16 peer port | u16 client port | host | name
 *
 * It asks any member, again and again; that one has the registry's leader add it, or let it take
 * the place of the member that had its name (whose disk is gone).  Members send their registry to
 * the node that asks; once it stands in there, the folder belongs to the cluster.
 */

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/replica/membership/reconciler.h"
#include "core/replica/recovery/identity.h"

#define ASK_EVERY_MS 500u
#define SENTENCE_BYTES 400u

/* ---- asking ---------------------------------------------------------------------------------- */

static void join_ask(struct cluster *c, struct peer *peer)
{
    const struct founder self = founder_of_self(c);
    char at[2 * CLUSTER_NAME_BYTES + 64];
    struct pack p = pack_into(at, sizeof at);

    founder_pack(&p, &self);
    peer_tell(peer, LINK_JOIN, packed(&p));
}

/* adopt_group_count - the folder is empty but made for another number of groups. */
static void adopt_group_count(struct cluster *c, const struct peer *peer)
{
    struct replica *r = c->replica;
    uint32_t n_mine = r->n_groups;
    struct error error;

    if (peer->n_groups > store_n_partitions(r->store)) {
        LOG_ERROR("cluster",
                  "'%s' belongs to a cluster of %u groups: storage.partitions of this "
                  "node must be at least that, it is %u",
                  peer->name, peer->n_groups, store_n_partitions(r->store));
        return;
    }
    if (identity_write(r, peer->n_groups, &error) == 0) {
        LOG_INFO("cluster", "the cluster has %u groups: this empty node starts anew with as many",
                 peer->n_groups);
        if (c->settings.restart != NULL) c->settings.restart();
        error_set(&error, LOOM_E_CONFIG,
                  "the cluster has %u groups, and this node's empty folder was made for %u: it has "
                  "been adapted; start the node again",
                  peer->n_groups, n_mine);
    }
    replica_broken(r, &error);
}

/* choose_member - a member to ask, another one each time; NULL: no peer belongs to a cluster, or
 * they do to different ones. */
static struct peer *choose_member(struct cluster *c, uint64_t turn)
{
    struct peer *members[CLUSTER_NODES_MAX];
    uint32_t n = cluster_n_peers(c), n_members = 0;

    for (uint32_t i = 0; i < n; i++)
        if (peer_is_linked(&c->peers[i]) && c->peers[i].bootstrap == BOOTSTRAP_FORMED)
            members[n_members++] = &c->peers[i];
    for (uint32_t i = 1; i < n_members; i++)
        if (memcmp(members[i]->cluster_id, members[0]->cluster_id, 16) != 0) {
            LOG_ERROR("cluster",
                      "'%s' and '%s' belong to different clusters: this node joins "
                      "neither",
                      members[0]->name, members[i]->name);
            return NULL;
        }
    return n_members > 0 ? members[turn % n_members] : NULL;
}

/* is_registered - the registry has us: ret says who was there then.  Successors share a name with
 * those they follow; the latter are left out. */
static bool is_registered(struct cluster *c, const struct peer *peer, struct roster *ret)
{
    const struct members *m = c->members;
    bool found;

    memset(ret, 0, sizeof *ret);
    pthread_mutex_lock(&c->lock);
    found = m->epoch > 0 && memcmp(m->cluster, peer->cluster_id, 16) == 0 &&
            members_find(m, c->replica->self) != NULL;
    memcpy(ret->id, m->cluster, 16);
    ret->n_groups = m->n_groups;
    ret->replicas = m->replicas;
    for (uint32_t i = 0; found && i < m->n; i++)
        if (m->all[i].state != MEMBER_LEAVING || m->all[i].id == c->replica->self)
            ret->all[ret->n++] = founder_of_member(&m->all[i]);
    pthread_mutex_unlock(&c->lock);
    return found;
}

void join_turn(struct cluster *c, uint64_t now_ms)
{
    struct peer *peer = choose_member(c, now_ms / ASK_EVERY_MS);
    struct roster *roster;

    if (peer == NULL) return;
    if (peer->n_groups != c->replica->n_groups) {
        adopt_group_count(c, peer);
        return;
    }
    roster = mem_alloc(MEM_OTHER, sizeof *roster);
    if (roster == NULL) return;
    if (is_registered(c, peer, roster)) {
        roster_sort(roster);
        const char *why = roster_why(roster);

        if (why == NULL) c->folder->roster = *roster;
        if (why != NULL) LOG_ERROR("cluster", "the cluster %s", why);
        else if (folder_change(c, FOLDER_STARTED))
            LOG_INFO("cluster", "this node is a member of the cluster of '%s' now", peer->name);
    } else if (now_ms >= c->next_join_ms) {
        c->next_join_ms = now_ms + ASK_EVERY_MS;
        join_ask(c, peer);
    }
    mem_free(MEM_OTHER, roster);
}

void join_refused(struct cluster *c, const struct peer *peer, struct slice sentence)
{
    if (bootstrap_state(c) == BOOTSTRAP_FORMED) return;
    LOG_ERROR("cluster", "'%s' does not let this node join: %.*s", peer->name,
              (int)(sentence.bytes < SENTENCE_BYTES ? sentence.bytes : SENTENCE_BYTES),
              sentence.at);
}

/* ---- being asked ----------------------------------------------------------------------------- */

static void say_no(struct peer *peer, const struct error *error)
{
    const uint8_t what = BOOTSTRAP_SAYS_SENTENCE;
    const struct slice parts[] = {slice_of(&what, 1), slice_of(error->text, strlen(error->text))};

    peer_send(peer, LINK_BOOTSTRAP, LINK_STREAM_CONTROL, parts, 2);
}

/* join_decide - what is to become of it: *ret is to be proposed (0), it is a member already (1), or
 * no, for which error has the reason. */
static int join_decide(struct cluster *c, const struct founder *founder,
                       struct members_command *ret, struct error *error)
{
    const struct members_node *named = members_named(c->members, founder->name);
    const struct peer *holder;

    switch (members_state(c->members, founder->id)) {
    case MEMBER_UNKNOWN: break;
    case MEMBER_REMOVED:
        return error_set(error, LOOM_E_STATE,
                         "node %016" PRIx64 " ('%s') was removed, its disk was retired: wipe its "
                         "folder, and it joins as a new one",
                         founder->id, founder->name);
    default: return 1;
    }
    founder_command(founder, ret);
    if (named == NULL) return 0;
    holder = peer_of_id(c, named->id);
    if (named->id == c->replica->self || (peer_is_linked(holder) && named->state != MEMBER_LEAVING))
        return error_set(error, LOOM_E_STATE,
                         "two nodes are called '%s': %016" PRIx64
                         ", which is a member and is there, "
                         "and %016" PRIx64 ", which wants to join; give it another name",
                         founder->name, named->id, founder->id);
    ret->kind = MEMBERS_REPLACE;
    ret->old = named->id;
    return 0;
}

int join_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
               struct error *error)
{
    struct members_command command;
    char bytes[MEMBERS_COMMAND_BYTES];
    struct unpack u = unpack_of(payload);
    struct founder founder;
    struct error why;
    int rc;

    founder_unpack(&u, &founder);
    if (u.bad || founder.id != peer->id)
        return error_set(error, LOOM_E_INVALID, "'%s' asks to join in words that cannot be",
                         peer->name);
    if (bootstrap_state(c) != BOOTSTRAP_FORMED || metadata_epoch(c) == 0)
        return 0; /* it asks again */
    pthread_mutex_lock(&c->lock);
    rc = join_decide(c, &founder, &command, &why);
    pthread_mutex_unlock(&c->lock);
    if (rc == 1) {
        peer_send_members(c, peer, now_ms);
        return 0;
    }
    if (rc == 0) rc = members_command_encode(&command, bytes, &why);
    if (rc > 0) registry_propose(c, slice_of(bytes, (size_t)rc));
    else say_no(peer, &why);
    return 0;
}
