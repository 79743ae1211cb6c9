/* This file reads and writes the file `cluster` (cluster_file.h), and activates the protocol
 * version and plugin epochs that it records. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/common/state_file.h"

#define RETRY_MS 5000u   /* Delay before another attempt after a failed write. */
#define FILE_BYTES 8192u /* Maximum size of the body. */

static const char *const state_names[] = {"nothing", "accepted", "formed",
                                          "joined",  "started",  "alone"};

/* ---- the file: as text ----------------------------------------------------------------------- */

static size_t write_text(const struct cluster_file *file, char *at, size_t capacity)
{
    char id[ID_TEXT_BYTES];
    size_t n = (size_t)snprintf(at, capacity, "state %s\n", state_names[file->state]);

    id_text(file->id, id);
    if (file->state != CLUSTER_FILE_NOTHING)
        n += (size_t)snprintf(at + n, capacity - n, "id %s\ngroups %u\nreplicas %u\n", id,
                              file->n_groups, file->replicas);
    if (file->protocol != 0)
        n += (size_t)snprintf(at + n, capacity - n, "protocol %u\n", file->protocol);
    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++)
        if (file->epochs.of[i] != 0)
            n += (size_t)snprintf(at + n, capacity - n, "commands %s %u\n", epoch_set_at(i)->name,
                                  file->epochs.of[i]);
    if (file->single_until > 0)
        n += (size_t)snprintf(at + n, capacity - n, "single %" PRIu64 "\n", file->single_until);
    for (uint32_t i = group_set_next(&file->forced, 0); i < WAL_NODE_IDS_MAX;
         i = group_set_next(&file->forced, i + 1))
        n += (size_t)snprintf(at + n, capacity - n, "lone %u\n", i);
    ASSERT(n < capacity); /* Every field has a bounded length, so the text always fits. */
    return n;
}

/* parse_epoch() parses a "commands" line. It ignores a plugin or epoch that this node does not
 * support. This is how a plugin is removed from a cluster. Peers that still use it may refuse this
 * node (agreement.c). */
static bool parse_epoch(const char *line, struct cluster_file *ret)
{
    char name[EPOCH_NAME_BYTES];
    unsigned epoch;

    if (sscanf(line, "commands %47s %u", name, &epoch) != 2) return false;
    int i = epoch_set_find(slice_of(name, strlen(name)));

    if (i >= 0 && epoch >= epoch_set_at((uint32_t)i)->oldest &&
        epoch <= epoch_set_at((uint32_t)i)->newest)
        ret->epochs.of[i] = (uint8_t)epoch;
    else ret->has_stale_epochs = true;
    return true;
}

static bool parse_line(const char *line, struct cluster_file *ret)
{
    char text[33] = {0};
    uint32_t group;

    if (sscanf(line, "state %32s", text) == 1) {
        for (int i = CLUSTER_FILE_NOTHING; i <= CLUSTER_FILE_DETACHED; i++)
            if (strcmp(text, state_names[i]) == 0) {
                ret->state = (enum cluster_file_state)i;
                return true;
            }
        return false;
    }
    if (sscanf(line, "groups %u", &ret->n_groups) == 1) return true;
    if (sscanf(line, "replicas %u", &ret->replicas) == 1) return true;
    if (sscanf(line, "protocol %u", &ret->protocol) == 1) return true;
    if (strncmp(line, "commands ", 9) == 0) return parse_epoch(line, ret);
    if (sscanf(line, "single %" SCNu64, &ret->single_until) == 1) return true;
    if (sscanf(line, "lone %u", &group) == 1) {
        if (group < WAL_NODE_IDS_MAX) group_set_add(&ret->forced, group);
        return group < WAL_NODE_IDS_MAX;
    }
    return sscanf(line, "id %32s", text) == 1 && id_parse(text, ret->id);
}

/* cluster_file_load() leaves *ret unchanged if the file does not exist. */
static int cluster_file_load(struct disk *disk, const char *dir, struct cluster_file *ret,
                             struct error *error)
{
    struct text body;
    struct error why;
    int rc = state_file_read(disk, dir, STATE_FILE_CLUSTER, &body, &why);

    for (char *rest = body.at; rc == 0 && rest != NULL && *rest != '\0';)
        if (!parse_line(strsep(&rest, "\n"), ret))
            rc = state_file_corrupt(dir, STATE_FILE_CLUSTER, "a line is invalid", &why);
    text_free(&body);
    if (rc < 0) return error_set(error, rc, "%s", why.text);
    if (ret->protocol <= protocol_newest()) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "unsupported version of the peer protocol: the cluster in %.200s has "
                     "activated version %u, but this release supports up to %u. Run the "
                     "release of the other members. Nothing was changed",
                     dir, ret->protocol, protocol_newest());
}

/* ---- the file: on disk ----------------------------------------------------------------------- */

int cluster_file_check_protocol(const char *dir, struct error *error)
{
    struct cluster_file file = {0};
    struct error why;

    if (cluster_file_load(disk_real(), dir, &file, &why) != LOOM_E_CONFIG) return 0;
    return error_set(error, why.code, "%s", why.text);
}

static int cluster_file_read(const struct wal_node *w, struct cluster_file *ret,
                             struct error *error)
{
    int rc = cluster_file_load(w->disk, w->dir, ret, error);

    if (rc == 0 && ret->state != CLUSTER_FILE_NOTHING && ret->n_groups != w->map.n_initial)
        return error_set(
            error, LOOM_E_CORRUPT,
            "inconsistent data directory %s: the file 'cluster' has %u groups, but the file 'node' "
            "has %u. The two files come from different data directories",
            w->dir, ret->n_groups, w->map.n_initial);
    return rc;
}

int cluster_file_open(struct cluster *c, struct error *error)
{
    int rc;

    for (const char *at = c->wal_node->node_id; *at != '\0'; at++)
        if ((unsigned char)*at <= ' ' || *at == 0x7f)
            return error_set(error, LOOM_E_CONFIG,
                             "invalid node.id '%s': the name of a cluster node must not contain "
                             "spaces or control characters",
                             c->wal_node->node_id);
    c->membership->identity_file = mem_zalloc(MEM_OTHER, sizeof *c->membership->identity_file);
    if (c->membership->identity_file == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot load the cluster file: out of memory");
    rc = cluster_file_read(c->wal_node, c->membership->identity_file, error);
    if (rc == 0) cluster_file_publish(c);
    return rc;
}

void cluster_file_close(struct cluster *c) { mem_free(MEM_OTHER, c->membership->identity_file); }

/* cluster_file_write() replaces the file and returns true on success. If the write fails and a
 * restart could find either version, the node shuts down, because the state that it reports to
 * peers might be wrong. */
static bool cluster_file_write(struct cluster *c, const struct cluster_file *file)
{
    struct wal_node *w = c->wal_node;
    char *text = mem_alloc(MEM_OTHER, FILE_BYTES);
    struct error error;
    bool uncertain = false;
    int rc = text != NULL
                 ? state_file_write(w->disk, w->dir, STATE_FILE_CLUSTER,
                                    slice_of(text, write_text(file, text, FILE_BYTES)), &uncertain)
                 : -ENOMEM;

    mem_free(MEM_OTHER, text);
    if (rc == 0) return true;
    error_set(&error, LOOM_E_IO, "cannot write cluster file %s/cluster: %s", w->dir, strerror(-rc));
    if (uncertain) wal_node_broken(w, &error);
    else LOG_ERROR("cluster", "%s", error.text);
    return false;
}

/* ---- the state in memory --------------------------------------------------------------------- */

void cluster_file_publish(struct cluster *c)
{
    static const uint8_t none[16];
    const struct cluster_file *file = c->membership->identity_file;
    bool has_id = file->state != CLUSTER_FILE_NOTHING && file->state != CLUSTER_FILE_DETACHED;
    bool open = file->state == CLUSTER_FILE_STARTED;
    const uint8_t *id = has_id ? file->id : none;

    if (file->state != CLUSTER_FILE_NOTHING && file->replicas != 0)
        STORE_RELAXED(c->settings.replicas, file->replicas);
    /* Other threads read the id, which an unsafe recovery changes even in a running cluster. */
    if (memcmp(c->id, id, 16) != 0) {
        pthread_mutex_lock(&c->lock);
        memcpy(c->id, id, 16);
        pthread_mutex_unlock(&c->lock);
    }
    STORE_RELAXED(c->membership->pristine,
                  file->state == CLUSTER_FILE_NOTHING && c->membership->wal_examined);
    /* A file with an unsupported version remains after all members were upgraded at once. */
    __atomic_store_n(&c->transport->protocol,
                     file->protocol > PROTOCOL_OLDEST ? file->protocol : PROTOCOL_OLDEST,
                     __ATOMIC_RELEASE);
    epochs_raise(&c->wal_node->epochs, EPOCH_OWN_SET, PROTOCOL_EPOCH(c->transport->protocol));
    for (uint32_t i = EPOCH_OWN_SET + 1; i < EPOCH_SETS_MAX; i++)
        epochs_raise(&c->wal_node->epochs, i, file->epochs.of[i]);
    __atomic_store_n(&c->belongs, open || file->state == CLUSTER_FILE_JOINED, __ATOMIC_RELEASE);
    __atomic_store_n(&c->formed,
                     open     ? BOOTSTRAP_FORMED
                     : has_id ? BOOTSTRAP_ACCEPTED
                              : BOOTSTRAP_NONE,
                     __ATOMIC_RELEASE);
    __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
}

struct cluster_file cluster_file_with_new_id(const struct cluster *c)
{
    struct cluster_file next = *c->membership->identity_file;

    random_entropy(next.id, sizeof next.id);
    next.n_groups = c->wal_node->map.n_initial;
    if (next.state == CLUSTER_FILE_NOTHING) next.replicas = c->settings.replicas;
    return next;
}

bool cluster_file_update(struct cluster *c, enum cluster_file_state state,
                         const struct cluster_file *next)
{
    struct cluster_file file = next != NULL ? *next : *c->membership->identity_file;

    file.state = state;
    file.has_stale_epochs = false;
    /* A new cluster uses the newest protocol from its first entry. The bootstrap node chooses it
     * once it has its votes, because all expected nodes are then connected. */
    if (state == CLUSTER_FILE_FORMED &&
        c->membership->identity_file->state == CLUSTER_FILE_ACCEPTED)
        file.protocol = agreement_of_voters(c);
    if (state == CLUSTER_FILE_JOINED) file.protocol = agreement_of_peers(c, file.id);
    /* The epochs of plugins are activated only now. Earlier, the bootstrap node would decide for
     * nodes that have not joined yet. */
    if (state == CLUSTER_FILE_STARTED) {
        struct agreement agreed = agreement_now(c, file.id);

        file.protocol = agreed.protocol;
        file.epochs = agreed.epochs;
    }
    if (!cluster_file_write(c, &file)) return false;
    *c->membership->identity_file = file;
    cluster_file_publish(c);
    return true;
}

void cluster_file_adopt_replicas(struct cluster *c, uint64_t now_ms)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED || now_ms < c->membership->next_protocol_ms) return;
    pthread_mutex_lock(&c->lock);
    uint32_t replicas = memcmp(c->members->cluster, c->id, 16) == 0 ? c->members->replicas : 0;
    pthread_mutex_unlock(&c->lock);
    if (replicas == 0 || replicas == c->membership->identity_file->replicas) return;
    struct cluster_file next = *c->membership->identity_file;

    next.replicas = replicas;
    if (!cluster_file_update(c, CLUSTER_FILE_STARTED, &next))
        c->membership->next_protocol_ms = now_ms + RETRY_MS;
}

/* is_settled() returns true if the versions in `best` are already in the file. */
static bool is_settled(const struct cluster *c, const struct agreement *best)
{
    return c->membership->identity_file->protocol >= best->protocol &&
           !c->membership->identity_file->has_stale_epochs &&
           memcmp(&c->membership->identity_file->epochs.of[1], &best->epochs.of[1],
                  EPOCH_SETS_MAX - 1) == 0;
}

void protocol_tick(struct cluster *c, uint64_t now_ms)
{
    const struct agreement before = {c->membership->identity_file->protocol,
                                     c->membership->identity_file->epochs};
    struct agreement agreed = {protocol_newest(), *epochs_newest()};

    if (bootstrap_state(c) != BOOTSTRAP_FORMED || now_ms < c->membership->next_protocol_ms ||
        is_settled(c, &agreed))
        return;
    agreed = agreement_now(c, c->id);
    if (is_settled(c, &agreed)) return;
    if (!cluster_file_update(c, CLUSTER_FILE_STARTED, NULL)) {
        c->membership->next_protocol_ms = now_ms + RETRY_MS;
        return;
    }
    if (c->transport->protocol != before.protocol)
        LOG_INFO("cluster",
                 "peer protocol upgraded: all members support version %u. Nodes with older "
                 "releases can no longer connect",
                 c->transport->protocol);
    for (uint32_t i = EPOCH_OWN_SET + 1; epoch_set_at(i) != NULL; i++)
        if (c->membership->identity_file->epochs.of[i] != before.epochs.of[i])
            LOG_INFO("cluster",
                     "command plugin epoch activated: all members support epoch %u of plugin %s",
                     c->membership->identity_file->epochs.of[i], epoch_set_at(i)->name);
}
