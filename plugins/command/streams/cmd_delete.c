/* This file implements XDELEX and XACKDEL from Redis 8.2, which take consumer groups into account
 * when they delete entries, and the same options for trimming. */
#include "plugins/command/streams/group.h"

enum outcome { ENTRY_NOT_FOUND = -1, DELETED = 1, STILL_REFERENCED = 2 };

struct deletion {
    enum references references;
    uint32_t first, n; /* Index of the first ID argument, and number of IDs. */
    bool any;          /* True if at least one entry was deleted. */
};

bool stream_references_parse(struct loom_slice word, enum references *to)
{
    int which = slice_which(word, (const char *[]){"keepref", "delref", "acked", NULL});
    if (which < 0 || *to != REFERENCES_UNSET) return false;
    *to = (enum references)(KEEP_REFERENCES + which);
    return true;
}

static int parse_deletion(struct loom_call *call, uint32_t arg, struct deletion *ret)
{
    for (int64_t n; arg < call->argc; arg++) {
        struct loom_slice word = call->argv[arg];
        if (loom_slice_is(word, "ids") && arg + 1 < call->argc) {
            if (!slice_to_int(call->argv[++arg], &n) || n < 1)
                return loom_reply_error(call, "ERR Number of IDs must be a positive integer");
            if (n > call->argc - arg - 1)
                return loom_reply_error(
                    call, "ERR The `numids` parameter must match the number of arguments");
            ret->first = arg + 1;
            arg += ret->n = (uint32_t)n;
            continue;
        }
        if (!stream_references_parse(word, &ret->references)) return loom_reply_syntax_error(call);
    }
    return ret->n > 0 ? 0 : loom_reply_syntax_error(call);
}

/* An entry is kept if a consumer group has not acknowledged it. If a group has not even read it,
 * the same is true of all later entries. */
int stream_trim_if_acknowledged(struct stream *s, struct stream_id id)
{
    struct delivery delivery;
    struct cursor at;
    stream_list_seek(s, STREAM_RECORDS, GROUPS_LIST, &at);
    for (; stream_list_holds(&at, GROUPS_LIST); cursor_next(&at)) {
        struct group group = stream_group_at(&at);
        if (stream_id_compare(group.state.last, id) < 0) return TRIM_KEEP_REST;
        if (pending_find(s, &group, id, &delivery)) return TRIM_KEEP;
    }
    return TRIM_REMOVE;
}

/* The ID is removed from the pending entries of every group. The loop goes by rank, because each
 * removal invalidates the cursor. */
int stream_trim_unreference(struct stream *s, struct stream_id id)
{
    struct cursor at;
    uint64_t n = stream_list_seek(s, STREAM_RECORDS, GROUPS_LIST, &at);
    int rc = 0;
    for (uint64_t rank = at.rank; n > 0 && rc >= 0; n--, rank++) {
        collection_seek(&s->data, STREAM_RECORDS, rank, &at);
        struct group group = stream_group_at(&at);
        rc = pending_remove(s, &group, id);
    }
    return rc < 0 ? rc : TRIM_REMOVE;
}

/* delete_entry() handles one ID and stores its reply code in *ret. For XACKDEL, `group` is the
 * group that acknowledges the entry first. For XDELEX it is NULL. */
static int delete_entry(struct stream *s, struct deletion *d, const struct group *group,
                        struct stream_id id, enum outcome *ret)
{
    int rc = group ? pending_remove(s, group, id) : 1;
    *ret = ENTRY_NOT_FOUND;
    if (rc <= 0) return rc;
    if (d->references == ONLY_ACKNOWLEDGED && stream_trim_if_acknowledged(s, id) != TRIM_REMOVE) {
        *ret = STILL_REFERENCED;
        return 0;
    }
    if (d->references == DELETE_REFERENCES && (rc = stream_trim_unreference(s, id)) < 0) return rc;
    if ((rc = stream_delete(s, id)) < 0) return rc;
    d->any |= rc > 0;
    if (rc > 0 || group) *ret = DELETED;
    return 0;
}

static void delete_entries(struct loom_call *call, bool acknowledges)
{
    struct deletion d = {0};
    struct stream s;
    struct group group;
    struct stream_id id;
    if (stream_open(&s, call, 0) || parse_deletion(call, acknowledges ? 3 : 2, &d)) return;
    bool found = acknowledges ? stream_group_find(&s, call->argv[2], &group) : s.exists;
    for (uint32_t i = 0; found && i < d.n; i++)
        if (stream_id_argument(call, d.first + i, &id)) return;
    loom_reply_array(call, d.n);
    for (uint32_t i = 0; i < d.n; i++) {
        enum outcome outcome = ENTRY_NOT_FOUND;
        if (found && (stream_id_argument(call, d.first + i, &id) ||
                      delete_entry(&s, &d, acknowledges ? &group : NULL, id, &outcome)))
            return;
        loom_reply_int(call, outcome);
    }
    if (!collection_commit(&s.data) && d.any) loom_key_notify(call, 0, LOOM_EVENT_STREAM, "xdel");
}

static void run_xdelex(struct loom_call *call) { delete_entries(call, false); }
static void run_xackdel(struct loom_call *call) { delete_entries(call, true); }

#define IDS "[KEEPREF|DELREF|ACKED] IDS numids id [id ...]"
/* clang-format off */
const struct loom_command stream_delete_commands[] = {
    {.name = "xdelex", .run = run_xdelex, .arity = -5, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "8.2.0", .syntax = "key " IDS,
     .summary = "Deletes stream entries, with a choice of how to treat references from consumer "
                "groups.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {.name = "xackdel", .run = run_xackdel, .arity = -6, .flags = LOOM_CMD_FAST, .keys = UPDATES,
     .since = "8.2.0", .syntax = "key group " IDS,
     .summary = "Acknowledges stream entries for a consumer group, and deletes them as XDELEX "
                "does.",
     LOOM_PERMS(LOOM_PERM_WRITE)},
    {0},
};
/* clang-format on */
