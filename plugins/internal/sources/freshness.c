/* This file keeps track of whether the cached rows are current, and sweeps them if they may not be
 * (see freshness.h). Each source has one thread for this, the monitor. */
#include "plugins/internal/sources/freshness.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/server/conn_requests.h"
#include "core/store/logged.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/cached.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/cmd_source.h"

#define MONITOR_MS 50u
/* One step of a sweep ends after this many keys or scans, so that it holds its lock briefly. */
#define SWEEP_KEYS_MAX 1024u

static bool holds_partition(const struct partition *p)
{
    const struct server *server = sources.server;

    return !sources.is_stopping && (server->request_ops == NULL ||
                                    server->request_ops->applies(server->loops[0]->queue, p));
}

bool partition_is_led(const struct partition *p)
{
    const struct store_log *log = LOAD_ACQUIRE(p->log);

    return log != NULL ? LOAD_ACQUIRE(log->is_writable) : holds_partition(p);
}

static uint16_t slots_per_partition(const struct store *store)
{
    return (uint16_t)(HASH_SLOTS / store_n_partitions(store));
}

/* ---- the knowledge --------------------------------------------------------------------------- */

static void set_fresh_until(struct freshness *f, uint64_t until_ms)
{
    __atomic_store_n(&f->fresh_until_ms, until_ms, __ATOMIC_RELEASE);
}

static void note_synced(const struct source *source, struct freshness *f, uint64_t synced_ms)
{
    if (synced_ms < f->synced_ms) return;
    f->synced_ms = synced_ms;
    set_fresh_until(f, source->settings.listens ? synced_ms + source->settings.max_staleness_ms
                                                : UINT64_MAX);
}

static void end_freshness(struct freshness *f, uint64_t now_ms)
{
    if (f->fresh_until_ms > now_ms) set_fresh_until(f, now_ms);
}

bool freshness_has_unverified(const struct source *source)
{
    const struct store *store = sources.server->store;

    for (uint32_t i = 0; source_is_on(source) && i < store_n_partitions(store); i++)
        if (freshness_overdue_ms(source, store_partition(store, i)) == FRESHNESS_UNVERIFIED)
            return true;
    return false;
}

/* The times are rounded up, so that a sweep in the same millisecond does not count as later. */
void freshness_reset(struct source *source)
{
    source->n_resets++;
    for (struct freshness *f = source->freshness; f < source->freshness + STORE_PARTITIONS_MAX;
         f++) {
        set_fresh_until(f, 0);
        f->synced_ms = f->sweep.started_ms = 0;
        f->missed_ms = clock_boot_ms() + 1;
    }
    pthread_cond_broadcast(&source->has_news);
}

void freshness_limit(struct source *source)
{
    for (uint32_t i = 0; source->settings.listens && i < STORE_PARTITIONS_MAX; i++)
        end_freshness(&source->freshness[i],
                      source->freshness[i].synced_ms + source->settings.max_staleness_ms);
}

void freshness_note_missed(struct source *source, const struct partition *p)
{
    const struct store *store = sources.server->store;
    uint64_t now_ms = clock_boot_ms();

    for (uint32_t i = p != NULL ? p->index : 0;
         i < (p != NULL ? p->index + 1u : store_n_partitions(store)); i++) {
        source->freshness[i].missed_ms = now_ms + 1;
        if (!source->settings.listens || !partition_is_led(store_partition(store, i))) continue;
        end_freshness(&source->freshness[i], now_ms);
        pthread_cond_broadcast(&source->has_news);
    }
}

void freshness_advance(struct source *source)
{
    for (uint32_t i = 0; i < store_n_partitions(sources.server->store); i++) {
        struct freshness *f = &source->freshness[i];

        if (source->settings.listens && source->listener.is_subscribed &&
            f->synced_ms >= f->missed_ms)
            note_synced(source, f, source->listener.heartbeat_ms);
    }
}

/* ---- the leader's verbs ---------------------------------------------------------------------- */

/* Knowledge that was gained with other settings means something else. */
static uint64_t settings_token(const struct source *source)
{
    const struct source_layout *layout = source->layout;

    return hash_key(layout->text, strlen(layout->text), 0,
                    (uint64_t)layout->db << 8 | (uint64_t)layout->type << 2 |
                        (uint64_t)source->settings.listens << 1 | source_writes(source));
}

void verb_ask(const struct source_call *c)
{
    const struct source *source =
        state_kind_of(c->name) == STATE_PARTITION ? state_source_of(c->name) : NULL;
    uint32_t last = store_partition_of_slot(c->call->store, c->number % HASH_SLOTS)->index;
    uint64_t synced_ms = UINT64_MAX, until_ms = UINT64_MAX;

    pthread_mutex_lock(&sources.lock);
    uint64_t now_ms = clock_boot_ms() + 1;
    bool is_known = source != NULL && c->token == settings_token(source);

    for (uint32_t i = c->key->partition->index; is_known && i <= last; i++) {
        const struct freshness *f = &source->freshness[i];

        if (f->synced_ms < synced_ms) synced_ms = f->synced_ms;
        if (f->fresh_until_ms < until_ms) until_ms = f->fresh_until_ms;
    }
    pthread_mutex_unlock(&sources.lock);
    if (!is_known || until_ms == 0) verb_reply(c, 0, "unknown");
    else if (until_ms == UINT64_MAX) verb_reply(c, 0, "fresh 0 0");
    else
        verb_reply(c, 0, "fresh %" PRIu64 " %" PRId64, now_ms - synced_ms,
                   (int64_t)(until_ms - now_ms));
}

/* A cursor is valid only on this node, and only while it has led the partition throughout. */
static uint64_t sweep_token(const struct source *source, uint64_t role)
{
    return hash_key((const char *)&role, sizeof role, 0, sources.seed + source->n_resets);
}

struct sweep_step {
    struct source *source;
    bool is_unverified;
    uint32_t n_visited, n_removed;
    int rc;
};

static void sweep_row(void *arg, const struct store_key *key)
{
    struct sweep_step *step = arg;
    const struct source *source = step->source;
    loom_entry *e = pattern_matches(&source->layout->pattern, name_of_key(key))
                        ? partition_find(key, STORE_PEEK)
                        : NULL;

    step->n_visited++;
    if (e == NULL || !cached_has_type(source, e)) return;
    partition_remove(key, e);
    step->n_removed++;
}

static void sweep_state(void *arg, const struct store_key *key)
{
    struct sweep_step *step = arg;
    enum state_kind kind = state_kind_of(name_of_key(key));
    struct pending_write write;
    struct value_view view;

    step->n_visited++;
    if ((kind != STATE_MARK && kind != STATE_PENDING) ||
        state_source_of(name_of_key(key)) != step->source)
        return;
    if (kind == STATE_MARK) state_remove(key);
    if (kind == STATE_MARK || !step->is_unverified || step->rc < 0) return;
    step->rc = pending_write_get(key, &write, &view);
    value_release(&view);
    if (step->rc == 1 && !(write.flags & PENDING_UNVERIFIED) &&
        !backlog_is_own(step->source, key, write.version))
        step->rc = pending_write_add_flag(key, PENDING_UNVERIFIED);
}

/* The claims end first, so that no load from before the sweep can finish behind its cursor. */
void verb_sweep(const struct source_call *c)
{
    struct partition *p = c->key->partition;
    struct sweep_step step = {
        .source = state_kind_of(c->name) == STATE_PARTITION ? state_source_of(c->name) : NULL};
    bool is_at_keys = slice_is(c->text, "keys");
    uint64_t cursor = c->number;
    int rc = 0;

    if (step.source == NULL || c->token != sweep_token(step.source, partition_role(p))) {
        verb_reply(c, 0, "lost");
        return;
    }
    uint8_t db = step.source->layout->db;

    step.is_unverified = freshness_overdue_ms(step.source, p) == FRESHNESS_UNVERIFIED;
    if (!is_at_keys && cursor == 0) claims_cancel_all(p, store_db(p->store, db));
    do {
        rc = state_scan(p, is_at_keys ? db : sources.state_db, &cursor,
                        is_at_keys ? sweep_row : sweep_state, &step);
    } while (rc == 0 && cursor != 0 && ++step.n_visited < SWEEP_KEYS_MAX);
    /* The keys whose absence a client has cached are unknown. */
    if (is_at_keys && cursor == 0) observer_changed_all(p);
    verb_reply(c, rc != 0 ? rc : step.rc, "swept %" PRIu64 " %" PRIu32, cursor, step.n_removed);
}

/* ---- the monitor ----------------------------------------------------------------------------- */

static struct work_item *add_partition_item(struct worker_thread *worker, const struct partition *p)
{
    char name[STATE_HEAD_BYTES];

    state_head_write(name, (uint16_t)(p->index * slots_per_partition(p->store)), STATE_PARTITION,
                     worker->source->layout->id);
    return worker_add_item(worker, slice_of(name, sizeof name));
}

/* needs_sweep() is false without a subscription, after which a sweep is necessary anyway. */
static bool needs_sweep(const struct source *source, const struct freshness *f, uint64_t now_ms)
{
    bool has_failed = source->listen_failure.at_ms != 0;

    if (f->synced_ms >= f->missed_ms || now_ms < f->missed_ms) return false;
    if (!source->settings.listens) return f->fresh_until_ms == 0;
    return source->listener.is_subscribed || (f->fresh_until_ms == 0 && has_failed);
}

static void plan_partition(struct worker_thread *worker, const struct partition *p, uint64_t now_ms)
{
    struct source *source = worker->source;
    struct freshness *f = &source->freshness[p->index];
    uint64_t heartbeat_ms = source->settings.max_staleness_ms / FRESHNESS_HEARTBEATS;
    struct work_item *item;

    if (!partition_is_led(p)) {
        f->sweep.started_ms = 0;
        if ((f->fresh_until_ms == 0 ||
             (f->fresh_until_ms < now_ms + 3 * heartbeat_ms && holds_partition(p))) &&
            (item = add_partition_item(worker, p)) != NULL)
            item_set_command(item, "ask", settings_token(source),
                             (p->index + 1u) * slots_per_partition(p->store) - 1u, slice_of("", 0));
        return;
    }
    if (f->sweep.started_ms == 0 && needs_sweep(source, f, now_ms)) {
        end_freshness(f, now_ms);
        f->sweep.started_ms = now_ms;
        f->sweep.role = partition_role(p);
        f->sweep.cursor = f->sweep.is_at_keys = 0;
    }
    if (f->sweep.started_ms != 0 && (item = add_partition_item(worker, p)) != NULL)
        item_set_command(item, "sweep", sweep_token(source, f->sweep.role), f->sweep.cursor,
                         slice_of_text(f->sweep.is_at_keys ? "keys" : "state"));
}

/* conclude_partition() returns true if a sweep has made a step. */
static bool conclude_partition(const struct work_item *item, uint64_t sent_ms)
{
    struct source *source = item->worker->source;
    const struct store *store = sources.server->store;
    struct freshness *f =
        &source->freshness[store_partition_of_slot(store, hash_slot(item->key.data, item->key.len))
                               ->index];
    uint64_t first;
    int64_t second;

    if (item_replied(item, "fresh ") &&
        sscanf(item->reply.data, "fresh %" SCNu64 " %" SCNd64, &first, &second) == 2 &&
        (first < sent_ms || f->fresh_until_ms == 0)) {
        note_synced(source, f, first < sent_ms ? sent_ms - first : 1);
        if (source->settings.listens)
            end_freshness(f, second > -(int64_t)sent_ms ? sent_ms + (uint64_t)second : 1);
    }
    if (!item_replied(item, "swept ") ||
        sscanf(item->reply.data, "swept %" SCNu64 " %" SCNd64, &first, &second) != 2) {
        f->sweep.started_ms = 0;
        return false;
    }
    SOURCE_COUNT(source, dropped_rows, (uint64_t)second);
    f->sweep.cursor = first;
    if (first != 0 || (f->sweep.is_at_keys = !f->sweep.is_at_keys)) return true;
    note_synced(source, f, f->sweep.started_ms);
    /* A change that was missed during the sweep needs another one. */
    if (source->settings.listens && f->synced_ms < f->missed_ms) end_freshness(f, clock_boot_ms());
    f->sweep.started_ms = 0;
    return true;
}

/* A client-side cache has no bound of its own, so it must not keep a value either. */
static void flush_client_caches(struct worker_thread *worker, uint64_t now_ms)
{
    const struct source *source = worker->source;
    const struct store *store = sources.server->store;
    bool is_overdue = false;

    pthread_mutex_lock(&sources.lock);
    uint64_t every_ms = source->settings.max_staleness_ms / FRESHNESS_HEARTBEATS;

    for (uint32_t i = 0; source->settings.listens && i < store_n_partitions(store); i++) {
        const struct partition *p = store_partition(store, i);

        is_overdue |=
            source_is_on(source) && partition_is_led(p) && freshness_overdue_ms(source, p);
    }
    pthread_mutex_unlock(&sources.lock);
    if (!is_overdue || now_ms < worker->due_ms) return;
    worker->due_ms = now_ms + every_ms;
    observer_changed_all(store_partition(store, 0));
}

static void log_dropped_rows(struct worker_thread *worker)
{
    uint64_t n = LOAD_RELAXED(worker->source->stats.dropped_rows);

    if (n != worker->n_reported)
        LOG_INFO("source",
                 "cached rows dropped: source %s has removed %" PRIu64
                 " keys, because their rows may have changed unnoticed",
                 worker->source->name, n - worker->n_reported);
    worker->n_reported = n;
}

void monitor_step(struct worker_thread *worker)
{
    struct source *source = worker->source;
    const struct store *store = sources.server->store;
    bool is_sweeping = false;

    pthread_mutex_lock(&sources.lock);
    uint64_t now_ms = clock_boot_ms(), n_resets = source->n_resets;
    bool is_tracked = source_is_on(source) && (source->settings.listens || source_writes(source));

    for (uint32_t i = 0; is_tracked && i < store_n_partitions(store); i++)
        plan_partition(worker, store_partition(store, i), now_ms);
    pthread_mutex_unlock(&sources.lock);
    worker_execute(worker, sources.state_db);
    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker)
        if (n_resets == source->n_resets) is_sweeping |= conclude_partition(item, now_ms);
    freshness_advance(source);
    /* A sweep cannot begin in the millisecond of its cause. */
    if (!is_sweeping)
        worker_wait(&source->has_news, source->freshness->missed_ms > now_ms ? 1 : MONITOR_MS);
    pthread_mutex_unlock(&sources.lock);
    if (is_sweeping) return;
    log_dropped_rows(worker);
    flush_client_caches(worker, now_ms);
    if (source == sources.all[0]) state_limit_update(sources.server);
}
