/* This file implements `loomctl source list`, `source retry` and `source discard`.
 *
 * A key can have only one pending write. The letters are therefore retried in the order of their
 * versions, in batches with distinct keys, and each batch leaves the backlog before the next one
 * enters it. A node adds a dead letter before it removes the pending write, so a write that has
 * left the backlog without a new letter has not failed. */
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/base/clock.h"
#include "plugins/internal/common/source_state_type.h"
#include "tools/loomctl/cli/confirm.h"
#include "tools/loomctl/cli/interrupt.h"
#include "tools/loomctl/cli/progress_bar.h"
#include "tools/loomctl/cli/text_table.h"
#include "tools/loomctl/client/pipeline.h"
#include "tools/loomctl/commands.h"
#include "tools/loomctl/transfer/source_state.h"

#define LETTERS_PER_PAGE "16" /* A letter contains its value, which may be large. */
#define LETTERS_PER_BATCH 64u
#define LETTERS_PER_TABLE 1024u
#define LETTER_ID_BYTES 48
#define LETTERS_WAIT_MS 30000u
#define LETTERS_POLL_US 5000

struct letter {
    char id[LETTER_ID_BYTES];
    struct text record;
    uint64_t version;
    bool is_requeued, has_returned;
};

struct letters {
    struct link *link;
    const struct ctl_args *args;
    struct error *error;
    const char *source; /* If this is not NULL, the letters of other sources are skipped. */
    bool is_sealed;     /* If this is false, any stream with the name belongs to an application. */
    bool discards;
    struct text all; /* An array of struct letter. */
    size_t n, n_requeued, n_settled, n_returned, n_discarded;
    struct error refusal; /* The first error reply to LOOM.REQUEUE. */
    struct text_table table;
    struct progress_bar progress;
};

static struct letter *letter_at(const struct letters *l, size_t i)
{
    return (struct letter *)(void *)l->all.at + i;
}

/* ---- reading the stream ---------------------------------------------------------------------- */

static int letters_open(struct letters *l)
{
    uint64_t db = 0;
    char digits[24];
    redisReply *type = NULL;
    int rc = link_prepare_bulk(l->link, l->error);

    if (rc == 0) rc = source_state_database(l->link, &db, l->error);
    if (rc == 0 && db == SOURCE_STATE_NONE)
        rc = error_set(l->error, LOOM_E_STATE, "%s does not have the plugin sources. Enable it",
                       l->link->where);
    snprintf(digits, sizeof digits, "%" PRIu64, db);
    if (rc == 0) rc = link_run(l->link, WORDS("SELECT", digits), l->error);
    if (rc == 0) rc = link_ask(l->link, WORDS("TYPE", SOURCE_STATE_SEAL), &type, l->error);
    l->is_sealed = rc == 0 && slice_equal_text(bulk_of(type), SOURCE_STATE_TYPE);
    freeReplyObject(type);
    return rc;
}

static int letters_close(struct letters *l, int rc)
{
    for (size_t i = 0; i < l->n; i++) text_free(&letter_at(l, i)->record);
    text_free(&l->all);
    return rc;
}

static int letters_ask(struct letters *l, const char *const *words, redisReply **ret)
{
    int rc = link_ask_for(l->link, REDIS_REPLY_ARRAY, words, ret, l->error);

    for (size_t i = 0; rc == 0 && i < (*ret)->elements; i++)
        if ((*ret)->element[i]->elements != 2) rc = link_unexpected(l->link, words[0], l->error);
    return rc;
}

typedef int letter_visit(struct letters *l, const char *id, const redisReply *fields);

/* letters_each() visits the letters that exist when it begins. */
static int letters_each(struct letters *l, letter_visit *visit)
{
    char from[LETTER_ID_BYTES] = "-";
    redisReply *last = NULL;

    if (!l->is_sealed) return 0;
    int rc =
        letters_ask(l, WORDS("XREVRANGE", SOURCE_STATE_LETTERS, "+", "-", "COUNT", "1"), &last);

    for (bool has_more = rc == 0 && last->elements > 0; has_more;) {
        const char *to = PLAIN(LETTER_ID_BYTES, bulk_of(last->element[0]->element[0]));
        redisReply *page = NULL;

        rc = letters_ask(
            l, WORDS("XRANGE", SOURCE_STATE_LETTERS, from, to, "COUNT", LETTERS_PER_PAGE), &page);
        for (size_t i = 0; rc == 0 && i < page->elements; i++) {
            const redisReply *fields = page->element[i]->element[1];

            *from = '(';
            print_plain(from + 1, sizeof from - 1, bulk_of(page->element[i]->element[0]));
            if (l->source == NULL || slice_equal_text(link_text(fields, "source"), l->source))
                rc = visit(l, from + 1, fields);
        }
        has_more = rc == 0 && page->elements > 0 && strcmp(from + 1, to) != 0;
        freeReplyObject(page);
    }
    freeReplyObject(last);
    return rc;
}

/* A record is "loom:{tag}", an id, a colon and the key. A retry must write the key that is
 * listed. */
static bool record_names_key(struct loom_slice record, struct loom_slice key)
{
    if (record.len == 0) return false;
    slice_cut(&record, '}');
    slice_cut(&record, ':');
    return slice_equal(record, key);
}

static int letter_add(struct letters *l, const char *id, const redisReply *fields)
{
    const struct loom_slice record = link_text(fields, "record");
    struct letter letter = {0};

    if (!l->discards && (!bytes_to_u64(link_text(fields, "version"), &letter.version) ||
                         !record_names_key(record, link_text(fields, "key"))))
        return error_set(l->error, LOOM_E_CORRUPT, "the entry %s of %s is not a dead letter", id,
                         SOURCE_STATE_LETTERS);
    snprintf(letter.id, sizeof letter.id, "%s", id);
    text_add_bytes(&letter.record, record.data, record.len);
    text_add_bytes(&l->all, &letter, sizeof letter);
    if (l->all.failed) text_free(&letter.record);
    else l->n++;
    if (!l->all.failed && !letter.record.failed) return 0;
    return error_set(l->error, LOOM_E_NOMEM, "cannot read the dead letters: out of memory");
}

/* letters_choose() reads the letters that the command line names. */
static int letters_choose(struct letters *l)
{
    int rc = letters_open(l);

    /* No entry has this id. The command only removes a seal that has lost its stream. */
    if (rc == 0 && l->is_sealed && l->discards && l->args->all && !l->args->dry_run)
        rc = link_run(l->link, WORDS("LOOM.DISCARD", SOURCE_STATE_LETTERS, "0-0"), l->error);
    if (rc == 0 && l->args->all) return letters_each(l, letter_add);
    for (int i = 0; rc == 0 && i < l->args->n_words; i++) {
        const char *id = l->args->words[i];
        redisReply *page = NULL;

        rc = letters_ask(l, WORDS("XRANGE", SOURCE_STATE_LETTERS, id, id, "COUNT", "1"), &page);
        if (rc == 0 && (!l->is_sealed || page->elements == 0 ||
                        !slice_equal_text(bulk_of(page->element[0]->element[0]), id)))
            rc = error_set(l->error, LOOM_E_STATE,
                           "no dead letter has the id %.60s, so nothing was changed. See: loomctl "
                           "source list",
                           id);
        if (rc == 0) rc = letter_add(l, id, page->element[0]->element[1]);
        freeReplyObject(page);
    }
    return rc;
}

int source_check_letters(const struct ctl_args *args, struct error *error)
{
    if ((args->n_words > 0) + args->all + args->stranded != 1)
        return error_set(error, LOOM_E_CONFIG, "invalid arguments: expected loomctl %s %s",
                         args->command->name, args->command->operands);
    if (args->source != NULL && !args->all)
        return error_set(error, LOOM_E_CONFIG, "invalid arguments: --source needs --all");
    for (int i = 0; i < args->n_words; i++)
        for (int k = 0; k < i; k++)
            if (strcmp(args->words[i], args->words[k]) == 0)
                return error_set(error, LOOM_E_CONFIG, "invalid arguments: %.60s occurs twice",
                                 args->words[i]);
    return 0;
}

/* ---- source list ----------------------------------------------------------------------------- */

static const struct text_table_column letter_columns[] = {{"id", COLUMN_TEXT, NULL},
                                                          {"source", COLUMN_TEXT, NULL},
                                                          {"key", COLUMN_KEY, NULL},
                                                          {"outcome", COLUMN_TEXT, NULL},
                                                          {"error", COLUMN_TEXT, NULL}};

/* letters_print() links the cells to their texts in l->all, which has stopped moving. */
static int letters_print(struct letters *l, int rc)
{
    struct text_table_cell *cells = (void *)l->table.cells.at;
    const char *at = text_bytes(&l->all).data;

    if (rc == 0 && l->all.failed) rc = error_set(l->error, LOOM_E_NOMEM, "out of memory");
    for (size_t i = 0; rc == 0 && i < l->table.n_rows * l->table.n_columns; i++) {
        cells[i].text.data = at;
        at += cells[i].text.len;
    }
    if (l->table.n_rows > 0) text_table_end(&l->table, rc, l->args->json);
    l->table = (struct text_table)TEXT_TABLE_OF(letter_columns);
    text_free(&l->all);
    return rc;
}

static int letter_list(struct letters *l, const char *id, const redisReply *fields)
{
    struct text_table_cell row[TEXT_TABLE_COLUMNS_MAX] = {{.text = slice_of_text(id)}};

    for (size_t i = 0; i < l->table.n_columns; i++) {
        if (i > 0) row[i].text = link_text(fields, letter_columns[i].name);
        text_add_bytes(&l->all, row[i].text.data, row[i].text.len);
    }
    int rc = text_table_add(&l->table, row, l->error);

    l->n++;
    return l->table.n_rows == LETTERS_PER_TABLE ? letters_print(l, rc) : rc;
}

int source_list(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct letters l = {link, args, error, args->words[0], .table = TEXT_TABLE_OF(letter_columns)};
    int rc = letters_open(&l);

    if (rc == 0) rc = letters_each(&l, letter_list);
    if (letters_print(&l, rc) != 0) return error->code;
    if (l.n == 0 && !args->json) {
        if (l.source == NULL) puts("There are no dead letters.");
        else printf("No dead letter belongs to a source named %s.\n", l.source);
    }
    const struct source_state state = source_state_ask(link, args);

    fflush(stdout);
    if (state.n_stranded > 0)
        fprintf(stderr,
                "warning: at least %" PRIu64 " pending writes are stranded, because a node lacks "
                "their section. Add it again, or run: loomctl source discard --stranded\n",
                state.n_stranded);
    return 0;
}

/* ---- source discard -------------------------------------------------------------------------- */

static int letters_discard(struct letters *l, const struct letter *batch, size_t n,
                           bool only_requeued)
{
    const char *words[LETTERS_PER_BATCH + 3] = {"LOOM.DISCARD", SOURCE_STATE_LETTERS};
    redisReply *reply = NULL;
    size_t n_words = 2;

    for (size_t i = 0; i < n; i++)
        if (!only_requeued || batch[i].is_requeued) words[n_words++] = batch[i].id;
    if (n_words == 2) return 0;
    int rc = link_ask_for(l->link, REDIS_REPLY_INTEGER, words, &reply, l->error);

    if (rc == 0) l->n_discarded += (size_t)reply->integer;
    freeReplyObject(reply);
    return rc;
}

static int print_discarded(const struct ctl_args *args, uint64_t n, const char *noun)
{
    if (args->json) print_json(JSON_OF({"discarded", json_of_u64(n)}));
    else printf("%" PRIu64 " %s discarded\n", n, noun);
    return 0;
}

static int discard_stranded(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct confirmation confirmation = {.needs_yes = true};
    redisReply *reply = NULL;

    text_add(&confirmation.effects,
             "All pending writes whose section no longer exists or cannot write will be removed, "
             "and will never reach their database. There are at least %" PRIu64 ".\n",
             confirm_is_wanted(args) ? source_state_ask(link, args).n_stranded : 0);
    int rc = confirm_effects(&confirmation, args, error);

    if (rc == 0) rc = link_ask_for(link, REDIS_REPLY_INTEGER, WORDS("LOOM.ABANDON"), &reply, error);
    if (rc == 0) print_discarded(args, (uint64_t)reply->integer, "stranded writes");
    freeReplyObject(reply);
    return rc;
}

int source_discard(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct letters l = {link, args, error, .source = args->source, .discards = true};
    struct confirmation confirmation = {.needs_yes = args->all};

    if (args->stranded) return discard_stranded(link, args, error);
    int rc = letters_choose(&l);

    if (rc != 0) return letters_close(&l, rc);
    confirmation.is_harmless = l.n == 0;
    text_add(&confirmation.effects,
             "%zu dead letters will be removed, and their writes will never reach the database.\n",
             l.n);
    rc = confirm_effects(&confirmation, args, error);
    progress_bar_begin(&l.progress, "discarding");
    for (size_t i = 0; rc == 0 && i < l.n; i += LETTERS_PER_BATCH) {
        rc = letters_discard(&l, letter_at(&l, i),
                             l.n - i < LETTERS_PER_BATCH ? l.n - i : LETTERS_PER_BATCH, false);
        if (rc != 0) error_wrap(error, "discard failed after %zu dead letters", l.n_discarded);
        progress_bar_percent(&l.progress, (unsigned)(i * 100 / l.n));
    }
    progress_bar_clear(&l.progress);
    return letters_close(&l, rc != 0 ? rc : print_discarded(args, l.n_discarded, "dead letters"));
}

/* ---- source retry ---------------------------------------------------------------------------- */

static int letter_compare(const void *left, const void *right)
{
    const struct letter *a = left, *b = right;

    if (a->version != b->version) return a->version < b->version ? -1 : 1;
    if (a->record.used != b->record.used) return a->record.used < b->record.used ? -1 : 1;
    return memcmp(a->record.at, b->record.at, a->record.used);
}

/* letters_batch() returns the size of the batch that begins at `first`. A write can have two equal
 * letters after a failover. These stay together. */
static size_t letters_batch(const struct letters *l, size_t first)
{
    const struct letter *batch = letter_at(l, first);
    size_t n = 1;

    for (; first + n < l->n && n < LETTERS_PER_BATCH; n++)
        for (size_t i = 0; i < n; i++)
            if (batch[i].version != batch[n].version &&
                slice_equal(text_bytes(&batch[i].record), text_bytes(&batch[n].record)))
                return n;
    return n;
}

/* letters_await() waits until no key of the batch has a pending write that is as old as its letter.
 * A temporary error, such as an election, only prolongs the wait. */
static int letters_await(struct letters *l, const struct letter *batch, size_t n)
{
    const uint64_t limit_ms = l->args->duration_ms != 0 ? l->args->duration_ms : LETTERS_WAIT_MS;
    const uint64_t end_ns = clock_monotonic_ns() + limit_ms * 1000000;
    struct pipeline probes = {0};
    int rc = 0;

    for (size_t i = 0; i < n; i++)
        PIPELINE_ADD(&probes, WORD("LOOM.QUEUED"), text_bytes(&batch[i].record));
    for (unsigned n_polls = 1; rc == 0; n_polls++) {
        char line[80];

        rc = pipeline_run(&probes, l->link, l->error);
        bool is_pending = rc == LOOM_E_IO && l->link->redis->err == 0;

        for (size_t i = 0; rc == 0 && i < n; i++) {
            uint64_t version = (uint64_t)pipeline_reply(&probes, i)->integer;

            is_pending |= version != 0 && version <= batch[i].version;
        }
        snprintf(line, sizeof line, "retrying: %zu of %zu dead letters", l->n_settled, l->n);
        progress_bar_show_line(&l->progress, line);
        if (!is_pending) break;
        rc = clock_monotonic_ns() < end_ns
                 ? interrupt_check(l->error)
                 : error_set(l->error, LOOM_E_TIMEOUT,
                             "timed out, because writes are still pending. The node keeps trying "
                             "them. Check the database, and run loomctl doctor");
        usleep(LETTERS_POLL_US * (n_polls < 20 ? n_polls : 20));
    }
    pipeline_clear(&probes);
    return rc;
}

/* letter_requeue() reads the value only now, so that one value at a time is in memory. A refused
 * letter stays in the stream, and is not an error yet. */
static int letter_requeue(struct letters *l, struct letter *letter)
{
    redisReply *page = NULL, *reply = NULL;
    int rc = letters_ask(l, WORDS("XRANGE", SOURCE_STATE_LETTERS, letter->id, letter->id), &page);

    if (rc == 0 && page->elements == 0)
        rc = error_set(l->error, LOOM_E_STATE, "another client has removed the dead letter %s",
                       letter->id);
    if (rc == 0) {
        const redisReply *value = link_field(page->element[0]->element[1], "value", 0);
        const struct loom_slice words[] = {WORD("LOOM.REQUEUE"), text_bytes(&letter->record),
                                           DIGITS(letter->version),
                                           value != NULL ? bulk_of(value) : WORD("")};

        rc = link_send(l->link, value != NULL ? 4 : 3, words, l->error);
    }
    if (rc == 0) rc = link_receive_any(l->link, &reply, l->error);
    letter->is_requeued = rc == 0 && reply->type != REDIS_REPLY_ERROR;
    if (rc == 0 && !letter->is_requeued && l->refusal.code == 0) {
        link_refused(l->link, reply, &l->refusal);
        error_wrap(&l->refusal, "cannot retry %s", letter->id);
    }
    freeReplyObject(page);
    freeReplyObject(reply);
    return rc;
}

static int letters_retry(struct letters *l, struct letter *batch, size_t n)
{
    /* The node may not have removed the pending write from which a new letter was made. */
    int rc = letters_await(l, batch, n);

    for (size_t i = 0; rc == 0 && i < n; i++) {
        if (i > 0 && letter_compare(&batch[i - 1], &batch[i]) == 0)
            batch[i].is_requeued = batch[i - 1].is_requeued;
        else rc = letter_requeue(l, &batch[i]);
        l->n_requeued += batch[i].is_requeued;
    }
    if (rc == 0) rc = letters_discard(l, batch, n, true);
    if (rc == 0) rc = letters_await(l, batch, n);
    if (rc == 0) l->n_settled += n;
    return rc != 0 ? rc : interrupt_check(l->error);
}

static int letter_note_return(struct letters *l, const char *id, const redisReply *fields)
{
    const struct loom_slice record = link_text(fields, "record");
    struct letter wanted = {.record = {.at = (char *)(uintptr_t)record.data, .used = record.len}};

    (void)id;
    bytes_to_u64(link_text(fields, "version"), &wanted.version);
    struct letter *found = bsearch(&wanted, l->all.at, l->n, sizeof wanted, letter_compare);

    while (found != NULL && found > letter_at(l, 0) && letter_compare(found - 1, found) == 0)
        found--;
    for (; found != NULL && found < letter_at(l, l->n) && letter_compare(found, &wanted) == 0;
         found++) {
        l->n_returned += found->is_requeued && !found->has_returned;
        found->has_returned = true;
    }
    return 0;
}

int source_retry(struct link *link, const struct ctl_args *args, struct error *error)
{
    struct letters l = {link, args, error, .source = args->source};
    int rc = letters_choose(&l);

    if (rc != 0) return letters_close(&l, rc);
    if (l.n > 0) qsort(l.all.at, l.n, sizeof(struct letter), letter_compare);
    interrupt_watch();
    progress_bar_begin(&l.progress, "retrying");
    for (size_t i = 0, n; rc == 0 && i < l.n; i += n) {
        n = letters_batch(&l, i);
        rc = letters_retry(&l, letter_at(&l, i), n);
    }
    progress_bar_clear(&l.progress);
    if (rc == 0 && l.n > 0) rc = letters_each(&l, letter_note_return);
    letters_close(&l, rc);
    if (rc != 0)
        return error_wrap(error, "retry stopped after requeuing %zu of %zu dead letters",
                          l.n_requeued, l.n);
    const size_t n_stored = l.n_requeued - l.n_returned, n_refused = l.n - l.n_requeued;

    if (args->json)
        print_json(JSON_OF({"stored", json_of_u64(n_stored)}, {"failed", json_of_u64(l.n_returned)},
                           {"refused", json_of_u64(n_refused)}));
    else printf("%zu stored, %zu failed again, %zu refused\n", n_stored, l.n_returned, n_refused);
    if (n_stored == l.n) return 0;
    return error_set(error, LOOM_E_STATE,
                     "%zu of %zu writes are still dead letters%s%s. See: "
                     "loomctl source list",
                     l.n - n_stored, l.n, n_refused > 0 ? ": " : "", l.refusal.text);
}
