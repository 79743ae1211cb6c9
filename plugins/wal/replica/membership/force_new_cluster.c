/* force_new_cluster.c - a node goes on alone with what it has, and others join it: in all groups,
 * as a cluster of its own, or in some, in the cluster that there is.
 *
 *   restored from a backup       no file `cluster`, and groups with members that are not this node
 *   a majority is lost, and      an operator says so, on the survivor that has most: a new cluster
 *   so is that of the registry   id
 *   some groups have lost one    the same, on the survivor of each: the id stays, since the
 *                                registry says, by a majority, that the lost never come back
 *
 *   file `cluster`  ->  the next start: one bundle of the log says to the groups that this node is
 *                       their only member, in a new term; with a new id, to the registry that all
 *                       others are removed
 *                   ->  file `cluster`.  A crash anywhere in between, and it is done again.
 *
 * The new id keeps apart what has parted: a node that comes back from before, or was forced like
 * this elsewhere, is refused with a sentence in the first words of a connection (hello.c).
 *
 * So that the right survivor goes on, those that see a group without a leader tell each other what
 * the last entry of each group's log is:
 *
 *   LINK_RECONCILE  u8 RECONCILE_LOG_ENDS | u16 n | n x (u64 term | u64 index)
 *
 * 0 and LOG_END_LOADING: a snapshot is being loaded, which a restart would forget.
 */
#include "plugins/wal/replica/membership/reconciler.h"

#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/sm.h"

#define SAY_EVERY_MS 1000u
#define SETTLE_TIMES 10u /* election timeouts in which leaders are elected, or known to be gone */
#define ANSWER_MS 500u   /* between the answer to the operator and the end of the process */
#define LOG_END_BYTES (3 + CLUSTER_GROUPS_MAX * 16)
#define LOG_END_LOADING UINT64_MAX

struct log_end {
    uint64_t term, index; /* 0: nothing */
};

/* The operator's thread moves it to CHECKING and out of it; the cluster's thread from there on.
 * force.groups and force.granted_ms do not change after CHECKING. */
static const struct sm_state states[] = {
    [FORCE_IDLE] = {"idle", SM_TO(FORCE_CHECKING)},
    [FORCE_CHECKING] = {"checking", SM_TO(FORCE_GRANTED) | SM_TO(FORCE_IDLE)},
    [FORCE_GRANTED] = {"granted", SM_TO(FORCE_SAVED) | SM_TO(FORCE_IDLE)},
    [FORCE_SAVED] = {"saved", 0}, /* it is in the file: the process ends */
};

/* ---- the file -------------------------------------------------------------------------------- */

bool force_is_new_cluster(const struct cluster *c) { return c->folder->state == FOLDER_DETACHED; }

bool force_is_sole_voter(const struct cluster *c, uint32_t group)
{
    return force_is_new_cluster(c) ||
           (group < REPLICA_GROUPS_MAX && group_set_has(&c->folder->forced, group));
}

static int force_write(struct cluster *c, enum folder_state state, const struct folder *next,
                       struct error *error)
{
    if (folder_change(c, state, next)) return 0;
    return error_set(error, LOOM_E_IO, "%s/cluster cannot be written", c->replica->dir);
}

int force_new_cluster(struct cluster *c, struct error *error)
{
    struct folder next = folder_anew(c);

    if (next.state == FOLDER_NOTHING) next.single_until = c->recovered;
    return force_write(c, FOLDER_DETACHED, &next, error);
}

/* force_sole_voter - durably: the cluster stays, and in these groups this node is to be the only
 * member. */
static int force_sole_voter(struct cluster *c, const struct group_set *groups, struct error *error)
{
    struct folder next = *c->folder;

    next.forced = *groups;
    return force_write(c, FOLDER_STARTED, &next, error);
}

int force_done(struct cluster *c, struct error *error)
{
    return force_sole_voter(c, &(struct group_set){0}, error);
}

/* ---- what is said in the log ----------------------------------------------------------------- */

int force_command(struct cluster *c, char *at, struct error *error)
{
    struct members_command command = registry_command(c, MEMBERS_DETACH, NULL);
    uint32_t n_others = 0;

    pthread_mutex_lock(&c->lock);
    command.epoch = c->members->epoch;
    for (uint32_t i = 0; i < c->members->n; i++)
        n_others += c->members->all[i].id != c->replica->self;
    pthread_mutex_unlock(&c->lock);
    snprintf(command.text, sizeof command.text,
             "'%s' went on alone with what it had: a new cluster, %u former members given up",
             c->replica->node_id, n_others);
    LOG_WARN("cluster", "%s", command.text);
    return members_command_encode(&command, at, error);
}

/* ---- what each survivor has ------------------------------------------------------------------ */

static struct log_end log_end_of(struct group *group)
{
    struct log_end log_end = {0};

    stall_lock(&group->lock);
    if (group->member != NULL && member_installing(group->member)) {
        log_end.index = LOG_END_LOADING;
    } else if (group->member != NULL && group->adapter != NULL && group->last_index > 0) {
        const struct cache *cache = &group->member->cache;

        log_end.index = group->last_index;
        log_end.term = cache_has(cache, log_end.index) ? cache_at(cache, log_end.index)->term
                                                       : group->applied_term;
    }
    pthread_mutex_unlock(&group->lock);
    return log_end;
}

static bool is_whole(struct cluster *c)
{
    struct cluster_view view;

    cluster_view(c, &view);
    return view.quorum;
}

static void tell_log_ends(struct cluster *c)
{
    char at[LOG_END_BYTES];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, RECONCILE_LOG_ENDS);
    pack_u16(&p, (uint16_t)c->n_all);
    for (uint32_t i = 0; i < c->n_all; i++) {
        struct log_end log_end = log_end_of(cluster_group_at(c, i));

        pack_u64(&p, log_end.term);
        pack_u64(&p, log_end.index);
    }
    peers_tell_all(c, LINK_RECONCILE, packed(&p));
}

void force_heard(struct cluster *c, struct peer *peer, struct unpack *u, uint64_t now_ms)
{
    if (unpack_u16(u) != c->n_all || unpack_left(u) < c->n_all * 16) return;
    pthread_mutex_lock(&c->lock);
    if (peer->log_ends == NULL)
        peer->log_ends = mem_alloc(MEM_OTHER, c->n_all * sizeof *peer->log_ends);
    peer->log_ends_ms = peer->log_ends != NULL ? now_ms : 0;
    for (uint32_t i = 0; peer->log_ends != NULL && i < c->n_all; i++) {
        peer->log_ends[i].term = unpack_u64(u);
        peer->log_ends[i].index = unpack_u64(u);
        if (peer->log_ends[i].index == LOG_END_LOADING) peer->log_ends_ms = 0;
    }
    pthread_mutex_unlock(&c->lock);
}

/* compare_logs - of group i; *ret is 1 if another survivor has more than this node, 0 if as much,
 * else -1.  LOOM_E_BUSY: it has not said so lately, or not yet. */
static int compare_logs(struct cluster *c, const struct peer *peer, uint32_t i, int *ret,
                        struct error *error)
{
    struct log_end ours = log_end_of(cluster_group_at(c, i));

    pthread_mutex_lock(&c->lock);
    bool said =
        peer->log_ends_ms != 0 && METRIC_READ(c->now_ms) <= peer->log_ends_ms + RECONCILE_FRESH_MS;
    struct log_end theirs = said ? peer->log_ends[i] : ours;
    pthread_mutex_unlock(&c->lock);
    if (theirs.term != ours.term) *ret = theirs.term > ours.term ? 1 : -1;
    else *ret = (theirs.index > ours.index) - (theirs.index < ours.index);
    if (said) return 0;
    return error_set(
        error, LOOM_E_BUSY,
        "'%s' is there too, and has not said yet what it has: try again in a few seconds",
        peer->name);
}

/* ---- with a new id --------------------------------------------------------------------------- */

/* check_groups - what this node has nothing of would be lost whole. */
static int check_groups(struct cluster *c, struct error *error)
{
    uint32_t n = 0, first = 0;

    for (uint32_t i = 0; i < c->replica->n_groups; i++)
        if (log_end_of(cluster_group_at(c, i)).index == 0 && n++ == 0) first = i;
    if (n == 0) return 0;
    return error_set(error, LOOM_E_STATE,
                     "this node has nothing of %u groups, the first is %u: their keys would be "
                     "gone; ask another survivor, or add --partial to go on without them",
                     n, first);
}

/* check_peer - does another survivor have what we do not? */
static int check_peer(struct cluster *c, const struct peer *peer, struct error *error)
{
    int more;

    for (uint32_t i = 0; i < c->n_all; i++) {
        if (compare_logs(c, peer, i, &more, error) != 0) return LOOM_E_BUSY;
        if (more > 0)
            return error_set(error, LOOM_E_STATE,
                             "'%s' is there too, and has more of group %u than this node: ask that "
                             "one, or add --partial to go on with what is here",
                             peer->name, i);
    }
    return 0;
}

/* ---- in some groups only --------------------------------------------------------------------- */

/* check_lost - a voter that cannot be reached.  0: it never comes back, a majority has said so. */
static int check_lost(struct cluster *c, uint32_t i, const struct adapter_member *member,
                      struct error *error)
{
    struct members_command command = {.kind = MEMBERS_REMOVE, .id = member->id};
    enum member_state state = metadata_state(c, member->id);

    if (state == MEMBER_REMOVED) return 0;
    if (state != MEMBER_LEAVING)
        return error_set(
            error, LOOM_E_STATE,
            "group %u waits for '%s': if that disk is lost, start the node with an empty "
            "folder, or have it removed (loomctl cluster remove); then ask again",
            i, member->address);
    registry_propose(c, &command, NULL);
    return error_set(
        error, LOOM_E_BUSY,
        "group %u: the disk that '%s' had is being struck off: ask again in a few seconds", i,
        member->address);
}

/* check_forced_group - may this node go on alone in a group without a leader?  Only where no
 * majority can ever come together, and as the one that has most; of two that have the same, the
 * smaller id. */
static int check_forced_group(struct cluster *c, uint32_t i, struct error *error)
{
    struct group *group = cluster_group_at(c, i);
    uint32_t n_voters = 0, n_here = 0;
    struct adapter_config config;
    int rc = 0, more = -1;

    stall_lock(&group->lock);
    adapter_config_now(group->adapter, &config);
    pthread_mutex_unlock(&group->lock);
    for (uint32_t k = 0; rc == 0 && k < config.n; k++) {
        const struct adapter_member *member = &config.members[k];
        const struct peer *peer = peer_of_id(c, member->id);
        bool self = member->id == c->replica->self, here = peer_is_present(peer);

        if (member->role == ADAPTER_VOTER) n_voters++, n_here += self || here;
        if (self || (!here && member->role != ADAPTER_VOTER)) continue;
        rc = here ? compare_logs(c, peer, i, &more, error) : check_lost(c, i, member, error);
        if (rc == 0 && here && (more > 0 || (more == 0 && member->id < c->replica->self)))
            rc = error_set(error, LOOM_E_STATE, "'%s' is to go on with group %u: ask that one",
                           peer->name, i);
    }
    if (rc == 0 && 2 * n_here > n_voters)
        rc = error_set(error, LOOM_E_STATE, "group %u has a majority, and elects a leader soon", i);
    return rc;
}

/* choose_forced_groups - the groups in which this node may.  None: error says why not, of one of
 * them. */
static int choose_forced_groups(struct cluster *c, struct group_set *ret, struct error *error)
{
    int rc = error_set(error, LOOM_E_STATE,
                       "this node has nothing of the groups that have no leader: ask one that has, "
                       "loomctl cluster status shows them");

    *ret = (struct group_set){0};
    for (uint32_t i = 0; i < c->replica->n_groups; i++) {
        const struct member *m = cluster_group_at(c, i)->member;

        if (cluster_is_led(c, i) || m == NULL || !METRIC_READ(m->voters.belongs)) continue;
        if (check_forced_group(c, i, error) == 0) group_set_add(ret, i);
        else rc = error->code;
    }
    return group_set_count(ret) > 0 ? 0 : rc;
}

/* ---- an operator asks for it ----------------------------------------------------------------- */

/* is_over - there has been no leader for so long that none will be elected. */
static bool is_over(const struct cluster *c, uint64_t since_ms)
{
    return since_ms != 0 &&
           METRIC_READ(c->now_ms) - since_ms >= SETTLE_TIMES * c->settings.election_ms;
}

static int check_self(struct cluster *c, struct error *error)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED)
        return error_set(error, LOOM_E_STATE, "this node belongs to no cluster");
    if (cluster_is_removed(c))
        return error_set(error, LOOM_E_STATE,
                         "this node was removed from the cluster: its data are old");
    if (is_whole(c))
        return error_set(error, LOOM_E_STATE,
                         "every group has a leader, so no majority is lost: loomctl cluster remove "
                         "lets a member go, and a new one may take its place");
    if (!is_over(c, METRIC_READ(c->force.leaderless_ms)))
        return error_set(
            error, LOOM_E_BUSY,
            "a leader was lost only now, and others may be elected: ask again in a few "
            "seconds");
    for (uint32_t i = 0; i < c->n_all; i++)
        if (log_end_of(cluster_group_at(c, i)).index == LOG_END_LOADING)
            return error_set(error, LOOM_E_BUSY,
                             "this node loads a snapshot of group %u, which a restart would "
                             "forget: ask again in a few seconds",
                             i);
    return 0;
}

/* check_registry - is its majority lost?  Only then the cluster is. */
static int check_registry(struct cluster *c, struct error *error)
{
    struct cluster_group registry;
    char missing[256] = "";
    uint32_t n_here = 0;

    cluster_group(c, c->replica->n_groups, &registry);
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < registry.n_voters && i < registry.n_members; i++) {
        uint64_t id = registry.members[i];
        const struct members_node *node = members_find(c->members, id);
        size_t n = strlen(missing);

        if (id == c->replica->self || peer_is_present(peer_of_id(c, id))) n_here++;
        else
            snprintf(missing + n, sizeof missing - n, "%s'%s'", n > 0 ? ", " : "; it misses ",
                     node != NULL ? node->name : "one that was removed");
    }
    pthread_mutex_unlock(&c->lock);
    if (2 * n_here <= registry.n_voters && is_over(c, METRIC_READ(c->force.headless_ms))) return 0;
    return error_set(error, LOOM_E_BUSY,
                     "the group that keeps the registry has no leader, and may elect one%s: ask "
                     "again in a few seconds",
                     missing);
}

/* check_all - may this node go on alone, and in which groups?  None: in all, as a new cluster. */
static int check_all(struct cluster *c, bool partial, struct group_set *ret, struct error *error)
{
    int rc = check_self(c, error);

    if (rc != 0) return rc;
    if (cluster_is_led(c, c->replica->n_groups)) return choose_forced_groups(c, ret, error);
    rc = check_registry(c, error);
    if (rc != 0 || partial) return rc;
    rc = check_groups(c, error);
    for (uint32_t i = 0; rc == 0 && i < cluster_n_peers(c); i++)
        if (peer_is_present(&c->peers[i]) && c->peers[i].bootstrap == BOOTSTRAP_FORMED)
            rc = check_peer(c, &c->peers[i], error);
    return rc;
}

int cluster_recover_unsafe(struct cluster *c, bool partial, struct error *error)
{
    struct group_set groups = {0};
    enum force_state idle = FORCE_IDLE;
    int rc;

    if (!__atomic_compare_exchange_n(&c->force.state, &idle, FORCE_CHECKING, false,
                                     __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
        return error_set(error, LOOM_E_BUSY,
                         "somebody has asked for that just now: if the node does not end, ask "
                         "again in a few seconds");
    rc = check_all(c, partial, &groups, error);
    c->force.groups = groups;
    c->force.granted_ms = METRIC_READ(c->now_ms) | 1;
    SM_MOVE(states, c->force.state, rc == 0 ? FORCE_GRANTED : FORCE_IDLE);
    if (rc == 0) cluster_wake(c);
    return rc;
}

/* force_save - with a new id nothing of the old cluster is believed from here on.  The groups learn
 * it at the start. */
static bool force_save(struct cluster *c)
{
    uint32_t n = group_set_count(&c->force.groups);
    struct error error;

    if ((n > 0 ? force_sole_voter(c, &c->force.groups, &error) : force_new_cluster(c, &error)) !=
        0) {
        LOG_ERROR("cluster", "%s", error.text);
        return false;
    }
    if (n > 0) LOG_WARN("cluster", "an operator lets this node go on alone in %u groups", n);
    else LOG_WARN("cluster", "an operator has given up the other members: this node goes on alone");
    return true;
}

static void note_gap(uint64_t *since_ms, bool led, uint64_t now_ms)
{
    if (led) METRIC_SET(*since_ms, 0);
    else if (METRIC_READ(*since_ms) == 0) METRIC_SET(*since_ms, now_ms);
}

/* watch_leaders - which groups have a leader; and where not all have one, say what this node
 * has. */
static void watch_leaders(struct cluster *c, uint64_t now_ms)
{
    bool whole;

    if (bootstrap_state(c) != BOOTSTRAP_FORMED || now_ms < c->force.next_tell_ms) return;
    c->force.next_tell_ms = now_ms + SAY_EVERY_MS;
    whole = is_whole(c);
    note_gap(&c->force.leaderless_ms, whole, now_ms);
    note_gap(&c->force.headless_ms, whole || cluster_is_led(c, c->replica->n_groups), now_ms);
    if (!whole) tell_log_ends(c);
}

void force_turn(struct cluster *c, uint64_t now_ms)
{
    enum force_state state = __atomic_load_n(&c->force.state, __ATOMIC_ACQUIRE);
    struct error error;

    if (state == FORCE_IDLE || state == FORCE_CHECKING) watch_leaders(c, now_ms);
    if (state == FORCE_GRANTED) {
        state = force_save(c) ? FORCE_SAVED : FORCE_IDLE;
        SM_MOVE(states, c->force.state, state);
    }
    if (state != FORCE_SAVED || now_ms < c->force.granted_ms + ANSWER_MS) return;
    error_set(&error, LOOM_E_STATE,
              "%s: lost members were given up, and this node goes on alone: start it again",
              c->replica->dir);
    replica_broken(c->replica, &error);
}
