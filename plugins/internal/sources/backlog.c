/* This file keeps the list of pending writes (see backlog.h). */
#include "plugins/internal/sources/backlog.h"

#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/run.h"
#include "plugins/internal/sources/claims.h"
#include "plugins/internal/sources/freshness.h"

#define AGE_SEARCH_MAX 4096u
#define STALLED_MS 1000u
#define MOVING_MS 100u
#define LEADERSHIP_CHECK_MS 100u
#define COALESCE_MS 10u /* Write-behind pauses for this long after a batch that was not full. */
#define SLOW_BATCH_MS 50u
#define SHARE_ROWS_MIN 32u /* A quick database gets write-throughs in shares of this size. */
#define SPLIT_PARTS 8u     /* A batch without a result is retried in this many parts. */

struct backlog_item {
    struct index_node node;
    TAILQ_ENTRY(backlog_item) by_age, in_list;
    const struct worker_thread *taker; /* The item is in no list while this is not NULL. */
    uint64_t since_ms;
    /* This node has created the versions in a range, in one role. No attempt of a version above
     * `attempted` can have reached the database. */
    uint64_t first_own, last_own, role, attempted;
    uint32_t bytes; /* The size of the state key with its uncompressed value, and of this item. */
    uint16_t partition, name_bytes, batch_max;
    uint8_t list;
    bool is_former, is_stuck;
    bool has_failed; /* True if its last attempt has failed, other than by being cut off. */
    char name[];
};

static struct backlog_queue *list_of_item(struct source *source, const struct backlog_item *item)
{
    return &source->backlog.of[item->partition][item->list];
}

void backlog_open(struct source *source)
{
    TAILQ_INIT(&source->backlog.by_age);
    for (uint32_t i = 0; i < STORE_PARTITIONS_MAX * BACKLOG_LISTS; i++)
        TAILQ_INIT(&source->backlog.of[i / BACKLOG_LISTS][i % BACKLOG_LISTS]);
}

/* ---- following the store --------------------------------------------------------------------- */

static struct backlog_item *backlog_find(const struct source *source, struct loom_slice name)
{
    for (struct index_node *node = index_chain(&source->backlog.by_name, sources_hash(name));
         node != NULL; node = node->next) {
        struct backlog_item *item = (struct backlog_item *)node;

        if (slice_equal(name, slice_of(item->name, item->name_bytes))) return item;
    }
    return NULL;
}

static struct backlog_item *backlog_add(struct source *source, struct loom_slice name,
                                        uint16_t partition)
{
    struct backlog_item *item = mem_zalloc(MEM_BACKGROUND, sizeof *item + name.len);

    if (item != NULL) item->node.hash = sources_hash(name);
    if (item == NULL || index_add(&source->backlog.by_name, &item->node) != 0) {
        /* The write would never be stored. It is in the WAL if it was acknowledged. */
        LOG_ERROR("source", "out of memory for the backlog of source %s. Restart the node",
                  source->name);
        _exit(EXIT_BROKEN);
    }
    item->since_ms = clock_boot_ms();
    item->partition = partition;
    item->name_bytes = (uint16_t)name.len;
    item->batch_max = UINT16_MAX;
    memcpy(item->name, name.data, name.len);
    TAILQ_INSERT_TAIL(&source->backlog.by_age, item, by_age);
    TAILQ_INSERT_TAIL(list_of_item(source, item), item, in_list);
    return item;
}

static void set_former(struct source *source, struct backlog_item *item, bool is_former)
{
    STORE_RELAXED(source->backlog.n_former, source->backlog.n_former + is_former - item->is_former);
    item->is_former = is_former;
}

static void set_stuck(struct source *source, struct backlog_item *item, bool is_stuck)
{
    STORE_RELAXED(source->backlog.n_stuck, source->backlog.n_stuck + is_stuck - item->is_stuck);
    item->is_stuck = is_stuck;
}

static void restart_age(struct source *source, struct backlog_item *item)
{
    item->since_ms = clock_boot_ms();
    TAILQ_REMOVE(&source->backlog.by_age, item, by_age);
    TAILQ_INSERT_TAIL(&source->backlog.by_age, item, by_age);
}

static void backlog_remove(struct source *source, struct backlog_item *item)
{
    set_former(source, item, false);
    set_stuck(source, item, false);
    source->backlog.progress_ms = clock_boot_ms();
    STORE_RELAXED(source->backlog.bytes, source->backlog.bytes - item->bytes);
    index_remove(&source->backlog.by_name, &item->node);
    TAILQ_REMOVE(&source->backlog.by_age, item, by_age);
    if (item->taker == NULL) TAILQ_REMOVE(list_of_item(source, item), item, in_list);
    mem_free(MEM_BACKGROUND, item);
    /* A remainder in these sums would refuse writes or loads forever. */
    ASSERT(source->backlog.by_name.n != 0 ||
           (source->backlog.bytes == 0 && source->backlog.n_former == 0 &&
            source->backlog.n_stuck == 0 && TAILQ_EMPTY(&source->backlog.by_age)));
}

void backlog_note_entry(const struct partition *p, const loom_entry *e, bool is_removed)
{
    struct loom_slice name = slice_of(loom_entry_key(e), e->key_bytes);
    struct state_owner owner;

    if (!state_key_parse(name, STATE_PENDING, &owner)) return;
    struct source *source = owner.source;

    pthread_mutex_lock(&sources.lock);
    struct backlog_item *item = backlog_find(source, name);

    if (is_removed && item != NULL) backlog_remove(source, item);
    if (!is_removed) {
        uint32_t bytes = (uint32_t)(sizeof *item + sizeof *e + 2 * name.len +
                                    value_bytes((loom_entry *)(uintptr_t)e));

        /* An idle writer does not look for changes of the leadership. */
        if (source->backlog.by_name.n == 0 && !partition_is_led(p))
            workers_wake_one(&source->idle_writers);
        if (item == NULL) item = backlog_add(source, name, p->index);
        STORE_RELAXED(source->backlog.bytes, source->backlog.bytes + bytes - item->bytes);
        item->bytes = bytes;
        set_former(source, item, owner.is_former);
        /* A follower cannot see whether the versions of a busy key are being stored. */
        if (!partition_is_led(p)) restart_age(source, item);
        else if (clock_boot_ms() >= source->backlog.due_ms[BACKLOG_NEW])
            workers_wake_one(&source->idle_writers);
    }
    pthread_mutex_unlock(&sources.lock);
}

void backlog_note_cleared(const struct partition *p)
{
    pthread_mutex_lock(&sources.lock);
    SOURCES_EACH (source) {
        for (struct backlog_item *item = TAILQ_FIRST(&source->backlog.by_age), *next; item != NULL;
             item = next) {
            next = TAILQ_NEXT(item, by_age);
            if (item->partition == p->index) backlog_remove(source, item);
        }
    }
    pthread_mutex_unlock(&sources.lock);
}

void backlog_note_written(struct source *source, const struct store_key *state, uint64_t version)
{
    uint64_t role = partition_role(state->partition);

    pthread_mutex_lock(&sources.lock);
    struct backlog_item *item = backlog_find(source, name_of_key(state));

    if (item != NULL && (item->role != role || version < item->first_own))
        item->first_own = version;
    if (item != NULL) item->last_own = version, item->role = role;
    pthread_mutex_unlock(&sources.lock);
}

static bool has_created(const struct backlog_item *item, uint64_t version)
{
    return item != NULL && version >= item->first_own && version <= item->last_own;
}

bool backlog_is_own(const struct source *source, const struct store_key *state, uint64_t version)
{
    pthread_mutex_lock(&sources.lock);
    bool is_own = has_created(backlog_find(source, name_of_key(state)), version);

    pthread_mutex_unlock(&sources.lock);
    return is_own;
}

bool backlog_has_space(const struct source *source, size_t bytes)
{
    uint64_t used_bytes = LOAD_RELAXED(source->backlog.bytes);

    return used_bytes == 0 ||
           used_bytes + bytes <= LOAD_RELAXED(source->settings.backlog_max_bytes);
}

/* ---- the writers ----------------------------------------------------------------------------- */

/* Keys with different layouts may name the same row, which must not occur twice in a batch. */
static bool fits_batch(const struct worker_thread *worker, const struct backlog_item *item)
{
    struct state_owner owner, other;

    if (worker->source->backlog.n_former == 0 ||
        !state_key_parse(slice_of(item->name, item->name_bytes), STATE_PENDING, &owner))
        return true;
    ITEMS_EACH (taken, worker)
        if (state_key_parse(taken->key, STATE_PENDING, &other) && slice_equal(owner.id, other.id))
            return false;
    return true;
}

/* take_from_list() returns true if it has left writes behind. */
static bool take_from_list(struct worker_thread *worker, enum backlog_list list, uint32_t n_most)
{
    const struct store *store = sources.server->store;
    struct source *source = worker->source;
    uint32_t n = store_n_partitions(store);
    uint32_t n_least = source->backlog.retry_batch;
    uint64_t bytes = 0, now_ms = clock_boot_ms();

    if (n_most > worker_batch_max(worker, true)) n_most = worker_batch_max(worker, true);
    for (uint32_t k = 0; k < n; k++) {
        uint32_t i = source->backlog.next_partition++ % n;
        struct backlog_queue *queue = &source->backlog.of[i][list];
        struct backlog_item *item;
        struct work_item *taken;

        while ((item = TAILQ_FIRST(queue)) != NULL && partition_is_led(store_partition(store, i))) {
            uint32_t n_allowed = item->batch_max > n_least ? item->batch_max : n_least;

            if (n_allowed < n_most) n_most = n_allowed;
            if (worker->n_items >= n_most || bytes > WORKER_BATCH_BYTES ||
                !fits_batch(worker, item) ||
                (taken = worker_add_item(worker, slice_of(item->name, item->name_bytes))) == NULL)
                return true;
            ASSERT(item->taker == NULL && queue == list_of_item(source, item));
            TAILQ_REMOVE(queue, item, in_list);
            item->taker = worker;
            taken->since_ms = item->since_ms;
            taken->taken_ms = now_ms;
            bytes += item->bytes;
        }
    }
    return false;
}

/* share_of_thread() leaves writes to the threads that will be free soon, because clients wait. */
static uint32_t share_of_thread(const struct source *source)
{
    size_t n = 1 + source->backlog.by_name.n / source->settings.n_threads;

    if (!LIST_EMPTY(&source->idle_writers)) return 1;
    return n > SHARE_ROWS_MIN || !source->backlog.is_quick ? (uint32_t)n : SHARE_ROWS_MIN;
}

/* A batch is as slow as its slowest row, so writes whose clients wait share one only if no other
 * thread is free. Write-behind uses one thread unless a batch is slow or the backlog is filling up,
 * because the writes of a key are combined while they wait. */
uint64_t backlog_take(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t now_ms = clock_boot_ms(), *due_ms = source->backlog.due_ms;
    uint64_t wait_ms = source->backlog.by_name.n != 0 ? LEADERSHIP_CHECK_MS : WORKER_IDLE_MS;
    bool is_through = source_writes_through(source);

    if (now_ms >= due_ms[BACKLOG_FAILED] &&
        source->backlog.n_retrying < (source->settings.n_threads + 1) / 2)
        take_from_list(worker, BACKLOG_FAILED, worker->capacity);
    worker->is_retrying = worker->n_items != 0;
    source->backlog.n_retrying += worker->is_retrying;
    if (worker->n_items == 0 && now_ms >= due_ms[BACKLOG_NEW]) {
        uint32_t n_most = is_through ? share_of_thread(source) : worker->capacity;
        bool is_filling =
            source->backlog.bytes > LOAD_RELAXED(source->settings.backlog_max_bytes) / 4;

        worker->has_more = take_from_list(worker, BACKLOG_NEW, n_most);
        if (worker->n_items != 0 && !is_through && !(is_filling && worker->has_more))
            due_ms[BACKLOG_NEW] = now_ms + SLOW_BATCH_MS;
    }
    /* Another thread must take over the remaining writes, or the timers. */
    if (worker->n_items != 0) workers_wake_one(&source->idle_writers);
    for (enum backlog_list list = 0; list < BACKLOG_LISTS; list++)
        if (due_ms[list] > now_ms && due_ms[list] - now_ms < wait_ms)
            wait_ms = due_ms[list] - now_ms;
    return wait_ms;
}

static struct backlog_item *find_taken(const struct work_item *taken)
{
    struct backlog_item *item = backlog_find(taken->worker->source, taken->key);

    return item != NULL && item->taker == taken->worker ? item : NULL;
}

bool backlog_begin_attempt(struct work_item *taken)
{
    struct backlog_item *item = find_taken(taken);
    uint64_t version = taken->write.version;

    if (item == NULL) return false;
    taken->is_first_attempt = has_created(item, version) && version > item->attempted &&
                              !(taken->write.flags & PENDING_RETRIED);
    if (version > item->attempted) item->attempted = version;
    return true;
}

static void release_item(struct source *source, struct backlog_item *item,
                         const struct work_item *taken)
{
    bool is_harmless = taken->result == ITEM_ROW_BUSY || taken->result == ITEM_UNAVAILABLE;

    if (is_harmless && taken->is_first_attempt && item->attempted == taken->write.version)
        item->attempted--;
    /* A later version remains. The drain must wait for it if it may be from before the shutdown. */
    if (taken->is_done && taken->taken_ms > LOAD_RELAXED(sources.drain_began_ms))
        restart_age(source, item);
    /* One slow row may have kept the whole batch from getting a result. */
    item->batch_max = taken->result == ITEM_UNKNOWN
                          ? (uint16_t)((taken->worker->n_items + SPLIT_PARTS - 1) / SPLIT_PARTS)
                          : UINT16_MAX;
    item->list = taken->is_done ? BACKLOG_NEW : BACKLOG_FAILED;
    item->has_failed = !taken->is_done && !taken->is_cut_off;
    item->taker = NULL;
    set_stuck(source, item, taken->is_stuck);
    TAILQ_INSERT_TAIL(list_of_item(source, item), item, in_list);
}

void backlog_release(struct worker_thread *worker)
{
    struct source *source = worker->source;
    uint64_t now_ms = clock_boot_ms(), pause_ms = worker_pause_ms(source->backlog.n_failed_retries);
    struct backlog_item *item;
    bool has_progress = false, has_unknown = false;

    ITEMS_EACH (taken, worker) {
        has_progress |= taken->is_done;
        has_unknown |= taken->result == ITEM_UNKNOWN;
        if ((item = find_taken(taken)) != NULL) release_item(source, item, taken);
    }
    if (has_progress) source->backlog.progress_ms = now_ms;
    if (has_unknown) source->backlog.retry_batch = 0;
    source->backlog.is_quick =
        now_ms - worker->items[0]->taken_ms <= source->settings.timeout_ms / SHARE_ROWS_MIN;
    if (!worker->is_retrying) {
        source->backlog.due_ms[BACKLOG_NEW] =
            worker->has_more || source_writes_through(source) ? 0 : now_ms + COALESCE_MS;
        return;
    }
    if (has_progress && !has_unknown && source->backlog.retry_batch < 2 * worker->n_items)
        source->backlog.retry_batch = 2 * worker->n_items;
    /* A write-through must get several attempts before its client stops waiting. */
    if (pause_ms > source->settings.timeout_ms / 4) pause_ms = source->settings.timeout_ms / 4;
    ASSERT(source->backlog.n_retrying > 0);
    source->backlog.n_retrying--;
    source->backlog.n_failed_retries = has_progress ? 0 : source->backlog.n_failed_retries + 1;
    source->backlog.due_ms[BACKLOG_FAILED] = has_progress ? 0 : now_ms + pause_ms;
}

/* ---- progress -------------------------------------------------------------------------------- */

uint64_t backlog_oldest_ms(const struct source *source)
{
    const struct store *store = sources.server->store;
    struct backlog_item *item = TAILQ_FIRST(&source->backlog.by_age);

    for (uint32_t n = 0; item != NULL && n < AGE_SEARCH_MAX; n++, item = TAILQ_NEXT(item, by_age))
        if (partition_is_led(store_partition(store, item->partition))) return item->since_ms;
    return 0;
}

bool backlog_has_long_queue(const struct source *source, const struct partition *p)
{
    uint64_t timeout_ms = source->settings.timeout_ms;

    pthread_mutex_lock(&sources.lock);
    const struct backlog_item *item = TAILQ_FIRST(&source->backlog.by_age);
    uint64_t now_ms = clock_boot_ms();

    for (uint32_t n = 0; item != NULL && n < AGE_SEARCH_MAX; n++, item = TAILQ_NEXT(item, by_age))
        if (item->partition == p->index && !item->has_failed) break;
    bool has_queue = item != NULL && now_ms > item->since_ms + timeout_ms / 2 &&
                     now_ms <= source->backlog.progress_ms + timeout_ms;

    pthread_mutex_unlock(&sources.lock);
    return has_queue;
}

bool backlog_is_stalled(const struct source *source)
{
    const struct backlog_item *item = TAILQ_FIRST(&source->backlog.by_age);

    return item != NULL && clock_boot_ms() - item->since_ms > STALLED_MS;
}

bool backlog_is_moving(const struct source *source)
{
    const struct backlog_item *item = TAILQ_FIRST(&source->backlog.by_age);
    uint64_t now_ms = clock_boot_ms();

    return item == NULL || now_ms - item->since_ms < MOVING_MS ||
           now_ms - source->backlog.progress_ms < MOVING_MS;
}

void backlog_count_former(struct source *source)
{
    struct backlog_item *item;
    struct state_owner owner;

    TAILQ_FOREACH(item, &source->backlog.by_age, by_age)
    if (state_key_parse(slice_of(item->name, item->name_bytes), STATE_PENDING, &owner))
        set_former(source, item, owner.is_former);
}
