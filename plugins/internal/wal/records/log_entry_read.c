/* This file has the functions of log_entry.h that need neither a store nor plugins. loomctl links
 * it. */
#include "plugins/common/pack.h"
#include "plugins/internal/wal/records/log_entry.h"

bool log_entry_cut_notes(struct loom_slice *rest)
{
    size_t bytes = rest->len - LOG_ENTRY_TAIL_BYTES;

    if (rest->len < LOG_ENTRY_TAIL_BYTES ||
        le_get(rest->data + bytes, LOG_ENTRY_TAIL_BYTES) > bytes)
        return false;
    rest->len = bytes - le_get(rest->data + bytes, LOG_ENTRY_TAIL_BYTES);
    return true;
}

bool log_entry_peek(struct loom_slice payload, uint64_t *ret_timestamp_ms,
                    struct loom_slice *ret_rest)
{
    struct unpack u = unpack_of(payload);
    uint8_t version = unpack_u8(&u);

    *ret_timestamp_ms = unpack_u64(&u);
    *ret_rest = slice_of("", 0);
    if (version != LOG_ENTRY_VERSION) return false;
    unpack_u8(&u);
    if (u.bad) return false;
    *ret_rest = unpack_rest(&u);
    return true;
}

static bool take_bytes(const char **at, const char *end, struct loom_slice *ret)
{
    uint64_t bytes;

    if (!varint_take(at, end, &bytes) || bytes > (size_t)(end - *at)) return false;
    *ret = slice_of(*at, bytes);
    *at += bytes;
    return true;
}

int log_entry_next(struct loom_slice *rest, struct effect_record *record, bool *ret_is_same_key)
{
    struct loom_slice key;

    if (rest->len < 2) return rest->len == 0 ? 0 : LOOM_E_CORRUPT;
    const char *at = rest->data + 2, *end = rest->data + rest->len;
    uint8_t kind = (uint8_t)rest->data[0], db = (uint8_t)rest->data[1];
    bool is_same_key = db == EFFECT_SAME_KEY && record->kind == EFFECT_PATCH;
    bool is_complete = varint_take(&at, end, &record->number) && take_bytes(&at, end, &key) &&
                       key.len <= STORE_KEY_MAX && take_bytes(&at, end, &record->body);
    bool has_valid_db =
        db < STORE_DBS || is_same_key || (db == EFFECT_ALL_DBS && kind == EFFECT_FLUSH);

    if (!is_complete || !has_valid_db) return LOOM_E_CORRUPT;
    record->kind = kind;
    if (!is_same_key) record->db = db, record->key = key;
    if (ret_is_same_key != NULL) *ret_is_same_key = is_same_key;
    *rest = slice_of(at, (size_t)(end - at));
    return 1;
}
