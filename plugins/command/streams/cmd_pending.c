/* This file implements the commands that acknowledge, list and claim pending entries. */
#include "plugins/command/streams/group.h"

#define ATTEMPTS_PER_CLAIM 10 /* XAUTOCLAIM examines at most this many times COUNT entries. */

static void run_xack(struct loom_call *call)
{
    struct stream s;
    struct group group;
    struct stream_id id;
    int64_t removed = 0;
    if (stream_open(&s, call, 0)) return;
    bool found = stream_group_find(&s, call->argv[2], &group);
    /* The next loop validates the first ID. */
    for (uint32_t arg = 4; found && arg < call->argc; arg++)
        if (stream_id_argument(call, arg, &id)) return;
    for (uint32_t arg = 3; found && arg < call->argc; arg++) {
        int rc = stream_id_argument(call, arg, &id);
        if (rc || (rc = pending_remove(&s, &group, id)) < 0) return;
        removed += rc;
    }
    if (!collection_commit(&s.data)) loom_reply_int(call, removed);
}

/* ---- XPENDING ------------------------------------------------------------------------------- */

static void reply_summary(struct stream *s, const struct group *group)
{
    struct loom_call *call = s->call;
    struct cursor at;
    uint64_t n = stream_list_seek(s, STREAM_PENDING, group->state.list, &at), n_owners = 0;
    loom_reply_array(call, 4);
    loom_reply_int(call, (int64_t)n);
    if (!n) {
        loom_reply_null(call);
        loom_reply_null(call);
        loom_reply_null_array(call);
        return;
    }
    stream_id_reply(call, stream_id_from_raw(at.element.name));
    collection_seek(&s->data, STREAM_PENDING, at.rank + n - 1, &at);
    stream_id_reply(call, stream_id_from_raw(at.element.name));
    size_t deferred = loom_reply_defer_len(call);
    for (n = stream_list_seek(s, STREAM_RECORDS, group->state.list, &at); n;
         n--, cursor_next(&at)) {
        struct consumer consumer = consumer_at(&at);
        uint64_t owned = stream_list_count(s, STREAM_PENDING, consumer.state.list);
        if (!owned) continue;
        char digits[INT_TEXT_BYTES];
        struct loom_slice text = slice_from_int(digits, (int64_t)owned);
        loom_reply_array(call, 2);
        loom_reply_bulk(call, consumer.name.data, consumer.name.len);
        loom_reply_bulk(call, text.data, text.len);
        n_owners++;
    }
    loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, n_owners);
}

struct pending_query {
    int64_t min_idle_ms, max_count;
    struct stream_id start, end;
    uint32_t consumer_at; /* Argument index of the consumer's name, or 0 for all consumers. */
};

static int parse_query(struct loom_call *call, struct pending_query *q)
{
    uint32_t arg = 3;
    if (call->argc < 6 || call->argc > 9) return loom_reply_syntax_error(call);
    if (loom_slice_is(call->argv[3], "idle")) {
        if (loom_parse_int(call, call->argv[4], &q->min_idle_ms)) return LOOM_E_INVALID;
        if (call->argc < 8) return loom_reply_syntax_error(call);
        arg += 2;
    }
    if (arg + 3 < call->argc) q->consumer_at = arg + 3;
    if (loom_parse_int(call, call->argv[arg + 2], &q->max_count)) return LOOM_E_INVALID;
    return stream_id_argument_range(call, arg, arg + 1, &q->start, &q->end);
}

static void reply_query(struct stream *s, const struct group *group, uint64_t list,
                        struct pending_query *q)
{
    struct loom_call *call = s->call;
    size_t deferred = loom_reply_defer_len(call);
    struct cursor at;
    int64_t n = 0;
    for (pending_next(s, list, &q->start, &at); n < q->max_count && stream_list_holds(&at, list);
         cursor_next(&at)) {
        struct stream_id id = stream_id_from_raw(at.element.name);
        struct delivery delivery;
        if (stream_id_compare(id, q->end) > 0) break;
        if (list == group->state.list)
            stream_record_read(at.element.value, &delivery, sizeof delivery);
        else pending_find(s, group, id, &delivery);
        int64_t idle_ms = elapsed_ms(call, delivery.time_ms);
        if (q->min_idle_ms && idle_ms < q->min_idle_ms) continue;
        struct loom_slice owner = consumer_name(s, delivery.owner);
        loom_reply_array(call, 4);
        stream_id_reply(call, id);
        loom_reply_bulk(call, owner.data, owner.len);
        loom_reply_int(call, idle_ms < 0 ? 0 : idle_ms);
        loom_reply_int(call, (int64_t)delivery.count);
        n++;
    }
    loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, (uint64_t)n);
}

static void run_xpending(struct loom_call *call)
{
    struct pending_query q = {0};
    struct stream s;
    struct group group;
    struct consumer consumer;
    if ((call->argc > 3 && parse_query(call, &q)) || stream_group_open(&s, call, &group)) return;
    if (call->argc == 3) reply_summary(&s, &group);
    else if (!q.consumer_at) reply_query(&s, &group, group.state.list, &q);
    else if (consumer_find(&s, &group, call->argv[q.consumer_at], &consumer))
        reply_query(&s, &group, consumer.state.list, &q);
    else loom_reply_array(call, 0);
}

/* ---- XCLAIM, XAUTOCLAIM --------------------------------------------------------------------- */

struct claim {
    struct group group;
    struct consumer consumer;
    int64_t min_idle_ms, time_ms;
    /* Delivery count to set (RETRYCOUNT). If negative, the count is incremented, except with
     * JUSTID. */
    int64_t count;
    bool force, just_id;
    struct stream_id last;
};

enum claim_outcome { CLAIM_LEFT, CLAIM_TAKEN, CLAIM_DELETED };

/* claim_entry() tries to claim one entry. It returns an enum claim_outcome, or a negative LOOM_E_*
 * code. If the entry was deleted from the stream, it is removed from the pending entries. */
static int claim_entry(struct stream *s, struct claim *c, struct stream_id id)
{
    struct delivery delivery;
    struct walk walk;
    int rc;
    if (!stream_find(s, id, &walk))
        return (rc = pending_remove(s, &c->group, id)) < 0 ? rc : CLAIM_DELETED;
    if (!pending_find(s, &c->group, id, &delivery)) {
        if (!c->force) return CLAIM_LEFT;
        delivery.count = 1;
    } else if (c->min_idle_ms > 0 && elapsed_ms(s->call, delivery.time_ms) < c->min_idle_ms) {
        return CLAIM_LEFT;
    }
    delivery.owner = c->consumer.state.list;
    delivery.time_ms = c->time_ms;
    delivery.count = c->count >= 0 ? (uint64_t)c->count : delivery.count + !c->just_id;
    c->consumer.state.active_ms = (int64_t)s->call->now_ms;
    return (rc = pending_put(s, &c->group, id, delivery)) ? rc : CLAIM_TAKEN;
}

static void reply_claimed(struct stream *s, const struct claim *c, struct stream_id id)
{
    struct walk walk;
    if (!c->just_id && stream_find(s, id, &walk)) entry_reply(s->call, &walk.chunk, &walk.entry);
    else stream_id_reply(s->call, id);
}

static int finish_claim(struct stream *s, struct claim *c)
{
    c->consumer.state.seen_ms = (int64_t)s->call->now_ms;
    int rc = consumer_save(s, &c->group, &c->consumer);
    return rc ? rc : collection_commit(&s->data);
}

static int claim_number(struct loom_call *call, uint32_t arg, const char *label, int64_t *ret)
{
    if (slice_to_int(call->argv[arg], ret)) return 0;
    return loom_reply_error(call, "ERR Invalid %s argument for XCLAIM", label);
}

static int parse_claim(struct loom_call *call, uint32_t arg, struct claim *c)
{
    int rc = 0;
    for (; !rc && arg < call->argc; arg++) {
        struct loom_slice word = call->argv[arg];
        bool more = arg + 1 < call->argc;
        if (loom_slice_is(word, "force")) {
            c->force = true;
        } else if (loom_slice_is(word, "justid")) {
            c->just_id = true;
        } else if (more && loom_slice_is(word, "idle")) {
            rc = claim_number(call, ++arg, "IDLE option", &c->time_ms);
            c->time_ms = elapsed_ms(call, c->time_ms);
        } else if (more && loom_slice_is(word, "time")) {
            rc = claim_number(call, ++arg, "TIME option", &c->time_ms);
        } else if (more && loom_slice_is(word, "retrycount")) {
            rc = claim_number(call, ++arg, "RETRYCOUNT option", &c->count);
        } else if (more && loom_slice_is(word, "lastid")) {
            rc = stream_id_argument(call, ++arg, &c->last);
        } else {
            rc = loom_reply_error(call, "ERR Unrecognized XCLAIM option '%.*s'", QUOTED(word));
        }
    }
    /* The unsigned comparison also catches a negative time. */
    if ((uint64_t)c->time_ms > call->now_ms) c->time_ms = (int64_t)call->now_ms;
    return rc;
}

static void run_xclaim(struct loom_call *call)
{
    struct claim c = {.time_ms = (int64_t)call->now_ms, .count = -1};
    struct stream s;
    struct stream_id id;
    uint32_t options_at = 5;
    uint64_t n = 0;
    if (stream_group_open(&s, call, &c.group) ||
        claim_number(call, 4, "min-idle-time", &c.min_idle_ms))
        return;
    while (options_at < call->argc && stream_id_parse(call->argv[options_at], 0, &id)) options_at++;
    if (parse_claim(call, options_at, &c)) return;
    if (stream_id_compare(c.last, c.group.state.last) > 0) {
        c.group.state.last = c.last;
        if (stream_group_save(&s, &c.group)) return;
    }
    if (consumer_enter(&s, 0, &c.group, call->argv[3], &c.consumer) < 0) return;
    size_t deferred = loom_reply_defer_len(call);
    for (uint32_t arg = 5; arg < options_at && stream_id_parse(call->argv[arg], 0, &id); arg++) {
        int outcome = claim_entry(&s, &c, id);
        if (outcome < 0) return;
        if (outcome == CLAIM_TAKEN) reply_claimed(&s, &c, id);
        n += outcome == CLAIM_TAKEN;
    }
    loom_reply_set_len(call, deferred, LOOM_REPLY_ARRAY, n);
    finish_claim(&s, &c);
}

static int parse_autoclaim(struct loom_call *call, struct claim *c, struct stream_id *ret_start,
                           int64_t *ret_max_count)
{
    struct stream_id end;
    if (!slice_to_int(call->argv[4], &c->min_idle_ms))
        return loom_reply_error(call, "ERR Invalid min-idle-time argument for XAUTOCLAIM");
    int rc = stream_id_argument_range(call, 5, 0, ret_start, &end);
    for (uint32_t arg = 6; !rc && arg < call->argc; arg++) {
        if (arg + 1 < call->argc && loom_slice_is(call->argv[arg], "count"))
            rc = loom_parse_range(call, call->argv[++arg], 1, INT64_MAX / 16, "COUNT must be > 0",
                                  ret_max_count);
        else if (loom_slice_is(call->argv[arg], "justid")) c->just_id = true;
        else rc = loom_reply_syntax_error(call);
    }
    return rc;
}

static void run_xautoclaim(struct loom_call *call)
{
    struct claim c = {.time_ms = (int64_t)call->now_ms, .count = -1};
    struct stream s;
    struct stream_id id = ID_ZERO;
    struct cursor at;
    int64_t max_count = 100;
    if (parse_autoclaim(call, &c, &id, &max_count) || stream_group_open(&s, call, &c.group)) return;

    /* The reply starts with the ID at which the scan stopped, so the results must be buffered.
     * Claimed IDs fill the array from the front, and deleted IDs fill it from the back. */
    uint64_t list = c.group.state.list, attempts = (uint64_t)max_count * ATTEMPTS_PER_CLAIM;
    uint64_t capacity = stream_list_count(&s, STREAM_PENDING, list), n_taken = 0, n_deleted = 0;
    if (capacity > (uint64_t)max_count) capacity = (uint64_t)max_count;
    struct stream_id *ids = loom_temp_alloc(call, (capacity + 1) * sizeof *ids);
    if (!ids || consumer_enter(&s, 0, &c.group, call->argv[3], &c.consumer) < 0) return;
    bool more = pending_next(&s, list, &id, &at);
    for (; more && attempts && n_taken + n_deleted < capacity; attempts--) {
        int outcome = claim_entry(&s, &c, id);
        if (outcome < 0) return;
        if (outcome == CLAIM_TAKEN) ids[n_taken++] = id;
        if (outcome == CLAIM_DELETED) ids[capacity - ++n_deleted] = id;
        more = stream_id_increment(&id) && pending_next(&s, list, &id, &at);
    }
    loom_reply_array(call, 3);
    stream_id_reply(call, more ? id : ID_ZERO);
    loom_reply_array(call, n_taken);
    for (uint64_t i = 0; i < n_taken; i++) reply_claimed(&s, &c, ids[i]);
    loom_reply_array(call, n_deleted);
    for (uint64_t i = 1; i <= n_deleted; i++) stream_id_reply(call, ids[capacity - i]);
    finish_claim(&s, &c);
}

/* clang-format off */
const struct loom_command stream_pending_commands[] = {
    {.name = "xack", .run = run_xack, .arity = -4, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "5.0.0", .syntax = "key group id [id ...]",
     .summary = "Acknowledges entries, which removes them from the pending entries of a consumer "
                "group.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xpending", .run = run_xpending, .arity = -3, .keys = READS, .since = "5.0.0",
     .syntax = "key group [[IDLE min-idle-time] start end count [consumer]]",
     .summary = "Reports the entries that a consumer group has received but not acknowledged."},
    {.name = "xclaim", .run = run_xclaim, .arity = -6, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "5.0.0",
     .syntax = "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME "
               "unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]",
     .summary = "Transfers the given pending entries to another consumer.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xautoclaim", .run = run_xautoclaim, .arity = -6, .flags = LOOM_CMD_FAST,
     .keys = UPDATES, .since = "6.2.0",
     .syntax = "key group consumer min-idle-time start [COUNT count] [JUSTID]",
     .summary = "Finds pending entries that have been idle for a minimum time, and transfers them.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {0},
};
/* clang-format on */
