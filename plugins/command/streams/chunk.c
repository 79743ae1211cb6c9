/* This file decodes and encodes the chunks of a stream. chunk.h describes the format. */
#include "plugins/command/streams/chunk.h"

#include <string.h>

/* ---- reading -------------------------------------------------------------------------------- */

static inline uint64_t take_number(struct loom_slice *rest)
{
    uint64_t number = 0;
    for (unsigned shift = 0; rest->len && shift < 64; shift += 7) {
        uint8_t byte = (uint8_t)*rest->data++;
        rest->len--;
        number |= (uint64_t)(byte & 127) << shift;
        if (byte < 128) break;
    }
    return number;
}

static inline struct loom_slice take_bytes(struct loom_slice *rest, uint64_t bytes)
{
    struct loom_slice taken = {rest->data, bytes < rest->len ? bytes : rest->len};
    *rest = loom_slice_of(rest->data + taken.len, rest->len - taken.len);
    return taken;
}

struct loom_slice chunk_next_name(struct loom_slice *rest)
{
    return take_bytes(rest, take_number(rest));
}

void chunk_read(const struct element *element, struct chunk *ret)
{
    struct loom_slice rest = element->value;
    if (rest.len < CHUNK_COUNTS_BYTES) rest = loom_slice_of("\0\0\0\0", CHUNK_COUNTS_BYTES);
    ret->id = stream_id_from_raw(element->name);
    ret->whole = rest;
    ret->live = (uint8_t)rest.data[CHUNK_LIVE_AT];
    ret->added = (uint8_t)rest.data[CHUNK_ADDED_AT];
    ret->node_bytes =
        (uint8_t)rest.data[CHUNK_NODE_AT] + 256u * (uint8_t)rest.data[CHUNK_NODE_AT + 1];
    take_bytes(&rest, CHUNK_COUNTS_BYTES);
    ret->names = take_bytes(&rest, take_number(&rest));
    ret->n_names = take_number(&ret->names);
    if (ret->n_names > ret->names.len) ret->n_names = ret->names.len;
    ret->entries = rest;
}

bool chunk_next(const struct chunk *chunk, struct loom_slice *rest, struct entry *ret)
{
    struct loom_slice from = *rest;
    if (!from.len) return false;
    uint64_t head = take_number(&from), ms = take_number(&from), seq = take_number(&from);
    ret->id = (struct stream_id){chunk->id.ms + ms, ms ? seq : chunk->id.seq + seq};
    ret->own_names = head & 1;
    ret->body = take_bytes(&from, head >> 1);
    ret->whole = loom_slice_of(rest->data, rest->len - from.len);
    *rest = from;
    return true;
}

__attribute__((flatten)) bool chunk_next_from(const struct chunk *chunk, struct loom_slice *rest,
                                              struct stream_id id, struct entry *ret)
{
    /* Work on local copies, which can stay in registers while entries are skipped. */
    struct loom_slice from = *rest;
    struct entry entry;
    do {
        if (!chunk_next(chunk, &from, &entry)) return false;
    } while (stream_id_compare(entry.id, id) < 0);
    *rest = from;
    *ret = entry;
    return true;
}

bool chunk_has_names(const struct chunk *chunk, struct words words)
{
    struct loom_slice rest = chunk->names;
    if (chunk->n_names != words.n / 2) return false;
    for (size_t i = 0; i < words.n; i += 2)
        if (!loom_slice_equal(chunk_next_name(&rest), words.at[i])) return false;
    return true;
}

void fields_begin(struct fields *fields, const struct chunk *chunk, const struct entry *entry)
{
    *fields = (struct fields){chunk->n_names, entry->own_names, chunk->names, entry->body};
    if (!entry->own_names) return;
    fields->left = take_number(&fields->body);
    if (fields->left > fields->body.len) fields->left = fields->body.len;
}

bool fields_next(struct fields *fields, struct loom_slice *ret_name, struct loom_slice *ret_value)
{
    if (!fields->left) return false;
    *ret_name = chunk_next_name(fields->own_names ? &fields->body : &fields->names);
    *ret_value =
        --fields->left ? take_bytes(&fields->body, take_number(&fields->body)) : fields->body;
    return true;
}

void entry_reply(struct loom_call *call, const struct chunk *chunk, const struct entry *entry)
{
    struct fields fields;
    struct loom_slice name, value;
    fields_begin(&fields, chunk, entry);
    loom_reply_array(call, 2);
    stream_id_reply(call, entry->id);
    loom_reply_array(call, 2 * fields.left);
    while (fields_next(&fields, &name, &value)) {
        loom_reply_bulk(call, name.data, name.len);
        loom_reply_bulk(call, value.data, value.len);
    }
}

/* ---- writing -------------------------------------------------------------------------------- */

/* Each put_*() function writes at offset `at`, unless `to` is NULL, and returns the offset after
 * its output. */
static size_t put_number(char *to, size_t at, uint64_t number)
{
    for (; number > 127; number >>= 7, at++)
        if (to) to[at] = (char)(number | 128);
    if (to) to[at] = (char)number;
    return at + 1;
}

static size_t put_word(char *to, size_t at, struct loom_slice word, bool with_length)
{
    if (with_length) at = put_number(to, at, word.len);
    if (to && word.len) memcpy(to + at, word.data, word.len);
    return at + word.len;
}

static size_t put_names(char *to, size_t at, struct words words)
{
    at = put_number(to, at, words.n / 2);
    for (size_t i = 0; i < words.n; i += 2) at = put_word(to, at, words.at[i], true);
    return at;
}

static size_t put_body(char *to, size_t at, struct words words, bool own_names)
{
    if (own_names) at = put_number(to, at, words.n / 2);
    for (size_t i = own_names ? 0 : 1; i < words.n; i += own_names ? 1 : 2)
        at = put_word(to, at, words.at[i], i + 1 < words.n);
    return at;
}

void chunk_write_counts(char *to, unsigned live, unsigned added, uint64_t node_bytes)
{
    if (node_bytes > CHUNK_NODE_BYTES) node_bytes = CHUNK_NODE_BYTES;
    to[CHUNK_LIVE_AT] = (char)live;
    to[CHUNK_ADDED_AT] = (char)added;
    to[CHUNK_NODE_AT] = (char)(node_bytes % 256);
    to[CHUNK_NODE_AT + 1] = (char)(node_bytes / 256);
}

size_t chunk_write_head(char *to, struct words words)
{
    return put_names(to, put_number(to, CHUNK_COUNTS_BYTES, put_names(NULL, 0, words)), words);
}

size_t chunk_write_entry(char *to, struct stream_id chunk_id, struct stream_id id,
                         struct words words, bool own_names)
{
    size_t body_bytes = put_body(NULL, 0, words, own_names);
    size_t at = put_number(to, 0, body_bytes * 2 + own_names);
    at = put_number(to, at, id.ms - chunk_id.ms);
    at = put_number(to, at, id.ms == chunk_id.ms ? id.seq - chunk_id.seq : id.seq);
    return to ? put_body(to, at, words, own_names) : at + body_bytes;
}
