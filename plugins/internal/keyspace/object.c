/* This file implements OBJECT and MEMORY USAGE, which inspect how a key is stored.
 *
 * OBJECT ENCODING reports the encoding that Redis would have chosen, because the tests of client
 * libraries check it. LoomCache does not use Redis' encodings internally. */
#include "core/command/call.h"
#include "core/store/access.h"
#include "core/store/types.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/keyspace/type_call.h"

#define EMBSTR_MAX_BYTES 44u

const char *command_encoding(struct call *call, loom_entry *e)
{
    struct partition *p = call->keys[0].partition;
    struct value_view view;
    int64_t number;
    int rc;

    if (!call_is_string(e)) return type_call_encoding(call, value_type(e));
    if (value_bytes(e) > EMBSTR_MAX_BYTES) return "raw";
    if ((rc = value_read(p, e, &view)) != 0) {
        call_failed(call, rc);
        return NULL;
    }
    bool is_integer = bytes_to_i64(slice_of(view.at, view.bytes), &number);
    value_release(&view);
    return is_integer ? "int" : "embstr";
}

static loom_entry *find_or_null(struct call *call)
{
    loom_entry *e = partition_find(&call->keys[0], STORE_PEEK);

    if (e == NULL) reply_null(call->reply);
    return e;
}

static void run_encoding(struct call *call)
{
    loom_entry *e = find_or_null(call);
    const char *name = e != NULL ? command_encoding(call, e) : NULL;

    if (name != NULL) reply_text(call->reply, name);
}

static void run_refcount(struct call *call)
{
    if (find_or_null(call) != NULL) reply_int(call->reply, 1);
}

/* Redis also supports only one of IDLETIME and FREQ at a time, and tools match the beginning of
 * this error message. */
static void run_idletime(struct call *call)
{
    struct partition *p = call->keys[0].partition;
    const loom_entry *e = find_or_null(call);

    if (e == NULL) return;
    if (p->tracks_access) reply_int(call->reply, (int64_t)access_get(p, e).idle_s);
    else
        call_error(call, "An LFU maxmemory policy is selected, idle time not tracked. Start "
                         "LoomCache with storage.track_access = true to track it.");
}

/* Without storage.track_access, the reply is the entry's hit count, which stops at 15. It is a
 * lower bound if the eviction policy decrements that count. */
static void run_freq(struct call *call)
{
    struct partition *p = call->keys[0].partition;
    const loom_entry *e = find_or_null(call);

    if (e == NULL) return;
    reply_int(call->reply,
              p->tracks_access ? access_get(p, e).count : e->touch & LOOM_TOUCH_COUNT_MASK);
}

/* parse_samples() validates the SAMPLES option and ignores it, because the exact size of every
 * value is known. */
static bool parse_samples(struct call *call)
{
    for (uint32_t i = 3; i < call->argc; i += 2) {
        int64_t samples;

        if (!slice_is(call->argv[i], "samples") || i + 1 == call->argc)
            return call_syntax_error(call);
        if (!call_i64(call, i + 1, &samples)) return false;
        if (samples < 0) return call_syntax_error(call);
    }
    return true;
}

void command_memory_usage(struct call *call)
{
    const loom_entry *e = parse_samples(call) ? find_or_null(call) : NULL;

    if (e != NULL) reply_int(call->reply, (int64_t)entry_charge(e));
}

/* ---- the table ------------------------------------------------------------------------------ */

#define OBJECT_SUBCOMMAND(name_, run_, since_, summary_)                                           \
    CMD_DEF("object|" name_, run_, 3, COMMAND_READ, "generic", since_, "key", summary_,            \
            CMD_KEYS(2, 2, 1), LOOM_PERMS(LOOM_PERM_METADATA))

static const struct command object_children[] = {
    OBJECT_SUBCOMMAND("encoding", run_encoding, "2.2.3",
                      "Returns the encoding that Redis would use for a value."),
    OBJECT_SUBCOMMAND("refcount", run_refcount, "2.2.3", "Returns 1 if the key exists."),
    OBJECT_SUBCOMMAND(
        "idletime", run_idletime, "2.2.3",
        "Returns the seconds since a key's last access. It requires storage.track_access."),
    OBJECT_SUBCOMMAND(
        "freq", run_freq, "4.0.0",
        "Returns a key's access count, which stops at 15 without storage.track_access."),
    CMD_DEF("object|help", cmd_help, 2, COMMAND_LOADING, "generic", "6.2.0", "",
            "Lists the subcommands."),
    {.name = NULL},
};

/* The container's own function never runs. One argument is too few, and two select a subcommand. */
const struct command keyspace_object_commands[] = {
    CMD_DEF("object", call_wrong_args, -2, COMMAND_READ | COMMAND_SUBCOMMANDS, "generic", "2.2.3",
            "subcommand [key]", "A container for commands that inspect how a key is stored.",
            .children = object_children),
    {.name = NULL},
};
