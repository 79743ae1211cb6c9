/* This file implements the commands that delete, test, rename, copy and move keys, and the commands
 * on whole databases.
 *
 * Iteration is in scan.c, and expiry is in expire.c. */
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/call.h"
#include "core/command/session.h"
#include "core/store/effects.h"
#include "core/store/pool.h"
#include "core/store/types.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/common/source_state_type.h"
#include "plugins/internal/keyspace/keyspace.h"

#define COPY_SMALL_BYTES 256
/* A moved value must leave 1/16 of a pool free, for the policy's tables. */
#define MOVE_MARGIN_PARTS 16

/* ---- DEL, EXISTS, TOUCH and TYPE ------------------------------------------------------------- */

static void run_del(struct call *call)
{
    int64_t n = 0;

    for (uint32_t i = 0; i < call->n_keys && !effects_have_failed(); i++) {
        loom_entry *e = partition_find(&call->keys[i], STORE_PEEK);
        if (e == NULL) continue;
        partition_remove(&call->keys[i], e);
        call_notify(call, i, LOOM_EVENT_GENERIC, "del");
        n++;
    }
    reply_int(call->reply, n);
}

static void count_found(struct call *call, enum store_lookup_mode look)
{
    int64_t n = 0;

    for (uint32_t i = 0; i < call->n_keys; i++) {
        if (partition_find(&call->keys[i], look) != NULL) n++;
        else if (look == STORE_PEEK) observer_missed(&call->keys[i]);
    }
    reply_int(call->reply, n);
}

static void run_exists(struct call *call) { count_found(call, STORE_PEEK); }
static void run_touch(struct call *call) { count_found(call, STORE_READ); }

static void run_type(struct call *call)
{
    loom_entry *e = partition_find(&call->keys[0], STORE_PEEK);

    if (e == NULL) observer_missed(&call->keys[0]);
    reply_simple(call->reply, e != NULL ? value_type_name(e) : "none");
}

/* ---- RENAME, COPY and MOVE ------------------------------------------------------------------- */

/* copy_value() stores e's value and expiry under another key, for RENAME, COPY and MOVE. borrow has
 * the same meaning as in struct store_put. The errors are the same as for value_read() and
 * partition_put().
 *
 * Any write to a partition may move or evict e, so a small value is copied to a temporary buffer
 * first. A large value (a blob or an object) is shared by reference instead. */
static int copy_value(const struct store_key *from, loom_entry *e, const struct store_key *to,
                      bool borrow)
{
    char small[COPY_SMALL_BYTES], *copy = small;
    struct value_view view;
    int rc = value_read(from->partition, e, &view);

    if (rc != 0) return rc;
    struct store_put put = {.value = {view.at, view.bytes},
                            .blob = view.blob != NULL ? blob_hold(view.blob) : NULL,
                            .expires_ms = loom_entry_expires_ms(e),
                            .borrow = borrow,
                            .from = from,
                            .kind = call_is_string(e) ? ENTRY_TYPE_STRING : entry_type_number(e)};

    /* The value is stored inline in the entry. */
    if (view.blob == NULL && view.unpacked == NULL) {
        if (view.bytes > sizeof small) copy = mem_alloc(MEM_OTHER, view.bytes);
        if (copy == NULL) return LOOM_E_NOMEM;
        put.value.data = memcpy(copy, view.at, view.bytes);
    }
    put.old = partition_find(to, STORE_PEEK);
    rc = partition_put(to, &put, NULL);
    value_release(&view);
    blob_drop(put.blob);
    if (copy != small) mem_free(MEM_OTHER, copy);
    return rc;
}

/* copy_to_pool() is copy_value() for a MOVE to a database with another limit, for which the value
 * is new. The pool cannot make space for a large value while this partition is locked. The value
 * is therefore stored first, and is protected from the evictions that follow. */
static int copy_to_pool(const struct store_key *from, loom_entry *e, const struct store_key *to)
{
    const struct pool *pool = pool_of_key(to);
    int64_t bytes = (int64_t)entry_charge(e);

    if (bytes <= pool->large_bytes || to->partition->part_of[to->key.db]->evicts != EVICTS_ALL ||
        pool_uses_tier(pool))
        return copy_value(from, e, to, false);
    const int64_t max_bytes = LOAD_RELAXED(pool->max_bytes);

    if (bytes > max_bytes - max_bytes / MOVE_MARGIN_PARTS) return LOOM_E_NOSPACE;
    dry_run_protect(to);
    return copy_value(from, e, to, true);
}

/* move_entry() moves e from one key to another, and changes nothing on failure. The value briefly
 * exists twice, which may exceed the partition's limit. Nothing is evicted for that, because the
 * pool's total is unchanged afterwards. events names the keyspace events for the source and the
 * destination. */
static int move_entry(const struct store_key *from, loom_entry *e, const struct store_key *to,
                      const char *const events[2])
{
    int rc = pool_of_key(from) == pool_of_key(to) ? copy_value(from, e, to, true)
                                                  : copy_to_pool(from, e, to);

    if (rc != 0) return rc;
    e = partition_find(from, STORE_PEEK);
    if (e != NULL) partition_remove(from, e);
    observer_event(from, LOOM_EVENT_GENERIC, events[0]);
    observer_event(to, LOOM_EVENT_GENERIC, events[1]);
    return 0;
}

/* may_copy() replies with an error if the value must not appear under another name. */
static bool may_copy(const struct call *call, loom_entry *e)
{
    return call_is_string(e) || strcmp(value_type_name(e), SOURCE_STATE_TYPE) != 0 ||
           call_error(call, SOURCE_STATE_IS_PRIVATE);
}

static bool same_name(const struct call *call) { return slice_equal(call->argv[1], call->argv[2]); }

static void rename_key(struct call *call, bool only_new)
{
    const struct store_key *from = &call->keys[0], *to = &call->keys[1];
    loom_entry *e = partition_find(from, STORE_WRITE);
    int rc;

    if (e == NULL) {
        call_error(call, "no such key");
        return;
    }
    if (only_new && (same_name(call) || partition_find(to, STORE_PEEK) != NULL)) {
        reply_int(call->reply, 0);
        return;
    }
    if (!may_copy(call, e)) return;
    if (to->key.bytes > from->key.bytes && mem_is_full()) {
        call_failed(call, LOOM_E_NOSPACE); /* The longer name adds data. */
        return;
    }
    rc =
        same_name(call) ? 0 : move_entry(from, e, to, (const char *[]){"rename_from", "rename_to"});
    if (rc != 0) call_failed(call, rc);
    else if (only_new) reply_int(call->reply, 1);
    else reply_ok(call->reply);
}

static void run_rename(struct call *call) { rename_key(call, false); }
static void run_renamenx(struct call *call) { rename_key(call, true); }

bool keyspace_lacks_databases;

/* parse_db() parses a database number. not_a_number is the error message for invalid text, or NULL
 * for the default messages. */
static bool parse_db(struct call *call, uint32_t arg, const char *not_a_number, uint8_t *ret)
{
    int64_t n;

    if (not_a_number != NULL &&
        (!bytes_to_i64(call->argv[arg], &n) || n < INT32_MIN || n > INT32_MAX))
        return call_error(call, "%s", not_a_number);
    if (!call_i64(call, arg, &n)) return false;
    if (n < INT32_MIN || n > INT32_MAX)
        return call_error(call, "value is out of range, value must between %d and %d", INT32_MIN,
                          INT32_MAX);
    if (n >= (int64_t)STORE_DBS && keyspace_lacks_databases)
        return call_error(call, "DB index is out of range: LoomCache has only the databases 0 to "
                                "15, whatever the directive databases says");
    if (n < 0 || n >= (int64_t)STORE_DBS) return call_error(call, "DB index is out of range");
    *ret = (uint8_t)n;
    return true;
}

static bool parse_copy(struct call *call, uint8_t *ret_db, bool *ret_replace)
{
    *ret_db = call->session->db;
    *ret_replace = false;
    for (uint32_t i = 3; i < call->argc; i++) {
        if (slice_is(call->argv[i], "replace")) {
            *ret_replace = true;
        } else if (slice_is(call->argv[i], "db") && i + 1 < call->argc) {
            if (!parse_db(call, ++i, NULL, ret_db)) return false;
        } else {
            return call_syntax_error(call);
        }
    }
    return true;
}

static void same_objects(struct call *call)
{
    call_error(call, "source and destination objects are the same");
}

/* check_same_slots() replies with an error unless a key has the same slot in both databases. */
static bool check_same_slots(struct call *call, uint8_t a, uint8_t b)
{
    uint32_t dbs =
        (store_unsharded(call->store) | store_mismatched(call->store)) & (1u << a | 1u << b);

    return a == b || dbs == 0 ||
           call_error(call,
                      "keys cannot be moved, copied or swapped between databases %u and %u, "
                      "because database %d is unsharded. Use DUMP and RESTORE instead",
                      a, b, __builtin_ctz(dbs));
}

static void run_copy(struct call *call)
{
    struct store_key to;
    loom_entry *e;
    bool replace;
    uint8_t db = 0;
    int rc;

    if (!parse_copy(call, &db, &replace) || !check_same_slots(call, call->session->db, db)) return;
    if (db == call->session->db && same_name(call)) {
        same_objects(call);
        return;
    }
    /* A key has the same slot in both databases, so the destination's partition is locked. */
    store_key_make(call->store, call->argv[2], db, &to);
    e = partition_find(&call->keys[0], STORE_READ);
    if (e == NULL || (partition_find(&to, STORE_PEEK) != NULL && !replace)) {
        reply_int(call->reply, 0);
        return;
    }
    if (!may_copy(call, e)) return;
    rc = copy_value(&call->keys[0], e, &to, false);
    if (rc == 0) observer_event(&to, LOOM_EVENT_GENERIC, "copy_to");
    if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, 1);
}

static void run_move(struct call *call)
{
    struct store_key to;
    loom_entry *e;
    uint8_t db = 0;
    int rc;

    if (!parse_db(call, 2, NULL, &db) || !check_same_slots(call, call->session->db, db)) return;
    if (db == call->session->db) {
        same_objects(call);
        return;
    }
    store_key_make(call->store, call->argv[1], db, &to);
    e = partition_find(&call->keys[0], STORE_WRITE);
    if (e == NULL || partition_find(&to, STORE_PEEK) != NULL) {
        reply_int(call->reply, 0);
        return;
    }
    if (!may_copy(call, e)) return;
    rc = move_entry(&call->keys[0], e, &to, (const char *[]){"move_from", "move_to"});
    if (rc != 0) call_failed(call, rc);
    else reply_int(call->reply, 1);
}

/* ---- databases ------------------------------------------------------------------------------ */

static void run_select(struct call *call)
{
    uint8_t db = 0;

    if (!parse_db(call, 1, NULL, &db)) return;
    STORE_RELAXED(call->session->db, db);
    reply_ok(call->reply);
}

struct swap_sizes {
    uint8_t dbs[2]; /* The physical databases. */
    int64_t bytes[2];
};

static void add_swap_size(void *arg, loom_entry *e)
{
    struct swap_sizes *sizes = arg;
    uint64_t bytes = entry_charge(e) + (entry_is_offloaded(e) ? value_bytes(e) : 0);

    for (int i = 0; i < 2; i++)
        if (loom_entry_db(e) == sizes->dbs[i]) sizes->bytes[i] += (int64_t)bytes + POOL_KEY_BYTES;
}

/* pool_can_grow() returns true if a pool can hold this much more, or can evict for it. */
static bool pool_can_grow(const struct pool *pool, int64_t bytes)
{
    return bytes <= 0 || LOAD_RELAXED(pool->max_bytes) == 0 || pool_uses_tier(pool) ||
           store_partition(pool->store, 0)->parts[pool->index]->evicts == EVICTS_ALL ||
           pool_usage(pool, 0, store_n_partitions(pool->store)).bytes + bytes <=
               LOAD_RELAXED(pool->max_bytes);
}

/* A limit stays with its database number, so the keys must fit in the other database's pool. */
static bool swap_fits(struct store *store, uint8_t a, uint8_t b)
{
    struct swap_sizes sizes = {.dbs = {store_db(store, a), store_db(store, b)}};

    if (store_pool(store, a) == store_pool(store, b)) return true;
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        uint64_t cursor = 0;

        do cursor = partition_scan(store_partition(store, i), -1, cursor, add_swap_size, &sizes);
        while (cursor != 0);
    }
    return pool_can_grow(store_pool(store, a), sizes.bytes[1] - sizes.bytes[0]) &&
           pool_can_grow(store_pool(store, b), sizes.bytes[0] - sizes.bytes[1]);
}

static void run_swapdb(struct call *call)
{
    uint8_t a = 0, b = 0;

    if (!parse_db(call, 1, "invalid first DB index", &a)) return;
    if (!parse_db(call, 2, "invalid second DB index", &b) || !check_same_slots(call, a, b)) return;
    if (!swap_fits(call->store, a, b)) {
        call_failed(call, LOOM_E_NOSPACE);
        return;
    }
    store_swap_dbs(call->store, a, b);
    reply_ok(call->reply);
}

static void flush(struct call *call, int db)
{
    if (call->argc > 2 || (call->argc == 2 && !slice_is(call->argv[1], "async") &&
                           !slice_is(call->argv[1], "sync"))) {
        call_syntax_error(call);
        return;
    }
    store_flush(call->store, call_first(call), call_end(call) - call_first(call), db,
                call->argc == 1 || slice_is(call->argv[1], "sync"));
    reply_ok(call->reply);
}

static void run_flushdb(struct call *call) { flush(call, call->session->db); }
static void run_flushall(struct call *call) { flush(call, -1); }

/* ---- the table ------------------------------------------------------------------------------ */

/* These writes store at most one key, and do that first. Removing a key cannot fail. */
#define NO_UNDO .no_undo_argc = LOOM_ANY_ARGC
#define DELETES (LOOM_CMD_DELETES | LOOM_CMD_NO_VALUE_READ | LOOM_CMD_NO_LOAD)
#define PEEKS (LOOM_CMD_NO_VALUE_READ | PROPERTY_RUNS_AT_FOLLOWER | PROPERTY_NO_ACCESS)

static const struct loom_command_option copy_options[] = {
    {"db", 1, ARG_NAMES_DB}, {"replace", 0, 0}, {0}};

const struct command keyspace_key_commands[] = {
    CMD_DEF("del", run_del, -2, COMMAND_WRITE, "generic", "1.0.0", "key [key ...]",
            "Deletes keys, and returns the number that existed.", CMD_KEYS(1, -1, 1),
            LOOM_PERMS(LOOM_PERM_WRITE), NO_UNDO, .properties = DELETES, CMD_SPLIT(KEYS, NUMBERS)),
    CMD_DEF("unlink", run_del, -2, COMMAND_WRITE | COMMAND_FAST, "generic", "4.0.0",
            "key [key ...]", "Deletes keys, in the same way as DEL.", CMD_KEYS(1, -1, 1),
            LOOM_PERMS(LOOM_PERM_WRITE), NO_UNDO, .properties = DELETES, CMD_SPLIT(KEYS, NUMBERS)),
    CMD_DEF("exists", run_exists, -2, COMMAND_READ | COMMAND_FAST, "generic", "1.0.0",
            "key [key ...]",
            "Returns the number of given keys that exist. A key given twice counts twice.",
            CMD_KEYS(1, -1, 1), LOOM_PERMS(LOOM_PERM_METADATA), .properties = PEEKS,
            CMD_SPLIT(KEYS, NUMBERS)),
    CMD_DEF("touch", run_touch, -2, COMMAND_READ | COMMAND_FAST, "generic", "3.2.1",
            "key [key ...]", "Marks keys as accessed, and returns the number that exist.",
            CMD_KEYS(1, -1, 1), LOOM_PERMS(LOOM_PERM_METADATA), .always_touches = true,
            .properties = LOOM_CMD_NO_VALUE_READ | LOOM_CMD_NO_LOAD, CMD_SPLIT(KEYS, NUMBERS)),
    CMD_DEF("type", run_type, 2, COMMAND_READ | COMMAND_FAST, "generic", "1.0.0", "key",
            "Returns the type of a key's value, or none.", CMD_KEYS(1, 1, 1),
            LOOM_PERMS(LOOM_PERM_METADATA), .properties = PEEKS),
    CMD_DEF("rename", run_rename, 3, COMMAND_WRITE, "generic", "1.0.0", "key newkey",
            "Renames a key, and overwrites any key with the new name.", CMD_KEYS(1, 2, 1),
            LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_WRITE), NO_UNDO,
            .properties = PROPERTY_MOVES),
    CMD_DEF("renamenx", run_renamenx, 3, COMMAND_WRITE | COMMAND_FAST, "generic", "1.0.0",
            "key newkey", "Renames a key, unless a key with the new name exists.",
            CMD_KEYS(1, 2, 1), LOOM_PERMS_BY_KEY(LOOM_PERM_READ_WRITE, LOOM_PERM_WRITE), NO_UNDO,
            .properties = PROPERTY_MOVES),
    CMD_DEF("copy", run_copy, -3, COMMAND_WRITE | COMMAND_GROWS | COMMAND_EXPANDS, "generic",
            "6.2.0", "source destination [DB destination-db] [REPLACE]",
            "Copies a value and its expiry to another key.", CMD_KEYS(1, 2, 1),
            LOOM_PERMS_BY_KEY(LOOM_PERM_READ, LOOM_PERM_WRITE), .shape = SHAPE_DB_OPTION, NO_UNDO,
            .options = copy_options),
    CMD_DEF("move", run_move, 3, COMMAND_WRITE | COMMAND_FAST, "generic", "1.0.0", "key db",
            "Moves a key to another database, unless it already exists there.", CMD_KEYS(1, 1, 1),
            .shape = SHAPE_TARGET_DB, NO_UNDO, .properties = PROPERTY_MOVES),
    CMD_DEF("select", run_select, 2, COMMAND_FAST | COMMAND_LOADING, "connection", "1.0.0", "index",
            "Selects this connection's database, from 0 to 15.", .shape = SHAPE_CHOOSES_DB),
    CMD_DEF("swapdb", run_swapdb, 3, COMMAND_WRITE | COMMAND_FAST | COMMAND_ALL_KEYS, "server",
            "4.0.0", "index1 index2", "Swaps two databases for all connections.",
            .acl.categories = LOOM_CATEGORY_DANGEROUS, .shape = SHAPE_TWO_DBS, NO_UNDO),
    CMD_DEF("flushdb", run_flushdb, -1, COMMAND_WRITE | COMMAND_ALL_KEYS, "server", "1.0.0",
            "[ASYNC | SYNC]", "Deletes all keys of the selected database.",
            .acl.categories = LOOM_CATEGORY_DANGEROUS, NO_UNDO, .properties = DELETES,
            CMD_SPLIT(ALL_GROUPS, OK)),
    CMD_DEF("flushall", run_flushall, -1, COMMAND_WRITE | COMMAND_ALL_KEYS, "server", "1.0.0",
            "[ASYNC | SYNC]", "Deletes all keys of all databases.",
            .acl.categories = LOOM_CATEGORY_DANGEROUS, .shape = SHAPE_ALL_DBS, NO_UNDO,
            .properties = DELETES, CMD_SPLIT(ALL_GROUPS, OK)),
    {.name = NULL},
};
