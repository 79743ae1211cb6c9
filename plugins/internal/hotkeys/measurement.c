/* This file measures commands for HOTKEYS (see measurement.h). */
#include "plugins/internal/hotkeys/measurement.h"

#include <sys/resource.h>

#include "core/base/mem.h"
#include "plugins/internal/hotkeys/rows.h"

#define PACKED_KEYS 256u

struct measurement {
    struct measurement_plan plan;
    struct measurement_figures figures; /* Its times are set when the measurement ends. */
    uint64_t began_ms, began_user_us, began_system_us, seed;
    struct random random;
    struct sketch sketches[MEASUREMENT_METRICS];
};

void measurer_init(struct measurer *measurer, struct server *server)
{
    measurer->server = server;
    pthread_mutex_init(&measurer->lock, NULL);
}

void measurer_free(struct measurer *measurer)
{
    if (measurer->measurement == NULL) return;
    for (uint32_t i = 0; i < MEASUREMENT_METRICS; i++)
        sketch_free(&measurer->measurement->sketches[i]);
    mem_free(MEM_METRIC, measurer->measurement);
    measurer->measurement = NULL;
}

/* ---- starting and stopping, with the lock held ----------------------------------------------- */

static void read_cpu_time(uint64_t *ret_user_us, uint64_t *ret_system_us)
{
    struct rusage usage = {0};

    getrusage(RUSAGE_SELF, &usage);
    *ret_user_us = (uint64_t)usage.ru_utime.tv_sec * 1000000 + (uint64_t)usage.ru_utime.tv_usec;
    *ret_system_us = (uint64_t)usage.ru_stime.tv_sec * 1000000 + (uint64_t)usage.ru_stime.tv_usec;
}

static void update_times(struct measurement *c)
{
    uint64_t limit_ms = c->plan.duration_s * UINT64_C(1000);

    c->figures.duration_ms = clock_boot_ms() - c->began_ms;
    if (limit_ms != 0 && c->figures.duration_ms > limit_ms) c->figures.duration_ms = limit_ms;
    read_cpu_time(&c->figures.user_us, &c->figures.system_us);
    c->figures.user_us -= c->began_user_us;
    c->figures.system_us -= c->began_system_us;
}

static void set_active(struct measurer *measurer, bool is_active)
{
    measurer->measurement->figures.is_active = is_active;
    STORE_RELAXED(measurer->is_active, is_active);
    server_enable_filter(measurer->server, &measurer_filter, is_active);
}

static void end_measurement(struct measurer *measurer)
{
    update_times(measurer->measurement);
    set_active(measurer, false);
}

/* lock_active() takes the lock, and returns the measurement if it is still active. */
static struct measurement *lock_active(struct measurer *measurer)
{
    pthread_mutex_lock(&measurer->lock);
    struct measurement *c = measurer->is_active ? measurer->measurement : NULL;

    if (c == NULL || c->plan.duration_s == 0 ||
        clock_boot_ms() - c->began_ms < c->plan.duration_s * UINT64_C(1000))
        return c;
    end_measurement(measurer);
    return NULL;
}

/* ---- commands -------------------------------------------------------------------------------- */

bool measurement_plan_is_later(const struct measurement_plan *a, const struct measurement_plan *b)
{
    return a->started_ms != b->started_ms ? a->started_ms > b->started_ms : a->nonce > b->nonce;
}

bool measurer_start(struct measurer *measurer, const struct measurement_plan *plan)
{
    struct measurement *c = mem_zalloc(MEM_METRIC, sizeof *c);

    if (c == NULL) return false;
    c->plan = *plan;
    c->figures.exists = true;
    c->began_ms = clock_boot_ms();
    read_cpu_time(&c->began_user_us, &c->began_system_us);
    random_entropy(&c->seed, sizeof c->seed);
    random_seed(&c->random, c->seed);
    const struct measurement *active = lock_active(measurer);

    if (active != NULL && !measurement_plan_is_later(plan, &active->plan)) {
        mem_free(MEM_METRIC, c);
    } else {
        measurer_free(measurer);
        measurer->measurement = c;
        set_active(measurer, true);
    }
    pthread_mutex_unlock(&measurer->lock);
    return true;
}

bool measurer_stop(struct measurer *measurer)
{
    bool was_active = lock_active(measurer) != NULL;

    if (was_active) end_measurement(measurer);
    pthread_mutex_unlock(&measurer->lock);
    return was_active;
}

void measurer_reset(struct measurer *measurer)
{
    if (lock_active(measurer) == NULL) measurer_free(measurer);
    pthread_mutex_unlock(&measurer->lock);
}

void measurer_tick(struct measurer *measurer)
{
    if (!LOAD_RELAXED(measurer->is_active)) return;
    lock_active(measurer);
    pthread_mutex_unlock(&measurer->lock);
}

void measurer_read(struct measurer *measurer, struct measurement_plan *ret_plan,
                   struct measurement_figures *ret_figures, struct text *rows)
{
    const struct sketch_row *heaviest[SKETCH_ROWS];

    if (lock_active(measurer) != NULL) update_times(measurer->measurement);
    const struct measurement *c = measurer->measurement;

    *ret_plan = c != NULL ? c->plan : (struct measurement_plan){0};
    *ret_figures = c != NULL ? c->figures : (struct measurement_figures){0};
    for (uint32_t metric = 0; c != NULL && metric < MEASUREMENT_METRICS; metric++) {
        size_t n = sketch_heaviest(&c->sketches[metric], 1, PACKED_KEYS, heaviest);

        for (size_t i = 0; i < n; i++)
            row_pack(rows, &(struct top_row){.list = LIST_BY_CPU + metric,
                                             .name = heaviest[i]->name,
                                             .values = {heaviest[i]->values[0]}});
    }
    pthread_mutex_unlock(&measurer->lock);
}

/* ---- measuring ------------------------------------------------------------------------------- */

/* header_bytes() returns the size of a RESP header such as "$12\r\n". */
static uint64_t header_bytes(uint64_t n)
{
    uint64_t bytes = 4;

    for (; n >= 10; n /= 10) bytes++;
    return bytes;
}

static uint64_t request_bytes(const struct call *call)
{
    uint64_t bytes = header_bytes(call->argc);

    for (uint32_t i = 0; i < call->argc; i++)
        bytes += header_bytes(call->argv[i].len) + call->argv[i].len + 2;
    return bytes;
}

static bool is_selected(const struct measurement_plan *plan, struct loom_slice key)
{
    uint16_t slot = plan->has_slots ? hash_slot(key.data, key.len) : 0;

    return !plan->has_slots || (plan->slots[slot / 8] >> slot % 8 & 1);
}

static void add_key(struct measurement *c, struct loom_slice key, uint8_t db,
                    const uint64_t shares[MEASUREMENT_METRICS])
{
    uint32_t id = sketch_id(hash_key(key.data, key.len, db, c->seed));

    for (uint32_t metric = 0; metric < MEASUREMENT_METRICS; metric++) {
        struct sketch *sketch = &c->sketches[metric];
        double share = shares[metric] != 0 ? (double)shares[metric] : 1;

        c->figures.totals[TOTAL_SAMPLED][metric] += shares[metric];
        if (!(c->plan.metrics >> metric & 1)) continue;
        struct sketch_row *row = sketch_increase(sketch, id, share);

        if (row == NULL)
            row = sketch_insert(sketch, id, share, short_name_of(key, db, MEASUREMENT_NAME_BYTES));
        if (row != NULL) row->values[0] += share;
    }
}

void measurer_add(struct measurer *measurer, const struct call *call, uint8_t db, uint64_t took_ns,
                  uint64_t reply_bytes)
{
    struct key_positions keys;

    if (call->command->first_key == 0 ||
        !command_key_positions(call->command, call->argc, call->argv, &keys) || keys.n == 0)
        return;
    const uint64_t costs[] = {took_ns, request_bytes(call) + reply_bytes};
    const uint64_t shares[] = {costs[METRIC_CPU] / keys.n, costs[METRIC_NET] / keys.n};
    struct measurement *c = lock_active(measurer);

    if (c != NULL) {
        bool is_sampled = random_below(&c->random, c->plan.sample_ratio) == 0;
        uint64_t n_selected = 0;

        for (uint32_t i = 0; i < keys.n; i++) {
            struct loom_slice key = call->argv[key_positions_at(&keys, i)];

            if (!is_selected(&c->plan, key)) continue;
            n_selected++;
            if (is_sampled) add_key(c, key, db, shares);
        }
        for (uint32_t metric = 0; metric < MEASUREMENT_METRICS; metric++) {
            c->figures.totals[TOTAL_ALL][metric] += costs[metric];
            c->figures.totals[TOTAL_SELECTED][metric] += shares[metric] * n_selected;
        }
    }
    pthread_mutex_unlock(&measurer->lock);
}
