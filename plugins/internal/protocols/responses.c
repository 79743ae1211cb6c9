/* This file pairs the replies in loop->reply with the notes of their commands, and replaces them
 * with the output of the plugin's render(). */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/plugin/slow.h"
#include "core/protocol/reply_reader.h"
#include "plugins/internal/protocols/protocols.h"

#define ITEMS_KEPT_MAX 1024u
#define REASON_MAX_BYTES 300u
/* Up to this size, copying a text is cheaper than referencing its blob. */
#define COPIED_MAX_BYTES 4096u

/* This struct reads the replies, and writes their translation. */
struct protocol_translation {
    struct loom_writer writer; /* This member must be first: protocol_write() casts it. */
    struct loom_response response;
    struct loom_requests follow_ups;
    struct conn *conn;
    size_t n_submits_left; /* The follow-ups that the running render() may still submit. */
    struct reply *out;
    struct reply *replies;
    struct loom_slice rest; /* The unread part of the buffer of `replies`. */
    /* The blobs of the reply that is being rendered, without those that have been written. */
    uint32_t first_blob, end_blob;
};

/* protocol_write_shared() writes bytes that lie in a blob of the reply without copying them. Like
 * any reply, the output keeps a blob only for a large part of it. */
static bool protocol_write_shared(struct protocol_translation *t, const char *data, size_t len)
{
    for (uint32_t i = t->first_blob; i < t->end_blob; i++) {
        const struct reply_blob *whole = &t->replies->blobs[i];

        if (len > whole->n || (uintptr_t)data - (uintptr_t)whole->from > whole->n - len) continue;
        if (len < whole->n / 2) return false;
        struct reply_blob part = {0, whole->blob, data, len};

        reply_copy(t->out, &(struct reply){.blobs = &part, .n_blobs = 1, .blob_bytes = len}, 0,
                   len);
        t->first_blob = i + 1;
        return true;
    }
    return false;
}

static void protocol_write(struct loom_writer *writer, const void *data, size_t len)
{
    struct protocol_translation *t = (struct protocol_translation *)(void *)writer;

    if (len > COPIED_MAX_BYTES && protocol_write_shared(t, data, len)) return;
    if (len > 0) reply_raw(t->out, data, len);
}

/* protocol_read_item() reads one value, and returns the number of its elements. */
static inline uint64_t protocol_read_item(struct protocol_translation *t,
                                          struct loom_reply_item *ret)
{
    struct reply_token token = reply_read_head(&t->rest);

    ASSERT(reply_token_is_valid(token));
    if (token.has_body) {
        const struct reply_blob *blobs = t->replies->blobs;
        bool is_blob = t->end_blob < t->replies->n_blobs &&
                       t->replies->at + blobs[t->end_blob].at == t->rest.data;
        size_t used = (is_blob ? 0 : (size_t)token.n) + strlen("\r\n");

        ASSERT(used <= t->rest.len && (!is_blob || blobs[t->end_blob].n == (size_t)token.n));
        token.text = slice_of(is_blob ? blobs[t->end_blob++].from : t->rest.data, (size_t)token.n);
        t->rest = slice_of(t->rest.data + used, t->rest.len - used);
    }
    *ret = (struct loom_reply_item){(enum loom_reply)token.type, token.n, token.text};
    return token.n_elements;
}

/* protocol_read_reply() reads one reply into b->items. It returns the number of its values, or 0 if
 * memory ran out. */
static size_t protocol_read_reply(struct protocol_translation *t, struct protocol_buffers *b)
{
    size_t n = 0;

    t->first_blob = t->end_blob;
    for (size_t n_known = 1; n < n_known; n++) {
        if (n_known > b->items_capacity) {
            size_t capacity = n_known + n_known / 4 + 16;
            void *items = mem_realloc(MEM_BUFFER, b->items, capacity * sizeof *b->items);

            if (items == NULL) return 0;
            b->items = items;
            b->items_capacity = capacity;
        }
        n_known += protocol_read_item(t, &b->items[n]);
    }
    return n;
}

#define TRANSLATION_OF(pointer, member)                                                            \
    ((struct protocol_translation *)((uintptr_t)(pointer) -                                        \
                                     offsetof(struct protocol_translation, member)))

static void protocol_mute(struct conn *conn)
{
    protocol_conn_of(conn)->is_ending = protocol_conn_of(conn)->is_muted = true;
    conn->session.close_after_reply = true; /* This keeps held commands from running. */
}

static void protocol_disconnect(const struct loom_response *response, struct loom_slice reason)
{
    struct conn *conn = TRANSLATION_OF(response, response)->conn;

    LOG_WARN("protocol",
             "client disconnected: id %" PRIu64 ": protocol %s cannot report an error: %.*s",
             conn->session.id, protocol_conn_of(conn)->port->instance->plugin->name,
             (int)(reason.len < REASON_MAX_BYTES ? reason.len : REASON_MAX_BYTES), reason.data);
    protocol_mute(conn);
}

static void protocol_follow_up(struct loom_requests *requests, uint32_t argc,
                               const struct loom_slice *argv, struct loom_slice note)
{
    struct protocol_translation *t = TRANSLATION_OF(requests, follow_ups);

    if (protocol_conn_of(t->conn)->is_muted) return;
    const char *fault = t->n_submits_left-- == 0 ? "called submit() too often"
                                                 : protocol_check_submit(argc, argv, note);

    if (fault != NULL) {
        protocol_report_fault(t->conn, "render", fault);
        protocol_mute(t->conn);
    } else if (!follow_ups_add(protocol_conn_of(t->conn), argc, argv, note)) {
        t->out->failed = REPLY_NOMEM;
    }
}

/* protocol_render_note() renders one note. It returns false if the reply has not arrived. */
static inline bool protocol_render_note(struct protocol_translation *t,
                                        const struct protocol_note *note)
{
    struct protocol_conn *own = protocol_conn_of(t->conn);
    struct loom_response *response = &t->response;

    if (note->has_command && t->rest.len == 0) return false;
    response->note = slice_of(note + 1, note->bytes);
    response->n_items = note->has_command ? protocol_read_reply(t, own->buffers) : 0;
    response->items = own->buffers->items;
    t->n_submits_left = LOOM_PROTOCOL_SUBMITS_MAX + response->n_items;
    if (note->has_command && response->n_items == 0) t->out->failed = REPLY_NOMEM;
    else SLOW_CALL(own->port->ops->render(own->port->instance->self, own->state, response));
    return true;
}

/* protocol_render_notes() renders the notes at the front of a queue until a reply is missing or a
 * follow-up takes precedence. It removes the notes and their replies. */
static void protocol_render_notes(struct protocol_translation *t, struct reply *notes,
                                  struct reply *replies)
{
    const struct protocol_conn *own = protocol_conn_of(t->conn);
    size_t at = notes->start;

    t->replies = replies;
    t->rest = slice_of(replies->at + replies->start, replies->bytes - replies->start);
    t->end_blob = replies->blob_start;
    while (at < notes->bytes && !t->out->failed && !own->is_muted &&
           (own->follow_ups == NULL || notes != &own->notes ||
            reply_waiting(&own->follow_ups->queued) == 0)) {
        const struct protocol_note *note = (const void *)(notes->at + at);

        if (!protocol_render_note(t, note)) break;
        at += protocol_note_bytes(note->bytes);
    }
    if (at != notes->start) reply_cut(notes, at - notes->start);
    size_t used = replies->bytes - replies->start - t->rest.len;

    for (uint32_t i = replies->blob_start; i < t->end_blob; i++) used += replies->blobs[i].n;
    if (t->rest.len == 0) reply_begin(replies, 2, 0);
    else reply_cut(replies, used);
}

/* protocol_render_replies() takes all replies that have arrived. */
static void protocol_render_replies(struct protocol_translation *t, struct reply *replies)
{
    struct protocol_conn *own = protocol_conn_of(t->conn);
    struct protocol_follow_ups *f = own->follow_ups;

    if (f != NULL && reply_waiting(&f->running) != 0) {
        protocol_render_notes(t, &f->running, replies);
        if (reply_waiting(&f->running) == 0) protocol_render_notes(t, &own->notes, &f->overtaken);
        return;
    }
    if (f == NULL) protocol_render_notes(t, &own->notes, replies);
    if ((f = own->follow_ups) == NULL) return;
    reply_move_rest(&f->overtaken, replies, 0);
    if (f->overtaken.failed) t->out->failed = REPLY_NOMEM;
}

/* protocol_trim_buffers() returns an empty queue of notes to the loop, and frees large buffers. */
static void protocol_trim_buffers(struct protocol_conn *conn)
{
    struct protocol_buffers *b = conn->buffers;

    if (conn->notes.at != NULL && reply_waiting(&conn->notes) == 0) {
        if (b->notes.at != NULL) reply_free(&b->notes);
        reply_begin(&conn->notes, 2, 0);
        b->notes = conn->notes;
        conn->notes = (struct reply){0};
    }
    if (b->items_capacity <= ITEMS_KEPT_MAX) return;
    mem_free(MEM_BUFFER, b->items);
    b->items = NULL;
    b->items_capacity = 0;
}

/* protocol_translate() moves the replies out of loop->reply, and moves the loop's output buffer in.
 * It then appends their translation. */
static void protocol_translate(struct conn *conn)
{
    struct protocol_conn *own = protocol_conn_of(conn);
    struct reply *out = &conn->loop->reply, replies = *out;
    struct protocol_translation t = {
        .writer = {sizeof t.writer, protocol_write},
        .response = {sizeof t.response, .out = &t.writer, .follow_ups = &t.follow_ups,
                     .disconnect = protocol_disconnect},
        .follow_ups = {sizeof t.follow_ups, .submit = protocol_follow_up},
        .conn = conn,
        .out = out};

    /* The output has the limits of the replies, which belong to the address of loop->reply. */
    *out = own->buffers->output;
    out->extend = replies.extend;
    if (reply_waiting(out) == 0) reply_begin(out, 2, replies.limit);
    protocol_render_replies(&t, &replies);
    attribution_n_returns++;
    bool has_extra_reply = reply_waiting(&replies) != 0 && !own->is_muted && !out->failed;

    reply_begin(&replies, 2, 0);
    own->buffers->output = replies;
    if (!has_extra_reply) return;
    LOG_ERROR("protocol",
              "client disconnected: id %" PRIu64 ": a command of protocol %s had several replies",
              conn->session.id, own->port->instance->plugin->name);
    conn_close(conn, "a reply belongs to no command");
}

void protocol_render(struct conn *conn)
{
    struct protocol_conn *own = protocol_conn_of(conn);
    struct reply *out = &conn->loop->reply;

    /* Each further round consumes input that has waited, and its output joins the same write. */
    while (!out->failed && conn->closing != CONN_CLOSED) {
        protocol_translate(conn);
        if (!(own->is_waiting || own->is_ending) || out->failed || conn->closing == CONN_CLOSED ||
            !follow_ups_continue(conn))
            break;
        const struct reply output = *out;

        *out = own->buffers->output;
        reply_begin(out, 2, conn->loop->reply_step_bytes);
        own->buffers->output = output;
        follow_ups_serve_input(conn);
    }
    if (out->failed || conn->closing == CONN_CLOSED) reply_begin(&own->buffers->output, 2, 0);
    protocol_trim_buffers(own);
    own->head.note_bytes = own->notes.capacity + follow_ups_bytes(own);
}
