/* This file implements the lookups and commands of the membership table (members.h). */
#include "plugins/internal/cluster/placement/members.h"

#include <inttypes.h>
#include <string.h>

/* ---- queries --------------------------------------------------------------------------------- */

static bool is_on_ring(const struct members_node *member)
{
    return member->state == MEMBER_JOINING || member->state == MEMBER_ACTIVE;
}

static bool is_voting(const struct members_node *member)
{
    return is_on_ring(member) && !member->labels.is_reader;
}

uint32_t members_n_voting(const struct members *members, uint64_t except)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < members->n; i++)
        n += members->all[i].id != except && is_voting(&members->all[i]);
    return n;
}

uint32_t members_readers(const struct members *members, uint64_t ret[MEMBERS_READERS_MAX])
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < members->n && n < MEMBERS_READERS_MAX; i++)
        if (is_on_ring(&members->all[i]) && members->all[i].labels.is_reader)
            ret[n++] = members->all[i].id;
    return n;
}

int members_check_role(const struct members *members, uint64_t id, const struct node_labels *labels,
                       struct error *error)
{
    const struct members_node *member = members_find(members, id);
    uint64_t readers[MEMBERS_READERS_MAX];

    if (!labels->is_reader || (member != NULL && member->labels.is_reader)) return 0;
    if (members_n_voting(members, id) == 0)
        return error_set(error, LOOM_E_STATE,
                         "cannot add a read replica: no voting node would remain. Set node.role "
                         "to voter, or add a voting node first");
    if (members_readers(members, readers) == MEMBERS_READERS_MAX)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot add a read replica: the cluster already has the maximum of %d. "
                         "Remove one first",
                         MEMBERS_READERS_MAX);
    return 0;
}

const struct members_node *members_find(const struct members *members, uint64_t id)
{
    for (uint32_t i = 0; i < members->n; i++)
        if (members->all[i].id == id) return &members->all[i];
    return NULL;
}

const struct members_node *members_named(const struct members *members, const char *name)
{
    const struct members_node *found = NULL;

    /* The last match wins, because a replacement node comes after the node that it replaces. */
    for (uint32_t i = 0; i < members->n; i++)
        if (!strcmp(members->all[i].name, name)) found = &members->all[i];
    return found;
}

static bool was_removed(const struct members *members, uint64_t id)
{
    for (uint32_t i = 0; i < members->n_removed; i++)
        if (members->removed[i] == id) return true;
    return false;
}

enum member_state members_state(const struct members *members, uint64_t id)
{
    const struct members_node *member = members_find(members, id);

    if (member != NULL) return member->state;
    return was_removed(members, id) ? MEMBER_REMOVED : MEMBER_UNKNOWN;
}

bool node_labels_equal(const struct node_labels *a, const struct node_labels *b)
{
    return !strcmp(a->zone, b->zone) && !strcmp(a->machine, b->machine) &&
           a->is_reader == b->is_reader;
}

static bool is_known(const uint8_t *uuid)
{
    static const uint8_t none[MEMBERS_UUID_BYTES];

    return memcmp(uuid, none, sizeof none) != 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

static struct members_node *members_lookup(struct members *members, uint64_t id)
{
    return (void *)(uintptr_t)members_find(members, id);
}

static int unknown_member(const struct members *members, uint64_t id, struct error *error)
{
    return error_set(error, LOOM_E_STATE, "invalid node id %" PRIu64 ": the node %s", id,
                     was_removed(members, id) ? "was removed from the cluster"
                                              : "is not a cluster member");
}

/* is_added_by() returns true if `member`, which may be NULL, is the node that the command adds. */
static bool is_added_by(const struct members_node *member, const struct members_command *c)
{
    return member != NULL && is_on_ring(member) && !memcmp(member->uuid, c->uuid, sizeof c->uuid);
}

/* check_new() checks whether a node with the id and UUID in `c` may be added. It returns 0 if so, 1
 * if exactly this node is already a member, or a negative error code. */
static int check_new(const struct members *members, const struct members_command *c,
                     const char *name, struct error *error)
{
    const struct members_node *same = members_find(members, c->id);

    if (is_added_by(same, c) && !strcmp(same->name, name)) return 1;
    if (same != NULL)
        return error_set(error, LOOM_E_STATE,
                         "cannot add node %" PRIu64 ": it is already a member, named '%s'", c->id,
                         same->name);
    if (was_removed(members, c->id))
        return error_set(
            error, LOOM_E_STATE,
            "cannot add node %" PRIu64 ": it was removed and can only rejoin with a new id", c->id);
    for (uint32_t i = 0; is_known(c->uuid) && i < members->n; i++)
        if (!memcmp(members->all[i].uuid, c->uuid, sizeof c->uuid))
            return error_set(error, LOOM_E_STATE,
                             "cannot add node %" PRIu64
                             ": its data directory is a copy of that of node %" PRIu64 " ('%s')",
                             c->id, members->all[i].id, members->all[i].name);
    if (members->n == MEMBERS_MAX)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot add node: the cluster already has the maximum of %d members",
                         MEMBERS_MAX);
    return 0;
}

static void members_append(struct members *members, const struct members_command *c,
                           const char *name)
{
    ASSERT(members->n < MEMBERS_MAX && members_find(members, c->id) == NULL);
    struct members_node *member = &members->all[members->n++];

    *member =
        (struct members_node){.id = c->id, .joined = ++members->n_joined, .state = MEMBER_JOINING};
    memcpy(member->uuid, c->uuid, sizeof member->uuid);
    strcpy(member->name, name); /* The decoder has checked every length. */
    strcpy(member->client, c->client);
    strcpy(member->peer, c->peer);
    member->labels = c->labels;
    members->epoch++;
}

static int do_add(struct members *members, const struct members_command *c, struct error *error)
{
    const struct members_node *other = members_named(members, c->name);
    int rc = check_new(members, c, c->name, error);

    if (rc != 0) return rc > 0 ? 0 : rc;
    if (other != NULL)
        return error_set(error, LOOM_E_STATE,
                         "cannot add node: the name '%s' belongs to node %" PRIu64
                         ". Replace or remove that node first",
                         c->name, other->id);
    rc = members_check_role(members, c->id, &c->labels, error);
    if (rc != 0) return rc;
    members_append(members, c, c->name);
    return 0;
}

static int do_replace(struct members *members, const struct members_command *c, struct error *error)
{
    struct members_node *old = members_lookup(members, c->old);
    const struct members_node *replacement = members_find(members, c->id);
    int rc;

    if (old == NULL) {
        if (is_added_by(replacement, c) && was_removed(members, c->old))
            /* The command is a duplicate: it was applied, and the old node was removed since. */
            return 0;
        return unknown_member(members, c->old, error);
    }
    if (c->old == c->id)
        return error_set(error, LOOM_E_STATE,
                         "invalid replacement: node %" PRIu64 " cannot replace itself", c->id);
    rc = check_new(members, c, old->name, error);
    if (rc != 0) return rc > 0 ? 0 : rc;
    replacement = members_named(members, old->name);
    if (replacement != old && is_on_ring(replacement))
        return error_set(error, LOOM_E_STATE,
                         "cannot replace node %" PRIu64
                         " ('%s'): it was already replaced by node %" PRIu64,
                         old->id, old->name, replacement->id);
    rc = members_check_role(members, old->id, &c->labels, error);
    if (rc != 0) return rc;
    old->state = MEMBER_LEAVING;
    members_append(members, c, old->name);
    return 0;
}

/* check_last() refuses to take the last node off the ring, because one node must hold the data. */
static int check_last(const struct members *members, const struct members_node *member,
                      struct error *error)
{
    if (members_n_voting(members, member->id) > 0) return 0;
    return error_set(error, LOOM_E_STATE,
                     "cannot remove node %" PRIu64 " ('%s'): it is the last node of the cluster",
                     member->id, member->name);
}

static int do_state(struct members *members, struct members_node *member, enum member_state state,
                    struct error *error)
{
    if (member->state == state) return 0;
    if (member->state == MEMBER_LEAVING)
        return error_set(error, LOOM_E_STATE,
                         "cannot activate node %" PRIu64 " ('%s'): it is leaving the cluster",
                         member->id, member->name);
    if (state == MEMBER_LEAVING && check_last(members, member, error) != 0) return LOOM_E_STATE;
    member->state = state;
    members->epoch++;
    return 0;
}

static void remember_removed(struct members *members, uint64_t id)
{
    /* An id is a member or is removed, but never both. */
    ASSERT(!was_removed(members, id));
    if (members->n_removed == MEMBERS_REMOVED_MAX)
        memmove(members->removed, members->removed + 1,
                --members->n_removed * sizeof members->removed[0]);
    members->removed[members->n_removed++] = id;
}

static int do_remove(struct members *members, struct members_node *member, struct error *error)
{
    if (member->state == MEMBER_ACTIVE)
        return error_set(error, LOOM_E_STATE,
                         "cannot remove node %" PRIu64
                         " ('%s'): it is active and must leave the cluster first",
                         member->id, member->name);
    if (check_last(members, member, error) != 0) return LOOM_E_STATE;
    remember_removed(members, member->id);
    memmove(member, member + 1, (size_t)(members->all + --members->n - member) * sizeof *member);
    memset(&members->all[members->n], 0, sizeof *member);
    ASSERT(members_n_voting(members, 0) > 0);
    members->epoch++;
    return 0;
}

static int do_address(struct members *members, struct members_node *member,
                      const struct members_command *c)
{
    if (!strcmp(member->client, c->client) && !strcmp(member->peer, c->peer)) return 0;
    strcpy(member->client, c->client);
    strcpy(member->peer, c->peer);
    members->epoch++;
    return 0;
}

static int do_labels(struct members *members, struct members_node *member,
                     const struct members_command *c, struct error *error)
{
    int rc = members_check_role(members, c->id, &c->labels, error);

    if (rc != 0 || node_labels_equal(&member->labels, &c->labels)) return rc;
    member->labels = c->labels;
    members->epoch++;
    return 0;
}

bool settings_record_follows(struct loom_slice next, const struct settings_record *present)
{
    return next.len > 0 && settings_record_parse(next).previous_id == settings_record_id(present);
}

static int do_configure(struct members *members, struct loom_slice record, struct error *error)
{
    if (slice_equal(record, settings_record_bytes(&members->record))) return 0;
    if (!settings_record_follows(record, &members->record))
        return error_set(error, LOOM_E_STATE,
                         "cannot change the cluster-wide settings: another change came first");
    settings_record_store(&members->record, record);
    members->replicas = settings_record_parse(record).replicas;
    members->epoch++;
    return 0;
}

static int do_set(struct members *members, const struct members_command *c)
{
    /* Two requests may be in flight, and groups are never merged. */
    if (c->setting == MEMBERS_WISHED_GROUPS && c->value < members_wished_groups(members)) return 0;
    members->epoch += members->settings[c->setting] != c->value;
    members->settings[c->setting] = c->value;
    return 0;
}

static int do_audit(struct members *members, const struct members_command *c)
{
    struct members_audit *line = &members->audits[members->n_audits++ % MEMBERS_AUDITS_MAX];

    line->at_ms = c->at_ms;
    strcpy(line->text, c->text);
    return 0;
}

static void forget_removed(struct members *members, uint64_t id)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < members->n_removed; i++)
        if (members->removed[i] != id) members->removed[n++] = members->removed[i];
    memset(&members->removed[n], 0, (members->n_removed - n) * sizeof members->removed[0]);
    members->n_removed = n;
}

/* do_detach() makes node c->id the only member of a new cluster. The other ids are recorded as
 * removed, because the Raft logs on their disks may have diverged. */
static int do_detach(struct members *members, const struct members_command *c)
{
    if (members->epoch > 0 && !memcmp(members->cluster, c->cluster, sizeof c->cluster)) return 0;
    for (uint32_t i = 0; i < members->n; i++)
        if (members->all[i].id != c->id) remember_removed(members, members->all[i].id);
    memset(members->all, 0, sizeof members->all);
    members->n = 0;
    forget_removed(members, c->id);
    memcpy(members->cluster, c->cluster, sizeof c->cluster);
    members->n_groups = c->n_groups;
    members->replicas = c->replicas;
    settings_record_store(&members->record, c->record);
    if (members->epoch < c->epoch) members->epoch = c->epoch;
    members_append(members, c, c->name);
    return do_audit(members, c);
}

int members_apply(struct members *members, struct loom_slice payload, struct error *error)
{
    struct members_command c;
    int rc = members_command_decode(payload, &c, error);

    if (rc != 0) return rc;
    if (members->epoch == 0 && c.kind != MEMBERS_DETACH)
        return error_set(error, LOOM_E_STATE,
                         "cannot change the membership: no cluster exists yet");
    switch (c.kind) {
    case MEMBERS_ADD: return do_add(members, &c, error);
    case MEMBERS_REPLACE: return do_replace(members, &c, error);
    case MEMBERS_AUDIT: return do_audit(members, &c);
    case MEMBERS_DETACH: return do_detach(members, &c);
    case MEMBERS_SET: return do_set(members, &c);
    case MEMBERS_CONFIGURE: return do_configure(members, c.record, error);
    default: break; /* The remaining commands refer to an existing member. */
    }
    struct members_node *member = members_lookup(members, c.id);

    if (c.kind == MEMBERS_REMOVE && was_removed(members, c.id)) return 0;
    if (member == NULL) return unknown_member(members, c.id, error);
    if (c.kind == MEMBERS_REMOVE) return do_remove(members, member, error);
    if (c.kind == MEMBERS_ADDRESS) return do_address(members, member, &c);
    if (c.kind == MEMBERS_LABELS) return do_labels(members, member, &c, error);
    return do_state(members, member, c.kind == MEMBERS_LEAVE ? MEMBER_LEAVING : MEMBER_ACTIVE,
                    error);
}

static struct ring_node ring_node_of(const struct members_node *member)
{
    return (struct ring_node){member->id, member->name, member->labels.zone,
                              member->labels.machine};
}

void members_domains(const struct members *members, uint8_t ret[MEMBERS_MAX])
{
    struct ring_node nodes[MEMBERS_MAX];

    for (uint32_t i = 0; i < members->n; i++) nodes[i] = ring_node_of(&members->all[i]);
    if (members->n > 0) ring_domains(nodes, members->n, ret);
}

int members_ring(const struct members *members, struct ring *ret, struct error *error)
{
    struct ring_settings settings = {.n_groups = members_wished_groups(members),
                                     .replicas = members->replicas};
    struct ring_node nodes[MEMBERS_MAX];
    uint32_t n = 0;

    if (members->epoch == 0)
        return error_set(error, LOOM_E_STATE, "cannot place Raft groups: no cluster exists yet");
    for (uint32_t i = 0; i < members->n; i++)
        if (is_voting(&members->all[i])) nodes[n++] = ring_node_of(&members->all[i]);
    return ring_place(nodes, n, &settings, ret, error);
}
