/* type.c - the type "hash": its fields, its encodings in Redis' RDB, and the module's table. */
#include "modules/collection/rdb_value.h"
#include "modules/hashes/hashes.h"

enum { RDB_HASH = 4, RDB_HASH_ZIPMAP = 9, RDB_HASH_ZIPLIST = 13, RDB_HASH_LISTPACK = 16 };

bool field_find(struct collection *hash, struct loom_span name, struct field *ret)
{
    bool packed = collection_is_packed(hash);

    ret->wanted.name = name;
    ret->wanted.order = packed ? 0 : collection_hash(name);
    ret->exists = packed ? collection_search(hash, 0, name, &ret->at)
                         : collection_find(hash, 0, ret->wanted.order, name, &ret->at);
    return ret->exists;
}

int field_set(struct collection *hash, struct field *field, struct loom_span value)
{
    field->wanted.value = value;
    if (collection_is_packed(hash) && !(field->exists ? cursor_value_fits(&field->at, value)
                                                      : collection_fits(hash, 0, &field->wanted))) {
        int rc = collection_unpack_hashed(hash, 0);

        if (rc != 0) return rc;
        field_find(hash, field->wanted.name, field);
    }
    return field->exists ? cursor_set_value(&field->at, value)
                         : cursor_insert(&field->at, &field->wanted);
}

void field_reply(struct loom_call *call, const struct field *field)
{
    const struct loom_span *value = &field->at.element.value;

    if (field->exists) loom_reply_bulk(call, value->at, value->bytes);
    else loom_reply_null(call);
}

static const char *hashes_encoding(struct loom_call *call)
{
    struct collection hash;

    return hashes_open(&hash, call) == 0 && collection_is_packed(&hash) ? "listpack" : "hashtable";
}

static int hashes_dump(struct loom_call *call, struct loom_writer *to)
{
    struct collection hash;
    struct cursor at;
    int rc = hashes_open(&hash, call);

    if (rc != 0) return rc;
    rdb_write_byte(to, RDB_HASH);
    rdb_write_length(to, collection_count(&hash, 0));
    for (collection_seek(&hash, 0, 0, &at); at.valid; cursor_next(&at)) {
        rdb_write_string(to, at.element.name);
        rdb_write_string(to, at.element.value);
    }
    return 1;
}

static int hashes_restore(struct loom_call *call, struct loom_span rdb)
{
    char name_digits[SPAN_DIGITS_BYTES], value_digits[SPAN_DIGITS_BYTES];
    struct rdb_reader r = {call, rdb, 0};
    struct loom_span name, value;
    struct collection hash;
    struct rdb_items items;
    struct field field;

    switch (rdb_read_byte(&r)) {
    case RDB_HASH: rdb_items_begin(&items, &r, RDB_PAIRS); break;
    case RDB_HASH_ZIPMAP: rdb_items_begin(&items, &r, RDB_ZIPMAP); break;
    case RDB_HASH_ZIPLIST: rdb_items_begin(&items, &r, RDB_ZIPLIST); break;
    case RDB_HASH_LISTPACK: rdb_items_begin(&items, &r, RDB_LISTPACK); break;
    default: return LOOM_E_UNSUPPORTED;
    }
    collection_new(&hash, call, &hashes_type);
    while (rdb_items_next(&items, name_digits, &name)) {
        if (!rdb_items_next(&items, value_digits, &value) || field_find(&hash, name, &field))
            return r.rc != 0 ? r.rc : LOOM_E_CORRUPT;
        r.rc = field_set(&hash, &field, value);
    }
    if (rdb_read_end(&r) != 0) return r.rc;
    return collection_count(&hash, 0) > 0 ? collection_store(&hash, 0, 0) : LOOM_E_CORRUPT;
}

const struct loom_type hashes_type = {COLLECTION_TYPE_FIELDS, .version = 1,
                                      .name = "hash",         .encoding = hashes_encoding,
                                      .dump = hashes_dump,    .restore = hashes_restore};

static const struct loom_command *const tables[] = {hashes_read_rows, hashes_write_rows, NULL};

const struct loom_command_ops hashes_commands = {sizeof hashes_commands, "hash", tables,
                                                 &hashes_type};
