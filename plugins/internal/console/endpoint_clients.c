/* This file implements the endpoints for the slow log and the clients.
 *
 * Any argument of a slow command may be a key or a value, and libraries put key names into client
 * names. An entry of the slow log does not record its database either. Only a user that may read
 * every key therefore gets these texts. */
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/console/console.h"

#define SLOWLOG_ENTRIES "128"
#define CLIENTS_SHOWN_MAX 1000

/* ---- slow log -------------------------------------------------------------------------------- */

static json_t *emit_slow_command(struct loom_slice *replies, bool shows_all)
{
    json_t *entry = json_object(), *args = json_array();

    reply_read(replies);
    json_put(&entry, "id", emit_reply(replies));
    json_put(&entry, "time", emit_reply(replies));
    json_put(&entry, "duration_us", emit_reply(replies));
    for (uint64_t i = 0, n = reply_read(replies).n_elements; i < n; i++) {
        struct loom_slice argument = reply_read(replies).text;

        if (i == 0 || shows_all) json_push(&args, json_of_bytes(argument));
    }
    json_t *client = emit_reply(replies);
    struct loom_slice name = reply_read(replies).text;

    return JSON_WITH(entry, {"args", args}, {"hidden", json_boolean(!shows_all)},
                     {"client", client}, {"name", json_of_bytes(shows_all ? name : WORD(""))});
}

static void emit_slowlog(struct console_request *request)
{
    struct reply_token list;

    if (!console_take_reply(request, &list) || !console_refresh_user(request)) return;
    bool shows_all = console_may_read_all(request);
    json_t *entries = json_array();

    for (uint64_t i = 0; i < list.n_elements; i++)
        json_push(&entries, emit_slow_command(&request->replies, shows_all));
    request->body = JSON_OF({"entries", entries});
}

void console_get_slowlog(struct console_request *request)
{
    ASK(request, WORD("SLOWLOG"), WORD("GET"), WORD(SLOWLOG_ENTRIES));
    console_then(request, emit_slowlog);
}

/* ---- clients --------------------------------------------------------------------------------- */

static json_t *emit_client(struct loom_slice line, bool shows_all)
{
    static const struct {
        const char *name;
        enum { FIELD_NUMBER, FIELD_TEXT, FIELD_CHOSEN_BY_CLIENT } kind;
    } fields[] = {{"id", FIELD_NUMBER},
                  {"addr", FIELD_TEXT},
                  {"name", FIELD_CHOSEN_BY_CLIENT},
                  {"age", FIELD_NUMBER},
                  {"idle", FIELD_NUMBER},
                  {"flags", FIELD_TEXT},
                  {"db", FIELD_NUMBER},
                  {"tot-mem", FIELD_NUMBER},
                  {"cmd", FIELD_TEXT},
                  {"user", FIELD_TEXT},
                  {"resp", FIELD_NUMBER},
                  {"lib-name", FIELD_CHOSEN_BY_CLIENT},
                  {"lib-ver", FIELD_CHOSEN_BY_CLIENT}};
    json_t *client = json_object();

    while (line.len > 0) {
        struct loom_slice value = slice_cut(&line, ' '), name = slice_cut(&value, '=');

        for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
            if (!slice_equal_text(name, fields[i].name)) continue;
            if (fields[i].kind == FIELD_CHOSEN_BY_CLIENT && !shows_all) value.len = 0;
            if (fields[i].kind == FIELD_NUMBER)
                json_put(&client, fields[i].name, emit_integer(value));
            else emit_element(&client, fields[i].name, value);
        }
    }
    return client;
}

/* is_own_connection() recognizes the connection that runs CLIENT LIST for this request. Any client
 * can choose the library name, so the address and the port must be those of the request too. */
static bool is_own_connection(const struct console_request *request, struct loom_slice line)
{
    static const char library[] = " lib-name=console ";
    char peer[CONSOLE_PEER_BYTES], address[sizeof peer + 8];

    if (memmem(line.data, line.len, library, sizeof library - 1) == NULL) return false;
    snprintf(address, sizeof address, " addr=%s ", console_peer(request, peer));
    return memmem(line.data, line.len, address, strlen(address)) != NULL;
}

static void emit_clients(struct console_request *request)
{
    struct reply_token list;
    uint64_t n = 0;

    if (!console_take_reply(request, &list) || !console_refresh_user(request)) return;
    bool shows_all = console_may_read_all(request);
    json_t *clients = json_array();

    for (struct loom_slice lines = reply_token_text(list); lines.len > 0;) {
        struct loom_slice line = slice_cut(&lines, '\n');

        if (is_own_connection(request, line)) continue;
        if (n++ < CLIENTS_SHOWN_MAX) json_push(&clients, emit_client(line, shows_all));
    }
    request->body = JSON_OF({"clients", clients}, {"total", json_of_u64(n)});
}

void console_get_clients(struct console_request *request)
{
    ASK(request, WORD("CLIENT"), WORD("LIST"), WORD("LOCAL"));
    console_then(request, emit_clients);
}

static void emit_killed(struct console_request *request)
{
    if (!console_check_reply(request)) return;
    request->body = JSON_OF({"ok", json_true()}, {"killed", emit_reply(&request->replies)});
}

void console_post_kill(struct console_request *request)
{
    struct loom_slice id;

    if (!console_required(request, "id", &id)) return;
    ASK(request, WORD("CLIENT"), WORD("KILL"), WORD("ID"), id);
    console_then(request, emit_killed);
}
