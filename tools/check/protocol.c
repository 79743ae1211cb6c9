/* These checks give a protocol plugin generated requests and made-up replies. */
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "tools/check/protocol_inputs.h"

#define PROTOCOL_HOST_KEYS "plugin, port, database, user"
#define FUZZ_NS 10000000000ull /* A check ends after this much CPU time, even if steps remain. */
#define STEPS_PER_INPUT 4u     /* An input costs as much as several steps of another kind. */
#define SPLIT_ATTEMPTS 3u
#define ENDLESS_SHARE 32u /* One in so many inputs is continued without an end. */
#define ENDLESS_CONSUMED_BYTES 1024u
#define NOTES_PER_INPUT 4u

/* The replies before FIRST_ERROR are no errors. No command has the reply NONSENSE. */
enum { MISS, STATUS, ZERO, ONE, VALUE, NONSENSE, FIRST_ERROR = 17, REPLIES = 24 };
static const char *const made_up_replies[REPLIES] = {
    [MISS] = "$-1\r\n",
    [STATUS] = "+OK\r\n",
    [ZERO] = ":0\r\n",
    [ONE] = ":1\r\n",
    [VALUE] = "$5\r\nvalue\r\n",
    [NONSENSE] = "*1\r\n*1\r\n*2\r\n*0\r\n+\r\n",
    "+\r\n",
    ":-1\r\n",
    ":9223372036854775807\r\n",
    ":-9223372036854775808\r\n",
    "$0\r\n\r\n",
    "*-1\r\n",
    "*0\r\n",
    "*1\r\n$1\r\na\r\n",
    "*3\r\n$4\r\na\r\nb\r\n:1\r\n:2\r\n",
    "*4\r\n:1\r\n$-1\r\n-ERR an element\r\n*-1\r\n",
    "*8\r\n:0\r\n:1\r\n:2\r\n:3\r\n:4\r\n:5\r\n:6\r\n$1\r\na\r\n",
    [FIRST_ERROR] = "-ERR unknown command\r\n",
    "-NOAUTH Authentication required.\r\n",
    "-NOPERM No permissions to access a key\r\n",
    "-OOM command not allowed when used memory > 'maxmemory'.\r\n",
    "-CLUSTERDOWN The cluster is down\r\n",
    "-UNCERTAIN the write may or may not have been applied\r\n",
    "-E\r\n"};

static struct random fuzz_random;
static struct translation whole, other;

/* ---- the loop -------------------------------------------------------------------------------- */

/* A client of the plugin, with everything that decides its translation except the split. */
struct fuzz_client {
    struct loom_slice input;
    bool is_authenticated;
    uint64_t reply_seed;
};

/* translate_input() passes the input in pieces of up to piece_max_bytes, and renders after each
 * piece. With a limit of 0, it passes the whole input at once. */
static void translate_input(const struct fuzz_client *client, size_t piece_max_bytes,
                            struct translation *into)
{
    size_t n_rendered = 0;
    struct random replies;

    random_seed(&replies, client->reply_seed);
    protocol_host_connect(into, client->is_authenticated);
    for (struct loom_slice rest = client->input; rest.len > 0 && !into->is_closed;) {
        size_t bytes =
            piece_max_bytes > 0 ? 1 + random_below(&fuzz_random, piece_max_bytes) : rest.len;

        if (bytes > rest.len) bytes = rest.len;
        protocol_host_receive(slice_of(rest.data, bytes));
        rest = slice_of(rest.data + bytes, rest.len - bytes);
        for (; n_rendered < translation_count(into); n_rendered++) {
            bool has_reply = translation_at(into, n_rendered)->argc > 0;

            protocol_host_render(n_rendered,
                                 made_up_replies[has_reply ? random_below(&replies, REPLIES) : 0]);
        }
    }
}

static void list_commands(const struct translation *translation, char *list, size_t capacity)
{
    for (size_t i = 0; i < translation_count(translation); i++) {
        const char *name = translation_at(translation, i)->command;
        size_t bytes = strlen(list);

        if (*name != '\0' && bytes + strlen(name) + 3 <= capacity && !option_lists_word(list, name))
            snprintf(list + bytes, capacity - bytes, "%s%s", bytes > 0 ? ", " : "", name);
    }
}

/* fuzz_protocol() translates each input into `whole`, and then calls examine(), unless that is
 * NULL. In that case, its message lists the commands that the plugin has submitted. */
static int fuzz_protocol(const struct subject *s, void (*examine)(const struct fuzz_client *),
                         struct error *error)
{
    char commands[256] = "";

    if (protocol_inputs_open(s, error) != 0 || protocol_host_open(s, error) != 0)
        return error->code;
    random_seed(&fuzz_random, 1);
    for (uint64_t i = 0; i * STEPS_PER_INPUT < s->n_steps && error->code == 0; i++) {
        struct fuzz_client client = {.input = protocol_inputs_next(&fuzz_random)};

        client.is_authenticated = random_below(&fuzz_random, 8) > 0;
        client.reply_seed = random_next(&fuzz_random);
        conformance_progress();
        protocol_host_set_input(client.input);
        translate_input(&client, 0, &whole);
        protocol_inputs_learn(&whole);
        list_commands(&whole, commands, sizeof commands);
        if (examine != NULL && error->code == 0) examine(&client);
        if (i % 64 == 63 && clock_thread_ns() > FUZZ_NS) break;
    }
    if (error->code != 0) return error->code;
    if (*commands == '\0')
        return error_set(error, 0,
                         CONFORMANCE_SKIP "no input led to a command. Pass valid requests with "
                                          "--samples");
    return examine == NULL ? error_set(error, 0, "it submitted %s", commands) : 0;
}

/* ---- splits ---------------------------------------------------------------------------------- */

static bool texts_agree(const struct text *a, const struct text *b, bool may_be_prefix)
{
    size_t bytes = a->used < b->used ? a->used : b->used;

    return (may_be_prefix || a->used == b->used) &&
           (bytes == 0 || memcmp(a->at, b->at, bytes) == 0);
}

/* find_difference() returns NULL if the translations agree. They may have come differently far in a
 * request that is incomplete, or that closes the connection. */
static const char *find_difference(const struct translation *a, const struct translation *b)
{
    bool is_unfinished = a->is_closed || (a->waiting_bytes > 0 && b->waiting_bytes > 0);

    if (a->is_closed != b->is_closed) return "whether the connection is closed";
    if (!texts_agree(&a->commands, &b->commands, is_unfinished)) return "the commands";
    return a->is_closed || texts_agree(&a->output, &b->output, is_unfinished) ? NULL
                                                                              : "the responses";
}

/* A plugin may read the clock, so a difference counts only if the whole input has the same
 * translation before and after it, several times. */
static void examine_splits(const struct fuzz_client *client)
{
    const size_t bytes = client->input.len, smallest = 1 + bytes / 64;
    const size_t piece_max_bytes = random_below(&fuzz_random, 2) ? smallest : bytes;
    const struct random before = fuzz_random;
    const char *difference = NULL;

    for (uint32_t i = 0; i < SPLIT_ATTEMPTS; i++) {
        fuzz_random = before;
        translate_input(client, piece_max_bytes, &other);
        if ((difference = find_difference(&whole, &other)) == NULL) return;
        translate_input(client, 0, &other);
        if (find_difference(&whole, &other) != NULL) return;
    }
    protocol_host_fault("splitting the input changes %s", difference);
}

/* ---- endless requests ------------------------------------------------------------------------ */

static void examine_endless(const struct fuzz_client *client)
{
    static const char patterns[][2] = {{'a', 'a'}, {'1', '1'}, {' ', ' '},
                                       {' ', 'a'}, {0, 0},     {'\xff', '\xff'}};
    static struct text fillers[sizeof patterns / sizeof *patterns];

    if (random_below(&fuzz_random, ENDLESS_SHARE) > 0) return;
    const size_t choice = random_below(&fuzz_random, sizeof patterns / sizeof *patterns);
    struct text *filler = &fillers[choice];
    struct loom_slice beginning = client->input;

    if (random_below(&fuzz_random, 2))
        beginning.len = random_below(&fuzz_random, beginning.len + 1);
    protocol_host_set_input(beginning);
    protocol_host_connect(&other, client->is_authenticated);
    protocol_host_receive(beginning);
    for (size_t sent = 0;
         !other.is_closed && sent < other.waiting_bytes + ENDLESS_CONSUMED_BYTES;) {
        size_t bytes = 2 * other.waiting_bytes + 256;

        if (other.waiting_bytes == PROTOCOL_WAIT_MAX_BYTES) {
            protocol_host_fault("parse() still waits after %u MiB of one request: limit its size",
                                PROTOCOL_WAIT_MAX_BYTES >> 20);
            return;
        }
        if (bytes > PROTOCOL_WAIT_MAX_BYTES - other.waiting_bytes)
            bytes = PROTOCOL_WAIT_MAX_BYTES - other.waiting_bytes;
        if (filler->used == 0) text_add_bytes(filler, patterns[choice], 2);
        while (filler->used < bytes) {
            size_t half = filler->used;

            ASSERT(text_extend(filler, half) != NULL);
            memcpy(filler->at + half, filler->at, half);
        }
        protocol_host_receive(slice_of(filler->at, bytes));
        sent += bytes;
    }
}

/* ---- replies --------------------------------------------------------------------------------- */

/* is_usual_reply() returns true if the command is known to have this reply when it succeeds. */
static bool is_usual_reply(const char *command, size_t reply)
{
    const char *commands =
        reply == MISS || reply == VALUE ? "get, getdel, getex, getset, hget, lindex, lpop, rpop"
        : reply == STATUS               ? "set, setex, psetex, mset, auth, flushdb"
        : reply == ZERO || reply == ONE
            ? "del, unlink, exists, expire, pexpire, setnx, incr, incrby, decr, decrby, hset, hdel"
            : "";

    return *command != '\0' && option_lists_word(commands, command);
}

static bool are_alike(const struct text *a, const struct text *b)
{
    return texts_agree(a, b, false);
}

/* A plugin may answer an unexpected reply like an error, and this check knows the replies of few
 * commands. For the others, a reply counts as expected if its response differs from that to
 * NONSENSE. A plugin that has one response for everything expects all replies. */
static void compare_responses(const char *command, const struct text responses[REPLIES])
{
    bool is_constant = true;

    for (size_t i = 0; i < REPLIES; i++) is_constant &= are_alike(&responses[i], &responses[0]);
    for (size_t good = 0; good < FIRST_ERROR; good++) {
        if (!is_constant && !is_usual_reply(command, good) &&
            are_alike(&responses[good], &responses[NONSENSE]))
            continue;
        for (size_t bad = FIRST_ERROR; bad < REPLIES; bad++)
            if (are_alike(&responses[good], &responses[bad]))
                protocol_host_fault("render() answers the error %.*s of %s like %s",
                                    (int)strcspn(made_up_replies[bad] + 1, " \r"),
                                    made_up_replies[bad] + 1, command,
                                    good == MISS && !is_constant ? "a miss" : "a success");
    }
}

static char saved_state[LOOM_PROTOCOL_STATE_MAX_BYTES];

/* render_every_reply() leaves the state as it was. An empty response includes the new state, where
 * a plugin may keep an error for a later response. */
static void render_every_reply(size_t i)
{
    static struct text responses[REPLIES];
    size_t state_bytes;
    char *state = protocol_host_state(&state_bytes);
    bool is_silent = true;

    memcpy(saved_state, state, state_bytes);
    for (size_t reply = 0; reply < REPLIES; reply++) {
        other.output.used = responses[reply].used = 0;
        protocol_host_render(i, made_up_replies[reply]);
        struct loom_slice response =
            other.output.used > 0 ? text_bytes(&other.output) : slice_of(state, state_bytes);

        is_silent &= other.output.used == 0;
        if (response.len > 0) text_add_bytes(&responses[reply], response.data, response.len);
        memcpy(state, saved_state, state_bytes);
    }
    if (!is_silent) compare_responses(translation_at(&other, i)->command, responses);
}

/* render_some_reply() returns false if the plugin has silently changed its state. It may then keep
 * an error for the next response, which would not depend on that response's own reply. */
static bool render_some_reply(size_t i)
{
    size_t state_bytes;
    const char *state = protocol_host_state(&state_bytes);

    memcpy(saved_state, state, state_bytes);
    other.output.used = 0;
    protocol_host_render(i, made_up_replies[random_below(&fuzz_random, NONSENSE)]);
    return other.output.used > 0 || memcmp(saved_state, state, state_bytes) == 0;
}

static void examine_replies(const struct fuzz_client *client)
{
    if (whole.commands.used == 0) return;
    protocol_host_connect(&other, client->is_authenticated);
    protocol_host_receive(client->input);
    for (size_t i = 0, n = translation_count(&other); i < n; i++) {
        if (translation_at(&other, i)->argc > 0 && random_below(&fuzz_random, n) < NOTES_PER_INPUT)
            render_every_reply(i);
        if (!render_some_reply(i)) return;
    }
}

/* ---- the checks ------------------------------------------------------------------------------ */

static int try_protocol_options(const struct subject *s, struct error *error)
{
    return conformance_check_options(s, PROTOCOL_HOST_KEYS, error);
}

static int try_any_input(const struct subject *s, struct error *error)
{
    return fuzz_protocol(s, NULL, error);
}

static int try_splits(const struct subject *s, struct error *error)
{
    return fuzz_protocol(s, examine_splits, error);
}

static int try_endless(const struct subject *s, struct error *error)
{
    return fuzz_protocol(s, examine_endless, error);
}

static int try_replies(const struct subject *s, struct error *error)
{
    return fuzz_protocol(s, examine_replies, error);
}

const struct conformance_check protocol_checks[] = {
    {"uses no option name of the host", try_protocol_options, true},
    {"parses any input", try_any_input, true},
    {"translates the same however the input is split", try_splits, false},
    {"does not wait for an endless request", try_endless, false},
    {"renders any reply, and errors as errors", try_replies, false},
    {0},
};
