/* This file implements the table of LOOM.ONCE tokens and their replies. */
#include "plugins/internal/wal/state/dedup.h"

#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/common/pack.h"

#define CHUNK_BYTES (64u << 10)
#define ENTRY_HEAD 11u
#define ENTRY_MAX (ENTRY_HEAD + DEDUP_KEY_MAX + DEDUP_REPLY_MAX)
#define TOO_LONG 0xffffu
#define SLOTS_MIN 256u
#define VERSION 1

/* Each chunk holds a reference to the next chunk, so a reference to the first chunk keeps the whole
 * list alive. */
struct dedup_chunk {
    struct dedup_chunk *next;
    /* Atomic count of references from copies, from the table and from the previous chunk. */
    uint32_t n_holds;
    uint32_t used;
    char at[CHUNK_BYTES];
};

/* ---- entries --------------------------------------------------------------------------------- */

static uint64_t timestamp_of(const char *entry) { return le_get(entry, 8); }

static struct loom_slice idempotency_key_of(const char *entry)
{
    return slice_of(entry + ENTRY_HEAD, (uint8_t)entry[8]);
}

static struct loom_slice reply_of(const char *entry)
{
    size_t bytes = le_get(entry + 9, 2);

    if (bytes == TOO_LONG) return slice_of(NULL, 0);
    return slice_of(entry + ENTRY_HEAD + (uint8_t)entry[8], bytes);
}

static size_t entry_bytes(const char *entry)
{
    return ENTRY_HEAD + (uint8_t)entry[8] + reply_of(entry).len;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static void chunk_hold(struct dedup_chunk *chunk)
{
    if (chunk != NULL) __atomic_fetch_add(&chunk->n_holds, 1, __ATOMIC_RELAXED);
}

static void chunk_drop(struct dedup_chunk *chunk)
{
    while (chunk != NULL && __atomic_sub_fetch(&chunk->n_holds, 1, __ATOMIC_ACQ_REL) == 0) {
        struct dedup_chunk *next = chunk->next;

        mem_free(MEM_LOG, chunk);
        chunk = next;
    }
}

/* dedup_advance() moves a reference from a chunk to its successor and returns the successor. */
static struct dedup_chunk *dedup_advance(struct dedup_chunk *first)
{
    struct dedup_chunk *next = first->next;

    chunk_hold(next);
    chunk_drop(first);
    return next;
}

/* ---- slots ----------------------------------------------------------------------------------- */

static size_t slot_of(const struct request_dedup *dedup, struct loom_slice idempotency_key)
{
    return hash_key(idempotency_key.data, idempotency_key.len, 0, dedup->seed) &
           (dedup->n_slots - 1);
}

/* slot_find() returns the token's slot, or the free slot in which the token would be inserted. */
static size_t slot_find(const struct request_dedup *dedup, struct loom_slice idempotency_key)
{
    size_t i = slot_of(dedup, idempotency_key);

    while (dedup->slots[i] != NULL &&
           !slice_equal(idempotency_key_of(dedup->slots[i]), idempotency_key))
        i = (i + 1) & (dedup->n_slots - 1);
    return i;
}

/* slot_free() empties a slot and moves later entries back so that no probe sequence has a gap
 * (Knuth, 6.4, algorithm R). */
static void slot_free(struct request_dedup *dedup, size_t gap)
{
    size_t mask = dedup->n_slots - 1;

    for (size_t i = (gap + 1) & mask; dedup->slots[i] != NULL; i = (i + 1) & mask) {
        size_t home = slot_of(dedup, idempotency_key_of(dedup->slots[i]));

        if (((i - home) & mask) < ((i - gap) & mask)) continue;
        dedup->slots[gap] = dedup->slots[i];
        gap = i;
    }
    dedup->slots[gap] = NULL;
}

static int slots_grow(struct request_dedup *dedup)
{
    const char **old = dedup->slots;
    size_t n_old = dedup->n_slots, n = n_old != 0 ? n_old * 2 : SLOTS_MIN;
    const char **slots = mem_zalloc(MEM_LOG, n * sizeof *slots);

    if (slots == NULL) return LOOM_E_NOMEM;
    dedup->slots = slots;
    dedup->n_slots = n;
    for (size_t i = 0; i < n_old; i++)
        if (old[i] != NULL) slots[slot_find(dedup, idempotency_key_of(old[i]))] = old[i];
    mem_free(MEM_LOG, old);
    return 0;
}

/* ---- the table ------------------------------------------------------------------------------- */

void dedup_clear(struct request_dedup *dedup)
{
    chunk_drop(dedup->first);
    mem_free(MEM_LOG, dedup->slots);
    *dedup = (struct request_dedup){0};
}

static const char *oldest_entry(struct request_dedup *dedup)
{
    if (dedup->from == dedup->first->used) {
        dedup->first = dedup_advance(dedup->first);
        dedup->from = 0;
    }
    return dedup->first->at + dedup->from;
}

static void forget_oldest(struct request_dedup *dedup)
{
    const char *entry = oldest_entry(dedup);

    slot_free(dedup, slot_find(dedup, idempotency_key_of(entry)));
    dedup->n--;
    dedup->bytes -= entry_bytes(entry);
    dedup->from += entry_bytes(entry);
}

bool dedup_find(struct request_dedup *dedup, struct loom_slice idempotency_key,
                uint64_t timestamp_ms, struct loom_slice *ret_reply)
{
    const char *entry;

    if (timestamp_ms > dedup->clock_ms) dedup->clock_ms = timestamp_ms;
    while (dedup->n > 0 && timestamp_of(oldest_entry(dedup)) + DEDUP_WINDOW_MS <= dedup->clock_ms)
        forget_oldest(dedup);
    if (dedup->n == 0) return false;
    entry = dedup->slots[slot_find(dedup, idempotency_key)];
    if (entry == NULL) return false;
    *ret_reply = reply_of(entry);
    return true;
}

int dedup_reserve(struct request_dedup *dedup)
{
    struct dedup_chunk *chunk;

    if (dedup->slots == NULL) random_entropy(&dedup->seed, sizeof dedup->seed);
    if (dedup->n * 2 + 2 > dedup->n_slots && slots_grow(dedup) != 0) return LOOM_E_NOMEM;
    if (dedup->last != NULL && CHUNK_BYTES - dedup->last->used >= ENTRY_MAX) return 0;
    chunk = mem_alloc(MEM_LOG, sizeof *chunk);
    if (chunk == NULL) return LOOM_E_NOMEM;
    chunk->next = NULL;
    chunk->n_holds = 1;
    chunk->used = 0;
    if (dedup->last != NULL) dedup->last->next = chunk;
    else dedup->first = chunk;
    dedup->last = chunk;
    return 0;
}

/* append_entry() stores an entry for which dedup_reserve() has allocated space. */
static void append_entry(struct request_dedup *dedup, uint64_t timestamp_ms,
                         struct loom_slice idempotency_key, struct loom_slice reply)
{
    char *entry = dedup->last->at + dedup->last->used;
    bool too_long = reply.data == NULL || reply.len > DEDUP_REPLY_MAX;

    le_put(entry, timestamp_ms, 8);
    le_put(entry + 8, idempotency_key.len, 1);
    le_put(entry + 9, too_long ? TOO_LONG : reply.len, 2);
    memcpy(entry + ENTRY_HEAD, idempotency_key.data, idempotency_key.len);
    if (!too_long) memcpy(entry + ENTRY_HEAD + idempotency_key.len, reply.data, reply.len);
    dedup->slots[slot_find(dedup, idempotency_key)] = entry;
    dedup->last->used += (uint32_t)entry_bytes(entry);
    dedup->n++;
    dedup->bytes += entry_bytes(entry);
}

void dedup_add(struct request_dedup *dedup, struct loom_slice idempotency_key,
               struct loom_slice reply)
{
    ASSERT(idempotency_key.len > 0 && idempotency_key.len <= DEDUP_KEY_MAX);
    append_entry(dedup, dedup->clock_ms, idempotency_key, reply);
    while (dedup->n > DEDUP_ENTRIES_MAX || dedup->bytes > DEDUP_BYTES_MAX) forget_oldest(dedup);
}

void dedup_remove_newest(struct request_dedup *dedup, struct loom_slice idempotency_key)
{
    size_t slot = dedup->n != 0 ? slot_find(dedup, idempotency_key) : 0;
    const char *entry = dedup->n != 0 ? dedup->slots[slot] : NULL;
    struct dedup_chunk *chunk = dedup->first;

    if (entry == NULL) return; /* Later tokens have displaced it. */
    slot_free(dedup, slot);
    dedup->n--;
    dedup->bytes -= entry_bytes(entry);
    while ((uintptr_t)entry - (uintptr_t)chunk->at >= CHUNK_BYTES) chunk = chunk->next;
    chunk->used = (uint32_t)(entry - chunk->at);
    chunk_drop(chunk->next);
    chunk->next = NULL;
    dedup->last = chunk;
}

void dedup_forget_through(struct request_dedup *dedup, struct loom_slice idempotency_key)
{
    while (dedup->slots[slot_find(dedup, idempotency_key)] != NULL) forget_oldest(dedup);
}

/* ---- copies ---------------------------------------------------------------------------------- */

void dedup_copy(const struct request_dedup *dedup, struct dedup_copy *ret)
{
    *ret = (struct dedup_copy){.first = dedup->first,
                               .last = dedup->last,
                               .from = dedup->from,
                               .until = dedup->last != NULL ? dedup->last->used : 0,
                               .clock_ms = dedup->clock_ms,
                               .more = dedup->clock_ms != 0};
    chunk_hold(ret->first);
}

bool dedup_copy_next(struct dedup_copy *copy, char head[DEDUP_HEAD_BYTES],
                     struct loom_slice *ret_body)
{
    struct dedup_chunk *chunk = copy->first;

    if (!copy->more) {
        dedup_copy_drop(copy);
        return false;
    }
    head[0] = VERSION;
    le_put(head + 1, copy->clock_ms, 8);
    *ret_body = slice_of("", 0);
    if (chunk == NULL) { /* The table has no entries, so the section holds only the clock. */
        copy->more = false;
        return true;
    }
    /* The previous call returned this chunk. */
    if (chunk != copy->last && copy->from == chunk->used) {
        chunk = copy->first = dedup_advance(chunk);
        copy->from = 0;
    }
    size_t until = chunk == copy->last ? copy->until : chunk->used;

    *ret_body = slice_of(chunk->at + copy->from, until - copy->from);
    copy->from = until;
    copy->more = chunk != copy->last;
    return true;
}

void dedup_copy_drop(struct dedup_copy *copy)
{
    chunk_drop(copy->first);
    *copy = (struct dedup_copy){0};
}

static int dedup_corrupt(struct error *error, const char *why)
{
    return error_set(error, LOOM_E_CORRUPT, "invalid LOOM.ONCE table in snapshot: %s", why);
}

static int load_entry(struct request_dedup *dedup, const char *entry, size_t bytes,
                      size_t *ret_bytes, struct error *error)
{
    if (bytes < ENTRY_HEAD) return dedup_corrupt(error, "the section is truncated");
    struct loom_slice idempotency_key = idempotency_key_of(entry), reply = reply_of(entry);

    if (idempotency_key.len == 0 || idempotency_key.len > DEDUP_KEY_MAX ||
        reply.len > DEDUP_REPLY_MAX)
        return dedup_corrupt(error, "a token or reply has an invalid length");
    if (bytes < entry_bytes(entry)) return dedup_corrupt(error, "the section is truncated");
    if (timestamp_of(entry) > dedup->clock_ms || dedup->n == DEDUP_ENTRIES_MAX)
        return dedup_corrupt(error,
                             "an entry is newer than the table's clock or exceeds the entry limit");
    if (dedup_reserve(dedup) != 0)
        return error_set(error, LOOM_E_NOMEM, "cannot load the LOOM.ONCE table: out of memory");
    if (dedup->slots[slot_find(dedup, idempotency_key)] != NULL)
        return dedup_corrupt(error, "a token occurs twice");
    append_entry(dedup, timestamp_of(entry), idempotency_key, reply);
    *ret_bytes = entry_bytes(entry);
    return 0;
}

int dedup_load(struct request_dedup *dedup, struct loom_slice section, struct error *error)
{
    int rc = 0;

    if (section.len < DEDUP_HEAD_BYTES) return dedup_corrupt(error, "the section is truncated");
    if (section.data[0] != VERSION) return dedup_corrupt(error, "it has an unsupported version");
    dedup->clock_ms = le_get(section.data + 1, 8);
    for (size_t at = DEDUP_HEAD_BYTES, bytes = 0; rc == 0 && at < section.len; at += bytes)
        rc = load_entry(dedup, section.data + at, section.len - at, &bytes, error);
    return rc;
}
