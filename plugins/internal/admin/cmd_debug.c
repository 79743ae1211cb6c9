/* This file implements the subcommands of DEBUG that the test suites of Redis and its client
 * libraries use. None of them can crash the node. DEBUG SLEEP blocks one I/O thread for at most a
 * minute. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <loomcache/args.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/command/unit.h"
#include "core/server/cmd_defs.h"
#include "core/server/server.h"
#include "core/store/types.h"
#include "plugins/common/glob.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/keyspace/keyspace.h"

#define SLEEP_MAX_S 60
#define SLEEP_SLICE_MS 50 /* A shutdown ends the sleep within this time. */
#define STRINGMATCH_MAX (16u << 20)

static void run_sleep(struct call *call)
{
    long double seconds;
    struct timespec slice = {0, SLEEP_SLICE_MS * 1000000L};

    if (!loom_slice_to_long_double(call->argv[2], &seconds) || seconds < 0 ||
        seconds > SLEEP_MAX_S) {
        call_error(call, "invalid duration for DEBUG SLEEP: expected 0 to %d seconds", SLEEP_MAX_S);
        return;
    }
    for (int64_t left_ms = (int64_t)(seconds * 1000); left_ms > 0; left_ms -= SLEEP_SLICE_MS) {
        if (__atomic_load_n(&server_of(call)->stopping, __ATOMIC_RELAXED)) break;
        if (left_ms < SLEEP_SLICE_MS) slice.tv_nsec = (long)left_ms * 1000000L;
        nanosleep(&slice, NULL);
    }
    reply_ok(call->reply);
}

static void run_active_expire(struct call *call)
{
    int64_t on;

    if (!call_i64(call, 2, &on)) return;
    STORE_RELAXED(server_of(call)->expire_paused, on == 0);
    reply_ok(call->reply);
}

static void run_object(struct call *call)
{
    loom_entry *e = partition_find(&call->keys[0], STORE_PEEK);
    const char *encoding;
    char line[160];

    if (e == NULL) {
        call_error(call, "no such key");
        return;
    }
    encoding = command_encoding(call, e);
    if (encoding == NULL) return;
    snprintf(line, sizeof line, "Value at:%p refcount:1 encoding:%s serializedlength:%" PRIu64,
             (void *)e, encoding, value_bytes(e));
    reply_simple(call->reply, line);
}

static void run_stringmatch(struct call *call)
{
    int64_t bytes;
    char *text;

    if (!call_i64(call, 2, &bytes)) return;
    if (bytes < 0 || bytes > (int64_t)STRINGMATCH_MAX) {
        call_error(call, "invalid length for DEBUG STRINGMATCH-LEN: expected at most %u",
                   STRINGMATCH_MAX);
        return;
    }
    text = mem_alloc(MEM_BUFFER, (size_t)bytes);
    if (text == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    memset(text, 'a', (size_t)bytes);
    struct glob *glob = glob_compile(call->argv[3], (size_t)bytes, false);

    if (glob == NULL) call_failed(call, LOOM_E_NOMEM);
    else reply_int(call->reply, glob_match(glob, slice_of(text, (size_t)bytes)));
    glob_free(glob);
    mem_free(MEM_BUFFER, text);
}

static void run_error(struct call *call)
{
    reply_error(call->reply, "%.*s", CMD_SHOWN(call->argv[2], 480));
}

static void run_reload(struct call *call)
{
    if (server_of(call)->wal_node != NULL)
        call_error(call,
                   "DEBUG RELOAD is not supported: restart the node to load its data from disk");
    else
        call_error(
            call, "DEBUG RELOAD is not supported: persistence is off, so there is no data to load");
}

/* ---- DIGEST ---------------------------------------------------------------------------------- */

/* The digest has 160 bits. It is the XOR of one hash per key, so it does not depend on the order of
 * the keys. */
struct digest {
    uint64_t words[3];
    int failed;                /* A LOOM_E_* code if a value could not be read. */
    int8_t logical[STORE_DBS]; /* The logical number of each physical database. */
    struct partition *partition;
};

static int digest_value(struct partition *p, loom_entry *e, uint64_t ret[3])
{
    int rc = 0;

    for (uint64_t i = 0; rc == 0 && i < 3; i++) rc = value_hash(p, e, i + 1, &ret[i]);
    return rc;
}

static void digest_entry(void *arg, loom_entry *e)
{
    struct digest *digest = arg;
    uint64_t value[3], mixed[3];
    int rc = digest_value(digest->partition, e, value);
    uint8_t db = (uint8_t)digest->logical[loom_entry_db(e)];

    if (rc != 0) digest->failed = rc;
    for (uint64_t i = 0; rc == 0 && i < 3; i++) {
        mixed[0] = hash_key(loom_entry_key(e), e->key_bytes, db, i + 1);
        mixed[1] = value[i];
        mixed[2] = loom_entry_expires_ms(e) != 0;
        digest->words[i] ^= hash_key(mixed, sizeof mixed, 0, i + 1);
    }
}

static void digest_print(const uint64_t words[3], char ret[41])
{
    snprintf(ret, 41, "%016" PRIx64 "%016" PRIx64 "%08" PRIx32, words[0], words[1],
             (uint32_t)words[2]);
}

static void reply_digest(struct call *call)
{
    struct digest digest = {0};
    char text[41];

    for (uint8_t db = 0; db < STORE_DBS; db++)
        digest.logical[store_db(call->store, db)] = (int8_t)db;
    for (uint32_t i = call_first(call); i < call_end(call); i++) {
        struct partition *p = store_partition(call->store, i);
        uint64_t cursor = 0;

        digest.partition = p;
        call_lock(call, p);
        do cursor = partition_scan(p, -1, cursor, digest_entry, &digest);
        while (cursor != 0 && !unit_charge(UNIT_POLL_BYTES / 64));
        call_unlock(call, p);
    }
    digest_print(digest.words, text);
    if (digest.failed != 0) call_failed(call, digest.failed);
    else reply_simple(call->reply, text);
}

static void run_digest(struct call *call) { call_lock_all(call, reply_digest); }

static void run_digest_value(struct call *call)
{
    size_t before = call->reply->bytes;
    char text[41];

    reply_array(call->reply, call->n_keys);
    for (uint32_t i = 0; i < call->n_keys && !unit_charge(UNIT_POLL_BYTES); i++) {
        loom_entry *e = partition_find(&call->keys[i], STORE_PEEK);
        uint64_t words[3] = {0};
        int rc = e != NULL ? digest_value(call->keys[i].partition, e, words) : 0;

        if (rc != 0) {
            reply_rewind(call->reply, before);
            call_failed(call, rc);
            return;
        }
        digest_print(words, text);
        reply_simple(call->reply, text);
    }
}

/* ---- PROTOCOL -------------------------------------------------------------------------------- */

/* The values are the same as in Redis, because the parser tests of client libraries expect them. */
static void run_protocol(struct call *call)
{
    struct loom_slice type = call->argv[2];
    struct reply *reply = call->reply;

    if (slice_is(type, "string")) reply_text(reply, "Hello World");
    else if (slice_is(type, "integer")) reply_int(reply, 12345);
    else if (slice_is(type, "double")) reply_double(reply, 3.141);
    else if (slice_is(type, "null")) reply_null(reply);
    else if (slice_is(type, "true")) reply_bool(reply, true);
    else if (slice_is(type, "false")) reply_bool(reply, false);
    else if (slice_is(type, "bignum"))
        reply_big_number(reply, slice_of_text("1234567999999999999999999999999999999"));
    else if (slice_is(type, "verbatim"))
        reply_verbatim(reply, "txt", slice_of("This is a verbatim\nstring", 25));
    else if (slice_is(type, "array") || slice_is(type, "set")) {
        if (slice_is(type, "set")) reply_set(reply, 3);
        else reply_array(reply, 3);
        for (int i = 0; i < 3; i++) reply_int(reply, i);
    } else if (slice_is(type, "map")) {
        reply_map(reply, 3);
        for (int i = 0; i < 3; i++) {
            reply_int(reply, i);
            reply_bool(reply, i == 1);
        }
    } else {
        call_error(call, "Wrong protocol type name. Please use one of the following: "
                         "string|integer|double|null|true|false|bignum|verbatim|array|set|map");
    }
}

/* ---- the table ------------------------------------------------------------------------------- */

#define SUBCOMMAND(name, run, arity, flags, syntax, summary)                                       \
    CMD_DEF("debug|" name, run, arity, COMMAND_ADMIN | COMMAND_LOADING | (flags), "server",        \
            "1.0.0", syntax, summary)
#define KEY_SUBCOMMAND(name_, run_, arity_, last_, syntax_, summary_)                              \
    CMD_DEF("debug|" name_, run_, arity_, COMMAND_ADMIN | COMMAND_INSPECTS, "server", "1.0.0",     \
            syntax_, summary_, CMD_KEYS(2, last_, 1))

const struct command debug_subcommands[] = {
    SUBCOMMAND(
        "digest", run_digest, 2, COMMAND_OWN_LOCKS | COMMAND_INSPECTS, "",
        "Returns a digest of all keys, their values and whether they expire, as 40 hex digits."),
    KEY_SUBCOMMAND("digest-value", run_digest_value, -3, -1, "key [key ...]",
                   "Returns a digest of each given key's value."),
    SUBCOMMAND("error", run_error, 3, 0, "message", "Returns the given message as an error."),
    SUBCOMMAND("help", cmd_help, 2, 0, "", "Lists the subcommands."),
    KEY_SUBCOMMAND("object", run_object, 3, 2, "key",
                   "Returns internal information about a value."),
    SUBCOMMAND("protocol", run_protocol, 3, 0, "type",
               "Returns an example of the given RESP type."),
    SUBCOMMAND("reload", run_reload, -2, 0, "[option ...]",
               "Not supported. Restart the node instead."),
    SUBCOMMAND("set-active-expire", run_active_expire, 3, 0, "<0 | 1>",
               "Turns the background removal of expired keys on or off."),
    SUBCOMMAND("sleep", run_sleep, 3, COMMAND_NO_MULTI, "seconds",
               "Blocks this connection's I/O thread."),
    SUBCOMMAND("stringmatch-len", run_stringmatch, 4, 0, "length pattern",
               "Matches a glob pattern against a string of that many letters a."),
    CMD_END,
};

#undef SUBCOMMAND
