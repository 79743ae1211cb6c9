/* This file writes and reads the DUMP payload of a string. rdb.h describes the format. */
#include "plugins/common/rdb.h"

#include <string.h>

#include "plugins/common/pack.h"

#define LZF_GROWTH_MAX 88u    /* Three bytes of LZF data expand to at most 264 bytes. */
#define PACKED_DIGITS_MAX 11u /* Length of "-2147483648". */

enum { LENGTH_32 = 0x80, LENGTH_64 = 0x81 };
enum { INT_8 = 0xc0, INT_16 = 0xc1, INT_32 = 0xc2, LZF = 0xc3 };

size_t rdb_put_length(char *at, uint64_t length)
{
    size_t more = length < 1u << 6 ? 0 : length < 1u << 14 ? 1 : length <= UINT32_MAX ? 4 : 8;

    for (size_t i = more; i > 0; i--, length >>= 8) at[i] = (char)length;
    at[0] = (char)(more == 8 ? LENGTH_64 : more == 4 ? LENGTH_32 : more << 6 | length);
    return 1 + more;
}

/* put_integer() encodes value as an integer if it is the canonical decimal text of a 32-bit number.
 * It returns the number of bytes written, or 0 if value is not such a number. */
static size_t put_integer(char *at, struct loom_slice value)
{
    int64_t number;

    if (value.len > PACKED_DIGITS_MAX || !bytes_to_i64(value, &number)) return 0;
    if (number != (int32_t)number) return 0;
    size_t bytes = number == (int8_t)number ? 1 : number == (int16_t)number ? 2 : 4;

    at[0] = (char)(bytes == 1 ? INT_8 : bytes == 2 ? INT_16 : INT_32);
    le_put(at + 1, (uint64_t)number, bytes);
    return 1 + bytes;
}

size_t rdb_dump_bytes(struct loom_slice value) { return RDB_HEAD_MAX + value.len + RDB_TAIL_BYTES; }

size_t rdb_dump(char *at, struct loom_slice value)
{
    size_t n = 0, packed;

    at[n++] = (char)RDB_TYPE_STRING;
    packed = put_integer(at + n, value);
    n += packed;
    if (packed == 0) {
        n += rdb_put_length(at + n, value.len);
        if (value.len > 0) memcpy(at + n, value.data, value.len);
        n += value.len;
    }
    return rdb_seal(at, n, 0);
}

size_t rdb_seal(char *at, size_t n, uint16_t least_version)
{
    le_put(at + n, least_version > RDB_VERSION_WRITTEN ? least_version : RDB_VERSION_WRITTEN, 2);
    le_put(at + n + 2, rdb_crc64(0, at, n + 2), 8);
    return n + RDB_TAIL_BYTES;
}

static bool rdb_is_valid(struct loom_slice payload, bool newer)
{
    const char *tail;

    if (payload.len < RDB_TAIL_BYTES) return false;
    tail = payload.data + payload.len - RDB_TAIL_BYTES;
    if ((le_get(tail, 2) > RDB_VERSION_MAX) != newer) return false;
    return le_get(tail + 2, 8) == rdb_crc64(0, payload.data, payload.len - 8);
}

bool rdb_verify(struct loom_slice payload) { return rdb_is_valid(payload, false); }
bool rdb_is_newer(struct loom_slice payload) { return rdb_is_valid(payload, true); }

bool rdb_is_plugin_value(struct loom_slice payload)
{
    return payload.len > RDB_PLUGIN_HEAD_BYTES &&
           memcmp(payload.data, RDB_PLUGIN_HEAD, RDB_PLUGIN_HEAD_BYTES) == 0;
}

/* take_length() reads the rest of an RDB length. `first` is its first byte, which the caller has
 * read. */
static uint64_t take_length(struct unpack *u, uint8_t first)
{
    size_t more = first == LENGTH_64 ? 8 : first == LENGTH_32 ? 4 : first >> 6;
    uint64_t length = first < LENGTH_32 ? first & 0x3f : 0;

    if (first > LENGTH_64) u->bad = true;
    while (more-- > 0) length = length << 8 | unpack_u8(u);
    return length;
}

int rdb_take(struct loom_slice *rest, uint64_t max_bytes, struct rdb_string *ret)
{
    struct unpack u = unpack_of(*rest);
    uint8_t form = unpack_u8(&u);

    ret->packed = form == LZF;
    if (form >= INT_8 && form <= INT_32) {
        size_t bytes = 1u << (form - INT_8), unused = 64 - 8 * bytes;
        int64_t number = (int64_t)(unpack_number(&u, bytes) << unused) >> unused;

        ret->bytes = bytes_from_i64(ret->digits, number);
        ret->stored = slice_of(ret->digits, ret->bytes);
    } else {
        uint64_t stored_bytes = take_length(&u, ret->packed ? unpack_u8(&u) : form);

        ret->bytes = ret->packed ? take_length(&u, unpack_u8(&u)) : stored_bytes;
        ret->stored = unpack_slice(&u, stored_bytes);
        /* The caller allocates as many bytes as the payload declares, so reject a length that LZF
         * cannot produce from the stored bytes. */
        if (ret->bytes > max_bytes || ret->bytes / LZF_GROWTH_MAX > stored_bytes ||
            (ret->packed && ret->bytes == 0))
            return LOOM_E_CORRUPT;
    }
    *rest = unpack_rest(&u);
    return u.bad ? LOOM_E_CORRUPT : 0;
}

int rdb_parse(struct loom_slice payload, uint64_t max_bytes, struct rdb_string *ret)
{
    if (payload.len < 2 + RDB_TAIL_BYTES) return LOOM_E_CORRUPT;
    if ((unsigned char)payload.data[0] != RDB_TYPE_STRING) return LOOM_E_UNSUPPORTED;
    struct loom_slice rest = slice_of(payload.data + 1, payload.len - 1 - RDB_TAIL_BYTES);
    int rc = rdb_take(&rest, max_bytes, ret);

    return rc == 0 && rest.len > 0 ? LOOM_E_CORRUPT : rc;
}
