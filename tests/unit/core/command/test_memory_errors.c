/* This file proves that a memory error means that nothing happened. It runs each write of
 * tests/command-examples.txt on values of every shape, in memory and with a log, and fails each
 * allocation in turn. The outcome must be that of the run without a failure, or the memory error
 * with unchanged data and no keyspace event. It proves the same for a timeout at each poll. The
 * environment variable LOOM_EXAMPLE selects the examples that contain its text. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/pending_reply.h"
#include "core/command/transaction.h"
#include "core/command/unit.h"
#include "core/protocol/inline.h"
#include "core/store/store_private.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/wal/state/dedup.h"
#include "plugins/internal/wal/state/delivery.h"
#include "tests/kit/command_examples.h"
#include "tests/kit/effects_kit.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

#define COUNT(all) (sizeof(all) / sizeof *(all))
#define NO_MEMORY "-" REQUEST_NO_MEMORY "\r\n"
#define LINE_BYTES (256 << 10)
#define MANY 12               /* An example repeats its elements this often. */
#define LONG_BYTES 5000       /* This is too long for a packed value, an entry and a new reply buffer. */
#define REPLY_LIMIT_BYTES 700 /* This holds an error, but no long element. */

/* A shared value has a copy under another key. */
static const struct shape {
    const char *name;
    int n_elements, element_bytes;
    bool is_shared;
} shapes[] = {{"missing", 0, 0, false},
              {"packed", 3, 1, false},
              {"packed with long elements", 3, 1100, false},
              {"packed to its limit", 128, 1, false},
              {"one long element", 1, LONG_BYTES, false},
              {"long elements", 3, LONG_BYTES, false},
              {"tree", 150, 80, false},
              {"shared tree", 150, 80, true},
              {"shared long elements", 3, LONG_BYTES, true}};

/* ---- the node -------------------------------------------------------------------------------- */

enum failure { ONE_ALLOCATION, ALL_LATER_ALLOCATIONS, REPLY_LIMIT, TIMEOUT };

static bool has_log, compresses, is_read, times_out;
static struct wal_node_kit kit;
/* Without a log, this client runs every command. With one, it runs only the commands that give a $reply. */
static struct {
    struct store *store;
    struct metadata metadata;
    struct executor executor;
    struct session session;
    struct reply reply;
} node;
static uint64_t events; /* A hash of the keyspace events, in order. */

static void note_event(void *arg, const struct key_event *event)
{
    (void)arg;
    events = hash_key(event->name, strlen(event->name), 0, hash_key(event->key.data, event->key.len, 0, events));
}

static void register_commands(void)
{
    effects_kit_register();
    cr_assert(command_register(command_defs_transaction) == 0 && command_register(command_defs_blocking) == 0 &&
              command_register(keyspace_restoring_commands) == 0 && command_register(dedup_command_defs) == 0);
}

static void start_node(void)
{
    const struct store_settings settings = {.n_partitions = 2,
                                            .inline_max = 4096,
                                            .compress = compresses ? STORE_COMPRESS_LZ4 : STORE_COMPRESS_NONE,
                                            .compress_min = 64,
                                            .hash_seed = 1};

    if (has_log) {
        wal_node_kit_init(&kit, &(struct wal_node_kit_setup){.sync = WAL_SYNC_NEVER, .n_groups = 1, .n_partitions = 2});
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    }
    node.store = has_log ? kit.store : store_kit_open("lru", &settings, NULL);
    if (!has_log) metadata_install(&node.metadata, node.store);
    cr_assert_eq(executor_open(&node.executor, node.store, &(struct error){0}), 0);
    session_init(&node.session, 9);
    node.session.authenticated = true;
    store_observers(node.store)->event = note_event;
    store_enable_events(node.store, ~(uint32_t)EVENT_MISS);
}

static void stop_node(void)
{
    session_close(&node.session);
    executor_close(&node.executor);
    if (has_log) wal_node_kit_free(&kit);
    else metadata_clear(&node.metadata), store_close(node.store);
    node.executor = (struct executor){0};
}

static void run_directly(char *line, size_t reply_limit)
{
    static struct loom_slice argv[2048];
    const struct execute_item item = {(uint32_t)inline_split(line, strlen(line), argv), argv, NULL};

    reply_begin(&node.reply, 2, reply_limit);
    execute_batch(&node.executor, &node.session, &node.reply, &item, 1, WAL_NODE_KIT_NOW_MS);
}

static char *flatten_reply(void)
{
    static char text[LINE_BYTES];
    size_t bytes = reply_waiting(&node.reply);

    if (node.reply.failed) return strcpy(text, "(the connection is closed)");
    cr_assert_lt(bytes, sizeof text);
    reply_flatten(&node.reply, 0, text, bytes);
    text[bytes] = '\0';
    return text;
}

static const char *lookup(const char *name, void *shape)
{
    static char text[LONG_BYTES + 1];
    static unsigned n_tokens;

    if (strcmp(name, "$value") == 0) sprintf(text, "%0*d", ((const struct shape *)shape)->element_bytes, 1);
    else if (strcmp(name, "$long") == 0) sprintf(text, "%0*d", LONG_BYTES, 7);
    else if (strcmp(name, "$token") == 0) sprintf(text, "t%u", n_tokens++);
    else return NULL;
    return text;
}

static void run_command(const char *command, struct example_values values)
{
    for (; values.index < (example_is_repeated(command) ? MIN(values.n_repeats, MANY) : 1); values.index++) {
        char *line = example_expand(command, &values);

        if (has_log) wal_node_kit_say(&kit, 0, line);
        else run_directly(line, 0);
    }
}

/* ---- one run --------------------------------------------------------------------------------- */

struct outcome {
    uint64_t before, after, events;
    char *reply;     /* NULL if the node has stopped, because the system had no memory for its WAL. */
    bool has_failed; /* True if the run has reached the allocation that fails. */
};

/* prepare() creates the data, runs all commands of the example but the last, and returns that one. */
static char *prepare(const struct example *example, const struct shape *shape)
{
    struct example_values values = {lookup, (void *)shape, .n_repeats = (uint32_t)shape->n_elements};
    const char *const *command = example->commands, *const *last = command + example->n_commands - 1;

    run_command("FLUSHALL", values);
    run_command("FUNCTION FLUSH", values);
    for (const struct example_key *key = example->keys; key->name != NULL && shape->n_elements > 0; key++) {
        values.key = key->name;
        for (uint32_t i = 0; i < key->data->n_commands; i++) run_command(key->data->commands[i], values);
        if (strchr(key->name, '2') != NULL) run_command("EXPIRE @ 99", values);
        if (shape->is_shared) run_command("COPY @ @:copy", values);
    }
    for (values.n_repeats = MANY; command < last; command++) {
        if (strstr(command[1], "$reply") == NULL) {
            run_command(*command, values);
            continue;
        }
        run_directly(example_expand(*command, &values), 0);
        values.reply = slice_of(flatten_reply(), reply_waiting(&node.reply));
    }
    return example_expand(*last, &values);
}

/* Each reading of this clock takes 2 ms, so that no poll is skipped. */
static uint64_t hurried_us(void *now_us) { return *(uint64_t *)now_us += 2000; }

/* time_out_at() makes every charge poll, and about the kth of them time out. A k of 0 ends that. */
static void time_out_at(uint64_t k)
{
    static uint64_t now_us;

    clock_simulate(NULL, NULL, 0);
    now_us = clock_boot_ms() * 1000;
    if (k != 0) clock_simulate(hurried_us, &now_us, clock_unix_us() - now_us);
    unit_limits.poll_bytes = k != 0 ? 0 : UNIT_POLL_BYTES;
    unit_limits.timeout_ms = (uint32_t)(4 * k);
}

static struct outcome run_once(char *line, enum failure failure, uint64_t k)
{
    struct outcome outcome = {.before = effects_kit_digest(node.store)};

    /* Buffers that earlier commands have left would hide allocations. A read has no error for a failed reply. */
    if (!is_read) reply_free(has_log ? &kit.queues[0].queue->reply : &node.reply);
    effects_free(&node.executor.effects);
    for (uint32_t i = 0; i < store_n_partitions(node.store); i++)
        random_seed(&store_partition(node.store, i)->random, 1);
    events = 0;
    if (has_log) wal_node_kit_send(&kit, 0, line);
    pending_reply_set_limits(0, failure == REPLY_LIMIT && has_log ? REPLY_LIMIT_BYTES : 0);
    mem_keeps_failing = failure == ALL_LATER_ALLOCATIONS;
    if (failure == TIMEOUT) time_out_at(k);
    else mem_fail_at(k);
    mem_set_refusable(true);
    if (has_log) wal_node_kit_turn(&kit, 0);
    else run_directly(line, failure == REPLY_LIMIT ? REPLY_LIMIT_BYTES : 0);
    mem_set_refusable(false);
    outcome.has_failed = k != 0 && mem_count() >= k;
    mem_fail_at(0);
    time_out_at(0);
    const char *reply = has_log ? wal_node_kit_wait(&kit, 0) : flatten_reply();

    pending_reply_set_limits(0, 0);
    if (reply == NULL) return outcome;
    if (failure == TIMEOUT) outcome.has_failed = strstr(reply, REQUEST_TIMED_OUT) == reply + 1;
    outcome.reply = strdup(reply);
    outcome.events = events;
    outcome.after = effects_kit_digest(node.store);
    return outcome;
}

/* ---- the sweep ------------------------------------------------------------------------------- */

static const char *fault_of(const struct outcome *got, const struct outcome *normal)
{
    if (times_out ? got->has_failed : strcmp(got->reply, NO_MEMORY) == 0)
        return got->after != got->before ? "was refused but changed data"
               : got->events != 0        ? "was refused but published an event"
                                         : NULL;
    return strcmp(got->reply, normal->reply) != 0 ? "has another reply"
           : got->after != normal->after          ? "has left other data"
           : got->events != normal->events        ? "has published other events"
                                                  : NULL;
}

/* sweep_example() returns true if the example changes values of this shape. */
static bool sweep_example(const struct example *example, const struct shape *shape)
{
    /* The first run fills the script cache, which a refused EVAL may do too. */
    free(run_once(prepare(example, shape), ONE_ALLOCATION, 0).reply);
    const struct outcome normal = run_once(prepare(example, shape), ONE_ALLOCATION, 0);
    const char *fault = NULL;
    const enum failure last = times_out ? TIMEOUT : is_read ? ONE_ALLOCATION : REPLY_LIMIT;

    for (enum failure failure = times_out ? TIMEOUT : 0; failure <= last && fault == NULL; failure++)
        for (uint64_t k = failure != REPLY_LIMIT, goes_on = true; goes_on && fault == NULL;
             k += 1 + times_out * k / 8) {
            const struct outcome got = run_once(prepare(example, shape), failure, k);

            goes_on = got.has_failed;
            if (got.reply == NULL) {
                stop_node();
                start_node();
                free(run_once(prepare(example, shape), ONE_ALLOCATION, 0).reply);
            } else if ((fault = fault_of(&got, &normal)) != NULL) {
                cr_expect_fail("%.70s (%s, failure %d, allocation %d) %s: %.90s", example->text, shape->name, failure,
                               (int)k, fault, got.reply);
            }
            free(got.reply);
        }
    free(normal.reply);
    return normal.after != normal.before;
}

static bool is_write(const struct example *example)
{
    if (strcmp(example->subject->name, "exec") == 0) return !example->has_no_effect;
    return example->subject->flags & COMMAND_WRITE;
}

#ifdef __SANITIZE_THREAD__ /* The sweep has one thread, and all of it would take over ten minutes. */
#define EXAMPLE_STRIDE 16
#else
#define EXAMPLE_STRIDE 1
#endif

static void sweep(bool with_log)
{
    size_t n_seen = 0;

    has_log = with_log;
    register_commands();
    for (const struct example *example = examples_all(); example->text != NULL; example++) {
        bool has_effect = !has_log && strcmp(example->subject->name, "loom.once") == 0; /* It needs a log. */

        if (getenv("LOOM_EXAMPLE") != NULL && strstr(example->text, getenv("LOOM_EXAMPLE")) == NULL) continue;
        if (!is_write(example) || example->is_random || n_seen++ % EXAMPLE_STRIDE != 0) continue;
        start_node();
        for (size_t i = 0; i < (strchr(example->text, '@') != NULL ? COUNT(shapes) : 1); i++)
            has_effect |= sweep_example(example, &shapes[i]);
        stop_node();
        cr_expect(has_effect || example->has_no_effect, "%s changes nothing: correct it in %s, or add \"(no effect)\"",
                  example->text, EXAMPLES_FILE);
    }
}

Test(memory_errors, SLOW_each_allocation_of_each_write_in_memory, .timeout = 600) { sweep(false); }
Test(memory_errors, LONG_each_allocation_of_each_write_with_a_log, .timeout = 600) { sweep(true); }

static void sweep_timeouts(bool with_log)
{
    times_out = true;
    log_level_set(LOOM_LOG_ERROR);
    sweep(with_log);
}

Test(memory_errors, SLOW_a_timeout_in_each_write_in_memory, .timeout = 600) { sweep_timeouts(false); }
Test(memory_errors, LONG_a_timeout_in_each_write_with_a_log, .timeout = 600) { sweep_timeouts(true); }

/* Even a read of a compressed string allocates. Its error must not become an element of an array. */
Test(memory_errors, each_allocation_for_compressed_strings)
{
    const struct shape shape = {"compressed", 1, LONG_BYTES, false};

    compresses = true;
    register_commands();
    start_node();
    for (const struct example *example = examples_all(); example->text != NULL; example++) {
        is_read = !is_write(example);
        if (example->is_random) continue;
        if (strstr(example->text, "@string") != NULL || strstr(example->text, "$string") != NULL)
            sweep_example(example, &shape);
    }
    stop_node();
}

Test(memory_errors, every_write_has_an_example)
{
    register_commands();
    for (size_t i = 0; i < command_stats_count(); i++) {
        const struct command *command = command_stats_at(i);

        cr_expect(!(command->flags & COMMAND_WRITE) || examples_cover(command), "add an example of %s to %s",
                  command->name, EXAMPLES_FILE);
    }
}
