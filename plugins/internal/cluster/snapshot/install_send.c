/* This file sends snapshots to members of the groups that this node leads (install_private.h).
 *
 * install_request_send() may be called by any thread that holds a group's lock, and only records
 * the request. The cluster thread does all other work, one chunk at a time. Each peer receives one
 * snapshot at a time, and other transfers to it wait. */
#include "plugins/internal/cluster/snapshot/install_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"

/* A request expires after this time. The Raft engine renews it with every heartbeat. */
#define REQUEST_EXPIRY_MS 30000u
#define SILENCE_MS 30000u /* Timeout for a reply from the receiver. */
#define CHECK_MS 600000u  /* Timeout while the receiver verifies or loads the file. */
#define RETRY_MS 1000u
/* Retry delay after a full disk. It is short, because the group may be unable to commit without
 * that member. */
#define DISK_FULL_RETRY_MS 2000u
#define KEEP_MS 30000u /* Time for which the entries after an installed snapshot are retained. */
#define LEASE_MS 60000u
#define CHUNKS_PER_TICK 8u
#define POLL_MS 50u

/* ---- requests -------------------------------------------------------------------------------- */

/* sending_find() returns the transfer of this group to this peer, or NULL. The caller holds
 * all->lock. */
static struct sending *sending_find(struct installs *all, const struct peer *peer, uint32_t group)
{
    struct sending *s = all->sendings;

    while (s != NULL && (s->peer != peer || s->group != group)) s = s->next;
    return s;
}

void install_request_send(struct cluster *c, struct group *group,
                          const struct raft_message *message)
{
    struct installs *all = c->snapshots->installs;
    struct peer *peer = peer_of_id(c, message->peer);
    struct sending *s, *new = NULL;

    if (peer == NULL || !check_may_send_snapshot(group, peer)) return;
    pthread_mutex_lock(&all->lock);
    s = sending_find(all, peer, group->index);
    if (s == NULL) {
        s = new = mem_zalloc(MEM_BACKGROUND, sizeof *s);
        if (s != NULL) {
            s->peer = peer;
            s->group = group->index;
            s->fd = -1;
            s->next = all->sendings;
            __atomic_store_n(&all->sendings, s, __ATOMIC_RELEASE);
        }
    }
    /* A request of the Raft engine has a higher term and so overrides a repair request. A lagging
     * member needs that snapshot, which also repairs it. */
    if (s != NULL && (message->term >= s->wanted_term ||
                      clock_boot_ms() > s->wanted_ms + 10 * (uint64_t)c->settings.election_ms)) {
        s->wanted_ms = clock_boot_ms();
        s->wanted_index = message->install.last_index;
        s->wanted_term = message->term;
    }
    pthread_mutex_unlock(&all->lock);
    if (new != NULL) cluster_wake(c);
}

uint64_t install_first_needed(struct cluster *c, uint32_t group)
{
    struct installs *all = c->snapshots->installs;
    uint64_t from = UINT64_MAX;

    if (all == NULL) return from;
    pthread_mutex_lock(&all->lock);
    for (const struct sending *s = all->sendings; s != NULL; s = s->next)
        /* The last entry of the snapshot is kept too, because the next AppendEntries needs its
         * term. */
        if (s->group == group && s->kept_index != 0 && s->kept_index < from) from = s->kept_index;
    pthread_mutex_unlock(&all->lock);
    return from;
}

/* sending_first() reads the head of the list without the lock. Only the cluster thread may call it,
 * because only that thread removes transfers. */
static struct sending *sending_first(struct installs *all)
{
    return __atomic_load_n(&all->sendings, __ATOMIC_ACQUIRE);
}

/* ---- beginning and ending -------------------------------------------------------------------- */

static uint64_t pin_owner(const struct sending *s) { return s->transfer | UINT64_C(1) << 63; }

/* These transitions are allowed at any time after BEGIN. The transfer may be aborted, or the
 * receiver may already have the whole file. */
#define TO_AN_END (SM_TO(SENDING_QUEUED) | SM_TO(SENDING_VERIFIED) | SM_TO(SENDING_DONE))
const struct sm_state sending_states[] = {
    [SENDING_QUEUED] = {"queued", SM_TO(SENDING_BEGUN) | SM_TO(SENDING_QUEUED)},
    [SENDING_BEGUN] = {"announced", SM_TO(SENDING_CHUNKS) | TO_AN_END},
    [SENDING_CHUNKS] = {"sending", SM_TO(SENDING_ENDED) | TO_AN_END},
    [SENDING_ENDED] = {"peer verifying", TO_AN_END},
    [SENDING_VERIFIED] = {"peer loading", TO_AN_END},
    [SENDING_DONE] = {"done", SM_TO(SENDING_QUEUED)},
};

static bool is_in_progress(const struct sending *s)
{
    return s->state >= SENDING_BEGUN && s->state <= SENDING_ENDED;
}

static void set_state(struct sending *s, enum sending_state state, uint64_t now_ms)
{
    SM_MOVE(sending_states, s->state, state);
    ASSERT(is_in_progress(s) == (s->fd >= 0));
    s->touched_ms = now_ms;
}

static void close_file(struct installs *all, struct sending *s)
{
    struct wal_node *w = all->c->wal_node;

    if (s->fd < 0) return;
    w->disk->ops->close(w->disk, s->fd);
    s->fd = -1;
    wal_node_snapshot_unpin(w, pin_owner(s));
}

/* abort_transfer() stops the transfer. It is retried after `pause_ms` if it is still requested. */
static void abort_transfer(struct installs *all, struct sending *s, uint64_t now_ms,
                           uint64_t pause_ms)
{
    close_file(all, s);
    pthread_mutex_lock(&all->lock);
    s->kept_index = 0;
    if (s->state == SENDING_DONE) {
        s->furthest = s->n_failures = 0;
    } else if (s->state >= SENDING_CHUNKS) {
        s->n_failures++;
        if (s->acked > s->furthest) s->furthest = s->acked;
    }
    pthread_mutex_unlock(&all->lock);
    set_state(s, SENDING_QUEUED, now_ms);
    s->not_before_ms = now_ms + pause_ms;
}

static void sending_free(struct installs *all, struct sending *s)
{
    struct sending **at = &all->sendings;

    close_file(all, s);
    pthread_mutex_lock(&all->lock);
    while (*at != s) at = &(*at)->next;
    __atomic_store_n(at, s->next, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&all->lock);
    mem_free(MEM_BACKGROUND, s);
}

void sending_free_all(struct installs *all)
{
    while (all->sendings != NULL) sending_free(all, all->sendings);
}

void sending_peer_lost(struct installs *all, const struct peer *peer, uint64_t now_ms)
{
    for (struct sending *s = sending_first(all); s != NULL; s = s->next)
        if (s->peer == peer && s->state != SENDING_QUEUED && s->state != SENDING_DONE)
            abort_transfer(all, s, now_ms, 0);
}

/* ---- choosing the file ----------------------------------------------------------------------- */

/* choose_snapshot() returns the newest snapshot that contains the group up to `index` or later, or
 * NULL if none does. A later index is acceptable to the Raft engine, because a snapshot holds only
 * committed entries. A snapshot from before a split is not, because the member may hold the
 * child. */
static const struct snapshot_found *choose_snapshot(const struct snapshot_found *found, size_t n,
                                                    const struct sending *s, uint64_t index,
                                                    const struct group *group,
                                                    const struct snapshot_group **ret)
{
    for (size_t i = 0; i < n; i++)
        for (uint32_t k = 0; k < found[i].cut.n_groups; k++) {
            const struct snapshot_group *g = &found[i].cut.groups[k];
            bool is_outdated = g->index < index || g->depth < LOAD_RELAXED(group->depth) ||
                               !member_may_use_snapshot(group, g->term);
            bool has_config = g->config.len > 0 && g->config.len <= INSTALL_CONFIG_MAX;

            if (g->group != s->group || is_outdated || !has_config) continue;
            *ret = g;
            return &found[i];
        }
    return NULL;
}

/* make_offer() fills in the offer from the chosen snapshot and assigns a new transfer number. */
static void make_offer(struct installs *all, struct sending *s, const struct snapshot_found *found,
                       const struct snapshot_group *g)
{
    memcpy(s->config, g->config.data, g->config.len);
    pthread_mutex_lock(&all->lock);
    s->offer = (struct install_offer){.term = s->wanted_term,
                                      .last_index = g->index,
                                      .last_term = g->term,
                                      .config_index = g->config_index,
                                      .stamp_ms = found->cut.timestamp_ms,
                                      .file = *snapshot_manifest_file(found, s->group),
                                      .config = slice_of(s->config, g->config.len)};
    s->offer.splits.depth = g->depth;
    memcpy(s->offer.splits.points, g->splits, sizeof g->splits);
    s->kept_index = g->index;
    s->transfer = ++all->next_transfer & ~(UINT64_C(1) << 63);
    STORE_RELAXED(s->sent, 0);
    STORE_RELAXED(s->acked, 0);
    pthread_mutex_unlock(&all->lock);
}

/* open_file() pins and opens the snapshot file. An open file stays readable even if it is
 * deleted. */
static int open_file(struct installs *all, struct sending *s, struct error *error)
{
    struct wal_node *w = all->c->wal_node;
    char name[SNAPSHOT_FILE_NAME_BYTES], path[INSTALL_PATH_BYTES];

    snapshot_file_name(&s->offer.file, name);
    snprintf(path, sizeof path, "%.4000s/%s", w->dir, name);
    snapshotter_pin(w, pin_owner(s), s->offer.file.sequence, LEASE_MS);
    s->fd = w->disk->ops->open(w->disk, path, DISK_READ);
    if (s->fd >= 0) return 0;
    wal_node_snapshot_unpin(w, pin_owner(s));
    return error_set(error, LOOM_E_IO, "cannot open snapshot file %s: %s", path, strerror(-s->fd));
}

static int sending_prepare(struct installs *all, struct sending *s, struct error *error)
{
    struct wal_node *w = all->c->wal_node;
    struct snapshot_found *found = mem_alloc(MEM_BACKGROUND, SNAPSHOT_FOUND_MAX * sizeof *found);
    const struct snapshot_found *chosen;
    const struct snapshot_group *g;
    uint64_t index;
    size_t n = 0;
    int rc;

    if (found == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot list snapshots: out of memory");
    pthread_mutex_lock(&all->lock);
    index = s->wanted_index > s->least_index ? s->wanted_index : s->least_index;
    pthread_mutex_unlock(&all->lock);
    rc = snapshot_list(w->disk, w->dir, found, &n, NULL, NULL, error);
    chosen = rc == 0 ? choose_snapshot(found, n, s, index, &w->groups[s->group], &g) : NULL;
    if (rc == 0 && chosen == NULL)
        rc = error_set(error, LOOM_E_STATE,
                       "cannot send snapshot yet: group %u has no snapshot up to entry %" PRIu64
                       " for node %s. A new snapshot is being taken",
                       s->group, index, s->peer->name);
    if (chosen != NULL) {
        make_offer(all, s, chosen, g);
        rc = open_file(all, s, error);
    }
    for (size_t i = 0; i < n; i++) snapshot_found_free(&found[i]);
    mem_free(MEM_BACKGROUND, found);
    if (rc == LOOM_E_STATE) snapshotter_request(w);
    return rc;
}

static bool is_busy(struct installs *all, const struct peer *peer)
{
    for (const struct sending *s = sending_first(all); s != NULL; s = s->next)
        if (s->peer == peer && is_in_progress(s)) return true;
    return false;
}

static void sending_begin(struct installs *all, struct sending *s, uint64_t now_ms)
{
    struct error error;

    if (sending_prepare(all, s, &error) != 0) {
        if (error.code == LOOM_E_STATE) LOG_INFO("cluster", "%s", error.text);
        else LOG_WARN("cluster", "%s", error.text);
        abort_transfer(all, s, now_ms, RETRY_MS);
    } else if (!install_send_begin(s->peer, s->transfer, &s->offer)) {
        abort_transfer(all, s, now_ms, RETRY_MS);
    } else {
        s->pinned_ms = now_ms;
        set_state(s, SENDING_BEGUN, now_ms);
        LOG_INFO("cluster",
                 "sending snapshot: group %u, up to entry %" PRIu64 ", %" PRIu64
                 " bytes, to node %s",
                 s->group, s->offer.last_index, s->offer.file.file_bytes, s->peer->name);
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

/* bucket_refill() refills the token bucket of the rate limit. The bucket holds the bytes for a
 * quarter of a second, but at least one chunk. */
static void bucket_refill(struct installs *all, uint64_t now_ms)
{
    uint64_t rate = all->c->settings.transfer_rate_bytes, most = rate / 4;
    uint64_t passed_ms = now_ms - all->tokens_ms;

    all->tokens_ms = now_ms;
    if (most < INSTALL_CHUNK_BYTES) most = INSTALL_CHUNK_BYTES;
    if (passed_ms > 60000) passed_ms = 60000;
    all->tokens += (int64_t)(rate / 1000 * passed_ms + rate % 1000 * passed_ms / 1000);
    if (rate == 0 || all->tokens > (int64_t)most) all->tokens = (int64_t)most;
}

/* bucket_wait_ms() returns the time until the rate limit allows sending again. */
static uint64_t bucket_wait_ms(const struct installs *all)
{
    uint64_t rate = all->c->settings.transfer_rate_bytes;

    if (rate == 0 || all->tokens > 0) return 0;
    return (uint64_t)(-all->tokens) * 1000 / rate + 1;
}

/* send_chunk() sends the next chunk. It returns false if no chunk can be sent now. */
static bool send_chunk(struct installs *all, struct sending *s, uint64_t now_ms)
{
    struct wal_node *w = all->c->wal_node;
    uint64_t left = s->offer.file.file_bytes - s->sent;
    size_t bytes = left < INSTALL_CHUNK_BYTES ? (size_t)left : INSTALL_CHUNK_BYTES;
    ssize_t n;
    bool is_throttled = s->sent - s->acked + bytes > INSTALL_WINDOW_BYTES || all->tokens <= 0;

    if (left == 0 || is_throttled || link_out_full(s->peer->out)) return false;
    n = disk_read_all(w->disk, s->fd, s->sent, all->chunk, bytes);
    if (n != (ssize_t)bytes) {
        LOG_ERROR(
            "cluster", "cannot read snapshot of group %u for node %s at offset %" PRIu64 ": %s",
            s->group, s->peer->name, s->sent, n < 0 ? strerror((int)-n) : "unexpected end of file");
        abort_transfer(all, s, now_ms, DISK_FULL_RETRY_MS);
        return false;
    }
    if (!install_send_chunk(s->peer, s->transfer, s->sent, slice_of(all->chunk, bytes))) {
        abort_transfer(all, s, now_ms, RETRY_MS);
        return false;
    }
    STORE_RELAXED(s->sent, s->sent + bytes);
    all->tokens -= (int64_t)bytes;
    return true;
}

static void send_chunks(struct installs *all, struct sending *s, uint64_t now_ms)
{
    uint32_t n = 0;

    if (now_ms - s->pinned_ms > LEASE_MS / 3) {
        snapshotter_pin(all->c->wal_node, pin_owner(s), s->offer.file.sequence, LEASE_MS);
        s->pinned_ms = now_ms;
    }
    while (n < CHUNKS_PER_TICK && send_chunk(all, s, now_ms)) n++;
    if (n > 0) cluster_wake(all->c);
    if (s->state != SENDING_CHUNKS || s->sent < s->offer.file.file_bytes) return;
    if (install_send_control(s->peer, INSTALL_END, s->transfer, 0))
        set_state(s, SENDING_ENDED, now_ms);
    else abort_transfer(all, s, now_ms, RETRY_MS);
}

/* ---- replies of the receiver ----------------------------------------------------------------- */

static int invalid_offset(const struct sending *s, struct error *error)
{
    return error_set(
        error, LOOM_E_INVALID,
        "invalid snapshot acknowledgment: peer %s reports more bytes of group %u than were sent",
        s->peer->name, s->group);
}

static void on_refusal(struct installs *all, struct sending *s, enum install_refusal why,
                       uint64_t now_ms)
{
    static const char *const reasons[] = {"",
                                          "it is busy with another snapshot",
                                          "it already has these entries",
                                          "it has a newer term",
                                          "its disk is full",
                                          "the data that it received is corrupt",
                                          "it needs a newer one, with fewer keys"};
    uint64_t pause_ms = why == INSTALL_NO_SPACE ? DISK_FULL_RETRY_MS : RETRY_MS;

    if (why == INSTALL_TOO_LARGE) s->least_index = s->offer.last_index + 1;
    if (why > INSTALL_LATER && why <= INSTALL_TOO_LARGE)
        LOG_INFO("cluster", "snapshot refused: group %u, by node %s: %s", s->group, s->peer->name,
                 reasons[why]);
    abort_transfer(all, s, now_ms, pause_ms);
}

static void on_installed(struct installs *all, struct sending *s, uint64_t now_ms)
{
    close_file(all, s);
    set_state(s, SENDING_DONE, now_ms);
    __atomic_fetch_add(&all->c->snapshots->n_transfers, 1, __ATOMIC_RELAXED);
    LOG_INFO("cluster",
             "snapshot transfer complete: group %u, node %s has installed the snapshot up to entry "
             "%" PRIu64,
             s->group, s->peer->name, s->offer.last_index);
}

int sending_on_message(struct installs *all, struct peer *peer, const struct install_frame *frame,
                       uint64_t now_ms, struct error *error)
{
    struct sending *s = sending_first(all);

    while (s != NULL && (s->peer != peer || s->transfer != frame->transfer)) s = s->next;
    /* Ignore a reply to a transfer that has ended. */
    if (s == NULL || s->state == SENDING_QUEUED || s->state == SENDING_DONE) return 0;
    s->touched_ms = now_ms;
    switch (frame->kind) {
    case INSTALL_RESUME:
        if (s->state != SENDING_BEGUN) return 0;
        if (frame->offset > s->offer.file.file_bytes) return invalid_offset(s, error);
        STORE_RELAXED(s->sent, frame->offset);
        STORE_RELAXED(s->acked, frame->offset);
        set_state(s, SENDING_CHUNKS, now_ms);
        break;
    case INSTALL_ACK:
        if (frame->offset > s->sent) return invalid_offset(s, error);
        if (frame->offset > s->acked) STORE_RELAXED(s->acked, frame->offset);
        break;
    case INSTALL_REFUSE: on_refusal(all, s, frame->why, now_ms); break;
    case INSTALL_VERIFIED:
        close_file(all, s);
        set_state(s, SENDING_VERIFIED, now_ms);
        break;
    default: on_installed(all, s, now_ms); break;
    }
    cluster_wake(all->c);
    return 0;
}

/* ---- periodic work --------------------------------------------------------------------------- */

/* sending_step() advances one transfer. It returns false if the transfer can be freed. */
static bool sending_step(struct installs *all, struct sending *s, uint64_t now_ms)
{
    struct group *group = cluster_group_at(all->c, s->group);
    uint64_t wanted_ms, silence_ms = s->state >= SENDING_ENDED ? CHECK_MS : SILENCE_MS;
    bool wanted;

    pthread_mutex_lock(&all->lock);
    wanted_ms = s->wanted_ms;
    pthread_mutex_unlock(&all->lock);
    stall_lock(&group->lock);
    wanted = now_ms < wanted_ms + REQUEST_EXPIRY_MS && check_may_send_snapshot(group, s->peer);
    pthread_mutex_unlock(&group->lock);
    if (s->state == SENDING_DONE) {
        if (now_ms < s->touched_ms + KEEP_MS / 6 || wanted_ms <= s->touched_ms + KEEP_MS / 6)
            return now_ms < s->touched_ms + KEEP_MS;
        abort_transfer(all, s, now_ms, 0); /* The peer needs another snapshot. */
    }
    if (s->state == SENDING_QUEUED) {
        bool is_due = wanted && now_ms >= s->not_before_ms;

        if (is_due && peer_is_linked(s->peer) && !is_busy(all, s->peer))
            sending_begin(all, s, now_ms);
        return wanted;
    }
    if ((!wanted && s->state != SENDING_VERIFIED) || now_ms > s->touched_ms + silence_ms) {
        LOG_INFO("cluster", "snapshot transfer aborted: group %u, to node %s: %s", s->group,
                 s->peer->name,
                 wanted ? "timed out waiting for a reply" : "the snapshot is no longer needed");
        abort_transfer(all, s, now_ms, RETRY_MS);
    } else if (s->state == SENDING_CHUNKS) {
        send_chunks(all, s, now_ms);
    }
    return true;
}

uint64_t sending_tick(struct installs *all, uint64_t now_ms)
{
    uint64_t again_ms = UINT64_MAX;

    bucket_refill(all, now_ms);
    for (struct sending *s = sending_first(all), *next; s != NULL; s = next) {
        next = s->next;
        if (!sending_step(all, s, now_ms)) {
            sending_free(all, s);
            continue;
        }
        uint64_t wait = s->state == SENDING_CHUNKS ? bucket_wait_ms(all) : RETRY_MS / 4;

        /* An acknowledgment normally wakes the thread sooner. */
        if (s->state == SENDING_CHUNKS && wait == 0) wait = POLL_MS;
        if (now_ms + wait < again_ms) again_ms = now_ms + wait;
    }
    return again_ms;
}
