/* This file has the functions with which an endpoint reads its parameters, runs commands and
 * reports errors (see console.h). */
#include <arpa/inet.h>
#include <inttypes.h>

#include "plugins/internal/console/console.h"

#define MESSAGE_BYTES 1024

void console_ask(struct console_request *request, uint32_t argc, const struct loom_slice *argv)
{
    text_add(&request->commands, "*%u\r\n", argc);
    for (uint32_t i = 0; i < argc; i++) {
        text_add(&request->commands, "$%zu\r\n", argv[i].len);
        text_add_bytes(&request->commands, argv[i].data, argv[i].len);
        text_add_bytes(&request->commands, "\r\n", 2);
    }
    request->n_commands++;
}

bool console_yield(struct console_request *request, console_step *next)
{
    request->has_yielded = clock_monotonic_ns() - request->step_began_ns >= CONSOLE_STEP_NS;
    if (request->has_yielded) console_then(request, next);
    return request->has_yielded;
}

void console_fail(struct console_request *request, int status, const char *code, const char *format,
                  ...)
{
    char message[MESSAGE_BYTES];
    va_list args;

    if (request->status != 0) return;
    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    request->status = status;
    request->error = JSON_OF({"code", json_of_string(code)}, {"message", json_of_string(message)});
}

bool console_check_reply(struct console_request *request)
{
    /* The first entry with a matching prefix applies. */
    static const struct {
        const char *prefix;
        int status;
        const char *code;
    } errors[] = {{"NOAUTH ", 401, "login_required"},
                  {"WRONGPASS ", 401, "wrong_password"},
                  {"NOPERM ", 403, "forbidden"},
                  {"TRYAGAIN login", 429, "throttled"},
                  {"ERR ", 400, "refused"},
                  {"WRONGTYPE ", 400, "refused"},
                  {"", 503, "unavailable"}};
    struct loom_slice rest = request->replies;
    struct reply_token token = reply_read(&rest);
    size_t i = 0;

    if (token.type != '-') return true;
    for (rest = token.text; !slice_take(&rest, errors[i].prefix);) i++;
    console_fail(request, errors[i].status, errors[i].code, "%.*s", (int)token.text.len,
                 token.text.data);
    return false;
}

bool console_take_reply(struct console_request *request, struct reply_token *ret)
{
    bool is_valid = console_check_reply(request);

    *ret = reply_read(&request->replies);
    return is_valid;
}

void console_confirm(struct console_request *request)
{
    if (console_check_reply(request)) request->body = JSON_OF({"ok", json_true()});
}

const char *console_peer(const struct console_request *request, char ret[CONSOLE_PEER_BYTES])
{
    const struct sockaddr *peer = (const struct sockaddr *)&request->exchange->peer;
    char host[INET6_ADDRSTRLEN] = "?";

    uv_ip_name(peer, host, sizeof host);
    /* The port has the same offset in sockaddr_in6. */
    snprintf(ret, CONSOLE_PEER_BYTES, peer->sa_family == AF_INET6 ? "[%s]:%u" : "%s:%u", host,
             ntohs(((const struct sockaddr_in *)peer)->sin_port));
    return ret;
}

bool console_required(struct console_request *request, const char *name, struct loom_slice *ret)
{
    *ret = form_get(&request->form, name, NULL);
    if (ret->data == NULL)
        console_fail(request, 400, "bad_request", "missing parameter: %s is required", name);
    return ret->data != NULL;
}

bool console_number(struct console_request *request, const char *name, uint64_t min, uint64_t max,
                    uint64_t *value)
{
    struct loom_slice text = form_get(&request->form, name, "");

    if (text.len == 0) return true;
    if (bytes_to_u64(text, value) && *value >= min && *value <= max) return true;
    console_fail(request, 400, "bad_request",
                 "invalid parameter %s: expected a whole number from %" PRIu64 " to %" PRIu64, name,
                 min, max);
    return false;
}
