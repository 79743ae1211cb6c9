/* This file defines the type "set": adding and iterating over members, DUMP and RESTORE in Redis'
 * RDB encodings, and the plugin's command tables. */
#include "plugins/command/common/rdb_value.h"
#include "plugins/command/common/scan.h"
#include "plugins/command/sets/sets.h"

#define INTSET_MEMBERS 512 /* This is Redis' default for set-max-intset-entries. */

enum { RDB_SET = 2, RDB_SET_INTSET = 11, RDB_SET_LISTPACK = 20 };

/* ---- members -------------------------------------------------------------------------------- */

/* numbers_to_names() converts the integers of a packed set to names. Both forms of 128 integers fit
 * into the packed form at the same time. */
static int numbers_to_names(struct collection *set)
{
    struct member member;
    int rc = 0;

    for (uint64_t i = 0; rc == 0 && collection_seek(set, SET_NUMBERS, i, &member.at); i++) {
        member.text = slice_from_int(member.digits, scan_number_of(member.at.element.order));
        rc = collection_append(set, SET_NAMES, &(struct element){.name = member.text});
    }
    collection_seek(set, SET_NUMBERS, 0, &member.at);
    return rc != 0 ? rc : cursor_remove(&member.at, UINT64_MAX);
}

static int names_to_tree(struct collection *set)
{
    struct element element;
    struct cursor at, insert_at;
    int64_t number;
    int rc = collection_unpack_hashed(set, SET_NAMES);

    for (uint64_t rank = 0; rc == 0 && collection_seek(set, SET_NAMES, rank, &at);) {
        if (!slice_to_int(at.element.name, &number)) {
            rank++;
            continue;
        }
        if (!set_locate(set, at.element.name, &element, &insert_at))
            rc = cursor_insert(&insert_at, &element);
        collection_seek(set, SET_NAMES, rank, &at);
        if (rc == 0) rc = cursor_remove(&at, 1);
    }
    return rc;
}

int set_add(struct collection *set, struct loom_slice member)
{
    struct element element;
    struct cursor at;
    int rc = 0;

    if (set_locate(set, member, &element, &at)) return 0;
    /* The new member is stored as a name. */
    if (collection_is_packed(set) && element.name.len == member.len) {
        bool had_numbers = collection_count(set, SET_NUMBERS) > 0;

        if (had_numbers) rc = numbers_to_names(set);
        if (rc == 0 && !collection_fits(set, SET_NAMES, &element)) rc = names_to_tree(set);
        if (rc != 0) return rc;
        if (had_numbers || !collection_is_packed(set)) set_locate(set, member, &element, &at);
    }
    rc = cursor_insert(&at, &element);
    return rc != 0 ? rc : 1;
}

static bool member_load(struct member *member)
{
    const struct element *element = &member->at.element;

    if (!member->at.valid) return false;
    member->text = member->is_number
                       ? slice_from_int(member->digits, scan_number_of(element->order))
                       : element->name;
    return true;
}

bool member_seek(struct collection *set, uint64_t rank, struct member *ret)
{
    uint64_t names = collection_count(set, SET_NAMES);

    ret->is_number = rank >= names;
    if (ret->is_number) collection_seek(set, SET_NUMBERS, rank - names, &ret->at);
    else collection_seek(set, SET_NAMES, rank, &ret->at);
    return member_load(ret);
}

bool member_next(struct collection *set, struct member *member)
{
    if (cursor_next(&member->at) || member->is_number) return member_load(member);
    return member_seek(set, member->at.rank, member);
}

void set_reply(struct collection *set, bool may_stop)
{
    struct member member;

    loom_reply_set(set->call, set_size(set));
    for (bool more = member_seek(set, 0, &member); more; more = member_next(set, &member)) {
        if (may_stop && loom_reply_is_full(set->call)) return;
        loom_reply_bulk(set->call, member.text.data, member.text.len);
    }
}

/* ---- the type ------------------------------------------------------------------------------- */

static const char *set_encoding(struct loom_call *call)
{
    struct collection set;

    if (set_open(&set, call, 0) != 0) return "hashtable";
    if (collection_count(&set, SET_NAMES) == 0 && set_size(&set) <= INTSET_MEMBERS) return "intset";
    return collection_is_packed(&set) ? "listpack" : "hashtable";
}

static int set_dump(struct loom_call *call, struct loom_writer *to)
{
    struct collection set;
    struct member member;
    int rc = set_open(&set, call, 0);

    if (rc != 0) return rc;
    rdb_write_byte(to, RDB_SET);
    rdb_write_length(to, set_size(&set));
    for (bool more = member_seek(&set, 0, &member); more; more = member_next(&set, &member))
        rdb_write_string(to, member.text);
    return 1;
}

static int set_restore(struct loom_call *call, struct loom_slice rdb)
{
    struct rdb_reader r = {call, rdb, 0};
    char digits[INT_TEXT_BYTES];
    struct collection set;
    struct rdb_items items;
    struct loom_slice member;

    switch (rdb_read_byte(&r)) {
    case RDB_SET: rdb_items_begin(&items, &r, RDB_STRINGS); break;
    case RDB_SET_INTSET: rdb_items_begin(&items, &r, RDB_INTSET); break;
    case RDB_SET_LISTPACK: rdb_items_begin(&items, &r, RDB_LISTPACK); break;
    default: return LOOM_E_UNSUPPORTED;
    }
    collection_new(&set, call, &set_type);
    while (rdb_items_next(&items, digits, &member)) {
        int added = set_add(&set, member);

        if (added != 1) return added < 0 ? added : LOOM_E_CORRUPT;
    }
    if (rdb_read_end(&r) != 0) return r.rc;
    return set_size(&set) > 0 ? collection_store(&set, 0, 0) : LOOM_E_CORRUPT;
}

static uint64_t set_count_elements(const void *object, struct loom_slice packed)
{
    struct collection set;

    collection_of_value(&set, object, packed);
    return set_size(&set);
}

const struct loom_type set_type = {COLLECTION_TYPE_FIELDS,
                                   .version = SET_LAYOUT_VERSION,
                                   .name = SET_TYPE_NAME,
                                   .encoding = set_encoding,
                                   .dump = set_dump,
                                   .restore = set_restore,
                                   .count_elements = set_count_elements};

static const struct loom_command *const tables[] = {set_member_defs, set_algebra_defs, NULL};

const struct loom_command_ops sets_commands = {
    .struct_size = sizeof sets_commands, LOOM_COMMANDS(tables), .type = &set_type, .group = "set"};
