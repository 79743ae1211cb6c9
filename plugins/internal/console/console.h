/* This header defines the state of the console, and the request that its endpoints work on.
 * README.md describes the design.
 *
 * An endpoint is a sequence of steps. Each step either adds commands with ASK() and names the next
 * step with console_then(), or stores the response in request->body, or calls console_fail().
 *
 * Thread: [control]. No step may block, or lock a partition or the configuration, because this
 * thread also answers the health probes. */
#ifndef PLUGINS_INTERNAL_CONSOLE_CONSOLE_H
#define PLUGINS_INTERNAL_CONSOLE_CONSOLE_H

#include "core/protocol/reply_reader.h"
#include "core/server/audit.h"
#include "core/server/module.h"
#include "plugins/internal/console/channel.h"
#include "plugins/internal/console/emit.h"
#include "plugins/internal/console/form.h"
#include "plugins/internal/console/history.h"
#include "plugins/internal/console/logins.h"

#define CONSOLE_API_VERSION 1
#define CONSOLE_RESPONSE_BYTES (4u << 20)
#define CONSOLE_STEP_NS 1000000u /* The time after which console_yield() ends a step. */

struct console_config {
    bool allow_open;
    const char *hosts;
    uint32_t history_ms, session_timeout_ms;
};

struct console {
    struct server *server;
    const struct console_config *config;
    const struct monitoring_api *monitoring; /* It is NULL if that plugin is disabled. */
    bool is_served;
    struct history_ring *history; /* It is set atomically, and is NULL if no console can show it. */
    struct console_logins logins;
    struct channels channels;
    struct text hosts;    /* console.hosts and the machine's name, as a C string. */
    struct text policies; /* The policies in plugins.path at startup, each followed by a NUL. */
};

extern const struct module console_module;

static inline struct console *console_of(const struct server *server)
{
    return module_state(server, &console_module);
}

enum console_access { CONSOLE_NONE, CONSOLE_FIGURES, CONSOLE_FULL };

struct console_request;
typedef void console_step(struct console_request *request);

struct console_request {
    struct console *console;
    struct server *server;
    struct httpd_exchange *exchange;
    enum console_access access;
    struct user *user;       /* The user that runs the commands, or NULL with CONSOLE_NONE. */
    struct loom_slice token; /* The token of the session, or an empty slice without a session. */
    uint64_t fingerprint;    /* The fingerprint of the login as `user`. */
    bool by_certificate;     /* True if the client certificate names the user. */
    /* True if the peer may use a user that has no password for more than figures. */
    bool may_be_open;
    bool is_login; /* True if the commands run on a connection that has no user yet. */

    size_t json_bytes; /* The memory that Jansson has allocated for this request. */
    struct channel *channel;
    struct text commands; /* The n_commands commands that the current step has added. */
    uint32_t n_commands;
    console_step *next;
    uint64_t step_began_ns;
    bool has_yielded;
    struct loom_slice replies; /* The unread replies to the commands of the previous step. */
    int status;                /* The HTTP status after console_fail(), and otherwise 0. */
    /* The request owns the response and the error that replaces it. Either is NULL if memory ran
     * out. */
    json_t *body, *error;
    struct loom_slice report; /* A reply that already is JSON, and is sent in place of the body. */

    uint64_t asked_ms; /* The Unix time at which the overview has asked the nodes. */
    struct {           /* The command that changes a key, and its text for the audit log. */
        uint32_t argc;
        struct loom_slice argv[3];
        bool is_allowed;
        char description[AUDIT_MESSAGE_BYTES];
    } change;
    struct { /* The state of the key browser between two steps. */
        uint8_t db;
        uint32_t count, scan_count, n_rounds, n_keys;
        uint64_t offset;
        char cursor[48];
        /* The pattern without its backslashes. It is the only name that matches if is_literal. */
        struct text literal;
        bool is_literal;
        uint32_t n_before_round; /* The value of n_keys before the current SCAN. */
        /* The names of the n_keys keys that were found, and of those that are shown, as RESP
         * strings. `unread` is the part of either that the next step continues with. */
        struct text found, shown;
        struct loom_slice unread;
        json_t *keys; /* The entries for the shown keys before `unread`. */
        const struct browser_type *type;
    } browser;
    struct form form;
};

struct console_endpoint {
    const char *name; /* The path below /ui/api/v1/. */
    bool is_post;
    enum console_access needs;
    /* The name in the member "can" of the session, and the words of a command that the endpoint
     * runs. The endpoint is not available if no plugin provides the command. Both may be NULL. */
    const char *ability, *command;
    console_step *start;
};

/* ---- request.c ------------------------------------------------------------------------------- */

#define WORD(text) slice_of_text(text)
#define WORDS(...)                                                                                 \
    sizeof((struct loom_slice[]){__VA_ARGS__}) / sizeof(struct loom_slice),                        \
        (const struct loom_slice[])                                                                \
    {                                                                                              \
        __VA_ARGS__                                                                                \
    }
#define ASK(request, ...) console_ask(request, WORDS(__VA_ARGS__))
void console_ask(struct console_request *request, uint32_t argc, const struct loom_slice *argv);
static inline void console_then(struct console_request *request, console_step *next)
{
    request->next = next;
}

/* console_yield() returns true if the step has used up its time. The step must then return. `next`
 * is called after the other clients, with request->replies and request->commands unchanged. */
bool console_yield(struct console_request *request, console_step *next);

/* console_fail() replaces the response with an error. The first error of a request stands. */
void console_fail(struct console_request *request, int status, const char *code, const char *format,
                  ...) LOOM_PRINTF(4, 5);
/* console_check_reply() returns true if the next reply is not an error, and does not remove it.
 * Otherwise it calls console_fail(). console_take_reply() also removes the first token. */
bool console_check_reply(struct console_request *request);
bool console_take_reply(struct console_request *request, struct reply_token *ret);
/* console_confirm() is a step that responds with {"ok":true} unless the reply is an error. */
void console_confirm(struct console_request *request);

/* console_peer() formats the address and port of the HTTP client as CLIENT LIST does. */
#define CONSOLE_PEER_BYTES 64
const char *console_peer(const struct console_request *request, char ret[CONSOLE_PEER_BYTES]);

/* These functions read a parameter. They return false after calling console_fail(). */
bool console_required(struct console_request *request, const char *name, struct loom_slice *ret);
bool console_number(struct console_request *request, const char *name, uint64_t min, uint64_t max,
                    uint64_t *value);

/* ---- visibility.c ---------------------------------------------------------------------------- */

/* The commands themselves are authorized when they run. These functions decide which parts of a
 * reply are shown, and avoid commands that would only be refused. */

/* console_refresh_user() updates request->user. Call it after a command has succeeded, which proves
 * that the node's users are current. It returns false after calling console_fail(). */
bool console_refresh_user(struct console_request *request);
#define MAY_RUN(request, ...) console_may_run(request, WORDS(__VA_ARGS__))
bool console_may_run(const struct console_request *request, uint32_t argc,
                     const struct loom_slice *argv);
/* console_may_read() returns true if a command that returns values is allowed for this key. */
bool console_may_read(const struct console_request *request, struct loom_slice key);
/* console_may_read_all() returns true if that holds for every key of every database. */
bool console_may_read_all(const struct console_request *request);

/* ---- endpoints ------------------------------------------------------------------------------- */

/* router.c: these functions are the callbacks of the route. */
void console_handle(void *console, struct httpd_exchange *exchange);
void console_abandon(struct httpd_exchange *exchange);

/* endpoint_login.c */
console_step console_post_login, console_post_logout;
/* endpoint_overview.c */
console_step console_get_overview;
/* endpoint_node.c */
console_step console_get_doctor, console_get_history;
console_step console_get_cluster, console_get_advisor, console_get_top;
/* endpoint_settings.c */
console_step console_get_policies, console_post_policy, console_get_plugins, console_get_plugin,
    console_get_settings, console_post_setting;
/* console_find_policies() fills console->policies. It reads directories, so call it at startup. */
void console_find_policies(struct console *console);
/* endpoint_clients.c */
console_step console_get_slowlog, console_get_clients, console_post_kill;
/* endpoint_keys.c */
console_step console_get_keys, console_get_key;
/* endpoint_key_changes.c */
console_step console_post_delete, console_post_ttl;

#endif
