/* This file implements the count-min frequency sketch. See sketch.h. */
#include "sketch.h"

#define ROWS 4u
/* 64-bit words per cache line: two for each of the ROWS hash functions. The sketch has one word per
 * entry. */
#define LINE_WORDS 8u
#define BLOCK_LINES 64u
#define USES_PER_ENTRY 10u
#define HALVED_PER_USE 32u /* Number of lines halved per use. */

static size_t directory_bytes(uint32_t n_lines)
{
    return (n_lines + BLOCK_LINES - 1) / BLOCK_LINES * sizeof(uint64_t *);
}

static size_t sketch_block_bytes(const struct sketch *s, uint32_t block)
{
    uint32_t n_lines = s->n_lines - block * BLOCK_LINES;

    return (n_lines < BLOCK_LINES ? n_lines : BLOCK_LINES) * LINE_WORDS * sizeof(uint64_t);
}

void sketch_clear(struct sketch *s)
{
    for (uint32_t i = 0; i < s->n_blocks; i++)
        s->host->free(s->host, s->blocks[i], sketch_block_bytes(s, i));
    if (s->blocks != NULL) s->host->free(s->host, s->blocks, directory_bytes(s->n_lines));
    *s = (struct sketch){.host = s->host};
}

void sketch_fit(struct sketch *s, uint64_t n_entries)
{
    uint32_t n_lines = (uint32_t)(n_entries / LINE_WORDS + 1);

    /* Resize only after a large change, because the number of entries varies under a limit in
     * bytes. */
    if (n_lines > s->n_lines + s->n_lines / 2 || n_lines < s->n_lines / 3) {
        sketch_clear(s);
        if ((s->blocks = s->host->alloc(s->host, directory_bytes(n_lines))) == NULL) return;
        s->n_lines = n_lines;
    }
    s->period = USES_PER_ENTRY * n_entries;
    if (s->n_blocks * BLOCK_LINES >= s->n_lines) return;
    s->blocks[s->n_blocks] = s->host->alloc(s->host, sketch_block_bytes(s, s->n_blocks));
    s->n_blocks += s->blocks[s->n_blocks] != NULL;
}

static uint64_t *line_at(const struct sketch *s, uint32_t line)
{
    if (line / BLOCK_LINES >= s->n_blocks) return NULL;
    return s->blocks[line / BLOCK_LINES] + line % BLOCK_LINES * LINE_WORDS;
}

/* The high half of the hash selects the cache line. Each byte of the low half selects the word and
 * the bit position of one of the key's counters. */
static uint64_t *line_of(const struct sketch *s, uint64_t hash)
{
    return line_at(s, (uint32_t)((hash >> 32) * s->n_lines >> 32));
}
static uint32_t word_of(uint64_t hash, uint32_t row) { return 2 * row + (hash >> 8 * row & 1); }
static uint32_t shift_of(uint64_t hash, uint32_t row) { return hash >> 8 * row & 60; }

static void halve_some(struct sketch *s)
{
    for (uint32_t n = 0; n < HALVED_PER_USE && s->n_to_halve > 0; n++) {
        uint64_t *line = line_at(s, --s->n_to_halve);

        for (uint32_t i = 0; line != NULL && i < LINE_WORDS; i++)
            line[i] = line[i] >> 1 & 0x7777777777777777u;
    }
}

void sketch_count(struct sketch *s, uint64_t hash, uint32_t n_uses)
{
    uint64_t *line = line_of(s, hash), most = 0;

    if (line == NULL) return;
    for (uint32_t row = 0; row < ROWS; row++) {
        uint64_t *word = &line[word_of(hash, row)];
        uint64_t headroom = ~*word >> shift_of(hash, row) & SKETCH_COUNT_MAX;
        uint64_t added = n_uses < headroom ? n_uses : headroom;

        *word += added << shift_of(hash, row);
        if (added > most) most = added;
    }
    if ((s->n_counted += most) >= s->period && s->n_to_halve == 0) {
        s->n_counted /= 2;
        s->n_to_halve = s->n_lines;
    }
    halve_some(s);
}

uint32_t sketch_estimate(const struct sketch *s, uint64_t hash)
{
    const uint64_t *line = line_of(s, hash);
    uint32_t least = SKETCH_COUNT_MAX;

    if (line == NULL) return 0;
    for (uint32_t row = 0; row < ROWS; row++) {
        uint32_t count = line[word_of(hash, row)] >> shift_of(hash, row) & SKETCH_COUNT_MAX;

        if (count < least) least = count;
    }
    return least;
}

void sketch_prefetch(const struct sketch *s, uint64_t hash)
{
    __builtin_prefetch(line_of(s, hash));
}
