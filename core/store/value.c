/* value.c - how a value is kept: behind its key, as a blob, or compressed; and reading it back. */
#include <lz4.h>
#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/store/object.h"
#include "core/store/tier_private.h"

/* Compressing happens under the partition's lock; 256 KiB take LZ4 about half a millisecond. */
#define PACK_MAX (256u << 10)
#define LZ4_HEAD sizeof(uint32_t) /* the raw length stands before the block */

uint64_t value_blob_charge(const struct loom_blob *blob)
{
    const struct object *object = object_in(blob);

    return object != NULL ? object->charge : blob_charge(blob);
}

/* ---- on the way in --------------------------------------------------------------------------- */

static void try_lz4(const struct store *store, const struct store_put *put,
                    struct value_packed *ret)
{
    uint64_t least = __atomic_load_n(&store->compress_min, __ATOMIC_RELAXED);
    uint32_t raw = (uint32_t)put->value.bytes;

    if (put->value.bytes < least || put->value.bytes > PACK_MAX || raw <= LZ4_HEAD) return;
    char *buffer = mem_alloc(MEM_BUFFER, raw);

    if (buffer == NULL) return; /* kept as it is */
    int n = LZ4_compress_default(put->value.at, buffer + LZ4_HEAD, (int)raw, (int)(raw - LZ4_HEAD));

    if (n <= 0 || (size_t)n + LZ4_HEAD >= raw) {
        mem_free(MEM_BUFFER, buffer);
        return;
    }
    memcpy(buffer, &raw, LZ4_HEAD);
    ret->buffer = buffer;
    ret->value.at = buffer;
    ret->value.bytes = (uint64_t)n + LZ4_HEAD;
    ret->value.type = LOOM_TYPE_STRING_LZ4;
}

int value_pack(const struct store *store, const struct store_put *put, struct value_packed *ret)
{
    memset(ret, 0, sizeof *ret);
    ret->value.at = put->value.at;
    ret->value.bytes = put->value.bytes;
    ret->value.type = put->kind;
    if (put->kind == LOOM_TYPE_OBJECT) {
        ret->value.blob = put->blob;
        return 0;
    }
    if (__atomic_load_n(&store->compress, __ATOMIC_RELAXED) == STORE_COMPRESS_LZ4 &&
        put->kind == LOOM_TYPE_STRING)
        try_lz4(store, put, ret);
    if (ret->value.bytes <= store->inline_max) return 0;
    if (ret->buffer == NULL && put->blob != NULL && put->value.at == loom_blob_at(put->blob) &&
        put->value.bytes == put->blob->bytes) {
        ret->value.blob = put->blob;
        return 0;
    }
    ret->made = blob_new(ret->value.bytes);
    if (ret->made == NULL) {
        value_packed_free(ret);
        return LOOM_E_NOMEM;
    }
    memcpy(loom_blob_at(ret->made), ret->value.at, ret->value.bytes);
    ret->value.at = loom_blob_at(ret->made);
    ret->value.blob = ret->made;
    return 0;
}

void value_packed_free(struct value_packed *packed)
{
    mem_free(MEM_BUFFER, packed->buffer);
    loom_blob_drop(packed->made);
    packed->buffer = NULL;
    packed->made = NULL;
}

/* ---- on the way out -------------------------------------------------------------------------- */

static uint32_t raw_bytes_in(const char *block)
{
    uint32_t raw;

    memcpy(&raw, block, sizeof raw);
    return raw;
}

int value_unpack(uint8_t type, struct value_view *view)
{
    if (type != LOOM_TYPE_STRING_LZ4) return 0;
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

/* read_offloaded - the entry stays as it is: a walk over all values must not bring them all in. */
static __attribute__((cold)) int read_offloaded(struct partition *p, loom_entry *e,
                                                struct value_view *view)
{
    view->at = view->unpacked = mem_alloc(MEM_BUFFER, view->bytes + 1);
    int rc = view->at != NULL ? tier_read_locked(p, e, view->unpacked) : LOOM_E_NOMEM;

    if (rc != 0) value_release(view);
    return rc;
}

int value_read(struct partition *p, loom_entry *e, struct value_view *ret)
{
    const struct loom_value v = entry_value(e);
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

uint64_t value_bytes(struct partition *p, loom_entry *e)
{
    const struct loom_value v = entry_value(e);

    (void)p;
    if (v.type != LOOM_TYPE_STRING_LZ4) return v.bytes;
    return v.at != NULL ? raw_bytes_in(v.at) : entry_locator(e)->raw_bytes;
}

void value_account_compressed(struct partition *p, loom_entry *e, int sign)
{
    const struct loom_value v = entry_value(e);

    METRIC_ADD(p->stats.raw_bytes, (uint64_t)((int64_t)value_bytes(p, e) * sign));
    METRIC_ADD(p->stats.packed_bytes, (uint64_t)((int64_t)v.bytes * sign));
}

/* ---- editing --------------------------------------------------------------------------------- */

/* edit_in_place - the writable bytes, or NULL when the value has to move. */
static char *edit_in_place(struct partition *p, loom_entry *e, uint64_t bytes)
{
    struct loom_blob *blob = entry_value(e).blob;

    if (loom_entry_type(e) != LOOM_TYPE_STRING || entry_locator(e) != NULL) return NULL;
    if (blob != NULL) {
        if (bytes > blob_room(blob) || bytes <= p->store->inline_max) return NULL;
        checkpoint_keep(p, e); /* perhaps by holding the blob */
        if (__atomic_load_n(&blob->refs, __ATOMIC_ACQUIRE) != 1) return NULL; /* in use elsewhere */
        if (bytes > blob->bytes) memset(loom_blob_at(blob) + blob->bytes, 0, bytes - blob->bytes);
        blob->bytes = bytes;
        return loom_blob_at(blob);
    }
    uint32_t was = loom_entry_value_bytes(e), whole = loom_entry_bytes(e);

    if (bytes > p->store->inline_max) return NULL;
    if (arena_charge(whole) != arena_charge(whole - was + bytes)) return NULL;
    checkpoint_keep(p, e);
    e->size_flags = (e->size_flags & ~LOOM_ENTRY_VALUE_MASK) | (uint32_t)bytes;
    if (bytes > was) memset(loom_entry_value(e) + was, 0, bytes - was);
    return loom_entry_value(e);
}

/* edit_room - a blob gets a little room to grow: APPEND in a loop would copy it each time. */
static uint64_t edit_room(const loom_entry *e, uint64_t bytes)
{
    return bytes + (e != NULL ? bytes / 8 : 0);
}

static int edit_dry_run(const struct store_key *key, loom_entry *e, uint64_t bytes)
{
    const struct loom_blob *blob = e != NULL ? entry_value(e).blob : NULL;

    if (bytes > key->partition->store->inline_max)
        bytes = blob != NULL && bytes <= blob_room(blob) ? blob_room(blob) : edit_room(e, bytes);
    dry_run_put(key, e, bytes, e != NULL && loom_entry_expires_ms(e) != 0);
    return LOOM_E_CANCELLED;
}

/* edit_moving - a new place of the right size, with the old bytes and zeros. */
static int edit_moving(const struct store_key *key, loom_entry *e, uint64_t bytes, loom_entry **ret)
{
    struct partition *p = key->partition;
    struct value_view view = {0};
    struct loom_value v = {.bytes = bytes, .expires_ms = e ? loom_entry_expires_ms(e) : 0};
    char *keep = NULL;
    int rc = e ? value_read(p, e, &view) : 0;

    if (rc != 0) return rc;
    uint64_t n_keep = view.bytes < bytes ? view.bytes : bytes;

    if (bytes > p->store->inline_max) {
        v.blob = blob_new(edit_room(e, bytes));
        if (v.blob == NULL) rc = LOOM_E_NOMEM;
        else keep = loom_blob_at(v.blob);
    } else {
        keep = mem_alloc(MEM_BUFFER, bytes);
        if (keep == NULL) rc = LOOM_E_NOMEM;
    }
    if (rc == 0) {
        if (n_keep > 0) memcpy(keep, view.at, n_keep);
        memset(keep + n_keep, 0, bytes - n_keep);
        if (v.blob != NULL) v.blob->bytes = bytes;
        v.at = keep;
    }
    value_release(&view);
    if (rc == 0) rc = partition_install(key, e, &v, ROOM_EVICT, ret);
    if (rc == 0 && e == NULL) observer_event(key, EVENT_NEW, "new");
    if (v.blob == NULL) mem_free(MEM_BUFFER, keep);
    loom_blob_drop(v.blob);
    return rc;
}

static void edit_begin(struct partition *p, loom_entry *e, uint64_t bytes)
{
    if (e != NULL) partition_revive(p, e);
    if (e != NULL && p->checksum != NULL) digest_add_edit(p, e, bytes);
}

int partition_edit(const struct store_key *key, loom_entry *e, uint64_t bytes, char **ret_at)
{
    struct partition *p = key->partition;
    char *at = NULL;

    if (p->dry_run != NULL) return edit_dry_run(key, e, bytes);
    edit_begin(p, e, bytes);
    if (e != NULL) at = edit_in_place(p, e, bytes);
    if (at == NULL) {
        int rc = edit_moving(key, e, bytes, &e);

        if (rc != 0) return rc;
        struct loom_blob *blob = entry_value(e).blob;

        at = blob ? loom_blob_at(blob) : loom_entry_value(e);
    }
    watch_changed(p, e, key->key.hash, false);
    *ret_at = at;
    return 0;
}

/* write_into_spare - part ends the value: it moves up in its blob, and the old bytes go before. */
static int write_into_spare(const struct store_key *key, loom_entry *e, uint64_t offset,
                            struct slice part, struct loom_blob *spare)
{
    struct partition *p = key->partition;
    char *at = loom_blob_at(spare);
    struct loom_value v = {.at = at, .bytes = offset + part.bytes, .blob = spare};
    struct value_view old = {0};
    int rc;

    edit_begin(p, e, v.bytes);
    if (e != NULL && (rc = value_read(p, e, &old)) != 0) return rc;
    uint64_t n_keep = old.bytes < offset ? old.bytes : offset;

    memmove(at + offset, part.at, part.bytes);
    if (n_keep > 0) memcpy(at, old.at, n_keep);
    memset(at + n_keep, 0, offset - n_keep);
    value_release(&old);
    spare->bytes = v.bytes;
    if (e != NULL) v.expires_ms = loom_entry_expires_ms(e);
    bool is_new = e == NULL;

    if ((rc = partition_install(key, e, &v, ROOM_EVICT, &e)) != 0) return rc;
    if (is_new) observer_event(key, EVENT_NEW, "new");
    watch_changed(p, e, key->key.hash, false);
    return 0;
}

int partition_write(const struct store_key *key, loom_entry *e, uint64_t offset, struct slice part,
                    struct loom_blob *spare)
{
    uint64_t was = e != NULL ? value_bytes(key->partition, e) : 0, end = offset + part.bytes;
    char *at;
    int rc;

    if (spare != NULL && end > was && end > key->partition->store->inline_max &&
        end <= blob_room(spare))
        return write_into_spare(key, e, offset, part, spare);
    rc = partition_edit(key, e, end > was ? end : was, &at);
    if (rc == 0) memcpy(at + offset, part.at, part.bytes);
    return rc;
}
