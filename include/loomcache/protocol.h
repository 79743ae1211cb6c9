/* This header is the API for plugins that let clients use another protocol than RESP, such as that
 * of memcached. Each section [protocol.NAME] of the configuration opens one port, and has one
 * instance of its plugin.
 *
 * A protocol plugin only translates. parse() turns requests into commands, and render() turns their
 * replies into responses. The host owns the socket, and treats the commands like those of a Redis
 * client: TLS, ACL users, memory limits, the log and forwarding in a cluster all apply.
 *
 *     client --> parse() --submit(command, note)--> host
 *     client <-- render(note, reply) <------------- host
 *
 * The host calls render() once for each submit(), in the same order. parse() may run far ahead of
 * render(), so pass everything that a response depends on in the note.
 *
 * If a reply shows that a request needs more commands, render() submits them as follow-ups. They
 * are rendered in their order, and before any later request. They run only after the commands that
 * parse() has already submitted, so parse() must wait with a request that may not overtake them.
 * The host does not call parse() from the first follow-up until every note has been rendered.
 *
 * Thread: parse() and render() run on the I/O thread of the connection, and must not block. Many
 * threads share the instance, so they must treat it as read-only. */
#ifndef LOOMCACHE_PROTOCOL_H
#define LOOMCACHE_PROTOCOL_H

#include <loomcache/script.h>

/* LOOM_KIND_PROTOCOL is the kind id of protocols. */
#define LOOM_KIND_PROTOCOL "loom.protocol/1"

/* LOOM_PROTOCOL_SUBMITS_MAX is the maximum number of submit() calls in one call of parse(). Consume
 * a longer request in parts, and remember the position in the state of the connection. One call of
 * render() may submit this many follow-ups, and one more for each value of its reply. */
#define LOOM_PROTOCOL_SUBMITS_MAX 64u
/* LOOM_PROTOCOL_NOTE_MAX_BYTES is the maximum size of a note, and LOOM_PROTOCOL_STATE_MAX_BYTES
 * that of the state of a connection. */
#define LOOM_PROTOCOL_NOTE_MAX_BYTES 65536u
#define LOOM_PROTOCOL_STATE_MAX_BYTES 65536u

/* This struct is the host's interface for parse(), and for the follow-ups of render(). It is valid
 * until that function returns. */
struct loom_requests {
    uint32_t struct_size;

    /* False while the client must still log in, which a submitted AUTH does. Other commands get the
     * error NOAUTH. The field reflects only the commands that have already run. */
    bool is_authenticated;

    /* submit() queues the command argv[0], with argc arguments including the name. The host passes
     * a copy of `note` to render(), together with the reply. With an argc of 0, no command runs,
     * and the note only takes its position among the responses.
     *
     * A command must have exactly one reply in RESP2. It is therefore an error of the plugin to
     * submit CLIENT, HELLO, RESET, MONITOR or a command that subscribes or unsubscribes. After such
     * an error, or without memory, the host closes the connection.
     * Cost: arguments that lie in the input of parse() are not copied. All others are. */
    void (*submit)(struct loom_requests *, uint32_t argc, const struct loom_slice *argv,
                   struct loom_slice note);

    /* This is 0 when parse() is called. Before it returns 0, parse() may store the number of bytes
     * that the request still lacks. The host may then wait for all of them, and receive a large
     * request into a buffer that can become the stored value. A number that is too high makes the
     * host wait for bytes that never arrive. */
    uint64_t missing_bytes;

    /* True if an earlier call of parse() has submitted a note that has not been rendered. */
    bool has_unrendered;
    /* This is false when parse() is called. If has_unrendered is true, parse() may set it and
     * return 0. The host then calls parse() with the same input once it has rendered all notes.
     * Cost: the pipeline of the connection runs empty. */
    bool waits;
    /* --- 1.0 --- */
};

/* This struct is the argument of render(). It and everything that it refers to are valid until
 * render() returns. */
struct loom_response {
    uint32_t struct_size;
    struct loom_slice note; /* The note from submit(), aligned to 8 bytes. */

    /* The reply as n_items values in the order of RESP2: the elements of an array follow the array.
     * n_items is 0 if no command was submitted. Any command may get an error (the kind
     * LOOM_REPLY_SIMPLE_ERROR), such as NOAUTH, OOM, CLUSTERDOWN or UNCERTAIN. Pass it on as an
     * error, and never as a miss or a success. Check the kind of each value before you use it. */
    size_t n_items;
    const struct loom_reply_item *items;

    /* The output for the client, which may stay empty. A large text of an item is not copied. */
    struct loom_writer *out;

    /* The interface for follow-ups, of which only submit() may be used. All arguments are copied.
     * The host runs them when the client has read its earlier output, and serves other clients in
     * between, so a chain of follow-ups can produce a response of any length. */
    struct loom_requests *follow_ups;

    /* disconnect() closes the connection after the output so far, and logs `reason`. Use it for an
     * error that the protocol cannot report. No further note is rendered, and later commands may or
     * may not run. */
    void (*disconnect)(const struct loom_response *, struct loom_slice reason);
    /* --- 1.0 --- */
};

/* This is the function table of a protocol. `self` is the instance (see LOOM_OPS_HEAD). `state`
 * belongs to one connection. */
struct loom_protocol_ops {
    LOOM_OPS_HEAD;

    /* The size of `state` in bytes. The host allocates it zeroed, and frees it without notice, so
     * it must not own any resource. */
    uint64_t state_size;

    /* parse() translates the request at the beginning of `input`, which is not empty and comes from
     * an untrusted client. The result must not depend on how the network has split the input.
     * Returns:
     * - The number of bytes that it has consumed. The host calls it again if input remains.
     * - 0 if the request is incomplete, in which case it must not have submitted anything. The host
     *   keeps the input, and calls it again when more has arrived. Limit the size of a request, and
     *   consume an oversized one in parts instead of waiting for its end.
     * - A negative value to close the connection once everything submitted has been answered. */
    int64_t (*parse)(const void *self, void *state, struct loom_slice input,
                     struct loom_requests *requests);

    /* render() writes the response for one submit(). */
    void (*render)(const void *self, void *state, const struct loom_response *response);

    /* The remaining members are optional. */
    /* The static text that a client receives if the node has no capacity for its connection. */
    const char *refusal;
    /* The name of a command from another plugin. The node does not start if it is missing. */
    const char *required_command;

    /* [init] init() prepares the instance. --check-config also calls it.
     * Returns: 0, or a negative LOOM_E_* code (see host->set_error()). fini() is not called after a
     * failure. */
    int (*init)(void *self, const struct loom_host *host);

    /* [init] fini() releases the instance after all connections have closed. */
    void (*fini)(void *self);

    /* refuse() is called for a request that the host cannot accept, because it exceeds the memory
     * or a limit such as server.bulk_max. `head` is its beginning, and may be only the first 4 KiB.
     * The plugin may submit an error, or commands that clean up. parse() is not called again, and
     * the connection closes after the last response. Thread: as for parse(). */
    void (*refuse)(const void *self, void *state, struct loom_slice head,
                   struct loom_requests *requests);
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES_PROTOCOL() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_protocol_ops. */
#define LOOM_PROVIDES_PROTOCOL(name, description, ops)                                             \
    LOOM_PROVIDES(LOOM_KIND_PROTOCOL, name, description, ops)

#endif
