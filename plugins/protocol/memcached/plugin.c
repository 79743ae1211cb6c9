/* This file defines the entry point of protocol_memcached.so, and passes each request and reply to
 * its form of the protocol. */
#include "memcached.h"

#define BINARY_FIRST_BYTE 0x80

static int64_t mc_plugin_parse(const void *self, void *state, struct loom_slice input,
                               struct loom_requests *requests)
{
    struct mc_connection *connection = state;
    struct mc_request r;

    if (connection->skip_bytes > 0) {
        uint64_t n = connection->skip_bytes < input.len ? connection->skip_bytes : input.len;

        connection->skip_bytes -= n;
        return (int64_t)n;
    }
    if (connection->form == MC_FORM_UNKNOWN) {
        connection->form =
            (uint8_t)input.data[0] == BINARY_FIRST_BYTE ? MC_FORM_BINARY : MC_FORM_TEXT;
        connection->stripe = mc_stats_stripe();
    }
    mc_request_init(&r, self, connection, requests);
    if (!mc_follow_ups_allow_parsing(&r)) return 0;
    int64_t n =
        connection->form == MC_FORM_TEXT ? mc_text_parse(&r, input) : mc_binary_parse(&r, input);

    if (n != 0) requests->waits = false; /* A multi-get waits only when the next call begins. */
    return n;
}

/* This is a host that passes on only the refusal of an item. */
struct mc_refusing_host {
    struct loom_requests public; /* This member must be first: mc_plugin_pass_refusal() casts it. */
    struct loom_requests *real;
};

static void mc_plugin_pass_refusal(struct loom_requests *requests, uint32_t argc,
                                   const struct loom_slice *argv, struct loom_slice note)
{
    struct loom_requests *real = ((struct mc_refusing_host *)(void *)requests)->real;

    if (((const struct mc_note *)(const void *)note.data)->action == MC_DO_REFUSE)
        real->submit(real, argc, argv, note);
}

/* An item that the host cannot accept is treated like one above max_item_size. */
static void mc_plugin_refuse(const void *self, void *state, struct loom_slice head,
                             struct loom_requests *requests)
{
    struct mc_settings settings = *(const struct mc_settings *)self;
    struct mc_refusing_host host = {
        {sizeof host.public, requests->is_authenticated, .submit = mc_plugin_pass_refusal},
        requests};

    settings.max_item_bytes = 0;
    mc_plugin_parse(&settings, state, head, &host.public);
}

/* mc_plugin_render_stats() handles the replies for `stats`. It returns false for an error that the
 * form must render. */
static bool mc_plugin_render_stats(const struct mc_settings *settings,
                                   struct mc_connection *connection, const struct mc_note *note,
                                   const struct mc_reply *reply, struct loom_writer *out)
{
    if (connection->has_failed) {
        connection->has_failed = false;
        return true;
    }
    if (note->action == MC_DO_COUNT) {
        connection->has_failed = reply->outcome != MC_DONE;
        connection->n_keys = (int64_t)reply->size;
    } else if (reply->outcome == MC_DONE) {
        mc_stats_render(settings, connection, note, reply->data, out);
    }
    return reply->outcome == MC_DONE;
}

/* mc_plugin_hold_error() delays the error of a quiet retrieval, and returns true if it has dealt
 * with the reply. memcached never fails within a multi-get, so Dalli and python-binary-memcached
 * stop reading at an error. They would take the remaining values for those of their next keys. A
 * binary client that numbers its requests gets each error in its position. */
static bool mc_plugin_hold_error(struct mc_connection *connection,
                                 const struct loom_response *response, const struct mc_reply *reply)
{
    const struct mc_note *note = (const void *)response->note.data, *held = &connection->held.note;
    bool is_unnumbered = note->form == MC_FORM_BINARY && note->opaque == 0;

    if ((note->bits & MC_QUIET) && (note->action == MC_DO_GET || note->action == MC_DO_TOUCH) &&
        (note->form == MC_FORM_META || is_unnumbered)) {
        if (reply->outcome < MC_NOT_NUMERIC) return false;
        if (connection->held.outcome != MC_DONE) return true;
        connection->held.outcome = (uint8_t)reply->outcome;
        connection->held.message_len = (uint16_t)reply->data.len;
        mc_put(connection->held.message, reply->data);
        memcpy(&connection->held.note, note, response->note.len);
        return true;
    }
    if (connection->held.outcome == MC_DONE) return false;
    const struct mc_reply error = {
        .outcome = connection->held.outcome,
        .data = loom_slice_of(connection->held.message, connection->held.message_len)};
    /* If an ordinary get ends the series, the error must be the only response. */
    bool replaces = is_unnumbered && note->action == MC_DO_GET;

    connection->held.outcome = MC_DONE;
    if (held->form == MC_FORM_META) mc_meta_render(held, &error, response->out);
    else mc_binary_render(replaces ? note : held, &error, response->out);
    return replaces;
}

/* mc_plugin_is_unreported() returns true for a failure that noreply would hide, although the client
 * then relies on a write that has not happened. Removing the old item makes a refusal harmless. */
static bool mc_plugin_is_unreported(const struct mc_note *note, const struct mc_reply *reply)
{
    if (note->form != MC_FORM_TEXT || !(note->bits & MC_QUIET) || reply->outcome < MC_TOO_LARGE)
        return false;
    return !mc_has_removed(note, reply);
}

static void mc_plugin_render(const void *self, void *state, const struct loom_response *response)
{
    const struct mc_note *note = (const void *)response->note.data;
    struct mc_connection *connection = state;
    struct mc_reply reply;
    struct mc_request r;

    if (note->action == MC_DO_IGNORE) return;
    mc_request_init(&r, self, connection, response->follow_ups);
    mc_reply_read(response, note, &reply);
    if (connection->removes_late && mc_may_be_outdated(connection, note, &reply)) {
        response->disconnect(response, MC_WORD("a read has overtaken a set that lacked memory"));
        return;
    }
    if ((note->bits >= MC_REMOVES || note->action == MC_DO_REFUSE) &&
        mc_follow_up(&r, response, &reply))
        return;
    mc_stats_count(connection->stripe, note->action, reply.outcome);
    if (note->action == MC_DO_LOGIN) connection->n_logins--;
    if ((reply.outcome >= MC_NOT_NUMERIC || connection->held.outcome != MC_DONE) &&
        mc_plugin_hold_error(connection, response, &reply))
        return;
    if (note->action >= MC_DO_COUNT &&
        mc_plugin_render_stats(self, connection, note, &reply, response->out))
        return;
    if (mc_plugin_is_unreported(note, &reply)) response->disconnect(response, reply.data);
    else if (note->action >= MC_DO_INSPECT && note->action <= MC_DO_LIST)
        mc_keys_render(&r, response, &reply);
    else if (note->form == MC_FORM_TEXT) mc_text_render(connection, note, &reply, response->out);
    else if (note->form == MC_FORM_META) mc_meta_render(note, &reply, response->out);
    else mc_binary_render(note, &reply, response->out);
}

static const struct loom_option options[] = {
    LOOM_OPTION(SIZE, "max_item_size", struct mc_settings, max_item_bytes, "1MiB", 1024, 256 << 20,
                "The maximum size of the data of an item, like the option -I of memcached."),
    LOOM_OPTION(BOOL, "ignore_user_name", struct mc_settings, ignores_user_name, "false", 0, 0,
                "Logs clients in as the default user, whatever name they send with the password."),
    LOOM_OPTION_END};

static const struct loom_protocol_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct mc_settings),
    .options = options,
    .state_size = sizeof(struct mc_connection),
    .parse = mc_plugin_parse,
    .render = mc_plugin_render,
    .refusal = "ERROR Too many open connections\r\n",
    .required_command = "mc.get",
    .refuse = mc_plugin_refuse,
};

#ifndef LOOM_VERSION /* This plugin also builds outside the source tree. */
#define LOOM_VERSION "unknown"
#endif

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_PROTOCOL("memcached", "The text, meta and binary protocols of memcached.",
                                   &ops))
