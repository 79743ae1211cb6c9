/* This header is private to the plugin protocols. README.md describes its design.
 *
 * Thread: the connection's loop. The ports do not change after startup. */
#ifndef PLUGINS_INTERNAL_PROTOCOLS_PROTOCOLS_H
#define PLUGINS_INTERNAL_PROTOCOLS_PROTOCOLS_H

#include <loomcache/protocol.h>

#include "core/server/conn_protocol.h"
#include "plugins/internal/common/plugin_sections.h"

#define PROTOCOL_SECTION "protocol."
#define PROTOCOL_PORTS_MAX 8u

/* The host's keys of one section. */
struct protocol_settings {
    const char *plugin, *user;
    uint32_t port, db;
};

struct protocol_port {
    const struct protocol_settings *settings;
    const struct loom_protocol_ops *ops;
    struct plugin_instance *instance;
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
    bool is_own; /* True for a command of the host, whose reply is dropped. */
};

static inline size_t protocol_note_bytes(size_t bytes)
{
    const size_t head = sizeof(struct protocol_note);

    return head + (bytes + head - 1) / head * head;
}

struct protocol_conn {
    struct conn_protocol head; /* This member must be first, because protocol_conn_of() casts it. */
    const struct protocol_port *port;
    struct protocol_buffers *buffers;
    struct reply input, notes; /* These two replies serve as queues of bytes. */
    bool is_ending;            /* True if further input is discarded. */
    max_align_t state[];       /* The state of the protocol plugin. */
};

static inline struct protocol_conn *protocol_conn_of(const struct conn *conn)
{
    return (struct protocol_conn *)(void *)conn->protocol;
}

extern const struct config_table protocols_options;
extern const struct section_kind protocol_sections;

/* These functions implement serve() and render() of struct conn_protocol_ops. */
bool protocol_serve(struct conn *conn, struct loom_slice input);
void protocol_render(struct conn *conn);

#endif
