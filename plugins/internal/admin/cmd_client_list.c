/* This file implements CLIENT LIST, CLIENT KILL and CLIENT UNBLOCK, with their filters.
 *
 * Each event loop's list of connections is read under that loop's lock. CLIENT KILL first collects
 * the IDs, and the owning loops close the connections afterwards.
 *
 * In a cluster, CLIENT LIST asks every node, and so does any of the commands that names the ID of
 * another node's client. The question of the survey is CLIENTS_FORMAT, u8 action and u64 ID of the
 * caller. Each filter follows as u8 negated, u8 kind, u64 number, u32 length, and its text or its
 * IDs. The answer is CLIENTS_FORMAT, followed by the lines of the list or by the u64 number of
 * affected clients. */
#include <stdlib.h>
#include <string.h>

#include "core/base/text.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn_blocked.h"
#include "core/server/login.h"
#include "core/server/survey.h"
#include "plugins/common/array_sort.h"
#include "plugins/common/pack.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/cluster/client_view_api.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/conn_describe.h"

#define CLIENTS_FORMAT "\2" /* It differs from ORIGINS_FORMAT, the plugin's other survey. */

/* ---- client IDs ------------------------------------------------------------------------------ */

/* A set of IDs is a struct text used as an array of uint64_t. */
static void ids_add(struct text *ids, uint64_t id) { text_add_bytes(ids, &id, sizeof id); }

static bool ids_have(const struct text *sorted, uint64_t id)
{
    return bsearch(&id, sorted->at, sorted->used / sizeof id, sizeof id, array_compare_u64) != NULL;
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
    struct text found; /* The IDs of the matching clients. */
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

static bool parse_filters(struct call *call, uint32_t first, struct choice *choice)
{
    static const char *const words[FILTER_KINDS] = {
        "id",      "type", "user",  "addr", "laddr",  "ip",   "name",  "lib-name",
        "lib-ver", "db",   "flags", "capa", "maxage", "idle", "skipme"};

    for (uint32_t i = first; i < call->argc; i++) {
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
    for (size_t negated = 0; negated < 2; negated++) {
        struct text *ids = &choice->filters[negated][FILTER_ID].ids;

        array_sort(ids->at, ids->used / sizeof(uint64_t), sizeof(uint64_t), array_compare_u64);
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

static void list_one(void *arg, struct conn *conn)
{
    struct choice *choice = arg;
    char line[CLIENT_LINE_BYTES];

    if (!is_chosen(choice, conn)) return;
    text_add_bytes(&choice->text, line, conn_describe(conn, line, sizeof line));
    text_add_bytes(&choice->text, "\n", 1);
}

static void find_one(void *arg, struct conn *conn)
{
    struct choice *choice = arg;

    if (is_chosen(choice, conn)) ids_add(&choice->found, conn->session.id);
}

/* ---- other nodes ----------------------------------------------------------------------------- */

enum client_action { ACTION_LIST, ACTION_KILL, ACTION_UNBLOCK, ACTION_UNBLOCK_WITH_ERROR };

/* covers_other_nodes() returns false for a cluster client, which visits each node itself. It also
 * does so if this node has all clients that an ID filter names. */
static bool covers_other_nodes(struct call *call, const struct choice *choice)
{
    const struct filter *by_id = &choice->filters[0][FILTER_ID];

    if (server_of(call)->cluster == NULL || client_view_is_redirected(call)) return false;
    if (!by_id->given) return true;
    struct choice own = {.filters[0][FILTER_ID] = *by_id};

    conn_each(server_of(call), find_one, &own);
    bool has_all = own.found.used == by_id->ids.used;

    text_free(&own.found);
    return !has_all;
}

static void question_add_number(struct text *question, uint64_t number, size_t bytes)
{
    char at[8];

    le_put(at, number, bytes);
    text_add_bytes(question, at, bytes);
}

static void ask_all_nodes(struct call *call, const struct choice *choice, enum client_action action,
                          void (*finish)(struct call *call, const struct survey *survey))
{
    struct text question = {0};

    text_add(&question, CLIENTS_FORMAT);
    question_add_number(&question, action, 1);
    question_add_number(&question, choice->caller_id, 8);
    for (enum filter_kind kind = 0; kind < FILTER_KINDS; kind++)
        for (unsigned negated = 0; negated < 2; negated++) {
            const struct filter *filter = &choice->filters[negated][kind];

            if (!filter->given) continue;
            struct loom_slice value = kind == FILTER_ID ? text_bytes(&filter->ids) : filter->text;

            question_add_number(&question, negated, 1);
            question_add_number(&question, kind, 1);
            question_add_number(&question, filter->number, 8);
            question_add_number(&question, value.len, 4);
            text_add_bytes(&question, value.data, value.len);
        }
    if (question.failed) call_failed(call, LOOM_E_NOMEM);
    else if (question.used > SURVEY_BYTES_MAX)
        call_error(call, "the filters are too long: the limit is %u bytes", SURVEY_BYTES_MAX);
    else survey_run(call, &admin_module, text_bytes(&question), false, finish);
    text_free(&question);
}

static bool unpack_filters(struct unpack *u, struct choice *choice)
{
    while (!u->bad && unpack_left(u) > 0) {
        uint8_t negated = unpack_u8(u), kind = unpack_u8(u);

        if (negated > 1 || kind >= FILTER_KINDS) return false;
        struct filter *filter = &choice->filters[negated][kind];

        filter->given = true;
        filter->number = unpack_u64(u);
        filter->text = unpack_slice(u, unpack_u32(u));
        if (kind != FILTER_ID) continue;
        text_add_bytes(&filter->ids, filter->text.data, filter->text.len);
        if (filter->ids.failed || filter->ids.used == 0) return false;
    }
    return !u->bad;
}

/* act_on_chosen() kills or unblocks the matching clients, and returns their number. */
static uint64_t act_on_chosen(struct server *server, struct choice *choice, uint8_t action)
{
    uint64_t n = 0;

    conn_each(server, find_one, choice);
    const uint64_t *ids = (void *)choice->found.at;

    for (size_t i = 0; !choice->found.failed && i < choice->found.used / sizeof *ids; i++)
        n += action == ACTION_KILL
                 ? conn_kill(server, ids[i])
                 : blocked_unblock(server, ids[i], action == ACTION_UNBLOCK_WITH_ERROR);
    return n;
}

void clients_surveyed(struct server *server, struct loom_slice question, struct text *answer)
{
    if (!slice_take(&question, CLIENTS_FORMAT)) return;
    struct unpack u = unpack_of(question);
    uint8_t action = unpack_u8(&u);
    struct choice choice = {.caller_id = unpack_u64(&u),
                            .now_ms = LOAD_RELAXED(server->loops[0]->now_ms)};

    text_add(&choice.text, CLIENTS_FORMAT);
    if (action > ACTION_UNBLOCK_WITH_ERROR || !unpack_filters(&u, &choice))
        choice.text.failed = true;
    else if (action == ACTION_LIST) conn_each(server, list_one, &choice);
    else question_add_number(&choice.text, act_on_chosen(server, &choice, action), 8);
    *answer = choice.text;
    answer->failed |= choice.found.failed;
    choice_free(&choice);
}

static bool has_failure(const struct survey_answer *answer, const char *failure)
{
    return answer->failure != NULL && strcmp(answer->failure, failure) == 0;
}

/* reply_all_lists() omits a node that is down, so that a failure does not hide other clients. A
 * node that is only slow still has its clients. */
static void reply_all_lists(struct call *call, const struct survey *survey)
{
    const struct survey_answer *a, *end = survey->answers + survey->n_answers;
    struct text list = {0};

    for (a = survey->answers; a < end; a++) {
        struct loom_slice lines = a->bytes;

        if (has_failure(a, "failed") || has_failure(a, "timeout")) break;
        if (a->failure == NULL && slice_take(&lines, CLIENTS_FORMAT) && lines.len > 0)
            text_add_bytes(&list, lines.data, lines.len);
    }
    if (a == end) {
        text_reply(call, &list);
        return;
    }
    text_free(&list);
    if (has_failure(a, "timeout"))
        reply_error(call->reply,
                    "TRYAGAIN cannot list the clients of %s, which does not reply. Try again, or "
                    "send CLIENT LIST LOCAL to each node",
                    a->node);
    else
        call_error(call,
                   "cannot list the clients of %s: the list exceeds %u MiB or the free memory. "
                   "Add a filter, or send CLIENT LIST LOCAL to each node",
                   a->node, SURVEY_BYTES_MAX >> 20);
}

static void reply_total(struct call *call, const struct survey *survey)
{
    const struct survey_answer *end = survey->answers + survey->n_answers;
    const char *silent = NULL;
    uint64_t n = 0;

    for (const struct survey_answer *a = survey->answers; a < end; a++) {
        struct loom_slice count = a->bytes;

        if (a->failure == NULL && slice_take(&count, CLIENTS_FORMAT) && count.len == sizeof n)
            n += le_get(count.data, sizeof n);
        else if (has_failure(a, "timeout") || has_failure(a, "disconnected")) silent = a->node;
    }
    if (n > 0 || silent == NULL) reply_int(call->reply, (int64_t)n);
    else
        reply_error(call->reply,
                    "UNCERTAIN no reply from %s, which may have the client and may still execute "
                    "the command",
                    silent);
}

/* ---- LIST ------------------------------------------------------------------------------------ */

void client_list(struct call *call)
{
    struct choice choice = {.caller_id = call->session->id, .now_ms = call->now_ms};
    bool is_local = call->argc > 2 && slice_is(call->argv[2], "local");

    STORE_RELAXED(call->session->last_command, call->command);
    if (parse_filters(call, is_local ? 3 : 2, &choice)) {
        if (!is_local && covers_other_nodes(call, &choice)) {
            ask_all_nodes(call, &choice, ACTION_LIST, reply_all_lists);
        } else {
            conn_each(server_of(call), list_one, &choice);
            text_reply(call, &choice.text);
        }
    }
    choice_free(&choice);
}

/* ---- KILL ------------------------------------------------------------------------------------ */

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

    conn_each(server_of(call), find_one, choice);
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

/* Only an ID identifies a client in the whole cluster: two nodes can see the same address. A caller
 * that kills itself stays on its node, because it could not receive a later reply. */
static bool kills_on_other_nodes(struct call *call, const struct choice *choice)
{
    const struct filter *by_id = &choice->filters[0][FILTER_ID];
    bool names_caller = by_id->given && ids_have(&by_id->ids, choice->caller_id) &&
                        slice_is(choice->filters[0][FILTER_SKIPME].text, "no");

    return by_id->given && !names_caller && covers_other_nodes(call, choice);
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
    if (old_form || parse_filters(call, 2, &choice)) {
        if (kills_on_other_nodes(call, &choice))
            ask_all_nodes(call, &choice, ACTION_KILL, reply_total);
        else kill_chosen(call, &choice);
    }
    choice_free(&choice);
}

/* ---- UNBLOCK --------------------------------------------------------------------------------- */

void client_unblock(struct call *call, uint64_t id, bool with_error)
{
    struct choice choice = {.filters[0][FILTER_ID].given = true};
    struct text *ids = &choice.filters[0][FILTER_ID].ids;

    if (server_of(call)->cluster != NULL) ids_add(ids, id);
    if (ids->failed) call_failed(call, LOOM_E_NOMEM);
    else if (covers_other_nodes(call, &choice))
        ask_all_nodes(call, &choice, with_error ? ACTION_UNBLOCK_WITH_ERROR : ACTION_UNBLOCK,
                      reply_total);
    else reply_int(call->reply, blocked_unblock(server_of(call), id, with_error));
    choice_free(&choice);
}
