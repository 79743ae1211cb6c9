/* This program replays a trace on a real store, with or without the real advisor, and prints the results as JSON.
 *
 *   advisor_replay PLUGIN_DIR POLICY < TRACE [NAME=NUMBER]...
 *
 * Each line of the trace is a numeric key, a comma and the size of its value. A miss writes the key.
 *
 *   items, bytes   the limits of the store; with bytes, values have their size from the trace
 *   ttl_ms         the mean TTL; each key has its own, from a half to one and a half times this number
 *   advise         1 runs the advisor
 *   per_s          the requests per second of the simulated clock, which determine the advisor's CPU budget
 *   cpu_percent    the setting advisor.cpu_percent
 *   counted        the miss ratio covers only this many requests at the end
 *   seed           the hash seed
 *
 * tests/bench/advisor uses this program. */
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/advisor/advisor.h"

#define START_MS 1700000000000ul
#define TICK_MS 100u
#define VALUE_BYTES_MAX (1u << 20)

struct request {
    uint32_t key, bytes;
};

static struct {
    char **arguments;
    struct store *store;
    struct candidates candidates;
    struct advisor *advisor;
    const char *policy;
    bool advises, has_backlog;
    uint64_t now_ms, ttl_ms, cpu_ns, n_events, memory_bytes;
} run;

static uint64_t argument(const char *name, uint64_t preset)
{
    for (char **word = run.arguments; *word != NULL; word++)
        if (strncmp(*word, name, strlen(name)) == 0 && (*word)[strlen(name)] == '=')
            return strtoull(*word + strlen(name) + 1, NULL, 10);
    return preset;
}

static const struct store_policy *policy_named(const char *name)
{
    int i = candidates_find(&run.candidates, name);

    if (i < 0) errx(2, "unknown policy %s", name);
    return &run.candidates.of[i];
}

static void note_backlog(void *arg) { *(bool *)arg = true; }

static void step_advisor(void)
{
    const struct advisor_input input = {advisor_scope_of(run.store), run.policy, (uint32_t)argument("cpu_percent", 1),
                                        run.now_ms};

    run.has_backlog = false;
    if (run.advisor == NULL && advisor_scope_fill(&input.scope) < ADVISOR_START_FILL) return;
    if (run.advisor == NULL)
        run.advisor = advisor_new(run.store, &run.candidates, false, note_backlog, &run.has_backlog);
    if (run.advisor == NULL) errx(1, "out of memory");
    const struct advisor_costs costs = advisor_step(run.advisor, &input);

    run.cpu_ns += costs.cpu_ns;
    run.n_events += costs.n_events;
    if (costs.memory_bytes > run.memory_bytes) run.memory_bytes = costs.memory_bytes;
}

/* serve() returns true for a miss. */
static bool serve(struct request request)
{
    static char value[VALUE_BYTES_MAX];
    uint64_t ttl_ms = run.ttl_ms / 2 + run.ttl_ms * (request.key * 2654435761u >> 24) / 256;
    struct store_key key;

    store_key_make(run.store, slice_of(&request.key, sizeof request.key), 0, &key);
    partition_lock(key.partition, run.now_ms);
    bool is_miss = partition_find(&key, STORE_READ) == NULL;

    if (is_miss)
        partition_put(&key,
                      &(struct store_put){.value = slice_of(value, request.bytes),
                                          .expires_ms = ttl_ms != 0 ? run.now_ms + ttl_ms : 0},
                      NULL);
    partition_unlock(key.partition);
    if (is_miss) store_rebalance(run.store, run.now_ms);
    return is_miss;
}

static struct request *read_trace(bool has_sizes, size_t *ret_n)
{
    struct request *requests = NULL;
    size_t capacity = 0;
    char line[256], *end;

    for (*ret_n = 0; fgets(line, sizeof line, stdin) != NULL; ++*ret_n) {
        if (*ret_n == capacity && (requests = realloc(requests, (capacity += 1 << 20) * sizeof *requests)) == NULL)
            errx(1, "out of memory");
        uint32_t key = (uint32_t)strtoul(line, &end, 10);
        uint64_t bytes = has_sizes && *end == ',' ? strtoull(end + 1, NULL, 10) : 1;

        requests[*ret_n] = (struct request){key, bytes < VALUE_BYTES_MAX ? (uint32_t)bytes : VALUE_BYTES_MAX};
    }
    if (*ret_n == 0) errx(2, "the trace is empty");
    return requests;
}

static void print_estimates(void)
{
    static struct estimates e;

    if (run.advisor != NULL) advisor_estimate(run.advisor, &e);
    printf(",\"cpu_ns\":%lu,\"events\":%lu,\"memory_bytes\":%lu,\"rate\":%g,\"reads\":%.0f,\"ready\":%d,\"policies\":{",
           run.cpu_ns, run.n_events, run.memory_bytes, e.rate, e.n_reads, e.state == ADVISOR_READY);
    for (uint32_t i = 0; i < e.n_policies; i++)
        printf("%s\"%s\":%.5f", i > 0 ? "," : "", e.policies[i].name, e.policies[i].miss_ratio);
    printf("},\"curve\":[");
    for (uint32_t i = 0; e.has_curve && i < CURVE_POINTS; i++) printf("%s%.5f", i > 0 ? "," : "", e.curve[i]);
    printf("]");
}

static void replay(const struct request *requests, size_t n)
{
    uint64_t ticked_ms = START_MS, per_s = argument("per_s", 50000);
    uint64_t n_misses = 0, n_counted = argument("counted", n);

    for (size_t i = 0; i < n; i++) {
        run.now_ms = START_MS + i * 1000 / per_s;
        bool is_miss = serve(requests[i]), is_tick = run.now_ms >= ticked_ms + TICK_MS;

        n_misses += is_miss && i + n_counted >= n;
        if (is_tick) ticked_ms = run.now_ms;
        for (uint32_t k = 0; is_tick && k < store_n_partitions(run.store); k++)
            store_tick(run.store, k, run.now_ms, 1000);
        if (run.advises && (is_tick || run.has_backlog || i + 1 == n)) step_advisor();
    }
    printf("{\"seconds\":%g,\"miss_ratio\":%.5f", (double)n / (double)per_s, (double)n_misses / (double)n_counted);
    if (run.advises) print_estimates();
    puts("}");
}

int main(int argc, char **argv)
{
    struct error error;
    size_t n;

    if (argc < 4) errx(2, "usage: advisor_replay PLUGIN_DIR POLICY NAME=NUMBER... < TRACE");
    run.arguments = argv + 3;
    run.advises = argument("advise", 0) != 0;
    run.policy = argv[2];
    run.ttl_ms = argument("ttl_ms", 0);
    const struct store_settings settings = {.n_partitions = 16,
                                            .max_memory = argument("bytes", 0),
                                            .max_items = argument("items", 0),
                                            .inline_max = 16384,
                                            .hash_seed = argument("seed", 1)};
    int rc = candidates_open(&run.candidates, argv[1], &error);

    for (uint32_t i = 0; rc == 0 && i < CANDIDATES_BUNDLED; i++)
        rc = candidates_add(&run.candidates, candidates_bundled[i], NULL, 0, &error);
    if (rc != 0 || (run.store = store_open(&settings, policy_named(run.policy), &error)) == NULL)
        errx(1, "%s", error.text);
    struct request *requests = read_trace(settings.max_memory != 0, &n);

    replay(requests, n);
    free(requests);
    advisor_free(run.advisor);
    store_close(run.store);
    candidates_close(&run.candidates);
    return 0;
}
