/* This file runs a command that changes keys of sources, and records its pending writes (see
 * guard.h). */
#include <inttypes.h>

#include "core/base/mem.h"
#include "core/command/call.h"
#include "core/store/pool.h"
#include "plugins/internal/common/command_properties.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/cached.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/guard.h"

struct guarded_write {
    struct call *call;
    uint32_t uses;
    uint64_t *old_expires_ms; /* The expiry time of each key that belongs to a source, or 0. */
    int rc;                   /* If this is not 0, the command is rolled back. */
    struct source *source;    /* The source of the key that is being handled. */
    char refusal[sizeof guarded_unit->refusal]; /* The error, or "" for the standard one for rc. */
};

#define REFUSE(w, ...)                                                                             \
    ((w)->rc = LOOM_E_STATE, snprintf((w)->refusal, sizeof(w)->refusal, __VA_ARGS__))

/* ---- pending writes -------------------------------------------------------------------------- */

static void check_backlog(struct guarded_write *w, size_t added_bytes)
{
    struct source *source = w->source;
    uint64_t bytes = LOAD_RELAXED(source->backlog.bytes);

    if (LOAD_RELAXED(source->backlog.n_stuck) != 0)
        REFUSE(w,
               "TRYAGAIN source %s has a rejected write that does not fit in the dead-letter "
               "stream. Run loomctl source list, and retry or discard the letters",
               source->name);
    else if (added_bytes != 0 && !backlog_has_space(source, added_bytes))
        REFUSE(w,
               "TRYAGAIN the backlog of source %s is full: %" PRIu64 " bytes wait for the "
               "database. Check the database, or raise backlog_max in [%s]",
               source->name, bytes, source->section);
    SOURCE_COUNT(source, refused_writes, w->rc != 0);
}

/* check_in_flight() lets no write replace or follow one whose client waits for its outcome. */
static void check_in_flight(struct guarded_write *w, const struct store_key *key,
                            const struct store_key *state, const struct pending_write *old)
{
    if (old->flags & PENDING_OPEN) return;
    if (!source_writes_through(w->source)) {
        if (old->flags & PENDING_THROUGH) REFUSE(w, GUARD_BUSY);
    } else if (guarded_unit == NULL || !guarded_unit_note_row(w->source, state)) {
        REFUSE(w, GUARD_ONE_ROW, w->source->name);
    } else if (!contender_admit(key, store_writer.node, old->version != 0)) {
        REFUSE(w, GUARD_BUSY);
    }
}

/* add_pending_write() replaces the key's pending write. value.data is NULL for a deletion. */
static void add_pending_write(struct guarded_write *w, const struct store_key *key,
                              struct loom_slice value)
{
    bool is_through = source_writes_through(w->source);
    struct pending_write old = {0}, write = {.flags = is_through ? PENDING_OPEN : 0,
                                             .version = key->partition->now_ms * VERSIONS_PER_MS,
                                             .value = value};
    struct value_view view;
    struct state_key state;

    state_key_make(w->source, key, STATE_PENDING, &state);
    int found = pending_write_get(&state.key, &old, &view);

    value_release(&view);
    if (found != 1) old = (struct pending_write){0};
    if (found < 0) w->rc = found;
    if (w->rc == 0) check_in_flight(w, key, &state.key, &old);
    if (w->rc == 0) check_backlog(w, found == 0 || value.len > old.value.len ? value.len + 1 : 0);
    if (write.version <= old.version) write.version = old.version + 1;
    if (w->rc != 0) return;
    /* A write-through neither replaces another command's write, nor is replaced by one. */
    ASSERT(old.version == 0 || (old.flags & PENDING_OPEN) ||
           !(is_through || (old.flags & PENDING_THROUGH)));
    ASSERT(write.version > old.version);
    w->rc = pending_write_put(&state.key, &write);
    if (w->rc == 0 && !is_through) backlog_note_written(w->source, &state.key, write.version);
}

static void note_new_value(struct guarded_write *w, const struct store_key *key)
{
    const struct source *source = w->source;
    loom_entry *e = partition_find(key, STORE_PEEK);
    struct value_view view;

    if (e == NULL || !call_is_string(e)) return;
    if (value_bytes(e) > source->settings.value_max_bytes) {
        REFUSE(w, "ERR the value exceeds value_max in [%s], which is %" PRIu64 " bytes",
               source->section, source->settings.value_max_bytes);
    } else if ((w->rc = value_read(key->partition, e, &view)) == 0) {
        add_pending_write(w, key, slice_of(view.bytes != 0 ? view.at : "", view.bytes));
        value_release(&view);
    }
}

/* A command such as BITOP would otherwise report a result that the row never gets. */
static void note_removal(struct guarded_write *w, const struct store_key *key)
{
    if ((w->uses & (KEY_DELETES | KEY_DELETES_ALWAYS)) == KEY_DELETES) {
        if (w->source->settings.deletes_rows) add_pending_write(w, key, slice_of(NULL, 0));
    } else if ((w->uses & KEY_STORES) && !(w->call->command->properties & PROPERTY_MOVES) &&
               partition_find(key, STORE_PEEK) == NULL) {
        REFUSE(w, "ERR this command would remove the key, but not its row in source %s. Use DEL",
               w->source->name);
    }
}

/* note_effect() takes one of the command's redo records, which show exactly the values that it has
 * changed. A record with EFFECT_SAME_KEY only continues the patch of an object. */
static void note_effect(struct guarded_write *w, const struct effect_record *record)
{
    struct source *source = source_of(record->key, record->db);
    char name[SOURCE_KEY_MAX];
    struct store_key key;

    if (source == NULL || !source_writes(source) || record->key.len > sizeof name) return;
    w->source = source;
    memcpy(name, record->key.data, record->key.len);
    store_key_make(w->call->store, slice_of(name, record->key.len), record->db, &key);
    switch ((enum effect_kind)record->kind) {
    case EFFECT_STRING:
    case EFFECT_DELTA:
    case EFFECT_SPLICE:
    case EFFECT_LINK:
    case EFFECT_NAMED: note_new_value(w, &key); break;
    case EFFECT_DELETE:
        if (record->number == EFFECT_DELETED) note_removal(w, &key);
        break;
    /* Only strings are written to a source, and the other kinds change no single string. */
    case EFFECT_PACKED:
    case EFFECT_OBJECT:
    case EFFECT_PATCH:
    case EFFECT_PATCH_END:
    case EFFECT_EXPIRY:
    case EFFECT_SWAP:
    case EFFECT_FLUSH:
    case EFFECT_METADATA_ADD:
    case EFFECT_METADATA_REMOVE:
    case EFFECT_WAITER_ADD:
    case EFFECT_WAITER_RETRY:
    case EFFECT_WAITER_REMOVE:
    case EFFECT_UPLOAD_CHUNK:
    case EFFECT_UPLOAD:
    case EFFECT_TOKEN:
    case EFFECT_ELEMENTS_EXPIRED:
    case EFFECT_EPOCH:
    case EFFECT_EVENT:
    case EFFECT_SESSION:
    case EFFECT_REPLY: break;
    }
}

/* ---- the cached keys ------------------------------------------------------------------------- */

static void finish_missing_key(struct guarded_write *w, const struct store_key *key)
{
    bool is_deleted = (w->uses & KEY_DELETES) && w->source->settings.deletes_rows;

    cached_drop(w->source, key);
    if (is_deleted && (w->uses & KEY_DELETES_ALWAYS)) add_pending_write(w, key, slice_of(NULL, 0));
    /* Any other removal only invalidates, and shows nothing about the row. */
    if (is_deleted && w->rc == 0)
        cached_put(w->call, w->source, key,
                   (struct cached_row){.current_ms = key->partition->now_ms});
}

/* check_expiry() refuses a new expiry time. RENAME and COPY pass on that of their first key. */
static void check_expiry(struct guarded_write *w, uint32_t i)
{
    loom_entry *e = partition_find(&w->call->keys[i], STORE_PEEK);
    uint64_t expires_ms = e != NULL && cached_has_type(w->source, e) ? loom_entry_expires_ms(e) : 0;

    if (source_writes(w->source) && expires_ms != 0 && expires_ms != w->old_expires_ms[i] &&
        expires_ms != w->old_expires_ms[0])
        REFUSE(w, GUARD_NO_EXPIRY, w->source->name);
}

static void finish_key(struct guarded_write *w, uint32_t i, bool has_changed)
{
    const struct store_key *key = &w->call->keys[i];
    const struct source *source = w->source;
    loom_entry *e = partition_find(key, STORE_PEEK);

    /* A command that has seen the row and changed nothing leaves the mark valid. */
    if (!has_changed && (e != NULL || (w->uses & KEY_LOADS))) return;
    claim_cancel(key);
    if (e == NULL) {
        finish_missing_key(w, key);
    } else if (!cached_has_type(source, e)) {
        if (!(w->uses & KEY_EXPIRES)) REFUSE(w, GUARD_WRONGTYPE, GUARD_TYPE_OF(source));
    } else {
        w->rc = w->uses & KEY_EXPIRES ? cached_note_expiry(source, key, e, w->old_expires_ms[i])
                                      : cached_note_value(source, key, e);
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

/* run_without_evicting() keeps a command from evicting one of its own values before that has been
 * copied. The executor restores the limit after the command, as it does after a script. */
static void run_without_evicting(struct call *call)
{
    const struct pool *pool = store_pool(call->store, call->session->db);
    bool borrows =
        call->n_keys > 1 && !(call->keys->partition->borrows & pool->bit) && pool_evicts(pool);

    for (uint32_t i = 0; borrows && i < call->n_keys; i++)
        call->keys[i].partition->borrows |= pool->bit;
    run_unwrapped(call);
    for (uint32_t i = 0; borrows && i < call->n_keys; i++)
        call->keys[i].partition->borrows &= ~pool->bit;
}

/* select_written_key() returns true, and sets w->source, if key i may have changed in a source. */
static bool select_written_key(struct guarded_write *w, uint32_t i)
{
    w->source = source_of(name_of_key(&w->call->keys[i]), w->call->session->db);
    return w->source != NULL && !key_is_only_read(w->call, i);
}

static void finish_keys(struct guarded_write *w, const struct effects_savepoint *savepoint)
{
    const struct call *call = w->call;
    size_t offset = savepoint->position.redo, end = effects_current->redo.bytes;
    bool has_changed = effects_current->undo.bytes != savepoint->position.undo ||
                       !effects_can_roll_back(savepoint);
    struct effect_record record;

    while (w->rc == 0 && guard_next_effect(&offset, end, &record)) note_effect(w, &record);
    /* finish_key() changes expiry times, and a key may occur twice, so all checks come first. */
    for (uint32_t i = 0; i < call->n_keys && w->rc == 0; i++)
        if (select_written_key(w, i)) check_expiry(w, i);
    for (uint32_t i = 0; i < call->n_keys && w->rc == 0; i++)
        if (select_written_key(w, i)) finish_key(w, i, has_changed);
}

static uint64_t expiry_in_source(const struct call *call, const struct store_key *key)
{
    const loom_entry *e = source_of(name_of_key(key), call->session->db) != NULL
                              ? partition_find(key, STORE_PEEK)
                              : NULL;

    return e != NULL ? loom_entry_expires_ms(e) : 0;
}

void guard_write(struct call *call, uint32_t uses)
{
    uint64_t only_ms;
    struct guarded_write w = {call, uses, &only_ms, .rc = 0};
    struct effects_savepoint savepoint;
    size_t before = call->reply->bytes;

    if (call->n_keys > 1) w.old_expires_ms = mem_alloc(MEM_BUFFER, call->n_keys * sizeof only_ms);
    if (w.old_expires_ms == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    for (uint32_t i = 0; i < call->n_keys; i++)
        w.old_expires_ms[i] = expiry_in_source(call, &call->keys[i]);
    effects_begin(&savepoint, &call->executor->effects, call->store);
    run_without_evicting(call);
    effects_finish_command();
    /* Only the reply shows whether the command has meant to delete a key that was not cached. */
    if ((uses & KEY_DELETES_ALWAYS) && call->reply->bytes > before &&
        call->reply->at[before] == '-')
        w.uses &= ~(uint32_t)(KEY_DELETES | KEY_DELETES_ALWAYS);
    finish_keys(&w, &savepoint);
    if (w.rc != 0) {
        effects_current->has_failed |= !effects_roll_back(&savepoint);
        reply_rewind(call->reply, before);
        if (*w.refusal != '\0') guard_refuse(call, w.source, "%s", w.refusal);
        else call_failed(call, w.rc);
    }
    effects_end(&savepoint);
    if (call->n_keys > 1) mem_free(MEM_BUFFER, w.old_expires_ms);
}
