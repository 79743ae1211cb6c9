/* This file makes a command, transaction or script atomic with regard to the rules of sources, and
 * turns a write-through into a pending write (see guard.h). */
#include <inttypes.h>
#include <stdarg.h>

#include "core/base/mem.h"
#include "core/base/text.h"
#include "core/command/pending_reply.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/metadata.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/command_keys.h"
#include "plugins/internal/sources/guard.h"

#define REPLY_EXTRA_BYTES                                                                          \
    (64u << 10) /* The reply of a write-through may exceed value_max by this. */

thread_local struct guarded_unit *guarded_unit;

bool guard_next_effect(size_t *offset, size_t end, struct effect_record *ret)
{
    const struct effects *fx = effects_current;
    uint64_t key_bytes = 0, body_bytes = 0;

    if (*offset >= end || fx->has_failed) return false;
    const char *at = fx->redo.at + *offset + 2, *stop = fx->redo.at + end;

    *ret = (struct effect_record){.kind = (uint8_t)at[-2], .db = (uint8_t)at[-1]};
    varint_take(&at, stop, &ret->number);
    varint_take(&at, stop, &key_bytes);
    ret->key = slice_of(at, key_bytes);
    at += key_bytes;
    varint_take(&at, stop, &body_bytes);
    ret->body = slice_of(at, body_bytes);
    *offset = (size_t)(at + body_bytes - fx->redo.at);
    return true;
}

void guard_refuse(struct call *call, const struct source *source, const char *format, ...)
{
    char error[sizeof guarded_unit->refusal];
    va_list args;

    va_start(args, format);
    vsnprintf(error, sizeof error, format, args);
    va_end(args);
    reply_error(call->reply, "%s", error);
    if (guarded_unit != NULL && source_writes(source) && *guarded_unit->refusal == '\0')
        memcpy(guarded_unit->refusal, error, sizeof error);
}

bool guarded_unit_begin(struct guarded_unit *unit, struct call *call)
{
    if (guarded_unit != NULL || !effects_are_logged()) return false;
    unit->call = call;
    unit->reply_bytes = call->reply->bytes;
    unit->reply_offset = reply_waiting(call->reply);
    unit->key_hash = 0;
    unit->uses_more = false;
    unit->source = NULL;
    *unit->refusal = '\0';
    effects_begin(&unit->savepoint, &call->executor->effects, call->store);
    guarded_unit = unit;
    if (!call_is_exec(call)) guarded_unit_note_call(call);
    return true;
}

void guarded_unit_note_key(struct loom_slice name, uint8_t db)
{
    if (guarded_unit == NULL || guarded_unit->uses_more) return;
    uint64_t hash = hash_key(name.data, name.len, db, sources.seed) | 1;

    guarded_unit->uses_more = guarded_unit->key_hash != 0 && guarded_unit->key_hash != hash;
    guarded_unit->key_hash = hash;
}

void guarded_unit_note_call(const struct call *call)
{
    const struct command *c = call->command;
    struct key_positions keys = {0};

    if (guarded_unit == NULL || guarded_unit->uses_more) return;
    bool uses_keyspace = c->first_key == 0 && !(c->flags & COMMAND_SCRIPT) &&
                         (c->flags & (COMMAND_ROUTED | COMMAND_INSPECTS));

    guarded_unit->uses_more = uses_keyspace || (c->flags & COMMAND_PUBLISHES) ||
                              command_other_db(call) != call->session->db;
    /* A key that a script only declares selects its Raft group. A plugin's own code may read it. */
    if (!command_runs_script(c) || c->api_def != NULL)
        command_key_positions(c, call->argc, call->argv, &keys);
    for (uint32_t i = 0; i < keys.n; i++)
        guarded_unit_note_key(call->argv[key_positions_at(&keys, i)], call->session->db);
}

bool guarded_unit_note_row(struct source *source, const struct store_key *pending)
{
    struct guarded_unit *unit = guarded_unit;
    struct state_key *own = &unit->pending;

    if (unit->source != NULL) return guarded_unit_has_opened(name_of_key(pending));
    unit->source = source;
    own->key = *pending;
    own->key.key.at = memcpy(own->name, pending->key.at, pending->key.bytes);
    return true;
}

/* ---- write-through --------------------------------------------------------------------------- */

static bool changes_metadata(const struct effect_record *record)
{
    return record->kind == EFFECT_METADATA_ADD || record->kind == EFFECT_METADATA_REMOVE;
}

static bool changes_script_cache(const struct effect_record *record)
{
    return changes_metadata(record) && record->body.len > 1 &&
           (uint8_t)record->body.data[1] < METADATA_LIBRARY;
}

/* Functions and users are the data that a unit can change without a key. */
static bool uses_only_row(const struct guarded_unit *unit)
{
    size_t offset = unit->savepoint.position.redo;
    struct effect_record record;

    while (guard_next_effect(&offset, effects_current->redo.bytes, &record))
        if (changes_metadata(&record) && !changes_script_cache(&record)) return false;
    return !unit->uses_more;
}

/* encode_write() adds the reply to the open pending write. It sets a refusal if it fails. */
static struct loom_slice encode_write(struct guarded_unit *unit, struct pending_write *write)
{
    const struct reply *reply = unit->call->reply;
    size_t bytes = reply_waiting(reply) - unit->reply_offset;
    bool fits =
        !reply->failed && bytes <= unit->source->settings.value_max_bytes + REPLY_EXTRA_BYTES;
    char *note = fits ? mem_alloc(MEM_BUFFER, bytes + 1) : NULL, id[LAYOUT_ID_BYTES + 2];
    struct loom_slice encoded = slice_of(NULL, 0);

    if (note != NULL) {
        reply_flatten(reply, unit->reply_offset, note, bytes);
        snprintf(id, sizeof id, "%016" PRIx64, sources_unique());
        memcpy(write->outcome_id, id + 1, LAYOUT_ID_BYTES);
        write->flags = PENDING_THROUGH;
        write->note = slice_of(note, bytes);
        encoded = pending_write_encode(write);
        mem_free(MEM_BUFFER, note);
    }
    if (encoded.data == NULL)
        snprintf(unit->refusal, sizeof unit->refusal,
                 REQUEST_ROLLED_BACK
                 "its reply exceeds value_max in [%s], or does not fit in memory",
                 unit->source->section);
    return encoded;
}

/* roll_back_unit() keeps the changes of the script cache, because EVALSHA may follow an EVAL. */
static void roll_back_unit(struct guarded_unit *unit)
{
    size_t offset = unit->savepoint.position.redo;
    struct effect_record record;
    struct text kept = {0};

    while (guard_next_effect(&offset, effects_current->redo.bytes, &record)) {
        if (!changes_script_cache(&record)) continue;
        text_add_bytes(&kept, &record, sizeof record);
        text_add_bytes(&kept, record.body.data, record.body.len);
    }
    effects_current->has_failed |= !effects_roll_back(&unit->savepoint);
    reply_rewind(unit->call->reply, unit->reply_bytes);
    for (offset = 0; !kept.failed && offset < kept.used;
         offset += sizeof record + record.body.len) {
        memcpy(&record, kept.at + offset, sizeof record);
        metadata_apply(
            store_partition_of_slot(unit->call->store, (uint16_t)record.number)->metadata,
            slice_of(kept.at + offset + sizeof record, record.body.len),
            record.kind == EFFECT_METADATA_ADD);
    }
    text_free(&kept);
}

/* keep_only_write() returns true if it has replaced the unit with its pending write. */
static bool keep_only_write(struct guarded_unit *unit)
{
    const struct store_key *state = &unit->pending.key;
    struct loom_slice encoded = slice_of(NULL, 0);
    char outcome[STATE_HEAD_BYTES];
    struct pending_write write;
    struct value_view view;
    int rc = pending_write_get(state, &write, &view);

    /* Without an open write, the unit has been rolled back already, for example by a timeout. */
    if (rc < 0) effects_fail_for_memory(effects_current);
    else if (rc == 1 && (write.flags & PENDING_OPEN) && uses_only_row(unit))
        encoded = encode_write(unit, &write);
    else if (rc == 1 && (write.flags & PENDING_OPEN))
        snprintf(unit->refusal, sizeof unit->refusal, GUARD_ONE_ROW, unit->source->name);
    value_release(&view);
    if (encoded.data == NULL) return false;
    roll_back_unit(unit);
    if ((rc = state_put(state, encoded, 0)) != 0) {
        call_failed(unit->call, rc);
    } else {
        backlog_note_written(unit->source, state, write.version);
        state_head_write(outcome, state->slot, STATE_OUTCOME, write.outcome_id);
        reply_error(unit->call->reply, GUARD_UNCONFIRMED, unit->source->name, (int)sizeof outcome,
                    outcome);
    }
    mem_free(MEM_BUFFER, (void *)(uintptr_t)encoded.data);
    return true;
}

bool guarded_unit_end(struct guarded_unit *unit)
{
    ASSERT(guarded_unit == unit);
    guarded_unit = NULL;
    bool is_replaced = unit->source != NULL && *unit->refusal == '\0' && keep_only_write(unit);

    if (*unit->refusal != '\0') {
        roll_back_unit(unit);
        reply_error(unit->call->reply, "%s", unit->refusal);
    }
    effects_end(&unit->savepoint);
    return !is_replaced && *unit->refusal == '\0';
}
