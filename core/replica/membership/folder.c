/* folder.c - the file `cluster`, and the protocol version and epochs that it pins; see roster.h. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/replica/membership/membership.h"

#define RETRY_MS 5000u /* after the file could not be written */
#define FILE_NAME "cluster"
#define FILE_BYTES (ROSTER_BYTES_MAX + 4096u + ROSTER_REFUSED_MAX * 48u)
#define PATH_BYTES 4096

static const char *const state_names[] = {"nothing", "accepted", "formed", "started", "alone"};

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
    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++)
        if (folder->epochs.of[i] != 0)
            n += (size_t)snprintf(at + n, room - n, "commands %s %u\n", epoch_set_at(i)->name,
                                  folder->epochs.of[i]);
    if (folder->single_until > 0)
        n += (size_t)snprintf(at + n, room - n, "single %" PRIu64 "\n", folder->single_until);
    for (uint32_t i = group_set_next(&folder->forced, 0); i < REPLICA_GROUPS_MAX;
         i = group_set_next(&folder->forced, i + 1))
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

/* parse_epoch - what this node cannot run it forgets: its peers refuse it while they know better,
 * and a plugin is given up by starting all nodes without it. */
static bool parse_epoch(const char *line, struct folder *ret)
{
    char name[EPOCH_NAME_BYTES];
    unsigned epoch;

    if (sscanf(line, "commands %47s %u", name, &epoch) != 2) return false;
    int i = epoch_set_find(slice_of(name, strlen(name)));

    if (i >= 0 && epoch >= epoch_set_at((uint32_t)i)->least &&
        epoch <= epoch_set_at((uint32_t)i)->newest)
        ret->epochs.of[i] = (uint8_t)epoch;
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
    if (strncmp(line, "commands ", 9) == 0) return parse_epoch(line, ret);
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

static int folder_parse(const char *path, char *text, struct folder *ret, struct error *error)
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

int folder_read(struct disk *disk, const char *dir, struct folder *ret, struct error *error)
{
    char path[PATH_BYTES], *text = mem_zalloc(MEM_OTHER, FILE_BYTES + 1);
    ssize_t bytes = disk_read_file(disk, dir, FILE_NAME, text, FILE_BYTES);
    int rc = 0;

    snprintf(path, sizeof path, "%s/%s", dir, FILE_NAME);
    memset(ret, 0, sizeof *ret);
    if (bytes >= 0) rc = folder_parse(path, text, ret, error);
    else if (bytes != -ENOENT)
        rc = error_set(error, LOOM_E_IO, "%s: cannot be read: %s", path, strerror((int)-bytes));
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

/* ---- what this node goes by ------------------------------------------------------------------ */

void folder_publish(struct cluster *c)
{
    static const enum bootstrap_state states[] = {[FOLDER_NOTHING] = BOOTSTRAP_NONE,
                                                  [FOLDER_ACCEPTED] = BOOTSTRAP_ACCEPTED,
                                                  [FOLDER_FORMED] = BOOTSTRAP_FORMED,
                                                  [FOLDER_STARTED] = BOOTSTRAP_FORMED,
                                                  [FOLDER_DETACHED] = BOOTSTRAP_NONE};
    enum bootstrap_state state = states[c->folder->state];

    static const uint8_t none[16];
    const uint8_t *id = state == BOOTSTRAP_FORMED ? c->folder->roster.id : none;

    /* Once it is formed others read this: it is not written again. */
    if (memcmp(c->id, id, 16) != 0) memcpy(c->id, id, 16);
    METRIC_SET(c->pristine, c->folder->state == FOLDER_NOTHING && c->log_known);
    __atomic_store_n(&c->protocol, c->folder->protocol != 0 ? c->folder->protocol : PROTOCOL_1,
                     __ATOMIC_RELEASE);
    epochs_raise(&c->replica->epochs, EPOCH_OWN_SET, (uint8_t)(c->protocol - 1));
    for (uint32_t i = EPOCH_OWN_SET + 1; i < EPOCH_SETS_MAX; i++)
        epochs_raise(&c->replica->epochs, i, c->folder->epochs.of[i]);
    __atomic_store_n(&c->formed, state, __ATOMIC_RELEASE);
    __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
}

const struct roster *bootstrap_roster(const struct cluster *c)
{
    return bootstrap_state(c) != BOOTSTRAP_NONE ? &c->folder->roster : NULL;
}

/* folder_change - the folder says so from now on; on failure it says what it said, and so do we.
 * Where a restart could find either, what we said until then might be wrong: the node ends. */
bool folder_change(struct cluster *c, enum folder_state state)
{
    enum folder_state before = c->folder->state;
    const struct agreement agreed_before = {c->folder->protocol, c->folder->epochs};
    struct error error;
    bool either;

    c->folder->state = state;
    if (state == FOLDER_FORMED || state == FOLDER_STARTED) {
        struct agreement agreed = agreement_now(c);

        c->folder->protocol = agreed.protocol;
        c->folder->epochs = agreed.epochs;
    }
    if (folder_write(c->replica->disk, c->replica->dir, c->folder, &either, &error) == 0) {
        folder_publish(c);
        return true;
    }
    c->folder->state = before;
    c->folder->protocol = agreed_before.protocol;
    c->folder->epochs = agreed_before.epochs;
    if (either) replica_broken(c->replica, &error);
    else LOG_ERROR("cluster", "%s", error.text);
    return false;
}

/* is_settled - there is nothing newer that could come into force. */
static bool is_settled(const struct cluster *c, const struct agreement *best)
{
    return protocol_in_force(c, (enum protocol)best->protocol) &&
           memcmp(&c->folder->epochs.of[1], &best->epochs.of[1], EPOCH_SETS_MAX - 1) == 0;
}

void protocol_turn(struct cluster *c, uint64_t now_ms)
{
    const struct agreement before = {c->protocol, c->folder->epochs};
    struct agreement agreed = {PROTOCOL_NEWEST, *epochs_newest()};

    if (bootstrap_state(c) != BOOTSTRAP_FORMED || now_ms < c->next_protocol_ms ||
        is_settled(c, &agreed))
        return;
    agreed = agreement_now(c);
    if (is_settled(c, &agreed)) return;
    if (!folder_change(c, c->folder->state)) {
        c->next_protocol_ms = now_ms + RETRY_MS;
        return;
    }
    if (c->protocol != before.protocol)
        LOG_INFO("cluster",
                 "all members speak version %u of the peer protocol: it is in force, and older "
                 "releases are turned away from now on",
                 c->protocol);
    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++)
        if (c->folder->epochs.of[i] != before.epochs.of[i])
            LOG_INFO("cluster",
                     "all members know epoch %u of the command plugin %s: it is in force",
                     c->folder->epochs.of[i], epoch_set_at(i)->name);
}
