/* This file implements the pipelined writes that feed.h describes. */
#include "tools/loomctl/transfer/feed.h"

#include <inttypes.h>
#include <time.h>

#include "core/base/clock.h"
#include "plugins/common/rdb.h"
#include "tools/loomctl/cli/print.h"
#include "tools/loomctl/client/pipeline.h"

#define RETRY_TIMEOUT_NS 60000000000ull
#define PAUSE_NS 100000000L
/* A full target gets this many tries without progress, because it may be resizing an index, moving
 * values to its tier, or short of memory for other reasons than its data. */
#define FULL_TRIES_MAX 10
#define PROCESS_PER_WRITE 10u /* A node accepts a write of about a tenth of its process. */
/* The leaders of a cluster admit writes at the same time, so a batch can exceed a limit by its own
 * size. This fraction of the limit keeps that within the grace. */
#define BATCH_PARTS 128
#define KEY_OVERHEAD_BYTES 40u
#define INCOMPLETE_TTL_MS 600000
#define TYPE_EXPIRING_HASH_FIRST 22 /* The RDB types of hashes with expiring fields. */
#define TYPE_EXPIRING_HASH_LAST 25
#define DB_UNKNOWN UINT64_MAX

struct feed_write {
    uint64_t db;
    size_t at, bytes;      /* Location of the write's RESP bytes in feed->wire. */
    uint64_t memory_bytes; /* An estimate of the memory that the write needs. */
    bool restores, is_keyless;
    bool is_part, has_more;
    uint64_t lasts_ms; /* The key must exist until this Unix time. It is 0 if that is unknown. */
    bool after_select; /* True if a SELECT was sent first, whose reply must be skipped. */
    bool done;
    char origin[FEED_ORIGIN_BYTES];
};

static struct feed_write *writes_of(const struct feed *feed) { return (void *)feed->writes.at; }
static size_t count_writes(const struct feed *feed)
{
    return feed->writes.used / sizeof(struct feed_write);
}

void feed_skip(struct feed *feed, const char *origin, const char *why)
{
    if (feed->progress != NULL) progress_bar_clear(feed->progress);
    fprintf(stderr, "skipped: %s: %s\n", origin, why);
    feed->n_skipped++;
}

/* ---- replies --------------------------------------------------------------------------------- */

static bool may_repeat(const struct feed_write *write, unsigned refusal)
{
    if (refusal & REFUSAL_UNCERTAIN) return write->restores && !write->is_part;
    if (refusal & REFUSAL_OOM) return write->restores;
    return refusal & (REFUSAL_TRYAGAIN | REFUSAL_CLUSTERDOWN);
}

static int receive_outcome(struct feed *feed, const struct feed_write *write, redisReply **ret)
{
    redisReply *reply = NULL;
    int rc = write->after_select ? link_receive(feed->link, &reply, feed->error) : 0;

    freeReplyObject(reply);
    return rc != 0 ? rc : link_receive_any(feed->link, ret, feed->error);
}

/* handle_outcome() evaluates a write's reply. If it returns 0 without setting write->done, the
 * write must be retried, and the feed's error holds the reason. */
static int handle_outcome(struct feed *feed, struct feed_write *write, const redisReply *reply)
{
    const unsigned refusal = refusal_of(reply);
    /* A part finds no key if the earlier parts have been evicted. */
    bool was_evicted = write->is_part && feed->evictions.are_allowed && (refusal & REFUSAL_NO_KEY);

    if (reply->type != REDIS_REPLY_ERROR || was_evicted) {
        if (feed->is_dry_run && reply->integer > 0 && feed->n_replaced++ < FEED_NAMED_MAX)
            text_add(&feed->replaced, "%s%s", feed->replaced.used > 0 ? "; " : "", write->origin);
        feed->n_done += !write->has_more;
        evictions_expect(&feed->evictions, write->db, write->lasts_ms);
        feed->done_bytes += write->memory_bytes;
    } else if (feed->partial && write->restores && (refusal & REFUSAL_BAD_DATA)) {
        const struct loom_slice reason = refusal_detail(reply);

        feed_skip(feed, write->origin,
                  reason.len > 0 ? PLAIN(180, reason) : "the node cannot read this value");
    } else {
        int rc = link_refused(feed->link, reply, feed->error);

        if (refusal & REFUSAL_OOM) {
            snprintf(feed->refusal, sizeof feed->refusal, "%s", PLAIN(90, bulk_of(reply)));
            feed->is_at_maxmemory = refusal & REFUSAL_MAXMEMORY;
            feed->full_db = write->db;
            if (!write->restores)
                error_wrap(feed->error, "the target is too small. Raise its limit to at "
                                        "least the used_memory of the source, or use --evict");
        }
        if (feed->reconnect != NULL && (refusal & REFUSAL_TEMPORARY))
            return feed->error->code = LOOM_E_IO;
        return may_repeat(write, refusal) ? 0 : rc;
    }
    write->done = true;
    return 0;
}

/* ---- batches --------------------------------------------------------------------------------- */

static int send_write(struct feed *feed, struct feed_write *write)
{
    char digits[24];
    const struct loom_slice words[] = {slice_of_text("SELECT"),
                                       slice_of(digits, bytes_from_u64(digits, write->db))};
    int rc = 0;

    write->after_select = write->db != feed->db && !write->is_keyless;
    if (write->after_select) rc = link_send(feed->link, 2, words, feed->error);
    if (write->after_select) feed->db = write->db;
    if (rc != 0) return rc;
    return link_send_raw(feed->link, slice_of(feed->wire.at + write->at, write->bytes),
                         feed->error);
}

/* try_batch() sends each unfinished write once. It sets *ret_undone to the first write that must be
 * retried, or to NULL. */
static int try_batch(struct feed *feed, const struct feed_write **ret_undone)
{
    struct feed_write *first = writes_of(feed), *end = first + count_writes(feed);
    int rc = first->is_keyless || feed->is_dry_run
                 ? 0
                 : evictions_suspend(&feed->evictions, feed->link, feed->error);

    *feed->refusal = '\0';
    *ret_undone = NULL;
    for (struct feed_write *c = first; rc == 0 && c < end; c++)
        if (!c->done) rc = send_write(feed, c);
    for (struct feed_write *c = first; rc == 0 && c < end; c++) {
        redisReply *reply = NULL;

        if (c->done) continue;
        rc = receive_outcome(feed, c, &reply);
        if (rc == 0 && reply != NULL) rc = handle_outcome(feed, c, reply);
        freeReplyObject(reply);
        /* A node closes the connection if it has no memory to read a request. A large write ends
         * its batch. */
        if (rc == LOOM_E_IO && end[-1].bytes > 8 * FEED_BATCH_BYTES)
            return error_wrap(
                feed->error, "%s has %zu MiB, for which the target may need %zu MiB of memory",
                end[-1].origin, end[-1].bytes >> 20, PROCESS_PER_WRITE * (end[-1].bytes >> 20));
        if (rc != 0) return error_wrap(feed->error, "%s", c->origin);
        if (!c->done && *ret_undone == NULL) *ret_undone = c;
    }
    return rc;
}

static int try_batch_connected(struct feed *feed, const struct feed_write **ret_undone)
{
    uint64_t since_ns = 0;
    int rc;

    while ((rc = try_batch(feed, ret_undone)) == LOOM_E_IO && feed->reconnect != NULL) {
        feed->db = DB_UNKNOWN;
        if ((rc = feed->reconnect(feed->reconnect_arg, &since_ns)) != 0) break;
    }
    return rc;
}

static void leave_out(struct feed *feed, const struct feed_write *write)
{
    feed->n_left += !write->has_more;
    feed->left_bytes += write->memory_bytes;
}

static int send_batch(struct feed *feed)
{
    uint64_t began_ns = clock_monotonic_ns(), n_done = feed->n_done, n_tries = 0;
    const struct feed_write *undone;
    int rc;

    if (feed->writes.used == 0) return feed->rc;
    while ((rc = try_batch_connected(feed, &undone)) == 0 && undone != NULL) {
        n_tries = *feed->refusal != '\0' && feed->n_done == n_done ? n_tries + 1 : 0;
        n_done = feed->n_done;
        /* Any other OOM error names the limit that this one key exceeds. */
        if (n_tries == FULL_TRIES_MAX && !feed->is_at_maxmemory) {
            rc = error_wrap(feed->error, "the target is too small for %s", undone->origin);
            break;
        }
        if (n_tries == FULL_TRIES_MAX) {
            for (; undone < writes_of(feed) + count_writes(feed); undone++)
                if (!undone->done) leave_out(feed, undone);
            rc = evictions_resume(&feed->evictions, feed->link, feed->error);
            break;
        }
        if (clock_monotonic_ns() - began_ns > RETRY_TIMEOUT_NS) {
            rc =
                error_wrap(feed->error, "timed out after retrying %s for a minute", undone->origin);
            break;
        }
        nanosleep(&(struct timespec){0, PAUSE_NS}, NULL);
    }
    feed->writes.used = feed->wire.used = 0;
    return feed->rc = rc;
}

static uint64_t ask_used_bytes(struct feed *feed)
{
    uint64_t bytes = 0;

    link_ask_info(feed->link, "memory", "used_memory", &bytes, &(struct error){0});
    return bytes;
}

/* report_full() corrects the estimate by the memory that the written keys have really taken. A
 * sixteenth of all keys is added, because the target has used its grace. */
static int report_full(struct feed *feed)
{
    double grown = (double)ask_used_bytes(feed) - (double)feed->start_bytes;
    double done = (double)feed->done_bytes, left = (double)feed->left_bytes;
    double ratio = feed->done_bytes > FEED_BATCH_BYTES / 8 && grown > done ? grown / done : 1;

    return error_set(feed->error, LOOM_E_NOSPACE,
                     "the target is too small: %" PRIu64 " more keys need about %" PRIu64
                     " MiB more memory. Raise storage.max_memory, storage.max_items, the limit of "
                     "database %" PRIu64 " or of the storage backend, or use --evict (%s)",
                     feed->n_left, ((uint64_t)(ratio * (left + (left + done) / 16)) >> 20) + 1,
                     feed->full_db, feed->refusal);
}

int feed_flush(struct feed *feed)
{
    if (send_batch(feed) == 0 && feed_is_full(feed)) feed->rc = report_full(feed);
    return feed->rc;
}

int feed_begin(struct feed *feed, const struct ctl_args *args)
{
    uint64_t limit = 0;

    feed->is_dry_run = args->dry_run;
    link_ask_info(feed->link, "memory", "maxmemory", &limit, &(struct error){0});
    limit /= BATCH_PARTS;
    feed->batch_bytes = limit != 0 && limit < FEED_BATCH_BYTES ? limit : FEED_BATCH_BYTES;
    feed->start_bytes = ask_used_bytes(feed);
    return evictions_begin(&feed->evictions, feed->link, args->evict, feed->error);
}

void feed_attach(struct feed *feed, int (*reconnect)(void *arg, uint64_t *since_ns), void *arg)
{
    feed->db = DB_UNKNOWN;
    feed->reconnect = reconnect;
    feed->reconnect_arg = arg;
}

int feed_check(struct feed *feed)
{
    int rc = feed_flush(feed);

    feed->db = DB_UNKNOWN;
    if (rc != 0 || feed->is_dry_run) return rc;
    return evictions_check(&feed->evictions, feed->link, feed->n_done, feed->error);
}

/* add_write() adds a write to the batch. Its RESP bytes are the end of feed->wire, starting at
 * write->at. */
static int add_write(struct feed *feed, struct feed_write *write, const char *origin)
{
    write->bytes = feed->wire.used - write->at;
    snprintf(write->origin, sizeof write->origin, "%s", origin);
    if (!feed->wire.failed) text_add_bytes(&feed->writes, write, sizeof *write);
    if (feed->wire.failed || feed->writes.failed)
        return error_set(feed->error, LOOM_E_NOMEM, "%s: out of memory", origin);
    if (count_writes(feed) < FEED_BATCH_WRITES && feed->wire.used < feed->batch_bytes) return 0;
    return send_batch(feed);
}

/* lasts_until() leaves out relative times. They come from a SCAN, which may return a key twice. */
static uint64_t lasts_until(const struct feed_record *record)
{
    const struct feed_key *key = &record->key;
    uint8_t type = key->payload.len > 0 ? (uint8_t)key->payload.data[0] : 0;

    if (!key->absolute || record->has_more || record->may_end_early ||
        (type >= TYPE_EXPIRING_HASH_FIRST && type <= TYPE_EXPIRING_HASH_LAST))
        return 0;
    return key->expiry_ms != 0 ? (uint64_t)key->expiry_ms : UINT64_MAX;
}

/* add_exists() stands in for a write in a dry run. Only the last part of a key is looked up. */
static int add_exists(struct feed *feed, struct feed_write *write, const struct feed_key *key)
{
    if (write->has_more) {
        feed->done_bytes += write->memory_bytes;
        return 0;
    }
    resp_append(&feed->wire, 2, (struct loom_slice[]){slice_of_text("EXISTS"), key->name});
    return add_write(feed, write, key->origin);
}

static int add_restore(struct feed *feed, const char *command, const struct feed_record *record)
{
    const struct feed_key *key = &record->key;
    struct feed_write write = {.db = key->db,
                               .at = feed->wire.used,
                               .restores = true,
                               .is_part = record->continues || record->has_more,
                               .has_more = record->has_more,
                               .lasts_ms =
                                   feed->reconnect != NULL ? UINT64_MAX : lasts_until(record)};
    char expiry[24], offset[24];
    int64_t expiry_ms = record->has_more ? INCOMPLETE_TTL_MS : key->expiry_ms;
    struct loom_slice words[8] = {slice_of_text(command), key->name,
                                  slice_of(expiry, bytes_from_i64(expiry, expiry_ms)),
                                  key->payload};
    size_t n = 4;
    struct rdb_string string;
    bool is_string =
        key->payload.len > RDB_TAIL_BYTES && rdb_parse(key->payload, UINT32_MAX, &string) == 0;

    write.memory_bytes =
        KEY_OVERHEAD_BYTES + key->name.len + (is_string ? string.bytes : key->payload.len);
    if (feed_is_full(feed)) {
        leave_out(feed, &write);
        return 0;
    }
    if (feed->is_dry_run) return add_exists(feed, &write, key);
    if (record->continues) words[n++] = slice_of_text("APPEND");
    else if (!record->has_offset) words[n++] = slice_of_text("REPLACE");
    if (key->absolute && expiry_ms != 0 && !record->has_more) words[n++] = slice_of_text("ABSTTL");
    if (record->has_offset) {
        words[n++] = slice_of_text("OFFSET");
        words[n++] = slice_of(offset, bytes_from_u64(offset, record->offset));
    }
    resp_append(&feed->wire, n, words);
    return add_write(feed, &write, key->origin);
}

int feed_restore(struct feed *feed, const struct feed_key *key)
{
    return add_restore(feed, "RESTORE", &(struct feed_record){.key = *key});
}

/* remove_key() stands in for REPLACE, which would need memory for two large strings. */
static int remove_key(struct feed *feed, const struct feed_key *key)
{
    struct feed_write write = {
        .db = key->db, .at = feed->wire.used, .restores = true, .has_more = true};

    resp_append(&feed->wire, 2, (struct loom_slice[]){slice_of_text("DEL"), key->name});
    int rc = add_write(feed, &write, key->origin);

    return rc != 0 ? rc : send_batch(feed);
}

int feed_record(struct feed *feed, const struct feed_record *record)
{
    bool begins_string =
        record->has_offset && !record->continues && !feed_is_full(feed) && !feed->is_dry_run;
    int rc = begins_string ? remove_key(feed, &record->key) : 0;

    if (rc == 0) rc = add_restore(feed, "LOOM.RESTORE", record);
    return rc == 0 && (record->continues || record->has_more) ? send_batch(feed) : rc;
}

/* A pending write goes as soon as its database has it, so the target is not expected to keep it. */
int feed_source_state(struct feed *feed, const struct feed_record *record)
{
    const struct feed_key *key = &record->key;
    const struct loom_slice words[] = {slice_of_text("LOOM.ADOPT"), key->name, key->payload,
                                       slice_of_text("APPEND")};
    struct feed_write write = {.db = key->db,
                               .at = feed->wire.used,
                               .memory_bytes =
                                   KEY_OVERHEAD_BYTES + key->name.len + key->payload.len,
                               .restores = true,
                               .is_part = record->continues || record->has_more,
                               .has_more = record->has_more};

    if (feed_is_full(feed)) {
        leave_out(feed, &write);
        return 0;
    }
    if (feed->is_dry_run) return add_exists(feed, &write, key);
    resp_append(&feed->wire, record->continues ? 4 : 3, words);
    int rc = add_write(feed, &write, key->origin);

    return rc == 0 && write.is_part ? send_batch(feed) : rc;
}

int feed_libraries(struct feed *feed, struct loom_slice payload, const char *origin)
{
    const struct loom_slice words[] = {slice_of_text("FUNCTION"), slice_of_text("RESTORE"), payload,
                                       slice_of_text("REPLACE")};

    return feed_run(feed, 4, words, feed->is_dry_run ? "function libraries" : origin);
}

int feed_run(struct feed *feed, size_t n_words, const struct loom_slice *words, const char *origin)
{
    int rc = feed_flush(feed);
    const uint64_t n_keys = feed->n_done;
    struct feed_write write = {.db = feed->db, .at = feed->wire.used, .is_keyless = true};

    if (rc != 0) return rc;
    if (feed->is_dry_run) {
        struct text *all = &feed->keyless;

        if (all->used == 0 || memmem(all->at, all->used, origin, strlen(origin)) == NULL)
            text_add(all, "%s%s", all->used > 0 ? ", " : "", origin);
        return 0;
    }
    resp_append(&feed->wire, n_words, words);
    rc = add_write(feed, &write, origin);
    if (rc == 0) rc = feed_flush(feed);
    feed->n_done = n_keys;
    return rc;
}

void feed_close(struct feed *feed)
{
    /* After a failure, the reply may be that of an earlier write. It is ignored anyway. */
    if (feed->link->redis != NULL)
        evictions_resume(&feed->evictions, feed->link, &(struct error){0});
    text_free(&feed->writes);
    text_free(&feed->wire);
    text_free(&feed->replaced);
    text_free(&feed->keyless);
}
