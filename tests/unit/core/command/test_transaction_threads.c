/* This file tests transactions and multi-key commands from four clients on four threads for isolation, lost updates and
 * deadlocks. It is most useful under ThreadSanitizer. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/protocol/inline.h"
#include "tests/unit/core/command/fixture.h"

#define NULL_ARRAY "*-1\r\n"

static struct fixture f;

#define THREADS 4
#define ROUNDS 3000
#define N_KEYS (EXECUTE_BATCH + 6) /* These keys are prefetched in two groups. */
#define LINE_BYTES 4096

struct client {
    struct executor executor;
    struct session session;
    struct reply reply;
    char text[4096];
    int id, n_retries, n_errors;
};

static const char *say(struct client *c, const char *line)
{
    char copy[LINE_BYTES];
    struct loom_slice argv[1 + 2 * N_KEYS];
    struct execute_item item = {.argv = argv};
    size_t n = strlen(line);

    memcpy(copy, line, n);
    item.argc = (uint32_t)inline_split(copy, n, argv);
    reply_begin(&c->reply, 2, 0);
    execute_batch(&c->executor, &c->session, &c->reply, &item, 1, f.now_ms);
    n = reply_waiting(&c->reply);
    memcpy(c->text, c->reply.at + c->reply.start, n < sizeof c->text ? n : sizeof c->text - 1);
    c->text[n < sizeof c->text ? n : sizeof c->text - 1] = '\0';
    return c->text;
}

static long number_in(const char *reply) { return reply[1] == '-' ? 0 : atol(strchr(reply, '\n') + 1); }

/* n and m are always raised together, whichever way. */
static void raise_watched(struct client *c)
{
    char line[64];

    for (int tries = 0; tries < 100000; tries++) {
        say(c, "WATCH n plain");
        snprintf(line, sizeof line, "SET n %ld", number_in(say(c, "GET n")) + 1);
        sched_yield(); /* lets somebody come in between, as they may */
        say(c, "MULTI");
        say(c, line);
        say(c, "INCR m");
        if (strncmp(say(c, "EXEC"), "*2\r\n+OK\r\n:", 10) == 0) return;
        if (strcmp(c->text, NULL_ARRAY) != 0) c->n_errors++;
        c->n_retries++;
    }
    c->n_errors++;
}

static void raise_plain(struct client *c)
{
    say(c, "MULTI");
    say(c, "INCR m");
    say(c, "INCR n");
    if (strncmp(say(c, "EXEC"), "*2\r\n:", 5) != 0) c->n_errors++;
}

/* Reads both at once, in one command or two, and asks for everything at times. */
static void look(struct client *c, int round)
{
    long n, m;
    const char *reply;

    reply = say(c, "MGET n m");
    if (sscanf(reply, "*2\r\n$%*d\r\n%ld\r\n$%*d\r\n%ld", &n, &m) == 2 && n != m) c->n_errors++;
    if (round % 50 != 0) return;
    say(c, "MULTI");
    say(c, "GET n");
    say(c, "KEYS nothing");
    say(c, "GET m");
    reply = say(c, "EXEC");
    if (sscanf(reply, "*3\r\n$%*d\r\n%ld\r\n*0\r\n$%*d\r\n%ld", &n, &m) == 2 && n != m) c->n_errors++;
    say(c, "KEYS nothing");
    say(c, "RANDOMKEY");
    say(c, "SWAPDB 8 9");
}

static void *run_client(void *arg)
{
    struct client *c = arg;
    char line[64];

    for (int i = 0; i < ROUNDS; i++) {
        if (i % 3 == 0) raise_watched(c);
        else raise_plain(c);
        if (strncmp(say(c, "INCR plain"), ":", 1) != 0) c->n_errors++;
        look(c, i);
        /* Two keys, locked in both orders by different threads. */
        snprintf(line, sizeof line, "RENAME %s", c->id % 2 ? "here there" : "there here");
        say(c, line);
    }
    return NULL;
}

static void run_clients(void *(*run)(void *client))
{
    static struct client clients[THREADS];
    pthread_t threads[THREADS];
    struct error error;
    int n_retries = 0;

    for (int i = 0; i < THREADS; i++) {
        struct client *c = &clients[i];
        c->id = i;
        cr_assert_eq(executor_open(&c->executor, f.store, &error), 0);
        session_init(&c->session, (uint64_t)i + 10);
        c->session.authenticated = true;
    }
    for (int i = 0; i < THREADS; i++) cr_assert_eq(pthread_create(&threads[i], NULL, run, &clients[i]), 0);
    for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
    for (int i = 0; i < THREADS; i++) {
        cr_expect_eq(clients[i].n_errors, 0, "thread %d: %d errors", i, clients[i].n_errors);
        n_retries += clients[i].n_retries;
        session_close(&clients[i].session);
        executor_close(&clients[i].executor);
        reply_free(&clients[i].reply);
    }
    cr_log_info("%d transactions were refused and tried again", n_retries);
}

Test(transaction_threads, sums_are_exact, .timeout = 250)
{
    fixture_open(&f, &(struct fixture_setup){.n_partitions = 16});
    FIXTURE_STEPS(&f, {"SET here v", OK}, {"SET {n}other v", OK});
    cr_assert_neq(store_partition_of_slot(f.store, hash_slot("n", 1)),
                  store_partition_of_slot(f.store, hash_slot("m", 1)));
    run_clients(run_client);
    FIXTURE_STEPS(&f, {"GET n", BULK("5", "12000")}, {"GET m", BULK("5", "12000")}, {"GET plain", BULK("5", "12000")},
                  {"EXISTS here there", INT("1")});
    fixture_close(&f);
}

/* say_for_keys() sends a command with N_KEYS keys from the number `first` on. `value` follows each key. */
static const char *say_for_keys(struct client *c, const char *command, int first, const char *value)
{
    char line[LINE_BYTES], *at = stpcpy(line, command);

    for (int i = 0; i < N_KEYS; i++) at += sprintf(at, " k%d %s", first + i, value);
    return say(c, line);
}

static bool has_equal_elements(const char *array)
{
    const char *first = strchr(array, '\n') + 1;
    size_t bytes = strlen(first), each = bytes / N_KEYS;

    return array[0] == '*' && bytes % N_KEYS == 0 && memcmp(first, first + each, bytes - each) == 0;
}

static bool is_all_or_none(const char *count)
{
    return count[0] == ':' && (atoi(count + 1) == 0 || atoi(count + 1) == N_KEYS);
}

/* All clients write, read and remove the same keys. Other keys make the indexes grow, and a flush replaces them. The
 * values differ in length, so that entries are freed while another thread prefetches them. */
static void *run_multi_key_client(void *arg)
{
    static const char *const counting[] = {"EXISTS", "DEL", "TOUCH", "UNLINK"};
    struct client *c = arg;
    char value[40];

    for (int i = 1; i <= ROUNDS / 5; i++) {
        snprintf(value, sizeof value, "%0*d", 1 + i % 32, i * THREADS + c->id);
        c->n_errors += strcmp(say_for_keys(c, "MSET", 0, value), OK) != 0;
        c->n_errors += !has_equal_elements(say_for_keys(c, "MGET", 0, ""));
        c->n_errors += !is_all_or_none(say_for_keys(c, counting[i % 4], 0, ""));
        if (c->id != 0) continue;
        c->n_errors += strcmp(say_for_keys(c, "MSET", i * N_KEYS, "v"), OK) != 0;
        if (i % 200 == 0) c->n_errors += strcmp(say(c, i % 400 ? "FLUSHALL ASYNC" : "FLUSHALL SYNC"), OK) != 0;
    }
    return NULL;
}

Test(transaction_threads, multi_key_commands_are_atomic, .timeout = 250)
{
    fixture_open(&f, &(struct fixture_setup){.n_partitions = 16});
    run_clients(run_multi_key_client);
    fixture_close(&f);
}
