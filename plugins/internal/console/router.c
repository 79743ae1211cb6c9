/* This file admits the console's requests, serves its files, and runs the steps of its endpoints.
 * Every request passes the checks of admit_transport(), and every endpoint those of
 * start_endpoint(). */
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/internal/acl/acl.h"
#include "plugins/internal/console/console.h"
#include "plugins/internal/console/files.h"
#include "plugins/internal/console/origin.h"
#include "plugins/internal/tls/api.h"

#define JSON_TYPE "application/json"
#define COMMAND_WORDS_MAX 4
#define SECURITY_HEADERS                                                                           \
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; "           \
    "img-src 'self'; connect-src 'self'; form-action 'none'; base-uri 'none'; "                    \
    "frame-ancestors 'none'\r\n"                                                                   \
    "X-Content-Type-Options: nosniff\r\n"                                                          \
    "X-Frame-Options: DENY\r\n"                                                                    \
    "Referrer-Policy: same-origin\r\n"                                                             \
    "Cross-Origin-Resource-Policy: same-origin\r\n"

static console_step console_get_session;

static const struct console_endpoint endpoints[] = {
    {"session", false, CONSOLE_NONE, NULL, NULL, console_get_session},
    {"login", true, CONSOLE_NONE, NULL, NULL, console_post_login},
    {"logout", true, CONSOLE_NONE, NULL, NULL, console_post_logout},
    {"overview", false, CONSOLE_FIGURES, "overview", "loom.figures 0", console_get_overview},
    {"doctor", false, CONSOLE_FIGURES, "doctor", "loom.doctor", console_get_doctor},
    {"cluster", false, CONSOLE_FIGURES, "cluster", "loom.cluster status", console_get_cluster},
    {"advisor", false, CONSOLE_FIGURES, "advisor", "loom.advisor report", console_get_advisor},
    {"policies", false, CONSOLE_FIGURES, "policies", "plugin list", console_get_policies},
    {"plugins", false, CONSOLE_FIGURES, "plugins", "plugin list", console_get_plugins},
    {"plugin", false, CONSOLE_FULL, NULL, NULL, console_get_plugin},
    {"policy", true, CONSOLE_FULL, "swap_policy", "plugin swap eviction -", console_post_policy},
    {"top", false, CONSOLE_FULL, "top", "loom.top", console_get_top},
    {"keys", false, CONSOLE_FULL, "keys", "scan 0", console_get_keys},
    {"key", false, CONSOLE_FULL, NULL, NULL, console_get_key},
    {"delete", true, CONSOLE_FULL, NULL, NULL, console_post_delete},
    {"ttl", true, CONSOLE_FULL, NULL, NULL, console_post_ttl},
    {"settings", false, CONSOLE_FULL, "settings", "config get -", console_get_settings},
    {"setting", true, CONSOLE_FULL, "change_settings", "config set - -", console_post_setting},
    {"history", false, CONSOLE_FULL, "history", "loom.history", console_get_history},
    {"slowlog", false, CONSOLE_FULL, "slowlog", "slowlog get", console_get_slowlog},
    {"clients", false, CONSOLE_FULL, "clients", "client list", console_get_clients},
    {"kill", true, CONSOLE_FULL, "kill_client", "client kill id -", console_post_kill},
    {0},
};

/* ---- the session ----------------------------------------------------------------------------- */

static uint32_t split_command(const char *text, struct loom_slice argv[COMMAND_WORDS_MAX])
{
    uint32_t argc = 0;

    for (; *text != '\0'; text += *text == ' ') {
        argv[argc] = slice_of(text, strcspn(text, " "));
        text += argv[argc++].len;
    }
    return argc;
}

static bool endpoint_exists(const struct server *server, const struct console_endpoint *endpoint)
{
    struct loom_slice argv[COMMAND_WORDS_MAX];

    if (endpoint->start == console_get_cluster && server->cluster == NULL) return false;
    return endpoint->command == NULL ||
           command_resolve(split_command(endpoint->command, argv), argv) != NULL;
}

static bool may_run_endpoint(const struct console_request *request,
                             const struct console_endpoint *endpoint)
{
    struct loom_slice argv[COMMAND_WORDS_MAX];

    return endpoint->command == NULL ||
           console_may_run(request, split_command(endpoint->command, argv), argv);
}

static void console_get_session(struct console_request *request)
{
    static const char *const access_names[] = {"none", "figures", "full"};
    const struct server *server = request->server;
    json_t *can = json_object();

    for (const struct console_endpoint *at = endpoints; at->name != NULL; at++) {
        if (at->ability == NULL) continue;
        bool is_usable = request->access >= at->needs && endpoint_exists(server, at) &&
                         may_run_endpoint(request, at);

        json_put(&can, at->ability, json_boolean(is_usable));
    }
    request->body = JSON_OF(
        {"version", json_of_u64(CONSOLE_API_VERSION)},
        {"access", json_of_string(access_names[request->access])},
        {"user", request->user != NULL ? json_of_text(user_name(request->user)) : json_null()},
        {"logged_in", json_boolean(request->token.len > 0)},
        {"node", json_of_string(server->config->node.id)},
        {"server_version", json_of_string(LOOM_VERSION)},
        {"cluster", json_boolean(server->cluster != NULL)}, {"databases", json_of_u64(STORE_DBS)},
        {"can", can});
}

/* has_client_port() returns false if the operator has closed the node to clients on the network. */
static bool has_client_port(const struct server *server)
{
    return server->config->server.enabled && config_client_port(server->config) != 0 &&
           (tls_find() == NULL || tls_find()->client_mode(server->certificates) != TLS_CLOSED);
}

/* certificate_user() returns a new reference to the user that the client certificate names, or NULL
 * if the certificate would not log a client in. */
static struct user *certificate_user(struct server *server, const struct tls_session *session)
{
    char name[TLS_NAME_BYTES];

    if (session == NULL || !tls_find()->client_user(server->certificates, session, name))
        return NULL;
    struct user *user = user_table_find(&acl_of(server)->user_table, WORD(name), NULL);

    if (user != NULL && user->is_on) return user;
    user_drop(user);
    return NULL;
}

/* identify_user() sets the user and the access of a request. It returns false if the request has a
 * token that is not valid. Such a request never falls back to the default user. */
static bool identify_user(struct console_request *request)
{
    const struct httpd_exchange *exchange = request->exchange;
    struct console *console = request->console;
    struct loom_slice token;

    request->may_be_open =
        console->config->allow_open || origin_is_loopback(&exchange->request, &exchange->peer);
    if (http_header(&exchange->request, "authorization", &token) > 0 &&
        slice_take(&token, "Bearer ")) {
        struct console_login *login =
            logins_find(&console->logins, token, console->config->session_timeout_ms);

        if (login == NULL) return false;
        request->user =
            logins_current_user(request->server, login->watch.user, login->watch.fingerprint);
        if (request->user == NULL) {
            logins_end(&console->logins, login);
            return false;
        }
        request->token = token;
        request->fingerprint = login->watch.fingerprint;
    } else if ((request->user = certificate_user(request->server, exchange->tls)) != NULL) {
        request->by_certificate = true;
    } else {
        request->user = user_table_find(&acl_of(request->server)->user_table, USER_DEFAULT, NULL);
        if (request->user == NULL || !user_is_open(request->user) ||
            server_password_required(request->server)) {
            user_drop(request->user);
            request->user = NULL;
            return true;
        }
    }
    if (request->token.len == 0) request->fingerprint = user_login_fingerprint(request->user);
    bool is_proven =
        request->by_certificate || !request->user->needs_no_password || request->may_be_open;

    request->access =
        is_proven && has_client_port(request->server) ? CONSOLE_FULL : CONSOLE_FIGURES;
    return true;
}

/* ---- admission ------------------------------------------------------------------------------- */

static bool admit_transport(struct console_request *request)
{
    const struct httpd_exchange *exchange = request->exchange;
    const struct server *server = request->server;

    if (tls_find() != NULL && !tls_find()->admits_client(server->certificates, exchange->tls)) {
        if (exchange->tls == NULL)
            console_fail(request, 403, "tls_required",
                         "TLS required: the client port of this node requires TLS, so the console "
                         "does too. Use https:// with the same port");
        else
            console_fail(request, 403, "certificate_required",
                         "client certificate required: tls.auth_clients also applies to the "
                         "console. Import a client certificate into the browser");
    } else if (origin_check_host(&exchange->request, request->console->hosts.at) ==
               ORIGIN_HOST_UNKNOWN) {
        console_fail(request, 403, "wrong_host",
                     "unknown host name: expected an IP address, localhost or the name of this "
                     "machine in the Host header. Add other names to console.hosts");
    }
    return request->status == 0;
}

static void start_endpoint(struct console_request *request, struct loom_slice name)
{
    const struct http_request *http = &request->exchange->request;
    const struct console_endpoint *endpoint = endpoints;

    while (endpoint->name != NULL && !slice_equal_text(name, endpoint->name)) endpoint++;
    if (!origin_is_same_site(http))
        console_fail(request, 403, "cross_site",
                     "cross-site request refused: expected the console's own origin, and the "
                     "header " ORIGIN_HEADER " in a POST");
    else if (endpoint->name == NULL)
        console_fail(request, 404, "not_found", "unknown endpoint: see the API reference");
    else if (endpoint->is_post != http->post)
        console_fail(request, 400, "bad_request", "wrong method for %s: expected %s",
                     endpoint->name, endpoint->is_post ? "POST" : "GET");
    else if (!form_parse(http->post ? http->body : http->query, &request->form))
        console_fail(request, 400, "bad_request",
                     "invalid parameters: expected at most %d different names, in the format "
                     "application/x-www-form-urlencoded",
                     FORM_FIELDS_MAX);
    else if (!identify_user(request) && endpoint->needs != CONSOLE_NONE)
        console_fail(request, 401, "login_required", "the session has ended: log in again");
    else if (request->access == CONSOLE_NONE && endpoint->needs != CONSOLE_NONE)
        console_fail(request, 401, "login_required", "login required: log in as an ACL user");
    else if (request->access < endpoint->needs)
        console_fail(request, 403, "figures_only", "only figures are available: %s",
                     has_client_port(request->server)
                         ? "no password was given, and the request did not come from loopback. Log "
                           "in as a user that has a password, or set console.allow_open"
                         : "this node has no open client port");
    else if (!endpoint_exists(request->server, endpoint))
        console_fail(request, 404, "not_available",
                     "%s is not available: the feature or its plugin is disabled on this node",
                     endpoint->name);
    /* An anonymous peer must not fill the audit log and ACL LOG with refused commands. */
    else if (request->access == CONSOLE_FIGURES && !may_run_endpoint(request, endpoint))
        console_fail(request, 403, "forbidden", "NOPERM No permissions to run '%s'",
                     endpoint->command);
    else endpoint->start(request);
}

/* ---- files ----------------------------------------------------------------------------------- */

static const char *file_content_type(const char *name)
{
    static const char *const types[][2] = {{".html", "text/html; charset=utf-8"},
                                           {".css", "text/css; charset=utf-8"},
                                           {".js", "text/javascript; charset=utf-8"},
                                           {".svg", "image/svg+xml"},
                                           {".png", "image/png"}};

    for (size_t i = 0; i < sizeof types / sizeof *types; i++)
        if (strcmp(strrchr(name, '.'), types[i][0]) == 0) return types[i][1];
    return JSON_TYPE;
}

/* serve_file() returns true if it has responded. */
static bool serve_file(struct console_request *request, struct loom_slice path)
{
    const struct monitoring_api *monitoring = request->console->monitoring;
    const struct console_file *file = console_files;
    bool is_post = request->exchange->request.post;
    bool is_root = slice_equal_text(path, "/");

    /* A browser may remember a permanent redirect, and another program may use the port later. */
    if (!is_post && (is_root || slice_equal_text(path, "/ui"))) {
        monitoring->respond(request->exchange, is_root ? 307 : 308, "text/plain",
                            SECURITY_HEADERS "Location: ui/\r\n", WORD(""));
        return true;
    }
    slice_take(&path, "/ui/");
    while (file->name != NULL &&
           !slice_equal_text(path.len > 0 ? path : WORD("index.html"), file->name))
        file++;
    if (is_post || file->name == NULL) {
        console_fail(request, 404, "not_found", "unknown path: the console is at /ui/");
        return false;
    }
    monitoring->respond(request->exchange, 200, file_content_type(file->name), SECURITY_HEADERS,
                        slice_of(file->at, file->bytes));
    return true;
}

/* ---- the memory of JSON values --------------------------------------------------------------- */

/* Jansson has one allocator for the whole process, and other plugins may release its results with
 * free(). The console therefore leaves the allocation as it is. It charges each one to the request
 * that is running, and returns the sum when the request ends. */
static json_malloc_t plain_json_alloc;
static thread_local struct console_request *running_request;

static void *charged_json_alloc(size_t bytes)
{
    struct console_request *request = running_request;

    if (request != NULL) {
        size_t charge = mem_charge_of(bytes);
        /* A short response is never refused, because it may confirm a change. */
        bool was_refusable = mem_set_refusable(request->json_bytes + charge > MEM_STEP_BYTES);
        bool is_charged = mem_try_charge(MEM_BUFFER, charge);

        mem_set_refusable(was_refusable);
        if (!is_charged) return NULL;
        request->json_bytes += charge;
    }
    return plain_json_alloc(bytes);
}

/* This runs when the plugin is loaded, and so before other threads use Jansson. */
static __attribute__((constructor)) void charge_json_memory(void)
{
    json_free_t plain_free;

    json_get_alloc_funcs(&plain_json_alloc, &plain_free);
    json_set_alloc_funcs(charged_json_alloc, plain_free);
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void console_request_free(struct console_request *request)
{
    channel_release(request->channel);
    user_drop(request->user);
    text_free(&request->commands);
    json_decref(request->body);
    json_decref(request->error);
    json_decref(request->browser.keys);
    mem_charge(MEM_BUFFER, -(int64_t)request->json_bytes);
    text_free(&request->browser.literal);
    text_free(&request->browser.found);
    text_free(&request->browser.shown);
    mem_free(MEM_OTHER, request);
}

void console_abandon(struct httpd_exchange *exchange)
{
    if (exchange->state != NULL) console_request_free(exchange->state);
}

static void on_channel_ready(void *arg)
{
    struct console_request *request = arg;

    request->console->monitoring->resume(request->exchange);
}

static void send_commands(struct console_request *request)
{
    bool has_user = !request->is_login && (request->token.len > 0 || request->by_certificate);
    const char *audited = request->change.is_allowed ? request->change.description : "";
    const struct channel_settings settings = {.server = request->server,
                                              .peer = &request->exchange->peer,
                                              .user = has_user ? request->user : NULL,
                                              .fingerprint = request->fingerprint,
                                              .by_certificate = has_user && request->by_certificate,
                                              .is_login = request->is_login,
                                              .is_trusted = request->access == CONSOLE_FULL &&
                                                            !request->is_login,
                                              .audited = audited,
                                              .ready = on_channel_ready,
                                              .arg = request};

    /* The shutdown waits for all connections to close, so it must not get new connections. */
    if (LOAD_RELAXED(request->server->stopping)) {
        console_fail(request, 503, "unavailable", "the node is shutting down: use another node");
        return;
    }
    if (request->channel == NULL && !request->commands.failed)
        request->channel = channel_open(&request->console->channels, &settings);
    if (request->channel == NULL || request->commands.failed)
        console_fail(request, 503, "unavailable",
                     "too many console requests in progress, or out of memory. Try again later");
    else channel_run(request->channel, &request->commands, request->n_commands);
    request->n_commands = 0;
}

static void run_next_step(struct console_request *request)
{
    console_step *step = request->next;
    enum channel_state state = channel_state(request->channel);

    request->next = NULL;
    if (!request->has_yielded) request->replies = channel_replies(request->channel);
    request->has_yielded = false;
    request->step_began_ns = clock_monotonic_ns();
    if (state == CHANNEL_READY) step(request);
    else if (state == CHANNEL_TOO_LARGE)
        console_fail(request, 502, "too_large",
                     "reply too large: the limit is %u MiB. Lower the parameter count, or use a "
                     "client",
                     CHANNEL_REPLIES_BYTES >> 20);
    else
        console_fail(request, 503, "unavailable",
                     "no reply from the node: %s. A change may still take effect",
                     state == CHANNEL_WAITING ? "the command timed out"
                                              : "the connection was closed");
}

static void respond_with_json(struct console_request *request)
{
    /* This response is a literal, because building it would need memory. */
    static const char no_memory[] =
        "{\"error\":{\"code\":\"unavailable\",\"message\":\"out of memory\"}}";
    struct text out = {0};
    bool was_refusable = mem_set_refusable(request->json_bytes > MEM_STEP_BYTES);

    if (request->report.len > 0) text_add_bytes(&out, request->report.data, request->report.len);
    else if (request->status == 0) json_write(json_incref(request->body), &out);
    mem_set_refusable(was_refusable);
    if (out.used > CONSOLE_RESPONSE_BYTES)
        console_fail(request, 502, "too_large",
                     "response too large: the limit is %u MiB. Lower the parameter count",
                     CONSOLE_RESPONSE_BYTES >> 20);
    if (request->status != 0) {
        text_free(&out);
        json_write(JSON_OF({"error", json_incref(request->error)}), &out);
    }
    int status = out.failed ? 503 : request->status != 0 ? request->status : 200;

    request->console->monitoring->respond(
        request->exchange, status, JSON_TYPE,
        status == 401 ? SECURITY_HEADERS "WWW-Authenticate: Bearer\r\n" : SECURITY_HEADERS,
        out.failed ? WORD(no_memory) : text_bytes(&out));
    text_free(&out);
}

void console_handle(void *arg, struct httpd_exchange *exchange)
{
    struct console *console = arg;
    struct console_request *request = exchange->state;
    struct loom_slice path = exchange->request.path;
    bool is_answered = false;

    running_request = request;
    if (request != NULL) {
        run_next_step(request);
    } else if ((request = exchange->state = mem_zalloc(MEM_OTHER, sizeof *request)) == NULL) {
        console->monitoring->respond(exchange, 503, "text/plain", SECURITY_HEADERS, WORD(""));
        return;
    } else {
        running_request = request;
        request->console = console;
        request->server = console->server;
        request->exchange = exchange;
        if (admit_transport(request) && slice_take(&path, "/ui/api/v1/"))
            start_endpoint(request, path);
        else if (request->status == 0) is_answered = serve_file(request, path);
    }
    running_request = NULL;
    if (request->next != NULL && exchange->is_late)
        console_fail(request, 503, "unavailable", "the request timed out. Try again later");
    if (request->has_yielded && request->status == 0) console->monitoring->resume(exchange);
    else if (request->next != NULL && request->status == 0) send_commands(request);
    if (request->next != NULL && request->status == 0) return;
    if (!is_answered) respond_with_json(request);
    console_request_free(request);
}
