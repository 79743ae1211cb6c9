/* This file implements the allocator for a partition's entries (see arena.h). */
#include "core/store/arena.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "core/base/buffer_poison.h"
#include "core/base/mem.h"
#include "core/base/metric.h"

#if defined(__SANITIZE_ADDRESS__)
#define ARENA_ASAN 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define ARENA_ASAN 1
#endif
#endif
#ifdef ARENA_ASAN
#include <sanitizer/asan_interface.h>
#define ASAN_HIDE(at, bytes) __asan_poison_memory_region(at, bytes)
#define ASAN_SHOW(at, bytes) __asan_unpoison_memory_region(at, bytes)
#else
#define ASAN_HIDE(at, bytes) ((void)(at), (void)(bytes))
#define ASAN_SHOW(at, bytes) ((void)(at), (void)(bytes))
#endif

#define UNIT_BYTES 16384u
#define SLOT_UNITS 8u
#define SLOT_BYTES (UNIT_BYTES * SLOT_UNITS)
#define SMALL_MAX 1024u    /* A larger size class uses a whole slot as its span. */
#define COMMIT_SLOTS 16u   /* Memory is committed 2 MiB at a time. */
#define CACHED_SLOTS_MAX 4 /* Number of free slots per partition that keep their pages. */
#define PAGE_BYTES 4096u   /* A slot has 32 of these pages, one for each bit of a page mask. */
#define SPAN_BLOCKS_MAX (UNIT_BYTES / 8)
/* A span is sparse if more than one in this many of its resident bytes is unused. */
#define SPARSE_PART 10u
#define PURGE_COST 96 /* The cost of one madvise(), in the units of mem_move_cost(). */

enum unit_state { UNIT_FREE = 0, UNIT_SPAN, UNIT_CARVED };

/* A unit descriptor can be in two lists. The first holds the spans of one size class that have a
 * free block. The second holds either the free slots or the carved slots that have a free unit. */
enum unit_list { OF_SPANS, OF_SLOTS };

/* This descriptor describes one 16 KiB unit. The descriptor of a span is that of its first unit.
 * The list links of a slot are also in the descriptor of its first unit. A slot is in a slot list
 * only while it is not a span itself. */
struct arena_unit {
    uint32_t *words;           /* The span's side storage for arena_word(), or NULL if unused. */
    uint32_t next[2], prev[2]; /* List links, indexed by enum unit_list. */
    /* Head of the list of freed blocks, which are linked through their first four bytes. */
    uint32_t free_ref;
    uint32_t resident; /* In the first unit of a slot, the mask of the slot's resident pages. */
    /* Number of allocated blocks, and index of the first block that was never allocated. */
    uint16_t n_used, n_fresh;
    uint8_t class;
    /* The unit's enum unit_state. slot_state in the first unit is the state of the whole slot. */
    uint8_t state;
    uint8_t units_free; /* For a carved slot, a bit mask of its free units. */
    uint8_t slot_state;
};

static uint32_t class_of(size_t bytes)
{
    if (bytes <= 256) return bytes == 0 ? 1 : (uint32_t)(bytes + 7) / 8;
    if (bytes <= 1024) return 32 + (uint32_t)(bytes - 256 + 15) / 16;
    /* Above 1 KiB there are 16 size classes per power of two. */
    /* The result is 10 for sizes from 1025 to 2048. */
    uint32_t power = 31 - (uint32_t)__builtin_clz((uint32_t)bytes - 1);
    uint32_t step = 1u << (power - 4);

    return 80 + (power - 10) * 16 + ((uint32_t)bytes - (1u << power) + step - 1) / step;
}

static uint32_t class_bytes(uint32_t class)
{
    if (class <= 32) return class * 8;
    if (class <= 80) return 256 + (class - 32) * 16;
    uint32_t power = 10 + (class - 81) / 16, in = (class - 81) % 16 + 1;

    return (1u << power) + in * (1u << (power - 4));
}

static uint32_t span_bytes_of(uint32_t class)
{
    return class_bytes(class) <= SMALL_MAX ? UNIT_BYTES : SLOT_BYTES;
}

bool arena_readable(const struct arena *arena, const void *at, size_t bytes)
{
    uint64_t offset = (uintptr_t)at - (uintptr_t)arena->base;
    uint64_t end = (uint64_t)arena->n_slots * SLOT_BYTES;

    return offset % 8 == 0 && offset >= SLOT_BYTES && offset < end && bytes <= end - offset;
}

size_t arena_charge(size_t bytes) { return class_bytes(class_of(bytes)); }

/* ---- address space ------------------------------------------------------------------------ */

static void *reserve_addresses(uint64_t bytes)
{
    void *at = mmap(NULL, bytes, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (at == MAP_FAILED) at = NULL;
    return at;
}

int arena_open(struct arena *arena, uint32_t n_later, struct error *error)
{
    memset(arena, 0, sizeof *arena);
    for (uint64_t range_bytes = 1ull << 35; range_bytes >= 1ull << 30; range_bytes /= 2) {
        uint64_t n_slots = range_bytes / SLOT_BYTES, spare_bytes = range_bytes * (n_later + 1);
        char *spare = reserve_addresses(spare_bytes + range_bytes);

        if (spare == NULL) continue;
        munmap(spare, spare_bytes);
        arena->base = spare + spare_bytes;
        arena->units = reserve_addresses(n_slots * SLOT_UNITS * sizeof(struct arena_unit));
        if (arena->units != NULL) {
            arena->reserved_bytes = range_bytes;
            arena->n_slots_max = (uint32_t)n_slots;
            /* The first slot stays unused, so that reference 0 can mean "no entry". */
            arena->n_slots = 1;
            return 0;
        }
        munmap(arena->base, range_bytes);
    }
    arena->base = NULL;
    return error_set(error, LOOM_E_NOMEM,
                     "cannot reserve 1 GiB of address space for a partition: raise the virtual "
                     "memory limit (ulimit -v) or lower storage.partitions");
}

void arena_close(struct arena *arena)
{
    if (arena->base == NULL) return;
    for (uint32_t unit = SLOT_UNITS; unit < arena->n_slots * SLOT_UNITS; unit++)
        mem_free(MEM_OTHER, arena->units[unit].words);
    mem_charge(MEM_ENTRY, -(int64_t)arena->resident_bytes);
    ASAN_SHOW(arena->base, (size_t)arena->n_slots_committed * SLOT_BYTES);
    munmap(arena->base, arena->reserved_bytes);
    munmap(arena->units, (uint64_t)arena->n_slots_max * SLOT_UNITS * sizeof(struct arena_unit));
    memset(arena, 0, sizeof *arena);
}

static bool commit_pages(struct arena *arena)
{
    uint32_t from = arena->n_slots_committed, to = from + COMMIT_SLOTS;
    const size_t desc_bytes = SLOT_UNITS * sizeof(struct arena_unit);
    const size_t page = 4096;

    if (to > arena->n_slots_max) to = arena->n_slots_max;
    if (to <= from) return false;
    size_t table_from = from * desc_bytes / page * page, table_to = to * desc_bytes;
    if (mprotect((char *)arena->units + table_from, table_to - table_from,
                 PROT_READ | PROT_WRITE) != 0)
        return false;
    if (mprotect(arena->base + (size_t)from * SLOT_BYTES, (size_t)(to - from) * SLOT_BYTES,
                 PROT_READ | PROT_WRITE) != 0)
        return false;
    arena->n_slots_committed = to;
    return true;
}

/* ---- resident pages -------------------------------------------------------------------------- */

static uint32_t slot_of_unit(uint32_t unit) { return unit & ~(SLOT_UNITS - 1); }

/* pages_of() returns the mask of the pages that hold the first `bytes` bytes of a span. */
static uint32_t pages_of(uint32_t unit, uint32_t bytes)
{
    uint64_t mask = (1ull << (bytes + PAGE_BYTES - 1) / PAGE_BYTES) - 1;

    return (uint32_t)(mask << unit % SLOT_UNITS * (UNIT_BYTES / PAGE_BYTES));
}

static uint32_t pages_bytes(uint32_t pages)
{
    return (uint32_t)__builtin_popcount(pages) * PAGE_BYTES;
}

static void pages_use(struct arena *arena, uint32_t slot, uint32_t pages)
{
    pages &= ~arena->units[slot].resident;
    if (pages == 0) return;
    arena->units[slot].resident |= pages;
    METRIC_ADD(arena->resident_bytes, pages_bytes(pages));
    mem_charge(MEM_ENTRY, pages_bytes(pages));
}

/* pages_purge() returns the given pages of a slot to the operating system. It returns the number of
 * ranges. If madvise() fails, or the system's pages are larger than a range, the memory merely
 * stays resident. */
static uint32_t pages_purge(struct arena *arena, uint32_t slot, uint32_t pages)
{
    uint64_t left = pages & arena->units[slot].resident;
    uint32_t n = 0;

    METRIC_ADD(arena->resident_bytes, -(uint64_t)pages_bytes((uint32_t)left));
    mem_charge(MEM_ENTRY, -(int64_t)pages_bytes((uint32_t)left));
    arena->units[slot].resident &= ~pages;
    for (; left != 0; n++) {
        size_t page = (size_t)getpagesize(), first = (size_t)__builtin_ctzll(left);
        size_t end = first + (size_t)__builtin_ctzll(~(left >> first));
        size_t from = (first * PAGE_BYTES + page - 1) / page * page;
        size_t to = end * PAGE_BYTES / page * page;

        if (from < to)
            madvise(arena->base + (size_t)slot * UNIT_BYTES + from, to - from, MADV_DONTNEED);
        left = left >> end << end;
    }
    return n;
}

/* ---- slots -------------------------------------------------------------------------------- */

static void unit_link(struct arena *arena, enum unit_list of, uint32_t *head, uint32_t unit)
{
    arena->units[unit].prev[of] = 0;
    arena->units[unit].next[of] = *head;
    if (*head != 0) arena->units[*head].prev[of] = unit;
    *head = unit;
}

static void unit_unlink(struct arena *arena, enum unit_list of, uint32_t *head, uint32_t unit)
{
    uint32_t next = arena->units[unit].next[of], prev = arena->units[unit].prev[of];

    if (prev != 0) arena->units[prev].next[of] = next;
    else *head = next;
    if (next != 0) arena->units[next].prev[of] = prev;
}

/* slot_take() allocates a slot and returns the number of its first unit, or 0 if none is
 * available. */
static uint32_t slot_take(struct arena *arena)
{
    uint32_t *list = arena->cached_slots != 0 ? &arena->cached_slots : &arena->free_slots;
    uint32_t unit = *list;

    if (unit != 0) {
        unit_unlink(arena, OF_SLOTS, list, unit);
        if (arena->n_slots_cached > 0) arena->n_slots_cached--;
        return unit;
    }
    if (arena->n_slots >= arena->n_slots_committed && !commit_pages(arena)) return 0;
    return arena->n_slots++ * SLOT_UNITS;
}

static void slot_release(struct arena *arena, uint32_t unit)
{
    arena->units[unit].slot_state = UNIT_FREE;
    if (arena->n_slots_cached >= CACHED_SLOTS_MAX) {
        pages_purge(arena, unit, UINT32_MAX);
        unit_link(arena, OF_SLOTS, &arena->free_slots, unit);
    } else {
        arena->n_slots_cached++;
        unit_link(arena, OF_SLOTS, &arena->cached_slots, unit);
    }
}

/* ---- spans -------------------------------------------------------------------------------- */

/* unit_take() allocates one unit of a carved slot. It returns the unit number, or 0 on failure. */
static uint32_t unit_take(struct arena *arena)
{
    uint32_t slot = arena->open_slots;

    if (slot == 0) {
        slot = slot_take(arena);
        if (slot == 0) return 0;
        arena->units[slot].slot_state = UNIT_CARVED;
        arena->units[slot].units_free = 0xff;
        unit_link(arena, OF_SLOTS, &arena->open_slots, slot);
    }
    uint32_t i = (uint32_t)__builtin_ctz(arena->units[slot].units_free);

    arena->units[slot].units_free &= (uint8_t)~(1u << i);
    if (arena->units[slot].units_free == 0) unit_unlink(arena, OF_SLOTS, &arena->open_slots, slot);
    return slot + i;
}

static void unit_release(struct arena *arena, uint32_t unit)
{
    uint32_t slot = slot_of_unit(unit);
    uint8_t before = arena->units[slot].units_free;

    arena->units[slot].units_free = (uint8_t)(before | 1u << (unit - slot));
    if (before == 0) unit_link(arena, OF_SLOTS, &arena->open_slots, slot);
    if (arena->units[slot].units_free == 0xff) {
        unit_unlink(arena, OF_SLOTS, &arena->open_slots, slot);
        slot_release(arena, slot);
    }
}

static uint32_t span_new(struct arena *arena, uint32_t class)
{
    bool small = class_bytes(class) <= SMALL_MAX;
    uint32_t unit = small ? unit_take(arena) : slot_take(arena);

    if (unit == 0) return 0;
    struct arena_unit *desc = &arena->units[unit];

    if (!small) desc->slot_state = UNIT_SPAN;
    desc->state = UNIT_SPAN;
    desc->class = (uint8_t)class;
    desc->n_used = desc->n_fresh = 0;
    desc->free_ref = 0;
    METRIC_ADD(arena->span_bytes, span_bytes_of(class));
    ASAN_HIDE(arena->base + (size_t)unit * UNIT_BYTES, span_bytes_of(class));
    unit_link(arena, OF_SPANS, &arena->partial[class], unit);
    return unit;
}

static void span_drop(struct arena *arena, uint32_t unit)
{
    uint32_t class = arena->units[unit].class;

    unit_unlink(arena, OF_SPANS, &arena->partial[class], unit);
    arena->units[unit].state = UNIT_FREE;
    mem_free(MEM_OTHER, arena->units[unit].words);
    arena->units[unit].words = NULL;
    METRIC_ADD(arena->span_bytes, -(uint64_t)span_bytes_of(class));
    if (class_bytes(class) <= SMALL_MAX) unit_release(arena, unit);
    else slot_release(arena, unit);
}

/* ---- blocks ------------------------------------------------------------------------------- */

void *arena_alloc(struct arena *arena, size_t bytes)
{
    ASSERT(bytes <= ARENA_BLOCK_MAX);
    uint32_t class = class_of(bytes), size = class_bytes(class);
    uint32_t unit = arena->partial[class];
    char *at;

    if (unit == 0 && (unit = span_new(arena, class)) == 0) return NULL;
    struct arena_unit *desc = &arena->units[unit];

    if (desc->free_ref != 0) {
        at = arena->base + ((size_t)desc->free_ref << 3);
        ASAN_SHOW(at, size);
        memcpy(&desc->free_ref, at, sizeof desc->free_ref);
    } else {
        at = arena->base + (size_t)unit * UNIT_BYTES + (size_t)desc->n_fresh++ * size;
        /* Most small blocks lie within a page that is already in use. */
        if (((uintptr_t)at - 1) / PAGE_BYTES != ((uintptr_t)at + size - 1) / PAGE_BYTES)
            pages_use(arena, slot_of_unit(unit), pages_of(unit, desc->n_fresh * size));
        ASAN_SHOW(at, size);
    }
    desc->n_used++;
    if (desc->free_ref == 0 && (desc->n_fresh + 1u) * size > span_bytes_of(class))
        unit_unlink(arena, OF_SPANS, &arena->partial[class], unit);
    METRIC_ADD(arena->used_bytes, size);
    return at;
}

static uint32_t unit_of(const struct arena *arena, const void *at)
{
    uint32_t unit = (uint32_t)((size_t)((const char *)at - arena->base) / UNIT_BYTES);
    uint32_t slot = slot_of_unit(unit);

    return arena->units[slot].slot_state == UNIT_CARVED ? unit : slot;
}

uint32_t *arena_word(struct arena *arena, const void *block)
{
    uint32_t unit = unit_of(arena, block);
    struct arena_unit *desc = &arena->units[unit];
    uint32_t size = class_bytes(desc->class);
    size_t offset = (size_t)((const char *)block - arena->base) - (size_t)unit * UNIT_BYTES;

    if (desc->words == NULL)
        desc->words =
            mem_zalloc(MEM_OTHER, span_bytes_of(desc->class) / size * sizeof *desc->words);
    return desc->words != NULL ? &desc->words[offset / size] : NULL;
}

void arena_free(struct arena *arena, void *at, size_t bytes)
{
    uint32_t unit = unit_of(arena, at), class = class_of(bytes), size = class_bytes(class);
    struct arena_unit *desc = &arena->units[unit];

    ASSERT(desc->state == UNIT_SPAN && desc->class == class && desc->n_used > 0);
    bool was_full = desc->free_ref == 0 && (desc->n_fresh + 1u) * size > span_bytes_of(class);

    buffer_poison(at, bytes);
    memcpy(at, &desc->free_ref, sizeof desc->free_ref);
    desc->free_ref = (uint32_t)((size_t)((char *)at - arena->base) >> 3);
    ASAN_HIDE(at, size);
    desc->n_used--;
    METRIC_ADD(arena->used_bytes, -(uint64_t)size);
    if (was_full) unit_link(arena, OF_SPANS, &arena->partial[class], unit);
    /* The last span of a small size class is kept, so that repeatedly adding and deleting one key
     * does not create a span each time. The cached slots have the same effect for large classes. */
    if (desc->n_used == 0 &&
        (size > SMALL_MAX || desc->next[OF_SPANS] != 0 || desc->prev[OF_SPANS] != 0))
        span_drop(arena, unit);
}

/* ---- compaction ------------------------------------------------------------------------------ */

/* This struct describes the span that is being compacted. */
struct sparse_span {
    struct arena *arena;
    const struct arena_mover *mover;
    struct arena_unit *desc;
    uint32_t unit, size;
    char *first;
    bool is_free[SPAN_BLOCKS_MAX];
};

static char *block_at(const struct sparse_span *s, uint32_t i)
{
    return s->first + (size_t)i * s->size;
}

/* find_free_blocks() fills s->is_free. */
static void find_free_blocks(struct sparse_span *s)
{
    memset(s->is_free, 0, s->desc->n_fresh);
    for (uint32_t ref = s->desc->free_ref; ref != 0;) {
        char *at = s->arena->base + ((size_t)ref << 3);

        s->is_free[(uint32_t)(at - s->first) / s->size] = true;
        ASAN_SHOW(at, s->size);
        memcpy(&ref, at, sizeof ref);
        ASAN_HIDE(at, s->size);
    }
}

static void move_block(const struct sparse_span *s, uint32_t i, char *to)
{
    char *from = block_at(s, i);
    uint32_t *word = s->desc->words != NULL ? arena_word(s->arena, to) : NULL;

    memcpy(to, from, s->size);
    if (word != NULL) *word = s->desc->words[i];
    s->mover->moved(s->mover->arg, from, to, s->size);
    buffer_poison(from, s->size);
    ASAN_HIDE(from, s->size);
}

/* fits_elsewhere() returns true if the other spans of the size class can take all blocks of s. Each
 * span in the list has a free block, so it examines at most one span per block. */
static bool fits_elsewhere(const struct sparse_span *s)
{
    const struct arena *arena = s->arena;
    uint32_t capacity = span_bytes_of(s->desc->class) / s->size, n_free = 0;

    for (uint32_t unit = arena->partial[s->desc->class]; unit != 0 && n_free < s->desc->n_used;
         unit = arena->units[unit].next[OF_SPANS])
        if (unit != s->unit) n_free += capacity - arena->units[unit].n_used;
    return n_free >= s->desc->n_used;
}

/* evacuate() moves all blocks to other spans and drops the span. It returns their number. */
static uint32_t evacuate(const struct sparse_span *s)
{
    struct arena *arena = s->arena;
    uint32_t n = s->desc->n_used, *partial = &arena->partial[s->desc->class];

    unit_unlink(arena, OF_SPANS, partial, s->unit);
    for (uint32_t i = 0; i < s->desc->n_fresh; i++)
        if (!s->is_free[i]) move_block(s, i, arena_alloc(arena, s->size));
    METRIC_ADD(arena->used_bytes, -(uint64_t)n * s->size);
    unit_link(arena, OF_SPANS, partial, s->unit);
    span_drop(arena, s->unit);
    return n;
}

/* fill_holes() moves the last blocks of the span into its free blocks, so that the pages at its end
 * become unused. It returns the number of blocks that it moved. */
static uint32_t fill_holes(const struct sparse_span *s)
{
    uint32_t hole = 0, n = 0;

    for (uint32_t i = s->desc->n_used; i < s->desc->n_fresh; i++) {
        if (s->is_free[i]) continue;
        while (!s->is_free[hole]) hole++;
        ASAN_SHOW(block_at(s, hole), s->size);
        move_block(s, i, block_at(s, hole++));
        n++;
    }
    s->desc->n_fresh = s->desc->n_used;
    s->desc->free_ref = 0;
    return n;
}

/* span_compact() compacts a span if it is sparse, and returns the cost. A large span that is more
 * than a quarter full is compacted in place, which moves fewer bytes. */
static int64_t span_compact(struct arena *arena, const struct arena_mover *mover, uint32_t unit)
{
    struct arena_unit *desc = &arena->units[unit];
    uint32_t size = class_bytes(desc->class), live = desc->n_used * size;
    uint32_t resident = pages_bytes(pages_of(unit, desc->n_fresh * size));
    bool is_full = desc->n_used == span_bytes_of(desc->class) / size;
    struct sparse_span s;

    if (is_full || (resident - live) * SPARSE_PART <= resident) return 0;
    s.arena = arena, s.mover = mover, s.desc = desc, s.unit = unit, s.size = size;
    s.first = arena->base + (size_t)unit * UNIT_BYTES;
    bool evacuates = live <= SLOT_BYTES / 4 && fits_elsewhere(&s);

    if (!evacuates && pages_bytes(pages_of(unit, live)) == resident) return 0;
    int64_t cost = desc->n_fresh / 8;

    find_free_blocks(&s);
    arena->n_fruitless = 0;
    return cost + (evacuates ? evacuate(&s) : fill_holes(&s)) * mem_move_cost(size);
}

static bool is_span(const struct arena *arena, uint32_t unit)
{
    return arena->units[unit].state == UNIT_SPAN;
}

/* slot_trim() purges the pages of a slot that hold no block, and returns the cost. */
static int64_t slot_trim(struct arena *arena, uint32_t slot)
{
    struct arena_unit *head = &arena->units[slot];
    uint32_t needed = 0;

    for (uint32_t i = 0; i < SLOT_UNITS; i++)
        if (is_span(arena, slot + i))
            needed |= pages_of(slot + i, head[i].n_fresh * class_bytes(head[i].class));
    if ((head->resident & ~needed) == 0) return 0;
    if (head->slot_state == UNIT_FREE) {
        unit_unlink(arena, OF_SLOTS, &arena->cached_slots, slot);
        unit_link(arena, OF_SLOTS, &arena->free_slots, slot);
        arena->n_slots_cached--;
    }
    arena->n_fruitless = 0;
    return pages_purge(arena, slot, ~needed) * PURGE_COST;
}

bool arena_compact(struct arena *arena, const struct arena_mover *mover, int64_t budget)
{
    for (uint32_t n_slots = 1; budget > 0 && n_slots < arena->n_slots;) {
        if (arena->compact_unit == 0 || arena->compact_unit >= arena->n_slots * SLOT_UNITS)
            arena->compact_unit = SLOT_UNITS;
        uint32_t unit = arena->compact_unit++;

        if (is_span(arena, unit)) budget -= span_compact(arena, mover, unit);
        if (arena->compact_unit % SLOT_UNITS != 0) continue;
        if (arena->n_fruitless < arena->n_slots) arena->n_fruitless++;
        budget -= 1 + slot_trim(arena, slot_of_unit(unit));
        n_slots++;
    }
    return arena->n_slots > 1 && arena->n_fruitless < arena->n_slots;
}

/* ---- verification ---------------------------------------------------------------------------- */

bool arena_verify(const struct arena *arena)
{
    uint64_t used = 0, spans = 0, resident = 0;

    for (uint32_t slot = 1; slot < arena->n_slots; slot++) {
        const struct arena_unit *head = &arena->units[slot * SLOT_UNITS];
        uint32_t n = head->slot_state == UNIT_CARVED ? SLOT_UNITS
                     : head->slot_state == UNIT_SPAN ? 1
                                                     : 0;

        resident += pages_bytes(head->resident);
        for (uint32_t i = 0; i < n; i++) {
            const struct arena_unit *desc = head + i;

            if (n > 1 && (head->units_free >> i & 1)) continue;
            if (desc->state != UNIT_SPAN || desc->n_used > desc->n_fresh) return false;
            if (pages_of(i, desc->n_fresh * class_bytes(desc->class)) & ~head->resident)
                return false;
            used += (uint64_t)desc->n_used * class_bytes(desc->class);
            spans += span_bytes_of(desc->class);
        }
    }
    return used == arena->used_bytes && spans == arena->span_bytes &&
           resident == arena->resident_bytes;
}
