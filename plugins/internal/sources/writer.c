/* This file passes pending writes to the database, and reports each result to the key's leader. A
 * write belongs to one thread at a time, so this node never stores a key twice at once. */
#include <unistd.h>

#include "core/base/log.h"
#include "plugins/internal/sources/backlog.h"
#include "plugins/internal/sources/cmd_source.h"

#define NOT_APPLIED                                                                                \
    "no row has changed. Unless the row has a later write, check that it exists and that its "     \
    "version is not NULL or in the future"

static void set_write_command(struct work_item *item, const char *verb, const char *error)
{
    item_set_command(item, verb, 0, item->write.version, slice_of_text(error));
}

static void select_row(struct work_item *item, bool stores)
{
    struct state_owner owner;

    if (!state_key_parse(item->key, STATE_PENDING, &owner)) return;
    item_set_row(item, owner.id);
    if (!stores) return;
    ASSERT(item->write.version != 0 && !(item->write.flags & PENDING_DEAD));
    ASSERT(item->is_first_attempt || (item->write.flags & PENDING_RETRIED) ||
           item_replied(item, "OK")); /* This is the leader's reply to the announcement. */
    item->row.value = item->write.value.data;
    item->row.value_bytes = item->write.value.len;
    item->row.version = item->write.version;
    if (item->row.value == NULL && !item->worker->source->env.deletes)
        item_fail(item, ITEM_REJECTED, "the options of the plugin no longer allow a deletion");
}

/* ---- before the call ------------------------------------------------------------------------- */

/* read_writes() reads through the log, which returns only committed data. */
static void read_writes(struct worker_thread *worker)
{
    ITEMS_EACH (item, worker) item_set_command(item, "read", 0, 0, slice_of("", 0));
    worker_execute(worker, sources.state_db);
    ITEMS_EACH (item, worker) {
        item->is_done = item_replied(item, "none");
        if (item->reply_type != '$' || !pending_write_parse(item->reply, &item->write)) continue;
        item->record = item->reply_buffer;
        item->reply_buffer = NULL;
        if (item->write.flags & PENDING_DEAD)
            snprintf(item->error, sizeof item->error, "%.*s",
                     CMD_SHOWN(item->write.note, sizeof item->error - 1));
    }
}

static bool needs_attempt(const struct work_item *item)
{
    return item->write.version != 0 && item->record != NULL && !(item->write.flags & PENDING_DEAD);
}

/* announce_retries() makes the leader note every attempt but the first, before it is made. No later
 * failure of that write can then pass for proof that the database does not have it. */
static void announce_retries(struct worker_thread *worker)
{
    pthread_mutex_lock(&sources.lock);
    ITEMS_EACH (item, worker) {
        if (item->record == NULL) continue;
        if (!backlog_begin_attempt(item)) item->write = (struct pending_write){0};
        else if (needs_attempt(item) && !item->is_first_attempt &&
                 !(item->write.flags & PENDING_RETRIED))
            set_write_command(item, "retry", "");
    }
    pthread_mutex_unlock(&sources.lock);
    worker_execute(worker, sources.state_db);
    ITEMS_EACH (item, worker) {
        if (!needs_attempt(item)) continue;
        if (item->reply_type == '$' || item_replied(item, "OK")) select_row(item, true);
        item->is_done = item_replied(item, "gone");
    }
}

/* ---- results --------------------------------------------------------------------------------- */

/* may_be_own_row() returns true if an earlier attempt of a write-behind would explain its
 * result. */
static bool may_be_own_row(const struct work_item *item)
{
    return item->result == ITEM_NOT_APPLIED && !item->is_first_attempt &&
           !(item->write.flags & PENDING_THROUGH);
}

static void set_ending_command(struct work_item *item)
{
    struct source *source = item->worker->source;

    SOURCE_COUNT(source, stored_rows, item->result == ITEM_STORED);
    SOURCE_COUNT(source, unapplied_writes, item->result == ITEM_NOT_APPLIED);
    SOURCE_COUNT(source, store_errors, item_shows_fault(item));
    if (item->result == ITEM_STORED) set_write_command(item, "stored", "");
    else if (item->result == ITEM_REJECTED) set_write_command(item, "rejected", item->error);
    else if (item->result == ITEM_NOT_APPLIED && !may_be_own_row(item))
        set_write_command(item, "unapplied", NOT_APPLIED);
    else if ((item->result == ITEM_ROW_BUSY || item->result == ITEM_UNAVAILABLE) &&
             (item->write.flags & PENDING_THROUGH) && item->is_first_attempt &&
             clock_boot_ms() - item->since_ms >
                 (item->is_cut_off ? source_queue_limit_ms(source) : source->settings.timeout_ms) /
                     2)
        set_write_command(item, "cancel", item->error);
}

/* execute_endings() sends the prepared verbs, and notes which writes have ended. */
static void execute_endings(struct worker_thread *worker)
{
    /* The verb may move the group's clock to the next millisecond, which must really have
     * passed. */
    uint64_t took_us = (clock_monotonic_ns() - worker->started_ns) / 1000;

    if (took_us < 1000) usleep((useconds_t)(1000 - took_us));
    ITEMS_EACH (item, worker) item->reply_type = 0;
    worker_execute(worker, sources.state_db);
    /* A cache that is full and does not evict must not keep a stored write in flight. */
    ITEMS_EACH (item, worker)
        if (item->result == ITEM_STORED && item->reply_type == '-' &&
            slice_begins(item->reply, "OOM "))
            item_set_command(item, "stored", 1, item->write.version, slice_of("", 0));
    worker_execute(worker, sources.state_db);
    ITEMS_EACH (item, worker) {
        item->is_done |= item_replied(item, "OK") || item_replied(item, "gone");
        if (!item_replied(item, "dead ")) continue;
        item->write.flags |= PENDING_DEAD;
        snprintf(item->error, sizeof item->error, "%s", item->reply.data + strlen("dead "));
    }
    pthread_mutex_lock(&sources.lock);
    worker->source->has_outcomes = true;
    if (!TAILQ_EMPTY(&worker->source->confirmations))
        pthread_cond_signal(&worker->source->has_confirmations);
    pthread_mutex_unlock(&sources.lock);
}

static void end_writes(struct worker_thread *worker)
{
    bool has_results = false;

    ITEMS_EACH (item, worker) {
        if (!item_is_due(item)) continue;
        has_results = item->is_ended = true;
        set_ending_command(item);
    }
    if (has_results) execute_endings(worker);
}

static void call_store(struct worker_thread *worker)
{
    struct source *source = worker->source;
    const char *error = NULL;

    if (worker_call(worker, true, end_writes) == 0) return;
    SOURCE_COUNT(source, store_calls, 1);
    ITEMS_EACH (item, worker)
        if (item_shows_fault(item)) error = item->error;
    if (error != NULL) LOG_WARN("source", "store failed: source %s: %s", source->name, error);
    pthread_mutex_lock(&sources.lock);
    worker_note_failure(&source->store_failure, error);
    pthread_mutex_unlock(&sources.lock);
}

static bool row_has_write(const struct work_item *item)
{
    const struct loom_slice value = item->write.value;

    return value.data == NULL ? item->result == ITEM_ABSENT
                              : item->result == ITEM_FOUND &&
                                    slice_equal(value, slice_of(item->value, item->value_bytes));
}

/* compare_rows() keeps the repeated writes after each failover out of the dead-letter stream.
 * Nothing is lost if the row has the value. */
static void compare_rows(struct worker_thread *worker)
{
    ITEMS_EACH (item, worker) {
        if (!may_be_own_row(item)) continue;
        select_row(item, false);
        item->is_ended = false;
    }
    if (worker_call(worker, false, NULL) == 0) return;
    ITEMS_EACH (item, worker) {
        if (!item_is_due(item) || item->result == ITEM_DEFERRED || item->result > ITEM_REJECTED)
            continue;
        set_write_command(item, row_has_write(item) ? "remove" : "unapplied", NOT_APPLIED);
    }
    execute_endings(worker);
}

/* ---- dead letters ---------------------------------------------------------------------------- */

static bool is_dead(const struct work_item *item)
{
    return item->record != NULL && (item->write.flags & PENDING_DEAD);
}

/* move_dead_writes() removes a dead write only once it is in the stream. */
static void move_dead_writes(struct worker_thread *worker)
{
    struct source *source = worker->source;
    bool has_letters = false;

    ITEMS_EACH (item, worker) {
        if (!is_dead(item)) continue;
        set_write_command(item, "letter", item->error);
        item->argv[1] = slice_of_text(STATE_LETTERS_KEY);
        item->argv[item->argc++] = item->key;
        if (item->write.value.data != NULL) item->argv[item->argc++] = item->write.value;
    }
    worker_execute(worker, sources.state_db);
    ITEMS_EACH (item, worker) {
        if (!is_dead(item)) continue;
        if (!item_replied(item, "OK")) {
            item->is_stuck = slice_begins(item->reply, "ERR ") || slice_begins(item->reply, "OOM ");
            LOG_WARN("source", "cannot add a dead letter: source %s: %s", source->name,
                     item->reply.data);
            continue;
        }
        has_letters = true;
        SOURCE_COUNT(source, dead_letters, 1);
        int outcome_bytes = (int)strcspn(item->error, " ");

        LOG_WARN("source", "dead letter added: source %s: %.*s:%s. Run loomctl source list",
                 source->name, outcome_bytes, item->error, item->error + outcome_bytes);
        set_write_command(item, "remove", "");
    }
    if (has_letters) execute_endings(worker);
}

void writer_step(struct worker_thread *worker)
{
    struct source *source = worker->source;

    pthread_mutex_lock(&sources.lock);
    uint64_t wait_ms = backlog_take(worker);

    if (worker->n_items == 0) worker_idle(worker, &source->idle_writers, wait_ms);
    pthread_mutex_unlock(&sources.lock);
    if (worker->n_items == 0) return;
    worker->started_ns = clock_monotonic_ns();
    read_writes(worker);
    announce_retries(worker);
    call_store(worker);
    end_writes(worker);
    compare_rows(worker);
    move_dead_writes(worker);
    pthread_mutex_lock(&sources.lock);
    backlog_release(worker);
    pthread_mutex_unlock(&sources.lock);
}
