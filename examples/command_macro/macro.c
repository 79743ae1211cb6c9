/* This example plugin adds a command that calls other commands, and a scripting language for EVAL
 * and FUNCTION.
 *
 *   PUSHCAP key cap element    pushes onto a list, trims it to its newest `cap` elements,
 *                              and replies with these elements
 *
 * A script in the language "macro" has one command per line. $1 to $9 stand for its keys, followed
 * by its other arguments. The script stops at the first error, and replies with the reply of its
 * last command. In a library, a line "name:" begins a function.
 *
 *   EVAL "#!macro\nINCR $1\nEXPIRE $1 $2" 1 visits 60
 *   FUNCTION LOAD "#!macro name=site\nvisit:\nINCR $1\nforget:\nDEL $1" */
#include <loomcache/args.h>
#include <loomcache/script.h>

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define WORDS_MAX 32u
#define WORD(text) {text, sizeof text - 1}

/* call_one() runs one command and stores its reply in *ret. If the result is not 0, an error reply
 * has already been written to the client. */
static int call_one(struct loom_call *call, uint32_t argc, const struct loom_slice *argv,
                    struct loom_slice *ret)
{
    int rc = call->script->call(call->script, argc, argv, false, ret);

    if (rc == LOOM_E_CANCELLED) return rc;
    if (rc != 0) return loom_reply_error(call, "ERR %s", ret->data);
    if (*ret->data != LOOM_REPLY_SIMPLE_ERROR) return 0;
    call->script->forward_reply(call->script, ret);
    return LOOM_E_INVALID;
}

static void run_pushcap(struct loom_call *call)
{
    struct loom_slice reply;
    char last[24];
    int64_t cap;

    if (loom_parse_int(call, call->argv[2], &cap) != 0) return;
    if (cap < 1) {
        loom_reply_error(call, "ERR invalid cap: it must be at least 1");
        return;
    }
    const size_t bytes = (size_t)snprintf(last, sizeof last, "%lld", (long long)cap - 1);
    const struct loom_slice key = call->argv[1], push[] = {WORD("lpush"), key, call->argv[3]};
    const struct loom_slice trim[] = {WORD("ltrim"), key, WORD("0"), {last, bytes}};
    const struct loom_slice range[] = {WORD("lrange"), key, WORD("0"), WORD("-1")};

    if (call_one(call, 3, push, &reply) || call_one(call, 4, trim, &reply)) return;
    if (call_one(call, 4, range, &reply) == 0) call->script->forward_reply(call->script, &reply);
}

/* ---- the language ---------------------------------------------------------------------------- */

struct line {
    struct loom_slice words[WORDS_MAX], label;
    uint32_t n_words;
};

/* take_line() removes the next line from *code, splits it into words, and polls the host.
 * If the result is not 0, an error reply has been written. */
static int take_line(struct loom_call *call, struct loom_slice *code, struct line *ret)
{
    const char *at = code->data, *end = memchr(at, '\n', code->len);
    const size_t bytes = end != NULL ? (size_t)(end + 1 - at) : code->len;

    *code = (struct loom_slice){at + bytes, code->len - bytes};
    ret->n_words = 0;
    for (size_t i = 0, first = 0; i <= bytes; i++) {
        if (i < bytes && at[i] != ' ' && at[i] != '\n') continue;
        if (i > first && ret->n_words == WORDS_MAX)
            return loom_reply_error(call, "ERR macro line too long: the limit is %u words",
                                    WORDS_MAX);
        if (i > first) ret->words[ret->n_words++] = (struct loom_slice){at + first, i - first};
        first = i + 1;
    }
    ret->label = (struct loom_slice){NULL, 0};
    if (ret->n_words == 1 && ret->words[0].data[ret->words[0].len - 1] == ':')
        ret->label = (struct loom_slice){ret->words[0].data, ret->words[0].len - 1};
    return call->script->poll(call->script);
}

static bool compile(struct loom_call *call, const struct loom_script_code *source)
{
    struct line line;

    for (struct loom_slice code = source->code; code.len > 0;) {
        if (take_line(call, &code, &line) != 0) return false;
        if (source->is_library && line.label.data != NULL &&
            source->add_function(call, source, line.label, (struct loom_slice){NULL, 0}, 0) != 0)
            return false;
    }
    return true;
}

/* substitute_arguments() replaces the words $1 to $9 with the script's keys and arguments. */
static void substitute_arguments(struct line *line, const struct loom_script_code *source)
{
    for (struct loom_slice *word = line->words; word < line->words + line->n_words; word++) {
        if (word->len != 2 || word->data[0] != '$' || word->data[1] < '1' || word->data[1] > '9')
            continue;
        const uint32_t i = (uint32_t)(word->data[1] - '1');

        if (i < source->n_keys) *word = source->keys[i];
        else if (i - source->n_keys < source->n_args) *word = source->args[i - source->n_keys];
    }
}

static bool run(struct loom_call *call, const struct loom_script_code *source)
{
    const struct loom_slice wanted = source->function;
    struct loom_slice reply = WORD("$-1\r\n");
    bool is_wanted = !source->is_library;
    struct line line;

    for (struct loom_slice code = source->code; code.len > 0;) {
        if (take_line(call, &code, &line) != 0) return true;
        if (source->is_library && line.label.data != NULL) {
            is_wanted = line.label.len == wanted.len &&
                        strncasecmp(line.label.data, wanted.data, wanted.len) == 0;
        } else if (is_wanted && line.n_words > 0) {
            substitute_arguments(&line, source);
            if (call_one(call, line.n_words, line.words, &reply) != 0) return true;
        }
    }
    call->script->forward_reply(call->script, &reply);
    return true;
}

static const struct loom_language language = {
    .struct_size = sizeof language, .name = "macro", .run = run, .compile = compile};

static const struct loom_command commands[] = {
    {.name = "pushcap",
     .run = run_pushcap,
     .arity = 4,
     .flags = LOOM_CMD_SCRIPT,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
     .syntax = "key cap element",
     .summary = "Pushes an element onto a list, and trims the list to its newest elements."},
    {0},
};
static const struct loom_command *const tables[] = {commands, NULL};

static const struct loom_command_ops ops = {
    .struct_size = sizeof ops, LOOM_COMMANDS(tables), .language = &language};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("macro",
                                   "A scripting language for EVAL with one command per line.",
                                   &ops))
