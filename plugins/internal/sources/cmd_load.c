/* This file implements the verbs that load and invalidate a key (see cmd_source.h). */
#include <inttypes.h>

#include "plugins/internal/sources/cached.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/cmd_source.h"
#include "plugins/internal/sources/freshness.h"
#include "plugins/internal/sources/reserve.h"

/* After a failed load, a stale value is served for this long before the next attempt. */
#define RETRY_STALE_MS 1000u

static const struct source *source_of_call(const struct source_call *c)
{
    return c->name.len <= SOURCE_KEY_MAX ? source_of(c->name, c->call->session->db) : NULL;
}

enum newer_write { NEWER_NONE, NEWER_USABLE, NEWER_UNVERIFIED };

/* find_newer_write() looks for an acknowledged write that the row lacks. It returns a value of enum
 * newer_write or an error, and the caller releases *ret_view. */
static int find_newer_write(const struct source *source, const struct store_key *key,
                            struct pending_write *ret, struct value_view *ret_view)
{
    struct state_key state;

    state_key_make(source, key, STATE_PENDING, &state);
    int found = pending_write_get(&state.key, ret, ret_view);

    if (found != 1) return found;
    if (ret->flags & (PENDING_THROUGH | PENDING_DEAD)) return NEWER_NONE;
    return (ret->flags & PENDING_UNVERIFIED) || source->layout->type != SOURCE_STRING ||
                   freshness_overdue_ms(source, key->partition) == FRESHNESS_UNVERIFIED
               ? NEWER_UNVERIFIED
               : NEWER_USABLE;
}

static void claim_row(const struct source_call *c, const struct source *source, bool is_stale)
{
    const struct mark mark = mark_get(source, c->key);
    struct pending_write write;
    struct value_view view;
    uint64_t token = 0;
    int rc = find_newer_write(source, c->key, &write, &view);

    value_release(&view);
    if (rc == NEWER_USABLE || rc < 0) verb_reply(c, rc, "pending");
    else if (rc == NEWER_UNVERIFIED) verb_reply(c, 0, "busy an earlier write of the key");
    else if (freshness_overdue_ms(source, c->key->partition) == FRESHNESS_UNVERIFIED)
        verb_reply(c, 0, "busy the removal of old rows");
    else if (is_stale && mark.kind == MARK_FAILED) verb_reply(c, 0, "stale %s", mark.error);
    else if (LOAD_RELAXED(source->backlog.n_former) != 0) /* One of them may be for this row. */
        verb_reply(c, 0, "busy the writes with the former prefix");
    else if ((rc = claim_grant(source, c->key, c->token, &token)) == LOOM_E_BUSY)
        verb_reply(c, 0, "busy the load of another node");
    else verb_reply(c, rc, "granted %" PRIu64, token);
}

/* The nodes change a layout at slightly different times. A load for another layout would read the
 * wrong row, so the client's command runs again instead. */
void verb_claim(const struct source_call *c)
{
    const struct source *source = source_of_call(c);
    enum cached_age age = source != NULL && slice_equal_text(c->text, source->layout->id)
                              ? cached_age(source, c->key, partition_find(c->key, STORE_PEEK))
                              : CACHED_FRESH;

    if (LOAD_RELAXED(reserve.is_occupied)) call_error(c->call, RESERVE_OCCUPIED, sources.state_db);
    else if (age == CACHED_FRESH ||
             (age == CACHED_REFRESH_DUE &&
              (slice_is(c->verb, "claim") || mark_get(source, c->key).kind == MARK_FAILED)))
        verb_reply(c, 0, "ready");
    else claim_row(c, source, age == CACHED_STALE);
}

static void fail_load(const struct source_call *c, const struct source *source)
{
    loom_entry *e = partition_find(c->key, STORE_PEEK);
    struct mark mark = mark_get(source, c->key);

    mark.kind = MARK_FAILED;
    snprintf(mark.error, sizeof mark.error, "%.*s", CMD_SHOWN(c->text, sizeof mark.error - 1));
    if (e != NULL && cached_age(source, c->key, e) != CACHED_MISSING &&
        mark_set(source, c->key, &mark, RETRY_STALE_MS) == 0)
        verb_reply(c, 0, "stale %s", mark.error);
    else verb_reply(c, 0, "released");
}

void verb_end_claim(const struct source_call *c)
{
    const struct source *source = source_of_call(c);
    struct cached_row row = {c->text, c->number,
                             source != NULL ? claim_end(source, c->key, c->token) : 0};

    if (slice_is(c->verb, "absent")) row.value = slice_of(NULL, 0);
    if (row.current_ms == 0) verb_reply(c, 0, "lost");
    else if (slice_is(c->verb, "fail")) fail_load(c, source);
    else if (row.value.data == NULL ||
             slice_is(c->verb, source->layout->type == SOURCE_HASH ? "hash" : "string"))
        verb_reply(c, cached_put(c->call, source, c->key, row), "ready");
    else verb_reply(c, 0, "released");
}

void verb_restore(const struct source_call *c)
{
    const struct source *source = source_of_call(c);
    struct value_view view = {0};
    struct pending_write write;
    int rc = source != NULL ? find_newer_write(source, c->key, &write, &view) : NEWER_NONE;

    if (rc == NEWER_USABLE)
        rc = cached_put(c->call, source, c->key,
                        (struct cached_row){write.value, 0, c->key->partition->now_ms});
    value_release(&view);
    verb_reply(c, rc, "ready");
}

void verb_invalidate(const struct source_call *c)
{
    const struct source *source = source_of_call(c);
    bool existed = partition_find(c->key, STORE_PEEK) != NULL;

    if (source != NULL) cached_drop(source, c->key);
    if (existed && partition_find(c->key, STORE_PEEK) == NULL)
        observer_event(c->key, LOOM_EVENT_GENERIC, "del");
    /* A client-side cache may have the absence, even after its mark has gone. */
    if (!existed && LOAD_RELAXED(c->key->partition->notifies_changes))
        observer_notify_change(c->key->partition, &c->name);
    verb_reply(c, 0, "%s", source != NULL ? "ready" : "lost");
}
