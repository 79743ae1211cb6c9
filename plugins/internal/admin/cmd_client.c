/* This file implements the subcommands of CLIENT that inspect or configure the calling connection.
 * CLIENT LIST and CLIENT KILL are in cmd_client_list.c. */

#include <string.h>

#include "core/base/mem.h"
#include "core/server/cmd_defs.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/common/conn_describe.h"

/* ---- names ----------------------------------------------------------------------------------- */

bool client_text_check(struct call *call, const char *label, struct loom_slice text)
{
    if (text.len > CLIENT_TEXT_MAX) {
        call_error(call, "%s cannot be longer than %u bytes", label, CLIENT_TEXT_MAX);
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] >= '!' && text.data[i] <= '~') continue;
        call_error(call, "%s cannot contain spaces, newlines or special characters.", label);
        return false;
    }
    return true;
}

bool client_text_set(struct call *call, char **field, struct loom_slice text)
{
    struct loop *loop = conn_of(call->session)->loop;
    char *copy = NULL, *old;

    if (text.len > 0) {
        copy = mem_alloc(MEM_CONN, text.len + 1);
        if (copy == NULL) {
            call_failed(call, LOOM_E_NOMEM);
            return false;
        }
        memcpy(copy, text.data, text.len);
        copy[text.len] = '\0';
    }
    pthread_mutex_lock(&loop->conns_lock);
    old = *field;
    *field = copy;
    pthread_mutex_unlock(&loop->conns_lock);
    mem_free(MEM_CONN, old);
    return true;
}

static void run_getname(struct call *call)
{
    if (call->session->name != NULL) reply_text(call->reply, call->session->name);
    else reply_null(call->reply);
}

static void run_setname(struct call *call)
{
    if (client_text_check(call, "Client names", call->argv[2]) &&
        client_text_set(call, &call->session->name, call->argv[2]))
        reply_ok(call->reply);
}

static void run_setinfo(struct call *call)
{
    struct session *session = call->session;
    struct loom_slice option = call->argv[2];
    bool is_name = slice_is(option, "lib-name");

    if (!is_name && !slice_is(option, "lib-ver"))
        call_error(call, "Unrecognized option '%.*s'", CMD_SHOWN(option, 128));
    else if (client_text_check(call, is_name ? "lib-name" : "lib-ver", call->argv[3]) &&
             client_text_set(call, is_name ? &session->lib_name : &session->lib_version,
                             call->argv[3]))
        reply_ok(call->reply);
}

/* ---- ID and INFO ----------------------------------------------------------------------------- */

static void run_id(struct call *call) { reply_int(call->reply, (int64_t)call->session->id); }

static void run_info(struct call *call)
{
    struct conn *conn = conn_of(call->session);
    char line[CLIENT_LINE_BYTES];
    size_t n;

    STORE_RELAXED(call->session->last_command, call->command);
    pthread_mutex_lock(&conn->loop->conns_lock);
    n = conn_describe(conn, line, sizeof line);
    pthread_mutex_unlock(&conn->loop->conns_lock);
    line[n] = '\n'; /* The newline replaces the NUL. */
    reply_verbatim(call->reply, "txt", slice_of(line, n + 1));
}

/* ---- switches -------------------------------------------------------------------------------- */

static void set_switch(struct call *call, bool *which)
{
    bool on = slice_is(call->argv[2], "on");

    if (!on && !slice_is(call->argv[2], "off")) {
        call_syntax_error(call);
        return;
    }
    STORE_RELAXED(*which, on);
    reply_ok(call->reply);
}

static void run_no_evict(struct call *call) { set_switch(call, &call->session->no_evict); }
static void run_no_touch(struct call *call) { set_switch(call, &call->session->no_touch); }

/* As in Valkey, unknown capabilities are ignored. A node forwards the commands that it cannot serve
 * itself, so it never needs the -REDIRECT error that the client accepts. */
static void run_capa(struct call *call)
{
    for (uint32_t i = 2; i < call->argc; i++)
        if (slice_is(call->argv[i], "redirect"))
            STORE_RELAXED(call->session->accepts_redirect, true);
    reply_ok(call->reply);
}

/* CLIENT REPLY OFF and CLIENT REPLY SKIP send no reply themselves. */
static void run_reply(struct call *call)
{
    struct session *session = call->session;

    if (slice_is(call->argv[2], "on")) {
        session->reply_off = session->reply_skip_next = call->silent = false;
        reply_ok(call->reply);
    } else if (slice_is(call->argv[2], "off")) {
        session->reply_off = true;
    } else if (slice_is(call->argv[2], "skip")) {
        if (!session->reply_off) session->reply_skip_next = true;
    } else {
        call_syntax_error(call);
    }
}

/* ---- UNBLOCK --------------------------------------------------------------------------------- */

static void run_unblock(struct call *call)
{
    int64_t id;

    if (call->argc > 4) {
        call_wrong_args(call);
    } else if (call->argc == 4 && !slice_is(call->argv[3], "timeout") &&
               !slice_is(call->argv[3], "error")) {
        call_error(call, "CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    } else if (call_i64(call, 2, &id)) {
        bool with_error = call->argc == 4 && slice_is(call->argv[3], "error");

        client_unblock(call, (uint64_t)id, with_error);
    }
}

/* ---- the table ------------------------------------------------------------------------------- */

#define FILTERS                                                                                    \
    "[ID client-id [client-id ...]] [TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [USER username] "  \
    "[ADDR ip:port] [LADDR ip:port] [IP ip] [NAME name] [LIB-NAME name] [LIB-VER version] "        \
    "[DB db] [FLAGS flags] [CAPA capa] [MAXAGE seconds] [IDLE seconds]"
#define SUBCOMMAND(name, run, arity, flags, since, syntax, summary)                                \
    CMD_DEF("client|" name, run, arity, COMMAND_LOADING | (flags), "connection", since, syntax,    \
            summary)

const struct command client_subcommands[] = {
    SUBCOMMAND("capa", run_capa, -3, 0, "8.0.0", "capability [capability ...]",
               "Records the capabilities of the client, which CLIENT LIST shows."),
    SUBCOMMAND("getname", run_getname, 2, 0, "2.6.9", "", "Returns the name of this connection."),
    SUBCOMMAND("help", cmd_help, 2, 0, "5.0.0", "", "Lists the subcommands."),
    SUBCOMMAND("id", run_id, 2, 0, "5.0.0", "", "Returns the ID of this connection."),
    SUBCOMMAND("info", run_info, 2, 0, "6.2.0", "", "Returns information about this connection."),
    SUBCOMMAND("kill", client_kill, -3, COMMAND_ADMIN, "2.4.0",
               "<ip:port | [SKIPME <YES | NO>] " FILTERS ">",
               "Closes the connections that match all filters. A NOT- prefix, as in NOT-ID, "
               "inverts a filter."),
    SUBCOMMAND("list", client_list, -2, COMMAND_ADMIN, "2.4.0", "[LOCAL] " FILTERS,
               "Lists the connections that match the filters, one per line. LOCAL omits the "
               "other nodes of a cluster."),
    SUBCOMMAND("no-evict", run_no_evict, 3, COMMAND_ADMIN, "7.0.0", "<ON | OFF>",
               "Exempts the connection from the memory limit for clients, maxmemory-clients."),
    SUBCOMMAND("no-touch", run_no_touch, 3, 0, "7.2.0", "<ON | OFF>",
               "Controls whether this connection's commands count as key accesses."),
    SUBCOMMAND("pause", client_pause, -3, COMMAND_ADMIN, "3.0.0", "timeout [WRITE | ALL]",
               "Suspends all commands, or only writes, from this node's clients. Keys do not "
               "expire meanwhile."),
    SUBCOMMAND("reply", run_reply, 3, 0, "3.2.0", "<ON | OFF | SKIP>",
               "Controls whether the server replies to this connection's commands."),
    SUBCOMMAND("setinfo", run_setinfo, 4, 0, "7.2.0", "<LIB-NAME libname | LIB-VER libver>",
               "Records the name or version of the client library."),
    SUBCOMMAND("setname", run_setname, 3, 0, "2.6.9", "connection-name",
               "Sets the name of this connection."),
    SUBCOMMAND("unblock", run_unblock, -3, COMMAND_ADMIN, "5.0.0", "client-id [TIMEOUT | ERROR]",
               "Unblocks a client that is waiting in a blocking command."),
    SUBCOMMAND("unpause", client_unpause, 2, COMMAND_ADMIN, "6.2.0", "", "Ends CLIENT PAUSE."),
    CMD_END,
};

#undef SUBCOMMAND
