/* A stream is stored in the three sequences of a collection:
 *
 *   STREAM_CHUNKS    The entries, in chunks.  order: ms of the chunk's ID, name: that ID as raw
 *                    bytes, value: see chunk.h
 *   STREAM_RECORDS   The header, which even an empty stream has, then the groups (see group.h)
 *   STREAM_PENDING   The entries that were delivered but not acknowledged (see group.h)
 *
 * Records are little-endian structures of a fixed size, so rewriting a record needs no additional
 * memory. The rules for errors, cursors and spans are the same as in collection.h. The caller must
 * finish every modification with collection_commit(). */
#ifndef PLUGINS_COMMAND_STREAMS_STREAM_H
#define PLUGINS_COMMAND_STREAMS_STREAM_H

#include "plugins/command/streams/chunk.h"

enum { STREAM_CHUNKS, STREAM_RECORDS, STREAM_PENDING };

struct stream_header {
    uint64_t length, added; /* Number of entries that exist now, and number ever added. */
    struct stream_id last, max_deleted;
    uint64_t n_lists; /* Number of list numbers assigned to groups and consumers so far. */
};

struct stream {
    struct loom_call *call;
    bool exists;
    struct stream_header header;
    char *buffer; /* Scratch memory for rewriting a chunk. */
    size_t buffer_bytes;
    struct collection data;
};

extern const struct loom_type streams_type;
extern const struct loom_command stream_entry_commands[], stream_read_commands[],
    stream_group_commands[], stream_pending_commands[], stream_delete_commands[],
    stream_info_commands[];

/* QUOTED() supplies the arguments for "%.*s" in an error reply, truncating the name to 128
 * bytes. */
#define QUOTED(name) (int)((name).len < 128 ? (name).len : 128), (name).data

/* stream_record_read() copies a record of `bytes` bytes out of an element's value. If the value is
 * shorter, the rest is zeroed. */
void stream_record_read(struct loom_slice value, void *ret, size_t bytes);
/* stream_record_write() inserts the element, or replaces its value if it exists. */
int stream_record_write(struct stream *s, unsigned sequence, struct element element);

int stream_open(struct stream *s, struct loom_call *call, uint32_t key);
/* stream_new() initializes an empty stream that belongs to no key, like collection_new(). */
void stream_new(struct stream *s, struct loom_call *call);
/* stream_count_elements() implements count_elements() of struct loom_type. */
uint64_t stream_count_elements(const void *object, struct loom_slice packed);
/* stream_save() writes s->header to the collection, and marks the stream as existing. */
int stream_save(struct stream *s);

/* stream_append() appends an entry. id must be greater than header.last. This function,
 * stream_delete() and stream_trim() also update and save the header. */
int stream_append(struct stream *s, struct stream_id id, struct words words);
/* stream_delete() returns 1 if it deleted the entry, 0 if the entry does not exist, or a negative
 * LOOM_E_* code. */
int stream_delete(struct stream *s, struct stream_id id);

/* An option selects what happens to the references of consumer groups to a deleted entry. */
enum references { REFERENCES_UNSET, KEEP_REFERENCES, DELETE_REFERENCES, ONLY_ACKNOWLEDGED };
/* stream_references_parse() stores the option that `word` names in *to. It returns false if the
 * word is no such option, or if *to is already set. */
bool stream_references_parse(struct loom_slice word, enum references *to);

enum trim_decision { TRIM_REMOVE, TRIM_KEEP, TRIM_KEEP_REST };
/* These functions are the values of trim.decide for DELREF and ACKED. */
int stream_trim_unreference(struct stream *s, struct stream_id id);
int stream_trim_if_acknowledged(struct stream *s, struct stream_id id);

struct trim {
    enum { TRIM_NONE, TRIM_MAXLEN, TRIM_MINID } by;
    bool approximate; /* True if only whole chunks are removed ("~"). */
    int64_t max_length;
    struct stream_id min_id;
    /* Maximum number of entries that an approximate trim removes, or 0 for no limit. */
    int64_t limit;
    /* If not NULL, this function is called before each entry is removed, and returns an enum
     * trim_decision or a negative LOOM_E_* code. It must not change the entries. */
    int (*decide)(struct stream *s, struct stream_id id);
};
/* stream_trim() returns the number of entries removed, or a negative LOOM_E_* code. */
int64_t stream_trim(struct stream *s, const struct trim *trim);

/* An iterator over the entries between two IDs, inclusive. Any modification of the stream
 * invalidates it. */
struct walk {
    struct chunk chunk;
    struct entry entry;
    /* The remaining members are private. */
    struct stream_id start, end;
    bool reverse;
    struct loom_slice rest;
    unsigned n_entry_starts;
    /* In a reverse walk, the start addresses of the chunk's entries that remain to be visited. */
    const char *entry_starts[CHUNK_ENTRIES];
    struct cursor cursor;
};
void stream_walk_begin(struct walk *walk, struct stream *s, struct stream_id start,
                       struct stream_id end, bool reverse);
bool stream_walk_next(struct walk *walk);
/* stream_find() positions the iterator *ret at the entry with this ID. It returns false if the
 * entry does not exist. */
bool stream_find(struct stream *s, struct stream_id id, struct walk *ret);
/* stream_edge() returns the ID of the first or last entry, or 0-0 if the stream is empty. */
struct stream_id stream_edge(struct stream *s, bool last);
/* stream_walk_reply() replies with an array of the iterator's next entries, up to max_count. A
 * max_count of 0 means no limit. */
void stream_walk_reply(struct loom_call *call, struct walk *walk, uint64_t max_count);

/* These functions implement the dump() and restore() callbacks of struct loom_type. */
int stream_dump(struct loom_call *call, struct loom_writer *to);
int stream_restore(struct loom_call *call, struct loom_slice rdb);

#endif
