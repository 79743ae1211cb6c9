/* This file defines the internal commands, and dispatches their verbs (see cmd_source.h). */
#include "plugins/internal/sources/cmd_source.h"

#include <stdarg.h>

static const struct verb {
    const char *name;
    void (*run)(const struct source_call *c);
    bool is_logged;
} verbs[] = {{"claim", verb_claim, false},        {"refresh", verb_claim, false},
             {"read", verb_read, false},          {"ask", verb_ask, false},
             {"string", verb_end_claim, true},    {"hash", verb_end_claim, true},
             {"absent", verb_end_claim, true},    {"fail", verb_end_claim, true},
             {"release", verb_end_claim, true},   {"restore", verb_restore, true},
             {"stored", verb_end_write, true},    {"rejected", verb_end_write, true},
             {"unapplied", verb_end_write, true}, {"cancel", verb_end_write, true},
             {"remove", verb_end_write, true},    {"retry", verb_retry, true},
             {"letter", verb_letter, true},       {"invalidate", verb_invalidate, true},
             {"sweep", verb_sweep, true}};

static const struct verb *find_verb(struct loom_slice name)
{
    for (size_t i = 0; i < sizeof verbs / sizeof *verbs; i++)
        if (slice_equal_text(name, verbs[i].name)) return &verbs[i];
    return NULL;
}

bool verb_is_logged(const char *verb) { return find_verb(slice_of_text(verb))->is_logged; }

void verb_reply(const struct source_call *c, int rc, const char *format, ...)
{
    char line[SOURCE_ERROR_BYTES + 32];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (rc < 0) call_failed(c->call, rc);
    else reply_simple(c->call->reply, line);
}

static void run_verb(struct call *call)
{
    struct source_call c = {call, call->keys, call->argv[1], call->argv[2], call->argv[5], 0, 0};
    const struct verb *verb = find_verb(c.verb);

    if (verb == NULL || verb->is_logged != ((call->command->flags & COMMAND_WRITE) != 0) ||
        !bytes_to_u64(call->argv[3], &c.token) || !bytes_to_u64(call->argv[4], &c.number))
        call_syntax_error(call);
    else verb->run(&c);
}

#define INTERNAL (COMMAND_FAST | COMMAND_INTERNAL | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT)

const struct command sources_internal_commands[] = {
    CMD_DEF("loom.source", run_verb, -6, COMMAND_WRITE | INTERNAL, "server", "1.0.0",
            "key verb token number text [argument ...]",
            "Internal command that changes the state of a source.", CMD_KEYS(1, 1, 1),
            .properties = LOOM_CMD_NO_VALUE_READ, .acl.redis_commands = ""),
    CMD_DEF("loom.source_ro", run_verb, 6, COMMAND_READ | INTERNAL, "server", "1.0.0",
            "key verb token number text", "Internal command that reads the state of a source.",
            CMD_KEYS(1, 1, 1), .properties = LOOM_CMD_NO_VALUE_READ, .acl.redis_commands = ""),
    {.name = NULL},
};
