/* This file implements the endpoints that delete a key or change its TTL.
 *
 * The audit log omits the writes of clients. These changes are made by an operator, so the console
 * reports them. */
#include "plugins/internal/console/console.h"

#define TTL_MAX_MS (100 * 365 * (uint64_t)DAY_MS)

/* report_change() reports the result, unless the audit log already implies it: an accepted change
 * has succeeded, and the node has recorded the denial of any other. */
static void report_change(struct console_request *request, enum audit_outcome outcome,
                          struct loom_slice detail)
{
    char peer[CONSOLE_PEER_BYTES];
    const struct audit_event event = {AUDIT_COMMAND, outcome, .user = user_name(request->user),
                                      .from = console_peer(request, peer), .is_ordinary = true};

    if (request->change.is_allowed == (outcome == AUDIT_FAILED))
        audit_report(request->server, &event, "%.*s: %s", (int)detail.len, detail.data,
                     request->change.description);
}

static void on_key_changed(struct console_request *request)
{
    struct reply_token reply;

    if (!console_take_reply(request, &reply)) {
        report_change(request, AUDIT_FAILED, slice_cut(&reply.text, ' '));
    } else if (reply.n == 0) {
        console_fail(request, 404, "not_found",
                     "no such key%s in database %u: it may have expired or been evicted",
                     slice_is(request->change.argv[0], "persist") ? " with a TTL" : "",
                     request->browser.db);
        report_change(request, AUDIT_FAILED, WORD("no effect"));
    } else {
        request->body = JSON_OF({"ok", json_true()});
        report_change(request, AUDIT_DONE, WORD("permitted meanwhile"));
    }
}

/* The change is not sent together with SELECT. If that failed, it would reach database 0. */
static void on_database_selected(struct console_request *request)
{
    struct reply_token reply;

    if (console_take_reply(request, &reply)) {
        console_ask(request, request->change.argc, request->change.argv);
        console_then(request, on_key_changed);
    } else {
        report_change(request, AUDIT_FAILED, slice_cut(&reply.text, ' '));
    }
}

/* change_key() runs "command key [argument]". The argument may be empty. */
static void change_key(struct console_request *request, const char *command,
                       struct loom_slice argument)
{
    struct loom_slice key;
    uint64_t db = 0;
    char digits[24];

    form_unescape(&request->form, "key");
    if (!console_required(request, "key", &key) ||
        !console_number(request, "db", 0, STORE_DBS - 1, &db))
        return;
    json_t *name = json_of_bytes(key);

    if (name == NULL) return;
    request->browser.db = (uint8_t)db;
    request->change.argc = argument.len > 0 ? 3 : 2;
    request->change.argv[0] = WORD(command);
    request->change.argv[1] = key;
    request->change.argv[2] = argument;
    /* The name is last, because a long record is cut. */
    snprintf(request->change.description, sizeof request->change.description,
             "console: %s%s%.*s, database %u, key %s", command, argument.len > 0 ? " " : "",
             (int)argument.len, argument.data, request->browser.db, json_string_value(name));
    json_decref(name);
    /* A forbidden command is sent too, so that the node records its denial as for any client. */
    request->change.is_allowed =
        console_may_run(request, request->change.argc, request->change.argv);
    /* Every user may stay in database 0, but not every user may run SELECT. */
    if (db != 0) ASK(request, WORD("SELECT"), slice_of(digits, bytes_from_u64(digits, db)));
    else console_ask(request, request->change.argc, request->change.argv);
    console_then(request, db != 0 ? on_database_selected : on_key_changed);
}

void console_post_delete(struct console_request *request) { change_key(request, "del", WORD("")); }

void console_post_ttl(struct console_request *request)
{
    struct loom_slice text;
    uint64_t ttl_ms;

    if (!console_required(request, "ttl_ms", &text)) return;
    if (slice_equal_text(text, "-1")) change_key(request, "persist", WORD(""));
    else if (bytes_to_u64(text, &ttl_ms) && ttl_ms >= 1 && ttl_ms <= TTL_MAX_MS)
        change_key(request, "pexpire", text);
    else
        console_fail(request, 400, "bad_request",
                     "invalid parameter ttl_ms: expected a whole number of milliseconds from 1 to "
                     "100 years, or -1 to remove the TTL");
}
