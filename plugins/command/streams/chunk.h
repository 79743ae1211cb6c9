/* A chunk stores consecutive stream entries as one byte string, which is the value of one
 * collection element. Numbers are varints.
 *
 *   chunk   number of live entries (1 byte), number of entries ever added (1 byte),
 *           node size (2 bytes, little-endian), size of names in bytes, names, entries
 *   names   count, then each field name with its length.  They are taken from the first entry
 *           that was added.
 *   entry   body size * 2 + (1 if the entry has its own field names), ms and seq relative to the
 *           chunk's ID (seq is absolute if ms differs), body
 *   body    the values only, or the number of fields followed by name, value, name, value...
 *           Each string except the last is preceded by its length.
 *
 * No entry depends on another entry, so an entry is deleted by removing its bytes. The readers
 * never go outside the chunk, even if it is corrupt. A corrupt chunk just yields fewer entries or
 * empty strings. */
#ifndef PLUGINS_COMMAND_STREAMS_CHUNK_H
#define PLUGINS_COMMAND_STREAMS_CHUNK_H

#include "plugins/command/common/collection.h"
#include "plugins/command/streams/id.h"

/* A chunk ends where a stream node of Valkey ends with the default settings (stream.c), so that
 * approximate trimming removes the same entries. */
#define CHUNK_ENTRIES 100
#define CHUNK_NODE_BYTES 4096
enum { CHUNK_LIVE_AT, CHUNK_ADDED_AT, CHUNK_NODE_AT, CHUNK_COUNTS_BYTES = CHUNK_NODE_AT + 2 };

/* A decoded chunk. All spans point into the collection element. */
struct chunk {
    struct stream_id id; /* Lower bound for the IDs of the chunk's entries. */
    unsigned live, added;
    /* The size of the node in Valkey, which keeps deleted entries. It stops at CHUNK_NODE_BYTES. */
    unsigned node_bytes;
    uint64_t n_names;
    struct loom_slice whole, names, entries;
};

struct entry {
    struct stream_id id;
    bool own_names;
    struct loom_slice whole, body;
};

/* Alternating field names and values, as in the arguments of XADD. */
struct words {
    const struct loom_slice *at;
    size_t n; /* Number of strings. It is even and not 0. */
};

void chunk_read(const struct element *element, struct chunk *ret);
/* chunk_next() decodes the first entry in *rest and advances *rest. Start with *rest =
 * chunk->entries. It returns false at the end. */
bool chunk_next(const struct chunk *chunk, struct loom_slice *rest, struct entry *ret);
/* chunk_next_from() works like chunk_next(), but skips entries with an ID below `id`. */
bool chunk_next_from(const struct chunk *chunk, struct loom_slice *rest, struct stream_id id,
                     struct entry *ret);
/* chunk_has_names() returns true if the field names in words are the same as the chunk's shared
 * names. */
bool chunk_has_names(const struct chunk *chunk, struct words words);

/* chunk_write_counts() writes the first CHUNK_COUNTS_BYTES of a chunk. */
void chunk_write_counts(char *to, unsigned live, unsigned added, uint64_t node_bytes);
/* These functions return the number of bytes written. If `to` is NULL, they only compute that
 * number. */
/* The head is written without its counts. */
size_t chunk_write_head(char *to, struct words words);
size_t chunk_write_entry(char *to, struct stream_id chunk_id, struct stream_id id,
                         struct words words, bool own_names);

/* An iterator over the fields of one entry. */
struct fields {
    uint64_t left;
    bool own_names;
    struct loom_slice names, body;
};
void fields_begin(struct fields *fields, const struct chunk *chunk, const struct entry *entry);
bool fields_next(struct fields *fields, struct loom_slice *ret_name, struct loom_slice *ret_value);
/* chunk_next_name() returns the first name in *rest and advances *rest. Start with *rest =
 * chunk->names. */
struct loom_slice chunk_next_name(struct loom_slice *rest);

/* entry_reply() replies with an entry in the form [id, [name, value, ...]]. */
void entry_reply(struct loom_call *call, const struct chunk *chunk, const struct entry *entry);

#endif
