/* This file counts the accesses by key and by prefix (see traffic.h). */
#include "plugins/hotkeys/traffic.h"

#include <math.h>

#include "core/base/mem.h"
#include "plugins/hotkeys/rows.h"

/* The gap is the mean number of accesses that a bucket skips between two samples. While the samples
 * show one key, the gap approaches STEADY_GAP, and most samples need no lock. While the key
 * changes, each sample updates the sketches, so the gap grows to GAP_MAX. */
#define STEADY_GAP 24u
#define GAP_MAX 160u
#define PENDING_MAX 192u   /* A bucket passes its count to the sketches when it is this large. */
#define FORGOTTEN_COUNT .1 /* A row is removed when its weight has decayed to this. */
#define PACKED_KEYS 256u
#define PACKED_PREFIXES 512u
LOOM_STATIC_ASSERT(GAP_MAX * 3 / 2 <= SAMPLE_SKIP_MAX, "every gap must fit a countdown");

/* A row has the decayed counts of the three kinds, and then the counts since the last update. */
enum { N_KINDS = SAMPLE_COUNTED_KINDS, RECENT = N_KINDS };

struct bucket_state {
    uint32_t key_id, prefix_id; /* The last sample. key_id is 0 until there is one. */
    uint16_t n_pending;         /* Accesses of that key that are not in the sketches yet. */
    uint8_t countdown;          /* The value at which the partition's countdown started. */
    uint8_t gap;                /* The gap after the next sample. */
};

/* The partition's lock protects this state. */
struct partition_traffic {
    uint64_t random;
    uint32_t n_accesses; /* The number since the last update. */
    uint8_t first_gap;
    bool is_active; /* Atomic. True if a bucket has a sample. */
    struct bucket_state buckets[N_KINDS][SAMPLE_BUCKETS];
};

struct traffic {
    struct access_counter counter;
    struct store *store;
    const struct prefix_rule *rule;
    double decay_per_ms;
    /* The time of the last update, the last time after it at which the node was still idle, and the
     * time at which the traffic that is in the averages began. */
    uint64_t folded_ms, idle_until_ms, began_ms;
    uint64_t write_mark;  /* Atomic. */
    pthread_mutex_t lock; /* This lock protects the totals and the sketches. */
    double totals[SKETCH_VALUES];
    struct sketch keys, prefixes;
    struct partition_traffic partitions[];
};

/* ---- counting -------------------------------------------------------------------------------- */

/* credit_pending() adds a bucket's count to the rows of its last sample, if they still exist. */
static void credit_pending(struct traffic *t, const struct bucket_state *b, enum sample_kind kind)
{
    if (b->n_pending == 0) return;
    struct sketch_row *key = sketch_add(&t->keys, b->key_id, b->n_pending);
    struct sketch_row *prefix = sketch_add(&t->prefixes, b->prefix_id, b->n_pending);

    if (key != NULL) key->values[RECENT + kind] += b->n_pending;
    if (prefix != NULL) prefix->values[RECENT + kind] += b->n_pending;
    t->totals[RECENT + kind] += b->n_pending;
}

static void credit_name(struct sketch *sketch, uint32_t id, struct slice name, uint8_t db,
                        enum sample_kind kind, double n)
{
    struct sketch_row *row = sketch_add(sketch, id, n);

    if (row == NULL) row = sketch_insert(sketch, id, n, short_name_of(name, db, TOP_NAME_BYTES));
    if (row != NULL) row->values[RECENT + kind] += n;
}

/* record_sample() makes the key the bucket's last sample, and empties the bucket's count. */
static __attribute__((noinline)) void record_sample(struct traffic *t, struct bucket_state *b,
                                                    const struct loom_key *key,
                                                    enum sample_kind kind)
{
    struct slice name = slice_of(key->at, key->bytes), prefix = prefix_of(t->rule, name);
    uint32_t id = sketch_id(key->hash);
    bool is_same = id == b->key_id;
    uint32_t own_prefix_id = is_same ? b->prefix_id : prefix_id(t->rule, prefix, key->db);
    double n = is_same ? b->n_pending + 1 : 1;

    pthread_mutex_lock(&t->lock);
    if (!is_same) credit_pending(t, b, kind);
    credit_name(&t->keys, id, name, key->db, kind, n);
    credit_name(&t->prefixes, own_prefix_id, prefix, key->db, kind, n);
    t->totals[RECENT + kind] += n;
    if (kind == SAMPLE_WRITE) METRIC_ADD(t->write_mark, 1);
    pthread_mutex_unlock(&t->lock);
    b->key_id = id;
    b->prefix_id = own_prefix_id;
    b->n_pending = 0;
}

static uint32_t next_gap(uint32_t gap, bool is_steady)
{
    if (!is_steady) return 2 * gap + 3 < GAP_MAX ? 2 * gap + 3 : GAP_MAX;
    if (gap > STEADY_GAP) return gap / 2 > STEADY_GAP ? gap / 2 : STEADY_GAP;
    return 2 * gap + 1 < STEADY_GAP ? 2 * gap + 1 : STEADY_GAP;
}

/* on_counted() receives a sample. The gap that follows it was chosen before its key was known, so
 * no key is favored. The gap varies at random, so that a periodic workload is sampled evenly. */
static uint8_t on_counted(void *arg, const struct partition *p, const struct loom_key *key,
                          enum sample_kind kind)
{
    struct traffic *t = arg;
    struct partition_traffic *own = &t->partitions[p->index];
    struct bucket_state *b = &own->buckets[kind][sample_bucket(key->hash)];
    uint32_t gap = b->gap;
    bool is_same = b->key_id == sketch_id(key->hash), is_first = b->key_id == 0;

    b->n_pending += b->countdown;
    own->n_accesses += b->countdown + 1u;
    if (is_same && gap == STEADY_GAP && b->n_pending < PENDING_MAX) {
        b->n_pending++;
    } else {
        if (is_first) {
            gap = own->first_gap;
            METRIC_SET(own->is_active, true);
        }
        record_sample(t, b, key, kind);
        b->gap = (uint8_t)next_gap(gap, is_same || is_first);
    }
    own->random = own->random * 6364136223846793005u + 1;
    return b->countdown = (uint8_t)(gap / 2 + ((own->random >> 32) * (gap + 1) >> 32));
}

/* ---- the moving averages --------------------------------------------------------------------- */

/* collect_partition() credits the accesses since each bucket's last sample, and makes the next
 * access a sample. A busy partition starts with a longer gap, which limits the cost. */
static void collect_partition(struct traffic *t, struct partition *p, uint64_t now_ms)
{
    struct partition_traffic *own = &t->partitions[p->index];

    partition_lock(p, now_ms);
    pthread_mutex_lock(&t->lock);
    for (uint32_t kind = 0; kind < N_KINDS; kind++)
        for (uint32_t i = 0; i < SAMPLE_BUCKETS; i++) {
            struct bucket_state *b = &own->buckets[kind][i];

            if (b->key_id == 0) continue;
            b->n_pending += b->countdown - p->sampling.countdowns[kind][i];
            credit_pending(t, b, kind);
            *b = (struct bucket_state){0};
            p->sampling.countdowns[kind][i] = 0;
        }
    pthread_mutex_unlock(&t->lock);
    uint32_t gap = own->n_accesses / SAMPLE_BUCKETS / 8;

    own->first_gap = (uint8_t)(gap < GAP_MAX ? gap : GAP_MAX);
    own->n_accesses = 0;
    METRIC_SET(own->is_active, false);
    partition_unlock(p);
}

/* fold_values() decays the counts by `kept`, and adds the recent counts decayed by `recent_kept`.
 * It returns the sum of the recent counts. */
static double fold_values(double values[SKETCH_VALUES], double kept, double recent_kept)
{
    double n_recent = 0;

    for (uint32_t kind = 0; kind < N_KINDS; kind++) {
        n_recent += values[RECENT + kind];
        values[kind] = values[kind] * kept + values[RECENT + kind] * recent_kept;
        values[RECENT + kind] = 0;
    }
    return n_recent;
}

static void fold_sketch(struct sketch *sketch, double kept, double recent_kept)
{
    for (uint32_t i = 0; i < SKETCH_ROWS; i++) {
        if (sketch->ids[i] == 0) continue;
        double n_recent = fold_values(sketch->rows[i].values, kept, recent_kept);

        sketch->weights[i] = (sketch->weights[i] - n_recent) * kept + n_recent * recent_kept;
        if (sketch->weights[i] >= FORGOTTEN_COUNT) continue;
        sketch->weights[i] = 0;
        sketch->ids[i] = 0;
    }
}

/* decayed_ms() returns the decayed count of one event per millisecond, after that many. */
static double decayed_ms(const struct traffic *t, uint64_t ms)
{
    return -expm1(-t->decay_per_ms * (double)ms) / t->decay_per_ms;
}

uint32_t traffic_fold(struct traffic *t, uint64_t boot_ms, uint64_t now_ms)
{
    uint64_t active_ms = boot_ms - t->idle_until_ms + 1;
    double kept = exp(-t->decay_per_ms * (double)(boot_ms - t->folded_ms));
    double recent_kept = decayed_ms(t, active_ms) / (double)active_ms;

    for (uint32_t i = 0; i < store_n_partitions(t->store); i++)
        if (METRIC_READ(t->partitions[i].is_active))
            collect_partition(t, store_partition(t->store, i), now_ms);
    pthread_mutex_lock(&t->lock);
    if ((t->totals[0] + t->totals[1] + t->totals[2]) * kept < FORGOTTEN_COUNT)
        t->began_ms = t->idle_until_ms;
    fold_values(t->totals, kept, recent_kept);
    fold_sketch(&t->keys, kept, recent_kept);
    fold_sketch(&t->prefixes, kept, recent_kept);
    pthread_mutex_unlock(&t->lock);
    t->folded_ms = t->idle_until_ms = boot_ms;
    return (uint32_t)decayed_ms(t, boot_ms - t->began_ms);
}

void traffic_tick(struct traffic *t, uint64_t boot_ms, uint64_t now_ms)
{
    bool is_active = false;

    for (uint32_t i = 0, n = store_n_partitions(t->store); i < n && !is_active; i++)
        is_active = METRIC_READ(t->partitions[i].is_active);
    if (!is_active) t->idle_until_ms = boot_ms;
    else if (boot_ms - t->idle_until_ms >= TRAFFIC_FOLD_MS) traffic_fold(t, boot_ms, now_ms);
}

/* ---- reports --------------------------------------------------------------------------------- */

static void pack_counts(const struct traffic *t, const struct sketch *sketch, enum row_list list,
                        size_t n_max, struct text *answer)
{
    const struct sketch_row *rows[SKETCH_ROWS];

    for (size_t i = 0, n = sketch_heaviest(sketch, N_KINDS, n_max, rows); i < n; i++) {
        struct top_row row = {.list = list, .name = rows[i]->name};

        row.name.db = store_db_logical(t->store, row.name.db);
        memcpy(row.values, rows[i]->values, N_KINDS * sizeof(double));
        row_pack(answer, &row);
    }
}

void traffic_pack(struct traffic *t, struct text *answer)
{
    struct top_row total = {.list = LIST_TOTAL};

    pthread_mutex_lock(&t->lock);
    memcpy(total.values, t->totals, N_KINDS * sizeof(double));
    pack_counts(t, &t->keys, LIST_HOT_KEYS, PACKED_KEYS, answer);
    pack_counts(t, &t->prefixes, LIST_PREFIXES, PACKED_PREFIXES, answer);
    pthread_mutex_unlock(&t->lock);
    row_pack(answer, &total);
}

uint64_t traffic_write_mark(const struct traffic *t) { return METRIC_READ(t->write_mark); }

struct traffic *traffic_open(struct store *store, const struct prefix_rule *rule,
                             uint32_t half_life_ms, uint64_t boot_ms)
{
    uint32_t n = store_n_partitions(store);
    struct traffic *t = mem_zalloc(MEM_METRIC, sizeof *t + n * sizeof *t->partitions);

    if (t == NULL) return NULL;
    t->counter = (struct access_counter){on_counted, t};
    t->store = store;
    t->rule = rule;
    t->decay_per_ms = M_LN2 / half_life_ms;
    t->folded_ms = t->idle_until_ms = t->began_ms = boot_ms;
    pthread_mutex_init(&t->lock, NULL);
    for (uint32_t i = 0; i < n; i++) t->partitions[i].random = rule->seed + i;
    store_set_counter(store, &t->counter);
    return t;
}

void traffic_close(struct traffic *t)
{
    if (t == NULL) return;
    store_set_counter(t->store, NULL);
    sketch_free(&t->keys);
    sketch_free(&t->prefixes);
    pthread_mutex_destroy(&t->lock);
    mem_free(MEM_METRIC, t);
}
