/* This file converts stream IDs to and from text and raw bytes. */
#include "plugins/command/streams/id.h"

#include <string.h>

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
               "stream IDs and records require a little-endian machine");

struct loom_slice stream_id_to_raw(char at[ID_RAW_BYTES], struct stream_id id)
{
    uint64_t swapped[2] = {__builtin_bswap64(id.ms), __builtin_bswap64(id.seq)};
    memcpy(at, swapped, ID_RAW_BYTES);
    return loom_slice_of(at, ID_RAW_BYTES);
}

struct stream_id stream_id_from_raw(struct loom_slice raw)
{
    uint64_t swapped[2];
    if (raw.len != ID_RAW_BYTES) return ID_ZERO;
    memcpy(swapped, raw.data, ID_RAW_BYTES);
    return (struct stream_id){__builtin_bswap64(swapped[0]), __builtin_bswap64(swapped[1])};
}

/* put_digits_before() writes a decimal number that ends at offset `end`, and returns the offset of
 * its first digit. */
static size_t put_digits_before(char *at, size_t end, uint64_t number)
{
    do at[--end] = (char)('0' + number % 10);
    while (number /= 10);
    return end;
}

struct loom_slice stream_id_to_text(char at[ID_TEXT_BYTES], struct stream_id id)
{
    size_t begin = put_digits_before(at, ID_TEXT_BYTES, id.seq);
    at[--begin] = '-';
    begin = put_digits_before(at, begin, id.ms);
    return loom_slice_of(at + begin, ID_TEXT_BYTES - begin);
}

void stream_id_reply(struct loom_call *call, struct stream_id id)
{
    char digits[ID_TEXT_BYTES];
    struct loom_slice text = stream_id_to_text(digits, id);
    loom_reply_bulk(call, text.data, text.len);
}

static bool parse_number(const char *at, const char *end, uint64_t *ret)
{
    while (at < end && *at == ' ') at++;
    return slice_to_unsigned(loom_slice_of(at, (size_t)(end - at)), ret);
}

bool stream_id_parse(struct loom_slice text, uint64_t missing_seq, struct stream_id *ret)
{
    if (!text.len || text.len > 127) return false;
    const char *end = text.data + text.len, *dash = memchr(text.data, '-', text.len);
    ret->seq = missing_seq;
    return parse_number(text.data, dash ? dash : end, &ret->ms) &&
           (!dash || parse_number(dash + 1, end, &ret->seq));
}

int stream_id_error(struct loom_call *call)
{
    loom_reply_error(call, "ERR Invalid stream ID specified as stream command argument");
    return LOOM_E_INVALID;
}

int stream_id_argument(struct loom_call *call, uint32_t arg, struct stream_id *ret)
{
    return stream_id_parse(call->argv[arg], 0, ret) ? 0 : stream_id_error(call);
}

int stream_id_argument_loose(struct loom_call *call, uint32_t arg, uint64_t missing_seq,
                             struct stream_id *ret)
{
    if (loom_slice_is(call->argv[arg], "-")) *ret = ID_ZERO;
    else if (loom_slice_is(call->argv[arg], "+")) *ret = ID_MAX;
    else if (!stream_id_parse(call->argv[arg], missing_seq, ret)) return stream_id_error(call);
    return 0;
}

static int parse_range_end(struct loom_call *call, uint32_t arg, bool is_end, struct stream_id *ret)
{
    struct loom_slice text = call->argv[arg];
    uint64_t missing_seq = is_end ? UINT64_MAX : 0;
    if (text.len < 2 || text.data[0] != '(')
        return stream_id_argument_loose(call, arg, missing_seq, ret);
    if (!stream_id_parse(loom_slice_of(text.data + 1, text.len - 1), missing_seq, ret))
        return stream_id_error(call);
    if (is_end ? stream_id_decrement(ret) : stream_id_increment(ret)) return 0;
    return loom_reply_error(call, "ERR invalid %s ID for the interval", is_end ? "end" : "start");
}

int stream_id_argument_range(struct loom_call *call, uint32_t start_arg, uint32_t end_arg,
                             struct stream_id *ret_start, struct stream_id *ret_end)
{
    *ret_end = ID_MAX;
    if (parse_range_end(call, start_arg, false, ret_start)) return LOOM_E_INVALID;
    return end_arg ? parse_range_end(call, end_arg, true, ret_end) : 0;
}
