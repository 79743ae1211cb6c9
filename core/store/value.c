/* This file stores, reads and edits values. A value is stored inline after its key or in a blob,
 * and may be compressed. */
#include <lz4.h>
#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/effects_private.h"
#include "core/store/object.h"
#include "core/store/store_private.h"
#include "core/store/types.h"

/* Larger values are not compressed, because compression runs under the partition's lock. LZ4 needs
 * about half a millisecond for 256 KiB. */
#define PACK_MAX (256u << 10)
#define LZ4_HEAD sizeof(uint32_t) /* The uncompressed length precedes the LZ4 block. */

uint64_t value_blob_charge(const struct blob *blob)
{
    const struct object *object = object_in(blob);

    return object != NULL ? object->charge : blob_charge(blob);
}

/* ---- storing --------------------------------------------------------------------------------- */

/* try_lz4() compresses *v into a new blob, points *v at it and returns the blob. It returns NULL if
 * the value stays uncompressed. */
static struct blob *try_lz4(const struct store *store, struct stored_value *v)
{
    uint32_t raw = (uint32_t)v->bytes;

    if (v->bytes < LOAD_RELAXED(store->compress_min) || v->bytes > PACK_MAX || raw <= LZ4_HEAD)
        return NULL;
    struct blob *buffer = blob_new(raw);
    if (buffer == NULL) return NULL;
    char *at = memcpy(blob_data(buffer), &raw, LZ4_HEAD);
    int n = LZ4_compress_default(v->at, at + LZ4_HEAD, (int)raw, (int)(raw - LZ4_HEAD));
    if (n <= 0 || (size_t)n + LZ4_HEAD >= raw) {
        blob_drop(buffer);
        return NULL;
    }
    *v = (struct stored_value){
        .at = at, .bytes = (size_t)n + LZ4_HEAD, .type = ENTRY_TYPE_STRING_LZ4};
    return buffer;
}

int value_pack(const struct store *store, const struct store_put *put, struct stored_value *ret,
               struct blob **ret_made)
{
    *ret = (struct stored_value){.at = put->value.data, .bytes = put->value.len, .type = put->kind};
    *ret_made = NULL;
    if (LOAD_RELAXED(store->compress) == STORE_COMPRESS_LZ4 && put->kind == ENTRY_TYPE_STRING)
        *ret_made = try_lz4(store, ret);
    if (ret->bytes <= store_inline_max(store, put->kind) && put->kind != ENTRY_TYPE_OBJECT)
        return 0;
    if (put->kind == ENTRY_TYPE_OBJECT ||
        (put->blob != NULL && ret->at == blob_data(put->blob) && ret->bytes == put->blob->bytes)) {
        ret->blob = put->blob;
        return 0;
    }
    ret->blob = blob_new(ret->bytes);
    if (ret->blob != NULL && put->kind >= ENTRY_TYPE_PACKED) blob_trim(ret->blob);
    if (ret->blob != NULL) ret->at = memcpy(blob_data(ret->blob), ret->at, ret->bytes);
    blob_drop(*ret_made);
    *ret_made = ret->blob;
    return ret->blob != NULL ? 0 : LOOM_E_NOMEM;
}

/* ---- reading --------------------------------------------------------------------------------- */

static uint32_t raw_bytes_in(const char *block)
{
    uint32_t raw;

    memcpy(&raw, block, sizeof raw);
    return raw;
}

int value_unpack(uint8_t type, struct value_view *view)
{
    if (type != ENTRY_TYPE_STRING_LZ4) return 0;
    uint32_t raw = raw_bytes_in(view->at);
    char *buffer = mem_alloc(MEM_BUFFER, raw);
    int n = buffer == NULL ? 0
                           : LZ4_decompress_safe(view->at + LZ4_HEAD, buffer,
                                                 (int)(view->bytes - LZ4_HEAD), (int)raw);

    value_release(view);
    if (buffer == NULL) return LOOM_E_NOMEM;
    if (n < 0 || (uint32_t)n != raw) {
        mem_free(MEM_BUFFER, buffer);
        return LOOM_E_CORRUPT;
    }
    *view = (struct value_view){.at = buffer, .bytes = raw, .unpacked = buffer};
    return 0;
}

/* read_offloaded() reads an offloaded value into a temporary buffer. It leaves the entry unchanged,
 * so that a scan of all values does not load them all into memory. */
static __attribute__((cold)) int read_offloaded(struct partition *p, loom_entry *e,
                                                struct value_view *view)
{
    view->at = view->unpacked = mem_alloc(MEM_BUFFER, view->bytes + 1);
    int rc = view->at != NULL ? store_tier(p->store)->read(p, e, view->unpacked) : LOOM_E_NOMEM;

    if (rc != 0) value_release(view);
    return rc;
}

int value_read(struct partition *p, loom_entry *e, struct value_view *ret)
{
    const struct stored_value v = entry_value(e);
    int rc = 0;

    *ret = (struct value_view){.at = v.at, .bytes = v.bytes, .blob = v.blob};
    if (v.at == NULL) rc = read_offloaded(p, e, ret);
    else if (entry_locator(e) != NULL) entry_locator(e)->is_awaited = false;
    return rc != 0 ? rc : value_unpack(v.type, ret);
}

void value_release(struct value_view *view)
{
    mem_free(MEM_BUFFER, view->unpacked);
    view->unpacked = NULL;
}

uint64_t value_bytes(loom_entry *e)
{
    const struct stored_value v = entry_value(e);

    if (v.type != ENTRY_TYPE_STRING_LZ4) return v.bytes;
    return v.at != NULL ? raw_bytes_in(v.at) : entry_locator(e)->raw_bytes;
}

void value_account_compressed(struct partition *p, loom_entry *e, int sign)
{
    const struct stored_value v = entry_value(e);

    METRIC_ADD(p->stats.raw_bytes, (uint64_t)((int64_t)value_bytes(e) * sign));
    METRIC_ADD(p->stats.packed_bytes, (uint64_t)((int64_t)v.bytes * sign));
}

/* ---- editing --------------------------------------------------------------------------------- */

/* edit_in_place() resizes the value where it is and returns its writable bytes. It returns NULL if
 * the value has to move. */
static char *edit_in_place(struct partition *p, loom_entry *e, uint64_t bytes)
{
    struct blob *blob = entry_value(e).blob;

    if (entry_type(e) != ENTRY_TYPE_STRING || entry_locator(e) != NULL) return NULL;
    if (blob != NULL) {
        if (bytes > blob_capacity(blob) || bytes <= p->store->inline_max) return NULL;
        entry_before_change(p, e); /* The checkpoint may take a reference to the blob. */
        /* A shared blob must not be modified. */
        if (__atomic_load_n(&blob->refs, __ATOMIC_ACQUIRE) != 1) return NULL;
        if (bytes > blob->bytes) memset(blob_data(blob) + blob->bytes, 0, bytes - blob->bytes);
        blob->bytes = bytes;
        return blob_data(blob);
    }
    uint32_t was = loom_entry_value_bytes(e), whole = loom_entry_bytes(e);

    if (bytes > p->store->inline_max) return NULL;
    if (arena_charge(whole) != arena_charge(whole - was + bytes)) return NULL;
    entry_before_change(p, e);
    e->size_flags = (e->size_flags & ~LOOM_ENTRY_VALUE_MASK) | (uint32_t)bytes;
    if (bytes > was) memset(entry_value_part(e) + was, 0, bytes - was);
    return entry_value_part(e);
}

/* edit_capacity() returns the blob size for an edited value. An existing value gets spare capacity,
 * so that repeated APPEND commands do not copy it each time. */
static uint64_t edit_capacity(const loom_entry *e, uint64_t bytes)
{
    return bytes + (e != NULL && bytes < LOAD_RELAXED(mem_value_max_bytes) / 8 * 7 ? bytes / 8 : 0);
}

static int edit_dry_run(const struct store_key *key, loom_entry *e, uint64_t bytes)
{
    const struct blob *blob = e != NULL ? entry_value(e).blob : NULL;

    if (bytes > key->partition->store->inline_max)
        bytes = blob != NULL && bytes <= blob_capacity(blob) ? blob_capacity(blob)
                                                             : edit_capacity(e, bytes);
    dry_run_put(key, e, bytes, ENTRY_TYPE_STRING, e != NULL && loom_entry_expires_ms(e) != 0);
    return LOOM_E_CANCELLED;
}

/* edit_install() makes the content of blob the value of *e, or of a new key if *e is NULL. The
 * expiry time is kept. */
static int edit_install(const struct store_key *key, loom_entry **e, struct blob *blob)
{
    const struct stored_value v = {.at = blob_data(blob),
                                   .bytes = blob->bytes,
                                   .blob = blob->bytes > key->partition->store->inline_max ? blob
                                                                                           : NULL,
                                   .expires_ms = *e != NULL ? loom_entry_expires_ms(*e) : 0};
    bool is_new = *e == NULL;
    int rc = partition_install(key, *e, &v, QUOTA_EVICT, e);

    if (rc == 0 && is_new) observer_event(key, EVENT_NEW, "new");
    return rc;
}

/* edit_copy() fills `bytes` bytes at `to` with the value of e, if any, followed by zeros. */
static int edit_copy(struct partition *p, loom_entry *e, char *to, uint64_t bytes)
{
    struct value_view old = {0};
    int rc = e != NULL ? value_read(p, e, &old) : 0;

    if (rc != 0) return rc;
    uint64_t n_keep = old.bytes < bytes ? old.bytes : bytes;
    if (n_keep > 0) memcpy(to, old.at, n_keep);
    memset(to + n_keep, 0, bytes - n_keep);
    value_release(&old);
    return 0;
}

/* edit_moving() copies the value to a new allocation of the requested size. */
static int edit_moving(const struct store_key *key, loom_entry **e, uint64_t bytes)
{
    struct partition *p = key->partition;
    struct blob *blob = blob_new(bytes > p->store->inline_max ? edit_capacity(*e, bytes) : bytes);

    if (blob == NULL) return LOOM_E_NOMEM;
    blob->bytes = bytes;
    int rc = edit_copy(p, *e, blob_data(blob), bytes);
    if (rc == 0) rc = edit_install(key, e, blob);
    blob_drop(blob);
    return rc;
}

void value_trim(const struct store_key *key)
{
    loom_entry *e = key_index_find(&key->partition->keys, &key->key);
    const struct stored_value v = entry_value(e);
    struct blob *blob = mem_is_available(v.bytes) ? blob_new(v.bytes) : NULL;

    if (blob == NULL) return;
    memcpy(blob_data(blob), v.at, v.bytes);
    edit_install(key, &e, blob);
    blob_drop(blob);
}

int partition_edit_plain(const struct store_key *key, loom_entry *e, uint64_t bytes, char **ret_at)
{
    struct partition *p = key->partition;
    char *at = NULL;

    if (e != NULL) partition_revive(p, e);
    if (e != NULL) at = edit_in_place(p, e, bytes);
    if (at == NULL) {
        int rc = edit_moving(key, &e, bytes);

        if (rc != 0) return rc;
        struct blob *blob = entry_value(e).blob;

        at = blob ? blob_data(blob) : entry_value_part(e);
    }
    watch_changed(p, e, key->key.hash, false);
    sample_write(key, e, SAMPLE_WRITE);
    *ret_at = at;
    return 0;
}

int partition_edit_range(const struct store_key *key, loom_entry *e, uint64_t bytes, uint64_t from,
                         uint64_t n, char **ret_at)
{
    if (key->partition->dry_run != NULL) return edit_dry_run(key, e, bytes);
    if (effects_are_recorded()) return effects_edit(key, e, bytes, from, n, ret_at);
    return partition_edit_plain(key, e, bytes, ret_at);
}

int partition_edit(const struct store_key *key, loom_entry *e, uint64_t bytes, char **ret_at)
{
    return partition_edit_range(key, e, bytes, 0, bytes, ret_at);
}

int partition_put_delta(const struct store_key *key, loom_entry *e, struct loom_slice delta,
                        uint64_t expires_ms)
{
    uint8_t kind =
        entry_type(e) == ENTRY_TYPE_STRING_LZ4 ? ENTRY_TYPE_STRING : entry_type_number(e);
    struct store_put put = {.expires_ms = expires_ms, .old = e, .borrow = true, .kind = kind};
    const struct loom_type *type = value_type(e);
    struct value_view old;
    char *at = NULL;
    int rc = kind == ENTRY_TYPE_OBJECT ? LOOM_E_CORRUPT : value_read(key->partition, e, &old);

    if (rc != 0) return rc;
    rc = effect_delta_apply(delta, slice_of(old.at, old.bytes), &at, &put.value.len);
    value_release(&old);
    put.value.data = at;
    if (rc == 0 && type != NULL && type->validate != NULL &&
        !type->validate((struct loom_slice){at, put.value.len}))
        rc = LOOM_E_CORRUPT;
    if (rc == 0) rc = partition_put(key, &put, NULL);
    mem_free(MEM_BUFFER, at);
    return rc;
}
