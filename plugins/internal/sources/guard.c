/* This file wraps the data commands where they execute, with their partitions locked. A command
 * that needs a missing key is refused with CALL_RETRY. A write cancels the key's load and leaves a
 * pending write, or is rolled back. */
#include <inttypes.h>

#include "core/command/call.h"
#include "core/store/pool.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/job.h"
#include "plugins/internal/sources/state.h"

#define REFUSAL_BYTES 320
#define NOT_DECLARED                                                                               \
    "TRYAGAIN a key of a source is not cached, and a running script or transaction cannot wait "   \
    "for it. A script must declare the key in KEYS"

static void (*inner_runs[COMMANDS_MAX])(struct call *call);

static void run_inner(struct call *call) { inner_runs[command_index(call->command)](call); }

static bool is_nested(const struct call *call) { return call->locked || call->is_from_script; }

/* ---- missing keys ---------------------------------------------------------------------------- */

/* This counts the transactions and scripts that this thread has begun. */
static _Thread_local uint64_t n_units;

/* own_removal() returns the mark for a key that the running transaction or script has removed. Its
 * text is unique, because the next script may run before the mark expires, and the row exists. */
static struct mark own_removal(void)
{
    struct mark mark = {MARK_REMOVED, ""};

    snprintf(mark.text, sizeof mark.text, "%" PRIx64 "-%" PRIx64,
             sources.seed + (uintptr_t)&n_units, n_units);
    return mark;
}

/* means_nil() returns true if a missing key with this mark needs no load. */
static bool means_nil(const struct call *call, const struct mark *mark)
{
    if (mark->kind != MARK_REMOVED || !is_nested(call)) return mark->kind == MARK_ABSENT;
    const struct mark own = own_removal();

    return strcmp(mark->text, own.text) == 0;
}

/* is_usable() returns true if a command may run on what the cache has for a key. A command that
 * writes must not use a stale value, because its result would count as new. */
static bool is_usable(const struct call *call, struct source *source, const struct store_key *key,
                      uint32_t uses)
{
    enum cached_age age = cached_age(source, key);

    if (age == CACHED_FRESH) return true;
    const struct mark mark = mark_get(source, key);

    if (age == CACHED_REFRESH_DUE) {
        if (mark.kind == MARK_NONE) job_start_background(source, name_of_key(key), 0);
        return true;
    }
    if (age == CACHED_STALE && mark.kind == MARK_FAILED && !(uses & KEY_WRITES)) {
        SOURCE_COUNT(source, stale_reads, !is_nested(call));
        return true;
    }
    if (age == CACHED_MISSING && means_nil(call, &mark)) return true;
    /* The eviction policy and the statistics must see the miss. */
    if (age == CACHED_MISSING && !(uses & KEY_WRITES)) partition_find(key, STORE_READ);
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

    if (!(declared->uses & KEY_LOADS)) return;
    store_key_make(all->call->store, declared->name, declared->db, &key);
    all->are_usable &= is_usable(all->call, declared->source, &key, declared->uses);
}

/* guard_declared_keys() checks a transaction, or a script if t is NULL, before any part runs. */
static bool guard_declared_keys(struct call *call, const struct transaction *t)
{
    struct declared_keys all = {call, true};

    n_units++;
    source_keys_each(call, t, check_declared_key, &all);
    if (!all.are_usable) reply_error(call->reply, CALL_RETRY);
    return all.are_usable;
}

static void guard_script(struct call *call)
{
    if (is_nested(call) || guard_declared_keys(call, NULL)) run_inner(call);
}

/* ---- writes ---------------------------------------------------------------------------------- */

struct guarded_write {
    struct call *call;
    uint32_t uses;
    int rc;                      /* If this is not 0, the command is rolled back. */
    char refusal[REFUSAL_BYTES]; /* The error reply, or "" for the standard reply for rc. */
};

#define REFUSE(w, ...) ((w)->rc = LOOM_E_STATE, snprintf((w)->refusal, REFUSAL_BYTES, __VA_ARGS__))

/* add_pending_write() replaces the key's pending write. value.data is NULL for a deletion. */
static void add_pending_write(struct guarded_write *w, struct source *source,
                              const struct store_key *key, struct loom_slice value)
{
    struct pending_write old = {0};
    struct value_view view;
    struct state_key state;

    state_key_make(source, key, STATE_PENDING, &state);
    int found = pending_write_get(&state.key, &old, &view);
    uint64_t version = key->partition->now_ms * VERSIONS_PER_MS;
    uint64_t backlog_bytes = LOAD_RELAXED(source->backlog.bytes);

    value_release(&view);
    if (found < 0) {
        w->rc = found;
    } else if ((found == 0 || value.len > old.value.len) && backlog_bytes != 0 &&
               backlog_bytes + value.len > source->settings.backlog_max_bytes) {
        SOURCE_COUNT(source, refused_writes, 1);
        REFUSE(w,
               "TRYAGAIN the backlog of source %s is full: %" PRIu64 " bytes wait for the "
               "database. Check the database, or raise backlog_max in [%s]",
               source->name, backlog_bytes, source->section);
    } else {
        if (found == 1 && version <= old.version) version = old.version + 1;
        w->rc = pending_write_put(&state.key,
                                  &(struct pending_write){version, old.stored_version, value});
    }
    if (source->settings.write != SOURCE_WRITE_THROUGH) return;
    state_key_make(source, key, STATE_REJECTION, &state);
    state_remove(&state.key);
}

static void note_new_value(struct guarded_write *w, struct source *source,
                           const struct store_key *key)
{
    loom_entry *e = partition_find(key, STORE_PEEK);
    struct value_view view;

    if (e == NULL) return;
    if (!call_is_string(e)) {
        REFUSE(w, "WRONGTYPE source %s writes only strings to its database", source->name);
    } else if (value_bytes(e) > source->settings.value_max_bytes) {
        REFUSE(w, "ERR the value exceeds value_max in [%s], which is %" PRIu64 " bytes",
               source->section, source->settings.value_max_bytes);
    } else if ((w->rc = value_read(key->partition, e, &view)) == 0) {
        add_pending_write(w, source, key, slice_of(view.bytes != 0 ? view.at : "", view.bytes));
        value_release(&view);
    }
}

static void note_effect(struct guarded_write *w, const struct effect_record *record)
{
    const uint32_t new_values = 1u << EFFECT_STRING | 1u << EFFECT_PACKED | 1u << EFFECT_OBJECT |
                                1u << EFFECT_DELTA | 1u << EFFECT_SPLICE | 1u << EFFECT_LINK |
                                1u << EFFECT_NAMED;
    struct source *source = source_of(record->key, record->db);
    char name[SOURCE_KEY_MAX]; /* The record moves when more records are added. */
    struct store_key key;

    if (source == NULL || source->settings.write == SOURCE_WRITE_NONE ||
        record->key.len > sizeof name)
        return;
    memcpy(name, record->key.data, record->key.len);
    store_key_make(w->call->store, slice_of(name, record->key.len), record->db, &key);
    if (new_values >> record->kind & 1) note_new_value(w, source, &key);
    else if (record->kind == EFFECT_DELETE && record->number == EFFECT_DELETED &&
             source->settings.deletes_rows &&
             (w->uses & (KEY_DELETES | KEY_DELETES_ALWAYS)) == KEY_DELETES)
        add_pending_write(w, source, &key, slice_of(NULL, 0));
}

/* note_effects() reads the command's redo records, which show exactly the values that it has
 * changed. A record with EFFECT_SAME_KEY only continues the patch of an object. */
static void note_effects(struct guarded_write *w, size_t offset)
{
    const struct effects *fx = effects_current;

    for (size_t end = fx->redo.bytes; offset < end && w->rc == 0 && !fx->has_failed;) {
        const char *at = fx->redo.at + offset + 2, *stop = fx->redo.at + end;
        struct effect_record record = {.kind = (uint8_t)at[-2], .db = (uint8_t)at[-1]};
        uint64_t key_bytes = 0, body_bytes = 0;

        varint_take(&at, stop, &record.number);
        varint_take(&at, stop, &key_bytes);
        record.key = slice_of(at, key_bytes);
        at += key_bytes;
        varint_take(&at, stop, &body_bytes);
        offset = (size_t)(at + body_bytes - fx->redo.at);
        note_effect(w, &record);
    }
}

static void finish_key(struct guarded_write *w, struct source *source, const struct store_key *key,
                       bool has_changed)
{
    if ((w->uses & KEY_DELETES_ALWAYS) && source->settings.deletes_rows)
        add_pending_write(w, source, key, slice_of(NULL, 0));
    if (has_changed) cached_note_write(source, key);
    /* A command that has seen the row and changed nothing leaves the mark valid. */
    if (!has_changed && (w->uses & KEY_LOADS)) return;
    if (!is_nested(w->call) || partition_find(key, STORE_PEEK) != NULL) {
        mark_remove(source, key);
        return;
    }
    const struct mark old = mark_get(source, key), removal = own_removal();

    mark_remove(source, key);
    if (has_changed || (w->uses & KEY_DELETES_ALWAYS) || means_nil(w->call, &old))
        mark_set(source, key, removal.kind, slice_of_text(removal.text), 1);
}

/* run_without_evicting() keeps a command from evicting one of its own values before that has been
 * copied. The executor restores the limit after the command, as it does after a script. */
static void run_without_evicting(struct call *call)
{
    const struct pool *pool = store_pool(call->store, call->session->db);
    bool borrows =
        call->n_keys > 1 && !(call->keys->partition->borrows & pool->bit) && pool_evicts(pool);

    for (uint32_t i = 0; borrows && i < call->n_keys; i++)
        call->keys[i].partition->borrows |= pool->bit;
    run_inner(call);
    for (uint32_t i = 0; borrows && i < call->n_keys; i++)
        call->keys[i].partition->borrows &= ~pool->bit;
}

static void guard_write(struct call *call, uint32_t uses)
{
    struct guarded_write w = {.call = call, .uses = uses};
    struct effects_savepoint savepoint;
    size_t before = call->reply->bytes;

    effects_begin(&savepoint, &call->executor->effects, call->store);
    run_without_evicting(call);
    effects_finish_command();
    bool has_changed = effects_current->undo.bytes != savepoint.position.undo ||
                       !effects_can_roll_back(&savepoint);

    note_effects(&w, savepoint.position.redo);
    for (uint32_t i = 0; i < call->n_keys && w.rc == 0; i++) {
        struct source *source = source_of(name_of_key(&call->keys[i]), call->session->db);

        if (source != NULL && !key_is_only_read(call, i))
            finish_key(&w, source, &call->keys[i], has_changed);
    }
    if (w.rc != 0) {
        effects_current->has_failed |= !effects_roll_back(&savepoint);
        reply_rewind(call->reply, before);
        if (*w.refusal != '\0') reply_error(call->reply, "%s", w.refusal);
        else call_failed(call, w.rc);
    }
    effects_end(&savepoint);
}

/* ---- commands with keys ---------------------------------------------------------------------- */

/* enters_source() returns true if MOVE or COPY would create a source's key from another
 * database. */
static bool enters_source(const struct call *call)
{
    bool is_move = call->command->shape == SHAPE_TARGET_DB;
    uint64_t db;

    if (!is_move && call->command->shape != SHAPE_DB_OPTION) return false;
    for (uint32_t i = is_move ? 2 : 4; i < call->argc; i++)
        if (bytes_to_u64(call->argv[i], &db) && db < STORE_DBS && db != call->session->db &&
            source_of(call->argv[is_move ? 1 : 2], (uint8_t)db) != NULL)
            return true;
    return false;
}

/* changes_pending_write() returns true if a client would replace a pending write, as the import of
 * an earlier export does. DEL is allowed, so that an operator can abandon a write. */
static bool changes_pending_write(const struct call *call)
{
    struct state_owner owner;

    if (call->session->db != sources.state_db ||
        (key_uses_of(call->command, call->argc, call->argv) & (KEY_WRITES | KEY_DELETES_ALWAYS)) !=
            KEY_WRITES)
        return false;
    for (const struct store_key *key = call->keys; key < call->keys + call->n_keys; key++)
        if (state_key_parse(name_of_key(key), STATE_PENDING, &owner) &&
            partition_find(key, STORE_PEEK) != NULL)
            return true;
    return false;
}

static bool is_refused(struct call *call)
{
    return LOAD_RELAXED(sources.has_refusals) && !store_writer.replays && !refusals_admit(call);
}

static void guard_refusals(struct call *call)
{
    if (call->n_keys == 0 || call->keys->partition->dry_run != NULL || !is_refused(call))
        run_inner(call);
}

static void guard_keys(struct call *call)
{
    bool are_usable = true;
    uint32_t uses = 0;

    if (call->n_keys == 0 || call->keys->partition->dry_run != NULL || store_writer.replays) {
        run_inner(call);
        return;
    }
    if (is_refused(call)) return;
    if (changes_pending_write(call)) {
        call_error(call,
                   "this key of database %u holds a write that has not reached its source yet. "
                   "Wait until the backlog is empty",
                   sources.state_db);
        return;
    }
    if (enters_source(call)) {
        call_error(call, "the key of a source cannot be created from another database. Use SET");
        return;
    }
    for (const struct store_key *key = call->keys; key < call->keys + call->n_keys; key++) {
        struct source *source = source_of(name_of_key(key), call->session->db);

        if (source == NULL) continue;
        if (key->key.bytes > SOURCE_KEY_MAX) {
            call_error(call, "key is too long for source %s (the limit is %u bytes)", source->name,
                       SOURCE_KEY_MAX);
            return;
        }
        if (uses == 0) uses = key_uses_of(call->command, call->argc, call->argv);
        if (uses & KEY_LOADS) are_usable &= is_usable(call, source, key, uses);
        /* EXPIRE or PERSIST would otherwise make an expired value valid again. */
        else if ((uses & KEY_WRITES) && cached_age(source, key) == CACHED_STALE) state_remove(key);
    }
    if (!are_usable) reply_error(call->reply, is_nested(call) ? NOT_DECLARED : CALL_RETRY);
    else if (uses & KEY_WRITES) guard_write(call, uses);
    else run_inner(call);
}

/* ---- commands for whole databases ------------------------------------------------------------ */

static bool has_source(uint64_t db)
{
    SOURCES_EACH (source)
        if (source_layout(source)->prefix.len != 0 && source_layout(source)->db == db) return true;
    return false;
}

static void guard_flush(struct call *call)
{
    uint8_t db = call->session->db;

    if ((call->command->shape == SHAPE_ALL_DBS || db == sources.state_db) &&
        backlog_has_any(call_first(call), call_end(call))) {
        reply_error(call->reply,
                    "TRYAGAIN database %u holds writes that have not reached their source yet. "
                    "Wait, or use FLUSHDB for the other databases",
                    sources.state_db);
        return;
    }
    run_inner(call);
    for (uint32_t i = call_first(call); has_source(db) && i < call_end(call); i++)
        mark_remove_all(store_partition(call->store, i), db);
}

static void guard_swap(struct call *call)
{
    uint64_t db;

    for (uint32_t i = 1; i <= 2; i++) {
        if (bytes_to_u64(call->argv[i], &db) && (db == sources.state_db || has_source(db))) {
            call_error(call, "database %" PRIu64 " cannot be swapped, because a source uses it",
                       db);
            return;
        }
    }
    run_inner(call);
}

static bool has_data_keys(const struct command *c)
{
    return c->first_key != 0 && c->shape != SHAPE_WRAPPER &&
           (c->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_SCRIPT));
}

void guard_wrap_commands(void)
{
    for (size_t i = 0; i < command_count(); i++) inner_runs[i] = command_at(i)->run;
    if (sources.n == 0) return;
    key_uses_init();
    transaction_guard = guard_declared_keys;
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);

        if (option_lists_word("flushdb, flushall", c->name)) command_set_run(i, guard_flush);
        else if (c->shape == SHAPE_TWO_DBS) command_set_run(i, guard_swap);
        else if (has_data_keys(c))
            command_set_run(i, c->flags & COMMAND_SCRIPT ? guard_script : guard_keys);
    }
}

void guard_set_refusing(bool is_refusing)
{
    for (size_t i = 0; sources.n == 0 && i < command_count(); i++)
        if (has_data_keys(command_at(i)))
            command_set_run(i, is_refusing ? guard_refusals : inner_runs[i]);
}
