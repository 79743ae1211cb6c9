/* member.c - one group on one node of a cluster: what the engine says is done, what is durable is
 * told to it, what is committed is applied.
 *
 *   submit, receive, tick, persisted -> adapter -> member_handle_ready(): log, queue, messages
 *                                               -> member_advance(): durable, apply, reads
 *
 * The cache (cache.h) holds the group's log.  The queue holds only entries that clients of this
 * node wait for, with their requests; everything else is applied from its payload.
 */
#include "core/replica/cluster_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/random.h"

#define CACHE_BYTES (8u << 20) /* of payloads, per group; an only one has more */
#define FRAMES_AT_ONCE 64u     /* in one bundle of the log */
#define BUNDLE_BYTES (1u << 20)
#define IN_FLIGHT_MAX 1024u /* entries proposed and not committed */
#define VOTERS_MIN 1u       /* operators may shrink a cluster; see loomctl cluster */

static struct cluster *cluster_of(const struct group *group) { return group->replica->cluster; }

/* ---- opening --------------------------------------------------------------------------------- */

static int open_adapter(struct group *group, const struct adapter_boot *boot,
                        struct adapter_update *update, struct error *error)
{
    struct replica *r = group->replica;
    const struct cluster_settings *s = &r->cluster->settings;
    uint32_t seed = (uint32_t)r->self;
    struct adapter_settings settings = {.group = group->index,
                                        .self = r->self,
                                        .election_ms = s->election_ms,
                                        .heartbeat_ms = s->heartbeat_ms,
                                        .voters_min = VOTERS_MIN};
    int rc;

    random_entropy(&seed, sizeof seed);
    settings.seed = seed;
    snprintf(settings.address, sizeof settings.address, "%s", r->node_id);
    rc = adapter_open(&settings, &group->adapter, error);
    if (rc == 0) rc = adapter_start(group->adapter, boot, group_now_ms(), update, error);
    return rc;
}

static struct member *member_new(struct group *group, struct error *error)
{
    struct member *m = mem_zalloc(MEM_OTHER, sizeof *m);

    if (m != NULL) m->applier = applier_open(group->replica->store, error);
    if (m == NULL || m->applier == NULL) {
        mem_free(MEM_OTHER, m);
        error_set(error, LOOM_E_NOMEM, "no memory for group %u", group->index);
        return NULL;
    }
    cache_init(&m->cache, CACHE_BYTES * (group->replica->n_groups == 1 ? 4 : 1));
    m->held_last = &m->held;
    m->reads.last = &m->reads.first;
    m->metadata = group->index == group->replica->n_groups;
    return m;
}

static int fill_cache(struct member *m, const struct member_boot *boot, struct error *error)
{
    cache_reset(&m->cache, boot->boot.snapshot_index);
    for (uint64_t i = 0; i < boot->boot.n_entries; i++) {
        const struct adapter_entry *e = &boot->boot.entries[i];
        int rc = cache_append(&m->cache, e->term, (uint8_t)e->type, e->payload, boot->positions[i],
                              boot->bundles[i]);

        if (rc != 0) return error_set(error, rc, "no memory for the log of a group");
    }
    return 0;
}

static void look_at_config(struct group *group)
{
    struct member *m = group->member;
    struct adapter_config config;
    bool belongs = false;

    m->n_voters = 0;
    m->votes = false;
    adapter_config_now(group->adapter, &config);
    for (uint32_t i = 0; i < config.n; i++) {
        bool self = config.members[i].id == group->replica->self;

        if (self) belongs = true;
        if (config.members[i].role != ADAPTER_VOTER) continue;
        if (self) m->votes = true;
        else m->voters[m->n_voters++] = config.members[i].id;
    }
    __atomic_store_n(&m->belongs, belongs, __ATOMIC_RELAXED);
    __atomic_store_n(&m->sole_voter, m->votes && m->n_voters == 0, __ATOMIC_RELAXED);
}

int member_open(struct group *group, const struct member_boot *boot, struct error *error)
{
    struct member *m = group->member != NULL ? group->member : member_new(group, error);
    struct adapter_update update;
    int rc;

    if (m == NULL) return LOOM_E_NOMEM;
    if (!group->member) __atomic_store_n(&group->member, m, __ATOMIC_RELEASE); /* read unlocked */
    rc = fill_cache(m, boot, error);
    if (rc != 0) return rc;
    group->last_index = m->cache.last;
    group->applied = boot->applied;
    m->applied_term = boot->applied_term;
    m->vote = boot->boot.vote;
    m->started_ms = group_now_ms();
    rc = open_adapter(group, &boot->boot, &update, error);
    if (rc != 0) return rc;
    group->commit = boot->commit > update.commit ? boot->commit : update.commit;
    m->hinted = group->commit;
    look_at_config(group);
    member_handle_ready(NULL, group, &update, NULL);
    __atomic_store_n(&group->waiting, 1, __ATOMIC_RELEASE); /* a sole voter's timer never rings */
    return 0;
}

int member_bootstrap(struct group *group, const struct adapter_config *config, struct error *error)
{
    struct replica *r = group->replica;
    char payload[8192];
    size_t bytes = adapter_config_encode(config, payload, sizeof payload);
    struct log_frame frames[2] = {{.kind = LOG_META, .group = group->index, .index = 0, .term = 1},
                                  {.kind = LOG_ENTRY,
                                   .type = ADAPTER_CONFIG,
                                   .group = group->index,
                                   .index = 1,
                                   .term = 1,
                                   .payload = slice_of(payload, bytes)}};
    const struct adapter_entry first = {1, 1, ADAPTER_CONFIG, slice_of(payload, bytes)};
    struct member_boot boot = {.boot = {.current_term = 1, .n_entries = 1, .entries = &first}};
    int rc = bytes > 0 ? 0
                       : error_set(error, LOOM_E_LIMIT,
                                   "group %u: a configuration of too many "
                                   "members",
                                   group->index);

    if (rc == 0 && log_append(r->log, frames, 2) == 0)
        rc = error_set(error, LOOM_E_IO, "%s: the log refuses its first entries", r->dir);
    if (rc == 0 && log_flush(r->log, 60000) != 0)
        rc = error_set(error, LOOM_E_IO, "%s: the log cannot be flushed", r->dir);
    if (rc != 0) return rc;
    boot.positions = &frames[1].position;
    boot.bundles = &frames[0].position;
    pthread_mutex_lock(&group->lock);
    adapter_close(group->adapter);
    group->adapter = NULL;
    rc = member_open(group, &boot, error);
    pthread_mutex_unlock(&group->lock);
    return rc;
}

void member_close(struct group *group)
{
    struct member *m = group->member;

    if (m == NULL) return;
    struct request *const lists[] = {reads_take(group), follower_take(&m->follower), m->parked};

    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
        for (struct request *t = lists[i], *next; t != NULL; t = next) {
            next = t->next;
            request_free(t);
        }
    member_unhold(m);
    cache_free(&m->cache);
    applier_close(m->applier);
    mem_free(MEM_OTHER, m);
    group->member = NULL;
}

bool member_leads(const struct group *group)
{
    return __atomic_load_n(&group->member->leads, __ATOMIC_RELAXED);
}

/* ---- into the log ---------------------------------------------------------------------------- */

static void write_meta(struct group *group, const struct adapter_update *update)
{
    struct log_frame frame = {
        .kind = LOG_META, .group = group->index, .index = update->vote, .term = update->term};
    struct replica *r = group->replica;

    group->member->vote = update->vote;
    group->member->meta_position = log_gather(r->log, &frame, 1);
    log_sync_soon(r->log);
}

/* void_from - another leader's entries take the place of those from index on.  That does not say
 * that ours will not happen: they may be committed yet, by a later leader that has them.  So they
 * stay in the queue until something is applied that decides it: take_entry(). */
static void void_from(struct group *group, uint64_t index)
{
    struct member *m = group->member;

    for (struct entry *e = group->head; e != NULL; e = e->next) {
        if (e->index < index || e->voided) continue;
        group_void(group, e);
        m->n_voided++;
    }
    cache_truncate(&m->cache, index);
    group->last_index = m->cache.last;
}

static bool log_bundle(struct group *group, const struct adapter_entry *entries, size_t n)
{
    struct log_frame frames[FRAMES_AT_ONCE];
    struct cache *cache = &group->member->cache;

    for (size_t i = 0; i < n; i++)
        frames[i] = (struct log_frame){.kind = LOG_ENTRY,
                                       .type = (uint8_t)entries[i].type,
                                       .group = group->index,
                                       .index = entries[i].index,
                                       .term = entries[i].term,
                                       .payload = entries[i].payload};
    if (log_gather(group->replica->log, frames, n) == 0) return false; /* the log says so itself */
    for (size_t i = 0; i < n; i++)
        if (cache_append(cache, entries[i].term, (uint8_t)entries[i].type, entries[i].payload,
                         frames[i].position, frames[0].position) != 0) {
            struct error error;

            error_set(&error, LOOM_E_NOMEM, "group %u: no memory for its log", group->index);
            member_broken(group, &error);
            return false;
        }
    return true;
}

static void take_entries(struct group *group, const struct adapter_update *update)
{
    const struct adapter_entry *entries = update->entries;
    size_t i = 0;

    if (entries[0].index <= group->last_index) void_from(group, entries[0].index);
    while (i < update->n_entries) {
        size_t n = 0, bytes = 0;

        while (i + n < update->n_entries && n < FRAMES_AT_ONCE &&
               (n == 0 || bytes + entries[i + n].payload.bytes <= BUNDLE_BYTES))
            bytes += entries[i + n++].payload.bytes;
        if (!log_bundle(group, entries + i, n)) return;
        i += n;
    }
    group->last_index = group->member->cache.last;
}

static void queue_proposed(struct group *group, const struct adapter_update *update,
                           struct entry *proposed)
{
    const struct adapter_entry *e = &update->entries[0];

    proposed->index = e->index;
    proposed->term = e->term;
    proposed->since_ms = group_now_ms();
    group_push(group, proposed);
}

/* ---- obeying --------------------------------------------------------------------------------- */

static void on_state(struct group *group)
{
    struct cluster *c = cluster_of(group);
    enum adapter_state state = adapter_state(group->adapter);
    uint64_t term = adapter_term(group->adapter);

    if (state == ADAPTER_LEADER) {
        group->member->ready_applied = 0;
        LOG_INFO("replica", "group %u: this node leads, term %" PRIu64, group->index, term);
    } else {
        __atomic_store_n(&group->member->lease_until_ms, 0, __ATOMIC_RELAXED);
    }
    __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake(c);
}

static void tell_leader(struct group *group)
{
    struct member *m = group->member;
    uint64_t id = adapter_leader(group->adapter), term = adapter_term(group->adapter);

    if (id == 0 || (id == m->hint_id && term == m->hint_term)) return;
    m->hint_id = id;
    m->hint_term = term;
    leader_heard(cluster_of(group), group->index, term, id);
    if (m->parked != NULL) cluster_wake(cluster_of(group));
}

static bool has_config(const struct adapter_update *update)
{
    for (size_t i = 0; i < update->n_entries; i++)
        if (update->entries[i].type == ADAPTER_CONFIG) return true;
    return false;
}

void member_handle_ready(struct submit_queue *queue, struct group *group,
                         const struct adapter_update *update, struct entry *proposed)
{
    struct member *m = group->member;
    bool config = update->config || (update->n_entries > 0 && has_config(update)) ||
                  (update->n_entries > 0 && update->entries[0].index <= group->last_index);

    (void)queue;
    if (update->meta) write_meta(group, update);
    if (update->n_entries > 0) take_entries(group, update);
    if (proposed != NULL) queue_proposed(group, update, proposed);
    if (update->commit > group->commit) METRIC_SET(group->commit, update->commit);
    member_count_election(group, update);
    /* Before anything is sent: whoever is told of a vote must not be told of the term before. */
    __atomic_store_n(&m->term_now, update->term, __ATOMIC_SEQ_CST);
    for (size_t i = 0; i < update->n_messages; i++) member_send(group, &update->messages[i]);
    if (update->n_messages > 0) cluster_wake(cluster_of(group));
    if (config) look_at_config(group);
    __atomic_store_n(&m->deadline_ms, update->deadline_ms, __ATOMIC_RELAXED);
    if (update->state) on_state(group);
    tell_leader(group);
}

int member_submit(struct submit_queue *queue, struct group *group, struct entry *entry)
{
    const struct adapter_entry proposed = {
        .type = ADAPTER_COMMAND, .payload = slice_of(group->buffer.at, group->buffer.bytes)};
    struct adapter_update update;
    struct error error;
    int rc;

    if (group->last_index - group->commit > IN_FLIGHT_MAX) return LOOM_E_BUSY;
    rc = adapter_submit(group->adapter, &proposed, 1, group_now_ms(), &update, &error);
    if (rc == LOOM_E_BUSY || rc == LOOM_E_STATE) return rc;
    if (rc != 0) {
        member_broken(group, &error);
        return rc;
    }
    member_handle_ready(queue, group, &update, entry);
    return 0;
}

/* ---- what comes ------------------------------------------------------------------------------ */

/* lease_of - how long a majority of voters has promised to elect nobody else: their timers were
 * started after we read our clock, for at least an election timeout. */
static void renew_lease(struct group *group)
{
    struct cluster *c = cluster_of(group);
    struct member *m = group->member;
    uint64_t times[ADAPTER_MEMBERS_MAX], term = adapter_term(group->adapter);
    uint32_t n = 0, majority = (m->n_voters + m->votes) / 2 + 1, need;

    if (!c->settings.lease || !adapter_ready(group->adapter) || m->no_lease_term == term ||
        group->applied < m->ready_applied || m->ready_applied == 0)
        return;
    for (uint32_t i = 0; i < m->n_voters; i++) {
        const struct peer *peer = peer_of_id(c, m->voters[i]);

        if (peer == NULL || m->echoes[peer->index].term != term) continue;
        uint64_t ms = m->echoes[peer->index].ms;
        uint32_t k = n++;

        for (; k > 0 && times[k - 1] < ms; k--) times[k] = times[k - 1];
        times[k] = ms;
    }
    need = majority - m->votes;
    if (need == 0 || n < need) return;
    __atomic_store_n(&m->lease_until_ms,
                     times[need - 1] + c->settings.election_ms * 9 / 10 -
                         c->settings.election_ms / 50,
                     __ATOMIC_RELAXED);
}

static void note_echo(struct group *group, const struct peer *peer, const struct message_in *in)
{
    struct member *m = group->member;

    if (in->message.kind == ADAPTER_APPEND && in->message.term >= adapter_term(group->adapter)) {
        if (in->message.term != m->echo_term) m->echo_ms = 0;
        m->echo_term = in->message.term;
        if (in->sent_ms > m->echo_ms) m->echo_ms = in->sent_ms;
    } else if (in->message.kind == ADAPTER_APPEND_RESULT) {
        if (m->echoes[peer->index].term != in->echo_term) m->echoes[peer->index].ms = 0;
        m->echoes[peer->index].term = in->echo_term;
        if (in->echo_ms > m->echoes[peer->index].ms) m->echoes[peer->index].ms = in->echo_ms;
    }
}

/* Without it: this node restarts within somebody's lease, forgets that it has promised to elect
 * nobody else, and does. */
static bool owes_a_lease(const struct group *group, const struct message_in *in, uint64_t now_ms)
{
    const struct cluster_settings *s = &cluster_of(group)->settings;

    return s->lease && in->message.kind == ADAPTER_VOTE && !in->message.vote.disrupt &&
           now_ms < group->member->started_ms + s->election_ms + s->election_ms / 20;
}

/* said_ms - when the leader sent this, by our clock.  How far apart the two are, but for 1 ms in a
 * second, shows the fastest message.  Without it: what is heard late counts as news. */
static uint64_t said_ms(struct apart *apart, const struct message_in *in, uint64_t now_ms)
{
    uint64_t ms = now_ms - in->sent_ms, most_ms = apart->ms + (now_ms - apart->since_ms) / 1000;

    if (apart->term == in->message.term && (int64_t)(ms - most_ms) > 0)
        return in->sent_ms + most_ms;
    *apart = (struct apart){.term = in->message.term, .ms = ms, .since_ms = now_ms};
    return now_ms;
}

static int receive(struct submit_queue *queue, struct group *group, struct peer *peer,
                   const struct message_in *in, uint64_t now_ms, struct error *error)
{
    struct member *m = group->member;
    struct adapter_update update;
    int rc;

    if (owes_a_lease(group, in, now_ms)) return 0;
    rc = member_check(group, peer, &in->message, error);
    if (rc != 0) return rc;
    note_echo(group, peer, in);
    rc = adapter_receive(group->adapter, &in->message, now_ms, &update, error);
    if (rc == LOOM_E_INVALID) return rc;
    if (rc != 0) {
        member_broken(group, error);
        return rc;
    }
    if (in->message.kind == ADAPTER_APPEND && in->message.term == adapter_term(group->adapter)) {
        m->leader_commit = in->message.append.commit;
        m->leader_heard_ms = said_ms(&m->apart, in, now_ms);
    }
    member_handle_ready(queue, group, &update, NULL);
    if (in->message.kind == ADAPTER_APPEND_RESULT) renew_lease(group);
    return 0;
}

int member_receive(struct submit_queue *queue, struct group *group, struct peer *peer,
                   struct slice payload, uint64_t now_ms, struct error *error)
{
    struct message_in *in = &cluster_of(group)->in;
    int rc = message_parse(payload, in, error);

    if (rc != 0) return rc;
    in->message.peer = peer->id;
    if (in->message.kind == ADAPTER_INSTALL) return 0; /* announced with its file: install.c */
    pthread_mutex_lock(&group->lock);
    if (group->adapter != NULL) {
        rc = receive(queue, group, peer, in, now_ms, error);
        member_advance(queue, group);
    }
    pthread_mutex_unlock(&group->lock);
    return rc;
}

static void all_uncertain(struct submit_queue *queue, struct group *group,
                          const struct entry *entry, struct request *requests)
{
    if (requests != NULL) reads_fail(queue, group, entry);
    for (struct request *next; requests != NULL; requests = next) {
        next = requests->next;
        route_uncertain(queue, requests);
    }
}

/* uncertain - requests in entries of ours that wait for too long, since we lead no more and nobody
 * says what became of them. */
static void uncertain(struct submit_queue *queue, struct group *group, uint64_t now_ms)
{
    uint64_t wait_ms = cluster_of(group)->settings.wait_ms;

    if (adapter_state(group->adapter) == ADAPTER_LEADER && adapter_ready(group->adapter)) return;
    for (struct entry *e = group->head; e != NULL && now_ms > e->since_ms + wait_ms; e = e->next) {
        struct request *requests = e->requests;

        e->requests = NULL;
        all_uncertain(queue, group, e, requests);
    }
}

bool member_waits(const struct group *group)
{
    for (const struct entry *e = group->head; e != NULL; e = e->next)
        if (e->requests != NULL) return true;
    return false;
}

void member_drop_queue(struct submit_queue *queue, struct group *group)
{
    while (group->head != NULL) {
        struct entry *e = group->head, was = *e;

        group->head = e->next;
        all_uncertain(queue, group, &was, group_put_back(group, e));
    }
    group->tail = &group->head;
    group->member->n_voided = 0;
}

void member_tick(struct submit_queue *queue, struct group *group, uint64_t now_ms)
{
    struct adapter_update update;
    struct error error;

    pthread_mutex_lock(&group->lock);
    if (group->adapter != NULL && now_ms >= group->member->deadline_ms) {
        if (adapter_tick(group->adapter, now_ms, &update, &error) != 0)
            member_broken(group, &error);
        else member_handle_ready(queue, group, &update, NULL);
    }
    if (group->adapter != NULL) {
        member_advance(queue, group);
        uncertain(queue, group, now_ms);
    }
    pthread_mutex_unlock(&group->lock);
}

/* ---- members --------------------------------------------------------------------------------- */

int member_change(struct submit_queue *queue, struct group *group, enum adapter_change change,
                  const struct adapter_member *member, uint64_t now_ms, struct error *error)
{
    struct adapter_update update;
    int rc;

    pthread_mutex_lock(&group->lock);
    rc = adapter_change(group->adapter, change, member, now_ms, &update, error);
    if (rc == 0) {
        member_handle_ready(queue, group, &update, NULL);
        member_advance(queue, group);
    }
    pthread_mutex_unlock(&group->lock);
    return rc;
}

int member_transfer(struct submit_queue *queue, struct group *group, uint64_t id, uint64_t now_ms,
                    struct error *error)
{
    struct adapter_update update;
    int rc;

    pthread_mutex_lock(&group->lock);
    rc = adapter_transfer(group->adapter, id, now_ms, &update, error);
    if (rc == 0) {
        /* A delayed TimeoutNow may end our lead at any time from here on. */
        group->member->no_lease_term = adapter_term(group->adapter);
        __atomic_store_n(&group->member->lease_until_ms, 0, __ATOMIC_RELAXED);
        member_handle_ready(queue, group, &update, NULL);
        member_advance(queue, group);
    }
    pthread_mutex_unlock(&group->lock);
    return rc;
}

int member_forget(struct submit_queue *queue, struct group *group, struct error *error)
{
    struct replica *r = group->replica;
    struct log_frame reset = {.kind = LOG_RESET, .group = group->index};
    struct member_boot nothing = {0};
    int rc;

    pthread_mutex_lock(&group->lock);
    /* As the log has them (history.c): who forgot its vote could give another. */
    nothing.boot.current_term = adapter_term(group->adapter);
    nothing.boot.vote = group->member->vote;
    if (group->member->installing) { /* the engine is in the middle of it; soon it is over */
        pthread_mutex_unlock(&group->lock);
        return error_set(error, LOOM_E_BUSY, "group %u is being installed here", group->index);
    }
    reset.term = group->last_index;  /* see history.c */
    member_drop_queue(queue, group); /* others go on with what we have proposed */
    /* Without it: who reads what may be stale is told that there is nothing. */
    __atomic_store_n(&group->member->belongs, false, __ATOMIC_RELAXED);
    __atomic_store_n(&group->member->fresh_ms, 0, __ATOMIC_RELAXED);
    cache_reset(&group->member->cache, 0);
    for (uint32_t i = 0; i < group->n_partitions; i++) {
        struct partition *p = store_partition(r->store, group->first_partition + i);

        partition_apply(p, 0);
        partition_clear(p, -1);
        partition_unlock(p);
    }
    group_clear_sections(group);
    if (group->member->metadata) metadata_load(r->cluster, slice_of("", 0), NULL);
    log_append(r->log, &reset, 1);
    adapter_close(group->adapter);
    group->adapter = NULL;
    group->commit = group->applied = group->last_index = 0;
    member_unhold(group->member);
    rc = member_open(group, &nothing, error);
    if (rc == 0) check_replaced(group);
    pthread_mutex_unlock(&group->lock);
    return rc;
}
