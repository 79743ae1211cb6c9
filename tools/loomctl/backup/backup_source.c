/* This file chooses the sources of a backup and reads from them (backup_source.h). */
#include "tools/loomctl/backup/backup_source.h"

#include <inttypes.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "core/base/text.h"
#include "plugins/internal/wal/files/snapshot_private.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/progress_bar.h"

/* Size of each read request. The node serves one in a fraction of a millisecond. */
#define READ_BYTES "524288"
#define POLL_MS 100
#define STUCK_MS 600000 /* The backup fails if the snapshots make no progress for this long. */
#define RENEW_MS 10000  /* This is far below the lease of a pinned snapshot. */

static int source_failed(struct backup_source *source, int rc)
{
    source->is_failed |= rc != 0;
    return rc;
}

static int unexpected_from(struct backup_source *source, struct error *error)
{
    return source_failed(source, link_unexpected(source->link, "LOOM.BACKUP", error));
}

/* ---- choosing the sources -------------------------------------------------------------------- */

static bool is_voter_of(const redisReply *group, struct loom_slice name)
{
    const redisReply *voters = link_field(group, "voters", REDIS_REPLY_ARRAY);

    for (size_t i = 0; voters != NULL && i < voters->elements; i++)
        if (voters->element[i]->type == REDIS_REPLY_STRING &&
            slice_equal(bulk_of(voters->element[i]), name))
            return true;
    return slice_equal(link_text(group, "leader"), name);
}

static bool is_chosen(const struct backup_sources *sources, struct loom_slice name)
{
    for (uint32_t i = 0; i < sources->n; i++)
        if (slice_equal(slice_of_text(sources->all[i].name), name)) return true;
    return false;
}

static bool is_connected_node(const redisReply *member)
{
    return slice_is(link_text(member, "state"), "this node");
}

/* rank_member() returns 0 if the member cannot supply the group, and more for a better source.
 * Every source writes a snapshot of all its groups, so few sources are better than many. */
static unsigned rank_member(const struct backup_sources *sources, const redisReply *group,
                            const redisReply *member)
{
    struct loom_slice name = link_text(member, "name"), state = link_text(member, "state");
    unsigned n_failures = 0;

    if (!is_voter_of(group, name) || slice_is(state, "unreachable")) return 0;
    for (uint32_t i = 0; i < sources->n_failed; i++)
        n_failures += slice_equal(slice_of_text(sources->failed[i]), name);
    return 16 * (BACKUP_PIECES_MAX + 1 - n_failures) + 8 * is_connected_node(member) +
           4 * is_chosen(sources, name) + 2 * slice_is(state, "up") +
           slice_equal(link_text(group, "leader"), name);
}

static struct backup_source *add_source(struct backup_sources *sources, struct loom_slice name)
{
    struct backup_source *source = &sources->all[sources->n++];

    *source = (struct backup_source){.link = sources->link,
                                     .scope = sources->args->partial ? "PARTIAL" : NULL};
    snprintf(source->name, sizeof source->name, "%.*s", (int)name.len, name.data ? name.data : "");
    return source;
}

/* connect_source() also checks the cluster id. A member's address may lead to another cluster from
 * here, for example if loomctl reaches the first node through a tunnel. */
static int connect_source(struct backup_source *source, const struct ctl_args *args,
                          const redisReply *member, struct loom_slice cluster, struct error *error)
{
    const redisReply *host = link_field(member, "host", REDIS_REPLY_STRING);
    const redisReply *port = link_field(member, "port", REDIS_REPLY_INTEGER);
    redisReply *status = NULL;

    if (host == NULL || port == NULL) return unexpected_from(source, error);
    source->own = (struct link){.tls = args->tls, .user = args->user};
    source->link = &source->own;
    int rc = link_open(source->link, host->str, (uint16_t)port->integer, args->password, error);

    /* A refused password must not give the exit code for invalid usage. */
    if (rc != 0) return source_failed(source, error->code = LOOM_E_IO);
    rc = link_ask(source->link, WORDS("LOOM.CLUSTER", "STATUS"), &status, error);
    if (rc == 0 && !slice_equal(link_text(status, "cluster"), cluster))
        rc = error_set(error, LOOM_E_STATE,
                       "cluster id mismatch: %s belongs to another cluster. Run loomctl on a "
                       "machine that reaches the members at their own addresses",
                       source->link->where);
    freeReplyObject(status);
    return source_failed(source, rc);
}

/* choose_sources() skips a group that no reachable member holds. The caller reports its slots. */
static int choose_sources(struct backup_sources *sources, const redisReply *status,
                          struct error *error)
{
    const redisReply *members = link_field(status, "nodes", REDIS_REPLY_ARRAY);
    const redisReply *groups = link_field(status, "groups", REDIS_REPLY_ARRAY);
    int rc = 0;

    if (members == NULL || groups == NULL || groups->elements > BACKUP_PIECES_MAX)
        return link_unexpected(sources->link, "LOOM.CLUSTER STATUS", error);
    /* The connected node then gives the reason why there is no backup. */
    if (slice_is(link_text(status, "mode"), "cache")) return 0;
    for (size_t i = 0; rc == 0 && i < groups->elements; i++) {
        const redisReply *best = NULL;
        unsigned best_rank = 0;

        for (size_t k = 0; k < members->elements; k++) {
            unsigned rank = rank_member(sources, groups->element[i], members->element[k]);

            if (rank > best_rank) best = members->element[k], best_rank = rank;
        }
        if (best == NULL || is_chosen(sources, link_text(best, "name"))) continue;
        struct backup_source *source = add_source(sources, link_text(best, "name"));

        if (!is_connected_node(best))
            rc = connect_source(source, sources->args, best, link_text(status, "cluster"), error);
    }
    return rc;
}

/* ---- the snapshots --------------------------------------------------------------------------- */

static int ask_begin(struct backup_source *source, redisReply **ret, struct error *error)
{
    int rc = link_ask(source->link, WORDS("LOOM.BACKUP", "BEGIN", source->scope), ret, error);

    return source_failed(source, rc);
}

/* renew_leases() repeats BEGIN, which changes nothing else once the snapshot is ready. */
static int renew_leases(struct backup_sources *sources, struct error *error)
{
    int rc = interrupt_check(error);

    if (clock_monotonic_ns() - sources->renewed_ns < RENEW_MS * 1000000ull) return rc;
    sources->renewed_ns = clock_monotonic_ns();
    for (uint32_t i = 0; rc == 0 && i < sources->n; i++) {
        redisReply *reply = NULL;

        if (sources->all[i].ready != NULL) rc = ask_begin(&sources->all[i], &reply, error);
        freeReplyObject(reply);
    }
    return rc;
}

int backup_source_read(struct backup_sources *sources, struct backup_source *source,
                       const char *name, uint64_t offset, redisReply **ret, struct error *error)
{
    redisReply *chunk = NULL;
    char digits[24];
    int rc = renew_leases(sources, error);

    if (rc != 0) return rc;
    snprintf(digits, sizeof digits, "%" PRIu64, offset);
    rc = link_ask(source->link, WORDS("LOOM.BACKUP", "READ", name, digits, READ_BYTES), &chunk,
                  error);
    if (rc == 0 && (chunk->type != REDIS_REPLY_STRING || chunk->len == 0))
        rc = unexpected_from(source, error);
    if (rc == 0) *ret = chunk;
    else freeReplyObject(chunk);
    return source_failed(source, rc);
}

/* read_manifest() reads the last file in the reply to BEGIN. */
static int read_manifest(struct backup_sources *sources, struct backup_source *source,
                         struct error *error)
{
    const redisReply *files = link_field(source->ready, "files", REDIS_REPLY_ARRAY);
    const redisReply *pair = files && files->elements ? files->element[files->elements - 1] : NULL;
    struct text text = {0};
    uint64_t sequence;
    uint16_t group;
    int rc = 0;
    bool is_file =
        pair != NULL && pair->elements == 2 && pair->element[0]->type == REDIS_REPLY_STRING;
    bool has_valid_size = is_file && pair->element[1]->integer > 0 &&
                          pair->element[1]->integer <= SNAPSHOT_MANIFEST_MAX;

    if (!has_valid_size ||
        snapshot_name_parse(pair->element[0]->str, &sequence, &group) != SNAPSHOT_NAME_MANIFEST)
        return unexpected_from(source, error);
    const char *name = pair->element[0]->str;

    while (rc == 0 && text.used < (size_t)pair->element[1]->integer) {
        redisReply *chunk = NULL;

        rc = backup_source_read(sources, source, name, text.used, &chunk, error);
        if (rc == 0) text_add_bytes(&text, chunk->str, chunk->len);
        if (text.failed) rc = error_set(error, LOOM_E_NOMEM, "cannot read %s: out of memory", name);
        freeReplyObject(chunk);
    }
    if (rc == 0)
        rc = source_failed(source, snapshot_manifest_decode(slice_of(text.at, text.used), name,
                                                            sequence, &source->snapshot, error));
    text_free(&text);
    return rc;
}

/* poll_source() adds the progress of the source's snapshot to *sum_percent. */
static int poll_source(struct backup_sources *sources, struct backup_source *source,
                       uint64_t *sum_percent, struct error *error)
{
    redisReply *reply = NULL;
    int rc = source->ready == NULL ? ask_begin(source, &reply, error) : 0;

    if (rc != 0) return rc;
    if (reply != NULL && slice_is(link_text(reply, "state"), "ready")) {
        source->ready = reply;
        source->groups = link_field(reply, "groups", REDIS_REPLY_ARRAY);
        rc = read_manifest(sources, source, error);
    }
    if (source->ready != NULL) {
        *sum_percent += 100;
        return rc;
    }
    const redisReply *percent = link_field(reply, "percent", REDIS_REPLY_INTEGER);

    if (percent == NULL || percent->integer < 0) rc = unexpected_from(source, error);
    else *sum_percent += percent->integer < 100 ? (uint64_t)percent->integer : 99;
    freeReplyObject(reply);
    return rc;
}

static int wait_ready(struct backup_sources *sources, struct error *error)
{
    uint64_t moved_ns = clock_monotonic_ns(), last = 0;
    struct progress_bar progress;
    int rc = 0;

    progress_bar_begin(&progress, "waiting for the snapshot");
    while (rc == 0) {
        uint64_t sum = 0;

        for (uint32_t i = 0; rc == 0 && i < sources->n; i++)
            rc = poll_source(sources, &sources->all[i], &sum, error);
        if (rc != 0 || sum == 100u * sources->n) break;
        progress_bar_percent(&progress, (unsigned)(sum / sources->n));
        if (sum != last) moved_ns = clock_monotonic_ns();
        last = sum;
        rc = renew_leases(sources, error);
        for (uint32_t i = 0; rc == 0 && i < sources->n; i++)
            if (sources->all[i].ready == NULL &&
                clock_monotonic_ns() - moved_ns > STUCK_MS * 1000000ull)
                rc = error_set(error, LOOM_E_TIMEOUT,
                               "backup timed out: the snapshot on %s has made no progress for %d s",
                               sources->all[i].link->where, STUCK_MS / 1000);
        if (rc == 0) usleep(POLL_MS * 1000);
    }
    progress_bar_clear(&progress);
    return rc;
}

int backup_sources_open(struct backup_sources *sources, struct error *error)
{
    redisReply *status = NULL;
    int rc = 0;

    sources->renewed_ns = clock_monotonic_ns();
    if (!sources->args->partial)
        rc = link_ask(sources->link, WORDS("LOOM.CLUSTER", "STATUS"), &status, error);
    if (status != NULL) rc = choose_sources(sources, status, error);
    else if (rc == LOOM_E_INVALID) rc = 0;
    freeReplyObject(status);
    if (rc == 0 && sources->n == 0) add_source(sources, slice_of("", 0));
    return rc == 0 ? wait_ready(sources, error) : rc;
}

void backup_sources_close(struct backup_sources *sources)
{
    for (struct backup_source *s = sources->all; s < sources->all + sources->n; s++) {
        /* A failure is harmless, because a closed connection unpins the snapshot too. */
        if (s->link == sources->link)
            link_run(s->link, WORDS("LOOM.BACKUP", "END"), &(struct error){0});
        link_close(&s->own);
        if (s->is_failed && sources->n_failed < BACKUP_PIECES_MAX)
            memcpy(sources->failed[sources->n_failed++], s->name, sizeof s->name);
        freeReplyObject(s->ready);
        snapshot_found_free(&s->snapshot);
    }
    sources->n = 0;
}
