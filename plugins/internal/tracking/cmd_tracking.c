/* This file implements CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO. tracking.h defines the
 * terms. */
#include "core/base/mem.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn_requests.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/tracking/tracking.h"

/* Number of tracked keys that are removed before the lock is released for other threads. */
#define REMOVE_BATCH 1024u

/* ---- beginning and ending -------------------------------------------------------------------- */

static struct tracker *reader_of(const struct call *call)
{
    return call->session->tracks ? tracker_of(conn_of(call->session)) : NULL;
}

static void reader_stop(struct tracking *t, struct tracker *reader)
{
    pthread_mutex_lock(&t->lock);
    for (uint32_t n = 1; !LIST_EMPTY(&reader->interests); n++) {
        table_remove(t, LIST_FIRST(&reader->interests));
        if (n % REMOVE_BATCH != 0) continue;
        pthread_mutex_unlock(&t->lock);
        pthread_mutex_lock(&t->lock);
    }
    if (reader->mode != 0) {
        LIST_REMOVE(reader, of_readers);
        METRIC_ADD(t->n_readers, UINT64_MAX);
        tracking_observe(t);
    }
    reader->mode = 0;
    reader->is_broken = reader->caching = reader->caching_next = false;
    pthread_mutex_unlock(&t->lock);
    STORE_RELAXED(reader->conn->session.tracks, false);
}

void tracker_end(struct conn *conn, bool is_unlinked)
{
    struct tracking *t = tracking_of(conn->loop->server);
    struct tracker *tracker = tracker_of(conn);

    reader_stop(t, tracker);
    /* Keep the tracker while other clients can redirect to this connection. */
    if (!is_unlinked) return;
    pthread_mutex_lock(&t->lock);
    index_remove(&t->trackers, &tracker->node);
    invalidations_discard(t, tracker);
    pthread_mutex_unlock(&t->lock);
    client_set_data(conn, &tracker_ops, NULL);
    mem_free(MEM_CONN, tracker);
}

/* The state of a search for the target of REDIRECT, which needs a tracker too. */
struct search {
    struct tracking *t;
    uint64_t id;
    int rc; /* The result; LOOM_E_INVALID if no connection has that id. */
};

static void search_each(void *arg, struct conn *conn)
{
    struct search *search = arg;

    if (conn->session.id != search->id) return;
    pthread_mutex_lock(&search->t->lock);
    search->rc = tracker_get(search->t, conn) != NULL ? 0 : LOOM_E_NOMEM;
    pthread_mutex_unlock(&search->t->lock);
}

/* ---- TRACKING -------------------------------------------------------------------------------- */

struct tracking_options {
    uint32_t mode, n_prefixes;
    uint64_t redirect;
    struct loom_slice prefixes[PREFIXES_MAX];
};

static bool parse_redirect(struct call *call, uint32_t arg, struct tracking_options *options)
{
    struct search search = {tracking_of(server_of(call)), .rc = LOOM_E_INVALID};
    int64_t id;

    if (options->redirect != 0)
        return call_error(call, "A client can only redirect to a single other client");
    if (!call_i64(call, arg, &id)) return false;
    options->redirect = search.id = (uint64_t)id;
    conn_each(server_of(call), search_each, &search);
    if (search.rc == LOOM_E_INVALID)
        return call_error(call, "The client ID you want redirect to does not exist");
    return search.rc == 0 || call_failed(call, search.rc);
}

static bool parse_prefix(struct call *call, struct loom_slice prefix,
                         struct tracking_options *options)
{
    if (prefix.len > PREFIX_BYTES_MAX || options->n_prefixes == PREFIXES_MAX)
        return call_error(call,
                          "tracking prefix limit exceeded: a client can have at most %u prefixes "
                          "of at most %u bytes each",
                          PREFIXES_MAX, PREFIX_BYTES_MAX);
    options->prefixes[options->n_prefixes++] = prefix;
    return true;
}

static bool parse_options(struct call *call, struct tracking_options *options)
{
    for (uint32_t i = 3; i < call->argc; i++) {
        struct loom_slice word = call->argv[i];
        bool more = i + 1 < call->argc;

        if (slice_is(word, "bcast")) options->mode |= MODE_BCAST;
        else if (slice_is(word, "optin")) options->mode |= MODE_OPTIN;
        else if (slice_is(word, "optout")) options->mode |= MODE_OPTOUT;
        else if (slice_is(word, "noloop")) options->mode |= MODE_NOLOOP;
        else if (more && slice_is(word, "redirect")) {
            if (!parse_redirect(call, ++i, options)) return false;
        } else if (more && slice_is(word, "prefix")) {
            if (!parse_prefix(call, call->argv[++i], options)) return false;
        } else {
            return call_syntax_error(call);
        }
    }
    return true;
}

/* options_conflict() returns an error message if the options conflict with each other or with the
 * client's current mode `old`. Otherwise it returns NULL. */
static const char *options_conflict(const struct tracking_options *options, uint32_t old)
{
    uint32_t mode = options->mode, opts = MODE_OPTIN | MODE_OPTOUT;

    if (!(mode & MODE_BCAST) && options->n_prefixes > 0)
        return "PREFIX option requires BCAST mode to be enabled";
    if (old != 0 && ((old ^ mode) & MODE_BCAST))
        return "You can't switch BCAST mode on/off before disabling tracking for this client, and "
               "then re-enabling it with a different mode.";
    if ((mode & MODE_BCAST) && (mode & opts))
        return "OPTIN and OPTOUT are not compatible with BCAST";
    if ((mode & opts) == opts) return "You can't use both OPTIN and OPTOUT";
    if (((mode | old) & opts) == opts)
        return "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and "
               "then re-enabling it with a different mode.";
    return NULL;
}

static bool overlaps(struct call *call, struct loom_slice prefix, struct loom_slice other,
                     const char *which)
{
    if (memcmp(prefix.data, other.data, prefix.len < other.len ? prefix.len : other.len) != 0)
        return false;
    call_error(
        call,
        "Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not "
        "overlap.",
        CMD_SHOWN(prefix, 128), which, CMD_SHOWN(other, 128));
    return true;
}

/* prefixes_fit() checks that the new prefixes do not overlap and are within the limit, and replies
 * with an error otherwise. It needs no lock, because only the reader's own thread modifies its
 * prefixes. */
static bool prefixes_fit(struct call *call, struct tracking_options *options,
                         const struct tracker *reader)
{
    const struct interest *first = reader != NULL ? LIST_FIRST(&reader->interests) : NULL;
    uint32_t n = options->n_prefixes;

    for (uint32_t i = 0; i < options->n_prefixes; i++) {
        for (const struct interest *old = first; old != NULL; old = LIST_NEXT(old, of_reader)) {
            if (overlaps(call, options->prefixes[i], subject_name(old->subject), "an existing"))
                return false;
            n += i == 0;
        }
        for (uint32_t k = i + 1; k < options->n_prefixes; k++)
            if (overlaps(call, options->prefixes[i], options->prefixes[k], "another provided"))
                return false;
    }
    if (n > PREFIXES_MAX)
        call_error(call, "tracking prefix limit exceeded: a client can have at most %u prefixes",
                   PREFIXES_MAX);
    if (n == 0) options->prefixes[options->n_prefixes++] = slice_of("", 0);
    return n <= PREFIXES_MAX;
}

/* reader_begin() enables tracking, or changes its options. On failure, none of the new prefixes is
 * added. */
static int reader_begin(struct tracking *t, struct conn *conn,
                        const struct tracking_options *options)
{
    pthread_mutex_lock(&conn->loop->conns_lock);
    pthread_mutex_lock(&t->lock);
    struct tracker *reader = tracker_get(t, conn);
    const struct interest *newest = reader != NULL ? LIST_FIRST(&reader->interests) : NULL;
    int rc = reader != NULL ? 0 : LOOM_E_NOMEM;

    pthread_mutex_unlock(&conn->loop->conns_lock);
    for (uint32_t i = 0; rc == 0 && i < options->n_prefixes; i++)
        rc = table_add(t, reader, options->prefixes[i], true);
    while (rc != 0 && reader != NULL && LIST_FIRST(&reader->interests) != newest)
        table_remove(t, LIST_FIRST(&reader->interests));
    if (rc == 0) {
        if (reader->mode == 0) LIST_INSERT_HEAD(&t->readers, reader, of_readers);
        METRIC_ADD(t->n_readers, reader->mode == 0);
        reader->mode = options->mode;
        reader->redirect = options->redirect;
        reader->is_broken = false;
        STORE_RELAXED(conn->session.redirect, options->redirect);
        STORE_RELAXED(conn->session.tracks, true);
        tracking_observe(t);
    }
    pthread_mutex_unlock(&t->lock);
    return rc;
}

/* may_begin() returns true if tracking can be enabled now. In a cluster, the first reader of a node
 * waits briefly for the node's lease, because otherwise its first reads would be invalidated
 * immediately. If the result is false, the call has been postponed or answered with an error. */
static bool may_begin(struct tracking *t, struct call *call)
{
    struct cluster *cluster = t->server->cluster;

    if (cluster == NULL) return true;
    if (!t->server->broadcast->is_formed(cluster)) {
        reply_error(call->reply, "TRYAGAIN cannot enable tracking yet: the cluster has not formed");
        return false;
    }
    pthread_mutex_lock(&t->lock);
    bool may = nodes_request_lease(t);

    pthread_mutex_unlock(&t->lock);
    return may || !requests_postpone(call);
}

static void run_tracking(struct call *call)
{
    struct tracking *t = tracking_of(server_of(call));
    struct tracker *reader = reader_of(call);
    struct tracking_options options = {.mode = MODE_ON};
    const char *conflict;
    int rc;

    if (!parse_options(call, &options)) return;
    if (slice_is(call->argv[2], "off")) {
        if (reader != NULL) reader_stop(t, reader);
        reply_ok(call->reply);
    } else if (!slice_is(call->argv[2], "on")) {
        call_syntax_error(call);
    } else if ((conflict = options_conflict(&options, reader != NULL ? reader->mode : 0)) != NULL) {
        call_error(call, "%s", conflict);
    } else if ((!(options.mode & MODE_BCAST) || prefixes_fit(call, &options, reader)) &&
               may_begin(t, call)) {
        rc = reader_begin(t, conn_of(call->session), &options);
        if (rc == LOOM_E_LIMIT)
            call_error(call, "cannot add the tracking prefix: prefixes have filled the tracking "
                             "table. Raise tracking.max_memory");
        else if (rc != 0) call_failed(call, rc);
        else reply_ok(call->reply);
    }
}

/* ---- CACHING, GETREDIR and TRACKINGINFO ------------------------------------------------------ */

static void run_caching(struct call *call)
{
    struct tracker *reader = reader_of(call);
    bool yes = slice_is(call->argv[2], "yes");

    if (reader == NULL) {
        call_error(call, "CLIENT CACHING can be called only when the client is in tracking mode "
                         "with OPTIN or OPTOUT mode enabled");
    } else if (!yes && !slice_is(call->argv[2], "no")) {
        call_syntax_error(call);
    } else if (!(reader->mode & (yes ? MODE_OPTIN : MODE_OPTOUT))) {
        call_error(call, "CLIENT CACHING %s is only valid when tracking is enabled in %s mode.",
                   yes ? "YES" : "NO", yes ? "OPTIN" : "OPTOUT");
    } else {
        *(reader->in_exec ? &reader->caching : &reader->caching_next) = true;
        reply_ok(call->reply);
    }
}

static int64_t redirect_of(const struct tracker *reader)
{
    return reader != NULL ? (int64_t)reader->redirect : -1;
}

static void run_getredir(struct call *call)
{
    reply_int(call->reply, redirect_of(reader_of(call)));
}

static void reply_flags(struct reply *reply, const struct tracker *reader)
{
    uint32_t mode = reader != NULL ? reader->mode : 0;
    const char *flags[6] = {mode != 0 ? "on" : "off"};
    size_t n = 1;

    if (mode & MODE_BCAST) flags[n++] = "bcast";
    if (mode & (MODE_OPTIN | MODE_OPTOUT)) flags[n++] = mode & MODE_OPTIN ? "optin" : "optout";
    if (mode != 0 && reader->caching_next)
        flags[n++] = mode & MODE_OPTIN ? "caching-yes" : "caching-no";
    if (mode & MODE_NOLOOP) flags[n++] = "noloop";
    if (mode != 0 && reader->is_broken) flags[n++] = "broken_redirect";
    reply_set(reply, n);
    for (size_t i = 0; i < n; i++) reply_text(reply, flags[i]);
}

static void run_trackinginfo(struct call *call)
{
    struct tracking *t = tracking_of(server_of(call));
    const struct tracker *reader = reader_of(call);
    struct reply *reply = call->reply;
    const struct interest *each = NULL;
    uint64_t n = 0;

    reply_map(reply, 3);
    reply_text(reply, "flags");
    pthread_mutex_lock(&t->lock);
    reply_flags(reply, reader);
    pthread_mutex_unlock(&t->lock);
    reply_pair_int(reply, "redirect", redirect_of(reader));
    reply_text(reply, "prefixes");
    size_t header_offset = reply_later(reply);

    if (reader != NULL && (reader->mode & MODE_BCAST)) each = LIST_FIRST(&reader->interests);
    for (; each != NULL; each = LIST_NEXT(each, of_reader), n++)
        reply_bulk(reply, each->subject->name, each->subject->bytes);
    reply_array_at(reply, header_offset, n);
}

#define SUBCOMMAND(name, run, arity, flags, since, syntax, summary)                                \
    CMD_DEF("client|" name, run, arity, COMMAND_LOADING | (flags), "connection", since, syntax,    \
            summary)

const struct command command_defs_tracking[] = {
    SUBCOMMAND(
        "caching", run_caching, 3, COMMAND_MODIFIER, "6.0.0", "<YES | NO>",
        "Controls whether the keys of the next command are tracked in OPTIN or OPTOUT mode."),
    SUBCOMMAND("getredir", run_getredir, 2, 0, "6.0.0", "",
               "Returns the id of the client that receives this connection's invalidations, 0 "
               "without redirection, or -1 if tracking is off."),
    SUBCOMMAND(
        "tracking", run_tracking, -3, COMMAND_NO_MULTI, "6.0.0",
        "<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] "
        "[OPTOUT] [NOLOOP]",
        "Enables or disables invalidation messages for client-side caching, for writes on any "
        "node."),
    SUBCOMMAND("trackinginfo", run_trackinginfo, 2, 0, "6.2.0", "",
               "Returns the tracking settings of this connection."),
    CMD_END,
};
