/* This file implements per-key access tracking (see access.h). */
#include "core/store/access.h"

#define SECONDS_MASK 0xffffffu
/* The clocks of two threads, or of a thread and a Raft log entry, differ by less than this many
 * seconds. */
#define CLOCK_SKEW_MAX_S 60
/* This is Redis' lfu-log-factor. A million hits bring the counter to 255. */
#define LOG_FACTOR 10

struct access access_get(struct partition *p, const loom_entry *e)
{
    const uint32_t *word = arena_word(&p->arena, e);

    if (word == NULL) return (struct access){0};
    uint32_t idle_s = (uint32_t)(p->now_ms / 1000 - (*word >> 8)) & SECONDS_MASK;
    uint32_t count = *word & 0xff;

    if (idle_s > SECONDS_MASK - CLOCK_SKEW_MAX_S) idle_s = 0;
    return (struct access){idle_s, (uint8_t)(count > idle_s / 60 ? count - idle_s / 60 : 0)};
}

void access_set(struct partition *p, const loom_entry *e, struct access access)
{
    uint32_t *word = arena_word(&p->arena, e);

    if (access.idle_s > SECONDS_MASK - CLOCK_SKEW_MAX_S)
        access.idle_s = SECONDS_MASK - CLOCK_SKEW_MAX_S;
    /* access_get() subtracts the idle minutes again. */
    uint64_t aged = access.count + access.idle_s / 60;

    if (word != NULL)
        *word = (uint32_t)(p->now_ms / 1000 - access.idle_s) << 8 |
                (uint32_t)(aged < UINT8_MAX ? aged : UINT8_MAX);
}

void access_record(struct partition *p, const loom_entry *e)
{
    uint8_t count = access_get(p, e).count;
    uint64_t above = count > ACCESS_COUNT_NEW ? count - ACCESS_COUNT_NEW : 0;

    if (count < UINT8_MAX && random_below(&p->random, above * LOG_FACTOR + 1) == 0) count++;
    access_set(p, e, (struct access){0, count});
}
