/* This file reports the reads of followers to the leader's eviction policy (see read_report.h). */
#include "plugins/internal/cluster/group/read_report.h"

#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/base/random.h"
#include "core/store/lock_rule.h"
#include "core/store/observer.h"
#include "core/store/prefetch.h"
#include "plugins/internal/cluster/group/member.h"

/* In each period, a node reports BUDGET_BYTES of hits and as many bytes of misses in full. The
 * sampling rate then halves after each further eighth of the budget, at most HALVINGS_MAX times. */
#define PERIOD_MS 100u
#define BUDGET_BYTES (1u << 20)
#define HALVINGS_MAX 16u
/* A key uses at least this much of the budget, because the leader must look it up. */
#define KEY_COST_MIN 32u
#define BUSY_INTERVAL_MS 10u /* Maximum interval between reports while reads continue. */
/* These limits apply to the reports that wait at a leader. */
#define QUEUED_BYTES_MAX (1u << 20)
#define QUEUED_WAKE_BYTES (8u << 10)
#define QUEUED_WAKE_MS 10u
#define RECORDED_TOGETHER 32u /* The number of keys that are prefetched together. */
#define RECORD_WAIT_MS 2u

struct key_list {
    char *at;
    uint32_t bytes, capacity;
    uint32_t period, spent_bytes; /* The part of the budget that this period has used. */
};

/* The partition's lock protects this struct. */
struct partition_reads {
    struct key_list lists[2]; /* Indexed by READ_REPORT_HITS and READ_REPORT_MISSES. */
    struct random random;
    bool has_keys; /* The cluster thread also reads this flag atomically without the lock. */
};

struct queued_report {
    struct queued_report *next;
    size_t bytes;
    bool are_misses;
    char keys[];
};

struct read_report {
    bool is_enabled; /* Atomic. */
    uint32_t period; /* Number of the current period (relaxed atomic). */
    uint64_t period_ends_ms;
    uint32_t budget_bytes; /* The budget of one list. */
    /* At a leader: the reports that no I/O thread has taken yet, oldest first. The leaf lock
     * protects them. queued_bytes is also read atomically without it. */
    pthread_mutex_t lock;
    struct queued_report *first, **last;
    size_t queued_bytes;
    uint64_t wake_ms;    /* The time at which the cluster thread wakes an I/O thread for them. */
    uint32_t next_queue; /* The submit queue that it wakes then. */
    struct partition_reads of[];
};

/* ---- recording at a follower ----------------------------------------------------------------- */

void read_report_pack_key(struct pack *p, uint8_t db, struct loom_slice name)
{
    pack_u8(p, db);
    pack_u16(p, (uint16_t)name.len);
    pack_bytes(p, name.data, name.len);
}

static bool is_sampled(const struct read_report *report, struct key_list *list,
                       struct random *random)
{
    uint32_t period = LOAD_RELAXED(report->period), budget = report->budget_bytes;

    if (list->period != period && list->bytes == 0) {
        list->period = period;
        list->spent_bytes = 0;
    }
    if (list->spent_bytes < budget) return true;
    uint32_t n_halvings = 1 + (list->spent_bytes - budget) / (budget / 8);

    return n_halvings <= HALVINGS_MAX && random_below(random, 1u << n_halvings) == 0;
}

/* key_list_add() omits the key if memory is exhausted. */
static void key_list_add(struct key_list *list, uint8_t db, struct loom_slice name)
{
    uint32_t bytes = READ_KEY_HEAD_BYTES + (uint32_t)name.len;

    if (bytes > list->capacity - list->bytes) {
        uint32_t capacity = list->bytes + list->bytes / 4 + bytes + 256;
        char *grown = mem_realloc(MEM_LOG, list->at, capacity);

        if (grown == NULL) return;
        list->at = grown;
        list->capacity = capacity;
    }
    struct pack p = pack_into(list->at + list->bytes, bytes);

    read_report_pack_key(&p, db, name);
    list->bytes += bytes;
    list->spent_bytes += bytes > KEY_COST_MIN ? bytes : KEY_COST_MIN;
}

static void on_store_read(void *arg, const struct partition *p, struct loom_slice key, uint8_t db,
                          bool is_miss)
{
    struct cluster *c = arg;
    const struct group *group = group_of_partition(c->wal_node, p->index);
    struct partition_reads *reads = &c->groups->read_report->of[p->index];
    struct key_list *list = &reads->lists[is_miss ? READ_REPORT_MISSES : READ_REPORT_HITS];

    /* The keys of a read that runs as a request were in its read-index request. */
    if (store_writer.answers || group->member == NULL || member_leads(group)) return;
    if (!is_sampled(c->groups->read_report, list, &reads->random)) return;
    key_list_add(list, db, key);
    STORE_RELAXED(reads->has_keys, true);
}

int read_report_open(struct cluster *c, struct error *error)
{
    struct observers *observers = store_observers(c->wal_node->store);
    uint32_t n = store_n_partitions(c->wal_node->store);
    struct read_report *report = mem_zalloc(MEM_OTHER, sizeof *report + n * sizeof *report->of);

    if (report == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    report->budget_bytes = BUDGET_BYTES / n;
    report->last = &report->first;
    mutex_init_adaptive(&report->lock);
    for (uint32_t i = 0; i < n; i++) random_seed(&report->of[i].random, i + 1);
    c->groups->read_report = report;
    observers->read = on_store_read;
    observers->read_arg = c;
    return 0;
}

void read_report_close(struct cluster *c)
{
    struct read_report *report = c->groups->read_report;

    if (report == NULL) return;
    if (report->is_enabled) store_enable_reads(c->wal_node->store, false, 0);
    for (uint32_t i = 0; i < store_n_partitions(c->wal_node->store); i++)
        for (size_t kind = 0; kind < 2; kind++) mem_free(MEM_LOG, report->of[i].lists[kind].at);
    for (struct queued_report *q; (q = report->first) != NULL; mem_free(MEM_LOG, q))
        report->first = q->next;
    pthread_mutex_destroy(&report->lock);
    mem_free(MEM_OTHER, report);
    c->groups->read_report = NULL;
}

void read_report_enable(struct cluster *c, uint64_t unix_ms)
{
    if (LOAD_RELAXED(c->groups->read_report->is_enabled)) return;
    store_enable_reads(c->wal_node->store, true, unix_ms);
    STORE_RELAXED(c->groups->read_report->is_enabled, true);
}

/* ---- sending --------------------------------------------------------------------------------- */

/* key_list_send() drops the keys if the leader is unknown or its link is congested. */
static void key_list_send(struct cluster *c, const struct group *group, uint64_t kind,
                          const struct key_list *list)
{
    struct peer *leader = peer_of_id(c, leader_of(c, group->index));
    char head[24];
    struct pack p = pack_into(head, sizeof head);

    if (!peer_reachable(leader) || link_out_full(leader->out)) return;
    pack_u8(&p, READ_ASK);
    pack_u16(&p, group->index);
    pack_u64(&p, kind);
    pack_u64(&p, READ_REPORT_TERM);
    const struct loom_slice parts[] = {packed(&p), slice_of(list->at, list->bytes)};

    peer_send(leader, LINK_READ, LINK_CHANNEL_READS, parts, 2);
}

static void report_partition(struct cluster *c, uint32_t i)
{
    struct partition *p = store_partition(c->wal_node->store, i);
    struct partition_reads *reads = &c->groups->read_report->of[i];
    struct key_list taken[2];

    if (!partition_try_lock(p, c->queue->now_ms)) return; /* The next poll tries again. */
    for (size_t kind = 0; kind < 2; kind++) {
        taken[kind] = reads->lists[kind];
        reads->lists[kind] =
            (struct key_list){.period = taken[kind].period, .spent_bytes = taken[kind].spent_bytes};
    }
    STORE_RELAXED(reads->has_keys, false);
    partition_unlock(p);
    for (size_t kind = 0; kind < 2; kind++) {
        if (taken[kind].bytes > 0)
            key_list_send(c, group_of_partition(c->wal_node, i), kind, &taken[kind]);
        mem_free(MEM_LOG, taken[kind].at);
    }
}

static uint64_t send_reports(struct cluster *c, uint64_t now_ms)
{
    struct read_report *report = c->groups->read_report;
    uint64_t next_ms = now_ms + PERIOD_MS;

    if (!LOAD_RELAXED(report->is_enabled)) return UINT64_MAX;
    if (now_ms >= report->period_ends_ms) {
        report->period_ends_ms = now_ms + PERIOD_MS;
        METRIC_ADD(report->period, 1);
    }
    for (uint32_t i = 0; i < store_n_partitions(c->wal_node->store); i++) {
        if (!LOAD_RELAXED(report->of[i].has_keys)) continue;
        report_partition(c, i);
        next_ms = now_ms + BUSY_INTERVAL_MS;
    }
    return next_ms;
}

/* ---- recording at the leader ----------------------------------------------------------------- */

/* next_key() returns false at the end of the keys, or if they are malformed. */
static bool next_key(struct store *store, struct unpack *u, struct store_key *ret)
{
    uint8_t db = unpack_u8(u);
    struct loom_slice name = unpack_slice(u, unpack_u16(u));

    if (u->bad || db >= STORE_DBS) return false;
    store_key_make(store, name, db, ret);
    return true;
}

/* wake_recorder() wakes the I/O threads in turn, so that they share the work. */
static void wake_recorder(struct cluster *c, uint64_t now_ms)
{
    struct read_report *report = c->groups->read_report;
    uint32_t n = __atomic_load_n(&c->wal_node->n_queues, __ATOMIC_ACQUIRE);

    report->wake_ms = now_ms + QUEUED_WAKE_MS;
    for (uint32_t i = 0; i < n; i++)
        if (submit_queue_wake_worker(c->wal_node->queues[report->next_queue++ % n])) return;
}

void read_report_add(struct cluster *c, struct loom_slice keys, bool are_misses)
{
    struct read_report *report = c->groups->read_report;
    size_t bytes = sizeof(struct queued_report) + keys.len;

    if (keys.len == 0 || LOAD_RELAXED(report->queued_bytes) + bytes > QUEUED_BYTES_MAX) return;
    struct queued_report *q = mem_alloc(MEM_LOG, bytes);

    if (q == NULL) return;
    *q = (struct queued_report){.bytes = keys.len, .are_misses = are_misses};
    memcpy(q->keys, keys.data, keys.len);
    pthread_mutex_lock(&report->lock);
    size_t before = report->queued_bytes;

    *report->last = q;
    report->last = &q->next;
    STORE_RELAXED(report->queued_bytes, before + bytes);
    pthread_mutex_unlock(&report->lock);
    if (before == 0) report->wake_ms = LOAD_RELAXED(c->now_ms) + QUEUED_WAKE_MS;
    if (before + bytes >= QUEUED_WAKE_BYTES) wake_recorder(c, LOAD_RELAXED(c->now_ms));
}

uint64_t read_report_poll(struct cluster *c, uint64_t now_ms)
{
    struct read_report *report = c->groups->read_report;
    uint64_t next_ms = send_reports(c, now_ms);

    if (LOAD_RELAXED(report->queued_bytes) == 0) return next_ms;
    if (now_ms >= report->wake_ms) wake_recorder(c, now_ms);
    return report->wake_ms < next_ms ? report->wake_ms : next_ms;
}

static void record_report(struct submit_queue *queue, const struct queued_report *q,
                          uint32_t *wait_ms)
{
    struct unpack u = unpack_of(slice_of(q->keys, q->bytes));
    struct store_key keys[RECORDED_TOGETHER];
    struct prefetch wanted[RECORDED_TOGETHER];

    for (size_t n = RECORDED_TOGETHER; n == RECORDED_TOGETHER;) {
        for (n = 0; n < RECORDED_TOGETHER && next_key(queue->wal_node->store, &u, &keys[n]); n++)
            prefetch_init(&wanted[n], &keys[n], ACCESS_HIT);
        if (n > 1) prefetch_lookups(wanted, n);
        for (size_t i = 0; i < n; i++) {
            if (!partition_lock_within(keys[i].partition, queue->now_ms, wait_ms)) continue;
            partition_record_read(&keys[i], q->are_misses);
            partition_unlock(keys[i].partition);
        }
    }
}

void read_report_record(struct submit_queue *queue)
{
    struct read_report *report = queue->wal_node->cluster->groups->read_report;
    uint32_t wait_ms = RECORD_WAIT_MS;

    if (LOAD_RELAXED(report->queued_bytes) == 0 || !queue->is_worker) return;
    pthread_mutex_lock(&report->lock);
    struct queued_report *taken = report->first;

    report->first = NULL;
    report->last = &report->first;
    STORE_RELAXED(report->queued_bytes, 0);
    pthread_mutex_unlock(&report->lock);
    for (struct queued_report *q; (q = taken) != NULL; mem_free(MEM_LOG, q)) {
        taken = q->next;
        record_report(queue, q, &wait_ms);
    }
}
