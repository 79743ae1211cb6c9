/* A worker thread repeatedly takes a batch of items, one for each key. It may block, both in the
 * source plugin and while an I/O thread executes commands for it.
 *
 * Thread: the worker's thread without sources.lock, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_SOURCES_WORKER_H
#define PLUGINS_INTERNAL_SOURCES_WORKER_H

#include <stdarg.h>

#include "plugins/internal/sources/state.h"

/* A batch takes no further values once they exceed this size. */
#define WORKER_BATCH_BYTES (4u << 20)
#define WORKER_IDLE_MS 60000u
#define ITEM_ARGS_MAX 8u

enum item_result {
    ITEM_SKIPPED,  /* The plugin is not called for this item. */
    ITEM_CALLED,   /* The row is passed to the plugin, and has no result yet. */
    ITEM_FOUND,    /* `value` is the loaded row, as in struct cached_row. */
    ITEM_DEFERRED, /* The batch had no space or no time for the row. */
    ITEM_ABSENT,
    ITEM_STORED,
    ITEM_NOT_APPLIED,
    /* These are the failures of enum loom_source_failure, in the same order. */
    ITEM_REJECTED,
    ITEM_ROW_BUSY,
    ITEM_UNAVAILABLE,
    ITEM_UNKNOWN
};

struct work_item {
    struct worker_thread *worker;
    struct loom_slice key; /* The item's copy of the key. */
    /* The next command, or argc is 0. `numbers` is space for two of its arguments. */
    uint32_t argc;
    struct loom_slice argv[ITEM_ARGS_MAX];
    char numbers[2][24];
    /* The last reply without its framing, followed by a NUL. reply_type is its first byte. */
    char reply_type, *reply_buffer;
    struct loom_slice reply;
    enum item_result result;
    /* True if the call has run out of time because of its other rows, which is no failure of the
     * database. A load then has the result ITEM_DEFERRED. */
    bool is_cut_off;
    bool is_ended; /* True once the worker has acted on the result. */
    struct loom_source_row row;
    char *value; /* A MEM_BUFFER allocation. */
    uint64_t value_bytes, ttl_ms;
    char error[SOURCE_ERROR_BYTES + 16];

    struct job *job; /* For a load or a confirmation. */
    uint64_t token;  /* The token of a claim. */

    /* The remaining members are for a pending write, which borrows the MEM_BUFFER `record`. */
    struct pending_write write;
    char *record;
    uint64_t since_ms, taken_ms;
    bool is_first_attempt; /* True if no other attempt of this version can have been made. */
    bool is_done;          /* True if this version needs no further attempt. */
    bool is_stuck;         /* True if its dead letter could not be added. */
};

struct worker_thread {
    struct loom_source_batch batch; /* This must be first: the plugin's callbacks cast it. */
    struct worker_thread *next;
    struct source *source;
    const struct source_layout *layout; /* The layout that the present step uses. */
    void (*step)(struct worker_thread *worker);
    void (*flush)(struct worker_thread *worker); /* See worker_call(). */
    pthread_t thread;
    void *plugin_state;
    struct loop *loop;
    struct work_item **items; /* This array and the next have `capacity` elements. */
    const struct loom_source_row **rows;
    uint32_t capacity, n_items;
    uint64_t found_bytes;
    /* The part of the thread's heap that the running call of the plugin has not allocated, and the
     * charge for the rest. */
    uint64_t other_heap_bytes, charged_bytes;
    uint64_t called_ms; /* The atomic start time of the running load() or store(), or 0. */
    /* The number of rows that the running call has answered, and the time of the last answer. */
    uint32_t n_answered;
    uint64_t answered_ms;
    bool is_storing;
    uint8_t db;
    uint32_t n_unanswered; /* sources.lock protects this count. */
    pthread_cond_t is_answered;
    LIST_ENTRY(worker_thread) idle_link; /* The same lock protects these two members. */
    bool is_idle;
    /* The step function has these members to itself. */
    uint64_t started_ns, due_ms, n_reported;
    uint32_t n_failures;
    bool is_retrying, has_more;
};

#define ITEMS_EACH(item, worker)                                                                   \
    for (struct work_item **item##_at = (worker)->items, *item;                                    \
         item##_at < (worker)->items + (worker)->n_items && (item = *item##_at); item##_at++)

/* worker_spawn() starts a thread that repeats step() with up to `capacity` items, or returns false.
 * workers_join() ends all threads after the I/O threads have ended. It waits for calls of plugins
 * to return. [control] */
bool worker_spawn(struct source *source, void (*step)(struct worker_thread *worker),
                  uint32_t capacity);
void workers_join(void);
/* workers_longest_call_ms() returns the age of the source's oldest running call. [any-thread] */
uint64_t workers_longest_call_ms(const struct source *source);

/* worker_wait() waits for a signal, for at most `ms`. The caller holds sources.lock. */
void worker_wait(pthread_cond_t *condition, uint64_t ms);
/* worker_idle() waits for workers_wake_one(), for at most `ms`. That wakes the thread that has been
 * idle for the shortest time, so a light load uses one warm connection. Both need sources.lock. */
void worker_idle(struct worker_thread *worker, struct idle_workers *idle, uint64_t ms);
void workers_wake_one(struct idle_workers *idle);
/* worker_pause_ms() returns the pause after n consecutive failures, from 50 ms to 3.2 s. */
static inline uint64_t worker_pause_ms(uint32_t n) { return 50u << (n < 6 ? n : 6); }
/* worker_poll_ms() returns the interval for polling something that has taken waited_ms so far. */
static inline uint64_t worker_poll_ms(uint64_t waited_ms)
{
    return waited_ms < 400 ? 1 + waited_ms / 8 : 50;
}

static inline bool worker_is_full(const struct worker_thread *worker)
{
    return worker->n_items == worker->capacity;
}
/* worker_add_item() returns NULL if the batch is full or memory is exhausted. worker_free_items()
 * also runs at the end of each step. */
struct work_item *worker_add_item(struct worker_thread *worker, struct loom_slice key);
void worker_free_items(struct worker_thread *worker);

/* item_set_command() prepares a verb of cmd_source.h for the item's key. It borrows the text. */
void item_set_command(struct work_item *item, const char *verb, uint64_t token, uint64_t number,
                      struct loom_slice text);
/* worker_execute() executes the prepared commands of all items in a database, at their leaders. It
 * returns when each has a reply, which may be an error. */
void worker_execute(struct worker_thread *worker, uint32_t db);
/* item_replied() returns true if the reply is a simple string that begins with `word`. */
static inline bool item_replied(const struct work_item *item, const char *word)
{
    return item->reply_type == '+' && slice_begins(item->reply, word);
}

/* item_set_row() selects the item for the plugin's next call. The id is a part of the item's
 * key. */
void item_set_row(struct work_item *item, struct loom_slice id);
static inline bool item_has_failed(const struct work_item *item)
{
    return item->result >= ITEM_REJECTED;
}
/* item_shows_fault() returns true for a failure that the database has caused. */
static inline bool item_shows_fault(const struct work_item *item)
{
    return item->result > ITEM_REJECTED && !item->is_cut_off;
}
/* item_is_due() returns true for an item with a result on which the worker has not acted yet. */
static inline bool item_is_due(const struct work_item *item)
{
    return item->result > ITEM_CALLED && !item->is_ended;
}
void item_fail(struct work_item *item, enum item_result result, const char *format, ...)
    LOOM_PRINTF(3, 4);
/* worker_format_error() formats one line. */
void worker_format_error(char ret[SOURCE_ERROR_BYTES], const char *format, va_list args)
    LOOM_PRINTF(2, 0);
/* worker_note_failure() takes NULL for a call that has worked. The caller holds sources.lock. */
void worker_note_failure(struct source_failure *failure, const char *error);

/* worker_batch_max() returns the number of rows that one call can finish within the timeout. */
static inline uint32_t worker_batch_max(const struct worker_thread *worker, bool stores)
{
    uint32_t n = LOAD_RELAXED(worker->source->n_rows_in_time[stores]);

    return n != 0 && n < worker->capacity ? n : worker->capacity;
}
/* worker_call() passes the selected items to store() or load(), and returns their number. Each has
 * a result afterwards. flush() is called during the call if the plugin asks for it, and may be
 * NULL. */
uint32_t worker_call(struct worker_thread *worker, bool stores,
                     void (*flush)(struct worker_thread *worker));

/* These functions are the steps of the kinds of threads. */
void loader_step(struct worker_thread *worker);
void writer_step(struct worker_thread *worker);
void confirmer_step(struct worker_thread *worker);
void listener_step(struct worker_thread *worker);
void monitor_step(struct worker_thread *worker);
void prober_step(struct worker_thread *worker);

/* prober_record() notes the outcome of a call, of which `item` has the best result. */
void prober_record(struct worker_thread *worker, const struct work_item *item);
/* These two functions implement struct sources_api. */
void prober_forget_failed_stores(void);
void prober_count_faults(bool is_impaired, uint8_t *ret_n_leader_sources, uint8_t *ret_n_databases);

#endif
