/* This file implements SCAN, KEYS, RANDOMKEY and DBSIZE.
 *
 * SCAN locks one partition at a time, so the node keeps serving while it runs. The other commands
 * lock all their partitions. A SCAN cursor combines a partition with the cursor of that partition's
 * index. It is below 2^53, so a double can hold it:
 *
 *   | partition, 8 bits | index cursor, 40 bits |
 *
 * A key that exists during the whole scan stays in one partition, and the scan leaves a partition
 * only after its index is finished. The index visits such a key at least once even if it is
 * resized, so the whole scan does too.
 *
 * In a cluster, one call scans one Raft group on the group's leader. The next call may reach
 * another node, whose index differs:
 *
 *   | mark, 5 bits | position, 8 bits | mark, 20 bits | upper 20 bits of the index cursor |
 *
 * The position counts in 1/256 of the slots, so it does not depend on the node's number of
 * partitions. The mark identifies the store. A store with another mark restarts the partition, so
 * keys may be returned twice but none is missed. Two stores have the same mark with a probability
 * of 2^-25. */
#include "core/command/command.h"
#include "core/command/session.h"
#include "core/command/unit.h"
#include "core/store/types.h"
#include "plugins/common/glob.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/common/script_scope.h"
#include "plugins/internal/keyspace/keyspace.h"

#define CURSOR_BITS 40
#define CURSOR_MASK ((UINT64_C(1) << CURSOR_BITS) - 1)
#define POSITION_BITS 8
#define POSITION_MASK ((1u << POSITION_BITS) - 1)
#define MARK_SHIFT (CURSOR_BITS + POSITION_BITS)
/* A call ends only at an index cursor that is a multiple of INDEX_STEP, which leaves space for the
 * mark. Every cursor of an index with up to 2^20 buckets is such a multiple. */
#define INDEX_BITS 20
#define INDEX_MASK ((UINT64_C(1) << INDEX_BITS) - 1)
#define INDEX_STEP (UINT64_C(1) << (32 - INDEX_BITS))
#define MARK_MASK (UINT64_C(31) << MARK_SHIFT | (CURSOR_MASK & ~INDEX_MASK))

/* These limits apply to one SCAN regardless of COUNT, because the thread also serves other
 * clients. */
#define SCAN_KEYS_MAX 16384u
/* Empty buckets are cheap, so a small database is scanned in one call. */
#define SCAN_STEPS_MIN 4096u
#define SCAN_STEPS_PER_KEY 10u /* A sparse index needs more steps than it has keys. */
#define SCAN_STEPS_MAX 65536u
#define SCAN_OUTPUT_BYTES (1u << 20)

#define BUCKET_WORK_BYTES 4096u
#define RANDOM_DRAWS 8u

/* SWAPDB holds all partition locks, so the result is stable while the caller holds any one of
 * them. */
static uint8_t physical_db(const struct call *call)
{
    return store_db(call->store, call->session->db);
}

static struct loom_slice key_of(const loom_entry *e)
{
    return slice_of(loom_entry_key(e), e->key_bytes);
}

/* items_in() returns the number of keys that a partition has in the selected database. Without a
 * log, only the lock hides the changes of a running script, which may still be rolled back. A
 * partition that the call does not cover may hold outdated keys, and counts as empty. */
static uint64_t items_in(const struct call *call, struct partition *p)
{
    if (!call_covers(call, p)) return 0;
    if (LOAD_ACQUIRE(p->log) == NULL) call_lock(call, p);
    uint64_t n = LOAD_RELAXED(p->db_items[physical_db(call)]);

    if (LOAD_ACQUIRE(p->log) == NULL) call_unlock(call, p);
    return n;
}

/* ---- SCAN ----------------------------------------------------------------------------------- */

struct scan {
    /* The first members come from the command's arguments. */
    uint64_t cursor; /* The index cursor within the partition. */
    uint32_t partition;
    uint32_t count;
    struct loom_slice type; /* type.data is NULL to match any type. */
    struct loom_slice pattern;
    /* The remaining members are the state of the scan. */
    struct glob *glob;
    uint8_t db;
    uint32_t n_visited, n_steps;
    uint64_t n_found;
    struct reply *keys; /* The buffer for the matching keys. */
};

/* positions_per_partition() returns the number of cursor positions that one partition covers. It is
 * 1 outside a cluster. */
static uint32_t positions_per_partition(const struct call *call)
{
    return call->n_partitions != 0 ? STORE_PARTITIONS_MAX / store_n_partitions(call->store) : 1;
}

/* mark_of() returns the store's mark in the bits that it has in a cursor. The mark is the hash of a
 * fixed key in a fixed physical database, so it depends only on the store's hash seed. */
static uint64_t mark_of(const struct call *call)
{
    struct store_key key;

    store_key_make(call->store, slice_of("mark", 4), store_db_logical(call->store, 0), &key);
    return key.key.hash & MARK_MASK;
}

/* parse_cursor() decodes the client's cursor, and returns false if it is invalid. */
static bool parse_cursor(const struct call *call, struct scan *scan)
{
    uint64_t cursor;

    if (!bytes_to_u64(call->argv[1], &cursor)) return false;
    if (call->n_partitions == 0) {
        scan->cursor = cursor & CURSOR_MASK;
        scan->partition = (uint32_t)(cursor >> CURSOR_BITS);
        return cursor >> CURSOR_BITS < store_n_partitions(call->store);
    }
    uint32_t position = cursor >> CURSOR_BITS & POSITION_MASK,
             width = positions_per_partition(call);

    scan->partition = position / width;
    if (cursor >> MARK_SHIFT > 31) return false;
    bool is_in_group = scan->partition >= call_first(call) && scan->partition < call_end(call);

    if (!is_in_group) scan->partition = call_first(call);
    if (is_in_group && position % width == 0 && (cursor & MARK_MASK) == mark_of(call))
        scan->cursor = (cursor & INDEX_MASK) * INDEX_STEP;
    return true;
}

static bool has_whole_db(const struct call *call)
{
    uint8_t db = call->session->db;

    return (store_unsharded(call->store) >> db & 1) &&
           call_covers(call, store_partition_of_slot(call->store, STORE_UNSHARDED_SLOT(db)));
}

/* cursor_of() encodes the cursor for the client. It returns 0 when the scan is complete. The scan
 * of a script or of an unsharded database is complete at the end of its Raft group. */
static uint64_t cursor_of(const struct call *call, const struct scan *scan)
{
    uint64_t position = (uint64_t)(scan->partition * positions_per_partition(call)) << CURSOR_BITS;

    if (scan->partition >= (call->is_from_script || has_whole_db(call)
                                ? call_end(call)
                                : store_n_partitions(call->store)))
        return 0;
    if (call->n_partitions == 0 || scan->cursor == 0) return position | scan->cursor;
    return position | mark_of(call) | scan->cursor / INDEX_STEP;
}

static bool parse_scan(struct call *call, struct scan *scan)
{
    int64_t count;

    if (!parse_cursor(call, scan)) return call_error(call, "invalid cursor");
    for (uint32_t i = 2; i < call->argc; i += 2) {
        struct loom_slice name = call->argv[i];
        bool has_value = i + 1 < call->argc;

        if (has_value && slice_is(name, "count")) {
            if (!call_i64(call, i + 1, &count)) return false;
            if (count < 1) return call_syntax_error(call);
            scan->count = count < SCAN_KEYS_MAX ? (uint32_t)count : SCAN_KEYS_MAX;
        } else if (has_value && slice_is(name, "match")) {
            scan->pattern = call->argv[i + 1];
        } else if (has_value && slice_is(name, "type")) {
            scan->type = call->argv[i + 1];
        } else {
            return call_syntax_error(call);
        }
    }
    return true;
}

static void scan_each(void *arg, loom_entry *e)
{
    struct scan *scan = arg;

    scan->n_visited++;
    if (loom_entry_db(e) != scan->db) return;
    if (scan->type.data != NULL && !slice_is(scan->type, value_type_name(e))) return;
    if (!glob_match(scan->glob, key_of(e))) return;
    reply_bulk(scan->keys, loom_entry_key(e), e->key_bytes);
    scan->n_found++;
}

static bool scan_enough(const struct scan *scan)
{
    uint32_t max_steps = scan->count * SCAN_STEPS_PER_KEY;

    if (max_steps < SCAN_STEPS_MIN) max_steps = SCAN_STEPS_MIN;
    if (max_steps > SCAN_STEPS_MAX) max_steps = SCAN_STEPS_MAX;
    return scan->n_visited >= scan->count || scan->n_steps >= max_steps ||
           reply_waiting(scan->keys) >= SCAN_OUTPUT_BYTES || scan->keys->failed;
}

/* scan_partition() continues the scan in one partition. It returns the next index cursor, or 0 when
 * the partition is finished. */
static uint64_t scan_partition(struct call *call, struct scan *scan, struct partition *p,
                               uint64_t cursor)
{
    /* An empty partition cannot hold a key that exists during the whole scan. */
    if (!call_covers(call, p) || (cursor == 0 && items_in(call, p) == 0)) return 0;
    call_lock(call, p);
    scan->db = physical_db(call);
    do {
        cursor = partition_scan(p, scan->db, cursor, scan_each, scan);
        scan->n_steps++;
    } while (cursor != 0 && (!scan_enough(scan) || cursor % INDEX_STEP != 0));
    call_unlock(call, p);
    ASSERT(cursor <= CURSOR_MASK);
    return cursor;
}

static void walk(struct call *call, struct scan *scan)
{
    do {
        struct partition *p = store_partition(call->store, scan->partition);

        scan->cursor = scan_partition(call, scan, p, scan->cursor);
        if (scan->cursor == 0) scan->partition++;
    } while (scan->partition < call_end(call) && !scan_enough(scan));
}

static void run_scan(struct call *call)
{
    struct reply keys = {0};
    struct scan scan = {.count = 10, .pattern = {"*", 1}, .keys = &keys};
    char digits[20];

    if (!parse_scan(call, &scan)) return;
    reply_begin(&keys, call->reply->proto, 0);
    scan.glob = glob_compile(scan.pattern, STORE_KEY_MAX, false);
    if (scan.glob != NULL) walk(call, &scan);
    if (scan.glob == NULL || keys.failed) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        reply_array(call->reply, 2);
        reply_bulk(call->reply, digits, bytes_from_u64(digits, cursor_of(call, &scan)));
        reply_array(call->reply, scan.n_found);
        if (scan.n_found > 0) reply_raw(call->reply, keys.at + keys.start, reply_waiting(&keys));
    }
    reply_free(&keys);
    glob_free(scan.glob);
}

/* ---- KEYS ----------------------------------------------------------------------------------- */

static void list_keys(struct call *call)
{
    struct scan scan = {.keys = call->reply,
                        .glob = glob_compile(call->argv[1], STORE_KEY_MAX, false)};

    if (scan.glob == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    size_t header_at = reply_later(call->reply);

    for (uint32_t i = call_first(call); i < call_end(call) && !unit_charge(0); i++) {
        struct partition *p = store_partition(call->store, i);
        uint64_t cursor = 0;

        if (items_in(call, p) == 0) continue;
        /* The reply has exceeded its limit, and the connection will be closed. */
        if (call->reply->failed) break;
        scan.db = physical_db(call);
        do cursor = partition_scan(p, scan.db, cursor, scan_each, &scan);
        while (cursor != 0 && !call->reply->failed && !unit_charge(BUCKET_WORK_BYTES));
    }
    reply_array_at(call->reply, header_at, scan.n_found);
    glob_free(scan.glob);
}

static void run_keys(struct call *call) { call_lock_all(call, list_keys); }

/* ---- RANDOMKEY ------------------------------------------------------------------------------ */

static uint64_t draw_below(const struct call *call, uint64_t n)
{
    return random_below(&store_partition(call->store, call_first(call))->random, n);
}

/* items_of() returns the number of keys in the selected database. */
static uint64_t items_of(const struct call *call)
{
    uint64_t n = 0;

    for (uint32_t i = call_first(call); i < call_end(call); i++)
        n += items_in(call, store_partition(call->store, i));
    return n;
}

/* draw_partition() picks a random partition, weighted by its number of keys. It returns NULL if all
 * are empty. */
static struct partition *draw_partition(const struct call *call)
{
    uint64_t n = items_of(call), skip = n != 0 ? draw_below(call, n) : 0;

    for (uint32_t i = call_first(call); i < call_end(call); i++, skip -= n) {
        struct partition *p = store_partition(call->store, i);

        if (skip < (n = items_in(call, p))) return p;
    }
    return NULL;
}

struct search {
    uint8_t db;
    loom_entry *found;
};

static void search_each(void *arg, loom_entry *e)
{
    struct search *search = arg;

    if (loom_entry_db(e) == search->db) search->found = e;
}

/* search_key() scans the partitions for a key. It is the fallback when the database's keys are rare
 * or mostly expired. */
static loom_entry *search_key(const struct call *call)
{
    uint32_t n = call_end(call) - call_first(call), from = (uint32_t)draw_below(call, n);
    struct search search = {.db = physical_db(call)};

    for (uint32_t i = 0; i < n && search.found == NULL && !unit_charge(0); i++) {
        struct partition *p = store_partition(call->store, call_first(call) + (from + i) % n);
        uint64_t cursor = 0;

        if (items_in(call, p) == 0) continue;
        do cursor = partition_scan(p, search.db, cursor, search_each, &search);
        while (cursor != 0 && search.found == NULL && !unit_charge(BUCKET_WORK_BYTES));
    }
    return search.found;
}

/* sample_key() returns a random entry of a physical database, or NULL if sampling found none. */
static loom_entry *sample_key(struct partition *p, uint8_t db)
{
    for (int tries = 0; tries < 128; tries++) {
        loom_entry *e;

        if (key_table_sample(p->keys.of[db], random_next(&p->random), &e, 1) == 0) return NULL;
        if (!entry_expired(e, p->now_ms)) return e;
    }
    return NULL;
}

static void reply_random_key(struct call *call)
{
    loom_entry *e = NULL;
    struct partition *p;

    for (uint32_t i = 0; i < RANDOM_DRAWS && e == NULL && (p = draw_partition(call)) != NULL; i++)
        e = sample_key(p, physical_db(call));
    if (e == NULL) e = search_key(call);
    if (e != NULL) reply_bulk(call->reply, loom_entry_key(e), e->key_bytes);
    else reply_null(call->reply);
}

static void run_randomkey(struct call *call) { call_lock_all(call, reply_random_key); }

/* ---- DBSIZE --------------------------------------------------------------------------------- */

/* As in Redis, the count includes expired keys that have not been removed yet. */
static void reply_size(struct call *call) { reply_int(call->reply, (int64_t)items_of(call)); }

static void run_dbsize(struct call *call) { call_lock_all(call, reply_size); }

/* A cluster runs LOOM.EVICTED in each Raft group and adds up the replies, as it does for DBSIZE. */
static void run_evicted(struct call *call)
{
    uint64_t n = 0;

    for (uint32_t i = call_first(call); i < call_end(call); i++)
        n += LOAD_RELAXED(store_partition(call->store, i)->stats.evictions);
    reply_int(call->reply, (int64_t)n);
}

/* ---- the table ------------------------------------------------------------------------------ */

static const struct loom_command_option scan_options[] = {
    {"match", 1, ARG_MATCHES_KEYS}, {"count", 1, 0}, {"type", 1, 0}, {0}};

const struct command keyspace_scan_commands[] = {
    CMD_DEF("scan", run_scan, -2, COMMAND_READ | COMMAND_OWN_LOCKS, "generic", "2.8.0",
            "cursor [MATCH pattern] [COUNT count] [TYPE type]",
            "Iterates over the keys incrementally, without blocking the node.",
            .options = scan_options, CMD_SPLIT(CURSOR, SAME)),
    CMD_DEF("keys", run_keys, 2, COMMAND_READ | COMMAND_OWN_LOCKS, "generic", "1.0.0", "pattern",
            "Returns all keys that match a pattern. Prefer SCAN on a large database.",
            .acl.categories = LOOM_CATEGORY_DANGEROUS, .properties = PROPERTY_MATCHES_KEYS,
            CMD_SPLIT(GROUPS, LISTS)),
    CMD_DEF("randomkey", run_randomkey, 1, COMMAND_READ | COMMAND_OWN_LOCKS, "generic", "1.0.0", "",
            "Returns a random key.", CMD_SPLIT(GROUPS, ANY)),
    CMD_DEF("dbsize", run_dbsize, 1, COMMAND_READ | COMMAND_FAST | COMMAND_OWN_LOCKS, "server",
            "1.0.0", "", "Returns the number of keys in the selected database.",
            CMD_SPLIT(GROUPS, NUMBERS)),
    CMD_DEF("loom.evicted", run_evicted, 1,
            COMMAND_READ | COMMAND_FAST | COMMAND_OWN_LOCKS | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT,
            "server", "1.0.0", "",
            "Returns the number of evicted keys like INFO, but for all Raft groups of a cluster.",
            .acl.categories = LOOM_CATEGORY_ADMIN | LOOM_CATEGORY_SLOW,
            .acl.redis_commands = "info", CMD_SPLIT(GROUPS, NUMBERS)),
    {.name = NULL},
};
