/* roster.c - see roster.h. */
#include "core/replica/membership/roster.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/base/disk.h"
#include "core/base/mem.h"
#include "core/replica/group/member.h"

/* ---- a roster ------------------------------------------------------------------------------ */

static struct founder founder_named(struct founder a, const uint8_t uuid[16], const char *name,
                                    const char *host)
{
    memcpy(a.uuid, uuid, 16);
    snprintf(a.name, sizeof a.name, "%s", name);
    snprintf(a.host, sizeof a.host, "%s", host);
    return a;
}

struct founder founder_of_self(const struct cluster *c)
{
    const struct cluster_settings *s = &c->settings;
    const struct replica *r = c->replica;
    struct founder a = {.id = r->self, .peer_port = s->peer_port, .client_port = s->client_port};

    return founder_named(a, r->uuid, r->node_id, s->host);
}

struct founder founder_of_peer(const struct peer *peer)
{
    struct founder a = {
        .id = peer->id, .peer_port = peer->peer_port, .client_port = peer->client_port};

    return founder_named(a, peer->uuid, peer->name, peer->host);
}

struct founder founder_of_member(const struct members_node *node)
{
    struct founder a = {.id = node->id};
    char host[CLUSTER_NAME_BYTES] = "", client_host[CLUSTER_NAME_BYTES];

    peer_address_split(node->peer, host, sizeof host, &a.peer_port);
    peer_address_split(node->client, client_host, sizeof client_host, &a.client_port);
    return founder_named(a, node->uuid, node->name, host);
}

#define FIELD(name, bytes) {offsetof(struct founder, name), bytes}
static const struct pack_field founder_layout[] = {
    FIELD(id, 8), FIELD(uuid, 16), FIELD(peer_port, 2), FIELD(client_port, 2), {0}};

void founder_pack(struct pack *p, const struct founder *a)
{
    pack_fields(p, founder_layout, a);
    pack_text(p, a->host);
    pack_text(p, a->name);
}

void founder_unpack(struct unpack *u, struct founder *ret)
{
    unpack_fields(u, founder_layout, ret);
    unpack_text(u, ret->host, sizeof ret->host);
    unpack_text(u, ret->name, sizeof ret->name);
}

void roster_init(const struct cluster *c, struct roster *ret)
{
    memset(ret, 0, sizeof *ret);
    ret->n_groups = c->replica->n_groups;
    ret->replicas = c->settings.replicas;
    ret->all[ret->n++] = founder_of_self(c);
}

const char *roster_why(const struct roster *f)
{
    if (f->n == 0 || f->n > CLUSTER_NODES_MAX) return "has a number of members that cannot be";
    if (f->n_groups == 0 || f->n_groups > REPLICA_GROUPS_MAX || (f->n_groups & (f->n_groups - 1)))
        return "has a number of groups that cannot be";
    if (f->replicas == 0 || f->replicas > RING_REPLICAS_MAX)
        return "has a number of replicas that cannot be";
    for (uint32_t i = 0; i < f->n; i++) {
        const struct founder *a = &f->all[i];

        if (a->id == 0 || a->name[0] == '\0' || a->host[0] == '\0' || a->peer_port == 0)
            return "has a member without an id, a name or an address";
        for (uint32_t j = 0; j < i; j++)
            if (a->id == f->all[j].id || strcmp(a->name, f->all[j].name) == 0)
                return "has a member twice";
    }
    return NULL;
}

void roster_pack(struct pack *p, const struct roster *f)
{
    pack_bytes(p, f->id, 16);
    pack_u16(p, (uint16_t)f->n_groups);
    pack_u16(p, (uint16_t)f->replicas);
    pack_u16(p, (uint16_t)f->n);
    for (uint32_t i = 0; i < f->n; i++) founder_pack(p, &f->all[i]);
}

bool roster_unpack(struct unpack *u, struct roster *ret)
{
    unpack_bytes(u, ret->id, 16);
    ret->n_groups = unpack_u16(u);
    ret->replicas = unpack_u16(u);
    ret->n = unpack_u16(u);
    if (ret->n > CLUSTER_NODES_MAX) return false;
    for (uint32_t i = 0; i < ret->n && !u->bad; i++) founder_unpack(u, &ret->all[i]);
    return !u->bad && unpack_left(u) == 0 && roster_why(ret) == NULL;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct founder *)a)->name, ((const struct founder *)b)->name);
}

void roster_sort(struct roster *f) { qsort(f->all, f->n, sizeof f->all[0], by_name); }

int roster_find(const struct roster *f, uint64_t id)
{
    for (uint32_t i = 0; i < f->n; i++)
        if (f->all[i].id == id) return (int)i;
    return -1;
}

void founder_command(const struct founder *founder, struct members_command *ret)
{
    *ret = (struct members_command){.kind = MEMBERS_ADD, .id = founder->id};
    memcpy(ret->uuid, founder->uuid, 16);
    snprintf(ret->name, sizeof ret->name, "%s", founder->name);
    peer_address(founder->host, founder->peer_port, ret->peer, sizeof ret->peer);
    if (founder->client_port != 0)
        peer_address(founder->host, founder->client_port, ret->client, sizeof ret->client);
}

static int roster_apply(struct members *members, const struct members_command *command,
                        struct error *error)
{
    char bytes[MEMBERS_COMMAND_BYTES];
    int n = members_command_encode(command, bytes, error);

    return n < 0 ? n : members_apply(members, slice_of(bytes, (size_t)n), error);
}

/* roster_members - the registry that this roster begins with. */
static int roster_members(const struct roster *f, struct members *ret, struct error *error)
{
    struct members_command command = {
        .kind = MEMBERS_FOUND, .n_groups = f->n_groups, .replicas = f->replicas};
    int rc;

    memset(ret, 0, sizeof *ret);
    memcpy(command.cluster, f->id, 16);
    rc = roster_apply(ret, &command, error);
    for (uint32_t i = 0; rc == 0 && i < f->n; i++) {
        founder_command(&f->all[i], &command);
        rc = roster_apply(ret, &command, error);
    }
    return rc;
}

/* ---- the first entries ----------------------------------------------------------------------- */

/* first_config - of a group; false: this node is not in it. */
static bool first_config(const struct cluster *c, const struct roster *roster,
                         const struct members *members, uint32_t group, struct adapter_config *ret,
                         struct error *error)
{
    uint64_t ids[RING_REPLICAS_MAX];
    int n = members_place(members, group, ids, RING_REPLICAS_MAX, error);
    bool self = false;

    *ret = (struct adapter_config){0};
    for (uint32_t i = 0; i < roster->n; i++)
        for (int k = 0; k < n; k++) {
            struct adapter_member *at = &ret->members[ret->n];

            if (ids[k] != roster->all[i].id) continue;
            *at = (struct adapter_member){.id = ids[k], .role = ADAPTER_VOTER};
            snprintf(at->address, sizeof at->address, "%s", roster->all[i].name);
            ret->n++;
            self |= ids[k] == c->replica->self;
        }
    return n > 0 && self;
}

int roster_start(struct cluster *c, const struct roster *roster, struct error *error)
{
    struct members *members = mem_alloc(MEM_OTHER, sizeof *members);
    int rc = members != NULL ? roster_members(roster, members, error)
                             : error_set(error, LOOM_E_NOMEM, "no memory to start the cluster");

    for (uint32_t i = 0; rc == 0 && i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);
        struct adapter_config config;

        stall_lock(&group->lock);
        bool empty = group->last_index == 0 && group->applied == 0;
        pthread_mutex_unlock(&group->lock);
        if (empty && first_config(c, roster, members, i, &config, error))
            rc = member_bootstrap(group, &config, error);
    }
    mem_free(MEM_OTHER, members);
    return rc;
}
