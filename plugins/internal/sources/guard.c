/* This file wraps the commands, and decides whether they may run on what is cached (see
 * guard.h). */
#include "plugins/internal/sources/guard.h"

#include <inttypes.h>

#include "core/command/call.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/sources/cached.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/reserve.h"

#define NOT_CACHED                                                                                 \
    "TRYAGAIN a key of source %s is not cached, and a running script or transaction cannot wait "  \
    "for it. A script must declare the key in KEYS, and neither may read a key that it has removed"

static bool is_nested(const struct call *call) { return call->locked || call->is_from_script; }

/* ---- missing keys ---------------------------------------------------------------------------- */

/* is_usable() returns true if a command may run on what the cache has for a key. A command that
 * writes must not use a stale value, because its result would count as new. */
static bool is_usable(const struct call *call, struct source *source, const struct store_key *key,
                      loom_entry *e, uint32_t uses)
{
    enum cached_age age = cached_age(source, key, e);

    if (age == CACHED_FRESH) return true;
    bool has_failed = age != CACHED_MISSING && mark_get(source, key).kind == MARK_FAILED;

    if (age == CACHED_REFRESH_DUE) {
        if (!has_failed) job_start_background(source, name_of_key(key), 0);
        return true;
    }
    if (has_failed && !(uses & KEY_WRITES)) {
        SOURCE_COUNT(source, stale_reads, !is_nested(call));
        return true;
    }
    /* The eviction policy and the statistics must see the miss. */
    if (e == NULL && !(uses & KEY_WRITES)) partition_find(key, STORE_READ);
    if (is_nested(call)) job_start_background(source, name_of_key(key), 0);
    return false;
}

struct declared_keys {
    const struct call *call;
    bool are_usable;
};

static void check_declared_key(void *arg, const struct source_key *declared)
{
    struct declared_keys *all = arg;
    struct store_key key;

    if (!(declared->uses & KEY_LOADS) || LOAD_RELAXED(reserve.is_occupied)) return;
    store_key_make(all->call->store, declared->name, declared->db, &key);
    all->are_usable &= is_usable(all->call, declared->source, &key,
                                 partition_find(&key, STORE_PEEK), declared->uses);
}

/* has_declared_keys() checks a transaction, or a script if t is NULL, before any part runs. */
static bool has_declared_keys(struct call *call, const struct transaction *t)
{
    struct declared_keys all = {call, true};

    source_keys_each(call, t, check_declared_key, &all);
    if (!all.are_usable) reply_error(call->reply, CALL_RETRY);
    return all.are_usable;
}

/* ---- transactions and scripts ---------------------------------------------------------------- */

static bool has_write_in_flight(const struct source *source, const struct store_key *key)
{
    struct state_key state;

    if (!source_writes_through(source)) return false;
    state_key_make(source, key, STATE_PENDING, &state);
    return partition_find(&state.key, STORE_PEEK) != NULL;
}

/* watched_row_may_differ() finds the changes that leave a key as it is: a write-through in flight,
 * and a write or an invalidation that has only removed the mark of an absent row. */
static bool watched_row_may_differ(const struct call *exec, const struct transaction *t)
{
    struct store_key key;

    for (uint32_t i = 0; i < t->n_fingerprints; i++) {
        const struct watched_fingerprint *w = &t->fingerprints[i];
        const struct source *source = source_of(w->key, w->db);

        if (source == NULL || !source_writes(source) || w->key.len > SOURCE_KEY_MAX) continue;
        store_key_make(exec->store, w->key, w->db, &key);
        if (has_write_in_flight(source, &key) || (partition_find(&key, STORE_PEEK) == NULL &&
                                                  cached_age(source, &key, NULL) == CACHED_MISSING))
            return true;
    }
    return false;
}

static bool guard_transaction(struct call *exec, struct transaction *t)
{
    struct guarded_unit unit;

    if (watched_row_may_differ(exec, t)) {
        reply_null_array(exec->reply);
        return false;
    }
    if (!has_declared_keys(exec, t)) return false;
    bool is_unit = guarded_unit_begin(&unit, exec);

    for (uint32_t i = 0; i < t->n_fingerprints; i++)
        guarded_unit_note_key(t->fingerprints[i].key, t->fingerprints[i].db);
    bool has_run = transaction_run(exec, t);

    return (!is_unit || guarded_unit_end(&unit)) && has_run;
}

static void guard_script(struct call *call)
{
    struct guarded_unit unit;

    if (reserve_refuses(call, true) || (!is_nested(call) && !has_declared_keys(call, NULL))) return;
    bool is_unit = guarded_unit_begin(&unit, call);

    run_unwrapped(call);
    if (is_unit) guarded_unit_end(&unit);
}

/* ---- commands that a source refuses ---------------------------------------------------------- */

/* expires_later() returns true for EXPIRE and similar commands, unless they only invalidate. */
static bool expires_later(const struct call *call)
{
    const uint32_t properties = call->command->properties;
    const uint64_t now = properties & LOOM_CMD_UNIXTIME_MS  ? call->now_ms
                         : properties & LOOM_CMD_UNIXTIME_S ? call->now_ms / 1000
                                                            : 0;
    int64_t time;

    return call->argc > 2 && bytes_to_i64(call->argv[2], &time) && time > (int64_t)now;
}

/* admit_key() writes an error and returns false unless the command suits key i, whose entry is
 * e. */
static bool admit_key(struct call *call, const struct source *source, uint32_t i, loom_entry *e,
                      uint32_t uses)
{
    bool is_hash = source->layout->type == SOURCE_HASH;
    bool writes = (uses & KEY_WRITES) && !key_is_only_read(call, i);

    if (LOAD_RELAXED(reserve.is_occupied))
        guard_refuse(call, source, "ERR " RESERVE_OCCUPIED, sources.state_db);
    else if (call->keys[i].key.bytes > SOURCE_KEY_MAX)
        guard_refuse(call, source, "ERR key is too long for source %s (the limit is %u bytes)",
                     source->name, SOURCE_KEY_MAX);
    else if ((uses & KEY_HAS_TYPE) &&
             (!(uses & (is_hash ? KEY_IS_HASH : KEY_IS_STRING)) ||
              (e != NULL && (uses & KEY_LOADS) && !cached_has_type(source, e))))
        guard_refuse(call, source, GUARD_WRONGTYPE, GUARD_TYPE_OF(source));
    else if (writes && is_hash && !(uses & (KEY_DELETES | KEY_EXPIRES)))
        guard_refuse(call, source,
                     "ERR source %s cannot write hashes. Change the row in the database, and "
                     "delete the key",
                     source->name);
    else if (writes && source_writes(source) && (call->command->properties & PROPERTY_RESTORES))
        guard_refuse(call, source,
                     "ERR source %s does not restore keys, because an old copy would replace the "
                     "row. Use SET",
                     source->name);
    else if (writes && source_writes(source) &&
             ((uses & KEY_STORES_EXPIRY) || ((uses & KEY_EXPIRES) && expires_later(call))))
        guard_refuse(call, source, GUARD_NO_EXPIRY, source->name);
    else return true;
    return false;
}

/* enters_source() returns true if MOVE or COPY would create a source's key from another
 * database. */
static bool enters_source(struct call *call)
{
    uint8_t db = command_other_db(call);

    return db != call->session->db &&
           source_of(call->argv[call->command->shape == SHAPE_TARGET_DB ? 1 : 2], db) != NULL &&
           !call_error(call,
                       "the key of a source cannot be created from another database. Use SET");
}

/* may_name_source() returns true if a pattern of SORT could read a key of a source. */
static bool may_name_source(struct loom_slice pattern, uint8_t db)
{
    const char *star = memchr(pattern.data, '*', pattern.len);
    size_t bytes = star != NULL ? (size_t)(star - pattern.data) : 0;

    SOURCES_EACH (source) {
        const struct loom_slice prefix = source->layout->pattern.prefix;

        if (star != NULL && prefix.len != 0 && source->layout->db == db &&
            memcmp(prefix.data, pattern.data, bytes < prefix.len ? bytes : prefix.len) == 0)
            return true;
    }
    return false;
}

static void note_source(void *ret, const struct source_key *key)
{
    *(const struct source **)ret = key->source;
}

/* SORT locks its keys like a script, but reads and writes them without calling other commands. */
static void guard_sort(struct call *call)
{
    const struct source *source = NULL;
    bool reads_source = false;

    if (reserve_refuses(call, true)) return;
    source_keys_each(call, NULL, note_source, &source);
    for (struct option_cursor at = {0};
         command_next_option(call->command, call->argc, call->argv, &at);)
        reads_source |= (at.option->flags & ARG_READS_PATTERN) && at.value < call->argc &&
                        may_name_source(call->argv[at.value], call->session->db);
    if (source != NULL) guard_refuse(call, source, GUARD_WRONGTYPE, GUARD_TYPE_OF(source));
    else if (reads_source)
        call_error(call, "the patterns of SORT cannot load the keys of a source. Use MGET");
    else run_unwrapped(call);
}

/* ---- commands with keys ---------------------------------------------------------------------- */

static bool is_exempt(const struct call *call)
{
    return call->n_keys == 0 || call->keys->partition->dry_run != NULL || store_writer.replays;
}

static bool is_refused(struct call *call)
{
    return reserve_refuses(call, true) ||
           (LOAD_RELAXED(sources.has_refusals) && !refusals_admit(call));
}

static void guard_refusals(struct call *call)
{
    if (is_exempt(call) ? !reserve_refuses(call, true) : !is_refused(call)) run_unwrapped(call);
}

/* check_keys() returns false if it has written an error. It sets *ret_uses to 0 if no key belongs
 * to a source. */
static bool check_keys(struct call *call, uint32_t *ret_uses)
{
    const struct source *missing = NULL;

    *ret_uses = 0;
    for (uint32_t i = 0; i < call->n_keys; i++) {
        const struct store_key *key = &call->keys[i];
        struct source *source = source_of(name_of_key(key), call->session->db);

        if (source == NULL) continue;
        if (*ret_uses == 0) *ret_uses = key_uses_of(call->command, call->argc, call->argv);
        loom_entry *e = partition_find(key, STORE_PEEK);

        if (!admit_key(call, source, i, e, *ret_uses)) return false;
        if (*ret_uses & KEY_LOADS) {
            if (!is_usable(call, source, key, e, *ret_uses)) missing = source;
        } else if ((*ret_uses & KEY_EXPIRES) && e != NULL &&
                   cached_age(source, key, e) >= CACHED_STALE) {
            partition_remove(key, e); /* It would otherwise become valid again. */
        }
    }
    if (missing != NULL && is_nested(call)) guard_refuse(call, missing, NOT_CACHED, missing->name);
    else if (missing != NULL) reply_error(call->reply, CALL_RETRY);
    return missing == NULL;
}

static void guard_keys(struct call *call)
{
    struct guarded_unit unit;
    uint32_t uses = 0;

    if (!is_exempt(call) && (is_refused(call) || enters_source(call) || !check_keys(call, &uses)))
        return;
    bool is_unit = (uses & KEY_WRITES) && guarded_unit_begin(&unit, call);

    if (uses & KEY_WRITES) guard_write(call, uses);
    else run_unwrapped(call);
    if (is_unit) guarded_unit_end(&unit);
}

/* ---- commands for whole databases ------------------------------------------------------------ */

static bool has_source(uint64_t db)
{
    SOURCES_EACH (source)
        if (source_is_on(source) && source_layout(source)->db == db) return true;
    return false;
}

static void remove_flushed_mark(void *arg, const struct store_key *state)
{
    const struct call *call = arg;
    struct state_owner owner;

    if (state_key_parse(name_of_key(state), STATE_MARK, &owner) &&
        (call->command->shape == SHAPE_ALL_DBS || owner.db == call->session->db))
        state_remove(state);
}

static void guard_flush(struct call *call)
{
    bool is_all = call->command->shape == SHAPE_ALL_DBS;
    size_t before = call->reply->bytes;
    int rc = 0;

    if (reserve_refuses(call, true)) return;
    if (!is_all || !reserve_flush_others(call)) run_unwrapped(call);
    if (is_all ? sources.n == 0 : !has_source(call->session->db)) return;
    for (uint32_t i = call_first(call); rc == 0 && i < call_end(call); i++) {
        struct partition *p = store_partition(call->store, i);
        uint64_t cursor = 0;

        claims_cancel_all(p, -1);
        do rc = state_scan(p, sources.state_db, &cursor, remove_flushed_mark, call);
        while (rc == 0 && cursor != 0);
    }
    if (rc == 0) return;
    reply_rewind(call->reply, before);
    call_failed(call, rc);
}

static void guard_swap(struct call *call)
{
    uint64_t db;

    for (uint32_t i = 1; i <= 2; i++) {
        if (bytes_to_u64(call->argv[i], &db) && has_source(db)) {
            call_error(call, "database %" PRIu64 " cannot be swapped, because a source uses it",
                       db);
            return;
        }
    }
    if (!reserve_refuses(call, true)) run_unwrapped(call);
}

static void guard_database(struct call *call)
{
    if (!reserve_refuses(call, true)) run_unwrapped(call);
}

/* ---- wrapping -------------------------------------------------------------------------------- */

static bool has_data_keys(const struct command *c)
{
    return c->first_key != 0 && c->shape != SHAPE_WRAPPER &&
           (c->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_SCRIPT));
}

static bool refuses_keys; /* All partition locks together protect this variable. */

static void select_guard(const struct command *c, void (**run)(struct call *call))
{
    bool has_two_dbs = c->shape == SHAPE_TARGET_DB || c->shape == SHAPE_DB_OPTION;

    if (c->flags & COMMAND_INTERNAL) return;
    if (command_is_flush(c)) *run = guard_flush;
    else if (c->shape == SHAPE_TWO_DBS) *run = guard_swap;
    else if (c->shape == SHAPE_CHOOSES_DB ||
             (c->first_key == 0 && (c->flags & COMMAND_READ) && (c->flags & COMMAND_OWN_LOCKS)))
        *run = guard_database;
    else if (sources.n == 0) {
        if (has_data_keys(c) && (refuses_keys || has_two_dbs)) *run = guard_refusals;
    } else if (c->shape == SHAPE_KEY_PATTERNS) *run = guard_sort;
    else if (has_data_keys(c)) *run = c->flags & COMMAND_SCRIPT ? guard_script : guard_keys;
}

void guard_set_refusing(bool is_refusing)
{
    refuses_keys = is_refusing;
    command_wrap_all();
}

void guard_wrap_commands(void)
{
    command_wrapper.select = select_guard;
    if (sources.n != 0) command_wrapper.transaction = guard_transaction;
    if (sources.n != 0) command_wrapper.nested = guarded_unit_note_call;
    command_wrap_all();
}
