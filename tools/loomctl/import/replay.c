/* This file implements the replay of commands that replay.h describes. */
#include "tools/loomctl/import/replay.h"

#include <inttypes.h>
#include <stdlib.h>

#include "tools/loomctl/cli/print.h"

#define REPLAY_BATCH_WRITES 4096u
/* A batch grows to these sizes before it divides a transaction of the source. */
#define REPLAY_TRANSACTION_WRITES 100000u
#define REPLAY_TRANSACTION_BYTES (16u << 20)
#define REPLAY_KEY_SHOWN 80

struct replay_write {
    size_t at, bytes; /* The location of the command in replay->wire. */
    size_t group;
    uint64_t db, offset;
    char name[20], key[REPLAY_KEY_SHOWN];
    size_t name_bytes, key_bytes;
};

static size_t count_batch(const struct replay *r)
{
    return r->writes.used / sizeof(struct replay_write);
}

static char *describe_command(const struct replay *r, uint64_t db, uint64_t offset,
                              const struct loom_slice words[2], char at[FEED_ORIGIN_BYTES * 2])
{
    snprintf(at, FEED_ORIGIN_BYTES * 2,
             "%.150s%soffset %" PRIu64 ", %s \"%s\" in database %" PRIu64,
             r->file != NULL ? r->file : "", r->file != NULL ? ", " : "", offset,
             PLAIN(24, words[0]), PLAIN(REPLAY_KEY_SHOWN, words[1]), db);
    return at;
}
#define DESCRIBE_COMMAND(r, db, offset, ...)                                                       \
    describe_command(r, db, offset, (struct loom_slice[]){__VA_ARGS__},                            \
                     (char[FEED_ORIGIN_BYTES * 2]){0})

/* ---- batches --------------------------------------------------------------------------------- */

static int reconnect_feed(void *arg, uint64_t *since_ns)
{
    return target_reconnect(&((struct replay *)arg)->target, since_ns);
}

static int report_refusal(struct replay *r, const struct replay_write *write)
{
    struct error *error = r->feed->error;
    const unsigned refusal = r->target.link->refusal;

    if (refusal & REFUSAL_TRANSACTION_MAX)
        error_wrap(error, "raise server.transaction_max on the target for the import");
    else if (refusal & REFUSAL_OOM)
        error_wrap(error, "the target is too small. Raise its limit to at least the used_memory of "
                          "the source, or use --evict");
    if (refusal & REFUSAL_CROSSSLOT)
        error_wrap(error,
                   "its keys are in several Raft groups. Set sharded = false for the database");
    return error_wrap(error, "%s",
                      DESCRIBE_COMMAND(r, write->db, write->offset,
                                       slice_of(write->name, write->name_bytes),
                                       slice_of(write->key, write->key_bytes)));
}

/* These errors mean that nothing has run, and concern the transaction as a whole. */
static bool may_divide(const struct link *link)
{
    return link->refusal & (REFUSAL_ROLLED_BACK | REFUSAL_CROSSSLOT);
}

/* commit_writes() runs one group's writes. It halves a transaction that is too large or slow. */
static int commit_writes(struct replay *r, const struct replay_write *writes, size_t n)
{
    struct pipeline commands = {0};
    size_t culprit = 0;

    for (size_t i = 0; i < n; i++) {
        if (i == 0 || writes[i].db != writes[i - 1].db)
            PIPELINE_ADD(&commands, WORD("SELECT"), DIGITS(writes[i].db));
        pipeline_add_encoded(&commands, slice_of(r->wire.at + writes[i].at, writes[i].bytes));
    }
    int rc = target_commit(&r->target, writes->group, &commands);

    for (size_t i = 0, at = 0; i < n; i++) {
        at += i == 0 || writes[i].db != writes[i - 1].db;
        if (at++ == commands.refused) culprit = i;
    }
    pipeline_clear(&commands);
    if (rc != LOOM_E_INVALID) return rc;
    if (n == 1 || !may_divide(r->target.link)) return report_refusal(r, &writes[culprit]);
    rc = commit_writes(r, writes, n / 2);
    return rc != 0 ? rc : commit_writes(r, writes + n / 2, n - n / 2);
}

static int compare_writes(const void *left, const void *right)
{
    const struct replay_write *a = left, *b = right;

    if (a->group != b->group) return a->group < b->group ? -1 : 1;
    return (a->at > b->at) - (a->at < b->at);
}

int replay_send(struct replay *r)
{
    struct replay_write *writes = (void *)r->writes.at;
    const size_t n = count_batch(r);

    if (n == 0 || r->rc != 0) return r->rc;
    if (r->target.n_groups > 1) qsort(writes, n, sizeof *writes, compare_writes);
    for (size_t first = 0, end = 0; r->rc == 0 && first < n; first = end) {
        uint64_t since_ns = 0;

        while (end < n && writes[end].group == writes[first].group) end++;
        do r->rc = evictions_suspend(&r->feed->evictions, r->feed->link, r->feed->error);
        while (r->rc == LOOM_E_IO && (r->rc = target_reconnect(&r->target, &since_ns)) == 0);
        if (r->rc == 0) r->rc = commit_writes(r, writes + first, end - first);
    }
    r->writes.used = r->wire.used = 0;
    return r->rc;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* run_in_all_groups() runs a command that cannot be part of one group's transaction. */
static int run_in_all_groups(struct replay *r, const struct translated *command)
{
    struct pipeline pipeline = {0};
    int rc = replay_send(r);

    if (rc != 0) return rc;
    PIPELINE_ADD(&pipeline, WORD("SELECT"), DIGITS(r->db));
    pipeline_add(&pipeline, command->n_words, command->words);
    if (command->kind == TRANSLATED_FLUSH) {
        rc = target_check(&r->target);
        if (rc == 0) rc = target_mark(&r->target, &pipeline);
    } else {
        rc = target_ask(&r->target, &pipeline);
        if (rc == LOOM_E_INVALID && (r->target.link->refusal & REFUSAL_NO_LIBRARY)) rc = 0;
    }
    pipeline_clear(&pipeline);
    if (rc == 0) return 0;
    return r->rc =
               error_wrap(r->feed->error, "%s",
                          DESCRIBE_COMMAND(r, r->db, r->offset, command->words[0],
                                           command->n_words > 1 ? command->words[1] : WORD("")));
}

static int take_translated(void *arg, const struct translated *command)
{
    struct replay *r = arg;

    if (r->db >= TARGET_DATABASES)
        return error_set(r->feed->error, LOOM_E_UNSUPPORTED, "cannot import a database above 15");
    for (size_t i = 1; i < command->n_words; i++)
        if (target_check_name(command->words[i], r->feed->error) != 0) return LOOM_E_UNSUPPORTED;
    if (command->key > 0 && feed_check_database(r->feed, r->db) != 0) return LOOM_E_STATE;
    if (!r->has_begun) return 0;
    if (command->kind == TRANSLATED_FUNCTION ||
        (command->kind == TRANSLATED_FLUSH && r->target.n_groups > 1))
        return run_in_all_groups(r, command);
    const struct loom_slice name = command->words[0];
    const struct loom_slice key = command->key > 0 ? command->words[command->key] : WORD("");
    struct replay_write write = {.at = r->wire.used,
                                 .group = target_group_of(&r->target, r->db, key),
                                 .db = r->db,
                                 .offset = r->offset};

    write.name_bytes = name.len < sizeof write.name ? name.len : sizeof write.name;
    write.key_bytes = key.len < sizeof write.key ? key.len : sizeof write.key;
    memcpy(write.name, name.data, write.name_bytes);
    memcpy(write.key, key.data, write.key_bytes);
    resp_append(&r->wire, command->n_words, command->words);
    write.bytes = r->wire.used - write.at;
    text_add_bytes(&r->writes, &write, sizeof write);
    if (r->wire.failed || r->writes.failed)
        return error_set(r->feed->error, LOOM_E_NOMEM, "out of memory");
    if (count_batch(r) < REPLAY_TRANSACTION_WRITES && r->wire.used < REPLAY_TRANSACTION_BYTES)
        return 0;
    return replay_send(r);
}

static void print_warning_once(const struct replay *r, bool was, bool is, const char *text)
{
    if (was || !is || !r->has_begun) return;
    progress_bar_clear(r->feed->progress);
    fprintf(stderr, "warning: %s\n", text);
}

static int take_data_command(struct replay *r, const struct input_command *command)
{
    struct translation *t = &r->translation;
    const bool had_relative_times = t->has_relative_times, had_idempotence = t->has_idempotence;
    const bool had_doubt = t->doubtful != NULL;

    t->hold = &r->hold;
    t->emit = take_translated;
    t->arg = r;
    t->error = r->feed->error;
    int rc = translate_command(t, command->n_words, command->words);

    r->n_commands +=
        rc == 0 && !slice_is(command->words[0], "ping") && !slice_is(command->words[0], "replconf");
    print_warning_once(
        r, had_relative_times, t->has_relative_times,
        "the source has relative expiry times, which count from now, as on a replica");
    print_warning_once(r, had_idempotence, t->has_idempotence,
                       "the entries of XADD IDMP are imported without their idempotence IDs");
    if (!had_doubt && t->doubtful != NULL && r->has_begun) {
        progress_bar_clear(r->feed->progress);
        fprintf(stderr,
                "warning: %s can have another result than on the source. Use --verify afterwards\n",
                t->doubtful);
    }
    return rc;
}

/* undo_renames() returns the name that a command had before the directives rename-command in the
 * list, whose words have the form "name=new-name". A later directive may rename a new name. */
static struct loom_slice undo_renames(struct loom_slice list, struct loom_slice name)
{
    while (list.len > 0) {
        const char *space = memrchr(list.data, ' ', list.len);
        const size_t start = space != NULL ? (size_t)(space + 1 - list.data) : 0;
        struct loom_slice to = slice_of(list.data + start, list.len - start);
        const struct loom_slice from = slice_cut(&to, '=');

        if (to.len > 0 && slice_compare_nocase(to, name) == 0) name = from;
        list.len = start - (start > 0);
    }
    return name;
}

int replay_command(struct replay *r, struct input_command *command, uint64_t offset)
{
    if (r->renames == NULL && (r->renames = getenv("LOOMCTL_SOURCE_RENAMES")) == NULL)
        r->renames = "";
    command->words[0] = undo_renames(slice_of_text(r->renames), command->words[0]);
    const struct loom_slice name = command->words[0];
    const struct loom_slice first = command->n_words > 1 ? command->words[1] : WORD("");
    struct error *error = r->feed->error;
    int rc = 0;

    r->offset = offset;
    if (slice_is(name, "multi") && r->in_transaction)
        rc = error_set(error, LOOM_E_CORRUPT, "the previous transaction has no EXEC");
    else if (slice_is(name, "multi") || slice_is(name, "exec"))
        r->in_transaction = slice_is(name, "multi");
    else if (!slice_is(name, "select")) rc = take_data_command(r, command);
    else if (!bytes_to_u64(first, &r->db))
        rc = error_set(error, LOOM_E_CORRUPT, "expected the number of a database");
    if (r->rc != 0) return r->rc; /* An earlier command of the batch has failed. */
    if (rc == LOOM_E_UNSUPPORTED && r->feed->partial) {
        if (r->has_begun)
            feed_skip(r->feed, DESCRIBE_COMMAND(r, r->db, offset, name, first), error->text);
    } else if (rc != 0) {
        return error_wrap(error, "%s", DESCRIBE_COMMAND(r, r->db, offset, name, first));
    }
    bool is_full = count_batch(r) >= REPLAY_BATCH_WRITES || r->wire.used >= r->feed->batch_bytes;

    return is_full && !r->in_transaction ? replay_send(r) : 0;
}

/* ---- the beginning and the end --------------------------------------------------------------- */

int replay_begin(struct replay *r, const struct ctl_args *args)
{
    struct pipeline nothing = {0};
    bool was_marked = false;
    int rc = target_open(&r->target, r->feed->link, args, r->feed->error);

    if (rc == 0) rc = target_is_marked(&r->target, &was_marked);
    if (rc != 0) return rc;
    r->hold.has_keys = r->hold.has_fields = was_marked;
    r->translation.splits = r->target.n_groups > 1;
    r->has_begun = true;
    feed_attach(r->feed, reconnect_feed, r);
    for (size_t i = 0; i < r->target.n_groups; i++)
        evictions_expect(&r->feed->evictions, target_marker_db(&r->target, i), UINT64_MAX);
    rc = target_mark(&r->target, &nothing);
    pipeline_clear(&nothing);
    return rc;
}

int replay_check(struct replay *r)
{
    uint64_t since_ns = 0;
    int rc = feed_flush(r->feed);

    if (rc == 0) rc = target_check(&r->target);
    if (rc != 0) return rc;
    do rc = feed_check(r->feed);
    while (rc == LOOM_E_IO && (rc = target_reconnect(&r->target, &since_ns)) == 0);
    if (rc != 0 || !r->target.has_missed_marker || r->feed->evictions.n > 0) return rc;
    return error_set(r->feed->error, LOOM_E_STATE,
                     "the target has lost imported keys without evicting any. A node has lost its "
                     "memory, or a client has flushed the database");
}

/* end_after_failure() keeps the first error. The link may have outstanding replies. */
static void end_after_failure(struct replay *r)
{
    struct error *error = r->feed->error, first = *error;
    int rc = r->target.is_given_up ? LOOM_E_STATE : target_reconnect(&r->target, NULL);

    if (rc == 0) rc = hold_release(&r->hold, &r->target, error);
    if (rc == 0) rc = target_unmark(&r->target);
    *error = first;
    if (rc != 0)
        error_wrap(error, "no imported key expires until `loomctl import --finish` has run");
}

int replay_end(struct replay *r, int rc)
{
    if (r->has_begun && rc == 0) {
        rc = replay_send(r);
        if (rc == 0) rc = replay_check(r);
        if (rc == 0) rc = hold_release(&r->hold, &r->target, r->feed->error);
        if (rc == 0) rc = target_check(&r->target);
        if (rc == 0) rc = target_unmark(&r->target);
    }
    if (r->has_begun && rc != 0) end_after_failure(r);
    target_close(&r->target);
    translate_close(&r->translation);
    text_free(&r->hold.payload);
    text_free(&r->wire);
    text_free(&r->writes);
    return rc;
}

int replay_finish(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct target target = {0};
    int rc = link_prepare_bulk(link, error);

    if (rc == 0) rc = target_open(&target, link, args, error);
    if (rc == 0)
        rc = hold_release(&(struct hold){.has_keys = true, .has_fields = true}, &target, error);
    if (rc == 0) rc = target_unmark(&target);
    target_close(&target);
    if (rc != 0) return rc;
    return print_done(args->json, "All keys have their real expiry times. If an import was "
                                  "interrupted, the target lacks its later writes.");
}
