/* This file implements the RDB reader of rdb_file.h. The first error is kept in rc, and every later
 * read returns 0. */
#include "tools/loomctl/transfer/rdb_file.h"

#include <inttypes.h>
#include <string.h>

#include "core/store/store.h"
#include "plugins/common/pack.h"
#include "plugins/common/rdb.h"
#include "tools/loomctl/cli/print.h"

#define FIRST_CHECKSUMMED_VERSION 5
#define CHUNK_BYTES (1u << 20)
#define ID_BYTES 16 /* Size of a stream entry's ID. */

enum { TYPE_HASH_EXPIRING = 22, TYPE_HASH_DRAFT = 23, TYPE_ARRAY = 28 };
/* Types grow from 0, and opcodes down from 255. An unknown opcode need not be followed by a key. */
enum { OPCODES_MIN = 128, REDIS_OPCODE_NO_EVICT = 241 };
enum { LIST_NODE_PACKED = 2 };
enum { PACKED_INT_32 = 2, PACKED_LZF = 3 };

/* ---- numbers and strings --------------------------------------------------------------------- */

static void note_damage(struct rdb_file *f, const char *reason)
{
    if (f->rc == 0) f->rc = error_set(f->error, LOOM_E_CORRUPT, "invalid RDB data: %s", reason);
}

static void note_unknown(struct rdb_file *f, unsigned type)
{
    if (f->rc != 0) return;
    f->rc = error_set(f->error, LOOM_E_UNSUPPORTED,
                      "unknown RDB %s %u in version %u (%s): the rest of the file cannot be parsed",
                      type >= OPCODES_MIN ? "opcode" : "value type", type, f->version,
                      f->version >= RDB_FILE_VALKEY ? "Valkey" : "Redis");
}

/* consume_raw() adds the buffered bytes to the checksum, and discards them. */
static void consume_raw(struct rdb_file *f)
{
    if (f->raw.used > 0) f->crc = rdb_crc64(f->crc, f->raw.at, f->raw.used);
    f->raw.used = 0;
}

/* pass_bytes() reads bytes into raw. If there are at most CHUNK_BYTES, they are contiguous at the
 * end of raw afterwards. */
static void pass_bytes(struct rdb_file *f, uint64_t bytes)
{
    while (f->rc == 0 && bytes > 0) {
        uint64_t n = bytes < CHUNK_BYTES ? bytes : CHUNK_BYTES;

        if (f->raw.used + n + RDB_TAIL_BYTES > STORE_VALUE_MAX) f->oversized = true;
        if (f->oversized) consume_raw(f);
        f->rc = input_take(f->input, n, &f->raw, f->error);
        bytes -= n;
    }
}

static uint64_t read_little_endian(struct rdb_file *f, size_t bytes)
{
    pass_bytes(f, bytes);
    return f->rc == 0 ? le_get(f->raw.at + f->raw.used - bytes, bytes) : 0;
}

static unsigned read_byte(struct rdb_file *f) { return (unsigned)read_little_endian(f, 1); }

static uint64_t finish_length(struct rdb_file *f, unsigned first)
{
    if (first < 0x40) return first;
    if (first < 0x80) return (first & 0x3f) << 8 | read_byte(f);
    if (first == 0x80) return __builtin_bswap32((uint32_t)read_little_endian(f, 4));
    if (first == 0x81) return __builtin_bswap64(read_little_endian(f, 8));
    note_damage(f, "expected a length");
    return 0;
}

static uint64_t read_length(struct rdb_file *f) { return finish_length(f, read_byte(f)); }

struct string_head {
    enum { STRING_PLAIN, STRING_INTEGER, STRING_LZF } form;
    uint64_t stored_bytes, bytes;
};

static struct string_head read_string_head(struct rdb_file *f)
{
    unsigned first = read_byte(f);
    struct string_head head = {STRING_PLAIN, 0, 0};

    if (first >= 0xc0 && first <= 0xc0 + PACKED_INT_32) {
        head.form = STRING_INTEGER;
        head.stored_bytes = 1u << (first - 0xc0);
    } else if (first == 0xc0 + PACKED_LZF) {
        head.form = STRING_LZF;
        head.stored_bytes = read_length(f);
        head.bytes = read_length(f);
    } else {
        head.stored_bytes = head.bytes = finish_length(f, first);
    }
    return head;
}

/* read_text() reads the next string into text. If the string is longer than a key may be, text
 * holds a prefix or nothing. */
static void read_text(struct rdb_file *f)
{
    struct string_head head = read_string_head(f);
    uint64_t n = head.stored_bytes < CHUNK_BYTES ? head.stored_bytes : CHUNK_BYTES;

    f->text.used = 0;
    f->text_cut = head.bytes > STORE_KEY_MAX || n < head.stored_bytes;
    if (head.form == STRING_INTEGER) {
        uint64_t bits = read_little_endian(f, n), sign = 1ull << (8 * n - 1);
        char digits[24];

        n = bytes_from_i64(digits, (int64_t)(bits ^ sign) - (int64_t)sign);
        text_add_bytes(&f->text, digits, n);
        return;
    }
    pass_bytes(f, n);
    if (f->rc != 0) return;
    struct loom_slice stored = slice_of(f->raw.at + f->raw.used - n, n);

    if (head.form == STRING_PLAIN) {
        text_add_bytes(&f->text, stored.data, stored.len);
    } else if (head.bytes <= CHUNK_BYTES && n == head.stored_bytes) {
        char *to = text_extend(&f->text, head.bytes);

        if (to != NULL && lzf_unpack(stored, to, head.bytes) != 0)
            note_damage(f, "cannot decompress a key");
    }
    pass_bytes(f, head.stored_bytes - n);
}

/* ---- values ---------------------------------------------------------------------------------- */

/* pass_module_data() returns the number of values other than the integer 0. */
static uint64_t pass_module_data(struct rdb_file *f)
{
    enum { END, SIGNED, UNSIGNED, FLOAT, DOUBLE, STRING };
    uint64_t n = 0;

    for (uint64_t tag; (tag = read_length(f)) != END && f->rc == 0;) {
        n++;
        if (tag == SIGNED || tag == UNSIGNED) n -= read_length(f) == 0;
        else if (tag == FLOAT || tag == DOUBLE) pass_bytes(f, tag == FLOAT ? 4 : 8);
        else if (tag == STRING) pass_bytes(f, read_string_head(f).stored_bytes);
        else note_damage(f, "expected a module's data");
    }
    return n;
}

static void pass_score_text(struct rdb_file *f)
{
    unsigned bytes = read_byte(f);

    /* The values from 253 up encode NaN and the infinities. */
    if (bytes < 253) pass_bytes(f, bytes);
}

static void pass_string(struct rdb_file *f)
{
    const struct string_head head = read_string_head(f);
    const struct loom_slice empty = f->empty_string;

    pass_bytes(f, head.stored_bytes);
    f->is_empty = f->is_empty && f->rc == 0 && !f->oversized && head.form == STRING_PLAIN &&
                  empty.len > 0 && head.bytes == empty.len &&
                  memcmp(f->raw.at + f->raw.used - empty.len, empty.data, empty.len) == 0;
}

static const char *closing_bracket(const char *open)
{
    for (int depth = 0;; open++) {
        depth += (*open == '(') - (*open == ')');
        if (depth == 0) return open;
    }
}

/* pass_shape() skips a value whose layout is given by shape, which has one character for each part:
 *   s a string    l a length    1, 4, 8 that many bytes    i a stream ID    d a score as text
 *   n the kind of a list node    m module data
 *   ( ) a count, followed by that many repetitions of the enclosed parts
 * It returns at the end of the shape or at a closing bracket. The depth of the recursion depends
 * only on the shape, not on the input. */
static void pass_shape(struct rdb_file *f, const char *shape)
{
    for (; *shape != '\0' && *shape != ')' && f->rc == 0; shape++) {
        switch (*shape) {
        case 's': pass_string(f); break;
        case 'n': f->is_empty &= read_length(f) == LIST_NODE_PACKED; break;
        case 'l': read_length(f); break;
        case 'i': pass_bytes(f, ID_BYTES); break;
        case 'd': pass_score_text(f); break;
        case 'm': pass_module_data(f); break;
        case '(':
            for (uint64_t n = read_length(f); n > 0 && f->rc == 0; n--) pass_shape(f, shape + 1);
            shape = closing_bracket(shape);
            break;
        default: pass_bytes(f, (uint64_t)(*shape - '0')); break;
        }
    }
}

static void pass_array(struct rdb_file *f)
{
    enum { STRING, INTEGER, DOUBLE, SHORT_STRING };
    uint64_t n = read_length(f);

    /* The next insertion index follows, if one is set. */
    if (read_length(f) != 0) read_length(f);
    for (; n > 0 && f->rc == 0; n--) {
        read_length(f);
        uint64_t tag = read_length(f);

        if (tag == INTEGER || tag == DOUBLE) pass_bytes(f, 8);
        else if (tag == STRING || tag == SHORT_STRING) pass_shape(f, "s");
        else note_damage(f, "expected an element of an array");
    }
}

/* A stream has its nodes, its length and IDs, and its groups with their pending entries and
 * consumers. */
#define STREAM_3 "(ss)llllllll(slll(i8l)(s88(i))"
#define STREAM_PRODUCERS "ll(s(sll))ll"

static const char *const shapes[] = {
    [0] = "s",                               /* string */
    [1] = "(s)",                             /* list */
    [2] = "(s)",                             /* set */
    [3] = "(sd)",                            /* sorted set */
    [4] = "(ss)",                            /* hash */
    [5] = "(s8)",                            /* sorted set */
    [RDB_TYPE_MODULE] = "lm",                /* module value, starting with its ID */
    [9] = "s",                               /* hash, zipmap */
    [10] = "s",                              /* list, ziplist */
    [11] = "s",                              /* set, intset */
    [12] = "s",                              /* sorted set, ziplist */
    [13] = "s",                              /* hash, ziplist */
    [14] = "(s)",                            /* list, ziplists */
    [15] = "(ss)lll(sll(i8l)(s8(i)))",       /* stream of Redis 5 */
    [16] = "s",                              /* hash, listpack */
    [17] = "s",                              /* sorted set, listpack */
    [18] = "(ns)",                           /* list, listpacks */
    [19] = "(ss)llllllll(slll(i8l)(s8(i)))", /* stream of 7.0 */
    [20] = "s",                              /* set, listpack */
    [21] = STREAM_3 ")",                     /* stream of 7.2 */
    [TYPE_HASH_EXPIRING] = "(lss)",          /* Redis 7.4 release candidates only */
    [TYPE_HASH_DRAFT] = "s",                 /* the same, as a listpack */
    [24] = "8(lss)",                         /* hash with expiring fields */
    [25] = "8s",                             /* the same, as a listpack */
    [26] = STREAM_3 ")" STREAM_PRODUCERS,    /* stream of 8.6 */
    [27] = STREAM_3 "(i))" STREAM_PRODUCERS, /* stream of 8.8 */
};

/* expect_empty() prepares pass_shape() to recognize an empty list, set, sorted set or hash. Such a
 * value has no strings, or only strings that are empty containers. Streams may be empty. */
static void expect_empty(struct rdb_file *f, unsigned type)
{
    static const struct loom_slice none = {"", 0}, zipmap = {"\0\xff", 2},
                                   ziplist = {"\x0b\0\0\0\x0a\0\0\0\0\0\xff", 11},
                                   intset = {"\2\0\0\0\0\0\0\0", 8},
                                   listpack = {"\7\0\0\0\0\0\xff", 7};
    static const struct loom_slice *const empty[] = {
        [1] = &none,     [2] = &none,      [3] = &none,      [4] = &none,      [5] = &none,
        [9] = &zipmap,   [10] = &ziplist,  [11] = &intset,   [12] = &ziplist,  [13] = &ziplist,
        [14] = &ziplist, [16] = &listpack, [17] = &listpack, [18] = &listpack, [20] = &listpack,
        [22] = &none,    [23] = &listpack, [24] = &none,     [25] = &listpack};

    f->is_empty = type < sizeof empty / sizeof *empty && empty[type] != NULL;
    if (f->is_empty) f->empty_string = *empty[type];
}

/* pass_value() skips a value. It returns a description if LoomCache does not support the type, and
 * otherwise NULL. */
static const char *pass_value(struct rdb_file *f, unsigned type)
{
    const char *shape = type < sizeof shapes / sizeof *shapes ? shapes[type] : NULL;
    bool valkey = f->version >= RDB_FILE_VALKEY;

    if (valkey && type >= TYPE_HASH_EXPIRING) shape = type == TYPE_HASH_EXPIRING ? "(ss8)" : NULL;
    if (!valkey && type == TYPE_ARRAY) {
        pass_array(f);
        return "an array, a type that only Redis has";
    }
    if (shape != NULL) pass_shape(f, shape);
    else note_unknown(f, type);
    if (!valkey && (type == TYPE_HASH_EXPIRING || type == TYPE_HASH_DRAFT))
        return "a hash in the format of a release candidate of Redis 7.4";
    return NULL;
}

/* ---- records --------------------------------------------------------------------------------- */

/* The type overwrites the key's last byte, so that the value becomes a RESTORE payload without
 * being copied. */
static void seal_payload(struct rdb_file *f, unsigned type, size_t value_at, struct rdb_record *ret)
{
    size_t bytes = f->raw.used - value_at + 1;

    consume_raw(f);
    if (text_extend(&f->raw, value_at - 1 + bytes + RDB_TAIL_BYTES) == NULL) return;
    char *at = f->raw.at + value_at - 1;

    f->raw.used = 0;
    at[0] = (char)type;
    ret->payload = slice_of(at, rdb_seal(at, bytes, (uint16_t)f->version));
}

static void read_key(struct rdb_file *f, unsigned type, struct rdb_record *ret)
{
    read_text(f);
    if (f->rc != 0) return;
    size_t value_at = f->raw.used;

    ret->key = text_bytes(&f->text);
    expect_empty(f, type);
    ret->unsupported = pass_value(f, type);
    if (f->oversized) ret->unsupported = "a value that is too large";
    if (f->text_cut) ret->unsupported = "a key of more than 65535 bytes";
    if (f->db >= RDB_FILE_DATABASES) ret->unsupported = "a database above 15";
    if (f->rc == 0 && ret->unsupported == NULL) seal_payload(f, type, value_at, ret);
}

static void read_aux(struct rdb_file *f)
{
    uint64_t value = 0;

    read_text(f);
    const bool is_db = slice_is(text_bytes(&f->text), "repl-stream-db");

    if (f->rc != 0 || (!is_db && !slice_is(text_bytes(&f->text), "aof-base"))) {
        pass_shape(f, "s");
        return;
    }
    read_text(f);
    if (f->rc != 0 || !bytes_to_u64(text_bytes(&f->text), &value)) value = 0;
    if (is_db) f->stream_db = value;
    else f->is_aof_base = value != 0;
}

static void read_end(struct rdb_file *f)
{
    consume_raw(f);
    uint64_t stored_crc = f->version >= FIRST_CHECKSUMMED_VERSION ? read_little_endian(f, 8) : 0;

    if (stored_crc != 0 && stored_crc != f->crc) note_damage(f, "the checksum is wrong");
}

/* An expiry of 0 means none, so a time before 1970 becomes 1, which has also passed. */
static int64_t expiry_of(int64_t unix_ms) { return unix_ms > 0 ? unix_ms : 1; }

static void read_opcode(struct rdb_file *f, unsigned opcode, struct rdb_record *ret)
{
    switch (opcode) {
    case RDB_OPCODE_KEY_META:
        pass_shape(f, f->version >= RDB_FILE_VALKEY ? "s(ll)" : "(4m)");
        ret->unsupported = f->version >= RDB_FILE_VALKEY ? "a slot migration in progress"
                                                         : "module metadata for the next key";
        break;
    case RDB_OPCODE_SLOT_INFO: pass_shape(f, "lll"); break;
    case RDB_OPCODE_FUNCTION:
        pass_shape(f, "s");
        if (f->oversized) ret->unsupported = "a library that is too large";
        else if (f->rc == 0) seal_payload(f, opcode, 1, ret);
        break;
    case RDB_OPCODE_MODULE_AUX:
        /* The first value is the record's place in the file. A module that was never used, such
         * as the search of Redis Stack, adds only counts of 0. */
        pass_shape(f, "l");
        if (pass_module_data(f) > 1) ret->unsupported = "auxiliary data of a module";
        break;
    case RDB_OPCODE_IDLE: pass_shape(f, "l"); break;
    case RDB_OPCODE_FREQUENCY: pass_shape(f, "1"); break;
    case RDB_OPCODE_AUX: read_aux(f); break;
    case RDB_OPCODE_RESIZE: pass_shape(f, "ll"); break;
    case RDB_OPCODE_EXPIRES_MS:
        ret->expires_ms = expiry_of((int64_t)read_little_endian(f, 8));
        break;
    case RDB_OPCODE_EXPIRES_S:
        ret->expires_ms = expiry_of((int64_t)read_little_endian(f, 4) * 1000);
        break;
    case RDB_OPCODE_SELECT: f->db = read_length(f); break;
    case RDB_OPCODE_END: read_end(f); break;
    case RDB_OPCODE_FUNCTION_DRAFT:
        f->rc = error_set(f->error, LOOM_E_UNSUPPORTED,
                          "unsupported function format of a Redis 7.0 release candidate");
        break;
    default:
        if (opcode == REDIS_OPCODE_NO_EVICT && f->version < RDB_FILE_VALKEY)
            ret->unsupported = "a protection from eviction for the next key";
        else note_unknown(f, opcode);
    }
}

static bool is_record_complete(const struct rdb_record *record, unsigned opcode)
{
    if (opcode == RDB_OPCODE_END || opcode == RDB_OPCODE_FUNCTION) return true;
    return record->key.data != NULL || record->unsupported != NULL;
}

int rdb_file_next(struct rdb_file *f, struct rdb_record *ret)
{
    char description[RDB_DESCRIPTION_BYTES];
    unsigned first;

    *ret = (struct rdb_record){.expires_ms = f->expires_ms};
    do {
        consume_raw(f);
        f->oversized = false;
        ret->offset = f->input->offset - f->origin;
        ret->db = f->db;
        first = read_byte(f);
        if (first >= OPCODES_MIN) read_opcode(f, first, ret);
        else read_key(f, first, ret);
        if (f->rc == 0 && (f->raw.failed || f->text.failed))
            f->rc = error_set(f->error, LOOM_E_NOMEM, "out of memory");
    } while (f->rc == 0 && !is_record_complete(ret, first));
    if (f->rc != 0) return error_wrap(f->error, "%s", rdb_record_describe(ret, description));
    /* An expiry applies to the next key. */
    f->expires_ms = ret->key.data == NULL ? ret->expires_ms : 0;
    if (first == RDB_OPCODE_END) ret->kind = RDB_RECORD_END;
    else if (ret->key.data != NULL && f->is_empty) ret->kind = RDB_RECORD_EMPTY;
    else if (ret->unsupported != NULL) ret->kind = RDB_RECORD_UNSUPPORTED;
    else ret->kind = first == RDB_OPCODE_FUNCTION ? RDB_RECORD_LIBRARY : RDB_RECORD_KEY;
    return 0;
}

int rdb_file_open(struct rdb_file *f, struct input *input, struct error *error)
{
    *f = (struct rdb_file){.input = input, .error = error, .origin = input->offset};
    pass_bytes(f, RDB_FILE_HEADER_BYTES);
    if (f->rc != 0) return error_wrap(error, "offset 0");
    bool valkey = memcmp(f->raw.at, "VALKEY", 6) == 0;
    bool known = valkey || memcmp(f->raw.at, "REDIS", 5) == 0;

    for (size_t i = valkey ? 6 : 5; known && i < RDB_FILE_HEADER_BYTES; i++) {
        known = f->raw.at[i] >= '0' && f->raw.at[i] <= '9';
        f->version = f->version * 10 + (unsigned)(f->raw.at[i] - '0');
    }
    if (!known)
        return error_set(error, LOOM_E_CORRUPT,
                         "invalid header at offset 0: the file is not an RDB file");
    /* A new version adds types and opcodes, and keeps the meaning of the existing ones. */
    if (f->version == 0 || valkey != (f->version >= RDB_FILE_VALKEY))
        return error_set(error, LOOM_E_UNSUPPORTED,
                         "unsupported RDB version %u at offset 0: Redis has the versions 1 to %d, "
                         "and Valkey the later ones",
                         f->version, RDB_FILE_VALKEY - 1);
    return 0;
}

void rdb_file_close(struct rdb_file *f)
{
    text_free(&f->raw);
    text_free(&f->text);
}

char *rdb_record_describe(const struct rdb_record *record, char at[RDB_DESCRIPTION_BYTES])
{
    if (record->key.data == NULL)
        snprintf(at, RDB_DESCRIPTION_BYTES, "offset %" PRIu64, record->offset);
    else
        snprintf(at, RDB_DESCRIPTION_BYTES, "offset %" PRIu64 ", database %" PRIu64 ", key \"%s\"",
                 record->offset, record->db, PLAIN(80, record->key));
    return at;
}
