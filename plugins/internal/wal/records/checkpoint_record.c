/* This file serializes and parses checkpoint records (checkpoint.h shows the format) and manages
 * their buffers. checkpoint.c decides when an entry is written. */
#include "plugins/internal/wal/records/checkpoint_record.h"

#include <string.h>
#include <sys/param.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/extension.h"
#include "core/store/object.h"
#include "plugins/internal/common/packed_value.h"

/* As in the store, the uncompressed length precedes the LZ4 block. */
#define LZ4_HEAD sizeof(uint32_t)
#define OBJECT_HEAD 24u /* Three 64-bit numbers precede the first chunk of an object. */
#define CHUNK_BYTES (32u << 10)
#define TOUCH_BYTES 4096u /* This stride is no larger than a memory page. */

/* ---- one record ------------------------------------------------------------------------------ */

static size_t varint_bytes(uint64_t value)
{
    size_t n = 1;

    for (; value >= 0x80; value >>= 7) n++;
    return n;
}

static const char truncated[] = "the record is truncated";

/* length_get() reads a length, which must be a minimally encoded varint of at most five bytes and
 * not exceed max. It returns NULL on success, `bad` for an invalid length, and `truncated` if the
 * input ends. */
static const char *length_get(struct unpack *u, uint64_t max, uint64_t *ret, const char *bad)
{
    const char *begin = u->at;

    if (!varint_take(&u->at, u->end, ret)) return u->at - begin < 5 ? truncated : bad;
    return *ret > max || (size_t)(u->at - begin) != varint_bytes(*ret) ? bad : NULL;
}

size_t checkpoint_record_bytes(const struct checkpoint_record *record)
{
    size_t type_bytes = record->type != NULL ? 2 + types_id(record->type).len : 0;

    return 3 + varint_bytes(record->key.len) + varint_bytes(record->value.len) + type_bytes +
           (record->kind == CHECKPOINT_OBJECT ? OBJECT_HEAD : 0) +
           (record->expires_ms != 0 ? 8 : 0) + record->key.len + record->value.len;
}

/* checkpoint_record_pack() serializes a record into `to`, optionally without its value. It returns
 * the number of bytes written. */
static size_t checkpoint_record_pack(const struct checkpoint_record *record, bool with_value,
                                     char *to)
{
    char *at = to;

    *at++ = (char)record->kind;
    *at++ = record->expires_ms != 0 ? CHECKPOINT_RECORD_EXPIRES : 0;
    *at++ = (char)record->db;
    at = varint_put(varint_put(at, record->key.len), record->value.len);
    if (record->expires_ms != 0) at = le_put(at, record->expires_ms, 8);
    if (record->type != NULL) {
        const struct loom_slice id = types_id(record->type);

        *at++ = (char)id.len;
        at = mempcpy(at, id.data, id.len);
        *at++ = (char)record->type->version;
    }
    if (record->kind == CHECKPOINT_OBJECT) {
        at = le_put(at, record->generation, 8);
        at = le_put(at, record->ends_ms, 8);
        at = le_put(at, record->key_expires_ms, 8);
    }
    at = mempcpy(at, record->key.data, record->key.len);
    if (with_value && record->value.len > 0)
        at = mempcpy(at, record->value.data, record->value.len);
    return (size_t)(at - to);
}

static const char *check_lz4(struct loom_slice value)
{
    if (value.len <= LZ4_HEAD) return "the compressed value is shorter than its header";
    uint64_t raw = le_get(value.data, LZ4_HEAD);
    if (raw <= value.len || raw > STORE_VALUE_MAX)
        return "the compressed value has an invalid uncompressed length";
    return NULL;
}

/* type_get() parses the fields between the expiry time and the key in a record that is not a
 * string. */
static const char *type_get(struct unpack *u, struct checkpoint_record *ret)
{
    const struct loom_slice id = unpack_slice(u, unpack_u8(u));
    uint8_t version = unpack_u8(u);

    ret->type = types_find_id(id);
    if (ret->kind == CHECKPOINT_OBJECT) {
        ret->generation = unpack_u64(u);
        ret->ends_ms = unpack_u64(u);
        ret->key_expires_ms = unpack_u64(u);
    }
    if (u->bad) return truncated;
    if (ret->type != NULL && version <= ret->type->version &&
        (ret->kind == CHECKPOINT_PACKED || ret->type->object_size != 0))
        return NULL;
    ret->missing_type = id;
    ret->missing_version = version;
    return "the data type or its version is not supported";
}

const char *checkpoint_record_parse(struct unpack *u, struct checkpoint_record *ret)
{
    uint8_t kind = unpack_u8(u), flags = unpack_u8(u), db = unpack_u8(u);
    uint64_t key_bytes, value_bytes;
    uint64_t value_max = kind >= CHECKPOINT_OBJECT ? UINT32_MAX : STORE_VALUE_MAX;

    ret->missing_type.len = 0;
    if (u->bad) return truncated;
    if (kind > CHECKPOINT_OBJECT_CHUNK) return "the record kind is not supported by this release";
    if (flags & ~CHECKPOINT_RECORD_EXPIRES)
        return "the record has flags that this release does not support";
    if (db >= STORE_DBS) return "the database number is out of range";
    const char *why = length_get(u, STORE_KEY_MAX, &key_bytes, "the key length is invalid");
    if (why == NULL) why = length_get(u, value_max, &value_bytes, "the value length is invalid");
    if (why != NULL) return why;
    *ret =
        (struct checkpoint_record){.kind = kind, .db = db, .expires_ms = flags ? unpack_u64(u) : 0};
    if (u->bad || unpack_left(u) < key_bytes + value_bytes) return truncated;
    if (flags != 0 && ret->expires_ms == 0)
        return "the expiry flag is set but the expiry time is 0 (never)";
    if (kind >= CHECKPOINT_PACKED && (why = type_get(u, ret)) != NULL) return why;
    ret->key = unpack_slice(u, key_bytes);
    ret->value = unpack_slice(u, value_bytes);
    if (u->bad) return truncated;
    if (kind == CHECKPOINT_PACKED && !types_accept_packed(ret->type, ret->value))
        return "the value is not valid for its data type";
    return kind == ENTRY_TYPE_STRING_LZ4 ? check_lz4(ret->value) : NULL;
}

int checkpoint_record_of(struct partition *p, loom_entry *e, uint8_t db,
                         struct checkpoint_record *ret, struct blob **ret_blob)
{
    const struct stored_value v = entry_value(e);
    const struct loom_type *type = value_type(e);

    *ret = (struct checkpoint_record){.kind = type != NULL ? CHECKPOINT_PACKED : entry_type(e),
                                      .type = type,
                                      .db = db,
                                      .expires_ms = loom_entry_expires_ms(e),
                                      .key = {loom_entry_key(e), e->key_bytes},
                                      .value = {v.at, v.bytes}};
    if (entry_is_offloaded(e))
        return (*ret_blob = store_tier(p->store)->hold(p, e)) != NULL ? 0 : LOOM_E_NOMEM;
    *ret_blob = v.bytes > CHECKPOINT_COPY_MAX ? blob_hold(v.blob) : NULL;
    return 0;
}

/* ---- record buffers -------------------------------------------------------------------------- */

/* touch() writes to each page of newly allocated memory. The first write to a page causes a page
 * fault, which can be slow in a virtual machine and should not happen while a lock is held. */
static void touch(char *from, const char *end)
{
    for (; from < end; from += TOUCH_BYTES) *(volatile char *)from = 0;
}

int checkpoint_records_reserve(struct checkpoint_records *records, size_t bytes)
{
    size_t need = records->bytes + bytes;

    if (need <= records->capacity) return 0;
    /* The small writes that follow a large value must not grow the buffer by half again. */
    if (bytes > MEM_LARGE_BYTES) need += MEM_LARGE_BYTES / 4;
    need = MAX(need, records->capacity + records->capacity / 2);
    /* A large value is copied without a lock, so it can wait until clients have made space. */
    bool is_large = need - records->capacity > MEM_LARGE_BYTES;

    if (is_large && !mem_prepay(need - records->capacity, records->wait_ms)) return LOOM_E_NOMEM;
    char *at = mem_realloc(MEM_CHECKPOINT, records->at, need);

    if (is_large) mem_prepay_end();
    if (at == NULL) return LOOM_E_NOMEM;
    touch(at + records->bytes, at + need);
    records->at = at;
    records->capacity = need;
    return 0;
}

void checkpoint_records_add(struct checkpoint_records *records,
                            const struct checkpoint_record *record)
{
    records->bytes += checkpoint_record_pack(record, true, records->at + records->bytes);
    records->n++;
}

struct value_writer {
    struct loom_writer writer;
    struct checkpoint_records *records;
    int rc;
};

static void value_writer_write(struct loom_writer *to, const void *at, size_t bytes)
{
    struct value_writer *w = (struct value_writer *)(void *)to;

    if (w->rc != 0 || bytes == 0 || (w->rc = checkpoint_records_reserve(w->records, bytes)) != 0)
        return;
    memcpy(w->records->at + w->records->bytes, at, bytes);
    w->records->bytes += bytes;
}

/* The chunk is encoded in place and then moved behind its head, because one element may be too
 * large for a second copy. */
int checkpoint_records_encode(struct checkpoint_records *records, struct checkpoint_record *record,
                              const void *object, uint64_t *cursor)
{
    struct value_writer w = {{sizeof w.writer, value_writer_write}, records, 0};
    size_t start = records->bytes;

    record->type->encode(object, cursor, &w.writer);
    record->value.len = records->bytes - start;
    size_t head_bytes = checkpoint_record_bytes(record) - record->value.len;

    if (w.rc != 0 || checkpoint_records_reserve(records, head_bytes) != 0) {
        records->bytes = start;
        return LOOM_E_NOMEM;
    }
    memmove(records->at + start + head_bytes, records->at + start, record->value.len);
    records->bytes += checkpoint_record_pack(record, false, records->at + start);
    records->n++;
    return 0;
}

const char *checkpoint_other_parse(struct unpack *u, struct loom_slice *ret)
{
    uint64_t bytes;

    u->at++;
    const char *why = length_get(u, CHECKPOINT_OTHER_MAX, &bytes, "the record length is invalid");
    *ret = unpack_slice(u, bytes);
    return why == NULL && u->bad ? truncated : why;
}

int checkpoint_records_other(struct checkpoint_records *records, struct loom_slice head,
                             struct loom_slice body)
{
    size_t bytes = head.len + body.len;
    char *at;

    ASSERT(bytes <= CHECKPOINT_OTHER_MAX);
    if (checkpoint_records_reserve(records, 1 + varint_bytes(bytes) + bytes) != 0)
        return LOOM_E_NOMEM;
    at = records->at + records->bytes;
    *at++ = (char)CHECKPOINT_OTHER;
    at = varint_put(at, bytes);
    if (head.len != 0) memcpy(at, head.data, head.len);
    if (body.len != 0) memcpy(at + head.len, body.data, body.len);
    records->bytes = (size_t)(at + bytes - records->at);
    records->n++;
    return 0;
}

void checkpoint_records_free(struct checkpoint_records *records)
{
    mem_free(MEM_CHECKPOINT, records->at);
    checkpoint_chunks_free(records->large);
    checkpoint_objects_free(records->objects);
    *records = (struct checkpoint_records){.wait_ms = records->wait_ms,
                                           .takes_large = records->takes_large,
                                           .takes_objects = records->takes_objects};
}

void checkpoint_object_pop(struct checkpoint_object **list)
{
    struct checkpoint_object *held = *list;

    *list = held->next;
    blob_drop(&held->object->blob);
    mem_free(MEM_CHECKPOINT, held);
}

void checkpoint_objects_free(struct checkpoint_object *list)
{
    while (list != NULL) checkpoint_object_pop(&list);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

void checkpoint_chunks_free(struct checkpoint_chunk *list)
{
    for (struct checkpoint_chunk *next; list != NULL; list = next) {
        next = list->next;
        blob_drop(list->blob);
        mem_free(MEM_CHECKPOINT, list);
    }
}

int checkpoint_chunks_add(struct checkpoint_chunk **list, const struct checkpoint_record *record,
                          struct blob *blob)
{
    size_t bytes = checkpoint_record_bytes(record) - (blob != NULL ? record->value.len : 0);
    struct checkpoint_chunk *chunk = *list;

    if (chunk == NULL || chunk->blob != NULL || bytes > chunk->capacity - chunk->bytes) {
        size_t capacity = blob != NULL || bytes > CHUNK_BYTES ? bytes : CHUNK_BYTES;

        if ((chunk = mem_alloc(MEM_CHECKPOINT, sizeof *chunk + capacity)) == NULL)
            return LOOM_E_NOMEM;
        *chunk = (struct checkpoint_chunk){.next = *list, .capacity = capacity};
        *list = chunk;
    }
    chunk->bytes += checkpoint_record_pack(record, blob == NULL, chunk->at + chunk->bytes);
    chunk->n++;
    if (blob == NULL) return 0;
    chunk->blob = blob_hold(blob);
    chunk->last =
        (struct checkpoint_chunk_tail){(uint32_t)bytes, (uint32_t)record->key.len, record->kind,
                                       record->db,      record->expires_ms,        record->type};
    return 0;
}

struct checkpoint_record checkpoint_chunk_last(const struct checkpoint_chunk *chunk)
{
    return (struct checkpoint_record){
        .kind = chunk->last.kind,
        .db = chunk->last.db,
        .expires_ms = chunk->last.expires_ms,
        .key = slice_of(chunk->at + chunk->bytes - chunk->last.key_bytes, chunk->last.key_bytes),
        .value = slice_of(blob_data(chunk->blob), chunk->blob->bytes),
        .type = chunk->last.type};
}

uint64_t checkpoint_chunk_charge(const struct checkpoint_chunk *chunk)
{
    return sizeof *chunk + chunk->capacity + (chunk->blob != NULL ? blob_charge(chunk->blob) : 0);
}

size_t checkpoint_chunk_bytes(const struct checkpoint_chunk *chunk)
{
    return chunk->bytes + (chunk->blob != NULL ? chunk->blob->bytes : 0);
}

int checkpoint_chunk_fetch(const struct store *store, const struct checkpoint_chunk *chunk,
                           struct checkpoint_records *records)
{
    if (checkpoint_records_reserve(records, checkpoint_chunk_bytes(chunk)) != 0)
        return LOOM_E_NOMEM;
    memcpy(records->at + records->bytes, chunk->at, chunk->bytes);
    records->bytes += chunk->bytes;
    if (chunk->blob != NULL) {
        char *to = records->at + records->bytes;
        int rc = 0;

        if (blob_is_tier_hold(store, chunk->blob))
            rc = store_tier(store)->read_hold(chunk->blob, to);
        else memcpy(to, blob_data(chunk->blob), chunk->blob->bytes);
        if (rc != 0) {
            records->bytes -= chunk->last.head_bytes;
            records->n += chunk->n - 1;
            return rc;
        }
        records->bytes += chunk->blob->bytes;
    }
    records->n += chunk->n;
    return 0;
}
