/* This file tests the miniatures as hosts of every bundled policy, with random events. */
#include <criterion/criterion.h>

#include "plugins/internal/advisor/estimates.h"
#include "plugins/internal/advisor/simulation.h"
#include "tests/kit/scratch.h"

static struct candidates all;

static struct simulation *simulate_all(bool only_expiring)
{
    struct simulation *s = simulation_new(true);
    struct error error;

    cr_assert_eq(candidates_open(&all, plugins_path(), &error), 0);
    for (uint32_t i = 0; i < CANDIDATES_BUNDLED; i++) {
        cr_assert_eq(candidates_add(&all, candidates_bundled[i], NULL, 0, &error), 0, "%s", error.text);
        all.of[i].only_expiring = only_expiring;
        cr_assert_eq(simulation_set_policy(s, i, 1, &all.of[i], &error), 0, "%s", error.text);
    }
    return s;
}

static void verify_miniatures(const struct simulation *s)
{
    const struct ghost_table *table = &s->shared.table;

    for (const struct miniature *m = s->miniatures; m < s->miniatures + s->n_miniatures; m++) {
        uint64_t n = 0, bytes = (uint64_t)m->policy_bytes;

        for (uint32_t i = 1; i < table->keys_end; i++) {
            const struct ghost_entry *entry = ghost_entry_of(table, &table->keys[i], m->index);

            n += entry != NULL;
            bytes += entry != NULL ? entry->charged_bytes + 8 : 0;
        }
        cr_assert_not_null(m->instance);
        cr_assert(n == m->n_entries && bytes == m->used_bytes, "%s", m->instance->plugin->name);
        cr_assert(m->only_expiring || (n == m->n_tracked && n <= m->env.capacity_items));
        cr_assert(m->ops->verify == NULL || m->ops->verify(m->instance->self, m->n_tracked));
    }
}

static void apply_random_events(bool only_expiring)
{
    struct simulation *s = simulate_all(only_expiring);
    struct random random;
    struct error error;

    random_seed(&random, 1);
    for (uint64_t i = 0; i < 20000; i++) {
        uint8_t kind = (uint8_t)random_below(&random, ADVISOR_EVENT_KINDS);
        const struct advisor_event event = {
            .hash = random_below(&random, 600),
            .time_ms = 1000 + i,
            .expires_ms = random_below(&random, 3) > 0 ? 1000 + i + random_below(&random, 2000) : 0,
            .charged_bytes = 32u << random_below(&random, 8),
            .kind = i % 3001 == 3000        ? ADVISOR_CLEAR
                    : kind == ADVISOR_CLEAR ? ADVISOR_HIT
                                            : kind,
            .db = (uint8_t)random_below(&random, 2)};

        if (i % 500 == 0) {
            const struct store_policy *policy = &all.of[random_below(&random, all.n)];

            cr_assert_eq(simulation_set_policy(s, (uint32_t)random_below(&random, all.n), 1, policy, &error), 0);
            simulation_resize(s, 300 + random_below(&random, 300), 0.5, 100000.0 * (double)(1 + i % 3), 200);
            verify_miniatures(s);
        }
        simulation_apply(s, &event);
    }
    simulation_apply(s, &(struct advisor_event){.time_ms = 30000, .kind = ADVISOR_CLEAR, .db = ADVISOR_ALL_DBS});
    for (uint32_t i = 1; i < s->shared.table.keys_end; i++) cr_assert_eq(s->shared.table.keys[i].n_refs, 0);
    simulation_free(s);
    candidates_close(&all);
}

Test(simulation, keeps_every_policy_consistent) { apply_random_events(false); }

Test(simulation, keeps_every_policy_consistent_if_only_keys_with_a_ttl_are_evicted) { apply_random_events(true); }

/* hits_after() writes a key without a TTL, and gives it one with n events of the given kind. */
static uint32_t hits_after(enum advisor_event_kind kind, int n)
{
    struct simulation *s = simulate_all(false);
    struct ghost_table *table = &s->shared.table;
    struct advisor_event event = {.hash = 1, .charged_bytes = 32, .kind = ADVISOR_WRITE};
    uint32_t s3fifo = 0;

    while (strcmp(candidates_bundled[s3fifo], "s3fifo") != 0) s3fifo++;
    simulation_resize(s, UINT64_MAX, 1, 1e6, 0);
    simulation_apply(s, &event);
    event.kind = (uint8_t)kind;
    event.expires_ms = 1000;
    while (n-- > 0) simulation_apply(s, &event);
    uint32_t n_hits = ghost_entry_of(table, ghost_key_find(table, 1), s3fifo)->head.touch & LOOM_TOUCH_COUNT_MASK;

    simulation_free(s);
    candidates_close(&all);
    return n_hits;
}

Test(simulation, counts_the_writes_of_a_ttl_as_the_store_does)
{
    cr_assert_eq(hits_after(ADVISOR_WRITE, 1), 1);
    cr_assert_eq(hits_after(ADVISOR_SET_TTL, 1), 0);
    cr_assert_eq(hits_after(ADVISOR_SET_TTL, 2), 1);
}

Test(simulation, stays_within_its_memory_when_far_too_many_keys_fit)
{
    struct simulation *s = simulate_all(false);

    simulation_resize(s, UINT64_MAX, 1, 1e12, 0);
    for (uint64_t i = 0; i < 40000; i++)
        simulation_apply(s, &(struct advisor_event){.hash = i, .charged_bytes = 32, .kind = ADVISOR_WRITE});
    cr_assert(s->shared.table.is_crowded);
    cr_assert_leq(simulation_check_memory(s), 14u << 20);
    simulation_free(s);
    candidates_close(&all);
}
