/* roster.c - see roster.h. */
#include "core/replica/membership/roster.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/base/crc32c.h"
#include "core/base/mem.h"
#include "core/journal/disk.h"

#define FILE_NAME "cluster"
#define FILE_BYTES (ROSTER_BYTES_MAX + 4096u + ROSTER_REFUSED_MAX * 48u)
#define PATH_BYTES 4096

static const char *const state_names[] = {"nothing", "accepted", "formed", "started", "alone"};

/* ---- a roster ------------------------------------------------------------------------------ */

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
    for (uint32_t i = 0; i < f->n; i++) {
        const struct founder *a = &f->all[i];

        pack_u64(p, a->id);
        pack_bytes(p, a->uuid, 16);
        pack_u16(p, a->peer_port);
        pack_u16(p, a->client_port);
        pack_text(p, a->host);
        pack_text(p, a->name);
    }
}

bool roster_unpack(struct unpack *u, struct roster *ret)
{
    unpack_bytes(u, ret->id, 16);
    ret->n_groups = unpack_u16(u);
    ret->replicas = unpack_u16(u);
    ret->n = unpack_u16(u);
    if (ret->n > CLUSTER_NODES_MAX) return false;
    for (uint32_t i = 0; i < ret->n && !u->bad; i++) {
        struct founder *a = &ret->all[i];

        a->id = unpack_u64(u);
        unpack_bytes(u, a->uuid, 16);
        a->peer_port = unpack_u16(u);
        a->client_port = unpack_u16(u);
        unpack_text(u, a->host, sizeof a->host);
        unpack_text(u, a->name, sizeof a->name);
    }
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

static int apply(struct members *members, const struct members_command *command,
                 struct error *error)
{
    char bytes[MEMBERS_COMMAND_BYTES];
    int n = members_command_encode(command, bytes, error);

    return n < 0 ? n : members_apply(members, slice_of(bytes, (size_t)n), error);
}

int roster_members(const struct roster *f, struct members *ret, struct error *error)
{
    struct members_command command = {
        .kind = MEMBERS_FOUND, .n_groups = f->n_groups, .replicas = f->replicas};
    int rc;

    memset(ret, 0, sizeof *ret);
    memcpy(command.cluster, f->id, 16);
    rc = apply(ret, &command, error);
    for (uint32_t i = 0; rc == 0 && i < f->n; i++) {
        founder_command(&f->all[i], &command);
        rc = apply(ret, &command, error);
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

static bool is_empty(struct group *group)
{
    bool empty;

    pthread_mutex_lock(&group->lock);
    empty = group->last_index == 0 && group->applied == 0;
    pthread_mutex_unlock(&group->lock);
    return empty;
}

static int start_groups(struct cluster *c, const struct roster *roster,
                        const struct members *members, struct error *error)
{
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);
        struct adapter_config config;

        if (is_empty(group) && first_config(c, roster, members, i, &config, error))
            rc = member_bootstrap(group, &config, error);
    }
    return rc;
}

int roster_start(struct cluster *c, const struct roster *roster, struct error *error)
{
    struct members *members = mem_alloc(MEM_OTHER, sizeof *members);
    int rc = members != NULL ? roster_members(roster, members, error)
                             : error_set(error, LOOM_E_NOMEM, "no memory to start the cluster");

    if (rc == 0) rc = start_groups(c, roster, members, error);
    mem_free(MEM_OTHER, members);
    return rc;
}

/* ---- the file: as text ----------------------------------------------------------------------- */

static size_t write_roster(const struct roster *f, char *at, size_t room)
{
    char id[ID_TEXT_BYTES];
    size_t n;

    id_text(f->id, id);
    n = (size_t)snprintf(at, room, "id %s\ngroups %u\nreplicas %u\n", id, f->n_groups, f->replicas);
    for (uint32_t i = 0; i < f->n; i++) {
        const struct founder *a = &f->all[i];

        id_text(a->uuid, id);
        n += (size_t)snprintf(at + n, room - n, "member %016" PRIx64 " %s %u %u %s %s\n", a->id, id,
                              a->peer_port, a->client_port, a->host, a->name);
    }
    return n;
}

static size_t write_text(const struct folder *folder, char *at, size_t room)
{
    char id[ID_TEXT_BYTES];
    size_t n =
        (size_t)snprintf(at, room, "loomcache cluster 1\nstate %s\n", state_names[folder->state]);

    if (folder->state != FOLDER_NOTHING) n += write_roster(&folder->roster, at + n, room - n);
    if (folder->protocol > PROTOCOL_1)
        n += (size_t)snprintf(at + n, room - n, "protocol %u\n", folder->protocol);
    if (folder->single_until > 0)
        n += (size_t)snprintf(at + n, room - n, "single %" PRIu64 "\n", folder->single_until);
    for (uint32_t i = group_set_next(&folder->forced, 0); i < REPLICA_GROUPS_MAX;
         i = i + 1 < REPLICA_GROUPS_MAX ? group_set_next(&folder->forced, i + 1) : i + 1)
        n += (size_t)snprintf(at + n, room - n, "lone %u\n", i);
    for (uint32_t i = 0; i < folder->n_refused; i++) {
        id_text(folder->refused[i], id);
        n += (size_t)snprintf(at + n, room - n, "refused %s\n", id);
    }
    n += (size_t)snprintf(at + n, room - n, "crc %08x\n", crc32c(0, at, n));
    LOOM_ASSERT(n < room); /* every text has its limit */
    return n;
}

static bool parse_member(const char *line, struct founder *ret)
{
    char id[33] = {0};
    unsigned peer_port, client_port;

    if (sscanf(line, "member %" SCNx64 " %32s %u %u %127s %127s", &ret->id, id, &peer_port,
               &client_port, ret->host, ret->name) != 6 ||
        !id_parse(id, ret->uuid) || peer_port > 65535 || client_port > 65535)
        return false;
    ret->peer_port = (uint16_t)peer_port;
    ret->client_port = (uint16_t)client_port;
    return true;
}

static bool parse_line(const char *line, struct folder *ret)
{
    struct roster *f = &ret->roster;
    char text[33] = {0};
    uint32_t group;

    if (sscanf(line, "state %32s", text) == 1) {
        for (int i = FOLDER_NOTHING; i <= FOLDER_DETACHED; i++)
            if (strcmp(text, state_names[i]) == 0) {
                ret->state = (enum folder_state)i;
                return true;
            }
        return false;
    }
    if (sscanf(line, "groups %u", &f->n_groups) == 1) return true;
    if (sscanf(line, "replicas %u", &f->replicas) == 1) return true;
    if (sscanf(line, "protocol %u", &ret->protocol) == 1) return ret->protocol <= PROTOCOL_NEWEST;
    if (sscanf(line, "single %" SCNu64, &ret->single_until) == 1) return true;
    if (sscanf(line, "lone %u", &group) == 1) {
        if (group < REPLICA_GROUPS_MAX) group_set_add(&ret->forced, group);
        return group < REPLICA_GROUPS_MAX;
    }
    if (sscanf(line, "id %32s", text) == 1) return id_parse(text, f->id);
    if (strncmp(line, "member ", 7) == 0)
        return f->n < CLUSTER_NODES_MAX && parse_member(line, &f->all[f->n]) && ++f->n > 0;
    if (sscanf(line, "refused %32s", text) == 1)
        return ret->n_refused < ROSTER_REFUSED_MAX &&
               id_parse(text, ret->refused[ret->n_refused]) && ++ret->n_refused > 0;
    return false;
}

static int parse(const char *path, char *text, struct folder *ret, struct error *error)
{
    char *crc_line = strstr(text, "\ncrc "), *line, *next;
    unsigned crc = 0;

    memset(ret, 0, sizeof *ret);
    if (crc_line != NULL) sscanf(crc_line, "\ncrc %8x", &crc);
    if (crc_line == NULL || crc != crc32c(0, text, (size_t)(crc_line + 1 - text)))
        return error_set(
            error, LOOM_E_CORRUPT,
            "%s: offset 0: its CRC does not fit: the file is damaged; put back the one "
            "of a copy of this folder, or wipe the folder: the node joins as a new one",
            path);
    crc_line[1] = '\0';
    line = strchr(text, '\n');
    if (line == NULL || strncmp(text, "loomcache cluster 1\n", 20) != 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "%s: offset 0: not a cluster file this program knows", path);
    for (line++; *line != '\0'; line = next) {
        next = strchr(line, '\n') + 1; /* each ends with one */
        next[-1] = '\0';
        if (!parse_line(line, ret))
            return error_set(error, LOOM_E_CORRUPT,
                             "%s: offset %td: a line that this program does not know: %.60s", path,
                             line - text, line);
    }
    if (ret->state != FOLDER_NOTHING && roster_why(&ret->roster) != NULL)
        return error_set(error, LOOM_E_CORRUPT, "%s: offset 0: the cluster %s", path,
                         roster_why(&ret->roster));
    return 0;
}

/* ---- the file: on disk ----------------------------------------------------------------------- */

static int failed(struct error *error, const char *path, const char *what, int rc)
{
    return error_set(error, LOOM_E_IO, "%s: %s: %s", path, what, strerror(-rc));
}

int folder_read(struct disk *disk, const char *dir, struct folder *ret, struct error *error)
{
    char path[PATH_BYTES], *text;
    ssize_t bytes;
    int fd, rc;

    snprintf(path, sizeof path, "%s/%s", dir, FILE_NAME);
    memset(ret, 0, sizeof *ret);
    fd = disk->ops->open(disk, path, DISK_READ);
    if (fd == -ENOENT) return 0;
    if (fd < 0) return failed(error, path, "cannot be read", fd);
    text = mem_alloc(MEM_OTHER, FILE_BYTES + 1);
    bytes = text != NULL ? disk_read_all(disk, fd, 0, text, FILE_BYTES) : -ENOMEM;
    disk->ops->close(disk, fd);
    if (bytes < 0) {
        rc = failed(error, path, "cannot be read", (int)bytes);
    } else {
        text[bytes] = '\0';
        rc = parse(path, text, ret, error);
    }
    mem_free(MEM_OTHER, text);
    return rc;
}

int folder_write(struct disk *disk, const char *dir, const struct folder *folder, bool *ret_either,
                 struct error *error)
{
    char *text = mem_alloc(MEM_OTHER, FILE_BYTES);
    int rc;

    *ret_either = false;
    if (text == NULL) return error_set(error, LOOM_E_NOMEM, "no memory to write %s", FILE_NAME);
    rc = disk_replace(disk, dir, FILE_NAME, text, write_text(folder, text, FILE_BYTES), ret_either);
    mem_free(MEM_OTHER, text);
    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "%s/%s: cannot be written: %s", dir, FILE_NAME,
                     strerror(-rc));
}
