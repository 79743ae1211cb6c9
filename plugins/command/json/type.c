/* This file defines the data type of a JSON document, and its format for DUMP and RESTORE. That is
 * the RDB encoding of the Redis module type ReJSON-RL in version 3:
 *
 *   | 7 | 0x81 | 54 bits of name, 10 bits of version | 5 | the JSON text as an RDB string | 0 |
 */
#include "commands.h"

#define MODULE_HEAD "\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03"
#define MODULE_HEAD_BYTES (sizeof MODULE_HEAD - 1)
#define MODULE_VERSION 3u
#define OLDEST_RDB_VERSION 9
#define LZF_RATIO_MAX 88u /* Three bytes can stand for 264. */
enum { MODULE_END = 0, MODULE_STRING = 5 };
enum { LENGTH_32 = 0x80, LENGTH_64, STRING_INT8 = 0xc0, STRING_INT32 = 0xc2, STRING_LZF };

static int doc_dump(struct loom_call *c, struct loom_writer *out)
{
    struct loom_value value;
    int rc = loom_value_get(c, 0, &doc_type, &value);

    if (rc != 0) return rc;
    size_t len = value.packed.len, n = len < 1 << 6 ? 1 : len < 1 << 14 ? 2 : 5;
    unsigned char head[6] = {MODULE_STRING};

    for (size_t i = 0; i < n; i++) head[n - i] = (unsigned char)((uint64_t)len >> 8 * i);
    head[1] |= n == 5 ? LENGTH_32 : n == 2 ? 0x40 : 0;
    out->write(out, MODULE_HEAD, MODULE_HEAD_BYTES);
    out->write(out, head, 1 + n);
    out->write(out, value.packed.data, len);
    out->write(out, &(char){MODULE_END}, 1);
    return OLDEST_RDB_VERSION;
}

/* ---- RESTORE --------------------------------------------------------------------------------- */

/* A reader that has passed its end yields zeros, and is checked once afterward. */
struct payload_reader {
    const unsigned char *data;
    size_t at, len;
};

static unsigned payload_byte(struct payload_reader *r)
{
    return r->at++ < r->len ? r->data[r->at - 1] : 0;
}

static uint64_t payload_length(struct payload_reader *r)
{
    unsigned first = payload_byte(r);
    uint64_t length = first < LENGTH_32 ? first & 0x3f : 0;

    if (first > LENGTH_64) return UINT64_MAX;
    for (int n = first == LENGTH_64 ? 8 : first == LENGTH_32 ? 4 : first >= 0x40; n > 0; n--)
        length = length << 8 | payload_byte(r);
    return length;
}

/* payload_expand() decompresses the rest of the reader (LZF) to exactly `len` bytes. */
static bool payload_expand(struct payload_reader *r, char *out, size_t len)
{
    size_t at = 0;

    while (r->at < r->len) {
        size_t control = payload_byte(r), n = control >> 5, distance = 0;

        if (n == 0) {
            n = control + 1;
        } else {
            n += 2 + (n == 7 ? payload_byte(r) : 0);
            distance = (control & 0x1f) * 256 + payload_byte(r) + 1;
        }
        if (n > len - at || distance > at) return false;
        for (; n > 0; n--, at++)
            out[at] = distance > 0 ? out[at - distance] : (char)payload_byte(r);
    }
    return r->at == r->len && at == len;
}

/* payload_string() reads an RDB string that must fill the rest of the reader. */
static bool payload_string(struct doc_job *job, struct payload_reader *r, struct loom_slice *ret)
{
    unsigned form = r->data[r->at];
    char *text;

    if (form < STRING_INT8) {
        uint64_t len = payload_length(r);

        if (r->at > r->len || len != r->len - r->at) return false;
        *ret = loom_slice_of(r->data + r->at, len);
        return true;
    }
    r->at++;
    if (form <= STRING_INT32) {
        unsigned bits = 8u << (form - STRING_INT8);
        struct doc_number number = {.is_integer = true};

        for (unsigned i = 0; i < bits; i += 8) number.integer |= (int64_t)payload_byte(r) << i;
        if (number.integer >> (bits - 1)) number.integer -= (int64_t)1 << bits;
        if ((text = doc_alloc(job, DOC_NUMBER_TEXT_BYTES)) == NULL) return false;
        *ret = loom_slice_of(text, doc_format_number(number, text));
        return r->at == r->len;
    }
    uint64_t stored = payload_length(r), len = payload_length(r);

    if (form != STRING_LZF || r->at > r->len || stored != r->len - r->at ||
        len > stored * LZF_RATIO_MAX || len > LOOM_STRING_MAX_BYTES)
        return false;
    job->max_steps += len * DOC_INPUT_STEPS;
    if ((text = doc_alloc(job, len)) == NULL) return false;
    *ret = loom_slice_of(text, len);
    return payload_expand(r, text, len);
}

static int doc_restore(struct loom_call *c, struct loom_slice rdb)
{
    struct payload_reader r = {(const unsigned char *)rdb.data, MODULE_HEAD_BYTES, rdb.len - 1};
    struct doc_job job = doc_job_of(c);
    struct loom_slice text;
    struct doc_input input;

    if (rdb.len < MODULE_HEAD_BYTES || memcmp(rdb.data, MODULE_HEAD, MODULE_HEAD_BYTES - 2) != 0 ||
        (r.data[8] & 0xfc) != MODULE_HEAD[8])
        return LOOM_E_UNSUPPORTED;
    unsigned version = (r.data[8] & 3u) << 8 | r.data[9];

    if (version != MODULE_VERSION)
        return loom_reply_error(c,
                                "ERR Bad data format: version %u of the type ReJSON-RL is not "
                                "supported, only version %u. Copy the document with JSON.GET and "
                                "JSON.SET",
                                version, MODULE_VERSION);
    if (payload_byte(&r) != MODULE_STRING || r.data[r.len] != MODULE_END ||
        !payload_string(&job, &r, &text) || !doc_parse_input(&job, text, &input))
        return LOOM_E_CORRUPT;
    /* The host has only made space for the payload, which may be compressed. */
    int rc = input.text.len > rdb.len ? loom_key_reserve(c, 0, input.text.len) : 0;

    return rc != 0 ? rc : loom_value_set(c, 0, &doc_type, input.text, 0);
}

/* ---- the type -------------------------------------------------------------------------------- */

static const char *doc_encoding(struct loom_call *c)
{
    (void)c;
    return "raw";
}

/* Counting values would take linear time, so a document counts its bytes, as a string does. */
static uint64_t doc_count_elements(const void *object, struct loom_slice packed)
{
    (void)object;
    return packed.len;
}

const struct loom_type doc_type = {
    .struct_size = sizeof doc_type,
    .version = 1,
    .name = "ReJSON-RL",
    .validate = doc_is_stored_form,
    .encoding = doc_encoding,
    .dump = doc_dump,
    .restore = doc_restore,
    .count_elements = doc_count_elements,
};
