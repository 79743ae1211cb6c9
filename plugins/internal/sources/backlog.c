/* This file keeps the list of pending writes (see backlog.h). */
#include "plugins/internal/sources/backlog.h"

#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/run.h"
#include "core/store/logged.h"
#include "plugins/internal/sources/state.h"

#define AGE_SEARCH_MAX 4096u
#define STALLED_MS 1000u
#define MOVING_MS 100u

struct backlog_item {
    struct index_node node;
    TAILQ_ENTRY(backlog_item) by_age, in_partition;
    uint64_t since_ms;
    uint32_t bytes; /* The size of the state key with its uncompressed value, and of this item. */
    uint16_t partition, name_bytes;
    bool is_former;
    char name[];
};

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
    memcpy(item->name, name.data, name.len);
    TAILQ_INSERT_TAIL(&source->backlog.by_age, item, by_age);
    TAILQ_INSERT_TAIL(&source->backlog.of[partition], item, in_partition);
    return item;
}

static void set_former(struct source *source, struct backlog_item *item, bool is_former)
{
    STORE_RELAXED(source->backlog.n_former, source->backlog.n_former + is_former - item->is_former);
    item->is_former = is_former;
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
    source->backlog.progress_ms = clock_boot_ms();
    STORE_RELAXED(source->backlog.bytes, source->backlog.bytes - item->bytes);
    index_remove(&source->backlog.by_name, &item->node);
    TAILQ_REMOVE(&source->backlog.by_age, item, by_age);
    TAILQ_REMOVE(&source->backlog.of[item->partition], item, in_partition);
    mem_free(MEM_BACKGROUND, item);
}

static bool leads_partition(const struct partition *p)
{
    const struct store_log *log = LOAD_RELAXED(p->log);

    return log != NULL && LOAD_RELAXED(log->is_writable);
}

static void backlog_on_entry(const struct partition *p, const loom_entry *e, bool is_removed)
{
    struct loom_slice name = slice_of(loom_entry_key(e), e->key_bytes);
    struct state_owner owner;

    if (loom_entry_db(e) != store_db(p->store, sources.state_db) ||
        !state_key_parse(name, STATE_PENDING, &owner))
        return;
    struct source *source = owner.source;

    pthread_mutex_lock(&sources.lock);
    struct backlog_item *item = backlog_find(source, name);

    if (is_removed && item != NULL) backlog_remove(source, item);
    if (!is_removed) {
        uint64_t bytes =
            sizeof *item + sizeof *e + 2 * name.len + value_bytes((loom_entry *)(uintptr_t)e);

        if (item == NULL) item = backlog_add(source, name, p->index);
        STORE_RELAXED(source->backlog.bytes, source->backlog.bytes + bytes - item->bytes);
        item->bytes = (uint32_t)bytes;
        set_former(source, item, owner.is_former);
        /* A follower cannot see whether the versions of a busy key are being stored. */
        if (leads_partition(p)) pthread_cond_signal(&source->has_writes);
        else restart_age(source, item);
    }
    pthread_mutex_unlock(&sources.lock);
}

static void backlog_on_cleared(const struct partition *p, uint8_t db)
{
    if (db != store_db(p->store, sources.state_db)) return;
    pthread_mutex_lock(&sources.lock);
    SOURCES_EACH (source) {
        for (struct backlog_item *item = TAILQ_FIRST(&source->backlog.of[p->index]), *next;
             item != NULL; item = next) {
            next = TAILQ_NEXT(item, in_partition);
            backlog_remove(source, item);
        }
    }
    pthread_mutex_unlock(&sources.lock);
}

void backlog_open(struct store *store)
{
    SOURCES_EACH (source) {
        TAILQ_INIT(&source->backlog.by_age);
        for (uint32_t i = 0; i < STORE_PARTITIONS_MAX; i++) TAILQ_INIT(&source->backlog.of[i]);
        store_observers(store)->entry = backlog_on_entry;
        store_observers(store)->cleared = backlog_on_cleared;
    }
}

void backlog_close(struct store *store)
{
    store_observers(store)->entry = NULL;
    store_observers(store)->cleared = NULL;
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        backlog_on_cleared(store_partition(store, i), store_db(store, sources.state_db));
}

bool backlog_has_any(uint32_t first, uint32_t end)
{
    bool has_any = false;

    pthread_mutex_lock(&sources.lock);
    SOURCES_EACH (source)
        for (uint32_t i = first; i < end; i++) has_any |= !TAILQ_EMPTY(&source->backlog.of[i]);
    pthread_mutex_unlock(&sources.lock);
    return has_any;
}

void backlog_note_stored(struct source *source, struct loom_slice name)
{
    pthread_mutex_lock(&sources.lock);
    struct backlog_item *item = backlog_find(source, name);

    if (item != NULL) restart_age(source, item);
    source->backlog.progress_ms = clock_boot_ms();
    pthread_mutex_unlock(&sources.lock);
}

/* Keys with different layouts may name the same row, which must not occur twice in a batch. */
static bool fits_batch(const struct worker_thread *worker, const struct backlog_item *item)
{
    struct state_owner first, next;

    return worker->source->backlog.n_former == 0 || worker->n_items == 0 ||
           (state_key_parse(worker->items[0]->key, STATE_PENDING, &first) &&
            state_key_parse(slice_of(item->name, item->name_bytes), STATE_PENDING, &next) &&
            first.db == next.db &&
            slice_equal(slice_of(first.key.data, first.prefix_bytes),
                        slice_of(next.key.data, next.prefix_bytes)));
}

void backlog_take(struct worker_thread *worker)
{
    const struct store *store = sources.server->store;
    struct source *source = worker->source;
    uint32_t n = store_n_partitions(store);
    uint64_t bytes = 0;

    for (uint32_t k = 0; k < n; k++) {
        uint32_t i = source->backlog.next_partition++ % n;
        struct backlog_queue *queue = &source->backlog.of[i];
        struct backlog_item *item = NULL, *last = TAILQ_LAST(queue, backlog_queue);

        while (item != last && leads_partition(store_partition(store, i))) {
            item = TAILQ_FIRST(queue);
            if (!fits_batch(worker, item) ||
                worker_add_item(worker, slice_of(item->name, item->name_bytes)) == NULL)
                return;
            TAILQ_REMOVE(queue, item, in_partition);
            TAILQ_INSERT_TAIL(queue, item, in_partition);
            if ((bytes += item->bytes) > WORKER_BATCH_BYTES || worker_is_full(worker)) return;
        }
    }
}

uint64_t backlog_age_ms(const struct source *source)
{
    const struct store *store = sources.server->store;
    struct backlog_item *item = TAILQ_FIRST(&source->backlog.by_age);
    uint64_t now_ms = clock_boot_ms();

    for (uint32_t n = 0; item != NULL && n < AGE_SEARCH_MAX; n++, item = TAILQ_NEXT(item, by_age))
        if (leads_partition(store_partition(store, item->partition)))
            return now_ms - item->since_ms;
    return 0;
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
