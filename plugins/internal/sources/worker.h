/* A worker thread repeatedly takes a batch of items, one for each key. It may block, both in the
 * source plugin and while an I/O thread executes commands for it.
 *
 * Thread: the worker's thread without sources.lock, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_SOURCES_WORKER_H
#define PLUGINS_INTERNAL_SOURCES_WORKER_H

#include "plugins/internal/sources/sources.h"

/* A batch takes no further values once they exceed this size. */
#define WORKER_BATCH_BYTES (4u << 20)
#define WORKER_IDLE_MS 60000u
#define ITEM_ARGS_MAX 16u

enum item_result {
    ITEM_SKIPPED,  /* The plugin is not called for this item. */
    ITEM_CALLED,   /* The row is passed to the plugin. Afterwards, it is absent or stored. */
    ITEM_FOUND,    /* `value` is the loaded row. */
    ITEM_DEFERRED, /* The row was found, but the batch had no space for it. */
    ITEM_INVALID,  /* This row has failed, and a retry cannot help. */
    ITEM_FAILED
};

struct work_item {
    struct worker_thread *worker;
    struct loom_slice key; /* The item's copy of the key, followed by a NUL. */
    struct job *job;
    /* The next command, or argc is 0. `number` is space for one of its arguments. */
    uint32_t argc;
    struct loom_slice argv[ITEM_ARGS_MAX];
    char number[24];
    /* The last reply without its framing, followed by a NUL. reply_type is its first byte. */
    char reply_type, *reply_buffer;
    struct loom_slice reply;
    enum item_result result;
    struct loom_source_row row;
    char *value; /* A MEM_BUFFER allocation. */
    uint64_t value_bytes, ttl_ms;
    char error[SOURCE_ERROR_BYTES];
};

struct worker_thread {
    struct loom_source_batch batch; /* This must be first: the plugin's callbacks cast it. */
    struct worker_thread *next;
    struct source *source;
    const struct source_layout *layout; /* The layout that the present step uses. */
    void (*step)(struct worker_thread *worker);
    pthread_t thread;
    void *plugin_state;
    struct loop *loop;
    struct work_item **items; /* This array and the next have batch_max elements. */
    const struct loom_source_row **rows;
    uint32_t n_items, n_failures;
    uint64_t found_bytes;
    uint8_t db;
    uint32_t n_unanswered; /* sources.lock protects this count. */
    pthread_cond_t is_answered;
};

#define ITEMS_EACH(item, worker)                                                                   \
    for (struct work_item **item##_at = (worker)->items, *item;                                    \
         item##_at < (worker)->items + (worker)->n_items && (item = *item##_at); item##_at++)

/* worker_spawn() starts a thread that repeats step(), or returns false. workers_join() ends all
 * threads after the I/O threads have ended. It waits for calls of plugins to return. [control] */
bool worker_spawn(struct source *source, void (*step)(struct worker_thread *worker));
void workers_join(void);

/* worker_wait() waits for a signal, for at most `ms`. The caller holds sources.lock. */
void worker_wait(pthread_cond_t *condition, uint64_t ms);
/* worker_pause_ms() returns the pause after n consecutive failures, from 50 ms to 3.2 s. */
static inline uint64_t worker_pause_ms(uint32_t n) { return 50u << (n < 6 ? n : 6); }
/* worker_poll_ms() returns the interval for polling something that has taken waited_ms so far. */
static inline uint64_t worker_poll_ms(uint64_t waited_ms)
{
    return waited_ms < 400 ? 1 + waited_ms / 8 : 50;
}

static inline bool worker_is_full(const struct worker_thread *worker)
{
    return worker->n_items == worker->source->settings.batch_max;
}
/* worker_add_item() returns NULL if the batch is full or memory is exhausted. The items are freed
 * at the end of the step. */
struct work_item *worker_add_item(struct worker_thread *worker, struct loom_slice key);

/* item_number() formats a number into the item, and returns it. */
struct loom_slice item_number(struct work_item *item, uint64_t number);
/* item_set_command() prepares LOOM.SOURCE for the item's key. It borrows the arguments. */
void item_set_command(struct work_item *item, const char *verb, const char *token, uint64_t number,
                      struct loom_slice text);
/* worker_execute() executes the prepared commands of all items in a database, at their leaders. It
 * returns when each has a reply, which may be an error. */
void worker_execute(struct worker_thread *worker, uint32_t db);
/* item_replied() returns true if the reply is a simple string that begins with `word`. */
static inline bool item_replied(const struct work_item *item, const char *word)
{
    return item->reply_type == '+' && slice_begins(item->reply, word);
}

/* item_set_row() selects the item for the plugin's next call. `key` is the client's key, and must
 * be followed by a NUL. */
void item_set_row(struct work_item *item, struct loom_slice key, size_t prefix_bytes);
void item_fail(struct work_item *item, enum item_result result, const char *format, ...)
    LOOM_PRINTF(3, 4);
/* worker_call() passes the selected items to load() or store(), and returns their number. */
uint32_t worker_call(struct worker_thread *worker,
                     void (*function)(void *self, void *state, struct loom_source_batch *batch));

/* These functions are the steps of the three kinds of threads (loader.c and writer.c). */
void loader_step(struct worker_thread *worker);
void writer_step(struct worker_thread *worker);
void confirmer_step(struct worker_thread *worker);

#endif
