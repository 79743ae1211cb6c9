/* This file implements the RDB readers and writers of rdb_value.h. plugins/common/rdb.h describes
 * the encodings of lengths and strings. */
#include "plugins/command/common/rdb_value.h"

#include "plugins/common/pack.h"
#include "plugins/common/rdb.h"

#define UNKNOWN UINT64_MAX
#define END 0xff

enum { LENGTH_32 = 0x80, LENGTH_64 = 0x81 };

/* ---- writing -------------------------------------------------------------------------------- */

void rdb_write_byte(struct loom_writer *to, uint8_t byte) { to->write(to, &byte, 1); }

void rdb_write_little(struct loom_writer *to, uint64_t number, size_t bytes)
{
    char little[8];

    le_put(little, number, bytes);
    to->write(to, little, bytes);
}

void rdb_write_length(struct loom_writer *to, uint64_t length)
{
    char bytes[RDB_HEAD_MAX];

    to->write(to, bytes, rdb_put_length(bytes, length));
}

void rdb_write_string(struct loom_writer *to, struct loom_slice text)
{
    rdb_write_length(to, text.len);
    if (text.len > 0) to->write(to, text.data, text.len);
}

/* ---- lengths and strings -------------------------------------------------------------------- */

static struct loom_slice corrupt(struct rdb_reader *r)
{
    if (r->rc == 0) r->rc = LOOM_E_CORRUPT;
    return loom_slice_of(NULL, 0);
}

struct loom_slice rdb_read_bytes(struct rdb_reader *r, size_t bytes)
{
    const char *at = r->rest.data;

    if (r->rc != 0 || at == NULL || bytes > r->rest.len) return corrupt(r);
    r->rest = loom_slice_of(at + bytes, r->rest.len - bytes);
    return loom_slice_of(at, bytes);
}

uint64_t rdb_read_little(struct rdb_reader *r, size_t bytes)
{
    struct loom_slice span = rdb_read_bytes(r, bytes);

    return le_get(span.data, span.len);
}

static uint64_t read_big(struct rdb_reader *r, size_t bytes)
{
    return __builtin_bswap64(rdb_read_little(r, bytes)) >> (64 - 8 * bytes);
}

static int64_t signed_of(uint64_t value, size_t bits)
{
    uint64_t sign = UINT64_C(1) << (bits - 1);

    return (int64_t)((value ^ sign) - sign);
}

static struct loom_slice read_digits(struct rdb_reader *r, size_t bytes, char *digits)
{
    return slice_from_int(digits, signed_of(rdb_read_little(r, bytes), 8 * bytes));
}

uint8_t rdb_read_byte(struct rdb_reader *r) { return (uint8_t)rdb_read_little(r, 1); }

static uint64_t length_after(struct rdb_reader *r, uint8_t first)
{
    if (first < 0x40) return first;
    if (first < 0x80) return (uint64_t)(first & 0x3f) << 8 | rdb_read_byte(r);
    if (first == LENGTH_32 || first == LENGTH_64) return read_big(r, first == LENGTH_32 ? 4 : 8);
    return corrupt(r).len;
}

uint64_t rdb_read_length(struct rdb_reader *r)
{
    uint64_t length = length_after(r, rdb_read_byte(r));

    return r->rc == 0 ? length : 0;
}

/* read_string() reads an RDB string. The text of an integer is written to digits, or to scratch
 * memory if digits is NULL. */
static struct loom_slice read_string(struct rdb_reader *r, char *digits)
{
    struct loom_slice rest = r->rest;
    struct rdb_string string;

    if (r->rc != 0 || rdb_take(&rest, LOOM_STRING_MAX_BYTES, &string) != 0) return corrupt(r);
    r->rest = rest;
    bool is_integer = string.stored.data == string.digits;

    if (!is_integer && !string.packed) return loom_slice_of(string.stored.data, string.bytes);
    char *at = is_integer ? digits : NULL;

    if (at == NULL) at = loom_temp_alloc(r->call, is_integer ? INT_TEXT_BYTES : string.bytes);
    if (at == NULL) r->rc = LOOM_E_NOMEM;
    else if (is_integer) memcpy(at, string.digits, string.bytes);
    else r->rc = lzf_unpack(string.stored, at, string.bytes);
    return r->rc == 0 ? loom_slice_of(at, string.bytes) : loom_slice_of(NULL, 0);
}

struct loom_slice rdb_read_string(struct rdb_reader *r) { return read_string(r, NULL); }

int rdb_read_end(struct rdb_reader *r)
{
    if (r->rest.len > 0) corrupt(r);
    return r->rc;
}

/* ---- containers ----------------------------------------------------------------------------- */

void rdb_items_begin(struct rdb_items *items, struct rdb_reader *r, enum rdb_container kind)
{
    if (kind >= RDB_STRINGS) {
        *items = (struct rdb_items){.reader = r, .kind = kind, .declared = rdb_read_length(r)};
        if (items->declared > r->rest.len) corrupt(r);
        if (kind == RDB_PAIRS) items->declared *= 2;
        return;
    }
    struct loom_slice all = rdb_read_string(r);
    struct rdb_reader *in = &items->inside;

    *items = (struct rdb_items){.reader = r, .kind = kind, .inside = {r->call, all, r->rc}};
    if (kind == RDB_INTSET) {
        items->width = (uint32_t)rdb_read_little(in, 4);
        items->declared = rdb_read_little(in, 4);
        if (items->width != 2 && items->width != 4 && items->width != 8) corrupt(in);
    } else if (kind == RDB_ZIPMAP) {
        uint64_t pairs = rdb_read_byte(in);

        items->declared = pairs < 254 ? 2 * pairs : UNKNOWN;
    } else {
        if (rdb_read_little(in, 4) != all.len) corrupt(in);
        if (kind == RDB_ZIPLIST && rdb_read_little(in, 4) >= all.len)
            corrupt(in); /* The offset of the last item must lie inside the ziplist. */
        items->declared = rdb_read_little(in, 2);
        if (items->declared == UINT16_MAX) items->declared = UNKNOWN;
    }
    if (in->rc != 0) corrupt(r);
}

/* listpack_item() reads one listpack item. An item consists of an encoding byte, the data, and the
 * length of both, which allows backward traversal. */
static struct loom_slice listpack_item(struct rdb_reader *in, char *digits)
{
    static const uint8_t number_bytes[] = {2, 3, 4, 8};
    size_t before = in->rest.len;
    unsigned form = rdb_read_byte(in);
    struct loom_slice item;

    if (form < 0x80) item = slice_from_int(digits, form);
    else if (form < 0xc0) item = rdb_read_bytes(in, form & 0x3f);
    else if (form < 0xe0)
        item = slice_from_int(digits, signed_of((form & 0x1f) << 8 | rdb_read_byte(in), 13));
    else if (form < 0xf0) item = rdb_read_bytes(in, (form & 0x0f) << 8 | rdb_read_byte(in));
    else if (form == 0xf0) item = rdb_read_bytes(in, rdb_read_little(in, 4));
    else if (form <= 0xf4) item = read_digits(in, number_bytes[form - 0xf1], digits);
    else return corrupt(in);

    size_t bytes = before - in->rest.len, back_length = 0;
    size_t n = 1u + (bytes > 127) + (bytes >= 16383) + (bytes >= 2097151) + (bytes >= 268435455);
    while (n-- > 0 && back_length != bytes)
        back_length = back_length << 7 | (rdb_read_byte(in) & 127);
    return back_length == bytes ? item : corrupt(in);
}

/* ziplist_item() reads one ziplist item. An item consists of the length of the previous item, an
 * encoding byte and the data. */
static struct loom_slice ziplist_item(struct rdb_items *items, char *digits)
{
    struct rdb_reader *in = &items->inside;
    size_t before = in->rest.len;
    uint64_t previous = rdb_read_byte(in);
    struct loom_slice item;

    if (previous == 254) previous = rdb_read_little(in, 4);
    if (previous != items->width) return corrupt(in);
    uint8_t form = rdb_read_byte(in);
    if (form <= LENGTH_32) item = rdb_read_bytes(in, length_after(in, form));
    else if (form == 0xc0 || form == 0xd0 || form == 0xe0)
        item = read_digits(in, 2u << ((form - 0xc0) >> 4), digits);
    else if (form == 0xf0 || form == 0xfe) item = read_digits(in, form == 0xf0 ? 3 : 1, digits);
    else if (form > 0xf0 && form < 0xfe) item = slice_from_int(digits, form - 0xf1);
    else return corrupt(in);
    items->width = (uint32_t)(before - in->rest.len);
    return item;
}

/* zipmap_item() reads one zipmap item. A name is a length followed by bytes. A value also has a
 * count of unused bytes that follow it. */
static struct loom_slice zipmap_item(struct rdb_reader *in, bool is_value)
{
    uint64_t bytes = rdb_read_byte(in);

    if (bytes == 254) bytes = rdb_read_little(in, 4);
    uint8_t unused = is_value ? rdb_read_byte(in) : 0;
    struct loom_slice item = rdb_read_bytes(in, bytes);
    rdb_read_bytes(in, unused);
    return item;
}

static struct loom_slice intset_item(struct rdb_items *items, char *digits)
{
    int64_t number = signed_of(rdb_read_little(&items->inside, items->width), 8 * items->width);

    if (items->count > 0 && number <= items->last) return corrupt(&items->inside);
    items->last = number;
    return slice_from_int(digits, number);
}

bool rdb_items_next(struct rdb_items *items, char digits[INT_TEXT_BYTES], struct loom_slice *ret)
{
    struct rdb_reader *in = &items->inside;
    bool has_end = items->kind != RDB_INTSET;

    if (items->reader->rc != 0) return false;
    if (items->kind >= RDB_STRINGS) {
        if (items->count == items->declared) return false;
        items->count++;
        *ret = read_string(items->reader, digits);
        return items->reader->rc == 0;
    }
    if (in->rest.len == 0 || (has_end && (uint8_t)in->rest.data[0] == END)) {
        if (in->rest.len != (has_end ? 1u : 0u) ||
            (items->declared != UNKNOWN && items->declared != items->count))
            corrupt(items->reader);
        return false;
    }
    switch (items->kind) {
    case RDB_LISTPACK: *ret = listpack_item(in, digits); break;
    case RDB_ZIPLIST: *ret = ziplist_item(items, digits); break;
    case RDB_ZIPMAP: *ret = zipmap_item(in, items->count % 2 == 1); break;
    default: *ret = intset_item(items, digits); break;
    }
    items->count++;
    if (in->rc != 0) corrupt(items->reader);
    return in->rc == 0;
}
