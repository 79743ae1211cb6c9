/* stream.h - a stream in a collection: its header and its entries.
 *
 *   STREAM_CHUNKS    order: the ms of the chunk's id; name: that id, raw; value: see chunk.h
 *   STREAM_RECORDS   first the header, which an empty stream has too; then groups (group.h)
 *   STREAM_PENDING   entries that were delivered and not acknowledged (group.h)
 *
 * Records are little-endian structures of a fixed size, so that rewriting one needs no memory.
 * Errors, cursors and spans are as in collection.h; every change ends with collection_commit().
 */
#ifndef PLUGINS_COMMAND_STREAMS_STREAM_H
#define PLUGINS_COMMAND_STREAMS_STREAM_H

#include "plugins/command_streams/chunk.h"

enum { STREAM_CHUNKS, STREAM_RECORDS, STREAM_PENDING };

struct stream_header {
    uint64_t length, added; /* entries that are there; that were ever added */
    struct stream_id last, max_deleted;
    uint64_t n_lists; /* numbers given to groups and consumers so far */
};

struct stream {
    struct loom_call *call;
    bool exists;
    struct stream_header header;
    char *buffer; /* scratch, in which a chunk is rewritten */
    size_t buffer_bytes;
    struct collection data;
};

extern const struct loom_type streams_type;
extern const struct loom_command stream_entry_commands[], stream_read_commands[],
    stream_group_commands[], stream_pending_commands[], stream_delete_commands[],
    stream_info_commands[];

/* For "%.*s" in an error: a name, cut to a length that a line can bear. */
#define QUOTED(span) (int)((span).bytes < 128 ? (span).bytes : 128), (span).at

/* stream_record_read - what the value lacks is 0. */
void stream_record_read(struct loom_span value, void *ret, size_t bytes);
/* stream_record_write - insert the element, or replace its value. */
int stream_record_write(struct stream *s, unsigned sequence, struct element element);

int stream_open(struct stream *s, struct loom_call *call, uint32_t key);
void stream_new(struct stream *s, struct loom_call *call); /* as collection_new() */
int stream_save(struct stream *s);                         /* s->header; then it exists */

/* stream_append - id is above header.last.  It, and the next two, keep the header. */
int stream_append(struct stream *s, struct stream_id id, struct words words);
/* stream_delete - 1, 0 if there is no such entry, or an error. */
int stream_delete(struct stream *s, struct stream_id id);

struct trim {
    enum { TRIM_NONE, TRIM_MAXLEN, TRIM_MINID } by;
    bool approximate; /* whole chunks only */
    int64_t max_length;
    struct stream_id min_id;
    int64_t limit; /* of removed entries, if approximate; 0: none */
};
/* stream_trim - how many entries it has removed, or an error. */
int64_t stream_trim(struct stream *s, const struct trim *trim);

/* A walk through the entries between two ids, both included.  A change ends it. */
struct walk {
    struct chunk chunk;
    struct entry entry;
    /* private */
    struct stream_id start, end;
    bool reverse;
    struct loom_span rest;
    unsigned n_places;
    const char *places[CHUNK_ENTRIES]; /* reverse: the chunk's entries that are still to come */
    struct cursor cursor;
};
void stream_walk_begin(struct walk *walk, struct stream *s, struct stream_id start,
                       struct stream_id end, bool reverse);
bool stream_walk_next(struct walk *walk);
/* stream_find - a walk that is at this entry. */
bool stream_find(struct stream *s, struct stream_id id, struct walk *ret);
/* stream_edge - the id of the first or last entry; 0-0 if there is none. */
struct stream_id stream_edge(struct stream *s, bool last);
/* stream_walk_reply - an array of the next entries; most 0: all. */
void stream_walk_reply(struct loom_call *call, struct walk *walk, uint64_t most);

/* For struct loom_type. */
int stream_dump(struct loom_call *call, struct loom_writer *to);
int stream_restore(struct loom_call *call, struct loom_span rdb);

#endif
