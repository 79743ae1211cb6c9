/* This file compares miss ratios on real traces with a reference simulator. The traces are not in the repository.
 * LOOMCACHE_TRACES names their directory, and the tests are skipped without it.
 * REFERENCE.csv in that directory has libCacheSim's results to four decimals, for a cold start and objects of size one.
 *
 * Policies marked EXACT must be within 0.00015 (one unit of the last decimal) of every row for capacities of 1 % and 10
 * % of the unique objects. The other policies are randomized or deliberately differ from the reference, as their
 * READMEs explain. They are printed beside the closest row and must not be worse overall.
 */
#include <unistd.h>

#include "policies.h"

#define EXACT 0.00015
#define SMALL 1e5 /* to save minutes; scripts/policy-table compares them on all traces */
#define ALL 1e9

struct subject {
    char policy[16];
    char row[40];     /* its name in REFERENCE.csv */
    double tolerance; /* per row */
    double mean;      /* how far the mean of all rows may lie above the reference's */
    double objects;   /* in the largest trace that is replayed */
};
/* The reference's Random takes the head of a random hash chain, which is not uniform: the rows
 * differ both ways.  Redis' LFU counts to 255 and, in a replay, never forgets: ours does. */
static const struct subject subjects[] = {
    {"lru", "LRU", EXACT, EXACT, ALL},
    {"fifo", "FIFO", EXACT, EXACT, ALL},
    {"sieve", "SIEVE", EXACT, EXACT, ALL},
    {"s3fifo", "S3-FIFO", EXACT, EXACT, ALL},
    {"clock", "CLOCK", EXACT, EXACT, SMALL},
    {"twoq", "2Q", EXACT, EXACT, SMALL},
    {"gdsf", "GDSF", EXACT, EXACT, SMALL},
    {"arc", "ARC", 0.001, EXACT, SMALL},
    {"slru", "SLRU4", 0.005, 0.001, SMALL},
    {"lirs", "LIRS", 1, 0.002, SMALL},
    {"wtinylfu", "W-TinyLFU-caffeine-adaptive(own)", 1, 0.005, SMALL},
    {"lru_sampled", "redis-LRU(5+pool16)", 0.03, 0.002, ALL},
    {"lfu", "redis-LFU(5+pool16;no-decay)", 1, 0.002, ALL},
    {"random", "Random", 1, 0.01, ALL},
};
#define N_SUBJECTS (sizeof subjects / sizeof subjects[0])

struct row {
    char trace[40], fraction[12], policy[60];
    unsigned long capacity;
    double miss_ratio;
};

static const char *directory;

/* The next row that is about this policy and one of the two sizes. */
static bool next_row(FILE *csv, const struct subject *s, struct row *ret)
{
    char line[300];
    while (fgets(line, sizeof line, csv) != NULL) {
        if (sscanf(line, "%*[^,],%39[^,],%lu,%11[^,],%59[^,],%lf", ret->trace, &ret->capacity, ret->fraction,
                   ret->policy, &ret->miss_ratio) != 5)
            continue;
        if (strcmp(ret->policy, s->row) == 0 && (double)ret->capacity <= s->objects * atof(ret->fraction) &&
            (strcmp(ret->fraction, "0.01") == 0 || strcmp(ret->fraction, "0.1") == 0))
            return true;
    }
    return false;
}

/* Keys of a trace, read once and kept while the rows are about it. */
struct trace {
    char name[40];
    uint32_t *key;
    size_t n;
};

static void trace_load(struct trace *t, const char *name)
{
    char text[4300];
    size_t capacity = 0;
    if (strcmp(t->name, name) == 0) return;
    free(t->key);
    *t = (struct trace){.n = 0};
    snprintf(text, sizeof text, "%s/%s.csv.gz", directory, name);
    cr_assert(access(text, R_OK) == 0, "REFERENCE.csv names a trace that is absent: %s", text);
    snprintf(text, sizeof text, "exec gzip -dc '%s/%s.csv.gz'", directory, name);
    FILE *unpacked = popen(text, "r");
    cr_assert(unpacked != NULL);
    while (fgets(text, sizeof text, unpacked) != NULL) {
        if (t->n == capacity) {
            capacity = capacity > 0 ? 2 * capacity : 65536;
            t->key = realloc(t->key, capacity * sizeof *t->key);
            cr_assert(t->key != NULL);
        }
        t->key[t->n++] = (uint32_t)strtoul(text, NULL, 10);
    }
    cr_assert_eq(pclose(unpacked), 0);
    snprintf(t->name, sizeof t->name, "%s", name);
}

/* GET, and SET on a miss; the entries are all of one size. */
static double replay(const struct loom_eviction_ops *ops, const struct trace *t, uint64_t capacity)
{
    struct policy_kit_setup setup = {.capacity_items = capacity, .seed = 1, .space_bytes = (size_t)64 << 20};
    struct policy_kit *kit = open_policy(ops, &setup);
    double ratio = policy_kit_replay(kit, t->key, t->n);
    close_policy(kit);
    return ratio;
}

ParameterizedTestParameters(eviction_traces, LONG_miss_ratios)
{
    return cr_make_param_array(struct subject, (void *)(uintptr_t)subjects, N_SUBJECTS);
}

ParameterizedTest(struct subject *s, eviction_traces, LONG_miss_ratios, .timeout = 280)
{
    static char table[8192];
    static struct trace trace;
    struct row row;
    size_t at = 0, n_rows = 0, n_wrong = 0;
    double sum = 0, reference = 0;
    directory = getenv("LOOMCACHE_TRACES");
    if (directory == NULL || *directory == '\0')
        cr_skip_test("the cache traces are not in the repository: set LOOMCACHE_TRACES to their directory");
    snprintf(table, sizeof table, "%s/REFERENCE.csv", directory);
    FILE *csv = fopen(table, "r");
    cr_assert(csv != NULL, "%s is missing", table);
    const struct loom_eviction_ops *ops = policy_load(s->policy);
    at += (size_t)snprintf(table, sizeof table, "%s beside %s\n", s->policy, s->row);
    while (next_row(csv, s, &row)) {
        trace_load(&trace, row.trace);
        double ratio = replay(ops, &trace, row.capacity), off = ratio - row.miss_ratio;
        bool wrong = off > s->tolerance || off < -s->tolerance;
        at += (size_t)snprintf(table + at, sizeof table - at, "  %-14s %6lu  %.4f  %.4f  %+.4f%s\n", row.trace,
                               row.capacity, ratio, row.miss_ratio, off, wrong ? "  <-- differs" : "");
        n_rows++;
        n_wrong += wrong;
        sum += ratio;
        reference += row.miss_ratio;
    }
    fclose(csv);
    free(trace.key);
    snprintf(table + at, sizeof table - at, "  mean of %zu rows        %.4f  %.4f\n", n_rows, sum / (double)n_rows,
             reference / (double)n_rows);
    fputs(table, stderr);
    cr_assert_geq(n_rows, s->objects == ALL ? 30u : 10u, "REFERENCE.csv has %zu rows about %s", n_rows, s->row);
    cr_assert_eq(n_wrong, 0u, "%zu of %zu rows differ", n_wrong, n_rows);
    cr_assert_lt((sum - reference) / (double)n_rows, s->mean);
}
