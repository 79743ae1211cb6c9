/* steer.c - what this node knows of all groups, and says of those it leads; see steer.h.
 *
 * Everything here is retried: a step that the engine refuses, a message that is lost, a leader that
 * is gone.  What is decided follows from the registry and from the groups' own configurations, so
 * whoever leads next goes on where the last one stopped.
 */
#include "core/replica/steer.h"

#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"

#define REMOVED_EVERY_MS 10000u
#define HOLD_MS 600000u
#define REPORT_BYTES (16 + CLUSTER_GROUPS_MAX * (12 + 8 * STEER_MEMBERS_MAX))

int steer_open(struct cluster *c, struct error *error)
{
    struct steer *s = c->steer = mem_zalloc(MEM_OTHER, sizeof *s);

    c->members = mem_zalloc(MEM_OTHER, sizeof *c->members);
    if (s != NULL) s->applied = mem_zalloc(MEM_OTHER, sizeof *s->applied);
    if (s != NULL) s->incoming = mem_zalloc(MEM_OTHER, sizeof *s->incoming);
    if (s == NULL || c->members == NULL || s->applied == NULL || s->incoming == NULL)
        return error_set(error, LOOM_E_NOMEM, "no memory for the cluster's members");
    registry_read(c);
    steer_news(c);
    return 0;
}

void steer_close(struct cluster *c)
{
    if (c->steer != NULL) {
        mem_free(MEM_OTHER, c->steer->applied);
        mem_free(MEM_OTHER, c->steer->incoming);
    }
    mem_free(MEM_OTHER, c->steer);
    mem_free(MEM_OTHER, c->members);
    c->steer = NULL;
    c->members = NULL;
}

void steer_news(struct cluster *c)
{
    __atomic_store_n(&c->removed, members_state(c->members, c->replica->self) == MEMBER_REMOVED,
                     __ATOMIC_RELEASE);
    __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
}

bool cluster_is_removed(const struct cluster *c)
{
    return __atomic_load_n(&c->removed, __ATOMIC_ACQUIRE) && form_state(c) == FORM_FORMED;
}

/* Who has no room for changes would refuse them for everybody, if it led. */
bool steer_drained(const struct cluster *c)
{
    return METRIC_READ(c->steer->drained) || !log_accepts(c->replica->log);
}

/* ---- where groups belong --------------------------------------------------------------------- */

uint32_t steer_wants(const struct cluster *c, uint32_t group, const uint64_t **ret)
{
    const struct steer *s = c->steer;

    if (s->placed_epoch == 0) return 0;
    *ret = group == c->replica->n_groups ? s->metadata : s->ring.members[group];
    return group == c->replica->n_groups ? s->n_metadata : s->ring.n_members;
}

uint64_t steer_home(const struct cluster *c, uint32_t group)
{
    const struct steer *s = c->steer;

    if (s->placed_epoch == 0) return 0;
    if (group < c->replica->n_groups) return s->leaders[group];
    return s->n_metadata > 0 ? s->metadata[0] : 0;
}

/* place - once for each registry.  Not while it is being made: it names some of the founders only,
 * and the others would lose their groups. */
static void place(struct cluster *c)
{
    struct steer *s = c->steer;
    const struct founding *founding = form_founding(c);
    struct error error;
    bool whole = founding != NULL && founding->n > 0;
    int n = 0;

    pthread_mutex_lock(&c->lock);
    if (s->placed_epoch != c->members->epoch) {
        s->placed_epoch = 0;
        for (uint32_t i = 0; whole && i < founding->n; i++)
            whole = members_state(c->members, founding->all[i].id) != MEMBER_UNKNOWN ||
                    c->members->n_removed == MEMBERS_REMOVED_MAX;
        whole = whole && c->members->n_groups == c->replica->n_groups;
        if (whole && members_ring(c->members, &s->ring, &error) == 0)
            n = members_place(c->members, c->replica->n_groups, s->metadata, RING_REPLICAS_MAX,
                              &error);
        if (n > 0) {
            ring_leaders(&s->ring, s->leaders);
            s->n_metadata = (uint32_t)n;
            s->placed_epoch = c->members->epoch;
        }
    }
    pthread_mutex_unlock(&c->lock);
}

/* is_fresh - nobody who is linked knows a newer registry. */
static bool is_fresh(struct cluster *c)
{
    uint32_t n = __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE);

    for (uint32_t i = 0; i < n; i++)
        if (c->peers[i].linked && c->peers[i].members_epoch > c->steer->placed_epoch) return false;
    return c->steer->placed_epoch > 0;
}

/* ---- the turn -------------------------------------------------------------------------------- */

void steer_broadcast(struct cluster *c, const struct pack *p, const char *from)
{
    const struct slice part = slice_of(from, pack_done(p, from));
    uint32_t n = __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE);

    for (uint32_t i = 0; part.bytes > 0 && i < n; i++)
        peer_send(&c->peers[i], LINK_STEER, LINK_STREAM_CONTROL, &part, 1);
}

static void note_report(struct cluster *c, uint64_t from, struct unpack *u, uint64_t now_ms)
{
    uint64_t epoch = unpack_u64(u);

    pthread_mutex_lock(&c->lock);
    for (uint32_t n = unpack_u16(u); n > 0 && !u->bad; n--) {
        struct report report = {.heard_ms = now_ms, .epoch = epoch, .from = from};
        uint32_t group = unpack_u16(u);

        report.term = unpack_u64(u);
        report.done = unpack_u8(u) != 0;
        report.n = unpack_u8(u);
        if (report.n > STEER_MEMBERS_MAX || group >= c->n_all) break;
        for (uint32_t i = 0; i < report.n; i++) report.ids[i] = unpack_u64(u);
        if (!u->bad && report.term >= c->steer->reports[group].term)
            c->steer->reports[group] = report;
    }
    pthread_mutex_unlock(&c->lock);
}

static void report(struct cluster *c, uint64_t now_ms)
{
    struct steer *s = c->steer;
    char *at;
    size_t bytes;

    if (now_ms < s->next_report_ms) return;
    s->next_report_ms = now_ms + STEER_REPORT_MS;
    at = mem_alloc(MEM_BUFFER, REPORT_BYTES);
    if (at == NULL) return;
    at[0] = STEER_REPORT;
    bytes = shift_report(c, now_ms, at + 1, REPORT_BYTES - 1);
    if (bytes > 0) {
        struct unpack u = unpack_of(slice_of(at + 1, bytes));
        const struct pack p = {at + 1 + bytes, at + REPORT_BYTES, false};

        note_report(c, c->replica->self, &u, now_ms);
        steer_broadcast(c, &p, at);
    }
    mem_free(MEM_BUFFER, at);
}

/* check_file - what was read at the start may be of another cluster, if somebody copies files. */
static void check_file(struct cluster *c)
{
    c->steer->checked = true;
    pthread_mutex_lock(&c->lock);
    if (memcmp(c->members->cluster, form_cluster_id(c), 16) != 0 && c->members->epoch > 0)
        *c->members = *c->steer->applied;
    steer_news(c);
    pthread_mutex_unlock(&c->lock);
}

/* say_removed - so that somebody who looks at this node's log understands it. */
static void say_removed(struct cluster *c, uint64_t now_ms)
{
    if (now_ms < c->steer->next_removed_ms || !cluster_is_removed(c)) return;
    c->steer->next_removed_ms = now_ms + REMOVED_EVERY_MS;
    LOG_ERROR("cluster", "%s: %s", c->replica->dir, CLUSTER_REMOVED);
}

void steer_turn(struct cluster *c, uint64_t now_ms)
{
    struct steer *s = c->steer;

    if (form_state(c) != FORM_FORMED) return;
    if (!s->checked) check_file(c);
    registry_turn(c, now_ms);
    if (now_ms < s->next_ms) return;
    s->next_ms = now_ms + STEER_EVERY_MS;
    place(c);
    report(c, now_ms);
    registry_save(c, now_ms);
    say_removed(c, now_ms);
    if (!is_fresh(c)) return;
    shift_turn(c, now_ms);
    shift_forget(c, now_ms);
}

/* ---- what others say ------------------------------------------------------------------------- */

static int members_heard(struct cluster *c, struct peer *peer, struct slice payload,
                         struct error *error)
{
    struct members *m = c->steer->incoming;
    const uint8_t *ours = form_state(c) == FORM_FORMED ? form_cluster_id(c) : peer->cluster_id;

    if (peer->form != FORM_FORMED) return 0;
    if (members_decode(payload, m, error) != 0) {
        error->code = LOOM_E_INVALID;
        return LOOM_E_INVALID;
    }
    if (memcmp(m->cluster, ours, 16) != 0) return 0;
    pthread_mutex_lock(&c->lock);
    if (m->epoch > c->members->epoch || memcmp(m->cluster, c->members->cluster, 16) != 0) {
        *c->members = *m;
        steer_news(c);
    }
    pthread_mutex_unlock(&c->lock);
    return 0;
}

static void drain(struct cluster *c, bool on)
{
    if (METRIC_READ(c->steer->drained) != on)
        LOG_INFO("cluster",
                 on ? "this node is to lead nothing" : "this node may lead groups again");
    METRIC_SET(c->steer->drained, on);
    __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
}

static void steer_message(struct cluster *c, struct peer *peer, struct unpack *u, uint64_t now_ms)
{
    uint8_t kind = unpack_u8(u);
    uint32_t group;

    switch (kind) {
    case STEER_PROPOSE: registry_proposed(c, unpack_rest(u)); return;
    case STEER_REPORT: note_report(c, peer->id, u, now_ms); return;
    case STEER_DRAIN: drain(c, unpack_u8(u) != 0); return;
    case STEER_REBALANCE: METRIC_SET(c->steer->rebalance, 1); return;
    case STEER_STAND: takeover_heard(c, peer, u, now_ms); return;
    default: break;
    }
    group = unpack_u16(u);
    if (u->bad || group >= c->n_all) return;
    switch (kind) {
    case STEER_BARRIER: barrier_asked(c, peer, group, unpack_u64(u)); break;
    case STEER_BARRIER_AT: barrier_heard(c, group, u); break;
    case STEER_ASK: shift_asked(c, peer, group, unpack_u64(u)); break;
    case STEER_GONE: shift_gone(c, group, unpack_u64(u), now_ms); break;
    case STEER_TRANSFER: METRIC_SET(c->steer->shifts[group].wish, unpack_u64(u)); break;
    case STEER_HOLD: c->steer->shifts[group].hold_until_ms = now_ms + HOLD_MS; break;
    default: break; /* of a later version */
    }
}

int steer_heard(struct cluster *c, struct peer *peer, uint8_t kind, struct slice payload,
                uint64_t now_ms, struct error *error)
{
    struct unpack u = unpack_of(payload);

    if (kind == LINK_MEMBERS) return members_heard(c, peer, payload, error);
    if (form_state(c) == FORM_FORMED) steer_message(c, peer, &u, now_ms);
    return 0;
}
