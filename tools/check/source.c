/* These checks test a source against the database that its options name. The checks that only load
 * also pass while that database is unavailable, and then report that. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/hash.h"
#include "core/base/random.h"
#include "tools/check/source_host.h"

#define HOST_KEYS                                                                                  \
    "plugin, prefix, database, ttl, refresh_after, absent_ttl, stale_for, timeout, threads, "      \
    "batch_max, value_max, write, delete_rows, backlog_max, dead_letter"
#define WORKERS 4u
#define ATTEMPTS 3u /* A fault that a busy machine could imitate must occur this often in a row. */
#define SHORT_TIMEOUT_MS 200u
#define OVERRUN_MS 700u
#define LOAD_ROUNDS 50u
#define LEAK_ROUNDS 16u
#define STORE_ROUNDS 8u
#define ROUNDS_MS 1000u /* A slow database gets fewer rounds. */
#define ID_BYTES 64
#define LONG_BYTES 70000u
#define TEXT(literal) {literal, sizeof literal - 1}
#define COUNT(all) (sizeof(all) / sizeof *(all))

static uint64_t elapsed_ms(uint64_t since_ns)
{
    return (clock_monotonic_ns() - since_ns) / 1000000;
}

static struct loom_slice long_text(void)
{
    static char text[LONG_BYTES + 1];

    return slice_of(memset(text, '7', LONG_BYTES), LONG_BYTES);
}

/* draw_id() returns an id that is unlikely to exist, and that also suits an integer column. */
static struct loom_slice draw_id(char ret[ID_BYTES])
{
    uint32_t number;

    random_entropy(&number, sizeof number);
    snprintf(ret, ID_BYTES, "%u", 2000000000u + number % 100000000u);
    return slice_of_text(ret);
}

static const char *show_id(struct loom_slice id, char ret[ID_BYTES])
{
    size_t i = 0, n = 0;

    for (; i < id.len && n < ID_BYTES - 8; i++) {
        unsigned char c = (unsigned char)id.data[i];

        n += (size_t)snprintf(ret + n, 5, c >= ' ' && c <= '~' ? "%c" : "\\x%02x", c);
    }
    strcpy(ret + n, i < id.len ? "..." : "");
    return ret;
}
#define SHOWN(id) show_id(id, (char[ID_BYTES]){0})

static struct checked_row load_one_row(void *worker, struct loom_slice id)
{
    struct checked_row row = {.id = id};

    checked_source_call(worker, &row, 1, CHECKED_TIMEOUT_MS);
    return row;
}

/* load_numbered() loads the ids 1 to 16, which a test database probably has. Position i of the
 * batch has the id at position i + shift of that list. */
static void load_numbered(void *worker, uint32_t shift, uint32_t timeout_ms,
                          struct checked_row ret[CHECKED_ROWS_MAX])
{
    static const char *const ids[CHECKED_ROWS_MAX] = {
        "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15", "16"};

    for (uint32_t i = 0; i < CHECKED_ROWS_MAX; i++)
        ret[i] = (struct checked_row){.id = slice_of_text(ids[(i + shift) % CHECKED_ROWS_MAX])};
    checked_source_call(worker, ret, CHECKED_ROWS_MAX, timeout_ms);
}

static int try_option_names(const struct subject *s, struct error *error)
{
    for (size_t i = 0; i < options_count(s->plugin->options); i++)
        if (option_lists_word(HOST_KEYS, s->plugin->options[i].key))
            return error_set(error, LOOM_E_CONFIG,
                             "the key %s of a source's section belongs to the host: rename the "
                             "option",
                             s->plugin->options[i].key);
    return 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

static struct checked_row expected[CHECKED_ROWS_MAX];

static void load_in_time(void *worker)
{
    uint64_t took_ms = UINT64_MAX;

    for (uint32_t i = 0; i < ATTEMPTS && took_ms > OVERRUN_MS; i++) {
        uint64_t began_ns = clock_monotonic_ns();

        load_numbered(worker, 0, SHORT_TIMEOUT_MS, expected);
        took_ms = elapsed_ms(began_ns);
    }
    if (took_ms > OVERRUN_MS)
        conformance_fault("load() took %" PRIu64 " ms, but timeout_ms was %u for the whole batch",
                          took_ms, SHORT_TIMEOUT_MS);
}

static int try_timeout(const struct subject *s, struct error *error)
{
    return checked_source_run(s, false, load_in_time, error);
}

/* None of these ids changes a database, even if a source pastes it into a query or a command. */
static void load_hostile_ids(void *worker)
{
    const struct loom_slice ids[] = {TEXT("../../../../../../../../../../../../etc/passwd"),
                                     TEXT("/etc/passwd"),
                                     TEXT("./1"),
                                     TEXT(".."),
                                     TEXT("1\0x"),
                                     TEXT("1?x"),
                                     TEXT("1#x"),
                                     TEXT("%31"),
                                     TEXT("x' OR '1'='1"),
                                     TEXT("0 OR 1=1"),
                                     TEXT("'\"\\`"),
                                     TEXT("$(echo 1)"),
                                     TEXT("%s%s%s%s%s%s%n"),
                                     TEXT("1\r\nX: y"),
                                     TEXT("\xff\xfe"),
                                     TEXT(""),
                                     long_text()};
    static char activity[2 * ID_BYTES];
    char text[ID_BYTES];
    const struct loom_slice plain = draw_id(text);
    enum row_outcome usual = load_one_row(worker, plain).outcome;

    for (size_t i = 0; i < COUNT(ids); i++) {
        struct checked_row row = {.id = ids[i]};

        snprintf(activity, sizeof activity, "for the id \"%s\"", SHOWN(ids[i]));
        conformance_activity(activity);
        checked_source_call(worker, &row, 1,
                            usual == ROW_UNAVAILABLE ? SHORT_TIMEOUT_MS : CHECKED_TIMEOUT_MS);
        conformance_activity(NULL);
        if (row.outcome == ROW_FOUND && usual == ROW_UNREPORTED)
            conformance_fault("load() found a row %s: escape or refuse such ids", activity);
        bool is_outage_of_id = row.outcome == ROW_UNAVAILABLE && usual != ROW_UNAVAILABLE &&
                               load_one_row(worker, plain).outcome == usual &&
                               load_one_row(worker, ids[i]).outcome == ROW_UNAVAILABLE;

        if (is_outage_of_id)
            conformance_fault("load() reported an outage %s (%s), so a client could open the "
                              "circuit breaker: use LOOM_E_INVALID",
                              activity, row.message);
    }
}

static int try_hostile_ids(const struct subject *s, struct error *error)
{
    return checked_source_run(s, false, load_hostile_ids, error);
}

static uint32_t differing_rows; /* This atomic mask has one bit for each element of expected[]. */

static bool rows_differ(const struct checked_row *a, const struct checked_row *b)
{
    return a->outcome != ROW_UNAVAILABLE && b->outcome != ROW_UNAVAILABLE &&
           (a->outcome != b->outcome || a->value_hash != b->value_hash);
}

static void load_and_compare(void *worker, uint32_t index)
{
    struct checked_row rows[CHECKED_ROWS_MAX];
    uint64_t began_ns = clock_monotonic_ns();

    for (uint32_t n = index; n < LOAD_ROUNDS && elapsed_ms(began_ns) < ROUNDS_MS; n++) {
        load_numbered(worker, n, CHECKED_TIMEOUT_MS, rows);
        for (uint32_t i = 0; i < CHECKED_ROWS_MAX; i++)
            if (rows_differ(&rows[i], &expected[(i + n) % CHECKED_ROWS_MAX]))
                __atomic_fetch_or(&differing_rows, 1u << (i + n) % CHECKED_ROWS_MAX,
                                  __ATOMIC_RELAXED);
    }
}

static void load_concurrently(void *worker)
{
    struct checked_row after[CHECKED_ROWS_MAX];

    load_numbered(worker, 0, CHECKED_TIMEOUT_MS, expected);
    checked_source_in_parallel(WORKERS, load_and_compare);
    load_numbered(worker, 0, CHECKED_TIMEOUT_MS, after);
    /* A row that also differs now has really changed in the database. */
    for (uint32_t i = 0; i < CHECKED_ROWS_MAX; i++)
        if ((differing_rows >> i & 1) && !rows_differ(&expected[i], &after[i]))
            conformance_fault("the id %u had different results in concurrent batches: keep buffers "
                              "in `worker`, and report each row with its own index",
                              i + 1);
}

static int try_workers(const struct subject *s, struct error *error)
{
    uint32_t n = 0;

    if (checked_source_run(s, false, load_concurrently, error) != 0) return error->code;
    if (expected->outcome == ROW_UNAVAILABLE)
        return error_set(error, 0,
                         "only failures were tested, because the database is unavailable: %s",
                         expected->message);
    for (uint32_t i = 0; i < CHECKED_ROWS_MAX; i++) n += expected[i].outcome == ROW_FOUND;
    return error_set(error, 0, "found %u of the ids 1 to %u", n, CHECKED_ROWS_MAX);
}

static void load_repeatedly(void *worker, uint32_t index)
{
    struct checked_row rows[CHECKED_ROWS_MAX];
    uint64_t began_ns = clock_monotonic_ns();

    for (uint32_t n = 0; n < LEAK_ROUNDS && elapsed_ms(began_ns) < ROUNDS_MS; n++)
        load_numbered(worker, index, CHECKED_TIMEOUT_MS, rows);
}

/* The given worker stays zeroed, which close() must accept. */
static void load_on_one_thread(void *worker)
{
    (void)worker;
    checked_source_in_parallel(1, load_repeatedly);
}

/* A library may keep resources from its first uses, so only a loss in every run is a leak. */
static int try_leaks(const struct subject *s, struct error *error)
{
    for (uint32_t i = 0; i < 2 * ATTEMPTS; i++) {
        const struct conformance_resources before = conformance_count_resources();
        size_t bytes_before = conformance_malloc_bytes();

        if (checked_source_run(s, false, load_on_one_thread, error) != 0) return error->code;
        if (conformance_check_resources(before, error) != 0) continue;
        size_t bytes = conformance_malloc_bytes();

        if (bytes <= bytes_before) return 0;
        error_set(error, LOOM_E_STATE,
                  "memory leak: %zu bytes from malloc() are still allocated after fini()",
                  bytes - bytes_before);
    }
    return error->code;
}

const struct conformance_check source_checks[] = {
    {"uses no option name of the host", try_option_names, true},
    {"returns within the timeout", try_timeout, true},
    {"escapes or refuses hostile ids", try_hostile_ids, false},
    {"loads the same rows on concurrent workers", try_workers, false},
    {"releases the resources of its workers", try_leaks, false},
    {0},
};

/* ---- storing --------------------------------------------------------------------------------- */

static const struct loom_slice no_value;

/* Versions exceed 2^53, to expose a database that keeps them in 32 bits or in a double. They grow
 * with the time, so that the remains of an earlier run do not win. */
static uint64_t first_version(void) { return clock_unix_us() << 8; }

/* claim_id() draws an id. It returns false unless the row is known not to exist. */
static bool claim_id(void *worker, char ret[ID_BYTES])
{
    const struct checked_row row = load_one_row(worker, draw_id(ret));

    if (row.outcome != ROW_UNREPORTED)
        conformance_fault("cannot use the id %s for a test: %s", ret,
                          row.outcome == ROW_FOUND ? "the row exists" : row.message);
    return row.outcome == ROW_UNREPORTED;
}

/* store_one_row() returns true if the source has accepted the row. */
static bool store_one_row(void *worker, struct loom_slice id, struct loom_slice value,
                          uint64_t version, bool may_refuse)
{
    struct checked_row row = {id, value, .version = version};

    /* A node also repeats a write after a timeout. */
    for (uint32_t i = 0; i == 0 || (i < ATTEMPTS && row.outcome == ROW_UNAVAILABLE); i++)
        checked_source_call(worker, &row, 1, CHECKED_TIMEOUT_MS);
    if (row.outcome == ROW_UNAVAILABLE || (row.outcome == ROW_REFUSED && !may_refuse))
        conformance_fault("store() failed for the id \"%s\": %s", SHOWN(id), row.message);
    return row.outcome == ROW_UNREPORTED;
}

static void expect_row(void *worker, struct loom_slice id, struct loom_slice value,
                       const char *fault)
{
    const struct checked_row row = load_one_row(worker, id);

    if (row.outcome == ROW_REFUSED || row.outcome == ROW_UNAVAILABLE)
        conformance_fault("load() failed for the id \"%s\": %s", SHOWN(id), row.message);
    else if (row.value_hash != (value.data != NULL ? hash_key(value.data, value.len, 0, 0) : 0))
        conformance_fault("%s (id \"%s\")", fault, SHOWN(id));
}

static void delete_one_row(void *worker, struct loom_slice id, uint64_t version)
{
    if (checked_source_deletes() && store_one_row(worker, id, no_value, version, false))
        expect_row(worker, id, no_value, "load() found a row that store() had deleted");
}

#define NOT_AS_STORED "load() did not return the value that store() had accepted"

static void store_one_batch(void *worker)
{
    struct checked_row rows[WORKERS];
    char ids[WORKERS][ID_BYTES];

    for (uint32_t i = 0; i < WORKERS; i++) {
        if (!claim_id(worker, ids[i])) return;
        rows[i] = (struct checked_row){slice_of_text(ids[i]), slice_of_text(ids[i]),
                                       .version = first_version()};
    }
    checked_source_call(worker, rows, WORKERS, CHECKED_TIMEOUT_MS);
    for (const struct checked_row *row = rows; row < rows + WORKERS; row++) {
        if (row->outcome != ROW_UNREPORTED)
            store_one_row(worker, row->id, row->value, row->version, false);
        expect_row(worker, row->id, row->value, NOT_AS_STORED);
        delete_one_row(worker, row->id, row->version + 1);
    }
}

static void store_and_load(void *worker)
{
    static const struct loom_slice suffixes[] = {TEXT("\0x"), TEXT("'"), TEXT("?x"), TEXT("/.")};
    const struct loom_slice values[] = {TEXT(""), TEXT("a\0\xff\n'\\%s"), long_text(), TEXT("1")};
    uint64_t version = first_version();
    char text[ID_BYTES], longer[2 * ID_BYTES];

    if (!claim_id(worker, text)) return;
    const struct loom_slice id = slice_of_text(text), last = values[COUNT(values) - 1];

    for (size_t i = 0; i < COUNT(values); i++)
        if (store_one_row(worker, id, values[i], ++version, i < COUNT(values) - 1))
            expect_row(worker, id, values[i], NOT_AS_STORED);
    for (size_t i = 0; i < COUNT(suffixes); i++) {
        memcpy(stpcpy(longer, text), suffixes[i].data, suffixes[i].len + 1);
        const struct loom_slice other = slice_of(longer, id.len + suffixes[i].len);

        if (!store_one_row(worker, other, id, ++version, true)) continue;
        expect_row(worker, id, last, "a write to a longer id changed this row");
        expect_row(worker, other, id, NOT_AS_STORED);
        delete_one_row(worker, other, ++version);
    }
    delete_one_row(worker, id, ++version);
    store_one_batch(worker);
}

static char raced_id[ID_BYTES];
static uint64_t raced_version;
static const struct loom_slice digits[WORKERS] = {TEXT("0"), TEXT("1"), TEXT("2"), TEXT("3")};

static void store_racing(void *worker, uint32_t index)
{
    store_one_row(worker, slice_of_text(raced_id), digits[index], raced_version + index, false);
}

static void store_out_of_order(void *worker)
{
    const uint64_t version = first_version();

    if (!claim_id(worker, raced_id)) return;
    const struct loom_slice id = slice_of_text(raced_id);

    for (int i = 0; i < 2; i++) store_one_row(worker, id, digits[2], version + 2, false);
    store_one_row(worker, id, digits[1], version + 1, false);
    expect_row(worker, id, digits[2], "an older version overwrote a newer one");
    if (checked_source_deletes()) {
        store_one_row(worker, id, no_value, version, false);
        expect_row(worker, id, digits[2], "an older deletion removed a newer version");
        delete_one_row(worker, id, version + 3);
        store_one_row(worker, id, digits[2], version + 2, false);
        expect_row(worker, id, no_value,
                   "an older version restored a deleted row: keep the version of a deletion");
    }
    for (uint32_t i = 1; i <= STORE_ROUNDS; i++) {
        raced_version = version + i * WORKERS;
        checked_source_in_parallel(WORKERS, store_racing);
        expect_row(worker, id, digits[WORKERS - 1],
                   "an older version won against a concurrent write: compare and write atomically");
    }
    delete_one_row(worker, id, raced_version + WORKERS);
}

static int try_round_trip(const struct subject *s, struct error *error)
{
    return checked_source_run(s, true, store_and_load, error);
}

static int try_versions(const struct subject *s, struct error *error)
{
    return checked_source_run(s, true, store_out_of_order, error);
}

const struct conformance_check source_write_checks[] = {
    {"loads the values that it has stored", try_round_trip, false},
    {"keeps the newest version of a row", try_versions, false},
    {0},
};
