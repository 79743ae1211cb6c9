/* This file replays a text trace (see text_replay.h). A run is the replay with one policy at one
 * limit. It uses the real store with the defaults of a node, and writes each key that it misses.
 * Each run has a process of its own, which reports a crash or a hang like any check. */
#include "tools/check/text_replay.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "core/store/policy.h"
#include "tools/check/process.h"
#include "tools/check/text_trace.h"

#define WORKERS_MAX 4 /* Each worker needs the memory of one store. */
#define NODE_INLINE_MAX 16384u
#define RUN_CPU_S (7 * 86400u) /* A trace may have any length, so only a hang ends a run. */
#define PROGRESS_READS 256u
#define WORKER_POLL_US 10000u
/* With a smaller share of a limit, the partitions have too few keys for a good estimate. */
#define SAMPLED_KEYS_MIN 1000

struct replay_run {
    uint64_t n_reads; /* The reads so far. This is a relaxed atomic. */
    uint64_t n_misses, n_random_victims;
    bool has_passed;
    char message[CHECK_RESULT_BYTES];
};

static struct {
    struct text_trace trace;
    const struct limits *limits;
    uint32_t current; /* The number of this process' run. */
    /* All processes share this memory. Run i has the policy i / limits->n. */
    struct replay_board {
        uint32_t next;   /* Atomic. The first run that no worker has taken. */
        bool has_failed; /* Atomic. */
        struct replay_run runs[CANDIDATES_MAX * LIMITS_MAX];
    } *board;
} text;

static double kept_share(void) { return ldexp(1, -(int)text.trace.n_halvings); }

/* replay_read() returns 1 for a miss, 0 for a hit, or LOOM_E_NOMEM. */
static int replay_read(struct store *store, const struct text_read *read)
{
    static const char zeros[NODE_INLINE_MAX];
    struct store_put put = {.value = {zeros, read->value_bytes}};
    struct store_key key;
    int rc = 0;

    store_key_make(store, slice_of(read->key, read->key_bytes), 0, &key);
    partition_lock(key.partition, CONFORMANCE_NOW_MS);
    const bool is_miss = partition_find(&key, STORE_READ) == NULL;

    /* Nothing touches the content of a large value, so it takes little time and memory. */
    if (is_miss && put.value.len > sizeof zeros) {
        if ((put.blob = blob_new(put.value.len)) == NULL) rc = LOOM_E_NOMEM;
        else put.value.data = blob_data(put.blob);
    }
    if (is_miss && rc == 0) rc = partition_put(&key, &put, NULL);
    partition_unlock(key.partition);
    blob_drop(put.blob);
    store_rebalance(store, CONFORMANCE_NOW_MS);
    return rc == LOOM_E_NOMEM ? rc : is_miss;
}

static int run_replay(const struct subject *s, struct error *error)
{
    static struct text_read read;
    struct replay_run *run = &text.board->runs[text.current];
    const double kept_limit = text.limits->of[text.current % text.limits->n] * kept_share();
    const uint64_t limit = (uint64_t)MAX(round(kept_limit), 1);
    const struct store_settings settings = {
        .n_partitions = STORE_PARTITIONS_BASE,
        .max_memory = text.limits->unit == LIMIT_BYTES ? limit : 0,
        .max_items = text.limits->unit == LIMIT_KEYS ? limit : 0,
        .inline_max = NODE_INLINE_MAX,
        .hash_seed = 1};
    struct store *store = store_open(
        &settings, &(struct store_policy){s->plugin, s->settings, s->n_settings, false}, error);
    FILE *stream = store != NULL ? text_trace_begin(&text.trace) : NULL;
    uint64_t n_reads = 0, n_misses = 0;
    int rc = 0;

    if (store == NULL) return error->code;
    while (stream != NULL && text_trace_next(&text.trace, stream, &read) &&
           (rc = replay_read(store, &read)) >= 0) {
        n_misses += (uint64_t)rc;
        if (++n_reads % PROGRESS_READS != 0) continue;
        STORE_RELAXED(run->n_reads, n_reads);
        conformance_progress();
    }
    if (stream != NULL) fclose(stream);
    if (rc < 0) return error_set(error, rc, "out of memory. Use lower limits");
    if (n_reads != text.trace.n_kept_reads)
        return error_set(error, LOOM_E_IO, "cannot read the temporary file: %s", strerror(errno));
    run->n_misses = n_misses;
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        const struct partition *p = store_partition(store, i);

        run->n_random_victims += p->stats.evict_fallbacks;
        if (p->shared.policy->n_faults > 0)
            return error_set(error, LOOM_E_STATE, "it returned an invalid eviction victim");
    }
    return 0;
}

[[noreturn]] static void work_on_runs(const struct candidates *list, uint32_t stall_s)
{
    static const struct conformance_check check = {.run = run_replay};
    struct replay_board *board = text.board;

    prctl(PR_SET_PDEATHSIG, SIGKILL);
    while (!LOAD_RELAXED(board->has_failed) &&
           (text.current = __atomic_fetch_add(&board->next, 1, __ATOMIC_RELAXED)) <
               list->n * text.limits->n) {
        const struct store_policy *policy = &list->of[text.current / text.limits->n];
        const struct subject subject = {.plugin = policy->plugin,
                                        .settings = policy->settings,
                                        .n_settings = policy->n_settings};
        struct replay_run *run = &board->runs[text.current];

        run->has_passed = check_process_run(
            &check, &subject, (struct check_limits){RUN_CPU_S, stall_s}, run->message);
        if (!run->has_passed) STORE_RELAXED(board->has_failed, true);
    }
    _exit(0);
}

/* run_workers() returns when all workers have ended. The board has their results. */
static void run_workers(const struct candidates *list, uint32_t stall_s)
{
    const uint32_t n_runs = list->n * text.limits->n;
    cpu_set_t cpus;
    const int n_cpus = sched_getaffinity(0, sizeof cpus, &cpus) == 0 ? CPU_COUNT(&cpus) : 1;

    fflush(stdout);
    for (int i = 0; i < MIN(n_cpus, WORKERS_MAX); i++)
        if (fork() == 0) work_on_runs(list, stall_s);
    while (waitpid(-1, NULL, WNOHANG) >= 0) {
        uint64_t n_reads = 0;

        usleep(WORKER_POLL_US);
        for (uint32_t i = 0; i < n_runs; i++) n_reads += LOAD_RELAXED(text.board->runs[i].n_reads);
        trace_progress("Replayed %" PRIu64 " %% of %u runs.",
                       n_reads * 100 / n_runs / text.trace.n_kept_reads, n_runs);
    }
    trace_progress_end();
}

/* collect_runs() divides the misses by the expected number of kept reads, and not by their real
 * number, which depends on whether a few hot keys are in the sample (Waldspurger, Park,
 * Garthwaite, Ahmad, FAST 2015). */
static int collect_runs(struct curves *curves, struct error *error)
{
    for (uint32_t i = 0; i < curves->n * text.limits->n; i++) {
        const struct replay_run *run = &text.board->runs[i];
        struct curve *curve = &curves->of[i / text.limits->n];

        if (!run->has_passed)
            return error_set(error, LOOM_E_STATE, "the replay with policy %s failed: %.400s",
                             curve->name, *run->message ? run->message : "its process has ended");
        curve->ratios[i % text.limits->n] =
            MIN((double)run->n_misses / ((double)text.trace.n_reads * kept_share()), 1);
        curve->lacked_victims |= run->n_random_victims > run->n_misses / 100;
    }
    return 0;
}

static void print_text_summary(const struct text_trace *trace, const struct limits *limits)
{
    const char *about = trace->n_halvings > 0 ? "about " : "";
    const double kib = (double)trace->bytes / kept_share() / 1024;
    const bool is_large = kib >= 10 * 1024;
    const double key_cost =
        limits->unit == LIMIT_KEYS ? 1 : (double)trace->bytes / (double)trace->n_keys;

    printf("The trace has %" PRIu64 " reads of %s%.0f keys, with %s%.0f %s of keys and values.\n",
           trace->n_reads, about, (double)trace->n_keys / kept_share(), about,
           ceil(kib / (is_large ? 1024 : 1)), is_large ? "MiB" : "KiB");
    if (trace->n_halvings == 0) return;
    printf("The miss ratios are estimates from one in %.0f of the keys.\n", 1 / kept_share());
    if (limits->of[0] * kept_share() / key_cost < SAMPLED_KEYS_MIN)
        printf("Those at the lowest limit are rough, because it holds few of these keys.\n");
}

int text_replay(FILE *from, const char *name, const struct candidates *list, uint32_t stall_s,
                struct curves *curves, struct error *error)
{
    const struct text_trace *trace = &text.trace;
    struct limits *limits = &curves->limits;
    int rc = text_trace_read(from, name, &text.trace, error);

    if (rc == 0 && limits->n == 0) rc = limits_parse(TRACE_DEFAULT_LIMITS, limits, error);
    /* A trace without sizes usually has the size 1 in every line. */
    if (rc == 0 && limits->unit == LIMIT_PERCENT)
        limits_resolve(limits, trace->has_one_size ? LIMIT_KEYS : LIMIT_BYTES,
                       (double)(trace->has_one_size ? trace->n_keys : trace->bytes) / kept_share());
    text.limits = limits;
    text.board =
        mmap(NULL, sizeof *text.board, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ASSERT(text.board != MAP_FAILED);
    if (rc == 0) {
        print_text_summary(trace, limits);
        run_workers(list, stall_s);
        rc = collect_runs(curves, error);
    }
    munmap(text.board, sizeof *text.board);
    text_trace_close(&text.trace);
    return rc;
}
