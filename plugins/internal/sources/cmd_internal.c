/* This file implements the commands with which worker threads change and read the replicated state.
 *
 *   LOOM.SOURCE key CLAIM token 0 layout     +granted | +ready | +busy | +stale ERROR
 *   LOOM.SOURCE key REFRESH token 0 layout   the same, but also for a value that is only due
 *   LOOM.SOURCE key FILL token ttl_ms value  +ready | +lost
 *   LOOM.SOURCE key ABSENT token 0 ""        +ready | +lost
 *   LOOM.SOURCE key FAIL token 0 error       +stale ERROR | +released | +lost
 *   LOOM.SOURCE key RELEASE token 0 ""       +released | +lost
 *
 * These run in the state database, on the name of a pending write:
 *
 *   LOOM.SOURCE name STORED "" version ""    +OK
 *   LOOM.SOURCE name REJECTED "" version error
 *   LOOM.PENDING name max_bytes              its first bytes | +none | +rejected AGE_MS ERROR */
#include <inttypes.h>

#include "core/command/call.h"
#include "core/store/logged.h"
#include "plugins/internal/sources/state.h"

/* After a failed load, a stale value is served for this long before the next attempt. */
#define RETRY_STALE_MS 1000u
#define REJECTION_TTL_MS 120000u
#define CLOCK_STEP_MAX_MS 1000u

enum { ARG_KEY = 1, ARG_VERB, ARG_TOKEN, ARG_NUMBER, ARG_TEXT };

static void reply_state(struct call *call, int rc, const char *outcome)
{
    if (rc < 0) call_failed(call, rc);
    else reply_simple(call->reply, outcome);
}

static void reply_stale(struct call *call, struct loom_slice error)
{
    char line[SOURCE_ERROR_BYTES + 8];

    snprintf(line, sizeof line, "stale %.*s", CMD_SHOWN(error, SOURCE_ERROR_BYTES));
    reply_simple(call->reply, line);
}

static void reply_no_source(struct call *call)
{
    call_error(call, "the leader of this key cannot write to its source");
}

/* fill_key() caches a row, or its absence if value.data is NULL. */
static int fill_key(const struct source *source, const struct store_key *key,
                    struct loom_slice value, uint64_t ttl_ms)
{
    if (value.data == NULL) {
        state_remove(key);
        return mark_set(source, key, MARK_ABSENT, slice_of("", 0), source->settings.absent_ttl_ms);
    }
    int rc = cached_put(source, key, value, ttl_ms);

    mark_remove(source, key);
    return rc;
}

/* restore_pending() caches the key's pending write, which is newer than the row. It returns 1, 0 if
 * there is none, or an error. */
static int restore_pending(const struct source *source, const struct store_key *key)
{
    struct pending_write write;
    struct value_view view;
    struct state_key state;

    state_key_make(source, key, STATE_PENDING, &state);
    int found = pending_write_get(&state.key, &write, &view);
    int rc = found == 1 ? fill_key(source, key, write.value, 0) : 0;

    value_release(&view);
    return rc != 0 ? rc : found;
}

static void run_claim(struct call *call, const struct source *source, bool refreshes)
{
    const struct store_key *key = call->keys;
    enum cached_age age = cached_age(source, key);
    const struct mark mark = mark_get(source, key);
    uint64_t ttl_ms = source->settings.timeout_ms + SOURCE_CLAIM_SLACK_MS;
    int rc = 0;

    if (age == CACHED_FRESH || (age == CACHED_MISSING && mark.kind == MARK_ABSENT) ||
        (age == CACHED_REFRESH_DUE && (!refreshes || mark.kind != MARK_NONE)) ||
        (rc = restore_pending(source, key)) != 0)
        reply_state(call, rc, "ready");
    else if (age == CACHED_STALE && mark.kind == MARK_FAILED)
        reply_stale(call, slice_of_text(mark.text));
    else if (mark.kind == MARK_CLAIMED) reply_simple(call->reply, "busy");
    else if (LOAD_RELAXED(source->backlog.n_former) != 0) /* One of them may be for this row. */
        reply_error(call->reply, "TRYAGAIN writes with the former prefix are still being stored");
    else
        reply_state(call, mark_set(source, key, MARK_CLAIMED, call->argv[ARG_TOKEN], ttl_ms),
                    "granted");
}

static void run_end_claim(struct call *call, const struct source *source, uint64_t ttl_ms)
{
    const struct loom_slice verb = call->argv[ARG_VERB], text = call->argv[ARG_TEXT];
    const struct store_key *key = call->keys;
    enum cached_age age = cached_age(source, key);
    const struct mark mark = mark_get(source, key);

    if (mark.kind != MARK_CLAIMED || age == CACHED_FRESH ||
        !slice_equal(call->argv[ARG_TOKEN], slice_of_text(mark.text))) {
        reply_simple(call->reply, "lost");
    } else if (slice_is(verb, "fill")) {
        reply_state(call, fill_key(source, key, text, ttl_ms), "ready");
    } else if (slice_is(verb, "absent")) {
        reply_state(call, fill_key(source, key, slice_of(NULL, 0), 0), "ready");
    } else if (slice_is(verb, "fail") && age != CACHED_MISSING &&
               mark_set(source, key, MARK_FAILED, text, RETRY_STALE_MS) == 0) {
        reply_stale(call, text);
    } else {
        mark_remove(source, key);
        reply_simple(call->reply, "released");
    }
}

/* drop_rejected() removes a value that the database will never have. The client's key is in another
 * slot if its database has become unsharded since the write. */
static int drop_rejected(struct call *call, const struct state_owner *owner)
{
    struct state_key state;
    struct store_key key;

    store_key_make(call->store, owner->key, owner->db, &key);
    if (key.slot == call->keys->slot && !owner->is_former) {
        if (state_remove(&key)) observer_event(&key, LOOM_EVENT_GENERIC, "del");
        mark_remove(owner->source, &key);
    }
    if (owner->source->settings.write != SOURCE_WRITE_THROUGH) return 0;
    state_key_of_kind(call->keys, STATE_REJECTION, &state);
    return state_put(&state.key, call->argv[ARG_TEXT], call->now_ms + REJECTION_TTL_MS);
}

static void run_end_write(struct call *call, const struct state_owner *owner, uint64_t version)
{
    bool is_stored = slice_is(call->argv[ARG_VERB], "stored");
    uint64_t next_ms = version / VERSIONS_PER_MS + 1;
    struct pending_write write;
    struct value_view view;
    int rc = pending_write_get(call->keys, &write, &view);

    if (rc == 1 && write.version == version) {
        if (!is_stored) rc = drop_rejected(call, owner);
        if (rc >= 0) state_remove(call->keys);
        /* The next version of this key can come only from the clock. */
        if (next_ms < call->now_ms + CLOCK_STEP_MAX_MS)
            store_log_advance(call->keys->partition->log, next_ms);
    } else if (rc == 1 && is_stored && owner->source->settings.write == SOURCE_WRITE_THROUGH &&
               version > write.stored_version) {
        write.stored_version = version;
        rc = pending_write_put(call->keys, &write);
    }
    value_release(&view);
    reply_state(call, rc, "OK");
}

/* The nodes change a layout at slightly different times. A load for another layout would read the
 * wrong row, so the client's command runs again instead. A mark belongs to one layout. */
static void run_load(struct call *call, uint64_t ttl_ms)
{
    const struct loom_slice name = call->argv[ARG_KEY];
    const struct source *source =
        name.len <= SOURCE_KEY_MAX ? source_of(name, call->session->db) : NULL;
    bool refreshes = slice_is(call->argv[ARG_VERB], "refresh");

    if (!refreshes && !slice_is(call->argv[ARG_VERB], "claim")) {
        if (source != NULL) run_end_claim(call, source, ttl_ms);
        else reply_simple(call->reply, "lost");
    } else if (source != NULL && slice_is(call->argv[ARG_TEXT], source->layout->id)) {
        run_claim(call, source, refreshes);
    } else {
        reply_simple(call->reply, "ready");
    }
}

static void run_source(struct call *call)
{
    struct state_owner owner;
    uint64_t number;

    if (!bytes_to_u64(call->argv[ARG_NUMBER], &number)) call_syntax_error(call);
    else if (call->session->db != sources.state_db) run_load(call, number);
    else if (!state_key_parse(call->argv[ARG_KEY], STATE_PENDING, &owner)) reply_no_source(call);
    else run_end_write(call, &owner, number);
}

static void reply_rejection(struct call *call)
{
    char line[SOURCE_ERROR_BYTES + 32] = "none";
    struct value_view view;
    struct state_key state;
    int rc = 0;

    state_key_of_kind(call->keys, STATE_REJECTION, &state);
    loom_entry *e = partition_find(&state.key, STORE_PEEK);

    if (e != NULL && call_is_string(e) && (rc = value_read(state.key.partition, e, &view)) == 0) {
        snprintf(line, sizeof line, "rejected %" PRIu64 " %.*s",
                 call->now_ms + REJECTION_TTL_MS - loom_entry_expires_ms(e),
                 CMD_SHOWN(slice_of(view.at, view.bytes), SOURCE_ERROR_BYTES));
        value_release(&view);
    }
    reply_state(call, rc, line);
}

static void run_pending(struct call *call)
{
    struct state_owner owner;
    struct pending_write write;
    struct value_view view;
    int rc = pending_write_get(call->keys, &write, &view);
    uint64_t max;

    if (!state_key_parse(call->argv[1], STATE_PENDING, &owner) || !owner.source->env.stores)
        reply_no_source(call);
    else if (!bytes_to_u64(call->argv[2], &max)) call_syntax_error(call);
    else if (rc < 0) call_failed(call, rc);
    else if (rc == 1) reply_bulk(call->reply, view.at, view.bytes < max ? view.bytes : max);
    else reply_rejection(call);
    value_release(&view);
}

#define INTERNAL (COMMAND_FAST | COMMAND_BLIND | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT)

const struct command sources_commands[] = {
    CMD_DEF("loom.source", run_source, 6, COMMAND_WRITE | INTERNAL, "server", "1.0.0",
            "key verb token number text", "Internal command that changes the state of a source.",
            CMD_KEYS(1, 1, 1)),
    CMD_DEF("loom.pending", run_pending, 3, COMMAND_READ | INTERNAL, "server", "1.0.0",
            "key max-bytes", "Internal command that reads a pending write of a source.",
            CMD_KEYS(1, 1, 1)),
    {.name = NULL},
};
