/* This file defines the type "hash", its DUMP and RESTORE in Redis' RDB encodings, and the plugin's
 * command tables. */
#include "plugins/command/common/rdb_value.h"
#include "plugins/command/hashes/hashes.h"

enum {
    RDB_HASH = 4,
    RDB_HASH_ZIPMAP = 9,
    RDB_HASH_ZIPLIST = 13,
    RDB_HASH_LISTPACK = 16,
    /* Valkey 9 stores each field as name, value and an 8-byte expiry time (-1 for none). Only
     * release candidates of Redis 7.4 used this type number differently. */
    RDB_HASH_VALKEY = 22,
    /* Both encodings of Redis 7.4 start with the earliest expiry time. The first then stores each
     * field as 1 + its distance from that time (0 for none), name and value. The second has a
     * listpack of name, value and expiry time (0 for none). */
    RDB_HASH_METADATA = 24,
    RDB_HASH_LISTPACK_EX = 25
};
#define RDB_VERSION_REDIS_7_4 12
#define RDB_VERSION_VALKEY_9 80
#define RDB_NO_TIME UINT64_MAX

static const char *hashes_encoding(struct loom_call *call)
{
    struct hash hash;

    return hashes_open(&hash, call) == 0 && collection_is_packed(&hash.all) ? "listpack"
                                                                            : "hashtable";
}

static int hashes_dump(struct loom_call *call, struct loom_writer *to)
{
    struct hash hash;
    struct cursor at;
    int rc = hashes_open(&hash, call);

    if (rc != 0) return rc;
    uint64_t n_expired = hashes_expired(&hash);
    bool with_times = collection_seek(&hash.all, HASH_QUEUE, n_expired, &at);
    bool is_file = call->argc > 2;
    bool for_redis =
        with_times && is_file && loom_slice_equal(call->argv[2], loom_slice_of("redis", 5));
    /* A file has the times of the system clock. */
    uint64_t skew_ms = is_file ? (uint64_t)loom_clock_skew_ms(call) : 0;
    uint64_t earliest_ms = with_times ? at.element.order : 0;

    rdb_write_byte(to, for_redis ? RDB_HASH_METADATA : with_times ? RDB_HASH_VALKEY : RDB_HASH);
    if (for_redis) rdb_write_little(to, earliest_ms - skew_ms, 8);
    rdb_write_length(to, hashes_count(&hash));
    for (collection_seek(&hash.all, HASH_VALUES, 0, &at); at.valid; cursor_next(&at)) {
        uint64_t ms = hash.has_times ? hashes_time_of(&hash.all, &at.element) : 0;

        if (ms != 0 && ms <= call->now_ms) continue;
        if (for_redis) rdb_write_length(to, ms != 0 ? ms - earliest_ms + 1 : 0);
        rdb_write_string(to, at.element.name);
        rdb_write_string(to, at.element.value);
        if (with_times && !for_redis) rdb_write_little(to, ms != 0 ? ms - skew_ms : RDB_NO_TIME, 8);
    }
    return for_redis ? RDB_VERSION_REDIS_7_4 : with_times ? RDB_VERSION_VALKEY_9 : 1;
}

/* The state of a RESTORE, which reads a payload into a new hash. */
struct restoring {
    struct rdb_reader reader;
    struct hash hash;
    uint64_t n_read;
};

/* restore_field() adds one field from the payload, unless the field has already expired. */
static void restore_field(struct restoring *s, struct loom_slice name, struct loom_slice value,
                          uint64_t ms)
{
    struct field field;

    if (s->reader.rc != 0) return;
    s->n_read++;
    if ((ms != RDB_NO_TIME && ms > INT64_MAX) || field_find(&s->hash, name, &field))
        s->reader.rc = LOOM_E_CORRUPT;
    else if (ms > s->reader.call->now_ms)
        s->reader.rc = field_set(&s->hash, &field, &value, ms == RDB_NO_TIME ? 0 : ms);
}

static void restore_items(struct restoring *s, enum rdb_container kind, bool with_times)
{
    char digits[3][INT_TEXT_BYTES];
    struct loom_slice name, value, time;
    struct rdb_items items;

    rdb_items_begin(&items, &s->reader, kind);
    while (rdb_items_next(&items, digits[0], &name)) {
        int64_t ms = 0;

        if (!rdb_items_next(&items, digits[1], &value) ||
            (with_times &&
             !(rdb_items_next(&items, digits[2], &time) && slice_to_int(time, &ms) && ms >= 0))) {
            if (s->reader.rc == 0) s->reader.rc = LOOM_E_CORRUPT;
            return;
        }
        restore_field(s, name, value, ms != 0 ? (uint64_t)ms : RDB_NO_TIME);
    }
}

static void restore_table(struct restoring *s, bool of_valkey)
{
    struct rdb_reader *r = &s->reader;
    uint64_t earliest_ms = of_valkey ? 0 : rdb_read_little(r, 8);

    for (uint64_t n = rdb_read_length(r); n > 0 && r->rc == 0; n--) {
        uint64_t distance = of_valkey ? 0 : rdb_read_length(r);
        struct loom_slice name = rdb_read_string(r), value = rdb_read_string(r);

        if (of_valkey) restore_field(s, name, value, rdb_read_little(r, 8));
        else if (distance == 0) restore_field(s, name, value, RDB_NO_TIME);
        else if ((distance | earliest_ms) <= INT64_MAX)
            restore_field(s, name, value, earliest_ms + distance - 1);
        else if (r->rc == 0) r->rc = LOOM_E_CORRUPT;
    }
}

static int hashes_restore(struct loom_call *call, struct loom_slice rdb)
{
    struct restoring s = {.reader = {call, rdb, 0}, .hash.is_new = true};

    collection_new(&s.hash.all, call, &hashes_type);
    switch (rdb_read_byte(&s.reader)) {
    case RDB_HASH: restore_items(&s, RDB_PAIRS, false); break;
    case RDB_HASH_ZIPMAP: restore_items(&s, RDB_ZIPMAP, false); break;
    case RDB_HASH_ZIPLIST: restore_items(&s, RDB_ZIPLIST, false); break;
    case RDB_HASH_LISTPACK: restore_items(&s, RDB_LISTPACK, false); break;
    case RDB_HASH_VALKEY: restore_table(&s, true); break;
    case RDB_HASH_METADATA: restore_table(&s, false); break;
    case RDB_HASH_LISTPACK_EX:
        rdb_read_little(&s.reader, 8); /* Skip the earliest expiry time. */
        restore_items(&s, RDB_LISTPACK, true);
        break;
    default: return LOOM_E_UNSUPPORTED;
    }
    if (rdb_read_end(&s.reader) != 0) return s.reader.rc;
    return s.n_read > 0 ? hashes_commit(&s.hash, collection_store(&s.hash.all, 0, 0))
                        : LOOM_E_CORRUPT;
}

const struct loom_type hashes_type = {COLLECTION_TYPE_FIELDS,
                                      .version = 1,
                                      .name = "hash",
                                      .encoding = hashes_encoding,
                                      .dump = hashes_dump,
                                      .restore = hashes_restore,
                                      .next_expiry_ms = hashes_next_expiry_ms,
                                      .count_expired = hashes_count_expired,
                                      .remove_expired = hashes_remove_expired,
                                      .expiry_event = "hexpired",
                                      .expiry_event_class = LOOM_EVENT_HASH,
                                      .count_elements = collection_count_first};

static const struct loom_command *const tables[] = {hashes_read_defs, hashes_write_defs,
                                                    hashes_expire_defs, NULL};

const struct loom_command_ops hashes_commands = {.struct_size = sizeof hashes_commands,
                                                 LOOM_COMMANDS(tables),
                                                 .type = &hashes_type,
                                                 .group = "hash"};
