/* This file implements the markers and the reconnection that target.h describes. */
#include "tools/loomctl/transfer/target.h"

#include <inttypes.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "core/store/store.h"
#include "tools/loomctl/cli/print.h"

#define RECONNECT_TIMEOUT_NS 60000000000ull
#define RECONNECT_PAUSE_NS 100000000L
#define MARKER_PREFIX "loomctl:import:{"
#define MARKER_FORMAT MARKER_PREFIX "%u}"

struct target_group {
    uint64_t first_slot, last_slot;
    uint64_t db;
    uint64_t sequence; /* The value of the marker. A later import begins with a higher one. */
    char marker[40];
};

static struct target_group *group_at(const struct target *t, size_t i)
{
    return (struct target_group *)(void *)t->groups.at + i;
}

static size_t group_with_slot(const struct target *t, uint16_t slot)
{
    size_t i = 0;

    while (i + 1 < t->n_groups &&
           (slot < group_at(t, i)->first_slot || slot > group_at(t, i)->last_slot))
        i++;
    return i;
}

size_t target_group_of(const struct target *t, uint64_t db, struct loom_slice key)
{
    if (t->n_groups == 1) return 0;
    return group_with_slot(t, t->unsharded >> db & 1 ? STORE_UNSHARDED_SLOT(db)
                                                     : hash_slot(key.data, key.len));
}

/* ---- connections ----------------------------------------------------------------------------- */

static uint64_t integer_field(const redisReply *map, const char *name)
{
    const redisReply *value = link_field(map, name, REDIS_REPLY_INTEGER);

    return value != NULL ? (uint64_t)value->integer : 0;
}

/* ask_cluster_status() leaves *ret NULL for a standalone node. */
static int ask_cluster_status(struct target *t, redisReply **ret)
{
    uint64_t is_cluster = 0;
    int rc = link_ask_info(t->link, "cluster", "cluster_enabled", &is_cluster, t->error);

    if (rc == LOOM_E_IO) return rc;
    if (!is_cluster) return 0;
    return link_ask_for(t->link, REDIS_REPLY_ARRAY, WORDS("LOOM.CLUSTER", "STATUS"), ret, t->error);
}

/* connect_to_member() returns LOOM_E_STATE if no other attempt can succeed. */
static int connect_to_member(struct target *t, const struct link_address *address)
{
    redisReply *status = NULL;
    int rc = link_open(t->link, address->host, address->port, t->args->password, t->error);

    if (rc == 0) rc = link_prepare_bulk(t->link, t->error);
    if (rc == 0) rc = ask_cluster_status(t, &status);
    const redisReply *groups = link_field(status, "groups", REDIS_REPLY_ARRAY);

    if (rc == 0 && strcmp(PLAIN(sizeof t->cluster, link_text(status, "cluster")), t->cluster) != 0)
        rc = error_set(t->error, LOOM_E_IO, "%s is not a member of the same cluster",
                       t->link->where);
    /* A transaction that spanned the new groups may have run in part. */
    if (rc == 0 && groups != NULL && groups->elements != t->n_groups)
        rc = error_set(t->error, LOOM_E_STATE, "the Raft groups were split during the import");
    freeReplyObject(status);
    return rc;
}

int target_reconnect(struct target *t, uint64_t *since_ns)
{
    const struct link_address *addresses = (const void *)t->addresses.at;
    bool is_first = since_ns == NULL || *since_ns == 0;
    const uint64_t began_ns = is_first ? clock_monotonic_ns() : *since_ns;

    if (is_first && since_ns != NULL) {
        *since_ns = began_ns;
        fprintf(stderr, "reconnecting to the target: %s\n", t->error->text);
    }
    t->n_reconnects++;
    for (; clock_monotonic_ns() - began_ns < RECONNECT_TIMEOUT_NS; is_first = false) {
        link_close(t->link);
        if (!is_first) t->address = (t->address + 1) % (t->addresses.used / sizeof *addresses);
        nanosleep(&(struct timespec){0, RECONNECT_PAUSE_NS}, NULL);
        int rc = connect_to_member(t, &addresses[t->address]);

        if (rc == 0 || rc == LOOM_E_STATE) return rc;
    }
    t->is_given_up = true;
    t->error->code = LOOM_E_TIMEOUT;
    return error_wrap(t->error, "the target has been unavailable for a minute");
}

int target_ask(struct target *t, struct pipeline *pipeline)
{
    uint64_t since_ns = 0;
    int rc;

    do rc = pipeline_run(pipeline, t->link, t->error);
    while (rc == LOOM_E_IO && (rc = target_reconnect(t, &since_ns)) == 0);
    return rc;
}

/* ---- the groups ------------------------------------------------------------------------------ */

static int ask_unsharded(struct target *t)
{
    redisReply *settings = NULL;
    int rc = link_ask(t->link, WORDS("CONFIG", "GET", "database.*.sharded"), &settings, t->error);

    for (unsigned db = 0; rc == 0 && db < TARGET_DATABASES; db++) {
        char name[32];

        snprintf(name, sizeof name, "database.%u.sharded", db);
        t->unsharded |= (uint32_t)slice_is(link_text(settings, name), "false") << db;
    }
    freeReplyObject(settings);
    return rc;
}

int target_check_sources(struct link *link, struct error *error)
{
    redisReply *prefixes = NULL;
    int rc = link_ask(link, WORDS("CONFIG", "GET", "source.*.prefix"), &prefixes, error);

    for (size_t i = 1; rc == 0 && i < prefixes->elements; i += 2)
        if (prefixes->element[i]->len > 0)
            rc = error_set(error, LOOM_E_STATE,
                           "the target has a source, whose rows would mix with the new keys. Set "
                           "%s to an empty value until this command has finished",
                           PLAIN(80, bulk_of(prefixes->element[i - 1])));
    freeReplyObject(prefixes);
    return rc;
}

/* place_marker() uses the first database that has keys in the group, and the lowest hash tag. The
 * markers are therefore found again after a split. */
static void place_marker(const struct target *t, size_t i)
{
    struct target_group *group = group_at(t, i);

    for (group->db = 0; group->db < TARGET_DATABASES; group->db++) {
        unsigned n_tags = t->unsharded >> group->db & 1 ? 1 : 16 * HASH_SLOTS;

        for (unsigned tag = 0; tag < n_tags; tag++) {
            snprintf(group->marker, sizeof group->marker, MARKER_FORMAT, tag);
            if (target_group_of(t, group->db, WORD(group->marker)) == i) return;
        }
    }
}

int target_open(struct target *t, struct link *link, const struct ctl_args *args,
                struct error *error)
{
    redisReply *status = NULL;

    *t = (struct target){.link = link, .args = args, .error = error};
    int rc = ask_cluster_status(t, &status);
    const redisReply *groups = link_field(status, "groups", REDIS_REPLY_ARRAY);
    const redisReply *nodes = link_field(status, "nodes", REDIS_REPLY_ARRAY);

    print_plain(t->cluster, sizeof t->cluster, link_text(status, "cluster"));
    text_add_bytes(&t->addresses, &args->node, sizeof args->node);
    for (size_t i = 0; nodes != NULL && i < nodes->elements; i++) {
        struct link_address member = {.port = (uint16_t)integer_field(nodes->element[i], "port")};

        print_plain(member.host, sizeof member.host, link_text(nodes->element[i], "host"));
        text_add_bytes(&t->addresses, &member, sizeof member);
    }
    t->n_groups = groups != NULL && groups->elements > 1 ? groups->elements : 1;
    for (size_t i = 0; i < t->n_groups; i++) {
        const redisReply *about = t->n_groups > 1 ? groups->element[i] : NULL;
        const struct target_group group = {.first_slot = integer_field(about, "first_slot"),
                                           .last_slot = integer_field(about, "last_slot"),
                                           .sequence = clock_unix_ms() * 1000};

        text_add_bytes(&t->groups, &group, sizeof group);
    }
    freeReplyObject(status);
    if (t->groups.failed || t->addresses.failed)
        return error_set(error, LOOM_E_NOMEM, "out of memory");
    if (rc == 0 && t->n_groups > 1) rc = ask_unsharded(t);
    for (size_t i = 0; rc == 0 && i < t->n_groups; i++) place_marker(t, i);
    return rc;
}

void target_close(struct target *t)
{
    text_free(&t->groups);
    text_free(&t->addresses);
}

/* ---- markers --------------------------------------------------------------------------------- */

uint64_t target_marker_db(const struct target *t, size_t group) { return group_at(t, group)->db; }

int target_check_name(struct loom_slice word, struct error *error)
{
    if (!slice_begins(word, MARKER_PREFIX)) return 0;
    return error_set(error, LOOM_E_UNSUPPORTED,
                     "cannot import a key that begins with " MARKER_PREFIX
                     ", because loomctl reserves these names. Rename it on the source");
}

/* ask_markers() adds a SELECT and a command for each marker, and runs the pipeline. */
static int ask_markers(struct target *t, const char *command, struct pipeline *pipeline)
{
    for (size_t i = 0; i < t->n_groups; i++) {
        const struct target_group *group = group_at(t, i);
        const struct loom_slice words[] = {WORD(command), WORD(group->marker),
                                           DIGITS(group->sequence)};

        if (group->db == TARGET_DATABASES) continue;
        PIPELINE_ADD(pipeline, WORD("SELECT"), DIGITS(group->db));
        pipeline_add(pipeline, strcmp(command, "SET") == 0 ? 3 : 2, words);
    }
    return target_ask(t, pipeline);
}

int target_mark(struct target *t, struct pipeline *before) { return ask_markers(t, "SET", before); }

int target_unmark(struct target *t)
{
    struct pipeline pipeline = {0};
    int rc = ask_markers(t, "DEL", &pipeline);

    pipeline_clear(&pipeline);
    return rc;
}

int target_is_marked(struct target *t, bool *ret)
{
    struct pipeline pipeline = {0};
    int rc = ask_markers(t, "EXISTS", &pipeline);

    *ret = false;
    for (size_t i = 1; rc == 0 && i < pipeline.n_commands; i += 2)
        *ret |= pipeline_reply(&pipeline, i)->integer > 0;
    pipeline_clear(&pipeline);
    return rc;
}

/* One group always has the marker with the tag 0 in database 0. */
bool target_has_marker(struct link *link)
{
    redisReply *reply = NULL;
    char marker[40];

    snprintf(marker, sizeof marker, MARKER_FORMAT, 0u);
    bool exists = link_ask(link, WORDS("EXISTS", marker), &reply, &(struct error){0}) == 0 &&
                  reply->integer > 0;

    freeReplyObject(reply);
    return exists;
}

/* check_marker() sets *ret_has_run, which is NULL unless the outcome of a transaction is
 * unknown. */
static int check_marker(struct target *t, const struct target_group *group, const redisReply *reply,
                        bool *ret_has_run)
{
    uint64_t value = 0;

    if (reply->type == REDIS_REPLY_NIL && t->args->evict && ret_has_run == NULL) {
        t->has_missed_marker = true;
        return 0;
    }
    if (!bytes_to_u64(bulk_of(reply), &value)) value = 0;
    if (ret_has_run != NULL) *ret_has_run = value == group->sequence + 1;
    if (value == group->sequence || (ret_has_run != NULL && *ret_has_run)) return 0;
    if (value < group->sequence)
        return error_set(t->error, LOOM_E_STATE,
                         "the target has lost imported keys: the key %s is missing or outdated. A "
                         "node has lost its memory, or a client has flushed the database",
                         group->marker);
    t->is_given_up = true;
    return error_set(t->error, LOOM_E_STATE, "another import has started on the target");
}

int target_check(struct target *t)
{
    struct pipeline pipeline = {0};
    int rc = ask_markers(t, "GET", &pipeline);

    for (size_t i = 0, at = 1; rc == 0 && i < t->n_groups; i++) {
        if (group_at(t, i)->db == TARGET_DATABASES) continue;
        rc = check_marker(t, group_at(t, i), pipeline_reply(&pipeline, at), NULL);
        at += 2;
    }
    pipeline_clear(&pipeline);
    return rc;
}

/* ---- transactions ---------------------------------------------------------------------------- */

/* begin_transaction() waits for its replies. A delayed transaction thus cannot bring its own WATCH,
 * and no command runs outside a MULTI that was refused. */
static int begin_transaction(struct target *t, const struct target_group *group, bool *ret_has_run)
{
    const struct loom_slice marker = WORD(group->marker);
    struct pipeline pipeline = {0};

    PIPELINE_ADD(&pipeline, WORD("SELECT"), DIGITS(group->db));
    PIPELINE_ADD(&pipeline, WORD("WATCH"), marker);
    PIPELINE_ADD(&pipeline, WORD("GET"), marker);
    PIPELINE_ADD(&pipeline, WORD("MULTI"));
    PIPELINE_ADD(&pipeline, WORD("DEL"), marker); /* SWAPDB must not move the marker. */
    int rc = pipeline_run(&pipeline, t->link, t->error);

    if (rc == 0)
        rc =
            check_marker(t, group, pipeline_reply(&pipeline, pipeline.n_commands - 3), ret_has_run);
    /* If DISCARD fails, the next command finds the broken link. */
    if (rc != LOOM_E_IO && (rc != 0 || (ret_has_run != NULL && *ret_has_run))) {
        const unsigned refusal = t->link->refusal;

        link_run(t->link, WORDS("DISCARD"), &(struct error){0});
        t->link->refusal = refusal;
    }
    pipeline_clear(&pipeline);
    return rc;
}

/* check_executed() looks for errors inside the reply to EXEC, which begins with that to DEL. */
static int check_executed(struct target *t, struct pipeline *commands)
{
    const redisReply *replies = pipeline_reply(commands, commands->n_commands - 1);

    if (replies->elements == 0)
        return error_set(t->error, LOOM_E_IO, "a change of the leader has aborted a transaction");
    for (size_t i = 1; i < replies->elements; i++) {
        if (replies->element[i]->type != REDIS_REPLY_ERROR) continue;
        commands->refused = i - 1;
        return link_refused(t->link, replies->element[i], t->error);
    }
    return 0;
}

int target_commit(struct target *t, size_t i, struct pipeline *commands)
{
    struct target_group *group = group_at(t, i);
    uint64_t since_ns = 0;
    bool was_sent = false, has_run = false;
    int rc;

    PIPELINE_ADD(commands, WORD("SELECT"), DIGITS(group->db));
    PIPELINE_ADD(commands, WORD("SET"), WORD(group->marker), DIGITS(group->sequence + 1));
    PIPELINE_ADD(commands, WORD("EXEC"));
    do {
        commands->refused = commands->n_commands;
        rc = begin_transaction(t, group, was_sent ? &has_run : NULL);
        if (rc != 0 || has_run) continue;
        was_sent = true;
        rc = pipeline_run(commands, t->link, t->error);
        if (rc == 0) rc = check_executed(t, commands);
    } while (rc == LOOM_E_IO && (rc = target_reconnect(t, &since_ns)) == 0);
    if (rc == 0 && has_run)
        fputs("warning: a batch has run, but its replies were lost. Use --verify afterwards\n",
              stderr);
    group->sequence += rc == 0;
    return rc;
}
