/* This file contains the code that is common to sending and receiving snapshots (install.h). */
#include "plugins/internal/cluster/snapshot/install_private.h"

#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"

int install_receive_message(struct cluster *c, struct peer *peer, struct loom_slice payload,
                            uint64_t now_ms, struct error *error)
{
    struct install_frame frame;
    int rc = install_frame_parse(payload, &frame, error);

    if (rc != 0) return rc;
    switch (frame.kind) {
    case INSTALL_BEGIN:
    case INSTALL_CHUNK:
    case INSTALL_END:
        return receiving_on_message(c->snapshots->installs, peer, &frame, now_ms, error);
    default: return sending_on_message(c->snapshots->installs, peer, &frame, now_ms, error);
    }
}

/* ---- all transfers --------------------------------------------------------------------------- */

/* mark_part_file() is a directory listing callback that marks the group to which a partial file
 * belongs. Marking group numbers is cheaper than storing the file names. */
static int mark_part_file(void *arg, const char *name)
{
    bool *found = arg;
    unsigned group;

    if (strncmp(name, PART_START, strlen(PART_START)) != 0) return 0;
    if (sscanf(name + strlen(PART_START), "%3u", &group) != 1 || group >= CLUSTER_GROUPS_MAX)
        return 0;
    found[group] = true;
    return 0;
}

static void sweep_part_files(struct installs *all)
{
    struct wal_node *w = all->c->wal_node;
    bool found[CLUSTER_GROUPS_MAX] = {false};
    char path[INSTALL_PATH_BYTES];

    if (w->disk->ops->list(w->disk, w->dir, mark_part_file, found) < 0) return;
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++) {
        if (!found[i]) continue;
        install_part_path(all, i, path);
        (void)w->disk->ops->unlink(w->disk, path);
    }
}

int installs_open(struct cluster *c, struct error *error)
{
    struct installs *all = mem_zalloc(MEM_OTHER, sizeof *all);

    if (all == NULL)
        return error_set(error, LOOM_E_NOMEM,
                         "cannot initialize snapshot transfers: out of memory");
    all->c = c;
    pthread_mutex_init(&all->lock, NULL);
    /* Avoid reusing the transfer numbers from before a restart. */
    all->next_transfer = clock_boot_ms() << 20;
    sweep_part_files(all);
    c->snapshots->installs = all;
    return 0;
}

void installs_close(struct cluster *c)
{
    struct installs *all = c->snapshots->installs;

    if (all == NULL) return;
    sending_free_all(all);
    receiving_free_all(all);
    pthread_mutex_destroy(&all->lock);
    mem_free(MEM_OTHER, all);
    c->snapshots->installs = NULL;
}

/* save_splits() requests a snapshot after a split, and again if that one is aborted or fails. Until
 * a snapshot has the halves of a split, they cannot be sent. */
static void save_splits(struct cluster *c)
{
    struct wal_node *w = c->wal_node;

    if (installs_loading(c)) return;
    if (LOAD_RELAXED(c->groups->split_is_unsaved) &&
        __atomic_exchange_n(&c->groups->split_is_unsaved, false, __ATOMIC_ACQ_REL)) {
        if (snapshotter_request(w))
            c->snapshots->installs->split_sequence = LOAD_RELAXED(w->sequence) + 1;
        else STORE_RELAXED(c->groups->split_is_unsaved, true);
    } else if (LOAD_RELAXED(w->sequence) < c->snapshots->installs->split_sequence) {
        snapshotter_request(w);
    }
}

uint64_t installs_tick(struct cluster *c, uint64_t now_ms)
{
    uint64_t sending = sending_tick(c->snapshots->installs, now_ms);
    uint64_t receiving = receiving_tick(c->snapshots->installs, now_ms);

    save_splits(c);
    return sending < receiving ? sending : receiving;
}

void install_peer_lost(struct cluster *c, struct peer *peer)
{
    sending_peer_lost(c->snapshots->installs, peer, clock_boot_ms());
    receiving_peer_lost(c->snapshots->installs, peer);
}

bool installs_loading(const struct cluster *c)
{
    return c->snapshots->installs != NULL && LOAD_RELAXED(c->snapshots->installs->n_loading) > 0;
}

bool installs_pending(const struct cluster *c)
{
    return c->snapshots->installs != NULL && LOAD_RELAXED(c->snapshots->installs->n_waiting) > 0;
}

/* ---- queries --------------------------------------------------------------------------------- */

size_t cluster_installs(struct cluster *c, struct cluster_install *ret, size_t capacity)
{
    struct installs *all = c->snapshots->installs;
    size_t n = 0;

    pthread_mutex_lock(&all->lock);
    for (const struct sending *s = all->sendings; s != NULL && n < capacity; s = s->next) {
        enum sending_state state = LOAD_RELAXED(s->state);

        if (state == SENDING_DONE) continue;
        uint64_t acked = LOAD_RELAXED(s->acked);

        ret[n++] = (struct cluster_install){.group = s->group,
                                            .peer = s->peer->id,
                                            .sending = true,
                                            .phase = sending_states[state].name,
                                            .n_failures = acked <= s->furthest ? s->n_failures : 0,
                                            .done_bytes = acked,
                                            .all_bytes = LOAD_RELAXED(s->offer.file.file_bytes)};
    }
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX && n < capacity; i++) {
        const struct receiving *a = all->receiving[i];

        if (a == NULL) continue;
        ret[n++] = (struct cluster_install){.group = i,
                                            .peer = a->peer_id,
                                            .phase = receiving_states[LOAD_RELAXED(a->state)].name,
                                            .done_bytes = LOAD_RELAXED(a->received_bytes),
                                            .all_bytes = LOAD_RELAXED(a->offer.file.file_bytes)};
    }
    pthread_mutex_unlock(&all->lock);
    return n;
}
