/* This header is private to the plugin protocols. README.md describes its design.
 *
 * Thread: the connection's loop. The ports do not change after startup. */
#ifndef PLUGINS_INTERNAL_PROTOCOLS_PROTOCOLS_H
#define PLUGINS_INTERNAL_PROTOCOLS_PROTOCOLS_H

#include <loomcache/protocol.h>

#include "core/server/conn_protocol.h"
#include "plugins/internal/common/plugin_sections.h"
#include "plugins/internal/common/unix_listener.h"

#define PROTOCOL_SECTION "protocol."
#define PROTOCOL_PORTS_MAX 8u

/* The host's keys of one section. */
struct protocol_settings {
    const char *plugin, *user, *socket, *socket_mode;
    uint32_t port, db;
};

struct protocol_port {
    const struct protocol_settings *settings;
    const struct loom_protocol_ops *ops;
    struct plugin_instance *instance;
    struct unix_listener listener; /* It belongs to the control thread. */
};

/* The buffers that the connections of one loop share. */
struct protocol_buffers {
    /* A connection borrows this queue while it has notes. It usually returns it in the same
     * event-loop iteration. */
    struct reply notes;
    struct reply output; /* This buffer and loop->reply take each other's place. */
    struct loom_reply_item *items;
    size_t items_capacity;
} __attribute__((aligned(64)));

/* Each record in a queue of notes has this head, and is padded to a multiple of its size. */
struct protocol_note {
    uint32_t bytes;
    bool has_command;
};

static inline size_t protocol_note_bytes(size_t bytes)
{
    const size_t head = sizeof(struct protocol_note);

    return head + (bytes + head - 1) / head * head;
}

/* This struct exists from the first follow-up of a connection until all notes have been rendered.
 * The follow-ups run when no other command is pending, so that their replies can be told apart. */
struct protocol_follow_ups {
    struct reply running;          /* The notes of those that the core has received. */
    struct reply queued, commands; /* The notes and the commands of the others. */
    struct reply overtaken;        /* The replies for the remaining notes of parse(). */
};

struct protocol_conn {
    struct conn_protocol head; /* This member must be first, because protocol_conn_of() casts it. */
    const struct protocol_port *port;
    struct protocol_buffers *buffers;
    struct reply input, notes; /* These two replies serve as queues of bytes. */
    /* The beginning of the large request that conn->pending receives. If conn->pending is NULL,
     * the request could not be received, and its refusal is still due. */
    struct reply large_head;
    struct protocol_follow_ups *follow_ups; /* It is usually NULL. */
    bool is_waiting; /* True if `input` is parsed only after all notes have been rendered. */
    bool is_paused;  /* True if reading has stopped for that wait. */
    bool is_ending;  /* True if input is discarded, and the last response closes the connection. */
    bool is_muted;   /* True if replies are discarded too. */
    max_align_t state[]; /* The state of the protocol plugin. */
};

static inline struct protocol_conn *protocol_conn_of(const struct conn *conn)
{
    return (struct protocol_conn *)(void *)conn->protocol;
}

extern const struct config_table protocols_options;
extern const struct section_kind protocol_sections;
extern const struct command protocol_commands[];

/* protocol_check_submit() returns the rule that a call of submit() breaks, or NULL. */
const char *protocol_check_submit(uint32_t argc, const struct loom_slice *argv,
                                  struct loom_slice note);
/* protocol_add_note() appends to a queue of notes. It returns false if memory ran out. */
static inline bool protocol_add_note(struct reply *notes, struct loom_slice note, bool has_command)
{
    size_t bytes = protocol_note_bytes(note.len);
    struct protocol_note *head = (struct protocol_note *)(void *)reply_reserve(notes, bytes);

    if (head == NULL) return false;
    *head = (struct protocol_note){(uint32_t)note.len, has_command};
    if (note.len > 0) memcpy(head + 1, note.data, note.len);
    notes->bytes += bytes;
    return true;
}
/* protocol_report_fault() counts and logs a rule that the plugin's `function` has broken. */
void protocol_report_fault(const struct conn *conn, const char *function, const char *fault);

/* follow_ups_add() queues a follow-up. It returns false if memory ran out. */
bool follow_ups_add(struct protocol_conn *t, uint32_t argc, const struct loom_slice *argv,
                    struct loom_slice note);
static inline size_t follow_ups_bytes(const struct protocol_conn *t)
{
    const struct protocol_follow_ups *f = t->follow_ups;

    return f == NULL ? 0
                     : f->running.capacity + f->queued.capacity + f->commands.capacity +
                           f->overtaken.capacity + f->overtaken.blob_bytes;
}
void follow_ups_free(struct protocol_conn *t);
/* follow_ups_continue() starts whatever has waited for the notes that were just rendered: the
 * follow-ups, the rest of the input, or the end of the connection. It returns true if the input can
 * be served at once. The caller then sets the output aside, and calls follow_ups_serve_input(). */
bool follow_ups_continue(struct conn *conn);
void follow_ups_serve_input(struct conn *conn);

/* flush_later_tick() runs the delayed flushes that are due. [the first I/O thread] */
void flush_later_tick(struct server *server, uint64_t every_ms);

/* These functions implement serve() and render() of struct conn_protocol_ops. */
bool protocol_serve(struct conn *conn, struct loom_slice input);
void protocol_render(struct conn *conn);

#endif
