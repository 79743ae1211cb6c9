/* This file computes the digest of all data (see digest.h). */
#include "plugins/internal/cluster/check/digest.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/store/extension.h"
#include "core/store/lock_rule.h"
#include "core/store/object.h"
#include "core/store/types.h"
#include "plugins/internal/common/mark_scan.h"
#include "plugins/internal/common/metadata.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#define DIGEST_CHUNK_BYTES (256u << 10) /* A value is hashed in chunks of this size. */
#define ENTRY_WORK 1024 /* Finding an entry takes as long as hashing this many bytes. */
/* Cost of one scan step. It equals the bucket size that used_bytes counts. */
#define VISIT_WORK 64
/* Encoding one byte of an object takes as long as hashing this many bytes. */
#define ENCODE_WORK 8
#define READING_MAX 2048u /* The scan pauses while this many offloaded values are being read. */
/* Writes can raise the number of reads to this limit. Beyond it, the digest is abandoned. */
#define READING_HARD_MAX 65536u
#define UNMARKED_MAX 64u
#define SEARCH_VISITS 256u

/* This is a partition's state during a digest. */
struct partition_digest {
    struct digest_value *large; /* Large values that still have to be hashed. */
    uint32_t n_reading; /* Number of values being read from the storage backend for hashing. */
    uint64_t cursor, timestamp_ms;
    /* Map from physical to logical databases when the digest began. */
    uint8_t logical[STORE_DBS];
    bool walking, lost, has_io_errors;
};

/* Each element of both arrays is protected by the lock of its partition. */
struct store_digest {
    struct digest_range ranges[DIGEST_RANGES];
    struct partition_digest partitions[];
};

static struct store_digest *digest_state(const struct store *store)
{
    return store_extensions(store)->mark_states[MARK_DIGEST];
}

static struct partition_digest *digest_in(const struct partition *p)
{
    return &digest_state(p->store)->partitions[p->index];
}

/* ---- one entry ------------------------------------------------------------------------------- */

/* This is the state of hashing one value. For a large value it holds a reference to the blob, so
 * that the blob is not modified in place. */
struct digest_value {
    struct digest_value *next;
    struct blob *blob;
    struct loom_slice rest; /* The bytes that remain to be hashed. */
    const struct object *object;
    uint64_t cursor; /* Encoding position, if the value is an object. */
    bool done;
    struct digest_range *range;
    uint64_t hash, weight;
};

static uint64_t weight_of(const loom_entry *e)
{
    return XXH3_64bits(loom_entry_key(e), e->key_bytes);
}

/* hash_chunk() hashes the next chunk of a value and returns the work done. After the last chunk, it
 * adds the entry to its range. */
static int64_t hash_chunk(struct digest_value *v)
{
    size_t bytes = v->rest.len < DIGEST_CHUNK_BYTES ? v->rest.len : DIGEST_CHUNK_BYTES;

    if (v->object != NULL) {
        bytes = ENCODE_WORK * object_hash_chunk(v->object, &v->cursor, &v->hash);
    } else {
        v->hash = XXH3_64bits_withSeed(v->rest.data, bytes, v->hash);
        v->rest = slice_of(v->rest.data + bytes, v->rest.len - bytes);
    }
    v->done = v->rest.len == 0 && v->cursor == 0;
    if (v->done) {
        v->range->sum += v->hash;
        v->range->weighted += v->hash * v->weight;
    }
    return (int64_t)bytes;
}

static bool hash_later(struct partition *p, const struct digest_value *v)
{
    struct digest_value *large = mem_alloc(MEM_BACKGROUND, sizeof *large);

    if (large == NULL) return false;
    *large = *v;
    blob_hold(large->blob);
    large->next = digest_in(p)->large;
    digest_in(p)->large = large;
    return true;
}

static void drop_first_large(struct partition *p)
{
    struct digest_value *large = digest_in(p)->large;

    digest_in(p)->large = large->next;
    blob_drop(large->blob);
    mem_free(MEM_BACKGROUND, large);
}

/* This is a request to hash an offloaded value on one of the storage tier's reader threads. */
struct digest_reading {
    struct digest_value value;
    struct partition *p;
    uint8_t type;
};

/* skip_unreadable() handles a value that could not be read. After corruption or an I/O error the
 * value gets a random hash, so that replicas which have lost the same key cannot outvote an intact
 * one. Any other error invalidates the digest. */
static void skip_unreadable(struct partition *p, const struct digest_value *v, int rc)
{
    uint64_t hash;

    if (rc != LOOM_E_CORRUPT && rc != LOOM_E_IO) {
        digest_in(p)->lost = true;
        return;
    }
    digest_in(p)->has_io_errors |= rc == LOOM_E_IO;
    random_entropy(&hash, sizeof hash);
    v->range->sum += hash;
    v->range->weighted += hash * v->weight;
}

static void hash_read(void *arg, int rc, struct loom_slice stored)
{
    struct digest_reading *r = arg;
    struct digest_range own = {0}, *range = r->value.range;
    struct value_view view = {.at = stored.data, .bytes = stored.len};

    if (rc == 0) rc = value_unpack(r->type, &view);
    r->value.rest = slice_of(view.at, view.bytes);
    r->value.range = &own;
    while (rc == 0 && !r->value.done) hash_chunk(&r->value);
    value_release(&view);
    stall_lock(&r->p->lock);
    if (rc != 0) skip_unreadable(r->p, &r->value, rc);
    range->sum += own.sum;
    range->weighted += own.weighted;
    digest_in(r->p)->n_reading--;
    pthread_mutex_unlock(&r->p->lock);
    mem_free(MEM_BACKGROUND, r);
}

static void hash_offloaded(struct partition *p, loom_entry *e, const struct digest_value *v)
{
    struct digest_reading *r =
        digest_in(p)->n_reading < READING_HARD_MAX ? mem_alloc(MEM_BACKGROUND, sizeof *r) : NULL;

    if (r != NULL) *r = (struct digest_reading){*v, p, entry_type(e)};
    int rc = r != NULL ? store_tier(p->store)->read_later(p, e, hash_read, r) : LOOM_E_NOMEM;

    if (rc == 0) {
        digest_in(p)->n_reading++;
        return;
    }
    mem_free(MEM_BACKGROUND, r);
    skip_unreadable(p, v, rc);
}

/* hash_resident() hashes a value that is in memory, or queues it if it is large. It returns the
 * work done. */
static int64_t hash_resident(struct partition *p, loom_entry *e, struct digest_value *v)
{
    struct value_view view;
    int64_t work = 0;
    int rc = value_read(p, e, &view);

    if (rc != 0) {
        skip_unreadable(p, v, rc);
        return 0;
    }
    v->blob = view.blob;
    v->rest = slice_of(view.at, view.bytes);
    v->object = view.blob != NULL ? object_in(view.blob) : NULL;
    bool large = v->object != NULL ? v->object->charge > DIGEST_CHUNK_BYTES / ENCODE_WORK
                                   : view.blob != NULL && view.bytes > DIGEST_CHUNK_BYTES;

    if (!large || !hash_later(p, v))
        while (!v->done) work += hash_chunk(v);
    value_release(&view);
    return work;
}

/* digest_add_entry() marks an entry, adds it to the digest, and returns the work done. */
static int64_t digest_add_entry(struct partition *p, loom_entry *e)
{
    struct partition_digest *d = digest_in(p);
    int64_t work = ENTRY_WORK + e->key_bytes;
    uint16_t slot =
        store_slot(p->store, slice_of(loom_entry_key(e), e->key_bytes), loom_entry_db(e));

    entry_mark(p, e, MARK_DIGEST);
    /* A corrupted key may map to another partition. It must not alter the valid digest of that
     * partition. */
    if (entry_expired(e, d->timestamp_ms) || store_partition_of_slot(p->store, slot) != p)
        return work;
    struct digest_value v = {.range = &digest_state(p->store)->ranges[slot / DIGEST_RANGE_SLOTS],
                             .weight = weight_of(e)};
    const struct loom_type *type = value_type(e);

    v.hash = v.weight + entry_deadline_ms(e) * STORE_DBS + d->logical[loom_entry_db(e)];
    if (type != NULL) v.hash += XXH3_64bits(type->name, strlen(type->name));
    if (!entry_is_offloaded(e)) return work + hash_resident(p, e, &v);
    hash_offloaded(p, e, &v);
    return work + (int64_t)entry_value(e).bytes;
}

/* ---- the scan -------------------------------------------------------------------------------- */

static void lock_for_digest(struct partition *p)
{
    lock_rule_assert();
    stall_lock(&p->lock);
}

void digest_begin(struct partition *p, uint64_t stamp_ms)
{
    struct partition_digest *d = digest_in(p);
    size_t n = DIGEST_RANGES / store_n_partitions(p->store);

    lock_for_digest(p);
    ASSERT(!d->walking && d->large == NULL);
    memset(&digest_state(p->store)->ranges[p->index * n], 0, n * sizeof(struct digest_range));
    if (p->metadata != NULL)
        digest_state(p->store)->ranges[p->index * n].sum = metadata_digest(p->metadata);
    for (uint8_t db = 0; db < STORE_DBS; db++) d->logical[store_db(p->store, db)] = db;
    partition_unmark_all(p, MARK_DIGEST);
    d->timestamp_ms = stamp_ms;
    d->walking = p->stats.n_items > 0;
    d->lost = d->has_io_errors = false;
    pthread_mutex_unlock(&p->lock);
}

struct unmarked {
    const struct partition *p;
    uint32_t n;
    loom_entry *all[UNMARKED_MAX];
};

static void unmarked_each(void *arg, loom_entry *e)
{
    struct unmarked *u = arg;

    if (!entry_is_marked(u->p, e, MARK_DIGEST) && u->n < UNMARKED_MAX) u->all[u->n++] = e;
}

/* scan_bucket() adds the unmarked entries at the scan cursor. The cursor advances only when all of
 * them have been added. */
static void scan_bucket(struct partition *p, int64_t *budget)
{
    struct partition_digest *d = digest_in(p);
    struct unmarked u = {.p = p};
    uint64_t next = mark_scan(p, MARK_DIGEST, d->cursor, unmarked_each, &u);
    uint32_t i = 0;

    while (i < u.n && *budget > 0) *budget -= digest_add_entry(p, u.all[i++]);
    *budget -= VISIT_WORK;
    if (i < u.n || u.n == UNMARKED_MAX) return;
    d->cursor = next;
    d->walking = next != 0;
}

static void hash_held(struct partition *p, int64_t *budget)
{
    struct partition_digest *d = digest_in(p);

    while (*budget > 0 && d->large != NULL) {
        *budget -= hash_chunk(d->large);
        if (d->large->done) drop_first_large(p);
    }
}

bool digest_step_held(struct partition *p, int64_t *budget)
{
    bool done;

    lock_for_digest(p);
    hash_held(p, budget);
    done = digest_in(p)->large == NULL;
    pthread_mutex_unlock(&p->lock);
    return done;
}

bool digest_step(struct partition *p, int64_t *budget)
{
    struct partition_digest *d = digest_in(p);
    bool done;

    lock_for_digest(p);
    hash_held(p, budget);
    while (*budget > 0 && d->walking && d->n_reading < READING_MAX) {
        scan_bucket(p, budget);
        hash_held(p, budget);
    }
    done = !d->walking && d->large == NULL && d->n_reading == 0;
    pthread_mutex_unlock(&p->lock);
    return done;
}

uint64_t digest_work(const struct partition *p)
{
    const struct tier_ops *tier = store_tier(p->store);
    uint64_t stored_bytes = tier != NULL ? tier->stored_bytes(p->store) : 0;

    return stored_bytes / store_n_partitions(p->store) +
           (LOAD_RELAXED(p->stats.n_items) + LOAD_RELAXED(p->stats.n_flushed)) * ENTRY_WORK +
           LOAD_RELAXED(p->stats.used_bytes) + LOAD_RELAXED(p->stats.raw_bytes);
}

bool digest_end(struct partition *p, struct digest_range ret[DIGEST_RANGES])
{
    size_t n = DIGEST_RANGES / store_n_partitions(p->store), first = p->index * n;
    bool whole;

    lock_for_digest(p);
    memcpy(&ret[first], &digest_state(p->store)->ranges[first], n * sizeof *ret);
    whole = !digest_in(p)->lost;
    pthread_mutex_unlock(&p->lock);
    return whole;
}

bool digest_has_io_errors(struct partition *p)
{
    lock_for_digest(p);
    bool has = digest_in(p)->has_io_errors;

    pthread_mutex_unlock(&p->lock);
    return has;
}

/* ---- attaching to the store ------------------------------------------------------------------ */

static void digest_before_change(struct partition *p, loom_entry *e)
{
    if (!digest_in(p)->lost) digest_add_entry(p, e);
}

static void digest_before_clear(struct partition *p)
{
    digest_in(p)->lost |= digest_in(p)->walking;
}

static bool digest_is_busy(const struct partition *p)
{
    return digest_in(p)->large != NULL || digest_in(p)->n_reading >= READING_MAX;
}

static void digest_close(struct store *store)
{
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct partition *p = store_partition(store, i);

        while (digest_in(p)->large != NULL) drop_first_large(p);
    }
    mem_free(MEM_BACKGROUND, digest_state(store));
}

int digest_attach(struct store *store)
{
    static const struct mark_ops ops = {.before_change = digest_before_change,
                                        .before_clear = digest_before_clear,
                                        .is_busy = digest_is_busy,
                                        .close = digest_close};

    if (digest_state(store) != NULL) return 0;
    struct store_digest *state = mem_zalloc(
        MEM_BACKGROUND, sizeof *state + store_n_partitions(store) * sizeof state->partitions[0]);

    if (state == NULL) return LOOM_E_NOMEM;
    store_extensions(store)->mark_states[MARK_DIGEST] = state;
    store_extensions(store)->marks[MARK_DIGEST] = &ops;
    return 0;
}

/* ---- finding the key that differs ------------------------------------------------------------ */

static void search_each(void *arg, loom_entry *e)
{
    struct digest_search *s = arg;

    if (s->difference.sum * weight_of(e) != s->difference.weighted) return;
    s->found = true;
    s->key_bytes = (uint8_t)(e->key_bytes < sizeof s->key ? e->key_bytes : sizeof s->key);
    memcpy(s->key, loom_entry_key(e), s->key_bytes);
}

bool digest_search(struct partition *p, struct digest_search *search)
{
    uint32_t n = 0;

    lock_for_digest(p);
    do search->cursor = key_index_scan(&p->keys, search->cursor, search_each, search);
    while (search->cursor != 0 && ++n < SEARCH_VISITS);
    pthread_mutex_unlock(&p->lock);
    return search->found || search->cursor == 0;
}
