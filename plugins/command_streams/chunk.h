/* chunk.h - a run of entries as bytes: the value of one element.  Numbers are varints.
 *
 *   chunk   live (a byte), added (a byte), the bytes of the names, the names, then the entries
 *   names   how many, then each with its length: those of the first entry that was added
 *   entry   its body's bytes * 2 + has names of its own; ms and seq as distances from the chunk's
 *           id (seq as it is, if ms differs); the body
 *   body    the values; or how many fields, then name, value, name, value.  Each has its length
 *           before it, except the last
 *
 * An entry depends on no other one, so removing it is cutting it out.  Readers stay within the
 * bytes whatever those are: a damaged chunk has fewer entries, or empty words.
 */
#ifndef PLUGINS_COMMAND_STREAMS_CHUNK_H
#define PLUGINS_COMMAND_STREAMS_CHUNK_H

#include "plugins/command_streams/id.h"
#include "plugins/common/collection/collection.h"

/* Valkey's defaults for its nodes, so that approximate trimming takes like steps. */
#define CHUNK_ENTRIES 100
#define CHUNK_ENTRIES_BYTES 4096 /* passed only by a chunk of one entry */
enum { CHUNK_LIVE_AT, CHUNK_ADDED_AT, CHUNK_COUNTS_BYTES };

/* All spans lie in the element. */
struct chunk {
    struct stream_id id; /* no entry has a lower one */
    unsigned live, added;
    uint64_t n_names;
    struct loom_span whole, names, entries;
};

struct entry {
    struct stream_id id;
    bool own_names;
    struct loom_span whole, body;
};

/* Names and values in turn, as XADD has them. */
struct words {
    const struct loom_span *at;
    size_t n; /* even, not 0 */
};

void chunk_read(const struct element *element, struct chunk *ret);
/* chunk_next - the first entry of rest, which begins as chunk->entries.  false: there is none. */
bool chunk_next(const struct chunk *chunk, struct loom_span *rest, struct entry *ret);
/* chunk_next_from - the first that has at least this id. */
bool chunk_next_from(const struct chunk *chunk, struct loom_span *rest, struct stream_id id,
                     struct entry *ret);
bool chunk_has_names(const struct chunk *chunk, struct words words);

/* These return how many bytes they write; to NULL: would write. */
size_t chunk_write_head(char *to, struct words words); /* with both counts 0 */
size_t chunk_write_entry(char *to, struct stream_id chunk_id, struct stream_id id,
                         struct words words, bool own_names);

/* The fields of one entry. */
struct fields {
    uint64_t left;
    bool own_names;
    struct loom_span names, body;
};
void fields_begin(struct fields *fields, const struct chunk *chunk, const struct entry *entry);
bool fields_next(struct fields *fields, struct loom_span *ret_name, struct loom_span *ret_value);
/* chunk_next_name - the first name of rest, which begins as chunk->names. */
struct loom_span chunk_next_name(struct loom_span *rest);

/* entry_reply - [id, [name, value, ...]] */
void entry_reply(struct loom_call *call, const struct chunk *chunk, const struct entry *entry);

#endif
