/* This file implements XINFO, which describes a stream, its consumer groups and their consumers. */
#include "plugins/command/streams/group.h"

#include <string.h>

#define DEFAULT_FULL_COUNT 10

static void reply_label(struct loom_call *call, const char *label)
{
    loom_reply_bulk(call, label, strlen(label));
}

static void reply_number(struct loom_call *call, const char *label, uint64_t number)
{
    reply_label(call, label);
    loom_reply_int(call, (int64_t)number);
}

static void reply_id(struct loom_call *call, const char *label, struct stream_id id)
{
    reply_label(call, label);
    stream_id_reply(call, id);
}

static void begin_named(struct loom_call *call, uint64_t n_pairs, struct loom_slice name)
{
    loom_reply_map(call, n_pairs);
    reply_label(call, "name");
    loom_reply_bulk(call, name.data, name.len);
}

/* reply_progress() writes three pairs of a map: last-delivered-id, entries-read and lag. */
static void reply_progress(struct stream *s, const struct group *group)
{
    struct loom_call *call = s->call;
    int64_t lag;
    reply_id(call, "last-delivered-id", group->state.last);
    reply_label(call, "entries-read");
    if (group->state.read != READ_UNKNOWN) loom_reply_int(call, group->state.read);
    else loom_reply_null(call);
    reply_label(call, "lag");
    if (stream_group_lag(s, group, &lag)) loom_reply_int(call, lag);
    else loom_reply_null(call);
}

static int open_described(struct stream *s, struct loom_call *call)
{
    int rc = stream_open(s, call, 0);
    return rc || s->exists ? rc : loom_reply_error(call, "ERR no such key");
}

static void run_groups(struct loom_call *call)
{
    struct stream s;
    struct cursor at;
    if (open_described(&s, call)) return;
    uint64_t n = stream_list_seek(&s, STREAM_RECORDS, GROUPS_LIST, &at);
    for (loom_reply_array(call, n); n; n--, cursor_next(&at)) {
        struct group group = stream_group_at(&at);
        begin_named(call, 6, group.name);
        reply_number(call, "consumers", stream_list_count(&s, STREAM_RECORDS, group.state.list));
        reply_number(call, "pending", stream_list_count(&s, STREAM_PENDING, group.state.list));
        reply_progress(&s, &group);
    }
}

static void run_consumers(struct loom_call *call)
{
    struct stream s;
    struct group group;
    struct cursor at;
    if (open_described(&s, call) || stream_group_of_subcommand(&s, &group)) return;
    uint64_t n = stream_list_seek(&s, STREAM_RECORDS, group.state.list, &at);
    for (loom_reply_array(call, n); n; n--, cursor_next(&at)) {
        struct consumer consumer = consumer_at(&at);
        int64_t idle_ms = elapsed_ms(call, consumer.state.seen_ms);
        int64_t active_ms = consumer.state.active_ms;
        begin_named(call, 4, consumer.name);
        reply_number(call, "pending", stream_list_count(&s, STREAM_PENDING, consumer.state.list));
        reply_number(call, "idle", idle_ms < 0 ? 0 : (uint64_t)idle_ms);
        reply_label(call, "inactive");
        loom_reply_int(call, active_ms == NEVER_ACTIVE ? -1 : elapsed_ms(call, active_ms));
    }
}

/* ---- XINFO STREAM --------------------------------------------------------------------------- */

/* reply_pending() writes two pairs of a map, pel-count and pending, for the pending entries list of
 * a group or a consumer. */
static void reply_pending(struct stream *s, const struct group *group, uint64_t list,
                          uint64_t max_count)
{
    struct loom_call *call = s->call;
    bool with_owner = list == group->state.list;
    struct cursor at;
    uint64_t n = stream_list_seek(s, STREAM_PENDING, list, &at);
    reply_number(call, "pel-count", n);
    reply_label(call, "pending");
    if (max_count && n > max_count) n = max_count;
    for (loom_reply_array(call, n); n; n--, cursor_next(&at)) {
        struct stream_id id = stream_id_from_raw(at.element.name);
        struct delivery delivery;
        pending_find(s, group, id, &delivery);
        loom_reply_array(call, 3 + (uint64_t)with_owner);
        stream_id_reply(call, id);
        if (with_owner) {
            struct loom_slice owner = consumer_name(s, delivery.owner);
            loom_reply_bulk(call, owner.data, owner.len);
        }
        loom_reply_int(call, delivery.time_ms);
        loom_reply_int(call, (int64_t)delivery.count);
    }
}

static void reply_full_group(struct stream *s, const struct group *group, uint64_t max_count)
{
    struct loom_call *call = s->call;
    struct cursor at;
    begin_named(call, 7, group->name);
    reply_progress(s, group);
    reply_pending(s, group, group->state.list, max_count);
    reply_label(call, "consumers");
    uint64_t n = stream_list_seek(s, STREAM_RECORDS, group->state.list, &at);
    for (loom_reply_array(call, n); n; n--, cursor_next(&at)) {
        struct consumer consumer = consumer_at(&at);
        begin_named(call, 5, consumer.name);
        reply_number(call, "seen-time", (uint64_t)consumer.state.seen_ms);
        reply_number(call, "active-time", (uint64_t)consumer.state.active_ms);
        reply_pending(s, group, consumer.state.list, max_count);
    }
}

static void reply_contents(struct stream *s, uint64_t max_count)
{
    struct walk walk;
    struct cursor at;
    reply_label(s->call, "entries");
    stream_walk_begin(&walk, s, ID_ZERO, ID_MAX, false);
    stream_walk_reply(s->call, &walk, max_count);
    reply_label(s->call, "groups");
    uint64_t n = stream_list_seek(s, STREAM_RECORDS, GROUPS_LIST, &at);
    for (loom_reply_array(s->call, n); n; n--, cursor_next(&at)) {
        struct group group = stream_group_at(&at);
        reply_full_group(s, &group, max_count);
    }
}

static void reply_edge(struct stream *s, bool last)
{
    struct walk walk;
    reply_label(s->call, last ? "last-entry" : "first-entry");
    stream_walk_begin(&walk, s, ID_ZERO, ID_MAX, last);
    if (stream_walk_next(&walk)) entry_reply(s->call, &walk.chunk, &walk.entry);
    else loom_reply_null(s->call);
}

static void run_stream(struct loom_call *call)
{
    bool full = call->argc > 3, counted = call->argc == 6 && loom_slice_is(call->argv[4], "count");
    int64_t max_count = DEFAULT_FULL_COUNT;
    struct stream s;
    if (open_described(&s, call)) return;
    if (full && (!loom_slice_is(call->argv[3], "full") || (call->argc > 4 && !counted))) {
        stream_subcommand_error(call, "XINFO");
        return;
    }
    if (counted && loom_parse_int(call, call->argv[5], &max_count)) return;
    uint64_t n_chunks = collection_count(&s.data, STREAM_CHUNKS);
    loom_reply_map(call, full ? 9 : 10);
    reply_number(call, "length", s.header.length);
    reply_number(call, "radix-tree-keys", n_chunks);
    /* The real node count is not reported, because it differs between replicas. */
    reply_number(call, "radix-tree-nodes", n_chunks + 1);
    reply_id(call, "last-generated-id", s.header.last);
    reply_id(call, "max-deleted-entry-id", s.header.max_deleted);
    reply_number(call, "entries-added", s.header.added);
    reply_id(call, "recorded-first-entry-id", stream_edge(&s, false));
    if (full) {
        reply_contents(&s, max_count < 0 ? DEFAULT_FULL_COUNT : (uint64_t)max_count);
        return;
    }
    reply_number(call, "groups", stream_list_count(&s, STREAM_RECORDS, GROUPS_LIST));
    reply_edge(&s, false);
    reply_edge(&s, true);
}

#define READS_SECOND {LOOM_KEY(LOOM_KEY_READ, 2)}
/* clang-format off */
static const struct loom_command xinfo_defs[] = {
    {.name = "xinfo|stream", .run = run_stream, .arity = -3, .keys = READS_SECOND, .since = "5.0.0",
     .syntax = "key [FULL [COUNT count]]",
     .summary = "Reports the length, IDs and other details of a stream."},
    {.name = "xinfo|groups", .run = run_groups, .arity = 3, .keys = READS_SECOND, .since = "5.0.0",
     .syntax = "key",
     .summary = "Reports the state of each consumer group of a stream."},
    {.name = "xinfo|consumers", .run = run_consumers, .arity = 4, .keys = READS_SECOND,
     .since = "5.0.0", .syntax = "key group",
     .summary = "Reports the state of each consumer of a consumer group."},
    /* HELP has no function: the core generates its reply from this table. */
    {.name = "xinfo|help", .arity = 2, .since = "5.0.0",
     .summary = "Lists the subcommands."},
    {0},
};

const struct loom_command stream_info_commands[] = {
    {.name = "xinfo", .arity = -2, .since = "5.0.0", .syntax = "subcommand [argument ...]",
     .summary = "Reports on streams, consumer groups and consumers.", .subcommands = xinfo_defs},
    {0},
};
/* clang-format on */
