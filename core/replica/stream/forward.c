/* forward.c - commands for a group that another node leads go there, and their answers come back.
 *
 * A batch is what one turn of one thread had for the group.  What becomes of it there:
 * forward_in.c.
 *
 * What becomes of commands that are not answered: when the link is lost, and after long, what reads
 * is tried again; what changes something may have happened, and its client is told so.  When the
 * group is led elsewhere meanwhile, what reads goes there at once; the rest is waited for as long
 * as for a leader.
 */

#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/command/transaction_log.h"
#include "core/replica/stream/forward.h"

#define CLUSTER_FORWARDS_MAX 1024u /* batches under way to one peer */
#define ANSWER_MS 10000u           /* without an answer a batch waits so long, or cluster.wait */
#define LOOK_MS 20u                /* between two looks at what is not answered */

/* What was sent and waits for its answer. */
struct forward_batch {
    struct forward_batch *next;
    uint64_t id, sent_ms;
    struct forward_way way;
    uint32_t group, n;
    uint32_t n_answered;     /* many answers come in several messages */
    struct loom_blob *large; /* the answer that is coming in chunks: whose, how much of it */
    uint32_t large_request, large_bytes;
    struct request *requests[]; /* NULL: it did not wait for this answer */
};

static void free_batch(struct forward_batch *batch)
{
    loom_blob_drop(batch->large);
    mem_free(MEM_CONN, batch);
}

/* take_requests - those that wait for this answer; group: only those that may be tried again at
 * once.
 */
static struct request *take_requests(struct forward_batch *batch, const struct group *group,
                                     uint32_t *ret_n)
{
    struct request_list taken = {NULL, &taken.first};

    *ret_n = 0;
    for (uint32_t i = 0; i < batch->n; i++) {
        struct request *request = batch->requests[i];

        if (request == NULL) continue;
        if (group != NULL && (request->logged || !away_may_repeat(group, request))) continue;
        batch->requests[i] = NULL;
        request_list_add(&taken, request);
        ++*ret_n;
    }
    return taken.first;
}

/* ---- sending --------------------------------------------------------------------------------- */

/* batch_enlist - the newest first: reroute_reads() relies on it. */
static void batch_enlist(struct peer *peer, struct forward_batch *batch)
{
    struct forward_batch **at = &peer->forwards;

    pthread_mutex_lock(&peer->forward_lock);
    while (*at != NULL && (*at)->id > batch->id) at = &(*at)->next;
    batch->next = *at;
    *at = batch;
    METRIC_SET(peer->n_forwards, peer->n_forwards + 1);
    pthread_mutex_unlock(&peer->forward_lock);
}

static struct forward_batch *batch_delist(struct peer *peer, uint64_t id)
{
    struct forward_batch **at = &peer->forwards, *batch;

    pthread_mutex_lock(&peer->forward_lock);
    while (*at != NULL && (*at)->id != id) at = &(*at)->next;
    batch = *at;
    if (batch != NULL) {
        *at = batch->next;
        METRIC_SET(peer->n_forwards, peer->n_forwards - 1);
    }
    pthread_mutex_unlock(&peer->forward_lock);
    return batch;
}

static bool may_send(struct peer *peer, uint64_t now_ms)
{
    bool may;

    pthread_mutex_lock(&peer->forward_lock);
    may = peer->n_forwards < CLUSTER_FORWARDS_MAX && breaker_allows(&peer->breaker, now_ms);
    pthread_mutex_unlock(&peer->forward_lock);
    return may && !link_out_full(peer->out);
}

/* batch_send - false: it is not under way, and the caller's. */
static bool batch_send(const struct cluster *c, struct peer *peer, struct forward_batch *batch)
{
    struct record_buffer b = {0};
    char *head = mem_alloc(MEM_BUFFER, FORWARD_HEAD_BYTES + (size_t)batch->n * (1 + 8)), *flags,
         *end;

    if (head == NULL) return false;
    flags = le_put(le_put(le_put(head, batch->id, 8), batch->way.term, 8), batch->n, 4);
    end = flags + batch->n;
    record_begin(&b, 0);
    for (uint32_t i = 0; i < batch->n; i++) {
        const struct request *r = batch->requests[i];

        flags[i] =
            (char)((r->no_touch ? FORWARD_NO_TOUCH : 0) | (r->follows ? FORWARD_FOLLOWS : 0) |
                   (r->proto == 3 ? FORWARD_PROTO3 : 0) | FORWARD_TIMED);
        if (r->tracks && protocol_in_force(c, PROTOCOL_3)) {
            flags[i] |= FORWARD_NAMED;
            end = le_put(end, r->client, 8);
        }
        request_encode(r, true, &b);
    }
    bool sent = !b.failed;
    const struct slice parts[] = {slice_of(head, (size_t)(end - head)), slice_of(b.at, b.bytes)};
    uint16_t stream = (uint16_t)(LINK_STREAM_FORWARD + batch->group);
    uint64_t id = batch->id;

    if (sent) batch_enlist(peer, batch);
    /* If it is not there any more, its link was lost meanwhile, and so its requests are told. */
    if (sent && !peer_send(peer, LINK_FORWARD, stream, parts, 2))
        sent = batch_delist(peer, id) == NULL;
    mem_free(MEM_BUFFER, head);
    record_free(&b);
    return sent;
}

struct request *forward_send(struct submit_queue *queue, struct peer *peer, uint32_t group,
                             const struct forward_way *way, struct request *requests)
{
    struct cluster *c = queue->replica->cluster;
    uint64_t now_ms = clock_boot_ms();
    struct forward_batch *batch;
    uint32_t n = request_count(requests), n_left = 0;

    if (!may_send(peer, now_ms)) return requests;
    batch = mem_alloc(MEM_CONN, sizeof *batch + n * sizeof(struct request *));
    if (batch == NULL) return requests;
    *batch = (struct forward_batch){.id = __atomic_add_fetch(&c->next_batch, 1, __ATOMIC_RELAXED),
                                    .sent_ms = now_ms,
                                    .way = *way,
                                    .group = group,
                                    .n = n};
    for (struct request *request = requests; request != NULL; request = request->next)
        batch->requests[n_left++] = request;
    if (!batch_send(c, peer, batch)) { /* some of them may have found another way already */
        requests = take_requests(batch, NULL, &n_left);
        free_batch(batch);
        return requests;
    }
    __atomic_fetch_add(&c->n_forwards, n, __ATOMIC_RELAXED);
    __atomic_fetch_add(&peer->n_forwarded, n, __ATOMIC_RELAXED);
    cluster_wake(c);
    return NULL;
}

/* ---- what came back -------------------------------------------------------------------------- */

static void deliver_reply(struct cluster *c, struct request *request, const char *at, size_t bytes)
{
    struct reply *reply = &c->queue->reply;

    reply_begin(reply, request->proto, 0);
    reply_raw(reply, at, bytes);
    request_keep_reply(request, reply);
    request_deliver(c->queue, request);
}

/* read_replies - each request up to end gets its own.  false: the message is too short; the rest
 * are left. */
static bool read_replies(struct cluster *c, struct forward_batch *batch, uint32_t end,
                         struct slice in)
{
    struct request_list not_taken = {NULL, &not_taken.first};
    uint32_t n = 0, i = batch->n_answered;
    size_t at = 12;

    for (; i < end; i++) {
        struct request *request = batch->requests[i];

        if (in.bytes - at < 5 || le_get(in.at + at + 1, 4) > in.bytes - at - 5) break;
        size_t bytes = le_get(in.at + at + 1, 4);
        bool timed = in.at[at] & FORWARD_TIMED;
        int how = in.at[at] & ~FORWARD_TIMED;

        if (timed && bytes < FORWARD_TIME_BYTES) break;
        if (timed && request != NULL) request->took_ns = le_get(in.at + at + 5, FORWARD_TIME_BYTES);
        at += 5 + bytes;
        if (timed) bytes -= FORWARD_TIME_BYTES;
        if (request == NULL || how == FORWARD_IN_CHUNKS) continue;
        batch->requests[i] = NULL;
        n++;
        if (how == FORWARD_ANSWERED) deliver_reply(c, request, in.at + at - bytes, bytes);
        else request_list_add(&not_taken, request);
    }
    if (n > 0) away_return(cluster_group_at(c, batch->group), batch->way.way, n, not_taken.first);
    batch->n_answered = i;
    return i == end && at == in.bytes;
}

/* deliver_large_reply - the last chunk has come. */
static void deliver_large_reply(struct cluster *c, struct forward_batch *batch)
{
    struct request *request = batch->requests[batch->large_request];

    batch->requests[batch->large_request] = NULL;
    reply_begin(&c->queue->reply, request->proto, 0);
    reply_relay(&c->queue->reply, batch->large);
    request_keep_reply(request, &c->queue->reply);
    request_deliver(c->queue, request);
    away_return(cluster_group_at(c, batch->group), batch->way.way, 1, NULL);
}

/* read_chunk - false: it is none.  After a gap, or without memory, the answer counts as lost. */
static bool read_chunk(struct cluster *c, struct forward_batch *batch, struct slice in)
{
    struct unpack u = unpack_of(slice_of(in.at + 12, in.bytes - 12));
    uint32_t i = unpack_u32(&u), bytes = unpack_u32(&u), offset = unpack_u32(&u);
    struct slice chunk = unpack_rest(&u);

    if (chunk.bytes == 0 || i >= batch->n || bytes > LINK_MESSAGE_MAX ||
        offset + chunk.bytes > bytes)
        return false;
    if (batch->requests[i] == NULL) return true;
    if (offset == 0 && (batch->large == NULL || batch->large_request != i)) {
        loom_blob_drop(batch->large);
        batch->large = blob_new(bytes);
        batch->large_request = i;
        batch->large_bytes = 0;
    }
    if (batch->large == NULL || batch->large_request != i || batch->large_bytes != offset)
        return true;
    if (batch->large->bytes != bytes) return false;
    memcpy(loom_blob_at(batch->large) + offset, chunk.at, chunk.bytes);
    batch->large_bytes += (uint32_t)chunk.bytes;
    if (batch->large_bytes == bytes) deliver_large_reply(c, batch);
    return true;
}

static bool is_answered(const struct forward_batch *batch)
{
    for (uint32_t i = 0; i < batch->n; i++)
        if (batch->requests[i] != NULL) return false;
    return true;
}

/* batch_give_up - the peer will not say what became of these. */
static void batch_give_up(struct cluster *c, struct forward_batch *batch)
{
    struct group *group = cluster_group_at(c, batch->group);
    struct request_list reads = {NULL, &reads.first};
    uint32_t n;

    for (struct request *lost = take_requests(batch, NULL, &n); lost != NULL;) {
        struct request *request = request_pop(&lost);

        if (request->logged) request_fail_uncertain(c->queue, request);
        else if (!away_may_repeat(group, request)) request_fail_overtaken(c->queue, request);
        else request_list_add(&reads, request);
    }
    if (n > 0) away_return(group, batch->way.way, n, reads.first);
    free_batch(batch);
}

int forward_replied(struct cluster *c, struct peer *peer, struct slice in, uint64_t now_ms,
                    struct error *error)
{
    struct forward_batch *batch;

    if (in.bytes < 12) return error_set(error, LOOM_E_INVALID, "a reply of %zu bytes", in.bytes);
    batch = batch_delist(peer, le_get(in.at, 8));
    if (batch == NULL) return 0; /* given up meanwhile */
    pthread_mutex_lock(&peer->forward_lock);
    breaker_success(&peer->breaker, now_ms);
    pthread_mutex_unlock(&peer->forward_lock);
    uint64_t n = le_get(in.at + 8, 4);

    if (n > batch->n - batch->n_answered ||
        !(n == 0 ? read_chunk(c, batch, in)
                 : read_replies(c, batch, batch->n_answered + (uint32_t)n, in))) {
        batch_give_up(c, batch);
        return error_set(error, LOOM_E_INVALID, "a reply that does not fit what was asked");
    }
    if (is_answered(batch)) {
        free_batch(batch);
        return 0;
    }
    batch->sent_ms = now_ms; /* the rest is on its way */
    batch_enlist(peer, batch);
    return 0;
}

/* What is looked for among those that are not answered. */
struct forward_scan {
    struct cluster *c;
    struct peer *peer;
    uint64_t now_ms;
    bool all; /* the link is lost */
    struct leader_hint leaders[CLUSTER_GROUPS_MAX];
};

/* is_moved - the peer does not lead the group any more, or says nothing. */
static bool is_moved(const struct forward_scan *scan, const struct forward_batch *batch)
{
    const struct leader_hint *leader = &scan->leaders[batch->group];

    return leader->id != scan->peer->id || leader->term != batch->way.term ||
           !peer_reachable(scan->peer);
}

static bool is_over(const struct forward_scan *scan, const struct forward_batch *batch)
{
    uint64_t wait_ms = scan->c->settings.wait_ms;

    if (scan->all) return true;
    return scan->now_ms > batch->sent_ms + wait_ms &&
           (scan->now_ms > batch->sent_ms + ANSWER_MS || is_moved(scan, batch));
}

/* give_up_overdue - batches that will not be answered. */
static void give_up_overdue(const struct forward_scan *scan)
{
    struct forward_batch **at = &scan->peer->forwards, *taken = NULL;

    pthread_mutex_lock(&scan->peer->forward_lock);
    while (*at != NULL) {
        struct forward_batch *batch = *at;

        if (!is_over(scan, batch)) {
            at = &batch->next;
            continue;
        }
        *at = batch->next;
        batch->next = taken;
        taken = batch;
        METRIC_SET(scan->peer->n_forwards, scan->peer->n_forwards - 1);
        breaker_failure(&scan->peer->breaker, scan->now_ms);
    }
    pthread_mutex_unlock(&scan->peer->forward_lock);
    for (struct forward_batch *next; taken != NULL; taken = next) {
        next = taken->next;
        batch_give_up(scan->c, taken);
    }
}

/* reroute_reads - what reads and is with a peer that does not lead any more; the next batch of
 * those before id.  0: there is none. */
static uint64_t reroute_reads(const struct forward_scan *scan, uint64_t id)
{
    struct group *group = NULL;
    struct request *reads = NULL;
    uint64_t way = 0;
    uint32_t n = 0;

    pthread_mutex_lock(&scan->peer->forward_lock);
    for (struct forward_batch *batch = scan->peer->forwards; batch != NULL && n == 0;
         batch = batch->next) {
        if (batch->id >= id || !is_moved(scan, batch)) continue;
        group = cluster_group_at(scan->c, batch->group);
        reads = take_requests(batch, group, &n);
        way = batch->way.way;
        id = batch->id;
    }
    pthread_mutex_unlock(&scan->peer->forward_lock);
    if (n == 0) return 0;
    away_return(group, way, n, reads);
    return id;
}

void forward_lost(struct cluster *c, struct peer *peer)
{
    const struct forward_scan scan = {.c = c, .peer = peer, .now_ms = clock_boot_ms(), .all = true};

    give_up_overdue(&scan);
}

void forward_turn(struct cluster *c, uint64_t now_ms)
{
    struct forward_scan scan = {.c = c, .now_ms = now_ms};

    if (now_ms < c->next_look_ms) return;
    c->next_look_ms = now_ms + LOOK_MS;
    pthread_mutex_lock(&c->lock);
    memcpy(scan.leaders, c->leaders, sizeof scan.leaders);
    pthread_mutex_unlock(&c->lock);
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) {
        scan.peer = &c->peers[i];
        if (METRIC_READ(scan.peer->n_forwards) == 0) continue;
        give_up_overdue(&scan);
        for (uint64_t id = UINT64_MAX; id != 0;) id = reroute_reads(&scan, id);
    }
}
