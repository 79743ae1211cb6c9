/* This file runs the clients, and checks that a key may become empty but never older.
 *
 * Every written value is the unique number of its operation. A value is established once its write is acknowledged or a
 * read has returned it. It is superseded by any finished operation that began after that, and that wrote, deleted or
 * saw something else. A read that begins later must not return it. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/command/execute.h"
#include "tests/sim_cache/sim_cache.h"

#define OPERATIONS_MAX 262144u

enum kind { SET, GET, DEL };

/* Times are positions in the order of events. */
static struct operation {
    enum kind kind;
    uint32_t key;
    const struct thread *client;
    uint64_t began, began_ms, established;
    uint64_t superseded_before; /* The value of newest_start when the operation began. */
    bool was_refused;
} operations[OPERATIONS_MAX];
static uint32_t n_operations;
static uint64_t n_events, newest_start[N_KEYS]; /* The latest start of a finished operation, and of its value. */
static uint32_t newest_value[N_KEYS], values_before[OPERATIONS_MAX];

void clients_reset(void)
{
    n_operations = 1;
    n_events = 0;
    memset(newest_start, 0, sizeof newest_start);
    memset(newest_value, 0, sizeof newest_value);
}

static void check_read(uint32_t id, uint32_t value)
{
    const struct operation *read = &operations[id], *write = &operations[value < n_operations ? value : 0];

    sim.counts[COUNT_HITS]++;
    if (write == operations || write->kind != SET || write->key != read->key || write->was_refused)
        report_wrong("read %u of key %u returns %u, which was not written", id, read->key, value);
    else if (write->client == read->client && value > id)
        report_wrong("read %u returns %u, which its connection wrote later", id, value);
    else if (write->established != 0 && write->established < read->superseded_before && values_before[id] != value)
        report_wrong("read %u of key %u returns the older value %u", id, read->key, value);
}

static void finish(uint32_t id, const struct reply *reply)
{
    struct operation *o = &operations[id];
    char text[64] = "";
    uint32_t value = o->kind == SET ? id : 0;

    reply_flatten(reply, 0, text, reply_waiting(reply) < sizeof text ? reply_waiting(reply) : sizeof text - 1);
    sim.digest = hash_key(text, strlen(text), id, sim.digest);
    if (strncmp(text, "-UNCERTAIN", 10) == 0) sim.counts[COUNT_UNCERTAIN]++;
    else if (strncmp(text, "-CLUSTERDOWN", 12) == 0 || strncmp(text, "-TRYAGAIN", 9) == 0) o->was_refused = true;
    else if (text[0] == '-' || text[0] == '\0') report_wrong("operation %u gets the reply %s", id, text);
    if (text[0] == '-' || text[0] == '\0') return;
    if (o->kind == GET && text[1] != '-') {
        value = (uint32_t)strtoul(strchr(text, '\n') + 1, NULL, 10);
        check_read(id, value);
    }
    if (value != 0 && value < n_operations && operations[value].established == 0)
        operations[value].established = ++n_events;
    if (o->kind == SET && o->began_ms > sim.written_ms[o->key]) sim.written_ms[o->key] = o->began_ms;
    if (o->began < newest_start[o->key]) return;
    newest_start[o->key] = o->began;
    newest_value[o->key] = value;
}

void client_finish(void *arg, struct request *request)
{
    struct thread *thread = arg;
    const struct reply reply = request_peek_reply(request);

    finish((uint32_t)((struct operation *)request->owner - operations), &reply);
    request_free(request);
    if (--thread->n_pending == 0) thread->session.waiting = SESSION_CLEAR;
}

static enum execute_action on_proposal(void *arg, struct call *call, const struct store_key *key)
{
    struct thread *thread = arg;
    struct request *request;
    enum execute_action action = submit_queue_propose(thread->queue, call, key, &request);

    if (action == EXECUTE_NOW) return action;
    ASSERT(request != NULL && !request->done);
    request->owner = &operations[n_operations - 1];
    thread->n_pending++;
    thread->session.waiting = SESSION_REQUESTS;
    return action;
}

void client_hooks(struct thread *thread)
{
    session_init(&thread->session, 1);
    thread->session.authenticated = true;
    thread->executor.propose_reads = true;
    thread->executor.hooks.propose = on_proposal;
    thread->executor.hooks.arg = thread;
}

static void begin_operation(struct thread *thread, uint32_t key)
{
    static const char *const names[] = {"set", "get", "del"};
    uint32_t id = n_operations++, choice = draw(20);
    enum kind kind = choice < 6 ? SET : choice < 19 ? GET : DEL;
    struct reply reply = {0};
    char name[16], value[16];

    operations[id] =
        (struct operation){kind, key, thread, ++n_events, sim.now_ms, .superseded_before = newest_start[key]};
    values_before[id] = newest_value[key];
    snprintf(name, sizeof name, "key%u", key);
    snprintf(value, sizeof value, "%u", id);
    const struct loom_slice argv[] = {slice_of_text(names[kind]), slice_of_text(name), slice_of_text(value)};

    reply_begin(&reply, 2, 0);
    execute_batch(&thread->executor, &thread->session, &reply, &(struct execute_item){kind == SET ? 3 : 2, argv, NULL},
                  1, clock_unix_ms());
    if (reply_waiting(&reply) > 0) finish(id, &reply);
    reply_free(&reply);
}

/* A client does not wait for all replies, so a group without an owner does not keep it from the others. */
void client_step(struct thread *thread)
{
    if (n_operations + 3 > OPERATIONS_MAX) report_wrong("the history is full: raise OPERATIONS_MAX");
    if (sim.is_idle || thread->n_pending > 64 || n_operations + 3 > OPERATIONS_MAX || draw(12) != 0) return;
    for (uint32_t n = 1 + draw(3), key = draw(N_KEYS); n > 0; n--)
        begin_operation(thread, draw(2) ? key : draw(N_KEYS));
    cache_queue_flush(thread->queue, clock_unix_ms());
}
