/* This file implements the connection commands PING, ECHO, QUIT, RESET, HELLO and AUTH. */
#include <stdio.h>
#include <string.h>

#include "core/command/transaction.h"
#include "core/server/client_ops.h"
#include "core/server/cmd_defs.h"
#include "core/server/login.h"
#include "plugins/internal/admin/admin.h"
#include "plugins/internal/cluster/client_view_api.h"
#include "plugins/internal/common/reply_helpers.h"

static void run_ping(struct call *call)
{
    struct loom_slice text = call->argc == 2 ? call->argv[1] : slice_of("", 0);
    bool as_message = session_is_resp2_subscriber(call->session);

    if (call->argc > 2) {
        call_wrong_args(call);
        return;
    }
    if (as_message) {
        reply_array(call->reply, 2);
        reply_text(call->reply, "pong");
    }
    if (as_message || call->argc == 2) reply_bulk(call->reply, text.data, text.len);
    else reply_simple(call->reply, "PONG");
}

static void run_echo(struct call *call)
{
    reply_bulk(call->reply, call->argv[1].data, call->argv[1].len);
}

static void run_quit(struct call *call)
{
    /* The connection stays open until the peer has acknowledged the reply, but must not count as a
     * subscriber or a tracking client meanwhile. */
    CLIENT_NOTIFY(conn_of(call->session), ended, conn_of(call->session), false);
    reply_ok(call->reply);
    call->session->close_after_reply = true;
}

static void run_reset(struct call *call)
{
    struct session *session = call->session;
    struct loop *loop = conn_of(session)->loop;

    /* Releasing watched keys locks partitions, so it must happen before conns_lock is taken. */
    transaction_free(session);
    CLIENT_NOTIFY(conn_of(session), ended, conn_of(session), false);
    login_end(conn_of(session));
    pthread_mutex_lock(&loop->conns_lock);
    session_reset(session);
    pthread_mutex_unlock(&loop->conns_lock);
    login_begin(conn_of(session));
    call->reply->proto = session->proto;
    reply_simple(call->reply, "RESET");
}

/* ---- AUTH ------------------------------------------------------------------------------------ */

static void run_auth(struct call *call)
{
    if (call->argc > 3) {
        call_syntax_error(call);
        return;
    }
    /* During recovery, the WAL may still give the default user a password. */
    if (call->argc == 2 && !server_password_required(server_of(call)) &&
        !LOAD_RELAXED(call->executor->loading)) {
        call_error(call, "AUTH <password> called without any password configured for the default "
                         "user. Are you sure your configuration is correct?");
        return;
    }
    struct loom_slice user = call->argc == 3 ? call->argv[1] : slice_of_text("default");

    if (server_of(call)->logins->by_password(call, user, call->argv[call->argc - 1]))
        reply_ok(call->reply);
}

/* ---- HELLO ----------------------------------------------------------------------------------- */

struct hello {
    int64_t proto;                 /* 0 keeps the current protocol. */
    const struct loom_slice *auth; /* The user and the password, or NULL. */
    const struct loom_slice *name; /* The client name, or NULL. */
};

static bool parse_hello(struct call *call, struct hello *hello)
{
    if (call->argc > 1 && !bytes_to_i64(call->argv[1], &hello->proto)) {
        call_error(call, "Protocol version is not an integer or out of range");
        return false;
    }
    if (call->argc > 1 && hello->proto != 2 && hello->proto != 3) {
        reply_error(call->reply, "NOPROTO unsupported protocol version");
        return false;
    }
    for (uint32_t i = 2; i < call->argc; i++) {
        uint32_t more = call->argc - 1 - i;

        if (slice_is(call->argv[i], "auth") && more >= 2) {
            hello->auth = &call->argv[i + 1];
            i += 2;
        } else if (slice_is(call->argv[i], "setname") && more >= 1) {
            hello->name = &call->argv[++i];
            if (!client_text_check(call, "Client names", *hello->name)) return false;
        } else {
            call_error(call, "Syntax error in HELLO option '%.*s'", CMD_SHOWN(call->argv[i], 128));
            return false;
        }
    }
    return true;
}

static void reply_hello(struct call *call)
{
    struct reply *reply = call->reply;
    enum client_mode mode = client_view_mode(call);
    bool has_role = mode != CLIENT_MODE_SENTINEL;
    char zone[DISCOVERY_ZONE_BYTES];
    bool has_zone = *discovery_zone(server_of(call), zone) != '\0';

    reply_map(reply, 6 + has_role + has_zone);
    reply_pair_text(reply, "server", "loomcache");
    reply_pair_text(reply, "version", SERVER_REDIS_VERSION);
    reply_pair_int(reply, "proto", call->session->proto);
    reply_pair_int(reply, "id", (int64_t)call->session->id);
    reply_pair_text(reply, "mode", client_mode_name(mode));
    if (has_role)
        reply_pair_text(reply, "role", client_view_is_replica(call) ? "replica" : "master");
    reply_text(reply, "modules");
    reply_array(reply, 0);
    if (has_zone) reply_pair_text(reply, "availability_zone", zone);
}

static void run_hello(struct call *call)
{
    struct session *session = call->session;
    struct hello hello = {0};

    if (!parse_hello(call, &hello)) return;
    if (hello.auth != NULL &&
        !server_of(call)->logins->by_password(call, hello.auth[0], hello.auth[1]))
        return;
    if (!session->authenticated) {
        reply_error(call->reply,
                    "NOAUTH HELLO must be called with the client already authenticated, otherwise "
                    "the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the "
                    "client and select the RESP protocol version at the same time");
        return;
    }
    if (hello.name != NULL && !client_text_set(call, &session->name, *hello.name)) return;
    if (hello.proto != 0) {
        STORE_RELAXED(session->proto, (uint8_t)hello.proto);
        call->reply->proto = session->proto;
    }
    reply_hello(call);
}

/* ---- the table ------------------------------------------------------------------------------- */

#define OPEN (COMMAND_FAST | COMMAND_LOADING | COMMAND_NO_AUTH)
#define ANYWHERE (OPEN | COMMAND_IN_MULTI | COMMAND_SUBSCRIBED)
#define DEFINE(name, run, arity, flags, since, syntax, summary)                                    \
    CMD_DEF(name, run, arity, flags, "connection", since, syntax, summary)

const struct command connection_commands[] = {
    DEFINE("ping", run_ping, -1, COMMAND_FAST | COMMAND_SUBSCRIBED, "1.0.0", "[message]",
           "Returns PONG, or the given message."),
    DEFINE("echo", run_echo, 2, COMMAND_FAST | COMMAND_LOADING, "1.0.0", "message",
           "Returns the given message."),
    DEFINE("quit", run_quit, -1, ANYWHERE, "1.0.0", "", "Closes the connection."),
    DEFINE("reset", run_reset, 1, ANYWHERE | COMMAND_OWN_LOCKS, "6.2.0", "",
           "Resets the connection to its initial state."),
    DEFINE("auth", run_auth, -2, OPEN | COMMAND_NO_SLOWLOG, "1.0.0", "[username] password",
           "Authenticates the connection."),
    DEFINE("hello", run_hello, -1, OPEN | COMMAND_NO_SLOWLOG, "6.0.0",
           "[protover [AUTH username password] [SETNAME clientname]]",
           "Selects RESP2 or RESP3, and optionally authenticates and names the connection."),
    CMD_CONTAINER("client", client_subcommands, "connection", "2.4.0",
                  "A container for commands about client connections."),
    CMD_END,
};

#undef DEFINE
