/* This file implements the hash tables of a partition (see index.h). */
#include "core/store/index.h"

#include <string.h>
#include <sys/mman.h>
#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "core/base/mem.h"
#include "core/store/prefetch.h"

#define SLOT_MASK 0xfffu /* The mask has one bit per slot of a bucket. */
/* The table grows at this load. A higher load would need too many overflow buckets. */
#define GROW_PCT 80
#define SHRINK_PCT 10
/* Each insert rehashes this many buckets, so a doubling ends before the next is due. */
#define MOVE_PER_INSERT 2
/* Prefetch limit per entry. Beyond it, the hardware prefetcher is already ahead. */
#define PREFETCH_BYTES 2048
/* This many attempts are made per requested sample. The load is above 10 %, so sampling almost
 * never fails. */
#define SAMPLE_TRIES 64
/* Maximum number of buckets in a chain, far more than a seeded hash produces. */
#define CHAIN_MAX 4096

#define PAGE_BUCKETS (4096u / sizeof(struct bucket))
/* Pages are released in batches of this size, because each madvise() interrupts the other
 * threads. */
#define DROP_BUCKETS (16 * PAGE_BUCKETS)

/* Arrays are aligned, so the low bits of the hint can hold the array's size. */
#define HINT_BITS 63u

static uint8_t tag_of(uint64_t hash)
{
    uint8_t tag = (uint8_t)hash;

    return tag ? tag : 1;
}

static uint32_t index_of(uint64_t hash, uint32_t bits) { return (uint32_t)(hash >> (64 - bits)); }

/* match() returns a bit mask of the slots that have this tag. It is always inlined, so that
 * sanitizers treat it like the calling function. */
static inline __attribute__((always_inline)) uint32_t match(const struct bucket *b, uint8_t tag)
{
#ifdef __SSE2__
    __m128i tags = _mm_load_si128((const __m128i *)(const void *)b->tag);
    __m128i same = _mm_cmpeq_epi8(tags, _mm_set1_epi8((char)tag));

    return (uint32_t)_mm_movemask_epi8(same) & SLOT_MASK;
#else
    uint32_t bits = 0;

    for (uint32_t i = 0; i < KEY_INDEX_BUCKET_SLOTS; i++) bits |= (uint32_t)(b->tag[i] == tag) << i;
    return bits;
#endif
}

/* ---- arrays ------------------------------------------------------------------------------- */

static size_t array_bytes(uint32_t bits) { return sizeof(struct bucket) << bits; }

static void table_charge(struct key_table *t, int64_t bytes)
{
    t->charged_bytes += bytes;
    if (t->env.charge != NULL) t->env.charge(t->env.arg, bytes);
}

static void array_charge(struct key_table *t, int64_t bytes)
{
    mem_charge(MEM_INDEX, bytes);
    table_charge(t, bytes);
}

static struct bucket *array_take(struct key_table *t, uint32_t bits)
{
    if (bits == KEY_INDEX_BITS_SMALL)
        return (void *)(t->small + (-(uintptr_t)t->small & HINT_BITS));
    if (t->maps[bits] == NULL) {
        void *at = mmap(NULL, array_bytes(bits), PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

        if (at == MAP_FAILED) return NULL;
        t->maps[bits] = at;
    }
    return t->maps[bits];
}

/* array_drop() returns the pages in the given byte range to the kernel but keeps the mapping. The
 * smallest arrays are only zeroed. */
static void array_drop(struct bucket *at, size_t from_bytes, size_t to_bytes)
{
    if (to_bytes <= array_bytes(KEY_INDEX_BITS_MIN)) memset(at, 0, to_bytes);
    else madvise((char *)at + from_bytes, to_bytes - from_bytes, MADV_DONTNEED);
}

static void array_set(struct key_table *t, struct bucket *at, uint32_t bits)
{
    t->at = at;
    t->bits = bits;
    __atomic_store_n(&t->hint, (uintptr_t)at | bits, __ATOMIC_RELAXED);
}

int key_table_open(struct key_table *t, const struct key_index_env *env, uint32_t first_bits)
{
    struct bucket *at = array_take(t, first_bits);

    if (at == NULL) return LOOM_E_NOMEM;
    t->env = *env;
    array_set(t, at, t->first_bits = first_bits);
    return 0;
}

void key_table_close(struct key_table *t)
{
    for (uint32_t bits = 0; bits <= KEY_INDEX_BITS_MAX; bits++)
        if (t->maps[bits] != NULL) munmap(t->maps[bits], array_bytes(bits));
    mem_charge(MEM_INDEX, (int64_t)(t->n_overflow * sizeof(struct bucket)) - t->charged_bytes);
}

/* ---- chains ------------------------------------------------------------------------------- */

static struct bucket *next_of(const struct key_table *t, const struct bucket *b)
{
    return b->more ? (struct bucket *)(void *)loom_entry_at(&t->env.space, b->more) : NULL;
}

static struct bucket *chain_grow(struct key_table *t, struct bucket *last)
{
    struct bucket *b = t->env.link_new(t->env.arg);

    if (b == NULL) return NULL;
    memset(b, 0, sizeof *b);
    last->more = loom_entry_ref(&t->env.space, (loom_entry *)(void *)b);
    t->n_overflow++;
    table_charge(t, (int64_t)sizeof *b);
    return b;
}

static void chain_free(struct key_table *t, struct bucket *b)
{
    t->env.link_free(t->env.arg, b);
    t->n_overflow--;
    table_charge(t, -(int64_t)sizeof *b);
}

static int chain_put(struct key_table *t, struct bucket *b, uint8_t tag, loom_ref ref)
{
    uint32_t empty;

    for (int n = 0;; n++) {
        empty = match(b, 0);
        if (empty != 0) break;
        struct bucket *next = next_of(t, b);

        if (next == NULL) next = n < CHAIN_MAX ? chain_grow(t, b) : NULL;
        if (next == NULL) return LOOM_E_NOMEM;
        b = next;
    }
    uint32_t i = (uint32_t)__builtin_ctz(empty);

    b->tag[i] = tag;
    b->ref[i] = ref;
    return 0;
}

/* bucket_for() returns the first bucket of the chain for hash, in the old or the new array. */
static inline struct bucket *bucket_for(const struct key_table *t, uint64_t hash)
{
    uint32_t i = index_of(hash, t->bits);

    if (__builtin_expect(t->to != NULL, 0) && i < t->moved)
        return &t->to[index_of(hash, t->to_bits)];
    return &t->at[i];
}

/* This is a position in a chain: a bucket, its predecessor in the chain, and a slot index. */
struct slot {
    struct bucket *b, *before;
    uint32_t i;
};

/* slot_of() finds e in the chain that starts at b. The result has a NULL bucket if e is absent. */
static struct slot slot_of(struct key_table *t, struct bucket *b, const loom_entry *e,
                           uint64_t hash)
{
    for (struct bucket *before = NULL; b != NULL; before = b, b = next_of(t, b)) {
        for (uint32_t bits = match(b, tag_of(hash)); bits != 0; bits &= bits - 1) {
            uint32_t i = (uint32_t)__builtin_ctz(bits);

            if (b->ref[i] == loom_entry_ref(&t->env.space, e)) return (struct slot){b, before, i};
        }
    }
    return (struct slot){0};
}

/* slot_clear() empties a slot. An overflow bucket that has become empty is freed. */
static inline void slot_clear(struct key_table *t, struct slot slot)
{
    slot.b->tag[slot.i] = 0;
    if (slot.before != NULL && match(slot.b, 0) == SLOT_MASK) {
        slot.before->more = slot.b->more;
        chain_free(t, slot.b);
    }
}

/* An overflow bucket is never empty, so any of its entries leads to its chain. */
void key_table_link_moved(struct key_table *t, const void *from, void *to)
{
    const struct bucket *link = to;
    loom_ref ref = link->ref[__builtin_ctz(~match(link, 0))];
    struct bucket *b = bucket_for(t, t->env.hash(t->env.arg, loom_entry_at(&t->env.space, ref)));

    while (next_of(t, b) != from) b = next_of(t, b);
    b->more = loom_entry_ref(&t->env.space, to);
}

/* ---- rehashing ---------------------------------------------------------------------------- */

/* copy_bucket() copies a chain into the new array. If memory runs out, it undoes the partial
 * copy. */
static int copy_bucket(struct key_table *t, struct bucket *from)
{
    bool undo = false;
    uint32_t n_done = 0;

again:
    for (struct bucket *b = from; b != NULL; b = next_of(t, b)) {
        for (uint32_t i = 0; i < KEY_INDEX_BUCKET_SLOTS; i++) {
            if (b->tag[i] == 0) continue;
            if (undo && n_done-- == 0) return LOOM_E_NOMEM;
            const loom_entry *e = loom_entry_at(&t->env.space, b->ref[i]);
            uint64_t hash = t->env.hash(t->env.arg, e);
            struct bucket *to = &t->to[index_of(hash, t->to_bits)];

            if (undo) {
                struct slot copy = slot_of(t, to, e, hash);

                if (copy.b != NULL) slot_clear(t, copy);
            } else if (chain_put(t, to, b->tag[i], b->ref[i]) != 0) {
                undo = true;
                goto again;
            } else {
                n_done++;
            }
        }
    }
    return undo ? LOOM_E_NOMEM : 0;
}

/* chain_free_links() frees all overflow buckets that follow `first`. */
static void chain_free_links(struct key_table *t, const struct bucket *first)
{
    for (struct bucket *b = next_of(t, first), *next; b != NULL; b = next) {
        next = next_of(t, b);
        chain_free(t, b);
    }
}

static void rehash_done(struct key_table *t)
{
    array_drop(t->at, 0, array_bytes(t->bits));
    array_charge(t, -(int64_t)array_bytes(t->bits));
    array_set(t, t->to, t->to_bits);
    t->to = NULL;
    t->moved = 0;
}

static void rehash_start(struct key_table *t, uint32_t bits)
{
    if (bits < KEY_INDEX_BITS_MIN)
        bits = bits > t->bits ? KEY_INDEX_BITS_MIN : KEY_INDEX_BITS_SMALL;
    struct bucket *to = bits <= KEY_INDEX_BITS_MAX ? array_take(t, bits) : NULL;

    /* Without address space for a new array, the chains just get longer. */
    if (to == NULL) return;
    array_charge(t, (int64_t)array_bytes(bits));
    t->to = to;
    t->to_bits = bits;
    t->moved = 0;
}

/* touch_page() writes to a page of the new array before the page is first read. A page that is read
 * first is mapped twice, and the second mapping interrupts every processor that runs one of our
 * threads. That accounted for a third of the cost of filling a table. */
static void touch_page(struct key_table *t)
{
    uint32_t first = index_of((uint64_t)t->moved << (64 - t->bits), t->to_bits);
    /* When shrinking, several old buckets merge into one new bucket. */
    bool begun = t->to_bits < t->bits && t->moved % (1u << (t->bits - t->to_bits)) != 0;

    if (first % PAGE_BUCKETS == 0 && !begun) *(volatile uint8_t *)t->to[first].tag = 0;
}

static void prefetch_entries(const struct key_table *t, const struct bucket *b)
{
    for (uint32_t i = 0; i < KEY_INDEX_BUCKET_SLOTS; i++)
        if (b->tag[i] != 0) __builtin_prefetch(loom_entry_at(&t->env.space, b->ref[i]));
}

static bool key_table_is_oversized(const struct key_table *t)
{
    uint64_t slots = (uint64_t)KEY_INDEX_BUCKET_SLOTS << t->bits;

    return t->bits > t->first_bits && t->n_items * 100 <= slots * SHRINK_PCT;
}

void key_table_step(struct key_table *t, uint32_t n_buckets)
{
    if (t->to == NULL) {
        if (!key_table_is_oversized(t)) return;
        rehash_start(t, t->bits - 1);
        if (t->to == NULL) return;
    }
    for (; n_buckets > 0; n_buckets--) {
        touch_page(t);
        if (t->moved + 1 < 1u << t->bits) prefetch_entries(t, &t->at[t->moved + 1]);
        /* Memory is exhausted. A later step tries again. */
        if (copy_bucket(t, &t->at[t->moved]) != 0) return;
        chain_free_links(t, &t->at[t->moved]);
        t->at[t->moved++] = (struct bucket){0};
        if (t->moved % DROP_BUCKETS == 0)
            array_drop(t->at, (t->moved - DROP_BUCKETS) * sizeof(struct bucket),
                       t->moved * sizeof(struct bucket));
        if (t->moved == 1u << t->bits) {
            rehash_done(t);
            return;
        }
    }
}

void key_table_undo_growth(struct key_table *t)
{
    uint32_t bits = t->bits > KEY_INDEX_BITS_MIN ? t->bits - 1 : KEY_INDEX_BITS_SMALL;
    uint64_t n_full = (((uint64_t)KEY_INDEX_BUCKET_SLOTS << bits) * GROW_PCT + 99) / 100;

    if (t->n_items != n_full || t->bits == t->first_bits) return;
    if (t->to != NULL) key_table_step(t, UINT32_MAX);
    if (t->to == NULL && t->bits > bits) rehash_start(t, bits);
    if (t->to != NULL) key_table_step(t, UINT32_MAX);
}

void key_table_clear(struct key_table *t)
{
    for (int which = 0; which < 2; which++) {
        struct bucket *array = which ? t->to : t->at;
        uint32_t bits = which ? t->to_bits : t->bits;

        if (array == NULL) continue;
        for (uint32_t i = 0; t->n_overflow > 0 && i < 1u << bits; i++)
            chain_free_links(t, &array[i]);
        array_drop(array, 0, array_bytes(bits));
        array_charge(t, -(int64_t)array_bytes(bits));
    }
    t->to = NULL;
    t->moved = 0;
    t->n_items = 0;
    array_charge(t, (int64_t)array_bytes(t->first_bits));
    array_set(t, array_take(t, t->first_bits), t->first_bits);
}

/* ---- entries ------------------------------------------------------------------------------- */

loom_entry *key_table_find(struct key_table *t, const struct index_key *key)
{
    const uint8_t tag = tag_of(key->hash);

    for (const struct bucket *b = bucket_for(t, key->hash); b != NULL; b = next_of(t, b)) {
        for (uint32_t bits = match(b, tag); bits != 0; bits &= bits - 1) {
            loom_entry *e = loom_entry_at(&t->env.space, b->ref[__builtin_ctz(bits)]);

            if (e->key_bytes == key->bytes && memcmp(loom_entry_key(e), key->at, key->bytes) == 0)
                return e;
        }
    }
    return NULL;
}

int key_table_insert(struct key_table *t, loom_entry *e, uint64_t hash)
{
    uint64_t slots = (uint64_t)KEY_INDEX_BUCKET_SLOTS << t->bits;

    if (t->to == NULL && t->n_items * 100 >= slots * GROW_PCT) rehash_start(t, t->bits + 1);
    if (t->to != NULL) key_table_step(t, MOVE_PER_INSERT);
    int rc = chain_put(t, bucket_for(t, hash), tag_of(hash), loom_entry_ref(&t->env.space, e));

    if (rc == 0) t->n_items++;
    return rc;
}

void key_table_replace(struct key_table *t, const loom_entry *old, const loom_entry *e,
                       uint64_t hash)
{
    struct slot slot = slot_of(t, bucket_for(t, hash), old, hash);

    if (slot.b != NULL) slot.b->ref[slot.i] = loom_entry_ref(&t->env.space, e);
}

void key_table_remove(struct key_table *t, const loom_entry *e, uint64_t hash)
{
    struct slot slot = slot_of(t, bucket_for(t, hash), e, hash);

    if (slot.b == NULL) return;
    t->n_items--;
    slot_clear(t, slot);
}

uint64_t key_table_scan(struct key_table *t, uint64_t cursor,
                        void (*each)(void *arg, loom_entry *e), void *arg)
{
    /* The shift discards any extra high bits in a cursor from a client. */
    uint64_t hash = cursor << 32;
    uint32_t old = index_of(hash, t->bits);
    bool in_new = t->to != NULL && old < t->moved;
    uint32_t bits = in_new ? t->to_bits : t->bits;
    uint64_t end = ((uint64_t)index_of(hash, bits) + 1) << (32 - bits);
    struct bucket *next;

    /* While the table shrinks, a new bucket covers two old buckets, and the second may not have
     * been moved yet. */
    uint64_t boundary = (uint64_t)t->moved << (32 - t->bits);

    if (in_new && end > boundary) end = boundary;
    for (struct bucket *b = bucket_for(t, hash); b != NULL; b = next) {
        /* each() may remove an entry and thereby free this overflow bucket. */
        next = next_of(t, b);
        loom_ref refs[KEY_INDEX_BUCKET_SLOTS];
        uint32_t n = 0;

        for (uint32_t i = 0; i < KEY_INDEX_BUCKET_SLOTS; i++)
            if (b->tag[i] != 0) refs[n++] = b->ref[i];
        /* The cache misses of the entries overlap only if they are requested together. */
        for (uint32_t i = 0; i < n; i++) __builtin_prefetch(loom_entry_at(&t->env.space, refs[i]));
        for (uint32_t i = 0; i < n; i++) each(arg, loom_entry_at(&t->env.space, refs[i]));
    }
    return end >> 32 ? 0 : end;
}

/* draw_slot() returns the entry in a randomly chosen slot, or NULL if that slot is empty. */
static loom_entry *draw_slot(struct key_table *t, uint64_t random)
{
    const struct bucket *b = bucket_for(t, random);
    uint32_t slot = (uint32_t)(random & 0xffff) % (2 * KEY_INDEX_BUCKET_SLOTS);

    /* The first overflow bucket of a chain is sampled too. */
    if (slot >= KEY_INDEX_BUCKET_SLOTS) {
        slot -= KEY_INDEX_BUCKET_SLOTS;
        b = next_of(t, b);
    }
    return b != NULL && b->tag[slot] != 0 ? loom_entry_at(&t->env.space, b->ref[slot]) : NULL;
}

/* mix() is one step of splitmix64 (Steele, Lea and Flood, 2014). It derives many random numbers
 * from one seed. */
static uint64_t mix(uint64_t x)
{
    x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9u;
    x = (x ^ (x >> 27)) * 0x94d049bb133111ebu;
    return x ^ (x >> 31);
}

size_t key_table_sample(struct key_table *t, uint64_t random, loom_entry **ret, size_t n)
{
    size_t found = 0;

    if (t->n_items == 0) return 0;
    for (size_t tries = 0; found < n && tries < n * SAMPLE_TRIES; tries++) {
        random += 0x9e3779b97f4a7c15u;
        loom_entry *e = draw_slot(t, mix(random));

        if (e != NULL) ret[found++] = e;
    }
    return found;
}

/* ---- all tables of a partition --------------------------------------------------------------- */

static struct bucket no_buckets[2];
static struct key_table no_table = {.at = no_buckets, .bits = 1, .hint = (uintptr_t)no_buckets + 1};

/* The first arrays of all databases are charged as one page. */
void key_index_open(struct key_index *x, const struct key_index_env *env)
{
    x->env = *env;
    for (uint32_t db = 0; db < KEY_INDEX_DBS; db++) x->of[db] = &no_table;
    env->charge(env->arg, (int64_t)array_bytes(KEY_INDEX_BITS_MIN));
}

void key_index_close(struct key_index *x)
{
    for (uint32_t i = 0; i < KEY_INDEX_TABLES && x->tables[i] != NULL; i++) {
        key_table_close(x->tables[i]);
        mem_free(MEM_INDEX, x->tables[i]);
    }
}

void key_index_assign(struct key_index *x, uint8_t db, struct key_table *t)
{
    if (x->of[db] != &no_table) x->live ^= 1ull << x->of[db]->number;
    if (t != NULL) x->live |= 1ull << t->number;
    __atomic_store_n(&x->of[db], t != NULL ? t : &no_table, __ATOMIC_RELEASE);
}

/* Most applications use only database 0. The others start small, so that all fit a low limit. */
static __attribute__((noinline)) int key_index_add_table(struct key_index *x, uint8_t db)
{
    uint8_t number = (uint8_t)__builtin_ctzll(~(x->live | x->flushed));
    struct key_table **t = &x->tables[number];

    if (*t == NULL && (*t = mem_zalloc(MEM_INDEX, sizeof **t)) == NULL) return LOOM_E_NOMEM;
    int rc = key_table_open(*t, &x->env, db == 0 ? KEY_INDEX_BITS_MIN : KEY_INDEX_BITS_SMALL);

    (*t)->number = number;
    if (rc == 0) key_index_assign(x, db, *t);
    return rc;
}

int key_index_insert(struct key_index *x, loom_entry *e, const struct index_key *key)
{
    if (x->of[key->db] == &no_table && key_index_add_table(x, key->db) != 0) return LOOM_E_NOMEM;
    return key_table_insert(x->of[key->db], e, key->hash);
}

struct key_table *key_index_holder(struct key_index *x, const struct index_key *key,
                                   const loom_entry *e)
{
    if (key_index_find(x, key) == e) return x->of[key->db];
    TABLES_EACH (i, x->flushed)
        if (key_table_find(x->tables[i], key) == e) return x->tables[i];
    return NULL;
}

uint64_t key_index_scan_tables(struct key_index *x, uint64_t tables, uint64_t cursor,
                               void (*each)(void *arg, loom_entry *e), void *arg)
{
    if ((tables &= UINT64_MAX << (cursor >> 32)) == 0) return 0;
    uint64_t i = (uint64_t)__builtin_ctzll(tables);
    uint64_t next = key_table_scan(x->tables[i], i == cursor >> 32 ? cursor : 0, each, arg);

    return next != 0 ? i << 32 | next : tables >> i > 1 ? (i + 1) << 32 : 0;
}

size_t key_index_sample(struct key_index *x, uint64_t random, loom_entry **ret, size_t n)
{
    uint64_t n_items = 0, before = 0;
    size_t found = 0;

    TABLES_EACH (i, x->live) n_items += x->tables[i]->n_items;
    /* This is systematic sampling: n evenly spaced points from a random offset choose the
     * tables. */
    TABLES_EACH (i, n_items != 0 ? x->live : 0) {
        before += x->tables[i]->n_items;
        size_t until = before == n_items ? n : (before * n + random % n_items) / n_items;

        found += key_table_sample(x->tables[i], random, ret + found, until - found);
    }
    return found;
}

bool key_index_step(struct key_index *x, uint32_t n_buckets)
{
    bool is_oversized = false;

    TABLES_EACH (i, x->live) {
        key_table_step(x->tables[i], n_buckets);
        is_oversized |= key_table_is_oversized(x->tables[i]);
    }
    return is_oversized;
}

/* Prefetching runs without the lock, so it may read a bucket or an entry while another thread
 * changes it. This is safe because the data is used only as a prefetch address, which cannot fault,
 * and because the memory stays mapped as long as the index exists. Sanitizers would report the
 * race, so their builds disable prefetching. */
#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__)
#define PREFETCHES 0
#elif defined(__has_feature)
#define PREFETCHES !(__has_feature(thread_sanitizer) || __has_feature(address_sanitizer))
#else
#define PREFETCHES 1
#endif

static const struct bucket *hinted_bucket(const struct key_table *t, uint64_t hash)
{
    uintptr_t hint = __atomic_load_n(&t->hint, __ATOMIC_RELAXED);
    const struct bucket *array = (const struct bucket *)(hint & ~(uintptr_t)HINT_BITS);

    return &array[index_of(hash, hint & HINT_BITS)];
}

/* prefetch_value() prefetches an entry from its third cache line on. Entries are not aligned to
 * lines, so the last byte may be in a line of its own. */
static inline void prefetch_value(const loom_entry *e)
{
    uint32_t bytes = loom_entry_bytes(e);

    __builtin_prefetch((const char *)e + bytes - 1);
    for (uint32_t at = 128; at < bytes && at < PREFETCH_BYTES; at += 64)
        __builtin_prefetch((const char *)e + at);
}

void prefetch_bucket(const struct store_key *key)
{
    if (PREFETCHES) __builtin_prefetch(hinted_bucket(prefetch_table(key), key->key.hash));
}

/* Without -mprfchw, the compiler's prefetch leaves a line shared with the core that wrote it. */
static inline void prefetch_for_write(const void *at)
{
#ifdef __x86_64__
    __asm__ volatile("prefetchw (%0)" : : "r"(at));
#else
    __builtin_prefetch(at, 1);
#endif
}

/* A prefetch that misses the TLB does not retire until the page walk ends. The loops are short, so
 * that the walks for several keys overlap. */
void prefetch_lookups(struct prefetch *all, size_t n)
{
    if (!PREFETCHES) return;
    for (struct prefetch *p = all; p < all + n; p++) {
        p->at = hinted_bucket(p->at, p->hash);
        __builtin_prefetch(p->at);
        prefetch_for_write(p->counter);
    }
    for (struct prefetch *p = all; p < all + n; p++) {
        const struct bucket *b = p->at;
        uint32_t found = match(b, tag_of(p->hash));

        p->at = NULL;
        if (found == 0) continue;
        p->at = loom_entry_at(&p->partition->space, b->ref[__builtin_ctz(found)]);
        __builtin_prefetch(p->at);
        __builtin_prefetch((const char *)p->at + 64);
    }
    for (const struct prefetch *p = all; p < all + n; p++) {
        prefetch_for_write(&p->partition->lock);
        if (p->at != NULL) prefetch_value(p->at);
    }
}
