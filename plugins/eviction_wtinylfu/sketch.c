/* sketch.c - see sketch.h. */
#include "sketch.h"

#define ROWS 4u
#define LINE_WORDS 8u /* two for each row */
#define COUNT_MAX 15u
#define USES_PER_ENTRY 10u
#define HALVED_AT_ONCE 256u

void sketch_clear(struct sketch *s)
{
    if (s->words != NULL) s->host->free(s->host, s->words, s->n_words * sizeof *s->words);
    *s = (struct sketch){.host = s->host};
}

void sketch_fit(struct sketch *s, uint64_t capacity)
{
    /* It is kept within a wide band: a limit in bytes lets the number of entries wander. */
    if (s->words == NULL || capacity > s->n_words + s->n_words / 2 ||
        (capacity < s->n_words / 4 && s->n_words > LINE_WORDS)) {
        uint64_t n_words = LINE_WORDS;

        while (n_words < capacity) n_words *= 2;
        sketch_clear(s);
        s->words = s->host->alloc(s->host, n_words * sizeof *s->words);
        s->n_words = n_words;
    }
    s->period = USES_PER_ENTRY * capacity;
}

/* counter_of - its word, and where in that.  The low half of the hash chooses within the line. */
static uint64_t *counter_of(const struct sketch *s, uint64_t hash, uint32_t row,
                            uint32_t *ret_shift)
{
    uint32_t bits = (uint32_t)(hash >> 8 * row);

    *ret_shift = (bits >> 1 & 15) * 4;
    return &s->words[((hash >> 32) * LINE_WORDS & (s->n_words - 1)) + 2 * row + (bits & 1)];
}

void sketch_count(struct sketch *s, uint64_t hash)
{
    bool counted = false;
    uint32_t shift;

    for (uint32_t row = 0; row < ROWS; row++) {
        uint64_t *word = counter_of(s, hash, row, &shift);

        if ((*word >> shift & COUNT_MAX) == COUNT_MAX) continue;
        *word += 1ull << shift;
        counted = true;
    }
    if (counted && ++s->n_counted >= s->period && s->n_to_halve == 0) {
        s->n_counted /= 2;
        s->n_to_halve = s->n_words;
    }
    for (uint32_t n = 0; n < HALVED_AT_ONCE && s->n_to_halve > 0; n++) {
        uint64_t *word = &s->words[--s->n_to_halve];

        *word = *word >> 1 & 0x7777777777777777u;
    }
}

uint32_t sketch_estimate(const struct sketch *s, uint64_t hash)
{
    uint32_t least = s->words != NULL ? COUNT_MAX : 0, shift;

    for (uint32_t row = 0; row < ROWS && least > 0; row++) {
        const uint64_t *word = counter_of(s, hash, row, &shift);

        if ((*word >> shift & COUNT_MAX) < least) least = *word >> shift & COUNT_MAX;
    }
    return least;
}
