/* bootstrap.c - how a cluster comes to be, exactly once, whatever crashes meanwhile.
 *
 *   the node       NONE, empty -----accepts a roster-----> ACCEPTED ---all have accepted---> FORMED
 *                   ^                                         |                                |
 *                   +------- a member has refused it ---------+          every group it is in has
 *   file `cluster`: nothing                                accepted      its first entry: started
 *
 * A roster is an id and the nodes that begin.  The node with the smallest name proposes one, by
 * accepting it, once it sees as many empty nodes as are expected, and more than half of all that
 * discovery names: of a cluster that has grown, a few that were wiped do not begin another one
 * while they cannot see the rest.  Nor do they as soon as they start: discovery may name none but
 * those few, and members that know them call within half a second.
 *
 * The decision is an atomic commit: every member votes once, durably - it accepts or it refuses,
 * and what it has refused it never accepts.  It holds one roster at a time, and lets go of it
 * only when another member has refused it: that one can never form.  So of two rosters that share
 * a node at most one forms; and none forms twice, since every node that knows all votes has seen
 * the same ones.
 *
 * Votes are repeated until all members know.  When all have accepted, each member starts the groups
 * that the ring gives it, with the same first configuration, before it does anything else.
 *
 *   LINK_BOOTSTRAP  u8 BOOTSTRAP_SAYS_VOTE | u8 vote | roster     the sender's; see roster.c
 */

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/replica/membership/membership.h"

#define SAY_EVERY_MS 500u
#define LOOK_EVERY_MS 50u
#define WARN_EVERY_MS 30000u
#define LISTEN_MS 1000u    /* after the start: members of a cluster that is there call sooner */
#define QUIET_MIN_MS 100u  /* after a refusal, before the next proposal */
#define QUIET_MORE_MS 400u /* at most so much more */

enum vote { VOTE_ACCEPTED = 1, VOTE_REFUSED, VOTE_FORMED };

struct bootstrap {
    struct folder folder;
    uint64_t accepted; /* bit i: the roster's member i has */
    uint64_t next_say_ms, next_look_ms, next_warning_ms, quiet_until_ms;
    struct random random;
    struct roster heard; /* of the message that is being looked at */
};

/* ---- opening, looking ------------------------------------------------------------------------ */

int bootstrap_open(struct cluster *c, struct error *error)
{
    struct replica *r = c->replica;
    struct bootstrap *f = c->bootstrap = mem_zalloc(MEM_OTHER, sizeof *f);
    uint64_t seed;
    int rc;

    if (f == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the cluster");
    c->folder = &f->folder;
    random_entropy(&seed, sizeof seed);
    random_seed(&f->random, seed);
    for (const char *at = r->node_id; *at != '\0'; at++)
        if ((unsigned char)*at <= ' ' || *at == 0x7f)
            return error_set(error, LOOM_E_CONFIG,
                             "node.id '%s' has blanks in it: nodes of a "
                             "cluster must have names without",
                             r->node_id);
    rc = folder_read(r->disk, r->dir, &f->folder, error);
    if (rc == 0 && f->folder.state != FOLDER_NOTHING && f->folder.roster.n_groups != r->n_groups)
        rc =
            error_set(error, LOOM_E_CORRUPT,
                      "%s: the file cluster speaks of %u groups, the file node of %u: they are not "
                      "of the same folder",
                      r->dir, f->folder.roster.n_groups, r->n_groups);
    if (rc == 0) folder_publish(c);
    return rc;
}

void bootstrap_close(struct cluster *c)
{
    mem_free(MEM_OTHER, c->bootstrap);
    c->bootstrap = NULL;
}

/* ---- votes ----------------------------------------------------------------------------------- */

static void send_vote(struct peer *peer, enum vote vote, const struct roster *roster)
{
    char *at = mem_alloc(MEM_BUFFER, ROSTER_BYTES_MAX);
    struct pack p = pack_into(at, at != NULL ? ROSTER_BYTES_MAX : 0);

    pack_u8(&p, BOOTSTRAP_SAYS_VOTE);
    pack_u8(&p, (uint8_t)vote);
    roster_pack(&p, roster);
    peer_tell(peer, LINK_BOOTSTRAP, packed(&p));
    mem_free(MEM_BUFFER, at);
}

static void say_vote(struct cluster *c, enum vote vote, const struct roster *roster)
{
    for (uint32_t i = 0; i < roster->n; i++) {
        struct peer *peer = peer_of_id(c, roster->all[i].id);

        if (peer != NULL) send_vote(peer, vote, roster);
    }
    cluster_wake(c);
}

static void become_formed(struct cluster *c)
{
    struct roster *roster = &c->bootstrap->folder.roster;
    char id[ID_TEXT_BYTES];

    if (!folder_change(c, FOLDER_FORMED)) return; /* tried again with the next vote */
    id_text(roster->id, id);
    LOG_INFO("cluster", "the cluster %s has formed, of %u nodes, with %u groups of %u replicas", id,
             roster->n, roster->n_groups, roster->replicas);
    say_vote(c, VOTE_FORMED, roster);
}

static void count_vote(struct cluster *c, uint64_t id)
{
    struct bootstrap *f = c->bootstrap;
    int i = roster_find(&f->folder.roster, id);

    if (i < 0) return;
    f->accepted |= 1ull << i;
    if (f->accepted == UINT64_MAX >> (64 - f->folder.roster.n)) become_formed(c);
}

static void accept_roster(struct cluster *c, const struct roster *roster)
{
    struct bootstrap *f = c->bootstrap;

    if (roster != &f->folder.roster) f->folder.roster = *roster;
    f->accepted = 0;
    if (!folder_change(c, FOLDER_ACCEPTED)) return;
    LOG_INFO("cluster", "a cluster of %u nodes, with '%s' as the first, is being founded",
             roster->n, roster->all[0].name);
    say_vote(c, VOTE_ACCEPTED, &f->folder.roster);
    count_vote(c, c->replica->self);
}

static bool was_refused(const struct bootstrap *f, const uint8_t id[16])
{
    for (uint32_t i = 0; i < f->folder.n_refused; i++)
        if (memcmp(f->folder.refused[i], id, 16) == 0) return true;
    return false;
}

static void note_refused(struct folder *folder, const uint8_t id[16])
{
    if (folder->n_refused == ROSTER_REFUSED_MAX)
        memmove(folder->refused, folder->refused[1],
                (size_t)--folder->n_refused * sizeof folder->refused[0]);
    memcpy(folder->refused[folder->n_refused++], id, 16);
}

static void refuse_roster(struct cluster *c, const struct roster *roster)
{
    struct bootstrap *f = c->bootstrap;

    if (bootstrap_state(c) != BOOTSTRAP_FORMED && !was_refused(f, roster->id)) {
        note_refused(&f->folder, roster->id);
        if (!folder_change(c, f->folder.state)) {
            f->folder.n_refused--;
            return;
        }
    }
    say_vote(c, VOTE_REFUSED, roster);
}

/* abandon_roster - a member has refused what we have accepted: it never forms. */
static void abandon_roster(struct cluster *c, const struct peer *by, uint64_t now_ms)
{
    struct bootstrap *f = c->bootstrap;

    note_refused(&f->folder, f->folder.roster.id);
    if (!folder_change(c, FOLDER_NOTHING)) {
        f->folder.n_refused--;
        return;
    }
    LOG_INFO("cluster", "'%s' takes part in founding another cluster: this node begins again",
             by->name);
    f->quiet_until_ms = now_ms + QUIET_MIN_MS + random_below(&f->random, QUIET_MORE_MS);
}

/* ---- what others vote ------------------------------------------------------------------------ */

/* may_accept - it is for us, and as we are configured. */
static bool may_accept(const struct cluster *c, const struct roster *roster)
{
    const struct replica *r = c->replica;
    int i = roster_find(roster, r->self);

    if (i < 0 || memcmp(roster->all[i].uuid, r->uuid, 16) != 0 ||
        strcmp(roster->all[i].name, r->node_id) != 0)
        return false;
    if (roster->n_groups == r->n_groups && roster->replicas == c->settings.replicas) return true;
    LOG_WARN("cluster",
             "'%s' wants to found a cluster with %u groups of %u replicas, this node has %u groups "
             "of %u: cluster.groups and cluster.replicas must be the same on all nodes",
             roster->all[0].name, roster->n_groups, roster->replicas, r->n_groups,
             c->settings.replicas);
    return false;
}

/* sees_cluster - a linked peer belongs to one: that is to be joined, and no other founded.  (Not to
 * the one that is voted on: that needs our vote first.) */
static bool sees_cluster(const struct cluster *c)
{
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (peer_is_linked(&c->peers[i]) && c->peers[i].bootstrap == BOOTSTRAP_FORMED) return true;
    return false;
}

static void vote_on_other(struct cluster *c, struct peer *peer, enum vote vote,
                          const struct roster *roster)
{
    if (vote == VOTE_REFUSED) return;
    if (vote == VOTE_FORMED) {
        LOG_ERROR("cluster",
                  "'%s' says that this node has founded a cluster with it, of which this "
                  "folder knows nothing: was an older copy put back?  Wipe the folder; "
                  "the node joins as a new one",
                  peer->name);
        return;
    }
    if (bootstrap_state(c) == BOOTSTRAP_NONE && sees_cluster(c))
        return; /* asked again, once we have joined */
    if (bootstrap_state(c) == BOOTSTRAP_NONE && METRIC_READ(c->pristine) &&
        !was_refused(c->bootstrap, roster->id) && may_accept(c, roster)) {
        accept_roster(c, roster);
        if (bootstrap_state(c) == BOOTSTRAP_ACCEPTED) count_vote(c, peer->id);
        return;
    }
    if (c->log_known) refuse_roster(c, roster);
}

static void vote_on_ours(struct cluster *c, struct peer *peer, enum vote vote, uint64_t now_ms)
{
    struct bootstrap *f = c->bootstrap;

    if (bootstrap_state(c) == BOOTSTRAP_FORMED) {
        if (vote == VOTE_ACCEPTED) send_vote(peer, VOTE_FORMED, &f->folder.roster);
        return;
    }
    switch (vote) {
    case VOTE_ACCEPTED: count_vote(c, peer->id); break;
    case VOTE_REFUSED: abandon_roster(c, peer, now_ms); break;
    case VOTE_FORMED: become_formed(c); break;
    }
}

int bootstrap_vote_heard(struct cluster *c, struct peer *peer, struct unpack *u, uint64_t now_ms,
                         struct error *error)
{
    struct bootstrap *f = c->bootstrap;
    struct roster *heard = &f->heard;
    uint8_t vote = unpack_u8(u);

    if (!roster_unpack(u, heard) || vote < VOTE_ACCEPTED || vote > VOTE_FORMED)
        return error_set(error, LOOM_E_INVALID, "'%s' speaks of a bootstrap that cannot be",
                         peer->name);
    if (roster_find(heard, peer->id) < 0 || roster_find(heard, c->replica->self) < 0) return 0;
    if (f->folder.state != FOLDER_NOTHING && memcmp(f->folder.roster.id, heard->id, 16) == 0)
        vote_on_ours(c, peer, (enum vote)vote, now_ms);
    else vote_on_other(c, peer, (enum vote)vote, heard);
    return 0;
}

void bootstrap_link_up(struct cluster *c, struct peer *peer)
{
    const struct folder *folder = &c->bootstrap->folder;

    log_loss_remember(c, peer);
    if (c->log_known) log_loss_say(c, peer);
    if (folder->state == FOLDER_NOTHING || roster_find(&folder->roster, peer->id) < 0) return;
    send_vote(peer, folder->state == FOLDER_ACCEPTED ? VOTE_ACCEPTED : VOTE_FORMED,
              &folder->roster);
}

/* ---- proposing ------------------------------------------------------------------------------- */

/* collect_empty_nodes - every empty node that could begin with us.  false: a peer is further
 * already. */
static bool collect_empty_nodes(struct cluster *c, struct roster *roster, uint64_t now_ms)
{
    struct bootstrap *f = c->bootstrap;
    uint32_t n = cluster_n_peers(c);

    roster_init(c, roster);
    for (uint32_t i = 0; i < n && roster->n < CLUSTER_NODES_MAX; i++) {
        const struct peer *peer = &c->peers[i];

        if (!peer_is_linked(peer)) continue;
        if (peer->bootstrap != BOOTSTRAP_NONE) return false;
        if (!peer->pristine) continue;
        if (peer->n_groups == roster->n_groups && peer->replicas == roster->replicas) {
            roster->all[roster->n++] = founder_of_peer(peer);
        } else if (now_ms >= f->next_warning_ms) {
            f->next_warning_ms = now_ms + WARN_EVERY_MS;
            LOG_WARN("cluster",
                     "'%s' has %u groups of %u replicas, this node %u of %u: they must "
                     "be the same on all nodes before a cluster can form",
                     peer->name, peer->n_groups, peer->replicas, roster->n_groups,
                     roster->replicas);
        }
    }
    return true;
}

/* is_minority - and there may be a cluster that we do not see. */
static bool is_minority(struct cluster *c, uint64_t now_ms)
{
    struct bootstrap *f = c->bootstrap;
    uint32_t here, all;

    if (peer_most_are_here(c, &here, &all)) return false;
    if (now_ms >= f->next_warning_ms) {
        f->next_warning_ms = now_ms + WARN_EVERY_MS;
        LOG_WARN("cluster",
                 "%u of the %u nodes that discovery names are here, all empty: they do not found a "
                 "cluster before more than half can be reached",
                 here, all);
    }
    return true;
}

static void propose_roster(struct cluster *c, uint64_t now_ms)
{
    struct bootstrap *f = c->bootstrap;
    struct roster *roster = &f->heard;

    if (now_ms < f->quiet_until_ms || now_ms < f->next_look_ms) return;
    f->next_look_ms = now_ms + LOOK_EVERY_MS;
    if (!collect_empty_nodes(c, roster, now_ms) || roster->n < c->settings.expect) return;
    if (is_minority(c, now_ms)) return;
    roster_sort(roster);
    if (roster->all[0].id != c->replica->self) return;
    roster->n = c->settings.expect > 0 ? c->settings.expect : 1;
    random_entropy(roster->id, 16);
    if (roster_why(roster) == NULL) accept_roster(c, roster);
    else LOG_ERROR("cluster", "no cluster can be founded: it %s", roster_why(roster));
}

/* ---- a folder with data, of a standalone node ------------------------------------------------ */

static void first_look(struct cluster *c)
{
    struct bootstrap *f = c->bootstrap;
    struct error error;
    bool empty = true, sole_voter = true; /* of every group that is not empty */

    for (uint32_t i = 0; i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);

        stall_lock(&group->lock);
        if (group->last_index > 0 || group->applied > 0) {
            empty = false;
            sole_voter &= group->member != NULL && group->member->voters.sole;
        }
        pthread_mutex_unlock(&group->lock);
    }

    c->log_known = true;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) log_loss_say(c, &c->peers[i]);
    if (bootstrap_state(c) != BOOTSTRAP_NONE || f->folder.state == FOLDER_DETACHED) return;
    if (empty) {
        folder_publish(c);
    } else if (sole_voter) { /* a cluster of one: others may join it */
        roster_init(c, &f->folder.roster);
        random_entropy(f->folder.roster.id, 16);
        f->folder.single_until = c->recovered;
        become_formed(c);
        c->log_known = bootstrap_state(c) == BOOTSTRAP_FORMED; /* or it is tried again */
    } else {
        error_set(
            &error, LOOM_E_CORRUPT,
            "%s: the file cluster is missing, and its groups have other members: put the file "
            "back, or wipe the folder: the node joins as a new one",
            c->replica->dir);
        replica_broken(c->replica, &error);
    }
}

/* ---- the first entries ----------------------------------------------------------------------- */

/* start_first_groups - may be done again after a crash: a group that has begun is left alone, and
 * until this is over no leader takes a group away from us. */
static void start_first_groups(struct cluster *c)
{
    struct error error;
    int rc = roster_start(c, &c->bootstrap->folder.roster, &error);

    if (rc == 0) folder_change(c, FOLDER_STARTED);
    else if (rc != LOOM_E_NOMEM) replica_broken(c->replica, &error);
}

/* ---- the turn -------------------------------------------------------------------------------- */

void bootstrap_turn(struct cluster *c, uint64_t now_ms)
{
    struct bootstrap *f = c->bootstrap;

    if (!c->log_known) {
        f->quiet_until_ms = now_ms + LISTEN_MS;
        first_look(c);
    }
    if (bootstrap_state(c) == BOOTSTRAP_NONE && METRIC_READ(c->pristine)) {
        join_turn(c, now_ms);
        if (bootstrap_state(c) == BOOTSTRAP_NONE) propose_roster(c, now_ms);
    }
    if (bootstrap_state(c) == BOOTSTRAP_ACCEPTED && now_ms >= f->next_say_ms) {
        f->next_say_ms = now_ms + SAY_EVERY_MS;
        say_vote(c, VOTE_ACCEPTED, &f->folder.roster);
    }
    if (f->folder.state == FOLDER_FORMED) start_first_groups(c);
}
