/* join.c - how an empty node becomes a member of a cluster that is there.
 *
 *   LINK_JOIN  u64 id | uuid[16] | u16 peer port | u16 client port | host | name
 *
 * It asks any member, again and again; that one has the registry's leader add it, or let it take
 * the place of the member that had its name (whose disk is gone).  Members send their registry to
 * who asks; once it stands in there, the folder belongs to the cluster.
 */
#include "core/replica/membership/roster.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"

#define ASK_EVERY_MS 500u
#define SENTENCE_BYTES 400u

/* ---- asking ---------------------------------------------------------------------------------- */

static void ask(struct cluster *c, struct peer *peer)
{
    const struct replica *r = c->replica;
    char at[2 * CLUSTER_NAME_BYTES + 64];
    struct pack p = pack_into(at, sizeof at);
    struct slice part;

    pack_u64(&p, r->self);
    pack_bytes(&p, r->uuid, 16);
    pack_u16(&p, c->settings.peer_port);
    pack_u16(&p, c->settings.client_port);
    pack_text(&p, c->settings.host);
    pack_text(&p, r->node_id);
    part = slice_of(at, pack_done(&p, at));
    if (part.bytes > 0) peer_send(peer, LINK_JOIN, LINK_STREAM_CONTROL, &part, 1);
}

/* regroup - the folder is empty but made for another number of groups. */
static void regroup(struct cluster *c, const struct peer *peer)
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
    if (identity_regroup(r, peer->n_groups, &error) == 0) {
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

/* choose - a member to ask, another one each time; NULL: nobody belongs to a cluster, or they do to
 * different ones. */
static struct peer *choose(struct cluster *c, uint64_t turn)
{
    struct peer *members[CLUSTER_NODES_MAX];
    uint32_t n = __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE), n_members = 0;

    for (uint32_t i = 0; i < n; i++)
        if (c->peers[i].linked && c->peers[i].bootstrap == BOOTSTRAP_FORMED)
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

static void become_founder(const struct members_node *node, struct founder *ret)
{
    uint16_t port;
    char host[CLUSTER_NAME_BYTES];

    *ret = (struct founder){.id = node->id};
    memcpy(ret->uuid, node->uuid, 16);
    snprintf(ret->name, sizeof ret->name, "%s", node->name);
    if (peer_address_split(node->peer, ret->host, sizeof ret->host, &port)) ret->peer_port = port;
    if (peer_address_split(node->client, host, sizeof host, &port)) ret->client_port = port;
}

/* registered - the registry has us: ret says who was there then.  Successors share a name with
 * those they follow; the latter are left out. */
static bool registered(struct cluster *c, const struct peer *peer, struct roster *ret)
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
            become_founder(&m->all[i], &ret->all[ret->n++]);
    pthread_mutex_unlock(&c->lock);
    return found;
}

void join_turn(struct cluster *c, uint64_t now_ms)
{
    struct peer *peer = choose(c, now_ms / ASK_EVERY_MS);
    struct roster *roster;
    struct error error;

    if (peer == NULL) return;
    if (peer->n_groups != c->replica->n_groups) {
        regroup(c, peer);
        return;
    }
    roster = mem_alloc(MEM_OTHER, sizeof *roster);
    if (roster == NULL) return;
    if (registered(c, peer, roster)) {
        roster_sort(roster);
        if (bootstrap_joined(c, roster, &error) == 0)
            LOG_INFO("cluster", "this node is a member of the cluster of '%s' now", peer->name);
        else LOG_ERROR("cluster", "%s", error.text);
    } else if (now_ms >= c->next_join_ms) {
        c->next_join_ms = now_ms + ASK_EVERY_MS;
        ask(c, peer);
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

/* answer - what is to become of it: *ret is to be proposed (0), it is a member already (1), or no,
 * for which error has the reason. */
static int answer(struct cluster *c, const struct founder *founder, struct members_command *ret,
                  struct error *error)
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
    if (named->id == c->replica->self ||
        (holder != NULL && holder->linked && named->state != MEMBER_LEAVING))
        return error_set(error, LOOM_E_STATE,
                         "two nodes are called '%s': %016" PRIx64
                         ", which is a member and is there, "
                         "and %016" PRIx64 ", which wants to join; give it another name",
                         founder->name, named->id, founder->id);
    ret->kind = MEMBERS_REPLACE;
    ret->old = named->id;
    return 0;
}

static bool parse(struct slice payload, struct founder *ret)
{
    struct unpack u = unpack_of(payload);

    *ret = (struct founder){.id = unpack_u64(&u)};
    unpack_bytes(&u, ret->uuid, 16);
    ret->peer_port = unpack_u16(&u);
    ret->client_port = unpack_u16(&u);
    unpack_text(&u, ret->host, sizeof ret->host);
    unpack_text(&u, ret->name, sizeof ret->name);
    return !u.bad;
}

int join_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
               struct error *error)
{
    struct members_command command;
    char bytes[MEMBERS_COMMAND_BYTES];
    struct founder founder;
    struct error why;
    int rc;

    if (!parse(payload, &founder) || founder.id != peer->id)
        return error_set(error, LOOM_E_INVALID, "'%s' asks to join in words that cannot be",
                         peer->name);
    if (bootstrap_state(c) != BOOTSTRAP_FORMED || metadata_epoch(c) == 0)
        return 0; /* it asks again */
    pthread_mutex_lock(&c->lock);
    rc = answer(c, &founder, &command, &why);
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
