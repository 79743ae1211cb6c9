/* This file implements XREAD and XREADGROUP, which return the new entries of several streams and
 * can block until entries arrive. */
#include "plugins/command/streams/group.h"

#include <string.h>

#define XREAD_SEARCH_FROM 1
#define XREADGROUP_SEARCH_FROM 4 /* The search for STREAMS starts after "GROUP group consumer". */
/* Number of delivered IDs that are collected before they are added to the pending entries. */
#define DELIVERY_BATCH 128
/* A read that finds nothing still updates its consumer's seen-time. That modifies the stream, which
 * wakes the blocked clients. A read that is about to block therefore updates the time only if this
 * interval has passed. */
#define WAITING_SEEN_STEP_MS 1000

struct reading {
    struct loom_call *call;
    bool grouped, no_ack, blocks;
    struct loom_slice group, consumer;
    uint64_t max_count; /* Maximum number of entries per stream (COUNT), or 0 for no limit. */
    uint64_t timeout_ms;
    uint32_t keys_at, n_streams;
    /* For each stream, the ID after which to read. ID_MAX represents ">". */
    struct stream_id *after;
    bool relative; /* True if any ID argument was "$" or "+". */
    uint32_t n_replied;
    /* Handle from loom_reply_defer_len() for the outer reply, once a stream has been added to
     * it. */
    size_t deferred;
};

/* ---- arguments ------------------------------------------------------------------------------ */

static int refuse_option(struct loom_call *call, const char *option)
{
    return loom_reply_error(
        call, "ERR The %s option is only supported by XREADGROUP. You called XREAD instead.",
        option);
}

static int check_keys(struct reading *r)
{
    struct loom_call *call = r->call;
    uint32_t found = r->grouped ? XREADGROUP_SEARCH_FROM : XREAD_SEARCH_FROM;
    if (!r->keys_at) return loom_reply_syntax_error(call);
    if ((call->argc - r->keys_at) % 2)
        return loom_reply_error(call,
                                "ERR Unbalanced '%s' list of streams: for each stream key an ID or "
                                "'%c' must be specified.",
                                call->name, r->grouped ? '>' : '$');
    if (r->grouped && !r->group.data)
        return loom_reply_error(call, "ERR Missing GROUP option for XREADGROUP");
    r->n_streams = (call->argc - r->keys_at) / 2;
    while (found < r->keys_at && !loom_slice_is(call->argv[found], "streams")) found++;
    if (found + 1 == r->keys_at && r->n_streams == call->n_keys) return 0;
    return loom_reply_error(call, "ERR syntax error, GROUP must be the first option if the group "
                                  "or the consumer is named 'streams'");
}

static int parse_reading(struct reading *r)
{
    struct loom_call *call = r->call;
    for (uint32_t arg = 1; arg < call->argc && !r->keys_at; arg++) {
        struct loom_slice word = call->argv[arg];
        uint32_t left = call->argc - arg - 1;
        int64_t count;
        if (left && loom_slice_is(word, "streams")) {
            r->keys_at = arg + 1;
        } else if (left && loom_slice_is(word, "count")) {
            if (loom_parse_int(call, call->argv[++arg], &count)) return LOOM_E_INVALID;
            r->max_count = count < 0 ? 0 : (uint64_t)count;
        } else if (left && loom_slice_is(word, "block")) {
            if (loom_parse_timeout(call, call->argv[++arg], LOOM_UNIT_MILLISECONDS, &r->timeout_ms))
                return LOOM_E_INVALID;
            r->blocks = true;
        } else if (left >= 2 && loom_slice_is(word, "group")) {
            if (!r->grouped) return refuse_option(call, "GROUP");
            r->group = call->argv[++arg];
            r->consumer = call->argv[++arg];
        } else if (loom_slice_is(word, "noack")) {
            if (!r->grouped) return refuse_option(call, "NOACK");
            r->no_ack = true;
        } else {
            return loom_reply_syntax_error(call);
        }
    }
    return check_keys(r);
}

/* resolve_id() validates the group and the ID argument for one stream, and sets r->after[key]. */
static int resolve_id(struct reading *r, struct stream *s, uint32_t key, struct group *ret_group)
{
    struct loom_call *call = r->call;
    uint32_t arg = r->keys_at + r->n_streams + key;
    struct loom_slice text = call->argv[arg];
    char sign = text.len == 1 ? text.data[0] : 0;
    if (r->grouped && !stream_group_find(s, r->group, ret_group))
        return loom_reply_error(call,
                                "NOGROUP No such key '%.*s' or consumer group '%.*s' in XREADGROUP "
                                "with GROUP option",
                                QUOTED(call->argv[r->keys_at + key]), QUOTED(r->group));
    if (sign == '>') {
        r->after[key] = ID_MAX;
        if (r->grouped) return 0;
        return loom_reply_error(call, "ERR The > ID can be specified only when calling XREADGROUP "
                                      "using the GROUP <group> <consumer> option.");
    }
    if (sign != '$' && sign != '+') return stream_id_argument(call, arg, &r->after[key]);
    if (r->grouped)
        return loom_reply_error(call,
                                "ERR The %c ID is meaningless in the context of XREADGROUP: you "
                                "want to read the history of this consumer by specifying a proper "
                                "ID, or use the > ID to get new messages. The %c ID would just "
                                "return an empty result set.",
                                sign, sign);
    r->relative = true;
    r->after[key] = s->header.last;
    if (sign == '+' && s->header.length) stream_id_decrement(&r->after[key]);
    return 0;
}

/* ---- serving -------------------------------------------------------------------------------- */

/* begin_stream_reply() writes a stream's key to the reply. The caller then writes the array of its
 * entries. */
static void begin_stream_reply(struct reading *r, uint32_t key)
{
    struct loom_slice name = r->call->argv[r->keys_at + key];
    if (!r->n_replied++) r->deferred = loom_reply_defer_len(r->call);
    if (!r->call->resp3) loom_reply_array(r->call, 2);
    loom_reply_bulk(r->call, name.data, name.len);
}

/* walk_after() starts a walk at the first entry with an ID greater than `id`. It returns false if
 * there is none. */
static bool walk_after(struct walk *walk, struct stream *s, struct stream_id id)
{
    if (stream_id_compare(id, s->header.last) >= 0) return false;
    stream_id_increment(&id);
    stream_walk_begin(walk, s, id, ID_MAX, false);
    return stream_walk_next(walk);
}

static void serve_reader(struct reading *r, struct stream *s, uint32_t key)
{
    struct walk walk;
    uint64_t n = 0;
    if (!walk_after(&walk, s, r->after[key])) return;
    begin_stream_reply(r, key);
    size_t deferred = loom_reply_defer_len(r->call);
    do entry_reply(r->call, &walk.chunk, &walk.entry);
    while (++n != r->max_count && !loom_reply_is_full(r->call) && stream_walk_next(&walk));
    loom_reply_set_len(r->call, deferred, LOOM_REPLY_ARRAY, n);
}

/* deliver_new() delivers entries that the group has not received yet. It returns 1 if there were
 * any, 0 if there were none, or a negative LOOM_E_* code. */
static int deliver_new(struct reading *r, struct stream *s, uint32_t key, struct group *group,
                       const struct consumer *consumer)
{
    struct delivery delivery = {consumer->state.list, (int64_t)r->call->now_ms, 1};
    struct walk walk;
    uint64_t n = 0;
    int rc;
    if (!walk_after(&walk, s, group->state.last)) return 0;
    struct stream_id first = stream_edge(s, false), ids[DELIVERY_BATCH];
    begin_stream_reply(r, key);
    size_t deferred = loom_reply_defer_len(r->call);
    for (bool more = true; more;) {
        unsigned n_ids = 0;
        do {
            entry_reply(r->call, &walk.chunk, &walk.entry);
            stream_group_advance(s, first, group, walk.entry.id);
            ids[n_ids++] = walk.entry.id;
            more = ++n != r->max_count && n < s->header.length;
        } while (more && n_ids < DELIVERY_BATCH && (more = stream_walk_next(&walk)));
        for (unsigned i = 0; i < n_ids && !r->no_ack; i++)
            if ((rc = pending_put(s, group, ids[i], delivery))) return rc;
        more = more && walk_after(&walk, s, group->state.last);
    }
    loom_reply_set_len(r->call, deferred, LOOM_REPLY_ARRAY, n);
    return (rc = stream_group_save(s, group)) ? rc : 1;
}

/* deliver_again() redelivers entries that the consumer has received but not acknowledged. */
static int deliver_again(struct reading *r, struct stream *s, uint32_t key,
                         const struct group *group, const struct consumer *consumer)
{
    struct loom_call *call = r->call;
    struct stream_id id = r->after[key];
    uint64_t list = consumer->state.list, n = 0;
    begin_stream_reply(r, key);
    size_t deferred = loom_reply_defer_len(call);
    for (; (!r->max_count || n < r->max_count) && stream_id_increment(&id); n++) {
        struct delivery delivery;
        struct cursor at;
        struct walk walk;
        if (!pending_next(s, list, &id, &at)) break;
        if (!stream_find(s, id, &walk)) {
            loom_reply_array(call, 2);
            stream_id_reply(call, id);
            loom_reply_null_array(call);
            continue;
        }
        entry_reply(call, &walk.chunk, &walk.entry);
        pending_find(s, group, id, &delivery);
        int rc = pending_put(s, group, id,
                             (struct delivery){list, (int64_t)call->now_ms, delivery.count + 1});
        if (rc) return rc;
    }
    loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, n);
    return 0;
}

static int serve_consumer(struct reading *r, struct stream *s, uint32_t key, struct group *group)
{
    int64_t now_ms = (int64_t)r->call->now_ms;
    bool is_new = !stream_id_compare(r->after[key], ID_MAX);
    struct consumer consumer;
    int rc = consumer_enter(s, key, group, r->consumer, &consumer);
    if (rc < 0) return rc;
    struct consumer_state old = consumer.state;
    rc = is_new ? deliver_new(r, s, key, group, &consumer)
                : deliver_again(r, s, key, group, &consumer);
    if (rc < 0) return rc;
    if (rc && !r->no_ack) consumer.state.active_ms = now_ms;
    if (r->n_replied || !r->blocks || elapsed_ms(r->call, old.seen_ms) >= WAITING_SEEN_STEP_MS)
        consumer.state.seen_ms = now_ms;
    if (memcmp(&old, &consumer.state, sizeof old) && (rc = consumer_save(s, group, &consumer)))
        return rc;
    return collection_commit(&s->data);
}

/* ---- waiting -------------------------------------------------------------------------------- */

static int wait_for_entries(const struct reading *r)
{
    struct loom_call *call = r->call;
    struct loom_wait wait = {.timeout_ms = r->timeout_ms, .wake_on_delete = r->grouped};
    if (r->grouped) wait.queue_id = UINT64_C(1) << 32 | collection_hash(r->group);
    /* Replace "$" and "+" with explicit IDs, so that they keep their meaning when the command runs
     * again. */
    if (r->relative) {
        struct loom_slice *argv =
            loom_temp_alloc(call, call->argc * sizeof *argv + r->n_streams * (size_t)ID_TEXT_BYTES);
        if (!argv) return LOOM_E_NOMEM;
        char *digits = (char *)(argv + call->argc);
        memcpy(argv, call->argv, call->argc * sizeof *argv);
        for (uint32_t key = 0; key < r->n_streams; key++, digits += ID_TEXT_BYTES)
            argv[r->keys_at + r->n_streams + key] = stream_id_to_text(digits, r->after[key]);
        wait.argc = call->argc;
        wait.argv = argv;
    }
    loom_block(call, &wait);
    return 0;
}

static void read_streams(struct loom_call *call, bool grouped)
{
    struct reading r = {.call = call, .grouped = grouped};
    struct stream_id few[4];
    struct group group;
    struct stream s;
    if (parse_reading(&r)) return;
    r.after = r.n_streams <= 4 ? few : loom_temp_alloc(call, r.n_streams * sizeof *r.after);
    if (!r.after) return;
    /* Validate all streams before modifying any. */
    for (uint32_t key = 0; key < r.n_streams; key++)
        if (stream_open(&s, call, key) || resolve_id(&r, &s, key, &group)) return;
    for (uint32_t key = 0; key < r.n_streams; key++) {
        if (r.n_streams > 1 && (stream_open(&s, call, key) || resolve_id(&r, &s, key, &group)))
            return;
        if (!grouped) serve_reader(&r, &s, key);
        else if (serve_consumer(&r, &s, key, &group)) return;
    }
    if (r.n_replied)
        loom_reply_set_len(call, r.deferred, call->resp3 ? LOOM_REPLY_MAP : LOOM_REPLY_ARRAY,
                           r.n_replied);
    else if (!r.blocks || !wait_for_entries(&r)) loom_reply_null_array(call);
}

static void run_xread(struct loom_call *call) { read_streams(call, false); }
static void run_xreadgroup(struct loom_call *call) { read_streams(call, true); }

/* clang-format off */
#define STREAMS(access_, from_) \
    {{.access = access_, .first = 1, .last = -1, .first_half = true, .search_from = from_, \
      .keyword = "streams"}}
const struct loom_command stream_read_commands[] = {
    {.name = "xread", .run = run_xread, .arity = -4, .flags = LOOM_CMD_BLOCKING,
     .keys = STREAMS(LOOM_KEY_READ, XREAD_SEARCH_FROM), .since = "5.0.0",
     .syntax = "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
     .summary = "Returns the stream entries after the given IDs, and can block until entries "
                "arrive."},
    {.name = "xreadgroup", .run = run_xreadgroup, .arity = -7, .flags = LOOM_CMD_BLOCKING,
     .keys = STREAMS(LOOM_KEY_UPDATE, XREADGROUP_SEARCH_FROM), .since = "5.0.0",
     .syntax = "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key "
               "...] id [id ...]",
     .summary = "Delivers new or pending entries to a consumer, and can block until entries "
                "arrive.",
     LOOM_PERMS(LOOM_PERM_READ)},
    {0},
};
/* clang-format on */
