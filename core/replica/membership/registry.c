/* registry.c - the metadata group: its state, and what its leader proposes.
 *
 * Three copies: what the log says (steer->applied), where this node is a member of the metadata
 * group; the newest that this node knows of (cluster->members), be it from the log or from another
 * member; and the file `members`, from which a restart knows whom to look for.  The epoch tells
 * which is newer.
 */
#include "core/replica/membership/reconciler.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/journal/disk.h"
#include "core/store/checkpoint_record.h"

#define FILE_NAME "members"
#define FILE_MAGIC "LMEM"
#define FILE_BYTES (MEMBERS_BYTES_MAX + 8)
#define PATH_BYTES 4096
#define SAVE_EVERY_MS 1000u
#define PROPOSE_EVERY_MS 20u
#define REFUSED_PAUSE_MS 1000u /* what was proposed has changed nothing: do not fill the log */

static struct group *metadata_group(const struct cluster *c)
{
    return cluster_group_at(c, c->replica->n_groups);
}

/* ---- the state ------------------------------------------------------------------------------- */

/* adopt - c->lock is held: the log's state is the newest known, unless somebody told a newer one.
 */
static void adopt(struct cluster *c)
{
    if (c->reconciler->applied->epoch < c->members->epoch || c->reconciler->applied->epoch == 0)
        return;
    *c->members = *c->reconciler->applied;
    metadata_changed(c);
}

static void describe(const struct members_command *command)
{
    switch (command->kind) {
    case MEMBERS_ADD:
        LOG_INFO("cluster", "'%s' (%016" PRIx64 ") joins", command->name, command->id);
        break;
    case MEMBERS_REPLACE:
        LOG_INFO("cluster", "%016" PRIx64 " takes the place of %016" PRIx64, command->id,
                 command->old);
        break;
    case MEMBERS_ACTIVATE: LOG_INFO("cluster", "%016" PRIx64 " is active", command->id); break;
    case MEMBERS_LEAVE: LOG_INFO("cluster", "%016" PRIx64 " leaves", command->id); break;
    case MEMBERS_REMOVE: LOG_INFO("cluster", "%016" PRIx64 " is removed", command->id); break;
    default: break;
    }
}

int metadata_apply(struct cluster *c, uint64_t index, struct slice payload, struct error *error)
{
    struct members_command command;
    struct error why;
    uint64_t epoch;
    bool news;
    int rc;

    pthread_mutex_lock(&c->lock);
    epoch = c->reconciler->applied->epoch;
    rc = members_apply(c->reconciler->applied, payload, &why);
    news = epoch != c->reconciler->applied->epoch;
    if (rc == 0) adopt(c);
    pthread_mutex_unlock(&c->lock);
    if (rc == LOOM_E_CORRUPT || rc == LOOM_E_NOMEM)
        return error_set(error, rc, "the metadata group, entry %" PRIu64 ": %s", index, why.text);
    if (rc != 0) LOG_INFO("cluster", "not done: %s", why.text);
    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return 0;
    if (news && members_command_decode(payload, &command, &why) == 0) describe(&command);
    cluster_wake(c);
    return 0;
}

int metadata_load(struct cluster *c, struct slice records, struct error *error)
{
    struct members *m = mem_zalloc(MEM_OTHER, sizeof *m);
    int rc = m != NULL ? 0 : error_set(error, LOOM_E_NOMEM, "no memory for the cluster's members");

    if (rc == 0 && records.bytes > 0) rc = members_decode(records, m, error);
    if (rc == 0) {
        pthread_mutex_lock(&c->lock);
        *c->reconciler->applied = *m;
        adopt(c);
        pthread_mutex_unlock(&c->lock);
    }
    mem_free(MEM_OTHER, m);
    return rc;
}

int metadata_capture(struct cluster *c, struct checkpoint_records *records, struct error *error)
{
    size_t bytes;

    if (checkpoint_records_reserve(records, MEMBERS_BYTES_MAX) != 0)
        return error_set(error, LOOM_E_NOMEM, "no memory for the cluster's members");
    pthread_mutex_lock(&c->lock);
    bytes = members_encode(c->reconciler->applied, records->at + records->bytes, MEMBERS_BYTES_MAX);
    pthread_mutex_unlock(&c->lock);
    LOOM_ASSERT(bytes > 0);
    records->bytes += bytes;
    records->n++;
    return 0;
}

uint64_t metadata_epoch(struct cluster *c)
{
    uint64_t epoch;

    pthread_mutex_lock(&c->lock);
    epoch = c->members->epoch;
    pthread_mutex_unlock(&c->lock);
    return epoch;
}

/* ---- the file -------------------------------------------------------------------------------- */

void registry_read(struct cluster *c)
{
    struct disk *disk = c->replica->disk;
    char path[PATH_BYTES], *at = mem_alloc(MEM_BUFFER, FILE_BYTES);
    struct error error;
    ssize_t bytes;
    uint32_t crc;
    int fd;

    snprintf(path, sizeof path, "%s/%s", c->replica->dir, FILE_NAME);
    fd = at != NULL ? disk->ops->open(disk, path, DISK_READ) : -ENOMEM;
    bytes = fd >= 0 ? disk_read_all(disk, fd, 0, at, FILE_BYTES) : 0;
    if (fd >= 0) disk->ops->close(disk, fd);
    if (bytes > 8) {
        memcpy(&crc, at + 4, sizeof crc);
        if (memcmp(at, FILE_MAGIC, 4) != 0 || crc != crc32c(0, at + 8, (size_t)bytes - 8) ||
            members_decode(slice_of(at + 8, (size_t)bytes - 8), c->members, &error) != 0)
            LOG_WARN("cluster", "%s is damaged: its members are asked for again", path);
        c->reconciler->saved_epoch = c->members->epoch;
    }
    mem_free(MEM_BUFFER, at);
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

/* submit - group locked, and led here. */
static int submit(struct cluster *c, struct group *group, struct slice command)
{
    struct record_buffer kept = group->buffer;
    char bytes[MEMBERS_COMMAND_BYTES];
    int rc;

    LOOM_ASSERT(command.bytes <= sizeof bytes);
    memcpy(bytes, command.at, command.bytes);
    group->buffer =
        (struct record_buffer){.at = bytes, .bytes = command.bytes, .room = sizeof bytes};
    rc = member_submit(c->queue, group, NULL);
    group->buffer = kept;
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE); /* the next turn looks after it */
    return rc;
}

/* propose_here - LOOM_E_STATE: we do not lead it. */
static int propose_here(struct cluster *c, struct slice command)
{
    struct group *group = metadata_group(c);
    int rc = LOOM_E_STATE;

    pthread_mutex_lock(&group->lock);
    if (group->member != NULL && member_leads(group)) rc = submit(c, group, command);
    pthread_mutex_unlock(&group->lock);
    if (rc == 0) cluster_wake(c);
    return rc;
}

/* may_propose - c->lock is held: may others have this, now? */
static bool may_propose(struct cluster *c, const struct members_command *command)
{
    const struct members *m = c->reconciler->applied;
    const struct peer *old = command->kind == MEMBERS_REPLACE ? peer_of_id(c, command->old) : NULL;
    const struct roster *roster = bootstrap_roster(c);

    if (roster == NULL || m->epoch == 0 || m->n_joined < roster->n)
        return false; /* the founders come first */
    if (command->kind == MEMBERS_FOUND || command->kind == MEMBERS_DETACH) return false;
    if (command->kind != MEMBERS_REPLACE) return true;
    return command->old != c->replica->self && (old == NULL || !METRIC_READ(old->linked) ||
                                                members_state(m, command->old) == MEMBER_LEAVING);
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
        return peer != NULL && peer_send(peer, LINK_RECONCILE, LINK_STREAM_CONTROL, parts, 2)
                   ? 0
                   : LOOM_E_STATE;
    pthread_mutex_lock(&c->lock);
    may = may_propose(c, &parsed);
    pthread_mutex_unlock(&c->lock);
    return may ? propose_here(c, command) : LOOM_E_STATE;
}

void registry_proposed(struct cluster *c, struct slice command)
{
    /* Passed on once at most: two nodes that take each other for the leader must not play ball. */
    if (leader_of(c, c->replica->n_groups) == c->replica->self) registry_propose(c, command);
}

/* ---- the leader's part ----------------------------------------------------------------------- */

static bool is_here(struct cluster *c, uint64_t id)
{
    const struct peer *peer = id == c->replica->self ? NULL : peer_of_id(c, id);

    return id == c->replica->self || (peer != NULL && peer->linked);
}

/* absent_ms - how long a member has not been seen from here. */
static uint64_t absent_ms(struct cluster *c, uint64_t id, uint64_t now_ms)
{
    struct absence *free_at = NULL;

    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        struct absence *at = &c->reconciler->absences[i];

        if (at->id == id) {
            if (is_here(c, id)) at->id = 0;
            return at->id == 0 ? 0 : now_ms - at->since_ms;
        }
        if (at->id == 0) free_at = at;
    }
    if (free_at != NULL && !is_here(c, id)) *free_at = (struct absence){id, now_ms};
    return 0;
}

static bool found(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->reconciler->applied;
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

static bool activate(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->reconciler->applied;

    for (uint32_t i = 0; i < m->n; i++)
        if (m->all[i].state == MEMBER_JOINING && is_here(c, m->all[i].id)) {
            *ret = (struct members_command){.kind = MEMBERS_ACTIVATE, .id = m->all[i].id};
            return true;
        }
    return false;
}

/* move - a member is at another address than the registry says. */
static bool move(struct cluster *c, struct members_command *ret)
{
    const struct members *m = c->reconciler->applied;

    for (uint32_t i = 0; i < m->n; i++) {
        const struct members_node *node = &m->all[i];
        const struct peer *peer = peer_of_id(c, node->id);
        bool self = node->id == c->replica->self;
        const char *host = self ? c->settings.host : peer != NULL ? peer->host : NULL;
        uint16_t client_port = self           ? c->settings.client_port
                               : peer != NULL ? peer->client_port
                                              : 0;

        if (!self && (peer == NULL || !peer->linked)) continue;
        *ret = (struct members_command){.kind = MEMBERS_ADDRESS, .id = node->id};
        peer_address(host, self ? c->settings.peer_port : peer->peer_port, ret->peer,
                     sizeof ret->peer);
        if (client_port != 0) peer_address(host, client_port, ret->client, sizeof ret->client);
        if (strcmp(ret->peer, node->peer) != 0 || strcmp(ret->client, node->client) != 0)
            return true;
    }
    return false;
}

/* replace - a member has been away for too long, and another node can take its groups. */
static bool replace(struct cluster *c, uint64_t now_ms, struct members_command *ret)
{
    const struct members *m = c->reconciler->applied;
    uint32_t n_here = 0;
    bool found = false;

    for (uint32_t i = 0; i < m->n; i++) {
        if (m->all[i].state == MEMBER_LEAVING) return false; /* one at a time */
        n_here += is_here(c, m->all[i].id);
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

/* is_empty - no group has it as a member: every group's leader has said so lately, and knew that it
 * is to leave. */
static bool is_empty(const struct cluster *c, uint64_t id, uint64_t now_ms)
{
    for (uint32_t i = 0; i < c->n_all; i++) {
        const struct report *report = &c->reconciler->reports[i];

        if (report->heard_ms == 0 || now_ms - report->heard_ms > RECONCILE_FRESH_MS ||
            report->epoch != c->reconciler->applied->epoch)
            return false;
        for (uint32_t k = 0; k < report->n; k++)
            if (report->ids[k] == id) return false;
    }
    return true;
}

static bool remove_drained(struct cluster *c, uint64_t now_ms, struct members_command *ret)
{
    const struct members *m = c->reconciler->applied;

    for (uint32_t i = 0; i < m->n; i++)
        if (m->all[i].state == MEMBER_LEAVING && is_empty(c, m->all[i].id, now_ms)) {
            *ret = (struct members_command){.kind = MEMBERS_REMOVE, .id = m->all[i].id};
            return true;
        }
    return false;
}

/* is_quiet - the metadata group is led here, and everything proposed is applied. */
static bool is_quiet(struct group *group)
{
    bool quiet;

    pthread_mutex_lock(&group->lock);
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
    if (s->proposed && s->proposed_epoch == s->applied->epoch)
        s->next_registry_ms = now_ms + REFUSED_PAUSE_MS;
    due = !(s->proposed && s->proposed_epoch == s->applied->epoch) &&
          (found(c, &command) || activate(c, &command) || remove_drained(c, now_ms, &command) ||
           move(c, &command) || replace(c, now_ms, &command));
    s->proposed = false;
    s->proposed_epoch = s->applied->epoch;
    pthread_mutex_unlock(&c->lock);
    if (!due) return;
    n = members_command_encode(&command, bytes, &error);
    if (n > 0) s->proposed = propose_here(c, slice_of(bytes, (size_t)n)) == 0;
    else LOG_WARN("cluster", "%s", error.text);
}
