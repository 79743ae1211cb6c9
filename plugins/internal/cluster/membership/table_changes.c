/* This file proposes changes to the membership table (membership_table.h) on the leader of the
 * membership group. It also maintains the file `members`, from which a restarted node learns which
 * nodes to connect to.
 *
 *   LINK_MEMBERS  the membership table, as members_encode() writes it */
#include "plugins/internal/cluster/membership/reconciler.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/membership/scale.h"
#include "plugins/internal/common/reply_texts.h"
#include "plugins/internal/common/state_file.h"

#define SAVE_EVERY_MS 1000u
#define SAVE_WAIT_MS 2000u /* The disk may have stalled without anyone having noticed yet. */
/* Minimum interval for sending the table to one peer. It does not apply during bootstrap. */
#define MEMBERS_EVERY_MS 1000u
#define PROPOSE_EVERY_MS 20u
/* Pause after a proposal that changed nothing, so that retries do not fill the Raft log. */
#define REFUSED_PAUSE_MS 1000u

static struct group *membership_group(const struct cluster *c)
{
    return cluster_group_at(c, wal_node_membership_id(c->wal_node));
}

/* ---- the file -------------------------------------------------------------------------------- */

void membership_table_read(struct cluster *c)
{
    const struct wal_node *w = c->wal_node;
    struct text body;
    struct error why;
    int rc = state_file_read(w->disk, w->dir, STATE_FILE_MEMBERS, &body, &why);

    if (rc == 0 && (rc = members_decode(text_bytes(&body), c->members, &why)) == LOOM_E_CORRUPT)
        state_file_corrupt(w->dir, STATE_FILE_MEMBERS, "the table is invalid", &why);
    text_free(&body);
    /* The file is only a copy, so the node can start without it. */
    if (rc < 0) LOG_ERROR("cluster", "%s", why.text);
    if (rc != 0) return;
    c->membership->reconciler->saved_epoch = c->members->epoch;
    c->groups->record.secured_id = settings_record_id(&c->members->record);
}

/* notify_members_changed() passes a description of the members to the members_changed callback,
 * split over several calls if it is long. The caller holds c->lock. */
static void notify_members_changed(const struct cluster *c)
{
    static const char *const states[] = {"unknown", "joining", "active", "leaving", "removed"};
    const struct members *m = c->members;
    char description[400];
    int n = 0;

    for (uint32_t i = 0; i < m->n; i++) {
        if (n == 0)
            n = sprintf(description, "%u member%s in epoch %" PRIu64, m->n, m->n == 1 ? "" : "s",
                        m->epoch);
        n += sprintf(description + n, "; %.64s (%016" PRIx64 ") at %.100s %s", m->all[i].name,
                     m->all[i].id, m->all[i].peer, states[m->all[i].state]);
        if (n < (int)sizeof description / 2 - 8 && i + 1 < m->n) continue;
        c->settings.members_changed(c->settings.owner, description);
        n = 0;
    }
}

static int write_table_file(const struct cluster *c, struct loom_slice table)
{
    const struct wal_node *w = c->wal_node;

    if (c->settings.save_file == NULL)
        return state_file_write(w->disk, w->dir, STATE_FILE_MEMBERS, table, NULL);
    return c->settings.save_file(w->dir, STATE_FILE_MEMBERS, table, SAVE_WAIT_MS);
}

/* A restarted node trusts the file, so a table that may be old is not saved. */
void membership_table_save(struct cluster *c, uint64_t now_ms)
{
    struct reconciler *s = c->membership->reconciler;
    uint64_t epoch = membership_table_epoch(c);
    size_t n;
    char *at;
    int rc;

    if (epoch == s->saved_epoch || now_ms < s->next_save_ms ||
        LOAD_RELAXED(c->groups->record.is_awaited) || LOAD_RELAXED(c->wal_node->disk_stalled))
        return;
    if (bootstrap_state(c) == BOOTSTRAP_FORMED) s->next_save_ms = now_ms + SAVE_EVERY_MS;
    at = mem_alloc(MEM_LOG, MEMBERS_BYTES_MAX);
    if (at == NULL) return;
    pthread_mutex_lock(&c->lock);
    n = members_encode(c->members, at, MEMBERS_BYTES_MAX);
    uint64_t record_id = settings_record_id(&c->members->record);

    if (c->settings.members_changed != NULL) notify_members_changed(c);
    pthread_mutex_unlock(&c->lock);
    ASSERT(n > 0);
    rc = write_table_file(c, slice_of(at, n));
    if (rc == 0) s->saved_epoch = epoch;
    else s->next_save_ms = now_ms + SAVE_EVERY_MS;
    if (rc == 0) STORE_RELEASE(c->groups->record.secured_id, record_id);
    if (rc != 0 && rc != -EBUSY)
        LOG_WARN("cluster", "cannot write membership file %s/members: %s", c->wal_node->dir,
                 strerror(-rc));
    mem_free(MEM_LOG, at);
}

void membership_table_send(struct cluster *c, struct peer *peer, uint64_t now_ms)
{
    char *at;
    struct loom_slice part;

    if (peer->members_sent_ms != 0 && now_ms - peer->members_sent_ms < MEMBERS_EVERY_MS &&
        peer->bootstrap != BOOTSTRAP_ACCEPTED)
        return;
    at = mem_alloc(MEM_LOG, MEMBERS_BYTES_MAX);
    if (at == NULL) return;
    peer->members_sent_ms = now_ms;
    pthread_mutex_lock(&c->lock);
    part = slice_of(at, members_encode(c->members, at, MEMBERS_BYTES_MAX));
    pthread_mutex_unlock(&c->lock);
    peer_send_control(peer, LINK_MEMBERS, part);
    mem_free(MEM_LOG, at);
}

void membership_table_spread(struct cluster *c, uint64_t now_ms)
{
    struct reconciler *s = c->membership->reconciler;

    pthread_mutex_lock(&c->lock);
    uint64_t id = settings_record_id(&c->members->record), epoch = c->members->epoch;
    pthread_mutex_unlock(&c->lock);
    if (id == s->spread_id || LOAD_RELAXED(c->groups->record.is_awaited)) return;
    s->spread_id = id;
    bool leads = leader_of(c, wal_node_membership_id(c->wal_node)) == c->wal_node->self;

    for (struct peer *peer = c->transport->peers;
         leads && peer < c->transport->peers + cluster_n_peers(c); peer++) {
        if (!peer_is_linked(peer) || !peer_is_ours(c, peer) || peer->members_epoch >= epoch)
            continue;
        peer->members_sent_ms = 0;
        membership_table_send(c, peer, now_ms);
    }
    s->next_save_ms = 0;
    membership_table_save(c, now_ms);
}

/* ---- proposing ------------------------------------------------------------------------------- */

struct members_command membership_table_command(const struct cluster *c, enum members_kind kind,
                                                const struct peer *peer)
{
    const struct cluster_settings *s = &c->settings;
    const char *host = peer != NULL ? peer->host : s->host;
    uint16_t client_port = peer != NULL ? peer->client_port : s->client_port;
    struct members_command command = {.kind = kind,
                                      .id = peer != NULL ? peer->id : c->wal_node->self,
                                      .n_groups = c->membership->identity_file->n_groups,
                                      .replicas = c->membership->identity_file->replicas,
                                      .at_ms = clock_unix_ms(),
                                      .labels = targets_labels(c, peer, NULL)};

    memcpy(command.cluster, c->membership->identity_file->id, 16);
    memcpy(command.uuid, peer != NULL ? peer->uuid : c->wal_node->uuid, 16);
    snprintf(command.name, sizeof command.name, "%s",
             peer != NULL ? peer->name : c->wal_node->node_id);
    peer_address(host, peer != NULL ? peer->peer_port : s->peer_port, command.peer,
                 sizeof command.peer);
    if (client_port != 0) peer_address(host, client_port, command.client, sizeof command.client);
    if (kind != MEMBERS_DETACH) return command;
    command.record = settings_record_bytes(&c->groups->record.applied);
    if (command.record.len > 0) command.replicas = settings_record_parse(command.record).replicas;
    return command;
}

/* propose_here() appends the command to the log of the membership group. It returns LOOM_E_STATE if
 * this node is not the leader. */
static int propose_here(struct cluster *c, struct loom_slice command)
{
    struct group *group = membership_group(c);
    int rc = LOOM_E_STATE;

    stall_lock(&group->lock);
    if (group->member != NULL && member_leads(group)) {
        rc = member_submit(group, RAFT_COMMAND, command);
        /* The next event-loop iteration processes the new entry. */
        __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    }
    pthread_mutex_unlock(&group->lock);
    if (rc == 0) cluster_wake(c);
    return rc;
}

/* may_propose() returns true if the leader should accept this command from a peer or an operator
 * now. The caller holds c->lock. */
static bool may_propose(struct cluster *c, const struct members_command *command)
{
    const struct members *m = c->groups->applied_members;
    const struct peer *old = command->kind == MEMBERS_REPLACE ? peer_of_id(c, command->old) : NULL;

    if (m->epoch == 0 || command->kind == MEMBERS_DETACH) return false;
    if (command->kind != MEMBERS_REPLACE) return true;
    return command->old != c->wal_node->self &&
           (!peer_is_linked(old) || members_state(m, command->old) == MEMBER_LEAVING);
}

int membership_table_propose(struct cluster *c, const struct members_command *command,
                             struct error *error)
{
    char at[1 + MEMBERS_COMMAND_BYTES] = {RECONCILE_PROPOSE};
    uint64_t leader = leader_of(c, wal_node_membership_id(c->wal_node));
    int n = members_command_encode(command, at + 1, error);
    bool sent;

    if (n < 0) return n;
    if (leader == c->wal_node->self) {
        pthread_mutex_lock(&c->lock);
        bool may = may_propose(c, command);
        pthread_mutex_unlock(&c->lock);
        sent = may && propose_here(c, slice_of(at + 1, (size_t)n)) == 0;
    } else {
        sent =
            peer_send_control(peer_of_id(c, leader), LINK_RECONCILE, slice_of(at, 1 + (size_t)n));
    }
    if (sent) return 0;
    return error_set(error, LOOM_E_STATE,
                     REPLY_NO_MEMBERSHIP_LEADER ". Try again, or use another node");
}

bool membership_table_leave(struct cluster *c, uint64_t now_ms)
{
    const struct members_command command = {.kind = MEMBERS_LEAVE, .id = c->wal_node->self};

    if (bootstrap_state(c) != BOOTSTRAP_FORMED || !cluster_is_scaled_away(c)) return false;
    pthread_mutex_lock(&c->lock);
    enum member_state state = members_state(c->members, command.id);
    bool has_successor = members_n_voting(c->members, command.id) > 0;
    pthread_mutex_unlock(&c->lock);
    if (state == MEMBER_UNKNOWN || state == MEMBER_REMOVED) return false;
    c->membership->reconciler->is_departing = true;
    if (state != MEMBER_LEAVING && has_successor &&
        now_ms >= c->membership->reconciler->next_leave_ms) {
        c->membership->reconciler->next_leave_ms = now_ms + REFUSED_PAUSE_MS;
        membership_table_propose(c, &command, &(struct error){0});
    }
    return true;
}

/* ---- on the leader --------------------------------------------------------------------------- */

/* missed_since_ms() returns the time since which this leader knows the node to be unreachable. */
static uint64_t missed_since_ms(struct cluster *c, const struct members_node *node)
{
    const struct peer *peer = peer_of_id(c, node->id);
    uint64_t since_ms = c->membership->reconciler->watched_ms;

    return peer != NULL && peer->down_ms > since_ms ? peer->down_ms : since_ms;
}

/* was_scaled_away() returns true if an unreachable node will not return. An older scale could
 * precede the scale-up that added the node. */
static bool was_scaled_away(struct cluster *c, const struct members_node *node)
{
    bool is_excluded = scale_excludes(&c->membership->scale, node->name) &&
                       c->membership->scale.asked_ms > missed_since_ms(c, node);

    if (node->state == MEMBER_LEAVING || !is_excluded ||
        members_n_voting(c->groups->applied_members, node->id) == 0)
        return false;
    LOG_INFO("cluster",
             "node scaled away: '%s' has stopped without leaving. Its groups are being moved to "
             "other nodes",
             node->name);
    return true;
}

/* should_replace() returns true if the node has been disconnected from this node for longer than
 * cluster.replace_after, and enough other nodes are connected to take its groups. Only one node is
 * replaced at a time. */
static bool should_replace(struct cluster *c, const struct members_node *node, uint64_t now_ms)
{
    const struct members *m = c->groups->applied_members;
    uint64_t since_ms = missed_since_ms(c, node), after_ms = c->settings.replace_after_ms;
    uint32_t n_present = 0;

    if (after_ms == 0 || now_ms < since_ms + after_ms) return false;
    for (uint32_t i = 0; i < m->n; i++) {
        if (m->all[i].state == MEMBER_LEAVING) return false;
        n_present += !m->all[i].labels.is_reader && node_is_present(c, m->all[i].id);
    }
    if (n_present < m->replicas && !node->labels.is_reader) return false;
    LOG_WARN("cluster",
             "node timed out: '%s' has been unreachable for %" PRIu64
             " s. Its groups are being moved to other nodes",
             node->name, (now_ms - since_ms) / 1000);
    return true;
}

/* is_drained() returns true if node `id` is no longer a member of any group. This requires a recent
 * report from every leader, based on the membership table in which the node is LEAVING. */
static bool is_drained(const struct cluster *c, uint64_t id)
{
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        const struct report *report = &c->membership->reconciler->reports[i];

        if (!cluster_has_group(c, i)) continue;
        if (!report_is_current(c, report) || report_has_member(report, id)) return false;
    }
    return true;
}

/* find_due_labels() is find_due() for the labels of the nodes. */
static bool find_due_labels(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->groups->applied_members;

    for (const struct members_node *node = m->all; node < m->all + m->n; node++) {
        const struct node_labels labels = targets_labels(c, peer_of_id(c, node->id), &node->labels);

        if (!node_is_present(c, node->id) || node_labels_equal(&labels, &node->labels) ||
            members_check_role(m, node->id, &labels, NULL) != 0)
            continue;
        *ret = (struct members_command){.kind = MEMBERS_LABELS, .id = node->id, .labels = labels};
        return true;
    }
    return false;
}

/* find_due() stores the next required membership command in *ret. It returns false if the table is
 * up to date. The caller holds c->lock. */
static bool find_due(struct cluster *c, uint64_t now_ms, struct members_command *ret)
{
    const struct members *m = c->groups->applied_members;

    if (m->epoch == 0) {
        *ret = membership_table_command(c, MEMBERS_DETACH, NULL);
        snprintf(ret->text, sizeof ret->text, "'%s' bootstrapped the cluster", ret->name);
        return true;
    }
    *ret = (struct members_command){.kind = MEMBERS_CONFIGURE,
                                    .record = cluster_proposed_record(c, &m->record, now_ms)};
    if (ret->record.len > 0 || find_due_labels(c, ret)) return true;
    /* A forced new cluster may have an older table than its groups. */
    if (wal_node_n_groups(c->wal_node) > members_wished_groups(m)) {
        *ret = (struct members_command){.kind = MEMBERS_SET,
                                        .setting = MEMBERS_WISHED_GROUPS,
                                        .value = wal_node_n_groups(c->wal_node)};
        return true;
    }
    for (const struct members_node *node = m->all; node < m->all + m->n; node++) {
        bool present = node_is_present(c, node->id);

        if (present) *ret = membership_table_command(c, MEMBERS_ADDRESS, peer_of_id(c, node->id));
        ret->id = node->id;
        if (node->state == MEMBER_LEAVING && is_drained(c, node->id)) ret->kind = MEMBERS_REMOVE;
        else if (!present && (was_scaled_away(c, node) || should_replace(c, node, now_ms)))
            ret->kind = MEMBERS_LEAVE;
        else if (present && node->state == MEMBER_JOINING) ret->kind = MEMBERS_ACTIVATE;
        else if (!present || (!strcmp(ret->peer, node->peer) && !strcmp(ret->client, node->client)))
            continue;
        return true;
    }
    return false;
}

/* is_quiet() returns true if this node leads the membership group and has applied all of its
 * entries. */
static bool is_quiet(struct group *group)
{
    bool quiet;

    stall_lock(&group->lock);
    quiet = group->member != NULL && member_leads(group) && group->applied == group->last_index;
    pthread_mutex_unlock(&group->lock);
    return quiet;
}

void membership_table_tick(struct cluster *c, uint64_t now_ms)
{
    struct reconciler *s = c->membership->reconciler;
    struct group *group = membership_group(c);
    struct members_command command;
    char bytes[MEMBERS_COMMAND_BYTES];
    struct error error;

    if (group->member == NULL || !member_leads(group)) s->watched_ms = now_ms;
    if (now_ms < s->next_proposal_ms || !is_quiet(group)) return;
    pthread_mutex_lock(&c->lock);
    bool same = s->proposed_epoch == c->groups->applied_members->epoch,
         refused = s->proposed && same;

    if (s->watched_n_joined != c->groups->applied_members->n_joined) s->watched_ms = now_ms;
    s->watched_n_joined = c->groups->applied_members->n_joined;
    s->next_proposal_ms = now_ms + (refused ? REFUSED_PAUSE_MS : PROPOSE_EVERY_MS);
    s->proposed = false;
    s->proposed_epoch = c->groups->applied_members->epoch;
    bool due = !refused && find_due(c, now_ms, &command);
    int n = due ? members_command_encode(&command, bytes, &error) : 0;
    pthread_mutex_unlock(&c->lock);
    if (n > 0) s->proposed = propose_here(c, slice_of(bytes, (size_t)n)) == 0;
    if (n < 0) LOG_WARN("cluster", "%s", error.text);
}
