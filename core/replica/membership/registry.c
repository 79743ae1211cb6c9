/* registry.c - changes of the registry (metadata.h): what the metadata group's leader proposes; and
 * the file `members`, from which a restart knows which nodes to look for. */
#include "core/replica/membership/reconciler.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/base/crc32c.h"
#include "core/base/disk.h"
#include "core/base/log.h"
#include "core/base/mem.h"

#define FILE_NAME "members"
#define FILE_MAGIC "LMEM"
#define FILE_BYTES (MEMBERS_BYTES_MAX + 8)
#define SAVE_EVERY_MS 1000u
#define PROPOSE_EVERY_MS 20u
#define REFUSED_PAUSE_MS 1000u /* what was proposed has changed nothing: do not fill the log */

static struct group *metadata_group(const struct cluster *c)
{
    return cluster_group_at(c, c->replica->n_groups);
}

/* ---- the file -------------------------------------------------------------------------------- */

void registry_read(struct cluster *c)
{
    char *at = mem_alloc(MEM_BUFFER, FILE_BYTES);
    ssize_t bytes = disk_read_file(c->replica->disk, c->replica->dir, FILE_NAME, at, FILE_BYTES);
    struct error error;
    uint32_t crc;

    if (bytes > 8) {
        memcpy(&crc, at + 4, sizeof crc);
        if (memcmp(at, FILE_MAGIC, 4) != 0 || crc != crc32c(0, at + 8, (size_t)bytes - 8) ||
            members_decode(slice_of(at + 8, (size_t)bytes - 8), c->members, &error) != 0)
            LOG_WARN("cluster", "%s/" FILE_NAME " is damaged: its members are asked for again",
                     c->replica->dir);
        c->reconciler->saved_epoch = c->members->epoch;
    }
    mem_free(MEM_BUFFER, at);
}

/* registry_tell - c->lock is held. */
static void registry_tell(const struct cluster *c)
{
    static const char *const states[] = {"unknown", "joining", "active", "leaving", "removed"};
    const struct members *m = c->members;
    char sentence[400];
    int n = 0;

    for (uint32_t i = 0; i < m->n; i++) {
        if (n == 0) n = sprintf(sentence, "%u members in epoch %" PRIu64, m->n, m->epoch);
        n += sprintf(sentence + n, "; %.64s (%016" PRIx64 ") at %.100s %s", m->all[i].name,
                     m->all[i].id, m->all[i].peer, states[m->all[i].state]);
        if (n < (int)sizeof sentence / 2 - 8 && i + 1 < m->n) continue;
        c->settings.members_changed(c->settings.owner, sentence);
        n = 0;
    }
}

/* registry_save - it may be lost: then others are asked, or the log. */
void registry_save(struct cluster *c, uint64_t now_ms)
{
    struct reconciler *s = c->reconciler;
    uint64_t epoch = metadata_epoch(c);
    uint32_t crc;
    size_t n;
    char *at;
    int rc;

    if (epoch == s->saved_epoch || now_ms < s->next_save_ms ||
        bootstrap_state(c) != BOOTSTRAP_FORMED)
        return;
    s->next_save_ms = now_ms + SAVE_EVERY_MS;
    at = mem_alloc(MEM_BUFFER, FILE_BYTES);
    if (at == NULL) return;
    pthread_mutex_lock(&c->lock);
    n = members_encode(c->members, at + 8, MEMBERS_BYTES_MAX);
    if (c->settings.members_changed != NULL) registry_tell(c);
    pthread_mutex_unlock(&c->lock);
    crc = crc32c(0, at + 8, n);
    memcpy(at, FILE_MAGIC, 4);
    memcpy(at + 4, &crc, sizeof crc);
    rc = n > 0 ? disk_replace(c->replica->disk, c->replica->dir, FILE_NAME, at, n + 8, NULL) : 0;
    if (rc == 0) s->saved_epoch = epoch;
    else
        LOG_WARN("cluster", "%s/%s cannot be written: %s", c->replica->dir, FILE_NAME,
                 strerror(-rc));
    mem_free(MEM_BUFFER, at);
}

/* ---- proposing ------------------------------------------------------------------------------- */

/* propose_here - LOOM_E_STATE: we do not lead it. */
static int propose_here(struct cluster *c, struct slice command)
{
    struct group *group = metadata_group(c);
    int rc = LOOM_E_STATE;

    stall_lock(&group->lock);
    if (group->member != NULL && member_leads(group)) {
        rc = member_submit(group, command, NULL);
        __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE); /* the next turn looks after it */
    }
    pthread_mutex_unlock(&group->lock);
    if (rc == 0) cluster_wake(c);
    return rc;
}

/* may_propose - c->lock is held: may others have this, now? */
static bool may_propose(struct cluster *c, const struct members_command *command)
{
    const struct members *m = c->applied_members;
    const struct peer *old = command->kind == MEMBERS_REPLACE ? peer_of_id(c, command->old) : NULL;
    const struct roster *roster = bootstrap_roster(c);

    if (roster == NULL || m->epoch == 0 || m->n_joined < roster->n)
        return false; /* the founders come first */
    if (command->kind == MEMBERS_FOUND || command->kind == MEMBERS_DETACH) return false;
    if (command->kind != MEMBERS_REPLACE) return true;
    return command->old != c->replica->self &&
           (!peer_is_linked(old) || members_state(m, command->old) == MEMBER_LEAVING);
}

int registry_propose(struct cluster *c, struct slice command)
{
    struct members_command parsed;
    struct error error;
    const uint8_t kind = RECONCILE_PROPOSE;
    const struct slice parts[] = {slice_of(&kind, 1), command};
    uint64_t leader = leader_of(c, c->replica->n_groups);
    struct peer *peer = peer_of_id(c, leader);
    bool may;

    if (members_command_decode(command, &parsed, &error) != 0) return LOOM_E_INVALID;
    if (leader != c->replica->self)
        return peer_send(peer, LINK_RECONCILE, LINK_STREAM_CONTROL, parts, 2) ? 0 : LOOM_E_STATE;
    pthread_mutex_lock(&c->lock);
    may = may_propose(c, &parsed);
    pthread_mutex_unlock(&c->lock);
    return may ? propose_here(c, command) : LOOM_E_STATE;
}

/* ---- the leader's part ----------------------------------------------------------------------- */

/* absent_ms - how long a member has not been seen from here. */
static uint64_t absent_ms(struct cluster *c, uint64_t id, uint64_t now_ms)
{
    struct absence *free_at = NULL;

    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        struct absence *at = &c->reconciler->absences[i];

        if (at->id == id) {
            if (node_is_present(c, id)) at->id = 0;
            return at->id == 0 ? 0 : now_ms - at->since_ms;
        }
        if (at->id == 0) free_at = at;
    }
    if (free_at != NULL && !node_is_present(c, id)) *free_at = (struct absence){id, now_ms};
    return 0;
}

static bool register_founders(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->applied_members;
    const struct roster *roster = bootstrap_roster(c);

    if (roster == NULL) return false;
    if (m->epoch == 0) {
        *ret = (struct members_command){
            .kind = MEMBERS_FOUND, .n_groups = roster->n_groups, .replicas = roster->replicas};
        memcpy(ret->cluster, roster->id, 16);
        return true;
    }
    for (uint32_t i = 0; m->n_joined < roster->n && i < roster->n; i++)
        if (members_state(m, roster->all[i].id) == MEMBER_UNKNOWN) {
            founder_command(&roster->all[i], ret);
            return true;
        }
    return false;
}

static bool activate_joined(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->applied_members;

    for (uint32_t i = 0; i < m->n; i++)
        if (m->all[i].state == MEMBER_JOINING && node_is_present(c, m->all[i].id)) {
            *ret = (struct members_command){.kind = MEMBERS_ACTIVATE, .id = m->all[i].id};
            return true;
        }
    return false;
}

/* update_address - a member is at another address than the registry says. */
static bool update_address(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->applied_members;

    for (uint32_t i = 0; i < m->n; i++) {
        const struct members_node *node = &m->all[i];
        const struct peer *peer = peer_of_id(c, node->id);
        bool self = node->id == c->replica->self;

        if (!self && !peer_is_linked(peer)) continue;
        const struct founder now = self ? founder_of_self(c) : founder_of_peer(peer);

        founder_command(&now, ret);
        ret->kind = MEMBERS_ADDRESS;
        if (strcmp(ret->peer, node->peer) != 0 || strcmp(ret->client, node->client) != 0)
            return true;
    }
    return false;
}

/* replace_absent - a member has been away for too long, and another node can take its groups. */
static bool replace_absent(struct cluster *c, uint64_t now_ms, struct members_command *ret)
{
    const struct members *m = c->applied_members;
    uint32_t n_here = 0;
    bool found = false;

    for (uint32_t i = 0; i < m->n; i++) {
        if (m->all[i].state == MEMBER_LEAVING) return false; /* one at a time */
        n_here += node_is_present(c, m->all[i].id);
    }
    for (uint32_t i = 0; i < m->n; i++) {
        uint64_t ms = absent_ms(c, m->all[i].id, now_ms);

        if (c->settings.replace_after_ms == 0 || ms < c->settings.replace_after_ms || found ||
            n_here < m->replicas)
            continue;
        *ret = (struct members_command){.kind = MEMBERS_LEAVE, .id = m->all[i].id};
        LOG_WARN("cluster", "'%s' has been away for %" PRIu64 " s: its groups move to other nodes",
                 m->all[i].name, ms / 1000);
        found = true;
    }
    return found;
}

/* is_drained - no group has it as a member: every group's leader has said so lately, and knew that
 * it is to leave. */
static bool is_drained(const struct cluster *c, uint64_t id)
{
    for (uint32_t i = 0; i < c->n_all; i++) {
        const struct report *report = &c->reconciler->reports[i];

        if (!report_is_current(c, report) || report_names(report, id)) return false;
    }
    return true;
}

static bool remove_drained(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->applied_members;

    for (uint32_t i = 0; i < m->n; i++)
        if (m->all[i].state == MEMBER_LEAVING && is_drained(c, m->all[i].id)) {
            *ret = (struct members_command){.kind = MEMBERS_REMOVE, .id = m->all[i].id};
            return true;
        }
    return false;
}

/* is_quiet - the metadata group is led here, and everything proposed is applied. */
static bool is_quiet(struct group *group)
{
    bool quiet;

    stall_lock(&group->lock);
    quiet = group->member != NULL && member_leads(group) && group->applied == group->last_index;
    pthread_mutex_unlock(&group->lock);
    return quiet;
}

void registry_turn(struct cluster *c, uint64_t now_ms)
{
    struct reconciler *s = c->reconciler;
    struct members_command command;
    char bytes[MEMBERS_COMMAND_BYTES];
    struct error error;
    bool due;
    int n;

    if (now_ms < s->next_registry_ms || !is_quiet(metadata_group(c))) return;
    s->next_registry_ms = now_ms + PROPOSE_EVERY_MS;
    pthread_mutex_lock(&c->lock);
    if (s->proposed && s->proposed_epoch == c->applied_members->epoch)
        s->next_registry_ms = now_ms + REFUSED_PAUSE_MS;
    due = !(s->proposed && s->proposed_epoch == c->applied_members->epoch) &&
          (register_founders(c, &command) || activate_joined(c, &command) ||
           remove_drained(c, &command) || update_address(c, &command) ||
           replace_absent(c, now_ms, &command));
    s->proposed = false;
    s->proposed_epoch = c->applied_members->epoch;
    pthread_mutex_unlock(&c->lock);
    if (!due) return;
    n = members_command_encode(&command, bytes, &error);
    if (n > 0) s->proposed = propose_here(c, slice_of(bytes, (size_t)n)) == 0;
    else LOG_WARN("cluster", "%s", error.text);
}
