/* This file implements the table of pinned snapshots (pins.h). */
#include "plugins/internal/wal/snapshot/pins.h"

#include <stddef.h>

#include "core/base/error.h"

static bool is_live(const struct pin *pin, uint64_t now_ms)
{
    return pin->owner != 0 && now_ms < pin->until_ms;
}

int pins_hold(struct pins *pins, uint64_t owner, uint64_t sequence, uint64_t until_ms,
              uint64_t now_ms)
{
    struct pin *free = NULL;

    ASSERT(owner != 0);
    for (struct pin *pin = pins->all; pin < pins->all + PINS_MAX; pin++) {
        if (pin->owner == owner) {
            free = pin;
            break;
        }
        if (free == NULL && !is_live(pin, now_ms)) free = pin;
    }
    if (free == NULL) return LOOM_E_LIMIT;
    *free = (struct pin){owner, sequence, until_ms};
    return 0;
}

uint64_t pins_of(const struct pins *pins, uint64_t owner, uint64_t now_ms)
{
    for (const struct pin *pin = pins->all; pin < pins->all + PINS_MAX; pin++)
        if (pin->owner == owner && is_live(pin, now_ms)) return pin->sequence;
    return 0;
}

void pins_drop(struct pins *pins, uint64_t owner)
{
    for (struct pin *pin = pins->all; pin < pins->all + PINS_MAX; pin++)
        if (pin->owner == owner) *pin = (struct pin){0};
}

bool pins_held(const struct pins *pins, uint64_t sequence, uint64_t now_ms)
{
    for (const struct pin *pin = pins->all; pin < pins->all + PINS_MAX; pin++)
        if (pin->sequence == sequence && is_live(pin, now_ms)) return true;
    return false;
}
