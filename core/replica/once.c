/* once.c - see once.h. */
#include "core/replica/once.h"

#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/random.h"

#define CHUNK_BYTES (64u << 10)
#define ENTRY_HEAD 11u
#define ENTRY_MAX (ENTRY_HEAD + ONCE_TOKEN_MAX + ONCE_REPLY_MAX)
#define TOO_LONG 0xffffu
#define SLOTS_MIN 256u
#define VERSION 1

/* Whoever has the first of a chain has all of it: each chunk holds the one behind it. */
struct once_chunk {
    struct once_chunk *next;
    uint32_t n_holds; /* atomic: of pictures, the table, the chunk before */
    uint32_t used;
    char at[CHUNK_BYTES];
};

static void put(char *at, uint64_t value, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) at[i] = (char)(value >> (8 * i));
}

static uint64_t get(const char *at, size_t bytes)
{
    uint64_t value = 0;

    for (size_t i = 0; i < bytes; i++) value |= (uint64_t)(uint8_t)at[i] << (8 * i);
    return value;
}

/* ---- entries --------------------------------------------------------------------------------- */

static uint64_t stamp_of(const char *entry) { return get(entry, 8); }

static struct slice token_of(const char *entry)
{
    return slice_of(entry + ENTRY_HEAD, (uint8_t)entry[8]);
}

static struct slice reply_of(const char *entry)
{
    size_t bytes = get(entry + 9, 2);

    if (bytes == TOO_LONG) return slice_of(NULL, 0);
    return slice_of(entry + ENTRY_HEAD + (uint8_t)entry[8], bytes);
}

static size_t entry_bytes(const char *entry)
{
    return ENTRY_HEAD + (uint8_t)entry[8] + reply_of(entry).bytes;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static void hold(struct once_chunk *chunk)
{
    if (chunk != NULL) __atomic_fetch_add(&chunk->n_holds, 1, __ATOMIC_RELAXED);
}

static void drop(struct once_chunk *chunk)
{
    while (chunk != NULL && __atomic_sub_fetch(&chunk->n_holds, 1, __ATOMIC_ACQ_REL) == 0) {
        struct once_chunk *next = chunk->next;

        mem_free(MEM_OTHER, chunk);
        chunk = next;
    }
}

/* advance - the chain begins with the next one. */
static struct once_chunk *advance(struct once_chunk *first)
{
    struct once_chunk *next = first->next;

    hold(next);
    drop(first);
    return next;
}

/* ---- slots ----------------------------------------------------------------------------------- */

static size_t slot_of(const struct once *once, struct slice token)
{
    return hash_key(token.at, token.bytes, 0, once->seed) & (once->n_slots - 1);
}

/* slot_find - the slot of the token, or the free one where it would be. */
static size_t slot_find(const struct once *once, struct slice token)
{
    size_t i = slot_of(once, token);

    while (once->slots[i] != NULL && !slice_equal(token_of(once->slots[i]), token))
        i = (i + 1) & (once->n_slots - 1);
    return i;
}

/* slot_free - those behind it that may not stay behind a gap move up (Knuth, 6.4, algorithm R). */
static void slot_free(struct once *once, size_t gap)
{
    size_t mask = once->n_slots - 1;

    for (size_t i = (gap + 1) & mask; once->slots[i] != NULL; i = (i + 1) & mask) {
        size_t home = slot_of(once, token_of(once->slots[i]));

        if (((i - home) & mask) < ((i - gap) & mask)) continue;
        once->slots[gap] = once->slots[i];
        gap = i;
    }
    once->slots[gap] = NULL;
}

static int slots_grow(struct once *once)
{
    const char **old = once->slots;
    size_t n_old = once->n_slots, n = n_old != 0 ? n_old * 2 : SLOTS_MIN;
    const char **slots = mem_zalloc(MEM_OTHER, n * sizeof *slots);

    if (slots == NULL) return LOOM_E_NOMEM;
    once->slots = slots;
    once->n_slots = n;
    for (size_t i = 0; i < n_old; i++)
        if (old[i] != NULL) slots[slot_find(once, token_of(old[i]))] = old[i];
    mem_free(MEM_OTHER, old);
    return 0;
}

/* ---- the table ------------------------------------------------------------------------------- */

void once_clear(struct once *once)
{
    drop(once->first);
    mem_free(MEM_OTHER, once->slots);
    *once = (struct once){0};
}

static const char *oldest(struct once *once)
{
    if (once->from == once->first->used) {
        once->first = advance(once->first);
        once->from = 0;
    }
    return once->first->at + once->from;
}

static void forget_oldest(struct once *once)
{
    const char *entry = oldest(once);

    slot_free(once, slot_find(once, token_of(entry)));
    once->n--;
    once->bytes -= entry_bytes(entry);
    once->from += entry_bytes(entry);
}

bool once_find(struct once *once, struct slice token, uint64_t stamp_ms, struct slice *ret_reply)
{
    const char *entry;

    if (stamp_ms > once->clock_ms) once->clock_ms = stamp_ms;
    while (once->n > 0 && stamp_of(oldest(once)) + ONCE_WINDOW_MS <= once->clock_ms)
        forget_oldest(once);
    if (once->n == 0) return false;
    entry = once->slots[slot_find(once, token)];
    if (entry == NULL) return false;
    *ret_reply = reply_of(entry);
    return true;
}

int once_reserve(struct once *once)
{
    struct once_chunk *chunk;

    if (once->slots == NULL) random_entropy(&once->seed, sizeof once->seed);
    if (once->n * 2 + 2 > once->n_slots && slots_grow(once) != 0) return LOOM_E_NOMEM;
    if (once->last != NULL && CHUNK_BYTES - once->last->used >= ENTRY_MAX) return 0;
    chunk = mem_alloc(MEM_OTHER, sizeof *chunk);
    if (chunk == NULL) return LOOM_E_NOMEM;
    chunk->next = NULL;
    chunk->n_holds = 1;
    chunk->used = 0;
    if (once->last != NULL) once->last->next = chunk;
    else once->first = chunk;
    once->last = chunk;
    return 0;
}

/* add - the slot and the chunk have room. */
static void add(struct once *once, uint64_t stamp_ms, struct slice token, struct slice reply)
{
    char *entry = once->last->at + once->last->used;
    bool too_long = reply.at == NULL || reply.bytes > ONCE_REPLY_MAX;

    put(entry, stamp_ms, 8);
    put(entry + 8, token.bytes, 1);
    put(entry + 9, too_long ? TOO_LONG : reply.bytes, 2);
    memcpy(entry + ENTRY_HEAD, token.at, token.bytes);
    if (!too_long) memcpy(entry + ENTRY_HEAD + token.bytes, reply.at, reply.bytes);
    once->slots[slot_find(once, token)] = entry;
    once->last->used += (uint32_t)entry_bytes(entry);
    once->n++;
    once->bytes += entry_bytes(entry);
}

void once_add(struct once *once, struct slice token, struct slice reply)
{
    LOOM_ASSERT(token.bytes > 0 && token.bytes <= ONCE_TOKEN_MAX);
    add(once, once->clock_ms, token, reply);
    while (once->n > ONCE_ENTRIES_MAX || once->bytes > ONCE_BYTES_MAX) forget_oldest(once);
}

/* ---- pictures -------------------------------------------------------------------------------- */

void once_take_picture(const struct once *once, struct once_picture *ret)
{
    *ret = (struct once_picture){.first = once->first,
                                 .last = once->last,
                                 .from = once->from,
                                 .until = once->last != NULL ? once->last->used : 0,
                                 .clock_ms = once->clock_ms,
                                 .more = once->clock_ms != 0};
    hold(ret->first);
}

bool once_picture_next(struct once_picture *picture, char head[ONCE_HEAD_BYTES],
                       struct slice *ret_body)
{
    struct once_chunk *chunk = picture->first;

    if (!picture->more) {
        once_picture_drop(picture);
        return false;
    }
    head[0] = VERSION;
    put(head + 1, picture->clock_ms, 8);
    *ret_body = slice_of("", 0);
    if (chunk == NULL) { /* nothing but what time it is */
        picture->more = false;
        return true;
    }
    if (chunk != picture->last && picture->from == chunk->used) { /* read by the last call */
        chunk = picture->first = advance(chunk);
        picture->from = 0;
    }
    size_t until = chunk == picture->last ? picture->until : chunk->used;

    *ret_body = slice_of(chunk->at + picture->from, until - picture->from);
    picture->from = until;
    picture->more = chunk != picture->last;
    return true;
}

void once_picture_drop(struct once_picture *picture)
{
    drop(picture->first);
    *picture = (struct once_picture){0};
}

static int corrupt(struct error *error, const char *why)
{
    return error_set(error, LOOM_E_CORRUPT, "what is remembered of LOOM.ONCE: %s", why);
}

static int load_entry(struct once *once, const char *entry, size_t bytes, size_t *ret_bytes,
                      struct error *error)
{
    if (bytes < ENTRY_HEAD) return corrupt(error, "it is cut off");
    struct slice token = token_of(entry), reply = reply_of(entry);

    if (token.bytes == 0 || token.bytes > ONCE_TOKEN_MAX || reply.bytes > ONCE_REPLY_MAX)
        return corrupt(error, "an impossible length");
    if (bytes < entry_bytes(entry)) return corrupt(error, "it is cut off");
    if (stamp_of(entry) > once->clock_ms || once->n == ONCE_ENTRIES_MAX)
        return corrupt(error, "later than the latest, or one too many");
    if (once_reserve(once) != 0)
        return error_set(error, LOOM_E_NOMEM, "no memory for what is remembered of LOOM.ONCE");
    if (once->slots[slot_find(once, token)] != NULL) return corrupt(error, "a token comes twice");
    add(once, stamp_of(entry), token, reply);
    *ret_bytes = entry_bytes(entry);
    return 0;
}

int once_load(struct once *once, struct slice piece, struct error *error)
{
    int rc = 0;

    if (piece.bytes < ONCE_HEAD_BYTES) return corrupt(error, "it is cut off");
    if (piece.at[0] != VERSION) return corrupt(error, "its version is not known to this release");
    once->clock_ms = get(piece.at + 1, 8);
    for (size_t at = ONCE_HEAD_BYTES, bytes = 0; rc == 0 && at < piece.bytes; at += bytes)
        rc = load_entry(once, piece.at + at, piece.bytes - at, &bytes, error);
    return rc;
}
