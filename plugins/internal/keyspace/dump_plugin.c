/* This file implements DUMP and RESTORE for the data types that have no dump(). LOOM.RESTORE
 * accepts this format for every type, because `loomctl restore` builds it from the records of a
 * backup. RESTORE does not, because decode() of a collection does not check that its sequences
 * agree.
 *
 * The value is framed like a value of a Redis module, so that any RDB reader can find its end.
 * After RDB_PLUGIN_HEAD, it consists of tagged strings:
 *
 *   | id of the type | metadata | packed value, or each chunk of encode() ... | TAG_END |
 *
 * The metadata are the type's version (1 byte), 1 for an object or 0 for a packed value (1 byte),
 * and the time from loom_object_set_last_expiry() (8 bytes, little endian). */
#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/store/dry_run.h"
#include "core/store/types.h"
#include "plugins/common/pack.h"
#include "plugins/common/rdb.h"
#include "plugins/internal/common/packed_value.h"
#include "plugins/internal/common/reply_texts.h"
#include "plugins/internal/common/source_state_type.h"
#include "plugins/internal/keyspace/keyspace.h"

#define METADATA_BYTES 10u
enum { TAG_END = 0, TAG_STRING = 5 };

/* ---- DUMP ----------------------------------------------------------------------------------- */

static void put_tagged_string(struct loom_writer *to, const char *at, size_t bytes)
{
    char head[RDB_HEAD_MAX] = {TAG_STRING};

    to->write(to, head, 1 + rdb_put_length(head + 1, bytes));
    to->write(to, at, bytes);
}

static int dump_chunks(const struct object *object, struct loom_writer *to)
{
    struct object_buffer chunk = OBJECT_BUFFER;
    uint64_t cursor = 0;

    do {
        chunk.bytes = 0;
        object->type->encode(object->data, &cursor, &chunk.writer);
        put_tagged_string(to, chunk.at, chunk.bytes);
    } while (cursor != 0 && !chunk.failed);
    mem_free(MEM_BUFFER, chunk.at);
    return chunk.failed ? LOOM_E_NOMEM : 0;
}

int dump_plugin_encode(const struct loom_type *type, const struct object *object,
                       struct loom_slice packed, struct loom_writer *to)
{
    char metadata[METADATA_BYTES] = {(char)type->version, object != NULL};
    int rc = 0;

    le_put(metadata + 2, object != NULL ? object->ends_ms : 0, 8);
    to->write(to, RDB_PLUGIN_HEAD, RDB_PLUGIN_HEAD_BYTES - 1);
    put_tagged_string(to, types_id(type).data, types_id(type).len);
    put_tagged_string(to, metadata, sizeof metadata);
    if (object != NULL) rc = dump_chunks(object, to);
    else put_tagged_string(to, packed.data, packed.len);
    to->write(to, &(char){TAG_END}, 1);
    return rc;
}

int dump_plugin_value(struct call *call, const struct loom_type *type, struct loom_writer *to)
{
    loom_entry *e = partition_find(&call->keys[0], STORE_PEEK);
    const struct object *object = entry_type(e) == ENTRY_TYPE_OBJECT ? object_of(e) : NULL;
    struct value_view view;
    int rc;

    if (object == NULL && type->validate == NULL) {
        call_error(call, REPLY_CANNOT_DUMP "%s: %s", type->name,
                   strcmp(type->name, SOURCE_STATE_TYPE) == 0 ? SOURCE_STATE_IS_PRIVATE
                                                              : DUMP_NEEDS_VALIDATE);
        return LOOM_E_UNSUPPORTED;
    }
    if (object != NULL) {
        rc = dump_plugin_encode(type, object, slice_of(NULL, 0), to);
    } else if ((rc = value_read(call->keys[0].partition, e, &view)) == 0) {
        rc = dump_plugin_encode(type, NULL, slice_of(view.at, view.bytes), to);
        value_release(&view);
    }
    if (rc != 0) call_failed(call, rc);
    return rc;
}

/* ---- RESTORE -------------------------------------------------------------------------------- */

static bool take_tagged_string(struct loom_slice *rest, struct loom_slice *ret)
{
    struct rdb_string string;

    if (rest->len == 0 || rest->data[0] != TAG_STRING) return false;
    *rest = slice_of(rest->data + 1, rest->len - 1);
    if (rdb_take(rest, STORE_VALUE_MAX, &string) != 0 || string.packed ||
        string.stored.data == string.digits)
        return false;
    *ret = string.stored;
    return true;
}

static bool is_end_tag(struct loom_slice rest) { return rest.len == 1 && rest.data[0] == TAG_END; }

static int restore_packed_value(struct loom_call *c, const struct loom_type *type,
                                struct loom_slice rest)
{
    struct loom_slice value;

    if (!take_tagged_string(&rest, &value) || !is_end_tag(rest) || type->validate == NULL ||
        !types_accept_packed(type, value))
        return LOOM_E_CORRUPT;
    int rc = loom_key_reserve(c, 0, value.len);

    return rc != 0 ? rc : loom_value_set(c, 0, type, value, 0);
}

/* An object may be far larger than its encoding, so a dry run decodes it too. */
static int restore_chunks(struct command_api_call *api, const struct loom_type *type,
                          struct loom_slice rest, uint64_t ends_ms)
{
    struct loom_call *c = &api->public;
    struct loom_object object;
    struct loom_slice chunk;

    if (type->object_size == 0 || ends_ms > INT64_MAX) return LOOM_E_CORRUPT;
    api->build_max_bytes = dry_run_value_max(&api->call->keys[0]);
    int rc = loom_object_new(c, type, &object);

    if (rc != 0) return rc;
    do {
        if (!take_tagged_string(&rest, &chunk)) return LOOM_E_CORRUPT;
        rc = type->decode(object.data, object.heap, chunk);
    } while (rc == 0 && !is_end_tag(rest));
    if (rc == LOOM_E_NOMEM) return loom_reply_nomem(c);
    if (rc == 0) rc = loom_key_reserve(c, 0, api->held_objects->heap_bytes);
    if (rc == 0) rc = loom_object_store(c, 0, object, 0);
    return rc == 0 && ends_ms != 0 ? loom_object_set_last_expiry(c, 0, ends_ms) : rc;
}

/* Only the bundled types record their edits in decode(). */
static int append_chunks(struct command_api_call *api, const struct loom_type *type,
                         struct loom_slice rest, uint64_t ends_ms)
{
    struct loom_call *c = &api->public;
    struct loom_value value;
    struct loom_object object;
    struct loom_slice chunk;
    int rc = loom_value_get(c, 0, type, &value);

    if (rc != 0) return rc;
    if (value.object == NULL || ends_ms > INT64_MAX ||
        command_api_set_of_type(type) != EPOCH_OWN_SET)
        return LOOM_E_CORRUPT;
    if ((rc = loom_object_modify(c, 0, &object)) != 0) return rc;
    while (rc == 0 && !is_end_tag(rest))
        rc = take_tagged_string(&rest, &chunk) ? type->decode(object.data, object.heap, chunk)
                                               : LOOM_E_CORRUPT;
    if (rc == 0) return loom_object_set_last_expiry(c, 0, ends_ms);
    loom_key_delete(c, 0); /* A retry must not add the first chunks a second time. */
    return rc == LOOM_E_NOMEM ? loom_reply_nomem(c) : rc;
}

/* is_type_active() returns true if every member has a command of the type, and so has the type. */
static bool is_type_active(const struct call *call, const struct loom_type *type)
{
    for (size_t i = command_count(); i-- > 0;)
        if (command_at(i)->type == type &&
            command_is_active(command_at(i), command_api_epochs(call)))
            return true;
    return false;
}

int restore_plugin_value(struct call *call, struct loom_slice rdb, enum payload_use use)
{
    const size_t first_tag = RDB_PLUGIN_HEAD_BYTES - 1;
    struct loom_slice rest = slice_of(rdb.data + first_tag, rdb.len - first_tag), name, metadata;
    struct command_api_call api;

    if (!take_tagged_string(&rest, &name) || !take_tagged_string(&rest, &metadata) ||
        metadata.len != METADATA_BYTES) {
        call_error(call, "Bad data format");
        return LOOM_E_CORRUPT;
    }
    const struct loom_type *type = types_find_id(name);
    unsigned version = (uint8_t)metadata.data[0];

    if (type == NULL || (type->dump != NULL && use == PAYLOAD_OF_DUMP) || version > type->version) {
        call_error(call,
                   "Bad data format: no loaded plugin reads version %u of the type '%.*s'. "
                   "Load the plugin that wrote the value",
                   version, CMD_SHOWN(name, TYPES_ID_MAX));
        return LOOM_E_UNSUPPORTED;
    }
    if (slice_equal_text(name, SOURCE_STATE_TYPE)) {
        call_error(call, SOURCE_STATE_IS_PRIVATE);
        return LOOM_E_UNSUPPORTED;
    }
    if (!is_type_active(call, type)) {
        reply_error(call->reply, COMMAND_TOO_NEW);
        return LOOM_E_STATE;
    }
    command_api_call_begin(&api, call, command_api_set_of_type(type));
    uint64_t ends_ms = le_get(metadata.data + 2, 8);
    int rc = use == PAYLOAD_APPENDED ? append_chunks(&api, type, rest, ends_ms)
             : metadata.data[1] != 0 ? restore_chunks(&api, type, rest, ends_ms)
                                     : restore_packed_value(&api.public, type, rest);

    command_api_call_end(&api);
    if (rc != 0 && !api.failed) call_error(call, "Bad data format");
    return rc;
}
