/* This file implements RESTORE of a stream. The stream is rebuilt entry by entry, as commands would
 * build it, so untrusted bytes are never used as internal structure. */
#include "plugins/command/streams/rdb.h"

#include <string.h>

struct restoring {
    struct rdb_reader reader; /* reader.rc holds the first error of the whole restore. */
    enum rdb_stream_type type;
    struct rdb_items items;
    struct stream stream;
};

/* A list of strings that grows as items are read. It is never sized from a count in the payload,
 * which cannot be trusted. */
struct word_list {
    struct loom_slice *at;
    char (*digits)[INT_TEXT_BYTES]; /* Text buffers for the items that are integers. */
    size_t n, capacity;
};

/* record_result() records rc if it is the first error. It returns true if no error has occurred so
 * far. */
static bool record_result(struct restoring *r, int rc)
{
    if (!r->reader.rc && rc < 0) r->reader.rc = rc;
    return !r->reader.rc;
}

static bool require(struct restoring *r, bool holds)
{
    return record_result(r, holds ? 0 : LOOM_E_CORRUPT);
}

/* ---- entries -------------------------------------------------------------------------------- */

static uint64_t next_integer(struct restoring *r)
{
    char digits[INT_TEXT_BYTES];
    struct loom_slice text;
    int64_t number = 0;
    require(r, rdb_items_next(&r->items, digits, &text) && slice_to_int(text, &number));
    return (uint64_t)number;
}

/* push_word() appends *word to the list, or the next listpack item if word is NULL. */
static bool push_word(struct restoring *r, struct word_list *list, const struct loom_slice *word)
{
    /* Earlier strings may still point to the old digit buffers. That is safe, because scratch
     * memory is not freed until the command returns. */
    if (list->n == list->capacity) {
        size_t capacity = list->capacity ? 2 * list->capacity : 32;
        struct loom_slice *at =
            loom_temp_alloc(r->reader.call, capacity * (sizeof *at + INT_TEXT_BYTES));
        if (!at) return record_result(r, LOOM_E_NOMEM);
        if (list->n) memcpy(at, list->at, list->n * sizeof *at);
        *list = (struct word_list){at, (void *)(at + capacity), list->n, capacity};
    }
    size_t i = list->n++;
    if (word) list->at[i] = *word;
    return require(r, word || rdb_items_next(&r->items, list->digits[i], &list->at[i]));
}

/* restore_entry() reads one entry, and appends it to the stream unless it is marked as deleted. It
 * returns true for a deleted entry. */
static bool restore_entry(struct restoring *r, struct stream_id id, const struct word_list *names,
                          struct word_list *words)
{
    uint64_t flags = next_integer(r);
    bool same = flags & RDB_ENTRY_SAME_NAMES, deleted = flags & RDB_ENTRY_DELETED;
    id.ms += next_integer(r);
    id.seq += next_integer(r);
    uint64_t n = same ? names->n : next_integer(r);
    words->n = 0;
    for (uint64_t i = 0; i < n; i++)
        if (!push_word(r, words, same ? &names->at[i] : NULL) || !push_word(r, words, NULL))
            return deleted;
    if (require(r, n && next_integer(r) == (same ? n + 3 : 2 * n + 4)) && !deleted &&
        require(r, stream_id_compare(id, r->stream.header.last) > 0))
        record_result(r, stream_append(&r->stream, id, (struct words){words->at, words->n}));
    return deleted;
}

static void restore_node(struct restoring *r, struct word_list *names, struct word_list *words)
{
    struct loom_slice raw = rdb_read_string(&r->reader), extra;
    char digits[INT_TEXT_BYTES];
    if (!require(r, raw.len == ID_RAW_BYTES)) return;
    struct stream_id id = stream_id_from_raw(raw);
    rdb_items_begin(&r->items, &r->reader, RDB_LISTPACK);
    uint64_t left[2]; /* Numbers of live and of deleted entries that remain to be read. */
    left[0] = next_integer(r);
    left[1] = next_integer(r);
    names->n = 0;
    for (uint64_t n = next_integer(r); n && push_word(r, names, NULL);) n--;
    require(r, next_integer(r) == 0);
    while (!r->reader.rc && (left[0] || left[1]))
        require(r, left[restore_entry(r, id, names, words)]-- > 0);
    require(r, !rdb_items_next(&r->items, digits, &extra));
}

/* ---- groups --------------------------------------------------------------------------------- */

static struct stream_id read_id(struct restoring *r)
{
    uint64_t ms = rdb_read_length(&r->reader);
    return (struct stream_id){ms, rdb_read_length(&r->reader)};
}

static struct stream_id read_raw_id(struct restoring *r)
{
    return stream_id_from_raw(rdb_read_bytes(&r->reader, ID_RAW_BYTES));
}

static int64_t read_time(struct restoring *r) { return (int64_t)rdb_read_little(&r->reader, 8); }

/* restore_consumer() reads one consumer, and returns the number of pending entries that it owns. */
static uint64_t restore_consumer(struct restoring *r, const struct group *group)
{
    struct stream *s = &r->stream;
    struct loom_slice name = rdb_read_string(&r->reader);
    struct consumer consumer;
    if (r->reader.rc) return 0;
    int created = consumer_obtain(s, group, name, &consumer);
    if (!record_result(r, created) || !require(r, created)) return 0;
    consumer.state.seen_ms = read_time(r);
    consumer.state.active_ms = r->type >= RDB_STREAM_3 ? read_time(r) : consumer.state.seen_ms;
    record_result(r, consumer_save(s, group, &consumer));
    uint64_t n = rdb_read_length(&r->reader);
    for (uint64_t i = 0; i < n; i++) {
        struct delivery delivery;
        struct stream_id id = read_raw_id(r);
        if (!require(r, pending_find(s, group, id, &delivery) && !delivery.owner)) break;
        delivery.owner = consumer.state.list;
        record_result(r, pending_put(s, group, id, delivery));
    }
    return n;
}

static void restore_group(struct restoring *r)
{
    struct stream *s = &r->stream;
    struct group other, group = {.name = rdb_read_string(&r->reader)};
    group.state.last = read_id(r);
    group.state.read = r->type >= RDB_STREAM_2
                           ? (int64_t)rdb_read_length(&r->reader)
                           : stream_group_estimate_read(s, stream_edge(s, false), group.state.last);
    if (r->reader.rc || !require(r, !stream_group_find(s, group.name, &other))) return;
    record_result(r, stream_group_create(s, &group));
    uint64_t unowned = rdb_read_length(&r->reader);
    for (uint64_t i = 0; i < unowned; i++) {
        struct delivery delivery;
        struct stream_id id = read_raw_id(r);
        if (!require(r, !pending_find(s, &group, id, &delivery))) break;
        delivery.time_ms = read_time(r);
        delivery.count = rdb_read_length(&r->reader);
        record_result(r, pending_put(s, &group, id, delivery));
    }
    for (uint64_t n = rdb_read_length(&r->reader); n && !r->reader.rc; n--)
        unowned -= restore_consumer(r, &group);
    require(r, !unowned);
    if (r->type >= RDB_STREAM_5) require(r, rdb_read_length(&r->reader) == 0);
}

/* skip_producers() skips the idempotency state of XADD IDMP. That state consists of two limits, the
 * producers (each a name and its tokens with their entry IDs) and two counters. */
static void skip_producers(struct restoring *r)
{
    for (int i = 0; i < 2; i++) rdb_read_length(&r->reader);
    for (uint64_t n = rdb_read_length(&r->reader); n && !r->reader.rc; n--) {
        rdb_read_string(&r->reader);
        for (uint64_t k = rdb_read_length(&r->reader); k && !r->reader.rc; k--) {
            rdb_read_string(&r->reader);
            read_id(r);
        }
    }
    for (int i = 0; i < 2; i++) rdb_read_length(&r->reader);
}

static void restore_header(struct restoring *r)
{
    struct stream_header *header = &r->stream.header;
    require(r, rdb_read_length(&r->reader) == header->length);
    struct stream_id last = read_id(r);
    require(r, stream_id_compare(last, header->last) >= 0);
    header->last = last;
    if (r->type >= RDB_STREAM_2) {
        read_id(r); /* The first ID is skipped, because the entries determine it. */
        header->max_deleted = read_id(r);
        header->added = rdb_read_length(&r->reader);
    }
    if (require(r, header->added >= header->length)) record_result(r, stream_save(&r->stream));
}

int stream_restore(struct loom_call *call, struct loom_slice rdb)
{
    struct restoring r = {.reader = {.call = call, .rest = rdb}};
    struct word_list names = {0}, words = {0};
    r.type = rdb_read_byte(&r.reader);
    if (r.type != RDB_STREAM_1 && r.type != RDB_STREAM_2 && r.type != RDB_STREAM_3 &&
        r.type != RDB_STREAM_4 && r.type != RDB_STREAM_5)
        return LOOM_E_UNSUPPORTED;
    stream_new(&r.stream, call);
    for (uint64_t n = rdb_read_length(&r.reader); n && !r.reader.rc; n--)
        restore_node(&r, &names, &words);
    restore_header(&r);
    for (uint64_t n = rdb_read_length(&r.reader); n && !r.reader.rc; n--) restore_group(&r);
    if (r.type >= RDB_STREAM_4) skip_producers(&r);
    int rc = rdb_read_end(&r.reader);
    return rc ? rc : collection_store(&r.stream.data, 0, 0);
}
