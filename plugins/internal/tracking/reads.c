/* This file determines which keys a tracking client's commands read, and tracks them.
 *
 * A key is tracked before it is read, wherever the read runs, so no write can be missed between the
 * two. On an in-memory node, the commands in EXEC and in scripts are tracked as they run. With a
 * WAL they run later or on another node, so the keys of a transaction's reads and a script's KEYS
 * are tracked in advance. The node that runs the script reports each key that it reads, ahead of
 * any later invalidation. */
#include "core/command/transaction.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/tracking/tracking.h"

/* The tracking client for which this thread is running a command, unless that is a request. */
static thread_local struct tracker *running;

static bool should_track(const struct tracker *reader)
{
    if (reader->mode & MODE_OPTIN) return reader->caching;
    return !(reader->mode & MODE_BCAST) && !((reader->mode & MODE_OPTOUT) && reader->caching);
}

static void keys_track(struct tracker *reader, const struct command *def, uint32_t argc,
                       const struct loom_slice *argv)
{
    struct tracking *t = tracking_of(reader->conn->loop->server);
    struct key_positions positions;

    if (!command_key_positions(def, argc, argv, &positions) || positions.n == 0) return;
    reader->has_reads = true;
    pthread_mutex_lock(&t->lock);
    bool has_lease = nodes_check_lease(t);

    for (uint32_t i = 0; i < positions.n; i++) {
        struct loom_slice key = argv[key_positions_at(&positions, i)];

        if (key.len > STORE_KEY_MAX) continue;
        if (!has_lease || (should_track(reader) && table_add(t, reader, key, false) != 0))
            /* The key cannot be tracked, so invalidate it right after the reply. */
            invalidation_add(t, reader, &key, 0, true);
        table_trim(t, TRIM_PER_KEY);
    }
    invalidations_wake(t);
    pthread_mutex_unlock(&t->lock);
}

/* script_track() prepares for the keys that a script will read later or on another node. */
static void script_track(struct tracker *reader)
{
    reader->has_reads = true;
    if (should_track(reader)) STORE_RELAXED(reader->tracks_scripts, true);
}

static void report_script_reads(const struct call *call)
{
    struct tracking *t = tracking_of(server_of(call));

    pthread_mutex_lock(&t->lock);
    for (uint32_t i = 0; i < call->n_keys; i++) {
        const struct loom_slice key = slice_of(call->keys[i].key.at, call->keys[i].key.bytes);

        if (store_writer.node == 0) nodes_track_read(t, store_writer.client, key);
        else nodes_send_read(t, key);
    }
    invalidations_wake(t);
    pthread_mutex_unlock(&t->lock);
}

static void transaction_track(struct tracker *reader, const struct transaction *transaction)
{
    for (const struct queued *q = transaction->first; q != NULL; q = q->next) {
        if (strcmp(q->command->name, "client|caching") == 0) reader->caching = true;
        if (q->command->flags & COMMAND_SCRIPT) script_track(reader);
        if (q->command->flags & (COMMAND_READ | COMMAND_SCRIPT))
            keys_track(reader, q->command, q->argc, q->argv);
    }
}

/* A read that misses the key of a source arrives again after the load, possibly after later reads.
 * The load invalidates the key, so CLIENT CACHING YES must also apply to that repetition. */
static void repeat_opt_in(struct tracker *reader, const struct call *call)
{
    if (!(reader->mode & MODE_OPTIN) || call->argc < 2 ||
        !(filters_enabled(&call->executor->filters) & call->executor->filters.reviewing))
        return;
    uint64_t hash =
        hash_key(call->argv[1].data, call->argv[1].len, 0, command_index(call->command));

    if (reader->caching) reader->opted_in = hash;
    else reader->caching = hash == reader->opted_in;
}

static bool reads_arrived(struct call *call, bool is_retry)
{
    const struct command *def = call->command;
    const struct session *session = call->session;
    struct tracker *reader = session->tracks ? tracker_of(conn_of(call->session)) : NULL;
    bool is_logged = server_of(call)->request_ops != NULL, in_multi = session_in_multi(session);

    running = reader;
    if (reader == NULL) return true;
    /* A request that has waited for memory arrives again after the later reads of its pipeline. */
    if (is_retry && (reader->mode & MODE_OPTIN)) reader->caching |= reader->has_pending_opt_in;
    reader->in_exec = call_ends_multi(call);
    if (reader->in_exec && is_logged) transaction_track(reader, session->transaction);
    if (in_multi) return true;
    if (!is_retry && strncmp(def->name, "client|", 7) != 0) {
        reader->caching = reader->caching_next;
        reader->caching_next = false;
        repeat_opt_in(reader, call);
        if (reader->caching || session->waiting == SESSION_CLEAR)
            reader->has_pending_opt_in = reader->caching;
    }
    if ((def->flags & COMMAND_SCRIPT) && is_logged) script_track(reader);
    if (def->flags & COMMAND_SCRIPT ? is_logged : (def->flags & COMMAND_READ) != 0)
        keys_track(reader, def, call->argc, call->argv);
    return true;
}

static void reads_nested(const struct call *call)
{
    if ((call->command->flags & (COMMAND_READ | COMMAND_SCRIPT)) != COMMAND_READ) return;
    if (store_writer.answers) {
        if (store_writer.tracks && call->is_from_script) report_script_reads(call);
    } else if (running != NULL && running->mode != 0) {
        keys_track(running, call->command, call->argc, call->argv);
    }
}

static void reads_served(struct session *session)
{
    running = NULL;
    invalidations_append(conn_of(session));
}

const struct command_filter reads_filter = {
    .before = reads_arrived, .nested = reads_nested, .served = reads_served};
