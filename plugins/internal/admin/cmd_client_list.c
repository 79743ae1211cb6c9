/* This file implements CLIENT LIST and CLIENT KILL, with their filters.
 *
 * Each event loop's list of connections is read under that loop's lock. CLIENT KILL first collects
 * the IDs, and the owning loops close the connections afterwards. */
#include <stdlib.h>
#include <string.h>

#include "core/base/text.h"
#include "core/server/cmd_defs.h"
#include "core/server/login.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/conn_describe.h"

/* ---- client IDs ------------------------------------------------------------------------------ */

/* A set of IDs is a struct text used as an array of uint64_t. */
static void ids_add(struct text *ids, uint64_t id) { text_add_bytes(ids, &id, sizeof id); }

static bool ids_have(const struct text *sorted, uint64_t id)
{
    return bsearch(&id, sorted->at, sorted->used / sizeof id, sizeof id, bytes_compare_u64) != NULL;
}

/* ---- filters --------------------------------------------------------------------------------- */

enum filter_kind {
    FILTER_ID,
    FILTER_TYPE,
    FILTER_USER,
    FILTER_ADDR,
    FILTER_LADDR,
    FILTER_IP,
    FILTER_NAME,
    FILTER_LIB_NAME,
    FILTER_LIB_VER,
    FILTER_DB,
    FILTER_FLAGS,
    FILTER_CAPA,
    FILTER_MAXAGE, /* This filter and the later ones have no NOT- form. */
    FILTER_IDLE,
    FILTER_SKIPME,
    FILTER_KINDS
};

struct filter {
    bool given;
    struct loom_slice text;
    uint64_t number;
    struct text ids;
};

struct choice {
    /* filters[0] must match, and filters[1] (the NOT- forms) must not. */
    struct filter filters[2][FILTER_KINDS];
    uint64_t caller_id, now_ms;
    struct text text;  /* The output of CLIENT LIST. */
    struct text found; /* The IDs that CLIENT KILL will close. */
};

/* Other nodes are not clients here, so Redis' replication types are accepted but match nothing. */
static bool is_type(struct loom_slice text)
{
    return slice_is(text, "normal") || slice_is(text, "pubsub") || slice_is(text, "master") ||
           slice_is(text, "primary") || slice_is(text, "replica") || slice_is(text, "slave");
}

/* parse_ids() parses consecutive IDs, and leaves *arg at the last one. */
static bool parse_ids(struct call *call, uint32_t *arg, struct text *ids)
{
    bool kills = slice_is(call->argv[1], "kill");
    uint64_t id;

    if (!bytes_to_u64(call->argv[*arg], &id) || (kills && id == 0)) {
        call_error(call, kills ? "client-id should be greater than 0" : "Invalid client ID");
        return false;
    }
    ids_add(ids, id);
    for (; *arg + 1 < call->argc && bytes_to_u64(call->argv[*arg + 1], &id); ++*arg)
        ids_add(ids, id);
    if (ids->failed) call_failed(call, LOOM_E_NOMEM);
    else qsort(ids->at, ids->used / sizeof id, sizeof id, bytes_compare_u64);
    return !ids->failed;
}

/* is_capa_list() returns true if each character names a capability. Only "r" (redirect) exists. */
static bool is_capa_list(struct loom_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] != 'r') return false;
    return true;
}

static bool parse_value(struct call *call, enum filter_kind kind, struct filter *filter)
{
    struct loom_slice text = filter->text;
    bool is_number = bytes_to_u64(text, &filter->number);
    bool is_time = kind == FILTER_MAXAGE || kind == FILTER_IDLE;
    const char *time_name = kind == FILTER_IDLE ? "idle" : "maxage";
    int64_t seconds = 0;

    if (kind == FILTER_TYPE && !is_type(text))
        call_error(call, "Unknown client type '%.*s'", CMD_SHOWN(text, 128));
    else if (kind == FILTER_USER && !server_of(call)->logins->exists(server_of(call), text))
        call_error(call, "No such user '%.*s'", CMD_SHOWN(text, 128));
    else if (kind == FILTER_DB && (!is_number || filter->number >= STORE_DBS))
        call_error(call, "DB number should be between 0 and %u", STORE_DBS - 1);
    else if (kind == FILTER_CAPA && !is_capa_list(text))
        call_error(call, "Unknown capa found in the provided filter: %.*s", CMD_SHOWN(text, 128));
    else if (is_time && !bytes_to_i64(text, &seconds))
        call_error(call, "%s is not an integer or out of range", time_name);
    else if (is_time && seconds <= 0) call_error(call, "%s should be greater than 0", time_name);
    else if (kind == FILTER_SKIPME && !slice_is(text, "yes") && !slice_is(text, "no"))
        call_syntax_error(call);
    else return true;
    return false;
}

static bool parse_filters(struct call *call, struct choice *choice)
{
    static const char *const words[FILTER_KINDS] = {
        "id",      "type", "user",  "addr", "laddr",  "ip",   "name",  "lib-name",
        "lib-ver", "db",   "flags", "capa", "maxage", "idle", "skipme"};

    for (uint32_t i = 2; i < call->argc; i++) {
        struct loom_slice word = call->argv[i++];
        bool negated = word.len > 4 && slice_is(slice_of(word.data, 4), "not-");
        enum filter_kind kind = 0, end = negated ? FILTER_MAXAGE : FILTER_KINDS;

        if (negated) word = slice_of(word.data + 4, word.len - 4);
        while (kind < end && !slice_is(word, words[kind])) kind++;
        if (kind == end || i == call->argc) {
            call_syntax_error(call);
            return false;
        }
        struct filter *filter = &choice->filters[negated][kind];

        filter->given = true;
        filter->text = call->argv[i];
        if (kind == FILTER_ID ? !parse_ids(call, &i, &filter->ids)
                              : !parse_value(call, kind, filter))
            return false;
    }
    return true;
}

static bool text_is(struct loom_slice wanted, const char *text)
{
    return text != NULL && slice_equal_text(wanted, text);
}

static bool address_matches(struct conn *conn, enum filter_kind kind, struct loom_slice wanted)
{
    char text[64];

    if (kind == FILTER_LADDR) conn_local(conn, text, sizeof text);
    else conn_peer(conn, text, sizeof text);
    if (kind != FILTER_IP) return text_is(wanted, text);
    strrchr(text, ':')[text[0] == '[' ? -1 : 0] = '\0';
    return text_is(wanted, text + (text[0] == '['));
}

static bool flags_match(const struct conn *conn, struct loom_slice wanted)
{
    char flags[CONN_FLAGS_BYTES];

    conn_flags(conn, flags);
    for (size_t i = 0; i < wanted.len; i++)
        if (memchr(flags, wanted.data[i], strlen(flags)) == NULL) return false;
    return true;
}

static uint64_t seconds_since(const struct choice *choice, uint64_t ms)
{
    return choice->now_ms > ms ? (choice->now_ms - ms) / 1000 : 0;
}

static bool filter_matches(const struct choice *choice, enum filter_kind kind,
                           const struct filter *filter, struct conn *conn)
{
    const struct session *s = &conn->session;

    switch (kind) {
    case FILTER_ID: return ids_have(&filter->ids, s->id);
    case FILTER_TYPE: return slice_is(filter->text, session_is_subscribed(s) ? "pubsub" : "normal");
    case FILTER_USER: return text_is(filter->text, login_name(conn));
    case FILTER_NAME: return text_is(filter->text, s->name);
    case FILTER_LIB_NAME: return text_is(filter->text, s->lib_name);
    case FILTER_LIB_VER: return text_is(filter->text, s->lib_version);
    case FILTER_DB: return LOAD_RELAXED(s->db) == filter->number;
    case FILTER_FLAGS: return flags_match(conn, filter->text);
    case FILTER_CAPA: return filter->text.len == 0 || LOAD_RELAXED(s->accepts_redirect);
    case FILTER_MAXAGE: return seconds_since(choice, conn->created_ms) >= filter->number;
    case FILTER_IDLE: return seconds_since(choice, LOAD_RELAXED(conn->active_ms)) >= filter->number;
    case FILTER_SKIPME: return s->id != choice->caller_id || slice_is(filter->text, "no");
    default: return address_matches(conn, kind, filter->text);
    }
}

static bool is_chosen(const struct choice *choice, struct conn *conn)
{
    for (enum filter_kind kind = 0; kind < FILTER_KINDS; kind++)
        for (int negated = 0; negated < 2; negated++) {
            const struct filter *filter = &choice->filters[negated][kind];

            if (filter->given && filter_matches(choice, kind, filter, conn) == negated)
                return false;
        }
    return true;
}

static void choice_free(struct choice *choice)
{
    text_free(&choice->filters[0][FILTER_ID].ids);
    text_free(&choice->filters[1][FILTER_ID].ids);
    text_free(&choice->found);
}

/* ---- LIST ------------------------------------------------------------------------------------ */

static void list_one(void *arg, struct conn *conn)
{
    struct choice *choice = arg;
    char line[CLIENT_LINE_BYTES];

    if (!is_chosen(choice, conn)) return;
    text_add_bytes(&choice->text, line, conn_describe(conn, line, sizeof line));
    text_add_bytes(&choice->text, "\n", 1);
}

void client_list(struct call *call)
{
    struct choice choice = {.caller_id = call->session->id, .now_ms = call->now_ms};

    STORE_RELAXED(call->session->last_command, call->command);
    if (parse_filters(call, &choice)) {
        conn_each(server_of(call), list_one, &choice);
        text_reply(call, &choice.text);
    }
    choice_free(&choice);
}

/* ---- KILL ------------------------------------------------------------------------------------ */

static void kill_one(void *arg, struct conn *conn)
{
    struct choice *choice = arg;

    if (is_chosen(choice, conn)) ids_add(&choice->found, conn->session.id);
}

/* kill_caller() closes the caller's own connection after the reply, and unlists it now. */
static void kill_caller(struct conn *conn)
{
    conn->session.close_after_reply = true;
    pthread_mutex_lock(&conn->loop->conns_lock);
    conn->killed = true;
    pthread_mutex_unlock(&conn->loop->conns_lock);
}

static void reply_killed(struct call *call, uint64_t n)
{
    if (call->argc > 3) reply_int(call->reply, (int64_t)n);
    else if (n == 0) call_error(call, "No such client");
    else reply_ok(call->reply);
}

/* kill_chosen() closes the matching connections. A connection that has closed in the meantime is
 * not counted. */
static void kill_chosen(struct call *call, struct choice *choice)
{
    size_t n = 0;

    conn_each(server_of(call), kill_one, choice);
    if (choice->found.failed) {
        call_failed(call, LOOM_E_NOMEM);
        return;
    }
    const uint64_t *ids = (void *)choice->found.at;

    for (size_t i = 0; i < choice->found.used / sizeof *ids; i++) {
        if (ids[i] == choice->caller_id) kill_caller(conn_of(call->session));
        n += ids[i] == choice->caller_id || conn_kill(server_of(call), ids[i]);
    }
    if (n == 0 || !kill_wait_begin(call, n)) reply_killed(call, n);
}

void client_kill(struct call *call)
{
    struct choice choice = {.caller_id = call->session->id, .now_ms = call->now_ms};
    bool old_form = call->argc == 3;
    uint64_t n_killed = 0;
    enum kill_wait_state state = kill_wait_continue(call, &n_killed);

    if (state == KILL_WAIT_OVER) reply_killed(call, n_killed);
    if (state != KILL_WAIT_NONE) return;
    choice.filters[0][FILTER_SKIPME] = (struct filter){!old_form, .text = slice_of_text("yes")};
    if (old_form) choice.filters[0][FILTER_ADDR] = (struct filter){true, .text = call->argv[2]};
    if (old_form || parse_filters(call, &choice)) kill_chosen(call, &choice);
    choice_free(&choice);
}
