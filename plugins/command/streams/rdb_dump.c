/* This file implements DUMP of a stream. Each chunk becomes one RDB node. */
#include "plugins/command/streams/rdb.h"

/* ---- listpacks ------------------------------------------------------------------------------ */

/* A listpack writer. A listpack starts with its total size, so it is generated twice: the first
 * pass has `to` set to NULL and only measures. */
struct listpack {
    struct loom_writer *to;
    uint64_t bytes, n_items;
};
#define LISTPACK_FRAME_BYTES 7

static void put_item(struct listpack *pack, const uint8_t *head, size_t head_bytes,
                     struct loom_slice text)
{
    uint64_t bytes = head_bytes + text.len;
    size_t n_back = bytes <= 127 ? 1 : bytes < 16383 ? 2 : bytes < 2097151 ? 3 : 4;
    uint8_t back[5];
    if (bytes >= 268435455) n_back = 5;
    pack->bytes += bytes + n_back;
    pack->n_items++;
    if (!pack->to) return;
    for (size_t i = 0; i < n_back; i++)
        back[i] = (uint8_t)((bytes >> 7 * (n_back - 1 - i) & 127) | (i ? 128 : 0));
    pack->to->write(pack->to, head, head_bytes);
    if (text.len) pack->to->write(pack->to, text.data, text.len);
    pack->to->write(pack->to, back, n_back);
}

static void put_integer(struct listpack *pack, uint64_t number)
{
    uint8_t head[9] = {number < 128 ? (uint8_t)number : number <= INT16_MAX ? 0xf1 : 0xf4};
    for (size_t i = 0; i < 8; i++) head[1 + i] = (uint8_t)(number >> 8 * i);
    put_item(pack, head, number < 128 ? 1 : number <= INT16_MAX ? 3 : 9, loom_slice_of("", 0));
}

static void put_text(struct listpack *pack, struct loom_slice text)
{
    size_t n = text.len;
    uint8_t head[5] = {0xf0, (uint8_t)n, (uint8_t)(n >> 8), (uint8_t)(n >> 16), (uint8_t)(n >> 24)};
    if (n < 4096) head[0] = (uint8_t)(n < 64 ? 0x80 | n : 0xe0 | n >> 8);
    put_item(pack, head, n < 64 ? 1 : n < 4096 ? 2 : 5, text);
}

static void put_chunk(struct listpack *pack, const struct chunk *chunk)
{
    struct loom_slice rest = chunk->names, name, value;
    struct entry entry;
    put_integer(pack, chunk->live);
    put_integer(pack, 0);
    put_integer(pack, chunk->n_names);
    for (uint64_t i = 0; i < chunk->n_names; i++) put_text(pack, chunk_next_name(&rest));
    put_integer(pack, 0);
    for (rest = chunk->entries; chunk_next(chunk, &rest, &entry);) {
        uint64_t before = pack->n_items;
        struct fields fields;
        fields_begin(&fields, chunk, &entry);
        put_integer(pack, entry.own_names ? 0 : RDB_ENTRY_SAME_NAMES);
        put_integer(pack, entry.id.ms - chunk->id.ms);
        put_integer(pack, entry.id.seq - chunk->id.seq);
        if (entry.own_names) put_integer(pack, fields.left);
        while (fields_next(&fields, &name, &value)) {
            if (entry.own_names) put_text(pack, name);
            put_text(pack, value);
        }
        put_integer(pack, pack->n_items - before);
    }
}

static void dump_chunk(struct loom_writer *to, const struct chunk *chunk)
{
    struct listpack pack = {.bytes = LISTPACK_FRAME_BYTES};
    char raw[ID_RAW_BYTES];
    put_chunk(&pack, chunk);
    rdb_write_string(to, stream_id_to_raw(raw, chunk->id));
    rdb_write_length(to, pack.bytes);
    rdb_write_little(to, pack.bytes, 4);
    rdb_write_little(to, pack.n_items < UINT16_MAX ? pack.n_items : UINT16_MAX, 2);
    put_chunk(&(struct listpack){.to = to}, chunk);
    rdb_write_byte(to, 0xff);
}

/* ---- groups and the whole stream ------------------------------------------------------------ */

static void dump_id(struct loom_writer *to, struct stream_id id)
{
    rdb_write_length(to, id.ms);
    rdb_write_length(to, id.seq);
}

static void dump_pending(struct stream *s, struct loom_writer *to, uint64_t list, bool of_group)
{
    struct cursor at;
    uint64_t n = stream_list_seek(s, STREAM_PENDING, list, &at);
    for (rdb_write_length(to, n); n; n--, cursor_next(&at)) {
        struct delivery delivery;
        to->write(to, at.element.name.data, at.element.name.len);
        if (!of_group) continue;
        stream_record_read(at.element.value, &delivery, sizeof delivery);
        to->write(to, &delivery.time_ms, sizeof delivery.time_ms);
        rdb_write_length(to, delivery.count);
    }
}

static void dump_group(struct stream *s, struct loom_writer *to, const struct group *group,
                       enum rdb_stream_type type)
{
    struct cursor at;
    rdb_write_string(to, group->name);
    dump_id(to, group->state.last);
    if (type >= RDB_STREAM_2) rdb_write_length(to, (uint64_t)group->state.read);
    dump_pending(s, to, group->state.list, true);
    uint64_t n = stream_list_seek(s, STREAM_RECORDS, group->state.list, &at);
    for (rdb_write_length(to, n); n; n--, cursor_next(&at)) {
        struct consumer consumer = consumer_at(&at);
        rdb_write_string(to, consumer.name);
        to->write(to, &consumer.state.seen_ms, sizeof consumer.state.seen_ms);
        if (type >= RDB_STREAM_3)
            to->write(to, &consumer.state.active_ms, sizeof consumer.state.active_ms);
        dump_pending(s, to, consumer.state.list, false);
    }
}

/* oldest_type() returns the oldest RDB encoding that loses no information. An encoding qualifies if
 * a reader would derive the actual values for the fields that it omits. */
static enum rdb_stream_type oldest_type(struct stream *s)
{
    bool plain = s->header.added == s->header.length && stream_id_is_zero(s->header.max_deleted);
    struct stream_id first = stream_edge(s, false);
    struct cursor at, member;
    for (uint64_t n = stream_list_seek(s, STREAM_RECORDS, GROUPS_LIST, &at); n;
         n--, cursor_next(&at)) {
        struct group_state group = stream_group_at(&at).state;
        if (group.read != stream_group_estimate_read(s, first, group.last)) plain = false;
        for (uint64_t m = stream_list_seek(s, STREAM_RECORDS, group.list, &member); m;
             m--, cursor_next(&member)) {
            struct consumer_state consumer = consumer_at(&member).state;
            if (consumer.active_ms != consumer.seen_ms) return RDB_STREAM_3;
        }
    }
    return plain ? RDB_STREAM_1 : RDB_STREAM_2;
}

int stream_dump(struct loom_call *call, struct loom_writer *to)
{
    struct stream s;
    struct cursor at;
    int rc = stream_open(&s, call, 0);
    if (rc) return rc;
    enum rdb_stream_type type = oldest_type(&s);
    rdb_write_byte(to, (uint8_t)type);
    rdb_write_length(to, collection_count(&s.data, STREAM_CHUNKS));
    for (collection_seek(&s.data, STREAM_CHUNKS, 0, &at); at.valid; cursor_next(&at)) {
        struct chunk chunk;
        chunk_read(&at.element, &chunk);
        dump_chunk(to, &chunk);
    }
    rdb_write_length(to, s.header.length);
    dump_id(to, s.header.last);
    if (type >= RDB_STREAM_2) {
        dump_id(to, stream_edge(&s, false));
        dump_id(to, s.header.max_deleted);
        rdb_write_length(to, s.header.added);
    }
    uint64_t n = stream_list_seek(&s, STREAM_RECORDS, GROUPS_LIST, &at);
    for (rdb_write_length(to, n); n; n--, cursor_next(&at)) {
        struct group group = stream_group_at(&at);
        dump_group(&s, to, &group, type);
    }
    return type == RDB_STREAM_1 ? 9 : type == RDB_STREAM_2 ? 10 : 11;
}
