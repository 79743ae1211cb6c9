/* This file defines the type "list", its DUMP and RESTORE in Redis' RDB encodings, and the plugin's
 * command tables. */
#include "plugins/command/common/rdb_value.h"
#include "plugins/command/lists/lists.h"

enum { RDB_LIST = 1, RDB_LIST_ZIPLIST = 10, RDB_LIST_QUICKLIST = 14, RDB_LIST_QUICKLIST_2 = 18 };
enum { NODE_PLAIN = 1, NODE_PACKED = 2 }; /* The node kinds of RDB_LIST_QUICKLIST_2. */

static const char *list_encoding(struct loom_call *call)
{
    struct collection list;

    return list_open(&list, call, 0) == 0 && collection_is_packed(&list) ? "listpack" : "quicklist";
}

static int list_dump(struct loom_call *call, struct loom_writer *to)
{
    struct collection list;
    struct cursor at;
    int rc = list_open(&list, call, 0);

    if (rc != 0) return rc;
    rdb_write_byte(to, RDB_LIST);
    rdb_write_length(to, list_length(&list));
    for (collection_seek(&list, 0, 0, &at); at.valid; cursor_next(&at))
        rdb_write_string(to, at.element.value);
    return 1;
}

static void restore_element(struct collection *list, struct rdb_reader *r, struct loom_slice value)
{
    if (r->rc == 0) r->rc = collection_append(list, 0, &(struct element){.value = value});
}

static void restore_items(struct collection *list, struct rdb_reader *r, enum rdb_container kind)
{
    char digits[INT_TEXT_BYTES];
    struct rdb_items items;
    struct loom_slice value;

    rdb_items_begin(&items, r, kind);
    while (rdb_items_next(&items, digits, &value)) restore_element(list, r, value);
}

static void restore_nodes(struct collection *list, struct rdb_reader *r, bool listpacks)
{
    for (uint64_t n = rdb_read_length(r); n > 0 && r->rc == 0; n--) {
        uint64_t kind = listpacks ? rdb_read_length(r) : NODE_PACKED;

        if (kind == NODE_PACKED) restore_items(list, r, listpacks ? RDB_LISTPACK : RDB_ZIPLIST);
        else if (kind == NODE_PLAIN) restore_element(list, r, rdb_read_string(r));
        else r->rc = LOOM_E_CORRUPT;
    }
}

static int list_restore(struct loom_call *call, struct loom_slice rdb)
{
    struct rdb_reader r = {call, rdb, 0};
    struct collection list;

    collection_new(&list, call, &list_type);
    switch (rdb_read_byte(&r)) {
    case RDB_LIST: restore_items(&list, &r, RDB_STRINGS); break;
    case RDB_LIST_ZIPLIST: restore_items(&list, &r, RDB_ZIPLIST); break;
    case RDB_LIST_QUICKLIST: restore_nodes(&list, &r, false); break;
    case RDB_LIST_QUICKLIST_2: restore_nodes(&list, &r, true); break;
    default: return LOOM_E_UNSUPPORTED;
    }
    if (rdb_read_end(&r) != 0) return r.rc;
    return list_length(&list) > 0 ? collection_store(&list, 0, 0) : LOOM_E_CORRUPT;
}

const struct loom_type list_type = {COLLECTION_TYPE_FIELDS,
                                    .version = 1,
                                    .count_elements = collection_count_first,
                                    .name = "list",
                                    .encoding = list_encoding,
                                    .dump = list_dump,
                                    .restore = list_restore};

static const struct loom_command *const tables[] = {list_push_pop_defs, list_index_defs, NULL};

const struct loom_command_ops lists_commands = {.struct_size = sizeof lists_commands,
                                                LOOM_COMMANDS(tables),
                                                .type = &list_type,
                                                .group = "list"};
