/* This file appends, finds, deletes and trims the entries of a stream, which are stored in
 * chunks. */
#include "plugins/command/streams/stream.h"

#include <string.h>

#include "plugins/command/streams/chunk.h"

/* ---- the header ----------------------------------------------------------------------------- */

void stream_record_read(struct loom_slice value, void *ret, size_t bytes)
{
    if (value.len < bytes) memset(ret, 0, bytes);
    if (value.len) memcpy(ret, value.data, value.len < bytes ? value.len : bytes);
}

int stream_record_write(struct stream *s, unsigned sequence, struct element element)
{
    struct cursor at;
    return collection_find(&s->data, sequence, element.order, element.name, &at)
               ? cursor_set_value(&at, element.value)
               : cursor_insert(&at, &element);
}

static void stream_init(struct stream *s, struct loom_call *call)
{
    struct cursor at;
    s->call = call;
    s->buffer = NULL;
    s->buffer_bytes = 0;
    s->exists = collection_seek(&s->data, STREAM_RECORDS, 0, &at);
    stream_record_read(s->exists ? at.element.value : loom_slice_of("", 0), &s->header,
                       sizeof s->header);
}

int stream_open(struct stream *s, struct loom_call *call, uint32_t key)
{
    int rc = collection_open(&s->data, call, key, &streams_type);
    if (!rc) stream_init(s, call);
    return rc;
}

uint64_t stream_count_elements(const void *object, struct loom_slice packed)
{
    struct stream s;

    collection_of_value(&s.data, object, packed);
    stream_init(&s, NULL);
    return s.header.length;
}

void stream_new(struct stream *s, struct loom_call *call)
{
    collection_new(&s->data, call, &streams_type);
    stream_init(s, call);
}

int stream_save(struct stream *s)
{
    s->exists = true;
    return stream_record_write(
        s, STREAM_RECORDS,
        (struct element){0, loom_slice_of("", 0), loom_slice_of(&s->header, sizeof s->header)});
}

/* ---- walking -------------------------------------------------------------------------------- */

/* seek_chunk() positions *ret at the chunk that would contain the ID, or at the first chunk if the
 * ID is lower than all chunks. */
static bool seek_chunk(struct stream *s, struct stream_id id, struct cursor *ret)
{
    char raw[ID_RAW_BYTES];
    if (!collection_find(&s->data, STREAM_CHUNKS, id.ms, stream_id_to_raw(raw, id), ret) &&
        ret->rank)
        cursor_previous(ret);
    return ret->valid;
}

static void enter_chunk(struct walk *walk)
{
    walk->n_entry_starts = 0;
    walk->rest = loom_slice_of("", 0);
    if (!walk->cursor.valid) return;
    chunk_read(&walk->cursor.element, &walk->chunk);
    walk->rest = walk->chunk.entries;
    while (walk->reverse && walk->n_entry_starts < CHUNK_ENTRIES &&
           chunk_next(&walk->chunk, &walk->rest, &walk->entry) &&
           stream_id_compare(walk->entry.id, walk->end) <= 0)
        walk->entry_starts[walk->n_entry_starts++] = walk->entry.whole.data;
}

void stream_walk_begin(struct walk *walk, struct stream *s, struct stream_id start,
                       struct stream_id end, bool reverse)
{
    walk->start = start;
    walk->end = end;
    walk->reverse = reverse;
    seek_chunk(s, reverse ? end : start, &walk->cursor);
    enter_chunk(walk);
}

static bool walk_back(struct walk *walk)
{
    while (!walk->n_entry_starts) {
        if (!walk->cursor.valid || !cursor_previous(&walk->cursor)) return false;
        enter_chunk(walk);
    }
    const char *at = walk->entry_starts[--walk->n_entry_starts];
    walk->rest =
        loom_slice_of(at, (size_t)(walk->chunk.entries.data + walk->chunk.entries.len - at));
    chunk_next(&walk->chunk, &walk->rest, &walk->entry);
    return stream_id_compare(walk->entry.id, walk->start) >= 0;
}

bool stream_walk_next(struct walk *walk)
{
    if (walk->reverse) return walk_back(walk);
    while (walk->cursor.valid) {
        if (chunk_next_from(&walk->chunk, &walk->rest, walk->start, &walk->entry))
            return stream_id_compare(walk->entry.id, walk->end) <= 0;
        cursor_next(&walk->cursor);
        enter_chunk(walk);
    }
    return false;
}

bool stream_find(struct stream *s, struct stream_id id, struct walk *ret)
{
    stream_walk_begin(ret, s, id, id, false);
    return stream_walk_next(ret);
}

struct stream_id stream_edge(struct stream *s, bool last)
{
    struct walk walk;
    stream_walk_begin(&walk, s, ID_ZERO, ID_MAX, last);
    return stream_walk_next(&walk) ? walk.entry.id : ID_ZERO;
}

void stream_walk_reply(struct loom_call *call, struct walk *walk, uint64_t max_count)
{
    size_t deferred = loom_reply_defer_len(call);
    uint64_t n = 0;
    for (; (!max_count || n < max_count) && stream_walk_next(walk) && !loom_reply_is_full(call);
         n++)
        entry_reply(call, &walk->chunk, &walk->entry);
    loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, n);
}

/* ---- the size of Valkey's nodes -------------------------------------------------------------- */

/* These functions compute the size that a chunk would have as a stream node of Valkey, which is a
 * listpack. Applications rely on how many entries `MAXLEN ~` keeps, and that depends on where the
 * nodes end. The chunk's own size is no substitute, because its format is more compact. */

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

/* node_size_of_head() returns the size of a node without entries that has these field names. */
static uint64_t node_size_of_head(struct words words)
{
    uint64_t bytes = EMPTY_NODE_BYTES + integer_bytes((int64_t)(words.n / 2));

    for (size_t i = 0; i < words.n; i += 2) bytes += word_bytes(words.at[i]);
    return bytes;
}

/* node_size_of_entry() takes the same arguments as chunk_write_entry(). */
static uint64_t node_size_of_entry(struct stream_id chunk_id, struct stream_id id,
                                   struct words words, bool own_names)
{
    int64_t n_fields = (int64_t)(words.n / 2);
    int64_t n_elements = own_names ? 2 * n_fields + 4 : n_fields + 3;
    uint64_t bytes = FLAGS_BYTES + integer_bytes((int64_t)(id.ms - chunk_id.ms)) +
                     integer_bytes((int64_t)(id.seq - chunk_id.seq)) +
                     (own_names ? integer_bytes(n_fields) : 0) + integer_bytes(n_elements);

    for (size_t i = own_names ? 0 : 1; i < words.n; i += own_names ? 1 : 2)
        bytes += word_bytes(words.at[i]);
    return bytes;
}

/* node_is_full() returns true if Valkey would not add these words to a node of this size. */
static bool node_is_full(uint64_t node_bytes, struct words words)
{
    for (size_t i = 0; i < words.n; i++) node_bytes += words.at[i].len;
    return node_bytes >= CHUNK_NODE_BYTES;
}

/* ---- changing ------------------------------------------------------------------------------- */

/* buffer_of() returns a scratch buffer of at least `bytes` bytes, which is reused for all chunks
 * that a command rewrites. It returns NULL after an error reply. */
static char *buffer_of(struct stream *s, size_t bytes)
{
    if (bytes > s->buffer_bytes) {
        s->buffer_bytes = bytes > 2 * s->buffer_bytes ? bytes : 2 * s->buffer_bytes;
        if (!(s->buffer = loom_temp_alloc(s->call, s->buffer_bytes))) s->buffer_bytes = 0;
    }
    return s->buffer;
}

static int begin_chunk(struct stream *s, struct stream_id id, struct words words)
{
    size_t head_bytes = chunk_write_head(NULL, words);
    size_t bytes = head_bytes + chunk_write_entry(NULL, id, id, words, false);
    char raw[ID_RAW_BYTES], *to = buffer_of(s, bytes);
    if (!to) return LOOM_E_NOMEM;
    chunk_write_head(to, words);
    chunk_write_entry(to + head_bytes, id, id, words, false);
    chunk_write_counts(to, 1, 1,
                       node_size_of_head(words) + node_size_of_entry(id, id, words, false));
    return collection_append(
        &s->data, STREAM_CHUNKS,
        &(struct element){id.ms, stream_id_to_raw(raw, id), loom_slice_of(to, bytes)});
}

/* add_entry() extends the last chunk, or begins a new one if that is full. */
static int add_entry(struct stream *s, struct stream_id id, struct words words)
{
    uint64_t n_chunks = collection_count(&s->data, STREAM_CHUNKS);
    struct cursor at;
    struct chunk chunk;
    if (!n_chunks) return begin_chunk(s, id, words);
    collection_seek(&s->data, STREAM_CHUNKS, n_chunks - 1, &at);
    chunk_read(&at.element, &chunk);
    if (chunk.added >= CHUNK_ENTRIES || node_is_full(chunk.node_bytes, words))
        return begin_chunk(s, id, words);
    bool own_names = !chunk_has_names(&chunk, words);
    size_t bytes = chunk_write_entry(NULL, chunk.id, id, words, own_names);
    char entry[CHUNK_NODE_BYTES], counts[CHUNK_COUNTS_BYTES];
    /* Only an entry with very many fields can be this much larger than its words. */
    if (bytes > sizeof entry) return begin_chunk(s, id, words);
    chunk_write_entry(entry, chunk.id, id, words, own_names);
    chunk_write_counts(counts, chunk.live + 1, chunk.added + 1,
                       chunk.node_bytes + node_size_of_entry(chunk.id, id, words, own_names));
    /* If a corrupt chunk is too short for its counts, chunk.whole points to a substitute and cannot
     * be extended in place. */
    int rc = chunk.whole.data == at.element.value.data
                 ? cursor_extend_value(&at, loom_slice_of(counts, sizeof counts),
                                       loom_slice_of(entry, bytes))
                 : 0;
    if (rc) return rc < 0 ? rc : 0;
    char *to = buffer_of(s, chunk.whole.len + bytes);
    if (!to) return LOOM_E_NOMEM;
    /* Decode the chunk again, because its leaf may have been copied. */
    chunk_read(&at.element, &chunk);
    memcpy(to, chunk.whole.data, chunk.whole.len);
    memcpy(to, counts, sizeof counts);
    memcpy(to + chunk.whole.len, entry, bytes);
    return cursor_set_value(&at, loom_slice_of(to, chunk.whole.len + bytes));
}

/* undo_header_on_error() restores the old header if rc is an error, and returns rc. Callers save
 * the new header before they change the entries, so that restoring the old header needs no
 * memory. */
static int undo_header_on_error(struct stream *s, const struct stream_header *old, int rc)
{
    if (!rc) return 0;
    s->header = *old;
    stream_save(s);
    return rc;
}

int stream_append(struct stream *s, struct stream_id id, struct words words)
{
    struct stream_header old = s->header;
    s->header.length++;
    s->header.added++;
    s->header.last = id;
    int rc = stream_save(s);
    return rc ? rc : undo_header_on_error(s, &old, add_entry(s, id, words));
}

/* cut_entries() removes n entries, which occupy `bytes` bytes at `offset`, from the chunk at this
 * rank. */
static int cut_entries(struct stream *s, uint64_t rank, size_t offset, size_t bytes, unsigned n)
{
    struct cursor at;
    struct chunk chunk;
    collection_seek(&s->data, STREAM_CHUNKS, rank, &at);
    chunk_read(&at.element, &chunk);
    if (bytes == chunk.entries.len) return cursor_remove(&at, 1);
    char *to = buffer_of(s, chunk.whole.len - bytes);
    if (!to) return LOOM_E_NOMEM;
    memcpy(to, chunk.whole.data, offset);
    memcpy(to + offset, chunk.whole.data + offset + bytes, chunk.whole.len - offset - bytes);
    to[CHUNK_LIVE_AT] = (char)(chunk.live - n);
    return cursor_set_value(&at, loom_slice_of(to, chunk.whole.len - bytes));
}

int stream_delete(struct stream *s, struct stream_id id)
{
    struct stream_header old = s->header;
    struct walk walk;
    if (!stream_find(s, id, &walk)) return 0;
    size_t offset = (size_t)(walk.entry.whole.data - walk.chunk.whole.data);
    s->header.length--;
    if (stream_id_compare(id, old.max_deleted) > 0) s->header.max_deleted = id;
    int rc = stream_save(s);
    if (rc) return rc;
    rc = cut_entries(s, walk.cursor.rank, offset, walk.entry.whole.len, 1);
    return undo_header_on_error(s, &old, rc) ? rc : 1;
}

/* count_unwanted() returns how many leading entries of a chunk the trim would remove, and stores
 * their size in *ret_bytes. */
static unsigned count_unwanted(const struct chunk *chunk, const struct trim *trim, uint64_t length,
                               size_t *ret_bytes)
{
    struct loom_slice rest = chunk->entries;
    struct entry entry;
    uint64_t excess = length > (uint64_t)trim->max_length ? length - (uint64_t)trim->max_length : 0;
    unsigned n = 0;
    *ret_bytes = 0;
    if (trim->by == TRIM_MAXLEN && excess >= chunk->live) {
        *ret_bytes = rest.len;
        return chunk->live;
    }
    if (trim->by == TRIM_MAXLEN && trim->approximate) return 0;
    for (; chunk_next(chunk, &rest, &entry); n++) {
        if (trim->by == TRIM_MAXLEN ? n == excess : stream_id_compare(entry.id, trim->min_id) >= 0)
            break;
        *ret_bytes += entry.whole.len;
    }
    return n;
}

static int remove_chunks(struct stream *s, uint64_t n_chunks, uint64_t n_entries)
{
    struct stream_header old = s->header;
    struct cursor at;
    s->header.length -= n_entries;
    int rc = stream_save(s);
    if (rc) return rc;
    collection_seek(&s->data, STREAM_CHUNKS, 0, &at);
    return undo_header_on_error(s, &old, cursor_remove(&at, n_chunks));
}

/* remove_entries() is cut_entries() with the update of the header. */
static int remove_entries(struct stream *s, uint64_t rank, size_t offset, size_t bytes, unsigned n)
{
    struct stream_header old = s->header;
    s->header.length -= n;
    int rc = stream_save(s);
    return rc ? rc : undo_header_on_error(s, &old, cut_entries(s, rank, offset, bytes, n));
}

/* The entries of a chunk that trim.decide() is asked about. They are copies, because that function
 * invalidates the chunk. */
struct candidates {
    unsigned n;
    struct stream_id ids[CHUNK_ENTRIES];
    size_t offsets[CHUNK_ENTRIES + 1]; /* The last offset is the end of the last entry. */
};

static void candidates_read(const struct chunk *chunk, struct candidates *ret)
{
    struct loom_slice rest = chunk->entries;
    struct entry entry;
    ret->offsets[0] = chunk->whole.len - rest.len;
    for (ret->n = 0; ret->n < CHUNK_ENTRIES && chunk_next(chunk, &rest, &entry); ret->n++) {
        ret->ids[ret->n] = entry.id;
        ret->offsets[ret->n + 1] = ret->offsets[ret->n] + entry.whole.len;
    }
}

/* trim_candidates() removes the entries of one chunk that trim->decide() gives up, one run of
 * neighbors at a time. It returns their number or an error, and sets *ret_is_done if no later entry
 * can be removed. */
static int trim_candidates(struct stream *s, const struct trim *trim, uint64_t rank,
                           const struct candidates *all, bool *ret_is_done)
{
    unsigned removed = 0, run = 0;
    size_t removed_bytes = 0;
    for (unsigned i = 0; i <= all->n && !*ret_is_done; i++) {
        int decision = TRIM_KEEP;
        if (i < all->n) {
            bool is_wanted = trim->by == TRIM_MAXLEN
                                 ? s->header.length - run <= (uint64_t)trim->max_length
                                 : stream_id_compare(all->ids[i], trim->min_id) >= 0;
            decision = is_wanted ? TRIM_KEEP_REST : trim->decide(s, all->ids[i]);
        }
        if (decision < 0) return decision;
        *ret_is_done = decision == TRIM_KEEP_REST;
        run += decision == TRIM_REMOVE;
        if (decision == TRIM_REMOVE || run == 0) continue;
        size_t from = all->offsets[i - run], bytes = all->offsets[i] - from;
        int rc = remove_entries(s, rank, from - removed_bytes, bytes, run);
        if (rc) return rc;
        removed += run;
        removed_bytes += bytes;
        run = 0;
    }
    return (int)removed;
}

/* trim_selectively() is stream_trim() with trim->decide(). As in Redis, "~" only permits a limit.
 * The trim ends with the first chunk that a plain trim would not remove as a whole, even if it has
 * kept entries of that chunk. */
static int64_t trim_selectively(struct stream *s, const struct trim *trim)
{
    int64_t removed = 0;
    bool is_done = false;
    struct cursor at;
    for (uint64_t rank = 0; !is_done && collection_seek(&s->data, STREAM_CHUNKS, rank, &at);) {
        uint64_t n_chunks = collection_count(&s->data, STREAM_CHUNKS);
        struct candidates all;
        struct chunk chunk;
        size_t bytes;
        chunk_read(&at.element, &chunk);
        count_unwanted(&chunk, trim, s->header.length, &bytes);
        bool is_last = bytes < chunk.entries.len;
        if (trim->limit && removed + chunk.live > trim->limit) break;
        candidates_read(&chunk, &all);
        int n = trim_candidates(s, trim, rank, &all, &is_done);
        if (n < 0) return n;
        removed += n;
        is_done |= is_last;
        if (collection_count(&s->data, STREAM_CHUNKS) == n_chunks) rank++;
    }
    return removed;
}

int64_t stream_trim(struct stream *s, const struct trim *trim)
{
    uint64_t removed = 0, n_chunks = 0;
    unsigned n = 0; /* Number of entries to remove from the first chunk that is kept. */
    size_t offset = 0, bytes = 0;
    struct cursor at;
    int rc;
    if (trim->by == TRIM_NONE) return 0;
    if (trim->decide) return trim_selectively(s, trim);
    for (collection_seek(&s->data, STREAM_CHUNKS, 0, &at); at.valid; cursor_next(&at)) {
        struct chunk chunk;
        chunk_read(&at.element, &chunk);
        if (trim->limit && removed + chunk.live > (uint64_t)trim->limit) break;
        unsigned unwanted = count_unwanted(&chunk, trim, s->header.length - removed, &bytes);
        if (bytes < chunk.entries.len) {
            n = trim->approximate ? 0 : unwanted;
            offset = chunk.whole.len - chunk.entries.len;
            break;
        }
        removed += unwanted;
        n_chunks++;
    }
    if (n_chunks && (rc = remove_chunks(s, n_chunks, removed))) return rc;
    if (n && (rc = remove_entries(s, 0, offset, bytes, n))) return rc;
    return (int64_t)(removed + n);
}
