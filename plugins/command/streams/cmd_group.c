/* This file implements XGROUP, which creates and removes consumer groups and consumers. */
#include "plugins/command/streams/group.h"

struct group_options {
    bool make_stream;
    int64_t read;
};

static int parse_group_options(struct loom_call *call, bool creates, struct group_options *ret)
{
    *ret = (struct group_options){.read = READ_UNKNOWN};
    for (uint32_t arg = 5; arg < call->argc; arg++) {
        if (creates && loom_slice_is(call->argv[arg], "mkstream")) {
            ret->make_stream = true;
        } else if (arg + 1 < call->argc && loom_slice_is(call->argv[arg], "entriesread")) {
            if (loom_parse_int(call, call->argv[++arg], &ret->read)) return LOOM_E_INVALID;
            if (ret->read < READ_UNKNOWN)
                return loom_reply_error(call, "ERR value for ENTRIESREAD must be positive or -1");
        } else {
            return stream_subcommand_error(call, "XGROUP");
        }
    }
    return 0;
}

static int open_existing(struct stream *s, struct loom_call *call)
{
    int rc = stream_open(s, call, 0);
    if (rc || s->exists) return rc;
    return loom_reply_error(call, "ERR The XGROUP subcommand requires the key to exist. Note that "
                                  "for CREATE you may want to use the MKSTREAM option to create an "
                                  "empty stream automatically.");
}

static void run_create(struct loom_call *call)
{
    struct group_options options;
    struct stream s;
    struct group other, group = {.name = call->argv[3]};
    if (parse_group_options(call, true, &options)) return;
    if (options.make_stream ? stream_open(&s, call, 0) : open_existing(&s, call)) return;
    group.state = (struct group_state){.last = s.header.last, .read = options.read};
    if (call->argc > 8) {
        stream_subcommand_error(call, "XGROUP");
        return;
    }
    if (!loom_slice_is(call->argv[4], "$") && stream_id_argument(call, 4, &group.state.last))
        return;
    if (stream_group_find(&s, group.name, &other))
        loom_reply_error(call, "BUSYGROUP Consumer Group name already exists");
    else if (!stream_group_create(&s, &group) &&
             !collection_commit_as(&s.data, LOOM_EVENT_STREAM, "xgroup-create"))
        loom_reply_ok(call);
}

static void run_setid(struct loom_call *call)
{
    struct group_options options;
    struct stream s;
    struct group group;
    if (parse_group_options(call, false, &options) || open_existing(&s, call) ||
        stream_group_of_subcommand(&s, &group))
        return;
    if (call->argc > 7) {
        stream_subcommand_error(call, "XGROUP");
        return;
    }
    group.state.read = options.read;
    group.state.last = s.header.last;
    if (!loom_slice_is(call->argv[4], "$") &&
        stream_id_argument_loose(call, 4, 0, &group.state.last))
        return;
    if (!stream_group_save(&s, &group) &&
        !collection_commit_as(&s.data, LOOM_EVENT_STREAM, "xgroup-setid"))
        loom_reply_ok(call);
}

static void run_destroy(struct loom_call *call)
{
    struct stream s;
    struct group group;
    if (open_existing(&s, call)) return;
    if (!stream_group_find(&s, call->argv[3], &group)) loom_reply_int(call, 0);
    else if (!stream_group_destroy(&s, &group) &&
             !collection_commit_as(&s.data, LOOM_EVENT_STREAM, "xgroup-destroy"))
        loom_reply_int(call, 1);
}

static void run_createconsumer(struct loom_call *call)
{
    struct stream s;
    struct group group;
    struct consumer consumer;
    if (open_existing(&s, call) || stream_group_of_subcommand(&s, &group)) return;
    int created = consumer_enter(&s, 0, &group, call->argv[4], &consumer);
    if (created >= 0 && !collection_commit(&s.data)) loom_reply_int(call, created);
}

static void run_delconsumer(struct loom_call *call)
{
    struct stream s;
    struct group group;
    struct consumer consumer;
    uint64_t n_pending = 0;
    if (open_existing(&s, call) || stream_group_of_subcommand(&s, &group)) return;
    if (consumer_find(&s, &group, call->argv[4], &consumer)) {
        n_pending = stream_list_count(&s, STREAM_PENDING, consumer.state.list);
        if (consumer_destroy(&s, &group, &consumer) ||
            collection_commit_as(&s.data, LOOM_EVENT_STREAM, "xgroup-delconsumer"))
            return;
    }
    loom_reply_int(call, (int64_t)n_pending);
}

#define UPDATES_SECOND {LOOM_KEY(LOOM_KEY_UPDATE, 2)}
/* clang-format off */
static const struct loom_command subcommands[] = {
    {.name = "xgroup|create", .run = run_create, .arity = -5, .growth = LOOM_GROWTH_BY_ARGS,
     .keys = UPDATES_SECOND, .since = "5.0.0",
     .syntax = "key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]",
     .summary = "Adds a consumer group to a stream.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xgroup|setid", .run = run_setid, .arity = -5, .keys = UPDATES_SECOND,
     .since = "5.0.0", .syntax = "key group id|$ [ENTRIESREAD entries-read]",
     .summary = "Sets the ID after which a consumer group continues to read.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xgroup|destroy", .run = run_destroy, .arity = 4, .keys = UPDATES_SECOND,
     .since = "5.0.0", .syntax = "key group",
     .summary = "Removes a consumer group with its consumers and pending entries.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xgroup|createconsumer", .run = run_createconsumer, .arity = 5,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES_SECOND, .since = "6.2.0",
     .syntax = "key group consumer",
     .summary = "Adds a consumer to a consumer group.", LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xgroup|delconsumer", .run = run_delconsumer, .arity = 5, .keys = UPDATES_SECOND,
     .since = "5.0.0", .syntax = "key group consumer",
     .summary = "Removes a consumer and its pending entries from a consumer group.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    /* HELP has no function: the core generates its reply from this table. */
    {.name = "xgroup|help", .arity = 2, .since = "5.0.0",
     .summary = "Lists the subcommands."},
    {0},
};

const struct loom_command stream_group_commands[] = {
    {.name = "xgroup", .arity = -2, .since = "5.0.0", .syntax = "subcommand [argument ...]",
     .summary = "Manages the consumer groups of a stream.", .subcommands = subcommands},
    {0},
};
/* clang-format on */
