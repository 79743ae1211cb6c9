/* This example protocol has one request in each line, and answers each with one line:
 *
 *     get KEY               VALUE LENGTH, followed by a line with the value, or MISS
 *     set KEY VALUE         OK. The value is the rest of the line.
 *     login USER PASSWORD   OK
 *     quit                  The connection is closed.
 *
 * Any request may get ERROR and a message instead. */
#include <loomcache/args.h>
#include <loomcache/protocol.h>

#include <stdio.h>
#include <string.h>

/* This struct is the plugin's instance. All threads share it, so it holds only the options. */
struct protocol {
    uint64_t line_max_bytes;
};

/* This struct is the state of one connection. */
struct connection {
    size_t searched_bytes; /* So many bytes of the incomplete request contain no line feed. */
};

static struct loom_slice text(const char *string) { return loom_slice_of(string, strlen(string)); }

/* next_word() removes a word and one space from *rest, and returns the word. */
static struct loom_slice next_word(struct loom_slice *rest)
{
    const char *space = memchr(rest->data, ' ', rest->len);
    struct loom_slice word = {rest->data, space != NULL ? (size_t)(space - rest->data) : rest->len};
    size_t bytes = word.len + (space != NULL);

    *rest = loom_slice_of(rest->data + bytes, rest->len - bytes);
    return word;
}

/* refuse() runs no command, and passes the message to render() as the note. */
static void refuse(struct loom_requests *requests, const char *message)
{
    requests->submit(requests, 0, NULL, text(message));
}

static int64_t parse(const void *self, void *state, struct loom_slice input,
                     struct loom_requests *requests)
{
    const struct protocol *protocol = self;
    struct connection *connection = state;
    /* The search stops at the limit, so that a long line is refused however it arrives. */
    size_t bytes = input.len < protocol->line_max_bytes ? input.len : protocol->line_max_bytes;
    const char *end =
        memchr(input.data + connection->searched_bytes, '\n', bytes - connection->searched_bytes);

    connection->searched_bytes = end == NULL ? bytes : 0;
    if (end == NULL && bytes < protocol->line_max_bytes) return 0;
    if (end == NULL) {
        refuse(requests, "the line is too long");
        return -1;
    }
    struct loom_slice rest = {input.data, (size_t)(end - input.data)};

    if (rest.len > 0 && end[-1] == '\r') rest.len--;
    struct loom_slice verb = next_word(&rest), name = next_word(&rest);

    if (loom_slice_is(verb, "quit")) return -1;
    if (loom_slice_is(verb, "get") && name.len > 0 && rest.len == 0)
        requests->submit(requests, 2, (struct loom_slice[]){text("GET"), name}, text(""));
    else if (loom_slice_is(verb, "set") && name.len > 0)
        requests->submit(requests, 3, (struct loom_slice[]){text("SET"), name, rest}, text(""));
    else if (loom_slice_is(verb, "login") && name.len > 0)
        requests->submit(requests, 3, (struct loom_slice[]){text("AUTH"), name, rest}, text(""));
    else refuse(requests, "expected get KEY, set KEY VALUE, login USER PASSWORD or quit");
    return end + 1 - input.data;
}

static void write_line(struct loom_writer *out, const char *beginning, struct loom_slice rest)
{
    out->write(out, beginning, strlen(beginning));
    out->write(out, rest.data, rest.len);
    out->write(out, "\n", 1);
}

static void render(const void *self, void *state, const struct loom_response *response)
{
    const struct loom_reply_item *reply = response->items;
    struct loom_writer *out = response->out;
    char header[32];

    (void)self, (void)state;
    if (response->n_items == 0) {
        write_line(out, "ERROR ", response->note);
    } else if (reply->kind == LOOM_REPLY_SIMPLE_ERROR) {
        write_line(out, "ERROR ", reply->text);
    } else if (reply->kind == LOOM_REPLY_STATUS) {
        write_line(out, "OK", text(""));
    } else if (reply->kind == LOOM_REPLY_NULL) {
        write_line(out, "MISS", text(""));
    } else if (reply->kind == LOOM_REPLY_BULK) {
        /* The client needs the length, because a Redis client may have stored a line feed. */
        snprintf(header, sizeof header, "VALUE %zu\n", reply->text.len);
        write_line(out, header, reply->text);
    } else {
        write_line(out, "ERROR ", text("unexpected reply"));
    }
}

static const struct loom_option options[] = {
    LOOM_OPTION(SIZE, "line_max", struct protocol, line_max_bytes, "4KiB", 16, 16 << 20,
                "The maximum size of a request. A longer request closes the connection."),
    LOOM_OPTION_END,
};

static const struct loom_protocol_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct protocol),
    .options = options,
    .state_size = sizeof(struct connection),
    .parse = parse,
    .render = render,
    .refusal = "ERROR too many connections\n",
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_PROTOCOL("linekv", "Gets and sets strings with lines of text.", &ops))
