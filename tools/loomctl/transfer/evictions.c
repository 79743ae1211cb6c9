/* This file counts the evictions that a bulk write causes (see evictions.h). */
#include "tools/loomctl/transfer/evictions.h"

#include <inttypes.h>
#include <time.h>

#include "core/base/clock.h"

#define TRIES_MAX 100
#define PAUSE_NS 100000000L
#define SETTLE_NS 250000000L
#define SETTLE_ROUNDS_MAX 8
#define SKEW_MS 60000u /* The clocks of the nodes may differ by this much. */
#define RENEW_NS 1000000000u

/* ask_groups() waits for leaders, because the writes are retried during an election too. `operand`
 * may be NULL. If ret is not NULL, the reply must be a number. */
static int ask_groups(struct link *link, const char *command, const char *operand, uint64_t *ret,
                      struct error *error)
{
    const struct loom_slice words[] = {slice_of_text(command),
                                       slice_of_text(operand != NULL ? operand : "")};

    for (int n_tries = 1;; n_tries++) {
        redisReply *reply = NULL;
        int rc = link_send(link, operand != NULL ? 2 : 1, words, error);

        if (rc == 0) rc = link_receive_any(link, &reply, error);
        if (rc != 0) return rc;
        bool is_error = reply->type == REDIS_REPLY_ERROR;
        const unsigned refusal = refusal_of(reply);
        bool may_pass = (refusal & (REFUSAL_TRYAGAIN | REFUSAL_UNCERTAIN | REFUSAL_CLUSTERDOWN)) &&
                        !(refusal & REFUSAL_NEEDS_UPGRADE);

        if (is_error) rc = link_refused(link, reply, error);
        else if (ret != NULL && reply->type == REDIS_REPLY_INTEGER) *ret = (uint64_t)reply->integer;
        else if (ret != NULL) rc = link_unexpected(link, command, error);
        if (refusal & REFUSAL_TEMPORARY) rc = error->code = LOOM_E_IO;
        freeReplyObject(reply);
        if (!may_pass || n_tries == TRIES_MAX) return rc;
        nanosleep(&(struct timespec){0, PAUSE_NS}, NULL);
    }
}

static int ask_cluster_count(struct link *link, uint64_t *ret, struct error *error)
{
    return ask_groups(link, "LOOM.EVICTED", NULL, ret, error);
}

/* A node with several Raft groups may exceed its limit briefly, and evict after the last write.
 * ask_settled_count() therefore repeats the question until the count stops changing. */
static int ask_settled_count(struct link *link, uint64_t *ret, struct error *error)
{
    int rc = ask_cluster_count(link, ret, error);

    for (int i = 0; rc == 0 && i < SETTLE_ROUNDS_MAX; i++) {
        uint64_t previous = *ret;

        nanosleep(&(struct timespec){0, SETTLE_NS}, NULL);
        rc = ask_cluster_count(link, ret, error);
        if (*ret == previous) break;
    }
    return rc;
}

static int ask_node_count(struct link *link, uint64_t *ret, struct error *error)
{
    return link_ask_info(link, "stats", "evicted_keys", ret, error);
}

int evictions_begin(struct evictions *evictions, struct link *link, bool are_allowed,
                    struct error *error)
{
    uint64_t now_us = clock_unix_ms() * 1000;

    *evictions = (struct evictions){.are_allowed = are_allowed, .began_ns = clock_monotonic_ns()};
    link_ask_info(link, "server", "server_time_usec", &now_us, &(struct error){0});
    evictions->began_ms = now_us / 1000;
    /* Redis has only the counter in INFO. */
    if (ask_cluster_count(link, &evictions->n_before, error) == 0)
        evictions->scope = EVICTIONS_OF_CLUSTER;
    else if ((link->refusal & REFUSAL_UNKNOWN_COMMAND) &&
             ask_node_count(link, &evictions->n_before, error) == 0)
        evictions->scope = EVICTIONS_OF_NODE;
    else if (!are_allowed)
        return error_wrap(error, "cannot detect evictions, which only --evict allows");
    return 0;
}

int evictions_suspend(struct evictions *evictions, struct link *link, struct error *error)
{
    uint64_t now_ns = clock_monotonic_ns();

    if (evictions->are_allowed || evictions->scope != EVICTIONS_OF_CLUSTER ||
        now_ns - evictions->suspended_ns < RENEW_NS)
        return 0;
    if (ask_groups(link, "LOOM.RESTORING", "BEGIN", NULL, error) != 0)
        return error_wrap(error, "cannot prevent evictions, which only --evict allows");
    evictions->suspended_ns = now_ns;
    return 0;
}

int evictions_resume(struct evictions *evictions, struct link *link, struct error *error)
{
    if (evictions->suspended_ns == 0) return 0;
    int rc = ask_groups(link, "LOOM.RESTORING", "END", NULL, error);

    if (rc == 0) evictions->suspended_ns = 0;
    return rc;
}

void evictions_expect(struct evictions *evictions, uint64_t db, uint64_t until_ms)
{
    if (db < WALK_DATABASES && until_ms > evictions->began_ms)
        evictions->n_lasting[db][63 - __builtin_clzll(until_ms - evictions->began_ms)]++;
}

/* check_lasting() forgets the expected keys, because later commands may delete them. */
static int check_lasting(struct evictions *evictions, struct link *link, struct error *error)
{
    for (unsigned db = 0; db < WALK_DATABASES; db++) {
        uint64_t passed_ms = (clock_monotonic_ns() - evictions->began_ns) / 1000000 + SKEW_MS;
        uint64_t n_expected = 0, n = 0;
        char digits[12];

        for (int i = 64 - __builtin_clzll(passed_ms); i < 64; i++)
            n_expected += evictions->n_lasting[db][i];
        if (n_expected == 0) continue;
        snprintf(digits, sizeof digits, "%u", db);
        if (link_run(link, WORDS("SELECT", digits), error) != 0 ||
            ask_groups(link, "DBSIZE", NULL, &n, error) != 0) {
            /* A reserved database evicts nothing, and its pending writes leave it at once. */
            if (link->refusal & REFUSAL_RESERVED_DATABASE) continue;
            return error_wrap(error, "cannot count the written keys, which only --evict allows");
        }
        if (n < n_expected)
            return error_set(
                error, LOOM_E_NOSPACE,
                "keys are missing: database %u has %" PRIu64 " keys instead of at least %" PRIu64
                ". A client has deleted them, or a node in cache mode has stopped or joined. "
                "Repeat the command",
                db, n, n_expected);
    }
    memset(evictions->n_lasting, 0, sizeof evictions->n_lasting);
    return link_run(link, WORDS("SELECT", "0"), error);
}

int evictions_check(struct evictions *evictions, struct link *link, uint64_t n_written,
                    struct error *error)
{
    uint64_t n = 0;
    int rc = link_run(link, WORDS("SELECT", "0"), error); /* The last one may be reserved. */

    if (rc == 0) rc = evictions_resume(evictions, link, error);
    if (rc != 0) return rc;
    if (evictions->scope == EVICTIONS_OF_CLUSTER) rc = ask_settled_count(link, &n, error);
    if (evictions->scope == EVICTIONS_OF_NODE) rc = ask_node_count(link, &n, error);
    if (rc != 0)
        return error_wrap(error, "cannot check for evictions after writing %" PRIu64 " keys",
                          n_written);
    /* CONFIG RESETSTAT and a restart lower the counter. */
    evictions->n = n > evictions->n_before ? n - evictions->n_before : 0;
    if (evictions->are_allowed) return 0;
    if (evictions->n == 0) return check_lasting(evictions, link, error);
    return error_set(error, LOOM_E_NOSPACE,
                     "the target is too small: %" PRIu64 " keys were evicted from %s while %" PRIu64
                     " were written. Raise storage.max_memory or storage.max_items, or use "
                     "--evict to accept evictions",
                     evictions->n, link->where, n_written);
}

struct evictions_text evictions_suffix(const struct evictions *evictions)
{
    struct evictions_text suffix = {""};

    if (evictions->n > 0)
        snprintf(suffix.text, sizeof suffix.text, ", %" PRIu64 " evicted", evictions->n);
    return suffix;
}

json_t *evictions_json(const struct evictions *evictions, json_t *summary)
{
    if (evictions->n > 0) json_put(&summary, "evicted", json_of_u64(evictions->n));
    return summary;
}
