/* This file implements the questions that source_state.h describes. */
#include "tools/loomctl/transfer/source_state.h"

#include <inttypes.h>
#include <unistd.h>

#define RELEASE_POLLS 100
#define RELEASE_PAUSE_US 50000

int source_state_database(struct link *link, uint64_t *ret, struct error *error)
{
    redisReply *reply = NULL;
    int rc = link_ask(link, WORDS("CONFIG", "GET", "source.state_database"), &reply, error);

    if (!bytes_to_u64(link_text(reply, "source.state_database"), ret)) *ret = SOURCE_STATE_NONE;
    freeReplyObject(reply);
    return rc;
}

static int add_node_state(struct link *link, struct source_state *state, struct error *error)
{
    redisReply *info = NULL;
    uint64_t n_pending = 0, n;
    int rc = link_ask_for(link, REDIS_REPLY_STRING, WORDS("INFO", "everything"), &info, error);

    for (struct loom_slice rest = rc == 0 ? bulk_of(info) : slice_of("", 0); rest.len > 0;) {
        struct loom_slice line = slice_cut(&rest, '\n'), name = slice_cut(&line, ':');

        if (!slice_take(&name, "source_") || !bytes_to_u64(slice_cut(&line, '\r'), &n)) continue;
        if (slice_is(name, "dead_letters_exist")) state->has_letters |= n > 0;
        if (slice_is(name, "stranded_writes") && n > state->n_stranded) state->n_stranded = n;
        if (slice_is(name, "stranded_writes") || memmem(name.data, name.len, "_backlog_keys", 13))
            n_pending += n;
    }
    if (n_pending > state->n_pending) state->n_pending = n_pending;
    freeReplyObject(info);
    return rc;
}

static void warn_unanswered(const struct error *error)
{
    fprintf(stderr, "warning: a node may have further writes of sources: %s\n", error->text);
}

struct source_state source_state_ask(struct link *link, const struct ctl_args *args)
{
    struct source_state state = {0};
    struct error error = {0};
    redisReply *members = NULL;
    uint64_t is_cluster = 0;

    link_ask_info(link, "cluster", "cluster_enabled", &is_cluster, &error);
    if (add_node_state(link, &state, &error) != 0 ||
        (is_cluster && link_ask(link, WORDS("LOOM.CLUSTER", "MEMBERS"), &members, &error) != 0))
        warn_unanswered(&error);
    for (size_t i = 0; members != NULL && i < members->elements; i++) {
        const redisReply *host = link_field(members->element[i], "host", REDIS_REPLY_STRING);
        const redisReply *port = link_field(members->element[i], "port", REDIS_REPLY_INTEGER);
        struct link member = {.tls = args->tls, .user = args->user};

        if (host == NULL || port == NULL ||
            slice_is(link_text(members->element[i], "state"), "removed"))
            continue;
        if (link_open(&member, host->str, (uint16_t)port->integer, args->password, &error) != 0 ||
            add_node_state(&member, &state, &error) != 0)
            warn_unanswered(&error);
        link_close(&member);
    }
    freeReplyObject(members);
    return state;
}

static bool is_size_refused(struct link *link, long long *ret_keys)
{
    struct error error = {0};
    redisReply *size = NULL;

    if (link_ask(link, WORDS("DBSIZE"), &size, &error) == 0) *ret_keys = size->integer;
    freeReplyObject(size);
    return link->refusal & REFUSAL_RESERVED_DATABASE;
}

int source_state_find(struct link *link, const struct ctl_args *args, bool is_target,
                      uint64_t *ret_db, bool *ret_is_reserved, struct error *error)
{
    struct source_state state = {0};
    long long n_keys = 0;
    char db[24];
    int rc = source_state_database(link, ret_db, error);

    *ret_is_reserved = false;
    if (rc != 0 || *ret_db == SOURCE_STATE_NONE) return rc;
    snprintf(db, sizeof db, "%" PRIu64, *ret_db);
    /* A user who may not select the database cannot use it either. */
    if (link_run(link, WORDS("SELECT", db), &(struct error){0}) != 0) return 0;
    bool is_refused = is_size_refused(link, &n_keys);

    /* Only the members that hold the state reserve the database while all sources are off. */
    if (is_refused || n_keys > 0) state = source_state_ask(link, args);
    bool has_writes = state.n_pending > 0 || state.has_letters;

    /* A target releases the database a moment after its last source or write has gone. */
    for (int n = 0; is_target && is_refused && !has_writes && n < RELEASE_POLLS; n++) {
        usleep(RELEASE_PAUSE_US);
        is_refused = is_size_refused(link, &n_keys);
    }
    *ret_is_reserved = is_refused || has_writes;
    if (has_writes && !is_target)
        fprintf(stderr,
                "warning: %s has pending writes or dead letters of sources, which are left out. "
                "Only loomctl backup includes them. See: loomctl source list\n",
                link->where);
    return link_run(link, WORDS("SELECT", "0"), error);
}
