/* This file implements the commands that add, trim, delete and list the entries of a stream. */
#include "plugins/command/streams/stream.h"

#include <string.h>

#define DEFAULT_TRIM_LIMIT (100 * CHUNK_ENTRIES)

/* ---- XADD, XTRIM ---------------------------------------------------------------------------- */

struct addition {
    struct trim trim;
    bool limit_given, only_existing, ms_given, seq_given;
    struct stream_id id;
    uint32_t id_at;
};

/* parse_threshold() parses the MAXLEN or MINID option at *arg, and leaves *arg at the option's last
 * argument. */
static int parse_threshold(struct loom_call *call, uint32_t *arg, struct trim *trim)
{
    if (trim->by != TRIM_NONE)
        return loom_reply_error(call, "ERR syntax error, MAXLEN and MINID options at the same time "
                                      "are not compatible");
    trim->by = loom_slice_is(call->argv[(*arg)++], "maxlen") ? TRIM_MAXLEN : TRIM_MINID;
    if (*arg + 1 < call->argc) {
        trim->approximate = loom_slice_is(call->argv[*arg], "~");
        if (trim->approximate || loom_slice_is(call->argv[*arg], "=")) ++*arg;
    }
    if (trim->by == TRIM_MINID) return stream_id_argument(call, *arg, &trim->min_id);
    if (loom_parse_int(call, call->argv[*arg], &trim->max_length)) return LOOM_E_INVALID;
    if (trim->max_length >= 0) return 0;
    return loom_reply_error(call, "ERR The MAXLEN argument must be >= 0.");
}

/* parse_new_id() parses the ID argument of XADD, in the form "5-3", "5" or "5-*". */
static int parse_new_id(struct loom_call *call, struct loom_slice text, struct addition *a)
{
    const char *dash = text.len ? memchr(text.data, '-', text.len) : NULL;
    a->ms_given = true;
    a->seq_given =
        !dash || !loom_slice_is(loom_slice_of(dash, (size_t)(text.data + text.len - dash)), "-*");
    if (!a->seq_given) text.len -= 2;
    return stream_id_parse(text, 0, &a->id) ? 0 : stream_id_error(call);
}

static int check_trim(struct loom_call *call, bool adds, struct addition *a)
{
    const char *error = NULL;
    if (a->trim.limit && a->trim.by == TRIM_NONE)
        error = "LIMIT cannot be used without specifying a trimming strategy";
    else if (!adds && a->trim.by == TRIM_NONE)
        error = "XTRIM must be called with a trimming strategy";
    else if (a->limit_given && !a->trim.approximate)
        error = "LIMIT cannot be used without the special ~ option";
    if (!a->limit_given && a->trim.approximate) a->trim.limit = DEFAULT_TRIM_LIMIT;
    return error ? loom_reply_error(call, "ERR syntax error, %s", error) : 0;
}

static int parse_addition(struct loom_call *call, bool adds, struct addition *a)
{
    enum references references = REFERENCES_UNSET;
    uint32_t arg = 2;
    for (; arg < call->argc; arg++) {
        struct loom_slice word = call->argv[arg];
        bool more = arg + 1 < call->argc;
        if (adds && loom_slice_is(word, "*")) break;
        if (more && (loom_slice_is(word, "maxlen") || loom_slice_is(word, "minid"))) {
            if (parse_threshold(call, &arg, &a->trim)) return LOOM_E_INVALID;
        } else if (more && loom_slice_is(word, "limit")) {
            if (loom_parse_int(call, call->argv[++arg], &a->trim.limit)) return LOOM_E_INVALID;
            if (a->trim.limit < 0)
                return loom_reply_error(call, "ERR The LIMIT argument must be >= 0.");
            a->limit_given = true;
        } else if (stream_references_parse(word, &references)) {
            if (references == DELETE_REFERENCES) a->trim.decide = stream_trim_unreference;
            if (references == ONLY_ACKNOWLEDGED) a->trim.decide = stream_trim_if_acknowledged;
        } else if (!adds) {
            return loom_reply_syntax_error(call);
        } else if (loom_slice_is(word, "nomkstream")) {
            a->only_existing = true;
        } else if (parse_new_id(call, word, a)) {
            return LOOM_E_INVALID;
        } else {
            break;
        }
    }
    a->id_at = arg;
    return check_trim(call, adds, a);
}

static int choose_id(const struct stream *s, struct addition *a)
{
    struct stream_id last = s->header.last, next = last;
    if (!stream_id_increment(&next))
        return loom_reply_error(s->call, "ERR The stream has exhausted the last possible ID, "
                                         "unable to add more items");
    if (!a->ms_given)
        a->id = s->call->now_ms > last.ms ? (struct stream_id){s->call->now_ms, 0} : next;
    else if (!a->seq_given && a->id.ms == last.ms) a->id.seq = next.seq;
    if (stream_id_compare(a->id, last) > 0) return 0;
    return loom_reply_error(s->call, "ERR The ID specified in XADD is equal or smaller than the "
                                     "target stream top item");
}

static void run_xadd(struct loom_call *call)
{
    struct addition a = {0};
    struct stream s;
    if (parse_addition(call, true, &a)) return;
    if (a.id_at + 3 > call->argc || (call->argc - a.id_at) % 2 == 0) {
        loom_reply_arity_error(call);
        return;
    }
    if (a.seq_given && stream_id_is_zero(a.id)) {
        loom_reply_error(call, "ERR The ID specified in XADD must be greater than 0-0");
        return;
    }
    if (stream_open(&s, call, 0)) return;
    if (!s.exists && a.only_existing) {
        loom_reply_null(call);
        return;
    }
    struct words words = {call->argv + a.id_at + 1, call->argc - a.id_at - 1};
    if (choose_id(&s, &a) || stream_append(&s, a.id, words)) return;
    int64_t n_trimmed = stream_trim(&s, &a.trim);
    if (n_trimmed < 0 || collection_commit_as(&s.data, LOOM_EVENT_STREAM, "xadd")) return;
    if (n_trimmed) loom_key_notify(call, 0, LOOM_EVENT_STREAM, "xtrim");
    stream_id_reply(call, a.id);
}

static void run_xtrim(struct loom_call *call)
{
    struct addition a = {0};
    struct stream s;
    if (parse_addition(call, false, &a) || stream_open(&s, call, 0)) return;
    int64_t removed = stream_trim(&s, &a.trim);
    if (removed < 0 || collection_commit(&s.data)) return;
    if (removed) loom_key_notify(call, 0, LOOM_EVENT_STREAM, "xtrim");
    loom_reply_int(call, removed);
}

/* ---- XDEL, XSETID --------------------------------------------------------------------------- */

static void run_xdel(struct loom_call *call)
{
    struct stream s;
    struct stream_id id;
    int64_t removed = 0;
    if (stream_open(&s, call, 0)) return;
    for (uint32_t arg = 2; s.exists && arg < call->argc; arg++)
        if (stream_id_argument(call, arg, &id)) return;
    for (uint32_t arg = 2; s.exists && arg < call->argc; arg++) {
        int rc = stream_id_argument(call, arg, &id);
        if (rc || (rc = stream_delete(&s, id)) < 0) return;
        removed += rc;
    }
    if (!collection_commit_as(&s.data, LOOM_EVENT_STREAM, "xdel")) loom_reply_int(call, removed);
}

static int parse_setid(struct loom_call *call, struct stream_id *ret_last, int64_t *ret_added,
                       struct stream_id *ret_max_deleted)
{
    if (stream_id_argument(call, 2, ret_last)) return LOOM_E_INVALID;
    for (uint32_t arg = 3; arg < call->argc; arg += 2) {
        bool more = arg + 1 < call->argc;
        if (more && loom_slice_is(call->argv[arg], "entriesadded")) {
            if (loom_parse_int(call, call->argv[arg + 1], ret_added)) return LOOM_E_INVALID;
            if (*ret_added < 0) return loom_reply_error(call, "ERR entries_added must be positive");
        } else if (more && loom_slice_is(call->argv[arg], "maxdeletedid")) {
            if (stream_id_argument(call, arg + 1, ret_max_deleted)) return LOOM_E_INVALID;
            if (stream_id_compare(*ret_last, *ret_max_deleted) < 0)
                return loom_reply_error(call, "ERR The ID specified in XSETID is smaller than the "
                                              "provided max_deleted_entry_id");
        } else {
            return loom_reply_syntax_error(call);
        }
    }
    return 0;
}

static void run_xsetid(struct loom_call *call)
{
    struct stream_id last, max_deleted = ID_ZERO;
    int64_t added = -1;
    struct stream s;
    const char *error = NULL;
    if (parse_setid(call, &last, &added, &max_deleted) || stream_open(&s, call, 0)) return;
    if (!s.exists) error = "no such key";
    else if (stream_id_compare(last, s.header.max_deleted) < 0)
        error = "The ID specified in XSETID is smaller than current max_deleted_entry_id";
    else if (stream_id_compare(last, stream_edge(&s, true)) < 0)
        error = "The ID specified in XSETID is smaller than the target stream top item";
    else if (added >= 0 && (uint64_t)added < s.header.length)
        error = "The entries_added specified in XSETID is smaller than the target stream length";
    if (error) {
        loom_reply_error(call, "ERR %s", error);
        return;
    }
    s.header.last = last;
    if (added >= 0) s.header.added = (uint64_t)added;
    if (!stream_id_is_zero(max_deleted)) s.header.max_deleted = max_deleted;
    if (!stream_save(&s) && !collection_commit_as(&s.data, LOOM_EVENT_STREAM, "xsetid"))
        loom_reply_ok(call);
}

/* ---- XLEN, XRANGE --------------------------------------------------------------------------- */

static void run_xlen(struct loom_call *call)
{
    struct stream s;
    if (!stream_open(&s, call, 0)) loom_reply_int(call, (int64_t)s.header.length);
}

static void reply_range(struct loom_call *call, bool reverse)
{
    struct stream_id start, end;
    struct stream s;
    struct walk walk;
    int64_t max_count = INT64_MAX;
    if (stream_id_argument_range(call, reverse ? 3 : 2, reverse ? 2 : 3, &start, &end)) return;
    for (uint32_t arg = 4; arg < call->argc; arg += 2) {
        if (arg + 1 == call->argc || !loom_slice_is(call->argv[arg], "count")) {
            loom_reply_syntax_error(call);
            return;
        }
        if (loom_parse_int(call, call->argv[arg + 1], &max_count)) return;
    }
    if (stream_open(&s, call, 0)) return;
    if (s.exists && max_count <= 0) {
        loom_reply_null_array(call);
        return;
    }
    stream_walk_begin(&walk, &s, start, end, reverse);
    stream_walk_reply(call, &walk, (uint64_t)max_count);
}

static void run_xrange(struct loom_call *call) { reply_range(call, false); }
static void run_xrevrange(struct loom_call *call) { reply_range(call, true); }

#define TRIMMING "MAXLEN|MINID [=|~] threshold [LIMIT count]"
#define REFERENCES "[KEEPREF|DELREF|ACKED]"
/* clang-format off */
const struct loom_command stream_entry_commands[] = {
    {.name = "xadd", .run = run_xadd, .arity = -5, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "5.0.0",
     .syntax = "key [NOMKSTREAM] " REFERENCES " [" TRIMMING "] "
               "*|id field value [field value ...]",
     .summary = "Appends an entry to a stream, and returns its ID.", LOOM_PERMS(LOOM_PERM_WRITE),
     .no_undo_argc = 5},
    {.name = "xtrim", .run = run_xtrim, .arity = -4, .keys = UPDATES, .since = "5.0.0",
     .syntax = "key " TRIMMING " " REFERENCES,
     .summary = "Removes the oldest entries of a stream, down to a length or a minimum ID.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xdel", .run = run_xdel, .arity = -3, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "5.0.0", .syntax = "key id [id ...]",
     .summary = "Deletes the entries with the given IDs from a stream.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xsetid", .run = run_xsetid, .arity = -3, .flags = LOOM_CMD_FAST,
     .growth = LOOM_GROWTH_BY_ARGS, .keys = UPDATES, .since = "5.0.0",
     .syntax = "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
     .summary = "Sets the last ID of a stream, and optionally its counters.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xlen", .run = run_xlen, .arity = 2, .flags = LOOM_CMD_FAST, .keys = READS,
     .since = "5.0.0", .syntax = "key",
     .summary = "Counts the entries of a stream.", LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "xrange", .run = run_xrange, .arity = -4, .keys = READS, .since = "5.0.0",
     .syntax = "key start end [COUNT count]",
     .summary = "Returns the entries of a stream between two IDs, oldest first."},
    {.name = "xrevrange", .run = run_xrevrange, .arity = -4, .keys = READS, .since = "5.0.0",
     .syntax = "key end start [COUNT count]",
     .summary = "Returns the entries of a stream between two IDs, newest first."},
    {0},
};
/* clang-format on */
