/* This file decides which obsolete files stay on disk: the snapshots that are pinned by a backup or
 * a transfer, and the files that a copy of the data directory needs. */
#include "core/base/clock.h"
#include "core/base/log.h"
#include "plugins/internal/wal/snapshot/prune.h"
#include "plugins/internal/wal/snapshot/snapshotter_private.h"

/* ---- copies of the directory ----------------------------------------------------------------- */

void retention_open(struct snapshotter *s)
{
    const struct wal_node *w = s->wal_node;
    struct error error;

    if (!w->settings.watch_copies || w->settings.retain_ms == 0) return;
    if (copy_watch_open(w->dir, w->settings.retain_ms, &s->copies, &error) != 0)
        LOG_WARN("wal",
                 "cannot detect copies of the data directory: %s. A copy that is made under heavy "
                 "write load may be incomplete. Use loomctl backup, or raise "
                 "fs.inotify.max_user_instances",
                 error.text);
}

void retention_poll(struct snapshotter *s)
{
    enum copy_change change =
        s->copies != NULL ? copy_watch_poll(s->copies, clock_boot_ms()) : COPY_UNCHANGED;

    if (change == COPY_UNCHANGED) return;
    s->copied = change == COPY_BEGAN ? LOAD_RELAXED(s->wal_node->sequence) : 0;
    wal_keep_for_copy(s->wal_node->log, change == COPY_BEGAN);
}

/* ---- pruning --------------------------------------------------------------------------------- */

static enum prune_need need_of(void *arg, uint64_t sequence)
{
    struct snapshotter *s = arg;
    enum prune_need need = PRUNE_UNUSED;

    pthread_mutex_lock(&s->lock);
    retention_poll(s);
    if (sequence == s->copied || sequence + 1 == s->copied) need = PRUNE_COPIED;
    if (pins_held(&s->pins, sequence, clock_boot_ms())) need = PRUNE_PINNED;
    pthread_mutex_unlock(&s->lock);
    return need;
}

void retention_prune(struct snapshotter *s)
{
    bool spare = prune_old(s->wal_node, need_of, s);

    pthread_mutex_lock(&s->lock);
    s->spare = spare;
    pthread_mutex_unlock(&s->lock);
}

/* ---- pins ------------------------------------------------------------------------------------ */

int wal_node_snapshot_pin(struct wal_node *w, uint64_t owner, uint64_t sequence, uint64_t lease_ms,
                          uint64_t *ret_sequence, struct error *error)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);
    uint64_t now_ms = clock_boot_ms();
    int rc = 0;

    if (s == NULL)
        return error_set(error, LOOM_E_BUSY, "cannot pin snapshot: the node is not ready yet");
    pthread_mutex_lock(&s->lock);
    if (sequence == 0) sequence = s->newest;
    else if (pins_of(&s->pins, owner, now_ms) != sequence) sequence = 0;
    if (sequence == 0)
        rc = error_set(error, LOOM_E_INVALID, "cannot pin snapshot: it is no longer available");
    else if (pins_hold(&s->pins, owner, sequence, now_ms + lease_ms, now_ms) != 0)
        rc =
            error_set(error, LOOM_E_LIMIT, "cannot pin snapshot: too many backups are in progress");
    else *ret_sequence = sequence;
    pthread_mutex_unlock(&s->lock);
    return rc;
}

void snapshotter_pin(struct wal_node *w, uint64_t owner, uint64_t sequence, uint64_t lease_ms)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);
    uint64_t now_ms = clock_boot_ms();

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    pins_hold(&s->pins, owner, sequence, now_ms + lease_ms, now_ms);
    pthread_mutex_unlock(&s->lock);
}

void wal_node_snapshot_unpin(struct wal_node *w, uint64_t owner)
{
    struct snapshotter *s = __atomic_load_n(&w->snapshotter, __ATOMIC_ACQUIRE);

    if (s == NULL) return;
    pthread_mutex_lock(&s->lock);
    pins_drop(&s->pins, owner);
    pthread_mutex_unlock(&s->lock);
}
