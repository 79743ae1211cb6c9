/* This file sends the Raft messages of a group. It takes the entries from the cache, and it holds
 * all messages back until the current term and vote are on disk. It also posts jobs to the group's
 * worker. */
#include <inttypes.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/wal/write/worker.h"

/* These are the limits, for each group, on held messages. They matter when the term and vote cannot
 * be made durable, for example on a full disk. */
#define HELD_MAX 1024u
#define HELD_BYTES_MAX (4u << 20)

/* A held_message waits until the term and vote on which it depends are on disk. */
struct held_message {
    struct held_message *next;
    uint64_t peer;
    size_t bytes;
    char at[];
};

static void drop_oldest(struct member *m)
{
    struct held_message *h = m->outbox.held;

    m->outbox.held = h->next;
    if (m->outbox.held == NULL) m->outbox.held_last = &m->outbox.held;
    m->outbox.n_held--;
    m->outbox.held_bytes -= h->bytes;
    mem_free(MEM_LOG, h);
}

void member_drop_held(struct member *m)
{
    while (m->outbox.held != NULL) drop_oldest(m);
}

static bool meta_is_durable(const struct group *group)
{
    return wal_durable_position(group->wal_node->log) >= group->member->outbox.meta_position;
}

static bool outbox_hold(struct member *m, uint64_t peer, const struct loom_slice *parts, size_t n)
{
    size_t bytes = 0;

    for (size_t i = 0; i < n; i++) bytes += parts[i].len;
    struct held_message *h = mem_alloc(MEM_LOG, sizeof *h + bytes);

    if (h == NULL) return false; /* The message is treated as lost in transit. */
    *h = (struct held_message){.peer = peer, .bytes = bytes};
    struct pack p = pack_into(h->at, bytes);

    for (size_t i = 0; i < n; i++) pack_bytes(&p, parts[i].data, parts[i].len);
    *m->outbox.held_last = h;
    m->outbox.held_last = &h->next;
    m->outbox.n_held++;
    m->outbox.held_bytes += bytes;
    while (m->outbox.held != h &&
           (m->outbox.n_held > HELD_MAX || m->outbox.held_bytes > HELD_BYTES_MAX))
        drop_oldest(m);
    return true;
}

/* outbox_post() sends or holds a message. It returns false if the message is lost. */
static bool outbox_post(struct group *group, uint64_t id, const struct loom_slice *parts, size_t n)
{
    struct member *m = group->member;

    if (m->outbox.held != NULL || !meta_is_durable(group)) return outbox_hold(m, id, parts, n);
    return peer_send(peer_of_id(cluster_of(group), id), LINK_RAFT,
                     (uint16_t)(LINK_CHANNEL_GROUP + group->index), parts, n);
}

void member_send_held(struct group *group)
{
    struct member *m = group->member;

    if (m->outbox.held == NULL || !meta_is_durable(group)) return;
    for (; m->outbox.held != NULL; drop_oldest(m)) {
        const struct loom_slice part = slice_of(m->outbox.held->at, m->outbox.held->bytes);

        peer_send(peer_of_id(cluster_of(group), m->outbox.held->peer), LINK_RAFT,
                  (uint16_t)(LINK_CHANNEL_GROUP + group->index), &part, 1);
    }
    cluster_wake(cluster_of(group));
}

#define CHUNK_ENTRIES 128u
#define CHUNK_BYTES (256u << 10)
#define SEND_WAIT_MS 20u
#define RESEND_MIN_MS 1000u
#define RESEND_MAX_MS 4000u

/* payload_to_send() is entry_cache_payload(), but returns LOOM_E_BUSY instead of waiting for a
 * stalled disk with the group's lock held. The engine sends the entry again later. */
static int payload_to_send(struct group *group, uint64_t index, struct loom_slice *ret,
                           struct error *error)
{
    struct entry_cache *cache = &group->member->cache;
    const struct cached_entry *at = entry_cache_at(cache, index);

    if (at->payload == NULL && at->bytes > 0 && LOAD_RELAXED(group->wal_node->disk_stalled))
        return LOOM_E_BUSY;
    return entry_cache_try_payload(cache, group->wal_node->log, group->index, index, SEND_WAIT_MS,
                                   ret, error);
}

/* post_chunk() sends one AppendEntries message with the n cached entries that follow the entry
 * (index, term). It returns false if the message is lost. */
static bool post_chunk(struct group *group, const struct raft_message *message, uint64_t index,
                       uint64_t term, uint32_t n)
{
    struct entry_cache *cache = &group->member->cache;
    struct raft_message chunk = *message;
    char head[MESSAGE_HEAD_MAX], heads[CHUNK_ENTRIES][MESSAGE_ENTRY_HEAD];
    struct loom_slice parts[1 + 2 * CHUNK_ENTRIES];
    struct error error;
    size_t n_parts = 1;

    chunk.append.prev_index = index;
    chunk.append.prev_term = term;
    chunk.append.n = n;
    parts[0] = slice_of(head, message_head(&chunk, clock_boot_ms(), 0, 0, head));
    for (uint32_t i = 0; i < n; i++) {
        const struct cached_entry *at = entry_cache_at(cache, index + 1 + i);

        message_entry_head(at->term, at->type, at->bytes, heads[i]);
        parts[n_parts++] = slice_of(heads[i], MESSAGE_ENTRY_HEAD);
        int rc = payload_to_send(group, index + 1 + i, &parts[n_parts++], &error);

        if (rc == 0) continue;
        if (rc != LOOM_E_BUSY)
            LOG_WARN("cluster", "cannot send Raft entries to a peer: %s", error.text);
        return false;
    }
    return outbox_post(group, message->peer, parts, n_parts);
}

/* chunk_length() returns how many of the n entries from index on fit into one message. An entry
 * that is only on disk is sent alone, because such entries share one read buffer. */
static uint32_t chunk_length(const struct entry_cache *cache, uint64_t index, uint32_t n)
{
    uint64_t bytes = 0;
    uint32_t i = 0;

    for (; i < n && i < CHUNK_ENTRIES; i++) {
        const struct cached_entry *at = entry_cache_at(cache, index + i);
        bool on_disk = at->payload == NULL && at->bytes > 0;

        bytes += at->bytes;
        if (i > 0 && (on_disk || bytes > CHUNK_BYTES)) break;
        if (on_disk) return 1;
    }
    return i;
}

/* count_already_sent() returns how many of the message's entries have already been sent to the
 * peer.
 *
 * The engine may send unacknowledged entries again with every heartbeat, as if they had been lost.
 * A connection loses nothing while it stays open, so these duplicates are suppressed. Otherwise a
 * member with a slow or full disk would overload its leader. Entries that the member has dropped,
 * for example for lack of memory, are sent again after a pause. */
static uint32_t count_already_sent(struct sent *sent, const struct peer *peer,
                                   const struct raft_message *message, uint64_t now_ms)
{
    uint64_t first = message->append.prev_index + 1, last = first + message->append.n - 1;
    uint64_t connection_id = LOAD_RELAXED(peer->connection_id);
    bool again = sent->connection_id == connection_id && sent->term == message->term &&
                 first >= sent->first && first <= sent->last;
    uint64_t until = sent->last < last ? sent->last : last;

    if (again && now_ms < sent->ms + sent->pause_ms) {
        if (last > sent->last) sent->last = last;
        return (uint32_t)(until - first + 1);
    }
    bool continues_range = sent->connection_id == connection_id && sent->term == message->term &&
                           first == sent->last + 1;

    if (!again && continues_range) {
        sent->last = last;
        return 0;
    }
    uint32_t pause_ms = again && first == sent->first ? 2 * sent->pause_ms : RESEND_MIN_MS;

    *sent = (struct sent){.connection_id = connection_id,
                          .term = message->term,
                          .first = first,
                          .last = last,
                          .ms = now_ms,
                          .pause_ms = pause_ms < RESEND_MAX_MS ? pause_ms : RESEND_MAX_MS};
    return 0;
}

static void post_append(struct group *group, const struct peer *peer,
                        const struct raft_message *message)
{
    struct entry_cache *cache = &group->member->cache;
    uint64_t index = message->append.prev_index, term = message->append.prev_term;
    uint32_t left = message->append.n;

    if (left > 0 && (!entry_cache_has(cache, index + 1) || !entry_cache_has(cache, index + left))) {
        LOG_WARN("cluster",
                 "cannot send Raft entries of group %u: entries %" PRIu64 " to %" PRIu64
                 " are needed, but only %" PRIu64 " to %" PRIu64 " are available",
                 group->index, index + 1, index + left, cache->first, cache->last);
        return;
    }
    struct sent *sent = &group->member->outbox.sent[peer->index];
    uint32_t n_known = left > 0 ? count_already_sent(sent, peer, message, clock_boot_ms()) : 0;

    if (n_known > 0 && n_known < left) {
        index += n_known;
        term = entry_cache_at(cache, index)->term;
    }
    left -= n_known; /* If all entries were sent already, the message becomes a heartbeat. */
    do {
        uint32_t n = left > 0 ? chunk_length(cache, index + 1, left) : 0;

        /* The peer rejects this heartbeat after it has read the queue, and so requests the rest. */
        if (n > 0 && link_out_is_backlogged(peer->out, entry_cache_at(cache, index + 1)->bytes)) {
            post_chunk(group, message, index + left, entry_cache_at(cache, index + left)->term, 0);
            sent->connection_id = 0;
            return;
        }
        /* The peer would reject the remaining entries after a gap. */
        if (!post_chunk(group, message, index, term, n)) {
            sent->connection_id = 0;
            return;
        }
        index += n;
        left -= n;
        if (left > 0) term = entry_cache_at(cache, index)->term;
    } while (left > 0);
}

void member_send(struct group *group, const struct raft_message *message)
{
    const struct member *m = group->member;
    const struct peer *peer = peer_of_id(cluster_of(group), message->peer);
    char head[MESSAGE_HEAD_MAX];

    /* Without a link, the message is treated as lost in transit. */
    if (!peer_is_linked(peer)) return;
    if (message->kind == RAFT_INSTALL) {
        hooks_of(group)->send_snapshot(cluster_of(group), group, message);
    } else if (group->depth > 0 && raft_has_first_entry(message)) {
        /* A new member must not replay a split, because it may already hold the child. */
        hooks_of(group)->send_snapshot(cluster_of(group), group,
                                       &(struct raft_message){RAFT_INSTALL, message->peer,
                                                              message->term,
                                                              .install = {.last_index = 1}});
    } else if (message->kind == RAFT_APPEND) {
        post_append(group, peer, message);
    } else {
        uint64_t clock_ms = message->kind == RAFT_TIMEOUT_NOW ? group_timestamp(group, 0) : 0;
        const struct loom_slice part = slice_of(
            head, message_head(message, clock_ms, m->lease.echo.term, m->lease.echo.ms, head));

        outbox_post(group, message->peer, &part, 1);
    }
}

void member_add_job(struct group *group, enum member_job job)
{
    group->member->jobs |= job;
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE);
    worker_wake(group);
}
