/* This file manages the buffers, savepoints and held messages of a struct effects (see
 * effects.h). */
#include "core/store/effects_private.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/observer.h"
#include "core/store/store_private.h"

#define FIRST_BYTES 2048u
#define KEEP_BYTES (256u << 10) /* effects_reset() frees a buffer that is larger. */

/* ---- buffers --------------------------------------------------------------------------------- */

thread_local struct effects *effects_current;

/* may_record() returns true if the running command may add `bytes` to its records, for which it
 * needs `needed_bytes` of memory. */
static bool may_record(const struct effects *fx, size_t bytes, size_t needed_bytes)
{
    const struct effects_position *from = fx->command;

    return from == NULL || mem_is_available(needed_bytes) ||
           effects_bytes(fx) - fx->retained_bytes + bytes <=
               from->redo + from->notes + from->undo + from->held + EFFECTS_ALWAYS_BYTES;
}

char *effects_buffer_grow(struct effects *fx, struct effects_buffer *b, size_t bytes)
{
    size_t spare = b->bytes / (b->bytes < 4 * KEEP_BYTES ? 2 : 8);
    size_t capacity = mem_capacity_of(b->bytes + bytes + spare + FIRST_BYTES);
    bool is_logged = b == &fx->redo || b == &fx->notes;

    /* The log makes a copy of its records. */
    if (!may_record(fx, bytes, capacity - b->capacity + (is_logged ? b->bytes + bytes : 0))) {
        effects_fail_for_memory(fx);
        if (is_logged || b == &fx->held) return NULL;
    }
    char *at = mem_realloc(MEM_EFFECT, b->at, capacity);

    /* An undo record must not be lost for want of spare capacity. */
    if (at == NULL && b == &fx->undo)
        at = mem_realloc(MEM_EFFECT, b->at, capacity = b->bytes + bytes + 1);
    if (at == NULL && (is_logged || b == &fx->held || b == &fx->changing))
        effects_fail_for_memory(fx);
    if (at == NULL) return NULL;
    b->at = at;
    b->capacity = capacity;
    return at + b->bytes;
}

void effects_retain(struct effects *fx, int64_t bytes)
{
    uint64_t retained = fx->retained_bytes += (uint64_t)bytes;

    if (retained < fx->charged_bytes) {
        mem_transfer(MEM_EFFECT, MEM_BLOB, fx->charged_bytes - retained);
        fx->charged_bytes = retained;
    } else if (retained - fx->charged_bytes > MEM_STEP_BYTES) {
        /* A blob that several keys share is retained once for each, but was allocated only once. */
        uint64_t wanted = retained - fx->charged_bytes, most = mem_used(MEM_BLOB);

        mem_transfer(MEM_BLOB, MEM_EFFECT, wanted < most ? wanted : most);
        fx->charged_bytes += wanted < most ? wanted : most;
    }
}

void effects_keep_watch(struct effects_watch saved)
{
    struct effects *fx = effects_current;
    char *at = fx != NULL ? effects_buffer_reserve(fx, &fx->watches, sizeof saved) : NULL;

    if (at == NULL) return;
    memcpy(at, &saved, sizeof saved);
    fx->watches.bytes += sizeof saved;
}

static void buffer_empty(struct effects_buffer *b, size_t keep_bytes)
{
    b->bytes = 0;
    if (b->capacity <= keep_bytes) return;
    mem_free(MEM_EFFECT, b->at);
    *b = (struct effects_buffer){0};
}

static void effects_empty(struct effects *fx, size_t keep_bytes)
{
    effects_truncate(fx, &(struct effects_position){0});
    buffer_empty(&fx->redo, keep_bytes);
    buffer_empty(&fx->notes, keep_bytes);
    buffer_empty(&fx->undo, keep_bytes);
    buffer_empty(&fx->held, keep_bytes);
    buffer_empty(&fx->changing, keep_bytes);
    buffer_empty(&fx->watches, keep_bytes);
    fx->has_failed = fx->lacks_memory = fx->has_moved_blob = false;
    fx->command = NULL;
}

void effects_reset(struct effects *fx) { effects_empty(fx, KEEP_BYTES); }
void effects_free(struct effects *fx) { effects_empty(fx, 0); }

void effects_truncate(struct effects *fx, const struct effects_position *from)
{
    undo_discard(fx, from);
    fx->redo.bytes = from->redo;
    fx->notes.bytes = from->notes;
    fx->held.bytes = from->held;
    fx->watches.bytes = from->watches;
    fx->n_losses = from->n_losses;
    fx->added_bytes = from->added_bytes;
    fx->removed_bytes = from->removed_bytes;
    fx->logged_kinds = 0;
    fx->last_key = NULL;
}

void effects_drop_undo(struct effects *fx)
{
    undo_discard(fx, &(struct effects_position){0});
    fx->removed_bytes = 0;
}

uint64_t effects_size_since(const struct effects *fx, const struct effects_position *from)
{
    uint64_t before = from->redo + from->notes + from->undo + from->held + from->retained_bytes;
    uint64_t recorded = effects_bytes(fx) - before - (fx->removed_bytes - from->removed_bytes);
    uint64_t added = fx->added_bytes - from->added_bytes;

    return recorded > added ? recorded : added;
}

/* ---- records --------------------------------------------------------------------------------- */

char *effects_add(struct effects *fx, const struct effect_record *record)
{
    struct effects_buffer *b = record->kind >= EFFECT_EVENT ? &fx->notes : &fx->redo;
    size_t bytes = 2 + 3 * VARINT_BYTES + record->key.len + record->body.len;

    if (fx->log == NULL) return NULL;
    bool fits = fx->redo.bytes + fx->notes.bytes + bytes <= EFFECTS_BYTES_MAX;
    char *at = fits ? effects_buffer_reserve(fx, b, bytes) : NULL;

    if (b == &fx->redo) fx->last_key = NULL;
    if (at == NULL) {
        fx->has_failed = true;
        return NULL;
    }
    *at++ = (char)record->kind;
    *at++ = (char)record->db;
    at = varint_put(varint_put(at, record->number), record->key.len);
    if (record->key.len != 0) at = mempcpy(at, record->key.data, record->key.len);
    at = varint_put(at, record->body.len);
    if (record->body.data != NULL) memcpy(at, record->body.data, record->body.len);
    b->bytes = (size_t)(at - b->at) + record->body.len;
    return at;
}

void effects_append(struct effects *fx, struct loom_slice bytes)
{
    char *at = effects_buffer_reserve(fx, &fx->redo, bytes.len);

    fx->has_failed |= at == NULL;
    if (at == NULL || bytes.len == 0) return;
    memcpy(at, bytes.data, bytes.len);
    fx->redo.bytes += bytes.len;
}

char *effects_add_for(const struct store_key *key, enum effect_kind kind, uint64_t number,
                      struct loom_slice body)
{
    struct effects *fx = effects_current;

    return effects_add(fx, &(struct effect_record){kind,
                                                   store_db_logical(fx->store, key->key.db),
                                                   number,
                                                   {key->key.at, key->key.bytes},
                                                   body});
}

/* ---- held messages --------------------------------------------------------------------------- */

/* The payload follows this struct. */
struct held {
    effects_callback *send;
    void *arg;
    struct store_writer writer;
    size_t bytes;
};

bool effects_hold(effects_callback *send, void *arg, const struct loom_slice *parts, size_t n_parts)
{
    struct effects *fx = effects_current;
    struct held held = {send, arg, store_writer, 0};

    if (fx == NULL) return false;
    for (size_t i = 0; i < n_parts; i++) held.bytes += parts[i].len;
    char *at = effects_buffer_reserve(fx, &fx->held, sizeof held + effects_aligned(held.bytes));

    if (at == NULL) {
        /* The message is sent at once only if the change will not be rolled back. */
        fx->has_failed |= fx->log != NULL;
        return fx->has_failed;
    }
    at = mempcpy(at, &held, sizeof held);
    for (size_t i = 0; i < n_parts; i++)
        if (parts[i].len != 0) at = mempcpy(at, parts[i].data, parts[i].len);
    fx->held.bytes += sizeof held + effects_aligned(held.bytes);
    return true;
}

void effects_send_held(struct effects *fx)
{
    if (fx->held.bytes == 0) return;
    const struct store_writer writer = store_writer;
    struct effects *current = effects_current;

    effects_current = NULL;
    for (size_t i = 0; i < fx->held.bytes;) {
        const struct held *held = (const struct held *)(void *)(fx->held.at + i);

        store_writer = held->writer;
        held->send(held->arg, slice_of(held + 1, held->bytes));
        i += sizeof *held + effects_aligned(held->bytes);
    }
    fx->held.bytes = 0;
    store_writer = writer;
    effects_current = current;
}

/* ---- savepoints ------------------------------------------------------------------------------ */

void effects_begin(struct effects_savepoint *ret, struct effects *own, struct store *store)
{
    ret->is_outermost = effects_current == NULL;
    if (ret->is_outermost) {
        own->store = store;
        effects_current = own;
    }
    ret->position = effects_position(effects_current);
    quota_defer();
}

void effects_end(const struct effects_savepoint *savepoint)
{
    struct effects *fx = effects_current;

    quota_settle(fx->store);
    if (!savepoint->is_outermost) return;
    effects_current = NULL;
    effects_send_held(fx);
    effects_reset(fx);
}

bool effects_roll_back(const struct effects_savepoint *savepoint)
{
    int rc = effects_undo(effects_current, &savepoint->position);

    if (rc == LOOM_E_STATE) return false;
    if (rc != 0) {
        LOG_ERROR("store", "cannot roll back a command: %s. The node stops to protect its data",
                  error_name(rc));
        abort();
    }
    for (struct effects_buffer *b = &effects_current->watches;
         b->bytes > savepoint->position.watches;) {
        const struct effects_watch *saved = (void *)(b->at + (b->bytes -= sizeof *saved));

        saved->restore(saved);
    }
    effects_truncate(effects_current, &savepoint->position);
    return true;
}
