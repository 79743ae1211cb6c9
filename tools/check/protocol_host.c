/* This file implements the host for the checks of protocols (see protocol_host.h). */
#include "tools/check/protocol_host.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "core/protocol/reply_reader.h"
#include "plugins/internal/common/stub_host.h"

#define FORBIDDEN_COMMANDS                                                                         \
    "client, hello, reset, monitor, subscribe, psubscribe, ssubscribe, unsubscribe, "              \
    "punsubscribe, sunsubscribe"
#define PAGES_BYTES (1u << 20) /* This is a multiple of every page size. */
#define REPLY_ITEMS_MAX 16u
#define SHOWN_BYTES 64u

static struct {
    const struct loom_protocol_ops *ops;
    void *self;
    char *input_end, *note_end, *items_end, *state;
    struct translation *translation;
    bool is_authenticated, is_parsing;
    uint32_t n_submits; /* The submit() calls in this parse(), or those left for this render(). */
    char shown[4 * SHOWN_BYTES + 32];
    char in_parse[512], in_render[512];
    struct error *error;
} checked;

/* ---- faults ---------------------------------------------------------------------------------- */

void protocol_host_set_input(struct loom_slice input)
{
    char *at = stpcpy(checked.shown, "for the input \"");

    for (size_t i = 0; i < input.len && i < SHOWN_BYTES; i++) {
        uint8_t byte = (uint8_t)input.data[i];

        if (byte == '\r' || byte == '\n') {
            at = stpcpy(at, byte == '\r' ? "\\r" : "\\n");
        } else if (byte < ' ' || byte > '~' || byte == '\\' || byte == '"' || byte == '#') {
            bytes_to_hex(stpcpy(at, "\\x"), &byte, 1);
            at += 4;
        } else {
            *at++ = (char)byte;
        }
    }
    strcpy(at, input.len > SHOWN_BYTES ? "\"..." : "\"");
    strcpy(stpcpy(checked.in_parse, "in parse(), which must stay within its input and state, and "
                                    "must not write to the instance, "),
           checked.shown);
    strcpy(stpcpy(checked.in_render, "in render(), which must stay within its note, reply and "
                                     "state, and must not write to the instance, "),
           checked.shown);
}

void protocol_host_fault(const char *format, ...)
{
    char message[256];
    va_list args;

    if (checked.error->code != 0) return;
    va_start(args, format);
    vsnprintf(message, sizeof message, format, args);
    va_end(args);
    error_set(checked.error, LOOM_E_STATE, "%s, %s", message, checked.shown);
}

/* ---- the instance and the connection --------------------------------------------------------- */

static size_t whole_pages(size_t bytes) { return (bytes / PAGES_BYTES + 1) * PAGES_BYTES; }

/* map_before_guard() returns the end of at least `bytes` bytes, where inaccessible pages begin. */
static char *map_before_guard(size_t bytes)
{
    size_t usable = whole_pages(bytes);
    char *area = mmap(NULL, usable + PAGES_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    ASSERT(area != MAP_FAILED);
    ASSERT(mprotect(area, usable, PROT_READ | PROT_WRITE) == 0);
    return area + usable;
}

int protocol_host_open(const struct subject *s, struct error *error)
{
    const size_t bytes = s->plugin->instance_bytes;
    struct plugin_instance *instance;

    if (stub_host_open(s->plugin, s->settings, s->n_settings, &instance, error) != 0)
        return error->code;
    checked.error = error;
    checked.ops = s->plugin->ops;
    checked.self = map_before_guard(bytes) - whole_pages(bytes);
    if (bytes > 0) memcpy(checked.self, instance->self, bytes);
    int rc = checked.ops->init != NULL ? checked.ops->init(checked.self, &instance->host) : 0;

    if (rc != 0) return plugin_instance_failed(instance, rc, error);
    ASSERT(mprotect(checked.self, whole_pages(bytes), PROT_READ) == 0);
    checked.input_end = map_before_guard(PROTOCOL_WAIT_MAX_BYTES);
    checked.note_end = map_before_guard(LOOM_PROTOCOL_NOTE_MAX_BYTES);
    checked.items_end = map_before_guard(REPLY_ITEMS_MAX * sizeof(struct loom_reply_item));
    checked.state =
        map_before_guard(checked.ops->state_size) - (checked.ops->state_size + 7) / 8 * 8;
    return 0;
}

void protocol_host_connect(struct translation *into, bool is_authenticated)
{
    into->submissions.used = into->notes.used = into->commands.used = into->output.used = 0;
    into->announced_bytes = into->waiting_bytes = 0;
    into->is_closed = false;
    checked.translation = into;
    checked.is_authenticated = is_authenticated;
    memset(checked.state, 0, checked.ops->state_size);
}

char *protocol_host_state(size_t *ret_bytes)
{
    *ret_bytes = checked.ops->state_size;
    return checked.state;
}

static void record_bytes(struct text *text, const void *at, size_t bytes)
{
    if (bytes > 0) text_add_bytes(text, at, bytes);
    ASSERT(!text->failed);
}

/* ---- parse() --------------------------------------------------------------------------------- */

static void checked_submit(struct loom_requests *requests, uint32_t argc,
                           const struct loom_slice *argv, struct loom_slice note)
{
    struct translation *to = checked.translation;
    struct submission submission = {"", argc, to->notes.used, note.len};

    (void)requests;
    for (size_t i = 0; argc > 0 && i < argv[0].len && i + 1 < sizeof submission.command; i++)
        submission.command[i] = isgraph((uint8_t)argv[0].data[i]) && argv[0].data[i] != ','
                                    ? (char)tolower((uint8_t)argv[0].data[i])
                                    : '?';
    if (!checked.is_parsing) protocol_host_fault("submit() was called outside parse()");
    if (++checked.n_submits > LOOM_PROTOCOL_SUBMITS_MAX)
        protocol_host_fault("one call of parse() called submit() more than %u times: consume the "
                            "request in parts",
                            LOOM_PROTOCOL_SUBMITS_MAX);
    if (note.len > LOOM_PROTOCOL_NOTE_MAX_BYTES)
        protocol_host_fault("a note has %zu bytes, but the limit is %u", note.len,
                            LOOM_PROTOCOL_NOTE_MAX_BYTES);
    if (*submission.command != '\0' && option_lists_word(FORBIDDEN_COMMANDS, submission.command))
        protocol_host_fault("parse() submitted %s, which a protocol must not use",
                            submission.command);
    if (checked.error->code != 0) return;
    checked.is_authenticated |= strcmp(submission.command, "auth") == 0;
    record_bytes(&to->submissions, &submission, sizeof submission);
    record_bytes(&to->notes, note.data, note.len);
    if (argc > 0) record_bytes(&to->commands, &argc, sizeof argc);
    for (uint32_t i = 0; i < argc; i++) {
        record_bytes(&to->commands, &argv[i].len, sizeof argv[i].len);
        record_bytes(&to->commands, argv[i].data, argv[i].len);
    }
}

/* parse_once() returns true if parse() has consumed input. */
static bool parse_once(struct translation *to)
{
    static struct loom_requests requests; /* A plugin that keeps its address gets a clear fault. */
    const struct loom_slice input = {checked.input_end - to->waiting_bytes, to->waiting_bytes};

    requests = (struct loom_requests){.struct_size = sizeof requests,
                                      .is_authenticated = checked.is_authenticated,
                                      .submit = checked_submit};
    checked.n_submits = 0;
    checked.is_parsing = true;
    conformance_activity(checked.in_parse);
    int64_t result = checked.ops->parse(checked.self, checked.state, input, &requests);

    conformance_activity(NULL);
    checked.is_parsing = false;
    if (result > (int64_t)input.len)
        protocol_host_fault("parse() consumed %lld of %zu bytes", (long long)result, input.len);
    if (result == 0 && checked.n_submits > 0)
        protocol_host_fault(
            "parse() called submit() and returned 0, so the request would run again");
    if (requests.waits) protocol_host_fault("parse() set waits, although has_unrendered is false");
    if (result > 0 && input.len < to->announced_bytes)
        protocol_host_fault("parse() set missing_bytes too high: the host would wait for %llu "
                            "bytes, but the request was complete after %zu",
                            (unsigned long long)to->announced_bytes, input.len);
    to->announced_bytes = result == 0 ? input.len + requests.missing_bytes : 0;
    to->is_closed = result < 0 || checked.error->code != 0;
    if (!to->is_closed) to->waiting_bytes -= (size_t)result;
    return !to->is_closed && result > 0;
}

void protocol_host_receive(struct loom_slice more)
{
    struct translation *to = checked.translation;

    if (to->is_closed || more.len == 0) return;
    const size_t bytes = to->waiting_bytes + more.len;
    char *input = checked.input_end - bytes;

    memmove(input, input + more.len, to->waiting_bytes);
    memcpy(input + to->waiting_bytes, more.data, more.len);
    to->waiting_bytes = bytes;
    while (to->waiting_bytes > 0 && parse_once(to)) continue;
    /* This changes the output of a plugin that has kept a pointer into its input. */
    memset(input, (int)(bytes % 64) + 128, bytes - to->waiting_bytes);
}

/* ---- render() -------------------------------------------------------------------------------- */

static void checked_write(struct loom_writer *writer, const void *at, size_t bytes)
{
    (void)writer;
    record_bytes(&checked.translation->output, at, bytes);
}

/* Follow-ups are not run. They count as output, because they distinguish one reply from another. */
static void checked_follow_up(struct loom_requests *requests, uint32_t argc,
                              const struct loom_slice *argv, struct loom_slice note)
{
    (void)requests;
    if (checked.n_submits-- == 0) protocol_host_fault("render() submitted too many follow-ups");
    if (note.len > LOOM_PROTOCOL_NOTE_MAX_BYTES)
        protocol_host_fault("the note of a follow-up has %zu bytes, but the limit is %u", note.len,
                            LOOM_PROTOCOL_NOTE_MAX_BYTES);
    record_bytes(&checked.translation->output, "+", 1);
    for (uint32_t i = 0; i < argc; i++)
        record_bytes(&checked.translation->output, argv[i].data, argv[i].len);
}

static void checked_disconnect(const struct loom_response *response, struct loom_slice reason)
{
    (void)response;
    record_bytes(&checked.translation->output, "disconnected: ", strlen("disconnected: "));
    record_bytes(&checked.translation->output, reason.data, reason.len);
}

static size_t split_reply(const char *reply, struct loom_reply_item ret[REPLY_ITEMS_MAX])
{
    size_t n = 0;

    for (struct loom_slice rest = slice_of_text(reply); rest.len > 0;) {
        const struct reply_token token = reply_read(&rest);

        ASSERT(reply_token_is_valid(token) && n < REPLY_ITEMS_MAX);
        ret[n++] = (struct loom_reply_item){(enum loom_reply)token.type, token.n, token.text};
    }
    return n;
}

void protocol_host_render(size_t i, const char *reply)
{
    const struct submission *submission = translation_at(checked.translation, i);
    struct loom_reply_item items[REPLY_ITEMS_MAX];
    struct loom_writer out = {sizeof out, checked_write};
    const size_t n = submission->argc > 0 ? split_reply(reply, items) : 0;
    char *note = checked.note_end - (submission->note_bytes + 7) / 8 * 8;
    const struct loom_response response = {
        .struct_size = sizeof response,
        .note = {note, submission->note_bytes},
        .n_items = n,
        .items = memcpy(checked.items_end - n * sizeof *items, items, n * sizeof *items),
        .out = &out,
        .follow_ups =
            &(struct loom_requests){sizeof(struct loom_requests), .submit = checked_follow_up},
        .disconnect = checked_disconnect};

    checked.n_submits = LOOM_PROTOCOL_SUBMITS_MAX + (uint32_t)n;
    if (submission->note_bytes > 0)
        memcpy(note, checked.translation->notes.at + submission->note_offset,
               submission->note_bytes);
    conformance_activity(checked.in_render);
    checked.ops->render(checked.self, checked.state, &response);
    conformance_activity(NULL);
}
