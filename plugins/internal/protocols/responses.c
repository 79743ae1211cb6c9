/* This file pairs the replies in loop->reply with the notes of their commands, and replaces them
 * with the output of the plugin's render(). */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/plugin/slow.h"
#include "core/protocol/reply_reader.h"
#include "plugins/internal/protocols/protocols.h"

#define ITEMS_KEPT_MAX 1024u
/* Up to this size, copying a text is cheaper than referencing its blob. */
#define COPIED_MAX_BYTES 4096u

/* This struct reads the replies, and writes their translation. */
struct protocol_translation {
    struct loom_writer writer; /* This member must be first: protocol_write() casts it. */
    struct reply *out;
    struct reply replies;
    struct loom_slice rest; /* The unread part of the buffer of `replies`. */
    /* The blobs of the reply that is being rendered, without those that have been written. */
    uint32_t first_blob, end_blob;
};

/* protocol_write_shared() writes bytes that lie in a blob of the reply without copying them. Like
 * any reply, the output keeps a blob only for a large part of it. */
static bool protocol_write_shared(struct protocol_translation *t, const char *data, size_t len)
{
    for (uint32_t i = t->first_blob; i < t->end_blob; i++) {
        const struct reply_blob *whole = &t->replies.blobs[i];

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
        const struct reply_blob *blobs = t->replies.blobs;
        bool is_blob = t->end_blob < t->replies.n_blobs &&
                       t->replies.at + blobs[t->end_blob].at == t->rest.data;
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

/* protocol_render_notes() renders the notes at the front of the queue until a reply is missing. */
static void protocol_render_notes(struct protocol_conn *conn, struct protocol_translation *t)
{
    const struct protocol_port *port = conn->port;
    struct loom_response response = {.struct_size = sizeof response, .out = &t->writer};
    size_t at = conn->notes.start;

    while (at < conn->notes.bytes && !t->out->failed) {
        const struct protocol_note *note = (const void *)(conn->notes.at + at);

        if (note->has_command && t->rest.len == 0) break;
        response.note = slice_of(note + 1, note->bytes);
        response.n_items = note->has_command ? protocol_read_reply(t, conn->buffers) : 0;
        response.items = conn->buffers->items;
        if (note->has_command && response.n_items == 0) t->out->failed = REPLY_NOMEM;
        else if (!note->is_own)
            SLOW_CALL(port->ops->render(port->instance->self, conn->state, &response));
        at += protocol_note_bytes(note->bytes);
    }
    if (at != conn->notes.start) reply_cut(&conn->notes, at - conn->notes.start);
    attribution_n_returns++;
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
    conn->head.note_bytes = conn->notes.capacity;
    if (b->items_capacity <= ITEMS_KEPT_MAX) return;
    mem_free(MEM_BUFFER, b->items);
    b->items = NULL;
    b->items_capacity = 0;
}

void protocol_render(struct conn *conn)
{
    struct protocol_conn *own = protocol_conn_of(conn);
    struct reply *out = &conn->loop->reply;

    if (out->failed || conn->closing == CONN_CLOSED) return;
    struct protocol_translation t = {.writer = {sizeof t.writer, protocol_write},
                                     .out = out,
                                     .replies = *out,
                                     .rest =
                                         slice_of(out->at + out->start, out->bytes - out->start),
                                     .end_blob = out->blob_start};

    /* The output has the limits of the replies, which belong to the address of loop->reply. */
    *out = own->buffers->output;
    out->extend = t.replies.extend;
    reply_begin(out, 2, t.replies.limit);
    protocol_render_notes(own, &t);
    reply_begin(&t.replies, 2, 0);
    own->buffers->output = t.replies;
    protocol_trim_buffers(own);
    if (t.rest.len == 0 || out->failed) return;
    LOG_ERROR("protocol",
              "client disconnected: id %" PRIu64 ": a command of protocol %s had several replies",
              conn->session.id, own->port->instance->plugin->name);
    conn_close(conn, "a reply belongs to no command");
}
