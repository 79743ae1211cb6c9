/* This file keeps the table of command sets and their epochs (see epoch.h). */
#include "core/command/epoch.h"

#include <string.h>

#include "core/store/types.h"

static struct epoch_set sets[EPOCH_SETS_MAX] = {
    {.name = "loomcache", .vendor = TYPES_OWN_VENDOR, .newest = EPOCH_OWN}};
static uint32_t n_sets = 1;
static struct epochs newest = {{EPOCH_OWN}};

int epoch_set_add(const struct epoch_set *set)
{
    if (n_sets == EPOCH_SETS_MAX) return LOOM_E_LIMIT;
    sets[n_sets] = *set;
    newest.of[n_sets] = set->newest;
    return (int)n_sets++;
}

const struct epoch_set *epoch_set_at(uint32_t i) { return i < n_sets ? &sets[i] : NULL; }

int epoch_set_find(struct loom_slice name)
{
    for (uint32_t i = EPOCH_OWN_SET + 1; i < n_sets; i++)
        if (slice_equal(name, slice_of(sets[i].name, strlen(sets[i].name)))) return (int)i;
    return -1;
}

const struct epochs *epochs_newest(void) { return &newest; }

struct epochs epochs_load(const struct epochs *shared)
{
    struct epochs copy = {{0}};

    for (uint32_t i = 0; i < n_sets; i++)
        copy.of[i] = __atomic_load_n(&shared->of[i], __ATOMIC_RELAXED);
    return copy;
}

void epochs_raise(struct epochs *shared, uint32_t set, uint8_t epoch)
{
    uint8_t seen = __atomic_load_n(&shared->of[set], __ATOMIC_RELAXED);

    while (seen < epoch && !__atomic_compare_exchange_n(&shared->of[set], &seen, epoch, true,
                                                        __ATOMIC_RELAXED, __ATOMIC_RELAXED))
        continue;
}
