/* This file reports the reads of READONLY connections to the leaders (see read_report.h). */
#include "plugins/internal/cluster/group/read_report.h"

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/store/lock_rule.h"
#include "core/store/observer.h"
#include "plugins/internal/cluster/group/member.h"

/* In each period, a node reports BUDGET_BYTES of hits and as many bytes of misses in full. The
 * sampling rate then halves after each further eighth of the budget, at most HALVINGS_MAX times. */
#define PERIOD_MS 100u
#define BUDGET_BYTES (1u << 20)
#define HALVINGS_MAX 16u
/* A key uses at least this much of the budget, because the leader must look it up. */
#define KEY_COST_MIN 32u
#define BUSY_INTERVAL_MS 10u /* Maximum interval between reports while reads continue. */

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

struct read_report {
    bool is_enabled; /* Atomic. */
    uint32_t period; /* Number of the current period (relaxed atomic). */
    uint64_t period_ends_ms;
    uint32_t budget_bytes; /* The budget of one list. */
    /* At a leader: the reported keys whose partition was locked. The group's lock protects them. */
    struct key_list deferred[REPLICA_IDS_MAX][2];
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
    const struct group *group = group_of_partition(c->replica, p->index);
    struct partition_reads *reads = &c->read_report->of[p->index];
    struct key_list *list = &reads->lists[is_miss ? READ_REPORT_MISSES : READ_REPORT_HITS];

    /* The keys of a read that runs as a request were in its read-index request. */
    if (store_writer.answers || group->member == NULL || member_leads(group)) return;
    if (!is_sampled(c->read_report, list, &reads->random)) return;
    key_list_add(list, db, key);
    STORE_RELAXED(reads->has_keys, true);
}

int read_report_open(struct cluster *c, struct error *error)
{
    struct observers *observers = store_observers(c->replica->store);
    uint32_t n = store_n_partitions(c->replica->store);
    struct read_report *report = mem_zalloc(MEM_OTHER, sizeof *report + n * sizeof *report->of);

    if (report == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    report->budget_bytes = BUDGET_BYTES / n;
    for (uint32_t i = 0; i < n; i++) random_seed(&report->of[i].random, i + 1);
    c->read_report = report;
    observers->read = on_store_read;
    observers->read_arg = c;
    return 0;
}

void read_report_close(struct cluster *c)
{
    struct read_report *report = c->read_report;

    if (report == NULL) return;
    if (report->is_enabled) store_enable_reads(c->replica->store, false, 0);
    for (uint32_t i = 0; i < store_n_partitions(c->replica->store); i++)
        for (size_t kind = 0; kind < 2; kind++) mem_free(MEM_LOG, report->of[i].lists[kind].at);
    for (uint32_t i = 0; i < replica_ids_max(c->replica); i++)
        for (size_t kind = 0; kind < 2; kind++) mem_free(MEM_LOG, report->deferred[i][kind].at);
    mem_free(MEM_OTHER, report);
    c->read_report = NULL;
}

void read_report_enable(struct cluster *c, uint64_t unix_ms)
{
    if (LOAD_RELAXED(c->read_report->is_enabled)) return;
    store_enable_reads(c->replica->store, true, unix_ms);
    STORE_RELAXED(c->read_report->is_enabled, true);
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
    struct partition *p = store_partition(c->replica->store, i);
    struct partition_reads *reads = &c->read_report->of[i];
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
            key_list_send(c, group_of_partition(c->replica, i), kind, &taken[kind]);
        mem_free(MEM_LOG, taken[kind].at);
    }
}

uint64_t read_report_poll(struct cluster *c, uint64_t now_ms)
{
    struct read_report *report = c->read_report;
    uint64_t next_ms = now_ms + PERIOD_MS;

    if (!LOAD_RELAXED(report->is_enabled)) return UINT64_MAX;
    if (now_ms >= report->period_ends_ms) {
        report->period_ends_ms = now_ms + PERIOD_MS;
        METRIC_ADD(report->period, 1);
    }
    for (uint32_t i = 0; i < store_n_partitions(c->replica->store); i++) {
        if (!LOAD_RELAXED(report->of[i].has_keys)) continue;
        report_partition(c, i);
        next_ms = now_ms + BUSY_INTERVAL_MS;
    }
    return next_ms;
}

/* ---- recording at the leader ----------------------------------------------------------------- */

/* next_key() returns false at the end of the keys, or if they are malformed. */
static bool next_key(struct store *store, struct unpack *u, uint8_t *ret_db, struct store_key *ret)
{
    if (u->bad || unpack_left(u) == 0) return false;
    *ret_db = unpack_u8(u);
    struct loom_slice name = unpack_slice(u, unpack_u16(u));

    if (*ret_db >= STORE_DBS) u->bad = true;
    if (!u->bad) store_key_make(store, name, *ret_db, ret);
    return !u->bad;
}

/* defer_key() leaves a key to the worker. It drops the key if too many are waiting. */
static void defer_key(struct cluster *c, const struct store_key *key, uint8_t db, bool is_miss)
{
    struct group *group = group_of_partition(c->replica, key->partition->index);
    struct key_list *list =
        &c->read_report->deferred[group->index][is_miss ? READ_REPORT_MISSES : READ_REPORT_HITS];

    stall_lock(&group->lock);
    if (group->member != NULL && list->bytes < BUDGET_BYTES / replica_n_groups(c->replica)) {
        key_list_add(list, db, slice_of(key->key.at, key->key.bytes));
        member_add_job(group, JOB_READS);
    }
    pthread_mutex_unlock(&group->lock);
}

void read_report_record(struct cluster *c, struct unpack *u, bool are_misses)
{
    struct store_key key;

    for (uint8_t db; next_key(c->replica->store, u, &db, &key);) {
        if (!partition_try_lock(key.partition, c->queue->now_ms)) {
            defer_key(c, &key, db, are_misses);
            continue;
        }
        partition_record_read(&key, are_misses);
        partition_unlock(key.partition);
    }
}

void read_report_record_deferred(struct group *group, uint64_t unix_ms)
{
    struct key_list *deferred = cluster_of(group)->read_report->deferred[group->index];
    const struct key_list taken[2] = {deferred[0], deferred[1]};
    struct store_key key;

    deferred[0] = deferred[1] = (struct key_list){0};
    pthread_mutex_unlock(&group->lock);
    for (size_t kind = 0; kind < 2; kind++) {
        if (taken[kind].at == NULL) continue;
        struct unpack u = unpack_of(slice_of(taken[kind].at, taken[kind].bytes));

        for (uint8_t db; next_key(group->replica->store, &u, &db, &key);) {
            partition_lock(key.partition, unix_ms);
            partition_record_read(&key, kind == READ_REPORT_MISSES);
            partition_unlock(key.partition);
        }
        mem_free(MEM_LOG, taken[kind].at);
    }
    stall_lock(&group->lock);
}
