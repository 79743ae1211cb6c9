/* This file receives and verifies snapshots of groups (install_private.h). A transfer passes
 * through the states CHUNKS, CHECK and READY, and install_load.c then loads it.
 *
 * A partial file is kept when the connection is lost, so that the next offer of the same file can
 * resume it. */
#include "plugins/internal/cluster/snapshot/install_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/check/check.h"

/* ---- ending ---------------------------------------------------------------------------------- */

void receiving_close(struct installs *all, struct receiving *a)
{
    struct disk *disk = all->c->replica->disk;

    if (a->fd >= 0) disk->ops->close(disk, a->fd);
    snapshot_reader_close(a->reader);
    a->fd = -1;
    a->reader = NULL;
}

void receiving_drop(struct installs *all, struct receiving *a)
{
    struct disk *disk = all->c->replica->disk;

    receiving_close(all, a);
    (void)disk->ops->unlink(disk, a->path);
    pthread_mutex_lock(&all->lock);
    all->receiving[a->offer.file.group] = NULL;
    pthread_mutex_unlock(&all->lock);
    mem_free(MEM_OTHER, a);
}

void receiving_refuse(struct installs *all, struct receiving *a, enum install_refusal why)
{
    install_send_control(a->peer, INSTALL_REFUSE, a->transfer, why);
    receiving_drop(all, a);
}

void receiving_free_all(struct installs *all)
{
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL) receiving_drop(all, all->receiving[i]);
}

void receiving_peer_lost(struct installs *all, const struct peer *peer)
{
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL && all->receiving[i]->peer == peer)
            all->receiving[i]->peer = NULL; /* The partial file is kept for receiving_resume(). */
}

const struct sm_state receiving_states[] = {
    [RECEIVING_CHUNKS] = {"receiving", SM_TO(RECEIVING_CHECK)},
    [RECEIVING_CHECK] = {"checking", SM_TO(RECEIVING_READY)},
    [RECEIVING_READY] = {"ready", SM_TO(RECEIVING_CLEAR)},
    [RECEIVING_CLEAR] = {"clearing", SM_TO(RECEIVING_LOAD)},
    [RECEIVING_LOAD] = {"loading", SM_TO(RECEIVING_LOADED)},
    [RECEIVING_LOADED] = {"saving locally", 0},
};

void receiving_set_state(struct receiving *a, enum receiving_state state, uint64_t now_ms)
{
    ASSERT(a->received_bytes == a->offer.file.file_bytes);
    SM_MOVE(receiving_states, a->state, state);
    a->touched_ms = now_ms;
}

/* ---- offers ---------------------------------------------------------------------------------- */

static bool same_file(const struct install_offer *a, const struct install_offer *b)
{
    return a->last_index == b->last_index && a->last_term == b->last_term &&
           a->config_index == b->config_index && a->file.sequence == b->file.sequence &&
           a->file.crc == b->file.crc && a->file.file_bytes == b->file.file_bytes &&
           a->file.n_records == b->file.n_records && a->file.raw_bytes == b->file.raw_bytes &&
           memcmp(a->file.node_uuid, b->file.node_uuid, 16) == 0 &&
           slice_equal(a->config, b->config);
}

struct raft_message receiving_message(const struct install_offer *offer, uint64_t peer)
{
    return (struct raft_message){.kind = RAFT_INSTALL,
                                 .peer = peer,
                                 .term = offer->term,
                                 .install = {.last_index = offer->last_index,
                                             .last_term = offer->last_term,
                                             .config_index = offer->config_index,
                                             .config = offer->config}};
}

/* reply_up_to_date() handles a snapshot that contains only entries that this node has already
 * committed. The Raft engine refuses it and replies with its own position, which the leader needs.
 * The caller holds the group's lock. */
static void reply_up_to_date(struct group *group, const struct peer *peer,
                             const struct install_offer *offer, uint64_t now_ms)
{
    const struct raft_message message = receiving_message(offer, peer->id);
    struct raft_update update;
    struct error error;
    int rc = raft_install(group->raft, &message, now_ms, &update, &error);

    if (rc == 0 && update.install)
        rc = error_set(&error, LOOM_E_CORRUPT,
                       "inconsistent Raft state: group %u accepted a snapshot up to entry %" PRIu64
                       " although it has committed up to entry %" PRIu64,
                       group->index, offer->last_index, raft_commit_index(group->raft));
    if (rc == LOOM_E_INVALID) LOG_WARN("replica", "%s", error.text);
    else if (rc != 0) replica_broken(group->replica, &error);
    else member_handle_ready(group, &update);
}

enum install_refusal receiving_check_repair(const struct group *group,
                                            const struct install_offer *offer)
{
    if (!check_awaits_snapshot(group) || offer->last_index < group->applied)
        return INSTALL_NOT_NEEDED;
    return offer->last_index > raft_commit_index(group->raft) ? INSTALL_LATER : 0;
}

enum install_refusal receiving_check_range(struct group *group, const struct install_offer *offer)
{
    bool is_repair = offer->term == INSTALL_TERM_REPAIR;

    if (split_must_apply(group, &offer->splits) || offer->splits.depth < group->depth)
        return INSTALL_LATER;
    return is_repair && offer->splits.depth != group->depth ? INSTALL_LATER : 0;
}

/* check_offer() returns 0 if this node should receive the snapshot, or else the reason to refuse
 * it. */
static enum install_refusal check_offer(struct installs *all, const struct peer *peer,
                                        const struct install_offer *offer, uint64_t now_ms)
{
    struct replica *r = all->c->replica;
    struct group *group = cluster_group_at(all->c, offer->file.group);
    enum install_refusal why = 0;
    int64_t left;

    stall_lock(&group->lock);
    if (group->raft == NULL || group->member == NULL || member_installing(group->member)) {
        why = INSTALL_LATER;
    } else if (offer->term == INSTALL_TERM_REPAIR) {
        why = receiving_check_repair(group, offer);
    } else if (offer->term < raft_term(group->raft)) {
        why = INSTALL_STALE;
    } else if (offer->last_index <= raft_commit_index(group->raft)) {
        why = INSTALL_NOT_NEEDED;
        reply_up_to_date(group, peer, offer, now_ms);
    }
    if (why == 0) why = receiving_check_range(group, offer);
    pthread_mutex_unlock(&group->lock);
    if (why != 0) return why;
    if (LOAD_RELAXED(r->disk_stalled)) return INSTALL_LATER;
    left = r->disk->ops->free_bytes(r->disk, r->dir);
    if (left >= 0 && (uint64_t)left < offer->file.file_bytes + r->settings.reserve_bytes)
        return INSTALL_NO_SPACE;
    return 0;
}

void install_part_path(const struct installs *all, uint32_t group, char ret[INSTALL_PATH_BYTES])
{
    snprintf(ret, INSTALL_PATH_BYTES, "%.4000s/" PART_START "%03u" PART_END, all->c->replica->dir,
             group);
}

/* receiving_begin() starts a transfer into a new partial file. It returns 0, or the reason to
 * refuse the snapshot. */
static enum install_refusal receiving_begin(struct installs *all, struct peer *peer,
                                            const struct install_frame *frame, uint64_t now_ms)
{
    struct disk *disk = all->c->replica->disk;
    struct receiving *a = mem_zalloc(MEM_OTHER, sizeof *a);
    uint32_t group = frame->offer.file.group;

    if (a == NULL) return INSTALL_LATER;
    a->peer = peer;
    STORE_RELAXED(a->peer_id, peer->id);
    a->transfer = frame->transfer;
    a->offer = frame->offer;
    if (frame->offer.config.len > 0)
        memcpy(a->config, frame->offer.config.data, frame->offer.config.len);
    a->offer.config = slice_of(a->config, frame->offer.config.len);
    install_part_path(all, group, a->path);
    (void)disk->ops->unlink(disk, a->path);
    a->fd = disk->ops->open(disk, a->path, DISK_CREATE);
    if (a->fd < 0) {
        LOG_WARN("replica", "cannot create snapshot transfer file %s: %s", a->path,
                 strerror(-a->fd));
        mem_free(MEM_OTHER, a);
        return INSTALL_NO_SPACE;
    }
    a->touched_ms = now_ms;
    pthread_mutex_lock(&all->lock);
    all->receiving[group] = a;
    pthread_mutex_unlock(&all->lock);
    LOG_INFO("replica",
             "receiving snapshot: group %u, up to entry %" PRIu64 ", %" PRIu64
             " bytes, from node %s",
             group, a->offer.last_index, a->offer.file.file_bytes, peer->name);
    install_send_control(peer, INSTALL_RESUME, a->transfer, 0);
    return 0;
}

/* receiving_resume() continues a transfer when the same file is offered again, on a new connection
 * or with a newer term. */
static void receiving_resume(struct receiving *a, struct peer *peer,
                             const struct install_frame *frame, uint64_t now_ms)
{
    if (frame->offer.term > a->offer.term) a->offer.term = frame->offer.term;
    a->peer = peer;
    STORE_RELAXED(a->peer_id, peer->id);
    a->transfer = frame->transfer;
    a->touched_ms = now_ms;
    if (a->state >= RECEIVING_READY) install_send_control(peer, INSTALL_VERIFIED, a->transfer, 0);
    else install_send_control(peer, INSTALL_RESUME, a->transfer, a->received_bytes);
}

static void on_begin(struct installs *all, struct peer *peer, const struct install_frame *frame,
                     uint64_t now_ms)
{
    struct receiving *a = all->receiving[frame->offer.file.group];
    enum install_refusal why;

    if (a != NULL && same_file(&a->offer, &frame->offer)) {
        receiving_resume(a, peer, frame, now_ms);
        return;
    }
    if (!split_admits(cluster_group_at(all->c, frame->offer.file.group)) ||
        (a != NULL && a->state >= RECEIVING_CLEAR))
        why = INSTALL_LATER;
    else if (a != NULL && frame->offer.term < a->offer.term) why = INSTALL_STALE;
    else why = check_offer(all, peer, &frame->offer, now_ms);
    if (why == 0) {
        /* The existing transfer is from an older leader or of an older snapshot. */
        if (a != NULL) receiving_refuse(all, a, INSTALL_LATER);
        why = receiving_begin(all, peer, frame, now_ms);
    }
    if (why != 0) install_send_control(peer, INSTALL_REFUSE, frame->transfer, why);
}

/* ---- incoming messages ----------------------------------------------------------------------- */

static struct receiving *receiving_find(struct installs *all, const struct peer *peer,
                                        uint64_t transfer)
{
    for (uint32_t i = 0; i < CLUSTER_GROUPS_MAX; i++)
        if (all->receiving[i] != NULL && all->receiving[i]->peer == peer &&
            all->receiving[i]->transfer == transfer)
            return all->receiving[i];
    return NULL;
}

static int on_chunk(struct installs *all, struct receiving *a, const struct install_frame *frame,
                    uint64_t now_ms, struct error *error)
{
    struct disk *disk = all->c->replica->disk;
    uint64_t left = a->offer.file.file_bytes - a->received_bytes;
    int rc;

    /* Ignore a chunk from an earlier attempt. */
    if (a->state != RECEIVING_CHUNKS || frame->offset != a->received_bytes) return 0;
    if (frame->bytes.len > left)
        return error_set(error, LOOM_E_INVALID,
                         "invalid snapshot chunk: peer %s sent more data than it announced",
                         a->peer->name);
    if (crc32c(0, frame->bytes.data, frame->bytes.len) != frame->crc) {
        LOG_WARN("replica",
                 "corrupt snapshot chunk: group %u, from node %s, CRC mismatch at offset %" PRIu64,
                 a->offer.file.group, a->peer->name, frame->offset);
        receiving_refuse(all, a, INSTALL_DAMAGED);
        return 0;
    }
    rc = disk_write_all(disk, a->fd, a->received_bytes, frame->bytes.data, frame->bytes.len);
    if (rc != 0) {
        LOG_WARN("replica", "cannot write snapshot transfer file %s: %s", a->path, strerror(-rc));
        receiving_refuse(all, a, INSTALL_NO_SPACE);
        return 0;
    }
    STORE_RELAXED(a->received_bytes, a->received_bytes + frame->bytes.len);
    a->touched_ms = now_ms;
    install_send_control(a->peer, INSTALL_ACK, a->transfer, a->received_bytes);
    return 0;
}

static void refuse_damaged(struct installs *all, struct receiving *a, const struct error *error)
{
    LOG_WARN("replica", "invalid snapshot received for group %u: %s", a->offer.file.group,
             error->text);
    receiving_refuse(all, a, INSTALL_DAMAGED);
}

static void on_end(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct disk *disk = all->c->replica->disk;
    struct error error = {0};

    if (a->state != RECEIVING_CHUNKS) return;
    if (a->received_bytes != a->offer.file.file_bytes) {
        receiving_refuse(all, a, INSTALL_DAMAGED);
        return;
    }
    disk->ops->close(disk, a->fd);
    a->fd = -1;
    if (snapshot_reader_open(disk, a->path, &a->offer.file, NULL, NULL, &a->reader, &error) != 0) {
        refuse_damaged(all, a, &error);
        return;
    }
    receiving_set_state(a, RECEIVING_CHECK, now_ms);
    cluster_wake(all->c);
}

int receiving_on_message(struct installs *all, struct peer *peer, const struct install_frame *frame,
                         uint64_t now_ms, struct error *error)
{
    struct receiving *a;

    if (frame->kind == INSTALL_BEGIN) {
        if (frame->offer.file.group >= replica_ids_max(all->c->replica))
            return error_set(error, LOOM_E_INVALID,
                             "invalid snapshot offer: peer %s named group %u, which does not exist",
                             peer->name, frame->offer.file.group);
        on_begin(all, peer, frame, now_ms);
        return 0;
    }
    a = receiving_find(all, peer, frame->transfer);
    if (a == NULL) return 0; /* The transfer was refused or aborted. */
    if (frame->kind == INSTALL_CHUNK) return on_chunk(all, a, frame, now_ms, error);
    on_end(all, a, now_ms);
    return 0;
}

/* ---- checking -------------------------------------------------------------------------------- */

void receiving_verify(struct installs *all, struct receiving *a, uint64_t now_ms)
{
    struct error error = {0};
    bool more = true;
    int rc = 0;

    for (uint32_t i = 0; i < RECEIVING_BLOCKS && rc == 0 && more; i++)
        rc = snapshot_reader_step(a->reader, &more, &error);
    if (rc != 0) {
        refuse_damaged(all, a, &error);
        return;
    }
    cluster_wake(all->c);
    if (more) return;
    receiving_close(all, a);
    a->ready_ms = now_ms;
    receiving_set_state(a, RECEIVING_READY, now_ms);
    install_send_control(a->peer, INSTALL_VERIFIED, a->transfer, 0);
}
