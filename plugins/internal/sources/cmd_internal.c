/* This file implements the commands with which worker threads change and read the replicated state.
 *
 *   LOOM.SOURCE key CLAIM token 0 ""         +granted | +ready | +busy | +stale ERROR
 *   LOOM.SOURCE key REFRESH token 0 ""       the same, but also for a value that is only due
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
    call_error(call, "the leader of this key has other [source.NAME] sections than this node");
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

/* client_key_of() finds the client's key for the pending write of a call. It returns false if that
 * key is in another slot, because its database has become unsharded since the write. */
static bool client_key_of(const struct call *call, const struct source *source,
                          struct loom_slice name, struct store_key *ret)
{
    store_key_make(call->store, name, (uint8_t)source->settings.db, ret);
    return ret->slot == call->keys->slot;
}

/* drop_rejected() removes a value that the database will never have. */
static int drop_rejected(struct call *call, const struct source *source, struct loom_slice name)
{
    struct state_key state;
    struct store_key key;

    if (!client_key_of(call, source, name, &key)) return 0;
    if (state_remove(&key)) observer_event(&key, LOOM_EVENT_GENERIC, "del");
    mark_remove(source, &key);
    if (source->settings.write != SOURCE_WRITE_THROUGH) return 0;
    state_key_make(source, &key, STATE_REJECTION, &state);
    return state_put(&state.key, call->argv[ARG_TEXT], call->now_ms + REJECTION_TTL_MS);
}

static void run_end_write(struct call *call, const struct source *source, struct loom_slice name,
                          uint64_t version)
{
    bool is_stored = slice_is(call->argv[ARG_VERB], "stored");
    uint64_t next_ms = version / VERSIONS_PER_MS + 1;
    struct pending_write write;
    struct value_view view;
    int rc = pending_write_get(call->keys, &write, &view);

    if (rc == 1 && write.version == version) {
        if (!is_stored) rc = drop_rejected(call, source, name);
        if (rc >= 0) state_remove(call->keys);
        /* The next version of this key can come only from the clock. */
        if (next_ms < call->now_ms + CLOCK_STEP_MAX_MS)
            store_log_advance(call->keys->partition->log, next_ms);
    } else if (rc == 1 && is_stored && source->settings.write == SOURCE_WRITE_THROUGH &&
               version > write.stored_version) {
        write.stored_version = version;
        rc = pending_write_put(call->keys, &write);
    }
    value_release(&view);
    reply_state(call, rc, "OK");
}

static void run_source(struct call *call)
{
    struct loom_slice name = call->argv[ARG_KEY], verb = call->argv[ARG_VERB];
    bool ends_write = call->session->db == sources.state_db;
    const struct source *source = ends_write ? state_key_parse(name, STATE_PENDING, &name)
                                             : source_of(name, call->session->db);
    uint64_t number;

    if (source == NULL || name.len > SOURCE_KEY_MAX) reply_no_source(call);
    else if (!bytes_to_u64(call->argv[ARG_NUMBER], &number)) call_syntax_error(call);
    else if (ends_write) run_end_write(call, source, name, number);
    else if (slice_is(verb, "claim")) run_claim(call, source, false);
    else if (slice_is(verb, "refresh")) run_claim(call, source, true);
    else run_end_claim(call, source, number);
}

static void reply_rejection(struct call *call, const struct source *source, struct loom_slice name)
{
    char line[SOURCE_ERROR_BYTES + 32] = "none";
    struct value_view view;
    struct state_key state;
    struct store_key key;
    loom_entry *e = NULL;
    int rc = 0;

    if (client_key_of(call, source, name, &key)) {
        state_key_make(source, &key, STATE_REJECTION, &state);
        e = partition_find(&state.key, STORE_PEEK);
    }
    if (e != NULL && call_is_string(e) && (rc = value_read(key.partition, e, &view)) == 0) {
        snprintf(line, sizeof line, "rejected %" PRIu64 " %.*s",
                 call->now_ms + REJECTION_TTL_MS - loom_entry_expires_ms(e),
                 CMD_SHOWN(slice_of(view.at, view.bytes), SOURCE_ERROR_BYTES));
        value_release(&view);
    }
    reply_state(call, rc, line);
}

static void run_pending(struct call *call)
{
    struct loom_slice name;
    const struct source *source = state_key_parse(call->argv[1], STATE_PENDING, &name);
    struct pending_write write;
    struct value_view view;
    int rc = pending_write_get(call->keys, &write, &view);
    uint64_t max;

    if (source == NULL || !source->env.stores) reply_no_source(call);
    else if (!bytes_to_u64(call->argv[2], &max)) call_syntax_error(call);
    else if (rc < 0) call_failed(call, rc);
    else if (rc == 1) reply_bulk(call->reply, view.at, view.bytes < max ? view.bytes : max);
    else reply_rejection(call, source, name);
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
