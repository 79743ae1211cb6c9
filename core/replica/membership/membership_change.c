/* membership_change.c - members of groups come and go, one step at a time, and leadership moves to
 * the preferred node.
 *
 * For each group that is led here, what its configuration says is compared with what the ring
 * wants, and the first of these steps that is due is taken:
 *
 *   a voter whose disk is gone   another node has taken its place: it is removed
 *   a standby that is wanted     catches up, becomes a voter     (few at once: it costs a snapshot)
 *   a standby that is not        is removed
 *   a node that is missing       is added as a standby, if it is there
 *   all that are wanted vote     one that is not is removed; this node hands over first, and the
 *                                next leader removes it
 *
 * No other voter is removed before its successor votes.  (One that never comes back only
 * makes a majority larger: of three voters without it two are needed as well, of four three.)  The
 * engine refuses what is not safe (adapter_change.c); then it is tried again.
 */
#include "core/replica/membership/reconciler.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/base/log.h"
#include "core/replica/check/check.h"

#define MOVING_MAX 2u            /* groups that catch up at once, of those led here */
#define STEPS_MAX 4u             /* changes in one turn */
#define PREFERRED_AFTER_MS 2000u /* it has been possible for so long */
#define TRANSFER_EVERY_MS 200u
#define PREFERRED_LAG 100u /* entries that the next leader may lack */
#define ASK_EVERY_MS 2000u
#define SILENT_ELECTIONS 4u /* election timeouts without a leader's word */

/* A group as it is now. */
struct group_view {
    struct adapter_config config;
    uint64_t last, term;
    uint64_t match[ADAPTER_MEMBERS_MAX];
    uint64_t sent_ms[ADAPTER_MEMBERS_MAX]; /* of the last message that a member has answered */
    enum adapter_catch_up catching[ADAPTER_MEMBERS_MAX];
};

struct turn {
    struct cluster *c;
    uint64_t now_ms;
    uint32_t n_moving, n_steps;
};

/* answered_ms - 0: it has answered nothing in this term, or is not to lead. */
static uint64_t answered_ms(const struct group *group, uint64_t id, uint64_t term)
{
    const struct peer *peer = peer_of_id(group->replica->cluster, id);

    if (peer == NULL || group->member->lease.echoes[peer->index].term != term) return 0;
    return check_may_lead(group, id) ? group->member->lease.echoes[peer->index].ms : 0;
}

static bool view_group(struct group *group, struct group_view *ret)
{
    if (group->member == NULL || !member_leads(group)) return false;
    stall_lock(&group->lock);
    bool leads = group->adapter != NULL && member_leads(group);
    if (leads) {
        adapter_config_now(group->adapter, &ret->config);
        ret->last = group->last_index;
        ret->term = adapter_term(group->adapter);
        for (uint32_t i = 0; i < ret->config.n; i++) {
            ret->match[i] = adapter_match(group->adapter, ret->config.members[i].id);
            ret->catching[i] = adapter_catch_up(group->adapter, ret->config.members[i].id);
            ret->sent_ms[i] = answered_ms(group, ret->config.members[i].id, ret->term);
        }
    }
    pthread_mutex_unlock(&group->lock);
    return leads;
}

static bool ids_contain(const uint64_t *ids, uint32_t n, uint64_t id)
{
    for (uint32_t i = 0; i < n; i++)
        if (ids[i] == id) return true;
    return false;
}

static const struct adapter_member *config_find_member(const struct adapter_config *config,
                                                       uint64_t id)
{
    for (uint32_t i = 0; i < config->n; i++)
        if (config->members[i].id == id) return &config->members[i];
    return NULL;
}

/* is_linked - and not for the farewell only. */
static bool is_linked(struct cluster *c, uint64_t id)
{
    const struct peer *peer = peer_of_id(c, id);

    return peer_is_linked(peer) && !peer->removed;
}

/* can_lead - it would, if it were asked to. */
static bool can_lead(struct cluster *c, uint64_t id)
{
    const struct peer *peer = peer_of_id(c, id);

    return peer_is_linked(peer) && !peer->stopping;
}

/* still_answers - does it still?  Its link may be dead without our knowing.  A leader that hands
 * over to a node that is cut off serves no client for an election timeout, and then tries again. */
static bool still_answers(const struct cluster *c, const struct group_view *view, uint32_t i,
                          uint64_t now_ms)
{
    return view->sent_ms[i] + c->settings.election_ms >= now_ms;
}

static bool is_done(const struct group_view *view, const uint64_t *want, uint32_t n_want)
{
    if (view->config.n != n_want) return false;
    for (uint32_t i = 0; i < n_want; i++)
        if (view->config.members[i].role != ADAPTER_VOTER ||
            !ids_contain(want, n_want, view->config.members[i].id))
            return false;
    return true;
}

/* ---- one step -------------------------------------------------------------------------------- */

static int membership_step(struct turn *t, struct group *group, enum adapter_change change,
                           const struct adapter_member *member)
{
    static const char *const names[] = {"joins", "catches up in", "votes in", "leaves"};
    struct error error;
    int rc = member_change(t->c->queue, group, change, member, t->now_ms, &error);

    if (rc == 0) {
        t->n_steps++;
        LOG_DEBUG("cluster", "%016" PRIx64 " (%s) %s group %u", member->id, member->address,
                  names[change], group->index);
    } else if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE || rc == LOOM_E_LIMIT ||
               rc == LOOM_E_INVALID) {
        LOG_DEBUG("cluster", "group %u: not now: %s", group->index, error.text);
    } else {
        replica_broken(t->c->replica, &error);
    }
    return rc;
}

static bool membership_standby(struct turn *t, struct group *group, const struct group_view *view,
                               uint32_t i, bool wanted)
{
    const struct adapter_member *member = &view->config.members[i];

    if (!wanted) return membership_step(t, group, ADAPTER_REMOVE, member) == 0;
    if (!is_linked(t->c, member->id)) return false;
    switch (view->catching[i]) {
    case ADAPTER_CATCH_RUNNING: return true;
    case ADAPTER_CATCH_FINISHED:
        if (membership_step(t, group, ADAPTER_PROMOTE, member) != LOOM_E_STATE) return true;
        break;
    default: break;
    }
    membership_step(t, group, ADAPTER_CATCH_UP, member);
    return true;
}

/* is_replaced - another node has its name, or it was removed: it does not come back. */
static bool is_replaced(struct cluster *c, uint64_t id)
{
    const struct members_node *node;
    bool replaced;

    pthread_mutex_lock(&c->lock);
    node = members_find(c->members, id);
    replaced = node != NULL ? members_named(c->members, node->name) != node
                            : members_state(c->members, id) == MEMBER_REMOVED;
    pthread_mutex_unlock(&c->lock);
    return replaced;
}

static bool remove_lost(struct turn *t, struct group *group, const struct group_view *view)
{
    for (uint32_t i = 0; i < view->config.n; i++) {
        const struct adapter_member *member = &view->config.members[i];

        if (member->role == ADAPTER_VOTER && member->id != t->c->replica->self &&
            !is_linked(t->c, member->id) && is_replaced(t->c, member->id))
            return membership_step(t, group, ADAPTER_REMOVE, member) == 0;
    }
    return false;
}

/* name_of - a member's address in a group: its name; where its predecessor still has that one, with
 * its id. */
static void name_of(struct cluster *c, const struct adapter_config *config, uint64_t id, char *ret)
{
    const struct members_node *node;

    pthread_mutex_lock(&c->lock);
    node = members_find(c->members, id);
    snprintf(ret, ADAPTER_ADDRESS_BYTES, "%s", node != NULL ? node->name : "");
    pthread_mutex_unlock(&c->lock);
    for (uint32_t i = 0; i < config->n; i++)
        if (strcmp(config->members[i].address, ret) == 0) {
            ret[ADAPTER_ADDRESS_BYTES - 20] = '\0';
            snprintf(ret + strlen(ret), 20, ".%016" PRIx64, id);
            return;
        }
}

static bool add_missing(struct turn *t, struct group *group, const struct group_view *view,
                        const uint64_t *want, uint32_t n_want)
{
    for (uint32_t i = 0; i < n_want && t->n_moving < MOVING_MAX; i++) {
        struct adapter_member member = {.id = want[i]};

        if (config_find_member(&view->config, want[i]) != NULL || !is_linked(t->c, want[i]))
            continue;
        name_of(t->c, &view->config, want[i], member.address);
        if (member.address[0] == '\0' || membership_step(t, group, ADAPTER_ADD, &member) != 0)
            continue;
        t->n_moving++;
        return true;
    }
    return false;
}

/* best_successor - the voter among ids (NULL: of all) that is closest to having everything; 0:
 * none. */
static uint64_t best_successor(struct cluster *c, const struct group_view *view,
                               const uint64_t *ids, uint32_t n, uint64_t now_ms)
{
    uint64_t best_id = 0, best_match = 0;

    for (uint32_t i = 0; i < view->config.n; i++) {
        const struct adapter_member *member = &view->config.members[i];

        if (member->role != ADAPTER_VOTER || member->id == c->replica->self ||
            (ids != NULL && !ids_contain(ids, n, member->id)) || !can_lead(c, member->id) ||
            !still_answers(c, view, i, now_ms))
            continue;
        if (best_id != 0 && view->match[i] <= best_match) continue;
        best_id = member->id;
        best_match = view->match[i];
    }
    return best_id;
}

static bool hand_over(struct cluster *c, struct group *group, uint64_t id, uint64_t now_ms)
{
    struct error error;
    int rc = id != 0 ? member_transfer(c->queue, group, id, now_ms, &error) : LOOM_E_STATE;

    if (rc == 0) {
        c->reconciler->next_transfer_ms = now_ms + TRANSFER_EVERY_MS;
        LOG_DEBUG("cluster", "group %u is handed to %016" PRIx64, group->index, id);
    } else if (id != 0 && rc != LOOM_E_BUSY && rc != LOOM_E_STATE && rc != LOOM_E_INVALID) {
        replica_broken(c->replica, &error);
    }
    return rc == 0;
}

/* remove_extra - all that are wanted vote; those that are away go first. */
static bool remove_extra(struct turn *t, struct group *group, const struct group_view *view,
                         const uint64_t *want, uint32_t n_want)
{
    const struct adapter_member *extra = NULL;
    struct cluster *c = t->c;

    for (uint32_t i = 0; i < n_want; i++) {
        const struct adapter_member *member = config_find_member(&view->config, want[i]);

        if (member == NULL || member->role != ADAPTER_VOTER) return false;
    }
    for (uint32_t i = 0; i < view->config.n; i++) {
        const struct adapter_member *member = &view->config.members[i];

        if (member->id == c->replica->self || ids_contain(want, n_want, member->id)) continue;
        if (extra == NULL || !is_linked(c, member->id)) extra = member;
    }
    if (extra != NULL) return membership_step(t, group, ADAPTER_REMOVE, extra) == 0;
    if (ids_contain(want, n_want, c->replica->self) || t->now_ms < c->reconciler->next_transfer_ms)
        return false;
    return hand_over(c, group, best_successor(c, view, want, n_want, t->now_ms), t->now_ms);
}

/* ---- the preferred leader -------------------------------------------------------------------- */

static bool may_transfer_to_preferred(struct cluster *c, const struct group_view *view,
                                      uint64_t preferred, uint64_t now_ms)
{

    if (preferred == 0 || preferred == c->replica->self || !can_lead(c, preferred)) return false;
    if (metadata_state(c, preferred) != MEMBER_ACTIVE) return false;
    for (uint32_t i = 0; i < view->config.n; i++)
        if (view->config.members[i].id == preferred)
            return view->config.members[i].role == ADAPTER_VOTER &&
                   still_answers(c, view, i, now_ms) &&
                   view->last - view->match[i] <= PREFERRED_LAG;
    return false;
}

static void transfer_to_preferred(struct turn *t, struct group *group,
                                  const struct group_view *view, bool at_once)
{
    struct membership_change *change = &t->c->reconciler->changes[group->index];
    uint64_t preferred = reconciler_preferred_leader(t->c, group->index);

    if (!may_transfer_to_preferred(t->c, view, preferred, t->now_ms) ||
        (t->now_ms < change->hold_until_ms && !at_once)) {
        change->preferred_since_ms = 0;
        return;
    }
    if (change->preferred_since_ms == 0) change->preferred_since_ms = t->now_ms;
    if ((!at_once && t->now_ms - change->preferred_since_ms < PREFERRED_AFTER_MS) ||
        t->now_ms < t->c->reconciler->next_transfer_ms)
        return;
    change->preferred_since_ms = 0;
    hand_over(t->c, group, preferred, t->now_ms);
}

/* ---- all groups ------------------------------------------------------------------------------ */

static bool transfer_as_asked(struct turn *t, struct group *group, const struct group_view *view)
{
    uint64_t id =
        __atomic_exchange_n(&t->c->reconciler->changes[group->index].wish, 0, __ATOMIC_RELAXED);

    if (id == 0 || id == t->c->replica->self || config_find_member(&view->config, id) == NULL)
        return false;
    return hand_over(t->c, group, id, t->now_ms);
}

static void membership_group(struct turn *t, struct group *group, const struct group_view *view,
                             bool at_once)
{
    const uint64_t *want;
    uint32_t n_want = reconciler_wants(t->c, group->index, &want);

    if (transfer_as_asked(t, group, view) || n_want == 0 || remove_lost(t, group, view)) return;
    for (uint32_t i = 0; i < view->config.n; i++)
        if (view->config.members[i].role == ADAPTER_STANDBY &&
            membership_standby(t, group, view, i,
                               ids_contain(want, n_want, view->config.members[i].id)))
            return;
    if (add_missing(t, group, view, want, n_want)) return;
    if (remove_extra(t, group, view, want, n_want)) return;
    if (is_done(view, want, n_want)) transfer_to_preferred(t, group, view, at_once);
}

/* count_moving - groups of ours with a standby that is there. */
static uint32_t count_moving(struct cluster *c)
{
    uint32_t n_moving = 0;
    struct group_view view;

    for (uint32_t i = 0; i < c->n_all; i++) {
        if (!view_group(cluster_group_at(c, i), &view)) continue;
        for (uint32_t k = 0; k < view.config.n; k++)
            if (view.config.members[k].role == ADAPTER_STANDBY &&
                is_linked(c, view.config.members[k].id)) {
                n_moving++;
                break;
            }
    }
    return n_moving;
}

/* has_heir - a voter could take it, and may answer soon. */
static bool has_heir(struct cluster *c, const struct group_view *view)
{
    for (uint32_t i = 0; i < view->config.n; i++)
        if (view->config.members[i].role == ADAPTER_VOTER &&
            can_lead(c, view->config.members[i].id))
            return true;
    return false;
}

/* give_everything - to the best voter of each group; returns how many groups are still led here
 * that a voter could take. */
static uint32_t give_everything(struct cluster *c, uint64_t now_ms)
{
    uint32_t n = 0;
    struct group_view view;

    for (uint32_t i = 0; i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);
        bool leads = false, transferring = false;
        uint64_t to;

        stall_lock(&group->lock);
        if (group->adapter != NULL) {
            leads = adapter_state(group->adapter) == ADAPTER_LEADER;
            transferring = adapter_transferring(group->adapter);
        }
        pthread_mutex_unlock(&group->lock);
        if (!leads) continue;
        if (transferring || !view_group(group, &view)) {
            n += transferring;
            continue;
        }
        to = best_successor(c, &view, NULL, 0, now_ms);
        if (to != 0) hand_over(c, group, to, now_ms);
        n += to != 0 || has_heir(c, &view);
    }
    return n;
}

void membership_turn(struct cluster *c, uint64_t now_ms)
{
    struct turn t = {.c = c, .now_ms = now_ms, .n_moving = count_moving(c)};
    bool at_once = __atomic_exchange_n(&c->reconciler->rebalance, 0, __ATOMIC_RELAXED);
    uint32_t first = (uint32_t)(now_ms / RECONCILE_EVERY_MS) % c->n_all; /* each gets its turn */
    struct group_view view;

    if (METRIC_READ(c->stopping)) return;
    if (reconciler_drained(c)) give_everything(c, now_ms);
    if (at_once)
        for (uint32_t i = 0; i < c->n_all; i++) {
            c->reconciler->changes[i].hold_until_ms = 0;
            c->reconciler->changes[i].preferred_since_ms = 1; /* for long enough */
        }
    for (uint32_t i = 0; i < c->n_all && t.n_steps < STEPS_MAX; i++) {
        struct group *group = cluster_group_at(c, (first + i) % c->n_all);

        if (view_group(group, &view)) membership_group(&t, group, &view, at_once);
        else if (!at_once) c->reconciler->changes[group->index].preferred_since_ms = 0;
    }
}

size_t membership_report(struct cluster *c, char *at, size_t room)
{
    struct pack p = pack_into(at, room);
    char *n_at;
    uint16_t n = 0;
    struct group_view view;

    pack_u64(&p, c->reconciler->placed_epoch);
    n_at = p.at;
    pack_u16(&p, 0);
    for (uint32_t i = 0; i < c->n_all; i++) {
        const uint64_t *want = NULL;
        uint32_t n_want = reconciler_wants(c, i, &want), n_ids;

        if (!view_group(cluster_group_at(c, i), &view)) continue;
        n_ids = view.config.n < RECONCILE_MEMBERS_MAX ? view.config.n : RECONCILE_MEMBERS_MAX;
        pack_u16(&p, (uint16_t)i);
        pack_u64(&p, view.term);
        pack_u8(&p, n_want > 0 && is_done(&view, want, n_want));
        pack_u8(&p, (uint8_t)n_ids);
        for (uint32_t k = 0; k < n_ids; k++) pack_u64(&p, view.config.members[k].id);
        n++;
    }
    le_put(n_at, n, 2);
    return packed(&p).bytes;
}

/* ---- handing everything over ----------------------------------------------------------------- */

uint32_t cluster_transfer_all(struct cluster *c, uint64_t now_ms)
{
    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return 0;
    if (!__atomic_exchange_n(&c->stopping, 1, __ATOMIC_RELAXED)) {
        __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
        peer_gossip(c, now_ms);
    }
    return give_everything(c, now_ms);
}

/* ---- groups that this node has left ---------------------------------------------------------- */

/* is_remainder - the group's data are here, the ring does not want them here, and no leader has
 * said anything for a while. */
static bool is_remainder(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct group *group = cluster_group_at(c, i);
    const uint64_t *want;
    uint32_t n_want = reconciler_wants(c, i, &want);
    bool remainder;

    if (n_want == 0 || ids_contain(want, n_want, c->replica->self)) return false;
    stall_lock(&group->lock);
    remainder =
        group->member != NULL && group->adapter != NULL && !member_installing(group->member) &&
        adapter_state(group->adapter) != ADAPTER_LEADER &&
        (group->last_index > 0 || group->applied > 0) &&
        now_ms - group->member->staleness.heard_ms > SILENT_ELECTIONS * c->settings.election_ms;
    pthread_mutex_unlock(&group->lock);
    return remainder;
}

void membership_forget(struct cluster *c, uint64_t now_ms)
{
    for (uint32_t i = 0; i < c->n_all; i++) {
        struct membership_change *change = &c->reconciler->changes[i];
        struct peer *peer;

        if (now_ms - change->asked_ms < ASK_EVERY_MS || !is_remainder(c, i, now_ms)) continue;
        peer = peer_of_id(c, leader_of(c, i));
        if (peer == NULL) continue;
        change->asked_ms = now_ms;
        reconcile_tell(peer, RECONCILE_ASK, i, &now_ms, 1);
    }
}

/* is_out - committed, and nothing under way that brings it back. */
static bool is_out(struct group *group, uint64_t id)
{
    struct adapter_config now, committed;
    struct slice payload;
    struct error error;

    adapter_config_now(group->adapter, &now);
    return config_find_member(&now, id) == NULL &&
           adapter_config_committed(group->adapter, group->commit, &payload) > 0 &&
           adapter_config_decode(payload, &committed, &error) == 0 &&
           config_find_member(&committed, id) == NULL;
}

void membership_asked(struct cluster *c, struct peer *peer, uint32_t i, uint64_t when_ms)
{
    struct group *group = cluster_group_at(c, i);
    bool out;

    stall_lock(&group->lock);
    out = group->member != NULL && group->adapter != NULL && member_leads(group) &&
          is_out(group, peer->id);
    pthread_mutex_unlock(&group->lock);
    if (out) reconcile_tell(peer, RECONCILE_GONE, i, &when_ms, 1);
}

void membership_gone(struct cluster *c, uint32_t i, uint64_t when_ms, uint64_t now_ms)
{
    struct membership_change *change = &c->reconciler->changes[i];
    struct error error;

    /* Had it been taken back meanwhile, its leader would have been heard of. */
    if (when_ms == 0 || change->asked_ms != when_ms || !is_remainder(c, i, now_ms)) return;
    change->asked_ms = now_ms;
    if (member_forget(c->queue, cluster_group_at(c, i), &error) == 0)
        LOG_INFO("cluster", "group %u has moved to other nodes: its data here are dropped", i);
    else replica_broken(c->replica, &error);
}
