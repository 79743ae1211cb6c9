/* checkpoint_record.c - the bytes of a checkpoint's records (drawn in checkpoint.h), and buffers of
 * them.  Not: which entries are written when (checkpoint.c, checkpoint_keep.c). */
#include "core/store/checkpoint_record.h"

#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/base/pack.h"
#include "core/store/tier_private.h"

#define LZ4_HEAD sizeof(uint32_t) /* as in value.c: the raw length stands before the block */
#define OBJECT_HEAD 24u           /* three numbers before an object's first piece */
#define TOUCH_BYTES 4096u         /* a page, or a part of one */

/* ---- one record ------------------------------------------------------------------------------ */

static size_t varint_put(char *at, uint64_t value)
{
    size_t n = 0;

    for (; value >= 0x80; value >>= 7) at[n++] = (char)(value | 0x80);
    at[n++] = (char)value;
    return n;
}

static size_t varint_bytes(uint64_t value)
{
    size_t n = 1;

    for (; value >= 0x80; value >>= 7) n++;
    return n;
}

static const char cut_off[] = "it is cut off";

/* length_get - a varint of at most five bytes, no longer than it need be.  NULL, or bad if it is
 * not. */
static const char *length_get(const uint8_t **at, const uint8_t *end, uint64_t max, uint64_t *ret,
                              const char *bad)
{
    uint64_t value = 0;

    for (size_t n = 0; n < 5; n++) {
        if (*at == end) return cut_off;
        uint8_t byte = *(*at)++;

        value |= (uint64_t)(byte & 0x7f) << (7 * n);
        if (byte & 0x80) continue;
        *ret = value;
        return (n > 0 && byte == 0) || value > max ? bad : NULL;
    }
    return bad;
}

size_t checkpoint_record_bytes(const struct checkpoint_record *record)
{
    size_t type_bytes = record->type != NULL ? 2 + strlen(record->type->name) : 0;

    return 3 + varint_bytes(record->key.bytes) + varint_bytes(record->value.bytes) + type_bytes +
           (record->kind == CHECKPOINT_OBJECT ? OBJECT_HEAD : 0) +
           (record->expires_ms != 0 ? 8 : 0) + record->key.bytes + record->value.bytes;
}

/* checkpoint_record_pack - into at, perhaps without its value; how many bytes that took. */
static size_t checkpoint_record_pack(const struct checkpoint_record *record, bool with_value,
                                     char *at)
{
    size_t n = 3;

    at[0] = (char)record->kind;
    at[1] = record->expires_ms != 0 ? CHECKPOINT_RECORD_EXPIRES : 0;
    at[2] = (char)record->db;
    n += varint_put(at + n, record->key.bytes);
    n += varint_put(at + n, record->value.bytes);
    if (record->expires_ms != 0) {
        le_put(at + n, record->expires_ms, 8);
        n += 8;
    }
    if (record->type != NULL) {
        size_t name_bytes = strlen(record->type->name);

        at[n++] = (char)name_bytes;
        memcpy(at + n, record->type->name, name_bytes);
        n += name_bytes;
        at[n++] = (char)record->type->version;
    }
    if (record->kind == CHECKPOINT_OBJECT) {
        le_put(at + n, record->generation, 8);
        le_put(at + n + 8, record->ends_ms, 8);
        le_put(at + n + 16, record->key_expires_ms, 8);
        n += OBJECT_HEAD;
    }
    memcpy(at + n, record->key.at, record->key.bytes);
    n += record->key.bytes;
    if (!with_value || record->value.bytes == 0) return n;
    memcpy(at + n, record->value.at, record->value.bytes);
    return n + record->value.bytes;
}

static const char *check_lz4(struct slice value)
{
    uint32_t raw;

    if (value.bytes <= LZ4_HEAD) return "its compressed value is shorter than its own head";
    memcpy(&raw, value.at, sizeof raw);
    if (raw <= value.bytes || raw > STORE_VALUE_MAX)
        return "its compressed value claims an impossible length";
    return NULL;
}

/* type_get - what stands between the expiry and the key of a record that is not of a string. */
static const char *type_get(const uint8_t **at, const uint8_t *end, struct checkpoint_record *ret)
{
    size_t name_bytes = *at < end ? **at : 0;
    size_t bytes = 2 + name_bytes + (ret->kind == CHECKPOINT_OBJECT ? OBJECT_HEAD : 0);

    if ((size_t)(end - *at) < bytes) return cut_off;
    ret->type = types_find(slice_of(*at + 1, name_bytes));
    if (ret->type == NULL || (*at)[1 + name_bytes] > ret->type->version ||
        (ret->kind != CHECKPOINT_PACKED && ret->type->object_size == 0))
        return "its type, or that version of it, is not known to this release";
    *at += bytes;
    if (ret->kind != CHECKPOINT_OBJECT) return NULL;
    ret->generation = le_get(*at - OBJECT_HEAD, 8);
    ret->ends_ms = le_get(*at - OBJECT_HEAD + 8, 8);
    ret->key_expires_ms = le_get(*at - OBJECT_HEAD + 16, 8);
    return NULL;
}

const char *checkpoint_record_parse(struct slice in, struct checkpoint_record *ret,
                                    size_t *ret_bytes)
{
    const uint8_t *at = (const uint8_t *)in.at, *end = at + in.bytes;
    uint64_t key_bytes, value_bytes;
    const char *why;

    if (in.bytes < 3) return cut_off;
    if (at[0] > CHECKPOINT_PIECE) return "its kind is not known to this release";
    if (at[1] & ~CHECKPOINT_RECORD_EXPIRES) return "it has flags that this release does not know";
    if (at[2] >= STORE_DBS) return "its database does not exist";
    *ret = (struct checkpoint_record){.kind = at[0], .db = at[2]};
    bool expires = at[1] & CHECKPOINT_RECORD_EXPIRES;
    uint64_t value_max = ret->kind >= CHECKPOINT_OBJECT ? UINT32_MAX : STORE_VALUE_MAX;

    at += 3;
    why = length_get(&at, end, STORE_KEY_MAX, &key_bytes, "the length of its key is none");
    if (why == NULL)
        why = length_get(&at, end, value_max, &value_bytes, "the length of its value is none");
    if (why != NULL) return why;
    if ((size_t)(end - at) < (expires ? 8 : 0) + key_bytes + value_bytes) return cut_off;
    if (expires) {
        ret->expires_ms = le_get(at, 8);
        if (ret->expires_ms == 0) return "it expires at a time that means never";
        at += 8;
    }
    if (ret->kind >= CHECKPOINT_PACKED && (why = type_get(&at, end, ret)) != NULL) return why;
    if ((size_t)(end - at) < key_bytes + value_bytes) return cut_off;
    ret->key = slice_of(at, key_bytes);
    ret->value = slice_of(at + key_bytes, value_bytes);
    *ret_bytes = (size_t)(at + key_bytes + value_bytes - (const uint8_t *)in.at);
    if (ret->kind == CHECKPOINT_PACKED && ret->type->check != NULL &&
        !ret->type->check((struct loom_span){ret->value.at, ret->value.bytes}))
        return "its value is not one of its type";
    return ret->kind == LOOM_TYPE_STRING_LZ4 ? check_lz4(ret->value) : NULL;
}

int checkpoint_record_of(struct partition *p, loom_entry *e, struct checkpoint_record *ret,
                         struct loom_blob **ret_blob)
{
    const struct loom_value v = entry_value(e);
    const struct loom_type *type = value_type(p, e);

    *ret = (struct checkpoint_record){.kind = type != NULL ? CHECKPOINT_PACKED : loom_entry_type(e),
                                      .type = type,
                                      .db = p->store->checkpoint.logical[loom_entry_db(e)],
                                      .expires_ms = loom_entry_expires_ms(e),
                                      .key = {loom_entry_key(e), e->key_bytes},
                                      .value = {v.at, v.bytes}};
    if (entry_is_offloaded(e)) return (*ret_blob = tier_hold(p, e)) != NULL ? 0 : LOOM_E_NOMEM;
    *ret_blob = v.bytes > CHECKPOINT_COPY_MAX ? loom_blob_hold(v.blob) : NULL;
    return 0;
}

/* ---- many ------------------------------------------------------------------------------------ */

/* New memory costs a fault of each page when it is first written, and a virtual machine may take
 * its time for that: not while a lock is held. */
static void touch(char *from, const char *end)
{
    for (; from < end; from += TOUCH_BYTES) *(volatile char *)from = 0;
}

int checkpoint_records_reserve(struct checkpoint_records *records, size_t bytes)
{
    size_t need = records->bytes + bytes;

    if (need <= records->room) return 0;
    if (need < records->room + records->room / 2) need = records->room + records->room / 2;
    char *at = mem_realloc(MEM_CHECKPOINT, records->at, need);

    if (at == NULL) return LOOM_E_NOMEM;
    touch(at + records->bytes, at + need);
    records->at = at;
    records->room = need;
    return 0;
}

void checkpoint_records_add(struct checkpoint_records *records,
                            const struct checkpoint_record *record)
{
    records->bytes += checkpoint_record_pack(record, true, records->at + records->bytes);
    records->n++;
}

bool checkpoint_other_parse(struct slice in, struct slice *ret, size_t *ret_bytes,
                            const char **ret_why)
{
    const uint8_t *at = (const uint8_t *)in.at, *end = at + in.bytes;
    uint64_t bytes = 0;

    if (in.bytes == 0 || *at != CHECKPOINT_OTHER) return false;
    at++;
    *ret_why = length_get(&at, end, CHECKPOINT_OTHER_MAX, &bytes, "its length is none");
    if (*ret_why == NULL && bytes > (size_t)(end - at)) *ret_why = cut_off;
    if (*ret_why != NULL) return true;
    *ret = slice_of(at, bytes);
    *ret_bytes = (size_t)(at + bytes - (const uint8_t *)in.at);
    return true;
}

int checkpoint_records_other(struct checkpoint_records *records, struct slice head,
                             struct slice body)
{
    size_t bytes = head.bytes + body.bytes;
    char *at;

    LOOM_ASSERT(bytes <= CHECKPOINT_OTHER_MAX);
    if (checkpoint_records_reserve(records, 1 + varint_bytes(bytes) + bytes) != 0)
        return LOOM_E_NOMEM;
    at = records->at + records->bytes;
    *at++ = (char)CHECKPOINT_OTHER;
    at += varint_put(at, bytes);
    if (head.bytes != 0) memcpy(at, head.at, head.bytes);
    if (body.bytes != 0) memcpy(at + head.bytes, body.at, body.bytes);
    records->bytes = (size_t)(at + bytes - records->at);
    records->n++;
    return 0;
}

void checkpoint_records_free(struct checkpoint_records *records)
{
    mem_free(MEM_CHECKPOINT, records->at);
    memset(records, 0, sizeof *records);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

struct checkpoint_chunk *checkpoint_chunk_new(size_t room)
{
    struct checkpoint_chunk *chunk = mem_alloc(MEM_CHECKPOINT, sizeof *chunk + room);

    if (chunk == NULL) return NULL;
    *chunk = (struct checkpoint_chunk){.room = room};
    return chunk;
}

void checkpoint_chunk_free(struct checkpoint_chunk *chunk)
{
    loom_blob_drop(chunk->blob);
    mem_free(MEM_CHECKPOINT, chunk);
}

bool checkpoint_chunk_add(struct checkpoint_chunk *chunk, const struct checkpoint_record *record,
                          struct loom_blob *blob)
{
    size_t bytes = checkpoint_record_bytes(record) - (blob != NULL ? record->value.bytes : 0);

    if (chunk->blob != NULL || bytes > chunk->room - chunk->bytes) return false;
    chunk->bytes += checkpoint_record_pack(record, blob == NULL, chunk->at + chunk->bytes);
    chunk->n++;
    if (blob != NULL) chunk->blob = loom_blob_hold(blob);
    return true;
}

uint64_t checkpoint_chunk_charge(const struct checkpoint_chunk *chunk)
{
    return sizeof *chunk + chunk->room + (chunk->blob != NULL ? blob_charge(chunk->blob) : 0);
}

size_t checkpoint_chunk_bytes(const struct checkpoint_chunk *chunk)
{
    return chunk->bytes + (chunk->blob != NULL ? chunk->blob->bytes : 0);
}

int checkpoint_chunk_fetch(const struct checkpoint_chunk *chunk, struct checkpoint_records *records)
{
    if (checkpoint_records_reserve(records, checkpoint_chunk_bytes(chunk)) != 0)
        return LOOM_E_NOMEM;
    memcpy(records->at + records->bytes, chunk->at, chunk->bytes);
    records->bytes += chunk->bytes;
    if (chunk->blob != NULL) {
        char *to = records->at + records->bytes;
        int rc = 0;

        if (tier_is_hold(chunk->blob)) rc = tier_read_hold(chunk->blob, to);
        else memcpy(to, loom_blob_at(chunk->blob), chunk->blob->bytes);
        if (rc != 0) return rc;
        records->bytes += chunk->blob->bytes;
    }
    records->n += chunk->n;
    return 0;
}
