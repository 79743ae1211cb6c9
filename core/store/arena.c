/* This file implements the allocator for a partition's entries (see arena.h). */
#include "core/store/arena.h"

#include <pthread.h>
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
#define SLOT_DESCRIPTOR_BYTES (SLOT_UNITS * sizeof(struct arena_unit))
#define SMALL_MAX 1024u    /* A larger size class uses a whole slot as its span. */
#define COMMIT_SLOTS 16u   /* Memory is committed 2 MiB at a time. */
#define CACHED_SLOTS_MAX 4 /* Number of free slots per partition that keep their pages. */
#define PAGE_BYTES 4096u   /* A slot has 32 of these pages, one for each bit of a page mask. */
#define SPAN_BLOCKS_MAX (UNIT_BYTES / 8)
/* A span is sparse if more than one in this many of its resident bytes is unused. */
#define SPARSE_PART 16u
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

static bool owns_slot(const struct arena *arena, uint64_t i)
{
    return i < arena->end_slot && arena->owned[i / 64] >> i % 64 & 1;
}

bool arena_readable(const struct arena *arena, const void *at, size_t bytes)
{
    uint64_t offset = (uintptr_t)at - (uintptr_t)arena->base;

    return offset % 8 == 0 && offset % SLOT_BYTES + bytes <= SLOT_BYTES &&
           owns_slot(arena, offset / SLOT_BYTES);
}

size_t arena_charge(size_t bytes) { return class_bytes(class_of(bytes)); }

/* ---- address space ------------------------------------------------------------------------ */

/* A range is one mapping, which holds the slots and then the descriptors of their units. */
struct arena_range {
    char *base;
    size_t bytes;
    uint32_t n_slots_max, n_arenas;
    pthread_mutex_t lock; /* It protects the members below, and the descriptors of free slots. */
    uint32_t n_slots;     /* Number of slots used so far, including the unused first slot. */
    uint32_t free_slots;  /* Head of the list of free slots, whose pages have been purged. */
};

static void *map_pages(size_t bytes, int protection)
{
    void *at = mmap(NULL, bytes, protection, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (at == MAP_FAILED) at = NULL;
    return at;
}

static struct arena_range *range_open(uint64_t bytes)
{
    struct arena_range *range = mem_zalloc(MEM_OTHER, sizeof *range);

    if (range == NULL) return NULL;
    range->n_slots_max = (uint32_t)(bytes / SLOT_BYTES / COMMIT_SLOTS * COMMIT_SLOTS);
    range->bytes = range->n_slots_max * (SLOT_BYTES + SLOT_DESCRIPTOR_BYTES);
    range->lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    if ((range->base = map_pages(range->bytes, PROT_NONE)) != NULL) return range;
    mem_free(MEM_OTHER, range);
    return NULL;
}

int arena_open(struct arena *arena, const struct arena *sharing, uint64_t range_bytes,
               struct error *error)
{
    struct arena_range *range = sharing != NULL ? sharing->range : range_open(range_bytes);

    *arena = (struct arena){.range = range};
    if (range != NULL) {
        range->n_arenas++;
        arena->base = range->base;
        arena->units = (void *)(range->base + (size_t)range->n_slots_max * SLOT_BYTES);
        arena->owned = map_pages(range->n_slots_max / 8 + 8, PROT_READ | PROT_WRITE);
    }
    if (arena->owned != NULL) return 0;
    return error_set(error, LOOM_E_NOMEM,
                     "cannot reserve address space for the keys: raise the virtual memory limit "
                     "(ulimit -v), or lower storage.max_memory");
}

/* next_slot() returns the first unit of the arena's first slot at or after `unit`, or 0. */
static uint32_t next_slot(const struct arena *arena, uint32_t unit)
{
    for (uint32_t i = unit / SLOT_UNITS; i < arena->end_slot; i = (i | 63) + 1) {
        uint64_t bits = arena->owned[i / 64] >> i % 64;

        if (bits != 0) return (i + (uint32_t)__builtin_ctzll(bits)) * SLOT_UNITS;
    }
    return 0;
}

void arena_close(struct arena *arena)
{
    struct arena_range *range = arena->range;

    if (range == NULL) return;
    for (uint32_t slot = 0; (slot = next_slot(arena, slot + SLOT_UNITS)) != 0;)
        for (uint32_t i = 0; i < SLOT_UNITS; i++) mem_free(MEM_OTHER, arena->units[slot + i].words);
    mem_charge(MEM_ENTRY, -(int64_t)arena->resident_bytes);
    if (arena->owned != NULL) munmap(arena->owned, range->n_slots_max / 8 + 8);
    memset(arena, 0, sizeof *arena);
    if (--range->n_arenas > 0) return;
    ASAN_SHOW(range->base, (size_t)range->n_slots * SLOT_BYTES);
    munmap(range->base, range->bytes);
    mem_free(MEM_OTHER, range);
}

static bool commit_pages(void *at, size_t bytes)
{
    size_t before = (uintptr_t)at % (size_t)getpagesize();

    return mprotect((char *)at - before, before + bytes, PROT_READ | PROT_WRITE) == 0;
}

/* range_grow() returns the first unit of a slot that was never used, or 0. */
static uint32_t range_grow(const struct arena *arena)
{
    size_t i = arena->range->n_slots;

    if (i % COMMIT_SLOTS == 0 &&
        (i == arena->range->n_slots_max ||
         !commit_pages(arena->units + i * SLOT_UNITS, COMMIT_SLOTS * SLOT_DESCRIPTOR_BYTES) ||
         !commit_pages(arena->base + i * SLOT_BYTES, COMMIT_SLOTS * SLOT_BYTES)))
        return 0;
    /* The first slot stays unused, so that reference 0 can mean "no entry". */
    arena->range->n_slots += i == 0 ? 2 : 1;
    return (arena->range->n_slots - 1) * SLOT_UNITS;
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
    struct arena_range *range = arena->range;
    uint32_t unit = arena->cached_slots;

    if (unit != 0) {
        unit_unlink(arena, OF_SLOTS, &arena->cached_slots, unit);
        arena->n_slots_cached--;
        return unit;
    }
    pthread_mutex_lock(&range->lock);
    if ((unit = range->free_slots) != 0) unit_unlink(arena, OF_SLOTS, &range->free_slots, unit);
    else unit = range_grow(arena);
    pthread_mutex_unlock(&range->lock);
    if (unit == 0) return 0;
    arena->owned[unit / SLOT_UNITS / 64] |= 1ull << unit / SLOT_UNITS % 64;
    if (arena->end_slot <= unit / SLOT_UNITS) arena->end_slot = unit / SLOT_UNITS + 1;
    arena->n_slots++;
    return unit;
}

/* slot_return() purges a free slot, and offers it to all arenas of the range. */
static void slot_return(struct arena *arena, uint32_t unit)
{
    pages_purge(arena, unit, UINT32_MAX);
    arena->owned[unit / SLOT_UNITS / 64] &= ~(1ull << unit / SLOT_UNITS % 64);
    arena->n_slots--;
    pthread_mutex_lock(&arena->range->lock);
    unit_link(arena, OF_SLOTS, &arena->range->free_slots, unit);
    pthread_mutex_unlock(&arena->range->lock);
}

static void slot_release(struct arena *arena, uint32_t unit)
{
    arena->units[unit].slot_state = UNIT_FREE;
    if (arena->n_slots_cached >= CACHED_SLOTS_MAX) {
        slot_return(arena, unit);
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
    arena->n_fruitless = 0;
    if (head->slot_state != UNIT_FREE) return pages_purge(arena, slot, ~needed) * PURGE_COST;
    unit_unlink(arena, OF_SLOTS, &arena->cached_slots, slot);
    arena->n_slots_cached--;
    slot_return(arena, slot);
    return PURGE_COST;
}

bool arena_compact(struct arena *arena, const struct arena_mover *mover, int64_t budget)
{
    for (uint32_t n_left = arena->n_slots; budget > 0 && n_left > 0 && arena->n_slots > 0;) {
        uint32_t unit = arena->compact_unit;

        if (!owns_slot(arena, unit / SLOT_UNITS) && (unit = next_slot(arena, unit)) == 0)
            unit = next_slot(arena, 0);
        arena->compact_unit = unit + 1;
        if (is_span(arena, unit)) budget -= span_compact(arena, mover, unit);
        if (arena->compact_unit % SLOT_UNITS != 0) continue;
        if (arena->n_fruitless <= arena->n_slots) arena->n_fruitless++;
        if (owns_slot(arena, unit / SLOT_UNITS)) budget -= 1 + slot_trim(arena, slot_of_unit(unit));
        n_left--;
    }
    return arena->n_slots > 0 && arena->n_fruitless <= arena->n_slots;
}

/* ---- verification ---------------------------------------------------------------------------- */

bool arena_verify(const struct arena *arena)
{
    uint64_t used = 0, spans = 0, resident = 0;

    for (uint32_t slot = 0; (slot = next_slot(arena, slot + SLOT_UNITS)) != 0;) {
        const struct arena_unit *head = &arena->units[slot];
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
