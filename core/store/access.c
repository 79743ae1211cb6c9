/* access.c - see access.h. */
#include "core/store/access.h"

#define SECONDS_MASK 0xffffffu
#define AHEAD_S 60    /* the clocks of two threads, or of a log's entry, differ by less */
#define LOG_FACTOR 10 /* Redis' lfu-log-factor: a million hits count 255 */

struct access access_get(struct partition *p, const loom_entry *e)
{
    const uint32_t *word = arena_word(&p->arena, e);

    if (word == NULL) return (struct access){0};
    uint32_t idle_s = (uint32_t)(p->now_ms / 1000 - (*word >> 8)) & SECONDS_MASK;
    uint32_t count = *word & 0xff;

    if (idle_s > SECONDS_MASK - AHEAD_S) idle_s = 0;
    return (struct access){idle_s, (uint8_t)(count > idle_s / 60 ? count - idle_s / 60 : 0)};
}

void access_set(struct partition *p, const loom_entry *e, struct access access)
{
    uint32_t *word = arena_word(&p->arena, e);

    if (access.idle_s > SECONDS_MASK - AHEAD_S) access.idle_s = SECONDS_MASK - AHEAD_S;
    uint64_t aged = access.count + access.idle_s / 60; /* access_get() takes that off again */

    if (word != NULL)
        *word = (uint32_t)(p->now_ms / 1000 - access.idle_s) << 8 |
                (uint32_t)(aged < UINT8_MAX ? aged : UINT8_MAX);
}

void access_note(struct partition *p, const loom_entry *e)
{
    uint8_t count = access_get(p, e).count;
    uint64_t above = count > ACCESS_COUNT_NEW ? count - ACCESS_COUNT_NEW : 0;

    if (count < UINT8_MAX && random_below(&p->random, above * LOG_FACTOR + 1) == 0) count++;
    access_set(p, e, (struct access){0, count});
}
