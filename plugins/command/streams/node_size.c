/* This file computes the sizes of Valkey's stream nodes (see node_size.h). */
#include "plugins/command/streams/node_size.h"

/* The listpack's header and end marker, two counts of entries, and the end of the field names. */
#define EMPTY_NODE_BYTES (7u + 3 * 2)
#define FLAGS_BYTES 2u

/* Each listpack element is followed by its length, which takes one byte for an integer. */
static uint64_t integer_bytes(int64_t n)
{
    if (n >= 0 && n <= 127) return 2;
    if (n < 0) n = ~n;
    return n < 1 << 12 ? 3 : n < 1 << 15 ? 4 : n < 1 << 23 ? 5 : n <= INT32_MAX ? 6 : 10;
}

/* A listpack stores the canonical text of an integer as that integer. */
static uint64_t word_bytes(struct loom_slice word)
{
    uint64_t bytes = word.len + (word.len < 64 ? 1 : word.len < 4096 ? 2 : 5);
    int64_t n;

    return slice_to_int(word, &n) ? integer_bytes(n) : bytes + (bytes <= 127 ? 1 : 2);
}

/* frame_bytes() returns the size of an entry without its field names and values. */
static uint64_t frame_bytes(struct stream_id chunk_id, struct stream_id id, uint64_t n_fields,
                            bool own_names)
{
    int64_t n_elements = (int64_t)(own_names ? 2 * n_fields + 4 : n_fields + 3);

    return FLAGS_BYTES + integer_bytes((int64_t)(id.ms - chunk_id.ms)) +
           integer_bytes((int64_t)(id.seq - chunk_id.seq)) +
           (own_names ? integer_bytes((int64_t)n_fields) : 0) + integer_bytes(n_elements);
}

uint64_t node_size_of_head(struct words words)
{
    uint64_t bytes = EMPTY_NODE_BYTES + integer_bytes((int64_t)(words.n / 2));

    for (size_t i = 0; i < words.n; i += 2) bytes += word_bytes(words.at[i]);
    return bytes;
}

uint64_t node_size_of_entry(struct stream_id chunk_id, struct stream_id id, struct words words,
                            bool own_names)
{
    uint64_t bytes = frame_bytes(chunk_id, id, words.n / 2, own_names);

    for (size_t i = own_names ? 0 : 1; i < words.n; i += own_names ? 1 : 2)
        bytes += word_bytes(words.at[i]);
    return bytes;
}

uint64_t node_size_of_chunk(const struct chunk *chunk)
{
    uint64_t bytes = EMPTY_NODE_BYTES + integer_bytes((int64_t)chunk->n_names);
    struct loom_slice rest = chunk->names, name, value;
    struct fields fields;
    struct entry entry;

    for (uint64_t i = 0; i < chunk->n_names; i++) bytes += word_bytes(chunk_next_name(&rest));
    for (rest = chunk->entries; chunk_next(chunk, &rest, &entry);) {
        fields_begin(&fields, chunk, &entry);
        bytes += frame_bytes(chunk->id, entry.id, fields.left, entry.own_names);
        while (fields_next(&fields, &name, &value))
            bytes += (entry.own_names ? word_bytes(name) : 0) + word_bytes(value);
    }
    return bytes;
}

bool node_is_full(uint64_t node_bytes, struct words words)
{
    for (size_t i = 0; i < words.n; i++) node_bytes += words.at[i].len;
    return node_bytes >= CHUNK_NODE_BYTES;
}
