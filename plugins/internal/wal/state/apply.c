/* This file applies log entries to a group (see apply.h). */
#include "plugins/internal/wal/state/apply.h"

#include <stdio.h>

#include "core/store/observer.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/files/load_memory.h"
#include "plugins/internal/wal/records/checkpoint_load.h"
#include "plugins/internal/wal/records/redo.h"
#include "plugins/internal/wal/state/prefetch.h"

#define SHORT_REPLY_BYTES 256u /* A reply of at most this size is always kept. */

/* ---- records --------------------------------------------------------------------------------- */

static int apply_token(struct wal_node *w, const struct redo *redo,
                       const struct effect_record *record)
{
    struct group *group = group_of_slot(w, (uint16_t)(record->number % HASH_SLOTS));
    struct loom_slice known;

    if (record->key.len == 0 || record->key.len > DEDUP_KEY_MAX ||
        group->first_partition - redo->first_partition >= redo->n_partitions)
        return LOOM_E_CORRUPT;
    /* The leader may have dropped the token earlier than this node, and then accepted it again. */
    if (dedup_find(&group->dedup, record->key, redo->entry->timestamp_ms, &known))
        dedup_forget_through(&group->dedup, record->key);
    if (dedup_reserve(&group->dedup) != 0) return LOOM_E_NOMEM;
    dedup_add(&group->dedup, record->key, record->body.len != 0 ? record->body : slice_of(NULL, 0));
    return 0;
}

/* apply_upload() takes an upload from the stage, and names its values for the following records. */
static int apply_upload(struct group *group, struct redo *redo, struct staged **upload, uint64_t id)
{
    staged_free_all(*upload);
    *upload = stage_take(&group->stage, id);
    return staged_name(*upload, &redo->named, &redo->n_named);
}

/* The leader also logs a misplaced chunk, which ends the upload on every member. */
static int apply_chunk(struct group *group, const struct redo *redo, struct loom_slice chunk)
{
    int rc = stage_apply(&group->stage, chunk, redo->entry->timestamp_ms);

    return rc == LOOM_E_NOMEM ? rc : 0;
}

static int apply_records(struct group *group, struct redo *redo, struct loom_slice *rest,
                         struct effect_record *record, uint64_t *ret_n)
{
    struct staged *upload = NULL;
    bool is_same_key;
    int rc = 0;

    redo_begin(redo);
    while (rc == 0 && (rc = log_entry_next(rest, record, &is_same_key)) == 1) {
        *ret_n += record->kind != EFFECT_PATCH && record->kind != EFFECT_EPOCH;
        if (record->kind == EFFECT_TOKEN) rc = apply_token(group->wal_node, redo, record);
        else if (record->kind == EFFECT_UPLOAD)
            rc = apply_upload(group, redo, &upload, record->number);
        else if (record->kind != EFFECT_UPLOAD_CHUNK) rc = redo_apply(redo, record, is_same_key);
        else rc = apply_chunk(group, redo, record->body);
    }
    redo_end(redo);
    staged_free_all(upload);
    return rc;
}

static int record_failed(int rc, const struct effect_record *record, size_t offset, size_t bytes,
                         struct error *error)
{
    if (rc == LOOM_E_NOMEM) return error_set(error, rc, "out of memory while applying a log entry");
    if (redo_check_type(record, error) != 0) return LOOM_E_CONFIG;
    return error_set(error, LOOM_E_CORRUPT,
                     "corrupt log entry at byte %zu of %zu: invalid record of kind %u", offset,
                     bytes, record->kind);
}

int apply_log_entry(struct group *group, bool group_only, struct loom_slice payload,
                    struct applied *ret, struct error *error)
{
    struct wal_node *w = group->wal_node;
    struct effect_record record = {0};
    struct log_entry entry;
    int rc = log_entry_parse(payload, &entry, error);

    if (rc != 0) return rc;
    struct redo redo = {
        w->store, &entry, &w->epochs, .first_partition = group_only ? group->first_partition : 0,
        .n_partitions = group_only ? group->n_partitions : store_n_partitions(w->store)};
    bool lacks_keys = LOAD_RELAXED(group->lacks_keys);

    /* The leader of a running member has made space for the entry, unless the member lags. */
    redo.is_recovery = !wal_node_ready(w) && !lacks_keys;
    redo.skips_keys = lacks_keys && !group_keeps_rest(group);
    if (redo.is_recovery && !load_find_memory(payload.len))
        return record_failed(LOOM_E_NOMEM, &record, 0, payload.len, error);
    /* An upload is kept for longer than at the leader, which decides whether it is still usable. */
    if (entry.timestamp_ms > STAGE_IDLE_MS)
        stage_expire(&group->stage, entry.timestamp_ms - STAGE_IDLE_MS);
    *ret = (struct applied){.timestamp_ms = entry.timestamp_ms, .notes = entry.notes};
    /* Readers must have the entry's time before they can see its changes. */
    group_timestamp(group, entry.timestamp_ms);
    if (store_has_tier(w->store)) prefetch_entry(w->store, &entry);
    store_writer.replays = true;
    if (lacks_keys) load_eviction_current = &w->eviction;
    rc = apply_records(group, &redo, &entry.records, &record, &ret->n_records);
    if (lacks_keys) load_eviction_current = NULL;
    store_writer.replays = false;
    ret->mismatches = redo.mismatches;
    if (rc == LOOM_E_CONFIG) return misplaced_error(w->store, redo.misplaced_db, error);
    /* Only its application shows whether the body of a record is valid for the present data. */
    if (rc != 0 && rc != LOOM_E_NOMEM && apply_check(payload, NULL) == 0)
        return error_set(error, LOOM_E_CORRUPT,
                         "corrupt log entry: a committed record of kind %u cannot be applied",
                         record.kind);
    return rc == 0 ? 0
                   : record_failed(rc, &record, (size_t)(entry.records.data - payload.data),
                                   payload.len, error);
}

/* ---- notes ----------------------------------------------------------------------------------- */

static void publish_event(const struct group *group, const struct effect_record *note)
{
    const struct store *store = group->wal_node->store;

    if (note->body.len == 0 || note->body.data[note->body.len - 1] != '\0') return;
    observer_deliver_event(&(struct key_event){store_partition(store, group->first_partition),
                                               (uint32_t)note->number, note->body.data, note->key,
                                               note->db});
}

/* may_keep_reply() returns false if a session's replies would use too much memory. Every member
 * keeps them, although the client is charged on one node only. */
static bool may_keep_reply(struct group *group, const struct record_number *numbered, size_t bytes)
{
    if (bytes <= SHORT_REPLY_BYTES) return true;
    struct kept_session *kept = replies_of(&group->replies, numbered->session_id);

    replies_forget(kept, numbered->acknowledged);
    return (kept != NULL ? reply_waiting(&kept->bytes) : 0) + bytes <=
           headroom_part(8 * wal_node_n_groups(group->wal_node), 0, UINT64_MAX);
}

void apply_notes(struct group *group, struct loom_slice notes, bool with_events)
{
    struct record_number numbered = {0};
    struct effect_record note = {0};

    while (log_entry_next(&notes, &note, NULL) == 1) {
        if (note.kind == EFFECT_EVENT && with_events) publish_event(group, &note);
        if (note.kind == EFFECT_SESSION && note.body.len == 8)
            numbered =
                (struct record_number){le_get(note.body.data, 8), .acknowledged = note.number};
        if (note.kind != EFFECT_REPLY || numbered.session_id == 0) continue;
        numbered.number = note.number;
        if (!may_keep_reply(group, &numbered, note.body.len)) note.body.len = 0;
        replies_add(
            &group->replies, &numbered,
            &(struct reply){.at = (char *)(uintptr_t)note.body.data, .bytes = note.body.len});
    }
}

/* ---- validating and describing entries ------------------------------------------------------- */

int apply_check(struct loom_slice payload, struct error *error)
{
    struct effect_record record = {0};
    struct log_entry entry;
    int rc = log_entry_parse(payload, &entry, error);

    if (rc != 0) return rc;
    while ((rc = log_entry_next(&entry.records, &record, NULL)) == 1)
        if (record.kind < EFFECT_STRING || record.kind > EFFECT_EPOCH ||
            redo_check_type(&record, NULL) != 0)
            break;
    return rc == 0 ? 0
                   : record_failed(LOOM_E_CORRUPT, &record,
                                   (size_t)(entry.records.data - payload.data), payload.len, error);
}

static const char *describe_kind(uint8_t kind)
{
    if (kind == EFFECT_DELETE) return "removal of";
    if (kind == EFFECT_EXPIRY) return "expiry time of";
    if (kind == EFFECT_DELTA || kind == EFFECT_SPLICE || kind == EFFECT_PATCH_END)
        return "change to";
    return kind <= EFFECT_NAMED && kind != EFFECT_PATCH ? "new value of" : NULL;
}

void apply_describe(struct loom_slice payload, char *ret, size_t capacity)
{
    struct effect_record record = {0};
    struct log_entry entry;
    size_t n_more = 0, bytes = 0;
    uint32_t seen = 0;

    ret[0] = '\0';
    if (log_entry_parse(payload, &entry, NULL) != 0) return;
    while (bytes < capacity && log_entry_next(&entry.records, &record, NULL) == 1) {
        if (describe_kind(record.kind) == NULL) continue;
        if (seen >> record.kind & 1) n_more++;
        else
            bytes +=
                (size_t)snprintf(ret + bytes, capacity - bytes, "%s%s %.*s", bytes > 0 ? ", " : "",
                                 describe_kind(record.kind),
                                 (int)(record.key.len < 48 ? record.key.len : 48), record.key.data);
        seen |= 1u << record.kind;
    }
    if (n_more > 0 && bytes < capacity)
        snprintf(ret + bytes, capacity - bytes, " and %zu more", n_more);
}
