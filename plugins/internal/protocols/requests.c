/* This file passes the input of a connection to its plugin's parse(), and executes the commands
 * that the plugin submits. */
#include <inttypes.h>

#include "core/base/log.h"
#include "core/plugin/slow.h"
#include "core/server/login.h"
#include "plugins/internal/protocols/protocols.h"

/* The size of an incomplete request before a login, which is that of an inline command. */
#define UNAUTHENTICATED_INPUT_MAX_BYTES (64u << 10)
#define LARGE_INPUT_BYTES (256u << 10)
/* A request gets no blob until this much of it has arrived. */
#define BLOB_AT_HAND_BYTES 4096u
/* An argument takes over the blob of its request if it leaves at most this many bytes unused. */
#define BLOB_UNUSED_MAX_BYTES 1024u

static const struct resp_limits protocol_limits = RESP_LIMITS;

/* This struct collects the commands from one read. */
struct protocol_batch {
    struct loom_requests public; /* This member must be first: protocol_submit() casts it. */
    struct conn *conn;
    struct loom_slice input; /* All input that stays valid until the commands have run. */
    struct blob
        *blob; /* The blob of the request that is being parsed, until an argument takes it. */
    uint32_t n_submits; /* The calls of submit() by the running parse(). */
    const char *fault;  /* The rule that the plugin has broken, or NULL. */
    bool has_failed;    /* True if memory ran out, or if a command exceeds a limit. */
    size_t n;
    struct execute_item items[EXECUTE_BATCH + LOOM_PROTOCOL_SUBMITS_MAX];
};

/* ---- submit() -------------------------------------------------------------------------------- */

/* protocol_breaks_pairing() returns true for a command after which replies may be missing, extra or
 * in RESP3. */
static bool protocol_breaks_pairing(struct loom_slice name)
{
    const size_t n = strlen("subscribe");

    if (name.len >= n) return slice_is(slice_of(name.data + name.len - n, n), "subscribe");
    switch (name.len > 1 ? name.data[1] | 0x20 : 0) {
    case 'l': return slice_is(name, "client");
    case 'e': return slice_is(name, "hello") || slice_is(name, "reset");
    case 'o': return slice_is(name, "monitor");
    default: return false;
    }
}

/* protocol_give_blob() narrows the blob of the request to argument i, if that nearly fills it. The
 * bytes before the argument become the gap, into which a command may write a header. */
static bool protocol_give_blob(struct protocol_batch *b, struct execute_item *item, uint32_t i)
{
    struct blob *blob = b->blob;
    const struct loom_slice arg = item->argv[i];
    uintptr_t offset = (uintptr_t)arg.data - (uintptr_t)blob_data(blob);

    if (blob->bytes - arg.len > BLOB_UNUSED_MAX_BYTES || offset > blob->bytes - arg.len)
        return false;
    size_t bytes = item->argc * sizeof(struct blob *);
    struct blob **blobs = scratch_take(&b->conn->loop->batch.scratch, bytes);

    if (blobs == NULL) return false;
    item->blobs = memset(blobs, 0, bytes);
    blobs[i] = blob;
    blob->gap_bytes = (uint16_t)offset;
    blob->bytes = arg.len;
    b->blob = NULL;
    return true;
}

/* protocol_add_command() copies argv, and every argument that is not in the input or a blob. */
static bool protocol_add_command(struct protocol_batch *b, uint32_t argc,
                                 const struct loom_slice *argv)
{
    struct loop *loop = b->conn->loop;
    uint64_t bulk_max = LOAD_RELAXED(loop->server->limits.bulk_max);

    if (argc > LOAD_RELAXED(loop->server->limits.args_max)) return false;
    struct loom_slice *copy = scratch_take(&loop->batch.scratch, argc * sizeof *copy);

    if (copy == NULL) return false;
    b->items[b->n] = (struct execute_item){argc, copy, NULL};
    for (uint32_t i = 0; i < argc; i++) {
        copy[i] = argv[i];
        if (argv[i].len > bulk_max) return false;
        if ((uintptr_t)argv[i].data - (uintptr_t)b->input.data < b->input.len) continue;
        if (b->blob != NULL && protocol_give_blob(b, &b->items[b->n], i)) continue;
        char *bytes = scratch_take(&loop->batch.scratch, argv[i].len + 1);

        if (bytes == NULL) return false;
        copy[i].data = argv[i].len > 0 ? memcpy(bytes, argv[i].data, argv[i].len) : bytes;
    }
    b->n++;
    return true;
}

const char *protocol_check_submit(uint32_t argc, const struct loom_slice *argv,
                                  struct loom_slice note)
{
    if (note.len > LOOM_PROTOCOL_NOTE_MAX_BYTES) return "submitted an oversized note";
    if (argc > 0 && protocol_breaks_pairing(argv[0]))
        return "submitted a command that may not have exactly one reply in RESP2";
    return NULL;
}

static void protocol_submit(struct loom_requests *requests, uint32_t argc,
                            const struct loom_slice *argv, struct loom_slice note)
{
    struct protocol_batch *b = (struct protocol_batch *)(void *)requests;

    if (b->fault != NULL || b->has_failed) return;
    b->fault = ++b->n_submits > LOOM_PROTOCOL_SUBMITS_MAX ? "called submit() too often"
                                                          : protocol_check_submit(argc, argv, note);
    if (b->fault != NULL) return;
    b->has_failed = !protocol_add_note(&protocol_conn_of(b->conn)->notes, note, argc > 0) ||
                    (argc > 0 && !protocol_add_command(b, argc, argv));
}

/* ---- parsing --------------------------------------------------------------------------------- */

static void protocol_run_batch(struct protocol_batch *b)
{
    if (b->n > 0) conn_execute(b->conn, b->items, b->n);
    b->n = 0;
    attribution_n_returns++;
}

/* protocol_refuse() lets the plugin answer the request that has made the batch fail. */
static __attribute__((cold)) void protocol_refuse(struct protocol_batch *b, struct loom_slice head)
{
    struct protocol_conn *t = protocol_conn_of(b->conn);
    const struct protocol_port *port = t->port;

    if (port->ops->refuse == NULL || head.len == 0 || t->notes.failed) return;
    protocol_run_batch(b);
    const size_t note_bytes = t->notes.bytes;

    b->has_failed = false;
    b->input = slice_of(NULL, 0); /* Every argument is copied. */
    b->blob = NULL;
    b->n_submits = 0;
    b->public.has_unrendered = false;
    b->public.is_authenticated = b->conn->session.authenticated;
    SLOW_CALL(port->ops->refuse(port->instance->self, t->state, head, &b->public));
    if (b->fault != NULL || b->has_failed) b->n = 0, t->notes.bytes = note_bytes;
    protocol_run_batch(b);
    b->has_failed = true;
}

/* protocol_call_parse() returns the result of parse(), or -1 if that has failed or broken a rule.
 * Nothing that such a call has submitted is executed or answered. */
static int64_t protocol_call_parse(struct protocol_batch *b, struct loom_slice input)
{
    struct protocol_conn *t = protocol_conn_of(b->conn);
    const struct protocol_port *port = t->port;
    const size_t n_commands = b->n, note_bytes = t->notes.bytes;
    int64_t n;

    b->n_submits = 0;
    b->public.missing_bytes = 0;
    b->public.has_unrendered = note_bytes != t->notes.start;
    b->public.waits = false;
    b->public.is_authenticated = b->conn->session.authenticated;
    SLOW_CALL(n = port->ops->parse(port->instance->self, t->state, input, &b->public));
    if (n > (int64_t)input.len) b->fault = "consumed more than its input";
    if (n == 0 && b->n_submits != 0) b->fault = "submitted a command for an incomplete request";
    if (b->public.waits && (n != 0 || !b->public.has_unrendered))
        b->fault = "set waits, but consumed input or had no note to wait for";
    t->is_waiting = b->public.waits;
    if (b->fault == NULL && !b->has_failed) return n;
    b->n = n_commands;
    t->notes.bytes = note_bytes;
    if (b->fault == NULL) protocol_refuse(b, input);
    return -1;
}

void protocol_report_fault(const struct conn *conn, const char *function, const char *fault)
{
    struct plugin_instance *instance = protocol_conn_of(conn)->port->instance;

    __atomic_fetch_add(&instance->n_faults, 1, __ATOMIC_RELAXED);
    LOG_ERROR("protocol", "client disconnected: id %" PRIu64 ": %s() of protocol %s %s",
              conn->session.id, function, instance->plugin->name, fault);
}

static void protocol_report_failure(const struct protocol_batch *b)
{
    if (b->fault != NULL) {
        protocol_report_fault(b->conn, "parse", b->fault);
    } else if (b->has_failed) {
        LOG_WARN("protocol",
                 "client disconnected: id %" PRIu64 ": its request exceeds the available memory, "
                 "server.query_buffer_max, server.bulk_max or server.args_max",
                 b->conn->session.id);
    }
}

/* protocol_parse_all() executes the complete requests in *input, and advances it past them. It
 * returns false if the connection must close. */
static bool protocol_parse_all(struct protocol_batch *b, struct loom_slice *input)
{
    const struct conn *conn = b->conn;
    int64_t n = 1;

    b->input = *input;
    while (n > 0 && input->len > 0) {
        if ((n = protocol_call_parse(b, *input)) > 0)
            *input = slice_of(input->data + n, input->len - (size_t)n);
        /* Before a login, commands run at once, because the next parse() depends on the result. */
        if (b->n < EXECUTE_BATCH && conn->session.authenticated) continue;
        protocol_run_batch(b);
        if (conn->session.close_after_reply || conn->loop->reply.failed) return false;
    }
    protocol_run_batch(b);
    return n >= 0;
}

/* protocol_keep() appends input. The client is charged for the capacity, so the limit makes a large
 * buffer grow by a quarter instead of doubling. */
static void protocol_keep(struct reply *kept, struct loom_slice input)
{
    size_t bytes = kept->bytes + input.len;

    kept->limit = bytes > LARGE_INPUT_BYTES ? bytes + bytes / 4 : 0;
    reply_raw(kept, input.data, input.len);
}

/* protocol_keep_only() drops the input before `rest`. The beginning of the next request must not
 * retain the buffer of a large one. */
static void protocol_keep_only(struct reply *kept, struct loom_slice rest)
{
    if (kept->capacity <= LARGE_INPUT_BYTES || rest.len == reply_waiting(kept)) {
        reply_cut(kept, reply_waiting(kept) - rest.len);
        return;
    }
    struct reply smaller = {0};

    if (rest.len > 0) protocol_keep(&smaller, rest);
    reply_free(kept);
    *kept = smaller;
}

/* protocol_refuse_large() discards the input after a large request has lost its blob. It returns
 * true while follow-ups delay the refusal. */
static bool protocol_refuse_large(struct protocol_batch *b, struct loom_slice *input)
{
    struct protocol_conn *t = protocol_conn_of(b->conn);

    input->len = 0;
    if (t->is_waiting && t->large_head.bytes != 0) return true;
    b->has_failed = true;
    protocol_refuse(b, slice_of(t->large_head.at, t->large_head.bytes));
    return false;
}

/* protocol_receive_large() moves input into the blob of a large request, and executes the request
 * once it is complete. It returns false if the connection must close. */
static bool protocol_receive_large(struct protocol_batch *b, struct loom_slice *input)
{
    struct conn *conn = b->conn;
    struct resp_command whole;
    enum resp_result result =
        resp_parse(&conn->loop->batch, &conn->pending, &protocol_limits, input, &whole);

    if (result != RESP_COMMAND) return result == RESP_MORE || protocol_refuse_large(b, input);
    reply_free(&protocol_conn_of(conn)->large_head);
    const struct loom_slice request = whole.argv[0];

    /* The command may overwrite or free the bytes around its argument, so all others are copied. */
    b->input = slice_of(NULL, 0);
    b->blob = whole.blobs[0];
    int64_t n = protocol_conn_of(conn)->is_waiting ? 0 : protocol_call_parse(b, request);

    b->blob = NULL;
    if (n >= 0 && (size_t)n < request.len)
        protocol_keep(&protocol_conn_of(conn)->input,
                      slice_of(request.data + n, request.len - (size_t)n));
    protocol_run_batch(b);
    resp_release(&conn->loop->batch);
    return n >= 0 && !conn->session.close_after_reply && !conn->loop->reply.failed;
}

/* protocol_begin_large() moves the incomplete request *input into a blob, if parse() has announced
 * that it is large. The connection then reads the rest directly into the blob, and waits for memory
 * like a RESP client. It returns false if the connection must close. */
static bool protocol_begin_large(struct protocol_batch *b, struct loom_slice *input)
{
    struct conn *conn = b->conn;
    uint64_t missing = b->public.missing_bytes;
    uint64_t most = LOAD_RELAXED(conn->loop->server->limits.query_buffer_max);

    if (missing == 0 || !conn->session.authenticated ||
        (missing <= most && input->len + missing < protocol_limits.big_bulk_bytes))
        return true;
    b->has_failed = missing > most || input->len + missing > most ||
                    !resp_expect(&conn->pending, input->len + missing, input->len);
    if (b->has_failed) {
        protocol_refuse(b, *input);
        return false;
    }
    reply_raw(&protocol_conn_of(conn)->large_head, input->data, BLOB_AT_HAND_BYTES);
    return protocol_receive_large(b, input);
}

/* protocol_parse_buffered() is protocol_parse_all() for the kept input, followed by the new input.
 * It keeps the rest. */
static bool protocol_parse_buffered(struct protocol_batch *b, struct loom_slice input)
{
    struct protocol_conn *t = protocol_conn_of(b->conn);
    struct reply *kept = &t->input;

    if (b->conn->pending == NULL && t->large_head.bytes != 0)
        return protocol_refuse_large(b, &input);
    if (b->conn->pending != NULL && !protocol_receive_large(b, &input)) return false;
    bool is_kept = reply_waiting(kept) != 0;

    if (is_kept) {
        if (input.len > 0) protocol_keep(kept, input);
        input = slice_of(kept->at + kept->start, reply_waiting(kept));
    }
    if ((b->has_failed = kept->failed)) return false;
    if (t->is_waiting) {
        /* Further input stays in the socket, so that the wait cannot fill the buffer. */
        conn_pause_reading(b->conn);
        t->is_paused = true;
    } else if (!protocol_parse_all(b, &input)) {
        return false;
    }
    if (input.len >= BLOB_AT_HAND_BYTES && !t->is_waiting && !protocol_begin_large(b, &input))
        return false;
    if (is_kept) protocol_keep_only(kept, input);
    else if (input.len == 0) return true;
    else protocol_keep(kept, input);
    if (!b->conn->session.authenticated && input.len > UNAUTHENTICATED_INPUT_MAX_BYTES)
        return false;
    b->has_failed =
        kept->failed || input.len > LOAD_RELAXED(b->conn->loop->server->limits.query_buffer_max);
    return !b->has_failed;
}

/* protocol_log_in() gives a client that has not logged in the user of its port. Without that user,
 * the client must not have the permissions of the default user instead. */
static void protocol_log_in(struct conn *conn, const struct protocol_port *port)
{
    const char *user = port->settings->user;

    if (*user == '\0' || (conn->login.user != NULL && conn->session.authenticated)) return;
    if (conn->loop->server->logins->as(conn, slice_of_text(user), "port")) return;
    conn->session.authenticated = false;
    LOG_WARN("protocol",
             "client must log in: [%s] user = %s does not exist or is disabled. Define that user",
             port->instance->env.section, user);
}

bool protocol_serve(struct conn *conn, struct loom_slice input)
{
    struct protocol_conn *t = protocol_conn_of(conn);
    struct protocol_batch b; /* An initializer would also clear the items. */

    if (t->is_ending) return true;
    b.public = (struct loom_requests){.struct_size = sizeof b.public, .submit = protocol_submit};
    b.conn = conn;
    b.blob = NULL;
    b.fault = NULL;
    b.has_failed = false;
    b.n = 0;
    protocol_log_in(conn, t->port);
    if (t->notes.at == NULL) {
        t->notes = t->buffers->notes;
        t->buffers->notes = (struct reply){0};
    }
    bool stays_open = protocol_parse_buffered(&b, input);

    if (!stays_open) {
        protocol_report_failure(&b);
        resp_forget(&conn->pending);
    }
    if (t->input.at != NULL && (!stays_open || reply_waiting(&t->input) == 0))
        reply_free(&t->input);
    t->head.input_bytes = t->input.capacity;
    /* Closing now would cancel a blocking command, and the follow-ups of earlier requests. */
    t->is_ending = !stays_open;
    return true;
}
