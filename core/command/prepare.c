/* This file prepares commands before their partitions are locked (see prepare.h). */
#include "core/command/prepare.h"

#include <string.h>

#include "core/command/transaction.h"
#include "core/store/prefetch.h"

#define BATCH_LOCK_MIN_COMMANDS 4
#define PREFETCH_KEYS_MAX 4096u /* Further keys would displace the first from the CPU's caches. */

/* Threads that run batches on the same key would wake each other after every command. A batch lock
 * makes them alternate once per batch. It protects no data, and is taken before any other lock. */
static struct {
    pthread_mutex_t mutex;
} __attribute__((aligned(64))) batch_locks[STORE_PARTITIONS_MAX];

__attribute__((constructor)) static void batch_locks_init(void)
{
    for (size_t i = 0; i < STORE_PARTITIONS_MAX; i++)
        pthread_mutex_init(&batch_locks[i].mutex, NULL);
}

/* runs_now() returns true if the command accesses its key now. Logged writes run later, so their
 * keys are prefetched when they are executed. */
static bool runs_now(const struct executor *x, const struct prepared *p)
{
    return x->hooks.propose == NULL || !(p->command->flags & COMMAND_WRITE);
}

/* has_script_key() returns true for a script whose fourth word is probably its first key. */
static bool has_script_key(const struct command *def, const struct execute_item *item)
{
    return def != NULL && (def->flags & COMMAND_SCRIPT) && item->argc > 3 &&
           item->argv[3].len <= STORE_KEY_MAX;
}

/* FLATTEN forces the lookup and the hash functions to be inlined, which saves about
 * 5% of a GET. Without it, inlining would depend on the size of the whole program. */
FLATTEN pthread_mutex_t *prepare_batch(const struct executor *x, uint8_t db,
                                       const struct execute_item *items, size_t n,
                                       struct prepared *all)
{
    struct prefetch wanted[EXECUTE_BATCH];
    size_t n_wanted = 0, n_same = 1; /* The first n_same commands have the same key. */

    for (size_t i = 0; i < n; i++) {
        const struct execute_item *item = &items[i];
        struct prepared *p = &all[i];

        p->command = command_find(item->argv[0]);
        p->ns = 0;
        p->not_run = false;
        p->hashed = p->command != NULL && one_key(p->command, item->argc) &&
                    item->argv[p->command->first_key].len <= STORE_KEY_MAX;
        if (!p->hashed && !has_script_key(p->command, item)) continue;
        struct loom_slice name = item->argv[p->hashed ? p->command->first_key : 3];

        if (i == n_same && (all->hashed || has_script_key(all->command, items)) &&
            name.len == all->key.key.bytes && memcmp(name.data, all->key.key.at, name.len) == 0) {
            p->key = all->key;
            p->key.key.at = name.data;
            n_same++;
            continue;
        }
        store_key_make(x->store, name, db, &p->key);
        if (runs_now(x, p))
            prefetch_init(&wanted[n_wanted++], &p->key,
                          p->command->flags & COMMAND_WRITE ? ACCESS_WRITE : ACCESS_HIT);
    }
    if (n_wanted > 0) prefetch_lookups(wanted, n_wanted);
    /* A command that is proposed or filtered may not need its partition, and must not wait for
     * a batch that does. */
    if (n_same < n || n < BATCH_LOCK_MIN_COMMANDS || x->hooks.propose != NULL ||
        filters_enabled(&x->filters) != 0)
        return NULL;
    return &batch_locks[all->key.partition->index].mutex;
}

/* A prefetch_queue collects keys, so that the cache misses of a group of them overlap. */
struct prefetch_queue {
    size_t n_added;
    struct prefetch wanted[EXECUTE_BATCH];
};

static void prefetch_add(struct prefetch_queue *queue, const struct store_key *key,
                         const struct command *def)
{
    prefetch_init(&queue->wanted[queue->n_added++ % EXECUTE_BATCH], key,
                  def->flags & COMMAND_WRITE ? ACCESS_WRITE : ACCESS_HIT);
    if (queue->n_added % EXECUTE_BATCH == 0) prefetch_lookups(queue->wanted, EXECUTE_BATCH);
}

void prepare_keys(const struct call *call)
{
    struct prefetch_queue queue;

    if (call->n_keys < 2) return;
    queue.n_added = 0;
    for (uint32_t i = 0; i < call->n_keys && i < PREFETCH_KEYS_MAX; i++)
        prefetch_add(&queue, &call->keys[i], call->command);
    prefetch_lookups(queue.wanted, queue.n_added % EXECUTE_BATCH);
}

void prepare_transaction(const struct store *store, const struct transaction *t)
{
    struct prefetch_queue queue;
    struct key_positions positions;
    struct store_key key;

    queue.n_added = 0;
    for (struct transaction_cursor at = {0}; transaction_next(t, &at);) {
        if (at.q->has_reply) continue;
        command_key_positions(at.q->command, at.q->argc, at.q->argv, &positions);
        for (uint32_t i = 0; i < positions.n && queue.n_added < PREFETCH_KEYS_MAX; i++) {
            store_key_make(store, at.q->argv[key_positions_at(&positions, i)], at.db, &key);
            prefetch_add(&queue, &key, at.q->command);
        }
    }
    prefetch_lookups(queue.wanted, queue.n_added % EXECUTE_BATCH);
}
