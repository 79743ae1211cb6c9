/* This file implements DUMP and RESTORE. Payloads use Redis' RDB format (rdb.h), so values can move
 * between LoomCache and Redis.
 *
 * LOOM.RESTORE is the variant for `loomctl restore`. It also takes the internal encodings of a
 * backup (dump_plugin.c), and takes a large value in parts, each of which is a small write:
 * - APPEND continues an existing key, and replaces its expiry time.
 * - OFFSET gives the position of a part of a string. The last part comes first, so that the string
 *   is allocated once. */
#include "core/base/blob.h"
#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/command/command_api.h"
#include "core/command/normalize.h"
#include "core/store/access.h"
#include "core/store/types.h"
#include "plugins/common/pack.h"
#include "plugins/common/rdb.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/keyspace/type_call.h"

#define DUMP_SMALL_BYTES 1024u

/* ---- DUMP ----------------------------------------------------------------------------------- */

static int reply_dump(struct call *call, struct loom_slice value)
{
    size_t capacity = rdb_dump_bytes(value);
    struct blob *blob;
    char small[DUMP_SMALL_BYTES];

    if (capacity <= sizeof small) {
        reply_bulk(call->reply, small, rdb_dump(small, value));
        return 0;
    }
    blob = blob_new(capacity);
    if (blob == NULL) return LOOM_E_NOMEM;
    reply_blob(call->reply, blob, blob_data(blob), rdb_dump(blob_data(blob), value));
    blob_drop(blob);
    return 0;
}

static void dump_typed(struct call *call, const struct loom_type *type)
{
    static const char tail[RDB_TAIL_BYTES];
    struct object_buffer rdb = OBJECT_BUFFER;
    uint16_t version = 0;
    int rc = type->dump != NULL ? type_call_dump(call, type, &rdb.writer, &version)
                                : dump_plugin_value(call, type, &rdb.writer);

    if (rc == 0) {
        object_buffer_write(&rdb.writer, tail, sizeof tail);
        if (rdb.failed) call_failed(call, LOOM_E_NOMEM);
        else reply_bulk(call->reply, rdb.at, rdb_seal(rdb.at, rdb.bytes - sizeof tail, version));
    }
    mem_free(MEM_BUFFER, rdb.at);
}

static void run_dump(struct call *call)
{
    struct partition *p = call->keys[0].partition;
    loom_entry *e = partition_find(&call->keys[0], STORE_READ);
    struct value_view view;
    int rc;

    if (e == NULL) {
        reply_null(call->reply);
        return;
    }
    if (!call_is_string(e)) {
        dump_typed(call, value_type(e));
        return;
    }
    rc = value_read(p, e, &view);
    if (rc == 0) {
        rc = reply_dump(call, slice_of(view.at, view.bytes));
        value_release(&view);
    }
    if (rc != 0) call_failed(call, rc);
}

/* ---- RESTORE -------------------------------------------------------------------------------- */

struct restore {
    bool replace, absolute, has_offset;
    enum payload_use use;
    int64_t offset;
    uint64_t expires_ms;
    struct access access;
};

/* IDLETIME and FREQ affect only the replies of OBJECT. Eviction policies keep their own statistics,
 * and treat a restored key as new. */
static bool parse_usage(struct call *call, uint32_t arg, bool idle, struct access *ret)
{
    int64_t value;

    if (!call_i64(call, arg, &value)) return false;
    if (idle && value < 0) return call_error(call, "Invalid IDLETIME value, must be >= 0");
    if (!idle && (value < 0 || value > 255))
        return call_error(call, "Invalid FREQ value, must be >= 0 and <= 255");
    if (idle) ret->idle_s = (uint64_t)value;
    else ret->count = (uint8_t)value;
    return true;
}

static bool parse_options(struct call *call, struct restore *ret)
{
    bool idle = false, frequency = false;

    for (uint32_t i = 4; i < call->argc; i++) {
        struct loom_slice name = call->argv[i];
        bool has_value = i + 1 < call->argc;

        if (slice_is(name, "replace")) {
            ret->replace = true;
        } else if (slice_is(name, "absttl")) {
            ret->absolute = true;
        } else if (ret->use != PAYLOAD_OF_DUMP && slice_is(name, "append")) {
            ret->use = PAYLOAD_APPENDED;
        } else if (ret->use != PAYLOAD_OF_DUMP && has_value && slice_is(name, "offset")) {
            if (!call_i64(call, ++i, &ret->offset)) return false;
            ret->has_offset = true;
        } else if (has_value && !frequency && slice_is(name, "idletime")) {
            if (!parse_usage(call, ++i, true, &ret->access)) return false;
            idle = true;
        } else if (has_value && !idle && slice_is(name, "freq")) {
            if (!parse_usage(call, ++i, false, &ret->access)) return false;
            frequency = true;
        } else {
            return call_syntax_error(call);
        }
    }
    if (ret->offset < 0 || (ret->replace && (ret->has_offset || ret->use == PAYLOAD_APPENDED)))
        return call_syntax_error(call);
    return true;
}

static bool parse_ttl(struct call *call, struct restore *ret)
{
    int64_t ttl;

    if (!call_i64(call, 2, &ttl)) return false;
    if (ttl < 0) return call_error(call, "Invalid TTL value, must be >= 0");
    ret->expires_ms = (uint64_t)ttl;
    if (ttl == 0 || ret->absolute) return true;
    ret->expires_ms += call->now_ms;
    if (ret->expires_ms > INT64_MAX) ret->expires_ms = INT64_MAX;
    return true;
}

/* notify_restored() sends the keyspace event. Restoring a key that has already expired only deletes
 * the old value. */
static void notify_restored(const struct call *call, const struct restore *restore, bool replaced)
{
    if (call->suppress_events && !call->is_from_script) return;
    if (restore->expires_ms == 0 || restore->expires_ms > call->now_ms)
        call_notify(call, 0, LOOM_EVENT_GENERIC, "restore");
    else if (replaced) call_notify(call, 0, LOOM_EVENT_GENERIC, "del");
}

static int store_restored(struct call *call, const struct restore *restore,
                          const struct rdb_string *string)
{
    const struct store_key *key = &call->keys[0];
    struct store_put put = {.value = string->stored, .expires_ms = restore->expires_ms};
    struct blob *blob = NULL;
    int rc = 0;

    if (string->packed) {
        blob = blob_new(string->bytes);
        if (blob == NULL) return LOOM_E_NOMEM;
        rc = lzf_unpack(string->stored, blob_data(blob), string->bytes);
        if (rc != 0) goto out;
        put.value = slice_of(blob_data(blob), string->bytes);
        put.blob = blob;
    }
    put.old = partition_find(key, STORE_PEEK);
    if (put.expires_ms == 0 || put.expires_ms > call->now_ms) rc = partition_put(key, &put, NULL);
    else if (put.old != NULL) /* The key has already expired, so only the old value is deleted. */
        partition_remove(key, put.old);
    if (rc == 0) notify_restored(call, restore, put.old != NULL);
out:
    blob_drop(blob);
    return rc;
}

static void reply_restored(struct call *call, const struct restore *restore)
{
    struct partition *p = call->keys[0].partition;
    const loom_entry *e =
        p->tracks_access && p->dry_run == NULL ? partition_find(&call->keys[0], STORE_PEEK) : NULL;

    if (e != NULL) access_set(p, e, restore->access);
    reply_ok(call->reply);
}

/* finish_restored() sets the expiry time of a value that has been stored, and replies. */
static void finish_restored(struct call *call, const struct restore *restore)
{
    uint64_t expires_ms = restore->expires_ms;
    const struct store_key *key = &call->keys[0];
    bool has_expired = expires_ms != 0 && expires_ms <= call->now_ms;
    loom_entry *e = key->partition->dry_run == NULL ? partition_find(key, STORE_PEEK) : NULL;
    int rc = 0;

    if (e != NULL && !has_expired && (expires_ms != 0 || restore->use == PAYLOAD_APPENDED))
        rc = partition_expire(key, e, expires_ms, NULL);
    if (e != NULL && has_expired) partition_remove(key, e);
    if (rc == 0) notify_restored(call, restore, true);
    if (rc != 0) call_failed(call, rc);
    else reply_restored(call, restore);
}

static void restore_typed(struct call *call, const struct restore *restore)
{
    struct loom_slice rdb = slice_of(call->argv[3].data, call->argv[3].len - RDB_TAIL_BYTES);
    bool appends = restore->use == PAYLOAD_APPENDED;
    int rc = appends ? partition_reserve(&call->keys[0], rdb.len) : 0;

    if (rc != 0) call_failed(call, rc);
    else if (restore->has_offset || (appends && !rdb_is_plugin_value(rdb)))
        call_error(call, "Bad data format");
    else if (appends && partition_find(&call->keys[0], STORE_PEEK) == NULL)
        call_error(call, "no such key"); /* The reservation has evicted it. */
    else if ((rdb_is_plugin_value(rdb) ? restore_plugin_value(call, rdb, restore->use)
                                       : type_call_restore(call, rdb)) == 0)
        finish_restored(call, restore);
}

static void restore_string_part(struct call *call, const struct restore *restore,
                                struct loom_slice part)
{
    uint64_t offset = (uint64_t)restore->offset, end = offset + part.len;
    struct command_api_call api;
    struct loom_key_info info;
    char *at;

    command_api_call_begin(&api, call, EPOCH_OWN_SET);
    loom_key_stat(&api.public, 0, LOOM_LOOKUP_NOTOUCH, &info);
    int rc =
        loom_string_edit(&api.public, 0, end > info.len ? end : info.len, offset, part.len, &at);

    if (rc == 0) memcpy(at + offset, part.data, part.len);
    command_api_call_end(&api);
    if (rc == 0) finish_restored(call, restore);
}

static void restore_as(struct call *call, enum payload_use use)
{
    struct restore restore = {.use = use, .access.count = ACCESS_COUNT_NEW};
    struct rdb_string string;
    int rc;

    if (!parse_options(call, &restore)) return;
    bool appends = restore.use == PAYLOAD_APPENDED;

    if (!restore.replace && (partition_find(&call->keys[0], STORE_PEEK) != NULL) != appends) {
        if (appends) call_error(call, "no such key");
        else reply_error(call->reply, "BUSYKEY Target key name already exists.");
        return;
    }
    if (!parse_ttl(call, &restore)) return;
    if (!rdb_verify(call->argv[3])) {
        call_error(call, "DUMP payload version or checksum are wrong");
        return;
    }
    rc = rdb_parse(call->argv[3], STORE_VALUE_MAX, &string);
    if (rc == LOOM_E_UNSUPPORTED) {
        restore_typed(call, &restore);
        return;
    }
    if (rc == 0 && restore.has_offset && !string.packed) {
        restore_string_part(call, &restore, string.stored);
        return;
    }
    if (rc == 0)
        rc = appends || restore.has_offset ? LOOM_E_CORRUPT
                                           : store_restored(call, &restore, &string);
    if (rc == LOOM_E_UNSUPPORTED || rc == LOOM_E_CORRUPT) call_error(call, "Bad data format");
    else if (rc != 0) call_failed(call, rc);
    else reply_restored(call, &restore);
}

static void run_restore(struct call *call) { restore_as(call, PAYLOAD_OF_DUMP); }
static void run_loom_restore(struct call *call) { restore_as(call, PAYLOAD_OF_BACKUP); }

/* has_foreign_type() returns true if the payload's type byte means something else to its writer
 * than here. From 22 on, Redis and Valkey assign types independently. Type 22 is Valkey's here, and
 * the higher ones are Redis'. */
static bool has_foreign_type(struct loom_slice payload)
{
    enum { VALKEY_TYPE = 22, VALKEY_VERSION_MIN = 80 };
    const uint8_t type = (uint8_t)payload.data[0];
    const bool is_valkey =
        le_get(payload.data + payload.len - RDB_TAIL_BYTES, 2) >= VALKEY_VERSION_MIN;

    return is_valkey ? type > VALKEY_TYPE : type == VALKEY_TYPE;
}

/* normalize_restore() gives the payload an RDB version that every LoomCache release accepts. That
 * is safe because an encoding is the same in all versions that have it, and RESTORE validates the
 * content. A payload with a foreign type keeps its version, and is refused for it. */
static int normalize_restore(struct call *call, struct normalized *n)
{
    uint32_t key = (uint32_t)call->command->first_key;

    if (call->argc <= key + 2) return 0; /* Nothing has checked the arity of a wrapped command. */
    struct loom_slice payload = call->argv[key + 2];

    if (rdb_is_newer(payload) && !has_foreign_type(payload)) {
        n->payload = blob_new(payload.len);
        if (n->payload == NULL) return LOOM_E_NOMEM;
        payload.data = memcpy(blob_data(n->payload), payload.data, payload.len);
        rdb_seal(blob_data(n->payload), payload.len - RDB_TAIL_BYTES, 0);
        if (normalize_replace(call, n, key + 2, payload, n->payload) != 0) return LOOM_E_NOMEM;
    }
    for (uint32_t i = key + 3; i < call->argc; i++)
        if (slice_is(call->argv[i], "absttl")) return normalize_time(call, n, key + 1, 1);
    return 0;
}

/* ---- the table ------------------------------------------------------------------------------ */

static const struct loom_command_option restore_options[] = {{"replace", 0, ARG_REPLACES_KEY},
                                                             {"absttl", 0, 0},
                                                             {"idletime", 1, 0},
                                                             {"freq", 1, 0},
                                                             {"append", 0, 0},
                                                             {"offset", 1, 0},
                                                             {0}};

const struct command keyspace_dump_commands[] = {
    /* DUMP moves what the cache holds to another server, so it loads no row. */
    CMD_DEF("dump", run_dump, 2, COMMAND_READ, "generic", "2.6.0", "key",
            "Returns a value serialized in Redis' format, for use with RESTORE.", CMD_KEYS(1, 1, 1),
            .properties = LOOM_CMD_NO_LOAD | PROPERTY_RUNS_AT_FOLLOWER),
    CMD_DEF("restore", run_restore, -4,
            COMMAND_WRITE | COMMAND_GROWS | COMMAND_EXPANDS | COMMAND_NORMALIZED, "generic",
            "2.6.0",
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
            "Creates a key from a value that DUMP serialized in LoomCache or Redis.",
            CMD_KEYS(1, 1, 1), LOOM_PERMS(LOOM_PERM_WRITE),
            .acl.categories = LOOM_CATEGORY_DANGEROUS, .normalize = normalize_restore,
            .options = restore_options, .properties = LOOM_CMD_NO_VALUE_READ | PROPERTY_RESTORES),
    /* COMMAND_ADMIN would write every key to the audit log. */
    CMD_DEF(
        "loom.restore", run_loom_restore, -4,
        COMMAND_WRITE | COMMAND_GROWS | COMMAND_EXPANDS | COMMAND_NORMALIZED | COMMAND_NO_SCRIPT,
        "generic", "1.0.0", "key ttl serialized-value [REPLACE | APPEND] [ABSTTL] [OFFSET offset]",
        "Creates or continues a key from the records of a backup, for loomctl restore.",
        CMD_KEYS(1, 1, 1), LOOM_PERMS(LOOM_PERM_WRITE), .acl.categories = LOOM_CATEGORY_ADMIN,
        .acl.redis_commands = "restore", .normalize = normalize_restore, .options = restore_options,
        .properties = PROPERTY_RESTORES | PROPERTY_RESTORES_BACKUP),
    {.name = NULL},
};
