/* This file implements the verbs that read and end a pending write (see cmd_source.h). Only the
 * leader decides the outcome, because only it knows about the attempts of all nodes. */
#include <inttypes.h>

#include "core/base/text.h"
#include "core/command/call.h"
#include "core/store/logged.h"
#include "core/store/restore.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/cached.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/cmd_source.h"
#include "plugins/internal/sources/freshness.h"

#define OUTCOME_SLACK_MS 10000u /* An outcome is kept for this much longer than the timeout. */
/* A repeated LOOM.ONCE reads the outcome again, for as long as its token lives. */
#define OUTCOME_MIN_MS 60000u
#define CLOCK_STEP_MAX_MS 1000u

/* delays_outcome() makes an outcome follow the invalidations of client-side caches, like the reply
 * to any write. The fence is raised by the commit, which only the first reply proves. */
static bool delays_outcome(const struct source_call *c)
{
    const struct fence *fence = store_fence(c->call->store);

    if (state_kind_of(c->name) != STATE_OUTCOME ||
        !LOAD_RELAXED(c->key->partition->notifies_changes))
        return false;
    uint64_t wait_id = c->token != 0 ? fence_wait_id(fence) : 0;

    if (c->number != 0 && c->number < wait_id) wait_id = c->number;
    if (c->token != 0 && !fence_holds(fence, wait_id)) return false;
    verb_reply(c, 0, "delayed %" PRIu64, wait_id);
    return true;
}

/* may_be_queued() is for a missing outcome. The text names the source if its client is late. */
static bool may_be_queued(const struct source_call *c)
{
    SOURCES_EACH (source)
        if (slice_equal_text(c->text, source->name))
            return backlog_has_long_queue(source, c->key->partition);
    return false;
}

void verb_read(const struct source_call *c)
{
    loom_entry *e = partition_find(c->key, STORE_PEEK);
    struct value_view view = {0};

    if (e != NULL && delays_outcome(c)) return;
    int rc = state_kind_of_entry(e) != STATE_NONE ? value_read(c->key->partition, e, &view) : 1;

    if (rc == 0) reply_bulk(c->call->reply, view.at, view.bytes);
    else verb_reply(c, rc, "%s", may_be_queued(c) ? "queued" : "none");
    value_release(&view);
}

/* This is the pending write that a verb is about. */
struct ending_write {
    const struct source_call *c;
    struct state_owner owner;
    struct pending_write write;
    struct value_view view;
    /* The client's key. It is not usable after a change of the prefix, or if the key has moved to
     * another slot because its database has become unsharded. */
    struct store_key key;
    bool has_key;
};

/* open_write() replies and returns false unless the key holds the write with the verb's version.
 * The caller releases ret->view in either case. */
static bool open_write(const struct source_call *c, struct ending_write *ret)
{
    int found = pending_write_get(c->key, &ret->write, &ret->view);

    ret->c = c;
    if (!state_key_parse(c->name, STATE_PENDING, &ret->owner))
        return call_error(c->call, "the leader of this key cannot write to its source");
    if (found != 1 || ret->write.version != c->number) {
        verb_reply(c, found, "gone");
        return false;
    }
    store_key_make(c->call->store, ret->owner.key, ret->owner.db, &ret->key);
    ret->has_key = ret->key.slot == c->key->slot && !ret->owner.is_former;
    return true;
}

static void drop_cached_value(const struct ending_write *w)
{
    bool existed = w->has_key && partition_find(&w->key, STORE_PEEK) != NULL;

    if (w->has_key) cached_drop(w->owner.source, &w->key);
    if (existed) observer_event(&w->key, LOOM_EVENT_GENERIC, "del");
}

/* show_stored_value() makes a write-through visible. With notifications, the row may have been
 * changed and invalidated again already, so only a load is safe. */
static void show_stored_value(const struct ending_write *w)
{
    const struct source *source = w->owner.source;
    const struct cached_row row = {w->write.value, 0, w->c->call->now_ms};

    if (!w->has_key) return;
    claim_cancel(&w->key);
    if (w->c->token == 1 || (w->write.flags & PENDING_UNVERIFIED) || source->settings.listens ||
        source->layout->type != SOURCE_STRING || cached_put(w->c->call, source, &w->key, row) != 0)
        cached_drop(source, &w->key);
    if (row.value.data != NULL) observer_event(&w->key, LOOM_EVENT_STRING, "set");
    else observer_event(&w->key, LOOM_EVENT_GENERIC, "del");
}

/* remove_write() releases the view. The next version of the key can come only from the clock. */
static void remove_write(struct ending_write *w)
{
    uint64_t next_ms = w->write.version / VERSIONS_PER_MS + 1;

    value_release(&w->view);
    w->view = (struct value_view){0};
    state_remove(w->c->key);
    if (next_ms < w->c->call->now_ms + CLOCK_STEP_MAX_MS && w->c->key->partition->log != NULL)
        store_log_advance(w->c->key->partition->log, next_ms);
}

/* may_have_failed() returns true for a write-through from a backup, whose client may since have
 * been promised that it is never stored. Only its age reveals a copy of the files. */
static bool may_have_failed(const struct ending_write *w)
{
    const struct source *source = w->owner.source;
    const struct call *call = w->c->call;
    uint64_t written_ms = w->write.version / VERSIONS_PER_MS;
    uint64_t stamp = store_restore_stamp(call->store);

    if ((w->write.flags & (PENDING_THROUGH | PENDING_RETRIED)) != PENDING_THROUGH) return false;
    if (!(w->write.flags & PENDING_UNVERIFIED) && !w->owner.is_former &&
        freshness_overdue_ms(source, w->c->key->partition) != FRESHNESS_UNVERIFIED)
        return false;
    return (RESTORE_PHASE(stamp) != RESTORE_OFF && written_ms <= RESTORE_TIME_MS(stamp)) ||
           written_ms + source->settings.timeout_ms + OUTCOME_SLACK_MS < call->now_ms;
}

void verb_retry(const struct source_call *c)
{
    struct ending_write w;
    bool is_open = open_write(c, &w);

    if (is_open && may_have_failed(&w)) {
        drop_cached_value(&w);
        remove_write(&w);
        verb_reply(c, 0, "gone");
        return;
    }
    value_release(&w.view);
    if (is_open) verb_reply(c, pending_write_add_flag(c->key, PENDING_RETRIED), "OK");
}

/* A client whose outcome cannot be stored gets -UNCERTAIN, which is still true. */
static void end_write_through(struct ending_write *w)
{
    const struct source_call *c = w->c;
    const struct source *source = w->owner.source;
    bool is_retried = w->write.flags & PENDING_RETRIED;
    uint64_t ttl_ms = source->settings.timeout_ms + OUTCOME_SLACK_MS;
    char name[STATE_HEAD_BYTES];
    struct text outcome = {0};
    struct store_key key;

    if (slice_is(c->verb, "stored")) {
        text_add(&outcome, "%c", OUTCOME_REPLY);
        text_add_bytes(&outcome, w->write.note.data, w->write.note.len);
        show_stored_value(w);
    } else {
        text_add(&outcome, "%c%s source %s %s: %.*s", OUTCOME_ERROR,
                 is_retried ? "UNCERTAIN" : "IOERR", source->name,
                 is_retried                      ? "may have stored the write in an earlier attempt"
                 : slice_is(c->verb, "rejected") ? "has rejected the write"
                                                 : "has not stored the write",
                 CMD_SHOWN(c->text, SOURCE_ERROR_BYTES));
        if (is_retried || slice_is(c->verb, "unapplied")) drop_cached_value(w);
    }
    state_head_write(name, c->key->slot, STATE_OUTCOME, w->write.outcome_id);
    store_key_make(c->call->store, slice_of(name, sizeof name), sources.state_db, &key);
    remove_write(w);
    if (!outcome.failed)
        state_put(&key, text_bytes(&outcome),
                  c->call->now_ms + (ttl_ms > OUTCOME_MIN_MS ? ttl_ms : OUTCOME_MIN_MS));
    text_free(&outcome);
    verb_reply(c, 0, "OK");
}

/* kill_write() keeps a write-behind until it is in the dead-letter stream, in another group. */
static void kill_write(struct ending_write *w)
{
    const struct source_call *c = w->c;
    char note[SOURCE_ERROR_BYTES + 16];

    snprintf(note, sizeof note, "%s %.*s",
             slice_is(c->verb, "rejected")      ? "rejected"
             : w->write.flags & PENDING_RETRIED ? "uncertain"
                                                : "not-applied",
             CMD_SHOWN(c->text, SOURCE_ERROR_BYTES - 1));
    w->write.flags |= PENDING_DEAD;
    w->write.note = slice_of_text(note);
    int rc = pending_write_put(c->key, &w->write);

    if (rc == 0) drop_cached_value(w);
    verb_reply(c, rc, "dead %s", note);
}

void verb_end_write(const struct source_call *c)
{
    struct ending_write w;

    if (!open_write(c, &w)) {
        /* The reply has been written. */
    } else if (slice_is(c->verb, "cancel") && (w.write.flags & PENDING_RETRIED)) {
        verb_reply(c, 0, "gone");
    } else if (w.write.flags & PENDING_THROUGH) {
        end_write_through(&w);
    } else if (slice_is(c->verb, "stored") || slice_is(c->verb, "remove")) {
        /* A notification may have come while the key was still served from this write. */
        if (w.has_key && w.owner.source->settings.listens) cached_drop(w.owner.source, &w.key);
        remove_write(&w);
        verb_reply(c, 0, "OK");
    } else {
        kill_write(&w);
    }
    value_release(&w.view);
}
