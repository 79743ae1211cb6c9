/* This file implements objects: their heap, copy-on-write and incremental freeing (see
 * object.h). */
#include "core/store/object.h"

#include <inttypes.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/effects_private.h"
#include "core/store/element_expiry.h"
#include "core/store/store_private.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

/* Dropping the last reference frees at most this many allocations, because a lock may be held. */
#define RELEASE_INLINE_MAX 256u
/* If this many objects are waiting, the thread that drops an object frees all of it. */
#define RECLAIM_WAITING_MAX 16u
#define GENERATION_BITS 20 /* Generations stay unique for up to 2^20 writes per millisecond. */

/* ---- the object heap ------------------------------------------------------------------------- */

thread_local uint64_t object_disowned_bytes;

static struct object *heap_owner(struct loom_heap *heap)
{
    return (struct object *)(void *)((char *)heap - offsetof(struct object, heap));
}

static size_t heap_charge(size_t bytes)
{
    size_t capacity = mem_capacity_of(bytes);

    return capacity + LOOM_HEAP_PADDING_BYTES(capacity);
}

static void *heap_alloc(struct loom_heap *heap, size_t bytes)
{
    struct object *object = heap_owner(heap);

    if (object->heap_bytes + bytes > object->heap_max_bytes) {
        object->heap_max_bytes = 0;
        return NULL;
    }
    void *at = mem_alloc(MEM_BLOB, bytes);

    if (at != NULL) object->heap_bytes += heap_charge(bytes);
    return at;
}

static void heap_disown(struct loom_heap *heap, size_t bytes)
{
    if (bytes > MEM_LARGE_BYTES) object_disowned_bytes += bytes;
    heap_owner(heap)->heap_bytes -= heap_charge(bytes);
}

static void heap_free(struct loom_heap *heap, void *at, size_t bytes)
{
    if (at != NULL) heap_disown(heap, bytes);
    mem_free(MEM_BLOB, at);
}

static void *heap_relocate(struct loom_heap *heap, void *at, size_t bytes, int64_t *budget)
{
    return compact_allocation(heap_owner(heap)->key->partition, at, bytes, budget);
}

/* ---- creation and release -------------------------------------------------------------------- */

/* This list of objects to be freed belongs to the process, not to a store, because a snapshot
 * thread may drop the last reference. */
static struct {
    pthread_mutex_t lock;
    struct object *first;
    uint32_t n; /* Number of objects, including any that are being freed right now. */
} waiting = {.lock = PTHREAD_MUTEX_INITIALIZER};

static bool object_release(struct object *object, uint32_t budget)
{
    bool is_done;

    SLOW_CALL(is_done = object->type->release(object->data, &object->heap, budget));
    if (!is_done) return false;
    if (object->type->shallow_copy == NULL &&
        object->heap_bytes != mem_charge_of(sizeof *object + object->type->object_size))
        LOG_WARN("plugin",
                 "memory leak detected: a value of type %s failed to free %" PRIu64 " bytes",
                 object->type->name,
                 object->heap_bytes - mem_charge_of(sizeof *object + object->type->object_size));
    mem_free(MEM_BLOB, object);
    return true;
}

static void object_wait(struct object *object)
{
    pthread_mutex_lock(&waiting.lock);
    object->next = waiting.first;
    waiting.first = object;
    pthread_mutex_unlock(&waiting.lock);
}

static void object_destroy(struct blob *blob)
{
    struct object *object = (struct object *)(void *)blob;

    if (object_release(object, RELEASE_INLINE_MAX)) return;
    if (LOAD_RELAXED(waiting.n) >= RECLAIM_WAITING_MAX) {
        while (!object_release(object, UINT32_MAX)) continue;
        return;
    }
    __atomic_fetch_add(&waiting.n, 1, __ATOMIC_RELAXED);
    object_wait(object);
}

bool objects_reclaim(uint32_t budget)
{
    struct object *object;

    if (LOAD_RELAXED(waiting.n) == 0) return false;
    pthread_mutex_lock(&waiting.lock);
    object = waiting.first;
    if (object != NULL) waiting.first = object->next;
    pthread_mutex_unlock(&waiting.lock);
    if (object == NULL) return false;
    if (object_release(object, budget)) __atomic_fetch_sub(&waiting.n, 1, __ATOMIC_RELAXED);
    else object_wait(object);
    return true;
}

struct object *object_new(const struct loom_type *type, uint64_t now_ms)
{
    size_t bytes = sizeof(struct object) + type->object_size;
    struct object *object = mem_zalloc(MEM_BLOB, bytes);

    if (object == NULL) return NULL;
    object->blob = (struct blob){.refs = 1, .destroy = object_destroy};
    object->type = type;
    object->heap_max_bytes = UINT64_MAX;
    object->heap = (struct loom_heap){sizeof object->heap, heap_alloc, heap_free, heap_disown,
                                      heap_relocate,       NULL,       NULL};
    object->charge = object->heap_bytes = mem_charge_of(bytes);
    object->generation = now_ms << GENERATION_BITS;
    return object;
}

struct object *object_in(const struct blob *blob)
{
    return blob->destroy == object_destroy ? (struct object *)(uintptr_t)blob : NULL;
}

/* An object is never offloaded, so the value part of its entry is a plain pointer. */
struct object *object_of(loom_entry *e)
{
    struct object *object;

    memcpy(&object, entry_value_part(e), sizeof object);
    return object;
}

/* ---- encoding and hashing -------------------------------------------------------------------- */

void object_buffer_write(struct loom_writer *to, const void *at, size_t bytes)
{
    struct object_buffer *b = (struct object_buffer *)(void *)to;

    if (b->failed || bytes == 0) return;
    if (bytes > b->capacity - b->bytes) {
        size_t capacity = b->bytes + bytes + b->bytes / 2 + 256;
        char *grown = mem_realloc(MEM_BUFFER, b->at, capacity);

        b->failed = grown == NULL;
        if (b->failed) return;
        b->at = grown;
        b->capacity = capacity;
    }
    memcpy(b->at + b->bytes, at, bytes);
    b->bytes += bytes;
}

/* The encoded bytes are hashed as one stream, because the boundaries between a type's write() calls
 * may differ between replicas. */
struct hashing {
    XXH3_state_t state;
    struct loom_writer writer;
    size_t bytes;
};

static void hashing_write(struct loom_writer *to, const void *at, size_t bytes)
{
    struct hashing *h = (struct hashing *)(void *)((char *)to - offsetof(struct hashing, writer));

    if (bytes != 0) XXH3_64bits_update(&h->state, at, bytes);
    h->bytes += bytes;
}

size_t object_hash_chunk(const struct object *object, uint64_t *cursor, uint64_t *hash)
{
    struct hashing h = {.writer = {sizeof h.writer, hashing_write}};

    XXH3_64bits_reset(&h.state);
    XXH3_64bits_update(&h.state, hash, sizeof *hash);
    XXH3_64bits_update(&h.state, &object->key_expires_ms, sizeof object->key_expires_ms);
    object->type->encode(object->data, cursor, &h.writer);
    *hash = XXH3_64bits_digest(&h.state);
    return h.bytes;
}

uint32_t object_check(const struct object *object)
{
    uint64_t fingerprint = object->type->fingerprint ? object->type->fingerprint(object->data) : 0;

    return (uint32_t)XXH3_64bits(&fingerprint, sizeof fingerprint);
}

uint64_t object_fingerprint(const struct object *object)
{
    uint64_t fingerprint = object->type->fingerprint ? object->type->fingerprint(object->data) : 0;

    return XXH3_64bits_withSeed(&fingerprint, sizeof fingerprint, object->generation);
}

/* ---- copy-on-write --------------------------------------------------------------------------- */

int object_copy_by_chunks(const struct object *from, struct object *to)
{
    struct object_buffer chunk = OBJECT_BUFFER;
    uint64_t cursor = 0;
    int rc;

    do {
        chunk.bytes = 0;
        from->type->encode(from->data, &cursor, &chunk.writer);
        rc = chunk.failed ? LOOM_E_NOMEM
                          : from->type->decode(to->data, &to->heap,
                                               (struct loom_slice){chunk.at, chunk.bytes});
    } while (rc == 0 && cursor != 0);
    mem_free(MEM_BUFFER, chunk.at);
    return rc;
}

int object_copy(const struct object *from, struct object **ret)
{
    struct object *copy = object_new(from->type, 0);
    int rc = 0;

    if (copy == NULL) return LOOM_E_NOMEM;
    if (from->type->shallow_copy != NULL) {
        from->type->shallow_copy(from->data, copy->data);
        copy->heap_bytes = from->heap_bytes;
    } else {
        rc = object_copy_by_chunks(from, copy);
    }
    copy->charge = copy->heap_bytes;
    copy->generation = from->generation;
    copy->ends_ms = from->ends_ms;
    copy->key_expires_ms = from->key_expires_ms;
    if (rc == 0) *ret = copy;
    else blob_drop(&copy->blob);
    return rc;
}

/* unshare_object() replaces the object of *e with a private copy. */
static int unshare_object(const struct store_key *key, loom_entry **e, struct object **object)
{
    struct object *copy;
    int rc = object_copy(*object, &copy);

    if (rc != 0) return rc;
    const struct stored_value v = {
        .blob = &copy->blob, .type = ENTRY_TYPE_OBJECT, .expires_ms = loom_entry_expires_ms(*e)};

    rc = partition_install(key, *e, &v, QUOTA_BORROW, e);
    if (rc == 0) *object = copy;
    blob_drop(&copy->blob);
    return rc;
}

int object_own(const struct store_key *key, loom_entry **e, struct object **ret)
{
    struct partition *p = key->partition;

    *ret = object_of(*e);
    partition_revive(p, *e);
    /* The checkpoint may take a reference, which forces the copy below. */
    entry_before_change(p, *e);
    if (__atomic_load_n(&(*ret)->blob.refs, __ATOMIC_ACQUIRE) == 1) return 0;
    return unshare_object(key, e, ret);
}

int partition_change_plain(const struct store_key *key, loom_entry **e, struct object **ret)
{
    struct partition *p = key->partition;

    ASSERT(!p->frozen && p->dry_run == NULL);
    int rc = object_own(key, e, ret);

    if (rc != 0) return rc;
    (*ret)->generation++;
    watch_changed(p, *e, key->key.hash, false);
    sample_write(key, *e, SAMPLE_WRITE);
    return 0;
}

int partition_change(const struct store_key *key, loom_entry **e, struct object **ret)
{
    return (effects_are_recorded() ? effects_change : partition_change_plain)(key, e, ret);
}

void partition_settle(const struct store_key *key, struct object *object)
{
    struct partition *p = key->partition;
    int64_t grown = (int64_t)(object->heap_bytes - object->charge);

    if (grown == 0) return;
    struct pool_part *part = p->part_of[key->key.db];

    object->charge = object->heap_bytes;
    partition_recharge(p, key->key.db, grown);
    /* The entry is looked up only if a policy needs it. */
    if (part->policy->ops.size_changed != NULL || part->former != NULL)
        policy_reweigh(p, key_index_find(&p->keys, &key->key), grown);
    if (key->key.hash < p->sample_below)
        sample_deliver(p, &key->key, key_index_find(&p->keys, &key->key), SAMPLE_RESIZE, false);
}

/* ---- objects that expire by themselves ------------------------------------------------------- */

/* earlier_ms() returns the earlier of two times, where 0 means never. */
static uint64_t earlier_ms(uint64_t a, uint64_t b) { return a != 0 && (b == 0 || a < b) ? a : b; }

uint64_t object_deadline_ms(const loom_entry *e)
{
    return earlier_ms(object_of((loom_entry *)(uintptr_t)e)->ends_ms, loom_entry_expires_ms(e));
}

uint64_t object_due_ms(const struct object *object)
{
    const struct loom_type *type = object->type;

    if (type->next_expiry_ms == NULL) return object->ends_ms;
    return earlier_ms(type->next_expiry_ms(object->data), object->ends_ms);
}

void partition_end_at(loom_entry *e, uint64_t ends_ms)
{
    struct object *object = object_of(e);

    object->ends_ms = ends_ms;
    object->key_expires_ms = ends_ms != 0 ? loom_entry_expires_ms(e) : 0;
}

int object_expire(const struct store_key *key, loom_entry **e, uint64_t expires_ms)
{
    struct object *object;
    int rc = object_own(key, e, &object);

    if (rc != 0) return rc;
    object->generation++;
    rc = entry_expire(key, e, expires_ms);
    if (rc == 0) partition_end_at(*e, object->ends_ms);
    return rc;
}

void object_set_timer(struct partition *p, const loom_entry *e, uint64_t hash, uint64_t due_ms)
{
    int64_t grown = element_timer_set(p, e, hash, due_ms);

    if (grown != 0) quota_account_fixed(part_of_entry(p, e), grown);
}

void object_schedule(struct partition *p, loom_entry *e, uint64_t hash)
{
    bool is_object = entry_type(e) == ENTRY_TYPE_OBJECT;

    object_set_timer(p, e, hash, is_object ? object_due_ms(object_of(e)) : 0);
}

uint64_t object_count_expired(const struct object *object, uint64_t now_ms)
{
    const struct loom_type *type = object->type;

    return type->count_expired != NULL ? type->count_expired(object->data, now_ms) : 0;
}

static void publish(struct partition *p, const loom_entry *e, uint32_t event_class,
                    const char *name)
{
    if (!observer_is_enabled(p, event_class)) return;
    const struct index_key key = entry_key(p, e);

    observer_notify_event(p, &key, event_class, name);
}

void object_report_expired(struct partition *p, loom_entry *e, uint64_t n)
{
    const struct loom_type *type = object_of(e)->type;

    METRIC_ADD(p->stats.expired_elements, n);
    partition_note_expiry(p);
    publish(p, e, type->expiry_event_class, type->expiry_event);
}

bool object_report_end(struct partition *p, loom_entry *e)
{
    if (entry_type(e) != ENTRY_TYPE_OBJECT) return false;
    const struct object *object = object_of(e);

    if (object->type->count_expired == NULL || object->ends_ms != entry_deadline_ms(e))
        return false;
    object_report_expired(p, e, object_count_expired(object, p->now_ms));
    publish(p, e, LOOM_EVENT_GENERIC, "del");
    return true;
}
