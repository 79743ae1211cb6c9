/* This file runs the reconciler (reconciler.h). It collects the status reports for all groups and
 * sends reports for the groups that this node leads.
 *
 * Every action is retried, whether the Raft engine refused a step, a message was lost or a leader
 * failed. All decisions follow from the membership table and the Raft configurations of the groups,
 * so a new leader continues where its predecessor stopped. */
#include "plugins/internal/cluster/membership/reconciler.h"

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/membership/level_report.h"
#include "plugins/internal/cluster/membership/scale.h"

#define TICK_INTERVAL_MS 200u
#define REPORT_EVERY_MS 1000u
#define REMOVED_EVERY_MS 10000u
#define STRANDED_EVERY_MS 10000u
#define HOLD_MS 600000u
#define REPORT_BYTES (16 + CLUSTER_GROUPS_MAX * (22 + 8 * RECONCILE_MEMBERS_MAX))

int reconciler_open(struct cluster *c, struct error *error)
{
    struct reconciler *s = c->membership->reconciler = mem_zalloc(MEM_OTHER, sizeof *s);

    if (s == NULL)
        return error_set(error, LOOM_E_NOMEM,
                         "cannot allocate the membership table: out of memory");
    c->members = &s->newest;
    c->groups->applied_members = &s->applied;
    membership_table_read(c);
    c->groups->record.is_awaited = members_find(c->members, c->wal_node->self) == NULL;
    c->membership->is_unconfirmed =
        !cluster_is_cache(c) &&
        (c->groups->record.is_awaited || (c->members->replicas == 1 && c->members->n > 1));
    membership_table_changed(c);
    return 0;
}

void reconciler_close(struct cluster *c) { mem_free(MEM_OTHER, c->membership->reconciler); }

/* ---- placement ------------------------------------------------------------------------------- */

/* warn_of_two_zones() logs a warning if the voting nodes are in exactly two zones. The caller holds
 * c->lock. */
static void warn_of_two_zones(const struct cluster *c)
{
    const char *zones[3];
    uint32_t n = 0;

    for (const struct members_node *at = c->members->all; at < c->members->all + c->members->n;
         at++) {
        bool is_new =
            at->labels.zone[0] != '\0' && !at->labels.is_reader && at->state != MEMBER_LEAVING;

        if (at->state == MEMBER_JOINING) return; /* The table may not have its zone yet. */
        for (uint32_t i = 0; i < n; i++) is_new &= strcmp(zones[i], at->labels.zone) != 0;
        if (is_new && n < 3) zones[n++] = at->labels.zone;
    }
    if (n == 2 && c->members->n >= c->settings.expect)
        LOG_WARN("cluster", "two zones: " CLUSTER_TWO_ZONES);
}

/* place_groups() recomputes the hash ring if the membership table has changed. */
static void place_groups(struct cluster *c)
{
    struct reconciler *s = c->membership->reconciler;

    pthread_mutex_lock(&c->lock);
    if (s->placed_epoch != c->members->epoch) {
        bool placed = c->members->n_groups == c->wal_node->map.n_initial &&
                      members_ring(c->members, &s->ring, NULL) == 0;

        s->placed_epoch = placed ? c->members->epoch : 0;
        s->next_report_ms = 0;
        s->n_readers = members_readers(c->members, s->readers);
        s->n_placed = c->members->n;
        for (uint32_t i = 0; i < s->n_placed; i++) s->placed_ids[i] = c->members->all[i].id;
        members_domains(c->members, s->domains);
        if (placed) warn_of_two_zones(c);
    }
    pthread_mutex_unlock(&c->lock);
}

/* is_fresh() returns true if the placement can be acted on: no connected peer has a newer
 * membership table, and all nodes expected for the bootstrap have joined. */
static bool is_fresh(struct cluster *c)
{
    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + cluster_n_peers(c); peer++)
        if (peer_is_linked(peer) && peer_is_ours(c, peer) &&
            peer->members_epoch > c->membership->reconciler->placed_epoch)
            return false;
    return c->membership->reconciler->placed_epoch > 0 && bootstrap_has_all(c);
}

/* ---- periodic work --------------------------------------------------------------------------- */

static void receive_report(struct cluster *c, struct unpack *u, uint64_t now_ms)
{
    uint64_t epoch = unpack_u64(u);
    uint32_t n = unpack_u16(u);

    pthread_mutex_lock(&c->lock);
    for (; n > 0 && !u->bad; n--) {
        struct report report = {.received_ms = now_ms, .epoch = epoch};
        uint32_t group = unpack_u16(u);

        report.term = unpack_u64(u);
        report.done = unpack_u8(u) != 0;
        report.n = unpack_u8(u);
        if (report.n > RECONCILE_MEMBERS_MAX || group >= wal_node_ids_max(c->wal_node)) break;
        for (uint32_t i = 0; i < report.n; i++) report.ids[i] = unpack_u64(u);
        uint32_t step = unpack_u8(u);

        report.plan = (struct plan){step < PLAN_STEPS ? step : PLAN_DONE, unpack_u64(u)};
        report.n_voters = unpack_u8(u);
        if (!u->bad && report.term >= c->membership->reconciler->reports[group].term)
            c->membership->reconciler->reports[group] = report;
    }
    pthread_mutex_unlock(&c->lock);
}

/* pack_report() returns false if this node leads no group. */
static bool pack_report(const struct cluster *c, struct pack *p)
{
    const struct membership_change *changes = c->membership->reconciler->changes;
    uint16_t n = 0;

    for (uint32_t i = 0; i < wal_node_ids_max(c->wal_node); i++) n += changes[i].report.n > 0;
    pack_u8(p, RECONCILE_REPORT);
    pack_u64(p, c->membership->reconciler->placed_epoch);
    pack_u16(p, n);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        const struct report *report = &changes[i].report;

        if (report->n == 0) continue;
        pack_u16(p, (uint16_t)i);
        pack_u64(p, report->term);
        pack_u8(p, report->done);
        pack_u8(p, (uint8_t)report->n);
        for (uint32_t k = 0; k < report->n; k++) pack_u64(p, report->ids[k]);
        pack_u8(p, (uint8_t)report->plan.step);
        pack_u64(p, report->plan.id);
        pack_u8(p, (uint8_t)report->n_voters);
    }
    return n > 0;
}

static void send_report(struct cluster *c, uint64_t now_ms)
{
    char *at = mem_alloc(MEM_LOG, REPORT_BYTES);

    if (at == NULL) return;
    struct pack p = pack_into(at, REPORT_BYTES);
    bool leads = pack_report(c, &p);

    receive_report(c, &(struct unpack){at + 1, p.at, false}, now_ms);
    if (leads) peers_send_control_all(c, LINK_RECONCILE, packed(&p));
    mem_free(MEM_LOG, at);
    c->membership->reconciler->next_report_ms = cadence_next_ms(c, now_ms, REPORT_EVERY_MS);
}

/* check_file() discards the membership table that was loaded at startup if it belongs to another
 * cluster. That can happen if files were copied. */
static void check_file(struct cluster *c)
{
    c->membership->reconciler->checked = true;
    pthread_mutex_lock(&c->lock);
    if (memcmp(c->members->cluster, c->id, 16) != 0 && c->members->epoch > 0)
        *c->members = *c->groups->applied_members;
    membership_table_changed(c);
    pthread_mutex_unlock(&c->lock);
}

/* log_if_removed() periodically logs that this node was removed from the cluster, so that an
 * operator can see why it serves no clients. */
static void log_if_removed(struct cluster *c, uint64_t now_ms)
{
    if (now_ms < c->membership->reconciler->next_removed_ms || !cluster_is_removed(c)) return;
    if (c->membership->reconciler->is_departing) return;
    c->membership->reconciler->next_removed_ms = now_ms + REMOVED_EVERY_MS;
    LOG_ERROR("cluster", "cannot use data directory %s: %s", c->wal_node->dir, CLUSTER_REMOVED);
}

/* rejoin_if_removed() undoes a removal that began before this process started. A later removal is
 * an operator's decision, and stands unless the scale says that this node is meant to run. */
static void rejoin_if_removed(struct cluster *c)
{
    struct reconciler *s = c->membership->reconciler;

    pthread_mutex_lock(&c->lock);
    s->was_active |= members_state(c->members, c->wal_node->self) == MEMBER_ACTIVE &&
                     report_is_current(c, &s->reports[wal_node_membership_id(c->wal_node)]);
    bool is_wanted = !s->was_active || scale_includes(&c->membership->scale, c->wal_node->node_id);
    pthread_mutex_unlock(&c->lock);
    if (is_wanted && cluster_is_removed(c))
        rejoin_as_new(c, "this node was removed from the cluster");
}

/* log_if_stranded() explains the outage after a scale-down that did not wait for the groups. */
static void log_if_stranded(struct cluster *c, uint64_t now_ms)
{
    uint64_t since_ms = LOAD_RELAXED(c->membership->force.leaderless_ms);

    if (since_ms == 0 || now_ms < since_ms + RECONCILE_FRESH_MS ||
        now_ms < c->membership->reconciler->next_stranded_ms)
        return;
    pthread_mutex_lock(&c->lock);
    for (const struct members_node *at = c->members->all; at < c->members->all + c->members->n;
         at++) {
        if (node_is_present(c, at->id) || !scale_excludes(&c->membership->scale, at->name))
            continue;
        c->membership->reconciler->next_stranded_ms = now_ms + STRANDED_EVERY_MS;
        LOG_ERROR("cluster",
                  "scale-down incomplete: a Raft group has no leader, and '%s' stopped before its "
                  "groups had moved. Keep its volume, and scale up again",
                  at->name);
    }
    pthread_mutex_unlock(&c->lock);
}

void reconciler_tick(struct cluster *c, uint64_t now_ms)
{
    struct reconciler *s = c->membership->reconciler;

    if (!cluster_belongs(c)) return;
    if (!s->checked) check_file(c);
    membership_table_tick(c, now_ms);
    membership_table_spread(c, now_ms);
    if (now_ms < s->next_ms) return;
    s->next_ms = bootstrap_state(c) == BOOTSTRAP_FORMED
                     ? cadence_next_ms(c, now_ms, TICK_INTERVAL_MS)
                     : now_ms + RECONCILE_BOOTSTRAP_TICK_MS;
    place_groups(c);
    bool fresh = is_fresh(c);

    if (membership_tick(c, fresh, now_ms) || now_ms >= s->next_report_ms) send_report(c, now_ms);
    if (fresh) membership_query_stale(c, now_ms);
    membership_table_save(c, now_ms);
    cluster_file_adopt_replicas(c, now_ms);
    rejoin_if_removed(c);
    log_if_removed(c, now_ms);
    log_if_stranded(c, now_ms);
}

/* ---- incoming messages ----------------------------------------------------------------------- */

int reconciler_receive_members(struct cluster *c, struct peer *peer, struct loom_slice payload,
                               struct error *error)
{
    struct members *m = &c->membership->reconciler->incoming;
    const uint8_t *cluster_id = cluster_belongs(c) ? c->id : peer->cluster_id;

    if (peer->bootstrap == BOOTSTRAP_NONE) return 0;
    if (members_decode(payload, m, error) != 0) {
        error->code = LOOM_E_INVALID;
        return LOOM_E_INVALID;
    }
    if (memcmp(m->cluster, cluster_id, 16) != 0) return 0;
    pthread_mutex_lock(&c->lock);
    if (m->epoch > c->members->epoch || memcmp(m->cluster, c->members->cluster, 16) != 0) {
        *c->members = *m;
        membership_table_changed(c);
    }
    pthread_mutex_unlock(&c->lock);
    return 0;
}

static void set_drained(struct cluster *c, bool on)
{
    if (LOAD_RELAXED(c->membership->reconciler->drained) != on)
        LOG_INFO("cluster",
                 on ? "draining: transferring leadership of all Raft groups to other nodes"
                    : "drain ended: this node may lead Raft groups again");
    STORE_RELAXED(c->membership->reconciler->drained, on);
    __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
}

bool reconciler_take_group(struct peer_message *m, uint32_t *ret)
{
    *ret = unpack_u16(&m->body);
    return !m->body.bad && *ret < wal_node_n_ids(m->c->wal_node);
}

/* A proposal is never forwarded again, because two nodes may each regard the other as the
 * leader. */
int reconciler_on_proposal(struct peer_message *m)
{
    struct cluster *c = m->c;
    struct members_command command;

    if (leader_of(c, wal_node_membership_id(c->wal_node)) == c->wal_node->self &&
        members_command_decode(unpack_rest(&m->body), &command, NULL) == 0)
        membership_table_propose(c, &command, NULL);
    return 0;
}

int reconciler_on_report(struct peer_message *m)
{
    receive_report(m->c, &m->body, m->now_ms);
    return 0;
}

int reconciler_on_drain(struct peer_message *m)
{
    set_drained(m->c, unpack_u8(&m->body) != 0);
    return 0;
}

int reconciler_on_rebalance(struct peer_message *m)
{
    fitness_request_retry(m->c);
    STORE_RELAXED(m->c->membership->reconciler->rebalance, 1);
    return 0;
}

int reconciler_on_transfer(struct peer_message *m)
{
    uint32_t group;

    if (reconciler_take_group(m, &group))
        STORE_RELAXED(m->c->membership->reconciler->changes[group].requested_leader,
                      unpack_u64(&m->body));
    return 0;
}

int reconciler_on_hold(struct peer_message *m)
{
    uint32_t group;

    if (reconciler_take_group(m, &group))
        STORE_RELAXED(m->c->membership->reconciler->changes[group].hold_until_ms,
                      m->now_ms + HOLD_MS);
    return 0;
}
