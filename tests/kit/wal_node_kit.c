/* This file implements the test helpers that wal_node_kit.h declares. */
#include "tests/kit/wal_node_kit.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/protocol/inline.h"
#include "core/store/store_private.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/commands_kit.h"
#include "tests/kit/scratch.h"
#include "tests/kit/store_kit.h"

/* ---- the directory and the disk -------------------------------------------------------------------- */

static void register_commands(void)
{
    static const struct command *const tables[] = {
        keyspace_key_commands,  keyspace_expire_commands, keyspace_scan_commands,
        keyspace_dump_commands, command_defs_transaction,
    };

    if (command_count() != 0) return;
    commands_kit_register_strings();
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) ASSERT(command_register(tables[i]) == 0);
}

static void on_fatal(void *arg, const struct error *error)
{
    struct wal_node_kit *kit = arg;

    if (__atomic_load_n(&kit->n_fatal, __ATOMIC_RELAXED) == 0) kit->fatal = *error;
    __atomic_add_fetch(&kit->n_fatal, 1, __ATOMIC_RELEASE);
    for (uint32_t i = 0; i < kit->setup.n_queues; i++) {
        struct wal_node_kit_queue *queue = &kit->queues[i];

        pthread_mutex_lock(&queue->lock);
        queue->woken = true;
        pthread_cond_broadcast(&queue->changed);
        pthread_mutex_unlock(&queue->lock);
    }
}

void wal_node_kit_init(struct wal_node_kit *kit, const struct wal_node_kit_setup *setup)
{
    memset(kit, 0, sizeof *kit);
    kit->setup = *setup;
    if (kit->setup.n_groups == 0) kit->setup.n_groups = 16;
    if (kit->setup.n_partitions == 0) kit->setup.n_partitions = 16;
    if (kit->setup.n_queues == 0) kit->setup.n_queues = 1;
    if (kit->setup.policy == NULL) kit->setup.policy = "fifo";
    if (kit->setup.segment_bytes == 0) kit->setup.segment_bytes = 64u << 10;
    register_commands();
    log_level_set((enum loom_log_level)(LOOM_LOG_ERROR + 1)); /* failures are meant */
    scratch_open();
    snprintf(kit->dir, sizeof kit->dir, "%s", scratch_dir());
    if (!setup->real_disk) kit->sim = disk_sim_new();
    kit->now_ms = WAL_NODE_KIT_NOW_MS;
    kit->settings = (struct wal_node_settings){
        .dir = kit->dir,
        .disk = kit->sim != NULL ? disk_sim_disk(kit->sim) : NULL,
        .node_id = setup->node_id != NULL ? setup->node_id : "kit",
        .n_groups = kit->setup.n_groups,
        .sync = setup->sync,
        .interval_ms = 5,
        .segment_bytes = kit->setup.segment_bytes,
        .reserve_bytes = setup->reserve_bytes,
        .retain_ms = setup->retain_ms,
        .snapshot_entries = setup->snapshot_entries,
        .snapshot_memory_bytes = setup->snapshot_memory_bytes ? setup->snapshot_memory_bytes : 16u << 20,
        .fatal = on_fatal,
        .arg = kit};
    for (uint32_t i = 0; i < WAL_NODE_KIT_QUEUES; i++) {
        pthread_condattr_t monotonic;

        kit->queues[i].kit = kit;
        pthread_mutex_init(&kit->queues[i].lock, NULL);
        pthread_condattr_init(&monotonic);
        pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
        pthread_cond_init(&kit->queues[i].changed, &monotonic);
        pthread_condattr_destroy(&monotonic);
    }
}

void wal_node_kit_free(struct wal_node_kit *kit)
{
    wal_node_kit_stop(kit);
    if (kit->sim != NULL) disk_sim_free(kit->sim);
    for (uint32_t i = 0; i < WAL_NODE_KIT_QUEUES; i++) {
        free(kit->queues[i].output);
        free(kit->queues[i].held);
        pthread_cond_destroy(&kit->queues[i].changed);
        pthread_mutex_destroy(&kit->queues[i].lock);
    }
    scratch_close();
}

/* ---- hooks --------------------------------------------------------------------------------------- */

static struct wal_node_kit_sent *slot_new(struct wal_node_kit_queue *queue)
{
    ASSERT(queue->n_sent < WAL_NODE_KIT_SENT);
    return &queue->sent[queue->n_sent++];
}

static enum execute_action on_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct wal_node_kit_queue *queue = arg;
    struct request *request;
    enum execute_action way = submit_queue_propose(queue->queue, call, key, &request);

    if (way != EXECUTE_TAKEN || request == NULL) return way;
    slot_new(queue)->request = request;
    queue->taken = true;
    if (queue->session.waiting == SESSION_CLEAR) queue->session.waiting = SESSION_REQUESTS;
    return way;
}

static void on_hold(void *arg, struct call *call)
{
    struct wal_node_kit_queue *queue = arg;

    (void)call;
    queue->session.waiting = SESSION_HELD;
    queue->went_on_hold = true;
}

static void on_wake(void *arg)
{
    struct wal_node_kit_queue *queue = arg;

    pthread_mutex_lock(&queue->lock);
    queue->woken = true;
    pthread_cond_broadcast(&queue->changed);
    pthread_mutex_unlock(&queue->lock);
}

static void on_done(void *arg, struct request *request)
{
    (void)arg;
    ASSERT(request->done);
}

/* ---- starting and stopping ----------------------------------------------------------------------- */

static int queues_open(struct wal_node_kit *kit)
{
    for (uint32_t i = 0; i < kit->setup.n_queues; i++) {
        struct wal_node_kit_queue *queue = &kit->queues[i];
        const struct submit_queue_hooks hooks = {.wake = on_wake, .done = on_done, .arg = queue};
        int rc = executor_open(&queue->executor, kit->store, &kit->error);

        if (rc != 0) return rc;
        session_init(&queue->session, i + 1);
        queue->session.authenticated = true;
        queue->executor.hooks = (struct execute_hooks){.propose = on_propose, .hold = on_hold, .arg = queue};
        queue->woken = false;
        queue->queue = submit_queue_open(kit->wal_node, &queue->executor, &hooks, &kit->error);
        if (queue->queue == NULL) return LOOM_E_NOMEM;
    }
    return 0;
}

int wal_node_kit_start(struct wal_node_kit *kit)
{
    const struct store_settings settings = {.n_partitions = kit->setup.n_partitions,
                                            .max_memory = kit->setup.max_memory,
                                            .inline_max = 4096,
                                            .hash_seed = 1};
    int rc = LOOM_E_NOMEM;

    kit->error = (struct error){0};
    __atomic_store_n(&kit->n_fatal, 0, __ATOMIC_RELAXED);
    kit->store = store_kit_open(kit->setup.policy, &settings, &kit->error);
    if (kit->fail_at != 0) mem_fail_at(kit->fail_at);
    if (kit->store != NULL) rc = wal_node_open(&kit->settings, kit->store, &kit->wal_node, &kit->error);
    if (rc == 0 && kit->setup.opened != NULL) rc = kit->setup.opened(kit);
    if (rc == 0) rc = wal_node_recover(kit->wal_node, &kit->error);
    if (rc == 0) rc = queues_open(kit);
    if (rc != 0) wal_node_kit_stop(kit);
    else if (kit->now_ms < wal_node_newest_timestamp_ms(kit->wal_node))
        kit->now_ms = wal_node_newest_timestamp_ms(kit->wal_node);
    return rc;
}

static void queue_forget(struct wal_node_kit_queue *queue)
{
    for (uint32_t i = 0; i < queue->n_sent; i++) {
        if (queue->sent[i].request != NULL && queue->sent[i].request->done) request_free(queue->sent[i].request);
        free(queue->sent[i].text);
        queue->sent[i] = (struct wal_node_kit_sent){0};
    }
    for (uint32_t i = 0; i < queue->n_held; i++) free(queue->held[i]);
    queue->n_sent = queue->n_held = 0;
    if (queue->executor.store == NULL) return;
    session_close(&queue->session);
    reply_free(&queue->reply);
    executor_close(&queue->executor);
    queue->executor = (struct executor){0};
}

void wal_node_kit_queue_mute(struct wal_node_kit *kit, uint32_t i)
{
    queue_forget(&kit->queues[i]); /* first: from then on any thread may free what is in progress */
    submit_queue_mute(kit->queues[i].queue);
}

void wal_node_kit_queue_close(struct wal_node_kit *kit, uint32_t i)
{
    queue_forget(&kit->queues[i]);
    submit_queue_close(kit->queues[i].queue);
    kit->queues[i].queue = NULL;
}

void wal_node_kit_stop(struct wal_node_kit *kit)
{
    if (kit->wal_node != NULL) wal_node_stop(kit->wal_node);
    for (uint32_t i = 0; i < kit->setup.n_queues; i++) wal_node_kit_queue_close(kit, i);
    if (kit->wal_node != NULL && kit->setup.closing != NULL) kit->setup.closing(kit);
    wal_node_close(kit->wal_node);
    kit->wal_node = NULL;
    if (kit->store != NULL) store_close(kit->store);
    kit->store = NULL;
}

int wal_node_kit_reboot(struct wal_node_kit *kit, uint64_t seed)
{
    wal_node_kit_stop(kit);
    disk_sim_reboot(kit->sim, seed);
    return wal_node_kit_start(kit);
}

/* ---- a client ------------------------------------------------------------------------------------ */

/* text_of - what a reply holds, as it would be sent. */
static char *text_of(struct reply *reply)
{
    struct iovec pieces[256];
    size_t n = reply_iovecs(reply, 0, pieces, 256), at = 0;
    char *text = malloc(reply_waiting(reply) + 1);

    ASSERT(n < 256 && text != NULL);
    for (size_t i = 0; i < n; i++) {
        memcpy(text + at, pieces[i].iov_base, pieces[i].iov_len);
        at += pieces[i].iov_len;
    }
    text[at] = '\0';
    reply_begin(reply, reply->proto, 0);
    return text;
}

static void execute(struct wal_node_kit_queue *queue, const char *line)
{
    size_t bytes = strlen(line);
    char *copy = strdup(line);
    struct loom_slice *argv = calloc(inline_count(slice_of(line, bytes)) + 1, sizeof *argv);
    int argc = inline_split(copy, bytes, argv);
    const struct execute_item item = {(uint32_t)argc, argv, NULL};

    ASSERT(argc > 0);
    queue->taken = queue->went_on_hold = false;
    reply_begin(&queue->reply, queue->session.proto, 0);
    execute_batch(&queue->executor, &queue->session, &queue->reply, &item, 1, queue->kit->now_ms);
    if (!queue->taken && !queue->went_on_hold) slot_new(queue)->text = text_of(&queue->reply);
    free(argv);
    free(copy);
}

void wal_node_kit_send(struct wal_node_kit *kit, uint32_t queue_index, const char *line)
{
    struct wal_node_kit_queue *queue = &kit->queues[queue_index];

    if (queue->n_held == 0) execute(queue, line);
    else queue->went_on_hold = true;
    if (!queue->went_on_hold) return;
    queue->held = realloc(queue->held, (queue->n_held + 1) * sizeof *queue->held);
    queue->held[queue->n_held++] = strdup(line);
}

/* resume - held commands, when nothing is in progress. */
static void resume(struct wal_node_kit_queue *queue)
{
    while (queue->n_held > 0 && queue->session.waiting != SESSION_HELD) {
        char *line = queue->held[0];

        execute(queue, line);
        if (queue->went_on_hold) return;
        memmove(queue->held, queue->held + 1, --queue->n_held * sizeof *queue->held);
        free(line);
    }
}

static bool all_done(const struct wal_node_kit_queue *queue)
{
    for (uint32_t i = 0; i < queue->n_sent; i++)
        if (queue->sent[i].request != NULL && !queue->sent[i].request->done) return false;
    return true;
}

static void say(struct wal_node_kit_queue *queue, const char *text)
{
    size_t n = strlen(text);

    if (queue->inline_reply_bytes + n + 1 > queue->output_capacity) {
        queue->output_capacity = (queue->inline_reply_bytes + n + 1) * 2;
        queue->output = realloc(queue->output, queue->output_capacity);
    }
    memcpy(queue->output + queue->inline_reply_bytes, text, n + 1);
    queue->inline_reply_bytes += n;
}

/* collect - every request is done: their answers in order. */
static void collect(struct wal_node_kit_queue *queue)
{
    for (uint32_t i = 0; i < queue->n_sent; i++) {
        struct wal_node_kit_sent *sent = &queue->sent[i];

        if (sent->request != NULL) {
            reply_begin(&queue->reply, sent->request->proto, 0);
            request_conclude(sent->request, &queue->session);
            request_reply(sent->request, &queue->reply);
            sent->text = text_of(&queue->reply);
            request_free(sent->request);
        }
        say(queue, sent->text);
        free(sent->text);
        *sent = (struct wal_node_kit_sent){0};
    }
    queue->n_sent = 0;
    queue->session.waiting = SESSION_CLEAR;
}

/* lacks_worker() returns true if some group has woken a queue to become its worker. */
static bool lacks_worker(const struct wal_node *w)
{
    DATA_GROUPS_EACH (i, w)
        if (LOAD_RELAXED(w->groups[i].worker.woken_ms) != 0) return true;
    return false;
}

/* wait_for_wake() waits until the queue is woken. A group may choose any queue as its worker. A server has a thread
 * for each, but here no thread runs the others during the wait, so this queue takes their place. */
static void wait_for_wake(struct wal_node_kit_queue *queue)
{
    uint64_t until_ms = clock_boot_ms() + WAL_NODE_KIT_DEADLINE_MS;

    pthread_mutex_lock(&queue->lock);
    while (!queue->woken && clock_boot_ms() < until_ms) {
        uint64_t ns = clock_monotonic_ns() + 10000000;
        const struct timespec at = {(time_t)(ns / 1000000000), (long)(ns % 1000000000)};

        if (pthread_cond_timedwait(&queue->changed, &queue->lock, &at) != 0)
            queue->woken |= lacks_worker(queue->kit->wal_node);
    }
    bool is_woken = queue->woken;

    pthread_mutex_unlock(&queue->lock);
    if (is_woken) return;
    fprintf(stderr, "wal_node_kit: timed out waiting for a submit queue to be woken\n");
    abort();
}

void wal_node_kit_turn(struct wal_node_kit *kit, uint32_t queue)
{
    submit_queue_flush_all(kit->queues[queue].queue, kit->now_ms);
}

void wal_node_kit_run(struct wal_node_kit *kit, uint32_t queue_index)
{
    struct wal_node_kit_queue *queue = &kit->queues[queue_index];
    bool woken;

    pthread_mutex_lock(&queue->lock);
    woken = queue->woken;
    queue->woken = false;
    pthread_mutex_unlock(&queue->lock);
    if (woken) submit_queue_run(queue->queue);
}

void wal_node_kit_tick(struct wal_node_kit *kit, uint32_t queue)
{
    submit_queue_tick(kit->queues[queue].queue, kit->now_ms, 100000);
}

const char *wal_node_kit_wait(struct wal_node_kit *kit, uint32_t queue_index)
{
    struct wal_node_kit_queue *queue = &kit->queues[queue_index];

    queue->inline_reply_bytes = 0;
    say(queue, "");
    for (;;) {
        wal_node_kit_turn(kit, queue_index);
        while (!all_done(queue)) {
            if (__atomic_load_n(&kit->n_fatal, __ATOMIC_ACQUIRE) > 0) return NULL;
            wait_for_wake(queue);
            wal_node_kit_run(kit, queue_index);
        }
        collect(queue);
        if (queue->n_held == 0) return queue->output;
        resume(queue);
    }
}

uint32_t wal_node_kit_answered(struct wal_node_kit *kit, uint32_t queue_index)
{
    const struct wal_node_kit_queue *queue = &kit->queues[queue_index];
    uint32_t n = 0;

    while (n < queue->n_sent && (queue->sent[n].request == NULL || queue->sent[n].request->done)) n++;
    return n;
}

const char *wal_node_kit_say(struct wal_node_kit *kit, uint32_t queue, const char *line)
{
    wal_node_kit_send(kit, queue, line);
    return wal_node_kit_wait(kit, queue);
}

void wal_node_kit_sendf(struct wal_node_kit *kit, uint32_t queue, const char *format, ...)
{
    char line[32768];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    wal_node_kit_send(kit, queue, line);
}

const char *wal_node_kit_sayf(struct wal_node_kit *kit, uint32_t queue, const char *format, ...)
{
    char line[32768];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    return wal_node_kit_say(kit, queue, line);
}

/* ---- looking ------------------------------------------------------------------------------------- */

int wal_node_kit_snapshot(struct wal_node_kit *kit)
{
    int rc = wal_node_snapshot_start(kit->wal_node, &kit->error);

    if (rc != 0) return rc;
    return wal_node_snapshot_wait(kit->wal_node, WAL_NODE_KIT_DEADLINE_MS, &kit->error);
}

struct digest {
    struct partition *p;
    uint64_t sum, n;
};

static void add_entry(void *arg, loom_entry *e)
{
    struct digest *digest = arg;
    struct value_view view;

    ASSERT(value_read(digest->p, e, &view) == 0);
    uint64_t key = hash_key(loom_entry_key(e), e->key_bytes, store_db_logical(digest->p->store, loom_entry_db(e)), 7);

    digest->sum += hash_key(view.at, view.bytes, 0, key + loom_entry_expires_ms(e) * 31) | 1;
    digest->n++;
    value_release(&view);
}

static void add_partition(struct wal_node_kit *kit, uint32_t i, struct digest *digest)
{
    struct partition *p = store_partition(kit->store, i);
    uint64_t cursor = 0;

    digest->p = p;
    partition_lock(p, kit->now_ms);
    do cursor = key_index_scan(&p->keys, cursor, add_entry, digest);
    while (cursor != 0);
    partition_unlock(p);
}

uint64_t wal_node_kit_digest(struct wal_node_kit *kit, uint32_t group)
{
    uint32_t n = store_n_partitions(kit->store), each = n / kit->setup.n_groups;
    struct digest digest = {0};

    for (uint32_t i = 0; i < n; i++)
        if (group == UINT32_MAX || i / each == group) add_partition(kit, i, &digest);
    return digest.sum;
}

uint64_t wal_node_kit_items(struct wal_node_kit *kit)
{
    struct digest digest = {0};

    for (uint32_t i = 0; i < store_n_partitions(kit->store); i++) add_partition(kit, i, &digest);
    return digest.n;
}

bool wal_node_kit_verify(struct wal_node_kit *kit) { return store_kit_verify(kit->store); }
