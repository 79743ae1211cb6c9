/* This file counts the accesses by key and by prefix (see traffic.h). */
#include "plugins/internal/hotkeys/traffic.h"

#include <math.h>

#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/hotkeys/rows.h"

/* A countdown is short at first, and grows with each sample up to these values. The countdown of
 * the keys that do not own a bucket varies by half around its mean. */
#define OWNER_GAP_MAX 255u
#define OTHERS_GAP_MAX 170u
#define OTHERS_GAP_SHARES                                                                          \
    4u /* That mean is at least this multiple of an average bucket's accesses. */
#define FORGOTTEN_COUNT .1 /* A row is removed when its weight has decayed to this. */
#define PACKED_KEYS 256u
#define PACKED_PREFIXES 512u
LOOM_STATIC_ASSERT(OTHERS_GAP_MAX * 3 / 2 <= UINT8_MAX, "every gap must fit a countdown");

/* A row has the decayed counts of the three kinds, and then the counts since the last update. */
enum { RECENT = ACCESS_KINDS };

/* This is the state of one countdown since the last update. */
struct countdown_state {
    uint32_t key_id, prefix_id; /* The last sample. key_id is 0 until there is one. */
    uint16_t n_accesses;        /* The number up to that sample. It stops at UINT16_MAX. */
    uint8_t countdown;          /* The value at which the countdown started. */
    uint8_t gap;                /* The mean of that value. */
};

/* The partition's lock protects this state. */
struct partition_traffic {
    uint64_t random;
    uint32_t n_accesses; /* The number since the last update. */
    uint32_t n_earlier;  /* The number between the last two updates. */
    bool is_active;      /* Atomic. True if a bucket has a sample. */
    struct countdown_state states[ACCESS_KINDS][COUNTER_BUCKETS][BUCKET_COUNTDOWNS];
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

/* credit_last() adds n accesses to the rows of a countdown's last sample, if they still exist. */
static void credit_last(struct traffic *t, const struct countdown_state *state,
                        enum access_kind kind, uint32_t n)
{
    if (n == 0) return;
    struct sketch_row *key = sketch_increase(&t->keys, state->key_id, n);
    struct sketch_row *prefix = sketch_increase(&t->prefixes, state->prefix_id, n);

    if (key != NULL) key->values[RECENT + kind] += n;
    if (prefix != NULL) prefix->values[RECENT + kind] += n;
    t->totals[RECENT + kind] += n;
}

/* n_skipped() returns the number of accesses since the last sample of a countdown. */
static uint32_t n_skipped(const struct countdown_state *state, uint8_t countdown)
{
    return state->key_id != 0 ? (uint32_t)(state->countdown - countdown) : 0;
}

static void credit_name(struct sketch *sketch, uint32_t id, struct loom_slice name, uint8_t db,
                        enum access_kind kind, double n)
{
    struct sketch_row *row = sketch_increase(sketch, id, n);

    if (row == NULL) row = sketch_insert(sketch, id, n, short_name_of(name, db, TOP_NAME_BYTES));
    if (row != NULL) row->values[RECENT + kind] += n;
}

/* record_sample() credits the accesses that ended the countdown, and makes the key the last
 * sample. It returns the number of accesses. */
static uint32_t record_sample(struct traffic *t, struct countdown_state *state,
                              const struct index_key *key, enum access_kind kind)
{
    struct loom_slice name = slice_of(key->at, key->bytes), prefix = prefix_of(t->rule, name);
    uint32_t id = sketch_id(key->hash), n = n_skipped(state, 1) + 1, n_own = n;

    if (id != state->key_id) {
        credit_last(t, state, kind, n - 1);
        state->key_id = id;
        state->prefix_id = prefix_id(t->rule, prefix, key->db);
        n_own = 1;
    }
    credit_name(&t->keys, id, name, key->db, kind, n_own);
    credit_name(&t->prefixes, state->prefix_id, prefix, key->db, kind, n_own);
    t->totals[RECENT + kind] += n_own;
    state->n_accesses =
        (uint16_t)(state->n_accesses + n < UINT16_MAX ? state->n_accesses + n : UINT16_MAX);
    return n;
}

static uint8_t restart_owner(struct countdown_state *state)
{
    state->gap =
        (uint8_t)(2u * state->gap + 1 < OWNER_GAP_MAX ? 2u * state->gap + 1 : OWNER_GAP_MAX);
    return state->countdown = state->gap;
}

/* The countdown does not depend on the sampled key, so that no key is favored. It varies at random,
 * so that a periodic workload is sampled evenly. It is longer than an average bucket's share of the
 * accesses, so that a bucket without a hot key causes few samples, which take a global lock. */
static uint8_t restart_others(struct countdown_state *state, struct partition_traffic *own)
{
    uint32_t n = own->n_accesses > own->n_earlier ? own->n_accesses : own->n_earlier;
    uint32_t gap = 1 + n / COUNTER_BUCKETS * OTHERS_GAP_SHARES;

    if (gap < 2u * state->gap) gap = 2u * state->gap;
    if (gap > OTHERS_GAP_MAX) gap = OTHERS_GAP_MAX;
    state->gap = (uint8_t)gap;
    own->random = own->random * 6364136223846793005u + 1;
    return state->countdown = (uint8_t)((gap + 1) / 2 + ((own->random >> 32) * gap >> 32));
}

/* on_counted() receives a sample. The first key of a bucket becomes its owner. Another key takes
 * over if it is sampled twice in a row, and the others have had more accesses than the owner. */
static void on_counted(void *arg, struct partition *p, const struct index_key *key,
                       enum access_kind kind)
{
    struct traffic *t = arg;
    struct partition_traffic *own = &t->partitions[p->index];
    struct access_bucket *b = &p->counted[kind][counter_bucket(key->hash)];
    struct countdown_state *owner = &own->states[kind][counter_bucket(key->hash)][COUNTDOWN_OWNER];
    struct countdown_state *others =
        &own->states[kind][counter_bucket(key->hash)][COUNTDOWN_OTHERS];
    bool is_owner = owner->key_id == 0 || b->owner == counter_tag(key->hash);
    bool is_repeated = others->key_id == sketch_id(key->hash);

    pthread_mutex_lock(&t->lock);
    own->n_accesses += record_sample(t, is_owner ? owner : others, key, kind);
    uint32_t n_of_owner = is_owner ? 0 : n_skipped(owner, b->countdowns[COUNTDOWN_OWNER]);

    if (!is_owner && is_repeated && others->n_accesses > owner->n_accesses + n_of_owner) {
        credit_last(t, owner, kind, n_of_owner);
        *owner = *others;
        *others = (struct countdown_state){0};
        is_owner = true;
    }
    if (kind == ACCESS_WRITE) METRIC_ADD(t->write_mark, 1);
    pthread_mutex_unlock(&t->lock);
    STORE_RELAXED(own->is_active, true);
    if (!is_owner) {
        b->countdowns[COUNTDOWN_OTHERS] = restart_others(others, own);
        return;
    }
    b->owner = counter_tag(key->hash);
    b->countdowns[COUNTDOWN_OWNER] = restart_owner(owner);
    if (others->key_id == 0) b->countdowns[COUNTDOWN_OTHERS] = 1;
}

/* ---- the moving averages --------------------------------------------------------------------- */

/* collect_partition() credits the accesses since each bucket's last sample, and makes the next
 * access a sample. */
static void collect_partition(struct traffic *t, struct partition *p, uint64_t now_ms)
{
    struct partition_traffic *own = &t->partitions[p->index];

    if (!partition_lock_or_skip(p, now_ms)) return;
    pthread_mutex_lock(&t->lock);
    for (uint32_t kind = 0; kind < ACCESS_KINDS; kind++)
        for (uint32_t i = 0; i < COUNTER_BUCKETS; i++) {
            struct countdown_state *states = own->states[kind][i];
            struct access_bucket *b = &p->counted[kind][i];

            if (states[COUNTDOWN_OWNER].key_id == 0) continue;
            for (uint32_t k = 0; k < BUCKET_COUNTDOWNS; k++) {
                uint32_t n = n_skipped(&states[k], b->countdowns[k]);

                credit_last(t, &states[k], kind, n);
                own->n_accesses += n;
                states[k] = (struct countdown_state){0};
            }
            *b = ACCESS_BUCKET_FRESH;
        }
    pthread_mutex_unlock(&t->lock);
    own->n_earlier = own->n_accesses;
    own->n_accesses = 0;
    STORE_RELAXED(own->is_active, false);
    partition_unlock(p);
}

/* fold_values() decays the counts by `kept`, and adds the recent counts decayed by `recent_kept`.
 * It returns the sum of the recent counts. */
static double fold_values(double values[SKETCH_VALUES], double kept, double recent_kept)
{
    double n_recent = 0;

    for (uint32_t kind = 0; kind < ACCESS_KINDS; kind++) {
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
        if (LOAD_RELAXED(t->partitions[i].is_active))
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
        is_active = LOAD_RELAXED(t->partitions[i].is_active);
    if (!is_active) t->idle_until_ms = boot_ms;
    else if (boot_ms - t->idle_until_ms >= TRAFFIC_FOLD_MS) traffic_fold(t, boot_ms, now_ms);
}

/* ---- reports --------------------------------------------------------------------------------- */

static void pack_counts(const struct traffic *t, const struct sketch *sketch, enum row_list list,
                        size_t n_max, struct text *answer)
{
    const struct sketch_row *rows[SKETCH_ROWS];

    for (size_t i = 0, n = sketch_heaviest(sketch, ACCESS_KINDS, n_max, rows); i < n; i++) {
        struct top_row row = {.list = list, .name = rows[i]->name};

        row.name.db = store_db_logical(t->store, row.name.db);
        memcpy(row.values, rows[i]->values, ACCESS_KINDS * sizeof(double));
        row_pack(answer, &row);
    }
}

void traffic_pack(struct traffic *t, struct text *answer)
{
    struct top_row total = {.list = LIST_TOTAL};

    pthread_mutex_lock(&t->lock);
    memcpy(total.values, t->totals, ACCESS_KINDS * sizeof(double));
    pack_counts(t, &t->keys, LIST_HOT_KEYS, PACKED_KEYS, answer);
    pack_counts(t, &t->prefixes, LIST_PREFIXES, PACKED_PREFIXES, answer);
    pthread_mutex_unlock(&t->lock);
    row_pack(answer, &total);
}

uint64_t traffic_write_mark(const struct traffic *t) { return LOAD_RELAXED(t->write_mark); }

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
    mutex_init_adaptive(&t->lock);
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
